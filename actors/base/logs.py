"""Logging for actors: JSON lines, written to a rotating file in the data directory.

Query texts, parameters and credentials never go into this log. The audit log and the query log,
which have files of their own (``event_file``), show texts only with their values masked.

A line that repeats within a minute is suppressed. Its next occurrence after that reports the number
of repetitions as ``repeated``.

Modules write to ``log``. A database that runs in a user's process must leave that program's logging
alone, so its threads have a log of their own (``use_own_log``), which ``new_thread`` passes on.
"""

import json
import logging
import os
import queue
import sys
import threading
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cachetools import LRUCache

from rayft.actors.base.open_directory import DIRECTORY_MODE, OpenDirectory

if TYPE_CHECKING:
    from structlog.typing import EventDict


# The size at which a log file is rotated, and the number of old files kept. They cover some days.
LOG_BYTES_MAX = 10 * 2**20
LOG_FILES_KEPT = 2
# How long a thread waits for its line to be written. It is well below an election timeout.
WRITE_SECONDS_MAX = 0.3
# The most lines that are kept while the disk hangs. Further ones are dropped.
WAITING_LINES_MAX = 1_000
_LOG_MODE = 0o666  # the umask applies, so an operator can give a log collector access
REPEATED_SECONDS = 60.0
# How many distinct lines are remembered to detect repetitions. The oldest is forgotten first.
REPEATED_MAX = 200


class _RotatingFile:
    """A log file that is rotated when it is full. The most recent old files are kept.

    With ``files_kept=None``, another process rotates the file, and this object only reopens it. The
    handlers of ``logging`` are not used because they rotate by path, and after a rename that path
    may hold another database's logs.
    """

    def __init__(self, path: Path, files_kept: int | None = LOG_FILES_KEPT) -> None:
        path.parent.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
        self._folder = OpenDirectory(path.parent)
        self._name = path.name
        self._files_kept = files_kept
        self._open()

    def _open(self) -> None:
        """Open the file and keep it open, so that a process without free descriptors can log."""
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        self._descriptor = self._folder.descriptor(self._name, flags, _LOG_MODE)
        self._status = os.fstat(self._descriptor)

    def write(self, text: str) -> None:
        data = text.encode("utf-8", "backslashreplace")
        try:
            status = self._folder.stat(self._name)
            is_current = os.path.samestat(status, self._status)
            size = status.st_size
        except FileNotFoundError:
            is_current = False
            size = 0
        if self._files_kept and size and size + len(data) >= LOG_BYTES_MAX:
            self._rotate(self._files_kept)
            is_current = False
        if not is_current:
            # The file was rotated or removed, by this process or another one.
            last = self._descriptor
            self._open()
            os.close(last)
        while data:
            data = data[os.write(self._descriptor, data) :]

    def _rotate(self, files_kept: int) -> None:
        for number in reversed(range(files_kept)):
            newer = f"{self._name}.{number}" if number else self._name
            with suppress(FileNotFoundError):
                self._folder.rename(newer, f"{self._name}.{number + 1}")

    def close(self) -> None:
        """Close the file. Later writes raise ``OSError``."""
        self._folder.close()
        os.close(self._descriptor)


class _DetachedFile:
    """Writes lines in a thread of its own, so that a hung disk does not stop whoever logs.

    A server must still answer, and hand over the leadership. While the disk works, ``write`` waits
    for its line, so that a process can log why it ends. One thread at a time may call it.
    """

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._lines: queue.Queue[tuple[str, threading.Event]] = queue.Queue(WAITING_LINES_MAX)
        self._last_written = threading.Event()
        self._last_written.set()
        threading.Thread(target=self._run, name="log-file", daemon=True).start()

    def write(self, text: str) -> None:
        # If the previous line is still unwritten, the disk hangs, so do not wait again.
        is_behind = not self._last_written.is_set()
        written = threading.Event()
        with suppress(queue.Full):
            self._lines.put_nowait((text, written))
            self._last_written = written
            written.wait(0 if is_behind else WRITE_SECONDS_MAX)

    def _run(self) -> None:
        while True:
            text, written = self._lines.get()
            with suppress(OSError):  # the disk is full, and there is no other place to say so
                self._write(text)
            written.set()


def event_file(
    path: Path, server_id: int, files_kept: int | None = LOG_FILES_KEPT
) -> Callable[[dict[str, Any]], None]:
    """Return a thread-safe function that appends an event to a rotating file as a line of JSON.

    With ``files_kept=None``, another process rotates the file, and this one reopens it.
    """
    return partial(_append, logging.StreamHandler(_RotatingFile(path, files_kept)), server_id)


