"""Starts, joins and stops Ray: embedded, as an existing cluster, or as this host's node.

Everything that starts, joins or stops Ray is here, with the settings that a database needs of it:

* it must be *patient*: a node that cannot reach Ray's head for a while must not kill the servers on
  it (Ray's defaults do, after 60 s);
* the head's tables must survive the head, so that it can come back (``gcs_storage``);
* no dashboard, a small object store, no memory monitor that kills servers.

Ray replaces 127.0.0.1 by the machine's outward address when it starts. That is switched off for an
embedded instance; nodes of a cluster on loopback addresses use 127.0.0.2, which Ray leaves alone.

Ray's *head* is the node that runs its GCS, the store of the cluster's metadata (its *tables*). A
*driver* is a program that is connected to Ray, as the ``rayft`` command is. There are three ways
in: ``start_embedded`` for a private Ray on one machine, ``connect_ray`` for a Ray cluster that
exists, and ``RayNode.start`` for one host of several.
"""

import json
import logging
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from rayft.actors.base.addresses import write_host_port
from rayft.actors.base.config import Member, host_key, is_loopback
from rayft.actors.base.errors import RayftError
from rayft.actors.base.socket_paths import socket_directory
from rayft.actors.launch.former_nodes import node_name, sign_off_former_nodes
from rayft.actors.launch.preflight import check_room
from rayft.actors.launch.ray_token import choose_token, choose_token_for_embedded
from rayft.actors.platform import ray_patches
from rayft.actors.platform.worker_start import JOB_FILE

NAMESPACE = "rayft"
# Ray's own objects are few here: results travel as bytes inside messages. Ray's minimum is 75 MB.
OBJECT_STORE_BYTES = 100 * 2**20
# A loopback address that Ray does not replace.
LOOPBACK = "127.0.0.2"
# How long ``ray start`` may run. Ending it earlier would only make a busy host begin again.
NODE_START_SECONDS_MAX = 180.0
# How long a started node may take to appear among the cluster's nodes.
NODE_LISTED_SECONDS_MAX = 60.0
NODE_START_TRIES = 3
TIMED_OUT = "timed out during startup"  # part of Ray's error message
# The longest path of a socket below Ray's temporary directory.
_LONGEST_SOCKET = "session_2000-01-01_00-00-00_000000_4194304/sockets/workers_0123456789ab"
# The free room below which the temporary directory counts as full, and the places used instead.
TEMPORARY_BYTES_MIN = 16 * 2**20
TEMPORARY_FILES_MIN = 200
_SPARE_PLACES = (Path("/dev/shm"), Path("/var/tmp"))  # noqa: S108  # for a folder of our own
# How long to wait until this host's name resolves to this host. DNS caches keep an old answer for a
# while: in Kubernetes, 30 s in each cache.
OWN_NAME_SECONDS_MAX = 300.0
# This host's name -> its verified address. It is cached because another name server may still
# return the old address.
_own_addresses: dict[str, str] = {}

