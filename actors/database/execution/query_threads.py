"""Runs long statements in a pool of *query threads*, in the order that admission control gives.

All threads share one interpreter, and NumPy gives up its lock at every step. So threads that
compute at the same time wake one another all the while: with four of them, a scan took three times
the processor time. Therefore one task at a time has the *turn*. ``admission/multilevel_queue.py``
decides which one, and a task gets a thread only with its first turn.

A task gives up its turn in ``checkpoint``, which statements call whenever they check their limits.
While tasks wait, a watcher reads the processor time of the one that has the turn. If the task
mostly waits, it *sleeps*: it goes on without turns until it has used another slice. If the task is
in a long call, the watcher counts the time for it, and the turn passes on as usual.

The server loop goes first. Beside a thread that computes, it waits for the interpreter after each
system call and each step of NumPy, and so answers only a fraction of its usual requests. Therefore
a task that has used up its first slice *gives way*: it sleeps until the loop has caught up.

A *slice* is the few milliseconds of processor time that a task gets with one turn. A *checkpoint*
here is only such a call, and has nothing to do with checkpoints on disk.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from math import inf
from typing import NamedTuple

from msgspec import Struct, field

from rayft.actors.base.clock import server_clock
from rayft.actors.base.logs import new_thread
from rayft.actors.database.admission.level import LongJob
from rayft.actors.database.admission.multilevel_queue import MultilevelQueue
from rayft.actors.database.admission.predictions import SLICE_SECONDS
from rayft.actors.database.admission.usage import Usage
from rayft.actors.database.execution.runtime import Load, QueryTask, Task

# The longest time that a thread waits for the GIL while another thread computes. It is below
# Python's default of 5 ms, so that queries do not delay heartbeats.
SWITCH_INTERVAL_SECONDS = 0.001
# The elapsed time after which a task counts as long, even if it has mostly slept.
LONG_SECONDS = 1.0
# After this processor time a task's slices are four times as long, so that it is switched less.
LONG_SLICES_SECONDS = 0.25
# A task that has begun waits at most this long for a slice, since it may hold a mutex.
WAIT_SECONDS_MAX = 5.0
# The intervals at which the watcher looks at a task in its first slice, at any other task, and for
# abandoned tasks.
FIRST_WATCH_SECONDS = 0.003
WATCH_SECONDS = 0.01
SWEEP_SECONDS = 0.2
# Where the time of another thread cannot be read, a task that has not come to a checkpoint for this
# long is taken to sleep.
SILENT_SECONDS_MAX = 0.1
# The idle timeout after which a thread exits. Until then malloc keeps the last few hundred objects
# that the thread has freed, and after a large query each of them holds on to a page of memory.
IDLE_SECONDS_MAX = 3.0
# A task gives way for at most this multiple of its processor time, so that it goes on even if the
# loop is never idle. While no other task waits, it saves up unused time for bursts of requests.
GIVE_WAY_FACTOR = 3.0
GIVE_WAY_SECONDS_MAX = 0.25
# The interval at which a task that gives way checks the loop.
GIVE_WAY_POLL_SECONDS = 0.002


class _QueryThread(Struct, eq=False):
    """A query thread, and the state of its task. Fields named ``cpu`` are its processor time."""

    pool: QueryThreads
    job: LongJob[Task] | None = None
    # Is released when the thread has been given a job.
    called: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(0))
    has_turn: threading.Event = field(default_factory=threading.Event)
    clock_id: int | None = None  # lets other threads read its processor time; macOS has none
    native_id: int = 0
    is_active: bool = False  # it runs its task, and neither waits for a turn nor gives way
    began_at: float = 0.0
    look_at: float = 0.0  # the earliest time at which the task's turn can be over
    looked_at: float = 0.0
    charged_cpu: float = 0.0  # up to where ``MultilevelQueue`` has been told
    slice_cpu: float = 0.0  # where the slice ends
    # The seconds that the task has waited for turns, or has given way.
    waited: float = 0.0
    counted_cpu: float = 0.0  # up to where ``owed`` accounts for it
    owed: float = 0.0  # the seconds for which the task may still give way


class _Observation(NamedTuple):
    """The watcher's latest observation of the task that is running."""

    job: LongJob[Task]
    at: float
    process_cpu: float
    cpu: float  # the task's processor time, or the process's where that cannot be read

    def has_slept_since(self, earlier: _Observation) -> bool:
        """Whether the process was idle for at least twice as long as the task has computed."""
        idle = self.at - earlier.at - (self.process_cpu - earlier.process_cpu)
        return self.job is earlier.job and 2 * (self.cpu - earlier.cpu) <= max(idle, 0.0)


