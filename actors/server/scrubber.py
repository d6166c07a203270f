"""Reads and verifies all blocks of the newest checkpoint in the background, once a day.

A block is verified when it is first used. But the blocks of an idle database may not be used for
months, and by then the other servers' copies may be damaged, too.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from rayft.actors.server.worker import Task
from rayft.actors.storage.block_directory import BlockDirectory
from rayft.graph.errors import CorruptionError

__all__ = ["Scrubber"]

# The first pass begins so long after the start, which has better uses for the disk.
FIRST_SECONDS = 60.0
PASS_SECONDS = 24 * 3600.0
# What is read in one step. Steps follow the server's sweeps, two a second.
STEP_BYTES = 4 * 2**20
STEP_BLOCKS = 1_000


class Scrubber:
    """Verifies a server's block files step by step. One thread calls ``sweep``."""

    def __init__(
        self,
        blocks: BlockDirectory,
        spawn: Callable[[str, Task], None],
        clock: Callable[[], float],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self._blocks = blocks
        self._spawn = spawn
        self._clock = clock
        self._on_failure = on_failure
        self._due_at = clock() + FIRST_SECONDS
        self._running = False
        self._done = 0, 0  # the file and the offset of the last block that this pass has verified
        self._last_file = 0  # of this pass, which later files would prolong for ever

    def sweep(self) -> None:
        if not self._running and self._clock() >= self._due_at:
            self._running = True
            self._spawn("scrub", self._run)

    def _run(self) -> None:
        try:
            self._step()
        except CorruptionError:
            pass  # a server without peers has reported the block, and goes on with the others
        except BaseException as error:
            self._on_failure(error)
        self._running = False

    def _step(self) -> None:
        checkpoint = self._blocks.base
        places, (file, offset) = checkpoint.manifest.places, self._done
        is_later = (places["file"] > file) | (
            (places["file"] == file) & (places["offset"] > offset)
        )
        self._last_file = self._last_file or max(checkpoint.files, default=0)
        rows, read = np.flatnonzero(is_later & (places["file"] <= self._last_file)), 0
        for row in rows[:STEP_BLOCKS].tolist():
            if read >= STEP_BYTES:
                return
            self._done = checkpoint.place(row)[1:3]
            read += len(checkpoint.read(row))
        if len(rows) <= STEP_BLOCKS:
            self._done, self._last_file, self._due_at = (0, 0), 0, self._clock() + PASS_SECONDS
