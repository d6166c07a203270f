"""CSV files as a table.

``CsvTable`` implements ``Table`` (``table.py``), through which an import reads any file. Its
constructor guesses two things for each file, and ``blocks`` then yields the rows below the header:

* the *layout*: the delimiter, and which lines are the header (``csv_layouts.py``);
* the *dialect*: how cells are quoted and escaped (``csv_dialects.py``).

A group of files has the header of its first file. A later file may repeat it, in any order.

A *graph header* has columns of ``neo4j-admin`` or Neptune, such as ``:ID``. The *types column* is
the last column of a CSV file that Rayft has exported (``csv_types.py``). A *partition* is a folder
such as ``year=2024``, which adds a column to the rows of its files.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, Final

import numpy as np

from rayft.frames.text_cells import Quoted, TextCells, in_utf8
from rayft.graph.values.spreadsheets import unguarded
from rayft.option_spelling import hint, option
from rayft.transfer.entities import FileProblem, Origin
from rayft.transfer.questions import Choice, Question
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.tables.csv_blocks import (
    NULL_WORDS,
    TableBlock,
    take_records,
)
from rayft.transfer.tables.csv_dialects import (
    DIALECTS,
    NULL_CELL,
    CsvDialect,
    find_dialect,
)
from rayft.transfer.tables.csv_layouts import CsvLayout, find_layout
from rayft.transfer.tables.csv_types import is_types_header, parse_types_header
from rayft.transfer.tables.gremlin_headers import is_gremlin_header
from rayft.transfer.tables.headers import Header
from rayft.transfer.tables.part_names import partition_of, table_name
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.type_guess import ZERO_DATES
from rayft.transfer.text_files import TextFile, UnclearText

_SAMPLE_LINES: Final = 200
# The footers of psql, sqlcmd and Markdown.
_LAST_LINE: Final = re.compile(r"\(\d+ rows?( affected)?\)|```")


class CsvTable(Table):
    """One CSV file or a group of them as a table. Settings that are left empty are guessed.

    Raises:
        FileProblem: a file cannot be read.
    """

    is_text = is_typed_in = True
    is_counted = False

    def __init__(
        self,
        paths: Sequence[Path],
        delimiter: str = "",
        encoding: Callable[[Path], str] = lambda path: "",
        dialect: str = "",
        ignore_extra_columns: bool = False,
        spool: SpoolFile | None = None,
        header_lines: range = range(0),
    ) -> None:
        self._named_lines = header_lines
        self.has_named_header = bool(header_lines)
        self._spool = spool or SpoolFile()
        self._ignores_extra_columns = ignore_extra_columns
        self.files = [TextFile(path, encoding(path)) for path in paths]
        layout, sample = _layout_of(self.files[0], delimiter, dialect, header_lines)
        self._layout = layout
        if not layout.header:
            raise FileProblem(f"{paths[0]} is empty: it has no header")
        if not delimiter and len(layout.header) == 1 and _has_blank_delimiter(sample):
            choices = (
                Choice("yes, blanks separate the cells", (("delimiter", " "),)),
                Choice("no, it has one column", (("delimiter", ","),)),
            )
            text = f"{paths[0]} seems to have blanks between its cells. Is that so?"
            raise UnclearText(paths[0], Question(text, choices))
        later = (self._layout_of_later_file(file, delimiter, dialect) for file in self.files[1:])
        self._layouts = dict(zip(self.files, [layout, *later], strict=True))
        # An exported file and a graph header are always in the plain dialect "csv".
        types = next(filter(is_types_header, layout.header), None)
        self._types_position = None if types is None else layout.header.index(types)
        dialect = dialect or ("csv" if layout.has_graph_header or types else "")
        is_quoted = sample[layout.found.lines[0] - 1].lstrip().startswith('"')
        # A program that quotes all text, even the header, writes a missing value as "", too. So
        # does one that writes a single column.
        has_empty_text = types or not (is_quoted or len(layout.header) == 1)
        self._protected = NULL_WORDS | {""} if has_empty_text else NULL_WORDS
        self._dialects = [
            DIALECTS.get(dialect)
            or find_dialect(file, file_layout.delimiter, len(layout.header), is_quoted)
            for file, file_layout in self._layouts.items()
        ]
        # Estimate the number of rows, and build the header without the types column.
        lines = max(sum(file.lines - 1 for file in self.files) - self._layout.header_line, 0)
        header = [cell for cell in layout.header if not is_types_header(cell)]
        header = [cell and unguarded(cell) for cell in header] if types else header
        added = (name for path in paths for name in partition_of(path) if name not in header)
        self.partitions = list(dict.fromkeys(added))
        header += self.partitions
        super().__init__(table_name(paths[0]), str(paths[0]), header, lines, paths)
        if types:
            self._use_exported_types(parse_types_header(types, self.origin))
        for file_layout in self._layouts.values():
            file_layout.found.describe(self)
        self.truncated = [file.path for file in self.files if self._is_cut_off(file.unended_line)]
        if not dialect:
            notes = dict.fromkeys(one.note for one in self._dialects if one.note)
            self.notes += [note + hint(f"; {option('dialect')} says otherwise") for note in notes]
        if all(one.name == "text" for one in self._dialects):
            self.null_marks = frozenset() if dialect else ZERO_DATES | {NULL_CELL}
        # Spreadsheets write semicolons where the comma is the decimal separator.
        self.decimal_is_unknown = self._layout.delimiter == ";"
        self.delimiter = layout.delimiter
        # Leave the dialect undecided if it is "csv" only for lack of backslashes. A later file that
        # uses the saved mapping may reveal another dialect.
        names = {file_dialect.name for file_dialect in self._dialects}
        is_decided = names != {"csv"} or any(file.has_backslashes for file in self.files)
        self.dialect = names.pop() if is_decided and len(names) == 1 else ""

    def _layout_of_later_file(self, file: TextFile, delimiter: str, dialect: str) -> CsvLayout:
        """Return the layout of a later file, or that of the first file if it has no header."""
        layout, _ = _layout_of(file, delimiter, dialect, self._named_lines)
        first_names = _normalized_names(self._layout.header)
        file_names = _normalized_names(layout.header)
        if sorted(file_names) == sorted(first_names) and (
            file_names == first_names or len({*first_names}) == len(first_names)
        ):
            return layout
        # The names differ. Decide whether the file's first row is data, or another header.
        shared_count = len({*file_names} & {name.partition(":")[0] for name in first_names} - {""})
        is_header = layout.has_numbers and not any(map(str.isdigit, file_names))
        is_data = 2 * shared_count <= len(first_names) and not is_header
        if self._layout.has_graph_header:  # neo4j-admin takes each later line for data
            is_data |= not shared_count
        elif self.files[0].lines > self._layout.header_line + 1:  # words may be another header
            is_data &= not shared_count and any(
                re.search(r"^-?\d|\d\d", cell) for cell in file_names
            )
        if not is_data:
            raise FileProblem(
                f"{file.path} seems to have other columns than {self.files[0].path}: "
                f"{', '.join(filter(None, layout.header))}. Give it a {option('nodes')} or "
                f"{option('relationships')} of its own, or a header with the same names"
            )
        return replace(self._layout, found=Header(self._layout.header))

    def _use_exported_types(self, types: dict[str, str]) -> None:
        """Use the column types that an exported file declares, instead of guessing them."""
        self.is_typed_in = False
        # Blanks belong to a name only if the export has written them.
        self.raw_header = [
            cell if cell in types else cell and cell.strip() for cell in self.raw_header
        ]
        names = zip(self.header, self.raw_header, strict=True)
        self.exported_types = {name: types[raw] for name, raw in names if raw in types}
        self.notes += [
            f"rayft_types does not list {name!r}, so it is text"
            + hint(f"; {option('column')} gives it another type")
            for name in self.header
            if name not in self.exported_types
        ]

    def _is_cut_off(self, line: str) -> bool:
        """Whether a line is a record with fewer cells than the header."""
        parts = line.split('"')
        if not line.strip() or _LAST_LINE.fullmatch(line) or len(parts) % 2 == 0:
            return False  # with an odd quote, the record has begun on an earlier line
        # The even parts are the text outside quotes.
        return "".join(parts[::2]).count(self._layout.delimiter) + 1 < len(self._layout.header)

    def blocks(self) -> Iterator[TableBlock]:
        for file, dialect in zip(self.files, self._dialects, strict=True):
            yield from self._spool.kept(file, self._blocks(file, dialect))

    def _blocks(self, file: TextFile, dialect: CsvDialect) -> Iterator[TableBlock]:
        """Yield the records of one file below its header, in blocks."""
        layout = self._layouts[file]
        first_names = _normalized_names(self._layout.header)
        file_names = _normalized_names(layout.header)
        # For each column of the first file, its position in this file.
        order = (
            range(len(first_names))
            if file_names == first_names
            else list(map(file_names.index, first_names))
        )
        trims = is_gremlin_header(layout.header)  # Neptune's format ignores spaces outside quotes
        partition = partition_of(file.path)
        for block in dialect.blocks(
            file,
            layout.delimiter,
            len(first_names),
            self._ignores_extra_columns,
            trims,
            self._protected,
        ):
            block.file = str(file.path)
            block = self._below_header(block, layout)
            block.columns = [block.columns[place] for place in order]
            if self._types_position is not None:
                others = (c for n, c in enumerate(block.columns) if n != self._types_position)
                block.columns = list(map(_unguarded_cells, others))
            elif not self._layout.has_graph_header:
                block = _without_shell_decoration(block, layout.header_line, file.lines)
            constant = ([partition.get(name)] * len(block.lines) for name in self.partitions)
            block.columns = [*block.columns, *map(TextCells.picked, constant)]
            block.broken = [(line, why) for line, why in block.broken if line > layout.header_line]
            if len(block.lines) or block.broken:
                yield block

    @property
    def may_have_header_as_row(self) -> bool:
        """Whether a row that equals the header may be data, because all columns are text."""
        layout = self._layout
        return not (layout.has_numbers or layout.has_graph_header or self.has_named_header)

    def _below_header(self, block: TableBlock, layout: CsvLayout) -> TableBlock:
        """Drop the header, and its repetitions in files that were joined."""
        kept = block.lines > layout.header_line
        if not self.has_named_header:
            for row in _header_rows(block, layout):
                # A byte order mark proves that another file began in this line.
                is_file_start = (block.columns[0][row] or "").startswith("\ufeff")
                if kept[row] and self.may_have_header_as_row and not is_file_start:
                    # The row might be data, so the user is asked before it is left out.
                    name = f"{self.name}:headers"
                    text = (
                        f"line {block.lines[row]} equals the header, as in files that were joined"
                    )
                    self.omissions.setdefault(name, text)
                    self.alternatives[name] = "it is a row of data", self.header_lines
                kept[row] = False
        return block if kept.all() else take_records(block, kept)


def _layout_of(
    file: TextFile, delimiter: str, dialect: str, header_lines: range
) -> tuple[CsvLayout, list[str]]:
    """Guess a file's layout, and return it with the sample of lines that was read."""
    with file.open() as text:
        sample = list(islice(text, _SAMPLE_LINES))
    swapped = DIALECTS[dialect or "csv"].swapped
    layout = find_layout(map(swapped, sample), delimiter, header_lines, str(file.path))
    names = [cell and swapped(cell) for cell in layout.header]
    return replace(layout, found=replace(layout.found, names=names)), sample


