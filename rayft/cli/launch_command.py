"""``rayft`` without a subcommand: starts servers in the foreground, and supervises them.

``run_servers`` checks the flags, and turns them into a ``LaunchPlan``. ``launch`` then starts Ray
and the servers' actors, and stays until a signal arrives or the servers end. There are two modes:

- ``_run_all`` runs all servers of the cluster, in an embedded Ray or on the user's Ray cluster.
- ``_run_host``, with ``--server_id``, runs this host's Ray node and its one server. It first asks
  the other hosts whether its data directory may start.

To restart, the process re-executes itself (``NextStart``). That frees all of Ray's resources, and
loads the installed version. Environment variables tell the new process why it was started. The
machinery is in ``actors/launch/``; this module has the order of the steps, the signal handling and
the output.
"""

import errno
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from msgspec import structs

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.config import is_loopback
from rayft.actors.base.errors import DirectoryRefused, DirectoryUnfit, RayftError
from rayft.actors.database.hosts.start_decision import (
    Refuse,
    Start,
    current_directory,
    decide,
    replaced_text,
)
from rayft.actors.database.hosts.volumes import remember_volume
from rayft.actors.database.readers.sizing import CORES_VARIABLE, usable_cores
from rayft.actors.launch.help_page import program_name
from rayft.actors.launch.leftovers import end_descendants, reap_children
from rayft.actors.launch.log_relay import LogRelay, as_json
from rayft.actors.launch.options import BAD_CONFIGURATION_STATUS, parse
from rayft.actors.launch.planning import LaunchPlan, check
from rayft.actors.launch.preflight import check_host, check_room
from rayft.actors.launch.ray_token import HELD_TOKEN, held_token
from rayft.actors.launch.start_check import (
    FULL_REHEARSAL,
    REHEARSAL,
    RUNNING_DIRECTORY,
    STARTED_ANEW,
    StartCheck,
)
from rayft.actors.platform.prctl import adopt_orphans
from rayft.cli.subcommand import PROGRAM

if TYPE_CHECKING:
    from rayft.actors.launch.head_watch import HeadWatch
    from rayft.actors.launch.host_ray import HostRay
    from rayft.actors.launch.host_start import HostStart
    from rayft.actors.launch.ray_node import RayNode


FIRST_LEADER_SECONDS = 30.0
# How long to wait, once there is a leader, for the gateway's notice about administrator accounts.
NOTICE_SECONDS_MAX = 10.0
FAILURE_STATUS = 1
HEAD_POLL_SECONDS = 1.0
START_END_SECONDS_MAX = 5.0
# How long the head that a starting host has chosen may be silent.
HEAD_SECONDS_MAX = 10.0
RAY_FAILURE = "RAYFT_RAY_FAILURE"  # this variable says why the start before the re-exec has failed
REFUSAL = "RAYFT_REFUSAL"  # this variable says why the server before the re-exec was refused


