"""Triggers in the pipeline: their variables, their failures, long writes, and lost leaders."""

from collections import Counter
from functools import partial
from random import Random
from typing import Any

import pytest
from little_cluster import GATEWAY, LittleCluster
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Commit, Request
from rayft.graph.cypher.analysis import expressions
from rayft.graph.cypher.functions.signatures import Signature
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from tests.support.checkers.integrity import check_integrity
from tests.support.make_request import Autocommit, make_request

pytestmark = [
    pytest.mark.extended(needs="whole servers"),
    pytest.mark.randomized,
    pytest.mark.fixed_ids,
]

PHASES = ("BEFORE", "AFTER")
AUDIT = "UNWIND createdVertices AS v CREATE (:Audit {of: v.id})"
AUDITED = "MATCH (a:Audit) RETURN a.of ORDER BY a.of"
STATE = "SHOW TRIGGERS YIELD backlog, failures"
HOOK_FAILED = b"Neo.ClientError.Transaction.TransactionHookFailed"


def rows_of(machine: Any, query: str) -> list[Any]:
    database = machine.replica.database
    reader = machine.executor.binder.context(Request(), database.record).new_transaction(
        database.view()
    )
    found = reader.run(machine.executor.binder.engine(database.record).prepare(query)).rows()
    return [row[0] if len(row) == 1 else tuple(row) for row in found]


class Bench(Machines):
    """A leader and a follower, which must have the same graph whenever a test reads it."""

    def __init__(self, *setup: str) -> None:
        super().__init__(2)
        self.lead(1)
        self.do(*setup)

    def do(self, *queries: str) -> None:
        for query in queries:
            reply = self.reply(self.write(query))
            assert reply.status is Status.DONE, reply.body

    def reply(self, request: Request) -> Reply:
        self.settle()
        return self.leader.take()[request.id]

    def commit(self, *queries: str, serializable: bool = False) -> Request:
        """Run an explicit transaction, and submit its COMMIT."""
        begin = self.request(Begin, serializable=serializable)
        assert self.leader.ask(begin).status is Status.DONE
        for query in queries:
            assert self.run(begin, query).status is Status.DONE
        self.submit(commit := self.request(Commit, transaction=begin.id))
        return commit

    def commit_one_entry(self) -> None:
        self.leader.machine.writer.run_pending()
        for proposal in self.leader.proposals():
            self.append(*proposal.payloads)
        self.feed()

    def rows(self, query: str) -> list[Any]:
        first, second = (server.database.view() for server in self.servers.values())
        assert digest(first) == digest(second) and check_integrity(first).valid
        return rows_of(self.leader.machine, query)


def trigger(phase: str, statement: str, on: str = "() CREATE", name: str = "t") -> str:
    return f"CREATE TRIGGER {name} {on and 'ON'} {on} {phase} COMMIT EXECUTE {statement}"


