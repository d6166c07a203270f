"""Defines a *patch*: a sorted list of changed cells that override those in a chunk's arrays.

A patch has one row for each cell: its offset as 16 bits, and then its fields. The rows are a byte
string, which is the same in memory and in a stored directory (``stored/chunk_directories.py``). A
patch never changes, so roots and threads share it freely.

The offsets are repeated as the characters of a string. ``str.find`` locates one faster than a
bisection does, and needs no object for each cell as a dictionary would.

For example, after ``SET n.age = 30`` for the node at offset 7, the chunk of the column ``age``
keeps its shared arrays, and has a patch with the one row ``(7, INTEGER, 30)``. The ``offsets`` of
that patch are the string ``chr(7)``.
"""

from bisect import bisect_left
from collections.abc import Sequence
from functools import cache
from struct import Struct
from typing import Any

import numpy as np
import numpy.typing as npt

from rayft.graph.values.vector import IntArray

Arrays = tuple[npt.NDArray[Any], ...]
Layout = tuple[tuple[Any, Any], ...]  # the dtype and the zero value of each field
Cells = tuple[int, ...]

_STRUCT_CODES = {"b1": "?", "u1": "B", "i4": "i", "i8": "q"}
_OBJECTS_BYTES = 160  # of a patch and its two strings, without their contents


class RowFormat:
    """The binary form of a patch's rows. ``fields`` names the fields that follow the offset."""

    __slots__ = ("cell_bytes", "dtype", "fields", "opaque", "pack", "size", "unpack_cells")

    def __init__(self, layout: Layout) -> None:
        self.fields = [f"f{place}" for place in range(len(layout))]
        dtypes = [np.dtype(dtype) for dtype, _ in layout]
        self.dtype = np.dtype([("offset", "<u2"), *zip(self.fields, dtypes, strict=True)])
        self.size = self.dtype.itemsize
        self.opaque = np.dtype(f"V{self.size}")  # NumPy copies such rows faster
        self.cell_bytes = self.size - 2
        codes = "".join([_STRUCT_CODES[dtype.str[1:]] for dtype in dtypes])
        self.pack = Struct(f"<H{codes}").pack
        self.unpack_cells = Struct(f"<2x{codes}").unpack_from

    def encode(self, offsets: IntArray, cells: Sequence[Any]) -> bytes:
        """Encode rows. ``cells`` has an array or a single value for each field."""
        table = np.empty(len(offsets), self.dtype)
        table["offset"] = offsets
        for field, values in zip(self.fields, cells, strict=True):
            table[field] = values
        return table.tobytes()


@cache
def row_format(layout: Layout) -> RowFormat:
    return RowFormat(layout)


