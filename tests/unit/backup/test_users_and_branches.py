"""Denials, users and branches come back with the data, on real servers with logins."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from neo4j.exceptions import AuthError, ClientError

import rayft
from rayft.actors.database.auth.restored_access import AccessRequest, decide_access
from rayft.actors.database.auth.roles import BUILT_IN, RoleChange
from rayft.actors.database.auth.saved_access import encode_access
from rayft.actors.database.auth.users import User, UserChange, Users
from rayft.actors.database.databases.directory import DatabaseDirectory
from rayft.backup.schedule import BackupSchedule
from rayft.cli.backup_commands import backup, restore
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

Capture = pytest.CaptureFixture[str]
GUIDE = Path(__file__).parents[3] / "docs/guides/backup.md"
SALARY = "MATCH (n:Person) RETURN n.salary"
DENIAL = "DENY READ {salary} ON GRAPH staff TO clerk"
NEW_USER = f"CREATE USER {{}} SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"


def run(site: Site, *statements: str, user: str = ADMINISTRATOR, on: str = "system") -> Any:
    with site.driver_of(user).session(database=on) as session:
        return [session.run(statement).values() for statement in statements][-1]


def at(site: Site) -> str:
    return f"--address={site.address()}"


def handle(site: Site, user: str = ADMINISTRATOR) -> rayft.Database:
    return rayft.connect(site.address(), auth=(user, PASSWORD))


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setenv("NEO4J_USERNAME", ADMINISTRATOR)
    monkeypatch.setenv("NEO4J_PASSWORD", PASSWORD)
    with Site(1) as first:
        run(first, "CREATE DATABASE staff", "CREATE ROLE clerk", NEW_USER.format("bob"))
        run(first, "GRANT ROLE reader, clerk TO bob")
        run(first, "CREATE (:Person {name: 'Eve', salary: 9})", on="staff")
        yield first


@pytest.mark.parametrize(
    ("before", "after", "name"),
    [
        ([DENIAL], ["DROP DATABASE staff"], "staff"),
        ([DENIAL], ["DROP DATABASE staff", "RENAME ROLE clerk TO office"], "staff"),
        ([DENIAL], ["CREATE OR REPLACE DATABASE staff"], "staff"),
        ([DENIAL], [], "copy"),
        ([], [DENIAL, "RENAME DATABASE staff TO people"], "copy"),
        ([], [DENIAL, "DROP DATABASE staff"], "staff"),
        (
            ["ALTER USER bob SET HOME DATABASE staff", "DENY READ {salary} ON HOME GRAPH TO clerk"],
            [],
            "copy",
        ),
    ],
)
def test_denials_come_back(
    site: Site, tmp_path: Path, before: list[str], after: list[str], name: str
) -> None:
    file = str(tmp_path / "all.backup")
    run(site, "SHOW ROLES", *before)
    assert backup([file, at(site)]) == 0
    run(site, "SHOW ROLES", *after)
    assert restore([file, "-d", "staff", "--as", name, at(site)]) == 0
    with handle(site) as db:
        db.use("second").restore(file, source="staff")
    for restored in (name, "second"):
        assert run(site, SALARY, on=restored) == [[9]]
        assert run(site, SALARY, user="bob", on=restored) == [[None]]


def test_a_copy_of_a_branch_and_a_users_own_denial(site: Site, tmp_path: Path) -> None:
    run(site, DENIAL, "CREATE BRANCH trial FROM staff", NEW_USER.format("cy"))
    run(site, "GRANT ROLE reader TO cy", "DENY DATABASE staff FROM cy")
    with handle(site) as db:
        db.use("staff@trial").backup(tmp_path / "file")
        run(site, "RENAME USER cy TO di")
        db.use("copy").restore(tmp_path / "file")
    assert run(site, SALARY, user="bob", on="copy") == [[None]]
    with pytest.raises(ClientError):
        run(site, SALARY, user="di", on="copy")
    assert site.servers[0].machine.replica.users.named("di").password.encode() not in (
        (tmp_path / "file").read_bytes()
    )


def test_lost_denials_name_who_can_read(site: Site, tmp_path: Path, capsys: Capture) -> None:
    old, new = tmp_path / "old.backup", tmp_path / "new.backup"
    run(site, DENIAL)
    old.write_bytes(b"".join(part for (part,) in run(site, "BACKUP DATABASE", on="staff")))
    assert backup([str(new), "--no_users", at(site)]) == 0
    assert "not in the backup: users, roles, grants" in capsys.readouterr().err
    assert restore([str(old), "--as", "copy", at(site)]) == 0
    assert "copy can now be read by ada, bob (in part)" in capsys.readouterr().err
    with Site(1) as other, handle(other) as db:
        run(other, NEW_USER.format("bob"), NEW_USER.format("cy"), "GRANT ROLE reader TO bob")
        with pytest.warns(UserWarning, match="did not save DENY.* read by ada, bob$"):
            db.restore(old)
        with pytest.warns(UserWarning, match="for clerk were left out.* read by ada, bob$"):
            db.restore(new, replace=True, users=False)
        assert restore([str(new), "--users", "--replace", at(other)]) == 1
        assert "has no users" in capsys.readouterr().err


def test_users_need_an_administrator(site: Site, tmp_path: Path) -> None:
    file = tmp_path / "file"
    run(site, "GRANT BACKUP ON DATABASE * TO clerk", "GRANT DATABASE MANAGEMENT ON DBMS TO clerk")
    with handle(site) as db, handle(site, "bob") as bob:
        bob.backup(file, users=False)
        assert b"scrypt" not in file.read_bytes()
        db.backup(file, users=True)
        for act in (bob.backup, partial(bob.restore, replace=True)):
            with pytest.raises(rayft.RayftError, match=r"ALL DBMS PRIVILEGES.*users=False"):
                act(file)
    for step, values in [("ACCESS", {}), ("ACCESS", {"access": b"{"}), ("STATUS", {"report": 1})]:
        with pytest.raises(ClientError, match="ArgumentError"):
            site.run(f"RESTORE DATABASE {step}", **values)


def test_a_namesake_gains_no_rights(site: Site, tmp_path: Path, capsys: Capture) -> None:
    file = str(tmp_path / "all.backup")
    run(site, DENIAL, NEW_USER.format("cy"), "CREATE ROLE boss", "CREATE ROLE local")
    run(site, "GRANT WRITE ON GRAPH * TO boss", DENIAL.replace("clerk", "boss, local"))
    run(site, "GRANT ROLE admin, boss, local TO bob, cy", "GRANT DATABASE staff TO bob")
    assert backup([file, "--users", at(site)]) == 0
    with Site(1) as other:
        run(other, NEW_USER.format("bob"), "GRANT ROLE reader TO bob")
        run(other, "CREATE ROLE local", "GRANT WRITE ON GRAPH * TO local")
        assert restore([file, "--users", at(other)]) == 0
        replica = other.servers[0].machine.replica
        bob = replica.users.named("bob")
        assert (bob.roles, bob.privileges) == (("clerk", "reader"), ())
        assert run(other, SALARY, user="bob", on="staff") == [[None]]
        assert "bob (admin, boss, local, the user's own grants)" in capsys.readouterr().err
        run(other, "REVOKE ROLE admin FROM cy")
        assert restore([file, "-d", "system", "--users", at(other)]) == 0
        assert replica.users.named("cy").roles == ("boss", "local")


def test_users_without_ids_are_namesakes_in_another_cluster() -> None:
    bob = User("bob", "$scrypt$ln=1,r=1,p=1$ZZZZ$ZZZZ", 7, roles=())
    boss = RoleChange("boss", added=tuple(BUILT_IN["admin"].privileges))
    saved = Users().changed(UserChange((replace(bob, roles=("boss",)),), roles=(boss,)), 7)
    request = AccessRequest("there", encode_access(saved), (), with_users=True)
    change, report = decide_access(request, Users([bob]), DatabaseDirectory(()), "here")
    assert not change.users and report.withheld == {"bob": ["boss"]}


def test_users_can_come_after_the_data(site: Site, tmp_path: Path, capsys: Capture) -> None:
    file = str(tmp_path / "all.backup")
    run(site, DENIAL, "REVOKE EXECUTE PROCEDURE * ON DBMS FROM PUBLIC", NEW_USER.format("cy"))
    assert backup([file, "--users", at(site)]) == 0
    with Site(1) as other:
        assert restore([file, "-d", "staff", "--as", "copy", at(other)]) == 0
        assert restore([file, "--no_users", at(other)]) == 0
        assert "left out: users, roles, grants. --users restores" in capsys.readouterr().out
        with pytest.raises(AuthError):
            run(other, SALARY, user="bob", on="staff")
        for _ in range(2):
            assert restore([file, "-d", "system", "--users", at(other)]) == 0
        for user in ("bob", "cy"):
            assert run(other, "SHOW CURRENT USER YIELD user", user=user) == [[user]]
        assert run(other, SALARY, user="bob", on="copy") == [[None]]
        run(other, "DROP DATABASE copy")
        for shown in ("SHOW PRIVILEGES AS COMMANDS", "SHOW USERS"):
            assert run(other, shown) == run(site, shown)
    run(site, "DROP USER bob", NEW_USER.format("bob"))
    assert restore([file, "-d", "system", "--users", at(site)]) == 0
    assert "other users have their names now: bob" in capsys.readouterr().out


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", ["all.backup", "folder/"])
def test_restored_branches_can_be_merged(site: Site, tmp_path: Path, place: str) -> None:
    path, names = f"{tmp_path}/{place}", "MATCH (n) RETURN n.name, n.salary ORDER BY n.name"
    search = "CALL db.index.fulltext.queryNodes('names', 'Eva') YIELD node RETURN count(*)"
    run(site, "CREATE FULLTEXT INDEX names FOR (n:Person) ON EACH [n.name]", on="staff")
    run(site, "CREATE BRANCH trial FROM staff", "CREATE BRANCH idle FROM staff")
    run(site, "MATCH (n) SET n.name = 'Eva' CREATE ({name: 'Tried'})", on="staff@trial")
    run(site, "MATCH (n) SET n.salary = 10", on="staff")
    again = ["--replace", "--until=latest"] if place == "folder/" else ["--replace"]
    assert backup([path, at(site)]) == backup([path, "--verify"]) == 0
    with Site(3) as other:
        assert restore([path, "--no_branches", at(other)]) == 0
        assert run(other, "SHOW BRANCHES") == []
        for _ in range(2):
            assert restore([path, *again, at(other)]) == 0
        run(other, "CREATE ({name: 'Later'})", on="staff")
        assert [run(other, search, on=name)[0] for name in ("staff", "staff@trial")] == [[0], [1]]
        other.checkpoint(1, 2)
        for server in other.running:
            other.kill(server)
        other.start(1, 2, 3)
        assert run(other, names, on="staff@idle") == [["Eve", 9]]
        run(other, "MERGE BRANCH trial INTO staff", "CREATE BRANCH own FROM staff")
        assert restore([path, *again, at(other)]) == 1
        assert run(other, names, on="staff") == [["Eva", 10], ["Later", None], ["Tried", None]]


def test_the_guides_procedure_for_a_total_loss(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    page = GUIDE.read_text().replace("backups/", f"{tmp_path}/backups/")
    lines = re.findall(r"^rayft (backup .* --every .*|restore \S*/)$", page, re.M)
    schedule, *procedure = map(shlex.split, lines)

    def run_for_a_day(self: BackupSchedule, every: Any) -> None:
        self.once(every)
        run(site, DENIAL, NEW_USER.format("cy"), "GRANT ROLE reader TO cy")
        run(site, "MATCH (n) SET n.salary = 10", on="staff")
        run(site, "MATCH (n) SET n.salary = 11", on="staff@trial")
        raise KeyboardInterrupt

    run(site, "CREATE BRANCH trial FROM staff")
    monkeypatch.setattr(BackupSchedule, "repeat", run_for_a_day)
    monkeypatch.setattr("signal.signal", lambda *_: None)
    assert backup([*schedule[1:], at(site)]) == 0
    site.kill(1)
    with Site(1) as new:
        for command, *arguments in procedure:
            assert {"backup": backup, "restore": restore}[command]([*arguments, at(new)]) == 0
        seen = [("bob", "staff"), ("cy", "staff"), ("cy", "staff@trial")]
        assert [run(new, SALARY, user=u, on=name)[0][0] for u, name in seen] == [None, 10, 11]
        assert "warning" not in capsys.readouterr().err
        assert restore([schedule[1], "-d", "staff", "--as", "copy", at(new)]) == 0
        assert run(new, SALARY, on="copy") == [[10]]
