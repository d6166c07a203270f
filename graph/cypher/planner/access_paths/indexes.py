"""Ways to nodes or relationships through an index, with the rows that each is expected to give.

What an index can answer, among the predicates on one variable whose other side is known beforehand:

* equality of all its properties; or of the first few, and then a range of the next;
* a list that the value of a property is in, wherever an equality would do;
* ``STARTS WITH``, and of a text index ``ENDS WITH``, ``CONTAINS`` and equality;
* of a point index distances, boxes and equality.

Expected rows come from the number of entries and of distinct keys, so of two indexes the one that
tells more is taken. A predicate that an index answers exactly is *consumed*; the others stay as
filters. Relationships found by an index get their ends from ``BoundRelationship``.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Set
from dataclasses import dataclass, replace
from functools import partial
from itertools import takewhile
from typing import Any

from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan import (
    HIDDEN,
    AccessUnion,
    Apply,
    Argument,
    IndexArea,
    IndexIn,
    IndexRange,
    IndexSearch,
    IndexSeek,
    Plan,
    Unwind,
)
from rayft.graph.cypher.plan.walk import chain_of, stacked
from rayft.graph.cypher.planner.access_paths.predicates import links_of, members_of
from rayft.graph.cypher.planner.context import IndexUse, Statistics
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    FunctionCall,
    Property,
    Variable,
)
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.storage.base.nested_values import is_path, joined_path
from rayft.graph.values.vector import Kind

__all__ = [
    "IN_ROWS",
    "AccessPath",
    "bounds",
    "comparisons",
    "equalities",
    "index_paths",
    "property_of",
]

IN_ROWS = 5.0  # members expected of a list whose length is not known
_FLIPPED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}
_WIDER = 1.01  # of two indexes that find the same, the narrower one or a range index is taken
_AREA_SHARE = 0.05  # of all points, expected in an area
_SEARCHES = {"STARTS_WITH": 0.05, "ENDS_WITH": 0.05, "CONTAINS": 0.1}  # share that is expected


@dataclass(frozen=True)
class AccessPath:
    """A leaf plan that can be put on any input. ``seek``: it finds rows without a scan.

    ``leaf`` stands on an ``Argument``. ``kind`` is what the variable holds then: nodes or
    relationships.
    """

    variable: str
    rows: float
    seek: bool
    consumed: tuple[Expression, ...]
    leaf: Plan
    kind: Kind = Kind.NODE

    def on(self, plan: Plan) -> Plan:
        *first, last = chain_of(self.leaf)[1:]
        below = stacked([replace(step, rows=plan.rows * step.rows) for step in first], plan)
        found: Plan = replace(last, input=below, rows=max(plan.rows, 1.0) * self.rows)
        return found

    def needs(self, bound: set[str]) -> bool:
        """Whether what it finds may differ between rows with the variables ``bound``."""
        leaf = self.leaf
        named = not bound.isdisjoint(free_variables(leaf))
        parts = leaf.parts if isinstance(leaf, AccessUnion) else (leaf,)
        return named or any(isinstance(part, Apply) for part in parts) or is_random(leaf)


@dataclass(frozen=True)
class _Wanted:
    """One index, and the predicates on ``variable`` that it might answer.

    ``tests``: predicates that ask for the label alone, which each way through the index answers.
    """

    variable: str
    entity: str
    label: str
    index: IndexUse
    predicates: list[Expression]
    bound: set[str]
    tests: tuple[Expression, ...]
    indexes: tuple[IndexUse, ...]  # all on the label

    def rows_of(self, length: int) -> float:
        """Entries for one value of the first keys; an index on just these knows that best."""
        first = self.index.keys[:length]
        exact = [each for each in self.indexes if (each.keys, each.kind) == (first, "range")]
        return exact[0].rows_of() * _WIDER if exact else self.index.rows_of(length)

    def path(
        self, step: Callable[..., Plan], rows: float, *consumed: Expression, **given: Any
    ) -> AccessPath:
        """The way through a kind of ``step``, which is ``given`` its other fields."""
        leaf = step(Argument(), self.variable, self.label, entity=self.entity, **given)
        kind = Kind.NODE if self.entity == "node" else Kind.RELATIONSHIP
        return AccessPath(self.variable, rows, True, (*consumed, *self.tests), leaf, kind)

    def compared(self, key: str, *operators: str) -> list[Binary]:
        return comparisons(self.variable, key, operators, self.predicates, self.bound)

    def key_of(self, expression: Expression) -> str | None:
        return property_of(self.variable, expression)

    def known(self, value: Expression) -> bool:
        return free_variables(value) <= self.bound


def property_of(variable: str, expression: Expression) -> str | None:
    """The key or path, if the expression is a property of the variable or a part of one."""
    keys: list[str] = []
    while isinstance(expression, Property) and not is_path(expression.key):
        keys.insert(0, expression.key)
        expression = expression.subject
    return joined_path(keys) if keys and expression == Variable(variable) else None


def index_paths(
    variable: str,
    entity: str,
    label: str,
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
    tests: tuple[Expression, ...] = (),
) -> Iterator[AccessPath]:
    """All access paths through the indexes on one label or relationship type.

    Args:
        entity: ``node`` or ``relationship``.
        bound: variables whose values are known beforehand.
        tests: predicates that ask for the label and nothing else.
    """
    equal = dict(equalities(variable, predicates, bound))
    indexes = statistics.indexes(entity, label)
    for index in indexes:
        wanted = _Wanted(variable, entity, label, index, predicates, bound, tests, indexes)
        yield from _searches(wanted, equal)
        yield from _areas(wanted)
        if index.kind != "range":
            continue
        if all(key in equal for key in index.keys):
            yield _seek(wanted, equal)
            continue
        yield from _ranges(wanted, equal)
        if len(index.keys) == 1:
            yield from _lists(wanted)
        else:
            yield from _for_each_member(wanted, equal)


Equalities = dict[str, tuple[Expression, Expression]]


def equalities(
    variable: str, predicates: list[Expression], bound: set[str]
) -> Iterator[tuple[str, tuple[Expression, Expression]]]:
    """Yield key and (value, predicate) for each ``variable.key = value`` with a known value."""
    for predicate in predicates:
        if not (isinstance(predicate, Binary) and predicate.operator == "="):
            continue
        for left, right in (
            (predicate.left, predicate.right),
            (predicate.right, predicate.left),
        ):
            key = property_of(variable, left)
            if key is not None and free_variables(right) <= bound:
                yield key, (right, predicate)
                break


def comparisons(
    variable: str, key: str, operators: Container[str], tests: list[Expression], bound: Set[str]
) -> list[Binary]:
    """The tests ``variable.key operator value`` with a known value."""
    found = (test for test in tests if isinstance(test, Binary) and test.operator in operators)
    return [
        t
        for t in found
        if property_of(variable, t.left) == key and free_variables(t.right) <= bound
    ]


def _seek(wanted: _Wanted, equal: Equalities) -> AccessPath:
    index = wanted.index
    values, tests = zip(*[equal[key] for key in index.keys], strict=True)
    return wanted.path(
        IndexSeek, index.rows_of(), *tests, keys=index.keys, values=values, unique=index.unique
    )


def _lists(wanted: _Wanted) -> Iterator[AccessPath]:
    key, rows = wanted.index.keys[0], IN_ROWS * max(wanted.index.rows_of(), 1.0)
    for test in wanted.compared(key, "IN"):
        yield wanted.path(IndexIn, rows, test, key=key, values=test.right)


def _for_each_member(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    """In an index of several properties, ``key IN list`` is an equality for each member."""
    lists = {key: test for key in wanted.index.keys for test in wanted.compared(key, "IN")[:1]}
    first = takewhile(lambda key: key in equal or key in lists, wanted.index.keys)
    members = {key: f"{HIDDEN}{wanted.variable}.{key}" for key in first if key not in equal}
    if not members:
        return
    equal = {**equal, **{key: (Variable(name), lists[key]) for key, name in members.items()}}
    whole = all(key in equal for key in wanted.index.keys)
    plan: Plan = Argument()
    for key, name in members.items():
        plan = Unwind(plan, members_of(lists[key].right), name, rows=plan.rows * IN_ROWS)
    for each in [_seek(wanted, equal)] if whole else _ranges(wanted, equal):
        yield replace(each, rows=each.rows * plan.rows, leaf=each.on(plan))


def _searches(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    index = wanted.index
    if len(index.keys) > 1:
        return
    key = index.keys[0]
    search = partial(wanted.path, IndexSearch, key=key, kind=index.kind)
    for test in wanted.compared(key, *_SEARCHES):
        rows = max(index.size * _SEARCHES[test.operator], 1.0)
        if index.kind == "text":
            comparison = test.operator.replace("_", " ")
            yield search(rows * _WIDER, test, comparison=comparison, value=test.right)
        elif (index.kind, test.operator) == ("range", "STARTS_WITH"):
            yield wanted.path(IndexRange, rows, test, keys=index.keys, prefix=test.right)
    if index.kind != "range" and key in equal:
        # The index does not know all values, so the predicate is tested again.
        yield search(index.rows_of() * _WIDER, comparison="=", value=equal[key][0])


def _areas(wanted: _Wanted) -> Iterator[AccessPath]:
    """The access paths of a point index for ``point.distance`` and ``point.withinBBox``."""
    index = wanted.index
    if index.kind != "point":
        return
    for predicate in wanted.predicates:
        call, far = predicate, None
        if isinstance(predicate, Binary) and predicate.operator in _FLIPPED:
            call, far = predicate.left, predicate.right
            if predicate.operator in (">", ">="):
                call, far = far, call
        if not isinstance(call, FunctionCall):
            continue
        values = list(call.arguments)
        if far is not None and call.name in ("point.distance", "distance") and len(values) == 2:
            if wanted.key_of(values[0]) is None:
                values.reverse()
            values.append(far)
        elif far is not None or call.name != "point.withinbbox" or len(values) != 3:
            continue
        if wanted.key_of(values[0]) == index.keys[0] and all(map(wanted.known, values[1:])):
            shape = "box" if far is None else "distance"
            rows, given = max(index.size * _AREA_SHARE, 1.0), tuple(values[1:])
            yield wanted.path(IndexArea, rows, key=index.keys[0], shape=shape, values=given)


def _ranges(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    """Equality of the first properties, if any, and a range of the one after them, if there is."""
    keys = wanted.index.keys
    length = next(number for number, key in enumerate(keys) if key not in equal)
    ends = bounds(wanted.variable, keys[length], wanted.predicates, wanted.bound)
    share = 1.0 if not ends else 0.1 if {"low", "high"} <= ends.keys() else 0.3
    if not ends and len(keys) > 1 and (starts := wanted.compared(keys[length], "STARTS_WITH")):
        ends, share = {"prefix": starts[0].right}, _SEARCHES["STARTS_WITH"]
    if ends or length:
        values = tuple(equal[key][0] for key in keys[:length])
        tests = [equal[key][1] for key in keys[:length]]
        rows = max(wanted.rows_of(length) * share, 1.0)
        yield wanted.path(IndexRange, rows, *tests, keys=keys, equal=values, **ends)


def bounds(variable: str, key: str, tests: list[Expression], bound: Set[str]) -> dict[str, Any]:
    """The first lower and upper bound that tests give a property, as fields of a ``KeyRange``."""
    links: list[Expression] = []
    for test in tests:
        for link in links_of(test):
            if isinstance(link, Binary) and link.operator in _FLIPPED:
                links += link, Binary(_FLIPPED[link.operator], link.right, link.left)
    found: dict[str, Any] = {}
    for each in reversed(comparisons(variable, key, _FLIPPED, links, bound)):
        side = "low" if each.operator[0] == ">" else "high"
        found |= {side: each.right, f"{side}_inclusive": each.operator[-1] == "="}
    return found
