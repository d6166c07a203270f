"""What a witness costs beside the servers that have the graph.

    python benchmarks/witness.py [--nodes 300000] [--writes 20000]

starts two servers on this machine, adds a witness, creates nodes and then writes one by one. It
prints the memory and the processor time of each server's process, and the size of its data
directory. Memory that processes share is divided among them. Linux only: it reads /proc.
"""

import argparse
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import neo4j
from idle import family
from local_cluster import ClusterError, LocalCluster, server_pid

WITNESS = 3
BATCH = 10_000
CLIENTS = 8
CREATE = "UNWIND range($first, $last) AS i CREATE (:User {id: i, name: 'user ' + toString(i)})"


def add_witness(driver: neo4j.Driver) -> None:
    """Until it votes."""
    with driver.session() as session:
        session.run(f"ADD SERVER {WITNESS} AT '127.0.0.1:{7000 + WITNESS}' AS WITNESS").consume()
        while "witness" not in [row["role"] for row in session.run("SHOW SERVERS")]:
            time.sleep(0.2)


def measure(cluster: LocalCluster) -> dict[int, tuple[float, float, float]]:
    """(processor seconds, MB of memory, MB on disk) of each server."""
    processes = family(cluster.process_id)
    found = {}
    for server in (1, 2, WITNESS):
        folder = cluster.directory / f"server_{server}"
        disk = sum(file.stat().st_size for file in folder.rglob("*") if file.is_file()) / 1e6
        found[server] = (*processes[server_pid(cluster.directory, server) or 0], disk)
    return found


def main() -> int:
    """Run the benchmark; exit status 1 if the servers do not start."""
    parser = argparse.ArgumentParser(description="What a witness costs.")
    parser.add_argument("--nodes", type=int, default=300_000)
    parser.add_argument("--writes", type=int, default=20_000, help="single nodes, by 8 clients")
    given = parser.parse_args()
    try:
        with (
            LocalCluster(servers=2) as cluster,
            neo4j.GraphDatabase.driver(f"bolt://{cluster.addresses[0]}") as driver,
        ):
            add_witness(driver)
            for first in range(0, given.nodes, BATCH):
                last = min(first + BATCH, given.nodes) - 1
                driver.execute_query(CREATE, first=first, last=last)
            before = measure(cluster)
            with ThreadPoolExecutor(CLIENTS) as clients:
                query = "CREATE (:User {id: $id})"
                list(clients.map(lambda i: driver.execute_query(query, id=i), range(given.writes)))
            after = measure(cluster)
    except ClusterError as error:
        print(error, file=sys.stderr)
        return 1
    print("| server | memory, MB | processor seconds for the writes | on disk, MB |")
    print("|---|---:|---:|---:|")
    for server, (seconds, memory, disk) in after.items():
        name = "witness" if server == WITNESS else f"server {server}"
        spent = seconds - before[server][0]
        print(f"| {name} | {memory:.0f} | {spent:.1f} | {disk:.0f} |")
    return 0


if __name__ == "__main__":
    sys.exit(main())
