"""The procedures of docs/guides/maintenance.md, while a client writes: ``make maintenance``.

``test_ray_up.py`` has the part that CI runs.
"""

import pytest

from tests.system.cluster.running import eventually
from tests.system.hosts import why_not
from tests.system.hosts.maintenance import Operator, operated, recipe

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(5400),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

# What ``rayft status`` says of each server in the middle of a change.
TRANSITIONS = {
    "tls": "also talks to hosts without TLS",
    "authority": "trusts 2 certificate authorities",
    "token": "also accepts the old token",
}


def change_secret(operator: Operator, secret: str, rebooted: int) -> None:
    with operator.step(f"a change of secrets ({secret})"):
        operator.follow(f"begin_{secret}")
        eventually(
            lambda: operator.type("rayft status || true").count(TRANSITIONS[secret]) == 3,
            "the status shows the transition",
        )
        operator.follow(f"finish_{secret}")
        if secret == "tls":
            operator.follow("renew_certificates")
        operator.reboot(operator.rig[rebooted])
        assert not operator.status()["transitions"]


def test_every_recipe() -> None:
    with operated(hosts=6, released=True) as operator:
        rig = operator.rig
        with operator.step("from the last release"):
            operator.upgrade()
            operator.reboot(rig[1])
        with operator.step("new environments"):
            operator.renew_environments()
            operator.reboot(rig[2])

        for secret, rebooted in zip(TRANSITIONS, (3, 1, 2), strict=True):
            change_secret(operator, secret, rebooted)

        for old, new, rebooted in ((1, 4, 3), (2, 5, 5), (3, 6, 4)):
            with operator.step(f"host {new} replaces host {old}"):
                operator.follow("certify_new_host", NEW_HOST=rig[new].address)
                operator.replace(rig[old], rig[new])
                operator.reboot(rig[rebooted])

        before = operator.servers()
        assert "all 3 hosts run" in operator.cluster.up()
        assert operator.servers() == before
        operator.client.stop()
        operator.cluster.down()
        assert "all 3 hosts run" in operator.cluster.up()
        operator.wait_until_united()
        count = operator.cluster.ask(6, "MATCH (w:Write) RETURN count(w)")
        assert count == f"[[{operator.client.acknowledged}]]"
        operator.cluster.down()


def test_the_boot_script_daemon_and_supervisor_of_the_last_release_start_this_one() -> None:
    with operated(hosts=3, released=True) as operator:
        first, second, _ = operator.members
        for host in operator.members:
            host.run("sh", "-c", "rayft/venv/bin/pip")
        with operator.step("a host reboots before its restart"):
            operator.reboot(first)
            assert "The versions differ" in operator.status()["summary"]
        with operator.step("a daemon starts its server again"):
            before = operator.servers()[2]
            daemon = operator.cluster.processes(second)["ray::rayft"]
            second.run("sh", "-c", f"kill -9 $(ps -o pid= --ppid {daemon})")
            eventually(lambda: operator.servers()[2] not in (None, before), "it is back", 240)
        with operator.step("a supervisor restarts, and its host reboots"):
            operator.type("healthy; rayft restart 3")
            operator.check_upgraded()
            operator.reboot(operator.rig[3])


def test_no_head_ends_the_server_of_another_host() -> None:
    with operated(hosts=3) as operator:
        first, second, third = operator.members

        def return_after(change: str, reason: str) -> None:
            before = operator.servers()
            first.run("bash", "-lc", f"rayft stop && cd rayft/data && {change} && rayft start")
            eventually(
                lambda: (
                    [reason in text for text in operator.status()["apart"].values()] == [True] * 2
                ),
                f"two hosts say that the first one {reason}",
            )
            # With Ray's defaults, a node would end at its next check, within five seconds.
            count = operator.client.acknowledged + 100
            eventually(lambda: operator.client.acknowledged > count, "writes go on", 120)
            assert operator.servers() | {1: 0} == before | {1: 0}

        def kill_server(number: int) -> None:
            before = operator.servers()[number]
            operator.rig[number].run("kill", "-9", str(before))
            eventually(lambda: operator.servers()[number] not in (None, before), "it is back", 120)
            operator.type("healthy")

        with operator.step("the head returns with older tables"):
            first.run("cp", "-a", "rayft/data/ray", "tables")
            kill_server(2)
            return_after("rm -r ray && mv ~/tables ray", "does not know this host")
        with operator.step("a rolling restart unites the hosts"):
            operator.follow("unite")
            operator.wait_until_united()
        with operator.step("a server dies while the temporary directory is full"):
            third.run("sh", "-c", "mount -o remount,size=64M /tmp && ! cat /dev/zero > /tmp/filler")
            eventually(lambda: "/tmp is full" in str(operator.status()["problems"]), "status warns")
            kill_server(3)
        with operator.step("the head returns with no tables and another token"):
            change = "rm -r ray && export RAY_AUTH_TOKEN=another"
            return_after(change, "refuses this host's token")
        assert int(second.run("sh", "-c", "du -sk /tmp/rayft-*").split()[0]) < 500


def test_the_first_host_returns_with_a_damaged_and_then_an_empty_disk() -> None:
    with operated(hosts=3) as operator:
        first, second, third = operator.members
        before = operator.servers() | {1: 0}
        with operator.step("the head's tables are damaged"):
            damage = "find rayft/data/ray -name 'MANIFEST*' -exec truncate --size=9 {} +"
            said = first.run("bash", "-lc", f"rayft stop && {damage} && rayft start")
            assert "its last start has failed" in said, said
            operator.type("healthy")
        with operator.step("the host returns with an empty disk"):
            first.cut_power()
            first.switch_on()
            first.run("sh", "-c", "cd rayft/data && rm -r ray server_1*")
            first.run("bash", "-lc", "rayft start; rayft stop")
        assert operator.servers() | {1: 0} == before
        with operator.step("a new server takes its place"):
            operator.cluster.write_members({2: second.address, 3: third.address, 4: first.address})
            lines = recipe("replace_host").replace("on $OLD_HOST", "#")  # as its comment says
            operator.type(lines, OLD_ID=1, NEW_ID=4, NEW_HOST=first.address)
            operator.wait_until_united()
