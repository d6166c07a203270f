"""What a load does to entities that are not its source's alone (``graph/library/provenance.py``).

Each of its rows first gets a provenance record, and a refresh drops its records that have no row.
Only then is it known which row gives each property. Nothing here writes.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.errors import GraphError
from rayft.graph.library.procedures.bulk_procedures import SEVERAL
from rayft.graph.library.provenance import Provenance, provenance_of, recorded, with_label
from rayft.graph.storage.base.names import PART, ROWS
from rayft.graph.values.vector import BoolArray, IntArray, Vector
from rayft.transfer.entities import FileProblem
from rayft.transfer.entity_batches import Batch, Matching, key_text
from rayft.transfer.refresh.stored import owners, read_rows, rows_of


class RowProvenance(NamedTuple):
    """Rows of one label or type, with the entity and the record of each."""

    ids: IntArray
    provenance: list[Provenance]
    columns: list[str]  # without those of the key, which stay as they are


class SharedEntities:
    """The provenance of nodes or of relationships, as a load changes them.

    With the ``answer`` "take", a record without a source becomes this source's, instead of staying.

    A load that ``yields`` writes its values once, but leaves the precedence to named sources, whose
    next refresh replaces them. An import without a source does so, as that may be a mistake.
    """

    def __init__(
        self, database: JobHandle, *, of_nodes: bool, answer: str = "", yields: bool = False
    ) -> None:
        self.database = database
        self._yields = yields
        self._of_nodes = of_nodes
        self._sources = {database.source, ""} if answer == "take" else {database.source}
        self._stored: dict[int, dict[str, Any]] = {}
        # The stored source and rows of the entities whose provenance has changed.
        self.assumed: dict[int, list[Any]] = {}
        self._with_rows: set[Provenance] = set()
        self.provenance: dict[int, list[Provenance]] = {}
        # The labels of the rows of each merged node, and the names of their keys, before the load.
        self.keyed: dict[int, tuple[set[str], set[str]]] = {}
        self.unclaimed = 0  # the rows that have joined a record, where only one has a source
        self.strays = 0  # the rows whose key their merged node has not kept

    def read(self, ids: IntArray) -> None:
        """Read the records of entities. Raises ``FileProblem``."""
        ids = np.array([one for one in set(ids.tolist()) if one not in self._stored], np.int64)
        listed = read_rows(self.database, ids, (PART, ROWS), of_nodes=self._of_nodes)
        self._stored |= {entity: {PART: source, ROWS: rows} for entity, source, rows in listed}
        unlisted = [e for e in ids.tolist() if self._stored[e][PART] or not self._stored[e][ROWS]]
        query = f"RETURN i, {'labels(x)' if self._of_nodes else '[]'}, keys(x)"
        found = rows_of(self.database, np.array(unlisted), query, of_nodes=self._of_nodes)
        names = {entity: rest for entity, *rest in found}
        try:
            for entity in ids.tolist():
                stored = self._stored[entity].values()
                own = self.provenance[entity] = provenance_of(*stored, *names.get(entity, ((), ())))
                if keys := {name for one in own for name in one.keys}:
                    self.keyed[entity] = {name for one in own for name in one.labels}, keys
        except GraphError as error:
            raise FileProblem(str(error)) from None

    def add(
        self, ids: IntArray, names: Sequence[str], columns: Mapping[str, Vector], key: Sequence[str]
    ) -> RowProvenance:
        """Give each row a record. A new one comes before the others with its key, and so wins."""
        self.read(ids)
        labels = names if self._of_nodes else ()
        cells = {name: column.to_list() for name, column in columns.items()}
        found = RowProvenance(ids, [], [name for name in columns if name not in key])
        for row, entity in enumerate(ids.tolist()):
            values = {name: column[row] for name, column in cells.items()}
            text = key_text([values[name] for name in key if name in values])
            records = self.provenance[entity]
            candidates = with_label(records, names[0])
            same = [one for one in candidates if not one.keys or kept_key(one, key) == text]
            self.strays += not same
            record = self._own(records, same or candidates)
            record.labels = sorted({*record.labels, *labels})
            given = (name for name, value in values.items() if value is not None)
            record.gives = sorted({*record.gives} - values.keys() | {*given})
            record.keep_keys(values, record.keys.keys() & found.columns)
            found.provenance.append(record)
        self._with_rows.update(found.provenance)
        return found

    def _own(self, records: list[Provenance], same: Sequence[Provenance]) -> Provenance:
        own = [one for one in same if one.source in self._sources]
        if not own:
            self.unclaimed += any(bool(one.source) != bool(self.database.source) for one in same)
            own = [Provenance(keys=dict(same[0].keys))]
            place = records.index(same[-1]) + 1 if self._yields else records.index(same[0])
            records.insert(place, own[0])
        records[:] = [one for one in records if one not in own[1:] or one.keys != own[0].keys]
        own[0].source = self.database.source
        return own[0]

    def drop(self, entity: int, name: str, keys: Collection[Sequence[str]]) -> list[Provenance]:
        """Remove and return this source's records that have one of ``keys``, but no row."""
        records = self.provenance[entity]
        gone = [
            one
            for one in with_label(records, name)
            if one.source == self.database.source and one not in self._with_rows
            if not one.keys or any(kept_key(one, key) for key in keys)
        ]
        records[:] = [one for one in records if one not in gone]
        return gone

    def writable(self, rows: RowProvenance) -> dict[str, BoolArray]:
        """For each column, a mask of the rows that may set or remove its property."""
        masks = {name: np.ones(len(rows.ids), np.bool_) for name in rows.columns}
        for row, (entity, own) in enumerate(zip(rows.ids.tolist(), rows.provenance, strict=True)):
            open_names = set(masks)
            for record in self.provenance[entity]:
                if self._yields and record.source and record.keys == own.keys:
                    continue
                if record is not own:
                    for name in open_names.intersection(record.gives):
                        masks[name][row] = False
                open_names.difference_update(record.gives)
        return masks

    def changed_values(self, ids: Collection[int]) -> dict[int, dict[str, Any]]:
        """Hand out, once, the new values of ``PART`` and ``ROWS`` where they have changed."""
        found = {e: new for e in ids if (new := recorded(self.provenance[e])) != self._stored[e]}
        self.assumed |= {entity: [entity, *self._stored[entity].values()] for entity in found}
        self._stored |= found
        return found


