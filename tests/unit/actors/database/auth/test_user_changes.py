"""Users as a value, what may become of them, and their way through the log and snapshots."""

from dataclasses import replace
from typing import Any

import pytest
from little_cluster import LittleCluster

from rayft.actors.database.auth.role_changes import CreateRole
from rayft.actors.database.auth.user_changes import (
    AlterUser,
    Change,
    CreateUser,
    DropUser,
    FirstAdministrator,
    GrantRoles,
    OwnPassword,
    RenameUser,
    RevokeRoles,
    change_from,
    change_record,
    decide,
)
from rayft.actors.database.auth.users import CLUSTER, User, UserChange, Users
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ChangeUsers
from rayft.actors.database.state_machine.log_commands import (
    TransactionId,
    UsersChanged,
    decode,
    encode,
)
from rayft.graph.errors import CorruptionError, GraphError

ONE, TWO = "$scrypt$ln=1,r=1,p=1$AAAA$AAAA", "$scrypt$ln=1,r=1,p=1$AAAA$BBBB"
ADA, BOB = User("ada", ONE, 5, ("admin",)), User("bob", ONE, 6, ("reader",))
PEOPLE = Users([ADA, BOB])

# A change, and the users that are others afterwards (None: gone), as of log index 9.
DECISIONS: list[tuple[Change, dict[str, User | None]]] = [
    (CreateUser("kay", TWO), {"kay": User("kay", TWO, 9, change_required=True)}),
    (CreateUser("bob", TWO, False, replaces=True), {"bob": User("bob", TWO, 9)}),
    (CreateUser("bob", TWO, if_absent=True), {}),
    (AlterUser("bob", TWO), {"bob": User("bob", TWO, 9, ("reader",))}),
    (
        AlterUser("bob", None, True, True),
        {"bob": User("bob", ONE, 6, ("reader",), suspended=True, change_required=True)},
    ),
    (AlterUser("nobody", TWO, if_there=True), {}),
    (RenameUser("bob", "rob"), {"bob": None, "rob": User("rob", ONE, 6, ("reader",))}),
    (DropUser("bob"), {"bob": None}),
    (DropUser("nobody", if_there=True), {}),
    (
        GrantRoles(("editor", "reader"), ("bob",)),
        {"bob": User("bob", ONE, 6, ("editor", "reader"))},
    ),
    (RevokeRoles(("reader", "editor"), ("bob",)), {"bob": User("bob", ONE, 6)}),
    (FirstAdministrator("eve", TWO), {}),
    (OwnPassword(TWO), {"bob": User("bob", TWO, 9, ("reader",))}),
]


@pytest.mark.parametrize(("change", "expected"), DECISIONS)
def test_what_becomes_of_users(change: Change, expected: dict[str, User | None]) -> None:
    assert change_from(change_record(change)) == change
    decided = decide(change, PEOPLE, DatabaseDirectory(), BOB)
    after = PEOPLE if decided is None else PEOPLE.changed(UserChange.decode(decided.encode()), 9)
    names = ("ada", "bob", "kay", "rob", "eve")
    changed = {n: after.named(n) for n in names if after.named(n) != PEOPLE.named(n)}
    assert changed == expected
    assert Users.of(after.records()).all() == after.all()


