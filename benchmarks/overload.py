"""What clients get from a database that is asked for more than it can do.

    python benchmarks/overload.py [--servers 3] [--program PATH] [PART ...]

starts fresh servers, and uses them through the official driver. The parts, all by default:

surges    For each kind of transaction, eight clients first find the capacity. Managed transactions
          then arrive at three times that rate for 12 s, at random moments. Each client retries as
          the driver does, but gives up after 2 s and closes its connection. The figure is what is
          answered in time from the fourth second on, as a share of the capacity.
failover  The same for transactions of three statements. The leader is killed in the sixth second.
patient   150 slow statements are sent at once, and nobody retries. An operator looks meanwhile.
tenants   One database's lookups, 50 a second, beside 200 busy connections to another database.
"""

import argparse
import asyncio
import logging
import random
import time
from collections.abc import Awaitable, Callable

from bolt_client import percentile
from local_cluster import LocalCluster, kill_server, wait_until_healthy
from neo4j import AsyncDriver, AsyncGraphDatabase, AsyncManagedTransaction
from neo4j.exceptions import DriverError, Neo4jError

ITEMS = 200_000  # so many that the driver is not the limit
SURGE, SURGE_SECONDS, SETTLING_SECONDS, PATIENCE_SECONDS = 3, 12.0, 3.0, 2.0
LOAD = (
    "CREATE CONSTRAINT FOR (i:Item) REQUIRE i.id IS UNIQUE",
    "UNWIND range(0, $items - 1) AS id "
    "CREATE (:Item {id: id, stock: 0, title: 'item ' + toString(id * 7919 % 100003)})",
)
LOOKUP = "MATCH (i:Item {id: $id}) RETURN i.title"
SEARCH = "MATCH (i:Item) WHERE i.title CONTAINS $word RETURN i.stock, count(*) AS n ORDER BY n"
TAKE = "MATCH (i:Item {id: $id}) SET i.stock = i.stock - 1"
BATCH = (
    "UNWIND range(1, 1500) AS n "
    f"MATCH (i:Item {{id: ($id + n * toInteger($word)) % {ITEMS}}}) SET i.stock = i.stock + 1"
)
RECOUNT = "MATCH (i:Item) WHERE i.title CONTAINS $word SET i.stock = 0"
SLOW = "UNWIND range(1, 300000) AS n RETURN count(DISTINCT toString(n * $id))"

Request = Callable[[AsyncDriver], Awaitable[object]]


def parameters() -> dict[str, object]:
    return {"id": random.randrange(ITEMS), "word": str(random.randrange(1_000, 10_000))}


def managed(*statements: str, hot: bool = False) -> Request:
    """A managed transaction. With ``hot``, all transactions begin with the same item."""

    async def work(transaction: AsyncManagedTransaction) -> None:
        for number, statement in enumerate(statements):
            given = parameters() | ({"id": 0} if hot and not number else {})
            await (await transaction.run(statement, given)).consume()

    async def request(driver: AsyncDriver) -> None:
        async with driver.session(database="neo4j") as session:
            await session.execute_write(work)

    return request


def autocommit(statement: str, database: str = "neo4j") -> Request:
    async def request(driver: AsyncDriver) -> None:
        async with driver.session(database=database) as session:
            await (await session.run(statement, parameters())).consume()

    return request


THREE = managed(LOOKUP, SEARCH, TAKE)
KINDS = {
    "searches": managed(SEARCH),
    "batches": managed(BATCH),
    "long autocommit writes": autocommit(RECOUNT),
    "a lookup, a search and a write": THREE,
    "three searches": managed(SEARCH, SEARCH, SEARCH),
    "a write of one hot node, a search and a write": managed(TAKE, SEARCH, TAKE, hot=True),
}


def connect(address: str) -> AsyncDriver:
    return AsyncGraphDatabase.driver(f"bolt://{address}", max_connection_pool_size=-1)


async def timed(request: Request, driver: AsyncDriver, patience: float) -> float | None:
    """The seconds that a request takes; None if it fails or is given up."""
    began = time.perf_counter()
    try:
        await asyncio.wait_for(request(driver), patience)
    except TimeoutError, DriverError, Neo4jError:
        return None
    return time.perf_counter() - began


async def busy(request: Request, address: str, clients: int, seconds: float) -> float:
    """The answers a second, if each client sends its next request at once."""
    end, answered = time.perf_counter() + seconds, []

    async def client() -> None:
        while time.perf_counter() < end:
            answered.append(await timed(request, driver, 60) and time.perf_counter() < end)

    async with connect(address) as driver:
        await asyncio.gather(*(client() for _ in range(clients)))
    return answered.count(True) / seconds


