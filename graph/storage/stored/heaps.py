"""Stores a column's heap as blocks: pages of values, and sorted runs of string hashes.

``cells/stored_values.py`` and ``cells/hashes.py`` define those two forms.

A heap only grows, so a checkpoint adds pages for the new values and leaves the others alone. Only a
small last page is written again. New hashes become a run, which is merged with the runs that are
not much larger.

A *heap* has a column's strings and objects, numbered from 1 on. ``last_written`` is what the last
checkpoint has written of it. ``sink.keep`` says whether the destination still has a block. To
*adopt* blocks is to read from them instead of from memory, and to *purge* them is to remove the
values that no cell refers to.

``stored/cells.py`` calls the public functions. A heap with 10,000 short strings is stored as::

    directory -> three pages, with the values from number 1, 4,097 and 8,193 on
              -> one run, whose block has ``crc32(text) << 32 | number`` of each string, sorted
"""

from collections.abc import Iterator
from functools import partial
from itertools import chain

import numpy as np

from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Sink,
    Steps,
    Store,
    put,
    put_readable,
)
from rayft.graph.storage.base.merge_ratios import is_merged
from rayft.graph.storage.cells.hashes import (
    BLOCK_ENTRIES,
    NO_ENTRIES,
    Entries,
    HashRun,
    entries_of,
    page_entries,
)
from rayft.graph.storage.cells.heap import Heap, HeapBlocks, is_small, value_bytes
from rayft.graph.storage.cells.held_pages import PageValues, values_between
from rayft.graph.storage.cells.portions import peeked
from rayft.graph.storage.cells.stored_values import (
    PAGE_BYTES,
    PAGE_VALUES_MAX,
    ValuePage,
    encode_page,
)
from rayft.graph.values.vector import BoolArray

# The maximum count and bytes of the values at the end of a heap that no run of hashes covers. The
# first lookup decodes them.
_UNHASHED_MAX = 4_096  # tuning only; tests vary it from 1 to 16
_UNHASHED_BYTES_MAX = 2 * 1024 * 1024
_HASHED_PER_STEP = 16_384  # tuning only; tests vary it from 1 to 16


def write_heap(heap: Heap, sink: Sink) -> Steps[bytes]:
    """Write a heap's current values to ``sink``, and return the name of its directory block.

    Other threads may add to the heap meanwhile.
    """
    last_written = heap.written
    count = heap.filled()
    size_bytes = heap.size_bytes
    pages = yield from _write_pages(heap, last_written.pages, count, sink)
    runs = yield from _write_hash_runs(heap, last_written.runs, pages, count, sink)
    if (pages, runs) != last_written:
        heap.written = HeapBlocks(pages, runs)
    writer = DirectoryWriter()
    writer.numbers(size_bytes, heap.packs, heap.retired, len(pages), len(runs))
    for page in pages:
        writer.numbers(page.count, page.size)
        writer.leaves.append(page.block.name)
    for run in runs:
        writer.numbers(run.stop - run.start, len(run.blocks), *run.lasts)
        writer.leaves += [block.name for block in run.blocks]
    return writer.put(sink)


def _write_pages(
    heap: Heap, last_written: tuple[ValuePage, ...], count: int, sink: Sink
) -> Steps[tuple[ValuePage, ...]]:
    """Keep the pages ``last_written``, add pages up to the number ``count``, and return all."""
    # A small last page is written again together with the new values, so that small pages do not
    # pile up.
    if last_written and HeapBlocks(last_written).count < count and is_small(last_written[-1]):
        last_written = last_written[:-1]
    pages: list[ValuePage] = []
    for page in last_written:
        if not page.block.keep(sink):
            break
        pages.append(page)
        yield
    first = HeapBlocks(tuple(pages)).count
    batch_size = PAGE_VALUES_MAX
    while first < count:
        data, value_count = _encode_page_from(heap, first, min(first + batch_size, count))
        pages.append(ValuePage(Block(put(sink, data)), first, value_count, len(data)))
        first = first + value_count
        batch_size = min(2 * value_count, PAGE_VALUES_MAX)
        yield
    return tuple(pages)


