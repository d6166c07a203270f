"""Stores the entries of range indexes as blocks, and opens them again.

A sorted run is cut into *segments* of 65,536 entries. A segment is a block with the ids and then
the entries, and is read as a run of its own. The directory has the last entry of each, so a
lookup reads one segment of each run. Runs never change: a checkpoint writes the new ones, and says
in the directory which entries are removed and which are recent.

Where keys ascend, as serial numbers and times do, a longer run shares the full segments of the one
before it. Only the later run is copied and written again.

An *entry* is an encoded key followed by the id (``owner``) of its entity. ``StoredRun`` has the
methods of ``IndexRun``, which ``index/runs.py`` documents, and passes each call on to the segments
that it concerns. ``live`` marks the entries that have not been removed; None means all.

For example, a run of 150,000 entries has three segments, and ``lasts`` has three entries. Position
70,000 is position 4,464 of segment 1. ``stored/roots.py`` calls ``write_entries`` for a checkpoint,
``adopt_entries`` to read from its blocks afterwards, and ``open_entries`` to load one.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain

import numpy as np
import zstandard

from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Extent,
    Sink,
    Steps,
    Store,
    put,
    put_readable,
)
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.index.runs import (
    ID_BYTES,
    ByteArray,
    IndexRun,
    Liveness,
    places_of,
    width_class,
)
from rayft.graph.storage.index.sort_keys import END
from rayft.graph.storage.index.sorted_entries import LiveRun, SortedEntries
from rayft.graph.values.vector import BoolArray, IntArray

# A segment has ``2 ** _SEGMENT_BITS`` entries, or fewer if they are wide. The minimum is one
# ``Liveness`` page, so that segments always consist of whole pages.
_SEGMENT_BITS = 16
_SEGMENT_BITS_MIN = 12
# Entries of up to ``2 ** _NARROW_BITS`` bytes get segments of the full size.
_NARROW_BITS = 6
# The memory that a merge needs, as a multiple of the run's size. It holds a copy of the run, the
# other run, and the result.
_MERGE_COPIES = 3
# Stored runs are not merged if a segment of the result would exceed this size, because a segment is
# written in one piece. This affects only very wide entries.
_SEGMENT_BYTES_MAX = 32 * 2**20
_NO_IDS: IntArray = np.empty(0, dtype=np.int64)


class StoredRun(IndexRun):
    """A stored index run, whose segments of ``2 ** bits`` entries are loaded on first use.

    A run made by ``extended`` has ``blocks`` only for its first segments. The other segments are in
    memory, and each records its block in its ``stored`` field once it is written.
    """

    __slots__ = ("_extents", "_last_array", "_segments", "bits", "blocks", "lasts")

    def __init__(
        self,
        size: int,
        width: int,
        bits: int,
        first: bytes,
        lasts: list[bytes],
        blocks: list[Block],
    ) -> None:
        self.size = size
        self.width = width
        self.width_class = width_class(width)
        self.first = first
        self.last = lasts[-1]
        self.stored = None
        self.bits = bits
        self.lasts = lasts
        self.blocks = blocks
        self._last_array = np.array(lasts, dtype=f"S{width}")
        self._segments: list[IndexRun | None] = [None] * len(lasts)
        self._extents: list[Extent | None] = [None] * len(blocks)

    def locate(self, source: BlockSource) -> bool:
        """Locate the blocks and release those that have moved. Returns whether all were found."""
        # Take over the blocks of the in-memory segments that have been written in the meantime.
        for segment in self._segments[len(self.blocks) :]:
            if segment is None or segment.stored is None or not segment.stored.locate(source):
                break
            self._extents.append(None)
            self.blocks.append(segment.stored)
        located = [block.locate(source) for block in self.blocks]
        for number, block in enumerate(self.blocks):
            if self._extents[number] is not block.extent:
                self._segments[number] = self._extents[number] = None
        return all(located)

    def write(self, sink: Sink) -> Steps[StoredRun]:
        """Write any segments that ``sink`` lacks. Return an equal run that is fully in blocks."""
        blocks = self.blocks.copy()
        for block in blocks:
            is_kept = block.keep(sink)
            assert is_kept, "a block that was located can be read"
            yield
        if len(blocks) == len(self.lasts):
            return self
        for segment in map(self._segment, range(len(blocks), len(self.lasts))):
            written: Block | None = segment.stored
            if written is None or not written.keep(sink):
                written = segment.stored = _write_segment(segment.entries, segment.owners, sink)
            blocks.append(written)
            yield
        return StoredRun(self.size, self.width, self.bits, self.first, self.lasts, blocks)

    def _segment(self, number: int) -> IndexRun:
        """Return the segment ``number``, loading and checking it on first use."""
        segment = self._segments[number]
        if segment is None:
            block = self.blocks[number]
            self._extents[number], data = block.extent, block.read()
            count = min(self.size - (number << self.bits), 1 << self.bits)
            if len(data) != count * (8 + self.width):
                raise block.malformed()
            entries = np.frombuffer(data, f"S{self.width}", offset=8 * count)
            segment = IndexRun(entries, np.frombuffer(data, np.int64, count))
            if segment.last != self.lasts[number]:
                raise block.malformed()
            self._segments[number] = segment
        return segment

    def _liveness_of_segment(self, number: int, live: Liveness | None) -> Liveness | None:
        """Return the slice of ``live`` that covers the segment ``number``."""
        if live is None or not number:
            return live
        return live.part(number << self.bits, (number + 1) << self.bits)

    def _segments_between(self, start: int, stop: int) -> range:
        """The segments that a range of positions touches."""
        return range(start >> self.bits, ((stop - 1) >> self.bits) + 1 if start < stop else 0)

    def _range_in_segment(self, number: int, start: int, stop: int) -> tuple[int, int]:
        """Clip a range of positions to a segment, and make it relative to the segment's start."""
        first = number << self.bits
        return max(start - first, 0), min(stop - first, 1 << self.bits)

    @property
    def memory_bytes(self) -> int:
        return self.size * (self.width + 8)

    def may_be_merged(self, other: IndexRun) -> bool:
        if min(self.size + other.size, 1 << self.bits) * self.width > _SEGMENT_BYTES_MAX:
            return False
        return len(self.lasts) == 1 or SPARE_MEMORY.has_room(_MERGE_COPIES * self.memory_bytes)

    def extended(self, other: IndexRun) -> IndexRun | None:
        """Return a run with the entries of ``other`` appended, which shares the full segments.

        Returns None unless all entries of ``other`` come after this run's, and have the same width.
        """
        full_segments = self.size >> self.bits
        segment_size = 1 << self.bits
        if not full_segments or other.first <= self.last or other.width != self.width:
            return None
        if isinstance(other, StoredRun) and not SPARE_MEMORY.has_room(2 * other.memory_bytes):
            return None  # there is no memory to load and copy ``other``
        # Keep the full segments. The partial last one and ``other`` are cut into new segments.
        partial_segment = self.between(full_segments * segment_size, self.size, None)
        appended = other.between(0, other.size, None)
        entries: ByteArray = np.concatenate((partial_segment[0], appended[0]))
        owners: IntArray = np.concatenate((partial_segment[1], appended[1]))
        added = [
            IndexRun(entries[start : start + segment_size], owners[start : start + segment_size])
            for start in range(0, len(entries), segment_size)
        ]
        lasts = [*self.lasts[:full_segments], *[run.last for run in added]]
        blocks = self.blocks[:full_segments]
        longer = StoredRun(self.size + other.size, self.width, self.bits, self.first, lasts, blocks)
        longer._segments[len(blocks) :] = [
            *map(self._segment, range(len(blocks), full_segments)),
            *added,
        ]
        return longer

    def entry(self, position: int) -> bytes:
        return self._segment(position >> self.bits).entry(position & ((1 << self.bits) - 1))

    def position(self, bound: bytes) -> int:
        if bound <= self.first:
            return 0
        if bound > self.last:
            return self.size
        number = bisect_left(self.lasts, bound)
        return (number << self.bits) + self._segment(number).position(bound)

    def position_of(self, entry: bytes) -> int | None:
        if not self.first <= entry <= self.last:
            return None
        number = bisect_left(self.lasts, entry)
        position = self._segment(number).position_of(entry)
        return None if position is None else (number << self.bits) + position

    def ids_with(self, key: bytes, live: Liveness | None) -> list[int]:
        lasts = self.lasts
        if len(lasts) == 1:
            return (self._segments[0] or self._segment(0)).ids_with(key, live)
        number = bisect_left(lasts, key)
        if number == len(lasts):
            return []
        # Unless the segment's last entry has the key, all matches lie in this one segment.
        if not lasts[number].startswith(key):
            segment = self._segments[number] or self._segment(number)
            return segment.ids_with(
                key, None if live is None else self._liveness_of_segment(number, live)
            )
        ids: list[int] = []
        for segment_number in range(number, min(bisect_left(lasts, key + END) + 1, len(lasts))):
            ids += self._segment(segment_number).ids_with(
                key, self._liveness_of_segment(segment_number, live)
            )
        return ids

    def walk(
        self, start: int, stop: int, live: Liveness | None, descending: bool
    ) -> Iterator[tuple[bytes, int]]:
        def in_segment(number: int) -> Iterator[tuple[bytes, int]]:
            low, high = self._range_in_segment(number, start, stop)
            return self._segment(number).walk(
                low, high, self._liveness_of_segment(number, live), descending
            )

        numbers = self._segments_between(start, stop)
        return chain.from_iterable(map(in_segment, reversed(numbers) if descending else numbers))

    def between(self, start: int, stop: int, live: Liveness | None) -> tuple[ByteArray, IntArray]:
        slices = [
            self._segment(number).between(
                *self._range_in_segment(number, start, stop),
                self._liveness_of_segment(number, live),
            )
            for number in self._segments_between(start, stop)
        ]
        if len(slices) < 2:
            return slices[0] if slices else (self._last_array[:0], _NO_IDS)
        entries, owners = zip(*slices, strict=True)
        return np.concatenate(entries), np.concatenate(owners)

    def positions_of(self, entries: ByteArray, live: Liveness | None) -> IntArray:
        numbers = places_of(self._last_array, entries)
        found = [_NO_IDS]
        for number in np.flatnonzero(np.bincount(numbers)[: len(self.lasts)]).tolist():
            asked = entries[numbers == number]
            marks = self._liveness_of_segment(number, live)
            found.append(self._segment(number).positions_of(asked, marks) + (number << self.bits))
        return np.concatenate(found)

    def segment_lasts(self) -> Sequence[bytes]:
        return self.lasts

    def segment(self, number: int, live: Liveness | None) -> tuple[IndexRun, Liveness | None]:
        return self._segment(number), self._liveness_of_segment(number, live)


