"""Converts the Python values that readers of typed formats return to property values."""

from decimal import Decimal
from typing import Any, Final

from rayft.frames.arrow_values import decimal_value
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import property_value
from rayft.graph.values.temporal.from_python import PYTHON_TEMPORALS, temporal_from_python

PLAIN_TYPES: Final = frozenset({bool, int, float, str, type(None)})
_NUMBERS: Final = frozenset({int, float})


def native_value(cell: Any, nested: bool = False) -> Any:
    """Convert a typed cell to a property value. Raises ``ValueError`` if it cannot be one.

    With ``nested``, maps and arbitrary lists are allowed. Even then, a flat list that mixes
    integers and floats is converted to floats, as a column would be.
    """
    try:
        value = _converted(cell)
        if rounded := rounded_member(value):
            raise ValueError(
                f"a list with floats would round {rounded}. Give the column the type string[] to "
                "keep all digits, or double[] to round them"
            )
        is_numbers = nested and type(value) is list and _NUMBERS.issuperset(map(type, value))
        return property_value(value, nested and not is_numbers)
    except GraphError as error:
        raise ValueError(str(error)) from None
    except RecursionError:
        raise ValueError("its maps or lists are nested too deeply") from None


def rounded_member(cell: Any) -> str:
    """The first integer of a list of integers and floats that no float equals, or ""."""
    if type(cell) is not list or set(map(type, cell)) != _NUMBERS:
        return ""
    large = (one for one in cell if type(one) is int and abs(one) > 2**53)
    return next((str(one) for one in large if abs(one) >= 2**63 or float(one) != one), "")


def _converted(cell: Any) -> Any:
    """Replace Python's dates, times and decimals by graph values, also within lists and maps."""
    if type(cell) in PLAIN_TYPES:
        return cell
    if type(cell) is list:
        return cell if PLAIN_TYPES.issuperset(map(type, cell)) else list(map(_converted, cell))
    if type(cell) is dict:
        return {key: _converted(member) for key, member in cell.items()}
    if isinstance(cell, PYTHON_TEMPORALS):
        return temporal_from_python(cell)
    value = decimal_value(cell) if isinstance(cell, Decimal) else cell
    if isinstance(value, Decimal):
        raise ValueError(
            f"a Float would round the decimal {cell} to {float(cell)!r}. Convert the column to "
            "strings to keep all digits, or to floats to round them"
        )
    return value
