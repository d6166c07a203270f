"""Makes of a Python on Linux what Python is on macOS, as far as this project can tell.

With this directory on PYTHONPATH, every Python process lacks the functions and constants that only
Linux has, and its sockets have the limits of macOS. The project's own modules are compiled as if
they ran there: ``sys.platform`` is "darwin", there is no ``/proc``, and a long double is a double.
That includes the tests if pytest has ``--assert=plain``, as in ``make macos``. Ray takes the
defaults of macOS. Otherwise, libraries see the platform that they were built for.
"""

import errno
import fcntl
import importlib.machinery
import os
import re
import resource
import select
import signal
import socket
import sys
import time

# --- Functions and constants ----------------------------------------------------------------------

_ONLY_LINUX = {
    os: "O_DIRECT O_NOATIME O_PATH O_TMPFILE copy_file_range eventfd fdatasync getrandom getresgid "
    "getresuid memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity "
    "sched_setaffinity setresgid setresuid splice",
    resource: "RUSAGE_THREAD prlimit",
    select: "POLLRDHUP epoll",
    signal: "pidfd_send_signal sigtimedwait sigwaitinfo",
    socket: "AF_NETLINK AF_VSOCK MSG_NOSIGNAL SOCK_CLOEXEC SOCK_NONBLOCK "
    "SO_BINDTODEVICE SO_PASSCRED SO_PEERCRED TCP_KEEPIDLE TCP_USER_TIMEOUT",
    time: "CLOCK_BOOTTIME pthread_getcpuclockid",
}
_fcntl, _fsync = fcntl.fcntl, os.fsync


def _fcntl_of_macos(file, request, *argument):
    if request == fcntl.F_FULLFSYNC:
        return _fsync(file) or 0
    return _fcntl(file, request, *argument)


# --- Sockets --------------------------------------------------------------------------------------

_SOCKET_PATH_BYTES_MAX = 103
_bind, _send = socket.socket.bind, socket.socket.send


def _bind_of_macos(self, address):
    if self.family == socket.AF_UNIX:
        path = os.fsencode(address)
        if len(path) > _SOCKET_PATH_BYTES_MAX:
            raise OSError("AF_UNIX path too long")
        if path.startswith(b"\0"):  # there is no abstract namespace
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
    _bind(self, address)


def _send_of_macos(self, data, flags=0):
    """A blocking socket waits for room despite ``MSG_DONTWAIT``."""
    return _send(self, data, flags & ~int(socket.MSG_DONTWAIT))


# --- Source code ----------------------------------------------------------------------------------

_ROOT = os.path.abspath(os.path.join(__file__, "../../../.."))
_FOLDERS = ("actors/", "benchmarks/", "bolt/", "examples/", "graph/", "rayft/", "tests/")
_OURS = tuple(os.path.join(_ROOT, name) for name in _FOLDERS)
_RAY_DEFAULTS = "ray._private.ray_constants"
_Loader = importlib.machinery.SourceFileLoader
_get_code = _Loader.get_code


def _get_code_for_macos(self, fullname):
    path = self.get_filename(fullname)
    source = self.get_data(path) if path.startswith(_OURS) or fullname == _RAY_DEFAULTS else b""
    changed = re.sub(rb"""/(?<=["']/)(proc|sys|dev/full)\b""", rb"/nothing/\1", source)
    changed = changed.replace(b"sys.platform", b"sys.imitated_platform")
    changed = changed.replace(b"np.longdouble", b"np.double")
    return _get_code(self, fullname) if changed == source else self.source_to_code(changed, path)


if sys.platform == "linux":
    sys.imitated_platform = "darwin"
    _Loader.get_code = _get_code_for_macos
    fcntl.F_FULLFSYNC, fcntl.fcntl = 51, _fcntl_of_macos
    socket.socket.bind, socket.socket.send = _bind_of_macos, _send_of_macos
    socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
    for _module, _names in _ONLY_LINUX.items():
        for _name in _names.split():
            if hasattr(_module, _name):
                delattr(_module, _name)
