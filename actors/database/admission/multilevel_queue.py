"""A multilevel feedback queue: decides which long job gets the next time slice.

Each level of each tenant is a flow of a fair queue (``fair_queuing.py``), and divides its time
among its jobs (``level.py``). So short statements overtake long ones, which still advance.

::

    add -> waits in a queue -> has a slot -> end
                 ^                |  |
                 +-- is demoted --+  +-> sleeps, without a slot
                 +------------------------- computes again -+

A job takes a thread only with its first slice. It is *demoted* when it has used more time than its
level allows, and then waits in the next level's queue. A job that is predicted to be long begins
on the predicted level (``predictions.py``).

A job is *urgent* if other work waits for it, or if it is the server's own. Urgent jobs have levels
of their own, in which each has a slot, and nothing is predicted about them.

A *tenant* is a user of a database. A *level* holds the jobs of similar processor time, and its
*slots* are the few places whose jobs take slices round robin. A *probe* is one slice on level 0 for
a job that is predicted to be long. A job is *abandoned* if its client has gone or timed out. *LAS*
is least attained service (``level.py``).
"""

from collections import Counter
from math import inf

from rayft.actors.database.admission.fair_queuing import FairQueue, Flow, FlowTree
from rayft.actors.database.admission.job import NOBODY, Tenant, priority_under_way
from rayft.actors.database.admission.level import (
    LAS_LEVEL_MIN,
    Level,
    LongJob,
    MemoryShortage,
    find_memory_shortage,
)
from rayft.actors.database.admission.predictions import PROBE_PAUSE_SECONDS, Predictions, level_of

# The limit on jobs that have begun, each of which has a thread. Only jobs that sleep come near it.
# A tenant may have this many times the threads that are left, so some are always left for others.
THREADS_MAX = 512
THREADS_PER_FREE_THREAD = 4
# A job keeps its thread and its memory after a probe. So there is no probe for a level that has
# this weight (``Level.weight``).
PROBE_WEIGHT_MAX = 48
# A tenant that has this many threads begins jobs only in slots, so that some are left for those.
LAS_THREADS_MAX = 256
# A level pays at most this for one slice, and its tenant the rest. Otherwise all its jobs would
# wait for as long as one of them has been in a call that cannot be interrupted.
LEVEL_CHARGE_SECONDS_MAX = 0.05


