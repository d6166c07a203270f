"""Memgraph's statements about roles, with the results of its manual."""

from itertools import count

import pytest
from neo4j.exceptions import ClientError, ConstraintError, Forbidden

import rayft
from tests.servers.life.site import PASSWORD, Site

pytestmark = pytest.mark.extended(needs="whole servers")

NODES, EDGES = "ON NODES CONTAINING LABELS", "ON EDGES OF TYPE"
EVERYTHING = (f"GRANT * {NODES} * TO $r", f"GRANT * {EDGES} * TO $r")
TRIALS = {
    "create": "CREATE (:Point)",
    "link": "MATCH (a:Point) CREATE (a)-[:NEXT]->(a)",
    "set": "MATCH (n:Point) SET n.name = 'other'",
    "label": "MATCH (n:Point) SET n:Secret",
    "unlabel": "MATCH (n:Point) REMOVE n:Point",
    "delete": "MATCH (n:Point) DETACH DELETE n",
    "index": "CREATE INDEX ON :Point(name)",
    "constraint": "SHOW CONSTRAINT INFO",
    "users": "SHOW USERS",
}
WRITES = {"create", "link", "set", "label", "unlabel", "delete"}
_numbers = count()


@pytest.fixture(scope="module")
def site():
    with Site(1) as started:
        started.run("CREATE DATABASE tenant")
        for name in ("neo4j", "tenant"):
            started.run("CREATE (:Point {name: 'p'})-[:NEXT]->(:Secret {name: 's'})", name)
        yield started


class Person:
    """A new user ``$u``, who has the new role ``$r``; ``$s`` is a spare one."""

    def __init__(self, site, *statements):
        number = next(_numbers)
        self.site, self.names = site, {key: f"{key}{number}" for key in "urs"}
        self.run(f"CREATE USER IF NOT EXISTS $u IDENTIFIED BY '{PASSWORD}'")
        self.run("CREATE ROLE IF NOT EXISTS $r", "CREATE ROLE $s", "SET ROLE FOR $u TO $r")
        self.run("SHOW VERSION", *statements)

    def run(self, *statements):
        return [self.site.run(text, **self.names) for text in statements][-1]

    def tries(self, text, database="neo4j"):
        """The rows of a statement that is rolled back; None if it is forbidden."""
        driver = self.site.driver_of(self.names["u"])
        try:
            with driver.session(database=database) as session:
                transaction = session.begin_transaction()
                return transaction.run(text).values()
        except Forbidden, ConstraintError:  # the latter: hidden relationships remain
            return None

    def sees(self, database="neo4j"):
        rows = self.tries("MATCH (n) RETURN n.name ORDER BY n.name", database)
        return rows and "".join(name for (name,) in rows)

    def may(self, database="neo4j"):
        return {name for name, text in TRIALS.items() if self.tries(text, database) is not None}


def test_reading_takes_the_clause_and_the_label(site):
    bob, links = Person(site), "MATCH ()-[r]->() RETURN count(r)"
    assert bob.sees() is None
    bob.run("GRANT MATCH TO $r")
    assert bob.sees() == []
    bob.run(f"GRANT READ {NODES} :Point TO $r")
    assert (bob.sees(), bob.may()) == ("p", set())
    bob.run(f"GRANT READ {NODES} :Secret MATCHING ANY TO USER $u")
    assert (bob.sees(), bob.tries(links)) == ("ps", [[0]])
    bob.run("GRANT READ ON EDGE_TYPES :NEXT TO $r")
    assert bob.tries(links) == [[1]]
    bob.run("REVOKE MATCH FROM $r")
    assert bob.sees() == []


