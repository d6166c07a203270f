"""Range indexes against a sorted scan, over seeded random histories of values of all types."""

import math
import random
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, islice, product, repeat
from typing import Any

import numpy as np
import pytest
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time
from pytz import FixedOffset

from rayft.graph.errors import ConstraintError
from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.index.sort_keys import END, equality_key, equality_keys, sort_key
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES
from rayft.graph.storage.schema import ConstraintSpec, IndexInfo, IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes import index_maintenance as maintenance
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.references import NodeRef
from rayft.graph.values.semantics import compare, equals, order_key
from rayft.graph.values.temporal.values import named_zone
from rayft.graph.values.temporal.wide_dates import make_date
from rayft.graph.values.vector import Vector
from tests.queries.randomized.thresholds import change, random_values

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.usefixtures("lone_surrogates"),
]

INTEGERS = [0, 1, -1, 2, 255, 256, -256, 2**53, 2**53 + 1, -(2**53) - 1, 2**63 - 1, -(2**63)]
FLOATS = [0.0, -0.0, 1.0, 1.5, -1.5, 5e-324, 2.0**53, 2.0**63, math.inf, -math.inf, math.nan]
STRINGS = ["", "a", "a\0", "a\1", "ab", "b", "é", "\ud800", "\U0010ffff"]
STRINGS += ["a" * length + end for length in (53, 54, 120, 700) for end in ("", "b")]
STORED: list[Any] = [
    *INTEGERS,
    *FLOATS,
    *STRINGS,
    True,
    False,
    b"",
    b"\0",
    b"\0\1",
    b"\xff",
    UUID(int=0),
    UUID(int=2**128 - 1),
    [],
    [1],
    [1.0],
    [1, 2],
    [2],
    [math.nan],
    ["a"],
    ["a", ""],
    [True],
    [Date(2020, 1, 1)],
    Date(1, 1, 1),
    Date(2020, 1, 1),
    Date(9999, 12, 31),
    Time(0, 0, 0),
    Time(23, 59, 59, 1),
    Time(1, 0, 0, tzinfo=FixedOffset(120)),
    Time(0, 0, 0, tzinfo=FixedOffset(60)),
    DateTime(1, 1, 1),
    DateTime(1969, 12, 31),
    DateTime(9999, 12, 31),
    DateTime(2020, 1, 1, 1, tzinfo=FixedOffset(60)),
    DateTime(2020, 1, 1, 0, tzinfo=FixedOffset(0)),
    DateTime(2019, 12, 31, 23, tzinfo=FixedOffset(-60)),
    DateTime(2020, 1, 1, 1, tzinfo=named_zone("Europe/Paris")),
    DateTime(2020, 1, 1, 1, tzinfo=named_zone("Europe/Berlin")),
    Duration(days=1),
    Duration(seconds=86_400),
    Duration(months=-1),
    Duration(seconds=2**62),
    CartesianPoint((1, 2)),
    CartesianPoint((1, -2)),
    CartesianPoint((1, 2, 0)),
    WGS84Point((1, 2)),
    NumberVector.of([1, 2], 0),
    NumberVector.of([-1, 2], 0),
    NumberVector.of([3], 0),
]
# What a query may also compare with.
ASKED = [*STORED, None, {"a": 1}, NodeRef(1), [None], [[1]], make_date(-5000, 1, 1)]

Model = dict[int, tuple[Any, Any]]  # the values of a and b of each node that has the label


def test_keys_compare_as_order_by_does() -> None:
    keyed = [(sort_key(value), order_key(value)) for value in [*STORED, None]]
    for (left, left_order), (right, right_order) in product(keyed, keyed):
        assert (left < right) == (left_order < right_order), (left_order, right_order)
        assert left == right or not right.startswith(left), (left_order, right_order)
    assert all(key < END and key[-1] for key, _ in keyed)


def test_keys_are_equal_where_values_are() -> None:
    for stored, asked in product(STORED, ASKED):
        found = equality_key((asked,)) == sort_key(stored)
        assert found == (equals(stored, asked) is True), (stored, asked)


@pytest.mark.parametrize("values", [INTEGERS, FLOATS, STRINGS], ids=["int", "float", "string"])
def test_keys_of_typed_vectors_are_those_of_single_values(values: list[Any]) -> None:
    for some in (values, [*values, None], [value for value in values if value != "a\0"]):
        found = equality_keys([Vector.from_values(some * 4)])
        assert found == [equality_key((value,)) for value in some * 4]


def _apply(root: Root, method: str, *arguments: Any) -> None:
    write_set = WriteSet()
    getattr(write_set, method)(*arguments)
    root.apply(write_set)


