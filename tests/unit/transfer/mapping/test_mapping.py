"""Related tables become the right graph, once; where two graphs are possible, the command asks."""

import io
from pathlib import Path

import pytest

from tests.unit.transfer.graph_stand_in import Crash, Graph
from tests.unit.transfer.import_run import Command, command, late_faults

pytestmark = pytest.mark.extended(needs="whole servers")

__all__ = ["command", "late_faults"]

SHOP = {
    "shop/Customers.csv": "Customer ID,Company Name,Country\nALFKI,Alfreds,DE\nBONAP,Bon app,FR\n",
    "shop/dbo.Employees.csv": "EmployeeID,name,ReportsTo\n1,Nancy,2.0\n2,Andrew,\n3,Jan,2.0\n",
    "shop/categories.csv": "id,name,parent_id\n1,Food,NULL\n2,Tea,1\n",
    "shop/tbl_suppliers.csv": "supp_no;name\n1;Exotic\n2;Tokyo\n",
    "shop/products.jsonl": '{"sku": "P-1", "name": "Chai", "categoryId": 2, "supplier": 1}\n'
    '{"sku": "P-2", "name": "Tofu", "categoryId": 1, "supplier": 2}\n',
    "shop/shippers.csv": "ShipperID,name\n1,Speedy\n2,United\n",
    "shop/orders.csv": "order_no,cust_id,sales_rep_id,ShipVia,items\n"
    "1,ALFKI,3,2,2\n2,BONAP,1,1,1\n3,ALFKI,3,1,1\n",
    "shop/Order Lines.csv": "Order No.,SKU,Quantity\n1,P-1,2\n1,P-2,1\n2,P-1,1\n3,P-2,2\n",
}
SHAPE = {
    "Employee REPORTS_TO Employee": 2,
    "Category HAS_PARENT Category": 1,
    "Product HAS_CATEGORY Category": 2,
    "Product HAS_SUPPLIER Supplier": 2,
    "Order HAS_CUSTOMER Customer": 3,
    "Order HAS_SALES_REP Employee": 3,
    "Order SHIP_VIA Shipper": 3,
    "Order ORDER_LINES Product": 4,
}
CINEMA = {
    "c/people.csv": "id,name\n1,Ada\n2,Bob\n",
    "c/films.csv": "id,title\n1,Dune\n2,Heat\n",
    "c/saw.csv": "person,film\n1,2\n2,1\n",
}
SEEN = ["Ada SAW Heat", "Bob SAW Dune"]
NODES = "--nodes Person=c/people.csv --nodes Film=c/films.csv --id id"
SAW = "--relationships SAW=c/saw.csv --from person --to film"


def test_eight_tables_by_one_command_and_again(command: Command) -> None:
    command.write(SHOP)
    for _ in range(2):
        command("shop")
        assert (command.shape(), len(command.nodes())) == (SHAPE, 16)
    assert "0 nodes and 0 relationships are new; 36 were" in command.said
    assert "3 rows as (:Order), key order_no" in command.said
    line = "MATCH (e)<-[:HAS_SALES_REP]-({order_no: 3})-[l:ORDER_LINES]->(p)-[:HAS_SUPPLIER]->(s) "
    assert command.graph.run(f"{line} RETURN e.name, l.Quantity, p.name, s.name", {}) == [
        ["Jan", 2, "Tofu", "Tokyo"]
    ]
    assert len(command.graph.run("SHOW CONSTRAINTS", {})) == 7


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("header", "shape"),
    [
        ("id,fk_film,created_by", {"Note HAS_FILM Film", "Note CREATED_BY Person"}),
        ("NoteID,FILMID,Parent Note", {"Note HAS_FILM Film", "Note HAS_PARENT_NOTE Note"}),
        ("n_notekey,n_filmkey,stars", {"Note HAS_FILM Film"}),
        ("id,film,film_ref", {"Note HAS_FILM Film", "Note HAS_FILM_REF Film"}),
        ("id,line_no,status_code", set()),
        ("id,films,No. of People", set()),
    ],
)
def test_names_decide_what_small_numbers_are(
    command: Command, header: str, shape: set[str]
) -> None:
    command.write({**CINEMA, "c/notes.csv": f"{header},text\n1,1,1,a\n2,2,1,b\n3,1,2,c\n"})
    command("c")
    assert command.shape().keys() == {"Person SAW Film", *shape}


def test_text_refers_to_a_key_by_its_values(command: Command) -> None:
    airports = "faa,name\nJFK,Kennedy\nLAX,Los Angeles\n"
    command.write({"f/airports.csv": airports, "f/routes.csv": "origin,dest\nJFK,LAX\nJFK,JFK\n"})
    command("f")
    assert command.relationships() == ["Kennedy ROUTES Kennedy", "Kennedy ROUTES Los Angeles"]


def test_numbered_tables_are_one_label_if_their_columns_agree(command: Command) -> None:
    command.write({"t/sales_1.csv": "id,x\n1,a\n", "t/sales_2.csv": "id,x\n2,b\n"})
    command.write({"t/table1.csv": "id,x\n1,a\n", "t/table2.csv": "id,y\n1,b\n"})
    command("t")
    assert command.graph.values("MATCH (n) RETURN labels(n)[0]") == [
        "Sale",
        "Sale",
        "Table1",
        "Table2",
    ]


