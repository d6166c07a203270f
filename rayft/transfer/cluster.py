"""Sends an import's statements to a cluster, and retries them when servers fail."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, Protocol

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.database.past.authors import job_metadata
from rayft.bolt import status as codes
from rayft.graph.notifications import VECTOR_NOT_INDEXED

# An import stops after this many seconds without an answer. It can be started again.
PATIENCE_SECONDS: Final = 120.0
PAUSE_SECONDS: Final = 0.5
# The most warnings that are kept. A warning may name a vector's length, so each batch could add a
# new one.
_WARNINGS_MAX: Final = 20


class ImportStopped(Exception):
    """An import stopped early. Its rows so far stay, and the same command resumes it."""


class ImportTarget(Protocol):
    """The interface through which an import runs statements; ``Cluster`` implements it."""

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]: ...


class ScriptDatabase(ImportTarget, Protocol):
    """An ``ImportTarget`` that can also run Cypher scripts. ``Cluster`` documents the methods."""

    def run_once(self, text: str) -> None: ...

    def transact(self, name: str, work: Callable[[Any], None]) -> None: ...


class _OpaqueBytes(bytes):
    """Bytes with a short repr. The driver formats all parameters, even with logging off."""

    def __repr__(self) -> str:
        return f"<{len(self)} bytes>"


def _with_opaque_bytes(parameters: dict[str, Any]) -> dict[str, Any]:
    return {k: _OpaqueBytes(v) if type(v) is bytes else v for k, v in parameters.items()}


class Cluster:
    """Runs an import's statements on a cluster, retrying each until its outcome is known."""

    def __init__(
        self, driver: neo4j.Driver, database: str | None = None, operation: str = "import"
    ) -> None:
        self.driver = driver
        self._database = database
        self._job = job_metadata(operation, {})
        self.warnings: list[str] = []  # the server's warnings about the imported rows

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        """Run an autocommit statement, and return all its rows.

        Args:
            name: an idempotency key, with which a write is done once, however often it is sent.
                A write that was done before returns no rows.

        Raises:
            Neo4jError: the statement was refused.
            ImportStopped: no answer in time.
        """
        query = neo4j.Query(text, metadata=self._job | _metadata(name))
        parameters = _with_opaque_bytes(parameters)

        def work(session: neo4j.Session) -> list[list[Any]]:
            result = session.run(query, parameters)
            rows = [row.values() for row in result]
            self._finish(result)
            return rows

        return self._repeated(work)

    def records(self, text: str) -> list[dict[str, Any]]:
        """Run a read query, and return its rows as dictionaries. Raises what ``run`` raises."""
        return self._repeated(lambda session: session.run(text).data())

    def run_once(self, text: str) -> None:
        """Run a statement that commits in batches. It has no idempotency key, and is never retried.

        Raises:
            Neo4jError: the statement has failed; its message says which batches stay.
            ImportStopped: its outcome is unknown.
        """
        try:
            with self.driver.session(database=self._database) as session:
                self._finish(session.run(neo4j.Query(text, metadata=self._job)))
        except DriverError as error:
            raise ImportStopped(f"the connection was lost ({error})") from None

    def transact(self, name: str, work: Callable[[Any], None]) -> None:
        """Run ``work`` in a transaction exactly once, retrying if the outcome is unknown.

        Raises:
            ImportStopped: no answer in time.
        """

        def attempt(session: neo4j.Session) -> None:
            with session.begin_transaction(metadata=self._job | _metadata(name)) as transaction:
                work(_ScriptTransaction(transaction, self._finish))
                transaction.commit()

        self._repeated(attempt)

    @contextmanager
    def transaction(self) -> Iterator[ImportTarget]:
        """Begin a transaction that commits at the end of its block. Raises the driver's errors."""
        with (
            self.driver.session(database=self._database) as s,
            s.begin_transaction(self._job) as opened,
        ):
            yield _OpenTransaction(opened)

    def _finish(self, result: neo4j.Result) -> None:
        for note in warnings_of_rows(result.consume().metadata):
            line = f"warning: {note['description']}"
            if line not in self.warnings and len(self.warnings) < _WARNINGS_MAX:
                self.warnings.append(line)

    def _repeated[T](self, work: Callable[[neo4j.Session], T]) -> T:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            try:
                with self.driver.session(database=self._database) as session:
                    return work(session)
            except (DriverError, Neo4jError) as error:
                lost = isinstance(error, DriverError) or error.code == codes.COMMIT_OUTCOME_UNKNOWN
                if not (lost or error.is_retryable()):
                    raise
                if time.monotonic() > deadline:
                    raise ImportStopped(f"no answer from the cluster: {error}") from None
            time.sleep(PAUSE_SECONDS)


@dataclass(frozen=True, slots=True)
class _ScriptTransaction:
    """A transaction that gives each statement's result to ``finish``."""

    transaction: neo4j.Transaction
    finish: Callable[[neo4j.Result], None]

    def run(self, text: str, parameters: dict[str, Any] | None = None) -> neo4j.Result:
        result = self.transaction.run(text, parameters)
        self.finish(result)
        return result


@dataclass(frozen=True, slots=True)
class _OpenTransaction:
    transaction: neo4j.Transaction

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        return self.transaction.run(text, _with_opaque_bytes(parameters)).values()


def warnings_of_rows(summary: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """The notifications about the user's data, without those about the import's own statements."""
    # The field's name depends on the Bolt version.
    notes = summary.get("notifications") or summary.get("statuses") or ()
    return [n for n in notes if n.get("neo4j_code", n.get("code", "")).endswith(VECTOR_NOT_INDEXED)]


def rows_if_allowed(database: ImportTarget, query: str) -> list[list[Any]]:
    """Run a schema query and return its rows, or no rows if the user lacks the privilege."""
    try:
        return database.run(query, {})
    except Neo4jError as error:
        if not (error.code or "").endswith("Forbidden"):
            raise
        return []


def stores_nested(database: ImportTarget | None) -> bool:
    """Whether a database stores maps and nested lists; False if that cannot be determined."""
    if database is None:
        return False
    try:
        ((name,),) = database.run("CALL db.info() YIELD name", {})
        rows = database.run("SHOW DATABASE $name YIELD options", {"name": name})
    except Neo4jError:  # a serious cause stops the import's next statement
        return False
    return any((options or {}).get("nestedProperties") for (options,) in rows)


def _metadata(name: str) -> dict[str, Any]:
    return {"rayft.transaction_id": name} if name else {}
