"""Starting and asking a gateway in a process of its own; see ``program.py``."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import neo4j
import psutil

__all__ = ["ROOT", "GatewayProcess", "eventually"]

ROOT = Path(__file__).resolve().parents[3]
PATIENCE_SECONDS = 60.0

T = TypeVar("T")


def eventually(probe: Callable[[], T], what: str, seconds: float = PATIENCE_SECONDS) -> T:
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
        program = [sys.executable, "-m", "tests.servers.gateway.program", str(directory)]
        self.process = subprocess.Popen(
            [*program, json.dumps(settings), json.dumps(limits or {})],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        description = json.loads(self.process.stdout.readline())
        self.refused: str = description.get("refused", "")
        self.port = 0 if self.refused else int(description["address"].rpartition(":")[2])

    @property
    def address(self) -> tuple[str, int]:
        return "127.0.0.1", self.port

    def driver(self, scheme: str = "bolt", **options: Any) -> neo4j.Driver:
        return neo4j.GraphDatabase.driver(f"{scheme}://127.0.0.1:{self.port}", **options)

    def log(self) -> str:
        return (self.directory / "log" / "gateway.log").read_text()

    def memory_bytes(self) -> int:
        """What the process holds now."""
        return int(psutil.Process(self.process.pid).memory_info().rss)

    def __enter__(self) -> GatewayProcess:
        return self

    def __exit__(self, *_: object) -> None:
        assert self.process.stdin is not None
        self.process.stdin.close()
        try:
            self.process.wait(PATIENCE_SECONDS)
        finally:
            self.process.kill()
            self.process.wait()
