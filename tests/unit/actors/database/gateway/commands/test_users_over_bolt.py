"""Logging on, users and rights as the official driver meets them, on three servers."""

import asyncio
import re
import secrets
import sys
from base64 import b64encode
from collections import Counter
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import AuthError, ClientError, Forbidden, Neo4jError

from rayft.actors.database.admission.usage import Overload, Usage
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.gateway.connections.load_balancing import meeting_place
from rayft.actors.database.gateway.connections.metrics import Metrics
from rayft.actors.database.gateway.connections.pages import Pages
from rayft.actors.database.gateway.security.authentication import (
    NO_ADMINISTRATOR,
    NOT_NEEDED,
    Authenticator,
    LoginRefused,
)

ADMIN = ("ada", "first")


@pytest.fixture(scope="module")
def cluster() -> Iterator[BoltCluster]:
    administrator = (ADMIN[0], passwords.hash_password(ADMIN[1]))
    settings = AuthenticationSettings(enabled=True, administrator=administrator)
    with BoltCluster(authentication=settings) as running:
        yield running


def ask(cluster: BoltCluster, auth: Any, query: str, server: int = 1, **parameters: Any) -> Any:
    """All rows of a query, as the driver's simplest call gives them."""
    with cluster.driver(server, auth=auth) as driver:
        records, _, _ = driver.execute_query(query, parameters)
        return [record.values() for record in records]


def code(cluster: BoltCluster, auth: Any, query: str = "RETURN 1", server: int = 1) -> str:
    """With which code it is refused; empty: it is not."""
    try:
        ask(cluster, auth, query, server)
    except Neo4jError as error:
        assert error.code is not None
        return error.code.removeprefix("Neo.ClientError.")
    return ""


def new_user(cluster: BoltCluster, name: str, *roles: str) -> tuple[str, str]:
    ask(cluster, ADMIN, f"CREATE USER {name} SET PASSWORD 'secret' CHANGE NOT REQUIRED")
    for role in roles:
        ask(cluster, ADMIN, f"GRANT ROLE {role} TO {name}")
    return name, "secret"


def test_the_first_administrator_is_there_on_every_server(cluster: BoltCluster) -> None:
    for server in (1, 2, 3):
        assert ask(cluster, ADMIN, "SHOW CURRENT USER YIELD user, roles", server) == [
            ["ada", ["admin"]]
        ]
        assert ask(cluster, ADMIN, "SHOW CURRENT ROLE", server) == [["admin"]]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has several processes")
def test_the_processes_of_a_gateway_count_wrong_passwords_together(cluster: BoltCluster) -> None:
    name, password = new_user(cluster, "dealt")
    place, settings = meeting_place(secrets.token_hex()), AuthenticationSettings(enabled=True)
    first, *siblings = (Authenticator(cluster.routers[1], settings, lambda: 0.0) for _ in range(4))

    async def outcome(process: Authenticator, given: str, host: str = "192.0.2.1") -> str:
        token = {"scheme": "basic", "principal": name, "credentials": given}
        try:
            return (await process.log_on(token, host)).name
        except LoginRefused as error:
            return error.code.rpartition(".")[2]

    async def test() -> list[str]:
        for sibling in siblings:
            sibling.defer_to(place)
        found = [await outcome(siblings[0], password)]  # while the first process is away
        serving = asyncio.create_task(first.serve_siblings(place))
        await asyncio.sleep(0)
        found += [await outcome(process, "wrong") for process in (*siblings, first, siblings[1])]
        found.append(await outcome(siblings[0], password))  # which that process remembers
        found.append(await outcome(siblings[2], password, "192.0.2.2"))
        serving.cancel()
        return found

    refused = ["Unauthorized"] * 3 + ["AuthenticationRateLimit"] * 3
    assert cluster.wait(test()) == [name, *refused, name]


def test_users_list_and_close_their_own_connections_only(cluster: BoltCluster) -> None:
    owner, other = new_user(cluster, "owner", "reader"), new_user(cluster, "other", "reader")
    listed = "CALL dbms.listConnections() YIELD connectionId, username, userAgent AS agent"
    held = f"{listed} WHERE agent = 'held/1' RETURN connectionId, username"
    kill = "CALL dbms.killConnection($id)"
    for killer in (owner, ADMIN):
        with cluster.driver(1, auth=owner, user_agent="held/1") as driver:
            driver.verify_connectivity()
            ((name, user),) = ask(cluster, killer, held)
            assert user == "owner"
            assert ask(cluster, other, f"{listed} RETURN DISTINCT username") == [["other"]]
            assert ask(cluster, other, kill, id=name)[0][1] == "n/a"
            assert ask(cluster, killer, kill, id=name) == [[name, "owner", "Connection found"]]
            assert ask(cluster, ADMIN, held) == []
    assert code(cluster, ADMIN, "CALL dbms.killConnections([1])") == "Statement.TypeError"


