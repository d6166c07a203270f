"""What many small databases cost: memory, disk, and the speed of everything else.

    python benchmarks/databases.py [--databases 10000]

starts two clusters of three fresh servers on this machine. One has the default database alone. The
other gets many databases besides, each with 10 nodes and 9 relationships. The two are measured in
turns, so that both meet the same noise, and for long enough to include checkpoints and digests.
Linux only: it reads /proc.
"""

import argparse
import asyncio
import random
import shutil
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

import psutil
from bolt_client import (
    BoltError,
    ClosedLoop,
    Connection,
    Measurement,
    Statement,
    percentile,
    run_event_loop,
)
from idle import family, kind_of
from local_cluster import ClusterError, LocalCluster, kill_server, wait_until_healthy

CLIENTS = 16
ITEMS = 1_000  # in the busy database
TIMED = 200  # statements that are timed one by one
ROUNDS, WRITE_SECONDS, READ_SECONDS, IDLE_SECONDS = 5, 4.0, 2.0, 10.0
# Servers close idle databases after 10 s, and 500 of them in each half second.
SETTLE_SECONDS, SETTLE_SECONDS_EACH = 13.0, 0.001
# A minute after their start, and then daily, servers verify their files: 8,000 blocks a second.
SCRUB_SECONDS, SCRUB_SECONDS_EACH = 62.0, 0.002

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


def processes(cluster: LocalCluster) -> list[psutil.Process]:
    """The servers and gateways of a cluster."""
    found = family(cluster.process_id)
    return [psutil.Process(one) for one in found if kind_of(one) in ("server", "gateway")]


def processor_seconds(group: list[psutil.Process]) -> float:
    return sum(sum(process.cpu_times()[:2]) for process in group)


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


async def busy(cluster: LocalCluster, statement: Statement, seconds: float) -> Measurement:
    """Run a statement in the default database again and again, for some ``seconds``."""
    connections = await connect(cluster, CLIENTS)
    loop = ClosedLoop(connections, lambda: statement.request([random.randrange(ITEMS)]))
    measured = await loop.measure(seconds, 0.0)
    for connection in connections:
        connection.close()
    if measured.failures:
        raise ClusterError(f"statements have failed: {measured.failures}")
    return measured


def compare_idle(clusters: list[LocalCluster]) -> list[str]:
    """The processor time that each cluster uses while all are idle."""
    groups = list(map(processes, clusters))
    before = list(map(processor_seconds, groups))
    time.sleep(IDLE_SECONDS)
    used = (processor_seconds(group) - start for group, start in zip(groups, before, strict=True))
    return [f"{seconds / IDLE_SECONDS:.1%} of a core" for seconds in used]


def compare_busy(clusters: list[LocalCluster], statement: Statement, seconds: float) -> list[str]:
    """Each cluster's rate of a statement, and its processor time for one, pauses included."""
    groups = list(map(processes, clusters))
    before = list(map(processor_seconds, groups))
    rounds = [
        [run_event_loop(busy(one, statement, seconds)) for one in clusters] for _ in range(ROUNDS)
    ]
    figures = []
    for group, start, windows in zip(groups, before, zip(*rounds, strict=True), strict=True):
        rate = statistics.mean(window.rate for window in windows)
        each = (processor_seconds(group) - start) / sum(len(one.latencies) for one in windows)
        figures.append(f"{rate:,.0f}/s, {each * 1e6:.0f} µs each")
    return figures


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


def failovers(cluster: LocalCluster, databases: list[str]) -> str:
    pauses = [run_event_loop(failover(cluster, random.choice(databases))) for _ in range(3)]
    return f"{statistics.median(pauses):.0f} ms"


def restart(cluster: LocalCluster, databases: list[str]) -> str:
    cluster.stop()
    began = time.perf_counter()
    cluster.start(wait=False)
    run_event_loop(first_answer(cluster, databases[-1]))
    return f"{time.perf_counter() - began:.1f} s"


def compare(one: LocalCluster, many: LocalCluster, names: list[str]) -> dict[str, list[str]]:
    """The figures that should not depend on the number of databases."""
    both, tenants = [one, many], [["neo4j"], names]
    return {
        "idle: processor time of servers and gateways": compare_idle(both),
        f"writes to one database, {CLIENTS} clients": compare_busy(both, WRITE, WRITE_SECONDS),
        f"reads of one database, {CLIENTS} clients": compare_busy(both, READ, READ_SECONDS),
        "failover, median of 3": list(map(failovers, both, tenants)),
        "restart of all, until the first answer": list(map(restart, both, tenants)),
    }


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
    one, many = LocalCluster(keep=True), LocalCluster(keep=True)
    try:
        with one, many:
            verified_at = time.monotonic() + SCRUB_SECONDS + SCRUB_SECONDS_EACH * len(names)
            for cluster in (one, many):
                run_event_loop(prepare(cluster))
            figures = {what: ["", cost] for what, cost in grow(many, names).items()}
            time.sleep(max(verified_at - time.monotonic(), SETTLE_SECONDS))
            figures |= compare(one, many, names)
    except (ClusterError, BoltError) as error:
        print(f"databases.py: {error}\n{one.tail()}\n{many.tail()}", file=sys.stderr)
        return 1
    finally:
        for cluster in (one, many):
            shutil.rmtree(cluster.root, ignore_errors=True)
    print(f"| | one database | {len(names):,} more |\n|---|---:|---:|")
    for what, (alone, besides) in figures.items():
        print(f"| {what} | {alone} | {besides} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
