"""What small writes take while a million nodes expire.

    python benchmarks/expiry.py [--nodes 1000000] [--hub 200000]

starts three fresh servers, and creates ``--nodes`` expired nodes, half of them with a relationship,
and one expired node with ``--hub`` relationships. Two clients write without pause: one creates
nodes, and one prolongs a node's ``ttl`` and links it. Their times are printed from before
``ENABLE TTL``, while it builds its indexes, and until the last expired node is gone.
"""

import argparse
import asyncio
import sys
import time
from collections.abc import Sequence

from bolt_client import BoltError, Connection, Statement, percentile, run_event_loop
from load import catch_up, machine_facts
from local_cluster import ClusterError, LocalCluster

FILL_ROWS = 20_000
FILL = Statement(
    "UNWIND range(1, $rows / 2) AS i CREATE (:Session:TTL {ttl: toInteger(1e12 + rand() * 1e9), "
    "token: toString(rand())})-[:NEXT]->(:Session:TTL {ttl: toInteger(1e12 + rand() * 1e9)})",
    ("rows",),
)
SINGLES = Statement("CREATE (:Hub:TTL {ttl: 1000500000000}), (:Kept:TTL)")
FILL_HUB = Statement(
    "MATCH (hub:Hub) UNWIND range(1, $rows) AS i CREATE (hub)-[:HAS]->(:Leaf)", ("rows",)
)
WRITES = (
    Statement("CREATE (:Written {text: 'small'})"),
    Statement("MATCH (n:Kept) SET n.ttl = (timestamp() + 3600000) * 1000 CREATE (n)-[:SAW]->()"),
)
ENABLE = Statement("ENABLE TTL EVERY '1s'")
EXPIRED = Statement("MATCH (n:TTL) RETURN count(n) - 1")
QUIET_SECONDS = 5.0
STATEMENT_SECONDS = 120.0


async def write(address: str, statement: Statement, phases: list[list[float]]) -> None:
    """Write until cancelled, and add each write's seconds to the phase in which it began."""
    connection = await Connection.connect(address)
    while True:
        phase, started = phases[-1], time.monotonic()
        await connection.run(statement, timeout=STATEMENT_SECONDS)
        phase.append(time.monotonic() - started)


async def run(addresses: Sequence[str], nodes: int, hub: int) -> None:
    connection = await Connection.connect(addresses[0])
    await connection.run(SINGLES)
    for statement, count in ((FILL, nodes), (FILL_HUB, hub)):
        for done in range(0, count, FILL_ROWS):
            rows = min(FILL_ROWS, count - done)
            await connection.run(statement, (rows,), timeout=STATEMENT_SECONDS)
    await catch_up(addresses, connection.bookmark)

    async def until_deleted() -> None:
        while (await connection.run(EXPIRED, timeout=STATEMENT_SECONDS))[0][0]:
            await asyncio.sleep(0.5)

    steps = {
        "before": lambda: asyncio.sleep(QUIET_SECONDS),
        "ENABLE TTL": lambda: connection.run(ENABLE, timeout=STATEMENT_SECONDS),
        "expiry": until_deleted,
        "after": lambda: asyncio.sleep(QUIET_SECONDS),
    }
    phases: list[list[float]] = [[]]
    pairs = zip(addresses, WRITES, strict=False)
    writers = [asyncio.create_task(write(*pair, phases)) for pair in pairs]
    spent = []
    try:
        for step in steps.values():
            started = time.monotonic()
            try:
                await step()
            finally:
                spent.append(time.monotonic() - started)
                phases.append([])
    finally:  # also after Ctrl-C
        show(list(steps), spent, phases)
    for writer in writers:
        if writer.done():
            writer.result()
        writer.cancel()


def show(steps: list[str], spent: list[float], phases: list[list[float]]) -> None:
    print(f"{'':12s} {'seconds':>8s} {'writes':>8s} {'p50 ms':>8s} {'p99 ms':>8s} {'max ms':>8s}")
    for name, seconds, times in zip(steps, spent, phases, strict=False):
        shown = [1_000 * percentile(times or [0.0], rank) for rank in (50, 99, 100)]
        print(f"{name:12s} {seconds:8.1f} {len(times):8,d}", *(f"{ms:8.1f}" for ms in shown))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--hub", type=int, default=200_000)
    options = parser.parse_args()
    print("\n".join(machine_facts()))
    try:
        with LocalCluster() as cluster:
            run_event_loop(run(cluster.addresses, options.nodes, options.hub))
    except (ClusterError, BoltError, OSError) as error:
        print(f"expiry: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
