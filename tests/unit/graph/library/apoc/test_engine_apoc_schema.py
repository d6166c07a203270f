"""apoc.meta.graph, apoc.schema.* and apoc.any.property, which tools learn the schema from."""

import pytest

from rayft.graph.errors import SchemaError
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized


@pytest.fixture
def people() -> Graph:
    return Graph(
        "CREATE INDEX people FOR (p:Person) ON (p.name)",
        "UNWIND range(1, 20) AS i CREATE (p:Person {name: 'n' + i % 4})-[:IN {since: i}]->(:City)",
    )


def test_counts_by_label_and_type(people: Graph) -> None:
    ((nodes, relationships),) = people.run("CALL apoc.meta.graph()")
    assert [node.properties for node in nodes] == [
        {"name": "City", "count": 20},
        {"name": "Person", "count": 20},
    ]
    assert [r.properties for r in relationships] == [
        {"type": "IN", "count": 20, "in": 20, "out": 20}
    ]


def test_indexes_and_their_values(people: Graph) -> None:
    asked = "CALL apoc.schema.nodes() YIELD label, properties, type, size, valuesSelectivity AS s"
    assert people.run(f"{asked} RETURN label, properties, type, size, size * s") == [
        ("Person", ["name"], "RANGE", 20, 4.0)
    ]
    ((found,),) = people.run("CALL apoc.schema.properties.distinct('Person', 'name')")
    assert sorted(found) == ["n0", "n1", "n2", "n3"]
    with pytest.raises(SchemaError, match="no index"):
        people.run("CALL apoc.schema.properties.distinct('City', 'name')")


def test_each_index_has_its_type_and_labels(people: Graph) -> None:
    people.run("CREATE FULLTEXT INDEX FOR (n:Person|City) ON EACH [n.name]")
    people.run("CREATE VECTOR INDEX FOR (n:City) ON n.place")
    asked = "CALL apoc.schema.nodes($c) YIELD label, type RETURN label, type ORDER BY type"
    rows = [(["Person", "City"], "FULLTEXT"), ("Person", "RANGE"), ("City", "VECTOR")]
    assert people.run(asked, c={}) == rows
    assert people.run(asked, c={"labels": ["City"]}) == rows[::2]
    assert people.run(asked, c={"excludeLabels": ["City"]}) == [rows[1]]


@pytest.mark.parametrize("rule", ["UNIQUE", "KEY"])
@pytest.mark.parametrize(("entity", "kind"), [("(e:E)", "nodes"), ("()-[e:E]-()", "relationships")])
def test_the_index_of_a_constraint_is_a_range_index(rule: str, entity: str, kind: str) -> None:
    graph = Graph(f"CREATE CONSTRAINT FOR {entity} REQUIRE e.id IS {rule}")
    assert graph.column(f"CALL apoc.schema.{kind}() YIELD type RETURN type") == ["RANGE"]


def test_any_property(people: Graph) -> None:
    query = "MATCH (p)-[r {since: 1}]->() RETURN apoc.any.property({}, 'x')"
    for thing, key in (("p", "name"), ("r", "since"), ("null", "x")):
        query += f", apoc.any.property({thing}, '{key}')"
    assert people.run(query) == [(None, "n1", 1, None)]
