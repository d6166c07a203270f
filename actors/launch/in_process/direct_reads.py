"""Runs a repeated short read without Bolt, the gateway and the server loop.

A direct read needs the newest committed version of the graph, which is immutable, and the plan that
earlier runs of the query have cached in the engine. In every other case, the read is declined
without side effects and goes over Bolt as usual. So errors, warnings, large results and slow
statements are handled only on the usual path.

A read that is wholly generated code runs in the caller's thread. Ctrl-C may stop the caller
wherever Python could also switch to another thread. So such a read is limited to steps that are
thread-safe without a lock: it parses and plans nothing, runs no operator, procedure or user's
function, opens no transaction and borrows no memory. The caches that it fills are published by
single assignments, and their locks guard only estimates of their size.

A read that needs operators runs in the ``ReadThread``, if its earlier runs were short. Nobody can
list or terminate that read, so it is declined after ``_SHORT_SECONDS_MAX``.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, NoReturn

from rayft.actors.base import limits
from rayft.actors.base.errors import RayftError
from rayft.actors.base.logs import OwnLog, use_own_log
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.query_log import TextTotals
from rayft.actors.database.execution.results import ROWS_BEFORE_COLUMNS
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.gateway.connections.request_times import RequestTimes
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.launch.in_process.read_thread import ReadThread
from rayft.bolt.errors import BoltError
from rayft.bolt.records import decode_parameters, encode_records
from rayft.graph.authorization.rights import Right
from rayft.graph.engine import Prepared
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.vector_procedures import VECTOR_SEARCHES
from rayft.graph.result import Result

DIALECT = DIALECTS[-1]  # the newest Bolt dialect, which the handle uses
_CLUSTER = Request()  # a request without a user, which has the cluster's own privileges
# The time limit of a read with operators, and the share of the statement's timeout that it may use.
_SHORT_SECONDS_MAX = 0.1
_TIMEOUT_SHARE_MAX = 0.01
# After a direct read with operators is declined, the statement's next calls, up to this number, go
# over Bolt.
_CALLS_AFTER_DECLINE = 1_000


class DirectResult(NamedTuple):
    """The complete result of a read that has bypassed Bolt and the server loop."""

    fields: tuple[str, ...]
    records: bytes  # encoded as Bolt messages, so that the values equal those of a read over Bolt
    rows: int
    database: str
    log_index: int  # the log index of the state that was read
    seconds: float


class _Read(NamedTuple):
    """One call of a statement, with the state that it reads."""

    context: StatementContext
    database: ServerDatabase
    view: View
    prepared: Prepared
    values: bytes  # the encoded parameters
    totals: TextTotals


class DirectReads:
    """Runs short reads while the calling thread waits. Thread-safe.

    The reads have the privileges of the cluster itself, like every handle of ``rayft.open``.
    """

    def __init__(self, assembly: Assembly, own_log: OwnLog, times: RequestTimes) -> None:
        self._executor = assembly.executor
        self._replica = assembly.replica
        self._own_log = own_log
        self._times = times
        self._thread = ReadThread()

    def close(self) -> None:
        self._thread.stop()

    def run(
        self, text: str, parameters: Callable[[], bytes], name: str | None, bookmark: int, ms: int
    ) -> DirectResult | None:
        """Run a read within ``ms`` (0: the server's limit). Returns None if it is declined.

        ``parameters()`` returns the encoded query parameters. ``name`` is the database, or None for
        the home database.
        """
        executor = self._executor
        try:
            database = executor.databases.named(name or DEFAULT_DATABASE)
            view = database.leader_view  # the view is replaced before a write is acknowledged
            if view is None or not database.is_available or bookmark > self._replica.applied_index:
                return None
            context = executor.binder.context(_CLUSTER, database.record)
            if (planned := context.engine.planned_read(text, view.root)) is None:
                return None
            prepared, plan = planned
            totals = executor.query_log.totals_of(executor.binder.bind(context, prepared))
            if totals is None:
                return None
            seconds = executor.settings.seconds(ms)
            is_generated = plan.generated is not None and plan.generated.stands_alone
            if not is_generated:
                seconds = self._seconds_for_operators(totals, seconds)
                if prepared.is_parallel or not seconds:
                    return None
            if len(values := parameters()) > limits.SHORT_REQUEST_BYTES_MAX:
                return None
            read = _Read(context, database, view, prepared, values, totals)
            result = (self._run_generated if is_generated else self._hand_over)(read, seconds)
        except GraphError, BoltError, RayftError:
            return None
        if result is not None:
            totals.add_small(result.rows, result.seconds, 0.0)
            self._times.answered("Run", "Success", result.seconds)
        return result

    def _seconds_for_operators(self, totals: TextTotals, timeout: float) -> float:
        """The time limit for a read with operators; 0 unless it is likely to be short and small."""
        slow_seconds = self._executor.settings.slow_seconds
        calls = totals.calls
        seconds = min(_SHORT_SECONDS_MAX, _TIMEOUT_SHARE_MAX * timeout, slow_seconds)
        # On average, the earlier calls must have used at most half the limit, and had few rows.
        if 2 * totals.seconds > calls * seconds or totals.rows > calls * ROWS_BEFORE_COLUMNS:
            return 0.0
        return seconds if calls >= totals.direct_from_call and self._thread.is_free else 0.0

    def _run_generated(self, read: _Read, seconds: float) -> DirectResult | None:
        """Run a read's generated code in the caller's thread; None if it is declined."""
        began = read.database.used_at = self._executor.runtime.clock()
        previous_log = use_own_log(self._own_log)  # the thread that finds a damaged block logs it
        try:
            work = read.context.limited(deadline_s=began + seconds).new_transaction(read.view.root)
            result = work.run_small(read.prepared, decode_parameters(read.values, DIALECT))
            return None if result is None else self._encoded(read, result, began)
        finally:
            use_own_log(previous_log)

    def _hand_over(self, read: _Read, seconds: float) -> DirectResult | None:
        """Run a read with operators in the ``ReadThread``, and wait; None if it is declined."""
        began = read.database.used_at = self._executor.runtime.clock()
        result = self._thread.call(partial(self._run_operators, read, began, seconds), seconds)
        if result is None:
            read.totals.direct_from_call = read.totals.calls + _CALLS_AFTER_DECLINE
        return result

    def _run_operators(self, read: _Read, began: float, seconds: float) -> DirectResult | None:
        context = read.context.limited(
            deadline_s=began + seconds,
            memory=self._executor.memory,
            authorize=_allow_only_searches,
            before_long_step=_decline_search if read.prepared.shape.analysed.calls else None,
            temporary_files=None,
        )
        work = context.new_transaction(read.view.root)
        result = work.run(read.prepared, decode_parameters(read.values, DIALECT))
        # Most warnings are known before the first row is computed.
        answer = None if result.notifications else self._encoded(read, result, began)
        if answer is not None:
            read.totals.examine_if_long(read.prepared.shape, read.view.root, answer.seconds)
        return answer

    def _encoded(self, read: _Read, result: Result, began: float) -> DirectResult | None:
        """Encode all rows. Returns None if the result should be streamed, or has a warning."""
        rows = 0
        records = b""
        for count, columns in result.chunks():
            rows += count
            is_large = rows > ROWS_BEFORE_COLUMNS or len(records) > limits.REPLY_BYTES_MAX
            if is_large and result.held is None:
                return None
            records += encode_records(columns, count, DIALECT) if count else b""
        if result.notifications:
            return None
        seconds = self._executor.runtime.clock() - began
        return DirectResult(
            read.prepared.fields, records, rows, read.database.name, read.view.index, seconds
        )


def _allow_only_searches(_: Right, name: str, /) -> None:
    """Abort a direct read before it opens a file, or calls anything but a vector search.

    A declined read is repeated over Bolt, so it must have no side effects.
    """
    if name not in VECTOR_SEARCHES:
        raise RayftError("A direct read cannot open files or call user code.")


def _decline_search() -> NoReturn:
    """Abort a direct search before a long step, such as an index repair or a very large scan."""
    raise RayftError("A direct read cannot take a step that may outlast its deadline.")
