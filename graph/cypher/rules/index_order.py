"""ORDER BY, ``min`` and ``max`` take their order from a range index.

With an index on ``:Post(at)``:

``MATCH (u:User)-[r:WROTE]->(p:Post) RETURN p ORDER BY p.at LIMIT 10``::

    Projection p                             Projection p
    Top anon ASC LIMIT 10                    Limit LIMIT 10
    Projection p.at AS anon                  Projection p
    Projection p                             Filter p:Post
    Filter p:Post                            Filter u:User
    Filter u:User                            Expand(All) (p)<-[r:WROTE]-(u)
    RelationshipScan (u)-[r:WROTE]->(p)      NodeIndexRange RANGE INDEX p:Post(at) ASC

The rule traces the sort columns down the plan to the *leaf*: the scan or lookup of the entity whose
properties they are. If an index provides the wanted order (``ordered_access.py``), an index scan
replaces the leaf, and the sort is removed. A LIMIT then ends the whole plan after a few rows. If
the index provides only the first sort columns, ``Top`` stays, and can stop once it has enough rows
and those columns change.

Most steps give their rows in the order of their input. The others run inside a ``KeepOrder``, which
restores the order for each chunk. That also serves an aggregation whose groups each belong to one
row of the leaf.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import count, takewhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by, subject_of, value_below
from rayft.graph.cypher.algebra.effects import has_state, is_random, is_write, writes
from rayft.graph.cypher.algebra.properties import is_single, keeps_order
from rayft.graph.cypher.plan.walk import split_chain, stacked, with_children
from rayft.graph.cypher.planner.access_paths.conditions import ensured_by, property_of
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import labels_in
from rayft.graph.cypher.rules.ordered_access import LeafRequirements, OrderedLeaf, ordered_access
from rayft.graph.cypher.rules.reversed_patterns import beginning_at
from rayft.graph.cypher.rules.semi_join_reducers import reducers_for
from rayft.graph.cypher.syntax import Expression, IsNull, Literal, Variable
from rayft.graph.cypher.syntax.variables import free_variables

# Steps that derive each output row from one input row, but may reorder the rows.
_ROW_WISE = (p.Apply, p.Optional, p.Repeat, p.ShortestPath, p.VariableExpand)
# These steps keep state across their whole input, so they cannot run chunk by chunk.
_SPANNING = (p.Cartesian, p.Distinct, p.HashJoin)
# The maximum number of expansions in a ``plain`` trace. For longer chains, ``ends.py`` is faster if
# duplicates do not matter.
_PLAIN_EXPANSIONS_MAX = 2
# The number of rows that a LIMIT is assumed to want.
_PAGE_ROWS = 100  # tuning only; tests vary it from 0 to 16

# The sort keys. Each has an expression (None if it cannot be traced), and a flag for descending.
Order = list[tuple[Expression | None, bool]]


def index_order(plan: p.Plan, statistics: Statistics, one_row: bool) -> p.Plan:
    """Replace sorts by ordered index scans. ``one_row`` says that the plan has one input row."""
    return _IndexOrderRule(statistics, one_row, count(1)).visit(plan)


@dataclass(frozen=True)
class _Trace:
    """The part of a plan between a sort and the scan or lookup (``leaf``) of its sort keys.

    Attributes:
        steps: the steps between the sort and the leaf, the highest first.
        loose: the number of steps from the leaf up to the last one that may reorder rows.
        order: the sort keys in terms of the leaf's variables.
    """

    steps: list[p.Step]
    loose: int
    leaf: OrderedLeaf
    order: Order

    @property
    def plain(self) -> bool:
        """Whether the steps all preserve row order, and include only a few expansions.

        Later rules then gain nothing by reordering rows or by dropping duplicates.
        """
        expansions = sum(isinstance(step, p.Expand) for step in self.steps)
        return not self.loose and expansions <= _PLAIN_EXPANSIONS_MAX


@dataclass(frozen=True)
class _IndexOrderRule:
    """Applies the rule. ``numbers`` supplies the suffixes of new hidden columns."""

    statistics: Statistics
    one_row: bool
    numbers: Iterator[int]

    def visit(self, plan: p.Plan) -> p.Plan:
        # Visit inner plans and the right sides of joins with ``one_row=True``: they either run for
        # one outer row at a time, or do not depend on the outer rows.
        main_inputs = plan.parts if isinstance(plan, (p.Union, p.Stages)) else p.children(plan)[:1]
        inner_rule = self if self.one_row else replace(self, one_row=True)
        plan = with_children(
            plan,
            lambda child: (self if any(child is o for o in main_inputs) else inner_rule).visit(
                child
            ),
        )
        if isinstance(plan, (p.Sort, p.Top)):
            return self._sort(plan)
        return self._extremes(plan) if isinstance(plan, p.Aggregation) else plan

    def _sort(self, plan: p.Sort | p.Top) -> p.Plan:
        """Remove a sort if an index provides its whole order, or else mark a presorted prefix."""
        order: Order = [(Variable(name), descending) for name, descending in plan.items]
        source, provided = self._ordered(plan.input, order, limited=isinstance(plan, p.Top))
        if provided < len(order):
            return replace(plan, input=source, presorted=provided) if type(plan) is p.Top else plan
        hidden = {name for name, _ in plan.items if name.startswith(p.HIDDEN)}
        if isinstance(source, p.Extend) and hidden.issuperset(dict(source.items)):
            source = source.input  # these columns were made for the sort alone
        if isinstance(plan, p.Sort):
            return source
        return p.Limit(source, plan.limit, plan.skip, rows=plan.rows)

    def _extremes(self, plan: p.Aggregation) -> p.Plan:
        """Answer ``min`` and ``max`` aggregates by ordered index scans that stop at one row.

        Each aggregate gets its own scan, which yields the row with its extreme value. The original
        aggregation then runs over the union of those few rows.
        """
        if plan.keys or not plan.aggregates or is_random(plan.input):
            return plan
        if any(item.function not in ("min", "max") for item in plan.aggregates):
            return plan
        values = tuple((item.name, item.arguments[0]) for item in plan.aggregates)
        parts: list[p.Plan] = []
        for item in plan.aggregates:
            (value,) = item.arguments
            source, provided = self._ordered(
                plan.input, [(value, item.function == "max")], limited=True, extreme=True
            )
            if not provided:
                return plan
            first = p.Limit(p.Filter(source, IsNull(value, negated=True)), Literal(1), None)
            parts.append(p.Project(first, values))
        names = tuple(item.name for item in plan.aggregates)
        aggregates = tuple(replace(a, arguments=(Variable(a.name),)) for a in plan.aggregates)
        source = parts[0] if len(parts) == 1 else p.Union(tuple(parts), names, rows=len(parts))
        return replace(plan, input=source, aggregates=aggregates)

    def _ordered(
        self, plan: p.Plan, order: Order, *, limited: bool, extreme: bool = False
    ) -> tuple[p.Plan, int]:
        """Try to make ``plan`` use an index's order. Also return how many sort keys that covers.

        ``limited`` says that only the first rows are needed, and ``extreme`` that they are needed
        for ``min`` or ``max``, which ignore nulls. If no index fits, the result is ``plan`` and 0.
        """
        trace = _traced(plan, order, self.statistics if limited else None)
        if trace is None or (not trace.plain and (extreme or not limited)) or has_state(plan):
            return plan, 0
        leaf = trace.leaf
        upward = trace.steps[::-1]
        # A scan that runs for several input rows gives a separate sorted run for each of them.
        if not self.one_row or not is_single(leaf.input) or writes(leaf.input):
            return plan, 0
        keys = [(property_of(leaf.variable, v) if v else None, down) for v, down in trace.order]
        # The filters right above the leaf show which variables are bound before it.
        filters = takewhile(lambda step: isinstance(step, p.Filter), upward)
        tests = tuple(test for step in filters for test in ensured_by(step))
        known = free_variables(tests) - bound_by(leaf)
        distinct = p.Distinct in map(type, upward)
        wanted = LeafRequirements(
            keys, _filters(trace.steps), known, limited, not extreme, distinct
        )
        replacement = ordered_access(trace.leaf, wanted, self.statistics)
        # ``replacement`` is the ordered scan, and the number of sort keys that it provides.
        return (
            (plan, 0)
            if replacement is None
            else (self._rebuilt(trace, replacement[0]), replacement[1])
        )

    def _rebuilt(self, trace: _Trace, leaf: p.Plan) -> p.Plan:
        """Put the traced steps on a new leaf, with a ``KeepOrder`` around those that reorder."""
        upward = trace.steps[::-1]
        if not trace.loose:
            return stacked(upward, leaf)
        # The filters right above the leaf stay below the ``KeepOrder``.
        filter_count = next(
            place for place, step in enumerate(upward) if type(step) is not p.Filter
        )
        inner = stacked(upward[filter_count : trace.loose], p.Argument())
        row = f"{p.HIDDEN}row order {next(self.numbers)}"
        keep_order = p.KeepOrder(stacked(upward[:filter_count], leaf), inner, row, rows=inner.rows)
        return stacked(upward[trace.loose :], keep_order)


def _traced(plan: p.Plan, order: Order, statistics: Statistics | None) -> _Trace | None:
    """Trace the first sort key down to the scan or lookup that binds its variable, if possible.

    If ``statistics`` is given, a pattern may be reordered so that it starts at that variable.
    """
    steps: list[p.Step] = []
    # The position in ``steps`` of the highest step that may reorder its rows.
    highest_loose: int | None = None
    # ``order[0][0]`` is the first sort key, as an expression on the output of ``plan``.
    while order[0][0] is not None and isinstance(plan, p.Step):
        variable = subject_of(order[0][0])
        if isinstance(plan, OrderedLeaf) and plan.variable == variable:
            loose = 0 if highest_loose is None else len(steps) - highest_loose
            trace = _Trace(steps, loose, plan, order)
            # Below a DISTINCT, leave a complex chain to the later rules, which reorder its steps.
            return trace if trace.plain or p.Distinct not in map(type, steps) else None
        # Three rewrites may produce a scan of the variable. After each, the loop looks again.
        if (
            isinstance(plan, p.Cartesian)
            and (scan_on_left := _scan_after(plan, variable)) is not None
        ):
            plan = scan_on_left
            continue
        if statistics and (scan := _scan_for_semi_join(plan, variable, steps, statistics)):
            plan = scan
            continue
        reordered = statistics and beginning_at(plan, variable or "", _filters(steps), statistics)
        if reordered:
            plan = reordered
            statistics = None
            continue
        # Otherwise go down one step.
        order = [(value_below(plan, value), descending) for value, descending in order]
        if _loses_order(plan, subject_of(order[0][0])):
            highest_loose = len(steps) if highest_loose is None else highest_loose
        elif not _hands_order_on(plan) or (highest_loose is not None and type(plan) in _SPANNING):
            return None
        steps.append(plan)
        plan = plan.input
    return None


def _scan_after(plan: p.Cartesian, variable: str | None) -> p.Plan | None:
    """Turn a product whose right side scans ``variable`` into a scan on top of its left side."""
    match split_chain(plan.right):
        case p.Argument(), [p.NodeLabelScan() | p.IndexSeek() | p.IndexRange() as scan, *rest]:
            is_filtered = all(isinstance(step, p.Filter) for step in rest)
            if scan.variable == variable and is_filtered and not is_random(plan.right):
                return stacked((scan, *rest), plan.input)
    return None


def _scan_for_semi_join(
    plan: p.Plan, variable: str | None, above: list[p.Step], statistics: Statistics
) -> p.Plan | None:
    """Replace a semi-join that is expected to find many nodes by a scan of their label.

    The estimate may be far too high, so the scan must be able to get a reducer.

    A reducer lets the scan skip the nodes that cannot match (``semi_join_reducers.py``).
    """
    if not isinstance(plan, p.Apply) or not plan.is_access_path or bound_by(plan) != {variable}:
        return None
    (name,) = bound_by(plan)
    for label in labels_in(_filters(above), name):
        size = statistics.label_count(label)
        # With ``n`` matches, an ordered scan reads ``size / n`` nodes for each row of the result.
        # That must cost less for a page of rows than finding all ``n`` matches.
        fills_page_cheaply = plan.inner.rows**2 > _PAGE_ROWS * size
        if (
            fills_page_cheaply
            and statistics.indexes("node", label)
            and reducers_for(name, above[::-1])
        ):
            return p.NodeLabelScan(plan.input, name, label, rows=plan.rows)
    return None


def _loses_order(plan: p.Plan, variable: str | None) -> bool:
    """Whether a step may reorder its rows, and wrapping it in ``KeepOrder`` is a valid remedy."""
    if isinstance(plan, p.Aggregation):
        return variable is not None and Variable(variable) in dict(plan.keys).values()
    if isinstance(plan, p.Apply):
        return bool(plan.imports) and not plan.writes
    return isinstance(plan, _ROW_WISE)


def _hands_order_on(step: p.Plan) -> bool:
    """Whether a step preserves order, and tolerates a reordered input or a ``KeepOrder``."""
    is_fixed = is_write(step) or isinstance(step, (p.Argument, p.KeepOrder, p.Recall))
    return keeps_order(step) and not is_fixed


def _filters(steps: Sequence[p.Plan]) -> list[Expression]:
    """Return the filter predicates below the lowest step that may rebind variables."""
    naming = p.Aggregation, p.Extend, p.Project
    before = takewhile(lambda step: type(step) not in naming, reversed(steps))
    return [test for step in before if isinstance(step, p.Filter) for test in ensured_by(step)]
