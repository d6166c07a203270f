"""Statements about users, databases and groups, by the official driver on three groups."""

import pytest
from bolt_groups import BoltGroups
from neo4j.exceptions import DatabaseError, Forbidden, Neo4jError

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.cluster import publishing
from tests.system.cluster.running import eventually

pytestmark = pytest.mark.extended(needs="whole servers")

PASSWORD = "a long password"


class Cluster(BoltGroups):
    def run(self, text, database="system", user="ada"):
        with self.driver(auth=(user, PASSWORD)) as driver, driver.session(database=database) as s:
            return s.run(text).values()

    def add_user(self, name, role):
        self.run(f"CREATE USER {name} IF NOT EXISTS SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED")
        self.run(f"GRANT ROLE {role} TO {name}")


@pytest.fixture(scope="module")
def cluster():
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password(PASSWORD)))
    with Cluster(3, settings) as found:
        assert [row[3:] for row in found.run("SHOW GROUPS")] == [[1, "online"]]
        for name in ("one", "two"):
            found.run(f"CREATE DATABASE {name} OPTIONS {{group: {found.add_group()}}}")
        yield found


def test_a_revocation_is_not_acknowledged_without_a_group(cluster, monkeypatch):
    cluster.add_user("bob", "editor")
    cluster.run("CREATE ()", "two", "bob")
    cluster.set_majority(2, False)
    for _ in range(2):  # a program that sets itself up does so again
        cluster.add_user("eve", "reader")
        cluster.run("CREATE DATABASE meanwhile IF NOT EXISTS")
    assert cluster.run("RETURN 1", "meanwhile", "eve") == [[1]]
    monkeypatch.setattr(publishing, "AWAITED_SECONDS", 0.3)
    for _ in range(2):  # the second one changes nothing
        with pytest.raises(DatabaseError, match=r"may not be in effect in group .*2 yet"):
            cluster.run("REVOKE ROLE editor FROM bob")
    assert cluster.run("SHOW GROUPS YIELD status")[2] == ["no leader"]
    cluster.set_majority(2, True)
    eventually(lambda: cluster.run("SHOW GROUPS YIELD status") == [["online"]] * 3, "it has come")
    for database in ("neo4j", "one", "two"):
        with pytest.raises(Forbidden):
            cluster.run("CREATE ()", database, "bob")


def test_grants_that_narrow_memgraphs_rules_are_revocations(cluster, monkeypatch):
    for role in ("wide", "narrow"):
        cluster.run(f"CREATE ROLE {role}")
        cluster.run(f"GRANT DATABASE two TO {role}")
    cluster.run("GRANT MATCH, CREATE TO wide")
    cluster.run("GRANT READ, CREATE ON NODES CONTAINING LABELS * TO wide")
    cluster.run("GRANT READ ON NODES CONTAINING LABELS :A TO narrow")
    cluster.add_user("max", "wide")
    cluster.run("CREATE (:A), (:B)", "two", "max")
    cluster.set_majority(2, False)
    grants = "GRANT ROLE narrow TO max", "GRANT READ ON NODES CONTAINING LABELS :B TO wide"
    with monkeypatch.context() as patch:
        patch.setattr(publishing, "AWAITED_SECONDS", 0.3)
        for grant in grants * 2:
            with pytest.raises(DatabaseError, match="may not be in effect in group"):
                cluster.run(grant)
    cluster.set_majority(2, True)
    cluster.run(grants[0])
    for label in "AB":
        with pytest.raises(Forbidden):
            cluster.run(f"CREATE (:{label})", "two", "max")
    for role in ("wide", "narrow"):
        cluster.run(f"DROP ROLE {role}")


def test_a_revocation_ends_an_open_transaction_in_an_additional_group(cluster):
    cluster.add_user("joe", "editor")
    with cluster.driver(2, auth=("joe", PASSWORD)) as driver, driver.session(database="one") as s:
        transaction = s.begin_transaction()
        transaction.run("CREATE (:Late)").consume()
        cluster.run("REVOKE ROLE editor FROM joe", "system@2")
        with pytest.raises(Forbidden):
            transaction.commit()


@pytest.mark.slow
def test_a_new_user_does_not_inherit_the_triggers_of_a_dropped_one(cluster):
    cluster.run("CREATE DATABASE stamped OPTIONS {group: 1}")
    cluster.add_user("tom", "admin")
    cluster.run("CREATE TRIGGER t ON () CREATE BEFORE COMMIT EXECUTE CREATE (:T)", "stamped", "tom")
    cluster.run("CREATE ()", "stamped")
    cluster.run("DROP USER tom")
    cluster.add_user("tom", "admin")
    with pytest.raises(Neo4jError, match="tom"):
        cluster.run("CREATE ()", "stamped")


@pytest.mark.slow
def test_branches_follow_and_protect_a_database_of_an_additional_group(cluster):
    cluster.run("CREATE DATABASE old OPTIONS {group: 1}")
    cluster.run("CREATE BRANCH try", "old")
    cluster.run("RENAME DATABASE old TO new")
    for statement in ("DROP DATABASE new", "CREATE OR REPLACE DATABASE new"):
        with pytest.raises(Neo4jError, match="has the branches new@try"):
            cluster.run(statement)
    for name in ("new@try", "new"):
        cluster.run(f"ALTER DATABASE `{name}` SET DEFAULT LANGUAGE CYPHER 25")
        cluster.run(f"ALTER DATABASE `{name}` SET ACCESS READ ONLY")
        with pytest.raises(Neo4jError, match=r"(?i)read.only"):
            cluster.run("CREATE ()", name)
    cluster.run("DROP BRANCH try", "new")
    cluster.run("DROP DATABASE new")


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE GROUP",
        "DROP GROUP 2",
        "SHOW GROUPS",
        "ADD SERVER 9 AT '127.0.0.1:1'",
        "REMOVE SERVER 2",
    ],
)
@pytest.mark.parametrize("database", ["system", "system@1"])
def test_the_statements_need_privileges(cluster, statement, database):
    cluster.add_user("ann", "architect")
    with pytest.raises(Forbidden, match="SERVER"):
        cluster.run(statement, database, "ann")


def test_a_running_host_leaves_the_first_group_last(cluster):
    with pytest.raises(Neo4jError, match="also runs a server of group 1"):
        cluster.run("REMOVE SERVER 2")


def test_a_database_in_a_process_has_one_group():
    with rayft.open() as db:
        with pytest.raises(rayft.QueryError, match="inside a Python program"):
            db.query("CREATE GROUP")
        assert list(db.query("SHOW GROUPS").single()) == [0, [1], 1, 1, "online"]
        assert db.query("CREATE group = ()-[:R]->() RETURN length(group)").single()[0] == 1
