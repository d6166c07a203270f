"""What one reader adds to one server: throughput of heavy reads, memory, and the cost of each step.

    python benchmarks/readers.py [--directory DATA] [--seconds 20]

runs one server on the graph of ``mapped_files.py``, first alone and then with a reader. Two clients
send heavy reads in turn, and check the answers. ``--directory`` keeps the loaded graph for the next
run, which then takes about two minutes. Linux only.

Memory is that of all the database's processes, Ray's included, after the reads. A page that
several processes share counts once (``Pss_Anon`` and ``Pss`` of proc_pid_smaps(5)); only the sum of
``RssAnon`` counts it for each of them.
"""

import argparse
import asyncio
import re
import sys
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bolt_client import BoltError, Connection, Statement
from idle import family
from load import machine_facts
from local_cluster import ClusterError, LocalCluster
from mapped_files import DEGREE, NODES, PATIENCE_SECONDS, SCAN, fill, megabytes, retried

HEAVY = (
    SCAN,
    Statement(
        "MATCH (u:User)-[:KNOWS]->()-[:KNOWS]->()-[:KNOWS]->(f) WHERE u.id < 20000 "
        "RETURN count(DISTINCT f)"
    ),
    Statement(
        "MATCH (u:User)-[:KNOWS]->(f) WHERE u.id < 200000 "
        "RETURN f.city AS city, count(*) AS n ORDER BY n DESC, city LIMIT 10"
    ),
)
MEDIUM = Statement("MATCH (u:User)-[:KNOWS]->()-[:KNOWS]->(f) WHERE u.id < 2000 RETURN max(f.id)")
EXPORT = Statement("MATCH (u:User) WHERE u.id < 100000 RETURN u.id, u.name, u.email")
WRITE = Statement("MATCH (u:User {id: $id}) SET u.seen = $id", ("id",))
STORAGE = Statement("SHOW STORAGE INFO")
# The time of each measurement of one step's cost, as a part of ``--seconds``.
STEP_PART = 0.25
SETTLE_SECONDS = 2.0

Figures = dict[str, Any]


@contextmanager
def server_with(readers: int, directory: Path) -> Iterator[LocalCluster]:
    cluster = LocalCluster(servers=1, flags=[f"--readers={readers}"])
    cluster.directory = directory
    with cluster:
        deadline = time.monotonic() + 60
        while storage(cluster)["readers"] < readers:
            if time.monotonic() > deadline:
                raise ClusterError(f"no reader has started; see {directory}/server_1/log")
            time.sleep(0.2)
        yield cluster


def storage(cluster: LocalCluster) -> dict[str, Any]:
    return {item: value for _, item, value in asyncio.run(retried(cluster.addresses[0], STORAGE))}


def load(directory: Path, nodes: int) -> None:
    """Load the graph into a data directory, unless it is there."""
    with server_with(0, directory) as cluster:
        found = storage(cluster)
        sizes = found["vertex_count"], found["edge_count"]
        if not any(sizes):
            asyncio.run(fill(cluster.addresses[0], nodes))
        elif sizes != (nodes, DEGREE * nodes):
            raise ClusterError(f"{directory} has another graph; remove it, or name another one")


async def client(
    address: str, statements: Sequence[Statement], seconds: float, answers: dict[Any, Any]
) -> float:
    """Send whole rounds of the statements for at least the given time; return their rate."""
    connection, began, count = await Connection.connect(address), time.monotonic(), 0
    try:
        for statement in cycle(statements):
            values = (count % NODES,) if statement is WRITE else ()
            rows = await connection.run(statement, values, PATIENCE_SECONDS)
            if answers.setdefault(id(statement), rows) != rows:
                raise ClusterError("a statement has given two different answers")
            count += 1
            if not count % len(statements) and time.monotonic() - began >= seconds:
                break
    finally:
        connection.close()
    return count / (time.monotonic() - began)


def throughput(cluster: LocalCluster, clients: int, *work: Any) -> float:
    async def together() -> float:
        running = (client(cluster.addresses[0], *work) for _ in range(clients))
        return sum(await asyncio.gather(*running))

    return asyncio.run(together())


