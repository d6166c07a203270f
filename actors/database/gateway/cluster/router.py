"""Performs the steps of ``steps.py``: sends requests, matches replies, and keeps deadlines.

The router decides nothing about retries; ``delivery.py`` does. It passes news of the cluster to the
view, and ends the steps that the news makes hopeless. It belongs to one event loop.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Any, TypeVar

from msgspec import Struct

from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.cluster.client import Client
from rayft.actors.database.gateway.cluster.delivery import Delivery
from rayft.actors.database.gateway.cluster.request_batcher import RequestBatcher
from rayft.actors.database.gateway.cluster.steps import (
    AnswerLost,
    Ask,
    Pause,
    ServerLost,
    Step,
    Steps,
)
from rayft.actors.database.gateway.cluster.view import ClusterView, Server
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Release, Request
from rayft.actors.raft.ready import Role

__all__ = ["Router"]

T = TypeVar("T")
# Takes the result of a step, or its error.
Resume = Callable[[Any], None]

# A deposed leader may still answer for so long before the new leader is asked.
GRACE_SECONDS = 0.05
_ABORTED, _LOST = Status.ABORTED, Status.LOST  # members of an enumeration are slow to look up


class _Waiting(Struct):
    """A request that was sent and has not been answered."""

    ask: Ask
    attempt: int
    server: Server
    resume: Resume


class Router:
    """Sends the requests of the gateway of server ``home`` to all servers.

    ``send`` takes a message for a server, and raises if it cannot be sent.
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
    ) -> None:
        self.view = ClusterView(home, loop.time, key)
        self.delivery = Delivery(self.view, replication_timeout_s, queries)
        self.clients: dict[int, Client] = {}  # the gateway's Bolt connections, by their numbers
        # The address for Python handles, their secret, and the certificate if they need one.
        self.access = ("", "", "")
        self._send = send
        self._loop = loop
        self._outboxes: dict[Server, RequestBatcher] = {}
        self._attempts = itertools.count(1)
        self._waiting: dict[int, _Waiting] = {}  # by the ids of the requests
        self._pauses: dict[Resume, tuple[Pause, asyncio.TimerHandle]] = {}
        # One timer serves all requests, since nearly all are answered long before their deadlines.
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf

    # ----------------------------------------------------------------- steps

    def start(self, step: Step, resume: Resume) -> None:
        """Begin a step. ``resume`` is called once, later, unless the step is abandoned."""
        if type(step) is Pause:
            self._pauses[resume] = step, self._loop.call_later(step.seconds, self._wake, resume)
            return
        assert isinstance(step, Ask)
        server, request = self.view.servers[step.server], step.request
        request.attempt = next(self._attempts)
        self._waiting[request.id] = _Waiting(step, request.attempt, server, resume)
        server.waiting += 1
        self._outboxes[server].put(request)
        if step.deadline < self._timer_at:
            self._set_timer(step.deadline)

    def abandon(self, step: Step, resume: Resume) -> None:
        """Give up a step that was started with ``resume``."""
        if isinstance(step, Ask):
            if waiting := self._waiting.pop(step.request.id, None):
                waiting.server.waiting -= 1
        elif paused := self._pauses.pop(resume, None):
            paused[1].cancel()

    async def run(self, steps: Steps[T]) -> T:
        """Perform the steps of a generator, and return what it returns."""
        result: Any = None
        try:
            while True:
                step = steps.throw(result) if isinstance(result, Exception) else steps.send(result)
                future: asyncio.Future[Any] = self._loop.create_future()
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
        """The server whose answer to a request is awaited; 0 if no server has it."""
        waiting = self._waiting.get(request.id)
        return 0 if waiting is None else waiting.ask.server

    def notify(self, request: Request, server_id: int = 0) -> None:
        """Send a request that has no reply to one server, or to all."""
        request.id = self.delivery.new_id()
        for number, server in self.view.servers.items():
            if server_id in (0, number):
                self._outboxes[server].put(request, urgent=type(request) is not Release)

    # ----------------------------------------------------------------- news

    def on_replies(self, replies: list[Reply]) -> None:
        """Pass each reply of a server's message to the step that waits for it."""
        for reply in replies:
            if reply.status is _ABORTED:
                self.delivery.open_transactions.discard(reply.id)
                continue
            waiting = self._waiting.get(reply.id)
            if waiting is None or waiting.attempt != reply.attempt:
                continue  # the request was abandoned, or has been sent again since
            self._end(waiting, AnswerLost() if reply.status is _LOST else reply)

    def meet(self, newcomer: Introduction) -> bool:
        """Record a server or gateway that has introduced itself, and return whether it is new."""
        if not self.view.meet(newcomer):
            return False
        if server := newcomer.kind == "server" and self.view.servers.get(newcomer.server_id):
            send = partial(self._send, newcomer)
            self._outboxes[server] = RequestBatcher(self._loop, send, self._lose)
            self._drop_lost_servers()
            self._loop.call_soon(self._wake_for_leader)
        return True

    def lose(self, gone: Introduction) -> None:
        """Record that a server or gateway has ended, or is out of reach."""
        self.view.lose(gone)
        self._drop_lost_servers()

    def on_announcement(
        self, server_id: int, term: int, leader: int, role: int = Role.FOLLOWER
    ) -> None:
        """Record a server's announcement of the leader: see ``ClusterView.on_announcement``."""
        view = self.view
        before, vacant_before = (view.term, view.leader), view.vacant_term
        view.on_announcement(server_id, term, leader, role)
        of_leaders = [w for w in self._waiting.values() if w.ask.request.term]
        if view.vacant_term > vacant_before:
            # What waits at a leader that has stepped down may yet be committed, but not for ever.
            for waiting in of_leaders:
                if waiting.ask.server == server_id:
                    self._loop.call_later(waiting.ask.patience, self._end, waiting, TimeoutError())
        if view.leader and (view.term, view.leader) != before:
            for waiting in of_leaders:
                if waiting.ask.request.term < view.term:
                    self._loop.call_later(GRACE_SECONDS, self._end, waiting, ServerLost())
            self._wake_for_leader()

    # ----------------------------------------------------------------- ends of steps

    def _end(self, waiting: _Waiting, result: Reply | Exception) -> None:
        identity = waiting.ask.request.id
        if self._waiting.get(identity) is waiting:
            del self._waiting[identity]
            waiting.server.waiting -= 1
            waiting.resume(result)

    def _lose(self, request: Request) -> None:
        """Fail a request that could not be sent with ``ServerLost``."""
        if waiting := self._waiting.get(request.id):
            self._end(waiting, ServerLost())

    def _drop_lost_servers(self) -> None:
        for server in self._outboxes.keys() - self.view.servers.values():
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
        self._timer = self._loop.call_at(deadline, self._expire) if deadline < inf else None

    def _expire(self) -> None:
        now = max(self._loop.time(), self._timer_at)
        for waiting in [w for w in self._waiting.values() if w.ask.deadline <= now]:
            self._end(waiting, TimeoutError())
        self._set_timer(min((w.ask.deadline for w in self._waiting.values()), default=inf))


def _set_result(future: asyncio.Future[Any], result: Any) -> None:
    if not future.done():  # its task may have been cancelled a moment ago
        future.set_result(result)
