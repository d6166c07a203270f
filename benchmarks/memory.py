"""Memory of a large graph: a million nodes with two integers each, ten million relationships.

``python benchmarks/memory.py`` loads it through the engine in batches, as a client would, asks
queries, writes a snapshot and reads it back in a second process. ``--nodes`` and ``--degree`` take
other sizes. Needs about 3 GB; takes some minutes.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parent), str(HERE)]

import numpy as np  # noqa: E402
from engine import Database  # noqa: E402

from rayft.graph.storage.snapshot import read_snapshot, write_snapshot  # noqa: E402

_BATCH = 100_000
_NODES = "UNWIND $rows AS r CREATE (:User {id: r.id, age: r.age})"
_FRIENDS = (
    "UNWIND $rows AS r MATCH (a:User {id: r.a}), (b:User {id: r.b}) CREATE (a)-[:Friend]->(b)"
)
_QUERIES = (
    "MATCH (s:User {id: 7})-->()-->(n) RETURN count(DISTINCT n)",
    "MATCH (n:User) RETURN avg(n.age)",
    "MATCH (n:User) WHERE n.age >= 18 RETURN n.age, count(*)",
    "MATCH (s:User {id: 7})-[*1..4]->(n) RETURN count(DISTINCT n)",
    "MATCH (a:User)-[:Friend]->(b:User) WHERE a.age = b.age RETURN count(*)",
)


def resident_mb(peak: bool = False) -> float:
    """Memory of this process in MB (10^6 bytes), now or at its highest."""
    field = "VmHWM:" if peak else "VmRSS:"
    lines = Path("/proc/self/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) * 1024 / 1e6


def timed(name: str, action: Callable[[], Any]) -> Any:
    """Runs it and prints its time and the memory afterwards."""
    begin = time.perf_counter()
    result = action()
    seconds = time.perf_counter() - begin
    print(f"| {name} | {seconds:,.2f} s | {resident_mb():,.0f} MB |", flush=True)
    return result


def load(database: Database, nodes: int, degree: int) -> None:
    random = np.random.default_rng(1)

    def create_nodes() -> None:
        for start in range(0, nodes, _BATCH):
            ages = random.integers(0, 90, _BATCH).tolist()
            stop = min(start + _BATCH, nodes)
            rows = [{"id": i, "age": age} for i, age in zip(range(start, stop), ages, strict=False)]
            database.run(_NODES, {"rows": rows})

    def create_relationships() -> None:
        for _ in range(0, nodes * degree, _BATCH):
            ends = random.integers(0, nodes, (2, _BATCH)).tolist()
            rows = [{"a": a, "b": b} for a, b in zip(*ends, strict=True)]
            database.run(_FRIENDS, {"rows": rows})

    database.run("CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE", {})
    timed(f"{nodes:,} nodes created", create_nodes)
    timed(f"{nodes * degree:,} relationships created", create_relationships)


def query(database: Database) -> None:
    for text in _QUERIES:
        timed(f"`{text}`", lambda text=text: database.run(text, {}))


def write(database: Database, path: Path) -> None:
    with path.open("wb") as file:
        for piece in write_snapshot(database.root):
            file.write(piece)


def read(path: Path) -> None:
    """The second process: a server that starts from a snapshot."""
    database = Database()

    def restore() -> None:
        with path.open("rb") as file:
            database.root = read_snapshot(iter(lambda: file.read(1 << 20), b""))

    timed("snapshot read by a new process", restore)
    query(database)
    print(f"| highest | | {resident_mb(peak=True):,.0f} MB |")


def first(nodes: int, degree: int, path: Path) -> None:
    """The first process; its memory is free for the second one when this returns."""
    database = Database()
    load(database, nodes, degree)
    query(database)
    timed("snapshot written", lambda: write(database, path))
    print(f"| highest | | {resident_mb(peak=True):,.0f} MB |")
    print(f"| size of the snapshot | | {path.stat().st_size / 1e6:,.0f} MB |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--degree", type=int, default=10)
    parser.add_argument("--read", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.read:
        read(options.read)
        return
    print("| step | time | resident memory |\n|---|---:|---:|")
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory) / "snapshot"
        first(options.nodes, options.degree, path)
        subprocess.run([sys.executable, __file__, "--read", str(path)], check=True)


if __name__ == "__main__":
    main()