def _write(
    rng: random.Random, root: Root, model: Model, ids: Iterator[int], pool: list[Any]
) -> None:
    """One random write to both the root and its model."""
    size = rng.choice([1, 1, 1, 3, 12, 40])
    some = rng.sample(sorted(model), min(size, len(model)))
    first, second = ([rng.choice([*pool, None]) for _ in range(size)] for _ in range(2))
    action = rng.choice(["create", "create", "a", "b", "delete", "unlabel"]) if some else "create"
    if action == "create":
        new = list(islice(ids, size))
        properties = {"a": Vector.from_values(first), "b": Vector.from_values(second)}
        _apply(root, "create_nodes", new, ("N",), properties)
        model.update(zip(new, zip(first, second, strict=True), strict=True))
    elif action in ("a", "b"):
        _apply(root, "set_node_property", some, action, Vector.from_values(first[: len(some)]))
        for node, value in zip(some, first, strict=False):
            model[node] = (value, model[node][1]) if action == "a" else (model[node][0], value)
    elif action == "delete":
        _apply(root, "delete_nodes", some)
        for node in some:
            del model[node]
    else:
        _apply(root, "remove_label", some, "N")
        _apply(root, "add_label", some[::2], "N")
        for node in some[1::2]:
            del model[node]


def _random_part(rng: random.Random, width: int, pool: list[Any]) -> tuple[RangeShape, list[Any]]:
    equal, flags = rng.randrange(width), [rng.random() < 0.5 for _ in range(4)]
    shape = RangeShape(equal, *flags) if rng.random() < 0.9 else RangeShape(equal, prefix=True)
    size = equal + shape.low + shape.high + shape.prefix
    return shape, [rng.choice(pool if rng.random() < 0.9 else ASKED) for _ in range(size)]


def _is_inside(values: tuple[Any, ...], shape: RangeShape, given: list[Any]) -> bool:
    """Whether a node with these values is in a range, as Cypher's operators judge it."""
    value, rest = values[shape.equal], given[shape.equal :]
    if not all(map(equals, values, given[: shape.equal])):
        return False
    if shape.prefix:
        return type(value) is type(rest[0]) is str and value.startswith(rest[0])
    return (not shape.low or compare(value, rest[0]) in (1, 1 - shape.low_inclusive)) and (
        not shape.high or compare(value, rest[-1]) in (-1, shape.high_inclusive - 1)
    )


def _check_range(rng: random.Random, root: Root, model: Model, index: IndexInfo, pool: Any) -> None:
    width = len(index.properties)
    whole, *branches = (_random_part(rng, width, pool) for _ in range(rng.choice([1, 1, 3])))
    descending, missing = rng.random() < 0.5, rng.choice([0, width])
    shapes = tuple(shape for shape, _ in branches)
    shape = replace(whole[0], branches=shapes, descending=descending, missing=missing)
    given = [value for _, values in (whole, *branches) for value in values]

    def inside(values: tuple[Any, ...]) -> bool:
        return (
            (values[0] is not None or bool(missing))
            and _is_inside(values, *whole)
            and (not branches or any(_is_inside(values, *branch) for branch in branches))
        )

    found = list(root.index_walk(index, shape, given))
    for sizes in (repeat(1), repeat(7), count(1, 3)):
        paged = [node for ids in root.index_pages(index, shape, given, sizes) for node in ids]
        assert paged == found, (shape, given)
    if branches or any(isinstance(value, list) for value in given):
        found = [node for node in found if inside(model[node])]  # a filter has the last word
    wanted = [node for node, values in model.items() if inside(values)]
    wanted.sort(key=lambda node: (order_key(list(model[node][:width])), node), reverse=descending)
    if missing == 1:  # nulls are alike, and come in the order of the scan
        assert [model[node][0] is None for node in found] == [model[n][0] is None for n in wanted]
        found, wanted = (
            sorted(ids, key=lambda n: n * (model[n][0] is None)) for ids in (found, wanted)
        )
    assert found == wanted, (shape, given)


