"""Runs one write clause of a large statement as a generated function, on a batch of rows.

Such a batch is called a *piece*. The function writes to an overlay, whose changes become one step
of the statement. Only counted work, and not time, decides whether a piece falls back to the
operators. So a statement that is replayed allocates the same ids.

``operators/writes/generated_rows.py`` calls ``run_piece`` for a write that must run one row after
another. An *overlay* holds changes on top of a version of the graph. To *fall back* is to drop the
overlay, so that the vectorized operators run these rows instead.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import read_for
from rayft.graph.cypher.codegen.chunks import chunk_of
from rayft.graph.cypher.codegen.generator import ENTITIES, Enclosing, Value
from rayft.graph.cypher.codegen.policy import GIVEN_UP, break_even_steps
from rayft.graph.cypher.codegen.program import new_generator
from rayft.graph.cypher.codegen.run import FunctionRun, NoHubs
from rayft.graph.cypher.codegen.source import NotGeneratedError, tuple_of
from rayft.graph.cypher.operators.base import Execution, pick
from rayft.graph.cypher.operators.writes.generated_rows import GeneratedRows
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.deleted_relationships import DeletedRelationships
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.storage.adjacency.hubs import ChargedLists
from rayft.graph.storage.entity_changes import RelationshipDeleted
from rayft.graph.storage.overlay import Overlay
from rayft.graph.storage.writes.regrouped import in_columns
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, boxed, has_references
from rayft.graph.values.vector import Chunk, Kind

_ROWS = f"{p.HIDDEN}rows"  # the parameter by which the function gets its rows
# The steps between two checks of the statement's limits, which take about a millisecond.
_STEPS_AT_ONCE_MAX = 512


class _PieceProgram(NamedTuple):
    """The generated function for a write clause.

    ``function`` returns two lists with one entry per output row: the number of its input row, and
    its values for the new columns ``added``.
    """

    function: Callable[..., Any]
    added: dict[str, Kind | None]
    row_steps_max: int


def run_piece(write: GeneratedRows, execution: Execution, rows: Chunk) -> Chunk | None:
    """Run a write clause as generated code for ``rows``, and return its output rows.

    Returns None, without having written anything, if the operators must run the clause instead.
    """
    writer = writer_of(execution)
    context = execution.context
    read_columns = {name: rows.columns[name] for name in sorted(read_for(write.plan, ()))}
    if writer.may_meet_deleted and not _are_alive(Chunk(read_columns, rows.length), context):
        return None  # only the operators notice an entity that an earlier step has deleted
    # A function is generated once for each combination of column kinds. None records a failure.
    kinds = tuple(
        (name, vector.kind if vector.kind in ENTITIES else Kind.OBJECT)
        for name, vector in read_columns.items()
    )
    if kinds not in write.programs:
        try:
            write.programs[kinds] = _generate(write, dict(kinds))
        except NotGeneratedError, RecursionError:
            write.programs[kinds] = None
    program: _PieceProgram | None = write.programs[kinds]
    if program is None or writer.root.dangling:
        return None
    columns = [vector.to_list() for vector in read_columns.values()]
    parameters = {**context.parameters, _ROWS: zip(range(rows.length), *columns, strict=True)}
    overlay = Overlay(
        writer.root, writer.allocator, execution.budget.nested_properties, allows_duplicates=True
    )
    with execution.budget.nested() as limits:
        steps_max = program.row_steps_max * rows.length
        run = FunctionRun(
            overlay,
            limits,
            steps_max,
            context.without_cache,
            granted_max=_STEPS_AT_ONCE_MAX,
            execution=execution,
        )
        try:
            with writer.calls.kept_if_raised(context), ChargedLists(NoHubs()):
                input_row_numbers, values = program.function(run, overlay, parameters)
        except GIVEN_UP:
            return None
        finally:
            run.end()
    # The function has finished. Make its changes a step of the statement.
    changes, counters = overlay.take_changes()
    if counters.relationships_deleted:
        if context.deleted_relationships is None:
            context.deleted_relationships = DeletedRelationships(writer.root)
        deleted = [step.id for step in changes.steps if type(step) is RelationshipDeleted]
        context.deleted_relationships.add({id: overlay.relationship_entry(id) for id in deleted})
    step = in_columns(writer.root, changes, writer.is_restricted, overlay.has_new_names)
    writer.apply(step, counters)
    return pick(
        rows, np.array(input_row_numbers, dtype=np.int64), chunk_of(program.added, values).columns
    )


def _are_alive(rows: Chunk, context: Context) -> bool:
    """Whether the rows and the parameters certainly hold no deleted entity."""
    root = context.root
    has_entities = context.may_hold_entities(frozenset(context.parameters))
    if has_entities and _holds_deleted([*context.parameters.values()], context):
        return False
    for vector in rows.columns.values():
        if vector.kind in ENTITIES:
            alive = root.nodes_alive if vector.kind is Kind.NODE else root.relationships_alive
            if not alive(vector.data[~vector.null_mask()]).all():
                return False
        elif vector.kind is Kind.OBJECT and _holds_deleted(boxed(vector), context):
            return False
    return True


def _holds_deleted(values: list[Any], context: Context) -> bool:
    """Whether a deleted entity is among the values, or in their lists, maps and paths."""
    pending = [*values] if has_references(values) else []
    visited: set[int] = set()
    nodes: list[int] = []
    relationships: list[int] = []
    for value in pending:
        if type(value) is NodeRef:
            nodes.append(value.id)
        elif type(value) is RelationshipRef:
            relationships.append(value.id)
        elif type(value) is PathRef:
            nodes += value.nodes
            relationships += value.relationships
        elif isinstance(value, list | tuple | dict) and id(value) not in visited:
            context.deadline_check()
            visited.add(id(value))
            pending += value.values() if isinstance(value, dict) else value
    return not (
        context.root.nodes_alive(np.array(nodes, np.int64)).all()
        and context.root.relationships_alive(np.array(relationships, np.int64)).all()
    )


def _generate(write: GeneratedRows, kinds: dict[str, Kind]) -> _PieceProgram:
    """Generate the function that runs a write for input columns of these ``kinds``."""
    plan = replace(write.plan, input=p.Argument())
    g = new_generator(plan, write.procedures, write.functions, is_piece=True)
    input_row_numbers = g.assign("[]")
    values = g.assign("[]")
    number = g.local()
    input_row = {name: Value(g.local(), kind) for name, kind in kinds.items()}
    targets = tuple_of([number, *(value.code for value in input_row.values())])
    with (
        g.loop(targets, f"parameters[{g.constant(_ROWS)}]"),
        g.rows(plan, Enclosing(input_row)) as row,
    ):
        added = {name: value for name, value in row.items() if value != input_row.get(name)}
        g.line(f"{input_row_numbers}.append({number})")
        g.line(f"{values}.append({tuple_of(value.code for value in added.values())})")
    g.line(f"return {input_row_numbers}, {values}")
    columns = {name: v.kind if v.kind in ENTITIES else None for name, v in added.items()}
    return _PieceProgram(g.function(), columns, break_even_steps(plan))
