"""The cluster, started once for all files of this folder, and emptied for each."""

from collections.abc import Iterator

import pytest
from running import Cluster, started_cluster


@pytest.fixture(scope="package")
def started() -> Iterator[Cluster]:
    with started_cluster() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(started: Cluster) -> Cluster:
    """Three servers with an empty graph."""
    if started.command.process.poll() is not None:  # a test has stopped it, and then failed
        started.place.kill_everything()
        started.start()
    started.wait_until_whole()
    with started.driver(1, "neo4j") as driver, driver.session() as session:
        session.run("MATCH (n) CALL (n) { DETACH DELETE n } IN TRANSACTIONS").consume()
        for kind in ("CONSTRAINT", "INDEX"):
            for name in session.run(f"SHOW {kind} YIELD name").value():
                session.run(f"DROP {kind} `{name}` IF EXISTS").consume()
    return started