class _ThreadState(threading.local):
    thread: _QueryThread | None = None


_current = _ThreadState()


def checkpoint() -> None:
    """If the caller is a query thread whose turn is over, wait for its next one."""
    thread = _current.thread
    if thread is not None and (job := thread.job) is not None:
        if server_clock() >= thread.look_at:
            thread.pool._check_turn(thread, job)
        if job.used >= SLICE_SECONDS:
            thread.pool._give_way(thread, job)


def give_way() -> None:
    """If the caller is a query thread, let the loop catch up, however short its task has been."""
    if (thread := _current.thread) is not None and (job := thread.job) is not None:
        thread.pool._give_way(thread, job)


def before_sleep() -> None:
    """If the caller is a query thread, pass its turn on, without waiting for the watcher."""
    if (thread := _current.thread) is not None and (job := thread.job) and not job.is_asleep:
        with thread.pool._lock:
            thread.pool._put_to_sleep(job, server_clock())


def has_other_long_tasks() -> bool:
    """Whether the pool of the calling query thread has a long or waiting task besides its own."""
    thread = _current.thread
    if thread is None:
        return False
    load = thread.pool.load()
    return load.wait_seconds > 0 or load.long_running > _is_long(thread, server_clock())


def seconds_waited() -> float:
    """For how long the calling thread's task has waited in ``checkpoint``."""
    thread = _current.thread
    return 0.0 if thread is None else thread.waited


