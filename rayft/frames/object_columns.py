"""Converts a result's column to Python objects, where a typed column would change its values.

``to_pandas``, ``to_polars`` and ``to_numpy`` fall back to this, for example for mixed types, or for
date-times in several zones.

An object has the form that pandas gives a value in a typed column, as far as that form is exact. So
a node is a dictionary of its fields, and a date-time is a ``datetime`` with its own zone.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, Final

import pyarrow as pa

from rayft.frames.arrow_types import fields_of
from rayft.frames.extras import needed
from rayft.graph.values import UUID, NumberVector
from rayft.graph.values.driver_types import Date, DateTime, Time
from rayft.graph.values.temporal.values import (
    epoch_nanos,
    fixed_zone,
    installed_zone,
    offset_seconds,
    zone_name,
)

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def as_object(value: Any, kind: Any, moment: Callable[[DateTime], Any]) -> Any:
    """Convert a value of the inferred type ``kind``. ``moment`` converts its date-times.

    Where the column has several types, the value stays as it is in a record.
    """
    if value is None:
        return None
    if pa.types.is_list(kind):
        members = value.to_native() if type(value) is NumberVector else value
        return [as_object(member, kind.value_type, moment) for member in members]
    if pa.types.is_struct(kind):
        getters = fields_of(type(value))
        cells = value if getters is None else {name: get(value) for name, get in getters.items()}
        return {one.name: as_object(cells.get(one.name), one.type, moment) for one in kind}
    if pa.types.is_timestamp(kind):
        return moment(value)
    is_exact = pa.types.is_date(kind) or (pa.types.is_time(kind) and not value.nanosecond % 1_000)
    if is_exact and type(value) in (Date, Time):
        return value.to_native()
    return str(value) if type(value) is UUID and pa.types.is_string(kind) else value


def native_moment(value: DateTime) -> Any:
    """Convert a date-time to Python's type, or return it unchanged if that would change it."""
    microseconds, rest = divmod(epoch_nanos(value), 1_000)
    if not rest:
        with suppress(OverflowError):
            moment = _EPOCH + timedelta(microseconds=microseconds)
            zone = _zone(value)
            return moment.replace(tzinfo=None) if zone is None else moment.astimezone(zone)
    return value


def pandas_moment(value: DateTime) -> Any:
    """Like ``native_moment``, but a value with nanoseconds becomes a ``Timestamp``."""
    if not value.nanosecond % 1_000:
        return native_moment(value)
    return needed("pandas").Timestamp(epoch_nanos(value), tz=UTC).tz_convert(_zone(value))


def _zone(value: DateTime) -> tzinfo | None:
    """A date-time's zone as Python's ``tzinfo``: by name if it is installed, else by offset."""
    if (offset := offset_seconds(value)) is None:
        return None
    name = zone_name(value.tzinfo)
    return (installed_zone(name) if name else None) or fixed_zone(offset)
