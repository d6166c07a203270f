"""Reads that may be served now, and wait for a thread to do it.

If no other short read is being done, the thread that has received one answers it, because a reader
thread would need as long to wake up. Else it waits for a reader thread. That takes everything that
has come in the meantime with the same plan, and runs it together: 16 walks over two relationships
take as long as 4. So the more clients ask, the less each of them costs.

There are two lanes, one for runs that are shared and one for all else, such as scans. In each,
reads take turns. NumPy gives up the interpreter's lock at every step, so threads that compute at
the same time wake one another all the while: with four of them, a scan took three times the
processor time. Who has had its turn for long goes on beside the others.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable, Sequence

from rayft.actors import limits
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import QueryService
from rayft.graph.storage.store import Root

__all__ = ["WaitingReads"]


class _Lane:
    """Groups of reads, one after another; what takes long does not keep the next one waiting."""

    def __init__(
        self,
        run_reads: Callable[[Callable[[], None]], None],
        read: Callable[[list[PendingRequest], Root, int], None],
    ) -> None:
        self._run_reads = run_reads
        self._read = read
        self._lock = threading.Lock()
        # The oldest first. While there are any, a task waits for its turn with the first of them.
        self._groups: dict[Hashable, list[PendingRequest]] = {}
        self._turn = threading.Lock()  # another one when its holder has had it for too long
        # The newest state that one of them may be read from is good for all.
        self._newest: tuple[int, Root] | None = None

    @property
    def empty(self) -> bool:
        return not self._groups

    def submit(self, groups: dict[Hashable, list[PendingRequest]], root: Root, index: int) -> None:
        """Have them read, each group with what waits under the same key."""
        if not groups:
            return
        with self._lock:
            if self._newest is None or self._newest[0] <= index:
                self._newest = index, root
            waits = bool(self._groups)
            for key, items in groups.items():
                self._groups.setdefault(key, []).extend(items)
        if not waits:
            self._run_reads(self._read_oldest)

    def _read_oldest(self) -> None:
        while not (turn := self._turn).acquire(timeout=limits.TURN_SECONDS):
            if turn is self._turn:
                self._turn = threading.Lock()
        with self._lock:
            items = self._groups.pop(next(iter(self._groups)))
            assert self._newest is not None, "whoever submits gives a root"
            index, root = self._newest
            more = bool(self._groups)
            if not more:
                self._newest = None  # or it would keep a root that nobody reads
        if more:
            self._run_reads(self._read_oldest)
        self._read(items, root, index)
        turn.release()


class WaitingReads:
    """See the module. For any thread."""

    def __init__(
        self,
        service: QueryService,
        run_reads: Callable[[Callable[[], None]], None],
        clock: Callable[[], float],
    ) -> None:
        self._service = service
        self._clock = clock
        self._shared = _Lane(run_reads, self._read_short)  # by plan
        self._alone = _Lane(run_reads, self._read)  # each for itself
        self._busy_until = 0.0  # a read that lasts longer keeps nobody from reading at once

    def read_soon(self, items: Sequence[PendingRequest], root: Root, index: int) -> None:
        """Answer one short read here, if no other is being done; else ``submit``."""
        if (
            len(items) == 1
            and items[0].statement.rows
            and self._shared.empty
            and self._clock() >= self._busy_until
        ):
            until = self._begin()
            reply = self._service.read_at_once(items[0], root, index)
            self._end(until)
            if reply is not None:
                self._service.reply(items[0], reply)
                return
        self.submit(items, root, index)

    def submit(self, items: Sequence[PendingRequest], root: Root, index: int) -> None:
        """Have them read by reader threads, from ``root`` or what is newer."""
        shared: dict[Hashable, list[PendingRequest]] = {}
        alone: dict[Hashable, list[PendingRequest]] = {}
        for item in items:
            plan = self._service.shared_plan(item, root)
            if plan is None:
                alone[id(item)] = [item]
            else:
                shared.setdefault(plan, []).append(item)
        self._shared.submit(shared, root, index)
        self._alone.submit(alone, root, index)

    def _read_short(self, items: Sequence[PendingRequest], root: Root, index: int) -> None:
        until = self._begin()
        self._read(items, root, index)
        self._end(until)

    def _read(self, items: Sequence[PendingRequest], root: Root, index: int) -> None:
        replies = self._service.read_batch(items, root, index)
        self._service.reply_all(list(zip(items, replies, strict=True)))

    def _begin(self) -> float:
        self._busy_until = self._clock() + limits.TURN_SECONDS
        return self._busy_until

    def _end(self, until: float) -> None:
        if self._busy_until == until:  # nobody else has begun meanwhile
            self._busy_until = 0.0
