"""Adaptive LIFO within one tenant's queue, and fair queuing between tenants."""

from collections import Counter
from random import Random
from types import SimpleNamespace

import pytest

from rayft.actors.database.admission.adaptive_lifo import STANDING_SECONDS
from rayft.actors.database.admission.fair_queuing import CREATED_MAX, FairQueue
from rayft.actors.database.admission.job import FINISHING, Job, Tenant, priority_after
from rayft.actors.database.admission.usage import Usage

LOUD, QUIET = Tenant("shop", "ada"), Tenant("blog", "ada")


def order(queue, now):
    return [job.work for job in queue.take(now, 1_000)]


def test_a_short_queue_keeps_its_order_but_for_commits():
    queue = FairQueue()
    for number, priority in enumerate((0, priority_after(1), 0, FINISHING)):
        queue.put(Job(number, priority=priority), number / 1_000)
    assert order(queue, 0.01) == [3, 0, 1, 2]


@pytest.mark.parametrize(
    ("first_deadline", "expected"),
    [(1.0, [3, 4, 2, 0, 1, 5, 6]), (0.1, [0, 3, 4, 2, 6, 5, 1])],
    ids=["after a pause, the oldest", "once a client has given up, the newest"],
)
def test_a_standing_queue_serves_commits_then_open_transactions(first_deadline, expected):
    queue = FairQueue()
    queue.put(Job(0, deadline=first_deadline), 0.0)
    for number, priority in enumerate(
        (0, priority_after(1), FINISHING, priority_after(2), 0, 0), 1
    ):
        queue.put(Job(number, priority=priority), number / 1_000)
    assert order(queue, 2 * STANDING_SECONDS) == expected


def test_the_oldest_job_gets_a_turn_however_many_go_before_it():
    queue = FairQueue()
    queue.put(Job("oldest"), 0.0)
    for _ in range(100):
        queue.put(Job("commit", priority=FINISHING), 1.0)
    assert order(queue, 1.0).index("oldest") < 16


@pytest.mark.parametrize("hangs_up", [True, False])
@pytest.mark.parametrize("factor", [1.2, 1.4, 3, 10])
def test_most_of_the_capacity_is_answered_in_time(factor, hangs_up):
    rng, queue, now, due, in_time = Random(1), FairQueue(), 0.0, 0.0, 0
    while now < 20:
        while due <= now:
            queue.put(Job(due, deadline=due + 1 if hangs_up else 1e9), due)
            due += rng.expovariate(factor / 0.02)
        jobs = queue.take(now, 1)
        if not (jobs and jobs[0].is_abandoned(now)):
            now += 0.02
            in_time += bool(jobs) and now - jobs[0].work <= 1
    assert in_time >= 0.7 * 20 / 0.02


def test_a_fixed_number_of_clients_is_soon_served_in_turn():
    queue, waits = FairQueue(), []
    for _ in range(100):
        queue.put(Job(0.0), 0.0)
    for step in range(1_000):
        (job,) = queue.take(now := step * 0.02, 1)
        waits.append(now - job.work)
        queue.put(Job(now + 0.02), now + 0.02)
    assert max(waits) <= 2 + 2.1
    assert max(waits[500:]) == pytest.approx(2, abs=0.05)


def test_an_abandoned_job_costs_its_tenant_nothing():
    queue, gone = FairQueue(), SimpleNamespace(aborted="gone")
    for owner in (gone, gone, None, None):
        queue.put(Job(owner, owner=owner), 0.0)
    assert [bool(job.prepaid) for job in queue.take(0.0, 9, 1e-9)] == [False, False, True]


def used_by(costs):
    """The parts of the time that tenants get who always have work, with jobs of these costs."""
    queue, used = FairQueue(), Counter()
    for tenant in [*costs] * 20:
        queue.put(Job(None, tenant), 0.0)
    while used.total() < 2:
        for job in queue.take(0.0, 8):
            queue.settle(job, costs[job.tenant])
            used[job.tenant] += costs[job.tenant]
            queue.put(job, 0.0)
    return [used[tenant] / used.total() for tenant in costs]


def test_time_is_shared_between_databases_and_then_between_their_users():
    costs = {LOUD: 0.005, Tenant("shop", "bob"): 0.0005, QUIET: 0.001}
    assert used_by(costs) == pytest.approx([0.25, 0.25, 0.5], abs=0.03)


def test_a_quiet_tenant_goes_first_but_saves_nothing_up():
    queue = FairQueue()
    for _ in range(2_000):
        queue.put(Job("loud", LOUD), 0.0)
    queue.take(0.0, 1_000)
    for _ in range(500):
        queue.put(Job("quiet", QUIET), 0.0)
    served = order(queue, 0.0)
    assert served[0] == "quiet"
    assert "loud" in served[:30]


def test_tenants_without_work_are_forgotten():
    queue = FairQueue()
    queue.put(Job("waits", LOUD), 0.0)
    for number in range(3 * CREATED_MAX):
        queue.put(Job(number, Tenant(number, "")), 0.0)
        queue.remove(lambda job: job.tenant != LOUD, 0.0)
    assert len(queue._flows._root.children) < CREATED_MAX
    assert order(queue, 0.0) == ["waits"]


def looks(usage, seconds, wait_seconds, work=(), begin=0):
    for step in range(2 * begin, 2 * (begin + seconds)):
        for tenant, statement, part, is_short in work:
            usage.add(tenant, statement, part / 2, is_short=is_short)
        usage.look(step / 2, step / 2 - wait_seconds)


SEARCHES = (LOUD, "search", 0.3, False), (LOUD, "lookup", 0.2, True), (QUIET, "report", 0.4, False)


def test_an_overload_names_the_busiest_database_and_its_statement_until_it_ends():
    usage = Usage()
    looks(usage, 2, 1.0, SEARCHES)
    assert usage.overload is None
    looks(usage, 3, 1.0, SEARCHES, begin=2)
    assert usage.overload == (1.0, "shop", "search")
    looks(usage, 3, 0.0, SEARCHES, begin=5)
    assert usage.overload is None


@pytest.mark.parametrize(("wait_seconds", "work"), [(0.05, SEARCHES), (1.0, ())])
def test_neither_work_nor_waiting_alone_is_an_overload(wait_seconds, work):
    usage = Usage()
    looks(usage, 10, wait_seconds, work)
    assert usage.overload is None


@pytest.mark.parametrize(("part", "gives_way"), [(0.2, True), (0.6, False)])
def test_a_quiet_tenant_does_not_give_way_to_a_loud_one(part, gives_way):
    usage = Usage()
    looks(usage, 3, 0.0, [(LOUD, "lookup", part, True), (QUIET, "report", 0.05, False)])
    assert (usage.gives_way(QUIET), usage.gives_way(LOUD)) == (gives_way, True)
    assert usage.is_shared and usage.is_quiet(QUIET) and not usage.is_quiet(LOUD)


@pytest.mark.parametrize("others_give_up", [False, True])
def test_clients_that_stay_in_their_transactions_leave_turns_to_patient_ones(others_give_up):
    queue = FairQueue()
    priorities = []
    for priority in [0, priority_after(9)] * 20:
        queue.put(Job(None, priority=priority), 0.0)
    for step in range(600):
        now = step * 0.02
        if others_give_up and step % 20 == 0:
            queue.put(Job(None, deadline=now + 0.05), now)
        queue.remove(lambda job, now=now: job.is_abandoned(now), now)
        (job,) = queue.take(now, 1)
        priorities.append(job.priority)
        queue.put(job, now)
    assert priorities[300:].count(0) >= 300 / 8