@pytest.mark.parametrize(
    ("there", "named", "roles"),
    [
        ([], "ada", ("admin",)),
        ([BOB], "ada", ("admin",)),
        ([BOB], "bob", ("admin", "reader")),
        ([replace(ADA, suspended=True)], "ada", ("admin",)),
    ],
)
def test_the_operators_administrator_is_made_where_there_is_none(
    there: list[User], named: str, roles: tuple[str, ...]
) -> None:
    decided = decide(FirstAdministrator(named, TWO), Users(there), DatabaseDirectory())
    assert decided is not None
    assert Users(there).changed(decided, 9).named(named) == User(named, TWO, 9, roles)


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (CreateUser("bob", TWO), "There is a user 'bob' already"),
        (CreateUser("a:b", TWO), "must not contain spaces, quotes, commas, colons or slashes"),
        (CreateUser("", TWO), "1 to 64 characters"),
        (AlterUser("nobody", TWO), "There is no user 'nobody'"),
        (RenameUser("bob", "ada"), "There is a user 'ada' already"),
        (GrantRoles(("king",), ("bob",)), "There is no role 'king'; SHOW ROLES"),
        (DropUser("ada"), "no administrator left"),
        (AlterUser("ada", suspended=True), "no administrator left"),
        (RevokeRoles(("admin",), ("ada",)), "no administrator left"),
        (CreateUser("ada", TWO, replaces=True), "no administrator left"),
    ],
)
def test_what_is_refused(change: Change, why: str) -> None:
    with pytest.raises(GraphError, match=why):
        decide(change, PEOPLE, DatabaseDirectory())


def test_a_login_is_worth_something_until_the_password_changes() -> None:
    after = PEOPLE.changed(UserChange((User("bob", TWO),)), 9)
    assert (PEOPLE.logged_in(6), after.logged_in(6), after.logged_in(9)) == (
        BOB,
        None,
        User("bob", TWO, 9),
    )


@pytest.mark.parametrize(
    "damage",
    [b"", b"{}", b'{"users": [{}], "dropped": []}', b'{"users": [1], "dropped": []}', b"\xff"],
)
def test_a_damaged_entry_is_said_to_be_damaged(damage: bytes) -> None:
    payload = encode(UsersChanged(UserChange((BOB,)), TransactionId(1, 2, 3)))
    assert decode(payload) == UsersChanged(UserChange((BOB,)), TransactionId(1, 2, 3))
    end = payload.index(b"{")
    with pytest.raises(CorruptionError):
        decode(payload[:end] + damage)


def names(cluster: LittleCluster) -> dict[int, list[tuple[str, tuple[str, ...]]]]:
    """What each living server knows of users."""
    return {
        server.id: [(user.name, user.roles) for user in server.machine.replica.users.all()]
        for server in cluster.servers.values()
        if server.alive
    }


def test_users_are_the_same_on_all_servers_and_after_a_restart() -> None:
    """Two changes that come together are decided one after the other."""
    cluster = LittleCluster(log_size_snapshot_threshold=12)

    def submit(change: Change, login: int = CLUSTER) -> int:
        return cluster.submit(ChangeUsers, change=_plain(change_record(change)), login=login)

    asked = [
        submit(change)
        for change in (
            FirstAdministrator("ada", ONE),
            FirstAdministrator("eve", ONE),
            CreateUser("bob", ONE, False),
            GrantRoles(("reader",), ("bob",)),
            GrantRoles(("editor",), ("bob",)),
            CreateRole("auditor", original="reader"),
            DropUser("nobody"),
        )
    ]
    statuses = [cluster.answer(identity).status for identity in asked]
    assert statuses == [Status.DONE] * 6 + [Status.FAILED]
    expected = [("ada", ("admin",)), ("bob", ("editor", "reader"))]
    cluster.pass_time(1.0)
    assert names(cluster) == {1: expected, 2: expected, 3: expected}

    for _ in range(30):  # until there are snapshots, and the log behind is gone
        cluster.write("CREATE ()")
    cluster.pass_time(1.0)
    for server in cluster.servers.values():
        server.die()
    for server in cluster.servers.values():
        users = server.start().machine.replica.users  # from its snapshot
        assert users.named("ada") is not None
        assert users.roles["auditor"].privileges == users.roles["reader"].privileges
    assert cluster.write("CREATE ()").status is Status.DONE
    cluster.pass_time(1.0)
    assert names(cluster) == {1: expected, 2: expected, 3: expected}


def _plain(record: dict[str, Any]) -> dict[str, Any]:
    return {key: list(v) if isinstance(v, tuple) else v for key, v in record.items()}
