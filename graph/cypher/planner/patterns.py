"""Planning of patterns: which node to start from, in which order to expand.

A MATCH is turned into a *pattern graph* (nodes, edges and a bag of predicates, inline labels and
properties among them). It is then solved step by step: apply every predicate whose variables are
bound; else follow an edge whose two ends are bound; else the next edge from a bound node in the
order that ``order.py`` has found; else begin the next component with its cheapest leaf.

A component that does not depend on the rows so far is planned by itself and joined: by a hash
join if an equality links it to what is bound, by a product if not.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from rayft.graph.cypher.plan import (
    EDGE,
    AllNodesScan,
    Argument,
    AsEntity,
    BoundRelationship,
    BuildPath,
    Cartesian,
    Expand,
    Filter,
    HashJoin,
    NodeLabelScan,
    NodeUnion,
    Plan,
    RelationshipScan,
    StepNodes,
    VariableExpand,
)
from rayft.graph.cypher.planner.access import AccessPath, relationship_access, selectivity
from rayft.graph.cypher.planner.context import (
    PLAIN,
    PlannerContext,
    Scope,
    free_variables,
    has_pattern,
    is_random,
)
from rayft.graph.cypher.planner.estimates import SIDES, Estimates
from rayft.graph.cypher.planner.labels import label_conjuncts
from rayft.graph.cypher.planner.order import best_order
from rayft.graph.cypher.planner.paths import (
    is_one_search,
    plan_selected,
    repeat_plan,
    repeated_edge,
    search_plan,
)
from rayft.graph.cypher.planner.pattern_graph import (
    Edge,
    PatternGraph,
    Predicate,
    asks_of_step,
    flipped,
    join_key,
    judged_by_steps,
    narrows,
    step_test,
)
from rayft.graph.cypher.planner.predicates import factors
from rayft.graph.cypher.planner.shortest import filtered_search, with_tests_inside
from rayft.graph.cypher.planner.step_predicates import move_into_steps
from rayft.graph.cypher.planner.unions import best_start
from rayft.graph.cypher.syntax import (
    Binary,
    Direction,
    DynamicLabels,
    Expression,
    FunctionCall,
    HasLabels,
    IsNull,
    MapLiteral,
    MatchesLabels,
    NodePattern,
    PathMode,
    PathPattern,
    PathSearch,
    Property,
    QuantifiedPath,
    Quantifier,
    RelationshipPattern,
    Unary,
    Variable,
)
from rayft.graph.cypher.syntax.label_logic import allowed_types
from rayft.graph.errors import CypherSemanticError
from rayft.graph.values.vector import Kind

__all__ = ["PatternSolver", "plan_matches", "plan_pattern"]

# Nodes and relationships seen from one end in the time that a search between two nodes takes.
_SEARCH_ENTRIES = 10_000


# Starts whose whole cost is compared: the best few, if they give rows of like numbers.
_STARTS_MAX = 4
_ALIKE = 10.0

_SCANS = (AllNodesScan, NodeLabelScan, NodeUnion)
# What one of all relationships of a type costs, if one that is found from a node costs 1.
_SCANNED = 0.5
# Costs of edges with nothing left to find: one that is bound, and those between two bound nodes.
_BOUND, _BETWEEN, _PATHS_BETWEEN = -3.0, -2.0, -1.0


class PatternSolver:
    """Plans one MATCH (or the pattern of an inner query) on top of a plan."""

    def __init__(
        self, context: PlannerContext, plan: Plan, scope: Scope, *, correlated: bool
    ) -> None:
        self.context = context
        self.plan = plan
        self.outer = scope
        self.scope: Scope = dict(scope)
        self.bound: set[str] = set(scope)
        self.correlated = correlated
        self.graph = PatternGraph()
        self.solved: list[Edge] = []
        self.inside: list[Expression] = []  # predicates of single nodes and relationships
        self.names: frozenset[str] = frozenset()  # all but what subqueries bind for themselves
        self.estimates = Estimates(context.statistics, self.graph.labels)
        self.reached: dict[str, tuple[str | None, tuple[str, ...], str]] = {}
        self.order: list[Edge] = []  # to follow next
        self.clauses = 0

    # ----------------------------------------------------------------- building the graph

    def add(self, patterns: tuple[PathPattern, ...], where: Expression | None) -> None:
        """Add what a MATCH asks for; of several, the later ones see the variables of the first."""
        self.clauses += 1
        for name in free_variables((patterns, where)):
            if name in self.outer:
                self.graph.labels.setdefault(name, set(self.context.labels.get(name, ())))
        for pattern in patterns:
            self._add_path(pattern)
        names = set(self.graph.nodes) | {e.variable for e in self.graph.edges} | self.bound
        names |= {path[0] for path in self.graph.paths}
        names |= {edge.path for edge in self.graph.edges if edge.path is not None}
        names |= {name for edge in self.graph.edges for name in (*edge.totals, *edge.lists)}
        names |= {name for _, *both in self.graph.lists for name in both if name is not None}
        self.names = frozenset(names)
        for predicate in (*self.inside, where):
            for conjunct in factors(predicate):
                for expression in label_conjuncts(conjunct):
                    self._add_predicate(expression)
        self.inside = []

    def _add_predicate(self, expression: Expression) -> None:
        if narrows(expression, self.graph.edges):
            return
        free = free_variables(expression) & self.names
        if not free and is_random(expression):
            free = self.names  # it is asked of each row, and not once before there are rows
        self.graph.predicates.append(Predicate(expression, free))
        if isinstance(expression, HasLabels) and isinstance(expression.subject, Variable):
            known = self.graph.labels.setdefault(expression.subject.name, set())
            known.update(expression.labels)

    def _add_path(self, pattern: PathPattern) -> None:
        nodes = [self._add_node(node) for node in pattern.nodes]
        edges: list[str] = []
        if pattern.where is not None:
            self.inside.append(pattern.where)
        for position, step in enumerate(pattern.relationships):
            left, right = nodes[position], nodes[position + 1]
            if isinstance(step, QuantifiedPath):
                inner = replace(step.path, mode=pattern.mode)
                edge = self._repeated(replace(step, path=inner), left, right)
            else:
                edge = self._edge(step, left, right, searched=pattern.shortest is not None)
            if pattern.shortest is not None:
                edge.search = PathSearch(pattern.shortest)
            edge.selector = pattern.selector
            edge.mode = pattern.mode
            edge.clause = self.clauses
            self.graph.edges.append(edge)
            edges.append(edge.variable)
        variable = pattern.variable
        if pattern.mode is PathMode.ACYCLIC:
            variable = variable or self.context.fresh("p")
            self.graph.acyclic.add(variable)
        if variable is None:
            return
        if len(edges) == 1 and edge.searched:
            # The search has the path at hand.
            edge.path = variable
        else:
            self.graph.paths.append((variable, tuple(nodes), tuple(edges)))

    def _add_node(self, node: NodePattern) -> str:
        name = node.variable or self.context.fresh("n")
        if name not in self.graph.nodes:
            self.graph.nodes.append(name)
        labels = self.graph.labels.setdefault(name, set())
        if node.labels:
            labels.update(node.labels)
            test = HasLabels(Variable(name), node.labels, position=node.position)
            self.graph.predicates.append(Predicate(test, frozenset((name,))))
        if node.test is not None:
            subject = Variable(name)
            self.inside.append(MatchesLabels(subject, node.test, position=node.position))
        if node.where is not None:
            self.inside.append(node.where)
        self._add_properties(name, node.properties)
        return name

    def _add_properties(self, name: str, properties: Expression | None) -> None:
        if properties is None:
            return
        if not isinstance(properties, MapLiteral):
            raise CypherSemanticError(
                "Parameter maps cannot be used in MATCH patterns (use a literal map instead,"
                ' e.g. "{id: $param.id}")',
                detail="InvalidParameterUse",
            )
        for key, value in properties.items:
            self.inside.append(
                Binary("=", Property(Variable(name), key), value, position=value.position)
            )

    def _repeated(self, step: QuantifiedPath, left: str, right: str) -> Edge:
        """A quantified path: a relationship of variable length if steps can be judged alone."""
        if not judged_by_steps(step.path):
            return repeated_edge(self.context, step, left, right)
        edge = self._edge(replace(step.path.singles[0], hops=step.hops), left, right, step.path)
        begins, ends = (node.variable for node in step.path.nodes)
        if begins is not None or ends is not None:
            hidden = self.context.fresh("p")
            self.graph.paths.append((hidden, (left, right), (edge.variable,)))
            self.graph.lists.append((hidden, begins, ends))
        return edge

    def _edge(
        self,
        pattern: RelationshipPattern,
        left: str,
        right: str,
        around: PathPattern | None = None,
        *,
        searched: bool = False,
    ) -> Edge:
        if pattern.quantified and has_pattern(pattern):
            anyone = NodePattern(None, (), None)
            plain = replace(pattern, hops=None, quantified=False)
            assert pattern.hops is not None
            hops = (pattern.hops[0] or 0, pattern.hops[1])
            path = PathPattern(None, (anyone, anyone), (plain,))
            return self._repeated(QuantifiedPath(path, hops), left, right)
        name = pattern.variable or self.context.fresh("r")
        edge = Edge(name, left, right, pattern.types, pattern.direction, pattern.hops)
        exact = True
        if pattern.test is not None:
            allowed, exact = allowed_types(pattern.test)
            edge.types = allowed or ()
            exact = exact and allowed != ()
        if pattern.hops is not None or searched:
            edge.test = step_test(pattern, exact, around)
            edge.search = pattern.search
            return edge
        self._add_properties(name, pattern.properties)
        if pattern.where is not None:
            self.inside.append(pattern.where)
        if not exact:
            assert pattern.test is not None
            subject = Variable(name)
            self.inside.append(MatchesLabels(subject, pattern.test, position=pattern.position))
            fixed = not free_variables(pattern.test) and not has_pattern(pattern.test)
            if isinstance(pattern.test, DynamicLabels) and fixed:
                edge.names = pattern.test
        return edge

    # ----------------------------------------------------------------- solving

    def solve(self) -> tuple[Plan, Scope]:
        self._coerce_bound()
        while True:
            self._apply_predicates()
            edge = self._next_edge()
            if edge is not None:
                self._follow(edge)
                continue
            start = self._next_start()
            if start is None:
                break
            self._begin(start)
        if self.graph.edges:
            raise CypherSemanticError(
                "The filters of paths in this pattern refer to one another's variables: "
                "put them into MATCH clauses of their own"
            )
        assert not self.graph.predicates, "unsolved pattern"
        self.context.labels.update(self.graph.labels)
        return self.plan, self.scope

    def _coerce_bound(self) -> None:
        """Bound variables of unknown kind that the pattern uses become columns of ids."""
        nodes = [(name, Kind.NODE) for name in self.graph.nodes]
        edges = [(e.variable, Kind.RELATIONSHIP) for e in self.graph.edges if not e.many]
        for name, kind in nodes + edges:
            if name in self.outer and self.scope[name] is not kind:
                self.plan = AsEntity(self.plan, name, kind is Kind.NODE, rows=self.plan.rows)
                self.scope[name] = kind
        joined = {end for edge in self.graph.edges for end in (edge.left, edge.right)}
        for name, _ in nodes:
            if name in self.outer and name not in joined:
                # Nothing else would drop a row in which an OPTIONAL MATCH has found nothing.
                found = IsNull(Variable(name), True)
                self.graph.predicates.append(Predicate(found, frozenset((name,))))

    def _apply_predicates(self) -> None:
        self._build_paths()
        self._filter_bound()

    def _filter_bound(self) -> None:
        waiting: list[Predicate] = []
        # Cheap tests first: those with a pattern inside run a plan of their own.
        for predicate in sorted(self.graph.predicates, key=lambda p: has_pattern(p.expression)):
            if predicate.variables <= self.bound:
                self._filter(predicate.expression)
            else:
                waiting.append(predicate)
        self.graph.predicates = waiting

    def _filter(self, expression: Expression) -> None:
        self.plan, lifted = self.context.lift(self.plan, expression, self.scope)
        rows = self.plan.rows * self.estimates.share(expression, self.reached)
        self.plan = Filter(self.plan, lifted, rows=rows)

    def _build_paths(self) -> None:
        waiting = []
        for path in self.graph.paths:
            name, nodes, edges = path
            ready = all(n in self.bound for n in nodes)
            if ready and not any(e.variable in edges for e in self.graph.edges):
                once = name in self.graph.acyclic
                self.plan = BuildPath(self.plan, name, nodes, edges, once, rows=self.plan.rows)
                self._bind(name, Kind.OBJECT)
            else:
                waiting.append(path)
        self.graph.paths = waiting
        for hidden, begins, ends in self.graph.lists:
            if hidden in self.bound:
                self.plan = StepNodes(self.plan, hidden, begins, ends, rows=self.plan.rows)
                for variable in (begins, ends):
                    if variable is not None:
                        self._bind(variable, Kind.OBJECT)
        self.graph.lists = [lists for lists in self.graph.lists if lists[0] not in self.bound]

    def _bind(self, name: str, kind: Kind) -> None:
        self.bound.add(name)
        self.scope[name] = kind

    # ----------------------------------------------------------------- edges

    def _next_edge(self) -> Edge | None:
        best: tuple[float, int] | None = None
        for position, edge in enumerate(self.graph.edges):
            cost = self._edge_cost(edge)
            if cost is not None and (best is None or cost < best[0]):
                best = (cost, position)
        if best is None:
            return None
        edge = self.graph.edges[best[1]]
        if best[0] >= 0 and not edge.searched:
            edge = self._ordered(edge)
        self.graph.edges = [e for e in self.graph.edges if e is not edge]
        return edge

    def _ordered(self, cheapest: Edge) -> Edge:
        """The edge to follow next from a bound node to a new one."""
        if not self.order:
            edges = self._free_edges()
            if not any(edge is cheapest for edge in edges):
                return cheapest
            predicates = self.graph.predicates
            bound = frozenset(self.bound)
            _, self.order = best_order(edges, bound, predicates, self.estimates, self.reached)
        return self.order.pop(0) if self.order else cheapest

    def _free_edges(self) -> list[Edge]:
        """Edges that can be followed from either end at any time."""
        return [
            edge
            for edge in self.graph.edges
            if not edge.searched and edge.needs <= self.bound and not edge.forwards
        ]

    def _edge_cost(self, edge: Edge) -> float | None:
        """Expected rows for each row so far, or ``None`` if the edge cannot be followed yet."""
        if not edge.needs & self.names <= self.bound:
            return None
        left, right = edge.left in self.bound, edge.right in self.bound
        if edge.variable in self.bound:
            anywhere = edge.many and edge.minimum == 0 and not (left or right)  # if it is empty
            return None if edge.searched or anywhere else _BOUND
        if not left and (not right or edge.forwards):
            return None
        if edge.searched:
            # After everything else: it costs more than any other step.
            first = left != right and (not edge.one_ended or self._worth_finding(edge))
            return None if first else 1e18
        if left and right:
            return _BETWEEN if not edge.many else _PATHS_BETWEEN
        return self.estimates.fan_out(edge, edge.left if left else edge.right)

    def _worth_finding(self, edge: Edge) -> bool:
        """Whether the free end of a search has so few nodes that they should be found first.

        A search from one end sees all that can be reached; one between two nodes sees little.
        """
        statistics = self.context.statistics
        free = edge.right if edge.left in self.bound else edge.left
        size = statistics.nodes + statistics.relationships
        return self._access(free).rows <= 1 + size / _SEARCH_ENTRIES

    def _follow(self, edge: Edge) -> None:
        distinct = tuple(e.variable for e in self.solved if e.overlaps(edge))
        if has_pattern((edge.test, edge.weight)):
            self._lift_steps(edge)
        if edge.variable in self.bound:
            self._follow_bound(edge)
            self._differ(edge)
        elif edge.searched:
            self._search(edge, distinct)
        elif edge.group is not None:
            self._repeat(edge, distinct)
        else:
            self._expand(edge, distinct)
        self.solved.append(edge)
        for name in (edge.left, edge.right):
            if name not in self.bound:
                self._bind(name, Kind.NODE)

    def _lift_steps(self, edge: Edge) -> None:
        """``COUNT { }`` and the like in what steps must satisfy are computed before, for a row."""
        if edge.test is None or has_pattern(edge.weight) or asks_of_step(edge.test):
            raise CypherSemanticError(
                "A pattern or subquery about the steps of a path cannot stand inside the path:"
                " write a condition after it, such as WHERE all(x IN relationships(p) WHERE ...)"
            )
        self.plan, edge.test = self.context.lift(self.plan, edge.test, self.scope)

    def _follow_bound(self, edge: Edge) -> None:
        self.plan = BoundRelationship(
            self.plan,
            edge.variable,
            edge.left,
            edge.right,
            edge.left in self.bound,
            edge.right in self.bound,
            edge.types,
            edge.direction,
            edge.many,
            edge.minimum,
            edge.maximum,
            rows=self.plan.rows,
        )
        if edge.test is not None:
            # A list that is bound already: what each step must satisfy is asked of its elements.
            self._filter(Quantifier("all", EDGE, Variable(edge.variable), edge.test))

    def _differ(self, edge: Edge) -> None:
        """Relationships that are bound, or that an index has found, are none of the others."""
        found = Variable(EDGE if edge.many else edge.variable)
        if edge.many and edge.mode is not PathMode.WALK:
            listed = Variable(edge.variable)
            each_once = Binary("=", listed, FunctionCall("coll.distinct", (listed,)))
            self.plan = Filter(self.plan, each_once, rows=self.plan.rows)
        for other in self.solved:
            if other.overlaps(edge):
                test: Expression = Binary("<>", found, Variable(other.variable))
                if other.many:
                    test = Unary("NOT", Binary("IN", found, Variable(other.variable)))
                if edge.many:
                    test = Quantifier("all", EDGE, Variable(edge.variable), test)
                self.plan = Filter(self.plan, test, rows=self.plan.rows)

    def _search(self, edge: Edge, distinct: tuple[str, ...]) -> None:
        bound = edge.left in self.bound, edge.right in self.bound
        rows = self.plan.rows * (1.0 if all(bound) else self.context.statistics.nodes)
        self.plan = search_plan(self.plan, edge, bound, distinct, rows)
        self._bind(edge.variable, Kind.OBJECT)
        if edge.path is not None:
            self._bind(edge.path, Kind.OBJECT)
        for total in edge.totals:
            self._bind(total, PLAIN)

    def _repeat(self, edge: Edge, distinct: tuple[str, ...]) -> None:
        bound = edge.left in self.bound, edge.right in self.bound
        begin = edge.left if bound[0] else edge.right
        rows = self.plan.rows * self.estimates.fan_out(edge, begin)
        outer = {**self.outer, **{name: self.scope[name] for name in edge.needs & self.bound}}
        self.plan = repeat_plan(self.context, self.plan, edge, outer, bound, distinct, rows)
        for name in (edge.variable, *edge.lists):
            self._bind(name, Kind.OBJECT)

    def _expand(self, edge: Edge, distinct: tuple[str, ...]) -> None:
        reverse = edge.left not in self.bound
        if edge.many:
            move_into_steps(self.graph, edge, (*self.graph.edges, *self.solved), self.bound)
            self._filter_bound()
            reverse = reverse or (edge.right in self.bound and self.estimates.narrows_back(edge))
        source, target = (edge.right, edge.left) if reverse else (edge.left, edge.right)
        direction = flipped(edge.direction) if reverse else edge.direction
        into = target in self.bound
        if into:
            rows = self.plan.rows * self.estimates.closing(edge)
        else:
            rows = self.plan.rows * self.estimates.fan_out(edge, source)
            self.reached[target] = self.estimates.way(edge, source)
        if edge.many:
            self.plan = VariableExpand(
                self.plan,
                source,
                edge.variable,
                target,
                edge.types,
                direction,
                edge.minimum,
                edge.maximum,
                into,
                reverse,
                edge.test,
                distinct,
                mode=edge.mode,
                rows=rows,
            )
        else:
            self.plan = Expand(
                self.plan,
                source,
                edge.variable,
                target,
                edge.types,
                direction,
                into,
                distinct,
                edge.names,
                rows=rows,
            )
        self._bind(edge.variable, Kind.OBJECT if edge.many else Kind.RELATIONSHIP)

    # ----------------------------------------------------------------- starts

    def _next_start(self) -> AccessPath | None:
        unbound = [name for name in self.graph.nodes if name not in self.bound]
        if not unbound:
            return None
        paths = [self._access(name) for name in unbound]
        expressions = [p.expression for p in self.graph.predicates]
        for edge in self.graph.edges:
            path = relationship_access(edge, expressions, self.bound, self.context.statistics)
            paths += [] if path is None else [path]
        paths.sort(key=lambda path: path.rows)
        few = [path for path in paths[:_STARTS_MAX] if path.rows <= _ALIKE * paths[0].rows]
        return few[0] if len(few) == 1 else min(few, key=self._cost_from)

    def _cost_from(self, start: AccessPath) -> float:
        """The cost of the pattern if it begins there."""
        edges = self._free_edges()
        found = {start.variable}
        if start.kind is Kind.RELATIONSHIP:
            edge = next(edge for edge in edges if edge.variable == start.variable)
            found |= {edge.left, edge.right}
        bound = frozenset(self.bound | found)
        predicates = self.graph.predicates
        cost, _ = best_order(edges, bound, predicates, self.estimates, self.reached)
        return start.rows + self._kept(start) * cost

    def _kept(self, start: AccessPath) -> float:
        """Rows that remain of a start after the predicates that it does not answer itself."""
        kept = start.rows
        for predicate in self.graph.predicates:
            consumed = any(predicate.expression is used for used in start.consumed)
            if predicate.variables == {start.variable} and not consumed:
                kept *= self.estimates.share(predicate.expression, {})
        return kept

    def _access(self, name: str) -> AccessPath:
        return best_start(
            name,
            self.graph.labels.get(name, set()),
            [p.expression for p in self.graph.predicates],
            self.bound,
            self.context.statistics,
        )

    def _begin(self, start: AccessPath) -> None:
        scan = self._relationship_scan(start)
        alone = isinstance(self.plan, Argument) and not self.correlated
        if scan is not None and alone:
            self._scan_relationships(scan, start.rows)
        elif alone or start.seek:
            self.plan = start.on(self.plan)
            self._consume(start)
            self._bind(start.variable, start.kind)
        else:
            self._join(start)

    def _consume(self, start: AccessPath) -> None:
        if start.consumed:
            self.graph.predicates = [
                p
                for p in self.graph.predicates
                if not any(p.expression is used for used in start.consumed)
            ]

    def _relationship_scan(self, start: AccessPath) -> Edge | None:
        """An edge from whose relationships it is better to begin than from a node."""
        if start.seek or not isinstance(start.on(Argument()), _SCANS):
            return None
        statistics = self.context.statistics
        kept = self._kept(start)
        best: Edge | None = None
        fewest = float("inf")
        for edge in self.graph.edges:
            if edge.many or edge.searched or edge.variable in self.bound:
                continue
            if edge.left in self.bound or edge.right in self.bound or edge.left == edge.right:
                continue
            if statistics.dangling:
                return edge
            if edge.names is not None:
                continue
            count, nodes = statistics.relationships_of(edge.types), start.rows
            if start.variable in (edge.left, edge.right):
                nodes += kept * self.estimates.fan_out(edge, start.variable) / _SCANNED
            if count < min(nodes, fewest):
                best, fewest = edge, count
        return best

    def _scan_relationships(self, edge: Edge, nodes: float) -> None:
        rows = self.context.statistics.relationships_of(edge.types)
        self.plan = RelationshipScan(
            self.plan,
            edge.variable,
            edge.left,
            edge.right,
            edge.types,
            edge.direction,
            0.0 if self.context.statistics.dangling else nodes,
            rows=rows * (2 if edge.direction is Direction.BOTH else 1),
        )
        self.graph.edges = [e for e in self.graph.edges if e is not edge]
        self.solved.append(edge)
        self.reached[edge.left] = None, edge.types, SIDES[flipped(edge.direction)]
        self.reached[edge.right] = None, edge.types, SIDES[edge.direction]
        self._bind(edge.variable, Kind.RELATIONSHIP)
        self._bind(edge.left, Kind.NODE)
        self._bind(edge.right, Kind.NODE)

    def _join(self, start: AccessPath) -> None:
        """Plan the leaf and what filters it alone, then join it to the rows so far."""
        right: Plan = start.on(Argument())
        self._consume(start)
        alone = {start.variable}
        waiting: list[Predicate] = []
        keys: list[tuple[Expression, Expression]] = []
        for predicate in self.graph.predicates:
            if predicate.variables <= alone and not has_pattern(predicate.expression):
                rows = right.rows * selectivity(predicate.expression, self.context.statistics)
                right = Filter(right, predicate.expression, rows=rows)
                continue
            key = join_key(predicate.expression, self.bound, alone)
            if key is None:
                waiting.append(predicate)
            else:
                keys.append(key)
        self.graph.predicates = waiting
        if keys:
            rows = self.plan.rows * max(right.rows / 10, 1.0)
            left_keys = tuple(left for left, _ in keys)
            right_keys = tuple(key for _, key in keys)
            self.plan = HashJoin(self.plan, right, left_keys, right_keys, rows=rows)
        else:
            self.plan = Cartesian(self.plan, right, rows=self.plan.rows * right.rows)
        self._bind(start.variable, Kind.NODE)


def plan_pattern(
    context: PlannerContext,
    plan: Plan,
    patterns: tuple[PathPattern, ...],
    where: Expression | None,
    scope: Scope,
) -> tuple[Plan, Scope]:
    """Plan ``patterns`` with a predicate on top of ``plan``, whose columns are ``scope``."""
    if where is not None and any(pattern.shortest is not None for pattern in patterns):
        patterns, where = with_tests_inside(context, patterns, where)
        filtered = filtered_search(patterns, where)
        if filtered is not None:
            if filtered.others:
                plan, scope = plan_pattern(context, plan, filtered.others, filtered.before, scope)
            return plan_selected(
                context, plan, filtered.path, filtered.after, scope, filtered.search
            )
    if len(patterns) > 1 and any(pattern.selector is not None for pattern in patterns):
        # Allowed where relationships may repeat: then the paths are found one after the other.
        for pattern in patterns[:-1]:
            plan, scope = plan_pattern(context, plan, (pattern,), None, scope)
        patterns = patterns[-1:]
    if patterns[0].selector is not None and not is_one_search(patterns[0]):
        return plan_selected(context, plan, patterns[0], where, scope)
    return plan_matches(context, plan, ((patterns, where),), scope)


def plan_matches(
    context: PlannerContext,
    plan: Plan,
    matches: Iterable[tuple[tuple[PathPattern, ...], Expression | None]],
    scope: Scope,
) -> tuple[Plan, Scope]:
    """Plan the patterns and predicates of one or more MATCH clauses together."""
    solver = PatternSolver(context, plan, scope, correlated=bool(scope))
    for patterns, where in matches:
        solver.add(patterns, where)
    return solver.solve()
