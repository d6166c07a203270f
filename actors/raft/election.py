"""Leader election: timeouts, pre-votes and votes (Raft paper, 5.2 and 5.4.1).

``core.py`` calls ``campaign`` when the election timeout has passed, and the ``handle_`` functions
for the messages of other servers. See also sections 4.2.3 and 9.6 of Ongaro's dissertation.

A server that hears no leader first asks whether it could win (pre-vote, which changes no term),
then raises its term and asks for votes. Its requests leave, and its own vote counts, only when
term and vote are on its disk: otherwise a crash in between would let it campaign twice in one
term, the second time with a shorter log and the first time's votes.

The newest membership in a server's own log defines the voters. Servers answer requests of anyone: a
candidate may know a newer membership than they do (dissertation, 4.2.2). But a server without
voters waits for a cluster that exists, so it helps no candidate with an empty log to bootstrap
another.

A server that has lost entries to damage may have acknowledged them. It records an upper bound on
where its log ended, its *floor*, and votes for no candidate whose log ends below that, not even for
itself. So it refuses every vote that it would have refused with its whole log.

``State`` is the core's mutable state (``state.py``). A message in ``state.outbox`` is sent at once,
and one in ``state.after_persist`` only when the pending disk writes are durable. The server reports
the members' health in ``state.fitness``: a *hung* server answers but cannot store, and a *blocked*
one has a network that passes only some messages. A *promise* is a follower's part of the leader's
read lease: not to vote for a while (``lease.py``).
"""

