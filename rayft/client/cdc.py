"""Change data capture for Python programs: an iterator over committed changes.

::

    for change in db.changes(since=stored):
        print(change["event"]["operation"], change["event"]["elementId"])
        stored = change["id"]

``db.cdc.query`` returns the committed changes after an identifier. ``Changes`` polls it with the
identifier of the last change that the program received. So when a server is lost, the next one goes
on from there, and the program sees each change once.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from typing import Any

from rayft.client.errors import QueryError
from rayft.client.handle_result import Record, Result, ThreadRunner

# The pause between polls while nothing changes, and between retries after an error.
POLL_SECONDS = 0.2
RETRY_SECONDS_MAX = 60.0

_CURRENT = "CALL db.cdc.current()"
_EARLIEST = "CALL db.cdc.earliest()"
_QUERY = "CALL db.cdc.query($since, $selectors)"


Query = Callable[[str, Mapping[str, Any]], Result]  # ``Database.query`` with ``read=True``


class Changes:
    """An iterator over the committed changes of the graph, for ``for`` and ``async for``.

    Each change is a record with ``id``, ``txId``, ``seq``, ``metadata`` and ``event``, as
    ``db.cdc.query`` returns them. ``position`` is the ``id`` after which iteration continues: that
    of the last change, or a later one if no change has matched the selectors since.
    """

    position: str
    _newest: str
    _query: Query
    _runner: ThreadRunner
    _selectors: Sequence[Mapping[str, Any]]
    _wait: float | None
    _records: Iterator[list[Record]] | None
    # Fetched changes. All iterators share this queue, so that each change is yielded once.
    _unread: deque[Record]

    @classmethod
    def _made(
        cls,
        query: Query,
        runner: ThreadRunner,
        since: str | None,
        selectors: Sequence[Mapping[str, Any]],
        wait: float | None,
    ) -> Changes:
        self = cls()
        self._query, self._runner, self._selectors, self._wait = query, runner, selectors, wait
        self._seen = False  # whether the current poll has returned a change
        self._ask_anew()
        if since in (None, "earliest"):
            since = query(_EARLIEST if since else _CURRENT, {}).single()["id"]
        self.position = str(since)
        return self

    def _ask_anew(self) -> None:
        """Drop the fetched but unread changes, so that the next poll fetches them again."""
        self._records = None
        self._unread = deque()
        self._newest = ""

    def _next(self) -> list[Record]:
        """Fetch the next changes, if there are any now. This retries if a server is lost.

        Raises ``QueryError`` if the position is not valid, or the user may not read changes.
        """
        deadline = time.monotonic() + RETRY_SECONDS_MAX
        while True:
            try:
                return self._more()
            except QueryError as error:
                self._ask_anew()
                if not error.retryable or time.monotonic() > deadline:
                    raise
                time.sleep(POLL_SECONDS)

    def _more(self) -> list[Record]:
        if self._records is None:
            newest = self._query(_CURRENT, {}).single()["id"]
            if newest == self._newest:
                return []
            values = {"since": self.position, "selectors": list(self._selectors)}
            self._records, self._seen = self._query(_QUERY, values).batches(), False
            self._newest = newest
        batch = next(self._records, None)
        if batch is None:
            self._records = None
            # If no change matched the selectors, skip the changes that this poll has scanned.
            if not self._seen:
                self.position = self._newest
            return []
        self._seen = True
        return batch

    def _hand_out(self, batch: list[Record]) -> Iterator[Record]:
        self._unread += batch
        while self._unread:
            record = self._unread.popleft()
            self.position = record["id"]
            yield record

    def _patience(self) -> Callable[[bool], float | None]:
        """Reset the polling, and return a function that computes the pause before the next poll.

        That function takes whether the last poll found changes. It returns seconds, or None once no
        change has arrived for ``_wait`` seconds.
        """
        self._ask_anew()
        quiet_since = time.monotonic()

        def wait(found: bool) -> float | None:
            nonlocal quiet_since
            if found or self._records is not None:
                quiet_since = time.monotonic()
                return 0.0
            if self._wait is not None and time.monotonic() - quiet_since >= self._wait:
                return None
            return POLL_SECONDS

        return wait

    def __iter__(self) -> Iterator[Record]:
        patience = self._patience()
        while True:
            batch = self._next()
            yield from self._hand_out(batch)
            seconds = patience(bool(batch))
            if seconds is None:
                return
            time.sleep(seconds)

    async def __aiter__(self) -> AsyncIterator[Record]:
        patience = self._patience()
        while True:
            batch = await self._runner.aside(self._next)
            for record in self._hand_out(batch):
                yield record
            seconds = patience(bool(batch))
            if seconds is None:
                return
            await asyncio.sleep(seconds)
