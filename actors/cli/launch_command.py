"""``rayft`` without a subcommand: checks its flags, starts servers, watches and stops them."""

from __future__ import annotations

import errno
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, Any, NoReturn

from rayft.actors.base.config import is_loopback
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.launch.help_page import program_name
from rayft.actors.launch.leftovers import end_descendants, reap_children
from rayft.actors.launch.options import BAD_CONFIGURATION_STATUS, LaunchPlan, check, parse
from rayft.actors.launch.preflight import check_host
from rayft.actors.platform.prctl import adopt_orphans

if TYPE_CHECKING:
    from rayft.actors.launch.head_watch import HeadWatch
    from rayft.actors.launch.host_ray import HostRay
    from rayft.actors.launch.ray_node import RayNode

__all__ = ["FAILURE_STATUS", "exit_at_once", "run_servers"]

FIRST_LEADER_SECONDS = 30.0
# How long to wait, once there is a leader, for the gateway's notice about administrator accounts.
NOTICE_SECONDS_MAX = 10.0
FAILURE_STATUS = 1
HEAD_POLL_SECONDS = 1.0
START_END_SECONDS_MAX = 5.0
# How long the head that a starting host has chosen may be silent.
HEAD_SECONDS_MAX = 10.0
STARTED_ANEW = "RAYFT_STARTED_ANEW"  # this variable holds the reason for a command's re-exec
RAY_FAILURE = "RAYFT_RAY_FAILURE"  # this one says why the start before the re-exec has failed


def run_servers(arguments: list[str]) -> None:
    """Run the servers that the flags describe, and exit when they have stopped."""
    environment = {name: value for name, value in os.environ.items() if name != RAY_FAILURE}
    options = parse(arguments)
    plan = check(options)
    for warning in plan.warnings:
        report(f"warning: {warning}")
    try:
        _inspect_directories(plan)
    except DirectoryRefused as error:
        print(f"{program_name()}: {error}", file=sys.stderr)
        sys.exit(BAD_CONFIGURATION_STATUS)
    shutdown = Shutdown()
    adopt_orphans()
    _on_signals(shutdown)
    _give_up_start_on_signals(shutdown)
    try:
        if STARTED_ANEW not in environment:
            # The check is skipped after a re-exec, when our own previous run holds the resources.
            check_host(plan)
        else:
            reap_children()
        if options.check_only:
            print(f"all is well: {_how_many(plan)} can start. Nothing was started or written.")
            return
        end = launch(plan, shutdown, partial(_start_apart, environment))
    except RayftError as error:
        if shutdown.ended_early:
            # The stop signal has also reached our child processes, which explains the error.
            _give_up_start()
        print(f"{program_name()}: {error}", file=sys.stderr)
        sys.exit(FAILURE_STATUS)
    if end in _ANEW:
        _start_anew({**environment, STARTED_ANEW: end.name})
    # Ray's threads may still be winding down; everything of ours is stopped.
    exit_at_once(FAILURE_STATUS if end is End.LOST else 0)


def exit_at_once(status: int) -> NoReturn:
    """Exit at once, and end all processes that this command has started."""
    end_descendants()
    os._exit(status)


def _give_up_start() -> NoReturn:
    """Exit on a stop signal during startup, without waiting for Ray. No server has clients yet."""
    report("stopped")
    exit_at_once(0)


def _start_apart(environment: dict[str, str], failure: str) -> NoReturn:
    """Give up a start that Ray's head or its tables have spoiled, and begin a Ray of our own."""
    report("starting anew ...")
    _start_anew({**environment, STARTED_ANEW: End.RENEWAL.name, RAY_FAILURE: failure})


def _start_anew(environment: dict[str, str]) -> NoReturn:
    """Replace this process by the same command, so that the installed version runs."""
    with suppress(OSError):
        sys.stdout.flush()
    end_descendants()
    for name in os.listdir("/dev/fd") if os.path.exists("/dev/fd") else ():
        if int(name) > 2:
            with suppress(OSError):
                os.set_inheritable(int(name), False)  # some of Ray's descriptors are inheritable
    os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)  # noqa: S606


