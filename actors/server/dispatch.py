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

from rayft.actors.errors import OLDER, NotLeader
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import ACCESS_MODE, QueryService, terminated
from rayft.actors.execution.running_transactions import outcome
from rayft.actors.rpc import requests
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Request, StateRequest
from rayft.actors.server.administration_server import AdminRequest
from rayft.actors.state_machine.batches import Batches
from rayft.actors.state_machine.first_statements import FirstStatements
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.actors.state_machine.user_registry import identity_reply, users_reply
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax import Mode
from rayft.graph.errors import GraphError

__all__ = ["Dispatcher"]

_PACKER = Packer()
# For the state machine, and neither queries nor the end of a transaction.
_COMMANDS = (
    requests.Restore,
    requests.BackupLog,
    requests.Register,
    requests.SetLanguage,
    requests.ChangeUsers,
    requests.ChangeOwnPassword,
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

    def submit(self, gateway: int, batch: Sequence[Request]) -> None:
        """Take a batch of requests of one gateway, in their order."""
        now = self._clock()
        writes: list[PendingRequest] = []
        leader_reads: list[PendingRequest] = []
        local_reads: list[PendingRequest] = []
        replies: list[tuple[PendingRequest, Reply]] = []
        for request in batch:
            item = PendingRequest(
                gateway, request, now + self._service.settings.seconds(request.timeout_ms), now
            )
            try:
                self._service.guard.check(request)
                self._sort(item, writes, leader_reads, local_reads, replies)
            except NotLeader:
                replies.append((item, Reply(request.id, Status.NOT_LEADER, request.term)))
            except Exception as error:
                if isinstance(request, requests.Commit):  # its client takes it for ended
                    self._service.sessions.remove_transaction(gateway, request.transaction)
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
        match request:
            case requests.Run():
                self._run_inside(item)
            case requests.Begin(only_if_small=True) if not self._is_small(item):
                replies.append((item, Reply(request.id, Status.DECLINED)))
            case requests.Begin(autocommit=True):
                self._service.prepare(item)
                self._service.activity.began(item)
                if not _writes(item):
                    (local_reads if local else leader_reads).append(item)
                elif request.read_only:
                    raise GraphError(READING, code=ACCESS_MODE)
                elif item.prepared is not None and item.prepared.in_transactions:
                    self._batches.prepare(item)
                    leader_reads.append(item)
                else:
                    self._write(item, writes, replies)
            case requests.Release():
                self._service.rollback(item)
            case requests.ReadPart():
                self._read_part(item)
            case requests.Pull() | requests.Discard():
                self._later(item, self._service.pull)
            case requests.Begin():
                self._begin(item)
                (local_reads if local else leader_reads).append(item)
            case requests.Commit():
                self._commit(item, writes, replies)
            case requests.Rollback():
                replies.append((item, self._service.rollback(item)))
                self._first_statements.transaction_ended()
            case requests.Outcome():
                leader_reads.append(item)
            case requests.Settle() | requests.ChangeLog():
                self._write(item, writes, replies)
            case requests.Backup():
                local_reads.append(item)
            case _ if isinstance(request, _COMMANDS):
                self._service.decode(item)
                self._run_machine(lambda: self._machine.submit_command(item))
            case requests.ShowUsers() | requests.ShowMyself():
                item.on_root = lambda _, index: self._show_users(item, index)
                (local_reads if request.read_only else leader_reads).append(item)
            case requests.Identify():
                self._identify(item, leader_reads, replies)
            case requests.Cancel():
                self._service.activity.drop_owner((item.gateway, request.connection))
            case requests.Administer():
                self._administer(AdminRequest(item.gateway, request, item.deadline))
            case requests.ShowTransactions():
                replies.append((item, self._transactions(request)))
            case requests.ShowLanguage():
                body = _PACKER.pack(self._service.language)
                replies.append((item, Reply(request.id, Status.DONE, body=body)))
            case requests.Terminate():
                self._terminate(item)
            case requests.RaftInfo() | requests.StorageInfo() | requests.Restart():
                replies.append((item, self._inform(request)))
            case requests.Unknown():
                raise GraphError(OLDER, code=codes.DATABASE_UNAVAILABLE)

    def _is_local(self, request: Request) -> bool:
        """Whether this server's graph may answer it without a majority, if it is new enough."""
        if not isinstance(request, StateRequest) or not request.read_only or request.linearizable:
            return False
        return request.staleness_ms_max != 0 or not self._machine.may_lead()

    def _is_small(self, item: PendingRequest) -> bool:
        """Whether a statement begins at an index."""
        prepared = self._service.engine.prepare(item.statement.query)
        root = self._machine.reading.shown_root
        return root is not None and prepared.batchable and prepared.shape.executable(root).batchable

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
        opened = self._service.sessions.transaction(item.gateway, item.request.transaction)
        if opened is None or opened.read_only or opened.statements:
            self._later(item, self._service.run_inside)
        else:
            self._first_statements.submit(item, opened)

    def _begin(self, item: PendingRequest) -> None:
        """If BEGIN comes with the first statement, the answer to that is the answer to both."""
        if item.request.statement is None:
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
            header = {name: getattr(item.request, name) for name in Request.__struct_fields__}
            run = requests.Run(**header, transaction=item.request.id, statement=item.statement)
            self.submit(item.gateway, [run])

        item.on_reply = begun

    def _terminate(self, item: PendingRequest) -> None:
        """Answered where writes are executed, since only there it is known what came of it."""
        found = self._service.activity.terminate(item.request, item.request.names)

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
        if item.request.read_only:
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
        if isinstance(item.request, requests.Commit):
            self._service.sessions.remove_transaction(item.gateway, item.request.transaction)
        replies.append((item, Reply(item.request.id, Status.OVERLOADED)))

    def _commit(
        self,
        item: PendingRequest,
        writes: list[PendingRequest],
        replies: list[tuple[PendingRequest, Reply]],
    ) -> None:
        """A transaction that has written nothing has nothing to replicate."""
        request = item.request
        opened = self._service.sessions.transaction(item.gateway, request.transaction)
        if opened is None or opened.cancelled:
            self._write(item, writes, replies)  # refused there
            return
        self._service.guard.check_rights(request, opened.rights)
        if opened.read_only or (opened.transaction.write_set.empty and not opened.name):
            self._service.sessions.remove_transaction(item.gateway, request.transaction)
            replies.append((item, Reply(request.id, Status.DONE, opened.index)))
        else:
            self._write(item, writes, replies)

    def _later(self, item: PendingRequest, run: Callable[[PendingRequest], Reply]) -> None:
        self._run_reads(lambda: self._service.reply(item, run(item)))


def _writes(item: PendingRequest) -> bool:
    prepared = item.prepared
    assert prepared is not None
    return prepared.kind in ("write", "schema") and prepared.mode is not Mode.EXPLAIN
