"""Estimates the memory of chunks, and serializes them for temporary files.

A column keeps its layout: numbers are written as arrays, stored strings as dictionary codes, and
dates, lists and maps as their component vectors. Only the statement that wrote the bytes reads
them. So the bytes may refer to objects that stay in memory, which are *pinned*: dictionaries of
strings, time zones, large values that many rows share, and the few values that cannot be
serialized, such as virtual nodes.

``ColumnCodec`` has two halves. ``weigh`` estimates memory, and pins large shared values as a side
effect. ``encode`` and ``decode`` convert a chunk to bytes and back. A column is encoded as a list
that begins with the name of its layout, such as ``["numbers", kind, data, valid]``.
"""

from contextlib import suppress
from itertools import islice
from operator import length_hint
from sys import getsizeof
from typing import Any
from weakref import WeakKeyDictionary

import numpy as np
import numpy.typing as npt
from msgspec import msgpack

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE
from rayft.graph.cypher.runtime.morsel_codec import pack_value, unpack_value
from rayft.graph.errors import GraphError
from rayft.graph.storage.cells.heap_texts import HeapTexts
from rayft.graph.values.arrays import distinct_objects
from rayft.graph.values.nested.lazy_lists import LazyLists
from rayft.graph.values.nested.list_tables import FlatLists, ListTable
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import StructVector
from rayft.graph.values.references import PathRef, Work, objects
from rayft.graph.values.sizes import own_bytes
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.text_vector import TextVector
from rayft.graph.values.vector import Chunk, Kind, Vector

# Estimated sizes: the overhead of a vector, the overhead of a string, and one list element. An
# element becomes a Python object when lists from different tables are combined.
_VECTOR_BYTES = 200
_STRING_BYTES = 64
_ELEMENT_BYTES = 32
# Sizes of objects are estimated from a sample. These limit its rows, the elements of each list, the
# values of each map, and the nesting depth.
_SAMPLED_ROWS, _SAMPLED_MEMBERS, _SAMPLED_KEYS, _SAMPLED_LEVELS = 8, 3, 16, 4
# A ``ListTable`` that many rows share stays in memory instead of being written to the file. It
# counts as shared once its average list has occurred in this many chunks. A table with a long
# list also counts as shared if a single chunk has this many rows per list.
_SHARING_ROWS = 8
# Pinned shared values may use 1 / ``_PINNED_DIVISOR`` of the remaining memory.
_PINNED_DIVISOR = 4
# Extension types of MessagePack, beside those of ``morsel_codec.py``.
_PINNED = 64
_TEXT = 65
_NUMBERS = frozenset((type(None), bool, int, float))


def is_stored_text(vector: Vector) -> bool:
    """Whether a vector of strings is encoded with one of the graph's own string dictionaries."""
    return isinstance(vector, TextVector) and isinstance(vector.dictionary, HeapTexts)


