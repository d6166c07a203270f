"""Label expressions over whole columns: ``n:A|B&!C``, ``r:!R``, ``n:$(names)``.

A label expression is evaluated on a column of ids. Each label name needs one vectorized read from
the store, and the operators combine the resulting masks. Dynamic names (``$(...)``) may differ from
row to row. Rows with the same names are evaluated together.

``_Nodes``, ``_RelationshipColumn`` and ``_Virtual`` give the three kinds of entity one interface:

* ``known(name)`` is false if the graph has no such label or type at all.
* ``has(name)`` is the mask of the entities with that label or type.
* ``has_each(names)`` tests entity i for ``names[i]``.
* ``any()`` is the mask of the entities that have some label or type, for ``%``.
"""

from collections.abc import Iterable, Iterator, Mapping
from operator import contains
from typing import Any

import numpy as np
from msgspec import Struct

from rayft.graph.cypher.runtime.evaluation import Compiled, Context, paced
from rayft.graph.cypher.syntax import (
    AnyLabel,
    DynamicLabels,
    LabelJunction,
    LabelName,
    LabelTerm,
    NotLabel,
)
from rayft.graph.errors import CypherTypeError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.values import Node, Relationship, semantics
from rayft.graph.values.references import NodeRef, RelationshipRef, boxed
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# The number of names tested between deadline checks, which takes a millisecond or two.
_NAMES_AT_ONCE = 256  # tuning only; tests vary it from 1 to 4
# A type number that matches no relationship, not even a deleted one (-1).
_UNKNOWN = -2


def given_names(value: Any) -> tuple[str, ...]:
    """Return the distinct labels or types that a dynamic label ``$(value)`` names, in order.

    Raises:
        CypherTypeError: it is neither a string nor a list of strings, or a name is empty.
    """
    if type(value) is str and value:
        return (value,)
    names = value if isinstance(value, (list, tuple)) else (value,)
    for name in names:
        if type(name) is not str:
            inside = "" if names is not value else " in a list"
            raise CypherTypeError(
                "The name of a label, type or property must be a String that is not null, but was "
                f"{semantics.type_name(name)}{inside}."
            )
        if not name:
            raise CypherTypeError("The name of a label, type or property must not be empty.")
    return tuple(dict.fromkeys(names))


def rows_by_names(values: Iterable[Any]) -> dict[tuple[str, ...], IntArray]:
    """Group row numbers by the labels or types that their value names, in order of appearance."""
    rows: dict[tuple[str, ...], list[int]] = {}
    for row, value in enumerate(values):
        rows.setdefault(given_names(value), []).append(row)
    return {names: np.array(found, dtype=np.int64) for names, found in rows.items()}


class _Nodes(Struct):
    ids: IntArray
    root: GraphReads

    def known(self, name: str) -> bool:
        return self.root.label_id(name) is not None

    def has(self, name: str) -> BoolArray:
        return self.root.has_label(self.ids, name)

    def has_each(self, names: list[str]) -> BoolArray:
        places, sets = self.root.label_sets(self.ids)
        return np.array([*map(contains, map(sets.__getitem__, places.tolist()), names)], np.bool_)

    def any(self) -> BoolArray:
        return self.root.has_any_label(self.ids)

    def take(self, rows: IntArray) -> _Nodes:
        return _Nodes(self.ids[rows], self.root)


class _RelationshipColumn(Struct):
    types: IntArray
    root: GraphReads

    @staticmethod
    def of(ids: IntArray, context: Context) -> _RelationshipColumn:
        types: IntArray = context.root.relationship_types(ids)
        deleted = context.deleted_relationships
        if deleted is not None and (types < 0).any():
            # A statement may still ask for the types of relationships that it has deleted.
            types = types.copy()
            for row in np.flatnonzero(types < 0).tolist():
                name = deleted.type_of(ids.item(row))
                types[row] = -1 if name is None else context.root.type_names.ids[name]
        return _RelationshipColumn(types, context.root)

    def known(self, name: str) -> bool:
        return self.root.type_id(name) is not None

    def has(self, name: str) -> BoolArray:
        number = self.root.type_id(name)
        if number is None:
            return np.zeros(len(self.types), dtype=np.bool_)
        found: BoolArray = self.types == number
        return found

    def has_each(self, names: list[str]) -> BoolArray:
        numbers = {name: self.root.type_id(name) for name in set(names)}
        known = {name: number for name, number in numbers.items() if number is not None}
        found: BoolArray = self.types == np.array([known.get(name, _UNKNOWN) for name in names])
        return found

    def any(self) -> BoolArray:
        return np.ones(len(self.types), dtype=np.bool_)

    def take(self, rows: IntArray) -> _RelationshipColumn:
        return _RelationshipColumn(self.types[rows], self.root)


class _Virtual(Struct):
    """Entities that are not in the graph, such as the deleted ones that a trigger sees."""

    names: list[tuple[str, ...]]

    def known(self, name: str) -> bool:
        return True

    def has(self, name: str) -> BoolArray:
        return np.array([name in names for names in self.names], dtype=np.bool_)

    def has_each(self, names: list[str]) -> BoolArray:
        return np.array([*map(contains, self.names, names)], np.bool_)

    def any(self) -> BoolArray:
        return np.array(list(map(bool, self.names)), dtype=np.bool_)

    def take(self, rows: IntArray) -> _Virtual:
        return _Virtual([self.names[row] for row in rows.tolist()])


