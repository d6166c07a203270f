"""The Ray actor of a reader: an additional process that answers reads for a server on its host.

``readers/reader.py`` has the reader's logic. This module gives it real threads, a socket to its
server, and the disk.
"""

import os
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.execution.spill_files import SpillFiles
from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

# isort: split
from rayft.actors.base.errors import RayftError
from rayft.actors.base.formats import installed_version
from rayft.actors.base.logs import configure_logs, log
from rayft.actors.database.execution.algorithms import engine_with_tasks
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.query_threads import SWITCH_INTERVAL_SECONDS, QueryThreads
from rayft.actors.database.execution.runtime import Runtime, Task
from rayft.actors.database.morsels.threads import MorselThreads
from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.readers.shared_log import open_shared_log
from rayft.actors.database.readers.sizing import usable_cores
from rayft.actors.database.rpc.channels import Channels, frame_cutter
from rayft.actors.database.rpc.codec import decode_requests
from rayft.actors.database.rpc.connection import Connection
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import (
    CallerKind,
    FrameKind,
    Greeting,
    encode_frame,
)
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.rpc.replies import Reply
from rayft.actors.database.server.mailbox import Mailbox, RunStep
from rayft.actors.database.server.server_loop import ServerLoop
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.platform.process_memory import RealMemory
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.stored_values import DECODED

# The nice(2) increment, which gives servers and gateways priority when cores are scarce.
NICENESS = 3
# The size of the cache of strings and lists decoded from mapped files. It is smaller than a
# server's, because every reader has its own. A scan that exceeds it takes about 50 % longer.
DECODED_BYTES_MAX = 4 * 2**20
# Cached copies of the graph's arrays may use a third of a reader's memory allowance. Without the
# cache, each count over a whole graph would rebuild the adjacency matrices.
COPIES_PARTS = 3
# The pause between two acknowledgements of the gateways' requests that have no reply.
ACKNOWLEDGE_SECONDS = 1.0


class ReaderActor:
    """One reader process. It ends when its connection to the server does, or a thread fails."""

    def __init__(self) -> None:
        from rayft.actors.platform import preloaded  # noqa: F401

    def start(
        self,
        version: str,
        module_path: Sequence[str],
        slot: int,
        channel: tuple[Sequence[str], bytes, int],
        shared_log: str,
        server_id: int,
        directory: tuple[str, tuple[int, int]],
        settings: QuerySettings,
    ) -> None:
        """Connect to the server, and serve it and its gateways from now on.

        Args:
            version: the server's release. Raises ``RayftError`` if this process runs another one.
            module_path: the server's ``sys.path``, so that users' functions find their modules.
            slot: the number in the name of the log file.
            channel: the server's endpoints and secret, and its number for this reader.
            shared_log: the path of the server's shared memory (``readers/shared_log.py``); empty if
                none.
            directory: the path and the inode of the directory that the server has locked.
        """
        if version != installed_version():
            raise RayftError(
                f"version {installed_version()} was installed after this server had started with "
                f"{version}. Restart the server to give it readers again."
            )
        root = OpenDirectory(Path(directory[0]))
        if root.inode() != directory[1]:
            raise RayftError(
                f"{root.path} is no longer the directory that this server has opened. Move that "
                "one back, or restart the server with its new path, to give it readers again."
            )
        configure_logs(root.path / "log" / f"reader_{slot}.log", server_id)
        sys.path += [entry for entry in module_path if entry not in sys.path]
        sys.setswitchinterval(SWITCH_INTERVAL_SECONDS)
        with suppress(OSError):
            os.nice(NICENESS)  # the threads that begin here inherit it
        endpoints, secret, number = channel
        connection = dial(endpoints, secret, Greeting.new(CallerKind.READER, number))
        if connection is None:
            raise RayftError("the reader cannot connect to its server")
        _ReaderLoop(connection, server_id, secret, root, shared_log, settings).start()
        log.info("reader started", pid=os.getpid())


class _ReaderLoop:
    """A reader's event loop: a ``ServerLoop`` with one task queue. Implements ``ReaderLinks``."""

    def __init__(
        self,
        server: Connection,
        server_id: int,
        secret: bytes,
        directory: OpenDirectory,
        shared_log: str,
        settings: QuerySettings,
    ) -> None:
        self._server, self._pid = server, os.getpid()
        self._poller = Poller()
        self._mailbox = Mailbox(self._poller.wake)
        self._lane = self._mailbox.requests
        self._channels = Channels(
            server_id,
            self._mailbox,
            self._poller,
            lambda *_: None,  # a gateway gives up a reader whose channel has broken
            secret=secret,
            gateway_closed=lambda gateway: self.submit(partial(self._forget, gateway)),
        )
        self._threads = QueryThreads(_fail, is_loop_busy=self._mailbox.is_busy)
        runtime = Runtime(
            run_reads=self._threads.submit,
            query_load=self._threads.load,
            usage=self._threads.usage,
            process_memory=RealMemory(),
            spill_files=SpillFiles(directory.path),
        )
        disk = FileDisk(directory)
        engines = engine_with_tasks()
        threads = MorselThreads(usable_cores())
        self._reader = Reader(
            disk, open_shared_log(shared_log), settings, runtime, self, engines, threads
        )

    def start(self) -> None:
        SPARE_MEMORY.has_room = self._reader.executor.memory.can_spare
        DECODED.bytes_max = DECODED_BYTES_MAX
        self._threads.start()
        self._channels.listen("", 0)
        receive = frame_cutter(lambda frame: self._reader.receive(frame.message))
        self._poller.add(self._server, receive, partial(os._exit, 0))
        mailbox = self._mailbox
        ended = threading.Event()
        ServerLoop(mailbox, self._poller, self._turn, self._tick, _fail, ended).start()

    @property
    def endpoints(self) -> tuple[str, ...]:
        return self._channels.endpoints

    def submit(self, task: Task) -> None:
        self._lane.submit(task)

    def send(self, data: bytes) -> None:
        if not self._server.send(encode_frame(FrameKind.READER, self._pid, 0, data)):
            self._server.close()

    def reply(self, gateway: int, replies: Sequence[Reply]) -> None:
        self._channels.reply(gateway, replies)

    def _tick(self) -> None:
        self._channels.sweep()
        COPIES.limit(self._reader.allowed_bytes // COPIES_PARTS)
        self._mailbox.tick_at = self._mailbox.clock() + ACKNOWLEDGE_SECONDS

    def _turn(self, run_step: RunStep) -> bool:
        """Run a step of the queue if one is due. The ``ServerLoop`` calls this."""
        lane = self._lane
        is_due = lane.due <= self._mailbox.clock() and lane.take()
        return not is_due or run_step(lane, self._finish)

    def _finish(self) -> float:
        """Pass new requests to the reader and serve them. Returns what ``Reader.finish`` does."""
        for gateway, messages in self._mailbox.take_messages().items():
            for message in messages:
                self._reader.submit(gateway, decode_requests(message))
        return self._reader.finish()

    def _forget(self, gateway: int) -> None:
        self._mailbox.forget(gateway)
        self._reader.forget(gateway)


def _fail(error: BaseException) -> NoReturn:
    log.critical("reader failed", error=repr(error), exc_info=error)
    os._exit(os.EX_SOFTWARE)
