"""Caches the result of a subquery while a write runs row by row, until a write invalidates it.

In ``UNWIND $ids AS id CALL (id) { CREATE (:Order {id: id, shops: COUNT { (:Shop) }}) }``, each row
would count the shops again, although no row changes them.

At first, the subquery does run for each row, and ``KeptResults.spend`` adds up the cost for each
set of arguments. Once that equals the cost of one run of the subquery's operators, ``compute`` runs
them, and records what they read. Later rows with the same arguments use the cached result.

A ``Watch`` compares each later write with the recorded reads, and marks its log as *refused* at a
conflict. The cache is then cleared. If that happens before the results have been used much, the
next result must cost more before it is cached.
"""

from collections.abc import Hashable, Iterator, Sequence
from copy import copy
from dataclasses import replace
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import (
    ArgumentOperator,
    Execution,
    Operator,
    concat_chunks,
    pick,
    slices,
)
from rayft.graph.cypher.operators.writes.batches import recorded
from rayft.graph.cypher.operators.writes.statement_writer import writer_of
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.reading.accesses import OutOfOrderError
from rayft.graph.storage.reading.watches import Watch
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.vector import Chunk, Kind, Vector

# The cost of one run of a subquery's operators, in steps of generated code.
OPERATOR_STEPS = 256  # tuning only; tests vary it from 1 to 16
# Caching has paid off if the results were used more than this many times on average. Otherwise the
# cost that justifies caching is multiplied by the same factor.
_BACKOFF = 4
# The limits for one subquery: its distinct arguments, and its share of the remaining memory.
_KEYS_MAX = 4_096  # tuning only; tests vary it from 1 to 4
_MEMORY_SHARE = 16
# The memory of a kept row, as Python objects.
_ROW_BYTES = 100
_EXACT = frozenset((type(None), bool, int, str, NodeRef, RelationshipRef))

_Result = tuple[Chunk, list[tuple[Any, ...]]]  # the same rows, for operators and generated code


def exact_key(values: Sequence[Any]) -> Hashable:
    """A key that is equal only for the same arguments; None for lists, maps and the like."""
    types = tuple(map(type, values))
    if float in types:
        return exact_key([*map(repr, types), *(v.hex() if type(v) is float else v for v in values)])
    return (*values, types) if _EXACT.issuperset(types) else None


