"""Statements about roles and privileges: what they store, what that allows, and what is refused."""

import random
from typing import Any

import pytest
from msgspec import structs

from rayft.actors.database.auth import role_changes, user_changes
from rayft.actors.database.auth.permissions import Allowed
from rayft.actors.database.auth.roles import BUILT_IN
from rayft.actors.database.auth.user_changes import change_from, change_record, decide
from rayft.actors.database.auth.users import User, UserChange, Users
from rayft.actors.database.databases.directory import (
    DatabaseDirectory,
    DatabaseRecord,
    DirectoryChange,
)
from rayft.actors.database.gateway.commands import role_tables
from rayft.graph.authorization.privileges import GraphAction
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.privileges import DEFINITIONS, PrivilegeScope, Qualifier
from rayft.graph.cypher.syntax.privileges import PrivilegeAction as P
from rayft.graph.errors import GraphError

HASH = "$scrypt$ln=1,r=1,p=1$AAAA$AAAA"
SHOP, BANK = DatabaseRecord(1, "shop", aliases=("store",)), DatabaseRecord(2, "bank")


class State:
    """Users, roles and databases, changed by statements as a leader and its followers would."""

    def __init__(self, *statements: str) -> None:
        self.users = Users([User("ada", HASH, 5, ("admin",)), User("bob", HASH, 6)])
        self.directory = DatabaseDirectory().changed(DirectoryChange((SHOP, BANK)))
        self.run("CREATE ROLE r", "GRANT ROLE r TO bob", *statements)

    def run(self, *statements: str) -> None:
        for text in statements:
            change = change_from(change_record(change_of(parse(text).action)))
            decided = decide(change, self.users, self.directory)
            if decided is not None:
                self.users = self.users.changed(UserChange.decode(decided.encode()), 9)

    def bob(self, database: DatabaseRecord = SHOP, home: bool = False) -> Allowed:
        return self.users.permissions(self.users.named("bob")).in_database(database.number, home)

    def commands(self, revokes: bool = False) -> list[str]:
        names = {str(record.number): record.name for record in self.directory}
        listing = role_tables._RoleListing([], {"r": self.users.roles["r"].encoded}, names)
        held = role_tables.of_roles(listing, [])
        return sorted({role_tables._command(one, revokes, False) for one in held})


def change_of(action: Any) -> Any:
    """The change that a gateway would send for a command without parameters."""
    values = structs.asdict(action)
    if isinstance(action, c.ChangePrivileges):
        return role_changes.ChangePrivileges(**values | {"condition": ""})
    name = type(action).__name__
    return (getattr(role_changes, name, None) or getattr(user_changes, name))(*values.values())


def every_privilege() -> list[str]:
    found = []
    for definition in filter(lambda each: each.words, DEFINITIONS.values()):
        qualifier = {
            Qualifier.KEYS: " {a, `b c`}",
            Qualifier.LABELS: " A, `B``s`",
            Qualifier.USERS: " (ada, bob)",
            Qualifier.PATTERNS: " apoc.*, `db.?`",
        }.get(definition.qualifier, "")
        place = definition.scope.value
        if definition.scope in (PrivilegeScope.DATABASE, PrivilegeScope.GRAPH):
            place += " shop, bank"
        if definition.qualifier in (Qualifier.KEYS, Qualifier.ELEMENTS):
            place += " ELEMENTS A, `*`"
        found.append(f"{definition.words}{qualifier} ON {place}")
    return found


@pytest.mark.parametrize("privilege", every_privilege())
def test_the_commands_that_are_shown_make_and_undo_the_same_role(privilege: str) -> None:
    denial = [] if privilege.startswith("MERGE") else [f"DENY {privilege} TO r"]
    state = State(f"GRANT {privilege} TO r", *denial)
    held = state.users.roles["r"].privileges
    assert held
    assert State(*state.commands()).users.roles["r"].privileges.keys() == held.keys()
    state.run(*state.commands(revokes=True))
    assert not state.users.roles["r"].privileges


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("all on database store", "ALL DATABASE PRIVILEGES ON DATABASE `shop`"),
        ("ALL PRIVILEGES ON GRAPHS *", "ALL GRAPH PRIVILEGES ON GRAPH *"),
        ("ALL ON DBMS", "ALL DBMS PRIVILEGES ON DBMS"),
        ("INDEX ON HOME DATABASE", "INDEX MANAGEMENT ON HOME DATABASE"),
        ("CREATE NEW LABELS ON DATABASES SHOP", "CREATE NEW NODE LABEL ON DATABASE `shop`"),
        ("TRANSACTION ON DATABASE *", "TRANSACTION MANAGEMENT (*) ON DATABASE *"),
        ("ROLE MANAGEMENT ON DBMS", "ROLE MANAGEMENT ON DBMS"),
        ("READ {x} ON HOME GRAPH NODES A (*)", "READ {`x`} ON HOME GRAPH NODE `A`"),
        ("EXECUTE USER DEFINED FUNCTIONS * ON DBMS", "EXECUTE FUNCTION * ON DBMS"),
        ("DATABASE shop", "ACCESS ON DATABASE `shop`"),
    ],
)
def test_other_spellings(written: str, shown: str) -> None:
    assert State(f"GRANT {written} TO r").commands() == [f"GRANT {shown} TO `r`"]


