"""Gives the date-times of an import the offsets that they would get as parameters.

Bolt carries a date-time in a named zone as an instant and a name, and the server's rules give the
offset. An import sends encoded values, which have an offset. So it asks the server for its own.
A zone changes its offset at most once a day, so most values need no question for themselves.
"""

from collections.abc import Iterator
from typing import Any, Final

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.from_python import as_parameter, at_offset
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    epoch_nanos,
    offset_seconds,
    zone_name,
)
from rayft.graph.values.values import PLAIN_TYPES

_OFFSETS: Final = (
    "RETURN [second IN $seconds | datetime({epochSeconds: second, timezone: $zone}).offsetSeconds]"
)
_OF_STATEMENT: Final = "Neo.ClientError.Statement."  # such an error here means an unknown zone
_DAY_SECONDS: Final = 86_400
_ASKED_MAX: Final = 10_000  # instants in one statement


class ServerZones:
    """The offsets that the server has told one import. Methods raise what a query does."""

    def __init__(self, database: JobHandle) -> None:
        self._database = database
        # By the zone's name and the second since 1970. None if the server lacks the zone.
        self._offsets: dict[str, dict[int, int | None]] = {}

    def adjusted(self, cells: list[Any]) -> list[Any]:
        """Return the cells with the server's offset for each date-time in a named zone."""
        zones: dict[str, dict[int, driver.DateTime]] = {}
        for value in _date_times(cells):
            if (name := zone_name(value.tzinfo)) not in (None, "UTC"):
                zones.setdefault(name, {})[id(value)] = value
        changed: dict[int, driver.DateTime] = {}
        for name, values in zones.items():
            seconds = [epoch_nanos(value) // NANOS_PER_SECOND for value in values.values()]
            for value, offset in zip(values.values(), self._at(name, seconds), strict=True):
                if offset is None or offset % 60:
                    changed[id(value)] = as_parameter(value)
                elif offset != offset_seconds(value):
                    changed[id(value)] = at_offset(value, name, offset)
        return _replaced(cells, changed) if changed else cells

    def _at(self, name: str, seconds: list[int]) -> list[int | None]:
        """The server's offsets of a zone at some instants."""
        known = self._offsets.setdefault(name, {})
        days = [second - second % _DAY_SECONDS for second in seconds]
        self._ask(name, {*days, *(day + _DAY_SECONDS for day in days)})
        instants = [
            day if known[day] == known[day + _DAY_SECONDS] else second
            for day, second in zip(days, seconds, strict=True)
        ]
        self._ask(name, set(instants))
        return [known[instant] for instant in instants]

    def _ask(self, name: str, seconds: set[int]) -> None:
        known = self._offsets[name]
        wanted = sorted(second for second in seconds if second not in known)
        for start in range(0, len(wanted), _ASKED_MAX):
            some = wanted[start : start + _ASKED_MAX]
            try:
                ((offsets,),) = self._database.run(_OFFSETS, {"zone": name, "seconds": some})
            except QueryError as error:
                if not error.code.startswith(_OF_STATEMENT):
                    raise
                offsets = [None] * len(some)
            known.update(zip(some, offsets, strict=True))


def _date_times(members: Any) -> Iterator[driver.DateTime]:
    for member in () if PLAIN_TYPES.issuperset(map(type, members)) else members:
        if type(member) is driver.DateTime:
            yield member
        elif type(member) in (list, dict):
            yield from _date_times(member.values() if type(member) is dict else member)


def _replaced(value: Any, changed: dict[int, driver.DateTime]) -> Any:
    if type(value) is list:
        return [_replaced(member, changed) for member in value]
    if type(value) is dict:
        return {key: _replaced(member, changed) for key, member in value.items()}
    return changed.get(id(value), value)
