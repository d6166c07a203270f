"""Logins with OIDC tokens, from an issuer that the tests start."""

import asyncio
import hmac
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict, replace
from typing import Any
from unittest import mock

import jwt
import neo4j
import pytest
from bolt_cluster import BoltCluster
from msgspec import msgpack, structs
from neo4j.auth_management import AuthManagers, ExpiringAuth
from neo4j.exceptions import AuthError, Forbidden, TokenExpired
from structlog.testing import CapturingLogger
from token_issuer import AUDIENCE, Issuer

import rayft
from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.errors import NotDone
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings, OidcSettings
from rayft.actors.database.gateway.http.query_api import _token
from rayft.actors.database.gateway.security import issuer_keys
from rayft.actors.database.gateway.security.tokens import TokenVerifier
from rayft.actors.database.gateway.session.failures import RequestFailed
from rayft.actors.database.rpc.requests import TokenUser
from rayft.actors.database.state_machine.embedded_replicas import feed
from rayft.actors.launch.authentication_options import read_authentication_options
from rayft.bolt import status as codes
from rayft.client.replica.source import Source

ADMIN = ("ada", "first")


@pytest.fixture(scope="module")
def running() -> Iterator[Issuer]:
    with pytest.MonkeyPatch.context() as patch, Issuer() as issuer:
        patch.setattr(issuer_keys, "DISTANCE_SECONDS", 0.0)
        yield issuer


@pytest.fixture
def issuer(running: Issuer) -> Issuer:
    running.asked.clear()
    running.answers.clear()
    running.may_answer.set()
    return running


class Verifier:
    """A ``TokenVerifier`` whose clock the test moves."""

    def __init__(self, issuer: Issuer, **settings: Any) -> None:
        self.now = 0.0
        given = replace(OidcSettings(issuer.url, [AUDIENCE]), **settings)
        self.tokens = TokenVerifier(given, lambda: self.now)

    def user(self, token: Any) -> tuple[str, tuple[str, ...]]:
        user = asyncio.run(self.tokens.log_on(token)).token_user
        return user.name, user.roles


def test_names_and_roles_come_from_claims(issuer: Issuer) -> None:
    plain = Verifier(issuer)
    groups = ["reader", "/a path", 7, "PUBLIC"]
    assert plain.user(issuer.token(groups=groups)) == ("kay", ("reader",))
    assert plain.user(issuer.token(groups="editor", aud=["x", AUDIENCE])) == ("kay", ("editor",))
    mapped = Verifier(
        issuer,
        username_claim="https://example.org/mail",
        groups_claim="realm_access.roles",
        group_to_role={"/staff": ["reader", "shop"]},
    )
    claims = {"https://example.org/mail": "k@x", "realm_access": {"roles": ["/staff", "admin"]}}
    assert mapped.user(issuer.token(**claims)) == ("k@x", ("reader", "shop"))


def test_tokens_that_are_not_valid(issuer: Issuer) -> None:
    claims = jwt.decode(issuer.token(), options={"verify_signature": False})
    head, _, signature = issuer.token().split(".")
    reasons = {
        "not a token": "not a JSON Web Token",
        None: "not a JSON Web Token",
        jwt.encode(claims, None, "none"): "algorithm",
        jwt.encode(claims, jwt.PyJWK({"kty": "oct", "k": "s" * 44}), "HS256"): "algorithm",
        f"{head}.{issuer.token(sub='ada').split('.')[1]}.{signature}": "any key",
        issuer.token(iss="https://example.org"): "its issuer differs",
        issuer.token(aud="other"): "its audience",
        issuer.token(aud="other", exp=1): "its audience",
        issuer.token(aud=None): "aud",
        issuer.token(exp=None): "exp",
        issuer.token(exp="soon"): "exp",
        issuer.token(nbf=time.time() + 3000): "not yet valid",
        issuer.token(sub=None): "user's name",
        issuer.token(sub="a\nb"): "user's name",
    }
    verifier = Verifier(issuer)
    for token, reason in reasons.items():
        with pytest.raises(RequestFailed, match=reason) as refusal:
            verifier.user(token)
        assert refusal.value.code == codes.UNAUTHORIZED
    with pytest.raises(RequestFailed) as refusal:
        verifier.user(issuer.token(exp=time.time() - 1))
    assert refusal.value.code == codes.TOKEN_EXPIRED


