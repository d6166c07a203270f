"""The gateway: the process on each host that serves clients and forwards their requests to servers.

``Gateway`` builds the gateway's components, listens for clients, and watches the servers and the
other gateways. All of it is asyncio code in one event loop, which ``GatewayActor`` runs.
``DESIGN.md`` follows one request through the package.

Each process announces itself with an *introduction* (``rpc/introduction.py``). The *roster*
(``hosts/roster.py``) chooses which of the introduced processes this gateway works with. A gateway
may consist of several processes; the first accepts the connections, and passes some to its
*siblings*. A *handle* is the Python client (``rayft.connect``).
"""

import asyncio
import itertools
import os
import secrets
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from ray.exceptions import ActorUnavailableError

from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

# isort: split

from rayft.actors.base import formats, limits
from rayft.actors.base.addresses import parse_address, write_host_port
from rayft.actors.base.clock import server_clock
from rayft.actors.base.config import ConfigurationError, is_loopback
from rayft.actors.base.group_places import group_directory
from rayft.actors.base.logs import configure_logs, log
from rayft.actors.base.peer_certificates import certificate_proof
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.gateway.cluster.announcements import Announcements
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.client import (
    addresses_of,
    close_clients,
    connections_of,
    metadata_of,
)
from rayft.actors.database.gateway.cluster.heartbeats import Heartbeats
from rayft.actors.database.gateway.cluster.moving import keep_moving
from rayft.actors.database.gateway.cluster.proxy_heartbeats import send_proxy_heartbeats
from rayft.actors.database.gateway.cluster.publishing import keep_publishing
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.gateway.cluster.router import Router
from rayft.actors.database.gateway.cluster.server_channel import ReaderSocket, ServerChannel
from rayft.actors.database.gateway.cluster.termination import stop_retries

# Imported now, before an upgrade replaces its file.
from rayft.actors.database.gateway.connections import pages  # noqa: F401
from rayft.actors.database.gateway.connections.admission import Admission, descriptors_for
from rayft.actors.database.gateway.connections.listener import Listener
from rayft.actors.database.gateway.connections.load_balancing import Sibling, meeting_place
from rayft.actors.database.gateway.frontend import Frontend
from rayft.actors.database.gateway.security.audit import AuditLog, open_audit_log
from rayft.actors.database.gateway.security.authentication import NOT_NEEDED
from rayft.actors.database.gateway.security.handle_access import (
    HandleListener,
)
from rayft.actors.database.gateway.security.required_logins import (
    are_logins_required,
    store_required_logins,
)
from rayft.actors.database.hosts.cluster_binding import ClusterBinding
from rayft.actors.database.hosts.roster import Roster
from rayft.actors.database.readers.sizing import usable_cores
from rayft.actors.database.rpc.cluster_name import labelled
from rayft.actors.database.rpc.codec import decode_replies
from rayft.actors.database.rpc.introduction import Introduction, ProcessKey
from rayft.actors.database.rpc.peer_decisions import IncarnationName
from rayft.actors.database.rpc.ray_registry import Entry, uses_tls
from rayft.actors.database.rpc.shared_heartbeat import HeartbeatReader
from rayft.actors.database.rpc.transport import PROBE_INTERVAL_SECONDS
from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.database.storage.incarnations_file import stored_last_seen
from rayft.actors.platform.oom_score import take_oom_score_of_parent

DRAIN_POLL_SECONDS = 0.02
# The pause after Ray's head has failed to store the gateway's entry.
PUBLISH_RETRY_SECONDS = 10.0
# The number of cores from which reads are spread to followers on the same machine. With fewer
# cores, a client, its gateway and the leader leave none for a follower.
SPREAD_READS_PROCESSORS_MIN = 4
# The pause between looks for the directory of a new server.
DIRECTORY_POLL_SECONDS = 0.2
# The pause between looks for a first administrator.
ADMINISTRATOR_POLL_SECONDS = 0.5
_STILL_REQUIRED = "clients must log on, because this cluster has run with --auth_enabled"


