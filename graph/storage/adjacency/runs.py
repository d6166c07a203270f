"""Defines a *run*: a sorted, immutable array of adjacency entries for a group of 4,096 nodes.

An entry is a key, a relationship and a neighbour. The key has the node's place in its group (its
*local* number) above the 16 bits of the type. A run is ordered by key and relationship, and has the
offset of each node's first entry, as a CSR matrix does.

For example, if the node at offset 3 of its group has the relationship 70 of type 2 to node 9, the
entry is ``(3 << 16 | 2, 70, 9)``. All entries of that node lie from ``offsets[3]`` to before
``offsets[4]``. ``groups.py`` keeps a few runs for each group, and decides when they are merged.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, NamedTuple
from weakref import ReferenceType

import numpy as np
import numpy.typing as npt

from rayft.graph.limits import CATALOG_NAMES_MAX
from rayft.graph.storage.base.blocks import Block, BlockSource, Extent
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.values.vector import BoolArray, IntArray

Array = npt.NDArray[Any]  # an integer array, possibly narrower than 64 bits
Entries = tuple[Array, Array, Array]  # keys, relationships, neighbours
Edges = tuple[IntArray, IntArray, IntArray]  # rows, relationships, neighbours
Selection = tuple[int, ...] | None  # sorted relationship type ids; None for all types
# The fields of ``RunArrays``, with memoryviews in place of arrays. They return single elements and
# short slices faster than NumPy does.
Views = tuple[memoryview, memoryview, memoryview, memoryview, int]
# Unsorted entries as a linked list (a *chain*) of byte strings, to which one can prepend without
# copying. Each entry is three int64 values: key, relationship and neighbour.
Unsorted = tuple[bytes, "Unsorted | None"]

ENTRY_BYTES = 24
TYPE_BITS = 16
TYPE_MASK = (1 << TYPE_BITS) - 1
ANY_TYPE = -1
# The number of bits in a run's type filter. A type sets the bit of its number modulo this value, so
# the filter fits in one digit of a Python integer.
TYPE_CLASSES = 30
# The maximum number of types to search for one by one. With more, a node's entries are filtered.
SEARCHED_TYPES_MAX = 16  # tuning only; tests vary it from 1 to 2
# The number of entries to sort in one call. Much larger merges proceed one key range at a time.
_SORTED_AT_ONCE = 1 << 16  # tuning only; tests vary it from 4 to 64
# The maximum size of a run that gets a type filter. A longer run belongs to a hub, whose first
# reader should not pay for a scan.
_TYPE_FILTER_ENTRIES_MAX = 1 << 17  # tuning only; tests vary it from 0 to 16

_EMPTY: IntArray = np.empty(0, dtype=np.int64)
_FIRST_KEYS = np.arange(CHUNK_IDS + 1, dtype=np.int32) << TYPE_BITS  # each node's lowest key
NO_EDGES: Edges = (_EMPTY, _EMPTY, _EMPTY)

assert CATALOG_NAMES_MAX <= TYPE_MASK


def concatenated(parts: Sequence[Entries]) -> Entries:
    """Join entries field by field, without sorting them."""
    if len(parts) < 2:
        return parts[0] if parts else NO_EDGES
    keys, relationships, neighbours = zip(*parts, strict=True)
    return np.concatenate(keys), np.concatenate(relationships), np.concatenate(neighbours)


def taken(entries: Entries, rows: Array | slice) -> Entries:
    """Select the same ``rows`` from each of the three fields."""
    return entries[0][rows], entries[1][rows], entries[2][rows]


def of_types(keys: Array, types: tuple[int, ...]) -> BoolArray:
    """Return a mask of the keys that have one of the types."""
    type_ids = keys & TYPE_MASK
    is_wanted: BoolArray = type_ids == types[0] if len(types) == 1 else np.isin(type_ids, types)
    return is_wanted


def ordered(entries: Entries, *, merges: bool = True) -> Entries:
    """Sort entries by key and relationship. Set ``merges`` if they form a few sorted runs."""
    keys, relationships, _ = entries
    if len(keys) < 2:
        return entries
    # Sort by one integer that holds both key and relationship, if they fit in 63 bits.
    bits = int(relationships.max()).bit_length()
    if int(keys.max()).bit_length() + bits > 63:
        return taken(entries, np.lexsort((relationships, keys)))
    packed = keys.astype(np.int64)
    packed <<= bits
    packed |= relationships
    order = packed.argsort(kind="stable" if merges else None)
    del packed  # free the array early, since a high-degree node may have millions of entries
    return taken(entries, order)


def merged(parts: Sequence[Entries]) -> Entries:
    """Merge several sorted sequences of adjacency entries into one."""
    parts = [part for part in parts if len(part[0])]
    # Parts that already follow each other in order need no sort.
    if all(_last_sort_key(before) <= _first_sort_key(after) for before, after in pairwise(parts)):
        return concatenated(parts)
    size = sum([len(part[0]) for part in parts])
    if size <= 2 * _SORTED_AT_ONCE:
        return ordered(concatenated(parts))
    # Merge one key range at a time. Sorting takes four times the memory of its result, and a group
    # with high-degree nodes has millions of entries.
    step = max(_SORTED_AT_ONCE // len(parts), 1)
    range_bounds = distinct(np.concatenate([part[0][step::step] for part in parts]))[:: len(parts)]
    # ``range_bounds`` are sampled boundaries of the ranges, and ``cuts`` their positions in each
    # part.
    cuts = [[0, *part[0].searchsorted(range_bounds).tolist(), len(part[0])] for part in parts]
    result = [np.empty(size, np.result_type(*columns)) for columns in zip(*parts, strict=True)]
    filled = 0
    for number in range(len(range_bounds) + 1):
        pieces = [
            taken(part, slice(*part_cuts[number : number + 2]))
            for part, part_cuts in zip(parts, cuts, strict=True)
        ]
        piece = ordered(concatenated(pieces))
        for column, values in zip(result, piece, strict=True):
            column[filled : filled + len(values)] = values
        filled += len(piece[0])
    return result[0], result[1], result[2]


def _first_sort_key(entries: Entries) -> tuple[int, int]:
    """Return the key and the relationship of the first entry."""
    return entries[0].item(0), entries[1].item(0)


def _last_sort_key(entries: Entries) -> tuple[int, int]:
    """Return the key and the relationship of the last entry."""
    return entries[0].item(-1), entries[1].item(-1)


def sorted_entries(chain: Unsorted | None) -> Entries:
    """Decode a linked list of unsorted entries, and sort them by key and relationship."""
    pieces = []
    while chain is not None:
        piece, chain = chain
        pieces.append(piece)
    table = np.frombuffer(b"".join(pieces), np.int64)
    return ordered((table[0::3], table[1::3], table[2::3]), merges=False)


def narrowed(ids: Array) -> Array:
    """Return the ids as a contiguous array: int32 if they fit, else int64."""
    fits = ids.itemsize == 4 or not len(ids) or ids.max() < 2**31
    return np.ascontiguousarray(ids, np.int32 if fits else np.int64)


def offsets_type(size: int) -> np.dtype[Any]:
    """The type of the offsets into a run of ``size`` entries."""
    return np.dtype(np.uint16 if size < 2**16 else np.int64)


def offsets_of(keys: Array) -> Array:
    """Return the number of entries before each node's list, then their total. Keys are sorted."""
    if len(keys) > _SORTED_AT_ONCE:
        return keys.searchsorted(_FIRST_KEYS).astype(offsets_type(len(keys)))
    # The offset changes only after a node that has entries, so repeat each value until then.
    nodes = np.empty(len(keys) + 2, np.int64)
    nodes[0] = -1
    nodes[1:-1] = keys >> TYPE_BITS
    nodes[-1] = CHUNK_IDS
    return np.arange(len(keys) + 1, dtype=offsets_type(len(keys))).repeat(nodes[1:] - nodes[:-1])


