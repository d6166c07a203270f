"""What a database's past costs, and how long it takes to open a state of it and to reset to one.

    python benchmarks/past.py [--nodes 1000000] [--writes 20000]

starts one fresh server on this machine, and builds a graph with two relationships for each node.
One client of the official driver makes small writes, first without a past and then with one. Then
it deletes everything, and undoes that.
"""

import argparse
import statistics
import sys
import time
from random import Random
from typing import Any

import neo4j
from local_cluster import ClusterError, LocalCluster

BATCH = 25_000
NODES = (
    "UNWIND range($first, $last) AS i CREATE (:User {id: i, age: i * 7 % 90, "
    "name: 'Person number ' + i, email: 'user' + i + '@example.com'})"
)
RELATIONSHIPS = (
    "UNWIND range($first, $last) AS i MATCH (a:User {id: i}) UNWIND [1, 2] AS k "
    "WITH a, toInteger(rand() * $nodes) AS j MATCH (b:User {id: j}) CREATE (a)-[:KNOWS]->(b)"
)
WRITE = "MATCH (u:User {id: $id}) SET u.age = $age"
READ = "MATCH (u:User {id: 1}) RETURN u.name"
COUNT = "MATCH (u:User) RETURN count(u)"
PREVIOUS = "CALL rayft.past.states() YIELD previous RETURN previous LIMIT 1"
# The server measures a past in its periodic work, after a checkpoint.
MEASURING_SECONDS = 2


def run(driver: neo4j.Driver, query: str, database: str = "neo4j", **parameters: Any) -> list[Any]:
    with driver.session(database=database) as session:
        return [value for row in session.run(query, parameters) for value in row]


def timed(driver: neo4j.Driver, what: str, query: str, database: str = "neo4j") -> list[Any]:
    began = time.perf_counter()
    values = run(driver, query, database)
    print(f"{what}: {(time.perf_counter() - began) * 1000:,.0f} ms", flush=True)
    return values


def write(driver: neo4j.Driver, what: str, nodes: int, count: int) -> None:
    random, seconds = Random(count), []
    with driver.session(database="neo4j") as session:
        for _ in range(count):
            began = time.perf_counter()
            session.run(WRITE, id=random.randrange(nodes), age=random.randrange(90)).consume()
            seconds.append(time.perf_counter() - began)
    print(f"a small write {what}, median: {statistics.median(seconds) * 1000:.3f} ms", flush=True)


def show_space(driver: neo4j.Driver, what: str) -> None:
    run(driver, "FREE MEMORY")
    time.sleep(MEASURING_SECONDS)
    (size,) = run(driver, "SHOW PAST OF neo4j YIELD bytes")
    print(f"the past {what}: {size / 1e6:,.1f} MB", flush=True)


def measure(driver: neo4j.Driver, nodes: int, writes: int) -> None:
    run(driver, "CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
    for query in (NODES, RELATIONSHIPS):
        for first in range(0, nodes, BATCH):
            run(driver, query, first=first, last=min(first + BATCH, nodes) - 1, nodes=nodes)
    run(driver, "FREE MEMORY")
    write(driver, "without a past", nodes, writes // 4)
    run(driver, "ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
    write(driver, "with a past", nodes, writes)
    show_space(driver, f"after {writes:,} small writes")
    (late,) = run(driver, PREVIOUS)
    timed(driver, "the first read of the state before the last write", READ, f"neo4j@{late}")
    timed(driver, "the next read of it", READ, f"neo4j@{late}")
    timed(driver, "deleting everything", "MATCH (n) DETACH DELETE n")
    show_space(driver, "after that")
    (whole,) = run(driver, PREVIOUS)
    timed(driver, "RESET DATABASE to the state before it", f"RESET DATABASE neo4j TO '{whole}'")
    if timed(driver, "the first read after the reset", COUNT) != [nodes]:
        raise ClusterError("the reset has not brought all nodes back")


def main() -> int:
    """Run the benchmark; exit status 1 if the server does not start, or loses data."""
    parser = argparse.ArgumentParser(description="What a database's past costs.")
    parser.add_argument("--nodes", type=int, default=1_000_000, help="default 1000000")
    parser.add_argument("--writes", type=int, default=20_000, help="default 20000")
    given = parser.parse_args()
    try:
        with (
            LocalCluster(servers=1) as cluster,
            neo4j.GraphDatabase.driver(f"bolt://{cluster.addresses[0]}") as driver,
        ):
            measure(driver, given.nodes, given.writes)
    except ClusterError as error:
        print(error, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