def run_servers(arguments: list[str]) -> None:
    """Run the servers that the flags describe, and exit when they have stopped."""
    passing = RAY_FAILURE, REFUSAL, HELD_TOKEN
    environment = {name: value for name, value in os.environ.items() if name not in passing}
    # A program that has called ``main`` with arguments of its own must not be run again.
    is_command = sys.argv[1:] == arguments
    command = [sys.executable, *sys.orig_argv[1:]] if is_command else [*PROGRAM, *arguments]
    next_start = NextStart(command, environment)
    is_rehearsal = environment.get(STARTED_ANEW) in (REHEARSAL, FULL_REHEARSAL)
    if STARTED_ANEW in environment:
        _check_working_directory()
    options = parse(arguments)
    _OUTPUT.is_json = options.log_format == "json"
    plan = check(options)
    for warning in plan.warnings:
        report(f"warning: {warning}")
    refusal = os.environ.get(REFUSAL, "") or _refusal_by_directories(plan)
    if refusal and options.check_only:
        _report_failure(DirectoryRefused(refusal))
        sys.exit(BAD_CONFIGURATION_STATUS)
    if options.cores:  # all processes that Ray starts inherit these variables
        os.environ[CORES_VARIABLE] = str(options.cores)
        os.environ.setdefault("OPENBLAS_NUM_THREADS", str(usable_cores()))
    shutdown = Shutdown()
    adopt_orphans()
    _on_signals(shutdown)
    if refusal:
        _stay_refused(plan, shutdown, refusal)
    _give_up_start_on_signals(shutdown)
    try:
        if STARTED_ANEW not in environment:
            # The check is skipped after a re-exec, when our own previous run holds the resources.
            check_host(plan)
        else:
            reap_children()
        if options.check_only:
            if is_rehearsal:
                _rehearse_host(plan, is_full=environment[STARTED_ANEW] == FULL_REHEARSAL)
            print(f"all is well: {_how_many(plan)} can start. Nothing was started or written.")
            return
        end = launch(plan, shutdown, next_start, partial(check, options))
    except RayftError as error:
        if shutdown.ended_early:
            # The stop signal has also reached our child processes, which explains the error.
            _give_up_start()
        if isinstance(error, DirectoryUnfit) and _can_report(plan) and not options.check_only:
            next_start.run(End.REFUSED, **{REFUSAL: str(error)})
        _report_failure(error)
        sys.exit(BAD_CONFIGURATION_STATUS if isinstance(error, DirectoryUnfit) else FAILURE_STATUS)
    if end in _ANEW:
        next_start.run(end)
    if end is End.REFUSED and _can_report(plan):
        next_start.run(end, **{REFUSAL: _refusal_by_directories(plan) or shutdown.refusal})
    # Ray's threads may still be winding down; everything of ours is stopped.
    exit_at_once({End.LOST: FAILURE_STATUS, End.REFUSED: BAD_CONFIGURATION_STATUS}.get(end, 0))


def _can_report(plan: LaunchPlan) -> bool:
    """Whether the command runs one host, which has a port at which the others can ask it."""
    return plan.mode == "one" and bool(plan.servers[0].channel_port)


def _stay_refused(
    plan: LaunchPlan, shutdown: Shutdown, reason: str, host: HostStart | None = None
) -> NoReturn:
    """Tell the other hosts why this one may not start, and exit with the status for no retry.

    A command that has run Ray re-executes itself first, which frees Ray's memory and ports.
    """
    from rayft.actors.launch import ray_node

    shutdown.settled.set()
    _report_failure(DirectoryRefused(reason))
    if _can_report(plan):
        with suppress(RayftError):  # without its token, the host cannot report
            if host is None:
                reap_children()
                ray_node.prepare_node(plan.durability_directory)
                from rayft.actors.launch.host_start import HostStart

                host = HostStart(plan, shutdown.stopped, report)
            host.report_refusal(reason)
    sys.exit(BAD_CONFIGURATION_STATUS)


def exit_at_once(status: int) -> NoReturn:
    """Exit at once, and end all processes that this command has started."""
    end_descendants()
    os._exit(status)


def _give_up_start() -> NoReturn:
    """Exit on a stop signal during startup, without waiting for Ray. No server has clients yet."""
    report("stopped")
    exit_at_once(0)


@dataclass(frozen=True, slots=True)
class NextStart:
    """The command that replaces this process at a restart, so that the installed version runs."""

    command: list[str]
    environment: dict[str, str]  # as this process has received it

    def run_apart(self, failure: str) -> NoReturn:
        """Restart with a Ray cluster of this host's own, after joining another has failed."""
        report("starting anew ...")
        self.run(End.RENEWAL, **{RAY_FAILURE: failure})

    def run(self, reason: End, **variables: str) -> NoReturn:
        """Replace this process with a new start of the command."""
        held = {} if reason is End.RESTART else held_token()
        environment = {**self.environment, **held, **variables, STARTED_ANEW: reason.name}
        with suppress(OSError):
            sys.stdout.flush()
        end_descendants()
        if os.path.exists("/dev/fd"):
            for name in os.listdir("/dev/fd"):
                if int(name) > 2:
                    with suppress(OSError):
                        os.set_inheritable(int(name), False)  # Ray leaves some inheritable
        os.execve(self.command[0], self.command, environment)  # noqa: S606


