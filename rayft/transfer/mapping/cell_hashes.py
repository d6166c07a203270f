"""Hashes the cells of a column by their texts as ids, so that 7, 7.0 and "7" are the same."""

from collections.abc import Sequence
from itertools import chain
from types import NoneType
from typing import Any, Final

import numpy as np

from rayft.frames.extras import arrow
from rayft.frames.text_cells import TextCells, in_utf8, null_mask, taken
from rayft.frames.text_hashes import text_hashes
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.arrow_texts import from_numbers
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.temporal.values import zone_name
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.temporal.vector_fields import is_ordinary
from rayft.graph.values.temporal.vector_text import cell_texts
from rayft.graph.values.vector import IntArray, Kind, Vector
from rayft.transfer.entity_batches import id_text

MISSING: Final = hash(None)


def comparable(cell: Any) -> str:
    """The text by which a cell is compared."""
    return cell.removesuffix(".0") if type(cell) is str else id_text(cell)


def cell_hashes(
    cells: Sequence[Any], nulls: frozenset[str], *, are_members: bool = False
) -> IntArray:
    """The hash of each cell; ``MISSING`` for null, and for the texts in ``nulls``."""
    if (texts := TextCells.of(cells)) is not None:
        hashes = text_hashes(*texts.without_suffix(".0").buffers)
        return np.where(texts.among(nulls) | texts.nulls, MISSING, hashes)
    hashes = np.full(len(cells), MISSING)
    if isinstance(cells, TypedCells):
        if (filled := ~null_mask(cells)).any():
            hashes[filled] = _vector_hashes(
                cells.vector if filled.all() else cells.vector.take(filled)
            )
        return hashes
    kinds = list(map(type, cells))
    for kind in set(kinds) - {NoneType}:
        rows = np.flatnonzero([one is kind for one in kinds])
        some = taken(cells, rows)
        if kind is list and not are_members:
            hashes[rows] = _list_hashes(np.array([*map(len, some)]), [*chain.from_iterable(some)])
        elif kind in (float, bool):
            hashes[rows] = _vector_hashes(Vector.from_values(some))
        else:
            hashes[rows] = cell_hashes(some, nulls) if kind is str else _single_hashes(some)
    return hashes


def _vector_hashes(vector: Vector) -> IntArray:
    """Hash each value of a typed vector that has no nulls."""
    if isinstance(vector, FloatLists):
        return np.array([hash(row.tobytes()) for row in vector.matrix])
    if isinstance(vector, ListVector):
        return _list_hashes(vector.sizes, TypedCells(vector.elements()))
    if isinstance(vector, TemporalVector) and is_ordinary(vector):
        names = list(map(zone_name, vector.zones))
        return text_hashes(*in_utf8(cell_texts(vector.type, vector.cells, names)))
    if vector.kind is Kind.BOOL:
        hashes: IntArray = _single_hashes([False, True]).take(vector.data)
        return hashes
    if vector.kind not in (Kind.INT, Kind.FLOAT):
        return _single_hashes(vector.to_list())
    hashes = text_hashes(*TextCells(from_numbers(vector.data).cast(arrow.large_string())).buffers)
    if vector.kind is Kind.FLOAT:  # Arrow writes the others with another exponent
        sizes = np.abs(vector.data)
        others = ~((sizes >= 1e-3) & (sizes < 1e7))
        values, places = np.unique(vector.data[others], return_inverse=True)
        hashes[others] = _single_hashes(values.tolist())[places]
    return hashes


def _single_hashes(cells: Sequence[Any]) -> IntArray:
    """Hash cells by converting them to text one by one, which works for any type."""
    return text_hashes(*in_utf8(list(map(id_text, cells))))


def _list_hashes(sizes: IntArray, members: Sequence[Any]) -> IntArray:
    """Hash lists, given their lengths and the members of all lists in one sequence."""
    stops = sizes.cumsum()
    places = np.arange(len(members)) - (stops - sizes).repeat(sizes)
    # Multiply each member's hash by an odd number for its position, so that [1, 2] and [2, 1]
    # differ. Then hash the 8 bytes of each product again, and sum the results of each list.
    placed = cell_hashes(members, frozenset(), are_members=True) * (2 * places + 1)
    mixed = text_hashes(8 * np.arange(len(placed) + 1), placed.view(np.uint8))
    sums = np.append(0, mixed.cumsum())
    hashes: IntArray = sums[stops] - sums[stops - sizes]
    return hashes
