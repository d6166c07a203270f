"""A write sees what it wrote for earlier rows, and rows keep the order of their list."""

from functools import cache

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

_WAYS = pytest.mark.parametrize("way", [NEVER, ALWAYS], ids=["operators", "generated"])


def _following(context, _):
    return context.root.label_count("Invoice") + 1


@cache
def _engine(way):
    functions = {
        "my.following": user_function(
            describe_function("my.following", (), 0, ""), 0, 0, _following
        ),
        "my.same": user_function(
            describe_function("my.same", ("x",), 0, ""), 1, 1, lambda _, x: x[0], reads_graph=False
        ),
    }
    engine = Engine(functions=functions)
    engine.code_generation = way
    return engine


def _graph(way, *script):
    graph = Graph(*script)
    graph.engine = _engine(way)
    return graph


_FUNCTIONS = [
    "my.following()",
    "[i IN [1] | my.following()][0]",
    "apoc.meta.nodes.count(['Invoice']) + 1",
    "apoc.cypher.runFirstColumnSingle('MATCH (i:Invoice) RETURN count(i) + 1', {})",
    "size(keys(apoc.map.fromNodes('Invoice', 'number'))) + 1",
]
_SUBQUERIES = [
    "COUNT { (:Invoice) } + 1",
    "size([(k:Invoice)-[*0]-() | k]) + 1",
    "size(COLLECT { MATCH (k:Invoice) RETURN k }) + 1",
]
_NUMBERING = [
    "CREATE (:Invoice {number: @})",
    "MERGE (:Invoice {number: @})",
    "MERGE (i:Draft {x: x}) ON CREATE SET i.number = @, i:Invoice",
    "MERGE (i:Draft {x: x}) SET i.number = @, i:Invoice",
    "MERGE (:Hub)-[:HAS]->(:Invoice {number: @})",
]
_CALLS = [
    "MATCH (i:Spare {x: x}) SET i.number = @, i:Invoice",
    "MATCH (h:Hub) MERGE (h)-[:HAS]->(:Invoice {number: @})",
    "CALL apoc.create.node(['Invoice'], {number: @}) YIELD node FINISH",
]
_SPARES = "CREATE (:Hub), (:Spare {x: 1}), (:Spare {x: 2}), (:Spare {x: 3})"
_NUMBERS = "MATCH (i:Invoice) RETURN i.number ORDER BY i.number"


@pytest.mark.sampled(1)
@_WAYS
@pytest.mark.parametrize("number", _FUNCTIONS + _SUBQUERIES)
def test_invoices_get_consecutive_numbers(way, number):
    bodies = [f"CALL (x) {{ {write} }}" for write in _NUMBERING + _CALLS]
    bodies += [f"FOREACH (y IN [x] | {write})" for write in _NUMBERING]
    if number in _FUNCTIONS:
        bodies += [write for write in _NUMBERING + _CALLS if "{x: x}) SET" not in write]
        bodies.append(_CALLS[0])
    else:
        bodies = [body for body in bodies if "ON CREATE" not in body]  # which refuses subqueries
    for body in bodies:
        graph = _graph(way, _SPARES)
        graph.run(f"UNWIND range(1, 3) AS x {body.replace('@', number)}")
        assert graph.column(_NUMBERS) == [1, 2, 3], body


_CHAIN = "CREATE (:N {i: 1, v: 1})-[:R]->(:N {i: 2})-[:R]->(:N {i: 3})-[:R]->(:N {i: 4})"
_LINKS = "MATCH (a)-[r]->(n) WITH a, r, n ORDER BY a.i"
_VALUES = "MATCH (n:N) RETURN n.v ORDER BY n.i"
_LEFT = "MATCH (n:N) RETURN n.i ORDER BY n.i"
_FIRST = "apoc.cypher.runFirstColumnSingle('MATCH (n:N) RETURN n ORDER BY n.i LIMIT 1', {})"
_THRICE = "MATCH (n:N {i: 1}) UNWIND [1, 2, 3] AS x"
_OTHERS = [
    (f"{_LINKS} CALL (r, n) {{ SET n.v = startNode(r).v + 1 }}", _VALUES, [1, 2, 3, 4]),
    (f"{_LINKS} SET n.v = apoc.rel.startNode(r).v + 1", _VALUES, [1, 2, 3, 4]),
    (f"{_LINKS} SET n.v = apoc.convert.fromJsonMap(apoc.convert.toJson(r)).start.properties.v + 1",
     _VALUES, [1, 2, 3, 4]),
    (f"{_LINKS} WITH n, id(a) AS a SET n.v = gds.util.asNode(a).v + 1", _VALUES, [1, 2, 3, 4]),
    (f"{_THRICE} CALL (n) {{ CREATE (n)-[:S {{k: apoc.node.degree(n)}}]->() }}",
     "MATCH ()-[s:S]->() RETURN s.k ORDER BY s.k", [1, 2, 3]),
    (f"{_THRICE} CALL (n) {{ CALL apoc.create.setProperty(n, 'v', n.v + 1) YIELD node FINISH }}",
     _VALUES, [4, None, None, None]),
    (f"FOREACH (x IN [1, 2, 3] | DETACH DELETE {_FIRST})", _LEFT, [4]),
    (f"UNWIND [1, 2] AS x CALL (x) {{ MATCH (n:N) WHERE n = {_FIRST} DETACH DELETE n }}",
     _LEFT, [3, 4]),
    ("CREATE (:Invoice {number: 1}) CREATE (:Invoice {number: my.following()})", _NUMBERS, [1, 2]),
    ("UNWIND [9, 1, 8] AS x CALL (x) { OPTIONAL MATCH (n:N {i: x})"
     " CREATE (:Invoice {x: x, number: my.following()}) }",
     "MATCH (i:Invoice) RETURN i.x ORDER BY i.number", [9, 1, 8]),
    ("UNWIND [9, 1] AS x OPTIONAL MATCH (n:N {i: x}) MATCH (m:N {i: 1}) SET m.v = x",
     _VALUES, [1, None, None, None]),
]  # fmt: skip


