"""Parses column headers in the ``name:type`` syntax of ``neo4j-admin``, and converts cells.

``:ID(Person)``, ``:LABEL``, ``:START_ID``, ``:END_ID``, ``:TYPE`` and ``:IGNORE`` give a column's
role. Any other suffix is a property type. For columns without a declared type, ``type_guess.py``
infers one.

``ImportColumn.vector`` converts a block of cells. It first tries the methods named ``*_at_once``,
which convert a whole block, and falls back on ``value`` for single cells. A *misfit* is a cell that
lacks its column's type, such as "unknown" among numbers.

For example, the header ``born:date`` gives ``ImportColumn(name="born", type="date")``, whose
``vector`` turns the cells ``["1984-05-01", "x"]`` into one date and an error for row 1.
``parse_header`` makes the columns of a header. A *vector* is the engine's typed column of values.
Cells arrive as a Python list, as ``TextCells`` (texts in an Arrow array), or as ``TypedCells`` (a
vector already, as from Parquet).
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache
from types import NoneType
from typing import Any, Final

import numpy as np

from rayft.frames.extras import arrow
from rayft.frames.text_cells import Quoted, TextCells
from rayft.frames.typed_cells import (
    TypedCells,
    arrow_vector,
    plain_lists,
    python_moments,
)
from rayft.graph.values.arrow_texts import text_buffers
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.spreadsheets import unguarded
from rayft.graph.values.temporal.vector import TemporalVector, as_cells
from rayft.graph.values.temporal.vector_parse import parsed_bytes
from rayft.graph.values.vector import Kind, Vector
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.tables.cell_forms import (
    ID_NAME,
    PATTERNS,
    TEXT_NAMES,
    WHOLE_NUMBER,
    types_of_text,
)
from rayft.transfer.tables.native_values import native_value
from rayft.transfer.typed_text import (
    DEFAULT_READING,
    JSON,
    PLAIN_NAMES,
    TEMPORAL_NAMES,
    TYPES,
    TextConventions,
    parse_list,
    parse_scalar,
    split_list,
    text_of,
    type_of,
)

NATIVE: Final = "native"  # a pseudo-type: each cell keeps the type that it has in its file
GEOMETRY: Final = "geometry"  # a pseudo-type: a point, or the well-known text of another shape
ROLES: Final = frozenset({"ID", "LABEL", "START_ID", "END_ID", "TYPE", "IGNORE"})
# An empty marker column. It says that the file's text may be escaped with an apostrophe or
# backslashes.
ESCAPED: Final = "rayft_escaped:IGNORE"

_HEADER: Final = re.compile(
    r"(?P<name>.*?)(?::(?P<type>[A-Za-z_]\w*(?:\[\])*)(?:\((?P<space>[^()]*)\))?(?P<options>\{.*\})?)?",
    re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class ImportColumn:
    """A column of an imported file: its property, its role and its type."""

    name: str  # the property's name; empty if the column is not stored
    role: str = ""  # one of ROLES, or empty for a property
    type: str = "string"
    space: str = ""  # the id space
    # the decimal separator, the order of dates, the marks of missing values, and so on
    reading: TextConventions = DEFAULT_READING
    escaped: bool = False  # whether the file has the marker column ``ESCAPED``
    exact: bool = False  # spaces around the labels or the relationship type in a cell are kept
    trimmed: bool = False  # blanks around a cell are dropped, and an empty cell is a missing value
    declared: bool = False  # whether the header has named the type
    trims_members: bool = False  # blanks are dropped within quotes and around a list's members, too
    keeps_misfits: bool = False  # a cell of another type is kept as it is, instead of failing
    force_null: bool = False  # the marks of missing values count within quotes, too
    # A number such as 007 is an error, because the user has not chosen the type for these cells.
    refuses_zeros: bool = field(default=False, compare=False)
    is_id: bool = field(default=False, compare=False)  # its cells are ids, whatever its name is

    @property
    def has_ids(self) -> bool:
        """Whether the cells identify something, so that 1.1 and 1.10 must stay different."""
        return self.is_id or ID_NAME.search(self.name) is not None

    @property
    def is_list(self) -> bool:
        """Whether each cell of the column holds a list or a vector."""
        return self.type.endswith("[]") or self.type.startswith("vector")

    def cleaned(self, cells: Sequence[Any]) -> Sequence[Any]:
        """Trim the cells if ``trimmed`` is set, and replace null markers with ``None``.

        In a column of text, quotes protect a cell from both.
        """
        if isinstance(cells, TextCells):
            return self._cleaned_texts(cells)
        if isinstance(cells, TypedCells) and cells.vector.kind is not Kind.STRING:
            return cells
        if not (self.trimmed or self.reading.nulls):
            has_quoted = not isinstance(cells, TypedCells) and Quoted in map(type, cells)
            return [str(c) if type(c) is Quoted else c for c in cells] if has_quoted else cells
        texts = self._cleaned_texts(TextCells.picked(cells))
        return [new if isinstance(old, str) else old for old, new in zip(cells, texts, strict=True)]

    def _cleaned_texts(self, cells: TextCells) -> TextCells:
        """The same as ``cleaned``, for a column that has only texts."""
        quoted = cells.quoted
        cells = cells if quoted is None else TextCells(cells.array)
        stripped = cells.stripped() if self.trimmed else cells
        is_blank = (stripped.lengths == 0) & self.trimmed
        nulls = self.reading.nulls
        cleaned = stripped.with_nulls(is_blank | stripped.among(nulls) if nulls else is_blank)
        if quoted is None or self.type not in ("string", NATIVE) or not self.trimmed:
            return cleaned
        if self.type == NATIVE:  # blanks alone are missing, as among the dates of a workbook
            quoted = quoted & ~(is_blank & (cells.lengths > 0))
        # Put the quoted cells back, as far as the options let quotes protect them.
        protected = stripped if self.trims_members else cells
        return cleaned.replaced(
            quoted, protected.with_nulls(protected.among(nulls) & self.force_null)
        )

    def vector(self, cells: Sequence[Any], nested: bool = False) -> tuple[Vector, dict[int, str]]:
        """Parse cells into a vector, and return it with an error message for each bad row.

        With ``nested``, cells may be maps and nested lists.
        """
        if isinstance(cells, TypedCells):
            if self.is_type_of(cells):
                return cells.vector, {}
            cells = cells if isinstance(cells, TextCells) else list(cells)
        cell_classes = {str} if isinstance(cells, TextCells) else set(map(type, cells)) - {NoneType}
        values: Sequence[Any]
        # Try the cheapest way first: the cells may be the column's values already.
        if len(cell_classes) == 1 and _are_values(self.type, next(iter(cell_classes)), cells):
            values = cells
        elif (unit := _UNITS.get((self.type, frozenset(cell_classes)))) and (
            moments := python_moments(cells, unit)
        ):
            # Python's dates and date-times were converted at once.
            return moments, {}
        elif cell_classes <= {str}:
            # Texts stay as they are in a column of text, and are parsed in any other column.
            if self.type in ("string", NATIVE) and not self.escaped:
                if isinstance(cells, TextCells) or not _SURROGATE.search(
                    "".join(filter(None, cells))
                ):
                    return Vector.objects(list(cells), Kind.STRING), {}
                return _vector_of(
                    [_SURROGATE_ERROR if c and _SURROGATE.search(c) else c for c in cells]
                )
            return self._parsed(TextCells.of(cells) or TextCells.picked(cells), nested)
        else:
            # Cells of mixed classes are converted one by one.
            values = [self._value_or_error(cell, nested) for cell in cells]
        return _vector_of(values)

    def _parsed(self, cells: TextCells, nested: bool) -> tuple[Vector, dict[int, str]]:
        """Parse a column of texts, at once if possible. The result is as for ``vector``."""
        at_once = self._split_at_once if self.is_list else self._parsed_at_once
        if cells and (parsed := at_once(cells)) is not None:
            return parsed, {}
        # Parse each distinct value once, because values repeat and most types are slow to parse.
        texts, distinct_positions = cells.distinct()
        vector, errors = _vector_of([self._value_or_error(text, nested) for text in texts])
        if self.type in ("date", "localdatetime"):  # so that they are encoded at once
            vector = as_cells(vector) or vector
        rows = np.flatnonzero(np.isin(distinct_positions, list(errors))).tolist()
        return vector.take(distinct_positions), {
            row: errors[distinct_positions.item(row)] for row in rows
        }

    def _split_at_once(self, cells: TextCells) -> Vector | None:
        """Parse a column of lists of plain members; None if each cell needs the full parser."""
        delimiter = self.reading.array_delimiter
        if self.escaped or self.keeps_misfits or len(delimiter) != 1 or self.type == "byte[]":
            return None
        sizes, members = cells.split(delimiter)
        members = members.stripped() if self.trims_members else members
        if self.type == "string[]":
            return plain_lists(sizes, members.vector, ~cells.nulls)
        if not (members and members.lengths.all()):
            return None
        member = replace(self, type=self.type.removesuffix("[]"))
        return plain_lists(sizes, member._parsed_at_once(members), ~cells.nulls)

    def is_type_of(self, cells: TypedCells) -> bool:
        """Whether the vector of the cells has the column's values already."""
        if isinstance(cells, TextCells):
            return self.type in (NATIVE, "string") and not self.escaped
        vector = cells.vector
        if isinstance(vector, TemporalVector) and vector.type is _DATE_TYPES.get(self.type):
            return True
        cells_type = _TYPE_OF_KIND.get(vector.kind, NATIVE)
        if isinstance(vector, ListVector):
            cells_type = f"{_TYPE_OF_KIND.get(vector.elements().kind)}[]"
        return self.type in (NATIVE, cells_type) and not self.escaped

    def _parsed_at_once(self, cells: TextCells) -> Vector | None:
        """Parse a column of plain numbers or dates; None if each cell needs the full parser."""
        cells = cells.with_nulls(cells.lengths == 0)
        if self.keeps_misfits:
            form = PATTERNS.get((self.type, ""))
            if form is None or not (cells.matching(form) | cells.nulls).all():
                return None
        # The bytes of all texts, one after the other.
        data = text_buffers(cells.array.drop_null())[1]
        if self.type == "date":
            return _cast(cells, "date32")
        if self.type in _DATE_TYPES:
            in_utc = self.reading.timezone == "Z"
            return parsed_bytes(
                data, cells.lengths - cells.nulls, _DATE_TYPES[self.type], "T ", in_utc
            )
        kind = _NUMBERS.get(self.type)
        if kind is None or (self.reading.decimal == "," and kind == "double"):
            return None
        if self.refuses_zeros and cells.matching(_LEADING_ZERO).any():
            return None
        if self.refuses_zeros and self.has_ids and kind == "double":
            return None
        # Arrow would also read 0x1F and nan(1).
        if any(map(data.tobytes().__contains__, b"xX(")):
            return None
        return _cast(cells, kind)

    def _value_or_error(self, cell: Any, nested: bool) -> Any:
        """Parse a cell, and return the error instead of raising it."""
        try:
            return None if cell is None else self.value(cell, nested)
        except ValueError as error:
            return ValueError(str(error))

    def value(self, cell: Any, nested: bool = False) -> Any:
        """Parse a cell. Raises ``ValueError`` if it is not of the column's type."""
        if self.type == GEOMETRY:  # the source's reader has converted the cell
            return cell
        if self.keeps_misfits:
            return self._value_or_misfit(cell, nested)
        if not isinstance(cell, str):
            return self._native(cell, nested)
        if self.is_list:
            if self.escaped:
                cell = unguarded(cell)
            texts = split_list(cell, self.reading.array_delimiter, self.escaped)
            texts = list(map(str.strip, texts)) if self.trims_members else texts
            return parse_list(texts, self.type, self.reading)
        if self.type in ("string", NATIVE):
            return unguarded(cell) if self.escaped else cell
        if cell == "":
            return None
        if self.refuses_zeros and self.type in _NUMBERS and _LEADING_ZERO.fullmatch(cell):
            raise ValueError(
                f"a number would lose the leading zero of {cell!r}. Give the column the type "
                f"string, or choose {self.type} with {option('column')}, or in a mapping with "
                "round: true"
            )
        if self.refuses_zeros and self.type == "double":
            self._refuse_changed_id(cell)
        is_day = self.type == "date" and len(cell) < 30
        return (_parse_recurring if is_day else parse_scalar)(cell, self.type, self.reading)

    def _value_or_misfit(self, cell: Any, nested: bool) -> Any:
        """Give a cell the column's type if that loses nothing, and else the cell's own type."""
        if self.is_list:
            return native_value(cell, nested)
        value = self._text_value(cell) if isinstance(cell, str) else native_value(cell, nested)
        is_exact = type(value) in (int, float) and abs(value) <= _EXACT_FLOAT_MAX
        if is_exact and self.type == "double":
            return float(value)
        if is_exact and self.type == "long" and value == int(value):
            return int(value)
        # A workbook returns a date-time at midnight as a plain date.
        if type(value) is driver.Date and self.type == "localdatetime":
            return driver.DateTime(value.year, value.month, value.day)
        if type(value) is driver.DateTime and self.type == "date" and not isinstance(cell, str):
            return value if value.tzinfo or value.time().ticks else value.date()
        return value

    def _text_value(self, cell: str) -> Any:
        """Parse a text as the first type that fits it, or else return it unchanged."""
        candidate_types = types_of_text(cell, self.reading)
        if self.type == "double":
            self._refuse_changed_id(cell)
        elif candidate_types == ["double"] and (self._is_code(cell) or self._is_changed_id(cell)):
            return cell
        # Try the column's own type first only where that is safe. The parsers are lenient: they
        # would read 007 as a number, and 2024 as a date.
        is_date = self.type in candidate_types or (not candidate_types and _ISO_DAY.match(cell))
        if self.type not in _NUMBERS and (is_date or self.type not in _DATE_TYPES):
            candidate_types.insert(0, self.type)
        for kind in candidate_types:
            with suppress(ValueError):
                return parse_scalar(cell, kind, self.reading)
        return cell

    def _is_changed_id(self, cell: str) -> bool:
        """Whether a cell is an id that a float would spell differently, as it would 1.10."""
        if not self.has_ids or WHOLE_NUMBER.fullmatch(cell):
            return False
        return PATTERNS["double", "."].fullmatch(cell) is not None and repr(float(cell)) != cell

    def _refuse_changed_id(self, cell: str) -> None:
        if self._is_changed_id(cell):
            raise ValueError(
                f"{self.name!r} is a Float in the graph or the mapping, so the id {cell!r} would "
                f"become {float(cell)!r}. Convert that property to text with toString(). If the "
                "id is a number, give its column the type double, with round: true in a mapping"
            )

    def _is_code(self, cell: str) -> bool:
        """Whether a cell only looks like a float, as the id 12E3 and the version 1.10 do."""
        if TEXT_NAMES["double"].search(self.name):
            return not cell.removesuffix(".0").isdigit()  # pandas writes 12.0 in columns with nulls
        return _HEXADECIMAL.fullmatch(cell) is not None

    def _native(self, cell: Any, nested: bool) -> Any:
        """Convert a cell that has a type already, as those of Parquet files do."""
        if isinstance(cell, list) and self.is_list:
            kinds = set(map(type, cell))
            # Decimals and numbers are converted to the list's member type.
            if Decimal in kinds or (
                self.type in _LISTS_THAT_TAKE_NUMBERS and kinds and kinds <= {int, float}
            ):
                cell = [float(one) if self.type == "double[]" else str(one) for one in cell]
            if self.type in ("string[]", "long[]", "double[]", "boolean[]"):
                return native_value(cell, nested)
            return parse_list(list(map(str, cell)), self.type, self.reading)
        if isinstance(cell, Decimal) and self.type in ("string", "double", "float"):
            return format(cell, "f") if self.type == "string" else float(cell)
        value = native_value(cell, nested)
        if self.type in (NATIVE, JSON) or self.is_list or type_of(value) == self.type:
            return value
        if isinstance(value, (list, dict, bytes)):
            raise ValueError(f"a list, map or byte array cannot be converted to {self.type}")
        return parse_scalar(text_of(value), self.type, replace(self.reading, decimal="."))


