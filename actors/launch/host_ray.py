"""Manages the Ray node of a host: chooses the Ray cluster to join, and watches that it works.

The common Ray cluster is a convenience. A host that cannot join it runs a Ray of its own, and its
server reaches the others over the bridge (``rpc/bridge.py``). Only servers on loopback addresses,
which have no port for the bridge, depend on the first one's head.

The *head* is the Ray node that holds a Ray cluster's metadata. It keeps its *tables* on disk, so
that it can resume that cluster after a restart (``head_tables.py``). ``HeadChoice.head`` is the
other host whose head this one joins, or None if this host is a head itself.

The command calls ``choose`` and then ``start``. For example, server 3 probes the hosts of servers 1
and 2, and joins a usable head among them. If there is none, it runs *apart*, as its own head.
"""

import hashlib
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import replace
from importlib.metadata import PackageNotFoundError, version
from math import inf
from typing import Any

import ray
from ray.exceptions import RayError

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.config import Member
from rayft.actors.base.errors import RayftError
from rayft.actors.database.hosts.directories import is_member
from rayft.actors.database.hosts.hint_files import known_members, remember_members
from rayft.actors.database.rpc.bridge import RemoteActor
from rayft.actors.database.rpc.host_secrets import goes_by_name
from rayft.actors.database.rpc.ray_registry import ray_token, uses_tls
from rayft.actors.launch import ray_node
from rayft.actors.launch.discovery import actor_names
from rayft.actors.launch.head_choice import HeadChoice, about_host, choose_head, other_hosts
from rayft.actors.launch.head_probe import (
    HeadAnswer,
    NoHead,
    obstacle,
    own_versions,
    probe_head,
    publish_port,
)
from rayft.actors.launch.head_tables import HeadTables
from rayft.actors.launch.head_watch import POLL_SECONDS, HeadWatch
from rayft.actors.launch.planning import LaunchPlan
from rayft.actors.launch.port_relay import PortRelay
from rayft.actors.launch.ray_token import keep_token
from rayft.actors.launch.relocation import Relocation

# How long a host waits for a head while no other server runs, since all hosts may be booting. The
# hosts of a new cluster wait longer: they are started by hand, or are still fetching an image.
BOOT_SECONDS_MAX = 30.0
FIRST_START_SECONDS_MAX = 120.0
REPORT_SECONDS_MAX = 3.0  # how long a starting head waits for the other hosts' reports
NOTE_SECONDS = 1.0  # the interval at which a head records its actors
PROBES_AT_ONCE = 32


