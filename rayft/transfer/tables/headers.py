"""Finds the header among the first rows of a CSV file or a sheet. An empty cell is ``None``.

``find_header`` guesses it, and ``named_header`` takes the lines that the user has named. A header
may have several rows, and may stand below a title::

    Sales in 2024                   a title, which is left out
            Cheese                  the title of a group of columns
    Shop    Hard      Soft          the names
            kg        kg            units
    North   12        7             data

A column's name then has the cells of all rows of the header, such as ``Cheese Hard kg``. If a row
above the header might be data, it is recorded (``Header.above``), and the import asks the user.

Here a *place* is an index into the sampled rows or into a row's cells, and a *line* is a row's
number in the file. They differ because empty rows are not sampled.
"""

import datetime
import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import multimode
from typing import Any, Final

from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.type_guess import NULL_MARKS

type Rows = Sequence[Sequence[Any]]

SAMPLE_ROWS: Final = 50
_TITLES: Final = 5  # more lines above a header are titles only if as many rows follow
_JOINED_MAX: Final = 3  # the most rows that are joined to the names from above, and from below
_NUMBER: Final = re.compile(r" *-?\d[\d.,:/ -]*")


@dataclass(frozen=True, slots=True)
class Header:
    """The names of a table's columns, and the lines that have them."""

    names: Sequence[Any] = ()
    lines: range = range(0)
    above: str = ""  # the first row above the header that is no plain title, if any
    is_guessed: bool = False  # whether it is not simply the first row, and no flag has named it
    other_lines: range = range(0)  # another header, which would keep the row ``above``

    def describe(self, table: Table) -> None:
        """Record in a table where its header is, and which rows above it would be left out."""
        table.header_lines = table.header_lines or self.lines
        table.has_guessed_header |= self.is_guessed
        if self.above:
            name = f"{table.name}:titles"
            text = f"the header seems to be line {self.lines[0]}, below {self.above!r}"
            table.omissions[name] = text
            if self.other_lines:
                table.alternatives[name] = "it belongs to the header", self.other_lines


def named_header(rows: Rows, lines: Sequence[int], named: range, origin: str) -> Header:
    """Return the header in the lines ``named``. Raises ``FileProblem`` if they are empty."""
    found = [row for line, row in zip(lines, rows, strict=True) if line in named]
    if not found:
        raise FileProblem(
            f"{origin}: the lines that are named as its header have no cells. Name other lines"
        )
    return Header(_joined_names(found), named)


def declared_header(rows: Rows, lines: Sequence[int], place: int) -> Header:
    """Return ``rows[place]`` as the header, for a format whose header can be recognized."""
    own = range(lines[place], lines[place] + 1)
    return Header(rows[place], own, _data_like_row_above(rows, lines, place))


def find_header(rows: Rows, lines: Sequence[int]) -> Header:
    """Guess a table's header from its first non-empty rows and their line numbers."""
    # Ignore the columns that are empty in all rows. ``place`` is the row with the names.
    used_columns = sorted({n for row in rows for n, cell in enumerate(row) if cell is not None})
    place = _place_of_names([[row[n] for n in used_columns if n < len(row)] for row in rows])
    cells = [[row[n] if n < len(row) else None for n in used_columns] for row in rows]
    if _is_data_below_header(cells, place):
        place -= 1
    # The header is the rows ``first`` to ``last``. Rows above the names join it only if it has
    # units, or if the names alone have gaps or repeat.
    last = place + _count_units(cells, place)
    first = place
    names = [name for name in cells[place] if name is not None]
    pairs = zip(cells[place - 1], cells[place], strict=True) if place else ()
    fills_gap = any(upper is not None and name is None for upper, name in pairs)
    if last > place or fills_gap or len(set(names)) < len(names):
        while place - first < _JOINED_MAX and _may_title_groups(cells, lines, first - 1):
            first -= 1
    header = _joined_names(rows[first : last + 1])
    # Look at the rows above, as if the header were one row. If the row just above may have titles
    # of groups, offer the user a header that includes it.
    joined_rows = [*rows[:first], header, *rows[last + 1 :]]
    above = _data_like_row_above(joined_rows, [*lines[: first + 1], *lines[last + 1 :]], first)
    has_groups = _may_title_groups(cells, lines, first - 1)
    with_row_above = range(lines[first] - 1, lines[last] + 1) if has_groups else range(0)
    header_lines = range(lines[first], lines[last] + 1)
    return Header(header, header_lines, above, is_guessed=last > 0, other_lines=with_row_above)


def _is_number(cell: Any) -> bool:
    if isinstance(cell, str):
        return _NUMBER.fullmatch(cell) is not None
    return isinstance(cell, int | float | datetime.date | datetime.time)


def _is_data_below_header(rows: Rows, place: int) -> bool:
    """Whether ``rows[place]`` is the first row of data below a header of two rows.

    It is if it has numbers, the two rows above have none, and together they name all its columns.
    """
    if place < 2 or not any(map(_is_number, rows[place])):
        return False
    groups, names, cells = rows[place - 2 : place + 1]
    are_words = not any(map(_is_number, (*groups, *names)))
    columns = zip(groups, names, cells, strict=True)
    return are_words and all(group or name for group, name, cell in columns if cell is not None)


