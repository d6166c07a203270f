"""Long jobs on a processor whose time is counted."""

from math import inf
from random import Random
from statistics import mean
from types import SimpleNamespace

import pytest

from rayft.actors.database.admission.job import NOBODY, Tenant, priority_after
from rayft.actors.database.admission.level import SLOTS, LongJob
from rayft.actors.database.admission.multilevel_queue import THREADS_MAX, MultilevelQueue
from rayft.actors.database.admission.predictions import SLICE_SECONDS, History

LOUD, QUIET = Tenant("shop", "ada"), Tenant("blog", "ada")


class Processor:
    """A job's ``work`` is the time that it needs."""

    def __init__(self):
        self.queue = MultilevelQueue()
        self.now = 0.0
        self.most_begun = 0
        self.took, self._added, self._begun = {}, {}, set()
        self.most_memory = 0.0

    def add(self, seconds, statement="slow", tenant=LOUD, patience=inf, priority=0, owner=None):
        job = LongJob(seconds, tenant, priority, owner, self.now + patience, statement)
        self.queue.add(job, self.now)
        self._added[job] = self.now
        return job

    def run(self, seconds):
        end = self.now + seconds
        while self.now < end and (job := self.queue.next(self.now)) is not None:
            self._begun.add(job)
            self.most_begun = max(self.most_begun, len(self._begun))
            memory = sum(one.owner.memory_fraction for one in self._begun if one.owner)
            self.most_memory = max(self.most_memory, memory)
            left = 0.0 if job.is_abandoned(self.now) else job.work - job.used
            self.now += min(left, SLICE_SECONDS)
            if left > SLICE_SECONDS + 1e-9:
                self.queue.charge(job, SLICE_SECONDS, self.now, ends_slice=True)
                continue
            self.queue.end(job, left, self.now)
            self._begun.remove(job)
            if left:
                self.took[job] = self.now - self._added[job]
        self.now = max(self.now, end)

    def finishes(self, jobs, seconds):
        """Whether all jobs end within this time."""
        end = self.now + seconds
        while self.now < end and not self.took.keys() >= set(jobs):
            self.queue.sweep(self.now)
            self.run(0.1)
        return self.took.keys() >= set(jobs)

    def surge(self, seconds, cost, statement=lambda: "slow", seed=2):
        """Send three times the capacity, from clients that give up after two seconds."""
        rng, end = Random(seed), self.now + seconds
        due = self.now
        while (due := due + rng.expovariate(3 / cost)) < end:
            self.run(due - self.now)
            self.add(cost, statement(), patience=2)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("cost", [0.003, 0.015, 0.1, 0.7])
@pytest.mark.parametrize("texts", ["one", "all different"])
def test_most_of_the_capacity_is_answered_in_time(cost, texts):
    seconds, rng = 4 + 40 * cost, Random(3)
    processors = [Processor() for _ in range(4 if cost > 0.5 else 1)]  # few jobs vary much
    for seed, processor in enumerate(processors, 2):
        processor.surge(
            seconds, cost, lambda: "slow" if texts == "one" else str(rng.random()), seed
        )
        assert processor.most_begun <= 20
    share = 0.65 if cost > 0.5 else 0.7  # it takes seconds to learn that these jobs are alike
    assert mean([len(processor.took) for processor in processors]) * cost >= share * seconds


@pytest.mark.sampled(2)
@pytest.mark.parametrize("seed", range(8))
def test_the_prediction_rises_although_most_runs_in_a_surge_are_young(seed):
    processor = Processor()
    processor.surge(32, 0.7, seed=seed)
    assert len(processor.took) * 0.7 >= 0.65 * 32


def test_patient_jobs_all_end_and_few_of_them_have_begun_at_a_time():
    processor = Processor()
    jobs = [processor.add(0.1) for _ in range(150)]
    processor.run(15.01)
    assert processor.took.keys() == set(jobs)
    assert processor.most_begun <= 16


