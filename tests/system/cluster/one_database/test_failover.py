"""Leaders are killed while clients write: what was acknowledged is there, once, and nowhere else.

The *storm* is run once for several tests: threads write through both schemes, with managed and with
autocommit transactions, while the leader gets SIGKILL again and again. Each write carries an id of
its own, and what its client was told is noted beside it; the tests compare these notes with the
graph, at every server.
"""

import pytest
from neo4j.exceptions import TransientError
from running import SERVERS, Cluster, values

from tests.system.cluster.writers import GRAPH, Writers, check

pytestmark = pytest.mark.cluster

KILLS = 2
OUTCOME_UNKNOWN = "Neo.DatabaseError.Transaction.TransactionCommitFailed"
LEADER_SWITCH = "Neo.TransientError.Transaction.LeaderSwitch"


# --- The leader is killed again and again ---------------------------------------------------------

MANAGED = ("ManagedBolt", "ManagedNeo4j")
SINGLE = ("SingleBolt", "SingleNeo4j")


@pytest.fixture(scope="module")
def storm(cluster: Cluster) -> Writers:
    """The history of clients that wrote while the leader was killed ``KILLS`` times."""
    with Writers(cluster) as writers:
        writers.add(1, "bolt", "ManagedBolt", managed=True, threads=2)
        writers.add(2, "neo4j", "ManagedNeo4j", managed=True, threads=2)
        writers.add(3, "bolt", "SingleBolt", managed=False)
        writers.add(1, "neo4j", "SingleNeo4j", managed=False)
        for _ in range(KILLS):
            leader = cluster.wait_until_whole()
            for writer in writers.all:
                writer.wait_for_progress()
            assert cluster.kill(leader)
            for writer in writers.all:
                writer.wait_for_progress()
    cluster.wait_until_whole()
    return writers


@pytest.mark.parametrize("label", MANAGED)
def test_managed_transactions_never_hear_of_it(storm: Writers, label: str) -> None:
    assert [error for writer in storm.of(label) for error in writer.errors] == []


@pytest.mark.parametrize("label", [*MANAGED, *SINGLE])
@pytest.mark.parametrize("server", SERVERS)
def test_what_was_acknowledged_is_there_once(
    cluster: Cluster, storm: Writers, label: str, server: int
) -> None:
    rows = cluster.read(server, f"MATCH (n:{label}) RETURN n.id", storm.bookmarks())
    check(storm.of(label), rows)
    assert len(rows) >= 2 * 5 * KILLS


@pytest.mark.parametrize("label", MANAGED)
def test_counters_count_what_was_committed(cluster: Cluster, storm: Writers, label: str) -> None:
    query = f"MATCH (c:Counter {{of: '{label}'}}) RETURN c.by, c.x ORDER BY c.by"
    done = [[writer.number, len(writer.acknowledged)] for writer in storm.of(label)]
    assert cluster.read(1, query, storm.bookmarks()) == done


@pytest.mark.parametrize("label", SINGLE)
def test_an_autocommit_write_is_retried_by_the_gateway(storm: Writers, label: str) -> None:
    (writer,) = storm.of(label)
    assert writer.errors == []


def test_all_servers_have_the_same_graph(cluster: Cluster, storm: Writers) -> None:
    graphs = [cluster.read(server, GRAPH, storm.bookmarks()) for server in SERVERS]
    assert graphs[0] == graphs[1] == graphs[2]
    assert graphs[0]


# --- An open transaction --------------------------------------------------------------------------


def test_a_transaction_open_on_a_killed_leader_can_be_tried_again(cluster: Cluster) -> None:
    leader = cluster.wait_until_whole()
    follower = next(s for s in SERVERS if s != leader)
    with cluster.driver(follower) as driver, driver.session() as one, driver.session() as two:
        running, committing = one.begin_transaction(), two.begin_transaction()
        for tx in (running, committing):
            tx.run("CREATE (:Interrupted)").consume()
        before = cluster.pid(leader)
        assert cluster.kill(leader) == before
        with pytest.raises(TransientError) as caught:
            running.run("RETURN 1").consume()
        assert caught.value.code == LEADER_SWITCH
        with pytest.raises(TransientError) as caught:
            committing.commit()
        assert caught.value.code == LEADER_SWITCH
        running.close()
        assert values(one, "MATCH (n:Interrupted) RETURN count(n)") == [[0]]
    cluster.wait_until_whole()
    assert cluster.pid(leader) != before