def _normalized_names(header: Sequence[str | None]) -> list[str]:
    """Normalize the names of a header for comparison: no blanks around them, and lower case."""
    return [(cell or "").strip("\ufeff \t").casefold() for cell in header]


def _header_rows(block: TableBlock, layout: CsvLayout) -> Iterator[int]:
    """Yield the rows that repeat the header. Raises ``FileProblem`` if one reorders its names."""
    names = [cell and cell.strip() for cell in layout.header]
    possible_first_cells = frozenset(
        mark + name for name in names if name for mark in ("", "\ufeff")
    )
    suspects = (TextCells.of(block.columns[0]) or TextCells.picked(block.columns[0])).among(
        possible_first_cells
    )
    if len(names) > 1:
        for row in suspects.nonzero()[0].tolist():
            row_cells = [(cells[row] or "").strip("\ufeff \t") or None for cells in block.columns]
            if row_cells != names and {*row_cells} == {*names}:
                origin = Origin(block.file, block.lines.item(row))
                raise FileProblem(f"{origin}: this header has another order. Split the file here")
            if row_cells == names:
                yield row


def _unguarded_cells(cells: Sequence[Any]) -> Sequence[Any]:
    """Remove the apostrophes by which an export keeps spreadsheets from running formulas."""
    if ord("'") not in in_utf8(cells)[1]:
        return cells
    # The guard may hide a blank at the start of the text.
    return TextCells.picked([Quoted(unguarded(c)) if c and c[0] == "'" else c for c in cells])


