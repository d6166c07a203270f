"""State machines over a log in memory: real queries and replies, no Raft, no threads.

``Machines`` holds some servers' machines and one log. A test submits requests to the leader, lets
its proposals be committed (or lost), and feeds the log to all; it may put another one in the lead,
or restore one from another one's snapshot.
"""

import time
from collections import deque
from dataclasses import fields
from typing import Any

from actor_fakes import MemoryDisk

from rayft.actors.base import formats, limits
from rayft.actors.database.execution.engine_factory import NewEngine
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Request, Run
from rayft.actors.database.server.dispatch import Dispatcher
from rayft.actors.database.state_machine.events import WriteProposal
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.database.storage.snapshots import SnapshotStore
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.bolt.records import decode_messages
from rayft.graph.engine import Engine
from tests.support.make_request import Autocommit, make_request

__all__ = ["GATEWAY", "Machines", "OneMachine", "metadata"]

GATEWAY = 7


class OneMachine:
    """A server's dispatcher and state machine, with what they posted and replied. It is their Host.

    Tasks run at once, but writes wait for ``machine.run_pending``. ``for_readers``, if it is a
    list, gets the tasks of query threads instead. A leader has a lease as long as ``leased`` is
    true.
    """

    failed_index = 0
    replication_timeout_s = 20.0

    def __init__(self, server_id: int, clock: Any, new_engine: NewEngine = Engine) -> None:
        self.id = self.server_id = server_id
        self.posted: list[Any] = []
        self.post = self.posted.append
        self.replies: list[Reply] = []
        self.clock = clock
        self.time_of_day = time.time
        self.leased = True
        self.for_readers: list[Task] | None = None
        self._short: deque[Task] = deque()
        runtime = Runtime(
            run_reads=self._run_reads,
            clock=lambda: self.clock(),
            thread_time=lambda: 0.0,  # a slow machine makes no write long
            time_of_day=lambda: self.time_of_day(),
        )
        self.executor = Executor(
            runtime,
            lambda _, batch: self.replies.extend(batch),
            self._run_short,
            QuerySettings(),
            new_engine=new_engine,
            after_pending=lambda task: self.submit(lambda: self.machine.writer.defer(task)),
            admit=lambda size: self.machine.room.check_growth(size),
        )
        self._start(Replica())

    def _start(self, replica: Replica) -> None:
        self.machine = StateMachine(replica, self.executor, self)
        self.database = replica.database
        self.dispatcher = Dispatcher(self.machine, lambda request: Reply(request.id, Status.DONE))

    def configure(self, **settings: Any) -> None:
        """Change this machine's own settings in place, because many components hold them."""
        wanted = QuerySettings(**settings)
        for field in fields(wanted):
            object.__setattr__(self.executor.settings, field.name, getattr(wanted, field.name))
        self.executor.binder.set_functions(self.machine.replica.functions)  # for new contexts

    @property
    def engine(self) -> Engine:
        return self.executor.binder.engine(self.database.record)

    def _run_reads(self, task: Task) -> None:
        if self.for_readers is None:
            self._run_short(task)
        else:
            self.for_readers.append(task)

    def _run_short(self, task: Task) -> None:
        """A task that another one submits runs after that one, as in a thread."""
        self._short.append(task)
        if len(self._short) == 1:
            while self._short:
                self._short[0]()
                while self.executor.scheduler.flush():
                    pass
                self._short.popleft()

    def submit(self, task: Task) -> None:
        task()

    def leased_index(self) -> int:
        replica = self.machine.replica
        return replica.applied_index if self.leased and replica.leading_term else -1

    def round_trip(self) -> QuorumRoundTrip:
        return QuorumRoundTrip()

    def member_formats(self) -> tuple[int, bool]:
        return formats.OLDEST_PEER, True

    def free_bytes(self) -> int:
        return 1 << 62

    def new_id(self) -> str:
        return "ab" * 16

    def voters(self) -> tuple[int, ...]:
        return ()

    witnesses = voters

    def entry_failed(self, index: int, awaits_leader: str) -> None:
        self.failed_index = index

    def post_applied(self, *news: Any) -> None:
        pass

    cluster_changed = diverged = send_snapshot_piece = post_applied

    def send(self, *requests: Request) -> None:
        self.dispatcher.submit(GATEWAY, requests)

    def ask(self, request: Request) -> Reply:
        """Send a request that needs no log entry, and take its reply."""
        self.send(request)
        (reply,) = (reply for reply in self.replies if reply.id == request.id)
        self.replies.remove(reply)
        return reply

    def proposals(self) -> list[WriteProposal]:
        """What was proposed since the last call."""
        found = [event for event in self.posted if isinstance(event, WriteProposal)]
        self.posted[:] = [event for event in self.posted if not isinstance(event, WriteProposal)]
        return found

    def take(self) -> dict[int, Reply]:
        """Replies since the last call, by request."""
        replies, self.replies[:] = {reply.id: reply for reply in self.replies}, []
        return replies

    def restore_from(self, other: OneMachine) -> None:
        """As if started from a snapshot that ``other`` takes now."""
        captured = other.machine.replica.capture()
        assert captured is not None
        meta, roots = captured
        replica = Replica()
        store = SnapshotStore(MemoryDisk())
        store.write(meta, roots)
        replica.restore(*store.read(store.names()[0]))
        self._start(replica)


