"""A leader's view of one follower, and the window of what is in flight to it.

    PROBE --success--> REPLICATE          one empty Append at a time until the logs are known
      ^  <--refusal---    |               to match somewhere, then entries are pipelined
      |                   |
      +---- SNAPSHOT <----+               needed entries are compacted

``match_index`` is durable at the follower, so it survives everything within one leadership.
"""

from __future__ import annotations

from collections import deque

from rayft.actors.raft.config import CoreConfig
from rayft.actors.raft.ready import ProgressState, ProgressStatus, SnapshotMark
from rayft.actors.raft.round_trip import RoundTrip

__all__ = ["Progress", "Transfer"]


class Transfer:
    """A snapshot on its way to one follower, one chunk at a time."""

    __slots__ = ("busy", "deadline_ms", "mark", "offset", "prompt_bytes", "total")

    def __init__(self, mark: SnapshotMark) -> None:
        self.mark = mark
        # The number of bytes that the follower is known to have. The next chunk begins there.
        self.offset = 0
        # Length of the snapshot; -1 until the first chunk was read.
        self.total = -1
        # A chunk is being read or is in flight, until the deadline.
        self.busy = False
        self.deadline_ms = 0
        # Determines the chunk size. It grows by the bytes that are acknowledged promptly, and
        # shrinks after any other answer.
        self.prompt_bytes = 0

    @property
    def complete(self) -> bool:
        """Whether the follower has every byte and is installing them."""
        return self.offset == self.total


class Progress:
    """State of replication to one follower."""

    __slots__ = (
        "_inflight",
        "appended_ms",
        "commit_sent",
        "commit_wanted",
        "context_acked",
        "heard_ms",
        "inflight_bytes",
        "lease_until_ms",
        "match_index",
        "next_index",
        "nudge",
        "peer",
        "probe_sent",
        "round_trip",
        "state",
        "transfer",
        "vouched_ms",
    )

    def __init__(self, peer: int, next_index: int, now_ms: int) -> None:
        self.peer = peer
        self.match_index = 0
        self.next_index = next_index
        self.state = ProgressState.PROBE
        # In PROBE: whether a probe is in flight. Only one is sent at a time.
        self.probe_sent = False
        # In REPLICATE: whether to send an empty Append, to learn if entries in flight were lost.
        self.nudge = False
        # Last index and bytes of each unanswered Append, oldest first.
        self._inflight: deque[tuple[int, int]] = deque()
        self.inflight_bytes = 0
        # The commit index that the follower will know once all sent messages have arrived.
        self.commit_sent = 0
        # The index that pending reads on this follower wait for. Commits up to it are announced to
        # the follower without delay.
        self.commit_wanted = 0
        # The number of the newest heartbeat round that the follower has answered (``reads.py``).
        self.context_acked = 0
        # Until when the leader relies on this follower's promise to vote for no other server.
        self.lease_until_ms = 0
        self.round_trip = RoundTrip()
        self.heard_ms = now_ms
        # When the follower's host last reported it as stalled but alive. Only CheckQuorum counts
        # that as contact.
        self.vouched_ms = 0
        self.appended_ms = now_ms
        self.transfer: Transfer | None = None

    @property
    def inflight_messages(self) -> int:
        """The number of unacknowledged Appends that carry entries."""
        return len(self._inflight)

    def is_silent(self, now_ms: int, config: CoreConfig) -> bool:
        """Whether the follower has not answered for longer than the maximum election timeout."""
        return now_ms - self.heard_ms > config.election_timeout_max_ms

    def window_full(self, config: CoreConfig) -> bool:
        """Whether no further Append with entries may be sent now."""
        count = len(self._inflight)
        gathers = 0 < config.inflight_messages_gathering <= count
        return (
            count >= config.inflight_messages_max
            or (gathers and 2 * self._inflight[-1][1] < config.append_bytes_max)
            or self.inflight_bytes >= config.inflight_bytes_max
        )

    def become_probe(self) -> None:
        """Restart replication from the last index that is known to match."""
        self.state = ProgressState.PROBE
        self.next_index = self.match_index + 1
        self._forget_flight()

    def become_replicate(self) -> None:
        """The logs match up to ``match_index``: pipeline what follows."""
        self.state = ProgressState.REPLICATE
        self.next_index = self.match_index + 1
        self._forget_flight()

    def become_snapshot(self, mark: SnapshotMark) -> None:
        """Start sending a snapshot. No entries are sent until it is installed."""
        self.state = ProgressState.SNAPSHOT
        self._forget_flight()
        self.transfer = Transfer(mark)

    def _forget_flight(self) -> None:
        self.probe_sent = False
        self.nudge = False
        self._inflight.clear()
        self.inflight_bytes = 0
        self.commit_sent = 0
        self.transfer = None

    def sent_entries(self, last_index: int, size_bytes: int) -> None:
        """Record a sent Append as in flight, and optimistically advance ``next_index``."""
        assert self.state is ProgressState.REPLICATE
        self._inflight.append((last_index, size_bytes))
        self.inflight_bytes += size_bytes
        self.next_index = last_index + 1

    def acknowledge(self, index: int) -> bool:
        """Record that the follower matches up to ``index``, and return whether that is new."""
        while self._inflight and self._inflight[0][0] <= index:
            self.inflight_bytes -= self._inflight.popleft()[1]
        if index <= self.match_index:
            return False
        self.match_index = index
        self.next_index = max(self.next_index, index + 1)
        return True

    def refuse(self, rejected_index: int, next_probe: int) -> bool:
        """Handle a rejection of the Append after ``rejected_index``. Returns False if it is stale.

        A follower that refuses what it has acknowledged has lost its disk. It stays in PROBE and is
        not counted again: it must be replaced by a server with a new id.
        """
        if rejected_index <= self.match_index:
            return False
        if self.state is ProgressState.REPLICATE:
            self.become_probe()
            return True
        if self.state is not ProgressState.PROBE or rejected_index != self.next_index - 1:
            return False
        self.next_index = max(min(rejected_index, next_probe + 1), self.match_index + 1)
        self.probe_sent = False
        return True

    def status(self) -> ProgressStatus:
        """A frozen copy for display."""
        return ProgressStatus(
            peer=self.peer,
            state=self.state,
            match_index=self.match_index,
            next_index=self.next_index,
            inflight_messages=len(self._inflight),
            inflight_bytes=self.inflight_bytes,
            heard_ms=self.heard_ms,
            snapshot_offset=self.transfer.offset if self.transfer else 0,
            round_trip_ms=self.round_trip.smoothed_ms,
            round_trip_min_ms=self.round_trip.min_ms,
        )
