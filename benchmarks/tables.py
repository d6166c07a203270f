"""Large results as tables, and a Dataset of Ray Data written, on a database that runs.

    memgraph_ha --port 17687 &
    python benchmarks/tables.py 17687 read 1000000
    python benchmarks/tables.py 17687 write 1000000

The first prints the time to read that many rows of an Integer, a Float and a String, with the
Python handle and with Neo4j's driver: in turns, the best of two rounds. The second prints those for
writing as many nodes from a Dataset, and starts a Ray of its own for that.
"""

import sys
from collections.abc import Callable
from time import perf_counter

import neo4j

import rayft

ROUNDS = 2
ROWS = "UNWIND range(1, $rows) AS x RETURN x, x / 2.0 AS half, toString(x) AS text"


def read(address: str, rows: int) -> None:
    with (
        rayft.connect(address) as db,
        neo4j.GraphDatabase.driver(address) as driver,
        driver.session(default_access_mode="READ") as session,
    ):
        ways: dict[str, Callable[[], object]] = {
            "handle, to_arrow": lambda: db.run(ROWS, rows=rows, read=True).to_arrow(),
            "handle, to_pandas": lambda: db.run(ROWS, rows=rows, read=True).to_pandas(),
            "handle, records": lambda: db.run(ROWS, rows=rows, read=True).all(),
            "driver, to_df": lambda: session.run(ROWS, rows=rows).to_df(),
        }
        best = dict.fromkeys(ways, float("inf"))
        for _ in range(ROUNDS):
            for name, work in ways.items():
                begun = perf_counter()
                work()
                best[name] = min(best[name], perf_counter() - begun)
    for name, seconds in best.items():
        print(f"{name:20} {rows:,} rows {seconds:7.2f} s", flush=True)


def write(address: str, rows: int) -> None:
    import ray

    ray.init(log_to_driver=False, include_dashboard=False)
    numbers = ray.data.range(rows).materialize()
    with rayft.connect(address) as db:
        count = "MATCH (n:Measured) RETURN count(n), count(DISTINCT n.id)"
        before, _ = db.run(count).single()
        begun = perf_counter()
        db.write(numbers, "CREATE (:Measured {id: row.id})")
        seconds = perf_counter() - begun
        after, different = db.run(count).single()
        assert (after - before, different) == (rows, rows), (before, after, different)
        print(f"Dataset written      {rows:,} rows {seconds:7.2f} s")


if __name__ == "__main__":
    port, work, size = sys.argv[1:]
    {"read": read, "write": write}[work](f"bolt://127.0.0.1:{port}", int(size))
