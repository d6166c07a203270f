"""What a clause computes before it writes, and what procedures and later transactions see."""

import pytest

from rayft.graph.errors import ConstraintError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

_UNIQUE = "CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE"
_CHAIN = "CREATE (:N {id: 1})-[:R]->(:N {id: 2})-[:R]->(:N {id: 3})"
_NESTED = (
    "MATCH (n:N {id: 1}) UNWIND [1, 2, 3] AS i CALL apoc.cypher.doIt('UNWIND range(1, 5) AS j @', "
    "{n: n, c: coalesce(n.c, 0) + 1}) YIELD value FINISH"
)
_LAST_ROW_SETS = 'CALL apoc.create.setProperty(n, CASE j WHEN 5 THEN "c" ELSE "d" END, c)'
_CASES = [
    ("MATCH (n:N) DETACH DELETE CASE WHEN NOT EXISTS { (n)<--() } THEN n END", "id", [2, 3]),
    ("MATCH (a)-->(b) WITH * ORDER BY a.id DETACH DELETE CASE WHEN a:N THEN b END", "id", [1]),
    (
        "UNWIND [1, 2, 3] AS i CREATE (:N {id: i + COLLECT { MATCH (m:N) RETURN max(m.id) }[0]})",
        "id",
        [1, 2, 3, 4, 5, 6],
    ),
    ("MATCH (n:N) SET n.c = COUNT { (n)--(:Seen) }, n:Seen", "c", [0, 0, 0]),
    ("MATCH (n:N) SET n:Seen, n.c = COUNT { (n)--(:Seen) }", "c", [1, 2, 1]),
    # The key is duplicated between the two stages of one clause.
    ("MATCH (a {id: 1})-->(b) SET a.id = 2, b.id = 5 + COUNT { (:N {id: 2}) }", "id", [2, 3, 7]),
    ("MATCH (a {id: 1})-->(b) SET a.id = 1 + COUNT { (:N {id: 2}) }, b.id = 7", "id", [2, 3, 7]),
    (_NESTED.replace("@", f"{_LAST_ROW_SETS} YIELD node RETURN j"), "c", [3, None, None]),
    (_NESTED.replace("@", "SET n.c = c RETURN j"), "c", [3, None, None]),
]


@pytest.mark.parametrize("options", ["", "CYPHER optimizer=off "])
@pytest.mark.parametrize(("text", "key", "expected"), _CASES)
def test_a_write_leaves_these_values(text, key, expected, options):
    graph = Graph(_UNIQUE, _CHAIN)
    graph.run(options + text)
    assert graph.column(f"MATCH (n:N) RETURN n.{key} ORDER BY n.id") == expected


def test_a_duplicate_after_the_last_stage_is_an_error():
    text = "MATCH (a {id: 1})-->(b) SET a.id = 2, b.c = COUNT { ({id: 2}) } WITH a SET a.id = 1"
    assert isinstance(Graph(_UNIQUE, _CHAIN).error(text), ConstraintError)


@pytest.mark.parametrize("form", ["@", "CALL (n) { @ RETURN output, error }"])
def test_a_clone_that_would_duplicate_a_key_yields_an_error(form):
    graph = Graph(_UNIQUE, "CREATE (:N {k: 1})-[:R]->(:N {k: 2, id: 2}), (:N {k: 3})")
    call = form.replace("@", "CALL apoc.refactor.cloneNodes([n], true) YIELD output, error")
    rows = graph.run(
        f"MATCH (n) WITH n ORDER BY n.k {call} RETURN output.k, error CONTAINS 'exists'"
    )
    assert rows == [(1, None), (None, True), (3, None)]
    assert graph.run("RETURN COUNT { () }, COUNT { ()-->() }") == [(5, 2)]


@pytest.mark.parametrize("size", [1, 12])
@pytest.mark.parametrize(
    "write",
    [
        "SET n.gone = true",
        "SET n.c = coalesce(n.c, 0) + 1",
        "SET n += {gone: true}, r = {}",
        "REMOVE n.id, r.w",
        "FOREACH (m IN nodes | SET m.gone = true)",
    ],
)
def test_a_batch_ignores_the_properties_of_what_an_earlier_batch_deleted(write, size):
    graph = Graph("UNWIND range(1, 12) AS i CREATE (:N {id: i})-[:R]->(:M)")
    graph.run(
        "MATCH (n:N)-[r]->() UNWIND [1, 2] AS round WITH n, r, [n] AS nodes ORDER BY round "
        f"CALL (n, r, nodes) {{ {write} DETACH DELETE n }} IN TRANSACTIONS OF {size} ROWS"
    )
    assert graph.run("MATCH (n) RETURN labels(n), count(*)") == [(["M"], 12)]
