"""Access paths that no single label or index gives: alternatives, and dynamic labels.

``n:A|B`` is the union of the best way to an ``A`` and the best way to a ``B``: with an index on
either, two lookups. So is ``[r:A|B]`` with an index on either type, and an OR of predicates
(``disjunctions.py``). ``n:$(names)`` and ``name IN labels(n)`` are looked up when the names are
known. All these compete with the other ways by the rows that are expected.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rayft.graph.cypher.plan import (
    Argument,
    Distinct,
    DynamicLabelScan,
    Expand,
)
from rayft.graph.cypher.planner.access_paths.access import (
    AccessPath,
    best_access,
    relationship_access,
)
from rayft.graph.cypher.planner.access_paths.disjunctions import union_of, with_disjunctions
from rayft.graph.cypher.planner.access_paths.indexes import equalities
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import label_alternatives, named_by
from rayft.graph.cypher.planner.matching.estimates import Estimates
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, PatternGraph, flipped
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    HasLabels,
    MatchesLabels,
    Variable,
)
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.storage.base.nested_values import is_path
from rayft.graph.values.vector import Kind

__all__ = ["best_relationship_start", "best_start", "either_end"]

# Plans for more alternatives than this are no better than a scan of all nodes with a filter.
_ALTERNATIVES_MAX = 16


def best_start(
    variable: str,
    labels: set[str],
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
) -> AccessPath:
    """The access path with the fewest expected rows, of these and of ``best_access``."""
    paths = [best_access(variable, labels, predicates, bound, statistics)]
    for predicate in predicates:
        paths.extend(_dynamic(variable, predicate, predicates, bound, statistics))
        is_or = isinstance(predicate, Binary) and predicate.operator == "OR"
        if is_or or (isinstance(predicate, MatchesLabels) and not has_pattern(predicate)):
            paths.extend(_union(variable, predicate, predicates, bound, statistics))
    best = min(paths, key=lambda path: path.rows)

    def branch(tests: list[Expression]) -> AccessPath:
        named = [t for t in tests if isinstance(t, HasLabels) and t.subject == Variable(variable)]
        known = labels.union(*(test.labels for test in named))
        return best_start(variable, known, tests, bound, statistics)

    return with_disjunctions(variable, best, predicates, bound, branch) or best


def best_relationship_start(
    edge: Edge, predicates: list[Expression], bound: set[str], statistics: Statistics
) -> AccessPath | None:
    """The best way to the relationships of a pattern by ids or through indexes, if there is one."""
    best = relationship_access(edge, predicates, bound, statistics)
    if best is None and 1 < len(edge.types) <= _ALTERNATIVES_MAX:
        single = [replace(edge, types=(name,)) for name in dict.fromkeys(edge.types)]
        ways = [relationship_access(each, predicates, bound, statistics) for each in single]
        parts = [way for way in ways if way is not None]
        best = union_of(parts) if len(parts) == len(ways) else None

    def branch(tests: list[Expression]) -> AccessPath | None:
        return best_relationship_start(edge, tests, bound, statistics)

    return with_disjunctions(edge.variable, best, predicates, bound, branch)


def either_end(
    edge: Edge, graph: PatternGraph, bound: set[str], statistics: Statistics
) -> AccessPath | None:
    """The way to a relationship for an OR about both of its ends: ``a.id = 1 OR b.id = 1``."""
    ends = {edge.left: edge.direction, edge.right: flipped(edge.direction)}
    tests = [each.expression for each in graph.predicates if ends.keys() <= each.variables]
    if edge.many or edge.searched or len(ends) < 2 or not bound.isdisjoint(ends) or not tests:
        return None

    def from_end(end: str, given: list[Expression]) -> AccessPath:
        start = best_start(end, graph.labels.get(end, set()), given, bound, statistics)
        degree = Estimates(statistics, graph.labels).fan_out(edge, end)
        rows, nodes = start.rows * degree, start.on(Argument())
        step = Expand(nodes, end, edge.variable, None, edge.types, ends[end], rows=rows)
        leaf = Distinct(step, (edge.variable,))
        return AccessPath(edge.variable, rows, start.seek, (), leaf, Kind.RELATIONSHIP)

    def branch(given: list[Expression]) -> AccessPath:
        return min((from_end(end, given) for end in ends), key=lambda way: (not way.seek, way.rows))

    return with_disjunctions(edge.variable, None, tests, bound, branch)


def _union(
    variable: str,
    predicate: Expression,
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
) -> Iterator[AccessPath]:
    found = label_alternatives(predicate, variable)
    if found is None or not 2 <= len(found[0]) <= _ALTERNATIVES_MAX:
        return
    sets, exact = found
    parts: list[AccessPath] = []
    for alternative in sets:
        ways = [best_access(variable, {a}, predicates, bound, statistics) for a in alternative]
        parts.append(min(ways, key=lambda way: way.rows))
        if not hasattr(parts[-1].leaf, "label"):
            return
    union = union_of(parts)
    if exact and all(len(alternative) == 1 for alternative in sets):
        union = replace(union, consumed=(*union.consumed, predicate))
    # One part may look up a value of the rows so far while another scans: then it needs them.
    yield replace(union, seek=union.seek or union.needs(bound))


def _dynamic(
    variable: str,
    predicate: Expression,
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
) -> Iterator[AccessPath]:
    test = named_by(predicate, Variable(variable))
    if test is None or not free_variables(test.names) <= bound:
        return
    found = equalities(variable, predicates, bound)
    equal = {key: value for key, (value, _) in found if not is_path(key)}
    scan = DynamicLabelScan(Argument(), variable, test.names, test.every, tuple(equal.items()))
    # Nothing is known of the labels; an index is likely where properties are asked for.
    rows_expected = statistics.nodes * (0.01 if equal else 0.1)
    seek = bool(free_variables((test.names, *equal.values())))
    consumed = (predicate,) if isinstance(predicate, MatchesLabels) else ()
    yield AccessPath(variable, rows_expected, seek, consumed, scan)
