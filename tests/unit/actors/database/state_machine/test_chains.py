"""Autocommit writes that a leader chains give what they give one after the other."""

from random import Random

import pytest
from little_cluster import GATEWAY, LittleCluster
from reader_cluster import rows_of

from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine.commit import intake
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.property_conditions import PropertyCondition, operand_of
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.engine import Engine
from rayft.graph.storage.digest import digest
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="generated cases")

_SCHEMA = (
    "CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE",
    "CREATE INDEX FOR (n:Tag) ON (n.name)",
)
_DATA = (
    "UNWIND range(1, 6) AS i CREATE (:User {id: i, name: 'user ' + toString(i), age: i * 10 % 7})",
    "MATCH (a:User), (b:User) WHERE (a.id * b.id) % 4 = 1 CREATE (a)-[:FOLLOWS {w: a.id}]->(b)",
    "UNWIND ['x', 'y', 'x'] AS name CREATE (:Tag {name: name})",
)
_WRITES = [
    "CREATE (:User {id: $id, name: $name})",
    "CREATE (n:Temp {id: $id, name: $name}) RETURN n",
    "CREATE (a:Temp {id: $id})-[r:T {k: $k}]->(b:Temp) RETURN id(a), id(r), id(b)",
    "MATCH (a:User {id: $id}), (b:User {id: $k}) CREATE (a)-[r:LIKES]->(b) RETURN id(r), a.name",
    "MATCH (a:User {id: $id}) CREATE (a)-[:POSTED]->(p:Post {name: $name})",
    "MATCH (a:User {id: $id}) CREATE (:User {id: $k, name: a.name})",
    "MATCH (a:User {id: $id})-[:FOLLOWS]->(b) CREATE (a)-[:SEES]->(b)",
    "MATCH (a:User {id: $id})-[:FOLLOWS]->(b) CREATE (b)-[:FOLLOWS]->(:Temp)",
    "MATCH (n:User {id: $id}) SET n.property = $k",
    "MATCH (n:User {id: $id}) SET n.age = n.age + $k",
    "MATCH (n:User {id: $id}) SET n.age = n.age + $k RETURN n.age",
    "MATCH (n:User {id: $id}) SET n.name = $name, n.k = $k",
    "MATCH (n:User {id: $id}) SET n.id = $k",
    "MATCH (n:User {id: $id}) WHERE n.age > 1 SET n.age = $k",
    "MATCH (n:User {id: $id}) SET n += {k: $k}",
    "MATCH (n:User {id: $id}) SET n.gone = null, n.age = null",
    "MATCH (n:User {id: $id}) WITH n, size(keys(n)) AS c SET n.c = c",
    "MATCH (n:User {id: $id}) WITH n, size([v IN values(n) WHERE v = $k]) AS c SET n.age = c + 2",
    "MERGE (n:User {id: $id}) ON CREATE SET n.name = $name ON MATCH SET n.k = coalesce(n.k, 0) + 1",
    "MERGE (n:Tag {name: $name})",
    "MERGE (n:Tag {name: $name}) RETURN id(n)",
    "MATCH (a:User {id: $id}), (b:User {id: $k}) MERGE (a)-[:LIKES]->(b)",
    "MATCH (n:User {id: $id}) DETACH DELETE n",
    "CREATE (:Temp {v: 10 / $k})",
    "UNWIND [$id, $k] AS x CALL (x) { CREATE (:Temp {v: x}) }",
    "FOREACH (x IN [$id, $k] | MERGE (n:User {id: x}) SET n.k = $k)",
    "MATCH (n:User {id: $id}) FOREACH (x IN range(1, $k) | CREATE (n)-[:LIKES]->(:Temp {v: x}))",
    "CREATE (:Temp {v: 1}) WITH 1 AS one MATCH (t:Temp) RETURN count(t)",
    "CREATE (n:Temp&$([$name, 'User'][$k % 2]))-[r:$($name) {k: $k}]->(m) RETURN id(n), id(r)",
    "MATCH (a:User {id: $id}) CREATE (a)-[:$($name)]->(:$($name) {k: $k})",
    "MATCH (a:User {id: $id})-[:FOLLOWS]->(b) CREATE (a)-[:$($name)]->(b)",
    "MATCH (n:User {id: $id}) SET n:$($name), n[$name] = $k REMOVE n[$name + 'y']",
    "MERGE (n:$($name) {id: $id}) ON MATCH SET n.k = coalesce(n.k, 0) + 1",
]
_REQUIRED = "CREATE CONSTRAINT FOR (n:Needy) REQUIRE n.p IS NOT NULL"
_NEEDY = ["CREATE (:Needy {p: 1})", "CREATE (:Needy)", "MATCH (n:Needy) SET n.p = $k"]
_CONTENTS = (
    "MATCH (n) RETURN labels(n), properties(n)",
    "MATCH (a)-[r]->(b) RETURN a.id, type(r), properties(r), b.id",
)


