"""Bolt in the frames of a WebSocket."""

import json
import os
import socket
import ssl
import struct
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.frames import Frame, Opcode
from websockets.sync.client import ClientConnection, connect

from rayft.actors.database.gateway.connections.websocket import may_connect
from tests.servers.gateway.conftest import Pair
from tests.servers.gateway.running import GatewayProcess
from tests.servers.gateway.wire import HANDSHAKE, HELLO, LOGON, PULL, message, run

pytestmark = pytest.mark.extended(needs="subprocesses")

VERSION = bytes((0, 0, 4, 5))
RECORD_ONE = bytes.fromhex("0004 b171 9101 0000")


def socket_to(gateway: GatewayProcess, **options: Any) -> ClientConnection:
    return connect(f"ws://127.0.0.1:{gateway.port}", **options)


def receive(client: ClientConnection, wanted: bytes) -> bytes:
    """What has come when it holds ``wanted``, in however many frames."""
    data = b""
    while wanted not in data:
        frame = client.recv(timeout=60)
        assert isinstance(frame, bytes)
        data += frame
    return data


def log_in(client: ClientConnection) -> None:
    client.send(HANDSHAKE)
    receive(client, VERSION)
    client.send(HELLO + LOGON)
    receive(client, b"bolt-")


def asks(client: ClientConnection) -> None:
    client.send(run("RETURN 1") + PULL)
    receive(client, RECORD_ONE)


def closes(client: ClientConnection, code: int) -> None:
    with pytest.raises(ConnectionClosed) as caught:
        while True:
            client.recv(timeout=60)
    assert caught.value.rcvd is not None
    assert caught.value.rcvd.code == code


def test_a_query(gateway: GatewayProcess) -> None:
    with socket_to(gateway) as client:
        log_in(client)
        asks(client)
        assert client.ping().wait(60)


def test_however_the_bytes_are_cut(gateway: GatewayProcess) -> None:
    with socket_to(gateway) as client:
        client.send([bytes((byte,)) for byte in HANDSHAKE])  # fragments of one message
        receive(client, VERSION)
        for byte in HELLO + LOGON:
            client.send(bytes((byte,)))
        receive(client, b"bolt-")
        client.send([run("RETURN 1")[:9], b"", run("RETURN 1")[9:] + PULL])
        receive(client, RECORD_ONE)


def test_large_results_and_parameters(gateway: GatewayProcess) -> None:
    with socket_to(gateway, max_size=None) as client:
        log_in(client)
        client.send(run("rows 20000") + PULL)
        size = 0
        while b"neo4j" not in (frame := client.recv(timeout=60))[-40:]:
            size += len(frame)
        assert size + len(frame) > 20_000_000
        parameters = {"text": "x" * 60_000}
        client.send(message(0x10, "RETURN 1", parameters, {}) + PULL)
        receive(client, RECORD_ONE)


def test_encrypted(tmp_path: Path, pair: Pair) -> None:
    files = {"certificate_file": str(pair.certificate), "key_file": str(pair.key)}
    with GatewayProcess(tmp_path, **files, plain=False) as gateway:
        context = ssl.create_default_context(cafile=str(pair.authority))
        # This client reads and writes in two threads, and can hang at the tickets of TLS 1.3.
        older = ssl.create_default_context(cafile=str(pair.authority))
        older.maximum_version = ssl.TLSVersion.TLSv1_2
        with connect(f"wss://127.0.0.1:{gateway.port}", ssl=older) as client:
            log_in(client)
            asks(client)
        url = f"https://127.0.0.1:{gateway.port}/"
        with urllib.request.urlopen(url, context=context) as answer:
            assert json.load(answer)["bolt_direct"] == f"bolt+s://127.0.0.1:{gateway.port}"


def test_a_subprotocol_that_is_offered_is_taken(gateway: GatewayProcess) -> None:
    """Browsers end a connection whose server picks none."""
    with socket_to(gateway, subprotocols=["bolt", "other"]) as client:
        assert client.subprotocol == "bolt"


def test_text_is_refused(gateway: GatewayProcess) -> None:
    with socket_to(gateway) as client:
        client.send("MATCH (n) RETURN n")
        closes(client, 1003)


def test_a_stranger_may_send_small_frames_only(gateway: GatewayProcess) -> None:
    with socket_to(gateway) as client:
        client.send(HANDSHAKE + os.urandom(100_000))
        closes(client, 1009)


def test_pings_whose_answers_nobody_reads(gateway: GatewayProcess) -> None:
    before = gateway.memory_bytes()
    with socket_to(gateway) as client:
        log_in(client)
        ping = Frame(Opcode.PING, b"x" * 125).serialize(mask=True, extensions=[])
        raw = client.socket
        request = Frame(Opcode.BINARY, run("rows 1000000") + PULL).serialize(mask=True)
        raw.sendall(request)
        time.sleep(1.0)  # rows fill all buffers on the way, which pongs would do slowly
        with pytest.raises(OSError):
            while True:
                raw.sendall(ping * 1_000)
    assert gateway.memory_bytes() - before < 50 * 2**20


def test_pages_of_other_sites_are_refused(tmp_path: Path) -> None:
    with GatewayProcess(tmp_path, origins=["https://browser.example"]) as gateway:
        with socket_to(gateway, origin="https://browser.example") as client:
            log_in(client)
        with pytest.raises(InvalidStatus) as caught, socket_to(gateway, origin="https://evil.com"):
            pass
        assert caught.value.response.status_code == 403
        assert b"--bolt_allowed_origins=https://evil.com" in caught.value.response.body


@pytest.mark.parametrize(
    ("origin", "allowed", "may"),
    [
        (None, (), True),
        ("http://localhost:5005", (), True),
        ("https://127.0.0.1", (), True),
        ("http://[::1]:80", (), True),
        ("null", (), False),
        ("http://localhost.evil.com", (), False),
        ("http://127.0.0.1.evil.com", (), False),
        ("https://a.org", (), False),
        ("https://a.org", ("https://a.org",), True),
        ("https://a.org.evil.com", ("https://a.org",), False),
        ("https://a.org", ("*",), True),
    ],
)
def test_who_may_connect(origin: str | None, allowed: tuple[str, ...], may: bool) -> None:
    assert may_connect(origin, allowed) is may


def test_a_client_that_closes(gateway: GatewayProcess) -> None:
    with socket_to(gateway) as client:
        # Old versions of the client cannot close while an answer is unread.
        client.send(HANDSHAKE)
        receive(client, VERSION)
        client.send(HELLO)
        receive(client, b"bolt-")
        client.close()
    assert client.protocol.close_code == 1000


def test_clients_that_vanish(gateway: GatewayProcess) -> None:
    for _ in range(5):
        with socket_to(gateway) as client:
            log_in(client)
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.socket.shutdown(socket.SHUT_RD)  # or the client's thread keeps it open
            client.socket.close()  # a reset, without a closing frame
        with socket_to(gateway) as other:
            log_in(other)
            asks(other)
    assert "Task exception" not in gateway.log()
