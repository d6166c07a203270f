"""What 100,000 rows cost in memory, on their way through a server and its gateway.

    python benchmarks/streaming.py [--rows 100000]

starts three fresh servers and reads rows of 1 kB each with the official driver, through the gateway
of one server that does not lead:

* *read*: in read mode, so that this server answers itself;
* *leader*: in write mode, so that the leader does;
* *election*: in read mode, while the leader is killed;
* *stopped*: by a client that takes one row and then reads no more.

Beside each: what both processes hold (resident memory, MiB) before, at most meanwhile, and after.
"""

import argparse
import asyncio
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path

import neo4j
from local_cluster import LocalCluster, kill_server, server_pid, wait_until_healthy

ROWS = 100_000
TEXT = "x" * 1_000
QUERY = "UNWIND range(1, $rows) AS row RETURN row, $text AS text"
SAMPLE_SECONDS = 0.02
STOPPED_SECONDS = 5.0


def listeners(port: int) -> list[int]:
    """The processes that listen on a port of this machine."""
    wanted = set()
    for line in Path("/proc/net/tcp").read_text().splitlines()[1:]:
        fields = line.split()
        if fields[3] == "0A" and int(fields[1].partition(":")[2], 16) == port:
            wanted.add(f"socket:[{fields[9]}]")
    found = set()
    for entry in Path("/proc").glob("[0-9]*/fd/*"):
        try:
            if os.readlink(entry) in wanted:
                found.add(int(entry.parts[2]))
        except OSError:
            continue
    return sorted(found)


def resident(process: int) -> float:
    """MiB of memory that a process holds; 0 when it is gone."""
    try:
        status = Path(f"/proc/{process}/status").read_text()
    except OSError:
        return 0.0
    return int(status.partition("VmRSS:")[2].split()[0]) / 1024


class Watched:
    """Memory of a server and its gateway: before, at most, after. A context manager."""

    def __init__(self, server: int, gateways: list[int]) -> None:
        self._processes = [server], gateways
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._watch)

    def __enter__(self) -> Watched:
        self.before = self.most = self._look()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self._thread.join()
        self.after = self._look()

    def _look(self) -> tuple[float, float]:
        server, gateway = (sum(map(resident, processes)) for processes in self._processes)
        return server, gateway

    def _watch(self) -> None:
        while not self._ended.wait(SAMPLE_SECONDS):
            server, gateway = self._look()
            self.most = max(server, self.most[0]), max(gateway, self.most[1])

    def row(self, name: str, rows: int, seconds: float) -> str:
        cells = [
            f"{before:.0f}, {most:.0f}, {after:.0f}"
            for before, most, after in zip(self.before, self.most, self.after, strict=True)
        ]
        return f"| {name} | {rows:,} | {seconds:.1f} | {cells[0]} | {cells[1]} |"


def read(driver: neo4j.Driver, mode: str, rows: int, at: dict[int, Callable[[], object]]) -> int:
    """Read all rows; call ``at[n]`` after row n. The number of rows that came."""
    count = 0
    with driver.session(default_access_mode=mode) as session:
        for record in session.run(QUERY, rows=rows, text=TEXT):
            count += 1
            assert record["row"] == count
            if count in at:
                at[count]()
    return count


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--rows", type=int, default=ROWS)
    rows = parser.parse_args().rows
    with LocalCluster() as cluster:
        leader = asyncio.run(wait_until_healthy(cluster.addresses))
        home = next(server for server in (1, 2, 3) if server != leader)
        gateway = listeners(int(cluster.addresses[home - 1].rpartition(":")[2]))

        def process(server: int) -> int:
            return server_pid(cluster.directory, server) or 0

        def stop() -> None:
            time.sleep(STOPPED_SECONDS)

        def kill() -> None:
            kill_server(cluster.directory, leader)

        cases = [
            ("read", neo4j.READ_ACCESS, process(home), {}),
            ("leader", neo4j.WRITE_ACCESS, process(leader), {}),
            ("stopped", neo4j.READ_ACCESS, process(home), {1: stop}),
            ("election", neo4j.READ_ACCESS, process(home), {rows // 10: kill}),
        ]
        print("| rows read | | s | server MiB: before, most, after | gateway MiB |")
        print("|---|---:|---:|---:|---:|")
        with neo4j.GraphDatabase.driver(f"bolt://{cluster.addresses[home - 1]}") as driver:
            read(driver, neo4j.READ_ACCESS, 1_000, {})
            for name, mode, server, at in cases:
                with Watched(server, gateway) as watched:
                    began = time.perf_counter()
                    count = read(driver, mode, rows, at)
                    seconds = time.perf_counter() - began
                print(watched.row(name, count, seconds), flush=True)


if __name__ == "__main__":
    main()
