"""Enforces a server's memory limit, which all running statements and open results share.

The limit is on what the operating system counts: resident memory, without the pages of mapped
files, which the system can drop. Estimates only decide which transaction to stop. The thresholds
are these fractions of the limit::

    70%   LARGE_WRITES_FRACTION   data may grow to here (``state_machine/capacity_watch.py``)
    78%   SMALL_WRITES_FRACTION   small writes may add data to here, and then use their reserve
    85%   INDEXES_FRACTION        an index that is first used after startup may be filled to here
    88%   QUERIES_FRACTION        above, idle readers are stopped, then the largest transaction
    95%   LAST_FRACTION           above, any statement that requests more memory is stopped

A statement opens a *memory reservation* (``PoolReservation``) once it holds a MiB, or has processed
several chunks, and reports its memory use to that reservation from then on
(``graph/cypher/runtime/budget.py``). So small statements are neither tracked nor stopped. A
reservation ends when its statement's objects are freed.

*Data* is what stays when no statement runs: the graph, its indexes, the log and the program. It is
measured twice a second, by a *sweep*.

Each sweep first returns freed pages to the operating system, unless the server is busy and far
below its limit. When embedded in a user's program, it does so only after checkpoints and after
growth. It runs the garbage collector if it suspects much garbage. Both tasks are limited to a
fraction of the time, which is larger when memory is short.
"""

import threading
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any
from weakref import WeakSet

from msgspec import Struct

from rayft.actors.base.logs import log
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.execution.stages import ENDED, MOVES, Event
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.graph.errors import ErrorText, GraphError

LARGE_WRITES_FRACTION = 0.70
SMALL_WRITES_FRACTION = 0.78
INDEXES_FRACTION = 0.85
QUERIES_FRACTION = 0.88
LAST_FRACTION = 0.95

_MIB = 2**20
# A tenth of a machine's memory is left to the operating system, and a fixed amount to Ray's
# processes and a gateway. A database in a user's program has neither.
_MACHINE_FRACTION = 0.9
_OTHER_PROCESSES_BYTES = 384 * _MIB
# Memory is measured again after this time, or once the reservations have grown by this many bytes.
_MEASURE_SECONDS = 0.002
_UNMEASURED_BYTES_MAX = 1 << 18
# After returning memory or collecting garbage, that task pauses for this multiple of the time it
# took. The second factor applies while memory is short.
_REST_TIMES = 100
_REST_TIMES_WHEN_SHORT = 4
_REST_SECONDS_MAX = 5.0
# The pause factor when embedded in a user's program. It is lower because each thread there has its
# own ``malloc`` arena, whose freed pages no other thread reuses.
_REST_TIMES_IN_PROGRAM = 20
# The interval between garbage collections while memory is short and the graph has changed.
_COLLECT_SECONDS = 5.0
# An upper estimate of the data bytes that one byte of the log adds. It bounds the data's growth
# while running queries prevent a direct measurement.
_DATA_PER_LOG_BYTE = 16
# Bytes of Python objects for each byte of encoded parameters, if those are small maps.
_DECODED_PER_BYTE = 12
# While memory use is below this fraction of the limit, a busy server keeps its freed pages. It
# would reuse them at once, and each returned page would cost a page fault.
_AMPLE_FRACTION = 0.125
# In a user's program, which has freed pages of its own, pages are kept until the process has grown
# by this size.
_PROGRAM_GROWTH_BYTES = 32 * _MIB
# Freed pages are also kept for this time after a large query, since the next one would fault them
# in again.
_QUERIED_SECONDS = 1.0
# A write is copied into about this many temporary buffers, whose memory the next write reuses. An
# embedded database below ``_AMPLE_FRACTION`` of its limit therefore keeps its freed pages, unless
# it has grown by more than this factor times the bytes written to the log since the last sweep.
_BUFFERS_PER_LOG_BYTE = 12
# The estimated memory of one uncommitted change to an entity.
_STEP_BYTES = 512
# A transaction that is below both this size and this age is not closed to free memory.
_LARGE_BYTES = _MIB
_OLD_SECONDS = 2.0
# The time that a stopped statement is given to release its memory.
_FREEING_SECONDS = 0.1
# A statement that holds less than ``_LARGE_BYTES`` is stopped if the server's memory has grown by
# this fraction of the limit since the statement first met a shortage.
_GROWTH_FRACTION = 0.01


