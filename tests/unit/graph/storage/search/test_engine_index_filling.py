"""Indexes over many texts or vectors are filled by a thread, and writes go on meanwhile."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from typing import Any

import pytest

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.writes import index_maintenance as maintenance
from tests.unit.graph.engine_support import Graph

INDEXES = {
    "CREATE FULLTEXT INDEX i FOR (n:A) ON EACH [n.text]": (
        "CALL db.index.fulltext.queryNodes('i', 'word') YIELD node RETURN node.id AS id ORDER BY id"
    ),
    "CREATE VECTOR INDEX i FOR (n:A) ON n.vector": (
        "CALL db.index.vector.queryNodes('i', 99, [1, 0]) YIELD node RETURN node.id AS id"
        " ORDER BY id"
    ),
}
STATE = "SHOW INDEXES YIELD name, state, populationPercent AS p WHERE name = 'i' RETURN state, p"


@pytest.fixture
def gate(monkeypatch: Any) -> Iterator[threading.Event]:
    """Filling goes on when it is set."""
    found = threading.Event()
    members_of = maintenance.members_of

    def held(root: Any, info: Any) -> Iterator[Any]:
        assert found.wait(10)
        yield from members_of(root, info)

    monkeypatch.setattr(maintenance, "members_of", held)
    monkeypatch.setattr(maintenance, "FILL_ROWS_MAX", 5)
    yield found
    found.set()


@pytest.mark.parametrize("create", INDEXES)
def test_writes_go_on_and_searches_wait(gate: threading.Event, create: str) -> None:
    graph = Graph(
        "UNWIND range(0, 9) AS id CREATE (:A {id: id, text: 'word ' + id, vector: [1.0, id]})"
    )
    graph.run(create)
    state, percent = graph.run(STATE)[0]
    assert (state, percent < 100) == ("POPULATING", True)
    graph.run("MATCH (n:A {id: 3}) DELETE n")
    graph.run("MATCH (n:A {id: 4}) SET n.text = 'other', n.vector = null")
    graph.run("CREATE (:A {id: 10, text: 'word', vector: [1.0, 0.0]})")
    late = graph.transaction(limits=QueryLimits(clock=time.monotonic))
    with pytest.raises(GraphError, match="'i' is not populated after 0 seconds"):
        late.run(graph.engine.prepare("CALL db.awaitIndexes(0)")).rows()
    with ThreadPoolExecutor() as threads:
        searches = [threads.submit(graph.fork().run, INDEXES[create]) for _ in range(3)]
        (refused,) = wait(searches, 60, FIRST_COMPLETED).done
        with pytest.raises(GraphError, match="2 searches are already waiting for it"):
            refused.result()
        gate.set()
        searches.remove(refused)
        for search in searches:
            assert search.result(60) == [(id,) for id in (0, 1, 2, 5, 6, 7, 8, 9, 10)]
    graph.run("CALL db.awaitIndexes()")
    assert graph.run(STATE) == [("ONLINE", 100.0)]


@pytest.mark.parametrize("create", INDEXES)
def test_filling_pauses_while_there_is_no_memory(monkeypatch: Any, create: str) -> None:
    graph = Graph("UNWIND range(0, 9) AS id CREATE (:A {id: id, text: 'word', vector: [1.0, id]})")
    monkeypatch.setattr(maintenance, "FILL_ROWS_MAX", 5)
    monkeypatch.setattr(maintenance.SearchIndex, "batch_rows", 4)
    monkeypatch.setattr(maintenance.VectorIndex, "batch_rows", 4)
    with monkeypatch.context() as patched:
        room = [True]
        patched.setattr(SPARE_MEMORY, "may_fill_index", lambda: bool(room and room.pop()))
        graph.run(create)
        with pytest.raises(GraphError, match="no memory to populate the index 'i' beyond 40%"):
            graph.run(INDEXES[create])
        graph.run("CREATE (:A {id: 10, text: 'word', vector: [1.0, 0.0]})")
    assert graph.root.schema.indexes["i"].filled.wait(60)
    assert graph.run(INDEXES[create]) == [(id,) for id in range(11)]


def test_a_search_says_that_an_index_could_not_be_filled(monkeypatch: Any) -> None:
    graph = Graph("UNWIND range(0, 9) AS id CREATE (:A {text: 'word'})")

    def broken(root: Any, info: Any) -> Iterator[Any]:
        raise MemoryError("no room")

    (create, search), *_ = INDEXES.items()
    with monkeypatch.context() as patched:
        patched.setattr(maintenance, "FILL_ROWS_MAX", 5)
        patched.setattr(maintenance, "members_of", broken)
        graph.run(create)
        with pytest.raises(GraphError, match=r"'i' could not be filled .*no room"):
            graph.run(search)
    assert graph.run(STATE)[0][0] == "FAILED"
    graph.run("DROP INDEX i")
    graph.run(create)
    assert len(graph.run(search)) == 10
