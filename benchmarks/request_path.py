"""Processor time of one transaction in the Python code of the gateway, the leader and a follower.

There are no Ray, sockets or disk. A Bolt session is fed bytes and a router's replies. A leader is
fed messages of requests, and its own proposals as committed entries, which a follower applies, too.
The figures are microseconds of process time for each transaction, when 1, 16 or 64 arrive together.

    python benchmarks/request_path.py
"""

import asyncio
import itertools
import logging
import statistics
import time
from collections.abc import Callable, Sequence
from typing import Any

import structlog

from rayft.actors.base.formats import NEWEST
from rayft.actors.database.execution.executor import Executor
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.database.gateway.security.authentication import Authenticator
from rayft.actors.database.rpc.codec import (
    decode_replies,
    decode_requests,
    encode_replies,
    encode_requests,
)
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Commit, Release, Request, Statement
from rayft.actors.database.server.dispatch import Dispatcher
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.database.state_machine.state_machine import StateMachine
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState
from rayft.actors.raft.round_trip import QuorumRoundTrip
from rayft.bolt.packer import Packer

QUERY = "CREATE (n:User {id: $id, name: $name})"
ROUNDS = 60
SIZES = (1, 16, 64)
USERS = 50_000
SETUP = (
    "CREATE CONSTRAINT FOR (n:User) REQUIRE n.id IS UNIQUE",
    f"UNWIND range(0, {USERS - 1}) AS i CREATE (:User {{id: i, name: 'user ' + i}})",
)
STATEMENTS = {
    "read by key": "MATCH (n:User {id: $old}) RETURN n",
    "create a node": QUERY,
    "set two properties": "MATCH (n:User {id: $old}) SET n.name = $name, n.at = $id RETURN n.at",
    "attach a node": "MATCH (n:User {id: $old}) CREATE (n)-[:WROTE]->(:Post {text: $name})",
}


class _Machine:
    """A server's dispatcher and state machine, and their ``Host``. Tasks run at once."""

    server_id = 1
    failed_index = 0
    replication_timeout_s = 20.0

    def __init__(self, role: Role) -> None:
        self.posted: list[Any] = []
        self.post = self.posted.append
        self.sent: list[bytes] = []
        runtime = Runtime(run_reads=self.submit)
        self.executor = Executor(
            runtime, lambda _, replies: self.sent.append(encode_replies(replies)), self.submit
        )
        self.machine = StateMachine(Replica(), self.executor, self)  # type: ignore[arg-type]
        self.dispatcher = Dispatcher(self.machine, lambda request: Reply(request.id, Status.DONE))
        self.machine.role_changed(SoftState(role, 1, 1))
        self.machine.apply([Entry(1, 1, EntryKind.NOOP, b"")])

    def submit(self, task: Callable[[], None]) -> None:
        task()

    def leased_index(self) -> int:
        return self.machine.replica.applied_index

    def round_trip(self) -> QuorumRoundTrip:
        return QuorumRoundTrip()

    def voters(self) -> tuple[int, ...]:
        return (self.server_id,)

    def new_id(self) -> str:
        return "0" * 32

    def post_applied(self, *_: Any) -> None: ...

    cluster_changed = free_bytes = post_applied


class Servers:
    """A leader and a follower, with the seconds that each of them has spent."""

    def __init__(self) -> None:
        self.leader, self.follower = _Machine(Role.LEADER), _Machine(Role.FOLLOWER)
        self.seconds = [0.0, 0.0]
        self._ids = itertools.count(1)
        self.send([])  # commits the cluster's name
        for query in SETUP:
            self.transact(query, [{}], managed=False)

    def transact(self, query: str, values: list[dict[str, Any]], *, managed: bool) -> None:
        """Run one transaction for each map of parameters, all at the same time."""
        begins = [
            Begin(
                statement=Statement(query, Packer().pack(parameters), qid=0 if managed else -1),
                autocommit=not managed,
            )
            for parameters in values
        ]
        replies = self.send(begins)
        if managed:
            self.send([(Release if r.unwritten else Commit)(transaction=r.id) for r in replies])

    def send(self, requests: Sequence[Request]) -> list[Reply]:
        leader = self.leader
        for request in requests:
            request.id = request.acknowledged = next(self._ids)
            request.term = 1
        data = encode_requests(requests)
        began = time.process_time()
        leader.dispatcher.submit(7, decode_requests(data))
        expected = sum(type(request) is not Release for request in requests)
        replies: list[Reply] = []
        # On a busy host, a turn may take only one request, and treat it as a long write.
        for _ in range(3 * len(requests) + 1):
            self._turn(began)
            replies += [reply for data in leader.sent for reply in decode_replies(data)]
            leader.sent.clear()
            if len(replies) >= expected:
                break
            began = time.process_time()
        assert len(replies) == expected
        assert all(reply.status is Status.DONE for reply in replies), replies
        return replies

    def _turn(self, began: float) -> None:
        leader = self.leader
        while leader.executor.scheduler.flush():
            pass
        leader.machine.run_pending()
        if leader.machine.writer.long_writes.writes:  # it has run, and is taken in the next turn
            leader.machine.run_pending()
        payloads = [payload for proposal in leader.posted for payload in proposal.payloads]
        first = leader.machine.replica.applied_index + 1
        entries = [Entry(index, 1, *payload) for index, payload in enumerate(payloads, first)]
        leader.posted.clear()
        if entries:
            leader.machine.apply(entries)
        middle = time.process_time()
        if entries:
            self.follower.machine.apply(entries)
        self.seconds[0] += middle - began
        self.seconds[1] += time.process_time() - middle

    def measure(self, query: str, size: int, *, managed: bool) -> list[float]:
        """Microseconds for each transaction, on the leader and on the follower."""
        rounds = []
        for _ in range(ROUNDS):
            numbers = [next(self._ids) for _ in range(size)]
            values = [
                {"id": USERS + n, "old": n * 7_919 % USERS, "name": f"user {n}"} for n in numbers
            ]
            self.seconds = [0.0, 0.0]
            self.transact(query, values, managed=managed)
            rounds.append(self.seconds)
        return [statistics.median(seconds) / size * 1e6 for seconds in zip(*rounds, strict=True)]


