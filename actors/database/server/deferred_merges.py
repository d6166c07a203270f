"""Postpones the merging of relationship lists while a bulk load runs, and catches up afterwards.

Reads are quickest if each adjacency group has one run. To keep it so during a bulk load, every
checkpoint would rewrite all lists. So checkpoints defer most merges while a load is under way
(``graph/storage/stored/groups.py``), and one checkpoint does them when the load has ended.
"""

from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from weakref import WeakSet

from rayft.actors.database.execution.database import ServerDatabase
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.stored.groups import prepare_deferred_merges

# With less stored data, all merges are cheap enough to be done at once.
STORED_BYTES_MIN = 32 * 2**20


class DeferredMerges:
    """Tracks the databases whose merges were deferred.

    The thread that writes a checkpoint uses this object, and the state machine's thread uses it
    between checkpoints. ``is_busy`` says whether the server has no time for merges.
    """

    def __init__(self, stored_bytes: Callable[[], int], is_busy: Callable[[], bool]) -> None:
        self._stored_bytes = stored_bytes
        self._is_busy = is_busy
        self._is_deferring = False
        self._checked = WeakSet[ServerDatabase]()  # those that have no deferred merges

    def defers(self) -> bool:
        """Whether the running checkpoint defers merges. Once it does, it does so to its end.

        A load that waits for the checkpoint would otherwise seem to have ended.
        """
        if not self._is_deferring:
            self._is_deferring = self._is_busy() and self._stored_bytes() >= STORED_BYTES_MIN
        return self._is_deferring

    def end_checkpoint(self, numbers: Container[int]) -> None:
        """Record the end of a checkpoint of the databases with these numbers."""
        if self._is_deferring:
            self._checked = WeakSet(
                [database for database in self._checked if database.record.number not in numbers]
            )
        self._is_deferring = False

    def mark_due(self, opened: Iterable[ServerDatabase]) -> bool:
        """Mark the databases whose merges are now due as changed. Returns whether there are any.

        Newly opened ones are checked, too, because the server may have stopped during a load.
        Branches wait for their next checkpoint, so that they keep sharing their parent's blocks.
        """
        if self._is_busy() or self._stored_bytes() < STORED_BYTES_MIN:
            return False
        is_due = False
        for database in opened:
            if database not in self._checked and not database.record.is_branch:
                self._checked.add(database)
                with suppress(CorruptionError):  # a reader of that group reports it
                    if sum(map(prepare_deferred_merges, database.head.topology.sides())):
                        database.set_changed()
                        is_due = True
        return is_due
