"""Each server by a command of its own, as on three machines, with a Ray node of its own."""

import os
import signal
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import neo4j
import pytest
from running import (
    SERVERS,
    Commands,
    Place,
    eventually,
    frozen,
    values,
)

from rayft.actors.launch.ray_node import LOOPBACK

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

HEAD = 1  # server 1's host is the head of the Ray cluster


HANDLE = """
import sys, rayft
with rayft.connect(sys.argv[1]) as db:
    db.query("CREATE (:Noted {name: 'by handle'})")
    print("done:", db.query("MATCH (n:Noted {name: 'by handle'}) RETURN count(n)").single()[0])
"""


@pytest.fixture(scope="module")
def commands() -> Iterator[Commands]:
    with Place() as place:
        commands = Commands(place)
        commands.start_all()
        yield commands
        commands.stop_all()


def write(commands: Commands, server: int, name: str) -> neo4j.Bookmarks:
    """One node, through the gateway of ``server``; the bookmarks that show it."""
    with commands.driver(server) as driver, driver.session() as session:
        session.run("CREATE (:Noted {name: $name})", name=name).consume()
        bookmarks: neo4j.Bookmarks = session.last_bookmarks()
        return bookmarks


def names(commands: Commands, server: int, bookmarks: neo4j.Bookmarks) -> list[str]:
    rows = commands.read(server, "MATCH (n:Noted) RETURN n.name", bookmarks)
    return [row[0] for row in rows]


def test_they_find_one_another(commands: Commands) -> None:
    commands.wait_until_whole()
    for writer in SERVERS:
        bookmarks = write(commands, writer, f"from {writer}")
        for reader in SERVERS:
            assert f"from {writer}" in names(commands, reader, bookmarks)
    with commands.driver(3, "neo4j") as driver, driver.session() as session:
        assert {row[0] for row in values(session, "SHOW STORAGE INFO")} == set(SERVERS)


def test_a_program_joins_by_the_address_of_the_head(commands: Commands) -> None:
    address = f"127.0.0.1:{commands.rpc_port}"
    program = commands.place.run_program([sys.executable, "-c", HANDLE, address])
    assert program.wait() == 0, program.output
    assert program.lines[-1] == "done: 1"
    commands.wait_until_whole()


TASK = """
import sys, ray
ray.init(address=sys.argv[1])

@ray.remote
def task(address):
    import neo4j, pandas
    assert "actors" not in sys.modules
    with neo4j.GraphDatabase.driver(address) as driver:
        values = {"column": pandas.Series([1, 2]), "missing": pandas.NA}
        return driver.execute_query("RETURN $column, $missing", values).records[0].values()

print(ray.get(task.remote(sys.argv[2])))
"""


def test_a_users_task_gets_a_driver_that_knows_pandas(commands: Commands) -> None:
    """Workers are forks of a process that has imported the servers' modules."""
    addresses = f"{LOOPBACK}:{commands.rpc_port}", f"bolt://{commands.address(1)}"
    program = ["env", "RAY_AUTH_MODE=token", sys.executable, "-c", TASK, *addresses]
    task = commands.place.run_program(program)
    assert task.wait() == 0, task.output
    assert "[[1, 2], None]" in task.lines


def test_probes_tell_of_the_hosts_own_server(commands: Commands) -> None:
    def statuses(server: int) -> list[int]:
        found = []
        for question in ("ready", "server", "caught-up"):
            with closing(HTTPConnection(commands.address(server), timeout=60)) as connection:
                connection.request("GET", f"/health/{question}")
                found.append(connection.getresponse().status)
        return found

    leader = commands.wait_until_whole()
    asleep, other = (server for server in SERVERS if server != leader)
    eventually(lambda: all(statuses(s) == [200] * 3 for s in SERVERS), "all are up to date")
    with frozen(commands.pid(asleep)):
        assert statuses(asleep) == [200, 503, 503]
        eventually(lambda: statuses(other) == [200] * 3, "the other follower is up to date")
    eventually(lambda: statuses(asleep) == [200] * 3, "it is up to date again")


