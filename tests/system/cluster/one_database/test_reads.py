"""Reads by drivers, on every server: none misses a write that was acknowledged before it.

A writer counts up, and notes what was acknowledged. Readers in read mode, without bookmarks, note
that number before they ask any server. Meanwhile leaders are killed. ``RAYFT_READS=10000`` reads
more than CI has time for.
"""

import itertools
import os
import threading
from contextlib import ExitStack
from dataclasses import dataclass, field

import neo4j
import pytest
from neo4j.exceptions import DriverError, Neo4jError
from running import SERVERS, Cluster, eventually

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

READS = int(os.environ.get("RAYFT_READS", "600"))
KILLS = 2
READ = "MATCH (c:Count) RETURN c.x"


@dataclass
class Reads:
    """What readers have found."""

    acknowledged: int = 0
    done: int = 0
    missed: list[str] = field(default_factory=list)
    refused: list[str] = field(default_factory=list)
    lock: threading.Lock = field(default_factory=threading.Lock)
    enough: threading.Event = field(default_factory=threading.Event)

    def write(self, driver: neo4j.Driver) -> None:
        for x in itertools.count(1):
            if self.enough.is_set():
                return
            try:
                driver.execute_query("MERGE (c:Count) SET c.x = $x", x=x)
            except DriverError, Neo4jError:  # it may be done, or not
                continue
            self.acknowledged = x

    def read(self, driver: neo4j.Driver, server: int) -> None:
        while not self.enough.is_set():
            least = self.acknowledged
            try:
                with driver.session(default_access_mode=neo4j.READ_ACCESS) as session:
                    found = session.run(READ).single(strict=True)[0]
            except (DriverError, Neo4jError) as error:
                self.refused.append(str(error))
                continue
            with self.lock:
                self.done += 1
                if found < least:
                    self.missed.append(f"server {server} shows {found}, {least} was acknowledged")
                if self.done >= READS or self.missed:
                    self.enough.set()


def test_no_read_misses_an_acknowledged_write(cluster: Cluster) -> None:
    reads = Reads()
    with ExitStack() as drivers:
        writing = drivers.enter_context(cluster.driver(1, "neo4j"))
        writer = threading.Thread(target=reads.write, args=(writing,))
        writer.start()
        eventually(lambda: reads.acknowledged, "a first write is acknowledged")
        threads = [writer]
        for server in SERVERS * 2:
            driver = drivers.enter_context(cluster.driver(server))
            threads.append(threading.Thread(target=reads.read, args=(driver, server)))
            threads[-1].start()
        for kill in range(1, KILLS + 1):
            part = READS * kill // (KILLS + 1)
            eventually(lambda part=part: reads.done >= part or reads.missed, "reads go on", 600)
            cluster.kill(cluster.leader())
        eventually(reads.enough.is_set, "all reads are done", 600)
        for thread in threads:
            thread.join(60)
    print(f"{reads.done} reads, {reads.acknowledged} writes, {len(reads.refused)} refused")
    assert not reads.missed
    assert reads.done >= READS
    assert len(reads.refused) < max(READS / 10, 50 * KILLS), reads.refused[:3]
