"""Collects the commits that are made while an embedded replica loads its copy.

Loading a large graph takes long, and the leader keeps no log for a replica. If the replica asked
for these commits only afterwards, a busy leader would have compacted them away each time, and the
replica would begin one copy after another. So a thread fetches them during the load::

    with Backlog(source, state, wanted_at) as backlog:
        copy = backlog.applied_to(source.copy(state, backlog.check))

Its requests also tell the leader that the replica still exists.
"""

import threading
from collections import deque
from math import inf
from typing import Final, Self

from rayft.actors.base.clock import server_clock
from rayft.actors.database.rpc.replica_messages import CommitsFound
from rayft.client.replica.copy import Copy, CopyOutdated
from rayft.client.replica.source import Source, is_transient

# The pause before each request. By default, a leader keeps 5,000 entries when it compacts its log.
POLL_SECONDS: Final = 0.25
# The backlog may take as much memory as is estimated for the copy, or this much if that is more.
# Then the collecting ends, and the rest must still be in the leader's log after the load.
_BYTES_MAX_AT_LEAST: Final = 16 * 2**20
_COMMIT_OVERHEAD_BYTES: Final = 200  # the Python objects around a commit's write sets


class Backlog:
    """The leader's answers since a copy began. A ``with`` block runs the thread that fetches them.

    ``state`` is the answer with which the copy begins. ``wanted_at`` is since when the replica has
    had no copy, which the leader reports as its lag.
    """

    def __init__(self, source: Source, state: CommitsFound, wanted_at: float) -> None:
        self._source = source
        self._state = state
        self._wanted_at = wanted_at
        self._answers: deque[CommitsFound] = deque()
        self._error: Exception | None = None  # why the copy will be of no use
        self._has_ended = threading.Event()

    def __enter__(self) -> Self:
        threading.Thread(target=self._collect, name="rayft-replica-backlog", daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._has_ended.set()

    def check(self) -> None:
        """Raise the leader's refusal or ``CopyOutdated``, if loading the copy is in vain."""
        if self._error is not None:
            raise self._error

    def applied_to(self, copy: Copy) -> Copy:
        """Return a loaded copy with the collected commits. It still has no proof of freshness."""
        while self._answers:
            copy = copy.advanced(self._answers.popleft(), sent_at=-inf)
        return copy

    def _collect(self) -> None:
        position = self._state.start
        bytes_left = max(self._state.copy_bytes, _BYTES_MAX_AT_LEAST)
        pause = POLL_SECONDS
        while bytes_left > 0 and not self._has_ended.wait(pause):
            pause = POLL_SECONDS
            lag_seconds = server_clock() - self._wanted_at
            try:
                answer = self._source.commits(position, 0.0, lag_seconds, is_copying=True)
            except Exception as error:
                if is_transient(error):  # an election, for example, does not harm the load
                    continue
                self._error = error
                return
            position = answer.position
            if position is None:
                self._error = CopyOutdated("the cluster's log does not continue the new copy")
                return
            self._answers.append(answer)
            for commit in answer.commits:
                bytes_left -= _COMMIT_OVERHEAD_BYTES + sum(map(len, commit.write_sets))
            if not answer.is_complete:
                pause = 0.0
