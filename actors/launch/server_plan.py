"""The description of one server that the ``rayft`` command is about to start.

``planning.py`` builds these plans from the flags and the data directories, and ``supervisor.py``
starts a server for each.
"""

from dataclasses import dataclass
from pathlib import Path

from rayft.actors.base.config import Member


@dataclass(frozen=True, slots=True)
class ServerPlan:
    """The identity, directory, ports and settings of one server that this command starts."""

    member: Member
    directory: Path  # an absolute path on the server's own host, shared with no other server
    bolt_port: int
    # The server is not an initial voter. It waits until the log makes it a member.
    joins: bool = False
    address: str = ""  # the advertised host:rpc_port; empty keeps the address that peers know
    process: int = 0  # for a gateway with several processes: which one to start
    channel_port: int = 0  # the port for other hosts; 0 if the cluster is on one machine
    # For a server outside the first Raft group: its group's number, initial voters and the server
    # that leads it if the groups are balanced.
    group: int = 0
    initial_voters: tuple[int, ...] = ()
    usual_leader: int = 0
    # False for an empty server of a cluster that exists already. It must not bootstrap a second
    # one.
    bootstraps: bool = True
    withheld: tuple[int, ...] = ()  # the additional groups whose directories here must not start
    # For a replacement, the number of voters up to which its group's leader may add it; else 0.
    cluster_size: int = 0
    last_seen: tuple[tuple[int, str, int, str, int], ...] = ()  # as in ``ServerSettings``
