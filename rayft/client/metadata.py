"""Validates the metadata that a user attaches to transactions, as with ``with_metadata``.

The handle checks the metadata when it is given, because a gateway would drop it if it were too
large. Keys that begin with ``rayft.`` are reserved for the handle's own options.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from rayft.actors.base.limits import METADATA_BYTES_MAX
from rayft.actors.database.rpc.dialects import HANDLE_DIALECT
from rayft.bolt.records import decode_parameters
from rayft.client.parameters import packed

# A gateway drops metadata that is too large, and the handle adds keys of its own.
_BYTES_MAX: Final = METADATA_BYTES_MAX - 512


def checked_metadata(metadata: Mapping[str, Any]) -> dict[str, Any]:
    """Return a copy of the metadata in plain values. Raises ``TypeError`` or ``ValueError``."""
    if not (isinstance(metadata, Mapping) and all(type(key) is str for key in metadata)):
        raise TypeError("metadata must be a mapping whose keys are strings")
    if reserved := [key for key in metadata if key.startswith("rayft.")]:
        raise ValueError(f"{reserved[0]!r:.100} cannot be a key of metadata: rayft.* is reserved")
    encoded = packed(dict(metadata), HANDLE_DIALECT)
    if len(encoded) > _BYTES_MAX:
        raise ValueError(
            f"this metadata takes {len(encoded):,} bytes, and the limit is {_BYTES_MAX:,}. Send an "
            "id, and store the rest in the graph"
        )
    return decode_parameters(encoded, HANDLE_DIALECT)