GRAPH = (
    "CREATE (:P {id: 1, a: 1, b: 2})-[:R {w: 1, x: 2}]->(:P:Old {id: 2})-[:S {w: 7}]->(:Q {id: 3})"
)
CHANGES = (
    "MATCH (p {id: 1})-[r:R]->(o) SET p.a = 5, p.id = 1, p.v = [0.5], r.w = 2, o:New "
    "REMOVE p.b, r.x, o:Old",
    "MATCH (p {id: 1}) SET p.a = date('2020-01-02') CREATE (p)-[:T {w: 4}]->(:N {id: 4})",
    "MATCH (n:N) SET n.later = 1 CREATE (:Passing)",
    "MATCH (n:Q|Passing) SET n.id = 99 DETACH DELETE n",
)
SET = ["1 a 1 2020-01-02", "1 v - 0.5"]
VARIABLES = [
    ("() CREATE", "createdVertices", "[x.id, x.later]", ["4 1"]),
    ("--> CREATE", "createdEdges", "[type(x), x.w]", ["T 4"]),
    (
        "CREATE",
        "createdObjects",
        "[x.event_type, x.vertex.id, x.edge.w]",
        ["created_edge - 4", "created_vertex 4 -"],
    ),
    (
        "() DELETE",
        "deletedVertices",
        "[x.id, labels(x)[0], x:Q, x:P|Q, id(x)]",
        ["3 Q true true 2"],
    ),
    ("--> DELETE", "deletedEdges", "[type(x), x.w, startNode(x).id, endNode(x).id]", ["S 7 2 3"]),
    ("DELETE", "deletedObjects", "[x.event_type]", ["deleted_edge", "deleted_vertex"]),
    ("() UPDATE", "setVertexProperties", "[x.vertex.id, x.key, x.old, ([] + x.new)[0]]", SET),
    ("UPDATE", "removedVertexProperties", "[x.vertex.id, x.key, x.old]", ["1 b 2"]),
    ("--> UPDATE", "setEdgeProperties", "[type(x.edge), x.key, x.old, x.new]", ["R w 1 2"]),
    ("", "removedEdgeProperties", "[type(x.edge), x.key, x.old]", ["R x 2"]),
    ("", "setVertexLabels", "[x.label, x.vertices[0].id]", ["New 2"]),
    ("", "removedVertexLabels", "[x.label, x.vertices[0].id]", ["Old 2"]),
    ("", "updatedEdges", "[x.event_type]", ["removed_edge_property", "set_edge_property"]),
    (
        "() UPDATE",
        "updatedVertices",
        "[x.event_type, coalesce(x.key, x.label)]",
        [
            "removed_vertex_label Old",
            "removed_vertex_property b",
            "set_vertex_label New",
            "set_vertex_property a",
            "set_vertex_property v",
        ],
    ),
    ("UPDATE", "[size(updatedObjects)]", "[x]", ["7"]),
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("phase", PHASES)
def test_the_variables_have_the_net_changes_of_a_transaction(phase: str) -> None:
    bench = Bench(GRAPH)
    text = "coalesce(toStringOrNull(v), '-')"
    for number, (on, variable, values, _) in enumerate(VARIABLES):
        statement = (
            f"WITH 1 AS one UNWIND {variable} AS x CREATE (:Log {{n: {number}, "
            f"text: trim(reduce(s = '', v IN {values} | s + ' ' + {text}))}})"
        )
        bench.do(trigger(phase, statement, on, f"t{number}"))
    assert bench.reply(bench.commit(*CHANGES)).status is Status.DONE
    assert bench.rows("MATCH (l:Log) RETURN l.n, l.text ORDER BY l.n, l.text") == [
        (number, text) for number, (*_, texts) in enumerate(VARIABLES) for text in texts
    ]


@pytest.mark.parametrize("phase", PHASES)
def test_only_its_own_event_fires_a_trigger_and_no_trigger_does(phase: str) -> None:
    bench = Bench(GRAPH)
    events = {"node": "() CREATE", "edge": "--> CREATE", "update": "UPDATE", "any": ""}
    bench.do(*(trigger(phase, f"CREATE (:Log {{by: '{n}'}})", on, n) for n, on in events.items()))
    bench.do("CREATE ()", "MATCH (p {id: 1}) SET p.a = 1", "CREATE INDEX FOR (p:P) ON (p.a)")
    bench.do("MATCH (n:Nothing) DELETE n", "CREATE (n) DELETE n")
    assert bench.rows("MATCH (l:Log) RETURN l.by ORDER BY l.by") == ["any", "node"]


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        (trigger("BEFORE", "UNWIND deletedVertices AS v RETURN v"), b"only createdVertices"),
        (trigger("BEFORE", "RETURN nothing"), b"`nothing` not defined"),
        (trigger("BEFORE", "RETURN $x"), b"parameter $x"),
        (trigger("BEFORE", "UNWIND [1] AS createdVertices RETURN 1"), b"predefined"),
        (trigger("BEFORE", "WITH 1 AS createdVertices RETURN 1"), b"predefined"),
        (trigger("AFTER", "CALL { CREATE () } IN TRANSACTIONS"), b"in batches"),
        (trigger("AFTER", "CALL gds.wcc.stats('g')"), b"cannot use gds"),
        (trigger("AFTER", "CREATE INDEX ON :A(b)"), b"Invalid input"),
        (trigger("AFTER", f"RETURN '{'x' * 16_000}'"), b"at most 16000"),
        (trigger("AFTER", "RETURN 1", name="taken"), b"exists already"),
        ("CREATE TRIGGER t ON CREATE EXECUTE RETURN 1", b"expected BEFORE or AFTER"),
        ("CREATE TRIGGER t ON <-- CREATE AFTER COMMIT EXECUTE RETURN 1", b"CREATE, UPDATE or"),
        ("DROP TRIGGER t", b"no trigger named `t`"),
        ("ALTER TRIGGER t DISCARD BACKLOG", b"no trigger named `t`"),
        ("ALTER TRIGGER taken DISCARD ALL", b"BACKLOG or ERRORS"),
        (trigger("AFTER", "CALL tx.setMetaData({})"), b"cannot call tx.setMetaData"),
        ("CALL apoc.trigger.install(null, 't', 'RETURN 1', {phase: 'rollback'})", b"afterAsync"),
        ("CALL apoc.trigger.install(null, 't', 'SHOW INDEXES', {})", b"must run a query"),
        ("CALL apoc.trigger.install('other', 't', 'RETURN 1', {})", b"cannot reach"),
    ],
    ids=lambda value: str(value)[-30:],
)
def test_a_wrong_definition_is_refused(statement: str, reason: bytes) -> None:
    bench = Bench(trigger("AFTER", "RETURN 1", name="taken"), "DROP TRIGGER t IF EXISTS")
    assert reason in bench.reply(bench.write(statement)).body
    assert bench.rows("SHOW TRIGGERS YIELD `trigger name`") == ["taken"]


