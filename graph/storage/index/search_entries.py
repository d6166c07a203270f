"""Maintains the contents of a *search index*: a text, point, full-text or vector index.

The contents are a log-structured merge tree of segments (``segments.py``). A ``LiveSegment`` adds
marks of the documents that are still *live*. Each entity with a key is live in exactly one segment,
so a search verifies nothing, and its scores depend on the root's contents alone.

*Refreshing.* A write only records which entities it has changed. A search, a checkpoint, or a write
that finds many pending changes reads their keys from the root, makes a segment of them, and marks
their older documents as dead. The same step replaces a damaged segment.

*Filling.* A thread makes the segments of a new index on a large graph (``Filling``). A root that is
written meanwhile indexes only its own changes, and adds the thread's segments once the thread has
finished.

Threads: roots that share a ``SearchEntries`` have the same keys, so any may refresh it for all.

Terms in this file:

* A *root* is one version of the graph.
* A *segment* is an immutable inverted index of some entities, which are its *documents*. A
  document's *place* is its position in the segment's sorted ids.
* An entity's *key* is its indexed value. The *members* are the entities with the index's label or
  type.
* ``before_long_step`` is a callback before slow work. It may raise to make the caller give up.

For example, ``SET n.bio = 'new'`` only calls ``with_changes(id)``. The next search calls
``refreshed``, which marks the node as dead in its old segment, and adds a segment with the new
text.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from itertools import compress
from typing import Any, ClassVar, Final, NamedTuple, Protocol

import numpy as np

from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.segments import (
    FREQUENCY_BITS,
    DamagedSegmentError,
    Segment,
    built_of_keys,
    merged,
)
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.feature_arrays import Array
from rayft.graph.values.vector import BoolArray, IntArray

# The number of changed entities, or of bytes in their keys, at which a write refreshes the index.
# Such a refresh takes a few milliseconds.
_PENDING_MAX = 256  # tuning only; tests vary it from 1 to 16
_PENDING_BYTES_MAX: Final = 32 * 1024
# Segments are not merged beyond this size, which limits the time and memory of a merge.
_SEGMENT_BYTES_MAX = 4 * 2**20  # tuning only; tests vary it from 500 to 5_000
# A segment below this size is merged with any later one.
_SEGMENT_BYTES_MIN = 4_096  # tuning only; tests vary it from 0 to 500
# Merging the newest segments is postponed while there are at most this many, and all but the oldest
# of them total less than ``_SEGMENT_BYTES_MIN``. Even a tiny merge costs more than a small search.
_UNMERGED_MAX: Final = 6  # tuning only; tests vary it from 1 to 4
# A merge up to this size takes a millisecond or two.
_BRIEF_MERGE_BYTES_MAX: Final = 64 * 1024
# A segment is merged with the later ones unless the ratio of its size to theirs exceeds this.
_MERGE_RATIO: Final = 4
# Keys are read in batches and buffered. At about this size in bytes, they become a segment.
_WAITING_BYTES_MAX: Final = 3 * 2**20  # tuning only; tests vary it from 100 to 2_000
_DOCUMENT_BYTES: Final = 24
_NO_IDS: Final[IntArray] = np.empty(0, np.int64)


class LiveSegment(NamedTuple):
    """A segment with ``size`` live documents. ``live`` is their mask, or None if all are live.

    ``sums`` has two numbers for each property: how many live documents have a term in it, and their
    total number of terms.
    """

    segment: Segment
    live: BoolArray | None
    size: int
    sums: tuple[int, ...]

    @staticmethod
    def of(segment: Segment) -> LiveSegment:
        return LiveSegment(
            segment, None, segment.size, tuple(_term_statistics(segment.documents()[1]))
        )

    @property
    def size_bytes(self) -> int:
        """The segment's size in bytes, scaled by the fraction of its documents that are live."""
        return self.segment.size_bytes * self.size // self.segment.size

    def ids(self, places: IntArray | None = None) -> IntArray:
        """Return the ids of the live documents at the positions ``places`` (None: all)."""
        ids = self.segment.documents()[0]
        live = self.live
        if places is None:
            return ids if live is None else ids[live]
        return ids[places if live is None else places[live[places]]]

    def places(self, ids: IntArray) -> IntArray:
        """Return the positions in the segment of those ascending ``ids`` that are live in it."""
        segment = self.segment
        if not len(ids) or ids.item(0) > segment.last or ids.item(-1) < segment.first:
            return _NO_IDS
        if ids.item(0) < segment.first or ids.item(-1) > segment.last:
            ids = ids[ids.searchsorted(segment.first) : ids.searchsorted(segment.last, "right")]
            if not len(ids):
                return _NO_IDS
        segment_ids = segment.documents()[0]
        places: IntArray = segment_ids.searchsorted(ids)
        is_in_segment = segment_ids[places] == ids
        kept: IntArray = places[
            is_in_segment if self.live is None else is_in_segment & self.live[places]
        ]
        return kept

    def without(self, ids: IntArray) -> LiveSegment:
        """Return a copy in which the documents of the ascending ``ids`` are marked as dead."""
        segment = self.segment
        places = self.places(ids)
        if not len(places):
            return self
        live = np.ones(segment.size, np.bool_) if self.live is None else self.live.copy()
        live[places] = False
        sums = map(int.__sub__, self.sums, _term_statistics(segment.documents()[1][:, places]))
        return LiveSegment(segment, live, self.size - len(places), tuple(sums))


