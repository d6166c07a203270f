"""Stores text, point, full-text and vector indexes as blocks, and opens them again.

One directory names the indexes of a root, and lists a directory for each index. An index's
directory records which documents are live, and lists a directory for each segment. The pages of a
segment are its blocks.

Release 0.6.0 stored hashes of the vectors as the leaves of a vector index's directory. That release
and this one each treat the other's vector index as not stored, and rebuild it.

All of this is derived data. An index whose directories cannot be read counts as not stored.

A *segment* is an immutable part of an index (``index/segments.py``), and its *documents* are the
entities in it. A document is *live* until its entity is changed or deleted. A page is *held* while
its bytes are in memory. An index is being *filled* while a thread builds it.

``stored/roots.py`` calls ``write_searches`` for a checkpoint, ``adopt_searches`` after it, and
``StoredSearches.open`` for each index when it loads one. A *fence* is the term by which a lookup
chooses a page of a dictionary. A *trace* is any data of a deleted entity that a segment still has.
"""

from collections.abc import Iterator, Set
from contextlib import suppress
from functools import partial

import numpy as np

from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Sink,
    Steps,
    Store,
    put,
)
from rayft.graph.storage.index.search_entries import (
    LiveSegment,
    SearchEntries,
    SearchIndex,
    Tree,
)
from rayft.graph.storage.index.segments import (
    DamagedSegmentError,
    Segment,
    SegmentPage,
    TermDictionary,
)
from rayft.graph.storage.index.text_keys import encoded
from rayft.graph.storage.index.vector_segments import VectorSegment
from rayft.graph.storage.schema import VECTOR, IndexInfo
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.index_runs import open_marks, packed_marks
from rayft.graph.storage.writes.index_maintenance import FILL_ROWS_MAX, new_index

# An index that is being filled requests a checkpoint when segments in memory exceed this size.
_HELD_BYTES_MAX = 32 * 2**20


def _all_segments(root: Root) -> Iterator[Segment]:
    """Yield the segments of all search indexes of a root."""
    return (
        live_segment.segment
        for entries in root.searches.values()
        for live_segment in entries.recent_segments()
    )


def has_unstored_searches(root: Root) -> bool:
    """Whether a large search index has been built, fully or largely, but not yet stored."""
    indexes = [root.schema.indexes[name] for name in root.searches]
    unstored_indexes = [
        index for index in indexes if not index.is_stored and index.size > FILL_ROWS_MAX
    ]
    bytes_in_memory = (segment.size_bytes for segment in _all_segments(root) if segment.head.held)
    bytes_max = 0 if any(index.lacks_memory for index in unstored_indexes) else _HELD_BYTES_MAX
    return bool(unstored_indexes) and (
        any(index.filled.is_set() for index in unstored_indexes) or sum(bytes_in_memory) > bytes_max
    )


# writing


def write_searches(root: Root, sink: Sink) -> Steps[bytes | None]:
    """Write the indexes, and return the name of their directory; None if there are none."""
    writer = DirectoryWriter()
    for name, entries in root.searches.items():
        index = root.schema.indexes[name]
        written = None
        assert isinstance(index, SearchIndex)
        # Retry after a damaged segment, which the refresh then replaces.
        while written is None:
            tree = entries.refreshed(root, index)
            with suppress(DamagedSegmentError):
                written = yield from _write_index(tree, index, sink)
        index.is_stored = tree.filling is None or index.failure is not None
        writer.data(encoded(name))
        writer.directories.append(written)
    return writer.put(sink) if writer.directories else None


def _write_index(tree: Tree, index: SearchIndex, sink: Sink) -> Steps[bytes]:
    """Write an index's segments.

    An index that is still being filled is written only to free memory, and is never opened.
    """
    writer = DirectoryWriter()
    # No index has the empty version, so an incomplete one counts as not stored when opened.
    writer.data(b"" if tree.filling else index.terms_version)
    for segment, live, _, sums in tree.all_segments():
        if not (tree.filling and segment.is_damaged):
            writer.directories.append((yield from _write_segment(segment, sink)))
            writer.data(packed_marks(live))
            writer.numbers(*sums)
    return writer.put(sink)


def _write_segment(segment: Segment, sink: Sink) -> Steps[bytes]:
    """Write the pages of a segment that ``sink`` lacks, and return its directory's name."""
    writer = DirectoryWriter()
    for page in segment.pages():
        held = page.held
        block = page.block
        try:
            is_kept = block is not None and block.keep(sink)
        except CorruptionError as error:
            raise segment.damaged(error) from error
        if block is None or not is_kept:
            assert held is not None, "a page keeps its bytes until its block has a place"
            name = put(sink, held.data)
            block = page.block = page.block or Block(name)
            yield
        writer.leaves.append(block.name)
    writer.numbers(segment.size, segment.first, segment.last, segment.size_bytes)
    if isinstance(segment, VectorSegment):
        writer.numbers(segment.dimensions, segment.is_coded)
    for term_count, fences, _ in segment.dictionaries:
        writer.numbers(term_count, len(fences))
        for fence in fences:
            writer.data(fence)
    yield
    return writer.put(sink)


# opening


