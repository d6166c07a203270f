"""Reads of single nodes give what reads of arrays give, on a root and on an overlay."""

from itertools import product
from random import Random
from typing import Any

import numpy as np
import pytest
from msgspec.structs import replace

from rayft.graph.storage.cells import chunked
from rayft.graph.storage.digest import digest
from rayft.graph.storage.overlay import NeedsRootError, Overlay
from rayft.graph.storage.schema import IndexSpec
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector

pytestmark = pytest.mark.extended(needs="generated cases")

_NODES = 6
_WAYS = list(product(("out", "in", "both"), (None, ("R",), ("S", "R"), ("unknown",))))


def _with_nodes() -> Root:
    root, write_set = Root.empty(), WriteSet()
    write_set.create_nodes(np.arange(_NODES), ("A",), {})
    root.apply(write_set)
    return root


def _assert_same_topology(graph: Any, root: Root) -> None:
    for (direction, types), node in product(_WAYS, range(_NODES)):
        rows, relationships, neighbours = root.expand(np.array([node, node]), direction, types)
        relationships, neighbours = relationships[rows == 0], neighbours[rows == 0]
        found = graph.expander(direction, types)(node)
        assert (list(found[0]), list(found[1])) == (relationships.tolist(), neighbours.tolist())
        assert graph.node_degree(node, direction, types) == len(relationships)
        for other in range(_NODES):
            between = graph.connector(direction, types)(node, other)[0]
            assert sorted(between) == sorted(relationships[neighbours == other].tolist())
    pairs = list(product(range(_NODES), repeat=2))
    for direction, types in _WAYS:  # a connector keeps a list while either end stays the same
        reused = graph.connector(direction, types)
        for ends in (*pairs, *[pair[::-1] for pair in pairs]):
            assert sorted(reused(*ends)[0]) == sorted(graph.connector(direction, types)(*ends)[0])


def test_types_that_share_a_bit_of_a_run_are_told_apart() -> None:
    root, write_set = _with_nodes(), WriteSet()
    for number in range(70):
        ids = np.arange(10 * number, 10 * number + 10)
        write_set.create_relationships(ids, f"T{number}", [number % 2] * 10, [2] * 10, {})
    root.apply(write_set)
    for number, node in product(range(70), range(3)):
        expected = [*range(10 * number, 10 * number + 10)] if node == number % 2 else []
        assert list(root.expander("out", (f"T{number}",))(node)[0]) == expected


@pytest.mark.parametrize("seed", range(1))
def test_relationships_in_runs_and_tails_and_deleted_ones(seed: int) -> None:
    rng, root = Random(seed), _with_nodes()
    unused, live = list(range(20_000)), []
    rng.shuffle(unused)  # transactions commit in another order than they take their ids

    def end() -> int:
        return 0 if rng.random() < 0.9 else rng.randrange(_NODES)  # a hub, and nodes with few

    for size in (3, 1, 2_600, 1, 1, 1_100, 1, 40, 1):
        before, write_set = root.fork(), WriteSet()
        ids = sorted(unused.pop() for _ in range(size))
        ends = [[end() for _ in ids] for _ in range(2)]
        write_set.create_relationships(ids, rng.choice("RRS"), *ends, {})
        live += ids
        if rng.random() < 0.5:
            write_set.delete_relationship(live.pop(rng.randrange(len(live))))
        root.apply(write_set)
        _assert_same_topology(root, root)
    _assert_same_topology(before, before)


@pytest.mark.parametrize("seed", range(2))
def test_an_overlay_reads_as_the_root_after_its_write_set(seed: int) -> None:
    rng, root, allocator = Random(seed), _with_nodes(), IdAllocator(_NODES, 0)
    live: list[int] = []
    for _ in range(3):
        overlay = Overlay(root, allocator)
        for _ in range(12):
            node, other = rng.randrange(_NODES), rng.randrange(_NODES)
            values = {rng.choice("xyz"): rng.choice([None, 1, "a", [1, 2.5]]) for _ in range(2)}
            live.append(overlay.create_relationship(rng.choice("SR"), node, other, values, False))
            overlay.set_values(True, node, values)
            overlay.set_values(False, rng.choice(live), values)
            overlay.set_label(other, rng.choice("CBA"), rng.random() < 0.6)
            if rng.random() < 0.3:
                overlay.delete_relationship(live.pop(rng.randrange(len(live))))
        overlay.delete_node(overlay.create_node(("B",), {"x": 1}))
        overlay.create_node(("D", "B"), {"w": None, "x": 2})
        write_set, counters = overlay.take_changes()
        root = root.fork()
        # A value that is set on a new entity replaces the first one in the creating step.
        assert replace(root.apply(write_set), properties_set=counters.properties_set) == counters
        _assert_same_topology(overlay, root)
        for label in (None, *"ABCD"):
            assert list(overlay.each_node(label)) == list(root.each_node(label))
        assert [repr(overlay.node(n)) for n in root.each_node(None)] == [
            repr(root.node(n)) for n in root.each_node(None)
        ]
        assert [repr(overlay.relationship(r)) for r in live] == [
            repr(root.relationship(r)) for r in live
        ]


