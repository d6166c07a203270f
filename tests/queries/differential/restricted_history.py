"""What a view remembers of one state of a graph must never show hidden data in another.

``python -m tests.queries.differential.restricted_history --seeds 500``. Each seed has a history of
writes, returns to earlier states, and changes of privileges. In each state, and after each of a
transaction's own writes, a view's reads must equal those of a copy without the hidden data. The
reads are made directly and twice, so that they meet the hidden sets unknown, half found and known.
"""

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from random import Random
from typing import Any

import numpy as np
import pytest

from rayft.graph.authorization.restricted import hidden
from rayft.graph.authorization.restricted.view import keeps_visibility, restricted, stored_root
from rayft.graph.engine import Engine
from rayft.graph.errors import ConstraintError, GraphError
from rayft.graph.storage import write_set as w
from rayft.graph.storage.adjacency import topology
from rayft.graph.storage.cells import labels, tables, value_codes
from rayft.graph.storage.overlay import NeedsRootError, Overlay
from rayft.graph.storage.store import IdAllocator, Root
from tests.queries.differential.compare import Difference
from tests.queries.differential.restricted import (
    _CONDITIONS,
    Grant,
    _everything,
    _plain,
    _random_grants,
    _random_graph,
    _restrictions,
    _with_conditions,
    _with_schema,
    _without_hidden,
    run_seeds,
)

__all__ = ["check_history"]

_STATES = 8
_WRITES = ("CREATE", "DELETE", "SET PROPERTY", "SET LABEL", "REMOVE LABEL")
_SCHEMA = (
    "CREATE CONSTRAINT FOR (n:C) REQUIRE n.i IS UNIQUE",
    "CREATE CONSTRAINT FOR ()-[r:S]-() REQUIRE r.i IS UNIQUE",
)
_VALUES = {"i": range(15), "k": (None, 0, 1, 2), "s": (None, "a", "b"), "w": (None, 0, 1, 3)}
_FLIPS = ("values", "values", *"ABC", "node", "relationships", "hidden relationships")
_WAYS = [*product(("out", "both"), (None, ("R",), ("S",), ("R", "S")))]


def _grants(random: Random) -> list[Grant]:
    """Mostly a single restriction, so that it often hides nothing of a label or a type."""
    if random.random() < 0.3:
        grants = _random_grants(random)
        return _with_conditions(grants, random) if random.random() < 0.5 else grants
    label, condition = random.choice("ABC"), random.choice(list(_CONDITIONS))
    traversal = random.choice(
        (
            [Grant("TRAVERSE"), Grant("TRAVERSE", [label], [], None, True)],
            [Grant("TRAVERSE"), Grant("TRAVERSE", [label], [], None, True, condition)],
            [Grant("TRAVERSE"), Grant("TRAVERSE", None, [], None, True, condition)],
            [Grant("TRAVERSE"), Grant("TRAVERSE", [], ["R"], None, True, condition)],
            [Grant("TRAVERSE"), Grant("TRAVERSE", [label], ["S"], None, True)],
            [Grant("TRAVERSE", random.sample("ABC", 2))],
            [Grant("TRAVERSE", ["A", "B"]), Grant("TRAVERSE", ["C"], [], None, True)],
            [Grant("TRAVERSE"), Grant("READ", [label], [], ["i", "k"], True)],
            [Grant("TRAVERSE"), Grant("READ", None, None, ["k", "s", "w"], True)],
        )
    )
    if random.random() < 0.4:
        traversal.append(Grant("SET PROPERTY", [random.choice("ABC")], ["R"], [*"ksw"], True))
    return [*traversal, *(Grant(action) for action in ("READ", *_WRITES))]


def _write(random: Random, overlay: Overlay, nodes: list[int], relationships: list[int]) -> None:
    """Make one change to some of the given entities. New ones are added to the lists."""
    key = random.choice("iikksw")
    values = {key: random.choice(_VALUES[key])}
    kind = random.choice("nnnrrrvvvwwlldD") if nodes and relationships else "nr"[bool(nodes)]
    if kind == "n":
        names = tuple(label for label in "ABC" if random.random() < 0.5)
        nodes.append(overlay.create_node(names, values))
    elif kind == "r":
        ends = random.choices(nodes, k=2)
        relationships.append(overlay.create_relationship(random.choice("RS"), *ends, values, False))
    elif kind in "vw":
        owners = nodes if kind == "v" else relationships
        overlay.set_values(kind == "v", random.choice((owners[-1], random.choice(owners))), values)
    elif kind == "l":
        overlay.set_label(random.choice(nodes), random.choice("ABC"), random.random() < 0.5)
    elif kind == "d":
        overlay.delete_relationship(relationships.pop(random.randrange(len(relationships))))
    else:
        overlay.delete_node(nodes.pop(random.randrange(len(nodes))))


