"""The order in which one tenant's jobs are served: adaptive LIFO, with a turn for the oldest.

A queue is served in the order of arrival until its oldest job has waited for ``STANDING_SECONDS``.
It then *stands*, as CoDel calls a queue that does not empty, and higher priorities go first.

First come, first served would now begin each job just before its client gives up. So a standing
queue serves the newest job first, whose client has the most patience left. But that would starve
some of a fixed number of clients that each send their next request when the last one is answered.
Such clients never overload a server, and they show in the counts: as many jobs arrive as are
served, and none is abandoned. The queue is then *steady*, and goes back to the order of arrival.

That order also holds until the first counts are in, or a job is abandoned. Most queues come from a
short pause of the server, and serving the newest first would only make their longest wait longer.

Whatever the order and the priorities, some turns go to the oldest job, so no patient client waits
for ever. It gets more of them where they are not wasted: in a steady queue, and once it has waited
far longer than any client that gave up.

A *tenant* is a user of a database. A job is *abandoned* if its client has gone or timed out. A
*turn* is one call of ``take``.
"""

from bisect import insort
from collections import deque
from collections.abc import Callable, Iterator
from itertools import chain
from math import inf
from operator import attrgetter

from rayft.actors.database.admission.job import FINISHING, Job, priority_after

STANDING_SECONDS = 0.1
# In a standing queue, one of this many turns goes to the oldest job. If clients are impatient, that
# is the part of the processor's time that is wasted.
OLDEST_TURNS = 16
# The same for a job whose client is known to be patient.
PATIENT_TURNS = 3
# Arrivals and services are compared over a window of at least this time and this many services.
WINDOW_SECONDS = 1.0
WINDOW_SERVED_MIN = 4
# A queue is steady if its length has changed by at most one job and this part of its services.
STEADY_FRACTION = 1 / 32

_QUEUED_AT = attrgetter("queued_at")


def is_steady(growth: int, served: int) -> bool:
    """Whether a queue is steady that has grown by ``growth`` while it served so many jobs."""
    return abs(growth) <= 1 + STEADY_FRACTION * served


class AdaptiveLifoQueue[Work]:
    """The waiting jobs of one tenant. Not thread-safe.

    Args:
        has_long_jobs: open transactions go first only while clients give up. A client that stays in
            one transaction would otherwise take seconds from the others.
    """

    def __init__(self, *, has_long_jobs: bool = False) -> None:
        self._has_long_jobs = has_long_jobs
        self._patience = 0.0  # the longest wait of an abandoned job since the queue was empty
        self._priorities: dict[int, deque[Job[Work]]] = {}  # none is empty; the oldest job is first
        self._count = 0
        self._turns = 0  # since the oldest job last had one
        self._is_steady: bool | None = None  # None until a window or an abandoned job tells
        self._window = 0.0, 0  # when the window began, and the queue's length then
        self._window_served = 0

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Job[Work]]:
        return chain.from_iterable(self._priorities.values())

    @property
    def waits_since(self) -> float:
        """When the oldest job was queued; ``inf`` if there is none."""
        return min([jobs[0].queued_at for jobs in self._priorities.values()], default=inf)

    @property
    def loses_clients(self) -> bool:
        """Whether a client has given up since the queue was empty, and the queue is not steady."""
        return self._patience > 0 and not self._is_steady

    def is_surging(self, now: float) -> bool:
        """Whether the queue stands, and is not known to be steady."""
        return not self._is_steady and now - self.waits_since >= STANDING_SECONDS

    def put(self, job: Job[Work]) -> None:
        """Add a job whose ``queued_at`` is set."""
        if not self._count:
            self._is_steady = None
            self._window = (job.queued_at, 0)
            self._window_served = 0
            self._patience = 0.0
        self._count += 1
        if (jobs := self._priorities.get(job.priority)) is None:
            self._priorities[job.priority] = deque((job,))
        elif jobs[-1].queued_at <= job.queued_at:
            jobs.append(job)
        else:
            insort(jobs, job, key=_QUEUED_AT)

    def take(self, now: float, in_service: int = 0) -> Job[Work]:
        """Remove and return the next job. The queue must not be empty.

        An abandoned job is returned like any other, since somebody must answer it. ``in_service``
        is the number of taken jobs that still run, which count towards the queue's length.
        """
        priorities = self._priorities
        # Two of the queues in ``priorities``: that with the oldest job, and that of top priority.
        with_oldest = min(priorities.values(), key=_first_queued_at)
        highest = priorities[max(priorities)]
        if with_oldest[0].is_abandoned(now):
            self._note_abandoned(with_oldest[0], now)
            return self._pop(with_oldest)
        # The queue does not stand: first come, first served, except that a COMMIT goes first.
        if now - with_oldest[0].queued_at < STANDING_SECONDS:
            return self._pop(highest if highest[0].priority >= FINISHING else with_oldest)
        # The queue stands: top priority goes first, but every few turns go to the oldest job.
        self._count_service(now, self._count + in_service)
        self._turns += 1
        if self._turns >= self._oldest_turns(now - with_oldest[0].queued_at, highest[0].priority):
            self._turns = 0
            return self._pop(with_oldest)
        return self._pop(highest, newest=self._is_steady is False)

    def _oldest_turns(self, wait_seconds: float, highest_priority: int) -> int:
        """One of how many turns goes to the oldest job, which has waited for ``wait_seconds``."""
        if self._has_long_jobs and highest_priority >= priority_after(1) and not self.loses_clients:
            return 1
        is_patient = self._is_steady or 0 < 2 * self._patience < wait_seconds
        return PATIENT_TURNS if is_patient else OLDEST_TURNS

    def remove(self, chosen: Callable[[Job[Work]], bool], now: float) -> list[Job[Work]]:
        """Remove and return the chosen jobs, which will not be served."""
        removed: list[Job[Work]] = []
        for priority, jobs in list(self._priorities.items()):
            kept = self._priorities[priority] = deque()
            for job in jobs:
                (removed if chosen(job) else kept).append(job)
            if not kept:
                del self._priorities[priority]
        if removed:
            self._count -= len(removed)
            self._note_abandoned(min(removed, key=_QUEUED_AT), now)
        return removed

    def discard(self, job: Job[Work]) -> None:
        """Remove a job that has gone on without its turn."""
        self._priorities[job.priority].remove(job)
        if not self._priorities[job.priority]:
            del self._priorities[job.priority]
        self._count -= 1

    def _pop(self, jobs: deque[Job[Work]], *, newest: bool = False) -> Job[Work]:
        job = jobs.pop() if newest else jobs.popleft()
        if not jobs:
            del self._priorities[job.priority]
        self._count -= 1
        return job

    def _note_abandoned(self, job: Job[Work], now: float) -> None:
        """Record how long a client waited before it gave up. The queue is then not steady."""
        self._patience = max(self._patience, now - job.queued_at)
        self._is_steady = False
        self._window = (now, self._count)
        self._window_served = 0

    def _count_service(self, now: float, count: int) -> None:
        """Count one served job, and at the end of a window decide whether the queue is steady.

        ``count`` is the present number of jobs, including those that still run.
        """
        (began, length) = self._window
        served = self._window_served + 1
        self._window_served = served
        if now - began >= WINDOW_SECONDS and served >= WINDOW_SERVED_MIN:
            self._is_steady = is_steady(count - length, served)
            self._window = (now, count)
            self._window_served = 0


def _first_queued_at[Work](jobs: deque[Job[Work]]) -> float:
    return jobs[0].queued_at
