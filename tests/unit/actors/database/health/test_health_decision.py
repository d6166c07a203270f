"""From measured times to figures, and from figures to the decision."""

import pytest

from rayft.actors.database.health.decision import Cause, Evidence, HealthProblem, judge
from rayft.actors.database.health.figures import Figures, Link, Timing
from rayft.actors.database.health.meters import DiskMeter, HostMeter, LinkMeter
from rayft.actors.database.health.thresholds import THRESHOLDS

WELL = Figures()
STALLS = Timing(2, 2, 2_000, True)


def syncs(ms, **fields):
    return Figures(disk=Timing(ms, ms), **fields)


def links(link):
    """Server 1 has this link to both others, which are near each other."""
    return Figures(links={2: link, 3: link}), Figures(links={3: Link(2, 2)}), WELL


@pytest.mark.parametrize(
    ("figures", "causes"),
    [
        ((syncs(8), syncs(60), syncs(1)), {}),
        ((Figures(disk_wait_ms=3_100), WELL, WELL), {1: "hung_disk"}),
        ((Figures(disk_wait_ms=3_100),), {1: "hung_disk"}),
        ((syncs(150), syncs(5), syncs(150)), {1: "slow_disk", 3: "slow_disk"}),
        ((syncs(150),) * 3, {}),
        ((syncs(150),), {}),  # the others have not reported
        ((syncs(4_000, disk_wait_ms=3_500),) * 2, {1: "slow_disk", 2: "slow_disk"}),
        ((syncs(150), Figures(Timing(2, 150))), {}),  # its median is about to follow
        ((syncs(150, loop_delay_ms=40), WELL, WELL), {}),  # its own work delays the log's thread
        ((Figures(disk=STALLS), WELL, WELL), {1: "slow_disk"}),
        ((Figures(disk=STALLS),) * 3, {}),
        ((Figures(disk=Timing(2, 2, 2_900)), WELL, WELL), {}),  # one incident
        ((syncs(300, host=Timing(200), loop_delay_ms=200), WELL, WELL), {1: "slow_host"}),
        ((Figures(host=Timing(200), loop_delay_ms=200),) * 3, {}),
        ((Figures(host=STALLS), WELL, WELL), {1: "slow_host"}),
        (links(Link(300, 2)), {1: "slow_network"}),
        (links(Link(300, 290)), {}),  # it has always been far away
        (links(Link(80, 0)), {}),
        (links(Link(2, 2, 0.25)), {1: "slow_network"}),
        ((Figures(links={2: Link(300, 2, 0.3), 3: Link(2, 2)}), *links(None)[1:]), {}),
    ],
)
def test_causes(figures, causes):
    decision = judge(Evidence(dict(enumerate(figures, 1)), {}), {})
    assert {server: problem.cause for server, problem in decision.items()} == causes


def test_a_follower_without_figures_is_judged_by_its_progress():
    decision = judge(Evidence({1: WELL}, {2: 6_000, 3: 4_000}), {})
    assert decision.keys() == {2} and decision[2].is_hung
    assert "has stored nothing for 6 s. Check its disk" in decision[2].text


NETWORK, LINK = "blocked_network", "blocked_link"


@pytest.mark.parametrize(
    ("overdue_ms", "causes"),
    [
        ({1: {2: 3_000, 3: 3_000}}, {1: NETWORK}),
        ({2: {1: 3_000}, 3: {1: 3_000}}, {1: NETWORK}),
        ({1: {2: 5_000, 3: 2_000}}, {}),  # the second link is about to follow
        ({1: {2: 8_000}}, {2: LINK}),
        ({2: {1: 8_000}}, {2: LINK}),  # the leader stays
        ({3: {2: 8_000}}, {2: LINK}),
        ({1: {2: 8_000, 3: 8_000}, 2: {3: 8_000}}, {3: NETWORK, 2: LINK}),
    ],
)
def test_blocked_links(overdue_ms, causes):
    figures = {server: Figures(overdue_ms=overdue_ms.get(server, {})) for server in (1, 2, 3)}
    decision = judge(Evidence(figures, {}, leader=1), {})
    assert {server: problem.cause for server, problem in decision.items()} == causes


