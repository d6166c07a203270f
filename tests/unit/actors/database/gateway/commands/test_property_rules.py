"""Privileges that depend on a property's value, through the official driver on three servers."""

import itertools
import json

import pytest
from neo4j.exceptions import Neo4jError

from rayft.actors.database.auth.roles import RolePrivilege, UserRole
from rayft.actors.database.auth.saved_access import decode_access, encode_access
from rayft.actors.database.auth.users import Users
from rayft.actors.database.state_machine.commit.long_writes import LongWrites
from rayft.graph.authorization.property_conditions import USERNAME, PropertyCondition
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import FORBIDDEN, started_site

pytestmark = pytest.mark.extended(needs="whole servers")

# There are enough documents for strings to be read as codes, and for decisions to be cached.
DOCUMENTS = """
UNWIND range(0, 1199) AS i
CREATE (d:Doc {id: i, team: ['a', 'b', "it's {x}", null][i % 4], level: [1, 2, null][i % 3],
  open: [true, false, null][i % 3], mixed: [1, true, '1', 1.0, [1]][i % 5], text: 'report',
  owner: ['ann', 'ben'][i % 2], readers: [['ann'], ['staff', 'x'], [], null][i % 4],
  day: date('2020-01-01') + duration({days: i % 7}), place: [1.0, i]})
CREATE (d)-[r:SELF]->(d) SET r = properties(d)
"""
NAMES = (f"user{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def site():
    with started_site() as started:
        started.ask("ada", DOCUMENTS)
        started.ask("ada", "CREATE FULLTEXT INDEX texts FOR (d:Doc) ON EACH [d.text]")
        started.ask("ada", "CREATE VECTOR INDEX places FOR (d:Doc) ON d.place")
        yield started


def new_user(site, *privileges):
    site.user(name := next(NAMES), "ACCESS ON DATABASE neo4j", *privileges)
    return name


@pytest.mark.sampled(1)
@pytest.mark.parametrize("pattern", ["(n:Doc)", "()-[n:SELF]->()"])
@pytest.mark.parametrize(
    "condition",
    [
        "n.team IN ['a', $text]",
        "n.team <> 'a'",
        "NOT n.level IN [1.0, -3]",
        "1 < n.level",
        "n.open IS NULL",
        "n.open = false",
        "n.mixed = 1",
        "NOT n.mixed = true",
        "n.day >= date('2020-01-05')",
        "NOT 'x' IN n.readers",
        "any(r IN n.readers WHERE r IN ['x', 'ann'])",
    ],
)
def test_a_condition_means_what_it_means_in_a_query(site, pattern, condition):
    user, text = new_user(site), "it's {x}"
    if "SELF" in pattern:
        site.ask("ada", f"GRANT TRAVERSE ON GRAPH * NODES * TO {user}")
    rule = f"MATCH {{*}} ON GRAPH neo4j FOR {pattern} WHERE {condition}"
    matching = site.ask("ada", f"MATCH {pattern} WHERE {condition} RETURN n.id", text=text)
    expected = {row[0] for row in matching}

    def seen():
        return {row[0] for row in site.ask(user, f"MATCH {pattern} RETURN n.id")}

    site.ask("ada", f"GRANT {rule} TO {user}", text=text)
    assert seen() == expected != set()
    for (command,) in site.ask("ada", f"SHOW ROLE {user} PRIVILEGES AS REVOKE COMMANDS"):
        if " FOR " in command:
            site.ask("ada", command)
    assert seen() == set()
    site.ask("ada", f"GRANT ROLE reader TO {user}")
    site.ask("ada", f"DENY {rule} TO {user}", text=text)
    assert seen() == set(range(1200)) - expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "pattern",
    ["(:Doc|Other {id: 7})", "({id: 7})", "(n WHERE n.id = 7)", "(`a b`) WHERE `a b`.id = 7"],
)
def test_the_forms_of_a_pattern(site, pattern):
    loops = "TRAVERSE ON HOME GRAPH FOR ()<-[:SELF {id: 7}]-()"
    user = new_user(site, f"MATCH {{id}} ON GRAPH * FOR {pattern}", loops)
    assert site.ask(user, "MATCH (n)-->() RETURN properties(n)") == [[{"id": 7}]]