# The environment variables for every Ray that runs the database.
_COMMON = {
    "RAY_memory_monitor_refresh_ms": "0",
    # Ray runs its workers at niceness 15; a database is no background job.
    "RAY_worker_niceness": "0",
    "MALLOC_ARENA_MAX": "1",  # must be set before a worker starts threads (``process_memory.py``)
    # The threads of OpenBLAS sleep after 2 ** 16 idle cycles. By default they spin for a tenth of a
    # second, which keeps all cores busy while a large vector index is built.
    "OPENBLAS_THREAD_TIMEOUT": "16",
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO": "0",
    "RAY_DEDUP_LOGS": "0",
    "RAY_GRACEFUL_SHUTDOWN_DRAIN_TIMEOUT_S": "0",
}
# Ray's processes wake up to time their own event loops, and to look for garbage and a full disk ten
# times a second. None of these timers notices a dead process or host.
_CALM = {
    "RAY_event_stats": "0",
    "RAY_io_context_event_loop_lag_collection_interval_ms": "-1",
    "RAY_local_fs_monitor_interval_ms": "2000",
    "RAY_raylet_check_gc_period_milliseconds": "2000",
    "RAY_kill_idle_workers_interval_ms": "2000",
}
# A private Ray has one node, and neither a dashboard nor an autoscaler that would read its reports.
_UNOBSERVED = {
    "RAY_enable_metrics_collection": "0",
    "RAY_task_events_report_interval_ms": "0",
    "RAY_raylet_report_resources_period_milliseconds": "2000",
    "RAY_gcs_pull_resource_loads_period_milliseconds": "60000",
    "RAY_report_worker_backlog_interval_ms": "60000",
}
# Do not prestart Ray workers. A prestarted worker belongs to no job yet, and the fork server only
# starts workers of the database's job.
_WORKERS_ON_DEMAND = {"RAY_enable_worker_prestart": "0", "RAY_prestart_worker_first_driver": "0"}
# Ray cannot disable its reconnect timeout (32 bits unsigned, in seconds) or its failure threshold
# (64 bits, in health checks at least 3 s apart). This value makes both 68 years or more.
_NEVER = str(2**31 - 1)
# The settings with which a node survives a long absence of its head.
_PATIENT = {
    # After this many seconds without contact to the head, a host exits with all its servers.
    "RAY_gcs_rpc_server_reconnect_timeout_s": _NEVER,
    # The number of missed health checks after which the head declares a host dead. The host learns
    # that when the network heals, and exits. If the head was cut off, all hosts exit at once.
    "RAY_health_check_failure_threshold": _NEVER,
    # Connections, unlike nodes, time out quickly. After a partition, an old connection waits for
    # TCP's next retransmission, which may take as long as the partition lasted (measured: 13 s
    # after 40 s). A closed one is replaced at once (0.8 s). Both ends need the same interval, or a
    # server mistakes its clients' pings for an attack.
    "RAY_grpc_keepalive_time_ms": "2000",
    "RAY_grpc_keepalive_timeout_ms": "3000",
    "RAY_grpc_client_keepalive_time_ms": "2000",
    "RAY_grpc_client_keepalive_timeout_ms": "3000",
}
# A node regularly asks its head whether it is still listed, and otherwise ends with all its actors.
# A head that has forgotten a host would so end its server.
_INDEPENDENT = {"RAY_raylet_liveness_self_check_interval_ms": f"{_NEVER}000"}
# While its head is away, each process of Ray logs all its attempts to reach it.
_SMALL_LOGS = {
    "RAY_ROTATION_MAX_BYTES": str(2**20),
    "RAY_ROTATION_BACKUP_COUNT": "1",
    "GRPC_VERBOSITY": "NONE",
}


def prepare_node(durability_directory: Path, *, creates_token: bool = True) -> None:
    """Choose the token and the settings with which this host calls heads and starts its node.

    A command that only asks other hosts passes ``creates_token=False``, and then writes no file.
    """
    from rayft.actors.database.rpc.host_secrets import use_host_secrets  # it loads OpenSSL

    use_host_secrets(durability_directory)
    _set(_PATIENT | _SMALL_LOGS)
    _ask_for_token()
    choose_token(durability_directory, creates=creates_token)


def prepare_embedded() -> None:
    """Configure a private Ray, and start its fork server. Call this before Ray is imported."""
    _set(_COMMON | _CALM | _UNOBSERVED)
    _set({"RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"})
    if "TMPDIR" in os.environ:  # otherwise Ray takes /tmp
        _set({"RAY_TMPDIR": str(socket_directory(len(f"/ray/{_LONGEST_SOCKET}")))})
    choose_token_for_embedded()
    ray_patches.patch_nodes(alone=True)


def start_embedded(servers: int) -> None:
    """Start a private Ray on 127.0.0.1, which ends with this process, after ``prepare_embedded``.

    Raises:
        RayftError: it does not start.
    """
    import ray

    for tries_left in reversed(range(NODE_START_TRIES)):
        try:
            _init_embedded(servers)
            return
        except Exception as error:  # Ray raises nothing more specific
            ray.shutdown()
            if not tries_left or TIMED_OUT not in str(error):
                raise RayftError(f"Ray did not start on this host: {error}") from error


def _init_embedded(servers: int) -> None:
    import ray

    ray.init(
        address="local",  # ignore any cluster that ``ray start`` has recorded
        num_cpus=max(2, servers),
        object_store_memory=OBJECT_STORE_BYTES,
        include_dashboard=False,
        namespace=NAMESPACE,
        log_to_driver=False,
        logging_level=logging.ERROR,
        configure_logging=True,
        job_config=_job(),
        _node_ip_address="127.0.0.1",
        # Otherwise ``ray.init`` waits for the first workers, for ever if their start times out.
        _system_config={"prestart_worker_first_driver": False},
    )


