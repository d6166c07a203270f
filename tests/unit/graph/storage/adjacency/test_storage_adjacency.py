"""Adjacency with many types against a plain list of relationships, in memory and in blocks."""

import tracemalloc
from collections import defaultdict
from copy import copy
from functools import partial
from random import Random
from unittest.mock import Mock

import numpy as np
import pytest
from neo4j.time import Date

from rayft.actors.upgrade.roots.reader import OLD_VERSION
from rayft.graph.errors import ConflictError
from rayft.graph.storage.adjacency import buffer, groups, lists, runs
from rayft.graph.storage.base.copies import COPIES, Copies
from rayft.graph.storage.digest import digest
from rayft.graph.storage.schema import ConstraintSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import VERSION, adopt, version_of
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.joined import with_joined_creations
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore

pytestmark = pytest.mark.extended(needs="generated cases")

TYPES = [f"T{number}" for number in range(30)]
SELECTIONS = [None, ("T0",), ("T3",), ("T2", "T0", "none"), tuple(TYPES[1:]), ("none",)]


class Modelled:
    """A root, and its relationships in a dictionary. The first node is a hub."""

    def __init__(self, seed: int, first_id: int = 0) -> None:
        self.rng, self.root, self.first_id = Random(seed), Root.empty(), first_id
        self.nodes = [first_id + node for node in range(0, 12_000, 97)]
        self.edges: dict[int, tuple[str, int, int]] = {}
        self.deleted: dict[int, tuple[str, int, int]] = {}
        write_set = WriteSet()
        write_set.create_nodes(self.nodes, (), {})
        self.root.apply(write_set)

    def create(self, count: int) -> None:
        rng, write_set, by_type = self.rng, WriteSet(), defaultdict(list)
        first = max(self.root.next_relationship_id, self.first_id)
        for new in rng.sample(range(first, first + count), count):
            name = TYPES[int(len(TYPES) * rng.random() ** 6)]
            ends = [self.nodes[int(len(self.nodes) * rng.random() ** 5)] for _ in range(2)]
            self.edges[new] = (name, *ends)
            by_type[name].append((new, *ends))
        for name, rows in by_type.items():
            ids, sources, targets = zip(*rows, strict=True)
            write_set.create_relationships(ids, name, sources, targets, {})
        self.root.apply(write_set)

    def delete(self, count: int) -> None:
        write_set, ids = WriteSet(), self.rng.sample(list(self.edges), min(count, len(self.edges)))
        write_set.delete_relationships(ids)
        self.root.apply(write_set)
        self.deleted |= {key: self.edges.pop(key) for key in ids}

    def restore(self, count: int) -> None:
        """Bring deleted relationships back with their ids, one by one or in columns."""
        write_set = WriteSet()
        by_type = defaultdict(list)
        for old in self.rng.sample(list(self.deleted), min(count, len(self.deleted))):
            name, *ends = self.edges[old] = self.deleted.pop(old)
            by_type[name].append((old, *ends))
        for name, rows in by_type.items():
            ids, sources, targets = zip(*rows, strict=True)
            write_set.create_relationships(ids, name, sources, targets, {})
        self.root.apply(write_set)

    def check(self, direction: str, types: tuple[str, ...] | None) -> None:
        root, entries = self.root, defaultdict(list)
        for number, (name, source, target) in self.edges.items():
            if types is None or name in types:
                if direction != "in":
                    entries[source].append((0, root.type_id(name), number, target))
                if direction == "in" or (direction == "both" and source != target):
                    entries[target].append((1, root.type_id(name), number, source))
        shuffled = self.rng.choices([*self.nodes, -1, 2**45], k=150)
        for nodes in (self.nodes, shuffled, shuffled[:5], self.nodes[:1]):
            found = [part.tolist() for part in root.expand(np.array(nodes), direction, types)]
            expected = [(row, *e[2:]) for row, n in enumerate(nodes) for e in sorted(entries[n])]
            assert list(zip(*found, strict=True)) == expected
            degrees = root.degree(np.array(nodes), direction, types).tolist()
            assert degrees == [len(entries[node]) for node in nodes]
            assert max(degrees) <= root.degree_max(direction, types)
            assert (root.degree_bounds(np.array(nodes), direction, types) >= degrees).all()
        for node in self.nodes[:2] + shuffled[:8]:
            pairs = list(zip(*root.expander(direction, types)(node), strict=True))
            assert pairs == [entry[2:] for entry in sorted(entries[node])]
            between = root.connector(direction, types)(node, self.nodes[1])[0]
            assert sorted(between) == sorted(one for one, end in pairs if end == self.nodes[1])


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("seed", "first_id"),
    [(0, 0), (1, 2**31 - 2_000), (2, 2**40)]
    + [pytest.param(seed, 0, marks=pytest.mark.slow) for seed in range(3, 24)],
)
def test_a_random_history_in_both_versions(seed: int, first_id: int, monkeypatch) -> None:
    monkeypatch.setattr(groups, "_TAIL_MAX", 1_024 if seed % 2 else 40)
    monkeypatch.setattr(runs, "_SORTED_AT_ONCE", 65_536 if seed % 3 == 2 else 100)
    graph, store = Modelled(seed, first_id), BlockStore()
    rng = graph.rng
    graph.create(2_500)
    for _ in range(25):
        start = graph.root.fork()
        for _ in range(rng.randrange(4)):
            rng.choice([graph.create, graph.delete])(rng.choice([1, 1, 5, 30, 30, 900]))
        action = rng.randrange(8)
        store.version = rng.choice([OLD_VERSION, VERSION])
        if action == 0:
            graph.root = store.reopened(graph.root)
        elif action == 1:
            COPIES.clear()
        elif action < 5:
            store.write(rng.choice([start, graph.root]))
            adopt(graph.root, store)
        for types in rng.sample(SELECTIONS, 2):
            graph.check(rng.choice(["out", "in", "both"]), types)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_a_relationship_that_comes_back_is_listed_once(seed: int, monkeypatch) -> None:
    monkeypatch.setattr(groups, "_TAIL_MAX", 1_024 if seed % 2 else 40)
    monkeypatch.setattr(lists, "_BUFFERED_GROUPS_MIN", 1 if seed > 1 else 64)
    monkeypatch.setattr(lists, "_BULK_ENTRIES", 8 if seed > 1 else 512)
    graph = Modelled(seed)
    store = BlockStore()
    rng = graph.rng
    graph.create(1_500)
    for _ in range(12):
        for change in (graph.delete, graph.create, graph.restore, graph.restore):
            change(
                rng.choice([1, 1, 5, 30, 300, 1_200] if change != graph.create else [1, 30, 300])
            )
            if rng.random() < 0.2:
                graph.root = store.reopened(graph.root)
        graph.check(rng.choice(["out", "in", "both"]), rng.choice(SELECTIONS[:2]))
        for side in graph.root.topology.sides():
            assert sum(one.size - one.dead for one in side.groups.values()) == len(graph.edges)


