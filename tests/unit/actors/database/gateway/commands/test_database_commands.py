"""Statements about databases and aliases, as the official driver sends them to three servers."""

import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import Neo4jError

from rayft.actors.database.execution.query_settings import QuerySettings

COUNT = "MATCH (n) RETURN count(n)"


class Client:
    def __init__(self, driver):
        self.driver = driver

    def rows(self, query, database=None, **parameters):
        with self.driver.session(database=database) as session:
            return session.run(query, parameters).values()

    def error(self, query, database=None, **parameters):
        with pytest.raises(Neo4jError) as refused:
            self.rows(query, database, **parameters)
        return refused.value

    def code(self, query, database=None, **parameters):
        return self.error(query, database, **parameters).code.rpartition(".")[2]

    def shown(self, name, columns):
        return self.rows(
            f"SHOW DATABASE $name YIELD {columns} RETURN DISTINCT {columns}", name=name
        )


@pytest.fixture(scope="module")
def cluster():
    with BoltCluster(queries=QuerySettings(databases_max=4)) as cluster:
        yield cluster


@pytest.fixture
def client(cluster):
    with cluster.driver(cluster.leader() % 3 + 1) as driver:
        client = Client(driver)
        client.rows("CREATE DATABASE shop")
        yield client
        for (name,) in client.rows("SHOW DATABASES YIELD name RETURN DISTINCT name"):
            if name not in ("neo4j", "system"):
                client.rows("DROP DATABASE $name CASCADE ALIASES", name=name)


def test_a_database_is_usable_on_every_server_when_its_creation_returns(cluster, client):
    with client.driver.session() as session:
        session.execute_write(lambda tx: tx.run("CREATE DATABASE $name", name="Sales").consume())
    client.rows("CREATE (:Order)", "sales")
    for server in (1, 2, 3):
        with cluster.driver(server) as driver:
            found = driver.execute_query(COUNT, database_="SALES", routing_="r")
            assert (found.records[0][0], found.summary.database) == (1, "sales")
    assert client.rows(COUNT, "shop") == client.rows(COUNT) == [[0]]


def test_a_transaction_that_is_rolled_back_creates_nothing(client):
    with client.driver.session() as session, session.begin_transaction() as tx:
        tx.run("CREATE DATABASE sales").consume()
        tx.rollback()
    assert client.code(COUNT, "sales") == "DatabaseNotFound"


@pytest.mark.parametrize("name", ["shop", "neo4j"])
def test_a_replaced_database_is_empty_and_another_one(client, name):
    client.rows("CREATE INDEX FOR (n:A) ON (n.x)", name)
    client.rows("CREATE (:A)", name)
    before = client.shown(name, "databaseID, aliases")
    client.rows("CREATE OR REPLACE DATABASE $name WAIT", name, name=name)
    assert client.rows(COUNT, name) == [[0]]
    assert client.rows("SHOW RANGE INDEXES", name) == []
    ((identity, aliases),) = client.shown(name, "databaseID, aliases")
    assert (identity != before[0][0], aliases) == (True, before[0][1])
    assert (
        identity
        in client.rows("CREATE (n) WITH n, elementId(n) AS id DELETE n RETURN id", name)[0][0]
    )


def test_the_summary_says_whether_something_has_changed(client):
    with client.driver.session(database="system") as session:
        texts = ["CREATE DATABASE sales IF NOT EXISTS"] * 2 + ["DROP DATABASE sales IF EXISTS"] * 2
        assert [session.run(t).consume().counters.system_updates for t in texts] == [1, 0, 1, 0]


def test_settings_are_shown_and_take_effect(client):
    options = "OPTIONS {txLogEnrichment: 'diff', memoryLimit: '1.5 GB'}"
    client.rows(f"CREATE DATABASE sales DEFAULT LANGUAGE CYPHER 25 {options}")
    columns = "access, currentStatus, defaultLanguage, options, default, home"
    shown = {"txLogEnrichment": "DIFF", "memoryLimit": 3 * 2**29}
    assert client.shown("sales", columns) == [
        ["read-write", "online", "CYPHER 25", shown, False, False]
    ]
    assert client.shown("sales", "creationTime")[0][0].year >= 2025
    client.rows(
        "ALTER DATABASE sales SET ACCESS READ ONLY SET DEFAULT LANGUAGE CYPHER 5 "
        "REMOVE OPTION memoryLimit REMOVE OPTION txLogEnrichment"
    )
    assert client.code("CREATE ()", "sales") == "WriteOnReadOnlyAccessDatabase"
    assert client.rows("CALL gds.graph.project('g', '*', '*') YIELD graphName", "sales") == [["g"]]
    assert client.rows("CALL gds.graph.list()", "neo4j") == []
    client.rows("STOP DATABASE sales")
    assert client.shown("sales", columns) == [
        ["read-only", "offline", "CYPHER 5", {}, False, False]
    ]
    assert client.code(COUNT, "sales") == "DatabaseUnavailable"
    client.rows("START DATABASE sales", "sales")
    assert client.rows(COUNT, "sales") == [[0]]


