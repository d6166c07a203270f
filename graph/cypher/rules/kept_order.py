"""Preserves the order from ORDER BY, UNWIND or a procedure, wherever it is observable later.

``MATCH (u:User) WITH u ORDER BY u OPTIONAL MATCH (u)-->(p) RETURN p``::

    Projection p                  Projection p
    Optional p                    KeepOrder
      Expand(All) (u)-[]->(p)       Optional p
    Projection u                      Expand(All) (u)-[]->(p)
    Sort u ASC                    Projection u
    Projection u                  Sort u ASC
    NodeByLabelScan u:User        Projection u
                                  NodeByLabelScan u:User

Generated code always processes rows in order, but some vectorized operators do not. For example,
OPTIONAL MATCH puts the unmatched rows of each chunk last. The order is observable in the result, in
a LIMIT, in a write, and in an aggregate such as ``collect``. It is not observable below another
sort.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import count

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import ROW_WISE, is_random, is_write
from rayft.graph.cypher.algebra.properties import is_single, keeps_order, sorts
from rayft.graph.cypher.plan.walk import chain_of, stacked, walk, with_inner_plans

# The steps whose inner plans are visited, too.
_NESTING = (p.Apply, p.Memoize, p.RollUp, p.SemiApply, p.Stages, p.Union)


def kept_order(plan: p.Plan, names: tuple[str, ...], ordered: bool) -> p.Plan:
    """Wrap a ``KeepOrder`` around each step that would destroy an observable order.

    ``names`` are the result's columns. ``ordered`` says that the plan's input has several rows,
    whose order is kept, too.
    """
    if not ordered and not any(map(_gives_order, walk(plan))):
        return plan
    return _visit(plan, bool(names), count(1), ordered)


def _visit(plan: p.Plan, shows: bool, numbers: Iterator[int], ordered: bool = False) -> p.Plan:
    """Add ``KeepOrder`` steps to one chain of steps, and to the inner plans in it.

    ``shows`` says that the order of the plan's output is observable, and ``ordered`` that its input
    has an order to keep. ``numbers`` supplies the suffixes of new hidden columns.
    """
    chain = chain_of(plan)
    # From the top down, find for each step whether the order of its output is observable.
    observable = [shows]
    for step in chain[:0:-1]:
        observable.append(_shows_below(step, observable[-1]))
    # From the bottom up, wrap each step that would lose an established and observable order.
    is_sorted = ordered
    for step, shows in zip(chain, reversed(observable), strict=True):
        if isinstance(step, _NESTING):
            observable_inside = shows or isinstance(step, (p.RollUp, p.Stages))
            is_staged = ordered and isinstance(step, p.Stages)  # its first part gets all the rows
            visit = partial(_visit, shows=observable_inside, numbers=numbers, ordered=is_staged)
            step = with_inner_plans(step, visit)
        if not isinstance(step, p.Step):
            plan = step
        elif is_sorted and shows and _loses_order(step) and (ordered or not is_single(plan)):
            inner = replace(step, input=p.Argument(rows=plan.rows))
            plan = p.KeepOrder(plan, inner, f"{p.HIDDEN}row kept {next(numbers)}", rows=step.rows)
        else:
            plan = stacked([step], plan)
        inside_steps = walk(step.inner) if isinstance(step, (p.Apply, p.Memoize)) else [step]
        is_sorted |= any(map(_gives_order, inside_steps))
    return plan


def _gives_order(step: p.Plan) -> bool:
    """Whether a user may rely on the order of a step's rows."""
    return sorts(step) or isinstance(step, (p.PreviousStage, p.ProcedureCall, p.Unwind))


def _shows_below(step: p.Plan, shows: bool) -> bool:
    """Whether the order of a step's input is observable. ``shows`` says that for its output."""
    if isinstance(step, p.Aggregation):
        gathers = any(item.function.startswith(("collect", "apoc.")) for item in step.aggregates)
        return gathers or (shows and bool(step.keys))
    if isinstance(step, (p.Sort, p.Top)):
        return False
    return shows or isinstance(step, p.Limit) or is_write(step)


def _loses_order(step: p.Step) -> bool:
    """Whether a step may reorder its rows, and wrapping it in ``KeepOrder`` is a valid remedy."""
    # An uncorrelated subquery runs once, and its result is joined with the rows in their order.
    if isinstance(step, p.Apply) and not step.imports and not is_random(step.inner):
        return False
    if isinstance(step, p.VariableExpand) and step.pooled:
        return False
    if isinstance(step, p.Sort) or (isinstance(step, p.CountMatches) and not step.apart):
        return False
    return type(step) in ROW_WISE and not keeps_order(step)
