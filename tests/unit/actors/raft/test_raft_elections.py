"""Pre-votes, leases, and news of dead peers (dissertation, 4.2.3 and 9.6)."""

from collections import defaultdict
from itertools import pairwise

import pytest
from bench import append, candidate, elect, entries, leader, make, readies, step

from rayft.actors.raft.messages import (
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    PeerDown,
    Persisted,
    PreVoteReply,
    PreVoteRequest,
    Tick,
    VoteReply,
    VoteRequest,
)
from rayft.actors.raft.ready import Role


def test_a_pre_candidate_changes_neither_term_nor_vote_and_writes_nothing() -> None:
    core = make([1], term=3, vote=2)
    done = step(core, Tick(100))
    assert done.of(PreVoteRequest) == [PreVoteRequest(4, 1, peer, 1, 1) for peer in (2, 3)]
    assert (core.role, core.term, core.status().vote) == (Role.PRE_CANDIDATE, 3, 2)
    assert [ready.sequence for ready in done.readies] == [0]


@pytest.mark.parametrize(
    ("voters", "index", "is_granted"), [((1, 2, 3), 0, True), ((), 0, False), ((), 1, True)]
)
def test_a_server_that_waits_for_a_cluster_helps_to_found_none(voters, index, is_granted) -> None:
    requests = PreVoteRequest(2, 2, 1, index, index), VoteRequest(2, 2, 1, index, index)
    done = step(make(voters=voters), *requests)
    assert [one.granted for one in (*done.of(PreVoteReply), *done.of(VoteReply))] == [
        is_granted
    ] * 2


def test_a_lost_pre_vote_leads_nowhere() -> None:
    core = make(term=3)
    step(core, Tick(100), PreVoteReply(3, 2, 1, False), PreVoteReply(3, 3, 1, False))
    assert (core.role, core.term) == (Role.FOLLOWER, 3)


def test_a_refusal_with_a_later_term_teaches_it() -> None:
    core = make(term=3)
    step(core, Tick(100), PreVoteReply(8, 2, 1, False))
    assert (core.role, core.term) == (Role.FOLLOWER, 8)


def test_a_grant_for_another_term_does_not_count() -> None:
    core = make(term=3)
    step(core, Tick(100), PreVoteReply(9, 2, 1, True), PreVoteReply(5, 3, 1, True))
    assert (core.role, core.term) == (Role.PRE_CANDIDATE, 3)


def test_a_pre_vote_for_a_term_that_has_come_is_refused_with_that_term() -> None:
    core = make(term=3)
    assert step(core, PreVoteRequest(3, 2, 1, 9, 2)).messages == [PreVoteReply(3, 1, 2, False)]
    assert step(core, PreVoteRequest(2, 2, 1, 9, 2)).messages == [PreVoteReply(3, 1, 2, False)]


@pytest.mark.parametrize("kind", [PreVoteRequest, VoteRequest])
def test_a_follower_that_hears_a_leader_ignores_requests_for_votes(
    kind: type[PreVoteRequest] | type[VoteRequest],
) -> None:
    core = make(term=1)
    step(core, Tick(50), Heartbeat(1, 2, 1, 0, 0, True))
    core.advance_clock(149)
    assert step(core, kind(2, 3, 1, 9, 1)).messages == []
    assert (core.term, core.dropped) == (1, 0)
    core.advance_clock(150)
    assert len(step(core, kind(2, 3, 1, 9, 1)).messages) == 1


def test_a_leader_with_a_live_majority_ignores_them_and_one_without_does_not() -> None:
    core = leader()
    assert step(core, VoteRequest(5, 3, 1, 9, 4)).messages == []
    core.advance_clock(core.deadline_ms + 150)
    step(core, HeartbeatReply(core.term, 2, 1, 0))
    assert step(core, VoteRequest(5, 3, 1, 9, 4)).messages == []
    core.advance_clock(core.deadline_ms + 350)
    assert step(core, VoteRequest(5, 3, 1, 9, 4)).of(VoteReply) == [VoteReply(5, 1, 3, True)]


def test_without_check_quorum_votes_are_never_ignored() -> None:
    core = make(term=1, check_quorum=False)
    step(core, Heartbeat(1, 2, 1, 0, 0, True))
    assert step(core, VoteRequest(2, 3, 1, 9, 1)).of(VoteReply) == [VoteReply(2, 1, 3, True)]


