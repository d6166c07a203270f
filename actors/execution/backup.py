"""Backups: a graph as the bytes of a file, streamed to whoever asks.

``BACKUP DATABASE`` is answered by the server behind the gateway that is asked, leader or not, with
rows of bytes; one after another they are a backup file (``snapshot_file.py``):

    head     cluster id, log index and term, digest, counts, when it was made
    stream   the image of the graph as of that index

The graph is a root, so nobody waits for a backup and a backup waits for nobody: it shows the graph
of one moment, at which its bookmark had been applied, however long the client takes to fetch it.
The rows are made as they are fetched. What a backup does not hold is what belongs to the cluster
and not to the graph: the outcomes of transactions, the members.
"""

from __future__ import annotations

import threading
import weakref
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from functools import partial

from rayft.actors import limits
from rayft.actors.execution.context import RequestContext, Stage
from rayft.actors.execution.executor import Executor
from rayft.actors.execution.failures import failure, no_room
from rayft.actors.execution.results import Cursor
from rayft.actors.rpc.replies import Reply
from rayft.actors.storage.backup_file import MAGIC, BackupHead
from rayft.actors.storage.snapshot_file import file_pieces
from rayft.graph.cypher.temporal.values import date_time_of
from rayft.graph.result import Batch, Result
from rayft.graph.storage.digest import digest
from rayft.graph.storage.snapshot import write_snapshot
from rayft.graph.storage.store import Root

__all__ = ["Backups", "LogPlace", "backup_rows"]

# The size of a row of a backup: large enough to be efficient, small enough for any driver.
ROW_BYTES = 128 * 1024


@dataclass(frozen=True, slots=True)
class LogPlace:
    """The position in a cluster's log at which a backup shows the graph."""

    index: int
    term: int
    cluster_id: str


def backup_rows(root: Root, place: LogPlace, created: str) -> Iterator[Batch]:
    """Return the rows of a backup. The whole graph is read at once, for the digest in its head."""
    head = BackupHead(
        root.database.replace("-", "") or place.cluster_id,
        place.index,
        place.term,
        digest(root).hex(),
        root.node_count,
        root.relationship_count,
        created,
    )
    rest = bytearray()
    for piece in file_pieces(MAGIC, asdict(head), write_snapshot(root)):
        rest += piece
        start = 0
        while len(rest) - start >= ROW_BYTES:
            yield 1, [[bytes(rest[start : start + ROW_BYTES])]]
            start += ROW_BYTES
        del rest[:start]
    yield 1, [[bytes(rest)]]


class Backups:
    """The backups that clients of this server are fetching. Thread-safe."""

    def __init__(self, executor: Executor) -> None:
        self._executor = executor
        self._lock = threading.Lock()
        self._open: weakref.WeakSet[Iterator[Batch]] = weakref.WeakSet()

    def begin(self, context: RequestContext, root: Root, place: LogPlace) -> None:
        """Have a reader thread answer BACKUP DATABASE with the first rows."""
        self._executor.scheduler.long(partial(self._first_reply, root, place), context)

    def _first_reply(self, root: Root, place: LogPlace, context: RequestContext) -> Reply:
        executor = self._executor
        try:
            root = root.fork()
            root.changes = root.changes.without_transactions()
            rows = backup_rows(root, place, date_time_of(executor.runtime.now()).iso_format())
            with self._lock:
                if len(self._open) >= limits.BACKUPS_MAX:
                    raise no_room(
                        f"This server is already making {limits.BACKUPS_MAX} backups. Wait for one "
                        "to end, or ask another server."
                    )
                self._open.add(rows)
            cursor = Cursor(context, Result(("part",), rows, "r"), place.index)
            cursor.transaction.stage = Stage.RUNNING
            return executor.answer(cursor)
        except Exception as error:
            return failure(context.request, error)
