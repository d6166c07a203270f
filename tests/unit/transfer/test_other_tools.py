"""Files as databases, data frames and spreadsheets write them, and schemas as people have them."""

import datetime
import sqlite3
import zipfile
from contextlib import closing
from typing import Any

import networkx as nx
import openpyxl
import pandas as pd
import pytest
from neo4j.time import Date

from rayft.graph.cypher.syntax.literals import shown
from rayft.transfer.tables import csv_blocks
from tests.unit.transfer.import_run import Command, command

pytestmark = pytest.mark.extended(needs="whole servers")

__all__ = ["command"]

# The text of a file; the values of its column x.
FILES: dict[str, tuple[str, list[Any]]] = {
    "mysql outfile": (
        '"id","x"\n1,"a \\"b\\", c"\n2,"C:\\\\d\\\ne\\\nf"\n3,\\N\n4,"5\\""\n',
        ['a "b", c', "C:\\d\ne\nf", None, '5"'],
    ),
    "mysql outfile without quotes": ("id,x\n1,a\\,b\n2,\\N\n", ["a,b", None]),
    "spark": ('id,x\n1,"say \\"hi\\""\n2,b\n', ['say "hi"', "b"]),
    "a path in quotes": ('id,x\n1,"C:\\"\n2,"\\"\n', ["C:\\", "\\"]),
    "json in quotes": ('id,x\n1,"[""a\\""b\\n""]"\n', ['["a\\"b\\n"]']),
    "paths beside nulls": ("id,x\n1,C:\\data\\new\n2,\\N\n", ["C:\\data\\new", None]),
    "copy as text": (
        'id\tx\n1\t"a"\n2\tb\\tc\\n\\\\d\n3\t\\N\n4\tNULL\n',
        ['"a"', "b\tc\n\\d", None, "NULL"],
    ),
    "stray quotes": ('id\tx\n1\t"a\n2\tb\n3\t12"\n', ['"a', "b", '12"']),
    "an odd quote": ('id|x\n1|"a\n2|b\n', ['"a', "b"]),
    "tabs and quotes": ('id\tx\n1\t"a\nb"\n2\t"c ""d"""\n', ["a\nb", 'c "d"']),
    "psql's booleans": ("id,x\n1,t\n2,f\n3,\n", [True, False, None]),
    "psql's table": (" id | x \n----+---\n  1 | 5\n  2 |\n(2 rows)\n\n", [5, None]),
    "sqlcmd": ("id,x\n--,-\n1,.5000\n\n(1 rows affected)\n", [0.5]),
    "zero dates": ("id,x\n1,2024-01-02\n2,0000-00-00\n", [Date(2024, 1, 2), None]),
    "mongoexport": ('{"x":{"$numberLong":"5"}}\n{"x":{"$numberDouble":"0.5"}}\n', [5.0, 0.5]),
    "pandas' split": ('{"columns":["x"],"index":[0,1],"data":[[5],[6]]}', [5, 6]),
}


@pytest.mark.parametrize("name", FILES)
def test_dialects(command: Command, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_blocks, "BLOCK_CHARS", 9 if "mysql" in name else 99)
    text, values = FILES[name]
    command.write({"t.txt": text})
    command("--nodes T=t.txt")
    assert repr([node.get("x") for node in command.nodes()]) == repr(values)


def test_a_dialect_that_is_named_is_saved(command: Command) -> None:
    command.write({"t.tsv": "id\tx\n1\ta\\nb\n"})
    command("t.tsv")
    assert (
        command.nodes()[0]["x"] == "a\\nb"
        and "dialect text would convert; --dialect" in command.said
    )
    command("t.tsv --dialect text --save-mapping t.yaml")
    command("--mapping t.yaml")
    assert command.nodes() == [{"id": 1, "x": "a\nb"}]


def test_moments_versions_and_codes(command: Command) -> None:
    row = "2024-01-02 03:04:05 UTC,2024-01-02 03:04:05.0000000 +02:00,1/13/2024 12:04 AM,1.10,1E5,f"
    command.write({"t.csv": f"a,b,c,version,code,sex\n{row}\n"})
    command("t.csv")
    assert shown(dict(sorted(command.nodes()[0].items()))) == (
        "{a: 2024-01-02T03:04:05Z, b: 2024-01-02T03:04:05+02:00, c: 2024-01-13T00:04:00, "
        'code: "1E5", sex: "f", version: "1.10"}'
    )


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("Ada,Bob\nAda,Cy\n", "no header"),
        ("Ada,Bob\nBob,Cy\nCy,Ada\n", "no header"),
        ("Ada,36\nBob,7\n", "no header"),
        ("Ada,1815-12-10\nBob,1900-01-01\n", "no header"),
        ("Ada Bob 1\nBob Cy 2\n", "--delimiter ' '"),
    ],
)
def test_data_is_not_taken_for_a_header(command: Command, text: str, said: str) -> None:
    command.write({"t.csv": text})
    command("t.csv", status=1)
    assert said in command.said and not command.nodes()


