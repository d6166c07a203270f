"""Finds the ids whose cells differ in two versions of a bitmap, a column or the relationship table.

Forks share the arrays and chunks that neither has written, so most are passed over by their
identity. Only this module of the folder knows how a root keeps its arrays.

Where one root has repacked a chunk, equal slots stand for different ids. All ids that either root
has in such a chunk count as changed, and the caller compares their values.

A *cell* is one entity's stored value: a type tag and eight bytes, which for a string or object
(``tag >= STRING``) are its number in a *heap*. A *chunk* has the cells of 4,096 *slots*, and a
*packing* says which id each slot holds. The *catalog* numbers the names of labels and keys. Two
versions may number new names, and new heap values, differently. ``renamed`` and ``diverged`` are
the first numbers at which that may be so.

``diff.py`` calls ``changed_names`` for the labels and properties, and ``changed_cells`` for the
existence of entities. If a branch has set one property on one of a million nodes, only that node's
chunk of that column is compared. The result is a superset: ``same_values`` gives the exact answer.
"""

from collections.abc import Callable, Collection, Iterator
from itertools import chain, compress, count, takewhile
from operator import ne
from typing import Any

import numpy as np

from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.base.value_codec import encode_value
from rayft.graph.storage.cells.chunked import CellChunk, Chunked
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.patches import differing_offsets
from rayft.graph.storage.cells.portions import peeked
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.sparse_chunks import NO_ROWS, SparseChunk
from rayft.graph.storage.cells.tables import CellTable, by_name
from rayft.graph.storage.cells.tagged_cells import STRING
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

# A cancellation check, called periodically. It aborts the work by raising an error.
Check = Callable[[], None]

# The maximum number of values to compare between two heaps, after the blocks that they share.
_COMPARED_VALUES_MAX = 16_384  # tuning only; tests vary it from 0 to 16


def changed_names(
    old: tuple[Names, CellTable[Any]],
    new: tuple[Names, CellTable[Any]],
    check: Check,
    wanted: Collection[str] | None = None,
) -> Iterator[tuple[str, IntArray]]:
    """Yield each label or key with a sorted superset of the ids whose cells differ.

    ``old`` and ``new`` each pair a catalog with its table. Names come in the new catalog's order.
    """
    old_names, old_table = old
    new_names, new_table = new
    if old_table is new_table:
        return
    ids_by_name: dict[str, list[IntArray]] = {}
    packings = old_table.packing, new_table.packing
    # The dense arrays of the old and of the new table, by the text of their name.
    old_arrays, new_arrays = (
        {names.names[n]: array for n, array in table.arrays.items()} for names, table in (old, new)
    )
    for name in new_arrays | old_arrays:
        if old_arrays.get(name) is not new_arrays.get(name) and (wanted is None or name in wanted):
            ids_by_name[name] = [
                changed_cells(old_arrays.get(name), new_arrays.get(name), check, packings)
            ]
    if old_table.sparse is not new_table.sparse:
        renamed = _first_renamed(old_names, new_names)
        sides = _changed_sparse_cells(old_table.sparse, new_table.sparse, renamed, check, packings)
        for catalog, parts in zip((old_names, new_names), sides, strict=True):
            ids, numbers = map(np.concatenate, zip(*parts, strict=True))
            for number, rows in by_name(np.arange(len(ids)), numbers):
                ids_by_name.setdefault(catalog.names[number], []).append(ids[rows])
    for name in sorted(
        ids_by_name, key=lambda name: (new_names.ids.get(name, len(new_names)), name)
    ):
        if wanted is None or name in wanted:
            yield name, distinct(np.concatenate(ids_by_name[name]))


def _first_renamed(old: Names, new: Names) -> int | None:
    """The first number that stands for different names in two catalogs, if there is one."""
    differences = () if old is new else map(ne, old.names, new.names)
    return next(compress(count(), differences), None)


def _changed_sparse_cells(
    old: SparseCells,
    new: SparseCells,
    renamed: int | None,
    check: Check,
    packings: tuple[Packing, Packing],
) -> list[list[tuple[IntArray, IntArray]]]:
    """For ``old`` and for ``new``, list the (ids, name numbers) of the cells that may differ."""
    nothing: IntArray = np.empty(0, dtype=np.int64)
    sides = [[(nothing, nothing)], [(nothing, nothing)]]
    old_chunks = old.chunks.copy()
    new_chunks = new.chunks.copy()
    empty = SparseChunk(None, NO_ROWS)
    diverged = _first_differing_heap_number(old.heap, new.heap)
    repacked = packings[0].differences(packings[1])
    for number in sorted(old_chunks.keys() | new_chunks.keys()):
        old_chunk = old_chunks.get(number, empty)
        new_chunk = new_chunks.get(number, empty)
        # Skip a shared chunk, unless it was opened from blocks and the two catalogs number their
        # names differently. The same bytes may then stand for different labels or keys.
        if old_chunk is new_chunk and (renamed is None or old_chunk.stored is None):
            continue
        is_comparable = renamed is None and diverged is None and number not in repacked
        if is_comparable and _are_stored_alike(old_chunk, new_chunk):
            continue
        check()
        both = old_chunk.arrays(), new_chunk.arrays()
        # Compare each side with the other. A cell is listed if the other side lacks it, has other
        # bytes, or may mean something else by the same bytes.
        for side, packing, one, other in zip(sides, packings, both, both[::-1], strict=True):
            positions = other.find(one.places)
            differs = (positions < 0) | (number in repacked)
            if other.size:
                differs |= (one.tags != other.tags[positions]) | (
                    one.cells != other.cells[positions]
                )
            if diverged is not None:
                differs |= (one.tags >= STRING) & (one.cells >= diverged)
            if renamed is not None:
                differs |= one.names >= renamed
            changed = one.take(differs)
            side.append((packing.ids_in(number, changed.offsets), changed.names.astype(np.int64)))
    return sides


