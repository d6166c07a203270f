"""Blocks: immutable byte strings that are named by a hash of their contents.

Whoever keeps blocks gives a ``Sink`` to write to and a ``Source`` to read from. Blocks refer to
each other by name only, so they can be moved between files and hosts without being understood.

A *directory* is a block that lists other blocks::

    u32 number of directories, u32 number of leaves, their names, a description

A leaf lists nothing. So the blocks of a root can be found without knowing what they hold.
"""

from __future__ import annotations

import hashlib
import struct
from collections.abc import Generator, Iterator, Sequence
from typing import NamedTuple, Protocol, TypeVar

from rayft.graph.errors import CorruptionError

__all__ = [
    "NAME_BYTES",
    "Directory",
    "Extent",
    "Sink",
    "Source",
    "Steps",
    "block_name",
    "blocks_of",
    "found",
    "put",
    "put_directory",
    "read_directory",
]

# 192 bits of SHA-256: nobody can make two blocks with one name, and names keep arrays aligned.
NAME_BYTES = 24

_COUNTS = struct.Struct("<II")

T = TypeVar("T")
# Work that may be paused after each step, and its result.
Steps = Generator[None, None, T]


class Sink(Protocol):
    """Takes the blocks of a root."""

    def keep(self, name: bytes) -> bool:
        """Count a block as used by the root. Returns False if it must be ``put``."""

    def put(self, name: bytes, data: bytes) -> None:
        """Store a block, which is used by the root."""


class Extent(Protocol):
    """The place of a block. The block can be read for as long as this object lives."""

    def read(self) -> memoryview:
        """The block's verified bytes, read-only and aligned to 8. Raises ``CorruptionError``."""

    @property
    def moved(self) -> bool:
        """Whether the block has another place by now, so that this one should be given up."""


class Source(Protocol):
    """Has the blocks of roots."""

    def find(self, name: bytes) -> Extent | None:
        """The place of a block, or None if it is missing. Does not read the block."""


def block_name(data: bytes | memoryview) -> bytes:
    """The name of the block with these contents."""
    return hashlib.sha256(data).digest()[:NAME_BYTES]


def put(sink: Sink, data: bytes) -> bytes:
    """Give a block to a sink that does not have it yet, and return its name."""
    name = block_name(data)
    if not sink.keep(name):
        sink.put(name, data)
    return name


def found(source: Source, name: bytes) -> Extent:
    """The place of a block that must be there. Raises ``CorruptionError``."""
    extent = source.find(name)
    if extent is None:
        raise CorruptionError(f"block {name.hex()} of the stored graph is missing")
    return extent


class Directory(NamedTuple):
    """The names of the directories and leaves that a directory lists, and what it says of them."""

    directories: list[bytes]
    leaves: list[bytes]
    description: memoryview


def put_directory(
    sink: Sink, directories: Sequence[bytes], leaves: Sequence[bytes], description: bytes
) -> bytes:
    """Store a directory of blocks that the sink has already, and return its name."""
    counts = _COUNTS.pack(len(directories), len(leaves))
    return put(sink, b"".join([counts, *directories, *leaves, description]))


def read_directory(source: Source, name: bytes) -> Directory:
    """Read a directory. Raises ``CorruptionError``."""
    data = found(source, name).read()
    directories, leaves = _COUNTS.unpack_from(data) if len(data) >= _COUNTS.size else (0, 0)
    end = _COUNTS.size + NAME_BYTES * (directories + leaves)
    if end > len(data):
        raise CorruptionError(f"block {name.hex()} of the stored graph is not a directory")
    listed = data[_COUNTS.size : end].tobytes()
    names = [listed[at : at + NAME_BYTES] for at in range(0, len(listed), NAME_BYTES)]
    return Directory(names[:directories], names[directories:], data[end:])


def blocks_of(top: bytes, source: Source, seen: set[bytes] | None = None) -> Iterator[bytes]:
    """Yield the name of each block of a stored root once, and a directory's before it is read.

    Args:
        seen: names to leave out, with all that they list. What is yielded is added to it.

    Raises:
        CorruptionError: a directory is missing or damaged.
    """
    seen = set() if seen is None else seen
    waiting = [top]
    while waiting:
        name = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        yield name
        directory = read_directory(source, name)
        waiting += directory.directories
        for leaf in directory.leaves:
            if leaf not in seen:
                seen.add(leaf)
                yield leaf
