"""What Cypher 25 adds, with the answers of Neo4j 2026.10, or of its manual for 2026.11."""

from typing import Any

import pytest

from rayft.graph.cypher.parser.clauses import columns
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

ANSWERS: list[tuple[str, list[dict[str, Any]]]] = [
    (
        "MATCH (n:A) RETURN n IS LABELED A|B AS x, n IS NOT LABELED A AS y",
        [{"x": True, "y": False}],
    ),
    ("MATCH (n:A) RETURN n IS NOT A AS x, n IS LABELED B AS y", [{"x": False, "y": False}]),
    ("MATCH ()-[r]->() RETURN r IS LABELED R AS x", [{"x": True}]),
    ("OPTIONAL MATCH (n:Missing) RETURN n IS NOT LABELED A AS x", [{"x": None}]),
    # Strings with expressions
    ("WITH 'Ada' AS n RETURN s\"Hello {n}, {1 + 1}!\" AS x", [{"x": "Hello Ada, 2!"}]),
    (
        "RETURN S'{\"a\" + 'b'} { {a: 1}.a } \\{it\\'s\\} {s\"{true}\"}' AS x",
        [{"x": "ab 1 {it's} true"}],
    ),
    ("RETURN s'' AS a, s\"{null}!\" AS b", [{"a": "", "b": None}]),
    ("MATCH (n:A) WHERE 'x:A' = s'x:{labels(n)[0]}' RETURN 1 AS x", [{"x": 1}]),
    # Maps
    ("RETURN {k: v IN {a: 1, b: 2} WHERE v > 1 | k + 'x': v * 10} AS x", [{"x": {"bx": 20}}]),
    (
        "RETURN {k IN ['a', 'b'] | k: {i IN [k] | i: k}} AS x",
        [{"x": {"a": {"a": "a"}, "b": {"b": "b"}}}],
    ),
    ("RETURN {k: v IN null | k: v} AS x, {k: 1 IN [1]} AS y", [{"x": None, "y": {"k": True}}]),
    ("RETURN {a: 1, b: 1} + {a: 2} AS x, {a: 1} + null AS y", [{"x": {"a": 2, "b": 1}, "y": None}]),
    # Functions
    (
        "RETURN coll.flatten([1, [2, [3]]]) AS x, coll.flatten([[[1]]], 2) AS y",
        [{"x": [1, 2, [3]], "y": [1]}],
    ),
    (
        "RETURN coll.sort([3, 'a', null, 1]) AS x, coll.max([1, null]) AS y, coll.min([2, 1]) AS z",
        [{"x": ["a", 1, 3, None], "y": None, "z": 1}],
    ),
    (
        "RETURN coll.indexOf([1, 2.0], 2) AS x, coll.insert([1], 1, null) AS y,"
        " coll.remove([1, 2], 0) AS z",
        [{"x": 1, "y": [1, None], "z": [2]}],
    ),
    (
        "RETURN string.join(['a', null, 'b'], '-') AS x, string.indexOf('hello', 'l') AS y,"
        " replace('aaa', 'a', 'b', 2) AS z",
        [{"x": "a-b", "y": 2, "z": "bba"}],
    ),
    (
        "MATCH p = (:A)-->() RETURN cardinality(p) AS x, path_length(p) AS y, ceiling(0.5) AS z",
        [{"x": 3, "y": 1, "z": 1.0}],
    ),
    (
        "UNWIND [1, 2, 4] AS n RETURN collect_list(n) AS x, percentile_disc(n, 0.5) AS y,"
        " stdev_pop(DISTINCT 1) AS z",
        [{"x": [1, 2, 4], "y": 2, "z": 0.0}],
    ),
    (
        "MATCH p = (:B)<--(a) RETURN toString([1, 'a', {k: null}, a]) AS x, toString(p) AS y",
        [{"x": "[1, a, {k: null}, (:A)]", "y": "(:B)<-[:R]-(:A)"}],
    ),
    # Other names of types, and of parts of dates
    ("RETURN 1 IS :: INT64 AS a, 1.0 IS :: FLOAT64 AS b", [{"a": True, "b": True}]),
    (
        "WITH date({year: 1984, quarter: 3, quarterDay: 45}) AS d"
        " RETURN toString(d) AS a, d.quarterDay AS b, date({date: d, weekDay: 1}).weekDay AS c",
        [{"a": "1984-08-14", "b": 45, "c": 1}],
    ),
    # Moments: 10:00 at +02:00 comes before 09:00 in UTC
    (
        "WITH datetime('2001-02-03T10:00+02:00') AS a, datetime('2001-02-03T08:00Z') AS b"
        " RETURN a IS BEFORE b + duration('PT1H') AS x, a IS NOT AFTER b AS y,"
        " a IS SAME INSTANT b AS z, a IS SAME REPRESENTATION b AS w,"
        " CASE a WHEN IS AFTER b THEN 1 WHEN IS NOT SAME INSTANT b THEN 2 ELSE 3 END AS v",
        [{"x": True, "y": True, "z": True, "w": False, "v": 3}],
    ),
    (
        "WITH time('10:00+02:00') AS a, date('2001-02-03') AS b, localtime('08:00') AS c"
        " RETURN a IS BEFORE time('09:00Z') AS x, b IS SAME REPRESENTATION b AS y,"
        " a IS AFTER c AS z, a IS SAME INSTANT c AS w, 1 IS NOT BEFORE 2 AS v,"
        " 1 IS NOT SAME INSTANT 1 AS u, b IS SAME INSTANT null AS t",
        [{"x": True, "y": True, "z": None, "w": False, "v": None, "u": True, "t": None}],
    ),
    ("MATCH (n) WHERE n IS Before OR n IS Same RETURN count(*) AS x", [{"x": 0}]),
    # Conditional queries
    ("WHEN false THEN RETURN 1 AS x WHEN null THEN RETURN 3 AS x ELSE RETURN 2 AS x", [{"x": 2}]),
    ("WHEN true THEN { RETURN 2 AS b, 1 AS a } ELSE { RETURN 3 AS b, 4 AS a }", [{"b": 2, "a": 1}]),
    (
        "UNWIND [1, 2, 3] AS a CALL (a) { WHEN a = 1 THEN RETURN 'one' AS b"
        " WHEN a = 2 THEN RETURN 'two' AS b } RETURN a, b",
        [{"a": 1, "b": "one"}, {"a": 2, "b": "two"}],
    ),
    ("WHEN true THEN UNWIND [1, 2] AS b RETURN * ELSE RETURN 3 AS b", [{"b": 1}, {"b": 2}]),
    (
        "UNWIND [1, 2] AS a CALL (a) { WHEN a = 1 THEN WITH 3 AS b RETURN * ELSE RETURN 4 AS b }"
        " RETURN a, b",
        [{"a": 1, "b": 3}, {"a": 2, "b": 4}],
    ),
    (
        "UNWIND [1, 2] AS a CALL (a) { WHEN a > 1 THEN RETURN count(*) AS b } RETURN a, b",
        [{"a": 2, "b": 1}],
    ),
    (
        "UNWIND [1, 2] AS a RETURN a, COUNT { WHEN a > 1 THEN RETURN 1 AS x ELSE"
        " UNWIND [1, 2, 3] AS x RETURN x } AS b",
        [{"a": 1, "b": 3}, {"a": 2, "b": 1}],
    ),
    # Queries in sequence
    (
        "RETURN 2 AS b, 1 AS a NEXT RETURN * UNION RETURN a, 3 AS b",
        [{"a": 1, "b": 2}, {"a": 1, "b": 3}],
    ),
    (
        "RETURN 1 AS a NEXT WHEN a = 1 THEN RETURN *, 2 AS b ELSE RETURN 5 AS a, 6 AS b",
        [{"a": 1, "b": 2}],
    ),
    (
        "{ RETURN 1 AS a UNION RETURN 1 AS a } UNION ALL RETURN 1 AS a",
        [{"a": 1}, {"a": 1}],
    ),
    ("CREATE (:New {x: 1}) MATCH (n:New) RETURN PROPERTY_EXISTS(n, x) AS a", [{"a": True}]),
    (
        "UNWIND [1, 2] AS a RETURN a NEXT RETURN sum(a) AS b NEXT RETURN b * 2 AS c",
        [{"c": 6}],
    ),
    ("RETURN 1 AS a UNION RETURN 2 AS a NEXT RETURN a + 1 AS b", [{"b": 2}, {"b": 3}]),
    (
        "UNWIND [1, 2] AS a RETURN a NEXT RETURN a UNION ALL RETURN a + 10 AS a",
        [{"a": 1}, {"a": 2}, {"a": 11}, {"a": 12}],
    ),
    (
        "UNWIND [1, 2] AS a RETURN a NEXT WHEN a = 1 THEN RETURN 'one' AS b ELSE RETURN 'x' AS b",
        [{"b": "one"}, {"b": "x"}],
    ),
    (
        "RETURN allReduce(acc = 0, x IN [1, 2, 3] | acc + x, acc < 9) AS a,"
        " allReduce(acc = 0, x IN [1, 2, 3] | acc + x, acc < 3) AS b,"
        " allReduce(acc = 0, x IN [] | acc + x, acc < 0) AS c,"
        " allReduce(acc = 0, x IN null | acc + x, acc < 3) AS d,"
        " allReduce(acc = 0, x IN [1, null, 3] | acc + x, acc < 3) AS e,"
        " allReduce(acc = 10, x IN [-5] | acc + x, acc < 9) AS f",
        [{"a": True, "b": False, "c": True, "d": None, "e": None, "f": True}],
    ),
    # Grouping
    (
        "UNWIND [1, 1, 2] AS a RETURN a, count(*) AS c GROUP BY a",
        [{"a": 1, "c": 2}, {"a": 2, "c": 1}],
    ),
    ("UNWIND [1, 1, 2] AS a RETURN count(*) AS c GROUP BY a ORDER BY c DESC", [{"c": 2}, {"c": 1}]),
    ("UNWIND [1, 1, 2] AS a RETURN count(*) GROUP BY ()", [{"count(*)": 3}]),
    ("UNWIND [1, 1, 2] AS a RETURN a GROUP BY a", [{"a": 1}, {"a": 2}]),
    (
        "UNWIND [1, 1, 2] AS a RETURN a, count(*) AS b GROUP BY ALL",
        [{"a": 1, "b": 2}, {"a": 2, "b": 1}],
    ),
    (
        "UNWIND [{x: 2, y: 1}, {x: 1, y: 1}, {x: 1, y: 2}] AS a"
        " RETURN a.x + 1 AS b, sum(a.y) AS c GROUP BY a.x ORDER BY a.x, sum(a.y)",
        [{"b": 2, "c": 3}, {"b": 3, "c": 1}],
    ),
    (
        "UNWIND [{x: 2, y: 1}, {x: 1, y: 1}, {x: 1, y: 2}] AS a LET y = a.y"
        " WITH a.x AS b, count(*) AS c GROUP BY b, y ORDER BY y DESC, b LIMIT 2 WHERE y < 2"
        " RETURN b, c",
        [{"b": 1, "c": 1}],
    ),
    ("MATCH (a:A) RETURN COUNT { (a)-->() } AS b, count(*) AS c GROUP BY a", [{"b": 1, "c": 1}]),
    ("UNWIND [1, 2] AS a RETURN 5 AS b GROUP BY ()", [{"b": 5}]),
    ("UNWIND [1, 1] AS a WITH ALL a RETURN ALL a", [{"a": 1}, {"a": 1}]),
    # SHOW as a clause
    (
        "SHOW FUNCTIONS YIELD name AS a WHERE a = 'abs' MATCH (n:A) RETURN a, count(n) AS b",
        [{"a": "abs", "b": 1}],
    ),
    (
        "SHOW PROCEDURES YIELD name WHERE name = 'db.labels' RETURN name"
        " UNION SHOW FUNCTIONS YIELD name WHERE name = 'abs' RETURN name",
        [{"name": "db.labels"}, {"name": "abs"}],
    ),
    ("MATCH (n) SHOW INDEXES YIELD name RETURN count(*) AS a", [{"a": 0}]),
    ("RETURN vector([1], 1, FLOAT32 NOT NULL) = vector([1], 1, FLOAT32) AS a", [{"a": True}]),
    (
        "UNWIND [1] AS a WITH a AS b, count(*) + a AS c GROUP BY a RETURN b, c",
        [{"b": 1, "c": 2}],
    ),
]


