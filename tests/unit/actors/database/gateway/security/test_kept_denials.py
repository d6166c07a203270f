"""Only a statement about privileges lets somebody see more, whatever happens to databases."""

import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import neo4j
import pytest
from neo4j.exceptions import ClientError, Forbidden

import rayft
from rayft.actors.database.auth import kept_denials
from rayft.actors.database.databases import branches
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.execution import older_branches
from tests.servers.life.site import ADMINISTRATOR, PASSWORD, Site
from tests.unit.backup.test_tools_on_groups import Groups

pytestmark = pytest.mark.extended(needs="whole servers")

DENIAL = "DENY READ {salary} ON GRAPH staff TO clerk"
LOAD = "MERGE (:Person {name: 'Eve', salary: 9})"
SALARY = "MATCH (n:Person) RETURN n.salary"


def run(site: Site, *statements: str, on: str = "system") -> list[list[Any]]:
    return [site.run(statement, on) for statement in statements][-1]


def as_bob(site: Site, text: str, on: str, server: int = 0, mode: str = neo4j.WRITE_ACCESS) -> Any:
    with site.driver_of("bob", server).session(database=on, default_access_mode=mode) as session:
        return session.run(text).values()


def with_clerk[T: Site](site: T) -> T:
    user = f"CREATE USER bob SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
    run(site, "CREATE DATABASE staff", "CREATE ROLE clerk", user)
    run(site, "GRANT ROLE reader, clerk TO bob")
    run(site, LOAD, on="staff")
    return site


@pytest.fixture
def site() -> Iterator[Site]:
    with Site(1) as one:
        yield with_clerk(one)


@pytest.fixture
def three() -> Iterator[Site]:
    with Site(3) as one:
        yield with_clerk(one)


def salaries(site: Site, name: str) -> list[list[Any]]:
    run(site, LOAD, on=name)
    return as_bob(site, SALARY, name)


@pytest.mark.parametrize(
    ("statements", "name"),
    [
        ("CREATE OR REPLACE DATABASE staff", "staff"),
        ("DROP DATABASE staff CASCADE ALIASES; CREATE DATABASE staff", "staff"),
        ("RENAME DATABASE staff TO old; CREATE DATABASE staff", "staff"),
        ("RENAME DATABASE staff TO old; RENAME DATABASE other TO staff", "staff"),
        ("RENAME DATABASE staff TO old; CREATE ALIAS staff FOR DATABASE other", "staff"),
        ("ALTER ALIAS people SET DATABASE TARGET other; DROP DATABASE staff", "people"),
        ("CREATE OR REPLACE ALIAS people FOR DATABASE other", "people"),
        ("DROP ALIAS people FOR DATABASE; CREATE ALIAS people FOR DATABASE other", "people"),
        (
            "DROP DATABASE staff CASCADE ALIASES; RENAME ROLE clerk TO office; "
            "CREATE DATABASE people",
            "people",
        ),
    ],
)
def test_a_name_keeps_its_denials(site: Site, statements: str, name: str) -> None:
    run(site, DENIAL, "CREATE ALIAS people FOR DATABASE staff", "CREATE DATABASE other")
    run(site, *statements.split("; "), "CREATE DATABASE unrelated")
    assert salaries(site, name) == [[None]]
    assert salaries(site, "unrelated") == [[9]]


def test_a_denial_on_a_free_name_is_listed_and_can_be_revoked(site: Site) -> None:
    run(site, DENIAL, "GRANT WRITE ON GRAPH staff TO clerk", "DROP DATABASE staff")
    rows = run(site, "SHOW ROLE clerk PRIVILEGES YIELD access, graph")
    assert rows == [["DENIED", "staff"]] * 2
    with pytest.raises(ClientError, match="no database 'staff'"):
        run(site, DENIAL)
    run(site, *(text for (text,) in run(site, "SHOW ROLE clerk PRIVILEGES AS REVOKE COMMANDS")))
    run(site, "CREATE DATABASE staff")
    assert salaries(site, "staff") == [[9]]


def test_a_users_own_denial_stays_and_grants_do_not(site: Site) -> None:
    run(site, "DENY DATABASE staff FROM bob", "GRANT WRITE ON GRAPH staff TO clerk")
    run(site, "DROP DATABASE staff", "CREATE DATABASE staff")
    with pytest.raises(Forbidden):
        as_bob(site, SALARY, "staff")
    run(site, "REVOKE DATABASE staff FROM bob")
    assert salaries(site, "staff") == [[9]]
    assert run(site, "SHOW ROLE clerk PRIVILEGES") == []


