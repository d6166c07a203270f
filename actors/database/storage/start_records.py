"""Stores what a data directory must know at its next start: a refusal, and the cluster's name.

Both are files of their own, since the last release refuses an ``identity.json`` with further keys.
``rayft forget-refusal`` deletes them.
"""

from contextlib import closing, suppress
from pathlib import Path

from rayft.actors.base.errors import DiskFailure
from rayft.actors.base.logs import log
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.storage.disk import FileDisk

REFUSAL_FILE = "refused"
NAME_FILE = "cluster-name"


def stored_refusal(directory: Path, cluster_id: str) -> str:
    """Why a directory was refused, or "". The record is void once it has another cluster id."""
    refused_id, _, reason = _read(directory / REFUSAL_FILE).partition("\n")
    return reason.strip() if refused_id == cluster_id else ""


def store_refusal(directory: Path, cluster_id: str, reason: str) -> None:
    """Durably record that a directory with this cluster id, or with none, was refused."""
    _write(directory, REFUSAL_FILE, f"{cluster_id}\n{reason}\n")


def given_up_text(server_id: int, directory: Path | str, address: str) -> str:
    """The error for a directory from whose cluster the one at ``address`` was recovered."""
    return (
        f"The host at {address} runs a cluster that rayft recover has made from the old cluster "
        f"of server {server_id}. {directory} has its outdated data from before that recovery. If "
        "the recovery was a mistake, stop the recovered cluster, run rayft forget-refusal "
        f"{directory}, and start this host again."
    )


def stored_name(directory: Path) -> str:
    """The ``--cluster_name`` with which a directory has run, or ""."""
    return _read(directory / NAME_FILE).strip()


def store_name(directory: Path, name: str) -> None:
    """Durably record the name of a directory's cluster."""
    _write(directory, NAME_FILE, f"{name}\n")


def _read(file: Path) -> str:
    with suppress(OSError):
        return file.read_text("utf-8", "replace")
    return ""


def _write(directory: Path, name: str, text: str) -> None:
    """A full disk keeps no server from starting or ending, so a failure is only logged."""
    if _read(directory / name) == text:
        return
    try:
        with closing(OpenDirectory(directory)) as root:
            FileDisk(root).replace(name, text.encode())
    except (OSError, DiskFailure) as error:
        log.warning("a record cannot be written", path=str(directory / name), error=str(error))
