"""Real reader actors, through the official driver."""

import os
import signal
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import neo4j
import psutil
import pytest
from neo4j.exceptions import ClientError, DatabaseError
from running import PATIENCE_SECONDS, SERVERS, Cluster, eventually, new_place, values

pytestmark = [pytest.mark.slow, pytest.mark.cluster]

REGISTER = """
import os, time, rayft

def process():
    return os.getpid()

def crash():
    os._exit(1)

def wait_for(path):
    open(f"{path}.{os.getpid()}", "w").close()
    while not os.path.exists(path):
        time.sleep(0.01)
    return os.getpid()

with rayft.connect() as database:
    for function in (process, crash, wait_for):
        database.register(function)
"""
FOREVER = "UNWIND range(1, 100000) AS a UNWIND range(1, 100000) AS b RETURN sum(a % b)"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_place() as place:
        cluster = Cluster(place, "--allow_user_functions", "--readers=1")
        cluster.start()
        registering = place.run_program([sys.executable, "-c", REGISTER])
        assert registering.wait() == 0, registering.output
        yield cluster


@pytest.fixture
def driver(cluster: Cluster) -> Iterator[neo4j.Driver]:
    """A driver on the leader's gateway, once every server has its reader and one answers."""
    with cluster.driver(cluster.wait_until_whole()) as driver:
        eventually(lambda: item(driver, "readers") == len(SERVERS), "each server has a reader")
        reader_of(driver)
        yield driver


def rows(driver: neo4j.Driver, query: str, **parameters: Any) -> list[Any]:
    """The rows of a managed transaction in write mode, which is the driver's default."""
    return [record.values() for record in driver.execute_query(query, parameters).records]


def item(driver: neo4j.Driver, name: str) -> int:
    """The sum of an item of SHOW STORAGE INFO over all servers."""
    with driver.session() as session:
        return sum(value for _, one, value in values(session, "SHOW STORAGE INFO") if one == name)


def reader_of(driver: neo4j.Driver) -> int:
    """The reader's process id. The server answers while its reader is new, or is behind."""

    def answering_reader() -> int | None:
        ((process,),) = rows(driver, "RETURN process()")
        return process if "ReaderActor" in psutil.Process(process).cmdline()[0] else None

    return eventually(answering_reader, "a reader answers")


def test_reads_see_each_write_and_algorithms_run(cluster: Cluster, driver: neo4j.Driver) -> None:
    pids = {cluster.pid(server) for server in SERVERS}
    count = "MATCH (n:N) WITH count(n) AS count RETURN count, process()"

    def by_a_reader(session: neo4j.Session, expected: int) -> bool:
        """A reader that is behind hands the read to its server, which must be as fresh."""
        ((found, process),) = values(session, count)
        assert found == expected
        return process not in pids

    for round_number, server in enumerate(SERVERS * 2, 1):
        rows(driver, "UNWIND range(1, 1500) AS i CREATE (:N {i: i})-[:R]->()")
        with cluster.driver(server) as other, other.session(default_access_mode="READ") as session:
            eventually(partial(by_a_reader, session, 1500 * round_number), "a reader answers")
    assert len(rows(driver, "MATCH (n:N) RETURN n.i")) == 9000
    rows(driver, "CALL gds.graph.project('all', '*', 'R')")
    components = """
        CALL gds.wcc.stream('all') YIELD componentId
        WITH count(DISTINCT componentId) AS count RETURN count, process()
    """

    def run_by_a_reader() -> bool:
        ((found, process),) = rows(driver, components)
        assert found == 9000
        return process not in pids

    eventually(run_by_a_reader, "a reader runs the algorithm")


