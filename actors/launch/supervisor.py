"""Creates, watches and replaces this command's servers and gateways.

Ray places and connects the actors; the supervisor restarts them. When a server's process dies a new
*incarnation* of it is created on the same host; it opens the same data directory, and is introduced
to all others, which forget the older one. Servers started by other commands on other hosts are
found by name, at start and from time to time; nothing on the path of a query depends on that.

A server that says that it must not take part any more (it was removed, or it lost its directory) is
*retired*: it is not started again, its gateway goes too, and the operator is told why. Where this
command runs all servers of the cluster, it also starts those that ``ADD SERVER`` asks for.

A host also runs a server for each *additional* group (a Raft group other than the first) that its
copy of the catalog assigns to it. Such a server has no gateway of its own, and retiring it does not
affect the host's other servers.

``RESTART SERVER`` stops a host's servers and gateway gracefully and starts them again. If this
command runs one host of several, the supervisor instead ends with ``renewal`` set. Its caller then
re-executes the command, which picks up a newly installed version. Nothing is stopped for a re-exec
until that start has been rehearsed (``start_check.py``).

A *child* is one server or gateway process (``child.py``). A *sibling* is a further process of a
gateway. A *maker* is ``_new_server`` or ``_new_gateway``. To *adopt* a child is to begin watching
it. An ``Introduction`` tells the others who a child is, and how to reach it. A *place* is a
server's host:rpc_port. A *renewal* is a restart of the whole command, with a new Ray node. Ray's
*head* is the node with the Ray cluster's metadata, without which no actor can be created.

The command calls ``start``, then ``run`` until it is to end, and then ``stop``. When a child dies,
``run`` calls ``_ended``, which leads to ``_replace`` and, in a background thread, ``_make_again``.
"""

import os
import secrets
import sys
import threading
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Any

import ray
from ray.exceptions import GetTimeoutError, RayError, RayTaskError

from rayft.actors.base import limits
from rayft.actors.base.addresses import member_address, parse_address, write_host_port
from rayft.actors.base.config import is_loopback
from rayft.actors.base.errors import (
    DirectoryRefused,
    DirectoryUnfit,
    DiskFailure,
    RayftError,
    ServerRemoved,
    explain_disk_error,
)
from rayft.actors.base.host_report import DECLINED_RESTARTS, FOREIGN_SERVERS, HOLDERS, START_PROBLEM
from rayft.actors.base.logs import log
from rayft.actors.database.databases.catalog import NO_GROUPS, Catalog
from rayft.actors.database.gateway.bolt_settings import BoltSettings
from rayft.actors.database.gateway.gateway_actor import GatewayActor
from rayft.actors.database.hosts.directories import is_member
from rayft.actors.database.hosts.hint_files import known_holders
from rayft.actors.database.readers.sizing import gateways_afforded, gateways_wanted, usable_cores
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.server.secrets_watch import SecretsWatch
from rayft.actors.database.server.server_actor import ServerActor
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.storage.catalog_file import stored_catalog
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch import ray_node
from rayft.actors.launch.child import Child, process_of
from rayft.actors.launch.discovery import Discovery
from rayft.actors.launch.group_plans import group_plans
from rayft.actors.launch.host_ray import HostRay
from rayft.actors.launch.leftovers import wait_until_gone
from rayft.actors.launch.member_watch import MemberWatch
from rayft.actors.launch.planning import LaunchPlan
from rayft.actors.launch.ray_renewal import Renewals
from rayft.actors.launch.readiness import OPEN_SECONDS_MAX, wait_until_applied
from rayft.actors.launch.server_plan import ServerPlan
from rayft.actors.launch.start_check import StartCheck
from rayft.actors.platform.placement import on_node
from rayft.actors.platform.process_memory import machine_bytes

# Before it stops, a server transfers its leadership, finishes queued work, and may take a snapshot.
SERVER_STOP_SECONDS_MAX = 30.0
GATEWAY_STOP_SECONDS_MAX = 10.0
# The shorter timeout on a host that restarts to get its dead server back. The gateway's clients may
# be waiting for a majority that needs this server.
GATEWAY_STOP_SECONDS_MAX_URGENT = 2.0
# The timeout for joining background threads, which wait for a gateway to stop or for other servers.
BACKGROUND_SECONDS_MAX = 15.0
# After this time the command reports readiness, even if an additional group's server is still
# starting.
FURTHER_SECONDS_MAX = 20.0
# The delays before successive restarts of a server that keeps dying early.
BACKOFF_SECONDS = (0.0, 0.5, 1.0, 2.0, 5.0)
# A server that has run for this time counts as stable, which resets the backoff.
STABLE_UPTIME_SECONDS = 3.0
# The interval for polling the current leader and pending ADD SERVER requests. Each poll takes one
# or two Ray calls.
LEADER_SECONDS = 1.0
# How long Ray's head may be silent, after a local server or gateway has died, before this command
# restarts without it.
HEAD_SECONDS_MAX = 10.0
HEAD_SECONDS_MAX_FOR_GATEWAY = 30.0
# The intervals between searches for other hosts' servers: the first applies while some are missing,
# the second once all were found.
SEARCH_SECONDS = 1.0
SEARCH_IDLE_SECONDS = 5.0
# How long this command's servers may take to give their status.
STATUS_SECONDS_MAX = 2.0
# The limit on the calls that one caller may queue for an unresponsive actor.
PENDING_CALLS_MAX = 5_000

# The number of threads in each of an actor's Ray concurrency groups. A ``watch`` call holds its
# thread while the caller and the actor live. Watches beyond the limit queue, and still end when
# the actor dies.
_SERVER_GROUPS = {"control": 2, "peer": 1, "bulk": 1, "client": 1, "watch": 64}
_GATEWAY_GROUPS = {"control": 2, "server": 1, "watch": 64}