_STDOUT = sys.stdout


def report(line: str) -> None:
    """Print a line for the operator. A closed pipe does not stop the servers."""
    try:
        print(line, file=_STDOUT, flush=True)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            # Discard all further output. A full disk is exempt, since it may have room again later.
            os.dup2(os.open(os.devnull, os.O_WRONLY), _STDOUT.fileno())


class End(Enum):
    """Why a command has stopped its servers."""

    STOPPED = auto()  # a stop was requested, or the servers were removed from their cluster
    LOST = auto()  # the server was refused, and must not rejoin in its current state
    RENEWAL = auto()  # an operator has requested a restart, or the Ray node must be replaced
    RAY_NODE_DIED = auto()  # this host's Ray node has ended, and all of its actors with it


_ANEW = (End.RENEWAL, End.RAY_NODE_DIED)


@dataclass(slots=True)
class Shutdown:
    """The flags by which signal handlers ask this command to stop."""

    # Set by a stop signal, or by the supervisor when the command must restart.
    stopped: threading.Event = field(default_factory=threading.Event)
    settled: threading.Event = field(default_factory=threading.Event)  # set when startup is over
    ended_early: bool = False  # a stop signal arrived during startup
    cut_off: bool = False  # Ray's head is of no use, so calls that need it would not return


def launch(plan: LaunchPlan, shutdown: Shutdown, start_apart: Callable[[str], NoReturn]) -> End:
    """Start everything in the plan, stay until ``shutdown.stopped`` is set, and stop it again."""
    from rayft.actors.launch import ray_node
    from rayft.actors.platform import ray_patches
    from rayft.actors.platform.process_memory import is_scarce

    if is_scarce(plan.queries.server_bytes_max, len(plan.servers)):
        # All processes that Ray starts inherit this variable.
        os.environ.setdefault("PYTHONMALLOC", "malloc")
    if embedded := _is_embedded(plan):
        ray_node.prepare_embedded()
    elif plan.mode == "one":
        ray_node.prepare_node(plan.durability_directory)
    ray_patches.on_sigterm_during_start(_give_up_start)
    for server_id in plan.removed:
        report(f"server {server_id} was removed from the cluster, so it is not started")
    report("starting " + _how_many(plan) + " ...")
    # Discard Ray's output. It prints a paragraph for each process that dies, which the supervisor
    # reports in one line.
    sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    try:
        if plan.mode == "one":
            end = _run_host(plan, shutdown, start_apart)
        else:
            end = _run_all(plan, shutdown, embedded=embedded)
    finally:
        shutdown.settled.set()
    if end is End.RAY_NODE_DIED:
        report("Ray has ended on this host")
    report("starting anew ..." if end in _ANEW else "stopped")
    return end


def _run_all(plan: LaunchPlan, shutdown: Shutdown, *, embedded: bool) -> End:
    """Run all servers, in an embedded Ray or on the user's Ray cluster."""
    from rayft.actors.launch import ray_node

    try:
        if embedded:
            ray_node.start_embedded(len(plan.servers))
            here = ray_node.this_node()
            nodes = {s.member.server_id: here for s in plan.servers}
        else:
            address = os.environ.get("RAY_ADDRESS")
            report(_foreign_ray_warning(address))
            ray_node.connect_ray(address)
            nodes = {s.member.server_id: ray_node.node_of_host(s.member.host) for s in plan.servers}
        _on_signals(shutdown)  # Ray's start has replaced the handler of SIGTERM
        return End.STOPPED if shutdown.stopped.is_set() else _supervise(plan, nodes, shutdown, None)
    finally:
        ray_node.stop_ray()