def _check_lookups(rng: random.Random, root: Root, model: Model, index: IndexInfo) -> None:
    width = len(index.properties)
    probes = [values[:width] for values in rng.sample(list(model.values()), min(6, len(model)))]
    probes += [tuple(rng.choices(ASKED, k=width)) for _ in range(4)]
    wanted = [
        [node for node in sorted(model) if all(map(equals, probe, model[node]))] for probe in probes
    ]
    assert [root.index_lookup_one(index, probe) for probe in probes] == wanted
    rows, ids = root.index_lookup(index, probes)
    assert [ids[rows == row].tolist() for row in range(len(probes))] == wanted
    assert root.index_size(index) == sum(values[0] is not None for values in model.values())


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_random_histories_with_forks(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    change(
        monkeypatch, random_values(seed, "storage.index", "storage.reading", "storage.base.layers")
    )
    rng, ids = random.Random(seed), count()
    pool = [STORED, INTEGERS + FLOATS, STRINGS, rng.sample(STORED, 4)][seed % 4]
    first = Root.empty()
    _apply(first, "create_index", IndexSpec("N", ("a",)))
    _apply(first, "create_index", IndexSpec("N", ("a", "b")))
    states: list[tuple[Root, Model]] = [(first, {})]
    for _ in range(100):
        root, model = rng.choice(states[-2:])
        if rng.random() < 0.1:
            states.append((root.fork(), dict(model)))
        _write(rng, root, model, ids, pool)
        root, model = rng.choice(states[-3:])
        for index in root.indexes():
            _check_range(rng, root, model, index, pool)
        _check_lookups(rng, root, model, rng.choice(root.indexes()))


def _numbered(size: int) -> tuple[Root, IndexInfo]:
    root = Root.empty()
    _apply(root, "create_index", IndexSpec("N", ("a",)))
    _apply(root, "create_nodes", np.arange(size), ("N",), {"a": Vector.from_values([*range(size)])})
    return root, root.indexes()[0]


def test_a_walk_goes_on_in_the_state_in_which_it_began() -> None:
    root, index = _numbered(1_000)
    seen = []
    for node in root.index_walk(index, RangeShape(), []):
        seen.append(node)
        _apply(root, "set_node_property", [node], "a", Vector.from_values([node + 1_000]))
    assert seen == list(range(1_000))


@pytest.mark.parametrize("descending", [False, True])
def test_removed_entries_are_skipped_without_being_read(descending: bool) -> None:
    root, index = _numbered(50_000)
    run = root.range_entries(index).live_runs[0][0]
    _apply(root, "delete_nodes", np.arange(20_000) + (30_000 if descending else 0))
    assert root.range_entries(index).live_runs[0][0] is run, "the run is still the same"
    pages = root.index_pages(index, RangeShape(descending=descending), [], repeat(100))
    wanted = range(29_999, 29_899, -1) if descending else range(20_000, 20_100)
    assert next(pages).tolist() == list(wanted)


def test_runs_stay_few_and_hold_little_garbage() -> None:
    rng, entries = random.Random(1), NO_ENTRIES
    keys = [sort_key(rng.random()) for _ in range(20_000)]
    for owner, key in enumerate(keys):
        entries = entries.with_one(key, owner)
        assert len(entries.live_runs) <= 3
    for owner, key in enumerate(keys[:19_000]):
        entries = entries.without_one(key, owner)
    assert sum(run.size for run, _ in entries.live_runs) <= 2 * entries.size == 2_000


def test_a_key_is_not_found_inside_another_entry() -> None:
    root, index = _numbered(300)
    _apply(root, "set_node_property", np.arange(300), "a", Vector.from_values([[7]] * 299 + [8]))
    assert root.index_lookup_one(index, [7]) == []
    assert root.index_lookup_one(index, [8]) == [299]


def test_one_long_string_does_not_widen_the_others() -> None:
    root, index = _numbered(10_000)
    texts = Vector.from_values([*map(str, range(999)), "x" * 100_000])
    _apply(root, "set_node_property", np.arange(1_000), "a", texts)
    assert root.range_entries(index).memory_bytes < 1_000_000
    assert root.index_lookup_one(index, ["x" * 100_000]) == [999]


@pytest.mark.parametrize("rows", [2, 600])
@pytest.mark.parametrize("twice", [math.nan, [math.nan], None, 1.0, "x" * 100], ids=repr)
def test_uniqueness_concerns_only_values_that_equal_themselves(
    twice: Any, rows: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(maintenance, "SLICE_KEYS", 400)
    second = Vector.from_values([twice, *range(2, rows), twice])
    properties = {"a": Vector.from_values([0] * rows), "b": second}
    steps = [
        ("create_constraint", ConstraintSpec("N", ("a", "b"))),
        ("create_nodes", np.arange(rows), ("N",), properties),
    ]
    for one, other in (steps, steps[::-1]):
        root = Root.empty()
        _apply(root, *one)
        if equals(twice, twice):
            with pytest.raises(ConstraintError):
                _apply(root, *other)
        else:
            _apply(root, *other)
            assert root.index_size(root.indexes()[0]) == rows
