"""A broken connection is no death: who is behind a partition is looked for until it is over.

Ray answers a pending call with ``ActorUnavailableError`` when the connection to a process breaks,
and with ``ActorDiedError`` when it knows that the process has ended. The handles here do the same
on demand.
"""

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest
from ray.exceptions import ActorDiedError, ActorUnavailableError

from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES
from rayft.actors.database.gateway import gateway
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.gateway.gateway import Gateway
from rayft.actors.database.rpc import transport
from rayft.actors.database.rpc.cluster_name import NO_NAME
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions
from rayft.actors.database.rpc.transport import Transport
from rayft.actors.raft.ready import Role


class Method:
    def __init__(self, call: Callable[[], Any]) -> None:
        self.remote = call


class Call(Future[Any]):
    """What Ray returns for a call."""

    def future(self) -> Future[Any]:
        return self


class Handle:
    """An actor's handle; each call waits until the test says how it ends."""

    def __init__(self, new_call: Callable[[], Any] = Call) -> None:
        self.watches: list[Any] = []
        self.looks: list[Any] = []
        self.watch = Method(lambda: self._call(self.watches, new_call))
        self.describe = Method(lambda: self._call(self.looks, new_call))

    @staticmethod
    def _call(calls: list[Any], new_call: Callable[[], Any]) -> Any:
        calls.append(new_call())
        return calls[-1]


def unavailable() -> ActorUnavailableError:
    return ActorUnavailableError("the connection broke", None)


class Watcher(Transport):
    """A transport whose thread is the test, one turn at a time."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.heard: list[str] = []
        super().__init__(
            1,
            on_down=lambda peer: self.heard.append(f"down {peer}"),
            on_unreachable=lambda peer: self.heard.append(f"unreachable {peer}"),
            on_gateway_down=lambda key: self.heard.append(f"gateway down {key}"),
            on_gateway_back=lambda: self.heard.append("gateway back"),
        )
        monkeypatch.setattr(transport, "PROBE_INTERVAL_SECONDS", 0.0)

    def sees(self, other: Introduction) -> None:
        """Somebody is introduced, and answers."""
        self.meet(other)
        other.handle.looks.pop().set_result({})
        self.turn()

    def turn(self) -> None:
        self._probe_unreachable()
        while not self._ended_calls.empty():
            self._on_call_ended(self._ended_calls.get())


@pytest.fixture
def watcher(monkeypatch: pytest.MonkeyPatch) -> Watcher:
    return Watcher(monkeypatch)


def test_a_server_behind_a_partition_is_kept_and_watched_again(watcher: Watcher) -> None:
    handle = Handle()
    watcher.sees(Introduction("server", 2, 1, handle))
    handle.watches[0].set_exception(unavailable())
    watcher.turn()
    assert watcher.heard == ["unreachable 2"]
    assert watcher._peers[2].handle is handle

    watcher.turn()
    handle.looks[0].set_exception(unavailable())
    watcher.turn()
    watcher.turn()
    assert watcher.heard == ["unreachable 2"], "it is said once"
    handle.looks[1].set_result({"kind": "server"})
    watcher.turn()
    assert len(handle.watches) == 2

    handle.watches[1].set_exception(ActorDiedError())
    watcher.turn()
    assert watcher.heard == ["unreachable 2", "down 2"]
    assert 2 not in watcher._peers


def test_who_has_not_answered_yet_is_not_connected(watcher: Watcher) -> None:
    handle = Handle()
    watcher.meet(Introduction("server", 2, 4, handle))
    watcher.turn()
    assert watcher.connected() == ()
    handle.looks[0].set_result({})
    watcher.turn()
    assert watcher.connected() == ((2, 4),)
    handle.watches[0].set_exception(unavailable())
    watcher.turn()
    assert watcher.connected() == ()


def test_a_server_that_dies_before_it_answers_is_down(watcher: Watcher) -> None:
    handle = Handle()
    watcher.meet(Introduction("server", 2, 1, handle))
    handle.looks[0].set_exception(ActorDiedError())
    watcher.turn()
    assert watcher.heard == ["down 2"]


def test_a_server_that_died_behind_a_partition_is_down(watcher: Watcher) -> None:
    handle = Handle()
    watcher.sees(Introduction("server", 2, 1, handle))
    handle.watches[0].set_exception(unavailable())
    watcher.turn()
    watcher.turn()
    handle.looks[0].set_exception(ActorDiedError())
    watcher.turn()
    assert watcher.heard == ["unreachable 2", "down 2"]


def test_the_late_news_of_an_older_life_is_not_about_the_new_one(watcher: Watcher) -> None:
    old, new = Handle(), Handle()
    watcher.sees(Introduction("server", 2, 1, old))
    watcher.sees(Introduction("server", 2, 2, new))
    old.watches[0].set_exception(ActorDiedError())
    watcher.turn()
    assert watcher.heard == []
    assert watcher._peers[2].handle is new


def test_nobody_looks_for_a_life_that_was_replaced(watcher: Watcher) -> None:
    old, new = Handle(), Handle()
    watcher.sees(Introduction("server", 2, 1, old))
    old.watches[0].set_exception(unavailable())
    watcher.turn()
    watcher.sees(Introduction("server", 2, 2, new))
    watcher.turn()
    assert old.looks == []
    assert watcher._peers[2].handle is new


def test_a_gateway_that_is_back_is_told_who_leads(watcher: Watcher) -> None:
    handle = Handle()
    watcher.sees(Introduction("gateway", 2, 1, handle, key=77))
    handle.watches[0].set_exception(unavailable())
    watcher.turn()
    assert watcher.heard == []
    watcher.turn()
    handle.looks[0].set_result({"kind": "gateway"})
    watcher.turn()
    assert watcher.heard == ["gateway back"]
    assert 77 in watcher._gateways


# --- The gateway's side ---------------------------------------------------------------------------


def in_gateway(
    monkeypatch: pytest.MonkeyPatch, test: Callable[[Gateway], Coroutine[Any, Any, None]]
) -> None:
    monkeypatch.setattr(gateway, "PROBE_INTERVAL_SECONDS", 0.0)

    async def run() -> None:
        await test(
            Gateway(
                1, str(Path()), 0, 1_000, DEFAULT_QUERIES, DEFAULT_BOLT, asyncio.get_running_loop()
            )
        )

    asyncio.run(run())


async def settle(condition: Callable[[], bool]) -> None:
    """Let the loop run until something is so; it never takes time, only turns."""
    for _ in range(200):
        if condition():
            return
        await asyncio.sleep(0)
    raise AssertionError("it does not happen")


def test_a_gateway_finds_a_server_again(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(gateway: Gateway) -> None:
        router, handle = gateway._router, Handle(asyncio.Future)
        await gateway.introduce([Introduction("server", 2, 1, handle)])
        router.on_announcement(2, 5, 2)
        await settle(lambda: len(handle.watches) == 1)
        handle.watches[0].set_exception(unavailable())
        await settle(lambda: len(handle.looks) == 1)
        assert 2 not in router.view.servers
        assert router.view.leader == 0
        handle.looks[0].set_exception(unavailable())
        await settle(lambda: len(handle.looks) == 2)
        handle.looks[1].set_result({"kind": "server", "server_id": 2, "incarnation": 1})
        await settle(lambda: len(handle.watches) == 2)
        assert 2 in router.view.servers
        assert (router.view.leader, router.view.term) == (2, 5)
        handle.watches[1].set_exception(ActorDiedError())
        await settle(lambda: 2 not in router.view.servers)
        assert len(handle.looks) == 2

    in_gateway(monkeypatch, test)


def test_a_restored_snapshot_at_the_same_port_is_not_the_lost_server(monkeypatch) -> None:
    async def test(gateway: Gateway) -> None:
        handle = Handle(asyncio.Future)
        await gateway.introduce([Introduction("server", 2, 1, handle, starts=((1, "a", 0),))])
        await settle(lambda: len(handle.watches) == 1)
        handle.watches[0].set_exception(unavailable())
        await settle(lambda: len(handle.looks) == 1)
        described = {"kind": "server", "server_id": 2, "incarnation": 1, "starts": ((1, "b", 0),)}
        handle.looks[0].set_result(described)
        await settle(lambda: not gateway._tasks)
        assert not gateway._router.view.servers

    in_gateway(monkeypatch, test)


def test_a_gateway_forgets_a_life_that_was_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(gateway: Gateway) -> None:
        old, new = Handle(asyncio.Future), Handle(asyncio.Future)
        await gateway.introduce([Introduction("server", 2, 1, old)])
        await settle(lambda: len(old.watches) == 1)
        old.watches[0].set_exception(unavailable())
        await settle(lambda: len(old.looks) == 1)
        await gateway.introduce([Introduction("server", 2, 2, new)])
        old.looks[0].set_result({"kind": "server", "server_id": 2, "incarnation": 1})
        await settle(lambda: len(gateway._tasks) == 1)
        assert gateway._router.view.servers[2].introduction.incarnation == 2
        assert len(old.watches) == 1

    in_gateway(monkeypatch, test)


def test_a_gateway_whose_clock_was_set_back_is_met_when_its_former_life_has_ended(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Lives of gateways are ordered by the time of their starts."""

    async def test(gateway: Gateway) -> None:
        old, new = Handle(asyncio.Future), Handle(asyncio.Future)
        await gateway.introduce([Introduction("gateway", 2, 2_000, old, key=7)])
        await gateway.introduce([Introduction("gateway", 2, 1_000, new, key=8)])
        await settle(lambda: len(old.watches) == 1)
        assert gateway._router.view.gateways[2].key == 7
        old.watches[0].set_exception(ActorDiedError())
        await settle(lambda: len(new.watches) == 1)
        assert gateway._router.view.gateways[2].key == 8

    in_gateway(monkeypatch, test)


