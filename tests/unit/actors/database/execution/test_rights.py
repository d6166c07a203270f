"""Who may do what: every request of a gateway, and every statement, has a rule."""

from contextlib import suppress
from typing import Any

import pytest
from msgspec import structs

from rayft.actors.base.errors import NotLeader
from rayft.actors.database.auth.users import CLUSTER, NOBODY, User, Users
from rayft.actors.database.databases.directory import FIRST, DatabaseRecord
from rayft.actors.database.execution.needs import _KINDS, OPERATIONS, rights_for
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.rpc.codec import KINDS
from rayft.actors.database.rpc.requests import Commit, Request, ShowUsers, Unknown
from rayft.actors.database.statements.rules import OpenTo
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.analysis.analysis import Access
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError
from tests.support.make_request import Autocommit, make_request

HASH = "$scrypt$ln=1,r=1,p=1$AAAA$AAAA"
ADA, BOB, EVE, KAY, OLD, NEW = range(10, 16)
EXPIRED, UNAUTHORIZED, FORBIDDEN, OVER = (
    f"Neo.ClientError.Security.{name}"
    for name in ("CredentialsExpired", "Unauthorized", "Forbidden", "AuthorizationExpired")
)


@pytest.fixture(scope="module")
def guard() -> PrivilegeGuard:
    guard = PrivilegeGuard()
    users = Users(
        [
            User("ada", HASH, ADA, ("admin",)),
            User("bob", HASH, BOB, ("reader",)),
            User("eve", HASH, EVE),
            User("kay", HASH, KAY, ("admin",), suspended=True),
            User("new", HASH, NEW, ("admin",), change_required=True),
        ]
    )
    guard.set_users(users, 100)
    return guard


def refusal(guard: PrivilegeGuard, request: Request) -> str:
    """The code of a refusal; empty for none."""
    try:
        guard.check(request)
        checked_per_database = (Right.WRITE, PrivilegeAction.BACKUP, PrivilegeAction.READ_CHANGES)
        if OPERATIONS[type(request)] in checked_per_database:
            guard.check_access(request, FIRST)
    except GraphError as error:
        return error.code
    return ""


def test_every_operation_has_a_rule() -> None:
    """A new one must say here who may ask for it."""
    assert set(OPERATIONS) == {*KINDS, Unknown}


@pytest.mark.parametrize("kind", KINDS)
def test_what_logins_are_worth(guard: PrivilegeGuard, kind: Any) -> None:
    need = OPERATIONS[kind]
    free = need is OpenTo.GATEWAY
    expected: dict[int, str] = {
        CLUSTER: "",
        NOBODY: "" if free else UNAUTHORIZED,
        ADA: FORBIDDEN if need is OpenTo.CLUSTER else "",
        BOB: "" if free or need in (Right.READ, OpenTo.USER) else FORBIDDEN,
        EVE: "" if free or need is OpenTo.USER else FORBIDDEN,
        KAY: "" if free else OVER,
        OLD: "" if free else OVER,
        NEW: "" if free or need is OpenTo.USER else EXPIRED,
    }
    if need is OpenTo.CLUSTER:
        expected[NEW] = FORBIDDEN
    required = {field.name: b"\xa0" for field in structs.fields(kind) if field.required}
    assert {one: refusal(guard, kind(login=one, **required)) for one in expected} == expected


def test_a_transaction_that_only_changes_the_password_may_be_committed(
    guard: PrivilegeGuard,
) -> None:
    """``execute_query`` changes it inside a transaction, which needs no right."""
    commit = Commit(transaction=1, login=NEW)
    guard.check_rights(commit, FIRST, ())
    with pytest.raises(GraphError, match="must be changed before"):
        guard.check_rights(commit, FIRST, [(Right.READ, "")])


def test_without_an_administrator_the_refusal_says_how_to_get_one() -> None:
    guard = PrivilegeGuard()
    guard.set_users(Users([User("bob", HASH, BOB, ("reader",))]), 100)
    with pytest.raises(GraphError, match="--auth_administrator_file"):
        guard.check(ShowUsers(login=BOB))