# NumPy's unit for a column's type and the classes of its cells.
_UNITS: Final[dict[tuple[str, frozenset[type]], str]] = {
    (NATIVE, frozenset({date})): "D",
    ("date", frozenset({date})): "D",
    (NATIVE, frozenset({datetime})): "us",
    ("localdatetime", frozenset({datetime})): "us",
    ("localdatetime", frozenset({date, datetime})): "us",  # a workbook gives midnight as a date
}
_TYPE_OF_KIND: Final = {
    Kind.BOOL: "boolean",
    Kind.INT: "long",
    Kind.FLOAT: "double",
    Kind.STRING: "string",
}
_DATE_TYPES: Final = {name: kind for kind, name in TEMPORAL_NAMES.items() if "date" in name}
_LISTS_THAT_TAKE_NUMBERS: Final = ("double[]", "string[]")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_SURROGATE_ERROR: Final = ValueError("the text has half of a surrogate pair, which is no character")
_LEADING_ZERO: Final = re.compile(r" *0\d+(?:[.,]\d+)? *")
_ISO_DAY: Final = re.compile(r"\d{4}-\d\d-\d\d")
_HEXADECIMAL: Final = re.compile(r"\d+[eE]\d+")
_EXACT_FLOAT_MAX: Final = 2**53
# A cached parser for dates, because the same dates recur throughout a table.
_parse_recurring: Final = lru_cache(maxsize=50_000)(parse_scalar)
_NUMBERS: Final = {
    **dict.fromkeys(("int", "long", "short", "byte", "integer"), "int64"),
    **dict.fromkeys(("float", "double"), "double"),
}


