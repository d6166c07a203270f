"""Shortcuts that must show in nothing but time: each against the long way."""

import numpy as np
import pytest

from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.extended(needs="large data")

_ROWS = 3_000
_PROBES = [0, 1, 1.0, -0.0, "1", "2", "no such text", True, None, [1], 2**62, -1]


@pytest.fixture(scope="module")
def people() -> Graph:
    graph = Graph()
    graph.run(
        "UNWIND range(0, $last) AS i CREATE (:P {id: i, age: (i * 7919) % 83, name:"
        " CASE i % 5 WHEN 0 THEN null ELSE ['ann', 'bob', 'al', ''][i % 4] END})",
        last=_ROWS - 1,
    )
    graph.run("MATCH (a:P), (b:P {id: (a.id * 17 + 1) % $rows}) CREATE (a)-[:K]->(b)", rows=_ROWS)
    graph.run("MATCH (a:P), (b:P {id: (a.id * 5 + 2) % 50}) CREATE (a)-[:K]->(b)")
    return graph


def test_counts_of_the_store_are_those_of_a_scan() -> None:
    graph = Graph("UNWIND range(1, 9) AS i CREATE (:A {x: i, y: CASE WHEN i > 4 THEN i END})")
    graph.run("MATCH (n {x: 9}) DELETE n")
    graph.run("MATCH (n {x: 8}) REMOVE n.y")
    graph.run("MATCH (n {x: 7}) SET n.y = null")
    text = "MATCH (n) RETURN count(*), count(n), count(n.x), count(n.y), count(n.z)"
    assert graph.run(text) == [(8, 8, 8, 2, 0)]
    assert graph.run(text.replace("RETURN", "WHERE n.x > 0 RETURN")) == [(8, 8, 8, 2, 0)]
    with_label = "MATCH (n:A) RETURN count(n), count(n.y)"
    assert graph.run(with_label) == [(8, 2)]


def test_groups_are_numbered_as_they_appear(people: Graph) -> None:
    ages = people.column("MATCH (n:P) RETURN n.age")
    assert people.column("MATCH (n:P) RETURN DISTINCT n.age") == list(dict.fromkeys(ages))
    counted = people.run("MATCH (n:P) RETURN n.age, count(*), min(n.id), max(n.id)")
    assert [row[0] for row in counted] == list(dict.fromkeys(ages))
    for age, count, first, last in counted:
        places = [place for place, value in enumerate(ages) if value == age]
        assert (count, first, last) == (len(places), places[0], places[-1])


def test_aggregates_share_a_property(people: Graph) -> None:
    ages = people.column("MATCH (n:P) RETURN n.age")
    text = "MATCH (n:P) RETURN min(n.age), max(n.age), sum(n.age), count(n.age)"
    assert people.run(text) == [(min(ages), max(ages), sum(ages), len(ages))]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("test", ["STARTS WITH 'a'", "ENDS WITH 'b'", "CONTAINS 'l'"])
def test_strings_that_repeat_are_tested_alike(people: Graph, test: str) -> None:
    many = people.column(f"MATCH (n:P) RETURN n.name {test}")
    single = Graph(chunk_rows=1)
    single.root = people.root
    assert many == single.column(f"MATCH (n:P) RETURN n.name {test}")
    assert None in many and True in many and False in many


@pytest.mark.parametrize(
    "pattern", ["(a:P)", "(a:P)-->(b)", "(a:P)-->(b)<--(c)", "(a:P)-->(b) WHERE a.age = 3"]
)
def test_a_limit_gives_the_first_rows(people: Graph, pattern: str) -> None:
    text = f"MATCH {pattern} RETURN a.id"
    all_rows, count = set(people.run(text)), people.value(f"MATCH {pattern} RETURN count(*)")
    for limit in (1, 63, 64, 65, 700, 5_000):
        assert len(people.run(f"{text} LIMIT {limit}")) == min(limit, count)
        for rows in (1_000, 8_192):
            other = Graph(chunk_rows=rows)
            other.root = people.root
            assert set(other.run(f"{text} LIMIT {limit}")) <= all_rows


