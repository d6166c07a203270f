"""The server of ``rayft.open``: an ``Assembly`` without peers, whose threads can be stopped.

``server/server_process.py`` is the counterpart for a dedicated server process. That module tunes
the interpreter and exits on a failure. This module does neither.
"""

import os
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

from rayft.actors.base.addresses import ServerLocation
from rayft.actors.base.config import SEED_RAFT
from rayft.actors.base.errors import DirectoryRefused, DiskFailure, RayftError
from rayft.actors.base.logs import OwnLog, new_thread
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.query_threads import QueryThreads
from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.database.gateway.cluster.client import READ_ONLY_BIT
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.readers.sizing import usable_cores
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.server.assembly import Assembly
from rayft.actors.database.server.environment import ServerEnvironment, ServerLinks
from rayft.actors.database.server.info import raft_info, storage_info
from rayft.actors.database.server.mailbox import Mailbox
from rayft.actors.database.server.server_loop import ServerLoop
from rayft.actors.database.server.server_settings import ServerSettings
from rayft.actors.database.storage.data_directory import DataDirectory
from rayft.actors.launch.in_process.directory_sharing import SERVER_ID
from rayft.actors.launch.in_process.read_only import READING_REQUESTS
from rayft.actors.platform.process_memory import MeasuredMemory
from rayft.bolt import status as codes
from rayft.graph.transactions.transaction import ACCESS_MODE

__all__ = ["SERVER_ID", "InProcessServer", "belongs_to_cluster"]

# The server's nominal address, at which nothing listens. The ``rayft`` command gives the same
# address to its first server.
ADDRESS = "127.0.0.1:7001"
# There is no follower to send heartbeats to; the ticks only drive the core's time-outs.
HEARTBEAT_INTERVAL_MS = 500
END_POLL_SECONDS = 0.005
# The timeout for writer threads to finish on closing. A checkpoint of a large graph may take
# minutes; a thread that exceeds this limit is considered hung.
END_SECONDS_MAX = 900.0
_NO_CHANGES = "Writing in read access mode is not allowed. Nothing was done."
_NO_OTHER_SERVERS = (
    "This database runs inside a Python program (rayft.open), where it has one server. Nothing was "
    "done. To make it a cluster, close it and run: "
    "rayft --durability_directory DIRECTORY --servers 3"
)


def belongs_to_cluster(root: os.PathLike[str]) -> DirectoryRefused:
    """The error for a directory whose server must not run without its peers."""
    return DirectoryRefused(
        f"{root} belongs to a cluster of several servers, so rayft.open cannot serve it. Start it "
        "with `rayft` or rayft.connect(directory=...). To work on a copy, make a backup there, "
        "and restore that into an opened database."
    )


