"""A question has the same answer and about the same work, however it is written."""

from functools import cache
from math import inf
from random import Random

import pytest

from tests.queries.growth.work import Database

pytestmark = pytest.mark.extended(needs="large data")

_PEOPLE = 600
# A spelling may take this many times the work of another, and one more pass over the people.
_FACTOR, _SLACK = 3, 4 * _PEOPLE


@cache
def _database() -> Database:
    database, random = Database(), Random(0)
    known = [[a, (a + random.randrange(1, _PEOPLE)) % _PEOPLE] for a in [*range(_PEOPLE)] * 6]
    for text in (
        "CREATE CONSTRAINT FOR (p:P) REQUIRE p.id IS UNIQUE",
        "UNWIND range(0, 4) AS c CREATE (city:C {id: c}) FOREACH (i IN range(c, $n - 1, 5) |"
        " CREATE (:P {id: i, age: i % 61, name: 'p' + i})-[:IN]->(city))",
        "UNWIND $known AS k MATCH (a:P {id: k[0]}), (b:P {id: k[1]})"
        " CREATE (a)-[:K {at: (k[0] * 7919 + k[1] * 104729) % 1000}]->(b)",
    ):
        database.load(text, {"n": _PEOPLE, "known": known})
    return database


def _check(plain: str, other: str) -> None:
    work, rows = _database().measure(plain, {}, inf)
    other_work, other_rows = _database().measure(other, {}, inf)
    assert sorted(other_rows) == sorted(rows), other
    assert other_work <= _FACTOR * work + _SLACK, f"{plain}\n{other}"


# Ways to go on from the node a to the node b, given the variables so far.
_STEPS = (
    "MATCH ({a}){step}({b}:P) WHERE {test}",
    "WITH {all} MATCH ({a}){step}({b}:P) WITH * WHERE {test}",
    "WITH *, {a} AS {b}_from, {a}.name AS {b}_unread MATCH ({b}_from){step}({b}:P) WHERE {test}",
    "MATCH ({a}){step}{{1}}({b}:P WHERE {test})",
    "MATCH ({b}_same){step}({b}:P) WHERE id({b}_same) = id({a}) AND {test}",
    "OPTIONAL MATCH ({a}){step}({b}:P) WITH {all}, {b} WHERE {test}",
    "CALL ({a}) {{ MATCH ({a}){step}(x:P) RETURN x AS {b} }} WITH * WHERE {test}",
    "CALL {{ WITH {a} MATCH ({a}){step}({b}:P) WHERE {test} RETURN {b} }}",
    "UNWIND [({a}){step}(x:P) | x] AS {b} WITH * WHERE {test}",
)
_ENDS = (
    (
        "RETURN count(@)",
        "RETURN size(collect(@))",
        "WITH @ ORDER BY @.name RETURN count(*)",
        "WITH n0, collect(@) AS l UNWIND l AS m RETURN count(m)",
    ),
    (
        "WITH n0, count(@) AS n RETURN n0.id, n",
        "WITH n0, collect(@) AS l, collect(@.name) AS unread RETURN n0.id, size(l)",
    ),
    ("RETURN n0.age, sum(@.age)", "WITH n0.age AS x, @.age AS y, @ {.*} AS z RETURN x, sum(y)"),
)


@pytest.mark.parametrize("seed", range(12))
def test_a_random_question_in_random_words(seed: int) -> None:
    random = Random(seed)
    plain, other, names = ["MATCH (n0:P)"], ["MATCH (n0:P)"], ["n0"]
    for b in ("n1", "n2", "n3")[: random.randint(2, 3)]:
        words = {
            "all": ", ".join(names),
            "a": random.choice(names[-2:]),
            "b": b,
            "step": random.choice(("-[:K]->", "<-[:K]-")),
            "test": b + random.choice((".id = 7", ".name = 'p9'", *[".age > 9", ":P"] * 2)),
        }
        plain.append(_STEPS[0].format(**words))
        other.append(random.choice(_STEPS).format(**words))
        names.append(b)
    ends = [end.replace("@", names[-1]) for end in random.choice(_ENDS)]
    _check(" ".join([*plain, ends[0]]), " ".join([*other, random.choice(ends)]))


_LIVES = "MATCH (p:P)-[:IN]->(c)"


