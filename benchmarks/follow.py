"""``rayft import --follow`` under pgbench: the lag, the follower's memory, and processor time.

    python -m benchmarks.follow --scale 10 --rate 500 --seconds 60

A scale of 10 is a million accounts. The graph is a cluster of three servers on this machine, or
with ``--in-process`` a database in this process. The lag is measured from outside: from the commit
of a marker row, five times a second, until a read of the graph shows it.

The load begins as soon as the import has ended, while all servers still write the import's
checkpoint. So the first seconds are reported separately.
"""

import argparse
import re
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

import numpy as np
import psutil
import psycopg

import rayft
from tests.support import sql_servers
from tests.system.cluster.running import started_cluster

SETUP = """
ALTER TABLE pgbench_history REPLICA IDENTITY FULL;
CREATE TABLE markers (id int PRIMARY KEY, number int); INSERT INTO markers VALUES (1, 0)"""
SUMS = (
    "SELECT count(*), sum(delta), (SELECT sum(abalance) FROM pgbench_accounts) FROM pgbench_history"
)
GRAPH_SUMS = """
MATCH (h) WHERE h.delta IS NOT NULL WITH count(*) AS rows, sum(h.delta) AS deltas
MATCH (a) WHERE a.abalance IS NOT NULL RETURN rows, deltas, sum(a.abalance)"""
MARKER = "MATCH (m:Marker {id: 1}) RETURN m.number"
MARKER_SECONDS = 0.2
FIRST_MARKERS = 40  # about ten seconds
POLL_SECONDS = 0.05  # adds to the measured lag, but more reads would be a load of their own


def processor_seconds(processes: Sequence[int]) -> float:
    total = 0.0
    for process in processes:
        with suppress(psutil.Error):
            total += sum(psutil.Process(process).cpu_times()[:2])
    return total


def catch_up(db: rayft.Database, sql: Any) -> None:
    db.wait_for_lsn(sql.execute("SELECT pg_current_wal_lsn()::text").fetchone()[0], timeout=1800)


def watch(
    db: rayft.Database, sql: Any, is_running: Callable[[], bool], follower: psutil.Process
) -> tuple[list[float], list[int]]:
    """Return the lags of the markers, and the follower's resident MiB at each marker."""
    committed: list[float] = []
    lags, memory = [], []
    while (running := is_running()) or len(lags) < len(committed):
        if running and (not committed or time.monotonic() - committed[-1] > MARKER_SECONDS):
            sql.execute("UPDATE markers SET number = number + 1")
            committed.append(time.monotonic())
            memory.append(follower.memory_info().rss >> 20)
        arrived = db.query(MARKER).single()[0]
        lags += [time.monotonic() - moment for moment in committed[len(lags) : arrived]]
        time.sleep(POLL_SECONDS)
    return lags, memory


def print_lags(title: str, lags: Sequence[float]) -> None:
    if lags:
        median, high, most = np.percentile(lags, [50, 99, 100])
        print(f"{title}: median {median:.2f} s, 99th percentile {high:.2f} s, most {most:.2f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--scale", type=int, default=10)
    parser.add_argument("--rate", type=int, default=500, help="transactions a second")
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--in-process", action="store_true")
    arguments = parser.parse_args()
    pgbench = sql_servers.program("pgbench")
    with ExitStack() as stack:
        source = stack.enter_context(sql_servers.postgresql())
        subprocess.run(
            [pgbench, "-iq", f"-s{arguments.scale}", "--foreign-keys", source],
            check=True,
            capture_output=True,
        )
        sql = stack.enter_context(psycopg.connect(source, autocommit=True))
        sql.execute(SETUP)
        if arguments.in_process:
            db = stack.enter_context(rayft.open())
            address, servers = db.serve(), [psutil.Process().pid]
        else:
            cluster = stack.enter_context(started_cluster())
            address, servers = f"neo4j://{cluster.address(1)}", [*cluster.place.processes()]
            db = stack.enter_context(rayft.connect(address))
        command = [sys.executable, "-m", "rayft", "import", source, "--follow"]
        began = time.monotonic()
        follower = psutil.Popen([*command, "--address", address], stdout=sys.stderr)
        stack.callback(follower.wait)
        stack.callback(follower.terminate)
        catch_up(db, sql)
        print(f"first import: {time.monotonic() - began:.1f} s")

        parts = {"follower": [follower.pid], "graph, with the reads of the markers": servers}
        before = {name: processor_seconds(part) for name, part in parts.items()}
        flags = [
            f"-c{arguments.clients}",
            f"-R{arguments.rate}",
            f"-T{arguments.seconds}",
            "-Mprepared",
        ]
        load = subprocess.Popen([pgbench, *flags, source], stdout=subprocess.PIPE, text=True)
        lags, memory = watch(db, sql, lambda: load.poll() is None, follower)
        catch_up(db, sql)
        used = {name: processor_seconds(part) - before[name] for name, part in parts.items()}
        sums = list(sql.execute(SUMS).fetchone())
        assert db.query(GRAPH_SUMS).single().values() == sums, "the graph differs from the source"

    rate = float(re.findall(r"tps = ([\d.]+)", load.communicate()[0])[0])
    print(f"{sums[0]:,} transactions, {rate:.0f} a second")
    print_lags(f"lag of the first {FIRST_MARKERS} markers", lags[:FIRST_MARKERS])
    print_lags("lag afterwards", lags[FIRST_MARKERS:])
    print("the follower's MiB, by quarters:", *(one.max() for one in np.array_split(memory, 4)))
    for name, seconds in used.items():
        print(f"{name}: {1000 * seconds / sums[0]:.2f} processor ms for each transaction")


if __name__ == "__main__":
    main()