class Supervisor:
    """Starts this command's servers and gateways, and replaces those that die.

    Args:
        plan: what to start.
        nodes: Ray node id for each server id.
        report: prints a line for the operator.
        local: whether the servers run on this host (then they end when this process does).
        ground: returns whether this host's Ray node is running.
        host: the Ray of this host, if the command runs one server.
        start_check: rehearses the next start of such a command.
        stopping: when set, the command stops.

    ``_hosts`` has the plan of each server of the first group, by id. ``_neighbours`` finds and
    remembers the servers and gateways of other commands. ``_holders`` are the endpoints at which
    this host has found data while it was itself empty.
    """

    def __init__(
        self,
        plan: LaunchPlan,
        nodes: dict[int, str],
        report: Callable[[str], None],
        *,
        local: bool,
        ground: Callable[[], bool] = lambda: True,
        host: HostRay | None = None,
        start_check: StartCheck | None = None,
        stopping: threading.Event | None = None,
    ) -> None:
        self._plan = plan
        self._nodes = nodes
        self._report = report
        self._pid = os.getpid() if local else 0  # 0 also means that the children are remote
        self._command = secrets.token_hex(8)  # a random id of this run, given to each child
        self._ground = ground
        self._host = host
        self._head = host.head if host else None  # actors cannot start without Ray's head
        self._newest_actor = ""  # the name of the last child that was created
        self._holders = " ".join(known_holders(plan.durability_directory))
        self._host_report: dict[str, str] = {}  # as last sent to the servers
        self._reporting = threading.Lock()  # held while the host's report is sent
        self._servers: dict[int, Child] = {}  # those of the first Raft group, by server id
        self._gateways: dict[tuple[int, int], Child] = {}  # by server id and process number
        # The servers outside the first Raft group, by (server id, group).
        self._additional: dict[tuple[int, int], Child] = {}
        # The keys of ``_additional``, plus those of servers that are starting or retired.
        self._launched: set[tuple[int, int]] = set()
        self._hosts = {server.member.server_id: server for server in plan.servers}
        self._catalog = NO_GROUPS  # the newest catalog of Raft groups among this command's hosts
        has_data = partial(is_member, plan.servers[0].directory, plan.servers[0].member.server_id)
        self._neighbours = Discovery(
            self._introductions, report, _endpoint_of(plan), plan.peer_ports(), has_data
        )
        members = plan.coordination.members
        # Each server's host:rpc_port: from the coordination file at first, later from the Raft log.
        self._places = {m.server_id: member_address(m) for m in members}
        self._listed = dict(self._places)  # also has the servers that ADD SERVER has named here
        self._bolt_settings: dict[int, BoltSettings] = {}  # by server id
        # How often each child has died in a row, by its ``_key``, for the backoff.
        self._deaths: dict[tuple[str, int, int, int], int] = {}
        self._pending = 0  # the number of children that are being restarted or stopped
        self._search = plan.mode == "one"  # whether other commands run the other servers
        self._misses_members = True  # whether this host's server is not connected to all
        # The messages about refused servers that were already reported.
        self._said: set[str] = set()
        self._noticed = False  # whether ``report_notice`` is done
        # Servers that are being started again, or that ADD SERVER asked for.
        self._starting: set[int] = set()
        self._served: set[int] = set()  # the ids of servers whose Bolt port we have opened
        # Server id -> why that server has stopped permanently.
        self.exit_reasons: dict[int, dict[str, str]] = {}
        self._refusals: dict[int, str] = {}  # why servers have refused their first start, by id
        self._member_watch = MemberWatch(plan, self._server_statuses, self._reasons)
        self.unfit_reason = ""  # why a host stops, if its server cannot start any more
        self.renewal = False  # whether the whole command is to be restarted
        self.is_renewal_requested = False  # whether an operator has asked for that
        self._declined_restarts = 0
        self.cut_off = False  # whether the command stops while Ray's head is of no use
        self._lock = threading.Lock()  # guards the tables of children, and ``_pending``
        # Additional gateway processes start one at a time. Otherwise a starting server would queue
        # behind them in Ray.
        self._sibling_start = threading.Lock()
        self._unborn: list[Any] = []  # handles of children that are being started
        self._threads: list[threading.Thread] = []
        self.stopping = stopping or threading.Event()
        self._start_check = start_check
        self._renewals = self._new_renewals(start_check) if start_check else None

    def _new_renewals(self, start_check: StartCheck) -> Renewals:
        """Create the object that decides when this host may restart by itself."""
        bolt = self._plan.bolt
        return Renewals(
            self._plan.servers[0].member.server_id,
            SecretsWatch((bolt.certificate_file, bolt.key_file)),
            start_check,
            lambda: [*self._introductions(), *self._neighbours.known()],
            lambda: len(self._all_places()) > 1,
            self.stopping,
        )

    # ----------------------------------------------------------------- life

    def start(self) -> None:
        """Start all servers and gateways of the plan and introduce them to one another.

        Raises:
            RayftError: a child cannot be started; all others are then stopped. If only a minority
                of the servers reject their data directories, that is just a warning, and their
                gateways route clients to the other servers.
        """
        makers = [(self._new_server, p) for p in self._plan.servers]
        makers += [(self._new_gateway, p) for p in self._plan.servers]
        errors: list[Exception] = []
        refusals: list[Exception] = []

        def make(maker: Callable[[ServerPlan], None], plan: ServerPlan) -> None:
            try:
                maker(plan)
            except ServerRemoved as error:
                self._report(str(error))
                self.exit_reasons[plan.member.server_id] = {"kind": "removed", "reason": str(error)}
            except Exception as error:
                is_refusal = isinstance(error, DirectoryRefused) and maker == self._new_server
                (refusals if is_refusal else errors).append(error)
                if is_refusal:
                    self._refusals[plan.member.server_id] = str(error)

        threads = [threading.Thread(target=make, args=pair, daemon=True) for pair in makers]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        # Refusals are tolerated only while more members have started than were refused.
        members = [c for c in self._servers.values() if c.introduction.cluster_id]
        if errors or (refusals and len(refusals) >= len(members)):
            self.stop()
            raise (errors or refusals)[0]
        for refusal in refusals:
            self._report(f"warning: {refusal}")
        # A server that was removed from the cluster keeps no gateway.
        for server_id in self.exit_reasons:
            for gateway in self._take_gateways(server_id):
                ray.kill(gateway.introduction.handle)
        for plan in self._plan.servers:
            self._start_siblings(plan)
        self._follow_catalog()
        if self._search:
            self._find_others(ask_ray=True)
            self._look_at_members()
            self._in_background(self._keep_searching)
        self._in_background(self._member_watch.run, self.stopping, self._report_host)
        if self._start_check and self._renewals:
            self._in_background(self._start_check.watch, self._report)
            self._in_background(self._await_renewal, self._renewals)

    def run(self, leader: tuple[int, int]) -> None:
        """Watch and replace the children until ``stopping`` is set.

        It also returns when the Ray node has ended. ``leader`` is the (leader, term) pair that was
        last reported to the operator.
        """
        next_poll_at = 0.0
        while not self.stopping.is_set() and self._ground():
            # Each child has a Ray call that returns when it ends, and a server has another that
            # returns when it is asked to restart. Wait for the first of all these calls.
            children = {call: c for c in self._children() for call in (c.watch, c.restart) if call}
            if not self.serves:
                return  # all servers have stopped permanently
            done, _ = ray.wait(list(children), num_returns=1, timeout=0.5) if children else ([], [])
            if not children:
                self.stopping.wait(0.5)
            for reference in done:
                child = children[reference]
                if self.stopping.is_set():
                    break
                if reference is child.restart:
                    self._asked_to_restart(child)
                elif reference is child.watch:
                    self._ended(child)
            self._follow_catalog()
            if time.monotonic() < next_poll_at:
                continue
            next_poll_at = time.monotonic() + LEADER_SECONDS
            self._kill_stalled_gateways(time.monotonic())
            leader = self._report_leader(leader)
            self.report_notice()
            self._report_host()
            # This command runs the whole cluster, so it also starts the servers that are added.
            if not self._search:
                self._start_wanted(leader[0])

    def wait_for_leader(self, seconds: float) -> tuple[int, int]:
        """Wait until a gateway knows a leader, and return (leader, term); (0, 0) on timeout."""
        deadline = time.monotonic() + seconds
        while True:
            leader_and_term = self._leadership()
            is_hopeless = time.monotonic() > deadline or self.all_refused()
            if leader_and_term[0] or is_hopeless or self.stopping.wait(0.05):
                return leader_and_term

    def all_refused(self) -> bool:
        """Whether all of this command's servers have stopped permanently. ``run`` reports why."""
        with self._lock:
            servers = list(self._servers.values())
        return all(child.exit_reason(0) for child in servers)

    def wait_until_applied(self) -> None:
        """Wait until this command's servers can answer queries."""
        wait_until_applied(list(self._servers), self._status, self._report, self.stopping.wait)
        deadline = time.monotonic() + FURTHER_SECONDS_MAX
        while self._launched - set(self._additional) and time.monotonic() < deadline:
            if self.stopping.wait(0.05):
                return

    def report_notice(self, seconds: float = 0.0) -> None:
        """Report a local gateway's notice about administrators to the operator, once.

        The gateway needs a leader for that, so this waits up to ``seconds``.
        """
        deadline = time.monotonic() + seconds
        while not self._noticed:
            notice = self._first_answer(lambda gateway: gateway.notice.remote())
            if notice is not None:
                self._noticed = True
                if notice:
                    self._report(notice)
            elif time.monotonic() >= deadline or self.stopping.wait(0.05):
                return

    def stop(self) -> None:
        """Stop all children cleanly.

        If this command runs one server, that server transfers its leadership to another host. If it
        runs all servers, there is no transfer. Gateways stop after the servers, because their
        clients may be waiting for the next leader.

        On return, no background thread calls Ray any more, since a call after ``ray.shutdown``
        would start a new Ray. The exception is a command that is cut off from Ray's head: it
        neither shuts Ray down nor waits for pending calls, which would take minutes.
        """
        self.stopping.set()
        self.cut_off = self.cut_off or bool(self._head and self._head.look())
        self._end_children()
        if self.cut_off:
            return
        deadline = time.monotonic() + BACKGROUND_SECONDS_MAX
        with self._lock:
            threads, unborn = list(self._threads), list(self._unborn)
        for handle in unborn:
            ray.kill(handle)
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        self._end_children()  # ends the children that have started meanwhile

    def _end_children(self) -> None:
        """Stop watching all children, and end them: the servers first, then the gateways."""
        with self._lock:
            servers = [*self._servers.values(), *self._additional.values()]
            gateways = list(self._gateways.values())
            self._additional.clear()
            self._servers.clear()
            self._gateways.clear()
        # A renewal without a running server is to get a dead server back.
        is_urgent = self.renewal and not servers
        patience = GATEWAY_STOP_SECONDS_MAX_URGENT if is_urgent else GATEWAY_STOP_SECONDS_MAX
        _end(servers, gateways, politely=self._search, gateway_seconds=patience)

    def _in_background(self, work: Callable[..., None], *arguments: Any) -> None:
        """Run slow work in a thread that ``stop`` waits for."""
        thread = threading.Thread(target=work, args=arguments, name=work.__name__, daemon=True)
        with self._lock:
            self._threads = [t for t in self._threads if t.is_alive()]
            self._threads.append(thread)
            thread.start()

    @property
    def serves(self) -> bool:
        """Whether any server or gateway is running, or is being restarted or stopped."""
        with self._lock:
            return bool(self._servers or self._gateways or self._pending)

    def _children(self) -> list[Child]:
        with self._lock:
            return [*self._servers.values(), *self._additional.values(), *self._gateways.values()]

    def _introductions(self) -> list[Introduction]:
        return [child.introduction for child in self._children()]

    def _take_gateways(self, server_id: int) -> list[Child]:
        """Stop watching all processes of a server's gateway, and return them."""
        return [self._gateways.pop(key) for key in list(self._gateways) if key[0] == server_id]

    def _take_additional(self, server_id: int) -> list[Child]:
        """Stop watching a host's servers outside the first Raft group, and return them."""
        return [self._additional.pop(key) for key in list(self._additional) if key[0] == server_id]

    # ----------------------------------------------------------------- additional groups

    def _follow_catalog(self) -> None:
        """Start and stop the servers of additional Raft groups, so that they match the catalog."""
        hosts = [plan for host, plan in list(self._hosts.items()) if host not in self.exit_reasons]
        catalogs = (self._catalog, *map(self._catalog_of, hosts))
        self._catalog = catalog = max(catalogs, key=lambda one: one.version)
        wanted = {_place(plan): plan for host in hosts for plan in group_plans(host, catalog)}
        with self._lock:
            new, self._launched = wanted.keys() - self._launched, set(wanted)
            ended = [self._additional.pop(key) for key in self._additional.keys() - wanted.keys()]
            self._pending += len(new)
        for host, group in sorted(new):
            self._report(f"server {host} of group {group}: data in {wanted[host, group].directory}")
            self._in_background(self._make_again, self._new_server, wanted[host, group], 0.0)
        for child in ended:
            self._report(f"{child.name} ends: it was removed, or its group was dropped")
            self._in_background(_kill, child)

    def _catalog_of(self, host: ServerPlan) -> Catalog:
        """A host's catalog of groups: from its directory if it is local, else from its server."""
        if self._pid:
            return stored_catalog(host.directory)
        status = self._status(host.member.server_id) or {}
        return Catalog.decode(status["catalog"]) if "catalog" in status else NO_GROUPS

    def _is_wanted(self, plan: ServerPlan) -> bool:
        """Whether a child should still run: its server is not retired, and its group is listed."""
        is_listed = not plan.group or _place(plan) in self._launched
        return is_listed and plan.member.server_id not in self.exit_reasons

    # ----------------------------------------------------------------- creating

    def _new_server(self, plan: ServerPlan) -> None:
        """Create a server's actor, wait until it has opened its directory, and adopt it."""
        raft = self._plan.raft
        server_id = plan.member.server_id
        voters = plan.initial_voters or self._plan.coordination.initial_voters
        settings = ServerSettings(
            server_id=server_id,
            voters=voters if plan.bootstraps and not plan.joins else (),
            address=plan.address,
            directory=str(plan.directory),
            supervisor_pid=self._pid,
            election_timeout_min_ms=raft.election_timeout_min,
            election_timeout_max_ms=raft.election_timeout_max,
            heartbeat_interval_ms=raft.heartbeat_interval,
            replication_timeout_ms=raft.replication_timeout,
            log_size_snapshot_threshold=raft.log_size_snapshot_threshold,
            read_lease_ms=raft.read_lease_ms,
            # Servers on one machine are never distant, and need not wait for a lease at a start.
            read_lease_max_ms=raft.read_lease_max_ms if plan.channel_port else 0,
            queries=self._plan.queries,
            channel_port=plan.channel_port,
            preferred_leaders=self._plan.preferred_leaders,
            usual_leader=plan.usual_leader,
            keeps_leader=self._plan.keep_leader,
            zone=self._plan.zones.of(server_id),
            group=plan.group,
            transport=self._plan.transport,
            bolt_files=(self._plan.bolt.certificate_file, self._plan.bolt.key_file),
            cluster_size=plan.cluster_size,
            cluster_name=self._plan.cluster_name,
            last_seen=plan.last_seen,
            command=self._command,
        )
        actor: Any = ray.remote(concurrency_groups=_SERVER_GROUPS)(ServerActor)  # type: ignore[call-overload]
        handle = actor.options(**self._placement("server", server_id, plan.group)).remote(settings)
        name = f"server {server_id}" + (f" of group {plan.group}" if plan.group else "")
        started = self._started(handle, name, handle.describe.remote(), opens=True)
        self._adopt(plan, Introduction.of(handle, started))

    def _new_gateway(self, plan: ServerPlan) -> None:
        """Create the actor of one gateway process, wait until it listens, and adopt it."""
        server_id = plan.member.server_id
        actor: Any = ray.remote(concurrency_groups=_GATEWAY_GROUPS)(GatewayActor)  # type: ignore[call-overload]
        handle = actor.options(**self._placement("gateway", server_id)).remote(
            server_id,
            str(plan.directory),
            self._pid,
            self._plan.raft.replication_timeout,
            self._plan.queries,
            self._bolt_of(plan),
            self._plan.transport,
            command=self._command,
        )
        place = (self._plan.bolt_address, plan.bolt_port, self._advertised(plan))
        start = handle.start.remote(*place, plan.process, server_id not in self._served)
        started = self._started(handle, f"the Bolt gateway of server {server_id}", start)
        self._served.add(server_id)
        self._adopt(plan, Introduction.of(handle, started))

    def _bolt_of(self, plan: ServerPlan) -> BoltSettings:
        """The settings of a server's gateway. All its processes get the same."""
        bolt = self._plan.bolt
        server_id = plan.member.server_id
        # With ``--bolt_num_workers=auto``, size the gateway by the cores and the memory.
        if bolt.dealt and bolt.plain and sys.platform == "linux":
            members = self._plan.coordination.members
            servers = max(sum(member.host == plan.member.host for member in members), 1)
            wanted = gateways_wanted(usable_cores(), servers, self._plan.queries.readers)
            bolt = replace(bolt, processes=min(wanted, gateways_afforded(machine_bytes(), servers)))
        if bolt.processes > 1:
            bolt = replace(bolt, secret=secrets.token_urlsafe(32))
        return self._bolt_settings.setdefault(server_id, bolt)

    def _start_siblings(self, plan: ServerPlan) -> None:
        """Start a gateway's further processes once its first one runs, if any are wanted."""
        if (plan.member.server_id, 0) in self._gateways:
            for process in range(1, self._bolt_of(plan).processes):
                with self._lock:
                    self._pending += 1
                sibling = replace(plan, process=process)
                self._in_background(self._make_again, self._new_gateway, sibling, 0.0)

    def _placement(self, kind: str, server_id: int, group: int = 0) -> dict[str, Any]:
        """The Ray options for a new child: a unique name, its node, and no restarts by Ray."""
        name = f"{kind}-{server_id}-{time.time_ns()}" + (f"-{group}" if group else "")
        self._newest_actor = name
        return {
            "name": name,
            "max_restarts": 0,
            # Ray's task events are not needed here, and cost a tenth of each call.
            "enable_task_events": False,
            "max_pending_calls": PENDING_CALLS_MAX,
            **on_node(self._nodes[server_id]),
        }

    def _started(self, handle: Any, what: str, call: Any, *, opens: bool = False) -> dict[str, Any]:
        """Wait for an actor's first answer, and with ``opens`` until it has opened its data."""
        with self._lock:
            self._unborn.append(handle)
        try:
            answer = _first_reply(call)
            if opens:
                answer = ray.get(handle.start.remote(), timeout=OPEN_SECONDS_MAX)
        except RayError as error:
            ray.kill(handle)
            raise RayftError(f"{what} could not be started: {_reason(error)}") from error
        finally:
            with self._lock:
                self._unborn.remove(handle)
        if "refused" in answer:
            ray.kill(handle)
            if answer.get("removed"):
                raise ServerRemoved(answer["refused"])
            refusal = DirectoryUnfit if answer.get("unfit") else DirectoryRefused
            raise refusal(f"{what} refused to start. {answer['refused']}")
        if answer.get("warning"):
            self._report(f"warning: {what}: {answer['warning']}")
        return dict(answer)

    def _advertised(self, plan: ServerPlan) -> str:
        """The host:port that is advertised to clients, with a wildcard host replaced."""
        address = self._plan.bolt_address
        bolt = self._plan.bolt
        everywhere = address in ("0.0.0.0", "::")  # noqa: S104
        host = bolt.advertised_host or (plan.member.host if everywhere else address)
        port = bolt.advertised_port or self._plan.port
        return write_host_port(host, port + plan.bolt_port - self._plan.port)

    def _adopt(self, plan: ServerPlan, introduction: Introduction) -> None:
        """Start watching a new child, and introduce it and all known actors to each other."""
        handle = introduction.handle
        with self._lock:
            tables = self._servers, self._additional, self._gateways
            others = [child.introduction for table in tables for child in table.values()]
            others = [one for one in others if self._key(one) != self._key(introduction)]
            child = Child(plan, introduction, process_of(introduction) if self._pid else None)
            child.begin_watch()
            if plan.group:
                self._additional[_place(plan)] = child
            elif introduction.kind == "server":
                self._servers[plan.member.server_id] = child
                self._hosts[plan.member.server_id] = plan
                if self._start_check:
                    self._start_check.running_directory = introduction.directory
            else:
                self._gateways[plan.member.server_id, plan.process] = child
        self._report_host(again=True)
        others += self._neighbours.known()
        handle.introduce.remote([*others, introduction])
        for other in others:
            self._neighbours.tell(other, [introduction])

    def _report_host(self, *, again: bool = False) -> None:
        """Send the servers the report about their host, if it has changed or with ``again``."""
        with self._reporting:  # an older report must not overtake a newer one
            self._send_host_report(again=again)

    def _send_host_report(self, *, again: bool) -> None:
        """Build the host's report and send it. In its flags, an empty string means no."""
        report = self._member_watch.items
        if self._host is not None:
            report = report | self._host.facts()
            report |= {"newest_actor": self._newest_actor, HOLDERS: self._holders}
        if self._renewals:
            has_gateway = any(not process for _, process in list(self._gateways))
            report |= {
                START_PROBLEM: self._renewals.start_problem(),
                DECLINED_RESTARTS: str(self._declined_restarts or ""),
                "wants_restart": "yes" * self._renewals.is_wanted,
                "lacks_gateway": "yes" * (not has_gateway),
            }
        if again or report != self._host_report:
            self._host_report = report
            for server in (one for one in self._introductions() if one.kind == "server"):
                with suppress(RayError):
                    server.handle.report_host.remote(report)

    # ----------------------------------------------------------------- replacing

    def _ended(self, child: Child) -> None:
        """Handle a child that is unreachable, has died, or has stopped permanently."""
        try:
            exit_reason = ray.get(child.watch, timeout=1)
        except RayError:
            # The watch call has failed, but the child may only be unreachable.
            child.watch = child.restart = None
            self._in_background(self._keep_or_replace, child)
            return
        if exit_reason is None:
            self._replace(child)
        else:
            self._retire(child, exit_reason)

    def _keep_or_replace(self, child: Child) -> None:
        """After a failed watch, watch the child again if it answers, and otherwise replace it."""
        if child.is_found_again(self.stopping, self._report):
            child.begin_watch()
        elif not self.stopping.is_set() and any(one is child for one in self._children()):
            self._replace(child)

    def _kill_stalled_gateways(self, now: float) -> None:
        """Kill each gateway process whose event loop has stopped answering probes."""
        for (server_id, _), child in list(self._gateways.items()):
            if child.is_stalled(now):
                self._report(f"{child.name} does not answer, and is ended")
                child.kill()
            # A single missed probe may be due to a slow operation, so the server is notified only
            # from the second one on.
            elif child.missed_probes > 1 and (server := self._servers.get(server_id)):
                server.introduction.handle.gateway_silent.remote(child.name)

    def _retire(self, child: Child, exit_reason: dict[str, str]) -> None:
        """Handle a server that has ended for good. In the first group, its gateway ends too."""
        server_id = child.introduction.server_id
        self._report(f"{child.name} has ended: {exit_reason['reason']}")
        if child.plan.group:
            with self._lock:
                self._additional.pop(_place(child.plan), None)
            self._in_background(_kill, child)
            return
        self.exit_reasons[server_id] = exit_reason
        with self._lock:
            gateways = self._take_gateways(server_id)
            self._servers.pop(server_id, None)
            self._pending += 1
        self._in_background(self._end_retired, child, gateways)

    def _end_retired(self, server: Child, gateways: list[Child]) -> None:
        """End a retired server, and its gateways after their clients have finished."""
        ray.kill(server.introduction.handle)
        _end([], gateways, politely=True)
        with self._lock:
            self._pending -= 1

    def _replace(self, dead: Child) -> None:
        """Forget a dead child, and start its successor in the background after a backoff."""
        key = kind, server_id, process, group = self._key(dead.introduction)
        lived = time.monotonic() - dead.born_at
        deaths = 0 if lived > STABLE_UPTIME_SECONDS else self._deaths.get(key, 0)
        self._deaths[key] = deaths + 1
        wait = BACKOFF_SECONDS[min(deaths, len(BACKOFF_SECONDS) - 1)]
        later = f" in {wait} s" if wait else ""
        self._report(f"{_why_again(dead)}{later}")
        with self._lock:
            if group:
                self._additional.pop((server_id, group), None)
            elif kind == "server":
                self._servers.pop(server_id, None)
            else:
                self._gateways.pop((server_id, process), None)
            self._pending += 1
        maker = self._new_server if kind == "server" else self._new_gateway
        if kind == "server" and not group:
            self._starting.add(server_id)
        self._in_background(self._make_again, maker, dead.plan, wait)

    def _make_again(
        self, maker: Callable[[ServerPlan], None], plan: ServerPlan, wait: float
    ) -> None:
        """Start a child after ``wait`` seconds. The caller has counted it in ``_pending``."""
        try:
            self._try_to_make(maker, plan, wait)
        finally:
            # The attempts are over, so withdraw any request for a new Ray node.
            self._want_new_node(maker, plan, "")
            if maker == self._new_server and not plan.group:
                self._starting.discard(plan.member.server_id)
            with self._lock:
                self._pending -= 1

    def _try_to_make(
        self, maker: Callable[[ServerPlan], None], plan: ServerPlan, wait: float
    ) -> None:
        """Try to start a child until that succeeds, it is no longer wanted, or the host stops."""
        attempt = 0
        while not self.stopping.wait(wait) and self._is_wanted(plan):
            if obstacle := self._ray_obstacle(maker == self._new_server):
                self._want_new_node(maker, plan, obstacle)
                wait = BACKOFF_SECONDS[2]
                continue
            if plan.process and (plan.member.server_id, 0) not in self._gateways:
                # The first gateway process starts first, since clients wait for it.
                wait = BACKOFF_SECONDS[1]
                continue
            try:
                with self._sibling_start if plan.process else nullcontext():
                    if not self.stopping.is_set() and self._is_wanted(plan):
                        maker(plan)
                return
            except RayftError as error:
                attempt += 1
                wait = BACKOFF_SECONDS[min(attempt + 1, len(BACKOFF_SECONDS) - 1)]
                if not self.stopping.is_set():
                    self._report(f"{error}")
                # If Ray is at fault, ask for a new Ray node. Otherwise withdraw such a request.
                needs_new_node = _is_rays_fault(error) and not plan.group
                self._want_new_node(
                    maker, plan, "Ray does not start processes any more" * needs_new_node
                )
                if plan.group and isinstance(error, ServerRemoved | DirectoryUnfit):
                    return
                if self._search and isinstance(error, DirectoryUnfit):
                    self.unfit_reason = str(error)
                    self.stopping.set()
            except Exception as error:
                log.exception("cannot start a child", exc_info=error)
                wait = BACKOFF_SECONDS[-1]

    def _ray_obstacle(self, for_server: bool) -> str:
        """Wait a while for Ray's head, and return why Ray cannot create an actor, or "".

        A new Ray node stops everything on this host. So if only a gateway is missing, the head gets
        more time: clients can use another gateway meanwhile.
        """
        seconds = HEAD_SECONDS_MAX if for_server else HEAD_SECONDS_MAX_FOR_GATEWAY
        if self._head is not None and not self._head.answers_within(seconds):
            return "Ray's head is lost, and nothing can be started here without it"
        return self._host.node_problem() if self._host and self._deaths else ""

    def _want_new_node(
        self, maker: Callable[[ServerPlan], None], plan: ServerPlan, reason: str
    ) -> None:
        """Ask for a restart of this host when that is safe, or withdraw the request with ""."""
        if self._renewals is None or plan.process or self.stopping.is_set():
            return  # a gateway's first process serves the clients of a missing sibling
        repairs = self._renewals.repairs
        if not reason:
            repairs.pop((maker, plan.group), None)
            return
        if not repairs:
            self._report(f"{reason}; this host restarts as soon as that is safe")
        repairs[maker, plan.group] = reason

    def _await_renewal(self, renewals: Renewals) -> None:
        """Wait until this host needs a restart and may safely have it, and then begin it."""
        if reason := renewals.wait():
            self._renew_node(reason)

    def _renew_node(self, reason: str) -> None:
        """Have the command start anew, with a new Ray node."""
        if not self.stopping.is_set():
            self._report(reason)
            self.renewal = True
            self.stopping.set()

    # ----------------------------------------------------------------- restarting

    def _asked_to_restart(self, child: Child) -> None:
        """Restart a server whose ``restart_wanted`` call has returned. A failed call is ignored."""
        asked = child.restart
        child.restart = None
        try:
            ray.get(asked, timeout=1)
        except RayError:
            return  # the child's watch call reports the failure
        server_id = child.introduction.server_id
        if self._start_check and self._renewals:
            self._in_background(self._restart_host, child, self._start_check, self._renewals)
            return
        self._report(f"server {server_id} restarts: an operator asks for it")
        with self._lock:
            first = self._servers.pop(server_id, None)
            servers = [*filter(None, [first]), *self._take_additional(server_id)]
            gateways = self._take_gateways(server_id)
            self._pending += len(servers) + len(gateways)
        self._in_background(self._renew, servers, gateways)

    def _restart_host(self, asked: Child, check: StartCheck, renewals: Renewals) -> None:
        """Carry out an operator's request for a restart, unless this host would not come back."""
        server = f"server {asked.introduction.server_id}"
        check.rehearse(is_planned_restart=True)
        if self.stopping.is_set():
            return
        if problem := renewals.start_problem():
            self._report(f"{server} is not restarted, because {problem}")
            self._declined_restarts += 1
            with suppress(RayError):
                asked.restart = asked.introduction.handle.restart_wanted.remote(True)
            return
        self.is_renewal_requested = True
        self._renew_node(f"{server} restarts: an operator asks for it")

    def _renew(self, servers: list[Child], gateways: list[Child]) -> None:
        """Stop a host's servers and gateways gracefully, and start them again."""
        _end(servers, gateways, politely=True)
        for gateway in gateways:
            self._in_background(self._make_again, self._new_gateway, gateway.plan, 0.0)
        for server in servers:
            self._in_background(self._make_again, self._new_server, server.plan, 0.0)

    @staticmethod
    def _key(introduction: Introduction) -> tuple[str, int, int, int]:
        """What a child and its successors have in common: kind, server id, process and group."""
        return introduction.kind, introduction.server_id, introduction.process, introduction.group

    # ----------------------------------------------------------------- leadership, for the operator

    def _leadership(self) -> tuple[int, int]:
        """The (leader, term) that one of our gateways knows; (0, 0) if none knows a leader."""
        answer = self._first_answer(
            lambda gateway: gateway.leadership.remote(), lambda found: bool(found[0])
        )
        return (0, 0) if answer is None else (answer[0], answer[1])

    def _first_answer(
        self,
        ask: Callable[[Any], Any],
        accept: Callable[[Any], bool] = lambda found: found is not None,
    ) -> Any:
        """Ask our gateways in turn, and return the first accepted answer, or ``None``."""
        for child in list(self._gateways.values()):
            try:
                found = ray.get(ask(child.introduction.handle), timeout=2)
            except RayError:
                continue
            if accept(found):
                return found
        return None

    def _report_leader(self, before: tuple[int, int]) -> tuple[int, int]:
        """Tell the operator if the (leader, term) has changed, and return the last known one."""
        now = self._leadership()
        if now[0] and now != before:
            self._report(f"server {now[0]} leads (term {now[1]})")
            return now
        return before

    # ----------------------------------------------------------------- membership

    def _status(self, server_id: int) -> dict[str, Any] | None:
        """The status of one of this command's servers; None if it does not answer."""
        child = self._servers.get(server_id)
        if child is None:
            return None
        try:
            status: Any = ray.get(child.introduction.handle.status.remote(), timeout=2)
        except RayError:
            return None
        return dict(status) if status else None

    def _server_statuses(self) -> list[dict[str, Any]]:
        """The status of each server that answers, of this command or without a channel port."""
        known = self._introductions()
        if not self._plan.servers[0].channel_port:
            known += self._neighbours.known()
        statuses = []
        calls = []
        for server in (one for one in known if one.kind == "server"):
            with suppress(RayError):
                calls.append((server.group, server.handle.status.remote()))
        if calls:
            ray.wait(
                [call for _, call in calls], num_returns=len(calls), timeout=STATUS_SECONDS_MAX
            )
        for group, call in calls:
            with suppress(RayError):
                status: Any = ray.get(call, timeout=0)
                if status:
                    statuses.append({**status, "group": group})
        return statuses

    def _reasons(self) -> dict[int, str]:
        """Why each of this command's servers is not started again; "" for those that are."""
        ended = {server_id: one["reason"] for server_id, one in self.exit_reasons.copy().items()}
        return dict.fromkeys(self._hosts.copy(), "") | self._refusals | ended

    def _look_at_members(self) -> None:
        """Report where the coordination file differs from the cluster's membership."""
        for plan in self._plan.servers:
            status = self._status(plan.member.server_id)
            if status is None:
                continue
            self._record_members(status)
            # A replacement has another id than the file lists, so a difference is expected.
            if plan.cluster_size:
                continue
            members = {server_id for server_id, _, _ in status["members"]}
            listed = {
                *self._plan.coordination.initial_voters,
                *(self._plan.coordination.joining & members),
            }
            if not members and plan.joins and not self._launched:
                self._report(
                    f"server {plan.member.server_id} waits until it is added: "
                    f"ADD SERVER {plan.member.server_id} AT '{plan.address}'"
                )
            elif members and members != listed and not plan.joins:
                self._report(
                    f"the cluster has the servers {_listing(members)}, as its log says; the "
                    f"coordination file lists {_listing(listed)}"
                )

    def _start_wanted(self, leader: int) -> None:
        """Start servers that ADD SERVER asks for and that belong on the hosts of this command."""
        status = self._status(leader)
        for server_id, address in (status or {}).get("wanted", {}).items():
            if server_id in self._starting or server_id in self._servers:
                continue
            host, rpc_port = parse_address(address)
            node = self._node_for(host)
            if node is None:
                continue
            plan = self._plan.added(server_id, host, rpc_port)
            self._nodes[server_id] = node
            self._starting.add(server_id)
            self._report(f"starting server {server_id}, which is to be added")
            self._in_background(self._start_added, plan)

    def _node_for(self, host: str) -> str | None:
        """The id of the Ray node on which this command can start a server for ``host``, if any."""
        if self._plan.coordination.all_loopback:
            return next(iter(self._nodes.values())) if is_loopback(host) else None
        try:
            return ray_node.node_of_host(host)
        except RayftError:
            return None

    def _start_added(self, plan: ServerPlan) -> None:
        """Start the server and the gateway that ADD SERVER has asked for."""
        server_id = plan.member.server_id
        try:
            self._new_server(plan)
            self._new_gateway(plan)
            self._start_siblings(plan)
            bolt = f"{self._plan.bolt_address}:{plan.bolt_port}"
            self._report(f"server {server_id}: Bolt on {bolt}, data in {plan.directory}")
        except Exception as error:  # ADD SERVER will tell its client that the server did not appear
            if not self.stopping.is_set():
                self._report(f"server {server_id} cannot be started: {error}")
        finally:
            self._starting.discard(server_id)

    # ----------------------------------------------------------------- other commands' servers

    def _keep_searching(self) -> None:
        """Keep looking for other hosts' servers, more often while one is missing."""
        while True:
            # A host that boots listens for only a few seconds (``start_decision.py``).
            complete = not self._misses_members
            due = time.monotonic() + (SEARCH_IDLE_SECONDS if complete else SEARCH_SECONDS)
            while not self.stopping.wait(SEARCH_SECONDS):
                if time.monotonic() >= due or self._misses_additional_servers():
                    break
            else:  # the wait has ended because the command stops
                return
            self._find_others(ask_ray=self._head is None or not self._head.look())
            for plan in self._plan.servers:
                status = self._status(plan.member.server_id)
                if status is not None:
                    self._record_members(status)
                    self._report_refusals(plan.member.server_id, status)

    def _find_others(self, *, ask_ray: bool) -> None:
        """Look for other hosts. A copy must not call the recorded ones (``relocation.py``)."""
        relocation = self._host.relocation if self._host else None
        if relocation is not None:
            own = self._plan.servers[0].member.server_id
            relocation.record_address(self._catalog.addresses.get(own, ""))
        if relocation is None or not relocation.has_moved:
            self._neighbours.find(self._all_places(), ask_ray=ask_ray)
            return
        # This directory has moved. Call only the listed hosts, and those met since the move.
        self._neighbours.find(self._listed, ask_ray=ask_ray, checks_ports=True)
        places = self._all_places()
        unlisted = relocation.met.items() - self._listed.items()
        if additional := {host: at for host, at in unlisted if host in places}:
            self._neighbours.find(additional, ask_ray=ask_ray, checks_ports=True)
        servers = (one for one in self._neighbours.known() if one.kind == "server")
        relocation.record_met({one.server_id: one.address for one in servers if one.address})

    def _misses_additional_servers(self) -> bool:
        """Whether the catalog lists a server of an additional group that was not found yet."""
        found, own = self._neighbours.servers, self._hosts.keys()
        return any(
            {*group.servers} - found(group.number) - own
            for group in self._catalog.additional_groups
        )

    def _all_places(self) -> dict[int, str]:
        """Return host:rpc_port by id, for all groups' members and all hosts marked with "join"."""
        coordination = self._plan.coordination
        listed = (one for one in coordination.members if one.server_id in coordination.joining)
        places = {one.server_id: member_address(one) for one in listed}
        places |= {host: at for host, at in self._catalog.addresses.items() if at}
        return places | self._places

    def _record_members(self, status: dict[str, Any]) -> None:
        """Take the members and their addresses from a server's status, for later searches."""
        members = {server_id for server_id, _, _ in status["members"]}
        members = members or set(self._plan.coordination.initial_voters)
        self._misses_members = bool(members - {status["server_id"], *status["connected"]})
        if status["members"]:
            # Until the leader has logged the initial voters' addresses, use those of the
            # coordination file.
            places = {
                server_id: address or self._places.get(server_id, "")
                for server_id, _, address in status["members"]
            } | status["wanted"]
            self._places = {server_id: address for server_id, address in places.items() if address}
            self._listed |= status["wanted"]
            if self._host is not None:
                self._host.relocation.record_address(status["found_address"])
                self._host.record_members(self._places)

    def _report_refusals(self, server_id: int, status: dict[str, Any]) -> None:
        """Report, once each, why other servers refuse one of ours, and which ones it ignores."""
        refusals = (
            f"server {server_id} is refused by server {other}: it {reason}"
            for other, reason in status["refused_by"].items()
        )
        for line in (*refusals, *(f"warning: {text}" for text in status[FOREIGN_SERVERS])):
            if line not in self._said:
                self._said.add(line)
                self._report(line)