_STDOUT = sys.stdout


@dataclass(slots=True)
class _Output:
    """The format of the standard output, and the lock that keeps threads' lines apart."""

    is_json: bool = False
    lock: threading.RLock = field(default_factory=threading.RLock)


_OUTPUT = _Output()


def report(line: str) -> None:
    """Print a line for the operator."""
    _print(as_json(line) if _OUTPUT.is_json else line)


def _report_failure(error: Exception) -> None:
    if _OUTPUT.is_json:
        _print(as_json(str(error), "error"))
    print(f"{program_name()}: {error}", file=sys.stderr)


def _print(line: str) -> None:
    """Write a line to the standard output. A closed pipe does not stop the servers."""
    try:
        with _OUTPUT.lock:
            print(line, file=_STDOUT, flush=True)
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            # Discard all further output. A full disk is exempt, since it may have room again later.
            os.dup2(os.open(os.devnull, os.O_WRONLY), _STDOUT.fileno())


class End(Enum):
    """Why a command has stopped its servers."""

    STOPPED = auto()  # a stop was requested, or the servers were removed from their cluster
    LOST = auto()  # the server was refused, but a later start may succeed
    REFUSED = auto()  # the server's directory must never take part again
    RESTART = auto()  # an operator has requested a restart
    RENEWAL = auto()  # the Ray node must be replaced
    RAY_NODE_DIED = auto()  # this host's Ray node has ended, and all of its actors with it


_ANEW = (End.RESTART, End.RENEWAL, End.RAY_NODE_DIED)


@dataclass(slots=True)
class Shutdown:
    """The flags by which signal handlers ask this command to stop."""

    # Set by a stop signal, or by the supervisor when the command must restart.
    stopped: threading.Event = field(default_factory=threading.Event)
    settled: threading.Event = field(default_factory=threading.Event)  # set when startup is over
    ended_early: bool = False  # a stop signal arrived during startup
    cut_off: bool = False  # Ray's head is of no use, so calls that need it would not return
    refusal: str = ""  # why the host's server cannot start any more


def launch(
    plan: LaunchPlan,
    shutdown: Shutdown,
    next_start: NextStart,
    plan_for: Callable[[Start], LaunchPlan],
) -> End:
    """Start everything in the plan, stay until ``shutdown.stopped`` is set, and stop it again.

    ``plan_for`` plans anew, once a host with ``--server_id`` has decided how it starts.
    """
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
    run: Callable[[], End] = partial(_run_all, plan, shutdown, embedded=embedded)
    if plan.mode == "one":
        plan, confirmed_plan = _decide_start(plan, shutdown, next_start, plan_for)
        run = partial(_run_host, plan, confirmed_plan, shutdown, next_start)
    report("starting " + _how_many(plan) + " ...")
    # Discard Ray's output. It prints a paragraph for each process that dies, which the supervisor
    # reports in one line.
    sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115
    try:
        with LogRelay(partial(_directories, plan), _print) if _OUTPUT.is_json else nullcontext():
            end = run()
    finally:
        shutdown.settled.set()
    if plan.listing and _is_removed(plan):
        host = plan.read_host()
        if directory := current_directory(host):
            report(f"warning: {replaced_text(host, directory)}")
    if end is End.RAY_NODE_DIED:
        report("Ray has ended on this host")
    report("starting anew ..." if end in _ANEW else "stopped")
    return end