def default_limit(process: ProcessMemory, servers: int) -> int:
    """The default memory limit of each of the ``servers`` that share one machine."""
    machine = process.machine_bytes
    others_bytes = 0 if process.has_program else _OTHER_PROCESSES_BYTES
    usable = max(int(machine * _MACHINE_FRACTION) - others_bytes, machine // 2)
    return max(usable // max(servers, 1) + process.shared_bytes, 2 * process.empty_bytes)


class MemoryMeasurement(Struct, frozen=True):
    """The bytes of a server's data, measured after it had applied the log up to ``index``."""

    data_bytes: int
    limit_bytes: int
    index: int


class PoolReservation:
    """Accounts for the memory that one statement, or one request's parameters, holds."""

    __slots__ = (
        "__weakref__",
        "_pool",
        "reserved",
        "resident_before",
        "size_bytes",
        "stopped_bytes",
        "transaction",
    )

    def __init__(self, pool: MemoryPool, transaction: OpenTransaction | None) -> None:
        self._pool = pool
        self.transaction = transaction
        self.size_bytes = 0
        # A temporary reservation: its size, and the server's resident bytes when it was made.
        self.reserved = 0, 0
        # The server's resident bytes when this reservation first met a shortage.
        self.resident_before = 0
        # The memory that the transaction held when it was stopped.
        self.stopped_bytes: int | None = None

    @property
    def total_bytes(self) -> int:
        return self.size_bytes + self.reserved[0]

    def resize(self, size_bytes: int, /) -> None:
        """Set the size of the reservation. Raises ``GraphError`` if the statement must stop."""
        growth_bytes = size_bytes - self.size_bytes
        self.size_bytes = size_bytes
        if self.transaction is not None and size_bytes > self.transaction.peak_bytes:
            self.transaction.peak_bytes = size_bytes
            self.transaction.memory_fraction = size_bytes / self._pool.queries_bytes()
        if growth_bytes >= 0:
            self._pool.make_room(self, growth_bytes)

    def reserve(self, size_bytes: int, /) -> None:
        """Reserve ``size_bytes`` more for a short-lived allocation; 0 ends the reservation.

        Raises ``GraphError`` if the statement must stop.
        """
        self.reserved = size_bytes, self._pool.resident_bytes()
        if size_bytes:
            self._pool.make_room(self, size_bytes)


class _RateLimitedTask:
    """A rate-limited periodic task: after each run it pauses for a multiple of its duration."""

    def __init__(self, work: Callable[[], None], clock: Callable[[], float]) -> None:
        self._work = work
        self._clock = clock
        self._ended_at = -inf
        self._seconds = 0.0
        self.due = False

    def run(self, rest_times: float) -> None:
        """Do the work if it is ``due``, and has rested ``rest_times`` its last duration."""
        started = self._clock()
        least = min(rest_times, _REST_TIMES_WHEN_SHORT) * self._seconds
        rest = max(min(rest_times * self._seconds, _REST_SECONDS_MAX), least)
        if self.due and started - self._ended_at >= rest:
            # Keeps other threads from starting it.
            self.due = False
            self._ended_at = inf
            self._work()
            self._ended_at = self._clock()
            self._seconds = self._ended_at - started


class MemoryPool:
    """Enforces a server's memory limit by stopping statements. Thread-safe.

    ``limit_bytes`` is the operator's limit; 0 means the server's share of the machine.
    """

    def __init__(
        self,
        process: ProcessMemory,
        clock: Callable[[], float],
        transactions: OpenTransactions,
        limit_bytes: int = 0,
        admit: Callable[[int], None] = lambda _: None,
        shrink_readers: Callable[[float], None] = lambda _: None,
    ) -> None:
        self._process = process
        self._clock = clock
        self._transactions = transactions
        self._operator_limit = limit_bytes
        self.limit_bytes = limit_bytes or default_limit(process, 1)
        self.measured = MemoryMeasurement(0, self.limit_bytes, 0)
        # An upper bound of the measured data: all that no statement had reported at the last sweep.
        self.unlent_bytes = 0
        self.stopped = 0  # the number of transactions stopped for lack of memory
        self.readers_bytes = 0  # memory that reader processes hold for this server's queries
        self._shrink_readers = shrink_readers  # takes the target size in bytes
        self.log_bytes = 0  # log bytes that the state machine has applied
        # Set by ``CapacityWatch`` while even small writes must call ``admit``.
        self.refusing = False
        self.admit = admit  # raises if the given number of additional bytes does not fit
        self._mutex = threading.Lock()
        self._reservations: WeakSet[PoolReservation] = WeakSet()
        self._trim = _RateLimitedTask(self._return_pages, clock)
        self._collect = _RateLimitedTask(process.collect, clock)
        self._measured_at = self._stopped_at = -inf
        self._unmeasured_bytes = 0
        # The reservations of aborted transactions, at the last sweep.
        self._ending: WeakSet[PoolReservation] = WeakSet()
        # The resident bytes and ``log_bytes``, when no statement held memory.
        self._quiet_baseline = process.resident_bytes(), 0
        # The time, ``log_bytes`` and ``stopped`` at the last garbage collection during a shortage.
        self._last_collection = -inf, 0, 0
        self._swept_log_bytes = 0
        self._has_freed = False
        # The lowest resident size since freed pages were last returned.
        self._lowest_resident_bytes = process.resident_bytes()
        # The highest resident size at a sweep; reset when the size falls below half of it.
        self._peak_bytes = 0

    def share_machine(self, servers: int) -> None:
        """Set the default memory limit from the number of servers on this machine."""
        self.limit_bytes = self._operator_limit or default_limit(self._process, servers)

    def resident_bytes(self) -> int:
        return self._process.resident_bytes()

    def lent_bytes(self) -> int:
        """The total memory reported by running statements, open results and transactions."""
        return sum(reservation.total_bytes for reservation in self._all_reservations())

    def queries_bytes(self) -> float:
        """The memory that the data leaves to all statements together."""
        data_bytes = min(self.measured.data_bytes, SMALL_WRITES_FRACTION * self.limit_bytes)
        return max(QUERIES_FRACTION * self.limit_bytes - data_bytes, _MIB)

    def spare_bytes(self) -> int:
        """The memory that statements can still allocate before one of them is stopped."""
        return max(int(-self._excess_bytes(0)), 0)

    def can_spare(self, size_bytes: int) -> bool:
        """Whether the server has memory for an optional copy of ``size_bytes``."""
        return self.resident_bytes() + size_bytes <= SMALL_WRITES_FRACTION * self.limit_bytes

    def may_fill_index(self) -> bool:
        """Whether the server has memory for more entries of an index that is being filled."""
        return self.resident_bytes() <= INDEXES_FRACTION * self.limit_bytes

    def has_room_for_graph(self) -> bool:
        """Whether a second graph of the largest admissible size fits beside the current data."""
        room = (LAST_FRACTION - SMALL_WRITES_FRACTION) * self.limit_bytes
        return self.measured.data_bytes - self._process.empty_bytes <= room

    def _all_reservations(self) -> list[PoolReservation]:
        with self._mutex:
            return list(self._reservations)

    # ----------------------------------------------------------------- statements

    def open_reservation(self, transaction: Any, /) -> PoolReservation:
        """Open an empty reservation for a statement of ``transaction``, or for other work."""
        reservation = PoolReservation(self, transaction)
        with self._mutex:
            self._reservations.add(reservation)
        return reservation

    def decode[T](self, context: RequestContext, decode: Callable[[RequestContext], T]) -> T:
        """Decode a large request if there is room, and charge its memory to its transaction."""
        bytes_max = _DECODED_PER_BYTE * context.request.size
        reservation = self.open_reservation(context.transaction)
        before = self.resident_bytes()
        reservation.resize(bytes_max)
        decoded = decode(context)
        reservation.size_bytes = min(
            max(self.resident_bytes() - before, context.request.size), bytes_max
        )
        if context.transaction is not None:
            context.transaction.parameters_reservation = reservation
        return decoded

    def make_room(self, asking: PoolReservation, more_bytes: int) -> None:
        """Make room for the reservation ``asking`` to grow by ``more_bytes``.

        If memory is short, it returns freed pages first, then stops idle readers, then stops larger
        transactions, and only then raises ``GraphError`` to stop the asking statement. While a
        stopped statement is still releasing its memory, usage may rise to ``LAST_FRACTION``.
        """
        if asking.stopped_bytes is not None:
            raise self._error(asking.stopped_bytes)
        now = self._clock()
        self._unmeasured_bytes += more_bytes
        is_recent = now - self._measured_at < _MEASURE_SECONDS
        if is_recent and (not more_bytes or self._unmeasured_bytes < _UNMEASURED_BYTES_MAX):
            return
        self._trim.due = True
        if self._excess_bytes(more_bytes) <= 0:
            self._measured_at = now
            self._unmeasured_bytes = 0
            return
        self._collect_and_trim(_REST_TIMES_WHEN_SHORT)
        self._shrink_readers(self.readers_bytes - self._excess_bytes(more_bytes))
        overshoot_max = (LAST_FRACTION - QUERIES_FRACTION) * self.limit_bytes
        if self._excess_bytes(more_bytes) > (overshoot_max if self._is_freeing() else 0):
            self._stop_larger(asking, self._excess_bytes(more_bytes) - self._ending_bytes())
        excess = self._excess_bytes(more_bytes)
        if excess > (overshoot_max if self._is_freeing() else 0) and self._must_stop(asking):
            size = asking.total_bytes
            asking.size_bytes = max(asking.size_bytes - more_bytes, 0)
            self._note_stop(size)
            raise self._error(size)

    def _is_freeing(self) -> bool:
        """Whether a stopped statement is still releasing its memory."""
        return self._clock() - self._stopped_at < _FREEING_SECONDS or bool(self._ending_bytes())

    def _stop_larger(self, asking: PoolReservation, excess: float) -> None:
        """Free ``excess`` bytes by stopping transactions larger than ``asking``, largest first.

        None is stopped if all of them together hold less than ``excess``.
        """
        size_min = max(asking.total_bytes, _LARGE_BYTES)
        larger = [
            (t, size)
            for t, size in self._holders()
            if size > size_min and t is not asking.transaction
        ]
        if not 0 < excess <= sum(size for _, size in larger):
            return
        for transaction, size in larger:
            if excess > 0:
                self._stop(transaction, size)
                excess -= size
        self._trim.run(0)

    def _ending_bytes(self) -> int:
        """The bytes that aborted transactions hold, which will be freed in a moment."""
        return sum(
            reservation.total_bytes
            for reservation in self._all_reservations()
            if _is_ending(reservation)
        )

    def _must_stop(self, reservation: PoolReservation) -> bool:
        """Whether a reservation's statement should be stopped in a memory shortage.

        It should if the reservation is large, or if memory use has grown since the reservation
        first met a shortage.
        """
        resident = self.resident_bytes()
        reservation.resident_before = reservation.resident_before or resident
        grown = resident - reservation.resident_before
        return (
            reservation.total_bytes >= _LARGE_BYTES or grown > _GROWTH_FRACTION * self.limit_bytes
        )

    def _excess_bytes(self, more_bytes: int) -> float:
        """By how many bytes ``more_bytes`` would push memory use over the limit for queries.

        Memory use is the larger of the resident memory and the estimate from the reservations. The
        result is negative if there is room.
        """
        reservations = self._all_reservations()
        estimated_bytes = self.measured.data_bytes + sum(
            reservation.total_bytes for reservation in reservations
        )
        # A temporary reservation may be partly allocated already. So it is added to the resident
        # size from when it was made, and not to the present one.
        if temporary := [
            reservation.reserved for reservation in reservations if reservation.reserved[0]
        ]:
            sizes, residents = zip(*temporary, strict=True)
            estimated_bytes = max(estimated_bytes, min(residents) + sum(sizes))
        return max(self.resident_bytes() + more_bytes, estimated_bytes) - self._queries_bytes_max()

    def _queries_bytes_max(self) -> float:
        """The resident memory of this process above which transactions are stopped."""
        return QUERIES_FRACTION * self.limit_bytes - self.readers_bytes

    def _holders(self) -> list[tuple[OpenTransaction, int]]:
        """Transactions that can be stopped, and their bytes: the largest first, then by age."""
        sizes = {
            transaction: _pending_bytes(transaction) for transaction in self._transactions.all()
        }
        for reservation in self._all_reservations():
            if reservation.transaction in sizes:
                sizes[reservation.transaction] += reservation.total_bytes
        abortable = [(t, size) for t, size in sizes.items() if Event.ABORT in MOVES[t.stage]]
        return sorted(abortable, key=lambda item: (-item[1], item[0].began_at))

    def _stop(self, transaction: OpenTransaction, size_bytes: int) -> None:
        self._note_stop(size_bytes)
        for reservation in self._all_reservations():
            if reservation.transaction is transaction:
                reservation.stopped_bytes = size_bytes
        self._transactions.evict(transaction, partial(self._error, size_bytes))

    def _note_stop(self, size_bytes: int) -> None:
        self.stopped += 1
        self._stopped_at = self._clock()
        self._trim.due = True
        log.warning(
            "a transaction is stopped for lack of memory",
            held_mib=size_bytes // _MIB,
            resident_mib=self.resident_bytes() // _MIB,
            limit_mib=self.limit_bytes // _MIB,
        )

    @property
    def has_program(self) -> bool:
        """Whether the measured data includes that of a user's program (``rayft.open``)."""
        return self._process.has_program

    def _error(self, size_bytes: int) -> GraphError:
        whose = "its data and your program's data take" if self.has_program else "its data takes"
        return no_room(
            ErrorText.of_it(
                "The server has no memory left for this transaction, which needed "
                f"{size_bytes // _MIB} MiB or more: {whose} {self.measured.data_bytes // _MIB} "
                f"MiB of the limit of {self.limit_bytes // _MIB} MiB (--memory_limit), and all "
                "running queries share the rest.",
                "Try again later, return or collect less, or divide the work into smaller "
                "transactions.",
            )
        )

    # --- periodic work -----------------------------------------------------------------

    def _return_pages(self) -> None:
        self._has_freed = False
        self._process.trim()
        self._lowest_resident_bytes = self.resident_bytes()

    def note_freed(self) -> None:
        """Make a later sweep return freed pages to the system, even in embedded mode."""
        self._has_freed = True

    def release(self) -> None:
        """Collect garbage and return freed pages to the system, however long that takes."""
        self._collect.due = self._trim.due = True
        self._collect_and_trim(0)

    def _collect_and_trim(self, rest_times: float) -> None:
        self._trim.due |= self._collect.due
        self._collect.run(rest_times)
        self._trim.run(rest_times)

    def sweep(self, index: int) -> None:
        """Return freed memory to the system, and measure the data as of log index ``index``."""
        log_bytes = self.log_bytes
        resident = self.resident_bytes()
        is_short = resident > LARGE_WRITES_FRACTION * self.limit_bytes
        rest_times = _REST_TIMES_WHEN_SHORT if is_short else _REST_TIMES
        self._collect.due |= self._suspects_garbage(resident, is_short)
        self._collect.run(rest_times)
        written_bytes = log_bytes - self._swept_log_bytes
        if self.has_program:
            self._trim.due = is_short or self._has_pages_to_return(resident, written_bytes)
            rest_times = min(rest_times, _REST_TIMES_IN_PROGRAM)
        else:
            is_idle = not written_bytes and not self._reservations
            self._trim.due = is_idle or resident > _AMPLE_FRACTION * self.limit_bytes
        self._trim.run(rest_times)
        resident = self.resident_bytes()
        self._swept_log_bytes = log_bytes
        self.measured = MemoryMeasurement(
            self._data_bytes(resident, log_bytes), self.limit_bytes, index
        )
        self.unlent_bytes = max(resident - self.lent_bytes(), self.measured.data_bytes)
        self._shrink_readers(QUERIES_FRACTION * self.limit_bytes - resident)
        if (excess := resident - self._queries_bytes_max()) > 0:
            self._evict(excess - self._ending_bytes())

    def _has_pages_to_return(self, resident: int, written_bytes: int) -> bool:
        """Whether an embedded database should return its freed pages to the operating system."""
        self._lowest_resident_bytes = min(self._lowest_resident_bytes, resident)
        is_queried = (
            bool(self._reservations) or self._clock() - self._measured_at < _QUERIED_SECONDS
        )
        grown_bytes = resident - self._lowest_resident_bytes
        is_ample = resident < _AMPLE_FRACTION * self.limit_bytes
        if is_ample and grown_bytes < _BUFFERS_PER_LOG_BYTE * written_bytes:
            return False
        has_grown = grown_bytes > _PROGRAM_GROWTH_BYTES
        return self._has_freed or (has_grown and (written_bytes > 0 or not is_queried))

    def _suspects_garbage(self, resident: int, is_short: bool) -> bool:
        """Whether cycles of references, or Python's lists of free objects, may hold much memory."""
        # If memory use has halved since its peak, a large job has ended. Python's free list of
        # tuples then keeps pages all over the heap in use, and a collection is cheap.
        has_halved = 2 * resident < self._peak_bytes
        self._peak_bytes = resident if has_halved else max(self._peak_bytes, resident)
        # A reservation that outlives its transaction is being kept alive by a reference cycle.
        has_outlasted = bool(self._ending)
        self._ending = WeakSet(filter(_is_ending, self._all_reservations()))
        # A cycle may also keep an old state of the graph alive, after a statement was stopped or a
        # write replaced that state.
        when, log_bytes, stopped = self._last_collection
        is_written = log_bytes != self.log_bytes and self._clock() - when > _COLLECT_SECONDS
        may_keep_graph = is_short and (is_written or stopped != self.stopped)
        if may_keep_graph:
            self._last_collection = self._clock(), self.log_bytes, self.stopped
        return has_halved or has_outlasted or may_keep_graph

    def _data_bytes(self, resident: int, log_bytes: int) -> int:
        """Estimate the data's size without query memory. The applied log bounds its growth."""
        if not self._reservations or resident < self._quiet_baseline[0]:
            self._quiet_baseline = resident, log_bytes
        quiet_bytes, quiet_log_bytes = self._quiet_baseline
        upper_bound = quiet_bytes + _DATA_PER_LOG_BYTE * (log_bytes - quiet_log_bytes)
        return min(max(resident - self.lent_bytes(), quiet_bytes), upper_bound)

    def _evict(self, excess: float) -> None:
        """Free ``excess`` bytes by stopping large or old transactions, even idle ones.

        Even a small transaction pins the snapshot of the graph on which it began.
        """
        old = self._clock() - _OLD_SECONDS
        for transaction, size in self._holders():
            if excess > 0 and (size >= _LARGE_BYTES or transaction.began_at < old):
                self._stop(transaction, size)
                excess -= max(size, _LARGE_BYTES)


def _is_ending(reservation: PoolReservation) -> bool:
    return reservation.transaction is not None and reservation.transaction.stage in ENDED


def _pending_bytes(transaction: OpenTransaction) -> int:
    work = transaction.work
    return 0 if work is None else _STEP_BYTES * len(work.write_set.steps)
