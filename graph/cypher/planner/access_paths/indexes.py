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

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from itertools import takewhile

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
from rayft.graph.cypher.planner.access_paths.predicates import members_of
from rayft.graph.cypher.planner.context import IndexUse, Statistics
from rayft.graph.cypher.syntax import (
    Binary,
    Comparison,
    Expression,
    FunctionCall,
    Property,
    Variable,
)
from rayft.graph.cypher.syntax.variables import free_variables
from rayft.graph.storage.base.nested_values import is_path, joined_path
from rayft.graph.values.vector import Kind

__all__ = ["IN_ROWS", "AccessPath", "bounds", "equalities", "index_paths", "property_of"]

IN_ROWS = 5.0  # members expected of a list whose length is not known
_FLIPPED = {"<": ">", "<=": ">=", ">": "<", ">=": "<="}
_WIDER = 1.01  # so that the narrower of two indexes that find the same is taken
_AREA_SHARE = 0.05  # of all points, expected in an area
_SEARCHES = {"STARTS_WITH": 0.05, "ENDS_WITH": 0.05, "CONTAINS": 0.1}  # share that is expected


@dataclass(frozen=True)
class AccessPath:
    """A leaf plan that can be put on any input. ``seek``: it finds rows without a scan.

    ``kind`` is what the variable holds then: nodes or relationships.
    """

    variable: str
    rows: float
    seek: bool
    consumed: tuple[Expression, ...]
    make: Callable[[Plan, float], Plan]
    kind: Kind = Kind.NODE

    def on(self, plan: Plan) -> Plan:
        return self.make(plan, max(plan.rows, 1.0) * self.rows)

    def needs(self, bound: set[str]) -> bool:
        """Whether what it finds may differ between rows with the variables ``bound``."""
        leaf = self.on(Argument())
        named = not bound.isdisjoint(free_variables(leaf))
        parts = leaf.parts if isinstance(leaf, AccessUnion) else (leaf,)
        return named or any(isinstance(part, Apply) for part in parts) or is_random(leaf)


@dataclass(frozen=True)
class Bound:
    """One side of a range: ``key operator value``."""

    key: str
    operator: str
    value: Expression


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
        self, rows: float, make: Callable[[Plan, float], Plan], *consumed: Expression
    ) -> AccessPath:
        kind = Kind.NODE if self.entity == "node" else Kind.RELATIONSHIP
        return AccessPath(self.variable, rows, True, (*consumed, *self.tests), make, kind)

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


def _seek(wanted: _Wanted, equal: Equalities) -> AccessPath:
    index = wanted.index
    values = tuple(equal[key][0] for key in index.keys)

    def make(plan: Plan, rows: float) -> Plan:
        return IndexSeek(
            plan,
            wanted.variable,
            wanted.label,
            index.keys,
            values,
            index.unique,
            entity=wanted.entity,
            rows=rows,
        )

    return wanted.path(index.rows_of(), make, *[equal[key][1] for key in index.keys])


def _lists(wanted: _Wanted) -> Iterator[AccessPath]:
    for predicate in wanted.predicates:
        if not (isinstance(predicate, Binary) and predicate.operator == "IN"):
            continue
        key, values = wanted.key_of(predicate.left), predicate.right
        if key != wanted.index.keys[0] or not wanted.known(values):
            continue

        def make(plan: Plan, rows: float, key: str = key, values: Expression = values) -> Plan:
            return IndexIn(
                plan, wanted.variable, wanted.label, key, values, entity=wanted.entity, rows=rows
            )

        yield wanted.path(IN_ROWS * max(wanted.index.rows_of(), 1.0), make, predicate)