def test_a_denial_wins_over_any_grant_of_any_role() -> None:
    state = State("GRANT ROLE architect TO bob", "DENY CREATE INDEX ON DATABASE shop TO r")
    assert not state.bob().allows(P.CREATE_INDEX)
    assert state.bob().allows(P.DROP_INDEX) and state.bob(BANK).allows(P.CREATE_INDEX)
    state.run("GRANT CREATE INDEX ON DATABASE shop TO r")
    assert not state.bob().allows(P.CREATE_INDEX)
    state.run("REVOKE DENY CREATE INDEX ON DATABASE shop FROM r")
    assert state.bob().allows(P.CREATE_INDEX)
    state.run("DENY ALL ON HOME DATABASE TO PUBLIC")
    assert state.bob().allows(P.ACCESS) and not state.bob(home=True).allows(P.ACCESS)


def test_names_and_patterns() -> None:
    state = State(
        "DENY EXECUTE PROCEDURE apoc.*.run*, `db.l?bels` ON DBMS TO r",
        "GRANT IMPERSONATE ON DBMS TO r",
        "DENY IMPERSONATE (ada) ON DBMS TO r",
    )
    names = ["apoc.cypher.runMany", "db.labels", "apoc.cypher.doIt", "db.labels2"]
    assert [state.bob().allows(P.EXECUTE_PROCEDURE, n) for n in names] == [False, False, True, True]
    assert [state.bob().allows(P.IMPERSONATE, n) for n in ("ada", "kay")] == [False, True]


def test_restrictions_are_none_for_who_may_do_everything_in_the_graph() -> None:
    state = State("GRANT ROLE editor TO bob", "DENY READ {pin} ON GRAPH bank NODES Card TO r")
    assert state.bob().restrictions is None
    assert state.bob(BANK).restrictions is state.bob(BANK).restrictions
    assert not state.bob(BANK).sees_all and state.bob(BANK).may_write
    assert Allowed(BUILT_IN["reader"].privileges).sees_all


def test_roles_are_copied_renamed_replaced_and_dropped() -> None:
    state = State("GRANT ACCESS ON DATABASE shop TO r", "CREATE ROLE s AS COPY OF r")
    state.run("RENAME ROLE r TO t")
    assert state.users.named("bob").roles == ("t",) and state.bob().allows(P.ACCESS)
    state.run("CREATE OR REPLACE ROLE t", "GRANT ROLE s TO ada")
    assert state.users.named("bob").roles == () and not state.users.roles["t"].privileges
    assert state.users.roles["s"].privileges
    state.run("DROP ROLE s", "DROP ROLE s IF EXISTS", "CREATE ROLE s")
    assert state.users.named("ada").roles == ("admin",)


def test_a_new_database_does_not_get_the_privileges_on_a_dropped_one() -> None:
    state = State("GRANT ACCESS ON DATABASE shop TO r", "GRANT DATABASE shop TO bob")
    again = DatabaseRecord(3, "shop")
    state.directory = state.directory.changed(DirectoryChange((again,), (SHOP.number,)))
    assert not state.bob(again).allows(P.ACCESS)
    assert state.commands() == []


def test_privileges_are_bounded_and_those_on_dropped_databases_make_room(monkeypatch) -> None:
    keys = ", ".join(f"k{number}" for number in range(50))
    state = State(f"GRANT READ {{{keys}}} ON GRAPH shop TO r", "CREATE ROLE s")
    monkeypatch.setattr(user_changes, "ROLES_BYTES_MAX", state.users.roles_bytes + 100)
    more = f"GRANT READ {{{keys}}} ON GRAPH bank TO s"
    with pytest.raises(GraphError, match="which is the maximum"):
        state.run(more)
    state.directory = state.directory.changed(DirectoryChange(dropped=(SHOP.number,)))
    state.run(more)
    assert [len(state.users.roles[name].privileges) for name in "rs"] == [0, 100]


def test_a_snapshot_has_roles_only_if_there_are_new_ones() -> None:
    assert Users([User("ada", HASH, 5, ("admin",))]).role_records() == []
    users = State("DENY LOAD ON ALL DATA TO PUBLIC, r", "DENY DATABASE bank FROM bob").users
    again = Users.of(users.records(), users.role_records())
    assert again.all() == users.all()
    assert {name: role.encoded for name, role in again.roles.items()} == {
        name: role.encoded for name, role in users.roles.items()
    }


