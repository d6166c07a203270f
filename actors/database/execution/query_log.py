"""Counts the statements that a server answers, and logs the slow, failed and terminated ones.

The executor passes each reply to ``record``. For a small statement that costs one lookup and a few
additions, since its text is masked only once for each plan. The time of a statement lasts from the
arrival of its request to the reply. A result that is read in several requests adds their times, so
the time that a client takes between them does not count.

No user data is recorded. Literals in query texts are masked, a plan shows only operators and names,
parameters and error messages are left out, and a text that could not be prepared is not shown at
all: it may be a misspelled command with a password that lacks its quotes.

For example, ``MATCH (n {id: 7}) RETURN n`` and ``MATCH (n {id: 8}) RETURN n`` have the same masked
text. In one database they add to the same ``TextTotals``.
"""

import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec import Struct, structs

from rayft.actors.database.databases.directory import SYSTEM, DatabaseRecord
from rayft.actors.database.execution.binding import Bound
from rayft.actors.database.execution.context import UNBOUND, RequestContext
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import for_client
from rayft.actors.database.execution.stages import ENDED
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import SUCCESSES, Reply, Status
from rayft.actors.database.rpc.requests import Begin, Commit, Discard, Pull, ReadPart, Request, Run
from rayft.actors.database.statements.query_totals import Totals, query_id
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.actors.database.storage.damage import DamageError
from rayft.bolt import status as codes
from rayft.graph.cypher.reports.explain import outline
from rayft.graph.cypher.reports.index_advice import AdvisedIndex, advised_indexes, may_need_index
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax import Query
from rayft.graph.storage.store import Root
from rayft.graph.supervision import refuse_long_planning, supervised

# The maximum number of totals (one for each query text and database), chosen to fit into one reply.
# A tenth of them is evicted to make room.
TEXTS_MAX: Final = 1_000
_DROPPED: Final = TEXTS_MAX // 10
# The decay factor of a query text's accumulated time, applied at each eviction. The texts with the
# least time are evicted.
_DECAY: Final = 0.9
# The rate limit for each outcome. When all statements are slow, logging must not slow them further.
LINES_PER_SECOND_MAX: Final = 50
# The run time from which a statement is examined for index advice. Such a statement may be
# scanning, which justifies the extra planning.
_EXAMINED_SECONDS: Final = 0.002
# The processor time of a read request, not counting its statement.
_REQUEST_SECONDS: Final = 0.0001
_PLAN_CHARS_MAX: Final = 2_000

_STATEMENTS: Final = frozenset((Begin, Run, ReadPart))
_DONE: Final = Status.DONE


class TextTotals(Totals, gc=False):
    """The totals of one query text in one database, with details that gateways do not get."""

    indexes: tuple[AdvisedIndex, ...] = ()
    plan_identity: int = 0  # identifies the plan that ``plan`` shows
    advice_identity: int = 0  # identifies the variants of that plan, to which ``indexes`` belong
    weight: float = 0.0  # the decayed total time, computed when ``seconds`` was ``weighed_seconds``
    weighed_seconds: float = 0.0
    direct_from_call: int = 0  # the value of ``calls`` from which a declined direct read is retried

    def add_small(self, rows: int, seconds: float, wait_seconds: float) -> None:
        """Count a call. This needs no lock: the interpreter does not switch threads within it."""
        self.calls += 1
        self.rows += rows
        self.seconds += seconds
        self.wait_seconds += wait_seconds
        if seconds > self.max_seconds:
            self.max_seconds = seconds

    def examine_if_long(self, shape: Shape, root: Root, run_seconds: float) -> None:
        """Store the plan and index advice if a run that bypasses ``QueryLog.record`` was slow."""
        if run_seconds >= _EXAMINED_SECONDS:
            _store_plan_and_advice(self, shape, root)


class _LoggedCall(Struct):
    """One call of a statement, with the time and the rows of its requests so far."""

    context: RequestContext
    query: str
    seconds: float = 0.0
    run_seconds: float = 0.0
    rows: int = 0
    memory_bytes: int = 0


