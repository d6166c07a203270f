"""Decodes a parameter that is a list of rows with embeddings, without an object for each number.

Any client may send such a parameter, since its bytes are ordinary PackStream. The result is one
nested vector, whose embeddings are arrays like those in the store.
"""

from array import array
from typing import Any

import numpy as np

from rayft.bolt.hydration import parameter_hook
from rayft.bolt.packstream import unpack
from rayft.bolt.records import decode_parameters
from rayft.bolt.versions import Dialect
from rayft.graph.values.nested.base import NESTED_ROWS_MIN
from rayft.graph.values.nested.lists import ListVector, object_lists
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import tighten
from rayft.graph.values.vector import Vector


def decode_with_rows(raw: bytes, dialect: Dialect, name: str) -> dict[str, Any]:
    """Like ``decode_parameters``, but decode a list of rows with embeddings into columns.

    If the parameter ``name`` is such a list, it becomes a ``ListVector`` with that one list.
    """
    embeddings: list[array[float]] = []

    def read_floats(start: int, count: int) -> array[float]:
        numbers = np.ndarray((count,), ">f8", raw, start + 1, (9,))
        embeddings.append(array("d", numbers.astype(np.float64).tobytes()))
        return embeddings[-1]

    found, end = unpack(raw, hook=parameter_hook(dialect), read_floats=read_floats)
    if type(found) is dict and end == len(raw):
        if not embeddings:
            return found
        if (rows := _row_vector(found.get(name), len(embeddings))) is not None:
            return {**found, name: ListVector.of_elements(np.array([len(rows)]), rows)}
    del found, embeddings[:]
    return decode_parameters(raw, dialect)


def _row_vector(rows: object, array_count: int) -> MapVector | None:
    """Convert a list of maps with the same keys to columns, or return None.

    The parameters contain ``array_count`` embeddings as arrays. The conversion succeeds only if all
    of them end up in columns of lists.
    """
    if type(rows) is not list or len(rows) < NESTED_ROWS_MIN or set(map(type, rows)) != {dict}:
        return None
    keys = tuple(rows[0])
    if any(tuple(row) != keys for row in rows):
        return None
    columns: list[Vector] = []
    for cells in zip(*map(dict.values, rows), strict=True):
        column = tighten(cells)
        own_count = [*map(type, cells)].count(array)
        if own_count and (lists := object_lists(column.data)) is not None:
            column = lists
            array_count = array_count - own_count
        columns.append(column)
    return None if array_count else MapVector(columns, keys)
