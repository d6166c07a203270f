"""Frames of pandas, polars and Arrow as tables. Their rows are numbered from 0.

``FrameTable`` lets a data frame be imported by the same code as a file (``table.py``). A ``Frame``
is the common wrapper of those libraries (``frames/frame.py``).
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any

import numpy as np

from rayft.frames.frame import Frame
from rayft.frames.python_values import plain
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.vector import BoolArray
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.table import BLOCK_ROWS, Table

Adjust = Callable[[list[Any]], list[Any]]


class FrameTable(Table):
    """A data frame as a table: all its rows, or those that ``kept`` marks.

    ``adjust`` gets the cells of each column that is not typed, and returns those to import.
    """

    def __init__(
        self, name: str, frame: Frame, nested: bool, adjust: Adjust, kept: BoolArray | None = None
    ) -> None:
        super().__init__(name, name, (), frame.row_count)
        self.allows_nested = nested
        self.header = list(frame.readers)  # spaces in these names are significant
        self._cells = partial(plain_cells, frame, adjust=adjust)
        self._kept = kept

    def blocks(self) -> Iterator[TableBlock]:
        for start in range(0, self.row_count, BLOCK_ROWS):
            stop = min(start + BLOCK_ROWS, self.row_count)
            try:
                columns = [self._cells(name, start, stop) for name in self.header]
            except ValueError as error:
                raise FileProblem(f"{self.origin}: {error}") from None
            block = TableBlock(np.arange(start, stop), columns)
            yield block if self._kept is None else take_records(block, self._kept[start:stop])


def plain_cells(frame: Frame, name: str, start: int, stop: int, adjust: Adjust) -> Sequence[Any]:
    """Read a slice of a frame's column, converted to graph values. Raises ``ValueError``."""
    cells = frame.cells(name, start, stop)
    return cells if isinstance(cells, TypedCells) else adjust(list(plain(cells)))
