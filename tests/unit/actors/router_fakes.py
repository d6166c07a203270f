"""A router among pretended servers, in a loop whose clock runs as fast as its tasks."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from rayft.actors.base import formats
from rayft.actors.database.gateway.cluster import delivery, request_batcher, router
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.commands.execution import execute
from rayft.actors.database.gateway.session.events import Execute
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Administer, Request, Statement
from rayft.actors.database.statements.classification import classify
from rayft.bolt.packer import Packer
from rayft.bolt.records import decode_messages, decode_records
from tests.support.make_request import Autocommit, make_request

REPLICATION_TIMEOUT = 30.0
AGES = 1e9


class Loop(asyncio.SelectorEventLoop):
    """A loop whose clock can be put forward."""

    skipped = 0.0

    def time(self) -> float:
        return super().time() + self.skipped


class Servers:
    """Servers 1 to 3 behind a router whose home is 1."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.router = Router(1, self._send, loop, replication_timeout_s=REPLICATION_TIMEOUT)
        self.client = Client(login=CLUSTER)
        self.caller = Caller(self.router, self.client)
        self.lives: dict[int, Introduction] = {}
        self.messages: list[tuple[int, list[Request]]] = []
        self.arrived: asyncio.Queue[tuple[int, Request]] = asyncio.Queue()
        self.broken: set[int] = set()
        for server_id in (1, 2, 3):
            self.start(server_id, 1)

    def start(self, server_id: int, incarnation: int) -> None:
        life = self.lives[server_id] = Introduction(
            "server", server_id, incarnation, None, format=formats.NEWEST
        )
        assert self.router.meet(life)

    def _send(self, server: Introduction, data: bytes) -> None:
        if server.server_id in self.broken:
            raise ConnectionError
        requests = decode_requests(data)
        self.messages.append((server.server_id, requests))
        for request in requests:
            self.arrived.put_nowait((server.server_id, request))

    async def next(self) -> tuple[int, Request]:
        return await self.arrived.get()

    def answer(self, request: Request, status: Status, index: int = 0, **fields: Any) -> None:
        self.router.on_replies(
            [Reply(request.id, status, index, attempt=request.attempt, **fields)]
        )

    def kill(self, server_id: int) -> None:
        self.router.lose(self.lives[server_id])

    def elect(self, server_id: int, term: int) -> None:
        """As it is heard: of a candidate first, of the winner then."""
        self.router.on_announcement(server_id, term, 0)
        self.router.on_announcement(server_id, term, server_id)

    def write(self) -> Request:
        return make_request(Autocommit, query="CREATE ()")

    async def deliver_write(self, request: Request) -> tuple[Reply, int]:
        answer = await self.router.run(self.router.delivery.write(self.client, request))
        return answer.reply, answer.server

    async def deliver_read(self, request: Any) -> tuple[Reply, int]:
        answer = await self.router.run(self.router.delivery.read(self.client, request))
        return answer.reply, answer.server

    async def deliver_commit(self, request: Any, server: int, term: int) -> Reply:
        return await self.router.run(
            self.router.delivery.commit(self.client, request, server, term)
        )

    async def tell(self, request: Request, server: int, timeout: float | None = None) -> Reply:
        steps = self.router.delivery.ask(self.client, request, server, seconds=timeout)
        return await self.router.run(steps)

    async def administer(self, query: str, *, changes: bool = True) -> Reply:
        request = Administer(query=query)
        return await self.router.run(
            self.router.delivery.administer(self.client, request, changes=changes)
        )

    def start_writing(self, request: Request) -> asyncio.Task[tuple[Reply, int]]:
        return asyncio.create_task(self.deliver_write(request))

    def start_reading(self, request: Request) -> asyncio.Task[tuple[Reply, int]]:
        return asyncio.create_task(self.deliver_read(request))

    async def asked_to_write(self) -> tuple[asyncio.Task[tuple[Reply, int]], Request]:
        """A write under way, and what a server was sent of it."""
        task = asyncio.create_task(self.deliver_write(self.write()))
        _, sent = await self.next()
        return task, sent

    async def quiet(self) -> None:
        """Let everything happen that needs no time."""
        for _ in range(20):
            await asyncio.sleep(0)

    async def skip(self, seconds: float) -> None:
        await self.quiet()
        loop = asyncio.get_running_loop()
        assert isinstance(loop, Loop)
        loop.skipped += seconds
        await self.quiet()


async def run_command(
    caller: Caller, text: str, *, inside: bool = False, read: bool = False, **parameters: Any
) -> tuple[list[str], list[list[Any]]]:
    """The columns and rows with which a gateway answers a command."""
    command = classify(text)
    assert command is not None
    statement = Statement(text, Packer().pack(parameters) if parameters else b"")
    reply = await execute(caller, Execute(command, statement, inside, read, None))
    (head,) = decode_messages(reply.head, DIALECTS[0])
    return head.metadata["fields"], decode_records(reply.body, DIALECTS[0])


def run(test: Callable[[Servers], Awaitable[None]]) -> None:
    async def main() -> None:
        servers = Servers()
        await test(servers)
        assert servers.arrived.empty(), "something was sent that the test does not know of"
        assert not servers.router._waiting
        assert not servers.router.delivery._open

    with asyncio.Runner(loop_factory=Loop) as runner:
        runner.run(main())


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(delivery, "RETRY_SECONDS", 0.0)
    monkeypatch.setattr(router, "GRACE_SECONDS", 0.0)
    monkeypatch.setattr(request_batcher, "LINGER_SECONDS", 0.0)
