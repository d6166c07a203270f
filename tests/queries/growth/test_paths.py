"""The work for paths follows their answer: beside a hub, along a chain, and under a selector."""

from functools import cache
from random import Random

import pytest

from rayft.graph.cypher.operators.paths import histories
from tests.queries.growth.work import Database

pytestmark = pytest.mark.extended(needs="large data")

LINK = "UNWIND $pairs AS e MATCH (a:N {id: e[0]}), (b:N {id: e[1]}) CREATE (a)-[:R]->(b)"


def graph_of(count, pairs):
    database = Database()
    database.load("CREATE CONSTRAINT FOR (n:N) REQUIRE n.id IS UNIQUE", {})
    database.load("UNWIND range(0, $count - 1) AS i CREATE (:N {id: i})", {"count": count})
    database.load(LINK, {"pairs": pairs})
    return database


@cache
def chain(links):
    return graph_of(links + 1, [[i, i + 1] for i in range(links)])


@cache
def network(count):
    """Node 0 is a hub of 300. The nodes 1 and 2 have a city each, and 3 a tail of three nodes."""
    rng = Random(1)
    pairs = [[i, rng.randrange(count)] for i in range(count) for _ in range(3)]
    database = graph_of(count, pairs + [[i, 0] for i in range(10, 310)])
    database.load("MATCH (n:N) WHERE n.id IN [1, 2] CREATE (n)-[:IN]->(:City {id: n.id})", {})
    database.load("MATCH (n:N {id: 3}) CREATE (n)-[:R]->(:A)-[:R]->()-[:R]->(:B)", {})
    return database


@pytest.mark.parametrize("pattern", ["-[*5]-", "(()--()--()){3}", "-[*4..]-"])
def test_the_first_paths_beside_a_hub(pattern):
    text = f"MATCH p = (:N {{id: 10}}){pattern}() RETURN length(p) LIMIT 20"
    assert len(network(1_000).measure(text, {}, 20_000)[1]) == 20


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("MATCH p = ()-[:R*]->(z) WHERE NOT (z)-[:R]->() RETURN length(p)", 300),
        ("MATCH p = (:N {id: 0})-[:R*]->(z) WHERE NOT (z)-[:R]->() RETURN nodes(p)", 1),
        ("MATCH p = (:N {id: 0})-[:R]-+(z) WHERE z.id % 100 = 0 RETURN size(nodes(p))", 3),
        ("MATCH (:N {id: 0})((a)-[r]->()-->())+(z) WHERE z.id % 300 = 0 RETURN a, r", 1),
        ("MATCH p = (:N {id: 0})-[:R*]->() RETURN p ORDER BY length(p) DESC LIMIT 1", 1),
    ],
)
def test_a_chain_costs_its_length(text, rows, monkeypatch):
    made, copied = [], []
    listed, columns = histories.Histories.matrix, histories._columns
    monkeypatch.setattr(
        histories.Histories, "matrix", lambda h, t: made.append(h.length * len(t)) or listed(h, t)
    )
    monkeypatch.setattr(histories, "_columns", lambda m, c: copied.append(len(m)) or columns(m, c))
    assert len(chain(300).measure(text, {}, 20 * 300)[1]) == rows
    assert sum(made) <= 600
    assert sum(copied) < 30 * 300


@pytest.mark.parametrize(
    ("pattern", "rows"),
    [
        ("SHORTEST 3 (:N {id: 500})-[:R]-+(:N {id: 600})", 3),
        ("SHORTEST 2 (:N {id: 500})-[:R]->+(:N {id: 600})", 2),
        ("SHORTEST 2 (:N {id: 500})-[:R]->{1,2}()", 13),
        ("SHORTEST 1 (:N {id: 500})-[:R]-+()-[:IN]->(:City {id: 1})", 1),
        ("SHORTEST 2 (:City {id: 2})<-[:IN]-()-[:R]-+()-[:IN]->(:City {id: 1})", 2),
        ("SHORTEST 2 (:N {id: 500})(()-[:R]-()-[:R]-())+(:N {id: 600})", 2),
        ("SHORTEST 1 (:City {id: 2})<-[:IN]-()-[:R]->{1,2}()", 12),
        ("ANY SHORTEST (:N {id: 500})-[:R]-+(b) WHERE (b)-[:IN]->()", 2),
        ("ANY SHORTEST (:N {id: 500})-[:R]-+(b) MATCH (b)-[:IN]->(:City {id: 1})", 1),
        ("SHORTEST 2 (:N {id: 500})-[:R]-+(b:N) MATCH (b)-[:IN]->(c:City) WHERE c.id > 0", 4),
    ],
)
def test_a_selector_sees_a_small_part_of_the_graph(pattern, rows):
    """A search of the whole graph would read 120,000 ends of relationships."""
    text = f"MATCH p = {pattern} RETURN length(p)"
    assert len(network(20_000).measure(text, {}, 80_000)[1]) == rows


def test_trails_that_do_not_exist_are_not_looked_for_behind_a_bridge():
    text = "MATCH p = SHORTEST 2 (:A)-[:R]-+(:B) RETURN length(p)"
    assert network(1_000).measure(text, {}, 200_000)[1] == [(2,)]
