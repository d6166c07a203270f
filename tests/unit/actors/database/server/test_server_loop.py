"""The real loop and mailbox. A test waits for what it expects, never for time."""

import queue
import threading
from collections.abc import Iterator
from functools import partial
from math import inf

import pytest

from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.server import mailbox as mailboxes
from rayft.actors.database.server import server_loop
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.server_loop import ServerLoop
from rayft.actors.raft.messages import Applied, Tick

SECONDS_MAX = 20


class Bench:
    """A loop whose Raft core puts its events into ``said``, as failures go there."""

    def __init__(self) -> None:
        self.said = queue.SimpleQueue()
        self.poller, self.ended = Poller(), threading.Event()
        self.mailbox = mailbox = Mailbox(self.poller.wake)
        mailbox.tick_at = inf
        self.finish = lambda: 0.0
        self.loop = ServerLoop(mailbox, self.poller, self.turn, mailbox.tick, self.fail, self.ended)

    def turn(self, run_step) -> bool:
        for lane in self.mailbox.lanes:
            for event in self.mailbox.take_events():
                self.said.put(event)
            if lane.due <= self.mailbox.clock() and lane.take() and not run_step(lane, self.finish):
                return False
        return True

    def fail(self, error: BaseException) -> None:
        self.ended.set()
        self.said.put(error)

    def say(self, what):
        return partial(self.said.put, what)

    def next(self, count: int = 1) -> list:
        return [self.said.get(timeout=SECONDS_MAX) for _ in range(count)]


@pytest.fixture
def bench() -> Iterator[Bench]:
    bench = Bench()
    bench.loop.start()
    yield bench
    bench.loop.stop()
    assert not bench.loop.is_running()
    bench.poller.close()


def test_short_steps_run_in_the_loops_thread_and_those_of_the_log_in_another(bench, monkeypatch):
    monkeypatch.setattr(server_loop, "PATIENCE_SECONDS", 60.0)
    threads = {}
    for lane in bench.mailbox.lanes:
        lane.submit(lambda: bench.said.put(threading.get_ident()))
        (threads[lane.name],) = bench.next()
    assert threads["requests"] == threads["machine"] == threads["statements"] != threads["log"]


def test_a_task_that_is_known_to_be_long_never_holds_the_loop(bench, monkeypatch):
    monkeypatch.setattr(server_loop, "PATIENCE_SECONDS", 60.0)
    lane, go_on = bench.mailbox.machine, threading.Event()
    lane.submit(lambda: (bench.said.put("begun"), go_on.wait(2 * SECONDS_MAX)), is_long=True)
    assert bench.next() == ["begun"]
    bench.mailbox.post("heartbeat")
    assert bench.next() == ["heartbeat"]
    lane.submit(bench.say("behind"))
    go_on.set()
    assert bench.next() == ["behind"]


def test_steps_that_block_hold_up_nothing_but_their_own_lanes(bench):
    mailbox, go_on = bench.mailbox, threading.Event()
    for lane in mailbox.lanes:
        lane.submit(lambda name=lane.name: (bench.said.put(name), go_on.wait(SECONDS_MAX)))
        lane.submit(bench.say("behind"))
        assert bench.next() == [lane.name]
        mailbox.post("heartbeat")
        assert bench.next() == ["heartbeat"]
    go_on.set()
    assert bench.next(4) == ["behind"] * 4


def test_each_lane_keeps_its_order_while_the_loop_changes_threads(bench, monkeypatch):
    monkeypatch.setattr(server_loop, "PATIENCE_SECONDS", 0.0)
    done = {lane.name: [] for lane in bench.mailbox.lanes}

    def task(name, number):
        threading.Event().wait(0.0001 * (number % 50 == 0))
        done[name].append(number)

    for number in range(500):
        for lane in bench.mailbox.lanes:
            lane.submit(partial(task, lane.name, number))
    for lane in bench.mailbox.lanes:
        lane.submit(bench.say("last"))
    bench.next(4)
    assert all(numbers == list(range(500)) for numbers in done.values())


def test_the_deadline_brings_one_tick(bench):
    due = bench.mailbox.clock() + 0.02
    bench.mailbox.requests.submit(partial(setattr, bench.mailbox, "tick_at", due))
    (tick,) = bench.next()
    assert isinstance(tick, Tick) and tick.now_ms >= int(due * 1000)
    bench.mailbox.post("next")
    assert bench.next() == ["next"]


def test_a_lane_gets_the_step_that_it_has_asked_for(bench):
    waits = [0.0, 0.01]
    bench.finish = lambda: (bench.said.put("finish"), waits.pop())[1]
    bench.mailbox.log.submit(lambda: None)
    assert bench.next(2) == ["finish"] * 2


def test_a_task_that_is_put_off_goes_before_an_urgent_one_or_comes_by_itself(bench, monkeypatch):
    lane = bench.mailbox.machine
    monkeypatch.setattr(mailboxes, "PUT_OFF_SECONDS", 3600.0)
    lane.submit_later(bench.say("put off"))
    bench.mailbox.post("event")
    assert bench.next() == ["event"]
    lane.submit(bench.say("urgent"))
    assert bench.next(2) == ["put off", "urgent"]
    monkeypatch.setattr(mailboxes, "PUT_OFF_SECONDS", 0.01)
    lane.submit_later(bench.say("by itself"))
    assert bench.next() == ["by itself"]


@pytest.mark.parametrize("name", ["machine", "log"])
def test_nothing_runs_after_a_failure(bench, name):
    lane = getattr(bench.mailbox, name)
    lane.submit(lambda: 1 / 0)
    lane.submit(bench.say("too late"))
    assert isinstance(bench.next()[0], ZeroDivisionError)
    bench.loop.stop()
    assert bench.said.empty()


def test_a_sound_loop_ends_with_a_turn_for_what_waits(bench):
    bench.mailbox.post("event", wakes=False)
    bench.loop.stop()
    assert bench.next() == ["event"]


def test_only_a_sleeping_loop_is_woken_and_only_once():
    wakes = []
    mailbox = Mailbox(lambda: wakes.append(1), lambda: 5.0)
    mailbox.tick_at = 5.1
    assert mailbox.fall_asleep() == pytest.approx(0.1)
    mailbox.machine.submit_later(print)
    mailbox.post_applied(7)
    assert not wakes
    mailbox.post("one")
    mailbox.statements.submit(print)
    assert (len(wakes), mailbox.fall_asleep()) == (1, 0.0)
    assert mailbox.take_events() == [Applied(7), "one"]
