"""``rayft start`` and ``stop``: this host's server in the background.

``start`` takes the flags of ``rayft`` itself and returns when the server has started. It leaves
behind a *daemon*, a small process that belongs to no terminal and no ssh session: it runs the
foreground command, and restarts it after any exit other than a clean stop or a bad configuration.
Where ``--server_id`` is not given, the server is the one that the coordination file has for an
address of this host, so that one line will do for all hosts. Without flags, both commands
refer to the host's last start (``last_start.py``).

A start is recorded, for later starts and in the crontab, only once its server has started or is
left starting. A start that fails leaves those records as they were, and leaves no daemon behind.

Two files beside the data directory of server N record its state: ``server_N.keeper`` is locked for
as long as the daemon lives (so neither a crash nor a reboot leaves a stale lock) and holds its
process id and flags; ``server_N.log`` has the command's output, and ``server_N.log.old`` that of
the previous run.

``ray stop`` also stops this host's database, because it ends all processes whose names begin with
``ray::``, as the daemon's name does. ``ray down`` only runs ``ray stop`` on the host of Ray's head.
So after ``ray stop``, that host's daemon stops the other hosts (``hosts.py``). After a shutdown or
``rayft stop``, it leaves them running.
"""

import fcntl
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Any

import click
import psutil

from rayft.actors.base.config import ConfigurationError, host_key, is_loopback, load_coordination
from rayft.actors.base.errors import RayftError
from rayft.actors.database.hosts.directories import REPORTS, WAITS
from rayft.actors.database.hosts.hint_files import read_hints
from rayft.actors.database.hosts.start_decision import current_directory
from rayft.actors.launch.help_page import program_name
from rayft.actors.launch.log_relay import as_text
from rayft.actors.launch.options import BAD_CONFIGURATION_STATUS, parse
from rayft.actors.launch.planning import LaunchPlan, check
from rayft.actors.launch.preflight import check_host, check_room, listening_problem
from rayft.actors.launch.ray_token import put_token_back
from rayft.actors.platform.prctl import end_with_parent, set_name
from rayft.cli.deployment import at_boot, last_start
from rayft.cli.deployment.host_probe import is_of_this_host
from rayft.cli.deployment.hosts import stop_workers_in_background
from rayft.cli.subcommand import NOT_DONE_STATUS, PASSES_FLAGS, PROGRAM, Subcommand

# How long ``start`` waits for the server. After that, the startup continues in the background.
START_SECONDS_MAX = 300.0
# The time for a server to transfer leadership and finish its requests before it is killed.
STOP_SECONDS_MAX = 45.0
# How much longer than that a daemon may take to end.
STOP_MARGIN_SECONDS = 15.0
# The shorter stop timeout after ``ray stop``, which kills the remaining processes after about 5 s.
STOP_WITHOUT_RAY_SECONDS = 2.0
# The delays before successive restarts of a command that keeps exiting early.
BACKOFF_SECONDS = (0.5, 1.0, 2.0, 5.0, 10.0)
STABLE_UPTIME_SECONDS = 60.0
# The interval for polling the child process. On macOS, waiting for signals does not report a
# child's exit.
WAKE_SECONDS = 1.0
POLL_SECONDS = 0.1
_MAY_RUN = "Stopped waiting. The server may go on starting; rayft stop ends it."
_START_UNDONE = (
    "rayft start: the server has failed, and is not started again. What this host starts at boot, "
    "and with a plain rayft start, has not changed."
)
NAME = b"ray::rayft"  # the process name (at most 15 characters). ``ray stop`` matches its prefix
ENDED = "the server's command has ended"
_HANDLED_SIGNALS = {signal.SIGTERM, signal.SIGINT, signal.SIGCHLD}


class _Progress(Enum):
    """How far a server has come when ``start`` stops waiting for it."""

    STARTED = auto()
    STARTING = auto()
    REFUSED = auto()  # the daemon stays, since its command reports to the other hosts
    FAILED = auto()


