"""Periodic procedures among other clauses: they run once for each row that reaches them."""

from typing import Any

import pytest

from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

MAKE = (
    "CALL apoc.periodic.iterate('UNWIND range(1, $k) AS i RETURN *', 'CREATE (:Z {i: i})',"
    " {batchSize: 2, params: {k: k}})"
)
MARK = "CALL apoc.periodic.iterate('MATCH (z:Z) RETURN z', 'SET z.seen = true', {})"


@pytest.mark.parametrize(
    ("statement", "rows", "made"),
    [
        (f"WITH 3 AS k {MAKE} YIELD total RETURN *", [(3, 3)], 3),
        (f"UNWIND [1, 5] AS k {MAKE} YIELD batches RETURN k, batches", [(1, 1), (5, 3)], 6),
        (f"UNWIND [] AS k {MAKE} YIELD total RETURN count(*)", [(0,)], 0),
        (f"UNWIND [1, 2] AS k {MAKE} YIELD total WHERE total > 1 RETURN k", [(2,)], 3),
        (f"MATCH (p:P) WITH p, p.k AS k {MAKE} YIELD total RETURN p.k, total", [(4, 4)], 4),
        (
            f"UNWIND [1, 2] AS k {MAKE} YIELD updateStatistics AS u RETURN u.nodesCreated",
            [(1,), (2,)],
            3,
        ),
        (
            f"WITH 2 AS k {MAKE} YIELD total AS a {MARK} YIELD total RETURN k, a, total",
            [(2, 2, 2)],
            2,
        ),
        (f"CREATE (z:Z {{i: 9}}) WITH z {MARK} YIELD total RETURN z.seen, total", [(True, 1)], 1),
        (f"CREATE (:Z) WITH 1 AS x {MARK} YIELD total CREATE (:Z) RETURN total", [(1,)], 2),
        (
            "UNWIND ['P', 'Q'] AS l CALL apoc.periodic.commit('MATCH (n:' + l + ') WITH n LIMIT 1"
            " REMOVE n:P CREATE (:Z) RETURN count(*)') YIELD updates RETURN l, updates",
            [("P", 1), ("Q", 0)],
            1,
        ),
        (
            "MATCH (p:P) WITH collect(p) AS ps CALL apoc.periodic.iterate('UNWIND $ps AS p RETURN"
            " p', 'CREATE (p)-[:R]->(:Z)', {params: {ps: ps, n: COUNT { (:P) }}}) YIELD total"
            " RETURN total, COUNT { (:P)-->(:Z) }",
            [(1, 1)],
            1,
        ),
        (
            "UNWIND [0, 1] AS k CALL apoc.periodic.iterate('RETURN $k AS k', 'CREATE (:Z {i: 1 /"
            " k})', {params: {k: k}}) YIELD failedOperations RETURN failedOperations",
            [(1,), (0,)],
            1,
        ),
    ],
)
def test_a_call_after_other_clauses(statement: str, rows: list[Any], made: int) -> None:
    graph = Graph("CREATE (:P {k: 4})")
    assert graph.run(statement) == rows
    assert graph.value("MATCH (z:Z) RETURN count(z)") == made
    assert digest(graph.replayed()) == graph.digest()


@pytest.mark.parametrize(
    ("returned", "made"),
    [
        ("apoc.util.validatePredicate(i = 0, 'no zero', [])", 1),
        ("count(*), 1 / i AS i", 1),
        ("*, z.i + count(*) AS n, z.i ORDER BY n", 2),
    ],
)
def test_an_error_in_what_an_action_returns_fails_its_batch(returned: str, made: int) -> None:
    graph = Graph()
    committed = graph.value(
        "CALL apoc.periodic.iterate('UNWIND [0, 1] AS i RETURN i', $action, {batchSize: 1})"
        " YIELD committedOperations RETURN committedOperations",
        action=f"CREATE (z:Z {{i: i}}) RETURN {returned}",
    )
    assert committed == made == graph.value("MATCH (z:Z) RETURN count(z)")


def test_an_action_has_its_own_version_of_cypher() -> None:
    call = "CALL apoc.periodic.iterate('RETURN 1 AS i', $action, {}) YIELD total RETURN total"
    assert Graph().value(call, action="CYPHER 5 MATCH ()-[r]->()-[r]->() DELETE r") == 1


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        (f"CALL () {{ {MARK} YIELD total RETURN total }} RETURN total", "outermost query"),
        ("UNWIND [1] AS c CALL apoc.periodic.iterate('', '', [c][0]) YIELD total RETURN 1", "Map"),
        ("WITH null AS s CALL apoc.periodic.iterate(s, s, {}) YIELD total RETURN 1", "a string"),
    ],
)
def test_what_is_refused(statement: str, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        Graph().run(statement)


@pytest.mark.parametrize(
    ("action", "config", "made"),
    [
        ("CREATE (:Z {v: [p.i, $_count]})", {}, [[1, 0], [2, 0], [3, 2]]),
        ("CREATE (:Z {v: [$p.i, $_count]})", {"iterateList": False}, [[1, 0], [2, 1], [3, 2]]),
        ("CREATE (:Z {v: [p.i, size($_batch)]})", {}, [[1, 2], [2, 2], [3, 1]]),
        ("UNWIND $_batch AS p CREATE (:Z {v: p.p.i})", {}, [1, 2, 3]),
        ("CREATE (:Z {v: [r IN $_batch | r.p.i]})", {"batchMode": "BATCH_SINGLE"}, [[1, 2], [3]]),
        ("MATCH (p)-->(q) SET q:Z, q.v = $_count", {"batchMode": "SINGLE"}, [0, 1, 2]),
    ],
)
def test_an_action_gets_its_batch_and_the_count_before_it(
    action: str, config: dict[str, Any], made: list[Any]
) -> None:
    graph = Graph("UNWIND [1, 2, 3] AS i CREATE (:P {i: i})-[:R]->()")
    assert graph.run(
        "CALL apoc.periodic.iterate('MATCH (p:P) RETURN p ORDER BY p.i', $action, $config)"
        " YIELD batches, total, errorMessages RETURN batches, total, errorMessages",
        action=action,
        config={"batchSize": 2, **config},
    ) == [(2, 3, {})]
    assert graph.column("MATCH (z:Z) RETURN z.v ORDER BY z.v") == made


def test_a_failed_batch_with_a_count_reports_its_rows() -> None:
    assert Graph().run(
        "CALL apoc.periodic.iterate('UNWIND [1, 2, 3] AS i RETURN i', 'CREATE ({v: i / $_count})',"
        " {batchSize: 2}) YIELD failedOperations, committedOperations RETURN *"
    ) == [(1, 2)]
