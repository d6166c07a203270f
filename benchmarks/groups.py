"""What additional groups take off the busiest process: its processor time for each write.

    python benchmarks/groups.py [--groups 3] [--tenants 30] [--rate 200] [--seconds 5]

starts two clusters on this machine, one with a single group and one with several, and spreads the
tenants' databases evenly. Clients update one indexed node at a time in managed transactions, at the
gateway that their database's routing table names. The clusters are measured in turns.

A Python process uses one core at most. So the busiest one limits the writes of a cluster whose
processes all have a core, however few this machine has. Larger batches are cheaper, so the single
group is measured twice: with the load of one group, and with that of all. Choose a rate that this
machine keeps up with; the table shows the one that was reached. Linux only.
"""

import argparse
import asyncio
import random
import statistics
import sys
import time
from collections import defaultdict

from bolt_client import (
    ANSWER_SECONDS,
    BoltError,
    Connection,
    Reply,
    Statement,
    frame,
    run_event_loop,
)
from databases import ITEMS, connect, name_of, processes, processor_seconds
from idle import kind_of
from local_cluster import ClusterError, LocalCluster

ROUNDS = 3
CLIENTS = 32  # of each group
COMMIT = frame(b"\xb0\x12")
WRITE = "MATCH (n:Item {id: $id}) SET n.value = n.value + 1"
FILL = (
    "CREATE INDEX FOR (n:Item) ON (n.id)",
    f"UNWIND range(0, {ITEMS - 1}) AS id CREATE (:Item {{id: id, value: 0}})",
)
TABLE = Statement("CALL dbms.routing.getRoutingTable({}, $name)", ["name"])
COLUMNS = ("reached", "busiest server", "busiest gateway", "all servers", "all gateways")


async def prepare(cluster: LocalCluster, groups: int, tenants: int) -> list[list[str]]:
    """Create the groups and the databases, and return the names of those in each group."""
    (connection,) = await connect(cluster)
    names = [list(map(name_of, range(group, tenants, groups))) for group in range(groups)]
    for group, own in enumerate(names):
        if group:
            await connection.run(Statement("CREATE GROUP"))
        for name in own:
            await connection.run(Statement(f"CREATE DATABASE `{name}` OPTIONS {{group: {group}}}"))
            for text in FILL:
                await connection.run(Statement(text, database=name))
    connection.close()
    return names


async def clients_of(cluster: LocalCluster, names: list[str]) -> list[Connection]:
    """Connections to the gateway that writes the databases of one group."""
    (connection,) = await connect(cluster)
    ((_, servers),) = await connection.run(TABLE, names[:1])
    connection.close()
    address = next(one["addresses"][0] for one in servers if one["role"] == "WRITE")
    return [await Connection.connect(address) for _ in range(CLIENTS)]


async def ask(connection: Connection, request: bytes, answers: int) -> bool:
    """Send a request, and return whether it has succeeded; if not, a driver would retry it."""
    answered: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
    connection.request(request, answered.set_result, answers=answers)
    reply = await asyncio.wait_for(asyncio.shield(answered), ANSWER_SECONDS)
    if reply.lost or (reply.failure and b"Neo.TransientError" not in reply.failure):
        raise ClusterError(f"a write has failed: {reply.failure!r}")
    return reply.failure is None


async def write(connections: list[Connection], names: list[str], rate: int, seconds: float) -> int:
    """Write to some databases at random moments, and return the number of commits."""
    statements = [Statement(WRITE, ["id"], managed=True, database=name) for name in names]
    count, began = round(rate * seconds), time.monotonic()
    moments = iter(sorted(began + random.random() * seconds for _ in range(count)))

    async def work(connection: Connection) -> None:
        for moment in moments:
            await asyncio.sleep(moment - time.monotonic())
            request = random.choice(statements).request([random.randrange(ITEMS)])
            while not (await ask(connection, request, 3) and await ask(connection, COMMIT, 1)):
                if time.monotonic() > moment + ANSWER_SECONDS:
                    raise ClusterError("a write keeps failing; try a lower --rate")
        connection.close()

    await asyncio.gather(*map(work, connections))
    return count


async def costs(
    cluster: LocalCluster, names: list[list[str]], rate: int, seconds: float
) -> list[float]:
    """The values of ``COLUMNS``, with ``rate`` writes a second offered to each group."""
    loads = [(await clients_of(cluster, own), own) for own in names]
    before = {process: processor_seconds([process]) for process in processes(cluster)}
    began = time.monotonic()
    writes = sum(await asyncio.gather(*(write(*load, rate, seconds) for load in loads)))
    reached = writes / len(names) / (time.monotonic() - began)
    used = defaultdict(list)
    for process, start in before.items():
        used[kind_of(process.pid)].append((processor_seconds([process]) - start) / writes * 1e6)
    return [reached, *(total(used[kind]) for total in (max, sum) for kind in ("server", "gateway"))]


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start, or a statement fails."""
    parser = argparse.ArgumentParser(description="What groups take off the busiest process.")
    parser.add_argument("--groups", type=int, default=3, help="how many (default 3)")
    parser.add_argument("--tenants", type=int, default=30, help="databases (default 30)")
    parser.add_argument(
        "--rate", type=int, default=200, help="of each group (default 200 a second)"
    )
    parser.add_argument("--seconds", type=float, default=5.0, help="of each round (default 5)")
    given = parser.parse_args()
    if not 0 < given.groups <= given.tenants:
        parser.error("each group needs a tenant")
    try:
        with LocalCluster() as one, LocalCluster() as several:
            together = run_event_loop(prepare(one, 1, given.tenants))
            spread = run_event_loop(prepare(several, given.groups, given.tenants))
            cases = [
                (one, together, given.rate),
                (one, together, given.rate * given.groups),
                (several, spread, given.rate),
            ]
            _warm_up, *rounds = (
                [run_event_loop(costs(*case, given.seconds)) for case in cases]
                for _ in range(1 + ROUNDS)
            )
    except (ClusterError, BoltError, TimeoutError) as error:
        print(f"groups.py: {error!r}", file=sys.stderr)
        return 1
    print(f"µs of processor time for each write, the median of {ROUNDS} rounds\n")
    print(f"| groups | writes/s of each | {' | '.join(COLUMNS)} |\n{'|---:' * 7}|")
    for (_, names, rate), own in zip(cases, zip(*rounds, strict=True), strict=True):
        medians = (f"{statistics.median(column):.0f}" for column in zip(*own, strict=True))
        print(f"| {len(names)} | {rate} | {' | '.join(medians)} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
