"""How a server's messages become Ray's calls."""

from concurrent.futures import Future
from types import SimpleNamespace

from rayft.actors.base import formats
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.traffic import Traffic
from rayft.actors.database.rpc.transport import Transport


class Handle:
    """Keeps each call's arguments in the queue in which Ray orders it: the one that it names."""

    def __init__(self, queues, group=""):
        self._queues, self._group = queues, group
        self.describe = self.deliver = self.deliver_bulk = self

    def options(self, concurrency_group):
        return Handle(self._queues, concurrency_group)

    def remote(self, *arguments):
        self._queues.setdefault(self._group, []).extend(arguments)
        return SimpleNamespace(future=Future)


def test_heartbeats_are_not_ordered_behind_entries():
    callbacks = "on_down", "on_unreachable", "on_gateway_down", "on_gateway_back"
    transport, queues = Transport(1, **dict.fromkeys(callbacks, print)), {}
    transport.meet(Introduction("server", 2, 1, Handle(queues), format=formats.NEWEST))
    transport.send(2, b"entries", Traffic.BULK)
    transport.send(2, b"heartbeat", Traffic.CONTROL)
    assert queues == {"bulk": [b"entries"], "": [b"heartbeat"]}
