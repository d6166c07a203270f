"""Forwards calls to actors that run in another Ray cluster, by way of the server on their host.

A Ray handle works only inside one Ray cluster. A host that cannot reach Ray's head runs its own Ray
cluster, but its server and gateways must still talk to those of the other hosts. So a
``RemoteActor`` replaces the handle: ``actor.method.remote(...)`` is sent to the TCP port of the
server on the actor's host, whose ``BridgeServer`` forwards the call through Ray.

The bridge carries only the calls that introduce and watch actors; requests and Raft's messages have
their own channels. A caller proves that it knows the cluster's Ray token, which would let it run
programs through Ray. Here it can call only a few methods, and only plain values and the two classes
below are unpickled.

A call is the pickled tuple (key, method, arguments). Its answer is the pair (end, value), in which
``end`` is "returned", "unavailable" or "died".
"""

import asyncio
import hmac
import io
import itertools
import pickle
import threading
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from ray.exceptions import ActorDiedError, ActorUnavailableError, RayError

from rayft.actors.database.rpc.connection import Connection
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import (
    FrameKind,
    FrameReader,
    Greeting,
    encode_frame,
)
from rayft.actors.database.rpc.host_secrets import accepted_tokens
from rayft.actors.database.rpc.introduction import Introduction

#: The methods of servers and gateways that may be called.
METHODS = frozenset(
    {
        "introductions",
        "describe",
        "introduce",
        "watch",
        "refused",
        "status",
        "submit",  # a server's method
        "announce",
        "announce_health",
        "announce_readers",
        "announce_unheard",  # a gateway's method
        "clients",
        "recent_events",
        "close_connections",
        "connections",
        "metadata",
        "request_times",
        "stop_retries",
        "deliver",
        "offer_id",  # a server's method
        "vacant_address",  # answered by a host without a server (``report_listener.py``)
    }
)
# The limit on pending calls of one connection. Some stay open as long as their actor lives.
CALLS_MAX = 10_000
# For this time after a server starts, an unknown gateway counts as unavailable instead of dead.
INTRODUCED_SECONDS_MAX = 30.0


def bridge_secrets() -> list[bytes]:
    """The secrets of calls between Ray clusters: one for each token that this host accepts."""
    purpose = b"rayft: calls between Ray clusters"
    return [hmac.digest(token.encode(), purpose, "sha256") for token in accepted_tokens()]


# --- The calling side -----------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RemoteActor:
    """A proxy for the handle of an actor in another Ray cluster."""

    endpoint: str  # the address of the server on the actor's host: tcp:HOST:PORT
    key: int = 0  # a gateway's key, or 0 for the server itself

    def __getattr__(self, name: str) -> _Method:
        if name not in METHODS:
            raise AttributeError(name)
        return _Method(self, name)


@dataclass(frozen=True, slots=True)
class _Method:
    """A method of a ``RemoteActor``, which is called like that of a Ray handle."""

    actor: RemoteActor
    name: str

    def remote(self, *arguments: Any) -> BridgedCall:
        message = pickle.dumps((self.actor.key, self.name, arguments))
        with _lines_lock:
            line = _lines.setdefault(self.actor.endpoint, _Line(self.actor.endpoint))
        return BridgedCall(line.call(message))


class BridgedCall:
    """The result of a bridged call, which can be awaited like a Ray object reference."""

    __slots__ = ("_future",)

    def __init__(self, future: Future[Any]) -> None:
        self._future = future

    def future(self) -> Future[Any]:
        return self._future

    def __await__(self) -> Generator[Any, None, Any]:
        return asyncio.wrap_future(self._future).__await__()


class _Line:
    """A connection to one remote server's ``BridgeServer``, opened on demand."""

    def __init__(self, endpoint: str) -> None:
        self._endpoint = endpoint
        self._lock = threading.Lock()
        self._numbers = itertools.count(1)
        self._calls: dict[int, Future[Any]] = {}  # the pending calls, by number
        self._waiting: list[bytes] = []  # frames to send once the connection is open
        self._connection: Connection | None = None
        self._running = False

    def call(self, message: bytes) -> Future[Any]:
        future: Future[Any] = Future()
        with self._lock:
            if len(self._calls) >= CALLS_MAX:
                future.set_exception(_unavailable("too many calls are in progress"))
                return future
            number = next(self._numbers)
            self._calls[number] = future
            frame = encode_frame(FrameKind.CALL, number, 0, message)
            if self._connection is None:
                self._waiting.append(frame)
            elif not self._connection.send(frame):
                self._connection.close()  # the receiving thread then fails all pending calls
            if not self._running:
                self._running = True
                threading.Thread(target=self._run, name="bridge", daemon=True).start()
        return future

    def _run(self) -> None:
        """Connect, and receive answers until the connection ends. Then fail the pending calls."""
        attempts = (
            dial([self._endpoint], one, Greeting.of_bridge(one)) for one in bridge_secrets()
        )
        connection = next(filter(None, attempts), None)
        if connection is not None:
            with self._lock:
                self._connection = connection
                for frame in self._waiting:
                    connection.send(frame)
                self._waiting.clear()
            self._receive(connection)
            connection.release()
        with self._lock:
            self._connection = None
            self._running = False
            calls = list(self._calls.values())
            self._calls.clear()
            self._waiting.clear()
        for future in calls:
            _settle(future, _unavailable(f"no connection to {self._endpoint}"))

    def _receive(self, connection: Connection) -> None:
        reader = FrameReader()
        while data := connection.receive():
            for frame in reader.feed(data):
                with self._lock:
                    future = self._calls.pop(frame.number, None)
                if frame.kind != FrameKind.RESULT or future is None:
                    continue
                end, value = _load(frame.message)
                if end == "returned":
                    _settle(future, value)
                else:
                    _settle(future, ActorDiedError() if end == "died" else _unavailable(str(value)))


def is_answered(call: Future[Any]) -> bool:
    """Whether a call has got a result, or the answer that no such actor runs on the host."""
    return call.done() and isinstance(call.exception(), ActorDiedError | None)


def _settle(future: Future[Any], outcome: Any) -> None:
    """Complete a call's future with a result or error, unless it was cancelled."""
    with suppress(InvalidStateError):
        if isinstance(outcome, RayError):
            future.set_exception(outcome)
        else:
            future.set_result(outcome)


_lines: dict[str, _Line] = {}
_lines_lock = threading.Lock()


def _unavailable(reason: str) -> ActorUnavailableError:
    return ActorUnavailableError(reason, None)


def as_seen_from_other_ray(ours: Sequence[Introduction], endpoint: str) -> list[Introduction]:
    """Rewrite this host's introductions so that another Ray cluster can call the actors.

    ``endpoint`` is where this host's server of the first group listens for other hosts. A server of
    another group is called at its own port.
    """
    return [
        one
        if isinstance(one.handle, RemoteActor)
        else replace(one, handle=RemoteActor(one.endpoints[-1] if one.group else endpoint, one.key))
        for one in ours
    ]


# --- The receiving side ---------------------------------------------------------------------------


def answer_calls(
    connection: Connection, answer: Callable[[str, Sequence[Any]], tuple[str, Any]]
) -> None:
    """Until a connection ends, answer each call by its method and arguments: (end, value)."""
    for number, message in _calls(connection):
        result = pickle.dumps(answer(*_load(message)[1:]))
        connection.send(encode_frame(FrameKind.RESULT, number, 0, result))


def _calls(connection: Connection) -> Iterator[tuple[int, bytes]]:
    reader = FrameReader()
    while data := connection.receive():
        for frame in reader.feed(data):
            if frame.kind == FrameKind.CALL:
                yield frame.number, frame.message


class BridgeServer:
    """Forwards calls from other Ray clusters to the local server and its gateways.

    Args:
        server: the Ray handle of the server's actor.
        describe: returns the fields of the server's ``Introduction``, or None before it has
            started.
        gateways: returns the server's currently known gateways.
        beside: returns this host's servers in other groups.
    """

    def __init__(
        self,
        server: Any,
        describe: Callable[[], Mapping[str, Any] | None],
        gateways: Callable[[], Sequence[Introduction]],
        beside: Callable[[], Sequence[Introduction]] = tuple,
    ) -> None:
        self._server = server
        self._describe = describe
        self._gateways = gateways
        self._beside = beside
        self._since = time.monotonic()

    def serve(self, connection: Connection) -> None:
        """Serve the calls that arrive on a connection, until it ends."""
        for number, message in _calls(connection):
            self._pass_on(connection, number, message)

    def _pass_on(self, connection: Connection, number: int, message: bytes) -> None:
        """Forward one call to its actor, and send the answer when the call has ended."""

        def answer(end: str, value: Any = None) -> None:
            connection.send(encode_frame(FrameKind.RESULT, number, 0, pickle.dumps((end, value))))

        def ended(future: Future[Any]) -> None:
            try:
                answer("returned", future.result())
            except ActorUnavailableError as error:
                answer("unavailable", str(error))
            except RayError:
                answer("died")

        key, method, arguments = _load(message)
        if method not in METHODS:
            answer("unavailable", f"there is no method {method}")
        elif method == "introductions":
            answer("returned", self._introductions())
        # Only a host without a server has an answer to this. Here the result is None.
        elif method == "vacant_address":
            answer("returned")
        elif (actor := self._actor(key)) is None:
            has_just_started = time.monotonic() - self._since < INTRODUCED_SECONDS_MAX
            answer("unavailable" if has_just_started else "died", "not introduced yet")
        elif (call := getattr(actor, method).remote(*arguments)) is None:  # a one-way method
            answer("returned")
        else:
            call.future().add_done_callback(ended)

    def _actor(self, key: int) -> Any:
        if not key:
            return self._server
        return next((one.handle for one in self._gateways() if one.key == key), None)

    def _introductions(self) -> list[Introduction]:
        """The introductions of this host's servers and gateways, without their Ray handles."""
        described = self._describe()
        if described is None:
            return []
        others = [replace(one, handle=None) for one in (*self._gateways(), *self._beside())]
        return [Introduction.of(None, described), *others]


class _PlainUnpickler(pickle.Unpickler):
    """An unpickler that accepts only plain values and introductions, so that no code runs."""

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("rayft.actors.database.rpc.introduction", "Introduction"):
            return Introduction
        if (module, name) == (__name__, "RemoteActor"):
            return RemoteActor
        raise pickle.UnpicklingError(f"{module}.{name} is not expected here")


def _load(message: bytes) -> Any:
    """Unpickle a bridged call or answer. Raises ``ValueError`` if it cannot be read."""
    try:
        return _PlainUnpickler(io.BytesIO(message)).load()
    except Exception as error:  # pickle's errors have no common base class
        raise ValueError(f"a call between Ray clusters cannot be read: {error}") from error
