"""Rewrites Cypher 25's NEXT and WHEN to WITH and subqueries.

::

    ... RETURN x, y NEXT second          ... WITH x, y second
    ... RETURN x NEXT a UNION b
        ... WITH x WITH collect([x]) AS table
        CALL (*) { UNWIND table AS row WITH row[0] AS x a UNION UNWIND table ... b } RETURN ...
    WHEN p THEN a WHEN q THEN b ELSE c
        WITH *, CASE WHEN p THEN 0 WHEN q THEN 1 ELSE 2 END AS branch
        CALL (*) { WITH * WHERE branch = 0 a UNION ALL WITH * WHERE branch = 1 b ... } RETURN ...

Each part of a UNION after NEXT gets all input rows; a branch of WHEN runs for one row at a time.
The predicates of WHEN are evaluated before any branch runs, so no branch sees what another one did.

The parser calls ``before_next`` and ``as_clauses`` for the two sides of a NEXT, and
``conditional_query`` for WHEN. ``given`` are always the columns that the previous query passes in,
and ``position`` is the text offset that errors in generated clauses point to.
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.parser.clauses.columns import with_named_columns
from rayft.graph.cypher.syntax.clauses import REPLACING
from rayft.graph.cypher.syntax.trees import aggregates

# Names of generated variables. The leading spaces keep them apart from the client's names. ``{}``
# is filled with an offset into the query text, so that nested queries get different names.
_BRANCH: Final = "  branch {}"  # the number of the branch that runs
_TABLE: Final = "  table {}"  # the rows before a UNION, each as a list
_ROW: Final = "  row"


def before_next(query: s.Query, given: Sequence[str], position: int) -> tuple[s.Clause, ...]:
    """Rewrite the query before NEXT to clauses, to which the next query can be appended.

    ``given``: the columns that the query starts with.
    """
    *clauses, last = as_clauses(with_named_columns(query, given), given, position)
    if isinstance(last, s.Return):
        return (
            *clauses,
            s.With(last.projection, None, "RETURN before NEXT", position=last.position),
        )
    if not isinstance(last, s.Finish):
        clauses.append(last)
    # A query without RETURN passes exactly one row without columns to the next query.
    # ``WITH count(*)`` gives that one row, and an empty WITH then drops its column.
    counted = _projection([(s.CountStar(position=position), _ROW)], position)
    ending = (s.With(each, None, position=position) for each in (counted, _projection([], 0)))
    return (*clauses, *ending)


def as_clauses(query: s.Query, given: Sequence[str], position: int) -> tuple[s.Clause, ...]:
    """Rewrite a query to clauses whose input has the columns ``given``."""
    if len(query.parts) == 1:
        return query.parts[0].clauses
    parts = [_aliased(part) for part in with_named_columns(query, given).parts]
    if not given:
        return _as_subquery(replace(query, parts=tuple(parts)), position)
    # Collect the input rows into one list, which each part of the UNION unwinds again.
    row = s.ListLiteral(tuple(s.Variable(name, position=position) for name in given))
    table_variable = s.Variable(_TABLE.format(position))
    table = _projection(
        [(s.FunctionCall("collect", (row,), position=position), table_variable.name)], position
    )
    columns = [(s.Index(s.Variable(_ROW), s.Literal(at)), name) for at, name in enumerate(given)]
    unpacked = (
        s.Unwind(table_variable, _ROW, position=position),
        s.With(_projection(columns, position), None, REPLACING, position=position),
    )
    union = replace(query, parts=tuple(s.SingleQuery(unpacked + part.clauses) for part in parts))
    return (s.With(table, None, position=position), *_as_subquery(union, position))


def _aliased(part: s.SingleQuery) -> s.SingleQuery:
    """Give each returned expression an alias, since the columns of a subquery need names."""
    *clauses, last = part.clauses
    if not isinstance(last, s.Return):
        return part
    items = tuple(replace(item, aliased=True) for item in last.projection.items)
    return s.SingleQuery(
        (*clauses, replace(last, projection=replace(last.projection, items=items)))
    )


def conditional_query(
    predicates: list[s.Expression], branches: list[s.Query], given: Sequence[str], position: int
) -> s.Query:
    """Rewrite a conditional query to run the first branch whose predicate is true.

    ``given`` are the columns of the query before NEXT, which every branch can read.
    """
    branches = [with_named_columns(branch, given) for branch in branches]
    numbers = [s.Literal(number, position=position) for number in range(len(branches) + 1)]
    cases = tuple(zip(predicates, numbers, strict=False))
    choice = s.Case(None, cases, numbers[len(predicates)], position=position)
    branch = s.Variable(_BRANCH.format(position), position=position)
    item = s.ProjectionItem(choice, branch.name, True, position=position)
    parts: list[s.SingleQuery] = []
    for number, query in zip(numbers, branches, strict=False):
        guard = s.With(_star(), s.Binary("=", branch, number, position=position), position=position)
        # An aggregation returns a row even for empty input. So a branch that aggregates becomes a
        # subquery, which runs only for the rows that pass the guard.
        needs_subquery = len(query.parts) > 1 or _aggregates(query.parts[0])
        inner = _as_subquery(query, position) if needs_subquery else query.parts[0].clauses
        parts.append(s.SingleQuery((guard, *inner)))
    union = s.Query(tuple(parts), (True,) * (len(parts) - 1))
    start = s.With(_star(item), None, position=position)
    return s.Query((s.SingleQuery((start, *_as_subquery(union, position))),), ())


def _aggregates(part: s.SingleQuery) -> bool:
    projections = (c.projection for c in part.clauses if isinstance(c, (s.Return, s.With)))
    items = (item.expression for projection in projections for item in projection.items)
    return any(map(aggregates, items))


def part_of(query: s.Query, given: Sequence[str], position: int) -> s.SingleQuery:
    """Turn a query into one part of a UNION. A query with its own UNION becomes a subquery."""
    if len(query.parts) == 1:
        return query.parts[0]
    return s.SingleQuery(_as_subquery(with_named_columns(query, given), position))


def _as_subquery(query: s.Query, position: int) -> tuple[s.Clause, ...]:
    """Wrap a query in ``CALL (*) { query }``, followed by a RETURN of its columns, if any.

    Inside, the columns are renamed, since their names may clash with outer variables.
    """
    last = query.parts[0].clauses[-1]
    if not isinstance(last, s.Return):
        return (s.CallSubquery(query, (), True, position=position),)
    inner = replace(query, parts=tuple(map(_with_private_columns, query.parts)))
    names = [item.name for item in last.projection.items]
    columns = [(s.Variable(f" {name}", position=position), name) for name in names]
    ending = s.Return(_projection(columns, position), position=position)
    return (s.CallSubquery(inner, (), True, position=position), ending)


def _with_private_columns(part: s.SingleQuery) -> s.SingleQuery:
    """Prefix a UNION part's column names with a space, so they cannot clash with variables."""
    *clauses, last = part.clauses
    if not isinstance(last, s.Return):
        return part  # the analysis refuses a UNION of which one part returns and another does not
    at = last.position
    columns = [(s.Variable(item.name), f" {item.name}") for item in last.projection.items]
    computed = s.With(last.projection, None, REPLACING, position=at)
    return s.SingleQuery((*clauses, computed, s.Return(_projection(columns, at), position=at)))


def _projection(columns: Sequence[tuple[s.Expression, str]], position: int) -> s.Projection:
    items = tuple(s.ProjectionItem(value, name, True, position=position) for value, name in columns)
    return s.Projection(items, False, False, (), None, None)


def _star(*items: s.ProjectionItem) -> s.Projection:
    """Build the projection ``*, items``."""
    return s.Projection(items, True, False, (), None, None)
