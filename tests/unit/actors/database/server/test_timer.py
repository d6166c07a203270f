"""The timer ticks once for a deadline, and is not woken by one that moves away."""

from __future__ import annotations

import threading
import time

from rayft.actors.database.server.timer import Timer

SECONDS_MAX = 20


def test_ticks() -> None:
    ticks: list[float] = []
    came = threading.Semaphore(0)

    def tick() -> None:
        ticks.append(time.monotonic())
        came.release()

    timer = Timer(tick)
    timer.start()
    begun = time.monotonic()
    timer.arm(int((begun + 3600) * 1000))  # it sleeps for an hour
    timer.arm(int((begun + 0.05) * 1000) + 1)  # and is woken for an earlier one
    assert came.acquire(timeout=SECONDS_MAX)
    assert ticks[0] >= begun + 0.05

    timer.arm(int((begun + 0.1) * 1000) + 1)
    timer.arm(int((begun + 0.3) * 1000) + 1)  # a heartbeat came
    assert came.acquire(timeout=SECONDS_MAX)
    assert ticks[1] >= begun + 0.3
    assert len(ticks) == 2
