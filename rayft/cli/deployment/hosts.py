"""``rayft start-workers``: the last step of ``ray up``, which starts the other hosts.

``ray up`` prepares one host, the head's: it copies the files there that ``cluster.yaml`` names,
runs the setup commands and then the start commands. This command does the same for each worker,
over ssh, in parallel, with the configuration that ``ray up`` leaves on the head
(``~/ray_bootstrap_config.yaml``); in a cloud, machines that are missing are made first
(``cloud.py``). Ray's own autoscaler would do this in the background, after ``ray up`` has ended;
and it restarts and drains hosts that it considers unhealthy, which is unsafe for a database.

The command is idempotent: a host that runs is left alone, and setup is skipped where neither the
files nor the commands have changed. A host that cannot be reached, or must not be started
(``host_facts.py``), does not prevent the others from starting. A new host gets the head's versions
of Python and Ray, however much later it is added.

Ray copies files over those of an earlier copy, and a server would import the modules that a release
has removed. So Ray copies into ``UPLOAD``, which the first command moves into ``FILES``. That move
and the copy to a worker both replace the folders of the source, and delete no other file.

``ray down`` runs ``ray stop`` on the head's host and nothing else. The daemon there notices
(``daemon.py``) and has ``stop-workers`` run the same on the others.
"""

import fcntl
import hashlib
import json
import os
import shlex
import shutil
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
import yaml
from msgspec import Struct, ValidationError, convert

from rayft.actors.base.errors import RayftError
from rayft.cli.deployment.host_environment import RELEASE_VARIABLE
from rayft.cli.deployment.host_facts import HostFacts, differences
from rayft.cli.deployment.host_probe import is_of_this_host
from rayft.cli.subcommand import NOT_DONE_STATUS, PROGRAM, Subcommand

#: Written by ``ray up`` on the head's host.
BOOTSTRAP = "~/ray_bootstrap_config.yaml"
CONNECT_SECONDS_MAX = 10
# The timeout of a remote command. It is long because setup commands install packages, and start
# commands wait for the server.
COMMAND_SECONDS_MAX = 1800.0
SHOWN_LINES_MAX = 12
# A file on each worker with the hash of its last setup commands, beside the files from ``ray up``.
SETUP_MARKER = "~/.rayft_setup"
# A file on a new worker that tells pip which version of Ray to install. Setup removes it again.
CONSTRAINTS = "~/.rayft_constraints.txt"
LOCK = "~/.rayft_workers.lock"  # on the head's host
TOKEN = "~/.ray/auth_token"  # noqa: S105  # a path
UPLOAD = "~/rayft/upload"
FILES = "~/rayft/files"
# The options with which rsync deletes outdated files, but only in the folders of the source.
REPLACING_SOURCE = (
    "--delete",
    *(f"--filter=R_/{folder}/***" for folder in ("actors", "bolt", "graph", "rayft")),
    "--filter=P_*",
)
_REMEDY = "Correct that, or let rayft config write the file."


class HostFailed(RayftError):
    """A command on another host failed, or the host cannot be reached."""


class _Provider(Struct):
    """The section ``provider`` of a ``cluster.yaml``."""

    type: str
    head_ip: str = ""
    worker_ips: tuple[str, ...] | None = None


class _Auth(Struct):
    """The section ``auth`` of a ``cluster.yaml``, which says how to log in by ssh."""

    ssh_user: str
    ssh_private_key: str | None = None


class _ClusterFile(Struct):
    """The keys of a ``cluster.yaml`` that Rayft reads. YAML has null for a key without items."""

    provider: _Provider
    auth: _Auth
    file_mounts: dict[str, str] | None = None
    rsync_exclude: tuple[str, ...] | None = None
    initialization_commands: tuple[str, ...] | None = None
    setup_commands: tuple[str, ...] | None = None
    worker_setup_commands: tuple[str, ...] | None = None
    worker_start_ray_commands: tuple[str, ...] | None = None


