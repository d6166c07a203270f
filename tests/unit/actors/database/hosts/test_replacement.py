"""The leader admits empty servers by itself, and only where that is safe."""

import pytest

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.database.hosts.replacement import (
    OFFER_SECONDS,
    Replacement,
    displaced_replacement,
)
from rayft.actors.database.server.administration_server import PeerMet
from rayft.actors.raft.membership import MemberEntry, MemberRole, Membership
from rayft.actors.raft.messages import RemoveMember
from tests.unit.actors.database.server.test_administrator import Cluster, Node, directory, place


def running(size=3, *, lost=()):
    cluster = Cluster(size)
    cluster.elect(1)
    cluster.cut.update(lost)
    cluster.run(1_500)
    return cluster


def ask(cluster, host, *, size=3):
    asker = Replacement(host, place(host).address, size)
    return cluster.nodes[1].administrator.offer_id(asker, [size])


def start(cluster, server_id, host, *, size=3):
    """Start a replacement at the address of ``host``."""
    cluster.nodes[server_id] = Node(cluster, server_id, ())
    location = ServerLocation(place(host).address, directory(server_id))
    for node in cluster.nodes.values():
        if node.id != server_id:
            node.advance(PeerMet(server_id, 1, location, cluster_size=size))
    cluster.run(4_000)


def members(cluster):
    membership = cluster.leader.core.membership
    return {one.server_id: one.role for one in membership.members}


def voters(*ids):
    return dict.fromkeys(ids, MemberRole.VOTER)


@pytest.mark.parametrize("silent", [{4}, {2}, {2, 4}, set()])
@pytest.mark.parametrize("host", [2, 9])
def test_a_replacement_is_removed_only_if_its_predecessor_is_back_at_its_address(silent, host):
    entries = [MemberEntry(one, MemberRole.VOTER, place(one).text()) for one in (1, 2, 3)]
    entries.append(MemberEntry(4, MemberRole.JOINING, place(host).address, replaces=2))
    expected = RemoveMember(4) if (silent, host) == ({4}, 2) else None
    assert displaced_replacement(Membership(tuple(entries), 4), silent) == expected


def test_an_empty_server_replaces_the_member_at_its_address():
    cluster = running(lost=[2])
    assert ask(cluster, 2) == 4
    start(cluster, 4, 2)
    assert members(cluster) == voters(1, 3, 4)


def test_a_member_that_answers_is_not_replaced():
    cluster = running()
    assert "still answers" in ask(cluster, 2)
    start(cluster, 4, 2)
    assert members(cluster) == voters(1, 2, 3)
    assert "still answers" in cluster.rows()[4]["note"]


def test_a_leader_without_a_majority_changes_nothing():
    cluster = running(lost=[2, 3])
    assert not isinstance(ask(cluster, 2), int)
    start(cluster, 4, 2)
    assert cluster.nodes[1].core.membership.ids == (1, 2, 3)


def test_servers_are_replaced_one_at_a_time():
    cluster = running(5, lost=[2, 4])
    assert ask(cluster, 2, size=5) == 6
    assert "only one joins at a time" in ask(cluster, 4, size=5)
    start(cluster, 6, 2, size=5)
    assert ask(cluster, 4, size=5) == 7
    start(cluster, 7, 4, size=5)
    assert members(cluster) == voters(1, 3, 5, 6, 7)


def test_an_unused_offer_expires():
    cluster = running(5, lost=[2, 4])
    assert ask(cluster, 2, size=5) == 6
    cluster.run(int(OFFER_SECONDS * 1000))
    assert ask(cluster, 4, size=5) == 7


def test_a_replacement_that_is_lost_while_it_joins_has_a_replacement():
    cluster = running(lost=[2, 4])
    start(cluster, 4, 2)
    assert members(cluster) == voters(1, 2, 3) | {4: MemberRole.JOINING}
    assert ask(cluster, 2) == 5
    start(cluster, 5, 2)
    assert members(cluster) == voters(1, 3, 5)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("size", "lost", "reason"),
    [(5, [], ""), (3, [], "already has 3 voting servers"), (5, [3], "server 3 does not answer")],
)
def test_a_new_address_is_added_only_to_a_whole_cluster_that_is_too_small(size, lost, reason):
    cluster = running(lost=lost)
    offer = ask(cluster, 9, size=size)
    start(cluster, 6, 9, size=size)
    assert (6 in members(cluster)) == (not reason)
    assert reason in offer if reason else offer == 6


def test_a_server_without_the_flag_waits_for_the_operator():
    cluster = running(lost=[2])
    start(cluster, 4, 2, size=0)
    assert members(cluster) == voters(1, 2, 3)
