"""Patches the Neo4j driver to distinguish the offset ``Z`` from the named zone ``UTC``.

Date-times that differ only in that are not equal in Cypher. The driver asks ``pytz.FixedOffset``
for each offset, and that returns the named zone for zero. The driver has no option for this, and
the tools need the driver to read other products. The handle does not use the driver's decoding.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytz  # type: ignore[import-untyped]

_FIXED_OFFSET = pytz.FixedOffset
_ZERO = type(_FIXED_OFFSET(1))(0)


def _fixed_offset(minutes: int) -> Any:
    return _FIXED_OFFSET(minutes) if minutes else _ZERO


@contextmanager
def zero_offset_kept() -> Iterator[None]:
    """Within the block, the driver decodes a zero offset as an offset, not as the zone UTC."""
    before = pytz.FixedOffset
    pytz.FixedOffset = _fixed_offset
    try:
        yield
    finally:
        pytz.FixedOffset = before
