"""Ways to a node that none of its single labels gives: alternatives, and labels that are values.

``n:A|B`` is the union of the best way to an ``A`` and the best way to a ``B``: with an index on
either, two lookups. ``n:$(names)`` is looked up when the names are known. Both compete with all
other ways by the rows that are expected.
"""

from __future__ import annotations

from collections.abc import Iterator

from rayft.graph.cypher.plan import (
    Argument,
    DynamicLabelScan,
    IndexArea,
    IndexIn,
    IndexRange,
    IndexSearch,
    IndexSeek,
    NodeLabelScan,
    NodeUnion,
    Plan,
)
from rayft.graph.cypher.planner.access import AccessPath, best_access
from rayft.graph.cypher.planner.context import Statistics, free_variables, has_pattern
from rayft.graph.cypher.planner.indexes import equalities
from rayft.graph.cypher.planner.labels import label_alternatives
from rayft.graph.cypher.syntax import Binary, DynamicLabels, Expression, MatchesLabels, Variable

__all__ = ["best_start"]

# Plans for more alternatives than this are no better than a scan of all nodes with a filter.
_ALTERNATIVES_MAX = 16
_BY_LABEL = (IndexArea, IndexIn, IndexRange, IndexSearch, IndexSeek, NodeLabelScan)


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
        if isinstance(predicate, MatchesLabels) and not has_pattern(predicate):
            paths.extend(_dynamic(variable, predicate, predicates, bound, statistics))
        elif not isinstance(predicate, Binary) or predicate.operator != "OR":
            continue
        paths.extend(_union(variable, predicate, predicates, bound, statistics))
    return min(paths, key=lambda path: path.rows)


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
    labels: list[str] = []
    parts: list[AccessPath] = []
    for alternative in sets:
        ways = [(best_access(variable, {a}, predicates, bound, statistics), a) for a in alternative]
        best, label = min(ways, key=lambda way: way[0].rows)
        if not isinstance(best.on(Argument()), _BY_LABEL):
            return
        parts.append(best)
        labels.append(label)
    consumed = [
        each
        for each in predicates
        if all(any(each is used for used in part.consumed) for part in parts)
    ]
    if exact and all(len(alternative) == 1 for alternative in sets):
        consumed.append(predicate)

    leaves = tuple(part.on(Argument()) for part in parts)

    def make(plan: Plan, rows: float) -> Plan:
        return NodeUnion(plan, variable, tuple(labels), leaves, rows=rows)

    rows_expected = sum(part.rows for part in parts)
    # One part may look up a value of the rows so far while another scans: then it needs them.
    seek = all(part.seek for part in parts) or bool(free_variables(leaves) & bound)
    yield AccessPath(variable, rows_expected, seek, tuple(consumed), make)


def _dynamic(
    variable: str,
    predicate: Expression,
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
) -> Iterator[AccessPath]:
    if not isinstance(predicate, MatchesLabels) or predicate.subject != Variable(variable):
        return
    test = predicate.test
    if not isinstance(test, DynamicLabels) or not free_variables(test.names) <= bound:
        return
    equal = {key: value for key, (value, _) in equalities(variable, predicates, bound)}

    def make(plan: Plan, rows: float) -> Plan:
        values = tuple(equal.items())
        return DynamicLabelScan(plan, variable, test.names, test.every, values, rows=rows)

    # Nothing is known of the labels; an index is likely where properties are asked for.
    rows_expected = statistics.nodes * (0.01 if equal else 0.1)
    seek = bool(free_variables((test.names, *equal.values())))
    yield AccessPath(variable, rows_expected, seek, (predicate,), make)
