"""SHOW TRANSACTIONS and TERMINATE TRANSACTIONS: what runs is seen, and ended in time or not."""

from typing import Any

import pytest
from machines import GATEWAY, Machines

from rayft.actors.database.execution.failures import terminated
from rayft.actors.database.execution.running_transactions import TOO_LATE, outcome
from rayft.actors.database.execution.stages import Stage
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import (
    Begin,
    Cancel,
    Commit,
    Pull,
    Request,
    Run,
    ShowTransactions,
    Terminate,
)
from rayft.actors.database.statements.transaction_rows import (
    ENDED,
    NOT_FOUND,
    ROW,
    transaction_name,
)
from rayft.actors.raft.ready import Role, SoftState
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from tests.support.make_request import Autocommit

FOREVER = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b "


class Server:
    """A leader with its dispatcher; tasks for the machine's thread run at once."""

    def __init__(self) -> None:
        self.machines = Machines(1)
        self.leader = self.machines.lead(1)
        self.transactions = self.leader.executor.transactions

    def send(self, kind: Any, query: str = "", **fields: Any) -> Request:
        request = self.machines.request(kind, query, **fields)
        self.leader.send(request)
        return request

    def rows(self) -> list[dict[str, Any]]:
        request = self.send(ShowTransactions)
        rows, _ = unpack(self.leader.take()[request.id].body, 0, RESULTS)
        return [dict(zip(ROW, row, strict=True)) for row in rows]

    def terminate(self, *identities: int) -> list[str]:
        names = [transaction_name(GATEWAY, identity) for identity in identities]
        request = self.machines.request(Terminate, names=names)
        self.leader.send(request)
        reply = next(r for r in self.leader.replies if r.id == request.id)
        found, _ = unpack(reply.body, 0, RESULTS)
        return [found[name] for name in names]

    def answer(self, request: Request) -> tuple[Status, str]:
        self.machines.settle()
        reply = self.leader.take()[request.id]
        return reply.status, reply.head.decode() if reply.status is Status.FAILED else ""


@pytest.fixture
def server() -> Server:
    return Server()


STOPPED = (Status.FAILED, codes.TRANSACTION_TERMINATED)


def test_a_write_that_waits_is_never_executed(server: Server) -> None:
    doomed, other = server.send(Autocommit, "CREATE (:A)"), server.send(Autocommit, "CREATE (:B)")
    shown = {row["transaction"]: row for row in server.rows()}
    row = shown[transaction_name(GATEWAY, doomed.id)]
    assert (row["query"], row["status"], row["query_id"]) == ("CREATE (:A)", "Blocked", doomed.id)
    assert server.terminate(doomed.id, 5) == [ENDED, NOT_FOUND]
    server.machines.settle()
    replies = server.leader.take()
    assert replies[doomed.id].head.decode() == codes.TRANSACTION_TERMINATED
    assert replies[other.id].status is Status.DONE
    assert server.machines.nodes() == 1
    assert server.rows() == []


def test_a_write_that_runs_ends_and_the_others_go_on(server: Server) -> None:
    """The flag comes while the batch is executed: only whom it is for is stopped by it."""
    doomed = server.send(Autocommit, FOREVER + "CREATE (:A)")
    other = server.send(Autocommit, "CREATE (:B)")
    running = server.transactions.find(GATEWAY, doomed.id)
    looks = iter(range(1_000_000))

    def clock() -> float:  # the budget asks the time
        if next(looks) == 20:
            assert running.stage is Stage.RUNNING
            server.transactions.abort(running, terminated)
        return 1_000.0

    server.leader.clock = clock
    server.machines.settle()
    replies = server.leader.take()
    assert replies[doomed.id].head.decode() == codes.TRANSACTION_TERMINATED
    assert replies[other.id].status is Status.DONE
    assert server.machines.nodes() == 1
    assert outcome(running) == ENDED


def test_what_has_been_executed_is_not_called_terminated(server: Server) -> None:
    late = server.send(Autocommit, "CREATE (:A)")
    server.leader.machine.run_pending()
    assert [row["status"] for row in server.rows()] == ["Closing"]
    assert server.terminate(late.id) == [TOO_LATE]
    assert server.answer(late) == (Status.DONE, "")


