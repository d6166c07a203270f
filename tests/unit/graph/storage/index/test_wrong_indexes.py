"""An index that disagrees with its graph is found out and built again."""

from functools import cache

import pytest

from rayft.graph.errors import ConstraintError
from rayft.graph.storage import index_check
from rayft.graph.storage.index.sort_keys import END, sort_key
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES
from rayft.graph.storage.index_check import IndexCheck
from tests.unit.graph.engine_support import Graph

FAULTS = {
    "missing": lambda entries: entries.without_one(sort_key(7), 7),
    "moved": lambda entries: entries.without_one(sort_key(7), 7).with_one(sort_key(-7), 7),
    "empty": lambda entries: NO_ENTRIES,
    "surplus": lambda entries: entries.with_one(sort_key(-7), 7),
    "twice": lambda entries: entries.with_one(sort_key(7), 7),
    "of no entity": lambda entries: entries.with_one(sort_key(-7), 10**9),
}
PATTERNS = {"nodes": "(n:A)", "relationships": "()-[n:A]->()"}


@cache
def sound_graph(pattern: str) -> Graph:
    return Graph(
        f"CREATE CONSTRAINT k FOR {pattern} REQUIRE n.k IS UNIQUE",
        f"UNWIND range(0, 299) AS i CREATE {pattern} SET n.k = i, n.i = i",
    )


def graph_with(fault: str | None, pattern: str = "(n:A)") -> Graph:
    """A graph whose 300 keys equal their ids, with an index that no other graph shares."""
    graph = sound_graph(pattern).fork()
    graph.root = graph.replayed()
    if fault:
        graph.root.ranges["k"] = FAULTS[fault](graph.root.ranges["k"])
    return graph


def check(root, name="k") -> None:
    running = IndexCheck(name)
    while not running.is_done:
        running.step(root)


def scanned(graph: Graph, pattern: str = "(n:A)") -> list[int]:
    return graph.column(f"MATCH {pattern} WHERE n.k + 0 IS NOT NULL RETURN id(n) ORDER BY n.k + 0")


@pytest.fixture(autouse=True)
def _short_steps(monkeypatch):
    monkeypatch.setattr(index_check, "_STEP_ROWS", 8)


@pytest.mark.parametrize("rows", ["n.i = 7", "n.i < 200"])
@pytest.mark.parametrize("change", ["DELETE n", "SET n.k = n.i + 1000", "REMOVE n.k", "REMOVE n:A"])
def test_a_write_that_misses_an_entry_rebuilds_the_index(rows, change):
    leader = graph_with(None)
    follower = graph_with("moved")
    snapshot = follower.fork()
    leader.run(f"MATCH (n:A) WHERE {rows} {change}")
    follower.root.apply(leader.log[-1])
    assert list(follower.root.ranges["k"].walk(b"", END)) == scanned(leader)
    assert snapshot.column("MATCH (n:A {k: 7}) RETURN n.i") == [7]


@pytest.mark.parametrize("pattern", PATTERNS.values(), ids=PATTERNS)
@pytest.mark.parametrize("fault", FAULTS)
def test_a_check_finds_each_fault_and_uniqueness_holds_from_then_on(fault, pattern):
    graph = graph_with(fault, pattern)
    check(graph.root)
    assert isinstance(graph.error(f"CREATE {pattern} SET n.k = 7"), ConstraintError)
    assert list(graph.root.exact_entries("k").walk(b"", END)) == scanned(graph, pattern)
    assert not NO_ENTRIES.lineage.is_wrong


def test_a_check_accepts_a_sound_index_that_is_written_meanwhile():
    graph = graph_with(None)
    graph.run("CREATE INDEX pair FOR (n:A) ON (n.k, n.absent)")
    graph.run(
        "UNWIND [0.0/0, 0.0/0, $long, [1], date(), null] AS k CREATE (:A {k: k})", long="x" * 99
    )
    for name in ("k", "pair"):
        lineage = graph.root.ranges[name].lineage
        running = IndexCheck(name)
        while not running.is_done:
            running.step(graph.root.fork())
            graph.run("MATCH (n:A {i: $i}) SET n.k = -n.k", i=len(graph.log))
        assert not lineage.is_wrong and not lineage.duplicates


def test_a_surplus_entry_refuses_no_write():
    graph = graph_with("surplus")
    graph.run("CREATE (:A {k: -7, i: 'new'})")
    assert graph.column("MATCH (n:A {k: -7}) RETURN n.i") == ["new"]


def test_equal_roots_share_one_rebuild():
    root = graph_with("missing").root
    forks = [root.fork(), root.fork()]
    check(root)
    assert forks[0].exact_entries("k") is forks[1].exact_entries("k")


@pytest.mark.parametrize("has_both_entries", [False, True])
def test_duplicates_that_a_wrong_index_let_in_are_kept_and_found(has_both_entries):
    graph = graph_with("missing")
    graph.run("CREATE (:A {k: 7, i: 300})")
    if has_both_entries:  # in different runs, as a restore may leave them
        graph.root.ranges["k"] = graph_with(None).root.ranges["k"].with_one(sort_key(7), 300)
    check(graph.root)
    assert graph.column("MATCH (n:A {k: 7}) RETURN n.i") == [7, 300]
    assert graph.value("UNWIND range(0, 299) AS k MATCH (n:A {k: k}) RETURN count(*)") == 301
    assert graph.root.exact_entries("k").lineage.duplicates == (sort_key(7),)
    assert isinstance(graph.error("CREATE (:A {k: 7})"), ConstraintError)
    graph.run("MATCH (n:A {i: 300}) SET n.other = 1")
    graph.run("MATCH (n:A {i: 300}) SET n.k = 300")
    assert graph.column("MATCH (n:A {k: 7}) RETURN n.i") == [7]
