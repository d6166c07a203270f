"""Functions that build vectors and measure the similarity of vectors or number lists.

``cosine`` is (1 + cos) / 2 and ``euclidean`` 1 / (1 + d**2), so both lie between 0 and 1 (Neo4j's
Cypher manual, "Vector functions"). A column of equally long vectors is computed as matrices.

Two things are called a vector here. ``NumberVector`` is Cypher's type VECTOR. ``Vector`` is the
engine's column of values, and ``vector=`` names a function's form for whole columns, which returns
None to have a column done row by row.
"""

import math
from array import array
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    VectorImplementation,
    argument_error,
    expect_int,
    expect_list,
    wrong_type,
)
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.errors import CypherTypeError, GraphError
from rayft.graph.values.cosine import cosines, similarities
from rayft.graph.values.nested.float_lists import FloatLists, packed_lists
from rayft.graph.values.nested.list_tables import ObjectLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.number_vectors import (
    COORDINATE_TYPES,
    DIMENSIONS_MAX,
    DISTANCES,
    NORMS,
    NumberVector,
    numbers_of,
)
from rayft.graph.values.vector import IntArray, Kind, Vector

FAMILY = Family("Vector")

FloatArray = npt.NDArray[np.float64]
Measure = Callable[[FloatArray, FloatArray], FloatArray]
# The matrix elements per batch. A batch fits the CPU cache, since a metric reads it repeatedly.
_MATRIX_NUMBERS = 65_536  # tuning only; tests vary it from 1 to 64


def _cosine(a: FloatArray, b: FloatArray) -> FloatArray:
    return similarities(cosines(a, b))


def _euclidean(a: FloatArray, b: FloatArray) -> FloatArray:
    difference = a - b
    found: FloatArray = 1 / (1 + (difference * difference).sum(axis=-1))
    return found


def _matrix(vectors: list[Any]) -> FloatArray | None:
    """Stack vectors into a matrix; ``None`` unless all have equal length and finite numbers.

    There is a single row if all are the same object, as after ``WITH $query AS q``.
    """
    if all(each is vectors[0] for each in vectors):
        vectors = vectors[:1]
    types = set(map(type, vectors))
    if not types <= {array, list, tuple, NumberVector} or len(set(map(len, vectors))) != 1:
        return None
    lists = (each for each in vectors if type(each) in (list, tuple))
    if not set(map(type, chain(*lists))) <= {int, float}:
        return None
    rows = [each.numbers() if type(each) is NumberVector else each for each in vectors]
    return _finite(np.array(rows, dtype=np.float64))


def _finite(matrix: npt.NDArray[Any]) -> FloatArray | None:
    is_valid = matrix.size and np.isfinite(matrix).all()
    return matrix.astype(np.float64, copy=False) if is_valid else None