@pytest.mark.parametrize(
    ("seconds", "statement", "tenant"),
    [(0.002, "new", LOUD), (0.002, "slow", LOUD), (0.05, "new", LOUD), (1.0, "slow", QUIET)],
    ids=["short", "the same text", "medium", "another tenant"],
)
def test_others_pass_a_long_queue(seconds, statement, tenant):
    processor = Processor()
    for _ in range(150):
        processor.add(3.0)
    processor.run(6)
    job = processor.add(seconds, statement, tenant)
    processor.run(3)
    assert processor.took[job] <= 3 * seconds + 0.01


def test_a_long_report_ends_under_a_surge_of_shorter_statements():
    processor = Processor()
    report = processor.add(1.5, "report")
    processor.surge(5, 0.015)
    assert processor.took[report] < 4


def test_an_open_transaction_goes_before_new_ones_once_clients_give_up():
    processor = Processor()
    processor.surge(3, 0.05)
    job = processor.add(0.05, priority=priority_after(1))
    processor.surge(1, 0.05)
    assert processor.took[job] < 0.2


def test_a_few_long_jobs_advance_together():
    processor = Processor()
    jobs = [processor.add(5.0) for _ in range(SLOTS)]
    processor.run(4)
    assert min(job.used for job in jobs) > 0.3


def test_a_job_that_sleeps_holds_no_slot_and_threads_are_left_for_others():
    queue = MultilevelQueue()
    asleep = []
    for _ in range(2 * THREADS_MAX):
        queue.add(LongJob(None, LOUD), 0.0)
    while (job := queue.next(0.0)) is not None:
        queue.sleep(job)
        asleep.append(job)
    assert 0.75 * THREADS_MAX < len(asleep) < THREADS_MAX
    for tenant in (QUIET, NOBODY):
        queue.add(job := LongJob(None, tenant), 0.0)
        assert queue.next(0.0) is job
        queue.end(job, 0.0, 0.0)
    ended = 0
    while asleep:
        queue.end(asleep.pop(), 0.0, 0.0)
        ended += 1
        while (job := queue.next(0.0)) is not None:
            queue.sleep(job)
            asleep.append(job)
    assert (ended, queue.contenders) == (2 * THREADS_MAX, 0)


def test_an_abandoned_job_is_answered_without_waiting_for_a_slot():
    processor = Processor()
    for _ in range(50):
        processor.add(9.0)
    processor.run(5)
    job = processor.add(9.0, patience=0.5)
    processor.add(9.0)
    processor.run(0.4)
    processor.queue.sweep(processor.now + 0.2)
    assert processor.queue.next(processor.now + 0.2) is job


def transaction(memory_fraction=0):
    return SimpleNamespace(aborted=None, blocks_others=False, memory_fraction=memory_fraction)


@pytest.fixture(
    params=[*range(9), *[pytest.param(seed, marks=pytest.mark.slow) for seed in range(9, 150)]]
)
def rng(request, monkeypatch):
    """Random numbers. By the seed, predictions are learned, random, or always the same."""
    rng = Random(request.param)
    if request.param % 3:
        levels = range(10) if request.param % 3 == 1 else [rng.randrange(10)]
        monkeypatch.setattr(History, "level", property(lambda _: rng.choice(levels)))
    return rng


def start_reports(processor, rng, count):
    tenants = rng.choice([[LOUD], [LOUD, LOUD, Tenant("shop", "bob"), QUIET]])
    for number in range(count):
        processor.add(1e6, rng.choice(["slow", str(number)]), rng.choice(tenants))
        processor.run(rng.choice([0, 0, 0.3]))
    processor.run(rng.uniform(0, 6))
    return tenants


def test_no_job_waits_for_the_end_of_a_much_longer_one(rng):
    processor = Processor()
    reports = rng.choice([1, 4, 5, 20])
    start_reports(processor, rng, reports)
    costs = [10 ** rng.uniform(-3, -0.5) for _ in range(rng.choice([1, 12]))]
    jobs = [processor.add(cost, rng.choice(["slow", "new"])) for cost in costs]
    with_equal_shares = sum(costs) + reports * max(costs)
    assert processor.finishes(jobs, 1 + 8 * with_equal_shares)


