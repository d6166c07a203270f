"""Converts rows of generated code to a chunk, for calls of vectorized operators and expressions."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from rayft.graph.values.references import tighten
from rayft.graph.values.vector import Chunk, Kind, Vector


def chunk_of(kinds: Mapping[str, Kind | None], rows: Sequence[tuple[Any, ...]]) -> Chunk:
    """Transpose rows into a chunk. A column whose kind is not None holds entity ids."""
    transposed = zip(*rows, strict=True) if rows else [()] * len(kinds)
    columns = zip(kinds.items(), transposed, strict=True)
    return Chunk({name: _vector(kind, values) for (name, kind), values in columns}, len(rows))


def _vector(kind: Kind | None, values: tuple[Any, ...]) -> Vector:
    if kind is None:
        return tighten(values)
    valid = np.array([value is not None for value in values]) if None in values else None
    return Vector.of(kind, [value or 0 for value in values], valid)
