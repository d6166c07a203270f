"""Detects divergence: servers compare digests of their graphs at the same log index.

Raft makes the logs equal, but faults in memory, disks or code can still make the graphs differ. So
all servers periodically compare their graphs, through the log:

1. The leader proposes ``DigestAsked``. Where that entry is applied, at index I, every server keeps
   the roots of the databases that it names, which costs nothing, and takes their digest in a query
   thread.
2. Followers send their digests to the leader, and repeat them until the comparison has ended.
3. When a majority of the voters, the leader among them or not, have the same digest, the leader
   proposes ``DigestAgreed(I, digest)``.
4. A server that applies this entry and has a different digest has diverged, *even the leader*. It
   stops serving at once and takes its state from another one (``without_graph/quarantine.py``).

So the majority decides, not the leader. The agreed digest, or *decision*, is in the log, so a slow
or absent server compares when it reaches that entry, and a lost message does no harm. A server
restored from a snapshot newer than I has nothing to compare, and waits for the next round. If no
digest has a majority, the correct graph is unknown. This is logged as critical and shown in the
status, no server stops, and the operator decides.

An idle cluster compares nothing, and neither does one server alone.
"""

import hashlib
import threading
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from functools import partial
from math import inf

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.logs import log
from rayft.actors.base.throttle import Throttle
from rayft.actors.database.rpc.peer_messages import DigestFound
from rayft.actors.database.state_machine.log_commands import DigestAgreed
from rayft.actors.database.storage.damage import DamageError
from rayft.actors.database.storage.roots import StoredRoot, opened
from rayft.graph.branches.root_sharing import unfilled_index
from rayft.graph.storage.digest import DIGEST_BYTES, quick_digest
from rayft.graph.storage.store import Root

# The number of digests kept. A comparison ends long before its digest would be evicted.
KEPT_MAX = 8
# The interval at which a follower repeats its digest, and the leader its decision.
REPEAT_SECONDS = 2.0
# A comparison without a decision delays the next one for this time, and for as long as the leader
# is computing its own digest.
PATIENCE_SECONDS = 60.0
# Scattered writes make a large graph's digest costly. If one takes longer than this, the interval
# to the next one grows in proportion, up to a limit.
CHEAP_SECONDS = 0.3
INTERVAL_FACTOR_MAX = 60.0
# A digest is throttled after this time. All servers take it at once, and may share their cores.
UNPAUSED_SECONDS = 0.01
# A digest's pauses add up to at most this time, which is half of the longest interval between two
# comparisons.
PAUSED_SECONDS_MAX = 300.0
# The first digest after a start reads all data. Above this stored size, it is delayed in
# proportion.
CHEAP_BYTES = 32 * 2**20
# A log entry of at least this size postpones the next digest, up to ``INTERVAL_FACTOR_MAX``
# intervals. A digest would take processor time from a bulk write, and keep the overwritten data in
# memory.
BULK_ENTRY_BYTES = 128 * 1024


def _combined_digest(digests: list[bytes]) -> bytes:
    """Combine several graphs' digests. A single digest is unchanged, as in formats 1 to 3."""
    if len(digests) == 1:
        return digests[0]
    return hashlib.blake2b(b"".join(digests), digest_size=DIGEST_BYTES).digest()


def _rest_if_costly(throttle: Throttle) -> None:
    if throttle.worked_seconds > UNPAUSED_SECONDS and throttle.paused_seconds < PAUSED_SECONDS_MAX:
        throttle.rest()


class Divergence(Struct, frozen=True):
    """The evidence that this server's graph differs from the majority's."""

    index: int  # the log index at which the graph differs
    # The log index of the majority's digest. Any server that applied it and still serves is
    # correct.
    since: int
    found: str  # a description of the divergence


