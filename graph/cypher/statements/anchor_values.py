"""Finds the values by which a statement's patterns look up nodes, without running the statement.

An *anchor* is a node pattern with a property that must equal a value from the statement's text or
parameters, as in ``(n {id: $id})``, or in ``(n {id: row.id})`` after ``UNWIND $rows AS row``.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.syntax.trees import conjuncts

# The pseudo property key for a pattern that selects a node by its id.
BY_ID = None
_COMPARED = (str, int, float)
_PLAIN = frozenset({type(None), bool, *_COMPARED})
# The clauses after which all variables keep their values.
_KEEP_SCOPE = (s.Match, s.Merge, s.Create, s.Set, s.Remove, s.Delete, s.Foreach, s.CallSubquery)


def paths_of(clause: s.Clause) -> Sequence[s.PathPattern]:
    """A clause's own patterns, without those in its expressions and subqueries."""
    if isinstance(clause, (s.Create, s.Match)):
        return clause.patterns
    return (clause.pattern,) if isinstance(clause, s.Merge) else ()


class AnchorFinder:
    """Follows the variables through the clauses of one query.

    A list with more than ``values_max`` elements counts as unknown.
    """

    def __init__(self, parameters: Mapping[str, Any], values_max: int) -> None:
        self.bound: set[str | None] = set()  # variables that are known to be in scope
        self._parameters = parameters
        self._values_max = values_max
        self._constants: dict[str, list[Any]] = {}  # all values that each variable may have
        self._where: s.Expression | None = None

    def matched_paths(self, clauses: Iterable[s.Clause]) -> Iterator[s.PathPattern]:
        """Yield the patterns of MATCH and MERGE. ``bound`` and ``anchor`` apply to the last one."""
        for clause in clauses:
            self._where = clause.where if isinstance(clause, s.Match) else None
            for path in paths_of(clause):
                if not isinstance(clause, s.Create):
                    yield path
                self.bound.update(node.variable for node in path.nodes if node.variable)
            if isinstance(clause, s.Unwind):
                self._unwind(clause)
            elif isinstance(clause, s.With):
                self._project(clause.projection)
            elif not isinstance(clause, _KEEP_SCOPE):
                self.bound = set()
                self._constants = {}

    def anchor(self, node: s.NodePattern) -> tuple[str | None, set[Any]] | None:
        """A node pattern's property key with its ``comparable`` values; None if it is no anchor."""
        for key, values in self._equalities(node, self._where):
            if values is not None and _PLAIN.issuperset(map(type, values)):
                return key, comparable(values)
        return None

    def _unwind(self, clause: s.Unwind) -> None:
        values = self._elements(clause.source)
        self.bound.add(clause.variable)
        self._constants.pop(clause.variable, None)
        if values is not None:
            self._constants[clause.variable] = values

    def _project(self, projection: s.Projection) -> None:
        """Update the known variables and their values for a WITH."""
        named = {item.name: self._values(item.expression) for item in projection.items}
        keeps_all = projection.star and not projection.keys
        kept = {**self._constants, **named} if keeps_all else named
        self._constants = {name: values for name, values in kept.items() if values is not None}
        self.bound = {*named, *(self.bound if keeps_all else ())}

    def _equalities(
        self, node: s.NodePattern, where: s.Expression | None
    ) -> Iterator[tuple[str | None, list[Any] | None]]:
        """Yield each constrained property key of a node pattern, with its possible values."""
        if isinstance(node.properties, s.MapLiteral):
            yield from ((key, self._values(value)) for key, value in node.properties.items)
        for test in (*conjuncts(node.where), *conjuncts(where)):
            if not isinstance(test, s.Binary):
                continue
            sides = [(test.left, test.right), (test.right, test.left)]
            # Either side of ``=`` may read the node, but only the left side of IN.
            for tested, compared in {"=": sides, "IN": sides[:1]}.get(test.operator, ()):
                values = (self._values if test.operator == "=" else self._elements)(compared)
                if isinstance(tested, s.Property) and _is_variable(tested.subject, node):
                    yield tested.key, values
                elif _is_id(tested, node):
                    yield BY_ID, values and [_id_in(value) for value in values]

    def _values(self, expression: s.Expression) -> list[Any] | None:
        """All values that an expression may have; None if that depends on the graph."""
        if isinstance(expression, s.Literal):
            return [expression.value]
        if isinstance(expression, s.Parameter):
            return [self._parameters.get(expression.name)]
        if isinstance(expression, s.Variable):
            return self._constants.get(expression.name)
        if isinstance(expression, s.Property):
            maps = self._values(expression.subject)
            if maps is not None and set(map(type, maps)) <= {dict}:
                return [one.get(expression.key) for one in maps]
        return None

    def _elements(self, expression: s.Expression) -> list[Any] | None:
        """All values that the elements of a list may have."""
        lists: list[Any] | None = self._values(expression)
        if isinstance(expression, s.ListLiteral):
            lists = [self._values(item) for item in expression.items]
        if lists is None or not all(type(one) is list for one in lists):
            return None
        return None if sum(map(len, lists)) > self._values_max else list(chain(*lists))


def _is_variable(expression: s.Expression, node: s.NodePattern) -> bool:
    return isinstance(expression, s.Variable) and expression.name == node.variable


def _is_id(expression: s.Expression, node: s.NodePattern) -> bool:
    """Whether an expression is ``id(n)`` or ``elementId(n)`` of the node pattern's variable."""
    if not isinstance(expression, s.FunctionCall) or expression.name not in ("id", "elementid"):
        return False
    return _is_variable(expression.arguments[0], node)


def _id_in(value: Any) -> Any:
    """The numeric id in an element id. A malformed string gives (), which is not a plain value."""
    if type(value) is not str:
        return value
    digits = value.rpartition(":")[2]
    return int(digits) if digits.isascii() and digits.isdigit() and len(digits) < 20 else ()


def comparable(values: list[Any]) -> set[Any]:
    """Normalize values so that those equal in Cypher are equal in Python.

    Strings stay, numbers become floats, and other values are left out.
    """
    if (kinds := set(map(type, values))) == {str}:
        return set(values)
    if kinds == {int}:
        return set(map(float, values))
    return {v if isinstance(v, str) else float(v) for v in values if isinstance(v, _COMPARED)}