def _run_host(plan: LaunchPlan, shutdown: Shutdown, start_apart: Callable[[str], NoReturn]) -> End:
    """Run this host's Ray node, and its one server."""
    from rayft.actors.launch import ray_node
    from rayft.actors.launch.host_ray import HostRay

    member = plan.servers[0].member
    stopped = shutdown.stopped
    host = HostRay(plan, stopped, report)
    failure = os.environ.get(RAY_FAILURE, "")
    if not host.choose(is_restart=STARTED_ANEW in os.environ, failure=failure):
        return End.STOPPED
    if host.head is not None:
        arguments = host.head, shutdown, start_apart
        threading.Thread(target=_watch_start, args=arguments, daemon=True).start()
    node: RayNode | None = None
    end = End.STOPPED
    try:
        node = host.start()
        _on_signals(shutdown)  # Ray's start has replaced the handler of SIGTERM
        if not stopped.is_set() and not _is_removed(plan):
            end = _supervise(plan, {member.server_id: node.node_id}, shutdown, node, host)
        is_first = member == plan.coordination.members[0]
        if is_first and node.is_head and end is End.STOPPED and not stopped.is_set():
            end = _stay_as_head(member.server_id, node, shutdown)
    except RayftError as error:
        is_final = shutdown.settled.is_set() or shutdown.ended_early
        if is_final or isinstance(error, DirectoryRefused) or not host.has_alternative:
            raise
        if node is not None and not isinstance(error.__cause__, TimeoutError):
            raise  # Ray has started the actor, which has failed by itself
        report(str(error))
        if node is not None:
            node.stop()
        start_apart(f"its last start has failed ({str(error).splitlines()[-1].strip()})")
    finally:
        host.close()
        is_cut_off = shutdown.cut_off or bool(host.head and host.head.look())
        if end is not End.RAY_NODE_DIED and not is_cut_off:  # else Ray would not answer
            ray_node.stop_ray()
        if node is not None:
            node.stop(politely=not is_cut_off)
    return end


def _watch_start(
    head: HeadWatch, shutdown: Shutdown, start_apart: Callable[[str], NoReturn]
) -> None:
    """Start anew if the head is lost during the start, since Ray would wait for it for ever."""
    while not shutdown.settled.wait(HEAD_POLL_SECONDS) and not shutdown.stopped.is_set():
        if head.look() > HEAD_SECONDS_MAX and not shutdown.settled.is_set():
            start_apart("Ray's head was lost while this host joined it")


def _stay_as_head(server_id: int, node: RayNode, shutdown: Shutdown) -> End:
    """Keep the head of a removed server running, for the hosts that have joined it."""
    report(
        f"server {server_id} was removed from the cluster. This command continues "
        "as Ray's head for the other servers (Ctrl-C stops it)"
    )
    shutdown.settled.set()
    while not shutdown.stopped.wait(HEAD_POLL_SECONDS) and node.alive:
        pass
    return End.STOPPED if shutdown.stopped.is_set() else End.RAY_NODE_DIED


def _is_embedded(plan: LaunchPlan) -> bool:
    """Whether all servers run on this machine, in a Ray of this command's own."""
    here = all(is_loopback(member.host) for member in plan.coordination.members)
    return plan.mode != "one" and here and not os.environ.get("RAY_ADDRESS")


def _foreign_ray_warning(address: str | None) -> str:
    where = f"the Ray cluster at {address} (RAY_ADDRESS)" if address else "an existing Ray cluster"
    return (
        f"warning: the servers run on {where}. The database ends when this command does, and about "
        "60 s after that cluster's head. For high availability, start each host with --server_id"
        + ("; for a Ray of the database's own, unset RAY_ADDRESS" if address else "")
    )


