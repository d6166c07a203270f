"""A migration of the source shows no role what a denial hides from it."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from tests.support.follow_workload import rows

pytestmark = pytest.mark.extended(needs="other programs")

FIRM = """
CREATE TABLE teams (id int PRIMARY KEY, title text); INSERT INTO teams VALUES (1, 'Red');
CREATE TABLE people (id int PRIMARY KEY, name text, salary int, mentor int, secret bool,
    team_id int REFERENCES teams);
INSERT INTO people VALUES (2, 'Ann', 900, 3, true, 1), (3, 'Bo', 800, 2, false, 1);
CREATE TABLE reviews (id int PRIMARY KEY, verdict text); INSERT INTO reviews VALUES (5, 'bad');
CREATE TABLE bans (person_id int NOT NULL REFERENCES people, team_id int NOT NULL REFERENCES teams,
    PRIMARY KEY (person_id, team_id));
INSERT INTO bans VALUES (2, 1);
"""
USERS = """
CREATE ROLE clerk AS COPY OF reader; CREATE ROLE loader AS COPY OF publisher;
GRANT CONSTRAINT MANAGEMENT ON DATABASE * TO loader;
CREATE USER cy SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE clerk TO cy;
CREATE USER bob SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE loader TO bob
"""
SEEN = """
MATCH (n:!RayftImport) UNWIND keys(n) AS key RETURN toString(n[key]) AS seen
UNION ALL MATCH (a)-->(b) RETURN a.id + '>' + b.id AS seen
"""
SALARY = "READ {salary} ON GRAPH neo4j NODES Person"
REVIEWS = "TRAVERSE ON GRAPH * NODES Review"
SECRET = "TRAVERSE ON HOME GRAPH FOR (n:Person) WHERE n.secret = true"
TEAM = "TRAVERSE ON GRAPH neo4j RELATIONSHIPS HAS_TEAM"
BANS = "MATCH {*} ON GRAPH neo4j RELATIONSHIPS BANS"
RENAME = "ALTER TABLE people RENAME {} TO {};".format
RENAMES = [
    (SALARY, RENAME("salary", "pay")),
    (SALARY, "ALTER TABLE people RENAME TO staff"),
    (REVIEWS, "ALTER TABLE reviews RENAME TO notes"),
    (SECRET, RENAME("secret", "classified")),
    (TEAM, RENAME("team_id", "squad_id")),
    (BANS, "ALTER TABLE bans RENAME TO blocks"),
]


@pytest.fixture(scope="module")
def cluster():
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("a password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        ada = rayft.connect(cluster.address(), auth=("ada", "a password"))
        ada.run_script(USERS)
        bob, cy = (rayft.connect(cluster.address(), auth=(n, "a password")) for n in ("bob", "cy"))
        with ada, bob, cy:
            yield SimpleNamespace(ada=ada, bob=bob, cy=cy)


@pytest.fixture
def site(cluster, source, graph):
    """Bob loads the graph, and may not list privileges. Cy reads it."""
    source.run(FIRM)
    yield cluster
    for (command,) in rows(cluster.ada, "SHOW ROLE clerk PRIVILEGES AS REVOKE COMMANDS"):
        if command.startswith("REVOKE DENY"):
            cluster.ada.query(command)
    cluster.ada.query("MATCH (n) DETACH DELETE n")
    for (name,) in rows(cluster.ada, "SHOW CONSTRAINTS YIELD name"):
        cluster.ada.query(f"DROP CONSTRAINT `{name}`")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("denial", "migration"),
    [
        *RENAMES,
        (
            "READ {salary} ON GRAPH *",
            "ALTER TABLE people RENAME TO t;ALTER TABLE t RENAME salary TO s",
        ),
        (SALARY, RENAME("salary", "x") + RENAME("mentor", "salary") + RENAME("x", "mentor")),
        (REVIEWS, "ALTER TABLE reviews RENAME TO x; ALTER TABLE teams RENAME TO reviews"),
    ],
)
def test_a_name_that_a_denial_has_stays(site, source, denial, migration):
    with site.bob.follow(source.address) as follower:
        site.ada.query(f"DENY {denial} TO clerk")
        before = rows(site.cy, SEEN)
        source.run(migration)
        assert follower.catch_up() == 0
        assert rows(site.cy, SEEN) == before != rows(site.ada, SEEN)


@pytest.mark.slow
def test_the_renamed_column_goes_on_and_other_names_follow(site, source):
    site.ada.query(f"DENY {SALARY} TO clerk")
    with site.bob.follow(source.address) as follower:
        source.run(RENAME("salary", "pay") + RENAME("name", "nick"))
        follower.catch_up()
        source.run("UPDATE people SET pay = 1; ALTER TABLE people DROP mentor")
        follower.catch_up()
    assert rows(site.ada, "MATCH (p:Person) RETURN p.nick, p.salary") == [["Ann", 1], ["Bo", 1]]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("denial", "migration", "remedy"),
    [
        (SALARY, RENAME("salary", "old") + "ALTER TABLE people ADD salary int", "READ {old}"),
        (
            "READ {mentor} ON GRAPH neo4j",
            "ALTER TABLE people ADD FOREIGN KEY (mentor) REFERENCES people",
            "TRAVERSE ON GRAPH ... RELATIONSHIPS HAS_MENTOR",
        ),
        (
            TEAM,
            RENAME("team_id", "x") + "ALTER TABLE people DROP CONSTRAINT people_team_id_fkey",
            "READ {x}",
        ),
        (
            REVIEWS,
            "ALTER TABLE reviews RENAME TO former;"
            "CREATE TABLE reviews (LIKE former INCLUDING ALL);"
            "INSERT INTO reviews TABLE former",
            "TRAVERSE ON GRAPH ... NODES Former",
        ),
        (SECRET, "ALTER TABLE people DROP secret", ""),
        (SECRET, "ALTER TABLE people ALTER secret TYPE text", ""),
    ],
)
def test_hidden_data_that_must_move_stops_the_subscriber(site, source, denial, migration, remedy):
    site.ada.query(f"DENY {denial} TO clerk")
    with site.bob.follow(source.address) as follower:
        before = rows(site.cy, SEEN)
        source.run(migration)
        with pytest.raises(rayft.RayftError, match="would show what a denial hides") as error:
            follower.catch_up()
    assert rows(site.cy, SEEN) == before
    assert (f"DENY {remedy}" if remedy else "tests 'secret'") in str(error.value).replace("`", "")
    if remedy:
        command = str(error.value).partition("too: ")[2].partition("\n")[0]
        site.ada.query(command.replace("...", "neo4j", 1).replace("...", "clerk"))
        site.bob.follow(source.address).stop()
        assert {*map(tuple, rows(site.cy, SEEN))} <= {*map(tuple, before)}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("denial", "migration"), RENAMES)
@pytest.mark.parametrize("method", ["import_files", "refresh_files"])
def test_a_later_import_refuses_what_may_be_renamed(site, source, denial, migration, method):
    site.bob.import_files(source.address)
    site.ada.query(f"DENY {denial} TO clerk")
    load = getattr(site.bob, method)
    source.run("ALTER TABLE teams ADD motto text; CREATE TABLE news (id int PRIMARY KEY, x int)")
    load(source.address)  # new names alone are no rename
    before = rows(site.cy, SEEN)
    source.run(migration)
    with pytest.raises(rayft.FrameError, match="A denial"):
        load(source.address)
    assert rows(site.cy, SEEN) == before


@pytest.mark.parametrize("key", ["salary", "pay"])
def test_a_flag_says_whether_a_files_column_was_renamed(site, key):
    Path("people.csv").write_text("id,salary\n1,5\n")
    site.bob.import_files("people.csv")
    site.ada.query(f"DENY {SALARY} TO clerk")
    Path("people.csv").write_text("id,pay\n1,6\n")
    with pytest.raises(rayft.FrameError, match=f"people.pay={key}"):
        site.bob.refresh_files("people.csv")
    site.bob.refresh_files("people.csv", column=f"people.pay={key}")
    assert rows(site.ada, f"MATCH (p:Person) RETURN p.{key}") == [[6]]


def test_a_writer_learns_only_the_names_that_it_may_read(site):
    site.ada.run_script(f"DENY {SALARY} TO clerk; DENY {REVIEWS} TO clerk, loader")
    names = "CALL rayft.import.privileges() YIELD name RETURN DISTINCT name"
    try:
        assert rows(site.bob, names) == [["Person"]]
        with pytest.raises(rayft.QueryError, match="WRITE"):
            site.cy.query(names)
    finally:
        site.ada.query(f"REVOKE DENY {REVIEWS} FROM loader")
