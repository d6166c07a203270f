"""A procedure that writes takes its rows in batches, with the outcome of one row after another."""

from random import Random

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph, shown

pytestmark = pytest.mark.extended(needs="generated cases")

# The row has the nodes a, b and c, and the relationship r.
CALLS = [
    "refactor.mergeNodes([a, b]) YIELD node AS out",
    "refactor.mergeNodes([a, b, c], {properties: 'combine', mergeRels: true}) YIELD node AS out",
    "refactor.mergeNodes([a, b], {mergeRels: true, produceSelfRel: false}) YIELD node AS out",
    "refactor.mergeNodes([a, b], {properties: CASE a.v WHEN 1 THEN 'combine' ELSE 'discard' END}) "
    "YIELD node AS out",
    "refactor.mergeRelationships([r]) YIELD rel AS out",
    "refactor.setType(r, 'B') YIELD error AS out",
    "refactor.to(r, c) YIELD output AS out",
    "refactor.invert(r) YIELD output AS out",
    "refactor.cloneNodes([a], true, ['k']) YIELD output AS out",
    "refactor.cloneSubgraph([a, b], [], {skipProperties: ['k']}) YIELD error AS out",
    "refactor.extractNode(r, ['E'], 'OUT', 'IN') YIELD output AS out",
    "refactor.collapseNode(id(a), 'B') YIELD error AS out",
    "refactor.normalizeAsBoolean(a, 'v', [1], [2]) WITH 1 AS out",
    "nodes.delete([id(a), b], 1) YIELD value AS out",
    "nodes.link([a, b], 'A', {avoidDuplicates: true}) WITH 1 AS out",
    "create.setLabels(id(a), [['N', 'S'], ['T'], ['N']][id(b) % 3]) YIELD node AS out",
    "create.relationship(a, 'A', r, b) YIELD rel AS out",
    "merge.node(['M'], {m: id(a) / 2}, {}, {seen: id(b)}) YIELD node AS out",
    "atomic.add(a, 'k', 1000) YIELD newValue AS out",
    "atomic.concat(r, 'w', '!') YIELD newValue AS out",
    "convert.setJsonProperty(a, 'json', [id(b)]) WITH 1 AS out",
]
ROWS = (
    "UNWIND $rows AS row MATCH (a {k: row[0]}), (b {k: row[1]}), (c {k: row[2]}), "
    "()-[r {w: row[3]}]->() CALL apoc."
)
RULES = [
    "CREATE CONSTRAINT FOR (n:S) REQUIRE n.k IS UNIQUE",
    "CREATE CONSTRAINT FOR (n:T) REQUIRE n.v IS :: INTEGER",
    "CREATE CONSTRAINT FOR ()-[r:A]-() REQUIRE r.w IS :: INTEGER",
]
DENIALS = [
    privileges("READ", labels=["S"], types=["B"], keys=["v"], denied=True),
    privileges("TRAVERSE", labels=[], types=["B"], denied=True),
    privileges("DELETE", labels=["T"], types=[], denied=True)
    | privileges("SET PROPERTY", labels=["S"], types=[], keys=["v"], denied=True)
    | privileges("CREATE", labels=[], types=["B"], denied=True),
]


def built(nodes, links):
    graph = Graph()
    graph.run("UNWIND $all AS n CREATE (:N:$(n[1]) {k: n[0], v: n[2]})", all=nodes)
    graph.run(
        "UNWIND $all AS r MATCH (a {k: r[1]}), (b {k: r[2]}) "
        "CREATE (a)-[:$(r[3]) {w: r[0], v: r[4]}]->(b)",
        all=links,
    )
    return graph


def outcome(graph, text, rows, denial=None):
    """The rows, the counters and the graph with its ids, from which triggers get their events."""
    graph = graph.fork()
    limits = replace(
        graph.limits, restrictions=denial and restrictions_of(privileges("ALL") | denial)
    )
    transaction = graph.transaction(limits=limits, shared=True)
    try:
        result = transaction.run(graph.engine.prepare(text), {"rows": rows})
        answer = shown(result.rows()), result.counters
    except GraphError as error:
        return error.code, error.message
    graph.root = stored_root(transaction.root)
    nodes = graph.run("MATCH (n) RETURN id(n), apoc.coll.sort(labels(n)), properties(n)")
    links = graph.run("MATCH (a)-[r]->(b) RETURN id(r), id(a), id(b), type(r), properties(r)")
    return answer, sorted(map(shown, nodes)), sorted(map(shown, links))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("call", CALLS)
