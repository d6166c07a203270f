r"""CSV dialects, which differ in their quoting and escaping, and their detection.

    csv          quotes around a cell, and "" for a quote in it (RFC 4180)
    mysql        quotes around a cell, and \" and \\ in it: MySQL's INTO OUTFILE, Spark
    text         no quotes, but \t, \n and \\: PostgreSQL's COPY, mysql --batch
    plain        neither: a quote is a character like any other
    legacy       as csv, but \" and \\ are escapes, too, and nothing else is: Neo4j 3
    apostrophes  as csv, with ' in place of "

There is only one parser, for RFC 4180. For the other dialects, characters that it would
misinterpret are replaced by Unicode noncharacters before parsing, and restored afterwards.

``csv_tables.py`` calls ``find_dialect`` for each file, and then reads it with
``CsvDialect.blocks``. The replacements are called *stand-ins*.
"""

import io
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import IO, Any, Final, cast

from rayft.actors.base.csv_reader import BadRecord
from rayft.frames.text_cells import TextCells, in_utf8
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import (
    BLOCK_CHARS,
    NULL_WORDS,
    TableBlock,
    read_blocks,
)
from rayft.transfer.text_files import TextFile

NULL_CELL: Final = "\\N"

_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
# the character that each escape stands for
_LETTERS: Final = dict(zip("0bfnrtvZ", "\0\b\f\n\r\t\v\x1a", strict=True))
_ESCAPABLE: Final = frozenset({*_LETTERS, *"N\\\"'\r\n"})
_SWAPPED: Final = str.maketrans("'\"", "\"'")

# The stand-ins for a literal quote, carriage return, line feed and delimiter, in that order.
_STAND_INS: Final = "\ufdd0\ufdd1\ufdd2\ufdd3"
_STAND_IN: Final = re.compile("|".join(_STAND_INS).encode())


@dataclass(frozen=True, slots=True)
class CsvDialect:
    """One way in which a CSV file quotes and escapes its cells."""

    name: str
    has_quotes: bool
    has_escapes: bool
    note: str  # shown to the user when this dialect was detected, not specified
    escape: re.Pattern[str] = _ESCAPE  # matches one escape sequence
    swaps_quotes: bool = False  # whether an apostrophe is the quote, and a quote is text

    @contextmanager
    def open(self, file: TextFile, delimiter: str) -> Iterator[IO[str]]:
        """Open a file of this dialect as text that the reader of RFC 4180 can parse."""
        is_plain = self.has_quotes and not (self.has_escapes or self.swaps_quotes)
        with file.open() as text:
            yield text if is_plain else cast(IO[str], _Masked(text, self, delimiter))

    def swapped(self, text: str) -> str:
        """Swap double quotes and apostrophes, if this dialect quotes with apostrophes."""
        return text.translate(_SWAPPED) if self.swaps_quotes else text

    def blocks(
        self,
        file: TextFile,
        delimiter: str,
        width: int,
        cuts: bool = False,
        trims: bool = False,
        protected: frozenset[str] = NULL_WORDS,
    ) -> Iterator[TableBlock]:
        """Yield a file's records in blocks. Raises ``FileProblem`` if a quote is never closed."""
        try:
            with self.open(file, delimiter) as text:
                for block in read_blocks(text, delimiter, width, cuts, trims, protected):
                    if isinstance(text, _Masked):
                        block.columns = [text.restored(cells) for cells in block.columns]
                    yield block
        except BadRecord as error:
            raise FileProblem(f"{file.path}:{error.line}: {error}") from None


_CSV: Final = CsvDialect("csv", has_quotes=True, has_escapes=False, note="")
_MYSQL: Final = CsvDialect(
    "mysql", has_quotes=True, has_escapes=True, note="a backslash is an escape"
)
_TEXT: Final = CsvDialect(
    "text",
    has_quotes=False,
    has_escapes=True,
    note="a backslash is an escape, and quotes are plain text",
)
_PLAIN: Final = CsvDialect(
    "plain", has_quotes=False, has_escapes=False, note="quotes are part of the text"
)
_LEGACY: Final = CsvDialect(
    "legacy", has_quotes=True, has_escapes=True, note="", escape=re.compile(r'\\(["\\])')
)
_APOSTROPHES: Final = CsvDialect(
    "apostrophes", has_quotes=True, has_escapes=False, note="", swaps_quotes=True
)
DIALECTS: Final = {one.name: one for one in (_CSV, _MYSQL, _TEXT, _PLAIN, _LEGACY, _APOSTROPHES)}


