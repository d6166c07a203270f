"""Tracks how far a leader has replicated its log to one follower, and what is in flight.

    PROBE --success--> REPLICATE          one empty Append at a time until the logs are known
      ^  <--refusal---    |               to match somewhere, then entries are pipelined
      |                   |
      +---- SNAPSHOT <----+               needed entries are compacted

``match_index`` is durable at the follower, so it survives everything within one leadership.

``leader.py`` keeps one ``Progress`` for each follower. It corresponds to ``nextIndex`` and
``matchIndex`` of the Raft paper, and to etcd's type of the same name.
"""

from rayft.actors.raft.config import CoreConfig
from rayft.actors.raft.ready import ProgressState, ProgressStatus, SnapshotMark
from rayft.actors.raft.round_trip import RoundTrip
from rayft.actors.raft.window import Window, overlapping_batches


class Transfer:
    """A snapshot on its way to one follower (``transfers.py``)."""

    def __init__(self, mark: SnapshotMark, config: CoreConfig) -> None:
        self.mark = mark
        # The number of bytes that the follower is known to have. The chunks in flight cover the
        # bytes from there to ``next_offset``.
        self.offset = self.next_offset = 0
        self.window = Window(config.snapshot_chunk_bytes, config.inflight_bytes_max)
        # Length of the snapshot; -1 until the first chunk was read.
        self.total = -1
        # Whether the server is reading the chunk at ``next_offset``.
        self.is_reading = False
        # When to give up waiting for the follower or the disk; 0 if nothing is awaited.
        self.deadline_ms = 0
        self.patience_ms = config.snapshot_retry_ms  # how long the next wait may take
        # When the follower last reported a new offset; 0 before that.
        self.advanced_ms = 0
        # Replies up to this offset may answer chunks that were given up, and so indicate no loss.
        self.recovery_offset = -1

    @property
    def complete(self) -> bool:
        """Whether the follower has every byte and is installing them."""
        return self.offset == self.total


class Progress:
    """The leader's record of the replication to one follower."""

    def __init__(self, peer: int, next_index: int, now_ms: int, config: CoreConfig) -> None:
        self._config = config
        self.peer = peer
        self.match_index = 0  # the last index that is known to match the leader's log
        self.next_index = next_index  # the first index of the next Append
        self.state = ProgressState.PROBE
        # In PROBE: whether a probe is in flight. Only one is sent at a time.
        self.probe_sent = False
        # In REPLICATE: whether to send an empty Append, to learn if entries in flight were lost.
        self.nudge = False
        # The unanswered Appends, by their last indexes.
        self.window = Window(config.append_window_bytes_min, config.inflight_bytes_max)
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
        self.heard_ms = now_ms  # when the follower last answered
        # When the follower's host last reported it as stalled but alive. Only CheckQuorum counts
        # that as contact.
        self.proxy_heartbeat_ms = 0
        self.appended_ms = now_ms  # when the last Append was sent to it
        self.transfer: Transfer | None = None

    @property
    def inflight_messages(self) -> int:
        """The number of unacknowledged Appends that carry entries."""
        return len(self.window.inflight)

    @property
    def prompt_ms(self) -> int:
        """The time within which bulk data is acknowledged if it does not pile up on its way.

        Besides the distance, it allows for the follower's disk and other work.
        """
        round_trips = 2 + self._config.fetch_round_trips
        return round_trips * self.round_trip.min_ms + self._config.election_timeout_min_ms // 4

    def is_silent(self, now_ms: int, config: CoreConfig) -> bool:
        """Whether the follower has not answered for longer than the maximum election timeout."""
        return now_ms - self.heard_ms > config.election_timeout_max_ms

    def window_full(self) -> bool:
        """Whether no further Append with entries may be sent now."""
        config = self._config
        inflight = self.window.inflight
        count = len(inflight)
        if count >= config.inflight_messages_max or self.window.is_full:
            return True
        # If enough Appends are in flight and the last one was less than half full, wait, so that
        # small writes gather into a larger batch. ``inflight[-1][1]`` is that Append's size in
        # bytes.
        gathering = config.inflight_messages_gathering
        return (
            0 < gathering <= count
            and count >= gathering + overlapping_batches(self.round_trip.smoothed_ms)
            and 2 * inflight[-1][1] < config.append_bytes_max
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
        self.transfer = Transfer(mark, self._config)

    def _forget_flight(self) -> None:
        self.probe_sent = False
        self.nudge = False
        self.window.reset()
        self.commit_sent = 0
        self.transfer = None

    def sent_entries(self, last_index: int, size_bytes: int, now_ms: int) -> None:
        """Record a sent Append as in flight, and optimistically advance ``next_index``."""
        assert self.state is ProgressState.REPLICATE
        self.window.sent(last_index, size_bytes, now_ms)
        self.next_index = last_index + 1

    def acknowledge(self, index: int, now_ms: int) -> bool:
        """Record that the follower matches up to ``index``, and return whether that is new."""
        self.window.acknowledge(index, now_ms, self.prompt_ms)
        if index <= self.match_index:
            return False
        self.match_index = index
        self.next_index = max(self.next_index, index + 1)
        return True

    def refuse(self, rejected_index: int, next_probe: int) -> bool:
        """Handle a rejection of the Append after ``rejected_index``. Returns False if it is stale.

        A follower that refuses what it has acknowledged has lost its disk. It stays in PROBE and is
        not counted again: it must be replaced by a server with a new id.

        ``next_probe`` is the last index at which the two logs may still match.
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
            inflight_messages=self.inflight_messages,
            inflight_bytes=self.window.inflight_bytes,
            heard_ms=self.heard_ms,
            snapshot_offset=self.transfer.offset if self.transfer else 0,
        )