def test_keys_are_kept_and_follow_the_issuers_rotation(issuer: Issuer) -> None:
    verifier = Verifier(issuer, jwks_uri=f"{issuer.url}/keys")
    for _ in range(3):
        verifier.user(issuer.token())
    assert issuer.asked == ["/keys"]
    issuer.add_key("second")
    issuer.add_key("third", "EdDSA")
    withdrawn = issuer.token("second")
    verifier.user(withdrawn)
    verifier.user(issuer.token("third", with_id=False))
    assert len(issuer.asked) == 2
    del issuer.keys["second"]
    verifier.now += issuer_keys.FRESH_SECONDS
    with pytest.raises(RequestFailed, match="any key"):
        verifier.user(withdrawn)


def test_logins_that_come_together_share_one_fetch(issuer: Issuer) -> None:
    tokens, token = Verifier(issuer).tokens, issuer.token()

    async def together() -> list[Any]:
        return await asyncio.gather(*(tokens.log_on(token) for _ in range(20)))

    assert len(asyncio.run(together())) == 20
    assert issuer.asked == ["/.well-known/openid-configuration", "/keys"]


def test_kept_keys_count_for_a_day_while_the_issuer_is_down(issuer: Issuer) -> None:
    verifier = Verifier(issuer)
    verifier.user(issuer.token())
    issuer.answers["/keys"] = 503, b""
    verifier.now += issuer_keys.FRESH_SECONDS
    verifier.user(issuer.token())
    verifier.now += issuer_keys.KEPT_SECONDS_MAX
    with pytest.raises(NotDone, match="keys cannot be fetched"):
        verifier.user(issuer.token())


@pytest.mark.parametrize(
    ("path", "answer"),
    [
        ("/keys", (200, b"<html>")),
        ("/keys", (200, b'{"keys": 1}')),
        ("/keys", (200, b" " * 2**20 + b"{}")),
        ("/keys", (302, b"")),
        ("/.well-known/openid-configuration", (200, b'{"issuer": "https://example.org"}')),
        ("", None),
    ],
    ids=["html", "no keys", "too large", "redirect", "other issuer", "silent"],
)
def test_an_issuer_that_misbehaves(issuer: Issuer, path: str, answer: Any, monkeypatch) -> None:
    issuer.answers[path] = answer
    if answer is None:
        monkeypatch.setattr(issuer_keys, "FETCH_SECONDS_MAX", 0.1)
        issuer.may_answer.clear()
    with pytest.raises(NotDone):
        Verifier(issuer).user(issuer.token())


def test_http_takes_a_token_as_it_is_or_in_base64() -> None:
    for header in ("Bearer a.b.c", "bearer YS5iLmM="):
        assert _token(header) == {"scheme": "bearer", "credentials": "a.b.c"}


def options(enabled: bool = True, **flags: str) -> AuthenticationSettings:
    return read_authentication_options(
        auth_enabled=enabled,
        auth_administrator_file=None,
        environment={},
        **{f"auth_oidc_{name}": value for name, value in flags.items()},
    )


