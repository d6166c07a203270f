"""Chooses the port at which a server listens for servers and gateways of other hosts.

By default, this *channel port* is derived from the RPC port, like the bus port of Redis Cluster. So
firewall rules can be written in advance, and several servers on one machine do not collide. Each
server announces its channel port to its peers. A host that must find its peers without Ray's head
tries the ports that they announced earlier (``PeerPorts``).
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from rayft.actors.base.config import PORT_MAX, Coordination, refuse_flag
from rayft.actors.database.hosts.hint_files import read_hints, write_hints
from rayft.actors.launch.server_plan import ServerPlan

DISTANCE = 10_000


def channel_port(rpc_port: int, taken: Iterable[int] = ()) -> int:
    """The default channel port: the RPC port plus 10,000, or the next port that is not taken.

    If the sum is not a valid port, 10,000 is subtracted instead.
    """
    port = rpc_port + DISTANCE if rpc_port + DISTANCE <= PORT_MAX else rpc_port - DISTANCE
    while port in taken:
        port += 1
    return port


def with_channel_ports(
    servers: Sequence[ServerPlan],
    coordination: Coordination,
    chosen: int | None,
    machine: Callable[[str], str],
) -> tuple[ServerPlan, ...]:
    """Assign a channel port to each server, unless the whole cluster is on loopback addresses.

    ``chosen`` is the value of ``--channel_port``, which is allowed only for a single server.
    ``machine`` maps a host to a key that is equal for hosts on the same machine.

    Raises :class:`~rayft.actors.base.config.ConfigurationError` if ``chosen`` cannot be used.
    """
    if coordination.all_loopback:
        return tuple(servers)
    # The (machine, port) pairs in use: RPC ports, Bolt ports, and each channel port chosen so far.
    taken = {(machine(member.host), member.rpc_port) for member in coordination.members}
    taken |= {(machine(server.member.host), server.bolt_port) for server in servers}
    placed = []
    for server in servers:
        its_machine = machine(server.member.host)
        ports_in_use = {port for other_machine, port in taken if other_machine == its_machine}
        if chosen is not None:
            _check(chosen, ports_in_use)
        port = chosen or channel_port(server.member.rpc_port, ports_in_use)
        taken.add((its_machine, port))
        placed.append(replace(server, channel_port=port))
    return tuple(placed)


def _check(chosen: int, taken: set[int]) -> None:
    if not 1 <= chosen <= PORT_MAX:
        remedy = f"choose a free port from 1 to {PORT_MAX}, such as {DISTANCE + 7001}"
        refuse_flag("--channel_port", f"{chosen} is not a port", remedy)
    if chosen in taken:
        message = f"{chosen} is a Bolt port or an RPC port of the same machine"
        refuse_flag("--channel_port", message, "choose another port, or leave the flag out")


class PeerPorts:
    """The channel ports that other servers have announced, kept in a file across restarts.

    ``chosen`` is this host's ``--channel_port``, or 0 without that flag. Not thread-safe.
    """

    def __init__(self, file: Path | None = None, chosen: int = 0) -> None:
        self._file = file
        self._chosen = chosen
        self._ports: dict[int, int] = {}  # by server id
        if file is not None:
            with suppress(ValueError, TypeError):
                self._ports = {int(k): int(v) for k, v in read_hints(file).items()}

    def candidates(self, rpc_port: int) -> set[int]:
        """The channel ports to try for a server with this RPC port.

        They include the ports of other hosts and our own, since hosts tend to have the same flags.
        """
        return {*self._ports.values(), self._chosen, channel_port(rpc_port)} - {0}

    def remember(self, server_id: int, endpoints: Sequence[str]) -> None:
        """Record the channel port among the endpoints that a server has announced."""
        ports = [int(one.rpartition(":")[2]) for one in endpoints if one.startswith("tcp:")]
        if not ports or self._ports.get(server_id) == ports[-1]:
            return
        self._ports[server_id] = ports[-1]  # the endpoint for other hosts comes last
        if self._file is not None:
            write_hints(self._file, {str(key): port for key, port in self._ports.items()})
