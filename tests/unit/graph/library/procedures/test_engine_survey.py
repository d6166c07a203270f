"""The counters behind ``db.schema.*``: always those of the reading root, and seldom made anew."""

from collections import Counter
from random import Random
from typing import Any

import pytest

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.cypher.runtime.budget import Budget, QueryLimits
from rayft.graph.library.procedures import chunk_counts, graph_schema
from rayft.graph.library.procedures.graph_schema import SchemaGroup, survey
from rayft.graph.storage.base.property_types import type_of
from rayft.graph.storage.store import Root
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

# Two chunks of nodes and of relationships, of which few are left.
SPARSE = (
    "UNWIND range(0, 4199) AS i CREATE (a:A {i: i})-[:R {w: i}]->(a)",
    "MATCH (n) WHERE n.i % 300 <> 0 DETACH DELETE n",
)
SOME = "MATCH (n) WITH n ORDER BY (n.i * $r) % 101 LIMIT 2"
WRITES = (
    "CREATE (:B {i: $r})",
    "CREATE ({i: $r})-[:S]->(:A:C {i: $r + 1, list: [1]})",
    f"{SOME} SET n:C",
    f"{SOME} REMOVE n:A",
    f"{SOME} SET n.x = 'text'",
    f"{SOME} SET n.x = [1.5]",
    f"{SOME} REMOVE n.x",
    f"{SOME} WITH n LIMIT 1 DETACH DELETE n",
    f"{SOME} WITH collect(n) AS ns WITH ns[0] AS a, ns[1] AS b CREATE (a)-[:R {{w: 0.5}}]->(b)",
    f"{SOME} MATCH (n)-[r]->() SET r.w = true",
    f"{SOME} MATCH (n)-[r]->() WITH r LIMIT 1 DELETE r",
)
TYPE = "replace(valueType(x[key]) + '$', ' NOT NULL$', '')"


def surveyed(graph: Graph) -> Counter[Any]:
    found = survey(graph.root, Budget(QueryLimits()))
    groups: dict[Any, SchemaGroup] = {(group.labels,): group for group in found.nodes}
    for (name, source, target), group in found.connections.items():
        groups[found.nodes[source].labels, (name,), found.nodes[target].labels] = group
    counts = Counter({name: group.count for name, group in groups.items()})
    for name, group in groups.items():
        for key, types in group.properties.items():
            counts.update({(*name, key, kind): count for kind, count in types.items()})
    return counts


def queried(graph: Graph) -> Counter[Any]:
    counts = Counter[Any]()
    for match, name in (
        ("(x)", "[labels(x)]"),
        ("(a)-[x]->(b)", "[labels(a), [type(x)], labels(b)]"),
    ):
        for parts, held in graph.run(
            f"MATCH {match} RETURN {name}, [key IN keys(x) | [key, {TYPE}]]"
        ):
            group = tuple(map(tuple, parts))
            counts.update([group, *((*group, *each) for each in held)])
    return counts


def test_counters_follow_writes_in_roots_that_share_chunks() -> None:
    rng, graphs = Random(1), [Graph(*SPARSE)]
    for _ in range(150):
        graph = rng.choice(graphs)
        if rng.random() < 0.1:
            graphs.append(graph.fork())
        graph.run(rng.choice(WRITES), r=rng.randrange(1, 100))
        asked = rng.choice(graphs)
        assert surveyed(asked) == queried(asked)


@pytest.mark.parametrize(
    ("write", "chunks"),
    [
        ("MATCH (n {i: 0}) SET n.x = 1", 0),
        ("CREATE (:New)", 1),
        ("MATCH (n {i: 0}) CREATE (n)-[:R]->(:A)", 2),
        ("MATCH (n {i: 0}) SET n:New", 3),
    ],
)
def test_only_written_chunks_are_counted_again(monkeypatch: Any, write: str, chunks: int) -> None:
    graph = Graph(*SPARSE, "CREATE (:A)-[:R]->(:A)", "CALL db.schema.visualization()", write)
    counted: list[Any] = []
    count = chunk_counts._build_counts
    monkeypatch.setattr(chunk_counts, "_build_counts", lambda *a: counted.append(a) or count(*a))
    graph.run("CALL db.schema.visualization()")
    assert len(counted) == chunks


_ALL = privileges("ALL")


@pytest.mark.parametrize(
    "given",
    [
        _ALL | privileges("READ", labels=["Unrelated"], keys=["x"], denied=True),
        _ALL | privileges("TRAVERSE", labels=["C"], types=[], denied=True),
        _ALL | privileges("TRAVERSE", labels=[], types=["S"], denied=True),
        _ALL | privileges("READ", labels=["C"], types=["R"], keys=["i", "w"], denied=True),
        privileges("WRITE") | privileges("MATCH", labels=["A"], keys=["x"]),
    ],
)
def test_a_restricted_user_gets_the_allowed_counters(monkeypatch: Any, given: Any) -> None:
    graph = Graph(*SPARSE)
    for number, write in enumerate(WRITES * 2):
        graph.run(write, r=7 * number + 1)
    graph.root = restricted(graph.root, restrictions_of(given), writes=True)
    expected = queried(graph)
    with monkeypatch.context() as patch:
        patch.setattr(Root, "scan_nodes", None)
        patch.setattr(Root, "scan_relationships", None)
        assert graph.run("CALL apoc.meta.data()")
        assert surveyed(graph) == expected
    graph.run("MATCH (n:A) REMOVE n:C CREATE (:C {i: 1})-[:S {w: 1}]->(n)")
    assert surveyed(graph) == queried(graph)


def test_a_restricted_view_does_not_get_the_plan_of_an_unrestricted_user() -> None:
    graph = Graph("CREATE (:A), (:C)")
    text = "MATCH (n) RETURN count(n) AS nodes"
    assert graph.value(text) == 2
    shape = graph.engine.prepare(text).shape
    hiding = _ALL | privileges("TRAVERSE", labels=["C"], types=[], denied=True)
    assert shape.planned(graph.root) is not None
    assert shape.planned(restricted(graph.root, restrictions_of(hiding), writes=True)) is None


def test_a_scan_reads_only_the_values_of_keys_with_several_types(monkeypatch: Any) -> None:
    graph = Graph("CREATE (:A {vector: [0.5], x: 1}), (:C {vector: [1.5], x: 'hidden'})")
    hiding = _ALL | privileges("TRAVERSE", labels=["C"], types=[], denied=True)
    graph.root = restricted(graph.root, restrictions_of(hiding), writes=True)
    graph.run("CREATE (:C {vector: [2.5], x: 2})")  # a transaction sees what it has created
    seen: list[Any] = []
    monkeypatch.setattr(graph_schema, "type_of", lambda x: seen.append(x) or type_of(x))
    assert surveyed(graph) == queried(graph)
    assert set(seen) == {1, 2}
