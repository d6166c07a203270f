"""Stored texts and lists reach a frame in buffers, as the values that records have."""

from dataclasses import fields
from itertools import combinations_with_replacement

import numpy as np
import pyarrow as pa
import pytest
from msgspec.structs import replace
from neo4j.time import Duration

import rayft
from rayft.bolt.columns import ColumnKind, decode_columns, encode_columns
from rayft.bolt.framing import Deframer
from rayft.bolt.versions import PROTOCOLS
from rayft.frames import arrow_tables
from rayft.frames.arrow_tables import ArrowColumns
from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.values.temporal.values import temporal_text
from rayft.graph.values.temporal.vector import pack
from rayft.graph.values.temporal.vector_text import cell_texts
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

ROWS = 5_000
DIALECT = PROTOCOLS[6, 1].dialect
COLUMNS = {
    "text": [None if i % 7 == 0 else f"é{i}" for i in range(ROWS)],
    "tags": [None if i % 5 == 0 else ["", f"ß{i}", "\0"][: i % 4] for i in range(ROWS)],
    "numbers": [[i, 2**62][: i % 3] for i in range(ROWS)],
    "prices": [None if i % 2 else [i / 4] for i in range(ROWS)],
}
CREATE = "UNWIND $rows AS row CREATE (n:N) SET n = row"
RETURN = "MATCH (n:N) RETURN " + ", ".join(f"n.{name} AS {name}" for name in COLUMNS)


@pytest.mark.parametrize("with_lists", [True, False])
def test_stored_columns_are_encoded_for_new_and_old_handles(with_lists):
    graph = Graph(chunk_rows=8_192)
    graph.run(CREATE, rows=pa.table(COLUMNS).to_pylist())
    graph.root = BlockStore().reopened(graph.root)
    count, vectors = graph.result(RETURN).next_vectors(ROWS)
    message = encode_columns(vectors, count, DIALECT, with_lists=with_lists)
    [body] = Deframer(2**31).receive(message)
    count, columns = decode_columns(body, DIALECT)
    lists = ColumnKind.LIST if with_lists else ColumnKind.VALUES
    assert [each.kind for each in columns] == [ColumnKind.STRING, lists, lists, ColumnKind.FLOATS]
    assert [each.values() for each in columns] == list(COLUMNS.values())
    collected = ArrowColumns(list(COLUMNS))
    collected.add_columns(count, columns)
    assert collected.table().equals(pa.table(COLUMNS))


def test_the_handle_asks_for_lists_in_buffers(tmp_path, monkeypatch):
    kinds = set()
    from_wire = arrow_tables.from_wire
    monkeypatch.setattr(arrow_tables, "from_wire", lambda c: kinds.add(c.kind) or from_wire(c))
    with rayft.open(tmp_path / "graph") as db:
        db.query(CREATE, rows=pa.table(COLUMNS).to_pylist())
        assert db.query(RETURN).to_arrow().to_pydict() == COLUMNS
        assert db.query(RETURN).to_polars().to_dict(as_series=False) == COLUMNS
        assert db.query(RETURN).to_pandas()["numbers"].map(list).tolist() == COLUMNS["numbers"]
        assert db.query(RETURN).data() == pa.table(COLUMNS).to_pylist()
        widened = (
            "UNWIND range(1, 3000) AS i RETURN CASE WHEN i < 2990 THEN [i] ELSE [0.5] END AS x"
        )
        assert db.query(widened).to_arrow()["x"].type == pa.list_(pa.float64())
    assert ColumnKind.LIST in kinds


def received(column, with_lists=True):
    message = encode_columns([column], len(column), DIALECT, with_lists=with_lists)
    [body] = Deframer(2**31).receive(message)
    return decode_columns(body, DIALECT)[1][0]


def tables(*columns):
    collected = ArrowColumns(["x"])
    for column in columns:
        collected.add_columns(column.count, [column])
    return collected.exact_table(), repr(collected.frame()["x"].tolist())


TEMPORALS = {
    "localtime": ["00:00", "23:59:59.999999999", "10:20:30.5"],
    "time": ["00:00Z", "10:00:00.120-00:30", "10:00+18:00"],
    "localdatetime": ["0001-01-01T00:00", "1969-12-31T23:59:59.999999999", "2024-02-29T10:00:10"],
    "datetime": [
        *("2024-01-01T00:00Z", "9999-01-01T10:00:00.25+05:30", "2024-01-01T00:00:00.000000001Z"),
        *("2024-10-27T02:30+01:00[Europe/Paris]", "2024-10-27T02:30+02:00[Europe/Paris]"),
        *("2050-07-01T12:00[Europe/London]", "2024-01-01T00:00[UTC]"),
    ],
    "duration": ["PT0S", "P1Y2M-3DT-0.5S", "PT-61.000000001S", "P-1MT36H0.25S"],
}


@pytest.mark.parametrize("function", TEMPORALS)
def test_temporal_cells_give_what_their_objects_give(function):
    query = f"UNWIND {TEMPORALS[function]} AS text RETURN {function}(text)"
    values = [value for (value,) in Graph().result(query).rows()]
    others = [received([other]) for other in (values[0], "text", {"days": 1.5})]
    for some in [*combinations_with_replacement([None, *values], 2), (*values, None)][1:]:
        typed = received(pack(some))
        plain = received(list(some))
        assert typed.kind is ColumnKind.TEMPORAL
        assert repr(typed.values()) == repr(plain.values())
        assert tables(typed) == tables(plain)
    for other in others:
        assert tables(typed, other) == tables(plain, other)
    cells = typed.parts[0]
    texts = cell_texts(cells.type, cells.cells, cells.zone_names)
    assert texts[:-1] == list(map(temporal_text, values))


