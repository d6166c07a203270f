"""The official driver and the handle notice nothing of groups."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import neo4j
import pytest
from bolt_groups import BoltGroups
from neo4j.exceptions import AuthError, ClientError, Neo4jError, TransientError

import rayft
from rayft.actors.base.bookmarks import index_of, place_of
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.rpc.codec import decode_requests

pytestmark = pytest.mark.extended(needs="whole servers")

PASSWORD = "a long password"
ADMIN = ("ada", PASSWORD)
COUNT = "MATCH (n) RETURN count(n)"
BY_BOOKMARK = neo4j.Query(COUNT, {"rayft.read": "bookmark"})
NUMBERS = itertools.count()


class Cluster(BoltGroups):
    """Three groups. ``sent`` has the requests that servers have got."""

    sent: list

    def _send(self, gateway, server, data):
        self.sent += decode_requests(data)
        super()._send(gateway, server, data)

    def run(self, text, database="system", server=1, **options):
        with self.drivers[server].session(database=database, **options) as session:
            return session.run(text).values()

    def create(self, group, options=""):
        name = f"tenant{next(NUMBERS)}"
        self.run(f"CREATE DATABASE {name} OPTIONS {{group: {group}{options}}}")
        return name

    def user_of(self, name):
        self.run(
            f"CREATE USER {name} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED "
            f"SET HOME DATABASE {name}"
        )
        self.run(f"GRANT ROLE admin TO {name}")
        return name, PASSWORD

    def handle(self, server=1):
        return rayft.connect(f"neo4j://{self.address(server)}", auth=ADMIN)

    @contextmanager
    def lagging(self, group, name):
        """Yield a follower that answers reads of a database from a state that it keeps."""
        server = self.leader_of(group) % 3 + 1
        follower = self.groups[group].servers[server]
        self.routers[server].in_group(group).view.servers[server].avoided_until = 0
        with self.drivers[server].session(database=name) as session:
            session.run("CREATE (n) DELETE n").consume()
            assert session.run(BY_BOOKMARK).value() == [0]
        follower.cut = True
        try:
            yield server
        finally:
            follower.cut = False


@pytest.fixture(scope="module")
def cluster():
    found = Cluster(3, AuthenticationSettings(True, ("ada", passwords.hash_password(PASSWORD))))
    found.sent = []
    with found:
        found.drivers = {server: found.driver(server, auth=ADMIN) for server in (1, 2, 3)}
        found.run("SHOW USERS")
        assert (found.add_group(), found.add_group()) == (1, 2)
        yield found
        for driver in found.drivers.values():
            driver.close()


def group_of(session):
    (bookmark,) = session.last_bookmarks().raw_values
    return place_of(index_of(bookmark))[0]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("group", [0, 1, 2])
def test_any_gateway_serves_any_database_by_any_of_its_names(cluster, group):
    name = cluster.create(group)
    cluster.run(f"CREATE ALIAS {name}a FOR DATABASE {name}")
    cluster.run("CREATE ()", name.upper(), 1)
    cluster.run("CREATE ()", f"{name}a", 2)
    cluster.run(f"USE {name} CREATE ()", "neo4j", 3)
    with cluster.driver(2, "neo4j", auth=cluster.user_of(name)) as driver:
        assert driver.execute_query("CREATE ()").summary.database == name
    cluster.run("CREATE ()", None, 3, impersonated_user=name)
    assert cluster.run(COUNT, name) == [[5]]
    assert cluster.run(COUNT, None, 3) == [[0]]
    assert [1, "vertex_count", 5] in cluster.run("SHOW STORAGE INFO", name)


def test_a_transaction_asks_only_its_own_group_which_its_bookmark_names(cluster):
    name = cluster.create(2)
    cluster.run(COUNT, name)
    cluster.sent.clear()
    with cluster.drivers[1].session(database=name, fetch_size=2) as session:
        for text in "CREATE ()", COUNT, "UNWIND range(1, 5) AS i RETURN i":
            session.run(text).values()
            assert group_of(session) == 2
            session.execute_write(lambda work, text=text: work.run(text).values())
            assert group_of(session) == 2
        for text in "CALL () { CREATE () } IN TRANSACTIONS", "CREATE BRANCH b":
            session.run(text).consume()
            assert group_of(session) == 2
    assert {request.group for request in cluster.sent if request.connection} == {2}


def test_a_routing_table_names_the_leader_of_its_database(cluster):
    names = [cluster.create(group) for group in range(3)]
    for group in range(3):
        if cluster.leader_of(group) != group + 1:
            cluster.run(f"SET SERVER {group + 1} TO LEADER", f"system@{group}")
    with cluster.driver(1, "neo4j", auth=ADMIN) as driver:
        for group, name in enumerate(names):
            leader = cluster.address(cluster.leader_of(group))
            summary = driver.execute_query("CREATE ()", database_=name).summary
            assert str(summary.server.address) == leader == cluster.address(group + 1)
            shown = f"SHOW DATABASE {name} YIELD address, writer, group WHERE writer"
            assert cluster.run(shown) == [[leader, True, group]]


@pytest.mark.parametrize("name", ["missing", "missing@b", "system@7", "system@x"])
def test_an_unknown_name_is_refused(cluster, name):
    with pytest.raises(ClientError, match="DatabaseNotFound"):
        cluster.run("RETURN 1", name)


def test_a_name_can_pass_to_a_database_of_another_group(cluster):
    name = cluster.create(1)
    cluster.run("CREATE ()", name, 2)
    cluster.run(f"DROP DATABASE {name}")
    cluster.run(f"CREATE DATABASE {name} OPTIONS {{group: 2}}")
    assert cluster.run(COUNT, name, 2) == [[0]]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("group", "other"), [(1, 0), (0, 2)])
def test_a_write_is_read_after_another_group_has_replaced_its_bookmark(cluster, group, other):
    name, between = cluster.create(group), cluster.create(other)
    bookmarks = {"bookmark_manager": neo4j.GraphDatabase.bookmark_manager()}
    with cluster.lagging(group, name) as server, cluster.handle(server) as db:
        cluster.run("CREATE ()", name, server, **bookmarks)
        cluster.run("CREATE ()", between, server, **bookmarks)
        assert cluster.run(BY_BOOKMARK, name, server) == [[0]]
        assert cluster.run(BY_BOOKMARK, name, server, **bookmarks) == [[1]]
        db.use(name).query("CREATE ()")
        db.use(between).query("CREATE ()")
        assert db.use(name).query(COUNT, read="bookmark").single()[0] == 2


def test_a_write_is_read_though_a_follower_of_the_old_group_still_has_the_database(
    cluster, monkeypatch
):
    monkeypatch.setattr(Router, "on_catalog", lambda *_: None)  # the old hint stays valid
    name, bookmarks = cluster.create(2), neo4j.GraphDatabase.bookmark_manager()
    with cluster.lagging(2, name) as server:
        other = server % 3 + 1
        cluster.run(f"ALTER DATABASE {name} SET GROUP 1", server=other)
        cluster.run("CREATE ()", name, other, bookmark_manager=bookmarks)
        assert cluster.run(BY_BOOKMARK, name, server) == [[0]]
        assert cluster.run(BY_BOOKMARK, name, server, bookmark_manager=bookmarks) == [[1]]


def test_statements_that_no_driver_retries_wait_for_a_move_and_count_once(cluster):
    name, count = cluster.create(0), 0
    with ThreadPoolExecutor(1) as thread, cluster.handle(3) as db:
        moved = thread.submit(cluster.run, f"ALTER DATABASE {name} SET GROUP 2")
        is_over = False
        while not is_over:
            is_over = moved.done()
            cluster.run("CREATE ()", name, 2)
            db.use(name).query("CREATE ()")
            count += 2
            assert cluster.run(COUNT, name, default_access_mode="READ") == [[count]]
        assert moved.result() == [[name, 0, 2]]


def test_branches_the_past_and_options_are_those_of_the_database(cluster):
    names = [cluster.create(group, ", pastRetention: 3600") for group in (1, 2)]
    with cluster.handle() as db:
        first, second = map(db.use, names)
        for one in first, second:
            one.query("CREATE ()")
            one.query("CREATE BRANCH b")
        before = first.bookmark
        db.use(f"{names[0]}@b").query("CREATE ()")
        db.query(f"MERGE BRANCH `{names[0]}@b`")
        assert [one.query(COUNT).single()[0] for one in (first, first.as_of(before))] == [2, 1]
    assert {row[2] for row in cluster.run("SHOW BRANCHES")} >= set(names)
    assert {row[0] for row in cluster.run("SHOW PAST")} >= set(names)
    assert cluster.run(f"SHOW DATABASE `{names[1]}@b` YIELD group") == [[2]] * 3
    cluster.run(f"ALTER DATABASE {names[0]} SET OPTION txLogEnrichment 'FULL'")
    assert cluster.run(f"SHOW DATABASE {names[0]} YIELD options")[0][0]["txLogEnrichment"] == "FULL"


def test_transactions_of_all_groups_are_shown_and_terminated(cluster):
    names = [cluster.create(group) for group in range(3)]
    sessions = [cluster.drivers[1].session(database=name) for name in names]
    works = [session.begin_transaction() for session in sessions]
    for work in works:
        work.run("CREATE ()").consume()
    shown = dict(cluster.run("SHOW TRANSACTIONS YIELD database, transactionId"))
    assert len({shown[name] for name in names}) == 3
    ((*_, message),) = cluster.run(f"TERMINATE TRANSACTIONS '{shown[names[2]]}'")
    assert message == "Transaction terminated."
    with pytest.raises(Neo4jError, match="terminated"):
        works[2].commit()
    works[1].commit()
    for session in sessions:
        session.close()
    assert [cluster.run(COUNT, name)[0][0] for name in names] == [0, 1, 0]
    assert {row[0] for row in cluster.run("SHOW QUERY STATISTICS YIELD database")} >= set(names)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("lost", [0, 1])
def test_a_group_without_a_majority_stops_only_its_own_databases(cluster, lost):
    stopped, name = cluster.create(lost), cluster.create(2)
    user = cluster.user_of(name)
    cluster.set_majority(lost, False)
    try:
        with cluster.driver(3, "neo4j", auth=user) as driver, driver.session() as session:
            for text in "CREATE ()", "CREATE BRANCH b", "SHOW CURRENT USER", "SHOW TRANSACTIONS":
                session.run(text).consume()
            assert f"{name}@b" in session.run("SHOW BRANCHES").value()
            written = session.run("SHOW DATABASES WHERE writer").value()
            assert name in written and stopped not in written
        with cluster.handle(2) as db:
            assert db.use(name).query(COUNT).single()[0] == 1
        with cluster.driver(auth=(name, "wrong")) as driver, pytest.raises(AuthError):
            driver.verify_connectivity()
        with pytest.raises(TransientError):
            cluster.run(neo4j.Query("CREATE ()", timeout=0.1), stopped)
    finally:
        cluster.set_majority(lost, True)
    assert cluster.run(COUNT, stopped) == [[0]]
