"""apoc.merge.node and apoc.merge.relationship, which tools write graphs with."""

import pytest

from rayft.graph.errors import GraphError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized


def test_nodes_and_relationships() -> None:
    graph = Graph()
    rows = [
        {"from": "a", "to": "b", "type": "KNOWS", "properties": {"since": 1}},
        {"from": "a", "to": "b", "type": "KNOWS", "properties": {"since": 2}},
        {"from": "a", "to": "a", "type": "LIKES", "properties": {}},
    ]
    text = (
        "UNWIND $data AS row"
        " CALL apoc.merge.node(['Person'], {id: row.from}, {}, {}) YIELD node AS source"
        " CALL apoc.merge.node(['Person'], {id: row.to}, {new: true}, {met: true}) YIELD node"
        " CALL apoc.merge.relationship(source, row.type, {}, row.properties, node) YIELD rel"
        " RETURN DISTINCT 'done'"
    )
    assert graph.run(text, data=rows) == [("done",)]
    assert graph.run("MATCH (n:Person) RETURN n.id, n.new, n.met ORDER BY n.id") == [
        ("a", None, True),
        ("b", True, True),
    ]
    assert graph.run("MATCH ()-[r]->() RETURN type(r), r.since ORDER BY type(r)") == [
        ("KNOWS", 1),
        ("LIKES", None),
    ]


def test_without_yield() -> None:
    graph = Graph()
    graph.run("CALL apoc.merge.node(['A', 'B'], {id: 1}, {x: 2})")
    assert graph.run("MATCH (n:A:B) RETURN n.id, n.x") == [(1, 2)]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("CALL apoc.merge.node(['A'])", "takes 2 to 4 argument"),
        ("CALL apoc.merge.node(['A'], $p)", "at least one identifying property"),
        ("CALL apoc.merge.node(['A'], {a: 1}) YIELD rel RETURN rel", "Unknown procedure output"),
        ("CALL apoc.merge.node(['A'], {a: null})", "[Nn]ull"),
        ("CALL apoc.merge.node([null], {a: 1})", "Null"),
    ],
)
def test_what_is_refused(text: str, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        Graph("CREATE ()").run(text, p={})
