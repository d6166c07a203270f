"""CPU time of one autocommit CREATE in the gateway's and in the leader's Python code.

No Ray, no sockets, no disk: a Bolt session is fed bytes and a router's replies, and a state machine
is fed batches of requests and its own proposals as committed entries. What is measured is what a
core has to do for each request on either side, in microseconds of process time, for batches of
1, 16, 64 and 256 requests.

    python benchmarks/request_path.py
"""

from __future__ import annotations

import asyncio
import logging
import statistics
import time
from typing import Any
from unittest.mock import patch

import structlog

from rayft.actors import limits
from rayft.actors.execution.query_service import QueryService
from rayft.actors.formats import NEWEST
from rayft.actors.gateway.cluster.router import Router
from rayft.actors.gateway.connections.bolt_protocol import BoltProtocol, Services
from rayft.actors.gateway.security.authentication import Authenticator
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState
from rayft.actors.rpc.codec import decode_replies, decode_requests, encode_replies, encode_requests
from rayft.actors.rpc.introduction import Introduction
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Begin, Statement
from rayft.actors.server.dispatch import Dispatcher
from rayft.actors.state_machine.events import Proposal
from rayft.actors.state_machine.log_commands import split
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.bolt.packer import Packer

QUERY = "CREATE (n:User {id: $id, name: $name})"
ROUNDS = 40


def leader(size: int) -> float:
    """Microseconds per request in dispatch, execution, encoding of answers."""
    posted: list[Any] = []
    sent: list[bytes] = []
    replica = Replica()
    service = QueryService(lambda _, replies: sent.append(encode_replies(replies)))
    machine = StateMachine(
        replica,
        service,
        post=posted.append,
        applied=lambda _: None,
        run_reads=lambda task: task(),
        new_cluster_id=lambda: "0" * 32,
        on_cluster=lambda *_: None,
        replication_timeout_ms=20_000,
    )
    dispatcher = Dispatcher(
        service,
        machine,
        run_machine=lambda task: task(),
        run_reads=lambda task: task(),
        administer=lambda event: None,
        inform=lambda request: Reply(request.id, Status.DONE),
    )
    machine.role_changed(SoftState(Role.LEADER, 1, 1))
    machine.apply([Entry(1, 1, EntryKind.NOOP, b"")])
    index = 1

    def commit() -> None:
        """Apply what was proposed, as if a majority had it."""
        nonlocal index
        entries = []
        for event in posted:
            if isinstance(event, Proposal):
                for kind, payload in event.payloads:
                    index += 1
                    entries.append(Entry(index, 1, kind, payload))
        posted.clear()
        if entries:
            machine.apply(entries)

    commit()  # the name that the first leader gives the cluster
    pack = Packer().pack
    times = []
    for number in range(ROUNDS):
        requests = [
            Begin(
                id=number * size + i + 1,
                term=1,
                autocommit=True,
                statement=Statement(QUERY, pack({"id": number * size + i, "name": f"user {i}"})),
            )
            for i in range(size)
        ]
        data = encode_requests(requests)
        began = time.process_time()
        dispatcher.submit(7, decode_requests(data))
        machine.turn()
        commit()
        times.append((time.process_time() - began) / size * 1e6)
    assert len(decode_replies(sent[-1])) == size
    assert split(b"x")
    return statistics.median(times)


class _Transport:
    """What a session needs of a socket."""

    def set_write_buffer_limits(self, high: int) -> None: ...

    def get_extra_info(self, name: str) -> None: ...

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
        while any(one.session.busy for one in sessions):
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
    print("| requests in a batch | gateway us | leader us |")
    print("|---:|---:|---:|")
    # A batch is whole here from the beginning: nobody need wait for others to join it.
    with patch.object(limits, "GATHER_SECONDS_MAX", 0.0):
        for size in (1, 16, 64, 256):
            print(f"| {size} | {asyncio.run(gateway(size)):.0f} | {leader(size):.0f} |")


if __name__ == "__main__":
    main()
