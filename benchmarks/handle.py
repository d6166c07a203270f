"""The Python handle beside Neo4j's driver, on a database that runs.

    memgraph_ha --port 17687 &  python benchmarks/handle.py 17687

Prints, for the handle and the driver in turns: the time of a single read (median and the 99th
percentile of all rounds), and of reading 200,000 rows; then what 200 tasks of Ray take in all, each
of which makes a handle and reads with it.
"""

import sys
from collections.abc import Callable, Iterator
from statistics import median, quantiles
from time import perf_counter

import neo4j

import rayft

ROUNDS, READS = 10, 200
ROWS, TASKS = 200_000, 200
ONE = "MATCH (n:Measured {id: $id}) RETURN n.id AS id"
MANY = f"UNWIND range(1, {ROWS}) AS x RETURN x, toString(x) AS text"


def seconds(work: Callable[[], object]) -> float:
    begun = perf_counter()
    work()
    return perf_counter() - begun


def shown(times: list[float]) -> str:
    return f"{median(times) * 1e3:8.2f} ms, 99 %: {quantiles(times, n=100)[98] * 1e3:8.2f} ms"


def compare(port: int) -> Iterator[str]:
    """Lines of results, of the handle and the driver."""
    address = f"bolt://127.0.0.1:{port}"
    with (
        rayft.connect(address) as db,
        rayft.connect() as local,
        neo4j.GraphDatabase.driver(address) as driver,
        driver.session(default_access_mode="READ") as session,
    ):
        db.query("MERGE (:Measured {id: 1})")
        ways: dict[str, Callable[[str], int]] = {
            "handle": lambda text: sum(1 for _ in db.query(text, id=1, read=True)),
            "handle, local socket": lambda text: sum(1 for _ in local.query(text, id=1, read=True)),
            "driver": lambda text: sum(1 for _ in session.run(text, id=1)),
        }
        single: dict[str, list[float]] = {name: [] for name in ways}
        for _ in range(ROUNDS):
            for name, run in ways.items():
                single[name] += [seconds(lambda run=run: run(ONE)) for _ in range(READS)]
        for name, times in single.items():
            yield f"{name:22} one read      {shown(times)}"
        for name, run in ways.items():
            times = [seconds(lambda run=run: run(MANY)) for _ in range(3)]
            yield f"{name:22} {ROWS:,} rows {min(times):6.2f} s"


def tasks(port: int) -> str:
    import ray

    ray.init(log_to_driver=False, include_dashboard=False)

    @ray.remote
    def read() -> int:
        with rayft.connect(f"bolt://127.0.0.1:{port}") as db:
            return len(db.query(ONE, id=1, read=True).all())

    ray.get([read.remote() for _ in range(TASKS)])  # Ray starts its workers, which import rayft
    passed = seconds(lambda: ray.get([read.remote() for _ in range(TASKS)]))
    return f"{TASKS} tasks with a handle each: {passed:.2f} s"


if __name__ == "__main__":
    for line in compare(int(sys.argv[1])):
        print(line, flush=True)
    print(tasks(int(sys.argv[1])))
