"""Files as sources of nodes and relationships, and a graph that comes back from every form."""

import csv
import gzip
import math
import os
from collections.abc import Callable, Iterable
from datetime import UTC, date
from io import StringIO
from pathlib import Path
from typing import Any, NamedTuple
from uuid import UUID

import pytest
from neo4j.spatial import WGS84Point
from neo4j.time import Date, DateTime, Duration, Time

import rayft
from rayft.transfer import row_files
from rayft.transfer.cypher_writer import CypherWriter
from rayft.transfer.entities import FileProblem, GraphWriter
from rayft.transfer.entity_batches import Batch
from rayft.transfer.graphml import GraphMLWriter
from rayft.transfer.json_lines import JsonLinesWriter
from rayft.transfer.row_files import write_rows
from rayft.transfer.tables import parquet_files, parquet_rows
from rayft.transfer.tables.csv_writer import CsvWriter
from rayft.transfer.tables.parquet_files import ParquetWriter
from tests.unit.transfer.graph_stand_in import sources_in

PROPERTIES: dict[str, Any] = {
    "formula": "=1+1",
    "quoted": "'=1+1",
    "text": 'a "b", c\n;\\',
    "empty": "",
    "int": -5,
    "float": 0.1,
    "infinite": -math.inf,
    "true": True,
    "date": Date(2024, 2, 29),
    "duration": Duration(months=1, days=-2),
    "point": WGS84Point((1, 2, 3)),
    "bytes": b"\x00\xff;",
    "uuid": UUID("9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e"),
    "strings": ["a;b", "\\", "", "=1"],
    "one": [""],
    "none": [],
    "dates": [Date(2024, 1, 1)],
    "mixed": [1, "1", [2.0]],
}
NODES = [
    (7, ["A b", "=B", "C:D;"], PROPERTIES),
    (8, [], {}),
    (9, ["A"], {"x": 1}),
    (10, ["A"], {"x": "1"}),
]
RELATIONSHIPS = [(7, 8, "KNOWS;", PROPERTIES), (8, 8, "KNOWS", {})]


def write(writer: GraphWriter) -> None:
    for node in NODES:
        writer.node(*node)
    for relationship in RELATIONSHIPS:
        writer.relationship(*relationship)
    writer.finish()


def write_csv(path: Path) -> Path:
    write(CsvWriter(path))
    return path


def write_json(path: Path) -> Path:
    with path.with_suffix(".jsonl").open("w", encoding="utf-8") as file:
        write(JsonLinesWriter(file))
    return path.with_suffix(".jsonl")


def write_graphml(path: Path) -> Path:
    with path.with_suffix(".graphml").open("w", encoding="utf-8") as file:
        write(GraphMLWriter(file, StringIO()))
    return path.with_suffix(".graphml")


def write_parquet(path: Path) -> Path:
    pytest.importorskip("pyarrow")
    write(ParquetWriter(path))
    return path


class Row(NamedTuple):
    """One row of a batch."""

    keys: list[tuple[str, str]]  # id spaces and ids
    names: tuple[str, ...]
    properties: dict[str, Any]


def rows_of(batches: Iterable[Batch]) -> list[Row]:
    found = []
    for batch in batches:
        columns = {name: vector.to_list() for name, vector in batch.properties.items()}
        for row, kind in enumerate(batch.kinds.tolist()):
            keys = [(key.space, key.text(row)) for key in batch.keys]
            properties = {n: c[row] for n, c in columns.items() if c[row] is not None}
            found.append(Row(keys, tuple(batch.names[kind]), properties))
    return found


@pytest.mark.parametrize("form", [write_csv, write_json, write_graphml, write_parquet])
def test_a_graph_comes_back(form: Callable[[Path], Path], tmp_path: Path) -> None:
    sources = sources_in([form(tmp_path / "graph")], nested=True)
    nodes = [row for source in sources for row in rows_of(source.nodes())]
    found = {int(row.keys[0][1].strip("n")): (set(row.names), row.properties) for row in nodes}
    assert found == {key: (set(labels), properties) for key, labels, properties in NODES}
    for name, value in found[7][1].items():
        assert type(value) is type(PROPERTIES[name]), name
    rows = [row for source in sources for row in rows_of(source.relationships())]
    ends = sorted(
        (*(int(key.strip("n")) for _, key in row.keys), *row.names, len(row.properties))
        for row in rows
    )
    assert ends == [(7, 8, "KNOWS;", len(PROPERTIES)), (8, 8, "KNOWS", 0)]


def test_what_is_too_long_for_cypher_is_named(tmp_path: Path) -> None:
    with (tmp_path / "graph.cypher").open("w") as file:
        writer = CypherWriter(file, [])
        with pytest.raises(FileProblem, match="jsonl"):
            writer.node(1, ["A"], {"text": "x" * 1_000_000})


