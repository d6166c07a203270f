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
from rayft.graph.cypher.syntax.trees import aggregates
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["ProjectedColumns"]

_WITH_KEYS = s.ValueType(
    tuple(s.TypeName(name, not_null=True) for name in ("MAP", "NODE", "RELATIONSHIP"))
)


class ProjectedColumns:
    """The items of a projection as they are written.

    All mappings lead from names to identities. ``scope`` is the binder's, which changes while the
    binder is inside a comprehension.
    """

    def __init__(
        self,
        shape: s.Projection,
        before: Mapping[str, str],
        columns: Mapping[str, str],
        imported: Mapping[str, str],
        scope: Mapping[str, str],
    ) -> None:
        self._shape, self._before, self._columns = shape, before, columns
        self._imported, self._scope = imported, scope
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
        names, before = free_variables(written), self._before
        changed = [name for name in names if self._scope.get(name) != before.get(name)]
        if not changed or aggregates(written):
            return column
        if any(self._scope.get(name) != self._columns.get(name) for name in changed):
            return None  # a comprehension hides the name
        dropped = (names & before.keys()).difference(self._columns, self._imported)
        if dropped and self._merges_rows():
            return column
        return self._of_replaced_subject(written, column)

    def _merges_rows(self) -> bool:
        return self._shape.distinct or any(map(aggregates, self._items))

    def _of_replaced_subject(self, written: s.Expression, column: s.Variable) -> s.Case | None:
        """Bind the ``n.name`` in ``RETURN n.name AS n ORDER BY toLower(n.name)``.

        Released versions read the column there. That stays so if the new ``n`` has no keys, where
        the alternative is a type error.
        """
        if not isinstance(written, s.Property) or not isinstance(written.subject, s.Variable):
            return None
        name = written.subject.name
        value = next(item.expression for item in self._shape.items if item.name == name)
        if not isinstance(value, s.Property):
            return None
        subject = s.Variable(self._columns[name])
        has_keys = s.IsTyped(subject, _WITH_KEYS, False)
        return s.Case(None, ((has_keys, s.Property(subject, written.key)),), column)
