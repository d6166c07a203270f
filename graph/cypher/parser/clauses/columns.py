"""Expands ``RETURN *`` for rewrites that run before scopes are known.

The names follow from the text alone. The exception is a procedure with ``YIELD *``, whose columns
only the analysis knows.

For example, ``MATCH (b)-->(a) RETURN *`` becomes ``... RETURN a, b``. ``sequences.py`` needs these
names to rewrite NEXT and WHEN. ``given`` are always the variables in scope before the query.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.errors import CypherSyntaxError


def with_named_columns(query: s.Query, given: Iterable[str]) -> s.Query:
    """Replace each ``RETURN *`` of a query with an explicit list of columns.

    ``given`` are the input variables of each part of the query. Raises ``CypherSyntaxError`` if a
    RETURN would have no columns.
    """
    return replace(query, parts=tuple(_with_star_expanded(part, given) for part in query.parts))


def column_names(query: s.Query, given: Iterable[str]) -> list[str]:
    """The columns of a query, none if it has no RETURN."""
    last = query.parts[0].clauses[-1]
    if not isinstance(last, s.Return):
        return []
    return _column_names_of(last.projection, _variables(query.parts[0].clauses[:-1], given))


def _with_star_expanded(part: s.SingleQuery, given: Iterable[str]) -> s.SingleQuery:
    last = part.clauses[-1]
    if not isinstance(last, s.Return) or not last.projection.star:
        return part
    projection = last.projection
    explicit_names = {item.name for item in projection.items}
    names = [name for name in _variables(part.clauses[:-1], given) if name not in explicit_names]
    if not names and not explicit_names:
        raise CypherSyntaxError(
            "RETURN * is not allowed when there are no variables in scope",
            detail="NoVariablesInScope",
        )
    items = tuple(
        s.ProjectionItem(
            s.Variable(name, position=last.position), name, False, position=last.position
        )
        for name in sorted(names)
    )
    named = replace(projection, star=False, items=items + projection.items)
    return s.SingleQuery((*part.clauses[:-1], replace(last, projection=named)))


def _column_names_of(projection: s.Projection, before: Iterable[str]) -> list[str]:
    new = [item.name for item in projection.items]
    kept = sorted(name for name in before if name not in new) if projection.star else []
    return kept + new


def _variables(clauses: Iterable[s.Clause], given: Iterable[str]) -> dict[str, None]:
    """Return the variables in scope after ``clauses``, if ``given`` are in scope before them."""
    names = dict.fromkeys(given)
    for clause in clauses:
        if isinstance(clause, s.With):
            names = dict.fromkeys(_column_names_of(clause.projection, names))
        else:
            names.update(dict.fromkeys(_declared_variables(clause)))
    return names


def _declared_variables(clause: s.Clause) -> Iterator[str]:
    if isinstance(clause, (s.Match, s.Create)):
        for path in clause.patterns:
            yield from _path_variables(path)
    elif isinstance(clause, s.Merge):
        yield from _path_variables(clause.pattern)
    elif isinstance(clause, s.Unwind):
        yield clause.variable
    elif isinstance(clause, s.CallProcedure):
        if clause.all_columns:
            raise CypherSyntaxError(
                "YIELD * cannot be used here, in a query with NEXT, WHEN or a nested UNION. List "
                "the procedure's columns by name, as in CALL db.labels() YIELD label",
                detail="UnexpectedSyntax",
            )
        yield from (name for _, name in clause.yields or ())
    elif isinstance(clause, s.CallSubquery):
        yield from column_names(clause.query, ())
        if clause.transactions is not None and clause.transactions.status is not None:
            yield clause.transactions.status


def _path_variables(path: s.PathPattern) -> Iterator[str]:
    names = [path.variable, *(node.variable for node in path.nodes)]
    for step in path.relationships:
        if isinstance(step, s.QuantifiedPath):
            yield from _path_variables(step.path)
            continue
        names.append(step.variable)
        names.append(None if step.search is None else step.search.total)
    yield from (name for name in names if name is not None)
