"""Reads that wait together are read together, from the newest state that was given."""

from __future__ import annotations

import threading
from collections.abc import Callable
from random import Random

import pytest

from rayft.actors import limits
from rayft.actors.execution.pending_request import PendingRequest
from rayft.actors.execution.query_service import QueryService
from rayft.actors.execution.waiting_reads import WaitingReads
from rayft.actors.rpc.dialects import DIALECTS
from rayft.actors.rpc.replies import Reply, Status
from rayft.bolt.records import decode_records
from rayft.graph.engine import Transaction
from rayft.graph.storage.store import IdAllocator, Root
from tests.make_request import Autocommit, make_request

ONE = "MATCH (n:User {id: $id}) RETURN n.name"
ALL = "MATCH (n:User) RETURN count(n.name)"


class Desk:
    """A service with 20 users, whose reader threads are a list of tasks."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 10.0
        self.tasks: list[Callable[[], None]] = []
        self.replies: list[Reply] = []
        self.batches: list[int] = []
        self.service = QueryService(
            lambda _, replies: self.replies.extend(replies), clock=lambda: self.now
        )
        self.waiting = WaitingReads(self.service, self.tasks.append, lambda: self.now)
        self.root = Root.empty()
        self.write("CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE")
        self.write("UNWIND range(0, 19) AS i CREATE (:User {id: i, name: 'user ' + i})")
        inner = self.service.read_batch

        def read_batch(items: list[PendingRequest], root: Root, index: int) -> list[Reply]:
            self.batches.append(len(items))
            return inner(items, root, index)

        monkeypatch.setattr(self.service, "read_batch", read_batch)

    def write(self, text: str) -> None:
        allocator = IdAllocator(self.root.next_node_id, self.root.next_relationship_id)
        transaction = Transaction(
            self.service.engine, self.root, allocator, now=0, random=Random(1)
        )
        transaction.run(self.service.engine.prepare(text))
        self.root = transaction.root

    def item(self, query: str, number: int, count: int = -1, dialect: int = 0) -> PendingRequest:
        request = make_request(
            Autocommit,
            id=number,
            query=query,
            parameters={"id": number},
            rows=count,
            dialect=dialect,
        )
        item = PendingRequest(1, request, self.now + 600.0, self.now)
        self.service.prepare(item)
        return item

    def run(self) -> dict[int, list[list[object]]]:
        while self.tasks:
            self.tasks.pop(0)()
        found = {reply.id: decode_records(reply.body, DIALECTS[0]) for reply in self.replies}
        assert all(reply.status is Status.DONE for reply in self.replies)
        self.replies.clear()
        return found


@pytest.fixture
def desk(monkeypatch: pytest.MonkeyPatch) -> Desk:
    return Desk(monkeypatch)


def test_reads_with_one_plan_wait_for_one_thread(desk: Desk) -> None:
    for number in range(6):
        desk.waiting.submit([desk.item(ONE, number)], desk.root, 5)
    desk.waiting.submit([desk.item(ALL, 6), desk.item(ALL, 7)], desk.root, 5)
    assert len(desk.tasks) == 2, "one for each lane"
    expected = {number: [[f"user {number}"]] for number in range(6)}
    assert desk.run() == {**expected, 6: [[20]], 7: [[20]]}
    assert desk.batches == [6, 1, 1], "scans are not shared, so that none waits for another"


def test_the_newest_state_is_read(desk: Desk) -> None:
    before = desk.root.fork()
    desk.write("MATCH (n:User {id: 3}) SET n.name = 'new'")
    desk.waiting.submit([desk.item(ONE, 3)], desk.root, 6)
    desk.waiting.submit([desk.item(ONE, 4)], before, 5)  # from a thread that was late
    assert desk.run() == {3: [["new"]], 4: [["user 4"]]}


def test_a_read_is_answered_at_once_if_nothing_else_is_read(desk: Desk) -> None:
    desk.waiting.read_soon([desk.item(ONE, 1)], desk.root, 5)
    assert not desk.tasks
    assert desk.run() == {1: [["user 1"]]}
    desk.waiting.submit([desk.item(ONE, 2)], desk.root, 5)
    desk.waiting.read_soon([desk.item(ONE, 3)], desk.root, 5)
    assert not desk.replies
    assert desk.run() == {2: [["user 2"]], 3: [["user 3"]]}
    assert desk.batches == [2]


def test_plans_that_took_long_are_not_shared_for_a_while(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "SHARED_RUN_SECONDS", -1.0)
    monkeypatch.setattr(limits, "SLOW_STATEMENT_RUNS", 3)
    desk.waiting.submit([desk.item(ONE, 1), desk.item(ONE, 2)], desk.root, 5)
    desk.run()
    monkeypatch.setattr(limits, "SHARED_RUN_SECONDS", 1e9)
    for _ in range(2):
        desk.waiting.submit([desk.item(ONE, number) for number in range(3)], desk.root, 5)
        assert desk.run() == {number: [[f"user {number}"]] for number in range(3)}
    assert desk.batches == [2, 1, 1, 1, 3]


def test_scans_take_turns_and_a_long_one_keeps_none_waiting(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "TURN_SECONDS", 0.001)
    others = threading.Semaphore(0)
    inner = desk.service.read_batch

    def read_batch(items: list[PendingRequest], root: Root, index: int) -> list[Reply]:
        if items[0].request.id == 0:
            assert all(others.acquire(timeout=30) for _ in range(3)), "they run beside it"
        found = inner(items, root, index)
        others.release()
        return found

    monkeypatch.setattr(desk.service, "read_batch", read_batch)
    desk.waiting.submit([desk.item(ALL, number) for number in range(4)], desk.root, 5)
    threads = []
    while len(threads) < 4:
        assert len(desk.tasks) <= 1, "only the next one waits"
        if desk.tasks:
            threads.append(threading.Thread(target=desk.tasks.pop()))
            threads[-1].start()
    for thread in threads:
        thread.join(30)
    assert desk.run() == {number: [[20]] for number in range(4)}


@pytest.mark.parametrize("dialect", range(len(DIALECTS)))
@pytest.mark.parametrize(
    ("query", "statuses"),
    [
        (ONE, {-1: Status.DONE, 0: Status.MORE, 1: Status.DONE, 2: Status.DONE}),
        ("MATCH (n:User {id: $id + 90}) RETURN n.name", {-1: Status.DONE, 1: Status.DONE}),
        (
            "MATCH (n:User {id: $id}) UNWIND ['a', n, 3, null] AS x RETURN x, n.id",
            {-1: Status.DONE, 0: Status.MORE, 3: Status.MORE, 4: Status.DONE},
        ),
        (
            "MATCH (n:User {id: $id}) UNWIND range(1, 300) AS x RETURN x",
            {-1: Status.DONE, 256: Status.MORE, 300: Status.DONE},
        ),
        ("MATCH (n:User {id: $id}) RETURN id(n)", {-1: Status.DONE}),  # with a notification
    ],
)
def test_replies_are_those_of_reads_alone(
    desk: Desk, query: str, statuses: dict[int, Status], dialect: int
) -> None:
    assert desk.service.shared_plan(desk.item(query, 0), desk.root), "they run together"
    for count, status in statuses.items():
        items = [desk.item(query, number, count, dialect) for number in range(3)]
        together = desk.service.read_batch(items, desk.root, 5)
        alone = [desk.service.read(item, desk.root, 5) for item in items]
        assert together == alone
        assert {reply.status for reply in together} == {status}
