"""One long statement on three hosts, with and without readers. One host loses power midway."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

NODES, ROUNDS = 30_000, 4_000
READ = f"""
CYPHER runtime=parallel PROFILE MATCH (a:A) UNWIND range(1, {ROUNDS}) AS x
RETURN a.i % 3 AS k, count(*) AS n, sum(x) AS total ORDER BY k
"""
ANSWER = [[k, NODES // 3 * ROUNDS, NODES // 3 * sum(range(ROUNDS + 1))] for k in range(3)]


def _read(database, server):
    """The rows, and the processor seconds that each server has spent on parts."""
    with database.driver(server) as driver, driver.session(default_access_mode="READ") as session:
        result = session.run(READ)
        rows, plan = result.values(), result.consume().profile
    while not plan["operatorType"].startswith("Gather"):
        plan = plan["children"][0]
    seconds = Counter()
    for worker, each in plan["args"]["Workers"].items():
        seconds[int(worker.split()[1]) if "server" in worker else server] += each["Time"] / 1e9
    print("seconds of each server:", dict(seconds), plan["args"]["Details"])
    return rows, seconds


def _processor_seconds(host):
    return sum(map(int, host.run("ps", "-eo", "times=").split()))


def _readers(database):
    with database.driver(1) as driver, driver.session() as session:
        return sum(n for _, item, n in session.run("SHOW STORAGE INFO") if item == "readers")


@pytest.mark.parametrize("readers", [0, 2])
def test_each_host_does_a_third_and_none_is_needed(readers):
    with Rig(hosts=3) as rig, ThreadPoolExecutor(1) as pool:
        database = HostedDatabase(rig, [f"--readers={readers}"])
        database.start()
        leader = database.leader()
        with database.driver(leader) as driver, driver.session() as session:
            session.run(f"UNWIND range(1, {NODES}) AS i CREATE (:A {{i: i}})").consume()
        eventually(lambda: _readers(database) == 3 * readers, "all readers run", 60)

        rows, seconds = _read(database, leader)
        third = sum(seconds.values()) / 3
        assert rows == ANSWER and len(seconds) == 3
        assert all(0.6 * third < own < 1.4 * third for own in seconds.values()), seconds

        lost = next(host for host in rig.hosts[::-1] if host.number != leader)
        midway = _processor_seconds(lost) + third / 2
        running = pool.submit(_read, database, leader)
        eventually(lambda: _processor_seconds(lost) >= midway, "the host has done some parts", 120)
        lost.cut_power()
        rows, seconds = running.result()
        assert rows == ANSWER
        assert (
            0 < seconds[lost.number] < 0.8 * min(n for s, n in seconds.items() if s != lost.number)
        )
