"""Indexes and constraints: descriptions, and the schema that holds them.

============  ===========================================================================
index         finds nodes by label, or relationships by type, and
============  ===========================================================================
``range``     one or more properties: equality, ranges, prefixes
``text``      one property that is a string: also what it contains and how it ends
``point``     one property that is a point: distances and boxes
``vector``    the nearest vectors: one property that is a list of numbers or a VECTOR, and
              properties to filter by
``fulltext``  words in one or more properties that are strings or lists of them
``label``     nothing else (Memgraph's index on a label); labels are always indexed, so this
              is a description only, and so is ``lookup`` (Neo4j's index on all labels or types)
``unique``    as ``range``; belongs to the constraint of its name. A ``range`` index on the same
              properties is *covered*: it stays in the list, and is filled when the constraint goes
============  ===========================================================================

Vector and full-text indexes (``SEARCHED``) may have several labels or types, and options.

==========  =============================================================================
constraint  of all nodes with a label, or relationships of a type
==========  =============================================================================
``unique``  no two have the same values of the properties, where they have all of them
``exists``  each has the property
``key``     both: each has all properties, and no two have the same values
``type``    the property, where there is one, is of a type (``property_types.py``)
==========  =============================================================================
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

from rayft.graph.errors import SchemaError

if TYPE_CHECKING:
    from rayft.graph.storage.index.entries import Index

__all__ = [
    "EVERY",
    "EXISTS",
    "FULLTEXT",
    "KEY",
    "LABEL",
    "LOOKUP",
    "NODE",
    "POINT",
    "RANGE",
    "RELATIONSHIP",
    "SEARCHED",
    "TEXT",
    "TYPE",
    "UNIQUE",
    "VECTOR",
    "ConstraintInfo",
    "ConstraintSpec",
    "IndexInfo",
    "IndexSpec",
    "Options",
    "Schema",
    "shown",
]

NODE, RELATIONSHIP = "node", "relationship"
LABEL, LOOKUP, RANGE, TEXT, POINT = "label", "lookup", "range", "text", "point"
VECTOR, FULLTEXT = "vector", "fulltext"
UNIQUE, EXISTS, KEY, TYPE = "unique", "exists", "key", "type"
# Indexes that only procedures and SEARCH ask; the planner never chooses them.
SEARCHED = (VECTOR, FULLTEXT)

# The property of a full-text index on all properties that have texts.
EVERY = "*"

Options = tuple[tuple[str, str | int | bool], ...]


@dataclass(frozen=True, slots=True)
class IndexSpec:
    """An index to create. ``label`` is a relationship type if ``entity`` says so."""

    label: str
    properties: tuple[str, ...] = ()
    kind: str = RANGE
    name: str | None = None
    entity: str = NODE
    more_labels: tuple[str, ...] = ()
    options: Options = ()

    @property
    def labels(self) -> tuple[str, ...]:
        return (self.label, *self.more_labels)

    def resolved_name(self) -> str:
        kind = "" if self.kind in (LABEL, RANGE) else self.kind
        labels = "_".join(self.labels)
        return self.name or _name("index", kind, self.entity, labels, self.properties)


@dataclass(frozen=True, slots=True)
class ConstraintSpec:
    """A constraint to create. For a type constraint, ``type`` lists the allowed types."""

    label: str
    properties: tuple[str, ...]
    kind: str = UNIQUE
    name: str | None = None
    entity: str = NODE
    type: str = ""

    def resolved_name(self) -> str:
        kind = "" if self.kind == UNIQUE else self.kind
        return self.name or _name("constraint", kind, self.entity, self.label, self.properties)


def _name(what: str, kind: str, entity: str, label: str, properties: tuple[str, ...]) -> str:
    parts = (what, kind, "" if entity == NODE else entity, label, *properties)
    return "_".join([part for part in parts if part])


@dataclass(frozen=True, slots=True)
class IndexInfo:
    """An index that exists. ``constraint`` names the constraint that owns it, if one does."""

    name: str
    kind: str
    entity: str
    label: str
    properties: tuple[str, ...]
    constraint: str | None = None
    more_labels: tuple[str, ...] = ()
    options: Options = ()

    @property
    def whole(self) -> bool:
        """Whether this is a full-text index on all properties."""
        return self.kind == FULLTEXT and self.properties == (EVERY,)

    @property
    def labels(self) -> tuple[str, ...]:
        """All labels or types; one, unless the index is a vector or full-text index."""
        return (self.label, *self.more_labels)


@dataclass(frozen=True, slots=True)
class ConstraintInfo:
    """A constraint that exists; of kind ``unique`` or ``key`` it owns an index of its name."""

    name: str
    kind: str
    entity: str
    label: str
    properties: tuple[str, ...]
    type: str = ""

    @property
    def indexed(self) -> bool:
        return self.kind in (UNIQUE, KEY)


def shown(rule: IndexInfo | ConstraintInfo | IndexSpec | ConstraintSpec) -> str:
    """What an index or constraint is on, as people write it: ``:User(id, name)``."""
    more = () if isinstance(rule, (ConstraintInfo, ConstraintSpec)) else rule.more_labels
    return f":{'|'.join((rule.label, *more))}({', '.join(rule.properties)})"


class Guarded(NamedTuple):
    """Names that constraints are on; a write that mentions none of them cannot break any."""

    labels: frozenset[str]
    keys: frozenset[str]
    types: frozenset[str]
    relationship_keys: frozenset[str]


class Schema:
    """The indexes and constraints of a root. Immutable; a change makes a new schema.

    ``by_label`` and ``by_key`` have the indexes on nodes that a label or key concerns, ``by_type``
    and ``by_relationship_key`` those on relationships. ``required``: constraints that look at one
    entity alone, which may be broken half-way through a transaction.
    """

    __slots__ = (
        "__weakref__",
        "_by_form",
        "by_key",
        "by_label",
        "by_relationship_key",
        "by_type",
        "constraints",
        "filled",
        "guarded",
        "indexes",
        "ordered",
        "required",
        "shared",
        "unique",
    )

    def __init__(
        self,
        indexes: dict[str, Index] | None = None,
        constraints: dict[str, ConstraintInfo] | None = None,
    ) -> None:
        self.indexes = indexes or {}
        self.constraints = constraints or {}
        # Where a constraint covers an index, its own answers for both.
        ranked = sorted(self.indexes.values(), key=lambda index: index.unique)
        self._by_form = {_form(index.info): index for index in ranked}
        # Indexes on labels are descriptions only: labels are always indexed by their bitmaps.
        self.filled = [
            index
            for index in self.indexes.values()
            if index.info.properties and index is self._by_form[_form(index.info)]
        ]
        self.ordered = [index for index in self.filled if index.ordered]
        self.shared = [index for index in self.filled if not index.ordered]
        self.by_label = _grouped(self.filled, NODE, lambda info: info.labels)
        self.by_key = _grouped(self.filled, NODE, lambda info: info.properties)
        self.by_type = _grouped(self.filled, RELATIONSHIP, lambda info: info.labels)
        self.by_relationship_key = _grouped(self.filled, RELATIONSHIP, lambda info: info.properties)
        for by_key in (self.by_key, self.by_relationship_key):
            for key in by_key.keys() - {EVERY}:
                by_key[key] += by_key.get(EVERY, [])
        self.unique = [index for index in self.filled if index.unique]
        self.required = [c for c in self.constraints.values() if c.kind != UNIQUE]
        self.guarded = _guarded(self.constraints.values())

    def find(
        self, label: str, properties: tuple[str, ...], kind: str = RANGE, entity: str = NODE
    ) -> Index | None:
        """The index on exactly these properties, in this order.

        ``range`` also finds the index of a constraint; without properties, ``label`` is meant.
        """
        return self._by_form.get((kind if properties else LABEL, entity, (label,), properties))

    def same_as(self, spec: IndexSpec) -> Index | None:
        """The existing index that is equivalent to ``spec``, or None."""
        kind = spec.kind if spec.properties else LABEL
        return self._by_form.get((kind, spec.entity, spec.labels, spec.properties))

    def serving(self, name: str) -> Index | None:
        """The index that serves lookups for ``name``: that one, or a
        constraint's that covers it.
        """
        index = self.indexes.get(name)
        return None if index is None else self._by_form[_form(index.info)]

    def concerned(self, key: str, entity: str = NODE) -> list[Index]:
        """The indexes whose entries depend on a property."""
        by_key = self.by_key if entity == NODE else self.by_relationship_key
        return by_key.get(key) or by_key.get(EVERY, [])

    def ordered_on(self, entity: str) -> list[Index]:
        """The range indexes on nodes, or on relationships."""
        return [index for index in self.ordered if index.info.entity == entity]

    def replaced(self, index: Index) -> Schema:
        """Return a schema in which ``index`` replaces the index of the same name."""
        return Schema({**self.indexes, index.info.name: index}, self.constraints)

    def with_index(self, index: Index) -> Schema:
        return Schema({**self.indexes, index.info.name: index}, self.constraints)

    def with_constraint(self, constraint: ConstraintInfo, index: Index | None) -> Schema:
        """Return a schema with a further constraint, and with the index that it owns, if any."""
        indexes = self.indexes if index is None else {**self.indexes, index.info.name: index}
        return Schema(indexes, {**self.constraints, constraint.name: constraint})

    def without_index(self, name: str) -> Schema:
        """Return a schema without an index. Raises ``SchemaError`` if it is absent or owned."""
        index = self.indexes.get(name)
        if index is None:
            raise SchemaError(
                f"Unable to drop index: there is no index named {name!r}",
                code="Neo.DatabaseError.Schema.IndexDropFailed",
            )
        if index.info.constraint is not None:
            raise SchemaError(
                f"index {name!r} belongs to a constraint; drop constraint {name!r} instead",
                code="Neo.ClientError.Schema.ForbiddenOnConstraintIndex",
            )
        return Schema(_without(self.indexes, name), self.constraints)

    def without_constraint(self, name: str) -> Schema:
        """Return a schema without a constraint. Raises ``SchemaError`` if it is absent."""
        constraint = self.constraints.get(name)
        if constraint is None:
            raise SchemaError(
                f"Unable to drop constraint: there is no constraint named {name!r}",
                code="Neo.DatabaseError.Schema.ConstraintDropFailed",
            )
        indexes = _without(self.indexes, name) if constraint.indexed else self.indexes
        return Schema(indexes, _without(self.constraints, name))


def _guarded(rules: Iterable[ConstraintInfo]) -> Guarded:
    nodes = [rule for rule in rules if rule.entity == NODE]
    others = [rule for rule in rules if rule.entity != NODE]
    return Guarded(
        frozenset([rule.label for rule in nodes]),
        frozenset([key for rule in nodes for key in rule.properties]),
        frozenset([rule.label for rule in others]),
        frozenset([key for rule in others for key in rule.properties]),
    )


def _form(info: IndexInfo) -> tuple[str, str, tuple[str, ...], tuple[str, ...]]:
    kind = RANGE if info.kind == UNIQUE else info.kind
    return kind, info.entity, info.labels, info.properties


def _grouped(indexes: list[Index], entity: str, names: Any) -> dict[str, list[Index]]:
    found: dict[str, list[Index]] = {}
    for index in indexes:
        if index.info.entity == entity:
            keys: Iterable[str] = names(index.info)
            for key in keys:
                found.setdefault(key, []).append(index)
    return found


def _without(mapping: dict[str, Any], name: str) -> dict[str, Any]:
    return {key: value for key, value in mapping.items() if key != name}
