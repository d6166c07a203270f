"""Reclaims a server's unused memory: periodically, and at once on FREE MEMORY.

A graph holds the writes since the last checkpoint in memory, so a checkpoint is taken when they
have used a fraction of the remaining memory.

Three things hold memory that no data needs. The graph has garbage, which the state machine's thread
compacts (``graph/storage/writes/compaction.py``). The log since the last snapshot is in memory, so
a snapshot is taken when the log is large for the limit, or when large writes have ended. The memory
that either frees stays with the process until the pool returns it (``execution/memory_pool.py``).

A compacted column stays in memory until the next checkpoint, and only a checkpoint truncates the
log. So bulk work is followed by a *last checkpoint*. Two checkpoints cannot have the same log
index, so if nobody writes any more, the leader is asked for an empty entry.

Terms: a *sweep* is one periodic call of ``Reclaimer.sweep``. *Packing* merges mostly empty chunks
of a graph into one. *Unlent* memory is the process's memory that no running statement accounts for.
A *thorough* round is one for FREE MEMORY, and has no time limit.
"""

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from math import inf
from typing import NamedTuple

from rayft.actors.base import limits
from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.config import host_key, is_loopback
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.memory_pool import LARGE_WRITES_FRACTION
from rayft.actors.database.execution.query_threads import give_way
from rayft.actors.database.server.threads import MachineThread
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.raft.membership import Membership
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.compaction import compact, takes_long
from rayft.graph.storage.writes.growth import data_bytes

# The log since the last snapshot may use 1/16 of the memory limit.
_LOG_PARTS = 16
# The cache of strings and lists decoded from mapped files may use 1/16 of the memory limit.
_DECODED_PARTS = 16
# Flat copies of adjacency lists, and data converted from an older format, may use 1/8 of the limit.
_COPIES_PARTS = 8
# During large writes, the retained log is limited to the data size divided by ``_CALM_LOG_PARTS``,
# or to ``_CALM_LOG_BYTES_MIN`` if that is more.
_CALM_LOG_PARTS = 8
_CALM_LOG_BYTES_MIN = 16 * 2**20
# Writes are calm when the log has grown by less than ``_CALM_BYTES`` in ``_CALM_SECONDS``. At most
# ``_CALM_BYTES`` of log are retained then.
_CALM_SECONDS = 5.0
_CALM_BYTES = 4 * 2**20
# The checkpoint after bulk work needs a new log entry, and waits for it at most this long. A server
# without a leader never gets one.
_ENTRY_SECONDS_MAX = 5.0
# A checkpoint is taken when data has grown by more than both its memory headroom divided by
# ``_ROOM_PARTS``, and ``_GROWN_BYTES_MIN``.
_ROOM_PARTS = 4
_GROWN_BYTES_MIN = 2 * 2**20
# While a long statement runs, the measured size of the data lags behind the memory that deletions
# take. So growth of the unlent memory counts, too, up to this multiple of the log's growth. Reads
# add nothing to the log, and so never cause a checkpoint.
_UNLENT_PER_LOG_BYTE = 1_024
# Above this fraction of the memory limit, checkpoints neither wait for writes to end nor pause.
_SHORT_PART = 0.6
# Checkpoints are also urgent above this many unsaved databases. They cannot be closed, and the
# garbage collector stops the server for as long as it takes to visit all open ones.
_UNSAVED_DATABASES_MAX = 2_048
# The time budget of one round of compaction, which blocks writes. No new piece is begun after it.
_COMPACTION_SECONDS = 0.05
# A large column is compacted on a fork. A concurrent write to the column wastes that work, and the
# next attempt waits for this delay.
_FORK_AGAIN_SECONDS = 10.0


class _Sizes(NamedTuple):
    """The bytes of the measured data, of all that no statement reports, and of the applied log."""

    data: int
    unlent: int
    log: int


