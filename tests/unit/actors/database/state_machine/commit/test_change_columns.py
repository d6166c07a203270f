"""Triggers and change capture see the same changes as columns as one by one, and at little cost."""

from typing import Any

import pytest
from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit
from rayft.actors.database.state_machine.commit import triggers
from rayft.graph.authorization.privileges import Restrictions, privileges
from rayft.graph.authorization.restricted.view import restricted
from rayft.graph.library.triggers import event_codec, events, updates
from rayft.graph.library.triggers.statements import Body
from rayft.graph.library.triggers.variables import APOC, MEMGRAPH
from rayft.graph.storage.capture import change_capture
from rayft.graph.storage.digest import digest
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship
from rayft.graph.values.references import ColumnarValue, NodeRef
from tests.support.varied_writes import VARIED_WRITES
from tests.unit.actors.database.state_machine.commit.test_change_log import (
    changes,
    rows,
    run,
    started,
)

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.fixed_ids]

NEVER = 1 << 60
KEYS = (
    "CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS KEY",
    "CREATE CONSTRAINT FOR (q:Q) REQUIRE q.id IS KEY",
)


def commit(machines: Machines, *transactions: tuple[str, ...]) -> None:
    """Run transactions on one snapshot, and commit them in one batch."""
    commits = []
    for statements in transactions:
        begin = machines.begin()
        for statement in statements:
            reply = machines.run(begin, statement)
            assert reply.status is Status.DONE, reply.body
        commits.append(machines.request(Commit, transaction=begin.id))
    machines.submit(*commits)
    assert machines.done(*commits) == [Status.DONE] * len(commits)
    machines.leader.machine.sweep(machines.now)
    machines.settle()


def described(value: Any) -> Any:
    """A value in a form that differs if any type, order or property differs."""
    if type(value) is ColumnarValue:
        return described(value.vector.data[0])
    if isinstance(value, Node):
        return value.id, value.labels, described(value.properties)
    if isinstance(value, Relationship):
        return value.id, value.type, value.start, value.end, described(value.properties)
    if isinstance(value, dict):
        return [(key, described(item)) for key, item in value.items()]
    return [*map(described, value)] if type(value) is list else repr(value)


def leader_with(*statements: str) -> Machines:
    machines = Machines(1)
    machines.lead(1)
    for statement in statements:
        run(machines, statement)
    return machines


def apoc_trigger(statement: str, phase: str = "before", name: str = "a") -> str:
    return f"CALL apoc.trigger.install('neo4j', '{name}', \"{statement}\", {{phase: '{phase}'}})"


def use_columns(patch: pytest.MonkeyPatch, rows_min: int) -> None:
    patch.setattr(events, "_MANY_ROWS", rows_min)
    patch.setattr(events, "_ROWS_PER_NAME", 0)
    patch.setattr(event_codec, "_RUN_MIN", rows_min + 1)
    patch.setattr(updates, "_PAGE_ROWS", 16)


HIDING = Restrictions(
    privileges("ALL")
    | privileges("MATCH", labels=("B",), denied=True)
    | privileges("READ", labels=("Odd",), keys=("n", "at"), denied=True)
    | privileges("READ", types=("R",), keys=("k",), denied=True)
)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("phase", "hidden"), [("before", None), ("after", None), ("before", HIDING)]
)
def test_variables_are_the_same_as_columns(phase: str, hidden: Restrictions | None) -> None:
    def view(root: Root, *_: Any, writes: bool = False) -> Root:
        return restricted(root, hidden, writes=writes)

    def parameters_of_runs(rows_min: int) -> tuple[list[Any], set[str]]:
        runs, columnar = [], set()
        build, decode = Body.parameters, event_codec.decode_events

        def recording(body: Body, fired: Any, root: Root, metadata: Any) -> dict[str, Any]:
            parameters = build(body, fired, view(root), metadata)
            runs.append(described(parameters))
            columnar.update(k for k, value in parameters.items() if type(value) is ColumnarValue)
            return parameters

        with pytest.MonkeyPatch.context() as patch:
            use_columns(patch, rows_min)
            patch.setattr(Body, "parameters", recording)
            patch.setattr(triggers, "restricted", view)
            patch.setattr(triggers, "decode_events", lambda data: runs.append(data) or decode(data))
            machines = leader_with(
                f"CREATE TRIGGER m {phase} COMMIT EXECUTE RETURN size([{', '.join(MEMGRAPH)}])",
                f"CREATE TRIGGER n ON UPDATE {phase} COMMIT EXECUTE RETURN 1",
                apoc_trigger(f"RETURN size([${', $'.join(APOC)}])", phase),
            )
            for transaction in VARIED_WRITES:
                commit(machines, transaction)
        return runs, columnar

    (expected, none), (actual, columnar) = parameters_of_runs(NEVER), parameters_of_runs(1)
    assert len(expected) > len(VARIED_WRITES) and actual == expected
    assert not none and len(columnar) > 10
    assert hidden or columnar == {name for name in MEMGRAPH | APOC if "deleted" not in name}


