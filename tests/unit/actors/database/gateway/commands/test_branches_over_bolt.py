"""Branches as the official driver meets them, on three servers with users."""

from collections.abc import Iterator
from datetime import timedelta

import pytest
from neo4j.exceptions import ClientError

from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import (
    FORBIDDEN,
    Site,
    started_site,
)

pytestmark = pytest.mark.extended(needs="whole servers")

NAMES = "MATCH (p:Page) RETURN p.name ORDER BY p.name"
READS = ("ACCESS ON DATABASE shop", "MATCH {*} ON GRAPH shop")
BRANCHES = "BRANCH ON DATABASE shop"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with started_site() as started:
        yield started


def test_searches_on_a_branch_find_its_own_state_and_a_merge_hands_that_on(site: Site) -> None:
    for query in (
        "CREATE VECTOR INDEX near FOR (p:Page) ON p.at",
        "CREATE FULLTEXT INDEX words FOR (p:Page) ON EACH [p.text]",
        "CREATE (:Page {name: 'a', at: [1.0, 0.0], text: 'red fox'})",
        "CREATE (:Page {name: 'b', at: [0.0, 1.0], text: 'grey wolf'})",
        "CREATE BRANCH trial",
    ):
        site.ask("ada", query)
    for query in (
        "MATCH (p {name: 'a'}) SET p.at = [-1.0, 0.0], p.text = 'red hen'",
        "MATCH (p {name: 'a'}) SET p.on = date('2026-01-02')",
        "CREATE (:Page {name: 'c', at: [1.0, 0.1], text: 'quick fox'})",
    ):
        site.driver("ada").execute_query(query, database_="neo4j@trial")

    def found(database: str) -> list[object]:
        calls = "vector.queryNodes('near', 1, [1.0, 0.0])", "fulltext.queryNodes('words', 'fox')"
        queries = (f"CALL db.index.{call} YIELD node RETURN node.name" for call in calls)
        return [site.ask("ada", query, database) for query in queries]

    assert (found("neo4j"), found("memgraph@trial")) == ([[["a"]]] * 2, [[["c"]]] * 2)
    diff = "CALL rayft.branch.diff() YIELD change, elementId, after WHERE change = 'changed' "
    ((identity, year),) = site.ask(
        "ada", f"USE `neo4j@trial` {diff} RETURN elementId, after.properties.on.year"
    )
    assert year == 2026
    assert site.ask("ada", "MATCH (p {name: 'a'}) RETURN elementId(p)") == [[identity]]
    merged = site.driver("ada").execute_query("MERGE BRANCH trial", database_="neo4j@trial")
    assert merged.summary.counters.system_updates == 1
    assert found("neo4j") == found("neo4j@trial") == [[["c"]]] * 2


def test_branches_are_listed_apart_from_databases(site: Site) -> None:
    create = "CREATE BRANCH $b IF NOT EXISTS FROM $db EXPIRES IN $n HOURS"
    for _ in range(2):
        site.ask("ada", create, "system", b="Brief", db="vault", n=1.5)
    listed = "SHOW BRANCHES FROM bank"
    ((*names, created, expires, before),) = site.ask("ada", listed)
    assert names == ["bank@brief", "brief", "bank", "ada"]
    assert expires.to_native() - created.to_native() == timedelta(minutes=90)
    site.ask("ada", "UNWIND range(1, 5000) AS i CREATE (n {i: i})-[:R]->(n)", "bank@brief")
    assert before == 0 and site.ask("ada", f"{listed} YIELD memory")[0][0] > 100_000
    assert not site.ask("ada", "SHOW DATABASES YIELD name WHERE name CONTAINS '@'")
    assert not site.ask("sam", listed)
    backup = b"".join(part for (part,) in site.ask("ada", "BACKUP DATABASE", "system"))
    assert b"vault" in backup and b"bank@brief" not in backup
    for wrong in (0, -1, "1", True, float("nan"), 1e300):
        with pytest.raises(ClientError, match="EXPIRES IN needs a number"):
            site.ask("ada", create, b="wrong", db="bank", n=wrong)
    site.ask("ada", "DROP BRANCH `bank@brief`")
    site.ask("ada", "DROP BRANCH brief FROM bank IF EXISTS")
    assert site.code("ada", "RETURN 1", "bank@brief") == "Database.DatabaseNotFound"


