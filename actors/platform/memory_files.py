"""Creates anonymous files in memory on Linux, which vanish with the last process that has them.

This calls libc, because Pythons that are built for old versions of it, such as conda-forge's, lack
``os.memfd_create``.
"""

import ctypes
import os

_MFD_CLOEXEC = 1


def memory_file(name: bytes) -> tuple[int, str]:
    """Create an empty file. Returns its descriptor, and a path for other processes of this user."""
    descriptor = ctypes.CDLL(None, use_errno=True).memfd_create(name, _MFD_CLOEXEC)
    if descriptor < 0:
        raise OSError(number := ctypes.get_errno(), os.strerror(number))
    return descriptor, f"/proc/{os.getpid()}/fd/{descriptor}"
