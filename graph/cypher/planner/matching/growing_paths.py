"""A condition on consecutive steps prunes a path while it grows.

``all(i IN range(0, size(s) - 2) WHERE s[i].at < s[i + 1].at)`` fails for every path of which a part
fails. So each new step is tested with the one before it. The list may hold the relationships or the
nodes of the path, or a value of each. ``allReduce`` is tested on the path so far in the same way.

The predicate stays unless those tests say all of it, as they do for the pairs of one repeated step.
It also stays if it may fail, since only a path that matches may raise an error.
"""

from __future__ import annotations

from typing import Any

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.effects import asserts, is_random_condition
from rayft.graph.cypher.algebra.types import NODE, RELATIONSHIP, is_condition
from rayft.graph.cypher.plan import EDGE, FROM, PREVIOUS, STEP, STEP_COLUMNS, WALKED
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph
from rayft.graph.cypher.syntax.trees import REDUCED_PAIR, bound_variables, conjuncts
from rayft.graph.cypher.syntax.variables import (
    all_of,
    free_variables,
    has_pattern,
    rename_variables,
    rewrite,
)

__all__ = ["prune_while_growing"]

# For each list along a path: the columns of two consecutive elements, and how many more elements it
# has than the path has relationships.
_Lists = dict[s.Expression, tuple[tuple[str, str], int]]
_RELATIONSHIPS, _NODES = ((PREVIOUS, EDGE), 0), ((FROM, STEP), 1)
_TYPES = {PREVIOUS: RELATIONSHIP, EDGE: RELATIONSHIP, FROM: NODE, STEP: NODE}


def prune_while_growing(graph: PatternGraph, edge: Edge, bound: set[str]) -> None:
    """Add to the tests of ``edge`` what the graph's predicates imply for its parts."""
    own: _Lists = {s.Variable(edge.variable): _RELATIONSHIPS}
    paths = [own]
    for name, _, edges in graph.paths:
        lists = {_call("relationships", name): _RELATIONSHIPS, _call("nodes", name): _NODES}
        if edges == (edge.variable,):
            own |= lists
        elif edge.variable in edges:
            paths.append(lists)
    for each in [predicate.expression for predicate in graph.predicates]:
        tests = [test for lists in paths for test in _pair_tests(each, lists)]
        for test in tests or (_prefix_tests(each, own) if edge.left in bound else ()):
            names = free_variables(test)
            if names - {*STEP_COLUMNS} - bound or has_pattern(each) or is_random_condition(each):
                continue
            if asserts(each):
                continue
            is_total = is_condition(test, _TYPES) and WALKED not in names
            test = test if is_total else s.Unary("TRY", test)
            of_nodes, of_relationships = names & {FROM, STEP, WALKED}, names & {PREVIOUS, EDGE}
            if of_relationships and not of_nodes:
                edge.pair_test = all_of([*conjuncts(edge.pair_test), test])
            elif of_nodes and not of_relationships:
                edge.test = all_of([*conjuncts(edge.test), test])
            if is_total and bool(of_nodes) != bool(of_relationships) and _pair_tests(each, own):
                graph.discard([each])


def _call(function: str, name: str) -> s.Expression:
    return s.FunctionCall(function, (s.Variable(name),))


def _prefix_tests(test: s.Expression, lists: _Lists) -> list[s.Expression]:
    """An ``allReduce`` over one of the lists, as one over the path so far."""
    match test:
        case s.Index(s.Reduce(pair, first, name, source, body), place):
            if pair == REDUCED_PAIR and source in lists:
                walked = _call("nodes" if lists[source] == _NODES else "relationships", WALKED)
                return [s.Index(s.Reduce(pair, first, name, walked, body), place)]
    return []


def _pair_tests(test: s.Expression, lists: _Lists) -> list[s.Expression]:
    """What a quantifier over all places in the lists asks of each two consecutive elements."""
    match test:
        case s.Quantifier(
            "all" | "none", name, s.FunctionCall("range", (s.Literal(int(low)), last))
        ):
            size, high = _shifted(last)
            if (more := _beyond_length(size, lists)) is None:
                return []
        case _:
            return []

    def element(node: Any) -> Any:
        if bound_variables(node):
            return node
        if not isinstance(node, s.Index) or (listed := _source(node.subject)) not in lists:
            return None
        (index, shift), (columns, extra) = _shifted(node.index), lists[listed]
        # The range goes from the first pair to the last one.
        if index != s.Variable(name) or low + shift not in (0, 1) or more + high - low != extra - 2:
            return None
        each, column = node.subject, columns[low + shift]
        if isinstance(each, s.ListComprehension) and each.projection:
            return rename_variables(each.projection, {each.variable: column})
        return s.Variable(column)

    found = rewrite(test.predicate, element)
    if name in free_variables(found):
        return []
    return [found if test.quantifier == "all" else s.Unary("NOT", found)]


def _shifted(value: s.Expression) -> tuple[s.Expression, int]:
    """A value as another one and the integer that is added to it."""
    match value:
        case s.Binary("+" | "-" as sign, left, s.Literal(int(number))):
            return left, number if sign == "+" else -number
    return value, 0


def _source(listed: s.Expression) -> s.Expression:
    """The list of which a list has a value for each element."""
    if isinstance(listed, s.ListComprehension) and listed.predicate is None:
        return listed.source
    return listed


def _beyond_length(size: s.Expression, lists: _Lists) -> int | None:
    """By how much a value exceeds the length of the path, if that is known."""
    match size:
        case s.FunctionCall("length", (s.Variable(path),)) if _call("nodes", path) in lists:
            return 0
        case s.FunctionCall("size", (listed,)) if _source(listed) in lists:
            return lists[_source(listed)][1]
    return None
