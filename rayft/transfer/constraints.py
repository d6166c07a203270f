"""Checks rows against the graph's constraints on the client, before they are written.

The servers still check every write, because only they see hidden nodes and concurrent writes.
"""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np

from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import quoted_name, shown
from rayft.graph.storage import schema
from rayft.graph.storage.base.keys import key_of
from rayft.graph.storage.base.property_types import first_of_other_type
from rayft.graph.values.vector import IntArray, Vector
from rayft.transfer.entity_batches import Batch
from rayft.transfer.target_graph import has_any, pattern_of, rows_if_allowed

_CONSTRAINTS: Final = """
SHOW CONSTRAINTS YIELD id, name, type, entityType, labelsOrTypes, properties, propertyType,
  enforcedLabel, classification
"""
# Maps the end of a type in SHOW CONSTRAINTS to the kind of constraint.
_KINDS: Final = {
    "UNIQUENESS": schema.UNIQUE,
    "KEY": schema.KEY,
    "PROPERTY_EXISTENCE": schema.EXISTS,
    "PROPERTY_TYPE": schema.TYPE,
    "LABEL_EXISTENCE": schema.IMPLIED,
    "SOURCE_LABEL": schema.SOURCE,
    "TARGET_LABEL": schema.TARGET,
    "DECLARATION": schema.DECLARED,
}
_KEYS_A_QUERY: Final = 10_000
_SHOWN_CHARS: Final = 80


@dataclass(frozen=True, slots=True)
class Constraint:
    """A constraint on properties of a label's nodes or a type's relationships."""

    name: str
    of_nodes: bool
    owner: str  # the label or type
    properties: tuple[str, ...]
    is_unique: bool
    is_required: bool
    types: str  # the types that a type constraint allows, such as "INTEGER | STRING"

    def violation(self, values: Sequence[Any]) -> str:
        """The error message if these values fail the existence or type check, or else ""."""
        if self.is_required and any(value is None for value in values):
            return self._message(f"must have {', '.join(self.properties)}")
        if self.types and first_of_other_type(self.types, Vector.objects([*values])) is not None:
            return self._message(f"needs the type {self.types}, but has {self._shown(values)}")
        return ""

    def duplicate(self, values: Sequence[Any]) -> str:
        """The error message for values that violate uniqueness."""
        return self._message(f"would share {self._shown(values)} with another one")

    def _message(self, text: str) -> str:
        entity = "node" if self.of_nodes else "relationship"
        return f"a {entity} :{self.owner} {text} (constraint {self.name})"

    def _shown(self, values: Sequence[Any]) -> str:
        pairs = zip(self.properties, values, strict=True)
        return ", ".join(f"{name} = {shown(value)[:_SHOWN_CHARS]}" for name, value in pairs)

    def holders(
        self, database: JobHandle, rows: Sequence[Sequence[Any]]
    ) -> Iterator[tuple[int, int]]:
        """Find stored entities with the same values as ``rows``. Yields (row index, entity id)."""
        ends = () if self.of_nodes else ("", "")
        if not (rows and has_any(database, self.owner, ends)):
            return
        equal = " AND ".join(
            f"x.{quoted_name(name)} = row[{place}]" for place, name in enumerate(self.properties, 1)
        )
        query = f"UNWIND $rows AS row MATCH {pattern_of(self.owner, ends)} WHERE {equal}"
        query += " RETURN collect(row[0]), collect(id(x))"
        for start in range(0, len(rows), _KEYS_A_QUERY):
            some = [[n, *row] for n, row in enumerate(rows[start : start + _KEYS_A_QUERY], start)]
            yield from zip(*database.run(query, {"rows": some})[0], strict=True)


def key_constraint_name(label: str, table: str = "") -> str:
    """Name the constraint on the key of a SQL table's label. 0.13.0 named all keys in this way."""
    return f"{label} from {table}"


