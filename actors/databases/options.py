"""The options of CREATE DATABASE and ALTER DATABASE, as clients write them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any, Final

from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import MODES, OFF

__all__ = ["Options", "read_options"]

_SIZE: Final = re.compile(r"\s*([0-9]{1,18}(?:\.[0-9]{1,6})?)\s*(?:([kmgt])(?:i?b)?|b)?\s*")
_UNITS: Final = {None: 1, "k": 2**10, "m": 2**20, "g": 2**30, "t": 2**40}
# A smaller limit is more likely a number of MiB without its unit than what was meant.
_MEMORY_BYTES_MIN: Final = 64 * 2**10
_MEMORY_BYTES_MAX: Final = 2**60


@dataclass(frozen=True, slots=True)
class Options:
    """The options that a statement sets. None stands for one that it leaves alone."""

    capture: str | None = None
    memory_bytes_max: int | None = None
    fallback: bool | None = None


def read_options(given: Iterable[tuple[str, Any]]) -> Options:
    """Check options by their names; the value None removes one. Raises ``GraphError``."""
    options = Options()
    for key, value in given:
        match key.lower():
            case "txlogenrichment":
                options = replace(options, capture=_capture(value))
            case "memorylimit":
                options = replace(options, memory_bytes_max=_memory_bytes(value))
            case "fallback":
                if not isinstance(value, bool | None):
                    raise _wrong(f"The option fallback is true or false, not {value!r:.100}")
                options = replace(options, fallback=bool(value))
            case "storeformat":
                pass  # there is one format
            case name if name.startswith(("seed", "existing")):
                raise _wrong(
                    f"There is no option {key[:100]}. Create the database, and then fill it with "
                    "memgraph_ha restore or memgraph_ha import"
                )
            case _:
                raise _wrong(
                    f"There is no option {key[:100]}. A database has the options txLogEnrichment "
                    "and memoryLimit"
                )
    return options


def _capture(value: Any) -> str:
    mode = OFF if value is None else str(value).upper()
    if mode not in MODES:
        raise _wrong(f"txLogEnrichment is one of {', '.join(MODES)}, not '{mode[:100]}'")
    return mode


def _memory_bytes(value: Any) -> int:
    """The bytes that a value of ``memoryLimit`` stands for; 0 for no limit."""
    text = str(value).lower()
    if value is None or text in ("0", "unlimited"):
        return 0
    found = _SIZE.fullmatch(text)
    size = int(float(found[1]) * _UNITS[found[2]]) if found else 0
    if not _MEMORY_BYTES_MIN <= size <= _MEMORY_BYTES_MAX:
        raise _wrong(
            "memoryLimit is a size of at least 64KB, such as '500MB', '2GB' or a number of bytes, "
            f"not {value!r:.100}"
        )
    return size


def _wrong(what: str) -> GraphError:
    return GraphError(f"{what}. Nothing was changed.", code=codes.STATEMENT_ARGUMENT_ERROR)
