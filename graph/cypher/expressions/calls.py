"""Evaluates a function call, by the fastest strategy that applies to its arguments.

``CallNode`` lists the strategies, called *ways*, that suit its function. For each chunk they are
tried in order, and a way returns None to pass to the next. The last resort is to call the
function's plain Python implementation row by row. For example, ``toUpper(n.city)`` can be computed
once for each distinct city.

A function may have a *kernel* or a *vector form*, both of which process a whole column. Stored
strings are dictionary-encoded: a column holds integer codes into a dictionary of strings.

A null argument gives a null result, unless the function handles nulls itself.
"""

from collections.abc import Callable, Sequence
from itertools import chain, repeat
from operator import is_
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.basic import has_nulls
from rayft.graph.cypher.expressions.texts import for_dictionaries, for_each_text, in_case, is_coded
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.functions.plain_lists import PlainLists
from rayft.graph.cypher.functions.strings import CASES
from rayft.graph.cypher.runtime.evaluation import (
    GRAPH_PARAMETER,
    Compiled,
    Context,
    counted,
    scatter,
    without_operands,
)
from rayft.graph.cypher.runtime.grouping import Grouper
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, ArrowTexts, is_for_kernels
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.temporal.vector import DAY, TemporalType, TemporalVector
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, TextVector, distinct_codes
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# Rows with equal further arguments are computed together if such a group has this many on average.
_GROUP_ROWS_MIN = 64  # tuning only; tests vary it from 1 to 4
_KEY_KINDS = (Kind.INT, Kind.STRING)

# Takes the node, the arguments, the number of rows and the context. None passes to the next way.
_Way = Callable[[Any, list[Vector], int, Context], Vector | None]


