"""The state machine: applies entries, executes writes, hands out roots.

``StateMachine`` is called by one thread only (``threads.py`` gives it one). It owns the replica,
and with it the two orders that must agree: the order in which writes are executed on the head, and
the order in which their entries are proposed.

Writes wait in ``_waiting``. Whenever there is room for another speculation, all that wait (up to a
bound) are executed as one batch, proposed as one entry, and answered when that entry comes back
committed. Under load batches grow by themselves: one entry, one sync, one message for many.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from math import inf
from typing import Any, NoReturn

import structlog

from rayft.actors import formats, limits
from rayft.actors.errors import Diverged
from rayft.actors.execution.query_service import Executed, PendingRequest, QueryService
from rayft.actors.raft.messages import Entry, EntryKind, TransferLeadership
from rayft.actors.raft.ready import RefusalReason, Role, SoftState
from rayft.actors.rpc import requests
from rayft.actors.rpc.peer_messages import (
    DigestFound,
    DiskRoom,
    FreshnessTold,
    ImageWanted,
    Note,
    SendNote,
)
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.state_machine import log_commands
from rayft.actors.state_machine.divergence import DigestWatch, Divergence
from rayft.actors.state_machine.engine_changes import EngineChanges
from rayft.actors.state_machine.events import NOBODYS_TOKEN, Proposal
from rayft.actors.state_machine.first_statements import FirstStatements
from rayft.actors.state_machine.log_archiving import LogArchiving
from rayft.actors.state_machine.log_commands import DigestAsked, TransactionId
from rayft.actors.state_machine.overload import DISK_NEARLY_FULL, Backlog, DiskWatch, full_text
from rayft.actors.state_machine.reading import Reading
from rayft.actors.state_machine.replica import Replica, Speculation
from rayft.actors.state_machine.restore import Restorer
from rayft.actors.state_machine.user_registry import UserRegistry
from rayft.actors.state_machine.writer import Writer
from rayft.graph.errors import CorruptionError, GraphError

__all__ = ["StateMachine"]

# What part of a crowd is enough to go on.
CROWD_PART = 0.7
# What another server said of itself is shown for so long.
AILING_SECONDS = 6.0

log = structlog.get_logger()


class StateMachine:
    """See the module.

    Args:
        replica: the state; nobody else may change it.
        service: runs queries and makes replies.
        post: puts an event into the server loop's inbox.
        applied: tells the loop up to which index the log is applied.
        run_reads: runs a function in a reader thread.
        new_cluster_id: draws a name for a new cluster, or a restore: 32 hexadecimal digits.
        on_cluster: told the cluster's name, and the format of its log, when they change.
        spoken: the newest format that all members read, and whether all have the same one.
        replication_timeout_ms: no new writes while one waits longer than this for its majority.
        clock: seconds that only grow.
        server_id: this server's.
        voters: the members that vote.
        witnesses: those of them that have no graph.
        on_divergence: told when this server's graph is wrong, before ``Diverged`` is raised.
        send_image: sends a server in quarantine a piece of a snapshot.
        watch: compares digests; None for one with the usual settings.
        free_bytes: room on the disk.
        time_of_day: seconds since 1970, for the log.
    """

    def __init__(
        self,
        replica: Replica,
        service: QueryService,
        *,
        post: Callable[[Any], None],
        applied: Callable[[int], None],
        run_reads: Callable[[Callable[[], None]], None],
        new_cluster_id: Callable[[], str],
        on_cluster: Callable[[str, int], None],
        replication_timeout_ms: int,
        clock: Callable[[], float] = time.monotonic,
        server_id: int = 0,
        voters: Callable[[], Collection[int]] = tuple,
        witnesses: Callable[[], Collection[int]] = tuple,
        on_divergence: Callable[[Divergence], None] = lambda divergence: None,
        send_image: Callable[[int, ImageWanted], None] = lambda peer, wanted: None,
        watch: DigestWatch | None = None,
        free_bytes: Callable[[], int] = lambda: 1 << 62,
        spoken: Callable[[], tuple[int, bool]] = lambda: (formats.OLDEST, True),
        time_of_day: Callable[[], float] = time.time,
    ) -> None:
        self.replica = replica
        self.service = service
        self._post = post
        self._applied = applied
        self._run_reads = run_reads
        self._new_cluster_id = new_cluster_id
        self._on_cluster = on_cluster
        self._clock = clock
        self._time_of_day = time_of_day
        self._replication_timeout = replication_timeout_ms / 1000
        self._state = SoftState(Role.FOLLOWER, 0, 0)
        self._generation = 0
        self._waiting: deque[PendingRequest] = deque()
        self._crowd = 0  # how many requests were executed together last
        self._gather_until = 0.0
        self._round_seconds = 0.0  # from the proposal of the last batch to its commitment
        self._committed_at = -inf  # the last batch
        self.reading = Reading(
            replica, service, post=post, run_reads=run_reads, clock=clock, state=lambda: self._state
        )
        self.first_statements: FirstStatements | None = None  # the dispatcher's
        self._writer = Writer(replica, service, clock, server_id)
        self._take_commands(run_reads, new_cluster_id)
        self._known_cluster = replica.cluster_id, replica.format
        self._spoken = spoken
        self._voters = voters
        self._witnesses = witnesses
        self._on_divergence = on_divergence
        self._send_image = send_image
        self._server_id = server_id
        self.backlog = Backlog()
        self.disk = DiskWatch(free_bytes, clock)
        self._refusal = ""  # why no writes are taken
        self._ailing: dict[int, tuple[float, str]] = {}  # server id -> when, what it said
        self.watch = watch or DigestWatch(server_id, run=run_reads, clock=clock)

    def _take_commands(
        self, run_reads: Callable[[Callable[[], None]], None], new_name: Callable[[], str]
    ) -> None:
        """Whoever executes what is no query."""
        replica, service = self.replica, self.service
        propose, room = self._propose_command, self._has_room
        self._restorer = Restorer(
            replica,
            service,
            self._writer.conflicts,
            propose=propose,
            room=room,
            run_reads=run_reads,
            new_name=new_name,
            clock=self._clock,
        )
        self.archiving = LogArchiving(
            replica,
            service,
            propose=propose,
            room=room,
            post=self._post,
            run_reads=run_reads,
            clock=self._clock,
            time_of_day=self._time_of_day,
        )
        self._engine_changes = EngineChanges(replica, service, propose=propose, room=room)
        self._user_registrar = UserRegistry(
            replica, service, propose=propose, room=room, clock=self._clock
        )

    @property
    def health(self) -> str:
        """How this server is, in words; empty if nothing is the matter."""
        if self.disk.nearly_full:
            return full_text(self.disk.free)
        if self.watch.undecided:
            return (
                f"the servers' graphs differ as of log index {self.watch.undecided}, and no "
                "majority agrees"
            )
        return ""

    def ailing(self) -> dict[int, str]:
        """What is the matter with servers, this one and others, by id; for any thread."""
        since = self._clock() - AILING_SECONDS
        found = {peer: full_text(free) for peer, free in self.disk.full_others().items()}
        found |= {peer: text for peer, (when, text) in list(self._ailing.items()) if when > since}
        health = "; ".join(text for text in (self.health, self.archiving.health) if text)
        return {**found, self._server_id: health} if health else found

    # ----------------------------------------------------------------- from the server loop

    def may_put_off(self, entries: Sequence[Entry]) -> bool:
        """Whether nobody waits until these are applied. For any thread.

        Several entries in a row take a follower less time each, and leave the processor to the
        leader while its clients wait. A read that comes meanwhile is queued behind them.
        """
        if self._state.role is Role.LEADER or self.reading.waits:
            return False
        return all(log_commands.is_transactions(entry.data) for entry in entries)

    def apply(self, entries: Sequence[Entry]) -> None:
        answers: list[tuple[PendingRequest, Reply]] = []
        for entry in entries:
            speculation = self._apply_one(entry)
            if speculation is not None:
                answers += self._answers(speculation, entry.index)
            elif entry.kind is EntryKind.NOOP and entry.term == self._state.term:
                self._maybe_lead(entry.term)
        self.tell_service()
        self._applied(entries[-1].index)
        if answers:
            self.service.reply_all(answers)
        self._forget_conflicts()
        self.reading.serve()
        self._note_cluster()

    def _apply_one(self, entry: Entry) -> Speculation | None:
        """Raises ``Diverged`` if this server's graph is found to be wrong."""
        try:
            speculation = self.replica.apply(entry)
        except CorruptionError:
            raise  # of a newer version: nothing is wrong with the graph
        except GraphError as error:
            # The leader has executed it, and so must everybody else be able to.
            text = f"log entry {entry.index} cannot be applied to this server's graph: {error}"
            self._give_up(Divergence(entry.index, entry.index, text))
        check = self.replica.check
        if isinstance(check, DigestAsked):
            self.watch.asked(entry.index, self.replica.view())
        elif check is not None:
            self.watch.agreed(check, entry.index)
            self._look_for_divergence()
        return speculation

    def role_changed(self, state: SoftState) -> None:
        before, self._state = self._state, state
        if state.leader != before.leader:
            self.reading.leader_changed()
        if self.replica.leading_term and (
            state.role is not Role.LEADER or state.term != self.replica.leading_term
        ):
            self._stop_leading()
        if state.role is not Role.LEADER and before.role is Role.LEADER:
            self._refuse_waiting()

    def proposal_refused(self, token: int, reason: RefusalReason) -> None:
        """Everything executed from that batch on was not appended, and never will be."""
        if not any(s.version == token for s in self.replica.pending):
            return  # dropped before: what is pending now was built without it
        refused = [s for s in self.replica.pending if s.version >= token]
        self._generation += 1
        self.replica.take_back(token)
        self._restorer.lose()
        status = Status.OVERLOADED if reason is RefusalReason.OVERLOADED else Status.NOT_LEADER
        answers = [
            (executed.item, Reply(executed.item.request.id, status, self._state.term))
            for speculation in refused
            for executed in speculation.on_commit
        ]
        for speculation in refused:
            _end_transactions(speculation, committed=False)
        self.service.reply_all(answers)

    def reads_ready(self, reads: Sequence[tuple[int, int]]) -> None:
        self.reading.confirmed(reads)

    def reads_failed(self, tokens: Sequence[int]) -> None:
        self.reading.refused(tokens)

    def tell_service(self) -> None:
        """What requests depend on besides the graph, as of the entry applied last."""
        self.service.know(self.replica.functions, self.replica.language)
        self.service.learn(self.replica.users, self.replica.applied_index)

    def restored(self) -> None:
        """The replica's state was replaced by a snapshot's."""
        self.watch.reset()
        self.tell_service()
        self._note_cluster()
        self.reading.serve()

    # ----------------------------------------------------------------- from clients

    def submit_writes(self, items: Sequence[PendingRequest]) -> None:
        """Autocommit writes and COMMITs, to be executed in this order."""
        if self._refusal:
            items = self._refuse_for_want_of_room(items)
        self._waiting.extend(items)
        if self._state.role is not Role.LEADER:
            self._refuse_waiting()  # a leader that is not ready yet keeps them, nobody else

    def submit_again(self, item: PendingRequest) -> None:
        """The next batch of a statement that commits as it goes."""
        self.backlog.take_back(item)
        self.submit_writes([item])

    def submit_restore(self, items: Sequence[PendingRequest]) -> None:
        """Steps of a restore, to be done in this order."""
        if self._refusal:
            self._refuse_for_want_of_room(items)
            return
        self._restorer.submit(items)

    def submit_command(self, item: PendingRequest) -> None:
        """What is neither a query nor ends a transaction."""
        match item.request:
            case requests.Restore():
                self.submit_restore([item])
            case requests.BackupLog():
                self.archiving.submit(item)
            case requests.Register() | requests.SetLanguage():
                self._engine_changes.submit(item)
            case requests.ChangeUsers() | requests.ChangeOwnPassword():
                self._user_registrar.submit(item)

    def submit_leader_reads(self, items: Sequence[PendingRequest]) -> None:
        """Linearizable: served after a majority has confirmed the leadership. For any thread."""
        self.reading.submit_to_leader(items)

    def submit_local_reads(self, items: Sequence[PendingRequest]) -> None:
        """Served here as soon as this server's graph is new enough."""
        self.reading.submit(items)

    def may_lead(self) -> bool:
        """Whether this server leads, as far as it knows. For any thread."""
        return self.replica.leading_term != 0

    def is_current(self) -> bool:
        """See ``Reading``."""
        return self.reading.is_current()

    def _refuse_for_want_of_room(self, items: Sequence[PendingRequest]) -> list[PendingRequest]:
        """Refuse what writes; the rest. Questions about outcomes are answered: they are small."""
        kept = [item for item in items if isinstance(item.request, requests.Settle)]
        refused = [item for item in items if not isinstance(item.request, requests.Settle)]
        self.backlog.take(refused)
        error = GraphError(self._refusal, code=DISK_NEARLY_FULL)
        for item in refused:
            if isinstance(item.request, requests.Commit):
                self.service.sessions.remove_transaction(item.gateway, item.request.transaction)
        self.service.reply_all([(item, self.service.failed(item, error)) for item in refused])
        return kept

    def turn(self) -> float:
        """After each batch of tasks: execute what waits, as far as there is room.

        Returns after how many seconds it wants to be called again; 0 for not before there is news.
        """
        self._restorer.turn()
        self._user_registrar.turn()
        if self.first_statements is not None:
            self.first_statements.turn()
        while self._waiting and self._may_execute():
            wait = self._gather(self._clock())
            if wait > 0:
                return wait
            count = min(len(self._waiting), limits.WRITE_BATCH_MAX)
            items = [self._waiting.popleft() for _ in range(count)]
            self.backlog.take(items)
            self._execute(items)
        return 0.0

    def _gather(self, now: float) -> float:
        """How long to wait for company: a straggler alone would cost as much as a full batch.

        Clients that were answered together come back together, so where a small part of the last
        crowd waits the rest is on its way. They are worth no longer wait than a batch takes: then
        two half crowds by turns are as good as one.
        """
        waiting = len(self._waiting)
        if waiting < CROWD_PART * self._crowd:
            if not self._gather_until:
                self._gather_until = now + min(self._round_seconds, limits.GATHER_SECONDS_MAX)
            if now < self._gather_until:
                return self._gather_until - now
        self._gather_until = 0.0
        self._crowd = waiting  # if it did not come back it is no crowd any more
        return 0.0

    def sweep(self, now: float) -> None:
        """Time passes: drop what waited too long."""
        self.reading.sweep(now)
        if self._waiting and not self.replica.leading_term:
            self._refuse_late(now)
        if self._replication_is_late():
            self._refuse_waiting(Status.OVERLOADED)
        self._name_cluster()
        self._raise_format()
        self._restorer.sweep(now)
        self._compare()
        self._look_at_disk()
        self.service.sessions.sweep(now)
        self.service.locks.sweep(self.service.sessions.oldest_write_version())
        self.service.activity.sweep(now, bool(self.replica.leading_term))

    # ----------------------------------------------------------------- comparing digests

    def noted(self, peer: int, note: Note) -> None:
        """Another server says something."""
        if isinstance(note, DigestFound) and peer in self._voters():
            self.watch.reported(peer, note)
        elif isinstance(note, ImageWanted) and peer in self._witnesses():
            self._send_image(peer, note)
        elif isinstance(note, ImageWanted):
            text = f"diverged, and is being sent another state: {note.offset} bytes so far"
            self._ailing[peer] = (self._clock(), text)
            self._send_image(peer, note)
        elif isinstance(note, DiskRoom):
            self.disk.heard(peer, note)
        elif isinstance(note, FreshnessTold):
            self.reading.told(note)

    def _look_at_disk(self) -> None:
        self.disk.look()
        if self.replica.leading_term:
            self._refusal = self.disk.refusal(self._server_id, self._voters())
            successor = self.disk.successor(self._server_id, self._voters(), self._witnesses())
            if successor:
                log.warning("another server, whose disk has room, is to lead", server=successor)
                self._post(TransferLeadership(NOBODYS_TOKEN, successor))
            return
        self._refusal = ""
        if self._state.leader:
            self._post(SendNote(self._state.leader, DiskRoom(self.disk.free)))

    def _look_for_divergence(self) -> None:
        divergence = self.watch.divergence()
        if divergence is not None:
            self._give_up(divergence)

    def _give_up(self, divergence: Divergence) -> NoReturn:
        log.critical("this server has diverged and stops serving", found=divergence.found)
        self._on_divergence(divergence)
        raise Diverged(divergence.found)

    def _compare(self) -> None:
        """From time to time: this server's part in finding out whether one differs."""
        self._look_for_divergence()
        if not self.replica.leading_term:
            report = self.watch.report()
            if report is not None and self._state.leader:
                self._post(SendNote(self._state.leader, report))
        elif not self._replication_is_late():
            voters = set(self._voters()) - set(self._witnesses())
            verdict = self.watch.verdict(voters)
            if verdict is not None:
                self._propose(log_commands.encode_digest(verdict.index, verdict.digest), (), [])
            elif (len(voters) > 1 and not self._refusal and self._spoken()[1]) and self.watch.due(
                self.replica.applied_index
            ):  # servers of two versions may take digests in two ways
                self._propose(log_commands.DIGEST_ASKED, (), [])

    # ----------------------------------------------------------------- leading

    def _maybe_lead(self, term: int) -> None:
        if self._state.role is not Role.LEADER or self.replica.leading_term:
            return
        self.replica.lead(term)
        self._generation += 1
        self._writer.conflicts.clear()
        log.info("elected leader", term=term, applied=self.replica.applied_index)
        self._name_cluster()

    def _name_cluster(self) -> None:
        """The first leader of a cluster draws its name; again, should that not be appended."""
        replica = self.replica
        if replica.leading_term and not replica.cluster_id and not replica.pending:
            # In this server's own format: nobody older has to read this log.
            cluster_id, format = self._new_cluster_id(), replica.newest_format
            replica.name_graph(cluster_id, format)
            self._propose(log_commands.encode_cluster(cluster_id, format), (), [])

    def _raise_format(self) -> None:
        """Once all members read a newer one than the log has."""
        common, _ = self._spoken()
        if common > self.replica.format and self._has_room():
            self.replica.name_graph(self.replica.cluster_id, common)
            self._propose(log_commands.encode_format(common), (), [])

    def _stop_leading(self) -> None:
        self.reading.freshness.leads()
        dropped = self.replica.follow()
        self._generation += 1
        self._restorer.lose()
        self.service.sessions.drop_writing_transactions()
        log.info("lost the leadership", term=self._state.term, unknown_batches=len(dropped))
        self._refuse_waiting()
        # The outcome of what was dropped is not known here; the gateways ask the next leader.

    def _may_execute(self) -> bool:
        under_way = len(self.replica.pending)
        if not self.replica.leading_term or self._replication_is_late():
            return False
        if not under_way:
            return True
        # A batch costs the same messages and syncs however small it is: while one is under way the
        # next gathers.
        return under_way < limits.SPECULATIONS_MAX and (
            len(self._waiting) >= limits.OVERLAPPING_BATCH_MIN
        )

    def _has_room(self) -> bool:
        """Whether something besides the clients' writes may be proposed now."""
        leads = self.replica.leading_term and not self._replication_is_late()
        return bool(leads) and len(self.replica.pending) < limits.SPECULATIONS_MAX

    def _replication_is_late(self) -> bool:
        pending = self.replica.pending
        if not pending:
            return False
        return self._clock() - pending[0].proposed_at > self._replication_timeout

    def _refuse_waiting(self, status: Status = Status.NOT_LEADER) -> None:
        items, self._waiting = list(self._waiting), deque()
        self.backlog.take(items)
        term = self._state.term
        self.service.reply_all([(i, Reply(i.request.id, status, term)) for i in items])

    def _refuse_late(self, now: float) -> None:
        """A new leader that cannot commit its first entry must not keep writers for ever."""
        late = [item for item in self._waiting if item.deadline < now]
        if late:
            self.backlog.take(late)
            self._waiting = deque(item for item in self._waiting if item.deadline >= now)
            self.service.reply_all([(item, self._not_leader(item)) for item in late])

    def _not_leader(self, item: PendingRequest) -> Reply:
        return Reply(item.request.id, Status.NOT_LEADER, self._state.term)

    # ----------------------------------------------------------------- executing writes

    def _execute(self, items: list[PendingRequest]) -> None:
        """One batch: execute, propose, and encode the rows while the entry is on its way."""
        term = self.replica.leading_term
        late = [item for item in items if item.request.term != term]
        self.service.reply_all([(item, self._not_leader(item)) for item in late])
        batch, replies = self._writer.execute(i for i in items if i.request.term == term)
        self.service.reply_all(replies)
        if not batch.executed:
            return
        in_stream = self._clock() - self._committed_at < limits.COMMIT_DELAY_MS / 1000
        speculation = self._propose(
            batch.payload(), tuple(batch.ids), batch.executed, batch.names, more_follows=in_stream
        )
        self._writer.note_conflicts(speculation.version, batch)

    def _propose(
        self,
        payload: bytes,
        ids: tuple[TransactionId, ...],
        executed: list[Executed],
        names: dict[bytes, bool] | None = None,
        *,
        more_follows: bool = False,
    ) -> Speculation:
        replica = self.replica
        speculation = replica.speculate(payload, ids, executed, self._clock(), names)
        timed = replica.format >= formats.TIMED_ENTRIES
        self._post(
            Proposal(
                speculation.version,
                replica.leading_term,
                self._generation,
                log_commands.split(payload, int(self._time_of_day() * 1000) if timed else 0),
                more_follows,
            )
        )
        return speculation

    def _propose_command(
        self, payload: bytes, ids: tuple[TransactionId, ...], executed: list[Executed]
    ) -> int:
        return self._propose(payload, ids, executed).version

    def _answers(self, speculation: Speculation, index: int) -> list[tuple[PendingRequest, Reply]]:
        _end_transactions(speculation, committed=True)
        self._committed_at = self._clock()
        self._round_seconds = self._committed_at - speculation.proposed_at
        return [(e.item, self.service.committed(e, index)) for e in speculation.on_commit]

    def _note_cluster(self) -> None:
        known = self.replica.cluster_id, self.replica.format
        if known != self._known_cluster:
            self._known_cluster = known
            self._on_cluster(*known)

    def _forget_conflicts(self) -> None:
        oldest = self.service.sessions.oldest_write_version()
        shown = self.replica.view_version
        self._writer.conflicts.forget(shown if oldest is None else min(oldest, shown))


def _end_transactions(speculation: Speculation, *, committed: bool) -> None:
    """Who waits for the explicit transactions in it may go on."""
    for executed in speculation.on_commit:
        if executed.opened is not None:
            executed.opened.shown = speculation.version if committed else 0
            executed.opened.answered = True
