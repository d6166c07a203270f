"""With ``--replace_if_empty``: which server a host starts, and when it founds a cluster."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from rayft.actors.base.config import ConfigurationError, Member
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import empty_host
from rayft.actors.launch.empty_host import Survey, founding_obstacle, is_succeeded
from rayft.actors.launch.hint_files import remember_members
from rayft.actors.launch.options import plan_launch, read_options

ONE = Member(1, "db-1", 7001)
THREE = Member(3, "db-3", 7001)


def plan(root, server_id, *flags, size=3, host="db-{}"):
    file = root / "coordination.json"
    file.write_text(json.dumps([[n, host.format(n), 7001] for n in range(1, size + 1)]))
    arguments = [f"--server_id={server_id}", f"--coordination_config_file={file}"]
    arguments += [f"--durability_directory={root}", "--replace_if_empty", *flags]
    return plan_launch(read_options(arguments))


def make_directory(root, server_id, hosts=None, *, is_member=True):
    directory = DataDirectory.open(root / f"server_{server_id}", server_id, durable=False)
    if is_member:
        directory.join("0123456789abcdef" * 2)
    directory.close()
    if hosts:
        remember_members(directory.path, {one: f"db-{host}:7001" for one, host in hosts.items()})


def hosts_of(planned):
    return {one.server_id: one.host for one in planned.coordination.members}


def test_the_next_start_finds_the_new_id(tmp_path):
    make_directory(tmp_path, 5, {4: 1, 5: 2, 3: 3})
    planned = plan(tmp_path, 2, "--zone=1=a,2=b,3=c")
    (server,) = planned.servers
    assert (server.member, server.joins) == (Member(5, "db-2", 7001), True)
    assert server.directory == tmp_path / "server_5"
    assert hosts_of(planned) == {3: "db-3", 4: "db-1", 5: "db-2"}
    assert (planned.listed_id, planned.zones.of(5), planned.warnings) == (2, "b", ())


def test_a_directory_is_found_without_its_hints(tmp_path):
    make_directory(tmp_path, 4)
    assert plan(tmp_path, 2).servers[0].member.server_id == 4


def test_the_newest_member_is_started(tmp_path):
    make_directory(tmp_path, 2, {2: 2})
    make_directory(tmp_path, 4, {4: 2})
    make_directory(tmp_path, 5, {5: 2}, is_member=False)
    assert plan(tmp_path, 2).servers[0].member.server_id == 4


def test_the_directories_of_other_entries_are_left_alone(tmp_path):
    make_directory(tmp_path, 1)
    make_directory(tmp_path, 4, {4: 3})
    planned = plan(tmp_path, 2)
    assert (planned.servers[0].member.server_id, planned.successor_size) == (2, 0)


def test_a_grown_file_may_list_the_id_of_a_successor(tmp_path):
    make_directory(tmp_path, 4, {1: 1, 4: 2, 3: 3})
    assert hosts_of(plan(tmp_path, 2, size=5)) == {1: "db-1", 3: "db-3", 4: "db-2", 5: "db-5"}


def test_loopback_addresses_are_refused(tmp_path):
    with pytest.raises(ConfigurationError, match="list the hosts' own addresses"):
        plan(tmp_path, 2, host="127.0.0.{}")


def status(cluster_id="", last_index=0):
    return {"cluster_id": cluster_id, "last_index": last_index}


@pytest.mark.parametrize(
    ("survey", "reason"),
    [
        (Survey(empty=[ONE, THREE]), ""),
        (Survey(empty=[ONE], statuses={THREE: status()}, is_called=True), ""),
        (Survey(empty=[ONE], silent=[THREE]), "no answer from db-3:7001"),
        (Survey(empty=[ONE], statuses={THREE: status("ab")}), "run rayft recover"),
        (Survey(empty=[ONE], statuses={THREE: status(last_index=1)}), "run rayft recover"),
        (Survey(empty=[ONE, THREE], is_called=True), "does not list"),
    ],
)
def test_a_cluster_is_founded_only_if_all_hosts_are_empty(survey, reason):
    obstacle = founding_obstacle(survey)
    assert reason in obstacle
    assert bool(obstacle) == bool(reason)


@pytest.mark.parametrize(
    ("own_id", "ids_at_its_address", "expected"),
    [(1, [4], True), (1, [1], False), (1, [1, 4], False), (4, [1], False), (1, [], False)],
)
def test_a_directory_is_outdated_if_only_a_later_id_has_its_address(
    own_id, ids_at_its_address, expected
):
    members = [(9, "VOTER", "db-3:7001")]
    members += [(one, "VOTER", "db-1:7001") for one in ids_at_its_address]
    assert is_succeeded(Member(own_id, "db-1", 7001), {"members": members}) == expected


@pytest.mark.parametrize("started_at", [0, 25, 30])
def test_hosts_that_start_at_different_times_found_together(tmp_path, monkeypatch, started_at):
    """The last host starts at second 30. A host that founded sooner would fall silent for it."""
    clock = SimpleNamespace(now=started_at)

    def wait(seconds):
        clock.now += seconds

    def survey(*_):
        return Survey(empty=[ONE, THREE]) if clock.now >= 30 else Survey(silent=[THREE])

    monkeypatch.setattr(empty_host, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(empty_host._EmptyHost, "_survey", survey)
    lines = []
    host = empty_host._EmptyHost(plan(tmp_path, 2), None, SimpleNamespace(wait=wait), lines.append)
    assert host.wait() == 2
    assert clock.now == 30 + empty_host.CALLED_SECONDS + empty_host.LINGER_SECONDS
    assert sum("warning" in line for line in lines) == (started_at == 0)


def test_an_unreadable_directory_is_not_taken_for_none(tmp_path, monkeypatch):
    def refuse(_):
        raise PermissionError

    make_directory(tmp_path, 4)
    monkeypatch.setattr(DataDirectory, "holds_identity", refuse)
    assert plan(tmp_path, 2).servers[0].member.server_id == 4