def test_an_alias_switches_clients_to_another_database(client):
    client.rows("CREATE DATABASE shop2")
    client.rows("CREATE ()", "shop2")
    client.rows("CREATE ALIAS `The Shop` FOR DATABASE shop")
    assert client.rows(COUNT, "the shop") == [[0]]
    client.rows("ALTER ALIAS `the shop` SET DATABASE TARGET shop2")
    assert client.code("DROP DATABASE shop2") == "ArgumentError"
    client.rows("RENAME DATABASE shop2 TO shop3")
    assert client.rows(COUNT, "the shop") == client.rows(COUNT, "shop3") == [[1]]
    assert client.rows("SHOW ALIASES FOR DATABASES YIELD name, database") == [
        ["memgraph", "neo4j"],
        ["the shop", "shop3"],
    ]
    client.rows("DROP ALIAS `the shop` FOR DATABASE")
    assert client.code(COUNT, "the shop") == client.code(COUNT, "shop2") == "DatabaseNotFound"


@pytest.mark.parametrize(
    ("condition", "names"),
    [
        ("name = $name", ["shop"]),
        ("currentStatus = 'online' AND name = 'system'", ["system"]),
        ("name = 'memgraph'", []),
        ("name = $name OR name = 'neo4j'", ["neo4j", "shop"]),
    ],
)
def test_databases_are_chosen_by_a_condition(client, condition, names):
    query = f"SHOW DATABASES YIELD name, currentStatus WHERE {condition} RETURN DISTINCT name"
    assert client.rows(query, "system", name="shop") == [[name] for name in names]


def test_what_follows_the_command_is_applied(client):
    text = "SHOW DATABASE neo4j YIELD name AS n, writer WHERE writer RETURN n, count(*)"
    assert client.rows(text) == [["neo4j", 1]]
    text = "SHOW DATABASES a, $name YIELD name RETURN DISTINCT name"
    assert client.rows(text, name="Memgraph") == [["neo4j"]]
    for chosen in ("HOME DATABASE", "DATABASE memgraph"):
        text = f"SHOW {chosen} YIELD name UNWIND [1] AS one RETURN DISTINCT name"
        assert client.rows(text, "shop") == [["neo4j"]]
    assert len(client.rows("SHOW HOME DATABASE", "shop")[0]) == 13
    assert "Variable `nme` not defined" in client.error("SHOW DATABASES YIELD nme").message


def test_transactions_are_shown_with_their_databases(client):
    with client.driver.session(database="shop") as session, session.begin_transaction() as tx:
        tx.run("CREATE ()").consume()
        shown = client.rows("SHOW TRANSACTIONS YIELD database RETURN database ORDER BY database")
    assert shown == [["neo4j"], ["shop"]]


def test_refusals(client):
    client.rows("CREATE ALIAS store FOR DATABASE shop")
    refused = {
        "CREATE DATABASE SHOP": "ExistingDatabaseFound",
        "CREATE DATABASE store": "ExistingAliasFound",
        "CREATE OR REPLACE DATABASE store": "ExistingAliasFound",
        "CREATE OR REPLACE ALIAS shop FOR DATABASE neo4j": "ExistingDatabaseFound",
        "RENAME DATABASE shop TO memgraph": "ExistingAliasFound",
        "CREATE ALIAS chain FOR DATABASE store": "ArgumentError",
        "CREATE ALIAS `a@b` FOR DATABASE shop": "ArgumentError",
        "CREATE ALIAS other FOR DATABASE missing": "DatabaseNotFound",
        "DROP ALIAS shop FOR DATABASE": "DatabaseNotFound",
        "DROP ALIAS memgraph FOR DATABASE": "ArgumentError",
        "DROP DATABASE store": "ArgumentError",
        "DROP DATABASE neo4j CASCADE ALIASES": "ArgumentError",
        "DROP DATABASE missing": "DatabaseNotFound",
        "STOP DATABASE system": "UnsupportedAdministrationCommand",
        "ALTER DATABASE '' SET DEFAULT LANGUAGE CYPHER 25": "DatabaseNotFound",
        "ALTER DATABASE shop SET OPTION memoryLimit 500": "ArgumentError",
        "ALTER DATABASE shop SET OPTION fallback true": "ArgumentError",
        "CREATE DATABASE sales OPTIONS {seedURI: 's3://a/b'}": "ArgumentError",
        "CREATE DATABASE $number": "TypeError",
        **dict.fromkeys(
            (f"CREATE DATABASE `{name}`" for name in ("ab", "a b c", "system2", "é" * 3, "a" * 64)),
            "ArgumentError",
        ),
    }
    assert {text: client.code(text, number=1) for text in refused} == refused


def test_the_number_of_databases_has_a_limit(client):
    client.rows("CREATE DATABASE third")
    client.rows("CREATE DATABASE fourth")
    assert client.code("CREATE DATABASE fifth") == "DatabaseLimitReached"
    client.rows("CREATE OR REPLACE DATABASE fourth")


def test_databases_are_shown_without_a_leader():
    with BoltCluster() as cluster:
        survivor = cluster.leader() % 3 + 1
        with cluster.driver(survivor) as driver:
            client = Client(driver)
            client.rows("CREATE DATABASE shop")
            databases = cluster.cluster.servers[survivor].assembly.replica.databases
            assert cluster.do(
                lambda: cluster.cluster.pass_time(5, lambda: len(databases.directory) == 2)
            )
            for server in {1, 2, 3} - {survivor}:
                cluster.kill(server)
            statuses = client.rows("SHOW DATABASE shop YIELD currentStatus ORDER BY currentStatus")
            assert statuses == [["online"], ["unknown"], ["unknown"]]
