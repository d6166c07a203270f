"""Copies, restored snapshots and failing followers beside servers that work, on real hosts."""

import json
import shutil

import pytest

from rayft.actors.database.hosts.hint_files import read_hints
from tests.project.manual.examples import examples
from tests.system.cluster.running import ROOT, eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import RPC_PORT, START_SECONDS, HostedDatabase

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

BUG = """
import sys

class Bug:
    def find_spec(self, name, path, target=None):
        if name == "rayft.actors.database.server.warm_up":
            from rayft.actors.database.state_machine import replica
            apply_logged = replica.apply_logged

            def faulty(root, write_sets):
                apply_logged(root, write_sets)
                assert "Poison" not in root.labels()

            replica.apply_logged = faulty

sys.meta_path.insert(0, Bug())
"""


def hosted(hosts):
    with Rig(hosts=hosts) as rig:
        database = HostedDatabase(rig, members=3)
        yield database
        for number, command in database.commands.items():
            print(f"--- host {number}\n{command.output[-2500:]}")


@pytest.fixture
def database():
    yield from hosted(3)


@pytest.fixture
def with_spare_hosts():
    yield from hosted(5)


def data(host):
    return host.disk / "rayft" / "rayft_data"


def copy(source, target):
    """Copy the files of a running server, whose temporary ones may vanish."""

    def attempt():
        shutil.rmtree(target, ignore_errors=True)
        try:
            return shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "log"))
        except shutil.Error:
            return None

    eventually(attempt, f"{source} is copied")


def list_hosts(host, hosts):
    listed = [[server, one.address, RPC_PORT] for server, one in hosts.items()]
    (host.disk / "rayft" / "coordination.json").write_text(json.dumps(listed))


def count(database, server):
    with database.driver(server) as driver:
        return driver.execute_query("MATCH (n) RETURN count(n)").records[0][0]


def wait_for_write(database, server):
    eventually(lambda: database.writes(server, 10), f"host {server} writes", START_SECONDS)


def wait_for_output(database, host, text):
    database.commands[host].wait_for(text, seconds=START_SECONDS)


def test_copies_leave_the_originals_alone(with_spare_hosts):
    database = with_spare_hosts
    rig = database.rig
    database.start()
    wait_for_write(database, 1)
    eventually(lambda: all(data(rig[one]).glob("*.members") for one in (1, 2)), "hints are saved")
    before = database.lives()
    # One copy has all files of its host, and one only the server's directory.
    copy(data(rig[1]), data(rig[4]))
    copy(data(rig[2]) / "server_2", data(rig[5]) / "server_2")

    for host, server in ((4, 1), (5, 2)):
        list_hosts(rig[host], {1: rig[1], 2: rig[2], 3: rig[3]} | {server: rig[host]})
        database.serve(rig[host], server=server)
        wait_for_output(database, host, f"is a copy of server {server}")
        rig[host].cut_power()
        rig[host].switch_on()
        rig[host].run("python3", "-m", "rayft", "forget-refusal", "rayft_data")

    for restarts in range(2):  # the log still has the address of the third original
        for host, server in ((4, 1), (5, 2)):
            if restarts:
                rig[host].cut_power()
                rig[host].switch_on()
            list_hosts(rig[host], {1: rig[4], 2: rig[5]})
            database.serve(rig[host], server=server)
        wait_for_write(database, 4)
        wait_for_write(database, 5)
        assert not database.rows([4])[3]["incarnation"], "the copies have met an original"
    assert count(database, 4) >= 5
    assert [count(database, server) for server in before] == [1, 1, 1]
    assert database.lives() == before
    assert database.is_well()
    assert not any("found server 3" in database.commands[host].output for host in (4, 5))


