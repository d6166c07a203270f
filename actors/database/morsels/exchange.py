"""The endpoint of a process for parallel reads, both its own and those of other processes.

It is the engine's ``Workers`` (``graph/cypher/runtime/workers.py``), in a server and in a reader.

A parallel read is split into *morsels*, ranges of ids. The process that has the statement is its
*coordinator*, and other processes with the same snapshot are its *helpers*. ``is_asked`` says that
the statement has asked for ``runtime=parallel``, so that other servers help, too.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any

from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.morsels.coordinator import Coordinator, Inbox, Poll
from rayft.actors.database.morsels.helper import Helper
from rayft.actors.database.morsels.threads import NO_THREADS, MorselThreads
from rayft.actors.database.rpc.morsel_messages import Hold, MorselMessage, Release, RunMorsel

# The timeouts for the helpers' first answers: ``FAR_SECONDS`` if all servers are asked, and
# ``NEAR_SECONDS`` if only this server's processes are.
FAR_SECONDS = 0.3
NEAR_SECONDS = 0.05
_LOOK_SECONDS = 0.01


class Exchange:
    """Routes the messages of parallel reads to this process's coordinators and helper.

    Thread-safe.

    Args:
        send: passes a message to the server's ``Relay``.
        has_helpers: whether any other process could help. With True, other servers count, too.
        beside_readers: see ``Coordinator``.
    """

    def __init__(
        self,
        runtime: Runtime,
        threads: MorselThreads,
        helper: Helper,
        send: Callable[[MorselMessage], None],
        has_helpers: Callable[[bool], bool],
        beside_readers: int,
    ) -> None:
        self.helper = helper
        self._runtime = runtime
        self._threads = threads
        self._send = send
        self._has_helpers = has_helpers
        self._beside_readers = beside_readers
        self._inboxes: dict[int, Inbox] = {}  # by the id of the parallel read

    def within(self, runtime: Runtime) -> Runtime:
        """A copy of ``runtime`` with this exchange as its workers; unchanged without threads."""
        return replace(runtime, workers=self) if self._threads.count else runtime

    def receive(self, message: MorselMessage) -> None:
        body = message.body
        if isinstance(body, Hold):
            self.helper.on_hold(message.sender, body, is_own=body.read in self._inboxes)
        elif isinstance(body, RunMorsel):
            self.helper.on_morsel(body)
        elif isinstance(body, Release):
            self.helper.on_release(body.read)
        elif (inbox := self._inboxes.get(body.read)) is not None:
            inbox.put(message)

    def thread_seconds(self) -> float:
        return self._runtime.thread_time()

    def open(self, owner: OpenTransaction, root: object, *, is_asked: bool) -> Coordinator:
        """Find helpers for a parallel read of ``root``, and return its coordinator."""
        # The graph is not the transaction's snapshot (as in a trigger), so nothing runs in
        # parallel.
        if owner.view is None or owner.view.root is not root:
            return Coordinator(NO_THREADS, None, is_asked=False)
        view = self._shared_view(owner, is_asked)
        if view is None:
            return Coordinator(self._threads, None, is_asked=is_asked)
        poll = self._poll(owner, view.index, is_asked)
        poll.wait(FAR_SECONDS if is_asked else NEAR_SECONDS)
        return Coordinator(
            self._threads,
            poll,
            is_asked=is_asked,
            beside_readers=self._beside_readers,
            closed=partial(self._forget, poll),
        )

    def common_view(self, transaction: OpenTransaction) -> View | None:
        """Choose a snapshot that all helpers can read. The transaction must not have read yet.

        This is the transaction's own view, or a newer view if a helper has already applied later
        log entries.
        """
        return self._newer_view(transaction) or transaction.view

    def _newer_view(self, transaction: OpenTransaction) -> View | None:
        """The view at the highest log index that any helper has applied; None to keep one's own."""
        view = self._shared_view(transaction, True)
        views = self.helper.views
        if view is None:
            return None
        number = transaction.database.record.number
        in_lane = self.helper.in_lane
        local_answers: SimpleQueue[Any] = SimpleQueue()
        in_lane(lambda: local_answers.put(views.watch(number)))
        # Index 0 asks each helper only to watch the database, and to report its applied index.
        poll = self._poll(transaction, 0, True)
        poll.wait(FAR_SECONDS)
        self._forget(poll)
        with suppress(Empty):
            applied = [
                local_answers.get(timeout=FAR_SECONDS),
                *(a.applied for a in poll.answers.values()),
            ]
            if (index := max(applied)) <= view.index:
                return None
            in_lane(partial(views.find, number, index, local_answers.put))
            for _ in range(int(FAR_SECONDS / _LOOK_SECONDS)):
                with suppress(Empty):
                    found = local_answers.get(timeout=_LOOK_SECONDS)
                    return None if found is None else View(found.root, index)
                # Queue another task to wake a follower, which otherwise defers applying entries.
                in_lane(views.serve)
        return None

    def _shared_view(self, transaction: OpenTransaction, is_asked: bool) -> View | None:
        """A transaction's view if helpers may have the same one, and otherwise None.

        A past state exists only in the process that built it.
        """
        is_shared = transaction.position is None and self._has_helpers(is_asked)
        return transaction.view if is_shared else None

    def _poll(self, transaction: OpenTransaction, index: int, is_asked: bool) -> Poll:
        """Register a new parallel read, and return the poll that asks helpers for its snapshot."""
        clock = self._runtime.clock
        read = self._runtime.rng.getrandbits(63)
        number = transaction.database.record.number
        left = transaction.deadline - clock()
        inbox = self._inboxes[read] = SimpleQueue()
        return Poll(Hold(read, number, index, is_asked, 0.0, left), inbox, self._send, clock)

    def _forget(self, poll: Poll) -> None:
        self._inboxes.pop(poll.hold.read, None)
