"""How long a host waits for Ray's head when something has died on it."""

import threading

import pytest

from rayft.actors.launch.head_watch import HeadWatch

SECONDS_MAX = 10.0


class Time(threading.Event):
    """Seconds pass only where somebody waits for them."""

    now = 100.0

    def wait(self, timeout: float | None = None) -> bool:
        self.now += timeout or 0.0
        return self.is_set()


@pytest.mark.parametrize(
    ("silent_from", "back_at", "died_at", "answers", "waited"),
    [
        (None, None, 150, True, 0),
        (149, 155, 150, True, 5),  # it starts again
        (149, None, 150, False, 10),
        (110, None, 150, False, 0),  # gone for long: a majority may wait for what died here
        (110, 140, 150, True, 0),
        (110, 148, 150, True, 0),  # back, and not looked at since
    ],
)
def test_patience_begins_with_the_silence(
    silent_from: int | None, back_at: int | None, died_at: int, answers: bool, waited: int
) -> None:
    time = Time()

    def head_answers() -> bool:
        away = silent_from is not None and time.now >= silent_from
        return not away or (back_at is not None and time.now >= back_at)

    watch = HeadWatch(head_answers, time, lambda: time.now)
    while time.now < died_at:
        watch.look()
        time.wait(5)
    assert watch.answers_within(SECONDS_MAX) is answers
    assert time.now - died_at == pytest.approx(waited, abs=1)
