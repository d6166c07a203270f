"""Starts a server's readers as Ray actors on its own node, and carries their messages.

A reader connects to the server's channels (``rpc/channels.py``), and ends when that connection
does. So neither its messages nor its end depend on Ray's head node, which may be down.
"""

import os
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from typing import Any

import ray

from rayft.actors.base.formats import installed_version
from rayft.actors.base.logs import log
from rayft.actors.base.open_directory import OpenDirectory
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.readers.shared_log import SharedLog, create_shared_log
from rayft.actors.database.rpc.channels import Channels, frame_cutter
from rayft.actors.database.rpc.connection import Connection
from rayft.actors.database.rpc.frames import ChannelFrame, FrameKind, encode_frame
from rayft.actors.database.rpc.poller import Poller
from rayft.actors.database.server.reader_actor import ReaderActor
from rayft.actors.platform.placement import on_node


class _LaunchedReader:
    """One reader actor. It is a ``ReaderProcess``."""

    def __init__(self, receive: Callable[[bytes], None], ended: Callable[[], None]) -> None:
        self.receive = receive
        self.ended = ended
        self.connection: Connection | None = None
        self.pid = 0  # the reader's process id while its connection is open, else 0
        self.stopped = threading.Event()

    def send(self, data: bytes) -> None:
        connection = self.connection
        if connection and not connection.send(encode_frame(FrameKind.READER, 0, 0, data)):
            connection.close()  # the reader has fallen too far behind in reading its messages

    def stop(self) -> None:
        self.stopped.set()
        if pid := self.pid:  # the reader may be stalled, and not notice the end of its connection
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        if self.connection is not None:
            self.connection.close()


class ActorLauncher:
    """Starts the readers of one server. It is a ``ReaderLauncher``, for one thread at a time.

    ``channels`` returns the server's channels, once the server listens.
    """

    def __init__(
        self,
        server_id: int,
        directory: OpenDirectory,
        settings: QuerySettings,
        poller: Poller,
        channels: Callable[[], Channels],
    ) -> None:
        self._arguments = server_id, (str(directory.path), directory.inode()), settings
        self._channels = channels
        self._poller = poller
        self._numbers = count(1)
        self._processes: dict[int, _LaunchedReader] = {}
        # The slot numbers of running readers, which name their log files.
        self._slots: set[int] = set()

    def new_shared_log(self) -> SharedLog | None:
        return create_shared_log()

    def start(
        self,
        shared_log: SharedLog | None,
        receive: Callable[[bytes], None],
        ended: Callable[[], None],
    ) -> _LaunchedReader:
        number = next(self._numbers)
        process = _LaunchedReader(receive, ended)
        slot = next(slot for slot in count(1) if slot not in self._slots)
        self._processes[number] = process
        self._slots.add(slot)
        arguments = number, slot, process, "" if shared_log is None else shared_log.path
        try:
            threading.Thread(
                target=self._run_actor, args=arguments, name="actor", daemon=True
            ).start()
        except RuntimeError:  # no more threads are allowed; the fleet times the reader out
            self._forget(number, slot)
        return process

    def _run_actor(self, number: int, slot: int, process: _LaunchedReader, shared_log: str) -> None:
        """Create the actor, and hold its handle until the reader is stopped.

        Ray ends the actor once the handle is released.
        """
        try:
            node = ray.get_runtime_context().get_node_id()
            actor: Any = ray.remote(ReaderActor)
            options = {"max_restarts": 0, "enable_task_events": False, **on_node(node)}
            handle = actor.options(**options).remote()
            channel = self._channels().endpoints, self._channels().secret, number
            call = handle.start.remote(
                installed_version(), sys.path, slot, channel, shared_log, *self._arguments
            )
            while not process.stopped.is_set():
                if ray.wait([call], timeout=1.0)[0]:
                    ray.get(call)
                    process.stopped.wait()
        except Exception as error:
            if not process.stopped.is_set():
                log.error("a reader cannot be started", error=str(error))
                process.ended()
        finally:
            self._forget(number, slot)

    def _forget(self, number: int, slot: int) -> None:
        del self._processes[number]
        self._slots.remove(slot)

    def serve(self, number: int, connection: Connection) -> None:
        """Pass on a reader's messages until it ends. Frame numbers carry the reader's pid."""
        process = self._processes.get(number)
        if process is None or process.stopped.is_set():
            connection.release()
            return
        process.connection = connection

        def take(frame: ChannelFrame) -> None:
            process.pid = frame.number
            process.receive(frame.message)

        def ended() -> None:
            process.pid = 0
            process.ended()
            connection.release()

        self._poller.add(connection, frame_cutter(take), ended)
