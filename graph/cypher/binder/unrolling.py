"""Unrolls a short repetition: ``(a)-[:R*2]->(b)`` becomes ``(a)-[:R]->()-[:R]->(b)``.

This is the only code that unrolls. The binder applies it to each pattern as it is written.
A logical join applies it when it drops a variable, or is split into its lengths.
"""

from dataclasses import replace

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.algebra.failures import match_can_fail
from rayft.graph.cypher.syntax.variables import free_variables

# The maximum number of repetitions to unroll. Beyond it, a search finds the end nodes faster.
_HOPS_MAX = 3  # tuning only; tests vary it from 1 to 4
_ANY_NODE = s.NodePattern(None, (), None)


def repetition(
    step: s.RelationshipPattern | s.QuantifiedPath,
) -> tuple[s.PathPattern, int, int | None]:
    """Describe any step of a path as a repeated path, with its minimum and maximum count."""
    if isinstance(step, s.QuantifiedPath):
        return step.path, *step.hops
    least, most = step.hops or (1, 1)
    once = replace(step, hops=None, quantified=False) if step.hops else step
    return s.PathPattern(None, (_ANY_NODE, _ANY_NODE), (once,)), 1 if least is None else least, most


def unrolled(path: s.PathPattern) -> s.PathPattern:
    """Unroll each anonymous part of a path that repeats a small, fixed number of times."""
    # A predicate on a named path can prune the search, but only if the path is not unrolled.
    if path.variable or path.shortest or path.selector or path.mode:
        return path
    for at, step in reversed([*enumerate(path.relationships)]):
        if step.hops is None or not (times := step.hops[0]) or times != step.hops[1]:
            continue
        once = repetition(step)[0]
        if times > _HOPS_MAX or not once.nodes[0] == once.nodes[-1] == _ANY_NODE:
            continue
        if free_variables(once) or match_can_fail((once,), None, {}):
            continue
        # The repetitions need all of their nodes but the two ends, which the path has already.
        nodes = (*path.nodes[: at + 1], *(once.nodes[1:] * times)[:-1], *path.nodes[at + 1 :])
        before = path.relationships[:at]
        after = path.relationships[at + 1 :]
        path = replace(path, nodes=nodes, relationships=before + once.relationships * times + after)
    return path


def each_length(path: s.PathPattern) -> list[s.PathPattern]:
    """Unroll a path with one variable-length part into one path per length, shortest first.

    Returns no paths unless every length can be unrolled.
    """
    steps = path.relationships
    repeated = [at for at, step in enumerate(steps) if step.hops]
    if len(repeated) != 1:
        return []
    at = repeated[0]
    _, least, most = repetition(steps[at])
    if most is None or most > _HOPS_MAX:
        return []
    paths = []
    for times in range(least, most + 1):
        fixed = replace(steps[at], hops=(times, times))
        paths.append(unrolled(replace(path, relationships=(*steps[:at], fixed, *steps[at + 1 :]))))
    return [] if any(step.hops for each in paths for step in each.relationships) else paths
