"""Errors between a client and the servers. Each says whether the request took effect.

::

    RayftError
    ├── NotDone                      certainly not executed, and never will be: retry is safe
    │   ├── NotLeader                the server asked does not lead, or no longer in that term
    │   │   └── NoLeader             no leader is reachable
    │   └── Overloaded               a queue is full
    ├── OutcomeUnknown               the write may or may not have been executed; never retryable
    ├── DirectoryRefused             wrong, foreign, locked or damaged data directory; untouched
    │   ├── DirectoryUnfit           no later start can use it as it is
    │   ├── IdentityDamaged          its identity file cannot be read
    │   ├── Outdated                 a newer version has written it: this one cannot go on
    │   └── ServerRemoved            its server was removed from the cluster
    ├── Diverged                     this server's graph is wrong; the process must end
    ├── EntryFailed                  a committed log entry cannot be applied; the process must end
    ├── Restart                      not a failure: the server continues in a new process
    ├── NoDiskRoom                   a checkpoint was given up before it filled the disk
    └── DiskFailure                  a write or sync failed; the process must end
"""

from __future__ import annotations

import errno
import os
import re

# The error text for a request that the server's older version does not support.
OLDER = (
    "The server that was asked runs an older version, which does not support this request: "
    "upgrade all servers (SHOW SERVERS shows their versions). Nothing was done."
)
# The advice to an operator whose data directory is damaged.
DAMAGED = (
    "The data directory is damaged. Keep it for inspection, and leave this server stopped: the "
    "others keep serving while they are a majority. Replace it with a new server, with an empty "
    "directory and an id that was never used: rayft replace-server. Only if a majority is "
    "permanently lost, run rayft recover DIRECTORY, on a directory that is not damaged."
)


class RayftError(Exception):
    """The base class of all errors that the servers and their tools raise."""


class NotDone(RayftError):
    """The request was certainly not executed."""


class NotLeader(NotDone):
    """The server that was asked does not lead the cluster (any more)."""


class NoLeader(NotLeader):
    """A leader is needed, and none was found in time."""


class Overloaded(NotDone):
    """The request was rejected without being executed, because a bounded queue is full."""


class OutcomeUnknown(RayftError):
    """The write was sent to a server, and it is unknown whether it was committed."""


class DirectoryRefused(RayftError):
    """The data directory is not this server's, is in use, or is damaged."""


class IdentityDamaged(DirectoryRefused):
    """The identity file of a data directory cannot be read. Other servers may run without it."""


class Outdated(DirectoryRefused):
    """The cluster's log has a format that this version cannot read (``formats.py``)."""


class Diverged(RayftError):
    """This server's graph differs from that of the other servers.

    The process ends, and the next one is in quarantine until it has another server's state
    (``quarantine.py``).
    """


class EntryFailed(RayftError):
    """A committed log entry cannot be applied."""


class Restart(RayftError):
    """The server process must exit, so that a new one starts from the current files on disk."""


class DirectoryUnfit(DirectoryRefused):
    """A server cannot start because of its directory's contents, so retrying is useless."""


class RolledBack(DirectoryUnfit):
    """The data directory was restored to an earlier state, so its server must be replaced."""


class ServerRemoved(DirectoryRefused):
    """The directory's server was removed from its cluster, and its id cannot be reused."""


class NoDiskRoom(RayftError):
    """A checkpoint was given up, because the disk has no room for ``size_bytes`` or more."""

    def __init__(self, size_bytes: int) -> None:
        super().__init__(f"the disk has no room for {size_bytes} bytes")
        self.size_bytes = size_bytes


class DiskFailure(RayftError):
    """A write or a sync has failed, so the page cache cannot be trusted any more.

    The process ends, and the next one starts from what is on the disk. PostgreSQL has done the same
    since 2018.
    """


def for_python(text: str) -> str:
    """Reword a startup message for the Python API, by replacing flags with argument names."""
    text = text.replace("--durability_directory", "directory")
    return re.sub(r"(?<!\S)--(port|readers|allow_user_functions)\b", r"\1", text)


def explain_disk_error(error: BaseException) -> str:
    """The text of an error for an operator, with the remedy if a disk is full."""
    text = str(error)
    full = any(os.strerror(number) in text for number in (errno.ENOSPC, errno.EDQUOT))
    return f"{text}. A disk is full: free some space on it." if full else text