def _vector_of(values: Sequence[Any]) -> tuple[Vector, dict[int, str]]:
    """Build a vector with null for each ``ValueError``, and return it with the messages."""
    errors = {row: str(v) for row, v in enumerate(values) if type(v) is ValueError}
    if errors:
        values = [None if type(value) is ValueError else value for value in values]
    try:
        return Vector.from_values(values), errors
    except OverflowError:  # some integers do not fit into 64 bits
        too_large = [
            n for n, v in enumerate(values) if type(v) is int and not -(2**63) <= v < 2**63
        ]
        errors |= {row: f"{values[row]} does not fit into 64 bits" for row in too_large}
        return Vector.from_values(
            [None if n in errors else v for n, v in enumerate(values)]
        ), errors


def _cast(cells: TextCells, kind: str) -> Vector | None:
    """Convert texts to the Arrow type ``kind``; None if Arrow refuses one of them."""
    try:
        return arrow_vector(cells.array.cast(kind))
    except arrow.ArrowInvalid:
        return None


def _are_values(column_type: str, kind: type, cells: Sequence[Any]) -> bool:
    """Whether cells of the class ``kind`` need no conversion for a column."""
    if kind in PLAIN_NAMES or column_type != NATIVE:
        return kind is not str and column_type in (NATIVE, PLAIN_NAMES.get(kind))
    if kind is driver.DateTime:
        return not any(one is not None and type(one.date()) is driver.WideDate for one in cells)
    return kind in (driver.Date, driver.Time)


