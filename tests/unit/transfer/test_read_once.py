"""An import reads each source once, and finds all bad rows before its first write."""

import errno
import json
import math
import os
import random
import sqlite3
import tempfile
from contextlib import closing
from dataclasses import fields, is_dataclass, replace
from decimal import Decimal

import numpy as np
import pyarrow as pa
import pytest
import pytz
from neo4j.spatial import CartesianPoint
from neo4j.time import Date, DateTime, Duration

import rayft
from rayft.frames import text_cells
from rayft.frames.arrow_values import array_cells
from rayft.frames.text_cells import BLANKS, Quoted, TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.vector import Vector
from rayft.transfer import graphml, id_table, importer, json_lines
from rayft.transfer.entities import EntityRow, Origin, Skipped
from rayft.transfer.entity_batches import batches_of
from rayft.transfer.importer import Importer
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.mapping.description import describe
from rayft.transfer.sources import spool_file
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables import csv_blocks, joined_blocks, sqlite_tables
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_columns import ImportColumn
from rayft.transfer.typed_text import text_of
from tests.unit.transfer.graph_stand_in import Crash, Graph, sources_in

VALUES = [
    1,
    0.5,
    "é",
    [1],
    ["a"],
    b"x",
    Date(2024, 2, 29),
    Duration(days=1),
    CartesianPoint((1, 2)),
]
BERLIN = pytz.timezone("Europe/Berlin")
# The first two are the same hour of the night in which the clocks go back.
ZONED = [
    *(BERLIN.localize(DateTime(2024, 10, 27, 2, 30, 0, 1), is_dst) for is_dst in (True, False)),
    DateTime(1, 1, 1, tzinfo=pytz.FixedOffset(-90)),
    None,
]
EDGES = [["", "\U0001f600", "\0", None], [math.nan, -0.0, math.inf, None], [2**63 - 1, -1, None]]


def plain(value):
    if is_dataclass(value) and not isinstance(value, Vector):
        return {one.name: plain(getattr(value, one.name)) for one in fields(value)}
    if isinstance(value, TypedCells):
        return type(value), type(value.vector), [(type(cell), cell) for cell in value]
    if isinstance(value, Vector | np.ndarray):
        return plain(value.to_list()) if isinstance(value, Vector) else value.tolist()
    if isinstance(value, DateTime):
        return text_of(value)
    if isinstance(value, dict):
        return {name: plain(member) for name, member in value.items()}
    return list(map(plain, value)) if type(value) in (list, tuple) else value


def batch(maps):
    rows = [EntityRow([str(n)], ["A"], one, Origin("\udc80.csv", n)) for n, one in enumerate(maps)]
    (found,) = batches_of([*rows, Skipped(Origin("a", 9), "why")])
    return found


def block(cells):
    return TableBlock(np.arange(len(cells)), [cells], [(7, "why")], "a.csv")


@pytest.mark.parametrize(
    "item",
    [
        block(TextCells.picked(["a", None, "", Quoted(" é "), "\udc00"])[1:]),
        block(TextCells.picked([])),
        block([2**70, float("nan"), Decimal("0.10"), {"a": [None, True]}, "\udc00", -0.0]),
        block([b"", b"\0\xff", None, "b"]),
        block(array_cells(pa.array([1, None, -(2**63)]))),
        block(array_cells(pa.array([[1, 2], None, []]))),
        block(array_cells(pa.array([["a", "b"], None] * 1024))),
        block(array_cells(pa.array([[0.5] * 64, None], pa.list_(pa.float32())))),
        batch([{"a": value} for value in VALUES]),
        batch([{"a": value} for value in VALUES]).take(np.arange(0)),
        batch([{f"p{n}": value} for n, value in enumerate(VALUES * 9)]),
        batch([]),
        *(batch([{"a": one} for one in some * n]) for some in (*EDGES, ZONED) for n in (1, 400)),
        *(batch([{"a": some[:-1]}, {"a": []}, {}] * 400) for some in (*EDGES, ZONED)),
    ],
)
def test_a_copy_equals_its_original(item) -> None:
    spool = SpoolFile()
    assert list(spool.kept("key", iter([item]))) == [item]
    (copy,) = spool.kept("key", iter([]))
    assert repr(plain(copy)) == repr(plain(item))


