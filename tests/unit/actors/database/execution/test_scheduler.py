"""The order in which the short lane takes the phases of requests, and when their replies leave."""

from functools import partial
from types import SimpleNamespace

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.scheduler import COHORT_MAX, PHASE_SECONDS, Scheduler
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Request
from rayft.graph.errors import GraphError


class Lanes:
    """A scheduler whose requests have three phases, and a clock that only those move."""

    def __init__(self, seconds=(), failing=()):
        self.now, self.seconds, self.failing = 0.0, dict(seconds), failing
        self.taken, self.sent, self.wakes, self.long = [], [], [], []
        runtime = Runtime(run_reads=self.long.append, clock=lambda: self.now)
        self.scheduler = Scheduler(
            self.wakes.append, runtime, self.sent.append, RequestContext.failure, self.refusal
        )

    def refusal(self, context, now):
        return context.reply(Status.FAILED)

    def phase(self, letter, context, short):
        name = f"{context.request.id}{letter}"
        self.taken.append(name if short else name.upper())
        self.now += self.seconds.get(name, 0.0)
        if name in self.failing:
            raise GraphError("It has failed.")
        return context.reply() if letter == "c" else partial(self.phase, chr(ord(letter) + 1))

    def run(self, *numbers, short=True, database=0):
        where = SimpleNamespace(record=SimpleNamespace(number=database))
        contexts = [RequestContext(1, Request(id=number), where, 0.0, 1.0) for number in numbers]
        for context in contexts:
            self.scheduler.run(partial(self.phase, "a"), context, short)
        return contexts

    def answered(self):
        return [[reply.id for _, reply in replies] for replies in self.sent]


def test_all_requests_take_one_phase_before_any_takes_the_next():
    lanes = Lanes()
    lanes.run(1, 2, 3)
    assert len(lanes.wakes) == 1
    assert lanes.scheduler.flush() == 0
    assert lanes.taken == ["1a", "2a", "3a", "1b", "2b", "3b", "1c", "2c", "3c"]
    assert lanes.answered() == [[1, 2, 3]]
    lanes.run(4)
    assert len(lanes.wakes) == 2


def test_those_behind_a_slow_phase_go_on_in_the_next_step_before_newer_ones():
    lanes = Lanes(seconds={"2b": PHASE_SECONDS})
    lanes.scheduler.phase_requests_min = 1
    contexts = lanes.run(1, 2, 3, 4)
    assert lanes.scheduler.flush() > 0
    assert lanes.answered() == [[1, 2]]
    lanes.taken.clear()
    lanes.run(5)
    assert lanes.scheduler.flush() == 0
    assert lanes.taken == ["3b", "4b", "5a", "3c", "4c", "5b", "5c"]
    assert lanes.answered() == [[1, 2], [3, 4, 5]]
    assert [context.run_seconds for context in contexts] == [0, PHASE_SECONDS, 0, 0]


def test_a_few_requests_share_a_step_even_if_its_time_is_up():
    lanes = Lanes(seconds={"1a": PHASE_SECONDS})
    lanes.run(1, 2, 3, 4, 5)
    assert lanes.scheduler.flush() > 0
    assert lanes.answered() == [[1, 2, 3, 4]]


def test_a_quiet_database_waits_for_one_cohort_of_a_loud_one():
    lanes = Lanes()
    lanes.run(*range(1, 200))
    lanes.run(200, database=1)
    while lanes.scheduler.flush():
        pass
    first, second, *_ = answered = lanes.answered()
    assert len(first) == COHORT_MAX and 200 in second
    assert sorted(number for some in answered for number in some) == list(range(1, 201))


def test_an_error_ends_only_its_own_request():
    lanes = Lanes(failing=["1b"])
    lanes.run(1, 2)
    lanes.scheduler.flush()
    assert [reply.status for _, reply in lanes.sent[0]] == [Status.FAILED, Status.DONE]
    assert "1c" not in lanes.taken


def test_the_long_lane_takes_all_phases_of_a_request_in_one_task():
    lanes = Lanes()
    lanes.run(1, 2, short=False)
    for task in lanes.long:
        task()
    assert lanes.taken == ["1A", "1B", "1C", "2A", "2B", "2C"]
    assert lanes.answered() == [[1], [2]]
    assert not lanes.wakes
