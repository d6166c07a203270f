"""Tracks free disk space and memory, so that the leader refuses writes before either runs out.

Every server reports its free space to the leader twice a second, and when the leader changes. Reads
continue during any shortage, and writes resume as soon as there is room again.

*Disks.* A log that cannot be written ends the process. So a leader refuses new data while its own
disk has less than ``limits.DISK_FREE_BYTES_MIN`` left, or while the servers with room form no
majority. A leader without room transfers the leadership as soon as another server reports free
space. The remaining space is a reserve for writes that add nothing, and for the checkpoints that
then free the space.

*Memory.* Every voter applies every write, so the one with the least room decides, and another
leader would not help. Only writes that add data are refused. Large ones are refused first
(``execution/memory_pool.py`` defines the thresholds), so that an import which does not fit leaves
room for an application's small writes. A large write counts against each server until that server
has measured its memory with the write in it.

Large writes may still fill the memory for a while, until a checkpoint has moved them to files. So
small writes have a *reserve* of their own, which only they use up, and only while memory is full.

In the names below, *room* is a server's free space, and a *trouble* is the text that describes a
shortage.

The state machine calls ``CapacityWatch.look`` periodically, and ``on_report`` for other servers'
reports. The commit pipeline calls ``admit`` for each write set, which raises an error if the write
does not fit.
"""

from collections.abc import Callable, Collection
from math import inf

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.logs import log
from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.memory_pool import (
    LARGE_WRITES_FRACTION,
    LAST_FRACTION,
    SMALL_WRITES_FRACTION,
    MemoryPool,
)
from rayft.actors.database.rpc.peer_messages import DiskRoom, MemoryRoom
from rayft.actors.database.state_machine.host import Host
from rayft.actors.database.state_machine.log_commands import FRAGMENT_BYTES
from rayft.actors.database.state_machine.progress import Progress
from rayft.actors.database.statements.refused_writes import ADDING, ALL, LARGE
from rayft.graph.errors import ErrorText
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.cells.stored_values import DECODED
from rayft.graph.storage.stored.heap_usage import structure_bytes
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.growth import data_bytes, memory_growth_bytes

# The time after which a server's report expires.
HEARD_SECONDS = 6.0
# Hysteresis: writes resume only when the free space is this multiple of the minimum.
ROOM_FACTOR = 1.25
# A write is small if it adds at most ``SMALL_GROWTH_BYTES``. That is certain if it takes at most
# ``SMALL_ENCODED_BYTES`` in the log.
SMALL_GROWTH_BYTES = 32 * 1024
SMALL_ENCODED_BYTES = 1024
# When memory is full, small writes may still add this fraction of the limit. Each is also charged
# for its log entry.
RESERVE_FRACTION = 0.01
_ENTRY_BYTES = 256
# The time for which a server is shown as short of memory after it caused a write to be refused.
REFUSED_SECONDS = 10.0
# Checkpoints free the memory of a bulk load. So a shortage that only delays large writes is logged
# as an error only if none of them was admitted for this long.
STALLED_SECONDS = 60.0
# The temporary memory that applying a deletion needs, in bytes per byte of its log entry.
_APPLIED_PER_BYTE = 10
# Deletions must leave 1/16 of the disk reserve free, for elections and for dropping databases.
_LAST_DISK_DIVISOR = 16
_MIB = 2**20


