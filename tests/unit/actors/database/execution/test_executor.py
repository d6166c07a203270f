"""Statements on their way through a server: lanes, locks, and what ends a transaction."""

import gc
from typing import Any

import pytest
from machines import GATEWAY, Machines, metadata

from rayft.actors.base import limits
from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.isolation import refreshing
from rayft.actors.database.execution.stages import Stage
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Cancel, Commit, Release, Request, Rollback
from rayft.actors.raft.ready import Role, SoftState
from rayft.bolt import status as codes
from rayft.bolt.records import decode_records
from rayft.graph.cypher.codegen import policy
from rayft.graph.storage.cells.chunked import Chunked
from tests.support.make_request import Autocommit

READ = "MATCH (n:N {id: 1}) RETURN n.count"
INCREMENT = "MATCH (n:N {id: 1}) SET n.count = n.count + 1 RETURN n.count"
BOTH = "MATCH (n:N) WHERE n.id IN [1, 2] SET n.count = n.count + 1 RETURN n.count"


@pytest.fixture
def machines() -> Machines:
    machines = Machines(2)
    machines.lead(1)
    for query in (
        "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
        "UNWIND range(0, 19) AS i CREATE (:N {id: i, count: 0})",
    ):
        assert machines.done(machines.write(query)) == [Status.DONE]
    machines.leader.engine.code_generation = policy.ALWAYS
    return machines


def begin(machines: Machines, query: str, **fields: Any) -> Request:
    request = machines.request(Begin, query, **fields)
    machines.submit(request)
    return request


def commit(machines: Machines, *begun: Request) -> list[Status]:
    """Commit transactions in one batch. The replies to other requests stay."""
    commits = [machines.request(Commit, transaction=request.id) for request in begun]
    machines.submit(*commits)
    machines.settle()
    replies = {reply.id: reply for reply in machines.leader.replies}
    machines.leader.replies[:] = [r for r in replies.values() if r.id < commits[0].id]
    return [replies[request.id].status for request in commits]


def rows(reply: Reply) -> list[Any]:
    return decode_records(reply.body, DIALECTS[0])


def transaction_of(machines: Machines, request: Request) -> OpenTransaction:
    return machines.leader.executor.transactions.find(GATEWAY, request.id)


# --- Lanes ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", [Autocommit, Begin])
@pytest.mark.parametrize("long", ["UNWIND range(1, 300000) AS i RETURN sum(i)", "CALL db.ping()"])
def test_a_small_statement_needs_no_query_thread(machines: Machines, kind: Any, long: str) -> None:
    leader = machines.leader
    leader.for_readers = []
    slow, small = machines.request(kind, long), machines.request(kind, READ)
    machines.submit(slow, small)
    assert {key: rows(reply) for key, reply in leader.take().items()} == {small.id: [[0]]}
    leader.for_readers.pop()()
    assert leader.take()[slow.id].status is Status.DONE


def test_a_leader_declines_what_is_not_small(machines: Machines) -> None:
    offered = {"read_only": True, "linearizable": True, "only_if_small": True}
    for query, status in ((READ, Status.DONE), ("CALL db.ping()", Status.DECLINED)):
        assert machines.leader.ask(machines.request(Autocommit, query, **offered)).status is status
    assert machines.leader.executor.transactions.all() == []


@pytest.mark.parametrize("dialect", range(len(DIALECTS)))
@pytest.mark.parametrize(
    ("query", "statuses"),
    [
        (READ, {-1: Status.DONE, 0: Status.MORE, 1: Status.DONE, 2: Status.DONE}),
        ("MATCH (n:N {id: 90}) RETURN n.count", {-1: Status.DONE, 1: Status.DONE}),
        (
            "MATCH (n:N {id: 1}) UNWIND ['a', n, 3, null] AS x RETURN x, n.id",
            {-1: Status.DONE, 0: Status.MORE, 3: Status.MORE, 4: Status.DONE},
        ),
        (
            "MATCH (n:N {id: 1}) UNWIND range(1, 300) AS x RETURN x",
            {-1: Status.DONE, 256: Status.MORE, 300: Status.DONE},
        ),
        ("MATCH (n:N {id: 1}) RETURN id(n)", {-1: Status.DONE}),  # with a notification
    ],
)
def test_both_lanes_give_the_same_replies(
    machines: Machines, query: str, statuses: dict[int, Status], dialect: int
) -> None:
    for wanted, status in statuses.items():
        replies = []
        for way in (policy.ALWAYS, policy.NEVER):
            machines.leader.engine.code_generation = way
            request = machines.request(Autocommit, query, rows=wanted, dialect=dialect)
            reply = machines.leader.ask(request)
            replies.append((reply.status, reply.rows, reply.head, reply.body, reply.tail))
        assert replies[0] == replies[1]
        assert replies[0][0] is status