@dataclass(frozen=True, slots=True)
class Launch:
    """The settings for starting workers, read from the ``cluster.yaml`` of ``ray up``."""

    head: str  # "" in a cloud
    workers: tuple[str, ...]
    user: str
    key: str  # file with the private key; "" for those that ssh finds itself
    file_mounts: dict[str, str]  # path on every host -> path on this one
    rsync_exclude: tuple[str, ...]
    setup: tuple[str, ...]
    start: tuple[str, ...]
    replaces_source: bool = False  # whether ``FILES`` comes by way of ``UPLOAD``

    @staticmethod
    def read(file: Path, find: Callable[[dict[str, Any]], tuple[str, ...]] | None = None) -> Launch:
        """Read a ``cluster.yaml``, or the processed copy that ``ray up`` leaves on the head.

        For a cloud provider, ``find`` gets the configuration and returns the workers' addresses.

        Raises:
            RayftError: the file is missing, or is not what it should be.
        """
        try:
            found = yaml.safe_load(file.read_bytes())
            if not isinstance(found, dict) or "provider" not in found:
                raise RayftError(
                    f"{file} is not a cluster.yaml: it has no provider. If it is a coordination "
                    f"file, create a cluster.yaml first: rayft config {file}"
                )
            given = convert(found, _ClusterFile)
        except FileNotFoundError:
            raise RayftError(
                f"{file} does not exist. rayft config writes a cluster.yaml, and ray up "
                f"puts {BOOTSTRAP} on the head's host."
            ) from None
        except (OSError, ValidationError, yaml.YAMLError) as error:
            raise RayftError(f"{file} is not a valid cluster.yaml: {error}. {_REMEDY}") from error
        provider = given.provider
        workers = provider.worker_ips
        if provider.type != "local":
            if find is None:
                raise RayftError(
                    f"{file}: its hosts are machines of a cloud ({provider.type}), but this "
                    "command needs a fixed list of hosts (provider type local)"
                )
            workers = find(found)
        elif not provider.head_ip or workers is None:
            raise RayftError(f"{file}: provider needs head_ip and worker_ips. {_REMEDY}")
        common = given.setup_commands or ()
        setup = given.worker_setup_commands or ()
        if setup[: len(common)] != common:  # ``ray up`` has not yet merged the two lists
            setup = common + setup
        # Always copy Ray's token. Ray adds it to the mounts itself only from 2.61 on.
        mounts = {TOKEN: TOKEN, **(given.file_mounts or {})}
        if uploaded := mounts.pop(UPLOAD, ""):
            mounts[FILES] = FILES if uploaded == UPLOAD else uploaded
        return Launch(
            head=provider.head_ip if provider.type == "local" else "",
            workers=workers,
            user=given.auth.ssh_user,
            key=given.auth.ssh_private_key or "",
            file_mounts=mounts,
            rsync_exclude=given.rsync_exclude or (),
            setup=(*(given.initialization_commands or ()), *setup),
            start=given.worker_start_ray_commands or (),
            replaces_source=bool(uploaded),
        )