class _FreeSpace(Struct):
    """The free disk space and memory of one server, as it last reported them."""

    when: float = 0.0
    disk_free: int = 0
    disk_full: bool = False
    memory: MemoryRoom | None = None  # a witness reports none
    memory_full: bool = False
    reserve_used_bytes: int = 0  # bytes added by small writes since memory became full
    refused_at: float = -inf

    def update(self, report: DiskRoom | MemoryRoom, now: float) -> None:
        self.when = now
        if isinstance(report, DiskRoom):
            least = limits.DISK_FREE_BYTES_MIN * (ROOM_FACTOR if self.disk_full else 1)
            self.disk_free = report.free_bytes
            self.disk_full = report.free_bytes < least
        else:
            self.memory = report
            self.memory_full = report.data_bytes > SMALL_WRITES_FRACTION * report.limit_bytes
            self.reserve_used_bytes = self.reserve_used_bytes if self.memory_full else 0

    @property
    def refuses_small_writes(self) -> bool:
        if (memory := self.memory) is None:
            return False
        is_used_up = self.reserve_used_bytes >= RESERVE_FRACTION * memory.limit_bytes
        return is_used_up or memory.data_bytes > LAST_FRACTION * memory.limit_bytes

    def disk_trouble(self) -> str:
        free = self.disk_free // _MIB
        return f"its disk is nearly full: {free} MiB are free" if self.disk_full else ""

    def memory_trouble(self, now: float) -> str:
        memory = self.memory
        if memory is None:
            return ""
        short = memory.data_bytes > LARGE_WRITES_FRACTION * memory.limit_bytes
        if not short and now - self.refused_at > REFUSED_SECONDS:
            return ""
        writes = "writes" if self.refuses_small_writes else "large writes"
        return f"its memory is nearly full: {_usage(memory)}, so {writes} that add data are refused"

    def notes(self, now: float) -> list[ServerNote]:
        texts = {NoteKind.DISK: self.disk_trouble(), NoteKind.MEMORY: self.memory_trouble(now)}
        return [ServerNote(kind, text) for kind, text in texts.items() if text]


