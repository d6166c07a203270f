"""Threads and tasks that share a handle neither meet in one transaction nor starve each other."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import rayft
from rayft.actors.base import limits
from rayft.client import asynchronous

pytestmark = pytest.mark.extended(needs="whole servers")

ADD = "MATCH (c:Counter) SET c.value = c.value + 1"


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(opened, monkeypatch):
    monkeypatch.setattr(limits, "LOCK_IDLE_SECONDS_MAX", 600.0)  # which would end a stall
    monkeypatch.setattr(asynchronous, "CALLS_MAX", 4)
    with rayft.connect(opened.serve()) as handle:
        handle.query("MATCH (n) DETACH DELETE n")
        yield handle


def names(db):
    return sorted(name for (name,) in db.query("MATCH (n) RETURN n.name"))


def create(db, name):
    return db.query("CREATE ({name: $name})", name=name)


def test_threads_may_share_a_transaction(db):
    tx = db.transaction()
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: create(tx, number), range(20)))
        assert names(db) == []
        pool.submit(tx.commit).result()
    assert names(db) == [*range(20)]


def test_a_statement_is_not_committed_alone_after_a_conflict(db):
    create(db, "a")
    tx = db.transaction()
    assert names(tx) == ["a"]
    db.query("MATCH (n) SET n.name = 'b'")
    with pytest.raises(rayft.QueryError) as conflict:
        tx.query("MATCH (n) SET n.name = 'c'")
    assert conflict.value.retryable
    with pytest.raises(rayft.QueryError, match="Nothing of this transaction"):
        tx.query("MATCH (n) SET n.name = 'c'")
    tx.rollback()
    assert names(db) == ["b"]


def counted(db, work):
    db.query("CREATE (:Counter {value: 0})")
    asyncio.run(asyncio.wait_for(work(), 100))
    return db.query("MATCH (c:Counter) RETURN c.value").single()[0]


@pytest.mark.slow
@pytest.mark.parametrize("tasks", [80, 300])
def test_many_tasks_write_one_counter_with_few_threads(db, tasks):
    attempts, threads = [], threading.active_count()

    async def add(tx):
        attempts.append(threading.active_count() - threads)
        await tx.aquery(ADD)
        await tx.aquery(ADD)

    async def work():
        await asyncio.gather(*(db.aexecute_write(add) for _ in range(tasks)))

    assert counted(db, work) == 2 * tasks
    assert len(attempts) == tasks and max(attempts) < 40


def test_transactions_that_have_met_retry_one_at_a_time(db, monkeypatch):
    monkeypatch.setattr(asynchronous, "RETRY_QUEUE_SECONDS_MAX", 600.0)
    attempts = []

    async def add(tx, barrier):
        attempts.append(tx)
        is_first = len(attempts) <= barrier.parties
        value = (await tx.aquery("MATCH (c:Counter) RETURN c.value")).single()[0]
        if is_first:
            await barrier.wait()
        await tx.aquery("MATCH (c:Counter) SET c.value = $value", value=value + 1)

    async def work():
        barrier = asyncio.Barrier(12)
        await asyncio.gather(*(db.aexecute_write(add, barrier) for _ in range(12)))

    assert counted(db, work) == 12
    assert len(attempts) == 12 + 11


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", ["block", "commit"])
def test_those_who_wait_for_a_lock_leave_its_holder_what_it_needs(db, way):
    async def waiters(locked):
        await locked.wait()
        await asyncio.gather(*(db.aquery(ADD) for _ in range(70)))

    async def let_them_wait(locked):
        locked.set()
        for _ in range(3):
            await asyncio.sleep(0)

    async def holder(locked):
        if way == "commit":
            tx = db.transaction()
            await tx.aquery(ADD)
            await let_them_wait(locked)
            await tx.acommit()
            return
        async with db.transaction() as tx:
            await tx.aquery(ADD)
            await let_them_wait(locked)
            await (await tx.aquery("UNWIND range(1, 2000) AS x RETURN x")).aall()
            other = db.independent()
            await asyncio.gather(other.aquery("RETURN 1"), other.aexecute_read(lambda tx: None))

    async def work():
        locked = asyncio.Event()
        await asyncio.gather(waiters(locked), holder(locked))

    assert counted(db, work) == 71


def test_transactions_that_wait_for_something_else_keep_no_turn(db):
    async def add(barrier):
        async with db.transaction() as tx:
            await barrier.wait()
            await tx.aquery(ADD)

    async def work():
        barrier = asyncio.Barrier(10)
        await asyncio.gather(*(add(barrier) for _ in range(10)))

    assert counted(db, work) == 10


def test_tasks_that_are_cancelled_while_they_wait_take_no_turn_with_them(db):
    async def work():
        tasks = [asyncio.create_task(db.aquery("RETURN 1")) for _ in range(30)]
        await tasks[0]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await asyncio.gather(*(db.aquery(ADD) for _ in range(10)))

    assert counted(db, work) == 10
