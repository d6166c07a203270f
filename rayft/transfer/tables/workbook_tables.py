"""The sheets of Excel and OpenDocument workbooks as tables. A sheet is read whole.

A cell of text is like a quoted cell of a CSV file: a column of text keeps it as it is.
"""

import re
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from rayft._lazy_modules import LazyModule
from rayft.frames.text_cells import Quoted
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_layouts import above_header, header_place, titles_omission
from rayft.transfer.tables.csv_types import TYPES_SHEET
from rayft.transfer.tables.part_names import alike_names, partition_of, table_name
from rayft.transfer.tables.table import Table, blocks_of
from rayft.transfer.typed_text import TYPES

python_calamine: Any = LazyModule("python_calamine")

# The default names of sheets, in several languages.
_UNNAMED: Final = re.compile(r"(sheet|tabelle|feuil|feuille|hoja|foglio|blad|planilha) ?\d*", re.I)
_REMARKS: Final = re.compile(r"read[ _-]?me|licen[cs]e", re.I)
_UNCALCULATED: Final = re.compile(rb"</f>(<v ?/>|<v>0?</v>|</c>)")
_SHEET_FILE: Final = re.compile(r"xl/worksheets/[^/]+\.xml")
_OPEN_AND_SAVE: Final = (
    "the workbook has formulas that no spreadsheet has calculated, so their cells are empty or 0. "
    "Open and save it in a spreadsheet to get their values"
)
# Workbooks store only doubles, which represent all integers up to this value exactly.
_EXACT_MAX: Final = 2**53
_SAMPLE_ROWS: Final = 50

type _Rows = list[tuple[int, list[Any]]]  # each with its number


class _Sheet(Table):
    """A sheet as a table. Its header is the first row about as wide as those below it.

    Each row also gets the cells ``added``, unless the sheet has such a column.
    """

    is_typed_in = decimal_is_unknown = True

    def __init__(self, name: str, part: str, path: Path, rows: _Rows, added: dict[str, Any]):
        sample = [[c if _is_filled(c) else None for c in row] for _, row in rows[:_SAMPLE_ROWS]]
        if _REMARKS.fullmatch(name) and len(rows[0][1]) == 1:  # prose has no header
            self.is_aside = True
            rows = [(0, ["text"]), *rows]
        first = header_place(sample)
        line, header = rows[first]
        names = [str(cell).strip() if _is_filled(cell) else None for cell in header]
        self.partitions = added = {n: text for n, text in added.items() if n not in names}
        self._rows = [(number, [*row, *added.values()]) for number, row in rows[first + 1 :]]
        super().__init__(name, f"{path}[{part}]", [*names, *added], len(self._rows), [path])
        self.part = part
        lines = [number for number, _ in rows]
        self.omissions = titles_omission(name, line, above_header(sample, lines, first))

    def blocks(self) -> Iterator[TableBlock]:
        return blocks_of(self._rows, len(self.header))


def workbook_tables(path: Path) -> list[Table]:
    """Read a workbook's non-empty sheets. Raises ``FileProblem`` if it cannot be read."""
    try:
        with path.open("rb") as file:
            book = python_calamine.CalamineWorkbook.from_filelike(file)
            sheets = {name: _rows(book, name) for name in book.sheet_names}
            visible = python_calamine.SheetVisibleEnum.Visible
            hidden = {sheet.name for sheet in book.sheets_metadata if sheet.visible != visible}
    except python_calamine.CalamineError as error:
        raise FileProblem(
            f"{path} is not a workbook that can be read ({error}). If it is an archive, unpack it"
        ) from None
    types = {str(row[0]): row[-1] for _, row in sheets.pop(TYPES_SHEET, ()) if row[-1] in TYPES}
    filled = {name: rows for name, rows in sheets.items() if rows}
    if not filled:
        raise FileProblem(f"{path} is empty: no sheet has cells")
    count = sum(not _REMARKS.fullmatch(name) for name in filled)
    lacking = {f"{path.stem}:formulas": _OPEN_AND_SAVE} if _is_uncalculated(path) else {}
    series = alike_names(name for name in filled if not _UNNAMED.fullmatch(name))
    tables: list[Table] = []
    for name, rows in filled.items():
        is_unnamed = count == 1 and _UNNAMED.fullmatch(name)
        added = partition_of(path) | ({"sheet": name} if name in series else {})
        table = _Sheet(table_name(path) if is_unnamed else name, name, path, rows, added)
        exported = {key: types[key] for key in table.header if key in types}
        if 2 * len(exported) > len(types):  # a query's export, wherever its sheet has been moved
            table.is_typed_in = False
            table.exported_types = exported
        if name in hidden:
            table.notes.append(f"the sheet is hidden; --kind '{table.name}=skip' leaves it out")
        table.omissions |= lacking
        tables.append(table)
    return tables


def _is_uncalculated(path: Path) -> bool:
    """Whether a library has written formulas, and has left their values to a spreadsheet."""
    with suppress(zipfile.BadZipFile, KeyError), zipfile.ZipFile(path) as archive:
        if b'fullCalcOnLoad="1"' in archive.read("xl/workbook.xml"):
            sheets = map(archive.read, filter(_SHEET_FILE.fullmatch, archive.namelist()))
            return any(map(_UNCALCULATED.search, sheets))
    return False


def _rows(book: Any, name: str) -> _Rows:
    """Return a sheet's non-empty rows with their numbers. Errors are text, as in a CSV file.

    Vertically merged cells all get the value of the top cell, except in OpenDocument files.
    """
    try:
        sheet = book.get_sheet_by_name(name, load_merged_cells=True)
        merged = sheet.merged_cell_ranges
    except python_calamine.MergedCellsNotSupported:
        sheet = book.get_sheet_by_name(name, load_merged_cells=False)
        merged = []
    cells = sheet.to_python(skip_empty_area=False, preserve_errors=True)
    for (top, left), (bottom, right) in merged:
        for row in cells[top + 1 : bottom + 1] if left == right else ():
            if left < len(row) and any(cell != "" for cell in row):
                row[left] = cells[top][left]
    rows = ((number, list(map(_cell, row))) for number, row in enumerate(cells, 1))
    return [(number, row) for number, row in rows if any(map(_is_filled, row))]


def _is_filled(cell: Any) -> bool:
    return cell is not None and not (isinstance(cell, str) and cell.isspace())


def _cell(value: Any) -> Any:
    if isinstance(value, str):
        return Quoted(value) if value != value.strip() else value or None
    if isinstance(value, float) and value.is_integer() and abs(value) <= _EXACT_MAX:
        return int(value)
    return value.value if type(value) is python_calamine.CellError else value
