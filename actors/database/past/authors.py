"""Records who made each commit in a database's history, in the log and in the journals.

The leader puts the authors into the head of a log entry, only for databases that keep their past.
Keys of the metadata that begin with ``rayft.`` are Rayft's own: a gateway removes those of a
client, except those by which an import names itself.
"""

import secrets
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from msgspec import DecodeError, msgpack

from rayft.actors.database.rpc.dialects import HANDLE_DIALECT
from rayft.bolt.errors import BoltError
from rayft.bolt.packer import Packer
from rayft.bolt.records import decode_parameters
from rayft.graph.errors import CorruptionError

OPERATION: Final = "rayft.operation"
JOB: Final = "rayft.job"  # tells the commits of one import or refresh from those of others
LOAD: Final = "rayft.load"  # the files, labels, types and part of an import or refresh
# The ranges that a merged branch had reverted, each as the bookmarks before and after it.
REVERTS: Final = "rayft.reverts"
OMITTED: Final = "rayft.omitted"  # is all that remains of too much metadata
CLIENT_OPERATIONS: Final = ("import", "refresh", "follow")
# The authors are in the first piece of a log entry, which must not hold up a heartbeat.
_ENTRY_BYTES_MAX: Final = 128 * 1024
_PACKER: Final = Packer()
_OMITTED: Final = _PACKER.pack({OMITTED: True})


def naming(operation: str) -> bytes:
    """The packed metadata that only names an operation."""
    return _PACKER.pack({OPERATION: operation})


def job_metadata(operation: str, own: Mapping[str, Any]) -> dict[str, Any]:
    """The metadata with which a client names one of the ``CLIENT_OPERATIONS``.

    An import uses several connections. So unless the user's ``own`` metadata says that its commits
    belong together, it gets a name.
    """
    return {**(own or {JOB: secrets.token_hex(8)}), OPERATION: operation}


# The metadata of the commits that a standby has got from its source.
FOLLOWED: Final = naming("standby")
# The metadata that does not tell one client from another.
ANONYMOUS: Final = frozenset([b"", _PACKER.pack({}), *map(naming, CLIENT_OPERATIONS)])


class Author(NamedTuple):
    """The origin of a commit."""

    identity: str  # the user's id as an owner; empty if there is no user
    metadata: bytes  # a PackStream map, or empty
    connection: str  # set only if the metadata is ``ANONYMOUS``


_COUNTS: Final = msgpack.Decoder(list[tuple[Author, int]])
_BY_DATABASE: Final = msgpack.Decoder(dict[int, bytes])


def encode_authors(commits: Mapping[int, Sequence[Author]]) -> bytes:
    """Encode the author of each commit of a log entry, by the number of its database."""
    encoded = _encoded(commits)
    if len(encoded) <= _ENTRY_BYTES_MAX:
        return encoded
    return _encoded({number: map(_without_metadata, own) for number, own in commits.items()})


def _encoded(commits: Mapping[int, Iterable[Author]]) -> bytes:
    counts = {number: msgpack.encode([*Counter(own).items()]) for number, own in commits.items()}
    return msgpack.encode(counts)


def _without_metadata(author: Author) -> Author:
    is_kept = author.metadata in ANONYMOUS or author.metadata == FOLLOWED
    return author if is_kept else author._replace(metadata=_OMITTED)


def authors_by_database(encoded: bytes) -> dict[int, bytes]:
    """Split the authors of a log entry into what each journal keeps. Raises ``CorruptionError``."""
    try:
        return _BY_DATABASE.decode(encoded) if encoded else {}
    except DecodeError as error:
        raise CorruptionError(f"a log entry is damaged: {error}") from error


def decode_authors(encoded: bytes) -> list[tuple[Author, int]]:
    """Decode the authors of one state, each with its number of commits; empty if unknown."""
    try:
        return _COUNTS.decode(encoded) if encoded else []
    except DecodeError as error:
        raise CorruptionError(f"the authors of a past state are damaged: {error}") from error


def is_followed(encoded: bytes) -> bool:
    """Whether a standby has made the state with these authors. Raises ``CorruptionError``.

    The source sends neither the clients of its commits, nor what those have only found.
    """
    return any(author.metadata == FOLLOWED for author, _ in decode_authors(encoded))


def without_load_commits(encoded: bytes) -> bytes:
    """Count no commit for the loads among the authors of a state that only confirms rows."""
    authors = decode_authors(encoded) if LOAD.encode() in encoded else []
    # Multiplying by the condition sets the count to 0 for the authors that are loads.
    counts = [
        (author, count * (LOAD not in client_metadata(author.metadata)))
        for author, count in authors
    ]
    return msgpack.encode(counts) if counts else encoded


def client_metadata(packed: bytes) -> dict[str, Any]:
    """Decode the client's transaction metadata. Malformed metadata is ignored."""
    try:
        return decode_parameters(packed, HANDLE_DIALECT) if packed else {}
    except BoltError:
        return {}
