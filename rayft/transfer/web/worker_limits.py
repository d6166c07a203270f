"""The limits of a process that reads or writes a client's files on a server's host."""

import os
import resource
from contextlib import suppress
from pathlib import Path

from rayft.actors.base import limits


def limit_this_process() -> None:
    """Lower the priority, and limit the memory and the size of files."""
    os.nice(10)
    with suppress(OSError, ValueError):  # of these settings, macOS supports only RLIMIT_FSIZE
        for kind in (resource.RLIMIT_FSIZE, resource.RLIMIT_DATA):
            resource.setrlimit(kind, (limits.UPLOAD_PROCESS_BYTES_MAX,) * 2)
        Path("/proc/self/oom_score_adj").write_text("1000")
