"""Runs a script on a real gateway and three real servers in virtual time, and says what they do.

A line that begins with ``>`` is a command, and what follows it is its output:

    > autocommit QUERY       > begin       > run QUERY       > commit
    > wait MILLISECONDS      > silent COMMAND (shows nothing)

In the output, each line that is not indented is a wake-up of a thread, with its reason. Server 1
leads, and the gateway is its own.
"""

import re
from collections.abc import Callable, Sequence
from functools import partial
from math import ceil, inf
from typing import Any

from little_cluster import GATEWAY, LittleCluster, Server
from pytest import MonkeyPatch

from rayft.actors.base import formats
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.http.bolt_client import BoltClient
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.codec import decode_replies, decode_requests, encode_replies
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_messages import decode_auxiliary, is_auxiliary
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.server.event_loop import FromPeer
from rayft.actors.database.server.mailbox import Finish, Lane
from rayft.actors.database.state_machine.events import NOBODYS_TOKEN
from rayft.actors.raft import codec
from rayft.actors.raft.messages import Append, TransferLeadership
from rayft.bolt.packer import Packer
from rayft.graph.cypher.codegen import policy
from rayft.graph.engine import Engine
from rayft.graph.storage.reading.state import RootState
from tests.servers.simulation.loop import SimulatedLoop
from tests.servers.simulation.world import US, Scheduler

MESSAGE_US, THREAD_US, SYNC_US = 100, 10, 1_000