def test_joined_creations_equal_their_steps() -> None:
    values = [1, 2.0, None, "text", [1], True, 2**60, Date(2020, 1, 2)]
    schema, whole = WriteSet(), WriteSet()
    schema.create_constraint(ConstraintSpec("T40", ("k",), entity="relationship"))
    for n in range(100):
        ids = np.arange(1 + n % 3) * 100 + n
        column = Vector.from_values(
            [values[(n + row) % (2 if n < 40 else 8)] for row in ids // 100]
        )
        whole.create_relationships(ids, f"T{n % 90}", ids % 2 * 97, ids % 3 * 97, {"k": column})
    joined, single = Modelled(0).root, Modelled(0).root
    for root in (joined, single):
        root.apply(schema)
    assert len(with_joined_creations(whole, joined.schema).steps) == 3
    assert with_joined_creations(WriteSet(whole.steps, is_checked=True), joined.schema).is_checked
    counts = [single.apply(WriteSet([step])).properties_set for step in whole.steps]
    assert joined.apply(whole).properties_set == sum(counts) and digest(joined) == digest(single)
    nodes = np.array([0, 97])
    assert np.array_equal(joined.expand(nodes, "both"), single.expand(nodes, "both"))
    whole.create_relationship(999, "T0", 0, 1, {"k": 1})
    with pytest.raises(ConflictError, match="node 1 "):
        Modelled(0).root.apply(whole)


def test_a_lower_limit_drops_the_oldest_copies() -> None:
    copies, dropped = Copies(100), []
    owners = [Mock(drop=partial(dropped.append, number)) for number in range(3)]
    for owner in owners:
        copies.add(owner, 30)
    copies.limit(59)
    assert (dropped, copies.size_bytes, copies.has_room(60)) == ([0, 1], 30, False)


def test_an_old_root_is_converted_within_the_limit_of_the_cache(monkeypatch) -> None:
    graph = Modelled(0)
    store = BlockStore(OLD_VERSION)
    graph.create(6_000)
    graph.root = store.reopened(graph.root)
    assert version_of(store.write(graph.root), store) == OLD_VERSION and not store.written
    COPIES.clear()
    monkeypatch.setattr(COPIES, "bytes_max", 60_000)
    graph.check("both", None)
    store.version = VERSION
    store.write(graph.root)
    runs = [run for group in graph.root.topology.outgoing.groups.values() for run in group.runs]
    assert 0 < COPIES.size_bytes <= 60_000 and not all(run.is_read for run in runs)
    adopt(graph.root, store)
    for side in graph.root.topology.sides():
        assert all(run.extent for group in side.groups.values() for run in group.runs)
    graph.check("both", None)


def test_a_merge_of_large_runs_takes_little_more_than_its_result(monkeypatch) -> None:
    monkeypatch.setattr(runs, "_SORTED_AT_ONCE", 2_000)
    keys = np.random.default_rng(1).integers(0, 4_096, 60_000, np.int32) << 16
    whole = keys, np.arange(60_000, dtype=np.int32), keys >> 3
    parts = [runs.ordered(runs.taken(whole, rows)) for rows in (slice(50_000), slice(50_000, None))]
    tracemalloc.start()
    try:
        found, peak_bytes = runs.merged(parts), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert np.array_equal(found, runs.ordered(whole))
    assert peak_bytes < 1.5 * 12 * 60_000


def count_in_batches(monkeypatch, size) -> None:
    for module in (groups, lists):
        monkeypatch.setattr(module, "COUNTED_AT_ONCE", size)


@pytest.mark.parametrize("rows", [1, 100])
@pytest.mark.parametrize("direction", ["in", "both"])
def test_the_degree_of_one_hub_takes_little_memory(direction, rows, monkeypatch) -> None:
    count_in_batches(monkeypatch, 4_000)
    root = Root.empty()
    creation = WriteSet()
    creation.create_nodes([0, 1], (), {})
    root.apply(creation)
    loops = np.zeros(80_000, np.int64)
    for first in (0, 80_000):
        creation = WriteSet()
        creation.create_relationships(first + np.arange(80_000), "T", loops, loops, {})
        root.apply(creation)
    nodes = np.minimum(np.arange(rows), 1)
    for deleted in (1, 2, 3):  # the first reads make a flat copy of the table
        deletion = WriteSet()
        deletion.delete_relationships([deleted])
        root.apply(deletion)
        tracemalloc.start()
        try:
            degrees = root.degree(nodes, direction, ("T",))
            peak_bytes = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        assert degrees.tolist() == [160_000 - deleted] + [0] * (rows - 1)
    assert peak_bytes < 8 * 160_000


def test_a_node_in_many_rows_is_searched_for_self_loops_once(monkeypatch) -> None:
    root = Root.empty()
    creation = WriteSet()
    creation.create_nodes([0, 1], (), {})
    starts = np.array([0, 0, 1, 1])
    ends = np.array([0, 1, 0, 0])
    creation.create_relationships(np.arange(4), "T", starts, ends, {})
    root.apply(creation)
    expanded = []
    expand = lists.Adjacency.expand

    def recorded(adjacency, table, types, count, nodes):
        expanded.extend(nodes.tolist())
        return expand(adjacency, table, types, count, nodes)

    monkeypatch.setattr(lists.Adjacency, "expand", recorded)
    assert root.degree(np.array([1, 0] * 100), "both", ("T",)).tolist() == [3, 4] * 100
    assert len(expanded) <= 2


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_degrees_that_are_counted_in_small_batches(seed, monkeypatch) -> None:
    count_in_batches(monkeypatch, 5)
    graph = Modelled(seed)
    for created in (3_000, 10, 1):
        graph.create(created)
        graph.delete(40)
        for types in SELECTIONS:
            for direction in ("out", "in", "both"):
                graph.check(direction, types)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("direction", ["in", "both"])
def test_the_degrees_of_many_hubs_take_little_memory(direction, monkeypatch) -> None:
    """Deletions and self-loops make a count read the lists, which it must not hold all at once."""
    count_in_batches(monkeypatch, 4_000)
    monkeypatch.setattr(COPIES, "bytes_max", 0)
    hubs = np.arange(400)
    ids = np.arange(400 * 400)
    root = Root.empty()
    creation = WriteSet()
    creation.create_nodes(hubs, (), {})
    creation.create_relationships(ids, "T", ids // 400, ids % 400, {})
    root.apply(creation)
    deletion = WriteSet()
    deletion.delete_relationships(hubs * 400 + (hubs + 1) % 400)
    root.apply(deletion)
    root.degree(hubs, direction, ("T",))  # the first reads make a flat copy of the table
    tracemalloc.start()
    try:
        degrees = root.degree(hubs, direction, ("T",))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert degrees.tolist() == [399 if direction == "in" else 2 * 399 - 1] * 400
    assert peak_bytes < 8 * len(ids)


def test_bounds_of_degrees_pay_for_a_flat_copy() -> None:
    graph = Modelled(1)
    graph.create(500)
    nodes = np.array(graph.nodes)
    bounds = [graph.root.degree_bounds(nodes, "in", ("T0",)) for _ in range(20)]
    assert graph.root.flat_adjacency("in", ("T0",))
    graph.create(30)
    degrees = graph.root.degree(nodes, "in", ("T0",))
    assert (graph.root.degree_bounds(nodes, "in", ("T0",)) == degrees).all()
    assert (bounds[0] == bounds[-1]).all() and degrees.sum() > bounds[0].sum()


def test_a_matrix_needs_room_in_the_cache_only_for_what_stays(monkeypatch) -> None:
    graph = Modelled(1)
    graph.create(500)
    for bytes_max, is_made in ((500 * 10, False), (500 * 30, True)):
        monkeypatch.setattr(COPIES, "bytes_max", bytes_max)
        assert (graph.root.adjacency_matrix(None, "out", None) is not None) == is_made


@pytest.mark.parametrize(
    "seed", [0, *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 30)]]
)
def test_forks_of_a_buffered_load_have_their_own_relationships(seed: int, monkeypatch) -> None:
    monkeypatch.setattr(groups, "_TAIL_MAX", 20)
    monkeypatch.setattr(groups, "_DEAD_SPARE", 0)
    monkeypatch.setattr(lists, "_BULK_ENTRIES", 8)
    monkeypatch.setattr(lists, "_BUFFERED_GROUPS_MIN", 2)
    monkeypatch.setattr(buffer, "_BATCHES_MAX", 6)
    graphs, store, buffered = [Modelled(seed)], BlockStore(), 0
    rng = graphs[0].rng
    for _ in range(60):
        graph, action = rng.choice(graphs[-3:]), rng.randrange(12)
        if action < 6:
            graph.create(rng.choice([1, 40, 40]))
        elif action == 6:
            graph.delete(rng.choice([1, 60]))
        elif action == 7:
            graphs.append(twin := copy(graph))
            twin.root, twin.edges = graph.root.fork(), dict(graph.edges)
        elif action == 8:
            store.version = rng.choice([OLD_VERSION, VERSION, VERSION])
            store.write(rng.choice(graphs).root)
            adopt(graph.root, store)
        elif action == 9:
            graph.root.expand(np.array([rng.choice(graph.nodes)]), "both", None)
        else:
            graph.check("both", rng.choice(SELECTIONS[:2]))
        buffered += graph.root.topology.outgoing.unbuffered()[1] > 0
    for graph in graphs:
        graph.check("both", None)
    assert buffered