def test_flags() -> None:
    usual = {"issuer": "https://example.org/realm/", "audience": "a, b"}
    mapping = '"cn=staff,dc=org" = reader, shop; ops=admin;'
    settings = OidcSettings(**options(**usual, group_to_role=mapping).oidc)
    assert settings.audience == ["a", "b"]
    assert settings.discovery_url == "https://example.org/realm/.well-known/openid-configuration"
    assert settings.group_to_role == {"cn=staff,dc=org": ["reader", "shop"], "ops": ["admin"]}
    assert options().oidc is None
    for said, flags in {
        "--auth_enabled": {**usual, "enabled": False},
        "audience": {"issuer": usual["issuer"]},
        "without https": {**usual, "jwks_uri": "http://example.org/keys"},
        "not an https URL": {**usual, "issuer": "example.org"},
        "not a group with its roles": {**usual, "group_to_role": "staff"},
        "empty": {**usual, "group_to_role": ";"},
    }.items():
        with pytest.raises(ConfigurationError, match=said):
            options(**flags)


# --------------------------------------------------------------------- through drivers


@pytest.fixture(scope="module")
def cluster(running: Issuer) -> Iterator[BoltCluster]:
    first = (ADMIN[0], passwords.hash_password(ADMIN[1]))
    oidc = asdict(OidcSettings(running.url, [AUDIENCE]))
    with BoltCluster(1, AuthenticationSettings(True, first, oidc)) as found:
        yield found


def expire_logins(cluster: BoltCluster) -> None:
    def expire() -> None:
        for client in cluster.routers[1].clients.values():
            client.login = structs.replace(client.login, expires=0.0)

    cluster.do(expire)


def values(driver: neo4j.Driver, query: str) -> list[list[Any]]:
    return [record.values() for record in driver.execute_query(query).records]


def test_a_tokens_roles_count_as_they_are_now(cluster: BoltCluster, issuer: Issuer) -> None:
    auth = neo4j.bearer_auth(issuer.token(groups=["reader", "authors"]))
    with cluster.driver(scheme="neo4j", auth=auth) as kay, cluster.driver(auth=ADMIN) as ada:
        assert values(kay, "SHOW CURRENT USER YIELD user, roles") == [["kay", ["reader"]]]
        with pytest.raises(Forbidden):
            values(kay, "CREATE (:Note)")
        values(ada, "CREATE ROLE authors AS COPY OF editor")
        assert values(kay, "CREATE (:Note) RETURN 1") == [[1]]
        assert values(kay, "SHOW TRANSACTIONS YIELD username RETURN DISTINCT username") == [["kay"]]
        with pytest.raises(neo4j.exceptions.ClientError, match="no password here"):
            values(kay, "ALTER CURRENT USER SET PASSWORD FROM 'a' TO 'b'")


def test_a_token_is_not_the_user_with_a_password(cluster: BoltCluster, issuer: Issuer) -> None:
    auth = neo4j.bearer_auth(issuer.token(sub="ada", groups=["reader"]))
    with cluster.driver(auth=auth) as driver, pytest.raises(Forbidden, match="with a password"):
        values(driver, "RETURN 1")
    auth = neo4j.bearer_auth(issuer.token(aud="other"))
    with cluster.driver(auth=auth) as driver, pytest.raises(AuthError):
        values(driver, "RETURN 1")


def test_clients_fetch_a_new_token_when_theirs_expires(
    cluster: BoltCluster, issuer: Issuer
) -> None:
    issued: list[str] = []

    def fetch() -> str:
        issued.append(issuer.token(groups=["reader"], jti=str(len(issued))))
        return issued[-1]

    manager = AuthManagers.bearer(lambda: ExpiringAuth(neo4j.bearer_auth(fetch())))
    with (
        cluster.driver(auth=manager, initial_retry_delay=0.01) as managed,
        cluster.driver(auth=neo4j.bearer_auth(fetch())) as fixed,
        rayft.connect(f"bolt://{cluster.address()}", auth=fetch) as handle,
    ):
        assert values(managed, "RETURN 1") == values(fixed, "RETURN 1") == [[1]]
        assert len(issued) == 3
        expire_logins(cluster)
        with pytest.raises(TokenExpired):
            values(fixed, "RETURN 1")
        assert values(managed, "RETURN 1") == [[1]]
        assert handle.query("RETURN 1 AS x").single()["x"] == 1
        assert len(issued) == 5


