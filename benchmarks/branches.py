"""What branches cost a server: memory and disk beside the graph alone, and the time of statements.

    python benchmarks/branches.py [--nodes 1000000] [--branches 100] [--changes 1000]

starts one fresh server on this machine, and builds a graph with five relationships for each node.
Each branch then gets its changes at random places: half set a number or a string, 30 % add a
relationship, 10 % delete one, and 10 % add a node. Sizes are taken after FREE MEMORY, which writes
a checkpoint and closes the branches, as ten idle seconds do. They are taken again while all are
open, each having answered a few queries just before. The same follows after a restart. Last, the
branches are dropped, and another restart gives the memory of the graph alone.

The graph lies in mapped files. So its memory is given as the server's own memory plus those files.
"""

import argparse
import shutil
import statistics
import sys
import time
from random import Random

import neo4j
from local_cluster import ClusterError, LocalCluster

DEGREE = 5
BATCH = 25_000
READS = 500

NODES = (
    "UNWIND range($first, $last) AS i CREATE (:User {id: i, age: i * 7 % 90, "
    "name: 'Person number ' + i, email: 'user' + i + '@example.com'})"
)
RELATIONSHIPS = (
    f"UNWIND range($first, $last) AS i MATCH (a:User {{id: i}}) UNWIND range(1, {DEGREE}) AS k "
    "WITH a, toInteger(rand() * $nodes) AS j MATCH (b:User {id: j}) CREATE (a)-[:KNOWS]->(b)"
)
EACH = "UNWIND $pairs AS pair MATCH (a:User {id: pair[0]}) "
# Each kind of change, with its share.
CHANGES = {
    EACH + "SET a.age = 100 + pair[1] % 20": 0.25,
    EACH + "SET a.name = 'renamed ' + pair[1]": 0.25,
    EACH + "MATCH (b:User {id: pair[1]}) CREATE (a)-[:KNOWS]->(b)": 0.3,
    EACH + "CALL (a) { MATCH (a)-[r]->() WITH r LIMIT 1 DELETE r }": 0.1,
    "UNWIND $pairs AS pair CREATE (:User {id: -1 - pair[0], name: 'new ' + pair[1]})": 0.1,
}
READ = "MATCH (:User {id: $id})-[:KNOWS]->(f) RETURN f.name"

# The server's own memory, the mapped files, and the data directory, in MB.
Sizes = tuple[float, float, float]