def test_changed_rows_update_the_graph(command: Command) -> None:
    command.write(SHOP)
    command("shop")
    command.write(
        {
            "shop/dbo.Employees.csv": "EmployeeID,name,ReportsTo\n1,Nan,3\n2,Andrew,\n3,Jan,\n",
            "shop/Order Lines.csv": "Order No.,SKU,Quantity\n1,P-1,9\n",
        }
    )
    command("shop --id EmployeeID --id 'Order Lines.Order No.,Order Lines.SKU'")
    assert command.shape() == {**SHAPE, "Employee REPORTS_TO Employee": 1}
    assert "Nan REPORTS_TO Jan" in command.relationships()
    assert command.graph.values("MATCH ()-[l:ORDER_LINES]->() RETURN sum(l.Quantity)") == [13]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("before", ["", "c/people.csv"])
def test_it_is_killed_after_any_statement(command: Command, before: str) -> None:
    command.write({**CINEMA, "c/saw.csv": "person,film\n1,2\n1,2\n2,1\n"})
    for crash in range(1, 99):
        command.graph = Graph()
        if before:
            command(before)
        command.graph.crash = crash
        try:
            command("c")
            break
        except Crash:
            command("c")
        assert (len(command.nodes()), command.relationships()) == (4, [SEEN[0], *SEEN])
    assert 10 < crash < 98


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "commands",
    [["c"], [f"{NODES} {SAW}"], [NODES, SAW], ["c/people.csv c/films.csv", "c/saw.csv"]],
    ids=str,
)
def test_each_label_has_its_own_ids(command: Command, commands: list[str]) -> None:
    command.write(CINEMA)
    for arguments in commands * 2:
        command(arguments)
    assert (len(command.nodes()), command.relationships()) == (4, SEEN)


def test_ends_that_fit_two_labels_are_asked_about(command: Command) -> None:
    command.write({**CINEMA, "c/saw.csv": "a,b\n1,2\n2,1\n"})
    for flag in ("", "--check-only"):
        command(f"{NODES} --relationships SAW=c/saw.csv --from a --to b {flag}", status=1)
        assert "add --to saw.b=Film.id" in command.said and not command.nodes()
    command(f"{NODES} --relationships SAW=c/saw.csv --from a=Person --to saw.b=Film.id")
    assert command.relationships() == SEEN


def test_ends_may_be_in_any_table_whose_ids_differ(command: Command) -> None:
    command.write({**CINEMA, "c/films.csv": "id,title\n3,Dune\n", "c/saw.csv": "a,b\n1,2\n1,3\n"})
    command(f"{NODES} --relationships SAW=c/saw.csv --from a --to b")
    assert command.relationships() == ["Ada SAW Bob", "Ada SAW Dune"]


