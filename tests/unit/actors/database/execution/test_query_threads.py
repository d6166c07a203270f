"""The query threads: short tasks get their turn however many long ones run."""

import queue
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from rayft.actors.database.admission.job import Tenant
from rayft.actors.database.admission.level import SLOTS
from rayft.actors.database.execution import query_threads
from rayft.actors.database.execution.query_threads import QueryThreads, checkpoint
from rayft.actors.database.execution.runtime import Load, QueryTask

TENANT = Tenant("shop", "ada")
PATIENCE_SECONDS = 60.0


class Tasks:
    """A pool, and tasks that go on until the test ends."""

    def __init__(self) -> None:
        self.errors: queue.SimpleQueue[BaseException] = queue.SimpleQueue()
        self.pool = QueryThreads(self.errors.put)
        self.pool.start()
        self.end = threading.Event()
        self.steps: list[int] = []

    def compute(self) -> None:
        number = len(self.steps)
        self.steps.append(0)

        def task() -> None:
            while not self.end.is_set():
                sum(range(1_000))
                self.steps[number] += 1
                checkpoint()

        self.pool.submit(QueryTask(task, TENANT, statement="slow"))

    def run_short(self) -> bool:
        done = threading.Event()
        self.pool.submit(QueryTask(done.set, TENANT))
        return done.wait(PATIENCE_SECONDS)


def eventually(probe: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not probe():
        assert time.monotonic() < deadline
        time.sleep(0.005)


@pytest.fixture
def tasks() -> Iterator[Tasks]:
    tasks = Tasks()
    yield tasks
    tasks.end.set()
    eventually(lambda: tasks.pool.load() == Load(0, 0))
    assert tasks.errors.empty()


def test_a_few_long_tasks_share_the_processor(tasks: Tasks) -> None:
    for _ in range(SLOTS):
        tasks.compute()
    eventually(lambda: tasks.pool.load().long_running == SLOTS)
    before = list(tasks.steps)
    eventually(lambda: all(now > then for now, then in zip(tasks.steps, before, strict=True)))


def test_many_long_tasks_wait_without_a_thread_and_short_ones_pass(tasks: Tasks) -> None:
    for _ in range(300):
        tasks.compute()
    assert tasks.run_short()
    assert sum(map(bool, tasks.steps)) < 100


@pytest.mark.parametrize("has_clocks", [True, False], ids=["Linux", "macOS"])
def test_tasks_that_never_come_to_a_checkpoint_hold_up_nobody(
    tasks: Tasks, monkeypatch: pytest.MonkeyPatch, has_clocks: bool
) -> None:
    if not has_clocks:
        monkeypatch.delattr(time, "pthread_getcpuclockid", raising=False)
    together = threading.Barrier(2 * SLOTS + 1)
    for _ in range(2 * SLOTS):
        tasks.pool.submit(QueryTask(lambda: together.wait(PATIENCE_SECONDS), TENANT))
    together.wait(PATIENCE_SECONDS)

    def spin() -> None:
        while not tasks.end.is_set():
            pass

    tasks.pool.submit(QueryTask(spin, TENANT))
    assert tasks.run_short()


@pytest.mark.parametrize("has_clocks", [True, False], ids=["Linux", "macOS"])
def test_tasks_that_make_many_short_waits_make_them_together(
    tasks: Tasks, monkeypatch: pytest.MonkeyPatch, has_clocks: bool
) -> None:
    """A user's function does so if it calls a cache for each row."""
    if not has_clocks:
        monkeypatch.delattr(time, "pthread_getcpuclockid", raising=False)
    waiting: list[None] = []

    def task() -> None:
        while not tasks.end.is_set():
            waiting.append(None)
            time.sleep(0.002)
            waiting.pop()
            checkpoint()

    for _ in range(SLOTS + 1):
        tasks.pool.submit(QueryTask(task, TENANT))
    eventually(lambda: len(waiting) == SLOTS + 1)


def test_a_task_that_has_slept_takes_turns_again_however_slowly_it_computes(tasks: Tasks) -> None:
    def task() -> None:
        query_threads.before_sleep()
        thread = query_threads._current.thread
        thread.looked_at -= 1_000  # so it has used almost nothing of a core
        end = time.thread_time() + 0.02
        while time.thread_time() < end:
            checkpoint()
        asleep.put(thread.job.is_asleep)

    asleep: queue.SimpleQueue[bool] = queue.SimpleQueue()
    tasks.pool.submit(QueryTask(task, TENANT))
    assert asleep.get(timeout=PATIENCE_SECONDS) is False


def test_a_task_for_which_no_thread_can_be_started_runs_later(tasks, monkeypatch) -> None:
    def refuse(*_):
        raise RuntimeError("can't start new thread")

    done = threading.Event()
    with monkeypatch.context() as patch:
        patch.setattr(query_threads, "new_thread", refuse)
        tasks.pool.submit(done.set)
    assert done.wait(PATIENCE_SECONDS)


def test_every_task_of_a_burst_runs_once(tasks: Tasks) -> None:
    done: list[int] = []
    for number in range(2_000):
        tasks.pool.submit(lambda number=number: done.append(number))
    eventually(lambda: len(done) >= 2_000)
    assert sorted(done) == list(range(2_000))


def test_the_threads_of_a_burst_end_while_short_tasks_go_on(tasks, monkeypatch) -> None:
    monkeypatch.setattr(query_threads, "IDLE_SECONDS_MAX", 0.2)
    threads, together = [], threading.Barrier(5)

    def task() -> None:
        threads.append(threading.current_thread())
        together.wait(PATIENCE_SECONDS)

    for _ in range(4):
        tasks.pool.submit(task)
    together.wait(PATIENCE_SECONDS)
    assert len(set(threads)) == 4
    eventually(lambda: tasks.run_short() and sum(thread.is_alive() for thread in threads) <= 1)


class FakeTime:
    """Clocks that advance only when a task computes or sleeps."""

    def __init__(self) -> None:
        self.computed = self.slept = 0.0

    def monotonic(self) -> float:
        return self.computed + self.slept

    def thread_time(self) -> float:
        return self.computed

    def sleep(self, seconds: float) -> None:
        self.slept += seconds


@pytest.mark.parametrize(
    ("steps", "backlog_seconds", "slept_seconds"),
    [(4, 9.0, 0.0), (100, 0.0, 0.0), (100, 0.05, 0.05), (100, 9.0, 0.3)],
    ids=["short task", "idle loop", "burst", "overload"],
)
def test_a_long_task_gives_way_to_the_loop_but_does_not_starve(
    monkeypatch: pytest.MonkeyPatch, steps: int, backlog_seconds: float, slept_seconds: float
) -> None:
    monkeypatch.setattr(query_threads, "time", clock := FakeTime())
    monkeypatch.setattr(query_threads, "server_clock", clock.monotonic)
    ended: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()

    def task() -> None:
        for _ in range(steps):
            clock.computed += 0.001
            checkpoint()
        ended.put(None)

    QueryThreads(ended.put, is_loop_busy=lambda: clock.slept < backlog_seconds).submit(task)
    assert ended.get(timeout=PATIENCE_SECONDS) is None
    assert clock.slept == pytest.approx(slept_seconds, abs=0.003)