def connect_ray(address: str | None = None, **options: Any) -> None:
    """Join an existing Ray cluster at ``address`` (host:port), or else the one that Ray detects.

    Raises:
        RayftError: there is none, or it cannot be joined.
    """
    _set(_COMMON)
    _ask_for_token()
    choose_token()
    import ray

    try:
        ray.init(
            address=address or "auto",
            namespace=NAMESPACE,
            log_to_driver=False,
            logging_level=logging.ERROR,
            job_config=_job(),
            **options,
        )
    except (ConnectionError, RuntimeError, ValueError) as error:
        raise RayftError(
            f"No Ray cluster can be joined at {address or 'this host'}: {error}. Start it first "
            "(ray up cluster.yaml, or rayft --server_id on each host)."
        ) from error
    ray_patches.stop_listening_to_head()


def _job() -> Any:
    """The configuration of the database's Ray job, whose driver this process becomes.

    Setting any ``code_search_path`` makes Ray import actor classes from each host's installed
    package instead of fetching them from the head. That matters because a restarted head forgets
    the classes of a job whose actors have all ended, and could not supply them for new actors.
    """
    from ray.job_config import JobConfig

    # Without ``_client_job``, Ray would put the working directory before the search path.
    return JobConfig(code_search_path=[os.devnull], _client_job=True)


def is_running() -> bool:
    """Whether this process is attached to Ray."""
    import ray

    return bool(ray.is_initialized())


def stop_ray() -> None:
    import ray

    ray.shutdown()


def this_node() -> str:
    """Id of the Ray node that this process is attached to."""
    import ray

    return str(ray.get_runtime_context().get_node_id())


def node_of_host(host: str) -> str:
    """Return the id of the live Ray node on ``host``.

    Raises:
        RayftError: there is none; the message lists the hosts that have nodes.
    """
    import ray

    wanted = {host, *_addresses(host)}
    alive = [n for n in ray.nodes() if n["Alive"]]  # type: ignore[no-untyped-call]
    for node in alive:
        if node["NodeManagerAddress"] in wanted:
            return str(node["NodeID"])
    listed = ", ".join(sorted({n["NodeManagerAddress"] for n in alive})) or "none"
    raise RayftError(
        f"No Ray node runs on {host}, which the coordination file names (nodes are on: {listed}). "
        "Start Ray on that host, or correct the address."
    )


class _TooSlow(RayftError):
    """Ray gave up waiting for its own processes."""


