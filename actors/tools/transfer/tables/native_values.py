"""Python's values, as readers of typed formats give them, as the values of properties."""

from __future__ import annotations

import datetime
from decimal import Decimal
from typing import Any, Final

from neo4j.time import Date, DateTime, Duration, Time

from rayft.actors.tools.data_frames.arrow_values import decimal_value
from rayft.graph.errors import GraphError
from rayft.graph.storage.base.keys import property_value

__all__ = ["PLAIN_TYPES", "native_value"]

PLAIN_TYPES: Final = frozenset({bool, int, float, str, type(None)})


def native_value(cell: Any) -> Any:
    """Convert a typed cell to a property value. Raises ``ValueError`` if it cannot be one."""
    if type(cell) is not list:
        value = _converted(cell)
    elif PLAIN_TYPES.issuperset(map(type, cell)):
        value = cell
    else:
        value = [_converted(member) for member in cell]
    try:
        return property_value(value)
    except GraphError as error:
        raise ValueError(str(error)) from None


def _converted(cell: Any) -> Any:
    if type(cell) in PLAIN_TYPES:
        return cell
    if isinstance(cell, datetime.datetime):
        return DateTime.from_native(cell)
    if isinstance(cell, datetime.date):
        return Date.from_native(cell)
    if isinstance(cell, datetime.time):
        return Time.from_native(cell)
    if isinstance(cell, datetime.timedelta):
        return Duration(seconds=cell.days * 86_400 + cell.seconds, microseconds=cell.microseconds)
    return decimal_value(cell) if isinstance(cell, Decimal) else cell