@pytest.mark.parametrize(
    "text", ["word,count\nthe,9\nword,3\ncount,1\n", "land,2024\na,1\n", "land,1,2\na,1,2\n"]
)
def test_odd_names_are_a_header(command: Command, text: str) -> None:
    command.write({"t.csv": text})
    command("--nodes T=t.csv")
    assert len(command.nodes()) == text.count("\n") - 1


def test_parquet_of_pandas(command: Command) -> None:
    columns = {"month": pd.period_range("2024-01", periods=2, freq="M"), "at": [{"x": 5}, None]}
    pd.DataFrame(columns, pd.RangeIndex(1, 3, name="id")).to_parquet("t.parquet")
    command("t.parquet")
    assert command.nodes() == [
        {"id": 1, "month": "2024-01", "at.x": 5},
        {"id": 2, "month": "2024-02"},
    ]


def test_a_partitioned_data_set_is_one_table(command: Command) -> None:
    sales = pd.DataFrame({"id": [1, 2], "year": [2023, 2024], "land": ["a/b", None]})
    sales.to_parquet("lake/sales", partition_cols=["year", "land"], index=False)
    command.write({"lake/sales/_SUCCESS": ""})
    command("lake --save-mapping lake.yaml")
    for arguments in (
        "lake",
        "lake/sales",
        "--nodes Sale=lake/sales --id id",
        "--mapping lake.yaml",
    ):
        command(arguments)
        assert command.nodes() == [{"id": 1, "year": 2023, "land": "a/b"}, {"id": 2, "year": 2024}]


def test_a_workbook_that_a_program_wrote(command: Command) -> None:
    book = openpyxl.Workbook()
    for row in (["team", "id", "twice"], ["red", 1, "=B2*2"], [None, 2]):
        book.active.append(row)
    book.active.merge_cells("A2:A3")
    book.create_sheet("Read me").append(["Who is in which team"])
    book.save("people.xlsx")
    command("people.xlsx --leave-out people:formulas")
    assert command.nodes("Person") == [{"team": "red", "id": 1}, {"team": "red", "id": 2}]
    assert command.nodes("ReadMe") == [{"text": "Who is in which team"}]


def test_an_opendocument_spreadsheet(command: Command) -> None:
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    rows = [["id", "name"], ["a", "Ada"]]
    table = "".join(
        f"<table:table-row>{''.join(map(cell.format, r))}</table:table-row>" for r in rows
    )
    spaces = " ".join(
        f'xmlns:{name}="urn:oasis:names:tc:opendocument:xmlns:{name}:1.0"'
        for name in ("office", "table", "text")
    )
    with zipfile.ZipFile("people.ods", "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest/>")
        archive.writestr(
            "content.xml",
            f"<office:document-content {spaces}><office:body><office:spreadsheet>"
            f'<table:table table:name="Sheet1">{table}</table:table>'
            "</office:spreadsheet></office:body></office:document-content>",
        )
    command("people.ods")
    assert command.nodes("Person") == [{"id": "a", "name": "Ada"}]


def test_padded_keys_are_found_again(command: Command) -> None:
    with closing(sqlite3.connect("t.db")) as database:
        database.executescript(
            "CREATE TABLE land (id PRIMARY KEY); INSERT INTO land VALUES ('DE '), ('DE');"
            "CREATE TABLE city (id PRIMARY KEY, land REFERENCES land);"
            "INSERT INTO city VALUES (1, 'DE ');"
        )
    for _ in range(2):
        command("t.db")
        assert (len(command.nodes()), command.relationships()) == (3, ["1 HAS_LAND DE "])


def test_graphml_of_a_result_keeps_its_types(command: Command) -> None:
    nx.write_graphml(nx.DiGraph([("a", "b", {"type": "KNOWS"})]), "g.graphml")
    command("g.graphml")
    assert command.relationships() == ["a KNOWS b"]