class HostRay:
    """Chooses, starts and watches the Ray node of a command with ``--server_id``.

    Args:
        plan: what the command starts.
        stopped: when set, ends any wait and all threads.
        report: prints a line for the operator.
    """

    def __init__(
        self, plan: LaunchPlan, stopped: threading.Event, report: Callable[[str], None]
    ) -> None:
        self._plan = plan
        self._stopped = stopped
        self._report = report
        self._server = plan.servers[0]
        self._member = self._server.member
        self._is_member = is_member(self._server.directory, self._member.server_id)
        self._is_first = self._member == plan.coordination.members[0]
        # Only a server with a channel port can reach peers in other Ray clusters.
        self._has_bridge = bool(self._server.channel_port)
        listed = plan.coordination.members if self._has_bridge else plan.coordination.members[:1]
        self.relocation = Relocation(self._server.directory, self._member)
        # A directory that has moved may be a copy, and must not call the members of its log.
        has_stayed = self._is_member and not self.relocation.has_moved
        known = known_members(self._server.directory) if has_stayed else []
        # The other hosts that may have a head: the listed ones, and the recorded members.
        self._others = other_hosts(self._member, listed, known if self._has_bridge else [])
        self._choice = HeadChoice(None)
        self._head_address = ""  # resolved once, because Ray does not follow a name that moves
        self._head_port = 0
        self._cluster = ""  # the id of the Ray cluster, once its head has answered
        self._head_problem = ""  # as of the last probe
        self._has_kept_token = False
        self._installation = _installation()
        self._node: ray_node.RayNode | None = None
        # On a head: the thread that records its actors.
        self._noting: threading.Thread | None = None
        self.head: HeadWatch | None = None  # watches another host's head
        self.has_alternative = False  # whether a failed start may succeed with a new, own Ray

    # ----------------------------------------------------------------- starting

    def choose(self, *, is_restart: bool, failure: str = "") -> bool:
        """Choose the head, after ``HostStart.wait``. Returns False if the command is stopped.

        ``failure`` says why the last start has failed; the host then begins a Ray of its own.

        Raises:
            RayftError: the host's token is wrong, or it needs a head that it cannot join.
        """
        patience = self._patience(is_restart=is_restart)
        self._choice = HeadChoice(None, failure) if failure else self._wait_for_head(patience)
        if self._stopped.is_set():
            return False
        head = self._choice.head
        self._head_address = ray_node.node_address((head or self._member).host)
        self._head_port = self._choice.port or (head or self._member).rpc_port
        if not self._has_bridge:
            return True
        # Old tables are of no use if this host joins another head, begins anew, or may not resume.
        tables = self._tables()
        if (
            head
            or failure
            or (tables.directory.exists() and not tables.may_resume(self._reports()))
        ):
            tables.discard()
        self.has_alternative = not failure and (head is not None or tables.directory.exists())
        if head is not None:
            self.head = HeadWatch(self._is_head_usable, self._stopped)
            return True
        self._head_port = tables.port or ray_node.free_port()
        if self._choice.reason:
            self._report(f"this host runs a Ray of its own: {self._choice.reason}")
        return True

    def check_heads(self) -> None:
        """Raise ``RayftError`` if ``choose`` would at a restart. This changes nothing."""
        if not self._has_bridge:  # only these servers depend on a head
            self._wait_for_head(0.0)

    def start(self) -> ray_node.RayNode:
        """Start the node, after ``choose``. Raises ``RayftError`` if it does not start."""
        head = replace(self._choice.head or self._member, rpc_port=self._head_port)
        tables = self._tables()
        self._node = ray_node.RayNode.start(
            self._member, head, tables.directory, has_bridge=self._has_bridge
        )
        if self._is_member or self._is_first or self._choice.head:
            self._keep_token()
        # Called for its side effect: it records the Ray cluster's id.
        self._is_head_usable()
        if self.head is not None:
            self.head.start()
        elif self._has_bridge:
            self._open_rpc_port()
            self._noting = threading.Thread(target=self._keep_noting, args=(tables,), daemon=True)
            self._noting.start()
        return self._node

    def _open_rpc_port(self) -> None:
        """Let programs and other hosts reach this host's head, at every address of the host."""
        publish_port(self._head_port)
        own = ray_node.address_of(self._member.host)
        port = self._member.rpc_port
        has_both = socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if has_both else socket.AF_INET
        try:
            listener = socket.create_server(("", port), family=family, dualstack_ipv6=has_both)
        except OSError as error:
            self._report(f"warning: nobody can join this host's Ray at port {port}: {error}")
        else:
            PortRelay(listener, (own, self._head_port)).start(self._stopped)

    def _patience(self, *, is_restart: bool) -> float:
        """How many seconds to wait for another host's head."""
        if not self._has_bridge:
            return inf
        if is_restart:
            return 0.0
        return BOOT_SECONDS_MAX if self._is_member else FIRST_START_SECONDS_MAX

    def _wait_for_head(self, seconds: float) -> HeadChoice:
        """Probe the hosts with lower ids, again only while the whole cluster may be starting."""
        lower_ids = [one for one in self._others if one.server_id < self._member.server_id]
        if not lower_ids:
            return HeadChoice(None)
        deadline = time.monotonic() + seconds
        is_last_round = not seconds
        is_announced = False
        while True:
            with ThreadPoolExecutor(PROBES_AT_ONCE) as pool:
                answers = dict(zip(lower_ids, pool.map(_probe, lower_ids), strict=True))
            choice = choose_head(answers, own_versions())
            if choice.head is not None:
                return choice
            # Some host has answered, but its head cannot be joined, so waiting would not help.
            if set(answers.values()) != {NoHead.SILENT}:
                self._check_may_be_apart(choice, is_refused=NoHead.TOKEN in answers.values())
                return choice
            if is_last_round:
                return choice
            # A server starts after its head, so one more probe finds the head of one that runs.
            if is_last_round := time.monotonic() >= deadline or self._is_any_serving():
                continue
            if not is_announced:
                first = lower_ids[0]
                self._report(
                    f"waiting for server {first.server_id} at {first.host}:{first.rpc_port}, whose "
                    f"host is Ray's head: start it there with --server_id {first.server_id}"
                )
                is_announced = True
            if self._stopped.wait(POLL_SECONDS):
                return choice

    def _is_any_serving(self) -> bool:
        """Whether the server of any other host answers."""
        return any(self._statuses(self._others))

    def _check_may_be_apart(self, choice: HeadChoice, *, is_refused: bool) -> None:
        """Raise ``RayftError`` if the server would not reach its cluster from a Ray of its own."""
        if is_refused and not (self._is_member and self._has_bridge):
            raise RayftError(
                f"{choice.reason}. Copy ~/.ray/auth_token from a host of the cluster, and start "
                "this one again."
            )
        if not self._has_bridge:
            raise RayftError(
                f"{choice.reason}. Servers on loopback addresses share one Ray cluster: start all "
                "of them from the same installation, with the same settings."
            )

    def _channel_places(self, members: Sequence[Member]) -> list[tuple[str, int]]:
        """The hosts and ports at which some servers may listen."""
        ports = self._plan.peer_ports()
        others = members if self._has_bridge else []
        return [(one.host, port) for one in others for port in ports.candidates(one.rpc_port)]

    def _reports(self) -> Iterator[dict[str, Any]]:
        """Yield the reports that the other running servers have from their supervisors."""
        return (status.get("host", {}) for status in self._statuses(self._others))

    def _statuses(self, members: Sequence[Member]) -> Iterator[dict[str, Any]]:
        """Yield the status of each of these servers that answers."""
        places = self._channel_places(members)
        servers = [RemoteActor("tcp:" + write_host_port(*one)) for one in places]
        calls = [server.status.remote().future() for server in servers]
        with suppress(TimeoutError):
            for call in as_completed(calls, REPORT_SECONDS_MAX):
                with suppress(RayError):
                    if status := call.result():
                        yield status

    def _tables(self) -> HeadTables:
        """This host's head tables, with a digest of the settings under which they are valid."""
        address = self._head_address
        if goes_by_name():  # the nodes know the name, but keep their first IP address for it
            address += " " + ray_node.address_of(self._member.host)
        shared = f"{own_versions()} {address} {uses_tls()} {ray_token()}"
        settings = hashlib.sha256(shared.encode()).hexdigest()
        root = self._plan.durability_directory
        return HeadTables.of(root, self._member.server_id, settings, is_first=self._is_first)

    def _keep_token(self) -> None:
        """Store Ray's token for this host's later starts, unless that is done already."""
        if not self._has_kept_token:
            keep_token(self._plan.durability_directory)
            self._has_kept_token = True

    # ----------------------------------------------------------------- running

    def _is_head_usable(self) -> bool:
        """Probe the head, and record its cluster's id and any problem for ``facts``."""
        head = self._choice.head or self._member
        node_id = self._node.node_id if self._node else ""
        answer = probe_head(self._head_address, self._head_port)
        problem = obstacle(answer, own_versions(), node_id)
        if isinstance(answer, HeadAnswer) and not problem:
            self._cluster = answer.cluster
        if answer is NoHead.SILENT:  # the host may have begun another Ray cluster
            successor = probe_head(self._head_address, head.rpc_port)
            problem = obstacle(successor, own_versions(), node_id) or problem
        if self.head is not None:
            self._head_problem = problem and about_host(head, problem)
        return not problem

    def _keep_noting(self, tables: HeadTables) -> None:
        """Record the Ray cluster's actors beside the head's tables, until the command stops."""
        is_last_round = False
        while not is_last_round:
            is_last_round = self._stopped.wait(NOTE_SECONDS)
            is_known = self._cluster or self._is_head_usable()
            if is_known and ray.is_initialized() and (names := actor_names()) is not None:
                tables.record(self._cluster, self._head_port, names)

    def record_members(self, places: dict[int, str]) -> None:
        """Record the members for the next start, and the token with which they were reached."""
        if self._plan.listing is not None:  # a replacement is not in the older part of its log
            places = {self._member.server_id: self._server.address} | places
        remember_members(self._server.directory, places)
        if not self._has_kept_token and is_member(self._server.directory, self._member.server_id):
            with suppress(OSError):  # a full disk may have room next time
                self._keep_token()

    def node_problem(self) -> str:
        """Why this host's Ray node must be replaced before it can start a process, or ""."""
        if _installation() not in (None, self._installation):
            return "another Ray or Python was installed since this host's Ray has started"
        return self._node.directory_problem() if self._node else ""

    def facts(self) -> dict[str, str]:
        """What ``rayft status`` needs to know about this host; see ``base/host_report.py``."""
        return {
            "ray_cluster": self._cluster,
            "ray_apart": self._choice.reason,
            "ray_head_lost": self._head_problem,
            "host_problem": self._node.directory_problem() if self._node else "",
        }

    def close(self) -> None:
        """End the threads, so that none calls Ray after its shutdown."""
        self._stopped.set()
        if self._noting is not None:
            self._noting.join(REPORT_SECONDS_MAX)


def _probe(member: Member) -> HeadAnswer | NoHead:
    """Ask for a Ray head at a member's RPC port."""
    try:
        return probe_head(ray_node.node_address(member.host), member.rpc_port)
    except RayftError:  # the host's name is unknown
        return NoHead.SILENT


def _installation() -> tuple[str, int] | None:
    """Ray's version on disk and the inode of Python's program; None amid an installation."""
    try:
        return version("ray"), os.stat(sys.executable).st_ino
    except PackageNotFoundError, OSError:
        return None
