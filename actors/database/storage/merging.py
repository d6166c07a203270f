"""Decides which blocks a checkpoint moves out of old files into its new one.

A file is removed when none of its blocks is live. Two kinds of files are emptied before that:

* Files that are mostly dead. So the files take at most twice the space of the data, besides one
  that is being emptied, and no more bytes are moved than have died. During a bulk load the rest of
  such a file soon dies, too. So they are then emptied only if half of all files' bytes are dead.
* Small files, when there are many. The smallest are merged first, and a file joins them only if it
  is not much larger than they are together. So a block is moved a logarithmic number of times.

The size limit for a small file grows with the data, which bounds the number of files at any size.
One checkpoint moves a bounded number of bytes, and the next one goes on where it has stopped.
"""

from collections.abc import Callable, Iterable, Mapping
from math import inf

from rayft.actors.database.storage.block_files import Place, padded

# A file is small if its live bytes are below ``SMALL_BYTES``, or below the total divided by
# ``SMALL_DIVISOR``. Few files of a bulk load (``compaction.BULK_BYTES_MIN``) should begin as small
# ones, because their bytes are hashed and written twice.
SMALL_BYTES = 8 * 2**20
SMALL_DIVISOR = 64
SMALL_FILES_MAX = 8
LIVE_FRACTION_MIN = 0.5
# A checkpoint that frees space starts on no further file once it has moved this many bytes.
EMPTIED_BYTES = 256 * 2**20


def blocks_to_move(
    used: Mapping[int, int],
    sizes: Mapping[int, int],
    places_in: Callable[[int], Iterable[Place]],
    written: int,
    room: float = inf,
    *,
    is_loading: bool = False,
) -> list[Place]:
    """Choose the blocks to move out of mostly dead or small files, and return their locations.

    Args:
        used: the live bytes of each old file that has any.
        sizes: the bytes of each old file.
        places_in: gives the live blocks of a file.
        written: the bytes of the checkpoint's new blocks.
        room: the bytes that the disk can spare.
        is_loading: whether a bulk load is under way.
    """
    small_bytes = max(SMALL_BYTES, sum(used.values()) // SMALL_DIVISOR)
    emptiest_first = sorted(used, key=used.__getitem__)
    chosen = _small_files_to_merge(
        [number for number in emptiest_first if used[number] < small_bytes], used
    )
    if not is_loading or sum(used.values()) < LIVE_FRACTION_MIN * sum([sizes[n] for n in used]):
        chosen += [
            n for n in emptiest_first if used[n] < LIVE_FRACTION_MIN * sizes[n] and n not in chosen
        ]
    moved: list[Place] = []
    # Bound the work of one checkpoint. ``place[3]`` below is a block's size.
    budget_bytes = min(3 * small_bytes + written, room)
    for place in (place for number in chosen for place in places_in(number)):
        if budget_bytes <= 0:
            break
        moved.append(place)
        budget_bytes -= padded(place[3])
    return moved


def lasting_file_bytes(live_bytes: int) -> int:
    """The size for long-lived files: an eighth above the size below which files are merged."""
    return max(SMALL_BYTES, live_bytes // SMALL_DIVISOR) * 9 // 8


def files_to_empty(used: Mapping[int, int], wanted: Iterable[int], room: float) -> list[int]:
    """Choose which of the ``wanted`` files one checkpoint empties, the cheapest first.

    Only whole files are chosen, because to move a part of one would take space and free none.
    """
    chosen = []
    moved = 0
    for size, number in sorted((used[number], number) for number in wanted if number in used):
        if moved + size > room or moved >= EMPTIED_BYTES:
            break
        chosen.append(number)
        moved += size
    return chosen


def _small_files_to_merge(small: list[int], used: Mapping[int, int]) -> list[int]:
    """Choose which ``small`` files to merge. They are in ascending order of ``used`` bytes."""
    if len(small) <= SMALL_FILES_MAX:
        return []
    count = len(small) - SMALL_FILES_MAX + 1
    merged_bytes = sum(used[number] for number in small[:count])
    while count < len(small) and used[small[count]] <= 2 * merged_bytes:
        merged_bytes += used[small[count]]
        count += 1
    return small[:count]
