"""Writes out a short repetition: ``(a)-[:R*2]->(b)`` becomes ``(a)-[:R]->()-[:R]->(b)``."""

from __future__ import annotations

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import match_can_fail
from rayft.graph.cypher.syntax.variables import free_variables

__all__ = ["repetition", "unrolled"]

# Longer chains stay whole, since a search finds their ends sooner.
_HOPS_MAX = 3
_ANY_NODE = s.NodePattern(None, (), None)


def repetition(
    step: s.RelationshipPattern | s.QuantifiedPath,
) -> tuple[s.PathPattern, int, int | None]:
    """Any step of a path as a path that is repeated, with the least and the most times."""
    if isinstance(step, s.QuantifiedPath):
        return step.path, *step.hops
    least, most = step.hops or (1, 1)
    once = replace(step, hops=None, quantified=False) if step.hops else step
    return s.PathPattern(None, (_ANY_NODE, _ANY_NODE), (once,)), 1 if least is None else least, most


def unrolled(path: s.PathPattern) -> s.PathPattern:
    """The path with each unnamed part that it repeats a fixed number of times written out."""
    # A condition on a named path may prune it while it grows, which needs the repetition.
    if path.variable or path.shortest or path.selector or path.mode:
        return path
    for at, step in reversed([*enumerate(path.relationships)]):
        if step.hops is None or not (times := step.hops[0]) or times != step.hops[1]:
            continue
        once = repetition(step)[0]
        if times > _HOPS_MAX or not once.nodes[0] == once.nodes[-1] == _ANY_NODE:
            continue
        if free_variables(once) or match_can_fail((once,), None, {}, by_row=True):
            continue
        nodes = (*path.nodes[: at + 1], *(once.nodes[1:] * times)[:-1], *path.nodes[at + 1 :])
        before, after = path.relationships[:at], path.relationships[at + 1 :]
        path = replace(path, nodes=nodes, relationships=before + once.relationships * times + after)
    return path
