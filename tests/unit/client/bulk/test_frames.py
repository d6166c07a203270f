"""Frames and NetworkX graphs into the database, on real servers and gateways in one process."""

import asyncio
import datetime as native
import io
import json
import uuid
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import dateutil.tz
import networkx as nx
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import rayft
from rayft import ImportSummary
from rayft.client.bolt_connection import BoltConnection, ConnectionLost
from rayft.client.bulk import batch_writer
from rayft.frames.arrow_values import array_values
from rayft.transfer import importer
from rayft.transfer.tables import frame_tables
from tests.unit.client.both_kinds import KINDS, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture(scope="module", params=KINDS)
def handle(request: pytest.FixtureRequest) -> Iterator[rayft.Database]:
    with started(request.param) as running, new_handle(running) as connected:
        yield connected


@pytest.fixture
def db(handle: rayft.Database) -> rayft.Database:
    handle.query("MATCH (n) DETACH DELETE n")
    for (name,) in handle.query("SHOW CONSTRAINTS YIELD name").all():
        handle.query(f"DROP CONSTRAINT `{name}`")
    return handle


def values(db: rayft.Database, text: str, **parameters: Any) -> list[Any]:
    return [record[0] for record in db.query(text, parameters)]


def nodes(db: rayft.Database) -> list[dict[str, Any]]:
    return values(db, "MATCH (n) RETURN properties(n) ORDER BY id(n)")


def edges(db: rayft.Database) -> list[list[Any]]:
    return values(db, "MATCH (a)-[r]->(b) RETURN [a.id, type(r), b.id, properties(r)] ORDER BY r")


def in_pandas(cell: Any, dtype: Any = None) -> pd.DataFrame:
    return pd.DataFrame({"x": pd.Series([cell, None], dtype=dtype)})


def in_polars(cell: Any, dtype: Any = None) -> pl.DataFrame:
    return pl.DataFrame([pl.Series("x", [cell, None], dtype)])


def in_arrow(cell: Any, kind: Any = None) -> pa.Table:
    """It begins in the middle of an array, and has two chunks."""
    array = pa.array([None, cell, None], kind)
    return pa.table({"x": pa.chunked_array([array[1:2], array[2:]])})


