"""Harmless trouble makes no server act against itself, a peer, or its data.

``actors/DESIGN.md`` lists those actions. Each of them leaves a line in a log.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from running import SERVERS, Cluster, eventually, frozen, new_place, write_configuration

from rayft.actors.base import limits
from rayft.actors.database.server.index_watch import LOOK_SECONDS
from rayft.actors.database.server.scrubber import FIRST_SECONDS

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timeout(600)]

ACTIONS = (
    "must not take part any more",
    "starting again",
    "server failed",
    "has diverged",
    "is damaged",
    "was damaged",
    "a wrong index was built again",
    "is to lead",
    "were not archived",
    "does not answer, and is ended",
    "has died",
)
TOTALS = "MATCH (n:Item) WHERE n.key >= 0 RETURN count(n), sum(n.key)"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_place() as place:
        cluster = Cluster(place, *write_configuration(place, log_size_snapshot_threshold=100))
        cluster.start()
        with cluster.driver() as driver:
            driver.execute_query("CREATE CONSTRAINT FOR (n:Item) REQUIRE n.key IS UNIQUE")
            driver.execute_query("CREATE FULLTEXT INDEX words FOR (n:Item) ON EACH [n.text]")
            driver.execute_query("ENABLE TTL EVERY '1s'")
            driver.execute_query("CREATE (:TTL {ttl: (timestamp() + 3600000) * 1000})")
            driver.execute_query("CREATE DATABASE shop")
            driver.execute_query("CREATE BRANCH trial FROM shop EXPIRES IN 1 HOUR")
        write(cluster)
        yield cluster


def write(cluster: Cluster, server: int = 1) -> None:
    with cluster.driver(server, "neo4j") as driver:
        for key in range(60):
            merge = "MERGE (n:Item {key: $key}) SET n.text = randomUUID(), n.at = datetime()"
            driver.execute_query(merge, key=key)


def keep_busy(seconds: float, work) -> None:
    end = time.monotonic() + seconds
    eventually(lambda: work() or time.monotonic() > end, "the time is over", seconds + 120)


def check_unharmed(cluster: Cluster, pids: list[int | None], since: int) -> None:
    cluster.wait_until_whole()
    write(cluster)
    assert [cluster.pid(server) for server in SERVERS] == pids
    assert len({str(cluster.read(server, TOTALS)) for server in SERVERS}) == 1
    with cluster.driver() as driver:
        assert driver.execute_query("MATCH (n:TTL) RETURN n").records
        assert driver.execute_query("RETURN 1", database_="shop@trial").records
    logs = [path.read_text() for path in cluster.place.data.glob("server_*/log/server.log")]
    assert len(logs) == len(SERVERS)
    said = "\n".join([*logs, cluster.command.output[since:]])
    assert [action for action in ACTIONS if action in said] == []


@pytest.mark.parametrize("paused", ["leader", "follower", "machine"])
def test_a_pause_beyond_every_timer(cluster: Cluster, paused: str) -> None:
    leader = cluster.wait_until_whole()
    pids = [cluster.pid(server) for server in SERVERS]
    since = len(cluster.command.output)
    victim = leader if paused == "leader" else leader % 3 + 1
    with ExitStack() as stack:
        for process in cluster.place.processes() if paused == "machine" else [cluster.pid(victim)]:
            stack.enter_context(frozen(process))
        if paused != "machine":
            write(cluster, victim % 3 + 1)
        keep_busy(limits.STALL_SECONDS_MAX + 5, bool)
    check_unharmed(cluster, pids, since)


def test_a_crash_of_all_and_then_the_checks_of_healthy_data(cluster: Cluster) -> None:
    before = [cluster.pid(server) for server in SERVERS]
    with cluster.without_restarts():
        for server in SERVERS:
            cluster.kill(server)
    eventually(lambda: not {cluster.pid(one) for one in SERVERS} & {None, *before}, "new servers")
    cluster.wait_until_whole()
    pids = [cluster.pid(server) for server in SERVERS]
    since = len(cluster.command.output)
    keep_busy(max(LOOK_SECONDS, FIRST_SECONDS) + 15, lambda: write(cluster))
    check_unharmed(cluster, pids, since)
