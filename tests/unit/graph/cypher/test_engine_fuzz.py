"""Spoiled queries from a fixed seed; ``python -m tests.queries.fuzz`` runs as many as one likes."""

import pytest

from rayft.graph.errors import CypherSemanticError, CypherTypeError, LimitError
from tests.queries.fuzz.check import Fuzzer, fuzz
from tests.queries.fuzz.seeds import SEEDS
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")


def test_nothing_but_our_errors_comes_out():
    fuzzer = Fuzzer()
    assert fuzz(7, 1_200, fuzzer) == []
    # Neither all good nor all bad, or little would be tested.
    assert min(fuzzer.outcomes.values()) > 100


def test_the_queries_to_spoil_are_good():
    fuzzer = Fuzzer()
    for text in SEEDS:
        fuzzer.check(text)
    assert fuzzer.outcomes["refused"] == 0


@pytest.mark.parametrize(
    ("opening", "closing"),
    [("(1 < ", " < 3)"), ("CASE 1 WHEN > ", " THEN 1 END"), ("CASE WHEN true THEN ", " END")],
)
def test_nested_expressions_take_time_in_proportion(opening, closing):
    # Each level once evaluated its operand twice, or took too much of the stack.
    graph = Graph("CREATE ({x: 1})")
    depth = 60
    assert graph.run(f"MATCH (n) RETURN {opening * depth}n.x{closing * depth} AS v")


def test_subqueries_in_the_properties_of_merge():
    graph = Graph("CREATE (:B), (:B)")
    text = (
        "MATCH (b:B) WITH count(b) AS c MERGE (n:A {x: COUNT { (:B) } + c})-[:R]->(m:C) RETURN n.x"
    )
    assert graph.column(text) == graph.column(text) == [4]
    assert graph.value("MATCH (n:A) RETURN count(n)") == 1
    with pytest.raises(CypherSemanticError, match="write SET after the MERGE"):
        graph.run("MERGE (n:A) ON MATCH SET n.y = EXISTS { (n)-->() }")


def test_arguments_of_procedures_have_their_types():
    graph = Graph("CREATE (:A)")
    for value in ({"a": 1}, 1, [1]):
        with pytest.raises(CypherTypeError, match="must be String but was"):
            graph.run("CALL db.awaitIndex($i)", i=value)


def test_ranges_at_the_ends_of_64_bits():
    graph = Graph()
    most = 2**63 - 1
    assert graph.column("UNWIND range($a, $b) AS x RETURN x", a=most - 1, b=most) == [
        most - 1,
        most,
    ]
    with pytest.raises(LimitError):
        graph.run("UNWIND range($a, $b) AS x RETURN x", a=-most, b=5)
