"""Tracks how stale a follower's graph may be, so that it can serve reads.

A server that does not lead cannot tell by itself whether it is behind: cut off from the leader, or
back after a while, its graph looks like any other. So it asks the leader for its read index
(``FreshnessAsked``), and once it has applied the log up to the answer it shows everything that was
acknowledged before this *question* was sent. One question serves all reads that are waiting at that
time. While the leader is near, a read that arrives later waits for the answer before it asks. While
the leader is distant, that would cost a second round trip, so several questions are in flight.

Questions are numbered. A read that allows no staleness needs the answer to a question sent after
the read arrived, from a leader that a majority has confirmed (``actors/raft/leader.py``). Such a
read is linearizable without relying on clocks. Other reads use ``since``, the send time of the
newest question whose answer is applied. ``since`` also advances while this server leads, although a
deposed leader may not notice its loss for one election timeout.

A *read index* is a log index that includes every acknowledged write.
"""

from collections import deque
from collections.abc import Callable
from math import inf
from typing import NamedTuple

from cachetools import FIFOCache

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.rpc.peer_messages import FreshnessAsked, FreshnessTold
from rayft.actors.raft.round_trip import RoundTrip

# The interval after which a read index request is repeated, in case it was lost.
ASK_SECONDS = 0.2
# The limit on unanswered read index requests, and on answers whose index is not applied yet.
QUESTIONS_MAX = 64
# One more request may be in flight for each such time in the round trip to the leader.
_MS_PER_QUESTION = 2
_NUMBERS = 2**32


def questions_in_flight_max(round_trip: RoundTrip) -> int:
    """How many requests for a read index may be unanswered at a time."""
    return min(max(round_trip.min_ms // _MS_PER_QUESTION, 1), QUESTIONS_MAX)


class _FreshnessQuestion(NamedTuple):
    number: int
    asked: float


class _FreshnessAnswer(NamedTuple):
    question: _FreshnessQuestion
    log_index: int


@confined_to(MACHINE)
class Freshness:
    """Tracks how stale this server's graph may be.

    Args:
        ask: sends the leader a read index request; returns False if no leader is known.
    """

    def __init__(self, ask: Callable[[FreshnessAsked], bool], clock: Callable[[], float]) -> None:
        self._ask = ask
        self._clock = clock
        # The number of the next read index request. The first is random (``assembly.py``), so that
        # answers to an earlier incarnation of this server match no request.
        self.next_number = 1
        # The unanswered requests, keyed by their number modulo ``_NUMBERS``.
        self._asked: FIFOCache[int, _FreshnessQuestion] = FIFOCache(QUESTIONS_MAX)
        self._answered: deque[_FreshnessAnswer] = deque()  # in request order
        self._round_trip = RoundTrip()
        # The requests that were neither answered nor overtaken by a later answer, oldest first.
        self._in_flight: deque[_FreshnessQuestion] = deque()
        self.since = -inf
        self.confirmed = 0  # the number of the newest request whose read index has been applied

    def ask(self, wanted: float, number: int = 0) -> bool:
        """Ask the leader for a read index if ``since`` < ``wanted`` or ``confirmed`` < ``number``.

        Returns False if there is no leader to ask.

        ``wanted`` is a time, and ``number`` the number of a question. No new question is sent if
        one that is under way will do.
        """
        now = self._clock()
        in_flight = self._in_flight
        if in_flight and now - in_flight[-1].asked >= ASK_SECONDS:
            in_flight.clear()  # they may be lost
        if len(in_flight) >= questions_in_flight_max(self._round_trip):
            return True
        if in_flight or self._answered:
            newest = in_flight[-1] if in_flight else self._answered[-1].question
            if newest.asked >= wanted and newest.number >= number:
                return True
        question = _FreshnessQuestion(self.next_number, now)
        if not self._ask(FreshnessAsked(question.number % _NUMBERS)):
            return False
        self.next_number += 1
        self._asked[question.number % _NUMBERS] = question
        in_flight.append(question)
        self._round_trip.sent(question.number, int(now * 1000))
        return True

    def ask_anew(self) -> None:
        """Allow a new request for the read index at once, since the old leader may not answer."""
        self._in_flight.clear()
        self._round_trip = RoundTrip()

    def on_answer(self, note: FreshnessTold, applied_index: int) -> None:
        """Record the leader's read index, which counts once the log is applied up to it."""
        question = self._asked.pop(note.question, None)
        if question is None:
            return
        self._round_trip.answered(question.number, int(self._clock() * 1000))
        while self._in_flight and self._in_flight[0].number <= question.number:
            self._in_flight.popleft()
        newest = self._answered[-1].question.number if self._answered else 0
        if len(self._answered) < QUESTIONS_MAX and question.number > newest:
            self._answered.append(_FreshnessAnswer(question, note.index))
        self.applied(applied_index)

    def applied(self, index: int) -> None:
        """Advance ``since`` and ``confirmed``, now that the log is applied up to ``index``."""
        while self._answered and self._answered[0].log_index <= index:
            question = self._answered.popleft().question
            self.since = max(self.since, question.asked)
            self.confirmed = max(self.confirmed, question.number)

    def leads(self) -> None:
        """Mark the graph as current, because this server leads or did until now."""
        self.since = self._clock()
        self._answered.clear()
