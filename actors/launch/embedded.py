"""The embedded three-server cluster that ``rayft.connect(directory=...)`` starts.

The servers are run by the ``rayft`` command in a child process. It has its own Ray instance, so any
Ray of the program is not affected. The child exits when the program ends, for whatever reason
(``rayft/cli/child.py``).
"""

import os
import socket
import subprocess
import sys
import time
from pathlib import Path

from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import DirectoryRefused, RayftError, for_python
from rayft.actors.database.rpc.local_sockets import database_name
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.options import read_options
from rayft.actors.launch.planning import LaunchPlan, plan_launch
from rayft.actors.launch.readiness import OPEN_SECONDS_MAX
from rayft.actors.platform.program_exit import after_exit_handlers

# The overall startup timeout. The child enforces shorter timeouts itself, for every step except
# opening the data directories.
START_SECONDS_MAX = OPEN_SECONDS_MAX + 180.0
STOP_SECONDS_MAX = 45.0
POLL_SECONDS = 0.02
LOG = "embedded.log"  # the child's output, in the data directory
# The Ray variables that the child inherits. A program inside a Ray cluster has many others.
_KEPT = ("RAY_TMPDIR", "RAY_AUTH_TOKEN", "RAY_AUTH_TOKEN_PATH")


class EmbeddedDatabase:
    """Starts and stops an embedded cluster. Clients find it by ``name`` (``local_sockets.py``).

    Raises:
        ConfigurationError: the port or the directory cannot be used; nothing was started.
        RayftError: a server refused to start, or was not ready in time.
    """

    def __init__(
        self,
        directory: str | Path,
        port: int = 7687,
        allow_user_functions: bool = False,
        readers: int | None = None,
    ) -> None:
        root = Path(directory).absolute()
        flags = [f"--durability_directory={root}", f"--port={port}"]
        flags += ["--allow_user_functions"] if allow_user_functions else []
        flags += [] if readers is None else [f"--readers={readers}"]
        try:
            _check_free(plan_launch(read_options(flags)))
        except ConfigurationError as error:
            texts = map(for_python, (error.entry, error.message, error.remedy))
            raise ConfigurationError("rayft.connect", *texts) from None
        except DirectoryRefused as error:
            raise type(error)(for_python(str(error))) from None
        self.arguments = port, allow_user_functions, readers
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.name = database_name(root)
        self._owner = os.getpid()
        self._log = log = root / LOG
        with log.open("wb") as output:
            self._process = subprocess.Popen(  # noqa: S603  # our own argument list, no shell
                [sys.executable, "-P", "-m", "rayft.cli.child", str(self._owner), *flags],
                env=_environment(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                # Ctrl-C reaches only the program, which then stops the child.
                start_new_session=True,
            )
        _running.add(self)
        try:
            self._wait_until_ready(log)
        except BaseException:
            self.stop()
            raise

    @property
    def is_running(self) -> bool:
        """Whether the command still runs, and its directory is still there."""
        return self._process.poll() is None and self._log.exists()

    def _wait_until_ready(self, log: Path) -> None:
        deadline = time.monotonic() + START_SECONDS_MAX
        while b"\nready: " not in log.read_bytes():
            ended = self._process.poll() is not None
            if ended or time.monotonic() > deadline:
                words = log.read_text("utf-8", "replace").strip().splitlines()[-8:]
                what = "did not start" if ended else f"was not ready in {START_SECONDS_MAX:.0f} s"
                raise RayftError(f"The embedded database {what} ({log}):\n  " + "\n  ".join(words))
            time.sleep(POLL_SECONDS)

    def stop(self) -> None:
        """Stop the servers, and wait until they have stopped."""
        _running.discard(self)
        if os.getpid() != self._owner or self._process.poll() is not None:
            return
        self._process.terminate()
        try:
            self._process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


_running: set[EmbeddedDatabase] = set()


def _stop_all() -> None:
    for database in list(_running):
        database.stop()


after_exit_handlers(_stop_all)


def _environment() -> dict[str, str]:
    return {k: v for k, v in os.environ.items() if not k.startswith("RAY_") or k in _KEPT}


def _check_free(plan: LaunchPlan) -> None:
    """Fail early if a directory is locked or a port is in use, before the servers start."""
    for server in plan.servers:
        if DataDirectory.holds_identity(server.directory):
            os.close(DataDirectory.lock(server.directory))
    for server in plan.servers:
        try:
            socket.create_server((plan.bolt_address, server.bolt_port)).close()
        except OSError as error:
            raise ConfigurationError(
                "rayft.connect",
                "port",
                f"{plan.bolt_address}:{server.bolt_port} cannot be used: {error.strerror}",
                "choose a free port whose next two ports are free as well",
            ) from None