def _without_shell_decoration(block: TableBlock, header_line: int, line_count: int) -> TableBlock:
    """Drop the line of dashes below the header, and the row count, that SQL shells print."""
    count = len(block.lines)
    kept = np.ones(count, np.bool_)
    if count:
        # Only a block's first and last row can be such lines, and only near the file's ends.
        for row in {0, count - 1}:
            if header_line + 1 < block.lines[row] < line_count - 3:
                continue
            line = block.lines[row]
            text = "".join(cells[row] or "" for cells in block.columns).strip()
            is_rule = line == header_line + 1 and not text.strip("-+ ")
            is_rule = is_rule and any("--" in (cells[row] or "") for cells in block.columns)
            kept[row] = not (is_rule or (line >= line_count - 3 and _LAST_LINE.fullmatch(text)))
    return block if kept.all() else take_records(block, kept)


def _has_blank_delimiter(sample: Sequence[str]) -> bool:
    """Whether lines look space-delimited: they have equally many words, and end in a number."""
    rows = [line.split() for line in sample if line.strip() and not line.startswith("#")]
    widths = set(map(len, rows))
    are_numbers = all(re.fullmatch(r"-?[\d.]+", row[-1]) for row in rows[1:])
    return len(rows) > 1 and len(widths) == 1 and min(widths) > 1 and are_numbers
