"""Caches an inner plan's results by key, so that it runs once for each distinct key.

The operator counts how often keys repeat. While repeats are rare, the inner plan runs for every row
and nothing is cached, so a wrong estimate costs little. The cache may use a small share of the
statement's memory, and is cleared when it is full.

Keys are the same only if no expression can tell them apart: 1 is not 1.0, and lists and other
objects are compared by identity.

In ``MATCH (o:Order)-->(c:Customer)``, many rows have the same customer. An inner plan that reads
only ``c`` then runs once for each customer. ``_looked_up`` gives each row's key an integer code,
``_fill`` computes the results of the new codes, and ``_joined`` reads them from the cache.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from rayft.graph.cypher.functions.aggregates_state import grown
from rayft.graph.cypher.operators.base import (
    FEW_ROWS,
    Execution,
    Operator,
    UnaryOperator,
    concat_chunks,
    growing,
    page_sizes,
    pick,
)
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.cypher.runtime.evaluation import Compiled
from rayft.graph.cypher.runtime.grouping import Grouper
from rayft.graph.storage.overlay import Overlay
from rayft.graph.values.arrays import distinct_objects, spans
from rayft.graph.values.nested.list_tables import segments
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The cache is bypassed until this many input rows have arrived.
_ROWS_MIN = 16  # tuning only; tests vary it from 0 to 16
# Caching starts at this ratio of input rows to distinct keys.
_REPEATS_MIN = 1.25  # tuning only; tests vary it from 1 to 2
# A memo uses at most 1 / ``_MEMORY_SHARE`` of the remaining memory, and at most ``_BYTES_MAX``.
_MEMORY_SHARE = 8
_BYTES_MAX = 64 << 20  # tuning only; tests vary it from 1e6 to 100
_KEY_BYTES = 80


@dataclass(frozen=True, slots=True)
class MemoShape:
    """The compiled settings of ``plan.Memoize``.

    ``is_single`` says that the inner plan gives at most one row per key.

    ``keys`` are the input columns that the inner plan reads, and ``names`` the columns that it
    adds. ``row`` is the hidden column that numbers its input rows. ``equal`` is an equality
    condition: an expression over the input row, and one over a cached row.
    """

    row: str
    keys: tuple[str, ...]
    names: tuple[str, ...]
    equal: tuple[Compiled, Compiled] | None
    is_single: bool
    keeps_order: bool


class _Memo:
    """The cached rows of the keys seen so far.

    Each key has an integer code. The cached rows are stored by *bucket*. A bucket is a code, or a
    pair of a code and a join value if the plan has an equality condition. ``basis`` lists the
    objects that the codes refer to by identity, and the cache is valid only while those stay the
    same.
    """

    def __init__(self, key_count: int, basis: Sequence[Any], writes: int) -> None:
        self.basis = basis
        self.writes = writes
        self.keys = Grouper(key_count, keeps_keys=False)
        self.pairs = Grouper(2, keeps_keys=False)
        self.asked_rows = self.rows_bytes = 0
        self.is_given_up = False
        # For each code, the number of its cached rows plus 1, or 0 if it is not cached.
        self.known: IntArray = np.zeros(0, np.int64)
        # For each bucket, the range of its rows in the concatenation of ``_pieces``.
        self._starts: IntArray = np.zeros(0, np.int64)
        self._counts: IntArray = np.zeros(0, np.int64)
        self._pieces: list[Chunk] = []  # each at least twice as long as the next

    @property
    def size_bytes(self) -> int:
        return self.rows_bytes + _KEY_BYTES * (self.keys.group_count + self.pairs.group_count)

    def holds_for(self, basis: Sequence[Any], writes: int) -> bool:
        """Whether the cache is still valid: nothing was written, and the basis is the same."""
        return writes == self.writes and [*map(id, basis)] == [*map(id, self.basis)]

    def buckets(self, codes: IntArray, values: Vector | None) -> IntArray:
        """The bucket of each pair of a code and a join value. New pairs get new buckets."""
        count = self.keys.group_count
        if values is not None:
            codes, count = self.pairs.assign([Vector(Kind.INT, codes), values], len(codes))
        self._starts, self._counts = grown(self._starts, count), grown(self._counts, count)
        return codes

    def add(self, buckets: IntArray, rows: Chunk) -> None:
        """Cache ``rows``, each in its entry of ``buckets``. These buckets must be empty."""
        order = np.argsort(buckets, kind="stable")
        pieces = self._pieces
        buckets = buckets.take(order)
        heads = np.flatnonzero(np.diff(buckets, prepend=-1))
        self._starts[buckets[heads]] = heads + sum(piece.length for piece in pieces)
        self._counts[buckets[heads]] = np.diff(heads, append=len(buckets))
        pieces.append(rows.take(order, rows.length))
        while len(pieces) > 1 and pieces[-2].length < 2 * pieces[-1].length:
            pieces[-2:] = [concat_chunks(pieces[-2:])]

    def rows(self, buckets: IntArray, sizes: Iterator[int]) -> Iterator[tuple[IntArray, Chunk]]:
        """Yield the cached rows of ``buckets`` in order, each with its index in ``buckets``."""
        starts = self._starts.take(buckets)
        for some, offsets, counts in segments(self._counts.take(buckets), sizes):
            owners = np.arange(some.start, some.stop).repeat(counts)
            yield owners, self._taken(spans(starts[some] + offsets, counts))

    def _taken(self, places: IntArray) -> Chunk:
        """The cached rows at the indexes ``places``, which count through all pieces."""
        if len(self._pieces) > 1 and self._pieces[0].length <= 16 * len(places):
            self._pieces = [concat_chunks(self._pieces)]
        if len(self._pieces) == 1:
            return self._pieces[0].take(places, len(places))
        parts = []
        order = np.empty_like(places)
        start = 0
        done = 0
        for piece in self._pieces:
            own = np.flatnonzero((start <= places) & (places < start + piece.length))
            parts += [piece.take(places.take(own) - start, len(own))] if len(own) else []
            order[own] = np.arange(done, done + len(own))
            start = start + piece.length
            done = done + len(own)
        return concat_chunks(parts).take(order, len(places))


class MemoizeOperator(UnaryOperator):
    """Joins each input row with the inner plan's results for its key, which are cached."""

    inner: Operator
    shape: MemoShape

    def run(self, execution: Execution) -> Iterator[Chunk]:
        budget = execution.budget
        context = execution.context
        # In a subquery this operator runs again for each outer chunk, so the cache is kept between
        # runs. That is unsafe on an overlay, whose writes are not counted.
        is_kept = execution.partition is not None and not isinstance(context.root, Overlay)
        memos = context.cache if is_kept else {}
        may_stop = execution.soon and not self.shape.is_single
        rows = kept_bytes = 0
        try:
            for chunk in growing(self.input.stream(execution), execution, FEW_ROWS):
                budget.check()
                rows += chunk.length
                found = None
                if rows >= _ROWS_MIN and not may_stop:
                    found = self._looked_up(execution, chunk, memos)
                    more_bytes = memos[self].size_bytes - kept_bytes
                    kept_bytes += more_bytes
                    budget.keep(more_bytes)
                for owners, added in found or self._computed(execution, chunk):
                    budget.check()
                    yield pick(chunk, owners, dict(added.columns))
        finally:
            budget.release(kept_bytes)

    def _computed(self, execution: Execution, chunk: Chunk) -> Iterator[tuple[IntArray, Chunk]]:
        """Run the inner plan without the cache. Yield (input row numbers, result rows) batches."""
        row = self.shape.row
        columns = {name: chunk.columns[name] for name in self.shape.keys}
        argument = Chunk({**columns, row: Vector(Kind.INT, np.arange(chunk.length))}, chunk.length)
        inside = replace(execution, argument=argument, partition=row, carried=(row,))
        for found in self.inner.stream(inside):
            added = {name: found.columns[name] for name in self.shape.names}
            yield found.columns[row].data, Chunk(added, found.length)

    def _looked_up(
        self, execution: Execution, chunk: Chunk, memos: dict[Any, _Memo]
    ) -> Iterator[tuple[IntArray, Chunk]] | None:
        """Like ``_computed``, but through the cache; None if caching does not pay or fit."""
        memo = memos.get(self)
        if memo is not None and memo.is_given_up:
            return None
        basis: list[Any] = []
        keys = [_identities(chunk.columns[name], basis) for name in self.shape.keys]
        writes = 0 if execution.writer is None else execution.writer.applied
        room_bytes = min(execution.budget.left_bytes // _MEMORY_SHARE, _BYTES_MAX)
        if memo is None or memo.size_bytes > room_bytes or not memo.holds_for(basis, writes):
            memo = memos[self] = _Memo(len(keys), basis, writes)
        codes, count = memo.keys.assign(keys, chunk.length)
        memo.asked_rows += chunk.length
        if memo.asked_rows >= _REPEATS_MIN * count:
            if self._fill(execution, chunk, codes, memo, room_bytes):
                return self._joined(execution, chunk, codes, memo)
        elif memo.size_bytes <= room_bytes // 2:
            return None
        # Give up: either the results do not fit, or many keys were seen and few of them repeat.
        memos[self] = _Memo(len(keys), (), writes)
        memos[self].is_given_up = True
        return None

    def _fill(
        self, execution: Execution, chunk: Chunk, codes: IntArray, memo: _Memo, room_bytes: int
    ) -> bool:
        """Compute and cache the results for a chunk's new keys. Return False if they don't fit."""
        budget = execution.budget
        equal = self.shape.equal
        memo.known = grown(memo.known, memo.keys.group_count)
        missing = np.flatnonzero(memo.known.take(codes) == 0)
        if not len(missing):
            return True
        new_codes, first_rows = np.unique(codes.take(missing), return_index=True)
        used_bytes = budget.used_bytes
        lent_bytes = budget.lent_bytes
        results = []
        size_bytes = _KEY_BYTES * len(new_codes)
        rows_to_compute = chunk.take(missing.take(first_rows), len(new_codes))
        for owners, found in self._computed(execution.limited(0), rows_to_compute):
            budget.check()
            results.append((owners, found))
            size_bytes += chunk_bytes(found) + found.length * (16 if equal is None else _KEY_BYTES)
            if size_bytes + budget.lent_bytes - lent_bytes > room_bytes:
                break
        size_bytes += budget.lent_bytes - lent_bytes
        budget.lent_bytes = lent_bytes
        budget.release(budget.used_bytes - used_bytes)
        if size_bytes > room_bytes:
            return False
        memo.rows_bytes += size_bytes
        memo.known[new_codes] = 1
        if results:
            owners = np.concatenate([owners for owners, _ in results])
            rows = concat_chunks([found for _, found in results])
            memo.known[new_codes] += np.bincount(owners, minlength=len(new_codes))
            values = None if equal is None else equal[1].evaluate(rows, execution.context)
            memo.add(memo.buckets(new_codes.take(owners), values), rows)
        return True

    def _joined(
        self, execution: Execution, chunk: Chunk, codes: IntArray, memo: _Memo
    ) -> Iterator[tuple[IntArray, Chunk]]:
        """Yield the cached results for a chunk, in the same form as ``_computed``."""
        rows_with_results = np.flatnonzero(memo.known.take(codes) > 1)
        values = None
        if not len(rows_with_results):
            return
        if self.shape.equal is not None:
            values = self.shape.equal[0].evaluate(
                chunk.take(rows_with_results, len(rows_with_results)), execution.context
            )
        buckets = memo.buckets(codes.take(rows_with_results), values)
        for owners, rows in memo.rows(buckets, page_sizes(execution, FEW_ROWS)):
            yield rows_with_results.take(owners), rows


def _identities(vector: Vector, basis: list[Any]) -> Vector:
    """Convert a key column to one whose values are equal only for indistinguishable keys.

    The objects on which this encoding depends are appended to ``basis`` (see ``_Memo``).
    """
    if vector.kind is Kind.FLOAT:
        basis.append(Kind.FLOAT)
        return Vector(Kind.INT, vector.data.view(np.int64), vector.valid)
    if vector.kind is not Kind.OBJECT or isinstance(vector, TemporalVector):
        basis.append(None)
        return vector
    if isinstance(vector, ListVector):
        basis.append(vector.table)
        return Vector(Kind.INT, vector.numbers, vector.present)
    values, numbers = distinct_objects(vector.data)
    basis += (Kind.OBJECT, *values.tolist(), Kind.OBJECT)
    return Vector(Kind.INT, numbers)