@pytest.mark.sampled(3)
def test_work_that_blocks_others_waits_for_no_slot(rng):
    processor = Processor()
    is_alone = start_reports(processor, rng, 40) == [LOUD]
    job = processor.add(rng.uniform(0.3, 0.6), owner=transaction())
    processor.run(rng.choice([0, 0.2]))
    job.owner.blocks_others = True
    processor.queue.sweep(processor.now)
    # It shares with two other tenants and with at most ten levels, but not with each report.
    assert processor.finishes([job], (1 if is_alone else 4) * 11 * job.work)


def test_every_patient_client_advances(rng):
    processor = Processor()
    start_reports(processor, rng, rng.choice([0, 1]))
    cost = rng.choice([0.003, 0.015, 0.05, 0.1])
    jobs = [None] * rng.choice([6, 12, 20])
    runs = [0] * len(jobs)
    deadline = processor.now + 2 + 15 * 4 * len(jobs) * cost
    while min(runs) < 4:
        for client, job in enumerate(jobs):
            if job is None or job in processor.took:
                runs[client] += job is not None
                priority = priority_after(
                    runs[client] * (client % 2)
                )  # every other one is in a transaction
                jobs[client] = processor.add(cost * rng.uniform(0.7, 1.3), priority=priority)
        processor.run(SLICE_SECONDS)
        assert processor.now < deadline, runs


@pytest.mark.parametrize("cost", [0.015, 0.1])
def test_a_surge_beside_a_report_of_the_same_text_is_answered_with_its_share(cost):
    processor = Processor()
    processor.add(1e6)
    processor.run(6)
    processor.surge(10, cost)
    assert len(processor.took) * cost >= 0.7 * 10 / 2


@pytest.mark.parametrize("cost", [0.3, 0.34, 1.0])
def test_few_jobs_begin_without_a_slot_if_they_hold_much_memory(cost):
    processor = Processor()
    jobs = [processor.add(cost, owner=transaction(0.05)) for _ in range(30)]
    assert processor.finishes(jobs, 30.1)
    assert processor.most_begun <= 16


class Allocation:
    """A transaction whose job takes a part of the memory once it has used ``seconds``."""

    aborted = None
    blocks_others = False

    def __init__(self, part, seconds):
        self.part = part
        self.seconds = seconds
        self.job = None

    @property
    def memory_fraction(self):
        return self.part if self.job.used >= self.seconds else 0


def add_allocating(processor, before, part, after, statement="slow"):
    owner = Allocation(part, before)
    owner.job = processor.add(before + after, statement, owner=owner)
    return owner.job


@pytest.mark.sampled(6)
@pytest.mark.parametrize("before", [0.1, 0.3, 0.5, 1.2])
@pytest.mark.parametrize("after", [0.05, 0.3, 2.0])
@pytest.mark.parametrize("texts", [1, 24])
def test_a_burst_that_takes_its_memory_late_stays_within_the_memory(before, after, texts):
    processor = Processor()
    jobs = [add_allocating(processor, before, 0.07, after, str(n % texts)) for n in range(24)]
    assert processor.finishes(jobs, 24 * (before + after) + 1)
    assert processor.most_memory < 1


@pytest.mark.parametrize("before", [0.15, 0.2, 0.25])
def test_jobs_that_hold_memory_end_before_lower_levels_take_more(before):
    processor = Processor()
    jobs = [add_allocating(processor, before, 0.09, 0.6) for _ in range(24)]
    assert processor.finishes(jobs, 24)
    assert processor.most_memory < (SLOTS + 0.5) * 0.09


