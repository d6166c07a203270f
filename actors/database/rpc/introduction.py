"""The record by which servers and gateways learn of one another.

Each actor describes itself when it has started: who it is, which cluster it belongs to, and how to
reach it. The supervisor passes that description to the other actors as an ``Introduction``.

This module has few imports, because the ``rayft`` command loads it without the actors' code.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields, replace
from typing import Any

from rayft.actors.base import formats
from rayft.actors.database.rpc.cluster_name import ClusterName
from rayft.actors.database.rpc.peer_decisions import IncarnationName

# The kind, group, server id and process number, the directory or address, the incarnation, and
# its random id, without which a restored snapshot could pass for its original.
ProcessKey = tuple[str, int, int, int, str, int, str]


@formats.appendable
@dataclass(frozen=True, slots=True)
class Introduction:
    """One incarnation of a server or gateway, and how to reach it.

    Processes of other releases read the fields by name (``describe``) and by position (pickle).
    So a field is never renamed, moved or removed.
    """

    kind: str  # "server" or "gateway"
    server_id: int  # the server's id; for a gateway, that of its server
    incarnation: int
    handle: Any
    # As host:port: a gateway's Bolt address, or the address of a server's Ray node.
    address: str = ""
    key: int = 0  # gateway: identifies this incarnation in requests
    directory: str = ""  # server: see ``envelope.py``
    cluster_id: str = ""  # see ``cluster``
    # (server id, data directory id) for each peer that this server knows.
    peers: tuple[tuple[int, str], ...] = ()
    format: int = formats.OLDEST_PEER  # the newest format that the actor reads (``formats.py``)
    version: str = ""  # Rayft's version, for display
    process: int = 0  # gateway: its number among the processes that share one Bolt port
    open: bool = True  # gateway: it requires no login
    exact_reads: bool = False  # unused; a placeholder that keeps later fields' pickle positions
    # Server: the endpoints at which it listens for channels (``connection.py``), and the secret
    # with which both ends of a channel authenticate.
    endpoints: tuple[str, ...] = ()
    secret: bytes = field(default=b"", repr=False)
    witness: bool = False  # server: it has no graph, and answers no queries
    # The process id, and the path of a server's shared-memory heartbeat (``shared_heartbeat.py``).
    pid: int = 0
    pulse: str = ""
    group: int = 0  # server: the number of its Raft group
    zone: str = ""  # server: see ``base/zones.py``
    installation: dict[str, str] = field(default_factory=dict, compare=False)  # server: versions
    # Server: the incarnations of its data directory (``hosts/rollbacks.py``).
    starts: tuple[tuple[int, str, int | None], ...] = ()
    cluster_size: int = 0  # server: unless 0, it is a replacement (``hosts/replacement.py``)
    recovered_from: tuple[str, ...] = ()
    family: tuple[str, ...] = ()
    provisional: bool = False  # gateway: it requires logins, but knows of nobody who can log on
    # A random id of the ``rayft`` command that has started the process.
    command: str = ""
    cluster_name: str = ""  # server: see ``--cluster_name``

    @property
    def cluster(self) -> ClusterName:
        """The cluster to which the process belonged when it was described."""
        return ClusterName(self.cluster_id, self.recovered_from, self.family)

    def with_cluster(self, name: ClusterName) -> Introduction:
        return self if name == self.cluster else replace(self, **name._asdict())

    @property
    def process_key(self) -> ProcessKey:
        """The key that distinguishes this incarnation from all others, in any cluster."""
        place = self.directory or self.address
        who = self.kind, self.group, self.server_id, self.process
        return *who, place, self.incarnation, self.incarnation_name[-1]

    @property
    def incarnation_name(self) -> IncarnationName:
        """The name by which the decisions of other servers refer to a server."""
        # The incarnation's random id is in the last recorded start, if that is this incarnation's.
        ids = (one for number, one, _ in self.starts[-1:] if number == self.incarnation)
        return self.server_id, self.directory, self.incarnation, next(ids, "")

    @property
    def name(self) -> str:
        """The name shown to the operator."""
        return f"{self.kind} {self.server_id}" + (f" of group {self.group}" if self.group else "")

    @staticmethod
    def of(handle: Any, description: Mapping[str, Any]) -> Introduction:
        """Build an introduction from an actor's ``describe``, ignoring fields of newer versions."""
        known = {f.name for f in fields(Introduction)}
        return Introduction(handle=handle, **{k: v for k, v in description.items() if k in known})
