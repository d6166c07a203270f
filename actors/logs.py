"""Logs of an actor's process: JSON lines into a rotating file of its data directory.

Query texts, parameters and credentials never go into this log. The audit log and the query log,
which have files of their own (``event_file``), show texts only with their values masked.

The same line again within a minute is left out. The next one after that says how often it was so,
as ``repeated``.
"""

from __future__ import annotations

import json
import logging
import threading
import time
from collections.abc import Callable
from datetime import UTC, datetime
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Any

import structlog
from structlog.typing import EventDict

__all__ = ["Repetitions", "configure_logs", "event_file"]

# Two old files and the current one: enough to look back some days, bounded.
LOG_BYTES_MAX = 10 * 2**20
LOG_FILES_KEPT = 2
REPEATED_SECONDS = 60.0
# Lines that are remembered; the oldest is forgotten first.
REPEATED_MAX = 200


def _rotating_file(path: Path, files_kept: int = LOG_FILES_KEPT) -> RotatingFileHandler:
    """A file that begins anew when it is full, while the newest old ones are kept."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return RotatingFileHandler(
        path, maxBytes=LOG_BYTES_MAX, backupCount=files_kept, encoding="utf-8"
    )


def event_file(
    path: Path, server_id: int, files_kept: int = LOG_FILES_KEPT
) -> Callable[[dict[str, Any]], None]:
    """Return a thread-safe function that appends an event to a rotating file as a line of JSON."""
    handler = _rotating_file(path, files_kept)

    def write(event: dict[str, Any]) -> None:
        now = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        text = json.dumps({"timestamp": now, "server_id": server_id, **event}, ensure_ascii=False)
        handler.handle(logging.makeLogRecord({"msg": text}))

    return write


class Repetitions:
    """A processor of structlog that leaves out what was just said. Thread-safe."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._said: dict[str, tuple[float, int]] = {}  # when, and how often since

    def __call__(self, _logger: Any, method: str, event: EventDict) -> EventDict:
        if event.get("exc_info"):
            return event  # the next one may be another error
        key = f"{method} {event!r}"
        now = self._clock()
        with self._lock:
            when, count = self._said.pop(key, (-REPEATED_SECONDS, 0))
            again = now - when < REPEATED_SECONDS
            self._said[key] = (when, count + 1) if again else (now, 0)
            if len(self._said) > REPEATED_MAX:
                del self._said[next(iter(self._said))]
        if again:
            raise structlog.DropEvent
        if count:
            event["repeated"] = count
        return event


def configure_logs(path: Path, server_id: int) -> None:
    """Send everything that structlog and logging say to ``path``."""
    handler = _rotating_file(path)
    logging.basicConfig(level=logging.INFO, handlers=[handler], format="%(message)s", force=True)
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
