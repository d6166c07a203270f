"""Columns that stay in buffers store the same graph as their values do one by one."""

import math
import struct
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import chain, islice
from random import Random
from unittest.mock import patch

import numpy as np
import pytest
import pytz
from neo4j.time import Date, DateTime, Duration

from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.base.value_codec import encode_value, read_value
from rayft.graph.storage.base.zone_codec import PresumedZone
from rayft.graph.storage.cells import hashes
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.stored_values import StoredValues
from rayft.graph.storage.cells.tagged_cells import STRING, encode_vector
from rayft.graph.storage.digest import digest, quick_digest
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt, write_root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import ByteReader, decode, encode, write_vector
from rayft.graph.storage.writes.compaction import compact
from rayft.graph.storage.writes.growth import growth_bytes
from rayft.graph.values.arrow_texts import ArrowTexts, from_strings
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.temporal import values
from rayft.graph.values.temporal.vector import TemporalVector, pack
from rayft.graph.values.temporal.wide_dates import make_date
from rayft.graph.values.vector import Vector
from tests.queries.randomized.thresholds import change, extremes, random_values
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="generated cases")

THRESHOLDS = ("storage.cells", "storage.stored.heaps", "storage.base", "values.arrow_texts")
BUFFERED = extremes(
    "values.arrow_texts.KERNEL_ROWS_MIN",
    "storage.cells.tagged_cells._HELD_ROWS_MIN",
    "storage.cells.temporal_cells._VALUES_MIN",
)
KEYS = ("a", "b", "c")
NAMED = [values.named_zone(name) for name in ("Europe/Berlin", "Pacific/Apia", "UTC", "Etc/GMT+5")]
ZONES = (values.UTC, pytz.utc, pytz.FixedOffset(-330), values.fixed_zone(3_208), *NAMED)
# Changes of summer time, the day that Samoa skipped, and the first and last years.
SECONDS = (1711846800, 1729990800, 1325239200, 0, -4 * 10**9, -62135400000, 253402100000)
TEXTS = ("", "\0", "a\0b", "é", "ß😀", "x" * 1_000, "plumless", "buckeroo")  # two with one CRC
INTEGERS = (0, 1, -1, 255, 2**63 - 1, -(2**63))
FLOATS = (0.0, -0.0, 0.1, 1.0, math.inf, math.nan, 5e-324)
# Values that are extreme, or have another type than the rest of their column.
ODD = (
    "y" * 1_001,
    7,
    [1, 2.5],
    [0.5] * 64,
    Date(1, 1, 1),
    Date(9999, 12, 31),
    Duration(months=2**40, seconds=-(2**62)),
)


def moment(rng, zones):
    seconds = rng.choice(SECONDS) + 1_800 * rng.randint(-3, 3)
    nanos = seconds * 10**9 + rng.choice((0, 1, 999_999_999))
    return values.date_time_of_instant(nanos, rng.choice(zones))


def span(rng):
    months, days, seconds = (rng.choice((0, 1, -1, rng.randint(-400, 400))) for _ in range(3))
    nanos = rng.choice((0, 1, -1, 10**8))
    return Duration(months=months, days=days, seconds=seconds, nanoseconds=nanos)


def scalars(rng):
    """Return a function that draws values of one type."""
    zones = rng.choice([(None,), ZONES, NAMED[:2], [rng.choice(ZONES)]])
    return rng.choice(
        [
            lambda: rng.choice(TEXTS),
            lambda: rng.choice(TEXTS[:5]) + str(rng.randrange(40)),
            lambda: f"text {rng.randrange(300)}",
            lambda: rng.choice(INTEGERS),
            lambda: rng.choice(FLOATS),
            lambda: rng.random() < 0.5,
            lambda: moment(rng, zones),
            lambda: moment(rng, zones),
            lambda: moment(rng, zones).timetz(),
            lambda: moment(rng, zones).date(),
            lambda: span(rng),
        ]
    )


def column(rng, rows):
    draw = scalars(rng)
    if rng.random() < 0.4:
        cells = [[draw() for _ in range(rng.choice((0, 1, 2, 3, 9)))] for _ in range(rows)]
    else:
        cells = [draw() for _ in range(rows)]
    if rng.random() < 0.15:
        cells[rng.randrange(rows)] = rng.choice((*ODD, scalars(rng)(), [scalars(rng)()]))
    nulls = rng.choice((0, 0, 0.1, 0.9))
    return [None if rng.random() < nulls else cell for cell in cells]


def buffered(cells):
    """Put values into the buffers of their type, if they have one."""
    present = np.array([cell is not None for cell in cells], np.bool_)
    types = {type(cell) for cell in cells if cell is not None}
    if types == {list}:
        sizes = np.array([len(cell or ()) for cell in cells])
        return ListVector.of_elements(sizes, buffered([*chain(*filter(None, cells))]), present)
    array = from_strings([cell or "" for cell in cells]) if types == {str} else None
    if array is not None and (texts := ArrowTexts.of_array(array)) is not None:
        return texts if present.all() else texts.with_nulls(present)
    return pack(cells) or Vector.from_values(cells)


