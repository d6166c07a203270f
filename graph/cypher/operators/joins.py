"""Operators with two inputs: product, hash join, union."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator, concat_chunks, pick, slices
from rayft.graph.cypher.operators.scans import cross
from rayft.graph.cypher.operators.writes.statement_writer import consume
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.references import boxed
from rayft.graph.values.semantics import equals, group_key
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = ["CartesianOperator", "HashJoinOperator", "UnionOperator"]

# An entry of the join table: a dict slot, a list and its members.
_ENTRY_BYTES = 120


@dataclass(slots=True)
class _Held:
    """All rows of the right side of a join, and what they take in memory."""

    rows: Chunk | None
    size_bytes: int
    writes: int  # the steps that the statement had applied when they were read
    table: dict[Any, list[int]] | None = None


def _hold(right: Operator, execution: Execution) -> _Held:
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
    chunks = consume(right, execution.alone().limited(0))
    held = _Held(concat_chunks(chunks) if chunks else None, budget.used_bytes - before, writes)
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
        for chunk in self.input.stream(execution):
            execution.budget.check()
            held = held or _hold(self.right, execution)
            if held.rows is None:
                break
            if held.table is None:
                execution.budget.charge(held.rows.length * _ENTRY_BYTES)
                held.size_bytes += held.rows.length * _ENTRY_BYTES
                held.table = self._table(held.rows, execution)
            yield from self._matches(chunk, held.rows, held.table, execution)
        execution.budget.release(0 if held is None else held.size_bytes)

    def _table(self, held: Chunk, execution: Execution) -> dict[Any, list[int]]:
        table: dict[Any, list[int]] = defaultdict(list)
        for row, key in enumerate(_keys(self.right_keys, held, execution)):
            if key is not None:
                table[key].append(row)
        return dict(table)

    def _matches(
        self, chunk: Chunk, held: Chunk, table: dict[Any, list[int]], execution: Execution
    ) -> Iterator[Chunk]:
        left: list[int] = []
        right: list[int] = []
        for row, key in enumerate(_keys(self.left_keys, chunk, execution)):
            if key is None:
                continue
            places = table.get(key)
            if places is not None:
                if len(places) == 1:
                    left.append(row)
                    right.append(places[0])
                else:
                    left.extend([row] * len(places))
                    right.extend(places)
            if len(left) >= execution.chunk_rows:
                yield from self._rows(chunk, held, left, right, execution)
                left, right = [], []
        if left:
            yield from self._rows(chunk, held, left, right, execution)

    def _rows(
        self, chunk: Chunk, held: Chunk, left: list[int], right: list[int], execution: Execution
    ) -> Iterator[Chunk]:
        places: IntArray = np.array(right, dtype=np.int64)
        added = {name: vector.take(places) for name, vector in held.columns.items()}
        found = pick(chunk, np.array(left, dtype=np.int64), added)
        yield from slices(found, execution.chunk_rows)


def _keys(keys: tuple[Compiled, ...], chunk: Chunk, execution: Execution) -> list[Any]:
    """A hashable key for each row; ``None`` where it can equal nothing.

    Keys are equal exactly where Cypher's ``=`` is true: ``group_key`` agrees with it on values
    that equal themselves, and values that do not (null, NaN, lists with nulls) get no key.
    """
    columns = [_key_column(key.evaluate(chunk, execution.context)) for key in keys]
    if len(columns) == 1:
        return columns[0]
    return [None if None in row else row for row in zip(*columns, strict=True)]


def _key_column(vector: Vector) -> list[Any]:
    if vector.kind is Kind.STRING:
        return vector.to_list()
    return [group_key(v) if equals(v, v) is True else None for v in boxed(vector)]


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
