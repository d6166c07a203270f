"""The events of a transaction: the net changes that triggers receive.

They are found by comparing the graphs before and after the transaction, for the entities in its
write set. So a value that was set twice gives one event, and a node that was created and deleted
gives none. Both graphs are read through the view of the user for whom the trigger runs, so an event
never contains anything that is hidden from that user. Few entities are read one by one, and many
as columns (``updates.py``).

Rayft's own tools record their progress in nodes called *import checkpoints*, which raise no events.
A checkpoint has exactly one label, and only the tool's property keys. Any client can create such a
node. To keep data from bypassing triggers that way, a node that turns into a checkpoint counts as
deleted, and a checkpoint that turns into an ordinary node counts as created.

The entry point is ``EventFinder.events``, which the server calls for each trigger at a commit. A
*kind* is a pair such as ``("node", "update")``. ``Touched`` lists the write set's *steps* (its
operations) of each kind, and a step has one *row* for each entity that it changes. ``SET n.age =
31`` on node 7 gives ``{("node", "update"): [(7, "age", 30, 31)]}``.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

import numpy as np

from rayft.graph.cypher.runtime.budget import Budget
from rayft.graph.library.triggers.updates import (
    EVENT_BYTES,
    UpdateColumn,
    Updates,
    alive,
    changed_cells,
    differ,
    initial_cells,
    value_bytes,
)
from rayft.graph.storage.capture.touched import CREATE, DELETE, UPDATE, Kind, Touched
from rayft.graph.storage.entity_changes import ENTITY_CHANGES
from rayft.graph.storage.import_checkpoints import (
    CHECKPOINT_KEYS,
    CHECKPOINT_LABELS,
    import_checkpoint_count,
)
from rayft.graph.storage.schema import NODE, RELATIONSHIP
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import LABEL_STEPS
from rayft.graph.values import Node, Relationship
from rayft.graph.values.vector import BoolArray, IntArray

KINDS: Final = tuple(
    (entity, event) for event in (CREATE, UPDATE, DELETE) for entity in (NODE, RELATIONSHIP)
)
# The events of each kind, none of the lists empty:
#   create   ids
#   update   (id, key, old value, new value), and (id, label, whether it was added)
#   delete   ``Node`` and ``Relationship`` values
# Many updates are not a list, but ``Updates``.
Events = dict[Kind, Any]

# From this many rows on, events are found as columns, and variables are vectors.
_MANY_ROWS: Final = 128  # tuning only; tests vary it from 1 to 4
# Reading one more label or property as a column costs as much as reading this many single values.
_ROWS_PER_NAME: Final = 32  # tuning only; tests vary it from 0 to 1
# The number of entities that are read between two checks of the budget.
_PAGE: Final = 1_024  # tuning only; tests vary it from 1 to 16


def is_many(rows: int, names: int = 1) -> bool:
    """Whether to handle rows as columns, given the number of labels and keys among them."""
    return rows >= max(_MANY_ROWS, _ROWS_PER_NAME * names)


class EventFinder:
    """Finds the events of the steps that turned ``before`` into ``after``.

    With ``creations_update``, the labels and properties of a new entity count as updates, as in
    APOC. The methods raise what ``budget`` raises.
    """

    def __init__(
        self, touched: Touched, before: Root, after: Root, budget: Budget, *, creations_update: bool
    ) -> None:
        self._touched = touched
        self._before = before
        self._after = after
        self._budget = budget
        self._creations_update = creations_update
        self._has_checkpoints = bool(
            import_checkpoint_count(before) or import_checkpoint_count(after)
        )
        self._checkpoint_conversions = (
            self._find_checkpoint_conversions() if self._has_checkpoints else {}
        )

    def events(self, needs: Sequence[Kind], fired_by: Sequence[Kind]) -> Events | None:
        """Return the events of the kinds ``needs``, or None if no event has a kind in ``fired_by``.

        For the kinds that are not needed, the search ends at the first event.
        """
        events = {kind: self._events_of_kind(kind) for kind in needs}
        if not any(events[kind] if kind in events else self._has_event(kind) for kind in fired_by):
            return None
        return {kind: listed for kind, listed in events.items() if listed}

    def _events_of_kind(self, kind: Kind) -> Any:
        """Return all events of one kind, in the form that ``Events`` describes."""
        entity, event = kind
        if event != UPDATE:
            return self._read_entities(kind) if event == DELETE else self._entity_ids(kind)
        self._charge(kind)
        if self._has_many_updates(entity):
            return Updates(
                chain(self._update_columns(entity), self._creation_update_columns(entity))
            )
        # Several steps may set the same property, so keep one event. The tuple's length tells a
        # label from a property of the same name.
        updates = {
            (id, name, len(rest)): (id, name, *rest)
            for id, name, *rest in self._update_events(kind)
        }
        return [*updates.values(), *self._creation_update_events(entity)]

    def _has_event(self, kind: Kind) -> bool:
        entity, event = kind
        if event != UPDATE:
            return bool(self._entity_ids(kind))
        if self._has_many_updates(entity):
            return any(chain(self._update_columns(entity), self._creation_update_columns(entity)))
        return any(self._update_events(kind)) or bool(self._creation_update_events(entity))

    def _charge(self, kind: Kind) -> int:
        """Charge the memory for an event in each row of one kind, and return the number of rows."""
        if rows := self._touched.rows(kind):
            self._budget.before_rows(rows)
            self._budget.charge(EVENT_BYTES * rows)
        return rows

    # creations and deletions

    def _entity_ids(self, kind: Kind) -> list[int]:
        """The entities that were created and still exist, or that existed and were deleted."""
        entity, event = kind
        root = self._after if event == CREATE else self._before
        if is_many(self._charge(kind)):
            column = self._touched.ids(kind)
            ids = column[alive(root, entity, column) & ~self._are_checkpoints(root, entity, column)]
            return [*ids.tolist(), *self._checkpoint_conversions.get(kind, ())]
        existing = filter(_existence(root, entity), self._touched.id_list(kind))
        ordinary = [id for id in existing if not self._is_checkpoint(root, entity, id)]
        return [*ordinary, *self._checkpoint_conversions.get(kind, ())]

    def _read_entities(self, kind: Kind) -> list[Any]:
        """Read the distinct entities that were created or deleted, with their properties."""
        ids = [*dict.fromkeys(self._entity_ids(kind))]
        root = self._after if kind[1] == CREATE else self._before
        read = root.nodes if kind[0] == NODE else root.relationships
        entities: list[Any] = []
        for start in range(0, len(ids), _PAGE):
            self._budget.check()
            page = read(np.array(ids[start : start + _PAGE], np.int64))
            values = [value for each in page for value in each.properties.values()]
            self._budget.charge(64 * len(values) + sum(map(value_bytes, values)))
            entities += page
        return entities

    # updates

    def _has_many_updates(self, entity: str) -> bool:
        """Whether the updates are so many that reading them as columns is faster."""
        touched = self._touched
        creations = touched.steps((entity, CREATE)) if self._creations_update else ()
        rows = touched.rows((entity, UPDATE)) + (touched.rows((entity, CREATE)) if creations else 0)
        if not is_many(rows):
            return False
        keys = touched.keys(entity).union(*[step.properties for step in creations])
        return is_many(rows, len(keys) + len(touched.labels()))

    def _update_events(self, kind: Kind) -> Iterator[tuple[Any, ...]]:
        """Yield an event for each row of the steps whose label or property has changed."""
        entity = kind[0]
        before = self._before
        after = self._after
        for step in self._touched.steps(kind):
            is_label = isinstance(step, LABEL_STEPS)
            name = step.label if is_label else step.key
            existed = _existence(before, entity)
            exists = _existence(after, entity)
            old_of = _reader(before, entity, name, is_label)
            new_of = _reader(after, entity, name, is_label)
            for id in (step.id,) if type(step) in ENTITY_CHANGES else step.ids.tolist():
                self._budget.check()
                if not (existed(id) and exists(id)):
                    continue
                if self._is_checkpoint(before, entity, id) and self._is_checkpoint(
                    after, entity, id
                ):
                    continue
                if differ(old := old_of(id), new := new_of(id)):
                    self._budget.charge(value_bytes(old) + value_bytes(new))
                    yield (id, name, new) if is_label else (id, name, old, new)

    def _creation_update_events(self, entity: str) -> list[tuple[Any, ...]]:
        """With ``creations_update``, list each label and property of a new entity as an update."""
        created = self._read_entities((entity, CREATE)) if self._creations_update else ()
        return [update for each in created for update in _as_updates(each)]

    def _update_columns(self, entity: str) -> Iterator[UpdateColumn]:
        """Yield the same updates as ``_update_events``, but as columns."""
        before = self._before
        after = self._after
        self._budget.before_rows(self._touched.rows((entity, UPDATE)))
        for cells in self._touched.cells(entity):
            # Leave out the nodes that are checkpoints both before and after.
            is_checkpoint = self._are_checkpoints(before, entity, cells.ids)
            is_checkpoint[is_checkpoint] = self._are_checkpoints(
                after, entity, cells.ids[is_checkpoint]
            )
            ordinary = cells._replace(
                ids=cells.ids[~is_checkpoint], ranks=cells.ranks[~is_checkpoint]
            )
            yield from changed_cells(ordinary, entity, before, after, self._budget)

    def _creation_update_columns(self, entity: str) -> Iterator[UpdateColumn]:
        """Yield the same updates as ``_creation_update_events``, but as columns."""
        if self._creations_update:
            ids = np.array([*dict.fromkeys(self._entity_ids((entity, CREATE)))], np.int64)
            first_rank = self._touched.rows((entity, UPDATE))
            yield from initial_cells(ids, entity, self._after, first_rank, self._budget)

    # checkpoints

    def _find_checkpoint_conversions(self) -> dict[Kind, list[int]]:
        """Find the nodes that updates turned into import checkpoints, or into ordinary nodes.

        They are listed as deleted or as created, for the reason in the module's docstring.
        """
        before = self._before
        after = self._after
        kind = (NODE, UPDATE)
        if is_many(rows := self._touched.rows(kind)):
            self._budget.before_rows(rows)
            column = self._touched.ids(kind)
            ids = column[
                _may_be_checkpoints(before, column) | _may_be_checkpoints(after, column)
            ].tolist()
        else:
            ids = self._touched.id_list(kind)
        disguised: dict[Kind, list[int]] = {}
        for id in dict.fromkeys(ids):
            self._budget.check()
            if before.has_node(id) and after.has_node(id):
                was_checkpoint = self._is_checkpoint(before, NODE, id)
                if was_checkpoint is not self._is_checkpoint(after, NODE, id):
                    disguised.setdefault((NODE, CREATE if was_checkpoint else DELETE), []).append(
                        id
                    )
        return disguised

    def _is_checkpoint(self, root: Root, entity: str, id: int) -> bool:
        keys = (
            CHECKPOINT_KEYS.get(root.labels_of(id))
            if self._has_checkpoints and entity == NODE
            else None
        )
        if keys is None:
            return False
        required, optional = keys
        return root.node_properties(id).keys() - optional == required

    def _are_checkpoints(self, root: Root, entity: str, ids: IntArray) -> BoolArray:
        are_checkpoints = np.zeros(len(ids), np.bool_)
        if self._has_checkpoints and entity == NODE:
            for row in np.flatnonzero(_may_be_checkpoints(root, ids)).tolist():
                self._budget.check()
                are_checkpoints[row] = self._is_checkpoint(root, entity, ids.item(row))
        return are_checkpoints


def _may_be_checkpoints(root: Root, ids: IntArray) -> BoolArray:
    mask: BoolArray = np.any([root.has_label(ids, label) for label in CHECKPOINT_LABELS], axis=0)
    return mask


def _existence(root: Root, entity: str) -> Callable[[int], bool]:
    return root.has_node if entity == NODE else root.has_relationship


def _reader(root: Root, entity: str, name: str, is_label: bool) -> Any:
    if is_label:
        return root.label_test(name)
    return root.node_reader(name) if entity == NODE else root.relationship_reader(name)


def _as_updates(created: Node | Relationship) -> list[tuple[Any, ...]]:
    labels = created.labels if isinstance(created, Node) else ()
    values = [(created.id, key, None, value) for key, value in created.items()]
    return [*values, *[(created.id, label, True) for label in labels]]