def test_a_login_that_is_not_known_yet_is_no_refusal(guard: PrivilegeGuard) -> None:
    with pytest.raises(NotLeader):
        guard.check(make_request(Autocommit, id=1, login=101))


# What a statement takes; of each kind there is at least one.
STATEMENTS: list[tuple[str, set[Any]]] = [
    ("MATCH (n) RETURN n", {Right.READ}),
    ("RETURN 1", {Right.READ}),
    ("CALL db.labels()", {Right.READ}),
    ("SHOW INDEXES", {Right.READ}),
    ("SHOW FUNCTIONS", {Right.READ}),
    ("SHOW PROCEDURES", {Right.READ}),
    ("EXPLAIN CREATE (n)", {Right.READ}),
    ("PROFILE CREATE (n)", {Right.WRITE}),
    ("CREATE (n)", {Right.WRITE}),
    ("MATCH (n) SET n.x = 1", {Right.WRITE}),
    ("MATCH (n) CALL db.create.setNodeVectorProperty(n, 'v', [1.0])", {Right.WRITE}),
    ("MATCH (n) REMOVE n.x", {Right.WRITE}),
    ("MATCH (n) DETACH DELETE n", {Right.WRITE}),
    ("MERGE (n:A) RETURN n", {Right.WRITE}),
    ("CALL { CREATE (n) RETURN n } RETURN n", {Right.WRITE}),
    ("UNWIND [1] AS x FOREACH (y IN [x] | CREATE ())", {Right.WRITE}),
    ("UNWIND [1] AS x CALL (x) { CREATE () } IN TRANSACTIONS", {Right.WRITE}),
    ("LOAD CSV FROM 'file:///x.csv' AS row RETURN row", {Right.READ, Right.LOAD}),
    (
        "CALL { LOAD CSV FROM 'file:///x.csv' AS row RETURN row } CREATE ()",
        {Right.WRITE, Right.LOAD},
    ),
    ("CREATE INDEX FOR (n:A) ON (n.x)", {PrivilegeAction.CREATE_INDEX}),
    ("CALL apoc.schema.assert({}, {}) YIELD label RETURN label", {Right.WRITE, Right.SCHEMA}),
    ("CALL schema.assert({}, {}) YIELD label RETURN label", {Right.WRITE, Right.SCHEMA}),
    ("DROP ALL CONSTRAINTS", {PrivilegeAction.DROP_CONSTRAINT}),
    ("DROP INDEX a IF EXISTS", {PrivilegeAction.DROP_INDEX}),
    ("CREATE CONSTRAINT FOR (n:A) REQUIRE n.x IS UNIQUE", {PrivilegeAction.CREATE_CONSTRAINT}),
    ("DROP CONSTRAINT a", {PrivilegeAction.DROP_CONSTRAINT}),
]


def test_every_kind_of_statement_has_a_rule() -> None:
    assert {*_KINDS, "schema"} == {access.value for access in Access}


@pytest.mark.parametrize(("text", "rights"), STATEMENTS)
def test_what_a_statement_takes(text: str, rights: set[Right]) -> None:
    needed = {need for need, _ in rights_for(Engine().prepare(text))}
    assert needed | {Right.READ} == rights | {Right.READ}


@pytest.mark.parametrize(
    ("role", "rights"),
    [
        ("reader", {Right.READ}),
        ("editor", {Right.READ, Right.WRITE, Right.LOAD}),
        ("publisher", {Right.READ, Right.WRITE, Right.LOAD}),
        ("architect", {Right.READ, Right.WRITE, Right.LOAD, Right.SCHEMA}),
        ("admin", set(Right)),
    ],
)
def test_what_a_role_allows(role: str, rights: set[Any]) -> None:
    guard = PrivilegeGuard()
    guard.set_users(Users([User("x", HASH, 9, (role,))]), 100)
    for database in (FIRST, DatabaseRecord(7, "later")):
        allowed = set()
        for right in Right:
            with suppress(GraphError):
                guard.authorize(Request(login=9), database, right)
                allowed.add(right)
        assert allowed == rights
