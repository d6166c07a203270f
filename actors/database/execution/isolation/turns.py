"""Queues the runs of a bulk statement one after another if they have been conflicting.

A statement runs before it locks. So if several writers send batches that overlap, each batch runs
once in vain, and again when it has its locks. After such a repetition, the next runs of the same
statement wait in a queue until the previous one's transaction has ended, and so run only once.

Only the first statement of a transaction takes a turn. It holds no lock while it waits, so turns
cause no deadlock. They only save work, so nobody waits for a transaction that pauses: that ends the
statement's turns. They also end by themselves, and begin again at the next repetition.

A *turn* is the permission to run the statement, and its *holder* is the transaction that has it. A
*repetition*, or a run *in vain*, is a run that met a conflict and had to be done again. A *crowd*
is a long queue, in which several holders run at once.

For example, four clients load batches with one ``UNWIND ... MERGE`` statement, and two batches
share nodes. One of them runs again, and ``note_repetition`` is called. For the next batches
``is_due`` is then true, so the executor calls ``wait``, and ``advance`` resumes them in turn.
"""

from collections.abc import Callable
from functools import partial
from math import inf

from msgspec import Struct, field

from rayft.actors.base import limits
from rayft.actors.database.admission.fair_queuing import FairQueue
from rayft.actors.database.admission.job import Job
from rayft.actors.database.execution.context import OpenTransaction, RequestContext, Unanswered
from rayft.actors.database.execution.jobs import job_of
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.execution.stages import ENDED, Event, Stage
from rayft.actors.database.rpc.requests import Commit

# A statement with fewer keys is cheap to run again.
KEYS_MIN = 32
# A request of this size carries a batch, whose cost its size predicts.
BATCH_BYTES_MIN = 1_024
# The number of runs that take turns after one repetition.
RUNS_MAX = 64
# The number of statements that take turns at one time.
STATEMENTS_MAX = 64
# The time for which a transaction keeps its turn while it neither runs the statement nor commits.
# It allows for the client's round trip before COMMIT.
PAUSE_SECONDS_MAX = 0.1
# In a queue of at least CROWD_MIN, the holders may pause this many times in a row before all others
# go on. So many batches at once would all conflict.
CROWD_MIN = 32
PAUSES_MAX = 3
# The number of turns in such a queue. A surge makes round trips slow, so with only one turn the
# server would mostly wait for a COMMIT.
CROWD_HOLDERS = 3
# If nearly all of TRIAL_RUNS such runs conflict all the same, the next SINGLE_RUNS go one by one.
TRIAL_RUNS = 16
TRIAL_REPEATS_MAX = 12
SINGLE_RUNS = 256
# The interval at which the queues are checked, if no commit prompts that.
POLL_SECONDS = 0.02
# A queue is searched for abandoned transactions less often, by one interval for this many waiters.
SWEPT_PER_POLL = 64


class _Repetition(Struct):
    """A statement that has run in vain."""

    size: int  # of its request
    runs_left: int = RUNS_MAX


