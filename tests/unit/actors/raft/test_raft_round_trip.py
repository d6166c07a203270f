"""The leader's measurement of round trips (``raft/round_trip.py``)."""

import pytest
from bench import leader, step

from rayft.actors.raft.messages import Heartbeat, HeartbeatReply, Tick
from rayft.actors.raft.round_trip import RoundTrip


def measure(trip, start_ms, samples):
    for number, sample_ms in enumerate(samples):
        sent_ms = start_ms + 100 * number
        trip.sent(sent_ms, sent_ms)
        assert trip.answered(sent_ms, sent_ms + sample_ms, 1000) == sent_ms


def test_a_reply_is_matched_with_its_own_heartbeat_though_later_ones_have_left():
    core = leader()
    sent_ms = core.deadline_ms
    first = step(core, Tick(sent_ms)).of(Heartbeat)[0]
    step(core, Tick(core.deadline_ms))
    core.advance_clock(sent_ms + 70)
    step(core, HeartbeatReply(core.term, 2, 1, first.context))
    trips = {peer: one.round_trip for peer, one in core._state.leadership.progress.items()}
    measured = {peer: (trip.smoothed_ms, trip.min_ms) for peer, trip in trips.items()}
    assert measured == {2: (70, 70), 3: (0, 0)}


def test_duplicates_overtaken_replies_and_outages_are_not_measured():
    trip = RoundTrip()
    for context in (1, 2, 3):
        trip.sent(context, 100 * context)
    assert trip.answered(2, 240, 1000) == 200
    assert trip.answered(2, 250, 1000) is None
    assert trip.answered(1, 260, 1000) is None
    assert trip.answered(3, 9000, 1000) == 300
    assert (trip.smoothed_ms, trip.min_ms) == (40, 40)


def test_the_minimum_ignores_a_queue_and_follows_a_longer_route():
    trip = RoundTrip()
    measure(trip, 0, [10] + [90] * 45)
    assert (trip.smoothed_ms, trip.min_ms) == (pytest.approx(90, abs=1), 10)
    measure(trip, 4600, [90] * 60)
    assert trip.min_ms == 90
    measure(trip, 10_600, [20])
    assert trip.min_ms == 20


def test_measuring_resumes_after_a_long_silence():
    trip = RoundTrip()
    for context in range(1, 1001):
        trip.sent(context, context)
    assert trip.answered(1000, 1030, 1000) is None
    measure(trip, 2000, [30])
    assert trip.min_ms == 30
