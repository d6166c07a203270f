"""Hosts with ``--replace_if_empty`` lose their data, and sometimes get it back."""

import json
import shutil
from contextlib import contextmanager, suppress

import pytest
from neo4j.exceptions import DriverError, Neo4jError

from tests.system.cluster.running import eventually
from tests.system.hosts import Rig, why_not
from tests.system.hosts.cluster import RayCluster
from tests.system.hosts.database import BOLT_PORT, RPC_PORT, START_SECONDS, HostedDatabase
from tests.system.hosts.test_forks_on_hosts import (
    count,
    data,
    list_hosts,
    wait_for_output,
    wait_for_write,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]

FOR_NAMES = """
echo "subjectAltName=$1" > new.ext
openssl req -newkey rsa:2048 -nodes -subj /CN=pods -keyout new.key -out new.csr
openssl x509 -req -in new.csr -CA ca.crt -CAkey ca.key -days 90 -extfile new.ext -out new.crt
"""


@contextmanager
def hosted(*flags, hosts=3):
    with Rig(hosts=hosts) as rig:
        database = HostedDatabase(rig, [*flags, "--channel_port=9100"], members=3)
        try:
            yield database
        finally:
            for number, command in database.commands.items():
                print(f"--- host {number}\n{command.output[-2500:]}")


@pytest.fixture
def database():
    with hosted("--replace_if_empty", hosts=4) as database:
        database.start()
        assert database.rows().keys() == {1, 2, 3}
        wait_for_write(database, 1)
        yield database


def program(host):
    return "env", f"RAYFT_ADDRESS={host.address}:{BOLT_PORT}", "python3", "-m", "rayft"


def rayft(host, *words, status=0):
    return host.run(*program(host), *words, status=status)


def has_good_status(host):
    return host.start(*program(host), "status").wait(START_SECONDS) == 0


def recover(host, directory):
    cluster_id = json.loads((data(host) / directory / "identity.json").read_text())["cluster_id"]
    rayft(host, "recover", f"rayft_data/{directory}", f"--yes-lose-data={cluster_id}")


def ask(database, host, query, name="neo4j"):
    """The first column of a statement's rows; None if it fails."""
    with (
        suppress(DriverError, Neo4jError, OSError),
        database.driver(host) as driver,
        driver.session(database=name) as session,
    ):
        return session.run(query).value()
    return None


def swap_disk(host, away, back=""):
    """Cut the power, and put the data aside as ``away``. Without ``back``, the host is empty."""
    host.cut_power()
    data(host).rename(data(host).with_name(away))
    if back:
        data(host).with_name(back).rename(data(host))


def wait_for_members(database, *ids):
    def are_members():
        rows = database.rows()
        roles = {row["role"] for row in rows.values()}
        return rows.keys() == set(ids) and roles == {"leader", "follower"} and database.is_well()

    eventually(are_members, f"the members are {ids}", START_SECONDS)


def wait_for_voters_of_second_group(database, *ids):
    voters = "SHOW SERVERS YIELD id, role WHERE role IN ['leader', 'follower'] RETURN id"
    eventually(lambda: ask(database, 1, voters, "system@1") == list(ids), f"{ids} vote", 120)


def test_an_empty_host_replaces_its_former_self(database):
    first = database.rig[1]  # Ray's head
    before = count(database, 2)
    swap_disk(first, "old")
    database.switch_on(first)
    wait_for_members(database, 2, 3, 4)
    assert count(database, 1) == before

    swap_disk(first, "new", back="old")
    database.switch_on(first)
    wait_for_output(database, 1, "has its outdated data")
    wait_for_write(database, 2)

    swap_disk(first, "old", back="new")
    database.switch_on(first)
    wait_for_members(database, 2, 3, 4)

    swap_disk(first, "second")  # this server was in another Ray cluster than its peers
    database.switch_on(first)
    wait_for_members(database, 2, 3, 5)
    assert count(database, 1) == count(database, 3) > before
    assert [database.lives()[one] for one in (2, 3)] == [1, 1]


