"""Strong evidence links a column. Otherwise it stays a property, and a note says how to link it."""

import io
import re
from typing import Any

import pytest

from benchmarks.references import Drawing, proposed
from tests.unit.transfer.import_run import Command, command

__all__ = ["command"]

pytestmark = pytest.mark.extended(needs="generated cases")


def table(count: int, **columns: Any) -> str:
    """A CSV text. A column is a function of the row's number from 1, or a list that repeats."""
    rows = (
        [str(c(n) if callable(c) else c[(n - 1) % len(c)]) for c in columns.values()]
        for n in range(1, count + 1)
    )
    return "".join(",".join(row) + "\n" for row in (columns, *rows))


def links(command: Command, tables: dict[str, str], flags: str = "") -> set[str]:
    command.write({f"t/{name}.csv": text for name, text in tables.items()})
    command(f"t {flags}")
    return set(command.shape())


SHOPS = table(9, shop_id=int, name="Shop {}x".format)
SALES = table(30, sale_id=int, shop_id=lambda n: n % 6 + 1, amount=lambda n: 3 * n, day=["Mo"])
SOLD = {"Sale HAS_SHOP Shop"}
PEOPLE = table(12, id=int, name="Person {}x".format)
CODES = [a + b for a in "ACDGIU" for b in "AELNRSTZ"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("online_sales", table(9, sale_id=int, shop_id=[7, 8, 9], amount=int, day=["Tu"])),
        ("online_sales", table(30, sale_id=int, shop_id=[7, 8, 9], url="u{}x".format)),
        ("online_sales", table(9, url="u{}x".format, sale_id=int, shop_id=[7, 8])),
        ("online_sales", table(9, sale_id=lambda n: n + n // 7, shop_id=[7, 8], fee=[1.5])),
        ("sales_abroad", table(9, sale_id=int, shop_id=[7, 8, 9], fee=[1.5])),
        ("sales_backup", SALES),
    ],
    ids=["same columns", "same length", "not first", "gap", "other shops", "copy"],
)
def test_a_table_with_its_own_ids_is_not_linked(command: Command, name: str, text: str) -> None:
    found = links(command, {"shops": SHOPS, "sales": SALES, name: text})
    assert {link.partition(" ")[2] for link in found} == {"HAS_SHOP Shop"} and len(found) == 2
    (flag,) = re.findall(r"To link it to Sale.sale_id, add (.*)", command.said)
    command.graph.run("MATCH (n) DETACH DELETE n", {})
    assert any("Sale" in link.split()[::2] for link in links(command, {}, flag) - found)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("sale_notes", table(9, sale_id=int, text=["a"])),
        ("receipts", table(30, sale_id=int, text=["a"])),
        ("online_sales", table(9, sale_id=lambda n: 3 * n, url=["a"])),
        ("online_sales", table(30, sale_id=int, url=["a"])),
        ("refunds", table(9, id=int, sale_id=int)),
    ],
)
def test_a_one_to_one_table_is_linked(command: Command, name: str, text: str) -> None:
    (link,) = links(command, {"shops": SHOPS, "sales": SALES, name: text}) - SOLD
    assert link.endswith("HAS_SALE Sale")


