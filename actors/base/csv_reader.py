"""A lenient CSV parser, used by LOAD CSV and for imports that are not strictly RFC 4180.

Text is split in bulk, without a Python loop over its characters. A regular expression takes the
quoted cells out, and leaves one quote in the place of each. What remains is split at its line ends
and delimiters, and the quoted cells are put back.

Imports give regular CSV to Arrow's faster reader (``csv_blocks.py``). That cannot replace this one:
it silently reads ``"a"b`` as ``ab``, allows no blank before a quote and no rows of uneven widths,
and does not say which cells had quotes.

For example, the line ``1,"a,b",x`` becomes the *bare* text ``1,",x`` and the quoted cell ``a,b``.
Splitting gives ``1``, ``"`` and ``x``, and the lone quote is then replaced by that cell.
``read_records`` is the entry point.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from io import StringIO
from itertools import compress, repeat
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec import Struct

from rayft.graph.values.vector import IntArray

# The maximum length of a record, which bounds the text that an unclosed quote can consume. A cell
# may be as long as a property.
RECORD_CHARS_MAX: Final = 64 * 2**20


class BadRecord(ValueError):
    """The record that begins on ``line`` never ends, so no later record can be read."""

    def __init__(self, line: int, reason: str, *, is_last: bool = False) -> None:
        super().__init__(reason)
        self.line = line
        self.is_last = is_last  # whether the reader had reached the end of the text


class Fault(NamedTuple):
    """A malformed cell with text after its closing quote, such as ``"a"b``.

    ``rest`` is the remainder of the line, from the closing quote on.
    """

    cell: str
    rest: str

    def __str__(self) -> str:
        return (
            f"text follows the closing quote of {self.cell[:40]!r}; double each quote inside a "
            "quoted cell"
        )


class Records(Struct, frozen=True):
    """A batch of consecutive records. Empty lines do not count as records."""

    cells: list[Any]  # the cells of all records, concatenated
    widths: IntArray  # the number of cells in each record
    first_lines: IntArray
    last_lines: IntArray
    faults: dict[int, Fault]  # the malformed cells, keyed by the index of their record
    chars: int  # the total length of the records' text
    next_line: int  # the line after them; 0 if a further record has begun, and is not complete

    def rows(self) -> list[list[Any]]:
        """The cells of each record."""
        cells = self.cells
        ends = np.cumsum(self.widths).tolist()
        return [cells[start:end] for start, end in zip([0, *ends], ends, strict=False)]


def read_records(
    pieces: Iterable[str],
    delimiter: str,
    quote: str = '"',
    *,
    lenient: bool = False,
    trims: bool = False,
    line: int = 1,
    convert_quoted: Callable[[list[str]], list[str]] = list,
) -> Iterator[Records]:
    """Yield the records of a text, whose ``pieces`` consist of whole lines.

    Args:
        lenient: blanks around a quoted cell and lines of blanks are left out, and an empty cell
            without quotes is ``None``.
        trims: with ``lenient``, blanks around a cell without quotes are left out, too.
        line: the number of the first line.
        convert_quoted: gets the text of the quoted cells, and returns the cells.

    Raises:
        BadRecord: a quote is never closed, or the quote character equals the delimiter.
    """
    if delimiter == quote:
        raise BadRecord(1, f"{quote!r} cannot be both the delimiter and the quote")
    text = ""
    pieces = iter(pieces)
    # A record that continues in the next piece is read again, each time with twice as much text.
    while len(text) <= RECORD_CHARS_MAX and (more := _at_least(pieces, len(text) + 1)):
        records, line, text = _split(
            text + more, line, delimiter, quote, lenient, trims, convert_quoted
        )
        yield records
    if text:
        is_last = len(text) <= RECORD_CHARS_MAX
        raise BadRecord(line, "a quote that begins here is never closed", is_last=is_last)


def _at_least(pieces: Iterator[str], chars: int) -> str:
    """Join the next pieces until they have ``chars`` characters, or until there are no more."""
    found: list[str] = []
    while chars > 0 and (piece := next(pieces, "")):
        found.append(piece)
        chars -= len(piece)
    return "".join(found)


def _split(
    text: str,
    line: int,
    delimiter: str,
    quote: str,
    lenient: bool,
    trims: bool,
    convert_quoted: Callable[[list[str]], list[str]],
) -> tuple[Records, int, str]:
    """Parse the complete records of ``text``, which begins at line number ``line``.

    Returns the records, the number of the line after them, and the unparsed rest of the text.

    First the quoted cells are cut out. ``parts`` then repeats three items: unquoted text, a quoted
    cell's content, and stray text after it. The ``bare`` text, in which one quote stands for each
    such cell, is split at its ``separators``: the delimiter or line end that follows each cell.
    Last, the quoted cells are put back.
    """
    parts = _quoted_cell(text, delimiter, quote, lenient).split(text) if quote in text else [text]
    bare = quote.join(parts[::3])
    quoted = parts[1::3]
    stray_texts = parts[2::3]
    if "\r" in bare:
        bare = bare.replace("\r\n", "\n").replace("\r", "\n")
    bare += "" if bare.endswith("\n") else "\n"
    encoding, kind = ("ascii", "u1") if bare.isascii() else ("utf-32-le", "<u4")
    codes = np.frombuffer(bare.encode(encoding, "surrogatepass"), kind)
    separators = np.flatnonzero((codes == ord(delimiter)) | (codes == ord("\n")))
    sizes = np.diff(separators, prepend=-1) - 1
    last_cells = np.flatnonzero(codes[separators] == ord("\n"))
    widths = np.diff(last_cells, prepend=-1)
    cells: list[Any] = bare.replace("\n", delimiter).split(delimiter)
    cells.pop()
    kept = widths > 1  # marks the records to return, which excludes empty lines
    single_cells = [cells[place] for place in last_cells[~kept].tolist()]
    kept[~kept] = list(map(bool, map(str.strip, single_cells) if lenient else single_cells))
    if lenient:
        for place in np.flatnonzero(sizes == 0).tolist():
            cells[place] = None
    if trims:
        cells = [cell and (cell.strip() or None) for cell in cells]
    line_counts = np.ones(len(widths), np.int64)  # lines per record: quoted cells may span several
    faults = {}
    if quoted:
        # Put the quoted cells back. Find the index of each among all cells, and that of its record.
        quoted_indexes = np.flatnonzero((sizes == 1) & (codes[separators - 1] == ord(quote)))
        record_indexes = np.repeat(np.arange(len(widths)), widths)[quoted_indexes]
        quoted_text = "".join(quoted)
        if quote in quoted_text:
            quoted = list(map(str.replace, quoted, repeat(2 * quote), repeat(quote)))
        # Count the line ends within quotes. A CRLF would otherwise count twice.
        for end, sign in (("\n", 1), ("\r", 1), ("\r\n", -1)):
            if end in quoted_text:
                counts = np.fromiter(map(str.count, quoted, repeat(end)), np.int64)
                np.add.at(line_counts, record_indexes, sign * counts)
        quoted = convert_quoted(quoted)
        if len(quoted) == len(cells):
            cells = quoted
        else:
            for place, cell in zip(quoted_indexes.tolist(), quoted, strict=True):
                cells[place] = cell
        if any(stray_texts):
            for at in compress(range(len(stray_texts)), stray_texts):
                faults[record_indexes.item(at)] = Fault(quoted[at], stray_texts[at])
    ends = line + np.cumsum(line_counts)
    following_line = ends.item(-1)
    rest = ""
    if stray_texts and stray_texts[-1] == "":  # the last quote is not closed
        kept[-1] = False
        following_line -= line_counts.item(-1)
        rest = "".join(StringIO(text, newline="").readlines()[following_line - line :])
    if not kept.all():
        cells = list(compress(cells, np.repeat(kept, widths).tolist()))
        indices = np.cumsum(kept) - 1
        faults = {indices.item(at): fault for at, fault in faults.items() if kept[at]}
    lines = (ends - line_counts)[kept], ends[kept] - 1
    next_line = 0 if rest else following_line
    records = Records(cells, widths[kept], *lines, faults, len(text) - len(rest), next_line)
    return records, following_line, rest


def _quoted_cell(text: str, delimiter: str, quote: str, lenient: bool) -> re.Pattern[str]:
    """Compile a pattern that captures a quoted cell's content, and any stray text after it.

    The second group is None if the cell ends properly, and empty if its quote is never closed.
    """
    mark = re.escape(quote)
    end = rf"{re.escape(delimiter)}\r\n"
    # The quote comes before the lookbehind, because ``re`` finds a pattern faster if it begins with
    # a literal character.
    opening = f"{mark}(?<![^{end}]{mark})"
    if lenient and delimiter != " " and f" {quote}" in text:
        opening = f"(?<![^{end}]) *{mark}"
    closing = rf"{mark}[^\S{end}]*" if lenient else mark
    content = f"[^{mark}]*+(?:{mark}{mark}[^{mark}]*+)*+"
    return re.compile(rf"{opening}({content})(?:{closing}(?![^{end}])|([^\r\n]*))")