def test_small_transactions_copy_no_chunk_and_commit_as_one_entry(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.delattr(Chunked, "own")
        begun = [begin(machines, INCREMENT.replace("id: 1", f"id: {i}")) for i in range(8)]
    replies = machines.leader.take()
    assert [metadata(replies[b.id].tail)["stats"]["properties-set"] for b in begun] == [1] * 8
    entries = len(machines.log)
    assert commit(machines, *begun) == [Status.DONE] * 8
    assert len(machines.log) == entries + 1


# --- Locks ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("way", [policy.ALWAYS, policy.NEVER])
def test_clients_on_one_counter_queue_and_none_fails(machines: Machines, way: Any) -> None:
    machines.leader.engine.code_generation = way
    begun = [begin(machines, INCREMENT) for _ in range(60)]
    assert transaction_of(machines, begun[-1]).stage is Stage.BLOCKED
    for count, request in enumerate(begun, 1):
        answered = {key: rows(reply) for key, reply in machines.leader.take().items()}
        assert answered == {request.id: [[count]]}
        assert commit(machines, request) == [Status.DONE]
    locks = machines.leader.database.locks
    assert not (locks.are_used or locks.waiting)


@pytest.mark.parametrize("end", ["rollback", "failure", "cancel", "time"])
def test_a_waiter_goes_on_however_the_holder_ends(machines: Machines, end: str) -> None:
    holder = begin(machines, BOTH, connection=3)
    waiter = begin(machines, BOTH, connection=4)
    assert list(machines.leader.take()) == [holder.id]
    if end == "rollback":
        machines.submit(machines.request(Rollback, transaction=holder.id))
    elif end == "failure":
        assert machines.run(holder, "CREATE (:N {id: 1})").status is Status.FAILED
    elif end == "cancel":
        machines.submit(machines.request(Cancel, connection=3))
    else:
        for seconds in (0, limits.LOCK_IDLE_SECONDS_MAX):
            assert not machines.leader.replies
            machines.now += seconds
            machines.leader.machine.sweep(machines.now)
    assert machines.leader.take()[waiter.id].status is Status.DONE
    assert commit(machines, waiter, holder) == [Status.DONE, Status.FAILED]


def test_a_waiter_whose_client_is_gone_leaves_the_queue(machines: Machines) -> None:
    holder, gone, last = (begin(machines, INCREMENT, connection=n) for n in range(3))
    machines.submit(machines.request(Cancel, connection=1))
    assert machines.leader.take()[gone.id].head.decode() == codes.TRANSACTION_TERMINATED
    assert commit(machines, holder) == [Status.DONE]
    assert rows(machines.leader.take()[last.id]) == [[2]]


def test_a_first_statement_runs_again_if_the_holder_committed_meanwhile(
    machines: Machines, monkeypatch: pytest.MonkeyPatch
) -> None:
    holder = begin(machines, INCREMENT)
    lock = refreshing._lock

    def lock_late(*arguments: Any) -> bool:
        monkeypatch.undo()
        assert commit(machines, holder) == [Status.DONE]
        return lock(*arguments)

    monkeypatch.setattr(refreshing, "_lock", lock_late)
    late = begin(machines, INCREMENT)
    assert rows(machines.leader.take()[late.id]) == [[2]]
    assert commit(machines, late) == [Status.DONE]


def test_an_open_transaction_keeps_its_conflicts_through_sweeps(machines: Machines) -> None:
    old, other = begin(machines, READ), begin(machines, READ)
    assert machines.done(machines.write(INCREMENT)) == [Status.DONE]
    for _ in range(3):
        machines.leader.machine.sweep(machines.now)
    assert machines.run(old, INCREMENT).head.decode() == codes.OUTDATED
    machines.run(other, "MATCH (n:N {id: 2}) SET n.count = 5")
    assert commit(machines, old, other) == [Status.FAILED, Status.DONE]
    for _ in range(2):
        machines.leader.machine.sweep(machines.now)
    assert not machines.leader.database.conflicts._recorded


# --- Transactions without writes ------------------------------------------------------------------


def test_replies_say_whether_there_is_anything_to_commit(machines: Machines) -> None:
    plain, keyed = begin(machines, READ), begin(machines, READ, idempotency_key=b"k")
    replies = machines.leader.take()
    assert (replies[plain.id].unwritten, replies[keyed.id].unwritten) == (True, False)
    assert not machines.run(plain, INCREMENT).unwritten
    assert not machines.run(plain, READ).unwritten


@pytest.mark.parametrize("cause", ["idle", "late", "deposed"])
def test_a_gateway_hears_that_it_must_not_commit(machines: Machines, cause: str) -> None:
    timeout_ms = 1_000 if cause == "late" else 0
    request = begin(machines, READ, timeout_ms=timeout_ms)
    machines.leader.take()
    if cause == "deposed":
        machines.leader.machine.role_changed(SoftState(Role.FOLLOWER, 2, 2))
    else:
        machines.leader.machine.sweep(machines.now + (2 if cause == "late" else 61))
    told = [(reply.id, reply.status) for reply in machines.leader.take().values()]
    assert told == [(request.id, Status.ABORTED)]
    assert transaction_of(machines, request) is None


def test_ended_transactions_are_freed_without_the_collector(machines: Machines) -> None:
    """A cycle would keep an old root, with all its chunks, until the next full collection."""
    gc.collect()
    gc.disable()
    try:
        before = sum(type(found) is OpenTransaction for found in gc.get_objects())
        machines.submit(machines.request(Release, transaction=begin(machines, READ).id))
        machines.submit(machines.request(Autocommit, READ))
        assert commit(machines, begin(machines, INCREMENT)) == [Status.DONE]
        assert machines.done(machines.write(INCREMENT)) == [Status.DONE]
        assert sum(type(found) is OpenTransaction for found in gc.get_objects()) == before
    finally:
        gc.enable()
