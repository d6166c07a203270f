"""Guesses the delimiter and the header of a CSV file from its first lines."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from rayft.actors.base.csv_reader import BadRecord, read_records
from rayft.graph.library.procedures.csv_layout import DELIMITERS
from rayft.transfer.tables.csv_types import is_types_header

Cells = list[str | None]

_SAMPLE: Final = 50
_SEPARATOR: Final = re.compile(r'"?sep=(.)"?')
_GRAPH_COLUMN: Final = re.compile(r":(ID|LABEL|START_ID|END_ID|TYPE)\b|^\s*~(id|from)\s*$")


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """The delimiter and the header of a CSV file."""

    delimiter: str
    header: Sequence[str | None] = ()
    header_line: int = 0
    notes: Sequence[str] = field(default=())

    @property
    def has_graph_header(self) -> bool:
        """Whether the header is for ``neo4j-admin`` or Neptune, whose files are plain CSV."""
        return _names_graph(self.header)


def find_layout(lines: Iterable[str], delimiter: str = "") -> CsvLayout:
    """Guess a CSV file's delimiter and header from its first lines.

    A line above the header, such as a title, has fewer cells than the records below.
    """
    sample = list(islice(lines, 4 * _SAMPLE))
    declared = _SEPARATOR.fullmatch(sample[0].strip()) if sample else None
    if declared:  # Excel's "sep=;" line names the delimiter
        delimiter, sample[0] = declared[1], "\n"
    if not delimiter:
        delimiter = max(DELIMITERS, key=lambda one: _regularity(sample, one))
    found = _sampled(sample, delimiter)
    if not found:
        return CsvLayout(delimiter)
    usual = Counter(len(cells) for _, cells in found).most_common(1)[0][0]
    for line, cells in found:
        filled = sum(cell is not None for cell in cells)
        # Pandas leaves the header of its index column empty.
        has_index = usual == len(cells) == 2 and cells[0] is None
        is_header = _names_graph(cells) or any(map(is_types_header, cells))
        if filled >= max(usual - 1, 1 if usual == 1 else 2) or has_index or is_header:
            notes = []
            if line != found[0][0]:
                notes.append(f"the header is in line {line}; the lines above it were left out")
            return CsvLayout(delimiter, cells, line, notes)
    return CsvLayout(delimiter, found[0][1], found[0][0])


def _names_graph(cells: Sequence[str | None]) -> bool:
    return any(_GRAPH_COLUMN.search(cell or "") for cell in cells)


def _sampled(sample: Sequence[str], delimiter: str) -> list[tuple[int, Cells]]:
    found: list[tuple[int, Cells]] = []
    try:
        for records in read_records(["".join(sample)], delimiter, lenient=True):
            for at, cells in enumerate(records.rows()):
                if at not in records.faults and cells.count(None) < len(cells):
                    found.append((records.first_lines.item(at), cells))
    except BadRecord:
        pass  # reading reports the error later; the sample may also end within quotes
    return found[:_SAMPLE]


def _regularity(sample: Sequence[str], delimiter: str) -> tuple[int, int]:
    """Score a candidate delimiter by how consistently it splits the sample.

    Returns (number of records, cells per record) for the most common width above one.
    """
    widths = Counter(len(cells) for _, cells in _sampled(sample, delimiter))
    widths.pop(1, None)
    width, count = max(widths.items(), key=lambda item: (item[1], item[0]), default=(0, 0))
    return count, width
