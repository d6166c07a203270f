"""SHOW RAFT INFO at a gateway whose server is away."""

import asyncio

import pytest
from router_fakes import run_command

from rayft.actors.base import limits
from rayft.actors.base.errors import NotDone
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.session.failures import failure_of
from rayft.actors.database.rpc.introduction import Introduction
from rayft.bolt.status import DATABASE_UNAVAILABLE, retryable

SERVER = Introduction("server", 1, 1, None)


def silent_router() -> Router:
    return Router(
        1, lambda _server, _data: None, asyncio.get_running_loop(), replication_timeout_s=1.0
    )


def test_a_server_that_is_not_there_can_be_asked_again() -> None:
    async def test() -> None:
        with pytest.raises(NotDone, match="Server 1") as caught:
            await run_command(Caller(silent_router()), "SHOW RAFT INFO")
        failure = failure_of(caught.value)
        assert (failure.code, failure.message) == (DATABASE_UNAVAILABLE, str(caught.value))
        assert retryable(failure.code)

    asyncio.run(test())


def test_so_can_one_that_is_lost_while_it_is_asked() -> None:
    async def test() -> None:
        router = silent_router()
        router.meet(SERVER)
        asked = asyncio.ensure_future(run_command(Caller(router), "SHOW RAFT INFO"))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        router.lose(SERVER)
        with pytest.raises(NotDone):
            await asked

    asyncio.run(test())


def test_and_one_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "INFORMATION_SECONDS_MAX", 0.0)

    async def test() -> None:
        router = silent_router()
        router.meet(SERVER)
        with pytest.raises(NotDone):
            await run_command(Caller(router), "SHOW RAFT INFO")

    asyncio.run(test())
