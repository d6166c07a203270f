"""Leadership transfer (dissertation, 3.10): before a clean stop, on request, or after removal.

The leader takes no more proposals, waits until its chosen successor has the whole log, and tells it
to campaign at once (TimeoutNow); ``election.py`` has the receiver's part. The vote request is
marked as a transfer, so voters disregard their leases, and the old leader steps down because of the
higher term. If the transfer does not complete within an election time-out, the leader goes on as
before; a delayed TimeoutNow is ignored if the receiver's log has grown since.

The core does not decide who should lead. The server ranks the possible successors (``Fitness``).

A witness has no state to serve from. It leads only when the others lack entries that it has, and
hands over to the first follower that has caught up (``relinquish``). It takes no proposals, so it
needs no time-out for that.

A leader that has been voted out of the membership leaves: it steps down as soon as it has told
its successor, and at the end of the time-out in any case.

*Handover* is this package's word for a leadership transfer. ``handle_transfer`` or ``leave`` begins
one. ``leader.py`` then calls ``proceed`` for each batch of output, ``expire`` at each tick, and
``repeat`` at each heartbeat. A *token* is the caller's id for its request, and is None if the
leader leaves of its own accord.
"""

from rayft.actors.raft import lease
from rayft.actors.raft.messages import StepDown, TimeoutNow, TransferLeadership
from rayft.actors.raft.progress import Progress
from rayft.actors.raft.ready import ProgressState, ProposalRefused, RefusalReason
from rayft.actors.raft.state import Handover, Leadership, State


def handle_transfer(state: State, message: TransferLeadership) -> None:
    """Start a leadership transfer, or refuse it at once."""
    leadership = state.leadership
    if leadership is None:
        _refuse(state, message.token, RefusalReason.NOT_LEADER)
        return
    if leadership.handover is not None:
        _refuse(state, message.token, RefusalReason.TRANSFERRING)
        return
    target = message.target or _successor(state, leadership, message.among)
    if target == 0 or target in state.fitness.hung:
        _refuse(state, message.token, RefusalReason.NOT_CAUGHT_UP)
    elif target not in state.other_voters:
        _refuse(state, message.token, RefusalReason.UNKNOWN_MEMBER)
    elif target in state.membership.witnesses:
        _refuse(state, message.token, RefusalReason.WITNESS)
    else:
        leadership.handover = _handover(state, target, message.token)


def handle_step_down(state: State, message: StepDown) -> None:
    """Stop leading, so that the other servers elect a leader after their timeout."""
    if state.leadership is not None:
        state.become_follower(state.term, 0)


def leave(state: State, leadership: Leadership) -> None:
    """Hand leadership to the best voter and step down, as this leader is no longer a voter."""
    target = _successor(state, leadership)
    if target:
        leadership.handover = _handover(state, target, None)
    else:
        state.become_follower(state.term, 0)


def _handover(state: State, target: int, token: int | None) -> Handover:
    return Handover(target, state.now_ms + state.config.election_timeout_max_ms, token)


def _refuse(state: State, token: int, reason: RefusalReason) -> None:
    state.refused.append(ProposalRefused(token, reason))


def _successor(state: State, leadership: Leadership, among: tuple[int, ...] = ()) -> int:
    """Return the best voter that could take over now, or 0 if there is none.

    The order is that of ``Fitness.successors``. Voters that the server has not ranked yet come
    last, the most up-to-date one first.
    """
    ranked = state.fitness.successors

    def place(voter: int) -> tuple[int, int, int]:
        rank = ranked.index(voter) if voter in ranked else len(ranked)
        return rank, -leadership.progress[voter].match_index, voter

    candidates = [
        voter
        for voter in state.other_voters
        if voter not in state.membership.witnesses
        and (not among or voter in among)
        and _may_succeed(state, leadership.progress[voter])
    ]
    return min(candidates, key=place, default=0)


def _may_succeed(state: State, progress: Progress) -> bool:
    """Whether a follower is replicating, has answered recently, and is not hung."""
    silent_ms = state.now_ms - progress.heard_ms
    return (
        progress.state is ProgressState.REPLICATE
        and silent_ms <= state.config.election_timeout_min_ms
        and progress.peer not in state.fitness.hung
    )


def relinquish(state: State, leadership: Leadership) -> None:
    """Transfer the leadership to a server that has the whole log, if this leader is a witness.

    Called when a follower acknowledges, and at each heartbeat, because the message may be lost.
    """
    if not state.is_witness:
        return
    target = _successor(state, leadership)
    last_index = state.log.last_index
    if target and leadership.progress[target].match_index == last_index:
        state.outbox.append(TimeoutNow(state.term, state.id, target, last_index))


def proceed(state: State, leadership: Leadership) -> None:
    """Send the successor TimeoutNow as soon as it has the whole log."""
    handover = leadership.handover
    log = state.log
    if handover is None or handover.target_notified:
        return
    if leadership.progress[handover.target].match_index < log.last_index:
        return
    handover.target_notified = True
    lease.give_up(leadership, log.last_index)
    state.outbox.append(TimeoutNow(state.term, state.id, handover.target, log.last_index))
    if handover.token is None:
        state.become_follower(state.term, 0)


def repeat(leadership: Leadership) -> None:
    """Have TimeoutNow sent again at a heartbeat, because it may have been lost."""
    if leadership.handover is not None:
        leadership.handover.target_notified = False


def expire(state: State, leadership: Leadership) -> None:
    """Abandon a leadership transfer whose deadline has passed."""
    handover = leadership.handover
    if handover is None or state.now_ms < handover.deadline_ms:
        return
    leadership.handover = None
    if handover.token is None:
        state.become_follower(state.term, 0)
    else:
        _refuse(state, handover.token, RefusalReason.NOT_CAUGHT_UP)