def test_a_load_changes_each_group_once_for_many_batches(monkeypatch) -> None:
    root, store, write_set = Root.empty(), BlockStore(), WriteSet()
    nodes = np.arange(0, 100 * 4_096, 512)
    write_set.create_nodes(nodes, (), {})
    root.apply(write_set)
    appended, append = [], groups.AdjacencyGroup.append
    monkeypatch.setattr(
        groups.AdjacencyGroup, "append", lambda *given: appended.append(append(*given))
    )
    for batch in range(10):
        write_set = WriteSet()
        write_set.create_relationships(np.arange(800) + 800 * batch, "R", nodes, nodes[::-1], {})
        (root := root.fork()).apply(write_set)
    assert root.degree(nodes[:1], "out", None).tolist() == [10] and len(appended) == 1
    store.write(root)
    adopt(root, store)
    assert len(appended) == 2 * 100
    for side in root.topology.sides():
        assert type(side.groups) is dict
        assert not any(run.heap_bytes for group in side.groups.values() for run in group.runs)


@pytest.mark.parametrize("version", [OLD_VERSION, VERSION])
def test_adoption_leaves_a_buffer_alone_whose_batches_are_newer(version: int, monkeypatch) -> None:
    """It must read no block, and change nothing that a transaction's thread may be copying."""
    root, store, write_set = Root.empty(), BlockStore(version), WriteSet()
    nodes = np.arange(0, 200 * 4_096, 512)
    write_set.create_nodes(nodes, (), {})
    root.apply(write_set)

    def create(ends: np.ndarray) -> None:
        write_set, ids = WriteSet(), np.arange(len(ends)) + root.next_relationship_id
        write_set.create_relationships(ids, "R", ends, ends, {})
        root.apply(write_set)

    create(nodes)
    store.write(root)
    create(nodes[:800])
    create(nodes[400:1_200])
    root.degree(nodes[400:1_200], "both", None)  # all groups of the last batch, and no others
    with monkeypatch.context() as patched:
        patched.delattr(groups.AdjacencyGroup, "append")
        patched.delattr(buffer.BufferedGroups, "__setitem__")
        adopt(root, store)
    assert root.degree(nodes[::400], "out", None).tolist() == [2, 3, 2, 1]
    store.write(root)
    adopt(root, store)
    assert all(type(side.groups) is dict for side in root.topology.sides())
    assert root.degree(nodes[::400], "in", None).tolist() == [2, 3, 2, 1]


