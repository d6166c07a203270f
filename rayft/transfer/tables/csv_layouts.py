"""Guesses the delimiter and the header of a CSV file from its first lines."""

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
    found: Header = field(default_factory=Header)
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
    declared = _SEPARATOR.fullmatch(sample[0].strip()) if sample else None
    if declared:  # Excel's "sep=;" line names the delimiter
        delimiter = declared[1]
        sample[0] = "\n"
    is_guessed = not delimiter
    skipped = max(named.start - 1, 0)
    sample[:skipped] = ["\n"] * skipped
    delimiter = delimiter or max(DELIMITERS, key=lambda one: _regularity(sample, one))
    found = _sample_records(sample, delimiter)
    if not (found or named):
        return CsvLayout(delimiter)
    rows = [cells for _, cells in found]
    numbers = [line for line, _ in found]
    header = named_header(rows, numbers, named, origin) if named else _guessed_header(rows, numbers)
    below = [row for line, row in found if line >= header.lines.stop and row != header.names]
    layout = CsvLayout(delimiter, header, has_numbers([header.names, *below]))
    if is_guessed and delimiter in _WITHIN_CELLS and len(rows[0]) == 1:
        return _as_one_column(layout, _sample_records(sample, ","), below)
    return layout


def _guessed_header(rows: Sequence[Cells], lines: Sequence[int]) -> Header:
    header = find_header(rows, lines)
    for place, (line, cells) in enumerate(zip(lines, rows, strict=True)):
        is_declared = _has_graph_column(cells) or any(map(is_types_header, cells))
        if is_declared and line < header.lines.stop:
            return declared_header(rows, lines, place)
    return header


def _as_one_column(
    layout: CsvLayout, found: Sequence[tuple[int, Cells]], below: Sequence[Cells]
) -> CsvLayout:
    """Decide whether a first line without a delimiter is a title, or the only column's name."""
    if not found or any(len(cells) > 1 for _, cells in found):
        return layout
    (line, first), *_ = found
    header = layout.found
    column = Header(first, range(line, line + 1), is_guessed=header.is_guessed)
    if len(header.names) == 1 or 2 * sum(len(row) == 1 for row in below) > len(below):
        return CsvLayout(",", column)
    is_set_apart = str(first[0]).startswith("#") or found[1][0] > line + 1
    if is_set_apart or layout.has_numbers or layout.has_graph_header:
        return layout
    names = {*header.names} - {None}
    if any(len(row) > len(header.names) or not names.isdisjoint(row) for row in below):
        return CsvLayout(",", column)
    return replace(layout, found=replace(header, above=str(first[0]), other_lines=column.lines))


def _has_graph_column(cells: Sequence[str | None]) -> bool:
    """Whether a row has a column of neo4j-admin or Neptune, such as ``:ID`` or ``~id``."""
    return any(_GRAPH_COLUMN.search(cell or "") for cell in cells)


def _sample_records(sample: Sequence[str], delimiter: str) -> list[tuple[int, Cells]]:
    """Parse the first non-empty records of some lines, and return each with its line number."""
    found: list[tuple[int, Cells]] = []
    try:
        for records in read_records(["".join(sample)], delimiter, lenient=True):
            for at, cells in enumerate(records.rows()):
                if at not in records.faults and cells.count(None) < len(cells):
                    found.append((records.first_lines.item(at), cells))
    except BadRecord:
        pass  # reading reports the error later; the sample may also end within quotes
    return found[:SAMPLE_ROWS]


def _regularity(sample: Sequence[str], delimiter: str) -> tuple[int, int]:
    """Score a candidate delimiter by how consistently it splits the sample.

    Returns (number of records, cells per record) for the most common width above one.
    """
    widths = Counter(
        len(cells) for _, cells in _sample_records(sample, delimiter) if len(cells) > 1
    )
    return max(((count, width) for width, count in widths.items()), default=(0, 0))
