"""Pushes predicates on all nodes or relationships of a path down into each hop of the search.

With ``WHERE all(r IN relationships(p) WHERE r.open)`` no trail is followed beyond a relationship
that fails. And the predicate no longer needs the path, so ``rules/paths/`` may apply. In the same
way ``WHERE length(p) <= $depth`` limits the depth of the search. Users write that because a
pattern's bounds cannot be parameters.

If ``all(i IN range(0, size(s) - 2) WHERE s[i].at < s[i + 1].at)`` is false for a part of a path, it
is false for the whole path. So each new step is compared with the previous one. The list ``s`` may
hold the path's relationships or nodes, or a value of each. Likewise, ``allReduce`` is tested on the
path so far. A predicate on ``nodes(p)[1..-1]`` that cannot raise an error is tested at each node
from which the path continues.

The original predicate is removed only if the step tests are equivalent to it. That holds for tests
of consecutive pairs if the path is a single repeated step. A predicate that can raise an error
stays, since only a matching path may raise it.

The test of a hop reads the *step columns*: ``EDGE`` is its relationship, ``FROM`` and ``STEP`` are
its left and right nodes, ``PREVIOUS`` is the relationship before it, and ``WALKED`` the path so
far.
"""

from collections.abc import Iterable
from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random_condition
from rayft.graph.cypher.algebra.failures import predicate_can_fail
from rayft.graph.cypher.algebra.types import call
from rayft.graph.cypher.plan import EDGE, FROM, PREVIOUS, STEP, STEP_COLUMNS, WALKED
from rayft.graph.cypher.planner.access_paths.conditions import upper_bounds
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph, Predicate
from rayft.graph.cypher.syntax.kinds import NODE, RELATIONSHIP
from rayft.graph.cypher.syntax.trees import REDUCED_PAIR, conjuncts
from rayft.graph.cypher.syntax.variables import (
    all_of,
    free_variables,
    has_pattern,
    rename_variables,
    rewrite,
    written_name,
)

# Maps a list such as ``nodes(p)`` to the step columns for two consecutive elements, and to its size
# minus the path's length (1 for nodes, 0 for relationships).
_Lists = dict[s.Expression, tuple[tuple[str, str], int]]
# The result of ``_elements``, which explains the three parts of a value.
_Elements = dict[s.Expression, tuple[str, set[str], list[str]]]
_RELATIONSHIPS = ((PREVIOUS, EDGE), 0)
_NODES = ((FROM, STEP), 1)
_TYPES = {PREVIOUS: RELATIONSHIP, EDGE: RELATIONSHIP, FROM: NODE, STEP: NODE}
# The maximum length of a fixed-length path whose ``all()`` is split into single tests.
_STEPS_MAX = 8


def move_into_steps(
    graph: PatternGraph, edge: Edge, others: Iterable[Edge], bound: set[str]
) -> None:
    """Push predicates of the form ``all(x IN ...)`` down into the step test of ``edge``.

    When all variable-length parts of its path have the test, the predicate is replaced by tests on
    the path's remaining nodes or relationships.
    """
    repeated = {quantifier.variable for quantifier in (edge, *others) if quantifier.many}
    for predicate in [*graph.predicates]:
        quantifier = predicate.expression
        if not isinstance(quantifier, s.Quantifier) or quantifier.quantifier != "all":
            continue
        needs = free_variables(quantifier.predicate) - {quantifier.variable}
        elements = _elements(graph, edge, repeated).get(quantifier.source)
        if elements is None or not needs <= bound or not _may_move(quantifier):
            continue
        column, repeated_parts, singles = elements
        test = rename_variables(quantifier.predicate, {quantifier.variable: column})
        edge.test = all_of([test] if edge.test is None else [edge.test, test])
        predicate.tested.add(edge.variable)
        if repeated_parts <= predicate.tested:
            single_tests = {
                n: replace(quantifier, source=s.ListLiteral((s.Variable(n),))) for n in singles
            }
            at = graph.predicates.index(predicate)
            graph.predicates[at : at + 1] = [
                Predicate(t, needs | {n}) for n, t in single_tests.items()
            ]


