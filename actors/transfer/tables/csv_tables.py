"""CSV files as a table.

A group of files has one header: the first line of its first file, or a file of its own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import Path
from typing import Final

from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.tables.csv_blocks import Block, read_blocks, take_records
from rayft.actors.transfer.tables.csv_records import BadRecord, Layout, find_layout, records
from rayft.actors.transfer.tables.table import Table, table_name
from rayft.actors.transfer.text_files import TextFile

__all__ = ["CsvTable"]

_SAMPLE_LINES: Final = 200


class CsvTable(Table):
    """One file or a group of files. An empty ``delimiter`` or ``encoding`` is found out.

    Raises:
        FileProblem: a file cannot be read.
    """

    is_text = is_typed_in = True
    is_counted = False

    def __init__(self, paths: Sequence[Path], delimiter: str = "", encoding: str = "") -> None:
        self._files = [TextFile(path, encoding) for path in paths]
        for file in self._files:
            if file.quotes % 2:
                _find_open_quote(file, delimiter)
        self._layout = _layout(self._files[0], delimiter)
        if not self._layout.header:
            raise FileProblem(f"{paths[0]} is empty: it has no header")
        lines = max(sum(file.lines - 1 for file in self._files) - self._layout.header_line, 0)
        super().__init__(table_name(paths[0]), str(paths[0]), self._layout.header, lines, paths)
        self.notes += self._layout.notes
        # Spreadsheets write semicolons where the comma is the decimal separator.
        self.decimal_is_unknown = self._layout.delimiter == ";"

    def blocks(self) -> Iterator[Block]:
        for file in self._files:
            try:
                yield from self._blocks(file)
            except BadRecord as error:
                raise FileProblem(f"{file.path}:{error.line}: {error}") from None

    def _blocks(self, file: TextFile) -> Iterator[Block]:
        """All records below the header."""
        header_line = self._layout.header_line if file is self._files[0] else 0
        header = self.raw_header
        with file.open() as text:
            for block in read_blocks(text, self._layout.delimiter, len(header)):
                # Files that belong together may each have the header.
                if header[0] in block.columns[0] or (block.lines[:1] <= header_line).any():
                    rows = zip(block.lines.tolist(), *block.columns, strict=True)
                    kept = [row[0] > header_line and [*row[1:]] != header for row in rows]
                    block = take_records(block, kept)
                block.broken = [(line, why) for line, why in block.broken if line > header_line]
                block.file = str(file.path)
                if len(block.lines) or block.broken:
                    yield block


def _layout(file: TextFile, delimiter: str) -> Layout:
    with file.open() as lines:
        return find_layout(islice(lines, _SAMPLE_LINES), delimiter)


def _find_open_quote(file: TextFile, delimiter: str) -> None:
    """Refuse a file with an unclosed quote, which would make all the rest one cell."""
    layout = _layout(file, delimiter)
    with file.open() as lines:
        try:
            for _ in records(lines, layout.delimiter):
                pass
        except BadRecord as error:
            raise FileProblem(f"{file.path}:{error.line}: {error}") from None
