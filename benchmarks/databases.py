"""What many small databases cost: memory, disk, and the speed of everything else.

    python benchmarks/databases.py [--databases 10000]

starts three fresh servers on this machine, and measures them with the default database alone. It
then creates the databases, gives each 10 nodes and 9 relationships, and measures the same again.
Linux only: it reads /proc.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import shutil
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

from bolt_client import BoltError, ClosedLoop, Connection, Statement, percentile, run_event_loop
from idle import family, kind_of
from local_cluster import ClusterError, LocalCluster, kill_server, wait_until_healthy

CLIENTS = 16
ITEMS = 1_000  # in the busy database
TIMED = 200  # statements that are timed one by one
BUSY_SECONDS, IDLE_SECONDS = 3.0, 5.0
# Servers close idle databases after 10 s, and 500 of them in each half second.
SETTLE_SECONDS, SETTLE_SECONDS_EACH = 13.0, 0.001
# A minute after their start, and then daily, servers verify their files: 2,000 blocks a second.
SCRUB_SECONDS_EACH = 0.007

CREATE = Statement("CREATE DATABASE $name", ["name"], database="system")
# Values differ between databases, because checkpoints store equal blocks once.
FILL = (
    "CREATE (a:Person {name: $name, share: rand()}) WITH a UNWIND range(1, 9) AS i "
    "CREATE (a)-[:WROTE {weight: rand()}]->(:Note {name: $name + ' ' + i})"
)
COUNT = "MATCH (:Person)-[:WROTE]->(n) RETURN count(n)"
WRITE = Statement("MATCH (n:Item {id: $id}) SET n.value = n.value + 1", ["id"])
READ = Statement("MATCH (n:Item {id: $id}) RETURN n.value", ["id"])


def name_of(number: int) -> str:
    return f"tenant-{number}"


async def connect(cluster: LocalCluster, count: int = 1) -> list[Connection]:
    """Connections to the leader's gateway."""
    address = cluster.addresses[await wait_until_healthy(cluster.addresses) - 1]
    return [await Connection.connect(address) for _ in range(count)]


async def timed(connection: Connection, statement: Statement, *values: object) -> float:
    """Run a statement, and return its milliseconds."""
    began = time.perf_counter()
    await connection.run(statement, values)
    return (time.perf_counter() - began) * 1000


def server_seconds(cluster: LocalCluster) -> float:
    """The processor time that servers and gateways have used."""
    used = family(cluster.process_id)
    return sum(used[one][0] for one in used if kind_of(one) in ("server", "gateway"))


async def sizes(cluster: LocalCluster) -> tuple[float, float]:
    """The mean resident memory and data directory of the servers, in bytes."""
    (connection,) = await connect(cluster)
    await connection.run(Statement("FREE MEMORY"))  # which also cuts the log
    rows = await connection.run(Statement("SHOW STORAGE INFO"))
    connection.close()
    memory, disk = (
        statistics.mean(value for _, item, value in rows if item == wanted)
        for wanted in ("memory_usage", "disk_usage")
    )
    return memory, disk


async def busy(cluster: LocalCluster, statement: Statement) -> str:
    """The rate of a statement in the default database, and the processor time of each."""
    connections = await connect(cluster, CLIENTS)
    loop = ClosedLoop(connections, lambda: statement.request([random.randrange(ITEMS)]))
    measuring = asyncio.create_task(loop.measure(BUSY_SECONDS, 0.5))
    await asyncio.sleep(0.5)
    before = await asyncio.to_thread(server_seconds, cluster)
    measured = await measuring
    used = server_seconds(cluster) - before
    for connection in connections:
        connection.close()
    if measured.failures:
        raise ClusterError(f"statements have failed: {measured.failures}")
    return f"{measured.rate:,.0f}/s, {used / len(measured.latencies) * 1e6:.0f} µs each"


async def failover(cluster: LocalCluster, database: str) -> float:
    """Kill the leader, and return the milliseconds until a write to ``database`` is committed."""
    leader = await wait_until_healthy(cluster.addresses)
    connection = await Connection.connect(cluster.addresses[leader % len(cluster.addresses)])
    write = Statement("CREATE (:Mark)", database=database)
    await connection.run(Statement("RETURN 1"))
    began = time.perf_counter()
    kill_server(cluster.directory, leader)
    await connection.run(write)
    elapsed = (time.perf_counter() - began) * 1000
    connection.close()
    await wait_until_healthy(cluster.addresses)
    return elapsed


async def first_answer(cluster: LocalCluster, database: str) -> None:
    """Wait until a cluster that is starting answers a query in ``database``."""
    async with asyncio.timeout(120):
        while True:
            with suppress(OSError, BoltError):
                connection = await Connection.connect(cluster.addresses[0])
                try:
                    await connection.run(Statement(COUNT, database=database))
                    return
                finally:
                    connection.close()
            await asyncio.sleep(0.05)