def test_items_are_read_again_unless_all_were_stored() -> None:
    spool = SpoolFile()
    assert next(spool.kept("key", iter([1, 2]))) == 1
    assert len(list(spool.kept("key", iter([1, batch([{"a": [2**70]}])])))) == 2
    assert [list(spool.kept("key", iter(some))) for some in ([3], [4])] == [[3], [3]]


@pytest.fixture
def db():
    with rayft.open() as opened:
        yield opened


@pytest.fixture
def spools(monkeypatch, tmp_path):
    """Make spools use the disk, and list their files."""
    made = []
    create = tempfile.TemporaryFile

    def listed(**arguments):
        made.append(create(**arguments))
        status = os.fstat(made[-1].fileno())
        assert (status.st_nlink, status.st_mode & 0o077) == (0, 0)
        return made[-1]

    monkeypatch.setattr(spool_file, "_MEMORY_BYTES", 1)
    monkeypatch.setattr(tempfile, "TemporaryFile", listed)
    return made


def count(db) -> int:
    return db.query("MATCH (n) RETURN count(n)").single()[0]


def test_files_are_parsed_and_keys_are_checked_once(db, spools, tmp_path, monkeypatch) -> None:
    (tmp_path / "people.csv").write_text("id,name\na,Ann\nb,Bob\n")
    (tmp_path / "knows.csv").write_text("from,to\na,b\nb,a\n")
    calls = []

    def count_calls(owner, name):
        function = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *given: calls.append(name) or function(*given))

    count_calls(csv_blocks, "_regular_block")
    count_calls(id_table, "_names")
    db.import_files(
        nodes={"Person": tmp_path / "people.csv"},
        relationships={"KNOWS": tmp_path / "knows.csv"},
        start="from=Person",
        end="to=Person",
    )
    pairs = db.query("MATCH (a)-->(b) RETURN collect(a.name + b.name)").single()[0]
    assert sorted(pairs) == ["AnnBob", "BobAnn"]
    assert calls == ["_regular_block"] * 2 + ["_names"] * 3
    assert [file.closed for file in spools] == [True]


GRAPH_FILES = {
    "a.graphml": '<graphml><graph><edge source="a" target="b"/><node id="a"/><node id="b"/>'
    "</graph></graphml>",
    "a.jsonl": '{"type": "node", "id": 1}\n'
    '{"type": "relationship", "label": "R", "start": {"id": 1}, "end": {"id": 2}}\n'
    '{"type": "node", "id": 2}\n',
}


@pytest.mark.parametrize(
    ("name", "owner", "reader"),
    [
        ("a.graphml", graphml, "_elements"),
        ("a.jsonl", json_lines.JsonLinesSource, "rows"),
        ("a.sqlite", sqlite_tables, "blocks_of"),
    ],
)
def test_other_files_are_parsed_once(name, owner, reader, db, tmp_path, monkeypatch) -> None:
    (path := tmp_path / name).write_text(GRAPH_FILES.get(name, ""))
    if name not in GRAPH_FILES:
        with closing(sqlite3.connect(path)) as file:
            file.executescript(
                "CREATE TABLE a(id PRIMARY KEY, photo, boss REFERENCES a);"
                "INSERT INTO a VALUES (1, x'00ff', 2), (2, x'01', NULL)"
            )
    calls = []
    read = getattr(owner, reader)
    monkeypatch.setattr(owner, reader, lambda *given: calls.append(given) or read(*given))
    db.import_files(path, append=True)  # or the first batch is read to look for an earlier import
    photos = db.query("MATCH (a)-->() RETURN collect([a.photo])").single()[0]
    assert photos == [[None if name in GRAPH_FILES else b"\0\xff"]]
    assert (count(db), len(calls)) == (2, 1)


