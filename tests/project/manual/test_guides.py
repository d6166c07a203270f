"""All code of each guide runs and prints what the guide shows.

The guides share one cluster. A database in this process stands in for a second one at port 7690.
"""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import rayft
from tests.project.manual.examples import examples
from tests.project.manual.reader import ELSEWHERE, WAYS, Reader
from tests.support import sql_servers
from tests.system.cluster.running import ROOT, Cluster, free_ports, new_place

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

FOLDER = ROOT / "docs" / "guides"
# Last, since an erasure would wait for the first one's archive, and the others change servers.
LAST = ["backup.md", "groups.md", "membership.md"]
GUIDES = [*sorted(one.name for one in FOLDER.glob("*.md") if one.name not in LAST), *LAST]
STARTING = [name for name in GUIDES if "example:start" in (FOLDER / name).read_text("utf-8")]

NEO4J_GRAPH = """
CREATE CONSTRAINT person_name FOR (p:Person) REQUIRE p.name IS UNIQUE;
CREATE FULLTEXT INDEX plots FOR (f:Film) ON EACH [f.plot];
CREATE (:Person {name: "O'Neil", born: date('1815-12-10'), home: point({x: 1.5, y: 2})})
    -[:SAW {at: datetime('2024-10-27T02:30+01:00[Europe/Berlin]')}]->
    (:Film {plot: 'Sand;\\nand spice', embedding: [0.1, 0.2]});
"""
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
WHOLE_GRAPH = "MATCH (a)-[r]->(b) RETURN [n IN [a, b] | [labels(n), properties(n)]], properties(r)"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_place() as place:
        port = free_ports(4)  # a guide adds a server
        running = Cluster(place, f"--port={port}")
        running.first_port = port
        running.start()
        yield running
        running.stop()


@pytest.mark.parametrize(
    ("name", "starts_servers"),
    [pytest.param(name, True, marks=pytest.mark.slow) for name in STARTING]
    + [(name, False) for name in GUIDES],
)
def test_a_guide_works(
    cluster: Cluster, name: str, starts_servers: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder := cluster.place.path / f"{name}-{starts_servers}").mkdir()
    monkeypatch.chdir(folder)
    for variable in [one for one in os.environ if one.startswith(("NEO4J_", "PYTEST_"))]:
        monkeypatch.delenv(variable)
    monkeypatch.setenv("RAYFT_ADDRESS", cluster.address(1))
    monkeypatch.setenv("RAYFT_SOURCE_PASSWORD", "secret")
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    with ExitStack() as stack:
        reader = Reader(cluster, stack, starts_servers=starts_servers)
        second = stack.enter_context(rayft.open())
        reader.empty_the_cluster()
        _prepare(name, reader)
        ports = {7687 + number: cluster.first_port + number for number in range(3)}
        ports |= {7690: int(second.serve().rpartition(":")[2]), 7004: free_ports(1)}
        if name == "schema.md":
            ports[5432] = _start_postgresql(stack, monkeypatch)
        elif name == "permissions.md":
            pytest.importorskip("fastapi")
            ports[7080] = free_ports(1)
        for example in examples(f"guides/{name}", ports):
            if (name, example.kind) not in ELSEWHERE:
                WAYS[example.kind](reader, example)
        _check(name, reader.db, second)


def _start_postgresql(stack: ExitStack, monkeypatch: pytest.MonkeyPatch) -> int:
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    monkeypatch.delenv("RAYFT_SOURCE_PASSWORD")
    monkeypatch.setenv("PGPASSWORD", sql_servers.PASSWORD)
    return urlsplit(stack.enter_context(sql_servers.postgresql())).port


def _prepare(name: str, reader: Reader) -> None:
    """Give the reader what a guide expects from elsewhere."""
    if name in ("from-neo4j.md", "standby.md"):
        reader.db.run_script(NEO4J_GRAPH)
    elif name == "from-memgraph.md":
        Path("graph.cypherl").write_text(MEMGRAPH_DUMP)
    elif name == "from-kuzu.md":
        shutil.copytree(ROOT / "tests/unit/transfer/kuzu/kuzu_exports/kuzu", "exported")
        with rayft.open("graph") as db:  # the sample has a MAP
            db.query("ALTER DATABASE neo4j SET OPTION nestedProperties true")
    elif name == "single-sign-on.md":
        Path("administrator").write_text("ada:her password")
    elif name in ("operating.md", "slow-queries.md"):
        Path("rayft_data").symlink_to(reader.cluster.place.data)
        with pytest.raises(rayft.QueryError):  # for the query log
            reader.db.query("UNWIND [0] AS zero RETURN 1 / zero")


def _check(name: str, db: rayft.Database, second: rayft.Database) -> None:
    """Look at the outcome, where a guide does not print it."""
    if name in ("from-neo4j.md", "standby.md"):
        assert second.query(WHOLE_GRAPH).data() == db.query(WHOLE_GRAPH).data() != []
        assert second.query("SHOW CONSTRAINTS YIELD name").single()[0] == "person_name"
    elif name == "from-memgraph.md":
        query = "MATCH (a)-[:KNOWS]->(b) RETURN labels(a), a.born.year, properties(b)"
        assert list(second.query(query).single()) == [["User"], 1815, {"name": "Charles"}]
    elif name == "import-export.md":
        assert db.query("MATCH ()-[r]->() RETURN count(r)").single()[0] == 3
    elif name == "permissions.md":  # Eve's transaction was rolled back
        assert db.query("MATCH (u:User) RETURN count(u)").single()[0] == 2
    elif name == "membership.md":
        assert {row["id"] for row in db.servers() if row["role"] != "removed"} == {1, 3, 4}
