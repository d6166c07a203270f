"""The Ray actor that hosts a Bolt gateway. Ray's threads pass each call to its event loop.

An asyncio actor, whose loop Ray owns, would cost about twice as much per call. Servers call
``deliver`` with replies and ``announce`` with leadership changes; both calls are one-way.

``Gateway`` is imported only in the actor's process, because the launcher needs just this class.
"""

import asyncio
import threading
from collections.abc import Coroutine
from functools import partial
from typing import Any

import ray
from ray.util import get_node_ip_address

from rayft.actors.database.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.database.gateway.bolt_settings import DEFAULT_BOLT, BoltSettings
from rayft.actors.database.rpc.cluster_name import ClusterName, Named, split_named
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.rpc.peer_decisions import PeerDecisions, decisions_in
from rayft.actors.database.rpc.ray_registry import publish


class GatewayActor:
    """The Ray actor of a gateway, which forwards each call to the gateway's event loop."""

    def __init__(
        self,
        home: int,
        directory: str,
        supervisor_pid: int,
        replication_timeout_ms: int,
        queries: QuerySettings = DEFAULT_QUERIES,
        bolt: BoltSettings = DEFAULT_BOLT,
        transport: str = "sockets",
        command: str = "",
    ) -> None:
        import uvloop

        from rayft.actors.database.gateway.gateway import Gateway
        from rayft.actors.platform import preloaded  # noqa: F401

        self._stopping = threading.Event()
        self._loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
        self._gateway = Gateway(
            home,
            directory,
            supervisor_pid,
            replication_timeout_ms,
            queries,
            bolt,
            self._loop,
            transport,
            command,
        )
        threading.Thread(target=self._run, name="gateway", daemon=True).start()

    @ray.method(concurrency_group="control")
    def start(
        self, host: str, port: int, advertised: str, process: int = 0, first: bool = True
    ) -> dict[str, Any]:
        """Start the gateway as ``Gateway.start`` does, and publish its address in Ray."""
        answer: dict[str, Any] = self._wait(
            self._gateway.start(host, port, advertised, process, first)
        )
        if "refused" not in answer:
            ray_host = str(get_node_ip_address())  # type: ignore[no-untyped-call]
            store = partial(publish, f"{answer['server_id']}-{process}")
            self._wait(self._gateway.publish(ray_host, store))
        return answer

    @ray.method(concurrency_group="control")
    def describe(self) -> dict[str, Any] | None:
        """The fields of this gateway's ``Introduction``; ``None`` before it has started."""
        return self._gateway.describe()

    @ray.method(concurrency_group="control")
    def introduce(self, newcomers: list[Introduction]) -> None:
        """Introduce servers and other gateways to this gateway."""
        self._wait(self._gateway.introduce(newcomers))

    @ray.method(concurrency_group="control")
    def leadership(self) -> tuple[int, int]:
        """The leader's id, or 0, and the term, as this gateway knows them."""
        return self._gateway.leadership()

    @ray.method(concurrency_group="control")
    def notice(self) -> str | None:
        """The start-up message about the first administrator; ``None`` until it is known."""
        return self._gateway.notice

    @ray.method(concurrency_group="control")
    def clients(self) -> dict[int, str]:
        """The addresses of this gateway's clients, by connection number."""
        return self._gateway.clients()

    @ray.method(concurrency_group="control")
    def metadata(self) -> dict[int, bytes]:
        """The metadata of each client's newest transaction, by connection number."""
        return self._gateway.metadata()

    @ray.method(concurrency_group="control")
    def recent_events(self) -> list[tuple[float, str, int, int]]:
        """This gateway's recent events, for ``rayft.cluster.events``."""
        return self._gateway.recent_events()

    @ray.method(concurrency_group="control")
    def connections(self) -> list[dict[str, Any]]:
        """The rows of ``dbms.listConnections`` for this gateway's clients."""
        return self._gateway.connections()

    @ray.method(concurrency_group="control")
    def request_times(self) -> Any:
        """The number of clients and the latencies of requests, for the first process's metrics."""
        return self._wait(self._gateway.request_times())

    @ray.method(concurrency_group="control")
    def stop_retries(self, names: list[str], user: str | None) -> dict[str, int]:
        """Stop retrying the named transactions, and return the server that runs each."""
        found: dict[str, int] = self._wait(self._gateway.stop_retries(names, user))
        return found

    @ray.method(concurrency_group="control")
    def close_connections(self, numbers: list[int]) -> bool:
        """Abort the given client connections. Always returns True, as an acknowledgement."""
        self._wait(self._gateway.close_connections(numbers))
        return True

    @ray.method(concurrency_group="control")
    def stop(self, drain: bool = False) -> None:
        """Close all connections; with ``drain``, let running requests finish first."""
        self._wait(self._gateway.stop(drain))
        self._stopping.set()

    @ray.method(concurrency_group="watch")
    def watch(self) -> None:
        """Block until the gateway stops, so that the caller notices its end."""
        self._stopping.wait()

    # Ray repeats these calls if the connection breaks, since clients wait for them. Duplicates are
    # harmless.
    @ray.method(concurrency_group="server", num_returns=0, max_task_retries=-1)
    def deliver(self, server_id: int, data: bytes, group: int = 0) -> None:
        """Queue a server's message of replies for the gateway."""
        self._loop.call_soon_threadsafe(self._gateway.deliver, data, group)

    @ray.method(concurrency_group="server", num_returns=0)
    def announce(
        self, server_id: int, incarnation: int, term: int, leader: int, role: int, group: Named
    ) -> None:
        """Queue a server's announcement of who leads."""
        announce = self._gateway.announcements.of_leader
        self._loop.call_soon_threadsafe(
            announce, server_id, incarnation, term, leader, role, *_sender(group)
        )

    @ray.method(concurrency_group="server", num_returns=0)
    def announce_readers(self, term: int, readers: tuple[int, ...], group: Named) -> None:
        """Queue the leader's announcement of the members that may answer reads."""
        announce = self._gateway.announcements.of_readers
        self._loop.call_soon_threadsafe(announce, term, readers, *_sender(group))

    @ray.method(concurrency_group="server", num_returns=0)
    def announce_unheard(self, term: int, members: tuple[int, ...], group: Named) -> None:
        """Queue the leader's announcement of the members that do not answer it."""
        announce = self._gateway.announcements.of_unheard
        self._loop.call_soon_threadsafe(announce, term, members, *_sender(group))

    @ray.method(concurrency_group="server", num_returns=0)
    def announce_health(self, data: bytes, group: Named) -> None:
        """Queue the leader's decision on the members, an encoded ``GroupHealth``."""
        self._loop.call_soon_threadsafe(
            self._gateway.announcements.of_health, data, *_sender(group)
        )

    def _wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()


def _sender(named: Named) -> tuple[int, ClusterName, PeerDecisions]:
    """The group, the cluster and the decisions of an announcement's sender."""
    return *split_named(named), decisions_in(named)
