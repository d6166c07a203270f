"""Records of CSV files by columns, a piece of the file at a time.

Most files are regular: each record has as many cells as the header, and quotes stand around whole
cells. NumPy finds the ends of their cells, and no Python code sees a single record. Where a piece
is not regular, ``csv_records.py`` reads its records one by one, with the same result.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from io import StringIO
from itertools import chain
from typing import IO, Any, Final

import numpy as np
import numpy.typing as npt

from rayft.actors.tools.transfer.tables.csv_records import Cells, records
from rayft.graph.values.vector import IntArray

__all__ = ["Block", "joined", "read_blocks", "regular_columns", "take_records"]

BLOCK_CHARS: Final = 1 << 20


@dataclass(slots=True)
class Block:
    """Consecutive records of a table, by columns. An empty cell is ``None``."""

    lines: IntArray  # on which each begins
    columns: Sequence[Sequence[Any]]
    broken: Sequence[tuple[int, str]] = field(default=())  # lines that cannot be read, and why
    file: str = ""  # if the table has several


def read_blocks(file: IO[str], delimiter: str, width: int) -> Iterator[Block]:
    """Read the non-empty records of a CSV file with ``width`` columns, in blocks.

    Raises:
        BadRecord: a quote is never closed.
    """
    line = 1
    while text := file.read(BLOCK_CHARS):
        text += file.readline()
        found = regular_columns(text, delimiter, width)
        if found is None:
            following = _Counted(chain(StringIO(text, newline=""), file))
            yield _one_by_one(following, text, delimiter, width, line)
            line += following.count
        else:
            starts, columns = found
            yield _without_empty(Block(starts + line, columns))
            line += text.count("\n")


def regular_columns(text: str, delimiter: str, width: int) -> tuple[IntArray, list[Cells]] | None:
    """Split regular CSV text into line offsets and columns; ``None`` if it is irregular."""
    quoted, returns = '"' in text, "\r" in text
    if width < 2 or (returns and text.count("\r") != text.count("\r\n")):
        return None
    if not text.endswith("\n"):
        text += "\n"
    if returns and not quoted:
        text = text.replace("\r\n", "\n")
    codes: npt.NDArray[Any]
    if text.isascii():
        codes = np.frombuffer(text.encode("ascii"), np.uint8)
    else:
        codes = np.frombuffer(text.encode("utf-32-le", "surrogatepass"), np.uint32)
    ends = np.flatnonzero((codes == ord(delimiter)) | (codes == ord("\n")))
    if quoted:
        quotes = np.flatnonzero(codes == ord('"'))
        ends = ends[np.searchsorted(quotes, ends) % 2 == 0]
        if len(quotes) % 2:
            return None
    if len(ends) % width:
        return None
    closing = (codes[ends] == ord("\n")).reshape(-1, width)
    if not closing[:, -1].all() or closing[:, :-1].any():
        return None
    count = len(closing)
    if not quoted:
        cells: Cells = list(text.replace("\n", delimiter).split(delimiter))
        if not ends[0] or (np.diff(ends) == 1).any():
            cells = [cell or None for cell in cells]
        return np.arange(count), [cells[number : width * count : width] for number in range(width)]
    starts = np.concatenate(([0], ends[:-1] + 1))
    columns = []
    for number in range(width):
        spans = zip(starts[number::width].tolist(), ends[number::width].tolist(), strict=True)
        column = _unquoted([text[start:end] for start, end in spans], returns)
        if column is None:
            return None
        columns.append(column)
    lines = np.searchsorted(np.flatnonzero(codes == ord("\n")), starts[::width])
    return lines.astype(np.int64), columns


def _unquoted(cells: list[str], returns: bool) -> Cells | None:
    """Remove the quotes around cells; ``None`` if a quote is in an irregular place."""
    found: Cells = []
    for cell in cells:
        if returns and cell.endswith("\r"):
            cell = cell[:-1]
        if '"' not in cell:
            found.append(cell or None)
            continue
        inner = cell[1:-1]
        if len(cell) < 2 or not cell[0] == cell[-1] == '"' or '"' in inner.replace('""', ""):
            return None
        found.append(inner.replace('""', '"'))
    return found


def joined(cells: Sequence[Any]) -> str | None:
    """Concatenate the cells of a column; ``None`` unless all of them are text."""
    try:
        return "".join(cells)
    except TypeError:
        return None


def _without_empty(block: Block) -> Block:
    """Drop the records of a block in which all cells are empty."""
    if all(block.columns[0]):
        return block
    kept = [any(cell is not None for cell in cells) for cells in zip(*block.columns, strict=True)]
    return block if all(kept) else take_records(block, kept)


def take_records(block: Block, kept: Sequence[bool]) -> Block:
    """Return a block with only the records for which ``kept`` is true."""
    columns = [
        [cell for cell, stays in zip(column, kept, strict=True) if stays]
        for column in block.columns
    ]
    return Block(block.lines[np.array(kept, np.bool_)], columns, block.broken, block.file)


class _Counted(Iterator[str]):
    """An iterator over lines that counts how many were taken."""

    def __init__(self, lines: Iterator[str]) -> None:
        self._lines = lines
        self.count = 0

    def __next__(self) -> str:
        line = next(self._lines)
        self.count += 1
        return line


def _one_by_one(following: _Counted, text: str, delimiter: str, width: int, first: int) -> Block:
    """Parse the CSV records that begin in ``text`` one by one; the last may end after it."""
    size = sum(1 for _ in StringIO(text, newline=""))
    lines: list[int] = []
    rows: list[Cells] = []
    broken: list[tuple[int, str]] = []
    for line, cells in records(following, delimiter, first):
        if isinstance(cells, str):
            broken.append((line, cells))
        elif any(cell is not None for cell in cells[width:]):
            broken.append(
                (
                    line,
                    f"the row has {len(cells)} cells, and there are {width} columns. Is a cell "
                    "with a delimiter not in quotes?",
                )
            )
        else:
            lines.append(line)
            rows.append((cells + [None] * (width - len(cells)))[:width])
        if following.count >= size:
            break
    columns = list(map(list, zip(*rows, strict=True))) if rows else [[] for _ in range(width)]
    return Block(np.array(lines, np.int64), columns, broken)
