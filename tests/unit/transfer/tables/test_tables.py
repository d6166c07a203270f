"""Tables of other programs, in each format: their values keep their meaning, or a question asks."""

import datetime
import sqlite3
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from neo4j.time import Date, DateTime, Duration, Time

from tests.unit.transfer.import_run import Command, command

pytestmark = pytest.mark.extended(needs="whole servers")

__all__ = ["command"]


def test_a_column_flag_leaves_the_other_types(command: Command) -> None:
    command.write({"p.csv": "id,age,height,born,zip\n1,36,1.65,1815-12-10,123\n"})
    command("--nodes Person=p.csv --column born=born:date --column zip=code:string")
    born = Date(1815, 12, 10)
    assert command.nodes() == [{"id": 1, "age": 36, "height": 1.65, "born": born, "code": "123"}]


@pytest.mark.parametrize(
    ("text", "flags", "values"),
    [
        ("h;x\n1,65;52.000\n1,80;900\n", "", [52_000, 900]),
        ("h;x\n1.65;52,000\n1.80;900\n", "", [52_000, 900]),
        ("h;x\n1;52.000\n2;900\n", "--decimal ,", [52_000, 900]),
        ("h,x\n1,1.234\n2,900\n", "", [1.234, 900.0]),
        ("h;x\n1;1 234,5\n2;−2\n", "", [1234.5, -2.0]),
        ("h,x\n1,1.5\n2,NULL\n3,NA\n4,\\N\n", "", [1.5, None, None, None]),
        ("h,x\n1,DE\n2,NA\n3,NULL\n", "", ["DE", "NA", None]),
        ("h,x\n1,7\n2,?\n3,-99\n", "--null ? --null -99", [7, None, None]),
        ("h,x\n1,7\n2,NA\n", "--null ''", ["7", "NA"]),
        ("h,x\n13/02/2024,01/02/2024\n", "", [Date(2024, 2, 1)]),
        ("h,x\n1,3 Feb 2024\n", "", [Date(2024, 2, 3)]),
        ("h,x\n1,12/24/2024 8:30\n", "", [DateTime(2024, 12, 24, 8, 30)]),
        ("h,x\n1,12345678901234567890123\n", "", ["12345678901234567890123"]),
        ("h,x\n1,1234567890123456789\n", "", [1234567890123456789]),
        ("h;x\n1;1\u00a0200\n", "", [1200]),
        ("h,x\n1,2\n2,3\nSource: our books\n", "--leave-out t:footer", [2, 3]),
        ("h,x\n1,2\n2,3\nTotal,5\n", "", [2, 3]),
    ],
)
def test_values_as_people_write_them(
    command: Command, text: str, flags: str, values: list[Any]
) -> None:
    command.write({"t.csv": text})
    command(f"--nodes T=t.csv {flags}")
    assert repr([node.get("x") for node in command.nodes()]) == repr(values)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("id;x\n1;52.000\n2;900\n", "add --decimal ,"),
        ('id,x\n1,"1,234"\n', "add --decimal ."),
        ("id,x\n1,01/02/2024\n", "add --dates dmy"),
        ("name,x,y\nunit,kg,m\na,1,2\nb,3,4\n", "a row of units"),
        ("1,Ada\n2,Bob\n", "no header"),
    ],
)
def test_what_can_mean_two_things_stops_it(command: Command, text: str, said: str) -> None:
    command.write({"t.csv": text})
    command("t.csv", status=1)
    assert said in command.said and not command.nodes()


@pytest.mark.parametrize(
    ("cell", "ways", "values"),
    [
        ("1.250", (",", "."), [1250, 1.25]),
        ("01/02/2024", ("dmy", "mdy"), [Date(2024, 2, 1), Date(2024, 1, 2)]),
    ],
)
def test_an_answer_is_about_one_table(
    command: Command, cell: str, ways: tuple[str, str], values: list[Any]
) -> None:
    command.write({"a.csv": f"id;x\n1;{cell}\n", "b.csv": f"id;x\n2;{cell}\n"})
    first = f"--convention a={ways[0]}"
    second = f"--convention b={ways[1]}"
    command("a.csv b.csv", status=1)
    assert first in command.said
    command(f"a.csv b.csv {first}", status=1)
    assert second in command.said and first not in command.said
    command(f"a.csv b.csv {first} {second}")
    found = {node["id"]: node["x"] for node in command.nodes()}
    assert repr([found[1], found[2]]) == repr(values)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("id,score\n1,1.5\n2,NULL\n3,NA\n", "in 'score', NA and NULL is a missing value"),
        ("id,price\n1,$5\n", "its numbers have a unit"),
        ("id,born\n1,31391\n", "format it as a date"),
    ],
)
def test_doubtful_columns_get_a_note(command: Command, text: str, said: str) -> None:
    command.write({"t.csv": text})
    command("t.csv")
    assert said in command.said


