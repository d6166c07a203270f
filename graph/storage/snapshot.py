"""Encodes a whole graph as one stream of bytes, called an *image*, and decodes it again.

A backup file holds an image. ``write_snapshot`` and ``read_snapshot`` are the entry points. A
*root* is one version of the graph, and a *chunk* has the stored values (*cells*) of 4,096 ids.

An image is a header and a sequence of sections::

    "RAYFTGRF" u16 version, u16 0
    section: one frame or more
    frame:   u8 tag, u8 flags, u32 raw length, u32 stored length, u32 CRC-32, stored bytes

The checksum covers the four fields before it and the stored bytes. Stored bytes are compressed
(Zstandard, level 1) if that makes them smaller. A frame has at most 8 MiB; all frames of a section
but the last say that it goes on. A section holds at most 16 chunks of one column, so neither
side ever holds the whole image, and a writer may be paused between any two frames. The root that
is written must not be changed meanwhile: write a fork.

Sections come in this order: META (names, schema, next ids), NODES (liveness), LABEL per label,
NODE_COLUMN per key, RELATIONSHIPS, RELATIONSHIP_COLUMN per key, END (the number of sections). A
column's strings and objects are written once for each section and referred to by number. Sparse
cells (``cells/tables.py``) follow the arrays of their table, in a section for each chunk and name.
Adjacency and indexes are rebuilt from the tables: they are larger than what they come from.

Measured on 100,000 nodes with seven properties and 500,000 relationships (33 MB): Zstandard 1 gives
13.9 MB in 0.15 s and gives it back in 0.08 s, zlib 1 15.6 MB in 0.58 and 0.18 s; higher levels cost
more than they save.

An image is written in version 8, unless it needs version 9. All versions are read. Version 1 has
zlib in place of Zstandard. Version 3 adds constraints to META, and 4 the labels and options of
search indexes. Version 5 adds the change log in CHANGES: its position, and then its segments.
Version 6 adds the graph catalog in PROJECTIONS, and 7 a section TRIGGERS for each trigger. In
version 8, the constraints of a graph type have a sixth text. Version 9 adds a section SOURCES for
the records of sources.

An image is the same graph whatever its bytes: two servers may write different images of equal
roots. ``digest.py`` compares roots.
"""

import struct
import zlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import islice
from typing import Any

import numpy as np
import numpy.typing as npt
import zstandard
from zlib_ng.zlib_ng import crc32

from rayft.graph.errors import CorruptionError
from rayft.graph.limits import (
    CATALOG_NAMES_MAX,
    DEPENDENT_CONSTRAINTS_MAX,
    ID_MAX,
    INDEXES_MAX,
    SNAPSHOT_SECTION_BYTES_MAX,
)
from rayft.graph.storage.base.distinct import distinct
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.base.zone_codec import Verbatim, reading_by
from rayft.graph.storage.cdc.change_log import log_parts, with_part
from rayft.graph.storage.cells.bitmaps import Bitmap
from rayft.graph.storage.cells.chunk_index import CHUNK_BITS, CHUNK_IDS
from rayft.graph.storage.cells.chunked import Chunked, Epoch
from rayft.graph.storage.cells.columns import Column
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.packing import Packing
from rayft.graph.storage.cells.patches import Arrays
from rayft.graph.storage.cells.portions import portions, sizes_of
from rayft.graph.storage.cells.properties import Properties
from rayft.graph.storage.cells.relationships import DEAD
from rayft.graph.storage.cells.relocation import chunks_by_id, sparse_chunks_by_id
from rayft.graph.storage.cells.sparse_cells import SparseCells
from rayft.graph.storage.cells.tables import DENSE_CELLS_MIN, by_name
from rayft.graph.storage.cells.tagged_cells import NULL, OBJECT, STRING, TAGS, TagArray, TaggedCells
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.index.range_building import entry_batches
from rayft.graph.storage.index.sorted_entries import NO_ENTRIES
from rayft.graph.storage.projections.catalog import catalog_parts, with_catalog_part
from rayft.graph.storage.schema import (
    CLOSED,
    ORDERED,
    ConstraintInfo,
    IndexInfo,
    Schema,
)
from rayft.graph.storage.sources import SourceCatalog
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set_codec import ByteReader, write_options, write_vector
from rayft.graph.storage.writes.index_maintenance import build_index
from rayft.graph.values.vector import IntArray, Kind, Vector