class _Queue(Struct):
    """The transactions that wait to run one statement, and those that have a turn."""

    waiters: FairQueue[tuple[OpenTransaction, Task]] = field(default_factory=FairQueue)
    swept_at: float = 0.0
    holders: list[OpenTransaction] = field(default_factory=list)
    # The number of turns that this queue has given out.
    grants: int = 0
    repeats: int = 0  # the runs in vain since ``grants`` was ``trial_from``
    trial_from: int = 0  # until then, there is only one holder
    pauses: int = 0  # how often in a row the holders have lost their turns
    granted_at: float = 0.0
    working_at: float = 0.0  # when a holder was last seen to work

    def advance(self, now: float) -> list[Task]:
        """Pass on a turn that has ended; return the callbacks of those that wait no longer."""
        # Remove the waiters whose clients have given up. They are resumed without a turn.
        leaving = []
        if now - self.swept_at >= POLL_SECONDS * (1 + len(self.waiters) // SWEPT_PER_POLL):
            self.swept_at = now
            leaving = self.waiters.remove(lambda job: job.is_abandoned(now), now)
        if any(map(_is_working, self.holders)):
            self.working_at = now
        # A turn ends with its transaction. In a crowd, holders that pause lose their turns, too.
        holders = [one for one in self.holders if one.stage not in ENDED]
        is_crowded = len(self.waiters) >= CROWD_MIN
        if len(holders) < len(self.holders):
            self.pauses = 0
        elif holders and is_crowded and self.pauses < PAUSES_MAX and self.is_stuck(now):
            self.pauses = self.pauses + 1
            holders = []
        # If sharing the turns has led to too many repetitions, use one holder for a while.
        if self.grants >= self.trial_from + TRIAL_RUNS:
            is_vain = self.repeats > TRIAL_REPEATS_MAX
            self.repeats = 0
            self.trial_from = self.grants + SINGLE_RUNS * is_vain
        is_shared = is_crowded and self.grants >= self.trial_from
        # Give out the free turns. A job's ``work`` is the pair (transaction, callback).
        while self.waiters and len(holders) < (CROWD_HOLDERS if is_shared else 1):
            leaving += self.waiters.take(now, 1)
            if not leaving[-1].is_abandoned(now):
                holders.append(leaving[-1].work[0])
                holders[-1].has_turn = True
                self.grants = self.grants + 1
                self.granted_at = now
                self.working_at = now
        self.holders = holders
        return [job.work[1] for job in leaving]

    def is_stuck(self, now: float) -> bool:
        """Whether the holders have paused, or have had their turns, for too long."""
        has_paused = now - self.working_at > PAUSE_SECONDS_MAX
        return has_paused or now - self.granted_at > limits.LOCK_SECONDS_MAX


class Turns:
    """Tracks which statements must queue, and which transaction is at the front of each queue.

    ``submit`` calls a task in the state machine's thread, which owns the queues. Threads share the
    counts of runs without a lock: a lost update only changes how long the turns last.
    """

    def __init__(self, submit: Callable[[Task], None]) -> None:
        self._submit = submit
        self._repetitions: dict[object, _Repetition] = {}
        self.queues: dict[object, _Queue] = {}

    def note_repetition(self, context: RequestContext, write: Unanswered) -> None:
        """Record that a transaction's first statement must run again after a conflict."""
        if len(write.entities) + len(write.unique) >= KEYS_MIN:
            if len(self._repetitions) >= STATEMENTS_MAX:
                self._repetitions.clear()  # cachetools would need a lock between threads
            self._repetitions[_statement_key(context)] = _Repetition(context.request.size)
            queue = self.queues.get(_statement_key(context))
            if queue is not None and queue.grants >= queue.trial_from:
                queue.repeats += 1

    def is_due(self, context: RequestContext, *, is_long: bool = False) -> bool:
        """Whether a statement must wait for a turn.

        Unless it is known to be long, it must also be about as large as the one that was repeated.
        """
        transaction = context.transaction
        assert transaction is not None, "it is set up"
        if not self._repetitions or transaction.statements or context.has_queued:
            return False
        if (repeated := self._repetitions.get(_statement_key(context))) is None:
            return False
        return is_long or 2 * context.request.size >= repeated.size >= BATCH_BYTES_MIN

    def wait(self, context: RequestContext, resume: Task) -> None:
        """Call ``resume`` when it is the turn of a statement that ``is_due``."""
        transaction = context.transaction
        assert transaction is not None, "it is set up"
        job = job_of(Job, (transaction, resume), context)
        job.queued_at = context.received
        context.has_queued = True
        transaction.on(Event.WAIT)
        context.database.locks.release(transaction)  # those of a run that was in vain
        self._submit(partial(self._enqueue, _statement_key(context), job))

    def _enqueue(self, statement: object, job: Job[tuple[OpenTransaction, Task]]) -> None:
        if statement not in self.queues:
            self.queues[statement] = _Queue()
        self.queues[statement].waiters.put(job, job.queued_at)

    @property
    def waiting_count(self) -> int:
        """The number of statements that wait for a turn. Any thread may call this."""
        return sum([len(queue.waiters) for queue in list(self.queues.values())])

    @property
    def waits_since(self) -> float:
        """When the oldest waiting statement has arrived; ``inf`` if there is none."""
        return min([queue.waiters.waits_since for queue in self.queues.values()], default=inf)

    def await_commit(self) -> bool:
        """Whether statements wait for a turn whose holder has sent its COMMIT."""
        holders = [one for queue in self.queues.values() if queue.waiters for one in queue.holders]
        return any(type(one.running) is Commit and one.stage is Stage.RUNNING for one in holders)

    def advance(self, now: float) -> float:
        """Resume those whose turn has come. Returns the seconds until the next call, or 0."""
        for statement, queue in list(self.queues.items()):
            grants = queue.grants
            repeated = self._repetitions.get(statement)
            resumed = queue.advance(now)
            if repeated is not None:
                repeated.runs_left -= queue.grants - grants
            is_stuck = queue.is_stuck(now)
            if is_stuck or (repeated is not None and repeated.runs_left <= 0):
                self._repetitions.pop(statement, None)
            # Give up taking turns, and let all waiters run at once.
            if is_stuck:
                resumed += [job.work[1] for job in queue.waiters]
            if is_stuck or not queue.holders:
                del self.queues[statement]
            for resume in resumed:
                resume()
        return POLL_SECONDS if self.queues else 0.0


def _is_working(transaction: OpenTransaction) -> bool:
    """Whether a holder is running its first statement or its COMMIT."""
    if transaction.statements:
        return type(transaction.running) is Commit
    return transaction.stage is Stage.RUNNING


def _statement_key(context: RequestContext) -> tuple[int, int]:
    """Identify a statement, whatever its literals are, without keeping its plans alive."""
    return context.database.record.number, id(context.prepared and context.prepared.shape)
