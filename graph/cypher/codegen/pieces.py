"""Runs one write clause of a large statement as a generated function, on a batch of rows.

Such a batch is called a *piece*. The function writes to an overlay, whose changes become one step
of the statement. Only counted work, and not time, decides whether a piece falls back to the
operators. So a statement that is replayed allocates the same ids.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import has_state
from rayft.graph.cypher.codegen.chunks import chunk_of
from rayft.graph.cypher.codegen.generator import ENTITIES, Enclosing, Value
from rayft.graph.cypher.codegen.policy import GIVEN_UP, break_even_steps
from rayft.graph.cypher.codegen.program import new_generator
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.source import NotGeneratedError, tuple_of
from rayft.graph.cypher.operators.base import Execution, pick
from rayft.graph.cypher.operators.writes.row_by_row import RowByRow
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.writes.regrouped import in_columns
from rayft.graph.values.vector import Chunk, Kind

__all__ = ["run_piece"]

_ROWS = f"{p.HIDDEN}rows"  # the parameter by which the function gets its rows


class _PieceProgram(NamedTuple):
    """The generated function for a write clause.

    ``function`` returns two lists with one entry per output row: the number of its input row, and
    its values for the new columns ``added``.
    """

    function: Callable[..., Any]
    added: dict[str, Kind | None]
    row_steps_max: int


def run_piece(write: RowByRow, execution: Execution, rows: Chunk) -> Chunk | None:
    """Run a write clause as generated code for ``rows``, and return its output rows.

    Returns None, without having written anything, if the operators must run the clause instead.
    """
    writer, context = writer_of(execution), execution.context
    if writer.counters.nodes_deleted or writer.counters.relationships_deleted:
        return None  # rows may hold deleted entities, which only operators notice
    kinds = tuple(
        (name, vector.kind if vector.kind in ENTITIES else Kind.OBJECT)
        for name, vector in rows.columns.items()
    )
    if kinds not in write.programs:
        try:
            write.programs[kinds] = _generate(write, dict(kinds))
        except (NotGeneratedError, RecursionError):
            write.programs[kinds] = None
    program: _PieceProgram | None = write.programs[kinds]
    if program is None or writer.root.dangling:
        return None
    columns = [vector.to_list() for vector in rows.columns.values()]
    parameters = {**context.parameters, _ROWS: zip(range(rows.length), *columns, strict=True)}
    overlay = Overlay(writer.root, writer.allocator, execution.budget.nested_properties)
    with execution.budget.nested() as limits:
        steps_max = program.row_steps_max * rows.length
        run = FunctionRun(overlay, limits, steps_max, context.without_cache)
        try:
            origins, values = program.function(run, overlay, parameters)
        except GIVEN_UP:
            return None
        finally:
            run.end()
    changes, counters = overlay.take_changes()
    writer.apply(in_columns(writer.root, changes), counters)
    return pick(rows, np.array(origins, dtype=np.int64), chunk_of(program.added, values).columns)


def _generate(write: RowByRow, kinds: dict[str, Kind]) -> _PieceProgram:
    plan = replace(write.plan, input=p.Argument())
    if has_state(plan) or any(isinstance(node, p.Delete) for node in walk(plan)):
        raise NotGeneratedError("the plan deletes entities, or keeps state between rows")
    g = new_generator(plan, write.procedures, write.functions)
    origins, values, number = g.assign("[]"), g.assign("[]"), g.local()
    given = {name: Value(g.local(), kind) for name, kind in kinds.items()}
    targets = tuple_of([number, *(value.code for value in given.values())])
    with g.loop(targets, f"parameters[{g.constant(_ROWS)}]"), g.rows(plan, Enclosing(given)) as row:
        added = {name: value for name, value in row.items() if value != given.get(name)}
        g.line(f"{origins}.append({number})")
        g.line(f"{values}.append({tuple_of(value.code for value in added.values())})")
    g.line(f"return {origins}, {values}")
    columns = {name: v.kind if v.kind in ENTITIES else None for name, v in added.items()}
    return _PieceProgram(g.function(), columns, break_even_steps(plan))
