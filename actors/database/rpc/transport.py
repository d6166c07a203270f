"""Sends a server's one-way messages to other servers and gateways, and detects their failure.

A message goes through a channel (``channels.py``) where there is one, and else by a Ray call.
Nothing here waits. A message that cannot be sent is dropped: Raft repeats it, and a gateway whose
reply is lost asks again.

A newly introduced peer is called at once. Its answer shows that it is reachable without Ray's head,
which knows where it runs. A ``watch`` call follows, and fails some milliseconds after the peer's
process dies. A broken connection gives a different error, and the peer may be alive beyond a
partition. The transport then keeps the peer and retries, because nobody will introduce it again.
"""

import queue
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from typing import Any

import ray
from msgspec import msgpack
from ray.exceptions import ActorUnavailableError, RayError

from rayft.actors.base.logs import log
from rayft.actors.database.health.announcement import GroupHealth
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.channels import Channels
from rayft.actors.database.rpc.cluster_name import ClusterName, Named
from rayft.actors.database.rpc.codec import encode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.rpc.replies import Reply, lost_replies
from rayft.actors.database.rpc.traffic import Traffic

# The interval between probes of a peer whose connection broke.
PROBE_INTERVAL_SECONDS = 0.5
# The interval at which expired undelivered replies are dropped.
SWEEP_SECONDS = 10.0
# The limits on replies buffered for an unreachable gateway (``_UndeliveredReplies``). After a long
# partition gRPC lets two minutes pass between two attempts to connect, so one direction may heal
# that much later than the other.
KEPT_SECONDS = 180.0
KEPT_BYTES_MAX = 16 * 2**20
# All Ray calls to one actor share a connection, so larger bulk messages go through the object
# store, which has connections of its own.
INLINE_BYTES_MAX = 16 * 1024

# Why a server is refused: it was removed from the cluster; it comes without the data directory that
# it had; its version cannot read the log.
REMOVED = "removed"
LOST = "lost"
OUTDATED = "outdated"


class _UndeliveredReplies:
    """Buffers replies to gateways that are currently unknown or unreachable.

    A gateway that is introduced to this server may ask before this server is introduced to it, and
    after a partition it may find this server first. If the reply were dropped, the gateway would
    wait until the request's deadline, which is that of the longest query.
    """

    def __init__(self) -> None:
        self._messages: dict[int, list[Sequence[Reply]]] = {}
        self._since: dict[int, float] = {}
        self._bytes = 0

    def keep(self, gateway: int, replies: Sequence[Reply]) -> None:
        """Keep replies for a gateway; beyond a limit, keep only markers that they were lost.

        The markers need no limit of their own, because a gateway limits its outstanding requests.
        """
        if self._bytes + sum(map(_size, replies)) > KEPT_BYTES_MAX:
            log.warning("replies to a gateway out of reach are dropped", replies=len(replies))
            replies = lost_replies(replies)
        self._bytes += sum(map(_size, replies))
        self._since.setdefault(gateway, time.monotonic())
        self._messages.setdefault(gateway, []).append(replies)

    def take(self, gateway: int) -> list[Sequence[Reply]]:
        """Remove and return the messages that were buffered for a gateway."""
        self._since.pop(gateway, None)
        messages = self._messages.pop(gateway, [])
        self._bytes -= sum(_size(reply) for replies in messages for reply in replies)
        return messages

    def sweep(self) -> None:
        """Drop the replies for gateways that have not come back in time."""
        oldest = time.monotonic() - KEPT_SECONDS
        for gateway in [g for g, since in self._since.items() if since < oldest]:
            self.take(gateway)


def _size(reply: Reply) -> int:
    return len(reply.head) + len(reply.body) + len(reply.tail) + 64


