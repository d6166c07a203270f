"""Lists and maps: literals, projection, index, slice, IN."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.basic import check_alive, property_of, property_vector
from rayft.graph.cypher.expressions.texts import for_each_text, is_coded, text_codes
from rayft.graph.cypher.runtime.evaluation import (
    BinaryNode,
    Compiled,
    Context,
    bool_vector,
    counted,
    in_pieces,
)
from rayft.graph.errors import CypherArgumentError, CypherTypeError
from rayft.graph.storage.base.distinct import among
from rayft.graph.values import Node, Relationship, semantics
from rayft.graph.values.references import NodeRef, RelationshipRef, Work, boxed, objects, tighten
from rayft.graph.values.sizes import check_size
from rayft.graph.values.text_vector import CODED_ROWS_MIN
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

__all__ = [
    "OPEN_END",
    "IndexNode",
    "ListNode",
    "MapNode",
    "MapProjectionNode",
    "Members",
    "MembershipNode",
    "SliceNode",
    "element_of",
    "is_member",
    "properties_of",
    "slice_of",
]


class ListNode(Compiled):
    """Evaluates a list literal, ``[a, b, c]``."""

    __slots__ = ("items",)

    def __init__(self, items: Sequence[Compiled]) -> None:
        super().__init__(*items)
        self.items = tuple(items)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        if not self.items:
            return objects([[] for _ in range(length)])
        columns = [boxed(item.operand(chunk, context), length) for item in self.items]
        return objects([list(row) for row in zip(*columns, strict=True)])


class MapNode(Compiled):
    """Evaluates a map literal, ``{key: value, ...}``."""

    __slots__ = ("keys", "values")

    def __init__(self, items: Sequence[tuple[str, Compiled]]) -> None:
        super().__init__(*(value for _, value in items))
        self.keys = tuple(key for key, _ in items)
        self.values = tuple(value for _, value in items)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        if not self.keys:
            return objects([{} for _ in range(length)])
        columns = [boxed(value.operand(chunk, context), length) for value in self.values]
        keys = self.keys
        return objects([dict(zip(keys, row)) for row in zip(*columns)])  # noqa: B905


def properties_of(value: Any, context: Context) -> dict[str, Any] | None:
    """All properties of a node or relationship, or the map itself; ``None`` for null.

    Raises:
        CypherTypeError: any other value.
    """
    if value is None or isinstance(value, dict):
        return value
    if isinstance(value, Node | Relationship):  # a virtual one
        return dict(value.properties)
    if isinstance(value, NodeRef):
        properties = context.root.node_properties
    elif isinstance(value, RelationshipRef):
        properties = context.root.relationship_properties
    else:
        raise CypherTypeError(
            "Type mismatch: expected a Map, Node or Relationship but was "
            f"{semantics.type_name(value)}."
        )
    found: dict[str, Any] = properties(value.id)
    if not found and context.check_deleted:
        property_of(value, "", context)  # raises if the entity has been deleted
    return found


class MapProjectionNode(Compiled):
    """``subject {.key, .*, key: value}``; null where the subject is null."""

    __slots__ = ("items", "subject")

    def __init__(self, subject: Compiled, items: Sequence[tuple[str, Compiled | None]]) -> None:
        super().__init__(subject, *(value for _, value in items if value is not None))
        self.subject = subject
        self.items = tuple(items)

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = self.subject.evaluate(chunk, context)
        subjects = boxed(subject)
        rows: list[dict[str, Any] | None] = [None if s is None else {} for s in subjects]
        for key, node in self.items:
            if node is None and key == "*":
                wider = (
                    None if row is None else row | (properties_of(value, context) or {})
                    for row, value in zip(rows, subjects, strict=True)
                )
                rows = counted(wider, context)
                continue
            if node is None:
                column = boxed(property_vector(subject, key, context))
            else:
                column = boxed(node.operand(chunk, context), length)
            for row, value in zip(rows, column, strict=True):
                if row is not None:
                    row[key] = value
        return objects(rows)


class IndexNode(Compiled):
    """``subject[index]``: an element of a list (negative from the end), a value of a map, a
    property."""

    __slots__ = ("index", "subject")

    def __init__(self, subject: Compiled, index: Compiled) -> None:
        super().__init__(subject, index)
        self.subject = subject
        self.index = index

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subject = self.subject.operand(chunk, context)
        index = self.index.operand(chunk, context)
        if subject.kind is Kind.NODE or subject.kind is Kind.RELATIONSHIP:
            keys = boxed(index)
            if len(subject) == length and set(map(type, keys)) == {str}:
                if len(distinct := set(keys)) == 1:
                    return property_vector(subject, keys[0], context)
                if subject.valid is None:
                    return _property_of_each(subject, keys, distinct, context)
        pairs = zip(boxed(subject, length), boxed(index, length), strict=True)
        return tighten([element_of(value, key, context) for value, key in pairs])


def _property_of_each(
    entities: Vector, keys: list[str], distinct: set[str], context: Context
) -> Vector:
    """Read another property of each node or relationship, of which none is null."""
    root = context.root
    reader = root.node_reader if entities.kind is Kind.NODE else root.relationship_reader
    readers = {key: reader(key) for key in distinct}
    found = tighten([*map(operator.call, map(readers.__getitem__, keys), entities.data.tolist())])
    if context.check_deleted:
        check_alive(entities, found.null_mask(), context)
    return found


def element_of(value: Any, key: Any, context: Context) -> Any:
    """``value[key]`` of one value."""
    if value is None or key is None:
        return None
    if isinstance(value, list) or type(value) is tuple:
        if type(key) is not int:
            raise CypherTypeError(
                f"Cannot index a List with a {semantics.type_name(key)}: give an Integer."
            )
        return value[key] if -len(value) <= key < len(value) else None
    if isinstance(value, (dict, NodeRef, RelationshipRef, Node, Relationship)):
        if not isinstance(key, str):
            raise CypherTypeError(
                f"Cannot access a {semantics.type_name(value)} with a "
                f"{semantics.type_name(key)}: map elements are accessed by String keys."
            )
        return property_of(value, key, context)
    raise CypherTypeError(
        f"Cannot index a {semantics.type_name(value)}: expected a List, Map, Node or Relationship."
    )


class SliceNode(Compiled):
    """``subject[start..stop]``; null if an end that is given is null."""

    __slots__ = ("start", "stop", "subject")

    def __init__(self, subject: Compiled, start: Compiled | None, stop: Compiled | None) -> None:
        super().__init__(subject, *(end for end in (start, stop) if end is not None))
        self.subject = subject
        self.start = start
        self.stop = stop

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        subjects = boxed(self.subject.operand(chunk, context), length)
        missing = [OPEN_END] * length
        starts = (
            missing if self.start is None else boxed(self.start.operand(chunk, context), length)
        )
        stops = missing if self.stop is None else boxed(self.stop.operand(chunk, context), length)
        rows = zip(subjects, starts, stops, strict=True)
        return objects(counted((slice_of(*row) for row in rows), context))


# Stands for an end of a slice that is not given.
OPEN_END: Any = object()


def slice_of(value: Any, start: Any, stop: Any) -> list[Any] | None:
    """``value[start..stop]`` of one value."""
    if value is None or start is None or stop is None:
        return None
    return list(semantics.as_list(value)[_end(start) : _end(stop)])


def _end(value: Any) -> int | None:
    """An end of a slice: a Float without its fraction, since JavaScript's numbers are Floats."""
    if value is OPEN_END:
        return None
    if type(value) is not int and (type(value) is not float or not math.isfinite(value)):
        raise CypherTypeError(
            f"The ends of a slice must be Integers, not {semantics.type_name(value)}."
        )
    return int(value)


