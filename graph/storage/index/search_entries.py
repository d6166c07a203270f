"""The entries that one root has in a text, point or full-text index (a *search index*).

They are a log-structured merge tree of *parts*. A part is a segment (``segments.py``) with marks of
the documents that are still *live*. Each entity with a key is live in exactly one part, so a search
verifies nothing, and its scores depend on the root's contents alone.

*Refreshing.* A write only notes which entities it has changed. A search, a checkpoint, or the write
after many of those reads their keys from the root, makes a segment of them, and marks
their older documents as dead. The same step replaces a damaged segment.

*Filling.* A thread makes the segments of a new index on a large graph (``Filling``). Roots that are
written meanwhile have parts for their changes alone, and take over the thread's when it has ended.

Threads: roots that share a ``SearchEntries`` have the same keys, so any may refresh it for all.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, ClassVar, Final, NamedTuple, Protocol

import numpy as np

from rayft.graph.storage.base.distinct import among, distinct
from rayft.graph.storage.base.keys import Key
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.segments import (
    FREQUENCY_BITS,
    DamagedSegmentError,
    Segment,
    built,
    merged,
)
from rayft.graph.storage.schema import IndexInfo
from rayft.graph.values.vector import BoolArray, IntArray

__all__ = [
    "Filling",
    "Part",
    "Parts",
    "SearchEntries",
    "SearchIndex",
    "Tree",
    "joined_ids",
    "rewritten",
]

# So many changed entities, or bytes of their keys, may wait for a refresh of some milliseconds.
_PENDING_MAX = 256
_PENDING_BYTES_MAX: Final = 32 * 1024
# Segments are not merged beyond this size, which limits the time and memory of a merge.
_SEGMENT_BYTES_MAX = 4 * 2**20
# A segment below this size is merged with any later one.
_SEGMENT_BYTES_MIN = 4_096
# A segment is merged with the later ones unless it is so many times as large as they are.
_MERGE_RATIO: Final = 4
# Keys are read in batches, and wait for a segment until they have about so many bytes.
_READ_ROWS: Final = 1_024
_WAITING_BYTES_MAX: Final = 3 * 2**20
_DOCUMENT_BYTES: Final = 24
_NO_IDS: Final[IntArray] = np.empty(0, np.int64)


class Part(NamedTuple):
    """A segment with ``size`` live documents. ``live`` is None if all are.

    ``sums`` has two numbers for each property: the live documents with a term, and all their terms.
    """

    segment: Segment
    live: BoolArray | None
    size: int
    sums: tuple[int, ...]

    @staticmethod
    def of(segment: Segment) -> Part:
        return Part(segment, None, segment.size, tuple(_sums(segment.documents()[1])))

    @property
    def size_bytes(self) -> int:
        """The live documents' share of the segment."""
        return self.segment.size_bytes * self.size // self.segment.size

    def ids(self, places: IntArray | None = None) -> IntArray:
        """The ids of the live documents among ``places``, or among all."""
        ids, live = self.segment.documents()[0], self.live
        if places is None:
            return ids if live is None else ids[live]
        return ids[places if live is None else places[live[places]]]

    def places(self, ids: IntArray) -> IntArray:
        """The places of the live documents of some ascending ids."""
        segment = self.segment
        start, stop = ids.searchsorted((segment.first, segment.last + 1))
        if start == stop:
            return _NO_IDS
        own = segment.documents()[0]
        places: IntArray = own.searchsorted(ids[start:stop])
        found = own[places] == ids[start:stop]
        kept: IntArray = places[found if self.live is None else found & self.live[places]]
        return kept

    def without(self, ids: IntArray) -> Part:
        """The part in which the documents of some ascending ids are dead."""
        segment, places = self.segment, self.places(ids)
        if not len(places):
            return self
        live = np.ones(segment.size, np.bool_) if self.live is None else self.live.copy()
        live[places] = False
        sums = map(int.__sub__, self.sums, _sums(segment.documents()[1][:, places]))
        return Part(segment, live, self.size - len(places), tuple(sums))


Parts = tuple[Part, ...]


