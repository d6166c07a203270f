"""Parses and validates the options of CREATE DATABASE and ALTER DATABASE."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any, Final

from msgspec import UNSET, UnsetType

from rayft.actors.base.cypher_dialects import DIALECTS, MEMGRAPH, NEO4J
from rayft.actors.database.databases.catalog import GROUP_MAX
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import MODES, OFF
from rayft.graph.values.lazy_driver import driver

_SIZE: Final = re.compile(r"\s*([0-9]{1,18}(?:\.[0-9]{1,6})?)\s*(?:([kmgt])(?:i?b)?|b)?\s*")
_UNITS: Final = {None: 1, "k": 2**10, "m": 2**20, "g": 2**30, "t": 2**40}
# A smaller limit is rejected, because it is probably a number of MiB whose unit was forgotten.
_MEMORY_BYTES_MIN: Final = 64 * 2**10
_MEMORY_BYTES_MAX: Final = 2**60
_TIME: Final = re.compile(
    r"\s*([0-9]{1,12}(?:\.[0-9]{1,6})?)\s*(s|m|h|d|w|(?:second|minute|hour|day|week)s?)?\s*"
)
_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400, "w": 7 * 86_400}
_PAST_SECONDS_MAX: Final = 100 * 365 * 86_400


@dataclass(frozen=True, slots=True)
class DatabaseOptions:
    """The options that a statement sets. None means that an option is unchanged."""

    capture: str | None = None
    memory_bytes_max: int | None = None
    fallback: bool | None = None
    past_seconds: int | None = None
    past_bytes_max: int | None = None
    nested_properties: bool | UnsetType | None = UNSET  # here, None removes the option
    dialect: str | UnsetType | None = UNSET  # None removes this option, too
    group: int | None = None
    closed_schema: bool | None = None


def read_options(given: Iterable[tuple[str, Any]]) -> DatabaseOptions:
    """Parse (name, value) pairs of options; None removes an option. Raises ``GraphError``."""
    options = DatabaseOptions()
    for key, value in given:
        match key.lower():
            case "txlogenrichment":
                options = replace(options, capture=_capture(value))
            case "memorylimit":
                options = replace(options, memory_bytes_max=_bytes("memoryLimit", value))
            case "pastretention":
                options = replace(options, past_seconds=_past_seconds(value))
            case "pastlimit":
                if str(value).lower() == "unlimited":
                    value = _MEMORY_BYTES_MAX
                options = replace(options, past_bytes_max=_bytes("pastLimit", value))
            case "fallback":
                options = replace(options, fallback=bool(_switch("fallback", value)))
            case "nestedproperties":
                options = replace(options, nested_properties=_switch("nestedProperties", value))
            case "closedschema":
                options = replace(options, closed_schema=bool(_switch("closedSchema", value)))
            case "dialect":
                options = replace(options, dialect=_dialect(value))
            case "group":
                if type(value) is not int or not 0 <= value <= GROUP_MAX:
                    raise _wrong(
                        "The option group must be a group number from SHOW GROUPS, not "
                        f"{value!r:.100}"
                    )
                options = replace(options, group=value)
            case "storeformat":
                pass  # ignored, because there is only one store format
            case name if name.startswith(("seed", "existing")):
                raise _wrong(
                    f"There is no option {key[:100]}. Create the database, and then fill it with "
                    "rayft restore or rayft import"
                )
            case _:
                raise _wrong(
                    f"There is no option {key[:100]}. A database has the options txLogEnrichment, "
                    "memoryLimit, pastRetention, pastLimit, nestedProperties, closedSchema and "
                    "dialect"
                )
    return options


def _switch(option: str, value: Any) -> bool | None:
    """Validate a Boolean option. None removes it."""
    if not isinstance(value, bool | None):
        raise _wrong(f"The option {option} must be true or false, not {value!r:.100}")
    return value


def _dialect(value: Any) -> str | None:
    dialect = None if value is None else str(value).lower()
    if dialect not in (None, *DIALECTS):
        raise _wrong(f"The dialect must be '{NEO4J}' or '{MEMGRAPH}', not {value!r:.100}")
    return dialect


def _capture(value: Any) -> str:
    mode = OFF if value is None else str(value).upper()
    if mode not in MODES:
        raise _wrong(f"txLogEnrichment must be one of {', '.join(MODES)}, not '{mode[:100]}'")
    return mode


def _past_seconds(value: Any) -> int:
    """Parse a value of ``pastRetention`` into seconds. 0 means that no history is kept."""
    seconds = 0.0
    if value is None or str(value) == "0":
        return 0
    if isinstance(value, driver.Duration) and not value.months:
        seconds = value.days * _SECONDS["d"] + value.seconds
    elif matched := _TIME.fullmatch(str(value).lower()):
        seconds = float(matched[1]) * _SECONDS[(matched[2] or "s")[0]]
    if not 1 <= seconds <= _PAST_SECONDS_MAX:
        raise _wrong(
            "pastRetention must be a duration from one second to 100 years, such as '30 minutes', "
            f"'12 hours', '7 days' or a number of seconds, not {value!r:.100}"
        )
    return round(seconds)


def _bytes(option: str, value: Any) -> int:
    """Parse a size limit into bytes. 0 means no limit."""
    text = str(value).lower()
    if value is None or text in ("0", "unlimited"):
        return 0
    matched = _SIZE.fullmatch(text)
    size = int(float(matched[1]) * _UNITS[matched[2]]) if matched else 0
    if not _MEMORY_BYTES_MIN <= size <= _MEMORY_BYTES_MAX:
        raise _wrong(
            f"{option} must be a size of at least 64KB, such as '500MB', '2GB' or a number of "
            f"bytes, not {value!r:.100}"
        )
    return size


def _wrong(what: str) -> GraphError:
    return GraphError(f"{what}. Nothing was changed.", code=codes.STATEMENT_ARGUMENT_ERROR)
