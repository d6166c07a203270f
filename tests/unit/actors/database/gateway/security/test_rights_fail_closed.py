"""Rights stay with users, roles and databases through renames, and pass to no namesake."""

from collections.abc import Iterator

import pytest

from rayft.actors.base.bookmarks import index_of
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import (
    FORBIDDEN,
    Site,
    started_site,
)

pytestmark = pytest.mark.extended(needs="whole servers")

READS = ("ACCESS ON DATABASE shop", "MATCH {*} ON GRAPH shop")
BRANCHES = "BRANCH ON DATABASE shop"
PASSWORD = "SET PASSWORD 'secret' CHANGE NOT REQUIRED"


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with started_site() as started:
        yield started


def administer(site: Site, *statements: str) -> None:
    for statement in statements:
        site.ask("ada", statement)


def test_a_merge_needs_what_a_reset_needs(site: Site) -> None:
    administer(site, "CREATE BRANCH adas FROM shop", "USE `shop@adas` CREATE (:Draft)")
    site.user("writer", "ALL ON DATABASE shop", "ALL ON GRAPH shop")
    for privilege in (BRANCHES, "DROP DATABASE ON DBMS"):
        assert site.code("writer", "MERGE BRANCH adas INTO shop") == FORBIDDEN
        administer(site, f"GRANT {privilege} TO writer")
    assert site.code("writer", "MERGE BRANCH adas INTO shop") == ""


def test_a_read_only_branch_keeps_its_graph(site: Site) -> None:
    site.user("keeper", *READS, BRANCHES)
    site.ask("keeper", "CREATE BRANCH frozen FROM shop")
    administer(site, "ALTER DATABASE `shop@frozen` SET ACCESS READ ONLY")
    for verb in ("MERGE", "RESET", "CREATE OR REPLACE"):
        refusal = site.code("ada", f"{verb} BRANCH `shop@frozen`")
        assert refusal == "General.WriteOnReadOnlyAccessDatabase", verb
    assert site.code("keeper", "DROP BRANCH `shop@frozen`") == FORBIDDEN
    administer(site, "DROP BRANCH `shop@frozen`")


def test_privileges_that_name_a_user_follow_that_user(site: Site) -> None:
    site.user("boss", *READS)
    site.user("wide", READS[0], "IMPERSONATE (*) ON DBMS")
    site.user("narrow", READS[0], "IMPERSONATE (boss) ON DBMS")
    site.user("early", READS[0], "IMPERSONATE (chief) ON DBMS")
    administer(site, "DENY IMPERSONATE (boss) ON DBMS TO wide", "RENAME USER boss TO chief")
    outcomes = [site.code(u, "RETURN 1", "shop", "chief") for u in ("wide", "narrow", "early")]
    assert outcomes == [FORBIDDEN, "", FORBIDDEN]
    administer(site, "DROP USER chief", f"CREATE USER chief {PASSWORD}", "GRANT ROLE boss TO chief")
    assert site.code("narrow", "RETURN 1", "shop", "chief") == FORBIDDEN


@pytest.mark.parametrize(
    ("name", "removal", "owner"),
    [
        ("ann", "DROP USER ann", "ann (dropped)"),
        ("bob", f"CREATE OR REPLACE USER bob {PASSWORD}", "bob (dropped)"),
        ("cat", "RENAME USER cat TO kate", "kate"),
    ],
)
def test_a_namesake_inherits_nothing(site: Site, name: str, removal: str, owner: str) -> None:
    site.user(name, *READS, BRANCHES)
    site.ask(name, f"CREATE BRANCH {name} FROM shop")
    site.ask(name, f"CALL gds.graph.project('{name}', '*', '*')", "shop")
    connections = "CALL dbms.listConnections() YIELD connectionId"
    earlier = site.ask(name, connections, "shop")
    administer(site, removal, f"CREATE USER {name} IF NOT EXISTS {PASSWORD}")
    administer(site, f"GRANT ROLE {name} TO {name}")
    listed = "CALL gds.graph.list() YIELD graphName"
    assert site.ask("ada", listed, "shop", name) == []
    for query in ("CREATE ()", f"DROP BRANCH {name}"):
        assert site.code("ada", query, f"shop@{name}", name) == FORBIDDEN
    for server in (1, 2, 3):
        with site.cluster.driver(server, auth=(name, "secret")) as namesake:
            seen = namesake.execute_query(connections, database_="shop").records
            assert seen and not any(row.values() in earlier for row in seen)
    shown = f"SHOW BRANCHES YIELD branch, owner WHERE branch = '{name}' RETURN owner"
    assert site.ask("ada", shown) == [[owner]]
    if owner == "kate":
        assert site.ask("kate", listed, "shop") == [[name]]
        assert site.code("kate", "CREATE ()", f"shop@{name}") == ""
    drop = "CALL gds.graph.drop($n, true, '', $o) YIELD configuration RETURN configuration.username"
    assert site.ask("ada", drop, "shop", n=name, o=owner) == [[owner]]


