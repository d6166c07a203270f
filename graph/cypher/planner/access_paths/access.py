"""Access paths: how the nodes of one pattern variable can be found, and how many there will be.

The one with the fewest expected rows is taken: by id, by an index
(``planner/access_paths/indexes.py``), by label, all nodes. A predicate that the path answers
exactly is *consumed*; where it may give too much (``elementId``) the predicate stays as a filter.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import prod

from rayft.graph.cypher.plan import (
    HIDDEN,
    AllNodesScan,
    Argument,
    DynamicTypeScan,
    IdSeek,
    NodeLabelScan,
)
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, AccessPath, index_paths
from rayft.graph.cypher.planner.access_paths.predicates import members_of
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import label_share
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, named_types
from rayft.graph.cypher.syntax import (
    Binary,
    Expression,
    FunctionCall,
    HasLabels,
    IsNull,
    IsTyped,
    LabelName,
    ListComprehension,
    ListLiteral,
    Literal,
    MatchesLabels,
    Parameter,
    TypeName,
    Unary,
    ValueType,
    Variable,
)
from rayft.graph.cypher.syntax.variables import free_variables, has_pattern
from rayft.graph.values.vector import Kind

__all__ = ["AccessPath", "best_access", "relationship_access", "selectivity"]


def best_access(
    variable: str,
    labels: set[str],
    predicates: list[Expression],
    bound: set[str],
    statistics: Statistics,
) -> AccessPath:
    """The access path with the fewest expected rows."""
    usable = [p for p in predicates if variable in free_variables(p) and not has_pattern(p)]
    paths = [*_by_id(variable, usable, bound)]
    scans = []
    for label in sorted(labels):
        alone = HasLabels(Variable(variable), (label,))
        tests = tuple(test for test in usable if test == alone)
        paths += index_paths(variable, "node", label, usable, bound, statistics, tests)
        scan = NodeLabelScan(Argument(), variable, label)
        scans.append(AccessPath(variable, float(statistics.label_count(label)), False, tests, scan))
    if not paths and not scans:
        return AccessPath(variable, statistics.nodes, False, (), AllNodesScan(Argument(), variable))
    # A label without nodes is no reason to scan it: the statement itself may fill it.
    return min(paths + scans, key=lambda path: path.rows if path.seek else max(path.rows, 1.0))


def relationship_access(
    edge: Edge, predicates: list[Expression], bound: set[str], statistics: Statistics
) -> AccessPath | None:
    """The best way to the relationships of a pattern by id, index or a named type, if any."""
    if edge.many or edge.search or edge.left == edge.right:
        return None
    name = edge.variable
    usable = [p for p in predicates if name in free_variables(p) and not has_pattern(p)]
    if not usable:
        return None
    paths = [*_by_id(name, usable, bound, Kind.RELATIONSHIP)]
    if len(edge.types) == 1:
        paths += index_paths(name, "relationship", edge.types[0], usable, bound, statistics)
    is_apart = bound.isdisjoint((edge.left, edge.right))  # a node finds one of its types at once
    if not paths and is_apart and (named := named_types(edge, usable, bound)) is not None:
        scan = DynamicTypeScan(Argument(), name, named.names, named.every)
        rows = max(statistics.relationships * label_share(named, statistics), IN_ROWS)
        return AccessPath(name, rows, True, (), scan, Kind.RELATIONSHIP)
    return min(paths, key=lambda path: path.rows, default=None)


def _by_id(
    variable: str, predicates: list[Expression], bound: set[str], kind: Kind = Kind.NODE
) -> Iterator[AccessPath]:
    entity = "node" if kind is Kind.NODE else "relationship"
    for predicate in predicates:
        if not isinstance(predicate, Binary) or predicate.operator not in ("=", "IN"):
            continue
        sides = [(predicate.left, predicate.right)]
        if predicate.operator == "=":
            sides.append((predicate.right, predicate.left))
        for call, value in sides:
            if call == Variable(variable) and free_variables(value) <= bound:
                yield _by_identity(variable, value, kind, many=predicate.operator == "IN")
            if not (isinstance(call, FunctionCall) and call.arguments == (Variable(variable),)):
                continue
            if call.name not in ("id", "elementid") or not free_variables(value) <= bound:
                continue
            many = predicate.operator == "IN"
            exact = call.name == "id" and not many
            rows = IN_ROWS if many else 0.9
            seek = IdSeek(Argument(), variable, value, many, entity)
            yield AccessPath(variable, rows, True, (predicate,) if exact else (), seek, kind)


def _by_identity(variable: str, value: Expression, kind: Kind, *, many: bool) -> AccessPath:
    """The access path for ``variable = value`` or ``variable IN value``, by the entities' ids."""
    entity = "node" if kind is Kind.NODE else "relationship"
    member = Variable(f"{HIDDEN}member")
    fits = IsTyped(operand=member, type=ValueType((TypeName(entity.upper()),)), negated=False)
    source = members_of(value) if many else ListLiteral((value,))
    ids = ListComprehension(member.name, source, fits, FunctionCall("id", (member,)))
    seek = IdSeek(Argument(), variable, ids, True, entity)
    return AccessPath(variable, IN_ROWS if many else 1.0, True, (), seek, kind)


def selectivity(predicate: Expression, statistics: Statistics) -> float:
    """The share of rows that is expected to pass: rules of thumb, no histograms."""
    if isinstance(predicate, HasLabels):
        return prod(label_share(LabelName(name), statistics) for name in predicate.labels)
    if isinstance(predicate, MatchesLabels):
        return label_share(predicate.test, statistics)
    if isinstance(predicate, Unary) and predicate.operator == "NOT":
        return 1.0 - selectivity(predicate.operand, statistics) * 0.99
    if isinstance(predicate, IsNull):
        return 0.9 if predicate.negated else 0.1
    if isinstance(predicate, Binary):
        return {"=": 0.1, "IN": 0.2, "<>": 0.9, "OR": 0.6}.get(predicate.operator, 0.3)
    if isinstance(predicate, (Literal, Parameter)):
        return 1.0
    return 0.3
