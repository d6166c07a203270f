"""SHOW QUERY STATISTICS as a driver sees it, on three servers."""

import neo4j
import pytest
from bolt_cluster import BoltCluster

from rayft.actors.database.rpc import requests
from rayft.actors.database.server import dispatch
from rayft.actors.database.statements.query_totals import COLUMNS

CALLS = "SHOW QUERY STATISTICS YIELD query, calls, rows WHERE query STARTS WITH 'UNWIND'"


def test_the_totals_are_those_of_all_servers(monkeypatch: pytest.MonkeyPatch) -> None:
    with BoltCluster(3) as cluster, cluster.driver() as driver, driver.session() as session:
        cluster.leader()
        for server in (1, 2, 3):
            local = neo4j.Query(f"UNWIND range(1, {server}) AS i RETURN i", {"rayft.read": "local"})
            with cluster.driver(server) as own, own.session(default_access_mode="READ") as reading:
                reading.run(local).consume()
        servers = cluster.cluster.servers.values()
        assert sum(bool(s.assembly.executor.query_log._entries) for s in servers) > 1
        assert session.run("SHOW QUERY STATISTICS").keys() == list(COLUMNS)
        assert session.run(CALLS).values() == [["UNWIND range(?, ?) AS i RETURN i", 3, 6]]
        assert session.run("RESET QUERY STATISTICS").values() == [[1, True], [2, True], [3, True]]
        assert session.run(CALLS).values() == []

        older = dispatch._HANDLERS[requests.Unknown]
        monkeypatch.setitem(dispatch._HANDLERS, requests.QueryStatistics, older)
        assert session.run(CALLS).values() == []
        assert session.run("RESET QUERY STATISTICS").value("reset") == [False] * 3