@pytest.mark.parametrize("phase", ["before", "afterAsync"])
@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ("[n IN $removedLabels.Q + $removedLabels.Old | n.id]", [3, 2]),
        ("[c IN $removedNodeProperties.id | c.old * 10 + c.node.id]", [33]),
        ("[c IN $removedRelationshipProperties.w | type(c.relationship) + c.old]", ["S7"]),
        ("[n IN apoc.trigger.nodesByLabel($assignedLabels, 'New') | n.id]", [2]),
        ("[n IN apoc.trigger.nodesByLabel($removedNodeProperties, 'Q') | n.id]", [3]),
        ("size(apoc.trigger.nodesByLabel($assignedLabels, 'None'))", 0),
        ("[c IN apoc.trigger.propertiesByKey($removedNodeProperties, 'b') | c.old]", [2]),
        ("size(apoc.trigger.propertiesByKey($removedNodeProperties, 'none'))", 0),
        ("labels(apoc.trigger.toNode($deletedNodes[0], $removedLabels, {}))", ["Q"]),
        (
            "keys(apoc.trigger.toNode($removedNodeProperties.b[0].node, {}, "
            "$removedNodeProperties))",
            ["b"],
        ),
        ("apoc.trigger.toRelationship($deletedRelationships[0], {}).w", 7),
        (
            "keys(apoc.trigger.toRelationship($removedRelationshipProperties.x[0].relationship, "
            "$removedRelationshipProperties))",
            ["x"],
        ),
        (
            "apoc.convert.toJson($deletedRelationships[0])",
            '{"id":"1","type":"relationship","label":"S",'
            '"start":{"id":"1","labels":["P","New"],"properties":{"id":2}},'
            '"end":{"id":"2","labels":["Q"],"properties":{"id":3}},"properties":{"w":7}}',
        ),
    ],
    ids=lambda value: str(value)[-40:],
)
def test_the_parameters_and_helpers_of_apoc(phase: str, value: str, expected: Any) -> None:
    statement = f"CREATE (:Log {{value: {value}}})"
    bench = Bench(GRAPH, f"CALL apoc.trigger.add('t', \"{statement}\", {{phase: '{phase}'}})")
    assert bench.reply(bench.commit(*CHANGES)).status is Status.DONE
    assert bench.rows("MATCH (l:Log) RETURN l.value") == [expected]


