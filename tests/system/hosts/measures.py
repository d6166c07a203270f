"""What clients noticed of a fault: writers on every gateway, and figures from what they were told.

The writers are those of ``tests/system/nemesis``: each write is an element of its own, recorded
with its times and what its client was told, and ``tests/support/checkers`` judges the whole at the
end. One writer stays at each server's gateway, as a client without routing does; the others have
the official driver's routing. So while a host is away the writers at the other gateways show for
how long the cluster took no writes, and the routing ones that applications find their way.
"""

import itertools
import random
import threading
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, cast

import neo4j

from tests.support.checkers.history import Operation, Outcome, Verdict
from tests.system.hosts.database import HostedDatabase
from tests.system.nemesis.clients import Client, Doors, Recorder
from tests.system.nemesis.workloads import Ask, Set, clients_of, new_rng

__all__ = ["Figures", "Writers", "figures_of"]

ROUTING_WRITERS = 3
PAUSE_SECONDS = 0.02  # mean, between two writes of one client
# An operation may wait for the server's replication_timeout.
STOP_SECONDS = 90.0


@dataclass(frozen=True)
class Figures:
    """Of the acknowledged writes of a time."""

    writes: int
    gap_s: float  # the longest time in which none was acknowledged to anybody
    p50_ms: float
    p99_ms: float


def figures_of(history: Sequence[Operation], begun_ns: int, ended_ns: int) -> Figures:
    """``begun_ns``, ``ended_ns``: the time that counts, by the monotonic clock."""
    told = [
        operation
        for operation in history
        if operation.action == "add"
        and operation.outcome is Outcome.OK
        and begun_ns <= operation.completed <= ended_ns
    ]
    moments = sorted([begun_ns, *(op.completed for op in told), ended_ns])
    gap = max(later - earlier for earlier, later in itertools.pairwise(moments))
    took = sorted((op.completed - op.invoked) / 1e6 for op in told) or [float("nan")]
    return Figures(
        len(told), gap / 1e9, took[len(took) // 2], took[min(len(took) - 1, len(took) * 99 // 100)]
    )


class _Adding(Set):
    """Nearly all steps are writes; now and then somebody reads the newest at any server.

    TCP may deliver a write of an earlier trial long after its client gave it up. So no element
    is used twice, and those of earlier trials do not count.
    """

    _all_elements = itertools.count()

    def __init__(self) -> None:
        super().__init__()
        self._elements = self._all_elements
        self._first = next(self._elements)

    def setup(self, run: Ask) -> None:
        while run("MATCH (n) WITH n LIMIT 2000 DETACH DELETE n RETURN count(n)")[0][0]:
            pass
        run("CREATE INDEX IF NOT EXISTS FOR (i:PendingRequest) ON (i.value)")

    def step(self, client: Client) -> None:
        if client.rng.random() < 0.05:
            self._read_newest(client)
        else:
            self._add(client)

    def final(self, client: Client, ask: Ask) -> None:
        super().final(client, lambda query: [row for row in ask(query) if row[0] > self._first])


class _Door(Doors):
    """One gateway, for one client."""

    def __init__(self, database: HostedDatabase, server: int, scheme: str) -> None:
        super().__init__(lambda: {server: database.address(server)})
        self._driver = self.of(server, scheme)

    def any(self, rng: random.Random) -> neo4j.Driver:
        return self._driver


class Writers:
    """Clients at work from ``start`` to ``stop``."""

    def __init__(self, database: HostedDatabase, seed: int = 0) -> None:
        self._database = database
        self._recorder = Recorder()
        self._workload = _Adding()
        servers = [host.number for host in database.rig.hosts]
        places = [(server, "bolt") for server in servers]
        places += [(servers[i % len(servers)], "neo4j") for i in range(ROUTING_WRITERS)]
        self._doors = [_Door(database, *place) for place in places]
        self._clients = [
            Client(number, door, self._recorder, new_rng(seed, number))
            for number, door in enumerate(self._doors)
        ]
        self._stopped = threading.Event()
        self._threads = list(
            clients_of(self._workload, self._clients, self._stopped, PAUSE_SECONDS)
        )

    @property
    def history(self) -> list[Operation]:
        return list(self._recorder.history)

    def start(self) -> None:
        with self._doors[0].any(random.Random()).session() as session:
            self._workload.setup(lambda query, **named: _rows(session, query, named))
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(STOP_SECONDS)
        assert not any(thread.is_alive() for thread in self._threads), "a write does not end"

    def verdict(self) -> Verdict:
        """Read every server as of the end, and judge: all is well with the cluster by now."""
        with self._doors[0].any(random.Random()).session() as session:
            session.run("CREATE (:End)").consume()
            end = session.last_bookmarks()
        for number, client in enumerate(self._clients[: len(self._database.rig.hosts)]):
            options: dict[str, Any] = {
                "default_access_mode": neo4j.READ_ACCESS,
                "bookmarks": end,
            }
            with self._doors[number].any(random.Random()).session(**options) as session:
                self._workload.final(
                    client, lambda query, _session=session, **named: _rows(_session, query, named)
                )
        return self._workload.check(self._recorder.history)

    def unexpected(self) -> list[str]:
        """Errors that no client should have seen."""
        return [f"{n} times {what}" for what, n in self._recorder.unexpected.items()]

    def close(self) -> None:
        self._stopped.set()
        for door in self._doors:
            door.close()


def _rows(session: neo4j.Session, query: str, named: dict[str, Any]) -> list[list[Any]]:
    return [record.values() for record in session.run(cast(Any, query), named)]
