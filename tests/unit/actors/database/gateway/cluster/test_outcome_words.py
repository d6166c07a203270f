"""What may have been done is never called "not done", whatever else went wrong."""

import asyncio
from typing import Any

import pytest
from machines import Machines

from rayft.actors.base import limits
from rayft.actors.database.execution import results
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.gateway.session.transaction import GatewayTransaction
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Run, Statement
from rayft.bolt.status import COMMIT_OUTCOME_UNKNOWN, retryable
from tests.support.make_request import make_request


def test_a_committed_write_whose_rows_are_lost_is_not_called_undone() -> None:
    """Found by simulation, seed 18: the next leader knows the outcome and has no rows."""

    async def ask() -> None:
        router = Router(1, send, asyncio.get_running_loop(), replication_timeout_s=1.0)
        router_of.append(router)
        router.meet(Introduction("server", 1, 1, None))
        router.on_announcement(1, 1, 1)
        begin = Begin(autocommit=True)
        transaction = GatewayTransaction(router.delivery, Client(), begin, router.notify)
        await router.run(transaction.run(Statement("CREATE (n) RETURN n")))

    def send(_: Introduction, data: bytes) -> None:
        for request in decode_requests(data):
            code = COMMIT_OUTCOME_UNKNOWN.encode()
            reply = Reply(request.id, Status.FAILED, head=code, body=b"committed")
            reply.attempt = request.attempt
            router_of[0].on_replies([reply])

    router_of: list[Router] = []
    with pytest.raises(RequestFailed, match="committed") as failed:
        asyncio.run(ask())
    assert failed.value.code == COMMIT_OUTCOME_UNKNOWN


def committed_write() -> Reply:
    machines = Machines(1)
    machines.lead(1)
    write = machines.write("UNWIND range(1, 9) AS i CREATE (n) RETURN i", rows=1)
    machines.settle()
    assert machines.nodes() == 9
    return machines.leader.take()[write.id]


def failure_of(reply: Reply) -> str:
    assert reply.status is Status.FAILED
    return reply.head.decode()


def test_a_committed_write_whose_cursor_finds_no_room_is_not_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(limits, "CURSORS_MAX", 0)
    code = failure_of(committed_write())
    assert code == COMMIT_OUTCOME_UNKNOWN
    assert not retryable(code)


def test_a_committed_write_whose_rows_have_no_form_is_not_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def encode(*arguments: Any) -> bytes:
        raise ValueError("no form in PackStream")

    monkeypatch.setattr(results, "encode_records", encode)
    code = failure_of(committed_write())
    assert code == COMMIT_OUTCOME_UNKNOWN


class Loop(asyncio.SelectorEventLoop):
    """A loop whose clock can be put forward."""

    skipped = 0.0

    def time(self) -> float:
        return super().time() + self.skipped


def test_a_statement_whose_message_is_lost_ends_with_its_own_time_out() -> None:
    """Found by simulation, seed 13: it waited ten minutes, whatever its client had asked for."""
    loop = Loop()

    def send(_: Introduction, data: bytes) -> None:
        loop.call_soon(put_forward)

    def put_forward() -> None:
        loop.skipped += 2.0

    async def tell() -> None:
        router = Router(1, send, asyncio.get_running_loop(), replication_timeout_s=1.0)
        router.meet(Introduction("server", 1, 1, None))
        request = make_request(Run, transaction=5, timeout_ms=500)
        with pytest.raises(TimeoutError):
            await router.run(router.delivery.ask(Client(), request, 1))

    try:
        loop.run_until_complete(tell())
    finally:
        loop.close()
