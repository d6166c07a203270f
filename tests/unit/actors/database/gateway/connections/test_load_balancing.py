"""Which of a gateway's processes serves a connection, and who counts it."""

import asyncio
import secrets
import sys
from collections.abc import Callable
from dataclasses import replace

import pytest

from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT, BoltSettings
from rayft.actors.database.gateway.connections import load_balancing
from rayft.actors.database.gateway.connections.admission import Admission, ConnectionSlot
from rayft.actors.database.gateway.connections.listener import Listener
from rayft.actors.database.gateway.connections.load_balancing import (
    KEPT_MIN,
    Sibling,
    meeting_place,
)

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has several processes")
BOLT = b"\x60\x60\xb0\x17"


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(load_balancing, "OFFER_SECONDS", 30.0)


class Naming(asyncio.Protocol):
    """Answers with the name of its process, and with what it has received."""

    def __init__(self, name: bytes, slot: ConnectionSlot, *_: object) -> None:
        self._name = name
        self._slot = slot

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._slot.mark_logged_in()

    def data_received(self, data: bytes) -> None:
        self._transport.write(self._name + data)

    def connection_lost(self, error: Exception | None) -> None:
        self._slot.leave()


class Processes:
    """A first process, A, and its siblings, all in one event loop."""

    async def start(self, siblings: bytes, clients_max: int = 100) -> Processes:
        self.first, place = self._listener(b"A", clients_max), meeting_place(secrets.token_hex())
        self.port = await self.first.open("127.0.0.1", 0)
        self.first.balance_at(place)
        self.siblings = [Sibling(place, self._listener(bytes([n]), 100).take) for n in siblings]
        self.clients: list[asyncio.StreamWriter] = []
        for sibling in self.siblings:
            sibling.connect()
        await until(lambda: len(self.first.balancer._siblings) == len(siblings))
        return self

    @staticmethod
    def _listener(name: bytes, most: int) -> Listener:
        admission = Admission(
            unauthenticated_max=99, clients_max=most, clients_per_address_max=most
        )
        return Listener(DEFAULT_BOLT, admission, lambda *greeted: Naming(name, *greeted))

    async def connect(self, count: int, first: bytes = BOLT) -> str:
        """Open connections, and return the names of the processes that serve them."""
        names = b""
        for _ in range(count):
            reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
            writer.write(first)
            names += (answer := await reader.readexactly(1 + len(first)))[:1]
            assert answer[1:] == first
            self.clients.append(writer)
        return names.decode()

    async def stop(self) -> None:
        for client in self.clients:
            client.close()
        await until(lambda: self.first.admission.counts() == (0, 0))
        for end in (*self.siblings, self.first):
            end.close()
        await until(lambda: not self.first.balancer._siblings)


async def until(is_true: Callable[[], bool]) -> None:
    async with asyncio.timeout(30):
        while not is_true():
            await asyncio.sleep(0)


def test_plain_bolt_is_spread_evenly_and_counted_by_the_first_process() -> None:
    async def test() -> None:
        gateway = await Processes().start(b"BC")
        names = await gateway.connect(15)
        assert names.startswith("A" * KEPT_MIN) and sorted(names) == sorted("ABC" * 5)
        assert await gateway.connect(3, b"POST /") == "AAA"
        assert gateway.first.admission.counts() == (0, 18)
        await gateway.stop()

    asyncio.run(test())


def test_the_workers_of_an_older_command_go_on_sharing_their_port() -> None:
    settings = replace(DEFAULT_BOLT, processes=4, secret="drawn")
    older = object.__new__(BoltSettings)
    older.__setstate__(settings.__getstate__()[:-2])
    assert settings.has_balancer and older.processes == 4 and not older.has_balancer


def test_near_its_limit_a_gateway_passes_no_connection() -> None:
    async def test() -> None:
        gateway = await Processes().start(b"B", clients_max=12)
        assert await gateway.connect(12) == "AAAABBAAAAAA"
        assert gateway.first.admission.refusal("127.0.0.1")
        await gateway.stop()

    asyncio.run(test())


def test_the_first_process_goes_on_without_a_sibling_and_takes_it_back() -> None:
    async def test() -> None:
        gateway = await Processes().start(b"B")
        assert await gateway.connect(6) == "AAAABB"
        gateway.siblings[0].close()
        await until(lambda: gateway.first.admission.counts() == (0, 4))
        assert await gateway.connect(2) == "AA"
        gateway.siblings[0].connect()
        await until(lambda: bool(gateway.first.balancer._siblings))
        assert await gateway.connect(1) == "B"
        await gateway.stop()

    asyncio.run(test())


def test_a_paused_sibling_is_passed_over_until_it_answers(monkeypatch) -> None:
    async def test() -> None:
        gateway, loop = await Processes().start(b"B"), asyncio.get_running_loop()
        (sibling,) = gateway.siblings
        loop.remove_reader(sibling._link)
        monkeypatch.setattr(load_balancing, "OFFER_SECONDS", 0.01)
        assert await gateway.connect(5) == "AAAAA"
        monkeypatch.setattr(load_balancing, "OFFER_SECONDS", 300.0)
        assert await gateway.connect(3) == "AAA"
        loop.add_reader(sibling._link, sibling._receive, sibling._link)
        await until(lambda: not gateway.first.balancer._silent)
        assert await gateway.connect(2) == "BB" and gateway.first.admission.counts() == (0, 10)
        await gateway.stop()

    asyncio.run(asyncio.wait_for(test(), 30))


def test_connections_that_come_together_are_spread_and_keep_to_the_limit() -> None:
    async def test() -> None:
        gateway = await Processes().start(b"BC", clients_max=40)
        names = await asyncio.gather(*(gateway.connect(1) for _ in range(30)))
        assert set(names) == set("ABC") and names.count("A") > 10
        await gateway.stop()

    asyncio.run(test())


def test_a_sibling_gives_up_a_question_that_the_first_process_does_not_answer(monkeypatch):
    monkeypatch.setattr(load_balancing, "QUESTION_SECONDS_MAX", 0.05)

    async def main():
        place, asked = meeting_place(secrets.token_hex()), []

        async def never(question):
            asked.append(question)
            await asyncio.Event().wait()

        answering = asyncio.create_task(load_balancing.answer_siblings(place, never))
        while not asked:
            assert await load_balancing.ask_first(place, b"who?") == b""
            await asyncio.sleep(0)
        answering.cancel()

    asyncio.run(asyncio.wait_for(main(), 30))
