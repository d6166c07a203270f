"""Builds the engine with the users' functions and the operator's import directory.

A server makes a new engine each time that a registration is committed. Statements that were
prepared before keep the old one, so a new version of a function affects only statements that begin
later. The log holds a function's results, not the call: the function runs once, on the leader, and
may be nondeterministic.
"""

import threading
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, cast

from rayft.actors.database.execution.csv_sources.downloads import CsvDownloads
from rayft.actors.database.execution.csv_sources.files import CsvFiles
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.sleep import SLEEP
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.execution.user_code import (
    READER,
    FunctionUnavailable,
    Registration,
    read_registration,
)
from rayft.actors.database.execution.user_queries import UserCursor, UserQueries
from rayft.actors.database.execution.watchdog import Watchdog
from rayft.graph.cypher.functions.definition import Function, Functions
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call, Procedure, Procedures
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.components import components
from rayft.graph.library.procedures.load_csv import load_csv
from rayft.graph.library.procedures.user_functions import (
    describe_function,
    error_text,
    user_function,
    user_procedure,
)
from rayft.graph.storage.store import Root

# A factory of engines. It takes additional procedures and functions, and the LOAD CSV procedure.
NewEngine = Callable[[Procedures, Functions, Procedure], Engine]

CALL_FAILED = "Neo.ClientError.Procedure.ProcedureCallFailed"
FORBIDDEN = (
    "User-defined functions are disabled on this server. Start it with --allow_user_functions."
)
_WATCHDOG = Watchdog()
_NO_MORE_ROWS = object()
# Makes the ``UserQueries`` for one call of user code, from the call's graph, its budget and, if it
# may write, its execution.
_NewQueries = Callable[[Root, Budget, Execution | None], UserQueries]


class GraphReader:
    """The ``graph`` argument of a user's function or procedure.

    Its queries run in the caller's transaction, with the caller's rights.
    """

    __slots__ = ("_queries",)

    def __init__(self, queries: UserQueries) -> None:
        self._queries = queries

    def query(self, text: str, /, **parameters: Any) -> Iterator[dict[str, Any]]:
        """Run a query, and return its rows as dictionaries. Raises ``GraphError``.

        A write is complete when this returns. A read runs as its rows are taken.
        """
        cursor = _WATCHDOG.unwatched(partial(self._queries.start, text, parameters))
        rows = self._rows(cursor)
        next(rows)
        return rows

    def _rows(self, cursor: UserCursor) -> Iterator[dict[str, Any]]:
        next_batch = partial(self._queries.next_batch, cursor)
        try:
            # ``query`` consumes this dummy row to start the generator, so that ``finally`` also
            # runs for an unread result.
            yield {}
            while (rows := _WATCHDOG.unwatched(next_batch)) is not None:
                yield from rows
        finally:
            self._queries.abandoned.append(cursor)


def library_engine(
    registrations: Mapping[str, bytes],
    settings: QuerySettings,
    runtime: Runtime,
    new_engine: NewEngine = Engine,
    on_unavailable: Callable[[str], None] = lambda name: None,
) -> Engine:
    """Build an engine with the registered functions and procedures.

    ``on_unavailable`` gets the name of a function that a call could not load.
    """
    functions: dict[str, Function] = {}
    reported = components(settings.neo4j_version, settings.edition)
    procedures = {"dbms.components": reported, SLEEP.name: SLEEP}
    writing: dict[str, Procedure] = {}

    def new_queries(root: Root, budget: Budget, execution: Execution | None) -> UserQueries:
        context = StatementContext.unbound(engine, runtime, settings.bytes_max)
        return UserQueries(context, root, budget, execution)

    for record in registrations.values():
        try:
            registration = read_registration(record)
        except ValueError:  # a default value may name a time zone that is not installed here
            continue
        name = registration.name
        code = _UserCode(registration, settings.user_functions, on_unavailable)
        if not registration.procedure:
            functions[name.lower()] = _cypher_function_of(registration, code, new_queries)
            continue
        procedures[name] = _cypher_procedure_of(registration, code, new_queries)
        if registration.writes:
            writing[name] = replace(procedures[name], writes=True)
    downloads = CsvDownloads(settings.import_hosts, settings.download_bytes_max)
    load = load_csv(CsvFiles(settings.import_directory, downloads).lines)
    engine = new_engine(procedures | writing, functions, load)
    # Read-only transactions get a second engine, in which no user's procedure writes.
    if writing:
        engine.read_only_engine = new_engine(procedures, functions, load)
    return engine


