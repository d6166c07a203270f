"""Each fault of each side at each step of a move or a revocation. Seeds take the cases in turn."""

from functools import partial
from itertools import product
from random import Random
from typing import NamedTuple

from msgspec import msgpack

from rayft.actors.database.moves.protocol import Advance, Step
from rayft.actors.database.rpc.requests import ChangeGroups, MoveStep, Request
from tests.servers.simulation.groups.cluster import AWAY, HOSTS, Cluster, Group

__all__ = ["CASES", "OF_FAILED_MOVE", "OF_REVOCATION", "OUTAGE_US", "Ambush", "Case"]

OF_MOVE = (
    "Fetch",
    "Store",
    "FROZEN",
    "last Fetch",
    "last Store",
    "READY",
    "LEFT",
    "SERVING",
    "EndMove",
)
OF_FAILED_MOVE = "KEPT", "FailMove", "DISCARDED"
OF_REVOCATION = "ChangeUsers", "ReadCopy", "TakeCopy"
_FAULTS = "leader killed", "power lost", "leader cut off", "cut off from the gateway"
# Longer than a database may stay frozen, and than a revocation waits for a group.
OUTAGE_US = 1_600_000


class Case(NamedTuple):
    step: str
    side: str
    fault: str


CASES = [
    Case(*case)
    for cases in (
        product(OF_MOVE + OF_FAILED_MOVE, ("source", "target", "first"), _FAULTS),
        product(OF_REVOCATION, ("first", "target"), _FAULTS),
        product(OF_MOVE + OF_FAILED_MOVE + OF_REVOCATION, ["gateway"], ["killed"]),
    )
    for case in cases
]
Random(0).shuffle(CASES)


class Ambush:
    """Strikes once when a gateway sends the case's step: before it arrives, or up to its answer."""

    def __init__(self, cluster: Cluster, case: Case, sides: dict[str, int]) -> None:
        self._cluster, self._case = cluster, case
        self.group: Group | None = cluster.groups[sides[case.side]] if case.side in sides else None
        self.seen: set[str] = set()
        self.has_struck = False
        cluster.on_request = self._on_request

    def _step_of(self, request: Request) -> str:
        if isinstance(request, ChangeGroups):
            return request.change.split(b'"')[3].decode()
        if not isinstance(request, MoveStep):
            return type(request).__name__
        if isinstance(step := msgpack.decode(request.step, type=Step), Advance):
            return step.stage.name
        return "last " * ("FROZEN" in self.seen) + type(step).__name__

    def _on_request(self, gateway: int, request: Request) -> None:
        cluster, step = self._cluster, self._step_of(request)
        if step == self._case.step and step not in self.seen:
            swarm = cluster.swarm
            answer_us = 3 * swarm.network_us + swarm.disk_us + 6 * swarm.task_us
            delay_us = max(cluster.random.randint(-answer_us // 4, answer_us), 0)
            cluster.scheduler.after(delay_us, partial(self._strike, gateway))
        self.seen.add(step)

    def _strike(self, gateway: int) -> None:
        cluster, group, fault, self.has_struck = self._cluster, self.group, self._case.fault, True
        cluster.trace.note("fault", *self._case)
        cluster.trace.count[f"faults at {self._case.step}"] += 1
        if group is None:
            cluster.kill_gateway(gateway, cluster.random.choice((10_000, OUTAGE_US)))
        elif fault == "leader killed":
            group.leader().die("killed")
        elif fault == "power lost":
            for host in group.hosts.values():
                host.down = True
                host.lose_power("ambush")
        else:
            alone = group.leader().id if fault == "leader cut off" else AWAY + gateway
            pairs = [(alone, other) for other in HOSTS if other != alone]
            group.network.cut([*pairs, *(pair[::-1] for pair in pairs)])

    def heal(self) -> None:
        self._cluster.on_request = lambda *_: None
        if self.group is not None:
            self.group.network.cut(())
            for host in self.group.hosts.values():
                host.down = False
                host.start()
