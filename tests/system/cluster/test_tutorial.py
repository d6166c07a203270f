"""docs/tutorial.md works as it is written, and prints what it shows."""

import sys
from pathlib import Path

import pytest
from running import SERVERS, Servers, new_place

from tests.project.manual.examples import examples

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]


@pytest.mark.timeout(900)  # each step starts a program
def test_the_tutorial() -> None:
    with new_place() as place:
        servers = Servers(place)
        ports = {7686 + server: servers.first_port + server - 1 for server in SERVERS}
        steps = [each for each in examples("tutorial.md", ports) if each.kind != "skip"]
        (middle,) = (number for number, step in enumerate(steps) if step.kind == "start")
        for step in steps[:middle]:
            step.run(place, "./network")

        start = steps[middle]
        command = f"exec {Path(sys.executable).parent}/{start.code.strip()}"
        command = f"cd {place.path} && {command} --port={servers.first_port}"
        database = place.run_program(["bash", "-c", command])
        database.wait_for("^ready: ")
        start.check(database.output)
        servers.wait_until_whole()
        before_the_kill = database.output.count("\n")

        for step in steps[middle + 1 :]:
            step.run(place, servers.address(1))

        database.wait_for(r"server \d leads", after=before_the_kill)
        assert database.stop() == 0, database.output
