"""Records which values some commits have set, deleted or relied on, even if nothing changed.

A diff of two states does not show a commit that set a value which was there already. But that
commit's client relies on the value, so a revert of earlier commits must not take it away.

A *cell* is one property or label of one entity, and a ``Column`` names that property or label.
Cells are *assigned* by writes, and by a MERGE that matches them. An import *confirms* ranges of ids
whose data it found to be right (``storage/read_dependencies.py``). A *rule* is an index or a
constraint. ``merge.py`` asks ``in_column``, ``still_held`` and ``were_deleted`` before it reverts.

For example, commit 5 sets ``n.age`` from 30 to 31, and commit 8 sets it to 31 again. The graph
shows no trace of commit 8, but its assignments have ``n`` in ``Column(True, "property", "age")``.
So a revert of commit 5 reports a conflict, instead of silently restoring 30.
"""

from array import array
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final, Literal, NamedTuple

import numpy as np
from msgspec import Struct, msgpack, structs
from zlib_ng import zlib_ng

from rayft.graph.branches.diff import Rule, values
from rayft.graph.storage import entity_changes as one
from rayft.graph.storage import write_set as w
from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.read_dependencies import (
    OTHER_NAMES,
    Confirmation,
    Identity,
    Match,
    ReadDependency,
    all_rules,
    element_type_rules,
    rule_target,
)
from rayft.graph.storage.schema import ConstraintInfo
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import BoolArray, IntArray

# Repeated ids are removed from a column whenever it has grown by this many, or has doubled.
_COMPACTED_IDS_MIN: Final = 65_536
# Up to this many ids of a column are encoded as they are, which is faster.
_PLAIN_IDS_MAX: Final = 64  # tuning only; tests vary it from 0 to 2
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
    """What an assignment concerns: one property, one label, or entities as a whole."""

    of_nodes: bool
    kind: Literal["property", "label", "deleted", "matched"]
    name: str = ""


class _Record(Struct, array_like=True):
    """The form in which ``Assignments`` are stored. Format 14 lacks the last field."""

    columns: list[tuple[Column, list[int] | bytes]]  # the ids, or their compressed differences
    confirmed: list[tuple[Confirmation, list[int]]]  # each with its bounds
    identities: set[Identity]
    rules: set[str]
    is_incomplete: bool = False
    unknown_until: set[str] = set()


_RECORDS: Final = msgpack.Decoder(_Record)


class _Ranges:
    """Half-open ranges of ids, which may overlap. ``bounds`` has a start and a stop for each."""

    def __init__(self) -> None:
        self.bounds = array("q")
        self._sorted = np.empty((2, 0), np.int64)  # the starts, and the stops

    def add(self, bounds: Iterable[int]) -> None:
        self.bounds.extend(bounds)

    def cover(self, ids: IntArray) -> BoolArray:
        """Return a mask of the ``ids`` that lie in any of the ranges."""
        if self._sorted.size < len(self.bounds):
            self._sorted = np.sort(np.array(self.bounds, np.int64).reshape(-1, 2).T)
        starts, stops = self._sorted
        # An id is inside if more ranges have started than have stopped up to it.
        is_inside: BoolArray = starts.searchsorted(ids, "right") > stops.searchsorted(ids, "right")
        return is_inside


