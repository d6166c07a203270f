"""Procedures that rewrite entities lose nothing on the side. The answers are those of APOC 5.26."""

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.errors import GraphError
from rayft.graph.library.apoc.procedures import APOC_PROCEDURES
from tests.unit.graph.engine_support import Graph

CHAIN = "CREATE (:N {i: 1})-[:A {x: 1}]->(:N {i: 2})-[:B {x: 2}]->(:N {i: 3})-[:C]->(:N {i: 4})"
MEETING = CHAIN.replace("-[:B {x: 2}]->", "<-[:B {x: 2}]-").replace("-[:C]->", "<-[:C]-")
UNCHANGED = [(1, "A", 1, 2), (2, "B", 2, 3), (3, "C", None, 4)]


def links(graph: Graph) -> list[tuple[object, ...]]:
    return graph.run("MATCH (a)-[r]->(b) RETURN a.i, type(r), r.x, b.i ORDER BY a.i, type(r), b.i")


@pytest.mark.parametrize("ends", [(1, 4), (4, 1)])
@pytest.mark.parametrize(
    ("script", "removed", "strategy", "wanted"),
    [
        (CHAIN, [2], "incoming", [(1, "A", 1, 3), (3, "C", None, 4)]),
        (CHAIN, [2], "outgoing", [(1, "B", 2, 3), (3, "C", None, 4)]),
        (CHAIN, [3, 2], "merge", [(1, "A_B_C", [1, 2], 4)]),
        (CHAIN, [1, 2], "incoming", [(3, "C", None, 4)]),
        (CHAIN, [2, 7], "incoming", UNCHANGED),
        (MEETING, [2], "incoming", [(4, "C", None, 3)]),
        (MEETING, [3], "outgoing", [(1, "A", 1, 2), (4, "B", 2, 2)]),
        (MEETING, [3, 2], "merge", []),
    ],
)
def test_reconnecting_follows_the_relationships_and_not_the_path(
    script: str, ends: tuple[int, int], removed: list[int], strategy: str, wanted: list[object]
) -> None:
    graph = Graph(script, "CREATE (:N {i: 7})")
    graph.run(
        "UNWIND $removed AS i MATCH (n {i: i}) WITH collect(n) AS nodes "
        "MATCH p = ({i: $ends[0]})-[*3]-({i: $ends[1]}) "
        "CALL apoc.refactor.deleteAndReconnect(p, nodes, {relationshipSelectionStrategy: $how}) "
        "YIELD relationships RETURN relationships",
        removed=removed,
        ends=list(ends),
        how=strategy,
    )
    assert links(graph) == wanted


@pytest.mark.parametrize("outgoing", [True, False])
def test_values_that_differ_from_their_category_stay_with_their_nodes(outgoing: bool) -> None:
    graph = Graph(
        "CREATE (:P {i: 1, c: 'x', k: 1, m: 5}), (:P {i: 2, c: 'x', k: 2, m: 5}), "
        "(:P {i: 3, c: 'x', k: 1.0, q: 6}), (p:P {i: 4, c: 'w', k: 8, m: 1}), "
        f"(c:C {{name: 'w', k: 7}}), {'(p)-[:IN]->(c)' if outgoing else '(p)<-[:IN]-(c)'}"
    )
    graph.run(
        f"CALL apoc.refactor.categorize('c', 'IN', {outgoing}, 'C', 'name', ['k', 'm', 'q'], 9)"
    )
    shared = {"name": "x", "k": 1, "m": 5, "q": 6}
    assert graph.run("MATCH (p:P)--(c:C) RETURN properties(p), properties(c) ORDER BY p.i") == [
        ({"i": 1}, shared),
        ({"i": 2, "k": 2}, shared),
        ({"i": 3, "k": 1.0}, shared),
        ({"i": 4, "k": 8}, {"name": "w", "k": 7, "m": 1}),
    ]


THREE = "MATCH (a {i: 1})-[r]->(b)-[s]->(c) CALL apoc."


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("refactor.mergeNodes([a, b], {properties: 'COMBINE'}) YIELD node", "use combine"),
        ("refactor.rename.type('A', '') YIELD total", "must not be empty"),
        ("create.setProperties(a, ['u', 'v'], [1]) YIELD node", "as many values as keys"),
    ],
)
def test_arguments_that_would_lose_values_are_refused(call: str, message: str) -> None:
    assert message in Graph(CHAIN).error(f"{THREE}{call} RETURN 1").message


@pytest.mark.parametrize("type", ["", None])
def test_a_missing_type_is_an_error_of_its_row(type: str | None) -> None:
    graph = Graph(CHAIN)
    text = f"{THREE}refactor.setType(r, $type) YIELD output, error RETURN output, error IS NULL"
    assert graph.run(text, type=type) == [(None, False)]
    assert links(graph) == UNCHANGED


def test_a_key_comes_before_a_pattern() -> None:
    modes = "{properties: {`i.*`: 'discard', i: 'combine'}}"
    text = f"{THREE}refactor.mergeNodes([a, b], {modes}) YIELD node RETURN node.i"
    assert Graph(CHAIN).value(text) == [1, 2]


def test_a_subgraph_has_only_the_relationships_between_its_nodes() -> None:
    graph = Graph(CHAIN)
    graph.run(
        f"{THREE}refactor.cloneSubgraph([a], [], {{standinNodes: [[b, c]]}}) YIELD input FINISH"
    )
    assert links(graph) == UNCHANGED