class RunArrays(NamedTuple):
    """The contents of a run. ``only_type`` is the type of all its entries, or ``ANY_TYPE``.

    A run of one type may have empty ``keys``, since its offsets imply them.
    """

    offsets: Array
    keys: Array
    relationships: Array
    neighbours: Array
    only_type: int

    @staticmethod
    def of(entries: Entries) -> RunArrays:
        """Build the arrays from sorted, non-empty entries."""
        keys, relationships, neighbours = map(narrowed, entries)
        first = keys.item(0) & TYPE_MASK
        only_type = first if of_types(keys, (first,)).all() else ANY_TYPE
        return RunArrays(offsets_of(keys), keys, relationships, neighbours, only_type)

    @property
    def entries(self) -> Entries:
        """All entries. Implied keys are computed anew by each call."""
        keys = self.keys
        if not len(keys):
            keys = (_FIRST_KEYS[:-1] | self.only_type).repeat(self.counts)
        return keys, self.relationships, self.neighbours

    @property
    def counts(self) -> IntArray:
        """The number of entries of each node."""
        counts: IntArray = np.subtract(self.offsets[1:], self.offsets[:-1], dtype=np.int64)
        return counts

    @property
    def size_bytes(self) -> int:
        return sum([array.nbytes for array in self[:4]])

    def contains(self, keys: IntArray, relationships: IntArray) -> BoolArray:
        """Whether the run has an entry for each relationship. ``keys`` has their own keys.

        All are searched for at once by bisection, so the cost hardly depends on the run's size.
        """
        if self.only_type == ANY_TYPE:
            wanted = keys.astype(self.keys.dtype)  # otherwise NumPy would convert the whole run
            low = self.keys.searchsorted(wanted)
            high = self.keys.searchsorted(wanted, "right")
        else:
            local = keys >> TYPE_BITS
            low = self.offsets[local].astype(np.int64)
            high = self.offsets[local + 1].astype(np.int64)
        # ``low`` moves to the last entry that is not after the wanted one.
        for bit in reversed(range(int((high - low).max() - 1).bit_length())):
            probed = low + (1 << bit)
            is_reached = self.relationships.take(probed, mode="clip") <= relationships
            low = np.where(is_reached & (probed < high), probed, low)
        is_equal = self.relationships.take(low, mode="clip") == relationships
        found: BoolArray = is_equal & (low < high)
        return found


