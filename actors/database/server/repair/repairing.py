"""Repairs the damaged blocks of a server's checkpoint, while the server goes on serving.

This module chooses among four strategies, which ``DESIGN.md`` explains. ``fetching.py`` gets blocks
from other servers, and ``rebuilding.py`` rebuilds databases from a checkpoint and the log.

A database is *suspended* when the server has stopped applying its writes because of damage. A
``Job`` is a generator that yields whenever it waits. A block's *name* is its hash.
"""

from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from typing import NoReturn

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.errors import RayftError
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.execution.database import owner_of
from rayft.actors.database.rpc.peer_messages import SendAuxiliary
from rayft.actors.database.rpc.repair_messages import (
    BlocksWanted,
    CheckpointWanted,
    DamageReport,
    RepairMessage,
)
from rayft.actors.database.server.repair.block_server import BlockServer
from rayft.actors.database.server.repair.fetching import Fetching, NoAnswer, PartialCopy
from rayft.actors.database.server.repair.jobs import Job, JobRunner
from rayft.actors.database.server.repair.owners import owners_of
from rayft.actors.database.server.repair.rebuilding import Rebuilder, SideReplica
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.database.storage.checkpoint import Checkpoint, StoredGraphs
from rayft.actors.database.storage.damage import DamageError, UnderRepair
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.database.storage.wal import WriteAheadLog
from rayft.actors.raft.messages import Entry, TransferLeadership
from rayft.graph.errors import CorruptionError, GraphError

# The initial and the maximum delay of the exponential backoff after a failed attempt.
RETRY_SECONDS = 0.5
RETRY_SECONDS_MAX = 60.0
# The number of failed attempts after which damaged data counts as lost. One is not enough, because
# the other servers may be repairing it, too.
ATTEMPTS = 3
# The limit on intact block copies held in memory until the next checkpoint. If a repair needs more,
# the whole database is copied through a file.
COPIES_BYTES_MAX = 32 * 2**20
# A leader whose repair exceeds this time hands over to a healthy server, and retries at this
# interval.
HAND_OVER_SECONDS = 5.0
# After a checkpoint, a suspended database's writes can no longer be replayed. So necessary
# checkpoints wait up to ``HOLD_SECONDS`` for the replay to be tried, and optional ones wait up to
# ``HOLD_SECONDS_MAX``.
HOLD_SECONDS = 15.0
HOLD_SECONDS_MAX = 3600.0
_NAMED_MAX = 5
_REMEDY = "Restore a backup of it (rayft restore --database NAME --replace), or drop it"