def _first_reply(call: Any) -> Any:
    """Wait for a new actor's first reply. Raises ``RayError``."""
    try:
        return ray.get(call, timeout=limits.ACTOR_START_SECONDS_MAX)
    except GetTimeoutError:
        raise GetTimeoutError(
            f"Ray did not start its process within {limits.ACTOR_START_SECONDS_MAX:g} s."
            " The host may be overloaded or short of memory. Check that, and start again."
        ) from None


def _is_rays_fault(error: RayftError) -> bool:
    """Whether an actor did not start for another reason than an error of its own code."""
    return isinstance(error.__cause__, RayError) and not isinstance(error.__cause__, RayTaskError)


def _reason(error: RayError) -> str:
    """An actor's error for the operator, without Ray's traceback if a disk has failed."""
    cause = getattr(error, "cause", None)
    return explain_disk_error(cause) if isinstance(cause, DiskFailure | OSError) else str(error)


def _why_again(ended: Child) -> str:
    """The message for the operator about a child that has ended and is being restarted."""
    if ended.introduction.kind == "server":
        incarnation = ended.introduction.incarnation
        reason = DataDirectory.restart_reason(ended.plan.directory, incarnation)
        if reason:
            return f"{ended.name} restarts: {reason}"
    return f"{ended.name} has died; starting it again"