@pytest.mark.parametrize(
    ("statements", "sees", "may"),
    [
        # The manual's templates.
        (
            (
                "DENY ALL PRIVILEGES TO $r",
                "GRANT MATCH, STATS TO $r",
                "GRANT READ ON LABELS * TO $r",
                "GRANT READ ON EDGE_TYPES * TO $r",
            ),
            "ps",
            set(),
        ),
        (
            (
                "DENY ALL PRIVILEGES TO $r",
                "GRANT CREATE, DELETE, MERGE, SET, REMOVE, INDEX, MATCH, STATS TO $r",
                "GRANT CREATE_DELETE ON LABELS * TO $r",
                "GRANT CREATE_DELETE ON EDGE_TYPES * TO $r",
            ),
            "ps",
            WRITES | {"index"},
        ),
        (("GRANT ALL PRIVILEGES TO $r", "GRANT DATABASE * TO $r", *EVERYTHING), "ps", set(TRIALS)),
        # Either half limits the other.
        (("GRANT MATCH TO $r", *EVERYTHING), "ps", set()),
        (("GRANT MATCH, MERGE, REMOVE TO $r", *EVERYTHING), "ps", {"unlabel"}),
        (("GRANT MATCH, SET, DELETE TO $r", f"GRANT READ, UPDATE {NODES} * TO $r"), "ps", {"set"}),
        # A level replaces the last one, and a rule for a label that for all.
        (
            (
                "GRANT MATCH, SET TO $r",
                *(f"GRANT {x} ON LABELS * TO $r" for x in ("UPDATE", "READ")),
            ),
            "ps",
            set(),
        ),
        (
            ("GRANT MATCH, SET, REMOVE TO $r", *EVERYTHING, f"GRANT READ {NODES} :Point TO $r"),
            "ps",
            set(),
        ),
        (("GRANT MATCH TO $r", *EVERYTHING, "GRANT NOTHING ON LABELS :Secret TO $r"), "p", set()),
        (
            (
                "GRANT MATCH TO $r",
                f"GRANT NOTHING {NODES} * TO $r",
                f"GRANT * {NODES} :Point TO $r",
            ),
            "p",
            set(),
        ),
        # A denial of the user or of any role wins, also over Neo4j's privileges.
        (("GRANT MATCH, INDEX TO $r", "DENY INDEX TO $u", *EVERYTHING), "ps", set()),
        (
            ("SET ROLE FOR $u TO $r, editor", "DENY SET, DELETE, REMOVE TO $r"),
            "ps",
            {"create", "link", "constraint"},
        ),
        (("GRANT ALL PRIVILEGES TO $r", *EVERYTHING, "REVOKE ALL PRIVILEGES FROM $r"), [], set()),
        (
            (
                "SET ROLE FOR $u TO $r, reader",
                "GRANT MATCH TO $r",
                f"GRANT NOTHING {NODES} * TO $r",
                f"GRANT READ {NODES} :Point TO $r",
            ),
            [],
            {"constraint"},
        ),
        # A relationship changes its ends.
        (("GRANT MATCH, CREATE TO $r", f"GRANT READ {NODES} * TO $r", EVERYTHING[1]), "ps", set()),
    ],
)
def test_what_a_user_may_do(site, statements, sees, may):
    user = Person(site, *statements)
    assert (user.sees(), user.may()) == (sees, may)


def test_a_role_counts_only_in_its_own_databases(site):
    user = Person(site, "REVOKE DATABASE memgraph FROM ROLE $r", "GRANT ALL PRIVILEGES TO $r")
    user.run(*EVERYTHING, "GRANT DATABASE tenant TO $r")
    assert (user.sees(), user.may("tenant")) == (None, set(TRIALS) - {"users"})
    user.run("GRANT MATCH TO $s", f"GRANT READ {NODES} :Point TO $s", "SET ROLE FOR $u TO $r, $s")
    assert (user.sees(), user.may(), user.sees("tenant")) == ("p", set(), "ps")
    assert user.run("SHOW DATABASE PRIVILEGES FOR $u") == [[["neo4j", "tenant"], []]]
    user.run("GRANT DATABASE memgraph TO $r", "SET ROLE FOR $u TO $r")
    assert user.may() == set(TRIALS)
    user.run("DENY DATABASE memgraph FROM $u")
    assert "users" not in user.may("tenant")


@pytest.mark.parametrize(
    ("word", "statement"),
    [
        ("MULTI_DATABASE_EDIT", "DROP DATABASE missing IF EXISTS"),
        ("FREE_MEMORY", "FREE MEMORY"),
        ("REPLICATION", "SHOW SERVERS"),
        ("DURABILITY", "BACKUP DATABASE"),
        ("DELETE", "STOP TTL"),
    ],
)
def test_a_denial_holds_for_an_administrator(site, word, statement):
    user = Person(site, "SET ROLE FOR $u TO admin", f"DENY {word} TO $u")
    try:
        with site.driver_of(user.names["u"]).session() as session, pytest.raises(Forbidden):
            session.run(statement).consume()
    finally:
        user.run("DROP USER $u")  # other tests need the last administrator


