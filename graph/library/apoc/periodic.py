"""``apoc.periodic.iterate`` and ``apoc.periodic.commit``: statements that commit in batches.

Such a call may stand anywhere among the clauses of a statement. ``with_call_pieces`` turns the call
into a separately executed piece of the statement (``rules/transaction_pieces.py``). For each row
that reaches the piece, ``unfold`` rewrites the call to the equivalent
``CALL { ... } IN TRANSACTIONS``, now that its arguments are known::

    CALL apoc.periodic.iterate('MATCH (n) RETURN n', 'SET n.x = 1', {batchSize: 500}) YIELD total

    CALL () { MATCH (n) RETURN n }
    CALL (n) { SET n.x = 1 } IN TRANSACTIONS OF 500 ROWS ON ERROR CONTINUE REPORT STATUS AS `@s`
    ...                                             gathers the rows of `@s` in one list

An action that uses APOC's ``$_count`` or ``$_batch`` gets one row for each batch instead, which
holds the batch's rows in a list (``_in_lists``).

A summary procedure computes the call's result columns from that list. Batches run one after
another, even if ``parallel`` is requested, and each is committed as a log entry.

Names that begin with ``@`` are generated variables and hidden procedures. The file follows the
three stages: ``with_call_pieces`` when the statement is prepared, ``unfold`` and its ``_REWRITERS``
when it runs, and the summary procedures under "results" at its end.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeGuard

from msgspec import Struct

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.cypher.runtime.value_arithmetic import LIST_ELEMENTS_MAX
from rayft.graph.cypher.syntax import (
    CallProcedure,
    CallSubquery,
    Clause,
    Expression,
    Finish,
    InTransactions,
    ListLiteral,
    Literal,
    Mode,
    Parameter,
    Projection,
    ProjectionItem,
    Query,
    Return,
    SingleQuery,
    Unwind,
    Variable,
    With,
)
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.cypher.syntax.trees import aggregates, all_nodes
from rayft.graph.cypher.syntax.variables import rewrite
from rayft.graph.errors import CypherError
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.apoc.support.statements import check_same_database

if TYPE_CHECKING:
    from rayft.graph.library.apoc import texts
else:
    texts = LazyModule("rayft.graph.library.apoc.texts")


PERIODIC = Namespace()
# The internal procedures that compute a periodic call's result columns. Clients cannot call them.
SUMMARIES = Namespace()
ITERATE = "apoc.periodic.iterate"
COMMIT = "apoc.periodic.commit"
ITERATE_OF_MEMGRAPH = "periodic.iterate"
DELETE = "periodic.delete"
# The name prefixes of the hidden columns that hold a periodic call's arguments and outcome.
_ARGUMENTS = "@arguments"
_OUTCOME = "@outcome"
_UPDATES: Final = "@updates"
# The parameters that APOC gives to each batch, and the variables that stand for them.
_BATCH_VARIABLES: Final = {"_count": "@count", "_batch": "@batch"}
_BATCH: Final = Parameter("_batch")
_BATCH_MODES: Final = ("BATCH", "SINGLE", "BATCH_SINGLE")
_DEFAULT_BATCH_SIZE = 10_000
_ROUNDS_MAX = LIST_ELEMENTS_MAX


class Unfolded(Struct, frozen=True):
    """The batched query that an ``apoc.periodic`` call expands to.

    If ``until_zero`` names a column, batches repeat until one returns 0 in that column.
    """

    query: Query
    parameters: dict[str, Any]
    until_zero: str | None = None


class StatementReader(NamedTuple):
    """The engine's settings for parsing and analysing the statements in a periodic call."""

    columns_of: Callable[[Query], tuple[str, ...]]  # returns the column names of a query
    memgraph: bool  # whether the statements have Memgraph's semantics
    context: Context  # of the statement that makes the call

    def query(self, text: Any) -> Query:
        """Parse a statement that the call was given."""
        query = _query(text, self.memgraph)
        check_same_database(self.context, text)
        return query


def _is_periodic(clause: Clause) -> TypeGuard[CallProcedure]:
    return isinstance(clause, CallProcedure) and clause.name in PERIODIC.procedures


