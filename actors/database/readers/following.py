"""Applies the server's log in a reader, and delays requests until the reader has caught up.

A request first learns which log index it needs, from the server's shared memory (``shared_log.py``)
or else by asking the server. One answer serves all requests that arrived before the question was
sent. The request then waits until that index is applied. Entries come from the shared memory, or
else in a message.

A *read index* is a log index that includes every write acknowledged before the request. A request
passes through these lists: ``_arrived``; ``_unasked`` and ``_asked``, if it needs a read index from
the server; and ``_unapplied``, until the reader has applied its index.
"""

from collections.abc import Callable, Sequence
from itertools import count
from math import inf

from msgspec import Struct

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.memory_pool import MemoryPool
from rayft.actors.database.readers.log_follower import LogFollower
from rayft.actors.database.readers.messages import Entries, EntriesWanted, IndexWanted, ToServer
from rayft.actors.database.readers.shared_log import PostedState, SharedLog
from rayft.actors.database.state_machine.freshness import questions_in_flight_max
from rayft.actors.raft.messages import Entry
from rayft.actors.raft.round_trip import RoundTrip

# A request that has waited longer than this is refused at the next tick.
WAIT_SECONDS_MAX = 1.0


class Waiting(Struct, eq=False, gc=False):
    """A request that waits for the reader to catch up, with the freshness that it requires."""

    context: RequestContext
    # Called with True when the reader has that state, or with False if it will not have it soon.
    then: Callable[[RequestContext, bool], None]
    # The staleness bound: writes acknowledged at least this many seconds before the request must be
    # visible. None requires only the commits that the server knows of, even if it has no leader.
    staleness_seconds: float | None = None
    index: int = 0  # the minimum log index, such as a bookmark's


class Following:
    """Applies the log in a reader, and holds requests until it has reached the index they need.

    One thread at a time uses it.

    ``changed`` is called whenever the follower has a newer state, before any request goes on.
    """

    def __init__(
        self,
        follower: LogFollower,
        shared_log: SharedLog | None,
        memory: MemoryPool,
        clock: Callable[[], float],
        send: Callable[[ToServer], None],
        changed: Callable[[], None],
    ) -> None:
        self.committed = 0  # the highest index that is known to be committed
        self._follower = follower
        self._shared_log = shared_log
        self._memory = memory
        self._clock = clock
        self._send = send
        self._changed = changed
        self._arrived: list[Waiting] = []
        # Requests that need a read index, and arrived after the last one was requested.
        self._unasked: list[Waiting] = []
        # The requests that await a read index, keyed by the number of their question.
        self._asked: dict[int, list[Waiting]] = {}
        self._questions = count(1)
        self._round_trip = RoundTrip()
        self._unapplied: list[Waiting] = []
        self._is_fetching = False
        self._lacks_checkpoint = False  # the server has neither the next entries nor a checkpoint

    def add(self, waiting: Waiting) -> None:
        """Queue a request, which a later call of ``serve`` resumes."""
        self._arrived.append(waiting)

    def serve(self) -> None:
        """Apply the committed entries, and resume the requests whose index has been applied."""
        # The lease check needs a time taken before the shared log is read (``raft/lease.py``).
        now = self._clock()
        posting = None if self._shared_log is None else self._shared_log.posting()
        if posting is not None and posting.commit_index > self.committed:
            self.committed = posting.commit_index
        arrived = self._arrived
        self._arrived = []
        for waiting in arrived:
            if waiting.index <= self.committed and _is_enough(posting, waiting, now):
                waiting.index = self.committed
                self._unapplied.append(waiting)
            else:
                self._unasked.append(waiting)
        if self._unasked and len(self._asked) < questions_in_flight_max(self._round_trip):
            number = next(self._questions)
            self._asked[number], self._unasked = self._unasked, []
            self._round_trip.sent(number, int(now * 1000))
            self._send(IndexWanted(number))
        if self._follower.replica.applied_index < self.committed:
            self._catch_up()
        applied = self._follower.replica.applied_index
        unapplied = self._unapplied
        self._unapplied = [waiting for waiting in unapplied if waiting.index > applied]
        for waiting in unapplied:
            if waiting.index <= applied:
                waiting.then(waiting.context, True)

    def _catch_up(self) -> None:
        """Apply committed entries from the shared memory, and ask the server for any missing."""
        if self._is_fetching or self._lacks_checkpoint:
            return
        replica = self._follower.replica
        if self._shared_log is not None:
            self._apply(self._shared_log.entries(replica.applied_index, self.committed))
        if replica.applied_index < self.committed:
            self._is_fetching = True
            self._send(EntriesWanted(replica.applied_index))

    def _apply(self, entries: Sequence[Entry]) -> None:
        if entries:
            self._follower.apply(entries)
            self._memory.log_bytes += sum(len(entry.data) for entry in entries)
            self._changed()

    def on_index(self, number: int, index: int | None) -> None:
        """Handle the server's answer to a request for a read index."""
        asked = self._asked.pop(number, [])
        if index is not None:
            self._round_trip.answered(number, int(self._clock() * 1000))
        self.committed = max(self.committed, index or 0)
        for waiting in asked:
            if index is None or waiting.index > self.committed:
                waiting.then(waiting.context, False)
            else:
                waiting.index = self.committed
                self._unapplied.append(waiting)

    def on_entries(self, message: Entries) -> None:
        """Handle the server's answer to a request for log entries."""
        self._is_fetching = False
        self.committed = max(self.committed, message.committed)
        # The answer is stale: a checkpoint was opened after the entries were requested.
        if message.after != self._follower.replica.applied_index:
            return
        if message.entries is None:
            self._lacks_checkpoint = not self._open_checkpoint()
        else:
            self._apply(message.entries)

    def sweep(self, committed: int) -> None:
        """Open a new checkpoint if there is one, and refuse the requests that have timed out."""
        self.committed = max(self.committed, committed)
        self._lacks_checkpoint = False
        self._open_checkpoint()
        since = self._clock() - WAIT_SECONDS_MAX
        for queue in (self._unasked, *self._asked.values(), self._unapplied):
            late = [waiting for waiting in queue if waiting.context.received < since]
            queue[:] = [waiting for waiting in queue if waiting.context.received >= since]
            for waiting in late:
                waiting.then(waiting.context, False)

    def _open_checkpoint(self) -> bool:
        if not self._follower.open_checkpoint(self.committed):
            return False
        # Opening a checkpoint may move the graph back to an earlier index, but not the executor's
        # users and functions. So requests wait until the graph has caught up again.
        for waiting in self._unapplied:
            waiting.index = self.committed
        self._changed()
        return True


def _is_enough(posting: PostedState | None, waiting: Waiting, now: float) -> bool:
    """Whether the commit index that the server has posted is fresh enough for a request."""
    staleness = waiting.staleness_seconds
    if posting is None:
        return False
    # During the leader's lease, the posted commit index includes every acknowledged write.
    if staleness is None or now < posting.lease_until:
        return True
    is_known = staleness > 0 and posting.fresh_at > -inf
    return is_known and posting.fresh_at >= waiting.context.received - staleness
