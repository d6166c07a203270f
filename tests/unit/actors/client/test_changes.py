"""Changes for a program, on real servers and gateways in one process; and a second database."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError, DriverError, Neo4jError

import rayft
from rayft.actors.backup.standby import Follower, NotFollowing, is_passing

ENABLE = "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'"


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    with BoltCluster() as running:
        running.leader()
        yield running


def test_changes_for_a_program(cluster: BoltCluster) -> None:
    with rayft.connect(f"neo4j://{cluster.address()}") as db:
        with pytest.raises(rayft.QueryError, match="txLogEnrichment"):
            db.changes()
        db.query(ENABLE)
        news = db.changes(wait=0)
        db.query("UNWIND range(1, 300) AS x CREATE (:A {x: x})")
        db.query("MATCH (a:A {x: 7}) SET a.x = 0")
        first = next(iter(news))
        found = [first, *news]  # whoever leaves a loop loses nothing
        assert [change["event"]["operation"] for change in found] == ["c"] * 300 + ["u"]
        assert news.position == found[-1]["id"]
        assert list(db.changes(found[-2]["id"], wait=0)) == found[-1:]
        everything = db.changes("earliest", wait=0)
        one, other = iter(everything), iter(everything)
        assert [next(one), next(other), next(one), *other, *one] == found
        updates = db.changes("earliest", [{"select": "n", "operation": "d"}], wait=0)
        assert list(updates) == []
        newest = db.query("CALL db.cdc.current()").single()["id"]
        assert updates.position == newest, "it does not fall behind"

        async def first() -> rayft.Record:
            async for change in await db.achanges("earliest"):
                return change
            raise AssertionError

        assert asyncio.run(first()) == found[0]


def test_a_second_cluster_follows(cluster: BoltCluster) -> None:
    query = (
        "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN elementId(a), a.x, r.y, b.x ORDER BY id(a)"
    )
    with (
        BoltCluster() as other,
        cluster.driver(scheme="neo4j") as source,
        other.driver(scheme="neo4j") as target,
    ):
        other.leader()
        source.execute_query("CREATE (:F {x: 1})")
        said: list[str] = []
        with pytest.raises(NotFollowing, match="the same cluster"):
            Follower(source, "neo4j://there", source).begin(replace=True, report=said.append)
        follower = Follower(source, "neo4j://there", target)
        follower.begin(replace=False, report=said.append)
        assert "copied" in said[-1]
        source.execute_query("MATCH (f:F) CREATE (f)-[:R {y: [1.5]}]->(:F {x: 2})")
        source.execute_query("CREATE INDEX FOR (f:F) ON (f.x)")
        wait_until_level(follower)
        again = Follower(source, "neo4j://there", target)  # nothing was remembered here
        again.begin(replace=False, report=said.append)
        assert said[-1] == "going on"
        cluster.kill(cluster.leader())
        source.execute_query("MATCH (f:F {x: 2}) SET f.x = 3")
        wait_until_level(again)
        rows = target.execute_query(query).records
        assert rows and rows == source.execute_query(query).records
        with pytest.raises(ClientError, match="follows the one at neo4j://there"):
            target.execute_query("CREATE ()")
        assert again.take_over() == "neo4j://there"
        target.execute_query("CREATE ()")
        with pytest.raises(NotFollowing, match="does not follow"):
            again.take_over()


def wait_until_level(follower: Follower) -> None:
    """As the command does, whatever is lost meanwhile."""
    while True:
        try:
            for followed in follower.follow():
                if not followed.transactions:
                    return
        except (DriverError, Neo4jError) as error:
            assert is_passing(error)
