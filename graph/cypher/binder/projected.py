"""Decides which expressions in the ORDER BY and WHERE of a projection mean one of its columns.

A whole sort key or predicate that repeats a projection item refers to that item's column. So does a
subexpression, unless it reads a name that the projection has redefined::

    WITH size(l) AS total, tail(l) AS l WHERE size(l) > 0       reads the new l, as in Neo4j

A subexpression that cannot be computed from the new variables always refers to its column. That
holds for an aggregate, and for an expression whose variable DISTINCT or an aggregation has dropped.
"""

from collections.abc import Mapping
from typing import TypeGuard

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import JUNCTIONS
from rayft.graph.cypher.binder.expressions import ExpressionBinder
from rayft.graph.cypher.syntax.trees import aggregates
from rayft.graph.cypher.syntax.variables import free_variables


class ProjectedColumns:
    """Matches expressions in ORDER BY and WHERE against the items of their projection.

    All mappings lead from names to identities. The ``binder`` has the current scope, which
    changes inside a comprehension.

    ``before`` is the scope before the projection ``shape``, ``columns`` are its results, and
    ``imported`` are the outer variables of a subquery.
    """

    def __init__(
        self,
        shape: s.Projection,
        before: Mapping[str, str],
        columns: Mapping[str, str],
        imported: Mapping[str, str],
        binder: ExpressionBinder,
    ) -> None:
        self._shape = shape
        self._before = before
        self._columns = columns
        self._imported = imported
        self._binder = binder
        # A column's name refers to that column, even if another item projects an older variable of
        # the same name.
        self._items = {
            item.expression: columns[item.name]
            for item in shape.items
            if not (type(item.expression) is s.Variable and item.expression.name in columns)
        }
        self._classes = {*map(type, self._items)}
        self._has_junctions = any(map(_is_junction, self._items))

    def of_whole(self, written: s.Expression) -> s.Variable | None:
        """Return the column of the projection item that is equal to ``written``, or None."""
        identity = self._items.get(written) if type(written) in self._classes else None
        return None if identity is None else s.Variable(identity)

    def of_part(self, written: s.Expression) -> s.Expression | None:
        """Bind a subexpression that may refer to a projected column. Return None for any other."""
        if (column := self.of_whole(written)) and self._means_column(written):
            return column
        if self._has_junctions and _is_junction(written):
            # The binder would flatten ``a OR (b OR c)``, and so miss the item ``b OR c``.
            sides = [self._binder.expression(side) for side in (written.left, written.right)]
            return self._binder.canonical.junction(written.operator, sides)
        return None

    def _means_column(self, item: s.Expression) -> bool:
        """Whether a subexpression that repeats a projection item always refers to its column."""
        if aggregates(item):
            return True
        if self._is_hidden(item):
            return False
        names = free_variables(item)
        changed = [n for n in names if self._binder.scope.get(n) != self._before.get(n)]
        dropped = (names & self._before.keys()).difference(self._columns, self._imported)
        return not changed or (bool(dropped) and self._merges_rows())

    def _is_hidden(self, item: s.Expression) -> bool:
        """Whether a comprehension's variable shadows a name that the projection item reads."""
        return any(
            self._binder.scope.get(name) != self._columns.get(name, self._before.get(name))
            for name in free_variables(item)
        )

    def _merges_rows(self) -> bool:
        return self._shape.distinct or any(map(aggregates, self._items))


def _is_junction(node: s.Expression) -> TypeGuard[s.Binary]:
    return isinstance(node, s.Binary) and node.operator in JUNCTIONS
