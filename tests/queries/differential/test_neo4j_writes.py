"""A write leaves the graph that Neo4j leaves, except for the listed differences."""

from functools import cache
from pathlib import Path

import pytest

from rayft.graph.errors import GraphError
from tests.queries.differential.neo4j_writes import CONTENTS, ERROR, cases, digest, recorded
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="generated cases")

# ``docs/reference/cypher/differences.md`` explains these to users.
_REASONS = {
    "clauses": "Neo4j's plan may take a row through several clauses before the next row",
    "foreach": "Neo4j's plan may compute the list of a FOREACH for all rows first",
    "items": "Neo4j's plan may end an item for all rows, though no pattern reads what it writes",
    "merge": "Neo4j computes a value again when it has created a part of the pattern",
    "refused": "Rayft refuses patterns in ON CREATE SET and ON MATCH SET",
}
_LINES = Path(__file__).with_name("neo4j_write_differences.tsv").read_text().splitlines()[1:]
_DIFFERENCES = {
    (group, write): ([*map(int, numbers.split())], _REASONS[reason])
    for group, write, numbers, reason in (line.split("\t") for line in _LINES)
}
_graph = cache(Graph)


def _answer(case, text):
    graph = _graph(*case.setup).fork()
    try:
        graph.run(text, **case.parameters)
    except GraphError:
        return ERROR
    return digest(*graph.run(CONTENTS)[0])


def _checks():
    for number, case in enumerate(cases()):
        marks = [] if case.group == "position" else [pytest.mark.slow]
        yield pytest.param(case, "", marks=marks, id=f"{number}")
        yield pytest.param(
            case, "CYPHER optimizer=off ", marks=pytest.mark.slow, id=f"{number}-off"
        )


@pytest.mark.sampled(3)
@pytest.mark.parametrize(("case", "options"), [*_checks()])
def test_a_write_that_neo4j_accepts_leaves_its_graph(case, options):
    pairs = zip(case.statements, recorded()[case.group, case.write], strict=True)
    differing = [
        number
        for number, (text, expected) in enumerate(pairs)
        if expected != ERROR and _answer(case, options + text) != expected
    ]
    listed, reason = _DIFFERENCES.get((case.group, case.write), ([], ""))
    assert differing == listed, (case.write, reason)


def test_each_write_is_recorded():
    assert {(case.group, case.write) for case in cases()} == {*recorded()} >= {*_DIFFERENCES}
