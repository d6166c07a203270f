"""Builds the variables of ``variables.py`` as vectors, for transactions with many events.

Each function returns the elements of a list as one vector. UNWIND passes slices of that vector on,
so no Python object is made for an event unless the trigger's query needs one.

These parameters recur:

* ``entity`` says whether nodes or relationships are meant.
* ``how`` is ``SET`` or ``REMOVED``.
* ``word`` is the map key that holds the entity, such as "node" in ``{node, key, old, new}``.

An ``UpdateColumn`` holds the changes of one property or label. Its ``old`` is None for a label, and
its ``ranks`` give the order of the events.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import numpy as np

from rayft.graph.library.triggers.events import Events
from rayft.graph.library.triggers.updates import UpdateColumn, Updates, alive, in_rank_order
from rayft.graph.storage.capture.touched import CREATE, UPDATE
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import Root
from rayft.graph.values.nested.lists import ListVector
from rayft.graph.values.nested.structs import MapVector
from rayft.graph.values.references import ColumnarValue, concat_values
from rayft.graph.values.vector import IntArray, Kind, Vector

SET: Final = "set"
REMOVED: Final = "removed"


def as_list(parts: Sequence[Vector]) -> Any:
    """Make a parameter whose value is the list of the elements of all ``parts``."""
    parts = [part for part in parts if len(part)]
    return ColumnarValue(_one_list(concat_values(parts))) if parts else []


def as_map(groups: dict[str, Vector]) -> Any:
    """Make a parameter whose value maps each name to the list of its elements."""
    lists = [_one_list(elements) for elements in groups.values()]
    return ColumnarValue(MapVector(lists, tuple(groups))) if groups else {}


def as_label_groups(groups: dict[str, Vector]) -> Any:
    """Make a parameter that lists a map of ``label`` and ``vertices`` for each label."""
    if not groups:
        return []
    sizes = np.array([len(nodes) for nodes in groups.values()], np.int64)
    nodes = ListVector.of_elements(sizes, concat_values(list(groups.values())))
    return as_list([_maps(label=Vector.objects(list(groups), Kind.STRING), vertices=nodes)])


def created(events: Events, root: Root, entity: str) -> Vector:
    """Return the created nodes or relationships that still exist."""
    ids = np.array(events.get((entity, CREATE), ()), np.int64)
    return _entities(entity, ids[alive(root, entity, ids)])


def properties(events: Events, root: Root, entity: str, how: str, word: str) -> list[Vector]:
    """The maps of the properties that were set or removed. ``word`` is the key of the entity."""
    columns = _selected(events, root, entity, how, of_labels=False)
    return [_joined(columns, lambda column: _details(column, entity, how, word))] if columns else []


def properties_by_key(events: Events, root: Root, entity: str, how: str) -> dict[str, Vector]:
    """Return the maps of the properties that were set or removed, grouped by property key."""
    columns = _selected(events, root, entity, how, of_labels=False)
    return _by_name(columns, lambda column: _details(column, entity, how, entity))


def labels_by_name(events: Events, root: Root, how: str) -> dict[str, Vector]:
    """Return the nodes on which a label was set or removed, grouped by label."""
    columns = _selected(events, root, NODE, how, of_labels=True)
    return _by_name(columns, lambda column: _entities(NODE, column.ids))


def event_maps(events: Events, root: Root, entity: str, event: str, word: str) -> list[Vector]:
    """Memgraph's maps for created or updated entities, each of which has an ``event_type``."""
    if event == CREATE:
        entities = created(events, root, entity)
        event_type = Vector.constant(f"created_{word}", len(entities))
        return [_maps(event_type=event_type, **{word: entities})]
    maps = []
    columns = []
    for how, column in _updates(events, root, entity):
        what = "label" if column.old is None else "property"
        event_type = Vector.constant(f"{how}_{word}_{what}", len(column.ids))
        details = _details(column, entity, how, word)
        maps.append(MapVector([event_type, *details.fields], ("event_type", *details.keys)))
        columns.append(column)
    return [in_rank_order(maps, columns)] if columns else []


def _updates(events: Events, root: Root, entity: str) -> Iterator[tuple[str, UpdateColumn]]:
    """Yield the updates of the entities that still exist, divided into settings and removals."""
    for column in Updates.of(events.get((entity, UPDATE), ())).columns:
        exists = alive(root, entity, column.ids)
        is_set = column.new.data if column.old is None else ~column.new.null_mask()
        for how, mask in ((SET, exists & is_set), (REMOVED, exists & ~is_set)):
            if mask.any():
                yield how, column.where(mask)


def _selected(
    events: Events, root: Root, entity: str, how: str, *, of_labels: bool
) -> list[UpdateColumn]:
    """Return the settings or the removals, either of labels or of properties."""
    updates = _updates(events, root, entity)
    return [each for done, each in updates if done == how and (each.old is None) is of_labels]


def _details(column: UpdateColumn, entity: str, how: str, word: str) -> MapVector:
    """Make a map for each update, with the entity and either the label or the key and values."""
    owners = {word: _entities(entity, column.ids)}
    name = Vector.constant(column.name, len(column.ids))
    if column.old is None:
        return _maps(**owners, label=name)
    if how == REMOVED:
        return _maps(**owners, key=name, old=column.old)
    return _maps(**owners, key=name, old=column.old, new=column.new)


def _by_name(
    columns: list[UpdateColumn], elements: Callable[[UpdateColumn], Vector]
) -> dict[str, Vector]:
    """Group events by label or key, in the order of each group's first event."""
    groups: dict[str, list[UpdateColumn]] = {}
    for column in sorted(columns, key=lambda column: column.ranks.item(0)):
        groups.setdefault(column.name, []).append(column)
    return {name: _joined(group, elements) for name, group in groups.items()}


def _joined(columns: list[UpdateColumn], elements: Callable[[UpdateColumn], Vector]) -> Vector:
    """Convert each column with ``elements``, and merge the results in the order of the events."""
    return in_rank_order([elements(column) for column in columns], columns)


def _entities(entity: str, ids: IntArray) -> Vector:
    return Vector(Kind.NODE if entity == NODE else Kind.RELATIONSHIP, ids)


def _maps(**fields: Vector) -> MapVector:
    return MapVector(list(fields.values()), tuple(fields))


def _one_list(elements: Vector) -> ListVector:
    return ListVector.of_elements(np.array([len(elements)], np.int64), elements)
