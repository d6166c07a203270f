"""A gateway's way to a server: by calls, through a channel, and by calls again."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from polling import running_poller

from rayft.actors.database.gateway.cluster.server_channel import ServerChannel
from rayft.actors.database.rpc.channels import Channels
from rayft.actors.database.rpc.codec import decode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.message_order import Receiver
from rayft.actors.database.rpc.replies import Reply, Status

KEY = 77


class Server:
    """Takes what comes both ways, in its order, and answers each message."""

    def __init__(self) -> None:
        self.receiver = Receiver()
        self.called: list[bytes] = []
        self.taken_messages: list[bytes] = []
        self.submit_call = self
        self.channels = Channels(1, self, running_poller(), self.reply)
        self.channels.listen("127.0.0.1", 0)
        self.replied: list[int] = []

    def introduction(self, *, channels: bool = True) -> Introduction:
        endpoints = self.channels.endpoints if channels else ()
        return Introduction(
            "server", 1, 1, _Handle(self), endpoints=endpoints, secret=self.channels.secret
        )

    def deliver(self, data: bytes) -> None: ...

    def submit(self, gateway: int, data: bytes, stream: int = 0, number: int = 0) -> None:
        assert gateway == KEY
        messages = self.receiver.take(stream, number, data, time.monotonic()) if number else [data]
        self.taken_messages += messages
        for message in messages:
            self.channels.reply(gateway, [Reply(int(message), Status.DONE)])

    def taken(self, gateway: int) -> int:
        return self.receiver.taken

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        self.replied += [reply.id for reply in replies]

    def unreachable(self, peer: int) -> None: ...


class _Handle:
    def __init__(self, server: Server) -> None:
        self._server = server
        self.submit = self

    def remote(self, gateway: int, data: bytes, *numbers: int) -> None:
        self._server.called.append(data)
        self._server.submit(gateway, data, *numbers)


def run(test: Callable[[], Awaitable[None]]) -> None:
    async def limited() -> None:
        async with asyncio.timeout(30):
            await test()

    asyncio.run(limited())


async def eventually(probe: Callable[[], Any]) -> None:
    while not probe():
        await asyncio.sleep(0.005)


def numbers(server: Server) -> list[int]:
    return [int(message) for message in server.taken_messages]


def test_the_way_changes_and_nothing_is_lost() -> None:
    async def test() -> None:
        server, answers = Server(), []

        def replied(data: bytes) -> None:
            answers.extend(reply.id for reply in decode_replies(data))

        channel = ServerChannel(KEY, server.introduction(), 1, replied)
        channel.send(b"1")
        assert server.called == [b"1"], "there is no channel yet"
        await eventually(lambda: channel.connected)
        channel.send(b"2")
        channel.send(b"3")
        await eventually(lambda: answers[-2:] == [2, 3])
        assert server.called == [b"1"]
        server.channels._gateways[KEY].connection.close()
        channel.send(b"4")  # into the broken channel, as nobody knows yet
        await eventually(lambda: numbers(server) == [1, 2, 3, 4])
        await eventually(lambda: channel.connected)
        channel.send(b"5")
        await eventually(lambda: answers[-1] == 5)
        assert numbers(server) == [1, 2, 3, 4, 5]
        channel.close()

    run(test)


def test_a_server_without_channels_gets_numbered_calls() -> None:
    async def test() -> None:
        server = Server()
        channel = ServerChannel(KEY, server.introduction(channels=False), 1, lambda data: None)
        channel.send(b"1")
        assert (server.called, server.receiver.taken) == ([b"1"], 1)

    run(test)