def _encode_page_from(heap: Heap, start: int, stop: int) -> tuple[bytes, int]:
    """Like ``encode_page``, for the values in ``range(start, stop)``. None of them is decoded."""
    pages, first, objects = heap.parts()
    newest = objects[max(start - first, 0) : max(stop - first, 0)].tolist()
    if start >= first:
        return encode_page(newest)
    parts = []
    size = 0
    for part in chain(values_between(pages, start, stop), PageValues.of_objects(newest)):
        parts.append(part)
        if (size := size + len(part.strings.data)) > PAGE_BYTES:
            break
    return PageValues.joined(parts).page()


def _hash_entries(heap: Heap, start: int, stop: int) -> Iterator[Entries]:
    """Yield the entries of the strings in ``range(start, stop)``, in steps of bounded work."""
    # Use the cheapest source for each range: held runs, then pages, and then objects.
    for run in heap.held_runs:
        if run.start <= start < min(run.stop, stop):
            for entries in run.entries():
                numbers = entries.astype(np.uint32)
                yield entries[(numbers >= start) & (numbers < stop)]
            start = run.stop
    for part in values_between(heap.pages, start, stop):
        yield page_entries(part, start)
        start += len(part)
    for first in range(start, stop, _HASHED_PER_STEP):
        for values in peeked(heap, np.arange(first, min(first + _HASHED_PER_STEP, stop))):
            yield entries_of(values, start)
            start += len(values)


def _needs_hash_run(pages: tuple[ValuePage, ...], start: int, count: int) -> bool:
    """Whether the values from ``start`` on are too many or too large to stay unhashed."""
    size_bytes = sum([page.size for page in pages if page.first + page.count > start])
    return count - start > _UNHASHED_MAX or size_bytes > _UNHASHED_BYTES_MAX


def _write_hash_runs(
    heap: Heap,
    last_written: tuple[HashRun, ...],
    pages: tuple[ValuePage, ...],
    count: int,
    sink: Sink,
) -> Steps[tuple[HashRun, ...]]:
    """Keep the runs ``last_written``, add one for the new strings if due, and return all."""
    runs = list(last_written)
    runs_to_merge = list[HashRun]()
    # Choose the newest runs that are small enough to be merged into the new one.
    if _needs_hash_run(pages, HeapBlocks(runs=last_written).hashed, count):
        while runs and is_merged(runs[-1].stop - runs[-1].start, count - runs[-1].stop):
            runs_to_merge.insert(0, runs.pop())
    # If the sink has lost a run, everything from that run on is hashed again.
    for place, run in enumerate(runs):
        if not all(block.keep(sink) for block in run.blocks):
            runs = runs[:place]
            runs_to_merge = []
            break
        yield
    start = first_to_hash = HeapBlocks(runs=tuple(runs)).hashed
    if not _needs_hash_run(pages, start, count):
        return tuple(runs)
    # Reuse the entries of the merged runs while their blocks are readable, and hash the rest.
    parts = [NO_ENTRIES]
    for run in runs_to_merge:
        if any(block.extent is None for block in run.blocks):
            break
        parts += run.entries()
        first_to_hash = run.stop
    for entries in _hash_entries(heap, first_to_hash, count):
        parts.append(entries)
        yield
    entries = np.concatenate(parts)
    entries.sort()
    blocks = []
    last_hashes = []
    for first in range(0, len(entries), BLOCK_ENTRIES):
        block_entries = entries[first : first + BLOCK_ENTRIES]
        blocks.append(Block(put(sink, block_entries.tobytes(), is_run=True)))
        # The upper 32 bits of an entry are the hash. A lookup finds its block by these last hashes.
        last_hashes.append(block_entries.item(-1) >> 32)
        yield
    return (*runs, HashRun(start, count, blocks, last_hashes))


