"""The functions ``gds.similarity.*``, which compare two lists of numbers.

They follow the page "Similarity functions" of the manual of Neo4j's GDS. Jaccard and overlap leave
out nulls, and give 0 if an argument is null. The others read a null element as 0, give null if an
argument is null, and need two lists of one length. A vector counts as the list of its numbers.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from rayft.graph.cypher.functions.definition import Family, argument_error, expect_list
from rayft.graph.cypher.functions.vectors import FloatArray, by_matrices, check_numbers
from rayft.graph.values.cosine import cosines
from rayft.graph.values.number_vectors import NumberVector

_LISTS = "(vector1 :: LIST<INTEGER | FLOAT>, vector2 :: LIST<INTEGER | FLOAT>) :: FLOAT"

FAMILY = Family("Similarity")


def _numbers(name: str, value: Any) -> Sequence[Any]:
    """Return a list's or vector's elements, after checking that each is a number or null."""
    function = f"gds.similarity.{name}"
    items = (
        value.numbers().tolist() if type(value) is NumberVector else expect_list(function, value)
    )
    check_numbers(function, items, type(None))
    return items


def _value_counts(name: str, value: Any) -> Counter[float]:
    return Counter([item for item in _numbers(name, value) if item is not None])


def _float_pair(name: str, *values: Any) -> list[list[float]]:
    """Convert two arguments to lists of floats, with 0 for null, and check their lengths."""
    first, second = ([float(item or 0) for item in _numbers(name, value)] for value in values)
    if len(first) != len(second) or not first:
        raise argument_error(
            f"gds.similarity.{name}",
            "the lists must be equally long and not empty, but have"
            f" {len(first)} and {len(second)} elements.",
        )
    return [first, second]


def _scale(rows: FloatArray) -> FloatArray:
    """A power of two for each row, which scales it so that no square overflows or underflows."""
    scale: FloatArray = np.ldexp(0.5, np.frexp(np.abs(rows).max(axis=-1, keepdims=True))[1])
    return scale


def _cosines(a: FloatArray, b: FloatArray) -> FloatArray:
    """The cosine of each row, or NaN if a vector is all zeros or not finite."""
    return cosines(a / _scale(a), b / _scale(b))


def _distances(a: FloatArray, b: FloatArray) -> FloatArray:
    difference = a - b
    scale = _scale(difference)
    found: FloatArray = np.sqrt(((difference / scale) ** 2).sum(axis=-1)) * scale[..., 0]
    return found


def _euclidean_similarities(a: FloatArray, b: FloatArray) -> FloatArray:
    return 1 / (1 + _distances(a, b))


def _measure_pair(measure: Callable[..., FloatArray], vectors: list[list[float]]) -> float:
    with np.errstate(all="ignore"):
        return float(measure(*map(np.array, vectors)))


@FAMILY.add(
    f"gds.similarity.jaccard{_LISTS}",
    "The size of the intersection of two lists, divided by the size of their union.",
    nulls=True,
)
def jaccard(a: Any, b: Any) -> float:
    """Intersection over union. A repeated value counts each time; two empty lists give 1."""
    if a is None or b is None:
        return 0.0
    first = _value_counts("jaccard", a)
    second = _value_counts("jaccard", b)
    shared = sum([min(first[item], second[item]) for item in first.keys() & second.keys()])
    union = first.total() + second.total() - shared
    return shared / union if union else 1.0


@FAMILY.add(
    f"gds.similarity.overlap{_LISTS}",
    "The number of values that two lists share, divided by the length of the shorter list.",
    nulls=True,
)
def overlap(a: Any, b: Any) -> float:
    """Divide the number of distinct shared values by the shorter list's length; 0 if empty."""
    if a is None or b is None:
        return 0.0
    first = _value_counts("overlap", a)
    second = _value_counts("overlap", b)
    return len(first.keys() & second.keys()) / max(min(first.total(), second.total()), 1)


@FAMILY.add(
    f"gds.similarity.cosine{_LISTS}",
    "The cosine of the angle between two vectors, from -1 to 1.",
    vector=by_matrices(_cosines),
)
def cosine(a: Any, b: Any) -> float:
    """The cosine of the angle; NaN if a list is all zeros."""
    return _measure_pair(_cosines, _float_pair("cosine", a, b))


@FAMILY.add(
    f"gds.similarity.pearson{_LISTS}", "The Pearson correlation of two vectors, from -1 to 1."
)
def pearson(a: Any, b: Any) -> float:
    """The correlation coefficient; 0 if a list is constant."""
    vectors = _float_pair("pearson", a, b)
    if any(len(set(vector)) == 1 for vector in vectors):
        return 0.0
    means = [sum(vector) / len(vector) for vector in vectors]
    centred = [[item - mean for item in each] for each, mean in zip(vectors, means, strict=True)]
    return _measure_pair(_cosines, centred)


@FAMILY.add(
    f"gds.similarity.euclideanDistance{_LISTS}",
    "The Euclidean distance between two vectors.",
    vector=by_matrices(_distances),
)
def euclidean_distance(a: Any, b: Any) -> float:
    """The root of the sum of the squared differences."""
    return _measure_pair(_distances, _float_pair("euclideanDistance", a, b))


@FAMILY.add(
    f"gds.similarity.euclidean{_LISTS}",
    "One divided by one plus the Euclidean distance between two vectors.",
    vector=by_matrices(_euclidean_similarities),
)
def euclidean(a: Any, b: Any) -> float:
    """1 / (1 + distance). ``vector.similarity.euclidean`` squares the distance; this does not."""
    return _measure_pair(_euclidean_similarities, _float_pair("euclidean", a, b))
