"""``rayft status`` names a server of one machine that was restored, and prints its remedy."""

import json
import shlex
import shutil
import sys

import pytest

from tests.system.cluster.running import Cluster, eventually, free_ports, new_place

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),  # the servers start three times
]

PATIENCE_SECONDS = 240


def test_status_names_a_restored_follower_and_the_command_that_replaces_it():
    with new_place() as place:
        port = free_ports(4)
        cluster = Cluster(place, f"--port={port}")
        cluster.first_port = port
        directory = place.data / "server_3"

        def rayft(*words):
            command = place.run_program(
                [sys.executable, "-m", "rayft", *words, f"--address={cluster.address(1)}"]
            )
            return command.wait(PATIENCE_SECONDS), command.output

        def status():
            return json.loads(rayft("status", "--json")[1].splitlines()[-1])

        def create_node():
            with cluster.driver() as driver, driver.session() as session:
                return session.run("CREATE () WITH 1 AS one MATCH (n) RETURN count(n)").value()

        cluster.start()
        cluster.stop()
        shutil.copytree(directory, place.path / "snapshot")
        cluster.start()
        create_node()
        cluster.stop()
        shutil.rmtree(directory)
        shutil.copytree(place.path / "snapshot", directory)
        cluster.command = place.run(f"--port={port}")
        cluster.command.wait_for(r"^ready: ")

        def has_advice():
            found = status()
            states = [one["state"] for one in found["members"]]
            return states == ["running", "running", "rolled_back"] and found["next_step"]

        (command,) = eventually(has_advice, "status names the cause", PATIENCE_SECONDS)["commands"]
        assert "was restored from an older snapshot" in rayft("status")[1]
        assert rayft(*shlex.split(command["line"])[1:])[0] == 0
        eventually(lambda: status()["well"], "all is well", PATIENCE_SECONDS)
        assert create_node() == [2]
        cluster.stop()
