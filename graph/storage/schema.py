"""Defines the descriptions of indexes and constraints, and the ``Schema`` that holds them.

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
``ttl``       as ``range``, for time to live alone (``ttl.py``); it may be on ``ANY_TYPE``
============  ===========================================================================

Vector and full-text indexes (``SEARCHED``) may have several labels or types, and options. A
property of a ``range`` index may be a path into a map (``nested_values.py``).

==========  =============================================================================
constraint  of all nodes with a label, or relationships of a type
==========  =============================================================================
``unique``  no two have the same values of the properties, where they have all of them
``exists``  each has the property
``key``     both: each has all properties, and no two have the same values
``type``    the property, where there is one, is of a type (``property_types.py``)
==========  =============================================================================

An *element type* of a graph type is the set of *dependent* constraints on one label or type. They
have the kinds ``exists`` and ``type``, or one of these:

======================  ==================================================================
``implied``             each node also has the label in the field ``type``
``source``, ``target``  that end of each relationship has the label in the field ``type``
``declared``            requires nothing, and only names a label, type or key
======================  ==================================================================

A schema with the constraint ``CLOSED_SCHEMA`` allows only the labels, types and keys that its other
constraints name. Users see that constraint as the option ``closedSchema``, and it is never listed.
"""

import hashlib
from collections.abc import Callable, Container, Iterable, Mapping, MutableMapping, Sequence
from copy import copy
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from rayft.graph.errors import SchemaError
from rayft.graph.storage.base.forked_dict import forked
from rayft.graph.storage.base.nested_values import dotted, top_keys_of

if TYPE_CHECKING:
    from rayft.graph.storage.index.entries import Index


NODE = "node"
RELATIONSHIP = "relationship"
LABEL = "label"
LOOKUP = "lookup"
RANGE = "range"
TEXT = "text"
POINT = "point"
VECTOR = "vector"
FULLTEXT = "fulltext"
TTL = "ttl"
UNIQUE = "unique"
EXISTS = "exists"
KEY = "key"
TYPE = "type"
IMPLIED = "implied"
SOURCE = "source"
TARGET = "target"
DECLARED = "declared"
CLOSED = "closed"
# Indexes that only procedures and SEARCH use; the planner never chooses them.
SEARCHED = (VECTOR, FULLTEXT)
WITH_OPTIONS = (*SEARCHED, TTL)
# The kinds of index with sorted entries. Each root has its own version of these entries.
ORDERED = (RANGE, UNIQUE, TTL)

# The placeholder for the relationship type of an index that covers all types.
ANY_TYPE = ""

# The placeholder for the property of a full-text index that covers all text properties.
EVERY = "*"

Options = tuple[tuple[str, str | int | bool], ...]


@dataclass(frozen=True, slots=True)
class IndexSpec:
    """An index to create. For a relationship index, ``label`` is the relationship type."""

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
    is_dependent: bool = False

    def resolved_name(self) -> str:
        kind = "" if self.kind == UNIQUE else self.kind
        return self.name or _name("constraint", kind, self.entity, self.label, self.properties)


def _name(what: str, kind: str, entity: str, label: str, properties: tuple[str, ...]) -> str:
    """Return the default name of an index or constraint, such as ``index_User_id``."""
    parts = (what, kind, "" if entity == NODE else entity, label, *map(dotted, properties))
    return "_".join([part for part in parts if part])