class Patch:
    """The changed cells of one chunk. There is at least one."""

    __slots__ = ("format", "offsets", "rows")

    def __init__(self, format: RowFormat, offsets: str, rows: bytes) -> None:
        self.format = format
        self.offsets = offsets
        self.rows = rows

    @staticmethod
    def of_one(format: RowFormat, offset: int, cells: Cells) -> Patch:
        """Make a patch with a single row."""
        return Patch(format, chr(offset), format.pack(offset, *cells))

    @staticmethod
    def of_rows(format: RowFormat, rows: bytes) -> Patch:
        """Wrap encoded rows whose offsets are ascending and lie within a chunk."""
        offsets = np.frombuffer(rows, format.dtype)["offset"]
        # Decoding 16-bit offsets as UTF-16 gives ``chr(offset)`` for each of them.
        return Patch(format, offsets.tobytes().decode("utf-16-le"), rows)

    @property
    def table(self) -> npt.NDArray[Any]:
        """The rows as a read-only structured array."""
        return np.frombuffer(self.rows, self.format.dtype)

    @property
    def size_bytes(self) -> int:
        """The memory that the patch takes."""
        return _OBJECTS_BYTES + len(self.rows) + 2 * len(self.offsets)

    def cells(self, offset: int) -> Cells:
        """Return the cells at ``offset``, given that ``chr(offset) in self.offsets``."""
        start = self.offsets.index(chr(offset)) * self.format.size
        return self.format.unpack_cells(self.rows, start)

    def has_any(self, offsets: list[int]) -> bool:
        """Whether the patch overrides the cell at any of ``offsets``."""
        return any(map(self.offsets.__contains__, map(chr, offsets)))

    def with_cells(self, offset: int, cells: Cells) -> Patch:
        """Return a patch that has ``cells`` at ``offset``."""
        format = self.format
        offsets = self.offsets
        character = chr(offset)
        # The new row goes between the old rows before ``row`` and those from ``after`` on. So it
        # replaces the row with the same offset, or is inserted if there is none.
        row = offsets.find(character)
        after = row + 1
        if row < 0:
            row = len(offsets) if character > offsets[-1] else bisect_left(offsets, character)
            after = row
            offsets = offsets[:row] + character + offsets[row:]
        rows = self.rows[: row * format.size] + format.pack(offset, *cells)
        return Patch(format, offsets, rows + self.rows[after * format.size :])

    @staticmethod
    def merged(format: RowFormat, older: Patch | None, rows: bytes) -> Patch:
        """Return ``older`` with the encoded ``rows``, whose offsets are distinct, in any order."""
        rows += b"" if older is None else older.rows
        offsets = np.frombuffer(rows, format.dtype)["offset"].copy()
        order = offsets.argsort(kind="stable")
        offsets = offsets.take(order)
        is_repeated = offsets[1:] == offsets[:-1]
        if np.count_nonzero(is_repeated):
            # The first of equal offsets is kept, which is the new one.
            kept = np.concatenate(((True,), ~is_repeated))
            order = order[kept]
            offsets = offsets[kept]
        rows = np.frombuffer(rows, format.opaque).take(order).tobytes()
        return Patch(format, offsets.tobytes().decode("utf-16-le"), rows)

    def write_to(self, arrays: Arrays) -> None:
        """Write the cells into a chunk's arrays, or into the first few of them."""
        table = self.table
        offsets = table["offset"].astype(np.intp)
        for array, field in zip(arrays, self.format.fields, strict=False):
            array[offsets] = table[field]

    def correct(self, offsets: IntArray, cells: Arrays, fields: slice) -> None:
        """Overwrite the patched rows of ``cells`` in place.

        The caller has read ``cells`` from the ``fields`` of a chunk's unpatched arrays, at
        ``offsets``.
        """
        table = self.table
        patched_offsets = table["offset"].astype(np.intp)
        places = patched_offsets.searchsorted(offsets)
        rows = (patched_offsets.take(places, mode="clip") == offsets).nonzero()[0]
        if len(rows):
            patch_rows = table.take(places.take(rows))
            for array, field in zip(cells, self.format.fields[fields], strict=True):
                array[rows] = patch_rows[field]


def differing_offsets(first: Patch | None, second: Patch | None) -> IntArray:
    """Return the sorted offsets of the rows that only one of two patches has."""
    rows: set[tuple[int, ...]] = set()
    for patch in (first, second):
        rows.symmetric_difference_update(() if patch is None else patch.table.tolist())
    return np.array(sorted({row[0] for row in rows}), dtype=np.int64)


def joined_patches(patches: dict[int, Patch], bits: int) -> tuple[IntArray, Arrays]:
    """Return the slots of the cells in ``patches``, and an array for each of their fields.

    ``patches`` has at least one patch, by the number of its chunk. A chunk has ``2 ** bits`` ids.
    """
    format = next(iter(patches.values())).format
    table = np.frombuffer(b"".join([patch.rows for patch in patches.values()]), format.dtype)
    counts = [len(patch.offsets) for patch in patches.values()]
    slots = (np.array(list(patches), dtype=np.int64) << bits).repeat(counts)
    slots += table["offset"]
    return slots, tuple([table[field] for field in format.fields])
