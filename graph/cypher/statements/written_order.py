"""The order in which a statement is written decides whether one of its values is an error.

The planner moves conditions and lookups to where they drop rows soonest. There, ``10 / n.k`` or
``{day: date($text)}`` may meet a row that an earlier condition or clause would have removed. So a
statement that fails for a value gets a second plan, in which clauses and conditions guard the later
ones (``algebra/DESIGN.md`` has the exceptions). A statement that succeeds pays nothing for this.

The first error stands if a row has left, if the statement has written, or if it calls what
must not run twice or is meant to fail.
"""

from __future__ import annotations

from collections.abc import Iterator

from rayft.graph.cypher.algebra.effects import asserts, has_state, is_random
from rayft.graph.cypher.compiler import compile_plan
from rayft.graph.cypher.operators.base import Execution
from rayft.graph.cypher.plan import Plan
from rayft.graph.cypher.planner.planner import plan_query
from rayft.graph.cypher.planner.statistics import statistics_of
from rayft.graph.cypher.rules import rewrite_plan
from rayft.graph.cypher.statements.prepared import Shape
from rayft.graph.cypher.syntax import Query
from rayft.graph.errors import CypherArgumentError, CypherTypeError, LimitError
from rayft.graph.values.vector import Chunk

__all__ = ["or_as_written"]


def or_as_written(
    chunks: Iterator[Chunk], shape: Shape, plan: Plan, execution: Execution
) -> Iterator[Chunk]:
    """The ``chunks`` of a statement's usual ``plan``, or else those of its second one."""
    budget, writer = execution.budget, execution.writer
    used_bytes, applied = budget.used_bytes, writer.applied if writer else 0
    try:
        first = next(chunks, None)
    except (CypherArgumentError, CypherTypeError):
        second = None if writer and writer.applied > applied else _second_plan(shape, execution)
        if second is None or second == plan:
            raise
    else:
        if first is not None:
            yield first
            del first  # the reader decides how long a chunk lives
            yield from chunks
        return
    execution.context.cache.clear()
    budget.release(budget.used_bytes - used_bytes)
    if execution.profile is not None:
        execution.profile.begin(second)
    yield from compile_plan(second, shape.procedures, shape.functions).stream(execution)


def _second_plan(shape: Shape, execution: Execution) -> Plan | None:
    query, is_piece = shape.statement, type(shape) is not Shape
    if is_piece or not isinstance(query, Query) or shape.analysed.uses_gds:
        return None
    if is_random(query) or has_state(query) or asserts(query):
        return None
    statistics = statistics_of(execution.context.root)
    try:
        planned = plan_query(query, statistics, shape.procedures, as_written=True)
        return rewrite_plan(planned.plan, planned.fields, statistics)
    except (LimitError, RecursionError):
        return None