class Steps(LittleCluster):
    """The cluster of one script. ``lines`` gathers what happens."""

    def __init__(self, patch: MonkeyPatch) -> None:
        self.lines: list[str] = []
        self._indent = "  "
        super().__init__()
        self.leader().inbox.post(TransferLeadership(NOBODYS_TOKEN, 1))
        assert self.pass_time(5, lambda: self.servers[1].leads)
        self.pass_time(3)
        self.now = float(ceil(self.now))
        self._time = Scheduler()
        self._time.now_us = int(self.now) * US
        self._loop = SimulatedLoop(self._time)
        self._numbers = dict.fromkeys(self.servers, 0)
        self._alarms: dict[int, object] = {}
        for server in self.servers.values():
            self._watch(server)
        self._spy(patch, RootState, "fork", "forks a graph")
        self._connect()

    def say(self, text: str) -> None:
        self.lines.append(self._indent + text)

    def _spy(self, patch: MonkeyPatch, owner: Any, name: str, text: str) -> None:
        real = getattr(owner, name)
        patch.setattr(owner, name, lambda *all, **named: (self.say(text), real(*all, **named))[1])

    def _wake(self, delay_us: int, who: str, action: Callable[[], None]) -> None:
        def woken() -> None:
            self.now = self._time.now_us / US
            self.lines.append(who)
            action()

        self._time.after(delay_us, woken)

    # ----------------------------------------------------------------- servers

    def _watch(self, server: Server) -> None:
        mailbox, take, patch = server.inbox, server.inbox.take_events, MonkeyPatch()

        def take_events() -> list[Any]:
            events = take()
            self.say("raft: " + ", ".join(self._event_text(server, event) for event in events))
            return events

        woken = f"{server.id} is woken by another thread"
        mailbox.take_events = take_events
        mailbox._wake = lambda: self._wake(THREAD_US, woken, partial(self._turns, server))
        self._spy(patch, server.assembly.wal, "append", "writes to the log")
        self._spy(patch, server.assembly.wal, "sync", "syncs the log")
        self._spy(patch, server.assembly.replica, "apply", "applies an entry")
        server.send = partial(self._send, server)
        mailbox.tick_at = self.now + 0.05
        self._turns(server)

    def further_surroundings(self, server: Server) -> dict[str, Any]:
        def run_reads(task: Callable[[], None]) -> None:
            self._wake(THREAD_US, f"{server.id} wakes a query thread", task)

        def new_engine(*arguments: Any) -> Engine:
            engine = Engine(*arguments)
            engine.code_generation = policy.ALWAYS  # as for a statement that has run often
            return engine

        return {"run_reads": run_reads, "new_engine": new_engine}

    def _turns(self, server: Server, receive: Callable[[], None] = lambda: None) -> None:
        """``ServerLoop._loop``, until it sleeps."""
        mailbox = server.inbox
        mailbox.record_awake()
        receive()
        while True:
            if mailbox.tick_at <= self.now:
                mailbox.tick_at = inf
                mailbox.tick()
            server.assembly.turn(partial(self._run_step, server))
            if mailbox.fall_asleep():
                break
            mailbox.record_awake()
        self._set_alarm(server)

    def _set_alarm(self, server: Server) -> None:
        alarm = self._alarms[server.id] = object()

        def ring() -> None:
            if self._alarms[server.id] is alarm:
                self._wake(0, f"{server.id} is woken by its timer", partial(self._turns, server))

        self._time.at(ceil(server.inbox.sleeps_until * US) + 1, ring)

    def _run_step(self, server: Server, lane: Lane, finish: Finish) -> bool:
        if lane is server.inbox.log:
            self._wake(SYNC_US, f"{server.id} wakes the log's thread", partial(lane.run, finish))
            return True
        self.say(f"{lane.name}:")
        self._indent = "    "
        lane.run(finish)
        self._indent = "  "
        return True

    def _send(self, server: Server, peer: int, data: bytes, traffic: object) -> None:
        target = self.servers[peer]
        self.say(f"sends {peer} {self._event_text(target, FromPeer(data))}")
        receive = partial(self._turns, target, partial(target.inbox.deliver, data))
        self._wake(MESSAGE_US, f"{peer} is woken by server {server.id}", receive)

    def _event_text(self, server: Server, event: Any) -> str:
        if not isinstance(event, FromPeer):
            return type(event).__name__
        encoded = server.assembly.sender.open(event.data, {})
        messages = [
            (decode_auxiliary if is_auxiliary(one) else codec.decode)(one) for one in encoded
        ]
        return " + ".join(
            f"Append({len(one.entries)})" if isinstance(one, Append) else type(one).__name__
            for one in messages
        )

    def replied(self, server: Server, gateway: int, replies: Sequence[Reply]) -> None:
        self.say("replies " + ", ".join(reply.status.name for reply in replies))
        taken = decode_replies(encode_replies(replies))
        deliver = partial(self._loop.call_soon, self._router.on_replies, taken)
        self._wake(MESSAGE_US // 2, f"the gateway is woken by server {server.id}", deliver)

    # ----------------------------------------------------------------- the gateway

    def _submit(self, introduction: Introduction, data: bytes) -> None:
        server = self.servers[introduction.server_id]
        if self._time.now_us / US > self.now:
            self.lines.append("the gateway is woken by its timer")
        self.say(f"sends {server.id} " + ", ".join(type(r).__name__ for r in decode_requests(data)))
        self._numbers[server.id] += 1
        submit = partial(server.inbox.submit, GATEWAY, data, 1, self._numbers[server.id])
        woken = f"{server.id} is woken by the gateway"
        self._wake(MESSAGE_US, woken, partial(self._turns, server, submit))

    def _await(self, request: Any) -> None:
        self.lines.append("the gateway is woken by the client")
        task = self._loop.create_task(request)
        assert self._time.run(self._time.now_us + 5 * US, task.done), "no answer"
        self.say(f"answers {task.result()}")

    def _connect(self) -> None:
        router = Router(1, self._submit, self._loop, replication_timeout_s=20.0, key=GATEWAY)
        self._router = router

        async def connect() -> None:
            for server in self.servers.values():
                router.meet(Introduction("server", server.id, 1, None, format=formats.NEWEST))
            term = self.servers[1].core.term
            router.on_announcement(1, term, 1)
            router.view.on_readers(term, tuple(self.servers))
            self._client = BoltClient(BoltProtocol(1, Services(router, Authenticator(router))), {})
            await self._client.log_on({"scheme": "none"}, "script")

        self._await(connect())

    # ----------------------------------------------------------------- commands

    def autocommit(self, query: str) -> None:
        async def ask() -> list[Any]:
            await self._client.run(query, Packer().pack({}), {})
            return [row async for rows in self._client.rows() for row in rows]

        self._await(ask())

    run = autocommit

    def begin(self, _: str) -> None:
        async def ask() -> str:
            await self._client.begin({})
            return "SUCCESS"

        self._await(ask())

    def commit(self, _: str) -> None:
        async def ask() -> str:
            await self._client.commit()
            return "SUCCESS"

        self._await(ask())

    def wait(self, text: str) -> None:
        self._time.run(self._time.now_us + int(text) * 1000)
        self.now = self._time.now_us / US


def run(script: str, patch: MonkeyPatch) -> str:
    """The script with the output that its commands have now."""
    cluster, lines = Steps(patch), []
    for line in script.splitlines():
        if not line or line[0] in "#>":
            lines.append(line)
        if found := re.fullmatch(r"> (silent )?(\w+) ?(.*)", line):
            cluster.lines = []
            getattr(cluster, found[2])(found[3])
            lines += [] if found[1] else cluster.lines
    return "\n".join(lines) + "\n"
