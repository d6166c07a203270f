"""Stores the entries of one range index in one version of a graph, as a log-structured merge tree.

``SortedEntries`` is immutable, and holds exactly the entries of its root. A write makes a new one
that shares nearly everything with the old. So a fork costs nothing, an iterator goes on reading the
state in which it began, and a reader has nothing to verify.

New entries go to ``recent``, a short sorted list. When the list is full it becomes a run
(``runs.py``), as a large write does at once. Runs of one width class are merged by their sizes
(``base/merge_ratios.py``), so a million entries lie in at most five. A merge leaves out removed
entries, and so does the rewrite of a run of which half is dead.

A *root* is one version of the graph. An *entry* is an encoded key followed by the id of the entity
(``owner``) that has it. A *run* is a sorted array of entries of similar length, which form a *width
class*. Removed entries stay in their run, and its ``Liveness`` marks them as dead; None means that
all are live. ``key + END`` is greater than all entries with that key.

For example, ``SET n.age = 31`` on node 7, whose age was 30, makes the new version
``entries.without_one(key_30, 7).with_one(key_31, 7)``. Queries call ``ids_with`` or ``lookup`` for
equality, and ``walk`` or ``pages`` for a range.

An index may turn out to disagree with its graph, and is then rebuilt (``range_building.py``). That
concerns all versions that were derived from one another, so they share one mutable ``Lineage``.
"""

import heapq
from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from operator import itemgetter

import numpy as np

from rayft.graph.storage.base.merge_ratios import is_merged
from rayft.graph.storage.index.probes import LookupKeys, Probes, probes_of, probes_of_numbers
from rayft.graph.storage.index.runs import (
    ID_BYTES,
    ByteArray,
    IndexRun,
    Liveness,
    ManyKeys,
    by_width_class,
    entries_of,
    entry_of,
    id_of,
    merged_ids,
    sorted_runs,
    width_class,
)
from rayft.graph.storage.index.sort_keys import END, equality_keys, key_array, plain_numbers
from rayft.graph.values.vector import IntArray, Vector

# The maximum number of recent entries. Each single-entry write copies their list.
_RECENT_MAX = 256  # tuning only; tests vary it from 2 to 16
# A batch of keys above this size in bytes becomes a run, since recent entries stay in memory.
_RECENT_BYTES_MAX = 2**20  # tuning only; tests vary it from 16 to 2_000
# Up to this many entries, handling them one by one is faster than using arrays.
_FEW_ENTRIES = 32  # tuning only; tests vary it from 1 to 4
# The same for lookups, whose arrays have a fixed cost for each run.
_FEW_KEYS = 64  # tuning only; tests vary it from 0 to 4
# The sample size for estimating the number of distinct keys.
_SAMPLE_ENTRIES = 64  # tuning only; tests vary it from 2 to 16

LiveRun = tuple[IndexRun, Liveness | None]
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)


class MissingEntryError(Exception):
    """An index lacks an entry that is to be removed, and so disagrees with its graph."""


class Doubt:
    """A mark that an index's entries must be compared with their graph before they are used.

    For example, an index of date-times gets one when the rules of time zones have changed. Graphs
    that were opened from equal data may share one mark. ``is_cleared`` spares the others the check.
    """

    is_cleared = False


class Lineage:
    """The health of all versions of an index that descend from one build or one opening."""

    __slots__ = ("doubt", "duplicates", "is_rebuilt", "is_wrong", "replacement")

    def __init__(self) -> None:
        self.is_wrong = False  # whether a version has disagreed with its graph
        self.doubt: Doubt | None = None  # if set, a version is checked before its next use
        # Whether these entries were built to replace wrong ones, and that is not yet reported.
        self.is_rebuilt = False
        self.duplicates: tuple[bytes, ...] = ()  # keys that have broken a uniqueness constraint
        # The latest rebuild of these wrong entries: (the structures of the root from which it was
        # built, the new entries). Another root with the very same structures reuses the entries.
        self.replacement: tuple[tuple[object, ...], SortedEntries] | None = None


