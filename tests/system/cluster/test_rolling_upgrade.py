"""From a released version to this one, under load, as docs/guides/operating.md says.

The released version comes from the repository's own history.
"""

import os
import signal
import threading
import tomllib
from collections.abc import Iterator
from pathlib import Path

import neo4j
import pytest
from installed import (
    Installed,
    build_wheel,
    copy_of_checkout,
    install_release,
    pip_install,
)
from running import ROOT, SERVERS, Commands, connect, eventually, values

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

LAST_RELEASE = "52c0268a1"
EARLIER_RELEASES = (
    "ee5872e",
    "f5bc10c",
    "4560a8f",
    "c253b57c",
    "71248172",
    "3904d421",
    "781a9bc9",
    "cc1a9225",
    "b885375a",
    "826dc19a3",
    "ef4ce92e8",
    "15070e68e",
)
VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
WRITERS = 3
PAUSE_SECONDS = 0.1  # between two writes of a client: more would only slow the restarts down

REGISTER = """
import sys, rayft
def kind(value):
    return type(value).__name__ + str(isinstance(value, rayft.Node))
with rayft.connect(sys.argv[1]) as db:
    db.register(kind, "released.kind")
"""
CALL = """
import sys, rayft
with rayft.connect(sys.argv[1]) as db:
    row = db.query("CREATE (n:Program) RETURN released.kind(n)").single()
    try:
        db.query("RETURN 1 +")
    except rayft.QueryError as error:
        print(f"{error.retryable}, {row[0]}")
"""


# Enough work for a task of its own (``limits.ALGORITHM_STEPS_HERE``).
GRAPH = """
UNWIND range(0, 1499) AS i CREATE (n:Stop) WITH collect(n) AS stops
UNWIND range(0, 2999) AS i WITH stops[i / 2] AS a, stops[i % 1500] AS b CREATE (a)-[:NEXT]->(b)
"""
ALGORITHM = "CALL algo.betweenness({labels: ['Stop']}) YIELD score RETURN count(score)"


class Installation(Installed):
    """One environment for three hosts, and the files of the release that it begins with."""

    def __init__(self, commit: str, directory: Path) -> None:
        super().__init__(install_release(commit, directory))
        self.release = directory / "release"


class Load:
    """Clients that write one node after another; each must be answered."""

    def __init__(self, commands: Commands) -> None:
        self._commands = commands
        self._ended = threading.Event()
        self.written: dict[int, int] = dict.fromkeys(range(WRITERS), 0)
        self.errors: list[Exception] = []
        self._threads = [threading.Thread(target=self._write, args=(w,)) for w in self.written]
        for thread in self._threads:
            thread.start()

    def _write(self, writer: int) -> None:
        def create(tx: neo4j.ManagedTransaction) -> None:
            number = self.written[writer]
            tx.run("CREATE (:Load {writer: $w, number: $n})", w=writer, n=number).consume()

        url = f"neo4j://{self._commands.address(SERVERS[writer])}"
        with connect(url) as driver, driver.session() as session:
            while not self._ended.wait(PAUSE_SECONDS):
                try:
                    session.execute_write(create)
                except Exception as error:
                    self.errors.append(error)
                    return
                self.written[writer] += 1

    def goes_on(self) -> None:
        """Every writer is answered from now on, too."""
        before = dict(self.written)
        eventually(
            lambda: self.errors or all(self.written[w] > before[w] + 5 for w in before),
            "all writers go on",
        )
        assert not self.errors

    def end(self) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()


@pytest.fixture
def place(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Installation]:
    """With the released version installed."""
    with Installation(request.param, tmp_path) as place:
        yield place


@pytest.mark.parametrize("place", [LAST_RELEASE], indirect=True)
@pytest.mark.timeout(1200)  # two wheels are built and installed, and each host starts twice
def test_rolling_upgrade(place: Installation, tmp_path: Path) -> None:
    wheel = build_wheel(copy_of_checkout(tmp_path / "source"))
    commands = Commands(place, "--allow_user_functions")
    commands.start_all()
    run(place, REGISTER, commands)
    with commands.driver(scheme="neo4j") as driver:
        driver.execute_query(GRAPH)
    load = Load(commands)
    try:
        load.goes_on()
        (older,) = set(versions(commands).values()) - {VERSION}
        pip_install(place.python, wheel)
        leader = commands.wait_until_whole()
        # The older server's job gets a process of the newer version.
        assert commands.read(leader, ALGORITHM) == [[1500]]
        # The older command starts a newer server, and another a newer gateway, among older ones.
        first, second = (server for server in SERVERS if server != leader)
        replace(commands, "server", first)
        replace(commands, "gateway", second)
        assert versions(commands) == {first: VERSION, second: older, leader: older}
        load.goes_on()
        assert commands.read(first, ALGORITHM) == [[1500]]
        commands.restart()
        load.goes_on()
        assert versions(commands) == dict.fromkeys(SERVERS, VERSION)
        assert run(place, CALL, commands) == "False, NodeTrue"
    finally:
        load.end()
    assert not load.errors
    assert all("starting anew ..." in command.lines for command in commands.running.values())
    for server in SERVERS:
        query = "MATCH (n:Load) RETURN n.writer, collect(n.number) AS numbers ORDER BY n.writer"
        with commands.driver(server) as driver, driver.session() as session:
            found = {writer: sorted(numbers) for writer, numbers in values(session, query)}
        assert found == {writer: list(range(n)) for writer, n in load.written.items()}
    commands.stop_all()


@pytest.mark.slow
@pytest.mark.parametrize("place", EARLIER_RELEASES, indirect=True)
@pytest.mark.timeout(1200)
def test_an_earlier_release_is_upgraded_by_a_stop(place: Installation, tmp_path: Path) -> None:
    wheel = build_wheel(copy_of_checkout(tmp_path / "source"))
    commands = Commands(place, "--allow_user_functions")
    commands.start_all()
    run(place, REGISTER, commands)
    pip_install(place.python, wheel)
    assert commands.running.pop(3).stop() == 0
    newer = commands.start(3)
    newer.wait_for("runs a release before 0.13.0")
    assert commands.running.pop(3).wait() != 0
    assert "ready: " not in newer.output
    commands.stop_all()
    commands.start_all()
    assert versions(commands) == dict.fromkeys(SERVERS, VERSION)
    assert run(place, CALL, commands) == "False, NodeTrue"
    commands.stop_all()


def replace(commands: Commands, kind: str, server: int) -> None:
    """Kill a host's server or gateway, and wait until its command has started another."""
    command = commands.running[server]
    said = len(command.lines)
    processes = commands.place.processes(commands.folder(server))
    (process,) = (
        p for p, name in processes.items() if name.startswith(f"ray::{kind.title()}Actor")
    )
    os.kill(process, signal.SIGKILL)
    command.wait_for(f"^{kind} {server} has died", after=said)
    commands.wait_until_whole()


def versions(commands: Commands) -> dict[int, str]:
    def probe() -> dict[int, str]:
        with commands.driver(scheme="neo4j") as driver:
            found = {row["id"]: row["version"] for row in driver.execute_query("SHOW SERVERS")[0]}
        return found if all(found.values()) else {}

    return eventually(probe, "each server has said its version")


def run(place: Installation, text: str, commands: Commands) -> str:
    """The last line of a program that connects with the released version."""
    path = f"PYTHONPATH={place.release}"
    address = f"127.0.0.1:{commands.rpc_port}"
    program = place.run_program(["env", path, str(place.python), "-c", text, address])
    assert program.wait() == 0, program.output
    return program.lines[-1] if program.lines else ""
