"""Messages that change between Ray calls and channels: each once, and in order."""

import random

import pytest

from rayft.actors.database.rpc import message_order
from rayft.actors.database.rpc.message_order import MISSING_SECONDS_MAX, OrderedSender, Receiver


class Ways:
    """A slow way and a fast one that may break, with a receiver behind both."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.receiver = Receiver()
        self.taken: list[bytes] = []
        self.calls: list[tuple[int, int, bytes]] = []  # under way
        self.channel: list[tuple[int, bytes]] = []
        self.sender = OrderedSender(lambda *call: self.calls.append(call), stream=1)

    def take(self, stream: int, number: int, message: bytes) -> None:
        self.taken += self.receiver.take(stream, number, message, now=0.0)

    def step(self) -> None:
        """Something happens that may happen."""
        match self.random.choice(("call", "call", "message", "message", "acknowledged", "change")):
            case "call" if self.calls:
                self.take(*self.calls.pop(0))
            case "message" if self.channel:
                self.take(1, *self.channel.pop(0))
            case "acknowledged" if self.sender.has_channel:
                self.sender.acknowledged(self.receiver.taken)
            case "change" if self.random.random() < 0.3:
                if self.sender.has_channel:
                    arriving = self.random.randint(0, len(self.channel))
                    del self.channel[arriving:]
                    self.sender.broke()
                else:
                    self.sender.opened(lambda *message: self.channel.append(message))


@pytest.mark.parametrize("seed", range(30))
def test_whatever_the_ways_do(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 2:  # next to nothing is kept of what goes by calls
        monkeypatch.setattr(message_order, "KEPT_MESSAGES_MAX", 2)
    ways = Ways(seed)
    sent = [str(number).encode() for number in range(60)]
    for message in sent:
        ways.sender.send(message)
        for _ in range(ways.random.randint(0, 4)):
            ways.step()
    while ways.calls or ways.channel:
        ways.step()
    assert ways.taken == sent


def test_a_call_that_raises_was_not_sent() -> None:
    calls: list[int] = []

    def call(stream: int, number: int, message: bytes) -> None:
        if message == b"refused":
            raise RuntimeError
        calls.append(number)

    sender = OrderedSender(call, stream=1)
    sender.send(b"a")
    with pytest.raises(RuntimeError):
        sender.send(b"refused")
    sender.send(b"b")
    assert calls == [1, 2], "no number is missing for whom the others would wait"


def test_what_is_lost_is_not_waited_for_for_ever() -> None:
    receiver = Receiver()
    assert receiver.take(1, 1, b"1", now=0.0) == [b"1"]
    assert receiver.take(1, 3, b"3", now=1.0) == []
    assert receiver.take(1, 4, b"4", now=2.0) == []
    assert receiver.sweep(1.0 + MISSING_SECONDS_MAX / 2) == []
    assert receiver.sweep(1.0 + MISSING_SECONDS_MAX) == [b"3", b"4"]
    assert receiver.take(1, 2, b"2", now=9.0) == [], "it would come behind what was sent later"
    assert receiver.take(1, 5, b"5", now=9.0) == [b"5"]


def test_a_later_stream_begins_anew() -> None:
    receiver = Receiver()
    receiver.take(1, 1, b"old", now=0.0)
    receiver.take(1, 3, b"early", now=0.0)
    assert receiver.take(2, 1, b"new", now=0.0) == [b"new"]
    assert receiver.take(1, 2, b"late", now=0.0) == []
    assert receiver.take(2, 2, b"next", now=0.0) == [b"next"]
