"""Only a statement about privileges lets somebody see more, whatever happens to databases."""

import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError, Forbidden, TransientError

import rayft
from rayft.actors.base import formats
from rayft.actors.database.auth import kept_denials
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


def with_clerk(site: Site) -> Site:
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


def test_beside_the_last_release_only_names_without_denials_change() -> None:
    with BoltCluster(1, newest_format=formats.OLDEST_PEER) as cluster, cluster.driver(1) as driver:
        session = driver.session(database="system")
        for text in ("CREATE DATABASE staff", "CREATE OR REPLACE DATABASE staff"):
            session.run(text).consume()
        for text in ("CREATE ROLE clerk", DENIAL):
            session.run(text).consume()
        with session, pytest.raises(TransientError, match="runs an older version"):
            session.run("CREATE OR REPLACE DATABASE staff").consume()


# --- Drawn sequences ------------------------------------------------------------------------------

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
)


@pytest.mark.parametrize("on_home", [False, True])
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 20))]
)
def test_no_sequence_shows_what_was_hidden(
    site: Site, tmp_path: Path, seed: int, on_home: bool
) -> None:
    """A salary that was hidden stays so, and so does each that is loaded under such a name."""
    rng = random.Random(seed)
    run(site, "CREATE ALIAS people FOR DATABASE staff")
    at_home = [
        "ALTER USER bob SET HOME DATABASE people",
        DENIAL.replace("GRAPH staff", "HOME GRAPH"),
    ]
    run(site, *(at_home if on_home else [DENIAL]))
    hidden_names = {"staff", "people"}
    hidden_salaries = {9}
    backups: list[Path] = []
    history = []
    with rayft.connect(site.address(), auth=(ADMINISTRATOR, PASSWORD)) as db:
        for step in range(10, 55):
            first, second = rng.sample(NAMES, 2)
            text = rng.choice(OPERATIONS).format(first, second)
            with suppress(ClientError, rayft.RayftError):
                if text.startswith("backup"):
                    db.use(first).backup(file := tmp_path / f"{step}.backup")
                    backups.append(file)
                elif not text.startswith("restore"):
                    run(site, text)
                elif backups:
                    db.use(first).restore(rng.choice(backups), replace=True)
                history.append(text)
            listed = run(site, "SHOW DATABASES YIELD name, aliases RETURN aliases + name")
            for name in sorted({name for (names,) in listed for name in names} & set(NAMES)):
                salary = 10 * step + NAMES.index(name)
                site.run("CREATE (:Person {salary: $salary})", name, salary=salary)
                seen = {value for (value,) in as_bob(site, SALARY, name)} - {None}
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
    run(site, change, on="staff")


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
    site: Site, denial: str, change: str
) -> None:
    with_branch(site, denial, change)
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