@pytest.mark.parametrize("size", [0, 1, 5, 5_000, 2**16 - 1, 2**16, 2**16 + 1])
@pytest.mark.parametrize(("low", "high"), [(0, 1), (0, 4_096), (100, 103), (4_095, 4_096)])
def test_a_nodes_offset_is_the_number_of_entries_before_it(size, low, high) -> None:
    nodes = np.sort(np.random.default_rng(size).integers(low, high, size))
    offsets = runs.offsets_of((nodes << runs.TYPE_BITS | 7).astype(np.int32))
    assert offsets.dtype == runs.offsets_type(size)
    assert offsets.tolist() == nodes.searchsorted(np.arange(4_097)).tolist()


@pytest.mark.parametrize("type_count", [1, 3])
def test_a_run_is_searched_for_restored_relationships_without_a_scan(type_count: int) -> None:
    read = []

    class Counted(np.ndarray):
        def take(self, places, **options):
            read.append(len(places))
            return np.asarray(self).take(places, **options)

        def __array_function__(self, *_):
            pytest.fail("the whole run is read")

    def keys_of(ids):
        return np.where(ids % 8, 0, ids % 4_093) << runs.TYPE_BITS | ids % type_count

    stored = np.arange(0, 400_000, 2)  # most of them are at one hub
    run = runs.RunArrays.of(runs.ordered((keys_of(stored), stored, stored), merges=False))
    run = run._replace(relationships=run.relationships.view(Counted))
    wanted = np.array([*range(100), *range(399_900, 400_100)])
    assert run.contains(keys_of(wanted), wanted).tolist() == np.isin(wanted, stored).tolist()
    assert 0 < sum(read) <= 20 * len(wanted)
