"""Limits how long a statement may run, and how much memory it may hold.

The engine reads no system clock. The caller passes a clock and a deadline in ``QueryLimits``, and
optionally a function that reports cancellation (the client is gone, or leadership was lost).
Operators call ``check`` once for each chunk, and ``charge`` for what they hold beyond a chunk: hash
tables, sort buffers, collected lists, results of writes.

Expressions create values for one chunk, and most are small. Long strings and lists are counted as
they are created (``lend``), since a chunk of them could fill the memory. The operator that
evaluated the expression releases this *lent* memory (``returned``) after it has passed its chunk
on. But if ``charge`` was called in between, a later operator may have kept the chunk, so its values
stay counted. The other temporary memory of an operation is only checked against the limit
(``expect``).

A statement also draws on the memory of the whole server (``SharedMemory``). It reports its usage
whenever that changes by a MiB, and periodically in a long run. A small statement never reports.

In short, these methods of ``Budget`` count memory:

* ``charge`` and ``release``: memory that an operator holds, which may include its input's values.
* ``keep`` and ``release``: memory that an operator holds, but that refers to no lent value.
* ``lend``, and ``spent`` or ``returned``: a large value that lives only as long as its chunk.
* ``expect``: a temporary allocation, which is checked but not counted.
* ``admit``: the growth of the graph by a write.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from math import inf
from typing import Any, NamedTuple, Protocol

from msgspec import Struct

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.rights import Authorize, Right
from rayft.graph.cypher.runtime.temporary_files import StatementFiles, TemporaryFile, TemporaryFiles
from rayft.graph.cypher.runtime.workers import Workers
from rayft.graph.errors import ErrorText, GraphError, LimitError
from rayft.graph.storage.read_dependencies import ReadDependencies, ReadDependency
from rayft.graph.storage.sources import SourceAccess
from rayft.graph.values.temporal.values import Moment
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, Kind, Vector

TIMED_OUT = "Neo.ClientError.Transaction.TransactionTimedOut"
TERMINATED = "Neo.ClientError.Transaction.Terminated"
# The estimated size of an object in a column: a pointer and a small Python object. This is too low
# for long strings, so budgets need some headroom.
_OBJECT_BYTES = 64
# A statement reports to the shared memory when its usage has changed by ``_REPORT_BYTES``, and at
# every check once it has a reservation or has made ``_REPORT_CHECKS`` checks.
_REPORT_BYTES = 1 << 20
_REPORT_CHECKS = 8
# Rows are not spilled while they are below both 1 / ``_SPILLED_DIVISOR`` of the memory limit and
# ``_SPILLED_BYTES``.
_SPILLED_DIVISOR = 64
_SPILLED_BYTES = 4 << 20
# If the memory limit is only a default, an algorithm may hold this much for each node and
# relationship of its graph (``Budget.allow_for_graph``). That suffices for a packed projection, and
# for the algorithms that read in pages.
_NODE_BYTES = 64
_RELATIONSHIP_BYTES = 4
_MEMORY_ADVICE = "Return or collect less, split it into batches, or raise --query_memory_limit."


class MemoryReservation(Protocol):
    """A statement's reservation of server memory, released when the object is freed."""

    def resize(self, size_bytes: int, /) -> None:
        """Set the size of the reservation. Raises ``GraphError`` if the statement must stop."""

    def reserve(self, size_bytes: int, /) -> None:
        """Reserve ``size_bytes`` more temporarily, or release that reservation by passing 0.

        Raises ``GraphError`` if the statement must stop.
        """


class SharedMemory(Protocol):
    """The memory that all statements of a server draw on."""

    refusing: bool  # whether memory or disk is full, so even small writes must call ``admit``
    admit: Callable[[int], None]  # raises ``GraphError`` if the graph may not grow by these bytes

    def open_reservation(self, owner: object, /) -> MemoryReservation: ...

    def spare_bytes(self) -> int:
        """The bytes that statements can still allocate before one of them is stopped."""


