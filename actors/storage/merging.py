"""Decides which blocks a checkpoint moves out of old files into its new one.

A file is removed when none of its blocks is live. Two kinds of files are emptied before that:

* Files that are mostly dead. So the files take at most twice the space of the data, besides one
  that is being emptied, and no more bytes are moved than have died.
* Small files, when there are many. The smallest are merged first, and a file joins them only if it
  is not much larger than they are together. So a block is moved a logarithmic number of times.

What counts as small grows with the data, which bounds the number of files at any size. One
checkpoint moves a bounded number of bytes, and the next one goes on where it has stopped.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf

import numpy as np

from rayft.actors.storage.block_files import ALIGNMENT, Places
from rayft.graph.values.vector import IntArray

__all__ = ["rows_to_move"]

# A file is small if its live blocks have fewer bytes than this, or than a part of all live blocks.
SMALL_BYTES = 16 * 2**20
SMALL_PARTS = 64
SMALL_FILES_MAX = 8
LIVE_PART_MIN = 0.5


def rows_to_move(
    live: Places, sizes: Mapping[int, int], written: int, room: float = inf
) -> IntArray:
    """The rows to move, of the ``live`` blocks in old files, which are in the order of files.

    ``sizes`` has the bytes of each old file, ``written`` those of the checkpoint's new blocks, and
    ``room`` what the disk can spare.
    """
    padded = -(-np.maximum(live["size"], 1).astype(np.int64) // ALIGNMENT) * ALIGNMENT
    numbers, starts = np.unique(live["file"], return_index=True)
    used = dict(zip(numbers.tolist(), np.add.reduceat(padded, starts).tolist(), strict=True))
    small_bytes = max(SMALL_BYTES, sum(used.values()) // SMALL_PARTS)
    by_use = sorted(used, key=used.__getitem__)
    chosen = _small_files([number for number in by_use if used[number] < small_bytes], used)
    chosen += [n for n in by_use if used[n] < LIVE_PART_MIN * sizes[n] and n not in chosen]
    if not chosen:
        return np.empty(0, np.int64)
    rows: IntArray = np.concatenate([np.flatnonzero(live["file"] == number) for number in chosen])
    before = np.cumsum(padded[rows]) - padded[rows]
    return rows[: int(np.searchsorted(before, min(3 * small_bytes + written, room)))]


def _small_files(small: list[int], used: Mapping[int, int]) -> list[int]:
    """Those to merge of the ``small`` files, which are in ascending order of ``used`` bytes."""
    if len(small) <= SMALL_FILES_MAX:
        return []
    count = len(small) - SMALL_FILES_MAX + 1
    together = sum(used[number] for number in small[:count])
    while count < len(small) and used[small[count]] <= 2 * together:
        together += used[small[count]]
        count += 1
    return small[:count]
