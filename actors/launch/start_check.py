"""Checks that a running host could start again, before anything is stopped for a restart.

Whatever a start reads may vanish or change while the host runs. So the check is a *rehearsal* of
the start: a new process runs the host's own command with ``--check_only``, in the environment of
the first start. It runs the installed version, and ends with the start's own error message.

A rehearsal precedes each restart. For ``rayft status``, one also follows each change of the files
that the command names, and a timer covers the rest, such as expiry dates and host names.

A rehearsal that is killed or takes too long has no result: the host may only be busy. No restart
follows it, but ``rayft status`` hears of it only if the next one has no result either.

A *full* rehearsal also imports Ray and the server's code, which takes seconds and much memory. It
is made when the installation has changed, and before a planned restart unless memory is scarce.
"""

import os
import signal
import stat
import subprocess
import sys
import sysconfig
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from rayft._lazy_modules import was_reinstalled
from rayft.actors.launch.ray_token import held_token

STARTED_ANEW = "RAYFT_STARTED_ANEW"  # this variable holds the reason for a command's re-exec
# Its values in a rehearsal. With any value, a release skips the check of the ports that we hold.
REHEARSAL = "REHEARSAL"
FULL_REHEARSAL = "FULL_REHEARSAL"
# In a rehearsal, this variable holds the random id of the directory that the server has opened.
RUNNING_DIRECTORY = "RAYFT_RUNNING_DIRECTORY"
POLL_SECONDS = 1.0
# The intervals between rehearsals while no file changes: after a success, and after a failure.
REPEAT_SECONDS = 600.0
RETRY_SECONDS = 30.0
REHEARSAL_SECONDS_MAX = 120.0
MESSAGE_CHARS_MAX = 600
_WAKE_SECONDS = 0.2
_TOO_SLOW = f"the trial start on its host did not finish within {REHEARSAL_SECONDS_MAX:g} s"
_KILLED = "the trial start on its host was killed, probably for lack of memory"

_Signature = tuple[object, ...]


