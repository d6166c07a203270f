"""Finding the servers and gateways of other hosts, with a Ray that pretends."""

from concurrent.futures import Future
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest
from ray.exceptions import RayError

from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.launch import discovery
from rayft.actors.launch.channel_ports import PeerPorts
from rayft.actors.launch.discovery import Discovery


class Actor:
    """A named actor, which is also the reference to its own answer."""

    def __init__(self, name: str, *, answers: bool = True) -> None:
        self.name = name
        self.answers = answers
        self.met: list[tuple[str, int]] = []
        self.describe = SimpleNamespace(remote=lambda: self)
        self.introduce = SimpleNamespace(remote=self._meet)

    def _meet(self, newcomers: list[Introduction]) -> None:
        self.met += [(one.kind, one.server_id) for one in newcomers]


class PretendingRay:
    """``waited``: for whom alone somebody has waited in vain."""

    def __init__(self, *actors: Actor) -> None:
        self.actors = {actor.name: actor for actor in actors}
        self.waited: list[Actor] = []
        self.util = SimpleNamespace(list_named_actors=self._names)

    def _names(self, **_: Any) -> list[dict[str, str]]:
        return [{"name": name, "namespace": "rayft"} for name in self.actors]

    def get_actor(self, name: str, namespace: str) -> Actor:
        return self.actors[name]

    def get(self, asked: Actor, timeout: float | None = None) -> dict[str, Any]:
        if not asked.answers:
            self.waited.append(asked)
            raise TimeoutError
        kind, server_id = asked.name.split("-")[:2]
        return {"kind": kind, "server_id": int(server_id), "incarnation": 1}

    def wait(self, asked: list[Actor], num_returns: int, timeout: float) -> tuple[Any, Any]:
        answered = [actor for actor in asked if actor.answers][:num_returns]
        return answered, [actor for actor in asked if actor not in answered]


def test_one_that_is_silent_keeps_nobody_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    """The former life of a host that lost its power is found by name for a while."""
    former, server = Actor("server-1-1", answers=False), Actor("server-1-2")
    gateway, ours = Actor("gateway-2-1"), Actor("server-3-1")
    pretending = PretendingRay(former, server, gateway, ours)
    monkeypatch.setattr(discovery, "ray", pretending)
    said: list[str] = []
    found = Discovery(lambda: [Introduction("server", 3, 1, ours)], said.append)
    found.find({})
    assert sorted(ours.met) == [("gateway", 2), ("server", 1)]
    assert server.met == gateway.met == [("server", 3)]
    assert former.met == [] and pretending.waited == []
    assert sorted(said) == ["found gateway 2", "found server 1"]


def test_a_server_that_starts_amid_a_search_is_called_through_ray(monkeypatch):
    """Its port answers just after the search by name has missed it."""
    ours, late = Actor("server-1-1"), Actor("server-2-1")
    pretending = PretendingRay(ours)

    def introductions():
        pretending.actors[late.name] = late
        answer = Future()
        answer.set_result([Introduction("server", 2, 1, None)])
        return SimpleNamespace(future=lambda: answer)

    port = SimpleNamespace(
        vacant_address=Mock(), introductions=SimpleNamespace(remote=introductions)
    )
    monkeypatch.setattr(discovery, "ray", pretending)
    monkeypatch.setattr(discovery, "RemoteActor", type("Remote", (), {"__new__": lambda *_: port}))
    found = Discovery(lambda: [Introduction("server", 1, 1, ours)], print, "tcp:10.0.0.1:17001")
    found.find({2: "10.0.0.2:7001"})
    assert [one.handle for one in found.known()] == [late]


def test_a_host_is_asked_by_its_name_each_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """In Kubernetes a server that starts again has another address behind the same name."""
    asked: list[str] = []

    def actor(endpoint: str) -> Any:
        asked.append(endpoint)
        silent: Future[Any] = Future()
        silent.set_exception(TimeoutError())
        call = SimpleNamespace(future=lambda: silent)
        return SimpleNamespace(
            vacant_address=Mock(), introductions=SimpleNamespace(remote=lambda: call)
        )

    monkeypatch.setattr(discovery, "ray", PretendingRay())
    monkeypatch.setattr(discovery, "RemoteActor", actor)
    found = Discovery(list, print, "tcp:rayft-1.rayft:17001")
    for _ in range(2):
        found.find({2: "rayft-2.rayft:7001"})
    assert asked == 2 * ["tcp:rayft-2.rayft:17001"]


def test_a_host_is_found_at_the_port_that_it_announced_before_a_restart(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    listening = {"tcp:two:9002": 2, "tcp:three:9002": 3, "tcp:four:9001": 1}

    def actor(endpoint: str, _key: int = 0) -> Any:
        answer: Future[Any] = Future()
        if endpoint in listening:
            answer.set_result([Introduction("server", listening[endpoint], 1, None)])
        else:
            answer.set_exception(RayError())
        method = SimpleNamespace(remote=lambda *_: SimpleNamespace(future=lambda: answer))
        return SimpleNamespace(vacant_address=Mock(), introductions=method, introduce=method)

    monkeypatch.setattr(discovery, "RemoteActor", actor)
    monkeypatch.setattr(Discovery, "tell", lambda *_: None)
    PeerPorts(tmp_path / "ports").remember(2, ("unix:name", "tcp:10.0.0.2:9002"))
    found = Discovery(list, print, "tcp:one:9001", PeerPorts(tmp_path / "ports", chosen=9001))
    found.find({2: "two:7001", 3: "three:7001", 4: "four:7001"}, ask_ray=False)
    assert found.servers() == {2, 3}  # another server answers at the port of the fourth


@pytest.mark.parametrize(("address", "expected"), [("two:7001", {5}), ("two:7002", set())])
def test_a_replacement_is_found_at_the_address_of_a_listed_id(monkeypatch, address, expected):
    answer = Future()
    answer.set_result([Introduction("server", 5, 1, None, address=address)])
    method = SimpleNamespace(remote=lambda *_: SimpleNamespace(future=lambda: answer))
    port = SimpleNamespace(vacant_address=Mock(), introductions=method)
    monkeypatch.setattr(discovery, "RemoteActor", lambda _: port)
    monkeypatch.setattr(Discovery, "tell", lambda *_: None)
    found = Discovery(list, print, "tcp:one:17001")
    found.find({2: "two:7001"}, ask_ray=False, checks_ports=True)
    assert found.servers() == expected


@pytest.mark.parametrize("content", ["", "[]", '{"2": null}', '{"x": 1}'])
def test_a_damaged_file_of_ports_leaves_the_flag_and_the_default(
    content: str, tmp_path: Path
) -> None:
    (tmp_path / "ports").write_text(content)
    assert PeerPorts(tmp_path / "ports", chosen=9001).candidates(7001) == {9001, 17001}