def test_privileges_on_the_home_database_open_no_later_one_of_its_name(site: Site) -> None:
    site.user("tenant", "ACCESS ON HOME DATABASE", "MATCH {*} ON HOME GRAPH")
    fill, read = "CREATE ({name: 'a', pay: 1})", "MATCH (n) RETURN n.name, n.pay"
    administer(
        site,
        "DENY READ {pay} ON HOME GRAPH TO tenant",
        "ALTER USER tenant SET HOME DATABASE acme",
        "CREATE DATABASE acme",
        f"USE acme {fill}",
        "RENAME DATABASE acme TO former",
        "CREATE DATABASE acme",
    )
    assert site.code("tenant", read, "acme") == FORBIDDEN
    assert site.ask("tenant", read) == [["a", None]]
    administer(site, "CREATE OR REPLACE DATABASE former")
    assert site.ask("tenant", read) == []
    administer(site, "DROP DATABASE former", "CREATE DATABASE former", f"USE former {fill}")
    assert site.code("tenant", read) == FORBIDDEN
    administer(site, "GRANT ROLE reader TO tenant")
    assert site.ask("tenant", read) == [["a", None]]
    administer(site, "REVOKE ROLE reader FROM tenant", "ALTER USER tenant SET HOME DATABASE former")
    assert site.ask("tenant", read) == [["a", None]]
    administer(
        site,
        "CREATE ALIAS nick FOR DATABASE acme",
        "ALTER USER tenant SET HOME DATABASE nick",
        "ALTER ALIAS nick SET DATABASE TARGET former",
    )
    assert site.ask("tenant", read, "former") == [["a", None]]
    administer(site, "DROP ALIAS nick FOR DATABASE", "CREATE DATABASE nick")
    assert site.code("tenant", read, "nick") == FORBIDDEN


def test_a_projection_is_not_described_to_a_user_who_may_no_longer_read_it(site: Site) -> None:
    site.user("analyst", *READS)
    site.ask("analyst", "CALL gds.graph.project('all', 'Secret', '*')", "shop")
    administer(site, "DENY TRAVERSE ON GRAPH shop NODES Secret TO analyst")
    columns = "graphName, nodeCount, sizeInBytes, schema, configuration"
    for call in ("list()", "drop('all')"):
        found = site.ask("analyst", f"CALL gds.graph.{call} YIELD {columns}", "shop")
        assert found == [["all", None, None, None, None]]


def test_free_memory_is_for_those_who_manage_servers(site: Site) -> None:
    site.user("nobody")
    assert site.code("nobody", "FREE MEMORY") == site.code("sam", "FREE MEMORY") == FORBIDDEN


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_statement_without_effect_reports_no_change(site: Site, in_transaction: bool) -> None:
    def updates(statement: str) -> int:
        if in_transaction:
            return site.driver("ada").execute_query(statement).summary.counters.system_updates
        with site.driver("ada").session() as session:
            return session.run(statement).consume().counters.system_updates

    for statement in (
        "CREATE ROLE spare IF NOT EXISTS",
        "GRANT ACCESS ON DATABASE shop TO spare",
        "REVOKE ACCESS ON DATABASE shop FROM spare",
        "GRANT ROLE spare TO sam",
        "REVOKE ROLE spare FROM sam",
        "DROP ROLE spare IF EXISTS",
    ):
        assert (updates(statement), updates(statement)) == (1, 0), statement


def test_a_change_event_names_both_users_of_an_impersonation(site: Site) -> None:
    administer(site, "ALTER DATABASE bank SET OPTION txLogEnrichment 'FULL'")
    ((start,),) = site.ask("ada", "CALL db.cdc.current()", "bank")
    site.ask("ada", "CREATE ()", "bank", "bea")
    site.ask("bea", "CREATE ()")
    read = "CALL db.cdc.query($s) YIELD metadata AS m RETURN m.authenticatedUser, m.executingUser"
    assert site.ask("ada", read, "bank", s=start) == [["ada", "bea"], ["bea", "bea"]]


def test_every_command_that_writes_gives_a_bookmark(site: Site) -> None:
    marks: list[str] = []
    for statements in (
        ["CREATE DATABASE marked OPTIONS {pastRetention: '1h'}"],
        ["CREATE BRANCH b FROM marked"],
        ["BEGIN", "USE `marked@b` CREATE ()", "COMMIT"],
        ["MERGE BRANCH b INTO marked"],
        ["RESET DATABASE marked TO $first"],
        ["CREATE ROLE marked"],
    ):
        with site.cluster.driver(auth=("ada", "secret")) as driver, driver.session() as session:
            for statement in statements:
                session.run(statement, first=marks and marks[0]).consume()
            (mark,) = session.last_bookmarks().raw_values
        assert not marks or index_of(mark) > index_of(marks[-1])
        marks.append(mark)
    counts = [site.ask("ada", "MATCH (n) RETURN count(n)", f"marked@{m}") for m in marks[2:5]]
    assert counts == [[[0]], [[1]], [[0]]]
