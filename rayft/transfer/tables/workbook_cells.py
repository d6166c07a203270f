"""Corrects the cells that the workbook library reads differently from how a spreadsheet shows them.

Rayft imports Excel and OpenDocument files with the library calamine. It returns each cell's value,
but neither the cell's format nor its formula. That gets three kinds of cells wrong:

    the spreadsheet shows          calamine returns    this module makes it
    01234 (format 00000)           1234.0              Padded(1234, "01234")
    a date before 1900             a time of day       that date, or Unknown.dates
    a formula never calculated     nothing, or 0       Unknown.formulas

``workbook_tables.py`` makes one ``Corrector`` for a file, and calls ``correct`` with the cells of
each sheet. An ``Unknown`` cell is emptied, and the import asks the user before it goes on without
it. How the corrections are found depends on the file format:

* An .xlsx file is a zip archive with one XML file for each sheet. Each cell names a *style*, which
  names a number format. ``_XlsxBook`` reads the styles, and then each sheet that may need it.
* An OpenDocument file has one XML file, which also holds the text that each cell shows
  (``_open_document_corrections``).
* A binary workbook (.xls, .xlsb) is not read again. Only its suspicious times are reported
  (``_binary_corrections``).

A *serial number* is a date as a workbook stores it: a count of days since the workbook's epoch.
"""

import io
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from enum import Enum
from pathlib import Path
from typing import Any, Final
from xml.etree.ElementTree import Element, ParseError, fromstring, iterparse
from zipfile import BadZipFile, ZipFile, is_zipfile

type Cells = list[list[Any]]  # a sheet's rows
type _Correction = tuple[int, int, Any]  # a row, a column, and the cell's right value

DAMAGE: Final = (KeyError, ValueError, ParseError, BadZipFile)  # the errors for a damaged file
# A number format that pads with zeros, such as 00000 or 000-00-0000, without its escapes.
_PADDING: Final = re.compile(r"0[0 -]*0")
_ESCAPES: Final = re.compile(r'[\\"]')
# The parts of a number format that are no placeholders: "text", \x and [Red].
_LITERALS: Final = re.compile(r'"[^"]*"|\\.|\[[^]]*]')
_DATE_FORMATS: Final = (14, 15, 16, 17, 22)  # the built-in formats that show a day
_ADDRESS: Final = re.compile(r"([A-Z]+)(\d+)")  # such as B7
_DAY_MS: Final = 86_400_000

# Parsing XML is slow, so these patterns first show whether a file may need any correction.
# In .xlsx: the tag <f> of a formula.
_FORMULA: Final = re.compile(rb"<(?:\w+:)?f[ >/]")
# In .xlsx: the end of a formula, followed by the cell's end, or by a value <v> that is empty or 0.
_NO_VALUE: Final = re.compile(rb"(?:f>|/>)\s*<(?:/(?:\w+:)?c>|(?:\w+:)?v(?: ?/>|>0?<))")
# In OpenDocument: a shown text with a leading zero, or a formula.
_ZERO_OR_FORMULA: Final = re.compile(rb"<text:p>0\d|table:formula=")

# The XML namespaces of OpenDocument.
_OFFICE: Final = "{urn:oasis:names:tc:opendocument:xmlns:office:1.0}"
_TABLE: Final = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"


class Unknown(Enum):
    """A cell whose value is not in the file. The member's value says why, and what helps."""

    formulas = (
        "it has formulas that no spreadsheet has calculated, so their cells are empty or 0. Open "
        "and save it in a spreadsheet to get their values"
    )
    dates = (
        "it has cells that may be dates before 1900, but whose day cannot be read. Save it as "
        ".ods, or make those cells text"
    )


@dataclass(frozen=True, slots=True)
class Padded:
    """A whole number whose format shows leading zeros, as for a postal code."""

    number: int
    text: str

    def __str__(self) -> str:
        return self.text


class Corrector:
    """Corrects the sheets of one workbook. Raises one of ``DAMAGE`` if its XML is damaged."""

    def __init__(self, path: Path) -> None:
        # At most one of these two is set. A binary workbook has neither.
        self._xlsx: _XlsxBook | None = None
        self._open_document: dict[str, list[_Correction]] | None = None
        if is_zipfile(path):
            with ZipFile(path) as archive:
                if "xl/workbook.xml" in archive.namelist():
                    self._xlsx = _XlsxBook(path, archive)
                elif "content.xml" in archive.namelist():
                    self._open_document = _open_document_corrections(archive.read("content.xml"))

    def correct(self, sheet: str, cells: Cells) -> set[Unknown]:
        """Change a sheet's cells in place, and return the kinds of those that became empty."""
        if self._open_document is not None:
            corrections = self._open_document.get(sheet, [])
        elif self._xlsx is not None and sheet in self._xlsx.sheet_files:
            corrections = list(self._xlsx.corrections(sheet, cells))
        else:
            corrections = list(_binary_corrections(cells))
        for row, column, value in corrections:
            if row < len(cells) and column < len(cells[row]):
                cells[row][column] = "" if isinstance(value, Unknown) else value
        return {value for *_, value in corrections if isinstance(value, Unknown)}


