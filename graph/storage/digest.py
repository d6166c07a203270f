"""A digest of a root's contents, which is equal on servers that have the same data.

The digest covers the contents in a canonical form: names in catalog order, which nodes exist and
have which label, every property with its type, every relationship, the counts by type, the schema
and the next ids. It does not depend on how the contents came about or how they are kept: forks,
merges of runs, numbers in heaps, rebuilt indexes and snapshots leave it alone. All that is fed to
the hash is ordered by id or by catalog number and framed with lengths. Adjacency and indexes are
made from what is covered and are not covered themselves.

*Two levels.* A piece (a column, a bitmap, the relationship table) is hashed as the sequence of its
chunks' numbers and digests, a chunk's digest is a hash of its 4,096 rows. The digest of a chunk is
a function of its contents alone, so it is kept with the chunk until somebody writes there
(``Chunked.own``): ``quick_digest`` of a root in which a few chunks changed since the last one
costs the hashing of those few. Chunks that roots share are hashed once for all of them.

*Sparse cells* (``cells/tables.py``) are hashed as the chunks of columns or bitmaps with the same
cells would be, since servers may differ in which names are dense. Likewise, a packed chunk
(``cells/packing.py``) is hashed as the chunks that its ids would have without packs.

*Scrubbing.* A cached digest would hide memory corruption in a chunk that is never written. So each
``quick_digest`` with another ``scrub_round`` rehashes a different part of the chunks, and after
``SCRUB_ROUNDS`` of them every chunk has been read again.

A *root* is one version of the graph. A *cell* is one stored value: a type tag and eight bytes,
which for a string or object are its number in a *heap*.

``_hash_root`` lists all that is hashed, in order. Servers compare digests to detect that they have
diverged, so any change of these bytes makes them disagree.
"""

import hashlib
import struct
from collections.abc import Callable, Iterator
from itertools import pairwise
from typing import Any, NamedTuple, Protocol

import numpy as np

from rayft.graph.storage.base.derived import derived
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.base.value_codec import write_float_lists, write_value
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS, CHUNK_MASK
from rayft.graph.storage.cells.chunked import CellChunk, Chunked
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.heap_matrices import heap_matrix
from rayft.graph.storage.cells.labels import Labels
from rayft.graph.storage.cells.packing import Pack, Packing
from rayft.graph.storage.cells.patches import Arrays
from rayft.graph.storage.cells.portions import PORTION_BYTES, peeked, portions, sizes_of
from rayft.graph.storage.cells.relationships import DEAD
from rayft.graph.storage.cells.tables import CellTable
from rayft.graph.storage.cells.tagged_cells import OBJECT, STRING, TAGS, TagArray
from rayft.graph.storage.reading.bulk import Reads
from rayft.graph.storage.schema import WITH_OPTIONS, Schema
from rayft.graph.values.nested.float_lists import MATRIX_WIDTHS, FloatLists
from rayft.graph.values.vector import IntArray

DIGEST_BYTES = 16
# The length of a scrub cycle, in quick digests. Each cycle rehashes every chunk at least once.
SCRUB_ROUNDS = 16

# If a chunk's values exceed this size, they are decoded in batches and in several passes, instead
# of being held in memory together.
_HELD_BYTES_MAX = 4 * PORTION_BYTES

_VERSION = b"rayft graph digest 2"
_NUMBER = struct.Struct("<q")


class _Hash(Protocol):
    def update(self, data: bytes | bytearray, /) -> None: ...


class _ScanOptions(NamedTuple):
    """The options with which one digest visits the chunks."""

    anew: Callable[[int], bool]  # whether the chunk with this number is hashed despite its cache
    rest: Callable[[], None]  # called between steps; it may sleep


class _PausingHash(NamedTuple):
    """A hash that calls ``rest`` after each update, since one chunk can have many megabytes."""

    state: _Hash
    rest: Callable[[], None]

    def update(self, data: bytes | bytearray, /) -> None:
        self.state.update(data)
        self.rest()


