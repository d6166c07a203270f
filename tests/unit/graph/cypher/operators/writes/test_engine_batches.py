"""A batch of rows leaves the same graph as the same rows sent one by one, in few steps."""

from functools import cache
from random import Random

import pytest

from rayft.graph.cypher.codegen import NEVER, Policy
from rayft.graph.engine import Engine
from rayft.graph.storage.digest import digest
from rayft.graph.storage.write_set import Counters
from tests.unit.graph.engine_support import Graph, plain

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

# No whole statement is generated, so that the operators run, and hand on pieces of their rows.
_PIECES = Policy(runs_before=None, overrun=0, adaptive=False)
_SCHEMA = (
    "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE",
    "CREATE INDEX FOR (n:N) ON (n.size)",
    "UNWIND range(0, 5) AS i CREATE (:N {id: i, size: 1})-[:OF]->(:Group {id: i})",
)
_LAST = (
    "MERGE (v:N {id: x.a}) CREATE (e:Click {i: x.i}) WITH v, e, x "
    "OPTIONAL MATCH (v)-[l:LAST]->(old) DELETE l CREATE (v)-[:LAST {i: x.i}]->(e) "
)
# Statements that mean the same for a batch and for its single rows.
_JOBS = {
    "maps": "MERGE (n:N {id: x.a}) ON CREATE SET n.first = x.i SET n += x.fields, n.seen = x.i",
    "replaced": "MERGE (n:N {id: x.a}) SET n = x.fields, n.id = x.a",
    "links": "MERGE (a:N {id: x.a}) MERGE (b:N {id: x.b}) MERGE (a)-[l:R]->(b) SET l += x.fields",
    "counters": "MERGE (a:N {id: x.a}) ON CREATE SET a.n = 1 ON MATCH SET a.n = a.n + 1",
    "defaults": "MERGE (n:N {id: x.a}) SET n.name = 'none', n += x.fields, n['k' + x.b % 2] = x.i",
    "removals": "MERGE (n:N {id: x.a}) SET n.size = x.fields.size",
    "replaced links": "MATCH (:N {id: x.a})-[l]->() SET l = x.fields",
    "two labels": "MERGE (n:N:M {id: x.a + 6}) MERGE (o:N {size: x.b + 2.0}) "
    "MERGE (n)-[:R {k: [1, 1.0, 'a', true][x.i % 4]}]-(o)",
    "transfers": "MERGE (a:N {id: x.a}) MERGE (b:N {id: x.b}) "
    "SET a.n = coalesce(a.n, 0) - x.i, b.n = coalesce(b.n, 0) + a.n % 7",
    "appends": "MERGE (n:N {id: x.a % 3}) SET n.all = coalesce(n.all, []) + x.i",
    "optional keys": "CALL (x) { OPTIONAL MATCH (o:Doc {i: x.i - 3}) CREATE (d:Doc {i: x.i}) "
    "SET d += x.fields WITH * WHERE o IS NOT NULL CREATE (o)-[l:R]->(d) SET l = x.fields }",
    "no index": "CALL (x) { MERGE (g:Group {id: x.a * [1, 1.0][x.i % 2]}) SET g.id = x.b "
    "WITH g WHERE x.i % 3 = 0 REMOVE g:Group SET g:Former WITH count(*) AS n "
    "MATCH (f:Former {id: x.a}) SET f:Group WITH f WHERE x.i % 2 = 0 DETACH DELETE f }",
    "new keys": "CALL (x) { MERGE (n:N {id: x.a}) WITH n WHERE NOT EXISTS { (:N {id: x.b}) } "
    "SET n.id = x.b WITH n WHERE x.i % 2 = 0 REMOVE n:N }",
    "dynamic types": "CALL (x) { MERGE (a:N {id: x.a % 3}) MERGE (b:N {id: x.b % 3}) "
    "MERGE (a)-[l:$('T' + x.i % 2)]->(b) WITH l WHERE x.i % 5 = 0 DELETE l }",
    **{
        f"branches to R and {other}": "MERGE (n:N {id: x.a % 3}) WITH n, x CALL (n, x) { "
        "MATCH (g:Group {id: x.b % 2}) MERGE (n)-[l:R]->(g) SET l.i = x.i UNION "
        f"MATCH (g:Group {{id: x.i % 2}}) MERGE (n)-[l:{other}]->(g) SET l.i = -x.i }}"
        for other in "RS"
    },
    "newer wins": "CALL (x) { MERGE (n:N {id: x.a}) "
    "WITH n WHERE coalesce(n.version, -1) < x.i - x.b SET n += x.fields, n.version = x.i - x.b }",
    "newer is found": "CALL (x) { MATCH (n:N {id: x.a % 6}) WHERE coalesce(n.size, 0) <= x.b "
    "SET n += x.fields SET n.size = n.size + x.b }",
    "map with the key": "CALL (x) { MERGE (g:Group {k: x.a}) WITH g WHERE coalesce(g.i, 0) < x.i "
    "SET g += {k: x.b, i: x.i} }",
    "map that may fail": "CALL (x) { MERGE (n:N {id: x.a}) WITH n WHERE x.b > coalesce(n.b, 0) "
    "SET n += {b: 12 / x.b} }",
    "timeline": f"CALL (x) {{ {_LAST} WITH e, old WHERE old IS NOT NULL "
    "CREATE (old)-[:THEN]->(e) }",
    "returns deleted": f"CALL (x) {{ {_LAST} RETURN l }} RETURN x.i, type(l), startNode(l).id",
    "changes": "CALL (x) { MERGE (n:N {id: x.a}) SET n += x.fields "
    "FOREACH (_ IN CASE WHEN x.i % 4 = 0 THEN [1] END | DETACH DELETE n) }",
    "moves": "CALL (x) { MERGE (n:N {id: x.a}) WITH n, x OPTIONAL MATCH (n)-[o:OF]->() DELETE o "
    "MERGE (g:Group {id: x.b % 6}) MERGE (n)-[:OF]->(g) }",
    "replaces nodes": "CALL (x) { OPTIONAL MATCH (n:N {id: x.a}) DETACH DELETE n "
    "CREATE (m:N {id: x.a}) SET m += x.fields MERGE (b:N {id: x.b}) CREATE (m)-[:R]->(b) }",
    "labels": "CALL (x) { OPTIONAL MATCH (c:Current) REMOVE c:Current SET c:Old "
    "MERGE (n:N {id: x.a}) SET n:Current REMOVE n:Old }",
    "bound nodes": "MATCH (g:Group {id: x.b % 6}) CALL (g, x) { OPTIONAL MATCH (g)-->(s:State) "
    "DETACH DELETE s CREATE (g)-[:HAS]->(:State {i: x.i}) }",
}