@pytest.mark.parametrize(("text", "rows"), ANSWERS, ids=lambda value: str(value)[:60])
def test_answers(text: str, rows: list[dict[str, Any]]) -> None:
    result = Graph("CREATE (:A)-[:R]->(:B)").result(f"CYPHER 25 {text}")
    assert result.fields == tuple(rows[0])
    assert result.rows() == [tuple(row.values()) for row in rows]


# The graph of the manual's page on match modes.
_WALKS = (
    "CREATE (a:A {q: 1}), (b:B {q: 2}), (c:A {q: 3}), (d:A {q: 4}), (a)-[:R]->(b), (b)-[:R]->(c),"
    " (c)-[:R]->(b), (b)-[:R]->(d), (d)-[:R]->(a)"
)


@pytest.mark.parametrize(
    ("pattern", "paths"),
    [
        ("p = (:A)-[r]-(:B)-[r]-(:A)", ["121", "323", "323", "424"]),
        ("p = (:B)-->{5}()", ["232323", "232324", "232412", "241232", "241241"]),
        ("p = (:B {q: 2}) (()-->()-->()){2} ()", ["23232", "23241", "24123", "24124"]),
        ("p = (:B)-[*4]->({q: 2})", ["23232"]),
        ("p = SHORTEST 2 ({q: 1})-->{1,9}({q: 3})", ["123", "12323"]),
        ("p = SHORTEST 1 ({q: 1})-->{1,9}(c {q: 3}), q = ANY (c)-->{,5}(:B)", ["123"]),
    ],
)
def test_relationships_may_repeat(pattern: str, paths: list[str]) -> None:
    assert _paths(f"REPEATABLE ELEMENTS {pattern}") == sorted(paths)