PLAIN = "id,name,height,born\n1,Ada,1.65,1815-12-24\n2,Bob,1.8,1990-02-21\n"
EXPECTED = [
    {"id": 1, "name": "Ada", "height": 1.65, "born": Date(1815, 12, 24)},
    {"id": 2, "name": "Bob", "height": 1.8, "born": Date(1990, 2, 21)},
]


@pytest.mark.parametrize(
    "data",
    [
        PLAIN.encode(),
        gzip.compress(PLAIN.encode(), mtime=0),  # each process names this test alike
        PLAIN.encode("utf-8-sig"),
        PLAIN.encode("utf-16"),
        PLAIN.encode("utf-16-le"),
        PLAIN.replace("\n", "\r\n").encode(),
        PLAIN.replace("\n", "\r").encode(),
        PLAIN.replace(",", "\t").encode(),
        PLAIN.replace(",", ";").replace(".", ",").encode(),
        f"People,,,\n\n{PLAIN}\n,,,\n".encode(),
        f"sep=,\n{PLAIN}".encode(),
        PLAIN.replace("1815-12-24", "24.12.1815").replace("1990-02-21", "21.02.1990").encode(),
        PLAIN.replace("1815-12-24", "12/24/1815").replace("1990-02-21", "2/21/1990").encode(),
    ],
    ids=str,
)
def test_plain_files_as_people_save_them(data: bytes, tmp_path: Path) -> None:
    file = tmp_path / "people.csv"
    file.write_bytes(data)
    (source,) = sources_in(nodes=[f"Person={file}"], id=("id",))
    assert [row.properties for row in rows_of(source.nodes())] == EXPECTED


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"name\n" + "Zoë\n".encode() * 200 + b"Cl\xe9o\n", "202: this is not utf-8"),
        (gzip.compress(PLAIN.encode(), mtime=0) + b"\x1f\x8bdamaged", "cannot be read"),
        (b"\x28\xb5\x2f\xfd\x20\x00\x01\x00\x00", "only gzip is read"),
        (gzip.compress(PLAIN.encode(), mtime=0)[:10] + b"\xff" * 20, "cannot be read"),
        (b'name,x\nAda,1\n"Bob,2\n', "3: a quote that begins here is never closed"),
        (b"name:nonsense,:ID\n1,2\n", "the type 'nonsense'"),
        (b"", "is empty"),
    ],
)
def test_what_cannot_be_read_is_named(data: bytes, said: str, tmp_path: Path) -> None:
    file = tmp_path / "people.csv"
    file.write_bytes(data)
    with pytest.raises(FileProblem, match=said):
        sources_in(nodes=[f"Person={file}"])


def test_files_of_neo4j_admin(tmp_path: Path) -> None:
    (tmp_path / "header.csv").write_text(
        "id:ID(Movie){id-type:long},title,tags:string[],year:int,:LABEL,left:IGNORE\n"
    )
    (tmp_path / "a.csv").write_text('1,"The ""M""",a;b,1999,Film;Old,x\n2,,,x,Film,x\n')
    (tmp_path / "roles.csv").write_text(":START_ID(Actor),role,:END_ID(Movie)\n5,Neo,1\n5,,\n")
    sources = sources_in(
        [],
        [f"Movie={tmp_path}/header.csv,{tmp_path}/a.csv"],
        [f"ACTED_IN={tmp_path}/roles.csv"],
    )
    (nodes,) = sources[0].nodes()
    ((keys, labels, properties),) = rows_of([nodes])
    assert (keys, labels) == ([("Movie", "1")], ("Movie", "Film", "Old"))
    assert properties == {"id": 1, "title": 'The "M"', "tags": ["a", "b"], "year": 1999}
    (broken,) = nodes.skipped
    assert (broken.origin.line, "'year'" in broken.reason) == (2, True)
    (roles,) = sources[1].relationships()
    assert rows_of([roles])[0][:2] == ([("Actor", "5"), ("Movie", "1")], ("ACTED_IN",))
    assert "no end" in roles.skipped[0].reason


def test_rows_of_a_query(tmp_path: Path) -> None:
    rows = [["=1+1", None, Date(2024, 2, 29)], ["b", 1.5, None]]
    columns = ("text", "number", "day")
    written = {}
    for form in ("csv", "jsonl"):
        assert write_rows(tmp_path / form, form, columns, rows, raw=False) == 2
        written[form] = (tmp_path / form).read_text().splitlines()
    assert written["csv"][0].startswith('text,number,day,"rayft_types {')
    assert written["csv"][1:] == ["'=1+1,,2024-02-29,", "b,1.5,,"]
    assert written["jsonl"][0] == '{"text": "=1+1", "number": null, "day": "2024-02-29"}'
    with pytest.raises(FileProblem, match="cannot be written as cypher"):
        write_rows(tmp_path / "x", "cypher", columns, rows, raw=False)


