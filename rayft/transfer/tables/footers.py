"""Recognizes the last row of a file as a footer: totals, or a remark below a column of numbers.

A word such as "Total" may also be a name. So it needs evidence: a number beside it that is the sum
of its column, or its place below a column of ids.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain, pairwise
from math import isclose
from typing import Any, Final

from rayft.transfer.tables.csv_blocks import TableBlock, take_records
from rayft.transfer.tables.table import Table
from rayft.transfer.typed_text import TextConventions, parse_scalar

TOTAL: Final = re.compile(r"(grand )?totals?:?|sum:?|summe:?|gesamt(summe)?:?", re.IGNORECASE)
_READINGS: Final = (TextConventions(decimal="."), TextConventions(decimal=","))
_UNITS: Final = "$€£¥% "
# A spreadsheet sums exact values, and may save rounded ones.
_SUM_TOLERANCE: Final = 1e-3


def without_footers(
    table: Table, report: Callable[[int, bool], None] = lambda line, is_footer: None
) -> Iterator[TableBlock]:
    """Yield a table's blocks without the footer of each file.

    ``report`` gets the line of each last row that looks like a footer, and whether it is one.
    """
    for block, following in pairwise(chain(table.blocks(), [None])):
        assert block is not None
        is_last = following is None or following.file != block.file
        if is_last and len(block.lines) and (_is_remark(block) or _is_named_total(block)):
            is_footer = _is_remark(block) or _is_below_ids(block) or _has_sum(table, block)
            report(block.lines.item(-1), is_footer)
            block = take_records(block, [True] * (len(block.lines) - 1) + [not is_footer])
        yield block


def _last_cells(block: TableBlock) -> list[str]:
    return [str(column[-1]).strip() for column in block.columns if column[-1] is not None]


def _is_named_total(block: TableBlock) -> bool:
    cells = _last_cells(block)
    words = [cell for cell in cells if any(map(str.isalpha, cell))]
    return len(cells) > 1 and words == cells[:1] and bool(TOTAL.fullmatch(cells[0]))


def _is_remark(block: TableBlock) -> bool:
    last = str(block.columns[0][-1])
    is_alone = len(block.columns) > 1 and _last_cells(block) == [last]
    return is_alone and not re.fullmatch(r"[\w-]+", last) and _is_below_ids(block)


def _is_below_ids(block: TableBlock) -> bool:
    """Whether the first column has whole numbers in all rows but the last."""
    *above, last = map(str, block.columns[0])
    return bool(above) and not last.isdigit() and all(map(str.isdigit, above))


def _has_sum(table: Table, last: TableBlock) -> bool:
    """Whether a number in the last row of a file is the sum of at least two numbers above it."""
    totals = {
        (place, reading): total
        for place, column in enumerate(last.columns)
        for reading in _READINGS
        if (total := _number(column[-1], reading))
    }
    sums = dict.fromkeys(totals, 0.0)
    counts = dict.fromkeys(totals, 0)
    for block in table.blocks():
        for place, reading in totals if block.file == last.file else ():
            numbers = [_number(cell, reading) for cell in block.columns[place]]
            sums[place, reading] += sum(filter(None, numbers))
            counts[place, reading] += len(numbers) - numbers.count(None)
    # The sums and counts include the last row itself.
    return any(
        counts[key] > 2 and isclose(sums[key] - total, total, rel_tol=_SUM_TOLERANCE)
        for key, total in totals.items()
    )


def _number(cell: Any, reading: TextConventions) -> float | None:
    if type(cell) in (int, float):
        return float(cell)
    if isinstance(cell, str):
        with suppress(ValueError):
            number: float = parse_scalar(cell.strip(_UNITS), "double", reading)
            return number if number == number else None
    return None
