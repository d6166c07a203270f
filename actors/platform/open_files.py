"""Raises this process's limit of open files, and keeps connections from using it up.

A process may raise its own limit up to the hard limit, which the operator sets. Linux starts
programs with 1,024 and macOS with 256, usually far below the hard limit.

A database in a user's program shares the limit with that program and with other databases, so no
count of its own connections tells what is left. But the system always hands out the lowest free
descriptor. A connection that gets one of the highest numbers is therefore closed at once, which
keeps those numbers for files.
"""

import sys
from contextlib import suppress

if sys.platform != "win32":  # where Rayft is only a client
    import resource


# Connections leave a quarter of the descriptors to files, and at most this many.
_RESERVED_MAX = 128


def hard_limit() -> int:
    """The hard limit on open files for this process and its children."""
    return _limit(1)


def raise_limit(needed: int) -> int:
    """Raise the limit on open files towards ``needed``, and return how many of them it allows."""
    allowed = min(needed, hard_limit())
    if _soft_limit() < allowed:
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        with suppress(ValueError, OSError):  # a sandbox, or kern.maxfilesperproc of macOS
            resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))
    return min(needed, _soft_limit())


def is_reserved(descriptor: int) -> bool:
    """Whether a descriptor is among the highest, which connections must leave to files."""
    return _is_within(descriptor, 1)


def is_nearly_reserved(descriptor: int) -> bool:
    """Whether a descriptor is so high that an idle connection should leave it to a busy one."""
    return _is_within(descriptor, 2)


def _is_within(descriptor: int, reserves: int) -> bool:
    limit = _soft_limit()
    return descriptor >= limit - reserves * min(limit // 4, _RESERVED_MAX)


def _soft_limit() -> int:
    return _limit(0)


def _limit(position: int) -> int:
    if sys.platform == "win32":
        return sys.maxsize
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[position]
    return sys.maxsize if limit == resource.RLIM_INFINITY else limit