class InProcessServer:
    """One running server. What it has started is stopped when ``cleanup`` closes.

    ``fail`` is called with any error that is fatal for the server, and must set ``ended``.

    Raises:
        DirectoryRefused, CorruptionError, DiskFailure: the directory cannot be used.
    """

    def __init__(
        self,
        directory: DataDirectory,
        queries: QuerySettings,
        links: ServerLinks,
        fail: Callable[[BaseException], None],
        ended: threading.Event,
        cleanup: ExitStack,
        *,
        read_only: bool = False,
    ) -> None:
        self._links = links
        self._read_only = read_only
        self._directory = directory
        self._tasks: dict[object, str] = {}  # the names of further threads that may write files
        query_log = OwnLog(
            Path(os.devnull) if read_only else directory.path / "log" / "query.log", SERVER_ID
        )
        cleanup.callback(query_log.close)
        poller = Poller()
        cleanup.callback(poller.close)
        mailbox = Mailbox(poller.wake)
        self._query_threads = QueryThreads(fail, is_loop_busy=mailbox.is_busy)
        environment = ServerEnvironment(
            run_reads=self._query_threads.submit,
            query_load=self._query_threads.load,
            usage=self._query_threads.usage,
            morsel_threads=MorselThreads(usable_cores()),
            fail=fail,
            spawn=self._spawn,
            pause=self._query_threads.pause,
            process_memory=MeasuredMemory(),
            spill_files=SpillFiles(None if read_only else directory.path),
            log_query=query_log.append,
            core={"alone": True},
        )
        settings = _settings(directory, queries, read_only)
        assembly = Assembly(settings, directory, links, mailbox, environment, self._inform)
        self.assembly = assembly
        if [member.server_id for member in assembly.core.membership.members] != [SERVER_ID]:
            assembly.wal.close()
            raise belongs_to_cluster(directory.path.parent)
        assembly.administrator.refusal = _NO_OTHER_SERVERS
        assembly.machine.commands.sharing.refusal = _NO_OTHER_SERVERS
        assembly.machine_thread.may_have_followers = False
        assembly.machine.starts_own_writes = not read_only
        self._loop = ServerLoop(mailbox, poller, assembly.turn, mailbox.tick, fail, ended)
        self._query_threads.start()
        self._loop.start()
        cleanup.callback(self._stop)

    @property
    def is_ready(self) -> bool:
        """Whether the server leads, has applied its log, and has logged the cluster's identity."""
        core = self.assembly.core
        replica = self.assembly.replica
        return bool(
            replica.leading_term
            and replica.cluster_id
            and replica.format == self.assembly.settings.newest_format
            and ServerLocation.of(core.membership.members[0].address).directory
        )

    def submit(self, gateway: int, message: bytes) -> None:
        """Put a message of requests into the server's mailbox."""
        self.assembly.mailbox.requests.submit(partial(self._dispatch, gateway, message))

    def _dispatch(self, gateway: int, message: bytes) -> None:
        batch = decode_requests(message)
        batch = [request for request in batch if self._accepts(gateway, request)]
        self.assembly.dispatcher.submit(gateway, batch)

    def _accepts(self, gateway: int, request: requests.Request) -> bool:
        """Return whether a request is accepted, and refuse it if it is a reader's write.

        A reader's ``Begin`` is changed so that its transaction cannot write to the graph.
        """
        if not (self._read_only or request.connection & READ_ONLY_BIT):
            return True
        if isinstance(request, requests.Begin):
            # Graph projections stay allowed, since they exist only in memory.
            request.catalog_only = not request.read_only
            request.idempotency_key = b""  # keys would grow the log, which is never compacted here
        elif type(request) not in READING_REQUESTS:
            code = ACCESS_MODE.encode()
            message = _NO_CHANGES.encode()
            reply = Reply(
                request.id, Status.FAILED, head=code, body=message, attempt=request.attempt
            )
            self._links.reply(gateway, [reply])
        return type(request) in READING_REQUESTS

    def _stop(self) -> None:
        """Return when no thread writes to the directory any more, or raise ``RayftError``."""
        self._loop.stop()
        self._query_threads.stop()
        # Closing the log may fail, but its acknowledged entries are synced.
        with suppress(DiskFailure):
            self.assembly.close()
        deadline = time.monotonic() + END_SECONDS_MAX
        while names := self.writing_threads():
            if time.monotonic() > deadline:
                raise RayftError(
                    f"{self._directory.path} stays locked until this program ends, because these "
                    f"threads have not ended after {END_SECONDS_MAX:.0f} s: {', '.join(names)}. "
                    "All acknowledged writes are on its disk."
                )
            time.sleep(END_POLL_SECONDS)

    def writing_threads(self) -> list[str]:
        """The names of the running threads that may write to the directory."""
        return ["server"] * self._loop.is_running() + list(self._tasks.values())

    def _spawn(self, name: str, task: Callable[[], None]) -> None:
        # The key in ``_tasks``. Using ``run`` as the key would make a reference cycle, which would
        # keep a checkpoint's old graph alive.
        token = object()

        def run() -> None:
            try:
                task()
            finally:
                del self._tasks[token]

        self._tasks[token] = name
        try:
            new_thread(name, run).start()
        except RuntimeError:  # from 3.12 on, Python starts no thread while the program exits
            run()

    def _inform(self, request: requests.Request) -> Reply:
        assembly = self.assembly
        if isinstance(request, requests.RaftInfo):
            return raft_info(request, assembly.core, assembly.replica)
        if isinstance(request, requests.Restart):
            code = codes.UNSUPPORTED_COMMAND.encode()
            message = _NO_OTHER_SERVERS.encode()
            return Reply(request.id, Status.FAILED, head=code, body=message)
        return storage_info(request, assembly.machine, self._directory, assembly.fleet)


def _settings(directory: DataDirectory, queries: QuerySettings, read_only: bool) -> ServerSettings:
    return ServerSettings(
        server_id=SERVER_ID,
        voters=(SERVER_ID,),
        directory=str(directory.path),
        supervisor_pid=0,
        election_timeout_min_ms=SEED_RAFT.election_timeout_min,
        election_timeout_max_ms=SEED_RAFT.election_timeout_max,
        heartbeat_interval_ms=HEARTBEAT_INTERVAL_MS,
        replication_timeout_ms=SEED_RAFT.replication_timeout,
        log_size_snapshot_threshold=-1 if read_only else SEED_RAFT.log_size_snapshot_threshold,
        address=ADDRESS,
        queries=queries,
    )