def test_an_overlay_with_changes_refuses_reads_that_would_not_see_them() -> None:
    overlay = Overlay(_with_nodes(), IdAllocator(_NODES, 0))
    assert overlay.label_count("A") == _NODES
    overlay.create_node(("A",), {})
    with pytest.raises(NeedsRootError):
        overlay.label_count("A")


def test_forks_that_number_new_names_differently_read_their_own_nodes() -> None:
    root = _with_nodes()
    few, many = root.fork(), root.fork()
    for fork, names in ((few, "Z"), (many, "WXYZ")):
        write_set = WriteSet()
        write_set.create_node(_NODES, tuple(names), dict.fromkeys(names, 1))
        fork.apply(write_set)
    assert (few.labels_of(_NODES), few.node_properties(_NODES)) == (("Z",), {"Z": 1})
    assert many.labels_of(_NODES) == tuple(many.node_properties(_NODES)) == tuple("WXYZ")
    assert (root.labels_of(_NODES), root.node_properties(_NODES)) == ((), {})


def test_each_fork_keeps_its_single_writes_whoever_asks_for_arrays() -> None:
    rng, root, values = Random(1), _with_nodes(), [None] * _NODES
    versions: list[tuple[Root, list[Any]]] = []
    for _ in range(200):
        node, value = rng.randrange(_NODES), rng.choice([None, None, -7, 0.5, "a", True, [1]])
        write_set = WriteSet()
        write_set.set_values(True, node, {"p": value})
        root.apply(write_set)
        values = [*values[:node], value, *values[node + 1 :]]
        if rng.random() < 0.5:
            versions.append((root.fork(), values))
        if versions and rng.random() < 0.1:
            rng.choice(versions)[0].node_property(np.arange(_NODES), "p")
    for version, expected in reversed(versions):
        assert list(map(version.node_reader("p"), range(_NODES))) == expected
        assert version.node_property(np.arange(_NODES), "p").to_list() == expected


@pytest.mark.parametrize("seed", range(3))
def test_scattered_nodes_are_read_alike_singly_and_by_chunk(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, root, first, second = Random(seed), Root.empty(), WriteSet(), WriteSet()
    ids = np.arange(60) * 3_000
    first.create_index(IndexSpec("A", ("p",)))
    root.apply(first)
    second.create_nodes(ids, ("A",), {"p": Vector.from_values(ids.tolist())})
    second.create_relationships(ids, "R", ids, np.roll(ids, 1), {})
    root.apply(second)
    changes, values = WriteSet(), [rng.choice([None, 3_000, "a", 0.5]) for _ in range(20)]
    changes.set_node_property(rng.sample(ids.tolist(), 20), "p", Vector.from_values(values))
    changes.set_relationship_property(ids[::3], "q", Vector.from_values(values))
    changes.remove_label(rng.sample(ids.tolist(), 20), "A")
    changes.add_label(rng.choices(ids.tolist(), k=20), "B")
    changes.delete_relationships(ids[:11])
    changes.delete_nodes(ids[:10])

    def outcome() -> tuple[Any, ...]:
        fork = root.fork()
        counters = fork.apply(changes)
        edges = [part.tolist() for part in fork.expand(ids[::-1].copy(), "both")]
        found = fork.seeker("node", "A", ("p",))((3_000,))
        return counters, edges, found, fork.node_property(ids, "p").to_list(), digest(fork)

    singly = outcome()
    monkeypatch.setattr(chunked, "_SCATTERED_MAX", 0)
    assert outcome() == singly
