"""Joins consecutive large blocks of short values, because each write has a fixed cost.

A *block* is a batch of a table's rows, by columns (``TableBlock``). An import sends each block to
the database as one write. ``joined_blocks`` concatenates blocks until they are nearly as large as a
write may be. It joins only blocks of the same file whose columns have the same representation.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import numpy as np

from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.arrow_texts import ArrowTexts
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.transfer.tables.csv_blocks import TableBlock

_BYTES_MAX: Final = 7 * 2**19  # a little below the limit of a write
_ROWS_MIN: Final = 4_096  # no later block is joined to a block with fewer rows
_ROW_BYTES: Final = 8  # the ends of a relationship


def joined_blocks(blocks: Iterable[TableBlock]) -> Iterator[TableBlock]:
    """Yield the same rows in the same order, in fewer blocks."""
    group: list[TableBlock] = []
    total_bytes = 0
    for block in blocks:
        size = sum(map(_written_bytes, block.columns)) + _ROW_BYTES * len(block.lines)
        total_bytes += size
        if group and (
            total_bytes > _BYTES_MAX or _representation(block) != _representation(group[0])
        ):
            yield _joined(group)
            group.clear()
            total_bytes = size
        group.append(block)
        if len(block.lines) < _ROWS_MIN or total_bytes > _BYTES_MAX:
            yield _joined(group)
            group.clear()
            total_bytes = 0
    if group:
        yield _joined(group)


def _written_bytes(cells: Sequence[Any]) -> int:
    """Estimate a column's share of a write. One that cannot be joined counts as too large."""
    if isinstance(cells, TextCells):
        # An offset for each text, and the bytes of all texts.
        return 4 * len(cells) + len(cells.buffers[1])
    vector = cells.vector if isinstance(cells, TypedCells) else None
    if isinstance(vector, ArrowTexts):
        return vector.own_bytes()
    is_short = vector is not None and (vector.typed or isinstance(vector, TemporalVector))
    return 12 * len(cells) if is_short else _BYTES_MAX


def _representation(block: TableBlock) -> tuple[object, ...]:
    """What must be equal for blocks to be joined: their file, and each column's vector type."""
    kinds = (type(c) is TypedCells and (type(c.vector), c.vector.kind) for c in block.columns)
    return block.file, *kinds


def _joined(blocks: Sequence[TableBlock]) -> TableBlock:
    if len(blocks) == 1:
        return blocks[0]
    parts: Iterable[Any] = zip(*(block.columns for block in blocks), strict=True)
    columns = [some[0].joined(some) for some in parts]
    broken = [row for block in blocks for row in block.broken]
    return TableBlock(np.concatenate([b.lines for b in blocks]), columns, broken, blocks[0].file)
