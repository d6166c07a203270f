"""Comprehensions, quantifiers and reduce: expressions that bind a variable to list elements.

The lists of a chunk are flattened into one column for the loop variable; the other columns that the
body uses are repeated to match. So a body is evaluated for the elements of all rows at once, in
pieces of bounded length, and nested comprehensions are vectorised as well. ``reduce``
processes the first element of every row, then the second, and so on, unless it only sums numbers. A
call in a body that does not use the bound variable has one value for all elements of a row, and
``OncePerRow`` computes it once.

For ``[x IN list | x * n]`` and the two rows ``list = [1, 2], n = 10`` and ``list = [3], n = 20``,
the body sees one chunk with the columns ``x = [1, 2, 3]`` and ``n = [10, 10, 20]``. The column
``ROW_COLUMN``, here ``[0, 0, 1]``, leads back to the input rows. In each class, ``names`` are the
outer variables that the expression reads. ``budget.lend`` counts the memory of a large value that
is created for the current chunk (``runtime/budget.py``).
"""

from collections.abc import Iterator, Sequence
from itertools import repeat
from typing import Any, cast

import numpy as np

from rayft.graph.cypher.expressions.arithmetic import ArithmeticNode
from rayft.graph.cypher.expressions.basic import VariableNode
from rayft.graph.cypher.expressions.comparison import CompareNode, StringPredicateNode
from rayft.graph.cypher.expressions.logic import JunctionNode, as_bools, true_rows
from rayft.graph.cypher.expressions.membership import MembershipNode
from rayft.graph.cypher.runtime.evaluation import (
    ROW_COLUMN,
    Compiled,
    Context,
    counted_lists,
    large_vector_bytes,
    narrow,
    one_row,
    scatter,
    with_nulls,
)
from rayft.graph.cypher.runtime.grouping import Grouper, first_rows
from rayft.graph.values.arrow_texts import ArrowTexts
from rayft.graph.values.nested.base import NESTED_ROWS_MIN, NestedVector
from rayft.graph.values.nested.list_operations import (
    COPIED_ELEMENTS_MAX,
    as_lists,
    flattened,
)
from rayft.graph.values.nested.list_tables import FlatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import StructVector, TupleVector
from rayft.graph.values.references import (
    boxed,
    concat_values,
    objects,
    tightened,
)
from rayft.graph.values.sizes import own_bytes
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import CHUNK_ROWS, Chunk, IntArray, Kind, Vector

PIECE_ROWS = CHUNK_ROWS  # tuning only; tests vary it from 1 to 16
# A body that builds no value takes this many pieces at once.
_LIGHT_PIECES = 4
# If the absolute values of some integers add up to less than this, no partial sum overflows.
_SAFE_SUM = 2.0**62
# The minimum mean list length at which it is worth detecting rows that share the same list.
_SHARED_SIZE_MIN = 8  # tuning only; tests vary it from 0 to 4


def _used_columns(chunk: Chunk, names: frozenset[str], bound: str) -> dict[str, Vector]:
    """The chunk's columns in ``names``, except for the one that the loop variable shadows."""
    return {
        name: vector for name, vector in chunk.columns.items() if name in names and name != bound
    }


def _evaluate_lists(source: Compiled, chunk: Chunk, context: Context) -> ListVector:
    """Evaluate the lists to iterate over. A value that is not a list counts as ``[value]``."""
    values = source.operand(chunk, context)
    if len(values) == chunk.length:
        return as_lists(values)
    return flattened(as_lists(values)).take(np.zeros(chunk.length, np.int64))


def _element_batches(
    chunk: Chunk,
    lists: ListVector,
    names: frozenset[str],
    bound: str,
    context: Context,
    bodies: Sequence[Compiled | None],
) -> Iterator[tuple[IntArray, Chunk]]:
    """Flatten the lists, and yield their elements in batches.

    A batch has the input row number of each element, and a chunk with one row per element. The
    chunk has the element in the column ``bound``, and the outer columns ``names``.
    """
    used = _used_columns(chunk, names, bound)
    is_light = isinstance(lists.table, FlatLists) and all(map(_builds_nothing, bodies))
    lengths = repeat(PIECE_ROWS * (_LIGHT_PIECES if is_light else 1))
    for number, (rows, elements) in enumerate(lists.pieces(lengths)):
        if number:
            context.deadline_check()
        columns = {name: vector.take(rows) for name, vector in used.items()}
        columns[bound], columns[ROW_COLUMN] = elements, Vector(Kind.INT, rows)
        yield rows, Chunk(columns, len(rows))


