"""Lines that come again and again are counted, not repeated."""

import queue
import threading

import structlog

from rayft.actors.base import logs
from rayft.actors.base.logs import REPEATED_MAX, Repetitions


def test_what_was_just_said_is_left_out() -> None:
    now = 0.0
    said = Repetitions(lambda: now)

    def log(**event: object) -> dict[str, object] | None:
        try:
            return dict(said(None, "info", event))
        except structlog.DropEvent:
            return None

    line = {"event": "cannot meet", "id": 2}
    assert [log(**line) for _ in range(4)] == [line, None, None, None]
    assert log(event="cannot meet", id=3) is not None
    now = 61.0
    assert log(**line) == {**line, "repeated": 3}
    assert log(**line) is None
    now = 122.0
    assert log(**line) == {**line, "repeated": 1}
    for number in range(2 * REPEATED_MAX):
        log(event=number)
    assert len(said._recent) == REPEATED_MAX
    assert log(**line) == line


def test_a_hung_disk_holds_up_nobody_who_logs(monkeypatch):
    monkeypatch.setattr(logs, "WRITE_SECONDS_MAX", 0.01)
    disk_works, lines = threading.Event(), queue.SimpleQueue()
    file = logs._DetachedFile(lambda text: (disk_works.wait(), lines.put(text)))
    for number in range(2 * logs.WAITING_LINES_MAX):
        file.write(str(number))
    assert file._lines.qsize() <= logs.WAITING_LINES_MAX
    disk_works.set()
    assert [lines.get(timeout=60) for _ in range(3)] == ["0", "1", "2"]
