"""Frames of pandas, polars and Arrow as tables. Their rows are numbered from 0."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from rayft.actors.tools.data_frames.frame import Frame
from rayft.actors.tools.data_frames.python_values import plain
from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.tables.csv_blocks import Block, take_records
from rayft.actors.tools.transfer.tables.table import BLOCK_ROWS, Table
from rayft.graph.values.vector import BoolArray

__all__ = ["FrameTable"]


class FrameTable(Table):
    """A data frame as a table: all its rows, or those that ``kept`` marks."""

    def __init__(
        self, name: str, frame: Frame, nested: bool, kept: BoolArray | None = None
    ) -> None:
        super().__init__(name, name, (), frame.row_count)
        self.allows_nested = nested
        self.header = list(frame.readers)  # blanks in these names belong to them
        self._frame = frame
        self._kept = kept

    def blocks(self) -> Iterator[Block]:
        for start in range(0, self.row_count, BLOCK_ROWS):
            stop = min(start + BLOCK_ROWS, self.row_count)
            try:
                columns = [plain(self._frame.values(name, start, stop)) for name in self.header]
            except ValueError as error:
                raise FileProblem(f"{self.origin}: {error}") from None
            block = Block(np.arange(start, stop), columns)
            yield block if self._kept is None else take_records(block, [*self._kept[start:stop]])
