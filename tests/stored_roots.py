"""A pytest plugin that lets every transaction begin on a root that was opened from blocks.

``make stored`` runs the engine's tests with it. As a program, it runs the TCK in the same way.
Their graphs are tiny, so the limits below which cells and entries stay out of blocks are lowered.
"""

from __future__ import annotations

import sys
from typing import Any

from rayft.graph.storage.adjacency import groups
from rayft.graph.storage.store import Root
from rayft.graph.storage.stored import chunks, heaps
from rayft.graph.storage.stored.roots import open_root
from rayft.graph.transaction import Transaction
from tests.block_store import BlockStore
from tests.tck.__main__ import main

_STORE_BYTES_MAX = 256 * 1024 * 1024


class _Reopener:
    def __init__(self) -> None:
        self.store, self.size = BlockStore(), 0
        self.last: tuple[Root, bytes] | None = None

    def reopen(self, root: Root) -> None:
        """Give a root that has changed the pieces of its stored form."""
        if self.size > _STORE_BYTES_MAX:
            self.store, self.size = BlockStore(), 0
        top = self.store.write(root)
        self.size += self.store.written
        if self.last is not None and self.last[0] is root and self.last[1] == top:
            return
        opened = open_root(top, self.store)
        opened.database, opened.dangling, opened.schema = root.database, root.dangling, root.schema
        root._become_fork_of(opened)
        self.last = root, top


def pytest_configure() -> None:
    chunks.PATCH_CELLS_MAX = chunks._LONE_CELLS_MAX = groups._TAIL_MAX = 2
    heaps._UNHASHED_MAX = 1
    begin, reopener = Transaction.__init__, _Reopener()

    def begin_reopened(self: Transaction, engine: Any, root: Root, *rest: Any, **more: Any) -> None:
        if type(root) is Root:
            reopener.reopen(root)
        begin(self, engine, root, *rest, **more)

    Transaction.__init__ = begin_reopened  # type: ignore[method-assign]


if __name__ == "__main__":
    pytest_configure()
    sys.exit(main(sys.argv[1:]))