def test_replacing_again_and_again_takes_bounded_room(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kept_denials, "_ON_DROPPED_MAX", 4)
    run(site, DENIAL, *["CREATE OR REPLACE DATABASE staff"] * 6)
    assert len(site.servers[0].machine.replica.users.roles["clerk"].privileges) == 4 + 2
    assert salaries(site, "staff") == [[None]]


def test_all_servers_keep_the_denials_through_a_restart(three: Site) -> None:
    run(three, DENIAL, "DROP DATABASE staff")
    three.checkpoint(1, 2)
    for server in (1, 2, 3):
        three.kill(server)
    three.start(1, 2, 3)
    run(three, "CREATE DATABASE staff")
    run(three, LOAD, on="staff")
    three.settle()
    for server in (1, 2, 3):
        assert as_bob(three, SALARY, "staff", server, neo4j.READ_ACCESS) == [[None]]


def test_the_denials_reach_the_group_that_gets_the_name() -> None:
    with Groups(1) as site:
        with_clerk(site)
        group = site.add_group()
        run(site, DENIAL, f"CREATE DATABASE other OPTIONS {{group: {group}}}")
        run(site, "RENAME DATABASE staff TO old", "RENAME DATABASE other TO staff")
        assert salaries(site, "staff") == [[None]]
        run(site, "CREATE OR REPLACE DATABASE staff")
        assert salaries(site, "staff") == [[None]]


def test_a_copy_needs_the_denials_or_a_choice_and_an_export_names_them(
    site: Site, tmp_path: Path
) -> None:
    run(site, "CREATE DATABASE other", "DENY WRITE ON GRAPH staff TO clerk")
    run(site, DENIAL.replace("staff", "neo4j"))
    copy_database(site, "staff", "other")
    run(site, DENIAL, "CREATE OR REPLACE DATABASE other")
    with pytest.warns(UserWarning, match="denials for clerk"):
        site.handle_of().use("staff").export(tmp_path / "staff.jsonl")
    with pytest.raises(rayft.RayftError, match="nothing was imported"):
        copy_database(site, "staff", "other")
    assert as_bob(site, SALARY, "other") == []
    run(site, DENIAL.replace("staff", "other"))
    copy_database(site, "staff", "other")
    assert as_bob(site, SALARY, "other") == [[None]]


def test_a_copier_who_cannot_list_the_denials_must_choose(site: Site) -> None:
    user = f"CREATE USER ann SET PASSWORD '{PASSWORD}' CHANGE NOT REQUIRED"
    run(site, DENIAL, "CREATE DATABASE other", user, "GRANT ROLE reader TO ann")
    with pytest.raises(rayft.RayftError, match="nothing was imported"):
        copy_database(site, "staff", "other", source_username="ann")
    assert as_bob(site, SALARY, "other") == []
    with pytest.warns(UserWarning, match="needs SHOW PRIVILEGE"):
        copy_database(site, "staff", "other", source_username="ann", yes=True)
    assert as_bob(site, SALARY, "other") == [[9]]


# --- Randomized sequences -------------------------------------------------------------------------

NAMES = ("staff", "people", "spare", "neo4j")
OPERATIONS = (
    "CREATE DATABASE {}",
    "CREATE OR REPLACE DATABASE {}",
    "DROP DATABASE {} CASCADE ALIASES",
    "RENAME DATABASE {} TO {}",
    "CREATE OR REPLACE ALIAS {} FOR DATABASE {}",
    "ALTER ALIAS {} SET DATABASE TARGET {}",
    "DROP ALIAS {} FOR DATABASE",
    "backup {}",
    "restore {}",
    "restore all",
    "copy {} {}",
    "CREATE OR REPLACE BRANCH old FROM {}",
    "DROP BRANCH old FROM {}",
    "backup {}@old",
    "move {}",
)


def carry_out(site: Groups, text: str, folder: Path, rng: random.Random) -> None:
    verb, name, *rest = text.split()
    backups = sorted(folder.glob("*.backup"))
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD)) as db:
        if verb == "backup":
            db.use(name).backup(folder / f"{len(backups):02}.backup")
        elif verb == "restore":
            into = db if name == "all" else db.use(name)
            into.restore(rng.choice(backups), replace=True)
        elif verb == "copy":
            copy_database(site, name, rest[0], append=True)
        elif verb == "move":
            site.move(name, rng.randrange(2))
        else:
            run(site, text)