def _sums(lengths: Any) -> list[int]:
    return [int(number) for row in lengths for number in (np.count_nonzero(row), row.sum())]


def joined_ids(arrays: Iterable[IntArray]) -> IntArray:
    """The ids in any of some arrays, ascending and distinct."""
    return distinct(np.concatenate([_NO_IDS, *arrays]))


class SearchIndex(Index):
    """Makes the terms of a search index. Unless a subclass says otherwise, a key is one term."""

    __slots__ = ()

    segmented = True
    # Stored segments are of use only to an index that makes the same terms.
    terms_version: ClassVar[bytes] = b"1"

    def key_bytes(self, keys: Iterable[Any]) -> int:
        """About how many bytes some keys have."""
        return sum(map(len, filter(None, keys)))

    def segment(self, ids: IntArray, keys: Sequence[Any]) -> Segment:
        """Make a segment of ascending ids and their keys."""
        return built(ids, [zip(keys)], bytes)

    def holders(self, parts: Parts, key: Any) -> IntArray:
        """The ascending ids of the entities that have a key."""
        found = [
            part.ids(postings.astype(np.int64) >> FREQUENCY_BITS)
            for part in parts
            if (postings := part.segment.postings(0, key)) is not None
        ]
        return found[0] if len(found) == 1 else joined_ids(found)


class Contents(Protocol):
    """What a refresh reads from a root."""

    def member_keys(self, index: Index, ids: IntArray) -> list[Key | None]: ...

    def members_between(self, info: IndexInfo, first: int, last: int) -> IntArray: ...


class Filling:
    """Makes the parts of entities that come in batches. Other threads may read ``parts``."""

    def __init__(self) -> None:
        self.parts: Parts = ()
        self.is_complete = False
        self._waiting: dict[int, Key | None] = {}
        self._waiting_bytes = 0

    def add(self, index: SearchIndex, keys: Sequence[Key | None], ids: IntArray) -> None:
        size = _DOCUMENT_BYTES * (len(keys) - keys.count(None)) + index.key_bytes(keys)
        if size > _WAITING_BYTES_MAX // 2 and (half := len(ids) // 2):
            self.add(index, keys[:half], ids[:half])
            self.add(index, keys[half:], ids[half:])
            return
        self._waiting.update(zip(ids.tolist(), keys, strict=True))
        self._waiting_bytes += size
        if max(self._waiting_bytes, _DOCUMENT_BYTES * len(self._waiting)) >= _WAITING_BYTES_MAX:
            self._flush(index)

    def _flush(self, index: SearchIndex) -> None:
        keys, self._waiting, self._waiting_bytes = self._waiting, {}, 0
        if ids := sorted([owner for owner, key in keys.items() if key is not None]):
            segment = index.segment(np.array(ids, np.int64), [*map(keys.get, ids)])
            self.parts = (*self.parts, Part.of(segment))
            with suppress(DamagedSegmentError):  # a refresh replaces the segment
                self.parts = _balanced(self.parts)

    def finish(self, index: SearchIndex) -> Parts:
        self._flush(index)
        self.is_complete = True
        return self.parts


class Tree(NamedTuple):
    """Refreshed entries. With a ``filling``, the parts have only the entities in ``changed``."""

    parts: Parts = ()
    filling: Filling | None = None
    changed: tuple[IntArray, ...] = ()

    def all_parts(self) -> Parts:
        return self.parts if self.filling is None else self.filling.parts + self.parts


