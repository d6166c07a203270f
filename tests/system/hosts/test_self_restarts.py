"""The false alarms of hosts that restart by themselves: a working majority stays as it is."""

import time
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest

from rayft.actors.launch.ray_renewal import EXPIRED_SECONDS
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import HostedDatabase
from tests.system.hosts.test_certificates_and_snapshots import DATA, issue, status

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]


@pytest.fixture
def database() -> Iterator[HostedDatabase]:
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, [DATA])
        yield database
        for number, command in database.commands.items():
            print(f"--- host {number}\n{command.output[-1500:]}")


def has_restarted(database: HostedDatabase, server: int) -> bool:
    return "starting anew" in database.commands[server].output


def keep_writing(database: HostedDatabase, server: int, seconds: float) -> None:
    end = time.monotonic() + seconds
    eventually(lambda: database.writes(server, 10) and time.monotonic() > end, "writes go on", 200)


def test_a_host_that_would_not_start_keeps_its_old_certificate(database: HostedDatabase) -> None:
    rig = database.rig
    issue(rig, 3600)
    database.start()
    rig[1].run("mv", "raft.json", "away")
    issue(rig, 10**7)
    eventually(lambda: has_restarted(database, 3), "the other hosts take their turns", 180)
    database.wait_until_well(120)
    assert "server 1: it would not start again: raft.json" in status(database, 1)
    assert [has_restarted(database, server) for server in (1, 2)] == [False, True]
    rig[1].run("mv", "away", "raft.json")
    eventually(lambda: has_restarted(database, 1), "host 1 restarts")
    database.wait_until_well(120)


def test_an_expiry_stops_no_server_that_the_majority_needs(database: HostedDatabase) -> None:
    rig = database.rig
    expires = issue(rig, 90)
    database.start()
    rig[3].cut_power()
    rig[3].switch_on()  # without its server
    issue(rig, 10**7)
    eventually(lambda: datetime.now(UTC) > expires, "the first certificates expire", 120)
    keep_writing(database, 1, 2.5 * EXPIRED_SECONDS)
    assert not any(has_restarted(database, server) for server in (1, 2))
    database.serve(rig[3])
    eventually(lambda: has_restarted(database, 2), "both restart when they can be spared", 180)
    database.wait_until_well(120)


def test_a_dead_gateway_stops_no_server_that_the_majority_needs(database: HostedDatabase) -> None:
    database.start()
    database.rig[1].cut_power()  # with Ray's head
    database.kill(2, "ray::GatewayActor")
    database.commands[2].wait_for("restarts as soon as that is safe")
    keep_writing(database, 3, 15)
    assert not has_restarted(database, 2)
    database.kill(3, "ray::GatewayActor")
    eventually(lambda: database.writes(2, 10), "a gateway returns when no other is left", 180)
