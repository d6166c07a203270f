"""Runs ``CALL { ... } IN TRANSACTIONS`` on a server, as one transaction for each batch.

::

    reading         a view that a majority has confirmed
    query thread   the rows of the next batch, from that view
    writer          the batch, executed on the head among the writes of other clients
    query thread   the rows of the batch after it, once that is committed
    ...             until no rows are left; then what follows the subquery, and the answer

No thread waits: each step is a task that queues the next one.

With ``IN n CONCURRENT TRANSACTIONS``, the next batch begins as soon as the last one is proposed,
while fewer than ``n`` are uncommitted. So the batches still run one after another, and only their
replication overlaps.

A batch is committed only if all that were proposed before it are. If one of those is undone later,
the writer undoes this batch with it. If one was undone already, this batch does not enter the log
(``_check_may_enter_log``). Both happen in the state machine's thread, so nothing comes in between.

While nothing is committed the statement is refused like any other, and may be sent again.
Afterwards, its error says how many batches remain committed. If the leadership is lost while a
batch is being replicated, this server does not reply, because it does not know the outcome. The
gateway asks the next leader, which has counted the batches in the log (``outcomes.py``).

A *step* is one piece of work that ``BatchedStatement`` hands out: a batch, or what follows the last
batch. The *head* is the leader's newest graph.

For example, ``UNWIND range(1, 2500) AS i CALL (i) { CREATE (:N {i: i}) } IN TRANSACTIONS OF 1000
ROWS`` commits three batches. The entry point is the constructor of ``BatchedRun``, and the main
loop is its method ``_advance``.
"""

import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.admission.job import priority_after
from rayft.actors.database.execution.context import ContextOf, RequestContext
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.failures import for_client
from rayft.actors.database.execution.jobs import job_of
from rayft.actors.database.execution.responder import Answering, Responder
from rayft.actors.database.execution.runtime import QueryTask
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.bolt import status as codes
from rayft.graph.engine import BatchedStatement, BatchStep
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root
from rayft.graph.transactions.split_writes import SplitWrite


class _Outcome(NamedTuple):
    """The writer's answer to a step. ``root`` is the graph after it, if it was committed."""

    context: RequestContext
    reply: Reply
    root: Root | None


class _Batch(Struct):
    """A step that was handed to the writer. The state machine's thread sets the fields."""

    is_proposed: bool = False
    outcome: _Outcome | None = None


