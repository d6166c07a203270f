"""Memory, time to restart and disk space of a large graph, beside an older release and peers.

    python benchmarks/mapped_files.py [--scale 10] [--release 'f5bc10c=old/bin/memgraph_ha'] \\
        [--peer 'Neo4j=/opt/neo4j/bin/neo4j console' --peer-directory /opt/neo4j/data]

loads a million nodes with three strings and two indexes, and 5 million relationships, into one
database after the other. Then it stops all servers, starts them again, and asks for a node by an
indexed string until that is answered. A peer is given as for ``bolt_peers.py``; its command must
find its data again. Memory is what the system cannot reclaim (``RssAnon``): of Rayft's largest
server, and of all processes of a peer. The files stay in the page cache. A restart includes that of
Ray, so Rayft's servers are also killed once while Ray goes on. Linux only.

With ``--memory-limit MIB`` the servers of this checkout have that limit, and the graph is also
scanned and backed up under it.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bolt_client import BoltError, BoltFailure, Connection, Statement
from bolt_peers import running
from idle import family
from load import machine_facts
from local_cluster import (
    SERVERS,
    ClusterError,
    LocalCluster,
    kill_server,
    server_pid,
    wait_until_healthy,
)

NODES, DEGREE, BATCH = 1_000_000, 5, 20_000
LOOKUPS = 2_000
SETTLE_SECONDS = 15.0  # for snapshots to be written, and for memory to be returned
PATIENCE_SECONDS = 1_800.0

INDEXES = [Statement(f"CREATE INDEX FOR (u:User) ON (u.{key})") for key in ("id", "email")]
CREATE_NODES = Statement(
    "UNWIND range($first, $last) AS i CREATE (:User {id: i, name: 'User number ' + toString(i), "
    "email: 'user' + toString(i) + '@example.com', city: 'City ' + toString(i % 5000)})",
    ("first", "last"),
)
CREATE_RELATIONSHIPS = Statement(
    "UNWIND range($first, $last) AS i WITH i / $degree AS a, (i * 2654435761) % 4294967291 % $n "
    "AS b MATCH (x:User {id: a}) MATCH (y:User {id: b}) CREATE (x)-[:KNOWS]->(y)",
    ("first", "last", "degree", "n"),
)
FRIENDS = Statement("MATCH (:User {email: $email})-[:KNOWS]->(f) RETURN f.name", ("email",))
SCAN = Statement("MATCH (u:User)-[:KNOWS]->() WHERE u.name ENDS WITH '7' RETURN count(*)")

Figures = dict[str, str]


async def retried(address: str, statement: Statement, values: Sequence[Any] = ()) -> Any:
    """The rows of a statement, which is sent again while it is refused for the time being."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        connection = await Connection.connect(address)
        try:
            return await connection.run(statement, values, PATIENCE_SECONDS)
        except BoltFailure as error:
            if ".TransientError." not in error.code or time.monotonic() > deadline:
                raise
        finally:
            connection.close()
        await asyncio.sleep(0.1)


async def fill(address: str, nodes: int) -> None:
    for index in INDEXES:
        await retried(address, index)
    for first in range(0, nodes, BATCH):
        await retried(address, CREATE_NODES, (first, min(first + BATCH, nodes) - 1))
    for first in range(0, nodes * DEGREE, BATCH):
        last = min(first + BATCH, nodes * DEGREE) - 1
        await retried(address, CREATE_RELATIONSHIPS, (first, last, DEGREE, nodes))


async def look_up(address: str, users: Sequence[int]) -> None:
    """Read the friends of each of the users, and check their number."""
    connection = await Connection.connect(address)
    try:
        for user in users:
            rows = await connection.run(FRIENDS, (f"user{user}@example.com",), PATIENCE_SECONDS)
            if len(rows) != DEGREE:
                raise ClusterError(f"user {user} has {len(rows)} friends, not {DEGREE}")
    finally:
        connection.close()


async def first_answer(address: str, user: int) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        try:
            return await look_up(address, [user])
        except (BoltError, OSError):
            await asyncio.sleep(0.05)
    raise ClusterError(f"{address} does not answer")


def anonymous_bytes(process: int | None) -> int:
    try:
        status = Path(f"/proc/{process}/status").read_text()
        return int(status.partition("RssAnon:")[2].split()[0]) * 1024
    except (OSError, IndexError):  # it has just ended
        return 0


def megabytes(size: float) -> str:
    return f"{size / 1e6:,.0f} MB"


def directory_bytes(directory: Path) -> int:
    return sum(path.stat().st_blocks * 512 for path in directory.rglob("*") if path.is_file())


