"""A leader is cut off from the other servers, and clients still reach all of them."""

import asyncio

from bolt_cluster import PUMP_SECONDS, BoltCluster

from rayft.actors.base import limits


def test_a_routing_driver_goes_on_writing_at_the_new_leader(monkeypatch):
    """The gateways wait 20 s for a leader, and the driver retries for less than that."""
    monkeypatch.setattr(limits, "ISOLATED_SECONDS", 0.1)
    with BoltCluster() as cluster:
        old = cluster.leader()
        with cluster.driver(old, "neo4j", max_transaction_retry_time=15.0) as driver:

            def write():
                return driver.execute_query("CREATE (:N)", database_="neo4j").summary.server.address

            assert write().port == cluster.ports[old]
            cluster.cut(old, gateway=True)
            cluster.wait(stepping_down(cluster.cluster.servers[old]))
            assert write().port != cluster.ports[old]
            assert driver.execute_query("MATCH (n:N) RETURN count(n)").records[0][0] == 2


async def stepping_down(server):
    while server.leads:
        await asyncio.sleep(PUMP_SECONDS)
