"""Converts the values of SQL databases and lake tables to property values.

Each column has a ``CellReader``, which also records a note for the user when a value cannot be kept
exactly.

Databases send decimals, dates, arrays and JSON as text, because Arrow's types cannot hold all their
values. Arrow parses an ordinary batch at once (``packed``). Only a batch with a special value, such
as ``infinity``, is converted cell by cell.

``spool.py`` calls ``packed`` before it stores a batch in its temporary file, and ``cells`` each
time it reads the batch back. For example, the decimals ``'7'`` and ``'7.5'`` become 7 and 7.5.
"""

import json
import math
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from decimal import Decimal
from functools import cache
from typing import Any, Final

import numpy as np

from rayft.frames.arrow_values import array_cells, array_values
from rayft.frames.extras import arrow, compute
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import INT64_MAX, INT64_MIN, is_nested
from rayft.transfer.sources.geometry import WGS84, read_geometry
from rayft.transfer.tables.csv_columns import GEOMETRY
from rayft.transfer.tables.native_values import native_value
from rayft.transfer.typed_text import DEFAULT_READING, JSON, parse_scalar

# Column types that occur in external sources, in addition to those of ``typed_text.py``.
DECIMAL: Final = "decimal"
BYTES: Final = "bytes"  # binary data as hexadecimal text with the prefix \x
FLAG: Final = "flag"  # an integer whose 0 and 1 are Booleans
TIME_SPAN: Final = "time span"  # a time of day, or a duration if negative or 24 hours or more
# A list of floats. As text, it is a JSON array, or little-endian 32-bit floats in hexadecimal.
EMBEDDING: Final = "embedding"
OTHER: Final = "other"  # the graph has no such type
_FLOAT_DECIMAL: Final = "decimal as double"  # a decimal that the mapping wants as a float

_INFINITE: Final = {"infinity": "9999-12-31 23:59:59.999999", "-infinity": "0001-01-01 00:00:00"}
_DATED: Final = ("date", "localdatetime", "datetime")
_ORDINARY_DAY: Final = re.compile(r"\d{4}-(?!00)\d\d-(?!00)\d\d(?!.*BC)")
# If all cells of a batch match, Arrow's cast gives the same values as ``_decimal``.
_INTEGER: Final = r"^-?\d{1,18}$"
_SHORT_FRACTION: Final = r"^-?[\d.]{1,16}$"  # a double holds any 15 digits
_FRACTION_OR_SHORT: Final = r"\.|^-?\d{1,15}$"


@dataclass(frozen=True, slots=True)
class SourceType:
    """The type that a column's text represents. An empty name means Arrow's own type."""

    name: str = ""
    is_array: bool = False  # each cell is a JSON array of such values
    # What the catalog says beyond the name: that decimals have no fraction, or may lack one, and
    # that geometries are points.
    is_whole: bool = False
    has_any_scale: bool = False
    is_point: bool = False
    is_real: bool = False  # whether the source's floats have 32 bits


