"""Random reads of the graph of ``statements``, and updates that take back what they did.

Each has places for values. A read is an expression, an update a query for ``x``.
"""

import re
from random import Random

from tests.queries.referee.expressions import hole

__all__ = ["template"]

# Patterns that bind a and b, conditions, and values. <kind> is the place of a value.
_PATTERNS = (
    "(a:Person)-[e:KNOWS]->(b:Person)",
    "(a:Person)-[e:KNOWS]-(b)",
    "(a:Person {age: <age>})-[e]-(b)",
    "(a)-[e:LIKES WHERE e.stars > <small>]->(b:Film)",
    "(a:Person WHERE a.age > <age>)-[e:KNOWS|LIKES]->(b)",
    "(a:Person)-[e:LIVES_IN]->(:City)<-[:LIVES_IN]-(b:Person)",
    "(a:Person&!Film)-[e:!KNOWS]->(b:City|Film)",
    "(a:Person {name: <name>})-[:KNOWS*1..2]->(b)",
    "(a:Person {name: <name>})-[:KNOWS*0..1]-(b:Person)",
    "(a:Person {name: <name>}) ((x)-[k:KNOWS]->(y) WHERE x.age < <age>){1,2} (b)",
    "(a:Person {name: <name>})-[:KNOWS]->{0,2}(b)",
    "ANY SHORTEST (a:Person {name: <name>})-[:KNOWS]-+(b:Person)",
    "p = shortestPath((a:Person {name: <name>})-[*..4]-(b:Film))",
    "p = SHORTEST 1 (a:Person {name: <name>})--+(b:City)",
    "(a:Person), (b:City {size: <small>})",
    "(a:Person) OPTIONAL MATCH (a)-[e:LIKES]->(b:Film {year: <year>})",
    "(a:Person) OPTIONAL MATCH (b:Film) WHERE b.year > <year> + a.age",
    "(a:Person) MATCH (a)-[:KNOWS]->(b) WHERE NOT EXISTS { (b)-[:LIKES]->(:Film) }",
)
_CONDITIONS = (
    "a.age > <age>",
    "a.name STARTS WITH <letter> OR a.age < <age>",
    "a.name IN [<name>, <name>, null]",
    "a.name IN <list>",
    "NOT a.age = <age>",
    "a.height <= <number>",
    "a.missing = <any>",
    "EXISTS { (a)-[:LIKES]->(f:Film) WHERE f.year = <year> }",
    "COUNT { (a)--() } > <small>",
    "COUNT { MATCH (a)-[:KNOWS]->(f) WHERE f.age > <age> RETURN DISTINCT f } = <small>",
    "a.age <> <any> XOR a.age % 2 = 0",
    "a.name =~ <letter> + '.*'",
    "<age> < a.age < 50",
    "any(x IN labels(a) WHERE x = <name>) OR a:Person",
    "coalesce(b.name, b.title) > <name>",
    "id(a) <> id(b) AND a.age IS NOT NULL",
)
_VALUES = (
    "a.name",
    "b.name",
    "[a.name, coalesce(b.name, b.title)]",
    "a.age + <number>",
    "b[<key>]",
    "a {.name, .age, more: <any>}",
    "labels(b)",
    "CASE WHEN a.age > <age> THEN a.name ELSE <any> END",
    "COUNT { (b)<-[:KNOWS]-() }",
    "toString(a.age) + <string>",
    "a.age * a.height",
    "properties(b)",
    "size([(a)-[:LIKES]->(f) WHERE f.year > <year> | f.title])",
    "date({year: 1900 + a.age}) + <duration>",
    "a:Person AND b:Film",
)
_AGGREGATES = (
    "count(*)",
    "count(b.age)",
    "count(DISTINCT a.age % <small>)",
    "sum(a.age + <integer>)",
    "avg(b.age)",
    "min(b.name)",
    "max(a.height)",
    "stDev(a.age)",
    "percentileCont(a.age, <share>)",
    "percentileDisc(b.age, <share>)",
    "size(collect(DISTINCT b.name))",
)
# What happens to n and its like, and what is told of it before it is deleted.
_UPDATES = (
    "CREATE (n:New {p: <any>, q: <any>}) | properties(n)",
    "CREATE (n:New {p: 1, q: <any>}) SET n += <map>, n.z = n.q | properties(n)",
    "CREATE (n:New {p: 1}) SET n = <map> | properties(n)",
    "CREATE (n:New {p: <any>}) SET n.q = <any>, n.p = n.q | properties(n)",
    "CREATE (n:New {p: <list>}) SET n.p = n.p + <any> | n.p",
    "CREATE (n:New {p: <any>}) REMOVE n.p SET n:More:Old REMOVE n:New | labels(n) + keys(n)",
    "CREATE (n:New) FOREACH (i IN <list> | SET n.last = i) | properties(n)",
    "CREATE (n:New) SET n[<string>] = <any> | properties(n)",
    "CREATE (n:New)-[e:REL {p: <any>}]->(n) SET e.p = <any>, n.q = e.p | [properties(e), n.q]",
    "MERGE (n:New {p: <any>}) ON CREATE SET n.made = <any> ON MATCH SET n.found = 1"
    " | properties(n)",
    "CREATE (m:New {p: <any>}) MERGE (n:New {p: <any>}) ON MATCH SET n.found = 1"
    " DETACH DELETE m CREATE (k:New) | size(keys(k))",
    "CREATE (n:New {p: <any>}) | n.p = <any>",
)
_KIND = re.compile("<([^<> ]+)>")


def template(random: Random) -> tuple[str, bool]:
    """An update or a read, and that it does not aggregate the rows around it."""
    if random.random() < 0.25:
        update, _, told = random.choice(_UPDATES).rpartition(" | ")
        names = "n, k" if "(k:New)" in update else "n"
        made = f"{update} WITH {names}, {told} AS x DETACH DELETE {names} RETURN x"
        return _KIND.sub(lambda kind: hole(kind[1]), made), False
    matched = f"MATCH {random.choice(_PATTERNS)}"
    if random.random() < 0.7:
        matched += f" WITH a, b WHERE {random.choice(_CONDITIONS)}"
    value = random.choice(_VALUES)
    form = random.randrange(4)
    if form == 0:
        made = f"{matched} WITH {value} AS v ORDER BY v RETURN v"
    elif form == 1:
        kept = random.choice(("LIMIT 4", "SKIP 2", "SKIP 1 LIMIT 3"))
        made = f"{matched} WITH DISTINCT {value} AS v ORDER BY v DESC {kept} RETURN v"
    elif form == 2:
        made = f"{matched} RETURN {random.choice(_AGGREGATES)}"
    else:
        made = f"{matched} WITH {value} AS v, {random.choice(_AGGREGATES)} AS n"
        made += " ORDER BY v, n RETURN [v, n]"
    return _KIND.sub(lambda kind: hole(kind[1]), f"COLLECT {{ {made} }}"), False
