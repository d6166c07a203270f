"""Which open transaction has written what: so that the next one waits, as it would for a lock.

Locks only save retries. Whether a transaction may be committed is decided at COMMIT
(``conflicts.py``), so a lock that is missing costs a retry, and one too many a short wait. Only the
first statement of a transaction waits: that has no lock yet, so nobody waits in a circle.
"""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from rayft.graph.storage.write_set import Footprint, WriteSet

if TYPE_CHECKING:
    from rayft.actors.execution.sessions import OpenTransaction

__all__ = ["Held", "WriteLocks"]

# A statement that writes more takes no locks: who loses against it runs again.
LOCKS_MAX = 1_000


class Held(Exception):
    """A statement would write what ``holder`` has written."""

    def __init__(self, holder: OpenTransaction, key: int) -> None:
        super().__init__()
        self.holder = holder
        self.key = key


class WriteLocks:
    """See the module. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._holders: dict[int, OpenTransaction] = {}

    def take(self, opened: OpenTransaction, *, may_wait: bool) -> None:
        """For what the newest statement of ``opened`` has written.

        With ``may_wait`` it raises ``Held``, and takes none, if somebody has one of the locks, or
        had it, and committed what ``opened`` does not see.
        """
        operations = opened.transaction.write_set.steps[opened.locked :]
        if not operations:
            return
        merged = opened.transaction.write_set.merged
        footprint = WriteSet(operations, merged).footprint()
        keys = _keys(footprint) if footprint.size <= LOCKS_MAX else []
        with self._lock:
            if may_wait:
                for key in keys:
                    holder = self._holders.get(key)
                    if holder is None or holder is opened:
                        continue
                    if not holder.ended or holder.shown > opened.version:
                        raise Held(holder, key)
            for key in keys:
                self._holders[key] = opened
        opened.locked += len(operations)

    def holds(self, opened: OpenTransaction, key: int) -> bool:
        return self._holders.get(key) is opened and not opened.ended

    def sweep(self, oldest: int | None) -> None:
        """Forget the locks of transactions that have ended, and that everybody sees.

        ``oldest``: the version that the oldest open transaction sees; None: there is none.
        """
        with self._lock:
            self._holders = {
                key: holder
                for key, holder in self._holders.items()
                if not holder.ended or (oldest is not None and holder.shown > oldest)
            }


def _keys(footprint: Footprint) -> list[int]:
    kinds = (footprint.nodes, footprint.relationships, footprint.merged)
    return [3 * key + kind for kind, ids in enumerate(kinds) for key in ids.tolist()]
