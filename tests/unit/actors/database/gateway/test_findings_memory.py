"""What a transaction has matched counts against its memory budget."""

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.graph.cypher.codegen import policy

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("statement", "way"),
    [
        ("MERGE (:Tag)", policy.NEVER),
        ("MERGE (:Tag)", policy.ALWAYS),
        ("CALL apoc.merge.node(['Tag'], {k: 1}) YIELD node RETURN count(*)", policy.NEVER),
    ],
)
def test_matches_are_limited_for_the_whole_transaction(statement, way, monkeypatch):
    program = policy.Generated.program
    monkeypatch.setattr(policy.Generated, "program", lambda self, _: program(self, way))
    settings = QuerySettings(bytes_max=200_000)
    with BoltCluster(1, queries=settings) as cluster, cluster.handle() as db:
        db.query("UNWIND range(1, 100) AS i CREATE (:Tag {k: 1})")

        def match(times):
            with db.transaction() as transaction:
                for _ in range(times):
                    transaction.query(statement).consume()

        db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
        match(10)
        with pytest.raises(rayft.QueryError, match=r"has matched.*Divide the work"):
            match(260)