@pytest.mark.parametrize(
    ("credentials", "open_metrics", "status"),
    [("", False, 401), ("watcher:secret", False, 200), ("", True, 200)],
)
def test_metrics_are_for_a_user_who_may_do_nothing_else_or_for_everybody(
    cluster: BoltCluster, credentials: str, open_metrics: bool, status: int
) -> None:
    if credentials:
        assert code(cluster, new_user(cluster, "watcher")) == "Security.Forbidden"
    router, authenticator = cluster.routers[1], cluster.authenticators[1]
    pages = Pages(router, authenticator, Metrics(router), open_metrics=open_metrics)
    token = f"Basic {b64encode(credentials.encode()).decode()}"
    headers = {"authorization": token} if credentials else {}
    assert cluster.wait(pages.answer("/metrics", headers, "127.0.0.1", False)).status == status


def test_the_operator_hears_what_became_of_the_given_administrator() -> None:
    """Of each start on the same cluster, in this order."""
    starts = [
        (None, NO_ADMINISTRATOR),
        (("eve", passwords.hash_password("1")), ""),
        (("eve", passwords.hash_password("1")), NOT_NEEDED),
        (("bob", passwords.hash_password("2")), NOT_NEEDED),
        (None, ""),
    ]
    with BoltCluster() as cluster:

        def told(named: tuple[str, str] | None) -> str:
            settings = AuthenticationSettings(enabled=True, administrator=named)
            authenticator = Authenticator(cluster.routers[2], settings)
            return cluster.wait(authenticator.make_administrator())

        assert [told(named) for named, _ in starts] == [notice for _, notice in starts]


@pytest.mark.parametrize(
    "auth",
    [
        None,
        ("ada", "wrong"),
        ("nobody", "first"),
        ("ada", ""),
        neo4j.bearer_auth("token"),
        neo4j.kerberos_auth("ticket"),
    ],
)
def test_nobody_else_comes_in(cluster: BoltCluster, auth: Any) -> None:
    with pytest.raises(AuthError) as caught:
        ask(cluster, auth, "RETURN 1", 2)
    assert caught.value.code == "Neo.ClientError.Security.Unauthorized"


def test_roles(cluster: BoltCluster) -> None:
    reader = new_user(cluster, "reader_1", "reader")
    editor = new_user(cluster, "editor_1", "editor")
    nobody = new_user(cluster, "nobody_1")
    index = "CREATE INDEX roles IF NOT EXISTS FOR (n:R) ON (n.x)"
    expected = {
        "MATCH (n) RETURN count(n)": ("", "", "Security.Forbidden"),
        "CREATE (:R)": ("Security.Forbidden", "", "Security.Forbidden"),
        index: ("Security.Forbidden",) * 3,
        "SHOW USERS": ("Security.Forbidden",) * 3,
        "SHOW SERVERS": ("Security.Forbidden",) * 3,
        "SHOW STORAGE INFO": ("", "", "Security.Forbidden"),
        "CREATE USER x SET PASSWORD 'y'": ("Security.Forbidden",) * 3,
        "SHOW CURRENT USER": ("", "", ""),
    }
    found = {
        query: tuple(code(cluster, who, query) for who in (reader, editor, nobody))
        for query in expected
    }
    assert found == expected


