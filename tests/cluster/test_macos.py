"""Three servers start and answer where Python lacks what only Linux has (``tests/macos``)."""

from __future__ import annotations

import sys

import pytest
from running import ROOT, SERVERS, Cluster, Place

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


def test_servers_start_and_answer(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests" / "macos"))
    program = "import os, rayft.actors.database.storage.disk as d"
    program += "; print(hasattr(os, 'fdatasync'), d.__file__)"
    assert (
        place.run_program([sys.executable, "-c", program]).wait_for("disk.py").startswith("False")
    )

    cluster = Cluster(place)
    cluster.start()
    with cluster.driver() as driver:
        driver.execute_query("CREATE (:Kept {name: 'Ada'})")
    for server in SERVERS:
        assert cluster.read(server, "MATCH (n:Kept) RETURN n.name") == [["Ada"]]
    cluster.kill(cluster.leader())
    cluster.wait_until_whole()
    cluster.stop()
    place.wait_until_empty()