VERSION = 8
_WITH_SOURCES = 9

_READABLE = (1, 2, 3, 4, 5, 6, 7, VERSION, _WITH_SOURCES)
_DEPENDENT = "dependent"
_MAGIC = b"RAYFTGRF"
_HEADER = struct.Struct("<8sHH")
_FRAME_HEAD = struct.Struct("<BBII")
_CHECKSUM = struct.Struct("<I")
_ZLIB = 1
_CONTINUES = 2
_ZSTANDARD = 4
_LEVEL = 1
_CHUNKS_PER_SECTION = 16  # tuning only; tests vary it from 1 to 4
_FRAME_BYTES_MAX = 8 * 1024 * 1024
# The size of newly written frames. It is below the maximum, as a backup holds several copies of
# a frame in memory.
_FRAME_BYTES = 1024 * 1024  # tuning only; tests vary it from 100 to 2_000


class _Tag(IntEnum):
    META = 1
    NODES = 2
    LABEL = 3
    NODE_COLUMN = 4
    RELATIONSHIPS = 5
    RELATIONSHIP_COLUMN = 6
    END = 7
    CHANGES = 8
    PROJECTIONS = 9
    TRIGGERS = 10
    SOURCES = 11


# A section's tag and contents. Large contents are an iterator that produces them in parts.
_Section = tuple[_Tag, bytes | Iterator[bytes]]


# writing


def write_snapshot(root: Root) -> Iterator[bytes]:
    """Yield the snapshot image of ``root`` in sections. ``root`` must not change meanwhile."""
    yield _HEADER.pack(_MAGIC, _WITH_SOURCES if root.sources else VERSION, 0)
    count = 0
    for tag, raw in _sections(root):
        count += 1
        frame = bytearray()
        for part in [raw] if isinstance(raw, bytes) else raw:
            frame += part
            while len(frame) > _FRAME_BYTES:
                yield _encode_frame(tag, bytes(frame[:_FRAME_BYTES]), continues=True)
                del frame[:_FRAME_BYTES]
        yield _encode_frame(tag, bytes(frame), continues=False)
    yield _encode_frame(_Tag.END, struct.pack("<Q", count), continues=False)


def _encode_frame(tag: _Tag, raw: bytes, *, continues: bool) -> bytes:
    packed = zstandard.ZstdCompressor(level=_LEVEL).compress(raw)
    is_smaller = len(packed) < len(raw)
    stored = packed if is_smaller else raw
    flags = (_ZSTANDARD if is_smaller else 0) | (_CONTINUES if continues else 0)
    head = _FRAME_HEAD.pack(tag, flags, len(raw), len(stored))
    return head + _CHECKSUM.pack(crc32(stored, crc32(head))) + stored


