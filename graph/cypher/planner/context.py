"""The planner's shared state: scope, fresh names, statistics, and pattern lifting.

A ``Scope`` lists the variables that are bound before a clause, with the types of their columns.
Patterns inside expressions (``(a)-->(b)`` as a predicate, ``COUNT {}``, comprehensions) are
*lifted*: a ``RollUp`` below the clause computes each as a hidden column, and the expression refers
to that column. So the expression compiler never meets a pattern.

For example, ``WHERE COUNT { (a)-->() } > 2`` becomes a ``RollUp`` that stores the count in a column
such as ``@v1``, and a filter ``@v1 > 2``. ``PlannerContext.lift`` does this.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import NamedTuple, cast

from msgspec import Struct

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.algebra.types import Types
from rayft.graph.cypher.binder.clauses import BoundQuery
from rayft.graph.cypher.planner.guards import Guards, conditions_of, guard_without, needs_guard
from rayft.graph.cypher.planner.logical.arguments import by_values
from rayft.graph.cypher.planner.logical.building import pipeline_of
from rayft.graph.cypher.planner.logical.operators import Pipeline, is_recursive
from rayft.graph.cypher.planner.probes import (
    Measure,
    not_measured,
)
from rayft.graph.cypher.runtime.procedure import Procedures
from rayft.graph.cypher.syntax.kinds import ANY, NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.trees import PATTERNS, bound_variables
from rayft.graph.cypher.syntax.variables import (
    Names,
    descendants,
    free_variables,
    has_pattern,
    mentioned,
    rewrite,
    with_children,
    written_name,
)
from rayft.graph.errors import CypherSyntaxError
from rayft.graph.limits import COMPARED_PAIRS_MAX
from rayft.graph.supervision import count_work
from rayft.graph.values.vector import Kind

# How each variable's column is stored: as ids (NODE, RELATIONSHIP), as OBJECT (a path or a list of
# relationships), or in an unknown form (None). ``types_of`` gives the Cypher types.
Scope = dict[str, Kind | None]
Planned = tuple[p.Plan, Scope]  # a plan, and the variables of its rows
Patterns = tuple[s.PathPattern, ...]
# Describes an expansion for estimates: the label of its source nodes, its relationship types, and
# its direction.
Way = tuple[str | None, tuple[str, ...], str]

_Subquery = (
    s.CollectSubquery
    | s.CountSubquery
    | s.ExistsSubquery
    | s.PatternComprehension
    | s.PatternCount
    | s.PatternPredicate
)
# The minimum number of input rows for passing property values to a subquery instead of their
# entities. With fewer rows, caching its results by value does not pay.
_MANY_ROWS = 100  # tuning only; tests vary it from 0 to 16
_TYPES: dict[Kind | None, str] = {Kind.NODE: NODE, Kind.RELATIONSHIP: RELATIONSHIP}


class IndexUse(Struct, frozen=True):
    """An index that the planner may use.

    ``kind`` is ``range``, ``text`` or ``point``. ``size`` counts entries, and ``distinct`` keys.
    """

    keys: tuple[str, ...]
    kind: str
    unique: bool
    size: float
    distinct: float

    def rows_of(self, length: int | None = None) -> float:
        """Estimate the entries that match an equality on the first ``length`` keys, or on all.

        For a prefix of the keys, all keys are assumed to be equally selective.
        """
        if length is None or length == len(self.keys):
            # A unique index finds at most one entry, and so ranks before any other index.
            return 0.95 if self.unique else max(self.size / self.distinct, 1.0)
        return float(self.size / self.distinct ** (length / len(self.keys)))


@dataclass(frozen=True, eq=False, repr=False)
class Statistics:
    """The counts and samples of the graph from which the planner estimates costs."""

    nodes: float
    relationships: float
    label_count: Callable[[str], int]
    type_count: Callable[[str], int]
    # Sampled average degrees and label frequencies: the methods of ``Sample`` in ``samples.py``.
    degree: Callable[[str | None, tuple[str, ...], str], float]
    degree_behind: Callable[[Way, Way], float]
    share: Callable[[str | None, tuple[str, ...], str, str], float]
    # Returns the indexes for a kind of entity (``node`` or ``relationship``) and a label or type.
    indexes: Callable[[str, str], tuple[IndexUse, ...]]
    # For (entity, label or type, key), returns the fraction of entities that have the property, and
    # its number of distinct values.
    values: Callable[[str, str | None, str], tuple[float, float]]
    # For (entity, label or type, key), returns whether the property has few distinct values, so
    # that each of them is likely to be common.
    few_values: Callable[[str, str | None, str], bool]
    measure: Measure = not_measured
    # The selectivities that earlier runs have observed (``statements/observations.py``).
    observed: Mapping[s.Expression, float] = field(default_factory=dict)
    # The ``limited_sort_keys`` of the query that is being planned.
    sort_keys: Container[s.Property] = ()
    # Whether some relationships have deleted end nodes, so that a scan of nodes would miss them.
    dangling: bool = False

    def relationships_of(self, types: tuple[str, ...]) -> float:
        return float(sum(map(self.type_count, types))) if types else self.relationships


class PlannedQuery(NamedTuple):
    """A plan, the names of its result columns (none without RETURN), and all its variables."""

    plan: p.Plan
    fields: tuple[str, ...]
    scope: Scope


def united(parts: list[PlannedQuery], *, distinct: bool, in_order: bool = False) -> PlannedQuery:
    """Plan a UNION. With ``in_order``, its rows keep the order of the subquery's outer rows."""
    if len(parts) == 1:
        return parts[0]
    # All parts have the same result columns, so the first part supplies their names.
    (_, names, kinds), rows = parts[0], sum(part.plan.rows for part in parts)
    plan: p.Plan = p.Union(tuple(part.plan for part in parts), names, rows=rows)
    plan = p.RowOrder(plan, rows=rows) if in_order else plan
    if distinct and names:
        plan = p.Distinct(plan, names, rows=rows)
    # A column's kind is known only if all parts agree on it.
    scope = {n: kinds[n] if all(o.scope.get(n) is kinds[n] for o in parts) else None for n in names}
    return PlannedQuery(plan, names, scope)


