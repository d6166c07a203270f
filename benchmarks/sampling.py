"""The sampler in ``rayft.open``, beside sampling from a SciPy matrix in the caller's process.

    python benchmarks/sampling.py

prints the processor milliseconds of a call, as the median of rounds that take turns. The peer is
vectorized NumPy on the arrays of a CSR matrix. It also draws without replacement, numbers the
nodes, and gives the ids of the relationships. The graph's degrees are skewed.
"""

import argparse
from collections.abc import Callable
from functools import partial
from time import process_time
from typing import Any

import numpy as np
import pyarrow as pa
from scipy import sparse

import rayft

DEGREE, DIMENSIONS, FAN_OUTS, STEPS = 20, 64, [15, 10], 40
WARM_UP_ROUNDS = 5


def scipy_sample(matrix: Any, features: Any, nodes: Any, seed: int) -> tuple[Any, ...]:
    rng, done, hops = np.random.default_rng(seed), 0, []
    positions = np.full(matrix.shape[0], -1)
    positions[nodes] = np.arange(len(nodes))
    for fan_out in FAN_OUTS:
        starts = matrix.indptr[nodes[done:]]
        degrees = matrix.indptr[nodes[done:] + 1] - starts
        places = np.empty((fan_out, len(starts)), np.int64)
        for step in range(fan_out):  # Floyd's algorithm
            top = np.maximum(degrees - fan_out, 0) + step
            drawn = (rng.random(len(top)) * (top + 1)).astype(np.int64)
            places[step] = np.where((places[:step] == drawn).any(axis=0), top, drawn)
        kept = places < degrees
        index, targets = (places + starts)[kept], kept.nonzero()[1] + done
        ends = matrix.indices[index]
        is_met = np.zeros(len(positions), bool)
        is_met[ends] = True
        new, done = np.flatnonzero(is_met & (positions < 0)), len(nodes)
        positions[new] = np.arange(done, done + len(new))
        nodes = np.concatenate((nodes, new))
        hops.append(np.stack((positions[ends], targets, matrix.data[index])))
    return nodes, np.hstack(hops), None if features is None else features[nodes]


def scipy_walks(matrix: Any, nodes: Any, seed: int) -> Any:
    rng, walks = np.random.default_rng(seed), [nodes]
    for _ in range(STEPS):
        starts = matrix.indptr[nodes]
        degrees = matrix.indptr[nodes + 1] - starts
        index = starts + (rng.random(len(nodes)) * degrees).astype(np.int64)
        nodes = np.where(degrees > 0, matrix.indices.take(index, mode="clip"), -1)
        walks.append(nodes)
    return np.column_stack(walks)


def load(db: rayft.Database, count: int) -> None:
    rng = np.random.default_rng(1)
    vectors = pa.array(list(rng.random((count, DIMENSIONS), np.float32)))
    db.import_nodes(pa.table({"id": np.arange(count), "x": vectors}), "Item", key="id")
    a, b = rng.permutation(count)[(count * rng.random((2, DEGREE * count)) ** 2).astype(int)]
    ends = {"start": ("Item", "a"), "end": ("Item", "b")}
    db.import_relationships(pa.table({"a": a, "b": b}), "LINK", append=True, **ends)
    db.query("CREATE (:Other)")  # so that the label does not stand for all nodes
    db.query("MATCH (n:Item) WHERE n.id % 10 > 0 SET n:Most")


def incoming(graph: rayft.Subgraph) -> Any:
    """A row for each target, with the ids of its relationships. Parallel ones stay apart."""
    (sources, targets), count = graph.edge_index, len(graph.node_ids)
    order = targets.argsort()
    starts = targets[order].searchsorted(np.arange(count + 1))
    return sparse.csr_array((graph.relationship_ids[order], sources[order], starts), (count, count))


def compare(
    ours: Callable[..., Any], peer: Callable[..., Any], ids: Any, batch: int, rounds: int
) -> str:
    rng, times = np.random.default_rng(2), []
    for seed in range(WARM_UP_ROUNDS + rounds):
        nodes = rng.choice(len(ids), batch, replace=False)
        begun = process_time()
        ours(ids[nodes], seed=seed)
        between = process_time()
        peer(nodes, seed=seed)
        times.append((between - begun, process_time() - between))
    own, other = 1000 * np.median(times[WARM_UP_ROUNDS:], axis=0)
    return f"Rayft {own:7.2f} ms, SciPy {other:6.2f} ms, {own / max(other, 1e-6):5.1f} times"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--nodes", type=int, default=100_000)
    parser.add_argument("--batch", type=int, nargs="+", default=[1024, 128])
    parser.add_argument("--rounds", type=int, default=30)
    arguments = parser.parse_args()
    with rayft.open() as db:
        load(db, arguments.nodes)
        graph = db.subgraph("Item", "LINK", features="x")
        matrix = incoming(graph)
        plain, full = db.sampler("Item", "LINK"), db.sampler("Item", "LINK", features="x")

        def with_own_features(ids: Any, seed: int) -> Any:
            sample = plain.sample(ids, FAN_OUTS, seed=seed)
            return graph.features["x"][graph.positions(sample.node_ids)]

        cases = {
            "sample": (
                partial(plain.sample, fan_outs=FAN_OUTS),
                partial(scipy_sample, matrix, None),
            ),
            "sample with features": (
                partial(full.sample, fan_outs=FAN_OUTS),
                partial(scipy_sample, matrix, graph.features["x"]),
            ),
            "features read once": (
                with_own_features,
                partial(scipy_sample, matrix, graph.features["x"]),
            ),
            "walks": (
                partial(plain.walks, steps=STEPS, direction="in"),
                partial(scipy_walks, matrix),
            ),
        }
        most = db.subgraph("Most", "LINK")
        within = (
            partial(db.sampler("Most", "LINK").walks, steps=STEPS, direction="in"),
            partial(scipy_walks, incoming(most)),
        )
        for batch in arguments.batch:
            for name, pair in {**cases, "walks within a label": within}.items():
                ids = (most if pair is within else graph).node_ids
                line = compare(*pair, ids, batch, arguments.rounds)
                print(f"{name:21}{batch:6} nodes: {line}", flush=True)


if __name__ == "__main__":
    main()
