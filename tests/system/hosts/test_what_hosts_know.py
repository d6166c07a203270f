"""Gateways believe their own servers, and hosts remember what they have learnt."""

import shutil

import pytest

from rayft.actors.database.hosts.directories import REPORTS
from tests.system.cluster.running import eventually
from tests.system.hosts import why_not
from tests.system.hosts.database import RPC_PORT, START_SECONDS
from tests.system.hosts.test_empty_hosts import (
    has_good_status,
    hosted,
    rayft,
    recover,
    swap_disk,
    wait_for_members,
)
from tests.system.hosts.test_forks_on_hosts import (
    copy,
    count,
    data,
    list_hosts,
    wait_for_output,
    wait_for_write,
)
from tests.system.nemesis.wire import Link

pytestmark = [
    pytest.mark.slow,
    pytest.mark.cluster,
    pytest.mark.timeout(900),
    pytest.mark.skipif(bool(why_not()), reason=f"no hosts here: {why_not()}"),
]


def is_refused(database, host, reason):
    """Wait until a host gives this reason and only reports from then on, or is ready."""
    wait_for_output(database, host, f"{reason}|ready: ")
    return "ready: " not in database.commands[host].output and only_reports(database, host)


def only_reports(database, host):
    wait_for_output(database, host, REPORTS)
    return database.commands[host].process.poll() is None


def test_a_snapshot_from_before_the_cluster_grew_serves_nobody():
    with hosted() as database:
        rig = database.rig
        list_hosts(rig[1], {1: rig[1]})
        database.serve(rig[1])
        wait_for_write(database, 1)
        copy(data(rig[1]), rig[1].disk / "snapshot")
        for number in (2, 3):
            list_hosts(rig[number], {1: rig[1], number: rig[number]})
            database.serve(rig[number], "--join")
        for number in (2, 3):
            wait_for_output(database, number, "Bolt on")
            rayft(rig[1], "add-server", str(number), f"{rig[number].address}:{RPC_PORT}", "--wait")
        wait_for_members(database, 1, 2, 3)
        rig[1].cut_power()
        for number in (2, 3):
            wait_for_write(database, number)
        written = count(database, 2)

        copy(rig[1].disk / "snapshot", data(rig[1]))
        database.switch_on(rig[1])
        assert is_refused(database, 1, "has gone back to an older state")
        assert [count(database, host) for host in (2, 3)] == [written] * 2
        # Its log names no other host, but both commands ask those that have called it.
        assert "rayft replace-server 1 4" in rayft(rig[1], "status", status=1)
        refusal = rayft(rig[1], "recover", "rayft_data/server_1", "--yes-lose-data=x", status=1)
        assert "still has a majority" in refusal

        # It reaches nobody this time, so it elects itself, in a higher term than the others have.
        rig[1].cut_power()
        copy(rig[1].disk / "snapshot", data(rig[1]))
        rig[1].switch_on()
        rig.cut([1], [2, 3])
        for start in range(3):
            if start:
                rig[1].cut_power()
                rig[1].switch_on()
            database.serve(rig[1])
            wait_for_output(database, 1, "ready: ")
        rig.heal()
        ended = database.commands[1]

        def has_ended():
            assert [count(database, host) for host in (2, 3)] == [written] * 2
            return "has ended" in ended.output

        eventually(has_ended, "the snapshot retires", 120)
        assert only_reports(database, 1)
        assert all(database.writes(host, 10) for host in (2, 3))
        assert not has_good_status(rig[2])

        # It takes a write while it is alone, and then meets a server that has no leader.
        rig[3].cut_power()
        rig[1].cut_power()
        copy(rig[1].disk / "snapshot", data(rig[1]))
        rig[1].switch_on()
        rig.cut([1], [2])
        database.serve(rig[1])
        wait_for_write(database, 1)
        rig.heal()
        wait_for_output(database, 1, "has ended: .* has gone back to an older state")
        assert only_reports(database, 1)


def test_a_copy_and_a_directory_without_its_vote_end_for_good():
    with hosted(hosts=4) as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 1)
        copy(data(rig[1]), data(rig[4]))
        list_hosts(rig[4], {1: rig[4], 2: rig[2], 3: rig[3]})
        database.serve(rig[4], server=1)
        assert is_refused(database, 4, "is a copy of server 1")
        for host in rig.hosts:
            host.cut_power()
        rig[4].switch_on()
        database.serve(rig[4], server=1)
        assert is_refused(database, 4, "An earlier start was refused")

        for file in (data(rig[3]) / "server_3/raft").iterdir():
            file.write_bytes(b"\x55" * file.stat().st_size)
        database.switch_on(rig[3])
        assert is_refused(database, 3, "refused to start")