@confined_to(MACHINE)
class Repairer:
    """Repairs a server's damaged blocks and databases.

    ``members`` gives the ids of the other members, and ``connected`` those that can be reached.
    """

    def __init__(
        self,
        thread: MachineThread,
        snapshots: SnapshotStore,
        rebuilder: Rebuilder,
        runner: JobRunner,
        members: Callable[[], Collection[int]],
        connected: Callable[[], Collection[int]],
    ) -> None:
        self._thread = thread
        self._machine = machine = thread.machine
        self._databases = machine.replica.databases
        self._snapshots = snapshots
        self._damage = snapshots.blocks.damage
        self._rebuilder = rebuilder
        self._runner = runner
        self._members = members
        self._connected = connected
        self._clock = clock = machine.executor.runtime.clock
        self._fetching = Fetching(self._send, clock)
        self._block_server = BlockServer(thread, snapshots, clock)
        # Sets of databases, by their numbers.
        self._owners: set[int] = set()  # these use a missing block
        self._unsavable: set[int] = set()  # these need a missing block for a checkpoint
        self._replayed: set[int] = set()  # these are suspended, though their replay was tried
        self._lost: set[int] = set()
        self._owners_found_for: object = None  # the ``_owners_key`` for which ``_owners`` holds
        # The missing blocks, affected databases and reachable peers at the last attempt.
        self._tried_in: object = None
        self._failures = 0
        self._retry_at = 0.0
        self._suspended_at = self._hand_over_at = inf
        self._has_found_damage = False
        # The reasons logged so far. All blocks of a lost file have the same one.
        self._logged: set[str] = set()
        # The blocks for which correction by parity has been tried.
        self._uncorrected: set[bytes] = set()
        self._copies_bytes = 0
        self.beyond_repair = ""  # what is wrong with a file that all databases need
        self.restored()

    # ----------------------------------------------------------------- events

    @any_thread
    def on_missing(self, name: bytes, what: str) -> NoReturn:
        """Fail the read of a damaged block."""
        self._has_found_damage = True
        is_lost = name in self._damage.lost
        if not is_lost and what not in self._logged:
            self._logged.add(what)
            log.critical("a block is damaged", reason=what)
            self._thread.lane.submit(self._begin)
        raise self._error(is_lost)

    @any_thread
    def error_of(self, database: int) -> DamageError:
        return self._error(database in self._lost)

    @any_thread
    def may_have_last_copy(self) -> bool:
        """Whether this server has applied state, and has given up none of its databases as lost."""
        machine = self._machine
        return machine.has_graph and machine.replica.applied_index > 0 and not self._lost

    def _error(self, is_lost: bool) -> DamageError:
        text = f"This database is damaged on server {self._machine.host.server_id}"
        if is_lost:
            return DamageError(f"{text}, and no running server has a good copy. {_REMEDY}.")
        return UnderRepair(f"{text}, which is repairing it. Nothing was done; try again.")

    def on_unsavable(self, graph: int) -> None:
        """Record that a checkpoint has failed, because a graph needs a damaged block."""
        self._unsavable.add(owner_of(graph))

    def restored(self) -> None:
        """Start the repair over, because a snapshot has replaced the state."""
        self._runner.cancel()
        self._tried_in, self._unsavable = None, set()
        if self._members():
            self._databases.suspend_without_past()

    def on_message(self, peer: int, message: RepairMessage) -> None:
        if isinstance(message, DamageReport) and message.are_findings:
            self._machine.note_findings(peer, message.notes)
        elif isinstance(message, DamageReport):
            self._machine.note_health(peer, *message.notes)
        elif isinstance(message, BlocksWanted):
            self._send(peer, self._block_server.blocks(peer, message))
        elif isinstance(message, CheckpointWanted):
            if (
                offered := self._block_server.checkpoint(peer, message, self._damaged_databases())
            ) is not None:
                self._send(peer, offered)
        else:
            self._fetching.on_answer(peer, message)
            self._runner.resume()

    def _send(self, peer: int, message: RepairMessage) -> None:
        self._machine.host.post(SendAuxiliary(peer, message))

    def holds_checkpoint(self, *, is_needed: bool) -> bool:
        """Whether a checkpoint must wait until a suspended database's writes are replayed."""
        suspended = self._databases.suspended
        if not (suspended and (fresh := suspended - self._snapshots.blocks.base.catalog.suspended)):
            self._suspended_at = inf
            return False
        self._suspended_at = min(self._suspended_at, self._clock())
        waited = self._clock() - self._suspended_at
        if is_needed:
            return waited < HOLD_SECONDS and not fresh <= self._replayed
        return waited < HOLD_SECONDS_MAX

    @any_thread
    def holds_log(self) -> bool:
        """Whether the log must not be truncated, because a repair may need it.

        The last intact copy of a damaged database may be on a server that lags.
        """
        return bool(self._damaged_databases() and self._members())

    def sweep(self) -> None:
        self._block_server.sweep()
        if not self._machine.has_graph:
            return
        self._begin()
        if self._damage.copies and not self._thread.saving:
            self._thread.save_again()
        self._report()
        self._hand_over()

    # ----------------------------------------------------------------- attempts

    def _damaged_databases(self) -> set[int]:
        """The databases that need a repair."""
        numbers = self._owners | self._databases.suspended
        if self._has_found_damage:
            for database in self._databases.open:
                indexes = database.head.schema.indexes.values()
                if any(isinstance(index.failure, DamageError) for index in indexes):
                    numbers.add(owner_of(database.record.number))
        return {number for number in numbers if self._databases.get(number) is not None}

    def _peers(self) -> list[int]:
        return sorted(set(self._members()) & set(self._connected()))

    def _begin(self) -> None:
        """Start a repair if there is damage, and the backoff is over or the situation changed."""
        if self._runner.is_busy:
            return
        if not (self._damage.missing or self._damaged_databases()):
            self._failures = 0
            self._tried_in = None
            self._logged, self._uncorrected = set(), set()
            self._lost, self._replayed, self._unsavable = set(), set(), set()
            return
        peers = self._peers()
        found = set(self._damage.missing), self._databases.suspended | self._unsavable, peers
        if found != self._tried_in:
            self._tried_in = found
            self._failures = 0
        elif self._clock() < self._retry_at and self._owners_found_for == self._owners_key():
            return
        self._runner.start(self._attempt(peers))

    def _attempt(self, peers: list[int]) -> Job[None]:
        """Try each kind of repair once, the cheapest first.

        The damaged blocks are read again, then fetched from peers, then corrected by parity.
        Databases whose blocks are good again are replayed from the log. Those that remain are
        copied from a peer.
        """
        names = set(self._damage.missing)
        yield from self._runner.in_thread(partial(self._read_again, names))
        self._copies_bytes = sum(map(len, list(self._damage.copies.values())))
        for peer in peers:
            with suppress(GraphError):
                if wanted := list(self._damage.missing):
                    yield from self._fetching.blocks(peer, wanted, self._keep_good_copy)
        if untried := set(self._damage.missing) - self._uncorrected:
            self._uncorrected |= untried
            yield from self._runner.in_thread(partial(self._snapshots.blocks.correct, untried))
        if count := len(names - set(self._damage.missing)):
            log.info("good copies of damaged blocks were found", blocks=count)
        yield from self._find_owners()
        self._suspend_unsavable()
        yield from self._rebuild_from_own_checkpoint(
            (self._damaged_databases() | self._databases.pasts.damaged) - self._owners
        )
        if set(self._damage.missing) - names:
            return  # more damage was found, so start over at once with the cheapest repair
        self._replayed = set(self._databases.suspended)
        left = self._damaged_databases()
        for peer in peers:
            if left:
                left -= yield from self._rebuild_from_peer(peer, left)
        self._end_attempt(names, left)

    def _end_attempt(self, names: set[bytes], left: set[int]) -> None:
        """Schedule the next attempt, and give up the databases ``left`` after too many failures.

        ``names`` are the blocks that were missing when the attempt began.
        """
        self._failures += 1
        pause = RETRY_SECONDS * 2 ** min(self._failures - 1, 16)
        self._retry_at = self._clock() + min(pause, RETRY_SECONDS_MAX)
        self._lost &= left
        if left and (self._failures >= ATTEMPTS or not self._members()):
            self._lost = left
            self._damage.lost = names & set(self._damage.missing)
            log.critical("no running server has a good copy", databases=self._database_names(left))
        for name in names:
            if self._snapshots.blocks.base.table.get(name) is None:
                self._damage.forget(name)
        if self._damage.missing and not left:
            # No database needs the remaining damaged blocks. A new checkpoint drops them, or
            # rewrites them if they belong to its catalog.
            self._thread.save_again()

    def _read_again(self, names: set[bytes]) -> None:
        """Read the damaged blocks once more, in case the disk error was transient."""
        for name in names:
            with suppress(CorruptionError):
                if self._snapshots.blocks.base.read(name) is not None:
                    self._damage.forget(name)

    def _keep_good_copy(self, name: bytes, data: bytes) -> None:
        """Keep a peer's good copy of a block in memory, up to ``COPIES_BYTES_MAX`` in all."""
        if self._copies_bytes > COPIES_BYTES_MAX:
            raise GraphError("too many blocks are damaged")
        self._copies_bytes += len(data)
        self._damage.mend(name, data)

    def _owners_key(self) -> object:
        """A cache key that changes whenever the newest checkpoint's damaged blocks change."""
        table = self._snapshots.blocks.base.table
        return {row for name in list(self._damage.missing) if (row := table.get(name))}

    def _find_owners(self) -> Job[None]:
        """Update ``_owners``, unless the damaged blocks are the same as at the last search."""
        key = self._owners_key()
        base = self._snapshots.blocks.base
        if not key:
            self._owners = set()
        elif key != self._owners_found_for or self._failures >= ATTEMPTS:
            work = partial(owners_of, set(self._damage.missing), base)
            self._owners = yield from self._runner.in_thread(work)
        self._owners_found_for = key

    def _suspend_unsavable(self) -> None:
        """Suspend the damaged databases that make checkpoints fail for all databases."""
        numbers = self._unsavable
        self._unsavable = set()
        if not self._damage.missing:
            return
        for database in map(self._databases.get, numbers):
            if database is not None and self._rebuilder.is_quiet(database):
                self._databases.suspend(database)

    def _rebuild_from_own_checkpoint(self, numbers: set[int]) -> Job[None]:
        """Rebuild databases from this server's own checkpoint, whose blocks are good again."""
        index, base = self._snapshots.base()
        if numbers := numbers - base.catalog.suspended:
            parents = (one.parent for one in map(self._databases.get, numbers) if one)
            needed = numbers | {parent.record.number for parent in parents if parent}
            with suppress(GraphError), self._rebuilder.keeping(index):
                yield from self._rebuild(base, index, needed, numbers)

    def _rebuild_from_peer(self, peer: int, numbers: set[int]) -> Job[set[int]]:
        """Rebuild databases from another server's checkpoint, and return those rebuilt."""
        applied = self._machine.replica.applied_index
        host = self._machine.host
        try:
            with ExitStack() as kept:
                kept.enter_context(self._rebuilder.keeping(applied))
                try:
                    offered = yield from self._fetching.offer(peer, sorted(numbers), applied)
                except NoAnswer:
                    # The peer may lag. Accept an older checkpoint, provided that this server's log
                    # on disk has all entries after it.
                    stored = yield from self._runner.in_thread(partial(self._stored_log, applied))
                    oldest = self._rebuilder.recall(stored)
                    kept.enter_context(self._rebuilder.keeping(oldest))
                    offered = yield from self._fetching.offer(peer, sorted(numbers), max(oldest, 1))
                fetch, whole = partial(self._fetching.blocks, peer), set(offered.databases)
                copy = PartialCopy(self._snapshots.blocks, fetch, self._runner, host.free_bytes)
                checkpoint = yield from copy.run(offered.top, whole)
                # The peer repaired the database after this checkpoint, so a later one is needed.
                if whole & checkpoint.catalog.suspended:
                    self._machine.ask_for_entry(offered.index + 1)
                return (yield from self._rebuild(checkpoint, offered.index, whole, whole))
        except GraphError as error:
            log.warning("a damaged database was not copied", server=peer, reason=error.message)
            self._machine.ask_for_entry(applied + (self._failures < ATTEMPTS))
            return set()

    def _stored_log(self, last_index: int) -> list[Entry]:
        try:
            entries = WriteAheadLog.stored_entries(self._snapshots.disk)
        except (RayftError, OSError) as error:
            raise GraphError(f"the log cannot be read: {error}") from error
        return [entry for entry in entries if entry.index <= last_index]

    def _rebuild(
        self, checkpoint: Checkpoint, index: int, needed: set[int], wanted: set[int]
    ) -> Job[set[int]]:
        """Open the databases ``needed`` from a checkpoint, replay the log, and swap in ``wanted``.

        Returns the numbers of the databases that were swapped in.
        """
        graphs = StoredGraphs(checkpoint)
        side = SideReplica(graphs, index, self._machine.replica.format, needed)
        if taken := (yield from self._rebuilder.take_over(side, wanted)):
            log.info("damaged databases were rebuilt", databases=self._database_names(taken))
            self._owners -= taken
            self._unsavable -= taken
            self._thread.save_again()
        return taken

    # --- reporting ---------------------------------------------------------------------

    def _database_names(self, numbers: set[int]) -> str:
        names = sorted(f"'{one.name}'" for one in map(self._databases.get, numbers) if one)
        more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
        return ", ".join(names[:_NAMED_MAX]) + more

    def _report(self) -> None:
        """Update this server's notes about damage, and send them to the leader."""
        machine = self._machine
        damaged = self._damaged_databases()
        texts = []
        if without_past := self._databases.pasts.damaged | self._databases.pasts.lost:
            texts.append(
                f" in the past of {self._database_names(without_past)}, which is no longer "
                "recorded. To "
                "begin a new past, run ALTER DATABASE with REMOVE OPTION pastRetention, and then "
                "set that option again"
            )
        if lost := damaged & self._lost:
            away = set(self._members()) - set(self._connected())
            first = f"Start server {min(away)}, which may have one. Otherwise: " if away else ""
            texts.append(
                f" in the database {self._database_names(lost)}, and no running server has a good "
                f"copy. {first}{_REMEDY}"
            )
        if damaged - lost:
            texts.append(f" in {self._database_names(damaged - lost)}, and is repairing them")
        if not (texts or self.beyond_repair) and (self._damage.missing or self._damage.copies):
            texts.append(", and is replacing them")
        notes = [ServerNote(NoteKind.DAMAGE, f"has damaged blocks{text}") for text in texts]
        if self.beyond_repair:
            text = f"{self.beyond_repair}. Make a backup, and restore it into a new cluster"
            notes.append(ServerNote(NoteKind.PROBLEM, text))
        before = machine.damage
        machine.damage = tuple(notes)
        if (before or notes) and (leader := machine.replica.soft_state.leader) in self._peers():
            self._send(leader, DamageReport(machine.damage))

    def _hand_over(self) -> None:
        """As the leader, hand over to an undamaged server if a repair takes too long."""
        machine = self._machine
        now = self._clock()
        if not (machine.replica.leading_term and self._damaged_databases() - self._lost):
            self._hand_over_at = inf
            return
        self._hand_over_at = min(self._hand_over_at, now + HAND_OVER_SECONDS)
        unfit = {*machine.reported_problems(), *machine.host.witnesses()}
        fit = (set(self._peers()) & set(machine.host.voters())) - unfit
        if fit and now >= self._hand_over_at:
            self._hand_over_at = inf
            log.warning("another server, which has no damage, is to lead", servers=sorted(fit))
            machine.host.post(TransferLeadership(NOBODYS_TOKEN, among=tuple(fit)))