def by_matrices(measure: Measure) -> VectorImplementation:
    """Vectorize a function of two vectors.

    Invalid arguments and results that are not finite are left to the scalar implementation.
    """

    def vector(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
        if length < 2 or any(each.kind is not Kind.OBJECT for each in arguments[:2]):
            return None
        columns = arguments[:2]
        first = np.zeros(1, np.int64)
        constants = [matrix_of(column, first) if len(column) == 1 else None for column in columns]
        present = np.ones(length, np.bool_) & ~arguments[0].null_mask() & ~arguments[1].null_mask()
        results = np.zeros(length)
        remaining_rows = np.flatnonzero(present)
        # The first batch has one row, which shows the dimension and so the size of later batches.
        batch_rows = 1
        while len(remaining_rows):
            context.deadline_check()
            rows = remaining_rows[:batch_rows]
            remaining_rows = remaining_rows[batch_rows:]
            a, b = (
                constant if len(column) == 1 else matrix_of(column, rows)
                for column, constant in zip(columns, constants, strict=True)
            )
            if a is None or b is None or a.shape[1] != b.shape[1]:
                return None
            with np.errstate(all="ignore"):
                results[rows] = measure(a, b)
            batch_rows = max(_MATRIX_NUMBERS // a.shape[1], 1)
        valid = None if present.all() else present
        return Vector(Kind.FLOAT, results, valid) if np.isfinite(results).all() else None

    return vector


def matrix_of(column: Vector, rows: IntArray) -> FloatArray | None:
    """Like ``_matrix``, for rows of a column. The store's packed lists do not become objects."""
    if not (isinstance(column, ListVector) and isinstance(column.table, ObjectLists)):
        return _matrix(column.data[rows].tolist())
    numbers = column.numbers[rows]
    if (numbers == numbers[0]).all():
        numbers = numbers[:1]
    packed = column.table.matrix(numbers)
    return _matrix(column.table.held(numbers).tolist()) if packed is None else _finite(packed)


def _similarity_function(name: str, measure: Measure) -> Callable[[Any, Any], float]:
    def similarity(a: Any, b: Any) -> float:
        left, right = (_checked_numbers(name, each, gql.INVALID_ARGUMENT) for each in (a, b))
        if len(left) != len(right):
            raise argument_error(
                name,
                f"the vectors have different dimensions: {len(left)} and {len(right)}.",
                gql.INVALID_ARGUMENT,
            )
        with np.errstate(all="ignore"):
            found = float(measure(left, right))
        if not np.isfinite(found):
            raise argument_error(
                name, "the similarity is undefined for a zero vector.", gql.INVALID_ARGUMENT
            )
        return found

    return similarity


def check_numbers(name: str, items: Sequence[Any], *others: type) -> None:
    """Raise a type error unless each element is a number, or of one of the classes ``others``."""
    classes = {int, float, *others}
    if not classes.issuperset(map(type, items)):
        wrong = next(each for each in items if type(each) not in classes)
        raise wrong_type(name, "a non-empty List of Numbers", wrong)


def _checked_numbers(
    name: str, value: Any, diagnostics: gql.Diagnostics = gql.DEFAULT
) -> FloatArray:
    if type(value) is NumberVector:
        return value.numbers().astype(np.float64)
    check_numbers(name, expect_list(name, value))
    if not value:
        raise argument_error(name, "a vector needs at least one dimension.", diagnostics)
    vector = np.array(value, dtype=np.float64)
    if not np.isfinite(vector).all():
        raise argument_error(name, "the numbers of a vector must be finite.", diagnostics)
    return vector


_NUMBERS = "VECTOR | LIST<INTEGER | FLOAT>"
for _name, _measure, _text in (
    (
        "vector.similarity.cosine",
        _cosine,
        "The cosine similarity of two vectors, scaled from 0 to 1.",
    ),
    (
        "vector.similarity.euclidean",
        _euclidean,
        "The Euclidean similarity of two vectors, from 0 to 1.",
    ),
):
    FAMILY.add(
        f"{_name}(a :: {_NUMBERS}, b :: {_NUMBERS}) :: FLOAT", _text, vector=by_matrices(_measure)
    )(_similarity_function(_name, _measure))


def _rounded_matrix(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    lists = packed_lists(arguments[0])
    if lists is None or lists.present is not None or lists.width > DIMENSIONS_MAX:
        return None
    with np.errstate(over="ignore"):
        rounded = lists.matrix.astype(np.float32)
    return FloatLists(rounded) if np.isfinite(rounded).all() else None


@FAMILY.add("@vector32(input :: ANY) :: ANY", nulls=True, vector=_rounded_matrix)
def vector32(value: Any) -> list[float]:
    """Round a vector to 32-bit floats. ``parser/clauses/vector_writes.py`` generates the calls."""
    numbers = numbers_of(value)
    if numbers is not None:
        with np.errstate(over="ignore"):
            rounded = numbers.astype(np.float32)
        if np.isfinite(rounded).all():
            return rounded.tolist()  # type: ignore[no-any-return]
    raise GraphError(
        "Failed to invoke procedure `db.create.setNodeVectorProperty`: 'vector' must be a list of"
        " numbers that are finite with 32 bits each.",
        code="Neo.ClientError.Procedure.ProcedureCallFailed",
    )


# --- the type VECTOR ------------------------------------------------------------------------------


@FAMILY.add(
    "vector(vectorValue :: STRING | LIST<INTEGER | FLOAT>, dimension :: INTEGER, "
    "coordinateType :: STRING) :: VECTOR",
    "A vector of numbers of one type: INTEGER8, INTEGER16, INTEGER32, INTEGER, FLOAT32 or FLOAT.",
)
def vector(numbers: Any, dimension: Any, coordinate_type: Any) -> NumberVector:
    """Make a vector. Numbers are rounded or truncated to its type, and must be in its range."""
    if isinstance(numbers, str):
        numbers = _parse_numbers(numbers)
    values = expect_list("vector", numbers)
    if coordinate_type not in COORDINATE_TYPES:
        names = ", ".join(COORDINATE_TYPES)
        raise argument_error("vector", f"the type of the numbers must be one of {names}.")
    if not 0 < expect_int("vector", dimension) <= DIMENSIONS_MAX:
        raise argument_error(
            "vector", f"the dimension must be 1 to {DIMENSIONS_MAX}.", gql.ARGUMENT_OUT_OF_RANGE
        )
    if not values:
        raise argument_error(
            "vector",
            f"0 numbers make no {dimension} dimensions: the length of the list must equal the "
            "dimension.",
            gql.INVALID_VECTOR_DIMENSIONS,
        )
    if len(values) != dimension:
        raise _invalid_vector(
            f"{len(values)} numbers make no {dimension} dimensions: the length of the list must "
            "equal the dimension.",
            gql.WRONG_VALUE_TYPE,
        )
    check_numbers("vector", values)
    try:
        return NumberVector.of(values, COORDINATE_TYPES.index(coordinate_type))
    except (ValueError, OverflowError) as error:
        if coordinate_type.startswith("FLOAT"):  # a number that is too large becomes infinite
            diagnostics = gql.INVALID_VECTOR_COORDINATES
        else:
            diagnostics = gql.OVERFLOW if all(map(math.isfinite, values)) else gql.DEFAULT
        raise argument_error("vector", f"{error}.", diagnostics) from None


def _invalid_vector(
    what: str, diagnostics: gql.Diagnostics = gql.WRONG_ARGUMENT_TYPE
) -> CypherTypeError:
    return CypherTypeError(
        f"Invalid input for function `vector()`: {what}", diagnostics=diagnostics
    )


def _parse_numbers(text: str) -> list[float]:
    """Parse the numbers of a vector from a text such as ``"[1, 2.5, 3e2]"``."""
    inner = text.strip()
    if len(text) > _TEXT_CHARS_MAX or inner[:1] != "[" or inner[-1:] != "]":
        raise _invalid_vector("a string must be numbers in brackets, such as [1, 2.5].")
    try:
        return [_number(part) for part in inner[1:-1].split(",")]
    except ValueError:
        raise _invalid_vector("the string contains an element that is not a number.") from None


def _number(text: str) -> float:
    try:
        return int(text)
    except ValueError:
        return float(text)


# The maximum length of a vector's text: 4,096 numbers of the longest form, with blanks.
_TEXT_CHARS_MAX = 131_072


@FAMILY.add("vector_dimension_count(vector :: VECTOR) :: INTEGER", "The dimension of a vector.")
def dimension_count(value: Any) -> int:
    if type(value) is not NumberVector:
        raise wrong_type("vector_dimension_count", "a Vector", value)
    return len(value)


@FAMILY.add(
    "vector_norm(vector :: VECTOR, metric :: STRING) :: FLOAT",
    "The norm of a vector: EUCLIDEAN or MANHATTAN.",
)
def norm(value: Any, metric: Any) -> float:
    numbers = _checked_numbers("vector_norm", value)
    if metric not in NORMS:
        raise argument_error("vector_norm", f"the metric must be one of {', '.join(NORMS)}.")
    return float(np.abs(numbers).sum() if metric == "MANHATTAN" else np.sqrt(numbers @ numbers))


def _distances(context: Context, arguments: Sequence[Vector], length: int) -> Vector | None:
    metric = arguments[2].data[0] if len(arguments[2]) == 1 else None
    if not isinstance(metric, str) or metric not in _DISTANCES:
        return None
    return by_matrices(_DISTANCES[metric])(context, arguments, length)


@FAMILY.add(
    "vector_distance(a :: VECTOR, b :: VECTOR, metric :: STRING) :: FLOAT",
    "The distance of two vectors: EUCLIDEAN, EUCLIDEAN_SQUARED, MANHATTAN, COSINE, DOT or HAMMING.",
    vector=_distances,
)
def distance(a: Any, b: Any, metric: Any) -> float:
    name = "vector_distance"
    left = _checked_numbers(name, a)
    right = _checked_numbers(name, b)
    if metric not in DISTANCES:
        raise argument_error(name, f"the metric must be one of {', '.join(DISTANCES)}.")
    if len(left) != len(right):
        raise argument_error(
            name, f"the vectors have different dimensions: {len(left)} and {len(right)}."
        )
    with np.errstate(all="ignore"):
        found = float(_DISTANCES[metric](left, right))
    if not np.isfinite(found):
        raise argument_error(
            name, "the distance is not finite, as for the cosine of a zero vector."
        )
    return found


_DISTANCES: dict[str, Callable[[FloatArray, FloatArray], Any]] = {
    "EUCLIDEAN": lambda a, b: np.sqrt(((a - b) ** 2).sum(axis=-1)),
    "EUCLIDEAN_SQUARED": lambda a, b: ((a - b) ** 2).sum(axis=-1),
    "MANHATTAN": lambda a, b: np.abs(a - b).sum(axis=-1),
    "COSINE": lambda a, b: 1 - cosines(a, b),
    "DOT": lambda a, b: -(a * b).sum(axis=-1),
    "HAMMING": lambda a, b: (a != b).sum(axis=-1),
}