def test_the_others_go_on_without_the_head_and_it_catches_up(commands: Commands) -> None:
    commands.wait_until_whole()
    head = commands.running[HEAD]
    assert head.stop(signal.SIGINT) == 0, head.output
    commands.place.wait_until_empty(commands.folder(HEAD))

    for server in (2, 3):
        for x in range(5):
            bookmarks = write(commands, server, f"{server} without the head, {x}")

    commands.start(HEAD).wait_for("^ready: ")
    commands.wait_until_whole()
    found = names(commands, HEAD, bookmarks)
    assert len([name for name in found if "without the head" in name]) == 10
    bookmarks = write(commands, HEAD, "the head is back")
    for server in SERVERS:
        assert "the head is back" in names(commands, server, bookmarks)


@pytest.mark.parametrize("victim", [3, HEAD])
def test_what_a_killed_command_started_ends_with_it(commands: Commands, victim: int) -> None:
    commands.wait_until_whole()
    os.kill(commands.running[victim].process.pid, signal.SIGKILL)
    commands.running[victim].wait()
    commands.place.wait_until_empty(commands.folder(victim))
    assert not commands.listens(victim)

    other = 2
    bookmarks = write(commands, other, f"without {victim}")

    commands.start(victim).wait_for("^ready: ")
    commands.wait_until_whole()
    assert f"without {victim}" in names(commands, victim, bookmarks)


def test_a_killed_server_is_started_again_by_its_own_command(commands: Commands) -> None:
    leader = commands.wait_until_whole()
    before = commands.pid(leader)
    said = len(commands.running[leader].lines)
    assert commands.kill(leader) == before
    commands.running[leader].wait_for(f"^server {leader} has died", after=said)
    eventually(lambda: commands.pid(leader) != before, "another process runs the server")
    commands.wait_until_whole()
    bookmarks = write(commands, leader, "after a kill")
    assert all("after a kill" in names(commands, server, bookmarks) for server in SERVERS)


def test_a_paused_server_gets_no_duplicate_and_is_watched_again(commands: Commands) -> None:
    commands.wait_until_whole()
    command, paused = commands.running[2], commands.pid(2)
    said = len(command.lines)
    with frozen(paused):
        command.wait_for("^server 2 (does not answer|has died)", after=said)
    commands.wait_until_whole()
    assert commands.pid(2) == paused and "has died" not in "".join(command.lines[said:])
    commands.kill(2)
    command.wait_for("^server 2 has died", after=said)
    commands.wait_until_whole()


def test_a_command_starts_itself_anew(commands: Commands) -> None:
    """As after an upgrade: it is another program then, in the same process."""
    commands.wait_until_whole()
    # A restart is refused until the followers have connected to each other, too.
    status = [sys.executable, "-m", "rayft", "status", "-a", commands.address(HEAD)]
    eventually(lambda: commands.place.run_program(status).wait() == 0, "the cluster is healthy")
    bookmarks = write(commands, 2, "before the restart")
    commands.restart(HEAD)
    assert "starting anew ..." in commands.running[HEAD].lines
    for server in SERVERS:
        assert "before the restart" in names(commands, server, bookmarks)


def test_a_command_whose_ray_node_dies_starts_anew(commands: Commands) -> None:
    commands.wait_until_whole()
    before = commands.pid(HEAD)
    here = commands.place.processes(commands.folder(HEAD))
    (table,) = [process for process, words in here.items() if "gcs_server" in words.split()[0]]
    os.kill(table, signal.SIGKILL)
    bookmarks = write(commands, 2, "without Ray's tables")
    eventually(lambda: commands.pid(HEAD) not in (before, None), "another process runs server 1")
    commands.wait_until_whole()
    for server in SERVERS:
        assert "without Ray's tables" in names(commands, server, bookmarks)