def test_an_empty_host_with_the_id_of_the_leader_disturbs_no_gateway():
    with hosted(hosts=4) as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 1)
        leader = database.leader()
        originals = {number: rig[number] for number in (1, 2, 3)}
        list_hosts(rig[4], originals | {leader: rig[4]})
        for start in range(2):  # its second incarnation is higher than the leader's
            database.serve(rig[4], server=leader)
            wait_for_output(database, 4, "no longer has its original data directory")
            assert only_reports(database, 4)
            assert all(database.writes(host, 10) for host in originals)
            if not start:
                rayft(rig[4], "forget-refusal", "rayft_data")
                assert database.commands[4].wait(START_SECONDS) == 2
        rig[4].cut_power()
        assert all(database.writes(host, 10) for host in originals)
        assert database.rows()[leader]["bolt_address"] == database.address(leader)
        assert database.lives() == dict.fromkeys(originals, 1)


def test_a_refusal_outlasts_a_power_cut_until_it_is_taken_back():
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
        for reason in ("rayft recover has made", "An earlier start was refused"):
            for number in (1, 2):
                database.switch_on(rig[number])
            assert all(is_refused(database, number, reason) for number in (1, 2))
            for host in rig.hosts:
                if host.is_on:
                    host.cut_power()

        for number in (1, 2):
            rig[number].switch_on()
            assert "has forgotten a refusal" in rayft(rig[number], "forget-refusal", "rayft_data")
            database.serve(rig[number])
        wait_for_write(database, 1)


def test_a_server_without_a_majority_ends_beside_its_recovered_cluster():
    with hosted() as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 3)
        rig[2].cut_power()
        rig[3].cut_power()
        rig[3].switch_on()
        recover(rig[3], "server_3")
        list_hosts(rig[3], {3: rig[3]})
        database.serve(rig[3], "--join")
        wait_for_output(database, 1, "has ended: .* rayft recover has made")
        assert only_reports(database, 1)
        wait_for_write(database, 3)


def test_hosts_with_another_token_found_no_cluster():
    with hosted() as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 3)
        for number in (1, 2):
            rig[number].cut_power()
            shutil.rmtree(data(rig[number]))
            (rig[number].disk / "rayft/.ray/auth_token").write_text("fedcba9876543210" * 4)
        for reason in ("has another token", "where there has been data"):
            for number in (1, 2):
                database.switch_on(rig[number])
            for number in (1, 2):
                wait_for_output(database, number, f"{reason}|a new cluster begins")
                assert "a new cluster begins" not in database.commands[number].output
            for host in rig.hosts:
                if host.is_on:
                    host.cut_power()


def test_a_named_host_joins_no_other_cluster():
    with hosted("--replace_if_empty", "--cluster_name=production") as database:
        rig = database.rig
        database.start()
        wait_for_write(database, 1)
        swap_disk(rig[1], "old")
        list_hosts(rig[1], {1: rig[1]})
        rig[1].switch_on()
        database.serve(rig[1], "--cluster_name=staging")
        wait_for_output(database, 1, "a new cluster begins|under the new id")
        wait_for_write(database, 1)
        assert count(database, 1) == 1
        wait_for_write(database, 2)
        assert count(database, 3) >= 2
        assert database.rows([2]).keys() == {1, 2, 3}
        assert count(database, 1) == 1

        rig[1].cut_power()
        database.switch_on(rig[1])
        assert is_refused(database, 1, "belongs to the cluster staging")


def test_a_volume_that_returns_displaces_its_unfinished_replacement():
    with hosted("--replace_if_empty") as database:
        rig = database.rig
        database.start()
        for _ in range(40):
            eventually(lambda: database.writes(1, 500_000), "it is written", START_SECONDS)
        swap_disk(rig[3], "old")
        rig[3].switch_on()
        rig.set_links({(host, 3): Link(mbit_per_second=2) for host in (1, 2)})
        database.serve(rig[3])
        eventually(
            lambda: database.rows([1]).get(4, {}).get("role") == "joining",
            "4 copies",
            START_SECONDS,
        )
        swap_disk(rig[3], "new", back="old")
        rig[3].switch_on()
        rig.set_links({})
        database.serve(rig[3])
        wait_for_members(database, 1, 2, 3)
        eventually(lambda: has_good_status(rig[1]), "all is well", 60)
