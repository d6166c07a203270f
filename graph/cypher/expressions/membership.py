"""Evaluates ``value IN list`` with a hash set, or vectorized (``membership_columns.py``).

IN has three results. It is true if an element equals the value. Otherwise it is null if a
comparison gave null, as in ``1 IN [2, null]`` or ``null IN [2]``, and false if none did. For an
empty list it is always false. ``is_member`` is the plain definition, and all other code here gives
the same result faster.

``MembershipNode.evaluate`` chooses the method for each *chunk*, a batch of rows. A *group key* is a
hashable form of a value. A *code* is a string's number in the dictionary of a stored column
(``texts.py``). ``context.cache`` keeps hash sets for the later chunks of a run.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import numpy as np

from rayft.graph.cypher.expressions.membership_columns import members_by_columns
from rayft.graph.cypher.expressions.texts import for_each_text, is_coded, text_codes
from rayft.graph.cypher.functions.lazy_kernels import kernels
from rayft.graph.cypher.runtime.evaluation import (
    BinaryNode,
    Context,
    bool_vector,
    counted,
    in_pieces,
)
from rayft.graph.errors import CypherArgumentError, CypherTypeError, LimitError
from rayft.graph.storage.base.distinct import among
from rayft.graph.values import semantics
from rayft.graph.values.arrow_texts import is_for_kernels, where_present
from rayft.graph.values.references import NodeRef, RelationshipRef, Work, boxed
from rayft.graph.values.sizes import check_size
from rayft.graph.values.text_vector import CODED_ROWS_MIN
from rayft.graph.values.vector import BoolArray, Chunk, IntArray, Kind, Vector

# Values of these types serve directly as hash keys, without ``semantics.group_key``.
_DIRECT_KEY_TYPES = frozenset((int, str, NodeRef, RelationshipRef))
# Up to this many members, comparing a column with each is faster than a lookup.
_COMPARED_MEMBERS_MAX = 24  # tuning only; tests vary it from 0 to 4


class MemberSet:
    """The list of an IN test as a hash set of group keys (``semantics.group_key``).

    Comparing group keys gives the same result as ``=``, except for NaN and null. So only the lists
    and maps that contain NaN or null are compared with ``equals``.
    """

    __slots__ = ("_check", "_integers", "_unhashed", "keys", "null", "others", "size")

    def __init__(self, items: Sequence[Any], check: Callable[[], None] | None = None) -> None:
        self._check = check
        self.size = len(items)
        self.keys: set[Any] = set()
        # ``others`` are the members that are lists or maps.
        self.others: list[Any] = []
        # The members of ``others`` that are not in ``keys``; None until a list or map is looked up.
        self._unhashed: list[Any] | None = None
        # Whether null is a member.
        self.null = False
        self._integers: IntArray | None = None
        for item in items:
            if type(item) in _DIRECT_KEY_TYPES:
                self.keys.add(item)
            elif item is None:
                self.null = True
            elif isinstance(item, dict) or semantics.rank_of(item) == semantics.LIST:
                self.others.append(item)
            elif item == item:  # NaN is equal to nothing
                self.keys.add(semantics.group_key(item))

    def of_type(self, cls: type) -> list[Any]:
        """The members whose keys have exactly the Python type ``cls``."""
        return [key for key in self.keys if type(key) is cls]

    def integers(self) -> IntArray:
        """The 64-bit integers that equal a member, ascending."""
        if self._integers is None:
            numbers = self.of_type(int) + [int(x) for x in self.of_type(float) if x.is_integer()]
            fitting = [number for number in numbers if -(2**63) <= number < 2**63]
            self._integers = np.sort(np.array(fitting, dtype=np.int64))
        return self._integers

    def contains(self, value: Any) -> bool | None:
        """Evaluate ``value IN`` the list. None stands for null."""
        if type(value) in _DIRECT_KEY_TYPES:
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
        """Like ``contains`` for a list or map, except that a null member is ignored."""
        check_size(value)
        if not self.others or not semantics.equals(value, value):
            return is_member(value, self.others, self._check)
        if self._unhashed is None:
            self._unhashed = self._hash_others()
        is_hashed = semantics.group_key(value) in self.keys
        return is_hashed or is_member(value, self._unhashed, self._check)

    def _hash_others(self) -> list[Any]:
        """Add the members that are lists or maps to ``keys``; return those that cannot be added."""
        try:
            check_size(self.others)
        except LimitError:  # too large to hash, whereas a comparison usually stops early
            return self.others
        unhashed = []
        for item in self.others:
            if semantics.equals(item, item):
                self.keys.add(semantics.group_key(item))
            else:
                unhashed.append(item)
        return unhashed


class MembershipNode(BinaryNode):
    """Evaluates ``left IN right``. A constant list is hashed once per run."""

    def evaluate(self, chunk: Chunk, context: Context) -> Vector:
        length = chunk.length
        try:
            left = self.left.operand(chunk, context)
        except CypherArgumentError, CypherTypeError:
            # The error counts only in rows whose list has elements.
            lists = boxed(self.right.evaluate(chunk, context), length)
            if all(items not in (None, [], ()) for items in lists):
                raise
            return self._for_nonempty_lists(chunk, lists, context)
        right = self.right.operand(chunk, context)
        is_constant_list = self.right.constant
        # For integers and strings, a lookup in a constant list by value or code is faster.
        if not is_constant_list or left.kind not in (Kind.INT, Kind.STRING):
            found = members_by_columns(self, left, right, length, context)
            if found is not None:
                return found
        if length and is_constant_list:
            hashed_list, members = context.cache.get((self, "members"), (None, None))
            if hashed_list is not right:  # a ``ConstantFold`` may have been computed again
                if (items := self.right.value(context)) is None:
                    return Vector.nulls(Kind.BOOL, length)
                members = MemberSet(semantics.as_list(items), context.deadline_check)
                context.cache[(self, "members")] = right, members
            found = self._by_codes(left, members, context)
            return self._by_hash_lookup(left, members, length, context) if found is None else found
        lists = boxed(right, length)
        return bool_vector(self._are_members(boxed(left, length), lists, context))

    def _for_nonempty_lists(self, chunk: Chunk, lists: list[Any], context: Context) -> Vector:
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
        """Evaluate ``value IN items`` by row. A list that consecutive rows share is hashed once."""
        results: list[bool | None] = []
        previous_list, members = context.cache.get((self, "latest"), (None, None))
        for piece in in_pieces(zip(values, lists, strict=True), context):
            for value, items in piece:
                if items is None or items is not previous_list:
                    previous_list = items
                    members = None
                    results.append(is_member(value, items, context.deadline_check))
                    continue
                if members is None:
                    members = MemberSet(semantics.as_list(items), context.deadline_check)
                results.append(members.contains(value))
        context.cache[(self, "latest")] = previous_list, members
        return results

    def _by_codes(self, left: Vector, members: MemberSet, context: Context) -> Vector | None:
        """Evaluate IN for many integers, or strings that are not objects; None for other values."""
        if is_coded(left):
            codes = text_codes(self, left, lambda: members.of_type(str), context)
            if codes is None:
                return for_each_text(
                    self,
                    left,
                    lambda some: self._by_hash_lookup(some, members, len(some), context),
                    context,
                )
            found = _among(left.codes, codes)
            valid = left.codes != 0
        elif left.kind is Kind.INT and len(left) >= CODED_ROWS_MIN:
            found = _among(left.data, members.integers())
            valid = ~left.null_mask()
        elif (tested := _among_texts(left, members)) is not None:
            valid = ~tested.null_mask()
            found = tested.data & valid
        else:
            return None
        # If the list has a null, a value that is not found gives null instead of false.
        if members.null:
            valid &= found
        return Vector(Kind.BOOL, found, None if valid.all() or not members.size else valid)

    def _by_hash_lookup(
        self, left: Vector, members: MemberSet, length: int, context: Context
    ) -> Vector:
        """Evaluate IN for a constant list, by looking up each value of ``left`` in ``members``."""
        if left.kind is Kind.INT or left.kind is Kind.STRING:
            keys = members.keys  # ints and strings are their own keys
            if_absent = None if members.null else False
            if_null = None if members.size else False
            found = [
                if_null if value is None else True if value in keys else if_absent
                for value in left.to_list()
            ]
        else:
            found = counted(map(members.contains, boxed(left)), context)
        return bool_vector(found if len(found) == length else found * length)


def _among_texts(values: Vector, members: MemberSet) -> Vector | None:
    """Evaluate IN for strings with a kernel; None if the kernel does not apply."""
    # The kernel hashes the members for each chunk.
    if not is_for_kernels(values) or members.size > len(values):
        return None
    return where_present([values], partial(kernels.among_texts, members.of_type(str)))


def _among(values: IntArray, members: IntArray) -> BoolArray:
    """Whether each value is one of the ascending ``members``."""
    if len(members) > _COMPARED_MEMBERS_MAX:
        return among(values, members)
    found = np.zeros(len(values), dtype=np.bool_)
    for member in members.tolist():
        found |= values == member
    return found


def is_member(value: Any, items: Any, check: Callable[[], None] | None = None) -> bool | None:
    """Evaluate ``value IN items`` for one row by linear search, with three-valued logic."""
    if items is None:
        return None
    if type(value) is str and type(items) is list:  # a string equals nothing of another type
        return value in items or (None if None in items else False)
    unknown = False
    work = Work(check)
    for item in semantics.as_list(items):
        equal = semantics.equals(value, item, work)
        if equal:
            return True
        unknown = unknown or equal is None
        # Restart the work count for each item only if there is a deadline check. Without one, the
        # total count is the only limit on this loop.
        if work.elements and check is not None:
            work.next_value()
    return None if unknown else False
