"""Extracts from predicates the conditions by which one variable can be looked up.

Each comparison is examined in both directions. Lookups by id or index, ordered scans and the
filters of plain scans all use this module.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import replace
from functools import reduce
from itertools import takewhile
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.types import COMPARISONS
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.storage.base.nested_values import is_path, joined_path, path_keys
from rayft.graph.values.semantics import MIRRORED_OPERATORS


class Compared(NamedTuple):
    """The predicate ``test``, split into ``subject operator value``.

    ``key`` is the property key if ``subject`` is a property of the variable being looked up.
    """

    subject: s.Expression
    key: str | None
    operator: str
    value: s.Expression
    test: s.Expression


class Conditions:
    """The predicates on a ``variable`` that is looked up after the ``known`` ones are bound.

    ``comparisons`` are the predicates that compare with an already computable value. ``equal`` maps
    each property key to the first equality on it.
    """

    def __init__(
        self, variable: str, tests: Sequence[s.Expression], known: Set[str], entity: str = NODE
    ) -> None:
        self.variable = variable
        self.tests = tests
        self.known = known
        self.entity = entity
        self.comparisons = [
            Compared(left, property_of(variable, left), operator, right, link)
            for test in tests
            for link in links_of(test)
            for left, operator, right in readings(link)
            if self.knows(right)
        ]
        self.equal = {
            each.key: each
            for each in self.comparisons[::-1]
            if each.key is not None and each.operator == "="
        }

    def given(self, tests: Sequence[s.Expression]) -> Conditions:
        """Return the ``Conditions`` for the same variable, built from ``tests`` instead."""
        return Conditions(self.variable, tests, self.known, self.entity)

    def knows(self, tree: s.Expression | s.DynamicLabels | tuple[s.Expression, ...]) -> bool:
        """Whether a value can be computed before the variable is found."""
        return free_variables(tree) <= self.known and not has_pattern(tree)

    def on(self, key: str, *operators: str) -> list[Compared]:
        """Return the comparisons of the property ``key`` that have one of these operators."""
        return [each for each in self.comparisons if each.key == key and each.operator in operators]

    def range(self, keys: Sequence[str]) -> p.KeyRange:
        """The range of an index on ``keys`` that the predicates select."""
        equal = tuple(self.equal[key].value for key in takewhile(self.equal.__contains__, keys))
        key_range = p.KeyRange(equal)
        if len(equal) < len(keys):
            for each in self.bounds(keys[len(equal)]):
                if each.operator == "STARTS_WITH":
                    key_range = replace(key_range, prefix=each.value)
                elif each.operator[0] == ">":
                    key_range = replace(
                        key_range, low=each.value, low_inclusive=each.operator == ">="
                    )
                else:
                    key_range = replace(
                        key_range, high=each.value, high_inclusive=each.operator == "<="
                    )
        return key_range

    def bounds(self, key: str) -> list[Compared]:
        """Return the comparisons that bound a range on ``key``.

        That is the first STARTS WITH, or else the first lower bound and the first upper bound.
        """
        sides = self.on(key, ">", ">=")[:1] + self.on(key, "<", "<=")[:1]
        return self.on(key, "STARTS_WITH")[:1] or sides

    def index_range(self, below: p.Plan, label: str, keys: tuple[str, ...]) -> p.IndexRange:
        """Build the ``IndexRange`` step for the range that the predicates select on ``keys``."""
        part = self.range(keys)
        sides = part.low, part.low_inclusive, part.high, part.high_inclusive
        return p.IndexRange(
            below, self.variable, label, keys, part.equal, *sides, self.entity, part.prefix
        )


def readings(test: s.Expression) -> Iterator[tuple[s.Expression, str, s.Expression]]:
    """Yield a comparison as it is written, and mirrored if its operator allows that."""
    if isinstance(test, s.Binary) and test.operator in COMPARISONS:
        yield test.left, test.operator, test.right
        if test.operator in MIRRORED_OPERATORS:
            yield test.right, MIRRORED_OPERATORS[test.operator], test.left


def equal_sides(test: s.Expression) -> list[tuple[s.Expression, s.Expression]]:
    """For ``a = b``, return ``[(a, b), (b, a)]``. For any other predicate, return ``[]``."""
    return [(left, right) for left, operator, right in readings(test) if operator == "="]


def upper_bounds(
    tests: Iterable[s.Expression],
) -> Iterator[tuple[s.Expression, bool, s.Expression]]:
    """Yield (value, is inclusive, bound) for each predicate that sets a constant upper bound."""
    for test in tests:
        for value, operator, bound in readings(test):
            if operator in ("<", "<=", "=") and isinstance(bound, (s.Literal, s.Parameter)):
                yield value, operator != "<", bound


def links_of(test: s.Expression) -> list[s.Expression]:
    """Split a chain such as ``a < b < c`` into ``[a < b, b < c]``. Otherwise return ``[test]``."""
    if isinstance(test, s.Comparison):
        return [*map(s.Binary, test.operators, test.operands, test.operands[1:])]
    return [test]


def property_of(variable: str, expression: s.Expression) -> str | None:
    """Return the key of ``variable.a``, or the nested key path of ``variable.a.b``, else None."""
    keys: list[str] = []
    while isinstance(expression, s.Property) and not is_path(expression.key):
        keys.insert(0, expression.key)
        expression = expression.subject
    return joined_path(keys) if keys and expression == s.Variable(variable) else None


def property_at(variable: str, key: str) -> s.Expression:
    """Build the expression that reads the property ``key`` (or nested key path) of ``variable``."""
    whole: s.Expression = s.Variable(variable)
    return reduce(s.Property, path_keys(key), whole)


def ensured_by(step: p.Plan) -> list[s.Expression]:
    """The predicates that a filter or an index lookup guarantees for its output rows."""
    if not isinstance(step, (p.IndexRange, p.IndexSeek)):
        return conjuncts(step.predicate if isinstance(step, p.Filter) else None)
    values = step.values if isinstance(step, p.IndexSeek) else step.equal
    prefix = step.prefix if isinstance(step, p.IndexRange) else None
    comparisons = [*(("=", value) for value in values), ("STARTS_WITH", prefix)]
    pairs = zip(step.keys, comparisons, strict=False)
    return [s.Binary(how, property_at(step.variable, key), v) for key, (how, v) in pairs if v]