def copy_database(site: Site, source: str, target: str, **options: Any) -> None:
    options = {"source_username": ADMINISTRATOR, "source_password": PASSWORD} | options
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD), database=target) as db:
        db.import_files(f"bolt://{site.address()}", source_database=source, **options)


@pytest.fixture
def groups() -> Iterator[Groups]:
    with Groups(1) as one:
        with_clerk(one).add_group()
        yield one


@pytest.mark.sampled(1)
@pytest.mark.parametrize("on_home", [False, True])
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))]
)
def test_no_sequence_shows_what_was_hidden(
    groups: Groups, tmp_path: Path, seed: int, on_home: bool
) -> None:
    """A salary that was hidden stays so, and so does each that is loaded under such a name."""
    site = groups
    rng = random.Random(seed)
    run(site, "CREATE ALIAS people FOR DATABASE staff")
    at_home = [
        "ALTER USER bob SET HOME DATABASE people",
        DENIAL.replace("GRAPH staff", "HOME GRAPH"),
    ]
    run(site, *(at_home if on_home else [DENIAL]))
    hidden_names = {"staff", "people"}
    hidden_salaries = {9}
    history = []
    carry_out(site, "backup staff", tmp_path, rng)
    for step in range(10, 55):
        text = rng.choice(OPERATIONS).format(*rng.sample(NAMES, 2))
        with suppress(ClientError, rayft.RayftError):
            carry_out(site, text, tmp_path, rng)
            history.append(text)
        listed = run(site, "SHOW DATABASES YIELD name, aliases RETURN aliases + name")
        for name in sorted({name for (names,) in listed for name in names} & set(NAMES)):
            salary = 10 * step + NAMES.index(name)
            site.run("CREATE (:Person {salary: $salary})", name, salary=salary)
            seen = {value for (value,) in as_bob(site, SALARY, name)} - {None}
            for _ in site.run(f"SHOW BRANCHES FROM {name}"):
                seen |= {value for (value,) in as_bob(site, SALARY, f"{name}@old")} - {None}
            assert not seen & hidden_salaries and not (seen and name in hidden_names), history
            if not seen:
                hidden_names.add(name)
                hidden_salaries.add(salary)
    assert len(history) > 10


# --- Older branches -------------------------------------------------------------------------------

GRAPH = "CREATE (:Doc {level: 1, text: 'a'})-[:CITES {level: 1}]->(:Note {level: 1})"
TEXTS = "MATCH (n:Doc) RETURN n.text"
SECRET = "DENY TRAVERSE ON GRAPH staff NODES Secret TO clerk"
BY_LEVEL = "DENY TRAVERSE ON GRAPH staff FOR {} WHERE e.level > 3 TO clerk"
TEXT_BY_LEVEL = BY_LEVEL.replace("TRAVERSE", "READ {{text}}")


def with_branch(site: Site, denial: str, change: str) -> None:
    run(site, GRAPH, on="staff")
    run(site, denial, "GRANT BRANCH ON DATABASE staff TO clerk")
    as_bob(site, "CREATE BRANCH old FROM staff", "staff")
    assert as_bob(site, TEXTS, "staff@old") == [["a"]]
    run(site, *change.split("; "), on="staff")


@pytest.mark.parametrize("then", ["RETURN 1", "MATCH (n) DETACH DELETE n"])
@pytest.mark.parametrize(
    ("denial", "change"),
    [
        (SECRET, "MATCH (n:Doc) SET n:Secret"),
        (SECRET.replace("TRAVERSE", "READ {text}"), "MATCH (n:Doc) SET n:Secret"),
        (BY_LEVEL.format("(e:Doc)"), "MATCH (n:Doc) SET n.level = 4"),
        (BY_LEVEL.format("()-[e:CITES]-()"), "MATCH ()-[r]->() SET r.level = 4"),
        (TEXT_BY_LEVEL.format("(e)"), "MATCH (n:Doc) SET n.level = 4"),
    ],
)
def test_an_older_branch_does_not_show_what_is_hidden_today(
    site: Site, denial: str, change: str, then: str
) -> None:
    with_branch(site, denial, change)
    run(site, then, on="staff")
    for text in (TEXTS, "MATCH (n:Doc) SET n.x = 1 RETURN n.text", "CALL rayft.branch.diff()"):
        with pytest.raises(Forbidden, match=r"READ PAST.*UPDATE BRANCH"):
            as_bob(site, text, "staff@old")
    session = site.driver_of("bob").session(database="staff@old")
    with session, pytest.raises(Forbidden, match="READ PAST"):
        session.execute_write(lambda transaction: transaction.run(TEXTS).values())
    run(site, "GRANT READ PAST ON DATABASE staff TO clerk")
    assert as_bob(site, TEXTS, "staff@old") == [["a"]]
    run(site, "REVOKE READ PAST ON DATABASE staff FROM clerk")
    as_bob(site, "UPDATE BRANCH `staff@old`", "staff")
    assert as_bob(site, TEXTS, "staff@old") == as_bob(site, TEXTS, "staff")