def _sections(root: Root) -> Iterator[_Section]:
    """Yield the tag and the contents of each section except END, in their stored order."""
    yield _Tag.META, describe(root)
    yield from _bitmap_sections(_Tag.NODES, 0, root.alive, root.alive.packing)
    for number, members in sorted(root.labels_members.arrays.items()):
        yield from _bitmap_sections(_Tag.LABEL, number, members, root.alive.packing)
    for number, chunks, tags, _ in _sparse_batches(root.labels_members.sparse, root.alive.packing):
        yield _Tag.LABEL, _bitmap_section(number, chunks, tags.reshape(-1, CHUNK_IDS))
    yield from _property_sections(_Tag.NODE_COLUMN, root.node_columns)
    for batch in _chunk_batches(root.table, root.table.packing):
        out = bytearray()
        for chunk, cells in batch.items():
            offsets = np.flatnonzero(cells[0] != DEAD)
            out += struct.pack("<QI", chunk, len(offsets))
            out += offsets.astype("<u2").tobytes()
            for array, form in zip(cells, ("<i4", "<i8", "<i8"), strict=True):
                out += array[offsets].astype(form).tobytes()
        yield _Tag.RELATIONSHIPS, bytes(out)
    yield from _property_sections(_Tag.RELATIONSHIP_COLUMN, root.relationship_columns)
    yield from ((_Tag.CHANGES, part) for part in log_parts(root.changes))
    yield from ((_Tag.PROJECTIONS, part) for part in catalog_parts(root.projections))
    yield from ((_Tag.TRIGGERS, part) for part in root.triggers.parts())
    if root.sources:
        yield _Tag.SOURCES, root.sources.encode()


def _chunk_batches(array: Chunked, packing: Packing) -> Iterator[dict[int, Arrays]]:
    """Batch an array's chunks into sections, one chunk each if it has strings or objects."""
    is_large = isinstance(array, Column) and (array.counts[STRING] or array.counts[OBJECT])
    chunks = chunks_by_id(array, packing)
    while batch := dict(islice(chunks, 1 if is_large else _CHUNKS_PER_SECTION)):
        yield batch


def _sparse_batches(
    sparse: SparseCells, packing: Packing
) -> Iterator[tuple[int, list[int], TagArray, IntArray]]:
    """Yield sparse cells in the layout of dense ones, per chunk and key or label.

    Each item is (key or label id, chunk numbers, tags of all ids in the chunk, non-null cells).
    """
    for number, arrays in sparse_chunks_by_id(sparse, packing):
        offsets = arrays.offsets
        for name, rows in by_name(np.arange(arrays.size), arrays.names.astype(np.int64)):
            tags = np.zeros(CHUNK_IDS, dtype=np.uint8)
            tags[offsets[rows]] = arrays.tags[rows]
            yield name, [number], tags, arrays.cells[rows]


def _bitmap_sections(
    tag: _Tag, number: int, members: Bitmap, packing: Packing
) -> Iterator[_Section]:
    for batch in _chunk_batches(members, packing):
        yield tag, _bitmap_section(number, list(batch), [bits for (bits,) in batch.values()])


def _bitmap_section(number: int, chunks: list[int], members: Iterable[Any]) -> bytes:
    """Encode the label ``number``, and each chunk as its number and one bit for each id."""
    out = bytearray(struct.pack("<I", number))
    for chunk, bits in zip(chunks, members, strict=True):
        out += struct.pack("<Q", chunk) + np.packbits(bits).tobytes()
    return bytes(out)


def _property_sections(tag: _Tag, columns: Properties) -> Iterator[_Section]:
    for key, chunks, tags, cells, heap in _property_batches(columns):
        yield tag, _column_section(key, chunks, tags, cells, heap)


def _property_batches(
    columns: Properties,
) -> Iterator[tuple[int, list[int], TagArray, IntArray, Heap]]:
    for key, column in sorted(columns.arrays.items()):
        for chunks in _chunk_batches(column, columns.packing):
            fields = zip(*chunks.values(), strict=True)
            tags, cells = map(np.concatenate, fields)
            yield key, list(chunks), tags, cells[tags != NULL], column.heap
    for batch in _sparse_batches(columns.sparse, columns.packing):
        yield *batch, columns.sparse.heap