NOON = "2024-07-01T12:00:00.000000001"
IN_BERLIN = f"datetime('{NOON}[Europe/Berlin]')"
DAY = native.date(2024, 7, 1)
# A frame with a value and a missing one; that value in Cypher.
COLUMNS: list[tuple[Any, str]] = [
    (in_pandas(1), "1.0"),
    (in_pandas(2**60 + 1, "Int64"), str(2**60 + 1)),
    (in_pandas(1, "UInt8"), "1"),
    (in_pandas(0.5, "Float32"), "0.5"),
    (in_pandas(True, "boolean"), "true"),
    (in_pandas(True), "true"),
    (in_pandas(" a "), "' a '"),
    (in_pandas("", "string[python]"), "''"),
    (in_pandas("NULL", "category"), "'NULL'"),
    (in_pandas(7, "category"), "7"),
    (in_pandas(pd.Timestamp(NOON), "category"), f"localdatetime('{NOON}')"),
    (pd.DataFrame({"x": pd.cut([1, 9], [0, 5])}), "'(0, 5]'"),
    (in_pandas(pd.Period("2024-07")), "'2024-07'"),
    (in_pandas(pd.Timestamp(NOON)), f"localdatetime('{NOON}')"),
    (in_pandas("1500-07-01", "datetime64[s]"), "localdatetime('1500-07-01T00:00')"),
    (in_pandas(pd.Timestamp(NOON, tz="Europe/Berlin")), IN_BERLIN),
    (in_pandas(pd.Timestamp(NOON, tz="UTC")), f"datetime('{NOON}Z')"),
    (in_pandas(pd.Timestamp(f"{NOON}-03:30")), f"datetime('{NOON}-03:30')"),
    (in_pandas(pd.Timestamp(NOON, tz=dateutil.tz.tzoffset(None, 60))), f"datetime('{NOON}+00:01')"),
    (
        in_pandas(native.datetime(2024, 10, 27, 2, fold=1, tzinfo=ZoneInfo("Europe/Berlin")), "O"),
        "datetime('2024-10-27T02:00+01:00[Europe/Berlin]')",
    ),
    (in_pandas(pd.Timedelta("36h")), "duration('P1DT12H')"),
    (in_pandas(DAY), "date('2024-07-01')"),
    (in_pandas(native.time(9, 30)), "localtime('09:30')"),
    (in_pandas(Decimal("19.90")), "19.9"),
    (in_pandas(np.array([0.5, 1], np.float32)), "[0.5, 1.0]"),
    (in_pandas(("a", "b")), "['a', 'b']"),
    (pd.DataFrame({"x": pd.arrays.SparseArray([0.5, np.nan])}), "0.5"),
    (in_pandas(3, "int64[pyarrow]"), "3"),
    (in_pandas([DAY], pd.ArrowDtype(pa.list_(pa.date32()))), "[date('2024-07-01')]"),
    (in_polars("a", pl.Categorical), "'a'"),
    (in_polars("a", pl.Enum(["b", "a"])), "'a'"),
    (in_polars([0.5, 1.0], pl.Array(pl.Float32, 2)), "[0.5, 1.0]"),
    (in_polars(["a"], pl.List(pl.Categorical)), "['a']"),
    (in_polars(5, pl.Int128), "5"),
    (in_polars(Decimal("19.90")), "19.9"),
    (in_polars(DAY, pl.Object), "date('2024-07-01')"),
    (in_polars(native.time(9, 30)), "localtime('09:30')"),
    (in_arrow(1719828000000000001, pa.timestamp("ns", "Europe/Berlin")), IN_BERLIN),
    (in_arrow(DAY, pa.date64()), "date('2024-07-01')"),
    (in_arrow(Decimal(2**60 + 1), pa.decimal128(38, 0)), str(2**60 + 1)),
    (in_arrow((1, 2, 3 * 10**9), pa.month_day_nano_interval()), "duration('P1M2DT3S')"),
    (in_arrow([1, 2], pa.large_list(pa.int8())), "[1, 2]"),
    (in_arrow("a", pa.string_view()), "'a'"),
]


