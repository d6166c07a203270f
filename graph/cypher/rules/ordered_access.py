"""Chooses an index range that can replace a scan or lookup, and gives a wanted sort order.

An index on (a, b, c) is sorted by ``b, c`` where ``a`` equals one value. Its range comes from the
leaf and from the filters above it, which all stay. An OR narrows the range to the span of its
branches. That serves the two usual forms of paging by key, ``a > $x OR (a = $x AND b > $y)`` and
``$x IS NULL OR a > $x``.

A lookup is replaced only by one that enforces at least the same conditions. A scan is replaced
unless a selective filter is likely to make scanning and sorting cheaper.

The *leaf* is the scan or lookup that ``index_order.py`` wants to replace.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random, is_random_step
from rayft.graph.cypher.plan.walk import own_parts
from rayft.graph.cypher.planner.access_paths.conditions import Conditions, ensured_by, property_at
from rayft.graph.cypher.planner.context import IndexUse, Statistics
from rayft.graph.cypher.syntax.variables import all_of, free_variables

# The steps that an ordered scan of an index can replace.
OrderedLeaf = p.IndexRange | p.IndexSeek | p.NodeLabelScan | p.RelationshipScan

# An OR with more branches than this is not used to narrow the index range.
_BRANCHES_MAX = 8
# Below DISTINCT, an index with more entries per distinct key than this is not scanned for its
# order, because the scan would read too many entries per output row.
_DISTINCT_ENTRIES_MAX = 64


@dataclass(frozen=True)
class LeafRequirements:
    """The order, filters and limits that the plan above requires of a leaf.

    Attributes:
        order: pairs of a property key and a flag for descending. The key is None for a sort key
            that is not a property of the leaf's variable.
        filters: predicates that the leaf's rows must pass.
        known: variables that are bound before the leaf.
        limited: only the first rows are needed.
        nulls: rows without a value for the first sort key are needed, too.
        distinct: duplicates are dropped before the rows are counted.
    """

    order: list[tuple[str | None, bool]]
    filters: list[s.Expression]
    known: frozenset[str]
    limited: bool
    nulls: bool
    distinct: bool


def ordered_access(
    leaf: OrderedLeaf, wanted: LeafRequirements, statistics: Statistics
) -> tuple[p.Plan, int] | None:
    """Return an ordered replacement for ``leaf``, and the number of sort keys that it provides."""
    if isinstance(leaf, p.RelationshipScan):
        if len(leaf.types) != 1 or leaf.source == leaf.target:
            return None
        entity = "relationship"
        label = leaf.types[0]
    else:
        entity = "node" if isinstance(leaf, p.NodeLabelScan) else leaf.entity
        label = leaf.label
    deterministic = [test for test in wanted.filters if not is_random(test)]
    known = wanted.known | free_variables(own_parts(leaf))
    tests = Conditions(leaf.variable, [*ensured_by(leaf), *deterministic], known, entity)
    candidates = []
    if not is_random_step(leaf):
        for index in statistics.indexes(entity, label):
            scan, provided = _scan(leaf, label, index, tests, wanted)
            if isinstance(leaf, (p.IndexRange, p.IndexSeek)):
                candidates += [(scan, provided)] if provided and _asks_as_much(scan, leaf) else []
            elif provided and _beats_sorting(scan, index, tests, wanted, statistics):
                candidates.append((scan, provided))
    if not candidates:
        return None
    # Prefer more provided sort keys, then more equalities, and then the index with fewer keys.
    scan, provided = max(candidates, key=lambda one: (one[1], len(one[0].equal), -len(one[0].keys)))
    if not isinstance(leaf, p.RelationshipScan):
        return scan, provided
    # An index finds only the relationship, so bind its end nodes in a further step.
    ends = p.BoundRelationship(
        scan, leaf.variable, leaf.source, leaf.target, False, False, (), leaf.direction
    )
    return replace(ends, rows=leaf.rows), provided


def _branches(tests: Conditions, keys: Sequence[str]) -> tuple[p.KeyRange, ...]:
    """Return one index range per branch of the first OR that narrows a scan on ``keys``."""

    def branch(*way: s.Expression) -> p.KeyRange:
        """Return the range for one branch. Its tests of known values become the guard."""
        guard = all_of(filter(tests.knows, way))
        return replace(tests.given([*way, *tests.tests]).range(keys), guard=guard)

    # The range that all predicates give without looking into an OR.
    whole_range = branch()
    for alternatives in map(_alternatives, tests.tests):
        if not 1 < len(alternatives) <= _BRANCHES_MAX:
            continue
        ranges = [branch(*way) for way in alternatives]
        # ``a >= x AND (a > x OR b > y)``: the second branch only adds rows with ``a = x``.
        above = replace(whole_range, low_inclusive=False)
        below = replace(whole_range, high_inclusive=False)
        for bound, strict in ((whole_range.low, above), (whole_range.high, below)):
            if bound is not None and strict != whole_range and strict in ranges:
                tie = s.Binary(
                    "=", property_at(tests.variable, keys[len(whole_range.equal)]), bound
                )
                pairs = zip(alternatives, ranges, strict=True)
                ranges = [branch(tie, *way) if each == whole_range else each for way, each in pairs]
        # The OR narrows the scan only if each of its branches does.
        if whole_range not in ranges:
            return tuple(ranges)
    return ()


def _alternatives(test: s.Expression) -> list[list[s.Expression]]:
    """Convert a predicate to an OR of ANDs, truncated to ``_BRANCHES_MAX + 1`` branches."""
    if not isinstance(test, s.Binary) or test.operator not in ("AND", "OR"):
        return [[test]]
    left = _alternatives(test.left)
    right = _alternatives(test.right)
    found = left + right if test.operator == "OR" else [a + b for a in left for b in right]
    return found[: _BRANCHES_MAX + 1]


def _scan(
    leaf: OrderedLeaf, label: str, index: IndexUse, tests: Conditions, wanted: LeafRequirements
) -> tuple[p.IndexRange, int]:
    """Return an ordered scan of one index, and the number of sort keys that it provides."""
    equal = tests.equal
    unfixed_keys = [key for key in index.keys if key not in equal] if index.kind == "range" else []
    # A sort key that an equality fixes is provided for free. Any other must be the next unfixed key
    # of the index, in the same direction as those before. ``used`` counts the latter.
    provided = used = 0
    descending = False
    for key, down in wanted.order:
        if key not in equal:
            if unfixed_keys[used : used + 1] != [key] or (used and down != descending):
                break
            used = used + 1
            descending = down
        provided += 1
    excludes_nulls = (
        s.IsNull(property_at(leaf.variable, index.keys[0]), negated=True) in tests.tests
    )
    scan = tests.index_range(leaf.input, label, index.keys)
    if not used:
        return scan, 0
    # If rows without a value are wanted and nothing excludes them, the scan must add them.
    missing = used if wanted.nulls and not excludes_nulls and not scan.given else 0
    scan = replace(scan, branches=_branches(tests, index.keys), missing=missing, rows=leaf.rows)
    return replace(scan, ordered=True, descending=descending, timing=_timing(leaf)), provided


def _timing(leaf: p.Plan) -> p.Timing:
    """Choose how the ordered scan that replaces ``leaf`` handles errors in its bounds.

    It defers them to the filters from which it took the bounds. But a lookup with computed values
    may have no such filter, so its timing is kept.
    """
    if not isinstance(leaf, (p.IndexRange, p.IndexSeek)):
        return p.Timing.EARLY
    given = leaf.values if isinstance(leaf, p.IndexSeek) else leaf.given
    is_plain = all(isinstance(value, (s.Literal, s.Parameter, s.Variable)) for value in given)
    return p.Timing.EARLY if is_plain else leaf.timing


def _asks_as_much(scan: p.IndexRange, leaf: p.IndexRange | p.IndexSeek) -> bool:
    """Whether ``scan`` is at least as restrictive as the lookup ``leaf`` that it would replace."""
    if not {*ensured_by(scan)} >= {*ensured_by(leaf)}:
        return False
    if isinstance(leaf, p.IndexSeek):
        return not leaf.unique
    is_same_key = scan.keys[len(scan.equal)] == leaf.keys[len(leaf.equal)]
    return not leaf.ordered and (is_same_key or leaf.given == leaf.equal)


def _beats_sorting(
    scan: p.IndexRange,
    index: IndexUse,
    tests: Conditions,
    wanted: LeafRequirements,
    statistics: Statistics,
) -> bool:
    """Whether the ordered index ``scan`` is likely to beat a plain scan followed by a sort."""
    if not wanted.limited:
        keeps_most = all(isinstance(test, (s.HasLabels, s.IsNull)) for test in wanted.filters)
        return not wanted.distinct and (bool(scan.given) or keeps_most)
    if wanted.distinct and index.size > _DISTINCT_ENTRIES_MAX * index.distinct:
        return False
    # An equality on another property is likely to match few rows, unless it has few values.
    other_equalities = tests.equal.keys() - scan.keys[: len(scan.equal)]
    return all(statistics.few_values(scan.entity, scan.label, key) for key in other_equalities)