class StartCheck:
    """Checks in a child process that this host could start again. Thread-safe.

    Args:
        command: the program and the arguments of the next start.
        environment: the variables of the next start.
        paths: what the start reads, besides the files in its arguments and Ray's variables.
        stopped: when set, ends ``watch`` and any rehearsal.
        has_spare_memory: whether a full rehearsal fits beside the running servers.
    """

    def __init__(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        paths: Sequence[Path],
        stopped: threading.Event,
        *,
        has_spare_memory: bool = True,
    ) -> None:
        self._command = command
        self._environment = environment
        self._stopped = stopped
        self._has_spare_memory = has_spare_memory
        # Any argument, or value after "=", may be a file. Those that are none never change.
        words = [word.partition("=")[2] or word for word in command]
        words += [value for name, value in environment.items() if name.startswith("RAY_TLS_")]
        self._paths = [*map(os.path.expanduser, words), *map(str, paths)]
        self._lock = threading.Lock()
        self._checked = self._signature()  # as of the last rehearsal
        self._checked_at = time.monotonic()
        # The installation that is known to work; None after a failed full rehearsal.
        self._sound_installation: _Signature | None = _installation()
        self._lacks_result = False  # whether the last rehearsal had none
        self.running_directory = ""  # see ``RUNNING_DIRECTORY``
        self.problem = ""  # why the last rehearsal has failed

    def watch(self, report: Callable[[str], None]) -> None:
        """Keep ``problem`` up to date, and report its changes, until the command stops."""
        signature = self._checked
        reported = ""
        while not self._stopped.wait(POLL_SECONDS):
            previous = signature
            signature = self._signature()
            pause = RETRY_SECONDS if self.problem or self._lacks_result else REPEAT_SECONDS
            is_due = signature != self._checked or time.monotonic() > self._checked_at + pause
            if is_due and signature == previous:  # files that are still being replaced would fail
                self.rehearse(is_routine=True)
            if self.problem != reported and not self._stopped.is_set():
                reported = self.problem
                report(
                    f"warning: this host {reported}" if reported else "this host can start again"
                )

    def rehearse(self, *, is_planned_restart: bool = False, is_routine: bool = False) -> str:
        """Rehearse the start now, and return ``problem``: "" if it has succeeded."""
        with self._lock:
            self._checked = self._signature()
            installed = _installation()
            is_wanted = is_planned_restart and self._has_spare_memory
            is_full = is_wanted or installed != self._sound_installation
            failure = self._run(FULL_REHEARSAL if is_full else REHEARSAL)
            # One routine rehearsal without a result leaves ``problem`` as it was.
            is_excused = is_routine and not self._lacks_result
            self._lacks_result = failure in (_TOO_SLOW, _KILLED)
            if is_full and not self._lacks_result:
                self._sound_installation = None if failure else installed
            self._checked_at = time.monotonic()
            if self._lacks_result and is_excused:
                return self.problem
            text = " ".join(failure.split())[:MESSAGE_CHARS_MAX]
            self.problem = text and f"would not start again: {text}"
            return self.problem

    def _run(self, kind: str) -> str:
        """Run one rehearsal, and return its error message."""
        variables = {**held_token(), STARTED_ANEW: kind, RUNNING_DIRECTORY: self.running_directory}
        try:
            process = subprocess.Popen(  # noqa: S603  # our own argument list, no shell
                [*self._command, "--check_only"],
                env={**self._environment, **variables},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                start_new_session=True,  # Ctrl-C is for the command
                text=True,
                errors="replace",
            )
        except OSError as error:
            return f"{self._command[0]} cannot be run: {error.strerror}"
        with suppress(OSError):  # if memory runs out, Linux is to end this process first
            Path(f"/proc/{process.pid}/oom_score_adj").write_text("1000", "ascii")
        # Waits are counted instead of seconds, because the whole host may be paused.
        for _ in range(round(REHEARSAL_SECONDS_MAX / _WAKE_SECONDS)):
            if self._stopped.is_set():
                break
            with suppress(subprocess.TimeoutExpired):
                output = process.communicate(timeout=_WAKE_SECONDS)[1]
                return _message(process.returncode, output)
        process.kill()
        with suppress(subprocess.TimeoutExpired):  # it may hang on a disk
            process.communicate(timeout=POLL_SECONDS)
        return _TOO_SLOW

    def _signature(self) -> _Signature:
        """A fingerprint of the start's files, which changes whenever they do."""
        working_directory = None
        with suppress(OSError):
            working_directory = os.getcwd()
        return working_directory, _installation(), *map(_file_signature, self._paths)


def _message(status: int, output: str) -> str:
    """The essential part of a rehearsal's error output; "" after a success."""
    if not status:
        return ""
    if status == -signal.SIGKILL:
        return _KILLED
    lines = output.strip().splitlines()
    if not lines:
        return f"the trial start on its host exited with status {status}"
    if "Traceback (most recent call last):" in lines:
        return f"{lines[-1]}. Check the installation of Rayft."
    text = output.strip().removeprefix("rayft: ").removeprefix("memgraph_ha: ")
    return text.replace("\n  To fix", ". To fix")


def _installation() -> _Signature:
    """A fingerprint of Python and its packages. Each installation changes a folder of packages."""
    folders = sorted({sysconfig.get_path("purelib"), sysconfig.get_path("platlib")})
    changes = (_file_signature(folder, with_entries=True) for folder in folders)
    return was_reinstalled(), _file_signature(sys.executable), *changes


def _file_signature(path: str, *, with_entries: bool = False) -> _Signature:
    try:
        status = os.stat(path)
    except OSError, ValueError:
        return ()
    if stat.S_ISDIR(status.st_mode) and not with_entries:
        return status.st_dev, status.st_ino, status.st_mode, status.st_uid
    return status.st_ino, status.st_size, status.st_ctime_ns
