"""The past of a database on real servers, through the official driver, while servers are lost."""

import neo4j
import pytest
from running import SERVERS, Cluster, eventually, values

pytestmark = [pytest.mark.cluster, pytest.mark.slow]

GRAPH = "MATCH (a)-[r]->(b) RETURN elementId(a), a.i, r.w, elementId(b) ORDER BY a.i"


def test_states_outlast_a_leader_a_reset_and_a_restart(
    cluster: Cluster,
) -> None:
    dumps = {}
    with cluster.driver(1, "neo4j") as driver, driver.session(database="neo4j") as session:
        values(session, "ALTER DATABASE neo4j SET OPTION pastRetention '1 hour'")
        for query in (
            "UNWIND range(1, 500) AS i CREATE ({i: i})-[:R {w: 'w' + i}]->()",
            "MATCH (a)-[r]->() WHERE a.i % 2 = 0 SET r.w = 'even'",
            "FREE MEMORY",  # so that a checkpoint has a part of the past, and the log the rest
            "MATCH (n) DETACH DELETE n",
        ):
            values(session, query)
            dump, ((moment,),) = values(session, GRAPH), values(session, "RETURN datetime()")
            dumps[moment.iso_format()] = dumps[max(session.last_bookmarks().raw_values)] = dump

    def check() -> None:
        for server in SERVERS:
            for position, dump in dumps.items():
                assert cluster.read(server, f"USE `neo4j@{position}` {GRAPH}") == dump

    check()
    leader = cluster.leader()
    before = cluster.kill(leader)
    eventually(lambda: cluster.pid(leader) not in (None, before), "the server is started again")
    cluster.wait_until_whole()
    check()
    position, whole = next(iter(dumps.items()))
    with cluster.driver(2, "neo4j") as driver:
        driver.execute_query("RESET DATABASE neo4j TO $position", position=position)
        read = {"database_": f"neo4j@{position}", "routing_": neo4j.RoutingControl.READ}
        assert len(driver.execute_query(GRAPH, **read).records) == 500
    cluster.stop()
    cluster.start()
    assert [cluster.read(server, GRAPH) for server in SERVERS] == [whole] * 3
    check()