@dataclass(frozen=True, slots=True)
class IndexInfo:
    """An index that exists. ``constraint`` names the constraint that owns it, if one does.

    ``top_keys`` has the top-level key of each of the ``properties``, such as ``address`` for
    ``address.city``. Index maintenance and privilege checks use these keys.
    """

    name: str
    kind: str
    entity: str
    label: str
    properties: tuple[str, ...]
    constraint: str | None = None
    more_labels: tuple[str, ...] = ()
    options: Options = ()
    top_keys: tuple[str, ...] = field(init=False, compare=False, repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "top_keys", top_keys_of(self.properties))

    @property
    def has_paths(self) -> bool:
        return self.top_keys is not self.properties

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
    """An existing constraint. A ``unique`` or ``key`` constraint owns an index of the same name."""

    name: str
    kind: str
    entity: str
    label: str
    properties: tuple[str, ...]
    type: str = ""
    is_dependent: bool = False  # whether it belongs to an element type of the graph type

    @property
    def spec(self) -> ConstraintSpec:
        return ConstraintSpec(
            self.label,
            self.properties,
            self.kind,
            self.name,
            self.entity,
            self.type,
            self.is_dependent,
        )

    @property
    def enforced_label(self) -> str:
        """The label that the constraint requires of a node; empty for other kinds."""
        return self.type if self.kind in (IMPLIED, SOURCE, TARGET) else ""

    @property
    def is_on_values(self) -> bool:
        """Whether the constraint is on property values: uniqueness, existence, key or type."""
        return self.kind in (UNIQUE, EXISTS, KEY, TYPE)

    @property
    def top_keys(self) -> tuple[str, ...]:
        return self.properties

    @property
    def indexed(self) -> bool:
        return self.kind in (UNIQUE, KEY)


CLOSED_SCHEMA = ConstraintInfo("\x01closed", CLOSED, NODE, "", ())


class Declaration(NamedTuple):
    """A summary of the constraints on one label or relationship type."""

    exists: bool  # some constraint names the label or type
    keys: frozenset[str]
    label_rules: tuple[ConstraintInfo, ...]


_UNDECLARED = Declaration(False, frozenset(), ())


def shown(rule: IndexInfo | ConstraintInfo | IndexSpec | ConstraintSpec) -> str:
    """Format the target of an index or constraint, such as ``:User(id, name)``."""
    more = () if isinstance(rule, (ConstraintInfo, ConstraintSpec)) else rule.more_labels
    return f":{'|'.join((rule.label, *more))}({', '.join(map(dotted, rule.properties))})"


# The *form* of an index: (kind, entity kind, labels or types, properties). Indexes with the same
# form are equivalent, and only one of them has entries.
_Form = tuple[str, str, tuple[str, ...], tuple[str, ...]]

# Up to this many indexes or constraints, trying each is faster than reading a node's labels.
_FEW_RULES = 6  # tuning only; tests vary it from 0 to 2


class Guarded(NamedTuple):
    """The labels, types and keys that have constraints on property values.

    A write that mentions none of them cannot violate such a constraint. Each mapping gives the
    number of constraints on a name.
    """

    labels: MutableMapping[str, int]
    keys: MutableMapping[str, int]
    types: MutableMapping[str, int]
    relationship_keys: MutableMapping[str, int]

    def count_rule(self, rule: ConstraintInfo, change: int) -> None:
        """Count a constraint that is added (``change`` is 1) or dropped (-1)."""
        # The first two fields are for nodes, and the last two for relationships.
        names, keys = self[:2] if rule.entity == NODE else self[2:]
        for counts, name in ((names, rule.label), *((keys, key) for key in rule.properties)):
            counts[name] = counts.get(name, 0) + change
            if not counts[name]:
                del counts[name]