class ColumnCodec:
    """Estimates the size of one operator's chunks, and serializes them.

    Objects that it keeps in memory instead (*pins*) are charged to the budget.
    """

    __slots__ = ("_budget", "_numbers", "_pinned", "_weighed", "pinned_bytes")

    def __init__(self, budget: Budget) -> None:
        self._budget = budget
        self._pinned: list[Any] = []
        # Maps the key of each pinned object, often its ``id``, to its index in ``_pinned``.
        self._numbers: dict[object, int] = {}
        # For each ``ListTable``, the number of its lists that a chunk uses, summed over all chunks.
        self._weighed: WeakKeyDictionary[ListTable, int] | None = None
        self.pinned_bytes = 0

    def close(self) -> None:
        self._budget.release(self.pinned_bytes)
        self._pinned = []
        self._numbers = {}
        self.pinned_bytes = 0

    def _pin(self, key: object, value: Any, size_bytes: int = 0) -> int:
        """Keep ``value`` in memory under ``key``, and return the number that refers to it."""
        if key not in self._numbers:
            self._budget.keep(size_bytes)
            self.pinned_bytes += size_bytes
            self._numbers[key] = len(self._pinned)
            self._pinned.append(value)
        return self._numbers[key]

    def _share(self, value: Any, size_bytes: int) -> bool:
        """Keep a value that many rows share in memory, if it fits. Return whether it does."""
        if fits := _PINNED_DIVISOR * (self.pinned_bytes + size_bytes) <= self._budget.left_bytes:
            self._pin(id(value), value, size_bytes)
        return fits

    # ----------------------------------------------------------------- weights

    def weigh(self, chunk: Chunk) -> int:
        """Estimate a chunk's memory, including strings and lists but not the pinned objects."""
        return sum([_VECTOR_BYTES + self.vector_bytes(v) for v in chunk.columns.values()])

    def vector_bytes(self, vector: Vector) -> int:
        """Like ``weigh``, for one column."""
        rows = len(vector)
        if vector.typed or not rows:
            return vector.data.nbytes
        if isinstance(vector, TextVector):
            is_coded = is_stored_text(vector) and not vector.is_decoded
            return rows * (8 if is_coded else self.mean_bytes(vector))
        if isinstance(vector, TemporalVector):
            return vector.cells.nbytes
        if isinstance(vector, StructVector):
            return sum(map(self.vector_bytes, vector.fields))
        if isinstance(vector, ListVector):
            return 16 * rows + self._lists_bytes(vector)
        if rows <= _SAMPLED_ROWS:
            return self._values_bytes(vector.data.tolist())
        lengths = np.fromiter(map(length_hint, vector.data.tolist()), np.int64, rows)
        is_large = lengths > LARGE_VALUE
        size = self._values_bytes(vector.data[is_large].tolist())
        if vector.kind is Kind.STRING:
            return size + _STRING_BYTES * rows + int(lengths[~is_large].sum())
        small = vector.take(~is_large)
        # Several rows may refer to the same large object, so count each object only once.
        if (value_bytes := self.mean_bytes(small)) > _VECTOR_BYTES:
            small = Vector(small.kind, distinct_objects(small.data)[0])
            value_bytes = self.mean_bytes(small)
        return size + 8 * rows + len(small) * value_bytes

    def large_bytes(self, vector: Vector) -> int:
        """The estimated size of a column if its values are large on average, and else 0."""
        size = self.vector_bytes(vector)
        return size if size > LARGE_VALUE * len(vector) else 0

    def mean_bytes(self, vector: Vector) -> int:
        """The mean size of a column's values as Python objects, estimated from a sample."""
        values = _sample(vector).data.tolist()
        return self._values_bytes(values) // max(len(values), 1)

    def _lists_bytes(self, vector: ListVector) -> int:
        """Estimate the memory of a column's list elements; 0 if their table is or gets pinned."""
        if isinstance(vector, LazyLists):
            return _ELEMENT_BYTES * int(vector.sizes.sum())
        table = vector.table
        if id(table) in self._numbers:
            return 0
        sampled_elements = _sample(
            table.elements if isinstance(table, FlatLists) else _sample(vector).at(0)
        )
        element_bytes = self.vector_bytes(sampled_elements) // max(len(sampled_elements), 1)
        element_bytes = (
            max(element_bytes, _ELEMENT_BYTES) if isinstance(table, FlatLists) else element_bytes
        )
        lists = vector.distinct()[0]
        shared_uses_min = _SHARING_ROWS * len(table.sizes)
        weighed = self._weighed = self._weighed or WeakKeyDictionary()
        weighed[table] = weighed.get(table, 0) + len(lists)
        if weighed[table] >= shared_uses_min or (
            len(vector) >= shared_uses_min and table.sizes.max() > LARGE_VALUE
        ):
            weighed[table] = 0
            if self._share(table, element_bytes * int(table.sizes.sum())):
                return 0
        return element_bytes * int(lists.sizes.sum())

    def _values_bytes(self, values: list[Any]) -> int:
        seen: set[int] = set()
        return sum([self._value_bytes(value, seen, _SAMPLED_LEVELS) for value in values])

    def _value_bytes(self, value: Any, seen: set[int], levels: int) -> int:
        """Estimate a value's memory, by sampling its members up to ``levels`` deep.

        ``seen`` has the ids of the large values so far. One that occurs again is pinned, if it
        fits.
        """
        cls = type(value)
        if id(value) in self._numbers:
            return 8
        if cls is PathRef:
            return 2 * _ELEMENT_BYTES * (len(value.nodes) + 2)
        if cls is not list and cls is not dict and cls is not str:
            return 8 + own_bytes(value)
        size = 8 + getsizeof(value)
        if cls is not str and value and levels:
            if cls is dict:
                sample = list(islice(value.values(), _SAMPLED_KEYS))
            else:
                sample = value[:: len(value) // _SAMPLED_MEMBERS or 1]
            sizes = [self._value_bytes(member, seen, levels - 1) for member in sample]
            size += sum(sizes) * len(value) // len(sample)
        if len(value) > LARGE_VALUE:
            if id(value) in seen and self._share(value, size):
                return 8
            seen.add(id(value))
        return size

    # ----------------------------------------------------------------- bytes

    def encode(self, chunk: Chunk) -> bytes:
        names = tuple(chunk.columns)
        columns = list(map(self._packed, chunk.columns.values()))
        return msgpack.encode([chunk.length, self._pin(names, names), columns])

    def decode(self, data: bytes) -> Chunk:
        length, names, columns = msgpack.decode(data)
        return Chunk(
            dict(zip(self._pinned[names], map(self._vector, columns), strict=True)), length
        )

    def _packed(self, vector: Vector) -> list[Any]:
        """Encode a column as a list: the name of its layout, and then its parts."""
        if vector.typed:
            return ["numbers", vector.kind, _bytes(vector.data), _bytes(vector.valid)]
        if isinstance(vector, TextVector) and is_stored_text(vector):
            return ["codes", self._pin(vector.dictionary, vector.dictionary), _bytes(vector.codes)]
        if isinstance(vector, TemporalVector):
            key = vector.type, *map(repr, vector.zones)
            form = self._pin(key, (vector.type, vector.zones))
            return ["dates", form, _bytes(vector.cells), _bytes(vector.present)]
        if isinstance(vector, StructVector):
            shape = (type(vector), vector.keys)
            fields = list(map(self._packed, vector.fields))
            return ["structs", self._pin(shape, shape), fields, _bytes(vector.present)]
        if isinstance(vector, ListVector) and len(vector):
            if (table := self._numbers.get(id(vector.table))) is not None:
                return ["shared", table, _bytes(vector.numbers), _bytes(vector.present)]
            lists, places = vector.distinct()
            elements = self._packed(lists.elements())
            return ["lists", _bytes(lists.sizes), elements, _bytes(places), _bytes(vector.present)]
        values = vector.data.tolist()
        is_own = not self.pinned_bytes or self._numbers.keys().isdisjoint(map(id, values))
        if vector.kind is Kind.STRING and is_own:
            with suppress(UnicodeError):  # a lone surrogate cannot be encoded as UTF-8
                return ["strings", msgpack.encode(values)]
        distinct, places = distinct_objects(vector.data)
        packed = [self._packed_value(v, Work(self._budget.check)) for v in distinct.tolist()]
        return ["objects", vector.kind, packed, _bytes(places.astype(np.int32))]

    def _vector(self, packed: list[Any]) -> Vector:
        """Decode the result of ``_packed``."""
        match packed:
            case "numbers", kind, data, valid:
                return Vector(Kind(kind), _array(data), _array(valid))
            case "codes", dictionary, codes:
                return TextVector(_array(codes), self._pinned[dictionary])
            case "dates", form, cells, present:
                temporal_type, zones = self._pinned[form]
                return TemporalVector(temporal_type, _array(cells), _array(present), zones)
            case "structs", shape, fields, present:
                cls, keys = self._pinned[shape]
                found: Vector = cls(list(map(self._vector, fields)), keys, _array(present))
                return found
            case "shared", table, numbers, present:
                return ListVector(_array(numbers), self._pinned[table], _array(present))
            case "lists", sizes, elements, numbers, present:
                table = FlatLists(_array(sizes), self._vector(elements), self._budget.check)
                return ListVector(_array(numbers), table, _array(present))
            case "strings", data:
                return objects(msgpack.decode(data), Kind.STRING)
        # The remaining layout is ["objects", kind, distinct values, each row's index into them].
        return objects(self._value(packed[2]), Kind(packed[1])).take(_array(packed[3]))

    def _packed_value(self, value: Any, work: Work) -> Any:
        """Encode a value for MessagePack. One that cannot be serialized is pinned instead."""
        cls = type(value)
        if cls in _NUMBERS:
            return value
        if id(value) not in self._numbers:
            if cls is str:
                is_plain = _is_unicode(value)
                return (
                    value if is_plain else msgpack.Ext(_TEXT, value.encode(errors="surrogatepass"))
                )
            if cls is list or cls is tuple or (cls is dict and _is_unicode("".join(value))):
                return self._packed_members(value, work)
            if cls is not dict:
                with suppress(GraphError):
                    return pack_value(value)
        number = self._pin(id(value), value, _VECTOR_BYTES + own_bytes(value))
        return msgpack.Ext(_PINNED, number.to_bytes(8))

    def _packed_members(self, value: Any, work: Work) -> Any:
        is_map = type(value) is dict
        work.enter(len(value))
        members = [self._packed_value(v, work) for v in (value.values() if is_map else value)]
        work.level -= 1
        return dict(zip(value, members, strict=True)) if is_map else members

    def _value(self, packed: Any) -> Any:
        """Decode the result of ``_packed_value``."""
        cls = type(packed)
        if cls is list:
            return list(map(self._value, packed))
        if cls is dict:
            return {key: self._value(member) for key, member in packed.items()}
        if cls is not msgpack.Ext:
            return packed
        if packed.code == _PINNED:
            return self._pinned[int.from_bytes(packed.data)]
        if packed.code == _TEXT:
            return str(packed.data, errors="surrogatepass")
        return unpack_value(packed)


def _is_unicode(text: str) -> bool:
    """Whether MessagePack can encode a string, which must not contain surrogate code points."""
    return text.isascii() or text.encode(errors="ignore").decode() == text


def _sample(vector: Vector) -> Any:
    return vector.take(np.arange(0, len(vector), len(vector) // _SAMPLED_ROWS + 1))


def _bytes(array: npt.NDArray[Any] | None) -> list[Any] | None:
    """Encode an array as [bytes, dtype, shape]. ``_array`` decodes that."""
    return None if array is None else [array.tobytes(), array.dtype.str, array.shape]


def _array(packed: list[Any] | None) -> Any:
    return None if packed is None else np.frombuffer(packed[0], packed[1]).reshape(packed[2])