def _for_each_member(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    """In an index of several properties, ``key IN list`` is an equality for each member."""
    lists: dict[str, Binary] = {}
    for predicate in wanted.predicates:
        if isinstance(predicate, Binary) and predicate.operator == "IN":
            key = wanted.key_of(predicate.left)
            if key is not None and wanted.known(predicate.right):
                lists.setdefault(key, predicate)
    first = takewhile(lambda key: key in equal or key in lists, wanted.index.keys)
    members = {key: f"{HIDDEN}{wanted.variable}.{key}" for key in first if key not in equal}
    if not members:
        return
    equal = {**equal, **{key: (Variable(name), lists[key]) for key, name in members.items()}}
    whole = all(key in equal for key in wanted.index.keys)
    for each in [_seek(wanted, equal)] if whole else _ranges(wanted, equal):

        def make(plan: Plan, rows: float, each: AccessPath = each) -> Plan:
            for key, name in members.items():
                plan = Unwind(plan, members_of(lists[key].right), name, rows=plan.rows * IN_ROWS)
            return each.make(plan, rows)

        yield replace(each, rows=each.rows * IN_ROWS ** len(members), make=make)


def _searches(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    index = wanted.index
    if len(index.keys) > 1:
        return
    key = index.keys[0]
    for predicate in wanted.predicates:
        if not isinstance(predicate, Binary) or wanted.key_of(predicate.left) != key:
            continue
        share = _SEARCHES.get(predicate.operator)
        if share is None or not wanted.known(predicate.right):
            continue
        if index.kind == "text" or (index.kind, predicate.operator) == ("range", "STARTS_WITH"):
            comparison = predicate.operator.replace("_", " ")
            make = _search(wanted, comparison, predicate.right)
            rows = max(index.size * share, 1.0) * _worse(index)
            yield wanted.path(rows, make, predicate)
    if index.kind != "range" and key in equal:
        # The index does not know all values, so the predicate is tested again.
        rows = index.rows_of() * _worse(index)
        yield wanted.path(rows, _search(wanted, "=", equal[key][0]))


def _worse(index: IndexUse) -> float:
    """The cost factor of an index: slightly higher unless it is a range index."""
    return 1.0 if index.kind == "range" else 1.01


def _search(wanted: _Wanted, comparison: str, value: Expression) -> Callable[[Plan, float], Plan]:
    index = wanted.index
    if index.kind == "range":
        return lambda plan, rows: IndexRange(
            plan,
            wanted.variable,
            wanted.label,
            index.keys,
            entity=wanted.entity,
            prefix=value,
            rows=rows,
        )
    return lambda plan, rows: IndexSearch(
        plan,
        wanted.variable,
        wanted.label,
        index.keys[0],
        comparison,
        value,
        index.kind,
        entity=wanted.entity,
        rows=rows,
    )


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
            make = _area(wanted, shape, tuple(values[1:]))
            yield wanted.path(max(index.size * _AREA_SHARE, 1.0), make)


def _area(
    wanted: _Wanted, shape: str, values: tuple[Expression, ...]
) -> Callable[[Plan, float], Plan]:
    return lambda plan, rows: IndexArea(
        plan,
        wanted.variable,
        wanted.label,
        wanted.index.keys[0],
        shape,
        values,
        entity=wanted.entity,
        rows=rows,
    )


def _ranges(wanted: _Wanted, equal: Equalities) -> Iterator[AccessPath]:
    """Equality of the first properties, if any, and a range of the one after them, if there is."""
    keys = wanted.index.keys
    length = next(number for number, key in enumerate(keys) if key not in equal)
    found = [b for test in wanted.predicates for b in bounds(wanted.variable, test, wanted.bound)]
    sides = [b for b in found if b.key == keys[length]]
    low = next((b for b in sides if b.operator in (">", ">=")), None)
    high = next((b for b in sides if b.operator in ("<", "<=")), None)
    prefix = _prefix(wanted, keys[length]) if low is high and len(keys) > 1 else None
    if low is high and prefix is None and not length:
        return
    share = 1.0 if low is high else 0.1 if low is not None and high is not None else 0.3
    share = share if prefix is None else _SEARCHES["STARTS_WITH"]
    first = keys[:length]
    values = tuple(equal[key][0] for key in first)

    def make(plan: Plan, rows: float) -> Plan:
        return IndexRange(
            plan,
            wanted.variable,
            wanted.label,
            keys,
            values,
            None if low is None else low.value,
            low is not None and low.operator == ">=",
            None if high is None else high.value,
            high is not None and high.operator == "<=",
            wanted.entity,
            prefix=prefix,
            rows=rows,
        )

    rows = max(wanted.rows_of(length) * share, 1.0)
    yield wanted.path(rows, make, *[equal[key][1] for key in first])


def _prefix(wanted: _Wanted, key: str) -> Expression | None:
    """What the property must start with."""
    tests = [p for p in wanted.predicates if isinstance(p, Binary) and p.operator == "STARTS_WITH"]
    values = [test.right for test in tests if wanted.key_of(test.left) == key]
    return next(filter(wanted.known, values), None)


def bounds(variable: str, predicate: Expression, bound: set[str]) -> Iterator[Bound]:
    """``variable.key < value`` and the like, from single comparisons and from chains."""
    if isinstance(predicate, Binary) and predicate.operator in _FLIPPED:
        triples = [(predicate.left, predicate.operator, predicate.right)]
    elif isinstance(predicate, Comparison):
        triples = list(
            zip(predicate.operands, predicate.operators, predicate.operands[1:], strict=False)
        )
    else:
        return
    for left, operator, right in triples:
        if operator not in _FLIPPED:
            continue
        for subject, sign, value in (
            (left, operator, right),
            (right, _FLIPPED[operator], left),
        ):
            key = property_of(variable, subject)
            if key is not None and free_variables(value) <= bound:
                yield Bound(key, sign, value)