NOTE = "(:RayftWrite {write: 'w', task: 0})"


@pytest.mark.parametrize(
    ("event", "queries", "count"),
    [
        ("", [f"CREATE {NOTE}", "MATCH (n:RayftWrite) SET n.batches = 1 DELETE n"], 0),
        ("CREATE", ["CREATE (:RayftWrite)", "CREATE (:RayftImport {id: 1})"], 2),
        ("CREATE", [f"CREATE {NOTE}", "MATCH (n:RayftWrite) SET n:Account"], 1),
        ("CREATE", [f"CREATE {NOTE}", "MATCH (n:RayftWrite) SET n.id = 1"], 1),
        ("DELETE", ["CREATE (:A)", "MATCH (n:A) SET n:RayftImport REMOVE n:A DELETE n"], 1),
    ],
)
def test_only_a_note_of_progress_fires_nothing(event: str, queries: list[str], count: int) -> None:
    bench = Bench(trigger("BEFORE", "CREATE (:Log)", event), *queries)
    assert bench.rows("MATCH (l:Log) RETURN count(l)") == [count]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("kind", ["statement", "snapshot", "serializable", "long", "long commit"])
def test_triggers_supply_what_constraints_require(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Bench(
        "CREATE CONSTRAINT FOR (p:P) REQUIRE p.a IS NOT NULL",
        "CREATE CONSTRAINT FOR (p:P) REQUIRE p.b IS NODE KEY",
        trigger("BEFORE", "UNWIND createdVertices AS v SET v.a = v.id", name="a"),
        trigger("BEFORE", "UNWIND createdVertices AS v SET v.b = v.id", name="b"),
        trigger("BEFORE", "UNWIND createdVertices AS v WITH v WHERE v:Bad CREATE (:P)", name="c"),
    )
    if kind.startswith("long"):
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 0)

    def code_of(query: str) -> bytes:
        is_statement, serializable = kind in ("statement", "long"), kind == "serializable"
        write = bench.write if is_statement else partial(bench.commit, serializable=serializable)
        reply = bench.reply(write(query))
        return b"" if reply.status is Status.DONE else reply.head

    for number in range(1, 6):  # also as a generated function
        assert code_of(f"CREATE (:P {{id: {number}}})-[:R]->()") == b""
    for query in ("CREATE (:P)", "MATCH (p:P {id: 1}) REMOVE p.a", "MATCH (p {id: 1}) DELETE p"):
        assert code_of(query).endswith(b"ConstraintValidationFailed"), query
    assert code_of("CREATE (:Bad)") == code_of("CREATE (:P {id: 1})") == HOOK_FAILED
    assert bench.rows("MATCH (p:P) RETURN p.a, p.b ORDER BY p.a") == [(n, n) for n in range(1, 6)]


ASSERT = "CALL apoc.schema.assert({Q: ['a']}, {}) YIELD label"


@pytest.mark.parametrize("setup", [[], [trigger("BEFORE", AUDIT)]])
def test_no_procedure_changes_the_schema_in_a_transaction_with_data(setup: list[str]) -> None:
    """No follower could apply its write set, and nobody would check the deferred constraints."""
    bench = Bench("CREATE CONSTRAINT FOR (p:P) REQUIRE p.a IS NOT NULL", *setup)
    for query in (f"CREATE (:P) WITH * {ASSERT} RETURN label", f"{ASSERT} CREATE (:P)"):
        assert b"a transaction of its own" in bench.reply(bench.write(query)).body
    begin = bench.request(Begin)
    assert bench.leader.ask(begin).status is bench.run(begin, "CREATE ()").status is Status.DONE
    assert b"a transaction of its own" in bench.run(begin, f"{ASSERT} RETURN label").body
    assert bench.rows("MATCH (n) RETURN n") == bench.rows("SHOW INDEXES") == []


