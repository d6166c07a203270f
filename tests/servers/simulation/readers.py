"""A simulated server's readers: the real ``Reader``, with sockets and threads made of virtual time.

Messages keep their order. A reader goes on while its server is paused, and ends with it. Now and
then it is killed, or its lane is slow for a while. Some servers have no shared log.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.readers.shared_log import SHARED_LOG_BYTES, SharedLog
from rayft.actors.database.rpc.codec import decode_requests, encode_replies
from rayft.actors.database.rpc.replies import SUCCESSES, Reply, Status
from rayft.actors.database.rpc.requests import Begin
from rayft.graph.engine import Engine
from rayft.graph.errors import CorruptionError
from tests.servers.simulation.world import US, SimulationFailure

if TYPE_CHECKING:
    from tests.servers.simulation.gateway import SimulatedGateway
    from tests.servers.simulation.process import Process
    from tests.servers.simulation.simulation import World

__all__ = ["ReaderLine", "SimulatedLauncher"]

SLOW_TURNS = 0.005
WITHOUT_SHARED_LOG = 0.1
LIFE_US_MAX = 6 * US

Action = Callable[[], None]


class _Queue:
    """Actions that happen in their order, each after a delay."""

    def __init__(self, world: World, run: Callable[[Action], None]) -> None:
        self._world = world
        self._run = run
        self._actions: deque[Action] = deque()

    def put(self, action: Action) -> None:
        self._actions.append(action)
        delay_us = self._world.random.randint(0, self._world.swarm.task_us)
        self._world.scheduler.after(delay_us, lambda: self._run(self._next))

    def _next(self) -> None:
        self._actions.popleft()()


class SimulatedLauncher:
    """The ``ReaderLauncher`` of one life of a server."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._has_shared_log: bool | None = None
        self._shared_log: SharedLog | None = None
        self.readers: dict[tuple[str, ...], SimulatedReader] = {}

    def new_shared_log(self) -> SharedLog | None:
        if self._has_shared_log is None:
            self._has_shared_log = self._process.random.random() > WITHOUT_SHARED_LOG
        self._shared_log = SharedLog(bytearray(SHARED_LOG_BYTES)) if self._has_shared_log else None
        return self._shared_log

    def check_lease(self, committed_index: int) -> None:
        """Fail if readers would miss a commit now, even if their server is paused."""
        posting = self._shared_log and self._shared_log.posting()
        host = self._process.host
        if not posting or posting.lease_until <= host.clock.seconds():
            return
        # Followers may have synced an entry before their leader. Nobody has acted on that commit.
        log = self._process.assembly.core.log
        is_unknown = (
            log.commit_index == committed_index and log.persisted_index <= posting.commit_index
        )
        if posting.commit_index < committed_index and not is_unknown:
            what = f"readers of server {host.id} would read at {posting.commit_index}"
            raise SimulationFailure("correctness", "Stale lease", what)

    def start(
        self, shared_log: SharedLog | None, receive: Callable[[bytes], None], ended: Action
    ) -> _ReaderProcess:
        endpoints = (f"reader {len(self.readers)}",)
        reader = SimulatedReader(self._process, endpoints, shared_log, receive, ended)
        self.readers[endpoints] = reader
        return _ReaderProcess(reader)


class _ReaderProcess:
    def __init__(self, reader: SimulatedReader) -> None:
        self.send, self.stop = reader.receive, reader.stop


