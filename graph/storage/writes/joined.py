"""Joins consecutive steps that each create a few relationships into one step, for speed.

A write set has a step for each type, so a batch of irregular data has hundreds of tiny steps, and
each would pay for dozens of NumPy calls. The result is the same.

This halves the time of ``UNWIND $rows AS x MATCH (a:E {id: x.a}), (b:E {id: x.b}) CREATE
(a)-[:$(x.type)]->(b)`` for batches of 1,000 rows in a graph with 3,000 types.

A *write set* is the list of a transaction's changes, which are its *steps*. ``apply.py`` calls
``with_joined_creations`` just before it applies them, so the log keeps the original steps.
"""

from collections.abc import Collection
from dataclasses import dataclass
from itertools import groupby
from typing import Any

import numpy as np

from rayft.graph.storage.entity_changes import (
    NewRelationship,
)
from rayft.graph.storage.schema import ANY_TYPE, Schema
from rayft.graph.storage.write_set import CreateRelationships, Step, WriteSet
from rayft.graph.values.vector import IntArray, Vector

# Below ``_STEPS_MIN`` steps, applying them one by one is faster. A step with more than
# ``_ROWS_MAX`` rows amortizes its own overhead.
_STEPS_MIN = 24  # tuning only; tests vary it from 2 to 8
_ROWS_MAX = 512  # tuning only; tests vary it from 1 to 16
# The maximum number of steps to join into one, so that other threads can run in between.
_STEPS_MAX = 1_024  # tuning only; tests vary it from 2 to 16


@dataclass(slots=True)
class JoinedRelationships(CreateRelationships):
    """A step that creates relationships of several types without indexes or constraints.

    This step is never encoded.

    ``steps`` are original steps, which preserve the order in which names first appear. Row ``i``
    has the type of ``steps[places[i]]``.
    """

    steps: list[NewRelationship | CreateRelationships]
    places: IntArray


def with_joined_creations(write_set: WriteSet, schema: Schema) -> WriteSet:
    """Return an equivalent write set in which small relationship creations are combined."""
    if len(write_set.steps) < _STEPS_MIN:
        return write_set
    # Leave a mix of single-entity changes as it is. It is checked without arrays, which would no
    # longer be possible with a columnar operation among the steps.
    if write_set.entity_changes is not None and set(map(type, write_set.steps)) != {
        NewRelationship
    }:
        return write_set

    def keys_of(step: Any) -> tuple[str, ...] | None:
        """Return the keys by which a step is grouped; None if it cannot be joined."""
        kind = type(step)
        if kind is NewRelationship or (kind is CreateRelationships and len(step.ids) <= _ROWS_MAX):
            return tuple(step.properties) if may_join(schema, step.type, step.properties) else None
        return None

    steps: list[Step] = []
    for keys, group in groupby(write_set.steps, keys_of):
        run_of_steps = list(group)
        if keys is None or len(run_of_steps) < _STEPS_MIN:
            steps += run_of_steps
        else:
            steps += [
                _join_steps(run_of_steps[at : at + _STEPS_MAX])
                for at in range(0, len(run_of_steps), _STEPS_MAX)
            ]
    return WriteSet(steps, is_checked=write_set.is_checked)


def may_join(schema: Schema, type_name: str, keys: Collection[str]) -> bool:
    """Whether no index or constraint concerns new relationships of a type with these keys."""
    if type_name in schema.by_type or type_name in schema.guarded.types:
        return False
    return not any(index.info.properties[0] in keys for index in schema.by_type.get(ANY_TYPE, ()))


def unjoined(steps: list[Step]) -> list[Step]:
    """Return ``steps`` with each ``JoinedRelationships`` replaced by its original steps."""
    found: list[Step] = []
    for step in steps:
        found += step.steps if type(step) is JoinedRelationships else [step]
    return found


def _join_steps(steps: list[Any]) -> JoinedRelationships:
    """Combine creations that have the same property keys into one step, sorted by id."""
    rows: list[tuple[int, int, int, int]] = []
    values: dict[str, list[Any]] = {key: [] for key in steps[0].properties}
    for place, step in enumerate(steps):
        if is_single := type(step) is NewRelationship:
            rows.append((step.id, step.source, step.target, place))
        else:
            columns = step.ids.tolist(), step.sources.tolist(), step.targets.tolist()
            rows += zip(*columns, [place] * len(step.ids), strict=True)
        for key, value in step.properties.items():
            values[key] += [value] if is_single else value.to_list()
    table = np.array(rows, dtype=np.int64).T
    order = table[0].argsort()
    ids, sources, targets, places = table.take(order, axis=1)
    properties = {key: Vector.from_values(column).take(order) for key, column in values.items()}
    return JoinedRelationships(ids, steps[0].type, sources, targets, properties, steps, places)
