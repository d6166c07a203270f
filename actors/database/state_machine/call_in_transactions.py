"""CALL { ... } IN TRANSACTIONS on a server: one statement, many transactions.

::

    reading         a view that a majority has confirmed
    query thread   the rows of the next batch, from that view
    writer          the batch, executed on the head among the writes of other clients
    query thread   the rows of the batch after it, once that is committed
    ...             until no rows are left; then what follows the subquery, and the answer

No thread waits: each step is a task that queues the next one.

While nothing is committed the statement is refused like any other, and may be sent again.
Afterwards, its error says how many batches remain committed. If the leadership is lost while a
batch is being replicated, this server does not reply, because it does not know the outcome. The
gateway asks the next leader, which has counted the batches in the log (``outcomes.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import View
from rayft.actors.database.execution.failures import for_client
from rayft.actors.database.execution.stages import Event
from rayft.actors.database.rpc.redirects import is_redirect
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.statements.transaction_rows import transaction_name
from rayft.bolt import status as codes
from rayft.graph.engine import BatchedStatement
from rayft.graph.errors import GraphError

__all__ = ["BatchedRun"]


class BatchedRun:
    """One execution of a CALL IN TRANSACTIONS statement. Creating the object starts it."""

    def __init__(self, machine: StateMachine, context: RequestContext, view: View) -> None:
        assert context.prepared is not None and context.transaction is not None
        self._machine = machine
        self._executor = executor = machine.executor
        self._context = context
        self._transaction = context.transaction
        self._transaction.is_batched = True
        self._root, self._index = view.root, view.index
        self._own = executor.context_of(context.transaction)
        self._statement = BatchedStatement(
            context.prepared,
            context.parameters,
            limits=self._own.limits,
            now=self._own.runtime.now(),
            random=self._own.runtime.rng,
        )
        self._go_on(lambda: None)

    @property
    def _batch_name(self) -> str:
        """The transaction id of the current batch, as REPORT STATUS shows it."""
        whole = transaction_name(self._context.gateway, self._context.request.id)
        return f"{whole}.{self._statement.steps + 1}"

    def _go_on(self, note_outcome: Callable[[], None]) -> None:
        self._executor.runtime.run_reads(partial(self._next_step, note_outcome))

    def _next_step(self, note_outcome: Callable[[], None]) -> None:
        context, statement, executor = self._context, self._statement, self._executor
        self._transaction.on(Event.RUN)
        try:
            note_outcome()
            if (reason := self._transaction.aborted) is not None:
                if reason().code == codes.MEMORY_POOL_OUT_OF_MEMORY:
                    raise reason()
                raise GraphError("The statement was terminated.", code=codes.TRANSACTION_TERMINATED)
            step = statement.next(lambda: self._root)
            if step is not None and step.prepared.kind == "write":
                batch = replace(
                    context, prepared=step.prepared, on_reply=self._answered, run_seconds=0
                )
                batch.parameters = dict(statement.parameters)
                self._machine.writer.submit([batch], admitted=True)
                return
            if step is not None:  # what follows the last batch is computed as its rows are pulled
                reader = self._own.new_transaction(self._root)
                statement.done(reader.run(step.prepared, statement.parameters), self._batch_name)
            result = statement.result()
            result.notifications = statement.notifications(self._root)
            reply = executor.answer(context, result, self._index)
        except Exception as error:
            shown = for_client(error)
            if not isinstance(shown, GraphError):
                shown = GraphError(shown.message, code=shown.code)
            executor.fail(context, statement.ended(shown))
            return
        reply.committed = reply.status is not Status.DONE and statement.batches > 0
        executor.reply(context, reply)

    def _answered(self, batch: RequestContext, reply: Reply) -> None:
        """Continue after a batch was committed or has failed.

        Runs in the state machine's thread.
        """
        statement = self._statement
        self._context.run_seconds += batch.run_seconds
        if reply.status is Status.DONE:
            assert batch.result is not None, "what was committed has been executed here"
            self._root, self._index = batch.database.view(), reply.index
            self._go_on(partial(statement.done, batch.result, self._batch_name))
        elif reply.status is Status.FAILED and not is_redirect(reply):
            error = GraphError(
                batch.error_parts or reply.body.decode(),
                code=reply.head.decode(),
                diagnostics=reply.failure_diagnostics(),
            )
            self._go_on(partial(statement.failed, error, self._batch_name))
        elif not statement.batches:  # nothing is committed, so the gateway may resend the statement
            self._executor.reply(self._context, reply)
        else:
            lost = GraphError(
                "This server no longer leads, or cannot reach a majority in time, so the rest of "
                "the statement was not done",
                code=codes.COMMIT_OUTCOME_UNKNOWN,
            )
            self._executor.fail(self._context, statement.ended(lost))
