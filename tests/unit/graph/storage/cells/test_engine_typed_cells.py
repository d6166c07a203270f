"""Stored dates and embeddings are computed as arrays, with the results of single values."""

import struct
import tracemalloc
from collections.abc import Iterator
from datetime import datetime
from functools import cache
from random import Random
from typing import Any
from unittest.mock import patch

import numpy as np
import pytest
import pytz
from neo4j.time import DateTime, Duration

from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.cells import properties, temporal_cells
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.storage.write_set_codec import ByteReader, write_vector
from rayft.graph.values.nested import list_tables
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.semantics import is_temporal
from rayft.graph.values.temporal import values
from rayft.graph.values.temporal.vector import TemporalVector, pack
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

_ROWS = 96
_NAMES = ("Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Pacific/Apia")
_FIXED = (values.UTC, pytz.utc, pytz.FixedOffset(-330), values.fixed_zone(3_208))
# Changes of summer time, the day that Samoa skipped, and ends of months and years.
_AROUND = (1711846800, 1729990800, 1730613600, 1325239200, 1706659200, 1709164800, 0, -4 * 10**9)
_DATED = ("n.at", "n.other", "n.local", "n.day")
_ALL = (*_DATED, "n.clock", "n.time", "n.span", "n.mixed")


def _moment(rng: Random) -> DateTime:
    seconds = rng.choice(_AROUND) + rng.choice((1_800, 86_400, 3_000_017)) * rng.randint(-3, 3)
    zone = rng.choice((*_FIXED, *map(values.named_zone, _NAMES)))
    moment = values.date_time_of_instant(seconds * 10**9 + rng.choice((0, 0, 999_999_001)), zone)
    if rng.random() < 0.2:  # as a driver sends it
        moment = DateTime.from_native(datetime.fromtimestamp(seconds, pytz.timezone(_NAMES[0])))
    return moment


def _span(rng: Random) -> Duration:
    months, days, hours = (rng.choice((0, 1, rng.randint(-400, 400))) for _ in range(3))
    return Duration(months=months, days=days, hours=hours, nanoseconds=rng.choice((0, -1, 10**8)))


