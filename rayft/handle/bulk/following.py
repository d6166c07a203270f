"""Implements ``Database.follow``, ``unfollow`` and ``wait_for_lsn``, for PostgreSQL sources.

``start_following`` runs the subscriber of ``rayft import --follow`` (``transfer/follow/``) in a
background thread, on the handle's connections. The public ``Follower`` wraps that ``FollowThread``.
The subscriber's messages go to a logger, and the error that ends it is raised in the user's thread
by ``stop`` or ``catch_up``.
"""

from __future__ import annotations

import logging
import threading
import warnings
from collections.abc import Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any, Final

from rayft.client.cancellation import check_not_cancelled
from rayft.client.job_handle import JobHandle
from rayft.frames.frame import FrameError
from rayft.handle.bulk.file_import import follow_request, public_errors
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.job import FollowJob
from rayft.transfer.follow.pgoutput import lsn_number
from rayft.transfer.follow.position import StoredPosition
from rayft.transfer.follow.slots import LogMarker, unfollow, wait_for_position
from rayft.transfer.refresh.difference import RefreshOptions

if TYPE_CHECKING:
    from rayft.handle.database import Database

_POLL_SECONDS: Final = 0.1
# A statement that waits for a lost cluster ends later. The thread then writes nothing more.
_STOP_SECONDS_MAX: Final = 30.0

_log = logging.getLogger("rayft.follow")


class FollowThread:
    """Runs a ``FollowJob`` in a thread, and keeps the error that ends the job."""

    def __init__(self, db: Database, job: FollowJob, *, warns: bool) -> None:
        self._db = db
        self.job = job
        self._warns = warns
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._run, name="rayft-follow", daemon=True)

    def _run(self) -> None:
        try:
            with public_errors():
                self.job.run()
        except Exception as error:  # it is raised in the user's thread
            self._error = error
            _log.error("the subscriber has stopped: %s", error)

    def start(self) -> None:
        self._thread.start()
        try:
            while not self.job.progress.has_begun.wait(_POLL_SECONDS):
                check_not_cancelled()
        except BaseException:
            self.job.stop()
            raise
        if self.job.progress.status().state == "stopped":
            self.stop()

    def stop(self) -> None:
        self.job.stop()
        self._thread.join(_STOP_SECONDS_MAX)
        error = self._error
        self._error = None
        if error is not None:
            raise error

    def catch_up(self, timeout: float) -> int:
        def check() -> None:
            check_not_cancelled()
            if self.job.progress.status().state == "stopped":
                self.stop()
                raise FrameError("the subscriber has stopped. Call follow again to continue")

        slot = self.job.progress.status().slot
        with public_errors():
            marker = LogMarker(self.job.address, slot)

        def is_confirmed() -> bool:
            return marker.is_confirmed() and self.job.progress.status().state != "refreshing"

        with closing(marker):
            stored = wait_for_position(
                self._db, marker.position, slot, timeout, check, is_confirmed
            )
        return _warn_of_dead_letters(stored) if self._warns else stored.dead_letter_count


def _warn_of_dead_letters(stored: StoredPosition) -> int:
    """Warn of the rows that the subscriber could not apply, and return their number."""
    if stored.dead_letter_count:
        count = stored.dead_letter_count
        heading = f"the graph lacks {count:,} rows, references or tables (dead letters):"
        warnings.warn("\n  ".join([heading, *stored.dead_letter_names]), stacklevel=4)
    return stored.dead_letter_count


def _report(line: str) -> None:
    is_warning = line.startswith(("warning: ", "reconnecting: ", "waiting: "))
    _log.log(logging.WARNING if is_warning else logging.INFO, "%s", line)


def start_following(
    db: Database,
    source: str,
    slot: str,
    given: Mapping[str, Any],
    guards: RefreshOptions,
    connect_timeout: float,
) -> FollowThread:
    """Start a subscriber, for ``Database.follow``."""
    with public_errors():
        request = follow_request("follow", source, given)
        target = JobHandle(db, "follow")
        job = FollowJob(target, request, slot, guards, _report, connect_timeout=connect_timeout)
    thread = FollowThread(db, job, warns=not guards.skip_missing_nodes)
    thread.start()
    return thread


def end_following(db: Database, source: str, slot: str, given: Mapping[str, Any]) -> str:
    """Remove a slot, for ``Database.unfollow``."""
    with public_errors():
        return unfollow(
            follow_request("unfollow", source, given).address(), slot, JobHandle(db, "follow")
        )


def wait_for_lsn(db: Database, lsn: str, slot: str, timeout: float) -> int:
    try:
        position = lsn_number(str(lsn))
    except ValueError:
        raise FrameError(f"lsn must be a position such as '0/16B3748', not {lsn!r}") from None
    try:
        stored = wait_for_position(db, position, slot, timeout, check_not_cancelled)
    except FileProblem as problem:
        raise FrameError(str(problem)) from None
    return _warn_of_dead_letters(stored)
