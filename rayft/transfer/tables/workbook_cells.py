"""Corrects the cells of a workbook whose values calamine does not give as a spreadsheet shows them.

These are numbers with leading zeros, dates before 1900, and formulas without a value. Calamine
tells neither formats nor formulas, so the XML of a sheet is read again if it may have such a cell.

Calamine is the library that reads the workbooks. A *serial number* is a date as a workbook stores
it: a count of days since the workbook's epoch.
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

type Cells = list[list[Any]]
type _Corrections = Iterator[tuple[int, int, Any]]  # a row, a column, and the cell's value

DAMAGE: Final = (KeyError, ValueError, ParseError, BadZipFile)  # the errors for a damaged file
# A format that pads with zeros, such as 00000 or 000-00-0000, without its escapes.
_PADDING: Final = re.compile(r"0[0 -]*0")
_ESCAPES: Final = re.compile(r'[\\"]')
_LITERALS: Final = re.compile(r'"[^"]*"|\\.|\[[^]]*]')
_DATE_FORMATS: Final = (14, 15, 16, 17, 22)  # the built-in formats that show a day
_NO_VALUE: Final = re.compile(rb"(?:f>|/>)\s*<(?:/(?:\w+:)?c>|(?:\w+:)?v(?: ?/>|>0?<))")
_FORMULA: Final = re.compile(rb"<(?:\w+:)?f[ >/]")
_ADDRESS: Final = re.compile(r"([A-Z]+)(\d+)")
_OF_OPEN_DOCUMENT: Final = re.compile(rb"<text:p>0\d|table:formula=")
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
        self._parts: dict[str, str] = {}  # the XML file of each sheet, in an .xlsx file
        self._of_open_document: dict[str, list[tuple[int, int, Any]]] | None = None
        self._path = path
        if is_zipfile(path):
            with ZipFile(path) as archive:
                if "xl/workbook.xml" in archive.namelist():
                    self._read_book(archive)
                elif "content.xml" in archive.namelist():
                    self._of_open_document = _open_document(archive.read("content.xml"))

    def correct(self, sheet: str, cells: Cells) -> set[Unknown]:
        """Change a sheet's cells in place, and return the kinds of those that became empty."""
        if self._of_open_document is not None:
            corrections = self._of_open_document.get(sheet, [])
        elif sheet in self._parts:
            corrections = list(self._of_sheet(sheet, cells))
        else:
            corrections = list(_midnights(cells))
        for row, column, value in corrections:
            if row < len(cells) and column < len(cells[row]):
                cells[row][column] = "" if isinstance(value, Unknown) else value
        return {value for *_, value in corrections if isinstance(value, Unknown)}

    def _read_book(self, archive: ZipFile) -> None:
        book = fromstring(archive.read("xl/workbook.xml"))  # noqa: S314  # expat limits entities
        links = fromstring(archive.read("xl/_rels/workbook.xml.rels"))  # noqa: S314
        targets = {link.get("Id"): link.get("Target", "") for link in links}
        for sheet in book.iterfind(".//{*}sheet"):
            link = next((text for name, text in sheet.items() if name.endswith("}id")), "")
            target = targets.get(link, "").removeprefix("/").removeprefix("xl/")
            if f"xl/{target}" in archive.namelist():
                self._parts[sheet.get("name", "")] = f"xl/{target}"
        is_1904 = _is_set(book, "workbookPr", "date1904")
        self._epoch = datetime(1904, 1, 1) if is_1904 else datetime(1899, 12, 30)
        # A library that leaves its formulas to a spreadsheet may write 0 as their value.
        self._empty_values = ("", "0") if _is_set(book, "calcPr", "fullCalcOnLoad") else ("",)
        self._paddings: dict[str, str] = {}  # by the number of a style
        self._date_styles: set[str] = set()
        if "xl/styles.xml" in archive.namelist():
            self._read_styles(fromstring(archive.read("xl/styles.xml")))  # noqa: S314

    def _read_styles(self, styles: Element) -> None:
        """Record which cell styles pad a number with zeros, and which show a date."""
        formats = styles.iterfind("{*}numFmts/{*}numFmt")
        codes = {one.get("numFmtId"): one.get("formatCode", "") for one in formats}
        codes = dict.fromkeys(map(str, _DATE_FORMATS), "d") | codes
        for number, style in enumerate(styles.iterfind("{*}cellXfs/{*}xf")):
            code = codes.get(style.get("numFmtId"), "").partition(";")[0]
            if _PADDING.fullmatch(padding := _ESCAPES.sub("", code)):
                self._paddings[str(number)] = padding
            elif not {*"dy"}.isdisjoint(_LITERALS.sub("", code).lower()):
                self._date_styles.add(str(number))

    def _of_sheet(self, sheet: str, cells: Cells) -> _Corrections:
        """Yield the corrections for one sheet of an .xlsx file."""
        with ZipFile(self._path) as archive:
            xml = archive.read(self._parts[sheet])
        # Calamine gives the time of day for each date whose serial number is below 1.
        has_times = any(time in map(type, row) for row in cells)
        has_formulas = _FORMULA.search(xml) and _NO_VALUE.search(xml)
        if not (self._paddings or has_times or has_formulas):
            return
        for row, column, cell in _cells_in(xml):
            # In the XML, ``v`` is the value, ``f`` the formula, ``t`` the type ("n" for a number),
            # and ``s`` the number of the style.
            text = cell.findtext("{*}v") or ""
            kind = cell.get("t", "n")
            style = cell.get("s", "0")
            is_text = kind in ("str", "inlineStr") and len(cell) > 1
            if cell.find("{*}f") is not None and text in self._empty_values and not is_text:
                yield row, column, Unknown.formulas
            elif kind != "n" or not text:
                continue
            elif style in self._paddings and (number := float(text)).is_integer() and number >= 0:
                yield row, column, _padded(int(number), self._paddings[style])
            elif style in self._date_styles and float(text) < 1:
                yield from ((row, column, value) for value in self._early_date(float(text)))

    def _early_date(self, serial: float) -> Iterator[date | Unknown]:
        """Yield the date of a serial number below 1, unless calamine's time of day is right."""
        if serial >= 0 and self._epoch.year < 1900:
            # Programs disagree on day 0. With a fraction, it is their way to store a time.
            if serial == 0:
                yield Unknown.dates
            return
        try:
            moment = self._epoch + timedelta(milliseconds=round(serial * 86_400_000))
        except OverflowError:
            yield Unknown.dates
        else:
            yield moment.date() if moment.time() == time() else moment


