"""The examples in pages of the manual work as they are written.

In "Coming from Neo4j", Rayft stands in for Neo4j. To copy directly from a real, empty Neo4j on this
machine instead, set NEO4J_PORT to its Bolt port.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest
from page_examples import examples
from running import Cluster, connect, started_cluster, values

pytestmark = pytest.mark.cluster

NEO4J_GRAPH = (
    "CREATE CONSTRAINT person_name FOR (p:Person) REQUIRE p.name IS UNIQUE",
    "CREATE FULLTEXT INDEX plots FOR (f:Film) ON EACH [f.plot]",
    """CREATE (:Person {name: "O'Neil", born: date('1815-12-10'), home: point({x: 1.5, y: 2})})
       -[:SAW {at: datetime('2024-10-27T02:30+01:00[Europe/Berlin]')}]->
       (:Film {plot: 'Sand;\\nand spice', embedding: [0.1, 0.2]})""",
)
WHOLE_GRAPH = "MATCH (a)-[r]->(b) RETURN [n IN [a, b] | [labels(n), properties(n)]], properties(r)"

# In the form of Memgraph's DUMP DATABASE.
MEMGRAPH_DUMP = """\
CREATE INDEX ON :__mg_vertex__(__mg_id__);
CREATE (:__mg_vertex__:`User` {__mg_id__: 0, `name`: "Ada", `born`: DATE("1815-12-10")});
CREATE (:__mg_vertex__:`User` {__mg_id__: 1, `name`: "Charles"});
MATCH (u:__mg_vertex__), (v:__mg_vertex__) WHERE u.__mg_id__ = 0 AND v.__mg_id__ = 1 \
CREATE (u)-[:`KNOWS`]->(v);
CREATE INDEX ON :`User`(`name`);
CREATE CONSTRAINT ON (u:`User`) ASSERT u.`name` IS UNIQUE;
DROP INDEX ON :__mg_vertex__(__mg_id__);
MATCH (u) REMOVE u:__mg_vertex__, u.__mg_id__;
"""


def empty(session: Any) -> None:
    for statement in ("MATCH (n) DETACH DELETE n", "DROP ALL CONSTRAINTS", "DROP ALL INDEXES"):
        session.run(statement).consume()


@pytest.fixture
def session(cluster: Cluster) -> Iterator[Any]:
    with cluster.driver() as driver, driver.session() as opened:
        empty(opened)
        yield opened


def follow_the_guide_for_neo4j(cluster: Cluster, session: Any, port: int, way: set[str]) -> None:
    """Copy a graph from the database at ``port``, by the blocks of the kinds in ``way``."""
    with connect(f"bolt://127.0.0.1:{port}") as driver, driver.session() as source:
        for statement in NEO4J_GRAPH:
            source.run(statement).consume()
        graph = values(source, WHOLE_GRAPH)

    printed = ""
    for step in examples("guides/from-neo4j.md", {7687: port, 7690: cluster.first_port}):
        if step.kind in {"", *way}:
            printed += step.run(cluster.place, cluster.address(1))
        if step.kind == "export" and port == cluster.first_port:
            empty(session)

    assert graph and values(session, WHOLE_GRAPH) == graph
    for row in (r'"person_name" +\| "UNIQUENESS"', r'"plots" +\| "FULLTEXT" +\| "ONLINE"'):
        assert re.search(row, printed), printed
    assert printed.splitlines()[-1] == "2 nodes"


@pytest.mark.extended
def test_coming_from_neo4j_by_way_of_a_file(cluster: Cluster, session: Any) -> None:
    follow_the_guide_for_neo4j(cluster, session, cluster.first_port, {"export", "import"})


@pytest.mark.slow
def test_coming_from_neo4j_directly(cluster: Cluster, session: Any) -> None:
    with ExitStack() as stack:
        port = os.environ.get("NEO4J_PORT") or stack.enter_context(started_cluster()).first_port
        follow_the_guide_for_neo4j(cluster, session, int(port), {"direct"})


def test_coming_from_memgraph(cluster: Cluster, session: Any) -> None:
    (cluster.place.path / "graph.cypherl").write_text(MEMGRAPH_DUMP)
    for step in examples("guides/from-memgraph.md", {7690: cluster.first_port}):
        if not step.kind:
            step.run(cluster.place, cluster.address(1))

    query = "MATCH (a)-[:KNOWS]->(b) RETURN labels(a), a.born.year, properties(b)"
    assert list(session.run(query).single()) == [["User"], 1815, {"name": "Charles"}]


def test_the_page_on_databases(cluster: Cluster) -> None:
    steps = [step for step in examples("guides/databases.md", {}) if step.language == "cypher"]
    printed = "".join(
        step.run(cluster.place, cluster.address(1)) for step in steps if not step.kind
    )
    for row in (
        r'"sales" +\| "online"',
        r'"read-only" +\| 20971520',
        r'"catalogue" +\| "catalogue-2"',
    ):
        assert re.search(row, printed), printed


def test_the_page_on_changes(cluster: Cluster, session: Any) -> None:
    (program,) = (each for each in examples("guides/changes.md", {}) if each.language == "python")
    try:
        printed = program.run(cluster.place, cluster.address(1))
    finally:
        session.run("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'OFF'").consume()
    assert re.fullmatch(r"c .*'name': 'Ada'.*", printed.strip())


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_page_on_http(cluster: Cluster, session: Any) -> None:
    for step in examples("reference/http.md", {7687: cluster.first_port}):
        step.run(cluster.place, cluster.address(1))
    assert set(session.run("MATCH (p:Person) RETURN p.name").value()) == {"Ada", 1}