def merged_runs(runs: Sequence[RunArrays]) -> RunArrays:
    """Merge runs, given the oldest first.

    A bulk load makes runs of one type, each with higher ids than the one before. A node's list is
    then the concatenation of its lists, so the offsets give each entry's place without a sort.
    """
    if len(runs) == 1:
        return runs[0]
    only_type = runs[0].only_type
    if only_type == ANY_TYPE or not all(
        after.only_type == only_type and before.relationships.max() < after.relationships.min()
        for before, after in pairwise(runs)
    ):
        return RunArrays.of(merged([run.entries for run in runs]))
    offsets = np.add.reduce([run.offsets for run in runs], dtype=np.int64)
    size = offsets.item(-1)
    relationships = np.empty(size, np.result_type(*[run.relationships for run in runs]))
    neighbours = np.empty(size, np.result_type(*[run.neighbours for run in runs]))
    next_free = offsets[:-1].copy()  # the next free place in each node's list
    for run in runs:
        counts = run.counts
        positions = (next_free - run.offsets[:-1]).repeat(counts)
        positions += np.arange(len(positions))
        relationships[positions] = run.relationships
        neighbours[positions] = run.neighbours
        next_free += counts
    offsets = offsets.astype(offsets_type(size))
    return RunArrays(offsets, _FIRST_KEYS[:0], relationships, neighbours, only_type)