def has_periodic_call(statement: Any) -> bool:
    """Whether one of the outermost clauses of a statement is a call that commits in batches."""
    single = isinstance(statement, Query) and len(statement.parts) == 1
    return single and any(map(_is_periodic, statement.parts[0].clauses))


def with_call_pieces(statement: Query) -> Query:
    """Replace each ``apoc.periodic`` call in a statement by three clauses.

    The first computes a list of the procedure's name and arguments. The second is a subquery in
    transactions that is planned but never run: ``BatchedStatement`` puts the outcome of the batches
    in its place. The third calls the summary procedure with that outcome.
    """
    (part,) = statement.parts
    clauses: list[Clause] = []
    for number, call in enumerate(part.clauses):
        if not _is_periodic(call):
            clauses.append(call)
            continue
        procedure = PERIODIC.procedures[call.name]
        given = call.arguments
        if given is None:
            given = tuple(Parameter(name) for name, _ in procedure.required)
        arguments = f"{_ARGUMENTS}{number}"
        outcome = f"{_OUTCOME}{number}"
        listed = _projection(ListLiteral((Literal(call.name), *given)), arguments)
        body = SingleQuery((Return(_projection(Variable(arguments), outcome)),))
        each_row = InTransactions(Literal(1), None, "fail")
        yields = call.yields or tuple((name, name) for name in procedure.columns)
        clauses += (
            With(replace(listed, star=True), None),
            CallSubquery(
                Query((body,), (), Mode.RUN), (Variable(arguments),), transactions=each_row
            ),
            replace(call, name=f"@{call.name}", arguments=(Variable(outcome),), yields=yields),
        )
        if len(part.clauses) == 1:  # a standalone CALL implicitly returns its columns
            items = tuple(ProjectionItem(Variable(name), name, True) for _, name in yields)
            clauses.append(Return(Projection(items, False, False, (), None, None)))
    return replace(statement, parts=(SingleQuery(tuple(clauses)),))


def _projection(value: Expression, name: str) -> Projection:
    return Projection((ProjectionItem(value, name, True),), False, False, (), None, None)


def call_columns(piece: tuple[Clause, ...]) -> tuple[str, str] | None:
    """Recognise the placeholder subquery that ``with_call_pieces`` made for a periodic call.

    Returns the names of its arguments column and outcome column, or None for other clauses.
    """
    if len(piece) == 1 and isinstance(piece[0], CallSubquery) and piece[0].imports:
        name = piece[0].imports[0].name
        if name.startswith(_ARGUMENTS):
            return name, _OUTCOME + name.removeprefix(_ARGUMENTS)
    return None


def unfold(call: Sequence[Any], reader: StatementReader) -> Unfolded:
    """Expand a periodic call into a ``CALL { ... } IN TRANSACTIONS`` query.

    The query returns one list of batch outcomes, from which the call's columns are computed.

    Args:
        call: the name of the procedure, then its arguments.

    Raises:
        GraphError: one of the statements in it is wrong.
    """
    name, *arguments = call
    try:
        clauses, parameters, until_zero = _REWRITERS[name](reader, *arguments)
    except CypherError as error:
        raise failure(f"Failed to invoke procedure `{name}`: {error}") from error
    part = SingleQuery((*clauses, Return(_projection(Variable("@found"), "found"))))
    # The given statements have become subqueries, whose options count only at the top.
    given = [clause.query for clause in clauses if isinstance(clause, CallSubquery)]
    query = Query(
        (part,),
        (),
        version=max(one.version for one in given),
        is_optimized=all(one.is_optimized for one in given),
    )
    return Unfolded(query, dict(parameters), until_zero)


def _clauses(text: str) -> tuple[Clause, ...]:
    """Parse clauses that need not make a whole query."""
    return _query(f"{text} RETURN 1 AS x").parts[0].clauses[:-1]


def _checked_map(value: Any, name: str) -> Mapping[str, Any]:
    if value is not None and not isinstance(value, dict):
        raise failure(f"`{name}` must be a Map.")
    return value or {}


def _query(text: Any, memgraph: bool = False) -> Query:
    if not isinstance(text, str):
        raise failure("A statement must be a string.")
    statement = parse(text, memgraph=memgraph)
    if not isinstance(statement, Query) or statement.mode is not Mode.RUN:
        raise failure("The statement must be a query that reads or writes data.")
    return statement