class SortedEntries:
    """The immutable entries of a range index: keys with ids, sorted by key and then id.

    A range is given by two byte strings: it begins at ``low`` and ends before ``high``.

    Attributes:
        live_runs: the runs, the largest first, each with the marks of its removed entries.
        changes: how many entries have been added or removed so far.
        stored: the names of the blocks that they were last written to, the directory last.
    """

    __slots__ = ("_recent_runs", "changes", "lineage", "live_runs", "recent", "size", "stored")

    def __init__(
        self,
        live_runs: tuple[LiveRun, ...],
        recent: list[bytes],
        size: int,
        changes: int,
        lineage: Lineage | None = None,
    ) -> None:
        self.live_runs = live_runs
        self.recent = recent
        self.size = size
        self.changes = changes
        self.lineage = lineage or Lineage()
        self.stored: tuple[bytes, ...] = ()
        # ``recent`` as runs, cached for bulk lookups.
        self._recent_runs: list[LiveRun] | None = None

    def doubted(self, doubt: Doubt) -> SortedEntries:
        """Return the same entries in a lineage of their own, which has ``doubt``."""
        entries = SortedEntries(self.live_runs, self.recent, self.size, self.changes)
        entries.lineage.doubt = doubt
        entries.lineage.duplicates = self.lineage.duplicates
        entries.stored = self.stored
        return entries

    # writes: an added entry must be absent, and removing an absent one raises ``MissingEntryError``

    def _next_version(
        self, live_runs: tuple[LiveRun, ...], recent: list[bytes], added: int
    ) -> SortedEntries:
        """Make the next version, with ``added`` more entries (fewer if negative)."""
        # All indexes start from the shared ``NO_ENTRIES``, and must not share its lineage.
        lineage = None if self is NO_ENTRIES else self.lineage
        return SortedEntries(
            live_runs, recent, self.size + added, self.changes + abs(added), lineage
        )

    def with_one(self, key: bytes, owner: int) -> SortedEntries:
        """Return a version in which the entity ``owner`` has an entry with ``key``."""
        live_runs = self.live_runs
        recent = self.recent.copy()
        insort(recent, entry_of(key, owner))
        if len(recent) > _RECENT_MAX:
            live_runs = _add_and_merge_runs(live_runs, _runs_of(recent))
            recent = []
        return self._next_version(live_runs, recent, 1)

    def with_many(self, keys: ManyKeys, owners: IntArray) -> SortedEntries:
        """Return a version with an entry for each of ``keys`` and its entity in ``owners``."""
        live_runs = self.live_runs
        recent = self.recent
        if len(keys) > _RECENT_MAX or sum(map(len, keys)) > _RECENT_BYTES_MAX:
            live_runs = _add_and_merge_runs(live_runs, sorted_runs(keys, owners))
        else:
            recent = sorted(recent + entries_of(list(map(bytes, keys)), owners))
            if len(recent) > _RECENT_MAX:
                live_runs = _add_and_merge_runs(live_runs, _runs_of(recent))
                recent = []
        return self._next_version(live_runs, recent, len(keys))

    def without_one(self, key: bytes, owner: int) -> SortedEntries:
        """Return a version without one entry: dropped from ``recent``, or marked as dead."""
        entry = entry_of(key, owner)
        live_runs = self.live_runs
        recent = self.recent
        place = bisect_left(recent, entry)
        if place < len(recent) and recent[place] == entry:
            recent = recent.copy()
            del recent[place]
            return self._next_version(live_runs, recent, -1)
        for number, (run, live) in enumerate(live_runs):
            position = run.position_of(entry)
            if position is not None and (live is None or live.has(position)):
                still_live = (live or Liveness.full(run.size)).without_one(position)
                live_runs = (*live_runs[:number], (run, still_live), *live_runs[number + 1 :])
                if 2 * still_live.count < run.size:
                    live_runs = _rewrite_mostly_dead(live_runs)
                return self._next_version(live_runs, recent, -1)
        raise MissingEntryError

    def without_many(self, keys: Sequence[bytes], owners: IntArray) -> SortedEntries:
        """Return a version without the entries of ``keys`` and their ``owners``."""
        if len(keys) <= _FEW_ENTRIES:
            remaining = self
            for key, owner in zip(keys, owners.tolist(), strict=True):
                remaining = remaining.without_one(key, owner)
            return remaining
        entries = entries_of(keys, owners)
        recent = sorted(set(self.recent).difference(entries))
        live_runs = list(self.live_runs)
        for width, _, array in by_width_class(entries):
            for number, (run, live) in enumerate(live_runs):
                if run.width_class == width and len(found := run.positions_of(array, live)):
                    live_runs[number] = run, (live or Liveness.full(run.size)).without(found)
        size = len(recent) + sum(map(_live_count, live_runs))
        if size != self.size - len(keys):
            raise MissingEntryError
        return self._next_version(_rewrite_mostly_dead(live_runs), recent, -len(keys))

    def merged(self) -> SortedEntries:
        """Return the same entries in one run for each width class."""
        run_by_class: dict[int, IndexRun] = {}
        for run, live in [*[(run, None) for run in _runs_of(self.recent)], *self.live_runs[::-1]]:
            smaller = run_by_class.get(run.width_class)
            run_by_class[run.width_class] = (
                IndexRun(*run.between(0, run.size, live))
                if smaller is None
                else run.merged(live, smaller)
            )
        return self._next_version(_add_and_merge_runs((), run_by_class.values()), [], 0)

    # equality

    def has_all(self, keys: Sequence[bytes], owners: IntArray) -> bool:
        """Whether each of the distinct ``owners`` has an entry with its key."""
        older = sorted(set(entries_of(keys, owners)).difference(self.recent))
        return not older or len(older) == sum(
            len(run.positions_of(array, live))
            for width, _, array in by_width_class(older)
            for run, live in self.live_runs
            if run.width_class == width
        )

    def ids_with(self, key: bytes, unique: bool = False) -> list[int]:
        """Return the sorted ids that have ``key``. With ``unique``, stop at the first match."""
        found: list[int] = []
        for run, live in self.live_runs:
            if key < run.last and (ids := run.ids_with(key, live)):
                if unique:
                    return ids
                found += ids
        recent = self.recent
        place = bisect_left(recent, key)
        if place < len(recent) and recent[place].startswith(key):
            found += map(id_of, recent[place : bisect_left(recent, key + END, place)])
        found.sort()
        return found

    def lookup(self, keys: LookupKeys, unique: bool) -> tuple[IntArray, IntArray]:
        """Look up many keys. Returns sorted parallel arrays of (index into ``keys``, entity id)."""
        if len(keys) <= _FEW_KEYS and not isinstance(keys, np.ndarray):
            rows: list[int] = []
            ids: list[int] = []
            for row, key in enumerate(keys):
                if key is not None:
                    ids += self.ids_with(key, unique)
                    rows += [row] * (len(ids) - len(rows))
            return np.array(rows, dtype=np.int64), np.array(ids, dtype=np.int64)
        return self._search_runs(probes_of(keys), unique)

    def lookup_rows(self, columns: Sequence[Vector], unique: bool) -> tuple[IntArray, IntArray]:
        """Like ``lookup``, but build the keys from ``columns``, one for each indexed property."""
        is_long = len(columns) == 1 and len(columns[0]) > _FEW_KEYS
        if is_long and (numbers := plain_numbers(columns[0])) is not None:
            return self._search_runs([probes_of_numbers(numbers)], unique)
        keys = key_array(columns) if is_long else None
        return self.lookup(equality_keys(columns) if keys is None else keys, unique)

    def _search_runs(self, classes: Iterable[Probes], unique: bool) -> tuple[IntArray, IntArray]:
        """Search all runs for the probes, and return (key positions, ids) as ``lookup`` does."""
        rows = [_NO_IDS]
        ids = [_NO_IDS]
        for class_probes in classes:
            probes = class_probes
            width = width_class(class_probes.keys.itemsize)
            for run, live in (*self.live_runs, *self._recent_as_runs(probes.keys.item(0))):
                if run.width_class != width or not len(probes.rows):
                    continue
                is_unmatched = np.ones(len(probes.rows), dtype=np.bool_)
                for places, owners in probes.found_in(run, live):
                    rows.append(probes.rows[places])
                    ids.append(owners)
                    is_unmatched[places] = False
                # A unique key that was found needs no search in the other runs.
                if unique and not is_unmatched.all():
                    probes = probes.taken(is_unmatched)
        return _sort_by_row_and_id(np.concatenate(rows), np.concatenate(ids))

    def _recent_as_runs(self, key: bytes) -> list[LiveRun]:
        """Return the recent entries as runs, or an empty list if all are less than ``key``."""
        if not self.recent or self.recent[-1] < key:
            return []
        if self._recent_runs is None:
            self._recent_runs = [(run, None) for run in _runs_of(self.recent)]
        return self._recent_runs

    # ranges

    def count(self, low: bytes, high: bytes) -> int:
        """The number of entries in a range, counting removed ones that are still in a run."""
        count = bisect_left(self.recent, high) - bisect_left(self.recent, low)
        return count + sum([run.position(high) - run.position(low) for run, _ in self.live_runs])

    def walk(self, low: bytes, high: bytes, descending: bool = False) -> Iterator[int]:
        """Yield the entity ids of the entries from ``low`` to before ``high``, in index order."""
        return map(itemgetter(1), self.items(low, high, descending))

    def items(
        self, low: bytes, high: bytes, descending: bool = False
    ) -> Iterator[tuple[bytes, int]]:
        """Yield (entry, id) for a range. An entry may be padded with zeros."""
        sources: list[Iterator[tuple[bytes, int]]] = []
        for run, live in self.live_runs:
            start = run.position(low)
            stop = run.position(high)
            if start < stop:
                sources.append(run.walk(start, stop, live, descending))
        recent = self._recent_between(low, high)
        if recent:
            if descending:
                recent.reverse()
            sources.append(zip(recent, map(id_of, recent), strict=True))
        return sources[0] if len(sources) == 1 else heapq.merge(*sources, reverse=descending)

    def _recent_between(self, low: bytes, high: bytes) -> list[bytes]:
        return self.recent[bisect_left(self.recent, low) : bisect_left(self.recent, high)]

    def pages(
        self, low: bytes, high: bytes, descending: bool, sizes: Iterator[int]
    ) -> Iterator[IntArray]:
        """Yield the entity ids of a key range in batches. ``sizes`` gives their rough lengths."""
        size = next(sizes)
        # Small batches are merged entry by entry. Once they grow, the range is narrowed to the
        # unread rest, and the bulk merge below takes over.
        if size <= 2 * _FEW_ENTRIES or self.count(low, high) <= 2 * _FEW_ENTRIES:
            items = self.items(low, high, descending)
            while True:
                page = list(islice(items, size))
                if page:
                    yield np.array([owner for _, owner in page], dtype=np.int64)
                if len(page) < size:
                    return
                size = next(sizes)
                if size > 2 * _FEW_ENTRIES:
                    break
            # The last entry that was yielded, without its padding. No entry ends in a zero byte.
            last = page[-1][0].rstrip(b"\0")
            low, high = (low, last) if descending else (last + END, high)
        live_runs = [
            *self.live_runs,
            *[(run, None) for run in _runs_of(self._recent_between(low, high))],
        ]
        cursors = [_RangeCursor(run, live, low, high, descending) for run, live in live_runs]
        # Each round advances all runs to the nearest key at which one of them has a full batch.
        while cursors := [cursor for cursor in cursors if cursor.skip_dead()]:
            bounds = [bound for cursor in cursors if (bound := cursor.bound(size)) is not None]
            nearest = (max if descending else min)(bounds, default=None)
            ids = merged_ids([cursor.advance(nearest) for cursor in cursors])
            yield ids[::-1].copy() if descending else ids
            size = next(sizes)

    # statistics

    def repeated_keys(self) -> Iterator[bytes]:
        """Yield each key that several entries of the index have."""
        for run, _ in self.merged().live_runs:
            yield from run.repeated_keys()

    def distinct_keys(self) -> float:
        """Estimate the number of distinct keys, weighting sampled entries by 1 / key frequency."""
        total = len(self.recent) + sum([run.size for run, _ in self.live_runs])
        step = max(total // _SAMPLE_ENTRIES, 1)
        sample = self.recent[::step]
        for run, _ in self.live_runs:
            sample += map(run.entry, range(0, run.size, step))
        keys = [entry[:-ID_BYTES] for entry in sample]
        shares = sum([1 / self.count(key, key + END) for key in keys])
        return min(shares * total / max(len(keys), 1), self.size)

    @property
    def memory_bytes(self) -> int:
        return sum([run.memory_bytes for run, _ in self.live_runs]) + sum(map(len, self.recent))


NO_ENTRIES = SortedEntries((), [], 0, 0)


class _RangeCursor:
    """The unread rest of a range in one run, during a merge of runs."""

    __slots__ = ("descending", "live", "run", "start", "stop")

    def __init__(
        self, run: IndexRun, live: Liveness | None, low: bytes, high: bytes, descending: bool
    ) -> None:
        self.run = run
        self.live = live
        self.descending = descending
        self.start = run.position(low)
        self.stop = run.position(high)

    def skip_dead(self) -> bool:
        """Move to the next live entry; False if there is none."""
        if self.live is not None:
            spans = self.live.spans_backward if self.descending else self.live.spans
            span = next(spans(self.start, self.stop), None)
            if span is None:
                return False
            if self.descending:
                self.stop = span[0] + 1
            else:
                self.start = span[0]
        return self.start < self.stop

    def bound(self, count: int) -> bytes | None:
        """Return the bound with which ``advance`` consumes the next ``count`` entries.

        Returns None if at most ``count`` entries are left.
        """
        if self.stop - self.start <= count:
            return None
        position = self.stop - count if self.descending else self.start + count
        return self.run.entry(position)

    def advance(self, bound: bytes | None) -> tuple[ByteArray, IntArray]:
        """Consume the entries up to ``bound``, and return them ascending with their ids."""
        start = self.start
        stop = self.stop
        if bound is None:
            self.start = stop
        elif self.descending:
            start = self.stop = min(max(self.run.position(bound), start), stop)
        else:
            stop = self.start = min(max(self.run.position(bound), start), stop)
        return self.run.between(start, stop, self.live)


def _sort_by_row_and_id(rows: IntArray, ids: IntArray) -> tuple[IntArray, IntArray]:
    """Sort pairs by row and id."""
    if (rows[1:] > rows[:-1]).all():
        return rows, ids
    # If each row occurs only once, placing the ids by row replaces the sort.
    by_row = np.full(rows.max() + 1, -1)
    by_row[rows] = ids
    if len(found := np.flatnonzero(by_row >= 0)) == len(rows):
        return found, by_row[found]
    order = np.lexsort((ids, rows))
    return rows[order], ids[order]


def _live_count(live_run: LiveRun) -> int:
    run, live = live_run
    return run.size if live is None else live.count


def _runs_of(entries: list[bytes]) -> Iterable[IndexRun]:
    """Convert sorted index entries into runs, one for each width class."""
    if not entries:
        return ()
    ids = np.frombuffer(b"".join([entry[-ID_BYTES:] for entry in entries]), dtype=">i8")
    # An entry stores its id as ``2 * id + 1``, so that it never ends in a zero byte.
    owners = ids.astype(np.int64) >> 1
    return [IndexRun(array, owners[rows]) for _, rows, array in by_width_class(entries)]


def _add_and_merge_runs(
    live_runs: Iterable[LiveRun], runs: Iterable[IndexRun]
) -> tuple[LiveRun, ...]:
    """Add runs to an index's runs, merging each with the runs that are not much larger."""
    kept = list(live_runs)
    for new in runs:
        run = new
        for live_run in kept[::-1]:
            old, live = live_run
            if old.width_class != run.width_class or not is_merged(_live_count(live_run), run.size):
                continue
            longer = old.extended(run) if live is None else None
            if longer is not None or old.may_be_merged(run):
                kept.remove(live_run)
                run = longer or old.merged(live, run)
        kept.append((run, None))
        kept.sort(key=_live_count, reverse=True)
    return tuple(kept)


def _rewrite_mostly_dead(live_runs: Sequence[LiveRun]) -> tuple[LiveRun, ...]:
    """Rewrite those of an index's runs in which more than half of the entries are dead."""
    mostly_dead = [
        live_run for live_run in live_runs if 2 * _live_count(live_run) < live_run[0].size
    ]
    runs = [
        IndexRun(*run.between(0, run.size, live))
        for run, live in mostly_dead
        if live and live.count
    ]
    return _add_and_merge_runs(
        [live_run for live_run in live_runs if live_run not in mostly_dead], runs
    )