def _column_section(
    key: int, chunks: list[int], tags: TagArray, cells: IntArray, heap: Heap
) -> Iterator[bytes]:
    """Encode the snapshot section of a property column in pieces. ``cells`` excludes nulls.

    The section has the key, the chunk numbers, and a tag for each id of those chunks. Then come the
    distinct strings with an index for each string cell, the same for objects, and all other cells.
    """
    yield struct.pack(f"<II{len(chunks)}Q", key, len(chunks), *chunks) + tags.tobytes()
    tags = tags[tags != NULL]
    for tag, kind in ((STRING, Kind.STRING), (OBJECT, Kind.OBJECT)):
        numbers = cells[tags == tag]
        codes = distinct(numbers)
        yield struct.pack("<I", len(codes))
        if len(codes):
            yield from _vector_parts(heap, codes, kind)
            yield codes.searchsorted(numbers).astype("<u4").tobytes()
    yield cells[tags < STRING].astype("<i8").tobytes()


def _vector_parts(heap: Heap, numbers: IntArray, kind: Kind) -> Iterator[bytes]:
    """Yield the encoding of ``write_vector`` in parts, so that few large values are in memory."""

    def encoded(part_numbers: IntArray) -> bytes:
        out = bytearray()
        with reading_by(Verbatim.AS_STORED):  # as the digest reads them
            write_vector(out, Vector(kind, heap.peek(part_numbers)))
        return bytes(out)

    parts = [numbers[part] for part in portions(sizes_of(heap, numbers))]
    if len(parts) == 1:
        yield encoded(numbers)
        return
    # Encode each part as a vector of its own, and splice their bytes into those of one vector.
    head = encoded(numbers[:0])
    length_bytes = 4 if kind is Kind.STRING else 0
    yield head
    if length_bytes:  # the lengths of all strings come first
        for part_numbers in parts:
            yield encoded(part_numbers)[len(head) : len(head) + length_bytes * len(part_numbers)]
    for part_numbers in parts:
        yield encoded(part_numbers)[len(head) + length_bytes * len(part_numbers) :]


def describe(root: Root) -> bytes:
    """Encode a root's next ids, names and schema, as in the META section of a snapshot image."""
    out = bytearray(struct.pack("<QQ", root.next_node_id, root.next_relationship_id))
    for names in (root.label_names.names, root.type_names.names, root.key_names.names):
        _write_texts(out, names)
    out += struct.pack("<I", len(root.schema.indexes))
    for index in root.schema.indexes.values():
        info = index.info
        _write_texts(out, (info.name, info.kind, info.entity, info.label, info.constraint or ""))
        _write_texts(out, info.properties)
        _write_texts(out, info.more_labels)
        write_options(out, info.options)
    out += struct.pack("<I", len(root.schema.constraints))
    for rule in root.schema.constraints.values():
        # The optional sixth text of a constraint.
        role = [_DEPENDENT] if rule.is_dependent else [CLOSED] if rule.kind == CLOSED else []
        _write_texts(out, (rule.name, rule.kind, rule.entity, rule.label, rule.type, *role))
        _write_texts(out, rule.properties)
    return bytes(out)


def _write_texts(out: bytearray, texts: Sequence[str]) -> None:
    out += struct.pack("<I", len(texts))
    for text in texts:
        encoded = text.encode("utf-8", "surrogatepass")
        out += struct.pack("<I", len(encoded)) + encoded


# reading


