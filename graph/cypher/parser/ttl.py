"""Memgraph's commands for time to live. They change the schema (``graph/storage/ttl.py``).

::

    ENABLE TTL [EVERY "1d2h3m4s"] [AT "23:30:00"]
    STOP TTL
    DISABLE TTL
"""

import re
from typing import TYPE_CHECKING, Final

from rayft.graph.cypher.syntax import Literal, MapLiteral, Mode, SchemaCommand

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.parser import Parser


PERIOD_UNITS: Final = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}

_ACTIONS: Final = {"ENABLE": "create", "STOP": "stop", "DISABLE": "drop"}
_PERIOD: Final = re.compile("".join(f"(?:([0-9]{{1,9}}){unit})?" for unit in PERIOD_UNITS))
_PERIOD_SECONDS_MAX: Final = 3_650 * 86_400
_TIME: Final = re.compile(r"([01]?[0-9]|2[0-3]):([0-5][0-9])(?::([0-5][0-9]))?")


def read_ttl_command(parser: Parser, mode: Mode) -> SchemaCommand | None:
    """Parse ENABLE, STOP or DISABLE TTL if one is next.

    The command's options may have the keys ``every``, in seconds, and ``at``.
    """
    action = _ACTIONS.get(parser.values[parser.at].upper())
    if action is None or parser.kinds[parser.at] != "NAME":
        return None
    if parser.values[parser.at + 1].upper() != "TTL":
        return None
    parser.at += 2
    given: dict[str, int | str] = {}
    while action == "create":
        if "every" not in given and parser.accept_any("EVERY"):
            given["every"] = _period(parser)
        elif "at" not in given and parser.accept_any("AT"):
            given["at"] = _time_of_day(parser)
        else:
            break
    options = MapLiteral(tuple((key, Literal(value)) for key, value in given.items()))
    return SchemaCommand(action, "ttl", "ttl", None, None, (), mode=mode, options=options)


def _period(parser: Parser) -> int:
    at = parser.at
    found = _PERIOD.fullmatch(_string(parser).lower())
    counts = found.groups("0") if found else ()
    seconds = sum(int(n) * unit for n, unit in zip(counts, PERIOD_UNITS.values(), strict=False))
    if not 0 < seconds <= _PERIOD_SECONDS_MAX:
        parser.error(
            "EVERY takes a period from '1s' to '3650d', in days, hours, minutes and seconds, such "
            "as '10m' or '1d12h'",
            at=at,
        )
    return seconds


def _time_of_day(parser: Parser) -> str:
    at = parser.at
    found = _TIME.fullmatch(_string(parser))
    if found is None:
        parser.error("AT takes a time of day in UTC, from '00:00:00' to '23:59:59'", at=at)
    return ":".join(part.zfill(2) for part in found.groups("0"))


def _string(parser: Parser) -> str:
    if parser.kinds[parser.at] != "STRING":
        parser.fail("a string")
    return str(parser.string().value)
