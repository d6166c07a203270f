"""Computes and caches the exact sets of nodes and relationships that are hidden from a user.

With these sets a view checks an id by one lookup, whatever its rule is, and knows the labels and
types of which nothing is hidden. Without them it evaluates its rule for each id.

*Sharing.* A set belongs to one rule and to the pieces of a root that the rule reads: some labels,
some columns, and perhaps the bitmap of all nodes. The pieces are compared by identity, and only if
no root can change them in place any more. So a set serves all users with that rule and all roots
with those pieces, and a write of other data keeps it.

*Cost.* Each read reports the ids that it checks as *credit*. The search for a set begins when the
credit equals its price, and each read then continues it for a bounded number of ids. So no read
pays for the whole graph, and a state that is soon replaced is never searched.

A *root* is one version of a whole graph, and a *view* is a root as a restricted user sees it. A
root may change a structure in place only if both have the same *epoch*. The *price* of a set is the
estimated number of id checks that finding it takes.
"""

import threading
from collections import Counter
from collections.abc import Callable, Hashable
from functools import lru_cache
from math import inf
from typing import Any
from weakref import ref

import numpy as np

from rayft.graph.authorization.privileges import AccessRule
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunk_index import CHUNK_IDS
from rayft.graph.storage.cells.chunked import Epoch, split_by_chunk
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.store import Root
from rayft.graph.values.vector import BoolArray, IntArray

# The maximum number of states of graphs for which the sets of one rule are kept.
_STATES_MAX = 16  # tuning only; tests vary it from 1 to 4
# The fixed cost of a read, and that of a search, as a number of checked ids.
_READ_IDS = 64  # tuning only; tests vary it from 1_000 to 0
_SEARCH_IDS = 2_048  # tuning only; tests vary it from 0 to 16
# The number of ids in one step of a search.
_STEP_IDS = 8_192  # tuning only; tests vary it from 1 to 16
# After its first step, a read continues a search for up to this multiple of its own work.
_SEARCHED_PER_CHECKED = 8
# Finding a relationship or looking at a node's list costs as much as checking this many ids.
_IDS_PER_RELATIONSHIP = 16  # tuning only; tests vary it from 0 to 4

_NO_IDS: IntArray = np.empty(0, dtype=np.int64)
_Key = tuple[Hashable, ...]


class _States(dict[_Key, Any]):
    """Maps weak references to the pieces of a state to its hidden set. Any thread may use it."""

    def entered[Set: _HiddenSet](self, key: _Key, hidden: Set) -> Set:
        """Add a set, and forget the oldest one and those whose pieces no root has any more."""
        for age, old in enumerate(reversed(list(self)), 1):
            if age >= _STATES_MAX or any(type(each) is ref and each() is None for each in old):
                self.pop(old, None)
        hidden.place = ref(self), key
        self[key] = hidden
        return hidden


class _HiddenSet:
    """A set of ids that is searched for in steps. Its contents count only once ``is_complete``."""

    # Where the set is cached: a weak reference to the cache, and its key there.
    place: tuple[ref[_States], _Key]

    def __init__(self, price: float) -> None:
        self.is_complete = False
        self.members = Bitmap(Epoch())
        self._price = price + _SEARCH_IDS
        self._credit = 0
        self._searching = threading.Lock()

    def drop(self) -> None:
        """Leave the cache. Views that have the set already go on using it."""
        if (states := self.place[0]()) is not None:
            states.pop(self.place[1], None)

    def _continue(self, work: int, step: Callable[[], int]) -> None:
        """Add the credit for ``work`` ids, and take the steps that are due, unless another thread
        does. ``step`` returns its cost."""
        self._credit += work + _READ_IDS
        if self._credit < self._price or not self._searching.acquire(blocking=False):
            return
        try:
            allowance = _SEARCHED_PER_CHECKED * (work + _READ_IDS)
            while allowance >= 0 and not self.is_complete and self._credit >= self._price:
                allowance -= step()
        except BaseException:
            self._price = inf  # half a step may have been recorded
            raise
        finally:
            self._searching.release()

    def _add(self, ids: IntArray, id_bytes: int) -> bool:
        """Add new, distinct ids. Without memory for them, give up the search and return False."""
        if len(ids):
            parts = split_by_chunk(ids)
            chunks = self.members.chunks
            size_bytes = id_bytes * len(ids) + CHUNK_IDS * sum(
                [p.chunk not in chunks for p in parts]
            )
            if not COPIES.has_room(size_bytes + CHUNK_IDS * len(chunks)):
                self._price = inf
                return False
            self.members.add(parts)
            COPIES.add(self, size_bytes)
        return True


