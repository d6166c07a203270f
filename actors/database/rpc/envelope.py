"""The envelope around messages between servers, and the checks of their sender.

The envelope's header names the sender, its incarnation, its cluster and its data directory:

    version u8 | bytes in this head u16 | sender u32 | incarnation u64
    | cluster 16 bytes (zeros: not known yet) | directory 8 bytes | format u16 | ...
    | then messages, each length u32 | bytes

The header may grow: unknown trailing fields are skipped. ``format`` is the newest format that the
sender reads (``formats.py``).

A server accepts no message

* from an older incarnation of a peer than the newest that it has heard of, so two incarnations of
  one server cannot both take part;
* from a directory that may have been rolled back (``hosts/rollbacks.py``);
* from a member of another cluster (``cluster_name.py``). A server without a cluster adopts the
  first one that it hears from, and only servers that list it as a member accept its messages;
* from a release before the last one (``formats.OLDEST_PEER``);
* from another data directory than the one that belongs to the sender's id: a server whose disk was
  lost or emptied has forgotten its votes and its acknowledgements, and would break promises that
  the cluster rests on.

Each server id is bound to one data directory. For a server that was added to a running cluster, the
membership names that directory. For an initial member, it is the directory with which the member
was first seen, by this server or by a peer that reported it. The binding is permanent, and
``on_met`` makes it durable before the message is accepted. Non-members may use any directory.

A message that is refused is dropped and the reason kept, for the log and for ``SHOW SERVERS``.
"""

import struct
from collections.abc import Callable, Iterable, Mapping, Sequence

from rayft.actors.base import formats
from rayft.actors.database.rpc.cluster_name import (
    ClusterName,
    is_foreign,
    labelled,
    split_label,
)

VERSION = 3
_HEAD = struct.Struct("<BHIQ16s8sH")
_LENGTH = struct.Struct("<I")
_NO_CLUSTER = bytes(16)
_NO_DIRECTORY = ""
_DIRECTORY_BYTES = 8


def lost_directory_text(server_id: int) -> str:
    """The error and remedy for a server that returns with a different data directory."""
    return (
        f"Server {server_id} no longer has its original data directory: the directory was lost, "
        "emptied or exchanged, or another server uses its id. It must not take part again as "
        f"server {server_id}, because it has forgotten its votes. Choose an id N that was never "
        "used, start the server on an empty directory with rayft --server_id N --join, and run "
        f"REPLACE SERVER {server_id} BY N AT 'host:rpc_port'."
    )