class Gateway:
    """The gateway on the host of the server ``home``. It belongs to one event loop."""

    def __init__(
        self,
        home: int,
        directory: str,
        supervisor_pid: int,
        replication_timeout_ms: int,
        queries: QuerySettings,
        bolt: BoltSettings,
        loop: asyncio.AbstractEventLoop,
        transport: str = "sockets",
        command: str = "",
    ) -> None:
        self._dials = transport == "sockets"
        self._home = home
        self._directory = directory
        self._supervisor_pid = supervisor_pid
        self.key = secrets.randbits(63) | 1  # identifies this process to the servers; never 0
        self._router = Router(
            home,
            self._send,
            loop,
            replication_timeout_s=replication_timeout_ms / 1000,
            queries=queries,
            key=self.key,
            connect=self._connect_reader,
        )
        self._view = self._router.view
        self._cluster_binding = cluster_binding = ClusterBinding(Path(directory), home, self._leave)
        self._command = command
        self._roster = Roster(home, command, cluster_binding, self._is_own_server_answering)
        self._chosen: dict[ProcessKey, Introduction] = {}  # the roster's last choice
        self.announcements = Announcements(
            self._router.in_group, cluster_binding, self._roster, self._review
        )
        self._frontend = Frontend(self._router, bolt)
        self._sessions = self._frontend.sessions
        self._view.table_seconds = bolt.routing_table_seconds
        self._bolt = bolt
        self._audit: AuditLog | None = None  # only if logins are required
        # The servers whose gateways require logins, although nobody may be able to log on.
        self._provisional: set[int] = set()
        self._process = 0  # this process's number among those of the gateway
        self._listener: Listener | None = None
        self._sibling: Sibling | None = None
        self._handles: HandleListener | None = None
        self._description: dict[str, Any] | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        # The newest incarnation of each server and the channel to it, by group and server id.
        self._channels: dict[tuple[int, int], tuple[Introduction, ServerChannel]] = {}
        self._streams = itertools.count(1)
        self.notice: str | None = None  # see ``GatewayActor.notice``

    # --- lifecycle

    async def start(
        self, host: str, port: int, advertised: str, process: int = 0, first: bool = True
    ) -> dict[str, Any]:
        """Listen on host:port, and advertise the address ``advertised`` to clients.

        ``process`` numbers the gateway among those that share the port; ``first`` says that no
        other one listens yet.

        Returns the fields of this gateway's ``Introduction``, or ``{"refused": why}``.
        """
        configure_logs(Path(self._directory) / "log" / "gateway.log", self._home)
        is_sibling = self._bolt.has_balancer and process > 0
        self._process = process
        logins = self._bolt.authentication
        is_settled = logins.oidc is not None or are_logins_required(Path(self._directory))
        if is_settled:
            self._require_logins_for_good()
        elif logins.enabled:
            self._require_logins()
            self._background(self._await_administrator(self._home))
        take_oom_score_of_parent()
        admission = self._new_admission()
        try:
            self._listener = Listener(self._bolt, admission, self._frontend.greet)
            if not is_sibling:
                shared = self._bolt.processes > 1 and not self._bolt.has_balancer
                await self._listener.open(host, port, shared=shared, first=first)
        except ConfigurationError as error:
            return {"refused": str(error)}
        except OSError as error:
            reason = f"Bolt cannot listen on {host}:{port}: {error.strerror or error}"
            return {
                "refused": f"{reason}. Stop the program that uses it, or choose another --port."
            }
        place = meeting_place(self._frontend.secret)
        authenticator = self._frontend.authenticator
        if is_sibling:
            authenticator.defer_to(place)
            self._sibling = Sibling(place, self._listener.take)
            self._background(self._ask_for_connections(self._sibling))
        elif self._bolt.has_balancer:
            self._listener.balance_at(place)
            self._background(authenticator.serve_siblings(place))
        self._handles = HandleListener(admission, self._frontend.greet_handle)
        self._handles.open_local(Path(self._directory).parent, port)
        self._router.access = advertised, self._frontend.secret, ""
        if not self._bolt.plain:
            self._record_certificate()
        self._background(self._housekeeping())
        self._record_groups()
        self._background(Heartbeats(self._router).run())
        if not process:
            locator = self._router.locator
            self._background(keep_publishing(Caller(self._router), lambda: locator.has_groups))
            self._background(keep_moving(Caller(self._router)))
        if not is_sibling:
            self._background(self._make_administrator())
        log.info("listening", host=host, port=port, process=process, pid=os.getpid())
        self._description = {
            "kind": "gateway",
            "server_id": self._home,
            "incarnation": time.time_ns(),
            "address": advertised,
            "key": self.key,
            "process": process,
            "pid": os.getpid(),
            "format": formats.NEWEST,
            "open": not self._frontend.authenticator.requires_login,
            "provisional": logins.enabled and not is_settled and logins.administrator is None,
        }
        return self._description | self._origin()

    def _new_admission(self) -> Admission:
        """Return the limits on connections, which fit this process's limit of open files."""
        unauthenticated_max, clients_max = descriptors_for(self._bolt.connections_max)
        if clients_max < self._bolt.connections_max:
            log.warning("the limit of open files is too low", clients_max=clients_max)
        return Admission(
            unauthenticated_max=unauthenticated_max,
            clients_max=clients_max,
            clients_per_address_max=self._bolt.connections_per_address_max,
        )

    def describe(self) -> dict[str, Any] | None:
        """The fields of this gateway's ``Introduction``; ``None`` before it has started."""
        return self._description and self._description | self._origin()

    def _origin(self) -> dict[str, Any]:
        """The fields by which others know this gateway's server and cluster."""
        return {"command": self._command, **self._cluster_binding.own._asdict()}

    async def stop(self, drain: bool) -> None:
        """Close the listener and all connections.

        With ``drain``, first let clients finish what is under way, and refuse new transactions so
        that drivers turn to another gateway.
        """
        if self._listener is not None:
            self._listener.close()
        if self._sibling is not None:
            self._sibling.close()
            self._sibling = None
        if self._handles is not None:
            self._handles.close()
        if drain and self._sessions:
            await self._drain()
        for session in list(self._sessions):
            session.close()
        if self._audit is not None:
            self._audit.sweep(all_of_them=True)

    async def _drain(self) -> None:
        """Refuse new work, and wait for a limited time until all sessions are idle."""
        self._view.leaving = True
        loop = asyncio.get_running_loop()
        begun = loop.time()
        while (passed := loop.time() - begun) < limits.DRAIN_SECONDS_MAX:
            idle = all(session.session.idle for session in self._sessions)
            if idle and (passed > limits.DRAIN_SECONDS_MIN or not self._sessions):
                return
            await asyncio.sleep(DRAIN_POLL_SECONDS)

    async def introduce(self, newcomers: list[Introduction]) -> None:
        """Record the servers and gateways that are introduced, and meet the accepted ones."""
        for newcomer in newcomers:
            self._roster.introduce(newcomer)
            if newcomer.process_key in self._chosen:
                self._admit(newcomer)  # it may have been lost since
        self._review()

    def deliver(self, data: bytes, group: int = 0) -> None:
        """Pass a server's message of replies to the router."""
        self._router.in_group(group).on_replies(decode_replies(data))

    async def publish(self, ray_host: str, store: Callable[[Entry], None]) -> None:
        """Store the entry by which Python handles connect, now and whenever it changes.

        ``ray_host`` is the IP address of this Ray node. ``store`` may block and fail.
        """
        assert self._handles is not None
        address, secret, _ = self._router.access
        host, _ = parse_address(address)
        if is_loopback(host) and not is_loopback(ray_host) and not uses_tls():
            try:
                port = self._handles.open_remote(ray_host)
            except OSError as error:
                log.warning("not published in the Ray cluster", error=repr(error))
                return
            self._router.access = write_host_port(ray_host, port), secret, ""
        self._background(self._keep_entry_stored(store, await self._store_entry(store)))

    def leadership(self) -> tuple[int, int]:
        """The leader's id, or 0, and the term, as this gateway knows them."""
        return self._view.leader, self._view.term

    def clients(self) -> dict[int, str]:
        """The addresses of the Bolt clients, keyed by connection number."""
        return addresses_of(self._router.clients)

    def metadata(self) -> dict[int, bytes]:
        """The metadata of each client's newest transaction, by connection number."""
        return metadata_of(self._router.clients)

    def recent_events(self) -> list[tuple[float, str, int, int]]:
        """The elections, losses and restarts that this gateway has seen."""
        return self._router.view.recent_events()

    def connections(self) -> list[dict[str, Any]]:
        """This gateway's clients, as data for ``dbms.listConnections``."""
        return connections_of(self._router.clients)

    async def request_times(self) -> tuple[int, dict[tuple[str, str], list[float]]]:
        """The number of clients, and a copy of ``RequestTimes.kinds``."""
        kinds = self._frontend.times.kinds
        return len(self._router.clients), {kind: list(kinds[kind]) for kind in kinds}

    async def stop_retries(self, names: list[str], user: str | None) -> dict[str, int]:
        """Stop retrying the named transactions, and return the server that runs each.

        See ``cluster/termination.py``.
        """
        return stop_retries(self._router, names, user)

    async def close_connections(self, numbers: list[int]) -> None:
        """Abort the client connections with the given numbers."""
        close_clients(self._router.clients, numbers)

    # --- internals

    def _review(self) -> None:
        """Use the processes that the roster chooses now, and no others."""
        before = self._chosen
        self._chosen = self._roster.choose()
        for process_key in before.keys() - self._chosen.keys():
            self._expel(before[process_key])
        for process_key, one in self._chosen.items():
            if process_key not in before:
                self._admit(one)
        self.announcements.review()

    def _is_own_server_answering(self, group: int) -> bool:
        return self._home in self._router.in_group(group).view.responsive

    def _admit(self, newcomer: Introduction) -> None:
        """Start using a chosen process, and watch it unless it is this gateway itself."""
        if self._meet(newcomer):
            log.info("met", kind=newcomer.kind, id=newcomer.server_id)
            if newcomer.key != self.key or newcomer.kind == "server":
                self._background(self._watch(newcomer))

    def _expel(self, foreigner: Introduction) -> None:
        """Send neither requests nor clients to a process that has left the roster."""
        view = self._router.in_group(foreigner.group).view
        for introduction in (*view.introductions(), *view.gateway_processes.values()):
            if introduction.process_key == foreigner.process_key:
                self._lose(introduction)
        is_listed = view.addresses.get(foreigner.server_id) == foreigner.address
        if foreigner.kind == "gateway" and is_listed:
            del view.addresses[foreigner.server_id]

    def _leave(self, group: int) -> None:
        """Forget what a group has announced, because the gateway now serves another cluster."""
        self.announcements.start_over(group)

    def _lose(self, gone: Introduction) -> None:
        """Tell the router that a process is gone, and close the channel if it still leads to it."""
        self._router.lose(gone)
        if self._channels.get((gone.group, gone.server_id), (None,))[0] is gone:
            self._close_channel(gone)

    def _meet(self, newcomer: Introduction) -> bool:
        """Start using a chosen process, with a channel if it is a server.

        Return whether it is new.
        """
        if newcomer.process_key not in self._chosen or not self._router.meet(newcomer):
            return False
        if newcomer.kind == "gateway" and self._audit is None:
            self._learn_login_requirement(newcomer)
        if newcomer.kind == "server":
            self._close_channel(newcomer)
            local = partial(self._record_local, newcomer)
            stream = next(self._streams)
            deliver = partial(self.deliver, group=newcomer.group)
            channel = ServerChannel(self.key, newcomer, stream, deliver, local, self._dials)
            self._channels[newcomer.group, newcomer.server_id] = newcomer, channel
            # A socket channel reports a local server when it connects. With Ray calls as the
            # transport, a loopback address is the only sign that the server is local.
            if not self._dials and _is_on_loopback(newcomer):
                local()
            if newcomer.server_id == self._home and newcomer.pulse:
                self._send_proxy_heartbeats(newcomer)
        return True

    def _learn_login_requirement(self, other: Introduction) -> None:
        """Require logins if another gateway of the cluster does."""
        if other.open:
            self._provisional.discard(other.server_id)
        elif other.provisional:
            self._background(self._await_administrator(other.server_id))
        else:
            log.warning(_STILL_REQUIRED, other_server=other.server_id)
            self._require_logins_for_good()

    async def _await_administrator(self, server_id: int) -> None:
        """Once an administrator exists, adopt the provisional requirement of a server's gateway."""
        if server_id in self._provisional:
            return
        self._provisional.add(server_id)
        while server_id in self._provisional:
            if await self._frontend.authenticator.has_administrator():
                self._require_logins_for_good()
                return
            await asyncio.sleep(ADMINISTRATOR_POLL_SECONDS)

    def _require_logins_for_good(self) -> None:
        """Require logins from now on, and after each restart."""
        self._require_logins()
        self._background(self._store_required_logins())

    def _require_logins(self) -> None:
        """Require and audit logins while this process runs."""
        if self._audit is not None:
            return
        self._frontend.require_logins()
        # Several processes cannot rotate one file, so siblings leave that to the first one.
        is_sibling = self._bolt.has_balancer and self._process > 0
        name = f"audit-{self._process}.log" if self._process and not is_sibling else "audit.log"
        path = Path(self._directory) / "log" / name
        self._audit = open_audit_log(path, self._home, rotates=not is_sibling)
        self._frontend.audit = self._audit

    async def _store_required_logins(self) -> None:
        directory = Path(self._directory)
        while not DataDirectory.holds_identity(directory):  # a new server needs an empty directory
            await asyncio.sleep(DIRECTORY_POLL_SECONDS)
        try:
            store_required_logins(directory)
        except OSError as error:
            log.error("cannot store that logins are required", reason=str(error))

    def _record_local(self, local: Introduction) -> None:
        """Record that a server runs on the gateway's machine."""
        router = self._router.in_group(local.group)
        if (server := router.view.servers.get(local.server_id)) is not None:
            server.shares_processors = usable_cores() < SPREAD_READS_PROCESSORS_MIN
            router.watch_readers(local.server_id)

    def _connect_reader(
        self, server: Introduction, endpoints: tuple[str, ...], ended: Callable[[], None]
    ) -> ReaderSocket:
        deliver = partial(self.deliver, group=server.group)
        return ReaderSocket(self.key, server, endpoints, next(self._streams), deliver, ended)

    def _send_proxy_heartbeats(self, server: Introduction) -> None:
        try:
            heartbeat = HeartbeatReader(server.pulse, server.pid)
        except (OSError, ValueError) as error:
            log.warning(
                "no heartbeat of the server: a stall may cause an election", error=str(error)
            )
            return
        self._background(
            send_proxy_heartbeats(
                server, heartbeat, self._router.in_group(server.group), server_clock
            )
        )

    def _close_channel(self, server: Introduction) -> None:
        """Close the channel to a server that is lost or has been restarted."""
        _, channel = self._channels.pop((server.group, server.server_id), (None, None))
        if channel is not None:
            channel.close()

    def _send(self, server: Introduction, data: bytes) -> None:
        data = labelled(self._cluster_binding.cluster_id(server.group), data)
        self._channels[server.group, server.server_id][1].send(data)

    async def _watch(self, other: Introduction) -> None:
        """Watch another process, and tell the router as soon as it has ended.

        A broken connection also counts as a loss for the router. But the process may be alive
        beyond a partition, and nobody will introduce it again, so this keeps looking for it.
        """
        while True:
            try:
                await other.handle.watch.remote()
                unavailable = False
            except Exception as error:
                unavailable = isinstance(error, ActorUnavailableError)
                what = "unreachable" if unavailable else "process ended"
                log.info(what, kind=other.kind, id=other.server_id, error=type(error).__name__)
            self._lose(other)
            if not unavailable or not await self._is_found_again(other):
                self._roster.forget(other)
                self._chosen.pop(other.process_key, None)
                self._review()
                return
            if not self._meet(other):
                return  # another has taken its place meanwhile
            log.info("reachable", kind=other.kind, id=other.server_id)

    async def _is_found_again(self, other: Introduction) -> bool:
        """Wait until an unreachable process answers (True), or is known to have ended (False)."""
        while True:
            await asyncio.sleep(PROBE_INTERVAL_SECONDS)
            try:
                described = await other.handle.describe.remote()
                # A call to another Ray cluster reaches whichever server has that port now.
                return (
                    bool(described)
                    and Introduction.of(None, described).process_key == other.process_key
                )
            except ActorUnavailableError:
                continue
            except Exception as error:
                log.info(
                    "process ended", kind=other.kind, id=other.server_id, error=type(error).__name__
                )
                return False

    async def _make_administrator(self) -> None:
        """Create the configured first administrator, if the cluster needs one."""
        if not self._bolt.authentication.enabled:
            self.notice = _STILL_REQUIRED if self._frontend.authenticator.requires_login else ""
            return
        notice = await self._frontend.authenticator.make_administrator(Path(self._directory))
        if await self._frontend.authenticator.has_administrator():
            await self._store_required_logins()  # before the command says that it is ready
        self.notice = notice
        if self.notice == NOT_NEEDED:  # as at each restart with the same flags
            log.info("first administrator", notice=self.notice)
        elif self.notice:
            log.warning("first administrator", notice=self.notice)
        elif self._audit is not None and (name_and_hash := self._bolt.authentication.administrator):
            event = {"event": "first administrator", "outcome": "done", "user": name_and_hash[0]}
            self._audit.note(event)

    def _background(self, work: Any) -> None:
        """Run a coroutine as a task, and keep a reference to it until it ends."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _ask_for_connections(self, sibling: Sibling) -> None:
        """Connect to the gateway's first process, in order to receive connections from it.

        Waits until a leader is known, and exits this process when the first process ends.
        """
        while not any(router.view.leader for router in self._router.routers.values()):
            await asyncio.sleep(DRAIN_POLL_SECONDS)
        while self._sibling is sibling:
            sibling.connect()
            with suppress(TimeoutError):
                await asyncio.wait_for(sibling.orphaned.wait(), 1.0)
            if sibling.orphaned.is_set():
                log.warning("this process ends, because the gateway's first one has")
                await self.stop(drain=False)
                os._exit(0)

    def _record_certificate(self) -> None:
        """Tell handles to expect the certificate that the listener presents now."""
        assert self._listener is not None
        assert self._listener.certificates is not None
        leaf = self._listener.certificates.loaded.leaf
        address, secret, _ = self._router.access
        self._router.access = address, secret, ssl.DER_cert_to_PEM_cert(leaf)
        self._view.certificate_proof = certificate_proof(secret, leaf)

    async def _store_entry(self, store: Callable[[Entry], None]) -> Entry | None:
        """Store the current entry, and return it; None if that has failed."""
        entry = Entry(*self._router.access)
        try:
            await asyncio.to_thread(store, entry)
        except Exception as error:
            # Ray's head node is unreachable. Clients can still find this gateway in other ways.
            log.warning("not published in the Ray cluster", error=repr(error))
            return None
        return entry

    async def _keep_entry_stored(
        self, store: Callable[[Entry], None], stored: Entry | None
    ) -> None:
        while True:
            await asyncio.sleep(seconds_to_round(1.0) if stored else PUBLISH_RETRY_SECONDS)
            if stored != Entry(*self._router.access):
                stored = await self._store_entry(store)

    def _record_groups(self) -> None:
        """Make a router for each group of the host's catalog, even if none of its servers runs."""
        catalog = stored_catalog(Path(self._directory))
        self._router.on_catalog(catalog)
        self._cluster_binding.read(catalog)
        self._roster.set_own_groups(self._cluster_binding.own_groups, self._stored_incarnations)

    def _stored_incarnations(self, group: int) -> list[IncarnationName]:
        """The incarnations of its peers that the host's server in a group has last accepted."""
        directory = group_directory(Path(self._directory), group)
        return [seen[:4] for seen in stored_last_seen(directory)]

    async def _housekeeping(self) -> None:
        """Do the periodic work each second, and exit if the supervisor is gone."""
        assert self._listener is not None
        while True:
            await asyncio.sleep(seconds_to_round(1.0))
            self._frontend.sweep(self._listener)
            _, _, certificate = self._router.access
            if certificate:  # the sweep may have loaded a new one
                self._record_certificate()
            self._record_groups()
            self._review()
            try:  # unlike psutil.pid_exists, this works while clients hold all file descriptors
                os.kill(self._supervisor_pid, 0)
            except ProcessLookupError:
                os._exit(0)
            except PermissionError:
                pass


def _is_on_loopback(server: Introduction) -> bool:
    return not server.address or is_loopback(parse_address(server.address)[0])