def test_a_read_whose_rows_are_left(server: Server) -> None:
    read = server.send(Autocommit, FOREVER + "RETURN a", read_only=True, rows=1)
    assert server.leader.take()[read.id].status is Status.MORE
    assert [row["status"] for row in server.rows()] == ["Running"]
    assert server.terminate(read.id) == [ENDED]
    assert server.answer(server.send(Pull, cursor=read.id, rows=1)) == STOPPED
    assert server.rows() == []


def test_rows_of_a_committed_write_can_be_read_all_the_same(server: Server) -> None:
    write = server.send(Autocommit, "UNWIND range(1, 9) AS i CREATE (a:A) RETURN i", rows=1)
    assert server.answer(write)[0] is Status.MORE
    assert server.terminate(write.id) == [TOO_LATE]
    assert server.answer(server.send(Pull, cursor=write.id, rows=-1)) == (Status.DONE, "")


@pytest.mark.parametrize("step", ["RUN", "COMMIT"])
def test_an_open_transaction(server: Server, step: str) -> None:
    begin = server.send(Begin, idempotency_key=b"mine")
    assert server.answer(server.send(Run, "CREATE (:A)", transaction=begin.id)) == (Status.DONE, "")
    (row,) = server.rows()
    assert (row["status"], row["query_id"], row["name"]) == ("Running", 0, "mine")
    assert server.terminate(begin.id) == [ENDED]
    following = server.send(Run if step == "RUN" else Commit, "CREATE (:A)", transaction=begin.id)
    assert server.answer(following) == STOPPED
    assert server.machines.nodes() == 0


def test_a_transaction_whose_rows_are_being_read_is_not_idle(server: Server) -> None:
    begin = server.send(Begin)
    read = server.send(Run, FOREVER + "RETURN a", transaction=begin.id, rows=1)
    for seconds, expected in ((40, Status.MORE), (40, Status.MORE), (61, Status.FAILED)):
        server.machines.now += seconds
        server.leader.executor.transactions.sweep(server.machines.now)
        assert server.answer(server.send(Pull, cursor=read.id, rows=1))[0] is expected


def test_a_client_that_is_gone_leaves_nothing_running(server: Server) -> None:
    mine = server.send(Autocommit, "CREATE (:A)", connection=3)
    other = server.send(Autocommit, "CREATE (:B)", connection=4)
    server.send(Cancel, connection=3)
    later = server.send(Autocommit, "CREATE (:C)", connection=3)
    server.machines.settle()
    replies = server.leader.take()
    assert replies[mine.id].status is Status.FAILED
    assert {replies[request.id].status for request in (other, later)} == {Status.DONE}


def test_a_client_that_is_gone_leaves_no_transaction_behind(server: Server) -> None:
    """BEGIN with a query waits for a majority when its client goes: nothing may be locked by it."""
    server.leader.leased = False
    begin = server.send(Begin, "CREATE (:A)", connection=3)
    server.send(Cancel, connection=3)
    server.leader.machine.reading.confirmed([(1, 1)])
    assert server.answer(begin) == STOPPED
    assert server.rows() == []


@pytest.mark.parametrize("leads", [True, False])
def test_unanswered_requests_are_forgotten(server: Server, leads: bool) -> None:
    server.send(Autocommit, "CREATE (:A)")
    server.leader.machine.run_pending()
    if not leads:
        server.leader.machine.role_changed(SoftState(Role.FOLLOWER, 2, 2))
    server.transactions.sweep(server.machines.now)
    assert len(server.rows()) == leads
    server.transactions.sweep(server.machines.now + 10_000.0)
    assert server.rows() == []


def test_what_an_operator_allows(server: Server) -> None:
    server.leader.configure(seconds_max=5.0, bytes_max=1 << 16)
    collected = "UNWIND range(1, 100000) AS x WITH collect(x) AS xs RETURN size(xs)"
    read = server.send(Autocommit, collected, read_only=True)
    assert server.answer(read) == (Status.FAILED, codes.MEMORY_POOL_OUT_OF_MEMORY)
    for asked, seconds in ((0, 5.0), (900, 0.9), (60_000, 5.0)):
        write = server.send(Autocommit, "CREATE (:A)", timeout_ms=asked)
        assert server.transactions.find(GATEWAY, write.id).deadline == server.machines.now + seconds