def write_entries(entries: SortedEntries, sink: Sink) -> Steps[bytes]:
    """Write the entries of one index, and return the name of their directory."""
    if (names := entries.stored) and all(map(sink.keep, names)):
        return names[-1]
    live_runs = entries.live_runs
    writer = DirectoryWriter()
    writer.numbers(entries.changes, len(live_runs), len(entries.recent))
    for run, live in live_runs:
        stored = yield from _write_run(run, sink)
        writer.numbers(stored.size, stored.width, stored.bits)
        writer.leaves += [block.name for block in stored.blocks]
        for entry in (stored.first, *stored.lasts):
            writer.data(entry)
        writer.data(packed_marks(None if live is None else live.between(0, run.size)))
    for entry in entries.recent:
        writer.data(entry)
    names = entries.stored = (*writer.leaves, writer.put(sink))
    return names[-1]


def _write_run(run: IndexRun, sink: Sink) -> Steps[StoredRun]:
    """Write the segments of a run that ``sink`` lacks, and return the run's stored form."""
    if isinstance(run, StoredRun):
        return (yield from run.write(sink))
    stored: StoredRun | None = run.stored
    if stored is not None:
        for block in stored.blocks:
            if not block.keep(sink):
                stored = None
                break
            yield
    if stored is not None:
        return stored
    # Each doubling of the entries' width halves the number of entries in a segment.
    bits = max(_SEGMENT_BITS + _NARROW_BITS - run.width_class, _SEGMENT_BITS_MIN)
    blocks = []
    lasts = []
    for start in range(0, run.size, 1 << bits):
        entries, owners = run.between(start, start + (1 << bits), None)
        blocks.append(_write_segment(entries, owners, sink))
        lasts.append(entries.item(-1))
        yield
    stored = run.stored = StoredRun(run.size, run.width, bits, run.first, lasts, blocks)
    return stored