@pytest.mark.parametrize("step", ["-->{1,5}", "--{1,4}", "<--{0,3}", "--{3,4}", "-->{4}", "--{2}"])
def test_where_repeating_walks_lead(step: str) -> None:
    """DISTINCT looks for nodes, and not for all the ways to them."""
    graph, match = Graph(_WALKS), f"MATCH REPEATABLE ELEMENTS (a {{q: 1}}){step}(b)"
    walks = graph.column(f"{match} RETURN b.q")
    assert sorted(graph.column(f"{match} RETURN DISTINCT b.q")) == sorted(set(walks))


def test_long_walks_lead_somewhere_at_once() -> None:
    match = "MATCH REPEATABLE ELEMENTS ({q: 1})--{70,90}(b)"
    assert Graph(_WALKS).value(f"{match} RETURN max(b.q)") == 4


@pytest.mark.parametrize(
    ("pattern", "paths"),
    [
        ("p = ACYCLIC ({q: 1})-->+()", ["12", "123", "124"]),
        ("p = ACYCLIC ()-->+({q: 1})", ["241", "3241", "41"]),
        ("p = ACYCLIC ({q: 1}) (()-->()-->())+ ()", ["123", "124"]),
        ("p = ACYCLIC ({q: 3})-->()-->()", ["324"]),
        ("p = ACYCLIC ({q: 1})-->()-->+()", ["123", "124"]),
        ("p = SHORTEST 5 ACYCLIC ({q: 3})-->+({q: 1})", ["3241"]),
        ("p = TRAIL ({q: 4})-->+({q: 2})", ["412", "41232"]),
        ("DIFFERENT RELATIONSHIPS p = WALK ({q: 4})-->+({q: 2})", ["412", "41232"]),
    ],
)
def test_path_modes(pattern: str, paths: list[str]) -> None:
    assert _paths(pattern) == paths