class StoredSearches:
    """Opens a root's stored search indexes, from the next directory that ``top`` lists."""

    def __init__(self, top: DirectoryReader, *, are_listed: bool) -> None:
        self._top = top
        self._names: dict[bytes, bytes] = {}
        if are_listed:
            with suppress(CorruptionError):
                listed = top.next_directory()
                self._names = {listed.data(): name for name in listed.directories}

    def open(self, root: Root, info: IndexInfo) -> SearchIndex | None:
        """Load a search index's entries into ``root``. Returns the index, or None if it cannot."""
        name = self._names.get(encoded(info.name))
        if name is None or not isinstance(index := new_index(info), SearchIndex):
            return None
        try:
            directory = self._top.directory(name)
            if directory.data() != index.terms_version:
                return None
            field_count = 0 if info.kind == VECTOR else len(info.properties)
            live_segments = [
                _open_live_segment(directory, segment_name, field_count)
                for segment_name in directory.directories
            ]
        except CorruptionError:
            return None
        root.searches = {**root.searches, info.name: SearchEntries(Tree(tuple(live_segments)))}
        index.is_stored = True
        return index


def _open_live_segment(
    index_directory: DirectoryReader, name: bytes, field_count: int
) -> LiveSegment:
    """Open one segment, with the marks of its live documents and their statistics."""
    segment = index_directory.shared.get_or_make(
        ("segment", name), partial(_open_segment, index_directory, name, field_count)
    )
    live = open_marks(index_directory, segment.size)
    size = segment.size if live is None else int(np.count_nonzero(live))
    return LiveSegment(segment, live, size, index_directory.numbers(2 * field_count))


def _open_segment(index_directory: DirectoryReader, name: bytes, field_count: int) -> Segment:
    """Open a stored segment. ``field_count`` is its number of term dictionaries: 0 for vectors."""
    directory = index_directory.directory(name)
    size, first, last, size_bytes = directory.numbers(4)
    if not size:
        raise directory.malformed()
    head = _next_page(directory)
    dictionaries = []
    if not field_count:
        dimensions, is_coded = directory.numbers(2)
        return VectorSegment(
            size,
            first,
            last,
            size_bytes,
            head,
            [],
            dimensions=dimensions,
            is_coded=bool(is_coded),
            body=_next_page(directory),
            centroid_page=_centroid_page(directory),
        )
    for _ in range(field_count):
        term_count, page_count = directory.numbers(2)
        fences = [directory.data() for _ in range(page_count)]
        dictionaries.append(
            TermDictionary(term_count, fences, [_next_page(directory) for _ in fences])
        )
    return Segment(size, first, last, size_bytes, head, dictionaries)


def _centroid_page(directory: DirectoryReader) -> SegmentPage | None:
    """Open the page with a vector segment's centroids, if it has any. Segments share that page."""
    if not directory.leaves:
        return None
    return directory.shared.get_or_make(
        ("centroids", directory.leaves[0]), partial(_next_page, directory)
    )


def _next_page(directory: DirectoryReader) -> SegmentPage:
    """Open the next page that ``directory`` lists, without reading it."""
    # Do not share the ``Block`` object: it caches its parsed view, and equal bytes may be parsed
    # differently elsewhere.
    block = Block(directory.next_name())
    if not block.locate(directory.source):
        raise directory.malformed()
    return SegmentPage(None, block)


# maintenance


def adopt_searches(root: Root, source: BlockSource) -> None:
    """Switch written segments to reading from their blocks, in all roots that share them."""
    for segment in _all_segments(root):
        _adopt_segment(segment, source)


def _adopt_segment(segment: Segment, source: BlockSource) -> None:
    """Free the bytes of each page whose block ``source`` has."""
    for page in segment.pages():
        if page.block is not None and page.block.locate(source):
            page.held = None


def purge_searches(root: Root, store: Store) -> Steps[None]:
    """Rewrite the segments of a newly opened root that have traces of dead documents."""
    for name in root.searches:
        index = root.schema.indexes[name]
        assert isinstance(index, SearchIndex)
        has_traces = index.trace_test(root)
        # Rewrite one segment in each round, until none has traces.
        while True:
            live_segments = root.searches[name].refreshed(root, index).live_segments
            with suppress(DamagedSegmentError):  # the next refresh replaces the segment
                positions = (at for at, each in enumerate(live_segments) if has_traces(each))
                stale = next(positions, None)
                if stale is None:
                    break
                others = [
                    live_segment for live_segment in live_segments if not has_traces(live_segment)
                ]
                clean = index.rewritten(root, [live_segments[stale]], others)
                for live_segment in clean:
                    yield from _write_segment(live_segment.segment, store)
                    _adopt_segment(live_segment.segment, store)
                tree = Tree((*live_segments[:stale], *clean, *live_segments[stale + 1 :]))
                root.searches = {**root.searches, name: SearchEntries(tree)}


def mark_damaged_segments(root: Root, names: Set[bytes]) -> None:
    """Mark the segments that use any of the blocks ``names``, so that a refresh rebuilds them."""
    for segment in _all_segments(root):
        if any(page.block and page.block.name in names for page in segment.pages()):
            segment.is_damaged = True