def test_the_types_of_arrow(command: Command) -> None:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    day = datetime.date(2024, 2, 29)
    columns = {
        "day": (arrow.array([day]), Date(2024, 2, 29)),
        "days": (arrow.array([[day]]), [Date(2024, 2, 29)]),
        "local": (arrow.array([1], arrow.timestamp("ns")), DateTime(1970, 1, 1, 0, 0, 0, 1)),
        "time": (arrow.array([61_000], arrow.time32("ms")), Time(0, 1, 1)),
        "span": (arrow.array([-1_500], arrow.duration("ms")), Duration(days=-1, seconds=86_398.5)),
        "price": (arrow.array([Decimal("1.50")]), 1.5),
        "kind": (arrow.array(["a"]).dictionary_encode(), "a"),
        "small": (arrow.array([7], arrow.uint8()), 7),
        "bytes": (arrow.array([b"\0"]), b"\0"),
        "digits": (arrow.array(["12"]), "12"),
    }
    zoned = arrow.array([0], arrow.timestamp("us", "Europe/Paris"))
    table = {name: array for name, (array, _) in columns.items()}
    parquet.write_table(arrow.table({**table, "zoned": zoned}), "t.parquet")
    command("t.parquet")
    (node,) = command.nodes()
    assert node.pop("zoned").iso_format() == "1970-01-01T01:00:00.000000000+01:00"
    assert node == {name: value for name, (_, value) in columns.items()}


@pytest.mark.parametrize("cell", [[[1], [2]], [{"a": 1}], [1, None]], ids=str)
def test_a_column_that_no_property_holds_is_named(command: Command, cell: Any) -> None:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    parquet.write_table(arrow.table({"id": [1], "deep": [cell]}), "t.parquet")
    command("t.parquet", status=1)
    assert "the column 'deep'" in command.said and not command.nodes()
    command("t.parquet --column t.deep=:IGNORE")
    assert command.nodes() == [{"id": 1}]


ADA = '{"id": 1, "zip": "123", "born": "1815-12-10", "home": {"city": "London"}}'


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("people.jsonl", f"{ADA}\n"),
        ("people.json", f"[\n{ADA}\n]"),
        ("dump.json", f'{{"people": [{ADA}]}}'),
        ("people.txt", f"[{ADA}]"),
    ],
)
@pytest.mark.parametrize("flag", ["", "--nodes Person="])
def test_json_is_a_table(command: Command, name: str, text: str, flag: str) -> None:
    command.write({name: text})
    command(flag + name)
    expected = {"id": 1, "zip": "123", "born": Date(1815, 12, 10), "home.city": "London"}
    assert command.nodes("Person") == [expected]


def test_sheets_are_tables(command: Command) -> None:
    book = pytest.importorskip("openpyxl").Workbook()
    book.active.title = "People"
    rows = [["Staff"], [], ["ID", "name", "born", "pay"], [1, "Ada", datetime.date(1990, 1, 2), 2]]
    for row in (*rows, [2, "Bob", None, 2.5]):
        book.active.append(row)
    films = book.create_sheet("Films")
    for row in (["Film ID", "title", "Person ID"], [1, "Dune", 2]):
        films.append(row)
    book.save("all.xlsx")
    command("--nodes Person=all.xlsx", status=1)
    assert "the table Films: add --table Films" in command.said
    command("--nodes Person=all.xlsx --table people")
    command("all.xlsx")
    ada = {"ID": 1, "name": "Ada", "born": Date(1990, 1, 2), "pay": 2.0}
    assert command.nodes("Person") == [ada, {"ID": 2, "name": "Bob", "pay": 2.5}]
    assert command.relationships() == ["Dune HAS_PERSON Bob"]


def test_sqlite_says_its_keys(command: Command) -> None:
    with closing(sqlite3.connect("cinema.db")) as database:
        database.executescript("""
            CREATE TABLE people (p INTEGER PRIMARY KEY, name, alive BOOL, idol REFERENCES people);
            CREATE TABLE films (f, part, title, PRIMARY KEY (f, part));
            CREATE TABLE saw (who REFERENCES People(p), a, b, FOREIGN KEY (a, b) REFERENCES films);
            INSERT INTO people VALUES (1, 'Ada', 0, NULL), (2, 'Bob', 1, 1);
            INSERT INTO films VALUES (1, 1, 'Dune'), (1, 2, 'Dune 2');
            INSERT INTO saw VALUES (1, 1, 2);
        """)
    for _ in range(2):
        command("cinema.db")
        assert command.relationships() == ["Ada SAW Dune 2", "Bob HAS_IDOL Ada"]
    assert command.nodes("Person")[0] == {"p": 1, "name": "Ada", "alive": False}


GRAPHML = """<?xml version='1.0' encoding='utf-8'?>
<graphml xmlns="http://graphml.graphdrawing.org/xmlns">
  <key id="v" for="node" attr.name="labelV" attr.type="string"/>
  <key id="e" for="edge" attr.name="labelE" attr.type="string"/>
  <key id="a" for="node" attr.name="age" attr.type="int"><desc>age</desc><default>9</default></key>
  <graph><node id="Ada"><data key="v">person</data></node><node id="Bob"/>
    <edge source="Ada" target="Bob"><data key="e">knows</data></edge></graph>
</graphml>"""


def test_graphml_keeps_its_ids(command: Command) -> None:
    command.write({"g.graphml": GRAPHML})
    command("--nodes Person=g.graphml", status=1)
    assert "a whole graph" in command.said and not command.nodes()
    command("g.graphml")
    assert command.nodes("person") == [{"id": "Ada", "age": 9}]
    assert command.relationships() == ["Ada knows Bob"]
    command("g.graphml", status=1)
    assert "--append" in command.said and len(command.nodes()) == 2
    command("g.graphml --append")
    assert len(command.nodes()) == 4


def test_a_file_is_what_its_bytes_say(command: Command) -> None:
    Path("t.csv").write_bytes(b"PK\3\4 an archive")
    command("t.csv", status=1)
    assert "unpack it" in command.said