def digest(root: Reads, reading: Verbatim = Verbatim.AS_STORED) -> bytes:
    """Hash a root's contents to 16 bytes (BLAKE2b), which are equal for equal graphs.

    Reads all data, and uses no cached chunk digests.
    """
    with reading_by(reading):
        return _hash_root(root, _ScanOptions(lambda number: True, lambda: None))


def quick_digest(
    root: Reads, scrub_round: int = 0, rest: Callable[[], None] = lambda: None
) -> bytes:
    """Compute ``digest`` faster, from the cached digests of unchanged chunks.

    Increase ``scrub_round`` with each call: it selects the chunks that are hashed again anyway.
    ``rest`` is called after each step of hashing, and may sleep.
    """
    part = scrub_round % SCRUB_ROUNDS
    with reading_by(Verbatim.AS_STORED):
        return _hash_root(root, _ScanOptions(lambda number: number % SCRUB_ROUNDS == part, rest))


def _hash_root(root: Reads, scan: _ScanOptions) -> bytes:
    """Hash all contents of a root, in the order that defines the digest."""
    hasher = hashlib.blake2b(_VERSION, digest_size=DIGEST_BYTES)
    _feed_numbers(hasher, root.next_node_id, root.next_relationship_id)
    for names in (root.label_names, root.type_names, root.key_names):
        hasher.update(_encode_names(names))
    _feed_numbers(hasher, root.alive.count)
    _feed_chunks(hasher, root.alive, _feed_bitmap_chunk, scan)
    _feed_table(hasher, root.labels_members, len(root.label_names), scan)
    for columns in (root.node_columns, root.relationship_columns):
        _feed_table(hasher, columns, len(root.key_names), scan)
    _feed_numbers(hasher, root.table.count)
    hasher.update(root.topology.tallies(len(root.type_names)).tobytes())
    _feed_chunks(hasher, root.table, _feed_relationship_chunk, scan)
    hasher.update(_encode_schema(root.schema))
    for projection in root.projections.entries.values():
        hasher.update(_framed(projection.owner, projection.name))
        _feed_numbers(hasher, projection.identity, projection.checksum)
    for part in root.triggers.parts():
        _feed_bytes(hasher, part)
    if root.sources:
        _feed_bytes(hasher, root.sources.encode())
    return hasher.digest()


def _feed_numbers(hasher: _Hash, *numbers: int) -> None:
    """Feed integers to the hash, in 64 bits each."""
    hasher.update(struct.pack(f"<{len(numbers)}q", *numbers))


def _feed_bytes(hasher: _Hash, data: bytes) -> None:
    """Feed bytes to the hash, after their length."""
    _feed_numbers(hasher, len(data))
    hasher.update(data)


def _framed(*texts: str) -> bytes:
    """Encode texts unambiguously: their number, and then each text after its length."""
    encoded = [text.encode("utf-8", "surrogatepass") for text in texts]
    return b"".join([_NUMBER.pack(len(texts)), *[_NUMBER.pack(len(one)) + one for one in encoded]])


@derived
def _encode_names(names: Names) -> bytes:
    return _framed(*names.names)


@derived
def _encode_schema(schema: Schema) -> bytes:
    out = bytearray()
    for index in schema.indexes.values():
        info = index.info
        out += _framed(info.name, info.kind, info.entity, info.label, *info.properties)
        out += _framed(info.constraint or "")
        if info.kind in WITH_OPTIONS:
            out += _framed(*info.more_labels)
            out += _framed(*[f"{name}={value}" for name, value in info.options])
    # A uniqueness constraint is hashed through its index. So older releases compute the same digest
    # as long as there are no other constraints.
    for rule in schema.required:
        out += _framed(rule.name, rule.kind, rule.entity, rule.label, rule.type, *rule.properties)
        out += _framed("dependent") if rule.is_dependent else b""
    return bytes(out)


# Feeds the arrays of one chunk to a hash, and returns whether the chunk has any entity.
_ChunkFeeder = Callable[[_Hash, Chunked, Arrays], bool]