class _XlsxBook:
    """The settings and styles of an .xlsx file, by which its sheets are corrected."""

    def __init__(self, path: Path, archive: ZipFile) -> None:
        self._path = path
        book = fromstring(archive.read("xl/workbook.xml"))  # noqa: S314  # expat limits entities
        self.sheet_files = _sheet_files(archive, book)
        is_1904 = _is_set(book, "workbookPr", "date1904")
        self._epoch = datetime(1904, 1, 1) if is_1904 else datetime(1899, 12, 30)
        # The stored values that mean "not calculated". A program that asks the spreadsheet to
        # calculate all formulas on loading may have written 0 for them.
        self._empty_values = ("", "0") if _is_set(book, "calcPr", "fullCalcOnLoad") else ("",)
        # Styles are named by their numbers, as text.
        self._paddings: dict[str, str] = {}  # the format of each style that pads with zeros
        self._date_styles: set[str] = set()
        if "xl/styles.xml" in archive.namelist():
            self._read_styles(fromstring(archive.read("xl/styles.xml")))  # noqa: S314

    def _read_styles(self, styles: Element) -> None:
        """Record which cell styles pad a number with zeros, and which show a date."""
        # The format codes, such as "00000" or "yyyy-mm-dd", by their ids. The built-in formats are
        # not in the file, so "d" stands for each one that shows a date.
        codes = dict.fromkeys(map(str, _DATE_FORMATS), "d")
        for number_format in styles.iterfind("{*}numFmts/{*}numFmt"):
            codes[number_format.get("numFmtId", "")] = number_format.get("formatCode", "")
        for number, style in enumerate(styles.iterfind("{*}cellXfs/{*}xf")):
            # Only the code's first section counts, which is for positive numbers.
            code = codes.get(style.get("numFmtId", ""), "").partition(";")[0]
            placeholders = _LITERALS.sub("", code).lower()
            if _PADDING.fullmatch(padding := _ESCAPES.sub("", code)):
                self._paddings[str(number)] = padding
            elif "d" in placeholders or "y" in placeholders:  # a day or a year
                self._date_styles.add(str(number))

    def corrections(self, sheet: str, cells: Cells) -> Iterator[_Correction]:
        """Yield the corrections for one sheet, of which calamine has returned ``cells``."""
        with ZipFile(self._path) as archive:
            xml = archive.read(self.sheet_files[sheet])
        # Calamine gives the time of day for each date whose serial number is below 1.
        has_times = any(time in map(type, row) for row in cells)
        has_formulas = _FORMULA.search(xml) and _NO_VALUE.search(xml)
        if not (self._paddings or has_times or has_formulas):
            return
        for row, column, cell in _cells_in(xml):
            # In the XML, ``v`` is the value, ``f`` the formula, ``t`` the type ("n" for a number),
            # and ``s`` the number of the style.
            stored_value = cell.findtext("{*}v") or ""
            cell_type = cell.get("t", "n")
            style = cell.get("s", "0")
            # A formula whose result is the empty text has been calculated.
            has_text_result = cell_type in ("str", "inlineStr") and len(cell) > 1
            if (
                cell.find("{*}f") is not None
                and stored_value in self._empty_values
                and not has_text_result
            ):
                yield row, column, Unknown.formulas
            elif cell_type != "n" or not stored_value:
                continue
            elif (
                style in self._paddings
                and (number := float(stored_value)).is_integer()
                and number >= 0
            ):
                yield row, column, _padded(int(number), self._paddings[style])
            elif style in self._date_styles and float(stored_value) < 1:
                early_date = self._early_date(float(stored_value))
                if early_date is not None:
                    yield row, column, early_date

    def _early_date(self, serial: float) -> date | Unknown | None:
        """The date of a serial number below 1; None if calamine's time of day is right."""
        if serial >= 0 and self._epoch.year < 1900:
            # Programs disagree on which date day 0 is. With a fraction, it only stores a time.
            return Unknown.dates if serial == 0 else None
        try:
            moment = self._epoch + timedelta(milliseconds=round(serial * _DAY_MS))
        except OverflowError:
            return Unknown.dates
        return moment.date() if moment.time() == time() else moment


