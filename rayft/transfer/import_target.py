"""Runs the statements of an import on a handle, each exactly once, even if a server fails."""

import time
from collections.abc import Callable, Mapping, Sequence
from itertools import accumulate
from secrets import token_hex
from typing import TYPE_CHECKING, Any, Final

from rayft.actors.base.bookmarks import bookmark_of
from rayft.actors.base.errors import RayftError
from rayft.actors.database.past.authors import JOB, LOAD, job_metadata
from rayft.client.cancellation import WORK
from rayft.client.display.warned import warn_of
from rayft.client.errors import NotReachable, QueryError
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions, retry_pauses
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import ErrorText
from rayft.graph.notifications import VECTOR_NOT_INDEXED
from rayft.transfer.entities import FileProblem

if TYPE_CHECKING:
    from rayft.client.handle import Database
    from rayft.transfer.mapping.model import TableMapping

# The time limit for resending a statement. An import that stops after it can be started again.
PATIENCE_SECONDS: Final = 120.0
# The most warnings that are kept. A warning may name a vector's length, so each batch could add a
# new one.
_WARNINGS_MAX: Final = 20
# The most bytes of a load's files, and of its labels or types, in the metadata of its commits.
_FILES_BYTES_MAX: Final = 140
_NAMES_BYTES_MAX: Final = 80
_PART_BYTES_MAX: Final = 80
_BEGUN: Final = "MATCH (p:RayftImport {import: $name}) WHERE p.token CONTAINS '@' RETURN p.token"


class ImportStopped(Exception):
    """An import stopped early. Its rows so far stay, and the same command resumes it."""


class ImportTarget:
    """The database of an import. The methods raise ``QueryError`` and ``NotReachable``.

    If the awaiting coroutine is cancelled, the current batch finishes and the next is refused.
    Statements without an idempotency key still run, so that an import can delete its records.
    """

    part = ""  # the part of the graph that the load fills

    def __init__(self, db: Database, operation: str = "import") -> None:
        """Raises ``QueryError`` inside a transaction, since each batch commits by itself."""
        db._runner.check_write("This call")
        self.db = db.independent()
        self._runner = self.db._runner
        self._runner.metadata = job_metadata(operation, db._runner.metadata)
        self._work = WORK.get()
        WORK.set(None)
        self.warnings: list[str] = []  # the server's warnings about the imported rows
        self.before: str | None = None  # the state before the load's first write
        self.token = token_hex(8)  # identifies the load in its progress records

    def name_part(self, part: object) -> None:
        """Raise ``FileProblem`` unless ``part`` is a name, or is empty."""
        if not isinstance(part, str) or len(part.encode(errors="replace")) > _PART_BYTES_MAX:
            raise FileProblem(
                f"a part is named by a text of up to {_PART_BYTES_MAX} bytes. Nothing was written."
            )
        self.part = part

    def begin_load(self, files: str, mappings: Sequence[TableMapping] = (), name: str = "") -> None:
        """Name the writes that follow, so that the past shows them as one import or refresh.

        If the import ``name`` was interrupted, they belong to that.
        """
        references = [one for mapping in mappings for one in (*mapping.ends, *mapping.references)]
        labels = [label for mapping in mappings for label in mapping.labels]
        load = {
            "files": files.encode(errors="replace")[-_FILES_BYTES_MAX:].decode(errors="ignore"),
            "labels": _first_names([*labels, *(one.label for one in references if one.create)]),
            "types": _first_names([*(one.type for one in mappings), *(r.type for r in references)]),
            "part": self.part or None,
        }
        self.token = f"{token_hex(8)}@{bookmark_of(self._runner.bookmark)}"
        for (token,) in self.run(_BEGUN, {"name": name}) if name else ():
            self.token = token
        job, _, self.before = self.token.partition("@")
        self._runner.metadata = {**self._runner.metadata, JOB: job, LOAD: load}

    @property
    def after(self) -> str | None:
        """The state after the load's writes so far; None if no load has begun."""
        return self.before and bookmark_of(self._runner.bookmark)

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        """Run a statement and return its rows.

        ``name`` is an idempotency key: a write that was done before returns no rows. Without one,
        the statement must be safe to repeat.
        """
        options = QueryOptions(transaction_id=name or None)
        self._begin(is_batch=bool(name))
        return _repeated(lambda: self._rows(self._runner.run(text, parameters, options)))

    def write(self, text: str, parameters: dict[str, Any]) -> dict[str, Any]:
        """Run a write with a new idempotency key, and return its summary."""
        options = QueryOptions(transaction_id=self._runner.new_name())
        self._begin(is_batch=True)
        return _repeated(lambda: self._runner.run(text, parameters, options).consume())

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
        _repeated(attempt)

    def _begin(self, *, is_batch: bool) -> None:
        if self._work is not None:
            self._work.may_have_written = True
            if is_batch and self._work.given_up:
                raise RayftError("the coroutine was cancelled; earlier batches stay committed")

    def _rows(self, result: Result) -> list[list[Any]]:
        rows = [row.values() for row in result]
        self._note(result.summary)
        return rows

    def _note(self, summary: Mapping[str, Any]) -> None:
        notes = warnings_of_rows(summary)
        warn_of({"notifications": notes}, None)
        for line in (f"warning: {note['description']}" for note in notes):
            if line not in self.warnings and len(self.warnings) < _WARNINGS_MAX:
                self.warnings.append(line)