# The result of a rewriter: the clauses, their parameters, and ``Unfolded.until_zero``.
_Rewritten = tuple[tuple[Clause, ...], Mapping[str, Any], str | None]


def _rewrite_iterate(
    reader: StatementReader, outer: Any, action: Any, config: Any = None
) -> _Rewritten:
    """Build the clauses that run the statement ``action`` for the rows of ``outer``, in batches.

    They end with the list ``@found``, which has [was committed, error message, rows] for each
    batch.
    """
    settings = _checked_map(config, "config")
    size = settings.get(
        "batchSize", settings.get("batch_size", _DEFAULT_BATCH_SIZE)
    )  # Memgraph says batch_size
    if type(size) is not int or size < 1:
        raise failure("batchSize parameter must be > 0")
    source = reader.query(outer)
    column_names = reader.columns_of(source)
    default_mode = "SINGLE" if settings.get("iterateList") is False else "BATCH"
    mode = str(settings.get("batchMode", default_mode)).upper()
    if mode not in _BATCH_MODES:
        raise failure(f"batchMode must be one of {', '.join(_BATCH_MODES)}.")
    body = _without_rows(reader.query(action))
    nodes = list(all_nodes(body))
    # An action with ``UNWIND $_batch`` loops over the rows itself, so it runs once per batch.
    if mode == "BATCH" and any(isinstance(n, Unwind) and n.source == _BATCH for n in nodes):
        mode = "BATCH_SINGLE"
    used_parameters = {node.name for node in nodes if isinstance(node, Parameter)}
    body = _with_variables(
        body, {name: name for name in column_names if mode != "BATCH_SINGLE"} | _BATCH_VARIABLES
    )
    batched: tuple[Clause, ...]
    if mode == "BATCH_SINGLE" or used_parameters & _BATCH_VARIABLES.keys():
        batched = _in_lists(body, column_names, size, mode)
        row_count = "sum(size(`@rows`))"
    else:
        batches = InTransactions(Literal(size), None, "continue", "@s")
        batched = (CallSubquery(body, tuple(map(Variable, column_names)), transactions=batches),)
        row_count = "count(*)"
    gathered = _clauses(
        "WITH `@s`.transactionId AS `@id`, `@s`.committed AS `@ok`,"
        f" `@s`.errorMessage AS `@message`, {row_count} AS `@size`"
        " WITH collect([`@ok`, `@message`, `@size`]) AS `@found`"
    )
    clauses = (CallSubquery(_aliased(source), ()), *batched, *gathered)
    return clauses, _checked_map(settings.get("params"), "params"), None


def _in_lists(body: Query, names: Sequence[str], size: int, mode: str) -> tuple[Clause, ...]:
    """Clauses that cut the rows into lists of maps, and run an action in a transaction for each.

    ``$_count`` is the number of rows before the batch, or in the mode SINGLE before the row. In the
    mode BATCH_SINGLE the action runs once for the batch, and otherwise once for each of its rows.
    """
    quoted = [quoted_name(name) for name in names]
    lists = _clauses(
        f"WITH collect({{{', '.join(f'{name}: {name}' for name in quoted)}}}) AS `@all`"
        f" UNWIND range(0, size(`@all`) - 1, {size}) AS `@first`"
        f" WITH `@first`, `@all`[`@first`..`@first` + {size}] AS `@rows`"
    )
    is_once = mode == "BATCH_SINGLE"
    columns = "" if is_once else "".join(f", `@rows`[`@at`].{name} AS {name}" for name in quoted)
    each_row = _clauses(
        f"UNWIND range(0, {'0' if is_once else 'size(`@rows`) - 1'}) AS `@at`"
        f" WITH `@first` + {'`@at`' if mode == 'SINGLE' else '0'} AS `@count`,"
        f" `@rows` AS `@batch`{columns}"
    )
    imports = tuple(map(Variable, (*_BATCH_VARIABLES.values(), *(() if is_once else names))))
    batch = Query(
        (SingleQuery((*each_row, CallSubquery(body, imports))),),
        (),
        version=body.version,
        is_optimized=body.is_optimized,
    )
    each_list = InTransactions(Literal(1), None, "continue", "@s")
    return *lists, CallSubquery(
        batch, (Variable("@first"), Variable("@rows")), transactions=each_list
    )