def _append(file: logging.Handler, server_id: int, event: dict[str, Any]) -> None:
    now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    fields = {"timestamp": now, "server_id": server_id, **event}
    file.handle(
        logging.makeLogRecord({"msg": json.dumps(fields, ensure_ascii=False, default=repr)})
    )


class Repetitions:
    """A structlog processor that suppresses repeated events. Thread-safe."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        # When each message was logged, and its repeats since.
        self._recent: LRUCache[str, tuple[float, int]] = LRUCache(REPEATED_MAX)

    def __call__(self, _logger: Any, method: str, event: EventDict) -> EventDict:
        if not self.admits(method, event):
            from structlog import DropEvent

            raise DropEvent
        return event

    def admits(self, method: str, event: EventDict) -> bool:
        """Whether to write an event. Sets ``event["repeated"]`` if duplicates were suppressed."""
        if event.get("exc_info"):
            return True  # never suppressed: equal events may carry different exceptions
        key = f"{method} {event!r}"
        now = self._clock()
        with self._lock:
            logged_at, suppressed = self._recent.get(key, (-REPEATED_SECONDS, 0))
            is_repetition = now - logged_at < REPEATED_SECONDS
            self._recent[key] = (logged_at, suppressed + 1) if is_repetition else (now, 0)
        if suppressed and not is_repetition:
            event["repeated"] = suppressed
        return not is_repetition


class OwnLog:
    """A log file that is independent of the process's logging configuration. Thread-safe."""

    def __init__(self, path: Path, server_id: int) -> None:
        self._file = logging.StreamHandler(_RotatingFile(path))
        # The default handler would print to stderr.
        self._file.handleError = lambda record: None  # type: ignore[method-assign]
        self._server_id = server_id
        self._repetitions = Repetitions()

    def append(self, event: dict[str, Any]) -> None:
        """Write an event as it is."""
        _append(self._file, self._server_id, event)

    def write(self, level: str, event: str, /, **fields: Any) -> None:
        """Write the line that structlog's method ``level`` would write."""
        fields["event"] = event
        if level == "exception":
            level = "error"
            fields = {"exc_info": True, **fields}
        if not self._repetitions.admits(level, fields):
            return
        if error := fields.pop("exc_info", None):
            error = error if isinstance(error, BaseException) else sys.exception()
            fields["exception"] = "".join(traceback.format_exception(error))
        self.append({"level": level, **fields})

    def close(self) -> None:
        self._file.acquire()
        try:
            self._file.stream.close()
        finally:
            self._file.release()


class _ThreadLogger(threading.local):
    """Holds the log to which the current thread writes."""

    own_log: OwnLog | None = None


class _LoggerProxy:
    """A stand-in for a structlog logger, which forwards each call to the current thread's log."""

    def __getattr__(self, level: str) -> Callable[..., None]:
        if level.startswith("_"):
            raise AttributeError(level)
        own = _current.own_log
        return partial(own.write, level) if own else getattr(_process_log(), level)


def _process_log() -> Any:
    import structlog

    return structlog.get_logger()


_current = _ThreadLogger()
log = _LoggerProxy()


def use_own_log(own_log: OwnLog | None) -> OwnLog | None:
    """Direct the calling thread's logging to ``own_log``, or with None to the process's log.

    Returns the previous setting.
    """
    before = _current.own_log
    _current.own_log = own_log
    return before


def current_own_log() -> OwnLog | None:
    return _current.own_log


def new_thread(name: str, task: Callable[[], None]) -> threading.Thread:
    """Make a daemon thread that logs where the calling thread does. It is not started yet."""
    own_log = _current.own_log

    def run() -> None:
        use_own_log(own_log)
        task()

    return threading.Thread(target=run, name=name, daemon=True)


def configure_logs(path: Path, server_id: int) -> None:
    """Direct all output of ``structlog`` and ``logging`` to the rotating file at ``path``."""
    import structlog

    handler = logging.StreamHandler(_DetachedFile(_RotatingFile(path).write))
    logging.basicConfig(level=logging.INFO, handlers=[handler], format="%(message)s", force=True)
    logging.getLogger("urllib3").setLevel(logging.ERROR)  # its warnings quote URLs with secrets
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            Repetitions(),
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt="iso", utc=True),
            structlog.processors.format_exc_info,
            structlog.processors.JSONRenderer(),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(logging.INFO),
        logger_factory=structlog.stdlib.LoggerFactory(),
        cache_logger_on_first_use=True,
    )
    structlog.contextvars.bind_contextvars(server_id=server_id)
