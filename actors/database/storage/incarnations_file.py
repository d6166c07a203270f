"""The file in which a server lists its incarnations, and those that it accepted of its peers.

The server writes it (``hosts/rollbacks.py``). The host's gateway and the next incarnation read it,
too.
"""

import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from msgspec import DecodeError, Struct, field, msgpack

INCARNATIONS_FILE = "starts"
_CHECKSUM_BYTES = 4

# An incarnation, its random id, and the last index that it found; None if entries were damaged.
IncarnationRecord = tuple[int, str, int | None]


class LastSeen(NamedTuple):
    """An incarnation of a data directory, and a committed index that was durable there by then."""

    server_id: int
    directory: str
    incarnation: int
    incarnation_id: str
    stored_index: int


class StoredIncarnations(Struct):
    """The contents of the file."""

    directory: str  # the file is void in a directory with another id
    incarnations: list[IncarnationRecord] = field(default_factory=list, name="starts")
    last_seen: list[LastSeen] = field(default_factory=list, name="sightings")
    peer_incarnations: dict[int, Sequence[IncarnationRecord]] = field(
        default_factory=dict, name="peer_starts"
    )

    def encode(self) -> bytes:
        data = msgpack.encode(self)
        return _checksum(data) + data

    @staticmethod
    def decode(data: bytes) -> StoredIncarnations | None:
        """The contents of a file; None if it is damaged."""
        if data[:_CHECKSUM_BYTES] != _checksum(data[_CHECKSUM_BYTES:]):
            return None
        try:
            return msgpack.decode(data[_CHECKSUM_BYTES:], type=StoredIncarnations)
        except DecodeError:
            return None


def stored_last_seen(directory: Path) -> tuple[LastSeen, ...]:
    """The last-seen records in a data directory; none if its file is missing or damaged."""
    try:
        stored = StoredIncarnations.decode((directory / INCARNATIONS_FILE).read_bytes())
    except OSError:
        return ()
    return tuple(stored.last_seen) if stored else ()


def _checksum(data: bytes) -> bytes:
    return zlib.crc32(data).to_bytes(_CHECKSUM_BYTES, "little")
