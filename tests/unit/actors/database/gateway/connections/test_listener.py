"""Ports: shared by processes of one gateway, and by nobody else."""

import asyncio
import socket

import pytest

from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.database.gateway.connections.admission import Admission
from rayft.actors.database.gateway.connections.listener import Listener, is_http


def listener() -> Listener:
    admission = Admission(unauthenticated_max=9, clients_max=9, clients_per_address_max=9)
    return Listener(DEFAULT_BOLT, admission, lambda slot, first, encrypted: asyncio.Protocol())


@pytest.mark.parametrize("theirs_is_shared", [True, False])
def test_a_port_of_another_database_is_not_shared(theirs_is_shared: bool) -> None:
    async def test() -> None:
        theirs, first, second = listener(), listener(), listener()
        port = await theirs.open("127.0.0.1", 0, shared=theirs_is_shared)
        with pytest.raises(OSError):
            await first.open("127.0.0.1", port, shared=True, first=True)
        theirs.close()
        assert await first.open("127.0.0.1", port, shared=True, first=True) == port
        assert await second.open("127.0.0.1", port, shared=True, first=False) == port
        first.close()
        second.close()

    asyncio.run(test())


def test_the_wildcard_of_ipv6_includes_ipv4(monkeypatch: pytest.MonkeyPatch) -> None:
    """No socket is bound to it here, since that would open a port to the network."""
    places = []

    def on_loopback(place: tuple[str, int], **_: object) -> socket.socket:
        places.append(place[0])
        return create_server(("127.0.0.1", 0))

    async def test() -> None:
        both = listener()
        await both.open("::", 7687)
        both.close()

    create_server = socket.create_server
    monkeypatch.setattr(socket, "create_server", on_loopback)
    asyncio.run(test())
    assert sorted(places) == ["0.0.0.0", "::"]


@pytest.mark.parametrize(
    ("first", "http"), [(b"GET /", True), (b"P", True), (b"\x60", False), (b"\x16\x03", False)]
)
def test_the_first_byte_tells(first: bytes, http: bool) -> None:
    assert is_http(first) is http
