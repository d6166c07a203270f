"""``rayft.connect`` and ``rayft.open``: the two functions that return a ``Database`` handle.

Each validates its arguments, and chooses the connection pool on which the handle runs:

- ``connect`` finds a running cluster (``client/discovery.py``). With ``directory``, it starts three
  servers for this program instead, which stop when their last handle is closed.
- ``open`` runs a single server inside this process (``client/opened.py``), or shares a directory
  with other processes (``client/shared.py``).
"""

from __future__ import annotations

import os
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any
from weakref import WeakSet

from rayft._lazy_modules import LazyModule
from rayft.actors.base.config import ConfigurationError
from rayft.actors.base.cypher_dialects import DIALECTS
from rayft.actors.base.errors import RayftError
from rayft.client import embedded_registry
from rayft.client.base_handle import checked_name
from rayft.client.cluster_address import default_database, names_directory
from rayft.client.connection_pool import ConnectionPool
from rayft.client.discovery import HostPlace, find
from rayft.client.errors import NotReachable
from rayft.handle.database import Database

if TYPE_CHECKING:
    from rayft.actors.launch import embedded as clusters
    from rayft.actors.launch.in_process import database as in_process
    from rayft.actors.launch.in_process import directory_sharing as directories
    from rayft.client import opened
    from rayft.client import shared as sharing
else:
    clusters = LazyModule("rayft.actors.launch.embedded")
    directories = LazyModule("rayft.actors.launch.in_process.directory_sharing")
    in_process = LazyModule("rayft.actors.launch.in_process.database")
    opened = LazyModule("rayft.client.opened")
    sharing = LazyModule("rayft.client.shared")


# The upper limit for arguments in seconds or MiB, so that the values fit into requests.
_AMOUNT_MAX = 4_000_000
IDLE_SECONDS = 300.0  # the default of ``idle_timeout``
# Libraries that monkey-patch threads: (name, module, function that reports whether it has patched).
_PATCHERS = (
    ("gevent", "gevent.monkey", "is_module_patched"),
    ("eventlet", "eventlet.patcher", "is_monkey_patched"),
)

# The clusters that ``connect`` has started, keyed by (process id, directory). Each entry also holds
# the connection pools of the handles that use the cluster.
_clusters: dict[tuple[int, Path], tuple[clusters.EmbeddedDatabase, WeakSet[ConnectionPool]]] = {}
_clusters_lock = threading.Lock()


def connect(
    address: str | None = None,
    *,
    auth: Any = None,
    database: str | None = None,
    directory: str | Path | None = None,
    port: int = 7687,
    allow_user_functions: bool = False,
    readers: int | None = None,
) -> Database:
    """Connect to a database, or start three servers for this program, and return a handle.

    Without arguments, the database is looked for in this order: at the address in the environment
    variable RAYFT_ADDRESS; in this program, if it has started servers; on the Ray cluster that
    this program is part of; at the address in NEO4J_URI; on this host.

    Args:
        address: ``bolt://host:port`` or ``neo4j://host:port`` of a server (``+s`` and ``+ssc`` as
            with Neo4j's drivers), or host:port of the Ray cluster that the database runs on.
        auth: (user, password), where the database asks for them. By default they are read from
            NEO4J_USERNAME and NEO4J_PASSWORD. No login is needed inside the database's Ray cluster,
            or on its host under the same operating-system user. For OIDC, give a function that
            returns a token; it is called for each new connection.
        database: the name of the database to use, if the cluster has several. By default it is
            the one in NEO4J_DATABASE, or else the user's home database, which is ``neo4j`` unless
            it was changed. See ``Database.use``.
        directory: start three embedded servers that keep their data in this directory. They stop at
            ``close``, or when the program ends. A second call with the same arguments reuses these
            servers. ``open`` is lighter: it needs no Ray, no other process and no port.
        port: the embedded servers listen for Bolt on 127.0.0.1 at this port and the next two.
        allow_user_functions: whether the embedded servers run functions from ``register``.
        readers: the number of reader processes per embedded server. By default it depends on the
            cores of the machine and the load.

    Raises:
        NotReachable: no database was found; the message lists where it was looked for.
        QueryError: the database rejected the login.
        ConfigurationError, DirectoryRefused: the embedded servers cannot be started.
    """
    name = checked_name(database)
    if isinstance(address, os.PathLike) or (address and names_directory(address)):
        raise NotReachable(
            f"{os.fspath(address)!r} is a directory, and connect takes the address of a server. "
            f"Use rayft.open({os.fspath(address)!r})."
        )
    if directory is None:
        place, connection = find(address, auth)
        return Database._made(ConnectionPool(place, connection), name, default=default_database())
    if address is not None:
        raise TypeError("connect takes an address or a directory, not both")
    _check_system("rayft.connect(directory=...)")
    arguments = port, allow_user_functions, readers
    return _embedded(Path(directory).resolve(), arguments, name)


