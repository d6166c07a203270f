"""Tenants, privileges and impersonation as the official driver meets them, on three servers."""

from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import Forbidden, Neo4jError

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.pages import Pages
from rayft.actors.database.gateway.security.audit import AuditLog

pytestmark = pytest.mark.extended(needs="whole servers")

FORBIDDEN = "Security.Forbidden"


class Site:
    """A cluster with the databases shop and bank, whose tenants are sam and bea."""

    def __init__(self, cluster: BoltCluster, stack: ExitStack, events: list[Any]) -> None:
        self.cluster, self.events, self._stack = cluster, events, stack
        self._drivers: dict[str, neo4j.Driver] = {}
        for user, database in (("sam", "shop"), ("bea", "bank")):
            self.ask("ada", "CREATE DATABASE $name", "system", name=database)
            self.ask("ada", f"CREATE (:Secret {{of: '{database}'}})", database)
            self.user(user, f"ALL ON DATABASE {database}", f"ALL ON GRAPH {database}")
            self.ask("ada", f"ALTER USER {user} SET HOME DATABASE {database}")
        self.ask("ada", "CREATE ALIAS vault FOR DATABASE bank")

    def driver(self, user: str) -> neo4j.Driver:
        if user not in self._drivers:
            server = len(self._drivers) % 3 + 1
            driver = self.cluster.driver(server, "neo4j", auth=(user, "secret"))
            self._drivers[user] = self._stack.enter_context(driver)
        return self._drivers[user]

    def user(self, name: str, *privileges: str) -> None:
        """Create a user, and a role of the same name with these privileges."""
        self.ask("ada", "CREATE USER $name SET PASSWORD 'secret' CHANGE NOT REQUIRED", name=name)
        self.ask("ada", "CREATE ROLE $name", name=name)
        self.ask("ada", "GRANT ROLE $name TO $name", name=name)
        for privilege in privileges:
            self.ask("ada", f"GRANT {privilege} TO $name", name=name)

    def ask(
        self, user: str, query: str, database: Any = None, acting: Any = None, **parameters: Any
    ) -> list[list[Any]]:
        with self.driver(user).session(database=database, impersonated_user=acting) as session:
            return session.run(query, parameters).values()

    def code(self, user: str, query: str, database: Any = None, acting: Any = None) -> str:
        try:
            self.ask(user, query, database, acting)
        except Neo4jError as error:
            return error.code.removeprefix("Neo.ClientError.")
        return ""


@contextmanager
def started_site() -> Iterator[Site]:
    """Three servers whose administrator is ada."""
    events: list[Any] = []
    with ExitStack() as stack:
        settings = AuthenticationSettings(True, ("ada", passwords.hash_password("secret")))
        cluster = stack.enter_context(BoltCluster(3, settings, AuditLog(events.append)))
        yield Site(cluster, stack, events)


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    with started_site() as started:
        yield started


SECRETS = "MATCH (s:Secret) RETURN s.of"


def test_a_tenant_is_at_home_in_its_database(site: Site) -> None:
    assert site.ask("sam", SECRETS) == [["shop"]]
    assert site.driver("bea").execute_query(SECRETS).records[0][0] == "bank"
    assert site.ask("sam", "SHOW CURRENT USER YIELD home") == [["shop"]]
    names = "SHOW DATABASES YIELD name RETURN DISTINCT name ORDER BY name"
    assert site.ask("sam", names) == [["shop"], ["system"]]
    assert site.ask("sam", "SHOW HOME DATABASE YIELD name RETURN DISTINCT name") == [["shop"]]
    assert site.code("sam", "CREATE INDEX FOR (s:Secret) ON (s.of)") == ""


