"""Recognizes how later plan steps relate to a variable-length expansion.

A later step may continue the expansion's path, close a cycle with it, or share its end node. Each
of these shapes allows a faster algorithm than listing all paths, which ``methods.py`` chooses.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

from rayft.graph.cypher import plan as p
from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.properties import below_run
from rayft.graph.cypher.plan.walk import (
    chain_of,
    stacked,
)
from rayft.graph.cypher.rules.paths.readers import (
    ignores_duplicates,
    needed_below,
    until_reduced,
)
from rayft.graph.cypher.syntax.variables import free_variables

_Link = p.Expand | p.RelationshipScan | p.VariableExpand


def is_alike(step: p.VariableExpand) -> bool:
    """Whether an expansion's per-hop predicate is independent of the input row."""
    return free_variables(step.test) <= {*p.STEP_COLUMNS}


def _allows(step: p.VariableExpand, other: _Link) -> bool:
    """Whether every relationship that ``other`` can match is also allowed in ``step``."""
    return step.test is None and (not step.types or set() < {*other.types} <= {*step.types})


def _along(step: p.VariableExpand, other: _Link) -> tuple[str | None, str | None] | None:
    """Return the two end nodes of ``other``, ordered in the direction that ``step`` follows.

    Returns None if ``step`` or ``other`` is undirected, or if ``other`` can match relationships
    that ``step`` cannot.
    """
    if s.Direction.BOTH in (step.direction, other.direction) or not _allows(step, other):
        return None
    is_same = other.direction is step.direction
    return (other.source, other.target) if is_same else (other.target, other.source)


def go_on(step: p.VariableExpand, later: Sequence[p.Expand | p.VariableExpand]) -> bool:
    """Whether the ``later`` steps extend a path in its direction, with types that it allows.

    If so, they can revisit a relationship of the path only within the strongly connected component
    of the path's end node.
    """
    nodes_ahead: set[str | None] = {step.target}
    for each in later:
        ends = _along(step, each)
        if (
            not ends
            or ends[0] not in nodes_ahead
            or not {*step.distinct_from} <= {*each.distinct_from}
        ):
            return False
        nodes_ahead.add(ends[1])
    return not later or (step.maximum, step.longest, step.mode) == (None, None, None)


def without_arrival(search: p.VariableExpand) -> p.VariableExpand:
    """Let the search of ``(a)-[r]->(b)-[*0..]->(c)`` ignore ``r``, so that rows can share it.

    No shortest path from ``b`` returns to ``b``, and so none uses ``r``.
    """
    link, _ = below_run(search.input, p.Filter)
    if search.minimum or not isinstance(link, p.Expand):
        return search
    if (ends := _along(search, link)) is None or ends[1] != search.source:
        return search
    others = tuple(name for name in search.distinct_from if name != link.relationship)
    return replace(search, distinct_from=others)


def follows_paths(step: p.VariableExpand) -> bool:
    """Whether an expansion continues from an earlier long one, whose output size is unknown."""
    earlier = [*map(_as_link, chain_of(step.input))]
    deep = [each for each in earlier if isinstance(each, p.VariableExpand) and not each.is_short]
    return any(each.target in (step.source, step.target) and not each.into for each in deep)


def _as_link(step: p.Plan) -> p.Plan:
    """Return the expansion that a ``PathSummary`` has replaced, and any other step unchanged."""
    return step.listing if isinstance(step, p.PathSummary) else step


def on_cycles(step: p.VariableExpand, readers: Sequence[p.Plan]) -> p.VariableExpand:
    """If an expansion is part of a cyclic pattern, first drop the rows that lie on no cycle."""
    if step.direction is s.Direction.BOTH or not is_alike(step):
        return step
    before, _ = below_run(step.input, p.Filter)
    after = next((e for e in readers if not isinstance(e, (p.BuildPath, p.Filter))), None)
    after = _required_link(after) if isinstance(after, p.SemiApply) else after
    # For each cycle through this expansion: the maximum length of the rest of the cycle.
    rests: list[int | None] = [0] if step.source == step.target and step.minimum > 0 else []
    for other in (_as_link(before), after):
        if isinstance(other, _Link) and _along(step, other) == (step.target, step.source):
            if not isinstance(other, p.VariableExpand):
                rests.append(1)
            elif step.minimum + other.minimum > 0:
                rests.append(other.maximum)
    if not rests:
        return step
    maximum = None if step.maximum is None or rests[0] is None else step.maximum + rests[0]
    return replace(step, input=replace(cycle_test(step, step.input), maximum=maximum))


def closing_cycles(test: p.SemiApply) -> p.SemiApply:
    """For ``(a)-->(b) WHERE (b)-[*]->(a)``, first drop the rows that lie on no cycle."""
    step = _required_link(test)
    if not isinstance(step, p.VariableExpand) or step.is_short or step.source == step.target:
        return test
    return replace(test, input=on_cycles(replace(step, input=test.input), []).input)


def _required_link(test: p.SemiApply) -> p.Plan | None:
    """Return an EXISTS test's inner plan, if that is one expansion between two bound nodes."""
    link = test.inner
    if test.negated or not isinstance(link, (p.Expand, p.VariableExpand)):
        return None
    return link if link.into and isinstance(link.input, p.Argument) else None


def cycle_test(step: p.VariableExpand, below: p.Plan) -> p.OnCycle:
    """Build the ``OnCycle`` filter for the bound nodes of an expansion, on top of ``below``."""
    source = step.source
    target = step.target if step.into else step.source
    rows = below.rows
    return p.OnCycle(
        below, source, target, step.types, step.direction, step.reverse, step.test, rows=rows
    )


def partner_of(step: p.VariableExpand, other: p.VariableExpand) -> str | None:
    """If two expansions form ``(a)-[*]->(x)<-[*]-(b)``, return the bound node ``b``, else None.

    ``step`` leads from ``a`` to the new node ``x``, and ``other`` connects ``x`` with ``b``.
    """
    if not other.into or step.into or step.distinct_from:
        return None
    partner, end = _along(step, other) or (None, None)
    if partner == end or end != step.target or other.distinct_from != (step.relationship,):
        return None
    extras = [e.maximum is not None or e.longest or e.mode or e.pair_test for e in (step, other)]
    if any(extras) or not _allows(other, step) or max(step.minimum, other.minimum) > 1:
        return None
    return partner


def common_ends(
    step: p.VariableExpand, readers: Sequence[p.Plan]
) -> tuple[p.Plan, list[p.Plan]] | None:
    """Plan ``(a)-[*]->(x)<-[*]-(b)`` as ``CommonEnds``, if only the distinct ``x`` are needed.

    Return the new step and the remaining steps above it.
    """
    filters = [*takewhile(lambda each: isinstance(each, p.Filter), readers)]
    other, *rest = readers[len(filters) :]
    if not isinstance(other, p.VariableExpand) or step.minimum != other.minimum:
        return None
    if (partner := partner_of(step, other)) is None:
        return None
    passed, consumer = until_reduced([*filters, *rest])
    if consumer is None or not ignores_duplicates(consumer):
        return None
    if needed_below([*passed, consumer]) & {step.relationship, other.relationship}:
        return None
    listing = stacked([step, replace(other, relationship=None, reach=True)], p.Argument())
    sources = step.source, partner
    both = p.CommonEnds(
        step.input, listing, sources, step.target, step.types, step.direction, step.minimum
    )
    return replace(both, rows=other.rows), [*filters, *rest]
