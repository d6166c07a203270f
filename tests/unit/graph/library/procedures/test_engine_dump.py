"""DUMP DATABASE: what it gives makes the same graph again."""

import math
from uuid import UUID

import numpy as np
import pytest
from neo4j.spatial import WGS84Point
from neo4j.time import Date, DateTime, Duration, Time
from pytz import timezone

from rayft.graph.errors import LimitError
from rayft.graph.values.number_vectors import NumberVector
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

PROPERTIES = {
    "text": "quotes \" ' ` \\ and\n\x00\u2028 😀",
    "empty": "",
    "numbers": [1, -(2**63), 2**63 - 1],
    "floats": [0.1, -0.0, math.inf, -math.inf],
    "mixed": [1, 2.0],
    "none": [],
    "truth": False,
    "bytes": bytes(range(256)),
    "day": Date(1815, 12, 10),
    "clock": Time(12, 30, 1, 5),
    "zoned": timezone("Europe/Berlin").localize(DateTime(2020, 7, 2, 3, 4, 5, 6)),
    "while": Duration(months=14, days=-3, seconds=5, nanoseconds=7),
    "place": WGS84Point((1.5, -2.0, 3.0)),
    "uuid": UUID("9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e"),
    "vector": NumberVector.of([1.5, -2], 4),
    "a b`c": 1,
    "CORP\\u123456 \\u0060": 2,
}
SCHEMA = (
    "CREATE INDEX ON :P",
    "CREATE INDEX FOR (n:P) ON (n.key, n.text)",
    "CREATE TEXT INDEX FOR ()-[r:AT]-() ON (r.text)",
    "CREATE VECTOR INDEX v FOR (n:P) ON n.vector OPTIONS {indexConfig: {`vector.dimensions`: 2}}",
    "CREATE FULLTEXT INDEX f FOR (n:P|Q) ON EACH [n.text, n.empty]",
    "CREATE CONSTRAINT FOR (n:P) REQUIRE n.key IS UNIQUE",
    "CREATE CONSTRAINT FOR ()-[r:AT]-() REQUIRE r.day IS NOT NULL",
    "CREATE CONSTRAINT FOR (n:P) REQUIRE n.day IS :: DATE | STRING",
)
NODES = "MATCH (n) RETURN labels(n) AS l, properties(n) AS p ORDER BY n.key"
ENDS = "MATCH (a)-[r]->(b) RETURN a.key AS a, type(r), properties(r), b.key AS b ORDER BY a, b"


@pytest.mark.not_randomized
def test_the_same_graph_comes_back() -> None:
    graph = Graph(*SCHEMA)
    graph.run("CREATE (:P:`Q ``r` {key: 0})-[r:AT]->(:P {key: 1}) SET r = $p", p=PROPERTIES)
    graph.run("MATCH (n {key: 0}) SET n += $p", p=PROPERTIES)
    graph.run("UNWIND range(2, 1500) AS i CREATE (:P {key: i})-[:`to it`]->({key: -i})")
    again = Graph()
    dump = graph.result("DUMP DATABASE")
    assert dump.fields == ("QUERY",)
    for (statement,) in dump.rows():
        again.run(statement)
    for query in (
        NODES,
        ENDS,
        "SHOW INDEXES YIELD createStatement AS s ORDER BY s",
        "SHOW CONSTRAINTS YIELD createStatement AS s ORDER BY s",
    ):
        assert again.run(query) == graph.run(query)
    found = again.run("MATCH (n {key: 0}) RETURN properties(n)")[0][0]
    assert {key: found[key] for key in PROPERTIES} == PROPERTIES
    assert np.signbit(found["floats"][1])


def test_it_comes_piece_by_piece() -> None:
    graph = Graph("UNWIND range(1, 5000) AS i CREATE (:P {text: 'abc'})")
    chunks = graph.result("DUMP DATABASE").chunks()
    assert [next(chunks)[0], next(chunks)[0]] == [1, 1]
    graph.root = graph.root.fork()  # as writers do
    graph.run("MATCH (n) DETACH DELETE n")
    assert sum(count for count, _ in chunks) > 8


def test_what_no_statement_holds() -> None:
    graph = Graph()
    graph.run("CREATE ({x: $x})", x="x" * 900_000)
    with pytest.raises(LimitError, match="too many for a Cypher statement"):
        graph.run("DUMP DATABASE")


def test_a_graph_may_have_the_scripts_own_label_and_key() -> None:
    graph = Graph(
        "CREATE (a:RayftExport {key: 1, rayftExportId: 1, rayftExportId_: 'a'})"
        "-[:R {rayftExportId: 5}]->(b:RayftExport_ {key: 2, rayftExportId: 0}),"
        " (b)-[:R]->({key: 3, rayftExportId__: true})"
    )
    copy = Graph(*graph.column("DUMP DATABASE"))
    for query in (NODES, ENDS):
        assert copy.run(query) == graph.run(query)
