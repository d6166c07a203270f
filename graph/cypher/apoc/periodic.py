"""``apoc.periodic.iterate`` and ``apoc.periodic.commit``: statements that commit in batches.

Each is written as the ``CALL { ... } IN TRANSACTIONS`` that it means, once the texts of its
statements are known::

    CALL apoc.periodic.iterate('MATCH (n) RETURN n', 'SET n.x = 1', {batchSize: 500}) YIELD total

    CALL () { MATCH (n) RETURN n }
    CALL (n) { SET n.x = 1 } IN TRANSACTIONS OF 500 ROWS ON ERROR CONTINUE REPORT STATUS AS `@s`
    ...                                             gathers the rows of `@s` to what is yielded

So batches run one after another, also where ``parallel`` is asked for, and are entries of the log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from rayft.graph.cypher.apoc.support.definition import Namespace, failure
from rayft.graph.cypher.apoc.texts import camel_case
from rayft.graph.cypher.expressions.expressions import compile_expression
from rayft.graph.cypher.literals import quoted_name
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.procedures.procedures import Call
from rayft.graph.cypher.runtime.evaluation import Context, Scope
from rayft.graph.cypher.runtime.value_arithmetic import LIST_ELEMENTS_MAX
from rayft.graph.cypher.syntax import (
    CallProcedure,
    CallSubquery,
    Clause,
    Finish,
    InTransactions,
    Literal,
    Mode,
    Parameter,
    Query,
    Return,
    SingleQuery,
    Variable,
)
from rayft.graph.cypher.temporal.field_names import field_names
from rayft.graph.errors import CypherError

__all__ = [
    "PERIODIC",
    "STATISTICS",
    "SUMMARIES",
    "Unfolded",
    "periodic_call",
    "statistics_of_batches",
    "unfold",
]

PERIODIC = Namespace()
# What the last part of such a statement calls, which nobody else can name.
SUMMARIES = Namespace()
ITERATE, COMMIT = "apoc.periodic.iterate", "apoc.periodic.commit"
ITERATE_OF_MEMGRAPH, DELETE = "periodic.iterate", "periodic.delete"
# The parameter with what the batches have changed, for the last part of the statement.
STATISTICS: Final = "@statistics"
_UPDATES: Final = "@updates"
_SIZE = 10_000
_ROUNDS_MAX = LIST_ELEMENTS_MAX


@dataclass(frozen=True, slots=True)
class Unfolded:
    """``until_zero``: the column of the batches that ends them with a 0."""

    query: Query
    parameters: dict[str, Any]
    until_zero: str | None = None


def periodic_call(statement: Any) -> CallProcedure | None:
    """The call at the beginning of a statement that commits in batches, if there is one."""
    if isinstance(statement, Query) and len(statement.parts) == 1:
        first = statement.parts[0].clauses[0]
        if isinstance(first, CallProcedure) and first.name in PERIODIC.procedures:
            return first
    return None


def unfold(statement: Query, context: Context) -> Unfolded:
    """The statement that a call means, with its parameters.

    Raises:
        GraphError: one of the statements in it is wrong.
    """
    (part,) = statement.parts
    call, *rest = part.clauses
    assert isinstance(call, CallProcedure), "asked only where there is such a call"
    scope = Scope({})
    given = [compile_expression(a, scope).value(context) for a in call.arguments or ()]
    make = _MAKERS[call.name]
    try:
        clauses, parameters, until_zero = make(*given)
    except CypherError as error:
        raise failure(f"Failed to invoke procedure `{call.name}`: {error}") from error
    columns = PERIODIC.procedures[call.name].columns
    yields = call.yields if call.yields is not None else tuple((name, name) for name in columns)
    summary = f"@{call.name}"
    arguments = (Variable("@found"), Parameter(STATISTICS))
    told = replace(call, name=summary, arguments=arguments, yields=yields, all_columns=False)
    items = ", ".join(f"`{variable}`" for _, variable in yields)
    if not rest:  # the call alone returns what it yields
        rest = list(_clauses(f"RETURN {items}"))
    elif items:  # RETURN * gives no more than that
        rest = [*_clauses(f"WITH {items} RETURN 1 AS x")[:1], *rest]
    parts = (SingleQuery((*clauses, told, *rest)),)
    query = Query(parts, (), statement.mode)
    return Unfolded(query, {**context.parameters, **parameters, STATISTICS: {}}, until_zero)


def _clauses(text: str) -> tuple[Clause, ...]:
    statement = parse(text)
    if not isinstance(statement, Query) or statement.mode is not Mode.RUN:
        raise failure("A statement that reads or writes data is needed.")
    return statement.parts[0].clauses


def _query(text: Any) -> Query:
    if not isinstance(text, str):
        raise failure("A statement must be a string.")
    statement = parse(text)
    if not isinstance(statement, Query) or statement.mode is not Mode.RUN:
        raise failure("A statement that reads or writes data is needed.")
    return statement


_Made = tuple[tuple[Clause, ...], Mapping[str, Any], str | None]


def _iterate(outer: Any, action: Any, config: Any = None) -> _Made:
    given = config or {}
    size = given.get("batchSize", given.get("batch_size", _SIZE))  # the latter is Memgraph's
    if type(size) is not int or size < 1:
        raise failure("batchSize parameter must be > 0")
    source = _query(outer)
    names = _columns(source)
    body = _with_variables(_without_rows(_query(action)), frozenset(names))
    batches = InTransactions(Literal(size), None, "continue", "@s")
    imports = tuple(Variable(name) for name in names)
    gathered = _clauses(
        "WITH {} AS `@s` WITH `@s`.transactionId AS `@id`, `@s`.committed AS `@ok`,"
        " `@s`.errorMessage AS `@message`, count(*) AS `@rows`"
        " WITH collect([`@ok`, `@message`, `@rows`]) AS `@found` RETURN 1 AS x"
    )[1:-1]
    clauses = (
        CallSubquery(_aliased(source), ()),
        CallSubquery(body, imports, transactions=batches),
        *gathered,
    )
    return clauses, given.get("params") or {}, None


def _delete(config: Any) -> _Made:
    given = [config.get(key) or [] for key in ("labels", "edge_types")]
    labels, types = (
        "|".join(map(quoted_name, [names] if isinstance(names, str) else names)) for names in given
    )
    found = [f"MATCH ()-[x:{types}]->() RETURN x"] if types else []
    if labels or not types:
        found.append(f"MATCH (x{':' if labels else ''}{labels}) RETURN x")
    return _iterate(" UNION ALL ".join(found), "DETACH DELETE x", config)


def _commit(text: Any, parameters: Any = None) -> _Made:
    if "limit" not in str(text).lower():
        raise failure("the statement sent to apoc.periodic.commit must contain a `limit`")
    body = _query(text)
    (column,) = _columns(body)[:1] or ("",)
    if not column:
        raise failure("the statement sent to apoc.periodic.commit must return a number")
    batches = InTransactions(Literal(1), None, "fail")
    rounds = _clauses(f"UNWIND range(1, {_ROUNDS_MAX}) AS `@round` RETURN 1 AS x")[0]
    gathered = _clauses(
        f"WITH 0 AS `{_UPDATES}` WITH collect(`{_UPDATES}`) AS `@found` RETURN 1 AS x"
    )[1:-1]
    named = _aliased(body, (_UPDATES,))
    clauses = (rounds, CallSubquery(named, (), transactions=batches), *gathered)
    return clauses, parameters or {}, _UPDATES


_MAKERS: Final[Mapping[str, Callable[..., _Made]]] = {
    ITERATE: _iterate,
    ITERATE_OF_MEMGRAPH: _iterate,
    COMMIT: _commit,
    DELETE: _delete,
}


def _columns(query: Query) -> tuple[str, ...]:
    last = query.parts[0].clauses[-1]
    if not isinstance(last, Return):
        return ()
    if last.projection.star:
        raise failure("The first statement must name what it returns: RETURN * is not possible.")
    return tuple(item.name for item in last.projection.items)


def _aliased(query: Query, names: tuple[str, ...] = ()) -> Query:
    """The query with its columns named, as a subquery must have them."""
    parts = []
    for part in query.parts:
        *others, last = part.clauses
        if isinstance(last, Return):
            items = [replace(item, aliased=True) for item in last.projection.items]
            if names:
                items = [replace(items[0], name=names[0])]
            last = replace(last, projection=replace(last.projection, items=tuple(items)))
        parts.append(SingleQuery((*others, last)))
    return replace(query, parts=tuple(parts))


def _without_rows(query: Query) -> Query:
    """The query for what it does alone."""
    parts = []
    for part in query.parts:
        *others, last = part.clauses
        ending = Finish(position=last.position) if isinstance(last, Return) else last
        parts.append(SingleQuery((*others, ending)))
    return replace(query, parts=tuple(parts))


def _with_variables(tree: Any, names: frozenset[str]) -> Any:
    """The tree with variables for parameters of these names: a statement may use either."""
    if isinstance(tree, Parameter) and tree.name in names:
        return Variable(tree.name, position=tree.position)
    if isinstance(tree, tuple):
        return tuple(_with_variables(item, names) for item in tree)
    changes = {}
    for name in field_names(type(tree)) or ():
        value = getattr(tree, name)
        changed = _with_variables(value, names)
        if changed is not value:
            changes[name] = changed
    return replace(tree, **changes) if changes else tree


# ----------------------------------------------------------------------------- what is told

_COUNTED = (
    *("nodes_created", "nodes_deleted", "relationships_created", "relationships_deleted"),
    *("properties_set", "labels_added", "labels_removed"),
)


def statistics_of_batches(counts: Mapping[str, int]) -> dict[str, int]:
    """What all batches have changed, as ``updateStatistics`` shows it."""
    return {camel_case(name): counts[name] for name in _COUNTED}


_ITERATED = (
    "(batches :: INTEGER, total :: INTEGER, timeTaken :: INTEGER, committedOperations :: INTEGER, "
    "failedOperations :: INTEGER, failedBatches :: INTEGER, retries :: INTEGER, "
    "errorMessages :: MAP, batch :: MAP, operations :: MAP, wasTerminated :: BOOLEAN, "
    "failedParams :: MAP, updateStatistics :: MAP)"
)
_ITERATED_OF_MEMGRAPH = "(success :: BOOLEAN, number_of_executed_batches :: INTEGER)"
_COMMITTED = (
    "(updates :: INTEGER, executions :: INTEGER, runtime :: INTEGER, batches :: INTEGER, "
    "failedBatches :: INTEGER, batchErrors :: MAP, failedCommits :: INTEGER, "
    "commitErrors :: MAP, wasTerminated :: BOOLEAN)"
)


def _first_only(call: Call, *arguments: Any) -> Iterator[Any]:
    raise failure(
        "apoc.periodic.iterate and apoc.periodic.commit commit as they go, so they must be the"
        " first clause of a statement: CALL apoc.periodic.iterate(...) YIELD ..."
    )


PERIODIC.procedure(
    f"{ITERATE}(cypherIterate :: STRING, cypherAction :: STRING, config :: MAP) :: {_ITERATED}",
    "Runs the second statement for each row of the first and commits after each batch of rows: "
    "{batchSize: 10000, params: {}}.",
    writes=True,
)(_first_only)
PERIODIC.procedure(
    f"{COMMIT}(statement :: STRING, params = {{}} :: MAP) :: {_COMMITTED}",
    "Runs a statement, which has a LIMIT, and commits it until it returns 0.",
    writes=True,
)(_first_only)


@SUMMARIES.procedure(f"@{ITERATE}(found :: LIST<ANY>, statistics :: MAP) :: {_ITERATED}", "")
def iterated(call: Call, found: Any, statistics: Any) -> Iterator[Any]:
    total = sum(rows for _, _, rows in found)
    failed = [(message, rows) for ok, message, rows in found if not ok]
    lost = sum(rows for _, rows in failed)
    errors: dict[str, int] = {}
    for message, _ in failed:
        errors[message] = errors.get(message, 0) + 1
    batches = max(len(found), 1)
    batch = _tally(batches, len(failed), errors)
    yield (
        *(batches, total, 0, total - lost, lost, len(failed), 0, errors, batch),
        *(_tally(total, lost, errors), False, {}, statistics),
    )


PERIODIC.procedure(
    f"{ITERATE_OF_MEMGRAPH}(input_query :: STRING, running_query :: STRING, config :: MAP) :: "
    f"{_ITERATED_OF_MEMGRAPH}",
    "Runs the second statement for each row of the first and commits after each batch of rows: "
    "{batch_size: 10000}.",
    writes=True,
)(_first_only)


@SUMMARIES.procedure(
    f"@{ITERATE_OF_MEMGRAPH}(found :: LIST<ANY>, statistics :: MAP) :: {_ITERATED_OF_MEMGRAPH}", ""
)
def iterated_of_memgraph(call: Call, found: Any, statistics: Any) -> Iterator[Any]:
    committed = sum(1 for ok, _, _ in found if ok)
    yield committed == len(found), committed


_DELETED = (
    f"{_ITERATED_OF_MEMGRAPH[:-1]}, number_of_deleted_nodes :: INTEGER, "
    "number_of_deleted_relationships :: INTEGER)"
)
PERIODIC.procedure(
    f"{DELETE}(config :: MAP) :: {_DELETED}",
    "Deletes nodes with some labels, relationships of some types, or everything, and commits after "
    "each batch: {labels: ['Old'], edge_types: ['OLD'], batch_size: 10000}.",
    writes=True,
)(_first_only)


@SUMMARIES.procedure(f"@{DELETE}(found :: LIST<ANY>, statistics :: MAP) :: {_DELETED}", "")
def deleted(call: Call, found: Any, statistics: Any) -> Iterator[Any]:
    (batches,) = iterated_of_memgraph(call, found, statistics)
    yield *batches, statistics["nodesDeleted"], statistics["relationshipsDeleted"]


def _tally(total: int, failed: int, errors: dict[str, int]) -> dict[str, Any]:
    return {"total": total, "committed": total - failed, "failed": failed, "errors": errors}


@SUMMARIES.procedure(f"@{COMMIT}(found :: LIST<ANY>, statistics :: MAP) :: {_COMMITTED}", "")
def committed(call: Call, found: Any, statistics: Any) -> Iterator[Any]:
    executions = sum(1 for each in found if each)
    yield sum(found), executions, 0, len(found), 0, {}, 0, {}, False