# A column of non-null entities that can be tested for labels or relationship types.
_EntityColumn = _Nodes | _RelationshipColumn | _Virtual


class MatchesLabelsNode(Compiled):
    """Evaluates a label expression such as ``n:A|B&!C``. A null subject gives null."""

    subject: Compiled
    test: LabelTerm
    names: Mapping[DynamicLabels, Compiled]  # the expression of each ``$(...)`` in ``test``

    def __post_init__(self) -> None:
        self._derive_from([self.subject, *self.names.values()])

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        subject = self.subject.evaluate(chunk, context)
        holds = np.zeros(len(subject), dtype=np.bool_)
        valid = np.zeros(len(subject), dtype=np.bool_)
        for rows, entities in _split_by_entity_kind(subject, context):
            part = chunk
            if rows is None:
                rows = slice(None)  # type: ignore[assignment]
            elif self.names:
                part = chunk.take(rows, len(rows))
            holds[rows] = self._term_mask(self.test, entities, part, context)
            valid[rows] = True
        return Vector(Kind.BOOL, holds, None if valid.all() else valid)

    def _term_mask(
        self, term: LabelTerm, entities: _EntityColumn, chunk: Chunk, context: Context
    ) -> BoolArray:
        """The mask of the ``entities`` that satisfy one term of the label expression."""
        if isinstance(term, LabelName):
            return entities.has(term.name)
        if isinstance(term, AnyLabel):
            return entities.any()
        if isinstance(term, NotLabel):
            return ~self._term_mask(term.operand, entities, chunk, context)
        if isinstance(term, DynamicLabels):
            return self._dynamic_mask(term, entities, chunk, context)
        assert isinstance(term, LabelJunction)
        mask = self._term_mask(term.terms[0], entities, chunk, context)
        for number, each in enumerate(term.terms[1:]):
            if number % _NAMES_AT_ONCE == _NAMES_AT_ONCE - 1:
                context.deadline_check()
            term_mask = self._term_mask(each, entities, chunk, context)
            mask = mask & term_mask if term.operator == "&" else mask | term_mask
        return mask

    def _dynamic_mask(
        self, term: DynamicLabels, entities: _EntityColumn, chunk: Chunk, context: Context
    ) -> BoolArray:
        """The mask of the ``entities`` that have the labels or types which ``$(...)`` names."""
        values = boxed(self.names[term].operand(chunk, context))
        # Three cases: the same names for all rows, one name for each row, or lists of names.
        if len(values) == 1:
            names = given_names(values[0])
            return _has_names(entities, names, term.every, chunk.length, context)
        if all(type(value) is str and value for value in values):
            return entities.has_each(values)
        mask = np.zeros(chunk.length, dtype=np.bool_)
        for names, rows in rows_by_names(paced(values, context)).items():
            context.deadline_check()
            some = entities.take(rows)
            mask[rows] = _has_names(some, names, term.every, len(rows), context)
        return mask


def _has_names(
    entities: _EntityColumn, names: tuple[str, ...], every: bool, length: int, context: Context
) -> BoolArray:
    """Test which entities have all of ``names`` (if ``every``) or at least one of them."""
    known = [name for name in names if entities.known(name)]
    if every and len(known) < len(names):
        return np.zeros(length, dtype=np.bool_)
    mask = np.full(length, every, dtype=np.bool_)
    for number, name in enumerate(known):
        if number % _NAMES_AT_ONCE == _NAMES_AT_ONCE - 1:
            context.deadline_check()
        mask = mask & entities.has(name) if every else mask | entities.has(name)
    return mask


def _split_by_entity_kind(
    vector: Vector, context: Context
) -> Iterator[tuple[IntArray | None, _EntityColumn]]:
    """Split a column into its nodes, its relationships and its virtual entities.

    Each group is yielded with its row numbers, or with None if it covers all rows.
    """

    def stored(kind: Kind, ids: IntArray) -> _EntityColumn:
        return (
            _Nodes(ids, context.root) if kind is Kind.NODE else _RelationshipColumn.of(ids, context)
        )

    if vector.kind is Kind.NODE or vector.kind is Kind.RELATIONSHIP:
        if vector.valid is None or vector.valid.all():
            yield None, stored(vector.kind, vector.data)
        else:
            rows = np.flatnonzero(vector.valid)
            yield rows, stored(vector.kind, vector.data[rows])
        return
    rows_by_class: dict[type, list[int]] = {NodeRef: [], RelationshipRef: []}
    values = boxed(vector)
    virtual = {}
    for row, value in enumerate(values):
        if type(value) in rows_by_class:
            rows_by_class[type(value)].append(row)
        elif isinstance(value, Node | Relationship):
            virtual[row] = value.labels if isinstance(value, Node) else (value.type,)
        elif value is not None:
            raise CypherTypeError(
                "Type mismatch: expected a Node or Relationship but was "
                f"{semantics.type_name(value)}."
            )
    for kind, cls in ((Kind.NODE, NodeRef), (Kind.RELATIONSHIP, RelationshipRef)):
        if rows_by_class[cls]:
            ids = np.array([values[row].id for row in rows_by_class[cls]], dtype=np.int64)
            yield np.array(rows_by_class[cls], dtype=np.int64), stored(kind, ids)
    if virtual:
        yield np.array(list(virtual), dtype=np.int64), _Virtual(list(virtual.values()))
