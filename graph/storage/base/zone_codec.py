"""The time zone of a property value as bytes, which follow its local time (``value_codec.py``).

===  ======================================================================
tag  contents
===  ======================================================================
0    nothing: the value is local
1    i32 offset in seconds
2    u16 length, name. Releases up to 0.9.0 wrote these *old values*
3    u16 length, name, i32 offset in seconds
4    as 1, for a fixed offset of ``pytz``, which comes back in that class
===  ======================================================================

The local time and the offset give the instant, so the installed rules have no say in what a value
means. They only choose the class of its zone. An old value takes its offset from the installed
rules, or from those of ``reading_by``, and has that offset when it is encoded again.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from io import BytesIO
from typing import Any

import pytz  # type: ignore[import-untyped]

from rayft.graph.errors import CorruptionError, CypherArgumentError
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    PinnedZone,
    Zone,
    installed_zone,
    named_zone,
    offset_seconds,
    pinned_zone,
    zone_name,
)

__all__ = [
    "NAME_ALONE",
    "NAME_AND_OFFSET",
    "UnknownZone",
    "ZoneRules",
    "installed_rules",
    "may_name_zones",
    "old_zone_names",
    "read_zone",
    "reading_by",
    "write_zone",
]

# The rules of some zones, each as a TZif file (RFC 9636), by name.
ZoneRules = Mapping[str, bytes]

_NONE, _FIXED, NAME_ALONE, NAME_AND_OFFSET, _PYTZ_FIXED = range(5)
_PYTZ_FIXED_TYPE = type(pytz.FixedOffset(1))
_I32 = struct.Struct("<i")
_OFFSET = struct.Struct("<Bi")
_NAME = struct.Struct("<BH")
# The bytes of a date-time up to its zone. The high bytes of its day and its ticks are zero.
_DATE_TIME = rb"(?s)\x0c...\0......\0\0"
_OLD_VALUE = re.compile(_DATE_TIME + rb"\x02(.)\0(?=([!-~]{2,64}))")
_NAMED_VALUE = re.compile(_DATE_TIME + rb"[\x02\x03].\0(?!UTC)[!-~]{2}")

_given_rules: ContextVar[ZoneRules | None] = ContextVar("zone_rules", default=None)


class UnknownZone(PinnedZone):
    """The zone of an old value that no rules explain. It counts as UTC, and is stored as it was."""


_unknown_zone = lru_cache(maxsize=64)(UnknownZone)


def write_zone(out: bytearray, value: Any) -> None:
    """Append the zone of a time or a date-time."""
    zone = value.tzinfo
    if zone is None:
        out.append(_NONE)
    elif (name := zone_name(zone)) is None:
        tag = _PYTZ_FIXED if isinstance(zone, _PYTZ_FIXED_TYPE) else _FIXED
        out += _OFFSET.pack(tag, offset_seconds(value))
    elif type(zone) is UnknownZone:
        out += _NAME.pack(NAME_ALONE, len(name)) + name.encode()
    else:
        encoded = name.encode()
        out += _NAME.pack(NAME_AND_OFFSET, len(encoded)) + encoded
        out += _I32.pack(offset_seconds(value))


def read_zone(
    data: bytes | memoryview, position: int, ordinal: int, ticks: int
) -> tuple[tzinfo | None, int]:
    """Decode the zone of a local time, and return it with its end position.

    ``ordinal`` is 0 for a time without a date. Raises what ``read_value`` does.
    """
    tag = data[position]
    if tag == _NONE:
        return None, position + 1
    if tag in (_FIXED, _PYTZ_FIXED):
        seconds = _OFFSET.unpack_from(data, position)[1]
        if tag == _PYTZ_FIXED:
            return pytz.FixedOffset(seconds // 60), position + _OFFSET.size
        return (timezone(timedelta(seconds=seconds)) if seconds else UTC), position + _OFFSET.size
    if tag not in (NAME_ALONE, NAME_AND_OFFSET):
        raise CorruptionError(f"unknown tag {tag} of a time zone")
    start = position + _NAME.size
    end = start + _NAME.unpack_from(data, position)[1]
    if end > len(data):
        raise CorruptionError("the name of a time zone extends beyond the end of its block")
    name = str(data[start:end], "utf-8")
    if tag == NAME_ALONE:
        return _old_zone(name, ordinal, ticks), end
    return _zone_at(name, _I32.unpack_from(data, end)[0], ordinal, ticks), end + _I32.size


def _zone_at(name: str, seconds: int, ordinal: int, ticks: int) -> tzinfo:
    """Return a zone with this name that has the offset ``seconds`` at a local time."""
    if name == "UTC" and not seconds:
        return pytz.utc  # type: ignore[no-any-return]
    zone = installed_zone(name) if ordinal else None
    if zone is not None and _offset_in(zone, ordinal, ticks) == seconds:
        return zone
    if abs(seconds) >= 86_400:
        raise CorruptionError(f"a time zone has an offset of {seconds} seconds")
    return pinned_zone(name, seconds)


def _offset_in(zone: Zone, ordinal: int, ticks: int) -> int:
    offset = zone.utcoffset(datetime.fromordinal(ordinal) + timedelta(0, ticks // NANOS_PER_SECOND))
    assert offset is not None
    return offset.days * 86_400 + offset.seconds


def _old_zone(name: str, ordinal: int, ticks: int) -> tzinfo:
    if (rules := _given_rules.get()) and name in rules:
        seconds = _offset_in(_parsed(rules[name]), ordinal or UNIX_EPOCH_ORDINAL, ticks)
        return _zone_at(name, seconds, ordinal, ticks)
    try:
        return named_zone(name)
    except CypherArgumentError:
        return _unknown_zone(name, 0)


@lru_cache(maxsize=1024)
def _parsed(rules: bytes) -> Zone:
    return Zone.from_file(BytesIO(rules))


@contextmanager
def reading_by(rules: ZoneRules) -> Iterator[None]:
    """Decode old values by ``rules``. No value that is decoded meanwhile may enter a cache."""
    token = _given_rules.set(rules)
    try:
        yield
    finally:
        _given_rules.reset(token)


def installed_rules(names: Iterable[str]) -> dict[str, bytes]:
    """Return the rules of those zones among ``names`` that are installed."""
    rules = {}
    for name in filter(installed_zone, sorted(names)):
        with pytz.open_resource(name) as file:
            rules[name] = file.read()
    return rules


def old_zone_names(data: bytes | memoryview) -> set[str]:
    """Search encoded values for the zones of old date-times. Other bytes may look like one."""
    return {text[: length[0]].decode() for length, text in set(_OLD_VALUE.findall(data))}


def may_name_zones(data: bytes | memoryview) -> bool:
    """Whether encoded values may include a date-time with a named zone other than UTC."""
    return _NAMED_VALUE.search(data) is not None
