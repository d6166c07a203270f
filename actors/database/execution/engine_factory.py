"""Builds the engine with the users' functions and the operator's import directory.

A server makes a new engine each time that a registration is committed. Statements that were
prepared before keep the old one, so a function that is registered anew is another one for
statements that begin later. What a function gives is written as values, not as a call: it runs
once, on the leader, and may be as random as it likes.
"""

from __future__ import annotations

import threading
import traceback
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from msgspec.structs import replace

from rayft.actors.database.execution.csv_sources.downloads import Downloads
from rayft.actors.database.execution.csv_sources.files import CsvFiles
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.sleep import SLEEP
from rayft.actors.database.execution.statement_context import StatementContext
from rayft.actors.database.execution.user_code import Registration, read_registration
from rayft.actors.database.execution.watchdog import Watchdog
from rayft.graph.cypher.functions.definition import Function, Functions
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.procedure import Procedure, Procedures
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.built_in import components
from rayft.graph.library.procedures.load_csv import load_csv
from rayft.graph.library.procedures.user_functions import (
    describe_function,
    error_text,
    user_function,
    user_procedure,
)
from rayft.graph.rights import FUNCTION_SUFFIX, Right
from rayft.graph.storage.store import Root

__all__ = ["FORBIDDEN", "GraphReader", "NewEngine", "library_engine"]

# Makes an engine with these procedures, functions and reader of files besides its own.
NewEngine = Callable[[Procedures, Functions, Procedure], Engine]

CALL_FAILED = "Neo.ClientError.Procedure.ProcedureCallFailed"
FORBIDDEN = (
    "Users' functions run on servers that were started with --allow_user_functions, and this one "
    "was not."
)
_WATCHDOG = Watchdog()
_END = object()
_Batches = Iterator[list[dict[str, Any]]]


class GraphReader:
    """Lets a user's procedure run read queries on the state in which it was called.

    The queries have the rights of the user who called the procedure.
    """

    __slots__ = ("_left", "_run")

    def __init__(self, run: Callable[[str, dict[str, Any]], _Batches]) -> None:
        self._run = run
        # Queries that the user's code has left. To free one runs the engine's code.
        self._left: list[_Batches] = []

    def query(self, text: str, /, **parameters: Any) -> Iterator[dict[str, Any]]:
        """Run a read query, and yield its rows as dictionaries. Raises ``GraphError``."""
        batches = self._run(text, parameters)
        try:
            while (rows := _WATCHDOG.unwatched(partial(self._next, batches))) is not None:
                yield from rows
        finally:
            self._left.append(batches)

    def _next(self, batches: _Batches) -> list[dict[str, Any]] | None:
        self._left.clear()
        return next(batches, None)


def library_engine(
    registrations: Mapping[str, bytes],
    settings: QuerySettings,
    runtime: Runtime,
    new_engine: NewEngine = Engine,
) -> Engine:
    """Build an engine with the registered functions and procedures."""
    functions: dict[str, Function] = {}
    procedures = {"dbms.components": components(settings.edition), SLEEP.name: SLEEP}

    def reader(root: Root, budget: Budget) -> GraphReader:
        context = StatementContext.unbound(engine, runtime, settings.bytes_max)
        return GraphReader(partial(_read, context, root, budget))

    for record in registrations.values():
        registration = read_registration(record)
        code = _Code(registration, settings.user_functions)
        if registration.procedure:
            procedures[registration.name] = _procedure(registration, code, reader)
        else:
            functions[registration.name.lower()] = _function(registration, code)
    downloads = Downloads(settings.import_hosts, settings.download_bytes_max)
    load = load_csv(CsvFiles(settings.import_directory, downloads).lines)
    engine = new_engine(procedures, functions, load)
    return engine


def _function(registration: Registration, code: _Code) -> Function:
    most = None if registration.more_inputs else len(registration.inputs)
    least = len(registration.inputs) - len(registration.defaults)

    def call(check: Callable[[], None], arguments: tuple[Any, ...]) -> Any:
        function = code.function
        return _guarded(registration.name, check, lambda: function(*arguments))

    names = [name for name, _ in registration.inputs]
    described = describe_function(
        registration.name, names, len(registration.defaults), registration.description
    )
    return user_function(described, least, most, call, registration.right)


def _procedure(
    registration: Registration, code: _Code, reader: Callable[[Root, Budget], GraphReader]
) -> Procedure:
    name, outputs = registration.name, registration.outputs

    def call(root: Root, budget: Budget, arguments: tuple[Any, ...]) -> Iterator[tuple[Any, ...]]:
        first = (reader(root, budget),) if registration.reads else ()
        function = code.function
        rows = _guarded(name, budget.check, lambda: iter(function(*first, *arguments) or ()))
        while True:
            row = _guarded(name, budget.check, lambda: next(rows, _END))
            if row is _END:
                return
            yield _row(name, row, tuple(column for column, _ in outputs))

    return user_procedure(
        name,
        registration.inputs,
        outputs,
        call,
        defaults=registration.defaults,
        description=registration.description,
        right=registration.right,
    )


def _row(name: str, row: Any, columns: tuple[str, ...]) -> tuple[Any, ...]:
    """Convert what a procedure yields to a row: a map, a tuple, or its only column's value."""
    if isinstance(row, dict) and set(row) == set(columns):
        return tuple(row[column] for column in columns)
    if isinstance(row, tuple) and len(row) == len(columns):
        return row
    if len(columns) == 1:
        return (row,)
    raise GraphError(
        f"`{name}` gave {row!r:.100} as a row: a tuple of {len(columns)} values is expected, or a "
        f"dictionary with the keys {', '.join(columns)}.",
        code=CALL_FAILED,
    )


class _Code:
    """A user's registered function, which is unpickled at its first call."""

    def __init__(self, registration: Registration, allowed: bool) -> None:
        self._registration = registration
        self._allowed = allowed
        self._lock = threading.Lock()
        self._function: Callable[..., Any] | None = None

    @property
    def function(self) -> Callable[..., Any]:
        """Load the function once. Raises ``GraphError`` if that is not allowed here, or fails."""
        with self._lock:
            if self._function is None:
                if not self._allowed:
                    raise GraphError(FORBIDDEN, code="Neo.ClientError.Security.Forbidden")
                self._function = self._registration.load()
            return self._function


def _guarded(name: str, check: Callable[[], None], call: Callable[[], Any]) -> Any:
    """Run a user's code under the watchdog, and report what it raises as a ``GraphError``."""
    try:
        return _WATCHDOG.run(check, call)
    except GraphError:
        raise
    except BaseException as error:  # SystemExit or CancelledError would end the server's thread
        last = traceback.extract_tb(error.__traceback__)[-1]
        raise GraphError(
            f"`{name}` failed: {error_text(error)} (line {last.lineno} of {last.name})",
            code=CALL_FAILED,
        ) from error


def _read(
    context: StatementContext, root: Root, budget: Budget, text: str, parameters: dict[str, Any]
) -> _Batches:
    prepared = context.engine.prepare(text)
    for name in prepared.shape.analysed.functions:
        budget.require(Right.READ, name + FUNCTION_SUFFIX)
    with budget.nested() as limits:
        result = replace(context, limits=limits).new_transaction(root).run(prepared, parameters)
        for _, columns in result.chunks():
            yield [dict(zip(result.fields, row, strict=True)) for row in zip(*columns, strict=True)]
