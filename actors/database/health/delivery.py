"""Measures whether a server's messages reach one peer, to detect a blocked link.

Callers pass in the time, so this module reads no clock.

A link may pass heartbeats and hold up everything else: a tunnel drops large packets, or one of the
two connections stalls, is reset again and again, or trickles. So both kinds of traffic are watched.

* Small probes are answered anyway (``LinkMeter``).
* The envelope of a large bulk message also carries a probe. Its reply is a *receipt* for the whole
  envelope, and waits for no disk. A connection without large messages is given a padded probe.

A receipt that skips earlier messages shows that those were lost. They stay overdue until a message
of their size has arrived, so the padding grows to that size.

The meter has a clock of its own, which runs only while some member hears the peer. A peer that is
down or cut off altogether is therefore not overdue, and gets no padded probes. The clock also
stands while either end is stalled: between its stalls a server is heard, but answers seconds late.
"""

import hashlib
from collections import deque
from functools import lru_cache
from math import inf
from typing import NamedTuple

from rayft.actors.database.health.figures import Probe
from rayft.actors.database.health.thresholds import Thresholds

# More than a jumbo frame, so that a probe fills a packet on any network.
PADDING_BYTES = 10_000
# More than the largest Append.
PADDING_BYTES_MAX = 320_000
# A link is given the time to carry its messages in pieces of this size (``Thresholds.piece_ms``).
PIECE_BYTES = 64_000
# A link that has shown itself to be thinner is given up to this many times as long.
THINNESS_MAX = 16
# Of further messages in flight, only the newest is remembered.
UNCONFIRMED_MAX = 1024


class _Sent(NamedTuple):
    """A bulk message whose receipt is awaited."""

    number: int
    sent_ms: float
    size: int
    stream_bytes: int  # with the small messages since the last one that asked for a receipt


@lru_cache(maxsize=1)
def _padding(size: int) -> bytes:
    """Bytes that a tunnel cannot compress."""
    return hashlib.shake_128().digest(size)


class DeliveryMeter:
    """Measures for how long the messages to one peer are overdue."""

    def __init__(self, thresholds: Thresholds) -> None:
        self._thresholds = thresholds
        self._clock_ms = 0.0  # the meter's own clock
        # By the caller's time: when the peer was last heard, and when either end was last stalled.
        self.heard_ms = self.stalled_ms = -inf
        # The unanswered small probes: their ``sent_ms``, and the meter's time.
        self._small: deque[tuple[float, float]] = deque()
        self._bulk: deque[_Sent] = deque()  # the bulk messages that await a receipt
        self._number = 0  # of the latest request for a receipt
        self._small_bytes = 0  # of bulk messages since the last one that asked for a receipt
        self._asked_ms = self._receipt_ms = 0.0  # the last request for a receipt, and the last one
        # When a large message last arrived, and how late it was.
        self._large_ms = self._late_ms = 0.0
        # The size of the largest lost message, and since when one is missing.
        self._lost_bytes = 0
        self._lost_ms = inf
        self._thinness = 1.0  # how many times longer than a normal link this one may take

    def heard(self, now_ms: float) -> None:
        """Record at a health check that some member has heard the peer since the last check."""
        if self.heard_ms > -inf:
            since_ms = max(self.heard_ms, self.stalled_ms)
            self._clock_ms += min(now_ms - since_ms, self._thresholds.unheard_ms)
        self.heard_ms = now_ms

    @property
    def overdue_ms(self) -> float:
        """How late the most overdue message is; 0 if all arrive in time."""
        due_ms = min(self._lost_ms, self._bulk_due_ms(), self._small[0][1] if self._small else inf)
        return max(self._clock_ms - due_ms, self._late_ms, 0.0)

    # ----------------------------------------------------------------- control traffic

    def probed(self, sent_ms: float) -> None:
        """Record the departure of a small probe."""
        if len(self._small) < UNCONFIRMED_MAX:
            self._small.append((sent_ms, self._clock_ms))

    def answered(self, sent_ms: float) -> None:
        """Record the reply to a small probe. The earlier ones no longer matter."""
        while self._small and self._small[0][0] <= sent_ms:
            self._small.popleft()

    # ----------------------------------------------------------------- bulk traffic

    def accompany(self, size: int) -> Probe | None:
        """Record the departure of a bulk message, and return the probe for its envelope, if any."""
        self._small_bytes += size
        return self._ask(size, b"") if self._small_bytes >= PADDING_BYTES else None

    def due_probe(self) -> Probe | None:
        """The probe that is to be sent by itself now, as bulk traffic."""
        thresholds = self._thresholds
        overdue_ms = self.overdue_ms
        if self._bulk:
            # Only a later receipt can show a loss. A stalled link is asked less often.
            pause_ms = min(max(overdue_ms / 4, 2 * thresholds.look_ms), thresholds.blocked_ms)
            return self._ask(0, b"") if self._clock_ms - self._asked_ms >= pause_ms else None
        is_in_doubt = self._lost_bytes or self._late_ms >= thresholds.unheard_ms
        if not is_in_doubt and self._clock_ms - self._large_ms < thresholds.padded_probe_ms:
            return None
        size = max(PADDING_BYTES, self._lost_bytes)
        self._small_bytes += size
        return self._ask(size, _padding(size))

    def confirmed(self, number: int) -> None:
        """Record the receipt for a bulk message."""
        bulk = self._bulk
        now_ms = self._clock_ms
        if not any(sent.number == number for sent in bulk):
            return
        due_ms = self._bulk_due_ms()
        began_ms = max(bulk[0].sent_ms, self._receipt_ms)
        has_skipped = bulk[0].number != number
        # The messages before the confirmed one were lost.
        while (sent := bulk.popleft()).number != number:
            self._lost_bytes = max(self._lost_bytes, min(sent.size, PADDING_BYTES_MAX))
            self._lost_ms = min(self._lost_ms, due_ms, now_ms)
        if sent.size >= self._lost_bytes:
            self._lost_bytes = 0
            self._lost_ms = inf
        self._receipt_ms = now_ms
        if sent.size >= PADDING_BYTES:
            self._large_ms, self._late_ms = now_ms, max(now_ms - due_ms, 0.0)
        # Learn the link's speed from a large message, with a margin of two.
        if sent.size >= PIECE_BYTES and not has_skipped:
            slowness = (now_ms - began_ms) / self._carrying_ms(sent.stream_bytes)
            self._thinness = min(max(2 * slowness, 1.0), THINNESS_MAX)

    def _ask(self, size: int, padding: bytes) -> Probe:
        """Record a bulk message as awaited, and return the probe that asks for its receipt."""
        if len(self._bulk) == UNCONFIRMED_MAX:
            self._bulk.pop()
        self._number += 1
        self._bulk.append(_Sent(self._number, self._clock_ms, size, self._small_bytes))
        self._small_bytes, self._asked_ms = 0, self._clock_ms
        # A negative value tells this probe's reply from that to a small probe, which has a time.
        return Probe(-self._number, padding)

    def _bulk_due_ms(self) -> float:
        """When the next receipt is due. A queue is no fault as long as it moves."""
        if not self._bulk:
            return inf
        first = self._bulk[0]
        needed_ms = self._thinness * self._carrying_ms(first.stream_bytes)
        return max(first.sent_ms, self._receipt_ms) + needed_ms

    def _carrying_ms(self, size: int) -> float:
        """Return the time that a normal link may take to carry ``size`` bytes."""
        return size / PIECE_BYTES * self._thresholds.piece_ms
