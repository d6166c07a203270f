"""Operators with two inputs: product, hash join, union."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

from rayft.graph.cypher.operators.base import Execution, Operator, concat_chunks, pick, slices
from rayft.graph.cypher.operators.join_table import JoinTable
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.spilling.join import by_hash, joined
from rayft.graph.cypher.operators.spilling.sorter import Sorter, lent
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.vector import Chunk

__all__ = ["CartesianOperator", "HashJoinOperator", "UnionOperator"]

# What a held row will take with its key in a ``JoinTable``, between integers and other keys.
_TABLE_BYTES = 80


@dataclass(slots=True)
class _Held:
    """All rows of the right side of a join, and what they take in memory."""

    rows: Chunk | None
    size_bytes: int
    writes: int  # the steps that the statement had applied when they were read
    table: JoinTable | None = None
    spilled: Sorter | None = None  # has the rows in place of ``rows``, by hash if there are keys


def _hold(right: Operator, execution: Execution, keys: tuple[Compiled, ...] = ()) -> _Held:
    """The rows of an input that depends on no row. The caller releases ``size_bytes``.

    An inner plan runs again for each chunk of outer rows. It reads them only once, unless the
    statement writes in between.
    """
    budget, cache = execution.budget, execution.context.cache
    writes = 0 if execution.writer is None else execution.writer.applied
    held: _Held | None = cache.get((right, "held"))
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
        held = _Held(None, budget.used_bytes - before, writes, spilled=rows)
    else:
        held = _Held(
            concat_chunks(rows.held) if rows.held else None, budget.used_bytes - before, writes
        )
    # Generated code writes to an overlay in place of a root, and its writes are not counted here.
    if execution.partition is not None and not isinstance(execution.context.root, Overlay):
        cache[right, "held"] = held
    return held


class CartesianOperator(Operator):
    """Every input row with every row of ``right``; the right side is held.

    Below a LIMIT, the first input row gets the rows of ``right`` while they are found.
    """

    __slots__ = ("input", "right")

    def __init__(self, input: Operator, right: Operator) -> None:
        self.input = input
        self.right = right

    def run(self, execution: Execution) -> Iterator[Chunk]:
        held: _Held | None = None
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
                held = held or _hold(self.right, execution)
                if held.spilled is not None:
                    for row in slices(chunk, 1):
                        for part in lent(held.spilled.rows(), execution.budget):
                            yield from cross(row, part, execution.chunk_rows)
                    continue
                if held.rows is None:
                    break
                for found in cross(chunk, held.rows, execution.chunk_rows):
                    execution.budget.check()
                    yield found
        finally:  # a LIMIT or EXISTS may leave this run, and begin another
            execution.budget.release(0 if held is None else held.size_bytes)


class HashJoinOperator(Operator):
    """Input rows with the rows of ``right`` whose keys are equal; null equals nothing."""

    __slots__ = ("input", "left_keys", "right", "right_keys")

    def __init__(
        self,
        input: Operator,
        right: Operator,
        left_keys: tuple[Compiled, ...],
        right_keys: tuple[Compiled, ...],
    ) -> None:
        self.input = input
        self.right = right
        self.left_keys = left_keys
        self.right_keys = right_keys

    def run(self, execution: Execution) -> Iterator[Chunk]:
        held: _Held | None = None
        for chunk in (chunks := self.input.stream(execution)):
            execution.budget.check()
            held = held or _hold(self.right, execution, self.right_keys)
            if held.spilled is not None:
                asking = by_hash(chain([chunk], chunks), self.left_keys, execution)
                yield from joined(asking, held.spilled, len(self.left_keys), execution)
            if held.rows is None:
                break
            if held.table is None:
                keys = [key.evaluate(held.rows, execution.context) for key in self.right_keys]
                execution.budget.charge(size_bytes := JoinTable.size_bytes(keys))
                held.size_bytes += size_bytes
                held.table = JoinTable(keys)
            keys = [key.evaluate(chunk, execution.context) for key in self.left_keys]
            for left, right in held.table.matches(keys, execution.chunk_rows):
                execution.budget.check()
                added = {name: vector.take(right) for name, vector in held.rows.columns.items()}
                yield pick(chunk, left, added)
        execution.budget.release(0 if held is None else held.size_bytes)


class UnionOperator(Operator):
    """The rows of one part after those of another, by column name."""

    __slots__ = ("names", "parts")

    def __init__(self, parts: tuple[Operator, ...], names: tuple[str, ...]) -> None:
        self.parts = parts
        self.names = names

    def run(self, execution: Execution) -> Iterator[Chunk]:
        names = (*self.names, *execution.carried)
        for part in self.parts:
            for chunk in part.stream(execution):
                columns = {name: chunk.columns[name] for name in names}
                yield Chunk(columns, chunk.length)
