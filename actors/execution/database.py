"""A database: one graph, and all that belongs to it on a server.

Writes are applied to the *head*. Readers get a *view*, which has committed entries only and never
changes. On a follower both have the same contents, and a view is forked off when a reader asks. On
the leader the head runs ahead: each batch of writes makes a new *version*, which becomes the view
when its log entry is committed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from rayft.actors.execution.conflicts import ConflictLog
from rayft.actors.execution.write_locks import WriteLocks
from rayft.graph.engine import Engine
from rayft.graph.storage.compaction import adopt_columns, compact
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.write_set import WriteSet

__all__ = ["DEFAULT_DATABASE", "Database", "View"]

DEFAULT_DATABASE = "neo4j"


@dataclass(frozen=True, slots=True)
class View:
    """The committed graph as of log index ``index``. Any thread may read it."""

    root: Root
    index: int
    # The other fields are set on a leader only.
    term: int = 0
    version: int = 0
    ids: IdAllocator | None = None


class Database:
    """A server's graph with its head, committed view, engine, locks and conflict log.

    Only the state machine's thread changes it. Other threads use ``leader_view``, ``engine`` and
    ``locks``, and look up ``conflicts``.
    """

    engine: Engine  # holds the plans; ``Executor.set_functions`` makes it

    def __init__(self, name: str = DEFAULT_DATABASE) -> None:
        self.name = name
        self.head = Root.empty()
        self.version = 0  # of the head
        self.view_version = 0
        self.leader_view: View | None = None  # the newest view, while this server leads
        self.ids: IdAllocator | None = None  # while this server leads
        self.conflicts = ConflictLog()
        self.locks = WriteLocks()
        self._view: Root | None = None

    def view(self) -> Root:
        """The root of the committed graph."""
        if self._view is None:
            self._view = self.head.fork()
        return self._view

    def apply(self, write_set: WriteSet, encoded: bytes) -> None:
        """Apply a write set to the head, and enter it into the change log."""
        self.head.apply(write_set)
        self.head.changes = self.head.changes.applied(write_set, encoded)

    def compact(self, thorough: bool, goes_on: Callable[[], bool]) -> bool:
        """Compact the head (``graph/storage/compaction.py``); return whether that freed memory."""
        if not compact(self.head, thorough=thorough, goes_on=goes_on):
            return False
        self._show_compacted()
        return True

    def adopt_columns(self, start: Root, compacted: Root) -> None:
        """Take the columns of a compacted fork of ``start`` that were not written since."""
        adopt_columns(self.head, start, compacted)
        self._show_compacted()

    def _show_compacted(self) -> None:
        if self.version == self.view_version:  # otherwise the next commit replaces the view
            self._view = None if self.ids is None else self.head.fork()
            if self.leader_view is not None:
                self.leader_view = replace(self.leader_view, root=self.view())

    def set_view_to_head(self) -> None:
        """Make the head the committed view."""
        self._view = None

    def set_view(self, root: Root, version: int) -> None:
        """Make a version that this leader has produced the committed view."""
        self._view, self.view_version = root, version

    def lead(self) -> None:
        """Begin to execute writes as the leader. Transactions of earlier terms will conflict."""
        self.version += 1
        self.conflicts.forget(self.version)
        self.set_view(self.head.fork(), self.version)
        self.ids = IdAllocator(self.head.next_node_id, self.head.next_relationship_id)

    def follow(self) -> None:
        """Stop executing writes as the leader, and drop those that are not committed."""
        if self.version != self.view_version:
            self.head, self.view_version = self.view().fork(), self.version
        self.leader_view = self.ids = None