class MultilevelQueue[Work]:
    """The long jobs of one process. Not thread-safe."""

    def __init__(self) -> None:
        self._flows: FlowTree[Level[Work]] = FlowTree(Level)
        self._predictions = Predictions()
        self._threads: Counter[Tenant] = Counter()
        self._begun: dict[LongJob[Work], None] = {}  # the jobs that have a thread
        self._threadless: FairQueue[Work] = FairQueue()  # jobs that wait for a thread
        # Abandoned jobs. They go first, because they only report an error and free what they hold.
        self._abandoned: dict[LongJob[Work], None] = {}

    @property
    def waiting(self) -> int:
        """The number of jobs that have no slot, and do not sleep."""
        return sum([len(level.queue) for level in self._levels()], len(self._threadless))

    @property
    def contenders(self) -> int:
        """The number of jobs that want a slice."""
        running = sum([len(level.running) for level in self._levels()])
        return self.waiting + running + len(self._abandoned)

    @property
    def waits_since(self) -> float:
        """Since when the oldest job has waited for a slot; ``inf`` if none does."""
        times = [level.queue.waits_since for level in self._levels()]
        return min([*times, self._threadless.waits_since], default=inf)

    def _levels(self) -> list[Level[Work]]:
        return [flow.leaf for flow in self._flows.with_work()]

    def add(self, job: LongJob[Work], now: float) -> None:
        job.queued_at = now
        self._enqueue(job, 0)

    def next(self, now: float) -> LongJob[Work] | None:
        """The job that should run now. Asking again gives the same one until something changes."""
        # Fill the free slots of the flow whose turn it is, and then let its level choose a job.
        while not self._abandoned:
            if (flow := self._flows.next()) is None:
                return None
            if (job := flow.leaf.take_for_slot(now, self._memory_shortage)) is not None:
                self._admit(job, flow, now)
                continue
            tenant = flow.leaf.running[0].tenant
            may_begin = self._threads[tenant] < LAS_THREADS_MAX and self._has_thread(tenant)
            job = flow.leaf.next(self._memory_shortage, may_begin=may_begin)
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
        flow = job.flow
        level = level_of(job.used)
        if level > job.run.level:
            job.run.level = level
            if not job.is_abandoned(now):  # such a job may not even have been given a prediction
                self._predictions.add(job.tenant, job.statement, job.run)
        (flow or self._flow_of(job, job.level)).charge(seconds, LEVEL_CHARGE_SECONDS_MAX)
        if flow is None:
            # An abandoned job that does not end at once must not keep the others waiting.
            if ends_slice and job in self._abandoned:
                self.sleep(job)
            return
        flow.leaf.charge(job, seconds, ends_slice=ends_slice)
        if level > job.level:
            self._demote(job, now)
        elif ends_slice and (level := self._level_for_memory(job)) > job.level:
            self._leave(job)
            self._enqueue(job, level)

    def sleep(self, job: LongJob[Work]) -> None:
        """Take the slot from a job that does not compute. It goes on without slices."""
        self._leave(job)
        job.is_asleep = True

    def wake(self, job: LongJob[Work], now: float) -> None:
        """Make a job that has slept wait for a slot again."""
        job.is_asleep = False
        job.queued_at = now
        self._enqueue(job, level_of(job.used))

    def end(self, job: LongJob[Work], seconds: float, now: float) -> None:
        """Forget a job that has ended, after ``seconds`` more of processor time."""
        flow = job.flow
        if flow is not None:
            flow.leaf.charge(job, seconds, ends_slice=True)
        self._leave(job)
        self.charge(job, seconds, now, ends_slice=False)
        if not job.is_abandoned(now):  # or else it might have gone on for long
            job.run.level = level_of(job.used)
            self._predictions.add(job.tenant, job.statement, job.run)
            if flow is not None:
                flow.leaf.note_end(job.used, job.level)
        del self._begun[job]
        self._threads[job.tenant] -= 1
        if not self._threads[job.tenant]:
            del self._threads[job.tenant]
        # A thread has become free, so jobs that wait for one try again.
        for other in self._threadless.take(now, 2):
            assert isinstance(other, LongJob), "``add`` takes no others"
            self._enqueue(other, other.level)

    def sweep(self, now: float) -> None:
        """Let all abandoned jobs that wait go first, and find those that have become urgent."""
        removed = self._threadless.remove(
            lambda job: job.is_abandoned(now) or job.blocks_others, now
        )
        for flow in self._flows.with_work():
            removed += flow.leaf.remove_abandoned(now)
            removed += [job for job in flow.leaf if not job.is_urgent and job.blocks_others]
            _deactivate_if_idle(flow)
        for job in removed:
            assert isinstance(job, LongJob), "``add`` takes no others"
            self._leave(job)
            if job.is_abandoned(now):
                self._abandoned[job] = None
            else:
                self._enqueue(job, level_of(job.used))

    def _flow_of(self, job: LongJob[Work], level: int) -> Flow[Level[Work]]:
        return self._flows.at((*job.tenant, (level, job.is_urgent)))

    def _enqueue(self, job: LongJob[Work], level: int) -> None:
        job.is_urgent = job.is_urgent or job.tenant is NOBODY or job.blocks_others
        job.level = level_of(job.used) if job.is_urgent else level
        flow = job.flow = self._flow_of(job, job.level)
        flow.leaf.put(job)
        flow.activate()

    def _admit(self, job: LongJob[Work], flow: Flow[Level[Work]], now: float) -> None:
        """Give a slot to a job that was taken from its queue, or send it to wait elsewhere."""
        job.flow = None
        if job.is_abandoned(now):
            self._abandoned[job] = None
        elif (level := self._level_for_memory(job)) > job.level:
            self._enqueue(job, level)
        elif job.has_begun or job.is_urgent or self._may_begin(job, now):
            job.flow = flow
            flow.leaf.running.append(job)
            self._begin(job)
        _deactivate_if_idle(flow)

    def _memory_shortage(self) -> MemoryShortage | None:
        return find_memory_shortage(self._begun)

    def _level_for_memory(self, job: LongJob[Work]) -> int:
        """The lowest level on which a job may have a slot, as far as memory is concerned.

        A job that a shortage holds back waits on the level of the jobs that hold the memory.
        Otherwise it would take memory on its own level, and then keep it while it waits on theirs.
        """
        if job.is_urgent or job.level < LAS_LEVEL_MIN:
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
        # A job that is predicted to be longer moves to that level, unless it is due a probe.
        if (level := history.level) > job.level:
            if job.level or now < history.probe_at or not self._has_room_for_probe(job, level):
                self._enqueue(job, level)
                return False
            job.is_probe = True
            history.probe_at = now + PROBE_PAUSE_SECONDS
        job.run.level = level
        return True

    def _has_room_for_probe(self, job: LongJob[Work], level: int) -> bool:
        return self._flow_of(job, level).leaf.weight < PROBE_WEIGHT_MAX

    def _has_thread(self, tenant: Tenant) -> bool:
        return self._threads[tenant] < THREADS_PER_FREE_THREAD * (THREADS_MAX - len(self._begun))

    def _begin(self, job: LongJob[Work]) -> None:
        if not job.has_begun:
            job.has_begun = True
            self._begun[job] = None
            self._threads[job.tenant] += 1

    def _demote(self, job: LongJob[Work], now: float) -> None:
        """Move a job that has outgrown its level to the queue of a later level."""
        self._leave(job)
        if not job.is_probe:
            job.priority = priority_under_way(job.priority)
        job.is_probe = False
        job.queued_at = now
        self._enqueue(job, job.run.level)

    def _leave(self, job: LongJob[Work]) -> None:
        """Take a job out of its slot or queue. It keeps its thread."""
        flow = job.flow
        job.flow = None
        self._abandoned.pop(job, None)
        if flow is not None:
            flow.leaf.discard(job)
            _deactivate_if_idle(flow)


def _deactivate_if_idle[Work](flow: Flow[Level[Work]]) -> None:
    if not flow.leaf:
        flow.deactivate()
