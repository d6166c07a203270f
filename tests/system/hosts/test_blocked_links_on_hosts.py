"""Links that pass only some messages, with both transports. ``trials.py`` has the faults."""

import json
import os
from contextlib import suppress

import neo4j
import pytest
from neo4j.exceptions import Neo4jError

from tests.system.cluster.running import connect, eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import START_SECONDS, HostedDatabase
from tests.system.hosts.trials import TRIALS, run_trial
from tests.system.nemesis.wire import Link

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]


@pytest.fixture(scope="module", params=["sockets", "ray"])
def database(request):
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, ["--readers=0", f"--transport={request.param}"])
        database.start()
        yield database


def test_a_leader_behind_a_wrong_mtu_goes_and_status_names_it(database):
    rig, leader = database.rig, database.leader()
    others = [host.number for host in rig.hosts if host.number != leader]

    def status():
        words = "-m", "rayft", "status", "--json", "-a", database.address(others[0])
        found = json.loads(rig.client.run("python3", *words, status=None))
        return found if found.get("blocked") else None

    with connect(f"neo4j://{database.address(leader)}") as driver:
        driver.execute_query("CREATE (:Before)")
        rig.set_links({(leader, other): Link(packet_bytes_max=1_400) for other in others})
        try:
            query = neo4j.Query("CREATE (:Large {data: $data})", timeout=30)
            with suppress(Neo4jError):  # a write that was under way may end as unknown
                driver.execute_query(query, data=os.urandom(3_000))
            driver.execute_query(query, data=os.urandom(3_000))
            found = eventually(status, "status names a server", 60)
        finally:
            rig.heal()
    assert found["leader"] in others and found["blocked"] == [leader]
    assert [one["id"] for one in found["servers"] if one["may_be_stopped"]] == [leader]
    assert {one["id"] for one in found["servers"] if one["health"] != "up"} <= {leader}
    database.wait_until_well(START_SECONDS)


@pytest.mark.parametrize("fault", [name for name, trial in TRIALS.items() if trial.is_partial])
def test_the_others_go_on_and_are_not_blamed(database, fault):
    assert run_trial(database, TRIALS[fault], seconds=15).findings == []
