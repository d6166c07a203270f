"""The numbers by which requests say how Bolt values are written for their client."""

from __future__ import annotations

from rayft.bolt.versions import PROTOCOLS, Dialect

__all__ = ["DIALECTS", "HANDLE_DIALECT", "dialect_number"]

# A place in this tuple stands for a dialect in messages: add only to its end.
DIALECTS: tuple[Dialect, ...] = (
    PROTOCOLS[5, 4].dialect,
    PROTOCOLS[4, 4].dialect,
    PROTOCOLS[4, 4].dialect._replace(utc=True),
    PROTOCOLS[5, 6].dialect,
    PROTOCOLS[5, 7].dialect,
    PROTOCOLS[5, 8].dialect,
    PROTOCOLS[6, 0].dialect,
    PROTOCOLS[6, 1].dialect,
    # The first release's handle: all values, and failures as they were before GQL's.
    PROTOCOLS[5, 4].dialect._replace(vectors=True, uuids=True),
    # Today's handle: the newest version, with rows by columns.
    PROTOCOLS[6, 1].dialect._replace(columns=True),
)
HANDLE_DIALECT = DIALECTS[8]
_NUMBERS = {dialect: number for number, dialect in enumerate(DIALECTS)}


def dialect_number(dialect: Dialect) -> int:
    """The dialect's place in ``DIALECTS``."""
    return _NUMBERS[dialect]
