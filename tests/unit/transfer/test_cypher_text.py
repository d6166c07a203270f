"""Values as text: literals make the same value again, and nothing controls a terminal."""

import math
from random import Random
from uuid import UUID

import pytest
from neo4j.spatial import CartesianPoint, WGS84Point
from neo4j.time import Date, DateTime, Duration, Time
from pytz import FixedOffset, timezone

from rayft.actors.base.json_values import json_value
from rayft.graph.cypher.syntax.literals import cypher_name, literal, shown
from rayft.graph.engine import Engine, Transaction
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.values.number_vectors import NumberVector
from rayft.graph.values.spreadsheets import guarded, unguarded

ENGINE = Engine()

VALUES = [
    True,
    -5,
    0.1,
    1e300,
    math.inf,
    -math.inf,
    "quotes \" ' \\ and \n lines \x00 \x1b[31m \u2028 😀",
    [1, 2, 3],
    ["a", "b"],
    Date(1815, 12, 10),
    Time(12, 30, 1, 5),
    Time(12, 30, tzinfo=FixedOffset(90)),
    DateTime(2020, 1, 2, 3, 4, 5, 678),
    timezone("Europe/Berlin").localize(DateTime(2020, 7, 2, 3, 4, 5)),
    Duration(months=14, days=-3, seconds=5, nanoseconds=7),
    CartesianPoint((1.5, -2.0)),
    WGS84Point((1.5, -2.0, 3.0)),
    UUID("9e32e8b5-6f8c-4c8c-b0d2-0f6f1c3a5d7e"),
    bytes(range(256)),
    NumberVector.of([1.5, -2], 4),
    -(2**63),
]


@pytest.mark.parametrize("value", VALUES, ids=str)
def test_a_literal_has_the_value(value: object) -> None:
    transaction = Transaction(
        ENGINE, Root.empty(), IdAllocator(0, 0), now=DateTime(2024, 1, 1), random=Random(3)
    )
    ((found,),) = transaction.run(ENGINE.prepare(f"RETURN {literal(value)}"), {}).rows()
    assert found == value and type(found) is type(value)


def test_text_for_people() -> None:
    assert (
        shown([None, 1.0, "a\x1b[2J", Date(2020, 1, 2)]) == r'[NULL, 1.0, "a\u001b[2J", 2020-01-02]'
    )
    assert shown({"a b": math.nan}) == "{`a b`: NaN}"
    assert [cypher_name(name) for name in ("ok_1", "1x", "a`b")] == ["ok_1", "`1x`", "`a``b`"]


def test_json_has_no_value_that_json_lacks() -> None:
    assert json_value([math.nan, b"ab", Date(2020, 1, 2), Duration(days=1)]) == [
        "NaN",
        "YWI=",
        "2020-01-02",
        "P1D",
    ]
    assert json_value(WGS84Point((1, 2))) == {"x": 1.0, "y": 2.0, "srid": 4326}


@pytest.mark.parametrize(
    ("text", "cell"),
    [
        ("=1+1", "'=1+1"),
        ("@SUM(A1)", "'@SUM(A1)"),
        ("-5 degrees", "'-5 degrees"),
        ("\t=1", "'\t=1"),
        ("'=1", "''=1"),
        ("'tis", "'tis"),
        ("a=1", "a=1"),
        ("", ""),
    ],
)
def test_formulas_stay_text(text: str, cell: str) -> None:
    assert guarded(text) == cell
    assert unguarded(cell) == text
