"""The shorter ways to an entity's final state find the same violations as the general one."""

from itertools import product
from typing import Any

import numpy as np
import pytest

from rayft.graph.storage.entity_changes import (
    LabelAdded,
    LabelRemoved,
    NewNode,
    NewRelationship,
    NodeDeleted,
    NodeValue,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.schema import (
    EXISTS,
    KEY,
    NODE,
    RELATIONSHIP,
    TYPE,
    UNIQUE,
    ConstraintSpec,
)
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import CreateConstraint, SetNodeProperty, WriteSet
from rayft.graph.storage.writes import outcome
from rayft.graph.values.vector import Vector

CONSTRAINTS = [
    ConstraintSpec("A", ("id",), UNIQUE, "unique", NODE),
    ConstraintSpec("A", ("x", "y"), KEY, "key", NODE),
    ConstraintSpec("A", ("n",), EXISTS, "exists", NODE),
    ConstraintSpec("B", ("n",), TYPE, "type", NODE, "INTEGER"),
    ConstraintSpec("R", ("id",), UNIQUE, "unique link", RELATIONSHIP),
    ConstraintSpec("S", ("n",), EXISTS, "link exists", RELATIONSHIP),
]
STEPS = [
    *[NodeValue(*step) for step in product((0, 2), ("id", "y", "n", "free"), (None, 1))],
    *[RelationshipValue(*step) for step in product((0, 1), ("id", "n"), (None, 1))],
    SetNodeProperty(np.array([0, 2]), "n", Vector.from_values([None, 1])),
    SetNodeProperty(np.array([0, 2]), "x", Vector.from_values([7, 8])),
    *[kind(2, label) for kind in (LabelAdded, LabelRemoved) for label in "AB"],
    NewNode(9, ("A", "B"), {"id": 1, "x": 2}),
    NewRelationship(9, "R", 0, 1, {"id": 5}),
    NodeDeleted(1),
    RelationshipDeleted(1),
]


@pytest.fixture(scope="module")
def root() -> Root:
    root = Root.empty()
    nodes = [
        NewNode(id, labels, {"id": id, "x": id, "y": 5, "n": 3})
        for id, labels in enumerate([("A", "B"), ("A",), ("B",)])
    ]
    links = [NewRelationship(id, type, 0, 2, {"id": id, "n": 3}) for id, type in enumerate("RS")]
    root.apply(WriteSet([*nodes, *links]))
    root.apply(WriteSet([CreateConstraint(spec, False) for spec in CONSTRAINTS]))
    return root


def states(batches: Any) -> dict[tuple[str, int], tuple[Any, ...]]:
    """Map each constraint and entity to the entity's final values."""
    return {
        (rows.rule.name, int(id)): tuple(values)
        for rows in batches
        for id, *values in zip(
            rows.ids,
            *[column if type(column) is list else column.to_list() for column in rows.columns],
            strict=True,
        )
    }


def test_the_states_are_those_of_the_general_way(root: Root) -> None:
    compared = 0
    for steps in [*zip(STEPS), *product(STEPS, repeat=2)]:
        expected = states(outcome._after_any_steps(root, steps, False))
        assert states(outcome.outcome(root, steps)) == expected, steps
        rules = root.schema.constraints
        unique = {place: values for place, values in expected.items() if rules[place[0]].indexed}
        assert states(outcome.outcome(root, steps, only_unique=True)) == unique, steps
        compared += len(unique) > 0 and unique != expected
    assert compared > 100