class CellReader:
    """Converts one column. ``note(description, example)`` is called when a value is altered."""

    def __init__(self, kind: SourceType, nested: bool, note: Callable[[str, str], None]) -> None:
        self._kind = kind
        self._nested = nested  # whether the database stores maps and nested lists
        self._note = note
        # The types of the values that were converted from text so far. ``dict`` stands for all
        # nested values.
        self.value_types: set[type] = set()
        self.rounded = ""  # the first decimal that a float has rounded

    def packed(self, array: Any) -> Any:
        """Parse a batch of text into an Arrow type, if that type holds all its cells exactly."""
        name = self._kind.name
        types = {
            "long": arrow.int64(),
            "double": arrow.float64(),
            "date": arrow.date32(),
            "localdatetime": arrow.timestamp("us"),
            "datetime": arrow.timestamp("us", "UTC"),
        }
        if self._kind.is_array or not arrow.types.is_string(array.type):
            return array
        if name == DECIMAL and _all_match(array, _INTEGER):
            name = "long"
        # A date that begins with 0 may be MySQL's 0000-00-00, which ``_moment`` must see.
        if name in types and (name not in _DATED or _all_match(array, "^[1-9]")):
            with suppress(arrow.ArrowInvalid):
                if self._kind.is_real:  # Arrow prints the fewest digits that identify a value
                    array = array.cast(arrow.float32()).cast(arrow.string())
                return array.cast(types[name])
        return array

    def cells(self, array: Any, wanted: str = "") -> Sequence[Any]:
        """Convert an Arrow array to property values. ``wanted`` is the mapping's type for them.

        For the type ``string``, text is not parsed.
        """
        name = self._kind.name
        is_array = self._kind.is_array
        # Choose the type ``name`` as which the text is read.
        if arrow.types.is_decimal(array.type):
            array = array.cast(arrow.string())
            name = DECIMAL
        if name == DECIMAL and wanted in ("double", "double[]"):
            array = array.cast(arrow.string())
            name = _FLOAT_DECIMAL
        elif name == FLAG and wanted == "long":
            name = DECIMAL
        elif name == GEOMETRY and wanted not in (GEOMETRY, "point"):
            name = OTHER  # mappings of 0.7.0 have the type native, and keep the hexadecimal text
        # Let Arrow convert the whole batch wherever that gives the same values.
        is_text = arrow.types.is_string(array.type)
        if not is_text and "decimal" in str(array.type):  # lists or structs that hold decimals
            return array_values(array, lambda leaf: list(self.cells(leaf)))
        if not is_text or wanted == "string" or (name in ("", "string") and not is_array):
            return array_cells(array)
        if name == DECIMAL and _all_match(array, _INTEGER):
            return array_cells(array.cast(arrow.int64()))
        if name in (DECIMAL, _FLOAT_DECIMAL) and _all_match(array, _SHORT_FRACTION):
            are_floats = name == _FLOAT_DECIMAL and _all_match(array, _FRACTION_OR_SHORT)
            if are_floats or _all_match(array, r"\."):
                self.value_types.add(float)
                return array_cells(array.cast(arrow.float64()))

        @cache  # the values in a column often repeat
        def convert(cell: str) -> Any:
            value = self._array(cell, name) if is_array else self._value(cell, name)
            self.value_types.add(dict if type(value) is list and is_nested(value) else type(value))
            return value

        return [None if cell is None else convert(cell) for cell in array_cells(array)]

    def _array(self, text: str, name: str) -> Any:
        """Convert a JSON array whose members have the type ``name``, or keep it as text."""

        def members(value: Any) -> Any:
            if type(value) is list:
                return list(map(members, value))
            return self._value(value, name) if type(value) is str else value

        values = members(json.loads(text, parse_int=str, parse_float=str))
        if {int, float} <= set(map(type, values)):  # a stored list has one type of number
            values = [self._decimal(f"{one}.0") if type(one) is int else one for one in values]
        try:
            return native_value(values, self._nested)
        except ValueError:
            self._note("has arrays that need the option nestedProperties; they are JSON text", text)
            return text

    def _value(self, cell: str, name: str) -> Any:
        """Convert the text of one value of the type ``name``, or keep it if no type holds it."""
        if name in ("long", DECIMAL):
            return self._decimal(cell)
        if name == _FLOAT_DECIMAL:
            return self._float(cell)
        if name == "double":
            return float(cell)
        if name == EMBEDDING and cell.startswith("["):
            return np.array(json.loads(cell), np.float32).tolist()
        if name == EMBEDDING:
            return np.frombuffer(bytes.fromhex(cell), "<f4").tolist()
        if name == BYTES:
            return bytes.fromhex(cell[2:])
        if name == FLAG:
            return cell == "1" if cell in ("0", "1") else int(cell)
        if name == JSON and not self._nested:
            self._note("has JSON, which stays text without the option nestedProperties", "")
            return cell
        if name != OTHER:
            with suppress(GraphError, OverflowError, RecursionError, ValueError):
                return self._parsed(cell, name)
        self._note("has values that no type of the graph holds; they stay text", cell)
        return cell

    def _parsed(self, text: str, name: str) -> Any:
        """Parse text of a type that may fail to hold it. ``_value`` handles the errors."""
        if name == JSON:
            if text == "null":
                self._note("has JSON's null, which is a missing value", "")
            value = json.loads(text, parse_int=self._decimal, parse_float=self._decimal)
            return native_value(value, nested=True)
        if name in _DATED:
            return self._moment(text, name)
        if name == GEOMETRY:
            return self._geometry(text)
        if name == TIME_SPAN:
            hours, minutes, seconds = text.lstrip("-").split(":")
            sign = "-" if text.startswith("-") else ""
            name = "localtime"
            if sign or int(hours) >= 24:
                text = f"PT{sign}{hours}H{sign}{minutes}M{sign}{seconds}S"
                name = "duration"
        return parse_scalar(text, name, DEFAULT_READING)

    def _geometry(self, text: str) -> Any:
        shape = read_geometry(text)
        if shape.point is None and self._kind.is_point:
            self._note("has empty points, which are missing values", "")
            return None
        if shape.point is None:
            self._note("has shapes other than points, which are well-known text", shape.text)
            return shape.text
        if shape.srid not in (0, WGS84):
            self._note(f"has points of the SRID {shape.srid}, which become Cartesian points", "")
        return shape.point

    def _moment(self, text: str, name: str) -> Any:
        """Parse a date or a date-time. Raises ``ValueError`` for one such as ``0044-03-15 BC``."""
        if text.startswith("0000-00-00"):
            self._note("has the date 0000-00-00, which is a missing value", "")
            return None
        # Infinity becomes the last or first date, so that comparisons with other dates still hold.
        if text in _INFINITE:
            self._note(f"has {text}, which becomes {_INFINITE[text][:10]}", "")
            text = _INFINITE[text][: 10 if name == "date" else None]
        if not _ORDINARY_DAY.match(text):
            raise ValueError(text)
        return parse_scalar(text.removesuffix("+00"), name, DEFAULT_READING)

    def _decimal(self, text: str) -> int | float | str:
        """Convert a decimal's text to an integer or a float, or keep it if it is too large."""
        exact = Decimal(text)
        is_integer = exact.as_tuple().exponent == 0
        number = float(exact)
        if is_integer and INT64_MIN <= exact <= INT64_MAX:
            return int(exact)
        # Keep the number as text and do not round it, because it may be a key.
        if is_integer or (exact.is_finite() and math.isinf(number)):
            self._note("has numbers beyond 64 bits; they stay text", text)
            return text
        return self._float(text)

    def _float(self, text: str) -> float:
        """Convert a decimal's text to a float, and record it if that loses digits."""
        exact = Decimal(text)
        number = float(exact)
        if exact.is_finite() and Decimal(repr(number)) != exact:
            self.rounded = self.rounded or text
            self._note("has decimals that a Float rounds; the type string keeps all digits", text)
        return number


def _all_match(texts: Any, pattern: str) -> bool:
    return bool(compute.all(compute.match_substring_regex(texts, pattern)).as_py())
