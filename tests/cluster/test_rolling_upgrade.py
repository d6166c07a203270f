"""From a released version to this one, under load, as docs/operating.md says: install, restart.

The released version comes from the repository's own history.
"""

from __future__ import annotations

import compileall
import io
import subprocess
import sys
import tarfile
import threading
from collections.abc import Iterator
from pathlib import Path

import neo4j
import pytest
from running import ROOT, SERVERS, Command, Commands, Place, connect, eventually, values

pytestmark = pytest.mark.cluster

RELEASES = ["ee5872e"]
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


class Installation(Place):
    """A place where programs run the version that is installed there, and not this one's files."""

    @property
    def program(self) -> Path:
        return self.path / "program"

    def install(self, files: Path) -> None:
        """In place of what is there, while it runs, as pip does."""
        new = self.path / "new"
        new.symlink_to(files)
        new.rename(self.program)

    def environment(self) -> dict[str, str]:
        return {**super().environment(), "PYTHONPATH": str(self.program)}

    def run(self, *flags: str, data: Path | None = None, folder: str = "") -> Command:
        directory = f"--durability_directory={data or self.data}"
        return self.run_program(
            [sys.executable, "-m", "rayft.actors.cli", *flags, directory], folder
        )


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


@pytest.fixture(params=RELEASES)
def place(request: pytest.FixtureRequest) -> Iterator[Installation]:
    """With the released version installed."""
    with Installation() as place:
        files = ["actors", "bolt", "graph", "rayft.py"]
        archive = subprocess.run(
            ["git", "archive", request.param, *files], cwd=ROOT, capture_output=True
        )
        if archive.returncode:
            pytest.skip(f"the repository's history lacks the release {request.param}")
        with tarfile.open(fileobj=io.BytesIO(archive.stdout)) as released:
            released.extractall(place.path / "released", filter="data")
        # Else each of its processes would compile it, for ten seconds.
        compileall.compile_dir(place.path / "released", quiet=2)
        place.install(place.path / "released")
        yield place


def test_rolling_upgrade(place: Installation) -> None:
    commands = Commands(place, "--allow_user_functions")
    commands.start_all()
    run(place, REGISTER, commands)
    load = Load(commands)
    try:
        load.goes_on()
        place.install(ROOT)
        # The older command starts the newer server, which is the first among older ones.
        follower = next(s for s in SERVERS if s != commands.wait_until_whole())
        said = len(commands.running[follower].lines)
        commands.kill(follower)
        commands.running[follower].wait_for(f"^server {follower} has died", after=said)
        commands.wait_until_whole()
        load.goes_on()
        commands.restart()
        load.goes_on()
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


def run(place: Place, text: str, commands: Commands) -> str:
    """The last line of a program that connects with the released version."""
    path = f"PYTHONPATH={place.path / 'released'}"
    address = f"127.0.0.1:{commands.rpc_port}"
    program = place.run_program(["env", path, sys.executable, "-c", text, address])
    assert program.wait() == 0, program.output
    return program.lines[-1] if program.lines else ""
