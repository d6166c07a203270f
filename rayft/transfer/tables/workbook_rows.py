"""Writes a query's rows as one sheet of an Excel workbook, and keeps only one row in memory.

A value that no number or date of a sheet can hold exactly becomes text: ISO 8601 for a time, and
JSON for a list, a map or an entity. A cell of text is never a formula, whatever it begins with.
A hidden sheet tells an import the type of each column that has only one.

``write_workbook_rows`` is the entry point, and "the library" is XlsxWriter. A ``WireColumn`` is one
column of a batch of result rows.
"""

import tempfile
from collections.abc import Iterable, Sequence
from itertools import chain
from math import isfinite
from pathlib import Path
from typing import Any, Final

import xlsxwriter

from rayft.bolt.columns import WireColumn
from rayft.graph.values.lazy_driver import driver
from rayft.transfer.column_texts import encode_json
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.spool_directory import spool_directory
from rayft.transfer.tables.csv_rows import form_type, typed_form
from rayft.transfer.tables.csv_types import TYPES_SHEET
from rayft.transfer.typed_text import JSON, VALUE_KEY

_DIGITS_MAX: Final = 15  # Excel rounds an integer with more
_FIRST_MONTH: Final = (1900, 3)  # spreadsheets disagree about the days before it
_FORMATS: Final = {
    driver.Date: "yyyy-mm-dd",
    driver.DateTime: "yyyy-mm-dd hh:mm:ss",
    driver.Time: "hh:mm:ss",
}
_COLUMN_CHARS: Final = 20  # in a narrower column, a date and time shows as ###
# The library's codes for a cell that it has not written whole.
_REFUSALS: Final = {
    -1: "a sheet holds at most 1,048,576 rows and 16,384 columns",
    -2: "a cell holds at most 32,767 characters",
}


class _Exact(float):
    """A float that is written with all its digits. The library would round it to 16."""

    def __format__(self, _: str) -> str:
        return repr(self)


def write_workbook_rows(
    path: Path, columns: Sequence[str], batches: Iterable[Sequence[WireColumn]]
) -> int:
    """Write all rows, and return their number. Raises ``FileProblem`` if they do not fit."""
    rows = (row for batch in batches for row in zip(*[one.values() for one in batch], strict=True))
    types: list[set[str]] = [set() for _ in columns]
    with (
        tempfile.TemporaryDirectory(dir=spool_directory()) as spool,
        path.open("wb") as file,
        xlsxwriter.Workbook(file, {"constant_memory": True, "tmpdir": spool}) as book,
    ):
        book.use_zip64()
        sheet = book.add_worksheet()
        sheet.set_column(0, max(len(columns) - 1, 0), _COLUMN_CHARS)
        formats: dict[type, Any] = {
            kind: book.add_format({"num_format": text}) for kind, text in _FORMATS.items()
        }
        formats[type(None)] = book.add_format()
        # Row 0 is the header, so the last ``number`` is also the count of rows.
        for number, row in enumerate(chain([columns], rows)):
            for position, value in enumerate(row):
                if number and value is not None:
                    types[position].add(form_type(typed_form(value)))
                if refusal := _write(sheet, number, position, value, formats):
                    raise FileProblem(
                        f"row {number:,} of the column {columns[position]} does not fit: "
                        f"{_REFUSALS[refusal]}. Export it as csv, jsonl or parquet"
                    )
        (hidden := book.add_worksheet(TYPES_SHEET)).hide()
        for position, (name, column_types) in enumerate(zip(columns, types, strict=True)):
            if len(column_types) == 1:
                hidden.write_string(position, 0, name)
                hidden.write_string(position, 1, min(column_types))
    return number


def _write(sheet: Any, row: int, column: int, value: Any, formats: dict[Any, Any]) -> Any:
    """Write one cell. Returns the library's code: 0, or a key of ``_REFUSALS``."""
    kind = type(value)
    if value is None:  # a format makes the cell exist, and so a row of nulls
        return sheet.write_blank(row, column, None, formats[kind])
    if kind is bool:
        return sheet.write_boolean(row, column, value)
    if (kind is int and abs(value) < 10**_DIGITS_MAX) or (kind is float and isfinite(value)):
        return sheet.write_number(row, column, _Exact(value) if kind is float else value)
    if kind in formats and _is_cell_time(value):
        return sheet.write_datetime(row, column, value.to_native(), formats[kind])
    text = typed_form(value)
    if type(text) is not str:
        is_scalar = type(text) is dict and form_type(text) != JSON
        text = text[VALUE_KEY] if is_scalar else encode_json(text)
    return sheet.write_string(row, column, text)


def _is_cell_time(value: Any) -> bool:
    """Whether a cell holds this date or time: it has no zone, and at most milliseconds."""
    is_late = type(value) is driver.Time or (value.year, value.month) >= _FIRST_MONTH
    return is_late and (
        type(value) is driver.Date or not (value.tzinfo or value.nanosecond % 10**6)
    )