class CallNode(Compiled):
    """Evaluates a call of a function."""

    function: Function
    arguments: Sequence[Compiled]
    # The position of the only argument that is not constant, if the result depends on nothing else.
    varying: int = 0
    ways: Sequence[_Way] = ()

    def __post_init__(self) -> None:
        function = self.function
        self.volatile = function.volatile
        self.constant = not function.volatile
        self._derive_from(self.arguments)
        if function.reads == "graph":
            self.parameters |= {GRAPH_PARAMETER}
        varying_positions = [
            place for place, each in enumerate(self.arguments) if not each.constant
        ]
        is_pure = not function.volatile and function.reads != "graph"
        has_one_column = is_pure and len(varying_positions) == 1
        is_vectorized = bool(function.kernel or function.vector)
        self.varying = varying_positions[0] if varying_positions else 0
        # Each way with the condition under which it may apply, in the order in which they are
        # tried.
        ways: list[tuple[object, _Way]] = [
            (has_one_column and function.implementation in CASES, CallNode._as_case_view),
            (has_one_column and function.kernel, CallNode._for_dictionary),
            (varying_positions and function.kernel, CallNode._by_kernel),
            (has_one_column, CallNode._once_for_each_text),
            (has_one_column and self.is_costly, CallNode._once_for_each_value),
            (function.vector, CallNode._by_vector),
            (has_one_column and not self.is_costly, CallNode._once_for_each_value),
            (is_pure and is_vectorized and len(varying_positions) > 1, CallNode._by_groups),
        ]
        self.ways = [way for applies, way in ways if applies]

    @property
    def is_costly(self) -> bool:
        """Whether the function runs Python code for each row of a short column."""
        return isinstance(self.function.vector, PlainLists | None)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lent = context.budget.lent_bytes
        vectors = [argument.operand(chunk, context) for argument in self.arguments]
        lent = context.budget.lent_bytes - lent
        results = self._results(self.ways, vectors, chunk.length, context)
        return without_operands(results, lent, context)

    def _results(
        self, ways: Sequence[_Way], vectors: list[Vector], length: int, context: Context
    ) -> Vector:
        """Return the result of the first of ``ways`` that applies, or else go row by row."""
        for way in ways:
            if (result := way(self, vectors, length, context)) is not None:
                return result
        return self._row_by_row(vectors, length, context)

    def _with_varying(self, vectors: list[Vector], values: Vector) -> list[Vector]:
        """The arguments, with other values for the one that varies."""
        return [values if at == self.varying else v.slice(0, 1) for at, v in enumerate(vectors)]

    def _as_case_view(self, vectors: list[Vector], length: int, context: Context) -> Vector | None:
        """Convert stored strings to lower or upper case lazily, when they are read."""
        case = CASES[self.function.implementation]
        return in_case(texts, case) if is_coded(texts := vectors[0]) else None

    def _for_dictionary(self, vectors: list[Vector], _: int, context: Context) -> Vector | None:
        """Run the kernel once on the column's whole dictionary, and look up each row."""

        def computed(texts: Vector) -> Vector | None:
            results = self._by_kernel(self._with_varying(vectors, texts), len(texts), context)
            return results.coded() if isinstance(results, ArrowTexts) else results

        column = vectors[self.varying]
        if self.function.nulls and has_nulls(column):
            return None  # a dictionary has no entry for null, whose result need not be null here
        is_suited = is_for_kernels(column) and not context.may_hold_entities(self.parameters)
        results = is_suited and for_dictionaries(self, [column], computed, context)
        return results[0] if results else None

    def _by_kernel(self, vectors: list[Vector], length: int, context: Context) -> Vector | None:
        """Run the function's kernel on the chunk, if it has enough rows."""
        if length < KERNEL_ROWS_MIN:
            return None
        given = zip(vectors, self.arguments, strict=True)
        vectors = [each.slice(0, 1) if node.constant else each for each, node in given]
        columns = [each for each in vectors if len(each) > 1]
        if len(columns) == 1 and type(columns[0]) is TextVector and not is_for_kernels(columns[0]):
            return None  # its few strings are computed once each
        name = self.function.kernel
        return kernels.called(name, context, vectors, handles_nulls=self.function.nulls, node=self)

    def _once_for_each_text(self, vectors: list[Vector], _: int, context: Context) -> Vector | None:
        """Apply the later ways to the distinct strings of a dictionary-encoded column."""

        def called(some: Vector) -> Vector:
            later = self.ways[self.ways.index(CallNode._once_for_each_text) + 1 :]
            return self._results(later, self._with_varying(vectors, some), len(some), context)

        texts = vectors[self.varying]
        return for_each_text(self, texts, called, context) if is_coded(texts) else None

    def _once_for_each_value(
        self, vectors: list[Vector], length: int, context: Context
    ) -> Vector | None:
        """Call the function once for each distinct value, if values repeat in the chunk."""
        if not (repeated := _distinct_if_repeated(vectors[self.varying])):
            return None
        values, places = repeated
        results = self._row_by_row(self._with_varying(vectors, values), len(values), context)
        return (TextList().add(results) if results.kind is Kind.STRING else results).take(places)

    def _by_vector(self, vectors: list[Vector], length: int, context: Context) -> Vector | None:
        """Apply the function's vector form, which may also return None."""
        form = self.function.vector
        return None if form is None else form(context, vectors, length)

    def _by_groups(self, vectors: list[Vector], length: int, context: Context) -> Vector | None:
        """Split the rows into groups in which all arguments but one are constant.

        Some kernels and vector forms need constants as their further arguments, such as the
        precision of ``round(x, precision)``. They can then run once for each group.
        """
        # One argument stays a column: the first that cannot be a grouping key, or else the first.
        varying_at = next((at for at, each in enumerate(vectors) if each.kind not in _KEY_KINDS), 0)
        column = vectors[varying_at]
        keys = [each for at, each in enumerate(vectors) if at != varying_at and len(each) > 1]
        if len(column) < KERNEL_ROWS_MIN or not all(each.kind in _KEY_KINDS for each in keys):
            return None
        groups, count = Grouper(len(keys), keeps_keys=False).assign(keys, length)
        if count * _GROUP_ROWS_MIN > length:
            return None
        pieces = []
        # Sort the row numbers by group, and cut them where a group ends.
        order = groups.astype(np.min_scalar_type(count)).argsort(kind="stable")  # a radix sort
        for rows in np.split(order, np.bincount(groups).cumsum()[:-1]):
            group_arguments = [each.take(rows[:1]) if len(each) > 1 else each for each in vectors]
            group_arguments[varying_at] = column.take(rows)
            try:
                # ``ways[:-1]`` is all ways but this one.
                pieces.append(
                    (rows, self._results(self.ways[:-1], group_arguments, len(rows), context))
                )
            except CypherTypeError, CypherArgumentError:
                return None  # the first row that fails may be in another group
        return scatter(pieces, length)

    def _row_by_row(self, vectors: list[Vector], length: int, context: Context) -> Vector:
        """Call the function's plain implementation for each row."""
        function = self.function
        call = function.implementation
        leading = (context,) if function.needs_context else ()
        if not vectors:
            return tighten([call(*leading) for _ in range(length)])
        columns = [boxed(vector, length) for vector in vectors]
        contexts = map(repeat, leading)
        # If the function accepts nulls, or there are none, ``map`` can call it without a test.
        if function.nulls or not any(map(is_, chain(*columns), repeat(None))):
            return tighten(counted(map(call, *contexts, *columns), context))
        if len(columns) == 1 and not leading:
            values = (None if value is None else call(value) for value in columns[0])
        else:
            rows = zip(*columns, strict=True)
            values = (None if any(map(is_, r, repeat(None))) else call(*leading, *r) for r in rows)
        return tighten(counted(values, context))


def _distinct_if_repeated(vector: Vector) -> tuple[Vector, IntArray] | None:
    """The distinct values of a vector, and for each row the position of its value among them.

    Returns None unless the vector holds many numbers, dates or computed strings, which repeat.
    """
    if len(vector) < CODED_ROWS_MIN:
        return None
    if isinstance(vector, TemporalVector) and vector.type is TemporalType.DATE:
        numbers = vector.cells[:, DAY]
    elif vector.kind in (Kind.INT, Kind.FLOAT):
        numbers = vector.data.view(np.int64)
    elif isinstance(vector, ArrowTexts) and (encoded := vector.dictionary_encoded()):
        numbers = encoded[1]
    else:
        return None
    codes, places = distinct_codes(numbers)
    if (nulls := vector.null_mask()).any():
        codes, places = distinct_codes(np.where(nulls, -1, places))
    if 2 * len(codes) > len(vector):
        return None
    # Pick one row for each distinct value.
    rows = np.empty(len(codes), np.int64)
    rows[places] = np.arange(len(places))
    return vector.take(rows), places