def test_the_cells_of_a_null_are_not_sent():
    column = pack([Duration(days=7), Duration(days=8)]).with_nulls(np.array([True, False]))
    assert received(column).parts[0].cells[1].tolist() == [0, 0, 0, 0]


def parts_of(entity):
    return [getattr(entity, field.name) for field in fields(entity)]


@pytest.mark.parametrize("match", ["(x)", "()-[x]->()"])
def test_entities_by_columns_are_those_of_records(match):
    graph = Graph(chunk_rows=8_192)
    graph.run(
        "UNWIND range(0, 599) AS i WITH i, {i: i, text: CASE WHEN i % 3 > 0 THEN 'é' + i END, "
        "mixed: [i, 'a', date(), [1.5]][i % 4], span: duration({days: i}), tags: ['a', 'b']} AS p "
        "CREATE (n:$(['A', 'B'][..i % 3]))-[r:$(['R', 'S'][i % 2])]->(n) SET n = p, r = p"
    )
    graph.run("MATCH (n) WHERE n.i % 50 = 7 DETACH DELETE n")
    query = f"MATCH {match} RETURN x"
    expected = [parts_of(entity) for (entity,) in graph.result(query).rows()]
    _, [vector] = graph.result(query).next_vectors(ROWS)
    assert received(vector).kind is ColumnKind.ENTITY
    for column in (received(vector), received(vector, with_lists=False)):
        assert repr(list(map(parts_of, column.values()))) == repr(expected)
    assert list(map(parts_of, received(vector.slice(5, 9)).values())) == expected[5:9]
    others = [received([other]) for other in (None, "text", {"id": 0.5}, {"properties": 1})]
    for part in (vector, vector.slice(0, 1), vector.slice(3, 5)):
        typed = received(part)
        plain = received(part.to_list())
        assert tables(typed) == tables(plain)
        assert tables(typed, received(vector)) == tables(plain, received(vector.to_list()))
    for other in others:
        assert tables(typed, other) == tables(plain, other)


@pytest.mark.parametrize("match", ["(x)", "()-[x]->()"])
def test_entities_by_columns_show_only_what_the_user_may_read(match):
    graph = Graph(chunk_rows=8_192)
    graph.run(
        "UNWIND range(0, 2999) AS i WITH i, i % 2 AS odd, ['open', 'hidden'][i % 2] + i AS text "
        "WITH odd, {i: i, pay: text, tags: [text], hiddenKey: 1} AS p "
        "CREATE (n:$(['A', 'B'][odd]))-[r:$(['A', 'B'][odd])]->(n) SET n = p, r = p"
    )
    graph.root = BlockStore().reopened(graph.root)
    given = privileges("ALL") | privileges("READ", keys=["hiddenKey"], denied=True)
    given |= privileges("READ", labels=["B"], types=["B"], keys=["pay", "tags"], denied=True)
    limits = replace(graph.limits, restrictions=restrictions_of(given))

    def result():
        return graph.transaction(limits=limits).run(graph.engine.prepare(f"MATCH {match} RETURN x"))

    count, [vector] = result().next_vectors(ROWS)
    expected = [parts_of(entity) for (entity,) in result().rows()]
    assert received(vector).kind is ColumnKind.ENTITY
    assert list(map(parts_of, received(vector).values())) == expected
    message = encode_columns([vector], count, DIALECT, with_lists=True)
    assert b"open" in message
    assert b"hidden" not in message


@pytest.mark.parametrize("returned", ["n.at", "n", "n {.at}"])
def test_the_zones_of_hidden_date_times_are_not_sent(returned):
    graph = Graph(chunk_rows=8_192)
    graph.run(
        "UNWIND range(0, 8999) AS i CREATE (:$(['A', 'B'][i % 2]) "
        "{at: datetime({epochSeconds: i, timezone: ['Asia/Seoul', 'Asia/Tokyo'][i % 2]})})"
    )
    graph.root = BlockStore().reopened(graph.root)
    query = f"MATCH (n) RETURN {returned}"
    for _ in range(3):  # the scans of another user fill the cache of the column
        graph.result(query).next_vectors(8_192)
    given = privileges("ALL") | privileges("READ", labels=["B"], keys=["at"], denied=True)
    limits = replace(graph.limits, restrictions=restrictions_of(given))
    result = graph.transaction(limits=limits).run(graph.engine.prepare(query))
    count, vectors = result.next_vectors(8_192)
    message = encode_columns(vectors, count, DIALECT, with_lists=True)
    assert message.count(b"Seoul") == 1
    assert b"Tokyo" not in message


def test_maps_by_columns_are_those_of_records():
    graph = Graph(chunk_rows=8_192)
    graph.run(
        "UNWIND range(0, 2999) AS i "
        "CREATE ({i: 9223372036854775807 - i, tags: ['a', 'b'][..i % 3], "
        "text: CASE WHEN i % 3 > 0 THEN 'é' + i END, day: date() + duration({days: i}), "
        "at: datetime('2024-10-27T02:30[Europe/Paris]') + duration({minutes: i})})"
    )
    graph.root = BlockStore().reopened(graph.root)
    query = "MATCH (n) RETURN n {.text, .i, .tags, .at, .day, .missing}"
    expected = graph.column(query)
    _, [vector] = graph.result(query).next_vectors(ROWS)
    typed = received(vector)
    plain = received(expected)
    assert typed.kind is ColumnKind.MAP
    assert repr(typed.values()) == repr(plain.values())
    assert repr(received(vector, with_lists=False).values()) == repr(plain.values())
    assert tables(typed) == tables(plain)
    for other in (None, "text", {"i": 0.5, "day": 1, "more": [1]}, {"missing": {"a": 1}}):
        assert tables(typed, received([other])) == tables(plain, received([other]))