def test_files_for_neo4j_twice_and_in_two_commands(command: Command) -> None:
    command.write(
        {
            "p.csv": "id:ID(Person),name\n1,Ada\n2,Bob\n",
            "k.csv": ":START_ID(Person),:END_ID(Person)\n1,2\n",
        }
    )
    for arguments in ("--nodes Person=p.csv", "--relationships KNOWS=k.csv") * 2:
        command(arguments)
    assert (len(command.nodes()), command.relationships()) == (2, ["Ada KNOWS Bob"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("header", "arguments"),
    [
        ("source,target,weight", "knows.csv"),
        ("src,dst,km:int", "knows.csv"),
        ("a,b,weight", "--relationships KNOWS=knows.csv --from a --to b"),
        ("a,b,weight", "knows.csv --from a=Person.name --to b=Person.name"),
    ],
)
def test_an_edge_list_creates_its_nodes(command: Command, header: str, arguments: str) -> None:
    command.write({"knows.csv": f"{header}\nAda,Bob,1\nBob,Cy,2\nBob,Cy,2\n"})
    for _ in range(2):
        command(arguments)
        assert command.relationships() == ["Ada KNOWS Bob", "Bob KNOWS Cy", "Bob KNOWS Cy"]
        assert len(command.nodes()) == 3


def test_rows_without_a_key_are_not_doubled_unless_that_is_wanted(command: Command) -> None:
    command.write({"readings.csv": "place,celsius\nOslo,1.5\nOslo,1.5\nRome,9.0\n"})
    for flag, count in (("", 3), ("", 3), ("--append", 6)):
        command(f"readings.csv {flag}")
        assert len(command.nodes("Reading")) == count


def test_without_a_terminal_it_says_what_to_add(command: Command) -> None:
    command.write({**CINEMA, "c/tickets.csv": "id,price\n7,1.5\n7,2.5\n"})
    command("c", status=1)
    assert "add --id tickets.none" in command.said and not command.nodes()
    command("c --id tickets.none")


def test_on_a_terminal_it_asks(command: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    command.write({**CINEMA, "c/tickets.csv": "id,thing_id\n7,1\n"})
    monkeypatch.setattr("rayft.cli.terminal.has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO("1\nn\n1\ny\n"))
    command("c", status=1)
    assert not command.nodes()
    command("c")
    assert "7 HAS_THING Dune" in command.relationships()
    assert "Next time, add: --reference tickets.thing_id=Film.id" in command.said


def test_a_mapping_is_saved_edited_and_used_again(command: Command) -> None:
    command.write(SHOP)
    command("shop --save-mapping shop.yaml")
    assert not command.nodes()
    file = Path("shop.yaml")
    file.write_text(
        file.read_text().replace("type: HAS_CUSTOMER", "type: PLACED\n    reverse: true")
    )
    command("--mapping shop.yaml")
    Path("shop").rename("later")
    command("later --mapping shop.yaml")
    shape = {**SHAPE, "Customer PLACED Order": 3}
    del shape["Order HAS_CUSTOMER Customer"]
    assert (command.shape(), len(command.nodes())) == (shape, 16)
    file.write_text(file.read_text().replace("reverse:", "revers:"))
    command("later --mapping shop.yaml", status=1)
    assert "unknown field `revers`" in command.said


def test_saving_a_mapping_again_keeps_its_edits_but_obeys_flags(command: Command) -> None:
    files = {"s/teams.csv": "id,name,pin\n1,a,7\n", "s/players.csv": "id,team_id\n5,1\n6,1\n"}
    command.write(files)
    command("s --save-mapping m.yaml")
    file = Path("m.yaml")
    edited = file.read_text().replace("pin: long", "pin: ignore").replace("HAS_TEAM", "PLAYS")
    file.write_text(edited := f"# ours\n{edited}")
    command("s --save-mapping m.yaml")
    assert file.read_text() == edited
    command.write({"s/teams.csv": "id,name,pin,city\n1,a,7,Ulm\n"})
    command("--mapping m.yaml", status=1)
    assert "lacks the column 'city'" in command.said and not command.nodes()
    command("--mapping m.yaml --save-mapping copy.yaml --leave-out teams.city")
    assert "city:" not in Path("copy.yaml").read_text()
    command("--mapping copy.yaml --check-only")
    file.chmod(0o600)
    command("s --save-mapping m.yaml --column name=title --keep-column team_id")
    assert Path("m.yaml.bak").read_text() == edited
    assert Path("m.yaml.bak").stat().st_mode == file.stat().st_mode
    command("--mapping m.yaml")
    found = command.graph.values(
        "MATCH (p {id: 5})-[:PLAYS]->(t) RETURN [p.team_id, properties(t)]"
    )
    assert found == [[1, {"id": 1, "title": "a", "city": "Ulm"}]]
    command("s --save-mapping m.yaml --reference team_id=none")
    assert "PLAYS" not in file.read_text() and "pin: ignore" in file.read_text()
    file.write_text(broken := file.read_text().replace("labels:", "lables:"))
    command("s --save-mapping m.yaml")
    assert "unknown field `lables`" in command.said and "m.yaml.bak" in command.said
    assert Path("m.yaml.bak").read_text() == broken != file.read_text()


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (f"{NODES} --relationships SAW=c/saw.csv --to film", "with --from and --to"),
        (f"{NODES} {SAW} --column nonsense=x:int", "no column 'nonsense'"),
        ("c --id nonsense", "no column 'nonsense'"),
    ],
)
def test_wrong_flags_are_found_before_the_first_write(
    command: Command, arguments: str, said: str
) -> None:
    command.write(CINEMA)
    command(arguments, status=1)
    assert said in command.said and not command.nodes()


def test_the_check_finds_what_the_import_would(command: Command) -> None:
    command.write({**CINEMA, "c/saw.csv": "person,film\n1,2\n2,1\n2,9\n"})
    command("c --check-only", status=1)
    assert "saw.csv:4: no node has the id '9'" in command.said and not command.nodes()


@pytest.mark.usefixtures("late_faults")
def test_undo_deletes_relationships_between_older_nodes(command: Command) -> None:
    command.write({**CINEMA, "late.csv": "person,film\n1,1\n2,2\n2,9\n"})
    command(NODES)
    command(f"{SAW} --relationships SAW=late.csv --bad-tolerance 0", status=1)
    assert command.relationships() == SEEN
    command("--undo")
    assert (len(command.nodes()), command.relationships()) == (4, [])


def test_undo_says_that_a_script_stays(command: Command) -> None:
    command.write({"s.cypher": "CREATE (:A);\nCREATE INDEX FOR nonsense;"})
    command("s.cypher", status=1)
    assert "s.cypher:2" in command.said and not command.nodes()
    command.write({"s.cypher": "CREATE (:A);\nDROP INDEX missing;"})
    command("s.cypher", status=1)
    assert "--undo" not in command.said
    command("--undo", status=1)
    assert "a script cannot be undone" in command.said and "deleted" not in command.said
    command.write({"s.cypher": "CREATE (:A);\nCREATE (:A);"})
    command("s.cypher")
    assert len(command.nodes()) == 2
