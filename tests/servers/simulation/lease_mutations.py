"""Known bugs of a read lease that follows the round trip, for the table in ``mutations.py``."""

from typing import Any

from pytest import MonkeyPatch as Patch

from rayft.actors.raft import lease
from rayft.actors.raft.round_trip import RoundTrip
from rayft.actors.raft.state import State


def restart_forgets_grown_promise(patch: Patch) -> None:
    """a server that restarts waits only for the lease of near hosts"""
    start = State.__init__

    def start_(self: State, *arguments: Any) -> None:
        start(self, *arguments)
        self.promised_until_ms = self.now_ms + self.config.read_lease_ms

    patch.setattr(State, "__init__", start_)


def lease_counted_from_answer(patch: Patch) -> None:
    """the leader counts a promise from its arrival, not from its own heartbeat"""
    answered = RoundTrip.answered

    def answered_(self: RoundTrip, context: int, now_ms: int, *rest: int) -> int | None:
        return None if answered(self, context, now_ms, *rest) is None else now_ms

    patch.setattr(RoundTrip, "answered", answered_)


def grown_promise_not_kept(patch: Patch) -> None:
    """a follower grants the grown lease, and keeps only that of near hosts"""
    begin = lease.begin_promise

    def begin_(state: State, wanted: int) -> int:
        begin(state, min(wanted, state.config.read_lease_ms))
        return min(wanted, state.promise_max_ms)

    patch.setattr(lease, "begin_promise", begin_)


PATCHES = (restart_forgets_grown_promise, lease_counted_from_answer, grown_promise_not_kept)
