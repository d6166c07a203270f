"""Keywords as names: each may stand wherever it is clear that a name is meant, as in Neo4j."""

import pytest

from rayft.graph.cypher.parser.lexer import ANY_NAMES
from rayft.graph.engine import Engine

pytestmark = pytest.mark.extended(needs="generated cases")

ENGINE = Engine()
WORDS = sorted(word.lower() for word in ANY_NAMES - {"NAME"})
CONSTANTS = {"true", "false", "null"}
BOOLEANS = {"true", "false"}

# Places -> the words that mean something else there (Neo4j takes constants for values, too).
PLACES: dict[str, set[str]] = {
    "MATCH (?) RETURN 1": set(),
    "MATCH (?:A {x: 1})-[r]->(b) WHERE ?.x = 1 RETURN ?.x, ?": BOOLEANS,
    "MATCH (a)-[?:R]->(b) RETURN ?": set(),
    "MATCH ()-[?]->() RETURN type(?) AS x": BOOLEANS,
    "MATCH (? WHERE ?.x = 1)-[r]->() RETURN ?": BOOLEANS,
    "MATCH ? = (a)-->(b) RETURN ?": set(),
    "UNWIND [1] AS ? RETURN DISTINCT ?": set(),
    "WITH 1 AS ? WHERE ? = 1 AND 1 IN [?] RETURN ?, 2 AS b ORDER BY ? DESC LIMIT 1": set(),
    "WITH true AS ? WHERE NOT ? OR ? XOR ? RETURN [?], {a: ?}, (?), toString(?)": set(),
    "WITH 'a' AS ? WHERE ? STARTS WITH ? AND ? IS NOT NULL RETURN 1": set(),
    "WITH 1 AS ?, 2 AS b RETURN CASE WHEN ? = 1 THEN ? ELSE ? END AS x": set(),
    "WITH 1 AS ? RETURN CASE ? WHEN 1 THEN 2 END AS x": set(),
    "WITH 1 AS ? RETURN CASE 1 WHEN ? THEN 2 END AS x": set(),
    "MATCH (?) RETURN ? {.a, b: 1} AS x": set(),
    "WITH [1] AS ? RETURN ?[0] AS x": BOOLEANS | {"not"},
    "RETURN any(? IN [1] WHERE ? = 1) AS x": set(),
    "RETURN [? IN [1] WHERE ? = 1 | ?] AS x": set(),
    "RETURN reduce(? = 0, i IN [1] | ?) AS x": set(),
    "MATCH (?:A) SET ?.x = 1, ? += {a: 1}, ?:B REMOVE ?.x, ?:B": BOOLEANS,
    "MATCH (a:A), (?:B) DETACH DELETE a, ?": BOOLEANS,
    "MERGE (?:A {x: 1}) ON CREATE SET ?.y = 1 RETURN ?": BOOLEANS,
    "CREATE (?:A) RETURN ?": set(),
    "FOREACH (? IN [1] | CREATE (:A {x: ?}))": set(),
    "WITH 1 AS ? CALL (?) { RETURN ? AS q } RETURN q": set(),
    "CALL db.labels() YIELD label AS ? RETURN ?": set(),
    "MATCH (?) WHERE EXISTS { (?)-->() } AND (?)-->() RETURN [(?)-->(b) | b]": set(),
    "MATCH (n:?:B) WHERE n:? SET n:? REMOVE n:?": set(),
    "MATCH (n:B|?)-[:?|R*1..2]->(:!?) RETURN n": set(),
    "MATCH (n {?: 1}) WHERE n.? = $? SET n.? = 1": set(),
    "MATCH (n) RETURN n {.?, b: 1} AS ?": set(),
    "RETURN {?: 1}.? AS ?": set(),
    "CREATE INDEX ? IF NOT EXISTS FOR (?:?) ON (?.?)": set(),
    "CREATE CONSTRAINT ? FOR (n:A) REQUIRE n.x IS UNIQUE": set(),
    "DROP INDEX ? IF EXISTS": set(),
}


@pytest.mark.parametrize("place", PLACES)
def test_every_keyword_is_a_name(place: str) -> None:
    refused: dict[str, str] = {}
    for word in WORDS:
        try:
            ENGINE.prepare(place.replace("?", word))
        except Exception as error:
            refused[word] = str(error)
    assert refused.keys() == PLACES[place], refused


# Queries as object mappers and tools for language models write them.
QUERIES = [
    "MATCH (start)-->(end) RETURN end",
    "MATCH (order:Order) WHERE order.id = $id RETURN order",
    "MATCH (order:Order {id: $id}) WITH order SKIP 0 LIMIT 1 SET order.total = 5 RETURN order",
    "MATCH (start:base {entity_id: $a}) WITH start MATCH (end:base {entity_id: $b})"
    " MERGE (start)-[r:DIRECTED]-(end) SET r += $properties RETURN r, start, end",
    "UNWIND $rows AS row MATCH (start:__KGBuilder__ {__tmp_internal_id: row.start_node_id}),"
    " (end:__KGBuilder__ {__tmp_internal_id: row.end_node_id})"
    " WITH start, end, row CALL apoc.merge.relationship(start, row.type, {}, row.properties, end,"
    " row.properties) YIELD rel RETURN elementId(rel)",
    "MATCH (order:Order) RETURN CASE WHEN order.a = 1 THEN 2 ELSE order.b END AS end ORDER BY end",
    "MATCH (n) OPTIONAL MATCH path = (n)-[*..2]-(end) RETURN end.name, count(DISTINCT end) AS all",
]


@pytest.mark.parametrize("text", QUERIES)
def test_queries_of_tools(text: str) -> None:
    ENGINE.prepare(text)