@pytest.mark.parametrize("name", ["bank", "vault", "neo4j", "memgraph"])
def test_a_tenant_reaches_no_other_database(site: Site, name: str) -> None:
    for query in (SECRETS, "CREATE ()", "BACKUP DATABASE", "SHOW INDEXES", "EXPLAIN RETURN 1"):
        assert site.code("sam", query, name) == FORBIDDEN, query
        assert site.code("sam", f"USE {name} {query}".replace(" EXPLAIN", "")) == FORBIDDEN, query
    with site.cluster.driver(2, auth=("sam", "secret")) as direct:
        with pytest.raises(Forbidden):
            direct.execute_query(SECRETS, database_=name, routing_="r")
        with pytest.raises(Forbidden), direct.session() as session:
            session.run(f"USE DATABASE {name}").consume()
            session.run(SECRETS).consume()
    for query in (
        f"STOP DATABASE {name}",
        f"CREATE OR REPLACE DATABASE {name}",
        f"ALTER DATABASE {name} SET ACCESS READ ONLY",
        f"ALTER DATABASE {name} SET OPTION txLogEnrichment 'FULL'",
        f"ALTER DATABASE {name} SET DEFAULT LANGUAGE CYPHER 25",
        f"CREATE ALIAS mine FOR DATABASE {name}",
        f"ALTER USER sam SET HOME DATABASE {name}",
        f"GRANT ACCESS ON DATABASE {name} TO sam",
    ):
        assert site.code("sam", query, "system") == FORBIDDEN, query


def test_totals_of_statements_are_kept_and_shown_by_database(site: Site) -> None:
    for user in ("sam", "bea", "bea"):
        site.ask(user, "RETURN 1 AS counted")
    totals = (
        "SHOW QUERY STATISTICS YIELD query, database, calls WHERE query ENDS WITH 'counted' "
        "RETURN database, calls ORDER BY database"
    )
    site.user("una", "SHOW TRANSACTION (*) ON DATABASE bank")
    site.user("val", "SHOW TRANSACTION (bea) ON DATABASE bank")
    assert site.ask("ada", totals) == [["bank", 2], ["shop", 1]]
    assert site.ask("una", totals, "system") == [["bank", 2]]
    assert site.code("val", totals, "system") == FORBIDDEN


def test_a_tenant_learns_nothing_of_the_others(site: Site) -> None:
    for query in ("SHOW USERS", "SHOW ROLES", "SHOW USER bea PRIVILEGES", "SHOW QUERY STATISTICS"):
        assert site.code("sam", query) == FORBIDDEN, query
    for query in ("BACKUP LOG", "BACKUP DATABASE", "RESTORE DATABASE CANCEL", "SHOW SERVERS"):
        assert site.code("sam", query) == FORBIDDEN, query
    with site.driver("bea").session() as session, session.begin_transaction() as transaction:
        transaction.run(SECRETS).consume()
        listed = "SHOW TRANSACTIONS YIELD username, database, transactionId WHERE username = 'bea'"
        assert site.ask("sam", listed) == []
        site.user("tom", "TRANSACTION MANAGEMENT (bea) ON DATABASE bank")
        ((_, database, name),) = site.ask("tom", listed, "system")
        assert database == "bank"
        site.ask("sam", "TERMINATE TRANSACTION $id", id=name)
        transaction.run(SECRETS).consume()
        site.ask("tom", "TERMINATE TRANSACTION $id", "system", id=name)
        with pytest.raises(Neo4jError, match="Terminated"):
            transaction.run(SECRETS).consume()
        transaction.close()


def test_aliases_are_shown_to_the_users_of_their_database_or_by_privilege(site: Site) -> None:
    aliases = "SHOW ALIASES FOR DATABASES YIELD name"
    assert [site.ask(user, aliases) for user in ("sam", "bea")] == [[], [["vault"]]]
    site.user("ali", "SHOW ALIAS ON DBMS")
    assert site.ask("ali", aliases) == [["memgraph"], ["vault"]]
    site.ask("ada", "GRANT ROLE reader TO ali")
    site.ask("ada", "DENY SHOW ALIAS ON DBMS TO ali")
    assert site.ask("ali", aliases) == []


