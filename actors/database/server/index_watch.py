"""Compares the indexes of open databases with their graphs once a day, and reports what is wrong.

Digests leave indexes out, and a write notices only that the entry which it removes is missing. An
index that has proved wrong in either way is built again (``index/range_building.py``). Each server
does all this for itself, since indexes are not replicated.

A *lineage* is the state that the versions of one range index share, such as whether it was rebuilt.
A *note* is a line about this server that ``rayft status`` shows.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from rayft._lazy_modules import LazyModule
from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.base.logs import log
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.runtime import Task
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.index.range_building import INDEX_FAULTS
from rayft.graph.storage.index.sorted_entries import Lineage
from rayft.graph.storage.schema import NODE
from rayft.graph.storage.store import Root
from rayft.graph.storage.writes.index_maintenance import build_index

if TYPE_CHECKING:
    from rayft.graph.storage import index_check
else:
    index_check = LazyModule("rayft.graph.storage.index_check")


# The delay before the first check, and between the searches for databases that are due for one.
LOOK_SECONDS = 60.0
PASS_SECONDS = 24 * 3600.0
# The limits on the work after one of the server's sweeps, of which there are two a second.
SLICE_SECONDS = 0.005
SLICE_STEPS = 32
# The number of entities that a note about duplicates names.
_NAMED_MAX = 4


class IndexWatch:
    """Checks and repairs a server's indexes.

    ``save`` asks for a checkpoint, from which reader processes get a rebuilt index.
    """

    def __init__(
        self,
        databases: Databases,
        spawn: Callable[[str, Task], None],
        clock: Callable[[], float],
        save: Callable[[], None],
    ) -> None:
        self._databases = databases
        self._spawn = spawn
        self._clock = clock
        self._save = save
        self._look_at = clock() + LOOK_SECONDS
        # When each database was last checked, and its unfinished checks. Both are keyed by the
        # database's number, so that they keep no dropped graph alive.
        self._checked_at: dict[int, float] = {}
        self._waiting: dict[int, list[index_check.IndexCheck]] = {}
        self._is_checking = False
        self._fault_count = 0  # ``INDEX_FAULTS.count`` at the last repair
        self._rebuilt_at: dict[tuple[str, str], float] = {}  # by the names of database and index
        self._duplicates: dict[ServerDatabase, list[str]] = {}  # the notes on broken constraints

    @confined_to(MACHINE)
    def sweep(self) -> list[str]:
        """Repair what has proved wrong, go on checking, and return the notes for ``status``."""
        now = self._clock()
        if self._fault_count != INDEX_FAULTS.count:
            self._fault_count = INDEX_FAULTS.count
            rebuilt: list[Lineage] = []
            for database in list(self._databases.open):
                with suppress(CorruptionError):  # the store has already reported the damage
                    rebuilt += self._repair(database, now)
            for lineage in rebuilt:  # only now, because branches may share one
                lineage.is_rebuilt = False
        if not self._is_checking:
            self._continue_checks(now)
        return list(self._notes(now))

    def _repair(self, database: ServerDatabase, now: float) -> Iterator[Lineage]:
        """Rebuild a database's wrong indexes. Yield the lineages of the reported ones."""
        head = database.head
        head.rebuild_wrong_indexes()
        for name, entries in head.ranges.items():
            if entries.lineage.duplicates and database.record.number >= 0:
                self._duplicates.setdefault(database, [])
            if entries.lineage.is_rebuilt:
                self._record_rebuild(database, name, now)
                yield entries.lineage
        for name in head.searches:
            if (index := head.schema.indexes[name]).is_wrong:
                head.schema = head.schema.replaced(build_index(head, index.info, hurried=True))
                self._record_rebuild(database, name, now)

    def _record_rebuild(self, database: ServerDatabase, name: str, now: float) -> None:
        log.warning("a wrong index was built again", database=database.name, index=name)
        self._rebuilt_at[database.name, name] = now
        database.show_rebuilt_index()
        self._save()

    def _notes(self, now: float) -> Iterator[str]:
        for (database_name, name), at in list(self._rebuilt_at.items()):
            if now - at < limits.FAILURE_SHOWN_SECONDS:
                what = "disagreed with the graph, and was built again"
                yield f"in {database_name}, the index `{name}` {what}"
            else:
                del self._rebuilt_at[database_name, name]
        for database in list(self._duplicates):
            if database.is_open:
                with suppress(CorruptionError):
                    self._duplicates[database] = list(_duplicate_notes(database.head))
            if database.dropped or not self._duplicates[database]:
                del self._duplicates[database]
            yield from (
                f"in {database.name}, {text}" for text in self._duplicates.get(database, ())
            )

    def _continue_checks(self, now: float) -> None:
        """Start the next slice of checking in a thread, if any database still has checks."""
        if not self._waiting and now >= self._look_at:
            self._look_at = now + LOOK_SECONDS
            self._begin_checks(now)
        while self._waiting:
            number, checks = next(iter(self._waiting.items()))
            if checks and (database := self._databases.get(number)) and database.is_open:
                self._is_checking = True
                self._spawn("check", partial(self._run_check_slice, database.view(), checks))
                return
            del self._waiting[number]
            if not checks:
                self._checked_at[number] = now

    def _begin_checks(self, now: float) -> None:
        """Queue checks for each open database that was not checked within ``PASS_SECONDS``."""
        checked = self._checked_at.items()
        self._checked_at = {number: at for number, at in checked if now - at < PASS_SECONDS}
        for database in self._databases.open:
            if database.record.number not in self._checked_at:
                names = [*database.head.searches, *database.head.ranges]
                self._waiting[database.record.number] = [index_check.IndexCheck(n) for n in names]

    def _run_check_slice(self, root: Root, checks: list[index_check.IndexCheck]) -> None:
        """Take a few steps, in a thread of their own, since they may have to wait for the disk."""
        until = self._clock() + SLICE_SECONDS
        try:
            for _ in range(SLICE_STEPS):
                checks[-1].step(root)
                if checks[-1].is_done:
                    checks.pop()
                if not checks or self._clock() >= until:
                    break
        except Exception as error:  # derived data never stops a server
            log.warning("an index could not be checked", error=type(error).__name__)
            checks.pop()
        finally:
            self._is_checking = False


def _duplicate_notes(root: Root) -> Iterator[str]:
    """Describe each uniqueness constraint that is still broken. The texts have no values."""
    for name, entries in root.ranges.items():
        holders = map(entries.ids_with, entries.lineage.duplicates)
        if ids := next((ids for ids in holders if len(ids) > 1), None):
            entities = "nodes" if root.schema.indexes[name].info.entity == NODE else "relationships"
            named = ", ".join(map(str, ids[:_NAMED_MAX]))
            yield (
                f"the constraint `{name}` has duplicates, such as the {entities} with the ids "
                f"{named} (change or delete all but one)"
            )
