"""A host's copy of the catalog of groups, from which it starts them without any other host.

The host's server of the first group writes the file. The supervisor and the gateway read it.
"""

from __future__ import annotations

import os
import shutil
import threading
from contextlib import suppress
from pathlib import Path

from msgspec import DecodeError

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directories
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.storage.data_directory import DataDirectory

__all__ = ["CatalogFile", "stored_catalog"]

_NAME = "groups.json"


def stored_catalog(directory: Path) -> Catalog:
    """The catalog in a server's directory. A damaged one counts as none, until it comes again."""
    try:
        return Catalog.decode((directory / _NAME).read_bytes())
    except (OSError, DecodeError, UnicodeError):
        return NO_GROUPS


class CatalogFile:
    """Keeps the file up to date, and removes the data of dropped groups. For any thread."""

    def __init__(self, directory: DataDirectory) -> None:
        self._directory = directory
        self._lock = threading.Lock()
        self.catalog = stored_catalog(directory.path)

    def keep(self, catalog: Catalog) -> None:
        """Durably store a catalog, if it is newer and has other groups or hosts."""
        with self._lock:
            if catalog.version > self.catalog.version:
                if catalog.layout != self.catalog.layout:
                    self._directory.disk.replace(_NAME, catalog.encode())
                self.catalog = catalog

    def remove_dropped(self) -> None:
        """Remove this host's directories of dropped groups, once their servers have ended."""
        catalog = self.catalog
        if len(catalog.groups) == catalog.next_group:
            return
        for number, path in group_directories(self._directory.path).items():
            if number < catalog.next_group and catalog.group(number) is None:
                with suppress(DirectoryRefused, OSError):
                    os.close(DataDirectory.lock(path))
                    shutil.rmtree(path)
                    path.parent.rmdir()