def memory(cluster: LocalCluster) -> Counter[str]:
    """The sums of the fields of smaps_rollup over all processes of the database, in bytes."""
    sums: Counter[str] = Counter()
    for process in family(cluster.process_id):
        with suppress(OSError):  # it has just ended
            text = Path(f"/proc/{process}/smaps_rollup").read_text()
            sums.update({name: 1024 * int(kib) for name, kib in re.findall(r"(\w+): +(\d+)", text)})
    return sums


def processor_seconds(cluster: LocalCluster) -> Counter[str]:
    """The processor time of the server, the gateway and the reader so far."""
    seconds: Counter[str] = Counter()
    for process, (used, _) in family(cluster.process_id).items():
        with suppress(OSError):
            title = Path(f"/proc/{process}/cmdline").read_text()
            if found := re.match(r"ray::(Server|Gateway|Reader)Actor", title):
                seconds[found[1].lower()] += used  # type: ignore[assignment]
    return seconds


def timed(cluster: LocalCluster, clients: int, *work: Any) -> tuple[float, dict[str, float]]:
    """The statements a second, and how many cores each process has used meanwhile."""
    before, began = processor_seconds(cluster), time.monotonic()
    rate, seconds = throughput(cluster, clients, *work), time.monotonic() - began
    used = processor_seconds(cluster) - before
    return rate, {name: used[name] / seconds for name in sorted(used)}


def step_cost(cluster: LocalCluster, statement: Statement, seconds: float, answers: Any) -> str:
    """The processor time that each process spends on a statement of a single client."""
    throughput(cluster, 1, [statement], 0.0, answers)
    rate, cores = timed(cluster, 1, [statement], seconds, answers)
    return ", ".join(f"{name} {1e3 * used / rate:.2f} ms" for name, used in cores.items())


def measure(readers: int, directory: Path, seconds: float, answers: Any) -> Figures:
    with server_with(readers, directory) as cluster:
        throughput(cluster, 2, HEAVY, seconds / 4, answers)  # verifies blocks, and fills caches
        rate, cores = timed(cluster, 2, HEAVY, seconds, answers)
        figures: Figures = {"heavy reads a second": rate}
        figures["cores in use"] = ", ".join(f"{name} {used:.2f}" for name, used in cores.items())
        time.sleep(SETTLE_SECONDS)
        sums = memory(cluster)
        figures["anonymous memory"] = sums["Pss_Anon"]
        figures["the same, shared pages for each process (RssAnon)"] = sums["Anonymous"]
        figures["proportional set size, with mapped files"] = sums["Pss"]
        steps = {"a medium read": MEDIUM, "100,000 rows": EXPORT, "a small write": WRITE}
        for name, statement in steps.items():
            cost = step_cost(cluster, statement, STEP_PART * seconds, answers)
            figures[f"processor time for {name}"] = cost
        return figures


def row(name: str, alone: Any, beside: Any) -> str:
    if isinstance(alone, str):
        return f"| {name} | {alone} | {beside} | |"
    shown = [megabytes(one) if isinstance(one, int) else f"{one:.2f}" for one in (alone, beside)]
    return f"| {name} | {shown[0]} | {shown[1]} | {beside / alone:.2f} |"


def main() -> int:
    """Run the benchmark; exit status 1 if the database does not start, or answers wrongly."""
    parser = argparse.ArgumentParser(description="One server, without and with a reader.")
    parser.add_argument("--directory", type=Path, help="a data directory to load once, and keep")
    parser.add_argument("--seconds", type=float, default=20.0, help="of the heavy reads (20)")
    parser.add_argument("--load-only", action="store_true", help="measure nothing")
    options = parser.parse_args()
    print(*machine_facts(), f"{NODES:,} nodes, {DEGREE * NODES:,} relationships", sep="\n")
    answers: dict[Any, Any] = {}
    try:
        with TemporaryDirectory(prefix="rayft-") as temporary:
            directory = (options.directory or Path(temporary)).absolute()
            load(directory, NODES)
            if options.load_only:
                return 0
            alone, beside = (measure(n, directory, options.seconds, answers) for n in (0, 1))
    except (ClusterError, BoltError) as error:
        print(error, file=sys.stderr)
        return 1
    print("\n| | a server alone | with a reader | ratio |\n|---|---:|---:|---:|")
    print(*(row(name, alone[name], beside[name]) for name in alone), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
