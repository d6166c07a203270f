"""Reads in parts, which show one state of the graph: how clients ask for them.

Transaction metadata of the Python handle::

    rayft.snapshot   true, of a BEGIN in read mode: other connections may read the same state. Its
                     answer has the state's name under the same key, unless the server is too old
    rayft.part       [name, number, count], of a query: rows of that part, from that state

A follower is asked for such a state where there is one, so the leader is free for writes. The state
lasts as long as the transaction. Its connection may be another gateway's.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from rayft.actors.gateway.statements import RequestFailed
from rayft.actors.rpc.requests import Part
from rayft.bolt import status as codes

__all__ = ["SNAPSHOT_KEY", "AskedPart", "asked_part", "snapshot_name", "wants_snapshot"]

SNAPSHOT_KEY, PART_KEY = "rayft.snapshot", "rayft.part"


class AskedPart(NamedTuple):
    """A part, and the server that has its state."""

    server: int
    part: Part


def wants_snapshot(extra: dict[str, Any]) -> bool:
    """Of a BEGIN's own fields."""
    metadata = extra.get("tx_metadata")
    return isinstance(metadata, dict) and metadata.get(SNAPSHOT_KEY) is True


def snapshot_name(server: int, gateway: int, transaction: int) -> str:
    """What a client tells others of the state that its transaction reads."""
    return f"{server}/{gateway}/{transaction}"


def asked_part(extra: dict[str, Any]) -> AskedPart | None:
    """Of a RUN's own fields. Raises ``RequestFailed``."""
    metadata = extra.get("tx_metadata")
    if not isinstance(metadata, dict) or PART_KEY not in metadata:
        return None
    try:
        name, number, count = metadata[PART_KEY]
        server, gateway, transaction = map(int, name.split("/"))
        part = Part(gateway, transaction, number, count)
        return AskedPart(server, Part.decode(part.encode()))
    except (TypeError, ValueError, AttributeError):
        raise RequestFailed(
            codes.STATEMENT_ARGUMENT_ERROR,
            f"{PART_KEY} must be [name, number, count], not {metadata[PART_KEY]!r:.100}. Nothing "
            "was done.",
        ) from None
