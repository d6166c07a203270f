"""A command ends only when the processes that it has killed hold no file any more."""

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

# The system frees a killed process's memory before it closes the files.
SERVER = """
import fcntl, sys, threading
lock = open(sys.argv[1], "w")
fcntl.flock(lock, fcntl.LOCK_EX)
memory = b"x" * 2**28
threading.Thread(target=sys.stdin.read).start()
print(flush=True)
sys.stdin.read()
"""
COMMAND = """
import fcntl, subprocess, sys
from rayft.actors.launch.leftovers import end_descendants
server = subprocess.Popen([sys.executable, "-c", *sys.argv[1:]], stdin=-1, stdout=-1)
server.stdout.readline()
end_descendants()
fcntl.flock(open(sys.argv[2]), fcntl.LOCK_EX | fcntl.LOCK_NB)
"""


def test_the_directory_is_free_when_the_command_ends(tmp_path: Path) -> None:
    arguments = [sys.executable, "-c", COMMAND, SERVER, str(tmp_path / "lock")]
    done = subprocess.run(arguments, capture_output=True, text=True, timeout=50, check=False)
    assert done.returncode == 0, done.stderr
