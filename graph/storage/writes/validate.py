"""Validates a write set against a root, without changing anything.

There are two checks. The *outcome* must have no dangling relationship and violate no constraint
(``constraints.py``). Only the final state counts, so a transaction may delete a node before its
relationships. Each operation's *references* must be to entities that exist in the root or were
created earlier in the write set. A transaction that ran on an older root may fail here, because an
entity is gone (``ConflictError``: retry) or a key is taken (``ConstraintError``).

Every server checks the references when it applies a write set. Only the leader checks the outcome.

A *root* is one version of the graph, and a *write set* is the list of a transaction's changes
(*steps*). A *dangling* relationship is one whose start or end node is deleted.
"""

from collections.abc import Sequence
from itertools import product
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph import gql
from rayft.graph.errors import ConflictError, ConnectedNodeError, GraphError
from rayft.graph.limits import ID_MAX
from rayft.graph.storage.base.distinct import among, distinct, is_ascending
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.relationships import RelationshipTable
from rayft.graph.storage.entity_changes import (
    ENTITY_CHANGES,
    NewNode,
    NewRelationship,
    NodeDeleted,
    RelationshipDeleted,
    RelationshipValue,
)
from rayft.graph.storage.reading.indexes import IndexReads
from rayft.graph.storage.write_set import (
    CreateNodes,
    CreateRelationships,
    DeleteNodes,
    DeleteRelationships,
    SetRelationshipProperty,
    WriteSet,
    ids_in,
)
from rayft.graph.storage.writes.constraints import Claims, check_constraints
from rayft.graph.values.vector import IntArray

_NODE_DELETIONS = frozenset([DeleteNodes, NodeDeleted])
_DELETIONS = _NODE_DELETIONS | {DeleteRelationships, RelationshipDeleted}
# The maximum number of ids to collect for one existence check. Irregular data has a small operation
# for each name, so the ids of many operations are looked up together.
_IDS_AT_ONCE_MAX = 1 << 18  # tuning only; tests vary it from 1 to 16


def check_outcome(root: IndexReads, write_set: WriteSet, partial: bool) -> Claims:
    """Raise ``ConstraintError`` if a write set violates a constraint or deletes a connected node.

    ``partial`` is as for ``Root.apply``. Returns the unique keys that the write set takes.
    """
    steps = write_set.steps
    deletes = not (partial or _NODE_DELETIONS.isdisjoint(map(type, steps)))
    if deletes and (connected := _deleted_but_connected(root, write_set)):
        raise _still_connected(min(connected))
    return check_constraints(root, steps, partial) if root.schema.constraints else {}


def check_references(root: IndexReads, steps: Sequence[Any]) -> None:
    """Raise ``GraphError`` if a step needs a missing entity, or creates an existing one."""
    nodes = _UsableIds("node", root.alive)
    relationships = _UsableIds("relationship", root.table)
    for step in steps:
        kind = type(step)
        if kind is NewNode:
            nodes.create_one(step.id)
        elif kind is NewRelationship:
            relationships.create_one(step.id)
            nodes.need_one(step.source)
            nodes.need_one(step.target)
        elif kind is RelationshipValue or kind is RelationshipDeleted:
            relationships.need_one(step.id)
        elif kind in ENTITY_CHANGES:
            nodes.need_one(step.id)
        elif kind is CreateNodes:
            nodes.create(step.ids, root.next_node_id)
        elif isinstance(step, CreateRelationships):
            relationships.create(step.ids, root.next_relationship_id)
            nodes.need(step.sources)
            nodes.need(step.targets)
        elif kind is SetRelationshipProperty or kind is DeleteRelationships:
            relationships.need(step.ids)
        else:
            nodes.need(step.ids)
    for ids in (nodes, relationships):
        if ids.arrays or ids.needed:
            ids.finish()


