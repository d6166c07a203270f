"""Changes as a stream: what db.cdc procedures show, on every server alike, and a database that
follows another one."""

from datetime import timedelta
from typing import Any

import pytest
from machines import Machines
from neo4j.time import Date

from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Commit, Request
from rayft.actors.database.state_machine import log_commands
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import Structure
from rayft.graph.cypher.codegen import ALWAYS
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import ChangeLog
from rayft.graph.storage.digest import digest
from rayft.graph.storage.writes.packed_changes import decode_logged
from tests.support.make_request import Autocommit

pytestmark = pytest.mark.randomized


def ask(machines: Machines, **change: Any) -> Request:
    """Submit a change as a gateway does."""
    request = machines.request(requests.ChangeLog, change={**change, "branch": 7})
    machines.submit(request)
    return request


def started(mode: str = "FULL") -> Machines:
    machines = Machines()
    machines.lead(1)
    assert machines.done(ask(machines, mode=mode)) == [Status.DONE]
    return machines


def run(machines: Machines, *queries: str) -> None:
    writes = [machines.request(Autocommit, query) for query in queries]
    machines.submit(*writes)  # together, as one batch
    assert machines.done(*writes) == [Status.DONE] * len(queries)


def rows(machines: Machines, query: str, server_id: int = 0, **values: Any) -> list[Any]:
    """A read on one server."""
    server = machines.servers[server_id] if server_id else machines.leader
    database = server.database
    transaction = (
        server.executor.binder.context(Request(), database.record)
        .limited(caller=None)
        .new_transaction(database.view())
    )
    return [tuple(row) for row in transaction.run(server.engine.prepare(query), values).rows()]


def changes(machines: Machines, since: str, server_id: int = 0, selectors: Any = ()) -> list[Any]:
    return rows(machines, "CALL db.cdc.query($a, $b)", server_id, a=since, b=list(selectors))


def short(found: list[Any]) -> list[Any]:
    """(operation, label or type, before, after) of each change."""
    return [
        (
            event["operation"],
            *(event.get("labels") or [event.get("type")]),
            *((state or {}).get("properties") for state in event["state"].values()),
        )
        for *_, event in found
    ]


def test_every_server_tells_the_same() -> None:
    machines = started()
    ((begin,),) = rows(machines, "CALL db.cdc.current()")
    run(machines, "CREATE (:A {x: 1})", "CREATE (:A {x: 1})", "MATCH (a:A) SET a.x = a.x + 1")
    opened = machines.begin()
    machines.run(opened, "MATCH (a:A) WITH a LIMIT 1 CREATE (a)-[:R {y: 1}]->(:B)")
    machines.submit(commit := machines.request(Commit, transaction=opened.id))
    assert machines.done(commit) == [Status.DONE]
    found = changes(machines, begin)
    assert short(found) == [
        ("c", "A", None, {"x": 1}),
        ("c", "A", None, {"x": 1}),
        ("u", "A", {"x": 1}, {"x": 2}),
        ("u", "A", {"x": 1}, {"x": 2}),
        ("c", "B", None, {}),
        ("c", "R", None, {"y": 1}),
    ]
    assert [(row[1] - found[0][1], row[2]) for row in found] == [
        (0, 0),
        (1, 0),
        (2, 0),
        (2, 1),
        (3, 0),
        (3, 1),
    ]
    assert changes(machines, begin, server_id=2) == found
    machines.lead(2)  # from any change on, the rest follows on the next leader: each once
    for place, row in enumerate(found):
        assert changes(machines, row[0]) == found[place + 1 :]
    run(machines, "MATCH (n:B) DETACH DELETE n")
    rest = changes(machines, found[-1][0], server_id=1)
    assert short(rest) == [("d", "R", {"y": 1}, None), ("d", "B", {}, None)]
    machines.servers[1].restore_from(machines.servers[2])
    assert changes(machines, begin, server_id=1) == found + rest
    ((earliest,),) = rows(machines, "CALL db.cdc.earliest()", server_id=1)
    assert earliest == begin


SELECTORS = [
    ([], 4),
    ([{"select": "r"}], 1),
    ([{"select": "n", "labels": ["B"]}, {"select": "r", "type": "R"}], 2),
    ([{"select": "e", "operation": "u"}], 1),
    ([{"select": "e", "changesTo": ["x"], "operation": "u"}], 1),
    ([{"select": "e", "changesTo": ["z"]}], 0),
    ([{"select": "n", "key": {"x": 2}}], 1),
    ([{"select": "r", "start": {"labels": ["A"]}, "end": {"key": {"x": 2}}}], 0),
    ([{"select": "e", "authenticatedUser": ""}], 4),
    ([{"select": "e", "txMetadata": {"a": 1}}], 0),
    ([{"select": "e", "txMetadata": {"app": "shop"}}], 1),
]


