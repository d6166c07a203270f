"""Scopes clients' idempotency keys to their database, since all databases share one table.

The keys of database 0 are stored unchanged. Other databases' keys are hashed, and prefixed with a
byte that never occurs in UTF-8. In a cluster with groups, the database's number comes first, so
that its keys can move with it.
"""

import hashlib
from typing import Final

from rayft.actors.database.databases.directory import DatabaseRecord

HASHED: Final = b"\xff"  # marks a hashed key
_OWNED: Final = b"\xfe"  # marks a key that starts with its database's number


def scoped_key(record: DatabaseRecord, key: bytes, *, with_owner: bool) -> bytes:
    """The form in which a client's key for the database ``record`` is stored.

    ``with_owner`` adds the prefix that names the database, or the parent of a branch.
    """
    number = record.key_scope or record.number
    if not (number and key):
        return key
    hashed = HASHED + hashlib.blake2b(b"%d:%b" % (number, key), digest_size=16).digest()
    owner = record.number if record.parent is None else record.parent
    return owner_prefix(owner) + hashed if with_owner and owner >= 0 else hashed


def owner_prefix(database: int) -> bytes:
    """The prefix of the keys of a database and its branches."""
    return _OWNED + database.to_bytes(4, "little")


def without_owner(scoped: bytes) -> bytes:
    """Strip the database prefix, which keys have only once their cluster has several groups."""
    # One marker byte, four of the number.
    return scoped[5:] if scoped.startswith(_OWNED) else scoped