def _decide_start(
    plan: LaunchPlan,
    shutdown: Shutdown,
    next_start: NextStart,
    plan_for: Callable[[Start], LaunchPlan],
) -> tuple[LaunchPlan, Callable[[], LaunchPlan]]:
    """Wait until this host may start. Return its plan, and a function that confirms it later."""
    from rayft.actors.launch.host_start import HostStart

    host = HostStart(plan, shutdown.stopped, report)
    try:
        start = host.wait()
    except DirectoryRefused as error:
        # A copy that kept trying would take its original's place at that one's next restart.
        _stay_refused(plan, shutdown, str(error), host)
    if shutdown.stopped.is_set():
        _give_up_start()
    if start is None:
        report("this host's data directory has changed; starting anew ...")
        next_start.run(End.RESTART)
    decided = plan_for(start)

    def confirmed_plan() -> LaunchPlan:
        try:
            confirmed = host.confirm(start)
        except DirectoryRefused as error:
            next_start.run(End.REFUSED, **{REFUSAL: str(error)})
        host.close()
        return decided if confirmed == start else plan_for(confirmed)

    return decided, confirmed_plan


def _directories(plan: LaunchPlan) -> list[Path]:
    """Return the data directories of this command's servers, including any added since."""
    if plan.mode == "one":
        return [plan.servers[0].directory]
    return list(plan.durability_directory.glob("server_*/"))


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


def _run_host(
    plan: LaunchPlan,
    confirmed_plan: Callable[[], LaunchPlan],
    shutdown: Shutdown,
    next_start: NextStart,
) -> End:
    """Run this host's Ray node, and its one server."""
    from rayft.actors.launch import ray_node
    from rayft.actors.launch.host_ray import HostRay

    member = plan.servers[0].member
    stopped = shutdown.stopped
    start_check = _start_check(plan, next_start, stopped)
    host = HostRay(plan, stopped, report)
    failure = os.environ.get(RAY_FAILURE, "")
    if not host.choose(is_restart=STARTED_ANEW in os.environ, failure=failure):
        return End.STOPPED
    if host.head is not None:
        arguments = host.head, shutdown, next_start.run_apart
        threading.Thread(target=_watch_start, args=arguments, daemon=True).start()
    node: RayNode | None = None
    end = End.STOPPED
    try:
        node = host.start()
        _on_signals(shutdown)  # Ray's start has replaced the handler of SIGTERM
        plan = confirmed_plan()
        if not stopped.is_set() and not _is_removed(plan):
            nodes = {member.server_id: node.node_id}
            end = _supervise(plan, nodes, shutdown, node, host, start_check)
        is_first = member == plan.coordination.members[0]
        is_first = is_first and plan.listing is None  # such a host is to come back as a replacement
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
        next_start.run_apart(f"its last start has failed ({str(error).splitlines()[-1].strip()})")
    finally:
        host.close()
        is_cut_off = shutdown.cut_off or bool(host.head and host.head.look())
        if end is not End.RAY_NODE_DIED and not is_cut_off:  # else Ray would not answer
            ray_node.stop_ray()
        if node is not None:
            node.stop(politely=not is_cut_off)
    return end


def _start_check(plan: LaunchPlan, next_start: NextStart, stopped: threading.Event) -> StartCheck:
    from rayft.actors.database.rpc.host_secrets import tls_folder_files
    from rayft.actors.platform.process_memory import is_scarce

    root = plan.durability_directory
    paths = [root, plan.servers[0].directory, *tls_folder_files(root)]
    is_ample = not is_scarce(0, len(plan.servers))
    return StartCheck(
        next_start.command, next_start.environment, paths, stopped, has_spare_memory=is_ample
    )


def _check_working_directory() -> None:
    try:
        os.getcwd()
    except OSError:
        remedy = "Stop the server, and start it from another one."
        sys.exit(f"{program_name()}: the working directory was deleted. {remedy}")


def _rehearse_host(plan: LaunchPlan, *, is_full: bool) -> None:
    """Do a dry run of the start in ``_run_host``. Raises ``RayftError`` if it would fail."""
    from rayft.actors.database.rpc.host_secrets import check_certificate
    from rayft.actors.launch import ray_node

    server = plan.servers[0]
    check_room(plan.durability_directory)
    ray_node.prepare_node(plan.durability_directory)
    ray_node.check_own_address(server.member)
    check_certificate(ray_node.address_of(server.member.host), server.member.host)
    if is_full:
        from rayft.actors.launch import host_ray, supervisor  # noqa: F401
        from rayft.actors.launch.host_start import HostStart
        from rayft.actors.platform import preloaded  # noqa: F401

        HostStart(plan, threading.Event(), report).rehearse()
        host_ray.HostRay(plan, threading.Event(), report).check_heads()


