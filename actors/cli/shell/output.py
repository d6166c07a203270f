"""Results as text, row by row: a table, cypher-shell's plain form, CSV or JSON.

Each format is a function that takes the columns and the rows as they arrive, and gives lines. A
table looks at its first rows to choose the widths of its columns, and keeps no more than these. So
a result of any size takes little memory.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Any, Final

from wcwidth import wcswidth, wcwidth

from rayft.actors.transfer.cypher_text import shown
from rayft.actors.transfer.json_values import json_value
from rayft.actors.transfer.tables.spreadsheets import csv_lines

__all__ = ["FORMATS", "Row", "json_lines", "plain_lines", "table_lines"]

Row = Sequence[Any]

# Rows from which a table takes the widths of its columns.
SAMPLE_ROWS: Final = 1_000
_NARROWEST: Final = 4


def plain_lines(columns: Sequence[str], rows: Iterable[Row], width: int = 0) -> Iterator[str]:
    """As cypher-shell's ``--format plain``: a line for each row, values as Cypher writes them."""
    yield ", ".join(columns)
    for row in rows:
        yield ", ".join(map(shown, row))


def _csv(columns: Sequence[str], rows: Iterable[Row], width: int) -> Iterator[str]:
    return csv_lines(columns, rows)


def json_lines(columns: Sequence[str], rows: Iterable[Row], width: int = 0) -> Iterator[str]:
    """One JSON array with an object for each row, each on a line of its own."""
    before = "["
    for row in rows:
        record = {name: json_value(value) for name, value in zip(columns, row, strict=True)}
        yield before + json.dumps(record, ensure_ascii=False)
        before = ","
    yield "]" if before == "," else "[]"


def table_lines(columns: Sequence[str], rows: Iterable[Row], width: int = 0) -> Iterator[str]:
    """A table of at most ``width`` columns of the terminal (0: of any width).

    Text that does not fit continues on the next line of its cell.
    """
    texts = ([shown(value) for value in row] for row in rows)
    sample = list(islice(texts, SAMPLE_ROWS))
    wanted = [max(map(_width, cells)) for cells in zip(columns, *sample, strict=True)]
    widths = _fitted(wanted, width - 3 * len(columns) - 1) if width else wanted
    rule = "+".join(["", *("-" * (size + 2) for size in widths), ""])
    yield rule
    yield from _table_row(columns, widths)
    yield rule
    for cells in chain(sample, texts):
        yield from _table_row(cells, widths)
    yield rule


def _width(text: str) -> int:
    return len(text) if text.isascii() else max(wcswidth(text), 0)


def _fitted(wanted: Sequence[int], room: int) -> list[int]:
    """Widths that fit: the widest columns give way first."""
    widths = list(wanted)
    low, high = _NARROWEST, max(widths, default=0)
    while low < high:
        middle = (low + high + 1) // 2
        if sum(min(size, middle) for size in widths) <= room:
            low = middle
        else:
            high = middle - 1
    return [min(size, low) for size in widths]


def _table_row(cells: Sequence[str], widths: Sequence[int]) -> Iterator[str]:
    pieces = [_wrapped(cell, size) for cell, size in zip(cells, widths, strict=True)]
    for number in range(max(map(len, pieces), default=1)):
        line = "|"
        for parts, size in zip(pieces, widths, strict=True):
            text = parts[number] if number < len(parts) else ""
            line += f" {text}{' ' * (size - _width(text))} |"
        yield line


def _wrapped(text: str, size: int) -> list[str]:
    if _width(text) <= size:
        return [text]
    if text.isascii():
        return [text[start : start + size] for start in range(0, len(text), size)]
    parts, room = [""], size
    for character in text:
        needed = max(wcwidth(character), 0)
        if needed > room:
            parts.append("")
            room = size
        parts[-1] += character
        room -= needed
    return parts


FORMATS: Final[dict[str, Callable[[Sequence[str], Iterable[Row], int], Iterator[str]]]] = {
    "table": table_lines,
    "plain": plain_lines,
    "csv": _csv,
    "json": json_lines,
}