@pytest.mark.parametrize("grantee", ["$u", "$r", "$s", "PUBLIC"])
def test_a_first_grant_does_not_open_the_default_database_to_a_tenant(site, grantee):
    user = Person(site, "GRANT ALL ON GRAPH * TO $r", "SET ROLE FOR $u TO $r, $s")
    with pytest.raises(ClientError, match="Write GRANT DATABASE"):
        user.run(f"GRANT INDEX TO {grantee}")
    user.run("GRANT DATABASE tenant TO $u", "GRANT INDEX TO $u")
    assert (user.sees(), user.may("tenant")) == (None, WRITES | {"index"})


def test_all_databases_can_be_revoked_at_once(site):
    user = Person(site, "GRANT MATCH TO $r", *EVERYTHING, "GRANT DATABASE tenant TO $r")
    user.run("REVOKE DATABASE * FROM $r", "GRANT INDEX TO $r")
    assert (user.sees(), user.sees("tenant")) == (None, None)


def test_a_database_takes_the_place_of_all_databases(site):
    user = Person(site, "GRANT ALL PRIVILEGES TO $r", *EVERYTHING, "GRANT DATABASE * TO $r")
    user.run("GRANT DATABASE tenant TO $r")
    assert (user.sees(), user.may("tenant")) == (None, set(TRIALS) - {"users"})


def test_a_users_own_rule_narrows_a_role_in_each_database(site):
    user = Person(site, "GRANT DATABASE tenant TO $r", "GRANT MATCH, SET TO $r", *EVERYTHING)
    user.run(f"GRANT READ {NODES} :Point TO $u")
    assert (user.sees("tenant"), user.may("tenant")) == ("ps", set())


@pytest.mark.parametrize(
    ("rule", "sees"), [(f"DENY READ {NODES} *", []), (f"GRANT CREATE {NODES} :Secret", "p")]
)
def test_a_users_own_rule_does_not_widen_a_role_in_another_database(site, rule, sees):
    user = Person(site, "GRANT DATABASE tenant TO $r, $s", "GRANT MATCH TO $r", *EVERYTHING)
    user.run(f"{rule} TO $s", "SET ROLE FOR $u TO $r, $s")
    assert user.sees("tenant") == sees
    user.run(f"GRANT READ {NODES} :Secret TO $u")
    assert user.sees("tenant") == sees


@pytest.mark.parametrize(
    ("script", "sees"),
    [
        ("GRANT READ @ :Point; REVOKE * @ *", []),
        ("GRANT READ @ :Point, :Secret; REVOKE LABELS *", []),
        ("GRANT READ @ :Point; REVOKE UPDATE @ *", "p"),
        ("DENY READ @ :Point, :Secret; GRANT READ @ :Point", []),
        ("DENY READ @ :Secret; GRANT READ @ :Point, :Secret", "p"),
        ("DENY READ @ :Point, :Secret; GRANT READ @ :Secret, :Point", "ps"),
        ("GRANT READ @ *; GRANT NOTHING @ :Point, :Secret; REVOKE * @ :Point", []),
        ("GRANT READ @ *; GRANT NOTHING @ :Secret; REVOKE NOTHING @ *", "p"),
        ("GRANT READ @ *; GRANT NOTHING @ :Secret; REVOKE NOTHING @ :Secret", "ps"),
    ],
)
def test_which_rules_a_statement_replaces(site, script, sees):
    texts = script.replace("@", NODES).split("; ")
    statements = (f"{text} {'FROM' if 'REVOKE' in text else 'TO'} $r" for text in texts)
    assert Person(site, "GRANT MATCH TO $r", *statements).sees() == sees


@pytest.mark.parametrize("is_granted_again", [False, True])
def test_a_list_that_was_granted_in_format_6_can_be_revoked(site, is_granted_again):
    as_stored = (f"GRANT READ {NODES} :{label} TO $r" for label in ("Point", "Secret"))
    user = Person(site, "GRANT MATCH TO $r", *as_stored)
    if is_granted_again:
        user.run(f"GRANT READ {NODES} :Point, :Secret TO $r")
    user.run(f"REVOKE READ {NODES} :Point, :Secret FROM $r")
    assert user.sees() == []


