"""The list of a hub's relationships counts against the budget of the statement that reads it."""

import tracemalloc
from functools import cache

import numpy as np
import pytest

from rayft.graph.engine import QueryLimits
from rayft.graph.errors import LimitError
from rayft.graph.storage.adjacency.groups import AdjacencyGroup
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.store import IdAllocator
from rayft.graph.storage.write_set import WriteSet
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.not_randomized

DEGREE = 400_000
HUB = "MATCH (h:Hub) WITH h LIMIT 1"
READS = [
    (f"{HUB} MATCH (h)-[r]-(n) RETURN max(id(r) + id(n))", 2 * DEGREE - 1),
    (f"{HUB} RETURN apoc.node.relationship.types(h)", ["R"]),
    (f"{HUB} MATCH (h)-[*1..2]->(n) RETURN max(id(n))", DEGREE),
    (f"{HUB} MATCH (h)-[r]->() WITH h, max(id(r)) AS m SET h.m = m RETURN m", DEGREE - 1),
]


@cache
def _graph() -> Graph:
    """A hub that has lost one relationship, so that its list must be copied."""
    graph = Graph("CREATE (:Hub)")
    creation = WriteSet()
    leaves = np.arange(1, DEGREE + 1)
    creation.create_nodes(leaves, (), {})
    creation.create_relationships(leaves - 1, "R", np.zeros(DEGREE, np.int64), leaves, {})
    graph.root.apply(creation)
    deletion = WriteSet()
    deletion.delete_relationships(np.array([7]))
    graph.root.apply(deletion)
    graph.allocator = IdAllocator(DEGREE + 1, DEGREE)
    return graph


def limited(memory_bytes_max: int) -> Graph:
    graph = _graph().fork()
    graph.limits = QueryLimits(memory_bytes_max=memory_bytes_max)
    return graph


@pytest.mark.parametrize(("text", "expected"), READS)
def test_a_list_that_does_not_fit_is_refused_before_it_is_made(
    text: str, expected: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(type(COPIES), "has_room", lambda *_: False)
    assert limited(64 * DEGREE).value(text) == expected
    graph = limited(8 * DEGREE)
    tracemalloc.start()
    try:
        with pytest.raises(LimitError, match="memory budget"):
            graph.run(text)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8 * DEGREE


def test_the_charge_ends_with_the_list() -> None:
    text = f"{HUB} UNWIND range(1, 4) AS i RETURN size(apoc.node.relationship.types(h, 'R>|S' + i))"
    assert limited(100 * DEGREE).column(text) == [1] * 4


def test_planning_reads_no_list(monkeypatch: pytest.MonkeyPatch) -> None:
    graph = limited(8 * DEGREE)
    monkeypatch.delattr(AdjacencyGroup, "list_of")
    assert graph.result("EXPLAIN MATCH (:Hub)-[r]-(n)--(m) RETURN max(id(r) + id(m))").plan


def test_a_count_needs_no_list() -> None:
    assert limited(8 * DEGREE).value(f"{HUB} RETURN COUNT {{ (h)--() }}") == DEGREE - 1