@_WAYS
@pytest.mark.parametrize("form", ["UNWIND [1, 1] AS x CALL (x) { @ }", "FOREACH (x IN [1, 1] | @)"])
@pytest.mark.parametrize(
    ("sets", "expected"),
    [
        ("ON CREATE SET n.v = 0 SET n.v = n.v + 1", 2),
        ("ON MATCH SET n.u = 5 SET n.v = n.u", 5),
        ("SET n.v = 1 SET n.u = 0, n.v = n.v + 1", 2),
        ("SET n['v' + ''] = 1 SET n.v = n.v + 1", 2),
        ("SET n.v = 1 SET n.v = properties(n)['v' + ''] + 1", 2),
    ],
)
def test_a_set_after_a_merge_sees_the_clauses_before_it(way, form, sets, expected):
    graph = _graph(way)
    graph.run(form.replace("@", f"MERGE (n:N {{i: x}}) {sets}"))
    assert graph.column(_VALUES) == [expected]


@_WAYS
@pytest.mark.parametrize("first", ["SET", "ON MATCH SET"])
def test_a_set_after_a_merge_sees_the_writes_for_all_matches(way, first):
    graph = _graph(way)
    graph.run("CREATE (:N {i: 1}), (:N {i: 1}), (:K {c: 0})")
    graph.run(
        f"MATCH (k:K) CALL (k) {{ MERGE (n:N {{i: 1}}) {first} k.c = k.c + 1 SET n.v = k.c }}"
    )
    assert graph.column(_VALUES) == [2, 2]


@_WAYS
@pytest.mark.parametrize(
    "text",
    [
        "MERGE p = (n:N {i: 1}) ON CREATE SET n.v = length(p) + 1",
        "CREATE (k:K) WITH k CALL (k) { MERGE p = (k)-[:R]->(n:N) SET n.v = length(p) }",
    ],
)
def test_the_items_of_a_merge_see_its_path(way, text):
    graph = _graph(way)
    graph.run(text)
    assert graph.column(_VALUES) == [1]


@_WAYS
@pytest.mark.parametrize(("text", "check", "expected"), _OTHERS)
def test_a_write_sees_what_it_wrote_for_earlier_rows(way, text, check, expected):
    graph = _graph(way, _CHAIN)
    graph.run(text)
    assert graph.column(check) == expected


@pytest.mark.parametrize(
    "write",
    [
        "MERGE (m:M {v: x}) SET m += apoc.map.clean({w: x}, [], [])",
        "WITH {v: x} AS row MERGE (m:M {v: row.v}) ON CREATE SET m.json = apoc.convert.toJson(row)",
        "CREATE (:M {v: x})-[r:S]->(m) SET m.w = apoc.rel.startNode(r).v",
        "CREATE ()-[r:S]->() WITH r"
        " CALL apoc.create.relationship(startNode(r), 'T', {}, endNode(r)) YIELD rel FINISH",
        "CREATE (m:M) CREATE (m)-[:HAS]->(:Figure {degree: apoc.node.degree(m, 'R')})",
        "CREATE (m:M {v: x}) SET m.v = m.v + COUNT { (m)--() }",
        "MERGE (m:M {v: x % 9}) ON CREATE SET m.n = 1 ON MATCH SET m.n = m.n + 1",
        "CALL (x) { MERGE (m:M {v: x}) MERGE (n:M {v: x + 1}) MERGE (m)-[:S]->(n) }",
        "CALL (x) { MERGE (m:M {v: x}) SET m += {v: x, w: 1} }",
        "CALL (x) { MATCH (n:N {i: 1})"
        " CALL apoc.create.relationship(n, 'T', {}, n) YIELD rel FINISH }",
        "CREATE (:M {v: x})-[r:R]->() SET r.v = startNode(r).v",
        "CALL (x) { CALL apoc.create.node(['M'], {v: [x][0]}) YIELD node FINISH }",
    ],
)
@pytest.mark.not_randomized
def test_functions_that_cannot_see_the_writes_leave_the_rows_together(write):
    graph = _graph(NEVER, _CHAIN)
    graph.run(f"UNWIND range(1, 50) AS x {write}")
    assert len(graph.log[-1].steps) < 10


