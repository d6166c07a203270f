"""All three servers lose power at once, and with it whatever they have not synced.

Their directories are on ext4, on a loop device. Its file has only what the kernel has written out.
So a copy of that file, made while the processes are stopped, is the disk after a power cut. What a
drive's own cache may lose or reorder is not simulated.
"""

import os
import random
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

import psutil
import pytest
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import (
    SERVERS,
    Cluster,
    eventually,
    new_place,
    suspend,
    write_configuration,
)

CUTS = int(os.environ.get("RAYFT_TEST_POWER_CUTS", "3"))

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(200 * (CUTS + 1)),
    pytest.mark.skipif(
        os.geteuid() != 0 or not shutil.which("mkfs.ext4"), reason="needs root and e2fsprogs"
    ),
]


def execute(*words):
    subprocess.run(words, check=True, timeout=120)


class Disk:
    """A file system in a file, which is mounted at ``place.data``."""

    def __init__(self, place):
        self._place = place
        self._file = place.path / "device"
        execute("truncate", "--size=4G", self._file)
        eager = "lazy_itable_init=0,lazy_journal_init=0"  # else the kernel writes during the copy
        execute("mkfs.ext4", "-q", "-E", eager, "-J", "size=16", self._file)
        place.data.mkdir()
        self._mount()

    def _mount(self):
        execute("mount", "-o", "loop", self._file, self._place.data)

    def unmount(self):
        self._place.kill_everything()
        execute("umount", "--lazy", self._place.data)

    def cut_power(self):
        for process in self._place.processes():
            with suppress(ProcessLookupError, psutil.NoSuchProcess):
                suspend(process)
        control = self._place.data / "unsynced"
        copy = self._file.with_name("copy")

        def is_copied_at_rest():
            control.unlink(missing_ok=True)
            control.write_text("never synced")
            before = self._file.stat().st_mtime_ns
            execute("cp", "--sparse=always", self._file, copy)
            return self._file.stat().st_mtime_ns == before

        eventually(is_copied_at_rest, "the device is copied while nothing is written")
        self.unmount()
        copy.replace(self._file)
        self._mount()
        assert not (control.exists() and control.read_text()), "the cut has lost nothing"


def write(cluster, server, numbers, acknowledged, ended):
    """Commit pairs of nodes, of which some are large."""
    query = "CREATE (:Left {n: $n, data: $data})-[:TO]->(:Right {n: $n})"
    with suppress(DriverError, Neo4jError, OSError), cluster.driver(server) as driver:
        while not ended.is_set():
            with suppress(Neo4jError), driver.session() as session:
                number = next(numbers)
                session.run(query, n=number, data="x" * (number % 7) ** 6).consume()
                acknowledged.add(number)


def write_until_cut(cluster, disk, numbers, acknowledged, writes):
    wanted = len(acknowledged) + writes
    ended = threading.Event()
    with ThreadPoolExecutor(len(SERVERS)) as pool:
        for server in SERVERS:
            pool.submit(write, cluster, server, numbers, acknowledged, ended)
        try:
            eventually(lambda: len(acknowledged) >= wanted, "the clients write")
            disk.cut_power()
        finally:
            ended.set()


def test_no_acknowledged_write_is_lost():
    rng = random.Random(1)
    numbers = count()
    acknowledged = set()
    with new_place() as place:
        # Snapshots are so frequent that some cuts interrupt one.
        cluster = Cluster(place, *write_configuration(place, log_size_snapshot_threshold=100))
        disk = Disk(place)
        try:
            cluster.start()
            for _ in range(CUTS):
                write_until_cut(cluster, disk, numbers, acknowledged, rng.randrange(50, 500))
                cluster.start()
                assert "warning" not in cluster.command.output
                for server in SERVERS:
                    pairs = cluster.read(server, "MATCH (a:Left)-->(b:Right) RETURN a.n, b.n")
                    assert {left for left, right in pairs if left == right} >= acknowledged
                    assert cluster.read(server, "MATCH (n) RETURN count(n)") == [[2 * len(pairs)]]
        finally:
            disk.unmount()
    print(f"{CUTS} power cuts have lost none of {len(acknowledged)} acknowledged writes")