@pytest.mark.parametrize(
    "branch",
    [
        "CALL (c) { MATCH (c)<--(o) RETURN o.id AS x ORDER BY o.name LIMIT 1 }",
        "OPTIONAL MATCH (c)<-[:IN]-(o) WHERE o.id % 200 = 1 WITH *, o.id AS x",
        "MATCH (c)<-[:IN]-(o) WHERE o.id % 200 = 1 WITH *, o.id AS x",
        "MATCH (c)<-[*1..2]-(o) WHERE o.id % 600 = 1 WITH *, o.id AS x",
        "WITH *, [(c)<--(o) WHERE o.id < 5 | o.id][0] AS x",
    ],
)
def test_a_hub_is_expanded_once(branch: str) -> None:
    end = "RETURN p.id, sum(x * p.age)"
    each = f"{_LIVES} WITH DISTINCT p, c {branch} {end}"
    _check(f"MATCH (c:C) {branch} WITH * SKIP 0 {_LIVES} {end}", each)


_RISING = "(:P {id: 3})-[q:K]->()-[r:K]->()-[s:K]->()-[t:K]->()-[u:K]->()"
_FRIENDS = "OPTIONAL MATCH (p)-[:K]->()-[:K]->(f) WITH p, count(DISTINCT f.age) AS n"


@pytest.mark.parametrize(
    ("plain", "other"),
    [
        (
            f"{_LIVES}, (o:P {{age: p.age}}) WITH * SKIP 0 MATCH (o)-->(c) RETURN p.id, o.id",
            f"{_LIVES} MATCH (c)<-[:IN]-(o) WHERE o.age = p.age RETURN p.id, o.id",
        ),
        (
            "MATCH (o:P) WITH o.age AS a, max(o.id) AS n MATCH (p:P {age: a}) RETURN p.id, n",
            "MATCH (p:P) CALL (p) { MATCH (o:P {age: p.age}) RETURN max(o.id) AS n }"
            " RETURN p.id, n",
        ),
        (
            f"MATCH (p:P) WITH p ORDER BY p.name LIMIT 3 {_FRIENDS} RETURN p.name, n",
            f"MATCH (p:P) {_FRIENDS} RETURN p.name, n ORDER BY p.name LIMIT 3",
        ),
        (
            "MATCH (:P {id: 7})-[:K]-(b) RETURN b.id",
            "CALL () { MATCH (a:P)-[:K]->(b) RETURN a, b UNION ALL MATCH (a:P)<-[:K]-(b)"
            " RETURN a, b } WITH * WHERE a.id = 7 RETURN b.id",
        ),
        (
            "MATCH (:C)<-[:IN]-(a)-[:K]->(b)-[:K]->(:P {id: 7}) RETURN a.id, b.id",
            "MATCH (:C)<-[:IN]-(a)-[:K]->(b)-[:K]->(:P {name: 'p7'}) RETURN a.id, b.id",
        ),
        (
            "MATCH ()-[:K {at: 7}]->(b) WITH b SKIP 0 MATCH (b)-[:K]->()-[:K]->(a)-[:IN]->(:C)"
            " RETURN a.id * b.id",
            "MATCH (:C)<-[:IN]-(a)<-[:K]-()<-[:K]-(b)<-[:K {at: 7}]-() RETURN a.id * b.id",
        ),
        (
            "MATCH (c:C)<--(o) WITH c, count(DISTINCT o.age) AS n MATCH (c)<--(p) RETURN p.id, n",
            f"{_LIVES} OPTIONAL MATCH (c)<-[:IN]-(o) WITH p, c, count(DISTINCT o.age) AS n"
            " RETURN p.id, n",
        ),
        (
            "MATCH (c:C)<--(o) WITH c, avg(o.age) AS n MATCH (c)<--(p) RETURN p.id, n",
            f"{_LIVES} OPTIONAL MATCH (c)<-[:IN]-(o) RETURN p.id, avg(o.age)",
        ),
        (
            "MATCH (a:P)-[:K*3]->(b) RETURN sum(b.age)",
            "MATCH (a:P)-[:K*3]->(b) WITH a, collect(b) AS l UNWIND l AS c RETURN sum(c.age)",
        ),
        (
            "MATCH (a:P)-[:K]->() MATCH (a)-[:K]->()-[:IN]->(b) RETURN max(b.id)",
            "MATCH (a:P)-[:K]->() MATCH (a)-[:K]->()-[:IN]->(b) WITH a, collect(b) AS b"
            " UNWIND b AS c RETURN max(c.id)",
        ),
        (
            "MATCH (a:P)-[:K*3]->(c) WITH a, count(c) AS n RETURN max(n)",
            "MATCH (a:P)-[:K*3]->(c) WITH a, collect(c) AS c RETURN max(size(c))",
        ),
        (
            "RETURN COUNT { (:P)-[:K*2]->() } + COUNT { (:P)-[:K*3]->() }",
            "MATCH (:P)-[:K*2..3]->(b) RETURN count(b)",
        ),
        *(
            ("RETURN COUNT { (:P)-[:K*2]->() } + COUNT { (:P)-[:K*3]->() }", other)
            for other in (
                "MATCH p = (:P)-[r:K]->{2,3}() RETURN count(*)",
                "MATCH (:P) ((x)-[r:K]->(y)){2,3} () RETURN count(*)",
                "MATCH (a:P) RETURN sum(COUNT { (a)-[r:K*2..3]->() })",
                "MATCH (a:P) OPTIONAL MATCH (a)-[:K*2..3]->(b) RETURN count(b)",
                "MATCH (a:P) CALL (a) { MATCH (a)-[:K*2..3]->(b)"
                " RETURN count(*) AS n, collect(b.age) AS unread } RETURN sum(n)",
            )
        ),
        *(
            (
                f"MATCH {_RISING} WHERE q.at < r.at < s.at < t.at < u.at RETURN count(*)",
                f"MATCH p = {path} RETURN count(*)",
            )
            for path in (
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE all(i IN range(0, size(s) - 2) WHERE s[i].at < s[i + 1].at)",
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE all(i IN range(0, size(s) - 2) WHERE s[1 + i].at > s[i].at)",
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE NOT any(i IN range(0, size(s) - 2) WHERE s[i].at >= s[i + 1].at)",
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE all(i IN range(0, 3, 1) WHERE s[i].at < s[i + 1].at)",
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE any(i IN range(0, size(s) - 1 - 1) WHERE s[i].at >= s[i + 1].at) = false",
                "(:P {id: 3})-[s:K*5]->()"
                " WHERE size([i IN range(0, size(s) - 2) WHERE s[i].at >= s[i + 1].at]) < 1",
                "()<-[:K*5]-(:P {id: 3}) WITH p, [r IN relationships(p) | r.at] AS t"
                " WHERE none(i IN range(1, length(p) - 1) WHERE t[i - 1] <= t[i])",
            )
        ),
    ],
)
def test_a_question_in_other_words(plain: str, other: str) -> None:
    _check(plain, other)


