"""Writes a root as blocks, opens a root from blocks, and lets a root in memory adopt its blocks.

The *top* is the directory from which all blocks of a root are reached. It has the version, the
names and the schema, and then each piece that is not empty, with its counts and directories.

The parts of a root are immutable once the root has been forked. So each chunk, run and page
remembers the block that it was written to, and the next ``write_root`` of any root that shares it
only asks the sink to keep that block. ``adopt`` replaces such parts by views of their blocks.

A large graph is written in *narrow* forms if the writer allows that: the relationship table with
32-bit ids (``chunks.py``), and adjacency runs of one type without keys (``groups.py``). Forks share
those blocks, so the version of every root that lists one says so, whoever writes it.

A *root* is one version of the graph, and a *block* is an immutable byte string that is named by its
hash (``base/blocks.py``). A *sink* stores blocks, and a *source* finds them. The top has no field
names, so ``_open_contents`` must read everything in the order in which ``write_root`` writes it.

The top lists, in this order::

    version and flags; search indexes, if any; next ids, schema and names; packs, if any;
    nodes, relationships, labels and properties; the adjacency of each direction; range indexes;
    the change log; the records of sources, the triggers and the projections, if any

A checkpoint calls ``write_root`` and then ``adopt``. A server's start calls ``open_root``.
"""

import struct
from collections.abc import Callable, Mapping
from itertools import chain
from types import MappingProxyType

from msgspec.structs import replace

from rayft.graph.errors import CorruptionError, LimitError
from rayft.graph.storage.base.blocks import (
    Block,
    BlockSource,
    DirectoryReader,
    DirectoryWriter,
    Shared,
    Sink,
    Steps,
    put,
)
from rayft.graph.storage.cdc.change_log import ChangeLog, ChangeSegment, log_parts, with_part
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.ranges import RangeIndex
from rayft.graph.storage.projections.catalog import catalog_parts, with_catalog_part
from rayft.graph.storage.schema import ORDERED, ConstraintInfo, IndexInfo, Schema
from rayft.graph.storage.sources import SourceCatalog
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.cells import adopt_cells, arrays_of, open_cells, write_cells
from rayft.graph.storage.stored.description import open_description, write_description
from rayft.graph.storage.stored.groups import adopt_groups, open_groups, reserve_runs, write_groups
from rayft.graph.storage.stored.index_runs import adopt_entries, open_entries, write_entries
from rayft.graph.storage.stored.packs import adopt_packs, open_packs, write_packs
from rayft.graph.storage.stored.searches import StoredSearches, adopt_searches, write_searches
from rayft.graph.storage.writes.index_maintenance import build_index

# Supplies an existing index to a root that is being opened, to save building it; or returns None.
Lender = Callable[[Root, IndexInfo], Index | None]
# A root with its cells and adjacency, and the indexes and constraints that it is to get.
OpenedGraph = tuple[Root, list[IndexInfo], list[ConstraintInfo]]
GraphOpener = Callable[[DirectoryReader], OpenedGraph]

VERSION = 3
# Version 3 plus a leading directory for search and vector indexes. Only roots with those use it.
SEARCH_VERSION = 4
# This bit is added to the version of a root that has packs (``packs.py``).
WITH_PACKS = 256
# This bit is added to the version of a root that may have narrow blocks.
WITH_NARROW = 512
# This bit is added to the version of a root that has records of sources.
WITH_SOURCES = 1024
_FLAGS = WITH_PACKS | WITH_NARROW | WITH_SOURCES
# A graph with fewer relationships would gain little from narrow blocks.
_NARROW_RELATIONSHIPS_MIN = 1 << 18  # tuning only; tests vary it from 0 to 4
# Change log segments are grouped into directories, each covering this many transaction numbers.
_TRANSACTIONS_PER_DIRECTORY = 16_384


# writing