def test_one_rule_serves_all_users_and_searches_find_their_best(site):
    site.ask("ada", "CREATE ROLE staff")
    site.ask("ada", "GRANT ACCESS ON DATABASE neo4j TO staff")
    site.ask("ada", "GRANT MATCH {*} ON GRAPH neo4j FOR (d:Doc {owner: username()}) TO staff")
    for name in ("ann", "ben"):
        site.ask("ada", f"CREATE USER {name} SET PASSWORD 'secret' CHANGE NOT REQUIRED")
        site.ask("ada", f"GRANT ROLE staff TO {name}")
    search = "MATCH (d) SEARCH d IN ({} LIMIT 3) RETURN d.{} AS found ORDER BY found"
    nearest = search.format("VECTOR INDEX places FOR [1, 0]", "id")
    for name, first in [("ann", 0), ("ben", 1)] * 3:
        assert site.ask(name, nearest) == [[first], [first + 2], [first + 4]]
        assert (
            site.ask(name, search.format("FULLTEXT INDEX texts FOR 'report'", "owner"))
            == [[name]] * 3
        )
    assert site.ask("ada", nearest, acting="ben") == [[1], [3], [5]]
    shared = "(d:Doc) WHERE any(r IN roles() WHERE r IN d.readers)"
    site.ask("ada", f"GRANT MATCH {{*}} ON GRAPH neo4j FOR {shared} TO staff")
    assert site.ask("ann", nearest) == [[0], [1], [2]]


def test_a_change_of_the_value_counts_from_the_next_transaction(site):
    site.ask("ada", "CREATE (:Note {open: false, secret: 1})")
    readable = "READ {secret} ON GRAPH * FOR (:Note {open: true})"
    user = new_user(site, "TRAVERSE ON GRAPH *", "WRITE ON GRAPH *", readable)
    assert site.ask(user, "MATCH (n:Note) SET n.open = true RETURN n.secret") == [[None]]
    assert site.ask(user, "MATCH (n:Note) RETURN n.secret") == [[1]]


def test_a_diff_has_the_relationships_of_a_node_that_a_value_hides(site):
    site.ask("ada", "CREATE (:Page {open: true})-[:LINK]->(:Page {open: true, last: true})")
    rules = "MATCH {*} ON GRAPH * FOR (:Page {open: true})", "TRAVERSE ON GRAPH * RELATIONSHIPS *"
    user = new_user(site, *rules, "BRANCH ON DATABASE neo4j")
    site.ask(user, "CREATE BRANCH closing FROM neo4j")
    site.ask("ada", "MATCH (p:Page {last: true}) SET p.open = false, p.pin = 1", "neo4j@closing")
    rows = site.ask(user, "CALL rayft.branch.diff() YIELD change, entity, after", "neo4j@closing")
    assert rows == [["deleted", "node", None], ["deleted", "relationship", None]]


def test_repeated_reads_follow_the_values_and_the_user(site):
    chain = "UNWIND range(0, 598) AS i WITH s[i] AS a, s[i + 1] AS b CREATE (a)-[:NEXT]->(b)"
    stops = "UNWIND range(0, 599) AS i CREATE (s:Stop {i: i, level: 0, at: [1.0, i]})"
    site.ask("ada", f"{stops} WITH collect(s) AS s {chain}")
    site.ask("ada", "CREATE VECTOR INDEX stops FOR (s:Stop) ON s.at")
    rule, edges = "MATCH {*} ON GRAPH * FOR (s:Stop)", "TRAVERSE ON GRAPH * RELATIONSHIPS *"
    low, high = (new_user(site, f"{rule} WHERE s.level <= {n}", edges) for n in (0, 1))
    questions = [
        "MATCH (:Stop {i: 0})-[:NEXT*0..]->(s) RETURN count(DISTINCT s)",
        "MATCH (:Stop)-[:NEXT]->()-[:NEXT]->() RETURN count(*) + 2",
        "CYPHER runtime=parallel MATCH (s:Stop) RETURN max(s.i) + 1",
        "MATCH (s) SEARCH s IN (VECTOR INDEX stops FOR [0, 1] LIMIT 600) RETURN count(s)",
        "CALL algo.pageRank({labels: ['Stop']}) YIELD node RETURN count(node)",
    ]
    for shown in (600, 10):
        site.ask("ada", "MATCH (s:Stop) WHERE s.i >= $shown SET s.level = 1", shown=shown)
        for question in questions * 3:
            counts = [site.ask(user, question)[0][0] for user in ("ada", high, low)]
            assert counts == [600, 600, shown], question