class HiddenNodes(_HiddenSet):
    """The nodes that a rule does not allow."""

    def __init__(self, root: Root, sources: tuple[str | None, ...]) -> None:
        """Only nodes with the labels ``sources`` can be hidden. None stands for all nodes."""
        counts = [root.node_count if each is None else root.label_count(each) for each in sources]
        super().__init__(sum(counts))
        self.ids = _NO_IDS
        self._sources = [source for source, count in zip(sources, counts, strict=True) if count]
        self._start = 0  # where the scan of the last source continues
        self._pages = [_NO_IDS]
        self._label_counts: dict[str, tuple[_Key, int]] = {}
        self._relationships = _States()

    def search(self, root: Root, work: int, allowed: Callable[[IntArray], BoolArray]) -> None:
        """Note that a read checks ``work`` ids, and continue the search if that is due."""
        self._continue(work, lambda: self._step(root, allowed))

    def _step(self, root: Root, allowed: Callable[[IntArray], BoolArray]) -> int:
        """Scan one page of nodes for hidden ones, and return the number of ids checked."""
        ids = _NO_IDS
        if self._sources:
            ids, start = root.scan_nodes(self._sources[-1], self._start, _STEP_IDS)
            hidden = ids[~(allowed(ids) | self.members.mask(ids))]
            if not self._add(hidden, hidden.itemsize):
                return 0
            self._pages.append(hidden)
            self._start = start or 0
            if start is None:
                self._sources.pop()
        if not self._sources:
            self.ids = np.concatenate(self._pages)
            self._pages = []
            self.is_complete = True
        return len(ids)

    def excludes(self, node: int) -> bool:
        """Whether a node is not hidden."""
        return node not in self.members

    def label_count(self, root: Root, label: str, work: int) -> int | None:
        """Count the hidden nodes with a label; None if that costs more than checking ``work``."""
        if not root.label_count(label):
            return 0
        key = _cells_key(root, root.labels_members, root.label_id(label))
        known = self._label_counts.get(label)
        if known is not None and known[0] == key:
            return known[1]
        if len(self.ids) > work + _SEARCH_IDS:
            return None
        count = int(np.count_nonzero(root.has_label(self.ids, label)))
        if key is not None:
            self._label_counts[label] = key, count
        return count

    def relationships(self, root: Root) -> HiddenRelationships | None:
        """The set of the relationships at these nodes; None if ``root`` can still change them."""
        if root.table.epoch is root.epoch:
            return None
        key = (ref(root.table),)
        hidden: HiddenRelationships | None = self._relationships.get(key)
        return hidden or self._relationships.entered(key, HiddenRelationships(self.ids))


class HiddenRelationships(_HiddenSet):
    """The relationships that have a hidden node at either end.

    ``counts`` and ``loops`` map the id of a type to its number of them, and of their self-loops.
    """

    def __init__(self, nodes: IntArray) -> None:
        super().__init__(_IDS_PER_RELATIONSHIP * len(nodes))
        self.is_complete = not len(nodes)
        self.counts = Counter[int]()
        self.loops = Counter[int]()
        self._nodes = nodes  # those that have not been expanded yet
        self._priced = 0  # the number of the first of them whose relationships are in the price

    def search(self, root: Root, work: int) -> None:
        """Note that a read checks ``work`` ids, and continue the search if that is due."""
        self._continue(work, lambda: self._step(root))

    def _step(self, root: Root) -> int:
        """Either price the next few nodes or, once that is paid, read their relationships."""
        if not self._priced:
            # A hidden node may be a hub, so the credit must cover its list before that is read.
            totals = root.degree_bounds(self._nodes[:_STEP_IDS], "both").cumsum()
            self._priced = max(int(totals.searchsorted(_STEP_IDS, "right")), 1)
            self._price += _IDS_PER_RELATIONSHIP * totals.item(self._priced - 1)
            return self._priced
        ids = distinct(root.expand(self._nodes[: self._priced], "both")[1])
        new = ids[~self.members.mask(ids)]
        if not self._add(new, 0):
            return 0
        if len(new):
            numbers = root.relationship_types(new)
            self.counts.update(_tally(numbers))
            self.loops.update(_tally(numbers[np.equal(*root.relationship_ends(new))]))
        self._nodes = self._nodes[self._priced :]
        self._priced = 0
        self.is_complete = not len(self._nodes)
        return _IDS_PER_RELATIONSHIP * len(ids)


def _tally(numbers: IntArray) -> dict[int, int]:
    values, counts = np.unique(numbers, return_counts=True)
    return dict(zip(values.tolist(), counts.tolist(), strict=True))


class _RuleSets:
    """Caches the hidden sets of one rule for recent states, with the data that the rule reads."""

    def __init__(self, rule: AccessRule) -> None:
        self.labels = sorted(
            {name for name, _ in (*rule.grants, *rule.denials) if name is not None}
        )
        self.keys = sorted(rule.condition_keys)
        denied = {name for name, _ in rule.denials}
        self.reads_all_nodes = rule.granted is not None or None in denied
        self.sources = (None,) if self.reads_all_nodes else tuple(self.labels)
        self.states = _States()


_sets_of = lru_cache(maxsize=1_024)(_RuleSets)


def hidden_nodes_of(root: Root, rule: AccessRule) -> HiddenNodes | None:
    """Return the set of the nodes that ``rule`` hides in ``root``, which may be incomplete.

    Returns None if the root can still change in place what the rule reads.
    """
    sets = _sets_of(rule)
    # A deleted node that still has relationships is in no scan.
    if root.dangling or (sets.reads_all_nodes and root.alive.epoch is root.epoch):
        return None
    # The cache key identifies each structure that the rule reads, by a weak reference.
    key: _Key = (ref(root.alive),) if sets.reads_all_nodes else ()
    for table, numbers in (
        (root.labels_members, map(root.label_id, sets.labels)),
        (root.node_columns, map(root.key_id, sets.keys)),
    ):
        for number in numbers:
            if (cells := _cells_key(root, table, number)) is None:
                return None
            key += cells
    hidden: HiddenNodes | None = sets.states.get(key)
    return hidden or sets.states.entered(key, HiddenNodes(root, sets.sources))


def _cells_key(root: Root, table: CellTable[Any], number: int | None) -> _Key | None:
    """Identify the cells of one label or key; None if ``root`` can still change them in place."""
    if number is None:
        return None, None, None
    array = table.arrays.get(number)
    sparse = table.sparse if table.sparse.total(number) else None
    if (array is not None and array.epoch is root.epoch) or (
        sparse is not None and sparse.epoch is root.epoch
    ):
        return None
    return number, None if array is None else ref(array), None if sparse is None else ref(sparse)