def read_snapshot(
    image: Iterable[bytes],
    *,
    grown: Callable[[Root, int], None] = lambda root, size_bytes: None,
    fills_indexes: bool = True,
) -> Root:
    """Read a root from an image, which may come in pieces of any size.

    ``grown`` is called with the unfinished root and the size of each section or batch of index
    entries, and may store the root in blocks. Without ``fills_indexes``, only range indexes get
    their entries.

    Raises ``CorruptionError`` that names the section, for an unknown version, damage, a missing
    section or bytes after the end.
    """
    source = _PieceReader(image)
    magic, version, _ = _HEADER.unpack(source.take(_HEADER.size, "header"))
    if magic != _MAGIC:
        raise CorruptionError("these bytes are not a snapshot image")
    if version not in _READABLE:
        raise CorruptionError(
            f"snapshot of version {version}, but this server reads versions up to "
            f"{max(_READABLE)}; upgrade it"
        )
    loader = _SnapshotLoader(version)
    count = 0
    while True:
        tag, raw = _read_section(source, count)
        if tag == _Tag.END:
            break
        try:
            loader.load(tag, ByteReader(raw, 0, len(raw)))
        except (struct.error, ValueError, IndexError, OverflowError, KeyError) as error:
            raise CorruptionError(f"snapshot section {count} ({tag.name}): {error}") from error
        except CorruptionError as error:
            place = f"snapshot section {count} ({tag.name})"
            raise CorruptionError(f"{place}: {error.message}") from error
        count += 1
        grown(loader.root, len(raw))
    if len(raw) != 8 or struct.unpack("<Q", raw)[0] != count:
        raise CorruptionError(f"snapshot section {count} (END): sections are missing")
    if source.more():
        raise CorruptionError("there are extra bytes after the end of a snapshot image")
    return loader.finish(fills_indexes, grown)


def described(description: bytes) -> tuple[Root, list[IndexInfo], list[ConstraintInfo]]:
    """Decode the output of ``describe``: an empty root with names, its indexes and constraints."""
    loader = _SnapshotLoader(VERSION)
    loader.load(_Tag.META, ByteReader(description, 0, len(description)))
    return loader.root, loader.indexes, loader.constraints


def _read_section(source: _PieceReader, number: int) -> tuple[_Tag, bytes]:
    tag, continues, raw = _read_frame(source, number)
    parts = [raw]
    total = len(raw)
    while continues:
        next_tag, continues, raw = _read_frame(source, number)
        total += len(raw)
        if next_tag != tag or total > SNAPSHOT_SECTION_BYTES_MAX:
            raise CorruptionError(f"snapshot section {number}: its frames are inconsistent")
        parts.append(raw)
    return tag, b"".join(parts)


def _read_frame(source: _PieceReader, number: int) -> tuple[_Tag, bool, bytes]:
    """Read a frame, and return its tag, whether its section continues, and its contents."""
    place = f"section {number}"
    head = source.take(_FRAME_HEAD.size, place)
    tag, flags, raw_length, stored_length = _FRAME_HEAD.unpack(head)
    (checksum,) = _CHECKSUM.unpack(source.take(4, place))
    if max(raw_length, stored_length) > _FRAME_BYTES_MAX:
        raise CorruptionError(f"snapshot {place}: {raw_length} bytes exceed the maximum frame size")
    stored = source.take(stored_length, place)
    if crc32(stored, crc32(head)) != checksum:
        raise CorruptionError(f"snapshot {place} (tag {tag}): its checksum does not match")
    if tag not in _Tag.__members__.values():
        raise CorruptionError(f"snapshot {place}: unknown tag {tag}; is it of a newer version?")
    try:
        stored = _decompress(stored, flags, raw_length)
    except (zlib.error, zstandard.ZstdError) as error:
        raise CorruptionError(f"snapshot {place}: {error}") from error
    if len(stored) != raw_length:
        raise CorruptionError(f"snapshot {place}: {len(stored)} bytes instead of {raw_length}")
    return _Tag(tag), bool(flags & _CONTINUES), stored


def _decompress(stored: bytes, flags: int, length: int) -> bytes:
    """Decompress a frame, never to much more than its declared ``length``."""
    if flags & _ZLIB:
        return zlib.decompressobj().decompress(stored, length + 1)
    if flags & _ZSTANDARD:
        if zstandard.frame_content_size(stored) != length:
            raise zstandard.ZstdError("the decompressed length differs from the declared one")
        return zstandard.ZstdDecompressor().decompress(stored)
    return stored


