"""A ``LittleCluster`` whose servers have readers and gateways, which run in the same thread.

A reader's socket, lane and query threads are queues. A test can stall each of them.
"""

import heapq
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from types import SimpleNamespace
from typing import Any

from little_cluster import GATEWAY, LittleCluster, Server, _Worker
from neo4j.time import DateTime

from rayft.actors.base import formats
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.gateway.cluster.client import CLUSTER, Client
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.session.transaction import GatewayTransaction, StatementResult
from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.readers.shared_log import SHARED_LOG_BYTES, SharedLog
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.bolt.limits import RESULTS
from rayft.bolt.packer import pack
from rayft.bolt.packstream import unpack
from rayft.graph.engine import Engine
from tests.support.make_request import make_request

_NUMBERS = count(1)


def _raise(error: BaseException) -> None:
    raise error


class LittleLauncher:
    """The ``ReaderLauncher`` of one life of a server, which finds it as ``server.launcher``."""

    def __init__(self, server: Server, *, has_shared_log: bool = True) -> None:
        self.started: list[LittleReader] = []
        self._server = server
        self._has_shared_log = has_shared_log
        server.launcher = self

    def new_shared_log(self) -> SharedLog | None:
        return SharedLog(bytearray(SHARED_LOG_BYTES)) if self._has_shared_log else None

    def start(self, *arguments: Any) -> Any:
        self.started.append(reader := LittleReader(self._server, *arguments))
        return SimpleNamespace(send=reader.receive, stop=reader.stop)


class LittleReader:
    """A reader and its connections. It is that reader's ``ReaderLinks``."""

    def __init__(
        self,
        server: Server,
        shared_log: SharedLog | None,
        receive: Callable,
        ended: Callable[[], None],
    ) -> None:
        self.alive, self.endpoints = True, (f"reader {next(_NUMBERS)}",)
        self.told: list[bytes] = []  # to its server
        self._to_server, self._ended = receive, ended
        self._gateways: dict[int, tuple[Router, Callable[[], None]]] = {}
        self.inbound, self.outbound = _Worker("in", _raise), _Worker("out", _raise)
        self.threads = _Worker("threads", _raise)
        self.memory = ProcessMemory()
        self.load = 0.0  # the part of a core that its lane has taken
        runtime = Runtime(
            run_reads=self.threads.submit,
            clock=lambda: server.cluster.now,
            thread_time=lambda: self.load * server.cluster.now,
            now=DateTime.utc_now,
            process_memory=self.memory,
        )
        settings = server.assembly.settings.queries
        threads = server.cluster.morsel_threads(lambda: self.alive)
        self.reader = Reader(server.disk, shared_log, settings, runtime, self, Engine, threads)
        self.lane = _Worker("lane", _raise, self.reader.finish)
        self.submit = self.lane.submit
        server.workers += [self.inbound, self.lane, self.threads, self.outbound]

    def receive(self, data: bytes) -> None:
        self.inbound.submit(partial(self.reader.receive, data))

    def send(self, data: bytes) -> None:
        self.told.append(data)
        self.outbound.submit(partial(self._to_server, data))

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        self.outbound.submit(partial(self._gateways[gateway][0].on_replies, list(replies)))

    def connect(self, router: Router, ended: Callable[[], None]) -> Any:
        """Open a gateway's ``ReaderChannel``."""

        def send(message: bytes) -> None:
            self.submit(partial(self.reader.submit, router.view.key, decode_requests(message)))

        self._gateways[router.view.key] = router, ended
        return SimpleNamespace(connected=True, send=send, close=lambda: None)

    def pause(self, is_paused: bool = True) -> None:
        for worker in (self.inbound, self.lane, self.threads, self.outbound):
            worker.stalled = is_paused

    def stop(self) -> None:
        self.alive = False
        self.pause()
        while self._gateways:
            self._gateways.popitem()[1][1]()

    def kill(self) -> None:
        self.stop()
        self._ended()

    @property
    def applied_index(self) -> int:
        return self.reader.follower.replica.applied_index


def connect_reader(
    routers: dict[int, Router], home: int, server: Introduction, endpoints: Any, ended: Any
) -> Any:
    """The ``Connect`` of the router at ``home``."""
    (reader,) = [one for one in server.handle.launcher.started if one.endpoints == endpoints]
    return reader.connect(routers[home], ended)


class _Loop:
    """What a router needs of an event loop, on the cluster's clock."""

    def __init__(self, cluster: LittleCluster) -> None:
        self.time = lambda: cluster.now
        self._timers: list[tuple[float, int, list[Any]]] = []

    def call_at(self, when: float, *call: Any) -> Any:
        heapq.heappush(self._timers, (when, next(_NUMBERS), waiting := [partial(*call)]))
        return SimpleNamespace(cancel=waiting.clear)

    def call_later(self, seconds: float, *call: Any) -> Any:
        return self.call_at(self.time() + seconds, *call)

    def call_soon(self, *call: Any) -> Any:
        return self.call_later(0.0, *call)

    def run(self) -> bool:
        if not self._timers or self._timers[0][0] > self.time():
            return False
        for call in heapq.heappop(self._timers)[2]:
            call()
        return True


