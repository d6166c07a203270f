"""Rewrites GROUP BY to a WITH that aggregates before the projection.

::

    RETURN a.x + 1 AS y, count(*) AS c GROUP BY a.x ORDER BY a.x
        WITH a.x AS key, count(*) AS c RETURN key + 1 AS y, c ORDER BY key

Cypher implicitly groups by the columns that do not aggregate. In the usual case, GROUP BY lists
exactly those columns, and no WITH is needed.

The parser calls ``without_group_by`` for each WITH or RETURN that has a GROUP BY.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from rayft.graph.cypher.syntax import Expression, Projection, ProjectionItem, Return, Variable, With
from rayft.graph.cypher.syntax.trees import aggregates, substitute, variables_in, walk

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


_INCOMPLETE: Final = "GROUP BY must name everything in the projection that does not aggregate"


class GroupBy(NamedTuple):
    """A parsed GROUP BY. ``at`` is the first token of its ``keys``, which are None for ALL."""

    at: int
    keys: list[Expression] | None


def without_group_by[Projecting: (With, Return)](
    parser: Parser, clause: Projecting, group_by: GroupBy
) -> tuple[With | None, Projecting]:
    """Rewrite a clause with GROUP BY. Return a WITH to insert before it (or None), and the clause.

    Raises ``CypherSyntaxError`` if a column is neither an aggregate nor computed from the keys.
    """
    projection = clause.projection
    items = clause.projection.items
    aggregate_items = tuple(
        replace(item, aliased=True) for item in items if aggregates(item.expression)
    )
    non_aggregates = {item.expression for item in items if not aggregates(item.expression)}
    keys = non_aggregates
    if group_by.keys is not None:
        keys = {_resolved_key(parser, key, items, group_by.at) for key in group_by.keys}
    if non_aggregates == keys or projection.star:
        # Implicit grouping suffices. Without any aggregate, grouping is the same as DISTINCT.
        projection = replace(projection, distinct=projection.distinct or not aggregate_items)
        if projection.star and group_by.keys is not None:
            names = frozenset(key.name for key in keys if isinstance(key, Variable))
            # The analysis checks the keys, because it knows which variables * includes.
            projection = replace(projection, keys=names)
        return None, replace(clause, projection=projection)
    columns = {key: _column(key, number) for number, key in enumerate(sorted(keys, key=repr))}
    grouping = tuple(ProjectionItem(key, column.name, True) for key, column in columns.items())
    grouping_clause = With(
        Projection(aggregate_items + grouping, False, not aggregate_items, (), None, None), None
    )
    columns |= {item.expression: Variable(item.name) for item in aggregate_items}
    return grouping_clause, _reading_columns(parser, clause, columns, group_by.at)


def _reading_columns[Projecting: (With, Return)](
    parser: Parser, clause: Projecting, columns: Mapping[Expression, Variable], at: int
) -> Projecting:
    """Rewrite a clause to read precomputed columns in place of their expressions."""
    projection = clause.projection
    column_names = {column.name for column in columns.values()}
    items = []
    for item in projection.items:
        rewritten = substitute(item.expression, columns)
        used = {part.name for part in walk(rewritten) if isinstance(part, Variable)}
        if (used & variables_in(rewritten)) - column_names:
            parser.error(_INCOMPLETE, at=at)
        items.append(replace(item, expression=rewritten, aliased=True))
    order = tuple(
        replace(sort, expression=substitute(sort.expression, columns))
        for sort in projection.order_by
    )
    clause = replace(clause, projection=replace(projection, items=tuple(items), order_by=order))
    if isinstance(clause, With) and clause.where is not None:
        return replace(clause, where=substitute(clause.where, columns))
    return clause


def _resolved_key(
    parser: Parser, key: Expression, items: tuple[ProjectionItem, ...], at: int
) -> Expression:
    """Resolve a key of GROUP BY, where an alias hides a variable of the same name."""
    aliases = {item.name: item.expression for item in items if item.aliased}
    resolved = aliases.get(key.name, key) if isinstance(key, Variable) else key
    if aggregates(resolved):
        parser.error("GROUP BY cannot group by an aggregating function", at=at)
    if resolved is key:
        for name in sorted(variables_in(key) & aliases.keys()):
            if aliases[name] != Variable(name):
                parser.error(
                    f"GROUP BY cannot compute with `{name}`, which is a column of this projection: "
                    "give the column another name",
                    at=at,
                )
    return resolved


def _column(key: Expression, number: int) -> Variable:
    """The column for a grouping key: a variable itself, or else a generated name."""
    return key if isinstance(key, Variable) else Variable(f" key {number}")
