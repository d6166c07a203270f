"""A ``rayft start`` that fails has changed nothing on its host."""

import json
import os
import sys
from pathlib import Path

import pytest
from running import Command, Place, free_ports, write_configuration

from rayft.cli.deployment.last_start import save_start

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

CRONTAB = """#!/bin/sh
if [ "$1" = -l ]; then cat ~/crontab; else cat > ~/crontab; fi
"""


class Host:
    """A place with a crontab of its own, and the files for a cluster of one server."""

    def __init__(self, place: Place) -> None:
        self.place = place
        self.home = place.path / "home"
        (self.home / "bin").mkdir()
        (self.home / "bin/crontab").write_text(CRONTAB)
        (self.home / "bin/crontab").chmod(0o700)
        self.flags = [*write_configuration(place), f"--port={free_ports(1)}", "--server_id=1"]
        members = [[1, "127.0.0.1", free_ports(3)]]
        (place.path / "coordination.json").write_text(json.dumps(members))

    def rayft(self, *words: str, **variables: str) -> Command:
        variables["PATH"] = f"{self.home}/bin:{os.environ['PATH']}"
        settings = [f"{name}={value}" for name, value in variables.items()]
        return self.place.run_program(["env", *settings, sys.executable, "-m", "rayft", *words])

    def start(self, directory: Path, **variables: str) -> Command:
        named = f"--durability_directory={directory}"
        return self.rayft("start", "--at-boot", *self.flags, named, **variables)

    def records(self) -> dict[str, object]:
        """All that says what this host starts later."""
        files = [*self.home.glob("crontab"), *self.place.path.glob("*/*.sh")]
        link = self.home / ".rayft_last_start"
        return {"link": link.resolve()} | {str(file): file.read_text() for file in files}


def test_another_directory_is_refused_on_a_running_host(place: Place) -> None:
    host = Host(place)
    other = place.path / "other"
    started = host.start(place.data)
    assert started.wait(240) == 0, started.output
    assert f"{place.data}/at_boot.sh" in (host.home / "crontab").read_text()
    before = host.records()

    refused = host.start(other)
    assert refused.wait(120) == 1, refused.output
    assert host.records() == before
    assert not other.exists()
    assert f"Server 1 runs on this host with the directory {place.data}" in refused.output

    stopped = host.rayft("stop")
    assert stopped.wait(120) == 0, stopped.output
    assert "server 1 has stopped" in stopped.output


def test_a_failed_start_is_taken_back_unless_it_is_the_one_at_boot(place: Place) -> None:
    host = Host(place)
    other = place.path / "other"
    no_token = {"RAY_AUTH_TOKEN_PATH": str(place.path / "missing")}  # fails before Ray starts
    script = place.data / "at_boot.sh"
    save_start(script, ["--at-boot", *host.flags, f"--durability_directory={place.data}"])
    (host.home / "crontab").write_text(f"@reboot sh {script} # memgraph_ha start --at-boot\n")
    before = host.records()

    failed = host.start(other, **no_token)
    assert failed.wait(120) == 1, failed.output
    assert "missing cannot be read" in failed.output
    assert host.records() == before
    assert not other.exists()
    place.wait_until_empty()

    # The start at boot goes on trying, because the cause may be gone a moment later.
    assert host.start(place.data, **no_token).wait(120) == 1
    assert any(" keep " in command for command in place.processes().values())
