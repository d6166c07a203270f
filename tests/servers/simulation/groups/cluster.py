"""Three groups behind three gateways. Each group is a ``World`` with a network of its own."""

import copy
from collections.abc import Callable
from random import Random

from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.heartbeats import Heartbeats
from rayft.actors.database.gateway.cluster.moving import keep_moving
from rayft.actors.database.gateway.cluster.publishing import keep_publishing
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.requests import Request
from rayft.actors.database.state_machine.replica import Replica
from tests.servers.simulation.checks import Checks
from tests.servers.simulation.gateway import SimulatedGateway
from tests.servers.simulation.host import Host
from tests.servers.simulation.loop import SimulatedLoop
from tests.servers.simulation.network import Network
from tests.servers.simulation.simulation import NOTICE_US, World
from tests.servers.simulation.swarm import Swarm
from tests.servers.simulation.world import Scheduler, Trace

__all__ = ["AWAY", "HOSTS", "Cluster", "Group"]

HOSTS = (1, 2, 3)
# Is added to a gateway's place in a network, so that it can be cut off from all servers.
AWAY = 10


class Group(World):
    """The servers of one group. It has no clients and no nemesis of its own."""

    def __init__(self, cluster: Cluster, number: int) -> None:
        self.random, self.swarm, self.group = cluster.random, cluster.swarm, number
        self.scheduler, self.trace, self.loop = cluster.scheduler, cluster.trace, cluster.loop
        self.network, self.checks, self.voters = Network(self), Checks(self), HOSTS
        self.hosts = {server: Host(self, server) for server in HOSTS}
        self.gateways = {}

    def leader(self) -> Host:
        """The host that leads, or is likely to."""
        replicas = {one.host: one.assembly.replica for one in self.processes()}
        return max(replicas, key=lambda host: replicas[host].leading_term, default=self.hosts[1])

    def replicas(self) -> list[Replica]:
        """Those that have applied all that is committed."""
        found = (process.assembly.replica for process in self.processes())
        return [one for one in found if one.applied_index == self.checks.committed_index]


class _Gateway(SimulatedGateway):
    def __init__(self, cluster: Cluster, home: int) -> None:
        super().__init__(cluster.groups[0], home)
        self._cluster = cluster
        jobs = keep_publishing(Caller(self.router)), keep_moving(Caller(self.router))
        self.tasks = list(map(cluster.loop.create_task, (*jobs, Heartbeats(self.router).run())))

    def _send(self, server: Introduction, data: bytes) -> None:
        for request in decode_requests(data) if self.alive else ():
            self._cluster.on_request(self.home, request)
        super()._send(server, data)

    def _connect(self, server: Introduction, *rest):
        return SimulatedGateway._connect(self.sides[server.group], server, *rest)

    def join(self) -> None:
        """Show each group a side of this gateway that has that group's router."""
        self.sides = [copy.copy(self) for _ in self._cluster.groups]
        for group, side in zip(self._cluster.groups, self.sides, strict=True):
            side.world, side.home = group, AWAY + self.home
            side.router, group.gateways[self.home] = self.router.in_group(group.group), side
            for process in group.processes():
                group._meet_gateway(process, side)


class Cluster:
    """``on_request`` hears of each request as it leaves a gateway."""

    def __init__(self, random: Random, swarm: Swarm, show: Callable[[str], None] | None) -> None:
        self.random, self.swarm, self.scheduler = random, swarm, Scheduler()
        self.trace, self.loop = Trace(self.scheduler, show), SimulatedLoop(self.scheduler)
        self.groups = [Group(self, number) for number in range(3)]
        self.gateways: dict[int, _Gateway] = {}
        self.on_request: Callable[[int, Request], None] = lambda *_: None

    def start(self) -> None:
        for home in HOSTS:
            self._open_gateway(home)
            for group in self.groups:
                group.hosts[home].start()

    def _open_gateway(self, home: int) -> None:
        self.gateways[home] = _Gateway(self, home)
        self.gateways[home].join()

    def kill_gateway(self, home: int, down_us: int) -> None:
        gateway = self.gateways.pop(home)
        gateway.kill()
        for task in gateway.tasks:
            task.cancel()
        for group in self.groups:
            group.gateways.pop(home).alive = False
            for process in group.processes():
                self.scheduler.after(NOTICE_US, lambda p=process: p.gateway_down(gateway.key))
        self.scheduler.after(down_us, lambda: self._open_gateway(home))
