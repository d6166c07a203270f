"""What a server shows that starts again while the majority stays away.

Its log says up to where it was committed. What comes after that, only a majority could tell.
"""

import neo4j
import pytest
from bolt_cluster import BoltCluster
from little_cluster import GATEWAY, LittleCluster, Server

from rayft.actors.base import limits
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import ANY_STALENESS
from rayft.bolt.messages import Record
from rayft.bolt.records import decode_messages
from tests.support.make_request import Autocommit, make_request

pytestmark = pytest.mark.extended(needs="whole servers")


def local_read(cluster: LittleCluster, server: Server) -> Reply:
    cluster._ids += 1
    query = "MATCH (n) RETURN count(n)"
    request = make_request(
        Autocommit, id=cluster._ids, query=query, read_only=True, staleness_ms_max=ANY_STALENESS
    )
    server.assembly.dispatcher.submit(GATEWAY, [request])
    return cluster.answer(request.id)


def count(reply: Reply) -> int:
    assert reply.status is Status.DONE, reply
    messages = decode_messages(reply.body, DIALECTS[0])
    return next(message.values[0] for message in messages if isinstance(message, Record))


def stop_all_and_start(cluster: LittleCluster, server: Server, *, power_fails: bool) -> None:
    for other in cluster.servers.values():
        other.die()
    if power_fails:
        server.disk = server.disk.crash()
    server.start()
    cluster.settle()


@pytest.mark.parametrize("server_id", [1, 2, 3])
def test_it_shows_all_that_was_committed(server_id: int) -> None:
    cluster = LittleCluster()
    for _ in range(3):
        assert cluster.write("CREATE (:N)").status is Status.DONE
    cluster.pass_time(1.0)
    survivor = cluster.servers[server_id]
    stop_all_and_start(cluster, survivor, power_fails=False)
    cluster.pass_time(2.0)
    assert not survivor.core.leader
    assert count(local_read(cluster, survivor)) == 3


def test_it_does_not_show_what_may_not_be_committed() -> None:
    cluster = LittleCluster()
    cluster.write("CREATE (:N)")
    cluster.write("CREATE (:N)")
    cluster.pass_time(1.0)
    leader = cluster.leader()
    for other in cluster.servers.values():
        other.cut = other is not leader
    cluster.submit(Autocommit, "CREATE (:Unknown)")
    cluster.settle()
    stop_all_and_start(cluster, leader, power_fails=True)
    cluster.pass_time(1.0)
    assert leader.core.last_index > leader.core.commit_index
    # Others may be about to come back, and have more.
    assert local_read(cluster, leader).status is Status.NOT_LEADER
    cluster.pass_time(limits.ALONE_SECONDS)
    assert count(local_read(cluster, leader)) == 2


@pytest.mark.sampled(1)
@pytest.mark.parametrize("uncommitted", [False, True])
def test_a_driver_reads_from_it(uncommitted: bool) -> None:
    with BoltCluster() as cluster:
        leader = cluster.leader()
        others = {1, 2, 3} - {leader}
        with cluster.driver(leader) as driver:
            driver.execute_query("CREATE (:N)")
        server = cluster.cluster.servers[leader]
        if uncommitted:
            for other in others:
                cluster.cut(other)
            cluster.do(lambda: cluster.cluster.submit(Autocommit, "CREATE (:Unknown)"))
            cluster.do(cluster.cluster.settle)
        else:
            cluster.do(lambda: cluster.cluster.pass_time(1.0))
        for other in (leader, *others):
            cluster.kill(other)
        cluster.do(server.start)
        life = Introduction("server", leader, 2, server)
        cluster.do(lambda: cluster.routers[leader].meet(life))
        with cluster.driver(leader) as driver, driver.session() as session:
            query = neo4j.Query("MATCH (n) RETURN count(n)", metadata={"rayft.read": "local"})
            assert session.run(query).single(strict=True)[0] == 1
