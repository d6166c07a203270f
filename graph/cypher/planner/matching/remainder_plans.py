"""Plans the remainder of a pattern (``remainders.py``) for the input rows of a failed step.

Rules may have moved the step, so that its rows lack some columns. The plan then lets a missing node
match any node, and omits predicates on missing values. That can only add matches, so no error is
wrongly suppressed.

The *remainder* is the part of the pattern that was still unmatched at that step. If it has no
match, the error is suppressed. For a path search, ``StepConditions`` holds the conditions on each
hop, split into the ``fallible`` ones, which can raise an error, and the ``others``.
"""

from collections.abc import Sequence
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.columns import bound_by, columns_of, read_for
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.binder.substitution import replaced
from rayft.graph.cypher.planner.context import Scope, Statistics
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph
from rayft.graph.cypher.planner.matching.patterns import PatternSolver
from rayft.graph.cypher.planner.matching.remainders import (
    PatternRemainder,
    StepConditions,
    is_number,
    is_repeatable,
)
from rayft.graph.cypher.syntax.kinds import NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.variables import (
    Names,
    all_of,
    free_variables,
    has_pattern,
    joined_by,
    rename_variables,
)


class RemainderPlanner:
    """Plans the queries that decide whether an error affects a match of the pattern.

    Each public method returns one plan, whose only column is ``plan.REMAINDER_RESULT``.
    """

    def __init__(
        self, remainder: PatternRemainder, statistics: Statistics, scope: Scope, rows: float
    ) -> None:
        self._context = remainder.context(statistics)
        self._unmatched = remainder.unmatched
        self._steps = remainder.steps
        self._scope = scope
        self._input = p.Argument(rows=rows)

    def matching_rows(self) -> p.Plan:
        """Plan a filter that keeps the input rows for which the rest of the pattern has a match.

        A part of the pattern that is independent of the input is matched once for all rows.
        """
        graph = self._graph()
        fresh = self._context.fresh
        apart = graph.split_off(_unconnected(graph, self._scope))
        graph.nodes = [name for name in graph.nodes if name not in apart.nodes]
        inner = self._solved(graph, p.Argument(), self._scope)
        plan: p.Plan = p.SemiApply(self._input, inner, fresh("row"), rows=self._input.rows)
        if apart.nodes:
            once = p.SemiApply(p.Argument(), self._solved(apart, p.Argument(), {}), fresh("row"))
            plan = p.Cartesian(plan, p.Project(once, ((fresh("v"), s.Literal(0)),)), rows=plan.rows)
        return _result(plan, s.Variable(p.REMAINDER_RESULT))

    def failing_walks(self) -> p.Plan:
        """Plan a test of whether some match walks through a step whose condition raises an error.

        The plan ignores the length of the walk and all predicates on it, so it lists no paths.
        If a condition reads the path so far, every match is assumed to have such a step.
        """
        assert self._steps is not None
        if self._steps.reads_path:
            return self._any_match([self._steps.applied(failure_passes=True)])
        local = [t for t in self._steps.others if not free_variables(t) & {p.WALKED, p.WEIGHT}]
        steps = self._steps._replace(others=local)
        # Three forms of the edge: ``passing`` accepts hops with an error, ``failing`` accepts only
        # those, and ``clean`` accepts none.
        passing = steps.applied(failure_passes=True)
        failing = steps.applied(s.Unary("NOT", _is_accepted(steps)), failure_passes=True)
        hops_max = None if passing.maximum is None else max(passing.maximum - 1, 0)
        before = self._context.fresh("n")
        after = self._context.fresh("n")
        # Split the walk in three. The middle is the first step with an error, counted from the end
        # node that the input rows bind.
        clean = steps.applied(failure_passes=False)
        is_forwards = passing.left in self._scope
        left = self._part(clean if is_forwards else passing, (passing.left, before), 0, hops_max)
        middle = self._part(failing, (before, after), 1, 1)
        right = self._part(passing if is_forwards else clean, (after, passing.right), 0, hops_max)
        # As in separate clauses, the parts may use the same relationships.
        left.clause = -1
        middle.clause = -2
        right.clause = -3
        is_undirected = passing.direction is s.Direction.BOTH and passing.group is None
        if is_undirected and passing.mode is not s.PathMode.WALK:
            # But the walk must not turn back over the failed relationship, as at a dead end.
            middle.clause = right.clause if is_forwards else left.clause
        return self._any_match([left, middle, right])

    def _any_match(self, added: Sequence[Edge]) -> p.Plan:
        """Plan a query that gives one row if the remainder with the edges ``added`` has a match."""
        plan = self._solved(self._graph(added), self._input, self._scope)
        return p.Distinct(_result(plan, s.Literal(0)), (p.REMAINDER_RESULT,))

    def checked_paths(self) -> p.Plan:
        """Plan a query that lists the matches, and outputs the path length of each.

        If a condition fails with an error on a hop of a match, the query raises that error.
        """
        assert self._steps is not None
        steps = self._steps
        edge = self._steps.applied(failure_passes=True)
        if edge.weight is not None:
            # Give a hop with an invalid weight the cost 0. Its error matters only if the best path
            # then uses that hop.
            has_weight = s.Fallback(is_number(edge.weight), otherwise=False)
            edge.weight = s.Case(None, ((has_weight, edge.weight),), s.Literal(0))
        if edge.searched:
            edge.path = edge.path or self._context.fresh("p")
        graph = self._graph([edge])
        test = s.Binary("OR", _is_accepted(steps), joined_by("AND", steps.fallible))
        lists = self._step_lists(edge, graph, free_variables(test))
        length = call("size", next(iter(lists.values())))
        each = self._for_each_step(test, lists, length)
        plan = self._solved(graph, self._input, self._scope)
        plan, each = self._context.lift(plan, each, dict.fromkeys(columns_of(plan)) | self._scope)
        # Use a projection for the test, because a rule might move a filter below other filters.
        return _result(plan, s.Case(None, ((each, length),), s.Literal(0)))

    def _step_lists(self, edge: Edge, graph: PatternGraph, read: Names) -> dict[str, s.Expression]:
        """Map the per-hop variables in ``read`` to the lists of their values along the path.

        The result has at least one entry. If the lists need the edge's path, a step that builds it
        is added to ``graph``.
        """
        if edge.group is not None:
            names = [name for name in edge.lists if name in read] or edge.lists[:1]
            return {name: s.Variable(name) for name in names}
        lists: dict[str, s.Expression] = {p.EDGE: s.Variable(edge.variable)}
        if read & {p.FROM, p.STEP}:
            path = edge.path or self._context.fresh("p")
            if not edge.searched:
                graph.paths.append(p.BuildPath(p.Argument(), path, edge.ends, (edge.variable,)))
            nodes = call("nodes", s.Variable(path))
            lists |= {p.FROM: nodes, p.STEP: call("tail", nodes)}
        return lists

    def _for_each_step(
        self, test: s.Expression, lists: dict[str, s.Expression], length: s.Expression
    ) -> s.Expression:
        """Build a predicate that ``test`` holds for each of a path's ``length`` hops.

        ``lists`` maps each per-hop variable to the list of its values.
        """
        names = {name: self._context.fresh("x") for name in lists}
        test = rename_variables(test, names)
        if len(lists) == 1:
            [(name, values)] = lists.items()
            return s.Quantifier("all", names[name], values, test)
        at = s.Variable(self._context.fresh("i"))
        items = {names[name]: s.Index(values, at) for name, values in lists.items()}
        # A pattern needs real variables, so bind each by ``all(x IN [item] WHERE ...)``.
        if has_pattern(test):
            for name, item in items.items():
                test = s.Quantifier("all", name, s.ListLiteral((item,)), test)
        else:
            test = replaced(test, {s.Variable(name): item for name, item in items.items()})
        places = call("range", s.Literal(0), s.Binary("-", length, s.Literal(1)))
        return s.Quantifier("all", at.name, places, test)

    def _part(self, edge: Edge, ends: tuple[str, str], least: int, most: int | None) -> Edge:
        """Copy an edge with fresh variables, and ``least`` to ``most`` hops between ``ends``."""
        fresh = self._context.fresh
        names = {name: fresh("v") for name in edge.lists}
        part = Edge(fresh("r"), *ends, edge.types, edge.direction, True, least, most, edge.test)
        part.group = edge.group and rename_variables(edge.group, names)
        part.lists = tuple(names.values())
        return part

    def _graph(self, added: Sequence[Edge] = ()) -> PatternGraph:
        """Build the pattern graph of the remainder and the edges ``added``.

        Edges and predicates are left out if they need a column that the input lacks.
        """
        unmatched_graph, _, bound, names, _ = self._unmatched
        edges = [*added, *map(replace, unmatched_graph.edges)]
        nodes = [name for name in unmatched_graph.nodes if name not in bound]
        nodes = [*dict.fromkeys([*nodes, *[end for edge in edges for end in edge.ends]])]
        labels = {
            name: {*(() if name in bound else unmatched_graph.labels.get(name, ()))}
            for name in nodes
        }
        graph = PatternGraph(nodes, labels)
        known = {*self._scope, *nodes}
        # First take the edges whose conditions can be evaluated. They may bind what others need.
        for edge in sorted(edges, key=lambda edge: not edge.needs & names <= known):
            if edge.needs & names <= known and (edge in added or is_repeatable(edge.test)):
                graph.edges.append(edge)
                known |= _variables_of(edge)
        graph.paths = [
            step for step in unmatched_graph.paths if read_for(step, bound_by(step)) <= known
        ]
        known = known.union(*map(bound_by, graph.paths))
        graph.lists = [step for step in unmatched_graph.lists if step.path in known]
        known = known.union(*map(bound_by, graph.lists))
        testable = [each for each in unmatched_graph.predicates if each.variables <= known]
        graph.predicates = [each for each in testable if is_repeatable(each.expression)]
        return graph

    def _solved(self, graph: PatternGraph, plan: p.Plan, scope: Scope) -> p.Plan:
        """Plan the pattern ``graph`` on top of ``plan``, whose columns are ``scope``."""
        solver = PatternSolver(self._context, plan, scope, self._unmatched.depth + 1)
        solver.graph.labels.update(graph.labels)
        solver.graph = replace(graph, labels=solver.graph.labels, predicates=[])
        solver.solved = [edge for edge in self._unmatched.solved if edge.variable in scope]
        path_variables = map(bound_by, (*graph.paths, *graph.lists))
        solver.names = solver.names.union(*path_variables, *map(_variables_of, graph.edges))
        for name in graph.nodes:
            solver.rechecks.add_variable(name, NODE)
        for edge in graph.edges:
            solver.estimates.types[edge.variable] = edge.types
            if not edge.many and not edge.searched:
                solver.rechecks.add_variable(edge.variable, RELATIONSHIP)
        where = all_of(each.expression for each in graph.predicates)
        return solver.solve(s.Match((), where, False))[0]