class KeptResults:
    """The results of one subquery during one clause, by the keys of its arguments."""

    def __init__(self) -> None:
        self.watch: Watch | None = None
        self._results: dict[Hashable, _Result] = {}
        self._spent_steps: dict[Hashable, int] = {}
        self._steps_min = OPERATOR_STEPS
        self._uses = 0
        self._size_bytes = 0

    def get(self, key: Hashable, execution: Execution) -> _Result | None:
        """Return the cached result for ``key``, or None. A conflicting write clears the cache."""
        if self.watch is not None and self.watch.log.is_refused:
            writer_of(execution).watches.remove(self.watch)
            has_paid = self._uses > _BACKOFF * len(self._results)
            self._steps_min = OPERATOR_STEPS if has_paid else self._steps_min * _BACKOFF
            self.watch = None
            self._results.clear()
            self._spent_steps.clear()
            self._uses = self._size_bytes = 0
        result = self._results.get(key)
        self._uses += result is not None
        return result

    def spend(self, key: Hashable, steps: int) -> None:
        """Count the work of a run whose result is not kept."""
        if len(self._spent_steps) > _KEYS_MAX:
            self._spent_steps.clear()  # cachetools takes five times as long for a hit
        self._spent_steps[key] = self._spent_steps.get(key, 0) + steps

    def is_worth_keeping(self, key: Hashable, more_steps: int = 0) -> bool:
        """Whether the uncached runs for ``key`` have cost enough to justify caching its result."""
        is_costly = self._spent_steps.get(key, 0) >= self._steps_min + more_steps
        return is_costly and key is not None and len(self._results) < _KEYS_MAX

    def compute(
        self, key: Hashable, execution: Execution, step: Operator, row: Chunk, names: Sequence[str]
    ) -> None:
        """Keep the columns ``names`` of ``step`` for ``row``. An error is left to the plain run."""
        writer = writer_of(execution)
        budget = execution.budget
        alone = Execution(execution.context, budget, row, execution.chunk_rows, writer)
        release = budget.savepoint()
        with recorded(execution, None if self.watch is None else self.watch.log) as log:
            try:
                self._results[key] = self._result(step, alone, names)
            except CorruptionError:
                raise
            except GraphError, OutOfOrderError, OverflowError:
                log.refuse()
        release()
        if self.watch is None:
            self.watch = Watch(log)
            writer.watches.append(self.watch)
        self.watch.note_new_reads()

    def _result(self, step: Operator, execution: Execution, names: Sequence[str]) -> _Result:
        """Run the subquery to its end. Raises ``OutOfOrderError`` if its rows are too large."""
        bytes_max = execution.budget.left_bytes // _MEMORY_SHARE
        parts = []
        for chunk in step.run(execution):
            parts.append(Chunk({name: chunk.columns[name] for name in names}, chunk.length))
            self._size_bytes += chunk_bytes(parts[-1]) + _ROW_BYTES * chunk.length
            if self._size_bytes > bytes_max:
                raise OutOfOrderError
        whole = concat_chunks(parts) if parts else Chunk({}, 0)
        values = {name: boxed(vector) for name, vector in whole.columns.items()}
        # A lazy list would read the graph later, so only its elements are kept.
        lists = {
            n: Vector.objects(values[n]) for n in values if whole.columns[n].kind is Kind.OBJECT
        }
        rows = [*zip(*values.values(), strict=True)] if values else [()] * whole.length
        return whole.with_columns(lists), rows


def kept_results(subquery: Hashable, execution: Execution) -> KeptResults | None:
    """Return a subquery's cache for the running clause, or None if nothing may be cached.

    Nothing is cached while rows run together as a batch, because the batch must record each read.
    """
    writer = execution.writer
    if writer is None or not writer.is_optimized or writer.calls.batch is not None:
        return None
    if subquery not in writer.kept:
        writer.kept[subquery] = KeptResults()
    kept: KeptResults = writer.kept[subquery]
    return kept


class KeptSubqueryOperator(Operator):
    """Runs ``plain``, a subquery within a write, which reads ``keys`` and adds ``names``."""

    plain: Any
    keys: tuple[str, ...]
    names: tuple[str, ...]
    alone: Any = None  # a copy of ``plain`` that takes its rows as its argument

    def __post_init__(self) -> None:
        self.alone = copy(self.plain)
        self.alone.input = ArgumentOperator()

    def run(self, execution: Execution) -> Iterator[Chunk]:
        kept = kept_results(self, execution) if execution.argument.length == 1 else None
        if kept is None:
            yield from self.plain.run(execution)
            return
        for chunk in self.plain.input.stream(execution):
            added = self._added(kept, execution, chunk) if chunk.length == 1 else None
            if added is None:
                yield from self.alone.run(replace(execution, argument=chunk))
            elif added.length:
                joined = pick(chunk, np.zeros(added.length, np.int64), dict(added.columns))
                yield from slices(joined, execution.chunk_rows)

    def _added(self, kept: KeptResults, execution: Execution, row: Chunk) -> Chunk | None:
        """The subquery's cached columns for one input row, or None if it must run as usual."""
        key = exact_key([boxed(row.columns[name])[0] for name in self.keys if name in row.columns])
        if (result := kept.get(key, execution)) is None and kept.is_worth_keeping(key):
            kept.compute(key, execution, self.alone, row, self.names)
            result = kept.get(key, execution)
        if result is None:
            kept.spend(key, OPERATOR_STEPS)
            return None
        return result[0]