class QueryLog:
    """Collects statistics on a server's statements, and logs the slow ones. Thread-safe.

    Args:
        slow_seconds: a statement that takes at least this long is logged.
        write: takes the fields of one line of the log.
        user_name: returns the name of the user who has sent a request.
    """

    def __init__(
        self,
        slow_seconds: float,
        write: Callable[[dict[str, Any]], None],
        user_name: Callable[[Request], str],
    ) -> None:
        # The estimated time spent on small reads, which determines the number of reader processes.
        self.read_seconds = 0.0
        self._slow_seconds = slow_seconds
        self._write = write
        self._user_name = user_name
        self._lock = threading.Lock()
        self._entries: dict[tuple[int, str], TextTotals] = {}  # by database number and text
        # The statements with unread rows, keyed by gateway and cursor id.
        self._unread_calls: dict[tuple[int, int], _LoggedCall] = {}
        self._second_began = 0.0
        self._lines: dict[str, int] = {}  # the lines logged in the current second, by outcome

    def record(self, context: RequestContext, reply: Reply, now: float) -> None:
        """Count the reply to a request in its statement's totals."""
        request = context.request
        bound = context.bound
        run_seconds = context.run_seconds
        if bound is not None:
            query = bound.query
            if not bound.writes:
                self.read_seconds += min(run_seconds, _EXAMINED_SECONDS) + _REQUEST_SECONDS
        elif type(request) in _STATEMENTS and context.statement is not None:
            query = ""  # the statement could not be prepared
        elif type(request) is Commit:
            query = "COMMIT"
        else:
            if type(request) is Pull or type(request) is Discard:
                call = self._unread_calls.pop((context.gateway, request.cursor), None)
                if call is not None:
                    self._add(call, context, reply, now)
            return
        entry = self._entries.get((context.database.record.number, query))
        seconds = now - context.received
        is_small = seconds < self._slow_seconds and run_seconds < _EXAMINED_SECONDS
        if entry is not None and is_small and reply.status is _DONE:
            entry.add_small(reply.rows, seconds, seconds - run_seconds)
        elif reply.status in SUCCESSES or (
            reply.status is Status.FAILED and not is_redirect(reply)
        ):
            # Requests with other replies are sent again, and counted then.
            self._add(_LoggedCall(context, query), context, reply, now)

    def totals_of(self, bound: Bound) -> TextTotals | None:
        """Look up a statement's totals; None if it has none yet.

        This is for callers that run statements without a request, and so cannot use ``record``.
        """
        return self._entries.get((bound.record.number, bound.query))

    def sweep(self, now: float) -> None:
        """Finish the statements whose results were abandoned, and report dropped log lines."""
        for key, call in self._unread_calls.copy().items():
            transaction = call.context.transaction
            assert transaction is not None, "a cursor belongs to one"
            if transaction.stage in ENDED and self._unread_calls.pop(key, None) is not None:
                code = "" if (reason := transaction.aborted) is None else reason().code
                self._finish_call(call, code if code == codes.TRANSACTION_TERMINATED else "")
        if now - self._second_began >= 1:
            with self._lock:
                lines = self._lines
                self._lines = {}
                self._second_began = now
            for outcome, count in lines.items():
                if count > LINES_PER_SECOND_MAX:
                    self._write(
                        {"outcome": outcome, "lines_left_out": count - LINES_PER_SECOND_MAX}
                    )

    def totals(
        self, databases: Databases, may_see: Callable[[DatabaseRecord], bool]
    ) -> list[dict[str, Any]]:
        """Return the ``Totals`` in the databases that a user ``may_see``, as dictionaries."""
        with self._lock:
            entries = list(self._entries.items())
        rows = []
        for (number, _), entry in entries:
            database = databases.system if number == SYSTEM.number else databases.get(number)
            if database is None or not may_see(database.record):
                continue
            missing = []
            if entry.indexes:
                with suppress(DamageError):
                    root = database.recent_root()
                    missing = [index for index in entry.indexes if not index.exists(root)]
            fields = structs.asdict(entry)
            fields |= {"database": database.name, "advice": "; ".join(map(str, missing))}
            rows.append({name: fields[name] for name in Totals.__struct_fields__})
        return rows

    def drain(self) -> tuple[float, list[tuple[int, TextTotals]]]:
        """Return the totals and reset them. A reader process reports these to its server."""
        with self._lock:
            used = [(key, entry) for key, entry in self._entries.items() if entry.calls]
            for key, entry in used:
                self._entries[key] = TextTotals(
                    entry.query,
                    plan=entry.plan,
                    indexes=entry.indexes,
                    plan_identity=entry.plan_identity,
                    advice_identity=entry.advice_identity,
                    weight=entry.weight + entry.seconds,
                )
            read_seconds = self.read_seconds
            self.read_seconds = 0.0
        return read_seconds, [(number, entry) for (number, _), entry in used]

    def merge(self, read_seconds: float, totals: list[tuple[int, TextTotals]]) -> None:
        """Add the totals that a reader process has collected with ``drain``."""
        with self._lock:
            self.read_seconds += read_seconds
            for number, reported in totals:
                entry = self._totals_for(number, reported.query)
                for name in ("calls", "failures", "slow_calls", "rows", "seconds", "wait_seconds"):
                    setattr(entry, name, getattr(entry, name) + getattr(reported, name))
                entry.max_seconds = max(entry.max_seconds, reported.max_seconds)
                entry.max_memory_bytes = max(entry.max_memory_bytes, reported.max_memory_bytes)
                if reported.plan:
                    entry.plan = reported.plan
                    entry.indexes = reported.indexes
                    entry.plan_identity = entry.advice_identity = 0

    def reset(self) -> None:
        """Forget all totals."""
        with self._lock:
            self._entries = {}

    def _add(self, call: _LoggedCall, context: RequestContext, reply: Reply, now: float) -> None:
        """Add a request's time and rows to its call, and finish the call unless rows are left."""
        call.seconds += now - context.received
        call.run_seconds += context.run_seconds
        call.rows += reply.rows
        if (transaction := context.transaction) is not None:
            call.memory_bytes = max(call.memory_bytes, transaction.peak_bytes)
            transaction.peak_bytes = 0
        if reply.status in (Status.MORE, Status.PARTIAL):
            self._unread_calls[call.context.gateway, call.context.request.id] = call
        else:
            self._finish_call(call, reply.head.decode() if reply.status is Status.FAILED else "")

    def _finish_call(self, call: _LoggedCall, code: str) -> None:
        """Count a statement that has ended, and log it if it is slow or has an error code."""
        context = call.context
        query = call.query
        is_slow = call.seconds >= self._slow_seconds
        with self._lock:
            entry = (
                self._totals_for(context.database.record.number, query) if query else TextTotals("")
            )
            entry.calls += 1
            entry.failures += bool(code)
            entry.slow_calls += is_slow
            entry.rows += call.rows
            entry.seconds += call.seconds
            entry.wait_seconds += call.seconds - call.run_seconds
            entry.max_seconds = max(entry.max_seconds, call.seconds)
            entry.max_memory_bytes = max(entry.max_memory_bytes, call.memory_bytes)
        if context.prepared and (call.run_seconds >= _EXAMINED_SECONDS or is_slow):
            _store_plan_and_advice(entry, context.prepared.shape, _root_of(context))
        if is_slow or code:
            self._log(call, entry, code)

    def _totals_for(self, number: int, query: str) -> TextTotals:
        """Get or create the totals of a text, evicting the cheapest ones. The lock is held."""
        entries = self._entries
        key = (number, query)
        if key not in entries and len(entries) >= TEXTS_MAX:
            for entry in entries.values():
                entry.weight = entry.weight * _DECAY + entry.seconds - entry.weighed_seconds
                entry.weighed_seconds = entry.seconds
            for lightest in sorted(entries, key=lambda one: entries[one].weight)[:_DROPPED]:
                del entries[lightest]
        return entries.get(key) or entries.setdefault(key, TextTotals(query))

    def _log(self, call: _LoggedCall, entry: TextTotals, code: str) -> None:
        """Write one line for a slow or failed statement, unless the rate limit is reached."""
        context = call.context
        transaction = call.context.transaction
        terminated = code == codes.TRANSACTION_TERMINATED
        outcome = "terminated" if terminated else "failed" if code else "slow"
        with self._lock:
            count = self._lines[outcome] = self._lines.get(outcome, 0) + 1
        if count > LINES_PER_SECOND_MAX:
            return
        is_bound = context.bound_in != UNBOUND
        name = transaction_name(context.gateway, context.request.id)
        self._write(
            {
                "outcome": outcome,
                "error": code or None,
                "query": entry.query or None,
                "query_id": query_id(entry.query) if entry.query else None,
                "user": self._user_name(context.request) or None,
                "database": context.database.name if is_bound else context.request.database,
                "transaction": name if transaction is None else transaction.name,
                "time_ms": round(call.seconds * 1000, 3),
                "wait_time_ms": round((call.seconds - call.run_seconds) * 1000, 3),
                "rows": call.rows,
                "memory_bytes": call.memory_bytes,
                "plan": entry.plan.splitlines(),
                "advice": [str(index) for index in entry.indexes],
            }
        )


def _store_plan_and_advice(entry: TextTotals, shape: Shape, root: Root | None) -> None:
    """Store a statement's plan in its entry if that has changed, with the advice on indexes."""
    if root is None or not isinstance(shape.statement, Query):
        return
    try:
        # The statement may have failed for its long planning, which is not to be repeated here.
        variants = supervised(refuse_long_planning, partial(shape.variants, root, None))
        if id(plan := variants.current.plan) == entry.plan_identity:
            return
        entry.plan_identity = id(plan)
        entry.plan = outline(plan)[:_PLAN_CHARS_MAX]
        # Advice costs a further plan, and runs may switch between variants all the time.
        if id(variants) != entry.advice_identity:
            entry.advice_identity = id(variants) if may_need_index(plan) else 0
            entry.indexes = advised_indexes(shape, root)
    except Exception as error:  # the statement is answered all the same
        for_client(error)  # called only to log an internal error


def _root_of(context: RequestContext) -> Root | None:
    """Return a recent state of the graph that any thread may read."""
    view = (context.transaction and context.transaction.view) or context.database.leader_view
    return None if view is None else view.root