@pytest.mark.parametrize(
    ("plain", "other"),
    [
        ("count(c) AS n", "collect(c) AS l WHERE l <> [] WITH size([x IN l | x.id]) AS n"),
        ("count(c) AS n", "collect({friend: c}) AS l WITH size(l) AS n"),
        ("c.age AS n", "a.age AS age, collect(c.age) AS l WITH l AS ages UNWIND ages AS n"),
        ("c.age AS n WHERE n < 9", "collect(c) AS l UNWIND [x IN l WHERE x.age < 9 | x.age] AS n"),
    ],
)
def test_a_list_is_not_made_to_be_counted_or_unwound(plain: str, other: str) -> None:
    text = "MATCH (a:P)-[:K*3]->(c) WITH a, {} RETURN max(n)"
    _check(text.format(plain), text.format(other))


_THREE = "(a:P)-[q:K]->(b)-[r:K]->(c)-[s:K]->(d)"
_REPEATED = "(a:P)-[:K*3]->(d)", "(a:P)-[:K]->{3}(d)"
_EARLY = "q.at < 50 AND r.at < 50 AND s.at < 50"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("plain", "test", "paths"),
    [
        (_EARLY, "all(x IN relationships(p) WHERE x.at < 50)", (*_REPEATED, _THREE)),
        (_EARLY, "all(x IN relationships(p) WHERE 2 * x.at < 100)", _REPEATED),
        (
            "a.age < 9 AND b.age < 9 AND c.age < 9 AND d.age < 9",
            "none(a IN nodes(p) WHERE a.age >= 9)",
            (*_REPEATED, _THREE),
        ),
        (
            "a.age % 9 = b.age % 9 AND b.age % 9 = c.age % 9 AND c.age % 9 = d.age % 9",
            "all(i IN range(1, length(p)) WHERE nodes(p)[i - 1].age % 9 = nodes(p)[i].age % 9)",
            _REPEATED,
        ),
    ],
)
def test_a_condition_prunes_a_path_of_fixed_length(plain, test, paths) -> None:
    for path in paths:
        end = "RETURN a.id, d.id"
        _check(f"MATCH {_THREE} WHERE {plain} {end}", f"MATCH p = {path} WHERE {test} {end}")


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "path", ["(a {id: 30})-[:K*0..4]-(b)", "(a)-->()-[:K*..4]->(b:P {id: 30})"]
)
@pytest.mark.parametrize("part", ["1..-1", "1..", "..-1", "2..", "1..-2"])
def test_a_condition_on_the_nodes_between_the_ends_prunes_a_path(path: str, part: str) -> None:
    test = f"WHERE none(n IN nodes(p)[{part}] WHERE n.age > 15) RETURN a.id, b.id"
    work, found = _database().measure(f"MATCH p = {path} {test}", {}, inf)
    whole, expected = _database().measure(f"MATCH p = {path} WITH * SKIP 0 WITH * {test}", {}, inf)
    assert sorted(found) == sorted(expected)
    assert "2" in part or _FACTOR * work < whole