def _rewrite_delete(reader: StatementReader, config: Any) -> _Rewritten:
    """Rewrite Memgraph's ``periodic.delete`` as an iteration that deletes what it matches."""
    given = [_checked_map(config, "config").get(key) or [] for key in ("labels", "edge_types")]
    labels, types = (
        "|".join(map(quoted_name, [names] if isinstance(names, str) else names)) for names in given
    )
    matches = [f"MATCH ()-[x:{types}]->() RETURN x"] if types else []
    if labels or not types:
        matches.append(f"MATCH (x{':' if labels else ''}{labels}) RETURN x")
    return _rewrite_iterate(reader, " UNION ALL ".join(matches), "DETACH DELETE x", config)


def _rewrite_commit(reader: StatementReader, text: Any, parameters: Any = None) -> _Rewritten:
    """Build the clauses that run a statement again and again, each time in a new transaction.

    They end with the list ``@found``, which has the number that each run returned.
    """
    if "limit" not in str(text).lower():
        raise failure("the statement sent to apoc.periodic.commit must contain a `limit`")
    body = reader.query(text)
    last = body.parts[0].clauses[-1]
    if not isinstance(last, Return) or last.projection.star:
        raise failure("the statement sent to apoc.periodic.commit must return a number")
    batches = InTransactions(Literal(1), None, "fail")
    rounds = _clauses(f"UNWIND range(1, {_ROUNDS_MAX}) AS `@round`")
    # The first WITH only makes the text complete, and is dropped.
    gathered = _clauses(f"WITH 0 AS `{_UPDATES}` WITH collect(`{_UPDATES}`) AS `@found`")[1:]
    named = _aliased(body, (_UPDATES,))
    clauses = (*rounds, CallSubquery(named, (), transactions=batches), *gathered)
    return clauses, _checked_map(parameters, "params"), _UPDATES


_REWRITERS: Final[Mapping[str, Callable[..., _Rewritten]]] = {
    ITERATE: _rewrite_iterate,
    ITERATE_OF_MEMGRAPH: _rewrite_iterate,
    COMMIT: _rewrite_commit,
    DELETE: _rewrite_delete,
}


def _aliased(query: Query, names: tuple[str, ...] = ()) -> Query:
    """Give an alias to each column of a query, as a subquery requires."""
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
    """Replace a query's final RETURN with FINISH, so that it writes but returns no rows."""
    parts = []
    for part in query.parts:
        *others, last = part.clauses
        ending = _evaluated(last) if isinstance(last, Return) else (last,)
        parts.append(SingleQuery((*others, *ending)))
    return replace(query, parts=tuple(parts))


def _evaluated(clause: Return) -> tuple[Clause, ...]:
    """Clauses that compute what a RETURN computes for each row, since that may fail the batch."""
    finish = Finish(position=clause.position)
    items = tuple(
        ProjectionItem(item.expression, f"@returned{number}", True)
        for number, item in enumerate(clause.projection.items)
        if not isinstance(item.expression, Variable | Literal) and not aggregates(item.expression)
    )
    projection = Projection(items, False, False, (), None, None)
    return (With(projection, None, position=clause.position), finish) if items else (finish,)


def _with_variables(query: Query, names: Mapping[str, str]) -> Query:
    """Replace each parameter in ``names`` by its variable. APOC accepts a column in both forms."""

    def variable(node: object) -> Variable | None:
        if isinstance(node, Parameter) and node.name in names:
            return Variable(names[node.name], position=node.position)
        return None

    return rewrite(query, variable)


# ----------------------------------------------------------------------------- results

_COUNTED = (
    "nodes_created",
    "nodes_deleted",
    "relationships_created",
    "relationships_deleted",
    "properties_set",
    "labels_added",
    "labels_removed",
)


def statistics_of_batches(counts: Mapping[str, int]) -> dict[str, int]:
    """The change counts of all batches, in the form of ``updateStatistics``."""
    return {texts.camel_case(name): counts[name] for name in _COUNTED}


_ITERATED_OF_MEMGRAPH = "(success :: BOOLEAN, number_of_executed_batches :: INTEGER)"
_Summary = Callable[[Call, Any], Iterator[Any]]


