"""Helpers for write operators, which apply write sets and evaluate property maps.

A ``StatementWriter`` belongs to one statement. Each step of a write clause produces a write set.
That is applied to the transaction's graph at once, so that later clauses see it. It is also
appended to the statement's combined write set, which is replicated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain
from operator import itemgetter
from typing import Any, cast

import numpy as np

from rayft.graph.cypher.operators.base import Execution, Operator
from rayft.graph.cypher.runtime.budget import Budget, chunk_bytes
from rayft.graph.cypher.runtime.evaluation import ENTITY_NOT_FOUND, Compiled
from rayft.graph.errors import (
    ConflictError,
    CypherArgumentError,
    CypherTypeError,
    write_set_too_large,
)
from rayft.graph.limits import WRITE_SET_BYTES_MAX
from rayft.graph.restricted.view import stored_root
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import (
    Counters,
    WriteSet,
)
from rayft.graph.storage.writes.growth import growth_bytes
from rayft.graph.storage.writes.unchanged import without_unchanged
from rayft.graph.values import Node, Relationship
from rayft.graph.values.nested.float_lists import packed_lists
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.temporal.vector import TemporalVector
from rayft.graph.values.vector import Chunk, IntArray, Kind, Vector

__all__ = [
    "PropertySource",
    "StatementWriter",
    "columns_by_key",
    "consume",
    "fresh_ids",
    "map_of",
    "maps_of",
    "stored",
    "writer_of",
]


class StatementWriter:
    """Applies the write sets of one statement, and collects them for replication."""

    __slots__ = (
        "_budget",
        "_new_ids",
        "allocator",
        "applied",
        "counters",
        "root",
        "run_piece",
        "write_set",
    )

    def __init__(self, root: Root, allocator: IdAllocator, budget: Budget) -> None:
        self._budget = budget
        self._new_ids = stored_root(root).next_node_id, stored_root(root).next_relationship_id
        self.root = root
        self.allocator = allocator
        self.write_set = WriteSet()
        self.counters = Counters()
        self.applied = 0  # the number of write sets applied so far, including a failed one
        # ``run_piece`` of ``codegen/pieces.py``, or None if generated code must not run.
        self.run_piece: Callable[..., Chunk | None] | None = None

    @property
    def is_restricted(self) -> bool:
        """Whether each step is checked against a user's privileges."""
        return stored_root(self.root) is not self.root

    def new_step(self) -> WriteSet:
        """Create an empty write set, which accepts nested properties if the database does."""
        return WriteSet(allows_nested=self._budget.nested_properties)

    def apply(self, step: WriteSet, counters: Counters | None = None) -> None:
        """Apply one write set by ``Root.apply(step, partial=True)``, which may raise.

        If given, ``counters`` replace the root's counts of changes. They come from an overlay,
        which may have merged several changes into one.
        """
        if step.empty:
            return
        self._budget.before_rows(step.rows)
        # Check for memory first: once applied, values stay in heaps that other roots share.
        self._budget.admit(growth_bytes(stored_root(self.root), step))
        self.applied += 1
        try:
            counted = self.root.apply(step, partial=True)
        except ConflictError as error:
            if error.entity is None:
                raise
            # Nobody else changes this root, so this transaction has itself deleted the entity.
            kind, deleted = error.entity
            raise CypherArgumentError(
                f"{kind} {deleted} does not exist any more: this transaction has deleted it.",
                code=ENTITY_NOT_FOUND,
            ) from error
        self.counters.add(counted if counters is None else counters)
        self.write_set.extend(step)

    def update(self, step: WriteSet) -> None:
        """Like ``apply``, but values that are already stored may be counted without a write."""
        left_out = 0
        # A restricted user needs the privilege for every value, and must learn no hidden one.
        if step.entity_changes is None and not self.is_restricted:
            step, left_out = without_unchanged(self.root, step, self._new_ids)
        self.apply(step)
        self.counters.properties_set += left_out


def writer_of(execution: Execution) -> StatementWriter:
    writer = execution.writer
    assert writer is not None, "a write operator runs only in a write statement"
    return writer


def consume(input: Operator, execution: Execution) -> list[Chunk]:
    """Read all of an input before writing, since a clause must not see its own writes."""
    chunks: list[Chunk] = []
    rows = 0
    for chunk in input.stream(execution):
        rows += chunk.length
        execution.budget.before_rows(rows)
        execution.budget.charge(chunk_bytes(chunk))
        chunks.append(chunk)
    return chunks