class KeptPast(Protocol):
    """The interface to a database's time-travel history, as far as the caller may see it."""

    def states(self, *, with_authors: bool, with_reverts: bool) -> Iterator[tuple[Any, ...]]:
        """The rows of ``rayft.past.states``."""

    def root_at(self, state: object, present: Any, check: Callable[[], None]) -> Any:
        """The root of a state that a client names. ``present`` lends its search indexes."""


class StatementCaller(NamedTuple):
    """The user and the database that a statement runs for.

    Without a server, the user is an unnamed administrator.
    """

    user: str = ""
    administers: bool = True
    database: str = "neo4j"
    query: str = ""  # the statement's text, as the client sent it
    # Called with a job when the statement starts it (``graph/gds/jobs.py``), and with None when the
    # job ends.
    show_job: Callable[[Any], None] = lambda job: None
    base: Callable[[], Any] | None = None  # in a branch, returns the root it was created from
    sees_schema: bool = True  # whether the user may list indexes and constraints
    present: Any = None  # when a past state is queried, the database's current root
    past: KeptPast | None = None  # if the database retains its history
    identity: str = ""  # the user's id as an owner, if it differs from the user name
    name_of: Callable[[str], str] = str  # maps an owner's id to the current user name
    has_token: bool = False  # whether the user logged on with a token and has no stored account
    aliases: tuple[str, ...] = ()  # the other names of the database
    metadata: dict[str, Any] | None = None  # in a trigger: the firing transaction's metadata
    roles: tuple[str, ...] = ()  # the user's roles, without PUBLIC
    # In a trigger that runs with its owner's rights: the caller of the triggering transaction.
    invoker: StatementCaller | None = None
    # Returns what the user may do with the records of sources.
    source_access: Callable[[], SourceAccess] = SourceAccess


class WritePart(Struct, frozen=True):
    """A part of a procedure's write, which a later transaction makes."""

    rows: int
    write: Callable[[Any], object]  # takes the ``ProcedureWrites`` of that transaction
    is_projection: bool = False  # it changes only the catalog, where the last part shows all


class QueryLimits(Struct, eq=False, frozen=True):
    """The resource limits and permissions of one statement."""

    # A monotonic clock in seconds, such as time.monotonic. With None there is no deadline.
    clock: Callable[[], float] | None = None
    # The instant, on ``clock``, at which the statement is stopped.
    deadline_s: float | None = None
    # Returns True once the statement has been cancelled.
    cancelled: Callable[[], bool] | None = None
    # The limit on the memory that operators and a write's result rows hold at one time.
    memory_bytes_max: int = 1 << 30
    # Rows in a chunk; smaller only in tests.
    chunk_rows: int = CHUNK_ROWS
    # Checks the rights of the user at each call of a procedure; None: everything is allowed.
    authorize: Authorize | None = None
    # The server's shared memory, and the key that identifies this statement's transaction there.
    memory: SharedMemory | None = None
    owner: object = None
    # Called with the number of rows before an uninterruptible step. It may raise ``LimitError``.
    before_rows: Callable[[int], None] | None = None
    # Called before the statement blocks, or starts slow work such as an index repair. The callback
    # may raise an exception to abort the statement.
    before_long_step: Callable[[], None] | None = None
    # Returns the user and database for ``owner``. Only a few procedures need them.
    caller: Callable[[Any], StatementCaller] | None = None
    # What the user may see and change of the graph (``authorization/restricted``); None: all.
    restrictions: Restrictions | None = None
    # Whether the statement may store maps and nested lists as property values.
    nested_properties: bool = False
    # Set if the database retains its history. It collects the data that the transaction relied on
    # without changing it, such as a node that MERGE matched, which a later revert must keep. The
    # transaction's write sets must then also include the values that are stored already.
    read_dependencies: ReadDependencies | None = None
    # The workers for a parallel read (``parallel_execution.py``). With None, reads run serially.
    workers: Workers | None = None
    # The files and the disk limit for spilling. If either is missing, rows must fit in memory.
    temporary_files: TemporaryFiles | None = None
    disk_bytes_max: int = 0
    # The size of the largest write set that the caller can commit; None: any.
    write_bytes_max: int | None = None
    # Whether a procedure may leave a larger write to the caller, in parts (``split_writes.py``).
    may_split: bool = False
    # Whether ``memory_bytes_max`` is only a default, which algorithms on a huge graph may exceed.
    grows_with_graph: bool = False
    # The time of day, for ``datetime.realtime()``. With None, it is the statement's start.
    real_time: Callable[[], Moment] | None = None


