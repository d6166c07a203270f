"""Recall and processor time of ``SEARCH ... AMONG MATCHES``, by the share of nodes that match.

Run ``python benchmarks/filtered_search.py [SIZE]``. It needs no cluster. Vectors lie around
centres, as those of texts do, or have no clusters, which is the hard case for any index. The
matches are a random share of the nodes, or the share that lies farthest in one direction.
"""

import sys
import time

import numpy as np
from retrieval import DIMENSIONS, NEAREST, SPREAD, Matrix

import rayft

CENTRES, QUERIES, BATCH = 300, 30, 1_000
SHARES = (0.001, 0.01, 0.1, 0.25, 0.5)
WRITE = (
    "UNWIND $rows AS row CREATE (d:Document {id: row[0], random: row[0], aside: row[1]})"
    " WITH d, row CALL db.create.setNodeVectorProperty(d, 'embedding', row[2])"
)
BUILT = "SHOW VECTOR INDEXES YIELD populationPercent"


def measure(name: str, vectors: Matrix, queries: Matrix) -> None:
    """Print a row for each way to choose the matches."""
    places = {"random": np.arange(len(vectors)), "aside": vectors[:, 0].argsort().argsort()}
    with rayft.open() as db:
        for ids in np.split(places["random"], range(BATCH, len(vectors), BATCH)):
            rows = [[int(i), int(places["aside"][i]), vectors[i].tolist()] for i in ids]
            db.query(WRITE, rows=rows).all()
        db.query("CREATE VECTOR INDEX embeddings FOR (d:Document) ON d.embedding").all()
        while db.query(BUILT).all()[0][0] < 100:
            time.sleep(0.5)
        for key, place in places.items():
            search = (
                f"MATCH (d:Document) WHERE d.{key} < $count SEARCH d AMONG MATCHES"
                f" (VECTOR INDEX embeddings FOR $vector LIMIT {NEAREST}) RETURN d.id"
            )
            cells = []
            for share in SHARES:
                ids = np.flatnonzero(place < share * len(vectors))
                best = ids[np.einsum("ij,kj->ik", queries, vectors[ids]).argsort()[:, -NEAREST:]]
                begin = time.process_time()
                found = [db.query(search, count=len(ids), vector=q.tolist()).all() for q in queries]
                spent_ms = 1e3 * (time.process_time() - begin) / len(queries)
                pairs = zip(best, found, strict=True)
                recall = np.mean([np.isin(one, [row[0] for row in rows]) for one, rows in pairs])
                cells.append(f"{recall:.3f}, {spent_ms:.0f} ms")
            print(f"| {name}, {key} | {' | '.join(cells)} |", flush=True)


def main() -> None:
    size = int(sys.argv[1]) if len(sys.argv) > 1 else 25_000
    rng = np.random.default_rng(1)
    noise = rng.standard_normal((size + QUERIES, DIMENSIONS), np.float32)
    centres = rng.choice(rng.standard_normal((CENTRES, DIMENSIONS), np.float32), len(noise))
    print(f"| vectors, matches | {' | '.join(f'{share:.1%}' for share in SHARES)} |")
    print(f"|---|{'---:|' * len(SHARES)}")
    for name, drawn in (("no clusters", noise), ("clusters", centres + SPREAD * noise)):
        vectors = drawn / np.linalg.norm(drawn, axis=1, keepdims=True)
        measure(name, vectors[:size], vectors[size:])


if __name__ == "__main__":
    main()
