"""Frees memory after a checkpoint, by switching databases to the checkpoint's mapped files.

After a checkpoint, the databases that it has written *adopt* their blocks: they read from the
mapped files the data that they held in memory. So do the open databases whose blocks a merge of
files may have moved. This runs in the state machine's thread.

The small objects that describe a graph's chunks were allocated among the writes' temporary objects,
and each keeps some pages of the heap from being returned. So the last checkpoint after bulk work
also *reopens* the graphs that are mostly new: they take their pieces from a root that was opened
from the files.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.storage.block_directory import BlockDirectory
from rayft.actors.database.storage.checkpoint_writer import WrittenCheckpoint
from rayft.actors.database.storage.roots import ChangedRoots, Roots
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored.roots import adopt

# Switching to a checkpoint blocks writes. After this time, they may run before the next database is
# switched.
STEP_SECONDS = 0.02


class _Reopened(NamedTuple):
    """A database's graph as a checkpoint has written it, and as it was opened from the files."""

    database: ServerDatabase
    written: Root
    opened: Root


class Adoption:
    """Switches ``databases`` to the mapped blocks of the newest checkpoint, to free memory.

    ``submit`` queues a task in the state machine's thread.
    """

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
        self._to_reopen: list[ServerDatabase] = []

    @confined_to(MACHINE)
    def choose_reopened(self) -> None:
        """Choose the graphs that the next checkpoint reopens. Call this between checkpoints."""
        for database in self._databases.open:
            if database.take_turn_to_reopen():
                database.set_changed()
                self._to_reopen.append(database)

    def reopen(self, roots: Roots, written: WrittenCheckpoint) -> list[_Reopened]:
        """Open the chosen graphs from a checkpoint, in the thread that has written it."""
        assert isinstance(roots, ChangedRoots)
        chosen = self._to_reopen
        self._to_reopen = []
        found = []
        for database in chosen:
            number = database.record.number
            if isinstance(root := roots.changes.get(number), Root):
                with suppress(CorruptionError):  # the store has already reported the damage
                    opened = written.graphs[number].open(unfilled_index)
                    found.append(_Reopened(database, root, opened))
        return found

    @confined_to(MACHINE)
    def begin(
        self, roots: Roots, written: WrittenCheckpoint, reopened: list[_Reopened], done: Task
    ) -> None:
        """Switch the databases to ``written``, the new checkpoint of ``roots``; call ``done``."""
        assert isinstance(roots, ChangedRoots)
        self._databases.set_saved(roots, written.graphs)
        for database, root, opened in reopened:
            if database.is_open:
                database.adopt_pieces(root, opened)
        waiting = [
            database
            for database in self._databases.open
            if database.record.number in roots.changes
            or database.newest_file >= written.oldest_merged
        ]
        self._step(waiting, done)

    @any_thread
    def release_pages(self) -> None:
        """Release the resident pages of the newest checkpoint's mapped files."""
        for file in self._blocks.base.files.values():
            file.release_pages()

    def _step(self, waiting: list[ServerDatabase], done: Task) -> None:
        """Switch databases for a limited time, and queue the rest behind the waiting writes."""
        until = self._clock() + STEP_SECONDS
        base = self._blocks.base
        while waiting:
            database = waiting.pop()
            if database.is_open:
                adopt(database.head, base)
                database.missed = None
                database.newest_file = max(base.files, default=0)
            if self._clock() > until:
                self._submit(lambda: self._step(waiting, done))
                return
        done()