# Whatever a gateway answers besides Cypher; and what somebody without a role may have of it.
OF_THE_CLUSTER = [
    "SHOW SERVERS",
    "ADD SERVER 9 AT '127.0.0.1:1'",
    "REMOVE SERVER 3",
    "PROMOTE SERVER 3",
    "DEMOTE SERVER 3",
    "REPLACE SERVER 3 BY 9 AT '127.0.0.1:1'",
    "SET SERVER 3 TO LEADER",
    "YIELD LEADERSHIP",
    "RESTART SERVER 3",
    "BACKUP DATABASE",
    "RESTORE DATABASE BEGIN",
    "SHOW TRANSACTIONS",
    "TERMINATE TRANSACTION 'x'",
    "SHOW TRANSACTION OUTCOME 'x'",
    "SHOW STORAGE INFO",
    "SHOW RAFT INFO",
    "SHOW INDEXES",
    "CALL db.labels()",
    "SHOW USERS",
    "SHOW ROLES",
    "SHOW PRIVILEGES",
    "CREATE USER x SET PASSWORD 'x'",
    "ALTER USER ada SET PASSWORD 'x'",
    "DROP USER ada",
    "GRANT ROLE admin TO nobody_2",
]
OF_EVERYBODY = ["SHOW CURRENT USER", "SHOW USER PRIVILEGES", "SHOW DATABASES", "SHOW VERSION"]


def test_who_has_no_role_gets_nothing(cluster: BoltCluster) -> None:
    nobody = new_user(cluster, "nobody_2")
    refused = []
    with cluster.driver(auth=nobody) as driver, driver.session() as session:
        for query in OF_THE_CLUSTER + OF_EVERYBODY:
            try:
                session.run(query, size=1, replace=True).consume()
            except Forbidden:
                refused.append(query)
    assert refused == OF_THE_CLUSTER


def test_guessing_costs_time(cluster: BoltCluster) -> None:
    zoe = new_user(cluster, "zoe", "reader")
    found = [code(cluster, ("zoe", f"guess {i}"), server=3) for i in range(4)]
    assert found == ["Security.Unauthorized"] * 3 + ["Security.AuthenticationRateLimit"]
    assert code(cluster, zoe, server=3) == "Security.AuthenticationRateLimit"
    assert code(cluster, zoe, server=1) == ""


@pytest.mark.parametrize(
    ("given", "hashes", "outcomes"),
    [
        (["secret"] * 300, 1, {"pooled": 300}),
        (["old"] * 9, 1, {"Unauthorized": 3, "AuthenticationRateLimit": 6}),
        ([*"abcdefgh", "secret"], 3, {"Unauthorized": 3, "AuthenticationRateLimit": 6}),
    ],
    ids=["a pool", "an old password", "guesses"],
)
def test_equal_logins_share_one_hash_and_guesses_gain_nothing(
    cluster: BoltCluster, monkeypatch, given, hashes, outcomes
) -> None:
    if not ask(cluster, ADMIN, "SHOW USERS YIELD user WHERE user = 'pooled'"):
        new_user(cluster, "pooled")
    checked, settings = [], AuthenticationSettings(enabled=True)

    async def matches(password: str, kept: str) -> bool:
        checked.append(password)
        await asyncio.sleep(0.05)
        return password == "secret"

    monkeypatch.setattr(sys.modules[Authenticator.__module__], "matches_aside", matches)
    authenticator = Authenticator(cluster.routers[1], settings, lambda: 0.0)

    async def outcome(password: str) -> str:
        token = {"scheme": "basic", "principal": "pooled", "credentials": password}
        try:
            return (await authenticator.log_on(token, "192.0.2.1")).name
        except LoginRefused as error:
            return error.code.rpartition(".")[2]

    async def test() -> list[str]:
        return await asyncio.gather(*map(outcome, given))

    found = asyncio.run_coroutine_threadsafe(test(), cluster.routers[1].loop).result(60)
    assert (Counter(found), len(checked)) == (outcomes, hashes)


def test_the_cause_of_an_overload_is_told_only_to_those_who_may_see_it(cluster, monkeypatch):
    def told(auth: Any, item: str = "overload") -> list[Any]:
        return [row[2] for row in ask(cluster, auth, "SHOW STORAGE INFO") if row[1] == item]

    onlooker = new_user(cluster, "onlooker", "reader")
    assert (told(ADMIN), told(ADMIN, "overloaded_seconds")) == ([], [0, 0, 0])
    overload = Overload(-30, 0, "MATCH (n:Secret)\n  RETURN ?")
    monkeypatch.setattr(Usage, "overload", property(lambda _: overload, lambda *_: None), False)
    since = r"overloaded since [-\d]{10} [:\d]{8} UTC"
    cause = ", mostly by the database neo4j and its statement MATCH (n:Secret) RETURN ?"
    assert re.fullmatch(since + re.escape(cause), told(ADMIN)[0])
    assert re.fullmatch(since, told(onlooker)[0])
    assert min(told(onlooker, "overloaded_seconds")) >= 30