def _write_segment(entries: ByteArray, owners: IntArray, sink: Sink) -> Block:
    """Write a block with the ids of ``entries``, in 8 bytes each, followed by the entries."""
    data = b"".join([owners.astype(np.int64).data, entries.tobytes()])
    return Block(put(sink, data, is_run=True))


def open_entries(directory: DirectoryReader) -> SortedEntries:
    """Open the stored entries of a range index from their directory block."""
    changes, run_count, recent_count = directory.numbers(3)
    live_runs = tuple([_open_live_run(directory) for _ in range(run_count)])
    recent = [directory.data() for _ in range(recent_count)]
    size = len(recent) + sum([run.size if live is None else live.count for run, live in live_runs])
    return SortedEntries(live_runs, recent, size, changes)


def _open_live_run(directory: DirectoryReader) -> LiveRun:
    """Read one run, and the marks of its removed entries, as ``write_entries`` has listed them."""
    size, width, bits = directory.numbers(3)
    if not size or not ID_BYTES < width < 2**31 or not _SEGMENT_BITS_MIN <= bits < 32:
        raise directory.malformed()
    names = tuple([directory.next_name() for _ in range(0, size, 1 << bits)])
    first = directory.data()
    lasts = tuple([directory.data() for _ in names])
    run_fields = (size, width, bits, first, lasts, names)
    run = directory.shared.get_or_make(
        ("entries", run_fields), partial(_open_run, directory, *run_fields)
    )
    live = open_marks(directory, size)
    return run, None if live is None else Liveness.of(live)