def test_a_batch_equals_its_rows_in_turn(call):
    rng = Random(call)
    text = f"{ROWS}{call} RETURN out IS NULL, CASE WHEN out IS :: STRING | INTEGER "
    text += "THEN out END"
    for _ in range(6):
        keys = range(rng.choice([6, 30]))
        nodes = [[k, rng.choice("NNST"), rng.choice([None, 1, 2])] for k in keys]
        links = [
            [w, *rng.choices(keys, k=2), rng.choice("AAB"), rng.choice([None, 1])] for w in keys
        ]
        graph = built(nodes, links)
        for rule in rng.sample(RULES, rng.randint(0, 2)):
            graph.run(rule)
        rows = [rng.choices(keys, k=4) for _ in range(rng.randint(2, 6))]
        denial = rng.choice([None, None, None, *DENIALS])
        wanted = outcome(graph, f"CYPHER optimizer=off {text}", rows, denial)
        assert outcome(graph, text, rows, denial) == wanted, (nodes, links, rows)


@pytest.mark.parametrize("call", [call for call in CALLS if "CASE" not in call])
def test_rows_that_do_not_overlap_leave_few_steps(call):
    nodes = [[k, "N", 1] for k in range(160)]
    ends = [(0, 1), (3, 0), (3, 1), (2, 3)]
    links = [
        [k + at, k + a, k + b, "A", 1] for k in range(0, 160, 4) for at, (a, b) in enumerate(ends)
    ]
    graph = built(nodes, links)
    graph.run(
        f"{ROWS}{call} RETURN count(out)", rows=[[k, k + 1, k + 2, k] for k in range(0, 160, 4)]
    )
    assert 0 < len(graph.log[-1].steps) < 12


@pytest.mark.sampled(1)
@pytest.mark.parametrize("mode", ["combine", "discard", "overwrite"])
def test_a_merge_of_many_nodes_equals_merges_of_pairs_in_turn(mode):
    rng = Random(mode)
    text = (
        "UNWIND $lists AS keys WITH COLLECT { UNWIND keys AS k MATCH (n {k: k}) RETURN n } AS ns "
        "CALL apoc.refactor.mergeNodes(ns, $config) YIELD node RETURN 1"
    )
    listing = "MATCH (a)-[r]->(b) RETURN id(a), id(b), type(r), r.w"
    for _ in range(8):
        links = [[w, *rng.choices(range(5), k=2), rng.choice("AAAB"), 1] for w in range(20)]
        whole = built([[k, "N", 1] for k in range(5)], links)
        in_turn = whole.fork()
        first, *others = rng.sample(range(5), 4)
        config = {"properties": mode, "mergeRels": True, "preserveExistingSelfRels": False}
        whole.run(text, lists=[[first, *others]], config=config)
        in_turn.run(text, lists=[[first, other] for other in others], config=config)
        assert sorted(map(shown, whole.run(listing))) == sorted(map(shown, in_turn.run(listing)))


def test_the_first_row_that_fails_gives_the_error():
    graph = built(
        [[0, "S", 1], [1, "N", 2], [2, "N", 1], [3, "T", 2], [4, "N", 1]], [[0, 4, 4, "A", 1]]
    )
    text = ROWS + "refactor.mergeNodes([a, b], {properties: row[4]}) YIELD node RETURN 1"
    rows = [[0, 1, 0, 0, "overwrite"], [2, 3, 0, 0, "overwrite"], [4, 4, 0, 0, "unknown"]]
    for first, message in enumerate(["Setting the property", "Deleting a node", "no way to merge"]):
        assert message in outcome(graph, text, rows[first:], DENIALS[2])[1]