def all_constraints(database: JobHandle) -> Iterator[schema.ConstraintInfo]:
    """The constraints that the user may see, with those of the graph type, the oldest first."""
    rows = sorted(rows_if_allowed(database, _CONSTRAINTS), key=lambda row: row[0])
    for _, name, listed, entity, (owner,), keys, types, label, classification in rows:
        kind = next(kind for end, kind in _KINDS.items() if listed.endswith(end))
        is_dependent = classification == "dependent"
        yield schema.ConstraintInfo(
            name, kind, entity.lower(), owner, tuple(keys or ()), label or types or "", is_dependent
        )


def read_constraints(database: JobHandle) -> list[Constraint]:
    """Those of ``all_constraints`` that are on properties."""
    return [
        Constraint(
            one.name,
            one.entity == schema.NODE,
            one.label,
            one.properties,
            is_unique=one.kind in (schema.UNIQUE, schema.KEY),
            is_required=one.kind in (schema.EXISTS, schema.KEY),
            types=one.type,
        )
        for one in all_constraints(database)
        if one.properties
    ]


def checkable_constraints(database: JobHandle) -> list[Constraint]:
    """The constraints that can be checked on the rows alone.

    Existence and type checks are omitted if a trigger may still set or convert a property.
    """
    found = read_constraints(database)
    if any(one.is_required or one.types for one in found) and _may_have_triggers(database):
        return [replace(one, is_required=False, types="") for one in found if one.is_unique]
    return found


def _may_have_triggers(database: JobHandle) -> bool:
    try:
        phases = database.run("SHOW TRIGGERS YIELD phase", {})
    except QueryError as error:
        return error.code.endswith("Forbidden")
    return any("before" in phase.lower() for (phase,) in phases)


class BatchCheck:
    """Finds the rows of an import that would violate a constraint. Pass each batch only once."""

    def __init__(self, database: JobHandle) -> None:
        self._database = database
        self._constraints = checkable_constraints(database)
        # For each constraint: the values of earlier rows, and the entities that those rows update.
        self._claimed: dict[Constraint, set[Hashable]] = {c: set() for c in self._constraints}
        self._updated: dict[Constraint, set[int]] = {c: set() for c in self._constraints}

    def refuse(self, batch: Batch, ids: IntArray, refused: dict[int, str]) -> None:
        """Add each row that violates a constraint to ``refused``, with the reason.

        ``ids`` has the id of the entity that each row updates, or a negative number for a new one.
        """
        for one in self._constraints:
            kinds = [kind for kind, names in enumerate(batch.names) if one.owner in names]
            is_key = one.of_nodes and one.is_unique and batch.match_by == one.properties
            is_matched = is_key and all(batch.names[kind][0] == one.owner for kind in kinds)
            if not kinds or one.of_nodes == bool(batch.ends) or is_matched:
                continue
            is_meant = np.isin(batch.kinds, kinds)
            is_meant[list(refused)] = False
            if not batch.properties.keys() >= set(one.properties):
                is_meant &= ids < 0  # check only new entities; existing ones keep their values
            rows = np.flatnonzero(is_meant)
            values = [list(map(row.get, one.properties)) for row in batch.take(rows).rows()]
            for place, reason in self._violations(one, values, ids[rows]):
                refused[rows.item(place)] = reason

    def _violations(
        self, constraint: Constraint, rows: list[list[Any]], ids: IntArray
    ) -> Iterator[tuple[int, str]]:
        claimed, updated = self._claimed[constraint], self._updated[constraint]
        holders: dict[int, int] = {}
        if constraint.is_unique:
            holders = dict(constraint.holders(self._database, rows))
            updated.update(ids[ids >= 0].tolist())
        unchanged = {holder for place, holder in holders.items() if holder == ids[place]}
        updated -= unchanged
        for place, values in enumerate(rows):
            key = key_of(values) if constraint.is_unique else None  # a null exempts the row
            if reason := constraint.violation(values):
                yield place, reason
            elif key is not None and ids.item(place) not in unchanged:
                if key in claimed or (place in holders and holders[place] not in updated):
                    yield place, constraint.duplicate(values)
                claimed.add(key)
