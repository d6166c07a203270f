"""Merges of nodes whose rows share nodes."""

from random import Random

import pytest

from tests.unit.graph.engine_support import Graph, shown

PAIRS = "UNWIND $pairs AS pair MATCH (a:P {id: pair[0]}), (b:P {id: pair[1]}) "
KEYED = "CALL rayft.refactor.mergeNodes([a, b]) YIELD node "
OF_APOC = "CALL apoc.refactor.mergeNodes([a, b], {properties: 'discard'}) YIELD node "


def people(count: int) -> Graph:
    """Nodes with the ids 0 to ``count``, each with a relationship to one node of another label."""
    graph = Graph("CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE")
    graph.run(
        "CREATE (c:City) WITH c UNWIND range(0, $count) AS id CREATE (:P {id: id})-[:IN]->(c)",
        count=count,
    )
    return graph


@pytest.mark.parametrize("call", [KEYED, OF_APOC], ids=["rayft", "apoc"])
@pytest.mark.parametrize("pairs", [[[2, 3], [1, 2]], [[1, 2], [2, 3]], [[1, 2], [1, 3]]], ids=str)
def test_each_row_yields_the_surviving_node(call, pairs):
    graph = people(3)
    assert graph.column(f"{PAIRS}{call}SET node.seen = true RETURN node.id", pairs=pairs) == [1, 1]
    left = graph.run("MATCH (p:P) RETURN p.id, p.seen, COUNT { (p)-->() } ORDER BY p.id")
    assert left == [(0, None, 1), (1, True, 3)]


@pytest.mark.parametrize("call", [KEYED, OF_APOC], ids=["rayft", "apoc"])
@pytest.mark.parametrize(
    "form",
    [
        "OPTIONAL %s",
        "CALL (a, b) { %s RETURN node }",
        "CALL (a, b) { %s SET node.seen = true RETURN node AS kept } WITH kept AS node",
        "CALL (a, b) { OPTIONAL %s RETURN node }",
    ],
)
def test_the_rows_of_a_subquery_may_share_nodes(call, form):
    for prefix in ("", "CYPHER optimizer=off "):
        for pairs in ([[2, 3], [1, 2]], [[1, 2], [2, 3]]):
            graph = people(3)
            assert graph.column(f"{prefix}{PAIRS}{form % call} RETURN node.id", pairs=pairs) == [
                1,
                1,
            ]
            left = graph.run("MATCH (p:P) RETURN p.id, COUNT { (p)-->() } ORDER BY p.id")
            assert left == [(0, 1), (1, 3)]


def test_a_subquery_can_return_the_node_that_it_has_merged_away():
    graph = people(3)
    ids = graph.column("MATCH (p:P) RETURN id(p) ORDER BY p.id")
    text = f"{PAIRS}CALL (a, b) {{ {KEYED}RETURN node, b AS gone }} RETURN id(node), id(gone)"
    assert graph.run(text, pairs=[[2, 3], [1, 2]]) == [(ids[1], ids[3]), (ids[1], ids[2])]


def test_an_optional_merge_of_no_nodes_yields_null():
    call = "CALL rayft.refactor.mergeNodes([n IN [a, b] WHERE pair[0] > 0]) YIELD node"
    text = f"{PAIRS}OPTIONAL {call} RETURN node.id"
    assert people(3).column(text, pairs=[[0, 0], [2, 3], [1, 2]]) == [None, 1, 1]


@pytest.mark.parametrize("shape", ["star", "chain", "backwards"])
def test_each_relationship_moves_once_and_the_keys_are_written_once(shape):
    count = 60
    pairs = [
        {"star": [0, k + 1], "chain": [k, k + 1], "backwards": [k + 1, k]}[shape]
        for k in range(count)
    ]
    graph = people(count)
    counters = graph.result(f"{PAIRS}{KEYED}RETURN count(node)", {"pairs": pairs}).counters
    assert counters.relationships_created == counters.nodes_deleted == count
    assert counters.properties_set <= 2


def test_the_arguments_may_read_nodes_that_earlier_rows_merge_away():
    graph = people(3)
    call = "CALL rayft.refactor.mergeNodes(CASE WHEN a.id < b.id THEN [a, b] ELSE [b, a] END) "
    assert graph.column(f"{PAIRS}{call}YIELD node RETURN node.id", pairs=[[2, 1], [3, 2]]) == [1, 1]


@pytest.mark.parametrize("seed", range(8))
def test_one_call_equals_a_statement_for_each_pair(seed):
    rng = Random(seed)
    whole = people(8)
    rows = [[k, rng.choice([None, k]), rng.choice([None, k]), rng.randrange(9)] for k in range(9)]
    whole.run(
        "UNWIND $rows AS row MATCH (p:P {id: row[0]}), (q:P {id: row[3]}) "
        "SET p.x = row[1], p.y = row[2] CREATE (p)-[:KNOWS {of: row[0]}]->(q)",
        rows=rows,
    )
    in_turn = whole.fork()
    pairs = [rng.sample(range(9), 2) for _ in range(6)]
    whole.run(f"{PAIRS}{KEYED}RETURN 1", pairs=pairs)
    survivors = list(range(9))
    for pair in pairs:
        first, other = (survivors[id] for id in pair)
        in_turn.run(f"{PAIRS}{KEYED}RETURN 1", pairs=[[first, other]])
        survivors = [first if one == other else one for one in survivors]
    for listing in (
        "MATCH (n:P) RETURN id(n), apoc.coll.sort(labels(n)), n.id, n.x, n.y, n.rayftRows",
        "MATCH (a)-[r]->(b) RETURN id(a), id(b), type(r), r.of",
    ):
        assert sorted(map(shown, whole.run(listing))) == sorted(map(shown, in_turn.run(listing)))