def write_root(
    root: Root,
    sink: Sink,
    *,
    with_searches: bool = False,
    may_narrow: bool = False,
    defers_merges: Callable[[], bool] = lambda: False,
) -> Steps[bytes]:
    """Write the blocks of ``root`` that ``sink`` lacks, and return the top block's name.

    ``sink.keep`` is called for every block that the root uses. ``root`` must not change until the
    generator ends, but its forks may. The generator may be abandoned after any step.

    Search and vector indexes are stored only ``with_searches``. Otherwise they are built again when
    the root is opened. While ``defers_merges()``, fewer adjacency runs are merged (``groups.py``).
    New blocks get narrow forms only if ``may_narrow``.

    Raises:
        CorruptionError: a stored block that had to be read is damaged.
    """
    root = root.fork()  # after a fork, no part of the root can change in place
    # Stop readers from building flat copies, which would replace the chunks being written.
    for array in arrays_of(root):
        array.is_stored |= bool(array.chunks)
    if defers_merges():
        for adjacency in root.topology.sides():
            reserve_runs(adjacency)
    top = DirectoryWriter()
    version = VERSION
    if with_searches and (searches := (yield from write_searches(root, sink))):
        top.directories.append(searches)
        version = SEARCH_VERSION
    if root.has_packs:
        version |= WITH_PACKS
    if root.sources:
        version |= WITH_SOURCES
    top.numbers(version)
    write_description(root, sink, top)
    if root.has_packs:
        yield from write_packs(root, sink, top)
    narrows = may_narrow and root.table.count >= _NARROW_RELATIONSHIPS_MIN
    yield from write_cells(root, sink, top, narrows=narrows)
    for adjacency in root.topology.sides():
        yield from write_groups(adjacency, sink, top, defers_merges, narrows=narrows)
    # Only now is it known whether any listed block is narrow.
    if top.has_narrow:
        top.replace_first_number(version | WITH_NARROW)
    for index in root.schema.ordered:
        assert isinstance(index, RangeIndex)
        entries = root.exact_entries(index.info.name)
        top.numbers(index.distinct_keys(entries))
        top.directories.append((yield from write_entries(entries, sink)))
    yield from _write_changes(root.changes, sink, top)
    if root.sources:
        top.leaves.append(put(sink, root.sources.encode()))
    # The leaves at the end are the triggers, whose number is written if there are any, and then the
    # projections.
    if root.triggers.by_name:
        top.numbers(len(root.triggers.by_name))
    for part in chain(root.triggers.parts(), catalog_parts(root.projections)):
        top.leaves.append(put(sink, part))
        yield
    return top.put(sink)


def _write_changes(log: ChangeLog, sink: Sink, top: DirectoryWriter) -> Steps[None]:
    """Write the change log: its segments as blocks, and all the rest into ``top`` itself."""
    directories: dict[int, DirectoryWriter] = {}
    for segment in log.segments:
        block = segment.block
        if block is None or not block.keep(sink):
            block = segment.block = Block(put(sink, segment.packed))
        directory = directories.setdefault(
            segment.first // _TRANSACTIONS_PER_DIRECTORY, DirectoryWriter()
        )
        directory.numbers(segment.first, segment.count, segment.size)
        directory.leaves.append(block.name)
        yield
    parts = [] if log == ChangeLog() else list(log_parts(replace(log, segments=())))
    top.numbers(len(parts), len(directories))
    for part in parts:
        top.data(part)
    top.directories += [directory.put(sink) for directory in directories.values()]


# opening


def open_root(
    top: bytes,
    source: BlockSource,
    shared: Shared | None = None,
    lend: Lender | None = None,
    other_versions: Mapping[int, GraphOpener] = MappingProxyType({}),
) -> Root:
    """Open the root whose top block is named ``top``. Other blocks are read when they are needed.

    Indexes that are not stored are built again, by threads if they are large.

    Args:
        shared: roots that are opened with the same one share their equal parts in memory.
        lend: may supply an existing index in place of each one that would have to be built.
        other_versions: the readers of versions that differ only in their cells and adjacency.

    Raises:
        CorruptionError: a block is missing, or a directory is damaged or of another version.
    """
    directory = DirectoryReader(source, top, shared)
    version = directory.number()
    if version & ~_FLAGS not in (VERSION, SEARCH_VERSION) and version not in other_versions:
        raise CorruptionError(
            f"the graph is stored in version {version}, but this server reads versions up to "
            f"{SEARCH_VERSION}; use the release that wrote it"
        )
    try:
        return _open_contents(directory, version, lend, other_versions.get(version))
    except (struct.error, ValueError, LookupError, OverflowError, TypeError, LimitError) as error:
        raise directory.malformed() from error


