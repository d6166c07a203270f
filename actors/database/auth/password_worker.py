"""Hashes passwords outside of the event loop, on at most one busy core and any idle ones.

Any client can make a gateway compute a hash, and a server on that machine needs the other cores. So
only the first thread has the gateway's priority. Further ones have a low priority, which only Linux
can give to a single thread.
"""

import asyncio
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from rayft.actors.base.thread_pool import ThreadPool
from rayft.actors.database.auth import passwords

# Each thread needs 16 MiB while it hashes.
THREADS_MAX = 8
NICENESS = 10

_FIRST = ThreadPool(1, "passwords")
_FURTHER = ThreadPool(THREADS_MAX - 1, "passwords")
_first_is_taken = threading.Lock()


def threads_for(cores: int) -> int:
    """How many passwords may be checked at a time."""
    return min(cores if sys.platform == "linux" else max(cores // 2, 1), THREADS_MAX)


async def hash_aside(password: str) -> str:
    """Hash a password in the first thread, without blocking the event loop."""
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_FIRST, passwords.hash_password, password)


async def matches_aside(password: str, kept: str) -> bool:
    """Check a password without blocking the event loop. The caller limits concurrent calls.

    ``kept`` is the stored hash. The check runs in the first thread unless another check has it.
    """
    check = partial(passwords.matches, password, kept)
    if _first_is_taken.acquire(blocking=False):
        future = _FIRST.submit(check)
        future.add_done_callback(lambda _: _first_is_taken.release())
    else:
        future = _FURTHER.submit(_on_idle_core, check, threading.get_ident())
    return await asyncio.wrap_future(future)


def _on_idle_core[T](call: Callable[[], T], caller: int) -> T:
    """Lower this thread's priority and run ``call``. ``caller`` is the submitting thread's id."""
    # A pool that cannot start a thread runs the call in the caller's, whose priority must stay.
    if sys.platform == "linux" and threading.get_ident() != caller:
        with suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), NICENESS)
    return call()
