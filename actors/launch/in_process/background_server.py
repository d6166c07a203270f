"""The program that serves a shared directory for ``rayft.open(background=True)``.

It opens the directory as any program with ``shared=True`` does, prints one report for the program
that has started it (``background.py``), and closes its output. It ends when it has had no client
for a while, on a signal, when its directory is gone, or when pip has replaced its code.

A new server replaces one of an older release. It also replaces an idle one that lacks settings for
which a program asks, such as ``import_directory``. So it does not matter which program comes first.
"""

import fcntl
import json
import os
import signal
import socket
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rayft._lazy_modules import LazyModule, was_reinstalled
from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.launch.in_process.background import (
    GIVE_WAY,
    GIVE_WAY_IF_IDLE,
    REFUSED,
    signal_server,
)
from rayft.actors.launch.in_process.directory_sharing import (
    Announcement,
    ServedElsewhere,
    announcement,
    is_served,
)
from rayft.actors.platform.without_pandas import without_pandas

if TYPE_CHECKING:
    from rayft.actors.launch.in_process import database as databases
    from rayft.actors.launch.in_process import registry
else:
    databases = LazyModule("rayft.actors.launch.in_process.database")
    registry = LazyModule("rayft.actors.launch.in_process.registry")


POLL_SECONDS = 0.25
LOCK_POLL_SECONDS = 0.02
# How long to wait for another server that is starting, and for an older one that is ending.
LOCK_WAIT_SECONDS_MAX = 20.0
REPLACE_SECONDS_MAX = 150.0
# How long a server that gives way waits for a moment without statements and open results.
GIVE_WAY_SECONDS_MAX = 30.0
# How long a server that lacks settings waits for such a moment, before it decides to stay.
IDLE_WAIT_SECONDS_MAX = 5.0
# However short the idle timeout is, the program that has started the server has time to connect.
LIFE_SECONDS_MIN = 2.0


class _BackgroundServer:
    """The running background server of one shared directory."""

    def __init__(self, root: Path, settings: Mapping[str, Any], idle_seconds: float) -> None:
        self._root = root
        self._settings = settings
        self._idle_seconds = idle_seconds
        self._end_by = inf  # finite once the server was asked to end
        self._gives_way_until = -inf  # until this time, the server ends as soon as it is idle

    def is_in_use(self) -> bool:
        return True

    def end_within(self, seconds: float) -> None:
        self._end_by = min(self._end_by, time.monotonic() + seconds)

    def end_if_idle(self) -> None:
        self._gives_way_until = time.monotonic() + IDLE_WAIT_SECONDS_MAX

    def _await_idle_server(self) -> None:
        """Ask a server that lacks some of our settings to end, and take over the ones it has."""
        other = announcement(self._root) if is_served(self._root) else None
        if other is None or not other.can_add(self._settings):
            return
        self._settings = {**self._settings, **other.settings}
        with without_pandas():  # the other server serves while the engine is loaded
            registry.REGISTRY  # noqa: B018
        signal_server(other, GIVE_WAY_IF_IDLE)
        asked_at = time.monotonic()
        while (
            is_served(self._root) and (announcement(self._root) or other).process == other.process
        ):
            waited = time.monotonic() - asked_at
            is_staying = waited > IDLE_WAIT_SECONDS_MAX + 1 and not _is_closing(other)
            if is_staying or waited > REPLACE_SECONDS_MAX:
                return
            time.sleep(LOCK_POLL_SECONDS)

    def open(self) -> databases.InProcessDatabase | None:
        """Open the directory. Returns None if a process serves it that does not give way."""
        self._await_idle_server()
        deadline = time.monotonic() + REPLACE_SECONDS_MAX
        while time.monotonic() < deadline:
            other = announcement(self._root) if is_served(self._root) else None
            if other is not None and not other.gives_way:
                break
            with without_pandas():
                acquire = registry.REGISTRY.acquire
            if not self._root.exists():
                raise DirectoryRefused(f"{self._root} was removed while it was being opened.")
            # The older server is asked only now, so that it serves while the engine is loaded.
            if other is not None and not signal_server(other, GIVE_WAY) and is_served(self._root):
                break
            with suppress(ServedElsewhere):
                shared = databases.OpenMode.SHARED
                return acquire(self._root, self._settings, self, shared, self._idle_seconds)
            time.sleep(LOCK_POLL_SECONDS)
        return None

    def serve(self, database: databases.InProcessDatabase) -> None:
        """Return when it is time to end."""
        began = time.monotonic()
        while not database.closing.wait(POLL_SECONDS):
            if was_reinstalled():
                self.end_within(GIVE_WAY_SECONDS_MAX)
            now = time.monotonic()
            # A server that was asked to end does so at its next idle moment, or at its deadline.
            is_asked = self._end_by < inf or now < self._gives_way_until
            if now >= self._end_by or (is_asked and not database.gateway.is_busy):
                return
            is_unused = database.gateway.unused_seconds() >= self._idle_seconds
            if is_unused and now - began >= LIFE_SECONDS_MIN:
                return


def _is_closing(server: Announcement) -> bool:
    """Whether a server has stopped listening. It may still save a snapshot for a while."""
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(POLL_SECONDS)
        return probe.connect_ex(server.socket) != 0


@contextmanager
def _start_lock(root: Path) -> Iterator[None]:
    """Wait for other servers that are starting, so that only one of them loads the engine."""
    directory = os.open(root, os.O_RDONLY)
    deadline = time.monotonic() + LOCK_WAIT_SECONDS_MAX
    try:
        with suppress(OSError):  # some file systems cannot lock a directory
            while time.monotonic() < deadline:
                with suppress(BlockingIOError):
                    fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    break
                time.sleep(LOCK_POLL_SECONDS)
        yield
    finally:
        os.close(directory)


def _report(text: str) -> None:
    """Print the one report for the starting program, and then close the output for good."""
    with suppress(OSError):  # the program that has started this one may have ended
        print(text, flush=True)
    with open(os.devnull, "wb") as nowhere:
        os.dup2(nowhere.fileno(), sys.stdout.fileno())
        os.dup2(nowhere.fileno(), sys.stderr.fileno())


def _main(root: Path, arguments: Mapping[str, Any]) -> None:
    if os.fork():  # the server is no child of the program, which need not wait for it
        os._exit(0)
    server = _BackgroundServer(root, arguments["settings"], arguments["idle_seconds"])
    signal.signal(signal.SIGTERM, lambda *_: server.end_within(0.0))
    signal.signal(GIVE_WAY, lambda *_: server.end_within(GIVE_WAY_SECONDS_MAX))
    signal.signal(GIVE_WAY_IF_IDLE, lambda *_: server.end_if_idle())
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    try:
        with _start_lock(root):
            database = server.open()
    except (RayftError, OSError) as error:
        _report(f"{REFUSED}{error}")
        return
    _report("served")
    if database is not None:
        server.serve(database)
        database.close()


if __name__ == "__main__":
    _main(Path(sys.argv[1]), json.loads(sys.argv[2]))
