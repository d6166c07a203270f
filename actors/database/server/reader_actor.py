"""A reader as a Ray actor: the real threads, socket and disk around a ``Reader``."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import NoReturn

from rayft.actors.platform import driver_without_pandas  # noqa: F401  # before neo4j

# isort: split
from rayft.actors.base.errors import RayftError
from rayft.actors.base.formats import installed_version
from rayft.actors.base.logs import configure_logs, log
from rayft.actors.database.execution.algorithms import engine_with_tasks
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.query_threads import SWITCH_INTERVAL_SECONDS, QueryThreads
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.readers.reader import Reader
from rayft.actors.database.rpc.connection import Connection
from rayft.actors.database.rpc.dial import dial
from rayft.actors.database.rpc.frames import Caller, FrameKind, FrameReader, Greeting, encode_frame
from rayft.actors.database.server.mailbox import Finish, Lane, Mailbox
from rayft.actors.database.storage.disk import FileDisk
from rayft.actors.platform.process_memory import RealMemory
from rayft.graph.storage.base.copies import COPIES
from rayft.graph.storage.base.spare_memory import SPARE_MEMORY
from rayft.graph.storage.cells.stored_values import DECODED

__all__ = ["ReaderActor"]


# Servers and gateways go first where cores are short: nice(2).
NICENESS = 3
# Of strings and lists that were decoded from mapped files. A server keeps more, but every reader
# would have a copy. A scan of more strings than this takes about half as long again.
DECODED_BYTES_MAX = 4 * 2**20


class ReaderActor:
    """One reader process. It ends when its connection to the server does, or a thread fails."""

    def start(
        self,
        version: str,
        module_path: Sequence[str],
        slot: int,
        channel: tuple[Sequence[str], bytes, int],
        server_id: int,
        directory: str,
        settings: QuerySettings,
    ) -> None:
        """Connect to the server, and serve it from now on.

        Args:
            version: the server's. Raises ``RayftError`` if this process has another one.
            module_path: the server's, where users' functions find their modules.
            slot: the number in the name of the log file.
            channel: the server's endpoints and secret, and its number for this reader.
        """
        if version != installed_version():
            raise RayftError(
                f"version {installed_version()} was installed after this server had started with "
                f"{version}. Restart the server to give it readers again."
            )
        configure_logs(Path(directory) / "log" / f"reader_{slot}.log", server_id)
        sys.path += [entry for entry in module_path if entry not in sys.path]
        sys.setswitchinterval(SWITCH_INTERVAL_SECONDS)
        with suppress(OSError):
            os.nice(NICENESS)  # the threads that begin here inherit it
        endpoints, secret, number = channel
        connection = dial(endpoints, secret, Greeting.new(Caller.READER, number))
        if connection is None:
            raise RayftError("the reader cannot connect to its server")
        reader = _assemble(connection, Path(directory), settings)
        threading.Thread(target=_receive, args=(connection, reader), daemon=True).start()
        log.info("reader started", pid=os.getpid())


def _assemble(connection: Connection, directory: Path, settings: QuerySettings) -> Reader:
    threads, pid = QueryThreads(_fail), os.getpid()
    runtime = Runtime(run_reads=threads.submit, process_memory=RealMemory())

    def send(data: bytes) -> None:
        if not connection.send(encode_frame(FrameKind.READER, pid, 0, data)):
            connection.close()

    reader = Reader(FileDisk(directory), settings, runtime, send, _new_worker, engine_with_tasks())
    SPARE_MEMORY.has_room = reader.executor.memory.can_spare
    DECODED.bytes_max = COPIES.bytes_max = DECODED_BYTES_MAX
    threads.start()
    return reader


def _new_worker(finish: Finish) -> Lane:
    """A lane that a thread of its own works off."""
    woken = threading.Semaphore(0)
    mailbox = Mailbox(woken.release)
    mailbox.tick_at = inf

    def follow() -> None:
        try:
            while True:
                if seconds := mailbox.fall_asleep():
                    woken.acquire(timeout=min(seconds, threading.TIMEOUT_MAX))
                mailbox.note_awake()
                mailbox.machine.run(finish)
        except BaseException as error:
            _fail(error)

    threading.Thread(target=follow, name="follower", daemon=True).start()
    return mailbox.machine


def _receive(connection: Connection, reader: Reader) -> None:
    frames = FrameReader()
    try:
        while data := connection.receive():
            for frame in frames.feed(data):
                reader.receive(frame.message)
    except BaseException as error:
        _fail(error)
    os._exit(0)


def _fail(error: BaseException) -> NoReturn:
    log.critical("reader failed", error=repr(error), exc_info=error)
    os._exit(os.EX_SOFTWARE)
