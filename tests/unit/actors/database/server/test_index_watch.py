"""Servers survive an index that disagrees with its graph, build it again, and say so."""

import pytest

from rayft.actors.base import limits
from rayft.actors.base.server_notes import is_obstacle, joined
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.server import index_watch
from rayft.graph.storage.digest import digest
from rayft.graph.storage.index.sort_keys import sort_key
from tests.unit.actors.little_cluster import LittleCluster, Server

pytestmark = pytest.mark.extended(needs="whole servers")

REBUILT = "the index `k` disagreed with the graph, and was built again"


def cluster_with_index() -> LittleCluster:
    cluster = LittleCluster(log_size_snapshot_threshold=10**6)
    cluster.write("CREATE CONSTRAINT k FOR (n:A) REQUIRE n.k IS UNIQUE")
    cluster.write("UNWIND range(0, 9) AS i CREATE (:A {k: i})")
    cluster.pass_time(0.5)
    return cluster


def lose_entry(server: Server) -> None:
    database = server.machine.replica.database
    database.head.ranges["k"] = database.head.ranges["k"].without_one(sort_key(7), 7)
    database.show_rebuilt_index()


def notes(cluster: LittleCluster, server: Server) -> str:
    reported = cluster.leader().machine.unhealthy().get(server.id, ())
    assert not any(map(is_obstacle, reported))
    return joined(reported)


def test_followers_apply_the_deletion_of_a_node_that_their_index_lacks(monkeypatch):
    cluster = cluster_with_index()
    followers = [server for server in cluster.servers.values() if not server.leads]
    for server in followers:
        lose_entry(server)
    assert cluster.write("MATCH (n:A {k: 7}) DELETE n").status is Status.DONE
    assert cluster.pass_time(5, lambda: all(REBUILT in notes(cluster, one) for one in followers))
    assert [(one.alive, one.view().node_count) for one in followers] == [(True, 9)] * 2
    assert not notes(cluster, cluster.leader())
    monkeypatch.setattr(limits, "FAILURE_SHOWN_SECONDS", 0)
    assert cluster.pass_time(2, lambda: not cluster.leader().machine.unhealthy())


def test_the_check_mends_an_index_and_reports_duplicates_until_they_are_gone(monkeypatch):
    monkeypatch.setattr(index_watch, "LOOK_SECONDS", 5.0)
    cluster = cluster_with_index()
    leader = cluster.leader()
    lose_entry(leader)
    assert cluster.write("CREATE (:A {k: 7})").status is Status.DONE
    duplicates = "the constraint `k` has duplicates, such as the nodes with the ids 7, 10"
    assert cluster.pass_time(10, lambda: duplicates in notes(cluster, leader))
    assert REBUILT in notes(cluster, leader)
    databases = leader.machine.replica.databases
    assert cluster.pass_time(10, lambda: not databases.unsaved)
    assert databases.stored[0].open().ranges["k"].ids_with(sort_key(7)) == [7, 10]
    cluster.write("MATCH (n) WHERE id(n) = 10 DELETE n")
    assert cluster.pass_time(2, lambda: duplicates not in notes(cluster, leader))


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("write", "wrong"),
    [
        ("CREATE (:A {text: 'new', at: point({x: 1, y: 1}), v: [1.0, 2.0]})", "fptv"),
        ("MATCH (n:A {text: 'w3'}) DELETE n", "fptv"),
        ("MATCH (n:A {text: 'w3'}) SET n.text = 'other'", "ft"),
        ("CREATE (:A {text: 5, at: 5, v: [0.0, 0.0]})", ""),
    ],
)
def test_search_indexes_that_have_missed_a_write_are_built_again(write, wrong, monkeypatch):
    monkeypatch.setattr(index_watch, "LOOK_SECONDS", 3.0)
    cluster = LittleCluster(1)
    for statement in (
        "UNWIND range(1, 9) AS i CREATE (:A {text: 'w' + i, at: point({x: i, y: 0}), v: [i, 1.0]})",
        "CREATE FULLTEXT INDEX f FOR (n:A) ON EACH [n.text]",
        "CREATE POINT INDEX p FOR (n:A) ON n.at",
        "CREATE TEXT INDEX t FOR (n:A) ON n.text",
        "CREATE VECTOR INDEX v FOR (n:A) ON n.v",
    ):
        assert cluster.write(statement).status is Status.DONE
    leader = cluster.leader()
    database = leader.machine.replica.database
    outdated = database.head.searches
    cluster.write(write)
    sound = database.head.fork()
    database.head.searches = outdated
    database.show_rebuilt_index()
    cluster.pass_time(5)
    assert "".join(name for name in "fptv" if f"`{name}` dis" in notes(cluster, leader)) == wrong
    assert digest(leader.view()) == digest(sound)
    for name in "fptv":
        assert indexed_ids(leader.view(), name) == indexed_ids(sound, name)
    texts = sound.schema.indexes["t"].info
    assert leader.view().index_lookup_one(texts, ["w3"]) == sound.index_lookup_one(texts, ["w3"])


def indexed_ids(root, name: str) -> list[int]:
    return sorted(
        id for part in root.search_segments(root.schema.indexes[name]) for id in part.ids()
    )