class Schema:
    """The indexes and constraints of a root. Immutable; a change makes a new schema.

    Adding or removing an index or constraint creates a schema that shares most of its tables with
    this one. Writes and plans look up only the indexes and constraints that concern them.

    ``by_label`` and ``by_type`` map a label or type to the indexes that have entries for it.
    ``vectors`` has the vector indexes. ``stand_ins`` has the indexes that were left without entries
    because this root is never searched.

    ``count`` is the number of distinct index and constraint names. ``key`` is a hash that is equal
    for schemas with the same indexes. ``has_required`` says that there is a constraint other than
    uniqueness, which may be violated until a transaction ends. ``enforcing`` maps a label to the
    constraints that require it.

    In the code, a *rule* is a constraint, ``entity`` is ``NODE`` or ``RELATIONSHIP``, and an index
    is *filled* if it has entries of its own.
    """

    __slots__ = (
        "__weakref__",
        "_by_form",
        "_by_key",
        "_constraints_by_subject",
        "_declarations",
        "_infos_by_subject",
        "_last_constraint_number",
        "_required_count",
        "by_label",
        "by_type",
        "constraints",
        "count",
        "dependent_count",
        "enforcing",
        "guarded",
        "guarded_unique",
        "has_required",
        "indexes",
        "is_closed",
        "key",
        "key_constraint_count",
        "stand_ins",
        "vectors",
    )

    def __init__(
        self,
        indexes: Mapping[str, Index] | None = None,
        constraints: Mapping[str, ConstraintInfo] | None = None,
    ) -> None:
        self.indexes: MutableMapping[str, Index] = {}
        self.constraints: MutableMapping[str, ConstraintInfo] = {}
        self.by_label: MutableMapping[str, tuple[Index, ...]] = {}
        self.by_type: MutableMapping[str, tuple[Index, ...]] = {}
        # Maps (entity kind, property key) to its indexes, truncated to ``_FEW_RULES + 1`` items.
        self._by_key: MutableMapping[tuple[str, str], tuple[Index, ...]] = {}
        # Indexes and constraints, keyed by (entity kind, label or type). Each constraint is paired
        # with its sequence number of creation.
        self._infos_by_subject: MutableMapping[tuple[str, str], tuple[IndexInfo, ...]] = {}
        self._constraints_by_subject: MutableMapping[
            tuple[str, str], tuple[tuple[int, ConstraintInfo], ...]
        ] = {}
        self.stand_ins: tuple[Index, ...] = ()
        self.vectors: tuple[Index, ...] = ()
        self.guarded = Guarded({}, {}, {}, {})
        self.guarded_unique = Guarded({}, {}, {}, {})  # counts only uniqueness and key constraints
        self.count = 0
        self.key = 0
        self.has_required = False
        self._last_constraint_number = self._required_count = self.dependent_count = 0
        self.key_constraint_count = 0
        self.enforcing: MutableMapping[str, tuple[ConstraintInfo, ...]] = {}
        self.is_closed = False
        self._declarations: dict[tuple[str, str], Declaration] = {}  # a cache
        # If a plain index and a constraint's index have the same properties, the constraint's index
        # serves both. Sorting it last makes it win in ``_by_form``.
        ranked = sorted((indexes or {}).values(), key=lambda index: index.unique)
        self._by_form: MutableMapping[_Form, Index] = {_form_of(one.info): one for one in ranked}
        for index in (indexes or {}).values():
            self._add_index(index)
        for constraint in (constraints or {}).values():
            self._add_constraint(constraint)

    def _forked(self) -> Schema:
        """Return a copy whose tables may be changed without affecting this schema."""
        duplicate = copy(self)
        duplicate.indexes = forked(self.indexes)
        duplicate.constraints = forked(self.constraints)
        duplicate.by_label = forked(self.by_label)
        duplicate.by_type = forked(self.by_type)
        duplicate._by_key = forked(self._by_key)
        duplicate._by_form = forked(self._by_form)
        duplicate._infos_by_subject = forked(self._infos_by_subject)
        duplicate._constraints_by_subject = forked(self._constraints_by_subject)
        duplicate.guarded = Guarded(*map(forked, self.guarded))
        duplicate.guarded_unique = Guarded(*map(forked, self.guarded_unique))
        duplicate.enforcing = forked(self.enforcing)
        duplicate._declarations = {}
        return duplicate

    def _add_index(self, index: Index) -> None:
        """Enter an index in all lookup tables. Only a schema that is being built may call this."""
        info = index.info
        self.count += info.name not in self.constraints
        self.indexes[info.name] = index
        self.key ^= _hash_of_index(info)
        if info.kind != TTL:
            _append_to_entry(self._infos_by_subject, (info.entity, info.label), info)
        self._by_form.setdefault(_form_of(info), index)
        if not self._is_filled(index):
            return
        if not (index.ordered or index.segmented):
            self.stand_ins += (index,)
        elif info.kind == VECTOR:
            self.vectors += (index,)
        for name in info.labels:
            _append_to_entry(self.by_label if info.entity == NODE else self.by_type, name, index)
        for key in dict.fromkeys(info.top_keys):
            if len(self._by_key.get((info.entity, key), ())) <= _FEW_RULES:
                _append_to_entry(self._by_key, (info.entity, key), index)

    def _remove_index(self, index: Index) -> None:
        """Undo ``_add_index``. No equivalent index may exist on the same properties."""
        info = index.info
        self.count -= info.name not in self.constraints
        del self.indexes[info.name]
        self.key ^= _hash_of_index(info)
        if info.kind != TTL:
            _remove_from_entry(self._infos_by_subject, (info.entity, info.label), info)
        if self._is_filled(index):
            if not (index.ordered or index.segmented):
                self.stand_ins = _without_item(self.stand_ins, index)
            elif info.kind == VECTOR:
                self.vectors = _without_item(self.vectors, index)
            for name in info.labels:
                _remove_from_entry(
                    self.by_label if info.entity == NODE else self.by_type, name, index
                )
            for key in dict.fromkeys(info.top_keys):
                self._remove_by_key(info.entity, key, index)
        del self._by_form[_form_of(info)]

    def _remove_by_key(self, entity: str, key: str, index: Index) -> None:
        listed = self._by_key[entity, key]
        if len(listed) <= _FEW_RULES:
            _remove_from_entry(self._by_key, (entity, key), index)
        elif index in listed:  # refill the truncated tuple
            alike = (one for one in self.filled if one.info.entity == entity)
            with_key = [one for one in alike if key in one.info.top_keys]
            self._by_key[entity, key] = tuple(with_key[: _FEW_RULES + 1])

    def _add_constraint(self, rule: ConstraintInfo) -> None:
        self._last_constraint_number += 1
        _append_to_entry(
            self._constraints_by_subject,
            (rule.entity, rule.label),
            (self._last_constraint_number, rule),
        )
        self.constraints[rule.name] = rule
        self._count_constraint(rule, 1)

    def _remove_constraint(self, rule: ConstraintInfo) -> None:
        subject = rule.entity, rule.label
        _remove_from_entry(
            self._constraints_by_subject,
            subject,
            next(one for one in self._constraints_by_subject[subject] if one[1] is rule),
        )
        del self.constraints[rule.name]
        self._count_constraint(rule, -1)

    def _count_constraint(self, rule: ConstraintInfo, change: int) -> None:
        """Update the counters and flags for an added (``change`` 1) or dropped (-1) constraint."""
        self.count += change * (rule.name not in self.indexes)
        self._required_count += change * (rule.kind != UNIQUE)
        self.has_required = self._required_count > 0
        self.dependent_count += change * rule.is_dependent
        self.key_constraint_count += change * (rule.kind == KEY)
        if rule.kind == CLOSED:
            self.is_closed = change > 0
        if rule.enforced_label:
            (_append_to_entry if change > 0 else _remove_from_entry)(
                self.enforcing, rule.type, rule
            )
        if rule.is_on_values:
            self.guarded.count_rule(rule, change)
        if rule.indexed:
            self.guarded_unique.count_rule(rule, change)

    def _is_filled(self, index: Index) -> bool:
        # Indexes on labels are descriptions only: labels are always indexed by their bitmaps.
        return bool(index.info.properties) and index is self._by_form[_form_of(index.info)]

    @property
    def filled(self) -> list[Index]:
        """All indexes that have entries."""
        return [*filter(self._is_filled, self.indexes.values())]

    @property
    def ordered(self) -> list[Index]:
        """All range indexes that have entries."""
        return [index for index in self.filled if index.ordered]

    @property
    def required(self) -> list[ConstraintInfo]:
        """The constraints that are checked per entity: all except plain uniqueness."""
        return [rule for rule in self.constraints.values() if rule.kind != UNIQUE]

    @property
    def has_graph_type(self) -> bool:
        """Whether the schema has element types or is closed, which releases before 0.7 lack."""
        return self.is_closed or self.dependent_count > 0

    def element_type(self, entity: str, label: str) -> list[ConstraintInfo]:
        """Return the constraints that make up the element type of a label or relationship type."""
        return [
            rule
            for _, rule in self._constraints_by_subject.get((entity, label), ())
            if rule.is_dependent
        ]

    def declaration(self, entity: str, label: str) -> Declaration:
        """Summarize the constraints on a label or type. The result is cached."""
        found = self._declarations.get((entity, label))
        if found is None:
            rules = self.rules_on([(entity, label)])
            if not rules and not (entity == NODE and label in self.enforcing):
                return _UNDECLARED
            keys = frozenset(key for rule in rules for key in rule.properties)
            label_rules = tuple(rule for rule in rules if rule.enforced_label)
            found = self._declarations[entity, label] = Declaration(True, keys, label_rules)
        return found

    def declared_names(self, entity: str) -> set[str]:
        """Return the labels, or the relationship types, that appear in any constraint."""
        names = {name for kind, name in self._constraints_by_subject if kind == entity and name}
        return names.union(self.enforcing) if entity == NODE else names

    def described(self, entity: str, label: str) -> Sequence[IndexInfo]:
        """The indexes whose first label or type is ``label``, in order of creation."""
        return self._infos_by_subject.get((entity, label), ())

    def rules_on(self, names: Iterable[tuple[str, str]]) -> list[ConstraintInfo]:
        """Return the constraints on the (entity kind, label or type) pairs, in creation order."""
        by_creation = {
            creation_number: rule
            for name in names
            for creation_number, rule in self._constraints_by_subject.get(name, ())
        }
        return [by_creation[creation_number] for creation_number in sorted(by_creation)]

    def rules_for(self, names: Iterable[tuple[str, str]]) -> Iterable[ConstraintInfo]:
        """Return a superset of ``rules_on(names)``.

        If the schema has few constraints, all are returned without iterating over ``names``.
        """
        rules = self.constraints
        return rules.values() if len(rules) <= _FEW_RULES else self.rules_on(names)

    def find(
        self, label: str, properties: tuple[str, ...], kind: str = RANGE, entity: str = NODE
    ) -> Index | None:
        """The index on exactly these properties, in this order.

        The kind ``range`` also matches the index of a constraint. If ``properties`` is empty, an
        index of the kind ``label`` is looked up.
        """
        return self._by_form.get((kind if properties else LABEL, entity, (label,), properties))

    def same_as(self, spec: IndexSpec) -> Index | None:
        """The existing index that is equivalent to ``spec``, or None."""
        kind = spec.kind if spec.properties else LABEL
        return self._by_form.get((kind, spec.entity, spec.labels, spec.properties))

    def serving(self, name: str) -> Index | None:
        """Return the index that serves lookups for the index ``name``.

        This is the index itself, unless a constraint has an index on the same properties.
        """
        index = self.indexes.get(name)
        return None if index is None else self._by_form[_form_of(index.info)]

    def indexes_on(self, entity: str, names: Iterable[str]) -> list[Index]:
        """Return the indexes that hold entries for any of the labels or types ``names``."""
        by_name = self.by_label if entity == NODE else self.by_type
        found = dict.fromkeys([index for name in names for index in by_name.get(name, ())])
        return [*found, *by_name.get(ANY_TYPE, ())]

    def on_type(self, name: str) -> tuple[Index, ...]:
        """The indexes with entries of the relationships of one type."""
        by_type = self.by_type
        return by_type.get(name, ()) + by_type.get(ANY_TYPE, ()) if by_type else ()

    def is_indexed(self, key: str, entity: str) -> bool:
        """Whether the entries of any index depend on a property."""
        return (entity, key) in self._by_key or (entity, EVERY) in self._by_key

    def concerned[T](
        self, key: str, entity: str, names_of: Callable[[str, T], Iterable[str]], ids: T
    ) -> Sequence[Index]:
        """Return a superset of the indexes to update when the property ``key`` of ``ids`` changes.

        If many indexes have the key, ``names_of(entity, ids)`` is called to narrow them down by the
        entities' labels or types.
        """
        found = self._by_key.get((entity, key), ())
        if (entity, EVERY) in self._by_key and key != EVERY:
            found += self._by_key[entity, EVERY]
        if len(found) <= _FEW_RULES:
            return found
        indexes = self.indexes_on(entity, names_of(entity, ids))
        return [index for index in indexes if key in index.info.top_keys or index.info.whole]

    def replaced(self, index: Index) -> Schema:
        """Return a schema in which ``index`` replaces the index of the same name."""
        return Schema({**self.indexes, index.info.name: index}, self.constraints)

    def with_index(self, index: Index) -> Schema:
        """Return a schema with a further index."""
        if _form_of(index.info) in self._by_form:  # it supersedes an index on the same properties
            return self.replaced(index)
        schema = self._forked()
        schema._add_index(index)
        return schema

    def with_constraint(self, constraint: ConstraintInfo, index: Index | None) -> Schema:
        """Return a schema with a further constraint, and with the index that it owns, if any."""
        schema = self._forked() if index is None else self.with_index(index)
        schema._add_constraint(constraint)
        return schema

    def without_index(self, name: str) -> Schema:
        """Return a schema without the index ``name``.

        Raises ``SchemaError`` if the index does not exist or belongs to a constraint.
        """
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
        return self._without(index)

    def without_constraint(self, name: str) -> Schema:
        """Return a schema without a constraint. Raises ``SchemaError`` if it is absent."""
        constraint = self.constraints.get(name)
        if constraint is None:
            raise SchemaError(
                f"Unable to drop constraint: there is no constraint named {name!r}",
                code="Neo.DatabaseError.Schema.ConstraintDropFailed",
            )
        schema = self._without(self.indexes[name]) if constraint.indexed else self._forked()
        schema._remove_constraint(constraint)
        return schema

    def without_dependent(self, names: Container[str]) -> Schema:
        """Return a schema without these dependent constraints, which is built in one pass."""
        kept = {name: rule for name, rule in self.constraints.items() if name not in names}
        return Schema(self.indexes, kept)

    def _without(self, index: Index) -> Schema:
        info = index.info
        others = (other for other in self.described(info.entity, info.label) if other is not info)
        if _form_of(info) in map(_form_of, others):  # an equivalent index may have to take over
            kept = {name: other for name, other in self.indexes.items() if other is not index}
            return Schema(kept, self.constraints)
        schema = self._forked()
        schema._remove_index(index)
        return schema


def _form_of(info: IndexInfo) -> _Form:
    kind = RANGE if info.kind == UNIQUE else info.kind
    return kind, info.entity, info.labels, info.properties


def _append_to_entry[T](table: MutableMapping[Any, tuple[T, ...]], key: object, item: T) -> None:
    table[key] = (*table.get(key, ()), item)


def _remove_from_entry[T](table: MutableMapping[Any, tuple[T, ...]], key: object, item: T) -> None:
    if rest := _without_item(table[key], item):
        table[key] = rest
    else:
        del table[key]


def _without_item[T](items: tuple[T, ...], item: T) -> tuple[T, ...]:
    """Return ``items`` without the first occurrence of ``item``."""
    place = items.index(item)
    return items[:place] + items[place + 1 :]


def _hash_of_index(info: IndexInfo) -> int:
    return int.from_bytes(hashlib.sha256(ascii(info).encode()).digest())
