"""Converts the cells of a column to the type that a graph type declares.

The import's user has not asked for this conversion, so a cell is refused instead of being rounded.

A *graph type* is the database's declared schema. If it says that ``price`` is a FLOAT,
``with_declared_type`` makes the column convert the cell 5 to 5.0, but refuse 9007199254740993,
which no float equals. The result is an ``ImportColumn`` (``csv_columns.py``), whose ``cleaned``,
``vector`` and ``value`` are extended here.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from decimal import Decimal
from functools import cached_property
from math import inf
from typing import Any, Final

from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.nested.float_lists import FloatLists
from rayft.graph.values.vector import Kind, Vector
from rayft.transfer.tables.csv_columns import GEOMETRY, NATIVE, ImportColumn
from rayft.transfer.tables.native_values import native_value
from rayft.transfer.typed_text import JSON, split_list

# From this magnitude on, different integers can round to the same float.
_ROUNDED_MIN: Final = 2**53
_LONG_INTEGER: Final = re.compile(r"\s*[-+\u2212]?(\d{16,})\s*")
_WHOLE_FLOAT: Final = re.compile(r"-?\d+\.0")
_PLAIN_MEMBERS: Final[dict[str, type]] = {"double": float, "long": int, "string": str}


def with_declared_type(column: ImportColumn, wanted: str) -> ImportColumn:
    """Return a column that converts its cells to ``wanted``, such as ``long`` or ``date[]``."""
    if column.type == GEOMETRY:  # as a string, it would be the source's hexadecimal text
        return column
    attributes = {field.name: getattr(column, field.name) for field in fields(ImportColumn)}
    member_type = wanted.removesuffix("[]") if wanted.endswith("[]") else ""
    declared = _DeclaredColumn(
        **attributes, member_type=member_type, has_integers=column.type == "long"
    )
    # Keep the column's type if it is already right, or if the file format has real lists. In such a
    # format, a text cell must not be split into list members.
    if wanted == column.type or (member_type and column.type in (NATIVE, JSON)):
        return declared
    # Only the lenient conversion reads every whole float in a text, such as 1.2e7, as an integer.
    is_lenient = wanted == "long" and column.type in (NATIVE, "double")
    return replace(declared, type=wanted, keeps_misfits=is_lenient, refuses_zeros=True)


@dataclass(frozen=True)
class _DeclaredColumn(ImportColumn):
    """A column whose type comes from a graph type."""

    member_type: str = ""  # empty unless a list is declared
    has_integers: bool = False  # whether the mapping reads the cells as integers

    @cached_property
    def _member(self) -> ImportColumn:
        """The column that converts one member of a declared list."""
        return _DeclaredColumn(self.name, type=self.member_type, reading=self.reading)

    def cleaned(self, cells: Sequence[Any]) -> Sequence[Any]:
        cells = super().cleaned(cells)
        is_typed = isinstance(cells, TypedCells) and not isinstance(cells, TextCells)
        if self.type != "string" or not self.has_integers or is_typed:
            return cells
        # In a column with missing values, pandas writes the foreign key 7 as 7.0.
        return [
            cell.removesuffix(".0") if type(cell) is str and _WHOLE_FLOAT.fullmatch(cell) else cell
            for cell in cells
        ]

    def vector(self, cells: Sequence[Any], nested: bool = False) -> tuple[Vector, dict[int, str]]:
        # Typed cells would be taken as they are. If their members have another type, convert them
        # one by one instead.
        if isinstance(cells, TypedCells) and self.member_type:
            is_embedding = isinstance(cells.vector, FloatLists) and self.member_type == "double"
            wanted = ImportColumn(self.name, type=f"{self.member_type}[]")
            if not (is_embedding or wanted.is_type_of(cells)):
                cells = list(cells)
        return super().vector(cells, nested)

    def _parsed_at_once(self, cells: TextCells) -> Vector | None:
        found = super()._parsed_at_once(cells)
        if found is None or found.kind is not Kind.FLOAT:
            return found
        # A large float may come from an integer that was rounded, so ``value`` must check each
        # cell.
        return None if (abs(found.data) >= _ROUNDED_MIN).any() else found

    def value(self, cell: Any, nested: bool = False) -> Any:
        if self.member_type:
            return self._list(cell, nested)
        if self.type == "double":
            _refuse_rounding(cell)
            cell = float(cell) if type(cell) is int else cell
        elif self.type in ("long", "string") and type(cell) is float:
            cell = _restored_integer(cell)
        return super().value(cell, nested)

    def _list(self, cell: Any, nested: bool) -> Any:
        """Convert a cell to a list whose members have the declared type."""
        if self.type == "double[]" and isinstance(cell, str):
            for text in split_list(cell, self.reading.array_delimiter, self.escaped):
                _refuse_rounding(text)
        members = cell if isinstance(cell, list) else super().value(cell, nested)
        if not isinstance(members, list):
            return members
        if set(map(type, members)) != {_PLAIN_MEMBERS.get(self.member_type)}:
            members = [None if one is None else self._member.value(one) for one in members]
        return native_value(members)


def _refuse_rounding(cell: object) -> None:
    """Raise ``ValueError`` for a decimal, an integer or an integer's text that no float equals."""
    if isinstance(cell, Decimal):
        native_value(cell)
    found = _LONG_INTEGER.fullmatch(str(cell)) if isinstance(cell, (int, str, Decimal)) else None
    if found and Decimal(found[1]) != Decimal(float(found[1])):
        raise ValueError(
            f"the declared type FLOAT would round the integer {cell}; write it as a float, or "
            "declare another type"
        )


def _restored_integer(cell: float) -> int | float:
    """Convert a whole float to an integer. pandas turns integer columns with nulls into floats."""
    if _ROUNDED_MIN <= abs(cell) < inf:
        raise ValueError(
            f"the float {cell} may be a rounded integer; read the column as text or as integers "
            "(Int64 in pandas)"
        )
    return int(cell) if cell.is_integer() else cell
