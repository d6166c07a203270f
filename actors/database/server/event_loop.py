"""Drives the Raft core in the server loop: feeds it events, and carries out its effects.

``RaftServer.advance`` takes the events from the mailbox: messages of peers, ticks, proposals,
reads, and completions of the disk and the state machine. It steps the core, and passes the output
to three interfaces: ``Log`` (the disk), ``Machine`` (the state machine) and ``PeerNetwork``. It
uses no thread, clock or socket, so the simulator can run the same code.

Only this module implements the contract of a ``Ready`` (``raft/ready.py``). State that must be
persisted goes to the log first, and the messages that depend on it are held back until it is
durable.

A ``Ready`` is one batch of the core's output: entries to store, entries to apply, and messages to
send. An *envelope* wraps the messages between two servers (``rpc/envelope.py``). An *auxiliary*
message is one that is not part of Raft, such as a report of free disk space. A *token* is a number
that pairs a proposal or a read with its answer.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from rayft.actors.base.addresses import directories_of
from rayft.actors.base.confinement import LOOP, confined_to
from rayft.actors.database.health.figures import HealthMessage
from rayft.actors.database.rpc import envelope
from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    Connected,
    FreshnessAsked,
    FreshnessTold,
    History,
    KindWanted,
    LastSeenRecords,
    SendAuxiliary,
    decode_auxiliary,
    encode_auxiliary,
    is_about_directories,
    is_auxiliary,
)
from rayft.actors.database.rpc.traffic import Traffic, traffic_of
from rayft.actors.database.server.administration_server import (
    Administrator,
    AdministratorEvent,
    AdminRequest,
    GatewayGone,
    GatewayMet,
    PeerMet,
    PeerRefused,
)
from rayft.actors.database.state_machine.committed_entries import EntriesAsked, find_entries
from rayft.actors.database.state_machine.events import FIRST_TOKEN, ReadRequest, WriteProposal
from rayft.actors.raft import codec
from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.errors import CodecError
from rayft.actors.raft.log import RaftLog
from rayft.actors.raft.messages import (
    Applied,
    Entry,
    PeerBusy,
    PeerDown,
    PeerMessage,
    PeerReset,
    Persisted,
    Propose,
    ReadIndex,
    SnapshotChunk,
    SnapshotChunkRead,
    SnapshotRefused,
    SnapshotRestored,
    SnapshotSaved,
    SnapshotSkipped,
    Stalled,
    Tick,
    Unreachable,
)
from rayft.actors.raft.ready import (
    HardState,
    Ready,
    RefusalReason,
    Role,
    SnapshotMark,
    SnapshotWanted,
    SoftState,
)

# The least interval between two notices to a removed server that continues sending.
DISMISSAL_MS = 1_000
# The bits of a term that a follower's request for the read index carries.
TERM_MASK = 2**32 - 1


class FromPeer(Struct):
    """The event that a message from another server has arrived, still encoded."""

    data: bytes


_OtherEvent = (
    Tick
    | SnapshotSaved
    | SnapshotRestored
    | SnapshotRefused
    | SnapshotSkipped
    | SnapshotChunkRead
    | PeerReset
    | PeerDown
    | PeerBusy
    | Stalled
    | Unreachable
    | SendAuxiliary
    | EntriesAsked
    | AdministratorEvent
)
Event = FromPeer | Persisted | Applied | WriteProposal | ReadRequest | _OtherEvent


class Log(Protocol):
    """The server loop's interface to the log on disk.

    Completions come back as the events ``Persisted`` and ``SnapshotChunkRead``.
    """

    def write(
        self,
        sequence: int,
        hard_state: HardState | None,
        reset: SnapshotMark | None,
        entries: Sequence[Entry],
    ) -> None: ...

    def receive_chunk(self, chunk: SnapshotChunk) -> None:
        """Write a piece of the leader's snapshot; install it after the last one.

        The whole snapshot must not be durable before everything that was written earlier is:
        else a restart could find a snapshot of a later term than the server's own.
        """

    def read_chunk(self, wanted: SnapshotWanted) -> None: ...

    def compact(self, keep_from: int) -> None: ...

    def committed(self, index: int) -> None:
        """Record that the log is committed up to ``index``. This need not be synced."""


class Machine(Protocol):
    """The server loop's interface to the state machine.

    Completions come back as events such as ``Applied`` and ``SnapshotSaved``.
    """

    def apply(self, entries: Sequence[Entry]) -> None: ...

    def role_changed(self, state: SoftState) -> None: ...

    def proposal_refused(self, token: int, reason: RefusalReason) -> None: ...

    def reads_ready(self, reads: Sequence[tuple[int, int]]) -> None: ...

    def reads_failed(self, tokens: Sequence[int]) -> None: ...

    def on_auxiliary_message(self, peer: int, message: AuxiliaryMessage) -> None:
        """Handle a message from another server that is not part of Raft."""


class PeerNetwork(Protocol):
    """The server loop's interface for sending to other servers. Messages may be lost."""

    def send(self, peer: int, data: bytes, traffic: Traffic) -> None: ...


