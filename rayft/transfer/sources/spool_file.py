"""``SpoolFile``: the temporary file in which an import caches what it has read.

An import passes over its input several times. ``kept`` stores the parsed blocks or batches during
the first pass, and replays them afterwards, so that each source is parsed only once.

A *block* is some rows of a table, and a *batch* is some nodes or relationships, both by columns.
Either is stored as the buffers of its columns, followed by JSON that says where they lie. Typed
columns have the encoding of write sets. Compression would add a tenth to the time of an import.
"""

import json
import secrets
import struct
import threading
import weakref
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import fields
from decimal import Decimal
from functools import partial
from itertools import islice
from tempfile import SpooledTemporaryFile
from typing import Any, Final

import numpy as np

from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.errors import GraphError
from rayft.graph.storage.write_set_codec import ByteReader, write_vector
from rayft.graph.values.arrow_texts import from_buffers
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.vector import Kind, Vector
from rayft.transfer.entities import FileProblem, Origin, Skipped
from rayft.transfer.entity_batches import Batch, BatchTable, Keys, Matching, NodeIdentity
from rayft.transfer.sources.spool_directory import spool_directory
from rayft.transfer.tables.csv_blocks import TableBlock

_MEMORY_BYTES: Final = 16 * 2**20  # a spool up to this size needs no disk
_TAG: Final = secrets.token_hex(8)  # the key of an object that stands for a value that JSON lacks
_RECORDS: Final = (TableBlock, Batch, BatchTable, Keys, NodeIdentity, Skipped, Origin)


class SpoolFile:
    """A temporary file without a name, which no other account can read and no kill leaves."""

    def __init__(self) -> None:
        self._file = SpooledTemporaryFile(  # noqa: SIM115
            _MEMORY_BYTES, prefix="rayft-import-", dir=spool_directory()
        )
        self._lock = threading.Lock()
        # For each key, each item's byte range in the file, and the length of its final JSON part.
        self._kept: dict[object, list[tuple[range, int]]] = {}
        self._close = weakref.finalize(self, self._file.close)

    def close(self) -> None:
        with suppress(OSError):  # a full disk has been reported
            self._close()

    def add(self, data: Any) -> range:
        """Append bytes, and return their place. Raises ``FileProblem`` if the disk is full."""
        try:
            with self._lock:
                start = self._file.seek(0, 2)
                self._file.write(data)
                self._file.flush()
        except OSError as error:
            self.close()
            raise FileProblem(
                f"the rows cannot be kept in a temporary file: {error}. The variable TMPDIR names "
                "its directory: choose one with more room"
            ) from None
        return range(start, start + len(data))

    def get(self, place: range) -> bytes:
        with self._lock:
            self._file.seek(place.start)
            return self._file.read(len(place))

    def kept[T](self, key: object, items: Iterator[T]) -> Iterator[T]:
        """Yield ``items``, or their copies if an earlier call with ``key`` has yielded them all."""
        if key in self._kept:
            yield from (self._load(*place) for place in self._kept[key])
            return
        places = []
        is_whole = True  # whether all items so far could be stored
        for item in items:
            try:
                places += [self._store(item)] if is_whole else []
            except GraphError, RecursionError, struct.error:  # a bad value has no encoding
                is_whole = False
            yield item
        if is_whole:
            self._kept[key] = places

    def _store(self, item: Any) -> tuple[range, int]:
        """Append an item. Returns its byte range, and the length of the JSON at its end."""
        data = bytearray()
        text = json.dumps(item, default=lambda value: {_TAG: _packed(data, value)}).encode()
        data += text
        return self.add(data), len(text)

    def _load(self, place: range, text_bytes: int) -> Any:
        data = self.get(place)
        return json.loads(data[-text_bytes:], object_hook=partial(_unpacked, data))


def _packed(data: bytearray, value: Any) -> list[Any]:
    """Describe a value by its kind and its parts, and append its buffers to ``data``.

    ``json.dumps`` calls this for each value that JSON lacks, and again for such values among the
    returned parts. ``_unpacked`` has the inverse of each case.
    """
    start = len(data)
    match value:
        case np.ndarray() if value.dtype == np.int64:  # a vector has only the bytes that it needs
            return ["integers", Vector(Kind.INT, value)]
        case np.ndarray():
            data += value.tobytes()
            return ["array", value.shape, value.dtype.str, start]
        case TextCells():
            return ["texts", np.diff(value.buffers[0]), value.buffers[1], value.nulls, value.quoted]
        case TypedCells():
            return ["cells", value.vector]
        case FloatLists():
            return ["matrix", value.matrix, ~value.null_mask()]
        case ListVector():
            return ["lists", value.sizes, value.elements(), ~value.null_mask()]
        case Vector():
            write_vector(data, value)
            return ["vector", len(value), start, len(data)]
        case bytes():
            return ["bytes", np.frombuffer(value, np.uint8)]
        case Decimal():
            return ["decimal", str(value)]
        case Matching():
            return ["matching", value.name]
    # Any other value is one of the dataclasses in ``_RECORDS``.
    members = {one.name: getattr(value, one.name) for one in fields(value)}
    if maps := members.get("maps"):  # JSON would take a point or a duration for a list
        values = Vector.objects([one for row in maps for one in row.values()])
        members["maps"] = {_TAG: ["maps", list(map(list, maps)), values]}
    # JSON turns tuples into lists, so name the fields that must be turned back.
    tuples = [name for name, member in members.items() if type(member) is tuple]
    return ["record", _RECORDS.index(type(value)), members, tuples]


def _unpacked(data: bytes, found: dict[str, Any]) -> Any:
    """Rebuild a value that ``_packed`` has described. Other JSON objects stay as they are."""
    match found.get(_TAG):
        case ["array", shape, dtype, start]:
            return np.ndarray(shape, dtype, data, start).copy()
        case ["integers", vector]:
            return vector.data
        case ["texts", sizes, utf8, nulls, quoted]:
            cells = TextCells(from_buffers(np.append(0, sizes.cumsum()), utf8))
            return TextCells(cells.with_nulls(nulls).array, quoted)
        case ["cells", vector]:
            return TypedCells(vector)
        case ["matrix", matrix, present]:
            return FloatLists(matrix, present)
        case ["lists", sizes, elements, present]:
            return ListVector.of_elements(sizes, elements, None if present.all() else present)
        case ["vector", count, start, stop]:
            return ByteReader(data, start, stop).vector(count)
        case ["bytes", array]:
            return array.tobytes()
        case ["decimal", text]:
            return Decimal(text)
        case ["matching", name]:
            return Matching[name]
        case ["maps", names, vector]:
            values = iter(vector.to_list())
            return [dict(zip(row, islice(values, len(row)), strict=True)) for row in names]
        case ["record", kind, members, tuples]:
            return _RECORDS[kind](**members | {name: tuple(members[name]) for name in tuples})
    return found
