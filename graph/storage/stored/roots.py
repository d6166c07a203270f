"""Writes a root as blocks, and opens a root from them."""

from __future__ import annotations

from rayft.graph.storage.index.upkeep import Saved
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.blocks import (
    Sink,
    Source,
    Steps,
    blocks_of,
    found,
    put,
    put_directory,
    read_directory,
)

__all__ = ["adopt", "blocks_of", "open_root", "write_root"]


def write_root(root: Root, sink: Sink) -> Steps[bytes]:
    """Give ``sink`` the blocks of ``root`` that it lacks, and return the name of the top one.

    ``root`` must not change meanwhile.
    """
    names = []
    for frame in write_snapshot(root):
        names.append(put(sink, frame))
        yield
    return put_directory(sink, [], names, b"")


def open_root(top: bytes, source: Source, saved: Saved | None = None) -> Root:
    """Open the root whose top block is named ``top``. Raises ``CorruptionError``."""
    names = read_directory(source, top).leaves
    return read_snapshot((found(source, name).read().tobytes() for name in names), saved)


def adopt(root: Root, source: Source) -> None:
    """Let ``root`` use the blocks of ``source``. No kind of piece works on blocks yet."""
