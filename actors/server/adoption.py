"""Lets a server's databases use each new checkpoint, in the state machine's thread.

After a checkpoint, the databases that it has written *adopt* their blocks: they read from the
mapped files what they held in memory. So do the open ones whose blocks a merge may have moved.
"""

from __future__ import annotations

from collections.abc import Callable

from rayft.actors.execution.database import Database, Databases
from rayft.actors.server.worker import Task
from rayft.actors.storage.block_directory import BlockDirectory
from rayft.actors.storage.checkpoint_writer import Written
from rayft.actors.storage.roots import ChangedRoots, Roots
from rayft.graph.storage.stored.roots import adopt

__all__ = ["Adoption"]

# Adoption holds up writes. After this time, it lets them go first before the next database.
STEP_SECONDS = 0.02


class Adoption:
    """Lets ``databases`` use the newest checkpoint in ``blocks``. ``submit`` queues a task."""

    def __init__(
        self,
        databases: Databases,
        blocks: BlockDirectory,
        submit: Callable[[Task], None],
        clock: Callable[[], float],
    ) -> None:
        self._databases = databases
        self._blocks = blocks
        self._submit = submit
        self._clock = clock

    def begin(self, roots: Roots, written: Written, done: Task) -> None:
        """Have the databases adopt the checkpoint that was written of ``roots``; call ``done``."""
        assert isinstance(roots, ChangedRoots)
        self._databases.set_saved(roots, written.graphs)
        waiting = [
            database
            for database in self._databases.open
            if database.record.number in roots.changes
            or database.newest_file >= written.oldest_merged
        ]
        self._step(waiting, done)

    def _step(self, waiting: list[Database], done: Task) -> None:
        until, base = self._clock() + STEP_SECONDS, self._blocks.base
        while waiting:
            database = waiting.pop()
            if database.is_open:
                adopt(database.head, base)
                database.newest_file = max(base.files, default=0)
            if self._clock() > until:
                self._submit(lambda: self._step(waiting, done))
                return
        done()
