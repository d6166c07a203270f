"""Stores those arguments of ``rayft.open`` that change the meaning of data, in the directory.

A program that leaves them out gets the values that were last given.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

import msgspec

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.database.storage.disk import Disk

_FILE = "settings.json"


class _Stored(msgspec.Struct, omit_defaults=True):
    """The contents of the file. The fields are named as in ``QuerySettings``."""

    dialect: Literal["neo4j", "memgraph"] | None = None
    nested_properties: bool | None = None


STORED = frozenset(_Stored.__struct_fields__)


def stored_settings(server: Path) -> dict[str, Any]:
    """Read the settings in a server's directory. Raises ``DirectoryRefused``."""
    try:
        return dict(
            msgspec.to_builtins(msgspec.json.decode((server / _FILE).read_bytes(), type=_Stored))
        )
    except FileNotFoundError, NotADirectoryError:
        return {}
    except (OSError, msgspec.DecodeError) as error:
        raise DirectoryRefused(
            f"{server / _FILE} cannot be read: {error}. Remove it, and give dialect and "
            "nested_properties to rayft.open again if the data needs them."
        ) from error


def store_settings(disk: Disk, settings: Mapping[str, Any]) -> None:
    """Durably record those of ``settings`` that stay with a server's directory."""
    kept = {name: value for name, value in settings.items() if name in STORED}
    disk.replace(_FILE, msgspec.json.encode(_Stored(**kept)))