def _feed_chunks(
    hasher: _Hash, chunked: Chunked, feed_chunk: _ChunkFeeder, scan: _ScanOptions
) -> None:
    """Feed the numbers and digests of a chunked array's non-empty chunks to the hash."""
    entries = _chunk_digests(chunked, chunked.packing, feed_chunk, scan)
    _feed_numbers(hasher, len(entries))
    hasher.update(entries.tobytes())


def _chunk_digests(
    chunked: Chunked, packing: Packing, feed_chunk: _ChunkFeeder, scan: _ScanOptions
) -> IntArray:
    """Return a row for each non-empty chunk: its number, and its digest as two int64 values."""
    rows = bytearray()
    for number in chunked.order():
        chunk = chunked.chunks[number]
        if (pack := packing.packs.get(number)) is not None:
            if chunk.digest is None or scan.anew(number):
                chunk.digest = _hash_packed_chunk(chunked, chunk.arrays, pack)
                scan.rest()
            rows += chunk.digest
        elif chunk_digest := _hash_chunk(chunked, chunk, feed_chunk, scan.anew(number), scan.rest):
            rows += _NUMBER.pack(number) + chunk_digest
    return np.frombuffer(rows, "<i8").reshape(-1, 3)


def _hash_packed_chunk(chunked: Chunked, arrays: Arrays, pack: Pack) -> bytes:
    """Hash the chunks that a packed chunk would unpack to. Return their numbers and digests."""
    filled = arrays[0].nonzero()[0]
    ids = pack.ids.take(filled)
    fields = [array.take(filled) for array in arrays]
    numbers = ids >> CHUNK_BITS
    offsets = ids & CHUNK_MASK
    # Cut the cells wherever their ids pass into another unpacked chunk.
    starts = np.diff(numbers, prepend=-1).nonzero()[0]
    if isinstance(chunked, Column | Bitmap):
        heap = chunked.heap if isinstance(chunked, Column) else None
        digests = _hash_cell_slices(starts, offsets, fields[0], fields[-1], heap)
    else:
        digests = _hash_relationship_slices(starts, np.array([offsets, *fields], "<i8"))
    found = zip(numbers[starts].tolist(), digests, strict=True)
    return b"".join([_NUMBER.pack(number) + digest for number, digest in found])


def _hash_relationship_slices(starts: IntArray, columns: IntArray) -> Iterator[bytes]:
    for start, stop in pairwise([*starts.tolist(), columns.shape[1]]):
        hasher = hashlib.blake2b(digest_size=DIGEST_BYTES)
        for cells in columns[:, start:stop]:
            _feed_bytes(hasher, cells.tobytes())
        yield hasher.digest()


def _feed_table(hasher: _Hash, table: CellTable[Any], name_count: int, scan: _ScanOptions) -> None:
    """Hash each key's or label's cell count and chunk digests.

    ``name_count`` is the catalog's size.
    """
    is_labels = isinstance(table, Labels)
    counts = np.zeros(name_count, "<i8")
    parts = [np.empty((0, 4), "<i8")]
    sparse_names, totals = table.sparse.all_totals()
    counts[sparse_names] = totals
    feed_chunk = _feed_bitmap_chunk if is_labels else _feed_column_chunk
    for name, array in table.arrays.items():
        counts[name] += array.count
        digest_rows = _chunk_digests(array, table.packing, feed_chunk, scan)
        parts.append(np.column_stack([np.full(len(digest_rows), name), digest_rows]))
    for number in sorted(table.sparse.chunks):
        heap = None if is_labels else table.sparse.heap
        parts.append(_hash_sparse_chunk(table, number, heap, scan.anew(number)))
        scan.rest()
    entries = np.concatenate(parts)  # rows of (key or label id, chunk number, digest)
    entries = entries[np.lexsort((entries[:, 1], entries[:, 0]))]
    lengths = np.bincount(entries[:, 0], minlength=name_count)
    # For each name, feed its cell count and its number of chunks, followed by three integers for
    # each chunk: its number and its digest.
    heads = np.column_stack([counts, lengths]).ravel()
    starts = 3 * (lengths.cumsum() - lengths)
    hasher.update(np.insert(entries[:, 1:].ravel(), starts.repeat(2), heads).tobytes())