def open_heap(directory: DirectoryReader) -> Heap:
    """Open a stored heap from its directory block. Values are decoded on demand."""
    heap = Heap()
    # ``write_heap`` has written these five numbers, and then the numbers of each page and each run.
    heap.size_bytes, packs, retired, page_count, run_count = directory.numbers(5)
    heap.packs, heap.retired = bool(packs), bool(retired)
    pages = []
    runs = []
    next_number = 1
    first_unhashed = 1
    for _ in range(page_count):
        value_count, size = directory.numbers(2)
        page_fields = (directory.next_name(), next_number, value_count, size)
        pages.append(
            directory.shared.get_or_make(
                ("page", page_fields), partial(_open_page, directory, *page_fields)
            )
        )
        next_number += value_count
    for _ in range(run_count):
        value_count, block_count = directory.numbers(2)
        lasts = directory.numbers(block_count)
        run_fields = (
            first_unhashed,
            first_unhashed + value_count,
            tuple([directory.next_name() for _ in lasts]),
            lasts,
        )
        runs.append(
            directory.shared.get_or_make(
                ("hashes", run_fields), partial(_open_hash_run, directory, *run_fields)
            )
        )
        first_unhashed += value_count
    if not pages or not 0 <= next_number - first_unhashed <= _UNHASHED_MAX:
        raise directory.malformed()
    heap.written = HeapBlocks(tuple(pages), tuple(runs))
    heap.adopt(heap.written)
    return heap


def _open_page(
    directory: DirectoryReader, name: bytes, first: int, count: int, size: int
) -> ValuePage:
    if not 0 < count <= PAGE_VALUES_MAX:
        raise directory.malformed()
    return ValuePage(directory.block(name), first, count, size)


def _open_hash_run(
    directory: DirectoryReader,
    start: int,
    stop: int,
    names: tuple[bytes, ...],
    lasts: tuple[int, ...],
) -> HashRun:
    if list(lasts) != sorted(lasts) or max(lasts, default=0) >> 32:
        raise directory.malformed()
    return HashRun(start, stop, list(map(directory.block, names)), list(lasts))


def adopt_heap(heap: Heap, source: BlockSource) -> None:
    """Switch a heap to reading its already written values from their blocks."""
    blocks = heap.written
    located = [page.block.locate(source) for page in blocks.pages]
    located += [block.locate(source) for run in blocks.runs for block in run.blocks]
    for page in blocks.pages:
        page.leave_old_place()
    for run in blocks.runs:
        run.leave_old_places()
    if blocks.pages and all(located) and blocks is not heap.adopted:
        heap.adopt(blocks)


def purged_heap(heap: Heap, is_used: BoolArray, store: Store) -> Steps[Heap]:
    """Return a copy of an opened heap with its unused values nulled. No value is renumbered."""
    if is_used[1:].all():
        return heap
    clean = Heap()
    pages = list(heap.written.pages)
    runs = []
    clean.size_bytes, clean.packs, clean.retired = heap.size_bytes, heap.packs, heap.retired
    for place, page in enumerate(pages):
        is_garbage = ~is_used[page.first : page.first + page.count]
        if is_garbage.any() and (is_garbage := is_garbage & ~page.nulls()).any():
            erased_values = page.values((np.flatnonzero(is_garbage) + page.first).tolist())
            freed = sum(map(value_bytes, erased_values)) - len(erased_values) * value_bytes(None)
            clean.size_bytes = max(clean.size_bytes - freed, 0)
            data = page.with_nulls(is_garbage)
            pages[place] = ValuePage(put_readable(store, data), page.first, page.count, len(data))
        yield
    for run in heap.written.runs:  # purge hashes too, since they can reveal short strings
        blocks = []
        last_hashes = []
        for place, block in enumerate(run.blocks):
            entries = np.frombuffer(run.view(place), np.uint64)
            # The lower 32 bits of an entry are the string's heap number.
            if len(kept := entries[is_used.take(entries.astype(np.uint32), mode="clip")]):
                is_same = len(kept) == len(entries)
                blocks.append(block if is_same else put_readable(store, kept.tobytes()))
                last_hashes.append(kept.item(-1) >> 32)
            yield
        runs.append(HashRun(run.start, run.stop, blocks, last_hashes))
    clean.written = HeapBlocks(tuple(pages), tuple(runs))
    clean.adopt(clean.written)
    return clean
