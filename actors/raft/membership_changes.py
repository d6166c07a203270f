"""Changes the cluster's membership on the leader, one server at a time (dissertation, chapter 4).

One server is added, removed or given another role at a time, by an entry that holds the whole new
membership and is in force as soon as it is appended. What makes that safe:

* The next change begins only when the one before is committed, so that any two memberships that can
  be in use at once differ by one server, and their majorities overlap.
* A leader changes nothing before its own first entry is committed. Otherwise two leaders, each
  with a change of its own that the other one has not seen, could both find a majority (the bug
  published after the dissertation).

What makes it useful: a new server begins without a vote and gets one when it has caught up; no
change is begun after which too few live voters would be left to commit it; and everything that a
leader does by itself (``drive``) follows from the log, so the next leader carries it on.

``handle_change`` handles a request. The helper functions return either the new ``Membership`` or a
``RefusalReason``. A JOINING member is a learner that becomes a voter once it has caught up, and may
then *replace* another member. A *witness* votes, but has no state machine.
"""

from collections.abc import Iterable

from rayft.actors.raft import handover
from rayft.actors.raft.config import VOTERS_MAX
from rayft.actors.raft.membership import (
    ADDRESS_BYTES_MAX,
    MEMBERS_MAX,
    SERVER_ID_MAX,
    MemberEntry,
    MemberRole,
    Membership,
)
from rayft.actors.raft.messages import (
    AddMember,
    ChangeMembership,
    Entry,
    EntryKind,
    MembershipChange,
    RemoveMember,
    SetAddress,
    SetRole,
)
from rayft.actors.raft.progress import Progress
from rayft.actors.raft.quorum import majority
from rayft.actors.raft.ready import ProgressState, ProposalRefused, Proposed, RefusalReason
from rayft.actors.raft.state import Leadership, State

# Changes that a caller requests


def handle_change(state: State, message: ChangeMembership) -> None:
    """Append the changed membership, or refuse the change at once."""
    leadership = state.leadership
    if leadership is None:
        state.refused.append(ProposalRefused(message.token, RefusalReason.NOT_LEADER))
        return
    changed = _reason_to_wait(state, leadership) or _after_change(state, leadership, message.change)
    if isinstance(changed, RefusalReason):
        state.refused.append(ProposalRefused(message.token, changed))
        return
    index = _append(state, leadership, changed)
    state.proposed.append(Proposed(message.token, state.term, index, index))


def _reason_to_wait(state: State, leadership: Leadership) -> RefusalReason | None:
    """The reason why no membership change may begin now, if there is one."""
    log = state.log
    if leadership.handover is not None:
        return RefusalReason.TRANSFERRING
    if log.commit_index < leadership.term_start:
        return RefusalReason.NOT_READY
    if log.configuration.index > log.commit_index:
        return RefusalReason.CHANGE_IN_PROGRESS
    uncommitted = log.bytes_between(log.commit_index, log.last_index)
    if uncommitted >= state.config.uncommitted_bytes_max:
        return RefusalReason.OVERLOADED
    return None


def _append(state: State, leadership: Leadership, membership: Membership) -> int:
    """Append a CONFIG entry, which takes effect at once, and return its index."""
    index = state.log.last_index + 1
    state.log.append((Entry(index, state.term, EntryKind.CONFIG, membership.encode()),))
    sync_members(state, leadership)
    return index


def _after_change(
    state: State, leadership: Leadership, change: MembershipChange
) -> Membership | RefusalReason:
    """Return the membership after a requested change, or the reason to refuse it."""
    membership = state.membership
    if isinstance(change, AddMember):
        return _after_adding(membership, change)
    member = membership.get(change.server_id)
    if member is None:
        return RefusalReason.UNKNOWN_MEMBER
    match change:
        case RemoveMember():
            return _after_removing(state, leadership, member)
        case SetRole():
            return _after_role_change(state, leadership, member, change.role)
        case SetAddress():
            if not _is_address(change.address):
                return RefusalReason.IMPOSSIBLE
            return membership.with_address(member.server_id, change.address)


def _is_address(address: str) -> bool:
    return len(address.encode(errors="replace")) <= ADDRESS_BYTES_MAX and address.isprintable()


