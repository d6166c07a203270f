"""With ``--replace_if_empty``: which server a host starts, and when it bootstraps a cluster."""

import json

import pytest

from rayft.actors.base.config import ConfigurationError, Member
from rayft.actors.database.hosts.hint_files import remember_members
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.options import read_options
from rayft.actors.launch.planning import plan_launch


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
    assert (planned.servers[0].member.server_id, planned.servers[0].cluster_size) == (2, 0)


def test_a_grown_file_may_list_the_id_of_a_replacement(tmp_path):
    make_directory(tmp_path, 4, {1: 1, 4: 2, 3: 3})
    assert hosts_of(plan(tmp_path, 2, size=5)) == {1: "db-1", 3: "db-3", 4: "db-2", 5: "db-5"}


def test_loopback_addresses_are_refused(tmp_path):
    with pytest.raises(ConfigurationError, match="list the hosts' own addresses"):
        plan(tmp_path, 2, host="127.0.0.{}")


@pytest.mark.parametrize(("is_member", "called"), [(False, {2, 3, 4}), (True, {4})])
def test_only_a_new_replacement_calls_members_that_its_file_lacks(tmp_path, is_member, called):
    """A directory with data may be a copy."""
    make_directory(tmp_path, 4, {1: 1, 4: 1, 2: 2, 3: 3}, is_member=is_member)
    assert hosts_of(plan(tmp_path, 1, size=1)).keys() == called


def test_empty_servers_of_one_machine_found_nothing_beside_a_member(tmp_path):
    flags = [f"--durability_directory={tmp_path}"]
    assert all(one.bootstraps for one in plan_launch(read_options(flags)).servers)
    make_directory(tmp_path, 3)
    servers = plan_launch(read_options(flags)).servers
    assert [one.bootstraps for one in servers] == [False, False, True]


def test_an_unreadable_directory_is_not_taken_for_none(tmp_path, monkeypatch):
    def refuse(_):
        raise PermissionError

    make_directory(tmp_path, 4)
    monkeypatch.setattr(DataDirectory, "holds_identity", refuse)
    assert plan(tmp_path, 2).servers[0].member.server_id == 4
