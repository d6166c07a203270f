"""Each official driver outlives the server in its URL, written as a first program is.

No database is named, and the driver's shortest call is used. The server in the URL is away for
longer than a routing table lasts, with its gateway and all else that its command started: first
one that follows, then the leader.
"""

import os
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from running import SERVERS, START_SECONDS, Commands, Place, eventually

from tests.system.conformance.columns import COLUMNS, Column, Missing, command_of
from tests.system.conformance.scenario import Step
from tests.system.conformance.steps import execute, managed, pause
from tests.system.conformance.suite import Runner

# On an idle machine it takes a minute, and far longer where others work.
pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(900)]

TABLE_SECONDS = 2
STARTED_AT_ONCE = 4
OFFICIAL = ("Python", "JavaScript", "Java", "Go")
LINES = {(c.driver, c.line): c for c in reversed(COLUMNS) if c.driver in OFFICIAL}
WITHOUT_EXECUTE_QUERY = ("Python", "4.4")


@pytest.fixture(scope="module")
def starting() -> Iterator[Commands]:
    with Place() as place:
        commands = Commands(place, f"--bolt_routing_table_ttl={TABLE_SECONDS}")
        for server in SERVERS:
            commands.start(server)
        yield commands


@pytest.fixture(scope="module")
def runners(starting: Commands) -> Iterator[dict[str, Runner]]:
    """By the name of the line of a driver: those that are here or can be installed.

    They start while the servers do.
    """
    url = f"neo4j://{starting.address(1)}"

    def start(line: tuple[str, str]) -> Runner | None:
        try:
            runner = Runner(command_of(LINES[line]))
        except Missing:
            return None
        # Until it answers. Without steps it connects to nothing.
        nothing = {"url": url, "auth": None, "options": {}, "steps": []}
        assert runner.ask(nothing, START_SECONDS) == []
        return runner

    with ThreadPoolExecutor(STARTED_AT_ONCE) as threads:
        started = dict(zip(LINES, threads.map(start, LINES), strict=True))
    found = {" ".join(line): runner for line, runner in started.items() if runner is not None}
    yield found
    for runner in found.values():
        runner.close()


@pytest.fixture(scope="module")
def commands(starting: Commands, runners: dict[str, Runner]) -> Commands:
    """Three servers that are ready."""
    for server in SERVERS:
        starting.running[server].wait_for("^ready: ")
    return starting


def write_and_read(column: Column, by: str) -> list[Step]:
    """A write, and a read of what was written."""
    create = "CREATE (:Routed {by: $by})"
    count = "MATCH (n:Routed {by: $by}) RETURN count(n) > 0"
    values = {"by": by}
    if (column.driver, column.line) == WITHOUT_EXECUTE_QUERY:
        return [managed((create, values)), managed((count, values), access="READ")]
    return [execute(create, values), execute(count, values, access="READ")]


@pytest.mark.parametrize("leads", [False, True], ids=["follower", "leader"])
def test_the_same_client_goes_on(
    runners: dict[str, Runner], commands: Commands, tmp_path: Path, leads: bool
) -> None:
    victim = choose(commands, leads=leads)
    url = f"neo4j://{commands.address(victim)}"

    def play(name: str) -> Any:
        column = LINES[tuple(name.split())]  # type: ignore[index]
        steps = (
            2 * write_and_read(column, name)
            + [pause(f"{tmp_path}/{name}")]
            + 2 * write_and_read(column, name)
        )
        scenario = {"url": url, "auth": None, "options": {}}
        return runners[name].ask(
            {**scenario, "steps": [step.call for step in steps]}, 2 * START_SECONDS
        )

    with ThreadPoolExecutor(len(runners)) as threads:
        playing = {name: threads.submit(play, name) for name in runners}
        for name in runners:
            eventually((tmp_path / f"{name}.here").exists, f"{name} has written")
        too_old = time.monotonic() + TABLE_SECONDS + 1
        os.kill(commands.running[victim].process.pid, signal.SIGKILL)
        commands.place.wait_until_empty(commands.folder(victim))
        eventually(lambda: time.monotonic() > too_old, "the routing tables are too old")
        for name in runners:
            (tmp_path / f"{name}.go").touch()
        seen = {name: played.result() for name, played in playing.items()}
    if not leads:
        commands.start(victim)  # the next test waits for it

    for name, steps in seen.items():
        assert [step for step in steps if "error" in step] == [], name
        assert [step["rows"] for step in steps[1::2] if "rows" in step], name


def choose(commands: Commands, *, leads: bool) -> int:
    """A server that leads, or does not; never the first, which Ray's head runs with."""
    leader = commands.wait_until_whole()
    while leads and leader == 1:
        with commands.driver() as driver, driver.session() as session:
            session.run("SET SERVER 2 TO LEADER").consume()
        leader = commands.wait_until_whole()
    return leader if leads else next(s for s in SERVERS if s not in (1, leader))