@cache
def _graph(stored: bool, seed: int = 0) -> Graph:
    """If ``stored``, half of the values are in blocks."""
    rng, graph = Random(seed), Graph("CREATE (:N)")
    for half in range(2):
        if stored and half:
            graph.root = BlockStore().reopened(graph.root)
        rows = [
            [_moment(rng), _moment(rng), _span(rng), [rng.random() for _ in range(12)]]
            for _ in range(_ROWS // 2)
        ]
        graph.run(
            "UNWIND $rows AS r CREATE (:N {at: r[0], other: r[1], span: r[2], e: r[3], "
            "local: localdatetime(r[1]), day: date(r[0]), clock: localtime(r[0]), "
            "time: time(r[1]), "
            "mixed: CASE WHEN r[3][0] < 0.9 THEN r[0] ELSE localdatetime(r[0]) END})",
            rows=rows,
        )
    return graph


def _answer(graph: Graph, text: str) -> Any:
    try:
        rows = graph.run(f"MATCH (n:N) {text}")
    except GraphError as error:
        assert "Syntax" not in error.code
        return error.message
    return [[values.temporal_text(v) if is_temporal(v) else v for v in row] for row in rows]


_FIELDS = (
    "year quarter month week weekYear day ordinalDay dayOfWeek dayOfQuarter hour minute second "
    "millisecond microsecond nanosecond epochMillis epochSeconds offset years quarters months "
    "monthsOfYear weeks days hours minutes minutesOfHour seconds secondsOfMinute milliseconds"
)
_CONSTANTS = ("datetime('2024-03-31T01:00Z')", "date('2024-01-31')", "date('+20000-01-01')")
FAMILIES = {
    "values": [f"RETURN {a}, {a} IS NULL" for a in _ALL] + ["RETURN n.at ORDER BY n.e LIMIT 60"],
    "fields": [f"RETURN n.{a}.{key}" for a in ("at", "day", "span") for key in _FIELDS.split()],
    "order": [
        f"RETURN {text.format(a)}"
        for a in _ALL
        for text in ("{0} AS v ORDER BY v DESC", "{0}, count(*)", "id(n) % 3, min({0}), max({0})")
    ],
    "comparisons": [
        f"RETURN {a} < {b}, {a} = {b}, {b} <= {a}"
        for a in ("n.at", "n.day", "n.time")
        for b in ("n.other", "n.at", "time('01:00Z')", *_CONSTANTS)
    ],
    "sums": [
        f"RETURN toString({a} + {b}), toString({a} - {b})"
        for a in (*_DATED, "n.time", *_CONSTANTS)
        for b in ("n.span", "duration('P1M')", "duration('P9000Y')")
    ],
    "distances": [
        "RETURN "
        + ", ".join(
            f"duration.{f}({a}, {b})" for f in ("between", "inMonths", "inDays", "inSeconds")
        )
        for a in ("n.at", "n.local", "n.day")
        for b in ("n.other", "n.local", "n.day", *_CONSTANTS[:2])
    ],
    "truncations": [
        f"RETURN {name}{call}{a})"
        for name in ("date", "localdatetime", "datetime")
        for call in ("(", *(f".truncate('{u}', " for u in ("year", "month", "week", "day", "hour")))
        for a in ("n.at", "n.day")
    ],
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("stored", [False, True])
@pytest.mark.parametrize("family", FAMILIES)
def test_cells_give_what_objects_give(family: str, stored: bool) -> None:
    for text in FAMILIES[family]:
        with patch.object(temporal_cells, "_VALUES_MIN", 1 << 30):
            expected = _answer(_graph(stored), text)
        assert _answer(_graph(stored), text) == expected, text


@pytest.mark.parametrize("stored", [False, True])
@pytest.mark.parametrize(
    "text",
    [
        "RETURN avg(duration.inSeconds(n.at, datetime()).seconds)",
        "WHERE n.local + n.span > localdatetime() RETURN count(n.at)",
        "RETURN sum(duration.between(n.day, date()).years), max(n.at)",
        "RETURN date.truncate('year', n.at), count(*)",
        "WITH n ORDER BY n.at RETURN n.at.year",
    ],
)
def test_few_cells_become_objects(text: str, stored: bool) -> None:
    asked: list[int] = []
    data = vars(TemporalVector)["data"]
    counted = property(lambda vector: asked.append(len(vector)) or data.fget(vector))
    graph = _graph(stored)
    assert isinstance(graph.root.node_property(np.array(graph.node_ids()), "at"), TemporalVector)
    with patch.object(TemporalVector, "data", counted):
        graph.run(f"MATCH (n:N) {text}")
    assert sum(asked) <= 20  # two for each of the ten years


@pytest.mark.parametrize("stored", [False, True])
@pytest.mark.parametrize(
    "call",
    [
        "vector.similarity.cosine(n.e, $q)",
        "vector.similarity.euclidean(q, n.e)",
        "gds.similarity.cosine(n.e, q)",
        "gds.similarity.euclidean(n.e, $q)",
        "vector_distance(n.e, vector($q, 12, FLOAT32), COSINE)",
    ],
)
def test_embeddings_are_ranked_without_becoming_lists(call: str, stored: bool) -> None:
    text, query = f"WITH $q AS q MATCH (n:N) RETURN {call} AS s ORDER BY s", list(range(12))
    one_by_one = _graph(stored).fork(chunk_rows=1).column(text, q=query)
    assert isinstance(_graph(stored).root.node_property(np.arange(9), "e"), ListVector)
    with patch.object(list_tables, "unpacked", None):
        assert _graph(stored).column(text, q=query) == one_by_one
    with pytest.raises(GraphError, match=r"dimensions|equally long"):
        _graph(stored).run(text, q=[1.0])


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "end",
    [
        "RETURN n",
        "RETURN properties(r)",
        "RETURN n.text",
        "RETURN max(size(n.text))",
        "WITH n WHERE n.text ENDS WITH '7' RETURN id(n)",
        "RETURN id(n) ORDER BY size(r.text), id(n)",
    ],
)
def test_large_values_behind_an_expansion_are_decoded_in_pieces(end: str) -> None:
    graph = Graph("CREATE (:H)")
    graph.run(
        "CREATE (h:H) FOREACH (i IN range(1, 200) | "
        "CREATE (h)-[:R {text: $t + i}]->({text: $t + i}))",
        t="x" * 20_000,
    )
    text = f"MATCH (h:H) OPTIONAL MATCH (h)-[r]->(n) {end}"
    expected, graph.root = graph.run(text), BlockStore().reopened(graph.root)
    with patch.object(properties, "_PAGE_BYTES", 400_000), patch.object(DECODED, "bytes_max", 0):
        assert graph.run(text) == expected
        tracemalloc.start()
        try:
            assert sum(count for count, _ in graph.result(text).chunks()) == len(expected)
            assert tracemalloc.get_traced_memory()[1] < 3_000_000  # all texts have 4,000,000
        finally:
            tracemalloc.stop()


@pytest.mark.slow
@pytest.mark.parametrize("is_stored", [False, True])
def test_embeddings_become_lists_in_pieces(is_stored: bool) -> None:
    graph = Graph("UNWIND range(1, 2000) AS i CREATE (:Plain {i: i})")
    graph.run("UNWIND range(1, 2000) AS i CREATE (:Text {i: i, embedding: $e})", e=[0.1] * 384)
    if is_stored:
        graph.root = BlockStore().reopened(graph.root)
    plain, texts = np.arange(2000), np.arange(2000, 4000)
    assert graph.root.rows_as_objects(plain, None, of_nodes=True) == 2000
    assert graph.root.rows_as_objects(texts, ("i",), of_nodes=True) == 2000
    with patch.object(DECODED, "bytes_max", 0):
        result = graph.result("MATCH (n:Text) RETURN properties(n)")
        tracemalloc.start()
        try:
            assert sum(count for count, _ in result.chunks()) == 2000
            assert tracemalloc.get_traced_memory()[1] < 16_000_000  # all lists have 24,000,000
        finally:
            tracemalloc.stop()


def test_rows_that_repeat_a_date_share_its_object() -> None:
    days = _graph(True).root.node_property(np.arange(_ROWS), "local")
    assert len(set(map(id, days.take(np.full(50, 1)).to_list()))) == 1


@pytest.mark.parametrize("name", _ALL)
@pytest.mark.parametrize("chunk_rows", [33, 45])  # the last chunk has cells, or objects
def test_extremes_of_several_chunks(name: str, chunk_rows: int) -> None:
    graph = _graph(True)
    text = f"RETURN id(n) % 7, min({name}), max({name}), max(CASE id(n) WHEN 0 THEN {name} END)"
    with patch.object(temporal_cells, "_VALUES_MIN", 1 << 30):
        expected = _answer(graph, text)
    assert _answer(graph.fork(chunk_rows), text) == expected


def _columns() -> Iterator[list[Any]]:
    """Of each type and of each zone, with and without nulls; then with mixed zones and types."""
    rng = Random(1)
    nanos = [rng.choice(_AROUND) * 10**9 + rng.randrange(10**14) for _ in range(40)]
    columns = [[_moment(rng) for _ in nanos], [_span(rng) for _ in nanos]]
    for zone in (None, *_FIXED, values.named_zone(_NAMES[1])):
        moments = [values.date_time_of_instant(each, zone) for each in nanos]
        columns += [moments, [one.timetz() for one in moments]]
    columns.append([one.date() for one in moments])
    for column in columns:
        yield column
        yield [None if rng.random() < 0.5 else one for one in column]
        yield [*column[1:], 7]


def _written(vector: Vector) -> bytes:
    write_vector(out := bytearray(), vector)
    return bytes(out)


def test_a_column_in_a_write_set_has_the_bytes_of_its_values() -> None:
    typed = 0
    for column in _columns():
        data = _written(Vector.objects(column))
        assert _written(pack(column) or Vector.objects(column)) == data
        reader = ByteReader(data + b"\x0c\0next", 0, len(data))
        read = reader.vector(len(column))
        typed += isinstance(read, TemporalVector)
        assert _written(read) == data and reader.position == len(data)
        assert list(map(encode_value, read.to_list())) == list(map(encode_value, column))
    assert typed >= 24


def test_damaged_columns_are_read_as_their_values_are() -> None:
    rng = Random(2)

    def outcome(data: bytes) -> Any:
        try:
            return _written(Vector.objects(ByteReader(data, 0, len(data)).vector(40).to_list()))
        except CorruptionError, ValueError, IndexError, OverflowError, struct.error:
            return None

    for column in _columns():
        for _ in range(10):
            data = bytearray(_written(Vector.objects(column)))
            data[rng.randrange(2, len(data))] = rng.choice((0, 1, 12, 127, 255))
            damaged = bytes(data[: rng.choice((None, None, -1, -20))])
            with patch.object(temporal_cells, "_VALUES_MIN", 1 << 30):
                expected = outcome(damaged)
            assert outcome(damaged) == expected
