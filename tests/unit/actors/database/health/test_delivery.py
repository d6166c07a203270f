"""When the messages to a peer are overdue."""

from collections import deque
from math import inf

import pytest

from rayft.actors.database.health.delivery import PADDING_BYTES, DeliveryMeter
from rayft.actors.database.health.thresholds import THRESHOLDS

BLOCKED_MS = THRESHOLDS.blocked_ms


class Link:
    """A meter, and a connection that carries ``rate`` bytes a second and loses large messages."""

    def __init__(self, rate=inf, bytes_max=inf):
        self.rate, self.bytes_max = rate, bytes_max
        self.meter = DeliveryMeter(THRESHOLDS)
        self.now_ms = self.free_ms = self.sent_bytes = 0
        self.arrivals = deque()

    def send(self, size):
        self.carry(size, self.meter.accompany(size))

    def carry(self, size, probe):
        self.sent_bytes += size
        self.free_ms = max(self.free_ms, self.now_ms) + 1000 * size / self.rate
        if probe and size <= self.bytes_max:
            self.arrivals.append((self.free_ms, int(-probe.sent_ms)))

    def run(self, seconds, *, is_heard=True):
        """Returns what was overdue at each look."""
        seen = []
        for _ in range(4 * seconds):
            self.now_ms += 250
            while self.arrivals and self.arrivals[0][0] <= self.now_ms:
                self.meter.confirmed(self.arrivals.popleft()[1])
            if is_heard:
                self.meter.heard(self.now_ms)
            seen.append(self.meter.overdue_ms)
            if probe := self.meter.due_probe():
                self.carry(len(probe.padding), probe)
        return seen


def test_an_idle_link_costs_little():
    link = Link()
    assert max(link.run(60)) == 0
    assert 20 * PADDING_BYTES < link.sent_bytes <= 30 * PADDING_BYTES


@pytest.mark.parametrize("fault", [{"bytes_max": 1_400}, {"bytes_max": 9_000}, {"rate": 1_000}])
def test_an_idle_link_is_found_blocked_and_stays_so(fault):
    link = Link(**fault)
    link.run(6)
    assert min(link.run(60)) >= BLOCKED_MS
    link.rate = link.bytes_max = inf
    assert link.run(15)[-1] == 0


def test_a_loss_counts_until_a_message_of_that_size_has_arrived():
    link = Link(bytes_max=50_000)
    link.send(100_000)
    link.run(5)
    assert min(link.run(30)) >= BLOCKED_MS
    link.bytes_max = inf
    assert link.run(5)[-1] == 0


def test_one_reset_is_no_fault():
    link = Link(bytes_max=0)
    link.send(256_000)
    link.bytes_max = inf
    assert max(link.run(10)) < THRESHOLDS.unheard_ms


def test_a_long_queue_that_moves_is_no_fault():
    link = Link(rate=50_000)
    for _ in range(16):
        link.send(256_000)
    assert max(link.run(100)) < BLOCKED_MS


def test_a_very_thin_link_is_given_more_time_once_it_has_delivered():
    link = Link(rate=10_000)
    for _ in range(5):
        link.send(128_000)
    assert max(link.run(26)) >= BLOCKED_MS
    assert max(link.run(40)) < BLOCKED_MS


def test_a_silent_peer_is_not_overdue_and_gets_no_probes():
    link = Link(bytes_max=-1)
    link.run(1)
    link.meter.probed(link.now_ms)
    link.send(PADDING_BYTES)
    link.run(60, is_heard=False)
    assert link.run(1)[0] <= THRESHOLDS.unheard_ms and link.sent_bytes == PADDING_BYTES


def test_late_answers_to_small_probes_do_not_hide_a_growing_queue():
    link = Link()
    for second in range(8):
        link.meter.probed(second)
        link.run(1)
        link.meter.answered(second // 2 - 1)
    assert link.meter.overdue_ms >= BLOCKED_MS