def packed_marks(live: BoolArray | None) -> bytes:
    """Encode the mask of live entries for a directory. None means that all are live."""
    if live is None:
        return b""
    return zstandard.ZstdCompressor(level=1).compress(np.packbits(live).tobytes())


def open_marks(directory: DirectoryReader, size: int) -> BoolArray | None:
    """Decode the ``size`` liveness flags that ``packed_marks`` has encoded."""
    packed = directory.data()
    if not packed:
        return None
    try:
        if zstandard.frame_content_size(packed) != (size + 7) // 8:
            raise directory.malformed()
        marks = np.frombuffer(zstandard.ZstdDecompressor().decompress(packed), np.uint8)
    except zstandard.ZstdError as error:
        raise directory.malformed() from error
    return np.unpackbits(marks, count=size).view(np.bool_)


def _open_run(
    directory: DirectoryReader,
    size: int,
    width: int,
    bits: int,
    first: bytes,
    lasts: tuple[bytes, ...],
    names: tuple[bytes, ...],
) -> StoredRun:
    return StoredRun(size, width, bits, first, list(lasts), list(map(directory.block, names)))


def adopt_entries(entries: SortedEntries, source: BlockSource) -> None:
    """Replace written runs by their stored form, in all roots that share ``entries``."""
    live_runs = []
    for run, live in entries.live_runs:
        stored = run if isinstance(run, StoredRun) else run.stored
        live_runs.append((stored if stored is not None and stored.locate(source) else run, live))
    entries.live_runs = tuple(live_runs)


def purged_entries(entries: SortedEntries, store: Store) -> Steps[SortedEntries]:
    """Rewrite the entries of an opened index, so that no block holds a removed entry."""
    live_runs: list[LiveRun] = []
    for run, live in entries.live_runs:
        assert isinstance(run, StoredRun)
        if live is None or live.count:
            live_runs.append(
                (run if live is None else (yield from _purged_run(run, live, store)), None)
            )
    return SortedEntries(tuple(live_runs), entries.recent, entries.size, entries.changes)


def _purged_run(run: StoredRun, live: Liveness, store: Store) -> Steps[StoredRun]:
    """Rewrite a run without its removed entries.

    Segments have a fixed size, so all segments from the first removed entry on are written again.
    """
    segment_size = 1 << run.bits
    width = run.width
    # The number of segments before the first removed entry. They are kept as they are.
    kept_segments = int(live.between(0, run.size).argmin()) // segment_size
    first = run.first if kept_segments else run.entry(next(live.spans(0, run.size)).start)
    blocks = run.blocks[:kept_segments]
    lasts = run.lasts[:kept_segments]
    owners = list[memoryview]()
    entries = list[memoryview]()
    count = kept_segments * segment_size
    # Copy the live entries as bytes, and write a block whenever a new segment is full.
    for span in live.spans(count, run.size):  # no span crosses the end of a segment
        number, start = divmod(span.start, segment_size)
        data = run.blocks[number].read()
        end = start + len(span)
        keys = data[8 * min(run.size - number * segment_size, segment_size) :]
        while start < end:
            stop = min(end, start + segment_size - count % segment_size)
            owners.append(data[8 * start : 8 * stop])
            entries.append(keys[width * start : width * stop])
            count = count + stop - start
            start = stop
            if not count % segment_size or count == live.count:
                blocks.append(put_readable(store, b"".join(owners + entries)))
                lasts.append(entries[-1][-width:].tobytes().rstrip(b"\0"))
                owners = []
                entries = []
                yield
    return StoredRun(live.count, width, run.bits, first, lasts, blocks)