def test_the_answer_no_keeps_the_rows_as_nodes(command: Command) -> None:
    columns = {"sale_id": int, "shop_id": [7, 8], "person_id": [1, 2, 3], "amount": int}
    tables = {"shops": SHOPS, "sales": SALES, "people": PEOPLE, "web_sales": table(9, **columns)}
    links(command, tables, "--reference web_sales.sale_id=none")
    assert len(command.nodes("WebSale")) == 9 and "not linked" not in command.said


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("other", "keys", "column", "cells", "is_linked"),
    [
        ("people", range(1, 13), "lead_time", [3, 12, 7], False),
        ("people", range(1, 13), "owner_height", [3, 12, 7], False),
        ("people", range(1, 13), "friend_cnt", [3, 12, 7], False),
        ("people", range(2), "is_manager", [0, 1], False),
        ("people", range(1, 13), "second_author", [3, 12, 7], True),
        ("partners", range(1, 90), "part_id", range(1, 25), False),
        ("countries", range(1, 13), "county_id", [3, 12, 7], False),
        ("people", range(1, 13), "created_by", [1, 2], True),
        ("people", range(1, 13), "thing_id", [3, 12, 7], False),
        ("ratings", range(1, 40), "rating", [1, 5, 3], False),
        ("suppliers", range(1, 6), "supplier", [1, 5, 3], True),
        ("suppliers", range(1, 6), "supp_id", [1, 5, 3], True),
        ("order_items", range(1, 9), "order_id", [1, 8, 3], False),
        ("order_statuses", range(1, 9), "status_id", [1, 2, 3], False),
        ("post_statuses", range(1, 4), "status_id", [1, 2, 3], True),
        ("seasons", range(1950, 2020), "founded", [1950, 2019, 1987], False),
        ("films", [70313, 912345, 55108, 88121], "about", [70313, 912345, 55108], True),
        ("films", range(10000, 90000, 10000), "budget", [10000, 80000, 30000], False),
        ("lands", CODES, "state", ["CA", "DE", "IN", "GA"], False),
        ("lands", CODES, "land", ["CA", "DE"], True),
        ("nations", CODES, "origin", ["CA", "DE"], True),
        ("wings", "ABCDEF", "grade", "ABC", False),
        ("airports", ["JFK", "LAX", "SFO"], "origin", ["JFK", "SFO"], True),
    ],
)
def test_names_and_values_are_weighed_together(
    command: Command, other: str, keys: Any, column: str, cells: Any, is_linked: bool
) -> None:
    posts = table(24, id=int, **{column: cells})
    found = links(command, {other: table(len(keys), id=keys, size=[0.5]), "posts": posts})
    assert len(found) == is_linked
    assert all((column in post) != is_linked for post in command.nodes("Post"))


def test_two_equal_columns_are_not_the_ends_of_relationships(command: Command) -> None:
    notes = table(5, created_by=int, updated_by=int, text=["a"])
    found = links(command, {"people": PEOPLE, "notes": notes})
    assert found == {"Note CREATED_BY Person", "Note UPDATED_BY Person"}


def test_a_unique_column_of_the_same_name_is_offered(command: Command) -> None:
    people = table(9, ID=int, playerID="p{}x".format)
    assert not links(command, {"people": people, "hits": table(6, playerID=["p1x", "p4x"], n=int)})
    assert "--reference hits.playerID=Person.playerID" in command.said


