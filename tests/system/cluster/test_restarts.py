"""No restart stops a server that would not come back, or the last one that can search."""

import sys
from collections.abc import Iterator

import psutil
import pytest
from neo4j.exceptions import TransientError
from running import SERVERS, START_SECONDS, Cluster, Commands, Place, Servers, eventually

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timeout(900)]

LOGIN = "ada", "her password"
TEXTS = 300_000


class PlaceWithToken(Place):
    def environment(self) -> dict[str, str]:
        login = dict(zip(("NEO4J_USERNAME", "NEO4J_PASSWORD"), LOGIN, strict=True))
        token = {"RAY_AUTH_TOKEN_PATH": f"{self.path}/token"}
        search = {"PYTHONPATH": f"{self.path}/packages:{super().environment()['PYTHONPATH']}"}
        return super().environment() | login | token | search


@pytest.fixture(scope="module")
def commands() -> Iterator[Commands]:
    with PlaceWithToken() as place:
        (place.path / "token").write_text("a" * 64)
        (place.path / "login").write_text(":".join(LOGIN))
        (place.path / "packages").mkdir()
        commands = Commands(
            place, "--auth_enabled", f"--auth_administrator_file={place.path}/login"
        )
        commands.auth = LOGIN
        commands.start_all()
        yield commands
        commands.stop_all()


def rayft(servers: Servers, *words: str) -> tuple[int, str]:
    program = [sys.executable, "-m", "rayft", *words, f"--address={servers.address(1)}"]
    command = servers.place.run_program(program)
    return command.wait(3 * START_SECONDS), command.output


def wait_for_status(servers: Servers, text: str, count: int, exit_status: int) -> None:
    def probe() -> bool:
        status, said = rayft(servers, "status")
        return (status, said.count(text)) == (exit_status, count)

    eventually(probe, f"the status says {count} times: {text}")


def wait_until_well(servers: Servers) -> None:
    wait_for_status(servers, "All servers are up to date", 1, 0)


def assert_restart_is_refused(servers: Servers, reason: str) -> None:
    before = list(map(servers.pid, SERVERS))
    status, said = rayft(servers, "restart", "--rolling")
    assert status == 1 and reason in said, said
    assert list(map(servers.pid, SERVERS)) == before


def test_the_first_administrators_file_may_be_deleted(commands: Commands) -> None:
    (commands.place.path / "login").unlink()
    commands.restart(2)
    commands.running[2].wait_for("--auth_administrator_file is ignored")
    assert commands.read(2, "RETURN 1") == [[1]]


def test_a_missing_file_is_announced_and_stops_no_server(commands: Commands) -> None:
    file = commands.place.path / "raft.json"
    away = file.rename(file.with_suffix(".away"))
    wait_for_status(commands, "would not start again", 3, 1)
    assert_restart_is_refused(commands, "raft.json: the file does not exist")
    with (
        commands.driver(1) as driver,
        driver.session() as session,
        pytest.raises(TransientError, match="Server 3 is not restarted"),
    ):
        session.run("RESTART SERVER 3").consume()
    away.rename(file)
    commands.restart(3)
    wait_until_well(commands)


def test_a_host_declines_when_it_finds_a_broken_package(commands: Commands) -> None:
    broken = commands.place.path / "packages/numpy.py"
    broken.write_text("raise ImportError('half installed')")
    assert_restart_is_refused(commands, "keeps running, because it would not start again")
    broken.unlink()
    wait_until_well(commands)


def test_a_dead_server_returns_after_the_tokens_file_has_changed(commands: Commands) -> None:
    token = commands.place.path / "token"
    token.write_text("b" * 64)
    wait_for_status(commands, "would lock it out", 3, 1)
    killed = commands.kill(2)
    eventually(lambda: commands.pid(2) not in (None, killed), "server 2 is back")
    commands.wait_until_whole()

    processes = commands.place.processes(commands.folder(3))
    (raylet,) = (pid for pid, line in processes.items() if "raylet/raylet " in line)
    told = len(commands.running[3].lines)
    psutil.Process(raylet).kill()
    commands.running[3].wait_for("^ready: ", after=told)
    wait_for_status(commands, "Something needs attention", 1, 1)
    assert_restart_is_refused(commands, "would lock it out")
    token.write_text("a" * 64)
    wait_until_well(commands)


def test_a_restarted_server_has_built_its_indexes() -> None:
    with Place() as place:
        cluster = Cluster(place)
        cluster.start()
        with cluster.driver() as driver:
            driver.execute_query("CREATE DATABASE shop WAIT")
            for query in (
                f"UNWIND range(1, {TEXTS}) AS i CREATE (:T {{text: 'word' + i + ' no' + i % 97}})",
                "CREATE FULLTEXT INDEX words FOR (t:T) ON EACH [t.text]",
            ):
                driver.execute_query(query, database_="shop")
        cluster.stop()  # the checkpoints lack the unfinished index
        cluster.start()
        wait_for_status(cluster, "is building a fulltext index", 3, 1)
        cluster.restart(2)
        assert cluster.read(2, "USE shop SHOW FULLTEXT INDEXES YIELD state") == [["ONLINE"]]
        wait_until_well(cluster)
        cluster.stop()