def test_selectors() -> None:
    machines = started("DIFF")
    run(machines, "CREATE CONSTRAINT FOR (a:A) REQUIRE a.x IS KEY")
    ((begin,),) = rows(machines, "CALL db.cdc.current()")
    run(machines, "CREATE (:A {x: 1, w: 1})-[:R]->(:B)")
    said = {"app": "shop", "n": [1], "day": Structure(0x44, (0,))}
    write = machines.write("MATCH (a:A) SET a.x = 2", metadata=Packer().pack(said))
    assert machines.done(write) == [Status.DONE]
    for selectors, count in SELECTORS:
        assert len(changes(machines, begin, selectors=selectors)) == count, selectors
    *_, metadata, event = changes(machines, begin)[-1]
    assert metadata["txMetadata"] == {"app": "shop", "n": [1], "day": Date(1970, 1, 1)}
    assert event["state"] == {
        "before": {"properties": {"x": 1}, "labels": []},
        "after": {"properties": {"x": 2}, "labels": []},
    }
    assert event["keys"] == {"A": [{"x": 2}]}
    for wrong in (
        {},
        {"select": "x"},
        {"select": ["n"]},
        {"select": "n", "type": "R"},
        {"select": "n", "labels": 1},
        {"select": "n", "labels": [{}]},
    ):
        with pytest.raises(GraphError, match="Invalid selector"):
            changes(machines, begin, selectors=[wrong])


def test_metadata_is_what_neo4js_clients_read() -> None:
    machines = started()
    ((begin,),) = rows(machines, "CALL db.cdc.current()")
    own = {"tags": ["map", 1, [None]], "by": {"app": "shop", "more": {}}}
    addresses = {"client_address": "10.0.0.9:5000", "gateway_address": "10.0.0.1:7687"}
    write = machines.write("CREATE ()", metadata=Packer().pack(own), **addresses)
    assert machines.done(write) == [Status.DONE]
    ((*_, metadata, _),) = changes(machines, begin, server_id=2)
    assert metadata["databaseName"] == "neo4j"
    assert (
        metadata["txStartTime"].utcoffset() == metadata["txCommitTime"].utcoffset() == timedelta(0)
    )
    found = [metadata[name] for name in ("txMetadata", "connectionClient", "connectionServer")]
    assert found == [own, *addresses.values()]


@pytest.mark.parametrize("mode", ["DIFF", "FULL"])
def test_an_update_has_the_labels_from_before(mode: str) -> None:
    machines = started(mode)
    run(machines, "CREATE (:Kept:Old)")
    ((begin,),) = rows(machines, "CALL db.cdc.current()")
    run(machines, "MATCH (n) REMOVE n:Old SET n:New")
    ((*_, event),) = changes(machines, begin)
    assert event["labels"] == ["Kept", "Old"]
    for labels, count in ((["Kept", "Old"], 1), (["Kept", "New"], 1), (["Old", "New"], 0)):
        assert len(changes(machines, begin, selectors=[{"select": "n", "labels": labels}])) == count


def test_identifiers_that_are_not_valid() -> None:
    machines = Machines()
    machines.lead(1)
    with pytest.raises(GraphError, match="txLogEnrichment") as error:
        rows(machines, "CALL db.cdc.current()")
    assert error.value.code == "Neo.DatabaseError.ChangeDataCapture.Disabled"
    machines.done(ask(machines, mode="FULL"))
    ((old,),) = rows(machines, "CALL db.cdc.current()")
    machines.done(ask(machines, mode="OFF"))
    run(machines, "CREATE (:A)")  # which nobody will hear of
    machines.done(ask(machines, mode="FULL"))
    for since, said in (
        (old, "too old"),
        ("nonsense", "was not returned by a"),
        (old[:-8] + "A" * 8, "old"),
    ):
        with pytest.raises(GraphError, match=said) as error:
            changes(machines, since)
        assert error.value.code == "Neo.ClientError.ChangeDataCapture.InvalidIdentifier"


def test_the_log_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rayft.graph.storage.cdc.change_log.CHANGE_LOG_BYTES_MAX", 50_000)
    machines = started()
    ((old,),) = rows(machines, "CALL db.cdc.current()")
    for _ in range(4):
        run(machines, *["CREATE (:A {x: 1})"] * 100)
    with pytest.raises(GraphError, match="too old"):
        changes(machines, old)
    ((_, count, size, *_),) = rows(machines, "CALL rayft.changes.status()", server_id=2)
    assert 100 < count < 400 and size < 60_000
    assert rows(machines, "CALL db.cdc.earliest()") == rows(machines, "CALL db.cdc.earliest()", 2)


def newest(machines: Machines) -> str:
    ((identifier,),) = rows(machines, "CALL db.cdc.current()")
    return identifier