class _UsableIds(Struct):
    """Tracks the node or relationship ids that a step may use: stored, or created earlier."""

    what: str
    stored: Bitmap | RelationshipTable
    singles: set[int] = set()  # ids created by single-entity steps
    arrays: list[IntArray] = []  # ids created by columnar steps
    # Ids that were referenced since the last creation, which are looked up together.
    needed: list[IntArray] = []
    _needed_count: int = 0
    # ``_members`` caches the ids in ``arrays[:_cached_array_count]`` as a set.
    _members: set[int] | None = None
    _cached_array_count: int = 0

    def create_one(self, new: int) -> None:
        """Record one created id. Raises ``GraphError`` if it is invalid or in use."""
        if self.needed:
            self._look_up_needed()
        if not 0 <= new < ID_MAX:
            raise GraphError(f"{self.what} id {new} is not in 0 .. {ID_MAX - 1}")
        if new in self.singles:
            raise self._created_twice_error()
        if new in self.stored:
            raise GraphError(f"{self.what} {new} exists already")
        self.singles.add(new)

    def create(self, ids: IntArray, first_unused_id: int) -> None:
        """Record created ids. No stored id is greater than or equal to ``first_unused_id``."""
        if self.needed:
            self._look_up_needed()
        ascending = is_ascending(ids)
        ids = ids if ascending else np.sort(ids)
        if ids.item(0) < 0 or ids.item(-1) >= ID_MAX:
            raise GraphError(f"{self.what} ids must be in 0 .. {ID_MAX - 1}")
        if ids.item(0) < first_unused_id:
            # ``create_one`` raises the error for the first id that exists already.
            for taken in ids[self.stored.mask(ids)][:1].tolist():
                self.create_one(taken)
        if not ascending and (ids[1:] == ids[:-1]).any():
            raise self._created_twice_error()
        self.arrays.append(ids)

    def need_one(self, entity: int) -> None:
        """Raise ``ConflictError`` unless the id is stored, or was created by an earlier step."""
        if entity not in self.singles and entity not in self.stored and not self._in_arrays(entity):
            raise self._missing_error(entity)

    def need(self, ids: IntArray) -> None:
        """Queue ids that must exist. They are checked before the next creation, or at the end."""
        self.needed.append(ids)
        self._needed_count += len(ids)
        if self._needed_count > _IDS_AT_ONCE_MAX:
            self._look_up_needed()

    def _look_up_needed(self) -> None:
        ids = self.needed[0] if len(self.needed) == 1 else np.concatenate(self.needed)
        self.needed = []
        self._needed_count = 0
        if np.count_nonzero(is_stored := self.stored.mask(ids)) < len(ids):
            self._need_created(ids[~is_stored])

    def _in_arrays(self, entity: int) -> bool:
        """Whether a columnar step has created the id ``entity``."""
        # Shortcut without a set: the id lies within a recent array whose ids are consecutive.
        for array in self.arrays[-4:]:
            if array.item(0) <= entity <= array.item(-1) == array.item(0) + len(array) - 1:
                return True
        return entity in self._array_members()

    def _array_members(self) -> set[int]:
        members = self._members = self._members or set()
        for array in self.arrays[self._cached_array_count :]:
            members.update(array.tolist())
        self._cached_array_count = len(self.arrays)
        return members

    def _need_created(self, ids: IntArray) -> None:
        """Raise ``ConflictError`` unless earlier steps have created all of ``ids``."""
        for array in self.arrays[-4:]:  # fast path: the ids usually lie in a range just created
            low = array.item(0)
            high = array.item(-1)
            if len(ids) and high - low == len(array) - 1:
                ids = ids[(ids < low) | (ids > high)]
        if len(ids):
            members = self._array_members()
            for entity in ids.tolist():
                if entity not in members and entity not in self.singles:
                    raise self._missing_error(entity)

    def finish(self) -> None:
        """Check the queued ids, and that no two steps have created the same id."""
        if self.needed:
            self._look_up_needed()
        if len(self.arrays) + bool(self.singles) > 1:
            ids = np.concatenate([*self.arrays, np.fromiter(self.singles, np.int64)])
            if len(distinct(ids)) != len(ids):
                raise self._created_twice_error()

    def _missing_error(self, entity: int) -> ConflictError:
        return ConflictError(
            f"{self.what} {entity} does not exist any more; retry the transaction",
            entity=(self.what, entity),
        )

    def _created_twice_error(self) -> GraphError:
        return GraphError(f"a write set creates one {self.what} twice")


def _deleted_but_connected(root: IndexReads, write_set: WriteSet) -> list[int]:
    """Return the nodes that a write set deletes although they would still have a relationship."""
    # A deleted node is still connected by a new or a stored relationship that is not deleted.
    # Columnar steps are checked with NumPy, and single-entity changes with sets below.
    if (changes := write_set.entity_changes) is None:
        steps = write_set.steps
        creation_types = (CreateRelationships, NewRelationship)
        nodes = distinct(ids_in(steps, (DeleteNodes, NodeDeleted)))
        deleted_relationships = distinct(ids_in(steps, (DeleteRelationships, RelationshipDeleted)))
        rows, relationships, _ = root.expand(nodes, "both", None)
        kept = ~among(ids_in(steps, creation_types), deleted_relationships)
        ends = [ids_in(steps, creation_types, end)[kept] for end in ("source", "target")]
        ends.append(nodes[rows[~among(relationships, deleted_relationships)]])
        return [
            node
            for end_nodes in ends
            for node in distinct(end_nodes[among(end_nodes, nodes)]).tolist()
        ]
    deleted = {change.id for change in changes if type(change) is NodeDeleted}
    removed = {change.id for change in changes if type(change) is RelationshipDeleted}
    connected: list[int] = []
    for change in changes:
        if type(change) is NewRelationship and change.id not in removed:
            connected += deleted & {change.source, change.target}
    for node, side in product(deleted, root.topology.sides()):
        attached = side.selected(root.table, None, node)[0]
        if len(attached) > len(removed) or not removed.issuperset(attached):
            connected.append(node)
    return connected


def dangling(root: IndexReads, write_set: WriteSet) -> tuple[int, ...]:
    """Return the deleted nodes that still have relationships after ``write_set`` was applied."""
    if _DELETIONS.isdisjoint(map(type, write_set.steps)):
        return root.dangling
    gone = distinct(ids_in(write_set.steps, (DeleteNodes, NodeDeleted)))
    if not len(gone) and not root.dangling:
        return ()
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
        "you must first delete its relationships.",
        diagnostics=gql.RELATIONSHIPS_STILL_EXIST,
    )