def measure(
    start: Callable[[], Any], memory: Callable[[], int], directory: Path | None, nodes: int
) -> Figures:
    """Load and restart a database. ``start`` makes a context that runs it and gives its address."""
    figures, rng = {}, random.Random(1)
    with start() as address:
        asyncio.run(retried(address, Statement("RETURN 1")))
        figures["memory when empty"] = megabytes(memory())
        began = time.monotonic()
        asyncio.run(fill(address, nodes))
        figures["time to load"] = f"{time.monotonic() - began:.0f} s"
        time.sleep(SETTLE_SECONDS)
        figures["memory after the load"] = megabytes(memory())
    figures["disk, one server"] = megabytes(directory_bytes(directory)) if directory else ""
    began = time.monotonic()
    with start() as address:
        asyncio.run(first_answer(address, nodes // 2))
        figures["restart to the first indexed answer"] = f"{time.monotonic() - began:.1f} s"
        users = [rng.randrange(nodes) for _ in range(LOOKUPS)]
        for when in ("first", "again"):
            began = time.monotonic()
            asyncio.run(look_up(address, users))
            milliseconds = (time.monotonic() - began) / LOOKUPS * 1e3
            figures[f"a user's friends, {when}"] = f"{milliseconds:.2f} ms"
        time.sleep(SETTLE_SECONDS / 3)
        figures["memory after the restart and these reads"] = megabytes(memory())
    return figures


def measure_rayft(program: str, nodes: int, servers: int, limit_mib: int) -> Figures:
    flags = [f"--memory_limit={limit_mib}"] if limit_mib else []
    cluster = LocalCluster(keep=True, servers=servers, program=program, flags=flags)
    ids = range(1, servers + 1)

    @contextmanager
    def start() -> Iterator[str]:
        try:
            cluster.start(wait=not cluster.directory.exists())
            yield cluster.addresses[0]
        finally:
            cluster.stop()

    def memory() -> int:
        return max(anonymous_bytes(server_pid(cluster.directory, server)) for server in ids)

    try:
        figures = measure(start, memory, cluster.directory / "server_1", nodes)
        with start() as address:
            asyncio.run(wait_until_healthy(cluster.addresses, PATIENCE_SECONDS))
            began = time.monotonic()
            for server in ids:
                kill_server(cluster.directory, server)
            asyncio.run(first_answer(address, nodes // 3))
            figures["all servers killed, to that answer"] = f"{time.monotonic() - began:.1f} s"
            if limit_mib:
                figures |= scan_and_back_up(address, cluster.root / "graph.backup", nodes)
                figures["memory after the scan and the backup"] = megabytes(memory())
        return figures
    finally:
        shutil.rmtree(cluster.root, ignore_errors=True)


def scan_and_back_up(address: str, path: Path, nodes: int) -> Figures:
    began = time.monotonic()
    ((count,),) = asyncio.run(retried(address, SCAN))
    if count != DEGREE * len(range(7, nodes, 10)):
        raise ClusterError(f"the scan has counted {count} relationships")
    scanned = time.monotonic()
    command = [Path(sys.executable).parent / "memgraph_ha", "backup", "--address", address, path]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    return {
        "a scan of all names": f"{scanned - began:.1f} s",
        "a backup": f"{time.monotonic() - scanned:.0f} s, {megabytes(path.stat().st_size)}",
    }


def measure_peer(command: str, directory: Path | None, nodes: int) -> Figures:
    def memory() -> int:
        return sum(map(anonymous_bytes, family(os.getpid()).keys() - {os.getpid()}))

    return measure(lambda: running(command), memory, directory, nodes)


def main() -> int:
    """Run the benchmark; exit status 1 if a database does not start, or answers wrongly."""
    parser = argparse.ArgumentParser(description="Memory, restart and disk of a large graph.")
    parser.add_argument("--scale", type=float, default=1.0, help="millions of nodes (default 1)")
    parser.add_argument("--release", metavar="NAME=PATH", help="memgraph_ha of another version")
    parser.add_argument("--peer", metavar="NAME=COMMAND", help="another database")
    parser.add_argument("--peer-directory", type=Path, help="where the peer keeps its data")
    parser.add_argument("--servers", type=int, default=SERVERS, help="of Rayft (default 3)")
    parser.add_argument("--memory-limit", type=int, default=0, metavar="MIB")
    options = parser.parse_args()
    nodes = int(NODES * options.scale)
    print(*machine_facts(), f"{nodes:,} nodes, {DEGREE * nodes:,} relationships", sep="\n")
    try:
        results = {"Rayft": measure_rayft("", nodes, options.servers, options.memory_limit)}
        if options.release:
            name, _, program = options.release.partition("=")
            results[name] = measure_rayft(program, nodes, options.servers, 0)
        if options.peer:
            name, _, command = options.peer.partition("=")
            results[name] = measure_peer(command, options.peer_directory, nodes)
    except (ClusterError, BoltError) as error:
        print(error, file=sys.stderr)
        return 1
    print(f"\n| | {' | '.join(results)} |\n|---|" + "---:|" * len(results))
    for row in results["Rayft"]:
        print(f"| {row} | {' | '.join(figures.get(row, '') for figures in results.values())} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