def parse_header(
    cells: Sequence[str | None],
    file: str,
    reading: TextConventions,
    *,
    exact: bool = False,
) -> list[ImportColumn]:
    """Parse a header in the style of ``neo4j-admin`` into its columns.

    Args:
        exact: keep blanks around names, instead of stripping them as padding. This is implied if
            the header has the marker column ``ESCAPED``.

    Raises:
        FileProblem: a type is unknown, or two columns have one name.
    """
    columns = []
    escaped = ESCAPED in cells
    exact = exact or escaped
    for cell in cells:
        text = (cell or "") if exact else (cell or "").strip()
        text = unguarded(text) if escaped else text
        column = _column(text, file, reading)
        columns.append(replace(column, escaped=escaped, exact=exact))
    names = [column.name for column in columns if column.name and column.role != "IGNORE"]
    twice = sorted({name for name in names if names.count(name) > 1})
    if twice:
        raise FileProblem(f"{file}: several columns are called {twice[0]!r}; rename all but one")
    return columns


def seems_typed(name: str) -> bool:
    """Whether a name, such as ``a:b`` or ``n:Date``, only seems to end in a type or a role."""
    match = _HEADER.fullmatch(name)
    kind = match["type"] if match else None
    return kind is not None and kind not in ROLES and kind.rstrip("[]") not in TYPES


