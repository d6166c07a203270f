"""Access paths: how the nodes of one pattern variable can be found, and how many there will be.

The one with the fewest expected rows is taken: by id, by an index
(``planner/access_paths/indexes.py``), by label, all nodes. A predicate that the path answers
exactly is *consumed*; where it may give too much (``elementId``) the predicate stays as a filter.
"""

from __future__ import annotations

from collections.abc import Iterator

from rayft.graph.cypher.plan import (
    HIDDEN,
    AllNodesScan,
    DynamicTypeScan,
    IdSeek,
    NodeLabelScan,
    Plan,
)
from rayft.graph.cypher.planner.access_paths.indexes import IN_ROWS, AccessPath, index_paths
from rayft.graph.cypher.planner.access_paths.predicates import members_of
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import label_share
from rayft.graph.cypher.planner.matching.pattern_graph import Edge, named_types
from rayft.graph.cypher.syntax import (
    Binary,
    DynamicLabels,
    Expression,
    FunctionCall,
    HasLabels,
    IsNull,
    IsTyped,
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
    paths = [
        *_by_id(variable, usable, bound),
        *[
            path
            for label in sorted(labels)
            for path in index_paths(
                variable,
                "node",
                label,
                usable,
                bound,
                statistics,
                tuple(_label_tests(variable, label, usable)),
            )
        ],
        *_by_label(variable, labels, usable, statistics),
    ]
    if not paths:
        paths.append(_all_nodes(variable, statistics))
    # A label without nodes is no reason to scan it: the statement itself may fill it.
    return min(paths, key=lambda path: path.rows if path.seek else max(path.rows, 1.0))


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
        return _by_named_type(name, named, statistics)
    return min(paths, key=lambda path: path.rows, default=None)


def _by_named_type(variable: str, named: DynamicLabels, statistics: Statistics) -> AccessPath:
    def make(plan: Plan, rows: float) -> Plan:
        return DynamicTypeScan(plan, variable, named.names, named.every, rows=rows)

    rows = max(statistics.relationships * label_share(named, statistics), IN_ROWS)
    return AccessPath(variable, rows, True, (), make, Kind.RELATIONSHIP)


def _all_nodes(variable: str, statistics: Statistics) -> AccessPath:
    return AccessPath(
        variable,
        statistics.nodes,
        False,
        (),
        lambda plan, rows: AllNodesScan(plan, variable, rows=rows),
    )


def _by_label(
    variable: str, labels: set[str], predicates: list[Expression], statistics: Statistics
) -> Iterator[AccessPath]:
    for label in sorted(labels):
        consumed = tuple(_label_tests(variable, label, predicates))
        yield AccessPath(
            variable,
            float(statistics.label_count(label)),
            False,
            consumed,
            lambda plan, rows, label=label: NodeLabelScan(plan, variable, label, rows=rows),  # type: ignore[misc]
        )


def _label_tests(variable: str, label: str, predicates: list[Expression]) -> list[Expression]:
    """Predicates that ask for this label and nothing else."""
    return [
        p
        for p in predicates
        if isinstance(p, HasLabels) and p.subject == Variable(variable) and p.labels == (label,)
    ]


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
            yield AccessPath(
                variable,
                rows,
                True,
                (predicate,) if exact else (),
                lambda plan, rows, value=value, many=many: IdSeek(  # type: ignore[misc]
                    plan, variable, value, many, entity, rows=rows
                ),
                kind,
            )


def _by_identity(variable: str, value: Expression, kind: Kind, *, many: bool) -> AccessPath:
    """The access path for ``variable = value`` or ``variable IN value``, by the entities' ids."""
    entity = "node" if kind is Kind.NODE else "relationship"
    member = Variable(f"{HIDDEN}member")
    fits = IsTyped(operand=member, type=ValueType((TypeName(entity.upper()),)), negated=False)
    source = members_of(value) if many else ListLiteral((value,))
    ids = ListComprehension(member.name, source, fits, FunctionCall("id", (member,)))

    def make(plan: Plan, rows: float) -> Plan:
        return IdSeek(plan, variable, ids, True, entity, rows=rows)

    return AccessPath(variable, IN_ROWS if many else 1.0, True, (), make, kind)


def selectivity(predicate: Expression, statistics: Statistics) -> float:
    """The share of rows that is expected to pass: rules of thumb, no histograms."""
    if isinstance(predicate, HasLabels):
        share = 1.0
        for label in predicate.labels:
            share *= min(statistics.label_count(label) / max(statistics.nodes, 1.0), 1.0)
        return share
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
