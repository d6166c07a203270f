"""What a server says of its group, and which groups the answer to a change must wait for."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from rayft.actors.database.databases.catalog import FIRST_GROUP, Catalog
from rayft.actors.database.groups.changes import Members

__all__ = ["GroupStatus", "awaiting", "awaiting_since"]


class GroupStatus(Struct, frozen=True):
    """The answer to ``requests.ReadCatalog``."""

    catalog: Catalog
    members: Members
    databases: dict[int, int] = {}  # how many each group has, if that was asked


def awaiting(groups: Iterable[int]) -> bytes:
    """The head of a reply that has the gateway publish a change: a byte for each awaited group."""
    return bytes(sorted({FIRST_GROUP, *groups}))


def awaiting_since(catalog: Catalog, index: int) -> bytes:
    """That head for the command at a log index; empty if nothing shared has changed since."""
    if not 0 < index <= catalog.version:
        return b""
    return awaiting(group.number for group in catalog.further if group.needed >= index)
