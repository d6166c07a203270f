"""Reads and verifies all blocks of the newest checkpoint in the background, once a day.

A block is verified when it is first used. But the blocks of an idle database may not be used for
months, and by then the other servers' copies may be damaged, too.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.graph.errors import CorruptionError

# The delay before the first pass, which leaves the disk to the server's startup.
FIRST_SECONDS = 60.0
PASS_SECONDS = 24 * 3600.0
# The limits on the data read in one step. Steps follow the server's sweeps, two a second.
STEP_BYTES = 4 * 2**20
STEP_BLOCKS = 4_000


class Scrubber:
    """Verifies a server's block files step by step."""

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
        self._names: Iterator[bytes] | None = None  # the blocks that this pass has yet to verify

    @confined_to(MACHINE)
    def sweep(self) -> None:
        """Start the next step of the verification in a thread, if one is due."""
        if not self._running and self._clock() >= self._due_at:
            self._running = True
            self._spawn("scrub", self._run)

    def _run(self) -> None:
        try:
            self._step()
        except CorruptionError:
            pass  # the table is damaged, which has been reported
        except BaseException as error:
            self._on_failure(error)
        self._running = False

    def _step(self) -> None:
        """Verify a limited number of blocks, continuing where the last step has stopped."""
        checkpoint = self._blocks.base
        # Begin a new pass with a copy of the block names, since a pass can outlast the checkpoint.
        if self._names is None:
            self._names = map(bytes, checkpoint.table.rows()["name"].copy())
            if checkpoint.manifest.settled is not None:
                checkpoint.read_at(checkpoint.manifest.settled)
        read_bytes = 0
        for count, name in enumerate(self._names, 1):
            # The block may have been dropped by a checkpoint since this pass began.
            if (row := checkpoint.table.get(name)) is not None:
                read_bytes += row.size
                with suppress(CorruptionError):  # the failed read has started the block's repair
                    checkpoint.read_at(row.place)
            if read_bytes >= STEP_BYTES or count >= STEP_BLOCKS:
                return
        # The pass is complete.
        self._names, self._due_at = None, self._clock() + PASS_SECONDS