def _paths(pattern: str) -> list[str]:
    query = f"MATCH {pattern} RETURN reduce(t = '', n IN nodes(p) | t + n.q)"
    return sorted(Graph(_WALKS).column(query))


_TABLE = "UNWIND [1, 2, 2, 3] AS x RETURN x NEXT "


@pytest.mark.parametrize("chunk_rows", [1, 2048])
@pytest.mark.parametrize(
    ("text", "column"),
    [
        # Each part of a UNION gets the whole table.
        (_TABLE + "RETURN sum(x) AS s UNION ALL RETURN count(*) AS s", [8, 4]),
        (_TABLE + "RETURN x + 1 UNION RETURN x + 1", [2, 3, 4]),
        (_TABLE + "RETURN x ORDER BY -x LIMIT 1 UNION ALL RETURN DISTINCT x", [3, 1, 2, 3]),
        (_TABLE + "{ RETURN count(*) AS c UNION RETURN 5 AS c }", [4, 5]),
        (
            _TABLE + "{ RETURN 0 AS c UNION RETURN 0 AS c } UNION ALL RETURN 9 AS c",
            [0] * 4 + [9] * 4,
        ),
        (_TABLE + "WITH 5 AS x RETURN x UNION WITH 6 AS x RETURN x", [5, 6]),
        (_TABLE + "CREATE (:A) RETURN 0 AS c UNION MATCH (:A) RETURN count(*) AS c", [0, 16]),
        (_TABLE + "FILTER x > 9 RETURN x NEXT RETURN count(*) AS s UNION RETURN 5 AS s", [0]),
        ("RETURN null AS table NEXT RETURN table UNION RETURN count(*) AS table", [None, 1]),
        (
            "CREATE p = (a)-[r:R]->() RETURN p, a, r NEXT MATCH (a)-[r]->() RETURN length(p) AS v "
            "UNION ALL SET a.x = 7 RETURN a.x AS v",
            [1, 7],
        ),
        (
            "UNWIND [1, 2] AS o CALL (o) { UNWIND [1, 2] AS x RETURN x NEXT "
            "RETURN sum(x) + o AS s UNION RETURN o * 100 AS s } RETURN s",
            [4, 100, 5, 200],
        ),
        # So does a sequence in braces.
        (_TABLE + "{ RETURN sum(x) AS s NEXT RETURN s + 1 AS t }", [9]),
        (_TABLE + "CREATE () NEXT RETURN count(*)", [1]),
        ("UNWIND [] AS x FINISH NEXT RETURN count(*)", [1]),
        (
            "UNWIND [1, 2] AS x CALL (x) { CREATE () } IN TRANSACTIONS RETURN x NEXT RETURN sum(x)",
            [3],
        ),
        # A branch of WHEN gets one row at a time.
        (_TABLE + "WHEN x > 1 THEN RETURN sum(x) AS s ELSE RETURN 0 AS s", [0, 2, 2, 3]),
        ("WHEN true THEN UNWIND [1, 2] AS y RETURN -y AS y ORDER BY y * 2 LIMIT 1", [-2]),
        ("WHEN true THEN { WHEN false THEN RETURN 1 AS a ELSE RETURN 2 AS a }", [2]),
        ("WHEN true THEN RETURN COUNT { WHEN true THEN RETURN 1 AS a } AS c", [1]),
        ("RETURN COUNT { { RETURN 1 AS a UNION RETURN 1 AS a } UNION ALL RETURN 1 AS a }", [2]),
        ("RETURN COLLECT { { RETURN 1 AS a } }", [[1]]),
        # What a subquery imports is the same for all of its rows.
        (
            "UNWIND [1, 2] AS o CALL (o) { UNWIND [1, 2] AS x RETURN sum(x) + o AS s } RETURN s",
            [4, 5],
        ),
        ("UNWIND [1] AS o RETURN COLLECT { UNWIND [] AS x RETURN count(x) + o }", [[]]),
        ("UNWIND [1] AS o RETURN COLLECT { UNWIND [2, 3] AS x RETURN max(x) - o }", [[2]]),
        (
            "CREATE (o)-[:R]->() WITH o CALL (o) { WITH count(*) + COUNT { (o)--() } AS s "
            "RETURN s } RETURN s",
            [2],
        ),
    ],
)
def test_which_rows_a_part_of_a_query_gets(text, column, chunk_rows):
    assert Graph(chunk_rows=chunk_rows).column(text) == column


