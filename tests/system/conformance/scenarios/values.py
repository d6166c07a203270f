"""Every type, both ways: as a parameter, as a property, and as a result."""

import math
import uuid
from collections.abc import Mapping
from datetime import timedelta, timezone
from typing import Any

import pytz
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time
from neo4j.vector import Vector

from tests.system.conformance.scenario import Node, Path, Relationship, Scenario
from tests.system.conformance.steps import run

__all__ = ["VALUES"]

EAST = timezone(timedelta(hours=5, minutes=30))
PARIS = pytz.timezone("Europe/Paris")
ZONED = PARIS.localize(DateTime(2024, 7, 1, 12, 0, 0, 5000))

# By the name of the scenario: values that can be parameters, properties and results.
PROPERTIES: Mapping[str, list[Any]] = {
    "booleans": [True, False],
    "integers at every limit of their encoding": [
        0,
        -1,
        -16,
        -17,
        127,
        -128,
        -129,
        128,
        32_767,
        32_768,
        -32_768,
        -32_769,
        2**31 - 1,
        2**31,
        -(2**31),
        -(2**31) - 1,
        2**53 + 1,
        2**63 - 1,
        -(2**63),
    ],
    "floats": [0.1, -0.0, 1e-308, 1.7976931348623157e308, math.inf, -math.inf, 1.0, math.nan],
    "strings": ["", "a'b\"c\\d\n\t", "ü 漢字 🐍", "x" * 15, "x" * 16, "x" * 256, "x" * 70_000],
    "dates": [Date(2024, 2, 29), Date(1, 1, 1), Date(9999, 12, 31), Date(1969, 12, 31)],
    "local times": [Time(0, 0, 0, 0), Time(23, 59, 59, 999_999_000)],
    "local datetimes": [DateTime(1969, 12, 31, 23, 59, 59, 1000), DateTime(2024, 7, 1, 12, 0, 0)],
    "datetimes with an offset": [DateTime(2024, 7, 1, 12, 0, 0, 123_456_000, tzinfo=EAST)],
    "datetimes with a zone's name": [ZONED],
    "durations": [
        Duration(days=-3, seconds=5, nanoseconds=999_999_000),
        Duration(),
        Duration(days=400),
    ],
}
POINTS = [
    CartesianPoint((1.5, -2.5)),
    CartesianPoint((1.0, 2.0, 3.0)),
    WGS84Point((13.4, 52.5)),
    WGS84Point((13.4, 52.5, 100.0)),
]
BYTES = [b"", bytes(range(256)), b"x" * 70_000]
LISTS = [[], [1, 2, 3], ["a", ""], [0.5, -1.5], [True], [Date(2024, 1, 1), Date(2025, 1, 1)]]
UUIDS = [uuid.UUID(int=0), uuid.UUID("f81d4fae-7dec-11d0-a765-00a0c91e6bf6")]
VECTORS = [
    Vector([1.5, -0.25, 0.0], "f32"),
    Vector([0.1], "f64"),
    Vector([-128, 127], "i8"),
    Vector([-(2**15)], "i16"),
    Vector([2**31 - 1], "i32"),
    Vector([2**63 - 1], "i64"),
]
NESTED = [
    [1, "a", None, 2.5, [True, [[]]], {"k": "v"}],
    {},
    {"a": 1, "b": {"c": [None, {"d": 2}]}},
    {f"key {i}": i for i in range(300)},
    list(range(20_000)),
]


def _both_ways(name: str, values: list[Any], **settings: Any) -> Scenario:
    """As a parameter that comes back, and as a property that is read later."""
    steps = [run("RETURN $x AS x", {"x": value}, keys=["x"], rows=[[value]]) for value in values]
    store = run(
        "UNWIND $xs AS pair CREATE (:N {at: pair[0], x: pair[1]})",
        {"xs": [*map(list, enumerate(values))]},
    )
    load = run("MATCH (n:N) RETURN n.x ORDER BY n.at", rows=[[value] for value in values])
    return Scenario(name, (*steps, store, load), **settings)


GRAPH = """CREATE (a:Stop:First {name: 'a'})-[:GOES {minutes: 3}]->(b:Stop {name: 'b'})
           <-[:GOES {minutes: 4}]-(c:Stop {name: 'c'})"""