def test_the_recipe_for_a_copy_and_a_move(with_spare_hosts):
    database = with_spare_hosts
    rig = database.rig
    database.start()
    wait_for_write(database, 3)
    assert count(database, 3) == 1
    rig[3].cut_power()
    copy(data(rig[3]) / "server_3", rig[4].disk / "rayft/copy/server_3")
    copy(data(rig[3]), data(rig[5]))

    list_hosts(rig[5], {1: rig[1], 3: rig[5]})
    database.serve(rig[5], server=3)

    def has_moved():
        row = database.rows([1]).get(3, {})
        return rig[5].address in str(row) and database.is_well()

    eventually(has_moved, "server 3 is back at its new address", START_SECONDS)
    before = database.lives()

    (recipe,) = (one for one in examples("reference/disks.md", {7001: 7001}) if one.kind == "copy")
    cluster = json.loads((data(rig[5]) / "server_3/identity.json").read_text())["cluster_id"]
    rayft = 'rayft() { python3 -m rayft "$@"; }'
    script = f"{rayft}\n{{\n{recipe.code}}} <<< {cluster}"
    database.commands[4] = rig[4].start("bash", "-ec", script)
    wait_for_output(database, 4, "ready: ")
    shell = "python3", "-m", "rayft", "shell", "-c"
    rig[4].run(*shell, "CREATE (:Rehearsal)")
    assert "42" in rig[4].run(*shell, "MATCH (n) RETURN 40 + count(n)")
    assert count(database, 1) == 1
    assert database.lives() == before
    assert database.is_well()


def test_two_moved_servers_with_outdated_files_are_a_majority(with_spare_hosts):
    database = with_spare_hosts
    rig = database.rig
    database.start()
    originals = {server: rig[server] for server in (1, 2, 3)}
    for server, host in ((3, rig[4]), (2, rig[5])):
        wait_for_write(database, server)
        rig[server].cut_power()
        copy(data(rig[server]), data(host))
        list_hosts(host, originals | {server: host})
        database.serve(host, server=server)
        wait_for_write(database, host.number)
        database.wait_until_well(START_SECONDS)
    for file in (data(rig[4]) / "server_3.moved", data(rig[5]) / "server_2.moved"):
        eventually(lambda file=file: len(read_hints(file)["met"]) == 2, "both have met")

    rig[1].cut_power()
    rig[5].cut_power()
    rig[5].switch_on()
    database.serve(rig[5], server=2)
    wait_for_write(database, 5)


def test_the_newest_snapshot_steps_aside(database):
    rig = database.rig
    database.start()
    wait_for_write(database, 1)
    for server in (1, 2):
        assert count(database, server) == 1
        copy(data(rig[server]), rig[server].disk / "snapshot")
    starts = data(rig[3]) / "server_3/starts"
    for _ in range(2):
        saved = starts.read_bytes()
        wait_for_write(database, 3)
        eventually(
            lambda old=saved: starts.read_bytes() != old, "server 3 saves its last-seen records"
        )
    for host in rig.hosts:
        host.cut_power()
    for server in (1, 2):
        copy(rig[server].disk / "snapshot", data(rig[server]))
        database.switch_on(rig[server])
    wait_for_write(database, 1)
    assert all(database.writes(1 + number % 2, 10) for number in range(107))
    written = count(database, 1)

    database.switch_on(rig[3])
    wait_for_output(database, 3, "steps aside")
    assert database.writes(1, 10)
    assert count(database, 2) == written + 1
    assert not any("has ended" in database.commands[server].output for server in (1, 2))

    # Release 0.10.0 retired the majority here, and the manual says how to undo that.
    for server in (1, 2):
        rig[server].cut_power()
        (data(rig[server]) / f"server_{server}/rolled-back").write_text("older than")
        database.switch_on(rig[server])
        wait_for_output(database, server, "Release 0.10.0 could also mark")
    for server in (1, 2):
        rig[server].cut_power()
        for name in ("rolled-back", "starts"):
            (data(rig[server]) / f"server_{server}" / name).unlink()
    for server in (1, 2):
        database.switch_on(rig[server])
    wait_for_write(database, 1)
    assert count(database, 2) >= written + 2


def test_two_followers_that_cannot_apply_an_entry_take_the_leaders_state(database):
    rig = database.rig
    database.start()
    leader = database.leader()
    followers = [host for host in rig.hosts if host.number != leader]
    with database.driver(leader) as driver:
        driver.execute_query("CREATE (:Poison)")
    wait_for_write(database, leader)
    for host in followers:
        assert count(database, host.number) == 2
    for host in followers:
        host.cut_power()
        (host.disk / "rayft/bug").mkdir()
        (host.disk / "rayft/bug/sitecustomize.py").write_text(BUG)
    database.environment.append(f"PYTHONPATH=/home/rayft/bug:{ROOT}")
    for host in followers:
        database.switch_on(host)
    for host in followers:
        wait_for_output(database, host.number, "has replaced its data")
    database.wait_until_well(START_SECONDS)
    assert [count(database, host.number) for host in rig.hosts] == [2, 2, 2]
    assert not any("has ended" in command.output for command in database.commands.values())
