"""Connects a server's databases with its checkpoints, in the state machine's thread.

Before a checkpoint, the databases that have not changed are exchanged for what the last one stored.
After it, the others *adopt* their blocks: they read from the mapped files what they held in memory.
"""

from __future__ import annotations

from collections.abc import Callable

from rayft.actors.execution.database import Databases
from rayft.actors.server.worker import Task
from rayft.actors.storage.block_directory import BlockDirectory
from rayft.actors.storage.checkpoint_writer import Written
from rayft.actors.storage.roots import Roots
from rayft.graph.storage.store import Root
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

    def to_write(self, roots: Roots) -> Roots:
        """The ``roots`` of a checkpoint, with stored graphs in place of the unchanged ones."""
        found = dict(roots)
        for number, root in roots.items():
            database = self._databases.get(number)
            if database and database.checkpointed and database.checkpointed[0] is root:
                found[number] = database.checkpointed[1]
        return found

    def begin(self, roots: Roots, written: Written, done: Task) -> None:
        """Have the databases adopt the checkpoint that was written of ``roots``; call ``done``."""
        for number, root in roots.items():
            database = self._databases.get(number)
            if isinstance(root, Root) and database and database.committed() is root:
                database.checkpointed = root, written.graphs[number]
        self._step(list(written.changed), done)

    def _step(self, numbers: list[int], done: Task) -> None:
        until = self._clock() + STEP_SECONDS
        while numbers:
            database = self._databases.get(numbers.pop())
            if database is not None and database.is_open:
                adopt(database.head, self._blocks.base)
            if self._clock() > until:
                self._submit(lambda: self._step(numbers, done))
                return
        done()
