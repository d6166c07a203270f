"""Decides whether this process can hold a copy, and can run reads as the cluster would."""

from math import ceil

import psutil

from rayft.actors.base.errors import RayftError
from rayft.actors.database.rpc.replica_messages import EngineSettings, engine_versions
from rayft.actors.platform.process_memory import container_spare_bytes


class ReplicaRefused(RayftError):
    """A graph does not fit into the memory that an embedded replica may use. No copy is kept."""


class InstallationDiffers(RayftError):
    """This process could give other results than the cluster, so it runs no read itself."""


def available_bytes() -> int:
    """The memory that this process can still take, within its host and its container."""
    return int(min(psutil.virtual_memory().available, container_spare_bytes()))


def check_fit(database: str, needed_bytes: int, bytes_max: int, *, is_chosen: bool) -> None:
    """Raise ``ReplicaRefused`` unless a graph fits. ``is_chosen``: the user has set the limit."""
    if needed_bytes <= bytes_max:
        return
    if is_chosen:
        limit = f"memory_limit_mib is {bytes_max / 2**20:,.0f}. Raise that limit"
    else:
        limit = f"this process has only {bytes_max / 2**20:,.0f} MiB for it. Give it more memory"
    raise ReplicaRefused(
        f"A copy of '{database}' needs about {ceil(needed_bytes / 2**20):,} MiB, and {limit}, "
        "or read through a plain handle. No copy is kept."
    )


def check_installation(settings: EngineSettings) -> None:
    """Raise ``InstallationDiffers`` unless the leader's engine equals that of this process."""
    if settings.shadowed_functions:
        raise InstallationDiffers(
            "Registered functions replace built-in ones on the cluster: "
            f"{', '.join(settings.shadowed_functions)}. Register them under other names."
        )
    if settings.versions != engine_versions():
        differences = [
            f"{name} {version} here, and {settings.versions.get(name)} there"
            for name, version in engine_versions().items()
            if settings.versions.get(name) != version
        ]
        raise InstallationDiffers(
            f"This program's installation differs from the leader's: {'; '.join(differences)}. "
            "Install the same versions."
        )