@pytest.mark.parametrize(
    ("denial", "change"),
    [
        (SECRET, "MATCH (n:Doc) SET n:Other, n.text = 'b' CREATE (n)-[:CITES]->(:Secret)"),
        (SECRET, "MATCH (n) DETACH DELETE n"),
        (SECRET, "MATCH (n:Doc) SET n:Secret, n.more = 1; MATCH (n:Doc) REMOVE n:Secret"),
        (BY_LEVEL.format("(e)"), "MATCH (n:Doc) SET n.level = 2; MATCH (n:Doc) SET n.level = 0"),
        (SECRET, "CREATE (n) SET n:Secret; MATCH (n) SET n.level = 4; MATCH (n) DETACH DELETE n"),
        (BY_LEVEL.format("(e)"), "MATCH (n:Doc) SET n.level = 2; MATCH (n:Note) DETACH DELETE n"),
        (BY_LEVEL.format("(e:Doc)"), "MATCH (d:Doc), (n:Note) SET d.level = 2, n.level = 4"),
        (TEXT_BY_LEVEL.format("(e)"), "MATCH (n:Note) SET n.level = 4"),
    ],
)
def test_other_changes_of_the_parent_leave_a_branch_open(
    site: Site, denial: str, change: str
) -> None:
    with_branch(site, denial, change)
    assert as_bob(site, "MATCH (n:Doc) SET n.x = 1 RETURN n.text", "staff@old") == [["a"]]
    assert as_bob(site, TEXTS, "staff@old") == [["a"]]


def test_followers_guard_older_branches_too(three: Site) -> None:
    with_branch(three, SECRET, "CREATE (:Secret)")
    three.settle()
    for server in (1, 2, 3):
        assert as_bob(three, TEXTS, "staff@old", server, neo4j.READ_ACCESS) == [["a"]]
    run(three, "MATCH (n:Doc) SET n:Secret", on="staff")
    three.settle()
    for server in (1, 2, 3):
        with pytest.raises(Forbidden, match="READ PAST"):
            as_bob(three, TEXTS, "staff@old", server, neo4j.READ_ACCESS)


HIDE_AND_DELETE = "MATCH (n:Doc) SET n:Secret; MATCH (n:Doc) DETACH DELETE n"


def assert_closed(site: Site, branch: str = "staff@old", server: int = 0) -> None:
    with pytest.raises(Forbidden, match="READ PAST"):
        as_bob(site, TEXTS, branch, server, neo4j.READ_ACCESS)


@pytest.mark.parametrize("entity", ["n", "r"])
def test_a_merge_neither_shows_nor_restores_what_was_hidden_and_deleted(
    site: Site, entity: str
) -> None:
    with_branch(site, SECRET, "RETURN 1")
    run(site, "GRANT WRITE ON GRAPH staff TO clerk")
    as_bob(site, f"MATCH (n)-[r]->() SET {entity}.level = 2", "staff@old")
    run(site, "MATCH (n:Doc) SET n:Secret", f"MATCH (n)-[r]->() DETACH DELETE {entity}", on="staff")
    for text in (
        "SHOW BRANCH CONFLICTS old",
        "MERGE BRANCH old",
        "MERGE BRANCH old ON CONFLICT KEEP BRANCH",
        "UPDATE BRANCH old ON CONFLICT KEEP BRANCH",
    ):
        with pytest.raises(Forbidden, match="KEEP PARENT"):
            as_bob(site, text, "staff")
    as_bob(site, "UPDATE BRANCH old ON CONFLICT KEEP PARENT", "staff")
    assert as_bob(site, TEXTS, "staff@old") == as_bob(site, TEXTS, "staff") == []