class Machines:
    """Servers 1 to ``count``; nobody leads at first."""

    def __init__(self, count: int = 2) -> None:
        self.now = 1_000.0
        self.servers = {i: OneMachine(i, lambda: self.now) for i in range(1, count + 1)}
        self.log: list[Entry] = []
        self.term = 0
        self.leader: OneMachine = self.servers[1]
        self._ids = 100

    def lead(self, server_id: int) -> OneMachine:
        """A new term; its first entry is committed and applied everywhere."""
        self.term += 1
        for server in self.servers.values():
            leads = server.id == server_id
            role = Role.LEADER if leads else Role.FOLLOWER
            server.machine.role_changed(SoftState(role, self.term, server_id))
            server.machine.run_pending()
        self.leader = self.servers[server_id]
        self.leader.posted.clear()
        self.append((EntryKind.NOOP, b""))
        self.feed()
        self.settle()
        return self.leader

    def append(self, *payloads: tuple[EntryKind, bytes]) -> None:
        for kind, data in payloads:
            self.log.append(Entry(len(self.log) + 1, self.term, kind, data))

    def feed(self, *server_ids: int) -> None:
        """Apply what is committed (on these servers, or on all)."""
        for server_id in server_ids or self.servers:
            server = self.servers[server_id]
            news = self.log[server.machine.replica.applied_index :]
            if news:
                server.machine.apply(news)

    def settle(self) -> None:
        """Commit whatever the leader proposes until it proposes nothing more."""
        while True:
            self.leader.machine.run_pending()
            self.leader.machine.run_pending()  # takes a long write that the first turn has run
            proposals = self.leader.proposals()
            if not proposals:
                return
            for proposal in proposals:
                self.append(*proposal.payloads)
            self.feed()

    # ----------------------------------------------------------------- requests

    def request(self, kind: Any, query: str = "", **fields: Any) -> Request:
        self._ids += 1
        return make_request(kind, query, id=self._ids, term=self.term, **fields)

    def submit(self, *requests: Request) -> None:
        """Send the leader one message."""
        self.leader.send(*requests)

    def write(self, query: str, **fields: Any) -> Request:
        """Submit an autocommit write."""
        request = self.request(Autocommit, query, **fields)
        self.submit(request)
        return request

    def begin(self, *, name: bytes = b"") -> Request:
        """Open an explicit transaction on the leader."""
        request = self.request(Begin, idempotency_key=name)
        assert self.leader.ask(request).status is Status.DONE
        return request

    def run(self, transaction: Request, query: str) -> Reply:
        """A statement of an explicit transaction."""
        return self.leader.ask(self.request(Run, query, transaction=transaction.id))

    def expire_locks(self, seconds: float = limits.LOCK_IDLE_SECONDS_MAX) -> None:
        """Let time pass until idle transactions have lost the locks that others wait for."""
        for step in (0, seconds):
            self.now += step
            self.leader.machine.sweep(self.now)

    def done(self, *requests: Request) -> list[Status]:
        """Commit everything; the statuses of these requests' replies."""
        self.settle()
        replies = self.leader.take()
        return [replies[request.id].status for request in requests]

    def nodes(self, server_id: int = 0) -> int:
        server = self.servers[server_id] if server_id else self.leader
        return server.machine.replica.database.view().node_count


def metadata(data: bytes) -> dict[str, Any]:
    """What a SUCCESS message in Bolt bytes says."""
    (message,) = decode_messages(data, DIALECTS[0])
    found: dict[str, Any] = message.metadata
    return found