def _outermost_only(call: Call, *arguments: Any) -> Iterator[Any]:
    """Refuse a periodic call that ``with_call_pieces`` did not replace, because it is nested."""
    raise failure(
        "Periodic procedures commit as they go, so they cannot be called in a subquery, in a UNION,"
        " or in a statement that is a string. Call them in the outermost query."
    )


def _declare_periodic(signature: str, text: str) -> Callable[[_Summary], _Summary]:
    """Declare a periodic procedure. The decorated function computes its columns."""
    PERIODIC.procedure(signature, text, writes=True)(_outermost_only)
    name = signature.partition("(")[0]
    columns = signature.partition(") :: ")[2]
    return SUMMARIES.procedure(f"@{name}(outcome :: LIST<ANY>) :: {columns}", "")


@_declare_periodic(
    f"{ITERATE}(cypherIterate :: STRING, cypherAction :: STRING, config :: MAP) :: "
    "(batches :: INTEGER, total :: INTEGER, timeTaken :: INTEGER, committedOperations :: INTEGER, "
    "failedOperations :: INTEGER, failedBatches :: INTEGER, retries :: INTEGER, "
    "errorMessages :: MAP, batch :: MAP, operations :: MAP, wasTerminated :: BOOLEAN, "
    "failedParams :: MAP, updateStatistics :: MAP)",
    "Runs the second statement for each row of the first and commits after each batch of rows: "
    "{batchSize: 10000, params: {}}.",
)
def iterated(call: Call, outcome: Any) -> Iterator[Any]:
    batch_outcomes, statistics = outcome
    total = sum(rows for _, _, rows in batch_outcomes)
    failed = [(message, rows) for ok, message, rows in batch_outcomes if not ok]
    failed_rows = sum(rows for _, rows in failed)
    errors = dict(Counter(message for message, _ in failed))
    batches = max(len(batch_outcomes), 1)
    batch = _tally(batches, len(failed), errors)
    yield (
        batches,
        total,
        0,
        total - failed_rows,
        failed_rows,
        len(failed),
        0,
        errors,
        batch,
        _tally(total, failed_rows, errors),
        False,
        {},
        statistics,
    )


@_declare_periodic(
    f"{COMMIT}(statement :: STRING, params = {{}} :: MAP) :: "
    "(updates :: INTEGER, executions :: INTEGER, runtime :: INTEGER, batches :: INTEGER, "
    "failedBatches :: INTEGER, batchErrors :: MAP, failedCommits :: INTEGER, "
    "commitErrors :: MAP, wasTerminated :: BOOLEAN)",
    "Runs a statement, which has a LIMIT, and commits it until it returns 0.",
)
def committed(call: Call, outcome: Any) -> Iterator[Any]:
    update_counts, _ = outcome
    executions = sum(1 for each in update_counts if each)
    yield sum(update_counts), executions, 0, len(update_counts), 0, {}, 0, {}, False


@_declare_periodic(
    f"{ITERATE_OF_MEMGRAPH}(input_query :: STRING, running_query :: STRING, config :: MAP) :: "
    f"{_ITERATED_OF_MEMGRAPH}",
    "Runs the second statement for each row of the first and commits after each batch of rows: "
    "{batch_size: 10000}.",
)
def iterated_of_memgraph(call: Call, outcome: Any) -> Iterator[Any]:
    batch_outcomes, _ = outcome
    committed = sum(1 for ok, _, _ in batch_outcomes if ok)
    yield committed == len(batch_outcomes), committed


@_declare_periodic(
    f"{DELETE}(config :: MAP) :: {_ITERATED_OF_MEMGRAPH[:-1]}, "
    "number_of_deleted_nodes :: INTEGER, number_of_deleted_relationships :: INTEGER)",
    "Deletes nodes with some labels, relationships of some types, or everything, and commits after "
    "each batch: {labels: ['Old'], edge_types: ['OLD'], batch_size: 10000}.",
)
def deleted(call: Call, outcome: Any) -> Iterator[Any]:
    _, statistics = outcome
    (batches,) = iterated_of_memgraph(call, outcome)
    yield *batches, statistics["nodesDeleted"], statistics["relationshipsDeleted"]


def _tally(total: int, failed: int, errors: dict[str, int]) -> dict[str, Any]:
    return {"total": total, "committed": total - failed, "failed": failed, "errors": errors}
