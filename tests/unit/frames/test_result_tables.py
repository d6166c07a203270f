"""Results as tables and graphs, on real servers and gateways in one process."""

import datetime
import sys
from collections.abc import Iterator
from typing import Any

import pyarrow as pa
import pytest

import rayft
from tests.unit.client.both_kinds import KINDS, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

# Of a result that is longer than this, the rest comes by columns.
FIRST = 256
UTC = datetime.UTC


@pytest.fixture(scope="module", params=KINDS)
def db(request: pytest.FixtureRequest) -> Iterator[rayft.Database]:
    with started(request.param) as running, new_handle(running) as handle:
        handle.query(
            "CREATE (a:Person {name: 'Ada', labels: 7})-[:KNOWS {weight: 0.5}]->(b:Person),"
            "(b)-[:KNOWS]->(a)"
        )
        yield handle


POINT = pa.struct([("srid", pa.int64()), ("x", pa.float64()), ("y", pa.float64())])
DURATION = [(n, pa.int64()) for n in ("months", "days", "seconds", "nanoseconds")]


def union(*members: pa.DataType) -> pa.DataType:
    return pa.sparse_union([pa.field(str(number), one) for number, one in enumerate(members)])


# An expression; its type in Arrow; its value there.
CASES: list[tuple[str, pa.DataType, Any]] = [
    ("null", pa.null(), None),
    ("true", pa.bool_(), True),
    ("7", pa.int64(), 7),
    ("CASE WHEN x % 2 = 0 THEN 7 END", pa.int64(), None),
    ("0.5", pa.float64(), 0.5),
    ("CASE WHEN x < 500 THEN 1 ELSE 0.5 END", pa.float64(), 0.5),
    ("'é' + x", pa.string(), "é999"),
    ("CASE WHEN x < 500 THEN 1 ELSE 'a' END", union(pa.int64(), pa.string()), "a"),
    (
        "CASE WHEN x < 500 THEN 'a' ELSE [1, date('2020-01-02')] END",
        union(pa.string(), pa.list_(union(pa.int64(), pa.date32()))),
        [1, datetime.date(2020, 1, 2)],
    ),
    ("date('2020-01-02')", pa.date32(), datetime.date(2020, 1, 2)),
    (
        "localdatetime('1900-01-02T03:04:05.678901')",
        pa.timestamp("us"),
        datetime.datetime(1900, 1, 2, 3, 4, 5, 678901),
    ),
    (
        "datetime('2020-01-02T03:04:05+01:00')",
        pa.timestamp("us", "UTC"),
        datetime.datetime(2020, 1, 2, 2, 4, 5, tzinfo=UTC),
    ),
    ("localtime('03:04:05.000006')", pa.time64("us"), datetime.time(3, 4, 5, 6)),
    ("time('03:04+01:00')", pa.string(), "03:04:00.000000000+01:00"),
    (
        "duration('P1M2DT3.5S')",
        pa.struct(DURATION),
        {"months": 1, "days": 2, "seconds": 3, "nanoseconds": 500_000_000},
    ),
    (
        "point({x: 1, y: 2})",
        pa.struct([*POINT, ("z", pa.float64())]),
        {"srid": 7203, "x": 1.0, "y": 2.0, "z": None},
    ),
    ("[0.5, 1.5]", pa.list_(pa.float64()), [0.5, 1.5]),
    ("CASE WHEN x < 500 THEN [1] ELSE [0.5, null] END", pa.list_(pa.float64()), [0.5, None]),
    ("vector([1, 2], 2, FLOAT32)", pa.list_(pa.float32()), [1.0, 2.0]),
    (
        "CASE WHEN x < 500 THEN {a: 1} ELSE {b: 'c'} END",
        pa.struct([("a", pa.int64()), ("b", pa.string())]),
        {"a": None, "b": "c"},
    ),
    ("{}", pa.null(), None),
    ("CASE WHEN x < 500 THEN {} ELSE 1 END", union(pa.null(), pa.int64()), 1),
    (
        "CASE WHEN x < 500 THEN 0.5 ELSE 9007199254740993 END",
        union(pa.float64(), pa.int64()),
        9007199254740993,
    ),
    (
        "[0.5, -9007199254740993]",
        pa.list_(union(pa.float64(), pa.int64())),
        [0.5, -9007199254740993],
    ),
]


@pytest.mark.sampled(1)
def test_each_value_has_its_type(db: rayft.Database) -> None:
    columns = ", ".join(f"{text} AS c{number}" for number, (text, *_) in enumerate(CASES))
    table = db.run(f"UNWIND range(0, 999) AS x RETURN {columns}").to_arrow()
    table.validate(full=True)
    assert table.num_rows == 1_000
    last = table.slice(999).to_pylist()[0]
    for number, (text, kind, value) in enumerate(CASES):
        assert table.schema.field(number).type == kind, text
        assert last[f"c{number}"] == value, text