def measure(cluster: LocalCluster, databases: list[str]) -> dict[str, str]:
    """The figures that should not depend on the number of databases."""
    before = server_seconds(cluster)
    time.sleep(IDLE_SECONDS)
    figures = {
        "idle: processor time of servers and gateways": (
            f"{(server_seconds(cluster) - before) / IDLE_SECONDS:.1%} of a core"
        ),
        f"writes to one database, {CLIENTS} clients": run_event_loop(busy(cluster, WRITE)),
        f"reads of one database, {CLIENTS} clients": run_event_loop(busy(cluster, READ)),
    }
    pauses = [run_event_loop(failover(cluster, random.choice(databases))) for _ in range(3)]
    figures["failover, median of 3"] = f"{statistics.median(pauses):.0f} ms"
    cluster.stop()
    began = time.perf_counter()
    cluster.start(wait=False)
    run_event_loop(first_answer(cluster, databases[-1]))
    figures["restart of all, until the first answer"] = f"{time.perf_counter() - began:.1f} s"
    return figures


async def prepare(cluster: LocalCluster) -> None:
    (connection,) = await connect(cluster)
    await connection.run(Statement("CREATE INDEX FOR (n:Item) ON (n.id)"))
    items = f"UNWIND range(0, {ITEMS - 1}) AS id CREATE (:Item {{id: id, value: 0}})"
    await connection.run(Statement(items))
    connection.close()


async def create(cluster: LocalCluster, names: list[str]) -> str:
    """Create the databases. Only the last ones are timed, since they have most beside them."""
    connections = await connect(cluster, CLIENTS)

    async def work(connection: Connection, left: Iterator[str]) -> None:
        for name in left:
            await connection.run(CREATE, [name])

    left = iter(names[:-TIMED])
    await asyncio.gather(*(work(connection, left) for connection in connections))
    times = [await timed(connections[0], CREATE, name) for name in names[-TIMED:]]
    for connection in connections:
        connection.close()
    return f"{statistics.median(times):.1f} ms, 99th percentile {percentile(times, 99):.1f} ms"


async def fill(cluster: LocalCluster, names: list[str]) -> None:
    async def work(connection: Connection) -> None:
        for name in left:
            await connection.run(Statement(FILL, ["name"], database=name), [name])
        connection.close()

    left = iter(names)
    await asyncio.gather(*map(work, await connect(cluster, CLIENTS)))


async def look_around(cluster: LocalCluster, names: list[str]) -> dict[str, str]:
    """The times of a first query in a database that was idle, and of SHOW DATABASES."""
    (connection,) = await connect(cluster)
    chosen = [Statement(COUNT, database=name) for name in names[:TIMED]]
    first = [await timed(connection, statement) for statement in chosen]
    again = [await timed(connection, statement) for statement in chosen]
    if await connection.run(chosen[0]) != [[9]]:
        raise ClusterError("a database does not have its data")
    one = Statement("SHOW DATABASES YIELD name, currentStatus WHERE name = $name", ["name"])
    shown = [await timed(connection, one, name) for name in names[:20]]
    figures = {
        "first query in an idle database, and the next": (
            f"{statistics.median(first):.1f} ms, {statistics.median(again):.1f} ms"
        ),
        "SHOW DATABASES with a name in WHERE": f"{statistics.median(shown):.1f} ms",
        "SHOW DATABASES": f"{await timed(connection, Statement('SHOW DATABASES')):.0f} ms",
    }
    connection.close()
    return figures


def grow(cluster: LocalCluster, names: list[str]) -> dict[str, str]:
    """Create and fill the databases, and return what they cost."""
    before = run_event_loop(sizes(cluster))

    def each() -> str:
        after = run_event_loop(sizes(cluster))
        memory, disk = ((new - old) / len(names) for old, new in zip(before, after, strict=True))
        return f"{memory:,.0f} bytes of memory, {disk:,.0f} on disk"

    figures = {"CREATE DATABASE": run_event_loop(create(cluster, names))}
    figures["an empty database, on each server"] = each()
    run_event_loop(fill(cluster, names))
    time.sleep(SETTLE_SECONDS + SETTLE_SECONDS_EACH * len(names))
    figures["an idle one with 10 nodes, on each server"] = each()
    return figures | run_event_loop(look_around(cluster, names))


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start, or a statement fails."""
    parser = argparse.ArgumentParser(description="What many small databases cost.")
    parser.add_argument("--databases", type=int, default=10_000, help="how many (default 10000)")
    names = [name_of(number) for number in range(max(parser.parse_args().databases, TIMED))]
    cluster = LocalCluster(keep=True)
    try:
        with cluster:
            run_event_loop(prepare(cluster))
            alone = measure(cluster, ["neo4j"])
            costs = grow(cluster, names)
            time.sleep(SCRUB_SECONDS_EACH * len(names))
            many = costs | measure(cluster, names)
    except (ClusterError, BoltError) as error:
        print(f"databases.py: {error}\n{cluster.tail()}", file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(cluster.root, ignore_errors=True)
    print(f"| | one database | {len(names):,} more |\n|---|---:|---:|")
    for what, figure in many.items():
        print(f"| {what} | {alone.get(what, '')} | {figure} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
