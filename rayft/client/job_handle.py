"""Runs the statements of a job that commits in batches, such as an import or ``Database.write``.

Imports, refreshes and PostgreSQL followers wrap their handle in a ``JobHandle``, which retries each
batch after a transient error. A batch has an idempotency key, so it takes effect once, however
often it is sent. All commits of a job carry the job's id in their metadata, so that the database's
history can show them as one entry.
"""

from collections.abc import Callable, Mapping
from secrets import token_hex
from typing import Any, Final

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.past.authors import JOB, LOAD, job_metadata
from rayft.client.base_handle import BaseHandle
from rayft.client.cancellation import WORK
from rayft.client.display.warned import warn_of
from rayft.client.errors import NotReachable, QueryError
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions
from rayft.client.retries import retried
from rayft.graph.notifications import VECTOR_NOT_INDEXED

# The time limit for resending a statement. An import that stops after it can be started again.
PATIENCE_SECONDS: Final = 120.0
# The most warnings that are kept. A warning may name a vector's length, so each batch could add a
# new one.
_WARNINGS_MAX: Final = 20


class JobHandle:
    """Runs a job's statements. The methods raise ``QueryError`` and ``NotReachable``.

    If the awaiting coroutine is cancelled, the current batch finishes and the next is refused.
    Statements without an idempotency key still run, so that an import can delete its records.
    """

    source = ""  # the name that the user has given the source of a load, with ``--part``

    def __init__(self, db: BaseHandle, operation: str = "import") -> None:
        """Wrap a handle for a job.

        Raises ``QueryError`` inside a transaction's block, since each batch commits by itself.
        """
        db._runner.check_write("This call")
        self.db = db.independent()
        self._runner = self.db._runner
        self._runner.metadata = job_metadata(operation, db._runner.metadata)
        self._work = WORK.get()
        WORK.set(None)
        self.warnings: list[str] = []  # the server's warnings about the imported rows
        self.before: str | None = None  # the bookmark before the load's first write
        self.token = token_hex(8)  # identifies the load in its progress records

    def begin_job(self, load: Mapping[str, Any], token: str = "") -> None:
        """Mark the writes that follow as one job, which ``load`` describes.

        With the ``token`` of an interrupted job, they belong to that.
        """
        self.token = token or f"{token_hex(8)}@{bookmark_of(self._runner.bookmark)}"
        job, _, self.before = self.token.partition("@")
        self._runner.metadata = {**self._runner.metadata, JOB: job, LOAD: load}

    @property
    def after(self) -> str | None:
        """The bookmark after the load's writes so far, or None if no load has begun."""
        return self.before and bookmark_of(self._runner.bookmark)

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        """Run a statement and return its rows.

        ``name`` is an idempotency key: a write that was done before returns no rows. Without one,
        the statement must be safe to repeat.
        """
        options = QueryOptions(transaction_id=name or None)
        self._begin(is_batch=bool(name))
        return retried(
            lambda: self._rows(self._runner.run(text, parameters, options)),
            PATIENCE_SECONDS,
            is_transient,
        )

    def write(self, text: str, parameters: dict[str, Any]) -> dict[str, Any]:
        """Run a write with a new idempotency key, and return its summary."""
        options = QueryOptions(transaction_id=self._runner.new_key())
        self._begin(is_batch=True)
        return retried(
            lambda: self._runner.run(text, parameters, options).consume(),
            PATIENCE_SECONDS,
            is_transient,
        )

    def run_once(self, text: str) -> None:
        """Run a statement without retries, because it commits part of its work while it runs."""
        self._begin(is_batch=True)
        self._note(self._runner.run(text, {}, QueryOptions()).consume())

    def transact(self, name: str, work: Callable[[Callable[..., object]], None]) -> None:
        """Call ``work`` with a function that runs a statement in a transaction with this key."""

        def attempt() -> None:
            with self.db.transaction(transaction_id=name) as transaction:
                work(lambda *statement: self._note(transaction._run(*statement).consume()))

        self._begin(is_batch=True)
        retried(attempt, PATIENCE_SECONDS, is_transient)

    def _begin(self, *, is_batch: bool) -> None:
        """Record that the job may write. Refuse a new batch if its coroutine was cancelled."""
        if self._work is not None:
            self._work.may_have_written = True
            if is_batch and self._work.is_cancelled:
                raise RayftError("the coroutine was cancelled; earlier batches stay committed")

    def _rows(self, result: Result) -> list[list[Any]]:
        rows = [row.values() for row in result]
        self._note(result.summary)
        return rows

    def _note(self, summary: Mapping[str, Any]) -> None:
        """Report the warnings in a result's summary, and keep them for the job's own summary."""
        notes = warnings_of_rows(summary)
        warn_of({"notifications": notes}, None)
        for line in (f"warning: {note['description']}" for note in notes):
            if line not in self.warnings and len(self.warnings) < _WARNINGS_MAX:
                self.warnings.append(line)


def is_transient(error: QueryError | NotReachable) -> bool:
    """Whether an error is a transient failure of the cluster, and not a fault of the statement."""
    return isinstance(error, NotReachable) or error.retryable or error.outcome == "unknown"


def warnings_of_rows(summary: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the notifications about the user's data, not those about the job's statements."""
    notes = summary.get("notifications") or ()
    return [n for n in notes if n.get("neo4j_code", n.get("code", "")).endswith(VECTOR_NOT_INDEXED)]