def _cypher_function_of(
    registration: Registration, code: _UserCode, new_queries: _NewQueries
) -> Function:
    """Wrap a registered Python function as a Cypher function."""
    name = registration.name
    names = [name for name, _ in registration.inputs]
    arguments_max = None if registration.more_inputs else len(names)
    required = len(names) - len(registration.defaults)
    has_graph = names[:1] == [READER]

    def call(context: Context, arguments: tuple[Any, ...]) -> Any:
        function = code.function
        count = len(arguments)
        # Supply a ``GraphReader`` only if the call omits the ``graph`` argument. Up to 0.6.0 that
        # was an ordinary argument, and calls that pass it must keep working.
        if has_graph and count != arguments_max and (count < required or registration.reads):
            queries = new_queries(cast(Root, context.root), cast(Budget, context.budget), None)
            try:
                with_graph = partial(function, GraphReader(queries), *arguments)
                return code.run(context.deadline_check, with_graph)
            finally:
                queries.settle()
        return code.run(context.deadline_check, lambda: function(*arguments))

    # The signature omits a leading ``graph`` argument. The flags count as 0 or 1 here.
    shown = names[registration.reads :]
    described = describe_function(name, shown, len(registration.defaults), registration.description)
    arguments_min = max(required - has_graph, 0)
    return user_function(
        described, arguments_min, arguments_max, call, registration.right, reads_graph=has_graph
    )


def _cypher_procedure_of(
    registration: Registration, code: _UserCode, new_queries: _NewQueries
) -> Procedure:
    """Wrap a registered Python function, which yields rows, as a Cypher procedure."""
    name = registration.name
    outputs = registration.outputs

    def run(call: Call, arguments: tuple[Any, ...]) -> Iterator[tuple[Any, ...]]:
        execution = None if call.changes is None else call.execution
        queries = new_queries(cast(Root, call.root), call.budget, execution)
        first = (GraphReader(queries),) if registration.reads else ()
        function = code.function
        check = call.budget.check
        rows = code.run(check, lambda: iter(function(*first, *arguments) or ()))
        while (row := code.run(check, lambda: next(rows, _NO_MORE_ROWS))) is not _NO_MORE_ROWS:
            yield _as_row(name, row, tuple(column for column, _ in outputs))
        queries.settle()

    return user_procedure(
        name,
        registration.inputs,
        outputs,
        run,
        defaults=registration.defaults,
        description=registration.description,
        right=registration.right,
    )


def _as_row(name: str, row: Any, columns: tuple[str, ...]) -> tuple[Any, ...]:
    """Convert what a procedure yields to a row: a map, a tuple, or its only column's value."""
    if isinstance(row, dict) and set(row) == set(columns):
        return tuple(row[column] for column in columns)
    if isinstance(row, tuple) and len(row) == len(columns):
        return row
    if len(columns) == 1:
        return (row,)
    raise GraphError(
        f"`{name}` returned {row!r:.100} as a row: a tuple of {len(columns)} values is expected, "
        f"or a dictionary with the keys {', '.join(columns)}.",
        code=CALL_FAILED,
    )


class _UserCode:
    """A user's registered function, which is unpickled at its first call."""

    def __init__(
        self, registration: Registration, allowed: bool, on_unavailable: Callable[[str], None]
    ) -> None:
        self._on_unavailable = on_unavailable
        self._registration = registration
        self._allowed = allowed
        self._lock = threading.Lock()
        self._function: Callable[..., Any] | None = None

    @property
    def function(self) -> Callable[..., Any]:
        """Load the function once. Raises ``FunctionUnavailable`` if that is forbidden, or fails."""
        with self._lock:
            if self._function is None:
                if not self._allowed:
                    raise FunctionUnavailable(FORBIDDEN, code="Neo.ClientError.Security.Forbidden")
                try:
                    self._function = self._registration.load()
                except FunctionUnavailable:
                    self._on_unavailable(self._registration.name)
                    raise
            return self._function

    def run(self, check: Callable[[], None], call: Callable[[], Any]) -> Any:
        """Run a user's code under the watchdog, and report what it raises as a ``GraphError``."""
        try:
            return _WATCHDOG.run(check, call)
        except GraphError:
            raise
        except BaseException as error:  # SystemExit or CancelledError would end the server's thread
            name = self._registration.name
            last = traceback.extract_tb(error.__traceback__)[-1]
            text = f"`{name}` failed: {error_text(error)} (line {last.lineno} of {last.name})"
            if isinstance(error, ImportError):
                self._on_unavailable(name)
                raise FunctionUnavailable(text, code=CALL_FAILED) from error
            raise GraphError(text, code=CALL_FAILED) from error