def test_a_server_whose_term_ran_ahead_answers_an_old_leader_so_that_it_steps_down() -> None:
    core = make(term=7)
    for message in (append(core, (0, 0), term=6), Heartbeat(6, 2, 1, 0, 0, True)):
        assert step(core, message).messages == [AppendReply(7, 1, 2, False, 0, 0, 0)]
    other = leader(term=4)
    step(other, AppendReply(7, 2, 1, False, 0, 0, 0))
    assert (other.role, other.term) == (Role.FOLLOWER, 7)


def test_such_an_answer_that_comes_late_does_not_disturb_a_leader_of_its_term() -> None:
    core = leader()
    before = core.status().progress
    step(core, AppendReply(core.term, 2, 1, False, 0, 0, 0))
    assert core.status().progress == before


def test_granting_a_vote_resets_the_timer_and_refusing_does_not_in_the_same_term() -> None:
    core = make([2], term=2)
    core.advance_clock(60)
    step(core, VoteRequest(2, 2, 1, 0, 0))
    assert core.deadline_ms == 100
    step(core, VoteRequest(2, 2, 1, 1, 2))
    assert core.deadline_ms == 160


def test_a_single_server_elects_itself() -> None:
    core = make(voters=(1,))
    step(core, Tick(100))
    assert (core.role, core.term, core.commit_index) == (Role.LEADER, 1, 1)


def test_a_candidate_that_times_out_asks_again_before_raising_the_term_once_more() -> None:
    core = make()
    candidate(core)
    step(core, Tick(core.deadline_ms))
    assert (core.role, core.term) == (Role.PRE_CANDIDATE, 1)


def test_when_the_leaders_process_ends_a_follower_campaigns_soon() -> None:
    core = make(term=1)
    step(core, Tick(50), Heartbeat(1, 2, 1, 0, 0, True))
    step(core, PeerDown(3))
    assert (core.leader, core.deadline_ms) == (2, 150)
    step(core, PeerDown(2))
    assert (core.leader, core.deadline_ms) == (0, 51)
    # And no lease keeps it from voting for a quicker one.
    assert step(core, PreVoteRequest(2, 3, 1, 9, 1)).messages == [PreVoteReply(2, 1, 3, True)]


def fail_over(write_ms):
    """Let the leader die, and return the time until the next one is elected, and its term."""
    cores = {server: make(server_id=server, term=1, voters=range(1, 6)) for server in write_ms}
    due = defaultdict(list)
    busy_until = dict.fromkeys(cores, 0)
    for server, core in cores.items():
        step(core, Heartbeat(1, 5, server, 0, 0, True), PeerDown(5))
    for now in range(1, 2000):
        for server, core in cores.items():
            for message in (Tick(now), *due.pop((now, server), ())):
                core.step(message)
            if core.role is Role.LEADER:
                return now, core.term
            for ready in readies(core):
                for message in ready.messages:
                    due[now + 1, message.receiver].append(message)
                if ready.sequence:
                    done = busy_until[server] = max(busy_until[server], now) + write_ms[server]
                    due[done, server].append(Persisted(ready.sequence))
                    for message in ready.messages_after_persist:
                        due[done + 1, message.receiver].append(message)
    return None


@pytest.mark.parametrize("others_ms", [1, 6, 9, 30])
def test_a_failover_takes_one_term_if_only_the_voters_have_slow_disks(others_ms) -> None:
    assert fail_over({1: 1, 2: others_ms, 3: others_ms, 4: others_ms})[1] == 2


@pytest.mark.parametrize("write_ms", [1, 6, 9, 30, 45])
@pytest.mark.parametrize("survivors", [3, 4])
def test_a_failover_takes_one_term_on_slow_disks(write_ms, survivors) -> None:
    elapsed_ms, term = fail_over(dict.fromkeys(range(1, survivors + 1), write_ms))
    assert term == 2 and elapsed_ms < 10 + 3 * write_ms


def test_a_split_vote_after_the_leaders_death_is_retried_soon() -> None:
    core = make(term=1)
    step(core, Heartbeat(1, 2, 1, 0, 0, True), PeerDown(2), Tick(1), PreVoteReply(2, 3, 1, True))
    assert (core.role, core.deadline_ms) == (Role.CANDIDATE, 101)
    step(core, VoteReply(2, 3, 1, False))
    assert core.deadline_ms == 11