@pytest.mark.parametrize("by_trigger", [False, True])
def test_a_long_write_depends_on_the_tested_property(site, monkeypatch, by_trigger):
    rights = "ALL ON DATABASE shop", "TRIGGER ON DATABASE shop", "ALL ON GRAPH shop"
    user, count = new_user(site, *rights), "MATCH (s:Secret) WITH count(s) AS n CREATE ({n: n})"
    if by_trigger:
        site.ask(user, f"CREATE TRIGGER tally ON () CREATE BEFORE COMMIT EXECUTE {count}", "shop")
    site.ask("ada", f"DENY TRAVERSE ON GRAPH shop FOR (:Secret {{sealed: true}}) TO {user}")
    execute, keys = LongWrites._execute, set()

    def watched(self, write, attempt):
        keys.update(write.read_set.keys)
        execute(self, write, attempt)

    monkeypatch.setattr(LongWrites, "expects_long", lambda *_: True)
    monkeypatch.setattr(LongWrites, "_execute", watched)
    site.ask(*(("ada", "CREATE ()") if by_trigger else (user, count)), "shop")
    assert "sealed" in keys


def test_an_own_branch_reveals_nothing(site):
    readable = "READ {text} ON GRAPH * FOR (:Doc {team: 'a'})"
    user = new_user(site, "MATCH {id, team} ON GRAPH *", "BRANCH ON DATABASE neo4j", readable)
    site.ask(user, "CREATE BRANCH trial FROM neo4j")
    assert site.code(user, "MATCH (d:Doc {id: 1}) SET d.team = 'a'", "neo4j@trial") == FORBIDDEN
    assert site.code(user, "MATCH (d:Doc {id: 1}) SET d.id = -1", "neo4j@trial") == ""


@pytest.mark.parametrize(
    ("pattern", "words"),
    [
        ("(n) WHERE n.a = 1 AND n.b = 2", "one property"),
        ("(n {a: 1, b: 2})", "one property"),
        ("(n) WHERE m.a = 1", "one property"),
        ("(n) WHERE n.a = n.b", "a literal"),
        ("(n) WHERE n.a IN [username()]", "alone"),
        ("(n) WHERE n.a = roles()", "take a list"),
        ("(n) WHERE n.a IN [1, null]", "IS NULL"),
        ("(n) WHERE n.a IN $long", "bytes at most"),
        ("(n:Doc)", "WHERE"),
    ],
)
def test_a_bad_rule_is_refused(site, pattern, words):
    with pytest.raises(Neo4jError, match=words):
        site.ask("ada", f"GRANT TRAVERSE ON GRAPH * FOR {pattern} TO sam", long=["x" * 20_000])


def test_a_backup_keeps_a_condition_where_an_older_release_cannot_skip_it():
    condition = PropertyCondition("owner", "=", USERNAME, False).encode()
    grant = RolePrivilege(PrivilegeAction.MATCH, element="NODE", condition=condition)
    saved = encode_access(Users([], {"staff": UserRole([grant])}))
    assert "roles" not in json.loads(saved)
    assert list(decode_access(saved).roles["staff"].privileges) == [grant]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("rule", "warnings"),
    [
        ("neo4j FOR (n:Doc) WHERE n.team <> 'a'", []),
        ("neo4j FOR ()-[n:SELF]-() WHERE n.team <> 'a'", []),
        ("neo4j FOR (n:Doc) WHERE n.taem <> 'a'", ["No node :`Doc` in the database 'neo4j'"]),
        ("* FOR ()-[n]-() WHERE n.taem = 'a'", ["No relationship has the property `taem`"]),
        ("shop, neo4j FOR (n:Secret) WHERE n.of = 'a'", ["in the database 'neo4j'"]),
    ],
)
def test_a_condition_on_a_property_that_the_label_lacks_gets_a_warning(site, rule, warnings):
    name = new_user(site)
    with site.driver("ada").session(database="system") as session:
        denied = session.run(f"DENY TRAVERSE ON GRAPH {rule} TO {name}").consume()
        revoked = session.run(f"REVOKE TRAVERSE ON GRAPH {rule} FROM {name}").consume()
    texts = [one.status_description for one in denied.gql_status_objects if one.is_notification]
    assert len(texts) == len(warnings) and all(map(str.__contains__, texts, warnings))
    assert not any(one.is_notification for one in revoked.gql_status_objects)
