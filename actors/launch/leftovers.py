"""Kills the descendant processes that would otherwise outlive the command.

Ray's processes end when their node does, but one that is just starting may wait for the node for
ever. On Linux the command becomes the parent of such orphans (``adopt_orphans``), and ends them
with itself.

A killed process keeps its files and ports until the system has finished its writes and freed its
memory. For a large server that takes seconds, in which the next start would be refused.
"""

import os
import signal
import sys
import time
from collections.abc import Iterable
from contextlib import suppress

import psutil

ROUNDS_MAX = 10
# How long to wait for killed processes. One that takes longer is stuck on a failed disk.
GONE_SECONDS_MAX = 60.0
POLL_SECONDS = 0.01


def end_descendants() -> None:
    """Kill all descendants of this process, and wait for them. This is the last step of an exit."""
    # Shorten the GIL's switch interval. Otherwise, while another thread computes, this thread would
    # wait 5 ms after each of the thousands of file operations below.
    sys.setswitchinterval(1e-5)
    killed: set[psutil.Process] = set()
    for _ in range(ROUNDS_MAX):  # a process may start another one while they are being listed
        living = set(psutil.Process().children(recursive=True)) - killed
        if not living:
            break
        for process in living:
            with suppress(OSError):
                os.kill(process.pid, signal.SIGKILL)
        killed |= living
    wait_until_gone(killed)


def wait_until_gone(killed: Iterable[psutil.Process]) -> None:
    """Wait until killed processes have closed their files, for at most ``GONE_SECONDS_MAX``."""
    deadline = time.monotonic() + GONE_SECONDS_MAX
    for process in killed:
        while _has_files(process) and time.monotonic() < deadline:
            time.sleep(POLL_SECONDS)


def _has_files(process: psutil.Process) -> bool:
    """Whether a killed process may still hold its files and ports."""
    # A process is shown as a zombie once its first thread has ended, but the last closes its files.
    with suppress(psutil.Error):
        is_zombie = process.status() == psutil.STATUS_ZOMBIE
        return process.is_running() and (not is_zombie or process.num_threads() > 1)
    return False


def reap_children() -> None:
    """Collect the children that ended before a re-exec, whose zombies would pile up."""
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            continue
