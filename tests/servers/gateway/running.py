"""Starting and asking a gateway in a process of its own; see ``program.py``."""

import json
import multiprocessing.util
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import neo4j
import psutil

from rayft.actors.database.rpc.ray_registry import Entry
from tests.servers.gateway import program

__all__ = ["ROOT", "GatewayProcess", "eventually"]

ROOT = Path(__file__).resolve().parents[3]
PATIENCE_SECONDS = 60.0

# Importing a gateway takes seconds, so one process does it, and forks all gateways.
_FORKS = multiprocessing.get_context("forkserver")
_FORKS.set_forkserver_preload(["tests.servers.gateway.program"])
# The directory of that process's socket is chosen once, and must not be one that a test removes.
multiprocessing.util.get_temp_dir()


def eventually[T](probe: Callable[[], T], what: str, seconds: float = PATIENCE_SECONDS) -> T:
    """The first true answer of ``probe``. Fails the test when there is none in time."""
    deadline = time.monotonic() + seconds
    while not (answer := probe()):
        assert time.monotonic() < deadline, f"not within {seconds:.0f} s: {what}"
        time.sleep(0.02)
    return answer


class GatewayProcess:
    """A gateway with ``settings`` (fields of ``BoltSettings``); a context manager.

    ``limits``: constants of ``rayft.actors.base.limits`` that are to be others.
    """

    def __init__(
        self, directory: Path, *, limits: dict[str, float] | None = None, **settings: Any
    ) -> None:
        self.directory = directory
        self._connection, theirs = _FORKS.Pipe()
        arguments = theirs, str(directory), settings, limits or {}, dict(os.environ)
        self.process = _FORKS.Process(target=program.main, args=arguments, daemon=True)
        with theirs:
            self.process.start()
        description = self._connection.recv()
        self.refused: str = description.get("refused", "")
        self.port = 0 if self.refused else int(description["address"].rpartition(":")[2])

    @property
    def address(self) -> tuple[str, int]:
        return "127.0.0.1", self.port

    def driver(self, scheme: str = "bolt", **options: Any) -> neo4j.Driver:
        return neo4j.GraphDatabase.driver(f"{scheme}://127.0.0.1:{self.port}", **options)

    def entry(self) -> Entry:
        """What the gateway has last published for Python handles."""
        return Entry(**json.loads((self.directory / "entry.json").read_text()))

    def log(self) -> str:
        return (self.directory / "log" / "gateway.log").read_text()

    def memory_bytes(self) -> int:
        """What the process holds now."""
        return int(psutil.Process(self.process.pid).memory_info().rss)

    def __enter__(self) -> GatewayProcess:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()
        self.process.join(PATIENCE_SECONDS)
        has_ended = not self.process.is_alive()
        self.process.kill()
        self.process.join()
        assert has_ended, "the gateway did not end"
