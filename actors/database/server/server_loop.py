"""The threads of the server loop, which waits for sockets, the mailbox and the timer.

A *step* runs the queued tasks of one lane (``mailbox.py``). Most steps run in the loop's own
thread. The steps of the log wait for the disk, so they have a thread of their own. A step that is
known to be long runs in a spare thread.

Any other step may turn out long, too, as when a trigger blocks. A step that outlasts
``PATIENCE_SECONDS`` therefore keeps its thread, and a spare thread takes over the loop. Go's
scheduler does the same after a blocked system call. So long work never delays a heartbeat.
"""

import queue
import threading
import time
from collections.abc import Callable
from functools import partial
from math import inf

from rayft.actors.base.logs import new_thread
from rayft.actors.database.execution.runtime import Task
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.server.mailbox import Finish, Lane, Mailbox, RunStep

# After a step has run for this time, a spare thread takes over the loop. It is a tenth of a
# heartbeat interval, and several times the duration of a batch of small writes.
PATIENCE_SECONDS = 0.01
STOP_SECONDS_MAX = 10.0


def run_here(lane: Lane, finish: Finish) -> bool:
    """Run a lane's step in the calling thread, for a loop that has no spare threads."""
    lane.run(finish)
    return True


class ServerLoop:
    """Calls ``turn``, in one thread at a time, whenever the mailbox has work.

    ``tick`` sends a ``Tick`` to the mailbox. ``fail`` is called with a fatal error. It ends the
    process or sets ``ended``, after which ``turn`` is not called again.
    """

    def __init__(
        self,
        mailbox: Mailbox,
        poller: Poller,
        turn: Callable[[RunStep], bool],
        tick: Task,
        fail: Callable[[BaseException], None],
        ended: threading.Event,
    ) -> None:
        self._mailbox = mailbox
        self._poller = poller
        self._turn = turn
        self._tick = tick
        self._fail = fail
        self._ended = ended
        self._jobs: queue.SimpleQueue[Task | None] = queue.SimpleQueue()  # for the spare threads
        self._syncs: queue.SimpleQueue[Task | None] = queue.SimpleQueue()  # for the log's thread
        # One thread for the loop, one for a long step of each other lane, and the log's.
        lanes = mailbox.lanes
        self._threads = [new_thread("server", partial(self._serve, self._jobs)) for _ in lanes]
        self._threads.append(new_thread("log", partial(self._serve, self._syncs)))
        self._lock = threading.Lock()  # guards the fields below
        self._began = threading.Condition(self._lock)
        self._step: Lane | None = None  # the lane that the loop's thread is running
        self._began_at = -inf  # when the last step began
        self._is_watched = True  # false while ``_watch_for_long_steps`` sleeps without a timeout

    def start(self) -> None:
        self._jobs.put(self._loop)
        for thread in (*self._threads, new_thread("watch-steps", self._watch_for_long_steps)):
            thread.start()

    def stop(self) -> None:
        """End the threads. Unless the server has already ended, run a last turn for queued work."""
        with self._lock:
            has_not_failed = not self._ended.is_set()
            self._ended.set()
            self._began.notify()
        self._poller.wake()
        deadline = time.monotonic() + STOP_SECONDS_MAX
        for _ in self._threads:
            self._jobs.put(None)
        self._syncs.put(None)
        for thread in self._threads:
            thread.join(max(deadline - time.monotonic(), 0.0))
        if has_not_failed and not self.is_running():
            self._run_or_fail(partial(self._turn, run_here))

    def is_running(self) -> bool:
        """Whether any thread of the loop has not ended."""
        return any(thread.is_alive() for thread in self._threads)

    def _serve(self, jobs: queue.SimpleQueue[Task | None]) -> None:
        """The body of a thread: run jobs from a queue until it yields None."""
        for job in iter(jobs.get, None):
            self._run_or_fail(job)

    def _run_or_fail(self, job: Callable[[], object]) -> None:
        try:
            job()
        except BaseException as error:  # a server with a dead part must not look alive
            self._fail(error)

    def _loop(self) -> None:
        """Wait for work and run it, until the server ends or another thread takes over."""
        mailbox = self._mailbox
        poller = self._poller
        has_ended = self._ended.is_set
        while not has_ended():
            receivers = poller.wait(mailbox.fall_asleep())
            mailbox.record_awake()
            for receive in receivers:
                receive()
            # Tick after receiving, so that heartbeats that have arrived are handled first.
            if mailbox.tick_at <= mailbox.clock():
                mailbox.tick_at = inf
                self._tick()
            if has_ended() or not self._turn(self._run_step):
                return

    def _run_step(self, lane: Lane, finish: Finish) -> bool:
        """Run or schedule one step. Return whether this thread still runs the loop afterwards."""
        is_log = lane is self._mailbox.log
        if is_log or lane.is_long:
            jobs = self._syncs if is_log else self._jobs
            jobs.put(partial(lane.run, finish))
            return True
        with self._lock:
            self._step, self._began_at = lane, time.monotonic()
            began_at = self._began_at
            if not self._is_watched:
                self._began.notify()
        lane.run(finish)
        with self._lock:
            still_owns_loop = self._step is lane and self._began_at == began_at
            if still_owns_loop:
                self._step = None
        return still_owns_loop and not self._ended.is_set()

    def _watch_for_long_steps(self) -> None:
        """Hand the loop to a spare thread whenever a step takes long. Sleep while no step runs."""
        with self._lock:
            while not self._ended.is_set():
                seconds_left = self._began_at + PATIENCE_SECONDS - time.monotonic()
                if seconds_left <= 0 and self._step is not None:
                    self._step = None
                    self._jobs.put(self._loop)
                self._is_watched = seconds_left > 0
                self._began.wait(seconds_left if seconds_left > 0 else None)
