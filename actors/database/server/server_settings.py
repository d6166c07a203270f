"""The settings with which the supervisor creates a server.

They have a module of their own with few imports, because the ``rayft`` command loads it before
anything is started. They are pickled by position, so append new fields, with defaults.
"""

from dataclasses import dataclass

from rayft.actors.base import formats, limits
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings


@formats.appendable
@dataclass(frozen=True, slots=True)
class ServerSettings:
    """The settings with which a server is created."""

    server_id: int
    voters: tuple[int, ...]
    directory: str
    supervisor_pid: int
    election_timeout_min_ms: int
    election_timeout_max_ms: int
    heartbeat_interval_ms: int
    replication_timeout_ms: int
    log_size_snapshot_threshold: int  # -1 turns log compaction off
    address: str = ""  # host:rpc_port, by which others know this server
    # Log entries between two comparisons of the servers' graphs.
    digest_entries: int = limits.DIGEST_ENTRIES
    digest_seconds: float = limits.DIGEST_SECONDS
    queries: QuerySettings = DEFAULT_QUERIES
    # The newest data format that this server reads and writes (``formats.py``).
    newest_format: int = formats.NEWEST
    channel_port: int = 0  # the TCP port for other hosts; 0 if all servers are on this host
    preferred_leaders: tuple[int | str, ...] = ()  # ids and zones, the most preferred first
    # See ``raft/lease.py``. With 0, every linearizable read needs a confirmation by a majority.
    read_lease_ms: int = limits.READ_LEASE_MS
    transport: str = "sockets"  # with "ray", messages and ticks are sent as Ray actor calls
    group: int = 0  # see ``groups/DESIGN.md``
    usual_leader: int = 0  # who leads the group if the groups are balanced; 0 for nobody
    keeps_leader: bool = False  # see ``--keep_leader``
    # The limit up to which the lease grows between distant hosts; 0 if the lease is fixed.
    read_lease_max_ms: int = 0
    zone: str = ""  # see ``base/zones.py``
    bolt_files: tuple[str, str] = ("", "")  # the gateway's certificate and key, for their expiry
    cluster_size: int = 0  # unless 0, the server is a replacement (``replacement.py``)
    cluster_name: str = ""  # see ``--cluster_name``
    # What the peers that answered this host's start have seen of this server (``rollbacks.py``).
    last_seen: tuple[tuple[int, str, int, str, int], ...] = ()
    command: str = ""  # see ``Introduction.command``