class Client:
    """One connection to the server, which times what it runs."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._cluster = cluster
        self.driver = neo4j.GraphDatabase.driver(f"bolt://{cluster.addresses[0]}")

    def timed(self, query: str, database: str = "neo4j", **parameters: object) -> float:
        """Run a statement, fetch its rows, and return its milliseconds."""
        with self.driver.session(database=database) as session:
            began = time.perf_counter()
            session.run(query, parameters).values()
            return (time.perf_counter() - began) * 1000

    def reads(self, database: str, nodes: int, count: int = READS) -> float:
        """The median milliseconds of a small read."""
        ids = Random(1).sample(range(nodes), count)
        return statistics.median(self.timed(READ, database, id=each) for each in ids)

    def sizes(self) -> Sizes:
        """The sizes after FREE MEMORY."""
        for _ in range(2):  # the second one removes the files that the first has replaced
            self.timed("FREE MEMORY")
        return self.sizes_in_use([], 0)

    def sizes_in_use(self, databases: list[str], nodes: int) -> Sizes:
        """The sizes right after some databases have answered queries."""
        for count in (10, 1):  # the second round is quick, so none is idle for long
            for database in databases:
                self.reads(database, nodes, count)
        with self.driver.session() as session:
            info = {item: value for _, item, value in session.run("SHOW STORAGE INFO").values()}
        mapped = sum(path.stat().st_size for path in self._cluster.directory.rglob("*.blocks"))
        return info["memory_usage"] / 1e6, mapped / 1e6, info["disk_usage"] / 1e6


def build(client: Client, nodes: int) -> None:
    client.timed("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE")
    for query in (NODES, RELATIONSHIPS):
        for first in range(0, nodes, BATCH):
            client.timed(query, first=first, last=min(first + BATCH, nodes) - 1, nodes=nodes)


def change(client: Client, database: str, nodes: int, changes: int, random: Random) -> None:
    for query, share in CHANGES.items():
        ids = random.sample(range(nodes), int(changes * share))
        client.timed(query, database, pairs=[[each, random.randrange(nodes)] for each in ids])


def restart(cluster: LocalCluster, client: Client, nodes: int) -> Client:
    client.driver.close()
    cluster.stop()
    cluster.start()
    client = Client(cluster)
    client.reads("neo4j", nodes)
    return client


def show(what: str, sizes: Sizes, alone: Sizes | None = None) -> None:
    def totals(own: float, mapped: float, disk: float) -> tuple[float, ...]:
        return own, own + mapped, disk

    cells = [f"{size:,.0f} MB" for size in totals(*sizes)]
    if alone is not None:
        growths = (new / old - 1 for new, old in zip(totals(*sizes), totals(*alone), strict=True))
        cells = [f"{cell} ({growth:+.0%})" for cell, growth in zip(cells, growths, strict=True)]
    print(f"| {what} | {' | '.join(cells)} |", flush=True)


def measure(cluster: LocalCluster, nodes: int, branches: int, changes: int) -> None:
    client, random = Client(cluster), Random(0)
    build(client, nodes)
    times = {"a read of the parent without branches": client.reads("neo4j", nodes)}
    built = client.sizes()
    names, created = [f"neo4j@b{number}" for number in range(branches)], []
    for name in names:
        created.append(client.timed("CREATE BRANCH $name", name=name))
        change(client, name, nodes, changes, random)
    times["CREATE BRANCH"] = statistics.median(created)
    times["SHOW BRANCHES after their changes"] = client.timed("SHOW BRANCHES")
    before = client.sizes(), client.sizes_in_use(names, nodes)
    times["a read of the parent"] = client.reads("neo4j", nodes)
    times["a read of a branch"] = client.reads(names[0], nodes)
    client = restart(cluster, client, nodes)
    in_use = client.sizes_in_use(names, nodes)
    times["SHOW BRANCHES after a restart"] = client.timed("SHOW BRANCHES")
    after = client.sizes(), in_use
    times["a diff"] = client.timed("CALL rayft.branch.diff()", names[-1])
    times["a merge"] = client.timed("MERGE BRANCH $name", name=names[-1])
    for name in names:
        client.timed("DROP BRANCH $name", name=name)
    client.sizes()
    client = restart(cluster, client, nodes)
    opened = client.sizes()[0], *built[1:]  # the files now have garbage from the branches
    client.driver.close()
    print("| | own memory | with mapped files | disk |\n|---|---|---|---|")
    for when, alone, both in (("", built, before), (", after a restart", opened, after)):
        show(f"the graph alone{when}", alone)
        for state, sizes in zip(("idle", "open"), both, strict=True):
            show(f"with {branches} {state} branches{when}", sizes, alone)
    print()
    for what, spent in times.items():
        print(f"{what}: {spent:,.2f} ms")


def main() -> int:
    """Run the benchmark; exit status 1 if the server does not start."""
    parser = argparse.ArgumentParser(description="What branches cost a server.")
    parser.add_argument("--nodes", type=int, default=1_000_000, help="default 1000000")
    parser.add_argument("--branches", type=int, default=100, help="default 100")
    parser.add_argument("--changes", type=int, default=1_000, help="in each branch (default 1000)")
    given = parser.parse_args()
    cluster = LocalCluster(keep=True, servers=1)
    try:
        with cluster:
            measure(cluster, given.nodes, given.branches, given.changes)
    except ClusterError as error:
        print(error, file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(cluster.root, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
