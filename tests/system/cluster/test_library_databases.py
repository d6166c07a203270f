"""Libraries that create databases: cognee, and LightRAG also on the data that a release has kept.

They run as in ``test_libraries.py``. cognee wants an older driver than the other libraries, so it
has an environment of its own, in the folder ``cognee`` of theirs.
"""

import os
import subprocess
from pathlib import Path

import pytest
from installed import (
    Installed,
    build_wheel,
    copy_of_checkout,
    install_release,
    pip_install,
)
from neo4j.exceptions import ClientError
from running import Cluster, Place, eventually
from test_libraries import LIBRARIES, PROGRAMS, PYTHON

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(1200)]

COGNEE = str(Path(LIBRARIES, "cognee", "bin", "python"))
OWN = "chunk-entity-relation"  # the database that LightRAG would like to have


def require(python: str, package: str) -> None:
    found = f"import importlib.util, sys; sys.exit(not importlib.util.find_spec({package!r}))"
    if not Path(python).exists() or subprocess.run([python, "-c", found]).returncode:
        pytest.skip(f"{package} is not installed: see make slow")


def run(python: str, program: str, cluster: Cluster, folder: Path, *more: str, **env: str) -> str:
    """Run a program of ``libraries/`` with its files in ``folder``; return its last line."""
    folder.mkdir(exist_ok=True)
    ended = subprocess.run(
        [python, str(PROGRAMS / program), f"neo4j://{cluster.address(1)}", str(folder), *more],
        cwd=folder,
        env={**os.environ, "HOME": str(folder), **env},
        capture_output=True,
        text=True,
        timeout=600,
    )
    assert ended.returncode == 0, ended.stdout[-5000:] + ended.stderr[-5000:]
    return ended.stdout.strip().rpartition("\n")[2]


def test_cognee_and_lightrag_get_databases_of_their_own(place: Place, tmp_path: Path) -> None:
    require(COGNEE, "cognee")
    require(PYTHON, "lightrag")
    cluster = Cluster(place, "--edition=enterprise")
    cluster.start()
    assert run(PYTHON, "with_lightrag.py", cluster, tmp_path / "lightrag", "insert") == OWN
    run(COGNEE, "with_cognee.py", cluster, tmp_path / "cognee")
    assert cluster.read(1, "MATCH (n) RETURN count(n)") == [[0]]
    cluster.stop()


def test_lightrag_finds_its_data_after_an_upgrade(tmp_path: Path) -> None:
    require(PYTHON, "lightrag")
    with Installed(install_release("f5bc10c", tmp_path)) as place:
        cluster = Cluster(place)

        def lightrag(job: str, **env: str) -> str:
            return run(PYTHON, "with_lightrag.py", cluster, tmp_path / "lightrag", job, **env)

        cluster.start()
        assert lightrag("insert") == "None"
        cluster.stop()
        pip_install(place.python, build_wheel(copy_of_checkout(tmp_path / "source")))
        cluster.start()
        with cluster.driver() as driver:
            options = "SHOW DATABASE neo4j YIELD options"
            eventually(lambda: driver.execute_query(options).records[0][0], "the upgrade is done")
            assert lightrag("find") == "None"
            with pytest.raises(ClientError, match="USE system CREATE DATABASE `sales`"):
                driver.execute_query("CREATE DATABASE sales")
            driver.execute_query("USE system CREATE DATABASE `sales`")
            assert lightrag("find") == "None"
            # The operator follows the message's advice.
            driver.execute_query("ALTER DATABASE neo4j REMOVE OPTION fallback")
            driver.execute_query("CREATE DATABASE staff")
            assert lightrag("find", NEO4J_DATABASE="neo4j") == "neo4j"
        cluster.stop()
