"""Vectors and texts on three servers: each finds what exact search finds, whatever was killed."""

import runpy
import sys
from typing import Any

import neo4j
import numpy as np
import pytest
from neo4j.exceptions import DriverError, Neo4jError
from running import ROOT, SERVERS, Cluster, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

# More than are searched one by one (``GRAPH_ROWS_MIN``).
ROWS, BATCH, DIMENSIONS, QUERIES = 9_000, 1_500, 16, 10
WRITE = (
    "UNWIND $rows AS row MERGE (d:Document {id: row.id}) SET d.text = row.text WITH d, row "
    "CALL db.create.setNodeVectorProperty(d, 'embedding', row.vector)"
)
NEAR = (
    "CALL db.index.vector.queryNodes('embeddings', 10, $vector) YIELD node, score "
    "RETURN node.id, score"
)
FOUND = "CALL db.index.fulltext.queryNodes('texts', $text) YIELD node RETURN node.id AS id"


def made() -> np.ndarray[Any, Any]:
    rng = np.random.default_rng(5)
    centres = rng.normal(size=(50, DIMENSIONS))
    vectors = centres[rng.integers(0, 50, ROWS)] + 0.5 * rng.normal(size=(ROWS, DIMENSIONS))
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def write(driver: neo4j.Driver, rows: list[dict[str, Any]]) -> bool:
    try:
        driver.execute_query(WRITE, rows=rows)
    except DriverError, Neo4jError:  # it may be done, or not
        return False
    return True


def read(session: neo4j.Session, query: str, /, **parameters: Any) -> list[list[Any]]:
    """Again if a majority is away for a moment, as programs do it."""
    return session.execute_read(lambda transaction: transaction.run(query, parameters).values())


def check(cluster: Cluster, vectors: np.ndarray[Any, Any]) -> None:
    for server in SERVERS:
        with cluster.driver(server) as driver, driver.session() as session:
            right = 0
            for query in vectors[:: ROWS // QUERIES]:
                expected = np.argsort(-(vectors @ query), kind="stable")[:10].tolist()
                rows = read(session, NEAR, vector=query.tolist())
                right += len({row[0] for row in rows} & set(expected))
                assert rows[0][0] == expected[0] and rows[0][1] > 0.9999
            assert right >= 0.95 * 10 * QUERIES, f"server {server}"
            assert read(session, FOUND, text='"number 4321"') == [[4321]]


def test_the_benchmark_in_small(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    peer = f"--peer=Rayft=bolt://{cluster.address(1)}"
    monkeypatch.setattr(
        sys, "argv", ["retrieval.py", peer, "--size=300", "--seconds=0.2", "--rounds=1"]
    )
    program = str(ROOT / "benchmarks" / "retrieval.py")
    main = runpy.run_path(program, run_name="retrieval")["main"]
    main.__globals__.update(MORE=100, QUERIES=5)
    assert main() == 0
    assert "| recall at 10 | 1.000 |" in capsys.readouterr().out
    with cluster.driver(1, "neo4j") as driver:
        for text in ("DROP INDEX embeddings", "DROP INDEX texts", "MATCH (d:Document) DELETE d"):
            driver.execute_query(text)


@pytest.mark.timeout(900)
def test_each_server_finds_what_exact_search_finds(cluster: Cluster) -> None:
    vectors = made()
    with cluster.driver(1, "neo4j") as driver:
        for statement in (
            "CREATE CONSTRAINT FOR (d:Document) REQUIRE d.id IS UNIQUE",
            "CREATE VECTOR INDEX embeddings FOR (d:Document) ON (d.embedding)",
            "CREATE FULLTEXT INDEX texts FOR (d:Document) ON EACH [d.text]",
        ):
            driver.execute_query(statement)
        for start in range(0, ROWS, BATCH):
            rows = [
                {"id": id, "text": f"number {id}", "vector": vectors[id].tolist()}
                for id in range(start, start + BATCH)
            ]
            if start == ROWS // 2:
                cluster.kill(cluster.leader())
            eventually(lambda rows=rows: write(driver, rows), "a batch is written")
    check(cluster, vectors)
    cluster.stop()
    cluster.start()
    check(cluster, vectors)
