"""Libraries for language models and GraphQL do their main jobs, without a line made for Rayft.

Each program in ``libraries/`` runs by itself, in an environment that has its library: ``LIBRARIES``
names its directory, with packages for Python, Node and Java. ``make slow`` makes one. Models are
small fakes.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from running import Cluster, new_place

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

PROGRAMS = Path(__file__).parent / "libraries"
LIBRARIES = os.environ.get("LIBRARIES", "")
PYTHON = str(Path(LIBRARIES, "bin", "python")) if LIBRARIES else sys.executable


@pytest.fixture(
    scope="module", params=[("community", "5.26.0"), ("enterprise", "2026.08.0")], ids="-".join
)
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three servers that name an edition and a version, by which libraries choose statements."""
    with new_place() as place:
        edition, version = request.param
        running = Cluster(place, f"--edition={edition}", f"--neo4j_version={version}")
        running.start()
        yield running
        running.stop()


def runner(program: str, package: str) -> list[str] | None:
    """The command that runs a program with its library; None if either is not installed."""
    if program.endswith(".js"):
        node = shutil.which("node")
        found = node and Path(LIBRARIES, "node_modules", package).exists()
        return [node] if found else None
    if program.endswith(".java"):
        java = shutil.which("java")
        found = java and LIBRARIES and any(Path(LIBRARIES, "java").glob(f"{package}-*.jar"))
        return [java, "-cp", str(Path(LIBRARIES, "java", "*"))] if found else None
    imported = subprocess.run([PYTHON, "-c", f"import {package}"], capture_output=True)
    return None if imported.returncode else [PYTHON]


@pytest.mark.parametrize(
    ("program", "package"),
    [
        ("with_langchain.py", "langchain_neo4j"),
        ("with_graphrag.py", "neo4j_graphrag"),
        ("with_llama_index.py", "llama_index.graph_stores.neo4j"),
        ("with_graphiti.py", "graphiti_core"),
        ("with_memgraph.py", "langchain_memgraph"),
        ("with_graphql.js", "@neo4j/graphql"),
        ("WithSpringAi.java", "spring-ai-neo4j-store"),
    ],
)
def test_library(cluster: Cluster, program: str, package: str) -> None:
    command = runner(program, package)
    if command is None:
        pytest.skip(f"{package} is not installed: see make slow")
    with cluster.driver() as driver:
        driver.execute_query("MATCH (n) DETACH DELETE n")
        for what, several in (("CONSTRAINT", "CONSTRAINTS"), ("INDEX", "INDEXES")):
            shown = driver.execute_query(f"SHOW {several} YIELD name, type WHERE type <> 'LOOKUP'")
            for name, *_ in shown.records:
                driver.execute_query(f"DROP {what} `{name}` IF EXISTS")
    command += [str(PROGRAMS / program), f"bolt://{cluster.address(1)}", LIBRARIES]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert ended.returncode == 0, ended.stdout + ended.stderr


@pytest.mark.parametrize("major", [1, 2])
def test_graph_data_science(cluster: Cluster, major: int) -> None:
    """Each version of the client has an environment of its own, within that of the others."""
    python = Path(LIBRARIES, f"graphdatascience-{major}", "bin", "python")
    if not python.exists():
        pytest.skip(f"graphdatascience {major} is not installed: see make slow")
    with cluster.driver() as driver:
        driver.execute_query("MATCH (n) DETACH DELETE n")
    command = [python, PROGRAMS / "with_data_science.py", f"neo4j://{cluster.address(1)}"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert ended.returncode == 0, ended.stdout + ended.stderr
