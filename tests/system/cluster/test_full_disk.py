"""A command that finds its disk full says so in a line, without a traceback."""

import subprocess
import sys

import pytest
from running import Place, free_ports, write_configuration

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

# Runs a program with a full disk at the first argument, which no other process sees.
ON_A_FULL_DISK = """
mount -t tmpfs -o size=64k tmpfs "$0" && cat /dev/zero > "$0/filling" 2> /dev/null
exec "$@"
"""


@pytest.mark.parametrize(
    "words",
    [
        pytest.param([], marks=pytest.mark.slow, id="three servers"),
        pytest.param(["--server_id=1"], marks=pytest.mark.slow, id="the first host"),
        pytest.param(["start", "--server_id=1"], id="in the background"),
    ],
)
def test_a_start_on_a_full_disk(place: Place, words: list[str]) -> None:
    if sys.platform != "linux" or subprocess.run(["unshare", "--mount", "true"]).returncode:
        pytest.skip("needs the right to mount a file system")
    place.data.mkdir()
    flags = [*write_configuration(place, free_ports(3)), f"--port={free_ports(3)}"]
    program = [sys.executable, "-m", "rayft", *words, *flags]
    full = ["unshare", "--mount", "sh", "-c", ON_A_FULL_DISK, str(place.data)]
    command = place.run_program([*full, *program, f"--durability_directory={place.data}"])
    assert command.wait(240) == 1, command.output
    assert "A disk is full: free some space" in command.lines[-1], command.output
    assert "Traceback" not in command.output and 'File "' not in command.output
