"""The Ray actor of a Raft server, which passes each call on to a ``ServerProcess``.

By default, messages of servers and gateways arrive through sockets (``rpc/channels.py``), and the
timer needs no call. With ``--transport=ray``, or while there is no socket, they are calls of the
first four methods, which only put them into the same ``Mailbox``. The others are always calls.

    deliver       messages of other servers    own thread, so that they never wait for clients
    deliver_bulk  their entries and snapshots  own queue, so that heartbeats never wait for them
    submit        requests of gateways         parsed and sorted (``dispatch.py``)
    tick          the server's own timer       when the Raft core's deadline has come
    introduce     a new server or gateway, or a new incarnation of one
    watch         returns when the server stops; ends in an error when its process dies
    refused       a member says that this server must not take part, and why

Calls between servers are one-way: nobody waits for an answer, and a message that is lost is sent
again by Raft.

The server itself is imported where it runs: the command that starts it only needs this class.
"""

import os
import sys
from typing import Any

import ray

from rayft.actors.database.rpc.cluster_name import Named, split_named
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.server_settings import ServerSettings


class ServerActor:
    """One Raft server. ``start`` must be called first."""

    def __init__(self, settings: ServerSettings) -> None:
        from rayft.actors.database.server.server_process import ServerProcess
        from rayft.actors.platform import preloaded  # noqa: F401

        # Users' functions may import modules from the directory in which the command was started.
        # It comes last, so that no file in it shadows a module that the server needs.
        sys.path.append(os.getcwd())
        self._process = ServerProcess(settings)

    @ray.method(concurrency_group="control")
    def start(self) -> dict[str, Any]:
        """Open the data directory and join the cluster; see ``ServerProcess.start``."""
        return self._process.start()

    @ray.method(concurrency_group="control")
    def stop(self, hand_over: bool = False) -> None:
        """Stop the server cleanly. With ``hand_over``, a leader first transfers its leadership."""
        self._process.stop(hand_over)

    @ray.method(concurrency_group="peer", num_returns=0)
    def deliver(self, data: bytes) -> None:
        """Queue the messages of another server."""
        self._process.deliver(data)

    # Callers must name the group, too, or a call here holds up those of ``deliver``.
    @ray.method(concurrency_group="bulk", num_returns=0)
    def deliver_bulk(self, data: bytes) -> None:
        """Queue a message of another server that may be large."""
        self._process.deliver(data)

    # Runs in the thread of ``deliver``, so that a heartbeat that arrived earlier is handled first.
    @ray.method(concurrency_group="peer", num_returns=0)
    def tick(self) -> None:
        """Queue a tick, because the Raft core's deadline has been reached."""
        self._process.tick()

    @ray.method(concurrency_group="client", num_returns=0)
    def submit(self, gateway: int, data: bytes, stream: int, number: int) -> None:
        """Queue a message with requests of a gateway."""
        self._process.submit(gateway, data, stream, number)

    @ray.method(concurrency_group="control")
    def introduce(self, newcomers: list[Introduction]) -> None:
        """Register new servers and gateways, replacing their older incarnations."""
        self._process.introduce(newcomers)

    @ray.method(concurrency_group="control", num_returns=0)
    def refused(self, by: Named, kind: str, reason: str) -> None:
        """Handle this server's rejection by server ``by``. ``transport.py`` defines ``kind``."""
        server_id, cluster = split_named(by)
        self._process.refused(server_id, kind, reason, cluster)

    @ray.method(concurrency_group="control", num_returns=0)
    def gateway_silent(self, name: str) -> None:
        """Report an unresponsive gateway in SHOW SERVERS. The supervisor repeats this call."""
        self._process.gateway_silent(name)

    # Runs in a group with one thread, so that an older report never overtakes a newer one.
    @ray.method(concurrency_group="client", num_returns=0)
    def report_host(self, report: dict[str, str]) -> None:
        """Take the supervisor's report about this host (``base/host_report.py``)."""
        self._process.report_host(report)

    @ray.method(concurrency_group="control")
    def describe(self) -> dict[str, Any] | None:
        """The fields of this server's ``Introduction``; ``None`` before it has started."""
        return self._process.describe()

    @ray.method(concurrency_group="control")
    def offer_id(self, listed_id: int, address: str, cluster_size: int, highest: int) -> int | str:
        """Give an empty host an id above ``highest``, or a reason to wait (``replacement.py``)."""
        return self._process.offer_id(listed_id, address, cluster_size, highest)

    @ray.method(concurrency_group="watch")
    def watch(self) -> dict[str, str] | None:
        """Block until the server stops; return why it must not restart, or None."""
        return self._process.watch()

    @ray.method(concurrency_group="watch")
    def restart_wanted(self, has_declined: bool = False) -> None:
        """Block until an operator asks for this server's restart (``RESTART SERVER``)."""
        self._process.restart_wanted(has_declined)

    @ray.method(concurrency_group="control")
    def status(self) -> dict[str, Any] | None:
        """The server's status for the supervisor and the handle; ``None`` before its start."""
        return self._process.status()