LiveSegments = tuple[LiveSegment, ...]


def _term_statistics(lengths: Any) -> list[int]:
    """Return the ``sums`` of a ``LiveSegment``, from term counts with a row for each property."""
    return [int(number) for row in lengths for number in (np.count_nonzero(row), row.sum())]


def joined_ids(arrays: Iterable[IntArray]) -> IntArray:
    """Return the sorted union of several arrays of ids."""
    return distinct(np.concatenate([_NO_IDS, *arrays]))


class SearchIndex(Index):
    """The base class of text, point, full-text and vector indexes, which consist of segments.

    By default, an entity's whole key is indexed as a single term.
    """

    __slots__ = ()

    segmented = True
    # The version of the term encoding. Stored segments are usable only if their version matches.
    terms_version = b"1"
    batch_rows: ClassVar[int] = 1_024  # the number of entities per call of ``enter``
    # Whether entities have keys, from which a write can estimate its size with ``key_bytes``.
    has_keys: ClassVar[bool] = True

    def enter(self, root: Contents, ids: IntArray, filling: Filling) -> int:
        """Index the entities with the sorted ``ids`` into ``filling``. Return the entry count."""
        keys = root.member_keys(self, ids)
        filling.add(self, keys, ids)
        return len(keys) - keys.count(None)

    def balanced(
        self,
        root: Contents,
        live_segments: Iterable[LiveSegment],
        before_long_step: Callable[[], None],
    ) -> LiveSegments:
        """Perform a bounded amount of the due segment merges, and return the resulting segments."""
        return _merge_due_segments(live_segments, before_long_step)

    def trace_test(self, root: Contents) -> Callable[[LiveSegment], bool]:
        """Return a test for segments with traces of deleted data, which an erasure must rewrite."""
        return lambda live_segment: live_segment.live is not None

    def rewritten(
        self, root: Contents, live_segments: Sequence[LiveSegment], others: Sequence[LiveSegment]
    ) -> LiveSegments:
        """Rewrite ``live_segments`` without their dead documents.

        The new segments may share pages with ``others``, the remaining segments of the index.
        """
        return (_merged_segment(live_segments),)

    def key_bytes(self, keys: Iterable[Any]) -> int:
        """Estimate the total size of ``keys`` in bytes."""
        return sum(map(len, filter(None, keys)))

    def segment(self, ids: IntArray, keys: Sequence[Any]) -> Segment:
        """Build a segment from sorted entity ``ids`` and their index keys."""
        return built_of_keys(ids, keys)

    def holders(self, live_segments: LiveSegments, key: Any) -> IntArray:
        """The ascending ids of the entities that have a key."""
        found = [
            live_segment.ids(postings.astype(np.int64) >> FREQUENCY_BITS)
            for live_segment in live_segments
            if (postings := live_segment.segment.postings(0, key)) is not None
        ]
        return found[0] if len(found) == 1 else joined_ids(found)


class StoredReads(Protocol):
    """Reads the values of a property in their stored form, from a root or a restricted view."""

    def stored_matrix(
        self, rule: IndexInfo, key: str, ids: IntArray, checksums: IntArray | None = None
    ) -> Array | None: ...

    def stored_values(self, rule: IndexInfo, key: str, ids: IntArray) -> list[Any]: ...


class Contents(StoredReads, Protocol):
    """The read methods of a root that are needed to bring a search index up to date."""

    def member_keys(self, index: Index, ids: IntArray) -> list[Key | None]: ...

    def members_between(self, info: IndexInfo, first: int, last: int) -> IntArray: ...

    def members(self, rule: IndexInfo, ids: IntArray) -> BoolArray: ...

    def live_max(self, index: Index) -> int: ...


