"""Keeps a host's local list of Raft groups, so that it can start them without other hosts.

The host's server of the first group writes the file. The supervisor and the gateway read it.
"""

import os
import threading
from contextlib import suppress
from pathlib import Path

from msgspec import DecodeError

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.base.group_places import group_directory
from rayft.actors.base.logs import log
from rayft.actors.base.stray_files import own_paths, remove_folder
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.storage.data_directory import DataDirectory

_NAME = "groups.json"


def stored_catalog(directory: Path) -> Catalog:
    """The catalog in a server's directory. A missing or damaged file yields ``NO_GROUPS``."""
    try:
        return Catalog.decode((directory / _NAME).read_bytes())
    except OSError, DecodeError, UnicodeError:
        return NO_GROUPS


class CatalogFile:
    """Keeps ``groups.json`` up to date, and removes the data of dropped groups. Thread-safe."""

    def __init__(self, directory: DataDirectory) -> None:
        self._directory = directory
        self._lock = threading.Lock()
        self._reported: set[Path] = set()  # the directories whose failed removal has been logged
        self.catalog = stored_catalog(directory.path)

    def keep(self, catalog: Catalog) -> None:
        """Durably store a catalog, if it is newer and has other groups or hosts."""
        with self._lock:
            if catalog.version > self.catalog.version:
                if catalog.layout != self.catalog.layout:
                    self._directory.disk.replace(_NAME, catalog.encode())
                self.catalog = catalog

    def dropped_directories(self) -> list[Path]:
        """This host's directories of dropped groups that may still hold data."""
        catalog = self.catalog
        dropped = (number for number in range(catalog.next_group) if catalog.group(number) is None)
        paths = (group_directory(self._directory.path, number) for number in dropped)
        return list(filter(_may_hold_data, paths))

    def remove_dropped(self) -> None:
        """Remove this host's directories of dropped groups, once their servers have ended."""
        for path in self.dropped_directories():
            try:
                os.close(DataDirectory.lock(path.resolve(strict=True)))
                _remove_contents(path)
            except (DirectoryRefused, OSError) as error:
                if path not in self._reported:
                    self._reported.add(path)
                    log.warning("a dropped group's files remain", path=str(path), reason=str(error))
                continue
            with suppress(OSError):  # an empty mount point stays, as do other servers' directories
                if path.is_symlink():
                    path.unlink()
                else:
                    remove_folder(path)
                remove_folder(path.parent)


def _may_hold_data(directory: Path) -> bool:
    try:
        # A folder with only strays in it may have outlasted the removal.
        return any(
            path.is_symlink() or not path.is_dir() or _may_hold_data(path)
            for path in own_paths(directory)
        )
    except FileNotFoundError:  # a dangling link may lead to a disk that is not mounted
        return any(one.is_symlink() and not one.exists() for one in (directory, directory.parent))
    except OSError:
        return True


def _remove_contents(directory: Path) -> None:
    """Empty a directory, which may be a symbolic link. Raises ``OSError`` if anything remains.

    A link inside it may lead to the files of others, so it is left to the operator.
    """
    errors = []
    for path in own_paths(directory):
        try:
            if path.is_symlink():
                raise OSError(f"{path} is a symbolic link")
            if path.is_dir():
                _remove_contents(path)
                remove_folder(path)
            else:
                path.unlink()
        except OSError as error:
            errors.append(error)
    if errors:
        raise errors[0]
