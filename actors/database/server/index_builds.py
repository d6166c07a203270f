"""Starts the builds of missing search indexes at a server's start, and reports their progress.

``rayft status`` and rolling restarts use the report to tell whether the server can search yet.

A search index that is not in the checkpoint is built in the background, and searches wait for it.
That happens after a stop in the middle of a build, and after an upgrade that changes its terms. The
build begins when the database is opened, so a starting server opens such databases at once.
Otherwise a rolling restart would leave all servers to begin with the first search.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from rayft.actors.base.host_report import BUILDING_INDEX, REBUILDING_INDEX
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.graph.errors import CorruptionError
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.index.entries import Index
from rayft.graph.storage.writes.index_maintenance import FILL_ROWS_MAX

# The most time that the search for missing indexes adds to a start. Others are built at first use.
SEARCH_SECONDS_MAX = 5.0


def begin_index_builds(databases: Databases, clock: Callable[[], float]) -> None:
    """Open the databases that lack a large search index. Call this before the threads start."""
    deadline = clock() + SEARCH_SECONDS_MAX
    for database in databases:
        if clock() > deadline or not SPARE_MEMORY.may_fill_index():
            return
        if database.is_available and not (database.is_open or database.record.is_branch):
            with suppress(CorruptionError):  # the first use reports the damage
                if _lacks_large_index(database):
                    # Called for its side effect: it opens the database, which starts the builds.
                    database.view()


def _lacks_large_index(database: ServerDatabase) -> bool:
    """Whether a closed database lacks a search index that is too large to be built at once."""
    stored = database.committed()
    if not isinstance(stored, StoredGraph) or not stored.has_searches():
        return False
    # ``recent_root`` reads the stored graph without building any index. An index whose entries were
    # not stored is then an empty placeholder, listed in ``schema.stand_ins``. ``live_max`` is an
    # upper bound of the number of entries that it will have.
    root = database.recent_root()
    return any(root.live_max(index) > FILL_ROWS_MAX for index in root.schema.stand_ins)


def _unfilled_indexes(database: ServerDatabase) -> list[Index]:
    """The search indexes of an open database whose builds have not finished."""
    try:
        root = database.recent_root()
    except CorruptionError:  # the database was suspended just now
        return []
    indexes = map(root.schema.indexes.get, root.searches)
    return [index for index in indexes if index is not None and not index.filled.is_set()]


class IndexBuilds:
    """Describes a server's running builds. Any thread may use it.

    ``start_index`` is the last entry that the server's log had at its start.
    """

    def __init__(self, start_index: int) -> None:
        self._start_index = start_index
        self.is_starting = True  # until the server has first had all its indexes

    def storage_items(self, databases: Databases, applied_index: int) -> list[tuple[str, Any]]:
        """The items of SHOW STORAGE INFO. They name nothing, since any user may see them."""
        building = [index for one in list(databases.open) for index in _unfilled_indexes(one)]
        if not building:
            # The start is over once nothing is being built and the log of that time is applied.
            self.is_starting &= applied_index < self._start_index
            return []
        slowest = min(building, key=lambda index: index.built)  # ``built`` is a percentage
        state = ", waiting for memory" * slowest.lacks_memory
        text = f"is building a {slowest.info.kind.lower()} index ({slowest.built:.0f}%{state})"
        # The second item appears only while the builds belong to the server's start.
        return [(BUILDING_INDEX, text), *[(REBUILDING_INDEX, text)] * self.is_starting]