class Filling:
    """Builds segments from batches of distinct entities. Other threads may read ``live_segments``.

    ``others`` are the segments that the index has already.
    """

    def __init__(self, others: LiveSegments = ()) -> None:
        self.others = others
        self.live_segments: LiveSegments = ()
        self.is_complete = False
        self._ids: list[IntArray] = []
        self._keys: list[Key | None] = []
        self._buffered_bytes = 0

    def add(self, index: SearchIndex, keys: Sequence[Key | None], ids: IntArray) -> None:
        """Buffer the entities that have a key, and build a segment once there are enough."""
        if not all(keys):
            has_key = [key is not None for key in keys]
            keys = [*compress(keys, has_key)]
            ids = ids[has_key]
        if not keys:
            return
        size = _DOCUMENT_BYTES * len(keys) + index.key_bytes(keys)
        # Split a large batch, so that no segment gets far larger than the limit.
        if size > _WAITING_BYTES_MAX // 2 and (half := len(ids) // 2):
            self.add(index, keys[:half], ids[:half])
            self.add(index, keys[half:], ids[half:])
            return
        self._ids.append(ids)
        self._keys += keys
        self._buffered_bytes += size
        if self._buffered_bytes >= _WAITING_BYTES_MAX:
            self._flush(index)

    def _flush(self, index: SearchIndex) -> None:
        """Build a segment from the buffered keys, and merge the segments that are due."""
        if not self._keys:
            return
        buffered_ids = np.concatenate(self._ids)
        keys = self._keys
        self._ids = []
        self._keys = []
        self._buffered_bytes = 0
        # A segment needs ascending ids. ``distinct`` returns its argument if they are.
        if (ids := distinct(buffered_ids)) is not buffered_ids:
            ids, rows = np.unique(buffered_ids, return_index=True)
            keys = [*map(keys.__getitem__, rows.tolist())]
        self.live_segments = (*self.live_segments, LiveSegment.of(index.segment(ids, keys)))
        if len(self.live_segments) > 1:
            with suppress(DamagedSegmentError):  # a refresh replaces the segment
                self.live_segments = _merge_due_segments(self.live_segments)

    def finish(self, index: SearchIndex) -> LiveSegments:
        self._flush(index)
        self.is_complete = True
        return self.live_segments


class Tree(NamedTuple):
    """The segments of a search index as of a refresh.

    While the background build ``filling`` is pending, ``live_segments`` covers only the entities
    written since it began, which ``changed`` lists.
    """

    live_segments: LiveSegments = ()
    filling: Filling | None = None
    changed: tuple[IntArray, ...] = ()

    def all_segments(self) -> LiveSegments:
        return (
            self.live_segments
            if self.filling is None
            else self.filling.live_segments + self.live_segments
        )


class SearchEntries:
    """A root's state of a search index: a ``Tree``, or an earlier state plus the changed ids."""

    __slots__ = ("_pending", "_pending_bytes", "_state")

    def __init__(self, state: Tree | tuple[SearchEntries, int | IntArray]) -> None:
        self._state = state
        # The count and size of the unindexed changes. They are overestimates if an earlier state
        # has been refreshed in the meantime.
        self._pending = self._pending_bytes = 0

    def with_changes(self, ids: int | IntArray, key_bytes: int = 0) -> SearchEntries:
        """Return a new state that records ``ids`` as changed or deleted, for the next refresh."""
        later = SearchEntries((self, ids))
        later._pending = self._pending + (len(ids) if isinstance(ids, np.ndarray) else 1)
        later._pending_bytes = self._pending_bytes + key_bytes
        return later

    def is_due(self, more: int = 0) -> bool:
        """Whether the pending changes, plus ``more``, are so large that a write must index them."""
        return self._pending + more >= _PENDING_MAX or self._pending_bytes >= _PENDING_BYTES_MAX

    def _last_tree_and_changes(self) -> tuple[Tree, list[int | IntArray]]:
        """Follow the earlier states back to a tree. Return it, and the ids changed since."""
        state = self._state
        changes = []
        while not isinstance(state, Tree):
            earlier, changed_ids = state
            changes.append(changed_ids)
            state = earlier._state
        return state, changes

    def recent_segments(self) -> LiveSegments:
        """Return the segments without indexing any pending changes. No block is read."""
        return self._last_tree_and_changes()[0].all_segments()

    @property
    def size_bytes(self) -> int:
        """The approximate size of the live entries, both in memory and in mapped files."""
        return sum(
            [live_segment.size_bytes for live_segment in self.recent_segments()],
            2 * self._pending_bytes,
        )

    def refreshed(
        self, root: Contents, index: Index, before_long_step: Callable[[], None] = lambda: None
    ) -> Tree:
        """Index the pending changes from ``root``, and return the up-to-date tree.

        These entries must belong to ``root``. Raises ``CorruptionError``.

        ``before_long_step`` is called before a repair or a large merge, and may raise.
        """
        assert isinstance(index, SearchIndex), "no other index has such entries"
        tree, changes = self._last_tree_and_changes()
        if (
            changes
            or tree.filling
            or any(live_segment.segment.is_damaged for live_segment in tree.live_segments)
        ):
            ids = joined_ids(map(np.atleast_1d, changes))
            new_tree = None
            while new_tree is None:
                with suppress(DamagedSegmentError):  # the retry rebuilds the damaged segment
                    new_tree = _refreshed_tree(tree, ids, root, index, before_long_step)
            self._state = tree = new_tree
            self._pending = self._pending_bytes = 0
        return tree