def _after_adding(membership: Membership, change: AddMember) -> Membership | RefusalReason:
    lowest_id = 1 if change.any_id else membership.last_used_id + 1
    if change.server_id < lowest_id or change.server_id in membership.ids:
        return RefusalReason.ID_USED
    if change.role is MemberRole.VOTER:
        # Its log is empty, so as a voter it would delay commits until it has caught up.
        return RefusalReason.NOT_CAUGHT_UP
    if (
        change.server_id > SERVER_ID_MAX
        or not _is_address(change.address)
        or ((change.replaces or change.witness) and change.role is not MemberRole.JOINING)
    ):
        return RefusalReason.IMPOSSIBLE
    if change.replaces and membership.get(change.replaces) is None:
        return RefusalReason.UNKNOWN_MEMBER
    if len(membership.members) >= MEMBERS_MAX:
        return RefusalReason.TOO_MANY
    if change.witness and set(membership.witnesses) - {change.replaces}:
        return RefusalReason.WITNESS  # a second witness would only reduce availability
    member = MemberEntry(
        change.server_id, change.role, change.address, change.replaces, change.witness
    )
    changed = membership.with_added(member)
    if not _any_has_state(changed, _voters_to_be(changed)):
        return RefusalReason.LAST_VOTER
    return RefusalReason.TOO_MANY if len(_voters_to_be(changed)) > VOTERS_MAX else changed


def _voters_to_be(membership: Membership) -> set[int]:
    """The voters after all pending joins and replacements have completed."""
    wanted = {m.server_id for m in membership.members if m.role is not MemberRole.LEARNER}
    return wanted - {m.replaces for m in membership.members}


def _any_has_state(membership: Membership, servers: Iterable[int]) -> bool:
    """Whether any of the servers holds the state, that is, is not a witness."""
    return bool(set(servers) - set(membership.witnesses))


def _after_removing(
    state: State, leadership: Leadership, member: MemberEntry
) -> Membership | RefusalReason:
    changed = state.membership.with_removed(member.server_id)
    if member.role is not MemberRole.VOTER:
        return changed
    return _if_able_to_commit(state, leadership, changed)


def _if_able_to_commit(
    state: State, leadership: Leadership, changed: Membership
) -> Membership | RefusalReason:
    """Return ``changed`` if its live voters could commit, or else the reason to refuse it."""
    if not _any_has_state(changed, changed.voters):
        return RefusalReason.LAST_VOTER
    live = [voter for voter in changed.voters if is_live(state, leadership, voter)]
    if len(live) < majority(len(changed.voters)) or not _any_has_state(changed, live):
        return RefusalReason.NO_MAJORITY
    return changed


def _after_role_change(
    state: State, leadership: Leadership, member: MemberEntry, role: MemberRole
) -> Membership | RefusalReason:
    """Return the membership in which ``member`` has ``role``, or the reason to refuse it."""
    changed = state.membership.with_role(member.server_id, role)
    if role is member.role:
        return changed
    if member.witness and role is not MemberRole.VOTER:
        return RefusalReason.WITNESS
    if role is MemberRole.VOTER:
        return _after_promoting(state, leadership, member)
    if member.role is MemberRole.VOTER:
        if role is MemberRole.JOINING:
            return RefusalReason.IMPOSSIBLE
        return _if_able_to_commit(state, leadership, changed)
    return RefusalReason.TOO_MANY if len(_voters_to_be(changed)) > VOTERS_MAX else changed


def _after_promoting(
    state: State, leadership: Leadership, member: MemberEntry
) -> Membership | RefusalReason:
    changed = state.membership.with_role(member.server_id, MemberRole.VOTER)
    # One voter too many is allowed while the voter that this member replaces is still there.
    if len(changed.voters) > VOTERS_MAX + (member.replaces in changed.voters):
        return RefusalReason.TOO_MANY
    if not _has_caught_up(state, leadership.progress[member.server_id]):
        return RefusalReason.NOT_CAUGHT_UP
    return _if_able_to_commit(state, leadership, changed)


# The leader's view of the members