class Pending:
    """The steps of a gateway that are under way."""

    def __init__(self, cluster: ReaderCluster, router: Router, steps: Any) -> None:
        self.outcome: list[Any] = []
        self._cluster, self._router, self._steps = cluster, router, steps
        self._resume(None)

    def _resume(self, result: Any) -> None:
        try:
            go_on = self._steps.throw if isinstance(result, Exception) else self._steps.send
            self._router.start(go_on(result), self._resume)
        except StopIteration as end:
            self.outcome.append(end.value)
        except Exception as error:
            self.outcome.append(error)

    def result(self) -> Any:
        assert self._cluster.pass_time(10.0, lambda: bool(self.outcome)), "no answer"
        if isinstance(self.outcome[0], Exception):
            raise self.outcome[0]
        return self.outcome[0]


class ClientTransaction:
    """A transaction at a gateway, with the fields of a ``Begin``."""

    def __init__(self, cluster: ReaderCluster, router: Router, **fields: Any) -> None:
        client = Client(next(_NUMBERS), CLUSTER)
        self.steps = GatewayTransaction(router.delivery, client, Begin(**fields), router.notify)
        self.start = partial(Pending, cluster, router)

    def send(self, query: str, rows: int = -1, **parameters: Any) -> Pending:
        return self.start(self.steps.run(Statement(query, pack(parameters), rows=rows)))

    def run(self, query: str, **parameters: Any) -> list[list[Any]]:
        return rows_of(self.send(query, **parameters).result().reply)

    def fetch(self, result: StatementResult, rows: int | None = -1) -> list[list[Any]]:
        return rows_of(self.start(self.steps.fetch(result, rows)).result())

    def commit(self) -> int:
        return self.start(self.steps.commit()).result()

    @property
    def is_in_reader(self) -> bool:
        return self.steps.server < 0


class ReaderCluster(LittleCluster):
    """Servers on separate machines, each with the given numbers of ``readers`` and ``cores``."""

    def __init__(
        self,
        size: int = 1,
        readers: int | None = 1,
        cores: int = 2,
        has_shared_log: bool = True,
        **settings: Any,
    ) -> None:
        self._cores = cores
        self._has_shared_log = has_shared_log
        self.routers: dict[int, Router] = {}
        self.asked: list[Any] = []  # the requests that gateways have sent to servers
        self._loop = _Loop(self)
        queries = QuerySettings(readers=readers, **settings.pop("queries", {}))
        settings.setdefault("log_size_snapshot_threshold", 1_000)
        super().__init__(size, queries=queries, **settings)
        for home in self.servers:
            self.routers[home] = Router(
                home,
                partial(self._submit, 100 + home),
                self._loop,
                replication_timeout_s=5.0,
                key=100 + home,
                connect=partial(connect_reader, self.routers, home),
            )
        for server in self.servers.values():
            self.introduce(server)
        self.leader()
        self.pass_time(0.3)

    def introduce(self, server: Server) -> None:
        life = Introduction("server", server.id, server.lives, server, format=formats.NEWEST)
        for router in self.routers.values():
            router.meet(life)

    def _submit(self, gateway: int, server: Introduction, data: bytes) -> None:
        self.asked += (batch := decode_requests(data))
        server.handle.assembly.dispatcher.submit(gateway, batch)

    def replied(self, server: Server, gateway: int, replies: Sequence[Reply]) -> None:
        if router := self.routers.get(gateway - 100):
            self._loop.call_soon(router.on_replies, list(replies))
        else:
            super().replied(server, gateway, replies)

    def announced(self, server_id: int, *news: int) -> None:
        for router in self.routers.values():
            router.on_announcement(server_id, *news)

    def settle(self) -> None:
        super().settle()
        while self._loop.run():
            super().settle()

    def further_surroundings(self, server: Server) -> dict[str, Any]:
        launcher = LittleLauncher(server, has_shared_log=self._has_shared_log)
        return {"reader_launcher": launcher, "cores": self._cores}

    def readers(self, server: Server) -> list[LittleReader]:
        """The readers that the present life of a server has."""
        return [one for one in server.launcher.started if one.alive and server.alive]

    def begin(self, server: Server, **fields: Any) -> ClientTransaction:
        """Begin an explicit transaction at a server's gateway."""
        return ClientTransaction(self, self.routers[server.id], **fields)

    def send(self, server: Server, kind: Any, query: str = "", **fields: Any) -> int:
        """Send a server a request past the gateways, and return its id. Nothing happens yet."""
        self._ids += 1
        request = make_request(kind, query, id=self._ids, term=server.core.term, **fields)
        server.assembly.dispatcher.submit(GATEWAY, [request])
        return self._ids

    def checkpoint(self, server: Server) -> None:
        server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        self.settle()


def rows_of(reply: Reply) -> list[list[Any]]:
    assert reply.status in (Status.DONE, Status.MORE, Status.PARTIAL), reply
    rows, body = [], reply.body
    while body:
        size = int.from_bytes(body[:2])
        rows.append(unpack(body[4 : 2 + size], 0, RESULTS)[0])
        body = body[size + 4 :]
    return rows