class CapacityWatch:
    """Tracks the servers' free disk space and memory, and refuses writes that do not fit.

    Any thread may read the descriptions of shortages.
    """

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        host: Host,
        pool: MemoryPool,
        clock: Callable[[], float],
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._host = host
        self._pool = pool
        self._clock = clock
        self._own = _FreeSpace()
        self._rooms = {host.server_id: self._own}
        self._disk_full_since = 0.0
        self._is_shortage_logged = False  # whether the current shortage of memory has been logged
        self._is_stalled = False  # whether it has been logged as an error
        self._had_room_at = clock()  # the last time with no shortage, or a large write admitted
        # Recently admitted large writes: (expected log index, added bytes, time of admission).
        self._admitted: list[tuple[int, int, float]] = []
        self.disk_refusal: ErrorText | None = None  # why this leader takes no writes that add data

    # ----------------------------------------------------------------- reports

    @confined_to(MACHINE)
    def look(self, *, with_memory: bool) -> list[DiskRoom | MemoryRoom]:
        """Measure this server's free disk and memory, and return its reports for the leader."""
        own = self._own
        now = self._clock()
        measured = self._pool.measured
        was_full = own.disk_full
        disk = DiskRoom(self._host.free_bytes())
        memory = MemoryRoom(measured.data_bytes, measured.limit_bytes, measured.index)
        own.update(disk, now)
        if with_memory:
            own.update(memory, now)
        self._rooms = {
            s: room for s, room in self._rooms.items() if now - room.when < HEARD_SECONDS
        }
        self._admitted = [write for write in self._admitted if now - write[2] < HEARD_SECONDS]
        if own.disk_full and not was_full:
            self._disk_full_since = now
            log.error("the disk is nearly full: no writes are taken", free_bytes=own.disk_free)
        elif was_full and not own.disk_full:
            log.info("the disk has room again", free_bytes=own.disk_free)
        self._log_memory(now)
        self._update_refusals()
        return [disk, memory] if with_memory else [disk]

    @confined_to(MACHINE)
    def begin_leading(self) -> None:
        """Judge this server's disk without hysteresis, as a new leader judges those of its peers.

        Otherwise each could see room only at the others, and hand the leadership on in a circle.
        """
        own = self._own
        if own.disk_full and own.disk_free >= limits.DISK_FREE_BYTES_MIN:
            own.disk_full = False
            log.info("the disk has room again", free_bytes=own.disk_free)

    def _update_refusals(self) -> None:
        """Recompute ``disk_refusal``, and tell the memory pool whether small writes must ask."""
        leads = bool(self._progress.leading_term)
        self.disk_refusal = self._disk_refusal() if leads else None
        is_full = leads and any(room.memory_full for _, room in self._voter_spaces())
        self._pool.refusing = is_full or bool(self.disk_refusal)

    def _log_memory(self, now: float) -> None:
        """Log the beginning and the end of a memory shortage, and once that it lasts."""
        troubles = {s: text for s, r in self._rooms.items() if (text := r.memory_trouble(now))}
        if not troubles:
            if self._is_shortage_logged:
                log.info("there is room in memory again")
            self._is_shortage_logged = self._is_stalled = False
            self._had_room_at = now
            return
        refuses_all = any(room.refuses_small_writes for room in self._rooms.values())
        if not self._is_stalled and (refuses_all or now - self._had_room_at >= STALLED_SECONDS):
            log.error("memory is short; delete data, or raise --memory_limit", servers=troubles)
            self._is_stalled = True
        elif not self._is_shortage_logged:
            log.info("large writes have to wait for room in memory", servers=troubles)
        self._is_shortage_logged = True

    @confined_to(MACHINE)
    def on_report(self, peer: int, report: DiskRoom | MemoryRoom) -> None:
        self._rooms.setdefault(peer, _FreeSpace()).update(report, self._clock())
        self._update_refusals()

    def _voter_spaces(self) -> list[tuple[int, _FreeSpace]]:
        """The id and free space of this server, and of each voter that has reported lately."""
        return [
            (server, room)
            for server, room in list(self._rooms.items())
            if room is self._own or server in self._host.voters()
        ]

    # ----------------------------------------------------------------- what operators see

    @property
    def disk_trouble(self) -> str:
        """A description of this server's shortage of disk space; empty if there is none."""
        return self._own.disk_trouble()

    @property
    def memory_trouble(self) -> str:
        """A description of this server's shortage of memory; empty if there is none."""
        return self._own.memory_trouble(self._clock())

    @property
    def free_disk_bytes(self) -> int | None:
        """The least free disk space of a voter, without the reserve; None before any report."""
        free = [room.disk_free for _, room in self._voter_spaces() if room.when]
        return max(min(free) - limits.DISK_FREE_BYTES_MIN, 0) if free else None

    @any_thread
    def troubles(self) -> dict[int, list[ServerNote]]:
        """The notes on each server's shortage of disk space or memory, by server id."""
        now = self._clock()
        rooms = list(self._rooms.items())
        return {server: notes for server, room in rooms if (notes := room.notes(now))}

    @any_thread
    def refused_writes(self) -> str:
        """Which writes this leader refuses now (``statements/refused_writes.py``); "" for none."""
        if self.disk_refusal:
            return ALL
        now = self._clock()
        rooms = [room for _, room in self._voter_spaces()] if self._progress.leading_term else []
        if any(room.refuses_small_writes for room in rooms):
            return ADDING
        return LARGE if any(room.memory_trouble(now) for room in rooms) else ""

    # ----------------------------------------------------------------- writes

    @confined_to(MACHINE)
    def admit(self, database: ServerDatabase, write_set: WriteSet, encoded_bytes: int) -> None:
        """Reserve memory for a write set before it is proposed, or raise ``GraphError``."""
        # A tiny write needs no check, unless some server is short of space.
        needs_check = (
            encoded_bytes > SMALL_ENCODED_BYTES or self._pool.refusing or write_set.has_schema
        )
        if needs_check and (size_bytes := self.check(database, write_set, encoded_bytes)):
            self._charge_growth(size_bytes, encoded_bytes)

    @confined_to(MACHINE)
    def check(self, database: ServerDatabase, write_set: WriteSet, encoded_bytes: int) -> int:
        """Return the bytes that a write set adds, or raise ``GraphError`` if they do not fit."""
        if growth := memory_growth_bytes(database.head, write_set):
            growth = max(growth, encoded_bytes)
            self.check_growth(growth)
        else:
            self._use_disk_reserve(encoded_bytes)
            if encoded_bytes > _MIB:
                self._check_removal(_APPLIED_PER_BYTE * encoded_bytes)
        return growth

    def has_disk_reserve(self, size_bytes: int = 0) -> bool:
        """Whether this leader and a majority have the disk space to log a deletion or a drop."""
        least = limits.DISK_FREE_BYTES_MIN // _LAST_DISK_DIVISOR + size_bytes
        short = [room for _, room in self._voter_spaces() if room.disk_free < least]
        has_room = self._own.disk_free >= least and 2 * len(short) < len(self._host.voters())
        return has_room or not self.disk_refusal

    def _use_disk_reserve(self, encoded_bytes: int) -> None:
        """Charge a write that adds no data to the disks' reserve, or raise ``GraphError``."""
        # The retained history or the change log may store the write a second time.
        if not self.has_disk_reserve(2 * encoded_bytes):
            raise no_room(
                ErrorText(
                    "The disks are nearly full, and their reserve has no room for this write.",
                    "Delete less at once, drop a database, or free some disk space.",
                )
            )
        if self.disk_refusal:
            for _, room in self._voter_spaces():
                room.disk_free -= encoded_bytes  # an estimate until the server's next report

    def _check_removal(self, size_bytes: int) -> None:
        """Raise ``GraphError`` if a voter lacks the memory to apply a write that only deletes."""
        for server, room in self._voter_spaces():
            memory = room.memory
            if memory and memory.data_bytes + size_bytes > LAST_FRACTION * memory.limit_bytes:
                raise no_room(
                    ErrorText(
                        f"Server {server} would need about {size_bytes // _MIB} MiB for a "
                        f"deletion of this size, and its {_usage(memory)} (--memory_limit).",
                        "Divide the work into several transactions.",
                    )
                )

    @confined_to(MACHINE)
    def reserve(self, size_bytes: int) -> None:
        """Reserve memory on all voters for data about to be proposed, or raise ``GraphError``."""
        self.check_growth(size_bytes)
        self._charge_growth(size_bytes)

    def _charge_growth(self, size_bytes: int, encoded_bytes: int = 0) -> None:
        """Charge an accepted write's bytes against the free memory of all voters."""
        if size_bytes > SMALL_GROWTH_BYTES:
            self._had_room_at = self._clock()
            entries = len(self._progress.pending) + 1 + encoded_bytes // FRAGMENT_BYTES
            self._admitted.append(
                (self._progress.applied_index + entries, size_bytes, self._clock())
            )
        elif self._pool.refusing:
            for _, room in self._voter_spaces():
                if room.memory_full:
                    room.reserve_used_bytes += size_bytes + _ENTRY_BYTES

    @any_thread
    def check_growth(self, size_bytes: int, part: float = LARGE_WRITES_FRACTION) -> None:
        """Raise ``GraphError`` if ``size_bytes`` more would exceed ``part`` of a voter's limit."""
        if size_bytes and self.disk_refusal:
            raise no_room(self.disk_refusal)
        is_small = size_bytes <= SMALL_GROWTH_BYTES
        if not size_bytes or (is_small and not self._pool.refusing):
            return
        now = self._clock()
        for server, room in self._voter_spaces():
            if (memory := room.memory) is None:
                continue
            # Add the admitted large writes that this server's measurement does not include yet.
            unmeasured_bytes = sum(
                size for index, size, _ in self._admitted if index > memory.index
            )
            fits = memory.data_bytes + unmeasured_bytes + size_bytes <= part * memory.limit_bytes
            if room.refuses_small_writes if is_small else not fits:
                room.refused_at = now
                if self._pool.has_program:
                    raise no_room(_process_text(memory, size_bytes, self._graphs_bytes()))
                raise no_room(_memory_text(server, memory, size_bytes))

    def _graphs_bytes(self) -> int:
        """Estimate the bytes of the open graphs, including deleted entities' space and caches."""
        roots = [database.recent_root() for database in list(self._databases.open)]
        size = sum([max(data_bytes(root), structure_bytes(root)) for root in roots])
        return size + COPIES.size_bytes + DECODED.size_bytes

    def _disk_refusal(self) -> ErrorText | None:
        """Why writes are refused: this leader's disk is full, or no majority has room. Or None."""
        voters = self._host.voters()
        directory = self._databases.directory
        group = f" of group {directory.group}" if directory.catalog.additional_groups else ""
        if self._own.disk_full:
            leader = f"server {self._host.server_id}{group}, which leads,"
            return _disk_text(leader, self._own.disk_free)
        full = {server: room.disk_free for server, room in self._voter_spaces() if room.disk_full}
        if not full or 2 * (len(voters) - len(full)) > len(voters):
            return None
        names = ", ".join(str(server) for server in sorted(full))
        return _disk_text(f"each of the servers {names}{group}", min(full.values()))

    @confined_to(MACHINE)
    def successors(self) -> tuple[int, ...]:
        """The servers that may take over from this leader, if its disk is nearly full.

        A majority must have room, and a successor must have reported room since this disk became
        full, because both may use the same disk.
        """
        if not self._own.disk_full:
            return ()
        voters: Collection[int] = self._host.voters()
        others = sorted(
            set(voters) - {server for server, room in self._voter_spaces() if room.disk_full}
        )
        if 2 * len(others) <= len(voters):
            return ()
        return tuple(
            peer
            for peer in others
            if peer not in self._host.witnesses()
            and peer in self._rooms
            and self._rooms[peer].when > self._disk_full_since
        )