class _PieceReader:
    """Reads exact numbers of bytes from an iterable of pieces of any size."""

    def __init__(self, image: Iterable[bytes]) -> None:
        self._pieces = iter(image)
        self._buffer = bytearray()

    def take(self, length: int, place: str) -> bytes:
        while len(self._buffer) < length:
            piece = next(self._pieces, None)
            if piece is None:
                raise CorruptionError(f"snapshot {place}: the image ends too early")
            self._buffer += piece
        data = bytes(self._buffer[:length])
        del self._buffer[:length]
        return data

    def more(self) -> bool:
        return bool(self._buffer) or any(self._pieces)


class _SnapshotLoader:
    """Builds a root from a snapshot image, section by section."""

    def __init__(self, version: int) -> None:
        self.version = version
        self.root = Root.empty()
        self.indexes: list[IndexInfo] = []
        self.constraints: list[ConstraintInfo] = []
        self.begun = False

    def load(self, tag: _Tag, reader: ByteReader) -> None:
        # This is true for a second META, and for any other section before META.
        if self.begun is (tag == _Tag.META):
            raise CorruptionError("the first section, and no other, must be META")
        self.begun = True
        if tag == _Tag.META:
            self._load_meta(reader)
        elif tag == _Tag.NODES:
            reader.u32()
            self._load_bitmap(self.root.own_alive(), reader)
        elif tag == _Tag.LABEL:
            self._load_label(_name(reader, self.root.label_names), reader)
        elif tag == _Tag.RELATIONSHIPS:
            self._load_relationships(reader)
        elif tag == _Tag.CHANGES:
            data = reader.raw(reader.end - reader.position)
            self.root.changes = with_part(self.root.changes, data)
        elif tag == _Tag.PROJECTIONS:
            data = reader.raw(reader.end - reader.position)
            self.root.projections = with_catalog_part(self.root.projections, data)
        elif tag == _Tag.SOURCES:
            self.root.sources = SourceCatalog.decode(reader.raw(reader.end - reader.position))
        elif tag == _Tag.TRIGGERS:
            data = reader.raw(reader.end - reader.position)
            self.root.triggers = self.root.triggers.with_part(data)
        else:
            root = self.root
            of_nodes = tag == _Tag.NODE_COLUMN
            columns = root.own_node_columns() if of_nodes else root.own_relationship_columns()
            self._load_property(columns, _name(reader, root.key_names), reader)
        if reader.position != reader.end:
            raise CorruptionError(f"the section has {reader.end - reader.position} trailing bytes")

    def _load_meta(self, reader: ByteReader) -> None:
        """Read what ``describe`` has written: the next ids, names, indexes and constraints."""
        root = self.root
        root.next_node_id, root.next_relationship_id = reader.i64(), reader.i64()
        if not (0 <= root.next_node_id <= ID_MAX and 0 <= root.next_relationship_id <= ID_MAX):
            raise CorruptionError("the counter for new node or relationship ids is out of range")
        labels = _read_texts(reader)
        types = _read_texts(reader)
        keys = _read_texts(reader)
        root.add_names(labels, types, keys)
        catalog_sizes = [len(root.label_names), len(root.type_names), len(root.key_names)]
        if catalog_sizes != [len(labels), len(types), len(keys)]:
            raise CorruptionError("a label, relationship type or property key is listed twice")
        count = reader.u32()
        if count > INDEXES_MAX:
            raise CorruptionError(f"{count} indexes exceed the limit of {INDEXES_MAX}")
        for _ in range(count):
            name, kind, entity, label, constraint = _read_texts(reader)
            properties = tuple(_read_texts(reader))
            has_options = self.version >= 4
            more = tuple(_read_texts(reader)) if has_options else ()
            options = reader.options() if has_options else ()
            place = (name, kind, entity, label, properties)
            info = IndexInfo(*place, constraint or None, more, options)
            self.indexes.append(info)
        # Before version 3, each constraint was a uniqueness constraint, stored only as its index.
        if self.version < 3:
            self.constraints = [
                ConstraintInfo(info.name, info.kind, info.entity, info.label, info.properties)
                for info in self.indexes
                if info.constraint is not None
            ]
            return
        count = reader.u32()
        if count > (most := INDEXES_MAX + DEPENDENT_CONSTRAINTS_MAX):
            raise CorruptionError(f"{count} constraints exceed the limit of {most}")
        for _ in range(count):
            name, kind, entity, label, type_text, *role = _read_texts(reader)
            properties = tuple(_read_texts(reader))
            rule = ConstraintInfo(
                name, kind, entity, label, properties, type_text, _DEPENDENT in role
            )
            self.constraints.append(rule)

    def _load_bitmap(self, members: Bitmap, reader: ByteReader) -> None:
        while reader.position < reader.end:
            chunk = self._check_new_chunk(members, int(reader.i64()))
            bits = reader.bits(CHUNK_IDS)
            members.own(chunk)[0][:] = bits
            members.count += int(np.count_nonzero(bits))

    def _check_new_chunk(self, table: Chunked, number: int) -> int:
        """Return a chunk number after checking that it is in range and not loaded yet."""
        if number in table.chunks or not 0 <= number < ID_MAX >> CHUNK_BITS:
            raise CorruptionError(f"chunk {number} occurs twice or is out of range")
        return number

    def _load_label(self, label: int, reader: ByteReader) -> None:
        members = Bitmap(Epoch())
        self._load_bitmap(members, reader)
        if self.root.own_labels().add(label, members.scan(0, members.count)[0]) != members.count:
            raise CorruptionError("a node has a label twice")

    def _load_property(self, columns: Properties, key: int, reader: ByteReader) -> None:
        """Load one section of the property ``key``."""
        numbers = reader.array("<u8", reader.u32()).tolist()
        tags = reader.array(np.uint8, len(numbers) * CHUNK_IDS)
        # Well filled chunks go straight into the key's column. Otherwise, the values are written by
        # id, and the table decides how to store them.
        if np.count_nonzero(tags) > DENSE_CELLS_MIN * len(numbers):
            self._load_dense_column(columns.array_to_load(key), numbers, tags, reader)
            return
        rows = np.flatnonzero(tags)
        chunks = np.array(numbers, dtype=np.int64)
        are_in_range = all(number < ID_MAX >> CHUNK_BITS for number in numbers)
        if not are_in_range or len({*numbers}) < len(numbers):
            raise CorruptionError("a chunk occurs twice or is out of range")
        ids = (chunks[rows >> CHUNK_BITS] << CHUNK_BITS) + rows % CHUNK_IDS
        scratch = TaggedCells()
        cells = _read_cells(scratch, tags[rows], reader)
        if columns.write(key, ids, scratch.vector_of(tags[rows], cells)):
            raise CorruptionError("an entity has a property twice")

    def _load_dense_column(
        self, column: Column, numbers: list[int], tags: TagArray, reader: ByteReader
    ) -> None:
        cells = _read_cells(column, tags, reader)
        for position, number in enumerate(numbers):
            own_tags, own_cells = column.own(self._check_new_chunk(column, number))
            start = position * CHUNK_IDS
            own_tags[:] = tags[start : start + CHUNK_IDS]
            own_cells[:] = cells[start : start + CHUNK_IDS]

    def _load_relationships(self, reader: ByteReader) -> None:
        """Load one section of the relationship table, and add its adjacency entries."""
        root = self.root
        table = root.table
        parts: list[tuple[IntArray, npt.NDArray[Any], IntArray, IntArray]] = []
        while reader.position < reader.end:
            chunk = self._check_new_chunk(table, reader.i64())
            count = reader.u32()
            offsets = reader.array("<u2", count).astype(np.int64)
            types = reader.array("<i4", count)
            sources = reader.array("<i8", count).astype(np.int64)
            targets = reader.array("<i8", count).astype(np.int64)
            # Types are stored as their ids plus 1.
            if count and not (0 < int(types.min()) <= int(types.max()) <= len(root.type_names)):
                raise CorruptionError("a relationship has an unknown type")
            own_types, own_sources, own_targets = table.own(chunk)
            own_types[offsets], own_sources[offsets], own_targets[offsets] = types, sources, targets
            table.count += count
            parts.append((offsets + (chunk << CHUNK_BITS), types - 1, sources, targets))
        ids, types, sources, targets = (
            np.concatenate(column) for column in zip(*parts, strict=True)
        )
        if not (root.alive.mask(sources).all() and root.alive.mask(targets).all()):
            raise CorruptionError("a relationship's source or target does not exist")
        if len(ids):
            root.own_topology().add(table, types.astype(np.int64), ids, sources, targets)

    def finish(self, fills_indexes: bool, grown: Callable[[Root, int], None]) -> Root:
        """Build the indexes and return the root, after all sections have been read."""
        if not self.begun:
            raise CorruptionError("the snapshot image has no META section")
        root = self.root
        indexes = {
            info.name: build_index(root, info)
            if fills_indexes or info.kind in ORDERED
            else Index(info)
            for info in self.indexes
        }
        root.schema = Schema(indexes, {rule.name: rule for rule in self.constraints})
        root.ranges = {index.info.name: NO_ENTRIES for index in root.schema.ordered}
        for index in root.schema.ordered:
            for keys, ids in entry_batches(root, index):
                before = root.ranges[index.info.name]
                entries = before.with_many(keys, ids)
                root.ranges = {**root.ranges, index.info.name: entries}
                # Count new runs in full, since a merge loads stored runs back into memory.
                merged = [
                    run.memory_bytes
                    for run, live in entries.live_runs
                    if (run, live) not in before.live_runs
                ]
                grown(root, max(sum(merged), sum(map(len, keys))))
        return root