# ----------------------------------------------------------------------------- membership

# Values of these types are their own group keys.
_OWN_KEYS = frozenset((int, str, NodeRef, RelationshipRef))
# A column is sooner compared with each of so many members than it is looked up among them.
_COMPARED_MEMBERS_MAX = 24


class Members:
    """A list prepared for IN, as a set of group keys.

    Equality and equivalence agree but for NaN and null. So only the lists and maps that hold one of
    these go through ``equals``.
    """

    __slots__ = ("_integers", "_unhashed", "keys", "null", "others", "size")

    def __init__(self, items: Sequence[Any]) -> None:
        self.size = len(items)
        self.keys: set[Any] = set()
        self.others: list[Any] = []
        self._unhashed: list[Any] | None = None  # of ``others``, once a list or map was asked for
        self.null = False
        self._integers: IntArray | None = None
        for item in items:
            if type(item) in _OWN_KEYS:
                self.keys.add(item)
            elif item is None:
                self.null = True
            elif isinstance(item, dict) or semantics.rank_of(item) == semantics.LIST:
                self.others.append(item)
            elif item == item:  # NaN is equal to nothing
                self.keys.add(semantics.group_key(item))

    def of_type(self, cls: type) -> list[Any]:
        return [key for key in self.keys if type(key) is cls]

    def integers(self) -> IntArray:
        """The 64-bit integers that equal a member, ascending."""
        if self._integers is None:
            numbers = self.of_type(int) + [int(x) for x in self.of_type(float) if x.is_integer()]
            fitting = [number for number in numbers if -(2**63) <= number < 2**63]
            self._integers = np.sort(np.array(fitting, dtype=np.int64))
        return self._integers

    def contains(self, value: Any) -> bool | None:
        if type(value) in _OWN_KEYS:
            return True if value in self.keys else None if self.null else False
        if value is None:
            return None if self.size else False
        if isinstance(value, dict) or semantics.rank_of(value) == semantics.LIST:
            found = self._contains_nested(value)
            return None if self.null and not found else found
        if semantics.group_key(value) in self.keys and value == value:
            return True
        return None if self.null else False

    def _contains_nested(self, value: Any) -> bool | None:
        check_size(value)
        if not self.others or not semantics.equals(value, value):
            return is_member(value, self.others)
        if self._unhashed is None:
            check_size(self.others)
            self._unhashed = []
            for item in self.others:
                if semantics.equals(item, item):
                    self.keys.add(semantics.group_key(item))
                else:
                    self._unhashed.append(item)
        return semantics.group_key(value) in self.keys or is_member(value, self._unhashed)


