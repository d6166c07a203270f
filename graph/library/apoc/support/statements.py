"""Statements that run within another one: those of ``apoc.cypher``, ``apoc.when`` and ``apoc.do``.

They read and change the same transaction, and share its limits and its user's rights. As in Neo4j,
their parameters are also available as variables.

``run_statement`` is the entry point. It calls ``prepare_statement``, which parses and checks the
text, and then ``rows_of``, which plans and runs it.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from rayft.graph.authorization.rights import FUNCTION_SUFFIX, Right
from rayft.graph.cypher.operators.base import ONE_ROW, Execution
from rayft.graph.cypher.parser.clauses.use import DEFAULT_NAMES
from rayft.graph.cypher.parser.use_clauses import find_use_clauses
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.statements.measurements import RunValues
from rayft.graph.cypher.syntax import Mode
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.errors import CypherArgumentError, LimitError
from rayft.graph.supervision import supervised
from rayft.graph.values.references import boxed

FORBIDDEN = "Neo.ClientError.Security.Forbidden"
# Limits recursion, so that a statement that runs itself fails before the stack overflows.
_NESTING_MAX = 10


def with_variables(text: str, names: Mapping[str, Any]) -> str:
    """Prefix a statement with ``WITH $x AS x, ...``, so that its parameters are also variables."""
    items = ", ".join(f"${name} AS {name}" for name in map(quoted_name, names))
    return f"WITH {items} {text}" if items else text


def run_statement(
    execution: Execution, text: str, parameters: Mapping[str, Any] | None, *, writes: bool
) -> Iterator[dict[str, Any]]:
    """Run a statement and return its rows. Its parameters are also bound as variables."""
    given = dict(parameters or {})
    prepared = prepare_statement(execution.context, with_variables(text, given), writes=writes)
    yield from rows_of(execution, prepared, given)


def prepare_statement(context: Context, text: str, *, writes: bool) -> Any:
    """Prepare a nested statement, to be run within the statement of ``context``.

    Raises:
        GraphError: the statement is invalid, or writes where only reading is allowed.
    """
    if context.nesting >= _NESTING_MAX:
        raise LimitError(f"Statements are nested more than {_NESTING_MAX} levels deep.")
    if context.prepare is None:
        raise CypherArgumentError("A nested statement cannot be run in this context.")
    check_same_database(context, text)
    prepared = supervised(context.budget.check, partial(context.prepare, text, not writes))
    plain = prepared.mode is Mode.RUN and not prepared.in_transactions
    if prepared.kind == "schema" or not plain:
        raise CypherArgumentError(
            "Only a statement that reads or writes data can run within another one: run indexes, "
            "constraints, EXPLAIN and IN TRANSACTIONS by themselves."
        )
    if prepared.kind == "write" and not writes:
        raise CypherArgumentError(
            "This procedure only reads: use apoc.cypher.doIt, apoc.do.when or apoc.do.case to"
            " change the graph.",
            code=FORBIDDEN,
        )
    return prepared


def check_same_database(context: Context, text: str) -> None:
    """Refuse a nested statement that has ``USE neo4j`` while its caller is in another database.

    The engine would skip that clause, and run the statement on the caller's graph. The parser
    refuses all other names.
    """
    budget = context.budget
    found = find_use_clauses(text)
    if found is None or not isinstance(budget, Budget) or budget.caller.database == "neo4j":
        return
    for name in found.names:
        if name in DEFAULT_NAMES:
            raise CypherArgumentError(
                f"A statement within another one runs in the same database, so it cannot USE {name}"
                ". Leave USE out there, and send the outer statement to that database."
            )


def rows_of(
    execution: Execution, prepared: Any, given: Mapping[str, Any]
) -> Iterator[dict[str, Any]]:
    """Run a prepared nested statement, and yield each row as a map of internal values.

    Raises:
        GraphError: the statement fails, or the user lacks the right to one of its calls.
    """
    context = execution.context
    for name in prepared.shape.analysed.functions:
        execution.budget.require(Right.READ, name + FUNCTION_SUFFIX)
    inner = replace(
        context.without_cache(),
        parameters={**given, **prepared.literals},
        nesting=context.nesting + 1,
    )
    plan = partial(prepared.shape.fitting, context.root, RunValues(inner.parameters, context.now))
    executable = supervised(execution.budget.check, plan)
    run = Execution(inner, execution.budget, ONE_ROW, execution.chunk_rows, execution.writer)
    for chunk in executable.operator.stream(run):
        execution.budget.check()
        columns = [boxed(chunk.columns[name]) for name in executable.fields]
        for row in zip(*columns, strict=True):
            yield dict(zip(executable.fields, row, strict=True))
    context.deleted_relationships = inner.deleted_relationships
