"""Which range of which index gives the nodes or relationships of a leaf in a wanted order.

An index on (a, b, c) is sorted by ``b, c`` where ``a`` equals one value. Its range comes from the
leaf and from the filters above it, which all stay. An OR narrows the range to the span of its
branches. That serves the two usual forms of paging by key, ``a > $x OR (a = $x AND b > $y)`` and
``$x IS NULL OR a > $x``.

A lookup is only ever replaced by one that asks for at least as much. A scan is replaced unless a
filter is likely to leave so few rows that finding them by a scan and sorting them is cheaper.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.planner.access_paths.indexes import bounds, comparisons, equalities
from rayft.graph.cypher.planner.context import IndexUse, Statistics
from rayft.graph.cypher.syntax import Binary, Expression, HasLabels, IsNull, Property, Variable
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import all_of, free_variables
from rayft.graph.storage.base.nested_values import path_keys

__all__ = ["Wanted", "ordered_access"]

# An OR with more branches is left to its filter.
_BRANCHES_MAX = 8
# Below DISTINCT, an index with more entries for each key is walked too far for each row it gives.
_DISTINCT_ENTRIES_MAX = 64


@dataclass(frozen=True)
class Wanted:
    """What is asked of a leaf.

    Attributes:
        order: the keys to sort by, each with whether it descends; None stands for any other value.
        filters: predicates that the leaf's rows must pass.
        known: variables that are bound before the leaf.
        limited: only the first rows are needed.
        nulls: rows without a value for the first sort key are needed, too.
        distinct: duplicates are dropped before the rows are counted.
    """

    order: list[tuple[str | None, bool]]
    filters: list[Expression]
    known: frozenset[str]
    limited: bool
    nulls: bool
    distinct: bool


def ordered_access(leaf: Any, wanted: Wanted, statistics: Statistics) -> tuple[p.Plan, int] | None:
    """A plan for the rows of ``leaf``, and by how many keys of the wanted order it is sorted."""
    if isinstance(leaf, p.RelationshipScan):
        if len(leaf.types) != 1 or leaf.source == leaf.target:
            return None
        entity, label = "relationship", leaf.types[0]
    else:
        entity, label = getattr(leaf, "entity", "node"), leaf.label
    predicates = [part for test in wanted.filters for part in conjuncts(test)]
    tests = _Tests(leaf.variable, predicates, wanted.known).with_those_of(leaf)
    found = [
        (scan, provided)
        for index in statistics.indexes(entity, label)
        for scan, provided in [_scan(leaf, entity, label, index, tests, wanted)]
        if provided and _may_replace(leaf, scan, index, tests, wanted, statistics)
    ]
    if not found:
        return None
    scan, provided = max(found, key=lambda one: (one[1], len(one[0].equal), -len(one[0].keys)))
    if not isinstance(leaf, p.RelationshipScan):
        return scan, provided
    ends = p.BoundRelationship(
        scan,
        leaf.variable,
        leaf.source,
        leaf.target,
        source_bound=False,
        target_bound=False,
        types=(),
        direction=leaf.direction,
        rows=leaf.rows,
    )
    return ends, provided


@dataclass(frozen=True)
class _Tests:
    """Predicates that all hold, and the variables other than ``variable`` that values may use."""

    variable: str
    predicates: list[Expression]
    known: frozenset[str]

    def with_those_of(self, leaf: p.Plan) -> _Tests:
        """With the predicates that a lookup answers itself; what it uses is known before it."""
        if isinstance(leaf, p.IndexSeek):
            given, equal = leaf.values, leaf.values
        elif isinstance(leaf, p.IndexRange):
            given, equal = leaf.given, leaf.equal
        else:
            return self
        own = [Binary("=", self.of(key), v) for key, v in zip(leaf.keys, equal, strict=False)]
        if isinstance(leaf, p.IndexRange) and leaf.prefix is not None:
            own.append(Binary("STARTS_WITH", self.of(leaf.keys[len(equal)]), leaf.prefix))
        return _Tests(self.variable, [*own, *self.predicates], self.known | free_variables(given))

    def of(self, key: str) -> Expression:
        found: Expression = Variable(self.variable)
        for part in path_keys(key):
            found = Property(found, part)
        return found

    @property
    def steady(self) -> list[Expression]:
        return [predicate for predicate in self.predicates if not is_random(predicate)]

    def equal(self) -> dict[str, Expression]:
        """The value that each key must equal; of several, the first."""
        found = list(equalities(self.variable, self.steady, set(self.known)))
        return {key: value for key, (value, _) in reversed(found)}

    def range(self, keys: Sequence[str]) -> p.KeyRange:
        """The range that the predicates leave of an index on ``keys``."""
        equal = self.equal()
        found = p.KeyRange(tuple(equal[key] for key in takewhile(equal.__contains__, keys)))
        if len(found.equal) == len(keys):
            return found
        key = keys[len(found.equal)]
        if starts := comparisons(self.variable, key, ("STARTS_WITH",), self.steady, self.known):
            return replace(found, prefix=starts[0].right)
        return replace(found, **bounds(self.variable, key, self.steady, self.known))

    def branches(self, keys: Sequence[str]) -> tuple[p.KeyRange, ...]:
        """The ranges of the branches of the first OR that narrows an index on ``keys``."""
        whole = self.range(keys)
        for test in self.steady:
            ways = _alternatives(test)
            if not 1 < len(ways) <= _BRANCHES_MAX:
                continue
            found = [self._branch(way, keys) for way in ways]
            # ``a >= x AND (a > x OR b > y)``: the second branch only adds rows with ``a = x``.
            for bound, strict in (
                (whole.low, replace(whole, low_inclusive=False)),
                (whole.high, replace(whole, high_inclusive=False)),
            ):
                if bound is not None and strict != whole and strict in found:
                    tie = Binary("=", self.of(keys[len(whole.equal)]), bound)
                    found = [
                        self._branch([tie, *way], keys) if branch == whole else branch
                        for way, branch in zip(ways, found, strict=True)
                    ]
            if whole not in found:
                return tuple(found)
        return ()

    def _branch(self, way: list[Expression], keys: Sequence[str]) -> p.KeyRange:
        guard = all_of([test for test in way if free_variables(test) <= self.known])
        found = replace(self, predicates=[*way, *self.predicates]).range(keys)
        return replace(found, guard=guard)


def _alternatives(test: Expression) -> list[list[Expression]]:
    """The predicate as an OR of ANDs, cut off where there are too many."""
    if not isinstance(test, Binary) or test.operator not in ("AND", "OR"):
        return [[test]]
    left, right = _alternatives(test.left), _alternatives(test.right)
    found = left + right if test.operator == "OR" else [a + b for a in left for b in right]
    return found[: _BRANCHES_MAX + 1]


def _scan(
    leaf: Any, entity: str, label: str, index: IndexUse, tests: _Tests, wanted: Wanted
) -> tuple[p.IndexRange, int]:
    """The ordered scan of one index, and by how many of the wanted keys it sorts."""
    whole, equal = tests.range(index.keys), tests.equal()
    free = [key for key in index.keys if key not in equal] if index.kind == "range" else []
    provided = used = 0
    descending = False
    for key, down in wanted.order:
        if key not in equal:
            if free[used : used + 1] != [key] or (used and down != descending):
                break
            used, descending = used + 1, down
        provided += 1
    present = IsNull(tests.of(index.keys[0]), negated=True) in tests.predicates
    scan = p.IndexRange(
        leaf.input,
        leaf.variable,
        label,
        index.keys,
        whole.equal,
        whole.low,
        whole.low_inclusive,
        whole.high,
        whole.high_inclusive,
        entity,
        prefix=whole.prefix,
        branches=tests.branches(index.keys) if used else (),
        descending=descending,
        missing=used if wanted.nulls and not present and not whole.given else 0,
        ordered=True,
        rows=leaf.rows,
    )
    return scan, provided if used else 0


def _may_replace(
    leaf: p.Plan,
    scan: p.IndexRange,
    index: IndexUse,
    tests: _Tests,
    wanted: Wanted,
    statistics: Statistics,
) -> bool:
    """Whether ``scan`` gives no rows that ``leaf`` would have removed, and is worth taking."""
    asked = dict(zip(scan.keys, scan.equal, strict=False))
    if isinstance(leaf, p.IndexSeek):
        return not leaf.unique and asked.keys() >= set(leaf.keys)
    if isinstance(leaf, p.IndexRange):
        length = len(leaf.equal)
        bounded = len(leaf.given) > length
        return (
            not leaf.ordered
            and asked.keys() >= set(leaf.keys[:length])
            and (not bounded or scan.keys[len(scan.equal)] == leaf.keys[length])
            and (leaf.prefix is None or scan.prefix == leaf.prefix)
        )
    if wanted.distinct and (
        not wanted.limited or index.size > _DISTINCT_ENTRIES_MAX * index.distinct
    ):
        return False
    if not wanted.limited:
        return bool(scan.given) or all(isinstance(t, (HasLabels, IsNull)) for t in tests.predicates)
    others = tests.equal().keys() - asked.keys()
    return all(statistics.few_values(scan.entity, scan.label, key) for key in others)