def _refreshed_tree(
    tree: Tree,
    ids: IntArray,
    root: Contents,
    index: SearchIndex,
    before_long_step: Callable[[], None],
) -> Tree:
    """Return ``tree`` with the changed entities ``ids`` indexed anew from ``root``."""
    live_segments, filling, changed = tree
    # The background build has finished. Take over its segments, without the entities that were
    # changed since it began.
    if filling is not None and filling.is_complete:
        before_long_step()
        changed_since_start = joined_ids(changed)
        filled = [
            live_segment
            if live_segment.segment.is_damaged
            else live_segment.without(changed_since_start)
            for live_segment in filling.live_segments
        ]
        live_segments = (*filled, *live_segments)
        filling = None
        changed = ()
    # Mark the old documents of ``ids`` as dead, and set the damaged segments aside.
    intact = []
    damaged = []
    for live_segment in live_segments:
        if live_segment.segment.is_damaged:
            damaged.append(live_segment.segment)
        else:
            intact.append(live_segment.without(ids))
    if damaged:
        before_long_step()
        # Also index the members in a damaged segment's id range that no intact segment has.
        in_damaged_range = joined_ids(
            root.members_between(index.info, segment.first, segment.last) for segment in damaged
        )
        still_indexed = joined_ids(
            live_segment.ids(places)
            for live_segment in intact
            if len(places := live_segment.places(in_damaged_range))
        )
        ids = joined_ids([ids, in_damaged_range[~among(in_damaged_range, still_indexed)]])
    new_segments = Filling(Tree(tuple(intact), filling).all_segments())
    for start in range(0, len(ids), index.batch_rows):
        index.enter(root, ids[start : start + index.batch_rows], new_segments)
    # Remember the ids for when the background build finishes.
    if filling is not None and len(ids):
        changed = (*changed, ids) if len(changed) < _PENDING_MAX else (joined_ids([*changed, ids]),)
    live_segments = index.balanced(root, [*intact, *new_segments.finish(index)], before_long_step)
    return Tree(live_segments, filling, changed)


def _merge_due_segments(
    live_segments: Iterable[LiveSegment], before_long_step: Callable[[], None] = lambda: None
) -> LiveSegments:
    """Merge adjacent segments of similar size, and rewrite the segments that are mostly dead.

    One call does a bounded amount of work, newest segments first. Otherwise scattered deletions
    could make it rewrite all segments at once.
    """
    newest_first = list[LiveSegment]()
    merged_bytes = 0
    for group in reversed(
        _merge_groups(live_segment for live_segment in live_segments if live_segment.size)
    ):
        is_due = len(group) > 1 or 2 * group[0].size < group[0].segment.size
        # The newest group comes first. Its merge is put off while its later segments are tiny.
        if not newest_first and 1 < len(group) <= _UNMERGED_MAX:
            is_due = (
                sum([live_segment.segment.size_bytes for live_segment in group[1:]])
                >= _SEGMENT_BYTES_MIN
            )
        if is_due and merged_bytes < _SEGMENT_BYTES_MAX:
            merged_bytes += sum([live_segment.segment.size_bytes for live_segment in group])
            if merged_bytes > _BRIEF_MERGE_BYTES_MAX:
                before_long_step()
            newest_first.append(_merged_segment(group))
        else:
            newest_first += reversed(group)
    return tuple(reversed(newest_first))


def _merge_groups(live_segments: Iterable[LiveSegment]) -> list[list[LiveSegment]]:
    """Group adjacent segments, oldest first, so that each group should become one segment.

    A group absorbs the one before it, unless that is much larger or the result would exceed
    ``_SEGMENT_BYTES_MAX``. The stack has (size in bytes, segments) for each group so far.
    """
    stack: list[tuple[int, list[LiveSegment]]] = []
    for live_segment in live_segments:
        size = max(live_segment.size_bytes, live_segment.segment.size_bytes // 2)
        group = [live_segment]
        while stack and stack[-1][0] <= min(
            max(_MERGE_RATIO * size, _SEGMENT_BYTES_MIN), _SEGMENT_BYTES_MAX - size
        ):
            earlier_size, earlier = stack.pop()
            size = earlier_size + size
            group = earlier + group
        stack.append((size, group))
    return [group for _, group in stack]


def _merged_segment(live_segments: Sequence[LiveSegment]) -> LiveSegment:
    """Merge the live documents of ``live_segments`` into one segment.

    Raises ``DamagedSegmentError``.
    """
    return LiveSegment.of(
        merged([(live_segment.segment, live_segment.live) for live_segment in live_segments])
    )
