"""A write that fails leaves nothing, and its limits hold until it ends."""

import pytest

from rayft.graph.engine import QueryLimits
from tests.unit.graph.engine_support import Graph


@pytest.mark.parametrize(
    "text",
    [
        "CREATE (n:Temp {v: $k}) RETURN 1 / n.v",
        "CREATE (n:Temp {v: $k}) RETURN n.v.x",
        "CREATE (n:Temp {v: $k}) WITH n WHERE 1 / n.v > 0 RETURN n",
        "CREATE (n:Temp {v: $k}) RETURN $missing",
        "UNWIND range(1, 5000) AS i MATCH (u:User {id: 1}) SET u.x = 1 / ($k * (5000 - i) + $k)",
    ],
)
def test_failures_after_the_write_leave_nothing(text: str) -> None:
    Graph("CREATE (:User {id: 1})").error(text, k=0)


def test_the_rows_of_a_write_count_against_its_budget() -> None:
    graph, text = Graph(), "UNWIND range(1, 3000) AS i CREATE (n:A {i: i})"
    graph.limits = QueryLimits(memory_bytes_max=250_000)
    graph.run(text)
    columns = ", ".join(f"n.i AS c{number}" for number in range(50))
    assert "memory budget" in graph.error(f"{text} RETURN {columns}").message