def of_each_element(graph: PatternGraph, test: s.Expression) -> list[s.Expression]:
    """Split an ``all()`` over a short fixed-length path into one test per node or relationship.

    The predicate stays whole if one of these tests could raise an error.
    """
    if not isinstance(test, s.Quantifier) or test.quantifier != "all":
        return [test]
    singles = {edge.variable for edge in graph.edges if not (edge.many or edge.searched)}
    body = test.predicate
    if _may_move(test):
        for path in graph.paths:
            path_variable = s.Variable(path.variable)
            steps = path.relationships
            lists = {
                call("nodes", path_variable): path.nodes,
                call("relationships", path_variable): steps,
            }
            if test.source in lists and 0 < len(steps) <= _STEPS_MAX and singles.issuperset(steps):
                element_tests = [
                    rename_variables(body, {test.variable: n}) for n in lists[test.source]
                ]
                types = dict.fromkeys(path.nodes, NODE) | dict.fromkeys(steps, RELATIONSHIP)
                if not any(predicate_can_fail(one, types, by_row=True) for one in element_tests):
                    return [part for one in element_tests for part in conjuncts(one)]
    return [test]


def _may_move(test: s.Expression) -> bool:
    return not has_pattern(test) and not is_random_condition(test)


def length_bound(graph: PatternGraph, edge: Edge) -> tuple[s.Expression, bool] | None:
    """The upper bound that a predicate sets on an edge's length, and whether it is inclusive."""
    paths = [path.variable for path in graph.paths if edge.variable in path.relationships]
    lengths = [call("size", s.Variable(edge.variable))]
    lengths += [call("length", s.Variable(name)) for name in paths]
    for length, is_closed, limit in upper_bounds(each.expression for each in graph.predicates):
        if length in lengths:
            return limit, is_closed
    return None


def _elements(graph: PatternGraph, edge: Edge, repeated: set[str]) -> _Elements:
    """Find the list expressions that contain the nodes or relationships of ``edge``.

    Each list maps to the step column for its elements, the variable-length edges that contribute to
    it, and the variables of its remaining elements.
    """
    paths = {path.variable: path for path in graph.paths if edge.variable in path.relationships}
    step_columns: dict[str | None, str] = {edge.variable: EDGE}
    for lists in graph.lists:
        step_columns |= {lists.begins: FROM, lists.ends: STEP} if lists.path in paths else {}
    elements: _Elements = {
        s.Variable(name): (step_columns[name], {edge.variable}, []) for name in step_columns if name
    }
    for name, path in paths.items():
        parts = repeated.intersection(steps := path.relationships)
        # Pair each single-hop relationship with the node to its right.
        singles = {step: path.nodes[at] for at, step in enumerate(steps, 1) if step not in parts}
        elements[call("relationships", s.Variable(name))] = EDGE, parts, [*singles]
        elements[call("nodes", s.Variable(name))] = STEP, parts, [path.nodes[0], *singles.values()]
    return elements


def prune_while_growing(graph: PatternGraph, edge: Edge, bound: set[str]) -> None:
    """Add the step tests that predicates on the whole path imply, so that paths end early."""
    # ``own`` has the lists that cover exactly this edge. ``paths`` also has those of longer paths.
    own: _Lists = {s.Variable(edge.variable): _RELATIONSHIPS}
    paths = [own]
    # The step column of the node from which a hop starts, and the node where the expansion does.
    begin = (FROM, edge.left) if edge.left in bound else (STEP, edge.right)
    for path in graph.paths:
        name = s.Variable(path.variable)
        lists = {call("relationships", name): _RELATIONSHIPS, call("nodes", name): _NODES}
        if path.relationships == (edge.variable,):
            own |= lists
        elif edge.variable in path.relationships:
            paths.append(lists)
    for each in [predicate.expression for predicate in graph.predicates]:
        relative = _relative_to_size(each, edge)
        tests = [test for lists in paths for test in _pair_tests(relative, lists)]
        tests += _inner_tests(each, paths, *begin)
        for test in tests or (_prefix_tests(each, own) if edge.left in bound else ()):
            names = free_variables(test)
            if names - {*STEP_COLUMNS} - bound or not _may_move(each) or asserts(each):
                continue
            is_total = not predicate_can_fail(test, _TYPES, by_row=True) and WALKED not in names
            test = test if is_total else s.Unary("TRY", test)
            of_nodes = names & {FROM, STEP, WALKED}
            of_relationships = names & {PREVIOUS, EDGE}
            if of_relationships and not of_nodes:
                edge.pair_test = all_of([*conjuncts(edge.pair_test), test])
            elif of_nodes and not of_relationships:
                edge.test = all_of([*conjuncts(edge.test), test])
            # Drop the original predicate if the test of pairs is equivalent to it.
            if is_total and bool(of_nodes) != bool(of_relationships) and _pair_tests(relative, own):
                graph.discard([each])


