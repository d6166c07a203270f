"""How a server ends when it is told to."""

from types import SimpleNamespace
from typing import Any, cast

import pytest

from rayft.actors.base import formats
from rayft.actors.database.databases.catalog import Catalog, GroupRecord
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.transport import LOST, OUTDATED, REMOVED
from rayft.actors.database.server.server_process import ServerProcess
from rayft.actors.database.storage.data_directory import ServerIdentity
from tests.unit.actors.database.gateway.cluster.test_out_of_sight import Handle

OURS = "ab" * 16
THEIRS = "cd" * 16


def give_cluster(server, cluster_id, path=None):
    server._directory = SimpleNamespace(identity=ServerIdentity(2, 1, cluster_id, 1), path=path)
    server._cluster_name = ""
    server._tell_decision = lambda *_, **__: None
    server._first_ids = ()


@pytest.mark.parametrize("hand_over", [False, True])
def test_a_server_that_is_told_to_stop_shortens_its_next_start(hand_over: bool) -> None:
    """It hands over, takes a snapshot, and only then ends the threads that do so."""
    done: list[str] = []
    server = ServerProcess(cast(Any, None))
    server._assembly = cast(
        Any,
        SimpleNamespace(
            machine_thread=SimpleNamespace(save_before_end=lambda _: done.append("snapshot")),
            close=lambda: done.append("close"),
        ),
    )
    server._loop = cast(Any, SimpleNamespace(stop=lambda: done.append("end")))
    server._hand_over = lambda: done.append("hand over")  # type: ignore[method-assign]
    server.stop(hand_over)
    assert done == ["hand over", "snapshot", "end", "close"][not hand_over :]


@pytest.mark.parametrize(("group", "expected"), [(0, [2, 4]), (1, [2, 3, 4])])
def test_the_first_groups_upgrade_does_not_end_the_hosts_of_other_groups(group, expected):
    server, refused = ServerProcess(SimpleNamespace(server_id=1, group=group)), []
    sender = EnvelopeSealer(1, 1, "")
    sender.format_in_force = formats.NEWEST
    server._assembly = SimpleNamespace(
        sender=sender,
        server=SimpleNamespace(was_removed=lambda _: False),
        core=SimpleNamespace(membership={1: "voter", 2: "witness"}),
    )
    catalog = Catalog().with_group(GroupRecord(1, servers=(1, 2, 3)))
    server._catalog_file = SimpleNamespace(catalog=catalog)
    give_cluster(server, "")
    server._refuse = lambda newcomer, *_: refused.append(newcomer.server_id)
    old = {"format": formats.NEWEST - 1, "group": group}
    server.introduce([Introduction("server", host, 1, None, **old) for host in (2, 3, 4)])
    assert refused == expected


@pytest.mark.parametrize("kind", [LOST, OUTDATED, REMOVED])
@pytest.mark.parametrize(("leader", "ends"), [(0, True), (2, True), (1, False), (3, False)])
def test_only_its_leader_can_refuse_a_server_that_has_one(kind, leader, ends, tmp_path):
    server = ServerProcess(SimpleNamespace(server_id=1, group=0))
    ended = []
    server._incarnation = 1
    server._catalog_file = SimpleNamespace(catalog=Catalog())
    give_cluster(server, "", tmp_path)
    core = SimpleNamespace(leader=leader)
    sender = EnvelopeSealer(1, 1, "")
    server._assembly = SimpleNamespace(is_in_majority=bool(leader), core=core, sender=sender)
    server._end = lambda *decision: ended.append(decision)
    server.refused(2, kind, "why", NO_NAME)
    assert ended == [(kind, "why")] * ends


def leaderless_server(told, path=None):
    """Server 1 of a cluster that has removed all others. ``told`` gets what it does about them."""
    server = ServerProcess(SimpleNamespace(server_id=1, group=0))
    give_cluster(server, OURS, path)
    server._incarnation = 1
    server._catalog_file = SimpleNamespace(catalog=Catalog())
    server._assembly = SimpleNamespace(
        sender=EnvelopeSealer(1, 1, OURS),
        server=SimpleNamespace(was_removed=lambda _: True),
        core=SimpleNamespace(membership={1: "voter"}),
        is_in_majority=False,
    )
    server._transport = SimpleNamespace(refuse=lambda _, kind, reason: told.append(kind))
    server._end = lambda kind, reason: told.append(kind)
    return server


@pytest.mark.parametrize(("cluster_id", "kinds"), [(OURS, [REMOVED]), (THEIRS, []), ("", [])])
def test_a_recovered_copy_does_not_tell_the_originals_that_they_were_removed(cluster_id, kinds):
    server = leaderless_server(told := [])
    server.introduce([Introduction("server", 2, 1, Handle(), cluster_id=cluster_id)])
    assert told == kinds


@pytest.mark.parametrize(
    ("by", "sender", "ends"),
    [
        (2, ClusterName(OURS), True),
        (2, ClusterName(THEIRS), False),
        (2, NO_NAME, False),
    ],
)
def test_only_its_own_cluster_can_refuse_a_server(by, sender, ends, tmp_path):
    server = leaderless_server(told := [], tmp_path)
    server.introduce([Introduction("server", 3, 1, Handle(), cluster_id=THEIRS)])
    server.refused(by, LOST, "why", sender)
    assert told == [LOST] * ends
    assert any(tmp_path.iterdir()) == ends, "the directory records its refusal"
