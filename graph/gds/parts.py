"""The bytes of one part of a projection: a header, and arrays that are compressed one by one.

::

    u32 length, JSON [header, [[name, dtype, shape, stored bytes], ...]], the stored arrays

An array is stored as the first bytes of all its numbers, then the second bytes, and so on, because
Zstandard then finds the high bytes, which are mostly equal. NumPy and Zstandard release the
interpreter's lock for all of this.
"""

from __future__ import annotations

import json
import math
import struct
from collections.abc import Mapping
from typing import Any

import numpy as np
import numpy.typing as npt
import zstandard

from rayft.graph.cypher.runtime.budget import Budget

__all__ = ["Array", "Part", "pack"]

Array = npt.NDArray[Any]

_LENGTH = struct.Struct("<I")
_LEVEL = 1


def pack(header: Mapping[str, Any], arrays: Mapping[str, Array], budget: Budget) -> bytes:
    """Encode a part, and charge its size. ``header`` holds values that JSON can express."""
    stored, listed = [], []
    for name, array in arrays.items():
        budget.check()
        plain = np.ascontiguousarray(array, dtype=array.dtype.newbyteorder("<")).reshape(-1)
        with budget.reserving(2 * plain.nbytes):
            planes = np.ascontiguousarray(plain.view(np.uint8).reshape(-1, plain.itemsize).T)
            data = zstandard.ZstdCompressor(level=_LEVEL).compress(planes.reshape(-1).data)
        budget.charge(len(data))
        stored.append(data)
        listed.append([name, plain.dtype.str, array.shape, len(data)])
    text = json.dumps([header, listed]).encode()
    return b"".join([_LENGTH.pack(len(text)), text, *stored])


class Part:
    """A part whose header is read, and whose arrays are unpacked on demand."""

    __slots__ = ("_arrays", "header")

    def __init__(self, data: bytes) -> None:
        position = _LENGTH.size + _LENGTH.unpack_from(data)[0]
        header, listed = json.loads(data[_LENGTH.size : position])
        self.header: dict[str, Any] = header
        self._arrays: dict[str, tuple[np.dtype[Any], list[int], memoryview]] = {}
        for name, dtype, shape, size in listed:
            stored = memoryview(data)[position : position + size]
            self._arrays[name] = np.dtype(dtype), shape, stored
            position += size

    def __contains__(self, name: str) -> bool:
        return name in self._arrays

    def shape(self, name: str) -> tuple[int, ...]:
        """The shape of an array, without unpacking it."""
        return tuple(self._arrays[name][1])

    def array(self, name: str, budget: Budget) -> Array:
        """Unpack an array, and charge its size."""
        dtype, shape, stored = self._arrays[name]
        size = math.prod(shape) * dtype.itemsize
        budget.check()
        budget.charge(size)
        with budget.reserving(size):
            planes = np.frombuffer(zstandard.ZstdDecompressor().decompress(stored), np.uint8)
            plain = np.ascontiguousarray(planes.reshape(dtype.itemsize, -1).T)
        return plain.reshape(-1).view(dtype).reshape(shape)
