"""Vector search in ``rayft.open`` beside LanceDB.

    python benchmarks/vector_search.py [--size 100000] [--without-peer]

Both load and index the drawn vectors of ``embeddings.py``, and search for the ten nearest to each
of 200 others. All times are processor times. The peer needs ``pip install lancedb``.
"""

import argparse
import time
from collections.abc import Callable
from contextlib import closing
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pyarrow as pa
from embeddings import SEARCH, drawn

import rayft

BATCH, DIMENSIONS, QUERIES = 10_000, 768, 200


class Rayft:
    def __init__(self, folder: str) -> None:
        self.db = rayft.open(folder)

    def add(self, rows: pa.Table) -> None:
        self.db.import_nodes(rows, "Chunk", key="id")

    def index(self) -> None:
        self.db.query("CREATE VECTOR INDEX near FOR (c:Chunk) ON c.vector")
        while self.db.query("SHOW VECTOR INDEXES YIELD populationPercent").single()[0] < 100:
            time.sleep(0.2)

    def search(self, vector: Any) -> list[int]:
        return [row[0] for row in self.db.query(SEARCH, {"vector": vector.tolist()})]

    def close(self) -> None:
        self.db.close()


class LanceDB:
    def __init__(self, folder: str) -> None:
        import lancedb

        schema = pa.schema({"id": pa.int64(), "vector": pa.list_(pa.float32(), DIMENSIONS)})
        self.table = lancedb.connect(folder).create_table("chunks", schema=schema)

    def add(self, rows: pa.Table) -> None:
        self.table.add(rows)

    def index(self) -> None:
        partitions = int(len(self.table) ** 0.5)
        self.table.create_index(metric="cosine", index_type="IVF_RQ", num_partitions=partitions)

    def search(self, vector: Any) -> list[int]:
        query = self.table.search(vector).distance_type("cosine").nprobes(30).refine_factor(4)
        return query.select(["id", "_distance"]).limit(10).to_arrow()["id"].to_pylist()

    def close(self) -> None:
        """LanceDB has nothing to close."""


def timed(function: Callable[..., Any], *arguments: Any) -> tuple[float, Any]:
    began = time.process_time()
    result = function(*arguments)
    return time.process_time() - began, result


def measure(db: Rayft | LanceDB, size: int) -> list[float]:
    """Return the figures of one row of the table."""
    queries, cosines, load_seconds = drawn(1, QUERIES, DIMENSIONS), [], 0.0
    for first in range(0, size, BATCH):
        vectors = drawn(2 + first, min(BATCH, size - first), DIMENSIONS)
        cosines.append(np.einsum("qd,vd->qv", queries, vectors))  # BLAS threads would spin on
        column = pa.FixedSizeListArray.from_arrays(vectors.ravel(), DIMENSIONS)
        rows = pa.table({"id": first + np.arange(len(vectors)), "vector": column})
        load_seconds += timed(db.add, rows)[0]
    index_seconds, _ = timed(db.index)
    seconds, found = zip(*(timed(db.search, query) for query in queries), strict=True)
    nearest = np.argpartition(-np.hstack(cosines), 10)[:, :10]
    recall = np.mean([np.isin(*pair) for pair in zip(nearest, found, strict=True)])
    return [load_seconds, index_seconds, 1_000 * seconds[0], 1_000 * np.median(seconds), recall]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--size", type=int, default=100_000)
    parser.add_argument("--without-peer", action="store_true")
    given = parser.parse_args()
    print("| | load, s | index, s | first search, ms | median, ms | recall at 10 |")
    print("|---|---:|---:|---:|---:|---:|")
    for kind in (Rayft,) if given.without_peer else (Rayft, LanceDB):
        with TemporaryDirectory(prefix="rayft-") as folder, closing(kind(folder)) as db:
            cells = [f"{figure:.3g}" for figure in measure(db, given.size)]
            print(f"| {kind.__name__} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