def test_a_new_life_of_a_lost_leader_does_not_lead() -> None:
    router = ClusterView(1, lambda: 0.0)
    first = Introduction("server", 2, 1, None)

    async def test() -> None:
        router.meet(first)
        router.on_announcement(2, 5, 2, 0)
        router.lose(first)
        router.meet(Introduction("server", 2, 2, None))
        assert router.leader == 0

    asyncio.run(test())


@pytest.mark.parametrize("order", list(permutations(["elected", "ended", "introduced"])))
def test_a_restarted_leader_is_known_in_whatever_order_the_news_arrives(monkeypatch, order):
    """Servers announce only changes, so a gateway that forgot this leader would never learn it."""

    async def test(gateway):
        view, old = gateway._router.view, Introduction("server", 2, 1, Handle(asyncio.Future))
        await gateway.introduce([old])
        gateway.announcements.of_leader(
            2, 1, 5, 2, Role.LEADER, 0, NO_NAME, PeerDecisions(old.incarnation_name)
        )
        for news in order:
            if news == "elected":
                decisions = PeerDecisions((2, "", 2, ""))
                gateway.announcements.of_leader(2, 2, 6, 2, Role.LEADER, 0, NO_NAME, decisions)
            elif news == "ended":
                gateway._router.lose(old)
            else:
                await gateway.introduce([Introduction("server", 2, 2, Handle(asyncio.Future))])
        assert (view.serving_leader, view.term) == (2, 6)
        await gateway.introduce([Introduction("server", 2, 3, Handle(asyncio.Future))])
        assert view.serving_leader == 0

    in_gateway(monkeypatch, test)
