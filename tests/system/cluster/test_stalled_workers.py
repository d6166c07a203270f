"""The command starts, or says why it cannot, when Ray's workers do not come up in time."""

import sys

import pytest
from running import free_ports, new_place

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

# Takes the place of a worker's command. The first $1 workers never register with Ray.
STALLING = """
count=$1; shift
for number in $(seq "$count"); do
  if mkdir "$0.$number" 2>/dev/null; then exec sleep 300; fi
done
exec "$@"
"""
COMMAND = """
import os, sys
os.environ["RAY_worker_register_timeout_seconds"] = "10"
from rayft.actors.base import limits
from rayft.actors.platform import ray_patches

limits.ACTOR_START_SECONDS_MAX = {seconds}
usual, flag = ray_patches.with_quiet_agent, "--python_worker_command="
ray_patches.with_quiet_agent = lambda *arguments, **options: [
    word.replace(flag, flag + "/bin/sh {script} {stalled} ")
    for word in usual(*arguments, **options)
]
from rayft.cli import main
main()
"""


def start(place, stalled, seconds):
    port, script = free_ports(2), place.path / "worker"
    script.write_text(STALLING)
    (place.path / "members.json").write_text(f'[[1, "127.0.0.1", {port + 1}]]')
    program = COMMAND.format(script=script, stalled=stalled, seconds=seconds)
    flags = ["--coordination_config_file=members.json", f"--port={port}"]
    return place.run_program([sys.executable, "-c", program, *flags])


def test_the_first_workers_are_replaced():
    with new_place() as place:
        command = start(place, stalled=2, seconds=200)
        command.wait_for("^ready: ")
        assert (place.path / "worker.2").exists()
        assert command.stop() == 0


@pytest.mark.slow
def test_the_command_gives_up_if_no_worker_comes():
    with new_place() as place:
        command = start(place, stalled=100, seconds=2)
        command.wait_for("could not be started: Ray did not start its process within 2 s")
        assert command.wait() != 0
