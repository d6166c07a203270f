"""The graphs in a snapshot: one root for each database, by the database's number."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import Protocol, TypeAlias

from rayft.actors.storage.snapshots import FORMATS, SnapshotMeta
from rayft.graph.storage.index.upkeep import Saved
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root

__all__ = ["Roots", "StoredRoot", "opened", "read_roots", "write_roots"]

_NUMBER = struct.Struct("<Q")


class StoredRoot(Protocol):
    """A graph that lies in a checkpoint's files, and takes no memory until it is opened."""

    def open(self) -> Root:
        """A new root with the graph's contents, which the caller may write to."""


# By the number of the database. The default database has the number 0.
Roots: TypeAlias = Mapping[int, Root | StoredRoot]


def opened(root: Root | StoredRoot) -> Root:
    """The root itself, or the graph that a stored root stands for."""
    return root if isinstance(root, Root) else root.open()


def write_roots(meta: SnapshotMeta, roots: Roots) -> Iterator[bytes]:
    """The stream of a snapshot file of ``meta.format`` that holds ``roots``."""
    if meta.format <= FORMATS[3]:
        assert roots.keys() == {0}
        yield from write_snapshot(opened(roots[0]))
        return
    for number, root in roots.items():
        for piece in write_snapshot(opened(root)):
            yield _NUMBER.pack(number) + piece


def read_roots(
    meta: SnapshotMeta, stream: Iterable[bytes], saved: Saved | None = None, graphs: bool = True
) -> Roots:
    """Read what ``write_roots`` has written. ``saved`` finds the saved HNSW indexes.

    Without ``graphs``, the stream is only verified.
    """
    if not graphs:
        for _ in stream:
            pass
        return {}
    if meta.format <= FORMATS[3]:
        return {0: read_snapshot(stream, saved)}
    return {
        number: read_snapshot((piece[_NUMBER.size :] for piece in pieces), saved)
        for number, pieces in groupby(stream, lambda piece: _NUMBER.unpack_from(piece)[0])
    }
