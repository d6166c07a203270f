"""A directory at a new address is kept away from the cluster of its original."""

import json
from types import SimpleNamespace

import pytest

from rayft.actors.base.config import Member
from rayft.actors.database.hosts.hint_files import remember_members
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.options import parse
from rayft.actors.launch.planning import plan_launch
from rayft.actors.launch.relocation import Relocation
from rayft.actors.launch.supervisor import Supervisor

ORIGINALS = {number: f"10.0.0.{number}:7001" for number in (1, 2, 3)}
COPY = Member(1, "10.0.1.1", 7001)


@pytest.fixture
def directory(tmp_path):
    DataDirectory.open(tmp_path / "server_1", 1, durable=False).close()
    return tmp_path / "server_1"


@pytest.mark.parametrize(
    ("own", "has_moved"),
    [(Member(1, "10.0.0.1", 7001), False), (Member(1, "10.0.0.1", 7002), True), (COPY, True)],
)
def test_a_move_is_remembered_after_the_log_has_the_new_address(directory, own, has_moved):
    relocation = Relocation(directory, own)
    relocation.record_address("")
    assert not relocation.has_moved
    relocation.record_address(ORIGINALS[1])
    remember_members(directory, {1: f"{own.host}:{own.rpc_port}"})
    assert Relocation(directory, own).has_moved == has_moved


def called_by(directory, own, found=()):
    """The addresses that a starting host calls, if its file is outdated but for its own entry."""
    listed = [[1, own.host, own.rpc_port], [2, "10.0.0.2", 7001], [3, "10.0.0.3", 7001]]
    file = directory.parent / "coordination.json"
    file.write_text(json.dumps(listed))
    flags = [f"--coordination_config_file={file}", f"--durability_directory={directory.parent}"]
    host = SimpleNamespace(head=None, relocation=Relocation(directory, own))
    plan = plan_launch(parse(["--server_id=1", *flags]))
    supervisor = Supervisor(plan, {}, print, local=True, host=host)
    called = set()
    supervisor._neighbours = SimpleNamespace(
        find=lambda places, **_: called.update(places.values()), known=lambda: found
    )
    supervisor._places = {2: "10.0.1.2:7001", 3: "10.0.1.3:7001"}
    supervisor._find_others(ask_ray=False)
    return called - {f"{own.host}:{own.rpc_port}", ORIGINALS[2], ORIGINALS[3]}


def test_servers_that_have_both_moved_find_each_other_again(directory):
    remember_members(directory, ORIGINALS)
    second = Introduction("server", 2, 1, None, address="10.0.1.2:7001")
    assert called_by(directory, COPY, [second]) == set()
    assert called_by(directory, COPY) == {second.address}
    assert called_by(directory, Member(1, "10.0.2.1", 7001)) == set(), "a copy of the moved one"