_DEPOTS = (
    "UNWIND [1, 2, 3, 4] AS i CREATE (:Depot {id: i})",
    "MATCH (a:Depot), (b:Depot) WHERE a.id < b.id CREATE (a)-[:ROAD]->(b)",
)
_FIND = "MATCH (d:Depot {id: i})"
_CLAUSES = [
    f"OPTIONAL {_FIND}",
    _FIND,
    "MATCH (d:Depot) WHERE d.id >= i",
    "MATCH (d) WHERE d.id IN [i, i + 1]",
    f"OPTIONAL {_FIND} OPTIONAL MATCH (d)-->(e)",
    f"OPTIONAL {_FIND}-->(e)-->(f)",
    f"{_FIND}-[*0..3]->(e)",
    f"{_FIND} (()-->())* (e)",
    f"{_FIND}, (e:Depot {{id: 4}}), (d)-->(e)",
    f"{_FIND}, (e:Depot {{id: 4}}), p = shortestPath((d)-[*0..]->(e))",
    f"OPTIONAL CALL (i) {{ {_FIND} RETURN d }}",
    f"CALL (i) {{ OPTIONAL {_FIND} RETURN d }}",
    f"CALL (i) {{ {_FIND} RETURN count(d) AS d }}",
    f"CALL (i) {{ {_FIND} RETURN d UNION RETURN null AS d }}",
    f"OPTIONAL CALL apoc.nodes.get(COLLECT {{ {_FIND} RETURN id(d) }}) YIELD node AS d",
    f"OPTIONAL CALL (i) {{ {_FIND} SET d.seen = true RETURN d }}",
    f"CALL (i) {{ OPTIONAL {_FIND} CREATE (:Log) RETURN d }}",
    f"CALL (i) {{ CREATE (:Log) }} IN TRANSACTIONS OF 4 ROWS OPTIONAL {_FIND}",
    "MERGE (d:Depot {id: i})",
    "MERGE (d:Depot {id: i})-[:ROAD]->(:Depot {id: 4})",
    f"OPTIONAL {_FIND} " + "WITH i, d SKIP 0 " * 70 + "OPTIONAL MATCH (d)-->(e)",
    f"CALL (i) {{ CREATE (:Log) }} IN TRANSACTIONS OPTIONAL {_FIND} " + "WITH i, d SKIP 0 " * 70,
]
_ORDER = [7, 2, 4, 9, 1, 8, 3]


@pytest.mark.parametrize("index", [(), ("CREATE INDEX FOR (d:Depot) ON (d.id)",)], ids=len)
@pytest.mark.parametrize("clause", _CLAUSES, ids=range(len(_CLAUSES)))
def test_rows_keep_the_order_of_their_list(index, clause):
    for end in ("RETURN i, d", "RETURN i, count(d)", "WITH collect(i) AS l UNWIND l AS i RETURN i"):
        graph = _graph(NEVER, *index, *_DEPOTS)
        found = graph.column(f"UNWIND $ids AS i {clause} {end}", ids=_ORDER)
        assert len(found) > 2 and found == sorted(found, key=_ORDER.index), end


@pytest.mark.parametrize(
    "text",
    [
        "CALL apoc.coll.partition($ids, 1) YIELD value WITH value[0] AS i"
        f" OPTIONAL {_FIND} RETURN i, d",
        f"UNWIND COLLECT {{ UNWIND $ids AS i OPTIONAL {_FIND} RETURN [i, d] }} AS l RETURN l[0]",
        f"CALL () {{ UNWIND $ids AS i RETURN i }} OPTIONAL {_FIND} RETURN i, d",
    ],
)
def test_rows_keep_the_order_of_a_procedure_or_subquery(text):
    assert _graph(NEVER, *_DEPOTS).column(text, ids=_ORDER) == _ORDER
