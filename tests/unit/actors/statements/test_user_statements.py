"""Statements about users: what each asks for, and that no error quotes a password."""

from __future__ import annotations

from typing import Any

import pytest

from rayft.actors.auth.user_changes import (
    AlterUser,
    CreateUser,
    DropUser,
    GrantRoles,
    OwnPassword,
    RenameUser,
    RevokeRoles,
)
from rayft.actors.statements.user_statements import Asked, Shown, is_about_users, parse_about_users
from rayft.graph.errors import GraphError

CHANGES: list[tuple[str, Asked]] = [
    ("CREATE USER ada SET PASSWORD 'x'", Asked(CreateUser("ada", ""), "x")),
    ("create user `a b` set password 'it\\'s' ;", Asked(CreateUser("a b", ""), "it's")),
    ("/* x */ CREATE USER $n SET PASSWORD $p", Asked(CreateUser("who", ""), "secret")),
    (
        "CREATE USER ada IF NOT EXISTS SET PLAINTEXT PASSWORD 'x' CHANGE NOT REQUIRED "
        "SET STATUS SUSPENDED",
        Asked(CreateUser("ada", "", False, True, if_absent=True), "x"),
    ),
    (
        "CREATE OR REPLACE USER ada SET PASSWORD 'x' SET PASSWORD CHANGE NOT REQUIRED",
        Asked(CreateUser("ada", "", False, replaces=True), "x"),
    ),
    ("CREATE USER ada IDENTIFIED BY 'x'", Asked(CreateUser("ada", "", False), "x")),
    ("ALTER USER ada SET PASSWORD $p", Asked(AlterUser("ada"), "secret")),
    ("ALTER USER ada SET PASSWORD $change", Asked(AlterUser("ada"), "change")),
    (
        "ALTER USER ada IF EXISTS SET PASSWORD CHANGE REQUIRED SET STATUS ACTIVE",
        Asked(AlterUser("ada", None, True, False, if_there=True)),
    ),
    ("SET PASSWORD FOR ada TO 'x'", Asked(AlterUser("ada"), "x")),
    (
        "ALTER CURRENT USER SET PASSWORD FROM 'x' TO 'y'",
        Asked(OwnPassword(""), "y", old="x"),
    ),
    ("SET PASSWORD TO 'y' REPLACE 'x'", Asked(OwnPassword(""), "y", old="x")),
    ("RENAME USER ada TO kay", Asked(RenameUser("ada", "kay"))),
    ("DROP USER ada", Asked(DropUser("ada"))),
    ("DROP USER ada IF EXISTS", Asked(DropUser("ada", True))),
    ("GRANT ROLE editor TO ada", Asked(GrantRoles(("editor",), ("ada",)))),
    ("GRANT ROLES a, b TO c, d", Asked(GrantRoles(("a", "b"), ("c", "d")))),
    ("REVOKE ROLE editor FROM ada", Asked(RevokeRoles(("editor",), ("ada",)))),
]
TABLES: list[tuple[str, Shown]] = [
    ("SHOW USERS", Shown("users")),
    ("SHOW USERS WHERE user = 'a'", Shown("users", "SHOW DATABASE WHERE user = 'a'")),
    ("SHOW CURRENT USER YIELD user", Shown("current user", "SHOW DATABASE     YIELD user")),
    ("SHOW CURRENT ROLE", Shown("current role")),
    ("CALL dbms.showCurrentUser()", Shown("who")),
    ("SHOW ROLES", Shown("roles")),
    ("SHOW POPULATED ROLES WITH USERS", Shown("roles", with_users=True, populated=True)),
    ("SHOW PRIVILEGES", Shown("privileges")),
    ("SHOW ROLE editor PRIVILEGES", Shown("privileges", roles=("editor",))),
    ("SHOW USER PRIVILEGES", Shown("privileges", users=())),
    ("SHOW USER ada, kay PRIVILEGES", Shown("privileges", users=("ada", "kay"))),
]
PARAMETERS = {"n": "who", "p": "secret", "change": "change", "number": 1}


@pytest.mark.parametrize(("text", "asked"), [*CHANGES, *TABLES])
def test_what_is_asked_for(text: str, asked: Any) -> None:
    assert is_about_users(text.encode())
    assert parse_about_users(text, PARAMETERS) == asked


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (n:USER) RETURN n",
        "CREATE (user:User)",
        "SHOW USER DEFINED FUNCTIONS",
        "SHOW INDEXES",
        "SET SERVER 2 TO LEADER",
        "/*" + "*/ /*" * 5_000 + " CREATE USER",
        "// CREATE USER x",
    ],
)
def test_what_is_something_else(text: str) -> None:
    assert not is_about_users(text.encode())


@pytest.mark.parametrize(
    "text",
    [
        "CREATE USER ada SET PASSWORD 'hunter2' AND MORE",
        "CREATE USER ada SET PASSWRD 'hunter2'",
        "CREATE USER ada SET PASSWORD 'hunter2",
        "CREATE USER ada SET PASSWORD 'hunter2\\u12'",
        "CREATE USER ada SET PASSWORD hunter2",
        "EXPLAIN CREATE USER ada SET PASSWORD 'hunter2'",
        "ALTER USER ada SET STATUS 'hunter2'",
        "ALTER USER ada",
        "CREATE USER ada",
        "CREATE USER ada SET STATUS ACTIVE",
        "CREATE ROLE hunter2",
        "GRANT READ {*} ON GRAPH * TO hunter2",
        "CREATE USER ada SET PASSWORD $number",
        "CREATE USER ada SET PASSWORD $missing",
        "SHOW USERS hunter2",
    ],
)
def test_what_is_wrong_is_said_without_quoting(text: str) -> None:
    assert is_about_users(text.encode())
    with pytest.raises(GraphError) as caught:
        parse_about_users(text, PARAMETERS)
    assert caught.value.code.startswith("Neo.ClientError.Statement.")
    assert "hunter2" not in caught.value.message
    assert caught.value.__suppress_context__ or caught.value.__context__ is None


def test_a_password_is_not_in_a_value_as_text() -> None:
    asked = parse_about_users("SET PASSWORD TO 'hunter2' REPLACE 'hunter1'", {})
    assert "hunter" not in repr(asked)
