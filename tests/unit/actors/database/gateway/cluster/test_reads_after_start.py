"""A server that has just started shows nothing older than what it had when it stopped.

Its log is on its disk, but what of it is committed it hears from a leader; until then its graph is
that of its snapshot, or empty.
"""

import asyncio

import pytest
from machines import Machines, OneMachine

from rayft.actors.base import limits
from rayft.actors.base.errors import NotLeader
from rayft.actors.database.gateway.cluster import delivery
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from tests.support.make_request import Autocommit, make_request


@pytest.fixture
def machines() -> Machines:
    machines = Machines(2)
    machines.lead(1)
    for _ in range(3):
        assert machines.done(machines.write("CREATE (:N)")) == [Status.DONE]
    return machines


def restart(machines: Machines, server_id: int, uncommitted: int = 0) -> OneMachine:
    """As if a server without a snapshot had found the log on its disk, and then some more."""
    server = machines.servers[server_id] = OneMachine(server_id, lambda: machines.now)
    server.machine.reading.found_in_log = (len(machines.log) + uncommitted, machines.term)
    server.machine.reading.freshness.since = machines.now  # that is another matter
    return server


def read(machines: Machines, server: OneMachine) -> Status:
    request = machines.request(Autocommit, "MATCH (n) RETURN count(n)", read_only=True)
    server.send(request)
    return server.take()[request.id].status


def test_reads_wait_until_its_old_log_is_applied(machines: Machines) -> None:
    server = restart(machines, 2)
    assert read(machines, server) is Status.NOT_LEADER
    server.machine.apply(machines.log[:-1])
    assert read(machines, server) is Status.NOT_LEADER
    machines.feed(2)
    assert read(machines, server) is Status.DONE


def test_the_end_of_its_log_may_have_been_undone(machines: Machines) -> None:
    server = restart(machines, 2, uncommitted=5)
    machines.feed(2)
    assert read(machines, server) is Status.NOT_LEADER
    machines.lead(1)
    assert server.machine.replica.applied_index < server.machine.reading.found_in_log[0]
    assert read(machines, server) is Status.DONE


def test_a_bookmark_is_not_waited_for_for_ever(machines: Machines) -> None:
    server = machines.leader
    request = machines.request(Autocommit, "RETURN 1", read_only=True)
    request.bookmark = len(machines.log) + 1
    server.send(request)
    for seconds in (0, limits.BOOKMARK_SECONDS_MAX):
        machines.now += seconds
        server.machine.sweep(machines.now)
        assert not server.take()
    machines.now += 1
    server.machine.sweep(machines.now)
    reply = server.take()[request.id]
    assert reply.head == b"Neo.TransientError.Transaction.BookmarkTimeout"


def test_a_gateway_asks_the_others_and_does_not_wait_for_ever(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(delivery, "RETRY_SECONDS", 0.0)
    asked: set[int] = set()
    answers: list[Reply] = []

    def refuse(server: Introduction, data: bytes) -> None:
        asked.add(server.server_id)
        answers.extend(
            Reply(request.id, Status.NOT_LEADER, attempt=request.attempt)
            for request in decode_requests(data)
        )

    async def test() -> None:
        gateway = Router(1, refuse, asyncio.get_running_loop(), replication_timeout_s=0.0)
        for server_id in (1, 2, 3):
            gateway.meet(Introduction("server", server_id, 1, None))
        waiting = asyncio.create_task(
            Caller(gateway).read(make_request(Autocommit, read_only=True))
        )
        while not waiting.done():
            await asyncio.sleep(0)
            while answers:
                gateway.on_replies([answers.pop()])
        with pytest.raises(NotLeader, match="Nothing was done"):
            waiting.result()

    asyncio.run(test())
    assert asked
