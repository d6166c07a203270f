"""A small shop, and the statements and parameters with which applications use it."""

from pathlib import Path
from random import Random
from typing import Any

from rayft.graph.cypher.codegen import NEVER
from rayft.graph.engine import Engine
from tests.unit.graph.engine_support import Graph

USERS = 40

_SCRIPT = (
    *(
        f"CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.{key} IS UNIQUE"
        for label, key in (
            ("User", "id"),
            ("User", "email"),
            ("Product", "id"),
            ("Order", "id"),
            ("Category", "id"),
        )
    ),
    "CREATE INDEX FOR (p:Product) ON (p.price)",
    "CREATE INDEX FOR (p:Product) ON (p.name)",
    "UNWIND range(0, $n - 1) AS i CREATE (:User {id: i, name: 'user ' + i, email: i + '@shop',"
    " age: CASE WHEN i % 7 > 0 THEN 18 + i % 30 END, tags: ['a', 't' + i % 3],"
    " joined: date('2020-01-01') + duration({days: i})})",
    "UNWIND range(0, 12) AS i CREATE (:Category {id: i, name: 'category ' + i})",
    "UNWIND range(1, 12) AS i MATCH (a:Category {id: i}), (b:Category {id: (i - 1) / 3})"
    " CREATE (a)-[:IN]->(b)",
    "UNWIND range(0, $n - 1) AS i MATCH (c:Category {id: 4 + i % 9})"
    " CREATE (:Product {id: i, name: 'product ' + i, price: i / 2 * 0.25, stock: 9})-[:IN]->(c)",
    "UNWIND range(0, 4 * $n - 1) AS i"
    " MATCH (a:User {id: i % $n}), (b:User {id: (i * i + i / $n) % $n})"
    " CREATE (a)-[:FOLLOWS {since: 2000 + i % 9}]->(b)",
    "UNWIND range(0, 3 * $n - 1) AS i MATCH (u:User {id: i % ($n - 3)})"
    " CREATE (u)-[:PLACED {by: 'app'}]->(o:Order {id: i, total: i % 50 * 1.5,"
    " state: ['open', 'paid'][i % 2], at: datetime('2024-01-01T00:00Z') + duration({hours: i})})"
    " WITH o, i UNWIND [i, 7 * i + 1] AS k MATCH (p:Product {id: k % $n})"
    " CREATE (o)-[:HAS {count: 1 + k % 3}]->(p)",
)


def shop(users: int = USERS) -> Graph:
    graph = Graph()
    graph.engine = Engine()
    graph.engine.code_generation = NEVER
    for text in _SCRIPT:
        graph.run(text, n=users)
    return graph


def statements() -> list[str]:
    lines = Path(__file__).with_name("small_statements.cypher").read_text().splitlines()
    return [line.removesuffix(";") for line in lines if not line.startswith("//")]


def parameters(rng: Random, users: int = USERS) -> dict[str, Any]:
    """Values for all parameters of ``statements``."""
    user, new = rng.randrange(users), rng.randrange(10**6, 10**9)
    lines = [{"id": i, "count": 2, "more": {"stock": i}} for i in rng.sample(range(users), 3)]
    return {
        "u": user,
        "o": (user + rng.randrange(1, users)) % users,
        "p": rng.randrange(users),
        "c": rng.randrange(13),
        "new": new,
        "key": "Marked",
        "price": rng.randrange(users) / 8,
        "email": f"{rng.randrange(users + 20)}@shop",
        "element": str(user),
        "ids": [rng.randrange(users + 5) for _ in range(4)],
        "jwt": {"sub": "1", "roles": ["user", "admin"]},
        "user": {"id": new, "name": "new", "email": f"{new}@shop", "tags": [1, 2.5]},
        "lines": lines,
    }