@pytest.mark.parametrize(
    "pattern", ["(a)-[r]-()-[r]-()", "(a)-[r]->(), ()-[r]->()", "(a)-[r*]-()-[r*]-()"]
)
def test_a_relationship_twice_finds_nothing_if_a_version_is_chosen(pattern):
    graph = Graph("CREATE (a)-[:R]->(b), (a)-[:R]->(a)")
    with pytest.raises(GraphError, match="same relationship variable"):
        graph.run(f"MATCH {pattern} RETURN a")
    for version in (5, 25):
        result = graph.result(f"CYPHER {version} MATCH {pattern} RETURN a")
        assert result.rows() == []
        assert "01N63" in [note.gql_status for note in result.notifications]


def test_each_query_of_a_sequence_is_looked_at_once(monkeypatch):
    seen = []
    declared = columns._declared_variables
    monkeypatch.setattr(columns, "_declared_variables", lambda c: seen.append(c) or declared(c))
    parse("UNWIND [1] AS x RETURN x AS y NEXT " * 100 + "RETURN y")
    assert len(seen) == 100


def test_no_branch_sees_what_another_one_did() -> None:
    graph = Graph("WHEN NOT EXISTS { (:X) } THEN CREATE (:X) ELSE CREATE (:Y)")
    assert graph.column("MATCH (n) RETURN labels(n)") == [["X"]]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("CYPHER 25 MATCH (n)-[r]->() SET n = r", "expected Map but was Relationship"),
        ("CYPHER 25 MATCH (n)-[r]->() SET r += n", "expected Map but was Node"),
        ('RETURN s"a {1"', "not closed"),
        ('RETURN s"a } b"', "for a literal brace"),
        ('RETURN s"{}"', "expected an expression"),
        ("RETURN toString([1])", "but was List"),
        ("WHEN true THEN RETURN 1 AS x ELSE RETURN 2 AS y", "same return column names"),
        ("WHEN 1 THEN RETURN 1 AS x", "Boolean"),
        ("WHEN true THEN RETURN * ELSE RETURN 1 AS a", "no variables in scope"),
        ("CYPHER 5 CREATE (:X) MATCH (x:X) RETURN x", "WITH is required between CREATE and MATCH"),
        ("RETURN 1 AS a NEXT RETURN b", "`b` not defined"),
        ("SHOW INDEXES WITH * RETURN 1", "needs YIELD with names of columns, as in SHOW INDEXES"),
        ("SHOW INDEXES YIELD * MATCH (n) RETURN n", r"and not YIELD \*"),
        ("MATCH (n) SHOW USERS YIELD user RETURN n", "SHOW USERS cannot be combined"),
        ("RETURN 1 NEXT RETURN 2 AS b", "in RETURN before NEXT must be aliased"),
        ("MATCH (n) NEXT RETURN 1", "before NEXT must end with RETURN"),
        ("CREATE () NEXT RETURN *", "no variables in scope"),
        ("RETURN 1 AS x NEXT { RETURN x + 1 AS y NEXT RETURN x, y }", "`x` not defined"),
        ("WITH 1 AS o CALL (o) { RETURN 2 AS o NEXT RETURN o AS p } RETURN p", "shadowing"),
        ("WITH 1 AS o CALL { WITH o RETURN count(*) + o AS s } RETURN s", "implicit grouping"),
        ("UNWIND [{x: 1}] AS a RETURN a.x, a.y, count(*) GROUP BY a.x", "GROUP BY must name"),
        ("UNWIND [{x: 1}] AS a RETURN a.x AS a, count(*) GROUP BY a.x", "cannot compute with `a`"),
        ("UNWIND [1] AS a RETURN a, count(*) AS c GROUP BY a, c", "by an aggregating function"),
        ("UNWIND [1] AS a RETURN count(*) AS c GROUP BY a + 1 ORDER BY a", "`a` not defined"),
    ],
)
def test_refused(text: str, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        Graph().engine.prepare(text)
