"""How answers advance a replica's copy and its proof, and which age a read accepts."""

import asyncio
from math import inf, nan

import pytest
from msgspec import structs

from rayft.actors.database.rpc.replica_messages import (
    Commit,
    CommitsFound,
    EngineSettings,
    LogPosition,
)
from rayft.client.query_runner import QueryOptions
from rayft.client.replica.copy import Copy, CopyOutdated
from rayft.client.replica.rounds import Rounds
from rayft.client.replica.runner import allowed_staleness
from rayft.graph.storage.entity_changes import NewNode
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import encode

SETTINGS = EngineSettings({}, "", False, [], 600.0, 2**30, 30.0)


def position(index: int) -> LogPosition:
    return LogPosition("log", 0, index, 1, index)


def empty_copy() -> Copy:
    return Copy(Root.empty(), position(0), "neo4j", 0, SETTINGS)


def answer(up_to: int, newest: int, waited: float = 0.0) -> CommitsFound:
    """An answer to a request from the log's start, where each entry creates one node."""
    commits = [Commit(i, [encode(WriteSet([NewNode(i, (), {})]))]) for i in range(1, up_to + 1)]
    return CommitsFound(
        "neo4j", 0, newest, newest, 0, 0, waited, SETTINGS, position(up_to), commits
    )


def test_the_proof_counts_from_the_sending_and_the_leaders_wait() -> None:
    assert 10.4 < empty_copy().advanced(answer(2, 2, waited=0.5), 10.0).proven_at < 10.5


def test_a_delayed_request_does_not_put_the_time_of_day_in_the_future() -> None:
    copy = empty_copy().advanced(answer(1, 1), 10.0, round_trip=60.0)
    assert copy.cluster_time_ns(71.0) == 10**9


def test_an_incomplete_answer_proves_nothing() -> None:
    copy = empty_copy().advanced(answer(1, 2), 10.0)
    assert (copy.root.node_count, copy.proven_at) == (1, -inf)


def test_overlapping_answers_may_arrive_in_any_order() -> None:
    early = answer(1, 1), 10.0
    late = answer(3, 3), 11.0
    for first, second in ((early, late), (late, early)):
        before = empty_copy().advanced(*first)
        count = before.root.node_count
        copy = before.advanced(*second)
        assert (copy.root.node_count, copy.bookmark, copy.proven_at) == (3, 3, 11.0)
        assert before.root.node_count == count  # a running read keeps its state


def test_commits_that_the_image_has_are_skipped() -> None:
    image = empty_copy().advanced(answer(2, 2), 0.0).root
    copy = Copy(image, position(0), "neo4j", 0, SETTINGS, image_index=2)
    copy = copy.advanced(answer(1, 3), 10.0)
    assert (copy.root.node_count, copy.position.index, copy.bookmark) == (2, 1, 2)
    assert copy.advanced(answer(3, 3), 10.0).root.node_count == 3


@pytest.mark.parametrize("fields", [{"position": None}, {"nodes": 5}])
def test_an_answer_that_does_not_fit_outdates_the_copy(fields: dict) -> None:
    with pytest.raises(CopyOutdated):
        empty_copy().advanced(structs.replace(answer(1, 1), **fields), 10.0)


def test_a_read_never_joins_a_round_whose_request_may_have_been_sent() -> None:
    rounds = Rounds()
    first = rounds.join()
    assert rounds.join() is first and rounds.take() is first
    assert rounds.join() is not first


def test_a_round_is_due_only_when_all_ready_tasks_have_joined() -> None:
    rounds = Rounds()
    was_due = []

    async def read() -> None:
        was_due.append(rounds._is_due)
        await rounds.await_next(60.0)

    async def read_together() -> None:
        cancelled, *others = (asyncio.create_task(read()) for _ in range(5))
        taken = await asyncio.to_thread(rounds.take)
        cancelled.cancel()
        taken.end()
        async with asyncio.timeout(30):
            await asyncio.gather(*others)
        await rounds.await_next(0.0)  # a round that nobody takes is left after the time

    asyncio.run(read_together())
    assert was_due == [False] * 5


@pytest.mark.parametrize(
    ("read", "max_staleness", "expected"),
    [
        (False, None, 0.0),
        (True, None, 0.0),
        (True, 2, 2),
        (False, inf, inf),
        ("linearizable", 2, 0.0),
        ("bookmark", None, 30.0),
        ("local", None, inf),
        ("local", 2, 2),
        ("eventual", None, None),
        (True, -1, None),
        (True, nan, None),
    ],
)
def test_allowed_staleness(read, max_staleness, expected) -> None:
    assert allowed_staleness(QueryOptions(read, max_staleness), 30.0) == expected
