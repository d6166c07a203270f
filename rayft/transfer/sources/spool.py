"""Copies a table from an external source into a compressed temporary file, the *spool*.

``SpooledTable`` stores the source's Arrow batches there, and converts them to property values
(``cells.py``) whenever the import reads its blocks.

An import reads each table several times, and needs the same rows in the same order. The copy also
keeps the transaction on the source short, and a source that fails does so before the first write.
"""

import hashlib
from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping
from copy import copy
from functools import partial
from typing import Any, Final, Self

import numpy as np

from rayft.frames.extras import arrow, compute
from rayft.graph.errors import GraphError
from rayft.graph.values.vector import BoolArray
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.cells import DECIMAL, FLAG, CellReader, SourceType
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.csv_columns import NATIVE
from rayft.transfer.tables.table import BLOCK_ROWS, Table
from rayft.transfer.typed_text import JSON

_BLOCK_BYTES: Final = 16 * 2**20  # a block is cut at this size, even with fewer rows than usual
_EXAMPLE_CHARS: Final = 40
_LARGE_CELL_BYTES: Final = 2**20
# Maps source types to the column types of a mapping. Other types are inferred from the converted
# cells.
_COLUMN_TYPES: Final = {
    **{name: name for name in ("boolean", "double", "long", "string")},
    **dict.fromkeys((DECIMAL, FLAG, JSON), NATIVE),
}


class Spool(SpoolFile):
    """A temporary file of Arrow tables."""

    def __init__(self, *, shows_values: bool = True) -> None:
        self.shows_values = shows_values  # whether the notes of its tables may quote a value
        super().__init__()
        self.digest = hashlib.sha256()  # a hash of all rows, which identifies an interrupted import

    def append(self, table: Any) -> range:
        """Append an Arrow table, and return its byte range in the file."""
        options = arrow.ipc.IpcWriteOptions(compression="lz4", use_threads=False)
        sink = arrow.BufferOutputStream()
        with arrow.ipc.new_stream(sink, table.schema, options=options) as stream:
            stream.write_table(table)
        data = sink.getvalue()
        self.digest.update(data)
        return self.add(data)

    def read(self, place: range) -> Any:
        options = arrow.ipc.IpcReadOptions(use_threads=False)
        return arrow.ipc.open_stream(self.get(place), options=options).read_all()