class MembershipNode(BinaryNode):
    """``left IN right``. A list that is one constant is hashed once per run."""

    __slots__ = ()

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        try:
            left = self.left.operand(chunk, context)
        except (CypherArgumentError, CypherTypeError):
            lists = boxed(self.right.evaluate(chunk, context), length)
            if all(items not in (None, [], ()) for items in lists):
                raise
            return self._where_needed(chunk, lists, context)
        if length and self.right.fixed(context):
            members = context.cache.get((self, "members"))
            if members is None:
                members = _members(self.right.value(context))
                context.cache[(self, "members")] = members
            found = None if members[0] is None else self._by_codes(left, members[0], context)
            return self._constant(left, members[0], length, context) if found is None else found
        lists = boxed(self.right.evaluate(chunk, context), length)
        return bool_vector(self._are_members(boxed(left, length), lists, context))

    def _where_needed(self, chunk: Chunk, lists: list[Any], context: Context) -> Vector:
        """Evaluate IN only for rows with a non-empty list, so that other rows cannot fail."""
        found: list[bool | None] = [None if items is None else False for items in lists]
        rows = [row for row, items in enumerate(lists) if items not in (None, [], ())]
        if rows:
            left = self.left.operand(chunk.take(np.array(rows), len(rows)), context)
            members = self._are_members(
                boxed(left, len(rows)), [lists[row] for row in rows], context
            )
            for row, member in zip(rows, members, strict=True):
                found[row] = member
        return bool_vector(found)

    def _are_members(
        self, values: list[Any], lists: list[Any], context: Context
    ) -> list[bool | None]:
        """``value IN items`` for each row. A list that stands in row after row is hashed once."""
        found: list[bool | None] = []
        before, members = context.cache.get((self, "latest"), (None, None))
        for piece in in_pieces(zip(values, lists, strict=True), context):
            for value, items in piece:
                if items is None or items is not before:
                    before, members = items, None
                    found.append(is_member(value, items, context.deadline_check))
                    continue
                if members is None:
                    members = Members(semantics.as_list(items))
                found.append(members.contains(value))
        context.cache[(self, "latest")] = before, members
        return found

    def _by_codes(self, left: Vector, members: Members, context: Context) -> Vector | None:
        """IN for many integers, or strings that come as codes; None for other values."""
        if is_coded(left):
            codes = text_codes(self, left, lambda: members.of_type(str), context)
            if codes is None:
                return for_each_text(
                    self,
                    left,
                    lambda some: self._constant(some, members, len(some), context),
                    context,
                )
            found, valid = _among(left.codes, codes), left.codes != 0
        elif left.kind is Kind.INT and len(left) >= CODED_ROWS_MIN:
            found, valid = _among(left.data, members.integers()), ~left.null_mask()
        else:
            return None
        if members.null:
            valid &= found
        return Vector(Kind.BOOL, found, None if valid.all() or not members.size else valid)

    def _constant(
        self, left: Vector, members: Members | None, length: int, context: Context
    ) -> Vector:
        if members is None:
            return Vector.nulls(Kind.BOOL, length)
        if left.kind is Kind.INT or left.kind is Kind.STRING:
            keys = members.keys  # ints and strings are their own keys
            otherwise = None if members.null else False
            null = None if members.size else False
            found = [
                null if value is None else True if value in keys else otherwise
                for value in left.to_list()
            ]
        else:
            found = counted(map(members.contains, boxed(left)), context)
        return bool_vector(found if len(found) == length else found * length)


def _among(values: IntArray, members: IntArray) -> BoolArray:
    """Whether each value is one of the ascending ``members``."""
    if len(members) > _COMPARED_MEMBERS_MAX:
        return among(values, members)
    found = np.zeros(len(values), dtype=np.bool_)
    for member in members.tolist():
        found |= values == member
    return found


def _members(items: Any) -> tuple[Members | None]:
    """The prepared list, boxed so that a null list can be cached as well."""
    if items is None:
        return (None,)
    return (Members(semantics.as_list(items)),)


def is_member(value: Any, items: Any, check: Callable[[], None] | None = None) -> bool | None:
    """``value IN items`` for one row: ``any(equals)``, three-valued."""
    if items is None:
        return None
    if type(value) is str and type(items) is list:  # a string equals nothing of another type
        return value in items or (None if None in items else False)
    unknown, work = False, Work(check)
    for item in semantics.as_list(items):
        equal = semantics.equals(value, item, work)
        if equal:
            return True
        unknown = unknown or equal is None
    return None if unknown else False
