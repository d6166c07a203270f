"""Shared memory in which a server posts its commit index, its lease and its newest entries.

One thread of the server writes, and its readers read without a lock. Every part has a checksum, so
a reader detects data that is being written or was overwritten, and requests it by a message
instead::

    head     commit index, end of the lease, last news of the leader
    slots    for each of the newest entries, by its index: where its data is
    ring     the data of those entries

A reader looks at this memory, the *shared log*, only after it has received a request. The system
calls that carried the request act as memory barriers, so the reader sees every commit that the
server posted before acknowledging it to the client.
"""

import mmap
import os
import struct
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from rayft.actors.platform.memory_files import memory_file
from rayft.actors.raft.messages import Entry, EntryKind

# The shared log's capacity in entries and in bytes. A reader applies the log at least twice a
# second, so the shared log must hold half a second of small writes at their highest rate.
SLOTS = 4_096
RING_BYTES = 2**21
ENTRY_BYTES_MAX = RING_BYTES // 8

_HEAD = struct.Struct("<qdd")
_SLOT = struct.Struct("<qqBII")  # index, term, kind, place in the ring, length
_SUM_BYTES = 4
_HEAD_BYTES = _HEAD.size + _SUM_BYTES
_SLOT_BYTES = _SLOT.size + _SUM_BYTES
_RING_AT = _HEAD_BYTES + SLOTS * _SLOT_BYTES
SHARED_LOG_BYTES = _RING_AT + RING_BYTES


class PostedState(NamedTuple):
    """A server's most recently posted state. Times are those of ``server_clock``."""

    commit_index: int
    # The end of the leader's lease. Until then, ``commit_index`` includes every acknowledged write.
    lease_until: float
    # ``commit_index`` includes the writes acknowledged before this time. It is negative infinity if
    # the server knows no leader.
    fresh_at: float


class SharedLog:
    """The shared memory that a server writes and its readers read.

    Other processes of the same user and host open it at ``path``.
    """

    def __init__(self, memory: mmap.mmap | bytearray, path: str = "") -> None:
        self.path = path
        self._memory = memory
        self._free_at = _RING_AT

    def post(self, posting: PostedState, entries: Sequence[Entry]) -> None:
        """Publish the server's state, and its newly committed entries."""
        memory = self._memory
        head = _HEAD.pack(*posting)
        # Write the commit index first, so that no reader serves an entry that another reader does
        # not yet know to be committed.
        memory[:_HEAD_BYTES] = head + _checksum(head)
        for entry in entries:
            size = len(entry.data)
            # Readers fetch a large entry by a message instead.
            if size > ENTRY_BYTES_MAX:
                continue
            # Wrap around to the start of the ring if the entry does not fit before its end.
            at = self._free_at if self._free_at + size <= SHARED_LOG_BYTES else _RING_AT
            self._free_at = at + size
            memory[at : at + size] = entry.data
            slot = _SLOT.pack(entry.index, entry.term, entry.kind, at, size)
            place = _slot_at(entry.index)
            memory[place : place + _SLOT_BYTES] = slot + _checksum(slot, entry.data)

    def posting(self) -> PostedState | None:
        """The server's posted state; None before the first post, or during a post."""
        stored = self._memory[:_HEAD_BYTES]
        head = stored[:-_SUM_BYTES]
        return PostedState(*_HEAD.unpack(head)) if stored[-_SUM_BYTES:] == _checksum(head) else None

    def entries(self, after: int, until: int) -> list[Entry]:
        """The entries after index ``after``, up to ``until`` or the first missing one."""
        memory = self._memory
        valid_entries = []
        for index in range(after + 1, until + 1):
            place = _slot_at(index)
            stored = memory[place : place + _SLOT_BYTES]
            slot_index, term, kind, at, size = _SLOT.unpack_from(stored)
            if slot_index != index:
                break
            data = bytes(memory[at : at + size])
            if stored[-_SUM_BYTES:] != _checksum(stored[:-_SUM_BYTES], data):
                break
            valid_entries.append(Entry(index, term, EntryKind(kind), data))
        return valid_entries


def create_shared_log() -> SharedLog | None:
    """Create a shared log in anonymous shared memory; None outside Linux."""
    if sys.platform != "linux":
        return None
    descriptor, path = memory_file(b"rayft-shared_log")
    os.ftruncate(descriptor, SHARED_LOG_BYTES)
    return SharedLog(mmap.mmap(descriptor, SHARED_LOG_BYTES), path)


def open_shared_log(path: str) -> SharedLog | None:
    """Map a server's shared memory read-only; None if there is none or it cannot be opened."""
    try:
        with Path(path).open("rb") as file:
            return SharedLog(mmap.mmap(file.fileno(), SHARED_LOG_BYTES, access=mmap.ACCESS_READ))
    except OSError, ValueError:
        return None


def _slot_at(index: int) -> int:
    return _HEAD_BYTES + index % SLOTS * _SLOT_BYTES


def _checksum(fields: bytes | bytearray, data: bytes = b"") -> bytes:
    return crc32(data, crc32(fields)).to_bytes(_SUM_BYTES)