def kept_key(record: Provenance, key: Sequence[str]) -> str | None:
    """A record's value of a key, as an import compares it; None if it lacks a property."""
    if len(key) == 1 and type(value := record.keys.get(key[0])) in (int, str):
        return str(value)
    values = [*map(record.key, key)]
    return None if None in values else key_text(values)


def kept_keys(
    records: Mapping[int, Sequence[Provenance]], label: str, key: Sequence[str]
) -> dict[str, int]:
    """Map each value of a key that rows with a label have to the merged node that keeps it."""
    found: dict[str, int] = {}
    for node, own in records.items():
        for record in with_label(own, label):
            if (text := kept_key(record, key)) is not None:
                found[text] = node if found.get(text, node) == node else SEVERAL
    return found


def updates(
    shared: SharedEntities, batch: Batch, ids: IntArray
) -> Iterator[tuple[IntArray, str, Vector]]:
    """Yield (ids, property, values) for all that an import's rows write to their entities."""
    key = batch.match_by or ()
    masks = {name: np.ones(len(ids), np.bool_) for name in batch.properties if name not in key}
    is_other = np.zeros(len(ids), np.bool_)
    if masks or batch.matching is not Matching.FIRST:  # a bare reference does not list its node
        is_other = ~owners(shared.database, ids, of_nodes=not batch.ends).own
    groups = []
    for kind, names in enumerate(batch.names):
        if len(rows := np.flatnonzero(is_other & (batch.kinds == kind))):
            groups.append((rows, shared.add(ids[rows], names, batch.take(rows).properties, key)))
    for rows, listed in groups:
        for name, mask in shared.writable(listed).items():
            masks[name][rows] = mask
    for name, mask in masks.items():
        values = batch.properties[name]
        yield (ids, name, values) if mask.all() else (ids[mask], name, values.take(mask))
    if records := shared.changed_values(shared.provenance):
        for name in (PART, ROWS):
            values = Vector.from_values([one[name] for one in records.values()])
            yield np.fromiter(records, np.int64), name, values
