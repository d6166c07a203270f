"""Node embeddings by FastRP (Chen, Sultan, Tian, Chen and Skiena 2019), with the options of GDS.

Each node begins with a very sparse random vector. An iteration replaces each vector by the mean of
the vectors of the node's neighbours, which is one product of a sparse and a dense matrix. The
embedding is a weighted sum of these vectors, each scaled to length 1.

A node's random vector is a hash of the seed and the node's id. So it stays the same when other
nodes come and go, and embeddings of two versions of a graph can be compared.
"""

from collections.abc import Collection, Iterator
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.algorithms import node_values
from rayft.graph.algorithms.projection import Columns, Graph, Options
from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CypherArgumentError
from rayft.graph.values.vector import IntArray

Matrix = npt.NDArray[np.float32]

# The matrix cells that are processed between two budget checks. A block fits the processor's cache.
_BLOCK_CELLS = 1 << 18
# One sixth of the 16-bit range. A random number in the lowest sixth becomes 1, one in the highest
# sixth -1, and any other 0 (Achlioptas 2003).
_SIXTH = 2**16 // 6
_GOLDEN = np.uint64(0x9E3779B97F4A7C15)


def working_bytes(graph: Graph, options: Options) -> int:
    """Estimate FastRP's memory: the embeddings, two iterations' vectors, and the graph matrix."""
    return (12 * int(options["dimension"] or 0) + 48) * graph.count + 48 * len(graph.sources)


def fast_rp(graph: Graph, options: Options, budget: Budget, wanted: Collection[str]) -> Columns:
    """Compute an embedding of ``dimension`` numbers for each node.

    Raises:
        CypherArgumentError: the options contradict each other, or the numbers are too large.
        CypherTypeError: a feature is neither a number nor a list of numbers.
    """
    weights = list(options["iteration_weights"])
    if options["dimension"] is None:
        raise CypherArgumentError("FastRP needs the option `embeddingDimension`, for example 128.")
    if not weights and not options["self_influence"]:
        raise CypherArgumentError("FastRP needs `iterationWeights`, or a `nodeSelfInfluence`.")
    if options["property_ratio"] and not options["features"]:
        raise CypherArgumentError("A `propertyRatio` above 0 needs `featureProperties`.")
    while weights and not weights[-1]:
        weights.pop()
    budget.charge(working_bytes(graph, options))
    matrix = graph.matrix(options["direction"])
    degrees = np.diff(matrix.indptr)
    with np.errstate(over="ignore", invalid="ignore"):
        # Normalise each row, so that a product with the matrix is a weighted mean of neighbours.
        totals = np.repeat(_row_sums(matrix), degrees)
        matrix.data = (matrix.data / np.where(totals > 0, totals, 1)).astype(np.float32)
        vectors = _initial_vectors(graph, degrees, options, budget)
        embedding = np.zeros_like(vectors)
        following = np.empty_like(vectors)
        for rows in _blocks(vectors, budget):
            _add_unit_vectors(embedding[rows], vectors[rows], options["self_influence"])
        for done, weight in enumerate(weights):
            for rows in _blocks(vectors, budget):
                budget.progress = (done + rows.start / graph.count) / len(weights)
                following[rows] = matrix[rows] @ vectors
                _add_unit_vectors(embedding[rows], following[rows], weight)
            vectors, following = following, vectors
    if not all(np.isfinite(embedding[rows]).all() for rows in _blocks(embedding, budget)):
        raise CypherArgumentError(
            "The embeddings do not fit 32-bit floats. Use smaller features, `iterationWeights` or"
            " `normalizationStrength`."
        )
    return {"node": graph.ids, "embedding": embedding}


def _row_sums(matrix: Any) -> Any:
    """Sum the absolute weights of each row, without merging parallel relationships first."""
    rows = np.repeat(np.arange(matrix.shape[0]), np.diff(matrix.indptr))
    return np.bincount(rows, weights=np.abs(matrix.data), minlength=matrix.shape[0])


def _blocks(vectors: Matrix, budget: Budget) -> Iterator[slice]:
    step = max(1, _BLOCK_CELLS // vectors.shape[1])
    for start in range(0, len(vectors), step):
        budget.check()
        yield slice(start, min(start + step, len(vectors)))


def _add_unit_vectors(sums: Matrix, vectors: Matrix, weight: float) -> None:
    """Scale each row of ``vectors`` to the length ``weight``, and add it to ``sums`` in place."""
    if weight:
        lengths = np.sqrt(np.einsum("ij,ij->i", vectors, vectors, dtype=np.float64))
        factors = np.divide(weight, lengths, out=np.zeros(len(lengths)), where=lengths > 0)
        sums += vectors * factors.astype(np.float32)[:, None]


def _initial_vectors(graph: Graph, degrees: Any, options: Options, budget: Budget) -> Matrix:
    """Build random vectors scaled by degree. Their last dimensions project the features."""
    dimension = options["dimension"]
    seed = options["seed"]
    random_width = dimension - int(dimension * options["property_ratio"])
    scales = (np.maximum(degrees, 1) ** float(options["normalization"])).astype(np.float32)
    vectors = np.zeros((graph.count, dimension), dtype=np.float32)
    for rows in _blocks(vectors, budget):
        signs = _random_signs(graph.ids[rows], random_width, seed)
        row_scales = scales[rows, None]
        random_part = vectors[rows, :random_width]
        np.multiply(signs, row_scales, out=random_part)
    used = 0
    for name, values in options["features"] or ():
        features = node_values.as_matrix(name, values, budget)
        # Each feature dimension gets its own random vector, from a negative id that no node has.
        ids = -1 - used - np.arange(features.shape[1])
        used += len(ids)
        budget.charge(16 * len(ids) * (dimension - random_width))
        signs = _random_signs(ids, dimension - random_width, seed).astype(features.dtype)
        for rows in _blocks(vectors, budget):
            vectors[rows, random_width:] += features[rows] @ signs
    return vectors


def _random_signs(ids: IntArray, width: int, seed: int) -> npt.NDArray[np.int8]:
    """For each id, ``width`` numbers of which a sixth are 1, a sixth -1, and the others 0."""
    keys = _mixed(_mixed(np.array([seed % 2**64], dtype=np.uint64)) + ids.astype(np.uint64))
    # Each 64-bit hash yields four 16-bit random numbers.
    counters = np.arange(1, (width + 3) // 4 + 1, dtype=np.uint64) * _GOLDEN
    numbers = _mixed(keys[:, None] + counters).astype("<u8", copy=False).view("<u2")[:, :width]
    signs: npt.NDArray[np.int8] = (numbers < _SIXTH).view(np.int8)
    signs -= (numbers >= 2**16 - _SIXTH).view(np.int8)
    return signs


def _mixed(keys: npt.NDArray[np.uint64]) -> npt.NDArray[np.uint64]:
    """The output function of SplitMix64 (Steele, Lea and Flood 2014)."""
    keys = (keys ^ (keys >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
    keys = (keys ^ (keys >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return keys ^ (keys >> np.uint64(31))
