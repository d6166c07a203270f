"""Starts and supervises the child processes in which a server runs heavy graph algorithms.

``algorithms.py`` decides which jobs come here, and ``algorithm_worker.py`` is the program that the
processes run. They are not Ray tasks, because a Ray node that has lost its head node starts no
workers. Starting a process takes half a second, so one is kept for a while after its job.
"""

import pickle
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress

from rayft.actors.database.execution.algorithm_worker import Outcome, send
from rayft.graph.algorithms.catalogue import Job
from rayft.graph.cypher.runtime.budget import Budget

# The interval at which a waiting statement checks its deadline.
POLL_SECONDS = 0.05
IDLE_SECONDS = 300.0
_PROGRAM = (sys.executable, "-P", "-m", "rayft.actors.database.execution.algorithm_worker")


class ProcessLost(Exception):
    """The process did not start, has failed, or has ended without an outcome."""


class _Process:
    """One child process, with the socket to it and the thread that talks to it."""

    def __init__(self) -> None:
        # Linux ends the process with the thread that has started it, so it has a thread of its own.
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="algorithm")
        ours, theirs = socket.socketpair()
        with ours, theirs:
            starting = self._thread.submit(subprocess.Popen, _PROGRAM, stdin=theirs.fileno())
            self._child = starting.result()
            self._stream = ours.makefile("rwb")

    @property
    def is_alive(self) -> bool:
        return self._child.poll() is None

    def run(self, job: Job, budget: Budget) -> Outcome:
        exchange = self._thread.submit(self._send_and_receive, job, budget)
        while wait([exchange], POLL_SECONDS).not_done:
            budget.check()
        return exchange.result()

    def _send_and_receive(self, job: Job, budget: Budget) -> Outcome:
        send(self._stream, (job, budget.left_bytes))
        # The child sends floats (progress), and then the outcome or the text of a traceback.
        while True:
            message: float | str | Outcome = pickle.load(self._stream)  # noqa: S301  # our child's
            if isinstance(message, str):
                raise ProcessLost(message)
            if not isinstance(message, float):
                return message
            budget.progress = message

    def end(self) -> None:
        self._child.kill()
        self._child.wait()
        self._thread.shutdown()
        with suppress(OSError):  # it may hold a part of a job
            self._stream.close()


class AlgorithmProcesses:
    """Runs each algorithm job in a child process, and reuses an idle process. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # The process that waits for a job, and the timer that will end it.
        self._idle: tuple[_Process, threading.Timer] | None = None

    def run(self, job: Job, budget: Budget) -> Outcome:
        """Run a job, and show its progress in the budget.

        Raises:
            GraphError: the statement was stopped, and the process killed.
            ProcessLost: the process did not start, has failed, or has ended.
        """
        try:
            with self._borrow_process() as process:
                return process.run(job, budget)
        except (OSError, EOFError, pickle.UnpicklingError) as error:
            raise ProcessLost(repr(error)) from error

    def end_idle(self) -> None:
        if process := self._swap_idle(None):
            process.end()

    @contextmanager
    def _borrow_process(self) -> Iterator[_Process]:
        """Lend the idle process, or a new one. It is killed if the ``with`` block raises."""
        process = self._swap_idle(None)
        if process and not process.is_alive:
            process.end()
            process = None
        process = process or _Process()
        try:
            yield process
        except BaseException:
            process.end()  # nothing else interrupts a C loop
            raise
        if surplus := self._swap_idle(process):
            surplus.end()

    def _swap_idle(self, process: _Process | None) -> _Process | None:
        """Make ``process`` the idle one, and return the former."""
        with self._lock:
            former = self._idle
            self._idle = None
            if process is not None:
                timer = threading.Timer(IDLE_SECONDS, self.end_idle)
                timer.daemon = True
                timer.start()
                self._idle = process, timer
        if former is None:
            return None
        former_process, former_timer = former
        former_timer.cancel()
        return former_process