@confined_to(MACHINE)
class DigestWatch:
    """Computes this server's digests, and compares them with those of the other servers.

    Args:
        server_id: this server.
        run: runs a function in a query thread.
        clock: returns monotonic seconds.
        entries: the fewest log entries between two comparisons.
        seconds: the least time between two comparisons.
        new_throttle: makes the throttle of one digest. By default, a digest never pauses.
    """

    def __init__(
        self,
        server_id: int,
        *,
        run: Callable[[Callable[[], None]], None],
        clock: Callable[[], float],
        entries: int = limits.DIGEST_ENTRIES,
        seconds: float = limits.DIGEST_SECONDS,
        new_throttle: Callable[[], Throttle] | None = None,
    ) -> None:
        self._id = server_id
        self._run = run
        self._clock = clock
        self._entries = entries
        self._seconds = seconds
        self._new_throttle = new_throttle or partial(Throttle, clock, lambda _: None, lambda: True)
        self._lock = threading.Lock()
        # Shared with the query thread, under the lock.
        self._own_digests: dict[int, bytes] = {}  # this server's digests, keyed by log index
        # The next state to digest.
        self._waiting_graphs: tuple[int, Sequence[Root | StoredRoot]] | None = None
        # Whether a digest is being taken, which keeps an earlier state and its files in use.
        self.is_busy = False
        self._scrub_round = 0
        self._interval_factor = 1.0  # the factor by which the interval is lengthened
        # Only the state machine's thread uses these fields.
        self._asked_index = 0  # index of the newest DigestAsked
        self._asked_when = clock()
        self._bulk_when = -inf
        self._agreed_index = 0  # the log index of the newest digest that a majority agreed on
        # The majority's digests that still await comparison with this server's, by log index.
        self._agreed: dict[int, tuple[bytes, int]] = {}
        self._reports: dict[int, dict[int, bytes]] = {}  # the voters' digests, by log index
        # When this server last sent its digest, or proposed a decision.
        self._last_sent_when = 0.0
        self.undecided = 0  # the log index as of which the voters differ without a majority, or 0
        self.compared = 0  # the number of comparisons in which this server matched the majority

    @any_thread
    def started_with(self, stored_bytes: int) -> None:
        """Delay the first digest of a large store, so that it does not slow the first queries."""
        self._interval_factor = min(max(1.0, stored_bytes / CHEAP_BYTES), INTERVAL_FACTOR_MAX)

    # --- applying the log --------------------------------------------------------------

    def applying(self, entry_bytes: int) -> None:
        """Note the size of a log entry that is about to be applied."""
        if entry_bytes >= BULK_ENTRY_BYTES:
            self._bulk_when = self._clock()

    def asked(self, index: int, *roots: Root | StoredRoot) -> None:
        """Start computing the one digest of ``roots``, the graphs as of log index ``index``."""
        self._asked_index = index
        self._asked_when = self._clock()
        with self._lock:
            self._waiting_graphs = (index, roots)
            if self.is_busy:
                return
            self.is_busy = True
        self._run(self._compute_waiting_digests)

    def _compute_waiting_digests(self) -> None:
        """Compute the digest of the newest waiting root, in a query thread.

        Older ones are skipped.
        """
        while True:
            with self._lock:
                if self._waiting_graphs is None:
                    self.is_busy = False
                    return
                index, roots = self._waiting_graphs
                self._waiting_graphs = None
                self._scrub_round += 1
                scrub_round = self._scrub_round
            throttle = self._new_throttle()
            rest = partial(_rest_if_costly, throttle)
            try:
                digest = _combined_digest(
                    [quick_digest(opened(one, unfilled_index), scrub_round, rest) for one in roots]
                )
            except DamageError:
                continue  # this server takes no part in the comparison
            del roots
            with self._lock:
                self._interval_factor = min(
                    max(1.0, throttle.worked_seconds / CHEAP_SECONDS), INTERVAL_FACTOR_MAX
                )
                self._own_digests[index] = digest
                while len(self._own_digests) > KEPT_MAX:
                    del self._own_digests[min(self._own_digests)]

    def agreed(self, decision: DigestAgreed, at: int) -> None:
        """Record the digest that a majority agreed on, which is in the log at index ``at``."""
        self._agreed_index = max(self._agreed_index, decision.index)
        self.undecided = 0
        self._reports = {i: r for i, r in self._reports.items() if i > self._agreed_index}
        self._agreed[decision.index] = (decision.digest, at)
        while len(self._agreed) > KEPT_MAX:
            del self._agreed[min(self._agreed)]

    def reset(self) -> None:
        """Forget all digests, because a snapshot has replaced the state that they describe."""
        with self._lock:
            self._own_digests.clear()
            self._waiting_graphs = None
        self._agreed.clear()

    def divergence(self) -> Divergence | None:
        """Describe the mismatch if a digest of this server differs from the majority's."""
        for index, (digest, at) in list(self._agreed.items()):
            own = self._own_digest(index)
            if own is None:
                continue  # this server's digest is not computed yet, and may never be
            del self._agreed[index]
            if own != digest:
                text = (
                    f"as of log index {index} this server's graph has the digest {own.hex()}, that "
                    f"of a majority of the servers {digest.hex()}"
                )
                return Divergence(index, at, text)
            self.compared += 1
        return None

    def _own_digest(self, index: int) -> bytes | None:
        with self._lock:
            return self._own_digests.get(index)

    # ----------------------------------------------------------------- following

    def report(self) -> DigestFound | None:
        """This server's digest, if it is due to be sent to the leader; else None."""
        index = self._asked_index
        own = self._own_digest(index)
        now = self._clock()
        if (
            own is None
            or index <= self._agreed_index
            or now - self._last_sent_when < REPEAT_SECONDS
        ):
            return None
        self._last_sent_when = now
        return DigestFound(index, own)

    # ----------------------------------------------------------------- leading

    def reported(self, peer: int, found: DigestFound) -> None:
        """Record the digest that a follower has reported."""
        if found.index <= self._agreed_index:
            return
        self._reports.setdefault(found.index, {})[peer] = found.digest
        while len(self._reports) > KEPT_MAX:
            del self._reports[min(self._reports)]

    def due(self, applied_index: int) -> bool:
        """Whether the leader should ask for digests.

        That needs enough new entries, enough time, a pause in bulk writes (unless the comparison is
        long overdue), and an end of the previous comparison or of the patience with it.
        """
        now = self._clock()
        waited = now - self._asked_when
        is_undecided = self._asked_index > self._agreed_index
        return (
            applied_index - self._asked_index >= self._entries
            and waited >= self._seconds * self._interval_factor
            and (
                now - self._bulk_when >= self._seconds
                or waited >= self._seconds * INTERVAL_FACTOR_MAX
            )
            and (not is_undecided or (waited >= PATIENCE_SECONDS and not self.is_busy))
        )

    def decision(self, voters: Collection[int]) -> DigestAgreed | None:
        """The digest on which a majority agrees, if the leader should propose it now; else None."""
        index = self._asked_index
        own = self._own_digest(index)
        if own is None or index <= self._agreed_index:
            return None
        reports = {**self._reports.get(index, {}), self._id: own}
        counts = Counter(d for voter, d in reports.items() if voter in voters)
        digest, count = counts.most_common(1)[0] if counts else (b"", 0)
        if 2 * count > len(voters):
            now = self._clock()
            if now - self._last_sent_when < REPEAT_SECONDS:
                return None
            self._last_sent_when = now
            return DigestAgreed(index, digest)
        if sum(counts.values()) == len(voters) and self.undecided != index:
            self.undecided = index
            log.critical(
                "the servers' graphs differ, and no majority agrees: restore from a backup, or "
                "remove the server that you distrust",
                index=index,
                digests={voter: d.hex() for voter, d in sorted(reports.items())},
            )
        return None
