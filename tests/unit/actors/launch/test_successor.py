"""With ``--replace_if_empty``: which server a host starts, and when it founds a cluster."""

from __future__ import annotations

import json

import pytest

from rayft.actors.base.config import ConfigurationError, Member
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.empty_host import Survey, founding_obstacle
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
