"""From tables to predictions: load, refresh, embed, search within a pattern, train, and store.

    python examples/air_routes.py

The program invents airports in four regions, and learns to tell an airport's region from the
descriptions of the airport and of its neighbours. Kill the leader while it trains: the losses are
the same as without that.

It needs a database (``rayft``, or its address in RAYFT_ADDRESS), in which it creates the database
``air-routes``, and Ray Data: ``pip install 'ray[data]'``. So that it needs no download, an
embedding counts words, and the model is one layer of GraphSAGE in NumPy.
"""

from typing import Any

import numpy as np
import ray

import rayft

WORDS = ["fjord", "snow", "dune", "oasis", "reef", "palm", "peak", "valley"]  # two for each region
AIRPORTS, REGIONS, EPOCHS, WORKERS, FAN_OUTS, LEARNING_RATE = 400, 4, 20, 2, [10], 1.0
ENDS = {"start": ("Airport", "from"), "end": ("Airport", "to")}

INDEX = f"""
CREATE VECTOR INDEX places IF NOT EXISTS FOR (a:Airport) ON (a.embedding)
OPTIONS {{indexConfig: {{`vector.dimensions`: {len(WORDS)}}}}}
"""
SIMILAR_DESTINATIONS = """
MATCH (a:Airport {code: $code})
MATCH (a)-[:ROUTE]->(b:Airport)
SEARCH b AMONG MATCHES (VECTOR INDEX places FOR a.embedding LIMIT 3) SCORE AS score
RETURN DISTINCT b.code, score ORDER BY score DESC
"""
ACCURACY = """
MATCH (a:Airport) WHERE NOT a.training RETURN avg(toInteger(a.predicted = a.region))
"""


def invented_tables() -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """Airports whose descriptions say little, and routes that mostly stay in their region."""
    rng, airports, routes = np.random.default_rng(1), [], []
    for number in range(AIRPORTS):
        code, region = f"A{number}", number % REGIONS
        text = " ".join(rng.choice(WORDS + 2 * WORDS[2 * region : 2 * region + 2], 4))
        is_training = number < AIRPORTS // 2
        airports.append({"code": code, "region": region, "text": text, "training": is_training})
        ends = {*rng.choice(range(region, AIRPORTS, REGIONS), 12), rng.integers(AIRPORTS)}
        routes += [{"from": code, "to": f"A{end}"} for end in sorted(ends - {number})]
    return airports, [routes[place] for place in rng.permutation(len(routes))]


def embed(batch: dict[str, Any]) -> dict[str, Any]:
    counts = [[text.split().count(word) for word in WORDS] for text in batch["text"]]
    return {"code": batch["code"], "embedding": np.array(counts, np.float32)}


def inputs_of(sample: rayft.Subgraph) -> Any:
    """The embedding of each first node, beside the mean of its neighbours' embeddings."""
    embeddings, incoming = sample.features["embedding"], sample.adjacency().T
    means = incoming @ embeddings / np.maximum(incoming.sum(axis=1), 1)[:, None]
    return np.hstack((embeddings, means))[: sample.batch_size]


@ray.remote
def loss_and_gradient(sampler: rayft.Sampler, ids: Any, weights: Any, seed: int) -> tuple[Any, Any]:
    sample = sampler.sample(ids, FAN_OUTS, seed=seed)
    inputs, wanted = inputs_of(sample), np.eye(REGIONS)[sample.features["region"][: len(ids)]]
    shares = np.exp(inputs @ weights)
    shares /= shares.sum(axis=1, keepdims=True)
    return -np.log(shares[wanted == 1]).mean(), inputs.T @ (shares - wanted) / len(ids)


def train(sampler: rayft.Sampler) -> Any:
    known = sampler.database.query("MATCH (a:Airport {training: true}) RETURN id(a) AS id")
    shards = np.array_split(np.sort(known.to_numpy()["id"]), WORKERS)
    weights, shared = np.zeros((2 * len(WORDS), REGIONS)), ray.put(sampler)
    for epoch in range(1, EPOCHS + 1):
        tasks = [
            loss_and_gradient.remote(shared, ids, weights, seed=epoch * WORKERS + number)
            for number, ids in enumerate(shards)
        ]
        losses, gradients = zip(*ray.get(tasks), strict=True)
        weights = weights - LEARNING_RATE * np.mean(gradients, axis=0)
        print(f"epoch {epoch}: loss {np.mean(losses):.6f}", flush=True)
    return weights


def main() -> None:
    airports, routes = invented_tables()
    with rayft.connect() as cluster:
        cluster.query("CREATE DATABASE `air-routes` IF NOT EXISTS")
        db = cluster.use("air-routes")
        db.import_nodes(airports, "Airport", key="code")
        db.import_relationships(routes[:-50], "ROUTE", **ENDS, skip_existing=True)
        print(db.refresh_relationships(routes[30:], "ROUTE", **ENDS))  # the next day's table

        db.query(INDEX)
        texts = db.read("MATCH (a:Airport) RETURN a.code AS code, a.text AS text")
        store = "MATCH (a:Airport {code: row.code}) SET a.embedding = row.embedding"
        db.write(texts.map_batches(embed), store)
        print("most like A0:", *(row[0] for row in db.query(SIMILAR_DESTINATIONS, code="A0")))

        with db.sampler("Airport", "ROUTE", features=["embedding", "region"]) as sampler:
            weights = train(sampler)
            for sample in sampler.batches(sampler.node_ids(), [-1], batch_size=200, seed=0):
                regions = (inputs_of(sample) @ weights).argmax(axis=1)
                pairs = zip(sample.node_ids[: sample.batch_size], regions, strict=True)
                rows = [{"id": node, "region": region} for node, region in pairs]
                db.write(rows, "MATCH (a) WHERE id(a) = row.id SET a.predicted = row.region")
        print(f"right for {db.query(ACCURACY).single()[0]:.0%} of the other airports")


if __name__ == "__main__":
    main()
