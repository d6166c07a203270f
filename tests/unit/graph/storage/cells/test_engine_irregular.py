"""Statements on graphs whose entities each have a few of many keys and labels."""

import re
from random import Random
from typing import Any

import pytest
from neo4j.time import DateTime

from rayft.graph.engine import Engine, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet

pytestmark = pytest.mark.extended(needs="generated cases")

MAPS = [
    {f"k{(i * 7 + n * n) % 400}": [i, "a", [1.5]][n % 3] for n in range(i % 6)} for i in range(300)
]
LOAD = "UNWIND $maps AS map CREATE (n:$(keys(map)))-[r:R]->(n) SET n = map, r += map"


def rows(*texts: str, maps: list[Any] = MAPS) -> list[tuple[Any, ...]]:
    """Run statements on a new graph, and return the rows of the last one."""
    engine, now = Engine(), DateTime(2024, 1, 1)
    transaction = Transaction(engine, Root.empty(), IdAllocator(0, 0), now=now, random=Random(0))
    return [transaction.run(engine.prepare(text), {"maps": maps}).rows() for text in texts][-1]


@pytest.mark.parametrize("maps", [MAPS, [{}] * 50])
@pytest.mark.parametrize("x", ["n", "r"])
def test_keys_labels_and_properties_of_many_entities(x: str, maps: list[Any]) -> None:
    read = (
        f"MATCH (n)-[r]->() UNWIND [1, 2] AS i RETURN keys({x}), labels(n), properties({x}), id(n)"
    )
    found = rows(LOAD, read, maps=maps)
    assert len(found) == 2 * len(maps)
    by_id = dict(zip(sorted({row[-1] for row in found}), maps, strict=True))
    for keys, labels, properties, node in found:
        assert properties == by_id[node] and keys == list(properties) and {*labels} == {*keys}


@pytest.mark.parametrize("function", ["keys", "properties"])
def test_many_deleted_nodes_have_no_properties_to_ask_for(function: str) -> None:
    with pytest.raises(GraphError, match="deleted"):
        rows(LOAD, f"MATCH (n) DETACH DELETE n RETURN {function}(n)")


def test_the_schema_follows_a_change_of_a_rare_key() -> None:
    types = (
        "CALL db.schema.relTypeProperties() YIELD propertyName, propertyTypes "
        "WHERE propertyName = 'rare' RETURN propertyTypes"
    )
    change = "MATCH ()-[r]->() WITH r LIMIT 1 SET r.rare = "
    assert rows(LOAD, change + "1", types, change + "['a']", types) == [(["StringArray"],)]


NAMED = (
    "UNWIND range(0, 299) AS i CREATE (:N:$('L' + i % 90) {id: i})",
    "MATCH (a:N), (b:N) WHERE b.id = a.id * 7 % 300 OR b.id = 0 "
    "CREATE (a)-[:$('L' + (a.id + b.id) % 90)]->(b)",
)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("count", [1, 5, 100])
@pytest.mark.parametrize(
    ("pattern", "test"),
    [
        ("(x:$(name))", "name IN labels(x)"),
        ("(x) WHERE name IN labels(x)", "name IN labels(x)"),
        ("()-[x:$(name)]->()", "type(x) = name"),
        ("()-[x:$any([name, 'L1'])]-()", "type(x) IN [name, 'L1']"),
        ("()-[x:$all([name, 'L1'])]->()", "type(x) = name AND name = 'L1'"),
        ("()-[x:$([])]->(:L3)", "true"),
        ("()-[x]->() WHERE name = type(x)", "type(x) = name"),
        ("()-[x]->() WHERE type(x) IN [name, null, 1, name]", "type(x) = name"),
        ("(:N {id: 0})<-[x:$(name)]-()", "type(x) = name"),
        ("(:N {id: i})-[x]-() WHERE type(x) = name", "type(x) = name"),
    ],
)
def test_rows_find_entities_by_names_that_are_values(pattern: str, test: str, count: int) -> None:
    names = f"UNWIND range(0, {count}) AS i WITH i, 'L' + i % 95 AS name"
    plain = re.sub(r":\$\w*\(.*?\)| WHERE .*", "", pattern)
    result = "RETURN i, id(x) ORDER BY i, id(x)"
    expected = rows(*NAMED, f"{names} MATCH {plain} WITH * WHERE coalesce({test}) {result}")
    assert expected and rows(*NAMED, f"{names} MATCH {pattern} {result}") == expected


def test_rows_that_see_each_other_are_written_as_columns() -> None:
    engine, now = Engine(), DateTime(2024, 1, 1)
    transaction = Transaction(engine, Root.empty(), IdAllocator(0, 0), now=now, random=Random(0))
    for text in (
        "CREATE (o:Order {sum: 0}) FOREACH (i IN range(1, 500) | "
        "MERGE (o)-[:HAS {i: i}]->(:Line {before: o.sum}) CREATE (:Line {before: [1, 0.5][i % 3]}) "
        "SET o.sum = o.sum + i)",
        "MATCH (o)-[r]->(line) RETURN o.sum, r.i, line.before ORDER BY r.i",
    ):
        found = transaction.run(engine.prepare(text)).rows()
    assert found == [(125_250, i, i * (i - 1) // 2) for i in range(1, 501)]
    written = transaction.write_set
    assert len(written.steps) < 100 and WriteSet(written.merged).rows == 1_000
    assert transaction.root.node_count == 1_001