def _watch_start(
    head: HeadWatch, shutdown: Shutdown, start_apart: Callable[[str], NoReturn]
) -> None:
    """Restart if Ray's head is lost during the start, since Ray would wait for ever."""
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
    start_check: StartCheck | None = None,
) -> End:
    """Run the servers until ``shutdown.stopped`` is set or none is left."""
    from rayft.actors.launch import ray_node
    from rayft.actors.launch.supervisor import Supervisor

    local = set(nodes.values()) == {ray_node.this_node()}
    ground = partial(getattr, node, "alive") if node is not None else lambda: True
    stopped = shutdown.stopped
    supervisor = Supervisor(
        plan,
        nodes,
        report,
        local=local,
        ground=ground,
        host=host,
        start_check=start_check,
        stopping=stopped,
    )
    supervisor.start()
    shutdown.settled.set()
    if host is not None and plan.servers[0].channel_port:
        remember_volume(plan.durability_directory)
    if stopped.is_set():
        supervisor.stop()
        return End.RENEWAL if supervisor.renewal else End.STOPPED
    try:
        for server in plan.servers:
            bolt = write_host_port(plan.bolt_address, server.bolt_port)
            report(f"server {server.member.server_id}: Bolt on {bolt}, data in {server.directory}")
        leader, term = supervisor.wait_for_leader(FIRST_LEADER_SECONDS)
        if leader:
            report(f"server {leader} leads (term {term})")
            supervisor.wait_until_applied()
            if plan.grows:
                from rayft.handle.cluster_growth import grow

                grow(plan, report, stopped)
            supervisor.report_notice(NOTICE_SECONDS_MAX)
        if not (supervisor.all_refused() or stopped.is_set()):
            if not leader:
                report("no server leads yet: a majority of the servers must be running")
            _report_ready(plan)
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
    if supervisor.unfit_reason:
        shutdown.refusal = supervisor.unfit_reason
        return End.REFUSED
    if supervisor.renewal:
        return End.RESTART if supervisor.is_renewal_requested else End.RENEWAL
    lost = [
        s for s, exit_reason in supervisor.exit_reasons.items() if exit_reason["kind"] != "removed"
    ]
    if len(lost) < len(plan.servers):
        return End.STOPPED
    return End.REFUSED if _refusal_by_directories(plan) else End.LOST


def _report_ready(plan: LaunchPlan) -> None:
    """Print the addresses of the web UI and of Bolt."""
    address = write_host_port(plan.bolt_address, plan.servers[0].bolt_port)
    web, scheme = ("http", "bolt") if plan.bolt.plain else ("https", "bolt+s")
    report(f"page for browsers: {web}://{address}/")
    report(f"ready: {scheme}://{address} (Ctrl-C stops)")


def _how_many(plan: LaunchPlan) -> str:
    if len(plan.servers) == 1:
        server = f"server {plan.servers[0].member.server_id}"
        return server if plan.servers[0].joins else f"{server} of {len(plan.coordination.members)}"
    return f"{len(plan.servers)} servers"


def _refusal_by_directories(plan: LaunchPlan) -> str:
    """Return why this host's data cannot start, whatever its peers say; empty if it may."""
    if plan.mode != "one":
        return ""
    host = plan.read_host()
    if os.environ.get(STARTED_ANEW) in (REHEARSAL, FULL_REHEARSAL):
        host = structs.replace(host, running=os.environ.get(RUNNING_DIRECTORY, ""))
    decision = decide(host, (), 0.0)
    return decision.reason if isinstance(decision, Refuse) else ""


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
