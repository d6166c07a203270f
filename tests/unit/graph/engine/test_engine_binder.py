"""A variable keeps its meaning and its value, whatever it is called and whatever is written."""

from __future__ import annotations

import pytest
from engine_support import Graph

from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.engine import Engine


@pytest.fixture(params=[ALWAYS, NEVER], ids=["generated", "operators"])
def graph(request):
    graph = Graph(
        "CREATE (:User {id: 1, team: 1}), (:User {id: 2, team: 1}), (:User {id: 3, team: 2})"
    )
    graph.engine = Engine()
    graph.engine.code_generation = request.param
    return graph


@pytest.mark.parametrize("value", ["$u.team", "$u['team']", "properties($u).team", "[$u][0].team"])
@pytest.mark.parametrize(
    "write",
    [
        "SET u.team = 2",
        "REMOVE u.team",
        "FOREACH (x IN [2] | SET u.team = x)",
        "CALL (u) { SET u.team = 2 }",
        "MERGE (v:User {id: 1}) ON MATCH SET v.team = 2",
        "CALL apoc.create.setProperty(u, 'team', 2) YIELD node",
    ],
)
def test_a_value_of_an_entity_in_a_parameter_is_read_before_a_later_write(graph, value, write):
    inner = f"WITH $u AS u, {value} AS old {write} WITH old MATCH (m:User {{team: old}}) RETURN m"
    call = "MATCH (u:User {id: 1}) CALL apoc.cypher.doIt($inner, {u: u}) YIELD value"
    assert graph.column(f"{call} RETURN value.m.id", inner=inner) == [2]


@pytest.mark.parametrize("rows", [1, 100])
@pytest.mark.parametrize("items", ["team: null, .*", ".*, team: null", ".*, team, .*"])
def test_an_entry_of_a_map_projection_replaces_a_property(graph, items, rows):
    text = f"MATCH (u {{id: 1}}) UNWIND range(1, $n) AS i WITH u, null AS team RETURN u {{{items}}}"
    assert graph.column(text, n=rows) == [{"id": 1, "team": None}] * rows