def is_live(state: State, leadership: Leadership, server_id: int) -> bool:
    """Whether a member is not hung, and is the leader or answers without being probed."""
    if server_id in state.fitness.hung:
        return False
    if server_id == state.id:
        return True
    progress = leadership.progress[server_id]
    silent = progress.is_silent(state.now_ms, state.config)
    return progress.state is not ProgressState.PROBE and not silent


def _is_lost(state: State, progress: Progress) -> bool:
    return progress.is_silent(state.now_ms, state.config) or progress.peer in state.fitness.hung


def _has_caught_up(state: State, progress: Progress) -> bool:
    """Whether a follower lags so little that it can vote without delaying commits.

    Entries in flight count as missing, but a healthy follower has few of them.
    """
    log = state.log
    config = state.config
    match = progress.match_index
    bytes_max = min(config.append_window_bytes_min, config.inflight_bytes_max)
    return (
        progress.state is ProgressState.REPLICATE
        and not _is_lost(state, progress)
        and log.last_index - match <= config.caught_up_entries_max
        and log.bytes_between(match, log.last_index) <= bytes_max
    )


def sync_members(state: State, leadership: Leadership) -> None:
    """Update the leader's Progress records after a change of membership or leader.

    Removed servers are kept until they could learn of their removal: see ``forget_removed``.
    """
    progress = leadership.progress
    log = state.log
    members = set(state.peers)
    # A new leader may have inherited a removal that is not committed yet.
    before = log.configuration_at(log.commit_index).membership
    for peer in sorted({*members, *before.ids} - {state.id, *progress}):
        progress[peer] = Progress(peer, log.last_index + 1, state.now_ms, state.config)
    for peer in progress:
        if peer not in members:
            # 0 means "no deadline yet". ``forget_removed`` sets one once the removal is committed.
            leadership.removed.setdefault(peer, 0)
        else:  # a removed server may have been added again
            leadership.removed.pop(peer, None)
    leadership.has_membership_work = state.id not in state.membership.voters or any(
        member.role is MemberRole.JOINING or member.replaces for member in state.membership.members
    )
    leadership.recount = True
    leadership.lease_until_ms = 0


def forget_removed(state: State, leadership: Leadership) -> None:
    """Stop sending to servers whose removal has been committed for an election time-out.

    The delay lets a server learn of its removal and exit. Otherwise it would keep requesting votes.
    """
    log = state.log
    if log.configuration.index > log.commit_index:
        return
    for peer, deadline_ms in list(leadership.removed.items()):
        if not deadline_ms:
            leadership.removed[peer] = state.now_ms + state.config.election_timeout_max_ms
        elif state.now_ms >= deadline_ms:
            del leadership.removed[peer], leadership.progress[peer]


# Changes that the leader makes by itself


def drive(state: State, leadership: Leadership) -> None:
    """Take the next automatic membership step.

    That promotes a joining server that has caught up, removes a replaced server, or hands
    leadership over if this leader is no longer a voter.
    """
    log = state.log
    configuration = log.configuration
    if configuration.index > log.commit_index or leadership.handover is not None:
        return
    if state.id not in configuration.membership.voters:
        handover.leave(state, leadership)
        return
    if not leadership.has_membership_work or log.commit_index < leadership.term_start:
        return
    for member in configuration.membership.members:
        changed = _next_step_for(state, leadership, member)
        if isinstance(changed, Membership):
            _append(state, leadership, changed)
            return


def _next_step_for(
    state: State, leadership: Leadership, member: MemberEntry
) -> Membership | RefusalReason | None:
    """The next membership step for one member, if any, or the reason why it must wait.

    Normally the new server is promoted before the old one is removed, so that no vote is missing in
    between. A dead or hung server is removed first, so that the voters never include both it and a
    newcomer that may fail as well.
    """
    replaced = state.membership.get(member.replaces) if member.replaces else None
    if member.role is MemberRole.VOTER:
        return _after_removing(state, leadership, replaced) if replaced is not None else None
    if member.role is not MemberRole.JOINING:
        return None
    if (
        replaced is not None
        and replaced.role is MemberRole.VOTER
        and replaced.server_id != state.id
        and _is_lost(state, leadership.progress[replaced.server_id])
        and _has_caught_up(state, leadership.progress[member.server_id])
    ):
        return _after_removing(state, leadership, replaced)
    return _after_promoting(state, leadership, member)