@pytest.mark.parametrize("first", ["a", "b"])
@pytest.mark.parametrize(
    "path", ["(a:P)-[s:K*2..3]->(b:P)", "(a:P)<-[s:K*0..2]-()-[:K*..2]->(b:P)"]
)
def test_a_repeated_step_begins_at_the_end_that_gives_the_order(first: str, path: str) -> None:
    end = f"RETURN a.id, b.id, [r IN s | r.at] AS t ORDER BY {first}.id, a.id, b.id, t LIMIT 5"
    _check(f"MATCH {path} WHERE {first}.id < 40 {end}", f"MATCH {path} {end}")


def test_a_repeated_step_does_not_begin_among_nodes_that_it_may_never_reach() -> None:
    database = Database()
    for text in (
        "CREATE INDEX FOR (n:P) ON n.i",
        "UNWIND range(1, 300) AS i CREATE (:U)-[:T]->(:P {i: i})",
        "UNWIND range(1, 20) AS i CREATE (:P {i: -i})",
        "MATCH (a:P), (b:P) WHERE a.i < 0 AND b.i < 0 CREATE (a)-[:T]->(b)",
    ):
        database.load(text, {})
    text = "MATCH (:U)-[:T*..3]->(p:P) RETURN p.i ORDER BY p.i{} LIMIT 5"
    indexed, unindexed = (database.measure(text.format(t), {}, inf)[0] for t in ("", " + 0"))
    assert indexed <= _FACTOR * unindexed


@pytest.mark.sampled(1)
@pytest.mark.parametrize("listed", ["[r IN s | r.at]", "[n IN nodes(p) | n.age]"])
@pytest.mark.parametrize(
    "path", ["(a:P {id: 3})-[s:K*0..3]->(b)", "(a)-[s:K*..2]->()-->(b:P {id: 3})"]
)
def test_only_a_condition_on_all_pairs_prunes_a_path(listed: str, path: str) -> None:
    for places in ("0, size(@) - 2", "1, size(@) - 2", "0, size(@) - 3", "0, length(p) - 2"):
        for pair in ("@[i] < @[i + 1]", "@[i - 1] < @[i]", "@[i] < @[i + 1] + 9 * i"):
            test = f"all(i IN range({places}) WHERE {pair})".replace("@", listed)
            late, early = (
                f"MATCH p = {path} {w} WHERE {test} RETURN DISTINCT a.id, b.id"
                for w in ("WITH * SKIP 0", "")
            )
            found, expected = (_database().measure(text, {}, inf)[1] for text in (early, late))
            assert sorted(found) == sorted(expected), early


@pytest.mark.parametrize(
    "test",
    [
        "p.id IN [x IN l | x.id]",
        "any(x IN l WHERE x.id = p.id)",
        "NOT none(x IN l WHERE p.name = x.name)",
        "p.age < 2 * reduce(t = 0.0, x IN l | t + x.age) / size(l) + 1",
    ],
)
def test_a_list_that_rows_share_is_read_once(test: str) -> None:
    rows = "MATCH (x:P) WHERE x.age < 9 WITH collect(x) AS l MATCH (p:P)"
    _check(f"{rows} RETURN p.id, p IN l", f"{rows} RETURN p.id, {test}")


