"""What clients are told when the leader that had their result or transaction is gone."""

from collections.abc import Iterator

import neo4j
import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster
from neo4j.exceptions import Neo4jError
from router_fakes import Servers, run

from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Status
from rayft.bolt.messages import Success
from rayft.bolt.records import decode_messages
from tests.support.make_request import Autocommit, make_request

UNKNOWN = "Neo.DatabaseError.Transaction.TransactionCommitFailed"
LEADER_SWITCH = "Neo.TransientError.Transaction.LeaderSwitch"
NOT_A_LEADER = "Neo.ClientError.Cluster.NotALeader"


@pytest.fixture
def cluster() -> Iterator[BoltCluster]:
    with BoltCluster() as cluster:
        yield cluster


def test_rows_of_a_committed_write_are_no_reason_to_repeat_it(cluster: BoltCluster) -> None:
    leader = cluster.leader()
    with cluster.driver(leader) as driver, driver.session(fetch_size=5) as session:
        result = session.run("UNWIND range(1, 100) AS x CREATE (:W {x: x}) RETURN x")
        assert next(result)[0] == 1
        cluster.kill(leader)
        with pytest.raises(Neo4jError, match="committed") as caught:
            list(result)
        assert caught.value.code == UNKNOWN
        assert not caught.value.is_retryable()
        assert session.run("MATCH (n:W) RETURN count(n)").single(strict=True)[0] == 100


@pytest.mark.parametrize(
    ("scheme", "mode", "code"),
    [
        ("bolt", neo4j.WRITE_ACCESS, LEADER_SWITCH),
        ("neo4j", neo4j.WRITE_ACCESS, NOT_A_LEADER),
        ("bolt", neo4j.READ_ACCESS, LEADER_SWITCH),
    ],
)
def test_a_transaction_fails_at_once(
    cluster: BoltCluster, scheme: str, mode: str, code: str
) -> None:
    leader = cluster.leader()
    with (
        cluster.driver(leader, scheme) as driver,
        driver.session(default_access_mode=mode) as session,
    ):
        tx = session.begin_transaction()
        tx.run("MATCH (n) RETURN n").consume()
        cluster.kill(leader)
        with pytest.raises(Neo4jError) as caught:
            tx.run("MATCH (n) RETURN n").consume()
        assert caught.value.code == code
        assert caught.value.is_retryable()
        tx.close()


def test_a_routing_driver_that_begins_during_an_election_writes(cluster: BoltCluster) -> None:
    leader = cluster.leader()
    with cluster.driver(leader, "neo4j") as driver, driver.session() as session:
        cluster.kill(leader)
        assert session.run("CREATE (:N)").consume().counters.nodes_created == 1


def test_others_write_while_the_leader_has_no_gateway(cluster: BoltCluster) -> None:
    leader = cluster.leader()
    cluster.kill_gateway(leader)
    other = next(server for server in cluster.ports if server != leader)
    with cluster.driver(other, "neo4j", max_transaction_retry_time=0.0) as driver:
        driver.execute_query("CREATE (:N)")


def test_what_waited_has_the_rest_of_its_time() -> None:
    async def test(servers: Servers) -> None:
        request = make_request(Autocommit, query="CREATE ()", timeout_ms=9_000)
        task = servers.start_writing(request)
        await servers.skip(4.0)
        servers.elect(2, 5)
        _, sent = await servers.next()
        assert 0 < sent.timeout_ms <= 5_000
        servers.answer(sent, Status.DONE)
        await task

    run(test)


def test_a_summary_says_how_long_it_took() -> None:
    cluster = LittleCluster()
    leader = cluster.leader()
    followers = [server for server in cluster.servers.values() if server is not leader]
    for server in followers:
        server.cut = True
    write = cluster.submit(Autocommit, "CREATE (n) RETURN 1")
    cluster.pass_time(0.3)
    for server in followers:
        server.cut = False
    reply = cluster.answer(write)
    (head,), (tail,) = (decode_messages(data, DIALECTS[0]) for data in (reply.head, reply.tail))
    assert isinstance(head, Success) and isinstance(tail, Success)
    assert 300 <= head.metadata["t_first"] <= tail.metadata["t_last"]