@dataclass(frozen=True, slots=True)
class DaemonFiles:
    """The files of one server's daemon: its log, and a locked record with its process id."""

    record: Path
    log: Path

    @staticmethod
    def of(root: Path, server_id: int) -> DaemonFiles:
        return DaemonFiles(root / f"server_{server_id}.keeper", root / f"server_{server_id}.log")

    @property
    def previous_log(self) -> Path:
        return self.log.with_name(self.log.name + ".old")

    def all(self) -> tuple[Path, ...]:
        """All files that the daemon itself writes."""
        return self.record, self.log, self.previous_log

    def lock(self) -> int | None:
        """Lock the daemon's record, and return its descriptor; None if a daemon holds it."""
        self.record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file = os.open(self.record, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(file)
            return None
        return file

    def is_running(self) -> bool:
        """Whether the daemon is running, judged by the lock on its record."""
        if not self.record.exists():
            return False
        file = self.lock()
        if file is not None:
            os.close(file)
        return file is None

    def clear(self) -> bool:
        """Empty the record of a dead daemon. Returns False if a daemon is running."""
        file = self.lock()
        if file is None:
            return False
        os.ftruncate(file, 0)
        os.close(file)
        return True

    def read(self) -> dict[str, Any]:
        """The running daemon's record, with ``pid`` and ``arguments``; empty until written."""
        return read_hints(self.record)

    def only_reports(self) -> bool:
        """Whether the server was refused, so that its host only reports its data to others."""
        return any(as_text(line).startswith(REPORTS) for line in self.output().splitlines())

    def output(self) -> str:
        """Return what the daemon's current command has printed so far."""
        try:
            return self.log.read_text("utf-8", "replace")
        except OSError:
            return ""


# --- start and stop -------------------------------------------------------------------------------


@click.command(cls=Subcommand, context_settings=PASSES_FLAGS, aborted=_MAY_RUN)
@click.option(
    at_boot.FLAG,
    "always",
    is_flag=True,
    help="Start the server also when this host boots (a line in the crontab).",
)
@click.argument("given", metavar="[FLAGS OF RAYFT]", nargs=-1, type=click.UNPROCESSED)
def start(always: bool, given: Sequence[str]) -> int:
    """Start this host's server in the background, and return when it is ready.

    It takes all flags of rayft itself: see rayft --help. The server is started again if it dies.
    Without --server_id, it is the one that the coordination file lists with an address of this
    host. Its output is in server_N.log in the durability directory. Without flags, this repeats the
    host's last start, with its variables unless the shell sets them. Only those of Rayft, Ray and
    Python are saved, and those listed in RAYFT_SAVE_VARIABLES. The flag --auth_reset_password is
    never saved; given alone, it is added to the flags of the last start.

    Exit status: 0 if the server has started or was already running, 1 if it has failed or is still
    starting. A start that fails does not change what the host starts later. If the host's data is
    refused, a process stays that only reports it to the other hosts, until the next start or stop.
    """
    lasting = last_start.without_reset(given)
    arguments = _with_last_flags(lasting) + [word for word in given if word not in lasting]
    always = always or at_boot.FLAG in arguments
    arguments = _with_own_id([word for word in arguments if word != at_boot.FLAG])
    plan = check(parse(arguments))
    if plan.mode != "one":
        print(
            "rayft start: there is no server to start, and no earlier start to repeat. Give "
            "--coordination_config_file.",
            file=sys.stderr,
        )
        return BAD_CONFIGURATION_STATUS
    request = _StartRequest(plan, arguments, is_at_boot=always)
    files = DaemonFiles.of(plan.durability_directory, plan.listed_id)
    _end_reports(plan)
    # A running server would not return from its next boot if these flags were saved.
    directory = current_directory(plan.read_host())
    stored = directory.cluster_name if directory and directory.has_data else ""
    if directory and plan.cluster_name and stored not in ("", plan.cluster_name):
        print(
            f"rayft start: {directory.path} belongs to the cluster {directory.cluster_name}, but "
            f"--cluster_name is {plan.cluster_name}. Nothing was changed. Correct the flag; for "
            f"ray up, run rayft config --force --name {directory.cluster_name}.",
            file=sys.stderr,
        )
        if plan.servers[0].channel_port and not files.is_running():
            # It only reports. Otherwise empty hosts with the new name would begin another cluster.
            _start_daemon(request, files)
        return BAD_CONFIGURATION_STATUS
    if not files.is_running():
        return _start_daemon(request, files)
    _compare(files, plan.listed_id, arguments)
    return _wait_and_record(request, files)


@dataclass(frozen=True, slots=True)
class _StartRequest:
    """One call of ``rayft start``. ``arguments`` are the server's flags, without ``--at-boot``."""

    plan: LaunchPlan
    arguments: list[str]
    is_at_boot: bool

    @property
    def flags(self) -> list[str]:
        """All flags of the call, as the scripts of ``last_start.py`` have them."""
        return [at_boot.FLAG, *self.arguments] if self.is_at_boot else self.arguments

    def is_recorded(self) -> bool:
        """Whether this start is already saved for repetition, as it is when cron runs it."""
        root = self.plan.durability_directory
        if self.is_at_boot:
            directory = at_boot.boot_directory()
            recorded = last_start.read_boot_start(root)
        else:
            directory = last_start.last_directory()
            recorded = last_start.read_start(root)
        return directory == root and recorded is not None and recorded.arguments == self.flags

    def record(self) -> None:
        """Save this start, so that a boot and a plain ``rayft start`` repeat it."""
        root = self.plan.durability_directory
        dropped = last_start.remember(self.flags, root)
        problem = at_boot.remember(self.arguments, root) if self.is_at_boot else ""
        is_token_restored = put_token_back(root)
        if dropped:
            print(
                "warning: these variables are no longer saved for later starts: "
                f"{', '.join(dropped)}. If your functions need some, list them in "
                f"{last_start.NAMED_VARIABLES}, set them, and run rayft start again."
            )
        if problem:
            print(f"warning: it will not start when this host boots: {problem}")
        if is_token_restored:
            print(
                "~/.ray/auth_token had the token of another cluster, so it was overwritten with "
                "this cluster's token"
            )


def _end_reports(plan: LaunchPlan) -> None:
    """Stop the daemon of a refused server, unless that is another server of the same machine."""
    listed = plan.listing.coordination if plan.listing else plan.coordination
    others = {one.server_id for one in listed.members} - {plan.listed_id}
    for server_id, files in _daemons(plan.durability_directory).items():
        if server_id not in others and files.is_running() and files.only_reports():
            _stop_daemon(files)


def _start_daemon(request: _StartRequest, files: DaemonFiles) -> int:
    """Start a daemon, and return the exit status. If its server fails, the start is undone.

    A start that is recorded already keeps trying instead, because an address or a volume may appear
    late during a boot.
    """
    root = request.plan.durability_directory
    keeps_trying = request.is_recorded()
    if not keeps_trying:
        _check_ports(request.plan)
    new_folders = [folder for folder in (root, *root.parents) if not folder.exists()]
    # The room is checked here, since the daemon cannot print an error.
    check_room(new_folders[-1].parent if new_folders else root)
    new_files = [file for file in files.all() if not file.exists()]
    if not files.clear():  # another start has come first
        return _wait_and_record(request, files)
    daemon = subprocess.Popen(  # noqa: S603  # our own argument list, no shell
        [*PROGRAM, "keep", *request.arguments],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )

    def undo_start() -> None:
        daemon.terminate()
        with suppress(subprocess.TimeoutExpired):
            daemon.wait(STOP_SECONDS_MAX + STOP_MARGIN_SECONDS)
        if files.is_running():
            return
        for file in new_files:
            file.unlink(missing_ok=True)
        for folder in new_folders:
            with suppress(OSError):  # whatever the server has written there stays
                folder.rmdir()
        print(_START_UNDONE, file=sys.stderr)

    return _wait_and_record(request, files, daemon, on_failure=None if keeps_trying else undo_start)


def _check_ports(plan: LaunchPlan) -> None:
    """Raise ``RayftError`` if the server's ports are in use, and name a server that runs here."""
    running = [
        (server_id, files)
        for root in dict.fromkeys((last_start.last_directory(), at_boot.boot_directory()))
        if root is not None
        for server_id, files in _daemons(root).items()
        if files.is_running()
    ]
    port = plan.servers[0].channel_port
    try:
        check_host(plan)
        # A refused host holds only this port, and would go on answering in the new server's place.
        has_reporter = any(files.only_reports() for _, files in running)
        if has_reporter and port and listening_problem(host_key(plan.servers[0].member.host), port):
            raise RayftError(
                f"port {port} is in use by a server whose data directory was refused, and which "
                "keeps running to report that."
            )
    except RayftError as error:
        named = "".join(
            f" Server {server_id} runs on this host with the directory {files.record.parent}; "
            "rayft stop ends it."
            for server_id, files in running
        )
        raise RayftError(f"{error}{named} Nothing was changed.") from None


def _wait_and_record(
    request: _StartRequest,
    files: DaemonFiles,
    new_daemon: subprocess.Popen[bytes] | None = None,
    on_failure: Callable[[], None] | None = None,
) -> int:
    """Wait for a daemon's server, and record the start unless it fails. Returns the exit status."""
    member = request.plan.servers[0].member
    markers = ["ready: ", WAITS]
    if member == request.plan.coordination.members[0]:
        # ``ray up`` starts the other servers only after the first one. So wait only until the first
        # server listens, not until the cluster is ready.
        markers.append(f"server {member.server_id}: Bolt on ")
    progress = _Progress.STARTING  # an interrupted wait leaves the daemon running
    try:
        progress = _wait_for_start(files, tuple(markers), new_daemon)
    finally:
        if progress in (_Progress.STARTED, _Progress.STARTING):
            request.record()
        elif progress is _Progress.REFUSED and last_start.last_directory() is None:
            # On a new machine, nothing else would lead rayft status and rayft stop to that host.
            last_start.point_to(request.plan.durability_directory)
        elif progress is _Progress.FAILED and on_failure is not None:
            on_failure()
    return 0 if progress is _Progress.STARTED else NOT_DONE_STATUS


def _with_last_flags(arguments: Sequence[str]) -> list[str]:
    """``arguments``, or the flags of the last start if they name at most its directory."""
    if _has_flag(arguments, "coordination_config_file"):
        return list(arguments)
    options = parse(arguments)
    if options != parse([f"--durability_directory={options.durability_directory}"]):
        return list(arguments)
    root = _root_of(arguments)
    last = last_start.read_start(root)
    if last is None:
        return list(arguments)
    last.restore_environment()
    repeated = last_start.without_reset(last.arguments)  # releases up to 0.13.0 saved that flag
    recorded = parse([word for word in repeated if word != at_boot.FLAG]).durability_directory
    if recorded != root:  # the directory was moved; of two equal flags, the last one counts
        repeated.append(f"--durability_directory={root}")
    return repeated


def _has_flag(arguments: Sequence[str], name: str) -> bool:
    return any(word.partition("=")[0].replace("-", "_") == f"__{name}" for word in arguments)


def _root_of(arguments: Sequence[str]) -> Path:
    """The durability directory that is named, or is in use here, or else that of the last start."""
    root = parse(arguments).durability_directory
    if _has_flag(arguments, "durability_directory") or os.environ.get("RAYFT_DURABILITY_DIRECTORY"):
        return root
    roots = filter(None, [root, last_start.last_directory(), at_boot.boot_directory()])
    used = [one for one in roots if _daemons(one)]
    running = [one for one in used if any(files.is_running() for files in _daemons(one).values())]
    return (*running, *used, last_start.last_directory() or root)[0]


def _daemons(root: Path) -> dict[int, DaemonFiles]:
    """The files of each server that was ever started in the background there, by server id."""
    ids = (int(record.stem.removeprefix("server_")) for record in root.glob("server_*.keeper"))
    return {server_id: DaemonFiles.of(root, server_id) for server_id in sorted(ids)}


def _with_own_id(arguments: Sequence[str]) -> list[str]:
    """``arguments`` with a ``--server_id``: the one given, or that of this host.

    Exits with status 2 unless the coordination file has exactly one server for this host.
    """
    if _has_flag(arguments, "server_id") or not _has_flag(arguments, "coordination_config_file"):
        return list(arguments)
    options = parse(["--server_id=1", *arguments])  # flags such as --join need some id
    assert options.coordination_config_file is not None
    try:
        members = load_coordination(options.coordination_config_file, gaps=True).members
    except ConfigurationError:
        return list(arguments)  # the check of the flags reports it
    here = [m for m in members if is_of_this_host(m.host)]
    if len(here) == 1:
        return [*arguments, f"--server_id={here[0].server_id}"]
    listed = ", ".join(dict.fromkeys(m.host for m in members))
    file = options.coordination_config_file
    if not here:
        problem = f"none of its addresses ({listed}) belongs to this host"
        remedy = "list the address at which the other hosts reach this one"
    elif all(is_loopback(m.host) for m in members):
        problem = f"its addresses ({listed}) can only be reached from their own machine"
        remedy = "write the addresses of the hosts there, or run rayft without start"
    else:
        ids = ", ".join(str(m.server_id) for m in here)
        problem = f"it has several servers for this host ({ids})"
        remedy = "say which one with --server_id"
    print(f"{program_name()}: {file}: {problem}\n  To fix this, {remedy}.", file=sys.stderr)
    raise SystemExit(BAD_CONFIGURATION_STATUS)


def _compare(files: DaemonFiles, server_id: int, arguments: Sequence[str]) -> None:
    """Print that a server is already running, and whether its flags differ."""
    record = files.read()
    running = f"server {server_id} is already running (process {record.get('pid')})"
    if record.get("arguments", list(arguments)) == list(arguments):
        print(f"{running}: nothing was changed")
    else:
        print(f"{running}, and keeps the flags with which it was started, which differ from these.")
        print("  To use the new ones now, run rayft stop, and then this command again.")


def _wait_for_start(
    files: DaemonFiles, markers: tuple[str, ...], new_daemon: subprocess.Popen[bytes] | None
) -> _Progress:
    """Wait until the command prints one of ``markers`` or fails. Echoes a new daemon's output."""
    deadline = time.monotonic() + START_SECONDS_MAX
    shown = 0
    while True:
        begun = bool(files.read())
        # Test the lock only once the daemon has written its record. The test takes the lock
        # briefly, which could make a starting daemon give up.
        has_exited = new_daemon is not None and new_daemon.poll() is not None
        gone = (begun or has_exited) and not files.is_running()
        lines = files.output().splitlines() if begun else []
        if new_daemon is not None:
            for line in lines[shown:]:
                print(line, flush=True)
        shown = len(lines)
        if any(as_text(line).startswith(REPORTS) for line in lines):
            return _Progress.REFUSED
        if any(as_text(line).startswith(markers) for line in lines):
            return _Progress.STARTED
        if any(line.startswith(ENDED) for line in lines) or gone:
            return _Progress.FAILED
        if time.monotonic() > deadline:
            print(
                f"the server has not started within {START_SECONDS_MAX:.0f} s. It is still "
                f"starting in the background: see {files.log}. To end it, run rayft stop.",
                file=sys.stderr,
            )
            return _Progress.STARTING
        time.sleep(POLL_SECONDS)


def stop(arguments: Sequence[str]) -> int:
    """Run ``rayft stop``: stop this host's background servers, and return the exit status."""
    root = _root_of(arguments)
    if not (daemons := _daemons(root)):
        print(
            f"rayft stop: rayft start has started no server in {root}, so nothing was changed. "
            "Name the server's --durability_directory.",
            file=sys.stderr,
        )
        # Scripts also run "rayft stop && rayft start" on a new host.
        others = filter(None, [last_start.last_directory(), at_boot.boot_directory()])
        return NOT_DONE_STATUS if any(map(_daemons, others)) else 0
    status = 0
    last_start.point_to(root)
    if (booted := at_boot.boot_directory()) and booted.resolve() == root.resolve():
        at_boot.forget()
        print("the server does not start at boot until the next rayft start")
    for server_id, files in daemons.items():
        if not files.is_running():
            print(f"server {server_id} is not running")
            continue
        _stop_daemon(files)
        if files.is_running():
            print(f"server {server_id} is still stopping; see {files.log}", file=sys.stderr)
            status = NOT_DONE_STATUS
        else:
            print(f"server {server_id} has stopped")
    return status


def _stop_daemon(files: DaemonFiles) -> None:
    """Ask a running daemon to stop, and wait for that within a time limit."""
    with suppress(KeyError, ProcessLookupError):  # it has just ended by itself
        os.kill(int(files.read()["pid"]), signal.SIGTERM)
    deadline = time.monotonic() + STOP_SECONDS_MAX + STOP_MARGIN_SECONDS
    while files.is_running() and time.monotonic() < deadline:
        time.sleep(POLL_SECONDS)


# --- The daemon -----------------------------------------------------------------------------------


@click.command(cls=Subcommand, context_settings=PASSES_FLAGS)
@click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
def keep(arguments: Sequence[str]) -> int:
    """Run the daemon of ``rayft start``, which keeps the foreground command running."""
    plan = check(parse(arguments))
    files = DaemonFiles.of(plan.durability_directory, plan.listed_id)
    lock = files.lock()
    if lock is None:
        return 0  # another process has started the server first
    signal.pthread_sigmask(signal.SIG_BLOCK, _HANDLED_SIGNALS)
    set_name(NAME)
    daemon = _Daemon(list(arguments), files)
    child = daemon.begin()
    # The record is written after the log was rotated, so its readers see the log of this run.
    os.pwrite(lock, json.dumps({"pid": os.getpid(), "arguments": list(arguments)}).encode(), 0)
    return daemon.run(child)


class _Daemon:
    """Runs the server's command, and restarts it when it fails. It waits for signals."""

    def __init__(self, arguments: list[str], files: DaemonFiles) -> None:
        self._arguments = arguments
        self._files = files

    def begin(self) -> subprocess.Popen[bytes]:
        """Start the command, with a new log."""
        log = self._files.log
        try:
            if log.exists():
                os.replace(log, self._files.previous_log)
            output = log.open("wb")
        except OSError:  # the disk is full; the command must run again when there is room
            output = open(os.devnull, "wb")  # noqa: SIM115
        with output:
            return subprocess.Popen(  # noqa: S603  # our own argument list, no shell
                [*PROGRAM, *self._arguments],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                preexec_fn=_as_child_of_daemon,
            )

    def run(self, child: subprocess.Popen[bytes]) -> int:
        """Restart the command until the daemon should end, and return the exit status."""
        failures = 0
        while True:
            born_at = time.monotonic()
            sender = self._wait_for(child)
            if sender is not None:
                self._end(child, by_ray=is_ray_stop(sender))
                return 0
            if child.returncode in (0, BAD_CONFIGURATION_STATUS):
                self._say(f"{ENDED} with status {child.returncode}")
                return child.returncode
            failures = 0 if time.monotonic() - born_at > STABLE_UPTIME_SECONDS else failures
            wait = BACKOFF_SECONDS[min(failures, len(BACKOFF_SECONDS) - 1)]
            failures += 1
            self._say(f"{ENDED} with status {child.returncode}; starting it again in {wait:g} s")
            if _next_signal(wait, {signal.SIGTERM, signal.SIGINT}) is not None:
                return 0
            child = self.begin()

    def _wait_for(self, child: subprocess.Popen[bytes]) -> int | None:
        """Return None when the command exits, or the sender's process id on a stop signal."""
        while child.poll() is None:
            heard = _next_signal(WAKE_SECONDS, _HANDLED_SIGNALS)
            if heard is not None and heard[0] != signal.SIGCHLD:
                return heard[1]
        return None

    def _end(self, child: subprocess.Popen[bytes], *, by_ray: bool) -> None:
        """Stop the command. After ``ray stop``, wait only briefly: no handover is possible."""
        if by_ray:
            at_boot.forget()
            stop_workers_in_background(self._files.log)
        child.terminate()
        try:
            child.wait(STOP_WITHOUT_RAY_SECONDS if by_ray else STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            child.terminate()  # a second signal ends it at once
        try:
            child.wait(1)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()

    def _say(self, line: str) -> None:
        with suppress(OSError), self._files.log.open("a", encoding="utf-8") as log:
            log.write(line + "\n")


def _next_signal(seconds: float, wanted: set[signal.Signals]) -> tuple[int, int] | None:
    """The next signal, with the process id of its sender (0 if that is not known).

    The signals that are wanted must be blocked. ``sigtimedwait`` is of no use: macOS lacks it, and
    Python returns an arbitrary signal if the process is paused beyond the timeout.
    """
    deadline = time.monotonic() + seconds
    while not signal.sigpending() & wanted:  # sigwait has no time limit
        if time.monotonic() > deadline:
            return None
        time.sleep(POLL_SECONDS)
    if sys.platform != "darwin":
        heard = signal.sigwaitinfo(wanted)
        return heard.si_signo, heard.si_pid
    return signal.sigwait(wanted), 0


def is_ray_stop(process: int) -> bool:
    """Whether a living process is the command ``ray stop``."""
    try:
        words = psutil.Process(process).cmdline()
    except psutil.Error:
        return False
    names = [os.path.basename(word) for word in words]
    # A later "ray" is an argument, as in: rayft stop --durability_directory /data/ray
    program = names[: names.index("stop")] if "stop" in names else []
    return "ray" in program or "ray.scripts.scripts" in program


def _as_child_of_daemon() -> None:
    """In the child process: unblock signals, and arrange to stop if the daemon dies."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, _HANDLED_SIGNALS)
    end_with_parent()
