"""The binary format of a projection's parts: a header, and separately compressed arrays.

::

    u32 length, JSON [header, [[name, dtype, shape, stored bytes], ...]], the stored arrays

An array is stored as the first bytes of all its numbers, then the second bytes, and so on, because
the high bytes are mostly equal and compress well together. Each of these runs is a *byte plane*.
NumPy and Zstandard release the interpreter's lock for all of this.
"""

import json
import math
import struct
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import numpy as np
import numpy.typing as npt
import zstandard

from rayft.graph.cypher.runtime.budget import Budget

Array = npt.NDArray[Any]

_LENGTH = struct.Struct("<I")
_LEVEL = 1
# Values are buffered up to this count before compression, since smaller pieces compress badly.
_PIECE_ROWS_MIN = 16_384  # tuning only; tests vary it from 1 to 16


class GrowingArray:
    """A one-dimensional array that is appended to in pieces, and kept compressed."""

    def __init__(self, dtype: str, budget: Budget) -> None:
        self.dtype = np.dtype(dtype)
        self.shape = (0,)
        self._budget = budget
        self._waiting: Array = np.empty(0, dtype)
        self._planes: list[deque[bytes]] = [deque() for _ in range(self.dtype.itemsize)]

    def extend(self, piece: Array) -> None:
        self.shape = (self.shape[0] + len(piece),)
        self._waiting = np.concatenate((self._waiting, piece))
        if len(self._waiting) >= _PIECE_ROWS_MIN:
            self._compress()

    def _compress(self) -> None:
        piece = self._waiting
        self._waiting = self._waiting[:0]
        for held, plane in zip(self._planes, _planes(piece, self.dtype), strict=True):
            held.append(zstandard.compress(plane.data, _LEVEL))
            self._budget.charge(len(held[-1]))

    def stored(self) -> Iterator[bytes]:
        """Yield the array as one Zstandard frame, byte plane by byte plane. This consumes it."""
        if len(self._waiting):
            self._compress()
        size = self.shape[0] * self.dtype.itemsize
        frame = zstandard.ZstdCompressor(level=_LEVEL).compressobj(size)
        for held in self._planes:
            while held:
                self._budget.check()
                self._budget.release(len(held[0]))
                yield frame.compress(zstandard.decompress(held.popleft()))
        yield frame.flush()


def _planes(array: Array, dtype: np.dtype[Any]) -> Array:
    """Return an array's bytes as a matrix, whose row n has the n-th byte of every number."""
    plain = np.ascontiguousarray(array, dtype=dtype).reshape(-1)
    return np.ascontiguousarray(plain.view(np.uint8).reshape(-1, dtype.itemsize).T)


def pack(
    header: Mapping[str, Any], arrays: Mapping[str, Array | GrowingArray], budget: Budget
) -> bytes:
    """Encode a part, and charge its size. ``header`` holds values that JSON can express."""
    stored = []
    listed = []
    for name, array in arrays.items():
        budget.check()
        dtype = array.dtype.newbyteorder("<")
        if isinstance(array, GrowingArray):
            pieces = list(array.stored())
        else:
            with budget.reserving(2 * array.nbytes):
                pieces = [zstandard.compress(_planes(array, dtype).reshape(-1).data, _LEVEL)]
        budget.charge(size := sum(map(len, pieces)))
        stored += pieces
        listed.append([name, dtype.str, array.shape, size])
    text = json.dumps([header, listed]).encode()
    return b"".join([_LENGTH.pack(len(text)), text, *stored])


def _range_of(slices: Iterable[bytes], start: int, size: int) -> list[memoryview]:
    """Views of a range of the concatenated ``slices``."""
    views = []
    for data in slices:
        if start < len(data) and start + size > 0:
            views.append(memoryview(data)[max(start, 0) : start + size])
        start -= len(data)
    return views


class _Concatenated:
    """Reads several buffers as one file, without joining them."""

    def __init__(self, views: Iterable[memoryview]) -> None:
        self._views = deque(views)

    def read(self, size: int) -> bytes:
        if not self._views:
            return b""
        view = self._views.popleft()
        if len(view) > size:
            self._views.appendleft(view[size:])
        return view[:size].tobytes()


def _stream(stored: list[memoryview]) -> zstandard.ZstdDecompressionReader:
    source: Any = stored[0] if len(stored) == 1 else _Concatenated(stored)
    return zstandard.ZstdDecompressor().stream_reader(source)


class ProjectionPart:
    """An encoded part of a projection, in slices. Its arrays are decompressed only on demand."""

    __slots__ = ("_arrays", "header")

    def __init__(self, *slices: bytes) -> None:
        (length,) = _LENGTH.unpack_from(slices[0])
        header, listed = json.loads(b"".join(_range_of(slices, _LENGTH.size, length)))
        position = _LENGTH.size + length
        self.header: dict[str, Any] = header
        self._arrays: dict[str, tuple[np.dtype[Any], list[int], list[memoryview]]] = {}
        for name, dtype, shape, size in listed:
            self._arrays[name] = np.dtype(dtype), shape, _range_of(slices, position, size)
            position += size

    def __contains__(self, name: str) -> bool:
        return name in self._arrays

    def shape(self, name: str) -> tuple[int, ...]:
        """The shape of an array, without unpacking it."""
        return tuple(self._arrays[name][1])

    def pages(self, name: str, rows: int) -> Iterator[Array]:
        """Unpack a one-dimensional array, ``rows`` numbers at a time.

        The n-th bytes of all numbers are stored together, so each n has its own stream reader.
        """
        dtype, (count,), stored = self._arrays[name]
        readers = [_stream(stored) for _ in range(dtype.itemsize)]
        for plane, reader in enumerate(readers):
            reader.seek(plane * count)
        for start in range(0, count, rows):
            planes = [np.frombuffer(r.read(min(rows, count - start)), np.uint8) for r in readers]
            yield np.stack(planes, axis=1).view(dtype).reshape(-1)

    def array(self, name: str, budget: Budget) -> Array:
        """Unpack an array, and charge its size."""
        dtype, shape, stored = self._arrays[name]
        size = math.prod(shape) * dtype.itemsize
        budget.check()
        budget.charge(size)
        with budget.reserving(size):
            planes = np.frombuffer(_stream(stored).read(size), np.uint8)
            plain = np.ascontiguousarray(planes.reshape(dtype.itemsize, -1).T)
        return plain.reshape(-1).view(dtype).reshape(shape)
