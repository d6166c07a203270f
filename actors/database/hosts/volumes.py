"""Remembers on which volume a host keeps its data, since an unmounted volume looks like a lost one.

The record is in the user's home, which is not on that volume. Without it, a host that boots before
its volume is mounted would take itself for empty, or start an old copy below the mount point.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import psutil

from rayft.actors.base.errors import DirectoryRefused
from rayft.actors.database.hosts.directories import ids_of_directories, is_member
from rayft.actors.database.hosts.hint_files import read_hints, write_hints
from rayft.actors.database.storage.data_directory import DataDirectory

# Maps each durability directory to its mount point, and to the latest start from that volume.
_RECORD = "~/.rayft_volumes"


def remember_volume(root: Path) -> None:
    """Record the mount point of a durability directory, unless the record would be on it."""
    record = _record()
    mounted = _mount_points()
    volumes = {key: point for key, point in read_hints(record).items() if key != str(root)}
    volume = _volume_of(root, mounted)
    if not record.resolve().is_relative_to(volume):
        volumes[str(root)] = [str(volume), *_latest_start(root, ids_of_directories(root))]
    write_hints(record, volumes)


def missing_volume(root: Path) -> str:
    """Say which volume had a durability directory, and is not mounted now; else return "".

    A volume is not missed if its data has been moved off it since the latest start.
    """
    match read_hints(_record()).get(str(root)):
        case [str(volume), int(server_id), int(incarnation)]:
            recorded = server_id, incarnation
        case _:
            return ""
    if Path(volume) in _mount_points():
        return ""
    members = [one for one in ids_of_directories(root) if is_member(root / f"server_{one}", one)]
    # A directory that is at least as new as the recorded start was moved off the volume.
    if members and _latest_start(root, members) >= recorded:
        return ""
    return (
        f"its data was on a volume at {volume}, where nothing is mounted now. Mount that volume, "
        f"or a new one. To start without a volume there, delete {_record()}"
    )


def _latest_start(root: Path, ids: Iterable[int]) -> tuple[int, int]:
    """Return the highest of these server ids, and the latest incarnation of that server."""
    server_id = max(ids, default=0)
    with suppress(DirectoryRefused, OSError):  # the start explains what is wrong with it
        if identity := DataDirectory.inspect(root / f"server_{server_id}", server_id):
            return server_id, identity.incarnation
    return server_id, 0


def _record() -> Path:
    return Path(os.path.expanduser(_RECORD))


def _mount_points() -> set[Path]:
    return {Path(one.mountpoint) for one in psutil.disk_partitions(all=True)}


def _volume_of(path: Path, mounted: set[Path]) -> Path:
    real = path.resolve()
    return next((one for one in (real, *real.parents) if one in mounted), Path(real.anchor))