def test_columns_that_came_as_such_are_not_copied(db: rayft.Database) -> None:
    query = "UNWIND range(1, 5000) AS x RETURN x, toString(x) AS text"
    table = db.run(query, read=True).to_arrow()
    assert table["x"].to_pylist() == list(range(1, 5_001))
    assert table["text"].to_pylist() == [str(x) for x in range(1, 5_001)]
    sizes = [len(chunk) for chunk in table["x"].chunks]
    assert sizes[0] == FIRST and max(sizes) > 1_000
    with db.transaction() as tx:
        assert tx.query(query).to_arrow().equals(table)


def test_entities_are_structs(db: rayft.Database) -> None:
    row = db.run("MATCH p = (:Person {name: 'Ada'})-[r:KNOWS]->(b) RETURN p, r, b").to_arrow()
    [values] = row.to_pylist()
    ada, other = values["p"]["nodes"]
    assert ada["labels"] == ["Person"] and ada["properties"] == {"name": "Ada", "labels": 7}
    assert values["b"] == {**other, "properties": None}
    assert values["r"] == values["p"]["relationships"][0]
    assert (values["r"]["type"], values["r"]["start"], values["r"]["end"]) == (
        "KNOWS",
        ada["id"],
        other["id"],
    )


def test_no_rows_and_no_columns(db: rayft.Database) -> None:
    table = db.run("MATCH (n:Nobody) RETURN n.a AS a, n.b AS b").to_arrow()
    assert (table.column_names, table.num_rows) == (["a", "b"], 0)
    assert db.run("CREATE (:Nobody)").to_arrow().num_columns == 0


@pytest.mark.slow
def test_data_frames(db: rayft.Database) -> None:
    query = "UNWIND range(1, 3) AS x RETURN x, date('2020-01-02') AS day"
    assert db.run(query).to_pandas()["x"].sum() == 6
    assert db.run(query).to_df().equals(db.run(query).to_pandas())
    frame = db.run(query).to_polars()
    assert frame["x"].to_list() == [1, 2, 3] and str(frame.schema["day"]) == "Date"


@pytest.mark.parametrize("rows", [2, 1_000])
def test_large_integers_beside_null_are_not_rounded(db: rayft.Database, rows: int) -> None:
    large = 2**53 + 1
    query = (
        "UNWIND range(1, $rows) AS i WITH CASE WHEN i > 1 THEN $large END AS x "
        "RETURN x, [x, null] AS list, {x: x} AS map, $large AS whole, x % 2 AS small"
    )
    frame = db.run(query, rows=rows, large=large).to_pandas()
    last = {name: frame[name].iloc[-1] for name in frame}
    assert last == {
        "x": large,
        "list": [large, None],
        "map": {"x": large},
        "whole": large,
        "small": 1,
    }
    assert frame["x"].isna().sum() == 1
    assert [str(frame[name].dtype) for name in ("x", "whole", "small")] == [
        "Int64",
        "int64",
        "float64",
    ]
    assert db.run(query, rows=rows, large=large).to_polars()["x"][-1] == large


def test_nested_values_of_a_flat_graph_are_json(db: rayft.Database) -> None:
    query = "RETURN apoc.create.vNode([], {m: {day: date('2020-01-01'), lists: [[1], [null]]}})"
    [(_, attributes)] = db.run(query).to_networkx().nodes(data=True)
    assert attributes["m"] == '{"day": "2020-01-01", "lists": [[1], [null]]}'


def test_a_graph(db: rayft.Database) -> None:
    graph = db.run("MATCH p = (:Person {name: 'Ada'})-->() RETURN [p] AS paths").to_networkx(
        flat=False
    )
    [(start, end, attributes)] = graph.edges(data=True)
    assert attributes == {"weight": 0.5, "type": "KNOWS"}
    assert graph.nodes[start] == {"name": "Ada", "labels_": 7, "labels": ("Person",)}
    assert graph.nodes[end] == {"labels": ("Person",)}


@pytest.mark.parametrize(
    ("package", "method"),
    [
        ("pandas", "to_pandas"),
        ("polars", "to_polars"),
        ("networkx", "to_networkx"),
    ],
)
def test_a_package_that_is_missing_is_named(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, package: str, method: str
) -> None:
    monkeypatch.setitem(sys.modules, package, None)
    with pytest.raises(rayft.MissingPackageError, match=rf"package {package}.*rayft\[data\]"):
        getattr(db.run("RETURN 1 AS x"), method)()