def _relative_to_size(test: s.Expression, edge: Edge) -> s.Expression:
    """Rewrite a quantifier's ``range(0, 3)`` as ``range(0, size(r) - 2)`` for an edge ``r*5``."""
    match test:
        case s.Quantifier(source=s.FunctionCall("range", (low, s.Literal(int(high))))):
            if edge.minimum == edge.maximum:
                size = call("size", s.Variable(edge.variable))
                last = s.Binary("-", size, s.Literal(edge.minimum - high))
                return replace(test, source=call("range", low, last))
    return test


def _inner_tests(
    test: s.Expression, paths: list[_Lists], column: str, end: str
) -> list[s.Expression]:
    """Derive a per-hop test from an ``all()`` over a slice such as ``nodes(p)[1..-1]``.

    The test reads the node in ``column``. The node ``end``, where the expansion starts, always
    passes.
    """
    match test:
        case s.Quantifier(
            "all",
            name,
            s.FunctionCall("tail", (nodes,))
            | s.Slice(nodes, None | s.Literal(0 | 1), None | s.Literal(-1)),
        ) if any(lists.get(nodes) == _NODES for lists in paths):
            hop_test = rename_variables(test.predicate, {name: column})
            hop_test = s.Binary("OR", s.Binary("=", s.Variable(column), s.Variable(end)), hop_test)
            # Do not copy a predicate that can fail, because it may also be expensive.
            return [] if predicate_can_fail(hop_test, _TYPES, by_row=True) else [hop_test]
    return []


def _prefix_tests(test: s.Expression, lists: _Lists) -> list[s.Expression]:
    """Rewrite an ``allReduce`` over a whole path as a test of the path so far."""
    match test:
        case s.Index(s.Reduce(pair, first, name, source, body), place):
            if written_name(pair) == REDUCED_PAIR and source in lists:
                function = "nodes" if lists[source] == _NODES else "relationships"
                walked = call(function, s.Variable(WALKED))
                return [s.Index(s.Reduce(pair, first, name, walked, body), place)]
    return []


def _pair_tests(test: s.Expression, lists: _Lists) -> list[s.Expression]:
    """Derive a per-hop test from ``all(i IN range(...) WHERE s[i].at < s[i + 1].at)``.

    Returns an empty list unless the range covers exactly the consecutive pairs of a path's list.

    The range is ``range(low, size + high)``, where ``size`` exceeds the path's length by ``more``.
    In the predicate, ``s[i + shift]`` is the first element of a pair if ``low + shift`` is 0, and
    the second if it is 1. The list ``s`` has ``extra`` more elements than the path has
    relationships.
    """
    match test:
        case s.Quantifier("all", name, s.FunctionCall("range", (s.Literal(int(low)), last))):
            size, high = _shifted(last)
            if (more := _beyond_length(size, lists)) is None:
                return []
        case _:
            return []

    def element(node: object) -> s.Expression | None:
        """Rewrite ``s[i + shift]`` in terms of a step column; None for any other expression."""
        if not isinstance(node, s.Index) or (listed := _source(node.subject)) not in lists:
            return None
        (index, shift), (columns, extra) = _shifted(node.index), lists[listed]
        # The range must cover exactly the consecutive pairs of the list, from first to last.
        if index != s.Variable(name) or low + shift not in (0, 1) or more + high - low != extra - 2:
            return None
        each = node.subject
        column = columns[low + shift]
        if isinstance(each, s.ListComprehension) and each.projection:
            return rename_variables(each.projection, {each.variable: column})
        return s.Variable(column)

    hop_test = rewrite(test.predicate, element)
    # If the index variable is still there, the predicate uses it in some other way.
    return [] if name in free_variables(hop_test) else [hop_test]


def _shifted(value: s.Expression) -> tuple[s.Expression, int]:
    """Split an expression into a base and a constant integer offset."""
    match value:
        case s.Binary("+" | "-" as sign, left, s.Literal(int(number))):
            return left, number if sign == "+" else -number
    return value, 0


def _source(listed: s.Expression) -> s.Expression:
    """Return ``list`` for ``[x IN list | value]``, and any other expression unchanged."""
    if isinstance(listed, s.ListComprehension) and listed.predicate is None:
        return listed.source
    return listed


def _beyond_length(size: s.Expression, lists: _Lists) -> int | None:
    """Return ``size`` minus the path's length, such as 1 for ``size(nodes(p))``, if known."""
    match size:
        case s.FunctionCall("length", (path,)) if call("nodes", path) in lists:
            return 0
        case s.FunctionCall("size", (listed,)) if _source(listed) in lists:
            return lists[_source(listed)][1]
    return None