class AdjacencyRun:
    """A run of ``size`` entries, which are sorted or loaded by the first call of ``arrays``.

    ``views`` has memoryviews of the arrays, for single-node reads. A reader calls ``read`` if it is
    None, and may skip the run if ``type_bits`` lacks the bit of the wanted type.

    ``block`` is where the run was stored, and ``extent`` locates its arrays if they are mapped. If
    the run was stored merged with earlier runs, ``merged_into`` has weak references to those runs,
    the block's name, and whether it is narrow. So it keeps no file open.
    ``is_reserved`` says that a running checkpoint stores the run, so writes should not replace it.
    """

    __slots__ = (
        "__weakref__",
        "_arrays",
        "_unsorted",
        "block",
        "extent",
        "is_reserved",
        "merged_into",
        "size",
        "type_bits",
        "views",
    )

    def __init__(self, size: int, unsorted: Unsorted | None = None) -> None:
        self.size = size
        self._unsorted = unsorted
        self._arrays: RunArrays | None = None
        self.views: Views | None = None
        # All bits are set until ``read`` computes the filter, so no reader skips the run too soon.
        self.type_bits = -1
        self.block: Block | None = None
        self.extent: Extent | None = None
        self.is_reserved = False
        self.merged_into: tuple[tuple[ReferenceType[AdjacencyRun], ...], bytes, bool] | None = None

    @staticmethod
    def of(entries: Entries) -> AdjacencyRun:
        """Build a run from sorted, non-empty entries."""
        return AdjacencyRun.with_arrays(RunArrays.of(entries))

    @staticmethod
    def with_arrays(arrays: RunArrays) -> AdjacencyRun:
        run = AdjacencyRun(len(arrays.relationships))
        run._arrays = arrays
        return run

    def arrays(self) -> RunArrays:
        """The run's contents. Raises ``CorruptionError`` if they lie in a damaged block."""
        arrays = self._arrays
        if arrays is None:
            arrays = self._arrays = self._load()
            self._unsorted = None
        return arrays

    def _load(self) -> RunArrays:
        chain = self._unsorted
        if chain is None:  # another reader has just sorted it
            return self.arrays()
        return RunArrays.of(sorted_entries(chain))

    def read(self) -> Views:
        """Prepare single-node reads: compute ``type_bits``, and cache and return ``views``."""
        offsets, keys, relationships, neighbours, only_type = self.arrays()
        if only_type != ANY_TYPE:
            self.type_bits = 1 << only_type % TYPE_CLASSES
        elif self.size <= _TYPE_FILTER_ENTRIES_MAX:
            self.type_bits = int(np.bitwise_or.reduce(1 << (keys & TYPE_MASK) % TYPE_CLASSES))
        views = self.views = offsets.data, keys.data, relationships.data, neighbours.data, only_type
        return views

    def unsorted(self) -> Unsorted:
        """Return the entries as an ``Unsorted`` linked list."""
        return self._unsorted or (np.array(self.arrays().entries, np.int64).T.tobytes(), None)

    def locate(self, source: BlockSource) -> None:
        """A hook for runs in an older format, which locate their blocks again after a move."""

    @property
    def is_settled(self) -> bool:
        """Whether the run is stored or being stored, so that only checkpoints merge it."""
        return self.extent is not None or self.is_reserved

    @property
    def is_open(self) -> bool:
        """Whether entries can be added without work: the run is neither sorted nor reserved."""
        return self._unsorted is not None and not self.is_reserved

    @property
    def is_read(self) -> bool:
        """Whether the entries are already in memory or loaded from their block."""
        return self._unsorted is not None or self._arrays is not None

    @property
    def heap_bytes(self) -> int:
        """The bytes that the run takes outside of mapped files and caches."""
        chain = self._unsorted
        arrays = self._arrays
        if chain is not None:
            return ENTRY_BYTES * self.size
        return 0 if arrays is None or self.extent is not None else arrays.size_bytes