def test_when_a_followers_process_ends_the_leader_stops_pipelining() -> None:
    core = leader()
    step(core, PeerDown(2), PeerDown(9))
    assert core.status().progress[0].state.name == "PROBE"
    assert core.role is Role.LEADER


def test_a_false_report_of_death_does_no_harm() -> None:
    core = make(term=1)
    step(core, append(core, (0, 0), entries([1])))
    step(core, PeerDown(2))
    step(core, append(core, (1, 1), entries([1], 2)))
    assert (core.leader, core.last_index) == (2, 2)


def test_the_soft_state_is_told_when_it_changes_and_only_then() -> None:
    core = make()
    done = elect(core)
    states = [ready.soft_state for ready in done.readies if ready.soft_state]
    assert states == [
        (Role.PRE_CANDIDATE, 0, 0, False),
        (Role.CANDIDATE, 1, 0, False),
        (Role.LEADER, 1, 1, False),
    ]
    assert [r.soft_state for r in step(core, Tick(core.deadline_ms)).readies] == [None]


def test_who_grants_a_pre_vote_gives_the_other_time_to_ask_for_the_vote() -> None:
    core = make(server_id=3)
    core.advance_clock(95)
    step(core, PreVoteRequest(1, 2, 3, 0, 0))
    assert core.deadline_ms == 105
    core.advance_clock(96)
    step(core, PreVoteRequest(1, 2, 3, 0, 0), Tick(104))
    assert core.role is Role.FOLLOWER


def test_of_two_that_ask_one_another_the_higher_id_stands_back() -> None:
    higher, lower = make(server_id=3), make(server_id=1)
    step(higher, Tick(100), PreVoteRequest(1, 1, 3, 0, 0), PreVoteReply(1, 1, 3, True))
    step(lower, Tick(100), PreVoteRequest(1, 3, 1, 0, 0), PreVoteReply(1, 3, 1, True))
    assert (higher.role, higher.term) == (Role.FOLLOWER, 0)
    assert (lower.role, lower.term) == (Role.CANDIDATE, 1)
    step(higher, Tick(110))  # it waited in vain
    assert higher.role is Role.PRE_CANDIDATE


def test_who_has_much_to_apply_lets_another_one_lead() -> None:
    """Found by cutting the power of one host after the other: nobody could write for 5 s."""
    core = make(term=1)
    core.step(append(core, (0, 0), entries([1] * 1_001), commit=1_001))
    assert core.commit_index - core.applied_index == 1_001
    first = core.deadline_ms
    core.step(Tick(first))
    assert (core.role, core.deadline_ms > first) == (Role.FOLLOWER, True)
    core.step(Tick(core.deadline_ms))  # nobody else did
    assert core.role is Role.PRE_CANDIDATE


def test_who_refuses_a_pre_vote_for_its_newer_log_campaigns_soon() -> None:
    core = make(term=1)
    step(core, append(core, (0, 0), entries([1])), Tick(100))
    # Server 3 still trusted the leader when it was asked; now its own time-out has passed.
    core.advance_clock(110)
    done = step(core, PreVoteRequest(2, 3, 1, 0, 0))
    assert done.messages == [PreVoteReply(1, 1, 3, False)]
    assert core.deadline_ms == 111
    assert len(step(core, Tick(111)).messages) == 2


def test_a_server_that_has_just_started_asks_soon_and_often_for_one_time_out() -> None:
    core, asked = make(term=3, hurries_at_start=True), []
    for _ in range(40):
        asked.append(core.deadline_ms)
        assert step(core, Tick(core.deadline_ms)).of(PreVoteRequest)
    waits = {later - earlier for earlier, later in pairwise([0, *asked])}
    assert waits == {10, 100} and core.term == 3


@pytest.mark.parametrize(
    "news",
    [Heartbeat(3, 2, 1, 0, 0, True), VoteRequest(4, 2, 1, 0, 0), PreVoteReply(4, 2, 1, True)],
)
def test_a_leader_or_an_election_ends_the_hurry_after_a_start(news) -> None:
    core = make(term=3, hurries_at_start=True)
    step(core, Tick(10), news)
    assert core.deadline_ms >= 110