class _Masked(io.TextIOBase):
    """A CSV stream in which literal quotes, delimiters and line ends become placeholders."""

    def __init__(self, text: IO[str], dialect: CsvDialect, delimiter: str) -> None:
        self._text = text
        self._dialect = dialect
        masked = f'"\r\n{delimiter}'
        stand_ins = dict(zip(masked, _STAND_INS, strict=True))
        self._escaped = {letter: stand_ins.get(one, one) for letter, one in _LETTERS.items()}
        self._escaped |= {**stand_ins, "N": NULL_CELL}
        self._originals = str.maketrans(_STAND_INS, masked)

    def read(self, size: int | None = -1) -> str:
        """Read at least ``size`` characters, up to the end of a line."""
        return self._completed(self._text.read(-1 if size is None else size))

    def readline(self, size: int | None = -1) -> str:  # type: ignore[override]
        return self._completed("")

    def _completed(self, beginning: str) -> str:
        """Read on from ``beginning`` to an unescaped line end, and insert the placeholders."""
        lines = [beginning + self._text.readline()]
        while self._dialect.has_escapes and _ends_in_escape(lines[-1]):
            lines.append(self._text.readline())
        text = self._dialect.swapped("".join(lines))
        if self._dialect.has_escapes:
            text = self._dialect.escape.sub(
                lambda found: self._escaped.get(found[1], found[1]), text
            )
        return text if self._dialect.has_quotes else text.replace('"', _STAND_INS[0])

    def restored(self, cells: Any) -> Any:
        """Replace the stand-ins in cells by their original characters."""
        if not (self._dialect.swaps_quotes or _STAND_IN.search(in_utf8(cells)[1].data)):
            return cells
        table = _SWAPPED if self._dialect.swaps_quotes else self._originals
        return TextCells.picked([cell and type(cell)(cell.translate(table)) for cell in cells])


def _ends_in_escape(line: str) -> bool:
    """Whether an odd number of backslashes precedes the line break, which escapes it."""
    return line.endswith("\\\n") and (len(line) - 1 - len(line[:-1].rstrip("\\"))) % 2 == 1


def find_dialect(file: TextFile, delimiter: str, width: int, is_header_quoted: bool) -> CsvDialect:
    r"""Guess a CSV file's dialect. Among plausible ones, that with the fewest bad records wins.

    Backslash escapes are preferred if the file has ``\N`` for null, and all its other backslashes
    are valid escapes.
    """
    after_backslash, has_nulls = (
        _backslashes(file, delimiter) if file.has_backslashes else (set(), False)
    )
    can_escape = bool(after_backslash - {"N"}) and after_backslash <= _ESCAPABLE | {delimiter}
    # List the plausible dialects, the preferred one first.
    quoted, unquoted = (_MYSQL, _TEXT) if can_escape and has_nulls else (_CSV, _PLAIN)
    candidates = [quoted, _CSV]
    if can_escape and '"' in after_backslash:
        candidates.append(_MYSQL)
    if not file.has_quotes:
        candidates = [_TEXT if quoted is _MYSQL else _CSV]
    elif delimiter in "\t|" and not is_header_quoted and width > 1:
        # A tab-separated file with \N is probably PostgreSQL's text format, so the unquoted dialect
        # wins a tie.
        candidates.insert(0 if has_nulls and delimiter == "\t" else len(candidates), unquoted)
    # If there is a choice, read the file with each, until one has no bad records.
    best = candidates[0]
    fewest_faults = 2**63
    if len(set(candidates)) > 1:
        for dialect in dict.fromkeys(candidates):
            if (
                fewest_faults
                and (faults := _faults(dialect, file, delimiter, width)) < fewest_faults
            ):
                best = dialect
                fewest_faults = faults
    if can_escape and delimiter == "\t" and not best.has_escapes:
        return replace(
            best, note=r"\n and the like stay two characters, which the dialect text would convert"
        )
    return best


def _backslashes(file: TextFile, delimiter: str) -> tuple[set[str], bool]:
    r"""Find the characters that follow a backslash in a file, and whether a cell is ``\N``."""
    escaped: set[str] = set()
    has_nulls = False
    # Matches \N with a delimiter or a line end on both sides.
    null = re.compile(rf"\\N(?<![^\n{re.escape(delimiter)}]\\N)(?![^\r\n{re.escape(delimiter)}])")
    with file.open() as lines:
        while text := lines.read(BLOCK_CHARS) + lines.readline():
            if "\\" in text:
                escaped.update(_ESCAPE.findall(text))
                has_nulls = has_nulls or null.search(text) is not None
    return escaped, has_nulls


def _faults(dialect: CsvDialect, file: TextFile, delimiter: str, width: int) -> int:
    """Count the records that look wrong when the file is parsed with ``dialect``.

    Such a record is malformed, has the wrong width, or was merged with others by a stray quote.
    """
    count = 0
    if not dialect.has_quotes:
        with dialect.open(file, delimiter) as lines:
            return sum(line.count(delimiter) != width - 1 for line in lines if line.strip())
    try:
        for block in dialect.blocks(file, delimiter, width):
            count += len(block.broken)
            # A multi-line cell with a whole record's delimiters suggests a stray quote. Commas are
            # exempt, because ordinary prose has them.
            if delimiter != "," and not dialect.has_escapes:
                spanning = (c for cells in block.columns for c in cells if c and "\n" in c)
                count += sum(cell.count(delimiter) >= width - 1 for cell in spanning)
    except FileProblem:
        # A quote is never closed, which is worse than any number of bad records.
        return 2**62
    return count
