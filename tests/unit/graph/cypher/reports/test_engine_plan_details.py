"""The details of EXPLAIN are Cypher."""

import re

import pytest

from tests.unit.graph.engine_support import Graph


def details_of(text):
    graph = Graph()
    graph.result("CREATE (:A {v: 1})-[:R]->(:`B b`), (:`B b`), (:`B b`)").rows()
    stack, found = [graph.result("EXPLAIN " + text).plan], []
    while stack:
        node = stack.pop()
        found.append(re.sub(r"anon_\d+", "anon", node["args"].get("Details", "")))
        stack += node["children"]
    return found


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("MATCH (a:A {v: 1}) RETURN a", "a:A {v: 1}"),
        ("MATCH (:A)-[:R]->(b) RETURN b", "(anon)-[anon:R]->(b)"),
        ("MATCH ()-[r:R]->() RETURN r", "(anon)-[r:R]->(anon)"),
        ("MATCH (`a b`:`B b`) RETURN `a b`", "`a b`:`B b`"),
        ("MATCH (a:A) WHERE a.v > 1 OR a.`w w` = '@n1' RETURN a", 'a.`w w` = "@n1" OR a.v > 1'),
        ("MATCH (a:A) RETURN a {.v, .*, w: -(1 + a.v)} AS m", "a {.v, .*, w: -(1 + a.v)} AS m"),
        ("MATCH (a:A) RETURN a.v AS v ORDER BY v DESC SKIP 1 LIMIT 2", "v DESC SKIP 1 LIMIT 2"),
        ("MATCH (a:A) RETURN a.v AS v, count(*) AS n", "a.v AS v, count(*) AS n"),
        ("MATCH (a:A) RETURN count(*)", "count( (:A) ) AS `count(*)`"),
        ("MATCH p = (a:A)-[r]->(b) RETURN p", "p = (a)-[r]-(b)"),
        ("MATCH (a:A)-[r:R*2..]->(b) RETURN r", "(a)-[r:R*2..]->(b)"),
        ("MATCH (a:A) ((x)-[:R]->()<--(y)){1,3} (b) RETURN x", "(a) ((x)...(y)){1,3} (b)"),
        ("MATCH p = SHORTEST 2 (a:A)-->+()<--(b) RETURN p", "p = SHORTEST 2 (a)...(b)"),
        ("MATCH (a:A) WHERE NOT EXISTS { (a)-->(:A) } RETURN a", "NOT EXISTS { ... }"),
        ("MATCH (a:A) RETURN [(a)-->(b) | b.v] AS l", "COLLECT { ... RETURN anon } AS anon"),
        ("UNWIND [1, null] AS x RETURN DISTINCT x", "[1, null] AS x"),
        ("CALL db.labels() YIELD label AS l RETURN l", "db.labels() YIELD label AS l"),
        ("CREATE (a:A {v: $v})-[r:R]->(a)", "(a:A {v: $v}), (a)-[r:R]->(a)"),
        ("MATCH (a:A) SET a += {v: 1}, a:B", "SET a += {v: 1} SET a:B"),
        ("MERGE (a:A {v: 1}) ON CREATE SET a.w = 2", "(a:A {v: 1}) ON CREATE SET a.w = 2"),
    ],
)
def test_an_operator_says_what_it_does_in_cypher(text, shown):
    found = details_of(text)
    assert shown in found
    others = " ".join(found).replace('"@n1"', "")
    assert "@" not in others and "Direction" not in others
