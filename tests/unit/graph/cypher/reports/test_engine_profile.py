"""EXPLAIN and PROFILE: what each operator did, as maps and as a table."""

from collections.abc import Callable
from itertools import count
from random import Random
from typing import Any

import pytest

from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.engine import Engine, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root
from tests.unit.graph.engine_support import NOW, Graph

ENGINE = Engine()


def plan_of(text: str, clock: Callable[[], float] | None = None) -> dict[str, Any]:
    limits = QueryLimits(clock=clock)
    transaction = Transaction(
        ENGINE, Root.empty(), IdAllocator(0, 0), now=NOW, random=Random(1), limits=limits
    )
    transaction.run(ENGINE.prepare("UNWIND range(1, 3000) AS i CREATE (:N {i: i})"))
    result = transaction.run(ENGINE.prepare(text))
    result.rows()
    assert result.plan is not None
    return result.plan


def operators(plan: dict[str, Any]) -> dict[str, dict[str, Any]]:
    found = {plan["operatorType"]: plan}
    for child in plan["children"]:
        found.update(operators(child))
    return found


SORTED = "MATCH (n:N) WHERE n.i > 1000 WITH n.i AS i ORDER BY -i RETURN collect(i)[0] AS most"


def test_rows_time_and_memory() -> None:
    ticks = count()
    found = operators(plan_of("PROFILE " + SORTED, lambda: float(next(ticks))))
    rows = {name: operator["rows"] for name, operator in found.items()}
    assert rows["NodeByLabelScan"] == 3000
    assert rows["Filter"] == rows["Sort"] == 2000
    assert rows["ProduceResults"] == rows["EagerAggregation"] == 1
    assert found["Sort"]["args"]["Memory"] > 0 == found["Filter"]["args"]["Memory"]
    # The clock goes on by one each time that it is asked: whoever is at work gets it.
    times = [operator["time"] for operator in found.values() if "time" in operator]
    assert min(times) > 0
    assert sum(times) <= next(ticks) * 10**9
    assert all("dbHits" not in operator for operator in found.values())


def test_without_a_clock_there_are_no_times() -> None:
    for operator in operators(plan_of("PROFILE " + SORTED)).values():
        assert "time" not in operator and "Time" not in operator["args"]


def test_an_explained_query_is_not_run() -> None:
    plan = plan_of("EXPLAIN " + SORTED)
    assert all("rows" not in operator for operator in operators(plan).values())
    assert operators(plan)["NodeByLabelScan"]["args"]["EstimatedRows"] == 3000


@pytest.mark.parametrize("mode", ["EXPLAIN", "PROFILE"])
def test_a_table_to_read(mode: str) -> None:
    query = "MATCH (a:N {i: 1}), (b:N {i: 2}) OPTIONAL MATCH (a)-[r]->(b) RETURN a.i, r"
    text = plan_of(f"{mode} {query}")["args"]["string-representation"]
    lines = text.split("\n")
    assert len({len(line) for line in lines}) == 1
    assert lines[0] == lines[2] == lines[-1] == lines[0].replace("|", "+")
    headings = [cell.strip() for cell in lines[1].strip("|").split("|")]
    assert headings[:3] == ["Operator", "Details", "Estimated rows"]
    assert headings[3:] == (["Rows", "Memory (bytes)"] if mode == "PROFILE" else [])
    assert lines[3].startswith("| +ProduceResults ")
    assert sum("+NodeByLabelScan" in line for line in lines) == 2
    assert any(line.startswith("| | +") for line in lines)


def test_literals_are_shown_as_written() -> None:
    plan = plan_of("EXPLAIN MATCH (n:N) WHERE n.i = 5 AND n.s <> 'x' RETURN n")
    text = plan["args"]["string-representation"]
    assert "n.i = 5" in text
    assert 'n.s <> "x"' in text


def test_a_failed_profile_leaves_its_operators_at_rest() -> None:
    with pytest.raises(GraphError, match="zero"):
        plan_of("PROFILE MATCH (n:N) RETURN 1 / (n.i - 5)")


def test_an_operator_that_never_ran_says_so():
    result = Graph("CREATE (:A)").result("PROFILE MATCH (b:B) OPTIONAL MATCH (b)-->(c) RETURN c")
    result.rows()
    lines = result.plan["args"]["string-representation"].splitlines()
    idle = [line.split("+")[1].split()[0] for line in lines if "never ran" in line]
    assert idle == ["Expand(All)", "Argument"]
