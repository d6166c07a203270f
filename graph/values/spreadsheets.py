"""Escapes cells that a spreadsheet would evaluate as formulas (CSV injection).

Excel, LibreOffice and Google Sheets run a cell of a CSV file that begins with one of a few
characters, in quotes or not. Whoever can write a name into the database could so run commands on
the machine of whoever opens an export. A leading apostrophe makes the spreadsheet treat the cell as
text.
"""

import re
from typing import Final

# Python and Arrow's library of regular expressions read this pattern alike.
FORMULA: Final = "^'*[=+\\-@\t\r\n\uff1d\uff0b\uff0d\uff20]"
_FORMULA: Final = re.compile(FORMULA)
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
