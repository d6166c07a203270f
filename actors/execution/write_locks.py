"""Locks on what open transactions have written, so that the next writer waits instead of failing.

Locks only save retries. COMMIT decides whether a transaction conflicts (``conflicts.py``), so a
missing lock costs a retry, and a needless one a short wait. A transaction that waits holds no lock,
so there are no deadlocks. No thread waits: a waiter leaves a function, which is called when the
lock has been handed to it.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from rayft.actors import limits

__all__ = ["WriteLocks"]

Resume = Callable[[], None]


@dataclass(slots=True)
class _Queue:
    """The waiters for one lock, oldest first, with its holder and the time of acquisition."""

    waiters: dict[object, Resume] = field(default_factory=dict)
    holder: object = None
    since: float = 0.0


class WriteLocks:
    """Exclusive locks on conflict keys. An owner is any hashable object. Thread-safe."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._holders: dict[int, object] = {}
        self._held: dict[object, set[int]] = {}
        self._queues: dict[int, _Queue] = {}
        self._awaited: dict[object, int] = {}

    @property
    def waiting(self) -> int:
        """How many owners wait for a lock."""
        return len(self._awaited)

    def acquire(self, owner: object, keys: set[int], resume: Resume) -> set[int] | None:
        """Lock exactly ``keys`` for ``owner``, and return those that it did not hold before.

        If another owner holds one of them, release all, queue for that key, and return None.
        """
        with self._mutex:
            held = self._held.pop(owner, set())
            taken = [key for key in keys if self._holders.get(key, owner) is not owner]
            if taken:
                key = self._awaited[owner] = min(taken)
                self._queues.setdefault(key, _Queue()).waiters[owner] = resume
            elif keys:
                self._held[owner] = set(keys)
                self._holders.update(dict.fromkeys(keys, owner))
            resumed = self._hand_on(held if taken else held - keys)
        _call(resumed)
        return None if taken else keys - held

    def acquire_free(self, owner: object, keys: set[int]) -> None:
        """Lock those of ``keys`` that are free for ``owner``, in addition to its present locks."""
        with self._mutex:
            free = [key for key in keys if key not in self._holders]
            self._holders.update(dict.fromkeys(free, owner))
            self._held.setdefault(owner, set()).update(free)

    def release(self, owner: object) -> None:
        """Give up all locks of an owner. If it waits for one, it is resumed without it."""
        with self._mutex:
            resumed = self._hand_on(self._held.pop(owner, ()))
            if owner in self._awaited:
                resumed.append(self._leave_queue(owner))
        _call(resumed)

    def sweep(self, now: float) -> None:
        """Take all locks from an owner that has kept others waiting for too long."""
        expired = []
        with self._mutex:
            for key, queue in self._queues.items():
                if queue.holder is not self._holders[key]:
                    queue.holder, queue.since = self._holders[key], now
                elif now - queue.since >= limits.LOCK_SECONDS_MAX:
                    expired.append(queue.holder)
        for owner in expired:
            self.release(owner)

    def _hand_on(self, keys: Iterable[int]) -> list[Resume]:
        """Pass the lock on each key to its first waiter, or free it."""
        resumed = []
        for key in keys:
            queue = self._queues.get(key)
            if queue is None:
                del self._holders[key]
                continue
            waiter = self._holders[key] = next(iter(queue.waiters))
            self._held[waiter] = {key}
            resumed.append(self._leave_queue(waiter))
        return resumed

    def _leave_queue(self, owner: object) -> Resume:
        key = self._awaited.pop(owner)
        waiters = self._queues[key].waiters
        if len(waiters) == 1:
            del self._queues[key]
        return waiters.pop(owner)


def _call(resumed: list[Resume]) -> None:
    for resume in resumed:
        resume()