class SearchEntries:
    """A tree, or earlier entries with the ids that have changed since."""

    __slots__ = ("_pending", "_pending_bytes", "_state")

    def __init__(self, state: Tree | tuple[SearchEntries, int | IntArray]) -> None:
        self._state = state
        self._pending = self._pending_bytes = 0  # too high if earlier entries have been refreshed

    def with_changes(self, ids: int | IntArray, key_bytes: int = 0) -> SearchEntries:
        """The entries of a root in which these entities may have other keys, or none."""
        later = SearchEntries((self, ids))
        later._pending = self._pending + (len(ids) if isinstance(ids, np.ndarray) else 1)
        later._pending_bytes = self._pending_bytes + key_bytes
        return later

    def is_due(self, more: int = 0) -> bool:
        """Whether a write must refresh the entries, now or after ``more`` changes."""
        return self._pending + more >= _PENDING_MAX or self._pending_bytes >= _PENDING_BYTES_MAX

    def _since_refresh(self) -> tuple[Tree, list[int | IntArray]]:
        state, changes = self._state, []
        while not isinstance(state, Tree):
            changes.append(state[1])
            state = state[0]._state
        return state, changes

    def recent_parts(self) -> Parts:
        """The parts as of the last refresh. This reads no block."""
        return self._since_refresh()[0].all_parts()

    @property
    def size_bytes(self) -> int:
        """About the size of the live entries, whether they are mapped or not."""
        return sum([part.size_bytes for part in self.recent_parts()], 2 * self._pending_bytes)

    def refreshed(self, root: Contents, index: Index) -> Tree:
        """The tree of ``root``, which has these entries. Raises ``CorruptionError``."""
        assert isinstance(index, SearchIndex), "no other index has such entries"
        tree, changes = self._since_refresh()
        if changes or tree.filling or any(part.segment.is_damaged for part in tree.parts):
            ids, found = joined_ids(map(np.atleast_1d, changes)), None
            while found is None:
                with suppress(DamagedSegmentError):  # the next round does without that segment
                    found = _refreshed(tree, ids, root, index)
            self._state = tree = found
            self._pending = self._pending_bytes = 0
        return tree


def _refreshed(tree: Tree, ids: IntArray, root: Contents, index: SearchIndex) -> Tree:
    parts, filling, changed = tree
    if filling is not None and filling.is_complete:
        dead = joined_ids(changed)
        filled = [part if part.segment.is_damaged else part.without(dead) for part in filling.parts]
        parts, filling, changed = (*filled, *parts), None, ()
    sound, damaged = [], []
    for part in parts:
        if part.segment.is_damaged:
            damaged.append(part.segment)
        else:
            sound.append(part.without(ids))
    if damaged:
        lost = joined_ids(root.members_between(index.info, one.first, one.last) for one in damaged)
        held = joined_ids(part.ids(found) for part in sound if len(found := part.places(lost)))
        ids = joined_ids([ids, lost[~among(lost, held)]])
    fresh = Filling()
    for start in range(0, len(ids), _READ_ROWS):
        some = ids[start : start + _READ_ROWS]
        fresh.add(index, root.member_keys(index, some), some)
    if filling is not None and len(ids):
        changed = (*changed, ids) if len(changed) < _PENDING_MAX else (joined_ids([*changed, ids]),)
    return Tree(_balanced([*sound, *fresh.finish(index)]), filling, changed)


def _balanced(parts: Iterable[Part]) -> Parts:
    """Merge neighbours of a like size, and rewrite the segments that are mostly dead.

    Scattered deletions make all segments due at once, so the older ones may be left to later calls.
    """
    found, spent = list[Part](), 0
    for group in reversed(_groups(part for part in parts if part.size)):
        is_due = len(group) > 1 or 2 * group[0].size < group[0].segment.size
        if is_due and spent < _SEGMENT_BYTES_MAX:
            spent += sum([part.segment.size_bytes for part in group])
            found.append(rewritten(group))
        else:
            found += reversed(group)
    return tuple(reversed(found))


def _groups(parts: Iterable[Part]) -> list[list[Part]]:
    stack: list[tuple[int, list[Part]]] = []
    for part in parts:
        size, group = max(part.size_bytes, part.segment.size_bytes // 2), [part]
        while stack and stack[-1][0] <= min(
            max(_MERGE_RATIO * size, _SEGMENT_BYTES_MIN), _SEGMENT_BYTES_MAX - size
        ):
            earlier_size, earlier = stack.pop()
            size, group = earlier_size + size, earlier + group
        stack.append((size, group))
    return [group for _, group in stack]


def rewritten(parts: Sequence[Part]) -> Part:
    """One part with the live documents of some, and no others. Raises ``DamagedSegmentError``."""
    return Part.of(merged([(part.segment, part.live) for part in parts]))