@dataclass(slots=True)
class RayNode:
    """This host's Ray node, started as a child process for one server (``--server_id N``).

    The ``rpc_port`` of ``head`` is that of Ray's GCS. Another host's node manager takes a new
    port at each start, so that no head mistakes it for a node in its tables and ends its actors.
    """

    process: subprocess.Popen[bytes]
    temporary: Path
    node_id: str
    is_head: bool = False

    @staticmethod
    def start(member: Member, head: Member, gcs_directory: Path, *, has_bridge: bool) -> RayNode:
        """Start the node, join it as a driver, and return when it is part of the cluster.

        Ray's startup times out after 30 s, which a busy host may exceed, so the start is retried.
        With ``has_bridge``, the server works without the head, and the node outlives its tables.

        Raises:
            RayftError: the node did not start; the message includes the end of Ray's output.
        """
        for _ in range(NODE_START_TRIES - 1):
            try:
                return RayNode._start(member, head, gcs_directory, has_bridge)
            except _TooSlow:
                continue
        return RayNode._start(member, head, gcs_directory, has_bridge)

    @staticmethod
    def _start(member: Member, head: Member, gcs_directory: Path, has_bridge: bool) -> RayNode:
        """Make one attempt to start the node. Raises ``_TooSlow`` if another may succeed."""
        environment = {**_CALM, **os.environ, **_COMMON, **_PATIENT, **_WORKERS_ON_DEMAND}
        # Without this setting, a node on macOS cannot join a head.
        environment["RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER"] = "1"
        environment.setdefault("RAY_BACKEND_LOG_LEVEL", "error")
        environment |= _INDEPENDENT if has_bridge else {}
        # A unique custom resource, by which ``_join`` recognizes this node among the cluster's.
        mark = f"rayft_{uuid.uuid4().hex}"
        place = _temporary_place()
        check_room(place)
        if member.server_id == head.server_id:
            gcs_directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            check_room(gcs_directory)
        temporary = Path(tempfile.mkdtemp(prefix="rayft-", dir=place))
        output = temporary / "ray-start.log"
        environment[JOB_FILE] = str(temporary / "job")
        command = _command(member, head, temporary, mark)
        if member.server_id != head.server_id:
            sign_off_former_nodes(_gcs_address(head), node_address(member.host), member.rpc_port)
        elif sys.platform == "linux":  # elsewhere, Ray cannot persist the head's tables
            environment["RAY_gcs_storage"] = "rocksdb"
            environment["RAY_gcs_storage_path"] = str(gcs_directory)
        # No preexec_fn: gRPC would start threads in the fork, which abort when its files close.
        environment[ray_patches.PARENT] = str(os.getpid())
        with output.open("wb") as file:
            process = subprocess.Popen(  # noqa: S603  # our own argument list, no shell
                command,
                env=environment,
                stdout=file,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                start_new_session=True,
            )
        node = RayNode(process, temporary, "", member.server_id == head.server_id)
        try:
            node._join(head, mark, output)
        except BaseException as error:
            if isinstance(error, _TooSlow) and is_running():  # the next try joins Ray again
                stop_ray()
            node.stop()
            raise
        return node

    def _join(self, head: Member, mark: str, output: Path) -> None:
        """Wait until the node has started, connect to it as a driver, and find out its id."""
        deadline = time.monotonic() + NODE_START_SECONDS_MAX
        while b"Ray runtime started" not in output.read_bytes():
            if self.process.poll() is not None or time.monotonic() > deadline:
                last_lines = output.read_text("utf-8", "replace").strip().splitlines()[-8:]
                has_given_up = any(TIMED_OUT in line for line in last_lines)
                error_class = _TooSlow if has_given_up else RayftError
                raise error_class("Ray did not start on this host:\n  " + "\n  ".join(last_lines))
            time.sleep(0.1)
        connect_ray(_gcs_address(head), _temp_dir=str(self.temporary))
        import ray

        (self.temporary / "job").write_text(ray.get_runtime_context().get_job_id(), "ascii")
        deadline = time.monotonic() + NODE_LISTED_SECONDS_MAX
        while True:
            for node in ray.nodes():  # type: ignore[no-untyped-call]
                if node["Alive"] and mark in node["Resources"]:
                    self.node_id = str(node["NodeID"])
                    return
            if time.monotonic() > deadline:
                raise _TooSlow("this host's Ray node did not appear in the cluster in time")
            time.sleep(0.05)

    @property
    def alive(self) -> bool:
        """Whether the node runs. Ray stops the whole node if one of its processes dies."""
        return self.process.poll() is None

    def directory_problem(self) -> str:
        """What keeps the node from starting processes in its temporary directory, or ""."""
        try:
            (self.temporary / "job").stat()
            if _has_room(self.temporary):
                return ""
        except OSError:
            return f"Ray's files in {self.temporary} were deleted: restart this server"
        return f"the temporary directory {self.temporary.parent} is full: make room there"

    def stop(self, *, politely: bool = True) -> None:
        """End the node and its processes. With ``politely``, it first unregisters at the head."""
        if politely and self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(timeout=8)
            except subprocess.TimeoutExpired:
                pass
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError, PermissionError:
            # macOS raises PermissionError for a process group that has only zombies.
            pass
        shutil.rmtree(self.temporary, ignore_errors=True)


def wait_for_own_address(
    member: Member, stopped: threading.Event, report: Callable[[str], None]
) -> bool:
    """Wait until the server's host name resolves to this host. Returns False if stopped.

    The name of a new pod is unknown at first, or has the former pod's address, which Ray and the
    server would keep for their whole life.

    Raises:
        RayftError: the address does not become this host's.
    """
    host = member.host
    if is_loopback(host) and not _can_bind(LOOPBACK):
        raise RayftError(
            f"--server_id on a loopback address needs {LOOPBACK}, which this host lacks. Start "
            f"all servers without --server_id, or on macOS run: sudo ifconfig lo0 alias {LOOPBACK}"
        )
    deadline = time.monotonic() + OWN_NAME_SECONDS_MAX
    reported = ""
    while True:
        try:
            address = address_of(host)
        except RayftError as error:
            problem = str(error)
        else:
            if host_key(address) == host_key(host) or _can_bind(address):
                _own_addresses[host] = address
                return True
            problem = f"the host name {host} resolves to {address}, which is not this host"
        if time.monotonic() > deadline:
            raise RayftError(
                f"server {member.server_id} cannot start: {problem}. Correct --server_id, the "
                "coordination file, or the name's entry in DNS or /etc/hosts."
            )
        if problem != reported:
            report(f"waiting for the address of server {member.server_id}: {problem}")
            reported = problem
        if stopped.wait(0.5):
            return False