def test_labels_keys_and_names_are_restricted(site: Site) -> None:
    site.ask("ada", "CREATE (:Card {pin: 1, owner: 'x'}), (:Loan {sum: 2})", "bank")
    site.user("clerk", "ACCESS ON DATABASE bank", "MATCH {*} ON GRAPH bank NODES Card")
    site.ask("ada", "DENY READ {pin} ON GRAPH bank TO clerk")
    assert site.ask("clerk", "MATCH (n) RETURN properties(n)", "bank") == [[{"owner": "x"}]]
    counts = "SHOW STORAGE INFO YIELD item, value WHERE item = 'vertex_count' RETURN max(value)"
    assert [site.ask(user, counts, "bank") for user in ("bea", "clerk")] == [[[3]], [[None]]]
    assert site.code("clerk", "CREATE (:Card)", "bank") == FORBIDDEN
    site.ask("ada", "GRANT WRITE ON GRAPH bank TO clerk")
    writes = ("CREATE (:Card {owner: 'y'})", "CREATE (:Unheard)")
    assert [site.code("clerk", query, "bank") for query in writes] == ["", FORBIDDEN]


def test_a_shared_state_is_read_with_the_readers_own_privileges(site: Site) -> None:
    with (
        site.cluster.driver(1, auth=("bea", "secret")) as bea,
        bea.session(default_access_mode="READ") as session,
        session.begin_transaction({"rayft.snapshot": True}) as transaction,
    ):
        transaction.run("RETURN 1").consume()

        def state() -> str:
            for server in site.cluster.cluster.servers.values():
                for one in server.assembly.machine.executor.transactions.all():
                    if not one.autocommit and one.database.name == "bank" and not one.may_write:
                        return f"{server.id}/{one.gateway}/{one.request.id}"
            raise AssertionError

        part = neo4j.Query(SECRETS, {"rayft.part": [site.cluster.do(state), 0, 1]})
        with site.driver("bea").session() as own:
            assert own.run(part).values() == [["bank"]]
        with site.driver("sam").session() as other, pytest.raises(Forbidden):
            other.run(part).consume()


def test_changes_take_effect_on_open_connections_and_transactions(site: Site) -> None:
    site.user("lea", "ACCESS ON DATABASE shop", "MATCH {*} ON GRAPH shop")
    with site.driver("lea").session(database="shop") as session:
        with session.begin_transaction() as transaction:
            transaction.run(SECRETS).consume()
            site.ask("ada", "GRANT SHOW INDEX ON DATABASE shop TO lea")
            transaction.run("SHOW INDEXES").consume()
            site.ask("ada", "DENY ACCESS ON DATABASE shop TO lea")
            with pytest.raises(Forbidden):
                transaction.run(SECRETS).consume()
            transaction.close()
        site.ask("ada", "REVOKE DENY ACCESS ON DATABASE shop FROM lea")
        assert session.run(SECRETS).values() == [["shop"]]


def test_a_replaced_database_starts_without_privileges(site: Site) -> None:
    site.ask("ada", "CREATE DATABASE scratch", "system")
    site.user("ray", "ALL ON GRAPH *", "NAME MANAGEMENT ON DATABASE *")
    site.ask("ada", "GRANT DATABASE scratch TO USER ray")
    site.ask("ada", "SET MAIN DATABASE scratch FOR ray")
    assert [site.code("ray", "CREATE (:A)", name) for name in (None, "shop")] == ["", FORBIDDEN]
    site.ask("ada", "CREATE OR REPLACE DATABASE scratch", "system")
    assert site.code("ray", "RETURN 1") == FORBIDDEN
    assert site.ask("ada", "SHOW USER ray PRIVILEGES WHERE graph <> '*'") == []


