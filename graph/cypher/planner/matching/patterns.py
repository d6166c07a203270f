"""Planning of patterns: which node to start from, in which order to expand.

A MATCH is turned into a *pattern graph* (nodes, edges and a bag of predicates, inline labels and
properties among them). It is then solved step by step: apply every predicate whose variables are
bound; else follow an edge whose two ends are bound; else the next edge from a bound node in the
order that ``matching/order.py`` has found; else begin the next component with its cheapest leaf.

A node with a unique lookup is bound before any edge leads to it. An edge between two bound nodes is
expanded from the end with fewer relationships, which avoids expanding a hub.

A component that does not depend on the input rows is planned separately. It is joined by a hash
join if an equality links it to a bound variable, and otherwise by a Cartesian product.

``PatternSolver.solve`` is the entry point, and ``_solve_window`` the main loop. These terms recur:

* A *start* is an ``AccessPath`` at which matching begins: a lookup (``seek``) or a scan.
* ``edge.many`` marks a variable-length edge, and ``edge.searched`` a search such as
  ``shortestPath``.
* A *window* is a part of a very large pattern (``windows.py``). Most patterns are one window.
* A predicate must not raise an error for a row that does not match the whole pattern. So it is
  tested again at the end (a *recheck*), or its step is *guarded*: after an error, the step tests
  whether the rest of the pattern has a match (``rechecks.py``).
"""

from collections import deque
from collections.abc import Set
from dataclasses import replace
from functools import partial
from itertools import filterfalse
from math import inf, prod

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import bound_by, columns_of, read_for
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.properties import below_run, repeats_no_rows
from rayft.graph.cypher.algebra.types import pattern_types
from rayft.graph.cypher.binder.unrolling import repetition
from rayft.graph.cypher.planner.access_paths.access import (
    either_end,
    node_access,
    relationship_access,
)
from rayft.graph.cypher.planner.access_paths.conditions import Conditions
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, AccessPath
from rayft.graph.cypher.planner.access_paths.predicates import factors, members_of
from rayft.graph.cypher.planner.context import (
    Patterns,
    Planned,
    PlannerContext,
    Scope,
    named_in_patterns,
)
from rayft.graph.cypher.planner.labels import label_conjuncts
from rayft.graph.cypher.planner.matching.distinct_nodes import with_acyclic_modes
from rayft.graph.cypher.planner.matching.estimates import SIDES, Estimates
from rayft.graph.cypher.planner.matching.order import best_order
from rayft.graph.cypher.planner.matching.paths import any_steps, finds_ends_first, plan_selected
from rayft.graph.cypher.planner.matching.pattern_graph import (
    Edge,
    PatternGraph,
    Predicate,
    flipped,
    join_key,
    judged_by_steps,
    named_types,
    narrows,
    of_step,
    own_tests,
    step_test,
)
from rayft.graph.cypher.planner.matching.rechecks import Rechecks
from rayft.graph.cypher.planner.matching.remainders import (
    Unmatched,
)
from rayft.graph.cypher.planner.matching.semi_joins import through_pattern
from rayft.graph.cypher.planner.matching.shortest import plan_shortest
from rayft.graph.cypher.planner.matching.step_predicates import (
    length_bound,
    move_into_steps,
    of_each_element,
    prune_while_growing,
)
from rayft.graph.cypher.planner.matching.windows import in_windows, united
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.kinds import NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.label_logic import allowed_types
from rayft.graph.cypher.syntax.trees import conjuncts
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.errors import CypherSemanticError
from rayft.graph.supervision import EXPRESSION_WORK, count_work
from rayft.graph.values.vector import Kind

# A bidirectional search is assumed to cost as much as visiting this many entities in a search
# from one end.
_SEARCH_ENTRIES = 10_000  # tuning only; tests vary it from 1 to 16
# Relative costs for searches that are batched over many rows. Searching between one pair of nodes
# costs as much as reaching _PAIR_NODES nodes from one end. Reaching one node costs as much as
# scanning _SCANNED_NODES nodes.
_PAIR_NODES = 4
_SCANNED_NODES = 50


# The planner compares the total costs of up to _STARTS_MAX starting points. It considers those
# whose estimated rows are within a factor of _ALIKE of the lowest estimate.
_STARTS_MAX = 4  # tuning only; tests vary it from 1 to 8
_ALIKE = 10.0
# With more candidate starts than this, large scans with selective predicates are not considered.
_COMPARED_MAX = 32
# Predicates count as selective if at most this share of a scan passes them.
_SELECTIVE_SHARE = 0.25

# A lookup with at most this estimated number of rows is treated like one by a unique key.
_SINGLE_ROWS = 1.5
# An alternative replaces the default plan only if it is estimated to be cheaper by this factor.
_CLEARLY = 2.0  # tuning only; tests vary it from 0.1 to 4
# The factor by which a semi-join must beat a scan, which can stop at a LIMIT or give an order.
_SEMI_JOIN_GAIN = 4.0  # tuning only; tests vary it from 0.1 to 4
# The cost of a row in a hash join's table, relative to a row from an index lookup.
_HASHED = 3.0  # tuning only; tests vary it from 0.1 to 16
# The assumed number of outer rows that an inner plan receives.
_OUTER_ROWS = 10.0

_SCANS = (p.AllNodesScan, p.NodeLabelScan, p.AccessUnion)
# The cost of a relationship in a scan by type, relative to one found by expanding a node.
_SCANNED = 0.5  # tuning only; tests vary it from 0.1 to 16
# Negative costs, so that these edges come first: a relationship that is already bound, a
# relationship between two bound nodes, and a variable-length path between two bound nodes.
_BOUND = -3.0
_BETWEEN = -2.0
_PATHS_BETWEEN = -1.0


