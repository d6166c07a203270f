"""Stores a graph's metadata as blocks: its next ids, schema, names, and counts by type.

These are lists that grow at their ends and change in few places. So each is cut into pages, which
are blocks of their own, and only the last, partial page is stored in the top directory. A
checkpoint or a branch then stores the pages that it has changed, however many names the graph has.

A *root* is one version of the graph, and ``top`` is the directory block from which all its other
blocks are reached (``base/blocks.py``). It has no field names, so ``open_description`` must read in
the order in which ``write_description`` writes. For example, 10,000 bytes of key names become two
blocks of 4,096 bytes, and 1,808 bytes in ``top``.
"""

import json

import numpy as np

from rayft.graph.storage.base.blocks import DirectoryReader, DirectoryWriter, Sink, put
from rayft.graph.storage.base.derived import derived
from rayft.graph.storage.base.names import Names
from rayft.graph.storage.schema import ConstraintInfo, IndexInfo, Schema
from rayft.graph.storage.snapshot import describe, described
from rayft.graph.storage.store import Root

_PAGE_BYTES = 4_096


def write_description(root: Root, sink: Sink, top: DirectoryWriter) -> None:
    """Write a root's metadata to the directory ``top``. The root must not change meanwhile."""
    top.numbers(root.next_node_id, root.next_relationship_id, root.alive.count, root.table.count)
    _write_pages(_encode_schema(root.schema), sink, top)
    for names in (root.label_names, root.type_names, root.key_names):
        _write_pages(_encode_names(names), sink, top)
    for counts in root.topology.tallies(len(root.type_names)):
        _write_pages(counts.tobytes(), sink, top)


@derived
def _encode_schema(schema: Schema) -> bytes:
    """Encode a schema, as the description of an otherwise empty graph. The result is cached."""
    empty_root = Root.empty()
    empty_root.schema = schema
    return describe(empty_root)


@derived
def _encode_names(names: Names) -> bytes:
    """Encode a catalog's names as a JSON array. The result is cached."""
    text = json.dumps(tuple(names.names), ensure_ascii=False, separators=(",", ":"))
    return text.encode("utf-8", "surrogatepass")


def open_description(top: DirectoryReader) -> tuple[Root, list[IndexInfo], list[ConstraintInfo]]:
    """Return a root with names and counts but no contents, and its indexes and constraints."""
    numbers = top.numbers(4)
    root, indexes, constraints = described(_read_pages(top))
    root.next_node_id, root.next_relationship_id, root.alive.count, root.table.count = numbers
    root.label_names, root.type_names, root.key_names = (_open_names(top) for _ in range(3))
    # Two arrays with one count for each relationship type (see ``Topology.tallies``).
    tallies = np.frombuffer(_read_pages(top) + _read_pages(top), np.int64)
    root.topology.set_tallies(tallies.reshape(2, len(root.type_names)))
    return root, indexes, constraints


def _open_names(top: DirectoryReader) -> Names:
    """Read one catalog of names. Opened roots with equal catalogs share one object."""
    data = _read_pages(top)

    def parsed() -> Names:
        texts = json.loads(data.decode("utf-8", "surrogatepass"))
        names = Names(texts)
        # The names must be distinct strings.
        if len(names.ids) != len(texts) or not set(map(type, texts)) <= {str}:
            raise top.malformed()
        return names

    return top.shared.get_or_make(("names", data), parsed)


def _write_pages(data: bytes, sink: Sink, top: DirectoryWriter) -> None:
    """Store each full page of ``data`` as a block, and the rest in ``top`` itself."""
    starts = range(0, len(data) - len(data) % _PAGE_BYTES, _PAGE_BYTES)
    top.leaves += [put(sink, data[start : start + _PAGE_BYTES]) for start in starts]
    top.numbers(len(starts))
    top.data(data[starts.stop :])


def _read_pages(top: DirectoryReader) -> bytes:
    """Return the bytes that ``_write_pages`` has stored."""
    pages = [top.next_block().read().tobytes() for _ in range(top.number())]
    return b"".join([*pages, top.data()])