def test_a_connector_reads_changes_without_being_an_administrator(site: Site) -> None:
    site.ask("ada", "ALTER DATABASE shop SET OPTION txLogEnrichment 'DIFF'")
    site.user("kafka", "ACCESS ON DATABASE shop, bank", "MATCH {*} ON GRAPH shop, bank")
    ((since,),) = site.ask("kafka", "CALL db.cdc.current()", "shop")
    site.ask("sam", "CREATE (:Order)")
    changes = f"CALL db.cdc.query('{since}') YIELD event RETURN event.labels"
    assert site.code("kafka", changes, "shop") == FORBIDDEN
    site.ask("ada", "GRANT READ CHANGES ON DATABASE shop TO kafka")
    site.ask("ada", "GRANT BACKUP ON DATABASE shop TO kafka")
    assert site.code("kafka", "BACKUP DATABASE", "system") == FORBIDDEN
    assert site.ask("kafka", changes, "shop") == [[["Order"]]]
    assert site.code("kafka", "BACKUP DATABASE", "shop") == ""
    both = (changes, "BACKUP DATABASE")
    assert [site.code("kafka", query, "bank") for query in both] == [FORBIDDEN] * 2
    site.ask("ada", "DENY READ {of} ON GRAPH shop TO kafka")
    assert [site.code("kafka", query, "shop") for query in both] == [FORBIDDEN] * 2


@pytest.mark.parametrize(
    ("privilege", "query", "other"),
    [
        (
            "CREATE INDEX ON DATABASE *",
            "CREATE INDEX i IF NOT EXISTS FOR (n:I) ON (n.x)",
            "DROP INDEX i",
        ),
        ("SHOW CONSTRAINT ON DATABASE *", "SHOW CONSTRAINTS", "SHOW INDEXES"),
        ("START ON DATABASE shop", "START DATABASE shop", "STOP DATABASE shop"),
        ("CREATE DATABASE ON DBMS", "CREATE DATABASE shop IF NOT EXISTS", "DROP DATABASE shop"),
        (
            "CREATE ROLE ON DBMS",
            "CREATE ROLE reader IF NOT EXISTS",
            "CREATE ROLE x AS COPY OF admin",
        ),
        ("SHOW ROLE ON DBMS", "SHOW ROLES", "SHOW ROLES WITH USERS"),
        ("SHOW USER ON DBMS", "SHOW USERS", "SHOW USERS AS COMMANDS"),
        ("SHOW PRIVILEGE ON DBMS", "SHOW PRIVILEGES", "SHOW USER ada PRIVILEGES"),
        ("SHOW SERVERS ON DBMS", "SHOW SERVERS", "REMOVE SERVER 9"),
        (
            "SET USER STATUS ON DBMS",
            "ALTER USER sam SET STATUS ACTIVE",
            "ALTER USER sam SET PASSWORD 'x'",
        ),
    ],
)
def test_a_privilege_allows_that_and_no_more(
    site: Site, privilege: str, query: str, other: str
) -> None:
    if not site.ask("ada", "SHOW USERS WHERE user = 'one'"):
        site.user("one", "ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j")
    assert site.code("one", query) == FORBIDDEN
    site.ask("ada", f"GRANT {privilege} TO one")
    assert [site.code("one", query), site.code("one", other)] == ["", FORBIDDEN]
    site.ask("ada", f"REVOKE {privilege} FROM one")


def test_search_needs_the_privilege_of_its_procedure(site: Site) -> None:
    site.user("sue", "ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j")
    query = "MATCH (n) SEARCH n AMONG MATCHES (VECTOR INDEX absent FOR [1] LIMIT 1) RETURN n"
    assert site.code("sue", query) == "Schema.IndexNotFound"
    site.ask("ada", "DENY EXECUTE PROCEDURE rayft.search.* ON DBMS TO sue")
    assert site.code("sue", query) == FORBIDDEN