from rayft.actors.raft import follower, leader, lease
from rayft.actors.raft.messages import (
    PreVoteReply,
    PreVoteRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from rayft.actors.raft.quorum import VoteResult, vote_result
from rayft.actors.raft.ready import HardState, Role
from rayft.actors.raft.state import State


def _may_campaign(state: State) -> bool:
    """Whether this server may stand for election: as a voter, or until its removal is committed.

    While its removal is not committed, it may be the only server left with a log that others
    accept (dissertation, 4.2.2): it asks for votes, but does not count its own.
    """
    log = state.log
    if not state.config.campaign or (log.last_term, log.last_index) < state.floor:
        return False
    if state.id in state.fitness.hung:  # it could not store its own vote
        return False
    index, membership = log.configuration
    if state.id in membership.voters:
        return True
    return index > log.commit_index and (
        state.id in log.configuration_at(index - 1).membership.voters
    )


# The most committed but unapplied entries with which a server is still a good candidate.
UNAPPLIED_MAX = 1000


def _should_defer_campaign(state: State) -> bool:
    """Whether to skip one election timeout, so that a better candidate can go first.

    A server does that at most once after each loss of a leader.

    Three kinds of servers are poor candidates. One with many unapplied entries, as after a restart,
    could serve no client until it has applied them. An unhealthy one would soon have to hand over.
    A witness can never serve clients. It must lead only if it has entries that the others lack,
    which their pre-vote requests reveal.
    """
    log = state.log
    is_busy = log.commit_index - log.applied_index > UNAPPLIED_MAX
    if state.has_deferred_campaign or not (
        is_busy or state.fitness.is_unhealthy or state.is_witness
    ):
        return False
    state.has_deferred_campaign = True
    return len(state.other_voters) > 0


# For how many of the longest election time-outs a blocked server leaves the election to others.
_BLOCKED_TIMEOUTS = 4


def _abstains(state: State) -> bool:
    """Whether this server must not campaign yet, because its entries would not reach the others.

    A leader that has stepped down for that reason has the longest log, and would win again. The
    wait ends, since it may be the only server that can win.
    """
    waited_ms = state.now_ms - state.leader_heard_ms
    patience_ms = _BLOCKED_TIMEOUTS * state.config.election_timeout_max_ms
    return state.id in state.fitness.blocked and waited_ms < patience_ms


def campaign(state: State) -> None:
    """Start an election, with a pre-vote if enabled, because the time-out has passed."""
    if state.installing is not None:
        # Do not campaign while a snapshot is about to replace the log.
        state.reset_election_deadline()
        return
    if not _may_campaign(state) or _abstains(state):
        # The leader 0 means that no leader is known. This also begins a new timeout.
        state.become_follower(state.term, 0)
        return
    if state.persistence.durable != state.hard_state:
        # The previous vote is not durable yet, so that election's messages have not even been sent.
        state.reset_election_deadline()
        return
    if lease.is_promised(state):
        state.election_deadline_ms = state.promised_until_ms + _jitter_ms(state)
        return
    if _should_defer_campaign(state):
        state.reset_election_deadline()
        return
    if not state.config.pre_vote:
        _become_candidate(state)
        return
    # Ask for pre-votes. A single voter wins at once.
    state.become_follower(state.term, 0)
    state.role = Role.PRE_CANDIDATE
    state.votes = {state.id: True}
    if _vote_result(state) is VoteResult.WON:
        _become_candidate(state)
        return
    log = state.log
    for peer in state.other_voters:
        state.outbox.append(
            PreVoteRequest(state.term + 1, state.id, peer, log.last_index, log.last_term)
        )


def _become_candidate(state: State, *, transfer: bool = False) -> None:
    """Enter the next term, vote for this server, and request the other voters' votes.

    The requests are sent only after the term and the vote are durable.
    """
    state.become_follower(state.term + 1, 0)
    state.role = Role.CANDIDATE
    state.vote = state.id
    state.reset_election_deadline(may_hurry=False)
    log = state.log
    for peer in state.other_voters:
        state.after_persist.append(
            VoteRequest(state.term, state.id, peer, log.last_index, log.last_term, transfer)
        )


def _vote_result(state: State) -> VoteResult:
    return vote_result(state.votes, state.membership.voters)


def own_vote_persisted(state: State) -> None:
    """Count this candidate's vote for itself, once a completed write has made it durable.

    Its requests leave only now, so the time that it gives the voters begins now, too.
    """
    is_durable = state.persistence.durable == HardState(state.term, state.id)
    if state.role is Role.CANDIDATE and is_durable and state.id not in state.votes:
        state.reset_election_deadline(may_hurry=False)
        _count_vote(state, state.id, granted=True)


def _count_vote(state: State, voter: int, *, granted: bool) -> None:
    """Record a vote or pre-vote, and change the role if it decides the election."""
    # The first answer counts; a duplicate says the same.
    state.votes.setdefault(voter, granted)
    result = _vote_result(state)
    if result is VoteResult.LOST:
        state.become_follower(state.term, 0)
    elif result is VoteResult.WON:
        if state.role is Role.PRE_CANDIDATE:
            _become_candidate(state)
        else:
            leader.become_leader(state)


def in_lease(state: State) -> bool:
    """Whether to ignore vote requests because a leader is alive (dissertation, 4.2.3).

    Also true while this server's promise for a read lease lasts, even if the leader has died.
    """
    if lease.is_promised(state):
        return True
    if not state.config.check_quorum:
        return False
    if state.role is Role.LEADER:
        contact_ms = leader.quorum_contact_ms(state)
    elif state.leader != 0:
        contact_ms = state.leader_heard_ms
    else:
        return False
    return state.now_ms - contact_ms < state.config.election_timeout_min_ms


# The number of shortened election timeouts after a leader is known to have died. The first
# candidate may ask before its peers have heard the news, and votes may split; pre-votes cost
# nothing, so asking again soon is cheap. A real vote waits for disks, and gets the usual timeout.
_HURRIED_CAMPAIGNS = 8


def leader_down(state: State, peer: int) -> None:
    """Handle the death of ``peer``. If it was the leader, shorten the next election timeouts.

    The delay grows with the number of surviving voters that have a lower id, so that they do not
    all campaign at once. A false report costs an election at most.
    """
    if peer != state.leader:
        return
    state.leader = 0
    if not _may_campaign(state):
        return
    state.hurried_campaigns = _HURRIED_CAMPAIGNS
    lower_ids = [voter for voter in state.membership.voters if voter != peer and voter < state.id]
    _campaign_soon(state, len(lower_ids) * state.config.heartbeat_interval_ms // 2)


def _campaign_soon(state: State, delay_ms: int = 0) -> None:
    """Bring the election deadline forward to ``delay_ms`` plus a random jitter from now.

    If a read lease was promised, the delay counts from the end of that promise.
    """
    free_ms = max(state.now_ms, state.promised_until_ms)
    state.election_deadline_ms = min(
        state.election_deadline_ms, free_ms + delay_ms + _jitter_ms(state)
    )


def _jitter_ms(state: State) -> int:
    """Return a short random delay, so that the servers do not all campaign at once."""
    return state.random.randint(1, max(1, state.config.heartbeat_interval_ms // 4))


def handle_timeout_now(state: State, message: TimeoutNow) -> None:
    """Campaign at once and without a pre-vote, because the leader transfers its leadership."""
    if not follower.heard_leader(state, message.sender):
        return
    if (
        state.installing is None
        and _may_campaign(state)
        and state.log.last_index == message.last_index
    ):
        _become_candidate(state, transfer=True)


def _is_electable(state: State, request: PreVoteRequest | VoteRequest) -> bool:
    """Whether a candidate has every entry that this server may have helped to commit."""
    index = request.last_index
    term = request.last_term
    # A server without voters waits to join a cluster, and does not help to bootstrap another.
    if not index and not state.membership.voters:
        return False
    return state.log.is_up_to_date(index, term) and (term, index) >= state.floor


def handle_pre_vote_request(state: State, message: PreVoteRequest) -> None:
    """Answer whether this server would grant the vote. The answer is not binding.

    A server that grants a pre-vote waits one heartbeat interval, so that the candidate can request
    the real vote. If two servers ask each other at once, the one with the higher id yields.
    Otherwise, servers that time out almost together would split the vote.

    A server that refuses because its log is newer campaigns soon itself. The candidate cannot win,
    and may have ignored this server's earlier request while it still trusted the old leader.
    """
    granted = message.term > state.term and _is_electable(state, message)
    term = message.term if granted else state.term
    state.outbox.append(PreVoteReply(term, state.id, message.sender, granted))
    if not granted:
        if message.term > state.term and state.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
            state.has_deferred_campaign = True
            _campaign_soon(state)
        return
    postponed_ms = state.now_ms + state.config.heartbeat_interval_ms
    if state.role is Role.PRE_CANDIDATE and message.sender < state.id:
        state.role = Role.FOLLOWER
        state.votes = {}
        state.election_deadline_ms = postponed_ms
    elif state.role is Role.FOLLOWER:
        state.election_deadline_ms = max(state.election_deadline_ms, postponed_ms)


def handle_pre_vote_reply(state: State, message: PreVoteReply) -> None:
    """Count a pre-vote. A grant counts only if it is for the next term."""
    if state.role is not Role.PRE_CANDIDATE:
        return
    if message.granted and message.term != state.term + 1:
        return
    _count_vote(state, message.sender, granted=message.granted)


def handle_vote_request(state: State, message: VoteRequest) -> None:
    """Vote at most once in a term, and only for a log as new as this one (paper, 5.2, 5.4.1)."""
    has_free_vote = state.vote == message.sender or (state.vote == 0 and state.leader == 0)
    may_vote = has_free_vote and (message.transfer or not lease.is_promised(state))
    granted = may_vote and _is_electable(state, message)
    if granted:
        state.become_follower(state.term, 0)
        state.vote = message.sender
        state.reset_election_deadline(may_hurry=False)
    state.after_persist.append(VoteReply(state.term, state.id, message.sender, granted))


def handle_vote_reply(state: State, message: VoteReply) -> None:
    """Count a vote of this term. After a refusal the vote may be split, so a retry may hurry."""
    if state.role is Role.CANDIDATE:
        if not message.granted and state.hurried_campaigns and message.sender not in state.votes:
            state.reset_election_deadline()
        _count_vote(state, message.sender, granted=message.granted)