class QueryThreads:
    """Runs tasks in threads that it starts as needed. Thread-safe.

    Args:
        on_failure: is called with a task's uncaught exception, and ends the process.
        is_loop_busy: returns whether the server loop has work.
    """

    def __init__(
        self,
        on_failure: Callable[[BaseException], None],
        *,
        is_loop_busy: Callable[[], bool] = lambda: False,
    ) -> None:
        self.usage = Usage()
        self._is_loop_busy = is_loop_busy
        self._on_failure = on_failure
        self._lock = threading.Lock()  # guards the fields below
        self._changed = threading.Condition(self._lock)
        self._queue: MultilevelQueue[Task] = MultilevelQueue()
        self._running: dict[LongJob[Task], _QueryThread] = {}
        self._holder: _QueryThread | None = None  # the thread that has the turn
        self._idle: list[_QueryThread] = []
        # The jobs for which the operating system has allowed no thread.
        self._unstarted: deque[LongJob[Task]] = deque()
        self._is_watching = False
        self._stopped = False

    def start(self) -> None:
        new_thread("turns", self._watch).start()

    def stop(self) -> None:
        """Stop the watcher. Query threads exit once they are idle."""
        with self._lock:
            self._stopped = True
            self._changed.notify()

    def submit(self, task: Task) -> None:
        """Run a task in its turn. Unless it is a ``QueryTask``, it is the server's own work."""
        with self._lock:
            now = server_clock()
            self._queue.add(task if isinstance(task, QueryTask) else QueryTask(task), now)
            self._assign_turn(now)

    def pause(self, seconds: float) -> None:
        """Let a throttled job sleep, and then give way for at most as long again."""
        before_sleep()
        time.sleep(seconds)
        self._await_loop(min(seconds, GIVE_WAY_SECONDS_MAX))

    def _await_loop(self, seconds_max: float) -> float:
        """Sleep while the loop is busy, and return for how long."""
        began = server_clock()
        slept = 0.0
        while slept + GIVE_WAY_POLL_SECONDS <= seconds_max and self._is_loop_busy():
            time.sleep(GIVE_WAY_POLL_SECONDS)
            slept = server_clock() - began
        return slept

    def load(self) -> Load:
        """Count the tasks that wait, and those that have run for long."""
        with self._lock:
            now = server_clock()
            queue = self._queue
            waiting = queue.contenders - (self._holder is not None) + len(self._unstarted)
            long_running = sum([_is_long(thread, now) for thread in self._running.values()])
            return Load(waiting, long_running, max(now - queue.waits_since, 0.0))

    # ----------------------------------------------------------------- turns; the lock is held

    def _assign_turn(self, now: float) -> None:
        """Give the turn to the task that should have it, and wake the watcher if others wait."""
        thread = None
        while thread is None and (job := self._queue.next(now)) is not None:
            thread = self._running.get(job) or self._hand_to_thread(job)
        if thread is not self._holder:
            if self._holder is not None:
                self._holder.look_at = 0.0
            self._holder = thread
            if thread is not None:
                thread.has_turn.set()
        if not self._is_watching and self._needs_watcher():
            self._is_watching = True
            self._changed.notify()

    def _needs_watcher(self) -> bool:
        return bool(self._unstarted) or (self._holder is not None and self._queue.contenders > 1)

    def _hand_to_thread(self, job: LongJob[Task]) -> _QueryThread | None:
        """Hand a job to an idle or new thread. Without one, the job is put aside to retry."""
        thread = self._idle.pop() if self._idle else self._new_thread()
        if thread is None:
            self._queue.sleep(job)
            self._unstarted.append(job)
            return None
        thread.job = job
        thread.began_at = server_clock()
        self._running[job] = thread
        thread.called.release()
        return thread

    def _new_thread(self) -> _QueryThread | None:
        thread = _QueryThread(self)
        try:
            new_thread("query", lambda: self._thread_loop(thread)).start()
        except RuntimeError:  # the operating system allows no more threads
            return None
        return thread

    def _charge(self, thread: _QueryThread, job: LongJob[Task], cpu: float, now: float) -> None:
        """Tell the queue the time that a task has used, and begin a new slice if one ended."""
        seconds = self._take_used_seconds(thread, job, cpu)
        ends_slice = cpu >= thread.slice_cpu
        self._queue.charge(job, seconds, now, ends_slice=ends_slice)
        if ends_slice:
            thread.slice_cpu = cpu + SLICE_SECONDS * (4 if job.used >= LONG_SLICES_SECONDS else 1)

    def _take_used_seconds(self, thread: _QueryThread, job: LongJob[Task], cpu: float) -> float:
        """Return the time that a task has used since the last call, and record it as usage."""
        seconds = max(cpu - thread.charged_cpu, 0.0)
        thread.charged_cpu += seconds
        self.usage.add(job.tenant, job.statement, seconds, is_short=False)
        return seconds

    def _put_to_sleep(self, job: LongJob[Task], now: float) -> None:
        self._queue.sleep(job)
        self._assign_turn(now)

    def _watch(self) -> None:
        """Pass the turn on if its holder sleeps or is in a long call, and drop abandoned tasks."""
        seen = None
        swept_at = -inf
        with self._lock:
            while not self._stopped:
                if (now := server_clock()) - swept_at >= SWEEP_SECONDS:
                    swept_at = now
                    self._queue.sweep(now)
                    self._retry_unstarted(now)
                seen = self._check_holder(seen, now)
                self._assign_turn(now)
                self._is_watching = self._needs_watcher()
                job = self._holder and self._holder.job
                seconds = WATCH_SECONDS if job and job.level else FIRST_WATCH_SECONDS
                self._changed.wait(seconds if self._is_watching else None)

    def _check_holder(self, seen: _Observation | None, now: float) -> _Observation | None:
        """Act on the holder's progress since the look ``seen``, and return this look."""
        thread = self._holder
        if thread is None or not thread.is_active or (job := thread.job) is None:
            return None
        look = _observe(thread, job)
        # Asking for its state lets the thread run, so its time is read again afterwards.
        if (
            seen is not None
            and look.has_slept_since(seen)
            and not _waits_for_core(thread)
            and _observe(thread, job).has_slept_since(seen)
        ):
            self._queue.sleep(job)
        elif thread.clock_id is None:
            if now - thread.looked_at >= SILENT_SECONDS_MAX:
                self._queue.sleep(job)
        elif look.cpu >= thread.slice_cpu + SLICE_SECONDS:
            self._charge(thread, job, look.cpu, now)
        return look

    def _retry_unstarted(self, now: float) -> None:
        if self._unstarted:
            self._queue.wake(self._unstarted.popleft(), now)

    # ----------------------------------------------------------------- in a query thread

    def _thread_loop(self, thread: _QueryThread) -> None:
        """The main loop of a query thread: run the jobs that it is given, and exit when idle."""
        _current.thread = thread
        thread.native_id = threading.get_native_id()
        if hasattr(time, "pthread_getcpuclockid"):
            thread.clock_id = time.pthread_getcpuclockid(threading.get_ident())
        while True:
            if thread.called.acquire(timeout=IDLE_SECONDS_MAX):
                self._run(thread)
                continue
            with self._lock:
                if thread in self._idle:
                    self._idle.remove(thread)
                    return

    def _run(self, thread: _QueryThread) -> None:
        job = thread.job
        cpu = time.thread_time()
        assert job is not None, "a thread is called for a task"
        thread.looked_at = server_clock()
        thread.look_at = thread.looked_at + SLICE_SECONDS
        thread.slice_cpu = cpu + SLICE_SECONDS
        thread.charged_cpu = thread.counted_cpu = cpu
        thread.waited = 0.0
        thread.owed = 0.0
        thread.is_active = True
        try:
            job.work()
        except BaseException as error:
            self._on_failure(error)
        cpu = time.thread_time()
        job.work = _nothing  # the watcher may keep the job for a while
        with self._lock:
            now = server_clock()
            self._queue.end(job, self._take_used_seconds(thread, job, cpu), now)
            del self._running[job]
            thread.job = None
            thread.is_active = False
            job.owner = None
            # Become idle first, so that this same thread gets the next task.
            self._idle.append(thread)
            self._retry_unstarted(now)
            self._assign_turn(now)

    def _check_turn(self, thread: _QueryThread, job: LongJob[Task]) -> None:
        """Charge the calling task's time, and wait if the turn has passed to another task."""
        now = server_clock()
        cpu = time.thread_time()
        if job.is_asleep and cpu - thread.charged_cpu < SLICE_SECONDS:
            thread.look_at = now + SLICE_SECONDS
            return
        with self._lock:
            self._charge(thread, job, cpu, now)
            if job.is_asleep:
                self._queue.wake(job, now)
            self._assign_turn(now)
            thread.is_active = job.is_asleep or self._holder is thread
            thread.look_at = now + thread.slice_cpu - cpu
            thread.looked_at = now
            if thread.is_active:
                return
            thread.has_turn.clear()
        thread.has_turn.wait(WAIT_SECONDS_MAX)
        thread.looked_at = server_clock()
        thread.waited += thread.looked_at - now
        thread.look_at = thread.looked_at + thread.slice_cpu - cpu
        thread.is_active = True

    def _give_way(self, thread: _QueryThread, job: LongJob[Task]) -> None:
        """Sleep while the server loop is busy, for at most the time that the task has earned."""
        if not (self._is_loop_busy() and self.usage.gives_way(job.tenant)):
            return
        cpu = time.thread_time()
        earned = GIVE_WAY_FACTOR * (cpu - thread.counted_cpu)
        saved_max = GIVE_WAY_FACTOR * SLICE_SECONDS if self._is_watching else GIVE_WAY_SECONDS_MAX
        owed = min(thread.owed + earned, saved_max)
        thread.is_active = False
        slept = self._await_loop(owed)
        thread.is_active = True
        thread.counted_cpu = cpu
        thread.owed = max(owed - slept, 0.0)
        thread.waited += slept


def _is_long(thread: _QueryThread, now: float) -> bool:
    job = thread.job
    return job is not None and (job.used >= SLICE_SECONDS or now - thread.began_at > LONG_SECONDS)


def _observe(thread: _QueryThread, job: LongJob[Task]) -> _Observation:
    """Read the processor time of a task and of the whole process."""
    process_cpu = time.process_time()
    clock_id = thread.clock_id
    cpu = process_cpu if clock_id is None else time.clock_gettime(clock_id)
    return _Observation(job, server_clock(), process_cpu, cpu)


def _waits_for_core(thread: _QueryThread) -> bool:
    """Whether Linux has a thread ready to run. On a busy host, its time stands still even so."""
    try:
        with open(f"/proc/self/task/{thread.native_id}/stat", "rb", buffering=0) as file:
            return file.read(64).rpartition(b") ")[2].startswith(b"R")
    except OSError:
        return False


def _nothing() -> None:
    pass
