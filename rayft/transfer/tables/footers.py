"""Recognizes the last row of a file as a footer: totals, or a remark below a column of numbers.

A word such as "Total" may also be a name. So a number beside it must be the sum of its column.

An import reads its rows through ``without_footers``. In this file, the last line is dropped::

    name,amount
    Ann,3
    Bo,4
    Total,7

An *omission* is something in a file that the import would leave out, and therefore asks about.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from decimal import Decimal
from itertools import chain, filterfalse, pairwise
from math import isfinite
from typing import Any, Final

from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.table import Table
from rayft.transfer.typed_text import TextConventions, parse_scalar

TOTAL: Final = re.compile(r"(grand )?totals?:?|sum:?|summe:?|gesamt(summe)?:?", re.IGNORECASE)
_READINGS: Final = (TextConventions(decimal="."), TextConventions(decimal=","))
_UNITS: Final = "$€£¥% "
_FLOAT_ERROR: Final = 1e-12


def without_footers(
    table: Table, report: Callable[[int], None] = lambda line: None
) -> Iterator[TableBlock]:
    """Yield a table's blocks without the footer of each file. ``report`` gets its line.

    A footer with cells that are no sums becomes one of the table's omissions.
    """
    for block, following in pairwise(chain(table.blocks(), [None])):
        assert block is not None
        is_last = following is None or following.file != block.file
        sums = _footer_sums(table, block) if is_last and len(block.lines) else None
        if sums is not None:
            report(line := block.lines.item(-1))
            others = _texts(c[-1] for n, c in enumerate(block.columns) if n not in sums)
            if other := next(filterfalse(TOTAL.fullmatch, others), ""):
                text = f"line {line} seems to be a footer, but {other[:60]!r} is no column's sum"
                table.omissions[f"{table.name}:footer"] = text
            block = take_records(block, [True] * (len(block.lines) - 1) + [False])
        yield block


def _texts(cells: Iterable[Any]) -> list[str]:
    return [text for cell in cells if cell is not None and (text := str(cell).strip())]


def _footer_sums(table: Table, block: TableBlock) -> set[int] | None:
    """The columns with sums in the last row of a file. None: that is a row like the others."""
    cells = _texts(column[-1] for column in block.columns)
    words = [cell for cell in cells if any(map(str.isalpha, cell))]
    # In a footer, the first filled cell is the only one with letters.
    if not words or words != cells[:1] or len(block.columns) == 1:
        return None
    is_total = len(cells) > 1 and TOTAL.fullmatch(cells[0])
    if is_total and (sums := _columns_with_sums(table, block)):
        return sums
    # Without sums, a footer is "Total" or a lone remark below a first column of integers.
    *above, last = map(str, block.columns[0])
    breaks_integer_column = above and last.strip() == cells[0] and all(map(str.isdigit, above))
    return (
        set()
        if breaks_integer_column and (is_total or (len(cells) == 1 and " " in cells[0]))
        else None
    )


def _columns_with_sums(table: Table, last: TableBlock) -> set[int]:
    """The columns whose cell in the last row of a file is the sum of the numbers above it."""
    # The last row's numbers, keyed by the column's position and the assumed decimal separator.
    totals = {
        (place, reading): total
        for place, column in enumerate(last.columns)
        for reading in _READINGS
        if (total := _number(column[-1], reading)) is not None
    }
    sums = dict.fromkeys(totals, 0.0)
    counts = dict.fromkeys(totals, 0)
    for block in table.blocks():
        if block.file == last.file:
            for place, reading in totals:
                numbers = [_number(cell, reading) for cell in block.columns[place]]
                sums[place, reading] += sum(filter(None, numbers))
                counts[place, reading] += len(numbers) - numbers.count(None)
    sum_columns = set()
    for key, total in totals.items():  # the sums and counts include the last row itself
        # A spreadsheet sums exact values, and may save fractions rounded.
        digits = -int(Decimal(repr(total)).as_tuple().exponent)
        tolerance = (
            0 if total.is_integer() else min(counts[key] * 0.5 / 10**digits, abs(total) / 1e3)
        )
        if counts[key] > 1 and abs(sums[key] - 2 * total) <= tolerance + abs(total) * _FLOAT_ERROR:
            sum_columns.add(key[0])
    # A zero, or the copy of a single number, may be chance. Neither shows that the row has totals.
    is_convincing = any(
        place in sum_columns and counts[place, reading] > 2 and total != 0
        for (place, reading), total in totals.items()
    )
    return sum_columns if is_convincing else set()


def _number(cell: Any, reading: TextConventions) -> float | None:
    """The finite number in a cell, without a currency or percent sign; None if it has none."""
    if type(cell) in (int, float):
        return float(cell) if isfinite(cell) else None
    if isinstance(cell, str):
        with suppress(ValueError):
            number: float = parse_scalar(cell.strip(_UNITS), "double", reading)
            return number if isfinite(number) else None
    return None
