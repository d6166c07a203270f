"""Sends a gateway's requests to the servers, matches their replies, and enforces deadlines.

The gateway's logic is written as generators that yield *steps*, such as "ask this server"
(``steps.py``). The router performs those steps in the event loop. It decides nothing about retries;
``delivery.py`` does. It also reports cluster events to the ``ClusterView``, and fails the steps
that can no longer succeed, for example because their server is lost.

A gateway has one router for each Raft group. Each router passes on whatever is meant for another
group, so most code needs only the first one.
"""

import asyncio
import itertools
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any

from msgspec import Struct, msgpack

from rayft.actors.database.databases.catalog import Catalog
from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.delivery import Delivery
from rayft.actors.database.gateway.cluster.locator import Locator
from rayft.actors.database.gateway.cluster.readers import ReaderChannel, ReaderPlace
from rayft.actors.database.gateway.cluster.request_batcher import RequestBatcher
from rayft.actors.database.gateway.cluster.steps import (
    AnswerLost,
    Ask,
    GatewayStep,
    ServerLost,
    Sleep,
    Steps,
)
from rayft.actors.database.gateway.cluster.view import ClusterView, Server
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import ReaderList, Reply, Status
from rayft.actors.database.rpc.requests import AwaitChanges, Release, Request, WatchReaders
from rayft.actors.raft.ready import Role

# A callback that receives the result of a step, or its exception.
Resume = Callable[[Any], None]
# Connects to a server's reader process at the given endpoints. The last argument is a callback for
# the end of the connection.
Connect = Callable[[Introduction, tuple[str, ...], Callable[[], None]], ReaderChannel]

# The grace period in which a deposed leader may still answer before the new leader is asked.
GRACE_SECONDS = 0.05
_LOST = Status.LOST  # members of an enumeration are slow to look up


class _PendingRequest(Struct):
    """A request that was sent and has not been answered."""

    ask: Ask
    attempt: int  # tells the reply to this attempt from those to earlier ones
    server: Server
    resume: Resume