def test_the_privilege_allows_writes_in_own_branches_alone(site: Site) -> None:
    site.user("agent", *READS, BRANCHES)
    site.user("rival", *READS, BRANCHES)
    assert site.code("sam", "CREATE BRANCH own") == FORBIDDEN
    assert site.code("agent", "CREATE BRANCH own FROM bank") == FORBIDDEN
    site.ask("agent", "CREATE BRANCH own FROM shop")
    site.ask("agent", "CREATE (:Page {name: 'new'})", "shop@own")
    site.ask("agent", "CREATE INDEX FOR (p:Page) ON (p.name)", "shop@own")
    assert site.code("agent", "CREATE ()", "shop") == FORBIDDEN
    assert site.code("agent", "MERGE BRANCH own INTO shop") == FORBIDDEN
    assert site.code("bea", NAMES, "shop@own") == FORBIDDEN
    assert site.ask("rival", NAMES, "shop@own") == [["new"]]
    for query in (
        "CREATE ()",
        "RESET BRANCH own",
        "DROP BRANCH own",
        "CREATE OR REPLACE BRANCH own",
    ):
        assert site.code("rival", query, "shop@own") == FORBIDDEN, query
    assert (
        site.code("ada", "GRANT ACCESS ON DATABASE `shop@own` TO bea") == "Statement.ArgumentError"
    )

    site.user("clerk", *READS, "NAME MANAGEMENT ON DATABASE shop", "DELETE ON GRAPH shop")
    for privilege in (BRANCHES, "DROP DATABASE ON DBMS"):
        site.ask("ada", f"GRANT {privilege} TO clerk")
    for privilege in (
        "CREATE INDEX ON DATABASE shop",
        "CREATE ON GRAPH shop NODES Page",
        "SET PROPERTY {name} ON GRAPH shop NODES Page",
    ):
        assert site.code("clerk", "MERGE BRANCH own INTO shop") == FORBIDDEN
        site.ask("ada", f"GRANT {privilege} TO clerk")
    site.ask("clerk", "MERGE BRANCH own INTO shop")
    assert site.ask("sam", NAMES) == [["new"]]
    site.ask("agent", "DROP BRANCH own FROM shop")


def test_what_is_hidden_in_the_parent_is_hidden_in_branch_diff_and_conflicts(site: Site) -> None:
    site.ask("ada", "CREATE (:Staff {name: 'sue', pay: 1}), (:Plan {x: 1})", "bank")
    site.user("intern", "ACCESS ON DATABASE bank", "MATCH {*} ON GRAPH bank NODES Staff")
    for statement in (
        "GRANT BRANCH ON DATABASE bank TO intern",
        "DENY READ {pay} ON HOME GRAPH NODES Staff TO intern",
        "ALTER USER intern SET HOME DATABASE vault",
    ):
        site.ask("ada", statement)
    site.ask("intern", "CREATE BRANCH test")
    site.ask("intern", "MATCH (s:Staff) SET s.name = 'Sue'", "bank@test")
    for database, value in (("bank@test", 2), ("bank", 3)):
        site.ask("ada", f"MATCH (s:Staff), (p:Plan) SET s.pay = {value}, p.x = {value}", database)
    assert site.ask("intern", "MATCH (n) RETURN properties(n)", "bank@test") == [[{"name": "Sue"}]]
    diff = "CALL rayft.branch.diff() YIELD before, after RETURN before.properties, after.properties"
    assert site.ask("intern", diff, "bank@test") == [[{"name": "sue"}, {"name": "Sue"}]]
    assert site.code("intern", "MATCH (s:Staff) SET s:Other", "bank@test") == FORBIDDEN
    conflicts = "SHOW BRANCH CONFLICTS test FROM bank YIELD name ORDER BY name"
    assert (site.ask("ada", conflicts), site.ask("intern", conflicts)) == ([["pay"], ["x"]], [])
    assert site.code("ada", "MERGE BRANCH test INTO bank") == "Database.MergeConflict"