class _Transport:
    """What a session needs of a socket."""

    def set_write_buffer_limits(self, high: int) -> None: ...

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return default

    def __init__(self) -> None:
        self.written = 0

    def write(self, data: bytes) -> None:
        self.written += len(data)

    def is_closing(self) -> bool:
        return False

    def is_reading(self) -> bool:
        return True

    def resume_reading(self) -> None: ...

    def close(self) -> None: ...

    abort = close


class _Server:
    """Answers every request at once with the bytes of a small result."""

    def __init__(self) -> None:
        self.router: Router | None = None
        self.head = b"\x00\x03\xb1\x70\xa0\x00\x00"

    def submit(self, data: bytes) -> None:
        replies = [
            Reply(r.id, Status.DONE, 1, 0, self.head, b"", self.head, r.attempt)
            for r in decode_requests(data)
        ]
        encoded = encode_replies(replies)
        assert self.router is not None
        asyncio.get_running_loop().call_soon(
            lambda: self.router.on_replies(decode_replies(encoded))
        )


async def gateway(size: int) -> float:
    """Microseconds per request in ``size`` sessions that run one request each at a time."""
    server = _Server()
    router = Router(
        1,
        lambda _, data: server.submit(data),
        asyncio.get_running_loop(),
        replication_timeout_s=20.0,
    )
    server.router = router
    router.meet(Introduction("server", 1, 1, None, format=NEWEST))
    router.on_announcement(1, 1, 1)
    services = Services(router, Authenticator(router))
    sessions = [BoltProtocol(i, services) for i in range(size)]
    opening = bytes.fromhex("6060b017") + bytes.fromhex("00000405") + bytes(12)
    pack = Packer().pack

    def message(tag: int, *fields: Any) -> bytes:
        body = bytes((0xB0 + len(fields), tag)) + b"".join(map(pack, fields))
        return len(body).to_bytes(2, "big") + body + b"\0\0"

    transports = [_Transport() for _ in sessions]
    for session, transport in zip(sessions, transports, strict=True):
        session.connection_made(transport)  # type: ignore[arg-type]
        session.data_received(opening)
        session.data_received(message(0x01, {"user_agent": "x/1"}) + message(0x6A, {}))
    await asyncio.sleep(0.05)
    greeted = [transport.written for transport in transports]
    times = []
    for number in range(ROUNDS):
        data = [
            message(0x10, QUERY, {"id": number, "name": "a user"}, {}) + message(0x3F, {"n": -1})
            for _ in sessions
        ]
        began = time.process_time()
        for session, request in zip(sessions, data, strict=True):
            session.data_received(request)
        # Connections in the backlog are not busy yet, so only their answers show the end.
        due = sum(greeted) + 2 * len(server.head) * size * (number + 1)
        while sum(one.written for one in transports) < due and time.process_time() < began + 30:
            await asyncio.sleep(0)
        await asyncio.sleep(0)
        times.append((time.process_time() - began) / size * 1e6)
        await asyncio.sleep(0.002)
    # Each request was answered with the two messages of its reply, and not refused.
    answers = 2 * len(server.head) * ROUNDS
    written = [transport.written for transport in transports]
    assert written == [before + answers for before in greeted], "the gateway has not answered"
    for session in sessions:
        session.connection_lost(None)
    return statistics.median(times)


def main() -> None:
    warnings = structlog.make_filtering_bound_logger(logging.WARNING)
    structlog.configure(wrapper_class=warnings)
    print("| together | gateway, autocommit |\n|---:|---:|")
    for size in SIZES:
        print(f"| {size} | {asyncio.run(gateway(size)):.0f} |")
    print("\n| statement | together | leader, autocommit | follower | leader, managed | follower |")
    print("|---|---:|---:|---:|---:|---:|")
    servers = Servers()
    for (name, query), size in itertools.product(STATEMENTS.items(), SIZES):
        found = [t for way in (False, True) for t in servers.measure(query, size, managed=way)]
        print(f"| {name} | {size} | {' | '.join(f'{t:.0f}' for t in found)} |")


if __name__ == "__main__":
    main()
