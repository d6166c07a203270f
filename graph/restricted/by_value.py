"""Evaluates a rule that has property conditions, for many entities or for one."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

import numpy as np

from rayft.graph.privileges import AccessRule, Case
from rayft.graph.property_conditions import PropertyCondition
from rayft.graph.restricted.value_tests import value_test
from rayft.graph.storage.store import Root
from rayft.graph.values.text_vector import TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

__all__ = ["ValueJudge"]

Test = Callable[[int], bool]

# A view asks about an entity for each property that it reads, so verdicts are cached.
_SINGLE_VERDICTS_MAX = 4_096
# The cache for arrays has a byte for each id. It is made at the first question about this many
# ids, and only if at least one in ``_IDS_PER_ENTITY_MAX`` ids is in use.
_CACHED_ROWS_MIN = 512
_IDS_PER_ENTITY_MAX = 8
_UNKNOWN, _REFUSED, _ALLOWED = 0, 1, 2


class ValueJudge:
    """The verdicts of one rule on nodes or on relationships. It is valid until a root changes.

    Labels and values are those of ``judged``. Types come from ``root``, which also has the
    relationships that the transaction has created.
    """

    def __init__(self, rule: AccessRule, of_nodes: bool, judged: Root, root: Root) -> None:
        self._rule = rule
        self._of_nodes = of_nodes
        self._judged = judged
        self._root = root
        self._verdicts: np.ndarray[tuple[int], np.dtype[np.int8]] | None = None
        self._single_verdicts: dict[int, bool] = {}
        self._case_tests: list[tuple[Test, bool]] | None = None

    def mask(self, ids: IntArray) -> BoolArray:
        """Return a mask of the entities that the rule allows."""
        if self._verdicts is None and len(ids) >= _CACHED_ROWS_MIN:
            root = self._root
            bound = root.next_node_id if self._of_nodes else root.next_relationship_id
            count = root.node_count if self._of_nodes else root.relationship_count
            if bound <= _IDS_PER_ENTITY_MAX * count:
                self._verdicts = np.zeros(bound + 1, np.int8)
        verdicts = self._verdicts
        if verdicts is None or not len(ids) or ids.min() < 0 or ids.max() >= len(verdicts):
            return self._evaluate(ids)
        found = verdicts.take(ids)
        if not found.all():
            rows = np.flatnonzero(found == _UNKNOWN) if found.any() else slice(None)
            new = ids[rows]
            found[rows] = verdicts[new] = self._evaluate(new).view(np.int8) + np.int8(_REFUSED)
        is_allowed: BoolArray = found == _ALLOWED
        return is_allowed

    def _evaluate(self, ids: IntArray) -> BoolArray:
        return self._covered(ids, self._rule.grants) & ~self._covered(ids, self._rule.denials)

    def _covered(self, ids: IntArray, cases: Iterable[Case]) -> BoolArray:
        judged, covered = self._judged, np.zeros(len(ids), np.bool_)
        read = judged.node_property if self._of_nodes else judged.relationship_property
        for name, condition in cases:
            applies = self._have_name(ids, name)
            if condition is not None and applies.any():
                applies = applies & _satisfy(read(ids, condition.key), condition)
            covered |= applies
        return covered

    def _have_name(self, ids: IntArray, name: str | None) -> BoolArray:
        if name is None or not len(ids):
            return np.ones(len(ids), np.bool_)
        if self._of_nodes:
            return self._judged.has_label(ids, name)
        if (number := self._root.type_id(name)) is None:
            return np.zeros(len(ids), np.bool_)
        has_type: BoolArray = self._root.relationship_types(ids) == number
        return has_type

    def allows(self, entity: int) -> bool:
        """Whether the rule allows one entity."""
        verdicts = self._single_verdicts
        if (verdict := verdicts.get(entity)) is None:
            if len(verdicts) >= _SINGLE_VERDICTS_MAX:
                verdicts.clear()
            verdict = verdicts[entity] = self._decide(entity)
        return verdict

    def _decide(self, entity: int) -> bool:
        if self._case_tests is None:
            denials = [(self._case_test(*case), False) for case in self._rule.denials]
            grants = [(self._case_test(*case), True) for case in self._rule.grants]
            self._case_tests = denials + grants
        for applies, verdict in self._case_tests:
            if applies(entity):
                return verdict
        return False

    def _case_test(self, name: str | None, condition: PropertyCondition | None) -> Test:
        judged, has_name = self._judged, _always
        if name is not None:
            has_name = (
                judged.label_test(name) if self._of_nodes else partial(_has_type, self._root, name)
            )
        if condition is None:
            return has_name
        read = (judged.node_reader if self._of_nodes else judged.relationship_reader)(condition.key)
        holds = value_test(condition)
        return lambda entity: has_name(entity) and holds(read(entity))


def _always(_: int, /) -> bool:
    return True


def _has_type(root: Root, name: str, relationship: int) -> bool:
    entry = root.relationship_entry(relationship)
    return entry is not None and entry[0] == name


def _satisfy(values: Vector, condition: PropertyCondition) -> BoolArray:
    """Return a mask of the values that satisfy a condition. Repeated strings and numbers are tested
    once."""
    holds = value_test(condition)

    def tested(items: list[object]) -> BoolArray:
        return np.fromiter(map(holds, items), np.bool_, len(items))

    if isinstance(values, TextVector):
        codes, places = distinct_codes(values.codes)
        return tested(values.decoded(codes).to_list()).take(places)
    if values.kind not in (Kind.INT, Kind.BOOL):
        return tested(values.to_list())
    numbers, places = distinct_codes(values.data.astype(np.int64, copy=False))
    found = tested(numbers.astype(values.data.dtype).tolist()).take(places)
    return found if values.valid is None else np.where(values.valid, found, holds(None))
