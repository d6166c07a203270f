"""Small programs under the imitation of macOS (``tests/support/macos``)."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended(needs="subprocesses")

IMITATION = Path(__file__).parents[3] / "support/macos"
PROGRAMS = {
    "a send does not wait for a frozen peer": """
import socket
from rayft.actors.database.rpc.connection import Connection
sender, receiver = map(Connection, socket.socketpair())
data = bytes(range(256)) * 2**15
assert sender.send(data) and sender.send(b"last")
assert receiver.receive_exactly(len(data) + 4) == data + b"last"
""",
    "a silent peer is probed soon": """
import socket
from rayft.actors.database.rpc.connection import tune
tune(opened := socket.socket())
assert opened.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPALIVE) == 1
""",
    "a command leaves no process behind": """
import subprocess
from rayft.actors.launch.leftovers import end_descendants
with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
    end_descendants()
assert child.returncode == -9
""",
    "a gateway is found despite a long TMPDIR": """
import socket, tempfile
from rayft.actors.database.rpc.local_sockets import database_name, found_sockets, socket_path
path, name = socket_path("data", 7687), database_name("data")
socket.socket(socket.AF_UNIX).bind(str(path))
assert found_sockets() == {name: [path]}
tempfile.tempdir += "-another"
assert not found_sockets()
path.unlink()
path.parent.rmdir()
path.parents[1].rmdir()
""",
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", PROGRAMS)
def test_on_macos(name: str, tmp_path: Path) -> None:
    (temporary := tmp_path / ("T" * 48)).mkdir()
    variables = {**os.environ, "PYTHONPATH": str(IMITATION), "TMPDIR": str(temporary)}
    command = [sys.executable, "-c", PROGRAMS[name]]
    subprocess.run(command, env=variables, cwd=tmp_path, check=True, timeout=60)
