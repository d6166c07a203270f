"""Encodes the time zone of a temporal value. These bytes follow those of ``value_codec.py``.

===  ======================================================================
tag  contents
===  ======================================================================
0    nothing: the value is local
1    i32 offset in seconds
2    u16 length, name. These *old values* are of releases up to 0.9.0
3    u16 length, name, i32 offset in seconds
4    as 1, for a fixed offset of ``pytz``, which comes back in that class
===  ======================================================================

The local time and the offset give the instant, so the installed rules have no say in what a value
means. They only choose the class of its zone. An old value takes its offset from the installed
rules, or from those of ``reading_by``, and has that offset when it is encoded again. Only digests
and backups keep it as it was (``Verbatim``).

For example, an old value says only "12:00 on 2020-07-01 in Europe/Berlin". Its UTC offset must be
looked up in time zone *rules*, which may differ between installations. A value with the tag 3 also
says "+02:00". The context variable ``_decoding_mode`` selects how old values are decoded.

``write_zone`` and ``read_zone`` are the entry points. The other public functions serve the upgrade
of old values. ``ordinal`` is a day's number as in ``date.toordinal``, and ``ticks`` are nanoseconds
since local midnight.
"""

import re
import struct
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from enum import Enum, auto
from functools import lru_cache
from io import BytesIO
from typing import Any

import pytz  # type: ignore[import-untyped]

from rayft.graph.errors import CorruptionError
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    UNIX_EPOCH_ORDINAL,
    PinnedZone,
    Zone,
    installed_zone,
    offset_seconds,
    pinned_zone,
    zone_name,
)

# The rules of some zones, each as a TZif file (RFC 9636), by name.
ZoneRules = Mapping[str, bytes]

_NONE, _FIXED, NAME_ALONE, NAME_AND_OFFSET, _PYTZ_FIXED = range(5)
# These zones have the offset 0 under all rules, so their names are enough.
RULELESS = frozenset(("UTC", "Factory"))
_PYTZ_FIXED_TYPE = type(pytz.FixedOffset(1))
_I32 = struct.Struct("<i")
_OFFSET = struct.Struct("<Bi")
_NAME = struct.Struct("<BH")
# The bytes of a date-time up to its zone. The high bytes of its day and its ticks are zero.
_DATE_TIME = rb"(?s)\x0c...\0......\0\0"
# An encoded date-time with the zone tag 2. The groups are the length of the name, and text that
# begins with the name.
_OLD_VALUE_PATTERN = re.compile(_DATE_TIME + rb"\x02(.)\0(?=([!-~]{2,64}))")
_NAMED_ZONE_PATTERN = re.compile(_DATE_TIME + rb"[\x02\x03].\0(?!UTC)[!-~]{2}")


class Verbatim(Enum):
    """The ways to decode an old value without an offset, so that it is encoded unchanged."""

    AS_STORED = auto()
    # Releases up to 0.9.0 also replaced a stored offset by that of their pytz.
    AS_RELEASED = auto()


class _Marking(Enum):
    """The mode of ``marking_old_values``, in which old values get a ``PresumedZone``."""

    PRESUMED = auto()


class PresumedZone(PinnedZone):
    """The zone of an old value whose offset is from the installed rules, and may be corrected."""


class OldZone(PresumedZone):
    """The zone of an old value that is to be encoded as it was."""


class UnknownZone(OldZone):
    """The zone of an old value for which no rules are installed. Its offset counts as 0."""


# How old values are decoded in this context: by the installed rules (None), by given rules,
# unchanged (``Verbatim``), or marked for a later correction (``_Marking``).
_decoding_mode: ContextVar[ZoneRules | Verbatim | _Marking | None] = ContextVar(
    "zone_reading", default=None
)
_presumed_zone = lru_cache(maxsize=1024)(PresumedZone)
_verbatim_zone = lru_cache(maxsize=1024)(OldZone)
_unknown_zone = lru_cache(maxsize=64)(UnknownZone)


def write_zone(out: bytearray, value: Any) -> None:
    """Append the zone of a time or a date-time."""
    zone = value.tzinfo
    if zone is None:
        out.append(_NONE)
    elif (name := zone_name(zone)) is None:
        tag = _PYTZ_FIXED if isinstance(zone, _PYTZ_FIXED_TYPE) else _FIXED
        out += _OFFSET.pack(tag, offset_seconds(value))
    elif isinstance(zone, OldZone) or (name in RULELESS and zone is not pytz.utc):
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
        return _zone_of_old_value(name, ordinal, ticks), end
    (seconds,) = _I32.unpack_from(data, end)
    if _decoding_mode.get() is Verbatim.AS_RELEASED:
        seconds = _offset_by_pytz(name, seconds, ordinal, ticks)
    return _zone_with_offset(name, seconds, ordinal, ticks), end + _I32.size


