"""Three servers work where Python lacks what only Linux has (``tests/support/macos``)."""

import sys
from random import Random

import pytest
from running import ROOT, SERVERS, Cluster, Commands, Place, frozen

pytestmark = [pytest.mark.cluster, pytest.mark.slow]


@pytest.fixture(autouse=True)
def imitation(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests/support/macos"))
    (temporary := place.path / ("T" * 32)).mkdir()
    variables = {**place.environment(), "TMPDIR": str(temporary)}
    del variables["RAY_TMPDIR"]
    monkeypatch.setattr(place, "environment", lambda: variables)


def test_each_server_starts_by_a_command_of_its_own(place: Place) -> None:
    commands = Commands(place)
    commands.start_all()
    commands.stop_all()
    place.wait_until_empty()


def test_servers_start_and_answer(place: Place) -> None:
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
    leader = cluster.leader()
    with frozen(cluster.pid(leader % 3 + 1)), cluster.driver(leader) as driver:
        for seed in range(2):
            driver.execute_query("CREATE (:Large {b: $b})", b=Random(seed).randbytes(8 * 2**20))
    cluster.wait_until_whole()
    cluster.kill(cluster.leader())
    cluster.wait_until_whole()
    cluster.stop()
    place.wait_until_empty()
