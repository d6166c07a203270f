"""Decides which long job gets the next time slice, and which ones may begin at all.

Each level of each tenant (``levels.py``) has a share of the time (``shares.py``), which it divides
among its jobs (``places.py``). So short statements pass long ones, and long ones still get their
share.

::

    add -> waits in a line -> has a place -> end
                 ^                |  |
                 +-- is promoted -+  +-> sleeps, without a place
                 +------------------------- computes again -+

A job takes a thread only with its first slice. It is *promoted* when it has used more time than its
level allows, and then waits in the next level's line.

A job is *urgent* if other work waits for it, or if it is the server's own. Urgent jobs have levels
of their own, in which each has a place, and nothing is predicted about them.
"""

from __future__ import annotations

from collections import Counter
from math import inf
from typing import Generic, TypeVar

from rayft.actors.database.admission.job import NOBODY, Tenant, rank_under_way
from rayft.actors.database.admission.levels import TRIAL_PAUSE_SECONDS, Predictions, level_of
from rayft.actors.database.admission.places import (
    PASSING_LEVEL_MIN,
    LongJob,
    MemoryShortage,
    Places,
    find_memory_shortage,
)
from rayft.actors.database.admission.shares import FairQueue, Share, Shares

__all__ = ["THREADS_MAX", "Slices"]

Work = TypeVar("Work")

# The limit on jobs that have begun, each of which has a thread. Only jobs that sleep come near it.
# A tenant may have this many times the threads that are left, so some are always left for others.
THREADS_MAX = 512
THREADS_PER_FREE_THREAD = 4
# A job keeps its thread and its memory after a trial. So there is no trial for a level that has
# this weight (``Places.weight``).
TRIAL_WEIGHT_MAX = 48
# A tenant that has this many threads begins jobs only in places, so that some are left for those.
PASSING_THREADS_MAX = 256
# A level pays at most this for one slice, and its tenant the rest. Otherwise all its jobs would
# wait for as long as one of them has been in a call that cannot be interrupted.
LEVEL_CHARGE_SECONDS_MAX = 0.05


