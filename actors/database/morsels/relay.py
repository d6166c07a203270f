"""Relays the messages of parallel reads between a server, its readers and other servers.

A message for all processes of a server goes to its readers, or to the server if it has none.

An ``Address`` is a pair (server, reader). ``EVERY`` in either field means all of them, and ``OWN``
means this server, or the server's own process.
"""

import threading
from collections.abc import Callable, Collection, Mapping
from math import inf

from msgspec import structs

from rayft.actors.database.rpc.morsel_messages import (
    EVERY,
    OWN,
    Address,
    Hold,
    MorselDone,
    MorselMessage,
)

Send = Callable[[MorselMessage], None]
Readers = Callable[[bool], Mapping[int, Send]]

# The rate limit for rows sent to other servers, since they share connections with Raft's messages.
# A morsel whose result exceeds the limit is handed back to the coordinator without its result.
BYTES_PER_SECOND = 32 << 20
BURST_BYTES = 4 << 20
# A parallel read that has run for this time would benefit from more readers.
LONG_SECONDS = 1.0


class Relay:
    """Routes messages of parallel reads among a server, its readers and peers. Thread-safe.

    Args:
        own: receives the messages for the server's own process.
        readers: returns the send functions of all readers, or of the ready ones, keyed by number.
        peers: returns the other servers that support parallel reads.
    """

    def __init__(
        self,
        server_id: int,
        own: Send,
        readers: Readers,
        peers: Callable[[], Collection[int]],
        to_peer: Callable[[int, MorselMessage], None],
        clock: Callable[[], float],
    ) -> None:
        self._long_read_at = -inf
        self._id = server_id
        self._own = own
        self._readers = readers
        self._peers = peers
        self._to_peer = to_peer
        self._clock = clock
        self._lock = threading.Lock()
        self._spare_bytes = float(BURST_BYTES)
        self._counted_at = clock()

    def has_long_reads(self, seconds: float) -> bool:
        """Whether a long read has asked for helpers here within the last ``seconds``."""
        return self._clock() - self._long_read_at < seconds

    def has_helpers(self, is_asked: bool) -> bool:
        """Whether a read in the server's process can ask any other process for help."""
        return bool(self._readers(True) or (is_asked and self._peers()))

    def send(self, message: MorselMessage, reader: int = OWN) -> None:
        """Forward a message from the server's own process, or from one of its readers."""
        to = message.to
        body = message.body
        sender = Address(self._id, reader)
        servers = [*self._peers(), self._id] if to.server == EVERY else [to.server or self._id]
        if isinstance(body, Hold):
            body = structs.replace(body, servers=len(servers))
        elif isinstance(body, MorselDone) and servers != [self._id]:
            body = body if self._may_send(len(body.outcome)) else structs.replace(body, outcome=b"")
        for server in servers:
            addressed = MorselMessage(Address(server, to.reader), body, sender)
            if server == self._id:
                self.deliver(addressed)
            else:
                self._to_peer(server, addressed)

    def deliver(self, message: MorselMessage) -> None:
        """Deliver a message to its recipients among this server and its readers."""
        body = message.body
        reader = message.to.reader
        readers = self._readers(reader == EVERY)
        if reader == EVERY:
            receivers = [*readers.values()] or [self._own]
        else:
            receivers = [self._own] if reader == OWN else [*filter(None, [readers.get(reader)])]
        if isinstance(body, Hold):
            is_near = message.sender.server == self._id
            body = structs.replace(body, processes=len(receivers), is_near=is_near)
            if body.age_seconds >= LONG_SECONDS:
                self._long_read_at = self._clock()
        for receive in receivers:
            receive(structs.replace(message, body=body))

    def _may_send(self, size_bytes: int) -> bool:
        """Take ``size_bytes`` from the token bucket; return False if it has too few."""
        with self._lock:
            now = self._clock()
            spare = self._spare_bytes + (now - self._counted_at) * BYTES_PER_SECOND
            self._spare_bytes = min(spare, BURST_BYTES)
            self._counted_at = now
            if size_bytes > self._spare_bytes:
                return False
            self._spare_bytes -= size_bytes
            return True
