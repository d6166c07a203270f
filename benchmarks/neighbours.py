"""The graph of neighbours of a vector index alone: what building and searching it costs.

Run from the repository: ``python benchmarks/neighbours.py [SIZE]``. No cluster, and the vectors of
``retrieval.py``. After each tenth it prints how many vectors are in the graph, the processor time
and memory that they took, recall at 10 against exact search, and the processor time of a search.
Processor time and recall say something on a busy machine, too.
"""

from __future__ import annotations

import os
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1]))

import numpy as np
from retrieval import DIMENSIONS, NEAREST, VECTOR, Data, resident_mb

from rayft.graph.storage.index.neighbours import Space
from rayft.graph.storage.search.nearest import SPARE

PARTS = 10


def recall(space: Space, data: Data, count: int) -> tuple[float, float]:
    """Of the first ``count`` vectors; and the milliseconds of a search."""
    begin = time.process_time()
    found = [space.nearest(query, NEAREST + SPARE).ids for query in data.queries]
    seconds = time.process_time() - begin
    right = 0
    for query, ids in zip(data.queries, found, strict=True):
        expected = np.argpartition(-(data.vectors[:count] @ query), NEAREST)[:NEAREST]
        right += len(np.intersect1d(ids, expected))
    return right / NEAREST / len(found), 1e3 * seconds / len(found)


def main() -> None:
    size = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    data = Data(size, (VECTOR,))
    space = Space(DIMENSIONS, True, {})
    before, seconds, step = resident_mb(os.getpid()), 0.0, size // PARTS
    print("| vectors | processor, s | memory, MB | recall at 10 | a search, ms |")
    print("|---:|---:|---:|---:|---:|")
    for start in range(0, step * PARTS, step):
        count, begin = start + step, time.process_time()
        space.add(data.vectors[start:count], np.arange(start, count))
        space.settled.wait()
        seconds += time.process_time() - begin
        memory = resident_mb(os.getpid()) - before
        right, each = recall(space, data, count)
        row = f"| {count:,} | {seconds:,.0f} | {memory:,.0f} | {right:.3f} | {each:.2f} |"
        print(row, flush=True)


if __name__ == "__main__":
    main()
