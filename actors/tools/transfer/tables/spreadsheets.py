"""Escapes cells that a spreadsheet would evaluate as formulas (CSV injection).

Excel, LibreOffice and Google Sheets run a cell of a CSV file that begins with one of a few
characters, in quotes or not. Whoever can write a name into the database could so run commands on
the machine of whoever opens an export. A leading apostrophe makes the spreadsheet treat the cell as
text.
"""

from __future__ import annotations

import csv
import io
import json
import math
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from rayft.actors.base.json_values import json_value
from rayft.graph.cypher.syntax.literals import shown

__all__ = ["csv_lines", "guarded", "unguarded"]

_FORMULA: Final = re.compile(r"'*[=+\-@\t\r\n\uff1d\uff0b\uff0d\uff20]")
_GUARDED: Final = re.compile(r"'+[=+\-@\t\r\n\uff1d\uff0b\uff0d\uff20]")


def guarded(text: str) -> str:
    """Prefix text with an apostrophe if a spreadsheet could evaluate it as a formula.

    Text that already looks escaped gets another apostrophe, so that ``unguarded`` is an exact
    inverse.
    """
    return f"'{text}" if _FORMULA.match(text) else text


def unguarded(text: str) -> str:
    """Remove the apostrophe that ``guarded`` has added, if any."""
    return text[1:] if _GUARDED.match(text) else text


def csv_lines(
    columns: Sequence[str], rows: Iterable[Sequence[Any]], *, raw: bool = False
) -> Iterator[str]:
    """Yield rows as CSV lines. Unless ``raw``, text like a formula gets a leading apostrophe."""
    guard = str if raw else guarded
    buffer = io.StringIO()
    # The writer quotes a cell with a line break only if its line terminator has that character.
    write = csv.writer(buffer, lineterminator="\r\n").writerow
    for row in chain([columns], rows):
        write([_cell(value, guard) for value in row])
        yield buffer.getvalue().removesuffix("\r\n") or '""'
        buffer.seek(0)
        buffer.truncate()


def _cell(value: Any, guard: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return guard(value)
    if value is None or type(value) is int or (type(value) is float and math.isfinite(value)):
        return value
    if isinstance(value, (bool, float)):
        return shown(value)
    plain = json_value(value)
    text = plain if isinstance(plain, str) else json.dumps(plain, ensure_ascii=False)
    return text if text[:1] in "{[" else guard(text)
