"""Guesses the delimiter and the header of a CSV file from its first lines.

``csv_tables.py`` calls ``find_layout`` for each file. The delimiter is the one that splits the most
sampled records into equally many cells. ``headers.py`` then finds the header, which may stand below
titles and comments. A *graph header* has columns of ``neo4j-admin`` or Neptune, such as ``:ID``.
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Final

from rayft.actors.base.csv_reader import BadRecord, read_records
from rayft.graph.library.procedures.csv_layout import DELIMITERS
from rayft.transfer.tables.csv_types import is_types_header
from rayft.transfer.tables.headers import (
    SAMPLE_ROWS,
    Header,
    declared_header,
    find_header,
    has_numbers,
    named_header,
)

Cells = list[str | None]

_WITHIN_CELLS: Final = (";", "|")  # the delimiters that may also separate the items of one cell
_SEPARATOR: Final = re.compile(r'"?sep=(.)"?')
_GRAPH_COLUMN: Final = re.compile(r":(ID|LABEL|START_ID|END_ID|TYPE)\b|^\s*~(id|from)\s*$")


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """The delimiter and the header of a CSV file."""

    delimiter: str
    found: Header = field(default_factory=Header)  # the header's names and line numbers
    has_numbers: bool = False  # whether a name stands above a column of numbers

    @property
    def header(self) -> Sequence[str | None]:
        return self.found.names

    @property
    def header_line(self) -> int:
        """The last line of the header; 0 if the file has none."""
        return max(self.found.lines, default=0)

    @property
    def has_graph_header(self) -> bool:
        """Whether the header is for ``neo4j-admin`` or Neptune, whose files are plain CSV."""
        return _has_graph_column(self.header)


def find_layout(
    lines: Iterable[str], delimiter: str = "", named: range = range(0), origin: str = ""
) -> CsvLayout:
    """Guess a CSV file's delimiter and header from its first lines.

    ``named`` has the lines of the header, if the user has named them. Raises ``FileProblem`` about
    ``origin`` if those are empty.
    """
    sample = list(islice(lines, 4 * SAMPLE_ROWS))
    sep_line = _SEPARATOR.fullmatch(sample[0].strip()) if sample else None
    if sep_line:  # Excel's "sep=;" line names the delimiter
        delimiter = sep_line[1]
        sample[0] = "\n"
    is_guessed = not delimiter
    # Blank the lines above a named header, which keeps the line numbers.
    skipped = max(named.start - 1, 0)
    sample[:skipped] = ["\n"] * skipped
    delimiter = delimiter or max(DELIMITERS, key=lambda one: _regularity(sample, one))
    records = _sample_records(sample, delimiter)
    if not (records or named):
        return CsvLayout(delimiter)
    rows = [cells for _, cells in records]
    line_numbers = [line for line, _ in records]
    header = (
        named_header(rows, line_numbers, named, origin)
        if named
        else _guessed_header(rows, line_numbers)
    )
    data_rows = [row for line, row in records if line >= header.lines.stop and row != header.names]
    layout = CsvLayout(delimiter, header, has_numbers([header.names, *data_rows]))
    # A file with one column of values such as "a;b" only seems to be split by semicolons.
    if is_guessed and delimiter in _WITHIN_CELLS and len(rows[0]) == 1:
        return _as_one_column(layout, _sample_records(sample, ","), data_rows)
    return layout


def _guessed_header(rows: Sequence[Cells], lines: Sequence[int]) -> Header:
    """Guess the header. A row that names graph columns or types wins over any later row."""
    header = find_header(rows, lines)
    for place, (line, cells) in enumerate(zip(lines, rows, strict=True)):
        is_declared = _has_graph_column(cells) or any(map(is_types_header, cells))
        if is_declared and line < header.lines.stop:
            return declared_header(rows, lines, place)
    return header


def _as_one_column(
    layout: CsvLayout, comma_records: Sequence[tuple[int, Cells]], data_rows: Sequence[Cells]
) -> CsvLayout:
    """Decide whether a first line without a delimiter is a title, or the only column's name.

    For example, ``tags`` above ``a;b`` and ``c;d`` may name one column of lists, or be the title of
    a table with the header ``a;b``. ``layout`` is the reading with the guessed delimiter.
    ``comma_records`` is the same sample split at commas, which gives single cells if the file has
    one column.
    """
    if not comma_records or any(len(cells) > 1 for _, cells in comma_records):
        return layout
    (line, first), *_ = comma_records
    header = layout.found
    single_column_header = Header(first, range(line, line + 1), is_guessed=header.is_guessed)
    # One column: the header, or most rows, have no delimiter either.
    if len(header.names) == 1 or 2 * sum(len(row) == 1 for row in data_rows) > len(data_rows):
        return CsvLayout(",", single_column_header)
    # A title: it is a comment or followed by an empty line, or the next line is a clear header.
    is_set_apart = str(first[0]).startswith("#") or comma_records[1][0] > line + 1
    if is_set_apart or layout.has_numbers or layout.has_graph_header:
        return layout
    # One column: the supposed header is too short, or its names recur as values.
    names = {*header.names} - {None}
    if any(len(row) > len(header.names) or not names.isdisjoint(row) for row in data_rows):
        return CsvLayout(",", single_column_header)
    # Both readings are possible. Record the other one, so that the user is asked.
    return replace(
        layout, found=replace(header, above=str(first[0]), other_lines=single_column_header.lines)
    )


def _has_graph_column(cells: Sequence[str | None]) -> bool:
    """Whether a row has a column of neo4j-admin or Neptune, such as ``:ID`` or ``~id``."""
    return any(_GRAPH_COLUMN.search(cell or "") for cell in cells)


def _sample_records(sample: Sequence[str], delimiter: str) -> list[tuple[int, Cells]]:
    """Parse the first non-empty records of some lines, and return each with its line number."""
    sampled: list[tuple[int, Cells]] = []
    try:
        for records in read_records(["".join(sample)], delimiter, lenient=True):
            for position, cells in enumerate(records.rows()):
                if position not in records.faults and cells.count(None) < len(cells):
                    sampled.append((records.first_lines.item(position), cells))
    except BadRecord:
        pass  # reading reports the error later; the sample may also end within quotes
    return sampled[:SAMPLE_ROWS]


def _regularity(sample: Sequence[str], delimiter: str) -> tuple[int, int]:
    """Score a candidate delimiter by how consistently it splits the sample.

    Returns (number of records, cells per record) for the most common width above one.
    """
    widths = Counter(
        len(cells) for _, cells in _sample_records(sample, delimiter) if len(cells) > 1
    )
    return max(((count, width) for width, count in widths.items()), default=(0, 0))
