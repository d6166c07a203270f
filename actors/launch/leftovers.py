"""Kills the descendant processes that would otherwise outlive the command.

Ray's processes end when their node does, but one that is just starting may wait for the node for
ever. On Linux the command becomes the parent of such orphans (``adopt_orphans``), and ends them
with itself.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress

import psutil

__all__ = ["end_descendants", "reap_children"]

ROUNDS_MAX = 10


def end_descendants() -> None:
    """Kill all descendants of this process. Call this as the last step before exiting."""
    # Shorten the GIL's switch interval. Otherwise, while another thread computes, this thread would
    # wait 5 ms after each of the thousands of file operations below.
    sys.setswitchinterval(1e-5)
    killed: set[int] = set()
    for _ in range(ROUNDS_MAX):  # a process may start another one while they are being listed
        living = {child.pid for child in psutil.Process().children(recursive=True)} - killed
        if not living:
            return
        for process in living:
            with suppress(OSError):
                os.kill(process, signal.SIGKILL)
        killed |= living


def reap_children() -> None:
    """Collect the children that ended before a re-exec, whose zombies would pile up."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            continue