def zone_bytes(data: bytes, position: int) -> int:
    """The size of the zone that begins at ``position``, if it is valid."""
    tag = data[position]
    if tag in (NAME_ALONE, NAME_AND_OFFSET):
        size = _NAME.size + (data[position + 1] | data[position + 2] << 8)
        return size if tag == NAME_ALONE else size + _I32.size
    return _OFFSET.size if tag else 1


def _zone_with_offset(name: str, seconds: int, ordinal: int, ticks: int) -> tzinfo:
    """Return a zone with this name that has the offset ``seconds`` at a local time."""
    if name == "UTC" and not seconds:
        return pytz.utc  # type: ignore[no-any-return]
    zone = installed_zone(name) if ordinal else None
    if zone is not None and _utc_offset_seconds(zone, ordinal, ticks) == seconds:
        return zone
    if abs(seconds) >= 86_400:
        raise CorruptionError(f"a time zone has an offset of {seconds} seconds")
    return pinned_zone(name, seconds)


def _utc_offset_seconds(zone: Zone, ordinal: int, ticks: int) -> int:
    """Return a zone's UTC offset in seconds, at the local day ``ordinal`` and time ``ticks``."""
    offset = zone.utcoffset(datetime.fromordinal(ordinal) + timedelta(0, ticks // NANOS_PER_SECOND))
    assert offset is not None
    return offset.days * 86_400 + offset.seconds


def _offset_by_pytz(name: str, seconds: int, ordinal: int, ticks: int) -> int:
    """Return the offset that ``pytz`` has for this instant; ``seconds`` if it cannot tell."""
    try:
        instant = datetime.fromordinal(ordinal) + timedelta(0, ticks // NANOS_PER_SECOND - seconds)
        return int(pytz.timezone(name).fromutc(instant).utcoffset().total_seconds())
    except KeyError, ValueError, OverflowError:
        return seconds


def _zone_of_old_value(name: str, ordinal: int, ticks: int) -> tzinfo:
    """Return the zone of a value that was stored without an offset, by ``_decoding_mode``."""
    mode = None if name in RULELESS else _decoding_mode.get()
    day = ordinal or UNIX_EPOCH_ORDINAL
    if isinstance(mode, Mapping) and name in mode:
        return zone_by(mode, name, ordinal, ticks)
    if (zone := installed_zone(name)) is None:
        return _unknown_zone(name, 0)
    if isinstance(mode, Verbatim):
        return _verbatim_zone(name, _utc_offset_seconds(zone, day, ticks))
    if mode is _Marking.PRESUMED:
        return _presumed_zone(name, _utc_offset_seconds(zone, day, ticks))
    return zone


def zone_by(rules: ZoneRules, name: str, ordinal: int, ticks: int) -> tzinfo:
    """Return a zone with this name that has the offset which ``rules`` give to a local time."""
    seconds = _utc_offset_seconds(_parse_tzif(rules[name]), ordinal or UNIX_EPOCH_ORDINAL, ticks)
    return _zone_with_offset(name, seconds, ordinal, ticks)


def old_rules(name: str) -> Zone | None:
    """The rules by which the old values of a zone are being decoded; None if there are none."""
    mode = _decoding_mode.get()
    if isinstance(mode, Mapping) and name in mode:
        return _parse_tzif(mode[name])
    return installed_zone(name)


@lru_cache(maxsize=1024)
def _parse_tzif(rules: bytes) -> Zone:
    return Zone.from_file(BytesIO(rules))


@contextmanager
def reading_by(rules: ZoneRules | Verbatim | _Marking) -> Iterator[None]:
    """Decode old values by ``rules``. Meanwhile, no value may enter the cache of a live graph."""
    token = _decoding_mode.set(rules)
    try:
        yield
    finally:
        _decoding_mode.reset(token)


def marking_old_values() -> AbstractContextManager[None]:
    """Decode old values by the installed rules, and give them a ``PresumedZone``."""
    return reading_by(_Marking.PRESUMED)


def has_presumed_zone(value: Any) -> bool:
    """Whether a value is, or contains, an old value whose offset may still be corrected."""
    if isinstance(value, (list, dict)):
        return any(map(has_presumed_zone, value.values() if isinstance(value, dict) else value))
    return isinstance(getattr(value, "tzinfo", None), PresumedZone)


def installed_rules(names: Iterable[str]) -> dict[str, bytes]:
    """Return the rules of those zones among ``names`` that are installed."""
    rules = {}
    for name in filter(installed_zone, sorted(names)):
        with pytz.open_resource(name) as file:
            rules[name] = file.read()
    return rules


def old_zone_names(data: bytes | memoryview) -> set[str]:
    """Search encoded values for the zones of old date-times. Other bytes may look like one."""
    names = {text[: length[0]].decode() for length, text in set(_OLD_VALUE_PATTERN.findall(data))}
    return names - RULELESS


def may_name_zones(data: bytes | memoryview) -> bool:
    """Whether encoded values may include a date-time with a named zone other than UTC."""
    return _NAMED_ZONE_PATTERN.search(data) is not None
