"""A batch whose rows depend on each other is dropped without a trace, and its rows run in turn."""

import gc
import weakref
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from rayft.graph.authorization.restricted.view import stored_root
from rayft.graph.cypher.codegen import ALWAYS, NEVER, Policy
from rayft.graph.cypher.operators.writes import batches
from rayft.graph.engine import Engine
from rayft.graph.errors import ConstraintError, GraphError
from rayft.graph.library.procedures.user_functions import describe_function, user_function
from rayft.graph.storage.digest import digest
from tests.unit.graph.authorization.test_engine_restricted import privileges, restrictions_of
from tests.unit.graph.engine_support import Graph

_PIECES = Policy(runs_before=None, overrun=0, adaptive=False)
_WAYS = {"off": NEVER, "operators": NEVER, "pieces": _PIECES, "generated": ALWAYS}
_UNIQUE = "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE"
_CHAIN = "CREATE (:N {id: 1, v: 'a'})-[:R {i: 1}]->(:N {id: 2, v: 'b'})-[:R {i: 2}]->(:N {id: 3})"
_OF_NODES = "MATCH (n:N) RETURN n.{} ORDER BY n.id"


def _graph(way, *script, functions=None):
    graph = Graph(*script)
    graph.engine = Engine(functions=functions or {})
    graph.engine.code_generation = _WAYS[way]
    return graph


def _as(way, text):
    return f"CYPHER optimizer=off {text}" if way == "off" else text


_CASES = {
    "a total": (
        "MATCH (n:N) WITH n ORDER BY n.id DESC "
        "SET n.total = 1 + reduce(s = 0, t IN [(n)-->(c) | c.total] | s + t)",
        _OF_NODES.format("total"),
        [3, 2, 1],
    ),
    "a copied relationship": (
        "MATCH (s:N {id: 1}), (i:N {id: 2}) UNWIND [1, 2, 3] AS x CREATE (b:B) WITH * "
        "CALL (s, i, b, x) { MERGE (s)-[o:OFFERS]->(i) SET o.price = 10 * x "
        "MERGE (b)-[p:PAID]->(i) SET p += o }",
        "MATCH ()-[p:PAID]->() RETURN p.price ORDER BY p.price",
        [10, 20, 30],
    ),
    "a node in a map": (
        "MATCH (p:N {id: 1}) UNWIND [{id: 1, parent: p}, {id: 4, parent: p}] AS r "
        "MERGE (n:N {id: r.id}) ON CREATE SET n.v = r.parent.v ON MATCH SET n.v = 5",
        _OF_NODES.format("v"),
        [5, "b", None, 5],
    ),
    "a copied node": (
        "MATCH (n:N) REMOVE n.id WITH count(*) AS c MATCH ()-[r]->(b) WITH r, b ORDER BY r.i "
        "SET b += startNode(r)",
        "MATCH (n:N) RETURN n.v",
        ["a", "a", "a"],
    ),
    "a unique value that was given up": (
        "UNWIND [{id: 1, v: 'z'}, {id: 4, v: 'a'}] AS r "
        "CALL (r) { MERGE (n:N {id: r.id}) SET n.v = r.v }",
        _OF_NODES.format("v"),
        ["z", "b", None, "a"],
    ),
    "a subquery after an item": (
        "MATCH (a:N {id: 1})-->(b) SET a.w = 7, b.w = [(b)<--(c) | c.w][0]",
        _OF_NODES.format("w"),
        [7, 7, None],
    ),
    "paths that read each other": (
        "UNWIND [1, 2] AS x CREATE (a:M {x: x}), (:N {id: 10 + a.x, w: COUNT { (:M) }})",
        _OF_NODES.format("w"),
        [None, None, None, 0, 0],
    ),
    "arguments of a procedure": (
        "MATCH (n:N {id: 1}) UNWIND [1, 2, 3] AS x "
        "CALL apoc.create.setProperty(n, 'w', coalesce(n.w, 0) + x) YIELD node FINISH",
        _OF_NODES.format("w"),
        [6, None, None],
    ),
    "a deletion by degree": (
        "MATCH (n:N) WITH n ORDER BY n.id DETACH DELETE CASE WHEN COUNT { (n)--() } = 1 THEN n END",
        _OF_NODES.format("id"),
        [2],
    ),
    "a deletion that reads what it has deleted": (
        "MATCH (n:N), (:N) DETACH DELETE CASE WHEN n.id < 3 THEN n END",
        _OF_NODES.format("id"),
        [3],
    ),
    "the same with a subquery": (
        "MATCH (n:N), (:N) DETACH DELETE CASE WHEN n.id < 3 + COUNT { (n)-[:S]-() } THEN n END",
        _OF_NODES.format("id"),
        [3],
    ),
    "a new node by its id": (
        "UNWIND [1, 2] AS i CALL (i) { CREATE (m:M) WITH i, m "
        "OPTIONAL MATCH (next) WHERE id(next) = id(m) + 1 SET m.w = next IS NULL }",
        "MATCH (m:M) RETURN m.w",
        [True, True],
    ),
    "a list with a NaN": (
        "UNWIND [1, 2] AS i MERGE (m:M {k: [0.0 / 0.0]})",
        "MATCH (m:M) RETURN count(m)",
        [2],
    ),
    "all keys as an argument": (
        "MATCH (a)-[r]->(b) WITH * ORDER BY r.i "
        "CALL apoc.create.setProperty(b, 'w', 'w' IN keys(a)) YIELD node FINISH",
        _OF_NODES.format("w"),
        [None, False, True],
    ),
    "shifted keys": ("MATCH (n:N) SET n.id = n.id + 1", _OF_NODES.format("id"), [2, 3, 4]),
    "keys that a subquery shifts": (
        "MATCH (n:N) WITH collect(n) AS all FOREACH (n IN all | SET n.id = n.id + 1)",
        _OF_NODES.format("id"),
        [2, 3, 4],
    ),
    "a lookup of a key that two nodes have for a while": (
        "MATCH (n:N) WITH n ORDER BY n.id "
        "SET n.id = n.id + 1, n.w = COUNT { MATCH (m:N {id: n.id}) RETURN m }",
        _OF_NODES.format("w"),
        [1, 2, 2],
    ),
    "the last clause wins": (
        "MATCH (n:N {id: 1}) UNWIND [false, true] AS on "
        "FOREACH (_ IN CASE WHEN on THEN [1] END | SET n.w = 1) "
        "FOREACH (_ IN CASE WHEN NOT on THEN [1] END | SET n.w = 0)",
        _OF_NODES.format("w"),
        [0, None, None],
    ),
}


