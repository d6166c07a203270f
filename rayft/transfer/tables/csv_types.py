"""The last column of a query's CSV, whose header names the types of the other columns.

The header is ``rayft_types`` and a JSON object, such as ``rayft_types {"zip": "string"}``. It also
says that text has the guard against formulas. The types are given by name, so that they still hold
after a spreadsheet has moved or deleted a column.
"""

import json
from collections.abc import Mapping
from typing import Final

import msgspec

from rayft.transfer.entities import FileProblem
from rayft.transfer.typed_text import TYPES

# The column's cell in a row that has only nulls, which would otherwise be skipped as a blank line.
EMPTY_ROW: Final = "empty"
# In a workbook, this hidden sheet has a row with the name and the type of each column.
TYPES_SHEET: Final = "rayft_types"
_PREFIX: Final = "rayft_types {"


def types_header(types: Mapping[str, str]) -> str:
    return _PREFIX + json.dumps(types, ensure_ascii=False).removeprefix("{")


def is_types_header(cell: str | None) -> bool:
    return cell is not None and cell.strip().startswith(_PREFIX)


def parse_types_header(cell: str, file: str) -> dict[str, str]:
    """Return each column's type. Raises ``FileProblem`` if the header is damaged."""
    try:
        types = msgspec.json.decode("{" + cell.strip().removeprefix(_PREFIX), type=dict[str, str])
    except msgspec.MsgspecError as error:
        raise FileProblem(
            f"{file}: the header of the column rayft_types is damaged ({error}). Export the file "
            "again, or delete that column to have the types guessed"
        ) from None
    if unknown := set(types.values()) - TYPES:
        raise FileProblem(
            f"{file}: the type {min(unknown)!r} in the column rayft_types is unknown; the valid "
            f"ones are {', '.join(sorted(TYPES))}"
        )
    return types
