"""Reorders a pattern that starts with a scan, so that it starts at another variable.

``MATCH (u:User)-[:WROTE]->(p:Post) RETURN p ORDER BY p.at LIMIT 10`` is planned from the users,
because they are fewer. To take its order from an index, it must start with the posts. The rows are
the same either way. A pattern is reordered only if its other variables have no filters but labels.
Also, a good share of the newly scanned entities must be expected to match, so that the first rows
are found soon.
"""

from collections.abc import Sequence
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.algebra.effects import is_random
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import is_recheck
from rayft.graph.cypher.planner.context import Statistics
from rayft.graph.cypher.planner.labels import labels_in
from rayft.graph.cypher.planner.matching.pattern_graph import flipped
from rayft.graph.cypher.syntax import Expression, HasLabels, Variable
from rayft.graph.cypher.syntax.dataclass_fields import with_fields
from rayft.graph.cypher.syntax.variables import Names, free_variables

# The minimum estimated number of matches per scanned entity, for a pattern to be reordered.
_MATCHES_MIN = 0.125  # tuning only; tests vary it from 0 to 1
_HOPS_MAX = 3

_Expansion = p.Expand | p.VariableExpand


def beginning_at(
    plan: p.Plan, variable: str, above: Sequence[Expression], statistics: Statistics
) -> p.Plan | None:
    """Reorder a pattern to start with a scan of ``variable``, which its last expansion binds.

    ``above`` are the predicates of later filters. Return None if the pattern does not qualify.
    """
    if type(plan) not in (p.Expand, p.RelationshipScan, p.VariableExpand) or statistics.dangling:
        return None
    # Take the pattern apart into its expansions and filters. The old scan becomes one of those.
    scan, run = below_run(plan, p.Expand, p.Filter, p.VariableExpand)
    edges = [step for step in run if isinstance(step, _Expansion)]
    filters = [step for step in run if isinstance(step, p.Filter)]
    if isinstance(scan, p.RelationshipScan) and scan.source != scan.target:
        edges.insert(0, replace(as_expansion(scan), rows=1.0))
    elif isinstance(scan, p.NodeLabelScan):
        filters.insert(0, p.Filter(scan, HasLabels(Variable(scan.variable), (scan.label,))))
    elif not isinstance(scan, p.AllNodesScan):
        return None
    tests = [step.predicate for step in filters]
    pattern_variables = bound_by(scan).union(*map(bound_by, edges))
    last = edges[-1]
    is_tree = all(_may_turn(e) and read_for(e, ()) <= pattern_variables for e in edges)
    has_no_other_filters = all(
        isinstance(t, HasLabels) or free_variables(t) == {variable} for t in tests
    )
    if not is_tree or not has_no_other_filters or is_random(tuple(tests)):
        return None
    ends = last.source, last.target or ""
    labels = [n for n in labels_in((*above, *tests), variable) if statistics.indexes("node", n)]
    # Begin with a scan of the last relationship, or of an end of it that has an indexed label.
    new_scan: p.Plan
    if variable == last.relationship and isinstance(last, p.Expand):
        size = statistics.relationships_of(last.types)
        new_scan = p.RelationshipScan(scan.input, variable, *ends, last.types, last.direction)
    elif variable in ends and labels:
        size = statistics.label_count(labels[0])
        new_scan = p.NodeLabelScan(scan.input, variable, labels[0])
    else:
        return None
    label = scan.label if isinstance(scan, p.NodeLabelScan) else None
    if p.VariableExpand in map(type, edges) and [label] != labels[:1]:
        # Starting from another label, most paths might never reach the original start nodes.
        return None
    matches_often = plan.rows >= _MATCHES_MIN * size
    return (
        _followed(replace(new_scan, rows=size), pattern_variables, edges, filters)
        if matches_often
        else None
    )


def _may_turn(e: p.Expand | p.VariableExpand) -> bool:
    """Whether an expansion is simple enough to be walked in the opposite direction."""
    if isinstance(e, p.Expand):
        return not (e.into or e.names)
    is_short = e.maximum is not None and e.maximum <= _HOPS_MAX
    return is_short and not any((e.into, e.test, e.pair_test, e.longest, e.mode, e.length))


def as_expansion(scan: p.RelationshipScan) -> p.Expand:
    """Convert a relationship scan into an expansion from already bound source nodes."""
    parts = scan.source, scan.variable, scan.target
    return p.Expand(p.Argument(), *parts, scan.types, scan.direction, rows=scan.rows)


def turned[Link: _Expansion | p.Link](link: Link) -> Link:
    """Reverse an expansion or link: swap its source and target, and flip its direction."""
    changes: dict[str, object] = {"source": link.target, "target": link.source}
    if isinstance(link, p.VariableExpand):
        changes["reverse"] = not link.reverse
    return with_fields(link, changes | {"direction": flipped(link.direction)})


def _followed(
    plan: p.Plan, names: Names, edges: list[_Expansion], filters: list[p.Filter]
) -> p.Plan:
    """Add a tree-shaped pattern's remaining ``edges`` and its ``filters`` on top of ``plan``.

    ``names`` are all variables of the pattern. In the loop, they are those that are still unbound.
    """
    distinct_pairs = [{edge.relationship, other} for edge in edges for other in edge.distinct_from]
    while True:
        names -= bound_by(plan)
        # Add each filter as soon as its variables are bound. A recheck waits for the whole pattern.
        for step in [*filters]:
            if not names or not (is_recheck(step) or free_variables(step.predicate) & names):
                plan = replace(step, input=plan, rows=plan.rows)
                filters.remove(step)
        if not names:
            return plan
        # Follow an edge that has exactly one bound end, starting from that end.
        edge = next(e for e in edges if (e.source in names) != (e.target in names))
        followed = [e.relationship for e in edges[::-1] if e.relationship not in names]
        distinct_from = tuple(
            name for name in followed if name and {name, edge.relationship} in distinct_pairs
        )
        edge = turned(edge) if edge.source in names else edge
        plan = replace(edge, input=plan, distinct_from=distinct_from, rows=edges[-1].rows)


def node_scan(scan: p.RelationshipScan, end: str, labels: list[str]) -> p.Step:
    """Build a node scan for the end ``end`` of a relationship scan, using its first label."""
    if labels:
        return p.NodeLabelScan(scan.input, end, labels[0], rows=scan.nodes)
    return p.AllNodesScan(scan.input, end, rows=scan.nodes)