@cache
def _engine(in_pieces):
    engine = Engine()
    engine.code_generation = _PIECES if in_pieces else NEVER
    return engine


def _rows(seed, count):
    rng = Random(seed)
    values = {"size": [1, 1.0, 2, None], "name": ["a", "b", "é"], "tags": [[], ["a"], [1, 2.5]]}
    return [
        {
            "i": i,
            "a": rng.randrange(12),
            "b": rng.randrange(12),
            "fields": {key: rng.choice(some) for key, some in values.items() if rng.random() < 0.7},
        }
        for i in range(count)
    ]


def _sent(job, rows, size, in_pieces):
    graph, counters, answers = Graph(*_SCHEMA), Counters(), []
    graph.engine = _engine(in_pieces)
    for start in range(0, len(rows), size):
        result = graph.result(
            f"UNWIND $rows AS x {_JOBS[job]}", {"rows": rows[start : start + size]}
        )
        counters.add(result.counters)
        answers += result.rows()
    return graph, counters, answers


def _contents(graph):
    rows = graph.run(
        "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN coll.sort(labels(a)), type(r), "
        "[x IN [a, r, b] | apoc.map.sortedProperties(x)]"
    )
    indexed = graph.column("MATCH (n:N) WHERE n.size = 1 RETURN n.id ORDER BY n.id")
    return sorted(map(repr, plain(rows))), indexed