def follow(source: Machines, target: Machines) -> Request:
    """One turn of a follower: what comes next there."""
    since = newest(target)
    records = [row[1] for row in rows(source, "CALL rayft.changes.records($a)", a=since)]
    return ask(target, records=records, **{"from": since})


def test_a_second_database_follows() -> None:
    source, target = started("DIFF"), Machines()
    run(source, "CREATE (:A {x: 1})")
    target.lead(1)
    assert target.done(ask(target, source="bolt://there", replace=False, mode="OFF")) == [
        Status.DONE
    ]
    copy = source.leader.machine.replica.database.view().fork()
    copy.changes = copy.changes.without_transactions()
    for server in target.servers.values():  # as a restore does
        replica = server.machine.replica
        copied = copy.fork()
        copied.changes = replica.database.head.changes.restored(copied.changes)
        replica.database.head, replica.database._view = copied, copied.fork()
    run(source, "MATCH (a:A) CREATE (a)-[:R {y: 1}]->(:B)", "CREATE INDEX FOR (b:B) ON (b.x)")
    run(source, "MATCH (b:B) SET b.x = [1]")
    applied = follow(source, target)
    assert target.done(applied) == [Status.DONE]
    for server_id in (1, 2):
        roots = (m.servers[server_id].machine.replica.database.view() for m in (source, target))
        one, other = roots
        assert digest(one) == digest(other) and one.changes.next == other.changes.next
    twice = target.request(requests.ChangeLog, change=applied.change)
    target.submit(twice)
    refused = target.write("CREATE (:A)")
    wrong = ask(target, records=[2**40], **{"from": newest(target)})
    assert target.done(twice, refused, wrong) == [Status.FAILED] * 3
    # A standby has projections of its own, which are no changes, and outlast those that it takes.
    target.leader.for_readers = []
    projected = target.write("CALL gds.graph.project('g', '*', '*')")
    target.settle()
    run(source, "CREATE (:A)", "CALL gds.graph.project('h', '*', '*')")
    assert target.done(follow(source, target)) == [Status.DONE]
    (attempt,), target.leader.for_readers = target.leader.for_readers, None
    attempt()
    assert target.done(projected) == [Status.DONE] and newest(target) == newest(source)
    assert rows(target, "CALL gds.graph.list() YIELD graphName, nodeCount") == [("g", 2)]
    assert target.nodes() == target.nodes(2) == 3
    # What was read here goes on there, after the takeover too.
    ((last,),) = rows(source, "CALL db.cdc.current()")
    assert target.done(ask(target, source="")) == [Status.DONE]
    run(target, "CREATE (:C)")
    assert short(changes(target, last)) == [("c", "C", None, {})]
    ((later,),) = rows(target, "CALL db.cdc.current()")
    with pytest.raises(GraphError, match="does not have"):
        changes(source, later)


def test_nothing_is_captured_unless_it_is_wanted() -> None:
    machines = Machines()
    machines.lead(1)
    machines.leader.engine.code_generation = ALWAYS
    before = len(machines.log)
    run(machines, *["CREATE (:A)"] * 8)
    (entry,) = machines.log[before:]
    command = log_commands.decode(log_commands.join([entry.data])[0])
    assert isinstance(command, log_commands.Transactions)
    (write_set,) = map(decode_logged, command.write_sets)  # one for all of them
    assert not write_set.capture
    assert machines.leader.machine.replica.database.head.changes == ChangeLog()


def test_events_have_their_keys_among_many_constraints() -> None:
    machines = started("DIFF")
    for label in "ABCDEFGH":
        run(machines, f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.{label} IS KEY")
    run(machines, "CREATE CONSTRAINT FOR ()-[r:R]-() REQUIRE r.R IS KEY")
    a, b, r = {"A": [{"A": 1}]}, {"B": [{"B": 2}]}, [{"R": 3}]
    for text, expected in {
        "CREATE (:A {A: 1}), (:Other {B: 2})": [a],
        "MATCH (n:Other) SET n:B": [b],
        "MATCH (n:A) SET n.other = 1": [a],
        "MATCH (a:A), (b:B) CREATE (a)-[:R {R: 3}]->(b)": [r, a, b],
        "MATCH ()-[r]->() SET r.other = 1": [r, a, b],
        "MATCH ()-[r]->() DELETE r": [r, a, b],
        "MATCH (n:B) REMOVE n:Other": [b],
        "MATCH (n:B) DELETE n": [b],
    }.items():
        ((begin,),) = rows(machines, "CALL db.cdc.current()")
        run(machines, text)
        event = changes(machines, begin)[0][-1]
        parts = event, event.get("start"), event.get("end")
        assert [part["keys"] for part in parts if part] == expected, text
