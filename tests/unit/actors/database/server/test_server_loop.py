"""Who runs the server loop: one thread at a time, and no event is left behind."""

from __future__ import annotations

import queue
import threading

from rayft.actors.database.server.server_loop import ServerLoop


class _Events:
    """An inbox whose events are functions; ``by`` has the thread that ran each of them."""

    def __init__(self) -> None:
        self.queue: queue.SimpleQueue = queue.SimpleQueue()
        self.by: list[int] = []
        self.failures: list[BaseException] = []
        self.ended = threading.Event()
        self.loop = ServerLoop(self._advance, self.queue.empty, self.failures.append, self.ended)

    def _advance(self) -> None:
        event = self.queue.get_nowait()  # raises if two threads are inside
        self.by.append(threading.get_ident())
        event()

    def post(self, event) -> None:
        self.queue.put(event)
        self.loop.posted()


def test_who_brings_an_event_runs_the_loop() -> None:
    events = _Events()
    events.post(lambda: events.post(lambda: None))
    assert events.by == [threading.get_ident()] * 2


def test_nobody_waits_for_the_loop() -> None:
    """What comes while a thread is inside is done by that thread."""
    events = _Events()
    inside, go_on = threading.Event(), threading.Event()

    def long() -> None:
        inside.set()
        assert go_on.wait(30)

    first = threading.Thread(target=events.post, args=(long,))
    first.start()
    assert inside.wait(30)
    events.post(lambda: None)
    assert len(events.by) == 1
    go_on.set()
    first.join(30)
    assert events.by == [first.ident] * 2


def test_all_events_of_many_threads_are_taken() -> None:
    """More than the turns of those who bring them: the loop's own thread does the rest."""
    events = _Events()
    events.loop.start()
    done = threading.Semaphore(0)
    threads = [
        threading.Thread(target=lambda: [events.post(done.release) for _ in range(500)])
        for _ in range(4)
    ]
    for thread in threads:
        thread.start()
    for _ in range(2_000):
        assert done.acquire(timeout=30)
    assert not events.failures
    events.ended.set()


def test_a_failure_is_told_and_the_end_is_kept() -> None:
    events = _Events()
    error = ValueError("damaged")

    def fail() -> None:
        raise error

    events.post(fail)
    assert events.failures == [error]
    events.ended.set()
    events.post(fail)
    assert len(events.by) == 1