async def arrivals(
    request: Request, address: str, rate: float, seconds: float
) -> list[tuple[float, float | None]]:
    """Send requests at random moments, and return each one's moment and time."""
    began, due, tasks = time.perf_counter(), 0.0, {}
    async with connect(address) as driver:
        while (due := due + random.expovariate(rate)) < seconds:
            await asyncio.sleep(began + due - time.perf_counter())
            left = began + due + PATIENCE_SECONDS - time.perf_counter()
            tasks[due] = asyncio.create_task(timed(request, driver, left))
        return [(due, await task) for due, task in tasks.items()]


async def surge(name: str, request: Request, address: str, event: Callable[[], object]) -> None:
    capacity = max([await busy(request, address, 8, 3) for _ in range(3)])  # the first ones warm up
    asyncio.get_running_loop().call_later(5, event)
    log = await arrivals(request, address, SURGE * capacity, SURGE_SECONDS)
    answered = sum(due > SETTLING_SECONDS and seconds is not None for due, seconds in log)
    share = answered / (SURGE_SECONDS - SETTLING_SECONDS) / capacity
    print(f"{name}: capacity {capacity:.0f} a second, answered in time {share:.0%}", flush=True)
    await asyncio.sleep(2)


async def surges(cluster: LocalCluster) -> None:
    for name, request in KINDS.items():
        await surge(name, request, cluster.addresses[0], lambda: None)


async def failover(cluster: LocalCluster) -> None:
    leader = await wait_until_healthy(cluster.addresses)
    address = cluster.addresses[leader % len(cluster.addresses)]
    await surge("the leader dies", THREE, address, lambda: kill_server(cluster.directory, leader))
    await wait_until_healthy(cluster.addresses)


async def patient(cluster: LocalCluster) -> None:
    async with connect(cluster.addresses[0]) as driver:
        job = asyncio.gather(*(timed(autocommit(SLOW), driver, 600) for _ in range(150)))
        await asyncio.sleep(2)
        for statement in ("SHOW TRANSACTIONS", "RETURN size($word)", SEARCH):
            seconds = await timed(autocommit(statement), driver, 60) or 60
            print(f"beside 150 slow statements, {statement[:20]}: {1e3 * seconds:.0f} ms")
        times = [seconds for seconds in await job if seconds is not None]
    median, last = percentile(times, 50), max(times)
    print(f"{len(times)} of 150 succeed: half after {median:.1f} s, all after {last:.1f} s")


async def tenants(cluster: LocalCluster) -> None:
    address, lookup = cluster.addresses[0], autocommit(LOOKUP, "other")
    async with connect(address) as driver:
        await driver.execute_query("CREATE DATABASE other")
        for statement in LOAD:
            await driver.execute_query(statement, items=1_000, database_="other")
    for name, clients in (("nothing", 0), ("searches", 200), ("batches", 200)):
        flood = asyncio.create_task(busy(KINDS.get(name, THREE), address, clients, 10))
        await asyncio.sleep(2)
        log = await arrivals(lookup, address, 50, 8)
        times = [1e3 * (seconds or PATIENCE_SECONDS) for _, seconds in log]
        median, tail = percentile(times, 50), percentile(times, 99)
        print(f"a lookup beside {name}: median {median:.0f} ms, 99th percentile {tail:.0f} ms")
        await flood


PARTS = {part.__name__: part for part in (surges, patient, tenants, failover)}


async def measure(cluster: LocalCluster, parts: list[str]) -> None:
    async with connect(cluster.addresses[0]) as driver:
        for statement in LOAD:
            await driver.execute_query(statement, items=ITEMS)
    await busy(KINDS["searches"], cluster.addresses[0], 1, 20)  # they are slower just after a load
    for part in parts:
        if part != "failover" or len(cluster.addresses) > 1:
            await PARTS[part](cluster)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("parts", nargs="*", metavar="PART", default=list(PARTS))
    parser.add_argument("--servers", type=int, default=3)
    parser.add_argument("--program", default="", help="the memgraph_ha of another installation")
    given = parser.parse_args()
    if unknown := set(given.parts) - set(PARTS):
        parser.error(f"there is no part {unknown.pop()}; choose among {', '.join(PARTS)}")
    logging.getLogger("neo4j").setLevel(logging.CRITICAL)
    with LocalCluster(servers=given.servers, program=given.program) as cluster:
        asyncio.run(measure(cluster, given.parts))


if __name__ == "__main__":
    main()
