"""Runs a small read in the thread that asks for it, without Bolt and without the server's threads.

A direct read needs the newest committed version of the graph, which is immutable, and the generated
code that earlier runs of the query have cached in the engine. In every other case, the read is
declined without side effects and goes over Bolt as usual. So errors, warnings and slow statements
are handled only on the usual path.

Ctrl-C may stop the caller wherever Python could also switch to another thread. So a direct read
does only what threads may do side by side without a lock: it parses and plans nothing, runs no
operator, procedure or user's function, opens no transaction and borrows no memory. The caches that
it fills are published by single assignments, and their locks guard only estimates of their size.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from rayft.actors.base import limits
from rayft.actors.base.errors import RayftError
from rayft.actors.base.logs import OwnLog, use_own_log
from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.execution.database import ServerDatabase, View
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.server.assembly import Assembly
from rayft.bolt.errors import BoltError
from rayft.bolt.records import decode_parameters, encode_records
from rayft.graph.engine import Prepared
from rayft.graph.errors import GraphError

__all__ = ["DIALECT", "DirectReads", "DirectResult"]

DIALECT = DIALECTS[-1]  # the newest Bolt dialect, which the handle uses
_CLUSTER = Request()  # a request without a user, which has the cluster's own privileges


class DirectResult(NamedTuple):
    """The whole result of a read."""

    fields: tuple[str, ...]
    records: bytes  # encoded as Bolt messages, so that the values equal those of a read over Bolt
    database: str
    log_index: int  # the log index of the state that was read
    seconds: float


class DirectReads:
    """Runs small reads in the calling thread. Thread-safe.

    The reads have the privileges of the cluster itself, like every handle of ``rayft.open``.
    """

    def __init__(self, assembly: Assembly, own_log: OwnLog) -> None:
        self._executor = assembly.executor
        self._replica = assembly.replica
        self._own_log = own_log

    def run(
        self, text: str, parameters: Callable[[], bytes], name: str | None, bookmark: int, ms: int
    ) -> DirectResult | None:
        """Run a read within ``ms`` (0: the server's limit). Returns None if it is declined.

        ``parameters()`` returns the encoded query parameters. ``name`` is the database, or None for
        the home database.
        """
        try:
            database = self._executor.databases.named(name or DEFAULT_DATABASE)
            view = database.leader_view  # the view is replaced before a write is acknowledged
            if view is None or not database.is_available or bookmark > self._replica.applied_index:
                return None
            context = self._executor.binder.context(_CLUSTER, database.record)
            if (prepared := context.engine.small_read(text, view.root)) is None:
                return None
            values = parameters()
            if len(values) > limits.SHORT_REQUEST_BYTES_MAX:
                return None
            before = use_own_log(self._own_log)  # the thread that finds a damaged block logs it
            try:
                return self._run(context, database, view, prepared, values, ms)
            finally:
                use_own_log(before)
        except (GraphError, BoltError, RayftError):
            return None

    def _run(
        self,
        context: StatementContext,
        database: ServerDatabase,
        view: View,
        prepared: Prepared,
        values: bytes,
        ms: int,
    ) -> DirectResult | None:
        executor = self._executor
        settings, clock = executor.settings, executor.runtime.clock
        bound = executor.binder.bind(context, prepared)
        if (totals := executor.query_log.totals_of(bound)) is None:
            return None
        began = database.used_at = clock()
        work = context.limited(deadline_s=began + settings.seconds(ms)).new_transaction(view.root)
        result = work.run_small(prepared, decode_parameters(values, DIALECT))
        if result is None or result.notifications or result.held is None:
            return None
        count, columns = result.held[0] if result.held else (0, [])
        records = encode_records(columns, count, DIALECT) if count else b""
        seconds = clock() - began
        totals.add_small(count, seconds, 0.0)
        return DirectResult(prepared.fields, records, database.name, view.index, seconds)