def _result(plan: p.Plan, value: s.Expression) -> p.Plan:
    return p.Project(plan, ((p.REMAINDER_RESULT, value),), rows=plan.rows)


def _is_accepted(steps: StepConditions) -> s.Expression:
    """Build a predicate that is true if all fallible hop conditions hold without an error."""
    return joined_by("AND", [s.Fallback(test, otherwise=False) for test in steps.fallible])


def _variables_of(edge: Edge) -> set[str]:
    total = edge.search.total if edge.search else None
    return {*filter(None, (edge.variable, edge.path, total, *edge.lists))}


def _unconnected(graph: PatternGraph, scope: Scope) -> set[str]:
    """The node and edge variables that no edge or predicate connects to the input's ``scope``."""
    links = [{*edge.parts, *edge.needs, *_variables_of(edge)} for edge in graph.edges]
    links += [{*each.variables} for each in graph.predicates]
    # ``split_off`` moves neither paths nor predicates with patterns, so their variables stay.
    connected = {*scope, *[name for step in graph.paths for name in step.nodes]}
    connected.update(*map(bound_by, (*graph.paths, *graph.lists)))
    connected.update(*[t.variables for t in graph.predicates if has_pattern(t.expression)])
    while added := [link for link in links if link & connected and link - connected]:
        connected.update(*added)
    return {*graph.nodes}.union(*map(_variables_of, graph.edges)) - connected
