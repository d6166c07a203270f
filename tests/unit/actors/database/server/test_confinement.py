"""The marks that confine methods to a lane, and the check of them in tests."""

import threading
from functools import partial
from pathlib import Path

import pytest

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.base.logs import new_thread
from rayft.actors.database.server import assembly
from tests.support.confinement import WrongThread, confined_methods, server_classes
from tests.unit.actors.little_cluster import LittleCluster


@pytest.fixture
def server():
    return LittleCluster(1).servers[1].assembly


def run_step(lane, task) -> None:
    lane.submit(task)
    lane.run(lambda: 0.0)


def test_a_mark_returns_the_function_itself() -> None:
    def method() -> None: ...

    assert confined_to(MACHINE)(method) is any_thread(method) is method


def test_the_mark_of_a_class_holds_for_its_public_methods() -> None:
    @confined_to(MACHINE)
    class Component:
        def turn(self) -> None: ...

        def _work(self) -> None: ...

        @any_thread
        def submit(self) -> None: ...

    assert list(confined_methods(Component)) == [("turn", MACHINE)]


def test_another_lane_may_not_call_a_confined_method(server) -> None:
    run_step(server.mailbox.machine, server.machine.writer.run_pending)
    with pytest.raises(WrongThread, match="run_pending is confined to machine; requests called it"):
        run_step(server.mailbox.requests, server.machine.writer.run_pending)


def test_another_thread_of_the_server_may_not_call_it(server, monkeypatch) -> None:
    errors = []
    monkeypatch.setattr(threading, "excepthook", lambda raised: errors.append(raised.exc_value))
    thread = new_thread("snapshot", server.machine.writer.run_pending)
    thread.start()
    thread.join()
    assert list(map(str, errors)) == [
        "Writer.run_pending is confined to machine; the thread snapshot called it"
    ]


def test_any_lane_may_call_an_exempt_method(server) -> None:
    run_step(server.mailbox.requests, partial(server.machine.writer.submit, []))


def test_a_test_may_call_any_method_from_anywhere(server, monkeypatch) -> None:
    errors = []
    monkeypatch.setattr(threading, "excepthook", errors.append)
    server.machine.run_pending()
    run_step(server.mailbox.requests, lambda: server.machine.run_pending())
    thread = threading.Thread(target=server.machine.run_pending, daemon=True)
    thread.start()
    thread.join()
    assert errors == []


def test_the_marks_of_every_file_are_checked() -> None:
    package = Path(assembly.__file__).parents[2]
    marked = {
        ".".join(("rayft.actors", *path.relative_to(package).with_suffix("").parts))
        for path in package.rglob("*.py")
        if "@confined_to(" in path.read_text(encoding="utf-8")
    }
    assert marked == {kind.__module__ for kind in server_classes() if any(confined_methods(kind))}