# Tables; the relationships that they become.
SCHEMAS: dict[str, tuple[dict[str, str], dict[str, int]]] = {
    "composite keys": (
        {
            "orders": "order_id 1 2",
            "products": "product_id 1 2",
            "order_lines": "order_id,line_no,product_id 1,1,1 1,2,2 2,1,2",
            "returns": "return_id,order_id,line_no 1,1,2",
            "order_notes": "order_id,line_no,text 1,1,a 1,2,b",
        },
        {
            "OrderLine HAS_ORDER Order": 3,
            "OrderLine HAS_PRODUCT Product": 3,
            "OrderNote HAS_ORDER Order": 2,
            "Return HAS_ORDER_LINE OrderLine": 1,
        },
    ),
    "a part of a key is no key": (
        {
            "halls": "id 1 2",
            "bins": "hall_id,bin_no 1,1 1,2 2,1",
            "parcels": "id,hall_id,bin_no 1,2,1 2,1,2",
        },
        {"Bin HAS_HALL Hall": 3, "Parcel HAS_BIN Bin": 2},
    ),
    "a table without a key": (
        {"jobs": "job_id a b", "job_history": "year,job_id 2020,a 2020,a 2021,b"},
        {"JobHistory HAS_JOB Job": 3},
    ),
    "prefixes of apps": (
        {
            "auth_user": "id 1 2",
            "auth_group": "id 1 2",
            "auth_user_groups": "id,user_id,group_id 1,1,2 2,2,2",
            "blog_post": "id,title 1,a",
        },
        {"AuthUser AUTH_USER_GROUPS AuthGroup": 2},
    ),
    "the owner of a key has most of its values": (
        {"title_basics": "tconst,name t1,a t2,b t3,c", "votes": "tconst,count t1,5 t2,5"},
        {"Vote HAS_TCONST TitleBasic": 2},
    ),
    "a family": (
        {"people": "id,father_id,mother_id 1,, 2,, 3,1,2", "towns": "id 1 2"},
        {"Person HAS_FATHER Person": 1, "Person HAS_MOTHER Person": 1},
    ),
    "friends": (
        {"users": "id 0 1 2", "friendships": "user_id,friend_id 0,1 0,2 1,2"},
        {"User FRIENDSHIPS User": 3},
    ),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_index", [False, True], ids=["plain", "with the index of pandas"])
@pytest.mark.parametrize("name", SCHEMAS)
def test_schemas(command: Command, name: str, has_index: bool) -> None:
    tables, shape = SCHEMAS[name]
    for table, text in tables.items():
        rows = enumerate(text.split(), -1)
        lines = [f"{n if n >= 0 else ''},{row}" if has_index else row for n, row in rows]
        command.write({f"d/{table}.csv": "\n".join(lines)})
    for _ in range(2):
        command("d")
        assert command.shape() == shape
    assert has_index == any("column 1" in node for node in command.nodes())


def test_an_edge_list_may_mean_row_numbers(command: Command) -> None:
    command.write(
        {"d/nodes.csv": ",name\n0,Ada\n1,Bob\n", "d/edges.csv": ",source,target\n0,1,0\n"}
    )
    command("d")
    assert (len(command.nodes()), command.relationships()) == (2, ["Bob EDGES Ada"])


def test_ids_without_a_table_can_become_nodes(command: Command) -> None:
    command.write({"d/films.csv": "id\n1\n2\n", "d/rated.csv": "userId,filmId\n1,1\n1,2\n2,1\n"})
    command("d --check-only")
    assert "to new nodes :User, add --reference rated.userId=User" in command.said
    command("d --reference rated.userId=User")
    assert command.shape() == {"User RATED Film": 3}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("column", "cells", "count"),
    [
        ("last_update", [datetime.date(2024, 1, day) for day in (1, 2)], 1),
        ("day", [datetime.date(2024, 1, day) for day in (1, 2)], 2),
        ("timestamp", [1_700_000_000, 1_700_000_001], 2),
    ],
)
def test_a_later_row_may_update_a_fact_and_adds_an_event(
    command: Command, column: str, cells: list[Any], count: int
) -> None:
    command.write({"d/people.csv": "id\n1\n", "d/films.csv": "id\n1\n"})
    for cell in cells:
        pd.DataFrame({"person_id": [1], "film_id": [1], column: [cell]}).to_parquet("d/saw.parquet")
        command("d", status=None)
    assert ("Is it the key?" in command.said) == (count == 1)
    assert command.shape() == {"Person SAW Film": count}
