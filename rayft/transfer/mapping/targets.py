"""The nodes that a column may refer to: those of the import's tables, and those of the graph."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

import numpy as np

from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name
from rayft.graph.storage.base.distinct import among
from rayft.graph.storage.base.names import MERGED
from rayft.graph.values.vector import BoolArray, IntArray
from rayft.transfer.entity_batches import Keys, NodeIdentity
from rayft.transfer.existing import Existing
from rayft.transfer.id_table import NOWHERE
from rayft.transfer.mapping import names
from rayft.transfer.mapping.model import Reference
from rayft.transfer.mapping.profiles import TableProfile
from rayft.transfer.source_records import known_keys
from rayft.transfer.target_graph import pattern_of
from rayft.transfer.unfinished import first_imported_id

ANY_LABEL: Final = "*"  # in a flag, stands for all tables that have a key of some name
LABELS_MAX: Final = 200  # the most labels of the graph that are searched for keys


@dataclass(frozen=True, slots=True)
class Target:
    """A possible target of a foreign key: the nodes of a label, and their identifying property.

    The nodes come from tables of this import, or from the graph.
    """

    label: str
    property: str
    subject: names.Words
    columns: tuple[tuple[TableProfile, str], ...] = ()  # the (table, column) pairs with the ids
    space: str | None = None
    is_key: bool = True  # False for a unique column that is not the table's key
    is_row_number: bool = False  # only an edge list's ends may refer to row numbers
    # For one column: the target is the second id that it names, or the key beside such an id.
    is_second_id: bool = False
    has_second_id: bool = False

    def row_count(self) -> int:
        return sum(profile.table.row_count for profile, _ in self.columns)

    def reference(self, column: str, kind: str = "") -> Reference:
        label, key = (self.label, (self.property,)) if self.label and self.property else ("", ())
        return Reference((column,), label, key, self.space, kind)

    def has(self, hashes: IntArray) -> BoolArray:
        """Which of the hashed values are ids of the target in the import's tables."""
        found = np.zeros(len(hashes), np.bool_)
        for profile, column in self.columns:
            found |= among(hashes, profile.values(column))
        return found

    def beside(self, name: str) -> Target:
        """The same nodes by another property, which is not their key."""
        tables = (table for table, _ in self.columns)
        columns = tuple((t, n) for t in tables for n, c in t.columns.items() if c.name == name)
        return Target(self.label, name, self.subject, columns, is_key=False)

    def __str__(self) -> str:
        return f"{self.label or ANY_LABEL}.{self.property}"


class GraphKeys:
    """Finds the key properties of the graph's nodes, querying the database only on demand."""

    def __init__(self, database: JobHandle | None) -> None:
        self._database = database

    @cached_property
    def properties(self) -> dict[str, list[str]]:
        """The property names of one sample node for each label of the graph."""
        if self._database is None:
            return {}
        found = {}
        before = {"first": first_imported_id(self._database)}
        for (label,) in self._database.run("CALL db.labels()", {})[:LABELS_MAX]:
            query = f"MATCH (n:{quoted_name(label)}) WHERE id(n) < $first RETURN keys(n) LIMIT 1"
            for (keys,) in self._database.run(query, before):
                found[label] = keys
        found.pop("RayftImport", None)
        found.pop(MERGED, None)
        return found

    def targets(self, ids: Sequence[str]) -> list[Target]:
        """Return a ``Target`` for each key property of the graph's labels.

        A label's keys are its properties in ``ids``; failing that, those with a uniqueness
        constraint; failing that, those named like an id.
        """
        constrained = known_keys(self._database) if self._database and self.properties else []
        found = []
        for label, properties in self.properties.items():
            (subject,) = names.subjects([label])
            keys = [key[0] for owner, key in constrained if owner == label and len(key) == 1]
            keys = [name for name in properties if name in ids] or keys
            parts = {name for owner, key in constrained if owner == label for name in key}
            keys = keys or [
                name
                for name in properties
                if name not in parts  # skip the parts of a composite key
                and names.is_id_like(name)
                and (not names.stem(name) or names.likeness(name, subject))
            ]
            found += [Target(label, key, subject) for key in keys]
        return found

    def property_names(self, key: Target) -> list[str]:
        """The properties of a target's nodes: those of its table, or else those in the graph."""
        stored = [column.name for table, _ in key.columns[:1] for column in table.columns.values()]
        return stored or self.properties.get(key.label, [])

    def count(self, label: str) -> int:
        query = f"MATCH (n:{quoted_name(label)}) RETURN count(n)"
        return int(self._database.run(query, {})[0][0]) if self._database else 0

    def has_link(self, start: str, kind: str, end: str) -> bool:
        """Whether a type leads from one label to another. Without ``start``, in any direction."""
        if self._database is None or end not in self.properties:
            return False
        step = f"-[:{quoted_name(kind)}]-"
        step = f"(:{quoted_name(start)}){step}>" if start else f"(){step}"
        return bool(self._database.run(f"MATCH {step}(:{quoted_name(end)}) RETURN 1 LIMIT 1", {}))

    def has_repeats(self, target: Target) -> bool:
        """Whether two nodes of a target have the same value of its property."""
        if target.columns:
            return any(table.has_repeats(column) for table, column in target.columns)
        value = f"x.{quoted_name(target.property)}"
        query = f"MATCH {pattern_of(target.label)} RETURN count(DISTINCT {value}) < count({value})"
        return bool(self._database and self._database.run(query, {})[0][0])

    def share(self, target: Target, texts: Sequence[str]) -> float:
        """The fraction of the ids in ``texts`` that match a node of ``target`` in the graph."""
        if self._database is None or not texts or target.label not in self.properties:
            return 0.0
        keys = Keys("", texts, NodeIdentity(target.label, (target.property,), ("string",)))
        return float(np.mean(Existing(self._database).nodes_with(keys) != NOWHERE))
