"""Guesses the delimiter and the header of a CSV file from its first lines."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice, pairwise
from statistics import multimode
from typing import Any, Final

from rayft.actors.base.csv_reader import BadRecord, read_records
from rayft.graph.library.procedures.csv_layout import DELIMITERS
from rayft.transfer.tables.csv_types import is_types_header
from rayft.transfer.tables.type_guess import NULL_MARKS

Cells = list[str | None]

_SAMPLE: Final = 50
_TITLES: Final = 5  # more lines above a header are titles only if as many rows follow
_SEPARATOR: Final = re.compile(r'"?sep=(.)"?')
_NUMBER: Final = re.compile(r" *-?\d[\d.,:/ -]*")
_GRAPH_COLUMN: Final = re.compile(r":(ID|LABEL|START_ID|END_ID|TYPE)\b|^\s*~(id|from)\s*$")


@dataclass(frozen=True, slots=True)
class CsvLayout:
    """The delimiter and the header of a CSV file."""

    delimiter: str
    header: Sequence[str | None] = ()
    header_line: int = 0
    above: str = ""  # see ``above_header``
    has_numbers: bool = False  # whether a name stands above a column of numbers

    @property
    def has_graph_header(self) -> bool:
        """Whether the header is for ``neo4j-admin`` or Neptune, whose files are plain CSV."""
        return _names_graph(self.header)


def find_layout(lines: Iterable[str], delimiter: str = "") -> CsvLayout:
    """Guess a CSV file's delimiter and header from its first lines."""
    sample = list(islice(lines, 4 * _SAMPLE))
    declared = _SEPARATOR.fullmatch(sample[0].strip()) if sample else None
    if declared:  # Excel's "sep=;" line names the delimiter
        delimiter = declared[1]
        sample[0] = "\n"
    if not delimiter:
        delimiter = max(DELIMITERS, key=lambda one: _regularity(sample, one))
    found = _sampled(sample, delimiter)
    if not found:
        return CsvLayout(delimiter)
    rows = [cells for _, cells in found]
    place = header_place(rows)
    for number, cells in enumerate(rows[:place]):
        if _names_graph(cells) or any(map(is_types_header, cells)):
            place = min(place, number)
    above = above_header(rows, [line for line, _ in found], place)
    return CsvLayout(delimiter, rows[place], found[place][0], above, _has_numbers(rows[place:]))


def header_place(rows: Sequence[Sequence[Any]]) -> int:
    """Find the header among the first rows: the first one about as wide as those below it."""
    rows = rows[:_SAMPLE]
    filled = [[n for n, cell in enumerate(row) if cell is not None] for row in rows]
    first = next((n for n, places in enumerate(filled) if len(places) > 1), 0)
    # A remark beside a single column, or pandas' index without a name, makes no titles.
    has_index = len(rows[0]) == 2 and filled[0] == [1]
    if has_index or first > max(len(rows) - first, _TITLES):
        return 0
    span = max(multimode(places[-1] - places[0] + 1 for places in filled[first:]))
    if span == 1 and len(rows[0]) == len(rows[first]):
        return 0
    return next((n for n in range(first, len(rows)) if len(filled[n]) >= span - 1), first)


def _has_numbers(rows: Sequence[Sequence[Any]]) -> bool:
    """Whether the first row has a word above a column of numbers or dates."""
    filled = (column for column in zip(*rows, strict=False) if column[0] is not None)
    columns = ([str(cell) for cell in column if cell is not None] for column in filled)
    named = (cells for name, *cells in columns if name[:1].isalpha() and name not in NULL_MARKS)
    return any(cells and all(map(_NUMBER.fullmatch, cells)) for cells in named)


def above_header(rows: Sequence[Sequence[Any]], lines: Sequence[int], place: int) -> str:
    """Show the first row above the header ``rows[place]`` that is no plain title, if any."""
    has_digits = [bool(re.search(r"\d", "".join(map(str, row)))) for row in rows[: place + 2]]
    # Several rows may be the start of a column, beside which only later rows have remarks.
    is_marked = lines[place] - lines[place - 1] > 1 or _has_numbers(rows[place:])
    is_wide = sum(map(bool, rows[place])) > 3
    is_marked |= not has_digits[place] and (is_wide or any(has_digits[:place]))
    words = sum(" " not in "".join(map(str, row)) for row in rows[:place])
    may_be_column = place > (_TITLES if is_marked and words < 3 else 1)
    for number, row in enumerate(rows[:place]):
        cells = [str(cell) for cell in row if cell is not None]
        is_sentence = not may_be_column and all(cell[:1] == " " for cell in cells[1:])
        # The title of a group of columns has empty cells to its right. So may a header with
        # unnamed columns, unless the next row is words above numbers.
        has_gaps = all(None in pair for pair in pairwise(row))
        is_groups = has_gaps and has_digits[number:] == [False, False, True] and number == place - 1
        if not (cells[0].startswith("#") or is_sentence or is_groups):
            return ", ".join(cells)[:60]
    return ""


def titles_omission(table: str, line: int, above: str) -> dict[str, str]:
    """The omission for the result of ``above_header``."""
    text = f"the header seems to be line {line}, below {above!r}"
    return {f"{table}:titles": text} if above else {}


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
    widths = Counter(len(cells) for _, cells in _sampled(sample, delimiter) if len(cells) > 1)
    return max(((count, width) for width, count in widths.items()), default=(0, 0))
