"""docs/tutorial.md works as it is written, and prints what it shows."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from page_examples import examples
from running import SERVERS, Servers, new_place

pytestmark = [pytest.mark.cluster, pytest.mark.extended]


def test_the_tutorial() -> None:
    with new_place() as place:
        servers = Servers(place)
        ports = {7686 + server: servers.first_port + server - 1 for server in SERVERS}
        start, *steps = (each for each in examples("tutorial.md", ports) if each.kind != "skip")
        assert start.kind == "start"
        command = f"exec {Path(sys.executable).parent}/memgraph_ha --port={servers.first_port}"
        database = place.run_program(["bash", "-c", start.code.replace("memgraph_ha", command)])
        database.wait_for("^ready: ")
        start.check(database.output)
        servers.wait_until_whole()

        for step in steps:
            step.run(place, servers.address(1), place.path / "home" / "rayft-tutorial")

        database.wait_for(r"server \d leads", after=start.expected.count("\n"))  # after the kill
        assert database.stop() == 0, database.output
