"""Comprehensions, quantifiers and reduce: expressions that bind a variable to list elements.

The lists of a chunk are laid end to end and become the column of the bound variable; the other
columns that the body uses are repeated to match. So a body is evaluated for the elements of all
rows at once, in pieces of at most ``PIECE_ROWS``, and nested comprehensions are vectorised as well.
``reduce`` cannot be: it goes by element position, all rows together. A call in a body that does not
use the bound variable has one value for all elements of a row, and ``OncePerRow`` computes it once.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.logic import as_bools, true_rows
from rayft.graph.cypher.runtime.evaluation import (
    ROW_COLUMN,
    Compiled,
    Context,
    bool_vector,
    large_bytes,
    narrow,
)
from rayft.graph.values.references import boxed, objects, tighten
from rayft.graph.values.semantics import as_list
from rayft.graph.values.sizes import own_bytes
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, IntArray, Kind, Vector

__all__ = ["ComprehensionNode", "OncePerRow", "QuantifierNode", "ReduceNode", "quantify"]

PIECE_ROWS = CHUNK_ROWS


def _lists(vector: Vector) -> list[Sequence[Any] | None]:
    """The lists to go through. A value that is no list is the only element of one."""
    return [None if value is None else as_list(value) for value in boxed(vector)]


def _used_columns(chunk: Chunk, names: frozenset[str], bound: str) -> dict[str, Vector]:
    return {
        name: vector for name, vector in chunk.columns.items() if name in names and name != bound
    }


def _pieces(
    chunk: Chunk,
    lists: list[Sequence[Any] | None],
    names: frozenset[str],
    bound: str,
    context: Context,
) -> Iterator[tuple[IntArray, list[Any], Chunk]]:
    """(row of each element, elements, chunk with the bound variable) in pieces."""
    used = _used_columns(chunk, names, bound)
    ends = np.cumsum([0 if items is None else len(items) for items in lists], dtype=np.int64)
    elements = chain.from_iterable(filter(None, lists))
    for start in range(0, int(ends[-1]) if lists else 0, PIECE_ROWS):
        if start:
            context.deadline_check()
        piece = list(islice(elements, PIECE_ROWS))
        piece_rows = ends.searchsorted(np.arange(start, start + len(piece)), side="right")
        columns = {name: vector.take(piece_rows) for name, vector in used.items()}
        columns[bound] = tighten(piece)
        columns[ROW_COLUMN] = Vector(Kind.INT, piece_rows)
        yield piece_rows, piece, Chunk(columns, len(piece))


class OncePerRow(Compiled):
    """Evaluates a part of a comprehension that ignores the element, once for each row."""

    __slots__ = ("inner", "names")

    def __init__(self, inner: Compiled, names: frozenset[str]) -> None:
        super().__init__(inner)
        self.inner = inner
        self.names = names

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        rows = chunk.columns[ROW_COLUMN].data
        begins = np.ones(len(rows), dtype=np.bool_)  # elements of one row stand side by side
        np.not_equal(rows[1:], rows[:-1], out=begins[1:])
        count = int(begins.sum())
        if count == chunk.length:
            return self.inner.evaluate(chunk, context)
        values = self.inner.evaluate(narrow(chunk, self.names).take(begins, count), context)
        return values.take(np.cumsum(begins) - 1)


class ComprehensionNode(Compiled):
    """``[variable IN source WHERE predicate | projection]``."""

    __slots__ = ("names", "predicate", "projection", "source", "variable")

    def __init__(
        self,
        variable: str,
        source: Compiled,
        predicate: Compiled | None,
        projection: Compiled | None,
        names: frozenset[str],
    ) -> None:
        body = [node for node in (predicate, projection) if node is not None]
        super().__init__(source, *body)
        self.constant = False
        self.variable = variable
        self.source = source
        self.predicate = predicate
        self.projection = projection
        self.names = names

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lists = _lists(self.source.evaluate(chunk, context))
        results: list[Any] = []
        counts, made_bytes = np.zeros(len(lists), dtype=np.int64), 0
        for rows, elements, piece in _pieces(chunk, lists, self.names, self.variable, context):
            if self.predicate is not None:
                keep = true_rows(self.predicate.evaluate(piece, context))
                kept = int(keep.sum())
                if not kept:
                    continue
                if kept < piece.length:
                    rows = rows[keep]
                    if self.projection is not None:
                        piece = piece.take(keep, kept)
                    else:
                        elements = [e for e, k in zip(elements, keep.tolist(), strict=True) if k]
            if self.projection is not None:
                elements = boxed(self.projection.evaluate(piece, context))
            made_bytes += own_bytes(elements)
            context.budget.expect(made_bytes)
            results.extend(elements)
            counts += np.bincount(rows, minlength=len(lists))
        if len(results) > CHUNK_ROWS:
            context.budget.lend(8 * len(results))
        ends = np.cumsum(counts).tolist()
        starts = [0, *ends[:-1]]
        return objects(
            [
                None if items is None else results[start:end]
                for items, start, end in zip(lists, starts, ends, strict=True)
            ]
        )


class QuantifierNode(Compiled):
    """``all``, ``any``, ``none``, ``single`` over a list, three-valued."""

    __slots__ = ("names", "predicate", "quantifier", "source", "variable")

    def __init__(
        self,
        quantifier: str,
        variable: str,
        source: Compiled,
        predicate: Compiled,
        names: frozenset[str],
    ) -> None:
        super().__init__(source, predicate)
        self.constant = False
        self.quantifier = quantifier
        self.variable = variable
        self.source = source
        self.predicate = predicate
        self.names = names

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lists = _lists(self.source.evaluate(chunk, context))
        length = len(lists)
        trues = np.zeros(length, dtype=np.int64)
        nulls = np.zeros(length, dtype=np.int64)
        falses = np.zeros(length, dtype=np.int64)
        for rows, _, piece in _pieces(chunk, lists, self.names, self.variable, context):
            true, valid = as_bools(self.predicate.evaluate(piece, context))
            trues += np.bincount(rows[true], minlength=length)
            if valid is None:
                falses += np.bincount(rows[~true], minlength=length)
            else:
                falses += np.bincount(rows[valid & ~true], minlength=length)
                nulls += np.bincount(rows[~valid], minlength=length)
        counts = zip(lists, trues.tolist(), falses.tolist(), nulls.tolist(), strict=True)
        name = self.quantifier
        return bool_vector(
            [None if items is None else quantify(name, t, f, n) for items, t, f, n in counts]
        )


def quantify(quantifier: str, trues: int, falses: int, nulls: int) -> bool | None:
    """The value of a quantifier whose predicate was true, false and null so many times."""
    if quantifier == "all":
        return False if falses else None if nulls else True
    if quantifier == "any":
        return True if trues else None if nulls else False
    if quantifier == "none":
        return False if trues else None if nulls else True
    if trues > 1:
        return False
    return None if nulls else trues == 1


class ReduceNode(Compiled):
    """``reduce(accumulator = initial, variable IN source | body)``."""

    __slots__ = ("accumulator", "body", "initial", "names", "source", "variable")

    def __init__(
        self,
        accumulator: str,
        initial: Compiled,
        variable: str,
        source: Compiled,
        body: Compiled,
        names: frozenset[str],
    ) -> None:
        super().__init__(initial, source, body)
        self.constant = False
        self.accumulator = accumulator
        self.initial = initial
        self.variable = variable
        self.source = source
        self.body = body
        self.names = names

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        budget = context.budget
        lists = _lists(self.source.evaluate(chunk, context))
        begun = budget.lent_bytes
        totals = boxed(self.initial.evaluate(chunk, context))
        used = _used_columns(chunk, self.names, self.variable)
        used.pop(self.accumulator, None)
        totals = [None if items is None else t for items, t in zip(lists, totals, strict=True)]
        rows = [row for row, items in enumerate(lists) if items]
        part, position = used, 0
        whole = len(rows) == chunk.length
        while rows:
            if not whole:
                index = np.array(rows, dtype=np.int64)
                part = {name: vector.take(index) for name, vector in used.items()}
                whole = True
            step = Chunk(dict(part), len(rows))
            step.columns[self.variable] = tighten([lists[row][position] for row in rows])  # type: ignore[index]
            step.columns[self.accumulator] = tighten([totals[row] for row in rows])
            gone = 0
            for row, total in zip(rows, boxed(self.body.evaluate(step, context)), strict=True):
                if totals[row] is not total:
                    gone += large_bytes(totals[row])
                totals[row] = total
            if gone:
                budget.spent(min(gone, budget.lent_bytes - begun))
            position += 1
            left = [row for row in rows if len(lists[row]) > position]  # type: ignore[arg-type]
            whole = len(left) == len(rows)
            rows = left
            if position % 64 == 0 or len(rows) > 64 or gone:
                context.deadline_check()
                budget.expect(own_bytes(totals) - (budget.lent_bytes - begun))
        return tighten(totals)