def check_own_address(member: Member) -> None:
    """Raise ``RayftError`` unless the server's address belongs to this host now."""
    if not _can_bind(address := address_of(member.host)):
        raise RayftError(
            f"{address}, the address of server {member.server_id}, is not this host's. Correct the "
            "coordination file, or the name's entry in DNS or /etc/hosts."
        )


def _can_bind(address: str) -> bool:
    """Whether an IP address belongs to this host, which shows in that it can be bound."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True


def _temporary_place() -> Path:
    """Where a node keeps its sockets and logs: the temporary directory, unless that is full."""
    usual = socket_directory(len(f"/rayft-12345678/{_LONGEST_SOCKET}"))
    writable = (place for place in (usual, *_SPARE_PLACES) if os.access(place, os.W_OK))
    return next(filter(_has_room, writable), usual)


def _has_room(directory: Path) -> bool:
    """Whether a directory's file system has enough free bytes and inodes for Ray's files."""
    usage = os.statvfs(directory)
    has_inodes = not usage.f_files or usage.f_favail >= TEMPORARY_FILES_MIN
    return has_inodes and usage.f_bavail * usage.f_frsize >= TEMPORARY_BYTES_MIN


def _command(member: Member, head: Member, temporary: Path, mark: str) -> list[str]:
    """The ``ray start`` command line for the node of ``member``, which may be the head."""
    command = [
        sys.executable,
        "-P",  # import no modules from the working directory
        "-m",
        "rayft.actors.platform.ray_patches",  # the ``ray`` command with our patches
        "start",
        "--block",
        "--disable-usage-stats",
        "--include-log-monitor=false",
        f"--node-ip-address={node_address(member.host)}",
        f"--node-name={node_name(node_address(member.host), member.rpc_port)}",
        f"--temp-dir={temporary}",
        "--num-cpus=1",
        f"--object-store-memory={OBJECT_STORE_BYTES}",
        f"--resources={json.dumps({mark: 1})}",
        # Any free port for workers and the agent: an RPC port in Ray's default range for workers
        # (10002 to 19999) would be refused, and several nodes may share a host.
        "--dashboard-agent-listen-port=0",
        "--min-worker-port=0",
        "--max-worker-port=0",
    ]
    if member.server_id == head.server_id:
        head_flags = [
            "--include-dashboard=false",
            "--no-monitor",
        ]  # this cluster needs no autoscaler
        # An unpatched Ray starts a Ray Client server, and exits if that server's port is taken.
        head_flags.append(f"--ray-client-server-port={free_port()}")
        return [*command, "--head", f"--port={head.rpc_port}", *head_flags]
    port = member.rpc_port if is_loopback(member.host) else 0
    return [*command, f"--address={_gcs_address(head)}", f"--node-manager-port={port}"]


def free_port() -> int:
    """A TCP port that is unused on all addresses of this host."""
    with socket.socket() as probe:
        probe.bind(("", 0))
        return int(probe.getsockname()[1])


def _gcs_address(head: Member) -> str:
    return write_host_port(node_address(head.host), head.rpc_port)


def node_address(host: str) -> str:
    """What Ray's processes and the channels dial to reach a host: its IP address, or its name."""
    from rayft.actors.database.rpc.host_secrets import goes_by_name  # it loads OpenSSL

    return host if goes_by_name() else address_of(host)


def address_of(host: str) -> str:
    """The IP address that Ray's processes of a host use."""
    if is_loopback(host):
        return LOOPBACK
    return _own_addresses.get(host) or _addresses(host)[0]


def _addresses(host: str) -> list[str]:
    """Resolve a host name to its IP addresses. Raises ``RayftError``."""
    try:
        entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise RayftError(f"the host name {host} cannot be resolved: {error}") from error
    # A name may have IPv4 and IPv6 addresses. Put IPv4 first, so that all hosts choose the same.
    # In an entry, item 0 is the address family, and item 4 begins with the IP address.
    return [str(entry[4][0]) for entry in sorted(entries, key=lambda x: x[0] != socket.AF_INET)]


def _set(values: Mapping[str, str]) -> None:
    """Set these environment variables, except for those that the operator has set."""
    for name, value in values.items():
        os.environ.setdefault(name, value)


def _ask_for_token() -> None:
    """Switch on Ray's token, without which anybody at its ports could run code here."""
    if not os.environ.get("RAY_AUTH_MODE"):
        os.environ["RAY_AUTH_MODE"] = "token"
        ray_patches.reread_environment()