def _are_stored_alike(first: SparseChunk, second: SparseChunk) -> bool:
    """Whether two sparse chunks have the same block and the same edits."""
    one = first.rows.block
    other = second.rows.block
    if one is None or other is None or one.name != other.name:
        return False
    return first.edits().encode() == second.edits().encode()


def changed_cells(
    old: Chunked | None, new: Chunked | None, check: Check, packings: tuple[Packing, Packing]
) -> IntArray:
    """Return a sorted superset of the ids whose cells differ. None means an empty array."""
    changed_ids = [np.empty(0, dtype=np.int64)]
    if old is new:
        return changed_ids[0]
    old_chunks, new_chunks = ({} if array is None else array.chunks.copy() for array in (old, new))
    # Cells store strings and objects as indexes into a heap. From the index ``diverged`` on, the
    # two heaps may differ, so equal cells no longer imply equal values.
    diverged = None
    if isinstance(old, Column) and isinstance(new, Column):
        diverged = _first_differing_heap_number(old.heap, new.heap)
    repacked = packings[0].differences(packings[1])
    for number in sorted(old_chunks.keys() | new_chunks.keys()):
        old_chunk = old_chunks.get(number)
        new_chunk = new_chunks.get(number)
        if old_chunk is new_chunk:
            continue
        if old_chunk is None or new_chunk is None or number in repacked:
            check()
            for chunk, packing in zip((old_chunk, new_chunk), packings, strict=True):
                if chunk is not None:
                    changed_ids.append(packing.ids_in(number, np.flatnonzero(chunk.first_array)))
        elif not _are_known_equal(old_chunk, new_chunk, diverged is None):
            check()
            changed_ids.append(
                packings[1].ids_in(number, _changed_offsets(old_chunk, new_chunk, diverged))
            )
    return distinct(np.concatenate(changed_ids))


def _first_differing_heap_number(first: Heap, second: Heap) -> int | None:
    """Return the first number at which two heaps may differ; None if one extends the other.

    Roots that shared a heap have one each after a restart, made of mostly the same blocks.
    """
    if first is second:
        return None
    # Skip the pages that are the same block, and then compare a limited number of values.
    start = 1
    stop = min(first.filled(), second.filled())
    for one, other in zip(first.written.pages, second.written.pages, strict=False):
        if one.block.name != other.block.name:
            break
        start = one.first + one.count
    end = min(stop, start + _COMPARED_VALUES_MAX)
    numbers = np.arange(start, end)
    same = map(_is_same, *[chain.from_iterable(peeked(heap, numbers)) for heap in (first, second)])
    first_unequal = start + sum(takewhile(bool, same))
    return None if first_unequal >= stop else first_unequal


def _are_known_equal(first: CellChunk, second: CellChunk, one_heap: bool) -> bool:
    """Whether digests, or stored blocks and patches, prove two chunks equal. No cell is read."""
    if first.digest is not None and first.digest == second.digest:
        return True
    one = first.stored
    other = second.stored
    if one is None or other is None or not one_heap:
        return False
    return (one.base.name, one.patch) == (other.base.name, other.patch)


def _changed_offsets(first: CellChunk, second: CellChunk, diverged: int | None) -> IntArray:
    """Return the offsets at which two chunks may have different values."""
    patch, arrays = first.layers()
    other_patch, other_arrays = second.layers()
    # Chunks that share their arrays can differ only in their patches.
    if arrays is other_arrays and diverged is None:
        return differing_offsets(patch, other_patch)
    arrays = first.arrays
    other_arrays = second.arrays
    differs = np.logical_or.reduce([a != b for a, b in zip(arrays, other_arrays, strict=True)])
    if diverged is not None:
        differs |= (arrays[0] >= STRING) & (arrays[1] >= diverged)
    return np.flatnonzero(differs)


def same_values(first: Vector, second: Vector) -> BoolArray:
    """Return a mask of the rows with identical values: 1 differs from 1.0, and NaN equals NaN."""
    same: BoolArray
    if first.kind is second.kind is Kind.STRING:
        same = first.data == second.data
    elif first.kind is second.kind and first.typed:
        one, other = (
            v.data.view(np.int64) if v.kind is Kind.FLOAT else v.data for v in (first, second)
        )
        null = first.null_mask()
        same = (null == second.null_mask()) & (null | (one == other))
    else:
        pairs = zip(first.to_list(), second.to_list(), strict=True)
        same = np.array([_is_same(*pair) for pair in pairs], dtype=np.bool_)
    return same


def _is_same(one: object, other: object) -> bool:
    if one is other or one is None or other is None:
        return one is other
    if type(one) is str:
        return one == other
    return encode_value(one) == encode_value(other)