@pytest.mark.parametrize("phase", PHASES)
def test_a_trigger_fires_for_the_transaction_that_alters_it(phase: str) -> None:
    bench = Bench(trigger(phase, AUDIT))
    for id, change in enumerate(("OWNER TO CURRENT USER", "DISCARD ERRORS")):
        commit = bench.commit(f"CREATE ({{id: {id}}})", f"ALTER TRIGGER t {change}")
        assert bench.reply(commit).status is Status.DONE
    commit = bench.commit("CREATE ({id: 2})", "DROP TRIGGER t", trigger(phase, AUDIT))
    assert (bench.reply(commit).status, bench.rows(AUDITED)) == (Status.DONE, [0, 1])


def test_a_predefined_variable_is_known_everywhere_and_trigger_is_still_a_name() -> None:
    statement = (
        "WITH createdVertices WITH 1 AS one "
        "CALL (createdVertices, one) { RETURN size(`createdVertices`) * one AS n } "
        "WITH n, createdVertices AS createdVertices "
        "FOREACH (v IN createdVertices | SET v.n = n, v.createdVertices = 'createdVertices')"
    )
    bench = Bench(trigger("BEFORE", statement), "CREATE trigger = (:A)-[:R]->(:A)")
    assert bench.rows("MATCH (a:A) RETURN a.n, a.createdVertices") == [(2, "createdVertices")] * 2
    assert bench.rows("SHOW TRIGGER INFO YIELD statement") == [statement]


@pytest.mark.parametrize("phase", PHASES)
def test_a_deleted_entity_can_be_copied(phase: str) -> None:
    statement = (
        "UNWIND deletedVertices + deletedEdges AS x CREATE (g:Gone) SET g = x, g.b = x['a'] * 2"
    )
    bench = Bench("CREATE ({a: 1})-[:R {a: 2}]->()", trigger(phase, statement, "DELETE"))
    bench.do("MATCH (n {a: 1}) DETACH DELETE n")
    assert bench.rows("MATCH (g:Gone) RETURN g.a, g.b ORDER BY g.a") == [(1, 2), (2, 4)]


def test_a_trigger_fires_for_the_writes_behind_it_in_its_own_batch() -> None:
    bench = Bench()
    queries = "CREATE ({id: 1})", trigger("BEFORE", AUDIT), "CREATE ({id: 2})", "CREATE ({id: 3})"
    writes = [bench.write(query) for query in (*queries, "DROP TRIGGER t", "CREATE ({id: 4})")]
    assert set(bench.done(*writes)) == {Status.DONE}
    assert bench.rows(AUDITED) == [2, 3]


# --------------------------------------------------------------------- failures and limits

REFUSING = "UNWIND createdVertices AS v CREATE (:Audit {of: v.id}) WITH v SET v.part = 6 / v.id"


@pytest.mark.parametrize("kind", ["statement", "snapshot", "serializable", "long"])
def test_an_error_before_the_commit_refuses_its_transaction_alone(
    kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Bench(trigger("BEFORE", REFUSING))
    if kind == "long":
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 0)
    writes = [
        bench.write(query)
        if kind in ("statement", "long")
        else bench.commit(query, serializable=kind == "serializable")
        for query in (f"CREATE (:P {{id: {number}}})" for number in (2, 0, 3))
    ]
    bench.settle()
    replies = bench.leader.take()
    assert [replies[write.id].head == HOOK_FAILED for write in writes] == [False, True, False]
    assert b"`t` has failed, so nothing was done. / by zero" in replies[writes[1].id].body
    assert bench.rows("MATCH (p:P) RETURN p.part ORDER BY p.id") == [3, 2]
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([2, 3], [(0, 1)])


