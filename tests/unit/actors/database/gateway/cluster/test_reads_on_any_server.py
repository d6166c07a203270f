"""No read misses a write that was acknowledged before it, whichever server answers.

Official drivers over Bolt, on real servers and gateways in one process, while one leader after the
other is cut off from its followers and goes on talking to its clients. ``RAYFT_READS=10000`` reads
more.
"""

import itertools
import os
import threading

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import DriverError, Neo4jError

pytestmark = pytest.mark.extended(needs="whole servers")

READS = int(os.environ.get("RAYFT_READS", "400"))
CUTS = 4
READERS = 4  # at each server


class Clients:
    """One that counts up, and some that read the count in read mode and without bookmarks."""

    def __init__(self) -> None:
        self.acknowledged = 0
        self.done = 0
        self.missed: list[str] = []
        self.refused: list[str] = []
        self.news = threading.Condition()

    def finished(self) -> bool:
        return (self.done >= READS and self.acknowledged > CUTS) or bool(self.missed)

    def write(self, driver: neo4j.Driver) -> None:
        for x in itertools.count(1):
            if self.finished():
                return
            try:
                driver.execute_query("MATCH (c:Count) SET c.x = $x", x=x)
            except DriverError, Neo4jError:  # it may be done, or not
                continue
            self.acknowledged = x

    def read(self, driver: neo4j.Driver, server: int) -> None:
        while not self.finished():
            least = self.acknowledged
            try:
                with driver.session(default_access_mode=neo4j.READ_ACCESS) as session:
                    found = session.run("MATCH (c:Count) RETURN c.x").single(strict=True)[0]
            except (DriverError, Neo4jError) as error:
                self.refused.append(str(error))
                continue
            with self.news:
                self.done += 1
                if found < least:
                    self.missed.append(f"server {server} shows {found}, {least} was acknowledged")
                self.news.notify_all()


def test_no_read_misses_an_acknowledged_write() -> None:
    clients = Clients()
    with BoltCluster() as cluster:
        drivers = {server: cluster.driver(server) for server in cluster.ports}
        with cluster.driver(1, "neo4j") as routed:
            routed.execute_query("CREATE (:Count {x: 0})")
            threads = [threading.Thread(target=clients.write, args=(routed,))]
            threads += [
                threading.Thread(target=clients.read, args=(driver, server))
                for server, driver in [*drivers.items()] * READERS
            ]
            for thread in threads:
                thread.start()
            for cut in range(1, CUTS + 1):
                with clients.news:
                    part = READS * cut // (CUTS + 1)
                    assert clients.news.wait_for(
                        lambda part=part, cut=cut: (
                            (clients.done >= part and clients.acknowledged >= cut)
                            or clients.finished()
                        ),
                        600,
                    )
                deposed = cluster.leader()
                cluster.cut(deposed)
                assert cluster.leader() != deposed
                cluster.mend(deposed)
            for thread in threads:
                thread.join(600)
        for driver in drivers.values():
            driver.close()
    print(f"{clients.done} reads, {clients.acknowledged} writes, {len(clients.refused)} refused")
    assert not clients.missed
    assert clients.done >= READS
    assert clients.acknowledged > CUTS