def test_a_part_of_a_rule_cannot_be_revoked(site):
    user = Person(site, f"GRANT READ {EDGES} :B, :A TO $r")
    with pytest.raises(ClientError, match="another list of labels"):
        user.run(f"REVOKE READ {EDGES} :A FROM $r")
    assert user.run("SHOW PRIVILEGES FOR $r") == [["EDGE_TYPE :A, :B", "READ", "GRANTED TO ROLE"]]


def test_revoking_all_databases_leaves_no_privilege(site):
    user = Person(site, "GRANT DATABASE neo4j TO $r", "REVOKE DATABASE * FROM $r")
    assert user.run("SHOW ROLE $r PRIVILEGES") == []
    assert user.run("SHOW ROLE $r PRIVILEGES AS REVOKE COMMANDS") == []


def test_a_lock_takes_the_right_to_set_properties_but_not_that_to_add_names(site):
    lock = "MATCH (n:Point) CALL apoc.lock.nodes([n]) RETURN 1"
    user = Person(site, "GRANT ROLE reader TO $u", "GRANT CREATE ON GRAPH * TO $r")
    assert user.tries(lock) is None
    user.run("GRANT SET PROPERTY {*} ON GRAPH * TO $r")
    assert user.tries(lock) == [[1]]


def test_what_is_shown(site):
    user = Person(
        site, "GRANT MATCH, INDEX TO $r", "DENY INDEX TO $u", "GRANT LOAD ON ALL DATA TO $r"
    )
    user.run(f"GRANT READ, UPDATE {NODES} :Point TO $r", f"GRANT NOTHING {EDGES} * TO $u")
    assert user.run("SHOW PRIVILEGES FOR $u") == [
        ["MATCH", "GRANT", "GRANTED TO ROLE"],
        ["INDEX", "DENY", "DENIED TO USER, GRANTED TO ROLE"],
        ["LOAD ON ALL DATA", "GRANT", "GRANTED TO ROLE"],
        ["LABEL :Point", "READ, UPDATE", "GRANTED TO ROLE"],
        ["ALL EDGE_TYPES", "NOTHING", "DENIED TO USER"],
    ]
    assert user.run("SHOW PRIVILEGES FOR ROLE $r")[1] == ["INDEX", "GRANT", "GRANTED TO ROLE"]
    assert user.run("SHOW USERS FOR $r") == [[user.names["u"]]]
    assert user.run("SET ROLE FOR $u TO $s", "SHOW ROLE FOR $u ON MAIN") == [[user.names["s"]]]
    assert user.run("CLEAR ROLE FOR $u", "SHOW ROLES FOR $u") == []


def test_the_commands_that_are_shown_make_and_undo_the_same_role(site):
    user = Person(site, "DENY ALL PRIVILEGES TO $r", "GRANT MATCH TO $r")
    user.run(f"GRANT READ {NODES} :`a b` TO $r", f"GRANT NOTHING {EDGES} * TO $r")
    user.run(f"DENY READ {NODES} :`a b`, :C TO $r")
    rows = sorted(user.run("SHOW PRIVILEGES FOR $r"))
    made = [text for (text,) in user.run("SHOW ROLE $r PRIVILEGES AS COMMANDS")]
    user.run(*(text for (text,) in user.run("SHOW ROLE $r PRIVILEGES AS REVOKE COMMANDS")))
    assert user.run("SHOW ROLE $r PRIVILEGES") == []
    assert sorted(user.run(*made, "SHOW PRIVILEGES FOR $r")) == rows