def _usage(memory: MemoryRoom) -> str:
    return f"data takes {memory.data_bytes // _MIB} of {memory.limit_bytes // _MIB} MiB"


def _memory_text(server: int, memory: MemoryRoom, size_bytes: int) -> ErrorText:
    return ErrorText(
        f"Server {server} has no room in memory for this write, which would add about "
        f"{-(-size_bytes // _MIB)} MiB: its {_usage(memory)} (--memory_limit), and "
        f"{1 - LARGE_WRITES_FRACTION:.0%} are reserved for queries.",
        "Reads, deletes and DROP INDEX still work. Delete data, or restart the servers with a "
        "higher limit.",
    )


def _process_text(memory: MemoryRoom, size_bytes: int, graphs_bytes: int) -> ErrorText:
    """The out-of-memory error of an embedded database, whose host program shares the limit."""
    is_graph = 4 * graphs_bytes > memory.data_bytes
    return ErrorText(
        "This process has no room in memory for this write, which would add about "
        f"{-(-size_bytes // _MIB)} MiB. It holds {memory.data_bytes // _MIB} MiB, its limit is "
        f"{memory.limit_bytes // _MIB} MiB, and {1 - LARGE_WRITES_FRACTION:.0%} are reserved for "
        "queries. The limit counts your program's own data, too; the graphs have about "
        f"{graphs_bytes // _MIB} MiB, with their caches.",
        f"{'Delete data' if is_graph else 'Free memory in the program'}, or open the database "
        "with a higher memory_limit_mib.",
    )


def _disk_text(who: str, free: int) -> ErrorText:
    return ErrorText(
        f"The disk of {who} is nearly full: {free // _MIB} MiB are free, "
        f"{limits.DISK_FREE_BYTES_MIN // _MIB} MiB are reserved.",
        "Reads still work. Delete data, drop a database or free some disk space, and writes are "
        "accepted again.",
    )
