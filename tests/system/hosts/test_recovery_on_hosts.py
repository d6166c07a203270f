"""A recovery beside the old cluster, and entries that servers cannot apply, on real hosts."""

import json

import pytest

from tests.system.cluster.running import ROOT, connect, eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.database import START_SECONDS, HostedDatabase
from tests.system.hosts.test_empty_hosts import ask
from tests.system.hosts.test_forks_on_hosts import (
    BUG,
    count,
    data,
    hosted,
    list_hosts,
    wait_for_output,
    wait_for_write,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

RAYFT = "python3", "-m", "rayft"


@pytest.fixture
def database():
    yield from hosted(3)


def reboot(*hosts):
    for host in hosts:
        host.cut_power()
    for host in hosts:
        host.switch_on()


def cluster_id(host):
    identity = data(host) / f"server_{host.number}/identity.json"
    return json.loads(identity.read_text())["cluster_id"]


def recover(host, *flags, status=0):
    directory = f"rayft_data/server_{host.number}"
    confirmation = f"--yes-lose-data={cluster_id(host)}"
    return host.run(*RAYFT, "recover", directory, confirmation, *flags, status=status)


def serve_alone(database, host):
    list_hosts(host, {host.number: host})
    database.serve(host, "--join")
    wait_for_write(database, host.number)


def status(database, host):
    return database.rig[host].run(*RAYFT, "status", "-a", database.address(host), status=None)


def write(database, host, label, times):
    """Write as an application does, wherever the host's routing table says."""
    with connect(f"neo4j://{database.address(host)}") as driver:
        for _ in range(times):
            driver.execute_query(f"CREATE (:{label})")


def labels(database, host):
    query = "MATCH (n) WHERE NOT n:Sized RETURN labels(n)[0], count(*)"
    with database.driver(host) as driver:
        return dict(map(tuple, driver.execute_query(query).records))


def start_with_bug(database, faulty):
    for host in faulty:
        host.cut_power()
        (host.disk / "rayft/bug").mkdir()
        (host.disk / "rayft/bug/sitecustomize.py").write_text(BUG)
    database.environment.append(f"PYTHONPATH=/home/rayft/bug:{ROOT}")
    for host in faulty:
        database.switch_on(host)


def test_each_side_of_a_fork_keeps_its_writes_and_reports_the_other(database):
    rig = database.rig
    database.start()
    write(database, 3, "Before", 5)
    reboot(rig[3])
    wait_for_write(database, 1)
    original = cluster_id(rig[3])
    assert "still has a majority" in recover(rig[3], status=1)
    assert cluster_id(rig[3]) == original

    rig.cut([3], [1, 2])
    recover(rig[3])
    serve_alone(database, rig[3])
    rig.heal()
    for host in (1, 2, 3):
        eventually(lambda at=host: "has forked" in status(database, at), "a fork", START_SECONDS)
    rig[3].run(*RAYFT, "status", "-a", database.address(3), status=1)
    for host, label in ((1, "Old"), (2, "Old"), (3, "New")):
        write(database, host, label, 20)
    assert labels(database, 3) == {"Before": 5, "New": 20}
    assert not any("has ended" in command.output for command in database.commands.values())

    rig[3].cut_power()
    eventually(lambda: "has forked" not in status(database, 1), "the fork has ended")
    reboot(rig[1], rig[2])
    for host in (1, 2):
        database.serve(rig[host])
    for host in (1, 2):
        wait_for_write(database, host)
        assert labels(database, host) == {"Before": 5, "Old": 40}


def test_the_old_majority_does_not_take_over_from_a_recovered_server(database):
    rig = database.rig
    database.start()
    write(database, 3, "Before", 5)
    assert count(database, 3) == 5
    for host in (1, 2):
        rig[host].cut_power()
    reboot(rig[3])
    recover(rig[3])
    serve_alone(database, rig[3])
    for restarts in range(1, 4):
        for host in (1, 2):
            database.switch_on(rig[host])
        for host in (1, 2):
            database.commands[host].wait_for("recovered|ready: ", seconds=START_SECONDS)
        assert not database.writes(1, 10), "the old cluster takes writes"
        write(database, 3, "New", 10)
        assert labels(database, 3) == {"Before": 5, "New": 10 * restarts}
        for host in (1, 2):
            rig[host].cut_power()


def test_a_recovered_group_is_served_by_the_hosts_of_its_outdated_directories():
    with Rig(hosts=3) as rig:
        database = HostedDatabase(rig, tls=True)
        database.start()
        ask(database, 1, "CREATE GROUP ON SERVERS 1, 2, 3")
        ask(database, 1, "CREATE DATABASE sales OPTIONS {group: 1} WAIT")
        eventually(lambda: ask(database, 3, "MERGE (:Sale) RETURN 1", "sales"), "a write", 120)
        eventually(lambda: ask(database, 3, "MATCH (n) RETURN 1", "sales"), "a read")
        reboot(rig[3])
        identity = json.loads((data(rig[3]) / "group_1/server_3/identity.json").read_text())
        confirmation = f"--yes-lose-data={identity['cluster_id']}"
        command = *RAYFT, "recover", "rayft_data/group_1/server_3", confirmation
        with_tls = "env", *database.environment, *command
        assert "may still have a majority" in rig[3].run(*command, status=1)
        assert "still has a majority" in rig[3].run(*with_tls, status=1)

        reboot(rig[1], rig[2])
        rig[3].run(*with_tls)
        database.serve(rig[3])
        database.commands[3].wait_for("starting server", seconds=START_SECONDS)
        for host in (1, 2):
            database.serve(rig[host])
        for host in (1, 2):
            wait_for_output(database, host, "group 1 was recovered on another host")
            eventually(
                lambda at=host: ask(database, at, "MATCH (n) RETURN count(n)", "sales") == [1],
                f"host {host} serves the group",
                START_SECONDS,
            )


def test_followers_outlast_a_write_that_is_repeated_and_that_only_they_cannot_apply(database):
    database.start()
    leader = database.leader()
    followers = [host for host in database.rig.hosts if host.number != leader]
    start_with_bug(database, followers)
    for times in range(1, 6):
        database.wait_until_well(START_SECONDS)
        if database.leader() != leader:
            transfer = "transfer-leadership", str(leader), "-a", database.address(leader)
            database.rig[leader].run(*RAYFT, *transfer)
        write(database, leader, "Poison", 1)
        for output in (database.commands[host.number] for host in followers):
            eventually(
                lambda: output.output.count("has replaced its data") >= times,  # noqa: B023
                f"quarantine {times} has ended",
                START_SECONDS,
            )
    database.wait_until_well(START_SECONDS)
    assert [labels(database, host) for host in (1, 2, 3)] == [{"Poison": 5}] * 3
    assert "replaced more than 3 times" in status(database, leader)


def test_status_names_the_entry_that_no_server_can_apply(database):
    rig = database.rig
    database.start()
    write(database, 1, "Before", 5)
    write(database, 1, "Poison", 1)
    assert [count(database, host) for host in (1, 2, 3)] == [6, 6, 6]
    start_with_bug(database, rig.hosts)
    for host in (1, 2, 3):
        wait_for_output(database, host, "--before-entry")
    eventually(
        lambda: status(database, 1).count("cannot be applied") == 3, "all wait", START_SECONDS
    )
    said = rig[2].run(*RAYFT, "status", "-a", database.address(2), status=1)
    assert not any("has ended" in command.output for command in database.commands.values())

    index = said.partition("--before-entry ")[2].partition(",")[0]
    for host in (1, 2):
        rig[host].cut_power()
    reboot(rig[3])
    recover(rig[3], f"--before-entry={index}")
    serve_alone(database, rig[3])
    assert labels(database, 3) == {"Before": 5}