def servers_on_host(
    membership: Membership, server_id: int, address: str, of_other_groups: Iterable[str] = ()
) -> int:
    """How many servers with a graph share the machine of a server, which may be no member yet.

    ``address`` is empty if none was configured. It is then taken from the membership.
    """

    def machine(address: str) -> str:
        host = address.rpartition(":")[0].strip("[]")
        return "127.0.0.1" if is_loopback(host) else host_key(host)

    addresses = {
        member.server_id: ServerLocation.of(member.address).address for member in membership.members
    }
    own_machine = machine(address or addresses.get(server_id, ""))
    others = addresses.keys() - {server_id, *membership.witnesses}
    other_addresses = filter(None, (*(addresses[other] for other in others), *of_other_groups))
    return 1 + sum(machine(other) == own_machine for other in other_addresses)


class Reclaimer:
    """Gives a server's unused memory back: by compaction, snapshots and trimming the heap.

    One thread calls ``sweep``.
    """

    def __init__(self, thread: MachineThread, clock: Callable[[], float]) -> None:
        self._thread = thread
        self._machine = thread.machine
        self._pool = thread.machine.executor.memory
        self._clock = clock
        self._busy_at, self._busy_bytes = clock(), 0  # time and log size at the last burst
        # The snapshot count, and the smallest sizes measured since the latest snapshot.
        self._least = -1, _Sizes(0, 0, 0)
        self._saved_count = 0  # the number of snapshots at the last sweep
        self._last_due = inf  # when the final checkpoint after bulk work is due
        self._last_index = 0  # the log index that this final checkpoint waits for; 0 if none
        self._last_deadline = inf  # until when the final checkpoint waits for that index
        # The open databases that were already checked for mostly empty chunks to merge.
        self._seen_open: set[ServerDatabase] = set()
        # The databases whose packing ran out of time, and continues in the next sweep.
        self._packing: dict[ServerDatabase, None] = {}
        self._compacting = False
        self._fork_from = clock()  # no column is compacted on a fork before this time
        # The callbacks of FREE MEMORY requests that have not begun.
        self._asking: deque[Callable[[], None]] = deque()
        self._freeing: list[Callable[[], None]] = []  # the callbacks of the FREE MEMORY under way
        self._freed = False  # FREE MEMORY has dropped all the references that it can
        self._limit_cache()

    def _limit_cache(self) -> None:
        """Set the size limits of the caches, lowering them when memory is short."""
        limit = self._pool.limit_bytes
        data = self._pool.unlent_bytes
        for cache, parts in ((COPIES, _COPIES_PARTS), (DECODED, _DECODED_PARTS)):
            cached = cache.size_bytes
            full_size = limit // parts
            # A cache gets the room below ``_SHORT_PART`` of the limit, but at least a small share.
            room = int(_SHORT_PART * limit) - data + cached
            cache.bytes_max = min(max(room, full_size // parts), full_size)
            if cached > cache.bytes_max + full_size // parts:
                cache.clear()

    @any_thread
    def free(self, done: Callable[[], None]) -> None:
        """Free all memory that can be freed, then call ``done``. Callers share the work."""
        self._asking.append(done)

    def sweep(self) -> None:
        """Measure the server's memory, and start the compaction or snapshot that is due."""
        if self._freeing and not (self._compacting or self._last_index or self._thread.saving):
            self._finish_freeing()
        self._limit_cache()
        if (saved_count := self._thread.saved_count) != self._saved_count:
            self._saved_count = saved_count
            self._after_snapshot()
        self._pool.sweep(self._machine.replica.applied_index)
        if self._last_index:
            self._thread.lane.submit(self._take_last_checkpoint)
        if self._compacting or self._freeing:
            return
        self._freeing = [self._asking.popleft() for _ in range(len(self._asking))]
        self._compacting = True
        self._thread.lane.submit(partial(self._compact, thorough=bool(self._freeing)))

    def _after_snapshot(self) -> None:
        """Release the memory that a snapshot has freed.

        An embedded database also releases its mapped pages after a bulk load. The load's merges
        read many mapped blocks once, and never need them again.
        """
        self._pool.note_freed()
        if self._pool.has_program and self._clock() < self._last_due < inf:
            self._thread.adoption.release_pages()

    def _finish_freeing(self) -> None:
        """End FREE MEMORY in two calls: first close branches, then clear the caches and answer."""
        if not self._freed:  # wait one more sweep, while the server loop truncates the log
            self._freed = self._compacting = True
            self._thread.lane.submit(self._close_branches)
            return
        DECODED.clear()
        COPIES.clear()
        self._pool.release()
        answers = self._freeing
        self._freeing = []
        self._freed = False
        for done in answers:
            done()

    @confined_to(MACHINE)
    def _close_branches(self) -> None:
        self._machine.close_idle(self._clock(), all_branches=True)
        self._compacting = False

    @confined_to(MACHINE)
    def _compact(self, *, thorough: bool) -> None:
        """Compact written graphs in turn, for a limited time."""
        if not self._machine.has_graph:
            self._compacting = False
            return
        databases = self._machine.replica.databases
        waiting = databases.uncompacted
        long_writes = self._machine.writer.long_writes

        def goes_on() -> bool:
            return thorough or self._clock() < until

        self._merge_sparse_chunks(thorough)
        until = self._clock() + _COMPACTION_SECONDS
        for database in list(databases.open if thorough else waiting):
            if not goes_on():
                break
            waiting.pop(database, None)
            if not database.is_open or not database.gains_by_compacting(database.head):
                continue
            # Wait for packing to end, or compaction would convert mostly empty columns to sparse
            # ones.
            if database in self._packing or not self._fits_on_disk(database):
                waiting[database] = None
                continue
            # Data that branches still read is not garbage, and compaction would duplicate it.
            is_thorough = thorough and not databases.directory.branches_of(database.record)
            if long_writes.of(database) and not (thorough or self._pool.refusing):
                # Postpone the compaction, which would count a running long write's new values as
                # garbage. Such a write compacts its own fork of the graph.
                waiting[database] = None
                continue
            # A large graph is compacted on a fork in a query thread, which then calls this again.
            is_large = takes_long(database.head)
            if is_large and self._clock() >= self._fork_from:
                task = partial(
                    self._compact_fork, database, database.head.fork(), is_thorough, thorough
                )
                self._machine.executor.runtime.run_reads(task)
                return
            try:
                has_freed = database.compact(is_thorough, goes_on)
            except DamageError:
                continue
            if has_freed:
                self._record_large_work()
            if has_freed or is_large or not goes_on():
                waiting[database] = None
        self._limit_log(thorough)
        self._thread.sweep(frees_memory=self._has_grown())
        if thorough or self._clock() > self._last_due:
            self.want_checkpoint()
        self._compacting = False

    def _merge_sparse_chunks(self, thorough: bool) -> None:
        """Merge the mostly empty chunks of written and newly opened graphs, for a limited time."""
        replica = self._machine.replica
        until = self._clock() + _COMPACTION_SECONDS

        def goes_on() -> bool:
            return thorough or self._clock() < until

        opened = dict.fromkeys(replica.databases.open)
        # Skip branches that were opened but not written, so that they keep sharing their chunks.
        newly_opened = [one for one in opened if thorough or one not in self._seen_open]
        candidates = dict.fromkeys([one for one in newly_opened if not one.record.is_branch])
        candidates = self._packing | replica.databases.uncompacted | candidates
        self._seen_open = set(opened)
        self._packing = {}
        for database in candidates:
            if not database.is_open or not (database.needs_packing() or thorough):
                continue
            # Skip a database with a long write: that write's fork will replace the graph, and the
            # write packs the fork itself.
            if self._machine.writer.long_writes.of(database) or not self._fits_on_disk(database):
                self._seen_open.discard(database)
                continue
            with suppress(CorruptionError):  # the store has already reported the damage
                if goes_on() and database.pack(thorough, goes_on):
                    self._record_large_work()
                if database.needs_packing():
                    self._packing[database] = None

    def _fits_on_disk(self, database: ServerDatabase) -> bool:
        """Whether the disk has room for a checkpoint of the compacted graph.

        Without that checkpoint, compaction frees no space.
        """
        machine = self._machine
        is_full = bool(machine.room.disk_trouble)
        return not is_full or data_bytes(database.head) < machine.host.free_bytes() // 2

    def _record_large_work(self) -> None:
        """Schedule the final checkpoint for when the work has paused for ``_CALM_SECONDS``."""
        self._last_due = self._clock() + _CALM_SECONDS

    @confined_to(MACHINE)
    def want_checkpoint(self) -> None:
        """Have a checkpoint taken soon, even if nobody writes."""
        self._last_due = inf
        self._last_index = self._machine.replica.applied_index + 1
        self._last_deadline = self._clock() + _ENTRY_SECONDS_MAX
        self._machine.ask_for_entry(self._last_index)

    @confined_to(MACHINE)
    def _take_last_checkpoint(self) -> None:
        """Begin the final checkpoint after bulk work, once its log entry is applied or overdue."""
        if self._machine.replica.applied_index < self._last_index:
            self._machine.ask_for_entry(self._last_index)
            if self._clock() < self._last_deadline:
                return
        if self._last_index and not self._thread.saving:
            self._thread.adoption.choose_reopened()
            self._thread.sweep(frees_memory=True)
            self._last_index = 0

    def _compact_fork(
        self, database: ServerDatabase, start: Root, thorough: bool, frees: bool
    ) -> None:
        """Compact a fork of a graph. It runs in a query thread, while writes continue.

        ``frees`` says that the round of compaction is for FREE MEMORY.
        """
        compacted = start.fork()
        with suppress(DamageError):
            compact(compacted, thorough=thorough, pause=give_way)

        def adopt() -> None:
            if database.is_open:
                database.set_changed()
                database.adopt_pieces(start, compacted)
            self._record_large_work()
            if database.is_open and takes_long(database.head):
                self._fork_from = self._clock() + _FORK_AGAIN_SECONDS
            if not database.dropped:
                self._machine.replica.databases.uncompacted[database] = None
            self._compact(thorough=frees)

        self._thread.lane.submit(adopt)

    def _has_grown(self) -> bool:
        """Whether data has used enough of the memory headroom to call for a checkpoint.

        This also sets ``is_short`` of the state machine's thread, which makes checkpoints urgent.
        """
        pool = self._pool
        thread = self._thread
        current = _Sizes(pool.measured.data_bytes, pool.unlent_bytes, pool.log_bytes)
        # Growth is measured from the smallest sizes since the last checkpoint.
        count, least = self._least
        least = _Sizes(*map(min, least, current)) if count == thread.saved_count else current
        self._least = thread.saved_count, least
        # Take the larger of the data's growth and the unlent memory's, as far as writes explain it.
        explained_by_log = _UNLENT_PER_LOG_BYTE * (current.log - least.log)
        growth = max(
            current.data - least.data, min(current.unlent - least.unlent, explained_by_log)
        )
        baseline = least.unlent if growth > current.data - least.data else least.data
        headroom = LARGE_WRITES_FRACTION * pool.limit_bytes - baseline
        is_short = baseline + growth > _SHORT_PART * pool.limit_bytes
        is_short |= len(self._machine.replica.databases.unsaved) > _UNSAVED_DATABASES_MAX
        thread.is_short = is_short or growth > headroom / 2 or bool(self._freeing)
        return growth > max(headroom / _ROOM_PARTS, _GROWN_BYTES_MIN)

    def _limit_log(self, thorough: bool) -> None:
        """Set how much log causes a snapshot, and how much is kept after one.

        Both are larger during a bulk load, and smallest for FREE MEMORY.
        """
        pool = self._pool
        now = self._clock()
        if pool.log_bytes - self._busy_bytes > _CALM_BYTES:
            self._busy_at, self._busy_bytes = now, pool.log_bytes
            self._last_due = now + _CALM_SECONDS
        self._thread.is_loading = not thorough and now - self._busy_at <= _CALM_SECONDS
        most = pool.limit_bytes // _LOG_PARTS
        calm = min(max(pool.measured.data_bytes // _CALM_LOG_PARTS, _CALM_LOG_BYTES_MIN), most)
        if thorough:
            self._thread.limit_log(limits.LOG_LEFT_BYTES_MAX, limits.LOG_LEFT_BYTES_MAX // 2)
        elif not self._thread.is_loading:
            self._thread.limit_log(calm, min(calm // 2, _CALM_BYTES))
        else:
            self._thread.limit_log(most, calm)
