"""Rayft on a Ray without any patch, as on a version of Ray that it does not know."""

import json

import pytest
from running import Cluster, Commands, Place, Servers, new_place

pytestmark = [pytest.mark.slow, pytest.mark.cluster]


@pytest.fixture(autouse=True)
def without_patches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAYFT_PATCH_RAY", "0")


def check(place: Place, servers: Servers) -> None:
    with servers.driver(scheme="neo4j") as driver:
        driver.execute_query("CREATE (:Person {name: 'Ada'})")
    assert servers.read(1, "MATCH (p:Person) RETURN p.name") == [["Ada"]]
    running = " ".join(place.processes().values())
    assert "ray::DashboardAgent" in running
    assert "quiet_agent" not in running and "worker_forks" not in running


def test_three_servers_of_one_command() -> None:
    with new_place() as place:
        cluster = Cluster(place)
        cluster.start()
        check(place, cluster)
        cluster.stop()
        place.wait_until_empty()


def test_a_host_with_a_node_of_its_own() -> None:
    with new_place() as place:
        commands = Commands(place)
        members = [[1, "127.0.0.1", commands.rpc_port]]
        (place.path / "coordination.json").write_text(json.dumps(members))
        commands.start(1).wait_for("^ready: ")
        check(place, commands)
        commands.stop_all()