def test_a_working_server_is_not_replaced(database):
    """An empty twin claims the address of server 3, and then only its id."""
    rig = database.rig
    before = database.lives()
    twin = rig[4]
    twin.run("ip", "address", "add", f"{rig[3].address}/32", "dev", "lo")
    database.serve(twin, server=3)
    wait_for_output(database, 4, "server 3 has this address, and still answers")
    twin.cut_power()
    twin.switch_on()

    listed = [[1, rig[1].address, RPC_PORT], [2, rig[2].address, RPC_PORT]]
    listed.append([3, twin.address, RPC_PORT])
    (twin.disk / "rayft" / "coordination.json").write_text(json.dumps(listed))
    database.serve(twin, server=3)
    wait_for_output(database, 4, "already has 3 voting servers")
    assert database.lives() == before
    assert database.is_well()


def test_two_empty_hosts_wait_for_a_recovery(database):
    rig = database.rig
    before = count(database, 3)
    for host in rig.hosts[:3]:
        host.cut_power()
    for host in rig.hosts[:2]:
        data(host).rename(data(host).with_name("old"))
        database.switch_on(host)
    for host in (1, 2):
        wait_for_output(database, host, f"no answer from {rig[3].address}")
    database.switch_on(rig[3])
    for host in (1, 2):
        wait_for_output(database, host, "run rayft recover")
        assert not list(data(rig[host]).glob("server_*"))

    rig[3].cut_power()
    rig[3].switch_on()
    recover(rig[3], "server_3")
    database.serve(rig[3])
    wait_for_members(database, 3, 4, 5)
    assert [count(database, host) for host in (1, 2, 3)] == [before] * 3

    for host in rig.hosts[:2]:  # together, the old directories are a majority of the old cluster
        swap_disk(host, "new", back="old")
    for host in rig.hosts[:2]:
        database.switch_on(host)
    for host in (1, 2):
        wait_for_output(database, host, "has its outdated data")
        assert "Bolt on" not in database.commands[host].output


def test_a_host_that_began_alone_does_not_begin_again():
    with hosted("--replace_if_empty") as database:
        rig = database.rig
        list_hosts(rig[1], {1: rig[1]})
        database.serve(rig[1])
        wait_for_write(database, 1)
        for number in (2, 3):
            list_hosts(rig[number], {1: rig[1], number: rig[number]})
            database.serve(rig[number], "--join")
            wait_for_output(database, number, "Bolt on")
            rayft(rig[1], "add-server", str(number), f"{rig[number].address}:{RPC_PORT}", "--wait")
        wait_for_members(database, 1, 2, 3)
        before = count(database, 2)

        swap_disk(rig[1], "old")
        database.switch_on(rig[1])
        wait_for_output(database, 1, "Bolt on")
        assert "a new cluster begins" not in database.commands[1].output
        wait_for_members(database, 2, 3, 4)
        assert [count(database, host) for host in (1, 2, 3)] == [before] * 3


def test_old_directories_do_not_start_beside_their_recovered_cluster():
    with hosted() as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 3)
        for host in rig.hosts:
            host.cut_power()
        rig[3].switch_on()
        recover(rig[3], "server_3")
        list_hosts(rig[3], {3: rig[3]})
        database.serve(rig[3], "--join")
        wait_for_write(database, 3)

        for number in (1, 2):
            database.switch_on(rig[number])
        for number in (1, 2):
            wait_for_output(database, number, "rayft recover has made|Bolt on")
            assert "Bolt on" not in database.commands[number].output
        assert count(database, 3) == 2


def test_every_group_replaces_a_lost_member(database):
    rig = database.rig
    assert ask(database, 1, "CREATE GROUP") == [1]
    ask(database, 1, "CREATE DATABASE sales OPTIONS {group: 1} WAIT")
    eventually(lambda: ask(database, 1, "MERGE (:Sale) RETURN 1", "sales"), "it is written")

    swap_disk(rig[2], "old")
    database.switch_on(rig[2])
    wait_for_members(database, 1, 3, 4)
    wait_for_voters_of_second_group(database, 1, 3, 4)
    eventually(lambda: has_good_status(rig[1]), "all is well", START_SECONDS)

    rig[3].cut_power()
    written = "MERGE (:Sale {late: true}) WITH 1 AS one MATCH (n:Sale) RETURN count(n)"
    eventually(lambda: ask(database, 2, written, "sales") == [2], "group 1 writes", START_SECONDS)