def outcomes(schema, batches):
    """The error or the counters of each statement, and the graph at the end."""
    cluster, found = LittleCluster(2), []
    for text in (*schema, *_DATA):
        cluster.write(text)
    leader, rng, ids = cluster.leader(), Random(1), iter(range(100, 10_000))
    for texts in batches:
        batch = [
            make_request(
                Autocommit,
                text,
                id=next(ids),
                term=leader.core.term,
                parameters={
                    "id": rng.randrange(9),
                    "k": rng.randrange(4),
                    "name": rng.choice("xy"),
                },
            )
            for text in texts
        ]
        leader.assembly.dispatcher.submit(GATEWAY, batch)
        for reply in (cluster.answer(request.id) for request in batch):
            if reply.status is Status.DONE:
                found.append((reply.rows, unpack(reply.tail[4:-2], 0, RESULTS)[0].get("stats")))
            else:
                found.append(reply.head)
    cluster.pass_time(1.0)
    assert len({digest(server.view()) for server in cluster.servers.values()}) == 1
    return found, [sorted(rows_of(cluster.write(text)), key=repr) for text in _CONTENTS]


@pytest.mark.slow
@pytest.mark.parametrize("schema", [_SCHEMA, (*_SCHEMA, _REQUIRED)], ids=["plain", "required"])
def test_a_chain_equals_its_statements_one_by_one(monkeypatch, schema):
    lengths = []
    chain = intake.Intake._run_as_chain
    rng = Random(2)
    monkeypatch.setattr(Engine, "code_generation", ALWAYS)
    monkeypatch.setattr(
        intake.Intake, "_run_as_chain", lambda *a: lengths.append(chain(*a)) or lengths[-1]
    )
    batches = [_NEEDY, *([text] * 3 for text in _WRITES)]
    batches += [rng.choices(_WRITES + _NEEDY, k=6) for _ in range(15)]
    chained = outcomes(schema, batches)
    assert sum(length > 1 for length in lengths) > len(batches) / 3
    monkeypatch.setattr(intake, "CHAINED_MAX", 1)
    assert chained == outcomes(schema, batches)


def test_a_chain_of_restricted_users_shows_none_of_them_another_ones_hidden_writes(monkeypatch):
    (no_user,) = privileges("TRAVERSE", labels=["User"], types=(), denied=True)
    is_old = PropertyCondition("age", ">", operand_of(3), negated=False)
    everything = privileges("ALL")
    users = (
        restrictions_of(everything, conditional={(no_user, is_old)}),
        restrictions_of(everything | privileges("READ", keys=["k"], denied=True)),
        restrictions_of(everything | privileges("TRAVERSE", labels=["Tag"], denied=True, types=())),
        restrictions_of(everything | privileges("SET PROPERTY", labels=["x"], denied=True)),
        None,
    )
    chains = []
    chain = intake.Intake._run_as_chain
    context_of = Executor.context_of

    def user_of(request):
        """The user changes after nine requests, and so also within a batch."""
        return users[request.id // 9 % len(users)] if 100 <= request.id < 100 + count else None

    def restricted_context(executor, transaction):
        return context_of(executor, transaction).limited(restrictions=user_of(transaction.request))

    def noted_chain(self, contexts):
        chains.append((length := chain(self, contexts), user_of(contexts[0].request)))
        return length

    texts = [
        "MATCH (n:User {id: $k}) SET n.age = $id RETURN n.name",
        "MATCH (n:User {id: $k}) SET n.k = coalesce(n.k, 0) + 1 RETURN n.k",
        "MATCH (n:User {id: $k}) SET n.property = n.age RETURN n.property",
        "MERGE (n:Tag {name: $name})",
        "MERGE (n:User {id: $id}) SET n.name = $name",
        "MATCH (n:User {id: $k}) SET n.name = $name, n:x",
    ]
    batches = [[text] * 6 for text in texts for _ in range(7)]
    count = sum(map(len, batches))
    monkeypatch.setattr(Engine, "code_generation", ALWAYS)
    monkeypatch.setattr(Executor, "context_of", restricted_context)
    monkeypatch.setattr(intake.Intake, "_run_as_chain", noted_chain)
    chained = outcomes(_SCHEMA, batches)
    assert {user for length, user in chains if length > 1} == set(users)
    monkeypatch.setattr(intake, "CHAINED_MAX", 1)
    assert chained == outcomes(_SCHEMA, batches)