def look_up(other: Introduction) -> Future[Introduction | None]:
    """Ask a process to describe itself again, and return the future of its introduction.

    The result is None if the process has ended. The future has a ``ConnectionError`` if the process
    is out of reach.
    """
    result: Future[Introduction | None] = Future()

    def ended(call: Future[Any]) -> None:
        try:
            description = call.result()
        except ActorUnavailableError as error:
            result.set_exception(ConnectionError(str(error)))
        except RayError:
            result.set_result(None)
        else:
            present = Introduction.of(other.handle, description) if description else None
            # A call to another Ray cluster reaches whichever server has that port now.
            result.set_result(
                present if present and present.process_key == other.process_key else None
            )

    try:
        other.handle.describe.remote().future().add_done_callback(ended)
    except RayError as error:  # too many calls are pending
        result.set_exception(ConnectionError(str(error)))
    return result


def _has_bulk_queue(peer: Introduction) -> bool:
    return not isinstance(peer.handle, RemoteActor)


class Transport:
    """Sends a server's messages to peers and gateways, and notices when they end.

    Any thread may call ``send``, ``reply`` and ``announce``. The transport opens channels to other
    servers of its Ray cluster only if ``dials`` is True. Gateways decide for themselves whether to
    open one. ``cluster`` returns the name that announcements and refusals carry. Announcements
    also carry ``decisions``.
    """

    def __init__(
        self,
        server_id: int,
        *,
        on_down: Callable[[int], None],
        on_unreachable: Callable[[int], None],
        on_gateway_down: Callable[[int], None],
        on_gateway_back: Callable[[], None],
        channels: Channels | None = None,
        dials: bool = True,
        group: int = 0,
        cluster: Callable[[], ClusterName] = ClusterName,
    ) -> None:
        self._group = group
        self._cluster = cluster
        self.decisions = PeerDecisions((server_id, "", 0, ""))
        self._server_id = server_id
        self._on_down = on_down
        self._on_unreachable = on_unreachable
        self._on_gateway_down = on_gateway_down
        self._on_gateway_back = on_gateway_back
        self._channels = channels
        self._dials = dials
        self._peers: dict[int, Introduction] = {}
        self._gateways: dict[int, Introduction] = {}  # by key
        # The keys of the gateways that are unreachable.
        self._unreachable_gateways: set[int] = set()
        self._undelivered = _UndeliveredReplies()
        # The open ``watch`` call of each reachable peer, which ends when that process does.
        self._watches: dict[Future[Any], Introduction] = {}
        self._probes: dict[Future[Any], Introduction] = {}  # pending probes of unreachable peers
        # The completed calls of ``_watches`` and ``_probes``.
        self._ended_calls: queue.SimpleQueue[Future[Any]] = queue.SimpleQueue()
        # When to probe each unreachable peer.
        self._next_probes: list[tuple[float, Introduction]] = []
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._watch, name="watch", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def meet(self, newcomer: Introduction) -> bool:
        """Record a server's or gateway's latest incarnation; return whether it is new."""
        buffered: list[Sequence[Reply]] = []
        with self._lock:
            if newcomer.kind == "server":
                if newcomer.server_id == self._server_id:
                    return False
                known = self._peers.get(newcomer.server_id)
                if (
                    known is not None
                    and known.directory == newcomer.directory
                    and known.incarnation >= newcomer.incarnation
                ):
                    return False
                self._peers[newcomer.server_id] = newcomer
            else:
                if newcomer.key in self._gateways:
                    return False
                self._gateways[newcomer.key] = newcomer
                buffered = self._undelivered.take(newcomer.key)
            self._probes[self._future(newcomer.handle.describe.remote())] = newcomer
        log.info("met", kind=newcomer.kind, id=newcomer.server_id, incarnation=newcomer.incarnation)
        # Calls to another Ray cluster would go to the same port, but all on one connection.
        dials = self._dials or isinstance(newcomer.handle, RemoteActor)
        if dials and self._channels is not None and newcomer.kind == "server":
            self._channels.connect(newcomer.server_id, newcomer.endpoints, newcomer.secret)
        for replies in buffered:
            self.reply(newcomer.key, replies)
        return True

    def gateways(self) -> list[Introduction]:
        """The gateways of this server that have been introduced."""
        with self._lock:
            return [one for one in self._gateways.values() if one.server_id == self._server_id]

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None:
        """Send a message to another server: by a channel if one is open, and else by a Ray call."""
        if self._channels is not None and self._channels.send(peer, data, traffic):
            return
        known = self._peers.get(peer)
        if known is None:
            return
        try:
            if traffic is Traffic.BULK and _has_bulk_queue(known):
                argument = data if len(data) <= INLINE_BYTES_MAX else ray.put(data)
                # Ray orders calls by the group that the caller names, and not by the method's own.
                # Without the option, heartbeats wait until the receiver has fetched the argument.
                known.handle.deliver_bulk.options(concurrency_group="bulk").remote(argument)
            else:
                known.handle.deliver.remote(data)
        except RayError:
            self._on_unreachable(peer)

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        """Send replies to a gateway, or buffer them while it is unknown or unreachable."""
        if self._channels is not None and self._channels.reply(gateway, replies):
            return
        known = self._gateways.get(gateway)
        if known is None or gateway in self._unreachable_gateways:
            with self._lock:
                known = self._gateways.get(gateway)
                if known is None or gateway in self._unreachable_gateways:
                    self._undelivered.keep(gateway, replies)
                    return
        try:
            known.handle.deliver.remote(self._server_id, encode_replies(replies), self._group)
        except RayError:
            log.warning("a reply could not be sent", gateway=known.server_id)

    def connected(self) -> tuple[tuple[int, int], ...]:
        """The (id, incarnation) of each server that has answered and has not been lost."""
        with self._lock:
            watched = filter(self._is_known, self._watches.values())
            servers = [peer for peer in watched if peer.kind == "server"]
        return tuple(sorted((peer.server_id, peer.incarnation) for peer in servers))

    def announce(self, server_id: int, incarnation: int, term: int, leader: int, role: int) -> None:
        """Tell all gateways who leads, as far as this server knows."""
        self._tell_gateways("announce", server_id, incarnation, term, leader, role)

    def announce_readers(self, term: int, readers: tuple[int, ...]) -> None:
        """Tell all gateways which members may answer reads on their own."""
        self._tell_gateways("announce_readers", term, readers)

    def announce_unheard(self, term: int, members: tuple[int, ...]) -> None:
        """Tell all gateways which members do not answer the leader."""
        self._tell_gateways("announce_unheard", term, members)

    def announce_health(self, health: GroupHealth) -> None:
        """Tell all gateways which members the leader considers unhealthy."""
        self._tell_gateways("announce_health", msgpack.encode(health))

    def _tell_gateways(self, method: str, *arguments: Any) -> None:
        named = *self._named(self._group), tuple(self.decisions)
        for known in list(self._gateways.values()):
            with suppress(RayError):
                getattr(known.handle, method).remote(*arguments, named)

    def _named(self, number: int) -> Named:
        """Pair a group's or server's number with this server's cluster name, for a message."""
        return number, tuple(self._cluster())

    def refuse(self, newcomer: Introduction, kind: str, reason: str) -> None:
        """Tell a server why it must not take part; see ``ServerActor.refused``."""
        log.warning(
            "refused", id=newcomer.server_id, incarnation=newcomer.incarnation, reason=reason
        )
        with suppress(RayError):
            newcomer.handle.refused.remote(self._named(self._server_id), kind, reason)

    def dismiss(self, peer: int, reason: str) -> None:
        """Tell a server that is known here that it was removed."""
        known = self._peers.get(peer)
        if known is not None:
            self.refuse(known, REMOVED, reason)

    def forget(self, other: Introduction) -> None:
        """Treat a server or gateway as ended, because it belongs to another cluster."""
        with self._lock:
            known = [*self._peers.values(), *self._gateways.values()]
        for one in known:
            if one.process_key == other.process_key:
                self._on_process_ended(one)

    def forget_replaced(self, is_replaced: Callable[[Introduction], bool]) -> None:
        """Forget the servers whose place another has taken, and their gateways.

        If their host has lost power, nothing else would report their end.
        """
        with self._lock:
            ids = {one.server_id for one in self._peers.values() if is_replaced(one)}
            known = [*self._peers.values(), *self._gateways.values()]
        for one in known:
            if one.server_id in ids:
                self._on_process_ended(one)

    def _future(self, call: Any) -> Future[Any]:
        """The future of an actor call, whose completion wakes the watching thread."""
        future: Future[Any] = call.future()
        future.add_done_callback(self._ended_calls.put)
        return future

    def _watch(self) -> None:
        """Run the thread that notices when peers die or become unreachable."""
        while True:
            self._probe_unreachable()
            with self._lock:
                self._undelivered.sweep()
            wait = PROBE_INTERVAL_SECONDS if self._next_probes else SWEEP_SECONDS
            with suppress(queue.Empty):
                self._on_call_ended(self._ended_calls.get(timeout=wait))

    def _on_call_ended(self, call: Future[Any]) -> None:
        """Handle the completion of a ``watch`` call, or of a probe of a peer."""
        with self._lock:
            probed = self._probes.pop(call, None)
            peer = probed or self._watches.pop(call)
        try:
            call.result()
        except ActorUnavailableError:
            self._on_connection_lost(peer, was_reachable=probed is None)
        except RayError:
            self._on_process_ended(peer)
        else:
            # A ``watch`` call returns only when its process stops. A probe's result shows life.
            if probed is None:
                self._on_process_ended(peer)
            else:
                self._on_reachable(peer)

    def _on_connection_lost(self, peer: Introduction, *, was_reachable: bool) -> None:
        """Handle a broken connection to a peer, which may be dead or beyond a partition."""
        self._next_probes.append((time.monotonic() + PROBE_INTERVAL_SECONDS, peer))
        if peer.kind == "gateway":
            with self._lock:
                self._unreachable_gateways.add(peer.key)
        if was_reachable:
            log.info("unreachable", kind=peer.kind, id=peer.server_id, incarnation=peer.incarnation)
            if peer.kind == "server":
                self._on_unreachable(peer.server_id)

    def _probe_unreachable(self) -> None:
        """Probe the unreachable peers that are due, unless they have been replaced."""
        due = [peer for at, peer in self._next_probes if at <= time.monotonic()]
        if not due:
            return
        self._next_probes = [entry for entry in self._next_probes if entry[1] not in due]
        for peer in due:
            if self._is_known(peer):
                with self._lock:
                    self._probes[self._future(peer.handle.describe.remote())] = peer

    def _is_known(self, peer: Introduction) -> bool:
        """Whether ``peer`` is still the current introduction of its server or gateway."""
        if peer.kind == "gateway":
            return self._gateways.get(peer.key) is peer
        return self._peers.get(peer.server_id) is peer

    def _on_reachable(self, peer: Introduction) -> None:
        """Start watching a peer that has answered, for the first time or again."""
        log.info("reachable", kind=peer.kind, id=peer.server_id, incarnation=peer.incarnation)
        with self._lock:
            self._watches[self._future(peer.handle.watch.remote())] = peer
            is_back = peer.key in self._unreachable_gateways
            self._unreachable_gateways.discard(peer.key)
            buffered = self._undelivered.take(peer.key) if is_back else []
        for replies in buffered:
            self.reply(peer.key, replies)
        if is_back:
            self._on_gateway_back()

    def _on_process_ended(self, gone: Introduction) -> None:
        """Forget a peer whose process has died or stopped."""
        with self._lock:
            was_current = self._is_known(gone)
            self._unreachable_gateways.discard(gone.key)
            if was_current and gone.kind == "gateway":
                del self._gateways[gone.key]
            elif was_current:
                del self._peers[gone.server_id]
        log.info("process ended", kind=gone.kind, id=gone.server_id, incarnation=gone.incarnation)
        if gone.kind == "gateway":
            self._on_gateway_down(gone.key)
        elif was_current:  # otherwise its next incarnation is already known
            if self._channels is not None:
                self._channels.forget(gone.server_id)
            self._on_down(gone.server_id)
