"""Defines ``TableBlock``, a columnar batch of records, and reads CSV files into such blocks.

An empty cell is ``None``, and an empty cell in quotes is an empty string, as in
``neo4j-admin database import``. Quotes also protect blanks, and text such as ``NULL`` (``Quoted``).

``read_blocks`` reads a file in pieces of about a million characters. It gives each piece to Arrow's
fast reader (``_regular_block``). If the piece is not strictly RFC 4180, or has rows of another
width, Rayft's own lenient reader parses it (``_irregular_block``). ``TextCells`` is a column of
texts in an Arrow array.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from typing import IO, Any, Final

import numpy as np

from rayft._lazy_modules import LazyModule
from rayft.actors.base.csv_reader import Records, read_records
from rayft.frames.extras import arrow
from rayft.frames.text_cells import Quoted, TextCells, null_mask, taken
from rayft.graph.values.arrow_texts import Bytes
from rayft.graph.values.vector import BoolArray, IntArray

arrow_csv: Any = LazyModule("pyarrow.csv")

BLOCK_CHARS: Final = 1 << 20
# Each column of a block has a fixed cost, so a wide table has a multiple of that size.
_NARROW_COLUMNS: Final = 16
_WIDE_BLOCKS_MAX: Final = 8
# What databases and spreadsheets write, without quotes, for a missing value of any type.
NULL_WORDS: Final = frozenset({"NULL", "\\N", "#N/A"})
_QUOTE, _CR, _LF = b'"\r\n'


@dataclass(slots=True)
class TableBlock:
    """Consecutive records of a table, by columns. An empty cell is ``None``."""

    lines: IntArray  # the line on which each record begins
    columns: Sequence[Sequence[Any]]
    broken: Sequence[tuple[int, str]] = field(default=())  # lines that cannot be read, and why
    file: str = ""  # the source file, if the table has several files


def read_blocks(
    file: IO[str],
    delimiter: str,
    width: int,
    cuts: bool = False,
    trims: bool = False,
    protected: frozenset[str] = NULL_WORDS,
) -> Iterator[TableBlock]:
    """Read the non-empty records of a CSV file with ``width`` columns, in blocks.

    A record with too many cells is reported as broken, or truncated if ``cuts`` is set. ``trims``
    strips the spaces around unquoted cells. The texts in ``protected`` become ``Quoted`` in quotes.

    Raises:
        BadRecord: a quote is never closed.
    """
    piece_chars = BLOCK_CHARS * min(max(width // _NARROW_COLUMNS, 1), _WIDE_BLOCKS_MAX)
    pieces = iter(lambda: file.read(piece_chars) + file.readline(), "")
    mark = partial(_marked, protected)
    line = 1
    for piece in pieces:
        if not trims and (regular := _regular_block(piece, line, delimiter, width, protected)):
            block, line = regular
            yield _without_empty(block)
            continue
        # A quoted cell may continue in later pieces. The reader takes as many as it needs, and sets
        # ``next_line`` when a piece ends with a whole record.
        rest = chain([piece], pieces)
        for records in read_records(
            rest, delimiter, lenient=True, trims=trims, line=line, convert_quoted=mark
        ):
            block = _irregular_block(records, width, cuts)
            block.columns = list(map(TextCells.picked, block.columns))
            yield _without_empty(block)
            if line := records.next_line:
                break


def _regular_block(
    text: str, line: int, delimiter: str, width: int, protected: frozenset[str]
) -> tuple[TableBlock, int] | None:
    """Read whole records with Arrow, and return them with the number of the following line.

    Returns None unless all have ``width`` cells, and follow RFC 4180.
    """
    if width < 2 or not delimiter.isascii() or delimiter in '"\r\n\0':
        return None
    # The empty line keeps Arrow from dropping a byte order mark within the file.
    line_end = b"" if text[-1] == "\n" else b"\n"
    data = b"\n%b%b" % (text.encode("utf-8", "surrogatepass"), line_end)
    byte_values = np.frombuffer(data, np.uint8)
    quotes = np.flatnonzero(byte_values == _QUOTE) if '"' in text else np.arange(0)
    if not _are_regular(byte_values, quotes, delimiter):
        return None
    if "\r" in text and (byte_values[np.flatnonzero(byte_values == _CR) + 1] != _LF).any():
        return None
    names = list(map(str, range(width)))
    try:
        # ``read_csv`` would end at a signal, even at one that the program handles.
        table = arrow_csv.open_csv(
            arrow.py_buffer(data),
            arrow_csv.ReadOptions(use_threads=False, block_size=len(data), column_names=names),
            arrow_csv.ParseOptions(delimiter=delimiter, newlines_in_values=True),
            arrow_csv.ConvertOptions(
                column_types=dict.fromkeys(names, arrow.large_string()),
                null_values=[""],
                strings_can_be_null=True,
                quoted_strings_can_be_null=False,
            ),
        ).read_all()
    except arrow.ArrowInvalid:
        return None
    columns = [TextCells(column.combine_chunks()) for column in table.columns]
    if not len(quotes) and np.count_nonzero(byte_values == _LF) == len(table) + 1:
        return TableBlock(line + np.arange(len(table)), columns), line + len(table)
    # Arrow tells neither the line of a record, nor which cells had quotes, so find both in the
    # bytes. ``separators`` becomes the position of the separator before each cell (before each
    # record, if there are no quotes).
    line_feeds = np.flatnonzero(byte_values == _LF)
    separators = (
        np.flatnonzero((byte_values == _LF) | (byte_values == ord(delimiter)))
        if len(quotes)
        else line_feeds
    )
    # A separator after an odd number of quotes is inside a cell. The last one precedes no cell.
    separators = separators[quotes.searchsorted(separators) % 2 == 0][:-1]
    # Drop the line breaks that precede an empty line, because Arrow skips such lines.
    separators = separators[
        (byte_values[separators] != _LF)
        | ((byte_values[separators + 1] != _LF) & (byte_values[separators + 1] != _CR))
    ]
    if len(quotes):
        has_quotes = (byte_values[separators + 1] == _QUOTE).reshape(-1, width).T
        columns = list(map(partial(_marked_column, protected), columns, has_quotes))
    lines = line + line_feeds.searchsorted(separators[byte_values[separators] == _LF])
    return TableBlock(lines, columns), line + len(line_feeds) - 1


def _are_regular(codes: Bytes, quotes: IntArray, delimiter: str) -> bool:
    """Whether each quote begins a cell, ends one, or is doubled within one."""
    # The byte before each opening quote, and the byte after each closing quote.
    outside = np.append(codes[quotes[::2] - 1], codes[quotes[1::2] + 1])
    allowed = [_QUOTE, _CR, _LF, ord(delimiter)]
    return len(quotes) % 2 == 0 and bool(np.isin(outside, allowed).all())


def _marked_column(protected: frozenset[str], cells: TextCells, has_quotes: BoolArray) -> TextCells:
    """Flag the quoted cells that are in ``protected``, or have blanks at either end."""
    if not has_quotes.any():
        return cells
    quoted = has_quotes & (cells.among(protected) | (cells.stripped().lengths < cells.lengths))
    return TextCells(cells.array, quoted) if quoted.any() else cells


def _marked(protected: frozenset[str], cells: list[str]) -> list[str]:
    """Wrap in ``Quoted`` the cells that are in ``protected``, or have blanks at either end."""
    if protected.isdisjoint(cells) and list(map(str.strip, cells)) == cells:
        return cells
    return [Quoted(cell) if cell in protected or cell != cell.strip() else cell for cell in cells]


def _irregular_block(records: Records, width: int, cuts: bool) -> TableBlock:
    """Build a block from any records: pad short ones, and list invalid ones in ``broken``."""
    if not records.faults and (records.widths == width).all():
        return TableBlock(records.first_lines, [records.cells[n::width] for n in range(width)])
    lines: list[int] = []
    cells: list[Any] = []
    broken: list[tuple[int, str]] = []
    for position, (line, row) in enumerate(
        zip(records.first_lines.tolist(), records.rows(), strict=True)
    ):
        if position in records.faults:
            broken.append((line, str(records.faults[position])))
        elif not cuts and any(cell is not None for cell in row[width:]):
            reason = f"the row has {len(row)} cells, and there are {width} columns"
            broken.append((line, f"{reason}. Is a cell with a delimiter not in quotes?"))
        else:
            lines.append(line)
            cells += row[:width] + [None] * (width - len(row))
    columns = [cells[number::width] for number in range(width)]
    return TableBlock(np.array(lines, np.int64), columns, broken)


def _without_empty(block: TableBlock) -> TableBlock:
    """Drop the records of a block in which all cells are empty."""
    if any(None not in cells for cells in block.columns):
        return block
    return take_records(block, ~np.logical_and.reduce(list(map(null_mask, block.columns))))


def take_records(block: TableBlock, kept: Sequence[bool] | BoolArray) -> TableBlock:
    """Return a block with only the records for which ``kept`` is true."""
    rows = np.flatnonzero(kept)
    columns = [taken(cells, rows) for cells in block.columns]
    return TableBlock(block.lines[rows], columns, block.broken, block.file)
