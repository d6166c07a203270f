"""Three servers in processes of different installations, with real files and a simulated clock."""

import os
import pickle
import subprocess
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

SERVERS = (1, 2, 3)
STEP_SECONDS = 0.05
STEPS_MAX = 1_200


class Process:
    """One life of a server. An installation is ``PYTHON`` or ``PYTHON:FOLDER:...``.

    The packages in the folders take the place of the installed ones.
    """

    def __init__(self, installation: str, life: int, log: Path) -> None:
        python, _, folders = installation.partition(":")
        self.life = life
        self.inbox: list[bytes] = []
        self.leads = False
        self._log = log
        with log.open("wb") as errors:
            self._process = subprocess.Popen(
                [python, Path(__file__).with_name("member.py")],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                env={**os.environ, "PYTHONPATH": folders, "PYTHONHASHSEED": str(life)},
            )
        self.format, self.versions = self.call("versions")

    def call(self, name: str, *arguments: Any) -> Any:
        pickle.dump((name, arguments), self._process.stdin)
        self._process.stdin.flush()
        try:
            return pickle.load(self._process.stdout)
        except EOFError:
            raise AssertionError(f"a server has ended:\n{self.last_lines()}") from None

    def last_lines(self) -> str:
        return self._log.read_text()[-4000:]

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()


class Cluster:
    """Any server that ends by itself fails the call that notices it."""

    def __init__(self, folder: Path) -> None:
        self.running: dict[int, Process] = {}
        self._folder = folder
        self._now = 1_000.0
        self._numbers = count(1)
        self._replies: list[tuple[str, bytes]] = []

    def start(self, server: int, installation: str) -> None:
        """Open a server's directory under an installation, in place of the running process."""
        if server in self.running:
            self.running.pop(server).kill()
            for other in self.running.values():
                other.call("lose", server)
        directory = self._folder / f"server_{server}"
        directory.mkdir(exist_ok=True)
        process = Process(installation, next(self._numbers), directory.with_suffix(".log"))
        process.call("open", server, str(directory), process.life, self._now)
        for peer, other in self.running.items():
            other.call("meet", server, process.life, process.format)
            process.call("meet", peer, other.life, other.format)
        self.running[server] = process

    def close(self) -> None:
        for process in self.running.values():
            process.kill()
        self.running.clear()

    def _tick(self) -> None:
        self._now += STEP_SECONDS
        busy = list(self.running.values())
        while busy:
            for process in busy:
                sent, replies, process.leads = process.call("step", self._now, process.inbox)
                process.inbox = []
                self._replies += replies
                for receiver, data in sent:
                    self.running[receiver].inbox.append(data)
            busy = [process for process in self.running.values() if process.inbox]

    def _wait(self, probe: Callable[[], Any], what: str) -> Any:
        for _ in range(STEPS_MAX):
            if outcome := probe():
                return outcome
            self._tick()
        raise AssertionError(f"there is no {what}")

    def pass_time(self, seconds: float) -> None:
        for _ in range(round(seconds / STEP_SECONDS)):
            self._tick()

    def leader(self) -> int:
        return self._wait(lambda: [n for n, one in self.running.items() if one.leads], "leader")[0]

    def ask(self, kind: str, query: str = "", **parameters: Any) -> None:
        leader = self.running[self.leader()]
        leader.call("request", next(self._numbers), kind, query, parameters)
        status, body = self._wait(lambda: self._replies, f"answer to {query}").pop()
        assert status == "DONE", f"{query} with {parameters}: {body}\n{leader.last_lines()}"

    def lead(self, server: int) -> None:
        self.pass_time(0.5)
        if self.leader() != server:
            self.ask("administer", f"SET SERVER {server} TO LEADER")
            self._wait(lambda: self.running[server].leads, "new leader")
