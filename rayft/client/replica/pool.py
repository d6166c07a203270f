"""The pool of a replica's handle: borrowed connections, its bookmarks, and its process's copy.

All handles with the same token share one copy in a process. A handle keeps its token when it is
pickled or inherited by a fork, so each worker process makes one copy, however many tasks it runs.
"""

import os
import threading
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final

from rayft.actors.base.bookmarks import place_of
from rayft.actors.base.clock import server_clock
from rayft.client.connection_pool import ConnectionPool
from rayft.client.replica.borrowed_pool import BorrowedPool
from rayft.client.replica.copy import Copy
from rayft.client.replica.follower import Follower
from rayft.client.replica.local_reads import LocalReads
from rayft.client.replica.source import Source
from rayft.client.seen_states import SeenStates

# After a read transaction had to be run again, those with the same first statement go straight to
# the cluster for this long.
_DECLINED_SECONDS: Final = 600.0
_DECLINED_TEXTS_MAX: Final = 1_000


class SharedCopy:
    """What the handles of one replica share within a process."""

    def __init__(self, follower: Follower) -> None:
        self.follower = follower
        # These counters are estimates, since threads add to them without a lock.
        self.local_reads = 0
        self.forwarded_reads = 0
        self._reads: LocalReads | None = None
        self._declined_until: dict[str, float] = {}  # by the first statement of a transaction

    def reads(self, copy: Copy) -> LocalReads:
        """The engine for a copy, which is replaced when the cluster's settings change."""
        reads = self._reads
        if reads is None or reads.settings != copy.settings:
            reads = self._reads = LocalReads(copy.settings)
        return reads

    def decline_transactions(self, first_text: str) -> None:
        """Leave the read transactions that begin with a statement to the cluster, for a while."""
        if len(self._declined_until) >= _DECLINED_TEXTS_MAX:
            self._declined_until = {}  # cachetools would need a lock between threads
        self._declined_until[first_text] = server_clock() + _DECLINED_SECONDS

    def declines_transaction(self, first_text: str) -> bool:
        """Whether a read transaction that begins with a statement must run on the cluster."""
        return server_clock() < self._declined_until.get(first_text, -inf)

    def discard(self) -> None:
        """Give up the copy and the engine, whose caches an interrupt may have left half changed."""
        self._reads = None
        self.follower.discard()


class _Registry:
    """The copies of this process, by token."""

    def __init__(self) -> None:
        self.reset()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(after_in_child=self.reset)

    def reset(self) -> None:
        """Forget all copies. A forked child has neither their threads nor usable locks."""
        self._lock = threading.Lock()
        self._copies: dict[str, SharedCopy] = {}

    def join(
        self, token: str, new_follower: Callable[[], Follower], holder: ConnectionPool
    ) -> SharedCopy:
        """Return the copy with a token, which is begun if there is none, and add a holder."""
        with self._lock:
            shared = self._copies.get(token)
            if shared is None or shared.follower.is_over or not shared.follower.holders.add(holder):
                for other, known in list(self._copies.items()):
                    if known.follower.is_over or known.follower.holders.end_if_gone():
                        del self._copies[other]
                shared = self._copies[token] = SharedCopy(new_follower())
                shared.follower.holders.add(holder)
            return shared


_REGISTRY = _Registry()


class _TimedStates(SeenStates):
    """Bookmarks, with the time at which the cluster or the program has last advanced them."""

    changed_at = -inf

    def add(self, number: int) -> int | None:
        is_new = number > self._numbers.get(place_of(number)[0], 0)
        group = super().add(number)
        if is_new:
            self.changed_at = server_clock()
        return group

    def add_own(self, number: int) -> int | None:
        """Add the bookmark of a local read, which asks nothing new of the copy."""
        return super().add(number)

    def needed_proof(self, copy: Copy) -> float:
        """The time after which a copy must be proven, so that it covers all bookmarks."""
        numbers = self._numbers.copy()
        is_covered = numbers.pop(copy.group, 0) <= copy.bookmark and not numbers
        return -inf if is_covered else self.changed_at


class ReplicaPool(BorrowedPool):
    """The connections and the copy of one replica's handle, and of the handles made from it."""

    seen: _TimedStates

    def __init__(self, token: str, new_follower: Callable[[], Follower]) -> None:
        self.closed = False
        self.token = token
        self.written_at = -inf  # when the last statement ended that may have written
        self._shared = _REGISTRY.join(token, new_follower, self)
        super().__init__(self._shared.follower.source.pool, _TimedStates())

    @property
    def shared(self) -> SharedCopy:
        """This process's copy. After a fork, that is another one than the parent's."""
        parent = self._shared.follower
        if parent.process != os.getpid():
            source = Source(self.lender, parent.source.database, parent.source.impersonated)
            follower = partial(Follower, source, parent.bytes_max)
            self._shared = _REGISTRY.join(self.token, follower, self)
        return self._shared

    def close(self) -> None:
        super().close()
        follower = self._shared.follower
        if follower.process == os.getpid() and follower.holders.end_if_gone():
            follower.stop()