def write_sets(rng, root):
    """Return the same write with objects and with buffers."""
    rows = rng.choice((1, 3, 20, 70))
    first = root.next_node_id
    columns = {key: column(rng, rows) for key in rng.sample(KEYS, 2)}
    changed = rng.choices(range(first), k=rows) if first and rng.random() < 0.4 else None
    for form in (Vector.from_values, buffered):
        write_set = WriteSet()
        if changed is None:
            properties = {key: form(cells) for key, cells in columns.items()}
            write_set.create_nodes(range(first, first + rows), ("A",), properties)
        for key, cells in columns.items() if changed else ():
            write_set.set_node_property(changed, key, form(cells))
        yield write_set


def contents(root):
    ids = np.arange(root.next_node_id)
    return [list(map(encode_value, root.node_property(ids, key).to_list())) for key in KEYS]


def assert_each_string_has_one_number(root):
    for owner in root.node_columns.heap_owners():
        numbers = np.flatnonzero(owner.used_tags() == STRING)
        texts = owner.heap.peek(numbers).tolist()
        if not owner.heap.retired:
            assert owner.heap.codes.get_many(texts) == numbers.tolist()
            assert list(map(owner.heap.codes.get, texts)) == numbers.tolist()


class Server:
    """A root that is stored step by step between its writes."""

    def __init__(self):
        self.root = Root.empty()
        self.store = BlockStore()
        self.checkpoint = None

    def maintain(self, rng):
        action = rng.randrange(12)
        if self.checkpoint is not None:
            steps = rng.choice((1, 5, 1_000_000))
            if len(list(islice(self.checkpoint, steps))) < steps:
                self.checkpoint = None
                adopt(self.root, self.store)
        elif action < 4:
            self.checkpoint = write_root(self.root.fork(), self.store)
        elif action == 4:
            self.root = self.store.reopened(self.root)
        elif action == 5:
            compact(self.root, thorough=True)
        elif action == 6:  # a checkpoint fails half-way
            list(islice(write_root(self.root.fork(), BlockStore()), rng.randrange(20)))
        elif action == 7:  # a transaction is rolled back
            self.root.fork().apply([*write_sets(rng, self.root)][1])

    def held(self):
        heaps = [owner.heap for owner in self.root.node_columns.heap_owners()]
        return sum([len(heap.pages) - len(heap.adopted.pages) for heap in heaps])


def run_history(seed, patcher):
    """Returns after how many writes a server held pages."""
    rng = Random(seed)
    some = {
        name: value
        for name, value in random_values(seed, *THRESHOLDS).items()
        if rng.random() < 0.5
    }
    change(patcher, some | BUFFERED)
    plain = Root.empty()
    leader = Server()
    follower = Server()
    held = 0
    for step in range(14):
        objects, buffers = write_sets(rng, plain)
        assert encode(buffers) == encode(objects), (seed, step)
        with patch.object(Heap, "_seal_objects_into_pages", return_value=False):
            plain.apply(objects)
        leader.root.apply(buffers)
        follower.root.apply(decode(encode(buffers)))
        for server in (leader, follower):
            held += server.held() > 0
            server.maintain(rng)
            assert contents(server.root) == contents(plain), (seed, step)
            assert quick_digest(server.root) == quick_digest(plain), (seed, step)
            assert_each_string_has_one_number(server.root)
    for server in (leader, follower):
        reopened = BlockStore().reopened(server.root)
        assert digest(reopened) == digest(server.root) == digest(plain), seed
        assert_each_string_has_one_number(reopened)
    return held


@pytest.mark.slow
@pytest.mark.parametrize("first", range(0, 24, 8))
def test_servers_that_take_buffers_have_the_graph_of_one_that_takes_objects(first):
    held = 0
    for seed in range(first, first + 8):
        with pytest.MonkeyPatch.context() as patcher:
            held += run_history(seed, patcher)
    assert held > 40


@pytest.mark.parametrize(
    ("usual", "invalid"),
    [
        (Date(2000, 1, 1), make_date(10_000, 1, 1)),
        ([Date(2000, 1, 1)], [make_date(0, 12, 31)]),
        ([1], [1, None]),
        (["a"], ["a", None]),
        ([[1]], [[2]]),
    ],
)
def test_buffers_are_refused_as_their_values_are(usual, invalid):
    def refusal(vector):
        with pytest.raises(GraphError) as caught:
            WriteSet(allows_nested=False).create_nodes(range(2_000), (), {"a": vector})
        return str(caught.value)

    cells = [usual] * 1_999 + [invalid]
    assert refusal(buffered(cells)) == refusal(Vector.objects(cells))


def written(vector):
    write_vector(out := bytearray(), vector)
    return bytes(out)


