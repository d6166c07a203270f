"""Computes the free disk space that a Raft group needs before a database moves into it.

The move must not fill the disks so far that the group refuses writes.
"""

from typing import Final

_MIB: Final = 2**20
# A move leaves this free for the writes of other databases.
_HEADROOM_BYTES: Final = 64 * _MIB
# The maximum bytes of received blocks that a target buffers until a checkpoint stores them.
_BUFFERED_BYTES_MAX: Final = 96 * _MIB
# The number of copies of the buffered blocks for which disk space is reserved. Each server of the
# target group will write its own copy, and the servers may share one disk.
_COPIES: Final = 3


def working_bytes(buffered_bytes: int) -> int:
    """The space that must stay free while some blocks of a move wait for a checkpoint."""
    return _HEADROOM_BYTES + _COPIES * min(buffered_bytes, _BUFFERED_BYTES_MAX)


def needed_bytes(size_bytes: int) -> int:
    """The space that must be free before a database of this size begins to move."""
    return size_bytes + working_bytes(size_bytes)


def shortage(group: int, needed: int, room: float) -> str:
    """The reason to refuse a move that needs more bytes than a group has; empty if it fits."""
    if needed <= room:
        return ""
    return (
        f"Group {group} has no room for it: the move needs {needed // _MIB:,} MiB, and "
        f"{int(room) // _MIB:,} MiB can be used there"
    )
