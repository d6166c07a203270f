"""Column lifetimes: a column is released after the last step that reads it.

``MATCH (u:User) WITH u, -u.age AS up MATCH (u)-[r:KNOWS]->(f) RETURN f``::

    Projection f                        Projection f
    Expand(All) (u)-[r:KNOWS]->(f)      Expand(All) (u)-[:KNOWS]->(f)
    Projection u, -u.age AS up          Prune
    NodeByLabelScan u:User              Projection u, -u.age AS up
                                        NodeByLabelScan u:User

``planner/logical/pruning.py`` has already removed the items that nothing reads. The last reader of
the other columns depends on the join order and on earlier rules, so it is only known here.

The rule puts a ``Prune`` under every step that copies rows. A step does not produce a column whose
lifetime is empty, such as an anonymous relationship, or a path whose readers a rule has replaced.
The compiler omits a ``Prune`` that has nothing to drop.
"""

from collections.abc import Iterable
from dataclasses import replace

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import (
    SCANS,
    argument_names,
    bound_by,
    narrowed,
    read_for,
    wanted_inside,
)
from rayft.graph.cypher.algebra.effects import WRITES
from rayft.graph.cypher.plan.walk import split_chain, stacked, with_inner_plans
from rayft.graph.cypher.syntax.variables import Names

# The steps that copy or hold the rows of their input.
_COPYING: tuple[type, ...] = (*SCANS, *WRITES, p.Cartesian, p.HashJoin, p.KeepOrder, p.Sort, p.Top)
_COPYING += (p.BoundRelationship, p.Expand, p.Repeat, p.SelectPaths, p.ShortestPath)
_COPYING += (p.BestPaths, p.CommonEnds, p.OnCycle, p.PathSummary)
_COPYING += (p.ProcedureCall, p.VariableExpand)


def column_lifetimes(plan: p.Plan, names: Iterable[str]) -> p.Plan:
    """Release each column after its last use. ``names`` are the columns of the result."""
    return _pruned(plan, frozenset(names))[0]


def _pruned(plan: p.Plan, needed: Names) -> tuple[p.Plan, Names]:
    """Drop the columns that ``needed`` does not require. Also return the needed input columns."""
    leaf, chain = split_chain(plan)
    # Go from the top of the plan down. ``needed`` always has the columns that later steps read.
    new_steps: list[p.Step] = []
    for original in reversed(chain):
        if (step := narrowed(original, needed)) is not None:
            new_steps.append(step := _pruned_inside(step, needed))
            needed = read_for(step, needed)
            if type(step) in _COPYING and not isinstance(step.input, p.Argument):
                new_steps.append(_only(step.input, needed))
    if isinstance(leaf, p.Stages):
        parts: list[p.Plan] = []
        for part in reversed(leaf.parts):
            pruned, needed_by_part = _pruned(part, needed)
            parts = [_only(pruned, needed), *parts]
            needed = needed_by_part
        leaf = replace(leaf, parts=tuple(parts))
    else:
        leaf = _pruned_inside(leaf, needed)
    return stacked(reversed(new_steps), leaf), needed


def _pruned_inside[Node: p.Plan](step: Node, needed: Names) -> Node:
    """Prune the inner plans of a step, which must output the columns ``needed``."""
    # Unwind drops unneeded columns itself, so that it does not copy its list to every row.
    if isinstance(step, p.Unwind):
        return replace(step, needed=tuple(sorted(needed)))
    pruned = with_inner_plans(step, lambda inner: _pruned(inner, wanted_inside(step, needed))[0])
    if isinstance(pruned, (p.Cartesian, p.HashJoin)):
        return replace(pruned, right=_only(pruned.right, wanted_inside(step, needed)))
    if isinstance(pruned, p.Apply):
        read = argument_names(pruned.inner, bound_by(step))
        return replace(pruned, imports=tuple(name for name in pruned.imports if name in read))
    return pruned


def _only(plan: p.Plan, names: Names) -> p.Prune:
    """Put a ``Prune`` that keeps only the columns ``names`` on top of a plan."""
    return p.Prune(plan, tuple(sorted(names)), rows=plan.rows)
