"""Starts and stops the background server of a shared directory (``background_server.py``)."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from rayft.actors.base.errors import DirectoryRefused, RayftError
from rayft.actors.launch.in_process.directory_sharing import (
    Announcement,
    announcement,
    is_served,
    prepare,
)

_PROGRAM = "rayft.actors.launch.in_process.background_server"
GIVE_WAY = signal.SIGUSR1  # asks a server to end at a moment when no statement runs
GIVE_WAY_IF_IDLE = signal.SIGUSR2  # the same, but the server stays if no such moment comes soon
REFUSED = "refused: "  # begins a server's report that it cannot open the directory
# The timeouts for starting, which may replay a long log, and for stopping, which saves a snapshot.
START_SECONDS_MAX = 3600.0
STOP_SECONDS_MAX = 150.0
POLL_SECONDS = 0.05
REPORT_CHARS_MAX = 2_000


def start_server(
    root: Path, settings: Mapping[str, Any], idle_seconds: float, check: Callable[[], None]
) -> None:
    """Start a server, and wait until it is ready, or has found that another process serves.

    ``check`` is called during the wait, and may raise to end it. Raises ``RayftError``.
    """
    if getattr(sys, "frozen", False) or not sys.executable:
        raise RayftError("This program has no Python for a background server. Use shared=True.")
    if not root.exists():
        prepare(root)
    # After an upgrade, a newer release reads these arguments, so they must stay compatible.
    arguments = str(root), json.dumps({"settings": dict(settings), "idle_seconds": idle_seconds})
    search_path = os.pathsep.join(str(entry) for entry in sys.path if os.path.isabs(entry))
    try:
        starter = subprocess.Popen(  # noqa: S603
            [sys.executable, "-P", "-m", _PROGRAM, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            cwd="/",
            env={**os.environ, "PYTHONPATH": search_path, "PYTHONIOENCODING": "utf-8:replace"},
            start_new_session=True,
            encoding="utf-8",
            errors="replace",
        )
    except OSError as error:
        raise RayftError(f"The background server of {root} cannot start: {error}") from error
    with starter:
        report, errors = _await_report(starter, root, check)
    if REFUSED in report:
        raise DirectoryRefused(report.partition(REFUSED)[2].strip())
    if errors and not report:  # a server that was killed says nothing, and is started again
        reason = errors.strip()[-REPORT_CHARS_MAX:]
        raise RayftError(f"The background server of {root} cannot start: {reason}")


def _await_report(
    starter: subprocess.Popen[str], root: Path, check: Callable[[], None]
) -> tuple[str, str]:
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline:
        with suppress(subprocess.TimeoutExpired):
            return starter.communicate(timeout=POLL_SECONDS)
        check()
    raise RayftError(f"{root} was not open after {START_SECONDS_MAX:.0f} s")


def signal_server(server: Announcement, number: int) -> bool:
    """Signal a background server, and resume it. Returns False if no such process is in reach."""
    import psutil  # imported late, because it is slow to load

    with suppress(psutil.Error):
        process = psutil.Process(server.process)
        if _PROGRAM in process.cmdline():  # the id may be that of another container or host
            process.send_signal(number)
            process.resume()
            return True
    return False


def stop_server(root: Path) -> int | None:
    """Stop a directory's background server, and return its process id; None if none runs.

    Raises ``RayftError``.
    """
    server = announcement(root)
    if server is None or not is_served(root):
        return None
    named = f"Process {server.process} serves {root}"
    if not server.idle_seconds:
        raise RayftError(f"{named}, and is a program that uses shared=True. End that program.")
    is_signalled = signal_server(server, signal.SIGTERM)
    deadline = time.monotonic() + STOP_SECONDS_MAX
    while is_served(root) and (announcement(root) or server).process == server.process:
        if not is_signalled:
            raise RayftError(f"{named} for another user, container or host. Stop it there.")
        if time.monotonic() > deadline:
            raise RayftError(
                f"{named}, and has not ended after {STOP_SECONDS_MAX:.0f} s. You can kill it: all "
                "acknowledged writes are on the disk."
            )
        time.sleep(POLL_SECONDS)
    return server.process