class Logins:
    """The logins of a new user at a gateway whose clock stands still, and how long each waits."""

    def __init__(self, cluster: BoltCluster, name: str, patch: pytest.MonkeyPatch) -> None:
        self.cluster, (self.name, _) = cluster, new_user(cluster, name)
        settings = AuthenticationSettings(enabled=True)
        self.authenticator = Authenticator(cluster.routers[1], settings, lambda: 0.0)
        without_sleep = SimpleNamespace(**vars(asyncio) | {"sleep": self._sleep})
        patch.setattr(sys.modules[Authenticator.__module__], "asyncio", without_sleep)
        assert self.attempt("secret") == ("accepted", 0)

    async def _sleep(self, seconds: float) -> None:
        self.waited += seconds

    def attempt(self, password: str, host: str = "192.0.2.1", name: str = "") -> tuple[str, float]:
        token = {"scheme": "basic", "principal": name or self.name, "credentials": password}
        self.waited = 0.0
        try:
            self.cluster.wait(self.authenticator.log_on(token, host))
        except LoginRefused as error:
            return error.code.rpartition(".")[2], self.waited
        return "accepted", self.waited


def test_a_remembered_password_cannot_be_guessed_during_the_wait(
    cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    logins = Logins(cluster, "remembered", monkeypatch)
    for number in range(3):
        logins.attempt(f"guess {number}", "192.0.2.9")
    assert logins.attempt("secret", "192.0.2.9") == ("AuthenticationRateLimit", 0)
    assert logins.attempt("secret") == ("accepted", 0)


def test_guesses_from_an_applications_address_take_turns_with_it(
    cluster: BoltCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    logins = Logins(cluster, "proxied", monkeypatch)
    for number in range(40):  # neither of these is a guess at this user's password
        logins.attempt("outdated")
        logins.attempt("any", name=f"other{number}")
    assert logins.attempt("secret") == ("accepted", 0)
    assert [logins.attempt(f"guess {number}")[1] for number in range(5)] == [0, 0, 1, 2, 3]
    assert logins.attempt("secret") == logins.attempt("secret") == ("accepted", 4)
    for number in range(15):
        logins.attempt(f"further guess {number}")
    assert logins.attempt("secret") == logins.attempt("wrong") == ("AuthenticationRateLimit", 0)


def test_a_new_password_ends_what_was_opened_with_the_old_one(cluster: BoltCluster) -> None:
    kay = new_user(cluster, "kay", "reader")
    with cluster.driver(2, auth=kay) as driver, driver.session() as session:
        assert session.run("RETURN 1").single(strict=True) == (1,)
        ask(cluster, ADMIN, "ALTER USER kay SET PASSWORD 'other'")
        with pytest.raises(Neo4jError) as caught:
            session.run("RETURN 1").consume()
    assert caught.value.code == "Neo.ClientError.Security.AuthorizationExpired"
    assert code(cluster, kay, server=3) == "Security.Unauthorized"
    assert code(cluster, ("kay", "other"), server=3) == ""


@pytest.mark.parametrize("change", ["ALTER USER lee SET STATUS SUSPENDED", "DROP USER lee"])
def test_who_is_suspended_or_dropped_does_nothing_more(cluster: BoltCluster, change: str) -> None:
    ask(cluster, ADMIN, "DROP USER lee IF EXISTS")
    lee = new_user(cluster, "lee", "editor")
    with cluster.driver(auth=lee) as driver, driver.session() as session:
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Lee)").consume()
        ask(cluster, ADMIN, change, server=2)
        with pytest.raises(Neo4jError):
            transaction.commit()
    assert code(cluster, lee) == "Security.Unauthorized"
    assert ask(cluster, ADMIN, "MATCH (n:Lee) RETURN count(n)") == [[0]]


def test_a_right_that_is_gone_is_missed_at_the_commit(cluster: BoltCluster) -> None:
    max_ = new_user(cluster, "max", "editor", "reader")
    with cluster.driver(auth=max_) as driver, driver.session() as session:
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Max)").consume()
        ask(cluster, ADMIN, "REVOKE ROLE editor FROM max")
        with pytest.raises(Forbidden):
            transaction.commit()
        assert session.run("MATCH (n:Max) RETURN count(n)").single(strict=True) == (0,)


