"""Reads without a round while followers have promised to elect nobody else (``raft/lease.py``)."""

from math import inf

import pytest
from bench import acknowledge, append, change, command, elect, leader, make, step

from rayft.actors.raft.core import RaftCore
from rayft.actors.raft.membership import MemberRole
from rayft.actors.raft.messages import (
    AddMember,
    Heartbeat,
    HeartbeatReply,
    PeerDown,
    PreVoteRequest,
    ReadIndex,
    RemoveMember,
    Tick,
    TransferLeadership,
    VoteReply,
    VoteRequest,
)
from rayft.actors.raft.ready import Role

LEASE_MS = 40
USED_MS = 28  # three quarters, less two for rounding


def leased(**settings: int) -> RaftCore:
    """A leader of three that asked for promises at time ``asked``, one of which was given."""
    core = leader(read_lease_ms=LEASE_MS, **settings)
    beat = step(core, ReadIndex(1)).of(Heartbeat)[0]
    assert beat.lease_ms == LEASE_MS
    promise = HeartbeatReply(core.term, 2, 1, beat.context, LEASE_MS)
    assert step(core, promise).reads == [(1, core.commit_index)]
    return core


def reads_at_once(core: RaftCore) -> bool:
    at_once = bool(step(core, ReadIndex(9)).reads)
    assert (core.leased_index(core._state.now_ms) == core.commit_index) is at_once
    return at_once


def test_reads_need_no_round_until_the_lease_ends() -> None:
    core = leased()
    asked_ms = core._state.now_ms
    core.advance_clock(asked_ms + USED_MS - 1)
    assert reads_at_once(core)
    core.advance_clock(asked_ms + USED_MS)
    assert not reads_at_once(core)


def test_the_time_counts_from_the_question_and_not_from_the_answer() -> None:
    core = leader(read_lease_ms=LEASE_MS)
    asked_ms = core._state.now_ms
    beat = step(core, ReadIndex(1)).of(Heartbeat)[0]
    core.advance_clock(asked_ms + USED_MS)
    step(core, HeartbeatReply(core.term, 2, 1, beat.context, LEASE_MS))
    assert not reads_at_once(core)


@pytest.mark.parametrize("promised", [0, 1])
def test_who_promises_nothing_or_little_gives_no_lease(promised: int) -> None:
    core = leader(read_lease_ms=LEASE_MS)
    beat = step(core, ReadIndex(1)).of(Heartbeat)[0]
    step(core, HeartbeatReply(core.term, 2, 1, beat.context, promised))
    assert not reads_at_once(core)


def test_another_membership_ends_the_lease() -> None:
    core = leased()
    step(core, command())
    acknowledge(core, [2, 3])
    assert change(core, RemoveMember(2)) is None
    assert not reads_at_once(core)


def test_a_transfer_ends_the_lease_until_its_election_cannot_be_won_any_more() -> None:
    core = leased()
    acknowledge(core, [2, 3])
    step(core, TransferLeadership(7, 3))
    assert not reads_at_once(core)
    while core.status().transferring_to:
        step(core, Tick(core.deadline_ms))
        acknowledge(core, [2, 3])
    assert core.role is Role.LEADER
    beats = step(core, ReadIndex(1)).of(Heartbeat)
    step(core, HeartbeatReply(core.term, 2, 1, beats[0].context, LEASE_MS))
    assert not reads_at_once(core)  # what the successor was told may still arrive
    step(core, command())
    acknowledge(core, [2, 3])
    assert reads_at_once(core)


# Distant hosts

GROWING = {"read_lease_ms": 8, "read_lease_max_ms": 75}


def beat_until(core: RaftCore, end_ms: int, round_trips: dict[int, int], promised_max=1000):
    """Let followers answer after their round trips. Yields each millisecond's heartbeats."""
    replies: dict[int, list[HeartbeatReply]] = {}
    for now_ms in range(core._state.now_ms + 1, end_ms):
        beats = step(core, Tick(now_ms), *replies.pop(now_ms, ())).of(Heartbeat)
        for beat in beats:
            if beat.answer and beat.receiver in round_trips:
                promised = min(beat.lease_ms, promised_max)
                reply = HeartbeatReply(core.term, beat.receiver, 1, beat.context, promised)
                replies.setdefault(now_ms + round_trips[beat.receiver], []).append(reply)
        yield beats


@pytest.mark.parametrize(
    ("round_trips", "settings", "asked_ms"),
    [
        ({2: 20, 3: 30}, GROWING, 2 * (10 + 20)),
        ({3: 20}, GROWING, 2 * (10 + 20)),
        ({2: 40, 3: 40}, GROWING, 75),
        ({2: 9, 3: 40}, GROWING, 0),
        ({2: 20, 3: 20}, {"read_lease_ms": 8}, 0),
    ],
)
def test_heartbeats_ask_for_a_lease_if_the_majority_is_distant(round_trips, settings, asked_ms):
    core = leader(**settings)
    beats = [beat for some in beat_until(core, 300, round_trips) for beat in some]
    assert beats[-1].lease_ms == asked_ms


