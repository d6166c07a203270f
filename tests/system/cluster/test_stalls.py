"""Statements that hold the interpreter of a real server, or end its process."""

import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import neo4j
import pytest
from neo4j.exceptions import DatabaseError
from running import SERVERS, Cluster, eventually, frozen, new_place, raft_info, values

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

REGISTER = """
import ctypes, os, rayft

def hold(milliseconds, times):
    for _ in range(times):
        ctypes.PyDLL(None).usleep(1000 * milliseconds)  # unlike CDLL, this keeps the lock
    return times

def crash():
    os._exit(1)

with rayft.connect() as database:
    database.register(hold)
    database.register(crash)
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with new_place() as place:
        cluster = Cluster(place, "--allow_user_functions")
        cluster.start()
        registering = place.run_program([sys.executable, "-c", REGISTER])
        assert registering.wait() == 0, registering.output
        yield cluster


def leadership(cluster: Cluster) -> tuple[int, int]:
    leader = cluster.wait_until_whole()
    info = eventually(lambda: raft_info(cluster.address(leader)), "the leader answers")
    return leader, info[1]


def hold_on(cluster: Cluster, server: int, milliseconds: int, times: int) -> None:
    query = neo4j.Query(f"RETURN hold({milliseconds}, {times})", metadata={"rayft.read": "local"})
    with cluster.driver(server) as driver, driver.session(default_access_mode="READ") as session:
        assert values(session, query) == [[times]]


@pytest.mark.parametrize("holds", [(5_000, 1), (1_500, 12), (400, 40)])
@pytest.mark.parametrize("stalled", ["leader", "followers", "all"])
def test_a_function_that_holds_the_interpreter_causes_no_election(
    cluster: Cluster, stalled: str, holds: tuple[int, int]
) -> None:
    leader, term = leadership(cluster)
    servers = [s for s in SERVERS if stalled == "all" or (s == leader) == (stalled == "leader")]
    with ThreadPoolExecutor() as pool, cluster.driver(leader) as driver:
        calls = [pool.submit(hold_on, cluster, server, *holds) for server in servers]
        with driver.session() as session:
            while not all(call.done() for call in calls):
                session.run("CREATE (:Beside)").consume()
            for call in calls:
                call.result()
            session.run("CREATE (:Afterwards)").consume()
    assert leadership(cluster) == (leader, term)


def test_no_proxy_heartbeats_for_a_stopped_leader(cluster: Cluster) -> None:
    leader, _ = leadership(cluster)
    others = [server for server in SERVERS if server != leader]
    with frozen(cluster.pid(leader)):
        eventually(
            lambda: any((raft_info(cluster.address(s)) or (False,))[0] for s in others),
            "another server leads, well before a stall would be given up",
            seconds=20,
        )


def test_a_statement_that_kills_its_server_does_so_twice(cluster: Cluster) -> None:
    leadership(cluster)
    before = {server: cluster.pid(server) for server in SERVERS}
    with cluster.driver(1, "neo4j") as driver, pytest.raises(DatabaseError, match="Two servers"):
        driver.execute_query("CREATE (:Poison {x: crash()})")
    leadership(cluster)
    assert 1 <= sum(cluster.pid(server) != before[server] for server in SERVERS) <= 2
    assert cluster.read(1, "MATCH (n:Poison) RETURN n") == []