def _supervise(
    plan: LaunchPlan,
    nodes: dict[int, str],
    shutdown: Shutdown,
    node: RayNode | None,
    host: HostRay | None = None,
) -> End:
    """Run the servers until ``shutdown.stopped`` is set or none is left."""
    from rayft.actors.launch import ray_node
    from rayft.actors.launch.supervisor import Supervisor

    local = set(nodes.values()) == {ray_node.this_node()}
    ground = partial(getattr, node, "alive") if node is not None else lambda: True
    supervisor = Supervisor(plan, nodes, report, local=local, ground=ground, host=host)
    supervisor.stopping = stopped = shutdown.stopped
    supervisor.start()
    shutdown.settled.set()
    if stopped.is_set():
        supervisor.stop()
        return End.RENEWAL if supervisor.renewal else End.STOPPED
    try:
        for server in plan.servers:
            bolt = f"{plan.bolt_address}:{server.bolt_port}"
            report(f"server {server.member.server_id}: Bolt on {bolt}, data in {server.directory}")
        leader, term = supervisor.wait_for_leader(FIRST_LEADER_SECONDS)
        if leader:
            report(f"server {leader} leads (term {term})")
            supervisor.wait_until_applied()
            if plan.grows:
                from rayft.actors.tools.client.cluster_growth import grow

                grow(plan, report, stopped)
            supervisor.report_notice(NOTICE_SECONDS_MAX)
        if not (supervisor.all_refused() or stopped.is_set()):
            if not leader:
                report("no server leads yet: a majority of the servers must be running")
            address = f"{plan.bolt_address}:{plan.servers[0].bolt_port}"
            web, scheme = ("http", "bolt") if plan.bolt.plain else ("https", "bolt+s")
            report(f"page for browsers: {web}://{address}/")
            report(f"ready: {scheme}://{address} (Ctrl-C stops)")
        supervisor.run((leader, term))
        if not stopped.is_set() and not ground():
            return End.RAY_NODE_DIED
    finally:
        # There is nothing to stop if the Ray node has died, or if all servers have ended because
        # they must not take part in the cluster any more.
        if ground() and supervisor.serves:
            report("stopping ...")
            supervisor.stop()
    shutdown.cut_off = supervisor.cut_off
    if supervisor.renewal:
        return End.RENEWAL
    lost = [s for s, verdict in supervisor.verdicts.items() if verdict["kind"] != "removed"]
    return End.LOST if len(lost) == len(plan.servers) else End.STOPPED


def _how_many(plan: LaunchPlan) -> str:
    if len(plan.servers) == 1:
        server = f"server {plan.servers[0].member.server_id}"
        return server if plan.servers[0].joins else f"{server} of {len(plan.coordination.members)}"
    return f"{len(plan.servers)} servers"


def _inspect_directories(plan: LaunchPlan) -> None:
    """Check this host's data directory before anything is started.

    Raises ``DirectoryRefused`` if it is not this server's, was rolled back, or if the server was
    removed. The host of Ray's head may start even after its server's removal.
    """
    if plan.mode != "one":  # a local cluster's directories were already read to make the plan
        return
    from rayft.actors.database.storage.data_directory import check_not_rolled_back, removed_text

    server = plan.servers[0]
    check_not_rolled_back(server.directory, server.member.server_id)
    if _is_removed(plan) and server.member != plan.coordination.members[0]:
        raise DirectoryRefused(removed_text(server.member.server_id, server.directory))


def _is_removed(plan: LaunchPlan) -> bool:
    from rayft.actors.database.storage.data_directory import DataDirectory

    server = plan.servers[0]
    identity = DataDirectory.inspect(server.directory, server.member.server_id)
    return identity is not None and identity.removed


def _on_signals(shutdown: Shutdown) -> None:
    def handle(number: int, frame: Any) -> None:
        if shutdown.stopped.is_set():
            exit_at_once(128 + number)  # a second signal exits at once
        shutdown.stopped.set()
        if not shutdown.settled.is_set():
            shutdown.ended_early = True

    signal.signal(signal.SIGINT, handle)
    signal.signal(signal.SIGTERM, handle)


def _give_up_start_on_signals(shutdown: Shutdown) -> None:
    """Force an exit if a stop signal arrives during startup, and the startup then hangs.

    A signal to the whole process group also ends Ray's processes, and Ray then waits for them for
    minutes. Python's signal handlers cannot run meanwhile, because the main thread is in Ray's
    native code. But Python writes the signal's number to a socket, which a thread watches. Child
    processes end with this process, and no server has clients yet.
    """
    reader, writer = socket.socketpair()
    writer.setblocking(False)
    signal.set_wakeup_fd(writer.fileno(), warn_on_full_buffer=False)

    def listen(_kept_open: socket.socket) -> None:
        while True:
            asked = reader.recv(1)[0] in (signal.SIGINT, signal.SIGTERM)
            if asked and not shutdown.settled.wait(START_END_SECONDS_MAX):
                _give_up_start()

    threading.Thread(target=listen, args=(writer,), daemon=True).start()
