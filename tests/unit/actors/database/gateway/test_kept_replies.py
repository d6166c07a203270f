"""Replies to a gateway that cannot be reached, or is not known yet."""

from concurrent.futures import Future
from typing import Any

import pytest

from rayft.actors.database.rpc import transport
from rayft.actors.database.rpc.codec import decode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.transport import Transport

KEY = 77


class Call:
    """What Ray returns of a call that never ends."""

    def future(self) -> Future[Any]:
        return Future()


class Gateway:
    """A gateway's handle, which keeps what is delivered."""

    def __init__(self) -> None:
        self.delivered: list[int] = []
        self.lost: list[int] = []  # of these, without what they said
        self.describe = self.watch = self.deliver = self

    def remote(self, *arguments: Any) -> Any:
        if not arguments:
            return Call()
        answers = decode_replies(arguments[1])
        self.delivered += [reply.id for reply in answers]
        self.lost += [reply.id for reply in answers if reply.status is Status.LOST]
        return None


@pytest.fixture
def server() -> Transport:
    def nothing(*_: int) -> None:
        return

    return Transport(
        1,
        on_down=nothing,
        on_unreachable=nothing,
        on_gateway_down=nothing,
        on_gateway_back=nothing,
    )


def replies(*ids: int, body: bytes = b"") -> list[Reply]:
    return [Reply(i, Status.DONE, body=body) for i in ids]


def introduce(server: Transport) -> list[int]:
    """What a gateway has got, in order, when it is known."""
    handle = Gateway()
    server.meet(Introduction("gateway", 2, 1, handle, key=KEY))
    return handle.delivered


def test_they_are_sent_when_the_gateway_is_introduced(server: Transport) -> None:
    server.reply(KEY, replies(1, 2))
    server.reply(KEY + 1, replies(9))
    server.reply(KEY, replies(3))
    delivered = introduce(server)
    assert delivered == [1, 2, 3]
    server.reply(KEY, replies(4))
    assert delivered == [1, 2, 3, 4]


def test_they_wait_while_the_gateway_is_out_of_sight(server: Transport) -> None:
    """After a partition it may find this server first, and ask; the answer must not be lost."""
    handle = Gateway()
    gateway = Introduction("gateway", 2, 1, handle, key=KEY)
    server.meet(gateway)
    server._on_connection_lost(gateway, was_reachable=True)
    server.reply(KEY, replies(1))
    assert handle.delivered == []
    server._on_reachable(gateway)
    server.reply(KEY, replies(2))
    assert handle.delivered == [1, 2]


def test_they_are_bounded(server: Transport, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "KEPT_BYTES_MAX", 1_000)
    server.reply(KEY, replies(1, body=bytes(600)))
    server.reply(KEY, replies(2, body=bytes(600)))
    server.reply(KEY, replies(3, body=bytes(600)))
    server.reply(KEY, replies(4, body=bytes(100)))
    handle = Gateway()
    server.meet(Introduction("gateway", 2, 1, handle, key=KEY))
    assert handle.delivered == [1, 2, 3, 4]
    assert handle.lost == [2, 3], "the gateway hears that they are gone, and does not wait"


def test_they_are_not_kept_for_ever(server: Transport, monkeypatch: pytest.MonkeyPatch) -> None:
    server.reply(KEY, replies(1))
    server._undelivered.sweep()
    monkeypatch.setattr(transport, "KEPT_SECONDS", -1.0)
    server._undelivered.sweep()
    assert introduce(server) == []
