"""A write that does not disturb a statement's read set does not change what the statement does."""

from random import Random
from typing import Any

import pytest

from rayft.graph.engine import Engine, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.transactions.read_set import read_set_of
from tests.unit.graph.engine_support import all_ids

pytestmark = [
    pytest.mark.extended(needs="generated cases"),
    pytest.mark.randomized,
    pytest.mark.fixed_ids,
]

ENGINE = Engine()
GRAPH = """
UNWIND range(0, 3) AS i CREATE (:A {id: i, x: i})-[:K {w: i}]->(:B {id: i, x: i})
"""
ROWS = {"rows": [{"a": 1, "b": 1}, {"a": 2.0, "b": 1}, {"a": 4, "b": 5}]}
LINK = (
    "MERGE (a:A {id: r.a}) SET a.x = a.x + 1 WITH a, r MATCH (b:B {id: r.b}) "
    "MERGE (a)-[k:K]->(b) SET k.w = k.w + b.x"
)
STATEMENTS = [
    LINK,
    "MATCH (:A {id: r.a})-[k]-(:B {id: r.b}) SET k.w = k.w + 1",
    "MATCH (a:A) WHERE a.id = r.a DETACH DELETE a",
    "MATCH (a:A) WHERE a.id = r.a OR a.x = 3 SET a.x = -1",
    "MATCH (a:A {id: r.a}) MATCH (a)-[:K]->(b) SET b.x = b.x + 1",
    "MATCH (a:A {id: r.a}) WITH {a: a.x + 1} AS r MATCH (a:B {id: r.a}) SET a.x = a.x + 1",
    "MATCH (a:A {id: r.a}) WITH r MATCH (a) SET a.x = a.x + 1",
    "MATCH (a:A {id: r.a}) SET a.x = COUNT { (a)--() }",
    "MATCH (a:A {id: r.a})-[:K*1..2]-(:B {id: r.b}) SET a.x = a.x + 1",
]
# They find nodes by ``x`` as well, so that they reach those that an earlier one has created.
WRITES = [
    "CREATE (:{0} {{id: $i, x: $j}})",
    "CREATE ({{id: $i, x: $j}})",
    "MATCH (n:{0} {{x: $i}}) SET n.id = $j",
    "MATCH (n:{0} {{id: $i}}) SET n.x = $j",
    "MATCH (n {{x: $i}}) SET n:{0}",
    "MATCH (n {{id: $i}}) REMOVE n:{0}",
    "MATCH (n:{0} {{id: $i}}) DETACH DELETE n",
    "MATCH (a:A {{id: $i}}), (b:{0} {{id: $j}}) CREATE (a)-[:K {{w: 7}}]->(b)",
    "MATCH (:{0} {{id: $i}})-[k]-() SET k.w = $j",
    "MATCH (:{0} {{id: $i}})-[k]-() DELETE k",
]


def run(root: Root, text: str, first_id: int, **parameters: Any) -> WriteSet:
    work = Transaction(ENGINE, root, IdAllocator(first_id, first_id), now=0, random=Random(0))
    work.run(ENGINE.prepare(text), parameters)
    assert work.root is root
    return work.write_set


def contents(root: Root) -> list[Any]:
    nodes = root.nodes(all_ids(root.scan_nodes))
    links = root.relationships(all_ids(root.scan_relationships))
    return [(sorted(n.labels), n.properties) for n in nodes] + [k.properties for k in links]


@pytest.mark.sampled(3)
@pytest.mark.parametrize("statement", STATEMENTS)
def test_writes_that_pass_leave_the_outcome_as_it_was(statement: str) -> None:
    rng, text = Random(statement), "UNWIND $rows AS r " + statement
    run(start := Root.empty(), GRAPH, 0)
    reads, early = read_set_of(ENGINE.prepare(text), ROWS), run(start.fork(), text, 3_000, **ROWS)
    for _ in range(6):
        head = start
        for number in range(1, 20):
            write, after = rng.choice(WRITES).format(rng.choice("AB")), head.fork()
            changes = run(after, write, 100 * number, i=rng.randrange(6), j=rng.randrange(6))
            if not reads.is_disturbed_by(changes, start):
                head = after
        run(serial := head.fork(), text, 3_000, **ROWS)
        (concurrent := head.fork()).apply(early)
        assert contents(concurrent) == contents(serial)


@pytest.mark.parametrize(
    ("write", "disturbs"),
    [
        ("CREATE (:A {id: 9})-[:K]->(:B {id: 4})", False),
        ("CREATE (:A {id: 4.0})", True),
        ("CREATE (a:A) SET a.id = 4", True),
        ("MATCH (a:A {id: 0}) SET a.id = 4", True),
        ("MATCH (b:B {id: 0}) SET b.id = 4", False),
        ("MATCH (a:A {id: 2}) SET a.x = 9", True),
        ("MATCH (a:A {id: 2}) SET a.other = 9", False),
        ("MATCH (b:B {id: 2}) DETACH DELETE b", False),
        ("MATCH (b:B {id: 2}) SET b:A", True),
        ("MATCH (a:A {id: 2}), (b:B {id: 1}) CREATE (a)-[:K]->(b)", True),
        ("MATCH (a:A {id: 2}), (b:B {id: 1}) CREATE (a)-[:L]->(b)", False),
        ("MATCH (a:A {id: 2}), (b:B {id: 3}) CREATE (a)-[:K]->(b)", False),
        ("MATCH (:A {id: 1})-[k]->() DELETE k", True),
    ],
)
def test_a_batch_is_disturbed_only_at_the_keys_in_its_rows(write: str, disturbs: bool) -> None:
    run(start := Root.empty(), GRAPH, 0)
    reads = read_set_of(ENGINE.prepare("UNWIND $rows AS r " + LINK), ROWS)
    assert reads.is_disturbed_by(run(start.fork(), write, 100), start) == disturbs