class _ScopeTypes(Mapping[str, str]):
    """The types of a scope's variables. They are looked up when needed, as a scope may be large."""

    def __init__(self, scope: Scope, by_kind: Mapping[Kind | None, str], declared: Types) -> None:
        self._scope = scope
        self._by_kind = by_kind
        self._declared = declared

    def __getitem__(self, name: str) -> str:
        return self._by_kind.get(self._scope[name]) or self._declared.get(name, ANY)

    def __iter__(self) -> Iterator[str]:
        return iter(self._scope)

    def __len__(self) -> int:
        return len(self._scope)


@dataclass(eq=False, repr=False)
class PlannerContext:
    """The state that is shared while one query is planned.

    ``plan_pattern`` and ``plan_pipeline`` are passed in to avoid an import cycle: they lift
    patterns, and lifting calls them.
    """

    statistics: Statistics
    procedures: Procedures
    plan_pattern: Callable[[PlannerContext, p.Plan, Patterns, s.Expression | None, Scope], Planned]
    plan_pipeline: Callable[[PlannerContext, Pipeline, Scope, Scope, Names], PlannedQuery]
    query: BoundQuery
    # The labels that earlier clauses have required of variables, for estimates.
    labels: dict[str, set[str]] = field(default_factory=dict)
    # Whether the pattern of a semi-join is being planned (``matching/semi_joins.py``).
    in_semi_join: bool = False
    # The expansion by which an earlier clause has reached each node, for estimates.
    reached: dict[str, Way] = field(default_factory=dict)
    # The node variables that are the only output of their pattern, and whose duplicates are
    # ignored, as in ``RETURN DISTINCT b``. This is only used for estimates.
    distinct_ends: set[str] = field(default_factory=set)
    # Whether an earlier clause may have deleted the entity in a variable.
    has_deleted: bool = False
    # The estimated number of outer rows for which the current subquery runs.
    runs: float = 1.0
    _counter: int = field(default=0)
    _compared_pairs: int = field(default=0)

    def count_compared_pair(self) -> None:
        """Count a filter that tells two relationships apart, and refuse too many of them."""
        count_work()
        self._compared_pairs += 1
        if self._compared_pairs > COMPARED_PAIRS_MAX:
            raise CypherSyntaxError(
                f"The query must compare more than {COMPARED_PAIRS_MAX:,} pairs of relationships,"
                " since those of one MATCH must differ. Split the MATCH into several, or write"
                " MATCH REPEATABLE ELEMENTS.",
                detail="QueryTooComplex",
            )

    def fresh(self, prefix: str) -> str:
        """Return a new name for a hidden column, such as ``@row3`` for the prefix ``row``."""
        self._counter += 1
        return f"{p.HIDDEN}{prefix}{self._counter}"

    @contextmanager
    def for_each_row(self, outer: p.Plan) -> Iterator[None]:
        """Multiply ``runs`` by the rows of ``outer`` while the block plans a subquery for them."""
        runs = self.runs
        self.runs *= max(outer.rows, 1.0)
        yield
        self.runs = runs

    def plan_clauses(
        self,
        clauses: tuple[s.Clause, ...],
        scope: Scope,
        imported: Scope,
        kept: Names = frozenset(),
        *,
        is_counted: bool = False,
    ) -> PlannedQuery:
        """Plan a sequence of bound clauses. See ``planner.plan_pipeline`` for the arguments."""
        pipeline = pipeline_of(clauses, scope, imported, self.fresh)
        pipeline = replace(pipeline, is_counted=True) if is_counted else pipeline
        return self.plan_pipeline(self, pipeline, scope, imported, kept)

    def named(self, path: s.PathPattern) -> s.PathPattern:
        """Give a hidden name to each anonymous node and relationship of a fixed-length path."""
        nodes = tuple(replace(n, variable=n.variable or self.fresh("n")) for n in path.nodes)
        steps = tuple(replace(r, variable=r.variable or self.fresh("r")) for r in path.singles)
        return replace(path, nodes=nodes, relationships=steps)

    def types_of(self, scope: Scope) -> Types:
        """Return the type of each variable in a scope, including the planner's hidden ones."""
        if self.has_deleted:
            return _ScopeTypes(scope, {}, self.query.surviving_types)
        return _ScopeTypes(scope, _TYPES, self.query.types)

    # ----------------------------------------------------------------- lifting of patterns

    def filtered(self, plan: p.Plan, predicates: Iterable[s.Expression], scope: Scope) -> p.Plan:
        """Add a filter for each predicate, without changing the row estimate."""
        for predicate in predicates:
            plan = p.Filter(*self.lift(plan, predicate, scope), rows=plan.rows)
        return plan

    def lift[Tree](self, plan: p.Plan, tree: Tree, scope: Scope) -> tuple[p.Plan, Tree]:
        """Replace the subqueries in a tree by columns, and extend the plan to compute them.

        Returns the extended plan and the rewritten tree. Each nested function below adds its steps
        to ``plan`` as a side effect.
        """
        if not has_pattern(tree):
            return plan, tree

        def as_column(value: s.Expression) -> s.Expression:
            """Compute ``value`` as a new column for all rows."""
            nonlocal plan
            plan, value = self.lift(plan, value, scope)
            plan = extended(plan, {(name := self.fresh("v")): value})
            return s.Variable(name)

        def as_column_where(test: s.Expression, value: s.Expression) -> s.Expression:
            """Compute ``value`` only for the rows that pass ``test``. It is null for the others."""
            nonlocal plan
            # An inner plan collects a list of one value, or an empty list, whose element 0 is null.
            passing = p.Filter(p.Argument(rows=plan.rows), test, rows=plan.rows)
            plan, values = self._collected(plan, (passing, scope), value)
            return s.Index(values, s.Literal(0))

        guards = Guards(self.types_of(scope), as_column, as_column_where)

        def visit(node: object) -> s.Expression | None:
            """Return the replacement for a node of the tree, or None to visit its children."""
            nonlocal plan
            # A pattern that can fail must run only for the rows that reach it (``guards.py``).
            if (divided := guards.divided(node)) is not None:
                return rewrite(divided, visit)
            if isinstance(node, PATTERNS):
                plan, column = self._computed(plan, node, scope)
                return column
            if isinstance(node, s.Fallback) and has_pattern(node):
                plan, column = self._caught(plan, node, scope)
                return column
            if isinstance(node, s.ListComprehension) and has_pattern(node):
                plan, column = self._unwound(plan, node, scope)
                return column
            if isinstance(node, s.Quantifier) and has_pattern(node.predicate):
                # ``any(x IN l WHERE test)`` becomes ``any(y IN [x IN l | test] WHERE y)``.
                values = s.ListComprehension(node.variable, node.source, None, node.predicate)
                name = self.fresh("x")
                return s.Quantifier(node.quantifier, name, rewrite(values, visit), s.Variable(name))
            if isinstance(node, s.Reduce) and has_pattern(node.body):
                plain = _without_patterns(node, s.Variable(self.fresh("l")), guards.types)
                return rewrite(plain, visit)
            return None

        lifted = rewrite(tree, visit)
        return plan, lifted

    def _caught(self, plan: p.Plan, node: s.Fallback, scope: Scope) -> tuple[p.Plan, s.Expression]:
        """Compute a ``Fallback`` predicate as a column, catching errors in its subqueries, too.

        A ``Fallback`` has the value ``node.otherwise`` for a row whose evaluation raises an error.
        """
        with self.for_each_row(plan):
            inner, test = self.lift(p.Argument(), node.value, scope)
        # A CAUGHT semi-join drops the rows that raise an error. If those rows should pass, negate
        # the predicate, and then negate the result.
        if node.otherwise:
            test = s.Unary("NOT", s.FunctionCall("coalesce", (test, s.Literal(False))))
        row = self.fresh("row")
        step = p.SemiApply(p.Argument(), p.Filter(inner, test), row, timing=p.Timing.CAUGHT)
        plan, column = self._column(plan, step, "exists")
        return plan, s.Unary("NOT", column) if node.otherwise else column

    def _computed(self, plan: p.Plan, node: _Subquery, scope: Scope) -> tuple[p.Plan, s.Expression]:
        """Add a column with the result of a subquery. An uncorrelated subquery runs only once."""
        is_uncorrelated = bool(scope) and scope.keys().isdisjoint(free_variables(node))
        if not (is_uncorrelated and self.query.is_optimized):
            plan, node, values = self.with_values(plan, node, scope)
            with self.for_each_row(plan):
                return self._roll_up(plan, node, scope | values)
        # An ``Apply`` without imports runs its inner plan once, and joins the result with each row.
        inner, column = self._roll_up(p.Argument(), node, {})
        names = ((column.name, int(Kind.OBJECT)),)
        return p.Apply(plan, inner, self.fresh("row"), (), names, rows=plan.rows), column

    def with_values[Tree](
        self, plan: p.Plan, tree: Tree, seen: Scope
    ) -> tuple[p.Plan, Tree, Scope]:
        """Pass property values to a subquery instead of entities (``logical/arguments.py``).

        Returns the plan with a column for each value, the rewritten subquery, and the new columns.
        """
        if plan.rows < _MANY_ROWS or not self.query.is_optimized:
            return plan, tree, {}
        tree, items = by_values(tree, self.types_of(seen), self.fresh)
        return extended(plan, items), tree, dict.fromkeys(items)

    def _roll_up(self, plan: p.Plan, node: _Subquery, scope: Scope) -> tuple[p.Plan, s.Variable]:
        """Add a ``RollUp`` that runs a subquery for each row. Return the plan and its column."""
        if isinstance(node, s.PatternComprehension):
            matches = self.plan_pattern(self, p.Argument(), (node.pattern,), node.predicate, scope)
            return self._collected(plan, matches, node.projection)
        if isinstance(node, s.PatternCount) and any(map(is_recursive, node.patterns)):
            # Planned as a pipeline, a variable-length pattern can be counted for each length.
            clause = s.Match(node.patterns, node.where, False)
            inner = self.plan_clauses((clause,), scope, {}, is_counted=True).plan
        elif isinstance(node, (s.PatternCount, s.PatternPredicate)):
            inner, _ = self.plan_pattern(self, p.Argument(), node.patterns, node.where, scope)
        else:
            mentioned_names = mentioned(node.query)
            imports = {name: kind for name, kind in scope.items() if name in mentioned_names}
            is_counted = isinstance(node, s.CountSubquery) and all(node.query.union_all)
            parts = [
                self.plan_clauses(part.clauses, imports, imports, is_counted=is_counted)
                for part in node.query.parts
            ]
            inner, columns, _ = united(parts, distinct=not all(node.query.union_all))
        if isinstance(node, s.CollectSubquery):
            return self._column(plan, inner, "collect", columns[0])
        is_test = isinstance(node, (s.ExistsSubquery, s.PatternPredicate))
        return self._column(plan, inner, "exists" if is_test else "count")

    def _column(self, plan: p.Plan, inner: p.Plan, *how: str) -> tuple[p.Plan, s.Variable]:
        """Add a ``RollUp`` of ``inner``. ``how`` is its mode and, for ``collect``, the column."""
        row = self.fresh("row")
        name = self.fresh("v")
        return p.RollUp(plan, inner, row, name, *how, rows=plan.rows), s.Variable(name)

    def _collected(
        self, plan: p.Plan, rows: Planned, value: s.Expression
    ) -> tuple[p.Plan, s.Variable]:
        """Add a column that lists ``value`` for each of ``rows``, an inner plan with its scope."""
        (inner, value), name = self.lift(rows[0], value, rows[1]), self.fresh("c")
        return self._column(plan, extended(inner, {name: value}), "collect", name)

    def _unwound(
        self, plan: p.Plan, node: s.ListComprehension, scope: Scope
    ) -> tuple[p.Plan, s.Case]:
        """Plan a list comprehension that contains a pattern: unwind, filter, and collect again."""
        plan, source = self.lift(plan, node.source, scope)
        item = node.variable
        list_column = s.Variable(self.fresh("l"))
        test = node.predicate
        value = node.projection
        inner: p.Plan = p.Unwind(p.Argument(), list_column, item, rows=10.0)
        plan = extended(plan, {list_column.name: source})
        scope = {**scope, item: None}
        with self.for_each_row(plan):
            inner = p.Filter(*self.lift(inner, test, scope), rows=5.0) if test else inner
            plan, collected = self._collected(plan, (inner, scope), value or s.Variable(item))
        # A comprehension over null is null, and not the empty list that was collected.
        return plan, s.Case(None, ((s.IsNull(list_column, False), s.Literal(None)),), collected)