class SimulatedReader:
    """One life of a reader. It is that reader's ``ReaderLinks``."""

    def __init__(
        self,
        process: Process,
        endpoints: tuple[str, ...],
        shared_log: SharedLog | None,
        receive: Callable[[bytes], None],
        ended: Action,
    ) -> None:
        self.endpoints = endpoints
        self.alive = True
        self.lines: dict[int, ReaderLine] = {}
        self._process, self._world = process, process.world
        self._to_server, self._ended = receive, ended
        self.inbound = _Queue(self._world, self._run)
        self._outbound = _Queue(self._world, process.run)
        self._tasks: deque[Action] = deque()
        self._step_at_us = 0  # of the lane's next step without a task
        runtime = Runtime(
            run_reads=lambda task: self._after(self._world.swarm.think_us, task),
            clock=process.host.clock.seconds,
            thread_time=lambda: 0.0,
            now=process.assembly.executor.runtime.now,
            rng=Random(process.random.getrandbits(64)),
        )
        settings = process.assembly.settings.queries
        self.reader = Reader(process.host.disk, shared_log, settings, runtime, self, Engine)
        self._after(LIFE_US_MAX, self._die_in_storm)

    def receive(self, data: bytes) -> None:
        self.inbound.put(partial(self.reader.receive, data))

    def stop(self) -> None:
        self.alive = False
        for line in self.lines.values():
            line.end()

    def submit(self, task: Action) -> None:
        is_slow = not self._world.network.calm and self._world.random.random() < SLOW_TURNS
        if not self._tasks:
            self._after(US // 2 if is_slow else 0, self._step)
        self._tasks.append(task)

    def send(self, data: bytes) -> None:
        self._outbound.put(partial(self._to_server, data))

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        for reply in replies:
            has_moved = reply.status is Status.DECLINED and reply.body
            outcome = "moved" if has_moved else reply.status.name.lower()
            self._world.trace.count[f"readers: {outcome}"] += 1
        if line := self.lines.get(gateway):
            line.deliver(replies)

    def _step(self) -> None:
        while self._tasks:
            self._tasks.popleft()()
        wait_us, scheduler = int(self.reader.finish() * US), self._world.scheduler
        if wait_us and self._step_at_us <= scheduler.now_us:
            self._step_at_us = scheduler.now_us + wait_us
            scheduler.after(wait_us + 1, partial(self._run, self._step))

    def _after(self, delay_us_max: int, action: Action) -> None:
        world = self._world
        delay_us = world.random.randint(0, delay_us_max + world.swarm.task_us)
        world.scheduler.after(delay_us, partial(self._run, action))

    def _run(self, action: Action) -> None:
        if self.alive and not self._process.alive:
            self.stop()
        try:
            if self.alive:
                action()
        except OSError, DiskFailure, CorruptionError:
            self._die("readers: failed on their disk")

    def _die_in_storm(self) -> None:
        if not self._world.network.calm:
            self._die("readers: killed")

    def _die(self, why: str) -> None:
        self._world.trace.count[why] += 1
        self._outbound.put(self._ended)
        self.stop()


class ReaderLine:
    """A gateway's connection to a reader. It is a ``ReaderChannel``."""

    def __init__(
        self, gateway: SimulatedGateway, server: Process, endpoints: tuple[str, ...], ended: Action
    ) -> None:
        self.connected = True
        self._gateway, self._ended = gateway, ended
        self._reader = server.launcher.readers[endpoints]
        self._replies = _Queue(gateway.world, lambda action: action())
        self._needed: dict[int, int] = {}  # by the ids of reads: what was committed before them
        self._reader.lines[gateway.key] = self
        if not self._reader.alive:
            self.end()

    def send(self, message: bytes) -> None:
        reader, requests = self._reader, decode_requests(message)
        for one in requests:
            if type(one) is Begin and not (one.read_only and one.staleness_ms_max):
                self._needed[one.id] = self._gateway.world.checks.committed_index
        submit = partial(reader.reader.submit, self._gateway.key, requests)
        reader.inbound.put(partial(reader.submit, submit))

    def close(self) -> None:
        reader, self.connected = self._reader, False
        reader.inbound.put(partial(reader.submit, partial(reader.reader.forget, self._gateway.key)))

    def deliver(self, replies: Sequence[Reply]) -> None:
        for reply in replies:
            needed = self._needed.pop(reply.id, 0) if reply.status in SUCCESSES else 0
            if reply.index < needed:
                what = f"a reader has read at {reply.index} after {needed} was committed"
                raise SimulationFailure("correctness", "Stale read", what)
        data = encode_replies(replies)
        self._replies.put(lambda: self.connected and self._gateway.deliver(data))

    def end(self) -> None:
        self._replies.put(partial(self._gateway.soon, self._ended))
