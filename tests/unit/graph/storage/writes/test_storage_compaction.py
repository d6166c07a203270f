"""Compaction frees what a root's contents no longer need, and changes no answer of any root."""

import gc
import random
import tracemalloc
from collections.abc import Iterator
from typing import Any

import numpy as np
import pytest

from rayft.graph.engine import Engine, Transaction
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.digest import digest
from rayft.graph.storage.entity_changes import NewNode, NodeValue
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.compaction import adopt_pieces, compact
from rayft.graph.storage.writes.growth import copied_bytes, growth_bytes

pytestmark = pytest.mark.extended(needs="large data")

ENGINE = Engine()
MIB = 2**20


class Graph:
    def __init__(self) -> None:
        self.root = Root.empty()
        self.ids = IdAllocator(0, 0)
        self.written = WriteSet()

    def run(self, query: str, root: Root | None = None, **parameters: Any) -> list[Any]:
        root = root or self.root
        transaction = Transaction(ENGINE, root, self.ids, now=0, random=random.Random(0))
        batches = transaction.run(ENGINE.prepare(query), parameters).chunks()
        rows = [row for _, columns in batches for row in zip(*columns, strict=True)]
        self.written = transaction.write_set
        return rows


@pytest.fixture
def traced() -> Iterator[None]:
    tracemalloc.start()
    yield
    tracemalloc.stop()


def held_bytes() -> int:
    gc.collect()
    return tracemalloc.get_traced_memory()[0]


def test_overwritten_long_strings_are_freed() -> None:
    graph = Graph()
    graph.run("UNWIND range(1, 10) AS i CREATE (:N {i: i})")
    for turn in range(30):
        graph.run("MATCH (n:N) SET n.text = toString(n.i) + $text", text=f"{turn:09}" * 10_000)
        compact(graph.root)
    heap = graph.root.node_columns[graph.root.key_names.ids["text"]].heap
    assert sum(map(len, filter(None, heap.values.tolist()))) < 1.5 * 10 * 90_000


