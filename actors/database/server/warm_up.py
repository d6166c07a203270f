"""Warms up a large graph at start-up, before the server joins its cluster.

A block is verified and parsed at its first use. Clients that use all of a large graph would wait
for that, in one thread, during their first seconds. Here all cores verify the blocks at once.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from rayft.actors.base.logs import log
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.storage.checkpoint import Checkpoint
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.stored.warming import warm

# The maximum time that warm-up adds to a start. The remaining blocks are prepared at first use.
SECONDS_MAX = 5.0
# Smaller checkpoints get no warm-up, because statements read them quickly enough.
BYTES_MIN = 2**30
_THREADS_MAX = 4
# The approximate ratio of the blocks' size to the memory that their views take.
_VIEW_PARTS = 16


def warm_up(
    checkpoint: Checkpoint,
    database: ServerDatabase,
    memory_bytes: int,
    cores: int,
    clock: Callable[[], float],
) -> None:
    """Verify a large checkpoint that fits in half of a machine's memory, and open ``database``.

    Warm-up stops at a damaged block. The damage is handled when the block is first needed.
    """
    if not BYTES_MIN <= checkpoint.size <= memory_bytes // 2:
        return
    began, rows, threads = clock(), checkpoint.table.rows(), min(cores, _THREADS_MAX)

    def has_time() -> bool:
        return clock() < began + SECONDS_MAX

    def verify(first: int) -> bool:
        """Verify every ``threads``-th block from row ``first`` on, until the time is up."""
        places = (row.item()[:4] for row in rows[first::threads])
        return all(has_time() and checkpoint.files[place[1]].is_sound(place) for place in places)

    with ThreadPoolExecutor(threads, "warm-up") as pool:
        is_done = all(pool.map(verify, range(threads)))
    has_room = SPARE_MEMORY.has_room(checkpoint.size // _VIEW_PARTS)
    if is_done and has_room and database.is_available:
        with suppress(CorruptionError):
            is_done = all(has_time() for _ in warm(database.head))
    log.info("warmed up", seconds=round(clock() - began, 1), is_complete=is_done)
