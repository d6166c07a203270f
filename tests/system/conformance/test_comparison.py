"""The comparison sees what differs: else no scenario could fail."""

import math
from typing import Any

import pytest
from neo4j.spatial import CartesianPoint
from neo4j.time import Duration

from tests.system.conformance.runners.wire import decode, encode
from tests.system.conformance.scenario import (
    ANYTHING,
    Node,
    Path,
    Relationship,
    Scenario,
    differences,
)
from tests.system.conformance.steps import run

A, B = {"node": ["1", ["A"], {}]}, {"node": ["2", [], {"x": {"integer": "1"}}]}
AB, BA = ({"relationship": ["3", "R", *ends, {}]} for ends in (["1", "2"], ["2", "1"]))
NODE_A, NODE_B, R = Node(("A",)), Node((), {"x": 1}), Relationship("R")


@pytest.mark.parametrize(
    ("expected", "seen", "same"),
    [
        (1, {"integer": "1"}, True),
        (1, {"float": encode(1.0)["float"]}, False),
        (-0.0, encode(0.0), False),
        (math.nan, encode(math.nan), True),
        (None, None, True),
        ([1, {"a": "b"}], [{"integer": "1"}, {"map": {"a": "b"}}], True),
        ([1], [{"integer": "1"}, {"integer": "1"}], False),
        ({"a": 1}, {"map": {}}, False),
        (CartesianPoint((1, 2)), encode(CartesianPoint((1.0, 2.0))), True),
        (Duration(days=1), encode(Duration(hours=24)), False),
        (NODE_B, B, True),
        (NODE_A, B, False),
        (Path((NODE_A, R, NODE_B)), {"path": [A, AB, B]}, True),
        (Path((NODE_A, R, NODE_B)), {"path": [A, BA, B]}, False),
        (Path((NODE_A, R, NODE_B), back=(0,)), {"path": [A, BA, B]}, True),
        (ANYTHING, {"integer": "1"}, True),
        (ANYTHING, None, False),
    ],
)
def test_rows(expected: Any, seen: Any, same: bool) -> None:
    scenario = Scenario("", (run("", rows=[[expected]]),))
    assert bool(differences(scenario, [{"rows": [[seen]]}])) is not same


@pytest.mark.parametrize(
    ("expected", "seen", "same"),
    [
        ({}, {"error": "Neo.X", "message": "m"}, False),
        ({"error": "Neo.X"}, {"error": "Neo.X", "message": "m"}, True),
        ({"error": "Neo.X"}, {"error": "Neo.Y", "message": "m"}, False),
        ({"error": "Neo.X"}, {"error": "", "message": "m"}, False),
        ({"error": "Neo.X"}, {"rows": []}, False),
        ({"counters": {"nodes_created": 1}}, {"counters": {"nodes_created": 2}}, False),
    ],
)
def test_errors_and_summaries(expected: dict[str, Any], seen: dict[str, Any], same: bool) -> None:
    scenario = Scenario("", (run("", **expected),))
    assert bool(differences(scenario, [seen])) is not same


@pytest.mark.parametrize("value", [0, -(2**63), 0.1, "ü", b"\x00\xff", [None, {"a": [True]}]])
def test_values_survive_the_wire(value: Any) -> None:
    assert decode(encode(value)) == value


def test_a_driver_without_codes_must_still_fail() -> None:
    scenario = Scenario("", (run("", error="Neo.X"),))
    assert not differences(scenario, [{"error": "", "message": "m"}], has_codes=False)
    assert differences(scenario, [{"rows": []}], has_codes=False)
