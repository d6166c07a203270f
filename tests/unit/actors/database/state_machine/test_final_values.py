"""The bytes that a replica receives do not depend on the values that a commit has overwritten."""

import numpy as np
import pytest
from neo4j.time import Date

from rayft.actors.database.state_machine.embedded_replicas import log_search
from rayft.actors.database.state_machine.embedded_replicas.final_values import (
    blank_intermediate_values,
)
from rayft.graph.storage.write_set import SetNodeProperty, WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.values.vector import Vector

ROWS = 300
OVERWRITTEN = 7
MAKERS = {
    "integer": lambda number: number,
    "float": lambda number: number / 4,
    "boolean": lambda number: number % 2 == 0,
    "string": lambda number: f"text {number}",
    "date": lambda number: Date.from_ordinal(730_000 + number),
    "embedding": lambda number: [float(number)] * 64,
    "list": lambda number: [f"text {number}"],
    "mixed": lambda number: number if number % 5 == 0 else f"text {number}",
}


def commit(values: list[object], last: object) -> list[WriteSet]:
    """Set a property of many nodes, and then overwrite it for one of them."""
    first = SetNodeProperty(np.arange(ROWS), "p", Vector.from_values(values))
    second = SetNodeProperty(np.array([OVERWRITTEN]), "p", Vector.from_values([last]))
    return [WriteSet([first]), WriteSet([second])]


@pytest.mark.parametrize("make", MAKERS.values(), ids=MAKERS)
def test_an_overwritten_value_leaves_no_trace(make) -> None:
    values = [make(number) for number in range(ROWS)]
    sent = []
    for secret in (make(1_001), make(1_002)):
        values[OVERWRITTEN] = secret
        logged = [encode(one, matrices=True) for one in commit(values, make(0))]
        sent.append(log_search._graph_changes_of(logged))
    assert sent[0] == sent[1]
    values[OVERWRITTEN] = None
    (step,) = log_search.decode_logged(sent[0][0]).steps
    assert step.values.to_list() == values


def test_a_column_of_numbers_is_blanked_without_python_objects(monkeypatch) -> None:
    write_sets = commit(list(range(ROWS)), 0)
    monkeypatch.delattr(Vector, "to_list")
    assert blank_intermediate_values(write_sets) == {0}
    assert write_sets[0].steps[0].values.data[OVERWRITTEN] == 0
