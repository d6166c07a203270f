"""How long the revert of a large load takes, beside the load itself.

    python benchmarks/reverts.py [--rows 1000000] [--deletion]

opens a database in this process. Each row of the load creates a node with a unique key and two
more properties, and a relationship to an earlier node. Small writes follow, which the revert keeps.

With ``--deletion``, the rows are relationships, ten for each node. A third of them is deleted, and
that is reverted.
"""

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import rayft

BATCH = 50_000
SHOPS = 1_000
LATER_WRITES = 19
LOAD = (
    "UNWIND range($first, $last) AS i MATCH (s:Shop {id: i % $shops}) "
    "CREATE (:Order {id: i, total: i * 0.5, note: 'Order number ' + i})-[:AT]->(s)"
)
LINK = (
    "UNWIND range($first, $last) AS i "
    "MATCH (a:Shop {id: i % $shops}), (b:Shop {id: i * 7919 % $shops}) CREATE (a)-[:SUPPLIES]->(b)"
)
LINKS_PER_NODE = 10
REVERT = "REVERT DATABASE neo4j BETWEEN $before AND $after"
COUNT = "MATCH (n) RETURN count(n)"


@contextmanager
def timed(what: str) -> Iterator[None]:
    began = time.perf_counter()
    used = time.process_time()
    yield
    seconds = time.perf_counter() - began
    print(f"{what}: {seconds:.1f} s, {time.process_time() - used:.1f} s of CPU", flush=True)


def measure(db: rayft.Database, rows: int) -> bool:
    """Print the times, and return whether the graph was right after each revert."""
    db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
    for label in ("Shop", "Order"):
        db.query(f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.id IS UNIQUE")
    db.query("UNWIND range(0, $shops - 1) AS i CREATE (:Shop {id: i})", shops=SHOPS)
    before = db.bookmark
    loader = db.with_metadata({"load": "orders"})
    with timed(f"loading {rows:,} rows"):
        for first in range(0, rows, BATCH):
            loader.query(LOAD, first=first, last=min(first + BATCH, rows) - 1, shops=SHOPS)
    after = db.bookmark
    for _ in range(LATER_WRITES):
        db.query("CREATE (:Note)")
    loaded = db.bookmark
    with timed("reverting the load"):
        db.query(REVERT, before=before, after=after)
    counts = [db.query(COUNT).single()[0]]
    with timed("reverting that revert"):
        db.query(REVERT, before=loaded, after=db.bookmark)
    counts.append(db.query(COUNT).single()[0])
    return counts == [SHOPS + LATER_WRITES, SHOPS + LATER_WRITES + rows]


def measure_deletion(db: rayft.Database, rows: int) -> bool:
    """Print the times of a deletion and its revert, and return whether all has come back."""
    shops = max(rows // LINKS_PER_NODE, 1)
    db.query("CREATE CONSTRAINT FOR (n:Shop) REQUIRE n.id IS UNIQUE")
    db.query("UNWIND range(0, $shops - 1) AS i CREATE (:Shop {id: i})", shops=shops)
    for first in range(0, rows, BATCH):
        db.query(LINK, first=first, last=min(first + BATCH, rows) - 1, shops=shops)
    db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
    before = db.bookmark
    with timed(f"deleting a third of {rows:,} relationships"):
        db.query("MATCH ()-[r]->() WHERE id(r) % 3 = 0 DELETE r")
    with timed("reverting the deletion"):
        db.query(REVERT, before=before, after=db.bookmark)
    return bool(db.query("MATCH (n) RETURN sum(COUNT { (n)-->() })").single()[0] == rows)


def main() -> int:
    """Run the benchmark; exit status 1 if a revert leaves a wrong number of entities."""
    parser = argparse.ArgumentParser(description="What the revert of a large load costs.")
    parser.add_argument("--rows", type=int, default=1_000_000, help="default 1000000")
    parser.add_argument("--deletion", action="store_true", help="revert a deletion instead")
    given = parser.parse_args()
    with rayft.open() as db:
        if (measure_deletion if given.deletion else measure)(db, given.rows):
            return 0
    print("a revert has left a wrong number of entities", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
