"""What commits have set, deleted or confirmed, even if no value has changed by that.

Two states do not show a commit that has set a value which was there already. But its client relies
on that value, so a revert must not take it away.
"""

from array import array
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec import msgpack, structs
from zlib_ng import zlib_ng

from rayft.graph.branches.diff import values
from rayft.graph.storage import entity_changes as one
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.confirmations import Confirmation
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import BoolArray, IntArray

# Repeated ids are removed from a column whenever it has grown by this many, or has doubled.
_COMPACTED_IDS_MIN: Final = 65_536
_ON_RELATIONSHIPS: Final = (
    one.NewRelationship,
    one.RelationshipDeleted,
    one.RelationshipValue,
    w.CreateRelationships,
    w.DeleteRelationships,
    w.SetRelationshipProperty,
)
_DELETIONS: Final = (one.NodeDeleted, one.RelationshipDeleted, w.DeleteNodes, w.DeleteRelationships)


class Column(NamedTuple):
    """A property key of nodes or of relationships, or a label. Without a name: their existence."""

    of_nodes: bool
    name: str | None = None
    is_label: bool = False


class _Ranges:
    """Half-open ranges of ids, which may overlap. ``bounds`` has a start and a stop for each."""

    def __init__(self) -> None:
        self.bounds = array("q")
        self._sorted = np.empty((2, 0), np.int64)  # the starts, and the stops

    def add(self, bounds: Iterable[int]) -> None:
        self.bounds.extend(bounds)

    def cover(self, ids: IntArray) -> BoolArray:
        if self._sorted.size < len(self.bounds):
            self._sorted = np.sort(np.array(self.bounds, np.int64).reshape(-1, 2).T)
        starts, stops = self._sorted
        is_inside: BoolArray = starts.searchsorted(ids, "right") > stops.searchsorted(ids, "right")
        return is_inside


class Assignments:
    """The cells that some commits have named. ``is_incomplete`` says that there may be others."""

    def __init__(self, write_sets: Iterable[w.WriteSet] = ()) -> None:
        self.is_incomplete = False
        self._confirmed: dict[Confirmation, _Ranges] = {}  # the keys have no bounds
        self._gathered: dict[Column, array[int]] = {}
        self._ids: dict[Column, IntArray] = {}  # ascending, and without those that are gathered
        for write_set in write_sets:
            self.add(write_set)

    def add(self, write_set: w.WriteSet) -> None:
        self.confirm(write_set.confirmations or ())
        steps: list[Any] = write_set.steps
        for step in steps:
            if (column := _column_of(step)) is not None:
                self._add(column, step.id if type(step) in one.ENTITY_CHANGES else step.ids)

    def confirm(self, confirmations: Iterable[Confirmation]) -> None:
        for each in confirmations:
            self._confirmed.setdefault(structs.replace(each, bounds=()), _Ranges()).add(each.bounds)

    def extend(self, other: Assignments) -> None:
        self.is_incomplete |= other.is_incomplete
        for each, ranges in other._confirmed.items():
            self._confirmed.setdefault(each, _Ranges()).add(ranges.bounds)
        for column, ids in other._columns():
            self._add(column, ids)

    def encode(self) -> bytes:
        """Encode the cells. Ids that follow one another take hardly any space."""
        gaps = [(column, np.diff(ids, prepend=0).astype("<i8")) for column, ids in self._columns()]
        return msgpack.encode([(column, zlib_ng.compress(own.data, 1)) for column, own in gaps])

    def add_encoded(self, encoded: bytes) -> None:
        for column, gaps in msgpack.decode(encoded, type=list[tuple[Column, bytes]]):
            self._add(column, np.frombuffer(zlib_ng.decompress(gaps), "<i8").cumsum())

    def _add(self, column: Column, ids: IntArray | int) -> None:
        gathered = self._gathered.setdefault(column, array("q"))
        if isinstance(ids, np.ndarray):
            gathered.frombytes(ids.astype(np.int64).tobytes())
        else:
            gathered.append(ids)
        if len(gathered) > _COMPACTED_IDS_MIN + len(self._ids.get(column, ())):
            self._of(column)

    def _of(self, column: Column) -> IntArray:
        ids = self._ids.get(column, np.empty(0, np.int64))
        if gathered := self._gathered.pop(column, None):
            ids = self._ids[column] = distinct(np.concatenate([ids, np.array(gathered, np.int64)]))
        return ids

    def _columns(self) -> Iterator[tuple[Column, IntArray]]:
        return ((column, self._of(column)) for column in self._ids | self._gathered)

    def in_column(self, root: Root, ids: IntArray, column: Column) -> BoolArray:
        """Whether each entity's cell in a column was assigned. ``root`` has the entities."""
        found = among(ids, self._of(column))
        for each, ranges in self._confirmed.items():
            names = (each.name,) if column.is_label else each.keys
            if each.of_nodes == column.of_nodes and column.name in names:
                found |= ranges.cover(ids) & _has_name(root, ids, each)
        return found

    def still_held(self, root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Whether each entity was confirmed, or has an assigned property or label in ``root``."""
        found = np.zeros(len(ids), dtype=np.bool_)
        for column, assigned in self._columns():
            if column.of_nodes != of_nodes or column.name is None:
                continue
            rows = np.flatnonzero(among(ids, assigned) & ~found)
            if not len(rows):
                continue
            if column.is_label:
                found[rows] = root.has_label(ids[rows], column.name)
            else:
                found[rows] = ~values(root, ids[rows], column.name, of_nodes).null_mask()
        for each, ranges in self._confirmed.items():
            if each.of_nodes == of_nodes:
                found |= ranges.cover(ids) & _has_name(root, ids, each)
        return found

    def were_deleted(self, ids: IntArray, of_nodes: bool) -> BoolArray:
        return among(ids, self._of(Column(of_nodes)))

    def were_ruled_out(self, root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Whether each entity of ``root`` has a label or type that was confirmed as a whole."""
        found = np.zeros(len(ids), dtype=np.bool_)
        for each in self._confirmed:
            if each.of_nodes == of_nodes and each.is_whole:
                found |= _has_name(root, ids, each)
        return found

    def may_concern(self, write_sets: Iterable[w.WriteSet]) -> bool:
        """Whether the commits may have named an entity that these write sets write."""
        if self.is_incomplete or self._confirmed:
            return True
        for column, assigned in self._columns():
            for step in (step for each in write_sets if each.has_data for step in each):
                is_alike = isinstance(step, _ON_RELATIONSHIPS) != column.of_nodes
                if is_alike and among(step.ids, assigned).any():  # type: ignore[union-attr]
                    return True
        return False


def _has_name(root: Root, ids: IntArray, confirmation: Confirmation) -> BoolArray:
    if confirmation.of_nodes:
        return root.has_label(ids, confirmation.name)
    number = root.type_names.ids.get(confirmation.name)
    has_type: BoolArray = root.relationship_types(ids) == (-2 if number is None else number)
    return has_type


def _column_of(step: object) -> Column | None:
    of_nodes = not isinstance(step, _ON_RELATIONSHIPS)
    if isinstance(step, w.PROPERTY_STEPS):
        return Column(of_nodes, step.key)
    if isinstance(step, w.LABEL_STEPS):
        return Column(True, step.label, is_label=True)
    return Column(of_nodes) if isinstance(step, _DELETIONS) else None