A = Node(("First", "Stop"), {"name": "a"})
B, C = Node(("Stop",), {"name": "b"}), Node(("Stop",), {"name": "c"})
AB, CB = Relationship("GOES", {"minutes": 3}), Relationship("GOES", {"minutes": 4})

VALUES = (
    Scenario("null", (run("RETURN $x AS x, null AS y", {"x": None}, rows=[[None, None]]),)),
    *(_both_ways(name, values) for name, values in PROPERTIES.items()),
    _both_ways("bytes", BYTES, needs=frozenset({"bytes"})),
    _both_ways("points", POINTS, needs=frozenset({"points"})),
    _both_ways("vectors", VECTORS, since=(6, 0)),
    _both_ways("UUIDs", UUIDS, since=(6, 1)),
    _both_ways("lists", LISTS),
    _both_ways(
        "times with an offset",
        [Time(12, 34, 56, 789_012_000, tzinfo=pytz.FixedOffset(330))],
        needs=frozenset({"times with an offset"}),
    ),
    _both_ways(
        "nanoseconds and months",
        [
            Time(1, 2, 3, 4),
            DateTime(2024, 1, 1, 0, 0, 0, 999_999_999),
            Duration(months=14, days=-3, seconds=5, nanoseconds=1),
            Duration(months=-1),
        ],
        needs=frozenset({"nanoseconds"}),
    ),
    Scenario(
        "nested lists and maps",
        tuple(run("RETURN $x AS x", {"x": value}, rows=[[value]]) for value in NESTED),
    ),
    Scenario(
        "the hour that comes twice keeps its offset",
        (
            run(
                "WITH datetime({epochSeconds: $x, timezone: 'Europe/Paris'}) AS x "
                "RETURN x.offset, x.epochSeconds",
                {"x": 1_729_989_000},
                rows=[["+02:00", 1_729_989_000]],
            ),
            run(
                "WITH datetime({epochSeconds: $x, timezone: 'Europe/Paris'}) AS x "
                "RETURN x.offset, x.epochSeconds",
                {"x": 1_729_992_600},
                rows=[["+01:00", 1_729_992_600]],
            ),
        ),
    ),
    Scenario(
        "a node",
        (
            run(
                "CREATE (n:B:A {x: 1, y: [1, 2]}) RETURN n",
                rows=[[Node(("A", "B"), {"x": 1, "y": [1, 2]})]],
            ),
            run("CREATE (n) RETURN n", rows=[[Node()]]),
            run("MATCH (n:A) RETURN elementId(n) = toString(id(n))", rows=[[True]]),
        ),
    ),
    Scenario(
        "a relationship",
        (
            run(GRAPH),
            run("MATCH (:First)-[r]->() RETURN r", rows=[[AB]]),
        ),
    ),
    Scenario(
        "a path, with a step against its direction",
        (
            run(GRAPH),
            run(
                "MATCH p = (:First)-[:GOES]->()<-[:GOES]-() RETURN p",
                rows=[[Path((A, AB, B, CB, C), back=(1,))]],
            ),
            run("MATCH p = (:First) RETURN p", rows=[[Path((A,))]]),
        ),
    ),
    Scenario(
        "a path that meets a node twice",
        (
            run("CREATE (a:X)-[:R {i: 1}]->(b:Y)-[:R {i: 2}]->(a)"),
            run(
                "MATCH p = (:X)-[:R]->()-[:R]->() RETURN p",
                rows=[
                    [
                        Path(
                            (
                                Node(("X",)),
                                Relationship("R", {"i": 1}),
                                Node(("Y",)),
                                Relationship("R", {"i": 2}),
                                Node(("X",)),
                            )
                        )
                    ]
                ],
            ),
        ),
    ),
    Scenario(
        "entities inside lists and maps",
        (
            run(GRAPH),
            run(
                "MATCH (a:First)-[r]->(b) RETURN {nodes: [a, b], deep: [[r]]} AS x",
                rows=[[{"nodes": [A, B], "deep": [[AB]]}]],
            ),
        ),
    ),
)