def _column(text: str, file: str, reading: TextConventions) -> ImportColumn:
    """Parse one cell of a header, such as ``age:int`` or ``id:ID(Person)``."""
    match = _HEADER.fullmatch(text)
    assert match is not None, "it matches everything"
    name = match["name"]
    kind = match["type"]
    space = match["space"]
    options = match["options"]
    if kind is None:
        return ImportColumn(text, "" if text else "IGNORE", "string", reading=reading)
    if kind.upper() in ROLES:
        role = kind.upper()
        id_type = _option(options, "id-type").lower()
        return ImportColumn(
            name, role, id_type or "string", space or "", reading, declared=bool(id_type)
        )
    base = kind.removesuffix("[]")
    base_type = "boolean" if base.lower() == "bool" else base.lower()  # Neptune writes Bool
    if base_type not in TYPES:
        if " " in text or not name:  # in "Time: start", the colon is part of the name
            return ImportColumn(text, "", "string", reading=reading)
        raise FileProblem(
            f"{file}: the type {kind!r} of column {text!r} is unknown; the valid ones are "
            f"{', '.join(sorted(TYPES))}, and these with [] for lists"
        )
    zone = _option(options, "timezone")
    if zone:
        reading = replace(reading, timezone=zone)
    suffix = kind[len(base) :]
    kind = base_type + suffix + (options or "" if base_type == "vector" else "")
    return ImportColumn(name, "", kind, reading=reading, declared=True)


def is_type(text: str) -> bool:
    """Whether ``text`` names a type that a column of a header can have."""
    return text in (NATIVE, GEOMETRY) or text.partition("{")[0].removesuffix("[]") in TYPES


def _option(options: str | None, name: str) -> str:
    """Return one value from a header's options, such as ``{timezone:UTC}``, or an empty text."""
    match = re.search(rf"{name}\s*:\s*([^,}}]+)", options or "")
    return match[1].strip() if match else ""