def _without_patterns(node: s.Reduce, pair: s.Variable, types: Types) -> s.Reduce:
    """Move the patterns in a ``reduce`` body into its list, which precomputes them per element.

    A pattern takes along the conditions that guard it, except those that read the accumulator.

    For example, ``reduce(t = 0, x IN l | t + COUNT { (x)-->() })`` becomes ``reduce(t = 0, pair IN
    [x IN l | [x, COUNT { (x)-->() }]] | t + pair[1])``.

    Args:
        pair: a fresh variable for an element together with the values of its patterns.

    Raises:
        CypherSyntaxError: a pattern depends on what has been reduced so far.
    """
    # The expressions that make up ``pair``: first the element itself, and then each moved pattern.
    pair_items: list[s.Expression] = [s.Variable(node.variable)]
    unknown = {node.accumulator}  # the variables that the list cannot read

    def move(part: object, tests: list[s.Expression]) -> object:
        """Rewrite a part of the body to read ``pair``. ``tests`` hold wherever it is evaluated."""
        if part == pair_items[0]:
            return s.Index(pair, s.Literal(0))
        loop_variables = {*bound_variables(part)} if isinstance(part, s.Expression) else set()
        # Descend, unless this is a pattern, or an inner loop whose variable a pattern reads. Those
        # move into the list as a whole.
        if not isinstance(part, PATTERNS) and not (
            loop_variables and loop_variables & named_in_patterns(part)
        ):
            unknown.update(loop_variables)
            # An inner loop may have no element, so it guards its body like an unknown test.
            tests = [*tests, *map(s.Variable, loop_variables)]
            guarded = {id(operand): more for operand, more in conditions_of(part)}
            return with_children(
                part, lambda child: move(child, tests + guarded.get(id(child), []))
            )
        assert isinstance(part, s.Expression)
        if node.accumulator in free_variables(part):
            raise CypherSyntaxError(
                f"A pattern or subquery in reduce() can use {written_name(node.variable)}, but "
                f"not {written_name(node.accumulator)}, the accumulator. Evaluate the pattern or "
                "subquery in an earlier clause, for each element of the list."
            )
        guard = guard_without(unknown, tests) if needs_guard(part, types) else None
        pair_items.append(part if guard is None else s.Case(None, ((guard, part),), None))
        return s.Index(pair, s.Literal(len(pair_items) - 1))

    body = cast(s.Expression, move(node.body, []))
    pairs = s.ListComprehension(node.variable, node.source, None, s.ListLiteral(tuple(pair_items)))
    return s.Reduce(node.accumulator, node.initial, pair.name, pairs, body)


def named_in_patterns(tree: object) -> Names:
    """Return the free variables of all patterns and subqueries in a tree."""
    return free_variables(tuple(part for part in descendants(tree) if isinstance(part, PATTERNS)))