def test_creating_oneself_if_absent_leaves_the_connection_its_user(cluster: BoltCluster) -> None:
    new_user(cluster, "latest")
    with cluster.driver(auth=ADMIN) as driver, driver.session() as session:
        session.run(f"CREATE USER {ADMIN[0]} IF NOT EXISTS SET PASSWORD 'other'").consume()
        assert session.run("SHOW CURRENT USER YIELD user").value() == [ADMIN[0]]


def test_a_password_that_must_be_changed(cluster: BoltCluster) -> None:
    ask(cluster, ADMIN, "CREATE USER ned SET PASSWORD $p", p="handed out")
    ask(cluster, ADMIN, "GRANT ROLE reader TO ned")
    change = "ALTER CURRENT USER SET PASSWORD FROM $old TO $new"
    with cluster.driver(3, auth=("ned", "handed out")) as driver:
        with pytest.raises(ClientError) as caught:
            driver.execute_query("RETURN 1")
        assert caught.value.code == "Neo.ClientError.Security.CredentialsExpired"
        with pytest.raises(ClientError, match="old password is wrong"):
            driver.execute_query(change, old="x", new="own", database_="system")
        with driver.session(database="system") as session:
            session.run(change, old="handed out", new="own").consume()
            session.run("SHOW CURRENT USER").consume()  # the connection goes on
    assert ask(cluster, ("ned", "own"), "RETURN 1") == [[1]]


def test_one_connection_and_two_users(cluster: BoltCluster) -> None:
    """The driver sends LOGOFF and LOGON over a connection of its pool."""
    reader = new_user(cluster, "reader_2", "reader")
    with cluster.driver(auth=ADMIN) as driver:
        for auth, name in ((None, "ada"), (reader, "reader_2"), (None, "ada")):
            with driver.session(auth=auth) as session:
                found = session.run("SHOW CURRENT USER YIELD user").single(strict=True)
                assert found == (name,)


def test_transactions_of_others_are_their_own(cluster: BoltCluster) -> None:
    one, other = new_user(cluster, "one_1", "editor"), new_user(cluster, "two_1", "editor")
    show = "SHOW TRANSACTIONS YIELD currentQuery, transactionId, username RETURN *"
    with cluster.driver(auth=one) as driver, driver.session() as session:
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Mine)").consume()
        seen = [{row[2] for row in ask(cluster, who, show)} for who in (ADMIN, one, other)]
        assert seen == [{"ada", "one_1"}, {"one_1"}, {"two_1"}]
        (name,) = {row[1] for row in ask(cluster, ADMIN, show) if row[2] == "one_1"}
        end = f"TERMINATE TRANSACTION '{name}' YIELD message"
        assert ask(cluster, other, end) == [["Transaction not found."]]
        assert ask(cluster, ADMIN, end) == [["Transaction terminated."]]


def test_users_and_their_roles_can_be_made_again_from_their_commands(cluster: BoltCluster) -> None:
    odd = "a-b@c.org;--"
    ask(cluster, ADMIN, "CREATE USER $u SET PASSWORD 'secret' CHANGE NOT REQUIRED", u=odd)
    ask(cluster, ADMIN, "GRANT ROLE editor TO $u", u=odd)
    ask(cluster, ADMIN, "CREATE USER idle SET PASSWORD 'x' SET STATUS SUSPENDED")
    assert code(cluster, (odd, "secret"), "SHOW USERS AS COMMANDS") == "Security.Forbidden"
    before = ask(cluster, ADMIN, "SHOW USERS WITH AUTH WHERE user IN $u", u=[odd, "idle"])
    assert before[1][-2:] == ["native", {"password": "***", "changeRequired": True}]
    users = "SHOW USERS AS COMMANDS YIELD command, user WHERE user IN $u RETURN command"
    commands = ask(cluster, ADMIN, users, u=[odd, "idle"])
    commands += ask(cluster, ADMIN, "SHOW ROLES WITH USERS AS COMMANDS WHERE command CONTAINS '@'")
    for name in (odd, "idle"):
        ask(cluster, ADMIN, "DROP USER $u", u=name)
    for (command,) in commands:
        assert "secret" not in command
        ask(cluster, ADMIN, command)
    assert ask(cluster, ADMIN, "SHOW USERS WITH AUTH WHERE user IN $u", u=[odd, "idle"]) == before
    assert code(cluster, (odd, "secret"), "CREATE (:Again)") == ""


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("SET ENCRYPTED PASSWORD '1,9188f322,2d83859f'", "password hashes cannot be used"),
        ("SET ENCRYPTED PASSWORD '$scrypt$ln=99,r=8,p=5$AAAA$AAAA'", "must come from Rayft"),
        ("SET ENCRYPTED PASSWORD '$scrypt$ln=4,r=8,p=5$A$A'", "must come from Rayft"),
        ("SET AUTH 'ldap' { SET ID 'x' }", "only supported authentication provider"),
        ("SET AUTH 'native' { SET PASSWORD 'x'", "Write it as"),
    ],
)
def test_what_is_no_password_of_ours_is_refused(cluster, settings, message):
    with pytest.raises(ClientError, match=message):
        ask(cluster, ADMIN, f"CREATE USER nobody {settings}")
    assert ask(cluster, ADMIN, "SHOW USERS WHERE user = 'nobody'") == []


