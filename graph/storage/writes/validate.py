"""Validates a write set against a root, without changing anything.

The write set is judged by its outcome: after all of it, no relationship dangles, no constraint is
broken (``constraints.py``). So a transaction may
delete a node before its relationships. Each operation must besides find what it refers to: an
entity that is alive in the root or created earlier in the write set. A transaction that ran on an
older root may fail here, because the entity is gone (``ConflictError``: retry) or a key is taken
(``ConstraintError``).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from rayft.graph.errors import ConflictError, ConnectedNodeError, GraphError
from rayft.graph.limits import ID_MAX
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.entity_changes import NodeDeleted, RelationshipDeleted
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.schema import NODE, RELATIONSHIP, Guarded
from rayft.graph.storage.write_set import (
    AddLabel,
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    Operation,
    RemoveLabel,
    SetNodeProperty,
    SetRelationshipProperty,
    WriteSet,
)
from rayft.graph.storage.writes.constraints import check_required, check_unique
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = ["check_connected", "check_references", "dangling", "validate"]

_DELETIONS = frozenset([DeleteNodes, DeleteRelationships, NodeDeleted, RelationshipDeleted])
_MANY_OPERATIONS = 16
_IDS_AT_ONCE_MAX = 1 << 18
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)


def validate(root: IndexReads, write_set: WriteSet, partial: bool) -> None:
    """Raise ``ConflictError``, ``ConstraintError`` or ``GraphError`` if a write set is invalid.

    ``partial``: as for ``Root.apply``.
    """
    write_set = WriteSet([*write_set.operations])  # columns are made once for all checks
    changed = _References(root, write_set).check(partial)
    if root.schema.constraints and _concerned(root.schema.guarded, write_set):
        check_unique(root, write_set, changed)
        if not partial:
            check_required(root, write_set)


def check_references(root: IndexReads, write_set: WriteSet) -> None:
    """Raise ``GraphError`` if a write set needs a missing entity, or creates an existing one."""
    _References(root, WriteSet([*write_set.operations])).check(partial=True)


def _concerned(guarded: Guarded, write_set: WriteSet) -> bool:
    """Whether a write set touches a label, type or key that some constraint is on."""
    for op in write_set.operations:
        if isinstance(op, CreateNodes):
            found = any(label in guarded.labels for label in op.labels)
        elif isinstance(op, CreateRelationships):
            found = op.type in guarded.types
        elif isinstance(op, SetNodeProperty):
            found = op.key in guarded.keys
        elif isinstance(op, SetRelationshipProperty):
            found = op.key in guarded.relationship_keys
        else:
            found = isinstance(op, (AddLabel, RemoveLabel)) and op.label in guarded.labels
        if found:
            return True
    return False


def _ids_of(
    operations: Sequence[Operation], kind: type[DeleteNodes] | type[DeleteRelationships]
) -> IntArray:
    """The ids of all operations of one kind, ascending, each once."""
    arrays = [op.ids for op in operations if isinstance(op, kind)]
    return distinct(np.concatenate(arrays)) if arrays else np.zeros(0, dtype=np.int64)


class _Created:
    """Ids that a write set has created so far.

    Those that came one by one are kept as numbers: most write sets have no others.
    """

    def __init__(self, what: str) -> None:
        self.what = what
        self.singles: set[int] = set()
        self.arrays: list[IntArray] = []
        self._members: set[int] = set()
        self._entered = 0  # arrays that are in ``_members``

    def add(self, ids: IntArray) -> None:
        if len(ids) > 1:
            self.arrays.append(ids)
            return
        new = ids.item(0)
        if new in self.singles:
            raise self._twice()
        self.singles.add(new)

    def missing(self, ids: IntArray) -> int | None:
        """One of ``ids`` that the write set has not created; None if it has created all."""
        if len(ids) == 1 and ids.item(0) in self.singles:
            return None
        for array in self.arrays[-4:]:  # most often: the whole range created just before
            low, high = array.item(0), array.item(-1)
            if high - low == len(array) - 1:
                ids = ids[(ids < low) | (ids > high)]
                if not len(ids):
                    return None
        for array in self.arrays[self._entered :]:
            self._members.update(array.tolist())
        self._entered = len(self.arrays)
        known = (self.singles, self._members)
        return next((i for i in ids.tolist() if not any(i in ids_of for ids_of in known)), None)

    def check_distinct(self) -> None:
        if len(self.arrays) > 1 or (self.arrays and self.singles):
            ids = np.concatenate([*self.arrays, np.array(sorted(self.singles), dtype=np.int64)])
            if len(distinct(ids)) != len(ids):
                raise self._twice()

    def _twice(self) -> GraphError:
        return GraphError(f"a write set creates one {self.what} twice")


def _all_exist(parts: list[IntArray], exist: Callable[[IntArray], BoolArray]) -> bool:
    """Whether all ids exist. False also for so many that they are better checked in parts."""
    return sum(map(len, parts)) <= _IDS_AT_ONCE_MAX and bool(exist(np.concatenate(parts)).all())


class _References:
    """Checks that operations refer to existing entities and leave nothing dangling."""

    def __init__(self, root: IndexReads, write_set: WriteSet) -> None:
        self.root = root
        self.operations = write_set.operations
        self.nodes = _Created("node")
        self.relationships = _Created("relationship")
        self._has_nodes = self._has_relationships = False  # the root has all that are referred to

    def check(self, partial: bool) -> set[str]:
        """Run the checks, and return the kinds of entities that are changed or deleted."""
        changed: set[str] = set()
        deletes = False
        self._know_all_at_once()
        for op in self.operations:
            if isinstance(op, CreateNodes):
                check_new_ids(op.ids, self.root.alive, self.root.next_node_id, "node")
                self.nodes.add(op.ids)
            elif isinstance(op, CreateRelationships):
                unused = self.root.next_relationship_id
                check_new_ids(op.ids, self.root.table, unused, "relationship")
                self._known_nodes(op.sources)
                self._known_nodes(op.targets)
                self.relationships.add(op.ids)
            elif isinstance(op, (SetRelationshipProperty, DeleteRelationships)):
                changed.add(RELATIONSHIP)
                self._known_relationships(op.ids)
            elif isinstance(op, (SetNodeProperty, AddLabel, RemoveLabel, DeleteNodes)):
                changed.add(NODE)
                deletes = deletes or isinstance(op, DeleteNodes)
                self._known_nodes(op.ids)
        self.nodes.check_distinct()
        self.relationships.check_distinct()
        if deletes and not partial:
            self._nothing_dangles()
        return changed

    def _know_all_at_once(self) -> None:
        """Look up the ids of many operations together: irregular data has one for each name."""
        if len(self.operations) < _MANY_OPERATIONS:
            return
        nodes, relationships = [_NO_IDS], [_NO_IDS]
        for op in self.operations:
            if isinstance(op, CreateRelationships):
                nodes += op.sources, op.targets
            elif isinstance(op, (SetRelationshipProperty, DeleteRelationships)):
                relationships.append(op.ids)
            elif isinstance(op, (SetNodeProperty, AddLabel, RemoveLabel, DeleteNodes)):
                nodes.append(op.ids)
        self._has_nodes = _all_exist(nodes, self.root.nodes_alive)
        self._has_relationships = _all_exist(relationships, self.root.relationships_alive)

    def _known_nodes(self, ids: IntArray) -> None:
        if self._has_nodes:
            return
        if len(ids) == 1 and (ids.item(0) in self.root.alive or ids.item(0) in self.nodes.singles):
            return
        alive = self.root.nodes_alive(ids)
        gone = None if alive.all() else self.nodes.missing(ids[~alive])
        if gone is not None:
            raise ConflictError(f"node {gone} does not exist any more; retry the transaction")

    def _known_relationships(self, ids: IntArray) -> None:
        if self._has_relationships:
            return
        alive = self.root.relationships_alive(ids)
        gone = None if alive.all() else self.relationships.missing(ids[~alive])
        if gone is not None:
            raise ConflictError(
                f"relationship {gone} does not exist any more; retry the transaction"
            )

    def _nothing_dangles(self) -> None:
        """Raise an error if a deleted node keeps a relationship, old or new."""
        nodes = _ids_of(self.operations, DeleteNodes)
        gone = _ids_of(self.operations, DeleteRelationships)
        for op in self.operations:
            if isinstance(op, DeleteNodes):
                rows, relationships, _ = self.root.expand(op.ids, "both", None)
                left = ~among(relationships, gone)
                if left.any():
                    raise _still_connected(op.ids.item(rows[left].item(0)))
            elif isinstance(op, CreateRelationships):
                left = ~among(op.ids, gone)
                for ends in (op.sources[left], op.targets[left]):
                    hit = among(ends, nodes)
                    if hit.any():
                        raise _still_connected(ends[hit].item(0))


def dangling(root: IndexReads, write_set: WriteSet) -> tuple[int, ...]:
    """The deleted nodes that have relationships, now that ``root`` has taken ``write_set``."""
    if _DELETIONS.isdisjoint(map(type, write_set.steps)):
        return root.dangling
    gone = _ids_of(write_set.operations, DeleteNodes)
    ids = np.concatenate([gone, np.array(root.dangling, dtype=np.int64)])
    rows, _, _ = root.expand(ids, "both", None)
    return tuple(distinct(ids[rows]).tolist())


def check_connected(root: IndexReads) -> None:
    """Raise ``ConnectedNodeError`` if a node that was deleted still has relationships."""
    if root.dangling:
        raise _still_connected(root.dangling[0])


def _still_connected(node: int) -> ConnectedNodeError:
    return ConnectedNodeError(
        f"Cannot delete node<{node}>, because it still has relationships. To delete this node, "
        "you must first delete its relationships."
    )


def _check_new_id(new: int, alive: bool, what: str) -> None:
    """Raise ``GraphError`` unless one id can be given to something new."""
    if not 0 <= new < ID_MAX:
        raise GraphError(f"{what} id {new} is not in 0 .. {ID_MAX - 1}")
    if alive:
        raise GraphError(f"{what} {new} exists already; ids are never used twice")


def check_new_ids(ids: IntArray, known: Bitmap | RelationshipTable, unused: int, what: str) -> None:
    """Raise ``GraphError`` unless all ids of an operation can be given to something new.

    ``unused``: no id from this one on is known.
    """
    if len(ids) == 1:
        _check_new_id(ids.item(0), ids.item(0) in known, what)
        return
    ascending = (ids[1:] > ids[:-1]).all()
    if ascending and unused <= ids.item(0) and ids.item(-1) < ID_MAX:
        return
    if int(ids.min()) < 0 or int(ids.max()) >= ID_MAX:
        raise GraphError(f"{what} ids must be in 0 .. {ID_MAX - 1}")
    alive = known.mask(ids)
    if alive.any():
        raise GraphError(f"{what} {ids[alive].item(0)} exists already; ids are never used twice")
    if not ascending and len(distinct(ids)) != len(ids):
        raise GraphError(f"an operation creates one {what} twice")