def test_whole_and_damaged_columns_are_read_as_their_values_are(monkeypatch):
    change(monkeypatch, BUFFERED)
    rng = Random(1)
    forms = Counter()

    def in_bulk(data):
        forms[type(vector := ByteReader(data, 0, len(data)).vector(12))] += 1
        return vector.to_list()

    def singly(data):
        position = 2
        for _ in range(12):
            value, position = read_value(data, position)
            yield value
        ByteReader(data, 0, len(data)).take(position)

    def outcome(read, data):
        with suppress(CorruptionError, ValueError, IndexError, OverflowError, struct.error):
            return list(map(encode_value, read(data)))
        return None

    for _ in range(300):
        data = written(Vector.objects(column(rng, 12)))
        for _ in range(8):
            with suppress(GraphError):
                assert outcome(in_bulk, data) == outcome(singly, data), data
            place = rng.randrange(2, len(data))
            data = data[:place] + bytes([rng.choice((0, 1, 2, 5, 12, 255))]) + data[place + 1 :]
    assert min(forms[ListVector], forms[TemporalVector]) > 50


def large_columns(first, rows=2_000):
    numbers = range(first, first + rows)
    day = Date(2000, 1, 1)
    return {
        "text": [f"é{number}" if number % 7 else None for number in numbers],
        "day": [day] * rows,
        "at": [values.date_time_of_instant(0, zone) for zone in ZONES] * (rows // len(ZONES)),
        "span": [Duration(nanoseconds=-1), None] * (rows // 2),
        "tags": [["a", str(number)] for number in numbers],
        "numbers": [[number] * (number % 3) for number in numbers],
        "days": [[day, day]] * rows,
    }


def test_a_large_batch_is_stored_without_an_object_for_each_cell():
    root = Root.empty()
    store = BlockStore()
    decoded = []
    peek = StoredValues.peek

    def counted_peek(self, numbers):
        decoded.append(len(numbers))
        return peek(self, numbers)

    for first in (0, 2_000, 4_000):
        batch = WriteSet()
        columns = {key: buffered(cells) for key, cells in large_columns(first).items()}
        batch.create_nodes(range(first, first + 2_000), (), columns)
        (given,) = decode(encode(batch)).steps
        step = WriteSet()
        with patch.object(StoredValues, "peek", counted_peek):
            step.create_nodes(given.ids, given.labels, given.properties)
            assert not step.holds_nested()
            root.apply(step)
            encode(step)
            store.write(root)
        assert all(vector._objects is None for vector in step.steps[0].properties.values())
        assert growth_bytes(root, step) > len(encode(step))
    assert sum(decoded) < 200
    assert not any(len(owner.heap.parts()[2]) for owner in root.node_columns.arrays.values())


@pytest.mark.parametrize("key", large_columns(0, 8))
def test_held_values_count_about_as_much_as_objects(key):
    cells = large_columns(0)[key]
    held = Heap()
    plain = Heap()
    encode_vector(buffered(cells), held)
    encode_vector(Vector.from_values(cells), plain)
    assert held.pages and not plain.pages
    assert held.size_bytes == pytest.approx(plain.size_bytes, rel=0.2)


def test_a_value_whose_offset_may_be_corrected_stays_an_object():
    old = DateTime(2020, 1, 1, tzinfo=PresumedZone("Europe/Berlin", 3_600))
    heap = Heap()
    numbers = [heap.add([old]), *encode_vector(pack([Date(2000, 1, 1)] * 100), heap)[1]]
    assert heap.values[numbers[0]][0].tzinfo is old.tzinfo
    assert heap.values[numbers[-1]] == Date(2000, 1, 1)
    other = Heap()
    number = encode_vector(pack([old] * 100), other)[1][0]
    assert isinstance(other.values[number].tzinfo, PresumedZone)


def test_strings_with_one_hash_keep_their_own_numbers(monkeypatch):
    change(monkeypatch, BUFFERED)
    monkeypatch.setattr(hashes, "crc32", len)
    heap = Heap()
    for stop in (30, 60, 90):
        texts = [f"{number:03}" for number in range(stop)]
        assert encode_vector(buffered(texts), heap)[1].tolist() == list(range(1, stop + 1))


def test_threads_that_share_a_heap_get_one_number_for_each_string(monkeypatch):
    change(monkeypatch, BUFFERED | {"storage.cells.stored_values.PAGE_VALUES_MAX": 16})
    root = Root.empty()
    write_set = WriteSet()
    write_set.create_nodes(range(600), (), {"a": buffered(["first"] * 600)})
    root.apply(write_set)
    heap = root.node_columns[0].heap
    store = BlockStore()

    def write(seed):
        rng = Random(seed)
        found = set()
        for _ in range(100):
            texts = [str(rng.randrange(3_000)) for _ in range(rng.choice((1, 20)))]
            numbers = encode_vector(buffered(texts), heap)[1]
            assert heap.values.take(numbers).tolist() == texts
            found.update(zip(texts, numbers.tolist(), strict=True))
        return found

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(3) as pool:
            writers = [pool.submit(write, seed) for seed in range(3)]
            while not all(writer.done() for writer in writers):
                store.write(root)
                adopt(root, store)
    finally:
        sys.setswitchinterval(interval)
    pairs = set.union(*[writer.result() for writer in writers])
    reopened = store.reopened(root).node_columns[0].heap
    assert {(text, reopened.codes.get(text)) for text, _ in pairs} == pairs
