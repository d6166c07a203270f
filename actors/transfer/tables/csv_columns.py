"""Columns of CSV and Parquet files: ``name:type``, as ``neo4j-admin database import`` names them.

``:ID(Person)``, ``:LABEL``, ``:START_ID``, ``:END_ID``, ``:TYPE`` and ``:IGNORE`` say what a column
is; other types are those of a property. Columns of plain files have no types. Theirs are guessed
from all cells, and a column that could be read in two ways stays text.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from types import NoneType
from typing import Any, Final

import numpy as np

from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.tables.csv_blocks import joined
from rayft.actors.transfer.tables.spreadsheets import unguarded
from rayft.actors.transfer.typed_text import (
    DEFAULT_READING,
    TYPES,
    Reading,
    parse_list,
    parse_scalar,
    split_list,
)
from rayft.graph.values.vector import IntArray, Kind, Vector

__all__ = ["ESCAPED", "Column", "TypeGuess", "parse_header"]

ROLES: Final = frozenset({"ID", "LABEL", "START_ID", "END_ID", "TYPE", "IGNORE"})
# A column without cells. It says that text in the file may have an apostrophe or backslashes more.
ESCAPED: Final = "rayft_escaped:IGNORE"

_HEADER: Final = re.compile(
    r"(?P<name>.*?)(?::(?P<type>[A-Za-z_]\w*(?:\[\])*)(?:\((?P<space>[^()]*)\))?(?P<options>\{.*\})?)?",
    re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class Column:
    """One column of a file."""

    name: str  # of the property; empty: it is none
    role: str = ""  # of ROLES; empty: a property
    type: str = "string"
    space: str = ""  # of ids
    reading: Reading = DEFAULT_READING
    escaped: bool = False
    exact: bool = False  # blanks around names belong to them

    @property
    def is_list(self) -> bool:
        """Whether a cell has several values."""
        return self.type.endswith("[]") or self.type.startswith("vector")

    def vector(self, cells: Sequence[Any]) -> tuple[Vector, dict[int, str]]:
        """What cells mean, and what is wrong with those that are nothing of this type, by row."""
        if joined(cells) is not None or set(map(type, cells)) <= {str, NoneType}:
            if self.type == "string" and not self.escaped:
                return Vector(Kind.STRING, np.array(cells, dtype=object)), {}
            found = _plain_numbers(cells, self.type, self.reading)
            if found is not None:
                return found, {}
            # Columns repeat their values, and most types take long to read.
            known = {cell: self._attempt(cell) for cell in set(cells)}
            values = [known[cell] for cell in cells]
        else:
            values = [self._attempt(cell) for cell in cells]
        wrong = {row: str(v) for row, v in enumerate(values) if type(v) is ValueError}
        if wrong:
            values = [None if type(value) is ValueError else value for value in values]
        try:
            return Vector.from_values(values), wrong
        except OverflowError:  # whole numbers of other programs; the database says what is wrong
            return Vector.objects(values), wrong

    def _attempt(self, cell: Any) -> Any:
        """The value, or the error."""
        try:
            return None if cell is None else self.value(cell)
        except ValueError as error:
            return ValueError(str(error))

    def value(self, cell: Any) -> Any:
        """What a cell means. Raises ``ValueError``: nothing of this type."""
        if not isinstance(cell, str):
            return self._native(cell)
        if self.is_list:
            if self.escaped:
                cell = unguarded(cell)
            texts = split_list(cell, self.reading.array_delimiter, self.escaped)
            return parse_list(texts, self.type, self.reading)
        if self.type == "string":
            return unguarded(cell) if self.escaped else cell
        if cell == "":
            return None
        return parse_scalar(cell, self.type, self.reading)

    def _native(self, cell: Any) -> Any:
        """A cell that has a type already, as those of Parquet files."""
        if isinstance(cell, list) and self.is_list:
            texts = [member if isinstance(member, str) else str(member) for member in cell]
            native = self.type in ("string[]", "long[]", "double[]", "boolean[]")
            return cell if native else parse_list(texts, self.type, self.reading)
        return float(cell) if isinstance(cell, Decimal) else cell


_NUMBERS: Final[dict[str, tuple[type, Kind]]] = {
    **dict.fromkeys(("int", "long", "short", "byte", "integer"), (int, Kind.INT)),
    **dict.fromkeys(("float", "double"), (float, Kind.FLOAT)),
}


def _plain_numbers(cells: Sequence[Any], name: str, reading: Reading) -> Vector | None:
    """Numbers that Python reads as we do, as most are; ``None``: ask for each cell."""
    if name not in _NUMBERS or reading.decimal == ",":
        return None
    text, valid = joined(cells), None
    if text is None or "" in cells:
        valid = np.fromiter(map(bool, cells), np.bool_, len(cells))
        cells = [cell or "0" for cell in cells]
        text = "".join(cells)
    if "_" in text:
        return None
    read, kind = _NUMBERS[name]
    try:
        return Vector.of(kind, np.fromiter(map(read, cells), read, len(cells)), valid)
    except (ValueError, OverflowError):
        return None


def parse_header(
    cells: Sequence[str | None],
    file: str,
    reading: Reading,
    renamed: dict[str, str],
    *,
    exact: bool = False,
) -> list[Column]:
    """The columns of a header.

    Args:
        exact: no blanks were added around names, as people do. So it is in files that say
            ``ESCAPED``, too.

    Raises:
        FileProblem: a type is unknown, or two columns have one name.
    """
    columns, escaped = [], ESCAPED in cells
    exact = exact or escaped
    for cell in cells:
        text = (cell or "") if exact else (cell or "").strip()
        text = renamed.get(text, unguarded(text) if escaped else text)
        column = _column(text, file, reading)
        columns.append(replace(column, escaped=escaped, exact=exact))
    names = [column.name for column in columns if column.name and column.role != "IGNORE"]
    twice = sorted({name for name in names if names.count(name) > 1})
    if twice:
        raise FileProblem(f"{file}: several columns are called {twice[0]!r}; rename all but one")
    return columns


def _column(text: str, file: str, reading: Reading) -> Column:
    match = _HEADER.fullmatch(text)
    assert match is not None, "it matches everything"
    name, kind, space, options = match["name"], match["type"], match["space"], match["options"]
    if kind is None:
        return Column(text, "" if text else "IGNORE", "string", reading=reading)
    if kind.upper() in ROLES:
        role = kind.upper()
        return Column(name, role, _option(options, "id-type") or "string", space or "", reading)
    base = kind.removesuffix("[]")
    known = next((one for one in TYPES if one.lower() == base.lower()), None)
    if known is None:
        if " " in text or not name:  # "Time: start" is a name
            return Column(text, "", "string", reading=reading)
        raise FileProblem(
            f"{file}: the type {kind!r} of column {text!r} is unknown; known are "
            f"{', '.join(sorted(TYPES))}, and these with [] for lists"
        )
    zone = _option(options, "timezone")
    if zone:
        reading = replace(reading, timezone=zone)
    suffix = kind[len(base) :]
    kind = known + suffix + (options or "" if known == "vector" else "")
    return Column(name, "", kind, reading=reading)


def _option(options: str | None, name: str) -> str:
    match = re.search(rf"{name}\s*:\s*([^,}}]+)", options or "")
    return match[1].strip() if match else ""


# --- Types of plain files -------------------------------------------------------------------------

_DAY: Final = r"(?:0?[1-9]|[12]\d|3[01])"
_MONTH: Final = r"(?:0?[1-9]|1[0-2])"
_CLOCK: Final = r"[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?"


def _decimal(point: str, comma: str) -> str:
    whole = rf"(?:0|[1-9]\d*|[1-9]\d{{0,2}}(?:{comma}\d{{3}})+)"
    return rf"-?{whole}(?:{point}\d+)?(?:[eE][+-]?\d+)?"


# (type, changes to the reading): what all cells look like; the first one that fits is taken.
_FORMS: Final = {
    ("long", ""): r"-?(?:0|[1-9]\d{0,17})",
    ("double", "."): _decimal(r"\.", ","),
    ("double", ","): _decimal(",", r"\."),
    ("boolean", ""): r"(?i:true|false)",
    ("date", ""): r"\d{4}([-/.])\d\d\1\d\d",
    ("localdatetime", ""): rf"\d{{4}}-\d\d-\d\d{_CLOCK}",
    ("datetime", ""): rf"\d{{4}}-\d\d-\d\d{_CLOCK}(?:Z|[+-]\d\d:?\d\d)",
    ("date", "dmy"): rf"{_DAY}([./-]){_MONTH}\1\d{{4}}",
    ("date", "mdy"): rf"{_MONTH}([./-]){_DAY}\1\d{{4}}",
}
_SAMPLE: Final = 1_000
_PATTERNS: Final = {form: re.compile(text) for form, text in _FORMS.items()}


class TypeGuess:
    """The type of a plain column: ``see`` all its cells, then ask ``column``."""

    def __init__(self) -> None:
        self._forms = list(_PATTERNS)
        self._seen = 0
        self._commas = False
        # Of the first cells: how many have each form, and the first one that has not.
        self._fitting = dict.fromkeys(_PATTERNS, 0)
        self._misfits: dict[tuple[str, str], tuple[int, str]] = {}

    def see(self, lines: IntArray, cells: Sequence[str | None]) -> None:
        """Look at some cells."""
        some = [(row, cell) for row, cell in enumerate(cells) if cell is not None]
        for row, cell in some[: max(_SAMPLE - self._seen, 0)]:
            for form, pattern in _PATTERNS.items():
                if pattern.fullmatch(cell):
                    self._fitting[form] += 1
                else:
                    self._misfits.setdefault(form, (lines.item(row), cell))
        self._seen += len(some)
        texts = [cell for _, cell in some]
        for form in list(self._forms):
            fits = _PATTERNS[form].fullmatch
            if not all(map(fits, texts)):
                row, cell = next(pair for pair in some if not fits(pair[1]))
                self._forms.remove(form)
                self._misfits.setdefault(form, (lines.item(row), cell))
        self._commas = self._commas or "," in "".join(texts)

    def _misfit(self, name: str) -> str:
        """What to say of a column that would have a type but for a few cells."""
        form = max(self._fitting, key=lambda one: self._fitting[one])
        if 2 * self._fitting[form] <= min(self._seen, _SAMPLE):
            return ""
        line, cell = self._misfits[form]
        return f"{name!r} stays text, because line {line} has {cell[:40]!r} there"

    def column(self, column: Column) -> tuple[Column, str]:
        """The column with its type, and what its user should know."""
        forms = self._forms
        if not self._seen:
            return column, ""
        if not forms:
            return column, self._misfit(column.name)
        (kind, how), given = forms[0], column.reading
        reading = given
        if ("date", "dmy") in forms and ("date", "mdy") in forms and not given.dates:
            return column, (
                f"{column.name!r} stays text, because its dates have the day first or the month: "
                "--dates dmy or --dates mdy says which"
            )
        if how in (".", ","):
            both = ("double", ".") in forms and ("double", ",") in forms
            if both and self._commas and not given.decimal:
                return column, (
                    f"{column.name!r} stays text, because the commas in its numbers part fractions "
                    "or thousands: --decimal , or --decimal . says which"
                )
            reading = replace(given, decimal=given.decimal or how)
        elif how:
            reading = replace(given, dates=given.dates or how)
        return replace(column, type=kind, reading=reading), ""
