"""A write warns of a vector that its index leaves out."""

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

TWO = "OPTIONS {indexConfig: {`vector.dimensions`: 2}}"


def graph_of(size: int) -> Graph:
    return Graph(
        f"CREATE VECTOR INDEX nodes FOR (n:A) ON n.e {TWO}",
        f"CREATE VECTOR INDEX steps FOR ()-[r:R]-() ON r.e {TWO}",
        "CREATE VECTOR INDEX free FOR (n:B) ON n.e",
        f"UNWIND range(1, {size}) AS i CREATE (:A {{e: [1, 2]}})-[:R]->(:B {{e: [1, 2, 3]}})",
    )


def warnings_of(graph: Graph, clauses: str, policy=NEVER, **options) -> list[str]:
    transaction = graph.fork().transaction(**options)
    transaction.code_generation = policy
    prepared = graph.engine.prepare(f"MATCH (a:A)-[r]->(b) {clauses}")
    found = transaction.run(prepared, {"v": [1.0, 2.0, 3.0]}).notifications
    return [each.description for each in found if each.code == "Schema.VectorNotIndexed"]


@pytest.mark.parametrize(
    ("clauses", "indexes"),
    [
        ("CREATE (:A {e: $v})", ["nodes"]),
        ("MERGE (:A {e: $v})", ["nodes"]),
        ("SET a.e = $v, r += {e: $v}", ["nodes", "steps"]),
        ("SET a.e = vector($v, 3, FLOAT32)", ["nodes"]),
        ("CALL db.create.setNodeVectorProperty(a, 'e', $v)", ["nodes"]),
        ("CREATE (a)-[:R {e: $v}]->(b)", ["steps"]),
        ("SET b:A", ["nodes"]),
        ("CALL (a) { SET a.e = $v } IN TRANSACTIONS OF 7 ROWS", ["nodes"]),
        ("SET a.e = [3, 4], a.other = $v, b.e = [1], r.e = null", []),
        ("SET a.e = $v SET a.e = [3, 4]", []),
        ("SET a.e = $v REMOVE a:A", []),
        ("SET a.e = $v, r.e = $v DETACH DELETE a", []),
    ],
)
def test_a_vector_of_the_wrong_length_is_warned_of(clauses: str, indexes: list[str]) -> None:
    for graph in (graph_of(1), graph_of(40)):
        for policy, shared in ((NEVER, False), (ALWAYS, False), (ALWAYS, True)):
            found = warnings_of(graph, clauses, policy, shared=shared)
            assert sorted(text.split("'")[1] for text in found) == indexes
            assert all("length 3" in text and "length 2" in text for text in found)


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
@pytest.mark.parametrize(("hidden", "count"), [("e", 0), ("other", 1)])
def test_the_length_of_a_hidden_vector_is_not_told(policy, hidden: str, count: int) -> None:
    graph = graph_of(1)
    given = privileges("ALL") | privileges("READ", labels=["B"], keys=[hidden], denied=True)
    limits = replace(graph.limits, restrictions=restrictions_of(given))
    assert len(warnings_of(graph, "SET b:A", policy, limits=limits)) == count