@dataclass(frozen=True, slots=True)
class Shell:
    """Runs commands on another host over ssh, in the login shell that they expect."""

    host: str
    user: str
    key: str = ""

    def run(
        self,
        command: str,
        *,
        exports: str = "",
        given: str | None = None,
        report: Callable[[str], None] | None = None,
        seconds: float = COMMAND_SECONDS_MAX,
    ) -> str:
        """Run a command with the input ``given``, and return its output.

        ``exports`` are shell commands that set variables first. Each ends with a semicolon.

        Raises:
            HostFailed: the host is unreachable, or the command fails. Includes its last output.
        """
        # Use an interactive shell, because .bashrc often applies only to those. Without a terminal,
        # bash then prints warnings, which are filtered out (``_NOISE``).
        inner = f"source ~/.bashrc; exec 2>&1; {exports}{command}"
        shell = f"bash -l -i -c {shlex.quote(inner)} 2>&1"
        process = subprocess.Popen(  # noqa: S603  # our own argument list, no shell here
            [_program("ssh"), *self.options(), self.place, shell],
            stdin=subprocess.DEVNULL if given is None else subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
        )
        timer = threading.Timer(seconds, process.kill)
        timer.start()
        lines = []
        try:
            if given is not None and process.stdin is not None:
                process.stdin.write(given)
                process.stdin.close()
            for line in process.stdout or ():
                if not line.startswith(_NOISE):
                    lines.append(line.rstrip())
                    if report is not None:
                        report(lines[-1])
        except BrokenPipeError:
            pass  # the exit status explains the failure
        finally:
            status = process.wait()
            timer.cancel()
        if status:
            raise HostFailed(_last_lines(lines) or f"{shlex.split(command)[0]}: status {status}")
        return "\n".join(lines)

    def copy(self, source: str, target: str, options: Sequence[str] = ()) -> bool:
        """Copy ``source`` to ``target`` on the host by rsync; return whether anything changed."""
        local = os.path.expanduser(source)
        if os.path.isdir(local):
            local = local.rstrip("/") + "/"
            target = target.rstrip("/") + "/"
        remote = f"{self.place}:{target.removeprefix('~/')}"
        by_ssh = [_program("rsync"), "--rsh", shlex.join(["ssh", *self.options()])]
        done = subprocess.run(  # noqa: S603  # our own argument list, no shell
            [*by_ssh, "-a", "--itemize-changes", *options, local, remote],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
        )
        if done.returncode:
            raise HostFailed(f"cannot copy {source}: {_last_lines(done.stderr.splitlines())}")
        # These codes of rsync mean a file sent, a directory or a link created, and a deletion.
        # Other lines only concern times and owners.
        return any(line[:2] in ("<f", "cd", "cL", "*d") for line in done.stdout.splitlines())

    @property
    def place(self) -> str:
        return f"{self.user}@{self.host}" if self.user else self.host

    def options(self) -> list[str]:
        key = ["-i", os.path.expanduser(self.key), "-o", "IdentitiesOnly=yes"] if self.key else []
        settings = {
            "BatchMode": "yes",
            "ConnectTimeout": CONNECT_SECONDS_MAX,
            "LogLevel": "ERROR",
            "ServerAliveInterval": 5,
            "StrictHostKeyChecking": "accept-new",
        }
        return [*key, *(word for k, v in settings.items() for word in ("-o", f"{k}={v}"))]


_NOISE = ("bash: cannot set terminal process group", "bash: no job control in this shell")


def _program(name: str) -> str:
    if not (path := shutil.which(name)):
        raise HostFailed(f"the command {name} is missing on {socket.gethostname()}: install it")
    return path


def _last_lines(lines: Sequence[str]) -> str:
    return "\n    ".join([line for line in lines if line.strip()][-SHOWN_LINES_MAX:])


# --- start-workers --------------------------------------------------------------------------------


@click.command(cls=Subcommand)
@click.argument("file", default=BOOTSTRAP)
def start_workers(file: str) -> int:
    """Start the server of each worker in FILE. The exit status is 0 if all hosts serve."""
    from rayft.cli.deployment.cloud import worker_addresses

    launch = Launch.read(Path(file).expanduser(), lambda found: worker_addresses(found, print))
    here = HostFacts.of_this_host()
    with _one_at_a_time(), ThreadPoolExecutor(max(1, len(launch.workers))) as pool:
        problems = list(pool.map(lambda host: _start(launch, host, here), launch.workers))
    missing = [host for host, bad in zip(launch.workers, problems, strict=True) if bad]
    if missing:
        print(
            f"{len(missing)} of {len(launch.workers) + 1} hosts are not in the cluster: "
            f"{', '.join(missing)}. The others run. Correct the problems above and run ray up "
            "again, which does not touch running hosts."
        )
        return NOT_DONE_STATUS
    print(f"all {len(launch.workers) + 1} hosts run")
    return 0


