"""The mailbox of a Bolt gateway: Ray's threads put what arrives into its event loop, and return.

(An asyncio actor, whose loop Ray owns, costs about twice as much for each call.) Servers call
``deliver`` with replies and ``announce`` with news of the leadership, both one-way.

The gateway itself is imported where it runs: the command that starts it only needs this class.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Coroutine
from typing import Any

import ray
import structlog
from ray.util import get_node_ip_address

from rayft.actors.execution.query_settings import DEFAULT_QUERIES, QuerySettings
from rayft.actors.gateway.bolt_settings import DEFAULT_BOLT, BoltSettings
from rayft.actors.rpc.introduction import Introduction
from rayft.actors.rpc.ray_registry import Entry, publish

__all__ = ["GatewayActor"]

log = structlog.get_logger()


class GatewayActor:
    """See the module."""

    def __init__(
        self,
        home: int,
        directory: str,
        supervisor_pid: int,
        replication_timeout_ms: int,
        queries: QuerySettings = DEFAULT_QUERIES,
        bolt: BoltSettings = DEFAULT_BOLT,
    ) -> None:
        from rayft.actors.gateway.gateway import Gateway

        self._stopping = threading.Event()
        self._loop = _new_event_loop()
        self._gateway = Gateway(
            home, directory, supervisor_pid, replication_timeout_ms, queries, bolt, self._loop
        )
        threading.Thread(target=self._run, name="gateway", daemon=True).start()

    @ray.method(concurrency_group="control")
    def start(
        self, host: str, port: int, advertised: str, process: int = 0, first: bool = True
    ) -> dict[str, Any]:
        """See ``Gateway.start``."""
        answer: dict[str, Any] = self._wait(
            self._gateway.start(host, port, advertised, process, first)
        )
        if "refused" not in answer:
            self._publish(f"{answer['server_id']}-{process}")
        return answer

    @ray.method(concurrency_group="control")
    def describe(self) -> dict[str, Any] | None:
        """The fields of this gateway's ``Introduction``; ``None`` before it has started."""
        return self._gateway.describe()

    @ray.method(concurrency_group="control")
    def introduce(self, newcomers: list[Introduction]) -> None:
        """See ``Gateway.introduce``."""
        self._wait(self._gateway.introduce(newcomers))

    @ray.method(concurrency_group="control")
    def leadership(self) -> tuple[int, int]:
        """(leader or 0, term) as known here."""
        return self._gateway.leadership()

    @ray.method(concurrency_group="control")
    def notice(self) -> str | None:
        """What the operator should know of administrators; ``None``: not known yet."""
        return self._gateway.notice

    @ray.method(concurrency_group="control")
    def clients(self) -> dict[int, str]:
        """See ``Gateway.clients``."""
        return self._gateway.clients()

    @ray.method(concurrency_group="control")
    def metadata(self) -> dict[int, bytes]:
        """See ``Gateway.metadata``."""
        return self._gateway.metadata()

    @ray.method(concurrency_group="control")
    def connections(self) -> list[dict[str, Any]]:
        """See ``Gateway.connections``."""
        return self._gateway.connections()

    @ray.method(concurrency_group="control")
    def close_connections(self, numbers: list[int]) -> bool:
        """End the connections of some clients. True tells the caller that the call has arrived."""
        self._wait(self._gateway.close_connections(numbers))
        return True

    @ray.method(concurrency_group="control")
    def stop(self, drain: bool = False) -> None:
        """See ``Gateway.stop``."""
        self._wait(self._gateway.stop(drain))
        self._stopping.set()

    @ray.method(concurrency_group="watch")
    def watch(self) -> None:
        """Returns when the gateway stops."""
        self._stopping.wait()

    # Sent again when the connection breaks: a client waits for each of them. Twice does no harm.
    @ray.method(concurrency_group="server", num_returns=0, max_task_retries=-1)
    def deliver(self, server_id: int, data: bytes) -> None:
        """Replies of a server."""
        self._loop.call_soon_threadsafe(self._gateway.deliver, data)

    @ray.method(concurrency_group="server", num_returns=0)
    def announce(self, server_id: int, incarnation: int, term: int, leader: int, role: int) -> None:
        """A server says who leads, as far as it knows."""
        self._loop.call_soon_threadsafe(self._gateway.announce, server_id, term, leader, role)

    @ray.method(concurrency_group="server", num_returns=0)
    def announce_readers(self, term: int, readers: tuple[int, ...]) -> None:
        """The leader says which members may answer reads on their own."""
        self._loop.call_soon_threadsafe(self._gateway.announce_readers, term, readers)

    @ray.method(concurrency_group="server", num_returns=0)
    def announce_unheard(self, term: int, members: tuple[int, ...]) -> None:
        """The leader says which members do not answer it."""
        self._loop.call_soon_threadsafe(self._gateway.announce_unheard, term, members)

    @ray.method(concurrency_group="handle")
    def ask(self, what: str, arguments: dict[str, Any]) -> dict[str, Any]:
        """A request of the first release's handle; see ``FirstHandleEndpoint``."""
        answer: dict[str, Any] = self._wait(self._gateway.ask(what, arguments))
        return answer

    def _publish(self, name: str) -> None:
        """Tell programs in the Ray cluster how they get in."""

        async def entry() -> Entry:
            return self._gateway.entry(str(get_node_ip_address()))  # type: ignore[no-untyped-call]

        try:
            publish(name, self._wait(entry()))
        except Exception as error:  # Ray's head is away: clients find this gateway by other ways
            log.warning("not published in the Ray cluster", error=repr(error))

    def _wait(self, work: Coroutine[Any, Any, Any]) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    def _run(self) -> None:
        asyncio.set_event_loop(self._loop)
        self._loop.run_forever()


def _new_event_loop() -> asyncio.AbstractEventLoop:
    if sys.platform == "win32":
        return asyncio.new_event_loop()
    import uvloop

    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop
