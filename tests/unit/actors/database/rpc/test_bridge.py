"""Calls from another Ray cluster, over real sockets; what Ray would do is played."""

import os
import pickle
import secrets
from concurrent.futures import Future

import pytest
from ray.exceptions import ActorDiedError, ActorUnavailableError, RayError

from rayft.actors.database.gateway.gateway_actor import GatewayActor
from rayft.actors.database.rpc.bridge import (
    METHODS,
    BridgeServer,
    RemoteActor,
    as_seen_from_other_ray,
    bridge_secrets,
)
from rayft.actors.database.rpc.channels import Channels
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import CallerKind, FrameKind, Greeting, encode_frame
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.server_actor import ServerActor

GATEWAY = 77
DESCRIBED = {"kind": "server", "server_id": 1, "incarnation": 3, "address": "10.0.0.1:7001"}


class Actor:
    """As a Ray handle: each method's call ends as it is told here."""

    def __init__(self, **ends):
        self._ends = ends
        self.heard = []

    def __getattr__(self, name):
        return Method(self, name)


class Method:
    def __init__(self, actor, name):
        self._actor, self._name = actor, name

    def remote(self, *arguments):
        self._actor.heard.append((self._name, arguments))
        if self._name not in self._actor._ends:
            return None  # a method without an answer
        end, call = self._actor._ends[self._name], Future()
        if isinstance(end, RayError):
            call.set_exception(end)
        else:
            call.set_result(end)
        call.future = lambda: call
        return call


@pytest.fixture
def server(monkeypatch):
    """A server with one gateway that listens; returns its endpoint and both actors."""
    monkeypatch.setenv("RAY_AUTH_TOKEN", "of the cluster")
    own = Actor(describe=DESCRIBED, status=ActorDiedError(), watch=ActorUnavailableError("x", None))
    gateway = Actor(clients={1: "10.0.0.9:4711"})
    known = Introduction("gateway", 1, 5, gateway, key=GATEWAY)
    channels = Channels(1, None, None, None)
    board = BridgeServer(own, lambda: DESCRIBED, lambda: [known])
    channels.listen("127.0.0.1", 0, (board.serve, bridge_secrets().copy))
    return channels.endpoints[0], own, gateway


def ask(actor, method, *arguments):
    return getattr(actor, method).remote(*arguments).future().result(10)


def test_calls_reach_a_server_and_its_gateways(server):
    endpoint, own, gateway = server
    one, other = ask(RemoteActor(endpoint), "introductions")
    assert (one.server_id, one.incarnation, one.handle) == (1, 3, None)
    assert (other.kind, other.key, other.handle) == ("gateway", GATEWAY, None)
    assert ask(RemoteActor(endpoint), "describe") == DESCRIBED
    assert ask(RemoteActor(endpoint, GATEWAY), "clients") == {1: "10.0.0.9:4711"}

    ours = as_seen_from_other_ray([Introduction("server", 2, 9, object())], "tcp:10.0.0.2:17001")
    assert ask(RemoteActor(endpoint), "introduce", ours) is None
    (newcomers,) = next(arguments for method, arguments in own.heard if method == "introduce")
    assert newcomers[0].handle == RemoteActor("tcp:10.0.0.2:17001")
    assert ask(RemoteActor(endpoint, GATEWAY), "deliver", 2, b"replies") is None
    assert gateway.heard[-1] == ("deliver", (2, b"replies"))


def test_how_a_call_ends_is_told_apart(server):
    endpoint, _, _ = server
    with pytest.raises(ActorDiedError):
        ask(RemoteActor(endpoint), "status")
    with pytest.raises(ActorUnavailableError):
        ask(RemoteActor(endpoint), "watch")
    with pytest.raises(ActorUnavailableError, match="not introduced yet"):
        ask(RemoteActor(endpoint, 4711), "describe")
    with pytest.raises(ActorUnavailableError, match="no connection to unix:nobody"):
        ask(RemoteActor("unix:nobody"), "describe")


def test_who_does_not_know_the_token_is_not_heard(server, monkeypatch):
    endpoint, own, _ = server
    monkeypatch.setenv("RAY_AUTH_TOKEN", "of somebody else")
    assert dial([endpoint], bridge_secrets()[0], Greeting.new(CallerKind.BRIDGE, 0)) is None
    assert not own.heard


@pytest.mark.parametrize(
    "value",
    [(0, "stop", ()), (0, "__init__", ()), (0, "introduce", (os.system,)), (0, "status", "text")],
)
def test_only_plain_values_and_known_methods_are_taken(server, value):
    endpoint, own, _ = server
    connection = dial([endpoint], bridge_secrets()[0], Greeting.new(CallerKind.BRIDGE, 0))
    connection.send(encode_frame(FrameKind.CALL, 1, 0, pickle.dumps(value)))
    connection.receive()  # the answer, or the end of the connection
    connection.release()
    assert not [call for call in own.heard if call[0] != "status"]
    assert ask(RemoteActor(endpoint), "describe") == DESCRIBED, "others are still served"


def test_a_token_in_a_file(monkeypatch, tmp_path):
    token = secrets.token_hex(32)
    monkeypatch.setenv("RAY_AUTH_TOKEN", token)
    expected = bridge_secrets()[0]
    monkeypatch.delenv("RAY_AUTH_TOKEN")
    (tmp_path / "token").write_text(token + "\n")
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", str(tmp_path / "token"))
    assert bridge_secrets()[0] == expected


def test_every_method_that_another_host_calls_passes_the_bridge() -> None:
    """A server that called one that is missing would die, and only while Ray's head is lost."""
    of_the_own_command = {"leadership", "notice", "restart_wanted", "start", "stop"}
    of_the_own_command |= {"gateway_silent", "report_host"}
    methods = {name for actor in (ServerActor, GatewayActor) for name in vars(actor)}
    public = {name for name in methods if not name.startswith("_")}
    of_servers_in_the_same_ray = {"tick", "deliver_bulk"}
    others = of_the_own_command | of_servers_in_the_same_ray
    assert public - METHODS == others