class RaftServer:
    """Steps the Raft core, and carries out its decisions.

    Args:
        administrator: executes statements about the cluster.
        dismiss: tells a server that it is no member any more.
        become: called when a leader asks this server, before adding it, to be a witness or not.
        on_morsel_message: receives the messages about morsels of parallel reads.
        on_evidence: receives what a peer has seen of the servers' directories, or has committed.
        on_membership: is called when the membership has changed.
        post: is called with the newly committed entries, before the core's output has any effect.
    """

    def __init__(
        self,
        core: RaftCore,
        log: Log,
        machine: Machine,
        network: PeerNetwork,
        sender: envelope.EnvelopeSealer,
        *,
        administrator: Administrator,
        unarchived: RaftLog | None = None,
        dismiss: Callable[[int], None] = lambda peer: None,
        become: Callable[[bool], None] = lambda witness: None,
        on_morsel_message: Callable[[MorselMessage], None] = lambda message: None,
        on_evidence: Callable[[LastSeenRecords | History], None] = lambda message: None,
        on_membership: Callable[[], object] = lambda: None,
        post: Callable[[Sequence[Entry]], None] = lambda entries: None,
    ) -> None:
        self.core = core
        self.unarchived = unarchived  # see ``committed_entries.unarchived_log``
        self._become = become
        self._on_morsel_message = on_morsel_message
        self._post = post
        self._on_membership = on_membership
        self._on_evidence = on_evidence
        self._log = log
        self._machine = machine
        self._network = network
        self._sender = sender
        # Messages that wait for the disk, each group with the sequence number of its ``Ready``.
        self._held: deque[tuple[int, tuple[PeerMessage, ...]]] = deque()
        self._writes_under_way = 0
        # The generation of proposals (``WriteProposal.generation``) that was refused last.
        self._refused_generation = -1
        self.refused_peers: dict[int, str] = {}  # server id -> why its messages are not taken
        self._administrator = administrator
        # Followers' pending requests for the read index: (peer, request number) by token. These
        # tokens are negative.
        self._follower_reads: dict[int, tuple[int, int]] = {}
        self._last_follower_token = 0
        self._dismiss = dismiss
        self._dismissed_ms: dict[int, int] = {}  # when each removed server was last told so
        self._now_ms = 0
        # The result of ``advance`` for the current batch of events.
        self._needs_administration = False
        sender.set_members(directories_of(core.membership))
        self._committed = core.membership
        self._record_committed()

    @confined_to(LOOP)
    def advance(self, events: Sequence[Event], now_ms: int) -> bool:
        """Process a batch of events, and hand all resulting effects to the ports.

        Returns False if the events only advanced writes and reads, so that the leader, the members
        and their roles are unchanged.
        """
        core = self.core
        administrator = self._administrator
        core.advance_clock(now_ms)
        self._now_ms = now_ms
        self._needs_administration = False
        for event in events:
            self._handle_event(event)
        self._drain()
        if self._needs_administration or administrator.follows_log:
            self._needs_administration = True
            administrator.turn(now_ms / 1000)
            for peer, probe in administrator.health.bulk_probes():
                self._network.send(peer, self._sender.seal([encode_auxiliary(probe)]), Traffic.BULK)
            self._drain()
        if self._committed is not core.log.membership:
            self._record_committed()
        # If this server is the only voter, a tick among the events has renewed its read lease.
        # Publish the lease to the reader processes.
        if self._needs_administration:
            self._post(())
        return self._needs_administration

    def was_removed(self, server_id: int) -> bool:
        """Whether a committed entry has removed a server from the cluster.

        May be asked by any thread.
        """
        membership = self._committed
        return server_id <= membership.last_used_id and membership.get(server_id) is None

    def _record_committed(self) -> None:
        """Remember the newest membership that is known to be committed."""
        self._committed = self.core.log.configuration_at(self.core.commit_index).membership

    # ----------------------------------------------------------------- events

    def _handle_event(self, event: Event) -> None:
        """Handle one event. The frequent events of reads and writes are tested first."""
        if isinstance(event, FromPeer):
            self._from_peer(event.data)
        elif isinstance(event, Persisted):
            self._persisted(event)
        elif isinstance(event, Applied):
            self.core.step(event)
        elif isinstance(event, WriteProposal):
            self._propose(event)
        elif isinstance(event, ReadRequest):
            self.core.step(ReadIndex(event.token))
        else:
            self._needs_administration = True
            self._handle_rare_event(event)

    def _handle_rare_event(self, event: _OtherEvent) -> None:
        """Handle an infrequent event, such as a tick, a saved snapshot or a lost peer."""
        if isinstance(event, SnapshotSaved):
            self.core.step(event)
            self._log.compact(event.keep_from)
            if self.unarchived is not None and self.unarchived.last_index < event.keep_from:
                self.unarchived = None
        elif isinstance(event, SendAuxiliary):
            self._send_auxiliary(event.peer, event.message)
        elif isinstance(event, EntriesAsked):
            event.answer(find_entries(self.core.log, event, self.unarchived))
        elif isinstance(event, PeerMet):
            place = event.place
            peers = event.peers
            self._sender.met(
                event.server_id, event.incarnation, place.directory, peers, event.format
            )
            self.core.step(PeerReset(event.server_id))
            self._administrator.take(event, self._now_ms / 1000)
        elif isinstance(event, AdminRequest | PeerRefused | GatewayMet | GatewayGone):
            self._administrator.take(event, self._now_ms / 1000)
        else:
            self.core.step(event)
            if isinstance(event, PeerDown):
                self._administrator.take(event, self._now_ms / 1000)
            elif isinstance(event, PeerBusy | Stalled):
                stalled = event.peer if isinstance(event, PeerBusy) else self.core.server_id
                self._administrator.health.record_stall(stalled, self._now_ms)

    def _dismiss_if_removed(self, sender: int) -> None:
        """Tell a message's sender that it was removed, if it was and has not noticed."""
        if self.core.membership.get(sender) is not None or not self.was_removed(sender):
            return
        if self._now_ms - self._dismissed_ms.get(sender, -DISMISSAL_MS) >= DISMISSAL_MS:
            self._dismissed_ms[sender] = self._now_ms
            self._dismiss(sender)

    def _from_peer(self, data: bytes) -> None:
        """Open the envelope of another server, and handle each message in it."""
        sender = self._sender.sender_of(data)
        # A message without an envelope counts only if it is evidence about data directories (see
        # ``Assembly.check_incarnation``).
        if not sender:
            if is_about_directories(evidence := self._sender.without_label(data)):
                self._on_auxiliary_message(sender, evidence)
            return
        for encoded in self._sender.open(data, self.refused_peers):
            self._administrator.health.heard.add(sender)
            if is_auxiliary(encoded):
                self._on_auxiliary_message(sender, encoded)
                continue
            try:
                message = codec.decode(encoded)
            except CodecError:
                self.core.dropped += 1
                continue
            self.core.step(message)
        if sender not in self._committed.voters:
            self._dismiss_if_removed(sender)

    def _on_auxiliary_message(self, sender: int, data: bytes) -> None:
        """Decode a peer's message that is not part of Raft, and pass it to its component."""
        try:
            message = decode_auxiliary(data)
        except ValueError:
            self.core.dropped += 1
            return
        if isinstance(message, FreshnessAsked):
            self._start_follower_read(sender, message)
        elif isinstance(message, KindWanted):
            self._become(message.witness)
        elif isinstance(message, MorselMessage):
            self._on_morsel_message(message)
        elif isinstance(message, HealthMessage):
            self._administrator.health.on_message(sender, message, self._now_ms)
        elif isinstance(message, LastSeenRecords | History):
            self._on_evidence(message)
        elif isinstance(message, Connected):
            self._administrator.connected(sender, message)
        else:
            self._machine.on_auxiliary_message(sender, message)

    def _start_follower_read(self, peer: int, message: FreshnessAsked) -> None:
        """Start a ReadIndex on behalf of a follower. Only a leader will answer it."""
        self._last_follower_token -= 1
        self._follower_reads[self._last_follower_token] = peer, message.question
        is_same_term = message.term == self.core.term & TERM_MASK
        self.core.step(ReadIndex(self._last_follower_token, witness=peer if is_same_term else 0))

    def _send_auxiliary(self, peer: int, message: AuxiliaryMessage) -> None:
        """Send a peer a message that is not part of Raft."""
        if isinstance(message, FreshnessAsked):  # the term must be current at the time of sending
            message = replace(message, term=self.core.term & TERM_MASK)
        if traffic_of(message) is Traffic.BULK:
            self._send_bulk(peer, encode_auxiliary(message))
        elif isinstance(message, History):  # its receiver may refuse this server's envelopes
            self._network.send(peer, self._sender.label(encode_auxiliary(message)), Traffic.CONTROL)
        else:
            self._network.send(
                peer, self._sender.seal([encode_auxiliary(message)]), Traffic.CONTROL
            )

    def _send_bulk(self, peer: int, encoded: bytes) -> None:
        """Send a bulk message, now and then with a request for a receipt in the same envelope."""
        probe = self._administrator.health.accompany(peer, len(encoded))
        messages = [encoded] if probe is None else [encoded, encode_auxiliary(probe)]
        self._network.send(peer, self._sender.seal(messages), Traffic.BULK)

    def _propose(self, proposal: WriteProposal) -> None:
        """Propose a batch of writes, unless an earlier batch on which it builds was refused."""
        if proposal.generation == self._refused_generation:
            return  # the reported refusal also covers the later proposals of its generation
        if self.core.role is not Role.LEADER or self.core.term != proposal.term:
            self._refused_generation = proposal.generation
            self._machine.proposal_refused(proposal.token, RefusalReason.NOT_LEADER)
            return
        before = self.core.last_index
        self.core.step(Propose(proposal.token, proposal.payloads, proposal.more_follows))
        # Raft refused the proposal, so the later proposals that build on it must be refused, too.
        if self.core.last_index == before:
            self._refused_generation = proposal.generation

    def _persisted(self, event: Persisted) -> None:
        self._writes_under_way -= 1
        self.core.step(event)
        self._send_held_messages(event.sequence)

    # ----------------------------------------------------------------- effects

    def _drain(self) -> None:
        """Carry out all effects that the core has pending."""
        while (ready := self.core.ready()) is not None:
            self._carry_out(ready)

    def _carry_out(self, ready: Ready) -> None:
        """Perform the effects of one ``Ready``: persist, apply, send, and answer."""
        self._post(ready.committed)
        if ready.soft_state is not None:
            self._needs_administration = True
            self._machine.role_changed(ready.soft_state)
        if ready.membership is not None:
            self._needs_administration = True
            self._sender.set_members(directories_of(ready.membership))
            self._administrator.membership_changed(ready.membership)
            self._on_membership()
        if ready.sequence:
            self._persist(ready)
        if ready.committed:  # applied before sending, because clients are waiting
            self._log.committed(ready.committed[-1].index)
            self._machine.apply(ready.committed)
        if ready.messages:
            self._send(ready.messages)
        if ready.reads or ready.reads_failed:
            self._route_reads(ready)
        for refused in ready.refused:
            if refused.token < FIRST_TOKEN:
                self._machine.proposal_refused(refused.token, refused.reason)
            else:
                self._administrator.refused(refused.token, refused.reason)
        for proposed in ready.proposed:
            if proposed.token >= FIRST_TOKEN:
                self._administrator.proposed(proposed.token, proposed.first_index, proposed.term)
        for wanted in ready.snapshot_requests:
            self._log.read_chunk(wanted)

    def _route_reads(self, ready: Ready) -> None:
        """Route each confirmed or failed ReadIndex to its requester, which the token identifies.

        That is the state machine, the administrator or a follower.
        """
        # Followers' tokens are negative, and the administrator's begin at ``FIRST_TOKEN``.
        for read in ready.reads:
            if read.token < 0:
                peer, question = self._follower_reads.pop(read.token)
                self._send_auxiliary(peer, FreshnessTold(question, read.index))
            elif read.token < FIRST_TOKEN:
                self._machine.reads_ready([read])
            else:
                self._administrator.read_ready(read.token)
        for token in ready.reads_failed:
            if token < 0:
                self._follower_reads.pop(token, None)
            elif token < FIRST_TOKEN:
                self._machine.reads_failed([token])
            else:
                self._administrator.refused(token, RefusalReason.NOT_LEADER)

    def _persist(self, ready: Ready) -> None:
        """Start the disk write of a ``Ready``, and hold back the messages that depend on it."""
        self._held.append((ready.sequence, ready.messages_after_persist))
        if (
            ready.hard_state is None
            and ready.log_reset is None
            and not ready.entries
            and not ready.snapshot_chunks
            and not self._writes_under_way
        ):
            # There is nothing to write, and no earlier write to wait for.
            self.core.step(Persisted(ready.sequence))
            self._send_held_messages(ready.sequence)
            return
        self._writes_under_way += 1
        self._log.write(ready.sequence, ready.hard_state, ready.log_reset, ready.entries)
        # Chunks are written after the term in which they arrived: see ``Log.receive_chunk``.
        for chunk in ready.snapshot_chunks:
            self._log.receive_chunk(chunk)

    def _send_held_messages(self, sequence: int) -> None:
        """Send the held messages whose ``Ready`` batches, up to ``sequence``, are now durable."""
        messages: list[PeerMessage] = []
        while self._held and self._held[0][0] <= sequence:
            messages += self._held.popleft()[1]
        if messages:
            self._send(messages)

    def _send(self, messages: Sequence[PeerMessage]) -> None:
        """Send each bulk message in an envelope of its own, and a peer's other messages in one.

        So a receiver can work on one bulk message while the next ones are on their way.
        """
        network = self._network
        seal = self._sender.seal
        control: dict[int, list[bytes]] = {}
        bulk: list[PeerMessage] = []
        for message in messages:
            if traffic_of(message) is Traffic.BULK:
                bulk.append(message)
            else:
                control.setdefault(message.receiver, []).append(codec.encode(message))
        for peer, encoded in control.items():
            network.send(peer, seal(encoded), Traffic.CONTROL)
        for message in bulk:
            self._send_bulk(message.receiver, codec.encode(message))