@pytest.mark.sampled(2)
@pytest.mark.parametrize("job", _JOBS)
def test_a_batch_writes_what_its_rows_write_one_by_one(job):
    rows = _rows(1, 30)
    expected, counters, answers = _sent(job, rows, 1, in_pieces=False)
    for size in (13, len(rows) // 2):
        graph, counted, answered = _sent(job, rows, size, in_pieces=True)
        assert _contents(graph) == _contents(expected)
        assert answered == answers
        assert counted == counters
        assert digest(graph.replayed()) == graph.digest()


@pytest.mark.parametrize("job", _JOBS)
@pytest.mark.not_randomized
def test_rows_that_depend_on_each_other_are_logged_in_few_steps(job):
    graph, _, _ = _sent(job, _rows(3, 400), 200, in_pieces=True)
    assert len(graph.log[-1].steps) < 30


@pytest.mark.not_randomized
def test_dependent_rows_do_not_each_scan_a_label_without_an_index():
    graph = Graph("UNWIND range(1, 5000) AS i CREATE (:N {id: i, version: -1})")
    graph.engine = _engine(True)
    rows = [row | {"fields": {}} for row in _rows(4, 200)]
    graph.run(f"UNWIND $rows AS x {_JOBS['newer wins']}", rows=rows)
    assert len(graph.log[-1].steps) < 20 < 100 < graph.value("MATCH (n) RETURN max(n.version)")


@pytest.mark.parametrize("item", ["n.mail = x.mail", "n += x"])
def test_a_row_gets_the_unique_value_that_an_earlier_row_gave_up(item):
    graph = Graph(*_SCHEMA, "CREATE CONSTRAINT FOR (n:N) REQUIRE n.mail IS UNIQUE")
    graph.engine = _engine(True)
    graph.run(
        "UNWIND $rows AS x CALL (x) { MERGE (n:N {id: x.id}) "
        f"WITH n WHERE n.mail IS NULL OR n.mail < x.mail SET {item} }}",
        rows=[{"id": i, "mail": mail} for i in range(150) for mail in (-1, i)],
    )
    assert graph.value("MATCH (n:N) WHERE n.mail = n.id RETURN count(*)") == 150


def test_unique_values_of_repeated_nodes_shift_together():
    graph = Graph(*_SCHEMA, "UNWIND range(6, 19) AS i CREATE (:N {id: i})")
    graph.engine = _engine(True)
    graph.run("MATCH (n:N) UNWIND [1, 1] AS step SET n.id = n.id + step")
    assert graph.column("MATCH (n:N) RETURN n.id ORDER BY n.id") == [*range(2, 22)]


def test_a_later_piece_notices_an_entity_that_an_earlier_one_deleted():
    graph = Graph(*_SCHEMA, chunk_rows=8)
    graph.engine = _engine(True)
    error = graph.error(
        "MATCH (n:N {id: 0}) UNWIND range(1, 16) AS i CALL (n, i) { CREATE (:Copy {size: n.size}) "
        "WITH n WHERE i = 8 DETACH DELETE n }"
    )
    assert error.code == "Neo.ClientError.Statement.EntityNotFound"


_UPSERT = "UNWIND $rows AS x MERGE (n:N {id: x.id}) SET n += x.fields"
_RECORD = {"size": 1, "zero": 0.0, "on": True, "name": "a", "list": [1], "vector": [0.5] * 8}


def _resent(changed):
    """Send 64 records twice. ``changed`` has the fields that then differ in the second record."""
    graph = Graph(*_SCHEMA)
    rows = [{"id": i, "fields": _RECORD} for i in range(10, 74)]
    graph.run(_UPSERT, rows=rows)
    rows[1:2] = [{"id": 11, "fields": _RECORD | fields} for fields in changed]
    result = graph.result(_UPSERT, {"rows": rows})
    assert digest(graph.replayed()) == graph.digest()
    return graph, result.counters


@pytest.mark.not_randomized
def test_unchanged_values_are_counted_and_conflict_but_are_not_logged():
    graph, counters = _resent([{}])
    assert counters.properties_set == 64 * len(_RECORD)
    assert graph.log[-1].rows == len(graph.log[-1].footprint().nodes) == 64


@pytest.mark.parametrize(
    "changed",
    [
        [{"size": 1.0, "zero": -0.0, "on": 1, "name": "b", "list": [1.0], "vector": [0.25] * 8}],
        [{"size": True, "zero": 0, "list": [True], "vector": [0.5] * 9}],
        [{"size": 2, "name": "b"}, {}],
        [{}, {"size": 2, "name": "b"}],
    ],
)
def test_a_value_that_is_only_equal_or_comes_later_is_written(changed):
    graph, counters = _resent(changed)
    stored = graph.value("MATCH (n:N {id: 11}) RETURN properties(n)")
    assert repr(stored) == repr({"id": 11} | _RECORD | changed[-1])
    assert counters.properties_set == (63 + len(changed)) * len(_RECORD)


@pytest.mark.parametrize("zone", ["Z", "+05:30", "-08:00", "[UTC]", "[Europe/Berlin]"])
def test_date_times_of_a_batch_are_found_in_an_index_one_by_one(zone):
    texts = [f"{1900 + i}-10-27T02:30:{i % 60:02}.{i:09}{zone}" for i in range(200)]
    graph = Graph("CREATE INDEX FOR (n:N) ON (n.at)")
    graph.run("UNWIND $texts AS text CREATE (:N {at: datetime(text), text: text})", texts=texts)
    graph.root = graph.replayed()
    for text in texts[::25]:
        assert graph.column("MATCH (n:N {at: datetime($t)}) RETURN n.text", t=text) == [text]


def test_a_map_must_be_storable_even_if_a_later_row_replaces_it():
    graph = Graph("CREATE (:N {old: 1})", chunk_rows=2)
    rows = [{"nested": {"a": 1}}, {"a": 1}, {"a": 2, "b": None}]
    for options in ("", "CYPHER optimizer=off "):
        text = f"{options}MATCH (n) UNWIND $rows AS x SET n = x"
        assert graph.error(text, rows=rows).code == "Neo.ClientError.Statement.TypeError"
        graph.run(text, rows=rows[1:])
        assert graph.value("MATCH (n) RETURN properties(n)") == {"a": 2}
    text = "MATCH (n) UNWIND $rows AS x SET n = {a: n.a + 1, b: x.nested}"
    assert graph.error(text, rows=rows).code == "Neo.ClientError.Statement.TypeError"