def _endpoint_of(plan: LaunchPlan) -> str:
    """The endpoint at which this command's server listens for other hosts; "" if it has none."""
    server = plan.servers[0]
    if plan.mode != "one" or not server.channel_port:
        return ""
    return "tcp:" + write_host_port(ray_node.node_address(server.member.host), server.channel_port)


def _end(
    servers: list[Child],
    gateways: list[Child],
    *,
    politely: bool,
    gateway_seconds: float = GATEWAY_STOP_SECONDS_MAX,
) -> None:
    """End servers and then gateways, which may have clients that wait for the next leader.

    With ``politely``, a leader transfers leadership, and clients finish their work.
    """
    for children, seconds in (
        (servers, SERVER_STOP_SECONDS_MAX),
        (gateways, gateway_seconds),
    ):
        calls = [c.introduction.handle.stop.remote(politely) for c in children]
        if calls:
            ray.wait(calls, num_returns=len(calls), timeout=seconds)
    for child in (*servers, *gateways):
        _kill(child)
    wait_until_gone(child.process for child in servers if child.process is not None)


def _kill(child: Child) -> None:
    ray.kill(child.introduction.handle)
    child.kill()


def _place(plan: ServerPlan) -> tuple[int, int]:
    """The key of a server in ``_additional``: its id and its group."""
    return plan.member.server_id, plan.group


def _listing(ids: set[int]) -> str:
    return ", ".join(str(server_id) for server_id in sorted(ids))
