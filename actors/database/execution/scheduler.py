"""Schedules statements on two *lanes*: the server loop if they are small, or the query threads.

The *short lane* belongs to the server loop (``server/mailbox.py``). A request's work there is a
chain of *phases*, each of which does a bounded amount. All requests that wait take their first
phase, then all take their second, and so on, and their replies leave together. This is *cohort
scheduling*: the code of one phase stays in the processor's caches, whereas the code of all phases
would not fit. A cohort is small. Requests that do not fit into it wait in a *backlog*, from which
admission control chooses the next ones (``admission/``).

The *long lane* is the query threads, in which tasks take turns (``query_threads.py``).

Autocommit writes start in neither lane, but in the state machine's thread, where they block other
writes. An ``InlineTrial`` stops those that take long there, and they move to the long lane
(``long_writes.py``).

For example, the reads A and B arrive together. One ``flush`` runs::

  set up A, set up B;  run A, run B;  answer A, answer B;  send both replies
"""

import threading
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

from rayft.actors.base import limits
from rayft.actors.database.admission.fair_queuing import FairQueue
from rayft.actors.database.admission.job import Job
from rayft.actors.database.execution.context import OpenTransaction, RequestContext
from rayft.actors.database.execution.jobs import job_of, statement_of, tenant_of
from rayft.actors.database.execution.query_threads import seconds_waited
from rayft.actors.database.execution.runtime import QueryTask, Runtime, Task
from rayft.actors.database.rpc.replies import Reply
from rayft.graph.cypher.runtime.budget import TERMINATED
from rayft.graph.errors import GraphError, LimitError

# The time budget of a phase. Requests that it has not reached by then wait for the lane's next
# step.
PHASE_SECONDS = 0.0007
# A phase takes this many requests even if its time is up. Beside a thread that computes, one wait
# for the interpreter uses up that time, and each request would then cost a whole turn of the loop.
PHASE_REQUESTS_MIN = 4
# The size of a cohort, beyond which requests wait in the backlog. A quiet tenant's request waits
# for at most one cohort, so cohorts are smaller after a step that has taken COHORT_SECONDS.
COHORT_MAX = 16
SLOW_COHORT_MAX = 2
COHORT_SECONDS = 0.005
# The delay that asks for another step right away, since 0 asks for none.
_AT_ONCE = 1e-9
_NO_MUTEX = nullcontext()

Replies = list[tuple[RequestContext, Reply]]
# A phase's result: the reply, the next phase, or None if the request has been passed on.
type Outcome = Reply | Phase | None
# A phase runs under its transaction's mutex. Its flag says whether it is in the short lane.
type Phase = Callable[[RequestContext, bool], Outcome]
_PhaseOfRequest = tuple[Phase, RequestContext]
_Cohort = deque[_PhaseOfRequest]