class PatternSolver:
    """Plans one MATCH (or the pattern of an inner query) on top of a plan."""

    def __init__(self, context: PlannerContext, plan: p.Plan, scope: Scope, depth: int = 0) -> None:
        self.context = context
        self.depth = depth  # the nesting depth of remainder plans (``remainders.py``)
        self.enclosing: Unmatched | None = None  # the whole pattern, if this is one side of a join
        # The plan so far. ``outer`` has the variables of its input, and ``scope`` and ``bound``
        # have all variables that are bound so far.
        self.plan = plan
        self.outer = scope
        self.scope: Scope = dict(scope)
        self.bound: set[str] = set(scope)
        self.graph = PatternGraph()
        self.waiting: deque[PatternGraph] = deque()  # the later windows (``windows.py``)
        self.nodes: list[str] = []  # those of all windows
        # The edges that are planned already.
        self.solved: list[Edge] = []
        self.inside: list[s.Expression] = []  # predicates written inside the patterns
        # All variables of the pattern and its input, except those that are local to a subquery.
        self.names: frozenset[str] = frozenset()
        self._added: list[str] = []  # the variables that ``names`` does not have yet
        self.estimates = Estimates(context.statistics, self.graph.labels)
        self.reached = {name: context.reached[name] for name in scope if name in context.reached}
        self.order: list[Edge] = []  # the edges to expand next
        # The number of MATCH clauses that were added.
        self.clauses = 0
        self.start: AccessPath | None = None  # the access path that was chosen last
        self.rechecks = Rechecks(context, scope)
        # Caches the best access paths to each unbound variable. Binding a related variable
        # invalidates the entry.
        self.ways: dict[str, list[AccessPath]] = {}

    # ----------------------------------------------------------------- building the graph

    def _add(self, patterns: tuple[s.PathPattern, ...], where: s.Expression | None) -> None:
        """Add the patterns and the predicate of a MATCH to the pattern graph."""
        self.clauses += 1
        patterns, where = with_acyclic_modes(patterns, where)
        if self.outer:
            for name in free_variables((patterns, where)):
                if name in self.outer:
                    self.graph.labels.setdefault(name, set(self.context.labels.get(name, ())))
        for pattern in patterns:
            self._add_path(pattern)
        self.names = self.names.union(self._added, pattern_types(patterns))
        self._added.clear()
        self.rechecks.add_patterns(patterns)
        for predicate in (*self.inside, where):
            for conjunct in conjuncts(predicate):
                match conjunct:
                    case s.Unary("TRY", copied):
                        self._add_conjunct(copied, is_copy=True)
                    case _:
                        self._add_conjunct(conjunct, is_copy=False)
        self.inside = []

    def _add_conjunct(self, conjunct: s.Expression, *, is_copy: bool) -> None:
        """Add one conjunct, split into the simplest tests. ``is_copy`` marks a ``TRY`` copy.

        Such a copy was pushed down from a later clause, and must never raise an error.
        """
        tests = factors(conjunct) if self.context.query.is_optimized else conjuncts(conjunct)
        if self.graph.paths and not self.context.has_deleted:
            tests = [one for test in tests for one in of_each_element(self.graph, test)]
        for test in tests:
            # For a deleted node, ``labels()`` fails, and a label test does not.
            as_labels = None if self.context.has_deleted else self.graph.as_label_test(test)
            for expression in label_conjuncts(as_labels or test):
                self.rechecks.add_predicate(expression, is_copy=is_copy)
                self._add_predicate(expression)

    def _add_predicate(self, expression: s.Expression) -> None:
        # A test such as ``r:KNOWS`` becomes part of its edge, and needs no filter.
        if narrows(expression, self.graph.edges):
            return
        free = free_variables(expression) & self.names
        if not free and is_random(expression):
            # Make a test like ``rand() < 0.5`` depend on all variables, so that it runs for each
            # match, and not once before the pattern.
            free = self.names
        self.graph.predicates.append(Predicate(expression, free))
        self.estimates.add_predicate(expression, free)
        if isinstance(expression, s.HasLabels) and isinstance(expression.subject, s.Variable):
            known = self.graph.labels.setdefault(expression.subject.name, set())
            known.update(expression.labels)

    def _add_path(self, path: s.PathPattern) -> None:
        nodes = tuple(map(self._add_node, path.nodes))
        self.inside += conjuncts(path.where)
        edges = [*map(partial(self._edge, path), path.relationships, nodes, nodes[1:])]
        self.graph.edges += edges
        self._added += (*nodes, *[edge.variable for edge in edges])
        count_work(len(nodes) * EXPRESSION_WORK)
        self.estimates.types |= {edge.variable: edge.types for edge in edges}
        is_acyclic = path.mode is s.PathMode.ACYCLIC
        name = path.variable or (self.context.fresh("p") if is_acyclic else None)
        if len(edges) == 1 and edges[0].searched:  # the search builds the path itself
            edges[0].path = name
        elif name is not None:
            steps = tuple(edge.variable for edge in edges)
            self.graph.paths.append(p.BuildPath(p.Argument(), name, nodes, steps, is_acyclic))

    def _add_node(self, node: s.NodePattern) -> str:
        """Add a node with its inline conditions, and return its variable, which may be new."""
        name = node.variable or self.context.fresh("n")
        self.graph.nodes.append(name)
        self.graph.labels.setdefault(name, set()).update(node.labels)
        tests = own_tests(node, name)
        if node.labels:  # the labels of all nodes come before the other tests
            self.graph.predicates.append(Predicate(next(tests), frozenset((name,))))
        self.inside += tests
        self.rechecks.add_variable(name, NODE)
        return name

    def _edge(
        self,
        path: s.PathPattern,
        step: s.RelationshipPattern | s.QuantifiedPath,
        left: str,
        right: str,
    ) -> Edge:
        """Create a step's edge. A simple quantified path becomes a variable-length relationship."""
        # ``once`` is the path of one repetition. If it cannot be tested hop by hop, it is a
        # *group*, which gets an inner plan (``_repeat``).
        once, least, most = repetition(step)
        is_quantified = isinstance(step, s.QuantifiedPath) or step.quantified
        is_group = is_quantified and not judged_by_steps(once)
        single = any_steps(once) if is_group else once.singles[0]
        name = single.variable or self.context.fresh("r")
        edge = Edge(name, left, right, single.types, single.direction, bool(step.hops), least, most)
        edge.selector = path.selector
        edge.mode = path.mode
        edge.clause = self.clauses
        edge.search = s.PathSearch(path.shortest) if path.shortest else single.search
        edge.weight = of_step(edge.search.weight) if edge.search and edge.search.weight else None
        if is_group:
            edge.group = self.context.named(replace(once, mode=path.mode))
            edge.lists = tuple(pattern_types((edge.group,)))
            edge.direction = s.Direction.BOTH
            return edge
        if single.test is not None:
            allowed, is_exact = allowed_types(single.test)
            edge.types = allowed or ()
            single = replace(single, test=None) if is_exact and allowed != () else single
        if edge.many or edge.search:
            edge.test = step_test(replace(once, relationships=(single,)))
        else:
            self.inside += own_tests(single, name)
            self.rechecks.add_variable(name, RELATIONSHIP)
        # In ``((x)-->(y))+``, the variables ``x`` and ``y`` are lists of the path's nodes.
        begins, ends = (node.variable for node in once.nodes)
        if begins is not None or ends is not None:
            hidden = self.context.fresh("p")
            self.graph.paths.append(p.BuildPath(p.Argument(), hidden, edge.ends, (name,)))
            self.graph.lists.append(p.StepNodes(p.Argument(), hidden, begins, ends))
        return edge

    # ----------------------------------------------------------------- solving

    def solve(self, *matches: s.Match) -> Planned:
        """Add MATCH clauses to the pattern graph, and plan the whole graph."""
        if matches:
            edges = [edge.variable for edge in self.graph.edges]
            self.names = self.names.union(self.graph.nodes, edges, self.bound)
        for match in matches:
            self._add(match.patterns, match.where)
        self.nodes = self.graph.nodes = [*dict.fromkeys(self.graph.nodes)]
        self._coerce_bound()
        self.graph, *later = in_windows(self.graph, self.bound, self.context.statistics)
        self.waiting += later
        self._solve_window()
        while self.waiting:
            # An edge that needs a variable of a later window has remained.
            self.graph.nodes = [end for edge in self.graph.edges for end in edge.ends]
            self.graph = united([self.graph, self.waiting.popleft()], self.graph.labels)
            self._solve_window()
        if self.graph.edges:
            raise CypherSemanticError(
                "The filters of paths in this pattern refer to one another's variables: "
                "put them into MATCH clauses of their own"
            )
        assert not self.graph.predicates, "unsolved pattern"
        # Without clauses, this solver plans one side of a join, and its parent adds the rechecks.
        if matches:
            self.plan = self.rechecks.completed(self.plan)
        # Tell later clauses what is known about the nodes, for their estimates.
        self.context.labels.update(self.graph.labels)
        for name in {*self.nodes}.difference(self.outer):
            self.context.reached.pop(name, None)
            self.context.reached |= {name: self.reached[name]} if name in self.reached else {}
        return self.plan, self.scope

    def _solve_window(self) -> None:
        """Add steps to the plan until ``self.graph`` has no edge to follow and no node to find."""
        self.ways.clear()
        while True:
            count_work(1 + len(self.solved) // _COMPARED_MAX)
            self._build_paths()
            self._filter_bound()
            start = self._lookup_first()
            if start is None and (edge := self._next_edge()):
                self._follow(edge)
            elif start := start or self._next_start():
                self._begin(start)
            else:
                return

    def _coerce_bound(self) -> None:
        """Convert the outer variables that the pattern uses into node or relationship columns."""
        nodes = [(name, Kind.NODE) for name in self.graph.nodes]
        edges = [(e.variable, Kind.RELATIONSHIP) for e in self.graph.edges if not e.many]
        for name, kind in nodes + edges:
            if name in self.outer and self.scope[name] is not kind:
                self.plan = p.AsEntity(self.plan, name, kind is Kind.NODE, rows=self.plan.rows)
                self.scope[name] = kind
        joined = {end for edge in self.graph.edges for end in (edge.left, edge.right)}
        for name, _ in nodes:
            if name in self.outer and name not in joined:
                # A null node from an OPTIONAL MATCH must not match, and no expansion drops it here.
                is_not_null = s.IsNull(s.Variable(name), True)
                self.graph.predicates.append(Predicate(is_not_null, frozenset((name,))))

    def _filter_bound(self, *current: Edge) -> None:
        """Add filters for the predicates whose variables are all bound.

        ``current`` are edges that were removed from the graph, but are not expanded yet.
        """
        ready = [each for each in self.graph.predicates if each.variables <= self.bound]
        if not ready:
            return
        self.graph.discard([each.expression for each in ready])
        # Cheap tests first: those with a pattern inside run a plan of their own.
        ready.sort(key=lambda each: has_pattern(each.expression))
        for count, each in enumerate(ready, 1):
            count_work(EXPRESSION_WORK)
            test = each.expression
            if self._precedes_long_pattern() and self.rechecks.may_guard(test):
                self._guarded_filter(test, ready[count:], *current)
            elif self._has_several_nodes() and self.rechecks.needs_guard(test):
                # Another join order might have tested the predicates on other variables first.
                others = [other for other in ready[count:] if other.variables != each.variables]
                self._guarded_filter(test, others, *current)
            else:
                self._filter(test, is_last=count == len(ready) and self._is_complete())

    def _has_several_nodes(self) -> bool:
        return len(self.enclosing.graph.nodes if self.enclosing else self.nodes) > 1

    def _precedes_long_pattern(self) -> bool:
        """Whether no edge is planned yet, and there are several, at least one of variable length.

        A recheck at the end would need the first node's column in all of these steps, which would
        keep rules from merging duplicate rows.
        """
        edges = self.graph.edges
        is_long = not self.solved and len(edges) > 1 and any(edge.many for edge in edges)
        return is_long and not self.depth

    def _guarded_filter(self, test: s.Expression, waiting: list[Predicate], *edges: Edge) -> None:
        """Add a filter that raises an error only for a row that would otherwise match.

        Such a row passes the predicates ``waiting``, and matches the rest of the pattern.
        """
        step = p.Filter(*self.context.lift(self.plan, test, self.scope), rows=self._passing(test))
        if self.enclosing is not None:
            step = self.rechecks.guarded_filter(step, self.enclosing.without([test]))
        elif waiting or not self._is_complete():
            state = self._unmatched(*edges)
            state.graph.predicates = [*waiting, *state.graph.predicates]
            step = self.rechecks.guarded_filter(step, state)
        self.plan = step

    def _passing(self, test: s.Expression) -> float:
        """Estimate the rows of the plan so far that pass a predicate."""
        is_counted = self.start is not None and self.start.accounts_for(test)
        return self.plan.rows * (1.0 if is_counted else self.estimates.share(test, self.reached))

    def _is_complete(self) -> bool:
        """Whether all variables of the pattern are bound, and all predicates are planned."""
        graph = self.graph
        is_bound = not graph.edges and not graph.predicates and self.names <= self.bound
        return is_bound and not self.waiting and self.clauses > 0

    def _filter(self, test: s.Expression, *, is_last: bool = False) -> None:
        rows = self._passing(test)
        # Only a filter that stays last may raise errors at once. Rules may move a filter without a
        # subquery below the expansions, so such a filter must defer its errors.
        stays_last = is_last and (not self.solved or has_pattern(test))
        if stays_last and self.rechecks.is_last(test):
            self.plan = p.Filter(*self.context.lift(self.plan, test, self.scope), rows=rows)
        else:
            self.plan = self.rechecks.filter(self.plan, test, self.scope, rows)

    def _unmatched(self, *edges: Edge) -> Unmatched:
        """Capture the unmatched rest of the pattern, adding back the already removed ``edges``."""
        graph = united(
            [PatternGraph(self.nodes, edges=[*edges]), self.graph, *self.waiting], self.graph.labels
        )
        return Unmatched(graph, tuple(self.solved), frozenset(self.bound), self.names, self.depth)

    def _build_paths(self) -> None:
        """Add the steps that build named paths and their node lists, as far as they are ready."""
        if not self.graph.paths and not self.graph.lists:
            return
        self.graph.paths = [step for step in self.graph.paths if not self._put_if_ready(step)]
        self.graph.lists = [step for step in self.graph.lists if not self._put_if_ready(step)]

    def _put_if_ready(self, step: p.BuildPath | p.StepNodes) -> bool:
        """Add a step if all of its nodes and edges are planned. Return whether it was added."""
        read = read_for(step, bound_by(step))
        if is_ready := read <= self.bound and read.isdisjoint(e.variable for e in self.graph.edges):
            self._put(step, self.plan.rows)
        return is_ready

    def _put(self, step: p.Step, rows: float, kind: Kind = Kind.OBJECT) -> None:
        """Append a step to the plan. Its new variables have ``kind``, unless they are nodes."""
        self.plan = with_fields(step, {"input": self.plan, "rows": rows})
        for name in sorted(bound_by(step), key=lambda name: (name in self.graph.nodes, name)):
            self._bind(name, Kind.NODE if name in self.graph.nodes else kind)

    def _bind(self, name: str, kind: Kind) -> None:
        """Mark a variable as bound, and forget the cached access paths that this may improve."""
        self.bound.add(name)
        self.scope[name] = kind
        if not self.ways:
            return
        related = [each.variables for each in self.graph.predicates if name in each.variables]
        ends = frozenset((name,)).union(*related)
        for other in (*ends, *(e.variable for e in self.graph.edges if ends & {*e.parts})):
            self.ways.pop(other, None)

    # ----------------------------------------------------------------- edges

    def _next_edge(self) -> Edge | None:
        """Choose the edge to follow next; None if no edge can be followed from the bound nodes."""
        costs = {e: cost for e in self.graph.edges if (cost := self._edge_cost(e)) is not None}
        edge = min(costs, key=costs.__getitem__, default=None)
        # An edge with a negative cost always comes first, and a search only if nothing else can.
        if edge is None or costs[edge] < 0 or edge.searched:
            return edge
        if not self.order and len(edges := self._free_edges()) > 1 and edge in edges:
            _, self.order = self._best_order(edges, self.bound)
        return self.order.pop(0) if self.order else edge

    def _free_edges(self) -> list[Edge]:
        """Edges that can be followed from either end at any time."""
        listed = (edge for edge in self.graph.edges if not edge.searched)
        return [edge for edge in listed if edge.needs <= self.bound and not edge.forwards]

    def _source(self, edge: Edge) -> str:
        """Return the bound end of an edge, or the left end if both are bound."""
        return edge.left if edge.left in self.bound else edge.right

    def _edge_cost(self, edge: Edge) -> float | None:
        """Estimate an edge's rows per input row. Return None if it cannot be expanded yet."""
        if not edge.needs & self.names <= self.bound:
            return None
        left = edge.left in self.bound
        right = edge.right in self.bound
        if edge.variable in self.bound:
            # An empty list of relationships does not determine its end nodes.
            anywhere = edge.many and edge.minimum == 0 and not (left or right)
            return None if edge.searched or anywhere else _BOUND
        if not left and (not right or edge.forwards):
            return None
        if edge.searched:
            # A search comes last, since it costs more than any other step.
            find_end_first = left != right and self._worth_finding(edge)
            return None if find_end_first else 1e18
        if left and right:
            return _BETWEEN if not edge.many else _PATHS_BETWEEN
        return self.estimates.fan_out(edge, self._source(edge))

    def _worth_finding(self, edge: Edge) -> bool:
        """Whether the free end of a search has few enough candidates to look them up first.

        A search from one end visits all reachable nodes; a bidirectional search visits far fewer.
        """
        if edge.selector and (edge.selector.count != s.Literal(1) or edge.minimum > 1):
            return True  # the k-th shortest path must be looked for between two nodes
        statistics = self.context.statistics
        free_end = edge.other(self._source(edge))
        size = statistics.nodes + statistics.relationships
        access = self._best_way(free_end)
        if access.rows <= 1 + size / _SEARCH_ENTRIES:
            return True
        keys = Conditions(free_end, self.graph.about(free_end), self.bound).equal
        label = self.estimates.label(free_end)
        has_selective_key = any(not statistics.few_values("node", label, key) for key in keys)
        if not has_selective_key and (edge.weight is not None or edge.forwards):
            return False  # these searches cannot be batched
        # Compare a search to each candidate, plus a share of their scan, with one open search.
        reached_nodes = self.estimates.reach(edge, self._source(edge))
        rows = 1.0 if self._is_one_row() else max(self.plan.rows, _OUTER_ROWS)
        candidates = 1.0 if has_selective_key else self._kept(access)
        return candidates * _PAIR_NODES + access.rows / _SCANNED_NODES / rows <= reached_nodes

    def _follow(self, edge: Edge) -> None:
        """Remove an edge from the graph, and add the step that matches it."""
        self.graph.edges = [other for other in self.graph.edges if other is not edge]
        if has_pattern((edge.test, edge.weight)):
            self._lift_steps(edge)
        bound = edge.left in self.bound, edge.right in self.bound
        if edge.variable in self.bound:
            self._follow_bound(edge, bound)
        else:
            # All paths of a MATCH have one mode, and walks may share their relationships.
            earlier = () if edge.mode is s.PathMode.WALK else self.solved
            distinct_from = tuple(
                [e.variable for e in earlier if e.clause == edge.clause and e.overlaps(edge)]
            )
            follow = self._search if edge.searched else self._repeat if edge.group else self._expand
            follow(edge, bound, distinct_from)
        self.solved.append(edge)

    def _lift_steps(self, edge: Edge) -> None:
        """Compute the subqueries of a step predicate, such as ``COUNT { }``, once per row."""
        if has_pattern(edge.weight) or named_in_patterns(edge.test) & {*p.STEP_COLUMNS}:
            raise CypherSemanticError(
                "A pattern or subquery that refers to the steps of a path cannot appear inside "
                "the path: write the condition after the path, such as WHERE all(x IN "
                "relationships(p) WHERE ...)"
            )
        self.plan, edge.test = self.context.lift(self.plan, edge.test, self.scope)

    def _follow_bound(self, edge: Edge, bound: tuple[bool, bool]) -> None:
        """Plan an edge whose variable is bound already. ``bound`` says which ends are, too."""
        step = p.BoundRelationship(
            self.plan, edge.variable, edge.left, edge.right, *bound, edge.types, edge.direction
        )
        step = replace(step, many=edge.many, minimum=edge.minimum, maximum=edge.maximum)
        self._put(step, self.plan.rows)
        if edge.test is not None:
            # The list is already bound, so the step predicate is tested on its elements.
            self._filter(s.Quantifier("all", p.EDGE, s.Variable(edge.variable), edge.test))
        self._differ(edge)

    def _differ(self, edge: Edge) -> None:
        """Add predicates that an edge's relationship differs from those that are bound already."""
        relationship = s.Variable(p.EDGE if edge.many else edge.variable)
        if edge.many and edge.mode is not s.PathMode.WALK:
            relationships = s.Variable(edge.variable)
            each_once = s.Binary(
                "=", relationships, s.FunctionCall("coll.distinct", (relationships,))
            )
            self.plan = p.Filter(self.plan, each_once, rows=self.plan.rows)
        for other in self.solved:
            if other.overlaps(edge):
                self.context.count_compared_pair()
                test: s.Expression = s.Binary("<>", relationship, s.Variable(other.variable))
                if other.many:
                    test = s.Unary("NOT", s.Binary("IN", relationship, s.Variable(other.variable)))
                if edge.many:
                    test = s.Quantifier("all", p.EDGE, s.Variable(edge.variable), test)
                self.plan = p.Filter(self.plan, test, rows=self.plan.rows)

    def _search(self, edge: Edge, bound: tuple[bool, bool], others: tuple[str, ...]) -> None:
        """Plan an edge that is a search for selected paths, such as the shortest."""
        step = p.ShortestPath(
            self.plan,
            edge.left,
            edge.right,
            edge.variable,
            edge.path,
            edge.types,
            edge.direction,
            edge.minimum,
            edge.maximum,
            bound,
            test=edge.test,
            distinct_from=others,
            remainder=self.rechecks.search(edge, self._unmatched),
        )
        if search := edge.search:
            step = replace(step, every="all" in search.kind, weight=edge.weight, total=search.total)
        if edge.selector is not None:
            step = replace(step, every=edge.selector.groups, count=edge.selector.count)
        self._put(step, self.plan.rows * (1.0 if all(bound) else self.context.statistics.nodes))
        if step.total is not None:
            self.scope[step.total] = None

    def _repeat(self, edge: Edge, bound: tuple[bool, bool], others: tuple[str, ...]) -> None:
        """Plan a quantified path as a ``Repeat``, which runs an inner plan per repetition."""
        assert edge.group is not None
        context = self.context
        near = self._source(edge)
        row = self.context.fresh("row")
        begin, *_, end = (str(node.variable) for node in edge.group.nodes[:: 1 if bound[0] else -1])
        scope = self.outer | {name: self.scope[name] for name in edge.needs & self.bound}
        scope |= {row: None, begin: Kind.NODE}
        group = edge.group
        remainder = self.rechecks.search(edge, self._unmatched)
        # The inner plan drops a repetition whose condition raises an error. The remainder then
        # decides whether the error matters.
        if remainder and remainder.steps:
            group = remainder.steps.applied(failure_passes=False).group or group
        inner, _ = plan_pattern(context, p.Argument(), (group,), None, scope)
        steps = tuple(str(single.variable) for single in edge.group.singles)
        columns = near, edge.other(near), begin, end, steps, edge.lists, edge.variable
        step = p.Repeat(self.plan, inner, row, *columns, edge.minimum, edge.maximum, all(bound))
        step = replace(step, reverse=not bound[0], distinct_from=others, mode=edge.mode)
        step = replace(step, remainder=remainder)
        self._put(step, self.plan.rows * self.estimates.fan_out(edge, near))

    def _expand(self, edge: Edge, bound: tuple[bool, bool], others: tuple[str, ...]) -> None:
        """Plan an ordinary edge, of length one or of variable length.

        ``bound`` says whether its left and right ends are bound. ``others`` are the relationship
        variables from which it must differ.
        """
        source = self._source(edge)
        into = all(bound)
        estimates = self.estimates
        is_reversed = not bound[0]
        if edge.many:
            if self.context.query.is_optimized:
                move_into_steps(self.graph, edge, (*self.graph.edges, *self.solved), self.bound)
                prune_while_growing(self.graph, edge, self.bound)
            self._filter_bound(edge)
            is_reversed |= into and estimates.narrows_back(edge)
        rows_per_input = (
            estimates.closing(edge) if into else estimates.fan_out(edge, source, self.reached)
        )
        self.reached = self.reached if into else estimates.reached_over(edge, source, self.reached)
        parts = edge.parts[::-1] if is_reversed else edge.parts
        direction = flipped(edge.direction) if is_reversed else edge.direction
        rows = self.plan.rows * rows_per_input
        if edge.many:
            step = p.VariableExpand(
                self.plan,
                *parts,
                edge.types,
                direction,
                edge.minimum,
                edge.maximum,
                into,
                is_reversed,
            )
            remainder = self.rechecks.search(edge, self._unmatched)
            step = replace(step, test=edge.test, distinct_from=others, remainder=remainder)
            longest = length_bound(self.graph, edge) if self.context.query.is_optimized else None
            self._put(
                replace(step, mode=edge.mode, longest=longest, pair_test=edge.pair_test), rows
            )
        else:
            names = None if into else named_types(edge, self.graph.about(edge.variable), self.bound)
            single = p.Expand(self.plan, *parts, edge.types, direction, into, others, names)
            if names is not None:
                guard = self.rechecks.dynamic_guard(
                    edge.variable, names.names, self._unmatched(edge)
                )
                single = replace(single, remainder=guard)
            self._put(single, rows, Kind.RELATIONSHIP)

    # ----------------------------------------------------------------- starts

    def _lookup_first(self) -> AccessPath | None:
        """A lookup that is cheaper than reaching its variable from the bound nodes, if any."""
        if all(isinstance(each.expression, s.HasLabels) for each in self.graph.predicates):
            return None
        edges = [e for e in self._free_edges() if e.left in self.bound or e.right in self.bound]
        if not edges or any(self._edge_cost(edge) in (_BOUND, _BETWEEN) for edge in edges):
            return None
        ahead = self.graph.component(name for edge in edges for name in edge.parts)
        lookups = [path for path in self._starts(ahead) if path.seek]
        if not lookups or any(self.estimates.leads_to_one(e, self._source(e)) for e in edges):
            return None
        best = min(lookups, key=lambda path: path.rows)
        # Always take a single-row lookup. It costs almost nothing, whereas the bound node that
        # would be expanded instead may be a hub, which average degrees do not show.
        if best.rows <= _SINGLE_ROWS:
            return best
        return best if _CLEARLY * self._cost_from(best) < self._cost_of(self.bound) else None

    def _next_start(self) -> AccessPath | None:
        """Choose the access path at which to begin the next component; None if all are bound."""
        starts = self._starts(self.names)
        if len(starts) <= 1:
            return starts[0] if starts else None
        if any(path.seek and path.rows <= _SINGLE_ROWS for path in starts):
            # Prefer the lookup to an empty scan, which may grow while the statement writes.
            starts = [path for path in starts if path.seek or path.rows >= 1]
        # Only the starts with nearly the fewest rows are compared by the cost of the whole plan.
        best = (ranked := sorted(starts, key=self._rows_of))[:_STARTS_MAX]
        contenders = [
            path for path in best if self._rows_of(path) <= _ALIKE * self._rows_of(best[0])
        ]
        # A large scan may still be the best start if its predicates are selective.
        filtered_starts = [
            w for w in ranked[len(contenders) :] if {*map(type, self._own_tests(w))} - {s.HasLabels}
        ]
        if filtered_starts and self.graph.edges and len(starts) <= _COMPARED_MAX:
            narrowest = min(filtered_starts, key=self._kept)
            if self._repays_scan(narrowest, best[0]):
                contenders.append(narrowest)
        return (
            min(contenders, key=self._cost_from)
            if len(contenders) > 1
            else next(iter(contenders), None)
        )

    def _repays_scan(self, large: AccessPath, smallest: AccessPath) -> bool:
        """Whether a large scan's predicates are selective enough to consider starting there."""
        if (kept := self._kept(large)) > large.rows * _SELECTIVE_SHARE:
            return False
        # With moderate selectivity, the whole plan must be clearly cheaper, and not just its scan.
        cost = large.rows if kept * _ALIKE < large.rows else self._cost_from(large)
        return cost * _CLEARLY < self._cost_from(smallest)

    def _rows_of(self, start: AccessPath) -> float:
        """Estimate a start's rows per input row, assuming a hash join if there are join keys."""
        keys = self.graph.join_keys(self.bound, {start.variable})
        if not keys or start.needs(self.bound):
            return start.rows
        share = self.estimates.join_share(keys, start.rows)
        return start.rows * min(share + 1 / self._outer_rows(), 1.0)

    def _outer_rows(self) -> float:
        return _OUTER_ROWS if isinstance(self.plan, p.Argument) else max(self.plan.rows, 1.0)

    def _starts(self, names: Set[str]) -> list[AccessPath]:
        """The best access path to each unbound node and relationship among ``names``."""
        nodes = [name for name in self.graph.nodes if name in names and name not in self.bound]
        edges = [
            e for e in self.graph.edges if e.variable in names and e.variable not in self.bound
        ]
        for name in nodes:
            if name not in self.ways:
                self.ways[name] = [self._best_way(name)]
        for edge in edges:
            if edge.variable not in self.ways:
                predicates = self.graph.about(edge.variable)
                statistics = self.context.statistics
                by_relationship = relationship_access(edge, self.bound, statistics, predicates)
                ways = (by_relationship, either_end(edge, self.graph, self.bound, self.estimates))
                self.ways[edge.variable] = [way for way in ways if way is not None]
        return [way for name in (*nodes, *(e.variable for e in edges)) for way in self.ways[name]]

    def _best_way(self, name: str) -> AccessPath:
        """The best access path to a node, including semi-joins through EXISTS predicates."""
        count_work(len(self.graph.predicates) // _COMPARED_MAX)
        best = self._access(name, self.bound)
        labels = self.graph.labels[name]
        for predicate in self.graph.predicates:
            if isinstance(predicate.expression, s.HasLabels):
                continue
            if best.rows > _SEMI_JOIN_GAIN and predicate.variables - self.bound == {name}:
                scope = {each: self.scope[each] for each in sorted(predicate.variables - {name})}
                semi_join = through_pattern(self.context, name, labels, predicate.expression, scope)
                # ``semi_join`` is a pair of an access path and its cost in rows.
                if semi_join is not None and semi_join[1] * _SEMI_JOIN_GAIN < best.rows:
                    best = replace(semi_join[0], implied=(predicate.expression,))
        return best

    def _cost_from(self, start: AccessPath) -> float:
        """The cost of the rest of the pattern per input row, if it continues at ``start``."""
        newly_bound = {start.variable}
        cost = self._rows_of(start)
        rows = self._kept(start) * cost / start.rows if start.rows else 0.0
        # A relationship binds both of its ends. A node closes the edges to bound nodes at once.
        for edge in self._free_edges():
            if edge.variable == start.variable:
                newly_bound |= {edge.left, edge.right}
            elif (
                start.variable in edge.parts and {edge.left, edge.right} - self.bound == newly_bound
            ):
                cost += rows * min(self.estimates.fan_out(edge, end) for end in edge.ends)
                rows *= self.estimates.closing(edge)
        onward = rows * self._cost_of(self.bound | newly_bound)
        return cost + min(onward, self._pooled_cost(start.variable))

    def _pooled_cost(self, source: str) -> float:
        """Return an upper bound on the cost of one multi-source search from all ``source`` nodes.

        Returns infinity if the pattern does not allow such a search.
        """
        if len(self.graph.edges) != 1 or not self.context.distinct_ends:
            return inf
        edge = self.graph.edges[0]
        if not edge.many or edge.searched or edge.group or edge.needs or source not in edge.ends:
            return inf
        target = edge.other(source)
        sides = 1 + (edge.direction is s.Direction.BOTH)
        is_walk = edge.minimum == 0 or edge.minimum == sides == 1
        is_apart = all(
            t.variables <= {source} or t.variables == {target} for t in self.graph.predicates
        )
        if not is_walk or not is_apart or target not in self.context.distinct_ends - self.bound:
            return inf
        return sides * self.context.statistics.relationships_of(edge.types)

    def _cost_of(self, bound: set[str]) -> float:
        """The cost, for one row, of following all edges that can be reached from ``bound``."""
        return self._best_order(self._free_edges(), bound)[0]

    def _best_order(self, edges: list[Edge], bound: set[str]) -> tuple[float, list[Edge]]:
        if self.waiting:  # so large a pattern is ordered greedily
            return 0.0, []
        return best_order(self.graph, edges, bound, self.estimates, self.reached)

    def _own_tests(self, start: AccessPath) -> list[s.Expression]:
        return [t.expression for t in self.graph.predicates if t.variables == {start.variable}]

    def _kept(self, start: AccessPath) -> float:
        """Estimate the rows of a start that pass the remaining predicates on its variable."""
        tests = filterfalse(start.accounts_for, self._own_tests(start))
        return prod((self.estimates.share(test, {}) for test in tests), start=start.rows)

    def _access(self, name: str, bound: set[str]) -> AccessPath:
        """The best access path to a node, given the variables ``bound``."""
        wanted = Conditions(name, self.graph.about(name), bound)
        return node_access(wanted, self.graph.labels[name], self.context.statistics)

    def _begin(self, start: AccessPath) -> None:
        """Add the steps that find ``start``: a relationship scan, a join, or its access path."""
        self.order = []  # the order was chosen for a different set of bound nodes
        is_first = isinstance(self.plan, p.Argument) and not self.outer
        if is_first and (scan := self._relationship_scan(start)):
            self._scan_relationships(scan, start.rows)
        elif not is_first and (apart := self._apart(start)):
            self._join(apart)
        else:
            label = self.estimates.label(start.variable) if start.entity == NODE else None
            self.plan = self.rechecks.lookup(start, label, self._unmatched).on(self.plan)
            self.start = start
            self.graph.discard(start.consumed)
            self._bind(start.variable, Kind.NODE if start.entity == NODE else Kind.RELATIONSHIP)

    def _relationship_scan(self, start: AccessPath) -> Edge | None:
        """The edge whose relationship scan is cheaper than the node scan ``start``, if any."""
        if start.seek or not isinstance(start.leaf, _SCANS):
            return None
        statistics = self.context.statistics
        passing_nodes = self._kept(start)
        best: Edge | None = None
        fewest = float("inf")
        for edge in self.graph.edges:
            if edge.many or edge.searched or edge.left == edge.right:
                continue
            # A scan of nodes would miss the relationships whose end nodes are deleted.
            if statistics.dangling:
                return edge
            if named_types(edge, self.graph.about(edge.variable), self.bound) is not None:
                continue
            count = statistics.relationships_of(edge.types)
            # The number of relationships up to which their scan beats starting at the nodes.
            break_even = start.rows
            if start.variable in (edge.left, edge.right):
                break_even += (
                    passing_nodes * self.estimates.fan_out(edge, start.variable) / _SCANNED
                )
            tests = self.graph.about(edge.variable)
            passing_relationships = count * prod(self.estimates.share(test, {}) for test in tests)
            # If either start has selective predicates, include the cost of the later steps.
            if passing_relationships * _ALIKE < count and passing_relationships < passing_nodes:
                onward = passing_relationships * self._cost_of({*edge.parts})
                break_even = max(break_even, self._cost_from(start) / _CLEARLY - onward)
            elif passing_nodes * _ALIKE < start.rows and count < break_even:
                break_even = self._cost_from(start) - passing_relationships * self._cost_of(
                    {*edge.parts}
                )
            if count < min(break_even, fewest):
                best = edge
                fewest = count
        return best

    def _scan_relationships(self, edge: Edge, nodes: float) -> None:
        """Plan ``edge`` as a scan. ``nodes`` is the size of the node scan that it replaces."""
        counts = self.context.statistics
        rows = counts.relationships_of(edge.types) * (1 + (edge.direction is s.Direction.BOTH))
        scan = p.RelationshipScan(self.plan, edge.variable, *edge.ends, edge.types, edge.direction)
        self._put(replace(scan, nodes=0.0 if counts.dangling else nodes), rows, Kind.RELATIONSHIP)
        self.graph.edges.remove(edge)
        self.solved.append(edge)
        for end in edge.ends:
            self.reached[edge.other(end)] = None, edge.types, SIDES[edge.direction_from(end)]

    # ----------------------------------------------------------------- joins

    def _apart(self, start: AccessPath) -> set[str]:
        """Choose the variables to plan independently, as the right side of a join.

        Returns an empty set if ``start`` should instead run for each input row.
        """
        if start.needs(self.bound):
            return {start.variable} if self._cheaper_joined(start) else set()
        names = self._uncorrelated(start)
        return names if names and not self._is_one_row() else set()

    def _uncorrelated(self, start: AccessPath) -> set[str]:
        """Like ``_apart``, for a start that needs no bound variable, after several rows."""
        alone = {start.variable}
        component = self.graph.component(alone)
        join_keys = start.entity == NODE and self.graph.join_keys(self.bound, alone)
        if not join_keys and self._joins_whole(component):
            return component
        if not start.seek:
            # After an ungrouped aggregation there is one row, so a per-row scan runs only once.
            last, _ = below_run(self.plan, p.Extend, p.Project)
            return alone if join_keys or not isinstance(last, p.Aggregation) or last.keys else set()
        if start.entity != NODE or start.rows <= _SINGLE_ROWS:
            return set()
        if join_keys:
            return alone
        # A Cartesian product filters the node's candidates once, rather than for each input row.
        is_filtered = bool(start.implied) or self._kept(start) < start.rows
        # A range scan per row would produce many small chunks.
        is_range = isinstance(start.leaf, p.IndexRange)
        return alone if self.plan.rows > 1 and (is_filtered or is_range) else set()

    def _cheaper_joined(self, lookup: AccessPath) -> bool:
        """Whether a hash join is cheaper than a lookup for each row."""
        keys = self.graph.join_keys(self.bound, {lookup.variable})
        if not keys or lookup.entity != NODE or lookup.rows <= _SINGLE_ROWS:
            return False
        uncorrelated = self._access(lookup.variable, set())
        rows = self._outer_rows()
        kept = self._kept(uncorrelated)
        nodes = self.estimates.nodes(lookup.variable)
        other_keys = [*filterfalse(lookup.answers, keys)]
        share = self.estimates.join_share(other_keys, nodes)
        share *= lookup.rows / nodes if len(other_keys) < len(keys) else 1.0
        # The join reads its build side once, hashes the rows that pass, and outputs the matches.
        return _CLEARLY * (uncorrelated.rows + kept * (_HASHED + rows * share)) < rows * lookup.rows

    def _joins_whole(self, names: set[str]) -> bool:
        """Whether to hash-join a whole component: it has join keys, and no index can use them."""
        edges = [edge for edge in self.graph.edges if edge.variable in names]
        if not names.isdisjoint(self.bound) or any(e.many or e.searched for e in edges):
            return False
        keys = self.graph.join_keys(self.bound, names)
        return bool(keys) and not any(way.needs(self.bound) for way in self._starts(names))

    def _is_one_row(self) -> bool:
        """Whether the plan so far has at most one row, because all its lookups are unique."""
        plan = self.plan
        while isinstance(plan, (p.Filter, p.IndexSeek, p.IdSeek)) and repeats_no_rows(plan):
            plan = plan.input
        # A variable that this plan did not bind comes from outer rows, of which there may be many.
        return isinstance(plan, p.Argument) and self.bound <= columns_of(self.plan)

    def _join(self, names: set[str]) -> None:
        """Plan the nodes and edges ``names`` independently, and join the result to the plan."""
        part = PatternSolver(self.context, p.Argument(), {}, self.depth)
        state = self._unmatched()
        part.graph, part.names = self.graph.split_off(names), self.names
        part.estimates = self.estimates
        part.rechecks = self.rechecks
        part.enclosing = self.enclosing or state
        right, right_scope = part.solve()
        if self._outer_rows() > 1 and not self.graph.join_keys(self.bound, names):
            self._unwind_membership(names, state)
        equalities = self.graph.join_keys(self.bound, names)
        self.graph.discard(equalities)
        if equalities:
            keys = [join_key(test, self.bound, names) for test in equalities]
            share = self.estimates.join_share(equalities, right.rows)
            rows = self.plan.rows * max(right.rows * share, 1.0)
            left_keys, right_keys = zip(*keys, strict=True)
            join = p.HashJoin(self.plan, right, left_keys, right_keys, rows=rows)
            self.plan = self.rechecks.join(join, equalities, state)
        else:
            self.plan = p.Cartesian(self.plan, right, rows=self.plan.rows * right.rows)
        for edge in part.solved:
            self._differ(edge)
        self.solved += part.solved
        self.reached.update(part.reached)
        for name in names:
            self._bind(name, right_scope[name] or Kind.OBJECT)

    def _unwind_membership(self, names: set[str], state: Unmatched) -> None:
        """Turn ``n.id IN row.ids`` into a join key by unwinding the list."""
        for predicate in self.graph.predicates:
            test = predicate.expression
            if not isinstance(test, s.Binary) or test.operator != "IN":
                continue
            sides = join_key(replace(test, operator="="), self.bound, names)
            if sides == (test.right, test.left) and self.rechecks.may_raise(test):
                guard = self.rechecks.guard([test.right], state.without([test]))
                member = self.context.fresh("x")
                rows = self.plan.rows * IN_ROWS
                self.plan = p.Unwind(
                    self.plan, members_of(test.right), member, rows=rows, remainder=guard
                )
                self.bound.add(member)
                predicate.expression = s.Binary("=", s.Variable(member), test.left)
                return


def plan_pattern(
    context: PlannerContext,
    plan: p.Plan,
    patterns: Patterns,
    where: s.Expression | None,
    scope: Scope,
) -> Planned:
    """Plan ``patterns`` with a predicate on top of ``plan``, whose columns are ``scope``."""
    has_search = any(pattern.shortest for pattern in patterns)
    if where and has_search and (found := plan_shortest(context, plan, patterns, where, scope)):
        return found
    if len(patterns) > 1 and any(pattern.selector is not None for pattern in patterns):
        # The analysis allows this only if relationships may repeat, so the paths are independent.
        for pattern in patterns[:-1]:
            plan, scope = plan_pattern(context, plan, (pattern,), None, scope)
        patterns = patterns[-1:]
    if patterns[0].selector is not None and finds_ends_first(patterns[0], where, scope):
        return plan_selected(context, plan, patterns[0], where, scope)
    return PatternSolver(context, plan, scope).solve(s.Match(patterns, where, False))
