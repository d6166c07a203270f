"""Statements that hold the interpreter of a real server, or end its process."""

from __future__ import annotations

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

def hold(seconds):
    ctypes.PyDLL(None).sleep(seconds)  # unlike CDLL, this keeps the interpreter's lock
    return seconds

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


def hold_on(cluster: Cluster, server: int) -> None:
    query = neo4j.Query("RETURN hold(5)", metadata={"rayft.read": "local"})
    with cluster.driver(server) as driver, driver.session(default_access_mode="READ") as session:
        assert values(session, query) == [[5]]


@pytest.mark.parametrize("stalled", ["leader", "followers", "all"])
def test_a_function_that_holds_the_interpreter_causes_no_election(
    cluster: Cluster, stalled: str
) -> None:
    leader, term = leadership(cluster)
    servers = [s for s in SERVERS if stalled == "all" or (s == leader) == (stalled == "leader")]
    with ThreadPoolExecutor() as pool, cluster.driver(leader) as driver:
        holds = [pool.submit(hold_on, cluster, server) for server in servers]
        with driver.session() as session:
            while not all(hold.done() for hold in holds):
                session.run("CREATE (:Beside)").consume()
            for hold in holds:
                hold.result()
            session.run("CREATE (:Afterwards)").consume()
    assert leadership(cluster) == (leader, term)


def test_nobody_vouches_for_a_stopped_leader(cluster: Cluster) -> None:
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
