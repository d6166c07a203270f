"""Random queries and updates over a small graph of people, cities and films."""

from collections.abc import Callable
from random import Random

__all__ = ["GRAPH", "statement"]

_NAMES = ["Ada", "Bob", "Cy", "Dora", "Eve", "Finn", "Gus", "Hana", "Ida", "Jo"]
GRAPH = (
    *(
        f"CREATE (:Person {{name: '{name}', age: {20 + 7 * i % 40}, height: {1.5 + i / 20}}})"
        for i, name in enumerate(_NAMES)
    ),
    "UNWIND ['Rome', 'Oslo', 'Lima'] AS name CREATE (:City {name: name, size: size(name)})",
    "UNWIND range(1, 5) AS i CREATE (:Film:Old {title: 'Film ' + i, year: 1990 + i * 5})",
    "MATCH (a:Person), (b:Person) WHERE a.age < b.age AND (a.age + b.age) % 3 = 0"
    " CREATE (a)-[:KNOWS {since: a.age + b.age}]->(b)",
    "MATCH (a:Person), (c:City) WHERE a.age % 3 = c.size % 3 CREATE (a)-[:LIVES_IN]->(c)",
    "MATCH (a:Person), (f:Film) WHERE (a.age + f.year) % 4 = 0"
    " CREATE (a)-[:LIKES {stars: a.age % 5}]->(f)",
)

_PATTERNS = (
    "(a:Person)",
    "(a:Person)-[r:KNOWS]->(b:Person)",
    "(a:Person)-[r]-(b)",
    "(a:Person)-[r:LIKES]->(b:Film)",
    "(a)-[r:LIVES_IN]->(b:City)<-[:LIVES_IN]-(c:Person)",
    "(a:Person)-[:KNOWS*1..2]->(b:Person)",
    "(a:Film|City)",
    "(a:Person {name: 'Ada'})--(b)",
)
_CONDITIONS = (
    "a.age > 30",
    "a.name STARTS WITH 'A' OR a.age < 25",
    "a.name IN ['Ada', 'Bob', null]",
    "NOT a.age = 34",
    "a.missing IS NULL",
    "EXISTS { (a)-[:LIKES]->(:Film {year: 1995}) }",
    "COUNT { (a)--() } > 3",
    "size(a.name) = 3 XOR a.age % 2 = 0",
    "a:Person AND a.age <> null",
    "(a)-[:KNOWS]->()",
    "any(x IN labels(a) WHERE x = 'Old')",
)
_VALUES = (
    "a.name",
    "a.age",
    "a",
    "a {.name, .age}",
    "labels(a)",
    "[(a)-[:LIKES]->(f) | f.year][0] IS NULL",
    "a.age / 10",
    "a.age * 1.5",
    "coalesce(a.name, a.title)",
    "CASE WHEN a.age > 30 THEN 'old' ELSE 'young' END",
    "COUNT { (a)-[:KNOWS]->() }",
    "toString(a.age) + 'x'",
)
_AGGREGATES = (
    "count(*)",
    "count(DISTINCT a.age)",
    "sum(a.age)",
    "avg(a.age)",
    "min(a.name)",
    "max(a.age)",
    "stDev(a.age)",
    "percentileCont(a.age, 0.5)",
    "percentileDisc(a.age, 0.3)",
    "size(collect(a.name))",
)
_UPDATES = (
    "SET a.age = a.age + 1 RETURN a.age",
    "SET a += {age: null, seen: true}",
    "SET a.x = 1, a.y = a.x RETURN a.x, a.y",
    "SET a = {name: 'x'} RETURN a",
    "SET a:Seen:Person",
    "REMOVE a.age, a:Person RETURN labels(a)",
    "REMOVE a.missing",
    "DETACH DELETE a",
    "CREATE (a)-[:MADE {at: 1}]->(n:New {of: a.name}) RETURN n, a.name",
    "MERGE (n:Group {age: a.age % 3}) ON CREATE SET n.new = true ON MATCH SET n.new = false",
    "MERGE (a)-[m:MADE]->(n:New) RETURN count(m)",
    "FOREACH (i IN range(1, 2) | CREATE (:Copy {name: a.name, i: i}))",
    "WITH a LIMIT 0 CREATE (:Never)",
)


def _projection(random: Random) -> str:
    items = random.sample(_VALUES, random.randint(1, 2))
    if random.random() < 0.4:
        items.append(random.choice(_AGGREGATES))
    distinct = random.choice(("", "", "", "DISTINCT "))
    return distinct + ", ".join(items)


def _read(random: Random) -> str:
    return f"{_matched(random)} RETURN {_projection(random)}"


def _through(random: Random) -> str:
    """A query in two steps; what LIMIT keeps is determined by the order."""
    order = random.choice(("a.name", "a.age DESC, a.name", "a.name DESC"))
    kept = random.choice(("LIMIT 3", "SKIP 2", "SKIP 1 LIMIT 2"))
    return (
        f"{_matched(random)} WITH DISTINCT a ORDER BY {order}, a.title {kept}"
        f" OPTIONAL MATCH (a)-[:KNOWS]->(f) RETURN {_projection(random)}, count(f) AS friends"
    )


def _subquery(random: Random) -> str:
    inner = random.choice(
        (
            "MATCH (a)-[:KNOWS]->(x) RETURN count(x) AS n",
            "MATCH (a)-[r:LIKES]->(x) RETURN x.title AS n ORDER BY n LIMIT 1",
            "UNWIND [1, 2] AS n RETURN n",
            "RETURN a.age AS n UNION RETURN 1 AS n",
        )
    )
    return f"{_matched(random)} WITH DISTINCT a CALL (a) {{ {inner} }} RETURN a.name, n"


def _update(random: Random) -> str:
    return f"{_matched(random)} WITH DISTINCT a {random.choice(_UPDATES)}"


def _union(random: Random) -> str:
    joined = random.choice(("UNION", "UNION ALL"))
    one, other = random.sample(("a.name", "a.age", "a.title", "1"), 2)
    return f"{_matched(random)} RETURN {one} AS x {joined} {_matched(random)} RETURN {other} AS x"


def _matched(random: Random) -> str:
    where = f" WHERE {random.choice(_CONDITIONS)}" if random.random() < 0.7 else ""
    return f"MATCH {random.choice(_PATTERNS)}{where}"


_FORMS: tuple[Callable[[Random], str], ...] = (_read, _through, _subquery, _update, _union)


def statement(random: Random) -> str:
    return random.choice(_FORMS)(random)