@pytest.mark.parametrize(
    "redaction",
    [
        "MATCH (n:Doc) REMOVE n.text",
        "MATCH (n:Doc) SET n.text = 'b'",
        "MATCH (n:Doc) REMOVE n:Doc",
        "MATCH ()-[r]->() DELETE r",
        "MATCH ()-[r]->() REMOVE r.level",
    ],
)
def test_what_was_removed_from_a_hidden_node_is_not_revealed_with_it(
    site: Site, redaction: str
) -> None:
    with_branch(site, SECRET, f"MATCH (n:Doc) SET n:Secret; {redaction}; MATCH (n) REMOVE n:Secret")
    assert_closed(site)


def test_no_conflict_shows_what_was_removed_from_a_hidden_node(site: Site) -> None:
    with_branch(site, SECRET, "RETURN 1")
    run(site, "MATCH (n:Doc) SET n.text = 'b'", on="staff@old")
    redact = "MATCH (n:Doc) SET n:Secret", "MATCH (n:Doc) REMOVE n:Secret, n.text"
    run(site, *redact, on="staff")
    with pytest.raises(Forbidden, match="READ PAST"):
        as_bob(site, "SHOW BRANCH CONFLICTS old", "staff")


@pytest.mark.parametrize("loss", ["MATCH (n:Note) DETACH DELETE n", "MATCH (n:Doc) REMOVE n.text"])
def test_a_branch_from_before_the_upgrade_counts_every_loss(
    three: Site, loss: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def record_of_release_0_12(*fields, **named):
        return DatabaseRecord(*fields, **named | {"hidden_by": None})

    with monkeypatch.context() as before:
        before.setattr(branches, "DatabaseRecord", record_of_release_0_12)
        with_branch(three, SECRET, "MATCH (n:Doc) SET n.more = 1 CREATE (n)-[:CITES]->(:Secret)")
    assert as_bob(three, TEXTS, "staff@old") == [["a"]]
    run(three, loss, on="staff")
    three.settle()
    for server in (1, 2, 3):
        assert_closed(three, server=server)
    run(three, "UPDATE BRANCH old", "MATCH (n:Doc) DETACH DELETE n", on="staff")
    assert len(as_bob(three, TEXTS, "staff@old")) == 1


def test_a_denial_between_the_label_and_the_deletion_counts(site: Site) -> None:
    with_branch(site, DENIAL, "MATCH (n:Doc) SET n:Secret")
    run(site, SECRET)
    run(site, "MATCH (n:Doc) DETACH DELETE n", on="staff")
    assert_closed(site)


def test_a_reset_that_removes_hidden_data_counts(three: Site) -> None:
    run(three, "ALTER DATABASE staff SET OPTION pastRetention '1 day'")
    ((first,),) = run(three, "CALL rayft.past.states() YIELD bookmark", on="staff")
    with_branch(three, SECRET, "MATCH (n:Doc) SET n:Secret")
    run(three, f"RESET DATABASE staff TO '{first}'")
    three.settle()
    for server in (1, 2, 3):
        assert_closed(three, server=server)


def test_a_deletion_is_known_after_a_replay_a_checkpoint_and_a_restore(
    three: Site, tmp_path: Path
) -> None:
    three.kill(3)
    with_branch(three, SECRET, HIDE_AND_DELETE)
    run(three, "ALTER DATABASE `staff@old` SET ACCESS READ WRITE", "CREATE BRANCH new FROM staff")
    three.checkpoint(2)
    three.kill(2)
    three.start(2, 3)
    run(three, "MATCH (n:Note) DELETE n", on="staff")
    three.handle_of().use("staff").backup(file := tmp_path / "staff.backup")
    three.handle_of().use("copy").restore(file)
    three.settle()
    for server in (1, 2, 3):
        for name in ("staff", "copy"):
            assert_closed(three, f"{name}@old", server)
            assert as_bob(three, TEXTS, f"{name}@new", server, neo4j.READ_ACCESS) == []


def test_a_deletion_that_is_not_compared_counts(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(older_branches, "_COMPARED_BRANCHES_MAX", 1)
    with_branch(site, SECRET, "CREATE BRANCH new; MATCH (n:Note) DETACH DELETE n")
    assert_closed(site)
    assert as_bob(site, TEXTS, "staff@new") == [["a"]]
