"""``?policy=`` in an address, for the official driver and the handle."""

from dataclasses import replace

import neo4j
import pytest
from bolt_cluster import BoltCluster

import rayft


@pytest.fixture(scope="module")
def cluster():
    def give_zones():
        for router in cluster.routers.values():
            for server_id, server in router.view.servers.items():
                server.introduction = replace(server.introduction, zone=f"zone-{server_id}")

    with BoltCluster() as cluster:
        cluster.leader()
        cluster.do(give_zones)
        yield cluster


def test_the_driver_reads_in_its_zone(cluster):
    with neo4j.GraphDatabase.driver(f"neo4j://{cluster.address(1)}?policy=zone-3") as driver:
        summaries = [driver.execute_query("RETURN 1", routing_="r").summary for _ in range(6)]
    assert {summary.server.address.port for summary in summaries} == {cluster.ports[3]}


@pytest.mark.parametrize(
    ("scheme", "policy", "server"),
    [("neo4j", "zone-3", 3), ("neo4j", "EU", 1), ("bolt", "zone-3", 1)],
)
def test_the_handle_moves_to_its_zone(cluster, scheme, policy, server):
    with rayft.connect(f"{scheme}://{cluster.address(1)}?policy={policy}") as db:
        assert db.query("RETURN 1 AS n").data() == [{"n": 1}]
        assert cluster.address(server) in repr(db)