@pytest.mark.parametrize("phase", PHASES)
def test_a_stored_trigger_that_the_analysis_now_refuses_is_not_skipped(phase, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(expressions, "signature_of", lambda name: Signature())
        bench = Bench(trigger(phase, "MATCH (n:None) SET n.x = toInteger([])"))
    bench.do("CALL db.clearQueryCaches()")
    reply = bench.reply(bench.write("CREATE ()"))
    if phase == "BEFORE":
        assert b"The trigger `t` has failed, so nothing was done. Type mismatch" in reply.body
    else:
        assert bench.rows("SHOW TRIGGERS YIELD backlog") == [1]
    bench.do("DROP TRIGGER t", "CREATE ()")


def test_a_constraint_that_a_trigger_breaks_is_not_offered_for_a_retry() -> None:
    bench = Bench(
        "CREATE CONSTRAINT FOR (a:Audit) REQUIRE a.of IS UNIQUE", trigger("BEFORE", AUDIT)
    )
    bench.do("CREATE ({id: 1})")
    assert bench.reply(bench.commit("CREATE ({id: 1})")).head == HOOK_FAILED


@pytest.mark.parametrize("is_long", [False, True])
def test_an_error_after_the_commit_is_shown_and_stops_nothing(
    is_long: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench = Bench(trigger("AFTER", REFUSING), trigger("AFTER", "CREATE (:Other)", name="u"))
    if is_long:
        monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 0)
    writes = [bench.write(f"CREATE (:P {{id: {number}}})") for number in (2, 0, 3)]
    assert set(bench.done(*writes)) == {Status.DONE}
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([2, 3], [(0, 1), (0, 0)])
    assert bench.rows("MATCH (o:Other) RETURN count(o)") == [3]
    assert "/ by zero" in bench.rows("SHOW TRIGGERS YIELD `last error`")[0]


@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        (
            "UNWIND range(1, 10000) AS i UNWIND range(1, 100000) AS j RETURN sum(i + j)",
            "time limit",
        ),
        ("UNWIND range(1, 100000) AS i RETURN collect([i, toString(i)])", "memory budget"),
        ("CALL apoc.trigger.stop(null, 't') YIELD name RETURN name", "cannot change"),
    ],
    ids=["time", "memory", "triggers"],
)
def test_a_trigger_has_limits(phase: str, statement: str, reason: str) -> None:
    bench = Bench(trigger(phase, statement))
    bench.leader.configure(bytes_max=1 << 22 if reason == "time limit" else 1 << 20)

    def clock() -> float:
        bench.now += 0.1 * (reason == "time limit")
        return bench.now

    bench.leader.clock = clock
    assert (bench.reply(bench.write("CREATE ()")).head == HOOK_FAILED) is (phase == "BEFORE")
    assert bench.rows(STATE) == [(0, 1)]
    assert reason in bench.rows("SHOW TRIGGERS YIELD `last error`")[0]


def test_a_full_backlog_refuses_writes_until_it_has_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "TRIGGER_BACKLOG_MAX", 2)
    bench = Bench(trigger("AFTER", AUDIT))
    writes = [bench.write(f"CREATE ({{id: {number}}})") for number in (1, 2, 3)]
    refusal = bench.reply(writes[2])
    assert refusal.head.startswith(b"Neo.TransientError") and b"caught up" in refusal.body
    bench.do("CREATE ({id: 4})")
    assert bench.rows(AUDITED) == [1, 2, 4]


def test_a_firing_waits_while_the_servers_have_no_room() -> None:
    bench = Bench(trigger("AFTER", AUDIT))
    bench.write("CREATE ({id: 1})")
    bench.commit_one_entry()
    room = bench.leader.machine.room
    room.admit = lambda _, write_set, size: write_set.steps and room_refusal()
    bench.settle()
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([], [(1, 1)])
    del room.admit
    bench.now += 2 * limits.TRIGGER_RETRY_SECONDS
    bench.settle()
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([1], [(0, 1)])


def room_refusal() -> None:
    raise no_room("The disk is full.")


# --------------------------------------------------------------------- beside other writes

