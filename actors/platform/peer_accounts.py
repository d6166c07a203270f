"""Finds the account of this machine that owns the other end of a TCP connection.

TCP has no ``SO_PEERCRED``. But both ends of a local connection are in the kernel's table of
sockets, in which Linux looks one up by its addresses (sock_diag(7)). Other systems name nobody.
Nor does WSL with its mirrored network for a program of Windows, whose socket is in no such table.
"""

import errno
import ipaddress
import os
import socket
import struct
import sys
from enum import Enum, auto
from functools import cache
from typing import Any, NamedTuple

_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_ALL_BITS = 2**32 - 1  # as a mask it selects all states, and as a cookie any socket
# ``struct nlmsghdr``, and ``struct inet_diag_req_v2`` with its ports in network byte order.
_REQUEST = struct.Struct("=IHHII BBxxI 2s2s16s16sIII")
# The state, remote port, uid and inode in ``struct inet_diag_msg``.
_ANSWER = struct.Struct("=16x xB4x2s56x II")
_ANSWER_BYTES_MAX = 4096
# The message's type, and the negated error number in ``struct nlmsgerr``.
_ERROR = struct.Struct("=4xH10x i")
_NLMSG_ERROR = 2
# The errors of a kernel or sandbox that will never answer. Any other one may pass.
_UNSUPPORTED = (
    errno.EACCES,
    errno.EAFNOSUPPORT,
    errno.EINVAL,
    errno.ENOSYS,
    errno.EOPNOTSUPP,
    errno.EPERM,
    errno.EPROTONOSUPPORT,
)
_TCP_ESTABLISHED = 1
_NOBODY = -1  # the user of a socket that its program has closed

# An address as the socket module returns it: the host and the port come first.
_End = tuple[Any, ...]


class _Socket(NamedTuple):
    """An entry in the kernel's table of TCP sockets."""

    state: int
    user: int


class Account(Enum):
    """Says whether a connection comes from this process's own user, or from someone else."""

    OWNER = auto()  # the user of this process, or root
    OTHER = auto()  # another user, another machine, or a program that has closed its socket
    UNKNOWN = auto()  # this system does not say


def account_of(peer: _End | None, own: _End | None) -> Account:
    """Identify the client of a connection by its ``peername`` and its ``sockname``."""
    try:
        if not _names_accounts():
            return Account.UNKNOWN
        if not (peer and own):
            return Account.OTHER
        user = _user_of(peer, own)
        if user is None and _is_from_windows(peer, own):
            return Account.UNKNOWN
    except OSError:
        return Account.OTHER
    return Account.OWNER if user in (0, os.geteuid()) else Account.OTHER


def _is_from_windows(peer: _End, own: _End) -> bool:
    """Whether a client that has no socket in the table runs on the Windows host of this WSL.

    A program of Linux can remove its socket only by ending the connection, which our end shows.
    """
    is_wsl = "microsoft" in os.uname().release.lower()
    if not (is_wsl and ipaddress.ip_address(peer[0]).is_loopback):
        return False
    ours = _socket_at(own, peer)
    return ours is not None and ours.state == _TCP_ESTABLISHED


@cache
def _names_accounts() -> bool:
    """Whether the kernel answers for a socket of this process. Sandboxes may not.

    Raises ``OSError`` for a failure that may pass, which the cache does not keep.
    """
    if sys.platform != "linux":
        return False
    with socket.create_server(("127.0.0.1", 0)) as probe:
        try:
            return _user_of(probe.getsockname(), ("127.0.0.1", 0)) is not None
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
            return False


def _user_of(local: _End, remote: _End) -> int | None:
    """The user whose socket at ``local`` is connected to ``remote``; None if there is no socket.

    Raises ``OSError``.
    """
    found = _socket_at(local, remote)
    if found is None:  # a socket that is bound to an interface is only found by that
        bound = (_socket_at(local, remote, index) for index, _ in socket.if_nameindex())
        found = next(filter(None, bound), None)
    return None if found is None else found.user


def _socket_at(local: _End, remote: _End, interface: int = 0) -> _Socket | None:
    """The socket at ``local`` that is connected to ``remote``. Raises ``OSError``."""
    family = socket.AF_INET6 if ":" in local[0] else socket.AF_INET
    header = (_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0)
    selection = (family, socket.IPPROTO_TCP, _ALL_BITS)
    ports = [end[1].to_bytes(2) for end in (local, remote)]
    hosts = [socket.inet_pton(family, end[0]) for end in (local, remote)]
    cookie = (_ALL_BITS, _ALL_BITS)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.send(_REQUEST.pack(*header, *selection, *ports, *hosts, interface, *cookie))
        answer = kernel.recv(_ANSWER_BYTES_MAX, socket.MSG_DONTWAIT)
    kind, code = _ERROR.unpack_from(answer)
    if kind == _NLMSG_ERROR and -code != errno.ENOENT:
        raise OSError(-code, os.strerror(-code))
    if kind != _SOCK_DIAG_BY_FAMILY:
        return None
    state, remote_port, user, inode = _ANSWER.unpack_from(answer)
    if remote_port != ports[1]:  # without such a connection, it describes a listener at ``local``
        return None
    return _Socket(state, user if inode else _NOBODY)  # a closed socket may be shown as root's