def test_readers_make_backups(cluster: Cluster, driver: neo4j.Driver) -> None:
    command = [sys.executable, "-m", "rayft", "backup"]
    folder = cluster.place.path / "kept"
    before = item(driver, "queries_run_by_readers")
    making = [f"{folder}/", f"--address={cluster.address(1)}"]
    for arguments in (making, making, ["--verify", str(folder)]):
        rows(driver, "CREATE (:Kept)")
        backup = cluster.place.run_program([*command, *arguments])
        assert backup.wait() == 0, backup.output
    assert item(driver, "queries_run_by_readers") >= before + 2


def test_a_read_in_a_reader_is_terminated(driver: neo4j.Driver) -> None:
    with ThreadPoolExecutor(1) as pool, driver.session() as session:
        timed = neo4j.Query(FOREVER, timeout=PATIENCE_SECONDS)
        running = pool.submit(rows, driver, timed)
        eventually(lambda: item(driver, "reader_queries"), "a reader runs the query")
        shown = values(session, "SHOW TRANSACTIONS YIELD transactionId, currentQuery")
        values(session, "TERMINATE TRANSACTIONS $id", id=dict(map(reversed, shown))[FOREVER])
        with pytest.raises(ClientError, match="terminated"):
            running.result(PATIENCE_SECONDS)


def test_a_managed_transaction_outlives_its_reader(cluster: Cluster, driver: neo4j.Driver) -> None:
    reader = reader_of(driver)

    def answer_after_a_kill() -> list[Any] | None:
        """None if the server has run the query, as it does while its reader is behind."""
        path = Path(tempfile.mkdtemp(dir=cluster.place.path)) / "go on"
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(rows, driver, "RETURN wait_for($path)", path=str(path))
            try:
                (mark,) = eventually(lambda: list(path.parent.iterdir()), "the query runs")
                if mark.suffix != f".{reader}":
                    return None
                eventually(lambda: item(driver, "reader_queries"), "the reader reports it")
                os.kill(reader, signal.SIGKILL)
            finally:
                path.touch()
            return running.result(PATIENCE_SECONDS)

    answer = eventually(answer_after_a_kill, "a reader runs the query")
    assert answer == [[reader_of(driver)]] != [[reader]]


def test_a_function_that_ends_its_process_ends_no_server(
    cluster: Cluster, driver: neo4j.Driver
) -> None:
    servers = [cluster.pid(server) for server in SERVERS]
    with pytest.raises(DatabaseError, match="Two reader processes"):
        rows(driver, "RETURN crash()")
    assert [cluster.pid(server) for server in SERVERS] == servers


def test_a_reader_ends_with_its_server(cluster: Cluster, driver: neo4j.Driver) -> None:
    process = psutil.Process(reader_of(driver))
    cluster.kill(cluster.leader())
    eventually(lambda: not process.is_running(), "the reader has ended")
    cluster.wait_until_whole()
    eventually(lambda: item(driver, "readers") == len(SERVERS), "each server has a reader again")
    assert reader_of(driver) != process.pid


# This comes after a server's restart: each early death of a reader delays the next one.
def test_servers_and_readers_keep_to_a_renamed_directory(
    cluster: Cluster, driver: neo4j.Driver
) -> None:
    live = cluster.place.data
    old = live.rename(live.with_name("old"))
    others = [live / f"server_{server}" for server in SERVERS]
    for other in others:
        other.mkdir(parents=True)
    try:
        reader = reader_of(driver)
        rows(driver, "CREATE (:Moved)")
        with driver.session() as session:
            values(session, "CREATE SNAPSHOT")
        count = "MATCH (n:Moved) WITH count(n) AS count RETURN count, process()"
        eventually(lambda: rows(driver, count) == [[1, reader]], "the reader answers")
        psutil.Process(reader).kill()
        logs = list(old.glob("*/log/server.log"))
        eventually(
            lambda: any("no longer the directory" in log.read_text() for log in logs),
            "a new reader refuses the other directory",
        )
        assert rows(driver, "MATCH (n:Moved) DELETE n RETURN count(*)") == [[1]]
        assert sorted(live.rglob("*")) == others
    finally:
        live.rename(live.with_name("other"))
        old.rename(live)
