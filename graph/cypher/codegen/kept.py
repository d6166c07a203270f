"""Lets generated code reuse a subquery's result across the rows of a large write.

``operators/writes/kept_subqueries.py`` caches those results, with a watch that detects writes to
what they have read. Generated code writes to an overlay, which that watch cannot see. So this
module reports the overlay's changes to the watch before a row takes a cached result.

A cached result is called *kept*. A *piece* is the batch of rows for which the generated function
runs (``pieces.py``). Costs are counted in *steps*, the loop iterations of generated code.

For example, in ``UNWIND $rows AS r CREATE (:A {total: COUNT { (:B) }})``, every row needs the same
count, and creating an ``A`` does not change it. An *overlay* holds a piece's changes on top of the
graph.
"""

from collections.abc import Hashable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any, NamedTuple, cast

from rayft.graph.cypher import plan as p
from rayft.graph.cypher.algebra.columns import bound_by, read_for
from rayft.graph.cypher.codegen.chunks import chunk_of
from rayft.graph.cypher.codegen.generator import (
    ENTITIES,
    Enclosing,
    Generator,
    Producer,
    Row,
    Value,
)
from rayft.graph.cypher.codegen.run import FunctionRun
from rayft.graph.cypher.codegen.source import tuple_of
from rayft.graph.cypher.compiler import compile_with_columns
from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.operators.writes import kept_subqueries
from rayft.graph.cypher.operators.writes.kept_subqueries import exact_key, kept_results
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.references import NodeRef, RelationshipRef
from rayft.graph.values.vector import Kind

# The cost of telling a watch of one change, in steps.
_CHANGE_STEPS = 4  # tuning only; tests vary it from 0 to 1

_Rows = list[tuple[Any, ...]]


class _Subquery(NamedTuple):
    operator: Operator
    kinds: dict[str, Kind | None]  # of the columns that it reads
    names: tuple[str, ...]  # of the columns that it adds


@contextmanager
def kept_subquery(
    plain_producer: Producer, g: Generator, plan: Any, enclosing: Enclosing
) -> Iterator[Row]:
    """Generate a subquery. The code of ``plain_producer`` runs only if no result is kept."""
    without_input = replace(plan, input=p.Argument())
    names = tuple(sorted(bound_by(plan)))
    with g.rows(plan.input, enclosing) as row, ExitStack() as loops:
        arguments = {name: row[name] for name in sorted(read_for(plan, names)) if name in row}
        kinds = {name: v.kind if v.kind in ENTITIES else None for name, v in arguments.items()}
        operator, _ = compile_with_columns(without_input, g.procedures, g.functions, kinds)
        # The generated code asks the lookup first, and runs the subquery's own code on a miss.
        lookup = g.initial(g.call(_Lookup, "run", g.constant(_Subquery(operator, kinds, names))))
        rows = g.assign(
            f"{lookup}.rows({tuple_of(map(g.boxed, arguments.values()))}, {g.used_steps})"
        )
        with g.where(f"{rows} is None"):
            g.line(f"{rows} = []")
            with plain_producer(g, without_input, Enclosing(row)) as inner:
                g.line(f"{rows}.append({tuple_of(g.boxed(inner[name]) for name in names)})")
            g.line(g.call(_Lookup.note_run, lookup, g.used_steps))
        # Continue with the subquery's rows, whether they were cached or computed.
        added = {name: replace(inner[name], code=g.local()) for name in names}
        targets = tuple_of(value.code for value in added.values())
        # These steps give exactly one row, so they need no loop.
        if isinstance(plan, p.RollUp | p.CountStore):
            g.line(f"{targets} = {rows}[0]")
        else:
            loops.enter_context(g.loop(targets, rows, enclosing.stops))
        ids = {n: g.entity(Value(v.code), v.kind) for n, v in added.items() if v.kind in ENTITIES}
        yield row | added | ids


class _Lookup:
    """Finds the kept results of one subquery for the rows of one piece."""

    def __init__(self, run: FunctionRun, subquery: _Subquery) -> None:
        self._execution = cast(Execution, run.execution)
        self._overlay = cast(Overlay, run.graph)
        self._subquery = subquery
        self._kept = kept_results(subquery.operator, self._execution)
        # The number of the overlay's changes that the watch knows already.
        self._reported_changes = 0
        # The cache key of the current row's arguments, and the step count up to which the cost of
        # running its subquery has been recorded.
        self._key: Hashable = None
        self._counted_steps = 0

    def rows(self, arguments: tuple[Any, ...], used_steps: int) -> _Rows | None:
        """The kept rows. After None, the caller runs the subquery, and calls ``note_run``."""
        self._key = key = exact_key(arguments)
        if (kept := self._kept) is None or key is None:
            return None
        rows = self._valid_result(kept)
        more_steps = _CHANGE_STEPS * len(self._overlay.write_set.steps)
        # Once runs for these arguments have cost enough, let the operators compute a kept result.
        if rows is None and kept.is_worth_keeping(key, more_steps) and self._are_stored(arguments):
            operator, kinds, names = self._subquery
            pairs = zip(arguments, kinds.values(), strict=True)
            row = tuple(v if v is None or kind is None else v.id for v, kind in pairs)
            kept.compute(key, self._execution, operator, chunk_of(kinds, [row]), names)
            self._reported_changes = 0
            rows = self._valid_result(kept)
        if rows is None:  # this much stays counted if the run makes the piece fall back
            kept.spend(key, kept_subqueries.OPERATOR_STEPS)
            self._counted_steps = used_steps + kept_subqueries.OPERATOR_STEPS
        return rows

    def note_run(self, used_steps: int) -> None:
        """Record the steps that the subquery's own code has just taken for the current row."""
        if self._kept is not None and self._key is not None:
            self._kept.spend(self._key, used_steps - self._counted_steps)

    def _valid_result(self, kept: kept_subqueries.KeptResults) -> _Rows | None:
        """Report new changes to the watch, and return the current row's result if it is valid."""
        if kept.watch is None:
            return None
        changes = self._overlay.write_set.steps
        kept.watch.note_changes(changes[self._reported_changes :])
        self._reported_changes = len(changes)
        result = kept.get(self._key, self._execution)
        return None if result is None else result[1]

    def _are_stored(self, arguments: tuple[Any, ...]) -> bool:
        """Whether the graph below the overlay has the entities among the arguments."""
        base = self._overlay.base
        tests = {NodeRef: base.has_node, RelationshipRef: base.has_relationship}
        return all(tests[type(value)](value.id) for value in arguments if type(value) in tests)
