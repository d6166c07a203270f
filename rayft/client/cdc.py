"""Change data capture for Python programs: an iterator over committed changes.

::

    for change in db.changes(since=stored):
        print(change["event"]["operation"], change["event"]["elementId"])
        stored = change["id"]

The iterator works in rounds. A round waits for a commit or a heartbeat (``commit_feed.py``). If
there was a commit, ``db.cdc.query`` then fetches the changes after the last one that the program
has received. So when a server is lost, the next one goes on from there, and the program sees each
change once. The round's heartbeat counts as progress only when the program has come back for more
after the round's last change.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule
from rayft.actors.base.clock import server_clock
from rayft.actors.base.limits import CHANGE_WAIT_SECONDS_MAX
from rayft.bolt import status as codes
from rayft.client.errors import NotReachable, QueryError
from rayft.client.handle_result import Record

if TYPE_CHECKING:
    from rayft.client import commit_feed
    from rayft.client.base_handle import BaseHandle
    from rayft.client.commit_feed import CommitFeed, Heartbeat
else:
    commit_feed = LazyModule("rayft.client.commit_feed")

HEARTBEAT_SECONDS = 0.5
# The pause before a retry after an error, and the time after which the error is raised.
RETRY_PAUSE_SECONDS = 0.2
RETRY_SECONDS_MAX = 60.0

_CURRENT = "CALL db.cdc.current()"
_EARLIEST = "CALL db.cdc.earliest()"
_QUERY = "CALL db.cdc.query($since, $selectors)"
_TIMED_OUT = (codes.TRANSACTION_TIMED_OUT, codes.TRANSACTION_TIMED_OUT_BY_CLIENT)


@dataclass(frozen=True, slots=True)
class ChangeProgress:
    """How far a reader of changes has come.

    The program has handled every change up to ``bookmark``, and so every change whose commit was
    acknowledged more than ``staleness`` seconds ago. ``position`` is the ``since`` with which a new
    reader would go on from here.
    """

    position: str
    bookmark: int
    _as_of: float = field(repr=False)

    @property
    def staleness(self) -> float:
        """The seconds since the moment up to which the program has handled all changes."""
        return server_clock() - self._as_of


class Changes:
    """An iterator over the committed changes of the graph, for ``for`` and ``async for``.

    Each change is a record with ``id``, ``txId``, ``seq``, ``metadata`` and ``event``, as
    ``db.cdc.query`` returns them. ``position`` is the ``id`` after which iteration continues: that
    of the last change, or a later one if no change has matched the selectors since.

    ``progress`` is the newest ``ChangeProgress``, or None until the loop has first caught up.
    Any thread may read it, and ``staleness``, while the loop runs.
    """

    position: str
    progress: ChangeProgress | None
    _db: BaseHandle
    _feed: CommitFeed
    _selectors: Sequence[Mapping[str, Any]]
    _wait: float | None
    _heartbeat_seconds: float
    _on_progress: Callable[[ChangeProgress], object] | None
    _fetched_until: str  # all changes up to this position were fetched; empty if that is unknown
    _round: Heartbeat | None  # the heartbeat that began the current round
    _batches: Iterator[list[Record]] | None  # the rest of the current round's changes
    # Fetched changes. All iterators share this queue, so that each change is yielded once.
    _unread: deque[Record]
    _closed: threading.Event
    _changed_at: float  # when the loop began, or the program last finished with a change

    @classmethod
    def _made(
        cls,
        db: BaseHandle,
        since: str | None,
        selectors: Sequence[Mapping[str, Any]],
        wait: float | None,
        heartbeat: float,
        on_progress: Callable[[ChangeProgress], object] | None,
    ) -> Changes:
        if not heartbeat > 0:
            raise ValueError(f"heartbeat must be a positive number of seconds, not {heartbeat!r}")
        self = cls()
        self._db = db.independent()
        self._feed = commit_feed.CommitFeed(db)
        self._selectors = selectors
        self._wait = wait
        self._heartbeat_seconds = min(heartbeat, CHANGE_WAIT_SECONDS_MAX)
        self._on_progress = on_progress
        self._closed = threading.Event()
        self.progress = None
        self._forget_round()
        if since in (None, "earliest"):
            since = self._db.query(_EARLIEST if since else _CURRENT, read=True).single()["id"]
        self.position = str(since)
        return self

    @property
    def staleness(self) -> float:
        """The program has handled every change that was committed more than so many seconds ago.

        This is an upper bound, and infinite before the first progress. It keeps growing while the
        cluster is out of reach, and while the loop is stuck or has ended. So a cache that answers
        only while ``staleness`` is below its limit never answers from older data.
        """
        progress = self.progress
        return inf if progress is None else progress.staleness

    def close(self) -> None:
        """End the loop from any thread or task. It ends at its next change or heartbeat."""
        self._closed.set()

    def __iter__(self) -> Iterator[Record]:
        self._begin_loop()
        while not self._closed.is_set():
            yield from self._hand_out(self._fetch_with_retries())
            if self._is_at_end():
                return

    async def __aiter__(self) -> AsyncIterator[Record]:
        self._begin_loop()
        # The loop waits nearly all the time, so it must not take a slot of the handle's queries.
        limit = self._db._threads.separate_limit()
        while not self._closed.is_set():
            for record in self._hand_out(await limit.in_thread(self._fetch_with_retries)):
                yield record
            if self._is_at_end():
                return

    def _begin_loop(self) -> None:
        self._forget_round()
        self._changed_at = server_clock()

    def _forget_round(self) -> None:
        """Drop the fetched but unread changes, so that the next round fetches them again."""
        self._round = None
        self._batches = None
        self._unread = deque()
        self._fetched_until = ""

    # ----------------------------------------------------------------- fetching

    def _fetch_with_retries(self) -> list[Record]:
        """Fetch the next batch of changes, and retry if a server is lost.

        Raises ``QueryError`` if the position is not valid, or the user may not read changes.
        """
        deadline = server_clock() + RETRY_SECONDS_MAX
        while True:
            try:
                return self._fetch()
            except QueryError as error:
                is_unanswered = self._round is None and error.code in _TIMED_OUT
                self._forget_round()
                if not (error.retryable or is_unanswered):
                    raise
                if server_clock() > deadline and is_unanswered:
                    text = f"No server has answered for {RETRY_SECONDS_MAX:.0f} seconds: {error}"
                    raise NotReachable(text) from None
                if server_clock() > deadline:
                    raise
            if self._closed.wait(RETRY_PAUSE_SECONDS):
                return []

    def _fetch(self) -> list[Record]:
        """Begin a round if none is under way, and return its next batch; none at its end."""
        if self._round is None:
            seconds = min(self._heartbeat_seconds, max(self._seconds_left(), 0.0))
            self._round = self._feed.wait(self._fetched_until, seconds)
            if self._round.newest != self._fetched_until:
                return self._fetch_first_batch(self._round)
        batch = None if self._batches is None else next(self._batches, None)
        if batch is None:
            self._batches = None
        return batch or []

    def _fetch_first_batch(self, heartbeat: Heartbeat) -> list[Record]:
        values = {"since": self.position, "selectors": list(self._selectors)}
        batches = self._db.query(_QUERY, values, read="linearizable").batches()
        batch = next(filter(None, batches), None)
        if batch is None:
            # No change matches the selectors, so skip the changes that the query has scanned.
            self.position = heartbeat.newest
            return []
        self._batches = batches
        return batch

    # ----------------------------------------------------------------- handing out

    def _hand_out(self, batch: list[Record]) -> Iterator[Record]:
        """Yield a batch, and end the round if the program has now handled all of its changes."""
        self._unread += batch
        while self._unread:
            if self._closed.is_set():
                return
            record = self._unread.popleft()
            self.position = record["id"]
            yield record
            self._changed_at = server_clock()
        if self._round is not None and self._batches is None:
            heartbeat = self._round
            self._round = None
            self._fetched_until = heartbeat.newest
            self.progress = ChangeProgress(self.position, heartbeat.bookmark, heartbeat.as_of)
            if self._on_progress is not None:
                self._on_progress(self.progress)

    def _seconds_left(self) -> float:
        """The time until the loop ends, unless a change arrives."""
        return inf if self._wait is None else self._changed_at + self._wait - server_clock()

    def _is_at_end(self) -> bool:
        """Whether a heartbeat has proved that ``wait`` seconds have passed without a change."""
        if self._wait is None or self._round is not None or self.progress is None:
            return False
        return self.progress._as_of >= self._changed_at + self._wait