def test_a_copy_that_breaks_a_constraint_is_an_error_of_its_row() -> None:
    graph = Graph(CHAIN, "CREATE CONSTRAINT FOR (n:U) REQUIRE n.i IS UNIQUE")
    graph.run("MATCH (n {i: 1}) SET n:U")
    text = f"{THREE}refactor.cloneSubgraph([a, b]) YIELD error RETURN error IS NULL"
    assert graph.column(text) == [False, True]


# The property ``secret`` is hidden on relationships of the type A, and on nodes with the label S.
RESTRICTIONS = restrictions_of(
    privileges("ALL") | privileges("READ", labels=["S"], types=["A"], keys=["secret"], denied=True)
)
ON_LINK = "MATCH ()-[r:A]->() SET r.secret = 9"
ON_MIDDLE = "MATCH (n {i: 2}) SET n:S, n.secret = 9"
PARALLEL = "MATCH (a {i: 1}), (b {i: 2}) CREATE (a)-[:D {secret: 0}]->(b)"
PAIR = "MATCH ()-[r:A]->(), ()-[d:D]->() CALL apoc."
REWRITES = [
    ([], ON_LINK, f"{THREE}refactor.rename.type('A', 'Z')"),
    ([], ON_LINK, f"{THREE}refactor.rename.typeProperty('x', 'secret', [r])"),
    ([], ON_LINK, f"{THREE}refactor.setType(r, 'Z')"),
    ([], ON_LINK, f"{THREE}refactor.to(r, c)"),
    ([], ON_LINK, f"{THREE}refactor.from(r, c)"),
    ([], ON_LINK, f"{THREE}refactor.invert(r)"),
    ([], ON_LINK, f"{THREE}refactor.extractNode(r, ['E'], 'OUT', 'IN')"),
    ([], ON_LINK, f"{THREE}refactor.collapseNode(b, 'Z')"),
    ([], ON_LINK, f"{THREE}refactor.mergeNodes([c, b])"),
    ([], ON_LINK, "MATCH p = ({i: 1})-->(b)-->() CALL apoc.refactor.deleteAndReconnect(p, [b])"),
    ([], ON_LINK, "MATCH ()-[r:A]->() CALL refactor.invert(r)"),
    ([PARALLEL], ON_LINK, f"{PAIR}refactor.mergeRelationships([d, r])"),
    ([PARALLEL], ON_LINK, f"{PAIR}refactor.mergeRelationships([r, d], {{properties: 'discard'}})"),
    ([], ON_MIDDLE, f"{THREE}refactor.collapseNode(b, 'Z')"),
    ([], ON_MIDDLE, f"{THREE}refactor.mergeNodes([a, b])"),
    ([], ON_MIDDLE, f"{THREE}refactor.rename.nodeProperty('i', 'secret')"),
    (
        ["MATCH (n {i: 1}) SET n.secret = 0"],
        ON_MIDDLE,
        f"{THREE}refactor.mergeNodes([b, a], {{properties: 'discard'}})",
    ),
    (
        ["MATCH (n {i: 1}) SET n.of = 2, n.secret = 0"],
        ON_MIDDLE,
        "CALL apoc.refactor.categorize('of', 'IN', true, 'S', 'i', ['secret'], 9)",
    ),
]


def run_restricted(graph: Graph, text: str) -> None:
    """Run a statement that ends with a call, and commit it."""
    limits = replace(graph.limits, restrictions=RESTRICTIONS)
    transaction = graph.transaction(limits=limits, shared=True)
    name = text.rpartition("CALL ")[2].partition("(")[0]
    columns = APOC_PROCEDURES[name if name.startswith("apoc.") else f"apoc.{name}"].columns
    text += f" YIELD {columns[0]} AS output RETURN output" if columns else " FINISH"
    transaction.run(graph.engine.prepare(text)).rows()
    graph.root = stored_root(transaction.root)


@pytest.mark.parametrize(("scripts", "hiding", "text"), REWRITES)
def test_a_rewrite_is_refused_only_if_it_would_destroy_a_hidden_value(
    scripts: list[str], hiding: str, text: str
) -> None:
    graph = Graph(CHAIN, *scripts, hiding)
    before = graph.digest()
    with pytest.raises(GraphError, match="would destroy a property") as refusal:
        run_restricted(graph, text)
    assert refusal.value.code == "Neo.ClientError.Security.Forbidden"
    assert graph.digest() == before
    graph.run(hiding.replace("9", "null"))
    before = graph.digest()
    run_restricted(graph, text)
    assert graph.digest() != before


@pytest.mark.parametrize(
    "call",
    [
        "refactor.mergeNodes([b, c])",
        "refactor.cloneNodes([b], true)",
        "refactor.cloneSubgraph([a, b])",
        "refactor.rename.label('N', 'M')",
        "refactor.rename.nodeProperty('secret', 'open')",
        "refactor.rename.typeProperty('secret', 'open')",
        "refactor.normalizeAsBoolean(b, 'secret', [1], [0])",
        "refactor.categorize('secret', 'IN', true, 'C', 'name', [], 9)",
    ],
)
def test_other_rewrites_leave_hidden_values_where_they_are(call: str) -> None:
    graph = Graph(CHAIN, ON_LINK, ON_MIDDLE)
    run_restricted(graph, THREE + call)
    assert graph.column("MATCH (n) WHERE 9 IN [k IN keys(n) | n[k]] RETURN n.secret") == [9]
    assert graph.column("MATCH ()-[r]->() WHERE 9 IN [k IN keys(r) | r[k]] RETURN r.secret") == [9]
