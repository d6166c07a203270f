"""A server's settings, in a module with few imports, since the starting command loads it."""

from __future__ import annotations

from dataclasses import dataclass

from rayft.actors.base import formats, limits
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings

__all__ = ["ServerSettings"]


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
    log_size_snapshot_threshold: int  # -1: no compaction
    address: str = ""  # host:rpc_port, by which others know this server
    # Log entries between two comparisons of the servers' graphs.
    digest_entries: int = limits.DIGEST_ENTRIES
    digest_seconds: float = limits.DIGEST_SECONDS
    queries: QuerySettings = DEFAULT_QUERIES
    # The newest format that it reads and writes (``formats.py``).
    newest_format: int = formats.NEWEST
    channel_port: int = 0  # where it listens for other hosts; 0: they have no servers
    preferred_leaders: tuple[int, ...] = ()  # the most preferred first
    read_lease_ms: int = limits.READ_LEASE_MS  # see ``raft/lease.py``; 0: a round for all reads
    transport: str = "sockets"  # "ray": its messages and ticks are calls of Ray actors
    group: int = 0  # see ``groups/DESIGN.md``