SIDE_BY_SIDE: dict[type, Callable[[dict[str, Any]], Any]] = {
    pd.DataFrame: pd.DataFrame,
    pl.DataFrame: pl.LazyFrame,
    pa.Table: pa.table,
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", SIDE_BY_SIDE, ids=["pandas", "polars", "arrow"])
def test_each_kind_of_column_arrives_alike_in_every_way(db: rayft.Database, kind: type) -> None:
    cases = {f"c{n}": case for n, case in enumerate(COLUMNS) if isinstance(case[0], kind)}
    frame = SIDE_BY_SIDE[kind]({name: column["x"] for name, (column, _) in cases.items()})
    (expected,) = db.query(f"RETURN {', '.join(f'{c[1]} AS {n}' for n, c in cases.items())}")
    db.import_nodes(frame, "Imported")
    db.write(frame, "CREATE (n) SET n = row")
    rows = [*nodes(db), *values(db, "UNWIND $rows AS row RETURN row", rows=frame)]
    for name, value in expected.items():
        assert [repr(row.get(name)) for row in rows] == [repr(value), "None"] * 3, cases[name][1]
    assert db.import_nodes(frame, "Imported") == ImportSummary(matched=2)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("convert", [pa.table, pa.Table.to_pandas, pl.from_arrow])
def test_columns_of_dates_arrive_as_their_values_do(db: rayft.Database, convert: Any) -> None:
    counts = [None if n % 9 == 0 else (n - 40) * 33_333_333_333 + n for n in range(100)]
    kinds = [pa.timestamp(u, z) for u in ("ms", "ns") for z in (None, "UTC", "Europe/Berlin")]
    columns = {str(kind): pa.array(counts, kind) for kind in kinds}
    columns["day"] = pa.array([n and n // 10**8 for n in counts], pa.date32())
    frame = pa.table({"id": range(100), **columns, "none": pa.nulls(100, kinds[0])}).slice(3)
    db.import_nodes(convert(frame), "Event", key="id")
    for name in frame.column_names:
        stored = values(db, "MATCH (n) RETURN n[$name] ORDER BY n.id", name=name)
        assert list(map(str, stored)) == list(map(str, array_values(frame[name]))), name


def test_cells_of_several_types_keep_them(db: rayft.Database) -> None:
    cells = [1, "1", 0.5, True, b"\0", uuid.UUID(int=1)]
    db.import_nodes(pd.DataFrame({"x": [*cells, np.nan, pd.NaT, pd.NA]}), "A")
    assert repr([node.get("x") for node in nodes(db)]) == repr([*cells, None, None, None])


def test_nan_is_a_number_where_the_frame_has_a_null_beside_it(db: rayft.Database) -> None:
    for frame in (in_polars(np.nan), in_arrow(np.nan), in_pandas([np.nan])):
        assert repr(values(db, "UNWIND $r AS r UNWIND r.x AS x RETURN x", r=frame)) == "[nan]"


SALES = pd.DataFrame({"shop": ["a", "b"], "year": [1, 2], "sum": [3, 4]})


@pytest.mark.sampled(5)
@pytest.mark.parametrize(
    ("frame", "first_row"),
    [
        (SALES[::-1], {"shop": "b", "year": 2, "sum": 4}),
        (SALES.set_index(["shop", "year"]), {"shop": "a", "year": 1, "sum": 3}),
        (SALES.set_index("shop", drop=False), {"shop": "a", "year": 1, "sum": 3}),
        (SALES.set_index(SALES["year"].astype(str)), {"shop": "a", "year": 1, "sum": 3}),
        (SALES.set_index("shop").rename_axis(None)[["sum"]], {"index": "a", "sum": 3}),
        (SALES.groupby("shop").agg({"sum": ["max"]}), {"shop": "a", "sum_max": 3}),
        (pd.DataFrame([[1, 2]]), {"0": 1, "1": 2}),
        (pd.DataFrame({" a:int `": [1], ":LABEL": [2]}), {" a:int `": 1, ":LABEL": 2}),
        (pa.table({"a": [1]}).to_reader, {"a": 1}),
    ],
)
def test_indexes_and_names(db: rayft.Database, frame: Any, first_row: dict[str, Any]) -> None:
    db.import_nodes(frame() if callable(frame) else frame, "Odd `name`")  # a reader is read once
    assert nodes(db)[0] == first_row


@pytest.mark.sampled(1)
def test_rows_update_their_nodes(db: rayft.Database) -> None:
    key = ["shop", "year"]
    assert db.import_nodes(SALES, ["Sale", "Fact"], key=key) == ImportSummary(nodes_created=2)
    later = pl.DataFrame({"shop": ["a", "b", "b"], "year": [1.0, 2, 3], "sum": [9, None, 5]})
    assert db.import_nodes(later, "Sale", key=key) == ImportSummary(nodes_created=1, matched=2)
    assert [(n["year"], n.get("sum")) for n in nodes(db)] == [(1, 9), (2, None), (3, 5)]
    assert values(db, "MATCH (n:Fact) RETURN count(n)") == [2]
    assert values(db, "SHOW CONSTRAINTS YIELD properties") == [key]
    assert db.import_nodes(SALES[["sum"]], "Sale", append=True).nodes_created == 2


@pytest.mark.parametrize(
    ("frame", "key", "message"),
    [
        (SALES, "Shop", "no column 'Shop'; its columns are shop, year, sum"),
        (in_pandas(1), "x", "no value in 1 of its rows, first in row 1"),
        (pd.concat([SALES, SALES]), "shop", "same shop: 'a', 'b'"),
        (in_pandas(2**60), "x", "too large to keep all digits"),
        (SALES[["shop", "shop"]], None, "several columns are called 'shop'"),
        (SALES.set_index("shop").assign(shop=1), None, "several columns are called 'shop'"),
        ([{"x": "a"}, {"x": "\ud83d"}], "x", "half of a surrogate pair"),
        (in_arrow({"a": 1}), None, "row 0 of the frame: column 'x'.*No rows were written"),
        (in_arrow([[1]]), None, "column 'x'.*list within a list"),
        (in_arrow(2**63, pa.uint64()), None, "row 0.*'x'.*64 bits"),
        (in_arrow(2**40, pa.timestamp("s", "Mars/Base")), None, "column 'x'"),
        (pl.DataFrame({"": [1]}), None, "has no name"),
        ({"a": 1}, None, "not dict"),
        ([{"a": 1}, [2]], None, "row 1 is of type list"),
        (SALES["shop"], None, "not Series"),
    ],
)
def test_what_is_refused(db: rayft.Database, frame: Any, key: str | None, message: str) -> None:
    with pytest.raises(rayft.FrameError, match=message):
        db.import_nodes(frame, "A", key=key)
    assert nodes(db) == []


@pytest.mark.sampled(1)
def test_a_large_batch_is_halved_for_a_trigger(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(importer, "BLOCK_ROWS", 2)
    fails_for_many = "CREATE (:Seen {n: 1 / (2 / size(createdEdges))})"
    db.query(f"CREATE TRIGGER few ON --> CREATE BEFORE COMMIT EXECUTE {fails_for_many}")
    try:
        db.import_nodes([{"id": 1}], "A", key="id")
        loops = pa.table({"a": [1] * 7})
        summary = db.import_relationships(loops, "R", start=("A", "a"), end=("A", "a"))
    finally:
        db.query("DROP TRIGGER few")
    assert summary == ImportSummary(0, 7, 0, 0)


def test_a_constraint_names_the_row(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(frame_tables, "BLOCK_ROWS", 2)
    db.query("CREATE CONSTRAINT FOR (a:A) REQUIRE a.x IS UNIQUE")
    with pytest.raises(rayft.FrameError, match=r"row 3 of the frame: .* No rows were written"):
        db.import_nodes(pd.DataFrame({"x": [1, 2, 3, 1]}), "A")
    assert nodes(db) == []


@pytest.mark.sampled(1)
def test_keys_of_any_type_are_found_again(db: rayft.Database) -> None:
    keys = [uuid.UUID(int=1), b"ab", DAY, pd.Timestamp(NOON, tz="Europe/Berlin"), " a", 0.5, 1]
    frame = pd.DataFrame({"k": keys})
    assert [db.import_nodes(frame, "A", key="k").matched for _ in range(2)] == [0, len(keys)]


ENDS: dict[str, Any] = {"start": ("Person", "a"), "end": ("Person", "b")}


@pytest.mark.sampled(1)
def test_relationships(db: rayft.Database) -> None:
    db.import_nodes(pd.DataFrame({"id": [1, 2]}), "Person", key="id")
    knows = pd.DataFrame({"a": [1, 1, 2, 2], "b": [2, 2, 9, None], "since": [5, 5, 6, 7]})
    with pytest.raises(rayft.FrameError, match="'b' has no value in 1 of its rows"):
        db.import_relationships(knows, "KNOWS", **ENDS)
    with pytest.raises(rayft.FrameError, match="no :Person with the id in b: '9'"):
        db.import_relationships(knows.dropna(), "KNOWS", **ENDS)
    assert edges(db) == []
    done = db.import_relationships(knows, "KNOWS", **ENDS, missing_nodes="skip")
    assert done == ImportSummary(relationships_created=2, rows_skipped=2)
    done = db.import_relationships(
        knows.dropna(), "KNOWS", **ENDS, missing_nodes="create", skip_existing=True
    )
    assert done == ImportSummary(nodes_created=1, relationships_created=1, matched=2)
    db.import_relationships(knows[2:3].assign(since=8), "KNOWS", **ENDS, key=["a", "b"])
    assert repr(edges(db)) == repr(
        [[1, "KNOWS", 2, {"since": 5}]] * 2 + [[2, "KNOWS", 9, {"since": 8}]]
    )


@pytest.mark.sampled(1)
def test_ends_by_other_properties(db: rayft.Database) -> None:
    db.query("CREATE (:Person {id: 1, name: 'Ada'}), (:Person {id: 2, name: 'Bob'})")
    knows = pa.table({"a": ["Ada"], "b": [2]})
    with pytest.raises(rayft.FrameError, match="which property identifies a :Person"):
        db.import_relationships(knows, "KNOWS", **ENDS)
    ends: dict[str, Any] = {"start": ("Person", {"name": "a"}), "end": ("Person", {"id": "b"})}
    asyncio.run(db.aimport_relationships(knows, "KNOWS", **ends))
    assert edges(db) == [[1, "KNOWS", 2, {}]]
    db.query("CREATE (:Person {name: 'Ada'})")
    with pytest.raises(rayft.FrameError, match="several :Person with the name in a: 'Ada'"):
        db.import_relationships(knows, "KNOWS", **ends)


@pytest.mark.sampled(1)
def test_a_frame_without_rows(db: rayft.Database) -> None:
    empty = pd.DataFrame({"a": [], "b": []})
    assert db.import_nodes(empty, "Person", key="a") == ImportSummary()
    assert db.import_relationships(empty, "KNOWS", **ENDS) == ImportSummary()
    assert db.import_networkx(nx.Graph()) == ImportSummary()
    db.write(empty, "CREATE ()")
    assert nodes(db) == []


def test_an_edge_list_brings_its_nodes(db: rayft.Database) -> None:
    links = pl.DataFrame({"a": ["x", "y"], "b": ["y", "z"]})
    assert db.import_relationships(links, "L", **ENDS, missing_nodes="create").nodes_created == 3
    assert edges(db) == [["x", "L", "y", {}], ["y", "L", "z", {}]]


@pytest.mark.sampled(1)
def test_a_lost_answer_doubles_nothing(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    succeeded, answers = BoltConnection.succeeded, iter(range(10**6))

    def sometimes_lost(connection: BoltConnection) -> dict[str, Any]:
        answer = succeeded(connection)
        greets_in_process = not connection.endpoint.port and "fields" not in answer
        if not greets_in_process and next(answers) % 3 == 0:
            raise ConnectionLost("the cable was pulled", sent=True)
        return answer

    monkeypatch.setattr(frame_tables, "BLOCK_ROWS", 2)
    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 2)
    with monkeypatch.context() as patch:
        patch.setattr(BoltConnection, "succeeded", sometimes_lost)
        db.import_networkx(nx.path_graph(8, nx.DiGraph))
        db.write(pd.DataFrame({"id": range(8, 16)}), "CREATE (n {id: row.id}) RETURN n")
    assert nodes(db) == [{"id": number} for number in range(16)]
    assert [(start, end) for start, _, end, _ in edges(db)] == [(n, n + 1) for n in range(7)]


def test_a_failed_write_says_how_far_it_came(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(batch_writer, "BATCH_ROWS_MAX", 2)
    with pytest.raises(rayft.QueryError, match="The first 2 of 4 rows were written"):
        db.write(pd.DataFrame({"x": [1, 2, 3, 0]}), "CREATE ({x: $six / row.x})", six=6)
    assert nodes(db) == [{"x": 6}, {"x": 3}]


@pytest.mark.sampled(1)
def test_an_undirected_graph_is_found_again_in_any_order(db: rayft.Database) -> None:
    graph = nx.Graph([((0, 1), (0, 0), {"weight": np.float32(0.5), 7: np.nan})])
    graph.add_node(np.int64(3), labels=["A", "B"], pos=(1.0, 2.0))
    assert db.import_networkx(graph) == ImportSummary(3, 1)
    assert db.import_networkx(nx.Graph([((0, 0), (0, 1), {"weight": 2})])).matched == 3
    assert edges(db) == [["(0, 0)", "RELATED", "(0, 1)", {"weight": 2}]]
    assert values(db, "MATCH (n:A:B) RETURN properties(n)") == [{"id": 3, "pos": [1.0, 2.0]}]


@pytest.mark.sampled(1)
def test_a_multigraph(db: rayft.Database) -> None:
    graph = nx.MultiDiGraph([(2, 1), (2, 1), (1, 1, "loop", {"type": "road"})])
    for _ in range(2):
        db.import_networkx(graph, label="Town", type="WAY")
    assert edges(db) == [[2, "WAY", 1, {}]] * 2 + [[1, "WAY", 1, {"type": "road", "key": "loop"}]]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda graph: graph.add_node("1"), "1 and '1' would have the same key"),
        (lambda graph: graph.add_node(5, id=6), "the node 5 has the attribute id=6"),
        (lambda graph: graph.add_edge(0, 1, x={}), r"attribute 'x' of the edge \(0, 1\)"),
    ],
)
def test_a_graph_that_is_refused(
    db: rayft.Database, change: Callable[[nx.Graph], None], message: str
) -> None:
    change(graph := nx.path_graph(2))
    with pytest.raises(rayft.FrameError, match=message):
        db.import_networkx(graph)
    assert nodes(db) == []


def test_a_result_can_be_written_by_networkx_and_imported_again(db: rayft.Database) -> None:
    db.query(
        "CREATE (:A:B {id: 'a', born: date('1815-12-10'), tags: ['é'], at: point({x: 1, y: 2})})"
        "-[:R {type: 1, for: [duration('P1D')], raw: $raw}]->(:C {id: 'c'})",
        raw=b"\xff",
    )
    graph = db.query("MATCH p = ()-->() RETURN p").to_networkx()
    json.dumps(nx.node_link_data(graph, edges="edges"))
    for write in (nx.write_gml, nx.write_gexf, nx.write_graphml):
        write(graph, file := io.BytesIO())
    read = nx.parse_graphml(file.getvalue().decode())
    first = next(iter(read.nodes.values()))
    assert (first["labels"], first["born"], first["tags"]) == (":A:B", "1815-12-10", '["é"]')
    db.query("MATCH (n) DETACH DELETE n")
    db.import_networkx(graph, key=None)
    assert edges(db) == [["a", "R", "c", {"type": 1, "for": '["P1D"]', "raw": "ff"}]]
    assert values(db, "MATCH (n) RETURN labels(n) ORDER BY n.id") == [["A", "B"], ["C"]]


def test_a_second_conversion_is_not_empty(db: rayft.Database) -> None:
    result = db.query("UNWIND range(1, 3000) AS x RETURN x")
    first = result.to_pandas()
    first["x"] = 0
    assert result.to_pandas()["x"].tolist() == result.to_polars()["x"].to_list()
    assert result.to_arrow()["x"].to_pylist() == list(range(1, 3001))
    result = db.query("CREATE (n) RETURN n")
    assert len(result.to_networkx()) == len(result.to_networkx()) == 1
    with pytest.warns(UserWarning, match="all rows of this result have been read"):
        assert result.to_pandas().empty


HALF = "a\ud83d"  # of a surrogate pair


@pytest.mark.parametrize("row", [{"text": HALF}, {"texts": ["b", HALF]}, {HALF: 1}], ids=ascii)
@pytest.mark.parametrize("count", [1, 600])
def test_a_lone_surrogate_is_not_imported(db: rayft.Database, row: dict, count: int) -> None:
    with pytest.raises(rayft.FrameError, match="half of a surrogate pair"):
        db.import_nodes([{"id": number, **row} for number in range(count)], "A")
    assert db.query("MATCH (n) RETURN n").all() == []


@pytest.mark.parametrize("write", ["({text: half})", "({texts: [half]})", "(:$(half))"])
@pytest.mark.parametrize("count", [1, 600])
def test_no_statement_stores_a_lone_surrogate(db: rayft.Database, write: str, count: int) -> None:
    query = f"UNWIND apoc.convert.fromJsonList($json) AS half CREATE {write}"
    with pytest.raises(rayft.QueryError, match="half of a surrogate pair"):
        db.query(query, json=json.dumps([HALF] * count))
