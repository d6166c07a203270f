"""Formats rows as a text table, for the shell and for ``print``.

Column widths are computed for a thousand rows at a time, and only those rows are buffered. So a
result of any size takes little memory. ``rich`` measures and wraps the text. Its ``Table`` is not
used, because it needs all rows first, has no vertical form, and takes 80 times as long for a row.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, islice, zip_longest
from typing import TYPE_CHECKING, Any, Final

from rayft._lazy_modules import LazyModule
from rayft.graph.cypher.syntax.literals import CONTROLS, shown

if TYPE_CHECKING:
    from rich import cells, console
    from rich import text as rich_text
else:
    cells = LazyModule("rich.cells")
    console = LazyModule("rich.console")
    rich_text = LazyModule("rich.text")


Row = Sequence[Any]

# The number of rows that are read at a time to choose the column widths.
SAMPLE_ROWS: Final = 1_000
# A longer word, such as a URL, may be broken. Numbers, times and element ids are shorter.
_WORD_WIDTH_MAX: Final = 60


def table_lines(
    columns: Sequence[str],
    rows: Iterable[Row],
    width: int = 0,
    text: Callable[[Any], str] = shown,
    *,
    word_width_max: int = _WORD_WIDTH_MAX,
) -> Iterator[str]:
    """Yield the lines of a table that is at most ``width`` characters wide (0: unlimited).

    Cell text is word-wrapped. If later rows need different column widths, the heading is repeated.
    If the columns cannot fit without breaking words of up to ``word_width_max`` characters, each
    row is shown vertically, with one line per column.
    """
    columns = [name.translate(CONTROLS) for name in columns]
    texts = ([text(value) for value in row] for row in rows)
    wanted = [_width(name) for name in columns]
    needed = [min(_longest_word(name), word_width_max) for name in columns]
    widths: list[int] = []
    printed = 0
    while (sample := list(islice(texts, SAMPLE_ROWS))) or not widths:
        for place, column in enumerate(zip(*sample, strict=True)):
            wanted[place] = max(wanted[place], *map(_width, column))
            needed[place] = min(max(needed[place], *map(_longest_word, column)), word_width_max)
        room = width - 3 * len(columns) - 1 if width else sum(wanted)
        if sum(needed) > room:
            if not sample:
                yield from _wrapped(", ".join(columns), width)
            elif widths:
                yield _rule(widths)
            yield from _record_lines(columns, chain(sample, texts), width, printed + 1)
            return
        if (fitted := _fitted(wanted, needed, room)) != widths:
            widths = fitted
            yield from (_rule(widths), *_table_row(columns, widths), _rule(widths))
        for row in sample:
            yield from _table_row(row, widths)
        printed += len(sample)
        if not columns:
            return
    yield _rule(widths)


def _record_lines(
    columns: Sequence[str], rows: Iterable[Sequence[str]], width: int, first_number: int
) -> Iterator[str]:
    """Format rows vertically, like psql's expanded display: a heading, then a line per column."""
    names = min(max(map(_width, columns)), max(width // 2, 1))
    values = max(width - names - 3, 1)
    for number, row in enumerate(rows, first_number):
        yield f"-[ row {number} ]".ljust(width, "-")
        for column, cell in zip(columns, row, strict=True):
            lines = zip_longest(_wrapped(column, names), _wrapped(cell, values), fillvalue="")
            for name, part in lines:
                yield f"{_padded(name, names)} | {part}".rstrip()


def _width(text: str) -> int:
    return len(text) if text.isascii() else cells.cell_len(text)


def _longest_word(text: str) -> int:
    return max(map(_width, text.split(" ")))


def _fitted(wanted: Sequence[int], needed: Sequence[int], room: int) -> list[int]:
    """Return column widths between ``needed`` and ``wanted`` that fit into ``room``.

    The widest columns shrink first.
    """

    def capped(cap: int) -> list[int]:
        return [max(least, min(most, cap)) for least, most in zip(needed, wanted, strict=True)]

    caps = range(1, max(wanted, default=0) + 1)
    return capped(bisect_right(caps, room, key=lambda cap: sum(capped(cap))))


def _rule(widths: Sequence[int]) -> str:
    return "+".join(["", *("-" * (size + 2) for size in widths), ""])


def _padded(text: str, size: int) -> str:
    return text + " " * (size - _width(text))


def _table_row(row: Sequence[str], widths: Sequence[int]) -> Iterator[str]:
    for texts in zip_longest(*map(_wrapped, row, widths), fillvalue=""):
        yield f"| {' | '.join(map(_padded, texts, widths))} |"


def _wrapped(text: str, size: int) -> list[str]:
    """Word-wrap text to a width of ``size``. Only a word that is wider than a line is broken."""
    if _width(text) <= size:
        return [text]
    return [line.plain.rstrip() for line in rich_text.Text(text).wrap(console.Console(), size)]