def test_an_embedded_replica_lasts_as_long_as_its_token_is_renewed(
    cluster: BoltCluster, issuer: Issuer
) -> None:
    address = f"bolt://{cluster.address()}"
    fixed = neo4j.bearer_auth(issuer.token(groups=["reader"]))
    with (
        rayft.connect(address, auth=lambda: issuer.token(groups=["reader"])) as renewing,
        rayft.connect(address, auth=fixed) as expiring,
        renewing.embedded_replica() as lasting,
        expiring.embedded_replica() as ending,
    ):
        expire_logins(cluster)
        lasting.catch_up(30)
        assert lasting.replica_status().copies == 1
        with pytest.raises(rayft.QueryError, match="expired"):
            ending.catch_up(30)
        with pytest.raises(rayft.QueryError, match="expired"):
            ending.query("RETURN 1", read="local")


def test_a_token_cannot_rewind_a_replicas_commits_without_stored_users(issuer: Issuer) -> None:
    oidc = asdict(OidcSettings(issuer.url, [AUDIENCE]))
    with BoltCluster(1, AuthenticationSettings(True, None, oidc)) as servers:
        servers.leader()
        token = issuer.token(groups=["publisher"])
        with rayft.connect(f"bolt://{servers.address()}", auth=lambda: token) as db:
            db.query("CREATE (:N {value: 'deleted'})")
            before = db.bookmark - 1
            db.query("MATCH (n) DELETE n")
            source = Source(db._pool, None, "")
            own = source.copy(source.commits(None, 0, 0), lambda: None).position
            earlier = structs.replace(own, index=before, search_after=before, signature=b"")
            key = msgpack.encode(("kay", TokenUser("kay", ("publisher",)), ""))
            by_name_alone = hmac.digest(key, msgpack.encode(earlier), "sha256")
            answer = source.commits(structs.replace(earlier, signature=by_name_alone), 0, 0)
            assert answer.position is None and not answer.commits
            db.query("CREATE (:N)")
            assert len(source.commits(own, 0, 0).commits) == 1