@pytest.mark.parametrize(
    "statements",
    [
        ["DENY ALL ON DBMS TO PUBLIC"],
        ["DENY REMOVE PRIVILEGE ON DBMS TO PUBLIC"],
        ["DENY ASSIGN ROLE ON DBMS TO r", "GRANT ROLE r TO ada"],
        ["GRANT ALL ON DBMS TO r", "REVOKE ROLE admin FROM ada", "DROP ROLE r"],
        ["GRANT ALL ON DBMS TO r", "DROP USER ada", "CREATE OR REPLACE ROLE r"],
        ["GRANT ALL ON DBMS TO r", "DROP USER ada", "REVOKE ALL ON DBMS FROM r"],
    ],
)
def test_the_last_administrator_cannot_be_locked_out(statements: list[str]) -> None:
    state = State(*statements[:-1])
    with pytest.raises(GraphError, match="no administrator left"):
        state.run(statements[-1])


@pytest.mark.parametrize(
    ("statement", "said"),
    [
        ("CREATE ROLE r", "There is a role 'r' already"),
        ("CREATE ROLE `a b`", "must not contain spaces"),
        ("CREATE ROLE s AS COPY OF t", "There is no role 't'"),
        ("CREATE OR REPLACE ROLE s IF NOT EXISTS", "are mutually exclusive"),
        ("DROP ROLE PUBLIC", "Every user has"),
        ("REVOKE ROLE PUBLIC FROM bob", "Every user has"),
        ("RENAME ROLE reader TO s", "AS COPY OF reader"),
        ("GRANT WRITE ON GRAPH * TO reader", "is built in"),
        ("GRANT WRITE ON GRAPH * TO bob", "'bob' is a user"),
        ("GRANT ACCESS ON DATABASE shops TO r", "There is no database 'shops'"),
        ("DENY ACCESS ON DATABASE system TO r", "no privileges of its own"),
        ("GRANT DATABASE shop TO kay", "no user or role 'kay'"),
        ("GRANT ACCESS ON GRAPH shop TO r", "DATABASE"),
        ("GRANT WRITE ON GRAPH shop NODES A TO r", "TO"),
        ("DENY MERGE {*} ON GRAPH shop TO r", "DENY MERGE is not supported"),
        ("GRANT IMMUTABLE ACCESS ON DATABASE shop TO r", "IMMUTABLE is not supported"),
        ("GRANT EXECUTE BOOSTED PROCEDURE * ON DBMS TO r", "READ CHANGES"),
        ("DENY SHOW SETTINGS * ON DBMS TO r", "SHOW SETTINGS is not supported"),
        ("GRANT CREATE COMPOSITE DATABASE ON DBMS TO r", "COMPOSITE DATABASE is not supported"),
        ("DENY LOAD ON CIDR '10.0.0.0/8' TO r", "CIDR is not supported"),
        ("DENY DELETE ON GRAPH * FOR (n) WHERE n.x = 1 TO r", "Only MATCH, READ and TRAVERSE"),
    ],
)
def test_what_is_refused_says_why(statement: str, said: str) -> None:
    with pytest.raises(GraphError, match=said):
        State(statement)


@pytest.mark.parametrize("seed", range(2))
def test_memgraphs_statements_never_show_more_than_its_rules_do(seed: int) -> None:
    rng, state = random.Random(seed), State("GRANT DATABASE shop TO r", "GRANT MATCH TO r")
    granted: dict[tuple[str, str], bool] = {}  # by labels and permission; no label stands for *
    lists = ["", "A", "B", "AB", "BC"]
    for _ in range(150):
        verb, key = rng.choice(["GRANT", "DENY", "REVOKE"]), rng.choice(["READ", "UPDATE"])
        labels = rng.choice(lists)
        names = ", ".join(f":{label}" for label in labels) or "*"
        try:
            state.run(f"{verb} {key} ON NODES CONTAINING LABELS {names} TO r")
        except GraphError:
            assert verb == "REVOKE" and (labels, key) not in granted
        if verb != "REVOKE":
            granted[labels, key] = verb == "GRANT"
        else:
            for each in [labels] if labels else lists:
                granted.pop((each, key), None)
            # Format 6 stored a list as a grant for each label, so revoking the list takes those.
            if all(granted.get((label, key)) for label in labels):
                for label in labels:
                    del granted[label, key]
        rule = state.bob().restrictions.rule(GraphAction.TRAVERSE, of_nodes=True)
        for node in ("A", "B", "C", "D", "AC", "BD"):
            matching = {each for each, _ in granted if set(each) & set(node)} or {""}
            reads = {granted.get((each, "READ")) for each in matching} - {None} == {True}
            assert rule.allows(node) == reads or (reads and len(node) > 1), (node, granted)
