"""Scenarios against a running database: one runner for each driver, started when it is needed.

Every scenario finds an empty database. A runner that does not answer in time is killed, which fails
its scenario, and the next one gets a new runner.
"""

import itertools
import json
import queue
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.conformance.columns import Column, command_of, mapper_command
from tests.system.conformance.proxy import Proxy, offer
from tests.system.conformance.scenario import UNIQUE, Scenario, differences

__all__ = ["NotApplicable", "Suite"]

ANSWER_SECONDS = 120.0  # on a busy machine

END_SECONDS = 10.0
ATTEMPTS = 3
MOVED = (".LeaderSwitch", ".DatabaseUnavailable", ".NotALeader")
_numbers = itertools.count(1)


class NotApplicable(Exception):
    """The driver, or its version of Bolt, does not have what the scenario is about."""


class Runner:
    """A process that runs scenarios: a line of JSON in, a line of JSON out."""

    def __init__(self, command: list[str]) -> None:
        self._log = tempfile.TemporaryFile("w+")  # noqa: SIM115 - open as long as the process
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, text=True
        )
        self._answers: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self._answers.put(line)
        self._answers.put("")

    def ask(self, message: Mapping[str, Any], seconds: float = ANSWER_SECONDS) -> Any:
        """Raises ``RuntimeError``: it ended, or did not answer; it is gone then."""
        assert self._process.stdin is not None
        try:
            text = json.dumps(message).replace(UNIQUE, str(next(_numbers)))
            self._process.stdin.write(text + "\n")
            self._process.stdin.flush()
            answer = self._answers.get(timeout=seconds)
        except OSError, queue.Empty:
            answer = ""
        if answer:
            return json.loads(answer)
        self.close()
        self._log.seek(0)
        raise RuntimeError(f"the runner gave no answer and wrote: {self._log.read()[-700:]}")

    def close(self) -> None:
        """End it, and let it end what it started."""
        assert self._process.stdin is not None
        try:
            self._process.stdin.close()
            self._process.wait(END_SECONDS)
        except OSError, subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


class Suite:
    """``port``: the Bolt port of any server of the database on 127.0.0.1."""

    def __init__(self, port: int, auth: tuple[str, str] | None = None) -> None:
        self._port, self._auth = port, auth
        self._driver = neo4j.GraphDatabase.driver(f"neo4j://127.0.0.1:{port}", auth=auth)
        self._runners: dict[tuple[str, str], Runner] = {}  # by driver and line
        self._ports: dict[Column, int] = {}
        self._versions: dict[Column, tuple[int, int]] = {}
        self._proxies: list[Proxy] = []

    def close(self) -> None:
        for runner in self._runners.values():
            runner.close()
        for proxy in self._proxies:
            proxy.close()
        self._driver.close()

    def answers(self) -> bool:
        """Whether there is a leader, and the administrator can log on."""
        try:
            self._empty()
        except DriverError, Neo4jError:
            return False
        return True

    def check(self, scenario: Scenario, column: Column) -> list[str]:
        """What did not come as expected.

        Raises ``Missing`` (the driver), ``NotApplicable``, ``RuntimeError`` (of a runner).
        """
        if lacking := scenario.needs & column.lacks:
            raise NotApplicable(f"{column.driver} has no {', '.join(sorted(lacking))}")
        if column.only and "encryption" in scenario.needs:
            raise NotApplicable("what it offers inside TLS cannot be replaced")
        if scenario.since > (4, 0) and self.version(column) < scenario.since:
            raise NotApplicable("its version of Bolt does not have this")
        for _ in range(ATTEMPTS):
            self._empty()
            seen = self._run(scenario, column)
            found = differences(scenario, seen, has_codes="error codes" not in column.lacks)
            if not found or not _moved(seen):
                break
        return found

    def run_mapper(self, name: str) -> tuple[int, str]:
        """Exit status and output of an object mapper's program. Raises ``Missing``."""
        command = mapper_command(name)
        self._empty()
        place = [f"127.0.0.1:{self._port}", *(self._auth or ("", ""))]
        ended = subprocess.run(
            [*command, *place], capture_output=True, text=True, timeout=ANSWER_SECONDS
        )
        return ended.returncode, ended.stdout + ended.stderr

    def version(self, column: Column) -> tuple[int, int]:
        """The version of Bolt that this driver and the database agree on."""
        if column.only is not None:
            return column.only
        if column not in self._versions:
            from tests.system.conformance.steps import run

            (seen,) = self._run(Scenario("version", (run("RETURN 1"),)), column)
            if "error" in seen:
                raise RuntimeError(f"{column.name} cannot connect: {seen}")
            major, minor = seen.get("protocol", "4.4").split(".")  # pymgclient does not tell
            self._versions[column] = int(major), int(minor)
        return self._versions[column]

    def _run(self, scenario: Scenario, column: Column) -> Any:
        driver = column.driver, column.line
        if driver not in self._runners:
            self._runners[driver] = Runner(command_of(column))
        port = self._port_of(column)
        auth = self._auth if scenario.auth is None else scenario.auth
        message = {
            "url": f"{scenario.scheme}://127.0.0.1:{port}",
            "auth": auth or None,
            "options": dict(scenario.options),
            "steps": [step.call for step in scenario.steps],
        }
        try:
            return self._runners[driver].ask(message)
        except RuntimeError:
            del self._runners[driver]
            raise

    def _port_of(self, column: Column) -> int:
        """Where the column finds the first server: there, or behind its proxies."""
        if column.only is None:
            return self._port
        if column not in self._ports:
            slots = offer(column.only)
            proxies = {server: Proxy(server, slots) for server in self._servers()}
            for proxy in proxies.values():
                proxy.replaces = {server: other.port for server, other in proxies.items()}
            self._proxies += proxies.values()
            self._ports[column] = proxies[self._port].port
        return self._ports[column]

    def _servers(self) -> list[int]:
        """The Bolt ports of all servers."""
        with self._driver.session() as session:
            addresses = session.run("SHOW DATABASE neo4j YIELD address").value()
        return [int(address.rpartition(":")[2]) for address in addresses]

    def _empty(self) -> None:
        run = self._driver.execute_query  # again, if there is an election
        run("MATCH (n) DETACH DELETE n")
        for kind, plural in (("CONSTRAINT", "CONSTRAINTS"), ("INDEX", "INDEXES")):
            query = f"SHOW {plural} YIELD name, properties WHERE size(properties) > 0 RETURN name"
            for (name,) in run(query).records:
                run(f"DROP {kind} `{name}` IF EXISTS")


def _moved(seen: Sequence[Mapping[str, Any]]) -> bool:
    """Whether the leadership moved meanwhile, as it may on a busy machine: no driver's fault."""
    return any(str(step.get("error")).endswith(MOVED) for step in seen)