COUNTING = "MATCH (c:Counter) SET c.n = c.n + size(createdVertices)"


@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize("serializable", [False, True])
def test_the_triggers_of_open_transactions_lose_no_update(phase: str, serializable: bool) -> None:
    bench = Bench("CREATE (:Counter {n: 0})", trigger(phase, COUNTING))
    commits = [bench.commit("CREATE ()", "CREATE ()", serializable=serializable) for _ in range(3)]
    assert bench.done(*commits) == [Status.DONE] * 3
    assert bench.rows("MATCH (c:Counter) RETURN c.n") == [6]


def test_a_transaction_does_not_overwrite_what_a_trigger_has_written() -> None:
    bench = Bench("CREATE (:Counter {n: 0})", trigger("BEFORE", COUNTING))
    opened = bench.begin()
    bench.run(opened, "MATCH (c:Counter) SET c.n = c.n + 10")
    bench.reply(bench.commit("CREATE ()"))
    bench.submit(commit := bench.request(Commit, transaction=opened.id))
    assert bench.done(commit) == [Status.DONE]
    assert bench.rows("MATCH (c:Counter) RETURN c.n") == [11]


@pytest.mark.parametrize("explicit", [False, True])
@pytest.mark.parametrize(
    ("phase", "statement", "holds"), [("BEFORE", COUNTING, True), ("AFTER", COUNTING, False)]
)
@pytest.mark.not_randomized
def test_the_triggers_of_a_long_write_run_beside_the_others(
    explicit: bool, phase: str, statement: str, holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 40)
    bench = Bench("CREATE (:Counter {n: 0})", trigger(phase, statement))
    large = "UNWIND range(1, 50) AS i CREATE (:P {id: i})"
    long = bench.commit(large) if explicit else bench.write(large)
    readers = bench.leader.for_readers = []
    bench.settle()
    small = bench.write("CREATE (:Small)")
    bench.settle()
    assert bench.rows("MATCH (n:P|Small) RETURN count(n)") == [not holds]
    while readers:
        readers.pop(0)()
        bench.settle()
    assert bench.done(long, small) == [Status.DONE] * 2
    assert (bench.rows("MATCH (c:Counter) RETURN c.n"), bench.rows(STATE)) == ([51], [(0, 0)])


@pytest.mark.not_randomized
def test_slow_triggers_of_serializable_commits_run_beside_the_writer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 40)
    slow = "UNWIND range(1, 50) AS i CREATE (:Log)"
    bench = Bench(trigger("BEFORE", slow))
    queries = ["MATCH (p:P) WITH count(p) AS n CREATE (:P {n: n})"] * 2
    queries.append("MATCH (p:P) WITH count(p) AS n CREATE (:P {n: n}) RETURN n")
    commits = [bench.commit(query, serializable=True) for query in queries]
    readers = bench.leader.for_readers = []
    bench.settle()
    assert len(readers) == 1 and not bench.rows("MATCH (p:P) RETURN p")
    while readers:
        readers.pop(0)()
        bench.settle()
    assert bench.done(*commits) == [Status.DONE, Status.DONE, Status.FAILED]
    assert bench.rows("MATCH (p:P) RETURN p.n, COUNT { (:Log) } ORDER BY p.n") == [
        (0, 100),
        (1, 100),
    ]


def test_slow_triggers_move_a_serializable_commit_only_if_it_was_overtaken(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 40)
    monkeypatch.setattr(Recording, "obstacle", "one of its results is too large to be compared")
    bench = Bench(trigger("BEFORE", "UNWIND range(1, 50) AS i CREATE (:Log)"))
    first, second = (bench.commit("CREATE (:P)", serializable=True) for _ in range(2))
    readers = bench.leader.for_readers = []
    bench.settle()
    while readers:
        readers.pop(0)()
        bench.settle()
    assert bench.done(first, second) == [Status.DONE, Status.FAILED]


