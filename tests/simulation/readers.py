"""A simulated server's reader: the real ``Reader``, with a socket and threads made of virtual time.

Messages keep their order. Now and then a reader is killed, or its worker is slow for a while. It
is paused and ends with its server.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from random import Random
from typing import TYPE_CHECKING

from rayft.actors.base.errors import DiskFailure
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.readers.messages import Answer, decode_for_server
from rayft.actors.database.readers.reader import Reader
from rayft.graph.engine import Engine
from rayft.graph.errors import CorruptionError
from tests.simulation.world import US

if TYPE_CHECKING:
    from tests.simulation.process import Process

__all__ = ["SimulatedReader"]

SLOW_TURNS = 0.02
LIFE_US_MAX = 4 * US


class SimulatedReader:
    """One life of a reader. It is a ``ReaderProcess``."""

    def __init__(
        self, process: Process, receive: Callable[[bytes], None], ended: Callable[[], None]
    ) -> None:
        self._process = process
        self._receive = receive
        self._ended = ended
        self._alive = True
        self._inbound: deque[bytes] = deque()
        self._outbound: deque[bytes | None] = deque()  # None: the end
        self._tasks: deque[Callable[[], None]] = deque()
        self._turn_at_us = 0  # of the worker's next turn without a task
        runtime = Runtime(
            run_reads=lambda task: self._after(process.world.swarm.think_us, task),
            clock=process.host.clock.seconds,
            now=process.assembly.executor.runtime.now,
            rng=Random(process.random.getrandbits(64)),
        )
        settings = process.assembly.settings.queries
        self._reader = Reader(
            process.host.disk, settings, runtime, self._answer, self._new_worker, Engine
        )
        self._after(LIFE_US_MAX, self._die_in_storm)

    def send(self, data: bytes) -> None:
        self._inbound.append(data)
        self._after(0, lambda: self._reader.receive(self._inbound.popleft()))

    def stop(self) -> None:
        self._alive = False

    def submit(self, task: Callable[[], None]) -> None:
        """Queue a task of the reader's worker."""
        world = self._process.world
        is_slow = not world.network.calm and world.random.random() < SLOW_TURNS
        self._tasks.append(task)
        self._after(US if is_slow else 0, self._turn)

    def _new_worker(self, after_batch: Callable[[], float]) -> SimulatedReader:
        self._after_batch = after_batch
        return self

    def _turn(self) -> None:
        while self._tasks:
            self._tasks.popleft()()
        wait_us, now_us = int(self._after_batch() * US), self._process.world.scheduler.now_us
        if wait_us and self._turn_at_us <= now_us:
            self._turn_at_us = now_us + wait_us
            self._process.after(wait_us + 1, partial(self._run, self._turn))

    def _after(self, delay_us_max: int, action: Callable[[], None]) -> None:
        process = self._process
        delay_us = process.random.randint(0, delay_us_max + process.world.swarm.task_us)
        process.after(delay_us, partial(self._run, action))

    def _run(self, action: Callable[[], None]) -> None:
        try:
            if self._alive:
                action()
        except (OSError, DiskFailure, CorruptionError):
            self._die("readers: failed on their disk")

    def _die_in_storm(self) -> None:
        if not self._process.world.network.calm:
            self._die("readers: killed")

    def _die(self, why: str) -> None:
        self._process.world.trace.count[why] += 1
        self._answer(None)
        self._alive = False

    def _answer(self, data: bytes | None) -> None:
        process = self._process
        self._outbound.append(data)
        process.after(process.random.randint(0, process.world.swarm.task_us), self._deliver)

    def _deliver(self) -> None:
        if (data := self._outbound.popleft()) is None:
            self._ended()
            return
        if isinstance(message := decode_for_server(data), Answer):
            self._process.world.trace.count[f"readers: {message.reply.status.name.lower()}"] += 1
        self._receive(data)
