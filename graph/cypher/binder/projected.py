"""Decides which expressions in the ORDER BY and WHERE of a projection mean one of its columns.

A whole sort key or predicate that is written like an item means that item's column. So does a part
of one, unless it reads a name that the projection has given a new meaning::

    WITH size(l) AS total, tail(l) AS l WHERE size(l) > 0       reads the new l, as in Neo4j

A part that cannot be computed from the new variables still means its column: an aggregate, or an
expression with a variable that DISTINCT or an aggregation has dropped.
"""

from __future__ import annotations

from collections.abc import Mapping

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.binder.expressions import ExpressionBinder
from rayft.graph.cypher.syntax.kinds import ENTITIES, MAP
from rayft.graph.cypher.syntax.trees import aggregates
from rayft.graph.cypher.syntax.variables import all_of, descendants, free_variables

__all__ = ["ProjectedColumns"]

_WITH_KEYS = ("MAP", "NODE", "RELATIONSHIP")
_WITH_FIELDS = ("DATE", "LOCAL DATETIME", "LOCAL TIME", "ZONED DATETIME", "ZONED TIME")
_WITH_MEMBERS = (*_WITH_KEYS, *_WITH_FIELDS, "DURATION", "POINT")


class ProjectedColumns:
    """The items of a projection as they are written.

    All mappings lead from names to identities. The ``binder`` has the current scope, which
    changes inside a comprehension.
    """

    def __init__(
        self,
        shape: s.Projection,
        before: Mapping[str, str],
        columns: Mapping[str, str],
        imported: Mapping[str, str],
        binder: ExpressionBinder,
    ) -> None:
        self._shape, self._before, self._columns = shape, before, columns
        self._imported, self._binder = imported, binder
        # The name of a column always means that column, whichever item has a variable of that name.
        self._items = {
            item.expression: columns[item.name]
            for item in shape.items
            if not (type(item.expression) is s.Variable and item.expression.name in columns)
        }
        self._classes = {*map(type, self._items)}

    def of_whole(self, written: s.Expression) -> s.Variable | None:
        """The column that a whole sort key or predicate means, if any."""
        identity = self._items.get(written) if type(written) in self._classes else None
        return None if identity is None else s.Variable(identity)

    def of_part(self, written: s.Expression) -> s.Expression | None:
        """The bound form of a part of a sort key or predicate, if it reads a column."""
        if (column := self.of_whole(written)) is None:
            return None
        names, before, scope = free_variables(written), self._before, self._binder.scope
        changed = [name for name in names if scope.get(name) != before.get(name)]
        if not changed or aggregates(written):
            return column
        if any(scope.get(name) != self._columns.get(name) for name in changed):
            return None  # a comprehension hides the name
        dropped = (names & before.keys()).difference(self._columns, self._imported)
        if dropped and self._merges_rows():
            return column
        return self._or_column(written, sorted(before.keys() & changed), column)

    def _merges_rows(self) -> bool:
        return self._shape.distinct or any(map(aggregates, self._items))

    def _or_column(
        self, written: s.Expression, names: list[str], column: s.Variable
    ) -> s.Case | None:
        """Bind a part that reads members of ``names``, whose new values may have none.

        An example is the ``n.name`` in ``RETURN n.name AS n ORDER BY toLower(n.name)``. Released
        versions read the column there. That stays so where the alternative is a type error.
        """
        binder, tests = self._binder, []
        types = binder.variables.types
        for name in names:
            new, was_entity = self._columns[name], types[self._before[name]] in ENTITIES
            allowed = _WITH_KEYS if was_entity else _types_required(written, s.Variable(name))
            if allowed and types[new] not in (*ENTITIES, MAP):
                wanted = s.ValueType(tuple(map(_type_name, allowed)))
                tests.append(s.IsTyped(s.Variable(new), wanted, False))
        if (has_members := all_of(tests)) is None:
            return None
        binder.find_column = None
        of_new_values = binder.expression(written)
        binder.find_column = self.of_part
        return s.Case(None, ((has_members, of_new_values),), column)


def _types_required(written: s.Expression, variable: s.Variable) -> tuple[str, ...]:
    """The types that a variable must have if an expression reads its members; otherwise none."""
    for node in descendants(written):
        match node:
            case s.Property(subject) if subject == variable:
                return _WITH_MEMBERS
            case s.Index(subject) if subject == variable:
                return (*_WITH_KEYS, "LIST")
            case s.FunctionCall("head" | "last", (subject,)) if subject == variable:
                return ("LIST",)
    return ()


def _type_name(name: str) -> s.TypeName:
    return s.TypeName(name, s.ValueType((s.TypeName("ANY"),)) if name == "LIST" else None)