@pytest.mark.parametrize("seed", [9, 39])  # these bursts exceed the memory if holders wait in turn
def test_the_largest_holder_goes_first_in_a_burst_of_unequal_jobs(seed):
    rng = Random(seed)
    processor = Processor()
    jobs = []
    for number in range(24):
        before = rng.choice([0.05, 0.1, 0.3, 0.6, 1.2])
        part = rng.choice([0.02, 0.09, 0.15])
        after = rng.choice([0.3, 0.6, 2])
        jobs.append(add_allocating(processor, before, part, after, str(number % 3)))
        processor.run(rng.choice([0, 0, 0.2]))
    assert processor.finishes(jobs, 90)
    assert processor.most_memory < 1


@pytest.mark.sampled(3)
@pytest.mark.parametrize("before", [0.01, 0.02, 0.06])
@pytest.mark.parametrize("pause", [0, 0.1])
@pytest.mark.parametrize("texts", [1, 24])
def test_a_burst_that_takes_its_memory_early_stays_within_the_memory(before, pause, texts):
    processor = Processor()
    jobs = []
    for number in range(24):
        jobs.append(add_allocating(processor, before, 0.09, 0.8, str(number % texts)))
        processor.run(pause)
    assert processor.finishes(jobs, 24)
    assert processor.most_memory < 1


@pytest.mark.sampled(5)
@pytest.mark.parametrize("reports", [1, 4, 8])
@pytest.mark.parametrize("cost", [0.05, 0.2, 1.0])
@pytest.mark.parametrize("statement", ["slow", "new"])
def test_a_short_job_passes_reports_that_make_memory_short(reports, cost, statement):
    processor = Processor()
    for _ in range(reports):
        add_allocating(processor, 0.3, 0.6 / reports, 1e6)
    processor.run(20)
    assert processor.finishes([processor.add(cost, statement)], 1 + 8 * (1 + reports) * cost)


def start_endless(count):
    processor = Processor()
    for _ in range(count):
        processor.add(1e6)
    processor.run(30)
    return processor


def test_a_short_job_that_holds_the_most_memory_is_not_held_back():
    processor = start_endless(4)
    assert processor.finishes([add_allocating(processor, 0.01, 0.3, 0.4)], 2)


def test_what_an_ended_burst_has_shown_does_not_delay_a_job_in_the_next():
    processor = Processor()
    assert processor.finishes([processor.add(1.0) for _ in range(8)], 20)
    for _ in range(8):
        processor.add(1.2)
    processor.run(1)
    assert processor.finishes([processor.add(0.25)], 3)


def test_probes_end_while_the_probed_jobs_hold_much_memory():
    processor = Processor()
    for _ in range(60):
        processor.add(30.0, owner=transaction(0.02))
        processor.run(0.3)
    assert processor.most_begun <= 30


def test_a_long_call_outside_of_the_slots_does_not_delay_later_short_jobs():
    processor = start_endless(4)
    processor.run(400)
    caller = processor.add(1e6)
    processor.run(0.1)
    while processor.queue.next(processor.now) is not caller:
        processor.run(SLICE_SECONDS)
    processor.queue.charge(caller, 5.0, processor.now, ends_slice=True)
    assert processor.finishes([processor.add(0.2)], 1)


@pytest.mark.parametrize(
    ("cost", "has_transactions", "rounds_max"), [(0.015, True, 2), (0.5, False, 2.4)]
)
def test_no_one_of_a_fixed_number_of_clients_waits_for_many_rounds(
    cost, has_transactions, rounds_max
):
    processor = Processor()
    jobs = [None] * 12
    runs = [0] * len(jobs)
    while processor.now < 3 + 60 * cost:
        for client, job in enumerate(jobs):
            if job is None or job in processor.took:
                runs[client] += job is not None
                statements = runs[client] * (client % 2) * has_transactions
                jobs[client] = processor.add(cost, priority=priority_after(statements))
        processor.run(SLICE_SECONDS)
    assert max(processor.took.values()) <= rounds_max * len(jobs) * cost


def test_short_jobs_do_not_pay_for_a_long_call_in_the_first_slice_of_another():
    processor = Processor()
    processor.add(1e6, "report")
    processor.queue.charge(processor.queue.next(0.0), 10.0, 0.0, ends_slice=True)
    assert processor.finishes([processor.add(0.002, "new")], 0.1)
