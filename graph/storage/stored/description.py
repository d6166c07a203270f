"""Stores a graph's metadata as blocks: its next ids, schema, names, and counts by type.

These are lists that grow at their ends and change in few places. So each is cut into pages, which
are blocks of their own, and only the last, partial page is stored in the top directory. A
checkpoint or a branch then stores the pages that it has changed, however many names the graph has.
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
    _write_pages(_of_schema(root.schema), sink, top)
    for names in (root.label_names, root.type_names, root.key_names):
        _write_pages(_of_names(names), sink, top)
    for counts in root.topology.tallies(len(root.type_names)):
        _write_pages(counts.tobytes(), sink, top)


@derived
def _of_schema(schema: Schema) -> bytes:
    """Encode a schema, as the description of an otherwise empty graph. The result is cached."""
    bare = Root.empty()
    bare.schema = schema
    return describe(bare)


@derived
def _of_names(names: Names) -> bytes:
    """Encode a catalog's names as a JSON array. The result is cached."""
    text = json.dumps(tuple(names.names), ensure_ascii=False, separators=(",", ":"))
    return text.encode("utf-8", "surrogatepass")


def open_description(top: DirectoryReader) -> tuple[Root, list[IndexInfo], list[ConstraintInfo]]:
    """Return a root with names and counts but no contents, and its indexes and constraints."""
    numbers = top.numbers(4)
    root, indexes, constraints = described(_read_pages(top))
    root.next_node_id, root.next_relationship_id, root.alive.count, root.table.count = numbers
    root.label_names, root.type_names, root.key_names = (_open_names(top) for _ in range(3))
    tallies = np.frombuffer(_read_pages(top) + _read_pages(top), np.int64)
    root.topology.set_tallies(tallies.reshape(2, len(root.type_names)))
    return root, indexes, constraints


def _open_names(top: DirectoryReader) -> Names:
    data = _read_pages(top)

    def parsed() -> Names:
        listed = json.loads(data.decode("utf-8", "surrogatepass"))
        names = Names(listed)
        if len(names.ids) != len(listed) or not set(map(type, listed)) <= {str}:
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
    pages = [top.next_block().read().tobytes() for _ in range(top.number())]
    return b"".join([*pages, top.data()])
