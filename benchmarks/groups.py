"""What further groups take off the busiest process: its processor time for each write.

    python benchmarks/groups.py [--groups 3] [--tenants 30] [--clients 32] [--seconds 5]

starts two clusters on this machine, one with a single group and one with several, and spreads the
tenants' databases evenly. Clients update one indexed node at a time in managed transactions, at the
gateway that their database's routing table names. The clusters are measured in turns.

A Python process uses one core at most. So the busiest one limits the writes of a cluster whose
processes all have a core, however few this machine has. Larger batches are cheaper, so the single
group is measured twice: with the clients of one group, and with those of all. Linux only.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import statistics
import sys
from collections import defaultdict

from bolt_client import BoltError, ClosedLoop, Connection, Statement, run_event_loop
from databases import ITEMS, connect, name_of, processes, processor_seconds
from idle import kind_of
from local_cluster import ClusterError, LocalCluster

ROUNDS = 5
WRITE = "MATCH (n:Item {id: $id}) SET n.value = n.value + 1"
FILL = (
    "CREATE INDEX FOR (n:Item) ON (n.id)",
    f"UNWIND range(0, {ITEMS - 1}) AS id CREATE (:Item {{id: id, value: 0}})",
)
TABLE = Statement("CALL dbms.routing.getRoutingTable({}, $name)", ["name"])
COLUMNS = ("busiest server", "busiest gateway", "all servers", "all gateways")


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


async def clients_of(cluster: LocalCluster, names: list[str], count: int) -> list[Connection]:
    """Connections to the gateway that writes the databases of one group."""
    (connection,) = await connect(cluster)
    ((_, servers),) = await connection.run(TABLE, names[:1])
    connection.close()
    address = next(one["addresses"][0] for one in servers if one["role"] == "WRITE")
    return [await Connection.connect(address) for _ in range(count)]


async def write(connections: list[Connection], names: list[str], seconds: float) -> int:
    """Write to some databases for a while, and return the number of commits."""
    statements = [Statement(WRITE, ["id"], managed=True, database=name) for name in names]
    loop = ClosedLoop(
        connections, lambda: random.choice(statements).request([random.randrange(ITEMS)]), True
    )
    measured = await loop.measure(seconds, 0.0)
    for connection in connections:
        connection.close()
    if measured.failures:
        raise ClusterError(f"statements have failed: {measured.failures}")
    return measured.answered


async def costs(
    cluster: LocalCluster, names: list[list[str]], clients: int, seconds: float
) -> list[float]:
    """The µs of ``COLUMNS`` for each write of the cluster, with ``clients`` for each group."""
    loads = [(await clients_of(cluster, own, clients), own) for own in names]
    before = {process: processor_seconds([process]) for process in processes(cluster)}
    writes = sum(await asyncio.gather(*(write(*load, seconds) for load in loads)))
    used = defaultdict(list)
    for process, start in before.items():
        used[kind_of(process.pid)].append((processor_seconds([process]) - start) / writes * 1e6)
    return [max(used["server"]), max(used["gateway"]), sum(used["server"]), sum(used["gateway"])]


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start, or a statement fails."""
    parser = argparse.ArgumentParser(description="What groups take off the busiest process.")
    parser.add_argument("--groups", type=int, default=3, help="how many (default 3)")
    parser.add_argument("--tenants", type=int, default=30, help="databases (default 30)")
    parser.add_argument("--clients", type=int, default=32, help="for each group (default 32)")
    parser.add_argument("--seconds", type=float, default=5.0, help="of each round (default 5)")
    given = parser.parse_args()
    if not 0 < given.groups <= given.tenants:
        parser.error("each group needs a tenant")
    try:
        with LocalCluster() as one, LocalCluster() as several:
            together = run_event_loop(prepare(one, 1, given.tenants))
            spread = run_event_loop(prepare(several, given.groups, given.tenants))
            cases = [
                (one, together, given.clients),
                (one, together, given.clients * given.groups),
                (several, spread, given.clients),
            ]
            _warm_up, *rounds = (
                [run_event_loop(costs(*case, given.seconds)) for case in cases]
                for _ in range(1 + ROUNDS)
            )
    except (ClusterError, BoltError) as error:
        print(f"groups.py: {error}", file=sys.stderr)
        return 1
    print(f"µs of processor time for each write, the median of {ROUNDS} rounds\n")
    print(f"| groups | clients of each | {' | '.join(COLUMNS)} |\n{'|---:' * 6}|")
    for (_, names, clients), own in zip(cases, zip(*rounds, strict=True), strict=True):
        medians = (f"{statistics.median(column):.0f}" for column in zip(*own, strict=True))
        print(f"| {len(names)} | {clients} | {' | '.join(medians)} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
