"""Where a client's request goes: to the state machine's thread, or to a reader thread.

Called by the one thread that takes messages from gateways. A query is parsed here (or found in the
plan cache), because whether it reads or writes decides its way:

    write, COMMIT            state machine, executed on the head, answered when committed
    read on the leader       after a majority has confirmed the leadership (ReadIndex)
    read on any server       here, as soon as the graph is new enough (``reading.py``)
    CALL ... IN TRANSACTIONS  a read on the leader, and a write for each batch (``batches.py``)
    inside a transaction     a reader thread, on the transaction's own root
    READ_PART                the same, though it does not belong to the transaction
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from rayft.actors.errors import OLDER, NotLeader
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import ACCESS_MODE, QueryService, terminated
from rayft.actors.execution.running_transactions import outcome
from rayft.actors.rpc.requests import Op, Reply, Request, Status
from rayft.actors.server.administration_server import AdminRequest
from rayft.actors.state_machine.batches import Batches
from rayft.actors.state_machine.first_statements import FirstStatements
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.actors.state_machine.user_registry import identity_reply, users_reply
from rayft.bolt import status as codes
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import Packer
from rayft.bolt.packstream import unpack
from rayft.graph.cypher.syntax import Mode
from rayft.graph.errors import GraphError

__all__ = ["Dispatcher"]

_PACKER = Packer()
# For the state machine, and neither queries nor the end of a transaction.
_COMMANDS = frozenset(
    (Op.RESTORE, Op.LOG, Op.REGISTER, Op.SET_LANGUAGE, Op.CHANGE_USERS, Op.OWN_PASSWORD)
)

Run = Callable[[Callable[[], None]], None]


READING = (
    "Writing in read access mode is not allowed. Use a session or transaction with write access."
)


class Dispatcher:
    """See the module.

    Args:
        machine: the state machine; touched only through ``run_machine``, but for linearizable
            reads.
        run_machine: runs a function in the state machine's thread, in order.
        run_reads: runs a function in a reader thread.
        inform: answers RAFT_INFO, STORAGE_INFO and RESTART.
        administer: puts a statement about the cluster into the server loop's inbox.
        clock: seconds that only grow.
    """

    def __init__(
        self,
        service: QueryService,
        machine: StateMachine,
        *,
        run_machine: Run,
        run_reads: Run,
        inform: Callable[[Request], Reply],
        administer: Callable[[AdminRequest], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._service = service
        self._machine = machine
        self._run_machine = run_machine
        self._run_reads = run_reads
        self._inform = inform
        self._administer = administer
        self._clock = clock
        self._batches = Batches(service, machine, run_machine, run_reads)
        self._first_statements = machine.first_statements = FirstStatements(
            machine.replica, service, run_machine=run_machine, run_reads=run_reads, clock=clock
        )

    def submit(self, gateway: int, requests: Sequence[Request]) -> None:
        """Take a batch of requests of one gateway, in their order."""
        now = self._clock()
        writes: list[PendingRequest] = []
        leader_reads: list[PendingRequest] = []
        local_reads: list[PendingRequest] = []
        replies: list[tuple[PendingRequest, Reply]] = []
        for request in requests:
            item = PendingRequest(
                gateway, request, now + self._service.settings.seconds(request.timeout_ms), now
            )
            try:
                self._service.guard.check(request)
                self._sort(item, writes, leader_reads, local_reads, replies)
            except NotLeader:
                replies.append((item, Reply(request.id, Status.NOT_LEADER, request.term)))
            except Exception as error:
                if request.op is Op.COMMIT:  # its client takes it for ended
                    self._service.sessions.remove_transaction(gateway, request.tx)
                replies.append((item, self._service.failed(item, error)))
        if replies:
            self._service.reply_all(replies)
        if writes:
            self._run_machine(lambda: self._machine.submit_writes(writes))
        if leader_reads:
            self._machine.submit_leader_reads(leader_reads)
        if local_reads:
            self._run_machine(lambda: self._machine.submit_local_reads(local_reads))

    def _sort(
        self,
        item: PendingRequest,
        writes: list[PendingRequest],
        leader_reads: list[PendingRequest],
        local_reads: list[PendingRequest],
        replies: list[tuple[PendingRequest, Reply]],
    ) -> None:
        request = item.request
        local = self._is_local(request)
        match request.op:
            case Op.RUN if request.tx:
                self._run_inside(item)
            case Op.RUN:
                self._service.prepare(item)
                self._service.activity.began(item)
                if not _writes(item):
                    (local_reads if local else leader_reads).append(item)
                elif request.read:
                    raise GraphError(READING, code=ACCESS_MODE)
                elif item.prepared is not None and item.prepared.in_transactions:
                    self._batches.prepare(item)
                    leader_reads.append(item)
                else:
                    self._write(item, writes, replies)
            case Op.READ_PART:
                self._read_part(item)
            case Op.PULL | Op.DISCARD:
                self._later(item, self._service.pull)
            case Op.BEGIN:
                self._begin(item)
                (local_reads if local else leader_reads).append(item)
            case Op.COMMIT:
                self._commit(item, writes, replies)
            case Op.ROLLBACK:
                replies.append((item, self._service.rollback(item)))
                self._first_statements.transaction_ended()
            case Op.OUTCOME:
                leader_reads.append(item)
            case Op.SETTLE | Op.CHANGE_LOG:
                self._write(item, writes, replies)
            case Op.BACKUP:
                local_reads.append(item)
            case op if op in _COMMANDS:
                self._service.decode(item)
                self._run_machine(lambda: self._machine.submit_command(item))
            case Op.SHOW_USERS | Op.SHOW_MYSELF:
                item.on_root = lambda _, index: self._show_users(item, index)
                (local_reads if request.read else leader_reads).append(item)
            case Op.IDENTIFY:
                self._identify(item, leader_reads, replies)
            case Op.CANCEL:
                self._service.activity.drop_owner((item.gateway, request.cursor))
            case Op.ADMINISTER:
                self._administer(AdminRequest(item.gateway, request, item.deadline))
            case Op.TRANSACTIONS:
                replies.append((item, self._transactions(request)))
            case Op.SHOW_LANGUAGE:
                body = _PACKER.pack(self._service.language)
                replies.append((item, Reply(request.id, Status.DONE, body=body)))
            case Op.TERMINATE:
                self._terminate(item)
            case Op.RAFT_INFO | Op.STORAGE_INFO | Op.RESTART:
                replies.append((item, self._inform(request)))
            case Op.UNKNOWN:
                raise GraphError(OLDER, code=codes.DATABASE_UNAVAILABLE)

    def _is_local(self, request: Request) -> bool:
        """Whether this server's graph may answer it without a majority, if it is new enough."""
        if not request.read or request.linearizable:
            return False
        return request.staleness_ms_max != 0 or not self._machine.may_lead()

    def _show_users(self, item: PendingRequest, index: int) -> None:
        self._service.reply(item, users_reply(self._service, item, index))

    def _read_part(self, item: PendingRequest) -> None:
        self._service.prepare(item)
        if _writes(item):
            raise GraphError(READING, code=ACCESS_MODE)
        self._service.activity.began(item)
        self._later(item, self._service.read_part)

    def _transactions(self, request: Request) -> Reply:
        body = _PACKER.pack(self._service.activity.rows(request))
        return Reply(request.id, Status.DONE, body=body)

    def _run_inside(self, item: PendingRequest) -> None:
        """A statement of an explicit transaction."""
        opened = self._service.sessions.transaction(item.gateway, item.request.tx)
        if opened is None or opened.read_only or opened.statements:
            self._later(item, self._service.run_inside)
        else:
            self._first_statements.submit(item, opened)

    def _begin(self, item: PendingRequest) -> None:
        """If BEGIN comes with the first statement, the answer to that is the answer to both."""
        if not item.request.query:
            return
        self._service.activity.began(item)  # its client may go away meanwhile

        def begun(reply: Reply) -> None:
            item.on_reply = None
            if reply.status is Status.DONE and item.cancelled:
                self._service.sessions.remove_transaction(item.gateway, item.request.id)
                reply = self._service.failed(item, terminated())
            if reply.status is not Status.DONE:
                self._service.reply(item, reply)
                return
            self._service.activity.answered(item)  # from here on there is the transaction
            run = replace(item.request, op=Op.RUN, tx=item.request.id, name=b"", bookmark=0)
            self.submit(item.gateway, [run])

        item.on_reply = begun

    def _terminate(self, item: PendingRequest) -> None:
        """Answered where writes are executed, since only there it is known what came of it."""
        names, _ = unpack(item.request.parameters, 0, RESULTS)
        found = self._service.activity.terminate(item.request, names)

        def answer() -> None:
            body = _PACKER.pack({name: outcome(target) for name, target in found.items()})
            self._service.reply(item, Reply(item.request.id, Status.DONE, body=body))

        self._run_machine(answer)

    def _identify(
        self,
        item: PendingRequest,
        leader_reads: list[PendingRequest],
        replies: list[tuple[PendingRequest, Reply]],
    ) -> None:
        """Answered here and now if that will do: logging on waits for no query and no leader."""
        self._service.decode(item)
        if item.request.read:
            current = self._machine.is_current()
            replies.append((item, identity_reply(self._service, item, current=current)))
            return
        item.on_root = lambda _, index: self._service.reply(
            item, identity_reply(self._service, item, current=True)
        )
        leader_reads.append(item)

    def _write(
        self,
        item: PendingRequest,
        writes: list[PendingRequest],
        replies: list[tuple[PendingRequest, Reply]],
    ) -> None:
        if self._machine.backlog.offer(item):
            writes.append(item)
            return
        if item.request.op is Op.COMMIT:
            self._service.sessions.remove_transaction(item.gateway, item.request.tx)
        replies.append((item, Reply(item.request.id, Status.OVERLOADED)))

    def _commit(
        self,
        item: PendingRequest,
        writes: list[PendingRequest],
        replies: list[tuple[PendingRequest, Reply]],
    ) -> None:
        """A transaction that has written nothing has nothing to replicate."""
        request = item.request
        opened = self._service.sessions.transaction(item.gateway, request.tx)
        if opened is None or opened.cancelled:
            self._write(item, writes, replies)  # refused there
            return
        self._service.guard.check_rights(request, opened.rights)
        if opened.read_only or (opened.transaction.write_set.empty and not opened.name):
            self._service.sessions.remove_transaction(item.gateway, request.tx)
            replies.append((item, Reply(request.id, Status.DONE, opened.index)))
        else:
            self._write(item, writes, replies)

    def _later(self, item: PendingRequest, run: Callable[[PendingRequest], Reply]) -> None:
        self._run_reads(lambda: self._service.reply(item, run(item)))


def _writes(item: PendingRequest) -> bool:
    prepared = item.prepared
    assert prepared is not None
    return prepared.kind in ("write", "schema") and prepared.mode is not Mode.EXPLAIN