def test_a_group_that_reads_have_merged_is_the_same_group() -> None:
    graph = Graph("UNWIND range(0, 9) AS i CREATE (:P {id: i})")
    link = (
        "UNWIND range(1, $n) AS i MATCH (a:P {id: i % 3}), (b:P {id: i % 10}) CREATE (a)-[:K]->(b)"
    )
    for rows in (1_500, 900, 3):
        graph.run(link, n=rows)
    graph.run("MATCH (:P {id: 1})-[r]->(:P {id: 4}) DELETE r")

    def reads() -> list[list[list[int]]]:
        found = [graph.root.expand(np.array([node]), "out") for node in range(10)]
        return [[array.tolist() for array in arrays] for arrays in found]

    before = reads()
    other = graph.root.fork()
    group = graph.root.topology.outgoing.groups[0]
    assert len(group.runs) > 1 and reads() == before
    once, again = (group.list_of(1, None, graph.root.table) for _ in range(2))
    assert once is again, "a hub's list is joined once"
    graph.run(link, n=4)
    assert [len(ids) for _, ids, _ in reads()] == [
        len(ids) + more for (_, ids, _), more in zip(before, [1, 2, 1] + [0] * 7, strict=True)
    ]
    graph.root = other
    assert reads() == before


def test_relationships_between_are_found_from_either_end() -> None:
    """Few from the first end, many from both, a hub at one end of some rows."""
    graph = Graph("UNWIND range(0, 99) AS i CREATE (:P {id: i})")
    graph.run("MATCH (a:P), (b:P) WHERE a.id < 40 OR b.id = 7 CREATE (a)-[:K]->(b)")
    pairs = graph.run("MATCH (a:P)-[r]->(b:P) WHERE a.id % 9 < 7 RETURN a.id, b.id, id(r)")
    for last in (0, 60, 99):
        text = (
            "MATCH (a:P), (b:P) WHERE a.id <= $last AND a.id % 9 < 7 WITH a, b"
            " MATCH (a)-[r]->(b) RETURN a.id, b.id, id(r)"
        )
        assert sorted(graph.run(text, last=last)) == sorted(p for p in pairs if p[0] <= last)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "values",
    [
        "i % 3",
        "CASE i % 3 WHEN 0 THEN null ELSE i % 4 END",
        "toString(i % 3)",
        "CASE i % 4 WHEN 0 THEN 1 WHEN 1 THEN '1' WHEN 2 THEN true ELSE [1] END",
        "CASE i % 3 WHEN 0 THEN 1 WHEN 1 THEN 1.0 ELSE -0.0 END",
    ],
)
def test_nodes_are_found_by_the_cells_of_a_column(values: str) -> None:
    graph = Graph(f"UNWIND range(0, 4999) AS i CREATE (:P {{x: {values}, y: i}})")
    graph.run("MATCH (n:P) WHERE n.y % 7 = 0 REMOVE n.x")
    graph.run("MATCH (n:P) WHERE n.y % 11 = 0 DELETE n")
    graph.run("MATCH (n:P) WHERE n.y % 5 = 0 SET n:Q")
    graph.run("MATCH (n:P {y: 1234}) SET n:R")
    for label in ("", ":P", ":Q", ":R", ":None"):
        places = "[i IN range(0, size($all) - 1) WHERE n.x = $all[i]]"
        found = graph.run(f"MATCH (n{label}) RETURN n.y, {places}", all=_PROBES)
        for place, probe in enumerate(_PROBES):
            expected = [y for y, equal in found if place in equal]
            text = f"MATCH (n{label} {{x: $x}}) RETURN n.y"
            assert graph.column(text, x=probe) == expected, (label, probe)
            assert graph.column(text.replace("{x", "{y: 1234, x"), x=probe) == [
                y for y in expected if y == 1234
            ]


def test_a_value_is_looked_for_in_every_row_and_after_writes() -> None:
    graph = Graph("UNWIND range(0, 9) AS i CREATE ({x: i % 2, y: i})")
    assert graph.column("UNWIND [1, 2] AS i MATCH (n {x: $x}) RETURN n.y + i", x=1) == [
        2,
        4,
        6,
        8,
        10,
        3,
        5,
        7,
        9,
        11,
    ]
    assert graph.run("UNWIND [1, 0, 5, 5] AS i MERGE (n {x: 5}) RETURN count(DISTINCT n)") == [(1,)]
    assert graph.run("MATCH (n {x: 5}) SET n.x = 1 WITH n MATCH (m {x: 1}) RETURN count(m)") == [
        (6,)
    ]
    assert graph.run("MATCH (n {x: 5}) RETURN n") == graph.run("MATCH (n {nothing: 5}) RETURN n")