def test_execute_counts_inside_strings_too(site: Site) -> None:
    site.user("eve", "ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j")
    site.ask("ada", "DENY EXECUTE PROCEDURE db.labels ON DBMS TO eve")
    site.ask("ada", "DENY EXECUTE PROCEDURE dbms.list* ON DBMS TO eve")
    assert site.code("eve", "CALL dbms.listConnections()") == FORBIDDEN  # a gateway answers it
    site.ask("ada", "DENY EXECUTE FUNCTION apoc.text.* ON DBMS TO eve")
    for query in ("CALL db.labels()", "RETURN apoc.text.join([], null)", "SHOW INDEXES"):
        assert site.code("eve", query) == FORBIDDEN
        assert site.code("eve", f"CALL apoc.cypher.run('{query}', {{}})") == FORBIDDEN, query
    assert site.code("eve", "CALL db.propertyKeys() YIELD propertyKey RETURN apoc.version()") == ""


@pytest.mark.parametrize(
    "query",
    [
        "SHOW CURRENT USER YIELD user RETURN apoc.text.join([user], '')",
        "SHOW DATABASES WHERE apoc.text.join([name], '') = 'neo4j'",
        "SHOW TRANSACTIONS YIELD username ORDER BY apoc.text.join([username], '')",
        "SHOW FUNCTIONS YIELD name RETURN apoc.text.join([name], '') LIMIT 1",
        "CALL tx.getMetaData() YIELD metadata RETURN apoc.text.join(keys(metadata), '')",
        "SHOW CURRENT USER YIELD user "
        "RETURN apoc.cypher.runFirstColumnSingle('RETURN apoc.text.join([], null)', {})",
    ],
)
def test_execute_counts_in_what_a_gateway_answers(site: Site, query: str) -> None:
    if not site.ask("ada", "SHOW USERS WHERE user = 'fay'"):
        site.user("fay", "ACCESS ON DATABASE neo4j", "MATCH {*} ON GRAPH neo4j")
    site.ask("ada", "DENY EXECUTE FUNCTION apoc.text.* ON DBMS TO fay")
    assert site.code("fay", query) == FORBIDDEN
    site.ask("ada", "REVOKE DENY EXECUTE FUNCTION apoc.text.* ON DBMS FROM fay")
    assert site.code("fay", query) == ""


def test_privileges_are_shown_as_neo4j_shows_them(site: Site) -> None:
    site.user("ivy", "READ {of} ON GRAPH shop NODES Secret", "ACCESS ON HOME DATABASE")
    assert site.ask("ivy", "SHOW USER PRIVILEGES WHERE role = 'ivy'", "system") == [
        ["GRANTED", "read", "property(of)", "shop", "NODE(Secret)", "ivy", False, "ivy"],
        ["GRANTED", "access", "database", "HOME", "database", "ivy", False, "ivy"],
    ]
    assert site.ask("ada", "SHOW ROLE ivy PRIVILEGES AS REVOKE COMMANDS") == [
        ["REVOKE GRANT ACCESS ON HOME DATABASE FROM `ivy`"],
        ["REVOKE GRANT READ {`of`} ON GRAPH `shop` NODE `Secret` FROM `ivy`"],
    ]
    # llm-graph-builder takes a user with such a row for one who may not write.
    reads = "SHOW USER PRIVILEGES YIELD * WHERE action IN ['read'] RETURN count(*)"
    assert [site.ask(user, reads) for user in ("ada", "sam")] == [[[0]], [[0]]]
    before = site.ask("ada", "SHOW PRIVILEGES AS COMMANDS")
    for (command,) in before[::10]:
        site.ask("ada", command)
    assert site.ask("ada", "SHOW PRIVILEGES AS COMMANDS") == before


