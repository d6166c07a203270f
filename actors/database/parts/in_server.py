"""Puts together a server's relay and its own end of the exchange of parts."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from rayft.actors.base import formats
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.parts.exchange import Exchange
from rayft.actors.database.parts.helper import Helper
from rayft.actors.database.parts.relay import Relay
from rayft.actors.database.parts.states import States
from rayft.actors.database.parts.threads import PartThreads
from rayft.actors.database.rpc.part_notes import PartNote
from rayft.actors.database.rpc.peer_messages import SendNote
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.cypher.runtime.budget import SharedMemory

__all__ = ["ServerParts"]


class ServerParts:
    """Thread-safe.

    Args:
        threads: None if this server divides no read, and helps with none.
        readers: see ``Relay``.
        peers: gives the other members to which messages can be sent now.
    """

    def __init__(
        self,
        server_id: int,
        runtime: Runtime,
        threads: PartThreads | None,
        replica: Replica,
        has_graph: bool,
        host: Host,
        memory: Callable[[], SharedMemory],
        readers: Callable[[], Mapping[int, Callable[[PartNote], None]]],
        peers: Callable[[], Collection[int]],
    ) -> None:
        relay = self.relay = Relay(
            server_id,
            lambda note: self._exchange.receive(note),
            readers,
            lambda: peers() if replica.format >= formats.READS_IN_PARTS else (),
            lambda peer, note: host.post(SendNote(peer, note)),
            runtime.clock,
        )
        states = None
        if threads is not None and has_graph:
            states = States(lambda: replica, lambda _: replica.applied_index, runtime.clock)
        own = threads or PartThreads(1)
        self.helper = Helper(runtime, own, states, host.submit, memory, relay.send)
        self._exchange = Exchange(runtime, own, self.helper, relay.send, relay.has_helpers, 0)
        self.workers = None if threads is None else self._exchange
