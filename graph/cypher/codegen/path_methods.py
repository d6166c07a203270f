"""Generates the code for plan nodes whose operators avoid enumerating paths.

A generated function only handles few paths, so it simply enumerates them.

Such a node is a *path method* (``plan/path_methods.py``). Its ``listing`` is the plain expansion
that it replaces. Each function here rebuilds that plain plan, and ``g.rows`` generates its code.
``stacked(steps, input)`` puts plan steps on top of an input.
"""

from contextlib import AbstractContextManager

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import extended
from rayft.graph.cypher.codegen.generator import Enclosing, Generator, Row
from rayft.graph.cypher.plan.walk import chain_of, stacked
from rayft.graph.cypher.syntax import Expression, Literal, Variable


def _enumerate_paths(
    g: Generator, plan: p.PathMethod, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    """Generate the plain expansion of a path method. Each row then stands for one path."""
    rows = stacked([plan.listing], plan.input)
    if isinstance(plan, p.PathSummary):
        # Of a summary's columns, only the length and the count get values. Later steps compute the
        # others from the path.
        items: dict[str, Expression] = dict.fromkeys(plan.added, Literal(None))
        length = Variable(str(plan.expansion.length))
        items |= {each.name: length for each in plan.measures if each.fold == p.PATH_LENGTH}
        items |= {plan.count: Literal(1)} if plan.count else {}
        rows = extended(p.SemiApply(rows, plan.ends, plan.row) if plan.ends else rows, items)
    return g.rows(rows, enclosing)


def _on_cycle(g: Generator, plan: p.OnCycle, enclosing: Enclosing) -> AbstractContextManager[Row]:
    return g.rows(stacked([plan.search] if plan.search else [], plan.input), enclosing)


def _common_ends(
    g: Generator, plan: p.CommonEnds, enclosing: Enclosing
) -> AbstractContextManager[Row]:
    steps = [step for step in chain_of(plan.listing) if isinstance(step, p.VariableExpand)]
    return g.rows(stacked(steps, plan.input), enclosing)


PRODUCERS = {
    p.CommonEnds: _common_ends,
    p.BestPaths: _enumerate_paths,
    p.OnCycle: _on_cycle,
    p.PathSummary: _enumerate_paths,
}
