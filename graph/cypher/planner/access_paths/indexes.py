"""Access paths through indexes, with their row estimates.

An index can answer these predicates on one variable, if the compared value is already known:

* equality on all its keys, or equality on a prefix of its keys and a range on the next key;
* ``key IN list``, wherever it could answer an equality;
* ``STARTS WITH``, and for a text index also ``ENDS WITH``, ``CONTAINS`` and equality;
* for a point index: distances, bounding boxes and equality.

Estimates come from the numbers of entries and distinct keys, and for a range from the values of its
bounds. So the more selective of two indexes wins. A predicate that an index answers exactly is
*consumed*; the others stay as filters. A later step binds the end nodes of relationships that an
index has found.
"""

from __future__ import annotations

from collections.abc import Iterator, Set
from copy import copy
from dataclasses import dataclass, replace
from math import prod
from typing import NamedTuple

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.plan.walk import stacked, steps_of
from rayft.graph.cypher.planner.access_paths.conditions import (
    Compared,
    Conditions,
    links_of,
    property_of,
)
from rayft.graph.cypher.planner.access_paths.predicates import members_of
from rayft.graph.cypher.planner.context import IndexUse, Statistics
from rayft.graph.cypher.planner.probes import (
    SKEWED_VALUES_MAX,
    IndexProbe,
    ListProbe,
    Probe,
    sample_probe,
)
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.kinds import NODE
from rayft.graph.cypher.syntax.variables import all_of, free_variables

IN_ROWS = 5.0  # the assumed length of a list whose value is not known
# A small penalty, so that a tie goes to the index with fewer keys, or to a range index.
_WIDER = 1.01
# The selectivity of a range with 0, 1 or 2 bounds whose values are not known.
_BOUNDED_SHARES = (1.0, 0.3, 0.1)
# For an index with fewer entries than this, the counted size of a range may raise the default
# estimate but not lower it, because the statement itself may add many more entries.
_COUNTED_ENTRIES_MIN = 100  # tuning only; tests vary it from 1 to 16
# The minimum estimate for a range. An empty range may grow while its plan is cached, so it must not
# look like a unique lookup.
_RANGE_ROWS_MIN = 2.0
# The largest fraction of an index that a scan below a LIMIT is expected to read.
_LIMITED_SHARE = 0.1  # tuning only; tests vary it from 1 to 0
_AREA_SHARE = 0.05  # the assumed selectivity of a box or distance
_SEARCHES = {"STARTS_WITH": 0.05, "ENDS_WITH": 0.05, "CONTAINS": 0.1}  # assumed selectivities


@dataclass(frozen=True)
class AccessPath:
    """One way to find a variable's entities: a lookup if ``seek`` is true, and otherwise a scan.

    ``leaf`` is the plan, with an ``Argument`` as a placeholder that ``on()`` replaces by the real
    input. The plan answers the ``consumed`` predicates exactly. It also uses the ``implied``
    predicates, but these stay as filters.
    """

    variable: str
    rows: float
    seek: bool
    consumed: tuple[s.Expression, ...]
    leaf: p.Plan
    entity: str = NODE
    implied: tuple[s.Expression, ...] = ()
    # Whether this is a range scan in an order that a LIMIT can use (``limited_sort_keys``).
    gives_order: bool = False

    def on(self, plan: p.Plan) -> p.Plan:
        """Put the access path on top of ``plan``, and scale its row estimates to that input."""
        *first, last = steps_of(self.leaf)
        below = stacked([replace(step, rows=plan.rows * step.rows) for step in first], plan)
        return with_fields(last, {"input": below, "rows": max(plan.rows, 1.0) * self.rows})

    def answers(self, test: s.Expression) -> bool:
        """Whether this very predicate is consumed, so that it needs no filter."""
        return any(test is each for each in self.consumed)

    def accounts_for(self, test: s.Expression) -> bool:
        """Whether ``rows`` already includes the effect of a predicate."""
        return self.answers(test) or any(link in self.implied for link in links_of(test))

    def needs(self, bound: Set[str]) -> bool:
        """Whether the result may differ between input rows with the variables ``bound``."""
        leaf = self.leaf
        named = not bound.isdisjoint(free_variables(leaf))
        parts = leaf.parts if isinstance(leaf, p.AccessUnion) else (leaf,)
        return named or any(isinstance(part, p.Apply) for part in parts) or is_random(leaf)


def index_paths(wanted: Conditions, label: str, statistics: Statistics) -> Iterator[AccessPath]:
    """All access paths through the indexes on one label or relationship type."""
    if all(isinstance(test, s.HasLabels) for test in wanted.tests):
        return
    indexes = statistics.indexes(wanted.entity, label)
    compared = {each.key for each in wanted.comparisons}
    for index in indexes:
        if index.kind != "point" and index.keys[0] not in compared:
            continue
        lookup = _IndexCandidate(wanted, label, index, indexes, statistics)
        yield from lookup.by_range() if index.kind == "range" else lookup.by_search()


