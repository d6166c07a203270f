"""Tracks the handles that use a copy, so that the copy ends with the last of them."""

import threading
from math import inf
from weakref import WeakSet

from rayft.actors.base.clock import server_clock
from rayft.client.connection_pool import ConnectionPool


class Holders:
    """The open handles of one copy, by their pools. Thread-safe.

    The copy is kept for ``kept_seconds`` after the last of them has gone.
    """

    def __init__(self, kept_seconds: float) -> None:
        self._kept_seconds = kept_seconds
        self._lock = threading.Lock()
        self._pools: WeakSet[ConnectionPool] = WeakSet()
        self._held_at = -inf
        self._has_ended = False

    def add(self, pool: ConnectionPool) -> bool:
        """Add a handle's pool. Returns False if the copy has ended, so that another is needed."""
        with self._lock:
            if not self._has_ended:
                self._pools.add(pool)
                self._held_at = server_clock()
            return not self._has_ended

    def end_if_gone(self) -> bool:
        """Return whether no handle needs the copy any more. In that case, none is added later."""
        with self._lock:
            if any(not pool.closed for pool in self._pools):
                self._held_at = server_clock()
            elif server_clock() - self._held_at >= self._kept_seconds:
                self._has_ended = True
            return self._has_ended