@pytest.mark.parametrize("way", _WAYS)
@pytest.mark.parametrize("case", _CASES)
def test_each_row_sees_what_earlier_rows_wrote(case, way):
    text, check, expected = _CASES[case]
    unique_values = ["CREATE CONSTRAINT FOR (n:N) REQUIRE n.v IS UNIQUE"] * ("unique" in case)
    graph = _graph(way, _UNIQUE, *unique_values, _CHAIN)
    graph.run(_as(way, text))
    assert graph.column(check) == expected
    assert digest(graph.replayed()) == graph.digest()


_REPLACED = "MATCH (n:N {id: 1}) UNWIND [{w: {x: 1}}, {id: 1, w: 2}] AS v"


@pytest.mark.parametrize("way", _WAYS)
@pytest.mark.parametrize(
    ("text", "code"),
    [
        (f"{_REPLACED} SET n = v", "TypeError"),
        (f"{_REPLACED} CALL (n, v) {{ SET n = v }}", "TypeError"),
        (
            "MATCH (n:N), (:N) CALL (n) { DETACH DELETE CASE WHEN n.id < 3 THEN n END }",
            "EntityNotFound",
        ),
    ],
)
def test_a_row_fails_whatever_later_rows_do(text, code, way):
    assert _graph(way, _UNIQUE, _CHAIN).error(_as(way, text)).code.endswith(code)


@pytest.mark.parametrize("way", _WAYS)
@pytest.mark.parametrize(
    "text",
    [
        "MATCH (n:N) SET n.id = 1 WITH n SET n.id = id(n) + 100",
        "UNWIND range(1, 20) AS i CALL (i) { CREATE (:N {id: 30 + i % 19}) } RETURN 1 / 0",
        "CALL apoc.create.node(['N'], {id: 1}) YIELD node DELETE node",
    ],
)
def test_a_duplicate_at_the_end_of_a_clause_is_an_error(text, way):
    assert isinstance(_graph(way, _UNIQUE, _CHAIN).error(_as(way, text)), ConstraintError)


@pytest.mark.parametrize("way", _WAYS)
@pytest.mark.parametrize("reads_graph", [False, True])
@pytest.mark.parametrize(
    "write",
    [
        "SET n.w = my.call(coalesce(n.w, 0)) + 1",
        "MERGE (:M {w: my.call(i - 1)})",
        "CALL (n, i) { SET n.w = my.call(i - 1) WITH * WHERE i % 9 = 0 SET n.id = 2 SET n.id = 1 }",
        "SET n.w = my.call(i - 1) + 1 / (40 - i)",
        "CALL apoc.create.setProperty(n, 'w', my.call(coalesce(n.w, 0)) + 1) YIELD node FINISH",
        "CALL apoc.create.setProperty(n, 'w', [my.call(i - 1), size(keys(n))]) YIELD node FINISH",
    ],
)
def test_a_users_function_is_called_once_for_each_row(write, reads_graph, way):
    calls = []

    def call(_, arguments):
        calls.extend(arguments)
        return arguments[0]

    described = describe_function("my.call", ("x",), 0, "")
    function = user_function(described, 1, 1, call, reads_graph=reads_graph)
    graph = _graph(way, _UNIQUE, _CHAIN, functions={"my.call": function})
    try:
        graph.run(_as(way, f"MATCH (n:N {{id: 1}}) UNWIND range(1, 40) AS i {write}"))
    except GraphError:
        assert "40 - i" in write
    assert calls == [*range(40)]