def measured_range(
    wanted: Conditions, label: str | None, keys: tuple[str, ...], statistics: Statistics
) -> float | None:
    """Estimate how many entities lie in the range that the predicates select on ``keys``.

    The entries of an index are counted if possible. Otherwise a sample is used.
    """
    if label is not None and any(i.keys == keys for i in statistics.indexes(wanted.entity, label)):
        counted = statistics.measure(IndexProbe(wanted.entity, label, keys, wanted.range(keys)))
        if counted is not None:
            return counted
    test = all_of([each.test for each in wanted.bounds(keys[0])])
    probe = sample_probe(wanted.entity, label, test) if test else None
    return statistics.measure(probe) if probe else None


def list_length(members: s.Expression, statistics: Statistics) -> float:
    """Estimate a list's length. All short list parameters get one estimate, to share a plan."""
    if isinstance(members, s.ListLiteral):
        return len(members.items)
    return max(statistics.measure(ListProbe(members)) or 0.0, IN_ROWS)


class _IndexCandidate(NamedTuple):
    """One index, and the conditions that it might answer."""

    wanted: Conditions
    label: str
    used: IndexUse
    indexes: tuple[IndexUse, ...]  # all indexes on the label
    statistics: Statistics

    def _path(
        self,
        leaf: p.Plan,
        rows: float,
        *consumed: s.Expression,
        implied: tuple[s.Expression, ...] = (),
    ) -> AccessPath:
        wanted = self.wanted
        return AccessPath(wanted.variable, rows, True, consumed, leaf, wanted.entity, implied)

    @property
    def _head(self) -> tuple[p.Plan, str, str]:
        """The first constructor arguments of every index step: input, variable and label."""
        return p.Argument(), self.wanted.variable, self.label

    def by_range(self) -> Iterator[AccessPath]:
        """Yield the access paths through a range index.

        They use equalities on the leading keys, and then a range or an IN list on the next key.
        """
        wanted = self.wanted
        index = self.used
        keys = self.used.keys
        key_range = wanted.range(keys)
        equalities = len(key_range.equal)
        tests = [wanted.equal[key].test for key in keys[:equalities]]
        # With an equality on every key, this is a point lookup.
        if equalities == len(keys):
            seek = p.IndexSeek(*self._head, keys, key_range.equal, index.unique, wanted.entity)
            share = (
                self.statistics.observed.get(seek.predicate) if self.statistics.observed else None
            )
            if share and not index.unique:
                rows = max(share * index.size, 1.0)
            else:
                probe = IndexProbe(wanted.entity, self.label, keys, key_range)
                rows = self._skewed_rows(probe) or index.rows_of()
            yield self._path(seek, rows, *tests)
            return
        bounds = tuple(each.test for each in wanted.bounds(keys[equalities]))
        # An index with one key answers STARTS WITH exactly. Other bounds stay as filters.
        if key_range.prefix is not None and len(keys) == 1:
            tests = [*bounds]
            bounds = ()
        if key_range.given:
            scan = wanted.index_range(p.Argument(), self.label, keys)
            path = self._path(scan, self._range_rows(key_range), *tests, implied=bounds)
            ranged = s.Property(s.Variable(wanted.variable), keys[equalities])
            # If the query wants only the first rows in this order, the scan will end early.
            if key_range.given != key_range.equal and ranged in self.statistics.sort_keys:
                rows_max = max(index.rows_of(equalities) * _LIMITED_SHARE, _RANGE_ROWS_MIN)
                path = replace(path, rows=min(path.rows, rows_max), gives_order=True)
            yield path
        for listed in wanted.on(keys[equalities], "IN")[:1]:
            yield from self._by_list(keys[equalities], listed)

    def _skewed_rows(self, probe: Probe | None) -> float | None:
        """The measured rows of a lookup of a flag or a status; None for other indexes."""
        index = self.used
        is_large = min(index.size, self.statistics.relationships) >= _COUNTED_ENTRIES_MIN
        if probe is None or index.unique or not is_large or index.distinct > SKEWED_VALUES_MAX:
            return None
        rows = self.statistics.measure(probe)
        return None if rows is None else max(rows, _RANGE_ROWS_MIN)

    def _range_rows(self, part: p.KeyRange) -> float:
        """Estimate the index entries in a range, using the values of its bounds if known."""
        index = self.used
        length = len(part.equal)
        bounds = len(part.given) - length
        counted = None
        if bounds and max(index.size, self.statistics.relationships) >= _COUNTED_ENTRIES_MIN:
            counted = measured_range(self.wanted, self.label, index.keys, self.statistics)
        if counted is not None and index.size >= _COUNTED_ENTRIES_MIN:
            return min(max(counted, _RANGE_ROWS_MIN), index.size)
        # An index on exactly the keys with equalities gives the best estimate for that prefix.
        exact = [i for i in self.indexes if (i.keys, i.kind) == (index.keys[:length], "range")]
        rows = exact[0].rows_of() * _WIDER if exact else index.rows_of(length)
        share = _BOUNDED_SHARES[bounds] if part.prefix is None else _SEARCHES["STARTS_WITH"]
        if observed := self.statistics.observed:
            tests = [each.test for each in self.wanted.bounds(index.keys[length])]
            if shares := [observed[test] for test in tests if test in observed]:
                return max(rows * prod(shares), _RANGE_ROWS_MIN)
        return max(rows * share, counted or 1.0, 1.0)

    def _by_list(self, key: str, listed: Compared) -> Iterator[AccessPath]:
        """Yield the path for ``key IN list``. A composite index does one lookup for each member."""
        if len(self.used.keys) == 1:
            step = p.IndexIn(*self._head, key, listed.value, self.wanted.entity)
            rows = self._skewed_rows(sample_probe(self.wanted.entity, self.label, listed.test))
            rows = rows or self._list_rows(listed, max(self.used.rows_of(), 1.0))
            yield self._path(step, rows, listed.test)
            return
        # Unwind the list, and plan the lookup as if ``key`` had to equal each member.
        name = f"{p.HIDDEN}{self.wanted.variable}.{key}"
        wanted = copy(self.wanted)
        wanted.equal = {**wanted.equal, key: listed._replace(value=s.Variable(name))}
        members = p.Unwind(p.Argument(), members_of(listed.value), name, rows=IN_ROWS)
        *_, each = self._replace(wanted=wanted).by_range()
        yield replace(each, rows=self._list_rows(listed, each.rows), leaf=each.on(members))

    def _list_rows(self, listed: Compared, member_rows: float) -> float:
        """Estimate the index entries that match ``key IN list``, at ``member_rows`` per member."""
        rows = IN_ROWS * member_rows
        size = self.used.size
        if size < _COUNTED_ENTRIES_MIN:
            return rows
        return max(rows, min(list_length(listed.value, self.statistics) * member_rows, size))

    def by_search(self) -> Iterator[AccessPath]:
        """Yield the access paths through a text or point index."""
        wanted = self.wanted
        index = self.used
        key = self.used.keys[0]
        if index.kind == "text":
            for each in wanted.on(key, *_SEARCHES):
                yield self._path(self._search(each), self._search_rows(each) * _WIDER, each.test)
        if equal := wanted.equal.get(key):
            # These indexes do not hold values of all types, so the predicate stays as a filter.
            yield self._path(self._search(equal), index.rows_of() * _WIDER, implied=(equal.test,))
        if index.kind == "point":
            for test, shape, point, values in _areas(wanted):
                if property_of(wanted.variable, point) == key and wanted.knows(values):
                    step = p.IndexArea(*self._head, key, shape, values, wanted.entity)
                    yield self._path(step, max(index.size * _AREA_SHARE, 1.0), implied=(test,))

    def _search_rows(self, compared: Compared) -> float:
        if compared.operator == "STARTS_WITH":
            return self._range_rows(p.KeyRange(prefix=compared.value))
        size = self.used.size
        probe = sample_probe(self.wanted.entity, self.label, compared.test)
        sampled = self.statistics.measure(probe) if probe and size >= _COUNTED_ENTRIES_MIN else None
        return max(sampled or size * _SEARCHES[compared.operator], 1.0)

    def _search(self, compared: Compared) -> p.IndexSearch:
        asked = self.used.keys[0], compared.operator.replace("_", " "), compared.value
        return p.IndexSearch(*self._head, *asked, self.used.kind, self.wanted.entity)


def _areas(
    wanted: Conditions,
) -> Iterator[tuple[s.Expression, str, s.Expression, tuple[s.Expression, ...]]]:
    """Yield (predicate, shape, point, bounds) for each bounding-box or distance predicate."""
    for each in (*wanted.comparisons, *wanted.tests):
        match each:
            case s.FunctionCall("point.withinbbox", (point, low, high)):
                yield each, "box", point, (low, high)
            case Compared(s.FunctionCall("point.distance" | "distance", (a, b)), _, "<" | "<="):
                yield each.test, "distance", a, (b, each.value)
                yield each.test, "distance", b, (a, each.value)
