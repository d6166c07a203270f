"""Runs reads on a replica's copy, and declines all that the cluster might answer otherwise.

A declined read has had no effect, and goes to the cluster. So errors, and reads that are slow or
large, are handled only there.
"""

import time
from collections.abc import Callable, Mapping
from math import inf
from typing import Any, Final, NamedTuple

from msgspec import Struct

from rayft.actors.base.clock import server_clock
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.readers.heap_indexes import may_search_heap_index
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replica_messages import EngineSettings
from rayft.actors.database.statements.classification import use_clauses
from rayft.bolt.errors import BoltError
from rayft.bolt.records import decode_parameters, encode_records
from rayft.client.parameters import packed
from rayft.client.replica.copy import Copy
from rayft.graph.cypher.runtime.budget import TERMINATED
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax import Mode
from rayft.graph.engine import KEPT_CHARS_MAX, Engine, Prepared
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.notifications import Notification

DIALECT: Final = DIALECTS[-1]  # the newest Bolt dialect, which the handle uses
# The limits of a local read: its thread's processor time, its memory, and the size of its result.
# A longer read would slow the program's other threads, and no operator could terminate it.
SECONDS_MAX: Final = 1.0
MEMORY_BYTES_MAX: Final = 128 * 2**20
RESULT_BYTES_MAX: Final = 4 * 2**20
# A statement that has met one of these limits goes straight to the cluster for this long.
DECLINED_SECONDS: Final = 10.0
# A statement whose last run took at most the first of these may run in an event loop, where it is
# stopped after the second.
SHORT_SECONDS: Final = 0.005
SHORT_SECONDS_MAX: Final = 0.02
_SHAPES_MAX: Final = 1_000

_DECLINED: Final = (GraphError, BoltError, MemoryError, RecursionError)


class LocalResult(NamedTuple):
    """The whole result of a local read."""

    fields: tuple[str, ...]
    records: bytes  # encoded as Bolt messages, so that the values equal those of a remote read
    notifications: tuple[Notification, ...]
    seconds: float


class _History(Struct):
    """What earlier runs have shown about the statements of one shape."""

    seconds: float = inf  # the processor time of the last run
    declined_until: float = -inf


class LocalReads:
    """An engine with a cluster's settings, but no users, functions or files. Thread-safe."""

    def __init__(self, settings: EngineSettings) -> None:
        self.settings = settings
        engine = Engine()
        engine.default_version = settings.default_version
        engine.memgraph = settings.is_memgraph
        runtime = Runtime(run_reads=lambda task: task(), clock=time.thread_time)
        # This context has no user. So whatever asks for the caller or for a right fails here.
        context = StatementContext.unbound(
            engine, runtime, min(settings.bytes_max, MEMORY_BYTES_MAX)
        )
        self._context = context.limited(real_time=None, grows_with_graph=False)
        self._engine = engine
        self._histories: dict[Shape, _History] = {}

    def prepare(self, text: str, copy: Copy) -> Prepared | None:
        """Prepare a query, or return None if it must run on the cluster."""
        if len(text) > KEPT_CHARS_MAX or use_clauses(text) is not None:
            return None
        try:
            limits = self._context.limited(deadline_s=time.thread_time() + SECONDS_MAX).limits
            prepared = self._engine.prepare(text, limits=limits)
            return prepared if self._may_run(prepared, copy) else None
        except _DECLINED:
            return None

    def prepare_if_short(self, text: str, copy: Copy) -> Prepared | None:
        """Like ``prepare``, but only for a query that is planned, and was quick last time."""
        planned = self._engine.planned_read(text, copy.root)
        if planned is None:
            return None
        prepared, _ = planned
        history = self._histories.get(prepared.shape)
        is_short = history is not None and history.seconds <= SHORT_SECONDS
        return prepared if is_short and self._may_run(prepared, copy) else None

    def _may_run(self, prepared: Prepared, copy: Copy) -> bool:
        if prepared.kind != "read" or prepared.mode is not Mode.RUN or prepared.in_transactions:
            return False
        # Procedures and library functions need privileges, and may use the server's state.
        analysed = prepared.shape.analysed
        if analysed.calls or analysed.functions or analysed.uses_gds or prepared.is_parallel:
            return False
        history = self._histories.get(prepared.shape)
        if history is not None and server_clock() < history.declined_until:
            return False
        return not (copy.root.schema.stand_ins and may_search_heap_index(prepared, copy.root))

    def run(
        self,
        prepared: Prepared,
        parameters: Mapping[str, Any],
        copy: Copy,
        seconds_max: float,
        is_cancelled: Callable[[], bool] | None,
        transaction_began: float | None = None,
    ) -> LocalResult | None:
        """Run a read, or return None if it is declined. Raises ``ParameterError``.

        ``transaction_began`` is when the read's explicit transaction began, if it has one.
        """
        values = packed(parameters, DIALECT)
        history = self._history_of(prepared.shape)
        began = time.thread_time()
        deadline = began + min(seconds_max, self.settings.seconds_max)
        context = self._context.limited(deadline_s=deadline, cancelled=is_cancelled)
        try:
            now = copy.cluster_time_ns(server_clock())
            if transaction_began is None:
                work = context.new_transaction(copy.root, began=now)
            else:
                began_ns = copy.cluster_time_ns(transaction_began)
                work = context.new_transaction(copy.root, began=began_ns, clock=lambda: now)
            result = work.run(prepared, decode_parameters(values, DIALECT))
            records = bytearray()
            for count, columns in result.chunks():
                records += encode_records(columns, count, DIALECT) if count else b""
                if len(records) > RESULT_BYTES_MAX:
                    raise LimitError("the result is too large for a local read")
        except _DECLINED as error:
            history.seconds = inf
            is_too_big = isinstance(error, LimitError) and error.code != TERMINATED
            if is_too_big and seconds_max >= SECONDS_MAX:
                history.declined_until = server_clock() + DECLINED_SECONDS
            return None
        history.seconds = time.thread_time() - began
        return LocalResult(prepared.fields, bytes(records), result.notifications, history.seconds)

    def _history_of(self, shape: Shape) -> _History:
        history = self._histories.get(shape)
        if history is None:
            if len(self._histories) >= _SHAPES_MAX:
                self._histories = {}  # cachetools would need a lock between threads
            history = self._histories[shape] = _History()
        return history