class Budget:
    """Tracks one statement's time and memory against its limits. Not shared between threads."""

    __slots__ = (
        "__weakref__",
        "_authorize",
        "_before_long_step",
        "_before_rows",
        "_caller",
        "_cancelled",
        "_clock",
        "_deadline",
        "_disk",
        "_disk_bytes_max",
        "_files",
        "_freed_last",
        "_grows_with_graph",
        "_max",
        "_memory",
        "_owner",
        "_reported",
        "_time",
        "_written",
        "advice",
        "checks",
        "holdings",
        "lent_bytes",
        "may_spill",
        "nested_properties",
        "progress",
        "read_dependencies",
        "reservation",
        "used_bytes",
        "write_bytes_max",
        "write_parts",
    )

    def __init__(self, limits: QueryLimits) -> None:
        self._authorize = limits.authorize
        self._caller = limits.caller
        # ``_time`` measures durations. ``_clock`` is the same clock, but only with a deadline.
        self._time = limits.clock
        self._clock = limits.clock if limits.deadline_s is not None else None
        self._deadline = limits.deadline_s or 0.0
        self._cancelled = limits.cancelled
        self._before_rows = limits.before_rows
        self._before_long_step = limits.before_long_step
        self._max = limits.memory_bytes_max
        self._grows_with_graph = limits.grows_with_graph
        self._memory = limits.memory
        self._owner = limits.owner
        self.nested_properties = limits.nested_properties
        self.read_dependencies = limits.read_dependencies
        self.write_bytes_max = limits.write_bytes_max
        # The writes that are left to the caller; None if it takes none.
        self.write_parts: list[WritePart] | None = [] if limits.may_split else None
        self._disk = limits.temporary_files
        self._disk_bytes_max = limits.disk_bytes_max
        self._files: StatementFiles | None = None
        self.may_spill = self._disk is not None and self._disk_bytes_max > 0
        self.reservation: MemoryReservation | None = None
        # ``_reported`` is the usage at the last report to the shared memory, and ``_written`` the
        # growth of the graph by this statement.
        self.used_bytes = self._reported = self._written = 0
        self.checks = 0  # the calls of ``check``: a rough measure of work that needs no clock
        # The remedy to show if a limit is exceeded. An operator sets it while it knows the likely
        # cause.
        self.advice = ""
        self.holdings = 0  # the number of calls of ``charge``
        self.lent_bytes = 0  # the bytes of large expression results, as counted by ``lend``
        self.progress = 0.0  # the fraction of its work that the running algorithm has done

    @property
    def caller(self) -> StatementCaller:
        """The user and the database that the statement runs for."""
        return StatementCaller() if self._caller is None else self._caller(self._owner)

    def add_read_dependency(self, dependency: ReadDependency) -> None:
        """Keep a read dependency until the commit. Raises ``LimitError`` if there are too many."""
        if self.read_dependencies is None:
            return
        self.keep(self.read_dependencies.add(dependency))
        if self.read_dependencies.size_bytes > self._max:
            raise LimitError(
                ErrorText.of_it(
                    "The record of what this transaction has matched, which a database keeps for "
                    f"reverts, needs more than the memory budget of {self._max} bytes.",
                    "Divide the work into several transactions, or raise --query_memory_limit.",
                )
            )

    def seconds(self) -> float:
        """The time on the statement's clock, for measuring durations; 0 if it has none."""
        return 0.0 if self._time is None else self._time()

    @property
    def left_bytes(self) -> int:
        """The bytes that remain before the statement reaches its memory limit."""
        return self._max - self.used_bytes

    def allow_for_graph(self, nodes: int, relationships: int) -> None:
        """Raise a default limit in proportion to a graph, for work that cannot be divided.

        The server's shared memory still bounds the statement.
        """
        if self._grows_with_graph and self._memory is not None:
            self._max = max(self._max, _NODE_BYTES * nodes + _RELATIONSHIP_BYTES * relationships)

    def spare_bytes(self) -> int:
        """Like ``left_bytes``, but no more than the server can spare."""
        left = self.left_bytes
        return left if self._memory is None else min(left, self._memory.spare_bytes())

    def should_spill(self, needed_bytes: int, charged_bytes: int, share: float = 0.5) -> bool:
        """Whether an operator should spill its rows to disk.

        The rows need ``needed_bytes``, of which ``charged_bytes`` are already charged. They may use
        the fraction ``share`` of the available memory, or all of it if the disk has no room.
        """
        if not self.may_spill or needed_bytes < min(self._max // _SPILLED_DIVISOR, _SPILLED_BYTES):
            return False
        assert self._disk is not None
        room = self.spare_bytes() + charged_bytes
        return needed_bytes > room or (needed_bytes > share * room and self._disk.has_room(room))

    @property
    def has_spilled(self) -> bool:
        return self._files is not None

    @property
    def files(self) -> StatementFiles:
        """The temporary files of a statement that ``may_spill``."""
        assert self._disk is not None
        self._files = self._files or StatementFiles(self._disk, self._disk_bytes_max)
        return self._files

    def write(self, file: TemporaryFile, data: bytes) -> None:
        """Append to one of ``files``. Raises ``GraphError`` if there is no room."""
        self.files.append(file, data)

    def close_files(self) -> None:
        """Remove the temporary files, because the statement has ended."""
        if self._files is not None:
            self._files.close()

    def check(self) -> None:
        """Raises LimitError when the time is up or the statement was cancelled."""
        if self._clock is not None and self._clock() > self._deadline:
            raise LimitError(
                ErrorText.of_it(
                    "The transaction ran longer than its timeout and was stopped.",
                    self.advice or "Raise the timeout, or make the query do less.",
                ),
                code=TIMED_OUT,
            )
        self.checks += 1
        if self.checks >= _REPORT_CHECKS or self.reservation is not None:
            self._report()
        if self._cancelled is not None and self._cancelled():
            raise LimitError("The transaction was terminated.", code=TERMINATED)

    def before_rows(self, count: int) -> None:
        """Announce a step on ``count`` rows that cannot be interrupted.

        Raises as ``check`` does.
        """
        self.check()
        if self._before_rows is not None:
            self._before_rows(count)

    def before_long_step(self) -> None:
        """A hook called before a wait, or before work of unknown length.

        It calls the hook of the limits, if there is one. In generated code, it abandons the run.
        """
        if self._before_long_step is not None:
            self._before_long_step()

    def _report(self) -> None:
        """Resize the statement's reservation of shared memory. Raises if the server refuses.

        The error then gets the current ``advice`` as its remedy.
        """
        self._reported = self.used_bytes
        if self._memory is not None:
            self.reservation = self.reservation or self._memory.open_reservation(self._owner)
            try:
                self.reservation.resize(self.used_bytes + self._written)
            except GraphError as error:
                if self.advice in error.message:
                    raise
                advised = error.parts and error.parts._replace(remedy=self.advice)
                raise LimitError(
                    advised or f"{error.message} {self.advice}", code=error.code
                ) from None

    @contextmanager
    def reserving(self, size_bytes: int) -> Iterator[None]:
        """Reserve memory around a step that needs it at once, and cannot be stopped half-way.

        It counts against the shared memory only. Raises ``GraphError`` if that has no room.
        """
        if size_bytes > _REPORT_BYTES:
            self._report()
        if self.reservation is None or size_bytes <= _REPORT_BYTES:
            yield
            return
        try:
            self.reservation.reserve(size_bytes)
            yield
        finally:
            self.reservation.reserve(0)

    @contextmanager
    def nested(self) -> Iterator[QueryLimits]:
        """Yield the limits for a nested read, whose memory is charged here until the block ends."""

        def cancelled() -> bool:
            self.check()  # raises if the outer statement must stop
            return False

        memory = _NestedMemory(self)
        try:
            yield QueryLimits(
                cancelled=cancelled,
                memory_bytes_max=self._max,
                authorize=self.require,
                memory=memory,
                caller=lambda _: self.caller,
                nested_properties=self.nested_properties,
                read_dependencies=self.read_dependencies,
                temporary_files=self._disk,
                disk_bytes_max=self._files.left_bytes if self._files else self._disk_bytes_max,
            )
        finally:
            self.used_bytes -= memory.held_bytes
            memory.outer = None

    def admit(self, growth_bytes: int) -> None:
        """Account for the graph's growth by a write. Raises ``GraphError`` if there is no room."""
        if self._memory is not None and growth_bytes:
            self._written += growth_bytes
            self._memory.admit(self._written)
            if self._written > _REPORT_BYTES:
                self._report()

    def check_room(self, growth_bytes: int) -> None:
        """Raise ``GraphError`` if the server has no room for the graph to grow by these bytes."""
        if self._memory is not None:
            self._memory.admit(self._written + growth_bytes)

    def check_estimate(self, what: str, size_bytes: int, *, sorts: bool = False) -> None:
        """Raise ``LimitError`` at once if the statement cannot hold so many more bytes.

        ``sorts`` says that a sort needs some of them, which temporary files would save.
        """
        if size_bytes > self.left_bytes:
            raise exceeds_budget(what, size_bytes, self.left_bytes, sorts * self._spilling_advice)

    def require(self, right: Right, name: str, /) -> None:
        """Raises GraphError if the user lacks the right that the procedure ``name`` requires."""
        if self._authorize is not None:
            self._authorize(right, name)

    @contextmanager
    def timebox(self, seconds: float) -> Iterator[None]:
        """Stop the block after ``seconds``, without an error. This requires a clock."""
        before = self._clock, self._deadline
        limit = inf if self._time is None else self._time() + seconds
        if self._time is not None and (self._clock is None or limit < self._deadline):
            self._clock = self._time
            self._deadline = limit
        try:
            yield
        except LimitError as error:
            if error.code != TIMED_OUT or self._deadline != limit:
                raise
        finally:
            self._clock, self._deadline = before

    def charge(self, size_bytes: int, /) -> None:
        """Add retained memory to the usage. Raises LimitError if that exceeds the limit."""
        self.holdings += 1
        self._count(size_bytes)

    def keep(self, size_bytes: int, /) -> None:
        """Like ``charge``, for memory that refers to no value that was counted by ``lend``.

        Unlike ``charge``, it does not prevent ``returned`` from releasing lent memory.
        """
        self._count(size_bytes)

    def lend(self, size_bytes: int, /) -> None:
        """Count the memory of a value that an expression creates for the current chunk.

        This *lent* memory is released by ``spent`` or ``returned``.
        """
        self.lent_bytes += size_bytes
        self._count(size_bytes)

    def expect(self, size_bytes: int, /) -> None:
        """Raise ``LimitError`` unless a temporary allocation of this size fits."""
        if self.used_bytes + size_bytes > self._max or size_bytes > _REPORT_BYTES:
            try:
                self._count(size_bytes)
            finally:
                self.used_bytes -= size_bytes

    def spent(self, size_bytes: int, /) -> None:
        """Release memory counted by ``lend``, for values that are freed before their chunk."""
        self.lent_bytes -= size_bytes
        self.release(size_bytes)

    def returned(self, size_bytes: int, holdings: int) -> None:
        """Release the memory that ``lend`` counted for a chunk that has been passed on.

        ``holdings`` is the earlier value of ``self.holdings``. If ``charge`` has run since, a later
        operator may have kept the chunk, so nothing is released.
        """
        if size_bytes and self.holdings == holdings:
            self.release(size_bytes)

    def _count(self, size_bytes: int) -> None:
        """Add to the usage. Raises ``LimitError`` if the statement or the server has no room."""
        self.used_bytes += size_bytes
        if self.used_bytes > self._max:
            raise LimitError(
                f"The query needs more than its memory budget of {self._max} bytes. "
                + (self.advice or _MEMORY_ADVICE)
                + self._spilling_advice
            )
        if self.used_bytes - self._reported > _REPORT_BYTES:
            self._report()

    @property
    def _spilling_advice(self) -> str:
        is_off = self._disk is not None and not self.may_spill
        return is_off * " With --query_disk_limit, sorts, groups and joins use temporary files."

    def savepoint(self) -> Callable[[], None]:
        """Return a function that releases all that is counted from now on."""
        used = self.used_bytes
        lent = self.lent_bytes
        written = self._written

        def go_back() -> None:
            self.lent_bytes = lent
            self._written = written
            self.release(self.used_bytes - used)

        return go_back

    def free_last(self, values: object, /) -> None:
        """Keep ``values`` alive until the statement's rows are freed, or until the next call.

        ``values`` then holds the last reference to the objects that it shares with the rows, and
        controls how they are freed.
        """
        self._freed_last = values

    def lift(self) -> None:
        """Remove all limits, because the statement has done its work and must not fail now."""
        self._clock = None
        self._cancelled = self._before_rows = None
        self._memory = None
        self._max = 1 << 62

    def release(self, size_bytes: int, /) -> None:
        """Subtract freed memory from the statement's usage."""
        self.used_bytes -= size_bytes
        if self._reported - self.used_bytes > _REPORT_BYTES:
            self._report()


class _NestedMemory:
    """Charges a nested read's memory to the outer statement's budget.

    It implements both the ``SharedMemory`` and the ``MemoryReservation`` protocol.
    """

    def __init__(self, outer: Budget) -> None:
        self.outer: Budget | None = outer  # None once the read has ended
        self.refusing = False
        self.admit: Callable[[int], None] = outer.admit
        self.held_bytes = 0
        self._reserved = ExitStack()

    def open_reservation(self, owner: object, /) -> MemoryReservation:
        return self

    def spare_bytes(self) -> int:
        return 0 if self.outer is None else self.outer.spare_bytes()

    def resize(self, size_bytes: int, /) -> None:
        if self.outer is not None:
            more = size_bytes - self.held_bytes
            self.held_bytes = size_bytes
            self.outer._count(more)

    def reserve(self, size_bytes: int, /) -> None:
        self._reserved.close()
        if self.outer is not None and size_bytes:
            self._reserved.enter_context(self.outer.reserving(size_bytes))


def exceeds_budget(what: str, size_bytes: int, left_bytes: int, advice: str = "") -> LimitError:
    """The error for work that cannot be divided, and needs more memory than the statement has."""
    return LimitError(
        ErrorText(
            f"{what} needs about {-(-size_bytes >> 20)} MiB, but {max(left_bytes, 0) >> 20} MiB "
            "are left of the query's memory budget.",
            f"Raise --query_memory_limit, or choose fewer labels, types or properties.{advice}",
        )
    )


def vector_bytes(vector: Vector) -> int:
    """Estimated memory of a vector in bytes."""
    if vector.kind >= Kind.STRING:
        return len(vector) * _OBJECT_BYTES
    return vector.data.nbytes + (0 if vector.valid is None else vector.valid.nbytes)


def chunk_bytes(chunk: Chunk) -> int:
    """Estimated memory of a chunk in bytes."""
    return 64 + sum(vector_bytes(vector) for vector in chunk.columns.values())