def _hash_sparse_chunk(
    table: CellTable[Any], number: int, heap: Heap | None, anew: bool
) -> IntArray:
    """Hash a sparse chunk into rows of (name, chunk number, digest as two int64 values).

    ``heap`` is None for the table of labels.
    """
    chunk = table.sparse.chunks[number]
    is_hashed = chunk.is_hashed  # read before ``digests``, which another thread may be setting
    cached: IntArray | None = None if anew else chunk.digests
    if cached is not None and is_hashed:
        return cached
    arrays = chunk.arrays()
    rows = bytearray()
    # Only the names with edits have changed. Keep the cached digests of the others.
    if cached is not None:
        edited = chunk.edits().names
        rows += cached[~np.isin(cached[:, 0], edited)].tobytes()
        arrays = arrays.take(np.isin(arrays.names, edited))
    arrays = arrays.take(arrays.names.argsort(kind="stable"))
    ids = table.packing.ids_in(number, arrays.offsets)
    names = arrays.names.astype(np.int64)
    numbers = ids >> CHUNK_BITS
    starts = (np.diff(names, prepend=-1) | np.diff(numbers, prepend=-1)).nonzero()[0]
    hashed = _hash_cell_slices(starts, ids & CHUNK_MASK, arrays.tags, arrays.cells, heap)
    for start, name_digest in zip(starts.tolist(), hashed, strict=True):
        rows += struct.pack("<qq", names.item(start), numbers.item(start)) + name_digest
    digests = chunk.digests = np.frombuffer(rows, "<i8").reshape(-1, 4)
    chunk.is_hashed = True
    return digests


def _hash_cell_slices(
    starts: IntArray, offsets: IntArray, tags: TagArray, cells: IntArray, heap: Heap | None
) -> Iterator[bytes]:
    """Split sparse cells at ``starts``, and hash each slice as if it were a dense chunk."""
    values = None
    if heap is not None:
        numbers = np.where(tags >= STRING, cells, 0)
        if sizes_of(heap, numbers).sum() <= _HELD_BYTES_MAX:
            values = heap.peek(numbers).tolist()
    for start, stop in pairwise([*starts.tolist(), len(tags)]):
        hasher = hashlib.blake2b(digest_size=DIGEST_BYTES)
        all_tags = np.zeros(CHUNK_IDS, np.uint8)
        all_tags[offsets[start:stop]] = slice_tags = tags[start:stop]
        hasher.update((np.packbits(all_tags) if heap is None else all_tags).tobytes())
        if values is not None:
            _feed_few_values(
                hasher, slice_tags.tolist(), cells[start:stop].tolist(), values[start:stop]
            )
        elif heap is not None:
            _feed_values(hasher, slice_tags, cells[start:stop], heap)
        yield hasher.digest()


def _hash_chunk(
    chunked: Chunked,
    chunk: CellChunk,
    feed_chunk: _ChunkFeeder,
    anew: bool,
    rest: Callable[[], None],
) -> bytes:
    """The chunk's digest; empty for an empty chunk."""
    if chunk.digest is not None and not anew:
        return chunk.digest
    hasher = hashlib.blake2b(digest_size=DIGEST_BYTES)
    chunk.digest = (
        hasher.digest() if feed_chunk(_PausingHash(hasher, rest), chunked, chunk.arrays) else b""
    )
    return chunk.digest


def _feed_bitmap_chunk(hasher: _Hash, chunked: Chunked, arrays: Arrays) -> bool:
    assert isinstance(chunked, Bitmap)
    bits = arrays[0]
    hasher.update(np.packbits(bits).tobytes())
    return bool(bits.any())