def _builds_nothing(body: Compiled | None) -> bool:
    """Whether a body only reads and tests values, so that it needs a few bytes for each row."""
    if isinstance(body, CompareNode | MembershipNode | StringPredicateNode):
        return all(side.constant or _builds_nothing(side) for side in (body.left, body.right))
    if isinstance(body, JunctionNode):
        return all(map(_builds_nothing, body.operands))
    return body is None or isinstance(body, VariableNode)


def _owned_bytes(vector: Vector) -> int:
    """Estimate a vector's own memory, without what it shares with the values it was made from."""
    if isinstance(vector, StructVector):
        return sum(map(_owned_bytes, vector.fields))
    if isinstance(vector, ListVector) and isinstance(table := vector.table, FlatLists):
        is_own = len(table.sizes) == len(vector)
        return 32 * len(vector) + (_owned_bytes(table.elements) if is_own else 0)
    if isinstance(vector, TemporalVector):
        return vector.cells.nbytes
    if isinstance(vector, ArrowTexts):
        return vector.own_bytes()
    return 8 * len(vector) if vector.typed or type(vector) is not Vector else own_bytes(vector.data)


class OncePerRun(Compiled):
    """Evaluates an expression without free variables once, and caches the value for the run.

    The value is not kept if the ``parameters`` hold entities, which the statement may change.
    """

    inner: Compiled

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        if not chunk.length:
            return Vector.nulls(Kind.OBJECT, 0)
        value: Vector | None = context.cache.get(self)
        if value is None or context.may_hold_entities(self.parameters):
            value = context.cache[self] = self.inner.evaluate(one_row(), context)
        return value if chunk.length == 1 else value.take(np.zeros(chunk.length, np.int64))


