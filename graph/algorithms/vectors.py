"""MAGE's ``node_similarity.cosine`` procedures, which compare nodes by a vector property.

The similarities of all pairs are the product of a matrix with its transpose. It is computed and
streamed in blocks of rows, so a result of any length needs little memory. ``neighbourhoods.py``
compares neighbours.
"""

from collections.abc import Iterator
from typing import Any

import numpy as np

from rayft.graph.algorithms.node_values import Lists, read_values
from rayft.graph.algorithms.projection import FloatArray, node_ids
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.values.cosine import unit_vectors
from rayft.graph.values.references import NodeRef
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# The number of similarities that are computed in one block.
_BLOCK_CELLS = 1 << 20  # tuning only; tests vary it from 1 to 64
_OUTPUTS = (("node1", "node"), ("node2", "node"), ("similarity", "float"))


def vector_procedures() -> tuple[Procedure, ...]:
    """The procedures of vector similarity: one for all pairs of nodes, one for given pairs."""
    nodes = (("src_nodes", "list of node"), ("dst_nodes", "list of node"))
    return (
        Procedure(
            "node_similarity.cosine",
            (("property", "string"),),
            _OUTPUTS,
            compute=_all_pairs,
            description="Cosine similarity of a vector property, for all pairs of nodes",
        ),
        Procedure(
            "node_similarity.cosine_pairwise",
            (("property", "string"), *nodes),
            _OUTPUTS,
            compute=_given_pairs,
            description="Cosine similarity of a vector property, for two lists of nodes in step",
        ),
    )


def _all_pairs(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    (key,) = arguments
    ids = node_ids(call.root, None, call.budget)
    values = call.root.node_property(ids, _name(key))
    ids = ids[~values.null_mask()]
    units = _unit_vectors(call, ids, key)
    step = max(1, _BLOCK_CELLS // max(len(ids), 1))
    call.budget.charge(4 * 8 * _BLOCK_CELLS)
    for start in range(0, len(ids), step):
        call.budget.check()
        scores = units[start : start + step] @ units[start:].T
        # The cells above the diagonal, so that each pair is reported once.
        first, second = np.nonzero(np.arange(len(scores))[:, None] < np.arange(scores.shape[1]))
        if len(first):
            yield _chunk(ids[start + first], ids[start + second], scores[first, second])


def _given_pairs(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    key, *sides = arguments
    lists: list[Any] = [side if type(side) is list else [None] for side in sides]
    if any(type(node) is not NodeRef for side in lists for node in side):
        raise CypherTypeError("node_similarity.cosine_pairwise takes two lists of nodes.")
    if len(lists[0]) != len(lists[1]):
        raise CypherArgumentError(
            "Pairwise similarity needs two lists of nodes of equal length, but their lengths are "
            f"{len(lists[0])} and {len(lists[1])}."
        )
    first, second = (np.array([node.id for node in side], dtype=np.int64) for side in lists)
    units = _unit_vectors(call, np.concatenate((first, second)), _name(key))
    scores = (units[: len(first)] * units[len(first) :]).sum(axis=1)
    yield _chunk(first, second, scores)


def _name(key: Any) -> str:
    if type(key) is not str:
        raise CypherTypeError(f"The name of the property must be a string, not {key!r}.")
    return key


def _unit_vectors(call: Call, ids: IntArray, key: str) -> FloatArray:
    """Read each node's vector into a matrix row, scaled to unit norm. Zero vectors stay zero.

    Raises:
        CypherTypeError: a value is not a list of numbers, or the lists differ in length.
    """
    values = read_values(call.root, ids, key, call.budget)
    if not len(ids):
        return np.empty((0, 0))
    if isinstance(values, Lists) or values.ndim != 2:
        raise CypherTypeError(
            f"`{key}` must be a list of numbers with the same length on all nodes."
        )
    call.budget.charge(16 * values.size)
    return np.nan_to_num(unit_vectors(values.astype(np.float64, copy=False)), copy=False)


def _chunk(first: IntArray, second: IntArray, scores: FloatArray) -> Chunk:
    columns = {
        "node1": Vector(Kind.NODE, first),
        "node2": Vector(Kind.NODE, second),
        "similarity": Vector(Kind.FLOAT, scores),
    }
    return Chunk(columns, len(first))
