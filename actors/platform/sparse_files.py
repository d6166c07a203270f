"""Frees disk space inside files by punching holes, and tracks which hard links are in use.

This works only on Linux.

Each name of a file is hashed to a byte offset. Whoever uses the file under that name holds a shared
lock on that byte. These are locks of open file descriptions (``fcntl(2)``). So they also conflict
within a process, and last until the last descriptor and the last mapping are gone, also if the
process is killed.
"""

import ctypes
import errno
import hashlib
import os
import struct
import sys

_FLOCK = struct.Struct("hhqqi4x")  # type, whence, start, length, pid
_F_OFD_SETLK = 37  # a Python that was built with old headers lacks the constant
_KEEP_SIZE = 1
_PUNCH_HOLE = 2
# The types of ext4, XFS and tmpfs in ``statfs(2)``.
_FREEING_FILE_SYSTEMS = (0xEF53, 0x58465342, 0x01021994)


def lock_name(descriptor: int, name: str) -> bool:
    """Mark a file as in use under ``name``. Returns False if ``exclude_other_names`` blocks it.

    Like all functions here, it raises ``OSError`` if the system cannot do that.
    """
    return _lock(descriptor, _byte_of(name), 1, is_shared=True)


def exclude_other_names(descriptor: int, name: str) -> bool:
    """Lock out all other names of a file. Returns False if one of them is in use."""
    byte = _byte_of(name)
    # A length of 0 locks all bytes from the start offset on.
    return _lock(descriptor, 0, byte) and _lock(descriptor, byte + 1, 0)


def punch_hole(descriptor: int, offset: int, size: int) -> None:
    """Zero ``size`` bytes of a file from ``offset``, and deallocate the whole pages among them."""
    fallocate = ctypes.CDLL(None, use_errno=True).fallocate
    if fallocate(descriptor, _KEEP_SIZE | _PUNCH_HOLE, *map(ctypes.c_int64, (offset, size))):
        raise OSError(code := ctypes.get_errno(), os.strerror(code))


def frees_holes(descriptor: int) -> bool:
    """Whether a file's file system is known to free or overwrite the bytes of a punched hole.

    btrfs keeps a whole extent allocated while any part of it is in use, so that even ``fstrim``
    leaves the bytes on the device. An overlay or a network share may lie on btrfs.
    """
    return sys.platform == "linux" and _file_system_type(descriptor) in _FREEING_FILE_SYSTEMS


def _file_system_type(descriptor: int) -> int:
    status = (ctypes.c_long * 64)()  # larger than ``struct statfs``, whose first field is the type
    if ctypes.CDLL(None, use_errno=True).fstatfs(descriptor, status):
        raise OSError(code := ctypes.get_errno(), os.strerror(code))
    return int(status[0])


def _byte_of(name: str) -> int:
    return 1 + int.from_bytes(hashlib.sha256(os.path.basename(name).encode()).digest()[:7])


def _lock(descriptor: int, start: int, length: int, *, is_shared: bool = False) -> bool:
    if sys.platform != "linux" or sys.maxsize < 2**32:
        raise OSError(errno.ENOTSUP, "this needs 64-bit Linux")
    import fcntl

    lock = _FLOCK.pack(fcntl.F_RDLCK if is_shared else fcntl.F_WRLCK, os.SEEK_SET, start, length, 0)
    try:
        fcntl.fcntl(descriptor, _F_OFD_SETLK, lock)
    except BlockingIOError:
        return False
    return True
