"""Two zones with a host each, and a far one: routing, ``status``, and the loss of a zone."""

import json

import pytest

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import BOLT_PORT, HostedDatabase
from tests.system.hosts.layouts import CLI
from tests.system.hosts.test_head_lost import write
from tests.system.nemesis.wire import Link

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

# The driver reads, and asks for a new table between its reads.
READING = """
import sys, time, neo4j
with neo4j.GraphDatabase.driver(sys.argv[1]) as driver:
    for _ in range(20):
        result = driver.execute_query("RETURN 1", routing_="r", database_="neo4j")
        print(result.summary.server.address)
        time.sleep(0.2)
"""


def test_zones():
    with Rig(hosts=3) as rig:
        flags = ["--zone=1=a,2=b,3=far", "--preferred_leader=b", "--bolt_routing_table_ttl=1"]
        database = HostedDatabase(rig, ["--readers=0", *flags])
        database.start()
        rig.set_links(dict.fromkeys([(1, 3), (3, 1), (2, 3), (3, 2)], Link(delay_ms=60)))
        eventually(lambda: database.leader() == 2, "the preferred zone leads", 180)

        def readers(host, url):
            addresses = rig[host].run("python3", "-c", READING, f"neo4j://{url}").split()
            return {server for server in (1, 2, 3) if database.address(server) in addresses}

        def status():
            words = "status", "--json", f"--address={database.address(1)}"
            return json.loads(rig[1].run(*CLI, *words, status=None))

        eventually(lambda: readers(3, database.address(3)) == {3}, "the far zone reads at home", 60)
        assert 3 not in readers(1, database.address(1))
        assert 3 not in readers(1, f"localhost:{BOLT_PORT}"), "no gateway has this name"
        assert readers(1, f"{database.address(1)}?policy=far") == {3}
        assert [server["zone"] for server in status()["servers"]] == ["a", "b", "far"]
        assert status()["zone_tolerance"]["survives"]

        rig[2].cut_power()
        eventually(lambda: database.leader() in (1, 3), "another zone leads", 60)
        write(database, 1, "without zone b")
        assert status()["zone_tolerance"]["needed"] == ["a", "far"]
        assert 2 not in readers(1, f"{database.address(1)}?policy=b")
