"""Starts a node's Ray workers as forks of one process that has imported everything already.

A worker that starts by itself spends about two seconds of a processor on importing Ray and the
database, and a host starts two of them for each server. Forks take milliseconds, and share memory.
Ray has no such way to start workers, and without it three idle servers take 1,200 MB instead of 730
(``benchmarks/idle.py``).

As a program, this module is that process, the fork server. It is started before the node, and
imports while Ray starts. Ray runs a command for each worker (``worker_start.py`` here), which hands
its arguments, environment and open files to the fork server.

Two processes with one worker's id would crash each other, so that command alone decides how the
worker starts. It also hands over the reading end of a pipe, and the fork runs the worker only after
it has read ``PROCEED`` there. A command that gives up waiting closes the pipe instead, and starts
the worker itself.

After an upgrade has changed the imported files, workers are no longer forked. They start normally,
and import the new version.
"""

import array
import gc
import json
import os
import random
import resource
import runpy
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

from rayft.actors.platform.jemalloc import shipped_with_ray, with_jemalloc
from rayft.actors.platform.worker_start import PROCEED

PREPARED = (
    "ray._private.workers.default_worker",
    "rayft.actors.platform.preloaded",
    "structlog",
)
LOOK_SECONDS = 2.0  # the interval for checking whether the fork server's parent has ended
LISTEN_POLL_SECONDS = 0.01
WAITING_MAX = 128
REQUEST_SECONDS_MAX = 5.0
REQUEST_BYTES_MAX = 4 * 2**20
STANDARD_FILES = 3
REQUEST_FILES = STANDARD_FILES + 1  # the last one is the pipe for the requester's decision
FILES_MAX = 1024


class ForkServer:
    """Starts the fork server, which preloads ``modules`` and exits after this process does."""

    def __init__(self, modules: Sequence[str]) -> None:
        self._path = ""
        # The fork server inherits this socket. It is bound later, because its path is known only
        # once Ray has a session.
        self._listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        file = self._listener.fileno()
        program = [sys.executable, "-P", __file__, str(os.getpid()), str(file), *modules]
        self.process = subprocess.Popen(  # noqa: S603  # our own argument list, no shell
            with_jemalloc(program, shipped_with_ray()),
            pass_fds=[file],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            # If the fork server fails, workers start normally and report the error.
            stderr=subprocess.DEVNULL,
        )

    def listen(self, path: str) -> str:
        """Accept requests at ``path``, unless a path is set already. Return the path in use.

        If the socket cannot be made, for example because its path is too long, the fork server
        ends, and workers start by themselves.
        """
        if not self._path:
            self._path = path
            with self._listener:
                try:
                    self._listener.bind(path)
                    os.chmod(path, 0o600)  # whoever can write to it runs programs as this user
                    self._listener.listen(WAITING_MAX)
                except OSError:
                    self.process.kill()
                    self.process.wait()
        return self._path


class _Forks:
    """Takes requests for Ray workers, and forks a process for each."""

    def __init__(self, listener: socket.socket, modules: Sequence[str]) -> None:
        """Import the modules that workers need. Requests queue on the socket meanwhile."""
        self._listener = listener
        gc.disable()  # the collector would repeatedly scan the growing heap, and free little
        for module in modules:
            import_module(module)
        self._imported = _module_files()
        gc.enable()
        gc.collect()
        # The collector skips all existing objects, so their pages stay shared with the forks.
        gc.freeze()

    def serve(self, seconds: float) -> None:
        """Wait up to ``seconds`` for one request and answer it. Never returns in the fork."""
        if not self._listener.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
            time.sleep(LISTEN_POLL_SECONDS)
            return
        self._listener.settimeout(seconds)
        try:
            connection, _ = self._listener.accept()
        except TimeoutError:
            return
        with connection:
            connection.settimeout(REQUEST_SECONDS_MAX)
            try:
                request, files = _receive(connection)
            except OSError, ValueError:
                return  # the requester falls back to Ray's usual start
            child = -1 if self._outdated() else os.fork()
            if child:
                for file in files:
                    os.close(file)
                if child > 0:
                    with suppress(OSError):
                        connection.sendall(b"%d" % child)
                return
        *standard_files, decision = files
        if os.read(decision, len(PROCEED)) != PROCEED:
            os._exit(0)  # the requester has started the worker itself, or has been killed
        _become(request, standard_files)

    def _outdated(self) -> bool:
        """Whether a module's file has changed since it was imported."""
        return _module_files() != self._imported


def _module_files() -> dict[str, tuple[int, int, int]]:
    """A fingerprint of each imported module's file, by which an upgrade is noticed."""
    files = {}
    for module in list(sys.modules.values()):
        path = getattr(module, "__file__", None)
        if path:
            try:
                found = os.stat(path)
            except OSError:
                continue
            files[path] = (found.st_ino, found.st_size, found.st_mtime_ns)
    return files


def _receive(connection: socket.socket) -> tuple[dict[str, Any], list[int]]:
    """Read a request of ``worker_start.py``, and return it with its file descriptors.

    The request is JSON up to the end of the stream. The descriptors arrive with its first bytes.

    Raises:
        ValueError: the data is not a valid request.
    """
    data, ancillary, _, _ = connection.recvmsg(65536, socket.CMSG_SPACE(REQUEST_FILES * 4))
    files = array.array("i")
    for level, kind, content in ancillary:
        if level == socket.SOL_SOCKET and kind == socket.SCM_RIGHTS:
            files.frombytes(content[: len(content) - len(content) % files.itemsize])
    whole = bytearray(data)
    try:
        while data and len(whole) <= REQUEST_BYTES_MAX:
            data = connection.recv(65536)
            whole += data
        if len(files) != REQUEST_FILES or len(whole) > REQUEST_BYTES_MAX:
            raise ValueError("the message is not a request to start a worker")
        return json.loads(whole), list(files)
    except BaseException:
        for file in files:
            os.close(file)
        raise


def _become(request: dict[str, Any], files: list[int]) -> None:
    """In the forked child, run the requested program as if it were a new process. Never returns."""
    status = 1
    try:
        os.setpgid(0, 0)  # use a separate process group, since Ray kills a worker's whole group
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for number, file in enumerate(files):
            os.dup2(file, number)
        os.closerange(STANDARD_FILES, FILES_MAX)  # close the fork server's descriptors
        resource.setrlimit(resource.RLIMIT_NOFILE, tuple(request["open_files"]))
        os.chdir(request["directory"])
        os.environ.clear()
        os.environ.update(request["environment"])
        _forget_the_parent()
        program, *arguments = request["command"]
        sys.argv = [program, *arguments]
        sys.path.insert(0, str(Path(program).parent))
        runpy.run_path(program, run_name="__main__")
        status = 0
    except SystemExit as end:
        status = end.code if isinstance(end.code, int) else int(end.code is not None)
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def _forget_the_parent() -> None:
    """Reset the parts of Ray's state that a fork must not share with its parent."""
    import ray

    raylet: Any = ray._raylet
    raylet.Config.initialize("")  # reads the environment, which names this worker's node
    random.seed()
    if "numpy.random" in sys.modules:
        import numpy as np

        np.random.seed()


def _main(parent: str, listener: str, *modules: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])  # as in Ray's own processes
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # exited workers leave no zombies
    forks = _Forks(socket.socket(fileno=int(listener)), modules)
    while os.getppid() == int(parent):
        forks.serve(LOOK_SECONDS)


if __name__ == "__main__":
    _main(*sys.argv[1:])
