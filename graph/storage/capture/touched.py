"""Lists the entities, labels and properties that a write set touches, as columns of ids.

Triggers and change capture both ask which entities a transaction has created, updated or deleted,
and which of their labels and properties. ``Touched`` answers from the steps alone. It reads no
graph, so it also names entities whose values have stayed the same, or that no longer exist.

A *write set* is the list of a transaction's changes (*steps*), each of one entity or of many
*rows*. For example, after ``SET n.age = 31`` on the nodes 7 and 9, ``ids(("node", "update"))`` is
``[7, 9]``, and ``keys("node")`` is ``{"age"}``.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import numpy as np

from rayft.graph.storage import entity_changes as e
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.distinct import distinct, is_ascending
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.values.arrays import spans
from rayft.graph.values.vector import IntArray

CREATE, UPDATE, DELETE = _EVENTS = ("create", "update", "delete")
Kind = tuple[str, str]  # (entity, event), such as ("node", "create")

_KINDS_OF_STEPS: Final[dict[type, Kind]] = {
    step: kind
    for kind, steps in {
        (NODE, CREATE): (e.NewNode, w.CreateNodes),
        (RELATIONSHIP, CREATE): (e.NewRelationship, w.CreateRelationships),
        (NODE, UPDATE): (
            e.NodeValue,
            w.SetNodeProperty,
            e.LabelAdded,
            w.AddLabel,
            e.LabelRemoved,
            w.RemoveLabel,
        ),
        (RELATIONSHIP, UPDATE): (e.RelationshipValue, w.SetRelationshipProperty),
        (NODE, DELETE): (e.NodeDeleted, w.DeleteNodes),
        (RELATIONSHIP, DELETE): (e.RelationshipDeleted, w.DeleteRelationships),
    }.items()
    for step in steps
}


class Cells(NamedTuple):
    """The distinct entities in which steps write one label or one property."""

    name: str
    is_label: bool
    ids: IntArray
    ranks: IntArray  # the position of each entity's first write among the rows of all updates


class Touched:
    """The steps of a write set, grouped by the kind of change."""

    __slots__ = ("_steps",)

    def __init__(self, steps: Sequence[w.Step]) -> None:
        self._steps: dict[Kind | None, list[Any]] = {}
        for step in steps:
            self._steps.setdefault(_KINDS_OF_STEPS.get(type(step)), []).append(step)

    def steps(self, kind: Kind) -> Sequence[Any]:
        return self._steps.get(kind, ())

    def rows(self, kind: Kind) -> int:
        """The number of rows in the steps of one kind."""
        singles = e.ENTITY_CHANGES
        return sum([1 if type(step) in singles else len(step.ids) for step in self.steps(kind)])

    def ids(self, kind: Kind) -> IntArray:
        """The entity of each row of one kind, in the order of the steps."""
        return _ids_of(self.steps(kind))

    def id_list(self, kind: Kind) -> list[int]:
        """Like ``ids``, but needs no array for the changes of single entities."""
        ids: list[int] = []
        for step in self.steps(kind):
            ids += (step.id,) if type(step) in e.ENTITY_CHANGES else step.ids.tolist()
        return ids

    def entities(self, entity: str) -> IntArray:
        """The nodes or relationships that are created, updated or deleted, in ascending order."""
        return distinct(np.concatenate([self.ids((entity, event)) for event in _EVENTS]))

    def keys(self, entity: str) -> set[str]:
        """The property keys that the updates of nodes or of relationships write."""
        return {
            step.key for step in self.steps((entity, UPDATE)) if isinstance(step, w.PROPERTY_STEPS)
        }

    def labels(self) -> set[str]:
        """The labels that updates add or remove."""
        return {
            step.label for step in self.steps((NODE, UPDATE)) if isinstance(step, w.LABEL_STEPS)
        }

    def cells(self, entity: str) -> Iterator[Cells]:
        """Yield the updates of nodes or of relationships, by label and property."""
        # For each (name, is label): its steps, the first row of each, and each one's row count.
        groups: dict[tuple[str, bool], tuple[list[Any], list[int], list[int]]] = {}
        row = 0
        for step in self.steps((entity, UPDATE)):
            name = (step.label, True) if isinstance(step, w.LABEL_STEPS) else (step.key, False)
            steps, starts, counts = groups.get(name) or groups.setdefault(name, ([], [], []))
            steps.append(step)
            starts.append(row)
            counts.append(1 if type(step) in e.ENTITY_CHANGES else len(step.ids))
            row += counts[-1]
        for name, (steps, starts, counts) in groups.items():
            ids = _ids_of(steps)
            ranks = spans(np.array(starts, np.int64), np.array(counts, np.int64))
            places = first_places(ids)
            yield Cells(*name, ids[places], ranks[places])


def first_places(ids: IntArray) -> IntArray | slice:
    """An index that selects the first occurrence of each id, and keeps their order."""
    if is_ascending(ids):
        return slice(None)
    order = ids.argsort(kind="stable")
    ordered = ids[order]
    is_first = np.ones(len(ids), np.bool_)
    is_first[order[1:][ordered[1:] == ordered[:-1]]] = False
    return np.flatnonzero(is_first)


def _ids_of(steps: Sequence[Any]) -> IntArray:
    """Concatenate the ids of columnar and single-entity steps, in the order of the steps."""
    arrays: list[IntArray] = []
    singles: list[int] = []
    for step in steps:
        if type(step) in e.ENTITY_CHANGES:
            singles.append(step.id)
            continue
        if singles:
            arrays.append(np.array(singles, np.int64))
            singles = []
        arrays.append(step.ids)
    if singles or not arrays:
        arrays.append(np.array(singles, np.int64))
    return arrays[0] if len(arrays) == 1 else np.concatenate(arrays)
