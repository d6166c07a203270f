"""Decides which server should lead a group, and when the leadership is transferred.

Candidates are ordered by health, then by the operator's preference, their distance to a majority,
and the balance between groups. ``ranking`` orders them for a leader that has to hand over anyway.
``better_leader`` says whether one of them is so much better that a transfer is worth its cost.
``TransferBackoff`` requires that the reason lasts, so that the leadership does not move back and
forth.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import StrEnum
from math import inf
from typing import NamedTuple

from msgspec import Struct

from rayft.actors.database.health.decision import (
    Evidence,
    HealthProblem,
    is_clearly_healthier,
    noise_ms,
)
from rayft.actors.database.health.thresholds import THRESHOLDS, Thresholds

# A server is clearly nearer if it saves at least this fraction of the round trip to a majority.
DISTANCE_GAIN_PART = 1 / 3
_DOUBLINGS_MAX = 12


class Reason(StrEnum):
    """Why the leadership moves, the most urgent reason first. The values appear in the log."""

    HUNG = "this server is hung"
    SLOW = "this server is slow"
    PREFERENCE = "the operator prefers that server"
    DISTANCE = "that server is nearer to a majority"
    BALANCE = "that server is the group's usual leader"


class Move(NamedTuple):
    """A proposed leadership transfer: the server that should lead, and the reason."""

    server: int
    reason: Reason


class Candidate(Struct, frozen=True):
    """A voter that has a graph, and so could lead. The present leader is a candidate, too."""

    server: int
    is_current: bool = True  # it answers, and has received and applied the log
    has_problem: bool = False  # it has a note such as damage or a full disk
    preference: int = 0  # its place in the operator's preference; the lower, the better
    distance_ms: float | None = None  # see ``majority_distance_ms``
    is_usual: bool = False  # the balance of groups wants it to lead
    has_failed: bool = False  # the last transfer went to this server, and did not succeed


class Situation(Struct, frozen=True):
    """The inputs from which a leader decides whether to transfer its leadership."""

    leader: Candidate
    others: Sequence[Candidate]
    evidence: Evidence
    problems: Mapping[int, HealthProblem]
    # If an operator has chosen this leader: its distance at that time. Otherwise None.
    chosen_at_ms: float | None = None
    thresholds: Thresholds = THRESHOLDS


def majority_distance_ms(trips_ms: Collection[float | None], voter_count: int) -> float | None:
    """The round trip in which a voter reaches a majority, given those to the other working voters.

    The result is None if one of those is unknown, or if they are too few.
    """
    known = sorted(trip_ms for trip_ms in trips_ms if trip_ms is not None)
    needed = voter_count // 2
    return known[needed - 1] if len(known) == len(trips_ms) and 0 < needed <= len(known) else None


def ranking(situation: Situation) -> list[Candidate]:
    """The other candidates, the best successor first."""
    problems = situation.problems
    thresholds = situation.thresholds

    def health_and_preference(one: Candidate) -> tuple[int, ...]:
        is_hung = one.server in problems and problems[one.server].is_hung
        is_unhealthy = one.server in problems
        faults = is_hung, not one.is_current, one.has_problem, is_unhealthy, one.has_failed
        return *faults, one.preference

    def key(one: Candidate) -> tuple[object, ...]:
        rank = health_and_preference(one)
        equals = (other for other in situation.others if health_and_preference(other) == rank)
        # Count the equally ranked candidates that are clearly nearer, so that small differences of
        # distance do not decide.
        nearer = sum(
            _is_much_less(other.distance_ms, one.distance_ms, thresholds.distance_gain_ms)
            for other in equals
        )
        return rank, nearer, not one.is_usual, one.server

    return sorted(situation.others, key=key)


def better_leader(situation: Situation) -> Move | None:
    """The move to the best server that is clearly better than the leader, if there is one."""
    for candidate in ranking(situation):
        if candidate.is_current and (reason := _advantage(candidate, situation)):
            return Move(candidate.server, reason)
    return None


def _advantage(candidate: Candidate, situation: Situation) -> Reason | None:
    """The reason for which ``candidate`` should replace the leader; None if there is none.

    The reasons are tried in the order of ``Reason``. Below, ``own`` is the leader's health problem,
    and ``theirs`` is the candidate's.
    """
    leader = situation.leader
    problems = situation.problems
    evidence = situation.evidence
    own = problems.get(leader.server)
    theirs = problems.get(candidate.server)
    is_healthier = own and is_clearly_healthier(
        candidate.server, leader.server, own.cause, evidence
    )
    if own and own.is_hung:
        return Reason.HUNG if is_healthier and not (theirs and theirs.is_hung) else None
    if theirs or candidate.has_problem:
        return None
    if own:
        return Reason.SLOW if is_healthier else None
    if candidate.preference != leader.preference:
        return Reason.PREFERENCE if candidate.preference < leader.preference else None
    # A busy leader answers probes late, which makes it seem far away.
    gain_ms = situation.thresholds.distance_gain_ms + noise_ms(evidence.figures[leader.server])
    chosen_at_ms = situation.chosen_at_ms
    # A leader that an operator chose stays, unless it has since become much farther away.
    if chosen_at_ms is not None and not _is_much_less(chosen_at_ms, leader.distance_ms, gain_ms):
        return None
    if _is_much_less(candidate.distance_ms, leader.distance_ms, gain_ms):
        return Reason.DISTANCE
    # With half the margins, a move for balance is never undone for distance.
    half_ms = situation.thresholds.distance_gain_ms / 2
    is_farther = _is_much_less(
        leader.distance_ms, candidate.distance_ms, half_ms, DISTANCE_GAIN_PART / 2
    )
    may_balance = candidate.is_usual and chosen_at_ms is None and not is_farther
    return Reason.BALANCE if may_balance else None


def _is_much_less(
    one_ms: float | None, other_ms: float | None, gain_ms: float, part: float = DISTANCE_GAIN_PART
) -> bool:
    """Whether ``one_ms`` is below ``other_ms`` by both ``gain_ms`` and the fraction ``part``."""
    if one_ms is None or other_ms is None:
        return False
    return other_ms - one_ms >= max(gain_ms, part * other_ms)


class TransferBackoff:
    """Limits how often a server transfers its leadership, by exponential backoff.

    Each transfer doubles the wait before the next one. So the leadership settles even if servers
    disagree, or if the load makes every leader slow. One object lasts as long as its server's
    process.
    """

    def __init__(self, thresholds: Thresholds = THRESHOLDS) -> None:
        self._thresholds = thresholds
        # The move or reason that has been proposed without a break, and the time when that began.
        self._wanted: tuple[object, float] | None = None
        self._moves = 0  # the number of recent transfers; each doubles the wait
        self._moved_ms = 0.0  # the time of the last transfer
        self._failures = 0  # of transfers in this term
        self._retry_ms = -inf  # no transfer is tried before this time
        self.tried = 0  # the target of the last transfer in this term

    def is_due(self, move: Move | None, now_ms: float, *, is_busy: bool) -> bool:
        """Whether to make the move now. ``is_busy`` says that write transactions are open."""
        if move is None:
            self._wanted = None
            return False
        # A server must have been well for a while to be preferred. For other reasons any will do.
        is_optional = move.reason in (Reason.PREFERENCE, Reason.BALANCE)
        wish = move if is_optional else move.reason
        if self._wanted is None or self._wanted[0] != wish:
            self._wanted = wish, now_ms
        wait_ms = self._wait_ms(move.reason, now_ms)
        if is_optional and is_busy:
            wait_ms += self._thresholds.quiet_wait_ms
        if now_ms - self._wanted[1] < wait_ms or now_ms < self._retry_ms:
            return False
        # A transfer that fails holds up writes, unless the leader is hung anyway.
        doublings = 0 if move.reason is Reason.HUNG else min(self._failures, _DOUBLINGS_MAX)
        retry_ms = min(self._thresholds.retry_ms * 2**doublings, self._thresholds.wait_ms_max)
        self._retry_ms = now_ms + (max(retry_ms, wait_ms) if is_optional else retry_ms)
        self._failures, self.tried = self._failures + 1, move.server
        return True

    def end_term(self, now_ms: float) -> None:
        """Record that this server no longer leads."""
        if self.tried:
            self._moves = min(self._recent_moves(now_ms) + 1, _DOUBLINGS_MAX)
            self._moved_ms = now_ms
        self._wanted = None
        self._failures = 0
        self._retry_ms = -inf
        self.tried = 0

    def start_afresh(self) -> None:
        """Forget earlier moves, because an operator has made this server the leader."""
        self._wanted = None
        self._moves = 0

    def _recent_moves(self, now_ms: float) -> int:
        """The number of earlier transfers, of which one is forgotten every ``forget_ms``."""
        return max(self._moves - int((now_ms - self._moved_ms) / self._thresholds.forget_ms), 0)

    def _wait_ms(self, reason: Reason, now_ms: float) -> float:
        """How long a reason must last before the leadership moves for it."""
        thresholds = self._thresholds
        first_ms = {
            Reason.HUNG: 0.0,
            Reason.SLOW: thresholds.slow_wait_ms,
            Reason.DISTANCE: thresholds.distance_wait_ms,
        }.get(reason, thresholds.preference_wait_ms)
        return min(first_ms * 2.0 ** self._recent_moves(now_ms), thresholds.wait_ms_max)
