"""Runs a series of writes on a handle, each exactly once, even if a server fails."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

from neo4j.exceptions import Neo4jError

from rayft.actors.base.errors import RayftError
from rayft.actors.database.past.authors import job_metadata
from rayft.bolt.versions import PROTOCOLS
from rayft.client.bulk.progress import notebook_progress
from rayft.client.bulk.write_summary import WriteSummary, WriteTally
from rayft.client.cancellation import WORK
from rayft.client.display.warned import warn_of
from rayft.client.errors import QueryError
from rayft.client.handle_result import Result
from rayft.client.parameters import ParameterError, packed
from rayft.client.query_runner import QueryOptions, QueryRunner, retry_pauses
from rayft.client.transaction import Transaction
from rayft.frames.frame import Frame
from rayft.transfer.cluster import warnings_of_rows

# The time limit for resending a batch whose outcome is unknown.
PATIENCE_SECONDS: Final = 120.0
# The size limits of one batch. The leader must finish it quickly, because other writes wait.
BATCH_ROWS_MAX = 5_000
BATCH_BYTES_MAX: Final = 2 * 2**20
_SAMPLE_ROWS: Final = 16  # the rows that are sampled to estimate a batch's size
_EACH_ROW: Final = "UNWIND $rayft_rows AS row\n"


class Refusal(Neo4jError):
    """Wraps a ``QueryError`` as a ``Neo4jError``, which is what the import pipeline catches."""

    code = message = ""

    def __init__(self, error: QueryError) -> None:
        Exception.__init__(self, error.message)
        self.error, self.code, self.message = error, error.code, error.message

    def is_retryable(self) -> bool:
        return self.error.retryable


class BatchWriter:
    """Runs an import's statements on a handle, like ``Cluster`` in ``transfer/cluster.py``.

    If the awaiting coroutine is cancelled, the current batch finishes and the next is refused.
    Statements without an idempotency key still run, so that an import can delete its records.
    """

    def __init__(self, runner: QueryRunner, operation: str = "import") -> None:
        """Raises ``QueryError`` between BEGIN and its end, since each batch commits by itself."""
        self._runner = runner.apart("This call")
        self._runner.metadata = job_metadata(operation, runner.metadata)
        self._work = WORK.get()
        WORK.set(None)

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        """Run a statement and return its rows.

        ``name`` is an idempotency key. Without one, the statement must be safe to repeat.

        Raises ``Refusal`` and ``NotReachable``.
        """
        options = QueryOptions(transaction_id=name or None)
        self._begin(is_batch=bool(name))
        return _repeated(lambda: _finished(self._runner.run(text, parameters, options)))

    def write(self, text: str, parameters: dict[str, Any]) -> dict[str, Any]:
        """Run a write with a new idempotency key, and return its summary. Raises like ``run``."""
        options = QueryOptions(transaction_id=self._runner.new_name())
        self._begin(is_batch=True)
        return _repeated(lambda: self._runner.run(text, parameters, options).consume())

    def run_once(self, text: str) -> None:
        """Run a statement without retries, because it commits part of its work while it runs."""
        self._begin(is_batch=True)
        with _as_refusal():
            _warn(self._runner.run(text, {}, QueryOptions()).consume())

    def transact(self, name: str, work: Callable[[Any], None]) -> None:
        """Run ``work`` in a transaction with the idempotency key ``name``, retrying if needed."""

        def attempt() -> None:
            with Transaction._made(self._runner, QueryOptions(transaction_id=name)) as transaction:
                work(_HandleScriptTransaction(transaction))

        self._begin(is_batch=True)
        _repeated(attempt)

    def _begin(self, *, is_batch: bool) -> None:
        if self._work is not None:
            self._work.may_have_written = True
            if is_batch and self._work.given_up:
                raise RayftError("the coroutine was cancelled; earlier batches stay committed")


class _HandleScriptTransaction:
    """Wraps a transaction for scripts: consumes each result, and raises errors as ``Refusal``."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction

    def run(self, text: str, parameters: Mapping[str, Any] | None = None) -> Result:
        with _as_refusal():
            result = self._transaction.query(text, parameters)
            result.consume()
            return result


def _finished(result: Result) -> list[list[Any]]:
    rows = [row.values() for row in result]
    _warn(result.summary)
    return rows


def _warn(summary: Mapping[str, Any]) -> None:
    warn_of({"notifications": warnings_of_rows(summary)}, None)


@contextmanager
def _as_refusal() -> Iterator[None]:
    try:
        yield
    except QueryError as error:
        raise Refusal(error) from None


def _repeated[T](attempt: Callable[[], T]) -> T:
    pauses = retry_pauses(time.monotonic() + PATIENCE_SECONDS)
    while True:
        try:
            with _as_refusal():
                return attempt()
        except Refusal as refusal:
            may_pass = refusal.error.retryable or refusal.error.outcome == "unknown"
            if not may_pass or (pause := next(pauses, None)) is None:
                raise
        time.sleep(pause)


def write_frame(
    runner: QueryRunner, frame: Frame, statement: str, parameters: Mapping[str, Any]
) -> WriteSummary:
    """Run a statement for a frame's rows. An error gets a note on how many were written."""
    writer = None if runner.is_in_transaction else BatchWriter(runner)
    tally = WriteTally()
    if frame.row_count:
        tally.check_columns(statement, parameters, frame)
    try:
        with notebook_progress(frame.row_count) as progress:
            for rows in row_batches(frame):
                try:
                    values = {**parameters, "rayft_rows": rows}
                    if writer is None:
                        summary = runner.run(
                            _EACH_ROW + statement, values, QueryOptions()
                        ).consume()
                    else:
                        summary = writer.write(_EACH_ROW + statement, values)
                    tally.add(rows, summary)
                except Refusal as refusal:
                    raise refusal.error from None
                progress(len(rows))
    except BaseException as error:
        done = tally.counts["rows"]
        if writer is not None:
            note = f"The first {done:,} of {frame.row_count:,} rows were written before that."
            error.add_note(note)
        raise
    return tally.finish()


def row_batches(frame: Frame) -> Iterator[list[dict[str, Any]]]:
    """Yield a frame's rows as deterministic batches of maps. Raises ``ParameterError``."""
    for start in range(0, frame.row_count, BATCH_ROWS_MAX):
        try:
            rows = frame.rows(start, start + BATCH_ROWS_MAX)
        except ValueError as error:
            raise ParameterError(f"the frame cannot be sent: {error}") from None
        sample = rows[:: max(1, len(rows) // _SAMPLE_ROWS)]
        columns = {f"row.{name}": [row[name] for row in sample] for name in frame.readers}
        sample_bytes = len(packed(columns, PROTOCOLS[max(PROTOCOLS)].dialect))
        size = max(1, BATCH_BYTES_MAX * len(sample) // sample_bytes)
        yield from (rows[first : first + size] for first in range(0, len(rows), size))
