"""Records of CSV files: cells, line numbers, and what a delimiter and a header look like.

An empty cell is ``None``, and an empty cell in quotes is an empty string, as in
``neo4j-admin database import``. Python's ``csv`` does not tell them apart.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

__all__ = ["BadRecord", "Cells", "Layout", "find_layout", "records"]

Cells = list[str | None]

DELIMITERS: Final = ",;\t|"
# What a quote that is never closed may take with it.
RECORD_CHARS_MAX: Final = 64 * 2**20
_SAMPLE: Final = 50
_SEPARATOR: Final = re.compile(r'"?sep=(.)"?')
_GRAPH_COLUMN: Final = re.compile(r":(ID|LABEL|START_ID|END_ID|TYPE)\b")


class BadRecord(ValueError):
    """A CSV record has a quote that is never closed."""

    def __init__(self, line: int, reason: str) -> None:
        super().__init__(reason)
        self.line = line


def records(
    lines: Iterable[str], delimiter: str, first: int = 1
) -> Iterator[tuple[int, Cells | str]]:
    """Yield each non-empty CSV record's line number, with its cells or an error text.

    Args:
        first: the number of the first line.

    Raises:
        BadRecord: a quote is never closed.
    """
    numbered = enumerate(lines, first)
    for number, line in numbered:
        if line.isspace() and delimiter not in line:
            continue
        if '"' not in line:
            text = line.rstrip("\r\n")
            cells: Cells | str = [cell or None for cell in text.split(delimiter)]
        else:
            cells = _quoted(number, line, numbered, delimiter)
        if isinstance(cells, str) or any(cell is not None for cell in cells):
            yield number, cells


def _quoted(number: int, line: str, more: Iterator[tuple[int, str]], delimiter: str) -> Cells | str:
    cells: Cells = []
    text, position = line, 0
    while True:
        begin = position
        while text[begin : begin + 1] == " " != delimiter:
            begin += 1
        if text[begin : begin + 1] == '"':
            cell, text, position = _quoted_cell(number, text, begin + 1, more)
            rest = _until(text, position, delimiter)
            if text[position:rest].strip():
                return (
                    f"text follows the closing quote of {cell[:40]!r}; write quotes in text twice"
                )
            cells.append(cell)
        else:
            rest = _until(text, position, delimiter)
            cells.append(text[position:rest].rstrip("\r\n") or None)
        if rest >= len(text):
            return cells
        position = rest + 1


def _until(text: str, position: int, delimiter: str) -> int:
    end = text.find(delimiter, position)
    return len(text) if end < 0 else end


def _quoted_cell(
    number: int, text: str, begin: int, more: Iterator[tuple[int, str]]
) -> tuple[str, str, int]:
    """Read a quoted cell, which may span lines; return it, its last line and the position."""
    parts: list[str] = []
    size = 0
    while True:
        end = text.find('"', begin)
        if end < 0:
            parts.append(text[begin:])
            size += len(parts[-1])
            following = next(more, None)
            if following is None or size > RECORD_CHARS_MAX:
                raise BadRecord(number, "a quote that begins here is never closed")
            text, begin = following[1], 0
        elif text[end + 1 : end + 2] == '"':
            parts.append(text[begin : end + 1])
            begin = end + 2
        else:
            parts.append(text[begin:end])
            return "".join(parts), text, end + 1


@dataclass(frozen=True, slots=True)
class Layout:
    """The delimiter and the header of a CSV file."""

    delimiter: str
    header: Sequence[str | None] = ()
    header_line: int = 0
    notes: Sequence[str] = field(default=())

    @property
    def has_graph_header(self) -> bool:
        """Whether the header is one for ``neo4j-admin``, whose files are read as they are."""
        return _names_graph(self.header)


def find_layout(lines: Iterable[str], delimiter: str = "") -> Layout:
    """Guess a CSV file's delimiter and header from its first lines.

    What stands above the header, such as a title, has fewer cells than the records below.
    """
    sample = list(islice(lines, 4 * _SAMPLE))
    declared = _SEPARATOR.fullmatch(sample[0].strip()) if sample else None
    if declared:  # a line for Excel
        delimiter, sample[0] = declared[1], "\n"
    if not delimiter:
        delimiter = max(DELIMITERS, key=lambda one: _regularity(sample, one))
    found = _sampled(sample, delimiter)
    if not found:
        return Layout(delimiter)
    usual = Counter(len(cells) for _, cells in found).most_common(1)[0][0]
    for line, cells in found:
        filled = sum(cell is not None for cell in cells)
        has_index = usual == len(cells) == 2 and cells[0] is None  # pandas gives it no name
        if filled >= max(usual - 1, 1 if usual == 1 else 2) or has_index or _names_graph(cells):
            notes = []
            if line != found[0][0]:
                notes.append(f"the header is in line {line}; what stands above it was left out")
            return Layout(delimiter, cells, line, notes)
    return Layout(delimiter, found[0][1], found[0][0])


def _names_graph(cells: Sequence[str | None]) -> bool:
    return any(_GRAPH_COLUMN.search(cell or "") for cell in cells)


def _sampled(sample: Sequence[str], delimiter: str) -> list[tuple[int, Cells]]:
    found: list[tuple[int, Cells]] = []
    try:
        for line, cells in islice(records(sample, delimiter), _SAMPLE):
            if not isinstance(cells, str):
                found.append((line, cells))
    except BadRecord:
        pass  # said when it is read; the sample may also end within quotes
    return found


def _regularity(sample: Sequence[str], delimiter: str) -> tuple[int, int]:
    """How many sample records share the commonest width above one, and that width."""
    widths = Counter(len(cells) for _, cells in _sampled(sample, delimiter))
    widths.pop(1, None)
    width, count = max(widths.items(), key=lambda item: (item[1], item[0]), default=(0, 0))
    return count, width
