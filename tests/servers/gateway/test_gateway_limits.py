"""Clients that want too much, or nothing: they are bounded, and the others do not notice."""

import resource
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from neo4j.exceptions import TransientError

from tests.servers.gateway.running import GatewayProcess, eventually
from tests.servers.gateway.wire import (
    HANDSHAKE,
    HELLO,
    PULL,
    SUCCESS,
    log_in,
    read_message,
    run,
)

pytestmark = pytest.mark.extended(needs="subprocesses")

MEBIBYTE = 2**20


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def is_closed(client: socket.socket) -> bool:
    """Whether the gateway has ended a connection on which it has nothing to say."""
    client.setblocking(False)
    try:
        return client.recv(1) == b""
    except BlockingIOError:
        return False
    except ConnectionError:
        return True


def answers(client: socket.socket) -> None:
    client.sendall(run("RETURN 1") + PULL)
    assert read_message(client)[0] == SUCCESS
    while read_message(client)[0] != SUCCESS:
        pass


def test_ten_thousand_that_never_log_in(gateway: GatewayProcess, stack: ExitStack) -> None:
    """Silent, in half a handshake, or before HELLO: the gateway goes on answering all others."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    count = min(10_000, hard - 500) if hard != resource.RLIM_INFINITY else 10_000
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, count + 500), hard))
    old = stack.enter_context(log_in(gateway.address))
    openings = (b"", HANDSHAKE[:7], HANDSHAKE, HANDSHAKE + HELLO[:9], b"\x16\x03\x01", b"GET / HT")
    strangers = []
    for number in range(count):
        stranger = stack.enter_context(socket.create_connection(gateway.address, timeout=60))
        strangers.append(stranger)
        try:
            stranger.sendall(openings[number % len(openings)])
        except ConnectionError:
            pass  # turned out already
        if number % 500 == 0:
            answers(old)
            with log_in(gateway.address) as new:
                answers(new)
    eventually(lambda: is_closed(strangers[0]), "the first ones are turned out")
    assert gateway.memory_bytes() < 400 * MEBIBYTE
    answers(old)


def chunk(body: bytes) -> bytes:
    return len(body).to_bytes(2, "big") + body


HELLO_WITH = b"\xb1\x01\xa1\x81a"  # {a: ...}
BOMBS = {
    "depth": chunk(HELLO_WITH + b"\x91" * 8_000 + b"\xc0") + b"\0\0",
    "elements": chunk(HELLO_WITH + b"\xd5\x1f\x00" + b"\xa0" * 0x1F00) + b"\0\0",
    "a list of two thousand million": chunk(HELLO_WITH + b"\xd6\x7f\xff\xff\xff") + b"\0\0",
    "a map of two thousand million": chunk(HELLO_WITH + b"\xda\x7f\xff\xff\xff") + b"\0\0",
    "a string of two thousand million": chunk(HELLO_WITH + b"\xd2\x7f\xff\xff\xff") + b"\0\0",
    "a message without end": chunk(b"\xb1" * 4_000) * 10_000,
    "requests without end": HELLO + run("RETURN 1") * 100_000,
}


@pytest.mark.parametrize("bomb", BOMBS)
def test_bombs_before_the_login(gateway: GatewayProcess, bomb: str) -> None:
    """The connection ends, with a reason if there is somebody to read it; little is held."""
    before = gateway.memory_bytes()
    with log_in(gateway.address) as other:
        for _ in range(20):
            with socket.create_connection(gateway.address, timeout=60) as client:
                try:
                    client.sendall(HANDSHAKE + BOMBS[bomb])
                    while client.recv(4_096):
                        pass
                except ConnectionError:
                    pass
            answers(other)
    assert gateway.memory_bytes() - before < 10 * MEBIBYTE


def test_who_does_not_log_in_in_time(tmp_path: Path, stack: ExitStack) -> None:
    """One byte now and then does not help, nor does a request that is answered."""
    limits = {"AUTHENTICATION_SECONDS_MAX": 0.5}
    gateway = stack.enter_context(GatewayProcess(tmp_path, limits=limits))
    client = stack.enter_context(log_in(gateway.address))
    silent = stack.enter_context(socket.create_connection(gateway.address))
    greeted = stack.enter_context(socket.create_connection(gateway.address))
    greeted.sendall(HANDSHAKE + HELLO)
    drip = stack.enter_context(socket.create_connection(gateway.address))
    ended = threading.Event()

    def send_drops() -> None:
        try:
            for byte in HANDSHAKE + HELLO[:-1] * 10_000:
                drip.sendall(bytes((byte,)))
                ended.wait(0.05)
        except OSError:
            ended.set()

    threading.Thread(target=send_drops, daemon=True).start()
    eventually(lambda: is_closed(silent), "who says nothing is disconnected")
    greeted.settimeout(60)
    with pytest.raises(ConnectionError):
        while greeted.recv(1_000):
            pass
        raise ConnectionError
    assert ended.wait(60), "who drips is disconnected"
    answers(client)


def test_a_full_house(tmp_path: Path, stack: ExitStack) -> None:
    settings = {"connections_max": 3, "connections_per_address_max": 2}
    gateway = stack.enter_context(GatewayProcess(tmp_path, **settings))
    first = log_in(gateway.address)
    stack.enter_context(log_in(gateway.address))
    with gateway.driver() as driver:
        with pytest.raises(TransientError, match=r"2 clients of 127.*--bolt_connections"):
            driver.verify_connectivity()
        first.close()
        eventually(lambda: _connects(driver), "there is room again")


def _connects(driver: object) -> bool:
    try:
        driver.verify_connectivity()  # type: ignore[attr-defined]
    except TransientError:
        return False
    return True


def test_who_does_not_read(gateway: GatewayProcess, stack: ExitStack) -> None:
    """A gigabyte each is asked for, at once or by many queries; little of it comes to be."""
    before = gateway.memory_bytes()
    lazy = [stack.enter_context(log_in(gateway.address)) for _ in range(20)]
    for number, client in enumerate(lazy):
        if number % 2:
            client.sendall(run("rows 1000000") + PULL)
        else:
            client.sendall((run("rows 200") + PULL) * 5_000)
    with log_in(gateway.address) as other:
        for _ in range(200):
            answers(other)
    assert gateway.memory_bytes() - before < 50 * MEBIBYTE


def test_who_does_nothing_or_does_not_read_is_disconnected(
    tmp_path: Path, stack: ExitStack
) -> None:
    gateway = stack.enter_context(GatewayProcess(tmp_path, idle_seconds_max=0.5))
    waits = stack.enter_context(log_in(gateway.address))
    waits.sendall(run("wait") + PULL)
    idle = stack.enter_context(log_in(gateway.address))
    lazy = stack.enter_context(log_in(gateway.address))
    lazy.sendall(run("rows 1000000") + PULL)
    eventually(lambda: is_closed(idle), "who does nothing is disconnected")
    eventually(lambda: "does not read" in gateway.log(), "who does not read, too")
    assert not is_closed(waits), "who waits for us is not idle"
