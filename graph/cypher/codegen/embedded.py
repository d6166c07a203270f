"""Runs a vectorized operator inside a generated function, for plan nodes without a producer.

The rows of the node's input are collected and passed to the operator as its argument. The generated
code continues with the operator's output, so the rest of the plan still runs as generated code.

A *producer* is the function that generates the code for one kind of plan node (``generator.py``).

``embedded`` runs when code is generated, and appends lines to the ``Generator`` ``g``.
``_operator_rows`` runs with the statement. A run *falls back* when it is abandoned, and the
operators run the whole statement again (``run.py``).
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.effects import writes
from rayft.graph.cypher.codegen.chunks import chunk_of
from rayft.graph.cypher.codegen.generator import ENTITIES, Enclosing, Generator, Row, Value
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.source import NotGeneratedError, tuple_of
from rayft.graph.cypher.compiler import compile_with_columns
from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.plan.walk import walk
from rayft.graph.cypher.runtime.procedure import find_procedure
from rayft.graph.values.references import boxed
from rayft.graph.values.vector import CHUNK_ROWS, Kind

# The cost of starting an operator, in steps (loop iterations of generated code).
_OPERATOR_STEPS = 20
# Name prefixes of the procedures that generated code may call. Applications use them in small
# statements. A run that falls back to the operators calls a procedure twice, so none of them may
# have side effects or read the whole graph.
_SMALL_PROCEDURES = ("db.index.", "@search ", "apoc.util.validate", "apoc.path.")
# Name prefixes of the procedures that may take long, because they scan a whole vector index.
# Full-text procedures are not listed: they call ``Budget.before_long_step`` themselves.
_SLOW_PROCEDURES = ("db.index.vector.", "@search ")
_ENTITY_KINDS = {"node": Kind.NODE, "relationship": Kind.RELATIONSHIP}


@contextmanager
def embedded(g: Generator, plan: Any, enclosing: Enclosing) -> Iterator[Row]:
    """Generate the code that runs a plan node's vectorized operator on its input rows."""
    if not isinstance(plan, p.Step):
        raise NotGeneratedError(f"{type(plan).__name__} has no input")
    without_input = replace(plan, input=p.Argument())
    calls = [node.name for node in walk(without_input) if isinstance(node, p.ProcedureCall)]
    if writes(without_input) or not all(name.startswith(_SMALL_PROCEDURES) for name in calls):
        raise NotGeneratedError(f"{type(plan).__name__} is not safe to run again after a fallback")
    g.may_wait = g.may_wait or any(name.startswith(_SLOW_PROCEDURES) for name in calls)
    g.has_operators = True
    # Collect the input rows in a list.
    input_rows = g.assign("[]")
    with g.rows(plan.input, enclosing.to_the_end) as row:
        g.line(f"{input_rows}.append({tuple_of(value.code for value in row.values())})")
    # Compile the operator for these columns. The kind None stands for values of any type.
    kinds = {name: value.kind if value.kind in ENTITIES else None for name, value in row.items()}
    operator, columns = compile_with_columns(without_input, g.procedures, g.functions, kinds)
    if isinstance(plan, p.ProcedureCall):
        types = dict(find_procedure(g.procedures, plan.name).outputs)
        columns = {
            **columns,
            **{name: _ENTITY_KINDS.get(types[field]) for field, name in plan.yields},
        }
    # Loop over the operator's rows, and convert their entities back to bare ids.
    outputs = {name: Value(g.local()) for name in columns}
    constants = map(g.constant, (operator, kinds, tuple(columns), bool(enclosing.stops)))
    items = g.call(_operator_rows, "run", input_rows, *constants)
    with g.loop(tuple_of(value.code for value in outputs.values()), items, enclosing.stops):
        yield {
            name: g.entity(outputs[name], kind) if kind in ENTITIES else outputs[name]
            for name, kind in columns.items()
        }


def _operator_rows(
    run: FunctionRun,
    rows: list[tuple[Any, ...]],
    operator: Operator,
    kinds: dict[str, Kind | None],
    names: tuple[str, ...],
    may_stop: bool,
) -> Iterator[tuple[Any, ...]]:
    """Run an operator on the collected ``rows``, and yield its columns ``names`` as tuples.

    Generated code calls this at run time. ``may_stop`` says that it may not need all rows.
    """
    run.spend(_OPERATOR_STEPS)
    execution = Execution(
        run.context, run.budget, chunk_of(kinds, rows), CHUNK_ROWS, soon=int(may_stop)
    )
    for chunk in operator.stream(execution):
        if not may_stop:
            run.expect(range(chunk.length))
        columns = [boxed(chunk.columns[name]) for name in names]
        yield from zip(*columns, strict=True) if columns else [()] * chunk.length