def _embedded(root: Path, arguments: tuple[int, bool, int | None], name: str | None) -> Database:
    """Connect to the servers for the directory ``root``. The first call starts their processes."""
    key = os.getpid(), root
    with _clusters_lock:
        if key in _clusters and not _clusters[key][0].is_running:
            _stop_cluster(key)
        if key not in _clusters:
            _clusters[key] = clusters.EmbeddedDatabase(root, *arguments), WeakSet()
            embedded_registry.register(_clusters[key][0].name)
        cluster, pools = entry = _clusters[key]
        if cluster.arguments != arguments:
            shown = "port={}, allow_user_functions={}, readers={}".format(*cluster.arguments)
            message = f"{root} is in use by this program already, with {shown}"
            remedy = "give the same arguments, or close its handles first"
            raise ConfigurationError("rayft.connect", "directory", message, remedy)
        pools.add(pool := ConnectionPool(HostPlace(cluster.name)))

    def release() -> None:
        with _clusters_lock:
            pools.discard(pool)
            if not pools and _clusters.get(key) is entry:
                _stop_cluster(key)

    return Database._made(pool, name, release, default=default_database())


def _stop_cluster(key: tuple[int, Path]) -> None:
    cluster, _ = _clusters.pop(key)
    embedded_registry.unregister(cluster.name)
    cluster.stop()


def open(
    directory: str | os.PathLike[str] | None = None,
    *,
    database: str | None = None,
    shared: bool = False,
    background: bool = False,
    idle_timeout: float | None = None,
    read_only: bool = False,
    import_directory: str | os.PathLike[str] | None = None,
    allow_user_functions: bool | None = None,
    memory_limit_mib: int | None = None,
    query_memory_limit_mib: int | None = None,
    query_disk_limit_mib: int | None = None,
    query_timeout: float | None = None,
    nested_properties: bool | None = None,
    dialect: str | None = None,
) -> Database:
    """Open a database inside this process, and return a handle to it.

    The database runs as a single server that needs no Ray, no other process and no port. Each write
    is on disk before it is acknowledged. Opening the directory again in this process shares the
    database, which is closed with its last handle, or when the program ends.

    Args:
        directory: where the data is; it is created if it is missing. By default the database is
            temporary: it is removed when it is closed, and so its writes are not synced.
        database: as for ``connect``. A temporary database does not read NEO4J_DATABASE.
        shared: let the processes of this user on this host open the directory at the same time.
            The first process runs the database for the others; when that process ends or is killed,
            another takes over.
        background: share the directory, and run the database in a background process, so that no
            program depends on another. That process is started when it is needed.
            ``rayft stop DIRECTORY`` ends it.
        idle_timeout: the seconds without a connection after which the background process ends, if
            this handle starts it; by default 300.
        read_only: refuse writes. With ``shared`` or ``background``, or if other processes share the
            directory at this moment, the handle takes part in the sharing. Otherwise it changes no
            file, so the volume may be read-only, and it keeps writers out.
        import_directory: where LOAD CSV finds files. By default it reads none.
        allow_user_functions: whether Python functions may be registered with ``register``, and
            whether those that were registered earlier may run. False by default.
        memory_limit_mib: the memory limit of the whole process. Near it, large queries are stopped,
            and writes that add data are refused. By default nearly all of the machine or container.
        query_memory_limit_mib: the memory that one query may hold; by default 1,024 MiB.
        query_disk_limit_mib: the disk space that one query may use to spill sorts, groupings and
            joins that exceed its memory. With 0, such a query fails. By default 8,192 MiB, but 0 if
            ``query_memory_limit_mib`` is given.
        query_timeout: the seconds for which a transaction may run; by default 600. In a shared
            directory, each handle has its own.
        nested_properties: whether properties may be maps and nested lists, in each database that
            does not set the option ``nestedProperties`` itself. The directory keeps this value for
            programs that leave the argument out. At first they may not.
        dialect: ``"memgraph"`` gives statements Memgraph's meaning where it differs from Neo4j's,
            in each database that does not set the option ``dialect`` itself. The directory keeps
            this value, too. At first it is ``"neo4j"``.

    Raises:
        ConfigurationError: an argument is invalid, or the directory is already open with different
            arguments, in this process or another.
        DirectoryRefused: the directory is open in another process with an incompatible mode (see
            ``shared`` and ``read_only``), belongs to a cluster of several servers, cannot be read,
            or is damaged. The message says which.
        NotReachable: the process that serves a shared directory is suspended, or does not answer.
    """
    _check_system("rayft.open")
    _check_threads()
    name = checked_name(database)
    settings: dict[str, Any] = {}
    if import_directory is not None:
        files = settings["import_directory"] = str(_path("import_directory", import_directory))
        if not os.path.isdir(files):
            raise _wrong("import_directory", f"{files} is not a directory", "name one that exists")
    if allow_user_functions is not None:
        settings["user_functions"] = bool(allow_user_functions)
    if nested_properties is not None:
        settings["nested_properties"] = bool(nested_properties)
    if dialect is not None:
        if dialect not in DIALECTS:
            raise _wrong("dialect", f"{dialect!r:.100} is unknown", "use 'neo4j' or 'memgraph'")
        settings["dialect"] = dialect
    if memory_limit_mib is not None:
        settings["server_bytes_max"] = int(_amount("memory_limit_mib", memory_limit_mib) * 2**20)
    if query_memory_limit_mib is not None:
        mebibytes = _amount("query_memory_limit_mib", query_memory_limit_mib)
        settings["bytes_max"] = int(mebibytes * 2**20)
    if query_disk_limit_mib not in (None, 0):
        mebibytes = _amount("query_disk_limit_mib", query_disk_limit_mib)
        settings["disk_bytes_max"] = int(mebibytes * 2**20)
    elif query_disk_limit_mib == 0 or query_memory_limit_mib is not None:
        settings["disk_bytes_max"] = 0
    if query_timeout is not None:
        settings["seconds_max"] = _amount("query_timeout", query_timeout)
    root = None if directory is None else _path("directory", directory)
    idle_seconds = _idle_seconds(background, idle_timeout)
    pool = _pool_of(root, settings, idle_seconds, shared=shared or background, read_only=read_only)
    return Database._made(pool, name, default="" if root is None else default_database())


