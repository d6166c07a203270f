"""Identifies clusters, so that a process can ignore the messages of another cluster.

A Raft log gets a random id from its first leader, and ``rayft recover`` gives it a new one. Each
group has its own log, and so its own id. ``is_foreign`` is the one check of whether two processes
belong to different clusters.

Introductions and announcements carry a whole ``ClusterName``. Envelopes have the id in their
header, and other encoded messages have it in a prefix, called a *label*.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

_LABEL = b"\xff"  # no request, envelope or auxiliary message begins with it
_LABEL_BYTES = 17


class ClusterName(NamedTuple):
    """The cluster to which a process belongs, as far as its host's directories say."""

    cluster_id: str = ""  # the id in one group's log; "" for a process that has no such log
    recovered_from: tuple[str, ...] = ()  # that log's earlier ids, oldest first
    # All known ids of the first group's log, which tell where a process without a log belongs.
    family: tuple[str, ...] = ()

    @staticmethod
    def of_family(*ids: Iterable[str]) -> ClusterName:
        """The name of a process without a log, whose host knows the first group by these ids."""
        return ClusterName(family=tuple(sorted({one for part in ids for one in part if one})))


NO_NAME = ClusterName()

# A number in an actor call, paired with the fields of the caller's ``ClusterName``. The name is no
# argument of its own, because Ray checks a call against the signatures of the command that has made
# the handle, which may be older than both actors. An announcement appends its ``PeerDecisions``.
Named = tuple[Any, ...]


def split_named(named: Named) -> tuple[int, ClusterName]:
    """Return the number and the cluster name that a ``Named`` argument carries."""
    return named[0], ClusterName(*named[1])


def is_foreign(ours: ClusterName, theirs: ClusterName) -> bool:
    """Whether two processes belong to different clusters. Both names are about the same group.

    A process that belongs to no cluster yet is foreign to none. It may still join or bootstrap one,
    so it is judged again with each message (``gatekeeper.py``).
    """
    if ours.cluster_id and theirs.cluster_id:
        return ours.cluster_id != theirs.cluster_id
    return bool(ours.family and theirs.family) and set(ours.family).isdisjoint(theirs.family)


def speaks_for(ours: ClusterName, theirs: ClusterName) -> bool:
    """Whether to believe what a server says about our cluster.

    A foreign server is not believed, and neither is one without a log if we have one.
    """
    return not is_foreign(ours, theirs) and bool(theirs.cluster_id or not ours.cluster_id)


def labelled(cluster_id: str, message: bytes) -> bytes:
    """Prefix a message with the id of the sender's cluster, if the sender has one."""
    return b"".join((_LABEL, bytes.fromhex(cluster_id), message)) if cluster_id else message


def split_label(data: bytes) -> tuple[ClusterName, bytes]:
    """The cluster that a message names, and the message without its label."""
    if data[:1] != _LABEL:
        return NO_NAME, data
    return ClusterName(data[1:_LABEL_BYTES].hex()), data[_LABEL_BYTES:]
