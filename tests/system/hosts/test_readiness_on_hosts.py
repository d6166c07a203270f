"""What Kubernetes would hear from hosts with two groups, whose disks fill up or are lost."""

from contextlib import closing, suppress
from http.client import HTTPConnection

import pytest

from rayft.actors.base.limits import DISK_FREE_BYTES_MIN
from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import START_SECONDS, HostedDatabase
from tests.system.hosts.test_groups_on_hosts import run

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

FLAGS = ["--durability_directory=data", "--replace_if_empty", "--channel_port=9100"]


def passes(database, host, question):
    with suppress(OSError), closing(HTTPConnection(database.address(host), timeout=30)) as client:
        client.request("GET", f"/health/{question}")
        return client.getresponse().status == 200
    return False


def wait_until_ready(database):
    def are_ready():
        return all(passes(database, host, "caught-up") for host in (1, 2, 3))

    eventually(are_ready, "all hosts are ready", START_SECONDS)


def test_hosts_stay_ready_while_all_disks_are_nearly_full():
    with Rig(hosts=3, disk_mib=(DISK_FREE_BYTES_MIN >> 20) + 100) as rig:
        database = HostedDatabase(rig, FLAGS)
        database.start()
        for host in rig.hosts:
            host.run("fallocate", "--length=110M", "filler")
        eventually(
            lambda: (
                sum("disk is nearly full" in row["note"] for row in database.rows().values()) == 3
            ),
            "all disks are nearly full",
        )
        wait_until_ready(database)
        assert not passes(database, 1, "writable")


def test_a_replacement_is_ready_only_as_a_member_of_both_groups():
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, FLAGS)
        database.start()
        run(database, "CREATE GROUP ON SERVERS 1, 2, 3")
        eventually(lambda: passes(database, 3, "caught-up?group=1"), "group 1 runs", START_SECONDS)
        eventually(lambda: passes(database, 2, "stoppable"), "host 2 can be spared")

        rig[3].cut_power()
        eventually(lambda: not passes(database, 2, "stoppable"), "host 2 is needed")
        rig[3].switch_on()
        rig[3].run("rm", "-r", "data")
        database.serve(rig[3])
        eventually(lambda: passes(database, 3, "caught-up"), "host 3 is ready", START_SECONDS)
        roles = {row["id"]: row["role"] for row in run(database, "SHOW SERVERS", "system@1")}
        assert roles.get(4) in ("follower", "leader"), roles
        eventually(lambda: passes(database, 2, "stoppable"), "host 2 can be spared again")
