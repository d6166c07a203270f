"""What Memgraph has around queries: hints, limits, and periodic commits."""

from typing import Any

import pytest

from rayft.graph.errors import CypherSyntaxError
from tests.unit.graph.engine_support import Graph, plain

pytestmark = pytest.mark.randomized

QUERIES: list[tuple[str, Any]] = [
    ("USING INDEX :L(a) MATCH (n:L {a: 1}) RETURN n.a", [[1]]),
    ("USING INDEX :L(a, b), :L MATCH (n:L {a: 1}) RETURN n.a", [[1]]),
    ("USING PARALLEL EXECUTION MATCH (n:L) RETURN count(n)", [[2]]),
    ("USING PARALLEL EXECUTION 4, HOPS LIMIT 10 MATCH (n:L) RETURN count(n)", [[2]]),
    ("EXPLAIN USING HOPS LIMIT 10 MATCH (n:L) RETURN n", []),
    ("MATCH (n:L) RETURN count(n) AS c ORDER BY c LIMIT 1 QUERY MEMORY LIMIT 100 MB", [[2]]),
    ("MATCH (n:L) RETURN collect(toString(n.a), n.a)", [[{"1": 1, "2": 2}]]),
    ("MATCH (n:L) RETURN count(n) QUERY MEMORY UNLIMITED", [[2]]),
    ("CREATE (:M) QUERY MEMORY LIMIT 1 KB;", []),
    ("CALL db.labels() PROCEDURE MEMORY LIMIT 10 MB YIELD label RETURN label", [["L"]]),
    ("CALL db.labels() PROCEDURE MEMORY UNLIMITED YIELD label RETURN label", [["L"]]),
    ("USING PERIODIC COMMIT 2 UNWIND range(1, 5) AS i CREATE (:P {i: i})", []),
    # words that are no directives there
    ("MATCH (query:L) RETURN count(query) AS using", [[2]]),
]
MISTAKES = [
    ("USING SCAN MATCH (n) RETURN n", "expected INDEX, PERIODIC COMMIT, HOPS LIMIT"),
    ("USING PERIODIC COMMIT 5 MATCH (n) RETURN n", "cannot end with RETURN"),
    ("USING PERIODIC COMMIT 5 CREATE (n)", "two clauses"),
    ("RETURN 1 QUERY MEMORY LIMIT 5 GB", "expected MB or KB"),
    ("MATCH p = (a)-[*KSHORTEST|2]->(b)-->(c) RETURN p", "only relationship of its path"),
    ("MATCH p = (a)-[*KSHORTEST|x]->(b) RETURN p", "expected a number"),
]


@pytest.mark.parametrize(("text", "rows"), QUERIES)
def test_queries(text: str, rows: Any) -> None:
    graph = Graph("CREATE (:L {a: 1}), (:L {a: 2})")
    assert plain(graph.run(text)) == rows


def test_periodic_commit_does_all_rows() -> None:
    graph = Graph()
    graph.run("USING PERIODIC COMMIT 2 UNWIND range(1, 5) AS i CREATE (a:P {i: i}) SET a.j = i * 2")
    assert graph.run("MATCH (n:P) RETURN count(n), sum(n.j)") == [(5, 30)]


@pytest.mark.parametrize(("text", "said"), MISTAKES)
def test_mistakes(text: str, said: str) -> None:
    with pytest.raises(CypherSyntaxError, match=said.replace("(", r"\(")):
        Graph().run(text)
