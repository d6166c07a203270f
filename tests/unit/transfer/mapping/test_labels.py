"""Labels and types are words, and those that the graph has stay."""

import pytest

from rayft.transfer.mapping import names
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

FILES = {
    "d/police_stations.csv": "id,name\nS17,North\nS42,South\n",
    "d/calls.csv": "id,station_id,name\n1,S17,a\n2,S42,b\n3,S17,c\n",
}


@pytest.mark.parametrize(
    ("table", "label"),
    [
        ("police_stations", "PoliceStation"),
        ("census_tracts", "CensusTract"),
        ("christmas_songs", "ChristmasSong"),
        ("dbo.tblSalesOrders_2024", "SalesOrder"),
        ("census", "Census"),
        ("quota", "Quota"),
        ("specimen", "Specimen"),
        ("caves", "Cave"),
        ("databases", "Database"),
        ("warehouses", "Warehouse"),
        ("order_statuses", "OrderStatus"),
        ("categories", "Category"),
        ("addresses", "Address"),
        ("matches", "Match"),
        ("people", "Person"),
        ("time_series", "TimeSeries"),
        ("canoes", "Canoes"),
    ],
)
def test_only_the_last_word_is_made_singular(table: str, label: str) -> None:
    assert names.label_for(table, *names.subjects([table])) == label


def test_a_type_is_spelled_like_its_label(command: Command) -> None:
    command.write(FILES)
    for flags in ("", "", "--refresh"):
        command(f"d {flags}")
        assert command.shape() == {"Call HAS_POLICE_STATION PoliceStation": 3}


@pytest.mark.parametrize("flags", ["", "--refresh"])
def test_the_names_of_an_earlier_release_stay(command: Command, flags: str) -> None:
    command.write(FILES)
    command.graph.run(
        "CREATE (a:PolouseStation {id: 'S17', name: 'North'}),"
        " (b:PolouseStation {id: 'S42', name: 'South'}),"
        " (:Call {id: 1, name: 'a'})-[:HAS_POLOUSE_STATION]->(a),"
        " (:Call {id: 2, name: 'b'})-[:HAS_POLOUSE_STATION]->(b)",
        {},
    )
    command(f"d {flags}")
    assert command.shape() == {"Call HAS_POLOUSE_STATION PolouseStation": 3}
    assert len(command.nodes()) == 5


@pytest.mark.parametrize("own", ["SaleOrder", "SalesOrder"])
def test_of_both_spellings_the_one_with_its_columns_is_taken(command: Command, own: str) -> None:
    (other,) = {"SaleOrder", "SalesOrder"} - {own}
    command.write({"sales_orders.csv": "id,total\n1,5\n"})
    command.graph.run(f"CREATE (:{own} {{id: 1, total: 5}}), (:{other} {{id: 7}})", {})
    command("sales_orders.csv")
    assert len(command.nodes()) == 2


def test_a_first_reference_to_a_former_label_is_spelled_like_it(command: Command) -> None:
    """An interrupted import of an earlier release only goes on if its types stay the same."""
    command.write(FILES)
    command.graph.run("CREATE (:PolouseStation {id: 'S17', name: 'North'})", {})
    command("d")
    assert command.shape() == {"Call HAS_POLOUSE_STATION PolouseStation": 3}


def test_a_label_that_a_user_has_added_does_not_replace_the_former_one(command: Command) -> None:
    command.write({"sales_orders.csv": "id,total\n1,5\n"})
    command("--nodes SaleOrder=sales_orders.csv")
    command.graph.run("MATCH (n:SaleOrder) SET n:SalesOrder", {})
    command.write({"sales_orders.csv": "id,total\n1,5\n2,6\n"})
    command("sales_orders.csv")
    assert len(command.nodes()) == len(command.nodes("SaleOrder")) == 2