def _feed_column_chunk(hasher: _Hash, chunked: Chunked, arrays: Arrays) -> bool:
    assert isinstance(chunked, Column)
    tags, cells = arrays
    if not tags.any():
        return False
    hasher.update(tags.tobytes())
    _feed_values(hasher, tags, cells, chunked.heap)
    return True


def _feed_values(hasher: _Hash, tags: TagArray, cells: IntArray, heap: Heap) -> None:
    """Feed the plain cells to the hash, then the strings' lengths, the strings, and the objects."""
    _feed_bytes(hasher, cells[(tags != 0) & (tags < STRING)].astype("<i8").tobytes())
    for tag, encoders in (
        (STRING, (_encode_lengths, _encode_strings)),
        (OBJECT, (_encode_objects,)),
    ):
        numbers = cells[tags == tag]
        is_small = not len(numbers) or sizes_of(heap, numbers).sum() <= _HELD_BYTES_MAX
        if tag == OBJECT and not is_small and _feed_float_lists(hasher, heap, numbers):
            continue
        values = heap.peek(numbers).tolist() if is_small else []
        for encode in encoders:
            if is_small:
                _feed_bytes(hasher, encode(values))
                continue
            # Large values take two passes, because their total length comes before their bytes.
            _feed_numbers(hasher, sum(map(len, map(encode, peeked(heap, numbers)))))
            for data in map(encode, peeked(heap, numbers)):
                hasher.update(data)


def _feed_float_lists(hasher: _Hash, heap: Heap, numbers: IntArray) -> bool:
    """Feed embeddings to the hash as ``_feed_values`` would, but without an object for each.

    Returns False, and feeds nothing, unless all values are packed lists of one length.
    """
    batches = [numbers[part] for part in portions(sizes_of(heap, numbers))]
    widths = set()
    for batch in batches:
        if (matrix := heap_matrix(heap, batch)) is None:
            return False
        widths.add(matrix.shape[1])
    if len(widths) > 1 or widths.pop() not in MATRIX_WIDTHS:
        return False
    _feed_numbers(hasher, len(numbers) * len(_encode_objects(heap.peek(numbers[:1]).tolist())))
    for batch in batches:
        # A checkpoint may have put the lists into a page with other values meanwhile.
        if (matrix := heap_matrix(heap, batch)) is None:
            hasher.update(_encode_objects(heap.peek(batch).tolist()))
        else:
            write_float_lists(out := bytearray(), FloatLists(matrix))
            hasher.update(out)
    return True


def _feed_few_values(hasher: _Hash, tags: list[int], cells: list[int], values: list[Any]) -> None:
    """Hash a few cells as ``_feed_values`` does, given their already decoded heap ``values``."""
    plain = [cell for tag, cell in zip(tags, cells, strict=True) if tag < STRING]
    texts = [value for value in values if type(value) is str]
    _feed_numbers(hasher, 8 * len(plain), *plain, 8 * len(texts), *map(len, texts))
    _feed_bytes(hasher, _encode_strings(texts))
    _feed_bytes(
        hasher, _encode_objects([v for tag, v in zip(tags, values, strict=True) if tag == OBJECT])
    )


def _encode_lengths(values: list[str]) -> bytes:
    return np.fromiter(map(len, values), "<i8", len(values)).tobytes()


def _encode_strings(values: list[str]) -> bytes:
    return "".join(values).encode("utf-8", "surrogatepass")


def _encode_objects(values: list[Any]) -> bytes:
    out = bytearray()
    for value in values:
        write_value(out, value)
    return bytes(out)


def _feed_relationship_chunk(hasher: _Hash, chunked: Chunked, arrays: Arrays) -> bool:
    types, sources, targets = arrays
    offsets = np.flatnonzero(types != DEAD)
    for cells in (offsets, types[offsets], sources[offsets], targets[offsets]):
        _feed_bytes(hasher, cells.astype("<i8").tobytes())
    return bool(offsets.size)


assert OBJECT == TAGS - 1  # strings and objects are the last tags
