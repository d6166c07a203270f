"""Format versions, which let servers of different releases work in one cluster.

A *format* is a number that stands for everything that servers write for one another: messages, log
entries, snapshots. Each server announces the newest one that it reads (``Introduction.format``, and
every message). So

* the log is read by all members, so all must agree on its format. That format is stored in the
  replicated state, and the leader raises it by an entry (``log_commands.FormatRaised``) once every
  member has announced a newer one. It never decreases. A new cluster begins in the format of its
  first leader;
* everything is written in the oldest format that can represent it. Anything that needs a newer
  format, a new kind of log entry for instance, is refused until the format is raised (``require``),
  so a snapshot and a log that have nothing new in them can be read by the last release, and a
  downgrade is possible;
* servers talk only to those of the last release or a later one (``OLDEST_PEER``), but open the data
  of every format. A leader raises an older log to ``OLDEST_PEER`` at least, and proposes no write
  until that is applied (``Writer.has_room``). So code that writes asks only about newer formats.
  Code that applies entries still asks about older ones, since an old log is replayed as it was.

If a server cannot read the log's current format, the others tell it so, and it exits with the
advice to upgrade. A server that meets a running cluster of too old a release exits, too, and leaves
its data as that release can open it (``Replica.may_be_saved``).

======  =======  ===================================================================================
format  release  what it added
======  =======  ===================================================================================
2       0.1.0    an envelope whose head may grow; VECTOR and UUID values
3       0.2.0    long element ids; vector and full-text indexes; witnesses; a change log
4       0.3.0    several databases; checkpoints in mapped files; typed requests; staged write sets
5       0.4.0    repair; ids of users; nested properties; triggers; time to live; backup manifests
6       0.5.0    Memgraph's dialect and privileges; reads in parts; trigger runs in the past
7       0.6.0    groups; rules for sets of labels; stored search indexes
8       0.7.0    packed chunks; graph types; privileges by a property's value; 32-bit matrices
9       0.8.0    health figures; diagnostics in replies; bulk calls; joined parts of a restore
10      0.9.0    steps of the clock; reports of jobs
11      0.10.0   offsets of date-times; last-seen records; code for each Python; the analyzer "code"
12      0.11.0   narrow blocks; updates of branches; projections in parts; lists of incarnations
13      0.12.0   names of clusters; reverts and authors; READ PAST; no roots in the form of 0.3.0
14      0.13.0   kept denials; restored relationships; reverts in branches; read dependencies
15               what the constants below name
======  =======  ===================================================================================

A message that travels as a Python object, because it holds handles of actors, is a dataclass whose
fields are only ever appended, with defaults (``appendable``). Its class must stay in its module,
by which the last release finds it.

To add something to messages or the log: give it a new kind, or append it where old readers skip it;
enter the kind in ``log_commands.FIRST_FORMATS``. If a version with the present format has been
released, raise ``NEWEST`` and ``OLDEST_PEER`` first, and delete the checks that this makes true.
``tests/unit/actors/database/rpc/test_formats.py`` holds messages, entries and files of each format
as they were written then.
"""

import re
from collections.abc import Sequence
from dataclasses import MISSING, fields
from functools import cache
from typing import Any

from rayft.graph.errors import GraphError

OLDEST = 1
NEWEST = 15
# The last release and its format. Servers and gateways talk to no older one.
OLDEST_PEER = 14
OLDEST_PEER_RELEASE = "0.13.0"

# These formats changed how entries are applied, so the replay of an old log needs them.

# From this format on, element ids have the long form.
ELEMENT_IDS = 3
# From this format on, the log and snapshots may hold several databases.
DATABASES = 4
# From this format on, a user's home database setting follows that database
# (``auth/identities.py``).
IDENTITIES = 5
# From this format on, the retained history keeps the pending runs of triggers.
KEPT_TRIGGER_RUNS = 6
# From this format on, all servers store date-times with their offsets, and those of earlier
# releases are migrated (``upgrade/``).
ZONE_OFFSETS = 11
# From this format on, a checkpoint has no roots of release 0.3.0, or says so (``upgrade/``).
CURRENT_ROOTS = 13
# From this format on, a log entry names what its commits have found to be right (``past/``).
READ_DEPENDENCIES = 14
# From this format on, so does an entry for a branch, and checkpoints keep that until its merge.
BRANCH_ASSIGNMENTS = 15

# The replay of an archived log needs these formats, because it begins at a backup of any release.

# From this format on, a backup has a manifest, and can include users and branches.
BACKUP_MANIFESTS = 5
# From this format on, a cluster may have more than one Raft group (``groups/DESIGN.md``).
GROUPS = 7

# The gates of the newest format follow. Each goes when ``OLDEST_PEER`` reaches it.

# From this format on, a server knows the request ``AwaitChanges``.
AWAITED_CHANGES = 15
# From this format on, every server can make the copy of an embedded replica, and feed it.
EMBEDDED_REPLICAS = 15

# From this format on, a graph may have records of its sources (``graph/storage/sources.py``).
SOURCE_RECORDS = 15


def require(needed: int, in_force: int, what: str) -> None:
    """Raise a retryable error if ``what`` needs a format that not all servers can read yet."""
    if in_force < needed:
        raise GraphError(
            f"{what} cannot be written yet: a server of this cluster runs an older version, or has "
            "not been seen since the upgrade. SHOW SERVERS shows the versions. Nothing was done.",
            code="Neo.TransientError.General.DatabaseUnavailable",
        )


def outdated_text(newest: int, in_force: int) -> str:
    """The error and remedy for a server that only reads formats up to ``newest``."""
    return (
        f"reads formats up to {newest}, and this cluster's log has format {in_force}: install the "
        "version of rayft that the other servers run, and start it again; its data is kept"
    )


def skipped_text(older_server: int) -> str:
    """Why a server cannot join a running cluster of an old release, and what to do."""
    return (
        f"server {older_server} runs a release before {OLDEST_PEER_RELEASE}, and this version "
        "cannot run beside it. Either stop all servers, install this version on every host, and "
        f"start them again; or upgrade release by release, up to {OLDEST_PEER_RELEASE}, first. "
        "The data is kept"
    )


def is_before(release: str, other: str) -> bool:
    """Whether a version is lower than another. One without a number is not."""
    first, second = ([int(n) for n in re.findall(r"\d+", text)[:3]] for text in (release, other))
    # An empty list is a version without a number.
    return [] < first < second


def appendable[Class: type](cls: Class) -> Class:
    """Let a frozen dataclass with slots unpickle instances that have more or fewer fields.

    Extra fields of a newer version are dropped; fields that an older one lacks get their defaults.
    """
    cls.__setstate__ = _set_fields  # type: ignore[attr-defined]
    return cls


def _set_fields(self: Any, state: Sequence[Any]) -> None:
    for number, entry in enumerate(fields(self)):
        if number < len(state):
            value = state[number]
        elif entry.default_factory is not MISSING:
            value = entry.default_factory()
        else:
            value = entry.default
        object.__setattr__(self, entry.name, value)


@cache
def installed_version() -> str:
    """The version of rayft at this process's first call; a later install is ignored."""
    from importlib import metadata  # imported late, because it is slow to load

    try:
        return metadata.version("rayft")
    except metadata.PackageNotFoundError:
        return "(not installed)"
