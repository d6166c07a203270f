"""What joins keep from one chunk of rows to the next, and when they must not."""

from typing import Any

import pytest

from rayft.graph.cypher.expressions import membership_columns
from tests.unit.graph.engine_support import Graph


@pytest.mark.parametrize("condition", ["b.x = i", "b.x >= i"])
def test_a_join_in_a_subquery_sees_what_earlier_rows_wrote(condition: str) -> None:
    inner = f"MATCH (b:B) WHERE {condition} CREATE (:B {{x: i + 1}})"
    text = f"UNWIND [1, 2, 3] AS i CALL (i) {{ {inner} }}"
    graph = Graph("CREATE (:B {x: 1})", text)
    assert graph.column("MATCH (b:B) RETURN b.x ORDER BY b.x") == [1, 2, 3, 4]


def test_a_collected_list_is_hashed_once_for_all_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    hashed: list[int] = []

    class Counted(membership_columns._ElementIndex):
        def _index_lists(self, numbers: Any, *others: Any) -> bool:
            hashed.extend(self.table.sizes[numbers].tolist())
            return super()._index_lists(numbers, *others)

    monkeypatch.setattr(membership_columns, "_ElementIndex", Counted)
    graph = Graph("UNWIND range(1, 100) AS i CREATE (:N {x: i, y: 2 * i})", chunk_rows=10)
    text = "PROFILE MATCH (a:N) WITH collect(a.x) AS xs MATCH (b:N) WHERE b.y IN xs RETURN count(b)"
    assert graph.value(text) == 50
    assert hashed == [100]


def test_a_condition_after_with_does_not_choose_the_shortest_path() -> None:
    graph = Graph("CREATE (a:A)-[:R]->(b:B), (a)-[:R]->()-[:R]->(b)")
    text = (
        "MATCH direct = (a:A)-->(b:B) MATCH p = shortestPath((a)-[*]->(b))"
        " WITH * WHERE p <> direct RETURN length(p)"
    )
    assert graph.run(text) == []