class BatchedRun:
    """One execution of a statement that commits in batches. Creating the object starts it.

    ``submit`` queues a write. ``split`` is given for a write that turned out to be too large.
    """

    def __init__(
        self,
        context_of: ContextOf,
        answer: Answering,
        responder: Responder,
        submit: Callable[[RequestContext], None],
        context: RequestContext,
        view: View,
        split: SplitWrite | None = None,
    ) -> None:
        assert context.prepared is not None and context.transaction is not None
        self._submit_write = submit
        self._answer = answer
        self._responder = responder
        self._context = context
        self._transaction = context.transaction
        self._transaction.is_batched = True
        self._transaction.is_split = split is not None
        self._root = view.root
        self._index = view.index
        self._version = view.version  # the ids in the statement's rows are those of this version
        # A proposed batch was undone; set by the state machine's thread.
        self._has_undone_batch = False
        self._draft_count = 0 if split is None else split.draft_count
        self._statement_context = context_of(context.transaction)
        self._statement = split or BatchedStatement(
            context.prepared,
            context.parameters,
            limits=self._statement_context.limits,
            now=self._statement_context.runtime.now(),
            random=self._statement_context.runtime.rng,
        )
        # The steps whose outcomes the statement has not been told yet, oldest first.
        self._batches: deque[_Batch] = deque()
        # What ends the statement once all outcomes are known: an error, or the writer's refusal.
        self._end_reason: Exception | Reply | None = None
        self._has_answered = False
        self._lock = threading.Lock()  # guards the field below
        self._wakes = 0  # the calls of ``_wake`` that no finished step has seen
        self._wake()

    @property
    def _batch_name(self) -> str:
        """The transaction id of the oldest open batch, as REPORT STATUS shows it."""
        whole = transaction_name(self._context.gateway, self._context.request.id)
        return f"{whole}.{self._statement.steps + 1}"

    # ----------------------------------------------------------------- the state machine's thread

    @confined_to(MACHINE)
    def _on_proposed(self, batch: _Batch) -> None:
        batch.is_proposed = True
        self._wake()

    def _on_reply(self, batch: _Batch, context: RequestContext, reply: Reply) -> None:
        """Take the writer's reply to a batch, and wake the statement."""
        self._context.run_seconds += context.run_seconds
        root = context.database.view() if reply.status is Status.DONE else None
        self._has_undone_batch |= batch.is_proposed and root is None
        batch.outcome = _Outcome(context, reply, root)
        self._wake()

    @confined_to(MACHINE)
    def _check_may_enter_log(self) -> None:
        """End the statement, whatever its ON ERROR says, unless a batch may enter the log now."""
        if self._has_undone_batch:  # the client gets the earlier batch's error
            raise GraphError("An earlier batch was undone.", code=codes.TRANSACTION_TERMINATED)
        if self._context.database.exchanged_version > self._version:
            raise GraphError(
                "A restore or a reset has replaced the database's graph, so the rest of the "
                "statement was not done. Its earlier batches went into the old graph.",
                code=codes.TRANSACTION_TERMINATED,
            )

    def _wake(self) -> None:
        """Have a query thread run a step, after the one that may be running."""
        with self._lock:
            self._wakes += 1
            is_first = self._wakes == 1
        if is_first:
            self._queue_step()

    def _queue_step(self) -> None:
        task = job_of(QueryTask, self._run_step, self._context)
        task.priority = priority_after(self._statement.steps)
        self._statement_context.runtime.run_reads(task)

    # ----------------------------------------------------------------- a query thread

    def _run_step(self) -> None:
        """Advance the statement, and queue another step if it was woken meanwhile."""
        handled_wakes = self._wakes
        if not self._has_answered:
            self._advance()
        with self._lock:
            self._wakes -= handled_wakes
            is_wanted = self._wakes > 0
        if is_wanted:
            self._queue_step()

    def _advance(self) -> None:
        """Process the known outcomes in order, then start the next batch or end the run."""
        batches = self._batches
        while batches and (outcome := batches[0].outcome) is not None:
            # The outcome's context refers to its batch. That cycle would keep the statement's rows
            # and graphs until a full garbage collection, which stops the server.
            batches.popleft().outcome = None
            self._call_keeping_error(partial(self._report_outcome, outcome))
        if self._end_reason is None and (not batches or batches[-1].is_proposed):
            self._call_keeping_error(self._next_concurrent if batches else self._next_step)
        if self._end_reason is not None and not batches:
            self._has_answered = True
            self._fail(self._end_reason)

    def _call_keeping_error(self, work: Callable[[], None]) -> None:
        """Call ``work``, and keep its error as the reason to end the statement."""
        try:
            work()
        except Exception as error:
            self._end_reason = self._end_reason or error

    def _report_outcome(self, outcome: _Outcome) -> None:
        """Tell the statement what has become of its oldest open step."""
        batch, reply, root = outcome
        if root is not None:
            assert batch.result is not None, "what was committed has been executed here"
            self._root = root
            self._index = reply.index
            self._statement.done(batch.result, self._batch_name)
        elif reply.status is Status.FAILED and not is_redirect(reply):
            error = GraphError(
                batch.error_parts or reply.body.decode(),
                code=reply.head.decode(),
                diagnostics=reply.failure_diagnostics(),
            )
            self._statement.failed(error, self._batch_name)
        else:
            self._end_reason = self._end_reason or reply

    def _next_concurrent(self) -> None:
        """Submit another batch while earlier ones are uncommitted, if the limits allow it."""
        count = len(self._batches)
        if self._transaction.aborted is None and count < limits.CONCURRENT_BATCHES_MAX:
            step = self._statement.next_concurrent(count)
            if step is not None:
                self._submit(step)

    def _next_step(self) -> None:
        """With no batch under way, submit the next write, or else finish and send the answer."""
        statement = self._statement
        self._transaction.on(Event.RUN)
        if self._transaction.aborted is not None:
            raise GraphError("The statement was terminated.", code=codes.TRANSACTION_TERMINATED)
        step = statement.next(lambda: self._root)
        if step is not None and step.prepared.kind == "write":
            self._submit(step)
            return
        if step is not None:  # what follows the last batch is computed as its rows are pulled
            reader = self._statement_context.new_transaction(self._root)
            statement.done(reader.run(step.prepared, statement.parameters), self._batch_name)
        result = statement.result()
        result.notifications = statement.notifications(self._root)
        reply = self._answer(self._context, result, self._index)
        reply.committed = reply.status is not Status.DONE and statement.batches > 0
        self._has_answered = True
        self._responder.reply(self._context, reply)

    def _submit(self, step: BatchStep) -> None:
        """Hand a batch to the writer, as a copy of the statement's request."""
        batch = _Batch()
        context = replace(
            self._context,
            prepared=step.prepared,
            on_reply=partial(self._on_reply, batch),
            on_proposed=partial(self._on_proposed, batch)
            if self._statement.is_concurrent
            else None,
            precondition=self._check_may_enter_log,
            run_seconds=0,
            is_draft=self._statement.batches < self._draft_count,
        )
        context.parameters = dict(self._statement.parameters)
        self._batches.append(batch)
        self._submit_write(context)

    def _fail(self, end: Exception | Reply) -> None:
        """End the statement with an error or a refusal, and say which batches remain committed."""
        statement = self._statement
        # An error's traceback refers to this object, and would keep it alive.
        self._end_reason = None
        if isinstance(end, Reply):
            # Nothing that clients see is committed, so the gateway may send it again.
            if statement.batches <= self._draft_count:
                self._responder.reply(self._context, end)
                return
            end = GraphError(
                "This server no longer leads, or cannot reach a majority in time, so the rest of "
                "the statement was not done",
                code=codes.COMMIT_OUTCOME_UNKNOWN,
            )
        client_error = for_client(end)
        if not isinstance(client_error, GraphError):
            client_error = GraphError(client_error.message, code=client_error.code)
        reason = (
            self._transaction.aborted if client_error.code == codes.TRANSACTION_TERMINATED else None
        )
        if reason is not None and reason().code == codes.MEMORY_POOL_OUT_OF_MEMORY:
            client_error = reason()
        self._responder.fail(self._context, statement.ended(client_error))