def _first_names(names: Sequence[str]) -> list[str]:
    names = [name for name in dict.fromkeys(names) if name]
    sizes = accumulate(len(name.encode(errors="replace")) + 2 for name in names)
    return [name for name, size in zip(names, sizes, strict=True) if size <= _NAMES_BYTES_MAX]


def _repeated[T](attempt: Callable[[], T]) -> T:
    pauses = retry_pauses(time.monotonic() + PATIENCE_SECONDS)
    while True:
        try:
            return attempt()
        except QueryError as error:
            if not may_pass(error) or (pause := next(pauses, None)) is None:
                raise
        time.sleep(pause)


def may_pass(error: QueryError | NotReachable) -> bool:
    """Whether an error is the cluster's, and not the statement's."""
    return isinstance(error, NotReachable) or error.retryable or error.outcome == "unknown"


def first_reason(error: Exception) -> str:
    """The first line of an error's reason, without an outcome such as "Nothing was done"."""
    return ErrorText.from_error(error).reason.partition("\n")[0].rstrip(".")


def failure_text(error: QueryError | NotReachable) -> str:
    """The message of an error, whose own outcome is only that of the import's last statement."""
    if not may_pass(error):
        return str(error)
    reason = ErrorText.from_error(error).reason
    return f"{reason}. The import stopped, and its rows so far stay. Run it again to continue"


def warnings_of_rows(summary: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """The notifications about the user's data, without those about the import's own statements."""
    notes = summary.get("notifications") or ()
    return [n for n in notes if n.get("neo4j_code", n.get("code", "")).endswith(VECTOR_NOT_INDEXED)]


def rows_if_allowed(database: ImportTarget, query: str) -> list[list[Any]]:
    """Run a schema query and return its rows, or no rows if the user lacks the privilege."""
    try:
        return database.run(query, {})
    except QueryError as error:
        if not error.code.endswith("Forbidden"):
            raise
        return []


def pattern_of(name: str, ends: Sequence[str] = ()) -> str:
    """A pattern that binds ``x`` to a label's nodes or, with ``ends``, a type's relationships.

    ``ends`` has the labels of ``a`` and ``b``. An empty one allows any node.
    """
    if not ends:
        return f"(x:{quoted_name(name)})"
    start, end = (label and f":{quoted_name(label)}" for label in ends)
    return f"(a{start})-[x:{quoted_name(name)}]->(b{end})"


def has_any(database: ImportTarget, name: str, ends: Sequence[str] = (), key: str = "") -> bool:
    """Whether the graph has an entity of that pattern, with the property ``key`` if given."""
    condition = f" WHERE x.{quoted_name(key)} IS NOT NULL" if key else ""
    return bool(database.run(f"MATCH {pattern_of(name, ends)}{condition} RETURN 1 LIMIT 1", {}))


def _option(database: ImportTarget, option: str, *, with_parent: bool = False) -> list[Any]:
    """The value of a database's option, as each server has it; empty if the user may not ask."""
    names = rows_if_allowed(database, "CALL db.info() YIELD name")
    if with_parent:
        names = [*names, *([name.partition("@")[0]] for (name,) in names if "@" in name)]
    shown = "SHOW DATABASE $name YIELD options"
    rows = [row for (name,) in names for row in database.run(shown, {"name": name})]
    return [(options or {}).get(option) for (options,) in rows]


def keeps_past(database: ImportTarget, *, with_parent: bool = False) -> bool:
    """Whether a database keeps its past, or its user may not ask."""
    values = _option(database, "pastRetention", with_parent=with_parent)
    return not values or any(value is not None for value in values)


def stores_nested(database: ImportTarget | None) -> bool:
    """Whether a database stores maps and nested lists; False if that cannot be determined."""
    try:
        return database is not None and any(_option(database, "nestedProperties"))
    except QueryError:  # a serious cause stops the import's next statement
        return False