def test_many_rows_with_a_users_function_are_logged_in_few_steps():
    described = describe_function("my.same", ("x",), 0, "")
    function = user_function(described, 1, 1, lambda _, given: given[0], reads_graph=False)
    graph = _graph("pieces", functions={"my.same": function})
    graph.run("UNWIND range(1, 500) AS i MERGE (n:N {id: my.same(i)}) SET n.v = my.same(n.id)")
    assert len(graph.log[-1].steps) < 9


@pytest.mark.not_randomized
@pytest.mark.parametrize(
    "write",
    [
        "SET n.size = size(keys(n)) + size(labels(n)), n:Done",
        "CALL apoc.create.removeProperties(n, keys(n)) YIELD node FINISH",
        "CALL apoc.create.setProperty(n, 'w', my.same(n.v)) YIELD node FINISH",
        "MATCH (n)-[r]->() DELETE r, startNode(r), endNode(r)",
    ],
)
def test_rows_that_read_only_their_own_entities_are_written_together(write):
    described = describe_function("my.same", ("x",), 0, "")
    function = user_function(described, 1, 1, lambda _, given: given[0], reads_graph=False)
    setup = "UNWIND range(1, 20) AS i CREATE (:N {v: i})-[:R]->()"
    graph = _graph("operators", setup, functions={"my.same": function})
    graph.run(f"MATCH (n:N) {write}")
    assert len(graph.log[-1].steps) <= 2


_DEPENDENT = "UNWIND range(1, 4) AS i CALL (i) { CREATE (n:N) SET n.v = COUNT { (:N) } RETURN n }"


@pytest.mark.not_randomized
def test_a_job_that_always_conflicts_tries_few_batches():
    graph = _graph("operators")
    with patch.object(batches, "savepoint", wraps=batches.savepoint) as tried:
        for _ in range(30):
            graph.run(f"{_DEPENDENT} WITH n DELETE n")
    assert 0 < tried.call_count < 6


def test_a_replay_tries_the_same_batches_and_so_takes_the_same_ids():
    graph, found = _graph("operators"), []
    choices = []
    for _ in range(3):
        twin = graph.fork()
        twin.engine = graph.engine
        transaction = twin.transaction()
        transaction.choices = choices
        found.append(transaction.run(graph.engine.prepare(f"{_DEPENDENT} RETURN id(n)")).rows())
    assert found[0] == found[1] == found[2]


@pytest.mark.parametrize("case", _CASES)
def test_a_write_leaves_nothing_for_the_garbage_collector(case):
    graph = _graph("pieces", _UNIQUE, _CHAIN)
    graph.engine.prepare(_CASES[case][0]).shape.executable(_graph("off", _UNIQUE, _CHAIN).root)
    gc.disable()
    try:
        graph.run(_CASES[case][0])
        schema = weakref.ref(graph.root.schema)
        graph.root = None
        assert schema() is None
    finally:
        gc.enable()


def test_a_profile_does_not_count_the_rows_of_a_dropped_batch():
    result = _graph("operators").result(f"PROFILE {_DEPENDENT} RETURN n.v")
    assert result.rows() == [(1,), (2,), (3,), (4,)]
    assert result.counters.nodes_created == 4
    steps = [result.plan]
    for step in steps:
        steps += step["children"]
    assert [step["rows"] for step in steps if step["operatorType"] == "Create"] == [4]


def test_a_dropped_batch_shows_a_restricted_user_nothing_hidden():
    graph = _graph("operators", "UNWIND [1, 2] AS i CREATE (:N {id: i, secret: 7})")
    given = privileges("ALL") | privileges("READ", keys=("secret",), denied=True)
    limits = replace(graph.limits, restrictions=restrictions_of(given))
    transaction = graph.transaction(limits=limits)
    text = (
        "MATCH (n:N) WITH n ORDER BY n.id CALL (n) { "
        "FOREACH (_ IN CASE WHEN NOT EXISTS { (:Done) } THEN [1] END | SET n.secret = 0) "
        "CREATE (:Done) } RETURN n.secret"
    )
    assert transaction.run(graph.engine.prepare(text)).rows() == [(0,), (None,)]
    graph.root = stored_root(transaction.root)
    assert graph.column(_OF_NODES.format("secret")) == [0, 7]


def _restricted(graph, given, text):
    limits = replace(graph.limits, restrictions=restrictions_of(privileges("ALL") | given))
    return graph.transaction(limits=limits).run(graph.engine.prepare(text))


@pytest.mark.parametrize("way", _WAYS)
@pytest.mark.parametrize("stored", ["null", "7"])
@pytest.mark.parametrize(("values", "count"), [("null, 1", 1), ("1, null", 2), ("null, null", 0)])
def test_the_counters_of_repeated_rows_reveal_no_hidden_property(values, count, stored, way):
    graph = _graph(way, f"CREATE (:N {{secret: {stored}}})")
    text = _as(way, f"MATCH (n:N) UNWIND [{values}] AS v SET n.secret = v")
    result = _restricted(graph, privileges("READ", keys=("secret",), denied=True), text)
    result.rows()
    assert result.counters.properties_set == count
