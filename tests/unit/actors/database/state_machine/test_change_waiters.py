"""Requests that wait on the leader for commits, step by step and with a clock that tests move."""

from typing import Any

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.databases.changes import CreateDatabase, DropDatabase, encode_change
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.state_machine.events import ReadRequest
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.library.procedures.cdc_procedures import DISABLED


def submit(machines: Machines, kind: Any, **fields: Any) -> Request:
    request = machines.request(kind, **fields)
    machines.submit(request)
    return request


def capture(machines: Machines, mode: str = "DIFF", database: str = "") -> Request:
    change = {"mode": mode, "branch": 7}
    return submit(machines, requests.ChangeLog, change=change, database=database)


@pytest.fixture
def machines() -> Machines:
    machines = Machines()
    machines.lead(1)
    other = submit(
        machines, requests.ChangeDatabases, change=encode_change(CreateDatabase("other"))
    )
    assert machines.done(other) == [Status.DONE]
    assert (
        machines.done(capture(machines), capture(machines, database="other")) == [Status.DONE] * 2
    )
    return machines


def value(reply: Reply) -> dict[str, Any]:
    assert reply.status is Status.DONE, reply
    return unpack(reply.body, 0, RESULTS)[0]


def ask(machines: Machines, **fields: Any) -> Reply:
    return machines.leader.ask(machines.request(requests.AwaitChanges, **fields))


def park(machines: Machines, wait_ms: int = 1000, database: str = "", **fields: Any) -> Request:
    since = value(ask(machines, database=database))["newest"]
    request = submit(
        machines, requests.AwaitChanges, since=since, wait_ms=wait_ms, database=database, **fields
    )
    assert not machines.leader.replies
    return request


def replies_after(machines: Machines, seconds: float = 0.0) -> dict[int, Reply]:
    machines.now += seconds
    machines.settle()
    return machines.leader.take()


def confirmations(machines: Machines) -> list[int]:
    return [event.token for event in machines.leader.posted if isinstance(event, ReadRequest)]


def test_a_commit_wakes_only_the_waiters_of_its_database(machines: Machines) -> None:
    own = park(machines)
    other = park(machines, database="other")
    assert not list(machines.leader.executor.transactions.all()), "they hold no snapshot"
    write = machines.write("CREATE (:A)")
    replies = replies_after(machines, 0.25)
    assert replies.keys() == {write.id, own.id}
    answer = value(replies[own.id])
    assert answer["newest"] != own.since
    assert answer["waited"] == 0.25
    assert replies[own.id].index == replies[write.id].index
    change = encode_change(CreateDatabase("third"))
    submit(machines, requests.ChangeDatabases, change=change)
    assert other.id not in replies_after(machines)


def test_a_reader_that_is_behind_does_not_wait(machines: Machines) -> None:
    since = value(ask(machines))["newest"]
    assert machines.done(machines.write("CREATE (:A)")) == [Status.DONE]
    answer = value(ask(machines, since=since, wait_ms=1000))
    assert answer["newest"] != since


def test_heartbeats_share_one_confirmation(machines: Machines) -> None:
    first = park(machines)
    machines.now += 0.25
    second = park(machines, database="other")
    machines.now += 0.5
    late = park(machines)
    assert machines.leader.machine.run_pending() == 0.25
    machines.leader.leased = False
    assert replies_after(machines, 0.25) == {}, "nothing is promised without the majority"
    (token,) = confirmations(machines)
    machines.now += 30
    machines.leader.machine.reading.confirmed([(token, len(machines.log))])
    waited = {number: value(reply)["waited"] for number, reply in machines.leader.take().items()}
    assert waited == {first.id: 1.0, second.id: 0.75}, "the time of the confirmation is not counted"
    assert late.id not in waited


def test_a_deposed_leader_sends_no_heartbeat(machines: Machines) -> None:
    old = machines.leader
    unaware = park(machines)
    parked = park(machines, wait_ms=5000)
    old.leased = False
    assert replies_after(machines, 1.0) == {}
    machines.lead(2)
    tokens = [event.token for event in old.posted if isinstance(event, ReadRequest)]
    old.machine.reading.refused(tokens)
    statuses = {number: reply.status for number, reply in old.take().items()}
    assert statuses == {unaware.id: Status.NOT_LEADER, parked.id: Status.NOT_LEADER}
    assert old.machine.change_waiters.count == 0


def test_waiters_learn_at_once_that_their_stream_has_ended(machines: Machines) -> None:
    own = park(machines)
    other = park(machines, database="other")
    capture(machines, "OFF")
    assert replies_after(machines)[own.id].head.decode() == DISABLED
    submit(machines, requests.ChangeDatabases, change=encode_change(DropDatabase("other")))
    assert replies_after(machines)[other.id].head.decode() == codes.DATABASE_NOT_FOUND


def test_the_number_of_waiters_is_limited(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "CHANGE_WAITERS_MAX", 1)
    since = park(machines).since
    assert ask(machines, since=since, wait_ms=1000).status is Status.OVERLOADED