def version_of(top: bytes, source: BlockSource) -> int:
    """The version in which a root is stored. Raises ``CorruptionError``."""
    return DirectoryReader(source, top).number()


def searches_of(top: DirectoryReader) -> bytes | None:
    """Return the block name of the directory of a root's search and vector indexes, if any.

    The root can be opened without that directory.
    """
    return (
        top.directories[0] if top.directories and top.number() & ~_FLAGS == SEARCH_VERSION else None
    )


def _open_contents(
    top: DirectoryReader, version: int, lend: Lender | None, open_old_graph: GraphOpener | None
) -> Root:
    """Read the rest of ``top`` after its version.

    ``open_old_graph`` reads the graph of an old version.
    """
    stored_searches = StoredSearches(top, are_listed=version & ~_FLAGS == SEARCH_VERSION)
    top.has_narrow = bool(version & WITH_NARROW)
    root, indexes, constraints = (
        _open_graph(top, version) if open_old_graph is None else open_old_graph(top)
    )
    indexes_by_name = {
        info.name: _open_or_build_index(root, info, stored_searches, lend) for info in indexes
    }
    root.schema = Schema(indexes_by_name, {rule.name: rule for rule in constraints})
    for index in root.schema.ordered:
        assert isinstance(index, RangeIndex)
        distinct_key_count = top.number()
        entries = root.ranges[index.info.name] = open_entries(top.next_directory())
        index.set_distinct_keys(entries, distinct_key_count)
    root.changes = _open_changes(top)
    if version & WITH_SOURCES:
        root.sources = SourceCatalog.decode(top.next_block().read().tobytes())
    for _ in range(top.number() if top.has_more else 0):
        root.triggers = root.triggers.with_part(top.next_block().read().tobytes())
    while top.leaves:
        root.projections = with_catalog_part(root.projections, top.next_block().read().tobytes())
    if top.has_more or top.directories:
        raise top.malformed()
    return root


def _open_graph(top: DirectoryReader, version: int) -> OpenedGraph:
    root, indexes, constraints = open_description(top)
    if version & WITH_PACKS:
        open_packs(root, top)
    open_cells(root, top)
    for adjacency in root.topology.sides():
        open_groups(adjacency, top)
    return root, indexes, constraints


def _open_or_build_index(
    root: Root, info: IndexInfo, stored: StoredSearches, lend: Lender | None
) -> Index:
    """Return the index for ``info``. A search index is opened, lent, or else built anew."""
    if info.kind in ORDERED or not info.properties:
        return build_index(root, info)
    if index := stored.open(root, info) or (None if lend is None else lend(root, info)):
        return index
    return build_index(root, info, hurried=True)


def _open_changes(top: DirectoryReader) -> ChangeLog:
    part_count, directory_count = top.numbers(2)
    log = ChangeLog()
    for _ in range(part_count):
        log = with_part(log, top.data())
    segments = []
    for _ in range(directory_count):
        directory = top.next_directory()
        while directory.has_more:
            first, count, size = directory.numbers(3)
            segments.append(ChangeSegment(first, count, size, directory.next_block()))
    return replace(log, segments=tuple(segments))


# adopting


def adopt(root: Root, source: BlockSource) -> None:
    """Switch ``root`` to reading its already stored data from the blocks in ``source``.

    This frees the in-memory copies, and the files that blocks have moved out of, once older forks
    are released. The contents stay the same and no block is read. Other threads may read ``root``
    and change its forks meanwhile. Only the thread that may change ``root`` may call this.
    """
    for names in (root.label_names, root.type_names, root.key_names):
        names.flatten()
    adopt_packs(root, source)
    adopt_cells(root, source)
    for adjacency in root.topology.sides():
        adopt_groups(adjacency, source)
    for entries in root.ranges.values():
        adopt_entries(entries, source)
    adopt_searches(root, source)
    for segment in root.changes.segments:
        if segment.block is not None and segment.block.locate(source):
            segment.held = None
