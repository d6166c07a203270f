"""Channels of real servers' ends over real sockets, without Ray: who is heard, and what is lost."""

import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pytest
import trustme
from polling import running_poller

from rayft.actors.database.rpc import channels, connection
from rayft.actors.database.rpc.channels import Channels
from rayft.actors.database.rpc.codec import decode_replies
from rayft.actors.database.rpc.connection import Connection, Encryption
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import (
    CallerKind,
    FrameKind,
    FrameReader,
    Greeting,
    encode_frame,
)
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.traffic import Traffic

pytestmark = pytest.mark.extended(needs="whole servers")

GATEWAY = 77


def eventually(probe: Callable[[], object]) -> None:
    deadline = time.monotonic() + 20
    while not probe():
        assert time.monotonic() < deadline, "it does not happen"
        time.sleep(0.005)


class Mailbox:
    def __init__(self) -> None:
        self.delivered: list[bytes] = []
        self.submitted: list[tuple[int, bytes, int, int]] = []
        self.replied: list[int] = []
        self.lost_sight: list[int] = []

    def deliver(self, data: bytes) -> None:
        self.delivered.append(data)

    def submit(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        self.submitted.append((gateway, data, stream, number))

    def taken(self, gateway: int) -> int:
        return self.submitted[-1][3] if self.submitted else 0

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        self.replied += [reply.id for reply in replies]

    def unreachable(self, peer: int) -> None:
        self.lost_sight.append(peer)


class Server:
    def __init__(self, server_id: int, port: int = 0) -> None:
        self.mailbox = Mailbox()
        self.channels = Channels(server_id, self.mailbox, running_poller(), self.mailbox.reply)
        self.channels.listen("127.0.0.1", port)

    def dial(
        self, secret: bytes | None = None, *, caller: CallerKind = CallerKind.GATEWAY
    ) -> Connection:
        greeting = Greeting.new(caller, GATEWAY, 5)
        endpoints = self.channels.endpoints[-1:]
        connection = dial(endpoints, secret or self.channels.secret, greeting)
        assert connection is not None
        return connection


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


@pytest.fixture
def certificates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As ``SECURITY.md`` says."""
    authority = trustme.CA()
    certificate = authority.issue_cert("127.0.0.1")
    authority.cert_pem.write_to_path(tmp_path / "ca.crt")
    certificate.private_key_pem.write_to_path(tmp_path / "host.key")
    certificate.cert_chain_pems[0].write_to_path(tmp_path / "host.crt")
    monkeypatch.setenv("RAY_USE_TLS", "1")
    monkeypatch.setenv("RAY_TLS_CA_CERT", str(tmp_path / "ca.crt"))
    monkeypatch.setenv("RAY_TLS_SERVER_CERT", str(tmp_path / "host.crt"))
    monkeypatch.setenv("RAY_TLS_SERVER_KEY", str(tmp_path / "host.key"))


@pytest.fixture(params=["unix", "tcp", "tls"])
def server(request: pytest.FixtureRequest) -> Iterator[Server]:
    if request.param == "tls":
        request.getfixturevalue("certificates")
    if request.param == "unix" and not connection.HAS_UNIX_SOCKETS:
        pytest.skip("no abstract Unix sockets here")
    one = Server(1, 0 if request.param == "unix" else free_port())
    eventually(lambda: _answers(one))
    yield one


def _answers(server: Server) -> bool:
    opened = connection.open_socket(server.channels.endpoints[-1])
    if opened is not None:
        opened.close()
    return opened is not None


def test_servers_send_one_way_each_and_find_each_other_again(server: Server) -> None:
    other = Server(2)
    other.channels.connect(1, server.channels.endpoints[-1:], server.channels.secret)
    eventually(lambda: len(other.channels._peers) == len(Traffic))
    assert other.channels.send(1, b"first", Traffic.BULK)
    large = bytes(range(256)) * 40_000
    assert other.channels.send(1, large, Traffic.BULK)
    eventually(lambda: server.mailbox.delivered == [b"first", large])
    other.channels._peers[1, Traffic.BULK].close()
    eventually(lambda: other.mailbox.lost_sight == [1])
    eventually(lambda: other.channels.send(1, b"again", Traffic.BULK))
    eventually(lambda: server.mailbox.delivered[-1] == b"again")
    other.channels.forget(1)
    eventually(lambda: not other.channels.send(1, b"never", Traffic.BULK))


def test_a_heartbeat_passes_bulk_data_that_is_stuck(server: Server) -> None:
    other = Server(2)
    other.channels.connect(1, server.channels.endpoints[-1:], server.channels.secret)
    eventually(lambda: len(other.channels._peers) == len(Traffic))
    stuck, large = other.channels._peers[1, Traffic.BULK], bytes(2**20)
    stuck._writer = threading.Thread()  # so the backlog is never written
    stuck._backlog.append(memoryview(b""))
    assert other.channels.send(1, large, Traffic.BULK)
    assert other.channels.send(1, b"heartbeat", Traffic.CONTROL)
    eventually(lambda: server.mailbox.delivered == [b"heartbeat"])
    other.channels.forget(1)


def test_a_gateway_asks_and_is_answered(server: Server) -> None:
    gateway = server.dial()
    gateway.send(encode_frame(FrameKind.REQUESTS, 3, 0, b"asked"))
    eventually(lambda: server.mailbox.submitted == [(GATEWAY, b"asked", 5, 3)])
    assert server.channels.reply(GATEWAY, [Reply(8, Status.DONE, body=b"row")])
    (frame,) = FrameReader().feed(gateway.receive())
    assert (frame.kind, frame.acknowledged) == (FrameKind.REPLIES, 3)
    assert [(r.id, r.body) for r in decode_replies(frame.message)] == [(8, b"row")]


def test_replies_that_may_be_lost_are_sent_again(server: Server) -> None:
    gateway = server.dial()
    eventually(lambda: server.channels.reply(GATEWAY, [Reply(1, Status.DONE)]))
    for identity in (2, 3):
        server.channels.reply(GATEWAY, [Reply(identity, Status.DONE)])
    gateway.send(encode_frame(FrameKind.ACKNOWLEDGEMENT, 0, 1))
    gateway.send(encode_frame(FrameKind.REQUESTS, 1, 1, b""))
    eventually(lambda: server.mailbox.submitted)
    gateway.release()
    eventually(lambda: server.mailbox.replied == [2, 3])
    assert not server.channels.reply(GATEWAY, [Reply(4, Status.DONE)])


def test_who_does_not_read_holds_up_nobody(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channels, "UNREAD_BYTES_MAX", 2**20)
    gateway = server.dial()
    eventually(lambda: server.channels.reply(GATEWAY, [Reply(0, Status.DONE)]))
    for identity in range(1, 60):
        assert server.channels.reply(GATEWAY, [Reply(identity, Status.DONE, body=bytes(2**16))])
    reader, came = FrameReader(), []
    while len(came) < 60:
        for frame in reader.feed(gateway.receive()):
            came += decode_replies(frame.message)
    assert [reply.id for reply in came] == list(range(60))
    assert [r.status for r in came if not r.body][1:] == [Status.LOST] * 43


@pytest.mark.parametrize("said", [b"GET / HTTP/1.1\r\n\r\n" * 5, bytes(57), b"\x16\x03\x01" * 40])
def test_unauthenticated_connections_are_not_heard(server: Server, said: bytes) -> None:
    caller = connection.open_socket(server.channels.endpoints[-1])
    assert caller is not None
    with caller:
        caller.settimeout(20)
        caller.sendall(said)
        assert _rest(caller) in (b"", b"\x15\x03")  # TLS says why: an alert
    assert not server.mailbox.submitted


def test_a_wrong_secret_is_noticed_by_either_end(server: Server) -> None:
    greeting = Greeting.new(CallerKind.SERVER, 3)
    assert dial(server.channels.endpoints[-1:], bytes(32), greeting) is None
    caller = connection.open_socket(server.channels.endpoints[-1])
    assert caller is not None
    with caller:  # one that does not mind what the server says
        one = Connection(caller, _encryption(caller))
        one.send(greeting.encode())
        one.receive_exactly(64)
        one.send(bytes(32) + encode_frame(FrameKind.PEER, 0, 0, b"vote"))
        assert one.receive() == b""
    assert not server.mailbox.delivered


def _encryption(opened: socket.socket) -> Encryption | None:
    if not connection.is_encrypted(opened.family):
        return None
    encryption = Encryption("127.0.0.1")
    encryption.shake_hands(opened)
    return encryption


def test_systems_without_abstract_sockets_use_loopback(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channels, "HAS_UNIX_SOCKETS", False)
    server = Server(1)
    (endpoint,) = server.channels.endpoints
    assert endpoint.startswith("tcp:127.0.0.1:")
    server.dial().release()


def test_tls_wants_a_certificate_of_the_cluster(certificates: None) -> None:
    server = Server(1, free_port())
    eventually(lambda: _answers(server))
    caller = connection.open_socket(server.channels.endpoints[-1])
    assert caller is not None
    context = ssl.create_default_context(cafile=os.environ["RAY_TLS_CA_CERT"])
    with (
        caller,
        context.wrap_socket(caller, server_hostname="127.0.0.1") as encrypted,
        pytest.raises(OSError, match="certificate required"),
    ):
        encrypted.recv(64)


def _rest(caller: socket.socket) -> bytes:
    """The first bytes of what is said before the end."""
    data = b""
    try:
        while piece := caller.recv(100):
            data += piece
    except ConnectionResetError:
        pass
    return data[:2]


def test_who_says_nothing_is_turned_out(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channels, "UNAUTHENTICATED_MAX", 4)
    callers = [connection.open_socket(server.channels.endpoints[-1]) for _ in range(5)]
    assert callers[0] is not None
    callers[0].settimeout(20)
    assert callers[0].recv(1) == b"", "the oldest goes when there are too many"
    server.dial().release()
    monkeypatch.setattr(channels, "UNAUTHENTICATED_SECONDS_MAX", 0.0)
    for caller in callers[1:]:
        assert caller is not None
        caller.settimeout(20)
        assert caller.recv(1) == b""


def test_threads_that_send_at_once_do_not_mix_their_messages(server: Server) -> None:
    other = Server(2)
    other.channels.connect(1, server.channels.endpoints[-1:], server.channels.secret)
    eventually(lambda: len(other.channels._peers) == len(Traffic))
    other.channels.send(1, b"", Traffic.BULK)

    def send(letter: int) -> None:
        for _ in range(50):
            assert other.channels.send(1, bytes([letter]) * 30_000, Traffic.BULK)

    threads = [threading.Thread(target=send, args=(letter,)) for letter in b"abcd"]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    eventually(lambda: len(server.mailbox.delivered) == 201)
    assert all(len(set(message)) == 1 for message in server.mailbox.delivered[1:])


def test_a_server_that_never_answers_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rayft.actors.database.rpc.dial.CONNECT_SECONDS_MAX", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        endpoint = f"tcp:127.0.0.1:{frozen.getsockname()[1]}"
        assert dial([endpoint], bytes(32), Greeting.new(CallerKind.SERVER, 3)) is None
