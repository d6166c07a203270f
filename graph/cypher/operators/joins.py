"""Implements the operators with several inputs: Cartesian product, hash join and UNION ALL.

``join_table.py`` has the hash table, and ``spilling/join.py`` takes over when it does not fit in
memory.

Both joins read their right input completely, which is the *build side*, and then stream their left
input. The right input is *uncorrelated*: it reads no column of the left one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain

import numpy as np

from rayft.graph.cypher.operators.base import (
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    pick,
    slices,
)
from rayft.graph.cypher.operators.deferred_errors import (
    attempts,
)
from rayft.graph.cypher.operators.join_table import JoinTable
from rayft.graph.cypher.operators.remainders import RemainderCheck, matching_rows
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.spilling.join import by_hash, joined
from rayft.graph.cypher.operators.spilling.sorter import Sorter, lent
from rayft.graph.cypher.plan import Timing
from rayft.graph.cypher.runtime.evaluation import Compiled, Context, scatter
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.references import concat_values
from rayft.graph.values.vector import Chunk, Kind, Vector

# The estimated bytes per row of a ``JoinTable``: halfway between integer keys and other keys.
_TABLE_BYTES = 80


@dataclass(slots=True)
class _BuildSide:
    """The materialized right side of a join, and its size in memory."""

    rows: Chunk | None
    size_bytes: int
    writes: int  # the number of write steps that had been applied when the rows were read
    table: JoinTable | None = None
    # Replaces ``rows`` after spilling. If the join has keys, it is sorted by their hash.
    spilled: Sorter | None = None
    failed: list[Chunk] = field(default_factory=list)  # rows for which an ``_EarlyKey`` raised


class _EarlyKey(Compiled):
    """A join key whose errors are deferred (``deferred_errors.py``), for one run of the join.

    A row that causes an error gets a null key. It is added to ``failed``, unless the rest of the
    pattern excludes it.
    """

    key: Compiled
    remainder: RemainderCheck | None
    execution: Execution
    failed: list[Chunk]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        pieces = [*attempts(lambda rows: self.key.evaluate(rows, context), chunk, self.execution)]
        if len(pieces) == 1 and pieces[0][1] is not None:
            return pieces[0][1]
        failed = [rows.start for rows, keys in pieces if keys is None]
        if len(kept := matching_rows(self.remainder, self.execution, chunk, failed)):
            self.failed.append(chunk.take(kept, len(kept)))
        places = np.arange(chunk.length)
        found = [(places[rows], keys) for rows, keys in pieces if keys is not None]
        return scatter(found, chunk.length) if found else Vector.nulls(Kind.OBJECT, chunk.length)


def _hold(right: Operator, execution: Execution, keys: tuple[Compiled, ...] = ()) -> _BuildSide:
    """Materialize the uncorrelated right side of a join. The caller releases ``size_bytes``.

    A join in a subquery runs again for each chunk of outer rows. Its right side is then cached, and
    is read again only if the statement has written in between.
    """
    budget = execution.budget
    cache = execution.context.cache
    writes = 0 if execution.writer is None else execution.writer.applied
    held: _BuildSide | None = cache.get((right, "held"))
    if held is not None and held.writes == writes:
        budget.charge(held.size_bytes)
        return held
    before = budget.used_bytes
    rows = Sorter(budget, row_bytes=_TABLE_BYTES * bool(keys))
    chunks = right.stream(execution.alone().limited(0))
    for chunk in chunks:
        budget.before_rows(rows.count + chunk.length)
        rows.add(chunk)
        if keys and rows.has_spilled:
            rows = by_hash(chain(rows.drain(), chunks), keys, execution)
            rows.spill()
    if rows.has_spilled:
        rows.spill()
        held = _BuildSide(None, budget.used_bytes - before, writes, spilled=rows)
    else:
        held = _BuildSide(
            concat_chunks(rows.held) if rows.held else None, budget.used_bytes - before, writes
        )
    # Do not cache for generated code: it writes to an overlay, which ``writes`` does not count.
    if execution.partition is not None and not isinstance(execution.context.root, Overlay):
        cache[right, "held"] = held
    return held


class CartesianOperator(UnaryOperator):
    """Joins every input row with every row of ``right``, which is materialized.

    Below a LIMIT, the rows of ``right`` are streamed for the first input row instead.
    """

    right: Operator

    def run(self, execution: Execution) -> Iterator[Chunk]:
        build_side: _BuildSide | None = None
        first = execution.soon > 0 and (self.right, "held") not in execution.context.cache
        try:
            for whole in self.input.stream(execution):
                chunk = whole
                if first:
                    for part in self.right.stream(execution.alone()):
                        yield from cross(whole.slice(0, 1), part, execution.chunk_rows)
                    first, chunk = False, whole.slice(1, whole.length)
                if not chunk.length and execution.partition is None:
                    continue
                build_side = build_side or _hold(self.right, execution)
                if build_side.spilled is not None:
                    for row in slices(chunk, 1):
                        for part in lent(build_side.spilled.rows(), execution.budget):
                            yield from cross(row, part, execution.chunk_rows)
                    continue
                if build_side.rows is None:
                    break
                for found in cross(chunk, build_side.rows, execution.chunk_rows):
                    execution.budget.check()
                    yield found
        finally:  # a LIMIT or EXISTS may abandon this generator, and start another
            execution.budget.release(0 if build_side is None else build_side.size_bytes)


class HashJoinOperator(UnaryOperator):
    """Joins input rows with the rows of ``right`` that have equal keys. Null equals nothing.

    With ``Timing.EARLY``, errors in keys are deferred (``deferred_errors.py``). A row whose key
    raises an error is paired with all rows of the other side, unless the rest of the pattern
    excludes it.
    """

    right: Operator
    left_keys: tuple[Compiled, ...]
    right_keys: tuple[Compiled, ...]
    timing: Timing
    remainder: RemainderCheck | None

    def run(self, execution: Execution) -> Iterator[Chunk]:
        build_side: _BuildSide | None = None
        failed_left_rows: list[Chunk] = []
        keys = self._keys(self.left_keys, execution, failed_left_rows)
        for chunk in (chunks := self.input.stream(execution)):
            execution.budget.check()
            build_side = build_side or self._build(execution)
            if build_side.spilled is not None:
                left_sorter = by_hash(
                    chain([chunk], () if build_side.failed else chunks), keys, execution
                )
                yield from joined(left_sorter, build_side.spilled, len(keys), execution)
            elif build_side.rows is None or build_side.table is None:
                break
            else:
                values = [key.evaluate(chunk, execution.context) for key in keys]
                for left, right in build_side.table.matches(values, execution.chunk_rows):
                    execution.budget.check()
                    yield pick(chunk, left, build_side.rows.take(right, len(right)).columns)
            # Pair each row whose key raised an error with all rows of the other side.
            yield from _products(chunk, build_side.failed, execution)
            while failed_left_rows:
                yield from _products(
                    failed_left_rows.pop(), self.right.stream(execution.alone()), execution
                )
        execution.budget.release(0 if build_side is None else build_side.size_bytes)

    def _build(self, execution: Execution) -> _BuildSide:
        """Materialize the right side, and build its hash table unless it is empty or spilled."""
        failed: list[Chunk] = []
        keys = self._keys(self.right_keys, execution, failed)
        held = _hold(self.right, execution, keys)
        if held.rows is not None and held.table is None:
            parts = [*slices(held.rows, execution.chunk_rows)]  # kernels take only so many rows
            context = execution.context
            values = [concat_values([key.evaluate(one, context) for one in parts]) for key in keys]
            execution.budget.charge(size_bytes := JoinTable.size_bytes(values))
            held.size_bytes += size_bytes
            held.table = JoinTable(values)
        held.failed += failed
        return held

    def _keys(
        self, keys: tuple[Compiled, ...], execution: Execution, failed: list[Chunk]
    ) -> tuple[Compiled, ...]:
        """Wrap the keys of an early join, so that failing rows are added to ``failed``."""
        if self.timing is not Timing.EARLY:
            return keys
        return tuple(_EarlyKey(key, self.remainder, execution, failed) for key in keys)


def _products(left: Chunk, rights: Iterable[Chunk], execution: Execution) -> Iterator[Chunk]:
    """Yield the Cartesian product of ``left`` with each of the chunks ``rights``."""
    for right in rights:
        for found in cross(left, right, execution.chunk_rows):
            execution.budget.check()
            yield found


class UnionOperator(Operator):
    """Concatenates the rows of all parts (UNION ALL), matching their columns by name."""

    parts: tuple[Operator, ...]
    names: tuple[str, ...]

    def run(self, execution: Execution) -> Iterator[Chunk]:
        names = (*self.names, *execution.carried)
        for part in self.parts:
            for chunk in part.stream(execution):
                columns = {name: chunk.columns[name] for name in names}
                yield Chunk(columns, chunk.length)