class Slices(Generic[Work]):
    """The long jobs of one process. Not thread-safe."""

    def __init__(self) -> None:
        self._shares: Shares[Places[Work]] = Shares(Places)
        self._predictions = Predictions()
        self._threads: Counter[Tenant] = Counter()
        self._begun: dict[LongJob[Work], None] = {}  # the jobs that have a thread
        self._threadless: FairQueue[Work] = FairQueue()  # jobs that wait for a thread
        # Abandoned jobs. They go first, because they only report an error and free what they hold.
        self._abandoned: dict[LongJob[Work], None] = {}

    @property
    def waiting(self) -> int:
        """The number of jobs that have no place, and do not sleep."""
        return sum([len(level.line) for level in self._levels()], len(self._threadless))

    @property
    def contenders(self) -> int:
        """The number of jobs that want a slice."""
        placed = sum([len(level.placed) for level in self._levels()])
        return self.waiting + placed + len(self._abandoned)

    @property
    def waits_since(self) -> float:
        """Since when the oldest job has waited for a place; ``inf`` if none does."""
        times = [level.line.waits_since for level in self._levels()]
        return min([*times, self._threadless.waits_since], default=inf)

    def _levels(self) -> list[Places[Work]]:
        return [share.leaf for share in self._shares.with_work()]

    def add(self, job: LongJob[Work], now: float) -> None:
        job.queued_at = now
        self._queue(job, 0)

    def next(self, now: float) -> LongJob[Work] | None:
        """The job that should run now. Asking again gives the same one until something changes."""
        while not self._abandoned:
            if (share := self._shares.next()) is None:
                return None
            if (job := share.leaf.call(now)) is not None:
                self._admit(job, share, now)
                continue
            tenant = share.leaf.placed[0].tenant
            may_begin = self._threads[tenant] < PASSING_THREADS_MAX and self._has_thread(tenant)
            job = share.leaf.next(self._memory_shortage, may_begin=may_begin)
            if not job.has_begun:
                job.run.level = job.level
                self._begin(job)
            return job
        job = next(iter(self._abandoned))
        self._begin(job)
        return job

    def charge(self, job: LongJob[Work], seconds: float, now: float, *, ends_slice: bool) -> None:
        """Count the processor time that a job has used since the last call."""
        job.used += seconds
        share, level = job.share, level_of(job.used)
        if level > job.run.level:
            job.run.level = level
            if not job.is_abandoned(now):  # such a job may not even have been given a prediction
                self._predictions.add(job.tenant, job.statement, job.run)
        (share or self._share_of(job, job.level)).charge(seconds, LEVEL_CHARGE_SECONDS_MAX)
        if share is None:
            # An abandoned job that does not end at once must not keep the others waiting.
            if ends_slice and job in self._abandoned:
                self.sleep(job)
            return
        share.leaf.charge(job, seconds, ends_slice=ends_slice)
        if level > job.level:
            self._promote(job, now)

    def sleep(self, job: LongJob[Work]) -> None:
        """Take the place from a job that does not compute. It goes on without slices."""
        self._leave(job)
        job.is_asleep = True

    def wake(self, job: LongJob[Work], now: float) -> None:
        """Make a job that has slept wait for a place again."""
        job.is_asleep = False
        job.queued_at = now
        self._queue(job, level_of(job.used))

    def end(self, job: LongJob[Work], seconds: float, now: float) -> None:
        """Forget a job that has ended, after ``seconds`` more of processor time."""
        share = job.share
        if share is not None:
            share.leaf.charge(job, seconds, ends_slice=True)
        self._leave(job)
        self.charge(job, seconds, now, ends_slice=False)
        if not job.is_abandoned(now):  # or else it might have gone on for long
            job.run.level = level_of(job.used)
            self._predictions.add(job.tenant, job.statement, job.run)
            if share is not None:
                share.leaf.note_end(job.used, job.level)
        del self._begun[job]
        self._threads[job.tenant] -= 1
        if not self._threads[job.tenant]:
            del self._threads[job.tenant]
        for other in self._threadless.take(now, 2):
            assert isinstance(other, LongJob), "``add`` takes no others"
            self._queue(other, other.level)

    def sweep(self, now: float) -> None:
        """Let all abandoned jobs that wait go first, and find those that have become urgent."""
        removed = self._threadless.remove(
            lambda job: job.is_abandoned(now) or job.blocks_others, now
        )
        for share in self._shares.with_work():
            removed += share.leaf.remove_abandoned(now)
            removed += [job for job in share.leaf if not job.is_urgent and job.blocks_others]
            _deactivate_if_idle(share)
        for job in removed:
            assert isinstance(job, LongJob), "``add`` takes no others"
            self._leave(job)
            if job.is_abandoned(now):
                self._abandoned[job] = None
            else:
                self._queue(job, level_of(job.used))

    def _share_of(self, job: LongJob[Work], level: int) -> Share[Places[Work]]:
        return self._shares.at((*job.tenant, (level, job.is_urgent)))

    def _queue(self, job: LongJob[Work], level: int) -> None:
        job.is_urgent = job.is_urgent or job.tenant is NOBODY or job.blocks_others
        job.level = level_of(job.used) if job.is_urgent else level
        share = job.share = self._share_of(job, job.level)
        share.leaf.put(job)
        share.activate()

    def _admit(self, job: LongJob[Work], share: Share[Places[Work]], now: float) -> None:
        """Give a place to a job that was taken from its line, or send it to wait elsewhere."""
        job.share = None
        if job.is_abandoned(now):
            self._abandoned[job] = None
        elif (level := self._level_for_memory(job)) > job.level:
            self._queue(job, level)
        elif job.has_begun or job.is_urgent or self._may_begin(job, now):
            job.share = share
            share.leaf.placed.append(job)
            self._begin(job)
        _deactivate_if_idle(share)

    def _memory_shortage(self) -> MemoryShortage | None:
        return find_memory_shortage(self._begun)

    def _level_for_memory(self, job: LongJob[Work]) -> int:
        """The lowest level on which a job may have a place, as far as memory is concerned.

        A job that a shortage holds back waits on the level of the jobs that hold the memory.
        Otherwise it would take memory on its own level, and then keep it while it waits on theirs.
        """
        if job.is_urgent or job.level < PASSING_LEVEL_MIN:
            return 0
        shortage = self._memory_shortage()
        return level_of(shortage.holder.used) if shortage and shortage.holds_back(job) else 0

    def _may_begin(self, job: LongJob[Work], now: float) -> bool:
        """Whether a job may begin on its level. If not, it is put where it has to wait."""
        if not self._has_thread(job.tenant):
            self._threadless.put(job, job.queued_at)
            return False
        if not job.statement:
            return True
        history = self._predictions.history(job.tenant, job.statement)
        if (level := history.level) > job.level:
            if job.level or now < history.trial_at or not self._has_room_for_trial(job, level):
                self._queue(job, level)
                return False
            job.is_trial = True
            history.trial_at = now + TRIAL_PAUSE_SECONDS
        job.run.level = level
        return True

    def _has_room_for_trial(self, job: LongJob[Work], level: int) -> bool:
        return self._share_of(job, level).leaf.weight < TRIAL_WEIGHT_MAX

    def _has_thread(self, tenant: Tenant) -> bool:
        return self._threads[tenant] < THREADS_PER_FREE_THREAD * (THREADS_MAX - len(self._begun))

    def _begin(self, job: LongJob[Work]) -> None:
        if not job.has_begun:
            job.has_begun = True
            self._begun[job] = None
            self._threads[job.tenant] += 1

    def _promote(self, job: LongJob[Work], now: float) -> None:
        self._leave(job)
        if not job.is_trial:
            job.rank = rank_under_way(job.rank)
        job.is_trial = False
        job.queued_at = now
        self._queue(job, job.run.level)

    def _leave(self, job: LongJob[Work]) -> None:
        share, job.share = job.share, None
        self._abandoned.pop(job, None)
        if share is not None:
            share.leaf.discard(job)
            _deactivate_if_idle(share)


def _deactivate_if_idle(share: Share[Places[Work]]) -> None:
    if not share.leaf:
        share.deactivate()
