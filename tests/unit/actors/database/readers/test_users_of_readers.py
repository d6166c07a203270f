"""Readers show a user what the server would, as the official driver sees it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from little_cluster import LittleCluster
from neo4j.exceptions import Forbidden
from reader_cluster import LittleLauncher

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.cluster import delivery
from rayft.actors.database.readers import link

NAMES = "MATCH (n) RETURN n.name, n.salary ORDER BY n.name"
PREPARATION = (
    "CREATE (:Person {name: 'Kim', salary: 5}), (:Spy {name: 'Lou'})",
    "CREATE USER sam SET PASSWORD 'secret' CHANGE NOT REQUIRED",
    "CREATE ROLE clerk",
    "GRANT ROLE clerk TO sam",
    "GRANT ACCESS ON DATABASE neo4j TO clerk",
    "GRANT MATCH {*} ON GRAPH neo4j NODES Person TO clerk",
)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[BoltCluster]:
    def with_reader(_: LittleCluster, server: Any) -> dict[str, Any]:
        return {"reader_launcher": LittleLauncher(server)}

    monkeypatch.setattr(LittleCluster, "further_surroundings", with_reader)
    monkeypatch.setattr(delivery, "READER_SECONDS", 60.0)
    monkeypatch.setattr(link, "SILENT_SECONDS", 60.0)
    monkeypatch.setattr(passwords, "_LOG_N", 4)
    users = AuthenticationSettings(True, ("ada", passwords.hash_password("secret")))
    queries = QuerySettings(readers=1)
    with BoltCluster(1, users, queries=queries, log_size_snapshot_threshold=1_000) as cluster:
        fleet = cluster.cluster.servers[cluster.leader()].assembly.fleet
        deadline = time.monotonic() + 30
        while not dict(cluster.do(fleet.storage_items))["readers"]:  # a sweep starts it
            assert time.monotonic() < deadline, "no reader has started"
            time.sleep(0.02)
        yield cluster


def test_a_reader_hides_what_a_user_may_not_see_from_the_next_statement_on(
    cluster: BoltCluster,
) -> None:
    def run_by_readers() -> int:
        with cluster.driver(auth=("ada", "secret")) as driver:
            items = driver.execute_query("SHOW STORAGE INFO").records
        return next(value for _, item, value in items if item == "queries_run_by_readers")

    def in_reader(driver: neo4j.Driver, query: str, **options: Any) -> list[Any]:
        for _ in range(10):  # the server runs it while the reader is behind
            before = run_by_readers()
            records = driver.execute_query(query, **options).records
            if run_by_readers() > before:
                return [record.values() for record in records]
        raise AssertionError("no reader has run the query")

    with (
        cluster.driver(auth=("ada", "secret")) as ada,
        cluster.driver(auth=("sam", "secret")) as sam,
    ):
        for statement in PREPARATION:
            ada.execute_query(statement)
        assert in_reader(ada, NAMES) == [["Kim", 5], ["Lou", None]]
        assert in_reader(sam, NAMES) == [["Kim", 5]]
        ada.execute_query("DENY READ {salary} ON GRAPH neo4j TO clerk")
        assert in_reader(sam, NAMES) == [["Kim", None]]
        assert in_reader(ada, NAMES, impersonated_user_="sam") == [["Kim", None]]
        ada.execute_query("DENY EXECUTE PROCEDURE db.labels ON DBMS TO clerk")
        with pytest.raises(Forbidden):
            sam.execute_query("CALL apoc.cypher.run('CALL db.labels()', {})")
