"""Evaluates function calls: vectorized if the function has such a form, and else row by row.

A null argument gives a null result, unless the function handles nulls itself.
"""

from collections.abc import Sequence
from itertools import chain, repeat
from operator import is_
from typing import TYPE_CHECKING

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.expressions.basic import has_nulls
from rayft.graph.cypher.expressions.texts import for_each_text, in_case, is_coded
from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.plain_lists import PlainLists
from rayft.graph.cypher.functions.strings import CASES
from rayft.graph.cypher.runtime.evaluation import (
    GRAPH_PARAMETER,
    Compiled,
    Context,
    counted,
    without_operands,
)
from rayft.graph.values.arrow_texts import KERNEL_ROWS_MIN, ArrowTexts, is_for_kernels
from rayft.graph.values.references import boxed, tighten
from rayft.graph.values.temporal.vector import DAY, TemporalType, TemporalVector
from rayft.graph.values.text_vector import CODED_ROWS_MIN, TextList, TextVector, distinct_codes
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

if TYPE_CHECKING:
    from rayft.graph.cypher.functions import kernels
else:
    kernels = LazyModule("rayft.graph.cypher.functions.kernels")


class CallNode(Compiled):
    """Evaluates a call of a function."""

    function: Function
    arguments: Sequence[Compiled]
    # Whether the function runs Python code for each row. It then pays to call the function only
    # once for each distinct argument.
    is_costly: bool = False
    # The position of the only argument that is not constant. It is None if there is no single such
    # argument, or if the result depends on more than the arguments.
    varying: int | None = None
    has_kernel: bool = False

    def __post_init__(self) -> None:
        function = self.function
        self.volatile = function.volatile
        self.constant = not function.volatile
        self._derive_from(self.arguments)
        if function.reads == "graph":
            self.parameters |= {GRAPH_PARAMETER}
        self.is_costly = isinstance(function.vector, PlainLists | None)
        places = [place for place, each in enumerate(self.arguments) if not each.constant]
        is_pure = not function.volatile and function.reads != "graph"
        self.varying = places[0] if is_pure and len(places) == 1 else None
        self.has_kernel = bool(function.kernel) and places == [0]

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        lent = context.budget.lent_bytes
        vectors = [argument.operand(chunk, context) for argument in self.arguments]
        lent = context.budget.lent_bytes - lent
        place = self.varying
        if (found := self._by_kernel(vectors, context)) is not None:
            results = found
        elif place is not None and is_coded(texts := vectors[place]):
            results = self._of_texts(texts, vectors, context)
        else:
            results = self._results(vectors, chunk.length, context)
        return without_operands(results, lent, context)

    def _by_kernel(self, vectors: list[Vector], context: Context) -> Vector | None:
        if not self.has_kernel or len(column := vectors[0]) < KERNEL_ROWS_MIN:
            return None
        if isinstance(column, TextVector):
            # Few strings are computed once each, and a change of their case is a lazy view.
            if self.varying == 0 and not is_for_kernels(column):
                return None
            case = CASES.get(self.function.implementation)
            if case is not None and (converted := in_case(column, case)) is not None:
                return converted
        if self.function.nulls and has_nulls(column):
            return None
        return kernels.called(self.function.kernel, context, vectors)

    def _of_texts(self, texts: TextVector, vectors: list[Vector], context: Context) -> Vector:
        """Call the function on dictionary-encoded strings. The other arguments are constants."""
        case = CASES.get(self.function.implementation)
        if case is not None and (converted := in_case(texts, case)) is not None:
            return converted

        def called(some: Vector) -> Vector:
            arguments = [some if each is texts else each.slice(0, 1) for each in vectors]
            return self._results(arguments, len(some), context)

        return for_each_text(self, texts, called, context)

    def _results(self, vectors: list[Vector], length: int, context: Context) -> Vector:
        form = self.function.vector
        if self.is_costly and (found := self._once_for_each_value(vectors, context)) is not None:
            return found
        if form is not None and (found := form(context, vectors, length)) is not None:
            return found
        found = None if self.is_costly else self._once_for_each_value(vectors, context)
        return self._row_by_row(vectors, length, context) if found is None else found

    def _once_for_each_value(self, vectors: list[Vector], context: Context) -> Vector | None:
        if self.varying is None or not (repeated := _repeated(varying := vectors[self.varying])):
            return None
        values, places = repeated
        arguments = [values if each is varying else each.slice(0, 1) for each in vectors]
        results = self._row_by_row(arguments, len(values), context)
        return (TextList().add(results) if results.kind is Kind.STRING else results).take(places)

    def _row_by_row(self, vectors: list[Vector], length: int, context: Context) -> Vector:
        function = self.function
        call = function.implementation
        leading = (context,) if function.needs_context else ()
        if not vectors:
            return tighten([call(*leading) for _ in range(length)])
        columns = [boxed(vector, length) for vector in vectors]
        contexts = map(repeat, leading)
        if function.nulls or not any(map(is_, chain(*columns), repeat(None))):
            return tighten(counted(map(call, *contexts, *columns), context))
        if len(columns) == 1 and not leading:
            values = (None if value is None else call(value) for value in columns[0])
        else:
            rows = zip(*columns, strict=True)
            values = (None if any(map(is_, r, repeat(None))) else call(*leading, *r) for r in rows)
        return tighten(counted(values, context))


def _repeated(vector: Vector) -> tuple[Vector, IntArray] | None:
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
    rows = np.empty(len(codes), np.int64)
    rows[places] = np.arange(len(places))
    return vector.take(rows), places