def _sheet_files(archive: ZipFile, book: Element) -> dict[str, str]:
    """Map the name of each sheet to its XML file in the archive.

    The workbook gives each sheet the id of a link, and a second file gives each link's target.
    """
    links = fromstring(archive.read("xl/_rels/workbook.xml.rels"))  # noqa: S314
    targets = {link.get("Id"): link.get("Target", "") for link in links}
    files = {}
    for sheet in book.iterfind(".//{*}sheet"):
        link_id = next((value for name, value in sheet.items() if name.endswith("}id")), "")
        file = "xl/" + targets.get(link_id, "").removeprefix("/").removeprefix("xl/")
        if file in archive.namelist():
            files[sheet.get("name", "")] = file
    return files


def _is_set(book: Element, element: str, attribute: str) -> bool:
    """Whether a Boolean setting of an .xlsx workbook is on."""
    return any(one.get(attribute) in ("1", "true") for one in book.iterfind(f"{{*}}{element}"))


def _cells_in(xml: bytes) -> Iterator[tuple[int, int, Element]]:
    """Yield the cells of an .xlsx sheet with their rows and columns, which count from 0."""
    row = -1
    for _, element in iterparse(io.BytesIO(xml)):  # noqa: S314
        if element.tag.endswith("}row"):
            # The attribute ``r`` has a row's number, counted from 1, or a cell's address. Without
            # it, the row or cell follows the previous one.
            row = int(element.get("r", row + 2)) - 1
            column = -1
            for cell in element.iterfind("{*}c"):
                address = _ADDRESS.fullmatch(cell.get("r", ""))
                column = _column_number(address[1]) if address else column + 1
                yield row, column, cell
            element.clear()


def _column_number(letters: str) -> int:
    """Convert a column's letters to its index: A is 0, Z is 25, and AA is 26."""
    return sum((ord(one) - ord("A") + 1) * 26**n for n, one in enumerate(reversed(letters))) - 1


def _padded(number: int, padding: str) -> Padded:
    """Format a number as its cell shows it: 1234 with ``000-000`` gives ``001-234``."""
    digits = list(str(number).zfill(padding.count("0")))
    # Fill the zeros of the format from the right. Digits that are left over go in front.
    text = [digits.pop() if one == "0" else one for one in reversed(padding)]
    return Padded(number, "".join([*digits, *reversed(text)]))


def _binary_corrections(cells: Cells) -> Iterator[_Correction]:
    """Mark the cells of a binary workbook that may be dates before 1900.

    Calamine returns such a date as 00:00. So a column whose only time of day is 00:00 is suspect.
    """
    midnight = time()
    for column, values in enumerate(zip(*cells, strict=True)):
        if {value for value in values if type(value) is time} == {midnight}:
            for row, value in enumerate(values):
                if value == midnight:
                    yield row, column, Unknown.dates


def _open_document_corrections(xml: bytes) -> dict[str, list[_Correction]]:
    """The corrections for each sheet of an OpenDocument file, by the sheet's name."""
    by_sheet: dict[str, list[_Correction]] = {}
    if not _ZERO_OR_FORMULA.search(xml):
        return by_sheet
    corrections: list[_Correction] = []
    next_row = 0
    # The parser reports each element at its end, so a sheet comes after all its rows.
    for _, element in iterparse(io.BytesIO(xml)):  # noqa: S314
        if element.tag == f"{_TABLE}table-row":
            # One element may stand for several equal rows.
            row_count = int(element.get(f"{_TABLE}number-rows-repeated", 1))
            corrections += _row_corrections(element, range(next_row, next_row + row_count))
            next_row += row_count
            element.clear()
        elif element.tag == f"{_TABLE}table":
            by_sheet[element.get(f"{_TABLE}name", "")] = corrections
            corrections = []
            next_row = 0
    return by_sheet


def _row_corrections(row_element: Element, rows: range) -> Iterator[_Correction]:
    """Yield the corrections for an OpenDocument row, which stands for each of ``rows``."""
    next_column = 0
    for cell in row_element:
        # One element may stand for several equal cells.
        column_count = int(cell.get(f"{_TABLE}number-columns-repeated", 1))
        if (value := _shown_value(cell)) is not None:
            for row in rows:
                for column in range(next_column, next_column + column_count):
                    yield row, column, value
        next_column += column_count


def _shown_value(cell: Element) -> Padded | Unknown | None:
    """The right value of an OpenDocument cell; None if calamine's value needs no correction."""
    shown_text = cell.findtext("{*}p")
    if cell.get(f"{_TABLE}formula") and shown_text is None and not cell.get(f"{_OFFICE}value-type"):
        return Unknown.formulas
    is_padded = shown_text and shown_text.isdecimal() and shown_text != str(int(shown_text))
    if shown_text and is_padded and cell.get(f"{_OFFICE}value") == str(int(shown_text)):
        return Padded(int(shown_text), shown_text)
    return None