class Scheduler:
    """Runs the work of requests, and hands their replies to ``reply_all``. Thread-safe.

    Args:
        run_short: queues a task in the short lane, whose steps end with ``flush``.
        runtime: provides the query threads.
        failure: makes the reply for an exception that a phase raises.
        refusal: makes the reply to a request that was abandoned while it waited, at a given time.
    """

    def __init__(
        self,
        run_short: Callable[[Task], None],
        runtime: Runtime,
        reply_all: Callable[[Replies], None],
        failure: Callable[[RequestContext, Exception], Reply | None],
        refusal: Callable[[RequestContext, float], Reply],
    ) -> None:
        self.phase_seconds = PHASE_SECONDS
        self.phase_requests_min = PHASE_REQUESTS_MIN
        self._run_short = run_short
        self._run_long = runtime.run_reads
        self._clock = runtime.clock
        self._reply_all = reply_all
        self._failure = failure
        self._refusal = refusal
        self._usage = runtime.usage
        self._waiting: _Cohort = deque()
        self._cohort_max = COHORT_MAX
        self._is_due = False  # the short lane has been asked for a step
        self._mutex = threading.Lock()  # guards the backlog
        self._backlog: FairQueue[_PhaseOfRequest] = FairQueue()
        self.has_backlog = False
        # The jobs from the backlog that are in the cohort, with their ``run_seconds`` before that.
        self._admitted: dict[RequestContext, tuple[Job[_PhaseOfRequest], float]] = {}

    def run(self, phase: Phase, context: RequestContext, short: bool = True) -> None:
        """Queue a request's first phase, in the short lane or else in the long one."""
        if not short:
            task = job_of(QueryTask, None, context)
            task.work = partial(
                self._run_and_reply, partial(self._run_all_phases, task.deadline, phase), context
            )
            self._run_long(task)
            return
        if self.has_backlog or len(self._waiting) >= self._cohort_max:
            job = job_of(Job, (phase, context), context)
            with self._mutex:
                self._backlog.put(job, self._clock())
                self.has_backlog = True
        else:
            self._waiting.append((phase, context))
        if not self._is_due:
            self._is_due = True
            # The empty task makes the lane take a step, which ends with ``flush``.
            self._run_short(lambda: None)

    def long(
        self,
        work: Callable[[RequestContext], Reply | None],
        context: RequestContext,
        *,
        is_urgent: bool = False,
    ) -> None:
        """Run ``work`` in a query thread, without the transaction's mutex, and send its reply.

        Work that ``is_urgent`` waits for no slot, so the caller must limit its amount.
        """
        task = job_of(QueryTask, partial(self._run_and_reply, work, context), context)
        task.is_urgent = is_urgent
        self._run_long(task)

    def backlog(self) -> tuple[int, float]:
        """The number of requests in the short lane's backlog, and when the oldest was queued."""
        with self._mutex:
            return len(self._backlog), self._backlog.waits_since

    def sweep(self, now: float) -> None:
        """Answer the requests in the backlog whose clients have gone, or whose time is up."""
        if self.has_backlog:
            with self._mutex:
                jobs = self._backlog.remove(lambda job: job.is_abandoned(now), now)
            self._reply_all([(job.work[1], self._refusal(job.work[1], now)) for job in jobs])

    def flush(self) -> float:
        """Run a cohort of the short lane, and send its replies.

        This is the lane's ``Finish`` callback. It returns a positive delay if requests are left.
        """
        began = self._clock()
        self._is_due = False
        waiting = self._waiting
        replies = Replies()
        if self.has_backlog and 2 * len(waiting) < self._cohort_max:
            self._admit(began, replies)
        if waiting:
            # The whole step's time is charged to its first request, as a statistical sample.
            sample = waiting[0][1]
            cohort = self._run_cohort_phase(waiting, replies)
            while cohort:
                # ``_run_cohort_phase`` leaves in its argument the requests that it had no time for.
                # They go first in the next step.
                late = cohort
                cohort = self._run_cohort_phase(cohort, replies)
                waiting.extendleft(reversed(late))
            seconds = self._clock() - began
            self._cohort_max = COHORT_MAX if seconds < COHORT_SECONDS else SLOW_COHORT_MAX
            self._usage.add(tenant_of(sample), statement_of(sample), seconds, is_short=True)
        if replies:
            self._reply_all(replies)
        return _AT_ONCE if waiting or self.has_backlog else 0.0

    def _admit(self, now: float, replies: Replies) -> None:
        """Move the next requests from the backlog into the cohort."""
        with self._mutex:
            jobs = self._backlog.take(now, COHORT_MAX, COHORT_SECONDS / 2)
            self.has_backlog = bool(self._backlog)
        for job in jobs:
            _, context = job.work
            # The queue charges nothing for an abandoned job, which is refused.
            if job.prepaid:
                self._admitted[context] = job, context.run_seconds
                self._waiting.append(job.work)
            else:
                replies.append((context, self._refusal(context, now)))

    def _run_cohort_phase(self, cohort: _Cohort, replies: Replies) -> _Cohort:
        """Run one phase of each request until time is up; return those with a next phase."""
        following: _Cohort = deque()
        end = self._clock() + self.phase_seconds
        count = 0
        while cohort:
            phase, context = cohort.popleft()
            outcome = self._take(phase, context, True)
            if isinstance(outcome, Reply):
                replies.append((context, outcome))
                outcome = None
            if outcome is not None:
                following.append((outcome, context))
            elif self._admitted and (admitted := self._admitted.pop(context, None)):
                with self._mutex:
                    self._backlog.settle(admitted[0], context.run_seconds - admitted[1])
            count += 1
            if count >= self.phase_requests_min and self._clock() >= end:
                break
        return following

    def _take(self, phase: Phase, context: RequestContext, short: bool) -> Outcome:
        """Run one phase under the transaction's mutex, and turn an exception into its reply."""
        transaction = context.transaction
        started = self._clock()
        try:
            with _NO_MUTEX if transaction is None else transaction.mutex:
                return phase(context, short)
        except Exception as error:
            return self._failure(context, error)
        finally:
            context.run_seconds += self._clock() - started

    def _run_all_phases(
        self, deadline: float, outcome: Outcome, context: RequestContext
    ) -> Reply | None:
        """Run all remaining phases of a request in this query thread, unless it is overdue."""
        if (now := self._clock()) > deadline:
            return self._refusal(context, now)
        context.has_started = True
        while callable(outcome):
            outcome = self._take(outcome, context, False)
        return outcome

    def _run_and_reply(
        self, work: Callable[[RequestContext], Reply | None], context: RequestContext
    ) -> None:
        """Run a request's work in a query thread, and send its reply."""
        try:
            reply = work(context)
        except Exception as error:
            reply = context.failure(error)
        context.run_seconds = max(context.run_seconds - seconds_waited(), 0.0)
        if reply is not None:
            self._reply_all([(context, reply)])