def _start(launch: Launch, host: str, here: HostFacts) -> str:
    """Start the server on one worker, and return its problem, or ""."""

    def report(line: str) -> None:
        print(f"{host}: {line}", flush=True)

    shell = Shell(host, launch.user, launch.key)
    try:
        _set_up(launch, shell, here, report)
        there = HostFacts.ask(lambda command, program: shell.run(command, given=program))
        problems = differences(here, there)
        for problem in problems:
            report(str(problem))
        if any(problem.fatal for problem in problems):
            raise HostFailed("the host is not started, because it failed the checks above")
        for command in launch.start:
            shell.run(command, report=report)
    except (RayftError, subprocess.TimeoutExpired) as error:
        report(f"failed: {error}")
        return str(error)
    return ""


def _set_up(launch: Launch, shell: Shell, head: HostFacts, report: Callable[[str], None]) -> None:
    """Copy the files and run the setup commands, if there is anything new in either."""
    commands = hashlib.sha256(json.dumps(launch.setup).encode()).hexdigest()
    parents = {shlex.quote(os.path.dirname(p).replace("~", ".", 1)) for p in launch.file_mounts}
    done = shell.run(
        f"mkdir -p . {' '.join(sorted(parents))}; cat {SETUP_MARKER} 2>/dev/null || true"
    )
    excluding = [f"--exclude={pattern}" for pattern in launch.rsync_exclude]
    options = {FILES: [*REPLACING_SOURCE, *excluding]} if launch.replaces_source else {}
    changed = [
        shell.copy(source, target, options.get(target, excluding))
        for target, source in launch.file_mounts.items()
        if source != TOKEN or os.path.exists(os.path.expanduser(TOKEN))
    ]
    if commands in done and not any(changed):
        return
    shell.run(f"rm -f {SETUP_MARKER}")
    exports = _versions_for_new_host(shell, head)
    for command in launch.setup:
        report(command)
        shell.run(command, exports=exports)
    shell.run(f"rm -f {CONSTRAINTS}; echo {commands} > {SETUP_MARKER}")


def _versions_for_new_host(shell: Shell, head: HostFacts) -> str:
    """The shell commands that make a host's setup install the head's versions of Python and Ray.

    A host with other versions could not join the Ray cluster. A host that has Rayft already keeps
    its versions, because its server may be running.
    """
    if "found rayft" in shell.run("command -v rayft && echo found rayft || true"):
        return ""
    shell.run(f"echo {shlex.quote(f'ray=={head.ray}')} > {CONSTRAINTS}")
    return (
        f"export {RELEASE_VARIABLE}={shlex.quote(head.python)}; "
        f'export PIP_CONSTRAINT="$PIP_CONSTRAINT "{CONSTRAINTS.replace("~", "$HOME")}; '
    )


# --- stop-workers ---------------------------------------------------------------------------------


@click.command(cls=Subcommand)
@click.argument("file", default=BOOTSTRAP)
def stop_workers(file: str) -> int:
    """Run ray stop on each worker in FILE. The exit status is 0 if all have stopped."""
    launch = Launch.read(Path(file).expanduser())

    def end(host: str) -> bool:
        try:
            Shell(host, launch.user, launch.key).run("ray stop")
        except HostFailed as error:
            print(f"{host}: {error}")
            return False
        print(f"{host}: stopped")
        return True

    with _one_at_a_time(), ThreadPoolExecutor(max(1, len(launch.workers))) as pool:
        return 0 if all(list(pool.map(end, launch.workers))) else NOT_DONE_STATUS


def stop_workers_in_background(log: Path) -> None:
    """Run ``stop-workers`` in a detached process, if this host is the head of ``ray up``."""
    try:
        launch = Launch.read(Path(BOOTSTRAP).expanduser())
    except RayftError:
        return
    if not is_of_this_host(launch.head):
        return  # this host is no longer the head
    with log.open("ab") as output:
        subprocess.Popen(  # noqa: S603  # our own argument list, no shell
            [*PROGRAM, "stop-workers"],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )


@contextmanager
def _one_at_a_time() -> Iterator[None]:
    """Hold a file lock, so that ``start-workers`` and ``stop-workers`` never overlap.

    They could otherwise, because ``ray down`` returns without waiting for ``stop-workers``.
    """
    with open(os.path.expanduser(LOCK), "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