def test_a_password_may_be_set_for_the_native_provider(cluster):
    native = "SET AUTH PROVIDER 'native' { SET PASSWORD 'x' SET PASSWORD CHANGE NOT REQUIRED }"
    ask(cluster, ADMIN, f"CREATE USER nat {native} SET STATUS ACTIVE")
    assert code(cluster, ("nat", "x"), "SHOW CURRENT USER") == ""


def test_a_change_of_users_is_a_transaction_of_its_own(cluster: BoltCluster) -> None:
    create = "CREATE USER tom SET PASSWORD 'x'"
    with cluster.driver(auth=ADMIN) as driver, driver.session() as session:
        transaction = session.begin_transaction()
        transaction.run(create).consume()
        transaction.rollback()
        transaction = session.begin_transaction()
        transaction.run("CREATE (:Tom)").consume()
        with pytest.raises(ClientError, match="must be the only one"):
            transaction.run(create).consume()
        transaction.close()
        transaction = session.begin_transaction()
        transaction.run(create).consume()
        with pytest.raises(ClientError, match="must be the only one"):
            transaction.run("CREATE (:Tom)").consume()
        transaction.close()
    assert ask(cluster, ADMIN, "SHOW USERS WHERE user = 'tom'") == []
    assert ask(cluster, ADMIN, "MATCH (n:Tom) RETURN n") == []


def test_a_reader_has_projections_of_its_own_and_writes_no_results(cluster: BoltCluster) -> None:
    ask(cluster, ADMIN, "CREATE (:Projected)")
    first, second = ("analyst1", "password"), ("analyst2", "password")
    for name, password in (first, second):
        ask(cluster, ADMIN, f"CREATE USER {name} SET PASSWORD '{password}' CHANGE NOT REQUIRED")
        ask(cluster, ADMIN, f"GRANT ROLE reader TO {name}")
    ask(cluster, first, "CALL gds.graph.project('g', 'Projected', '*')")
    assert not code(cluster, first, "CALL gds.wcc.mutate('g', {mutateProperty: 'c'})")
    assert (
        code(cluster, first, "CALL gds.wcc.write('g', {writeProperty: 'c'})")
        == "Security.Forbidden"
    )
    assert ask(cluster, second, "CALL gds.graph.list()") == []
    listed = "CALL gds.graph.list() YIELD configuration RETURN configuration.username"
    assert ask(cluster, ADMIN, listed) == [["analyst1"]]
    assert len(ask(cluster, first, "CALL gds.graph.drop('g')")) == 1
    for statement in ("DROP USER analyst1", "DROP USER analyst2", "MATCH (n:Projected) DELETE n"):
        ask(cluster, ADMIN, statement)


def test_logging_on_without_a_leader(cluster: BoltCluster) -> None:
    """Last, because two servers stay dead: what the third one knows is enough."""
    reader = new_user(cluster, "reader_3", "reader")
    leader = cluster.leader()
    survivor = next(i for i in (1, 2, 3) if i != leader)
    for server in {1, 2, 3} - {survivor}:
        cluster.kill(server)
    with (
        cluster.driver(survivor, auth=reader) as driver,
        driver.session(default_access_mode=neo4j.READ_ACCESS) as session,
    ):
        assert session.run("SHOW CURRENT USER YIELD user").single(strict=True) == ("reader_3",)
        query = neo4j.Query("RETURN 1", metadata={"rayft.read": "local"})
        assert session.run(query).single(strict=True) == (1,)
    assert code(cluster, ("reader_3", "wrong"), server=survivor) == "Security.Unauthorized"
