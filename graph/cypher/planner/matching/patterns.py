"""Planning of patterns: which node to start from, in which order to expand.

A MATCH is turned into a *pattern graph* (nodes, edges and a bag of predicates, inline labels and
properties among them). It is then solved step by step: apply every predicate whose variables are
bound; else follow an edge whose two ends are bound; else the next edge from a bound node in the
order that ``matching/order.py`` has found; else begin the next component with its cheapest leaf.

A node that an index finds at once is looked up before any edge leads to it: the edge between two
bound nodes is walked from the end with fewer relationships, so a hub costs nothing.

A component that does not depend on the rows so far is planned by itself and joined: by a hash
join if an equality links it to what is bound, by a product if not.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from math import prod

from rayft.graph.cypher.algebra.columns import columns_of
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.properties import repeats_no_rows
from rayft.graph.cypher.plan import (
    EDGE,
    AccessUnion,
    Aggregation,
    AllNodesScan,
    Argument,
    AsEntity,
    BoundRelationship,
    BuildPath,
    Cartesian,
    Expand,
    Extend,
    Filter,
    HashJoin,
    IdSeek,
    IndexSeek,
    NodeLabelScan,
    Plan,
    Project,
    RelationshipScan,
    StepNodes,
    Unwind,
    VariableExpand,
)
from rayft.graph.cypher.planner.access_paths.access import AccessPath
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, equalities
from rayft.graph.cypher.planner.access_paths.predicates import factors, members_of
from rayft.graph.cypher.planner.access_paths.unions import (
    best_relationship_start,
    best_start,
    either_end,
)
from rayft.graph.cypher.planner.context import PLAIN, PlannerContext, Scope
from rayft.graph.cypher.planner.labels import label_conjuncts
from rayft.graph.cypher.planner.matching.estimates import SIDES, Estimates
from rayft.graph.cypher.planner.matching.growing_paths import prune_while_growing
from rayft.graph.cypher.planner.matching.order import best_order
from rayft.graph.cypher.planner.matching.paths import (
    finds_ends_first,
    plan_selected,
    repeat_plan,
    repeated_edge,
    search_plan,
)
from rayft.graph.cypher.planner.matching.pattern_graph import (
    Edge,
    PatternGraph,
    Predicate,
    asks_of_step,
    flipped,
    join_key,
    judged_by_steps,
    named_types,
    narrows,
    step_test,
)
from rayft.graph.cypher.planner.matching.semi_joins import through_pattern
from rayft.graph.cypher.planner.matching.shortest import filtered_search, with_tests_inside
from rayft.graph.cypher.planner.matching.step_predicates import length_bound, move_into_steps
from rayft.graph.cypher.syntax import (
    Binary,
    Comparison,
    Direction,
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
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.errors import CypherSemanticError
from rayft.graph.values.vector import Kind

__all__ = ["PatternSolver", "plan_matches", "plan_pattern"]

# Nodes and relationships seen from one end in the time that a search between two nodes takes.
_SEARCH_ENTRIES = 10_000
# If many rows search together: nodes reached from one end in the time that a pair of ends takes,
# and nodes scanned in the time that one is reached.
_PAIR_NODES = 4
_SCANNED_NODES = 50


# Starts whose whole cost is compared: the best few, if they give rows of like numbers.
_STARTS_MAX = 4
_ALIKE = 10.0
# With more starts, those with long scans are not looked at.
_COMPARED_MAX = 32

# A lookup that is expected to find at most so many is like one by a unique key.
_SINGLE_ROWS = 1.5
# Another way than the plain one is taken if it is expected to cost less by this factor.
_CLEARLY = 2.0
# A scan can stop at a LIMIT or give an order, so a semi-join must save much more.
_SEMI_JOIN_GAIN = 4.0
# What a row in the table of a hash join costs, if one that an index finds costs 1.
_HASHED = 3.0
# Rows expected in the argument of an inner plan.
_OUTER_ROWS = 10.0

_SCANS = (AllNodesScan, NodeLabelScan, AccessUnion)
# What one of all relationships of a type costs, if one that is found from a node costs 1.
_SCANNED = 0.5
# Costs of edges with nothing left to find: one that is bound, and those between two bound nodes.
_BOUND, _BETWEEN, _PATHS_BETWEEN = -3.0, -2.0, -1.0


class PatternSolver:
    """Plans one MATCH (or the pattern of an inner query) on top of a plan."""

    def __init__(self, context: PlannerContext, plan: Plan, scope: Scope) -> None:
        self.context = context
        self.plan = plan
        self.outer = scope
        self.scope: Scope = dict(scope)
        self.bound: set[str] = set(scope)
        self.graph = PatternGraph()
        self.solved: list[Edge] = []
        self.inside: list[Expression] = []  # predicates of single nodes and relationships
        self.names: frozenset[str] = frozenset()  # all but what subqueries bind for themselves
        self.estimates = Estimates(context.statistics, self.graph.labels)
        self.reached = {name: way for name, way in context.reached.items() if name in scope}
        self.order: list[Edge] = []  # to follow next
        self.clauses = 0
        self.written: list[Expression] = []  # all predicates, in their order
        self.deferred: list[Expression] = []  # those that wait for the whole pattern
        # The best ways to unbound variables, until something is bound that may give better ones.
        self.ways: dict[str, list[AccessPath]] = {}

    # ----------------------------------------------------------------- building the graph

    def add(self, patterns: tuple[PathPattern, ...], where: Expression | None) -> None:
        """Add the patterns and the predicate of a MATCH to the pattern graph."""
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
            for conjunct in (conjuncts if self.context.as_written else factors)(predicate):
                for expression in label_conjuncts(conjunct):
                    self._add_predicate(expression)
        self.inside = []

    def _add_predicate(self, expression: Expression) -> None:
        if narrows(expression, self.graph.edges):
            return
        free = free_variables(expression) & self.names
        if not free and is_random(expression):
            free = self.names  # it is asked of each row, and not once before there are rows
        self.written.append(expression)
        if self.context.as_written and isinstance(expression, Comparison) and len(free) > 1:
            self.deferred.append(expression)  # no lookup may begin with one of its links
        else:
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
            self.estimates.types[edge.variable] = edge.types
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
        return edge

    # ----------------------------------------------------------------- solving

    def solve(self) -> tuple[Plan, Scope]:
        self._coerce_bound()
        while True:
            self._build_paths()
            self._filter_bound()
            start = self._lookup_first()
            edge = self._next_edge() if start is None else None
            if edge is not None:
                self._follow(edge)
                continue
            start = start or self._next_start()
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
        for name in {*self.graph.nodes}.difference(self.outer):
            self.context.reached.pop(name, None)
            self.context.reached |= {name: self.reached[name]} if name in self.reached else {}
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

    def _filter_bound(self) -> None:
        ready = [each.expression for each in self.graph.predicates if each.variables <= self.bound]
        self.graph.discard(ready)
        if self.context.as_written:
            ready = self._guarded(ready)
        # Cheap tests first: those with a pattern inside run a plan of their own.
        for predicate in sorted(ready, key=has_pattern):
            self._filter(predicate)

    def _guarded(self, ready: list[Expression]) -> list[Expression]:
        """The tests to make now, if none may fail before the whole pattern has matched."""
        own = [test for test in ready if test in self.written and free_variables(test)]
        others = [test for test in ready if test not in own]
        self.deferred += own
        if self.graph.edges or not self.names <= self.bound:
            return others + [Unary("TRY", test) for test in own if not has_pattern(test)]
        due, self.deferred[:] = sorted(self.deferred, key=self.written.index), []
        return others + due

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
        related = [each.variables for each in self.graph.predicates if name in each.variables]
        ends = frozenset((name,)).union(*related)
        for other in (*ends, *(e.variable for e in self.graph.edges if ends & {*e.parts})):
            self.ways.pop(other, None)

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
            if len(edges) == 1 or not any(edge is cheapest for edge in edges):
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
        access = self._or_through_pattern(self._access(free))
        if access.rows <= 1 + size / _SEARCH_ENTRIES:
            return True
        tests = equalities(free, self.graph.about(free), self.bound)
        label = self.estimates.label(free)
        named = any(not statistics.few_values("node", label, key) for key, _ in tests)
        if not named and (edge.weight is not None or edge.forwards):
            return False  # such rows do not search together
        reached = self.estimates.reach(edge, edge.left if free == edge.right else edge.right)
        rows = 1.0 if self._is_one_row() else max(self.plan.rows, _OUTER_ROWS)
        ends = 1.0 if named else self._kept(access)
        return ends * _PAIR_NODES + access.rows / _SCANNED_NODES / rows <= reached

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
        """Add predicates that an edge's relationship differs from those that are bound already."""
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
            prune_while_growing(self.graph, edge, self.bound)
            self._filter_bound()
            reverse = reverse or (edge.right in self.bound and self.estimates.narrows_back(edge))
        source, target = (edge.right, edge.left) if reverse else (edge.left, edge.right)
        direction = flipped(edge.direction) if reverse else edge.direction
        into = target in self.bound
        if into:
            rows = self.plan.rows * self.estimates.closing(edge)
        else:
            rows = self.plan.rows * self.estimates.fan_out(edge, source, self.reached)
            self.reached = self.estimates.reached_over(edge, source, self.reached)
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
                pair_test=edge.pair_test,
                longest=length_bound(self.graph, edge),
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
                None if into else named_types(edge, self.graph.about(edge.variable), self.bound),
                rows=rows,
            )
        self._bind(edge.variable, Kind.OBJECT if edge.many else Kind.RELATIONSHIP)

    # ----------------------------------------------------------------- starts

    def _lookup_first(self) -> AccessPath | None:
        """A lookup that should come before the edges that lead towards it from what is bound."""
        edges = [e for e in self._free_edges() if e.left in self.bound or e.right in self.bound]
        if not edges or any(self._edge_cost(edge) in (_BOUND, _BETWEEN) for edge in edges):
            return None
        ahead = self.graph.component(name for edge in edges for name in edge.parts)
        lookups = [path for path in self._starts(ahead) if path.seek]
        if not lookups:
            return None
        best = min(lookups, key=lambda path: path.rows)
        ways = [(edge, edge.left if edge.left in self.bound else edge.right) for edge in edges]
        if any(self.estimates.leads_to_one(*way) for way in ways):
            return None
        # Averages do not tell whether a bound node is a hub, and one lookup costs next to nothing.
        if best.rows <= _SINGLE_ROWS:
            return best
        return best if _CLEARLY * self._cost_from(best) < self._cost_of(self.bound) else None

    def _next_start(self) -> AccessPath | None:
        starts = self._starts(self.names)
        if any(path.seek and path.rows <= _SINGLE_ROWS for path in starts):
            # A scan of nothing may grow long while the statement writes, and a lookup does not.
            starts = [path for path in starts if path.seek or path.rows >= 1]
        best = (ranked := sorted(starts, key=self._rows_of))[:_STARTS_MAX]
        few = [path for path in best if self._rows_of(path) <= _ALIKE * self._rows_of(best[0])]
        # A long scan pays if its predicates leave few rows to go on from.
        tested = [path for path in ranked[len(few) :] if self._is_tested(path.variable)]
        if tested and self.graph.edges and len(starts) <= _COMPARED_MAX:
            narrowest = min(tested, key=self._kept)
            is_narrow = self._kept(narrowest) * _ALIKE < narrowest.rows
            if is_narrow and narrowest.rows * _CLEARLY < self._cost_from(best[0]):
                few.append(narrowest)
        return min(few, key=self._cost_from) if len(few) > 1 else next(iter(few), None)

    def _is_tested(self, name: str) -> bool:
        """Whether a predicate asks more of a variable alone than labels."""
        own = (each.expression for each in self.graph.predicates if each.variables == {name})
        return not all(isinstance(test, HasLabels) for test in own)

    def _rows_of(self, start: AccessPath) -> float:
        """The rows that a start makes for each row so far, by a hash join if it has keys."""
        keys = self.graph.join_keys(self.bound, {start.variable})
        if not keys or start.needs(self.bound):
            return start.rows
        share = self.estimates.join_share((key.expression for key in keys), start.rows)
        return start.rows * min(share + 1 / self._outer_rows(), 1.0)

    def _outer_rows(self) -> float:
        return _OUTER_ROWS if isinstance(self.plan, Argument) else max(self.plan.rows, 1.0)

    def _starts(self, names: Collection[str]) -> list[AccessPath]:
        """The best access path to each unbound node and relationship among ``names``."""
        unbound = {*names} - self.bound
        nodes = [name for name in self.graph.nodes if name in unbound]
        edges = [edge for edge in self.graph.edges if edge.variable in unbound]
        for name in nodes:
            if name not in self.ways:
                self.ways[name] = [self._or_through_pattern(self._access(name))]
        for edge in edges:
            if edge.variable not in self.ways:
                predicates, statistics = self.graph.about(edge.variable), self.context.statistics
                own = best_relationship_start(edge, predicates, self.bound, statistics)
                ways = (own, either_end(edge, self.graph, self.bound, statistics))
                self.ways[edge.variable] = [way for way in ways if way is not None]
        return [way for name in (*nodes, *(e.variable for e in edges)) for way in self.ways[name]]

    def _or_through_pattern(self, best: AccessPath) -> AccessPath:
        """A way to the same node through a pattern that it must be in, if that is far better."""
        name = best.variable
        labels = self.graph.labels.get(name, set())
        for predicate in self.graph.predicates:
            if best.rows > _SEMI_JOIN_GAIN and predicate.variables - self.bound == {name}:
                scope = {each: self.scope[each] for each in sorted(predicate.variables - {name})}
                found = through_pattern(self.context, name, labels, predicate.expression, scope)
                if found is not None and found[1] * _SEMI_JOIN_GAIN < best.rows:
                    best = found[0]
        return best

    def _cost_from(self, start: AccessPath) -> float:
        """The cost of the pattern, for each row so far, if it goes on there."""
        found = {start.variable}
        cost = self._rows_of(start)
        kept = self._kept(start) * cost / start.rows if start.rows else 0.0
        for edge in self._free_edges():
            if edge.variable == start.variable:
                found |= {edge.left, edge.right}
            elif start.variable in edge.parts and {edge.left, edge.right} - self.bound == found:
                cost += kept * min(self.estimates.fan_out(edge, end) for end in edge.parts[::2])
                kept *= self.estimates.closing(edge)
        return cost + kept * self._cost_of(self.bound | found)

    def _cost_of(self, bound: set[str]) -> float:
        """The cost, for one row, of following all edges that can be reached from ``bound``."""
        edges, predicates = self._free_edges(), self.graph.predicates
        return best_order(edges, frozenset(bound), predicates, self.estimates, self.reached)[0]

    def _kept(self, start: AccessPath) -> float:
        """Rows that remain of a start after the predicates that it does not answer itself."""
        kept = start.rows
        for predicate in self.graph.predicates:
            consumed = any(predicate.expression is used for used in start.consumed)
            if predicate.variables == {start.variable} and not consumed:
                kept *= self.estimates.share(predicate.expression, {})
        return kept

    def _access(self, name: str, bound: set[str] | None = None) -> AccessPath:
        """The best access path to a node, given the variables ``bound`` or all bound ones."""
        return best_start(
            name,
            self.graph.labels.get(name, set()),
            self.graph.about(name),
            self.bound if bound is None else bound,
            self.context.statistics,
        )

    def _begin(self, start: AccessPath) -> None:
        self.order = []  # it was made for other bound nodes
        if isinstance(self.plan, Argument) and not self.outer:
            scan = self._relationship_scan(start)
            if scan is not None:
                self._scan_relationships(scan, start.rows)
                return
        else:
            apart = self._apart(start)
            if apart:
                self._join(apart)
                return
        self.plan = start.on(self.plan)
        self.graph.discard(start.consumed)
        self._bind(start.variable, start.kind)

    def _relationship_scan(self, start: AccessPath) -> Edge | None:
        """An edge from whose relationships it is better to begin than from a node."""
        if start.seek or not isinstance(start.leaf, _SCANS):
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
            if named_types(edge, self.graph.about(edge.variable), self.bound) is not None:
                continue
            count, nodes = statistics.relationships_of(edge.types), start.rows
            if start.variable in (edge.left, edge.right):
                nodes += kept * self.estimates.fan_out(edge, start.variable) / _SCANNED
            tests = self.graph.about(edge.variable)
            left = count * prod(self.estimates.share(test, {}) for test in tests)
            # Where predicates leave few rows of one of the two, what follows may speak for that.
            if left * _ALIKE < count and left < kept:
                onward = left * self._cost_of({*edge.parts})
                nodes = max(nodes, self._cost_from(start) / _CLEARLY - onward)
            elif kept * _ALIKE < start.rows and count < nodes:
                nodes = self._cost_from(start) - left * self._cost_of({*edge.parts})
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

    # ----------------------------------------------------------------- joins

    def _apart(self, start: AccessPath) -> set[str]:
        """The variables to find once and to join; none if ``start`` should run for each row."""
        alone = {start.variable}
        if start.needs(self.bound):
            return alone if self._cheaper_joined(start) else set()
        if self._is_one_row():
            return set()
        whole = self.graph.component(alone)
        own_keys = start.kind is Kind.NODE and self.graph.join_keys(self.bound, alone)
        if not own_keys and self._joins_whole(whole):
            return whole
        if not start.seek:
            return alone if own_keys or not _is_total(self.plan) else set()
        if start.kind is not Kind.NODE or start.rows <= _SINGLE_ROWS:
            return set()
        if own_keys:
            return alone
        # A product tests the other predicates of the node once, and not for each row.
        return alone if self.plan.rows > 1 and self._kept(start) < start.rows else set()

    def _cheaper_joined(self, lookup: AccessPath) -> bool:
        """Whether a lookup for each row finds so much more than a hash join would give."""
        if lookup.kind is not Kind.NODE or lookup.rows <= _SINGLE_ROWS:
            return False
        keys = self.graph.join_keys(self.bound, {lookup.variable})
        if not keys:
            return False
        once = self._access(lookup.variable, set())
        rows, kept = self._outer_rows(), self._kept(once)
        nodes = self.estimates.nodes(lookup.variable)
        others = [k.expression for k in keys if not any(k.expression is c for c in lookup.consumed)]
        share = self.estimates.join_share(others, nodes)
        share *= lookup.rows / nodes if len(others) < len(keys) else 1.0
        return _CLEARLY * (once.rows + kept * (_HASHED + rows * share)) < rows * lookup.rows

    def _joins_whole(self, names: set[str]) -> bool:
        """Whether a component is linked to the rows by equalities that no index looks up."""
        edges = [edge for edge in self.graph.edges if edge.variable in names]
        if not names.isdisjoint(self.bound) or any(e.many or e.searched for e in edges):
            return False
        keys = self.graph.join_keys(self.bound, names)
        return bool(keys) and not any(way.needs(self.bound) for way in self._starts(names))

    def _is_one_row(self) -> bool:
        """Whether the rows so far are certainly one at most: all was found by unique keys."""
        plan = self.plan
        while isinstance(plan, (Filter, IndexSeek, IdSeek)) and repeats_no_rows(plan):
            plan = plan.input
        # Any other variable comes from the rows around an inner plan, which may be many.
        return isinstance(plan, Argument) and self.bound <= columns_of(self.plan)

    def _join(self, names: set[str]) -> None:
        """Plan nodes and edges with the predicates on these alone, and join them to the rows."""
        part = PatternSolver(self.context, Argument(), {})
        part.graph, part.names = self.graph.split_off(names), self.names
        part.estimates, part.written, part.deferred = self.estimates, self.written, self.deferred
        right, found = part.solve()
        if self._outer_rows() > 1 and not self.graph.join_keys(self.bound, names):
            self._unwind_membership(names)
        links = [key.expression for key in self.graph.join_keys(self.bound, names)]
        self.graph.discard(links)
        if links:
            keys = [key for test in links if (key := join_key(test, self.bound, names))]
            share = self.estimates.join_share(links, right.rows)
            rows = self.plan.rows * max(right.rows * share, 1.0)
            left_keys, right_keys = zip(*keys, strict=True)
            self.plan = HashJoin(self.plan, right, left_keys, right_keys, rows=rows)
        else:
            self.plan = Cartesian(self.plan, right, rows=self.plan.rows * right.rows)
        for edge in part.solved:
            self._differ(edge)
        self.solved += part.solved
        self.reached.update(part.reached)
        for name in names:
            self._bind(name, found[name] or Kind.OBJECT)

    def _unwind_membership(self, names: set[str]) -> None:
        """Make a key of ``n.id IN row.ids``: each member of the list gets a row of its own."""
        for predicate in self.graph.predicates:
            test = predicate.expression
            if not isinstance(test, Binary) or test.operator != "IN":
                continue
            if join_key(replace(test, operator="="), self.bound, names) == (test.right, test.left):
                member, rows = self.context.fresh("x"), self.plan.rows * IN_ROWS
                self.plan = Unwind(self.plan, members_of(test.right), member, rows=rows)
                self.bound.add(member)
                predicate.expression = Binary("=", Variable(member), test.left)
                return


def _is_total(plan: Plan) -> bool:
    """Whether a plan ends with an aggregation without keys, which gives one row."""
    while isinstance(plan, (Extend, Project)):
        plan = plan.input
    return isinstance(plan, Aggregation) and not plan.keys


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
    if patterns[0].selector is not None and finds_ends_first(patterns[0], where, scope):
        return plan_selected(context, plan, patterns[0], where, scope)
    return plan_matches(context, plan, ((patterns, where),), scope)


def plan_matches(
    context: PlannerContext,
    plan: Plan,
    matches: Iterable[tuple[tuple[PathPattern, ...], Expression | None]],
    scope: Scope,
) -> tuple[Plan, Scope]:
    """Plan the patterns and predicates of one or more MATCH clauses together."""
    solver = PatternSolver(context, plan, scope)
    for patterns, where in matches:
        solver.add(patterns, where)
    solved = solver.solve()
    assert not solver.deferred, "all variables are bound in the end"
    return solved