def test_a_preview_converts_only_the_first_rows(tmp_path, monkeypatch) -> None:
    (path := tmp_path / "a.csv").write_text("\n".join(["id,n", *(f"{n},1" for n in range(500))]))
    (table,) = sources_in([path])
    sizes = []
    vector = ImportColumn.vector
    monkeypatch.setattr(ImportColumn, "vector", lambda *a: sizes.append(len(a[1])) or vector(*a))
    assert list(describe(table))[-1].strip() == "{id: 1, n: 1}"
    assert max(sizes) == 100
    assert sum(map(len, table.nodes())) == 500


def test_a_full_temporary_disk_stops_an_import_before_it_writes(db, tmp_path, monkeypatch) -> None:
    def full(**_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(spool_file, "_MEMORY_BYTES", 1)
    monkeypatch.setattr(tempfile, "TemporaryFile", full)
    (tmp_path / "people.csv").write_text("id:ID,name\na,Ann\n")
    with pytest.raises(ValueError, match=r"No space left on device\. The variable TMPDIR"):
        db.import_files(tmp_path / "people.csv")
    assert count(db) == 0


@pytest.mark.parametrize("form", ["csv", "jsonl", "graph", "frame"])
def test_a_huge_row_stops_an_import_before_it_writes(form, db, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(importer, "ROW_BYTES_MAX", 2000)
    monkeypatch.setattr(importer, "BATCH_BYTES", 100)
    rows = [{"id": n, "body": "x" * size} for n, size in enumerate([200, 200, 3000])]
    records = [{"type": "node", "id": row["id"], "properties": row} for row in rows]
    lines = ["id,body", *(f"{row['id']},{row['body']}" for row in rows)]
    lines = lines if form == "csv" else map(json.dumps, records if form == "graph" else rows)
    path = tmp_path / ("rows.csv" if form == "csv" else "rows.jsonl")
    path.write_text("\n".join(lines))
    with pytest.raises(ValueError, match=r"the row has 3,0\d\d bytes"):
        db.import_nodes(pa.Table.from_pylist(rows), "A") if form == "frame" else db.import_files(
            path
        )
    assert count(db) == 0


@pytest.mark.sampled(2)
@pytest.mark.parametrize("huge_id", [2, 3], ids=["changed", "added"])
@pytest.mark.parametrize("form", ["csv", "nodes", "relationships"])
def test_a_huge_row_stops_a_refresh_before_it_writes(form, huge_id, db, tmp_path, monkeypatch):
    def refresh(bodies):
        frame = pa.table({"id": list(bodies), "a": [0] * len(bodies), "body": [*bodies.values()]})
        if form == "csv":
            lines = ["id,body", *(f"{key},{body}" for key, body in bodies.items())]
            (path := tmp_path / "rows.csv").write_text("\n".join(lines))
            db.refresh_files(path, id="id")
        elif form == "nodes":
            db.refresh_nodes(frame, "A", key="id")
        else:
            db.refresh_relationships(frame, "R", start=("B", "a"), end=("B", "a"), key="id")

    db.import_nodes([{"id": 0}], "B", key="id")
    refresh({1: "old", 2: "old"})
    monkeypatch.setattr(importer, "ROW_BYTES_MAX", 2000)
    with pytest.raises(ValueError, match=r"(?s)the row has 3,0\d\d bytes.*Nothing was written"):
        refresh({1: "new", 2: "new"} | {huge_id: "x" * 3000})
    bodies = "MATCH (x) RETURN x.body AS body UNION MATCH ()-[x]->() RETURN x.body AS body"
    assert {row["body"] for row in db.query(bodies).data()} == {"old", None}


@pytest.mark.parametrize(
    ("kind", "cell", "reason"),
    [
        ("string[]", [1, "a"], "several types"),
        ("string[]", ["a", None], "contains null"),
        ("string[]", json.loads("[" * 40 + "]" * 40), "Property values"),
        ("long[]", [2**53 + 1, 0.5], "would round 9007199254740993"),
    ],
)
def test_a_bad_list_stops_an_import_before_it_writes(kind, cell, reason, db, tmp_path) -> None:
    rows = [{"id": 1, "tags": []}, {"id": 2, "tags": cell}]
    (path := tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    with pytest.raises(ValueError, match=rf"rows.jsonl:2: column 'tags': .*{reason}"):
        db.import_files(path, column=f"tags=tags:{kind}")
    assert count(db) == 0


def test_a_file_that_cannot_be_opened_leaves_no_spool(db, spools, tmp_path) -> None:
    (tmp_path / "a.jsonl").write_text('{"id": 1}\n{"id": 2}\n')
    (tmp_path / "b.jsonl").write_text("{")
    with pytest.raises(ValueError, match="neither JSON nor JSON Lines"):
        db.import_files(tmp_path)
    assert [file.closed for file in spools] == [True]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("crash", range(4, 15))
def test_the_sources_resume_an_import_from_the_spool(crash, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(csv_blocks, "BLOCK_CHARS", 40)
    monkeypatch.setattr(joined_blocks, "_ROWS_MIN", 1)
    monkeypatch.setattr(joined_blocks, "_BYTES_MAX", 400)
    texts = [f" t{n} " if n % 7 else None for n in range(40)]
    rows = [f'{n},{(n + 1) % 40},"{text}"' if text else f"{n},," for n, text in enumerate(texts)]
    (path := tmp_path / "a.csv").write_text("\n".join(["id,next,text", *rows]))
    sources = sources_in(nodes=[f"A={path}"], reference=("next=A",))
    assert 1 < len(list(sources[0].nodes())) < len(list(sources[0].table.blocks())) / 2
    spooled = KeyedRows(sources, SpoolFile())
    importer.check(spooled, None)
    graph = Graph()
    graph.crash = crash
    with pytest.raises(Crash):
        Importer(graph, "name", "files", skipped_max=0).run(spooled)
    report = Importer(graph, "name", "files", skipped_max=0).run(KeyedRows(sources))
    assert (report.nodes, report.relationships) == (40, 34)
    assert graph.values("MATCH (n:A) RETURN n.text ORDER BY n.id") == texts
    assert graph.values("MATCH (a:A)-->(b) RETURN (b.id - a.id + 40) % 40") == [1] * 34


def test_only_blocks_of_one_file_and_one_form_are_joined(monkeypatch) -> None:
    monkeypatch.setattr(joined_blocks, "_ROWS_MIN", 1)
    days = pa.array([0, None], pa.date32())
    blocks = [block(array_cells(pa.array(one))) for one in ([1], [None, 2], [0.5], days, days)]
    blocks += [block(["a"]), block(["b"]), block(array_cells(pa.array([3])))]
    blocks.append(replace(blocks[-1], file="b.csv"))
    joined = list(joined_blocks.joined_blocks(blocks))
    assert [len(one.lines) for one in joined] == [3, 1, 4, 1, 1, 1, 1]
    assert [c for one in joined for c in one.columns[0]] == [
        c for b in blocks for c in b.columns[0]
    ]
    assert sum(len(one.broken) for one in joined) == len(blocks)


def test_blanks_and_marks_are_found_as_python_finds_them() -> None:
    for blank in BLANKS:
        for cell in (f"{blank}a", f"é{blank}"):
            assert list(TextCells.picked(["", "à", cell, None]).stripped())[2] == cell.strip()
    marks = ["", "NA", "NULL", "é"]
    for cell in (*marks, "N", "NAN", "NULLS", None):
        for cells in ([cell], ["other", cell], [cell, "NOTHING"]):
            assert TextCells.picked(cells).among(marks).tolist() == [c in marks for c in cells]


@pytest.mark.parametrize("hash_mask", [-1, 7 << 40], ids=["distinct hashes", "collisions"])
def test_a_long_column_has_the_distinct_texts_that_python_finds(hash_mask, monkeypatch) -> None:
    hashes = text_cells.text_hashes
    monkeypatch.setattr(text_cells, "text_hashes", lambda *given: hashes(*given) & hash_mask)
    monkeypatch.setattr(text_cells, "_HASHED_ROWS_MAX", 64)
    monkeypatch.setattr(text_cells, "_SAMPLE_ROWS", 8)
    texts = [f"{n}{'é' * n}" for n in range(150)] + ["", "\0", "\0\0"]
    cells = random.Random(1).choices(texts, k=500)
    found, places = TextCells.picked(["cut off", *cells])[1:].distinct()
    assert list(found) == list(dict.fromkeys(cells))
    assert list(found.take(places)) == cells
