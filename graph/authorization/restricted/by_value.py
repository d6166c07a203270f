"""Evaluates an access rule that tests property values, for many entities or for one.

Such a rule comes from a privilege like ``GRANT ... FOR (n:Doc) WHERE n.team = 'a'``
(``property_conditions.py``). ``visibility.py`` calls this module to decide what a restricted user
sees.
"""

from collections.abc import Callable, Iterable
from functools import partial

import numpy as np
import numpy.typing as npt

from rayft.graph.authorization.privileges import AccessRule, Case
from rayft.graph.authorization.property_conditions import PropertyCondition
from rayft.graph.authorization.restricted.value_tests import value_test
from rayft.graph.storage.store import Root
from rayft.graph.values.text_vector import Dictionary, TextVector, distinct_codes
from rayft.graph.values.vector import BoolArray, IntArray, Kind, Vector

Test = Callable[[int], bool]
_Verdicts = npt.NDArray[np.int8]

# The cache size for single-entity checks. A view checks an entity for each property that it reads.
_SINGLE_VERDICTS_MAX = 4_096  # tuning only; tests vary it from 1 to 16
# The cache for bulk checks has one byte per id. It is allocated by the first check of at least
# ``_CACHED_ROWS_MIN`` ids that does not continue an ascending scan, and only if at least one in
# ``_IDS_PER_ENTITY_MAX`` ids is in use.
_CACHED_ROWS_MIN = 512  # tuning only; tests vary it from 1 to 16
_IDS_PER_ENTITY_MAX = 8
# The cache for strings has one byte per dictionary code. It is skipped if there are more codes per
# checked row than this, so that a small check does not allocate a large cache.
_CODES_PER_ROW_MAX = 256  # tuning only; tests vary it from 16 to 0
_UNKNOWN = 0
_REFUSED = 1
_ALLOWED = 2


class ValueJudge:
    """Evaluates one access rule for nodes or relationships, and caches the results.

    It must be discarded when either root changes. Labels and values are read from ``judged``. Types
    come from ``root``, which also has the relationships that the transaction has created.
    """

    def __init__(self, rule: AccessRule, of_nodes: bool, judged: Root, root: Root) -> None:
        self._rule = rule
        self._of_nodes = of_nodes
        self._judged = judged
        self._root = root
        self._verdicts: _Verdicts | None = None
        self._scanned_to = -1  # the last id of the previous large batch
        # For each condition: the last string dictionary seen, and the result for each of its codes.
        self._text_verdicts: dict[PropertyCondition, tuple[Dictionary, _Verdicts]] = {}
        self._single_verdicts: dict[int, bool] = {}
        self._case_tests: list[tuple[Test, bool]] | None = None

    def mask(self, ids: IntArray) -> BoolArray:
        """Return a mask of the entities that the rule allows."""
        if len(ids) >= _CACHED_ROWS_MIN and self._verdicts is None:
            # This looks like an ascending scan, which repeats no id and needs no cache.
            if ids.item(-1) > ids.item(0) > self._scanned_to:
                self._scanned_to = ids.item(-1)
                return self._evaluate(ids)
            root = self._root
            bound = root.next_node_id if self._of_nodes else root.next_relationship_id
            count = root.node_count if self._of_nodes else root.relationship_count
            if bound <= _IDS_PER_ENTITY_MAX * count:
                self._verdicts = np.zeros(bound + 1, np.int8)
        verdicts = self._verdicts
        if verdicts is None or not len(ids) or ids.min() < 0 or ids.max() >= len(verdicts):
            return self._evaluate(ids)
        return _memoized(verdicts, ids, self._evaluate)

    def _evaluate(self, ids: IntArray) -> BoolArray:
        return self._covered(ids, self._rule.grants) & ~self._covered(ids, self._rule.denials)

    def _covered(self, ids: IntArray, cases: Iterable[Case]) -> BoolArray:
        """Return a mask of the entities that match any case: a (label or type, condition)."""
        judged = self._judged
        covered = np.zeros(len(ids), np.bool_)
        read = judged.node_property if self._of_nodes else judged.relationship_property
        for name, condition in cases:
            applies = self._have_name(ids, name)
            if condition is not None and applies.any():
                applies = applies & self._satisfy(read(ids, condition.key), condition)
            covered |= applies
        return covered

    def _satisfy(self, values: Vector, condition: PropertyCondition) -> BoolArray:
        """Return a mask of the values that satisfy a condition. Each string is tested once."""
        if not isinstance(values, TextVector):
            return _satisfy(values, condition)
        texts = values.dictionary
        if texts.code_count > _CODES_PER_ROW_MAX * len(values):
            return _satisfy(values, condition)
        known, verdicts = self._text_verdicts.get(condition, (None, np.zeros(0, np.int8)))
        if known != texts or len(verdicts) < texts.code_count:
            verdicts = np.zeros(texts.code_count, np.int8)
            self._text_verdicts[condition] = texts, verdicts
        return _memoized(
            verdicts, values.codes, lambda codes: _satisfy(TextVector(codes, texts), condition)
        )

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
                verdicts.clear()  # cachetools takes five times as long for a hit
            verdict = verdicts[entity] = self._decide(entity)
        return verdict

    def _decide(self, entity: int) -> bool:
        """Evaluate the rule for one entity: a denial wins, and otherwise a grant is needed."""
        if self._case_tests is None:
            denials = [(self._case_test(*case), False) for case in self._rule.denials]
            grants = [(self._case_test(*case), True) for case in self._rule.grants]
            self._case_tests = denials + grants
        for applies, verdict in self._case_tests:
            if applies(entity):
                return verdict
        return False

    def _case_test(self, name: str | None, condition: PropertyCondition | None) -> Test:
        judged = self._judged
        has_name = always
        if name is not None:
            has_name = (
                judged.label_test(name) if self._of_nodes else partial(_has_type, self._root, name)
            )
        if condition is None:
            return has_name
        read = (judged.node_reader if self._of_nodes else judged.relationship_reader)(condition.key)
        holds = value_test(condition)
        return lambda entity: has_name(entity) and holds(read(entity))


def _memoized(
    verdicts: _Verdicts, keys: IntArray, evaluate: Callable[[IntArray], BoolArray]
) -> BoolArray:
    """Return a mask of the allowed ``keys``, evaluating only those not cached in ``verdicts``."""
    found = verdicts.take(keys)
    if (known := np.count_nonzero(found)) < len(found):
        rows = np.flatnonzero(found == _UNKNOWN) if known else slice(None)
        new = keys[rows]
        # False becomes ``_REFUSED``, and True becomes ``_ALLOWED``.
        found[rows] = verdicts[new] = evaluate(new).view(np.int8) + np.int8(_REFUSED)
    is_allowed: BoolArray = found == _ALLOWED
    return is_allowed


def always(_: int, /) -> bool:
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