def test_the_lease_follows_a_new_route_within_a_few_heartbeats_but_not_a_busy_moment():
    core = leader(**GROWING)

    def asked(duration_ms, round_trip_ms):
        end_ms = core._state.now_ms + duration_ms
        beats = beat_until(core, end_ms, {2: round_trip_ms, 3: round_trip_ms})
        return [beat.lease_ms for some in beats for beat in some]

    assert not any(asked(100, 1) + asked(40, 15) + asked(100, 1))
    assert asked(80, 15)[-1] == 2 * (10 + 15)
    assert asked(30, 1)[-1] == 0


@pytest.mark.parametrize(("promised_max", "held"), [(1000, {True}), (8, {False})])
def test_a_distant_leader_always_has_the_lease_that_was_promised(promised_max, held):
    core = leader(**GROWING)
    beats = beat_until(core, 400, {2: 25, 3: 25}, promised_max)
    leased = [core.leased_index(core._state.now_ms) >= 0 for _ in beats]
    assert set(leased[-100:]) == held


@pytest.mark.parametrize(
    ("term", "voters", "longest_ms"), [(1, (1, 2, 3), 75), (0, (1, 2, 3), 8), (1, (1,), 8)]
)
def test_a_start_waits_for_the_longest_promise_that_the_disk_allowed(term, voters, longest_ms):
    core = make(term=term, voters=voters, **GROWING)
    assert core._state.promised_until_ms == longest_ms
    core.step(Heartbeat(1, 2, 1, 0, 5, True, 500))
    assert [reply.lease_ms for reply in core.ready().messages] == [longest_ms]


# Who has promised


def follower() -> RaftCore:
    core = make(term=1, read_lease_ms=LEASE_MS)
    core.step(Tick(LEASE_MS))  # past what a life before may have promised
    step(core, append(core, (0, 0)))
    reply = step(core, Heartbeat(1, 2, 1, 0, 5, True, LEASE_MS)).of(HeartbeatReply)
    assert reply == [HeartbeatReply(1, 1, 2, 5, LEASE_MS)]
    return core


def votes(core: RaftCore, *, transfer: bool = False) -> bool:
    request = VoteRequest(core.term + 1, 3, 1, 9, 1, transfer)
    return any(reply.granted for reply in step(core, request).of(VoteReply))


def test_a_follower_elects_nobody_while_it_has_promised_though_its_leader_seems_dead() -> None:
    core = follower()
    until_ms = core._state.now_ms + LEASE_MS
    step(core, PeerDown(2))
    assert core.deadline_ms > until_ms  # nor does it campaign
    core.advance_clock(until_ms - 1)
    assert step(core, PreVoteRequest(2, 3, 1, 9, 1)).messages == []
    assert not votes(core)
    core.advance_clock(until_ms)
    assert votes(core)


def test_it_refuses_a_vote_in_a_term_that_it_has_heard_of_by_another_way() -> None:
    core = follower()
    step(core, VoteReply(2, 3, 1, False))
    assert core.term == 2
    request = VoteRequest(2, 3, 1, 9, 1)
    assert [reply.granted for reply in step(core, request).of(VoteReply)] == [False]


def test_an_election_that_the_leader_wants_ignores_the_promise() -> None:
    assert votes(follower(), transfer=True)


def test_a_restart_does_not_end_a_promise() -> None:
    core = make(term=1, read_lease_ms=LEASE_MS)
    core.advance_clock(LEASE_MS - 1)
    assert not votes(core)
    core.advance_clock(LEASE_MS)
    assert votes(core)


def test_a_new_leader_has_no_lease_before_it_has_committed_in_its_term() -> None:
    core = make([1, 1], read_lease_ms=LEASE_MS)
    elect(core)
    assert not reads_at_once(core)


@pytest.mark.parametrize("lease_ms", [LEASE_MS, 0])
def test_the_only_voter_needs_no_round_unless_leases_are_off(lease_ms: int) -> None:
    core = leader(voters=(1,), read_lease_ms=lease_ms)
    core.advance_clock(core._state.now_ms + 10 * LEASE_MS)
    assert core.leased_index(core._state.now_ms) == (core.commit_index if lease_ms else -1)


def test_a_second_voter_ends_the_lease_of_the_only_one() -> None:
    core = leader(voters=(1,), read_lease_ms=LEASE_MS)
    assert change(core, AddMember(2, MemberRole.JOINING)) is None
    assert core.lease_until_ms == inf
    while core.membership.voters == (1,):
        step(core, Tick(core.deadline_ms))
        acknowledge(core, [2])
    assert core.lease_until_ms == 0
    assert not reads_at_once(core)