def test_a_host_outside_the_first_group_replaces_its_former_self(database):
    rig = database.rig
    list_hosts(rig[4], {host.number: host for host in rig.hosts})
    database.serve(rig[4], "--join")
    wait_for_output(database, 4, "ready: ")
    assert ask(database, 1, "CREATE GROUP ON SERVERS 2, 3, 4") == [1]
    eventually(lambda: has_good_status(rig[1]), "all is well", START_SECONDS)

    swap_disk(rig[4], "old")
    rig[4].switch_on()
    database.serve(rig[4], "--join")
    wait_for_voters_of_second_group(database, 2, 3, 5)
    eventually(lambda: has_good_status(rig[1]), "all is well again", 60)
    assert database.rows()[5]["role"] == "waiting"


def test_hosts_wait_for_their_volumes():
    def mount(host):
        host.run("sh", "-ec", "mkdir -p volume rayft_data; mount --bind volume rayft_data")

    with hosted("--replace_if_empty") as database:
        rig = database.rig
        for host in rig.hosts:
            mount(host)
        database.start()
        wait_for_write(database, 1)
        for number in (1, 2):
            rig[number].cut_power()
            database.switch_on(rig[number])
            wait_for_output(database, number, "nothing is mounted now|Bolt on")
            assert not list(data(rig[number]).glob("server_*"))
            mount(rig[number])
            wait_for_members(database, 1, 2, 3)

        # Without its record, a host replaces itself, and the volume then hides its directory.
        rig[1].cut_power()
        (rig[1].disk / "rayft" / ".rayft_volumes").unlink()
        database.switch_on(rig[1])
        wait_for_members(database, 2, 3, 4)
        mount(rig[1])
        wait_for_output(database, 1, "would not start again: .* mounted over it")
        eventually(lambda: "mounted over" in rayft(rig[2], "status", status=None), "it is shown")
        assert not has_good_status(rig[2])


def test_certificates_with_names_only():
    """The hosts have what pods have: names, one certificate for all, and output as JSON."""
    with Rig(hosts=3) as rig:
        names = {host.number: f"db-{host.number}.db" for host in rig.hosts}
        with (rig.common / "hosts").open("a") as file:
            file.writelines(f"{rig[number].address} {name}\n" for number, name in names.items())
        flags = ["--replace_if_empty", "--channel_port=9100", "--log_format=json", "--cores=1"]
        database = HostedDatabase(rig, flags, tls=True)
        rig[1].run("sh", "-ec", FOR_NAMES, "sh", ",".join(f"DNS:{one}" for one in names.values()))
        members = json.dumps([[number, name, RPC_PORT] for number, name in names.items()])
        for host in rig.hosts:
            (host.disk / "rayft" / "coordination.json").write_text(members)
            shutil.copy(rig[1].disk / "rayft" / "new.crt", host.disk / "rayft" / "host.crt")
            shutil.copy(rig[1].disk / "rayft" / "new.key", host.disk / "rayft" / "host.key")
        try:
            database.start()
            wait_for_write(database, 3)
            assert not any("Ray of its own" in one.output for one in database.commands.values())
            swap_disk(rig[1], "old")
            database.switch_on(rig[1])
            wait_for_members(database, 2, 3, 4)
            wait_for_write(database, 1)
            leader = {4: 1}.get(database.leader(), database.leader())
            wait_for_output(database, leader, '"log": "server"')
            for host in rig.hosts:
                logs = [path.read_text() for path in data(host).glob("server_*/log/*.log")]
                assert logs and not any("CERTIFICATE_VERIFY_FAILED" in text for text in logs)
                assert all(map(json.loads, database.commands[host.number].output.splitlines()))
        finally:
            for number, command in database.commands.items():
                print(f"--- host {number}\n{command.output[-2500:]}")


def test_ray_up_with_the_flag():
    with Rig(hosts=3) as rig:
        cluster = RayCluster(rig)
        file = cluster.directory / "cluster.yaml"
        flag = " --coordination_config_file"
        file.write_text(file.read_text().replace(flag, f" --replace_if_empty{flag}"))
        assert cluster.up().count("ready: ") == 2
        cluster.ask(2, "CREATE ()")

        rig[2].cut_power()
        shutil.rmtree(next(rig[2].disk.rglob("server_2")).parent)
        rig[2].switch_on()
        assert "under the new id 4" in cluster.up()
        ids = "SHOW SERVERS YIELD id RETURN id ORDER BY id"
        eventually(lambda: cluster.ask(1, ids) == "[[1], [3], [4]]", "2 is gone", START_SECONDS)
        assert cluster.ask(2, "MATCH (n) RETURN count(n)") == "[[1]]"
        assert "all is well" in cluster.run("rayft", "check")
        assert "is already running" in cluster.up()
        cluster.down()