class Router:
    """Sends the requests of the gateway of server ``home`` to the servers of one group.

    ``send`` takes a message for a server, and raises if it cannot be sent. Without ``connect``,
    reader processes are not used. Only ``in_group`` passes ``first`` and ``group``.
    """

    def __init__(
        self,
        home: int,
        send: Callable[[Introduction, bytes], None],
        loop: asyncio.AbstractEventLoop,
        *,
        replication_timeout_s: float,
        queries: QuerySettings = DEFAULT_QUERIES,
        key: int = 0,
        connect: Connect | None = None,
        first: Router | None = None,
        group: int = 0,
    ) -> None:
        self.group = group
        self.routers: dict[int, Router] = first.routers if first else {}  # by group
        self.routers[group] = self
        self.view: ClusterView = (
            first.view.for_another_group() if first else ClusterView(home, loop.time, key)
        )
        self.locator: Locator = (
            first.locator if first else Locator(lambda group: self.in_group(group).delivery)
        )
        self.delivery = Delivery(self.view, replication_timeout_s, queries, self.locator, group)
        self.locator.add(self.delivery)
        self._replication_timeout_s = replication_timeout_s
        # The gateway's Bolt connections, by their numbers.
        self.clients: dict[int, Client] = first.clients if first else {}
        # The address for Python handles, their secret, and the certificate if they need one.
        self.access = ("", "", "")
        self._send = send
        self._connect = connect
        self._readers = self.delivery.readers
        self._reader_ids = itertools.count(-1, -1)
        self.loop = loop
        self._outboxes: dict[Server, RequestBatcher] = {}
        self._attempts = itertools.count(1)
        self._waiting: dict[int, _PendingRequest] = {}  # keyed by request id
        # The ``Sleep`` steps in progress, each with the timer that ends it.
        self._pauses: dict[Resume, tuple[Sleep, asyncio.TimerHandle]] = {}
        # One timer serves all requests, since nearly all are answered long before their deadlines.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf

    def in_group(self, group: int) -> Router:
        """Return this gateway's router for a group, creating it on first use."""
        return self.routers.get(group) or Router(
            self.view.home,
            self._send,
            self.loop,
            replication_timeout_s=self._replication_timeout_s,
            queries=self.delivery.queries,
            connect=self._connect,
            first=self.routers[0],
            group=group,
        )

    # ----------------------------------------------------------------- steps

    def start(self, step: GatewayStep, resume: Resume) -> None:
        """Begin a step. ``resume`` is called once, later, unless the step is abandoned."""
        if type(step) is Sleep:
            owner = self.routers[step.group]
            owner._pauses[resume] = step, self.loop.call_later(step.seconds, owner._wake, resume)
            return
        assert isinstance(step, Ask)
        request = step.request
        if request.group != self.group:
            self.routers[request.group].start(step, resume)
            return
        # Reader processes have negative ids.
        server = self.view.servers[step.server] if step.server > 0 else self._readers[step.server]
        request.attempt = next(self._attempts)
        self._waiting[request.id] = _PendingRequest(step, request.attempt, server, resume)
        server.waiting += _load_of(request)
        self._outboxes[server].put(request)
        if step.deadline < self._timer_at:
            self._set_timer(step.deadline)

    def abandon(self, step: GatewayStep, resume: Resume) -> None:
        """Give up a step that was started with ``resume``."""
        if isinstance(step, Ask):
            if waiting := self.routers[step.request.group]._waiting.pop(step.request.id, None):
                waiting.server.waiting -= _load_of(step.request)
        elif type(step) is Sleep and (paused := self.routers[step.group]._pauses.pop(resume, None)):
            paused[1].cancel()

    async def run[T](self, steps: Steps[T]) -> T:
        """Perform the steps of a generator, and return what it returns."""
        result: Any = None
        try:
            while True:
                step = steps.throw(result) if isinstance(result, Exception) else steps.send(result)
                future: asyncio.Future[Any] = self.loop.create_future()
                resume = partial(_set_result, future)
                self.start(step, resume)
                try:
                    result = await future
                finally:
                    self.abandon(step, resume)
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            steps.close()

    def server_of(self, request: Request) -> int:
        """The id of the server or reader at which ``request`` is pending, or 0 if there is none."""
        waiting = self._waiting.get(request.id)
        return 0 if waiting is None else waiting.ask.server

    def notify(self, request: Request, server_id: int = 0) -> None:
        """Send a one-way request to a server or reader; to all servers if ``server_id`` is 0.

        The request goes to the group ``request.group``, or to this router's group if that is 0.
        """
        request.id = self.delivery.new_id()
        if request.group and request.group != self.group:
            self.routers[request.group].notify(request, server_id)
        elif not server_id:
            for server in self.view.servers.values():
                self._outboxes[server].put(request)
        elif receiver := self.view.servers.get(server_id) or self._readers.get(server_id):
            self._outboxes[receiver].put(request, urgent=type(request) is not Release)

    def watch_readers(self, server_id: int) -> None:
        """Ask a server on this machine to report its reader processes to this gateway."""
        if self._connect and server_id in self.view.servers:
            self.notify(WatchReaders(), server_id)

    # --- incoming events

    def on_replies(self, replies: list[Reply]) -> None:
        """Pass each reply of a server's message to the step that waits for it."""
        for reply in replies:
            # The statuses of notifications are above LOST, so most replies skip the call.
            if reply.status > _LOST and self._is_notice(reply):
                continue
            waiting = self._waiting.get(reply.id)
            if waiting is None or waiting.attempt != reply.attempt:
                continue  # the request was abandoned, or has been sent again since
            self._end(waiting, AnswerLost() if reply.status is _LOST else reply)

    def _is_notice(self, reply: Reply) -> bool:
        """Handle ``reply`` if it is only a notification, and return whether it was one.

        Notifications (ABORTED, READERS and RUNNING) do not complete a pending request.
        """
        if reply.status is Status.ABORTED:
            self.delivery.open_transactions.discard(reply.id)
        elif reply.status is Status.READERS:
            self._on_readers(msgpack.decode(reply.body, type=ReaderList))
        elif reply.status is not Status.RUNNING:
            return False
        elif (waiting := self._waiting.get(reply.id)) and waiting.attempt == reply.attempt:
            assert isinstance(waiting.server, ReaderPlace), "only readers say this"
            waiting.server.running[reply.id] = self.loop.time()
            waiting.ask.deadline += waiting.ask.patience
        return True

    def _on_readers(self, listed: ReaderList) -> None:
        """Connect to a server's new readers.

        A reader that is no longer listed gets no new reads, but is kept until its connection ends.
        """
        server = self.view.servers.get(listed.server_id)
        readers = self._readers
        if server is None or self._connect is None:
            return
        states = {endpoints: (takes_reads, busy) for endpoints, takes_reads, busy in listed.readers}
        introduction = server.introduction
        for reader in readers.values():
            if reader.introduction is introduction:
                reader.takes_reads, reader.is_busy = states.pop(reader.endpoints, (False, False))
        # What is left in ``states`` are new readers. Connect to those that take reads.
        for endpoints in [endpoints for endpoints, state in states.items() if state[0]]:
            number = next(self._reader_ids)
            channel = self._connect(introduction, endpoints, partial(self._lose_reader, number))
            new_reader = ReaderPlace(introduction, id=number, endpoints=endpoints, channel=channel)
            readers[number] = new_reader
            self._outboxes[new_reader] = RequestBatcher(self.loop, channel.send, self.fail)
        readers.arrange()

    def _lose_reader(self, number: int) -> None:
        if self._readers.pop(number, None) is not None:
            self._drop_lost_servers()

    def meet(self, newcomer: Introduction) -> bool:
        """Record a server or gateway that has introduced itself, and return whether it is new."""
        if newcomer.group != self.group:
            return self.in_group(newcomer.group).meet(newcomer)
        if not self.view.meet(newcomer):
            return False
        if newcomer.kind == "server" and (server := self.view.servers.get(newcomer.server_id)):
            send = partial(self._send, newcomer)
            self._outboxes[server] = RequestBatcher(self.loop, send, self.fail)
            self._drop_lost_servers()
            self.loop.call_soon(self._wake_for_leader)
            if newcomer.server_id == self.view.home:
                self.watch_readers(newcomer.server_id)
        return True

    def lose(self, gone: Introduction) -> None:
        """Record that a server or gateway has ended, or is out of reach."""
        owner = self.in_group(gone.group)
        owner.view.lose(gone)
        owner._drop_lost_servers()

    def on_catalog(self, catalog: Catalog) -> None:
        """Adopt ``catalog`` if it is newer, and permanently ignore dropped groups' servers."""
        if catalog.version <= self.locator.catalog.version:
            return
        self.locator.catalog = catalog
        for router in map(self.in_group, range(catalog.next_group)):
            if catalog.group(router.group) is None:
                router.view.is_dropped = True
                for server in router.view.introductions():
                    router.lose(server)

    def on_announcement(
        self,
        server_id: int,
        term: int,
        leader: int,
        role: int = Role.FOLLOWER,
        incarnation: int = 0,
    ) -> None:
        """Record a server's announcement of the leader: see ``ClusterView.on_announcement``."""
        view = self.view
        before = (view.term, view.leader)
        vacant_before = view.vacant_term
        view.on_announcement(server_id, term, leader, role, incarnation)
        # The pending requests that were sent to a leader, as their term shows.
        at_leaders = [w for w in self._waiting.values() if w.ask.request.term]
        if view.vacant_term > vacant_before:
            # Requests at a leader that stepped down may still commit, so they get a grace period.
            for waiting in at_leaders:
                if waiting.ask.server == server_id:
                    self.loop.call_later(waiting.ask.patience, self._end, waiting, TimeoutError())
        if view.leader and (view.term, view.leader) != before:
            for waiting in at_leaders:
                if waiting.ask.request.term < view.term:
                    self.loop.call_later(GRACE_SECONDS, self._end, waiting, ServerLost())
            self._wake_for_leader()

    # --- completing steps

    def _end(self, waiting: _PendingRequest, result: Reply | Exception) -> None:
        """Complete a pending request with a reply or an error, unless it has ended already."""
        request_id = waiting.ask.request.id
        if self._waiting.get(request_id) is waiting:
            del self._waiting[request_id]
            waiting.server.waiting -= _load_of(waiting.ask.request)
            if isinstance(result, ServerLost):
                result.incarnation = waiting.server.introduction.incarnation
            waiting.resume(result)

    def fail(self, request: Request, error: Exception | None = None) -> None:
        """Fail a pending request with ``error``, which defaults to ``ServerLost``."""
        if waiting := self._waiting.get(request.id):
            self._end(waiting, error or ServerLost())

    def time_out(self, server: Server) -> None:
        """Fail all requests that are pending at ``server`` with ``TimeoutError``."""
        for waiting in [one for one in self._waiting.values() if one.server is server]:
            self._end(waiting, TimeoutError())

    def _drop_lost_servers(self) -> None:
        """Close the outboxes of lost servers and readers, and fail their pending requests."""
        readers = self._readers
        servers = self.view.servers
        for reader in list(readers.values()):
            server = servers.get(reader.introduction.server_id)
            if server is None or server.introduction is not reader.introduction:
                readers.pop(reader.id).channel.close()
        readers.arrange()
        for server in self._outboxes.keys() - {*servers.values(), *readers.values()}:
            self._outboxes.pop(server).close()
        for waiting in [w for w in self._waiting.values() if w.server not in self._outboxes]:
            self._end(waiting, ServerLost())

    def _wake(self, resume: Resume) -> None:
        if paused := self._pauses.pop(resume, None):
            paused[1].cancel()
            resume(None)

    def _wake_for_leader(self) -> None:
        for resume in [r for r, (pause, _) in self._pauses.items() if pause.for_leader]:
            self._wake(resume)

    def _set_timer(self, deadline: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = deadline
        self._timer = self.loop.call_at(deadline, self._expire) if deadline < inf else None

    def _expire(self) -> None:
        """Fail the requests whose deadline has passed, and set the timer for the next one."""
        now = max(self.loop.time(), self._timer_at)
        for waiting in [w for w in self._waiting.values() if w.ask.deadline <= now]:
            # A server will run the request instead, so the reader must drop it in case it starts it
            # late.
            if waiting.ask.server < 0:
                self.notify(Release(transaction=waiting.ask.request.id), waiting.ask.server)
            self._end(waiting, TimeoutError())
        self._set_timer(min((w.ask.deadline for w in self._waiting.values()), default=inf))


def _load_of(request: Request) -> int:
    """How much a pending request adds to its server's load. One that waits for commits adds 0."""
    return 0 if type(request) is AwaitChanges else 1


def _set_result(future: asyncio.Future[Any], result: Any) -> None:
    if not future.done():  # its task may have been cancelled a moment ago
        future.set_result(result)