def test_impersonation(site: Site) -> None:
    site.user("app", "IMPERSONATE (sam, nobody) ON DBMS")
    assert site.ask("app", SECRETS, acting="sam") == [["shop"]]
    found = site.driver("app").execute_query("SHOW CURRENT USER", impersonated_user_="sam")
    assert found.records[0]["user"] == "sam"
    assert site.code("app", SECRETS, "shop") == FORBIDDEN  # the connection is its own again
    assert site.code("app", SECRETS, "bank", acting="sam") == FORBIDDEN
    for name in ("bea", "ada", "nobody"):
        for query, database in ((SECRETS, None), (SECRETS, "bank"), ("SHOW USERS", "system")):
            assert site.code("app", query, database, acting=name) == FORBIDDEN
    assert site.code("ada", "SHOW USERS", acting="sam") == FORBIDDEN
    assert site.code("ada", "DROP USER sam", acting="ada") == FORBIDDEN
    site.ask("app", "CREATE INDEX audited FOR (n:A) ON (n.x)", acting="sam")
    events = site.cluster.do(site.events.copy)  # a gateway answers first, and then writes
    logged = {(e["event"], e["outcome"], e.get("user"), e.get("impersonated")) for e in events}
    assert logged >= {
        ("impersonate", "done", "app", "sam"),
        ("impersonate", "refused", "app", "bea"),
        ("CREATE INDEX", "done", "app", "sam"),
    }
    with site.driver("app").session(impersonated_user="sam") as session:
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Lost)").consume()
        site.ask("ada", "REVOKE IMPERSONATE (sam) ON DBMS FROM app")
        with pytest.raises(Neo4jError):
            transaction.commit()
    assert site.ask("sam", "MATCH (n:Lost) RETURN n") == []


@pytest.mark.parametrize(
    "query",
    [
        "UNWIND [1] AS x CALL (x) { MATCH (n) SET n.seen = true } IN TRANSACTIONS",
        "CALL apoc.periodic.iterate('MATCH (n) RETURN n', 'SET n.seen = true', {})",
    ],
    ids=["subquery", "periodic"],
)
def test_batches_run_as_the_impersonated_user(site: Site, query: str) -> None:
    if not site.ask("ada", "SHOW USERS WHERE user = 'bat'"):
        site.user("bat", "ALL ON DATABASE bank", "ALL ON GRAPH bank")
        site.ask("ada", "DENY TRAVERSE ON GRAPH bank NODES Secret TO bat")
    site.ask("ada", "CREATE (:Open)", "bank")
    site.ask("ada", query, "bank", acting="bat")
    seen = "MATCH (n:Open|Secret) RETURN DISTINCT labels(n)[0] AS label, n.seen ORDER BY label"
    assert site.ask("ada", seen, "bank") == [["Open", True], ["Secret", None]]


def test_a_transaction_stays_with_the_user_who_has_begun_it(site: Site) -> None:
    """The statement BEGIN leaves the connection free, so a driver may log on again over it."""
    with site.cluster.driver(auth=("ada", "secret"), max_connection_pool_size=1) as driver:
        with driver.session(database="shop") as session:
            session.run("BEGIN").consume()
            session.run(SECRETS).consume()
        with (
            driver.session(auth=("sam", "secret")) as session,
            pytest.raises(Forbidden, match="Another user"),
        ):
            session.run(SECRETS).consume()


@pytest.mark.parametrize(("user", "told"), [("ada", True), ("monitor", True), ("sam", False)])
def test_metrics_keep_the_size_of_the_default_database_from_tenants(
    site: Site, user: str, told: bool
) -> None:
    site.ask("ada", "CREATE USER monitor IF NOT EXISTS SET PASSWORD 'secret'")
    leader = site.cluster.leader()
    router = site.cluster.routers[leader]
    pages = Pages(router, site.cluster.authenticators[leader], Metrics(router))
    token = f"Basic {b64encode(f'{user}:secret'.encode()).decode()}"
    headers = {"authorization": token}
    text = site.cluster.wait(pages.answer("/metrics", headers, "127.0.0.1", False)).text
    assert "\nrayft_leader{" in text
    assert ("\nrayft_nodes{" in text) == ("\nrayft_relationships{" in text) == told
    assert ('database="bank"' in text) == (user == "ada")
