"""The events of a transaction: the net changes that triggers receive.

They are found by comparing the graphs before and after the transaction, for the entities in its
write set. So a value that was set twice gives one event, and a node that was created and deleted
gives none. Both graphs are read through the view of the user for whom the trigger runs, so an event
never contains anything that is hidden from that user.

Rayft's own tools record their progress in nodes called *notes*, which raise no events. A note has
exactly one label, and only the tool's property keys. Any client can create such a node. To keep
data from bypassing triggers that way, a node that turns into a note counts as deleted, and a note
that turns into an ordinary node counts as created.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.errors import CorruptionError
from rayft.graph.storage import entity_changes as e
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.value_codec import encode_value, read_value, write_value
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.values import Node, Relationship

__all__ = [
    "CREATE",
    "DELETE",
    "KINDS",
    "METADATA",
    "UPDATE",
    "Events",
    "Kind",
    "decode_events",
    "encode_events",
    "events_of",
]

CREATE, UPDATE, DELETE = "create", "update", "delete"
Kind = tuple[str, str]  # (entity, event), such as ("node", "create")
KINDS: Final = tuple(
    (entity, event) for event in (CREATE, UPDATE, DELETE) for entity in (NODE, RELATIONSHIP)
)
METADATA: Final = ("transaction", "metadata")
_ENCODED: Final = (*KINDS, METADATA)
# The events of each kind, none of the lists empty:
#   create   ids
#   update   (id, key, old value, new value), and (id, label, whether it was added)
#   delete   ``Node`` and ``Relationship`` values
#   metadata the bytes of the transaction's metadata, in a backlog
Events = dict[Kind, list[Any]]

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
# The estimated memory of one event or property as Python objects, including its entry in a trigger
# variable such as ``createdVertices``.
_EVENT_BYTES: Final = 256
# The number of entities that are read between two checks of the budget.
_PAGE: Final = 1_024  # drawn: 1..16
# Imports and writes of Ray datasets record their progress in nodes (notes) that fire no triggers.
# This maps the label of a note to its required and its optional property keys.
_NOTE_KEYS: Final[dict[tuple[str, ...], tuple[set[str], set[str]]]] = {
    ("RayftImport",): (
        {"import", "phase"},
        {"token", "files", "done", "digest"}
        | {"place", "first", "count", "made", "found", "replaced", "merged", "reason"}
        | {"position", "history", "owns"},
    ),
    ("RayftWrite",): ({"write", "task"}, {"batches"}),
}


def has_notes(root: Root) -> bool:
    """Whether a graph may contain notes: nodes in which imports record their progress."""
    return any(root.label_count(label) for (label,) in _NOTE_KEYS)


def events_of(
    steps: Sequence[w.Step],
    before: Root,
    after: Root,
    kinds: Sequence[Kind],
    budget: Budget,
    *,
    creations_update: bool = False,
) -> Events:
    """Find the events of the given kinds in the steps that turned ``before`` into ``after``.

    With ``creations_update``, the labels and properties of a new entity count as updates, as in
    APOC. Raises what ``budget`` raises.
    """
    by_kind: dict[Kind | None, list[Any]] = {}
    for step in steps:
        by_kind.setdefault(_KINDS_OF_STEPS.get(type(step)), []).append(step)
    if has_notes(before) or has_notes(after):
        _add_disguises(by_kind, before, after, budget)
    events: Events = {}
    for kind in kinds:
        (entity, event), own = kind, by_kind.get(kind, ())
        found: list[Any]
        if event == CREATE:
            found = _ids(own, entity, after, budget)
        elif event == UPDATE:
            found = _updates(own, entity, before, after, budget)
            if creations_update:
                created = _entities(by_kind.get((entity, CREATE), ()), entity, after, budget)
                found += [update for each in created for update in _as_updates(each)]
        else:
            found = _entities(own, entity, before, budget)
        if found:
            events[kind] = found
    return events


def _add_disguises(
    by_kind: dict[Kind | None, list[Any]], before: Root, after: Root, budget: Budget
) -> None:
    """Report updates that turn a node into a progress note, or back, as deletions or creations.

    Progress notes fire no triggers, so such an update could otherwise hide data from them.
    """
    pages = _pages(by_kind.get((NODE, UPDATE), ()), budget)
    for id in dict.fromkeys(id for ids in pages for id in ids):
        if before.has_node(id) and after.has_node(id):
            was_note = _is_note(before, NODE, id)
            if was_note is not _is_note(after, NODE, id):
                step = e.NodeDeleted(id)  # also serves for a creation, since only the id is read
                by_kind.setdefault((NODE, CREATE if was_note else DELETE), []).append(step)


def _existence(root: Root, entity: str) -> Callable[[int], bool]:
    return root.has_node if entity == NODE else root.has_relationship


def _is_note(root: Root, entity: str, id: int) -> bool:
    keys = _NOTE_KEYS.get(root.labels_of(id)) if entity == NODE else None
    return keys is not None and root.node_properties(id).keys() - keys[1] == keys[0]


def _ids(steps: Sequence[Any], entity: str, root: Root, budget: Budget) -> list[int]:
    """Return the ids of the entities that the write ``steps`` touch and that exist in ``root``.

    The nodes in which an import records its progress are left out (``_NOTE_KEYS``).
    """
    exists, pages = _existence(root, entity), _pages(steps, budget)
    return [id for ids in pages for id in ids if exists(id) and not _is_note(root, entity, id)]


def _pages(steps: Sequence[Any], budget: Budget) -> Iterator[list[int]]:
    """Yield the entity ids in write steps by pages, and charge the memory of their events."""
    for step in steps:
        if type(step) in e.ENTITY_CHANGES:
            budget.check()
            budget.charge(_EVENT_BYTES)
            yield [step.id]
            continue
        budget.before_rows(len(step.ids))
        for start in range(0, len(step.ids), _PAGE):
            ids = step.ids[start : start + _PAGE].tolist()
            budget.check()
            budget.charge(_EVENT_BYTES * len(ids))
            yield ids


def _updates(
    steps: Sequence[Any], entity: str, before: Root, after: Root, budget: Budget
) -> list[Any]:
    found: dict[tuple[int, str, bool], tuple[Any, ...]] = {}
    existed, exists = _existence(before, entity), _existence(after, entity)
    for step in steps:
        is_label = hasattr(step, "label")
        name = step.label if is_label else step.key
        old_of, new_of = (
            _reader(before, entity, name, is_label),
            _reader(after, entity, name, is_label),
        )
        for ids in _pages((step,), budget):
            for id in ids:
                if not (existed(id) and exists(id)):
                    continue
                if _is_note(before, entity, id) and _is_note(after, entity, id):
                    continue
                if _differ(old := old_of(id), new := new_of(id)):
                    budget.charge(_size(old) + _size(new))
                    values = (new,) if is_label else (old, new)
                    found[id, name, is_label] = (id, name, *values)
    return list(found.values())


def _reader(root: Root, entity: str, name: str, is_label: bool) -> Any:
    if is_label:
        return root.label_test(name)
    return root.node_reader(name) if entity == NODE else root.relationship_reader(name)


def _differ(old: Any, new: Any) -> bool:
    if type(old) is not type(new):
        return True
    return old != new if type(old) in (str, int, bool) else encode_value(old) != encode_value(new)


def _size(value: Any) -> int:
    """Estimate the memory of a string, byte array, list or map. Other values count as 0."""
    if isinstance(value, str | bytes | bytearray):
        return len(value)
    return 32 * len(value) if isinstance(value, list | dict) else 0


def _entities(steps: Sequence[Any], entity: str, root: Root, budget: Budget) -> list[Any]:
    """Read from ``root`` the distinct entities that write steps touch, with their properties."""
    ids = [*dict.fromkeys(_ids(steps, entity, root, budget))]
    read = root.nodes if entity == NODE else root.relationships
    found: list[Any] = []
    for start in range(0, len(ids), _PAGE):
        budget.check()
        page = read(np.array(ids[start : start + _PAGE], np.int64))
        budget.charge(sum([64 + _size(value) for each in page for value in each.values()]))
        found += page
    return found


def _as_updates(created: Node | Relationship) -> list[tuple[Any, ...]]:
    labels = created.labels if isinstance(created, Node) else ()
    values = [(created.id, key, None, value) for key, value in created.items()]
    return [*values, *[(created.id, label, True) for label in labels]]


# ------------------------------------------------------- serialization for a trigger's backlog


def encode_events(events: Events) -> bytes:
    """Encode events as a sequence of property values."""
    out = bytearray()
    for kind, found in events.items():
        write_value(out, [_ENCODED.index(kind), len(found)])
        if kind[1] not in (UPDATE, DELETE):
            for start in range(0, len(found), _PAGE):
                write_value(out, found[start : start + _PAGE])
            continue
        for event in found:
            fields = event if kind[1] == UPDATE else _fields(event)
            for value in (len(fields), *fields):
                write_value(out, value)
    return bytes(out)


def _fields(entity: Node | Relationship) -> list[Any]:
    properties = [each for pair in entity.items() for each in pair]
    if isinstance(entity, Node):
        return [entity.id, list(entity.labels), *properties]
    return [entity.id, entity.type, entity.start, entity.end, *properties]


def decode_events(data: bytes) -> Events:
    """Decode the output of ``encode_events``. Raises ``CorruptionError`` if it is damaged."""
    events: Events = {}
    values = _values(data)
    try:
        for number, count in values:
            kind = _ENCODED[number]
            found = events[kind] = []
            while len(found) < count:
                if kind[1] not in (UPDATE, DELETE):
                    found += next(values)
                    continue
                fields = tuple(islice(values, next(values)))
                found.append(fields if kind[1] == UPDATE else _entity(kind[0], fields))
    except (struct.error, ValueError, IndexError, TypeError, StopIteration) as error:
        raise CorruptionError(f"the events of a trigger are damaged: {error!r}") from error
    return events


def _values(data: bytes) -> Iterator[Any]:
    position = 0
    while position < len(data):
        value, position = read_value(data, position)
        yield value


def _entity(entity: str, fields: tuple[Any, ...]) -> Node | Relationship:
    first = 2 if entity == NODE else 4
    properties = dict(zip(fields[first::2], fields[first + 1 :: 2], strict=True))
    if entity == NODE:
        return Node(fields[0], tuple(fields[1]), properties)
    return Relationship(fields[0], fields[1], fields[2], fields[3], properties)