@pytest.mark.parametrize(
    ("text", "plain", "other"),
    [
        ("MATCH (p:P) WHERE @ RETURN p.id", "(p)-->()<--()", "NOT isEmpty([(p)-->()<--(o) | o])"),
        (
            "MATCH (p:P) WHERE @ RETURN p.id",
            "(p)-[*2]->(:P {id: 7})",
            "7 IN [(p)-[*2]->(o:P) | o.id]",
        ),
        ("MATCH p = (:P {id: 3})-[:K*..6]->(b) RETURN count(DISTINCT @)", "b", "last(nodes(p))"),
        ("MATCH p = (:P {id: 3})-[:K*..6]->(b) RETURN DISTINCT @.id", "b", "nodes(p)[-1]"),
        ("MATCH p = (b)-[:K*..6]->(:P {id: 3}) RETURN DISTINCT @.id", "b", "nodes(p)[0]"),
        (
            "MATCH (:P {id: 3})-[s:K*..6]->(b) WHERE @ RETURN DISTINCT b.id",
            "all(r IN s WHERE r.at >= 200)",
            "size([r IN s WHERE r.at < 200 OR r.missing = 1]) = 0",
        ),
    ],
)
def test_a_list_is_not_made_for_its_end_or_emptiness(text: str, plain: str, other: str) -> None:
    _check(text.replace("@", plain), text.replace("@", other))


@pytest.mark.parametrize(
    ("plain", "other"),
    [
        ("a:P AND r:K AND s:K", "'P' IN labels(a) AND type(r) = 'K' AND 'K' = type(s)"),
        (
            "r:K AND s:K|IN",
            "type(r) IN ['K', 'K', 'X'] AND (type(s) = 'K' OR type(s) IN ['IN', 'K'])",
        ),
        ("c:C|X", "'C' IN labels(c) OR 'X' IN labels(c)"),
        ("r:IN OR s:IN", "type(r) = 'IN' OR type(s) = 'IN'"),
        ("r:K AND r:IN", "type(r) = 'K' AND type(r) = 'IN'"),
    ],
)
def test_a_name_in_a_string_is_a_label_or_type(plain: str, other: str) -> None:
    text = "MATCH (a)-[r]->()-[s]->(c) WHERE {} RETURN count(*)"
    _check(text.format(plain), text.format(other))


@pytest.mark.parametrize("starts", ["a.id = 3", "a.id < 3"])
@pytest.mark.parametrize(
    "path",
    [
        "(a)-[:K*..4]->(b)",
        "(b)-[:K*0..4]->(a)",
        "(a)-[:K*2..4]-(b)",
        "(b)-[r:K WHERE r.at < 400]->+(a)",
        "(a)((x)-[:K]->(y) WHERE x.age < y.age + 9)+(b)",
    ],
)
def test_searches_for_a_path_share_a_common_end(starts: str, path: str) -> None:
    begin, end = f"MATCH (a:P) WHERE {starts}", "RETURN DISTINCT a.id, b.id"
    tested = f"MATCH (b:P) WITH a, b SKIP 0 WITH * WHERE EXISTS {{ {path} }}"
    _check(f"{begin} MATCH {path} {end}", f"{begin} {tested} {end}")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("step", ["-[:T{}]->", "<-[:T{}]-"])
@pytest.mark.parametrize("dead_ends", [0, 1])
def test_a_shared_search_stops_when_the_other_ends_lead_nowhere(step: str, dead_ends: int) -> None:
    one, many = step.format(""), step.format("*")

    def work(length: int) -> int:
        ladder, given = Database(), {"n": 400, "dead": dead_ends}
        for text in (
            "CREATE CONSTRAINT FOR (a:A) REQUIRE a.id IS UNIQUE",
            "UNWIND range(0, $n) AS i CREATE (:A {id: i})",
            f"MATCH (a:A), (b:A {{id: a.id + 1}}) CREATE (a){one}(b), (a){one}(b)",
            "UNWIND range(1, 50) AS i CREATE (b:B)"
            f" FOREACH (j IN range(1, $dead) | CREATE (){one}(b))",
        ):
            ladder.load(text, given)
        text = f"MATCH (a:A {{id: $start}}), (b:B) RETURN EXISTS {{ (a){many}(b) }}"
        return ladder.measure(text, {"start": 400 - length}, inf)[0]

    assert work(400) == work(40)
