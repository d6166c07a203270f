"""Many embeddings on three servers with little memory: load, index, restart, failover and move.

    python benchmarks/embeddings.py [--size 1000000] [--dimensions 768] [--memory-mib 1024]

The vectors are drawn: overlapping clusters in 48 directions, with noise. After each event, the same
searches run again. Processor time is that of all servers and gateways, as a mean without the first
search.

The command fails if the load or the index causes an election, or if recall at 10 is below 0.98.
Each server needs 4 bytes of disk for a number, and twice that during the move.
"""

import argparse
import asyncio
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pyarrow as pa
from databases import processes, processor_seconds
from local_cluster import LocalCluster, kill_server, raft_infos, wait_until_healthy

import rayft

BATCH, QUERIES, NEAREST, CLUSTERS, DIRECTIONS = 10_000, 30, 10, 2_000, 48
RECALL_MIN = 0.98
SEARCH = f"CALL db.index.vector.queryNodes('near', {NEAREST}, $vector) YIELD node RETURN node.id"


def drawn(seed: int, count: int, dimensions: int) -> Any:
    shape, rng = np.random.default_rng(0), np.random.default_rng(seed)
    centres = shape.standard_normal((CLUSTERS, DIRECTIONS), np.float32)
    points = rng.choice(centres, count) + 0.8 * rng.standard_normal((count, DIRECTIONS), np.float32)
    vectors = points @ shape.standard_normal((DIRECTIONS, dimensions), np.float32)
    vectors += 3 * rng.standard_normal(vectors.shape, np.float32)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def load(db: rayft.Database, size: int, queries: Any) -> Any:
    """Import and index the vectors, and return the ids of those nearest to each query."""
    seconds, cosines, dimensions = 0.0, [], queries.shape[1]
    for first in range(0, size, BATCH):
        vectors = drawn(2 + first, min(BATCH, size - first), dimensions)
        cosines.append(queries @ vectors.T)
        column = pa.FixedSizeListArray.from_arrays(vectors.ravel(), dimensions)
        table = pa.table({"id": first + np.arange(len(vectors)), "vector": column})
        began = time.monotonic()
        db.import_nodes(table, "Chunk", key="id")
        seconds += time.monotonic() - began
    print(f"the load took {seconds:.1f} s", flush=True)
    began = time.monotonic()
    db.query("CREATE VECTOR INDEX near FOR (c:Chunk) ON c.vector")
    while db.query("SHOW VECTOR INDEXES YIELD state").single()[0] == "POPULATING":
        time.sleep(0.5)
    print(f"the index took {time.monotonic() - began:.1f} s", flush=True)
    return [np.argpartition(-row, NEAREST)[:NEAREST].copy() for row in np.hstack(cosines)]


def connected(cluster: LocalCluster, database: str | None = "chunks") -> rayft.Database:
    return rayft.connect(f"neo4j://{cluster.addresses[0]}", database=database)


def search(cluster: LocalCluster, event: str, queries: Any, right: Any) -> float:
    """Print a row of the table, and return the recall."""
    times, costs, hits = [], [], []
    actors = processes(cluster)
    with connected(cluster) as db:
        for query, expected in zip(queries, right, strict=True):
            used = processor_seconds(actors)
            began = time.monotonic()
            found = [row[0] for row in db.query(SEARCH, {"vector": query.tolist()})]
            times.append(1_000 * (time.monotonic() - began))
            costs.append(1_000 * (processor_seconds(actors) - used))
            hits.append(np.isin(expected, found))
    recall = float(np.mean(hits))
    cells = [f"{ms:,.0f}" for ms in (times[0], np.median(times), np.mean(costs[1:]))]
    print(f"| {event} | {' | '.join(cells)} | {recall:.3f} |", flush=True)
    return recall


def term(cluster: LocalCluster) -> int:
    asyncio.run(wait_until_healthy(cluster.addresses))
    return max(info.term for info in asyncio.run(raft_infos(cluster.addresses)) if info)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--size", type=int, default=1_000_000)
    parser.add_argument("--dimensions", type=int, default=768)
    parser.add_argument("--memory-mib", type=int, default=1024)
    given = parser.parse_args()
    queries, flags = drawn(1, QUERIES, given.dimensions), [f"--memory_limit={given.memory_mib}"]
    with TemporaryDirectory(prefix="rayft-") as folder:
        with LocalCluster(keep=True, flags=flags, root=Path(folder)) as cluster:
            with connected(cluster, None) as db:
                db.query("CREATE DATABASE chunks")
            first_term = term(cluster)
            with connected(cluster) as db:
                right = load(db, given.size, queries)
            print("\n| after | first search, ms | median, ms | processor time, ms | recall |")
            print("|---|---:|---:|---:|---:|")
            recalls = [search(cluster, "the index", queries, right)]
            elections = term(cluster) - first_term
        with LocalCluster(keep=True, flags=flags, root=Path(folder)) as cluster:
            recalls.append(search(cluster, "a restart", queries, right))
            kill_server(cluster.directory, asyncio.run(wait_until_healthy(cluster.addresses)))
            asyncio.run(wait_until_healthy(cluster.addresses))
            recalls.append(search(cluster, "a failover", queries, right))
            with connected(cluster, None) as db:
                db.query("CREATE GROUP")
                db.query("ALTER DATABASE chunks SET GROUP 1")
            recalls.append(search(cluster, "a move", queries, right))
    print(f"\n{elections} elections during the load and the index")
    return int(elections > 0 or min(recalls) < RECALL_MIN)


if __name__ == "__main__":
    sys.exit(main())
