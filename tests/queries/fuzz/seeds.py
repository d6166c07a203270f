"""Queries to spoil: good ones that together use the whole language, and calls made at random."""

from pathlib import Path
from random import Random

from rayft.graph.cypher.functions.registry import descriptions

__all__ = ["GRAPH", "LITERALS", "SEEDS", "VALUES", "random_call", "random_operation"]

# What the queries run over: every kind of property, parallel relationships, a loop, a hub.
GRAPH = """
CREATE (a:A:B {x: 1, s: 'one', l: [1, 2]}), (b:A {x: 2.5, s: 'two', d: date('2024-02-29')}),
  (c:B {x: 'three', p: point({x: 1, y: 2})}), (d:C {b: true, u: duration('P1M2DT3S')}), (e),
  (a)-[:R {w: 1}]->(b), (a)-[:R {w: 2}]->(b), (b)-[:S]->(c), (c)-[:R]->(a), (d)-[:T {w: 0.5}]->(d),
  (a)-[:S]->(d), (a)-[:S]->(e)
"""

_HERE = Path(__file__).parent
SEEDS = tuple((_HERE / "queries.txt").read_text().splitlines())
# Values of all types, as text; n, r and p are a node, a relationship and a path.
LITERALS = tuple((_HERE / "values.txt").read_text().splitlines())
# Each also as a parameter, of which nothing is known before the query runs.
VALUES = LITERALS + tuple(f"$v{number}" for number in range(len(LITERALS))) * 2
_OPERATORS = (
    "+",
    "-",
    "*",
    "/",
    "%",
    "^",
    "||",
    "=",
    "<>",
    "<",
    "<=",
    ">",
    ">=",
    "AND",
    "OR",
    "XOR",
    "IN",
    "=~",
    "CONTAINS",
    "STARTS WITH",
    "ENDS WITH",
    "IS NULL OR",
    "IS NORMALIZED OR",
    ":: LIST<ANY> AND",
)
_AROUND = "MATCH p = (n)-[r]->() RETURN {} AS v"


def random_call(random: Random) -> str:
    """A query that calls a function with values of any type."""
    function = random.choice(descriptions())
    count = len(list(function.arguments())) + random.choice((-1, 0, 0, 0, 0, 0, 0, 1))
    arguments = ", ".join(random.choice(VALUES) for _ in range(count))
    return _AROUND.format(f"{function.name}({arguments})")


def random_operation(random: Random) -> str:
    """A query with a few operators between values of any type."""
    text = random.choice(VALUES)
    for _ in range(random.randint(1, 3)):
        text = f"({text}) {random.choice(_OPERATORS)} {random.choice(VALUES)}"
    suffix = random.choice(("", "", ".x", "[0]", "[1..]", "['a']", ".year", ":A"))
    return _AROUND.format(f"({text}){suffix}")
