"""Identities of users from before format 5, and what snapshots and the log keep of identities."""

import json

import pytest

from rayft.actors.database.auth import role_changes as r
from rayft.actors.database.auth import user_changes as c
from rayft.actors.database.auth.passwords import NO_PASSWORD
from rayft.actors.database.auth.users import UserChange, Users
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

BOB = c.CreateUser("bob", NO_PASSWORD)


def after(users: Users, *changes: c.Change, unique: str = "random") -> Users:
    """The users after changes that have gone through the log, and then through a snapshot."""
    for index, change in enumerate(changes, 2):
        decided = c.decide(change, users, DatabaseDirectory(), unique=unique)
        users = users.changed(UserChange.decode(decided.encode()), index)
    return Users.of(*json.loads(json.dumps([users.records(), users.role_records()])))


@pytest.mark.parametrize(
    ("change", "owner"), [(c.RenameUser("bob", "rob"), "rob"), (c.DropUser("bob"), "bob (dropped)")]
)
def test_what_an_earlier_user_owns_passes_to_no_namesake(change: c.Change, owner: str) -> None:
    earlier = after(Users(), BOB, unique="")
    assert earlier.named("bob").identity == "bob"
    users = after(earlier, change)
    assert users.name_of("bob") == owner
    of_token, created = users.of_token("bob", ()), after(users, BOB).named("bob")
    assert len({"bob", of_token.identity, created.identity}) == 3
    assert users.name_of(of_token.identity) == "bob"
    assert users.of_token("kay", ()).identity == users.name_of("kay") == "kay"


def test_only_tokens_get_the_denials_of_a_former_name() -> None:
    users = after(
        Users(),
        r.CreateRole("old"),
        r.ChangePrivileges("DENY", PrivilegeAction.ACCESS.value, ("old",)),
        r.RenameRole("old", "new"),
        r.CreateRole("old"),
        BOB,
        c.GrantRoles(("old", "reader"), ("bob",)),
    )
    both = users.named("bob"), users.of_token("kay", ("old", "reader"))
    assert [users.permissions(u).general.allows(PrivilegeAction.ACCESS) for u in both] == [
        True,
        False,
    ]


def test_changes_without_ids_have_the_fields_of_format_4() -> None:
    def encoded(change: c.Change) -> dict:
        return json.loads(
            c.decide(change, after(Users(), BOB, unique=""), DatabaseDirectory()).encode()
        )

    renamed = encoded(c.RenameUser("bob", "rob"))
    assert renamed.keys() == {"users", "dropped"} and "id" not in renamed["users"][0]
    assert len(encoded(r.CreateRole("copy", "reader"))["roles"][0]) == 3
