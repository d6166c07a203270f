"""Detects when a write invalidates values that were computed in advance for later rows.

The reads behind those values are in an ``AccessLog``. Each later write gets the test that decides
about batches, ``AccessLog.conflicts_with``. It counts as a write of the watch's current row,
whichever clause, procedure or nested statement makes it.

For example, a clause may look up the nodes of 1,000 rows at once, and then write row by row. If the
write of row 3 changes a property that the lookup has read for row 7, the watch marks the log as
refused. The values computed in advance must then not be used.
"""

from collections.abc import Iterable
from typing import Any

import numpy as np

from rayft.graph.storage import entity_changes as c
from rayft.graph.storage.reading.accesses import (
    ALL_NODES,
    LABEL,
    TYPE,
    Access,
    AccessLog,
    Action,
    Entities,
)
from rayft.graph.storage.schema import NODE, RELATIONSHIP

# The column that numbers the rows whose values were computed together.
WATCHED_ROW = "@watched"


class Watch:
    """Marks ``log`` as refused when a write changes what it has read for a row after ``row``."""

    def __init__(self, log: AccessLog) -> None:
        self.log = log
        self.row = 0
        # Whether a kind of write conflicts with the log for any entity at all.
        self._may_conflict: dict[Access, bool] = {}

    def note_new_reads(self) -> None:
        """Call this after the log has grown."""
        self.log.compact()
        self._may_conflict.clear()

    def note_write(self, write: Access) -> None:
        """Test a write of the current row, and refuse the log if it conflicts with a read."""
        if self.log.is_refused:
            return
        entities = write.entities
        if entities is not None:
            entities = Entities(entities.ids, {WATCHED_ROW: np.full(len(entities.ids), self.row)})
        self._test(write, entities)

    def note_change(self, write: Access, id: int) -> None:
        """Like ``note_write`` for one entity, but cheaper. ``write`` has no entities."""
        if (may_conflict := self._may_conflict.get(write)) is None:
            may_conflict = self._may_conflict[write] = self.log.conflicts_with(write)
        if may_conflict and not self.log.is_refused:
            entity = Entities(np.array([id]), {WATCHED_ROW: np.array([self.row])})
            self._test(write, entity if write.action is Action.WRITE else None)

    def note_changes(self, changes: Iterable[Any]) -> None:
        """Note the steps of an overlay's write set. An unknown step conflicts with everything."""
        for change in changes:
            for kind in _accesses_of(change):
                self.note_change(kind, change.id)

    def _test(self, write: Access, entities: Entities | None) -> None:
        if self.log.conflicts_with(Access(write.action, write.space, write.name, entities)):
            self.log.refuse()


def _accesses_of(change: object) -> list[Access]:
    """Return the kinds of write that one change makes, without its entity."""
    match change:
        case c.NodeValue():
            return [Access(Action.WRITE, NODE, change.key)]
        case c.RelationshipValue():
            return [Access(Action.WRITE, RELATIONSHIP, change.key)]
        case c.LabelAdded() | c.LabelRemoved():
            return [Access(Action.WRITE, LABEL, change.label)]
        case c.NewNode():
            return [Access(Action.CREATE, LABEL, label) for label in (ALL_NODES, *change.labels)]
        case c.NewRelationship():
            return [Access(Action.CREATE, TYPE, change.type)]
    return [Access(Action.OTHER, "", None)]
