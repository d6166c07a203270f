"""The report that every host gives about itself, whether or not it can serve.

It names the host's cluster, its state with the reason, and where each of its Raft logs ends. A host
answers only callers that prove the cluster's token (``report_listener.py``, ``rpc/bridge.py``).
Reports travel as plain values. A reader ignores the fields that it does not know, and release
0.13.0 sends neither a state nor logs, so each field has a default.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from msgspec import Struct, field, json, structs

from rayft.actors.database.hosts.states import State

# The fields of a ``LastSeen``, as they travel between hosts (``rollbacks.py``).
type Seen = tuple[int, str, int, str, int]

# A term's first command is sought among this many entries. The leader's empty entry precedes it,
# and perhaps some changes of the membership.
FIRST_COMMAND_OFFSET_MAX = 16


class TermRun(Struct, frozen=True, array_like=True):
    """The consecutive entries of one term. A log's first run begins with its snapshot."""

    first_index: int
    term: int
    # The checksum of the run's first command; 0 if none was found. Servers that were restored from
    # snapshots use terms and indexes again, so only contents tell their history from the original.
    checksum: int = 0


class ConfiguredMember(Struct, frozen=True, array_like=True):
    """A member in the newest configuration of a log."""

    server_id: int
    address: str = ""  # host:rpc_port; empty until a leader has recorded it
    role: str = "voter"  # or "witness", "learner" or "joining"

    @property
    def votes(self) -> bool:
        return self.role in ("voter", "witness")


class LogReport(Struct, frozen=True, omit_defaults=True):
    """One data directory: a server's Raft log in one group."""

    server_id: int
    group: int = 0
    path: str = ""
    state: State = State.RUNNING
    reason: str = ""
    cluster_id: str = ""
    recovered_from: tuple[str, ...] = ()
    last_index: int = 0
    commit_index: int = 0  # a stored log may have committed more than it has recorded
    runs: tuple[TermRun, ...] = ()  # the newest ones, oldest first; empty if they are not known
    members: tuple[ConfiguredMember, ...] = ()
    last_used_id: int = 0
    leader: int = 0
    is_recoverable: bool = True  # whether ``rayft recover`` can make a cluster of it
    origin: LogReport | None = None  # the log from which ``rayft recover`` has made this one

    @property
    def last_term(self) -> int:
        return self.runs[-1].term if self.runs else 0

    @property
    def end(self) -> tuple[int, int]:
        """The key by which Raft orders logs: the last entry's term, and then its index."""
        return self.last_term, self.last_index


class HostReport(Struct, frozen=True):
    """A host's report on its state and data directories, or a record that it did not answer."""

    address: str  # its host:rpc_port
    state: State = State.STARTING
    reason: str = ""  # why it waits, or was refused
    has_data: bool = False  # or, if it is silent, has had
    is_listed: bool = True  # in the file or the log of the one who asks
    endpoint: str = ""  # where it was asked, if that is known
    holders: tuple[str, ...] = ()  # the endpoints at which it has found data while it was empty
    cluster_name: str = ""
    last_seen: tuple[Seen, ...] = field(default=(), name="sightings")
    cluster_id: str = ""
    recovered_from: tuple[str, ...] = ()  # of all its groups
    members: dict[int, str] = {}  # the first group's host:rpc_port by id; "" if not yet recorded
    replaces: bool = False  # it has ``--replace_if_empty``
    # The addresses of its coordination file, where it would ask for a new id if it were empty.
    seeds: tuple[str, ...] = ()
    logs: tuple[LogReport, ...] = ()  # a starting host does not ask for these
    # The remaining fields come only from a server that runs.
    term: int = 0
    leader: int = 0
    hosts: dict[int, str] = {}  # like ``members``, for all groups; empty if there is only one
    directories: dict[int, str] = {}  # the members' ``Directory.name``
    connected: tuple[int, ...] = ()

    @property
    def is_silent(self) -> bool:
        return self.state in (State.SILENT, State.CLOSED)

    @property
    def is_closed(self) -> bool:
        return self.state is State.CLOSED


class Replica(NamedTuple):
    """One copy of a group's Raft log, together with the host that reported it."""

    host: HostReport
    log: LogReport


def encode_reports(reports: Iterable[HostReport]) -> str:
    """The reports as JSON for ``rayft status``, without what only starting hosts need."""
    shown = [structs.replace(one, last_seen=(), directories={}, holders=()) for one in reports]
    return json.encode(shown).decode()


def decode_reports(text: str) -> list[HostReport]:
    """Parse the result of ``encode_reports``. Raises ``msgspec.DecodeError``."""
    return json.decode(text, type=list[HostReport])
