"""A write waits briefly for other writes, but only while many young transactions are open."""

import pytest
from little_cluster import LittleCluster

from rayft.actors.base import limits
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Begin
from tests.support.make_request import Autocommit

SIBLINGS = limits.GROUP_COMMIT_SIBLINGS_MIN


def open_transactions(cluster: LittleCluster, count: int) -> None:
    for _ in range(count):
        cluster.submit(Begin, "RETURN 1")
    cluster.settle()


def write(cluster: LittleCluster) -> int:
    identity = cluster.submit(Autocommit, "CREATE (:N)")
    cluster.settle()
    return identity


@pytest.fixture
def cluster() -> LittleCluster:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    return cluster


def test_writes_among_many_transactions_share_a_log_entry(cluster):
    open_transactions(cluster, SIBLINGS)
    first, second = write(cluster), write(cluster)
    assert first not in cluster.leader().replies

    replies = [cluster.answer(first), cluster.answer(second)]
    assert [reply.status for reply in replies] == [Status.DONE, Status.DONE]
    assert replies[0].index == replies[1].index


def test_a_full_batch_does_not_wait(cluster):
    open_transactions(cluster, SIBLINGS)
    writes = [write(cluster) for _ in range(limits.GROUP_COMMIT_WRITES)]
    assert set(writes) <= cluster.leader().replies.keys()


@pytest.mark.parametrize(("count", "idle_seconds"), [(SIBLINGS - 1, 0.0), (3 * SIBLINGS, 1.0)])
def test_a_write_does_not_wait_for_few_or_idle_transactions(cluster, count, idle_seconds):
    open_transactions(cluster, count)
    cluster.pass_time(idle_seconds)
    assert write(cluster) in cluster.leader().replies