def _is_set(book: Element, element: str, attribute: str) -> bool:
    return any(one.get(attribute) in ("1", "true") for one in book.iterfind(f"{{*}}{element}"))


def _cells_in(xml: bytes) -> Iterator[tuple[int, int, Element]]:
    """Yield the cells of an .xlsx sheet with their rows and columns, which count from 0."""
    row = -1
    for _, element in iterparse(io.BytesIO(xml)):  # noqa: S314
        if element.tag.endswith("}row"):
            row = int(element.get("r", row + 2)) - 1
            column = -1
            for cell in element.iterfind("{*}c"):
                address = _ADDRESS.fullmatch(cell.get("r", ""))
                column = _column_number(address[1]) if address else column + 1
                yield row, column, cell
            element.clear()


def _column_number(letters: str) -> int:
    return sum((ord(one) - ord("A") + 1) * 26**n for n, one in enumerate(reversed(letters))) - 1


def _padded(number: int, padding: str) -> Padded:
    """Format a number as its cell shows it: 1234 with ``000-000`` gives ``001-234``."""
    digits = list(str(number).zfill(padding.count("0")))
    text = [digits.pop() if one == "0" else one for one in reversed(padding)]
    return Padded(number, "".join([*digits, *reversed(text)]))


def _midnights(cells: Cells) -> _Corrections:
    """Find the cells of a binary workbook that may be early dates: 00:00 among no other times."""
    for column, values in enumerate(zip(*cells, strict=True)):
        if {value for value in values if type(value) is time} == {time()}:
            yield from ((n, column, Unknown.dates) for n, one in enumerate(values) if one == time())


def _open_document(xml: bytes) -> dict[str, list[tuple[int, int, Any]]]:
    """The corrections for each sheet of an OpenDocument file, which has each cell's shown text."""
    found: dict[str, list[tuple[int, int, Any]]] = {}
    sheet: list[tuple[int, int, Any]] = []
    row = 0
    if _OF_OPEN_DOCUMENT.search(xml):
        for _, element in iterparse(io.BytesIO(xml)):  # noqa: S314
            if element.tag == f"{_TABLE}table":
                found[element.get(f"{_TABLE}name", "")] = sheet
                sheet = []
                row = 0
            elif element.tag == f"{_TABLE}table-row":
                rows = range(row, row + int(element.get(f"{_TABLE}number-rows-repeated", 1)))
                column = 0
                for cell in element:
                    count = int(cell.get(f"{_TABLE}number-columns-repeated", 1))
                    if (value := _shown_value(cell)) is not None:
                        sheet += (
                            (r, c, value) for r in rows for c in range(column, column + count)
                        )
                    column += count
                row = rows.stop
                element.clear()
    return found


def _shown_value(cell: Element) -> Padded | Unknown | None:
    text = cell.findtext("{*}p")
    if cell.get(f"{_TABLE}formula") and text is None and not cell.get(f"{_OFFICE}value-type"):
        return Unknown.formulas
    is_padded = text and text.isdecimal() and text != str(int(text))
    if text and is_padded and cell.get(f"{_OFFICE}value") == str(int(text)):
        return Padded(int(text), text)
    return None