def _idle_seconds(background: bool, idle_timeout: float | None) -> float:
    if idle_timeout is None:
        return IDLE_SECONDS if background else 0.0
    if not background:
        raise _wrong("idle_timeout", "only a background server has one", "add background=True")
    return _amount("idle_timeout", idle_timeout)


def _pool_of(
    root: Path | None,
    settings: dict[str, Any],
    idle_seconds: float,
    *,
    shared: bool,
    read_only: bool,
) -> ConnectionPool:
    """Return the pool for ``open``: to a shared directory, or to a database in this process."""
    if root is not None:
        directories.check_readable(root)
        if read_only and not shared and directories.is_served(root):
            shared = True
            server = directories.announcement(root)
            idle_seconds = server.idle_seconds if server else 0.0
        if shared:
            place = sharing.SharedPlace(root, settings, "", idle_seconds, bool(read_only))
            return sharing.SharedPool.open(place)
    elif shared or read_only:
        argument = "background" if idle_seconds else "shared" if shared else "read_only"
        raise _wrong(argument, "this argument needs a directory", "pass one as the first argument")
    return opened.OpenedPool(
        root, settings, in_process.OpenMode.READ_ONLY if read_only else in_process.OpenMode.ALONE
    )


def _check_system(call: str) -> None:
    if sys.platform == "win32" or not hasattr(os, "sysconf"):
        raise RayftError(
            f"{call} runs a server, which needs Linux or macOS. On Windows, run this program in "
            "WSL 2, or start rayft there and use rayft.connect('bolt://localhost:7687')."
        )


def _check_threads() -> None:
    """Raise if gevent or eventlet has patched this process: a server would block its greenlets."""
    for library, module, question in _PATCHERS:
        is_patched = getattr(sys.modules.get(module), question, None)
        if is_patched and any(map(is_patched, ("threading", "thread", "socket", "queue"))):
            raise RayftError(
                f"rayft.open needs real threads and sockets, which {library}'s monkey patching has "
                "replaced in this process. Serve the directory with rayft --durability_directory "
                "DIRECTORY --servers 1, and use rayft.connect()."
            )


def _path(argument: str, given: str | os.PathLike[str]) -> Path:
    text = os.fspath(given)
    # Other embedded databases take these names to mean a temporary database.
    if text in ("", ":memory:"):
        raise _wrong(
            argument, f"{text!r} is not a directory", "name one, or leave the argument out"
        )
    if "://" in text:
        message = "expected a directory, but got a network address"
        raise _wrong(argument, message, "use rayft.connect for servers")
    return Path(text).expanduser().resolve()


def _amount(argument: str, value: object) -> float:
    """Validate a positive number of seconds or MiB, and return it as a float."""
    if isinstance(value, int | float) and not isinstance(value, bool) and 0 < value <= _AMOUNT_MAX:
        return float(value)
    remedy = f"give a positive number of at most {_AMOUNT_MAX:,}"
    raise _wrong(argument, f"{value!r} is not a number in the allowed range", remedy)


def _wrong(argument: str, message: str, remedy: str) -> ConfigurationError:
    return ConfigurationError("rayft.open", argument, message, remedy)