def test_a_replica_gets_no_commits_from_a_gap_between_its_tokens(
    cluster: BoltCluster, issuer: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    def source(stack: ExitStack, seconds: int, *roles: str) -> Source:
        token = issuer.token(groups=roles, exp=time.time() + seconds)
        db = stack.enter_context(rayft.connect(f"bolt://{cluster.address()}", auth=lambda: token))
        return Source(db._pool, None, "")

    with ExitStack() as stack:
        first = source(stack, 1_000, "reader")
        second = source(stack, 5_000, "reader")
        copy = first.copy(first.commits(None, 0, 0), lambda: None)
        renewed = copy.advanced(second.commits(copy.position, 0, 0), 0.0)
        assert source(stack, 1_000, "editor").commits(copy.position, 0, 0).position is None
        # The leader's time of day passes the end of the first token.
        monkeypatch.setattr(feed, "epoch_nanos", lambda _: time.time_ns() + 2_000 * 10**9)
        assert second.commits(copy.position, 0, 0).position is None
        prolonged = structs.replace(copy.position, expires_ms=renewed.position.expires_ms + 1)
        assert second.commits(prolonged, 0, 0).position is None
        assert second.commits(renewed.position, 0, 0).is_complete


def test_a_token_may_have_as_many_groups_as_entra_sends(
    cluster: BoltCluster, issuer: Issuer
) -> None:
    token = issuer.token(groups=["reader", *(str(uuid.UUID(int=n)) for n in range(200))])
    with cluster.driver(auth=neo4j.bearer_auth(token)) as driver:
        assert values(driver, "RETURN 1") == [[1]]


def test_a_top_level_path_of_keycloak_is_mapped_by_its_name(issuer: Issuer) -> None:
    verifier = Verifier(issuer, group_to_role={"analysts": ["reader"], "ops": ["admin"]})
    token = issuer.token(groups=["/analysts", "/guests/ops"])
    assert verifier.user(token) == ("kay", ("reader",))
    assert Verifier(issuer).user(issuer.token(groups=["/admin"])) == ("kay", ())


def test_groups_without_a_role_are_logged_once(cluster: BoltCluster, issuer: Issuer) -> None:
    auth = neo4j.bearer_auth(issuer.token(groups=["reader", "raeder", "/a path"]))
    with mock.patch("rayft.actors.database.gateway.security.tokens.log", CapturingLogger()) as log:
        for _ in range(2):
            with cluster.driver(auth=auth) as driver:
                driver.verify_connectivity()
    assert [call.kwargs["groups"] for call in log.calls] == [["/a path", "raeder"]]


def test_renaming_a_role_lifts_no_denial_of_a_token(cluster: BoltCluster, issuer: Issuer) -> None:
    auth = neo4j.bearer_auth(issuer.token(groups=["reader", "interns"]))
    with cluster.driver(auth=auth) as kay, cluster.driver(auth=ADMIN) as ada:
        values(ada, "CREATE (:Staff {pay: 1})")
        values(ada, "CREATE ROLE interns AS COPY OF editor")
        for statement in (
            "DENY READ {pay} ON GRAPH * TO interns",
            "RENAME ROLE interns TO trainees",
            "RENAME ROLE trainees TO juniors",
            "CREATE ROLE interns",
        ):
            values(ada, statement)
            assert values(kay, "MATCH (s:Staff) RETURN s.pay") == [[None]], statement
        with pytest.raises(Forbidden):
            values(kay, "CREATE ()")


def test_a_trigger_runs_with_the_roles_of_its_invokers_token(
    cluster: BoltCluster, issuer: Issuer
) -> None:
    trigger = "CREATE TRIGGER t {} ON CREATE AFTER COMMIT EXECUTE CREATE (:Audit)"
    boss, clerk = (neo4j.bearer_auth(issuer.token(groups=[role])) for role in ("admin", "clerks"))
    with cluster.driver(auth=boss) as admin, cluster.driver(auth=clerk) as user:
        with pytest.raises(Forbidden, match="SECURITY INVOKER"):
            values(admin, trigger.format(""))
        values(admin, trigger.format("SECURITY INVOKER"))
        values(admin, "CREATE ROLE clerks AS COPY OF editor")
        values(admin, "DENY CREATE ON GRAPH * NODES Audit TO clerks")
        for driver in (admin, user):
            values(driver, "CREATE ()")
        cluster.do(cluster.cluster.settle)
        assert values(admin, "SHOW TRIGGERS YIELD backlog, failures") == [[0, 1]]
        values(admin, "DROP TRIGGER t")
        assert values(admin, "MATCH (a:Audit) RETURN count(a)") == [[1]]


def test_no_run_waits_for_groups_that_never_were_roles(
    cluster: BoltCluster, issuer: Issuer
) -> None:
    trigger = "CREATE TRIGGER t SECURITY INVOKER ON CREATE AFTER COMMIT EXECUTE CREATE (:Seen)"
    rights = ["ACCESS ON DATABASE *", "NAME MANAGEMENT ON DATABASE *"]
    rights += "MATCH {*} ON GRAPH *", "WRITE ON GRAPH *"
    boss, guest = (neo4j.bearer_auth(issuer.token(groups=[role])) for role in ("admin", "choir"))
    with cluster.driver(auth=boss) as admin, cluster.driver(auth=guest) as user:
        for statement in (trigger, *(f"GRANT {right} TO PUBLIC" for right in rights)):
            values(admin, statement)
        values(user, "CREATE ()")
        cluster.do(cluster.cluster.settle)
        found = values(admin, "SHOW TRIGGERS YIELD backlog, failures")
        for statement in ("DROP TRIGGER t", *(f"REVOKE {right} FROM PUBLIC" for right in rights)):
            values(admin, statement)
        assert found == [[0, 0]]
