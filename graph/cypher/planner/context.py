"""What the parts of the planner share: scope, fresh names, statistics, and pattern lifting.

A ``Scope`` says which variables are bound where a clause begins and what each is known to hold.
Patterns inside expressions (``(a)-->(b)`` as a predicate, ``COUNT {}``, comprehensions) are
*lifted*: a ``RollUp`` below the clause computes each as a hidden column, and the expression
refers to that column. Hence the expression compiler never meets a pattern.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar, cast

from rayft.graph.cypher.algebra.types import ANY, NODE, RELATIONSHIP, Types
from rayft.graph.cypher.plan import HIDDEN, Apply, Argument, Extend, Filter, Plan, RollUp, Unwind
from rayft.graph.cypher.planner.logical.arguments import by_values
from rayft.graph.cypher.syntax import (
    Binary,
    Case,
    CollectSubquery,
    CountSubquery,
    ExistsSubquery,
    Expression,
    FunctionCall,
    Index,
    IsNull,
    ListComprehension,
    ListLiteral,
    Literal,
    PathPattern,
    PatternComprehension,
    PatternCount,
    PatternPredicate,
    Property,
    Quantifier,
    Query,
    Reduce,
    Unary,
    Variable,
)
from rayft.graph.cypher.syntax.trees import PATTERNS, bound_variables
from rayft.graph.cypher.syntax.variables import (
    Names,
    descendants,
    free_variables,
    has_pattern,
    nodes_below,
    rename_variables,
    rewrite,
    takes_all,
)
from rayft.graph.errors import CypherSyntaxError
from rayft.graph.values.vector import Kind

__all__ = [
    "PLAIN",
    "IndexUse",
    "PlannerContext",
    "Scope",
    "Statistics",
    "Way",
    "as_existence",
    "is_plain",
    "named_in_patterns",
]

# What a variable holds: NODE, RELATIONSHIP, OBJECT (a path or a list of relationships), PLAIN, or
# None (not known).
Scope = dict[str, Kind | None]
# How relationships are followed: the label of the nodes that they are followed from, their types,
# and the direction.
Way = tuple[str | None, tuple[str, ...], str]
# A value with no node or relationship anywhere in it. The planner needs no finer kinds of these.
PLAIN = Kind.STRING
# Functions whose value holds no entity although their argument may be one.
_PLAIN_FUNCTIONS = frozenset(
    ("id", "elementid", "type", "labels", "keys", "size", "length", "count")
)

_Tree = TypeVar("_Tree")
# Among fewer rows, values do not repeat enough to be worth a column.
_MANY_ROWS = 100
_TYPES: dict[Kind | None, str] = {Kind.NODE: NODE, Kind.RELATIONSHIP: RELATIONSHIP}
_MODES: dict[type, str] = {
    ExistsSubquery: "exists",
    CountSubquery: "count",
    CollectSubquery: "collect",
}


@dataclass(frozen=True, slots=True)
class IndexUse:
    """An index that the planner may use.

    ``kind``: ``range``, ``text`` or ``point``; ``size``: entries; ``distinct``: different keys.
    """

    keys: tuple[str, ...]
    kind: str
    unique: bool
    size: float
    distinct: float

    def rows_of(self, length: int | None = None) -> float:
        """Entries expected for one value of each of the first ``length`` keys; None: of all.

        Between none and all of the keys, each is taken to tell equally much.
        """
        if length is None or length == len(self.keys):
            return 0.95 if self.unique else max(self.size / self.distinct, 1.0)
        return float(self.size / self.distinct ** (length / len(self.keys)))


@dataclass(frozen=True)
class Statistics:
    """Counts that cost estimates rest on, taken from a root at planning time."""

    nodes: float
    relationships: float
    label_count: Callable[[str], int]
    type_count: Callable[[str], int]
    # See ``planner.samples``.
    degree: Callable[[str | None, tuple[str, ...], str], float]
    degree_behind: Callable[[Way, Way], float]
    share: Callable[[str | None, tuple[str, ...], str, str], float]
    # (``node`` or ``relationship``, label or type) -> indexes.
    indexes: Callable[[str, str], tuple[IndexUse, ...]]
    # (entity, label or type, key) -> the share that has the property, and its distinct values.
    values: Callable[[str, str | None, str], tuple[float, float]]
    # (entity, label or type, key) -> whether each value of the property is likely to be common.
    few_values: Callable[[str, str | None, str], bool]
    # Some relationships have deleted ends, so a scan of nodes does not lead to them.
    dangling: bool = False

    def relationships_of(self, types: tuple[str, ...]) -> float:
        if not types:
            return self.relationships
        return float(sum(self.type_count(name) for name in types))


@dataclass
class PlannerContext:
    """One planning run: statistics and a source of fresh hidden names.

    ``plan_pattern`` is set by the planner (pattern planning and lifting need one another): it
    plans patterns with a predicate on top of a plan.
    """

    statistics: Statistics
    plan_pattern: Callable[
        [PlannerContext, Plan, tuple[PathPattern, ...], Expression | None, Scope],
        tuple[Plan, Scope],
    ]
    # Likewise for whole queries inside expressions (``EXISTS { MATCH ... WITH ... }``).
    plan_subquery: Callable[[PlannerContext, Query, Scope], tuple[Plan, tuple[str, ...]]]
    # What clauses before have said of variables: for estimates, as a name may be used again.
    labels: dict[str, set[str]] = field(default_factory=dict)
    # Whether a pattern is being planned as a way to one of its nodes (``matching/semi_joins.py``).
    in_semi_join: bool = False
    # The way by which clauses before have found each node, for estimates.
    reached: dict[str, Way] = field(default_factory=dict)
    # Whether a clause that is planned already may delete what a variable holds.
    has_deleted: bool = False
    # Whether each clause and condition must guard the later ones (``statements/written_order.py``).
    as_written: bool = False
    _counter: int = field(default=0)

    def fresh(self, prefix: str) -> str:
        self._counter += 1
        return f"{HIDDEN}{prefix}{self._counter}"

    def fresh_variable(self, name: str) -> Variable:
        """A variable in place of ``name``. Unlike a hidden column, it is a part of ``WITH *``."""
        self._counter += 1
        return Variable(f" {name}{HIDDEN}{self._counter}")

    def named(self, path: PathPattern) -> PathPattern:
        """A path of single relationships with a name for each of these and of its nodes."""
        nodes = tuple(replace(n, variable=n.variable or self.fresh("n")) for n in path.nodes)
        steps = tuple(replace(r, variable=r.variable or self.fresh("r")) for r in path.singles)
        return replace(path, nodes=nodes, relationships=steps)

    def types_of(self, scope: Scope) -> Types:
        known = {} if self.has_deleted else _TYPES
        return {name: known.get(kind, ANY) for name, kind in scope.items()}

    # ----------------------------------------------------------------- lifting of patterns

    def filtered(self, plan: Plan, predicates: Iterable[Expression], scope: Scope) -> Plan:
        """``plan`` with a filter for each predicate; the estimate of its rows stays."""
        for predicate in predicates:
            plan, test = self.lift(plan, predicate, scope)
            plan = Filter(plan, test, rows=plan.rows)
        return plan

    def lift(self, plan: Plan, tree: _Tree, scope: Scope) -> tuple[Plan, _Tree]:
        """A tree without patterns in its expressions, and the plan that computes those."""
        if not has_pattern(tree):
            return plan, tree
        state = [plan]

        def visit(node: Any) -> Any:
            node = as_existence(node)
            if isinstance(node, Unary):
                return replace(node, operand=rewrite(node.operand, visit))
            if isinstance(node, PATTERNS):
                state[0], column = self._computed(state[0], node, scope)
                return column
            if isinstance(node, ListComprehension) and has_pattern(node):
                return self._lift_comprehension(state, node, scope)
            if isinstance(node, Quantifier) and has_pattern(node.predicate):
                values = ListComprehension(node.variable, node.source, None, node.predicate)
                name = self.fresh("x")
                return Quantifier(node.quantifier, name, visit(values), Variable(name))
            if isinstance(node, Reduce) and has_pattern(node.body):
                plain = _without_patterns(node, self.fresh("x"), Variable(self.fresh("l")))
                return rewrite(plain, visit)
            return None

        lifted = rewrite(tree, visit)
        return state[0], lifted

    def _computed(self, plan: Plan, node: Any, scope: Scope) -> tuple[Plan, Expression]:
        """The plan with a column for a pattern; one that needs no variable is computed once."""
        if not scope or not scope.keys().isdisjoint(free_variables(node)) or takes_all(node):
            plan, node, values = self.with_values(plan, node, scope)
            return self._roll_up(plan, node, scope | values)
        inner, column = self._roll_up(Argument(), node, {})
        assert isinstance(column, Variable)
        names = ((column.name, int(Kind.OBJECT)),)
        return Apply(plan, inner, self.fresh("row"), (), names, rows=plan.rows), column

    def with_values(self, plan: Plan, tree: Any, seen: Scope) -> tuple[Plan, Any, Scope]:
        """The plan with columns for ``logical/arguments.py``, the subquery, and those columns."""
        if plan.rows < _MANY_ROWS:
            return plan, tree, {}
        tree, items = by_values(tree, self.types_of(seen), lambda _: Variable(self.fresh("v")))
        extended = Extend(plan, tuple(items.items()), rows=plan.rows) if items else plan
        return extended, tree, dict.fromkeys(items, PLAIN)

    def _roll_up(self, plan: Plan, node: Any, scope: Scope) -> tuple[Plan, Expression]:
        row, name = self.fresh("row"), self.fresh("v")
        if isinstance(node, (ExistsSubquery, CountSubquery, CollectSubquery)):
            inner, columns = self.plan_subquery(self, node.query, scope)
            mode = _MODES[type(node)]
            collected = columns[0] if mode == "collect" else None
            return RollUp(plan, inner, row, name, mode, collected, rows=plan.rows), Variable(name)
        if isinstance(node, PatternComprehension):
            inner, inner_scope = self.plan_pattern(
                self, Argument(), (node.pattern,), node.predicate, scope
            )
            inner, value = self.lift(inner, node.projection, inner_scope)
            column = self.fresh("c")
            inner = Extend(inner, ((column, value),), rows=inner.rows)
            return RollUp(plan, inner, row, name, "collect", column, rows=plan.rows), Variable(name)
        inner, _ = self.plan_pattern(self, Argument(), node.patterns, node.where, scope)
        mode = "exists" if isinstance(node, PatternPredicate) else "count"
        return RollUp(plan, inner, row, name, mode, rows=plan.rows), Variable(name)

    def _lift_comprehension(
        self, state: list[Plan], node: ListComprehension, scope: Scope
    ) -> Expression:
        """A list comprehension with a pattern inside: unwind, filter, and collect again."""
        row, name, item = self.fresh("row"), self.fresh("v"), self.fresh("x")
        state[0], source = self.lift(state[0], node.source, scope)
        held = self.fresh("l")
        state[0] = Extend(state[0], ((held, source),), rows=state[0].rows)
        inner_scope: Scope = {**scope, item: None}
        renamed = {node.variable: item}
        inner: Plan = Unwind(Argument(), Variable(held), item, rows=10.0)
        if node.predicate is not None:
            predicate = rename_variables(node.predicate, renamed)
            inner, predicate = self.lift(inner, predicate, inner_scope)
            inner = Filter(inner, predicate, rows=5.0)
        value: Expression = Variable(item)
        if node.projection is not None:
            value = rename_variables(node.projection, renamed)
            inner, value = self.lift(inner, value, inner_scope)
        column = self.fresh("c")
        inner = Extend(inner, ((column, value),), rows=inner.rows)
        state[0] = RollUp(state[0], inner, row, name, "collect", column, rows=state[0].rows)
        missing = IsNull(Variable(held), negated=False)
        return Case(None, ((missing, Literal(None)),), Variable(name))


def as_existence(node: Any) -> Any:
    """``COUNT { pattern } > 0`` and its like as EXISTS, which ends at the first match."""
    if not isinstance(node, Binary) or not isinstance(node.right, Literal):
        return node
    count, bound = node.left, node.right.value
    if not isinstance(count, PatternCount) or type(bound) is not int:
        return node
    exists = PatternPredicate(count.patterns, count.where, "subquery")
    if (node.operator, bound) in ((">", 0), (">=", 1), ("<>", 0)):
        return exists
    return Unary("NOT", exists) if (node.operator, bound) == ("=", 0) else node


def _without_patterns(node: Reduce, name: str, pair: Variable) -> Reduce:
    """Rewrite a ``reduce`` so that the patterns of its body are computed in its list.

    Args:
        name, pair: fresh variables: for an element, and for it with its patterns.

    Raises:
        CypherSyntaxError: a pattern depends on what has been reduced so far.
    """
    found: list[Expression] = [Variable(name)]
    body = rename_variables(node.body, {node.variable: name})

    def move(part: Any) -> Any:
        own = {*bound_variables(part)}
        if not isinstance(part, PATTERNS) and not (own and own & named_in_patterns(part)):
            return Index(pair, Literal(0)) if part == found[0] else None
        if node.accumulator in free_variables(part):
            raise CypherSyntaxError(
                f"A pattern or subquery in reduce() can use {node.variable}, but not"
                f" {node.accumulator}: compute it before, for each element of the list."
            )
        found.append(cast(Expression, part))
        return Index(pair, Literal(len(found) - 1))

    body = rewrite(body, move)
    listed = ListComprehension(name, node.source, None, ListLiteral(tuple(found)))
    return Reduce(node.accumulator, node.initial, pair.name, listed, body)


def named_in_patterns(tree: Any) -> Names:
    """The variables of the patterns and subqueries within a tree."""
    return free_variables(tuple(part for part in descendants(tree) if isinstance(part, PATTERNS)))


def is_plain(expression: Any, scope: Scope) -> bool:
    """Whether a value certainly holds no node or relationship."""
    if isinstance(expression, Property) and isinstance(expression.subject, Variable):
        known = scope.get(expression.subject.name)
        return known is PLAIN or known is Kind.NODE or known is Kind.RELATIONSHIP
    if isinstance(expression, FunctionCall) and expression.name in _PLAIN_FUNCTIONS:
        return True
    if isinstance(expression, Variable):
        return scope.get(expression.name) is PLAIN
    if has_pattern(expression):
        return False
    if isinstance(expression, (ListComprehension, Quantifier, Reduce)):
        return all(scope.get(name) is PLAIN for name in free_variables(expression))
    return all(is_plain(part, scope) for part in nodes_below(expression))