READERS = [
    "UNWIND setVertexProperties AS c WITH c, c.vertex AS n WHERE n:P SET n.log = c.key + ' ' + "
    "valueType(c.old) + ' ' + valueType(c.new)",
    "UNWIND updatedObjects AS c WITH c.event_type AS type, count(DISTINCT c) AS n "
    "CREATE (:Log {type: type, n: n})",
    "UNWIND setVertexLabels AS c UNWIND c.vertices AS v SET v.label = c.label",
    "FOREACH (v IN createdVertices | SET v.place = size(createdVertices))",
    "MATCH (p:P) WHERE p IN createdVertices OR p IN [c IN updatedVertices | c.vertex] "
    "SET p.turns = coalesce(p.turns, 0) + 1",
    # The first vertex's property is no constant, since the statement changes it.
    "UNWIND [1, 2] AS i CALL (i) { WITH head(createdVertices) AS v WHERE v IS NOT NULL "
    "SET v.sum = coalesce(head(createdVertices).sum, 0) + i }",
    "UNWIND $assignedNodeProperties.any AS c UNWIND c.new AS item "
    "CREATE (:Log {type: valueType(item), of: c.node.id})",
    "UNWIND apoc.trigger.nodesByLabel($assignedLabels, 'B') + [c IN "
    "apoc.trigger.propertiesByKey($assignedNodeProperties, 'n') | c.node] AS n SET n.seen = 1",
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("statement", READERS, ids=range(len(READERS)))
def test_a_trigger_writes_the_same_from_columns(statement: str) -> None:
    def states(rows_min: int) -> list[Any]:
        with pytest.MonkeyPatch.context() as patch:
            use_columns(patch, rows_min)
            own = f"CREATE TRIGGER t BEFORE COMMIT EXECUTE {statement}"
            machines, seen = leader_with(apoc_trigger(statement) if "$" in statement else own), []
            for transaction in VARIED_WRITES[:14]:
                commit(machines, transaction)
                nodes = rows(machines, "MATCH (n) RETURN properties(n)")
                seen.append([sorted(described(properties)) for (properties,) in nodes])
        return seen

    assert states(1) == states(NEVER)


BULK_TRIGGERS = [
    "CREATE TRIGGER t ON UPDATE BEFORE COMMIT EXECUTE UNWIND setVertexProperties AS c "
    "WITH c.vertex AS n WHERE n:Other SET n.touched = true",
    "CREATE TRIGGER t BEFORE COMMIT EXECUTE UNWIND setVertexLabels AS c UNWIND c.vertices AS n "
    "WITH n WHERE n:Other SET n.touched = true",
    apoc_trigger("UNWIND $createdNodes AS n SET n.touched = true"),
    apoc_trigger("UNWIND $assignedNodeProperties.x AS c WITH c WHERE c.new < 0 CREATE (:Log)"),
]


@pytest.mark.parametrize("trigger", BULK_TRIGGERS, ids=range(len(BULK_TRIGGERS)))
def test_a_bulk_update_reads_no_single_value_and_makes_no_reference(trigger, monkeypatch) -> None:
    machines = leader_with("UNWIND range(1, 3000) AS i CREATE (:P {x: i})", trigger)
    run(machines, "CREATE (:RayftWrite {write: 'w', task: 1})")
    calls = count_calls(monkeypatch, (NodeRef, "__init__"), (Root, "has_node"), (Root, "labels_of"))
    run(machines, "MATCH (p:P) SET p.x = p.x + 1, p.y = 0.5, p:L")
    assert len(calls) < 30


def test_updates_that_a_trigger_does_not_read_are_compared_up_to_the_first(monkeypatch) -> None:
    machines = leader_with("UNWIND range(1, 3000) AS i CREATE (:P {x: i})", BULK_TRIGGERS[2])
    monkeypatch.setattr(updates, "_PAGE_ROWS", 100)
    calls = count_calls(monkeypatch, (updates, "_differing"), (Body, "parameters"))
    run(machines, "MATCH (p:P) SET p.x = p.x + 1")
    assert calls == ["_differing", "parameters"]


def test_a_backlog_encodes_and_decodes_few_numbers_singly(monkeypatch) -> None:
    trigger = BULK_TRIGGERS[0].replace("BEFORE", "AFTER")
    machines = leader_with("UNWIND range(1, 3000) AS i CREATE (:P:Other {x: i})", trigger)
    names = ("read_value", "write_value", "encode_value")
    calls = count_calls(monkeypatch, *[(event_codec, name) for name in names])
    commit(machines, ("MATCH (p:P) SET p.x = p.x + 1, p.y = 0.5, p.day = date()",))
    assert rows(machines, "MATCH (p:P {touched: true}) RETURN count(*)") == [(3000,)]
    assert len(calls) < 1_500


def count_calls(patch: pytest.MonkeyPatch, *functions: tuple[Any, str]) -> list[str]:
    calls: list[str] = []

    def counting(function: Any, name: str) -> Any:
        return lambda *arguments, **named: calls.append(name) or function(*arguments, **named)

    for owner, name in functions:
        patch.setattr(owner, name, counting(getattr(owner, name), name))
    return calls


# ------------------------------------------------------------------------------ change capture


def captured_events(machines: Machines) -> list[Any]:
    """All events with their positions. Both servers must have the same ones, and the same graph."""
    ((earliest,),) = rows(machines, "CALL db.cdc.earliest()")
    captured = changes(machines, earliest)
    assert described([*map(list, captured)]) == described(
        [*map(list, changes(machines, earliest, server_id=2))]
    )
    assert len({digest(server.database.view()) for server in machines.servers.values()}) == 1
    return [(*position, described(event)) for *position, _, event in captured]


@pytest.mark.slow
@pytest.mark.parametrize("constraints", [(), KEYS], ids=["no keys", "keys"])
@pytest.mark.parametrize("mode", ["FULL", "DIFF"])
def test_before_images_are_the_same_as_columns(mode, constraints, monkeypatch) -> None:
    def events_of_all(changes_max: int) -> list[Any]:
        monkeypatch.setattr(change_capture, "_FEW_CHANGES", changes_max)
        machines = started(mode)
        for constraint in constraints:
            run(machines, constraint)
        for transaction in VARIED_WRITES:
            commit(machines, transaction)
        return captured_events(machines)

    assert events_of_all(NEVER) == events_of_all(-1)


LINK = "MATCH (p:P {id: 1}), (q:Q) CREATE (p)-[:T]->(q)"
WEIGH = "MATCH ()-[r:R]->() SET r.w = 2"
# Transactions of one batch, and how many times the leader applies write sets for them.
BATCHES = [
    ([f"MATCH (p:P {{id: {id}}}) SET p.n = 1" for id in (1, 2, 3)] + [LINK, WEIGH], 1),
    (["MATCH (p:P {id: 1}) SET p:L", "MATCH (p:P {id: 2}) DELETE p", "CREATE (:P {id: 9})"], 1),
    (["MATCH (q:Q) SET q:L", LINK], 2),
    (["MATCH (q:Q) REMOVE q:Q", WEIGH], 2),
    (["MATCH (q:Q) SET q.id = 7", "MATCH (p:P {id: 2}) SET p.n = 1", LINK, WEIGH], 2),
]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("statements", "applications"), BATCHES)
def test_small_writes_are_captured_in_one_batch(statements, applications, monkeypatch) -> None:
    batched, single = started(), started()
    for machines in (batched, single):
        for statement in (*KEYS, "UNWIND [2, 3] AS id CREATE (:P {id: id})"):
            run(machines, statement)
        run(machines, "CREATE (:P {id: 1})-[:R {w: 1}]->(:Q {id: 4})")
    opened = []
    for machines in (batched, single):
        begins = [machines.begin() for _ in statements]
        for begin, statement in zip(begins, statements, strict=True):
            assert machines.run(begin, statement).status is Status.DONE
        opened.append([machines.request(Commit, transaction=begin.id) for begin in begins])
    for request in opened[1]:
        single.submit(request)
        assert single.done(request) == [Status.DONE]
    calls = count_calls(monkeypatch, (Root, "apply"))
    batched.submit(*opened[0])
    assert batched.done(*opened[0]) == [Status.DONE] * len(statements)
    batched.servers[2].database.view()
    assert len(calls) == applications + 1  # the follower applies them all at once
    assert captured_events(batched) == captured_events(single)