def _count_units(rows: Rows, place: int) -> int:
    """Count the rows of units, such as "kg", between the names in ``rows[place]`` and the data."""
    header, *below = rows[place:]
    # The rows before the first row with a number may be units.
    unit_rows = next((n for n, row in enumerate(below) if any(map(_is_number, row))), 0)
    if not 0 < unit_rows <= _JOINED_MAX or any(row[0] is None for row in below[unit_rows:]):
        return 0
    for row in below[:unit_rows]:
        # Each cell that is filled, and does not repeat its name, must stand above a number, or
        # belong to a group of columns (its own name or the next one is empty). The first column has
        # no unit.
        unit_columns = [n for n, cell in enumerate(row) if cell not in (None, header[n])]
        are_units = [
            _is_number(below[unit_rows][n]) and row[n] not in NULL_MARKS for n in unit_columns
        ]
        in_groups = (None in header[n : n + 2] for n in unit_columns)
        fits = all(map(any, zip(are_units, in_groups, strict=True)))
        if 0 in unit_columns or not (fits and any(are_units)):
            return 0
    return unit_rows


def _may_title_groups(rows: Rows, lines: Sequence[int], place: int) -> bool:
    """Whether ``rows[place]`` may hold the titles of groups of columns for the row below it."""
    if place < 0 or lines[place] + 1 != lines[place + 1] or str(rows[place][0]).startswith("#"):
        return False
    return any(cell is not None for cell in rows[place][1:])


def _joined_names(rows: Rows) -> Sequence[Any]:
    """Join the rows of a header into one name for each column.

    The title of a group applies to all named columns up to the next title.
    """
    if len(rows) == 1:
        return rows[0]
    names: list[str | None] = []
    titles: list[Any] = [None] * len(rows)
    for place in range(max(map(len, rows))):
        column_cells = [row[place] if place < len(row) else None for row in rows]
        filled = [depth for depth, cell in enumerate(column_cells) if cell is not None]
        # Above its first filled cell, a column inherits the titles from the column to its left.
        name_parts = [*titles[: filled[0]], *column_cells[filled[0] :]] if filled else column_cells
        words = dict.fromkeys(
            " ".join(str(cell).split()) for cell in name_parts if cell is not None
        )
        names.append(" ".join(words) or None)
        # Only a cell with another one below it is the title of a group.
        lowest = name_parts[filled[-1]] if filled else None
        titles = [None if cell == lowest else cell for cell in name_parts]
    return names


def _place_of_names(rows: Rows) -> int:
    """Return the index of the header: the first row that is about as wide as those below it."""
    rows = rows[:SAMPLE_ROWS]
    filled = [[n for n, cell in enumerate(row) if cell is not None] for row in rows]
    first_with_several = next((n for n, places in enumerate(filled) if len(places) > 1), 0)
    # A remark beside a single column, or pandas' index without a name, makes no titles.
    has_index = len(rows[0]) == 2 and filled[0] == [1]
    if has_index or first_with_several > max(len(rows) - first_with_several, _TITLES):
        return 0
    # ``span`` is the most common width of a row, from its first filled cell to its last.
    span = max(multimode(places[-1] - places[0] + 1 for places in filled[first_with_several:]))
    if span == 1 and len(rows[0]) == len(rows[first_with_several]):
        return 0
    return next(
        (n for n in range(first_with_several, len(rows)) if len(filled[n]) >= span - 1),
        first_with_several,
    )


def has_numbers(rows: Rows) -> bool:
    """Whether the first row has a word above a column of numbers or dates."""
    filled = (column for column in zip(*rows, strict=False) if column[0] is not None)
    columns = ([str(cell) for cell in column if cell is not None] for column in filled)
    named = (cells for name, *cells in columns if name[:1].isalpha() and name not in NULL_MARKS)
    return any(cells and all(map(_NUMBER.fullmatch, cells)) for cells in named)


def _data_like_row_above(rows: Rows, lines: Sequence[int], place: int) -> str:
    """Return the text of the first row above the header that may be data, or "" if none is.

    The header is ``rows[place]``. Comments, sentences and titles of groups are not data.
    """
    has_digits = [bool(re.search(r"\d", "".join(map(str, row)))) for row in rows[: place + 2]]
    # The rows above may be data of a single column, beside which only later rows have remarks. More
    # of them are accepted as titles if the header stands out: by an empty line before it, by
    # numbers below it, or by having no digits while it is wide or the rows above have some.
    is_clear_header = lines[place] - lines[place - 1] > 1 or has_numbers(rows[place:])
    is_wide = sum(map(bool, rows[place])) > 3
    is_clear_header |= not has_digits[place] and (is_wide or any(has_digits[:place]))
    one_word_rows = sum(" " not in "".join(map(str, row)) for row in rows[:place])
    may_be_column = place > (_TITLES if is_clear_header and one_word_rows < 3 else 1)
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
