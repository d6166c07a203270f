"""A ``LittleCluster`` whose servers have readers, which run in the same thread.

A reader's socket, worker and query threads are queues. A test can stall each of them.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from little_cluster import GATEWAY, LittleCluster, Server, _Worker
from neo4j.time import DateTime

from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.platform.process_memory import ProcessMemory
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.engine import Engine
from tests.make_request import make_request


def _raise(error: BaseException) -> None:
    raise error


class LittleReader:
    """A reader and its connection. It is a ``ReaderProcess``."""

    def __init__(
        self, server: Server, receive: Callable[[bytes], None], ended: Callable[[], None]
    ) -> None:
        self.server, self.life, self.alive = server, server.lives, True
        self._ended = ended
        self.inbound, self.outbound = _Worker("in", _raise), _Worker("out", _raise)
        self.threads = _Worker("threads", _raise)
        self.memory = ProcessMemory()
        runtime = Runtime(
            run_reads=self.threads.submit,
            clock=lambda: server.cluster.now,
            now=DateTime.utc_now,
            process_memory=self.memory,
        )
        self.reader = Reader(
            server.disk,
            server.assembly.settings.queries,
            runtime,
            lambda data: self.outbound.submit(partial(receive, data)),
            self._new_worker,
            Engine,
        )
        server.workers += [self.inbound, self.worker, self.threads, self.outbound]

    def _new_worker(self, after_batch: Callable[[], float]) -> _Worker:
        self.worker = _Worker("follower", _raise, after_batch)
        return self.worker

    def send(self, data: bytes) -> None:
        self.inbound.submit(partial(self.reader.receive, data))

    def stop(self) -> None:
        self.alive = False
        for worker in (self.inbound, self.worker, self.threads, self.outbound):
            worker.stalled = True

    def kill(self) -> None:
        self.stop()
        self._ended()

    @property
    def applied_index(self) -> int:
        return self.reader.follower.replica.applied_index


class ReaderCluster(LittleCluster):
    """Servers with so many ``readers`` each, on machines with so many ``cores``."""

    def __init__(
        self, size: int = 1, readers: int | None = 1, cores: int = 2, **settings: Any
    ) -> None:
        self.started: list[LittleReader] = []
        self._cores = cores
        queries = QuerySettings(readers=readers, **settings.pop("queries", {}))
        settings.setdefault("log_size_snapshot_threshold", 1_000)
        super().__init__(size, queries=queries, **settings)
        self.leader()
        self.pass_time(0.3)

    def further_surroundings(self, server: Server) -> dict[str, Any]:
        def new_reader(*callbacks: Any) -> LittleReader:
            self.started.append(LittleReader(server, *callbacks))
            return self.started[-1]

        return {"new_reader": new_reader, "cores": self._cores}

    def readers(self, server: Server) -> list[LittleReader]:
        """The readers that the present life of a server has."""
        living = (one for one in self.started if one.alive and one.server is server)
        return [one for one in living if server.alive and one.life == server.lives]

    def send(self, server: Server, kind: Any, query: str = "", **fields: Any) -> int:
        """Send a server a request, and return its id. Nothing else happens yet."""
        self._ids += 1
        request = make_request(kind, query, id=self._ids, term=server.core.term, **fields)
        server.assembly.dispatcher.submit(GATEWAY, [request])
        return self._ids

    def checkpoint(self, server: Server) -> None:
        server.assembly.machine_thread.save_now(server.machine.replica.applied_index)
        self.settle()


def run_by_readers(server: Server) -> int:
    """How many statements the readers of a server have run."""
    return server.assembly.fleet.handover.answered_count


def rows_of(reply: Reply) -> list[list[Any]]:
    assert reply.status in (Status.DONE, Status.MORE, Status.PARTIAL), reply
    rows, body = [], reply.body
    while body:
        size = int.from_bytes(body[:2])
        rows.append(unpack(body[4 : 2 + size], 0, RESULTS)[0])
        body = body[size + 4 :]
    return rows
