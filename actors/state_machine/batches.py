"""CALL { ... } IN TRANSACTIONS on a server: one statement, many transactions.

::

    dispatcher -- as a read on the leader --> machine    a root that a majority has confirmed
        reader thread   the rows of the next batch, from that root
        machine         the batch, executed on the head among the writes of others: a part of
                        whatever entry of the log comes next
        reader thread   the rows of the batch after it, once that entry is committed
        ...             until no rows are left; then what follows the subquery, and the answer

No thread waits for anything: each step is a task that puts the next one into a queue. So heartbeats
go on, and other clients' writes run between two batches.

What is said when it ends early is true: while nothing is committed the statement is refused like
any other, and may be sent again; later its error tells how many batches stay. If the leadership is
lost while a batch is on its way, this server says nothing, because it does not know; the gateway
asks the next leader, who has counted the batches in the log (``outcomes.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from rayft.actors.execution.pending_request import PendingRequest, Stage
from rayft.actors.execution.query_service import QueryService, describe, terminated
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.actors.statements.transaction_rows import transaction_name
from rayft.bolt.status import COMMIT_OUTCOME_UNKNOWN
from rayft.graph.engine import BatchedStatement, Step, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root

__all__ = ["Batches"]

Run = Callable[[Callable[[], None]], None]


@dataclass(slots=True)
class _Run:
    """One statement. ``root``: the graph as of log index ``index``, which nobody changes."""

    item: PendingRequest
    statement: BatchedStatement
    root: Root
    index: int

    @property
    def name(self) -> str:
        """What the batch at hand is called in its status."""
        whole = transaction_name(self.item.gateway, self.item.request.id)
        return f"{whole}.{self.statement.steps + 1}"


class Batches:
    """See the module. ``run_machine`` and ``run_reads`` are those of the dispatcher."""

    def __init__(
        self, service: QueryService, machine: StateMachine, run_machine: Run, run_reads: Run
    ) -> None:
        self._service = service
        self._machine = machine
        self._run_machine = run_machine
        self._run_reads = run_reads

    def prepare(self, item: PendingRequest) -> None:
        """Let a statement begin when it gets a root to read from, as any read on the leader does.

        Raises:
            GraphError: it has a name, and so would have to be one transaction.
        """
        if item.request.idempotency_key:
            raise GraphError(
                "CALL { ... } IN TRANSACTIONS runs several transactions, so it cannot have a "
                "rayft.transaction_id. Nothing was done; run it without one.",
                code="Neo.ClientError.Statement.ArgumentError",
            )
        item.on_root = lambda root, index: self._run_reads(lambda: self._begin(item, root, index))

    def _begin(self, item: PendingRequest, root: Root, index: int) -> None:
        """In a reader thread: the strings of apoc.periodic.iterate are parsed here."""
        assert item.prepared is not None
        try:
            statement = BatchedStatement(
                item.prepared,
                item.parameters,
                limits=self._service.limits_of(item),
                **self._service.surroundings(),
            )
        except Exception as error:
            self._service.reply(item, self._service.failed(item, error))
        else:
            self._go_on(_Run(item, statement, root, index), lambda: None)

    def _go_on(self, run: _Run, learn: Callable[[], None]) -> None:
        """In a reader thread: take in what became of the last step, and find the next."""
        item, statement = run.item, run.statement
        item.stage = Stage.RUNNING
        try:
            learn()
            if item.cancelled:
                raise GraphError("The statement was terminated.", code=terminated().code)
            step = statement.next(lambda: run.root)
            if step is not None and step.prepared.kind == "write":
                self._execute(run, step)
                return
            if step is not None:
                self._read(run, step)
            result = statement.result()
            result.notifications = statement.notifications(run.root)
            reply = self._service.first_rows(item, result, run.index)
            if reply.status is not Status.DONE and statement.batches:
                reply.committed = True
        except Exception as error:
            code, message = describe(error)
            ended = statement.ended(GraphError(message, code=code))
            reply = self._service.failed(item, ended)
        self._service.reply(item, reply)

    def _read(self, run: _Run, step: Step) -> None:
        """What follows the last batch, where it only reads: computed as its rows are asked for."""
        transaction = Transaction(
            self._service.engine,
            run.root,
            None,
            read_only=True,
            limits=self._service.limits_of(run.item),
            **self._service.surroundings(),
        )
        result = transaction.run(step.prepared, run.statement.parameters)
        run.statement.done(result, run.name)

    def _execute(self, run: _Run, step: Step) -> None:
        item = run.item
        item.prepared, item.parameters = step.prepared, dict(run.statement.parameters)
        item.on_reply = lambda reply: self._answered(run, reply)
        self._run_machine(lambda: self._machine.submit_again(item))

    def _answered(self, run: _Run, reply: Reply) -> None:
        """In the state machine's thread: the batch is committed, or nothing of it was done."""
        item, statement, name = run.item, run.statement, run.name
        item.on_reply = None
        if reply.status is Status.DONE:
            result, item.result = item.result, None
            assert result is not None, "what was committed has been executed here"
            run.root, run.index = self._machine.replica.view(), reply.index
            self._run_reads(lambda: self._go_on(run, lambda: statement.done(result, name)))
        elif reply.status is Status.FAILED:
            error = GraphError(reply.body.decode(), code=reply.head.decode())
            self._run_reads(lambda: self._go_on(run, lambda: statement.failed(error, name)))
        elif not statement.batches:
            self._service.reply(item, reply)  # not done, so the gateway may send all of it again
        else:
            lost = GraphError(
                "This server no longer leads, or cannot reach a majority in time, so the rest of "
                "the statement was not done",
                code=COMMIT_OUTCOME_UNKNOWN,
            )
            self._service.reply(item, self._service.failed(item, statement.ended(lost)))