def test_an_emptied_graph_holds_next_to_nothing(traced: None) -> None:
    def fill_and_empty(count: int) -> Graph:
        graph = Graph()
        graph.run(
            "UNWIND range(1, $n) AS i CREATE (:A {name: 'a' + i, i: i})-[:R {i: i}]->(:B)", n=count
        )
        ids = np.arange(2 * count)
        for _ in range(count // 300):  # until they have flat forms
            graph.root.node_columns[1].gather(ids)
            graph.root.expand(ids, "out")
        assert count < 300 or graph.root.flat_adjacency("out") is not None
        # One value stays, since a column that is emptied ends at once, together with its heap.
        graph.run("MATCH (n) WHERE id(n) > 0 DETACH DELETE n")
        graph.written = WriteSet()
        return graph

    fill_and_empty(10)  # plans
    before = held_bytes()
    graph = fill_and_empty(14_000)
    assert held_bytes() - before > 2 * MIB
    assert compact(graph.root)
    assert held_bytes() - before < MIB // 8
    assert not compact(graph.root)


def test_all_roots_answer_as_before() -> None:
    graph = Graph()
    graph.run(
        "UNWIND range(0, 8999) AS i CREATE (:N {i: i, v: CASE i % 3 WHEN 0 THEN 'text' + i "
        "WHEN 1 THEN [i, i] ELSE i END, city: 'city' + i})-[:R]->(:M)"
    )
    ids = np.arange(18_000)
    for _ in range(30):
        graph.root.node_columns[0].gather(ids)
        graph.root.expand(ids, "out")
    graph.run("MATCH (n:N) SET n.city = 'city' + n.i % 3")
    graph.run("MATCH (n:N) WHERE n.i < 7000 DETACH DELETE n")
    queries = (
        "MATCH (n:N)-[r]->(m) RETURN n.i, n.v, n.city, id(r), id(m)",
        "MATCH (n:N) WHERE n.city = 'city1' RETURN count(*)",
        "MATCH (n:N) RETURN n.city, count(*)",
    )
    expected, old = [graph.run(query) for query in queries], graph.root.fork()
    assert compact(graph.root)
    assert digest(graph.root) == digest(old)
    assert graph.root.node_columns[2].heap.count == 4
    # An open transaction writes to the old heap, which no longer finds equal strings.
    graph.run("MATCH (n:N) WHERE n.i % 6 = 1 SET n.city = 'city' + 1", old)
    for turn in range(6):  # often enough for values to be numbered
        for root in (graph.root, old):
            assert [graph.run(query, root) for query in queries] == expected
        if turn == 2:
            assert compact(old) and old.node_columns[2].heap.count == 4


@pytest.mark.parametrize("has_room", [True, False])
def test_flat_forms_need_room(has_room: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SPARE_MEMORY, "has_room", lambda size_bytes: has_room)
    graph = Graph()
    graph.run("UNWIND range(1, 5000) AS i CREATE ({i: i})-[:R]->()")
    graph.run("MATCH (n)-[r]->() WHERE n.i <= 10 DELETE r")
    root, ids = graph.root, np.arange(10_000)
    for _ in range(30):
        assert np.count_nonzero(root.node_columns[0].gather(ids)[0]) == 5000
        assert len(root.expand(ids, "out")[0]) == 4990
    assert (root.flat_adjacency("out") is not None) == has_room
    assert (root.node_columns[0].span(ids) is not None) == has_room


def test_a_scattered_deletion_copies_all_chunks_and_a_dense_one_none() -> None:
    graph = Graph()
    graph.run("UNWIND range(1, 3 * 4096) AS i CREATE ({i: i})")
    ids, none = np.arange(3 * 4096), np.arange(0)
    assert copied_bytes(graph.root, ids[::10], none) == graph.root.node_columns[0].memory_bytes()
    assert copied_bytes(graph.root, ids, none) == 0


def test_a_graph_without_garbage_is_searched_once() -> None:
    graph = Graph()
    graph.run("UNWIND range(1, 5000) AS i CREATE (:N {name: 'a' + i})")
    heap = graph.root.node_columns[0].heap
    compact(graph.root)
    assert not compact(graph.root) and graph.root.node_columns[0].heap is heap


@pytest.mark.parametrize(
    ("statement", "adds"),
    [
        ("CREATE (:N)", True),
        ("MATCH (n:N) SET n.more = n.i", True),
        ("MATCH (n:N) SET n.more = CASE n.i WHEN 2 THEN 'one' END", True),
        ("MATCH (n:N) SET n:Other", True),
        ("CREATE INDEX FOR (n:N) ON (n.name)", True),
        ("MATCH (n:N) SET n.name = null", False),
        ("MATCH (n:N {i: 1}) REMOVE n.name, n:N", False),
        ("MATCH (n:N) DETACH DELETE n", False),
        ("DROP INDEX by_i", False),
    ],
)
def test_only_what_removes_adds_nothing(statement: str, adds: bool) -> None:
    graph = Graph()
    graph.run("UNWIND range(1, 600) AS i CREATE (:N {i: i, name: 'a' + i})-[:R]->()")
    graph.run("CREATE INDEX by_i FOR (n:N) ON (n.i)")
    before = graph.root.fork()
    graph.run(statement)
    assert not graph.written.empty
    assert bool(growth_bytes(before, graph.written)) == adds


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "created",
    ["(:N {i: i})", "(:N {name: 'name' + i})", "(:N {list: range(i, i + 9)})", "()-[:R]->()"],
)
def test_the_estimate_of_growth_is_near_what_is_allocated(created: str, traced: None) -> None:
    statement = f"UNWIND range(1, $n) AS i CREATE {created}"
    graph = Graph()
    graph.run(statement, n=10)
    before = held_bytes()
    graph.run(statement, n=6_000)
    estimate, graph.written = growth_bytes(graph.root, graph.written), WriteSet()
    assert 0.8 < estimate / (held_bytes() - before) < 8


@pytest.mark.slow
@pytest.mark.parametrize("word", ["'w' + i + 'x' + w", "'word' + (i + w) % 50"])
@pytest.mark.parametrize(
    "write",
    [
        "CREATE (:T {text: text})",
        "CREATE (n:T) WITH * SET n.text = text",
        "CREATE (n {text: text}) WITH * SET n:T",
    ],
)
def test_the_estimate_includes_a_full_text_index(write: str, word: str, traced: None) -> None:
    text = f"apoc.text.join([w IN range(1, 40) | {word}], ' ') + ' ' + i"
    statement = f"UNWIND range($first, $first + 299) AS i WITH {text} AS text {write}"
    graph = Graph()
    graph.run("CREATE FULLTEXT INDEX words FOR (n:T) ON EACH [n.text]")
    graph.run(statement, first=100)
    before = held_bytes()
    graph.run(statement, first=400)
    estimate, graph.written = growth_bytes(graph.root, graph.written), WriteSet()
    assert 0.7 < estimate / (held_bytes() - before) < 4


def test_a_column_that_was_written_meanwhile_is_not_replaced_by_its_compacted_form() -> None:
    def write(root: Root, key: str, value: str) -> None:
        root.apply(WriteSet([NodeValue(0, key, value)]))

    root = Root.empty()
    root.apply(WriteSet([NewNode(0, (), {"quiet": "old", "busy": "old"})]))
    start = root.fork()
    compacted = start.fork()
    for key in ("quiet", "busy"):
        compacted.own_node_columns().own_array(root.key_names.ids[key])
    write(root, "busy", "new")
    adopt_pieces(root, start, compacted)
    quiet = root.key_names.ids["quiet"]
    assert root.node_columns[quiet] is compacted.node_columns[quiet]
    assert root.node_properties(0) == {"quiet": "old", "busy": "new"}