class InlineTimeout(Exception):  # a signal to restart the write as a long one
    """A write took too long in the state machine's thread, and ``InlineTrial`` stopped it."""


class InlineTrial:
    """A context manager that limits how long a write runs in the state machine's thread.

    It raises ``InlineTimeout`` on exit if it has stopped the write.

    The limit is mainly on processor time, so that a small statement does not count as long on a
    busy server. An operation on many rows cannot be interrupted, so the write is stopped before it.
    """

    __slots__ = ("_cpu", "_overran", "_runtime", "_since", "_thread", "_transaction")

    def __init__(self, runtime: Runtime, transaction: OpenTransaction) -> None:
        self._runtime = runtime
        self._thread = threading.get_ident()
        self._transaction = transaction
        self._since = self._cpu = 0.0
        self._overran = False

    def __enter__(self) -> InlineTrial:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        # Raise even without an error, since a procedure may have caught the stopping error.
        if self._overran and isinstance(error, GraphError | None):
            raise InlineTimeout

    def stops(self) -> bool:
        """Whether the run must stop, because it takes long or its transaction is aborted."""
        if self._transaction.aborted is not None:
            return True
        self._overran = self._overran or self._has_used_up_trial()
        return self._overran

    def before_rows(self, count: int) -> None:
        """Raise ``LimitError`` if the run is about to process too many rows."""
        if count > limits.LONG_WRITE_ROWS_MIN:
            self._overran = True
            raise LimitError(
                "The statement must be restarted as a long write, which runs concurrently with "
                "others.",
                code=TERMINATED,
            )

    def _has_used_up_trial(self) -> bool:
        """Whether the write has used up its trial, in elapsed time or in processor time."""
        now = self._runtime.clock()
        # The first call only starts the clock. Most small statements make no second call.
        if not self._since:
            self._since = now
            self._cpu = 0.0
            return False
        if now - self._since > limits.TRIAL_ELAPSED_SECONDS_MAX:
            return True
        if now - self._since < limits.TRIAL_UNCOUNTED_SECONDS:
            return False
        # The watchdog calls from its own thread during a user's function, and cannot measure the
        # statement's processor time.
        if threading.get_ident() != self._thread:
            return False
        cpu = self._runtime.thread_time()
        self._cpu = self._cpu or cpu
        return cpu - self._cpu > limits.TRIAL_SECONDS