def test_rows_of_a_query_as_parquet(tmp_path: Path) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    file = tmp_path / "rows.parquet"
    rows = [[1, None, Date(2024, 2, 29)], [2, None, None]]
    assert write_rows(file, "parquet", ("x", "empty", "day"), rows, raw=False) == 2
    found = parquet.read_table(file).to_pylist()
    assert found[0] == {"x": 1, "empty": None, "day": date(2024, 2, 29)}
    with pytest.raises(FileProblem, match="several types"):
        write_rows(file, "parquet", ("x",), [[1], ["a"]], raw=False)


@pytest.mark.parametrize(
    ("early", "late", "expected"),
    [
        (19, 19.99, [19.0, 19.99]),
        (
            DateTime(2024, 1, 1, 0, 0, 0, 1),
            DateTime(9999, 12, 31),
            ["2024-01-01T00:00:00.000000001", "9999-12-31T00:00:00.000000000"],
        ),
        (None, 7, [None, 7]),
        (2**53 + 1, None, [2**53 + 1, None]),
        ([], [1.5], [[], [1.5]]),
        ([1, None], [0.5], [[1.0, None], [0.5]]),
        ({"a": 1}, {"b": "new"}, [{"a": 1, "b": None}, {"a": None, "b": "new"}]),
        ({}, {"a": 1}, [None, {"a": 1}]),
        ([None, {"a": [1]}], [{"a": [0.5]}], [[None, {"a": [1.0]}], [{"a": [0.5]}]]),
        (None, Time(3, 4, tzinfo=UTC), [None, "03:04:00.000000000+00:00"]),
        (Date(2024, 2, 29), DateTime(2024, 2, 29, 1), "x has"),
        (DateTime(2024, 2, 29, 1), DateTime(2024, 2, 29, 1, tzinfo=UTC), "x has"),
        (2**53 + 1, 0.5, "x has"),
        (1, True, "x has"),
        ({"a": [1]}, {"a": ["one"]}, r"x\.a\[\] has"),
    ],
    ids=repr,
)
def test_later_rows_of_other_types_are_kept_or_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, early: Any, late: Any, expected: Any
) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    monkeypatch.setattr(parquet_rows, "ROWS", 2)
    monkeypatch.setattr(row_files, "_BATCH_ROWS", 1)
    file, rows = tmp_path / "rows.parquet", [[None], [early], [late]]
    if isinstance(expected, str):
        with pytest.raises(FileProblem, match=f"{expected} values of several types"):
            write_rows(file, "parquet", ("x",), rows, raw=False)
        return
    assert write_rows(file, "parquet", ("x",), rows, raw=False) == 3
    assert parquet.read_table(file)["x"].to_pylist() == [None, *expected]
    assert list(tmp_path.iterdir()) == [file]


def test_the_present_beside_the_last_day_is_a_timestamp(tmp_path: Path) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    file = tmp_path / "rows.parquet"
    with rayft.open() as db:
        rows = [[db.query("RETURN localdatetime()").single()[0]] for _ in range(5)]
    rows.append([DateTime(9999, 12, 31)])
    write_rows(file, "parquet", ("x",), rows, raw=False)
    assert parquet.read_table(file)["x"].to_pylist() == [row[0].to_native() for row in rows]


def test_rows_as_csv_keep_each_value(tmp_path: Path) -> None:
    values = [19, 19.99, 2**53 + 1, "two\nlines", "a\rb", DateTime(2024, 2, 29, 1)]
    write_rows(tmp_path / "rows.csv", "csv", ("x", "y"), [[v, 1] for v in values], raw=True)
    with (tmp_path / "rows.csv").open(newline="") as file:
        found = [row["x"] for row in csv.DictReader(file)]
    assert found[:-1] == [str(value) for value in values[:-1]]
    assert found[-1].startswith("2024-02-29T01:00")


def test_parquet_keeps_no_file_open_for_each_type(tmp_path: Path, monkeypatch) -> None:
    parquet = pytest.importorskip("pyarrow.parquet")
    monkeypatch.setattr(parquet_files, "WAITING_MAX", 100)
    writer, before = ParquetWriter(tmp_path), len(os.listdir("/dev/fd"))
    for n in range(250):
        writer.relationship(n, 0, f"T{n % 50}", {"n": n} if n % 100 < 50 else {})
    assert len(os.listdir("/dev/fd")) < before + 25
    writer.finish()
    table = parquet.read_table(tmp_path / "relationships-T7-8.parquet")
    assert table["n:long"].to_pylist() == [7, None, 107, None, 207]
