"""The sheets of Excel and OpenDocument workbooks as tables. A sheet is read whole.

A cell of text is like a quoted cell of a CSV file: a column of text keeps it as it is.
"""

import re
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from functools import reduce
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import ParseError, fromstring

from rayft.frames.text_cells import Quoted
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.csv_blocks import TableBlock
from rayft.transfer.tables.csv_layouts import above_header, header_place, titles_omission
from rayft.transfer.tables.csv_types import TYPES_SHEET
from rayft.transfer.tables.part_names import partition_of, table_name
from rayft.transfer.tables.table import Table, blocks_of
from rayft.transfer.typed_text import TYPES

# The default names of sheets, in several languages.
_UNNAMED: Final = re.compile(r"(sheet|tabelle|feuil|feuille|hoja|foglio|blad|planilha) ?\d*", re.I)
_REMARKS: Final = re.compile(r"read[ _-]?me|licen[cs]e", re.I)
_UNCALCULATED: Final = re.compile(rb"</f>(<v ?/>|<v>0?</v>|</c>)")
_SHEET_FILE: Final = re.compile(r"xl/worksheets/[^/]+\.xml|content\.xml")
_ERROR_CELL: Final = re.compile(rb' t="e"|:value-type="error"')
_PLACED_ERROR: Final = re.compile(
    rb'<c r="([A-Z]+)(\d+)"[^>]* t="e"[^>/]*>(?:<f[^>]*/>|<f[^>]*>[^<]*</f>)?<v>(#[ -;=-~]+)</v>'
)
_BOOK_FILES: Final = ("xl/workbook.xml", "xl/_rels/workbook.xml.rels")
_OPEN_AND_SAVE: Final = (
    "the workbook has formulas that no spreadsheet has calculated, so their cells are empty or 0. "
    "Open and save it in a spreadsheet to get their values"
)
# Workbooks store only doubles, which represent all integers up to this value exactly.
_EXACT_MAX: Final = 2**53
_SAMPLE_ROWS: Final = 50

type _Errors = list[tuple[bytes, bytes, bytes]]  # each cell's column letters, row number and text


class _Sheet(Table):
    """A sheet as a table. Its header is the first row about as wide as those below it."""

    is_typed_in = decimal_is_unknown = True

    def __init__(self, name: str, origin: str, path: Path, rows: list[tuple[int, list[Any]]]):
        sample = [[c if _is_filled(c) else None for c in row] for _, row in rows[:_SAMPLE_ROWS]]
        if _REMARKS.fullmatch(name) and len(rows[0][1]) == 1:  # prose has no header
            self.is_aside = True
            rows = [(0, ["text"]), *rows]
        first = header_place(sample)
        line, header = rows[first]
        names = [str(cell).strip() if _is_filled(cell) else None for cell in header]
        partition = {n: text for n, text in partition_of(path).items() if n not in names}
        self._rows = [(number, [*row, *partition.values()]) for number, row in rows[first + 1 :]]
        super().__init__(name, origin, [*names, *partition], len(self._rows), [path])
        self.omissions = titles_omission(name, line, above_header(sample, first))

    def blocks(self) -> Iterator[TableBlock]:
        return blocks_of(self._rows, len(self.header))


def workbook_tables(path: Path) -> list[Table]:
    """Read a workbook's non-empty sheets. Raises ``FileProblem`` if it cannot be read."""
    import python_calamine

    try:
        with path.open("rb") as file:
            book = python_calamine.CalamineWorkbook.from_filelike(file)
            errors, lacking = _cells_without_values(path)
            sheets = {name: _rows(book, name, errors.get(name, [])) for name in book.sheet_names}
            visible = python_calamine.SheetVisibleEnum.Visible
            hidden = {sheet.name for sheet in book.sheets_metadata if sheet.visible != visible}
    except (python_calamine.CalamineError, ParseError) as error:
        raise FileProblem(
            f"{path} is not a workbook that can be read ({error}). If it is an archive, unpack it"
        ) from None
    types = {str(row[0]): row[-1] for _, row in sheets.pop(TYPES_SHEET, ()) if row[-1] in TYPES}
    filled = {name: rows for name, rows in sheets.items() if rows}
    if not filled:
        raise FileProblem(f"{path} is empty: no sheet has cells")
    count = sum(not _REMARKS.fullmatch(name) for name in filled)
    tables: list[Table] = []
    for name, rows in filled.items():
        is_unnamed = count == 1 and _UNNAMED.fullmatch(name)
        table = _Sheet(table_name(path) if is_unnamed else name, f"{path}[{name}]", path, rows)
        table.part = name
        exported = {key: types[key] for key in table.header if key in types}
        if 2 * len(exported) > len(types):  # a query's export, wherever its sheet has been moved
            table.is_typed_in = False
            table.exported_types = exported
        if name in hidden:
            table.notes.append(f"the sheet is hidden; --kind '{table.name}=skip' leaves it out")
        table.omissions |= lacking
        tables.append(table)
    if not zipfile.is_zipfile(path) or path.suffix.lower() == ".xlsb":
        tables[0].notes.append("only .xlsx and .ods tell an error such as #N/A from an empty cell")
    return tables


def _cells_without_values(path: Path) -> tuple[dict[str, _Errors], dict[str, str]]:
    """Find the cells that calamine reads as empty: errors, and formulas never calculated.

    Returns the errors of each sheet, and omissions for what cannot be recovered.
    """
    errors = {}
    omissions = {}
    with suppress(zipfile.BadZipFile), zipfile.ZipFile(path) as archive:
        files = archive.namelist()
        book, links = (archive.read(name) if name in files else b"<none/>" for name in _BOOK_FILES)
        # Expat limits the expansion of entities and fetches no external ones.
        sheets = fromstring(book)  # noqa: S314
        targets = fromstring(links)  # noqa: S314
        files_by_id = {link.get("Id"): link.get("Target", "") for link in targets}
        names = {
            Path(files_by_id[value]).name: sheet.get("name", "")
            for sheet in sheets.iterfind(".//{*}sheet")
            for key, value in sheet.items()
            if key.endswith("}id") and value in files_by_id
        }
        for file in filter(_SHEET_FILE.fullmatch, files):
            sheet = archive.read(file)
            name = names.get(Path(file).name)
            if count := len(_ERROR_CELL.findall(sheet)):
                errors[name or ""] = placed = _PLACED_ERROR.findall(sheet) if name else []
                if len(placed) < count:
                    omissions[f"{path.stem}:errors"] = "the workbook has errors such as #N/A"
            if b'fullCalcOnLoad="1"' in book and _UNCALCULATED.search(sheet):
                omissions[f"{path.stem}:formulas"] = _OPEN_AND_SAVE
    return errors, omissions


def _rows(book: Any, name: str, errors: _Errors) -> list[tuple[int, list[Any]]]:
    """Return a sheet's non-empty rows with their numbers. Errors are text, as in a CSV file.

    Vertically merged cells all get the value of the top cell, except in OpenDocument files.
    """
    import python_calamine

    try:
        sheet = book.get_sheet_by_name(name, load_merged_cells=True)
        merged = sheet.merged_cell_ranges
    except python_calamine.MergedCellsNotSupported:
        sheet = book.get_sheet_by_name(name, load_merged_cells=False)
        merged = []
    cells = sheet.to_python(skip_empty_area=False)
    for letters, number, text in errors:
        column = reduce(lambda before, letter: before * 26 + letter - ord("@"), letters, 0)
        cells[int(number) - 1][column - 1] = text.decode()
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
    return value