@pytest.mark.parametrize(
    ("senders", "receivers", "causes"),
    [
        ([1], [4, 5], {4: LINK, 5: LINK}),  # only the leader sends much
        ([1, 2, 3], [4, 5, 6, 7], dict.fromkeys([4, 5, 6, 7], NETWORK)),
        ([1], [2, 3, 4, 5, 6, 7], {1: NETWORK}),
    ],
)
def test_learners_behind_a_bad_link_unseat_no_voter(senders, receivers, causes):
    overdue = Figures(overdue_ms=dict.fromkeys(receivers, 8_000))
    decision = judge(Evidence(dict.fromkeys(senders, overdue), {}, 1, frozenset({4, 5, 6, 7})), {})
    assert {server: problem.cause for server, problem in decision.items()} == causes


def test_the_last_link_of_a_blocked_server_blames_no_other():
    evidence = Evidence({1: Figures(overdue_ms={2: 8_000}), 2: WELL}, {})
    assert judge(evidence, {1: HealthProblem(NETWORK, "")}).keys() == {1}


def test_a_decision_does_not_flap_at_its_threshold():
    evidence = Evidence({1: syncs(80), 2: WELL}, {})
    assert not judge(evidence, {})
    assert judge(evidence, {1: HealthProblem(Cause.SLOW_DISK, "")})


class Bench:
    """A disk's meter with a clock and a count of bytes that the test sets."""

    def __init__(self):
        self.ms = self.written = 0
        self.host = HostMeter(THRESHOLDS)
        self.disk = DiskMeter(THRESHOLDS, self.host, lambda: self.ms / 1000, lambda: self.written)

    def sync(self, ms, then_ms=0):
        self.disk.begin()
        self.ms += ms
        self.disk.end(is_sample=True)
        self.ms += then_ms
        return self.disk.read(self.ms)[0]


def test_a_sync_under_way_is_timed_without_the_servers_own_stall():
    bench = Bench()
    bench.disk.begin()
    assert bench.disk.read(1_000)[1] == 1_000
    bench.host.sleeps_until(1_000)
    assert bench.disk.read(9_000)[1] == 1_000
    bench.host.woke(9_000, was_working=True)
    assert bench.disk.read(9_500)[1] == 1_500
    assert bench.host.read(9_500)[0].stalled_ms == 0


def test_a_checkpoint_excuses_slow_syncs_but_not_for_ever():
    bench = Bench()
    assert not bench.disk.read(0)[2]
    bench.written = 10**10
    assert bench.disk.read(0)[2]
    assert bench.sync(4_000).latest_ms == 0
    assert bench.sync(9_000).latest_ms == pytest.approx(4_000)
    assert bench.sync(500).latest_ms == pytest.approx(500)


def test_stalls_recur_only_if_they_are_apart():
    bench = Bench()
    assert not [bench.sync(500) for _ in range(4)][-1].stalls_recur
    bench.ms += 3_000
    assert bench.sync(500).stalls_recur
    assert bench.sync(1, then_ms=16_000).stalled_ms == 0


@pytest.mark.parametrize(
    ("trips_ms", "is_loaded", "round_trip_ms", "late_fraction"),
    [
        ([2, 2, 2, 250] * 5, False, 2, 0.2),
        ([2, 2, 2, 250] * 5, True, 2, 0),
        ([300] * 30, False, 300, 0),
        ([300] * 30, True, 2, 0),
    ],
)
def test_links(trips_ms, is_loaded, round_trip_ms, late_fraction):
    meter = LinkMeter(THRESHOLDS)
    for number, trip_ms in enumerate([2, 2, 2, 2, *trips_ms, trips_ms[0]]):
        meter.replied(number * 300 - trip_ms, number * 300, 0, is_loaded=is_loaded)
    assert meter.read(number * 300) == Link(round_trip_ms, 2, late_fraction)