def _read_cells(owner: TaggedCells, tags: TagArray, reader: ByteReader) -> IntArray:
    """Read the cells for ``tags``, updating the counts and the heap of ``owner``."""
    counts = np.bincount(tags, minlength=TAGS)
    if len(counts) > TAGS:
        raise CorruptionError(f"unknown tag {len(counts) - 1} of a value")
    cells = np.zeros(len(tags), dtype=np.int64)
    for heap_tag in (STRING, OBJECT):
        rows = np.flatnonzero(tags == heap_tag)
        count = reader.u32()
        if count > len(rows):
            raise CorruptionError(
                f"{count} values for {len(rows)} cells: a property column cannot have more values "
                "than cells"
            )
        if not count:
            continue
        values = reader.vector(count).data.tolist()
        heap = owner.heap
        codes = (
            heap.strings(values)
            if heap_tag == STRING
            else np.array([heap.add(value) for value in values], dtype=np.int64)
        )
        cells[rows] = codes[reader.array("<u4", len(rows))]
    plain = np.flatnonzero((tags != NULL) & (tags < STRING))
    cells[plain] = reader.array("<i8", len(plain))
    for tag in range(1, TAGS):
        owner.counts[tag] += counts.item(tag)
    return cells


def _name(reader: ByteReader, names: Names) -> int:
    """Read the number of a label or key, and check that the catalog ``names`` has it."""
    number = reader.u32()
    if number >= len(names):
        raise CorruptionError(f"no label, type or property key has the number {number}")
    return number


def _read_texts(reader: ByteReader) -> list[str]:
    count = reader.u32()
    if count > CATALOG_NAMES_MAX:
        raise CorruptionError(f"{count} names exceed the limit of {CATALOG_NAMES_MAX}")
    return [reader.raw(reader.u32()).decode("utf-8", "surrogatepass") for _ in range(count)]
