"""For how long writes pause while a database moves to another group.

    python benchmarks/moves.py [--nodes 1000000] [--clients 4]

starts two groups of three servers on this machine, and moves one database there and back. Meanwhile
clients add 1 to random nodes, in managed transactions of the official driver. The longest
transaction includes the driver's retries. At the end, the sum must equal their number.
"""

import argparse
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import neo4j
from local_cluster import LocalCluster

BATCH = 50_000
REST_SECONDS = 5.0
FILL = (
    "UNWIND range($first, $last, 2) AS id "
    "CREATE (:Item {id: id, name: 'item ' + id, value: 0})"
    "-[:NEXT]->(:Item {id: id + 1, name: 'item ' + (id + 1), value: 0})"
)
ADD = "MATCH (n:Item {id: $id}) SET n.value = n.value + 1"


def write(driver: neo4j.Driver, nodes: int, stops: Event) -> list[tuple[float, float]]:
    """Write until ``stops`` is set, and return when each transaction began and ended."""
    spans = []
    with driver.session(database="shop") as session:
        while not stops.is_set():
            began = time.monotonic()
            session.execute_write(lambda tx: tx.run(ADD, id=random.randrange(nodes)).consume())
            spans.append((began, time.monotonic()))
    return spans


def measure(driver: neo4j.Driver, nodes: int, clients: int) -> bool:
    """Print the figures, and return whether each write counts once."""
    with driver.session(database="system") as system, driver.session(database="shop") as shop:
        system.run("CREATE DATABASE shop").consume()
        system.run("CREATE GROUP").consume()
        for first in range(0, nodes, BATCH):
            shop.run(FILL, first=first, last=min(first + BATCH, nodes) - 1).consume()
        shop.run("CREATE INDEX FOR (n:Item) ON (n.id)").consume()
        stops, phases = Event(), []
        with ThreadPoolExecutor(clients) as pool:
            writers = [pool.submit(write, driver, nodes, stops) for _ in range(clients)]
            try:
                for group in None, 1, None, 0, None:
                    began = time.monotonic()
                    if group is None:
                        time.sleep(REST_SECONDS)
                    else:
                        system.run(f"ALTER DATABASE shop SET GROUP {group}").consume()
                    phases.append((group, began, time.monotonic()))
            finally:
                stops.set()
        (total,) = driver.execute_query("MATCH (n) RETURN sum(n.value)", database_="shop")[0][0]
    spans = [span for writer in writers for span in writer.result()]
    print("| phase | seconds | writes | longest transaction, s |\n|---|---:|---:|---:|")
    for group, start, end in phases:
        own = [ended - began for began, ended in spans if start <= began < end]
        name = "no move" if group is None else f"to group {group}"
        print(f"| {name} | {end - start:.1f} | {len(own)} | {max(own, default=0):.2f} |")
    print(f"\n{len(spans)} transactions were acknowledged, and the sum is {total}")
    return bool(total == len(spans))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--clients", type=int, default=4)
    given = parser.parse_args()
    with LocalCluster() as cluster:
        address = f"neo4j://{cluster.addresses[0]}"
        with neo4j.GraphDatabase.driver(address, telemetry_disabled=True) as driver:
            return 0 if measure(driver, given.nodes, given.clients) else 1


if __name__ == "__main__":
    sys.exit(main())
