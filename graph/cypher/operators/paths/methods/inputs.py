"""Batches the input rows of a path algorithm, and groups those that can share one graph pass.

The operators of this folder (``base.py``) read a subgraph once for each group of rows.
"""

from collections.abc import Iterable, Iterator

import numpy as np

from rayft.graph.cypher.operators.base import Execution, concat_chunks, entity_ids, pick
from rayft.graph.cypher.runtime.budget import chunk_bytes
from rayft.graph.storage.base.distinct import numbered
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

# Gathered rows take up to this fraction of the memory that is left.
_MEMORY_SHARE = 1 / 32


def gathered(chunks: Iterator[Chunk], execution: Execution) -> Iterator[Chunk]:
    """Merge input chunks into larger ones, unless a LIMIT may need only the first rows.

    A chunk with lists or maps flushes the buffer at once, because their size is not known.
    """
    waiting: list[Chunk] = []
    size_bytes = 0
    for chunk in chunks:
        execution.budget.check()
        waiting.append(chunk)
        size_bytes += chunk_bytes(chunk)
        is_light = all(map(_is_light, chunk.columns.values()))
        if (
            execution.soon
            or not is_light
            or size_bytes > _MEMORY_SHARE * execution.budget.left_bytes
        ):
            yield concat_chunks(waiting)
            waiting = []
            size_bytes = 0
    if waiting:
        yield concat_chunks(waiting)


def _is_light(vector: Vector) -> bool:
    """Whether a column's size is known to be small: it has numbers, ids or only empty lists."""
    return vector.typed or (isinstance(vector, ListVector) and not vector.sizes.any())


def rows_with_nodes(execution: Execution, chunk: Chunk, names: Iterable[str]) -> Chunk:
    """Keep the rows whose columns ``names`` hold existing nodes, and convert those to ids."""
    usable = np.ones(chunk.length, dtype=np.bool_)
    columns = {}
    for name in names:
        ids, valid = entity_ids(chunk.columns[name], Kind.NODE)
        usable &= True if valid is None else valid
        usable[usable.nonzero()] = execution.context.root.nodes_alive(ids[usable])
        columns[name] = Vector(Kind.NODE, ids)
    chunk = chunk.with_columns(columns)
    return chunk if usable.all() else pick(chunk, usable.nonzero()[0], {})


def groups_of(chunk: Chunk, names: Iterable[str]) -> IntArray:
    """Group the rows by the columns ``names``, and return each row's group number, from 0.

    Rows with equal lists or maps may get different numbers. The numbers follow the order in which
    the groups first appear, so that results keep the order of the input.
    """
    groups = np.zeros(chunk.length, dtype=np.int64)
    if chunk.length > 1:
        for name in sorted({*names}):
            vector = chunk.columns[name]
            identities = _identities(vector)
            is_null = vector.null_mask()
            if not is_null.any() and (identities == identities[0]).all():
                continue
            codes = np.where(is_null, 0, 1 + numbered(identities)[1])
            _, groups = numbered(groups * (chunk.length + 1) + codes)
    if chunk.length == 1 or (groups[1:] >= groups[:-1]).all():
        return groups
    # Renumber the groups in the order of their first rows.
    _, firsts = np.unique(groups, return_index=True)
    return numbered(firsts.take(groups))[1]


def _identities(vector: Vector) -> IntArray:
    """An integer for each row, which is equal only for identical values."""
    if vector.typed:
        data = vector.data
        return data.view(np.int64) if vector.kind is Kind.FLOAT else data.astype(np.int64)
    if isinstance(vector, ListVector):
        numbers = vector.numbers if type(vector) is ListVector else np.arange(len(vector))
        return np.where(vector.sizes > 0, numbers, -1)
    values = vector.data.tolist()
    known = dict[object, int]()
    keys = [value if type(value) is str else id(value) for value in values]
    return np.array([known.setdefault(key, len(known)) for key in keys], dtype=np.int64)