class Assignments:
    """The cells that some commits have set or relied on.

    If ``is_incomplete`` is set, those commits may have assigned other cells, too.

    So does each bookmark in ``unknown_until``, but only for reverts of commits up to that state.
    """

    def __init__(self, write_sets: Iterable[w.WriteSet] = ()) -> None:
        self.is_incomplete = False
        self.unknown_until: set[str] = set()
        self.identities: set[Identity] = set()
        self.rules: set[str] = set()  # the names or targets of indexes and constraints
        self._confirmed = defaultdict[Confirmation, _Ranges](_Ranges)  # the keys have no bounds
        self._unsorted_ids: dict[Column, array[int]] = {}
        self._ids: dict[Column, IntArray] = {}  # ascending, and without those that are gathered
        for write_set in write_sets:
            self.add(write_set)

    @property
    def is_empty(self) -> bool:
        has_cells = self._unsorted_ids or self._ids or self._confirmed
        has_gaps = self.is_incomplete or self.unknown_until
        return not (has_cells or self.identities or self.rules or has_gaps)

    def add(self, write_set: w.WriteSet) -> None:
        """Record all that a write set sets, deletes or drops, and its read dependencies."""
        if write_set.confirmed:
            self.add_encoded(write_set.confirmed)
        steps: list[Any] = write_set.steps
        for step in steps:
            if (column := _column_of(step)) is not None:
                self.assign(column, [step.id] if type(step) in one.ENTITY_CHANGES else step.ids)
            elif isinstance(step, w.DropIndex | w.DropConstraint):
                self.rules.add(step.name)

    def add_read_dependencies(self, read_dependencies: Iterable[ReadDependency]) -> None:
        matched = defaultdict[tuple[Any, ...], array[int]](lambda: array("q"))
        for dependency in read_dependencies:
            if isinstance(dependency, Match):
                # Group the matches by all their fields except the ids.
                _append(matched[dependency[:-1]], dependency.ids)
            elif isinstance(dependency, Identity):
                self.identities.add(dependency)
            elif isinstance(dependency, str):
                self.rules.add(dependency)
            else:
                self._confirmed[structs.replace(dependency, bounds=())].add(dependency.bounds)
        for (of_nodes, labels, keys), ids in matched.items():
            columns = [Column(of_nodes, "label", label) for label in labels]
            columns += [Column(of_nodes, "property", key) for key in keys]
            for column in columns or [Column(of_nodes, "matched")]:
                self.assign(column, ids)

    def extend(self, other: Assignments) -> None:
        self.add_encoded(other.encode())

    def encode(self) -> bytes:
        """Encode the assignments. Ids that follow one another take hardly any space."""
        columns = [
            (column, self._encode_column(column)) for column in self._ids | self._unsorted_ids
        ]
        confirmed = [(each, ranges.bounds.tolist()) for each, ranges in self._confirmed.items()]
        fields = columns, confirmed, self.identities, self.rules, self.is_incomplete
        return msgpack.encode((*fields, self.unknown_until) if self.unknown_until else fields)

    def _encode_column(self, column: Column) -> list[int] | bytes:
        if column not in self._ids and len(self._unsorted_ids[column]) <= _PLAIN_IDS_MAX:
            return self._unsorted_ids[column].tolist()
        return zlib_ng.compress(np.diff(self._ids_of(column), prepend=0).astype("<i8").data, 1)

    def add_encoded(self, encoded: bytes) -> None:
        record = _RECORDS.decode(encoded)
        for column, ids in record.columns:
            if isinstance(ids, bytes):
                self.assign(column, np.frombuffer(zlib_ng.decompress(ids), "<i8").cumsum())
            else:
                self.assign(column, ids)
        for each, bounds in record.confirmed:
            self._confirmed[each].add(bounds)
        self.identities |= record.identities
        self.rules |= record.rules
        self.is_incomplete |= record.is_incomplete
        self.unknown_until |= record.unknown_until

    def assign(self, column: Column, ids: IntArray | list[int] | array[int]) -> None:
        """Record that the entities ``ids`` were assigned in ``column``."""
        if not len(ids):
            return
        _append(gathered := self._unsorted_ids.setdefault(column, array("q")), ids)
        if len(gathered) > _COMPACTED_IDS_MIN + len(self._ids.get(column, ())):
            self._ids_of(column)

    def _ids_of(self, column: Column) -> IntArray:
        """Return a column's ascending ids, after merging in the newly gathered ones."""
        ids = self._ids.get(column, np.empty(0, np.int64))
        if gathered := self._unsorted_ids.pop(column, None):
            ids = self._ids[column] = distinct(np.concatenate([ids, np.array(gathered, np.int64)]))
        return ids

    def _columns(self) -> Iterator[tuple[Column, IntArray]]:
        return ((column, self._ids_of(column)) for column in self._ids | self._unsorted_ids)

    def in_column(self, root: Root, ids: IntArray, column: Column) -> BoolArray:
        """Whether each entity's cell in a column was assigned. ``root`` has the entities."""
        is_assigned = among(ids, self._ids_of(column))
        # ``SET n = map`` also assigns each property that the map lacks, by removing it. It keeps
        # the values that are hidden from its user, so only a name that is now absent counts.
        replaced = self._ids_of(Column(column.of_nodes, column.kind, *OTHER_NAMES))
        if len(rows := np.flatnonzero(among(ids, replaced) & ~is_assigned)):
            is_assigned[rows] = ~_has_cell(root, ids[rows], column)
        for confirmation, ranges in self._confirmed.items():
            names = (confirmation.name,) if column.kind == "label" else confirmation.keys
            if confirmation.of_nodes == column.of_nodes and column.name in names:
                is_assigned |= ranges.cover(ids) & _has_confirmed_name(root, ids, confirmation)
        return is_assigned

    def still_held(self, root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Whether each entity was confirmed, or has an assigned property or label in ``root``."""
        is_relied_on = np.zeros(len(ids), dtype=np.bool_)
        for column, assigned in self._columns():
            if column.of_nodes != of_nodes or column.kind == "deleted":
                continue
            rows = np.flatnonzero(among(ids, assigned) & ~is_relied_on)
            if not len(rows):
                continue
            is_relied_on[rows] = column.kind == "matched" or _has_cell(root, ids[rows], column)
        for confirmation, ranges in self._confirmed.items():
            if confirmation.of_nodes == of_nodes:
                is_relied_on |= ranges.cover(ids) & _has_confirmed_name(root, ids, confirmation)
        return is_relied_on

    def were_deleted(self, ids: IntArray, of_nodes: bool) -> BoolArray:
        return among(ids, self._ids_of(Column(of_nodes, "deleted")))

    def were_ruled_out(self, root: Root, ids: IntArray, of_nodes: bool) -> BoolArray:
        """Whether each entity of ``root`` has a label or type that was confirmed as a whole."""
        found = np.zeros(len(ids), dtype=np.bool_)
        for each in self._confirmed:
            if each.of_nodes == of_nodes and each.is_whole:
                found |= _has_confirmed_name(root, ids, each)
        return found

    def names_rule(self, rule: Rule) -> bool:
        """Whether the commits may have asked for an index or constraint, or for its absence."""
        target = "constraint" if isinstance(rule, ConstraintInfo) else "index"
        names = [rule.name, rule_target(rule.label, rule.properties)]
        names += [all_rules(target), all_rules(target, rule.kind)]
        if isinstance(rule, ConstraintInfo) and rule.is_dependent:
            names.append(element_type_rules(rule.label))
        return self.is_incomplete or not self.rules.isdisjoint(names)

    def may_concern(self, write_sets: Sequence[w.WriteSet]) -> bool:
        """Whether the commits may have named an entity or a rule that these write sets write."""
        if self.is_incomplete or self.identities or any(each.is_whole for each in self._confirmed):
            return True
        if self.rules and any(each.has_schema for each in write_sets):
            return True
        if self.is_empty:
            return False
        steps: list[Any] = [step for each in write_sets if each.has_data for step in each]
        return any(self._concerns_any(s.ids, not isinstance(s, _ON_RELATIONSHIPS)) for s in steps)

    def _concerns_any(self, ids: IntArray, of_nodes: bool) -> bool:
        """Whether any of ``ids`` was assigned in some column, or was confirmed."""
        cells = (
            among(ids, recorded) for one, recorded in self._columns() if one.of_nodes == of_nodes
        )
        rows = (
            recorded.cover(ids)
            for one, recorded in self._confirmed.items()
            if one.of_nodes == of_nodes
        )
        return any(map(np.any, chain(cells, rows)))


def _append(gathered: array[int], ids: IntArray | list[int] | array[int] | int) -> None:
    if isinstance(ids, np.ndarray):
        gathered.frombytes(ids.astype(np.int64).tobytes())
    elif isinstance(ids, list | array):
        gathered.extend(ids)
    else:
        gathered.append(ids)


def _has_cell(root: Root, ids: IntArray, column: Column) -> BoolArray:
    """Whether each entity has the label of a column, or a value of its property."""
    if column.kind == "label":
        return root.has_label(ids, column.name)
    return ~values(root, ids, column.name, column.of_nodes).null_mask()


def _has_confirmed_name(root: Root, ids: IntArray, confirmation: Confirmation) -> BoolArray:
    """Whether each entity has the label or type of a confirmation."""
    if confirmation.of_nodes:
        return root.has_label(ids, confirmation.name)
    number = root.type_names.ids.get(confirmation.name)
    # -2 matches nothing, since even a missing relationship has the type -1.
    has_type: BoolArray = root.relationship_types(ids) == (-2 if number is None else number)
    return has_type


def _column_of(step: object) -> Column | None:
    """Return what a step assigns; None for a creation or a change of the schema."""
    of_nodes = not isinstance(step, _ON_RELATIONSHIPS)
    if isinstance(step, w.PROPERTY_STEPS):
        return Column(of_nodes, "property", step.key)
    if isinstance(step, w.LABEL_STEPS):
        return Column(True, "label", step.label)
    return Column(of_nodes, "deleted") if isinstance(step, _DELETIONS) else None