def fresh_ids(first: int, rows: int, step: int, offset: int) -> IntArray:
    """The new ids for entity number ``offset`` of each row, if a row creates ``step`` entities.

    Ids are assigned row by row, so that they do not depend on how the rows are batched.
    """
    return np.arange(first + offset, first + offset + rows * step, step, dtype=np.int64)


@dataclass(frozen=True, slots=True)
class PropertySource:
    """A new entity's properties: the ``items`` of a map literal, or an expression ``whole``.

    The keys of ``items`` are known at compile time, and those of ``whole`` only at run time.
    """

    items: tuple[tuple[str, Compiled], ...] = ()
    whole: Compiled | None = None

    def columns(self, chunk: Chunk, execution: Execution) -> dict[str, Vector]:
        """Evaluate the properties to a column for each key. Null means absent."""
        context = execution.context
        if self.whole is None:
            return {key: stored(value.evaluate(chunk, context)) for key, value in self.items}
        maps = maps_of(self.whole.evaluate(chunk, context), context.root)
        keys = dict.fromkeys(chain.from_iterable(maps))
        return {key: stored(Vector.from_values([m.get(key) for m in maps])) for key in keys}


def stored(vector: Vector) -> Vector:
    """Prepare values for storing. Lists are copied, because the caller may change its own.

    Rows that share a list share its copy.
    """
    if vector.kind in (Kind.NODE, Kind.RELATIONSHIP):  # such a column is storable only if all null
        return Vector.objects(boxed(vector))
    if vector.kind is not Kind.OBJECT or isinstance(vector, TemporalVector):
        return vector
    if (matrix := packed_lists(vector)) is not None:
        return matrix
    values = vector.data.tolist()
    if list not in set(map(type, values)):
        return vector
    if sum([len(value) for value in values if type(value) is list]) > WRITE_SET_BYTES_MAX:
        raise write_set_too_large()
    shared = {id(value): value for value in values if type(value) is list}
    copies = {key: list(value) for key, value in shared.items()}
    return Vector.objects([copies.get(id(value), value) for value in values])


def maps_of(vector: Vector, root: GraphReads) -> list[Mapping[str, Any]]:
    """Convert each value to a map of properties.

    Null raises an error, so that a parameter left null by mistake cannot remove a node's
    properties.
    """
    values = boxed(vector)
    if set(map(type, values)) == {dict}:
        return values
    maps: list[Mapping[str, Any]] = []
    for value in values:
        properties = map_of(value, root)
        if properties is None:
            raise CypherTypeError(
                "Properties must be given as a map, a node or a relationship, but got null. Write "
                "{} for no properties, or coalesce(value, {}) to treat null as an empty map."
            )
        maps.append(properties)
    return maps


def map_of(value: Any, root: GraphReads) -> Mapping[str, Any] | None:
    """Return a node's or relationship's properties. A map or null is returned unchanged."""
    if value is None or isinstance(value, dict):
        return value
    if type(value) is NodeRef:
        return cast(Mapping[str, Any], root.node_properties(value.id))
    if type(value) is RelationshipRef:
        return cast(Mapping[str, Any], root.relationship_properties(value.id))
    if isinstance(value, Node | Relationship):  # a virtual entity, which is not stored
        return dict(value.items())
    raise CypherTypeError(
        f"Properties must be given as a map, a node or a relationship, but got {value!r}."
    )


def columns_by_key(maps: Sequence[Mapping[str, Any]]) -> Iterator[tuple[str, IntArray, Vector]]:
    """Transpose maps to columns: yield (key, indexes of the maps with it, their values)."""
    keys = dict.fromkeys(chain.from_iterable(maps))
    if sum(map(len, maps)) == len(keys) * len(maps):  # each map has all keys
        for key in keys:
            yield key, np.arange(len(maps)), Vector.from_values(list(map(itemgetter(key), maps)))
        return
    columns: dict[str, tuple[list[int], list[Any]]] = {key: ([], []) for key in keys}
    for row, properties in enumerate(maps):
        for key, value in properties.items():
            rows, values = columns[key]
            rows.append(row)
            values.append(value)
    for key, (rows, values) in columns.items():
        yield key, np.array(rows, dtype=np.int64), Vector.from_values(values)


def kind_name(kind: Kind) -> str:
    return "node" if kind is Kind.NODE else "relationship"
