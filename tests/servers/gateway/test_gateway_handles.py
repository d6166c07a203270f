"""How Python handles get into a gateway without a password, and what they alone may ask."""

import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import rayft
from rayft.actors.database.rpc import local_sockets
from tests.servers.gateway.running import GatewayProcess

pytestmark = pytest.mark.extended(needs="subprocesses")


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The directory of a server; sockets are below a temporary directory of the test's own."""
    # With a user's name in it, pytest's directory is too long for a socket.
    with tempfile.TemporaryDirectory(dir="/tmp") as short:
        monkeypatch.setenv("TMPDIR", short)
        monkeypatch.setattr("tempfile.tempdir", None)
        monkeypatch.delenv("RAYFT_ADDRESS", raising=False)
        yield tmp_path / "data" / "server_1"


def double(x: int) -> int:
    return 2 * x


def test_a_program_of_the_same_user_is_trusted(data: Path) -> None:
    with GatewayProcess(data) as gateway:
        with rayft.connect() as db:
            assert db.query("RETURN 1").single()[0] == 1
            assert db.register(double) == "double"
        with rayft.connect(f"bolt://127.0.0.1:{gateway.port}") as db:
            assert db.query("RETURN 1").single()[0] == 1
            with pytest.raises(rayft.QueryError, match="user who runs") as raised:
                db.register(double)
            assert raised.value.code == "Neo.ClientError.Security.Forbidden"


def test_others_cannot_reach_the_socket(data: Path) -> None:
    with GatewayProcess(data):
        private = local_sockets.private_directory()
        assert stat.S_IMODE(private.stat().st_mode) == 0o700
        assert local_sockets.found_sockets()
        private.chmod(0o755)  # then it is not trusted, either
        assert not local_sockets.found_sockets()
