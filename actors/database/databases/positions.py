"""Parses the positions that time-travel queries name: a timestamp or a bookmark.

``shop@2026-12-26T14:05:00Z`` and ``shop@rayft:v1:815`` name states of the database ``shop``. Both
forms have a colon, which the name of a branch never has. A bookmark may also be its bare number, as
the Python client has it. ``shop@815`` is such a state unless ``shop`` has a branch of that name.
"""

import re
from datetime import UTC, datetime, timedelta
from typing import Final, NamedTuple

from rayft.actors.base.bookmarks import bookmark_of, number_of
from rayft.actors.database.databases.directory import SEPARATOR, DatabaseDirectory
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.values.lazy_driver import driver

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
# Matches the zone name that Cypher appends, as in "+01:00[Europe/Paris]". The offset alone
# identifies the moment.
_ZONE_NAME: Final = re.compile(r"\[[^\[\]]*\]\Z")
_CHARS_MAX: Final = 100


class PastPosition(NamedTuple):
    """A log index, or a moment in milliseconds since 1970. ``text`` is how the client wrote it."""

    value: int
    is_index: bool
    text: str

    @staticmethod
    def at_index(index: int) -> PastPosition:
        return PastPosition(index, True, bookmark_of(index))

    def in_database(self, name: str) -> str:
        """The name ``database@position`` that denotes a database as of this position."""
        return f"{name}{SEPARATOR}{self.text}"

    def includes(self, index: int, time_ms: int) -> bool:
        """Whether a write with this log index and time is visible at this position."""
        return (index if self.is_index else time_ms) <= self.value


def position_of(given: object, code: str = codes.STATEMENT_ARGUMENT_ERROR) -> PastPosition:
    """Parse a bookmark, or a timestamp with a time zone. Raises ``GraphError`` with ``code``."""
    text = (
        given.isoformat() if isinstance(given, datetime | driver.DateTime) else str(given).strip()
    )
    if (index := number_of(text)) is not None:
        return PastPosition.at_index(index)
    try:
        moment = datetime.fromisoformat(_ZONE_NAME.sub("", text).upper())
    except ValueError:
        moment = None
    if moment is None or moment.tzinfo is None or len(text) > _CHARS_MAX:
        problem = "has no time zone" if moment else "is neither a timestamp nor a bookmark"
        subject = "null" if given is None else f"'{text[:_CHARS_MAX]}'"
        raise GraphError(
            f"{subject} {problem}. Write a timestamp like 2026-12-26T14:05:00Z or "
            "2026-12-26T15:05:00.250+01:00, and a bookmark like rayft:v1:815 or 815. Nothing was "
            "done.",
            code=code,
        )
    return PastPosition((moment - _EPOCH) // _MILLISECOND, False, text.lower())


def split_position(
    name: str, directory: DatabaseDirectory | None = None
) -> tuple[str, PastPosition | None]:
    """Split a name such as ``shop@rayft:v1:815`` into the database and the position.

    The position is None if the name has none. Only with a ``directory`` can a bare number be one.
    Raises ``GraphError`` if it is malformed.
    """
    database, separator, text = name.rpartition(SEPARATOR)
    if not separator:
        return name, None
    # Without a colon, this is a position only if it is a number, no branch has that name, and the
    # database keeps its past.
    if ":" not in text:
        if directory is None or number_of(text) is None or directory.named(name) is not None:
            return name, None
        if (record := directory.named(database)) is None or not record.past_seconds:
            return name, None
    return database, position_of(text, codes.DATABASE_NOT_FOUND)


def past_name(name: str | None, position: object) -> str:
    """Build the name ``database@position`` of a past state. Raises ``ValueError``.

    Without ``name``, the result refers to the home database.
    """
    try:
        parsed = position_of(position)
        return parsed.in_database(split_position(name or "")[0])
    except GraphError as error:
        raise ValueError(error.message) from None


def datetime_of(time_ms: int) -> driver.DateTime:
    """Convert milliseconds since 1970 to a Cypher ``DateTime`` in UTC."""
    return driver.DateTime.from_native(_EPOCH + time_ms * _MILLISECOND)