def _write_sets(random: Random, graph: Root, known: Root, ids: IdAllocator) -> Iterator[w.WriteSet]:
    """Yield the write sets of one overlay on ``graph``, which change the entities of ``known``."""
    overlay = Overlay(graph, ids)
    nodes, relationships = ([entity.id for entity in some] for some in _everything(known))
    while True:
        try:
            _write(random, overlay, nodes, relationships)
        except NeedsRootError:
            return
        yield overlay.take_changes()[0]


def _reads(graph: Any, nodes: Any, relationships: Any, ways: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the name and the answer of each read. A shortcut that is withheld answers None."""
    yield "nodes", graph.nodes_alive(nodes).tolist()
    yield "relationships", graph.relationships_alive(relationships).tolist()
    yield "each node", [bool(graph.has_node(node)) for node in nodes.tolist()]
    yield "counts", (graph.node_count, graph.relationship_count, graph.end_count(None))
    for key in "ik":
        yield ("values", key), graph.node_property(nodes, key).to_list()
    for label in (None, *"ABC"):
        yield ("scan", label), [*graph.each_node(label)]
        yield ("count", label), label and graph.label_count(label)
        counted = graph.counted_property(label, "k")
        yield (
            ("counted", label),
            counted and Counter(dict(zip(counted[0].to_list(), counted[1], strict=True))),
        )
    for name in "RS":
        yield ("count", name), (graph.type_count(name), graph.end_count(name))
    for direction, types in ways:
        way = direction, types
        yield ("expand", way), [each.tolist() for each in graph.expand(nodes, *way)]
        yield ("degree", way), graph.degree(nodes, *way).tolist()
        yield ("each degree", way), [graph.node_degree(node, *way) for node in nodes.tolist()]
        yield ("lists", way), [[*ids] for ids, _ in map(graph.expander(*way), nodes.tolist())]
        between = graph.connector(*way)
        yield (
            ("between", way),
            [between(*ends)[0] for ends in product(nodes[:4].tolist(), repeat=2)],
        )
        yield ("loops", way), graph.may_have_loops(types)
        matrix = graph.adjacency_matrix(None, *way)
        yield ("matrix", way), matrix and [array.tolist() for array in matrix[:5]]
        sides = graph.flat_adjacency(*way) if direction == "out" else None
        yield ("flat", way), sides and [each.tolist() for each in sides[0].expand(nodes)]


def _compare(random: Random, view: Root, copy: Root, kinds: Counter[str], what: str) -> None:
    stored = stored_root(view)
    ids = [np.array([each.id for each in some], np.int64) for some in _everything(stored)]
    ways = random.sample(_WAYS, 2)
    wanted = dict(_reads(copy, *ids, ways))
    for name, got in (*_reads(view, *ids, ways), *_reads(view, *ids, ways)):
        expected = wanted[name]
        if name[0] in ("counted", "matrix", "flat"):
            kinds[f"{name[0]} {'withheld' if got is None else 'offered'}"] += 1
            if got is None:
                continue
            if name[0] == "flat":
                expected = wanted["expand", name[1]]
            elif name[0] == "counted":
                expected = Counter(
                    copy.node_property(np.array(wanted["scan", name[1]], np.int64), "k").to_list()
                )
        if got != expected and not (name[0] == "loops" and got):
            raise Difference(f"{what}, {name}:\n  on the copy: {expected}\n  restricted:  {got}")


def _check_own_writes(
    random: Random, root: Root, grants: list[Grant], ids: IdAllocator, kinds: Counter[str]
) -> None:
    """A transaction's writes change its view as they change the copy."""
    view = restricted(root.fork(), _restrictions(grants), writes=True)
    copy, is_kept = _without_hidden(root, grants), True
    write_sets = _write_sets(random, copy.fork(), copy, ids)
    if random.random() < 0.4:
        write_sets = iter(
            [_flip(random, random.choice(("values", "values", *"ABC")), copy, grants, ids)]
        )
    for _, write_set in zip(range(3), write_sets, strict=False):
        try:
            view.apply(write_set)
        except GraphError:
            return
        copy.apply(write_set)
        view = view.fork() if random.random() < 0.7 else view  # a fork can use hidden sets again
        is_kept = is_kept and keeps_visibility(view, write_set, 0)
        kinds["visibility kept" if is_kept else "visibility changed"] += 1
        _compare(random, view, copy, kinds, f"after its own {write_set.steps}")
        seen_next = _without_hidden(stored_root(view), grants) if is_kept else copy
        if _plain(_everything(copy)) != _plain(_everything(seen_next)):
            raise Difference(f"the next transaction must see something else: {write_set.steps}")
    committed = stored_root(view).fork()
    view = restricted(committed, _restrictions(grants), writes=False)
    _compare(random, view, _without_hidden(committed, grants), kinds, "after a commit")


def _check_pending(
    random: Random, root: Root, grants: list[Grant], ids: IdAllocator, kinds: Counter[str]
) -> None:
    """A write that may stay pending passes the view's checks, also if it names a hidden entity."""
    view, applying = (restricted(root.fork(), _restrictions(grants), writes=True) for _ in "12")
    for _, write_set in zip(range(5), _write_sets(random, view, root, ids), strict=False):
        is_accepted = view.surely_accepts(write_set, partial=True)
        kinds["pending" if is_accepted else "applied at once"] += 1
        if not is_accepted:
            return
        try:
            applying.apply(write_set, partial=True)
        except GraphError as error:
            raise Difference(f"{write_set.steps} stays pending in spite of: {error}") from None


def _flip(
    random: Random, kind: str, root: Root, grants: list[Grant], ids: IdAllocator
) -> w.WriteSet:
    """Make a write that is likely to hide or uncover something."""
    write_set = w.WriteSet()
    nodes, relationships = _everything(root)
    some = [node.id for node in random.sample(nodes, min(len(nodes), 3))]
    if kind == "values":
        for node, key in product(some, "ks"):
            write_set.set_values(True, node, {key: random.choice(_VALUES[key])})
    elif kind in "ABC":
        for node in some:
            has_label = kind in root.labels_of(node)
            (write_set.remove_node_label if has_label else write_set.add_node_label)(node, kind)
    elif kind == "node":
        write_set.create_node(ids.nodes(1), (), {})
    elif kind == "relationships":
        for node in some:
            write_set.create_relationship(
                ids.relationships(1), random.choice("RS"), node, some[0], {}
            )
    else:
        name, visible = random.choice("RS"), _without_hidden(root, grants)
        for each in relationships:
            if each.type == name and not visible.has_relationship(each.id):
                write_set.delete_relationship(each.id)
    return write_set


def _check_flips(
    random: Random, root: Root, grants: list[Grant], ids: IdAllocator, kinds: Counter[str]
) -> Root:
    """Let an administrator write twice, in place or to forks. The user reads before each write."""
    kind, is_in_place = random.choice(_FLIPS), random.random() < 0.5
    root = root.fork()
    for _ in range(2):
        view = restricted(root, _restrictions(grants), writes=False)
        for label in "ABC":
            view.degree(np.arange(15), "both")
            view.label_count(label)
        root = root if is_in_place else root.fork()
        with suppress(ConstraintError):
            root.apply(_flip(random, kind, root, grants, ids))
        root = root if is_in_place else root.fork()
    view = restricted(root, _restrictions(grants), writes=False)
    _compare(random, view, _without_hidden(root, grants), kinds, f"after a change of {kind}")
    return root


def _check_states(random: Random, kinds: Counter[str]) -> None:
    ids, root, numbers = IdAllocator(100, 100), _random_graph(random), w.WriteSet()
    for each in _everything(root)[1]:
        numbers.set_values(False, each.id, {"i": each.id})
    root.apply(numbers)
    roots = [root := _with_schema(Engine(), root, _SCHEMA)]
    users = [_grants(random), _grants(random)]
    for _ in range(_STATES):
        if random.random() < 0.3:
            users.reverse()
        if random.random() < 0.2:
            root = random.choice(roots)
        grants = users[0]
        try:
            roots.append(root := _check_flips(random, root, grants, ids, kinds))
            if random.random() < 0.5:
                _check_own_writes(random, root, grants, ids, kinds)
            for _ in range(4):
                _check_pending(random, root, grants, ids, kinds)
        except Difference as difference:
            shown = [grant for grant in grants if grant != Grant(grant.action)]
            raise Difference(f"{shown}\n  {difference}") from None


def check_history(seed: int) -> Counter[str]:
    """Compare the reads in one random history, and count the sides of each decision.

    Raises:
        Difference: a view gives something else than the copy.
    """
    random, kinds = Random(seed), Counter[str]()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(hidden, "_SEARCH_IDS", random.choice((0, 0, 0, 4_000)))
        patch.setattr(hidden, "_READ_IDS", random.choice((0, 1_000, 1_000, 1_000)))
        patch.setattr(hidden, "_STEP_IDS", random.choice((2, 8_192)))
        patch.setattr(value_codes, "USES", 0)
        patch.setattr(topology, "_ENTERED", 1_000)
        if seed % 3 == 0:  # labels and values are sparse
            patch.setattr(labels, "_ALWAYS_DENSE", 0)
            patch.setattr(tables.CellTable, "_suits_array", lambda *_: False)
        try:
            _check_states(random, kinds)
        except Difference as difference:
            raise Difference(f"seed {seed}: {difference}") from None
    return kinds


if __name__ == "__main__":
    sys.exit(run_seeds("restricted_history", check_history))
