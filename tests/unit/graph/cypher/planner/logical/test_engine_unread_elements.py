"""Pruning drops the variable of a repeated element only if nothing depends on it."""

import pytest

from tests.unit.graph.engine_support import Graph


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [
        ("((x)-[r]->(y)){1,2}", 5),
        ("((x)-[r]->(x)){1,2}", 0),
        ("((x)-[r]->(y) WHERE 1 = 2){2}", 0),
        ("((x)-[r]->(y) WHERE EXISTS { (y)-->(:End) }){1,2}", 1),
        ("((x)-[r]->(y) WHERE EXISTS { ()-[r]->(:End) }){1,2}", 1),
        ("-[r*2]->(b WHERE EXISTS { ()-[r*2]->(:End) })-[*0]->", 1),
    ],
)
def test_a_variable_that_only_its_pattern_reads_keeps_its_meaning(pattern, matches):
    graph = Graph("CREATE ()-[:R]->()-[:R]->()-[:R]->(:End)")
    assert graph.value(f"MATCH () {pattern} () RETURN count(*)") == matches