@pytest.mark.parametrize(
    ("statement", "said"),
    [
        ("GRANT READ ON LABELS :Point TO $r", "ON NODES CONTAINING LABELS :A"),
        (f"GRANT READ {NODES} :Point MATCHING EXACTLY TO $r", "GRANT NOTHING on the others"),
        (f"GRANT MATCH {NODES} * TO $r", "some of CREATE, READ"),
        (f"GRANT READ, SET LABEL {NODES} :Point TO $r", "or privileges ON GRAPH"),
        (f"DENY READ {{name}} {EDGES} * TO $r", "or privileges ON GRAPH"),
        ("SHOW PRIVILEGES FOR CURRENT USER", "Write SHOW USER PRIVILEGES"),
        ("DENY MERGE TO $r", "Deny CREATE"),
        ("GRANT IMPERSONATE_USER ada TO $r", r"GRANT IMPERSONATE \(user"),
        ("SET ROLE FOR $u TO $r ON tenant", "GRANT DATABASE d TO role"),
        ("SET ROLE FOR $u TO missing", "There is no role 'missing'"),
        ("CLEAR ROLE FOR ada", "no administrator left"),
        ("DENY AUTH TO ada", "no administrator left"),
        ("GRANT MATCH TO reader", "built in"),
        ("SHOW PRIVILEGES FOR missing", "no user or role 'missing'"),
        ("SHOW ROLE FOR missing", "no user 'missing'"),
        (f"CREATE USER x IDENTIFIED BY 'sha256:{'5e' * 32}'", "give the password itself"),
    ],
)
def test_what_is_refused(site, statement, said):
    with pytest.raises(ClientError, match=said):
        Person(site, statement)


def test_a_backup_keeps_them(tmp_path):
    shown = "SHOW PRIVILEGES FOR clerk"
    with rayft.open() as db:
        for text in ("CREATE ROLE", "GRANT MATCH TO", f"GRANT NOTHING {NODES} :Secret TO"):
            db.query(f"{text} clerk")
        rows = db.query(shown).data()
        db.backup(tmp_path / "b", users=True)
    with rayft.open() as other, rayft.open() as bare:
        other.restore(tmp_path / "b", users=True)
        assert other.query(shown).data() == rows
        bare.query("CREATE ROLE clerk")
        bare.restore(tmp_path / "b", users=False)
        assert bare.query(shown).data() == rows[1:]
        bare.query(f"REVOKE * {NODES} :Secret FROM clerk")
        assert bare.query(shown).data() == []


def test_a_restore_does_not_take_a_revoked_database_for_a_denial(tmp_path):
    shown = "SHOW ROLE clerk PRIVILEGES AS COMMANDS"
    with rayft.open() as db:
        db.query("CREATE ROLE clerk")
        db.query("REVOKE DATABASE memgraph FROM clerk")
        rows = db.query(shown).data()
        db.backup(tmp_path / "b")
        db.restore(tmp_path / "b")
        assert db.query(shown).data() == rows


def test_drop_graph_empties_a_database_for_those_who_may(site):
    site.run("CREATE DATABASE scratch")
    for text in (
        "CREATE CONSTRAINT ON (n:A) ASSERT n.x IS UNIQUE",
        "CREATE INDEX ON :A(y)",
        "CREATE TRIGGER log ON DELETE BEFORE COMMIT EXECUTE CREATE (:Log)",
        "USING PERIODIC COMMIT 2 UNWIND range(1, 5) AS i CREATE (:A {x: i})-[:R]->()",
    ):
        site.run(text, "scratch")
    listings = ("MATCH (n) RETURN n", "SHOW INDEXES", "SHOW CONSTRAINTS", "SHOW TRIGGERS")
    owner = "GRANT DATABASE scratch TO $r", "GRANT ALL PRIVILEGES TO $r", *EVERYTHING

    def drop(*statements):
        driver = site.driver_of(Person(site, *statements).names["u"])
        with driver.session(database="scratch") as session:
            session.run("DROP GRAPH").consume()

    for statements in (
        ("GRANT ROLE architect TO $u",),
        *((*owner, f"REVOKE {word} FROM $r") for word in ("INDEX", "CONSTRAINT", "DELETE")),
        (*owner, f"GRANT NOTHING {NODES} :A TO $r"),
        (*owner, f"GRANT READ {EDGES} :R TO $r"),
    ):
        with pytest.raises(Forbidden):
            drop(*statements)
        assert all(site.run(text, "scratch") for text in listings), statements
    drop(*owner)
    assert not any(site.run(text, "scratch") for text in listings)
    assert site.run("MATCH (n:Point) RETURN n", "tenant")


def test_another_storage_mode_is_answered_by_a_notification(site):
    driver = site.driver_of(Person(site, "GRANT MATCH TO $r").names["u"])
    with driver.session(notifications_min_severity="WARNING") as session:
        (status, _) = session.run("STORAGE MODE IN_MEMORY_ANALYTICAL").consume().gql_status_objects
    assert status.is_notification and "stays IN_MEMORY_TRANSACTIONAL" in status.status_description