VINES = {"id": int, "name": "Vine {}x".format}
DRIVERS = table(20, DriverKey=int, LicenceKey=lambda n: 700_000 + 6_007 * n)
LICENCES = [700_000 + 6_007 * n for n in range(1, 21)]
OFFERS = {
    "a relative": ({"vines": table(30, **VINES, mother=["", 1, 7])}, ["vines.mother=Vine.id"]),
    "a tree": (
        {"vines": table(40, **VINES, stock=lambda n: n // 2 or "")},
        ["vines.stock=Vine.id"],
    ),
    "a whole counter": (
        {"shops": table(40, id=int), "vines": table(80, **VINES, sold=lambda n: 7 * n % 40 + 1)},
        ["vines.sold=Shop.id"],
    ),
    "a second number": (
        {"drivers": DRIVERS, "shifts": table(60, week=[1], DriverID=LICENCES)},
        ["shifts.DriverID=Driver.LicenceKey"],
    ),
    "an unnamed second number": (
        {"drivers": DRIVERS, "shifts": table(60, week=[1], who=LICENCES)},
        ["shifts.who=Driver.LicenceKey"],
    ),
    "no value fits": ({"drivers": DRIVERS, "shifts": table(9, id=int, DriverID=[77, 78])}, []),
    "years": (
        {"people": table(2_500, id=int), "hits": table(90, id=int, yearID=range(1_950, 1_990))},
        [],
    ),
    "amounts": ({"vines": table(40, **VINES, height=[3, 12, 7], returns=[0, 1, 2])}, []),
    "one text": (
        {
            "lands": table(3, code=["Peru", "Chad", "Mali"], size=[2]),
            "vines": table(40, **VINES, remark=lambda n: "Chad" * (n == 5)),
        },
        [],
    ),
}


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("tables", "offers"), OFFERS.values(), ids=OFFERS)
def test_the_links_that_the_values_allow_are_offered_and_can_be_pasted(
    command: Command, tables: dict[str, str], offers: list[str]
) -> None:
    assert not links(command, tables)
    flags = set(re.findall(r"To link it to \w+\.\w+, add --reference (.*)", command.said))
    assert flags == {*offers} and ("is not linked" in command.said) == bool(offers)
    for flag in flags:
        command.graph.run("MATCH (n) DETACH DELETE n", {})
        (link,) = links(command, {}, f"--reference {flag}")
        assert link.split()[2] == flag.partition("=")[2].partition(".")[0]


def test_a_second_number_of_nodes_in_the_graph_is_offered(command: Command) -> None:
    command.write({"drivers.csv": DRIVERS, "shifts.csv": table(60, id=int, DriverID=LICENCES)})
    command("drivers.csv")
    command("shifts.csv --check-only")
    assert "shifts.DriverID=Driver.LicenceKey" in command.said
    command("shifts.csv --reference shifts.DriverID=Driver.LicenceKey")
    assert command.shape() == {"Shift HAS_DRIVER Driver": 60}


def test_only_the_last_word_of_an_offered_label_is_singular(command: Command) -> None:
    forms = table(12, id=int, evolves_from_species_id=[1, 2, 3])
    links(command, {"forms": forms, "people": PEOPLE})
    assert command.said.count("nodes :EvolvesFromSpecies") == 2 and "Evolf" not in command.said


@pytest.mark.parametrize(("flags", "count"), [("", 1), ("--yes", 0)])
def test_a_terminal_is_asked(
    command: Command, monkeypatch: pytest.MonkeyPatch, flags: str, count: int
) -> None:
    monkeypatch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("1\ny\n"))
    tables = {"sales": table(30, sale_id=int), "online_sales": table(9, sale_id=int, url=["a"])}
    assert len(links(command, tables, flags)) == count


def test_three_rows_with_the_columns_of_another_table_have_their_own_ids(command: Command) -> None:
    drafts = table(3, sale_id=int, amount=int, day=["Tu"])
    assert not links(command, {"sales": SALES, "sale_drafts": drafts})


def test_a_copy_of_some_columns_is_not_linked(command: Command) -> None:
    columns = {"shop_id": lambda n: 7919 * n * n, "name": "Shop {}x".format}
    tables = {"shops": table(9, **columns, size=[2]), "shops_kept": table(6, **columns)}
    assert not links(command, tables)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_ends", [False, True], ids=["nodes", "relationships"])
def test_a_refresh_keeps_a_doubtful_link_of_the_graph_up_to_date(
    command: Command, has_ends: bool
) -> None:
    more = {"person_id": [3, 12]} if has_ends else {"url": ["a"]}
    tables = {"sales": table(30, sale_id=int), "people": PEOPLE}
    tables["web_sales"] = table(9, sale_id=int, **more)
    (link,) = links(command, tables, "--reference web_sales.sale_id=Sale")
    if not has_ends:
        command.graph.run("CREATE CONSTRAINT FOR (n:WebSale) REQUIRE n.sale_id IS UNIQUE", {})
    links(command, {"web_sales": table(10, sale_id=int, **more)}, "--refresh")
    assert command.shape() == {link: 10} and "not linked" not in command.said


@pytest.mark.slow
def test_the_rates_in_randomized_schemas() -> None:
    databases = [Drawing(seed).database for seed in range(15)]
    found = [proposed(database) for database in databases]
    invented = sum(len(made - one.links) for made, one in zip(found, databases, strict=True))
    missed = sum(len(one.links - made) for made, one in zip(found, databases, strict=True))
    count = sum(len(database.links) for database in databases)
    assert count > 150 and invented <= 0.015 * count and missed <= 0.06 * count