class SpooledTable(Table):
    """A table with declared types, whose rows are stored in a ``Spool``.

    The constructor copies all ``pieces``, which are Arrow tables, into the spool. A row's
    *line* is its number, counted from 1. ``nested`` says whether the database stores maps.
    """

    is_declared = True

    def __init__(
        self,
        name: str,
        origin: str,
        types: Mapping[str, SourceType],
        pieces: Iterable[Any],
        spool: Spool,
        nested: bool,
    ) -> None:
        super().__init__(name, origin, (), 0)
        self.header = list(types)
        self.raw_header = list(types)
        self.allows_nested = nested
        self.column_types = {
            column: NATIVE if kind.is_array else _COLUMN_TYPES[kind.name]
            for column, kind in types.items()
            if kind.is_array or kind.name in _COLUMN_TYPES
        }
        self._readers = [
            CellReader(kind, nested, partial(_add_note, self.notes, spool, set(), column))
            for column, kind in types.items()
        ]
        self._spool = spool
        self._block_ranges: list[range] = []  # the bytes of each block in the spool
        self._is_converted = False  # whether ``blocks`` was read to its end once
        self._held: list[TableBlock] = []  # the rows of ``with_rows``, in place of the spool's
        self._is_kept: BoolArray | None = None  # by line, in a result of ``with_lines``
        # For each line with large cells, the bytes of those cells by column.
        self.large_cells: dict[int, dict[str, int]] = {}
        for block in _in_blocks(pieces):
            self._note_large_cells(block, self.row_count)
            self._block_ranges.append(spool.append(self._packed(block)))
            self.row_count += len(block)

    def with_rows(self, rows: Any) -> Self:
        """Return a table with the same columns and notes, and the rows of a small Arrow table.

        They are converted at once, as ``read_as`` says, and stay in memory.
        """
        table = copy(self)
        table._block_ranges = []
        table.row_count = len(rows)
        table.large_cells = {}
        table._note_large_cells(rows, 0)
        table._held = [self._converted(self._packed(rows), 0)] if len(rows) else []
        return table

    def with_lines(self, lines: Collection[int], *, inverted: bool = False) -> Self:
        """Return this table with only some rows, or without them. Line numbers do not change."""
        table = copy(self)
        table._is_kept = np.full(self.row_count + 1, inverted)
        table._is_kept[np.fromiter(lines, np.int64)] = not inverted
        return table

    def _note_large_cells(self, rows: Any, rows_before: int) -> None:
        for name, column in zip(self.header, rows.columns, strict=True):
            has_length = arrow.types.is_string(column.type) or arrow.types.is_binary(column.type)
            if has_length and column.nbytes >= _LARGE_CELL_BYTES:
                sizes = compute.binary_length(column).fill_null(0).to_numpy()
                for row in np.flatnonzero(sizes >= _LARGE_CELL_BYTES).tolist():
                    self.large_cells.setdefault(rows_before + row + 1, {})[name] = sizes.item(row)

    def value_types(self, column: str) -> set[type]:
        """Return the types of the values that a column's text converts to, in all rows."""
        if not self._is_converted:
            deque(self.blocks(), maxlen=0)
        return self._readers[self.header.index(column)].value_types

    def rounded_decimal(self, column: str) -> str:
        """Describe a decimal of the column that a float would round; empty if it has none."""
        # This call converts all rows if that has not happened yet, which sets ``rounded``.
        self.value_types(column)
        example = self._readers[self.header.index(column)].rounded
        return example if self._spool.shows_values or not example else "a decimal"

    def _packed(self, table: Any) -> Any:
        """Parse the columns of text that an Arrow type holds exactly (``CellReader.packed``)."""
        pairs = zip(self._readers, table.columns, strict=True)
        arrays = [reader.packed(column.combine_chunks()) for reader, column in pairs]
        return arrow.Table.from_arrays(arrays, self.header)

    def blocks(self) -> Iterator[TableBlock]:
        for block in self._all_blocks():
            if self._is_kept is not None:
                block = take_records(block, self._is_kept[block.lines])
            if len(block.lines):
                yield block

    def _all_blocks(self) -> Iterator[TableBlock]:
        """Convert and yield the blocks, except those of which ``with_lines`` has kept no row."""
        yield from self._held
        rows_before = 0
        for table in map(self._spool.read, self._block_ranges):
            if (
                self._is_kept is None
                or self._is_kept[rows_before + 1 : rows_before + 1 + len(table)].any()
            ):
                yield self._converted(table, rows_before)
            rows_before += len(table)
        self._is_converted = True

    def _converted(self, table: Any, rows_before: int) -> TableBlock:
        columns = []
        for name, reader in zip(self.header, self._readers, strict=True):
            try:
                columns.append(reader.cells(table[name], self.read_as.get(name, "")))
            except (GraphError, ValueError, OverflowError) as error:
                raise FileProblem(f"{self.origin}: column {name!r}: {error}") from None
        return TableBlock(rows_before + np.arange(1, len(table) + 1), columns)


def _in_blocks(pieces: Iterable[Any]) -> Iterator[Any]:
    """Regroup Arrow tables of any size into blocks."""
    joined = partial(arrow.concat_tables, promote_options="permissive")
    waiting: list[Any] = []
    rows = size_bytes = 0
    for piece in filter(len, pieces):
        waiting.append(piece)
        rows += len(piece)
        size_bytes += piece.nbytes
        while rows >= BLOCK_ROWS or (rows and size_bytes >= _BLOCK_BYTES):
            table = joined(waiting)
            yield table.slice(0, BLOCK_ROWS)
            rest = table.slice(min(BLOCK_ROWS, rows))
            waiting = [rest]
            rows = len(rest)
            size_bytes = rest.nbytes
    if rows:
        yield joined(waiting)


def _add_note(
    notes: list[str], spool: Spool, known: set[str], column: str, change: str, example: str
) -> None:
    """Tell the user once about each kind of change to a column. ``known`` has those told."""
    if change not in known:
        known.add(change)
        shown = f" (such as {example[:_EXAMPLE_CHARS]!r})" if example and spool.shows_values else ""
        notes.append(f"{column!r} {change}{shown}")