@pytest.mark.not_randomized
def test_a_new_trigger_waits_for_a_long_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "LONG_WRITE_ROWS_MIN", 40)
    bench = Bench()
    readers = bench.leader.for_readers = []
    bench.write("UNWIND range(1, 50) AS i CREATE (:P {id: i})")
    bench.settle()
    bench.write(trigger("BEFORE", AUDIT))
    bench.settle()
    assert bench.rows(STATE) == []
    readers.pop(0)()
    bench.settle()
    assert (bench.rows(STATE), bench.rows(AUDITED)) == ([(0, 0)], [])


# --------------------------------------------------------------------- lost leaders


def test_a_leader_that_starts_from_a_checkpoint_finds_a_backlog() -> None:
    bench = Bench(trigger("AFTER", AUDIT))
    bench.write("CREATE ({id: 1})")
    bench.commit_one_entry()
    root = bench.leader.database.view()
    assert digest(read_snapshot(write_snapshot(root))) == digest(root) and root.triggers.size_bytes
    bench.servers[2].restore_from(bench.leader)
    assert not bench.servers[2].database.is_open
    bench.lead(2)
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([1], [(0, 0)])


def test_an_entity_that_is_gone_when_its_trigger_runs_is_left_out() -> None:
    bench = Bench(trigger("AFTER", AUDIT))
    bench.done(
        bench.write("CREATE ({id: 1}), ({id: 2})"), bench.write("MATCH (n {id: 1}) DELETE n")
    )
    assert (bench.rows(AUDITED), bench.rows(STATE)) == ([2], [(0, 0)])


@pytest.mark.sampled(1)
@pytest.mark.not_randomized
@pytest.mark.parametrize("seed", range(2))
def test_each_committed_change_has_one_record_whichever_leaders_die(seed: int) -> None:
    rng, cluster = Random(seed), LittleCluster(log_size_snapshot_threshold=25)
    for phase in PHASES:
        statement = f"UNWIND createdVertices AS v CREATE (:{phase} {{id: v.id}})"
        assert cluster.write(trigger(phase, statement, name=phase)).status is Status.DONE
    sent, inherited = {}, 0
    for _ in range(12):
        leader = cluster.leader()
        for _ in range(rng.randint(5, 40)):  # steps of single servers, so it dies at any point
            if rng.random() < 0.3:
                request = make_request(
                    Autocommit,
                    f"CREATE (:P {{id: {len(sent)}}})",
                    id=1000 + len(sent),
                    term=leader.core.term,
                )
                sent[request.id] = len(sent)
                leader.assembly.dispatcher.submit(GATEWAY, [request])
            rng.choice([leader, *cluster.servers.values()]).run()
            while cluster.wire:
                _, receiver, data = cluster.wire.popleft()
                cluster.servers[receiver].inbox.deliver(data)
        inherited += leader.view().triggers.backlog_count
        leader.die()
        cluster.leader()
        leader.disk.files = leader.disk.crash().files
        leader.start()
    cluster.pass_time(3)
    replies = [reply for server in cluster.servers.values() for reply in server.replies.values()]
    acknowledged = {sent[one.id] for one in replies if one.id in sent and one.status is Status.DONE}
    for server in cluster.servers.values():
        written, before, after = (
            Counter(rows_of(server.machine, f"MATCH (n:{label}) RETURN n.id"))
            for label in ("P", *PHASES)
        )
        assert before == after == written == Counter(set(written) | acknowledged)
    assert acknowledged and inherited and len(written) < len(sent), "the leaders died amid work"


@pytest.mark.parametrize("phase", PHASES)
def test_a_predefined_variable_shows_what_its_trigger_has_written(phase: str) -> None:
    adds = "UNWIND createdVertices AS v UNWIND [1, 2, 3] AS i SET v.k = createdVertices[0].k + 1"
    bench = Bench(trigger(phase, adds), *["CREATE (:P {k: 0})"] * 20)
    assert bench.rows("MATCH (p:P) RETURN DISTINCT p.k") == [3]