class OncePerRow(Compiled):
    """Evaluates a loop-invariant part of a comprehension once per row instead of per element."""

    inner: Compiled
    names: frozenset[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        rows = chunk.columns[ROW_COLUMN].data
        begins = np.ones(len(rows), dtype=np.bool_)  # the elements of one row are adjacent
        np.not_equal(rows[1:], rows[:-1], out=begins[1:])
        count = int(begins.sum())
        if count == chunk.length:
            return self.inner.evaluate(chunk, context)
        values = self.inner.evaluate(narrow(chunk, self.names).take(begins, count), context)
        return values.take(np.cumsum(begins) - 1)


class OncePerList(Compiled):
    """Evaluates an expression once for each group of rows in which its variables are identical.

    This avoids repeated work on a long list that many rows share. Without such lists, rows are not
    grouped.
    """

    inner: Compiled
    names: frozenset[str]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        columns = [chunk.columns[name] for name in self.names] if length >= NESTED_ROWS_MIN else []
        if any(map(_has_shared_lists, columns)):
            grouper = Grouper(len(columns), keeps_keys=False)
            groups, count = grouper.assign(list(map(_identity_keys, columns)), length)
            if 2 * count <= length:
                firsts = narrow(chunk, self.names).take(first_rows(groups, 0, count), count)
                return self.inner.evaluate(firsts, context).take(groups)
        return self.inner.evaluate(chunk, context)


def _has_shared_lists(vector: Vector) -> bool:
    """Whether a vector has long lists, and some rows may have the same one."""
    if type(vector) is Vector:
        first = vector.data[0]
        return type(first) is list and len(first) >= _SHARED_SIZE_MIN and first is vector.data[1]
    if not isinstance(vector, ListVector) or vector.sizes.sum() < _SHARED_SIZE_MIN * len(vector):
        return False
    # ``numbers`` says which stored list each row has. If they only ascend, none repeats.
    return bool((vector.numbers[1:] <= vector.numbers[:-1]).any())


def _identity_keys(vector: Vector) -> Vector:
    """Grouping keys that are equal only for indistinguishable values. Even 0.0 and -0.0 differ."""
    if isinstance(vector, ListVector):
        return Vector(Kind.INT, vector.numbers, vector.present)
    if vector.kind is Kind.FLOAT:
        return Vector(Kind.INT, vector.data.view(np.int64), vector.valid)
    if vector.kind is not Kind.OBJECT:
        return vector
    if type(vector) is not Vector:
        return Vector(Kind.INT, np.arange(len(vector)))
    return Vector(Kind.INT, np.fromiter(map(id, vector.data.tolist()), np.int64, len(vector)))


class ComprehensionNode(Compiled):
    """``[variable IN source WHERE predicate | projection]``."""

    variable: str
    source: Compiled
    predicate: Compiled | None
    projection: Compiled | None
    names: frozenset[str]

    def __post_init__(self) -> None:
        super().__post_init__()
        self.constant = False

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lists = _evaluate_lists(self.source, chunk, context)
        results: list[Vector] = []
        # ``results`` has the elements of all result lists, and ``counts`` the length of each row's
        # list.
        counts = np.zeros(len(lists), dtype=np.int64)
        result_bytes = 0
        bodies = self.predicate, self.projection
        for rows, piece in _element_batches(
            chunk, lists, self.names, self.variable, context, bodies
        ):
            if self.predicate is not None:
                kept = true_rows(self.predicate.evaluate(piece, context)).nonzero()[0]
                if not len(kept):
                    continue
                if len(kept) < piece.length:
                    piece = piece.take(kept, len(kept))
                    rows = piece.columns[ROW_COLUMN].data
            if self.projection is None:
                results.append(piece.columns[self.variable])
            else:
                results.append(self.projection.evaluate(piece, context))
            result_bytes += _owned_bytes(results[-1])
            context.budget.expect(result_bytes)
            np.add.at(counts, rows, 1)
        # A large result is counted in the memory budget. One short list becomes a plain Python
        # list.
        elements = concat_values(results)
        if len(elements) > CHUNK_ROWS:
            context.budget.lend(8 * len(elements))
        elif len(lists) == 1 and lists.present is None and len(elements) < NESTED_ROWS_MIN:
            return objects([boxed(elements)])
        return ListVector.of_elements(counts, elements, lists.present, context.deadline_check)


class QuantifierNode(Compiled):
    """``all``, ``any``, ``none``, ``single`` over a list, three-valued.

    ``lookup`` is an equivalent IN test, if one exists. It is used when rows share long lists.
    """

    quantifier: str
    variable: str
    source: Compiled
    predicate: Compiled
    names: frozenset[str]
    lookup: Compiled | None = None

    def __post_init__(self) -> None:
        self._derive_from([self.source, self.predicate])
        self.constant = False

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lists = _evaluate_lists(self.source, chunk, context)
        name = self.quantifier
        is_many = len(lists) >= NESTED_ROWS_MIN
        if self.lookup and is_many and lists.sizes.all() and _has_shared_lists(lists):
            return self.lookup.evaluate(chunk, context)
        trues, nulls = np.zeros((2, len(lists)), dtype=np.int64)
        for rows, piece in _element_batches(
            chunk, lists, self.names, self.variable, context, [self.predicate]
        ):
            true, valid = as_bools(self.predicate.evaluate(piece, context))
            np.add.at(trues, rows.compress(true), 1)
            if valid is not None:
                np.add.at(nulls, rows[~valid], 1)
        # This is ``quantify`` for arrays. ``decided`` marks the rows whose result no null can
        # change: those with a false element for ``all``, with two true ones for ``single``, and
        # with a true one for ``any`` and ``none``. The other rows are null if an element is null.
        decided = trues + nulls < lists.sizes if name == "all" else trues > (name == "single")
        results = trues == 1 if name == "single" else decided == (name == "any")
        is_not_null = decided | (nulls == 0) if nulls.any() else None
        return with_nulls(Vector(Kind.BOOL, results, is_not_null), lists.present)


def quantify(quantifier: str, trues: int, falses: int, nulls: int) -> bool | None:
    """The value of a quantifier, given how often its predicate was true, false and null."""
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
    """``reduce(accumulator = initial, variable IN source | body)``.

    ``terms`` has the signs and the other operands of a body such as ``accumulator + a - b``.
    """

    accumulator: str
    initial: Compiled
    variable: str
    source: Compiled
    body: Compiled
    names: frozenset[str]
    is_linear: bool = False  # whether the body reads the accumulator only once
    terms: list[tuple[int, Compiled]] | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.is_linear and not self.body.volatile:
            self.terms = _signed_terms(self.body, self.accumulator)
        self.constant = False

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lists = _evaluate_lists(self.source, chunk, context)
        lent_before = context.budget.lent_bytes
        accumulators = with_nulls(self.initial.evaluate(chunk, context), lists.present)
        # A sum or a concatenation over longer lists needs no step for each position.
        is_long = lists.sizes.max(initial=0) > 4
        if is_long and (sums := self._as_sum(chunk, lists, accumulators, context)) is not None:
            return sums
        if (
            is_long
            and (joined := self._as_concatenation(chunk, lists, accumulators, context)) is not None
        ):
            return joined
        outer_columns = _used_columns(chunk, self.names, self.variable)
        rows = np.arange(chunk.length)
        position = 0
        finished: list[tuple[IntArray, Vector]] = []
        while len(rows):
            elements_left = lists.sizes.take(rows) - position
            # Set aside the results of the rows whose lists have ended.
            if not elements_left.all():
                ended = np.flatnonzero(elements_left == 0)
                continuing = np.flatnonzero(elements_left)
                finished.append((rows.take(ended), accumulators.take(ended)))
                rows = rows.take(continuing)
                accumulators = accumulators.take(continuing)
                outer_columns = {
                    name: vector.take(continuing) for name, vector in outer_columns.items()
                }
                continue
            # Read the next ``steps`` elements of each row's list into ``block``, row after row.
            # Then apply the body once for each of these positions.
            count = len(rows)
            steps = min(int(elements_left.min()), PIECE_ROWS // len(rows) or 1)
            numbers = lists.numbers.take(rows)
            block = lists.table.read(numbers, np.full(count, position), np.full(count, steps))
            if isinstance(block, NestedVector) and count < NESTED_ROWS_MIN:
                block = Vector(Kind.OBJECT, block.data)
            for place in range(steps):
                elements = block.take(cast(Any, slice(place, None, steps)))
                columns = {
                    **outer_columns,
                    self.variable: tightened(elements),
                    self.accumulator: accumulators,
                }
                position += 1
                accumulators = self._step(Chunk(columns, count), position, lent_before, context)
        return finished[0][1] if len(finished) == 1 else scatter(finished, chunk.length)

    def _step(self, step: Chunk, position: int, lent_at_start: int, context: Context) -> Vector:
        """Compute the next values of the accumulator, and release the memory of the old values.

        ``lent_at_start`` is the budget's ``lent_bytes`` at the start of the reduction.
        """
        budget = context.budget
        lent = budget.lent_bytes
        accumulators = tightened(self.body.evaluate(step, context))
        if budget.lent_bytes > lent:
            # The body made a large value. Release the old accumulator's memory, but leave enough
            # counted for the new one.
            old_bytes = large_vector_bytes(step.columns[self.accumulator])
            budget.spent(
                max(
                    min(
                        old_bytes,
                        budget.lent_bytes - lent_at_start - large_vector_bytes(accumulators),
                    ),
                    0,
                )
            )
            context.deadline_check()
        if position % 64 == 0 or step.length > 64:
            context.deadline_check()
            budget.expect(_owned_bytes(accumulators) - (budget.lent_bytes - lent_at_start))
        return accumulators

    def _as_concatenation(
        self, chunk: Chunk, lists: ListVector, initial: Vector, context: Context
    ) -> Vector | None:
        """Evaluate ``reduce(acc = [], x IN list | acc + term)`` as a single concatenation.

        Returns None if this fast path does not apply.
        """
        body = self.body
        if not isinstance(body, ArithmeticNode) or self.terms != [(1, body.right)]:
            return None
        # Every initial value must be an empty list.
        if initial.typed or any(type(each) is not list or each for each in boxed(initial)):
            return None
        parts = []
        counts = np.zeros(len(lists), np.int64)
        total = 0
        for rows, piece in _element_batches(
            chunk, lists, self.names, self.variable, context, [body]
        ):
            term = body.right.evaluate(piece, context)
            is_plain = term.kind is not Kind.OBJECT or isinstance(term, ListVector | TupleVector)
            if term.null_mask().any() or not (is_plain or {*map(type, term.data)} == {list}):
                return None
            added = as_lists(term)
            total += int(added.sizes.sum())
            if total > COPIED_ELEMENTS_MAX:
                return None
            parts.append(added.elements())
            np.add.at(counts, rows, added.sizes)
        return counted_lists(ListVector.of_elements(counts, concat_values(parts)), context)

    def _as_sum(
        self, chunk: Chunk, lists: ListVector, initial: Vector, context: Context
    ) -> Vector | None:
        """Evaluate a ``reduce`` that only adds and subtracts terms, as a vectorized sum.

        Returns None unless the terms are numbers of one type, and no integer sum can overflow.
        """
        if not self.terms or initial.kind not in (Kind.INT, Kind.FLOAT):
            return None
        sums = None
        valid = ~initial.null_mask()
        # ``sum_bound`` is an upper limit on the magnitude of any partial sum of integers.
        sum_bound = float(np.abs(initial.data * 1.0).max())
        bodies = [term for _, term in self.terms]
        for rows, piece in _element_batches(
            chunk, lists, self.names, self.variable, context, bodies
        ):
            terms = [body.evaluate(piece, context) for body in bodies]
            kind = terms[0].kind
            if kind not in (Kind.INT, Kind.FLOAT) or any(term.kind is not kind for term in terms):
                return None
            # The sum is a FLOAT if the terms or the initial values are.
            kind = max(kind, initial.kind)
            sums = sums or Vector.of(kind, initial.data.copy())
            if kind is Kind.INT:
                sum_bound += len(rows) * sum(
                    max(int(t.data.max()), -int(t.data.min())) for t in terms
                )
            if kind is not sums.kind or (kind is Kind.INT and sum_bound > _SAFE_SUM):
                return None
            _add_terms(sums, rows, [sign for sign, _ in self.terms], terms)
            for term in terms:
                if term.valid is not None:
                    valid[rows[~term.valid]] = False
        assert sums is not None, "some list has elements"
        sums = sums if valid.all() else sums.with_nulls(valid)
        if sums.kind is initial.kind or lists.sizes.all():
            return sums
        # Float terms were added to integers. A row with an empty list keeps its integer.
        empty = np.flatnonzero(lists.sizes == 0)
        filled = np.flatnonzero(lists.sizes)
        return scatter([(empty, initial.take(empty)), (filled, sums.take(filled))], chunk.length)


def _add_terms(sums: Vector, rows: IntArray, signs: list[int], terms: list[Vector]) -> None:
    """Add element ``i`` of each term, with the term's sign, to ``sums[rows[i]]``.

    ``rows`` is sorted. Floats are added in order, whereas integers may be added in any order.
    """
    if sums.kind is Kind.INT and rows[0] == rows[-1]:
        totals = [term.data.sum() for term in terms]
        sums.data[rows.item(0)] += np.dot(signs, totals)
        return
    if signs == [1]:
        with np.errstate(all="ignore"):
            np.add.at(sums.data, rows, terms[0].data.astype(sums.data.dtype, copy=False))
        return
    added = Vector.of(sums.kind, np.stack([term.data for term in terms], axis=1)).data
    with np.errstate(all="ignore"):
        added *= signs
        np.add.at(sums.data, rows.repeat(len(terms)), added.ravel())


def _signed_terms(body: Compiled, accumulator: str) -> list[tuple[int, Compiled]] | None:
    """Split a ``reduce`` body such as ``accumulator + a - b`` into ``[(1, a), (-1, b)]``.

    Returns None if the body has any other form.
    """
    if isinstance(body, VariableNode) and body.name == accumulator:
        return []
    if not isinstance(body, ArithmeticNode) or body.operator not in ("+", "-"):
        return None
    if (before := _signed_terms(body.left, accumulator)) is not None:
        return [*before, (1 if body.operator == "+" else -1, body.right)]
    before = _signed_terms(body.right, accumulator) if body.operator == "+" else None
    return None if before is None else [*before, (1, body.left)]