class EnvelopeSealer:
    """Wraps a server's outgoing messages in envelopes, and validates and unwraps incoming ones.

    Args:
        server_id, incarnation, cluster_id, directory: this server's own.
        peers: directories remembered from earlier incarnations, by server id.
        on_met: makes (server id, directory) durable.
        newest: the format up to which this server reads and writes.
        admits: whether to take messages of (server id, directory, incarnation).
    """

    def __init__(
        self,
        server_id: int,
        incarnation: int,
        cluster_id: str,
        directory: str = _NO_DIRECTORY,
        *,
        peers: Mapping[int, str] | None = None,
        on_met: Callable[[int, str], None] | None = None,
        newest: int = formats.NEWEST,
        admits: Callable[[int, str, int], bool] = lambda *_: True,
    ) -> None:
        self._admits = admits
        self.server_id = server_id
        self.incarnation = incarnation
        self.directory = directory
        self._cluster = bytes.fromhex(cluster_id) if cluster_id else _NO_CLUSTER
        # The cluster whose messages count: this server's own, or else the first that it has heard.
        self.name = ClusterName(cluster_id)
        self._on_met = on_met
        # The directory that each server id is bound to: as first seen, and as the membership
        # declares it. A declared directory takes precedence.
        self._remembered = dict(peers or {})
        self._declared: dict[int, str] = {}
        self._members: frozenset[int] = frozenset()
        # The data directory and incarnation last seen for each server id.
        self._newest: dict[int, tuple[str, int]] = {}
        self.newest_format = newest
        self.format_in_force = formats.OLDEST
        self._formats: dict[int, int] = {}  # the newest format that each peer has announced
        # Headers rarely change, so accepted ones and our own are cached. Both caches are reset
        # whenever their inputs change.
        self._taken_heads: dict[bytes, int] = {}  # the sender of each accepted header
        self._own_head = self._new_head()

    @property
    def cluster_id(self) -> str:
        return "" if self._cluster == _NO_CLUSTER else self._cluster.hex()

    @property
    def known_directories(self) -> dict[int, str]:
        """The known data directory id of each member, keyed by server id."""
        directories = {**self._remembered, **self._declared}
        return {
            server_id: directory
            for server_id, directory in directories.items()
            if server_id in self._members
        }

    def join(self, cluster_id: str) -> None:
        """Set the cluster's id, once it is known."""
        self._cluster = bytes.fromhex(cluster_id)
        self.name = ClusterName(cluster_id)
        self._taken_heads, self._own_head = {}, self._new_head()

    def check_again(self) -> None:
        """Forget which headers were accepted, because ``admits`` has changed. Thread-safe."""
        self._taken_heads = {}

    def set_members(self, directories: Mapping[int, str]) -> None:
        """Set the current members, as a map from server id to data directory id (or "")."""
        self._members = frozenset(directories)
        self._declared = {i: d for i, d in directories.items() if d}
        self._taken_heads = {}

    @property
    def common_format(self) -> int:
        """The newest format that all members can read. Any thread may ask.

        A peer that has not announced its format counts as having the oldest one that may take part.
        """
        others = self._members - {self.server_id}
        announced = [self._formats.get(peer, formats.OLDEST_PEER) for peer in others]
        return min([self.newest_format, *announced])

    @property
    def all_alike(self) -> bool:
        """Whether all members are, as far as known, on this server's newest format. Thread-safe."""
        members = self._members
        return all(f == self.newest_format for p, f in self._formats.copy().items() if p in members)

    # ----------------------------------------------------------------- introductions

    def objection(
        self, server_id: int, incarnation: int, directory: str = "", cluster_id: str = ""
    ) -> str:
        """The reason to reject an incarnation of a server; empty if there is none.

        The peer's format is checked separately, by ``is_outdated``, when it introduces itself.
        """
        if is_foreign(self.name, ClusterName(cluster_id)):
            return f"belongs to cluster {cluster_id}, this server to {self.name.cluster_id}"
        if self.has_wrong_directory(server_id, directory):
            return lost_directory_text(server_id)
        newest_directory, newest = self._newest.get(server_id, (directory, 0))
        if newest_directory == directory and incarnation < newest:
            return f"is incarnation {incarnation}; {newest} is known already"
        return ""

    def has_wrong_directory(self, server_id: int, directory: str) -> bool:
        """Whether a server comes with another data directory than its id is bound to."""
        expected = self._declared.get(server_id) or self._remembered.get(server_id)
        return bool(directory and expected and directory != expected)

    def is_outdated(self, format: int) -> bool:
        """Whether a server that reads formats up to ``format`` cannot read this cluster's log."""
        return format < self.format_in_force

    def met(
        self,
        server_id: int,
        incarnation: int,
        directory: str = "",
        peers: Iterable[tuple[int, str]] = (),
        format: int = formats.OLDEST_PEER,
    ) -> bool:
        """Record a peer's introduction and the directories it knows; return whether it is new."""
        if self.objection(server_id, incarnation, directory):
            return False
        self._taken_heads = {}
        self._remember(server_id, directory)
        self._formats[server_id] = format
        for other, its_directory in peers:
            self._remember(other, its_directory)
        is_new = self._newest.get(server_id) != (directory, incarnation)
        self._newest[server_id] = (directory, incarnation)
        return is_new

    def _remember(self, server_id: int, directory: str) -> None:
        """Bind a member's id to its data directory permanently, unless it is bound already."""
        if (
            not directory
            or server_id not in self._members
            or server_id == self.server_id
            or server_id in self._declared
            or server_id in self._remembered
        ):
            return
        if self._on_met is not None:
            self._on_met(server_id, directory)
        self._remembered[server_id] = directory

    # ----------------------------------------------------------------- messages

    def seal(self, messages: Sequence[bytes]) -> bytes:
        """Wrap messages to a peer."""
        parts = [self._own_head]
        for message in messages:
            parts.append(_LENGTH.pack(len(message)))
            parts.append(message)
        return b"".join(parts)

    def label(self, message: bytes) -> bytes:
        """Name the cluster before a message that has no envelope."""
        return labelled(self.cluster_id, message)

    def without_label(self, data: bytes) -> bytes:
        """The message after a label, if there is one; empty if that names another cluster."""
        theirs, message = split_label(data)
        return b"" if is_foreign(self.name, theirs) else message

    def _new_head(self) -> bytes:
        identity = (self.server_id, self.incarnation, self._cluster, bytes.fromhex(self.directory))
        return _HEAD.pack(VERSION, _HEAD.size, *identity, self.newest_format)

    @staticmethod
    def sender_of(data: bytes) -> int:
        """The sender's id that an envelope claims; 0 if it is too short, or of another version."""
        is_readable = len(data) >= _HEAD.size and data[0] == VERSION
        return int.from_bytes(data[3:7], "little") if is_readable else 0

    def open(self, data: bytes, refusals: dict[int, str]) -> list[bytes]:
        """Unwrap an envelope, and return its messages.

        If the sender is rejected, return an empty list, and record the reason in ``refusals``.
        """
        offset = _HEAD.size
        # A header that was accepted before needs no second check.
        sender = self._taken_heads.get(data[:offset])
        if sender is None:
            sender = self.sender_of(data)
            offset = self._check_head(data, refusals)
            if not offset:
                return []
        if refusals:
            refusals.pop(sender, None)
        messages: list[bytes] = []
        size = len(data)
        while (start := offset + _LENGTH.size) <= size:
            offset = start + _LENGTH.unpack_from(data, offset)[0]
            if offset > size:
                break  # truncated: keep the complete messages, and Raft resends the rest
            messages.append(data[start:offset])
        return messages

    def _check_head(self, data: bytes, refusals: dict[int, str]) -> int:
        """Validate an envelope's header; return the offset of its messages, or 0 to reject it."""
        if not self.sender_of(data):
            return 0
        # Read before the check, because another thread may ``join`` meanwhile.
        accepted_heads = self._taken_heads
        _, offset, sender, incarnation, cluster, name, format = _HEAD.unpack_from(data)
        if offset < _HEAD.size:
            return 0
        directory = _NO_DIRECTORY if name == bytes(_DIRECTORY_BYTES) else name.hex()
        if format < formats.OLDEST_PEER:
            refusals[sender] = f"runs a release before {formats.OLDEST_PEER_RELEASE}"
            return 0
        if not self._admits(sender, directory, incarnation):
            return 0
        if reason := self._objection(sender, incarnation, cluster, directory):
            refusals[sender] = reason
            return 0
        self._formats[sender] = format
        # Cache only the newest header of each member, and only if it has no unknown fields.
        for head in [head for head, head_sender in accepted_heads.items() if head_sender == sender]:
            del accepted_heads[head]
        if offset == _HEAD.size and sender in self._members:
            accepted_heads[data[:offset]] = sender
        return int(offset)

    def _objection(self, sender: int, incarnation: int, cluster: bytes, directory: str) -> str:
        """Return why a header is refused, or else record its sender and return ""."""
        their_cluster_id = "" if cluster == _NO_CLUSTER else cluster.hex()
        reason = self.objection(sender, incarnation, directory, their_cluster_id)
        if reason:
            return reason
        if self.cluster_id and not their_cluster_id and sender not in self._members:
            return "belongs to no cluster, and is no member of this one"
        if their_cluster_id and not self.name.cluster_id:
            self.name = ClusterName(their_cluster_id)
        self._remember(sender, directory)
        self._newest[sender] = (directory, incarnation)
        return ""
