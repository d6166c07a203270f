"""``FollowJob``: the loop that imports a source, and then applies its changes.

The job is a series of *sessions*. Each connects, reads the graph's position, refreshes the graph if
the slot cannot continue from there, and streams. Every failure ends the session, so the job
recovers from all of them in the same way as from a kill.
"""

from __future__ import annotations

import shlex
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from typing import Final

from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.follow.applier import Applier
from rayft.actors.tools.transfer.follow.errors import Interrupted, RefreshNeeded
from rayft.actors.tools.transfer.follow.position import (
    FencedGraph,
    FollowTarget,
    StoredPosition,
    forget_position,
    stored_positions,
)
from rayft.actors.tools.transfer.follow.progress import FollowProgress
from rayft.actors.tools.transfer.follow.publication import (
    drop_publication,
    server_problems,
    server_warnings,
)
from rayft.actors.tools.transfer.follow.replication import Replication, source_errors
from rayft.actors.tools.transfer.follow.snapshot import MakePlan, SourceSnapshot
from rayft.actors.tools.transfer.follow.stream import ChangeStream, FollowedPlan
from rayft.actors.tools.transfer.mapping.description import describe
from rayft.actors.tools.transfer.plan import ImportPlan
from rayft.actors.tools.transfer.refresh.run import RefreshOptions, refresh_plan, tables_to_refresh
from rayft.actors.tools.transfer.sources.address import SourceAddress

__all__ = ["FollowJob"]

_RETRY_SECONDS: Final = 0.5
# How long a slot may be locked by a follower of which this graph knows nothing.
_STRANGER_SECONDS_MAX: Final = 10.0
_READINGS_MAX: Final = 3  # how often in a row the source's tables may be unfit or unreadable


class _Stopped(BaseException):
    """Unwinds a job after ``stop``, past all handlers of failures."""


class FollowJob:
    """Follows ``address`` into a graph. ``report`` gets lines for the user.

    Any thread may call ``stop``.
    """

    def __init__(
        self,
        target: FollowTarget,
        address: SourceAddress,
        slot: str,
        make_plan: MakePlan,
        options: RefreshOptions,
        report: Callable[[str], None],
    ) -> None:
        options.validate()
        self._target, self._address, self._slot = target, address, slot
        self._make_plan, self._options = make_plan, options
        self._graph = FencedGraph(target, slot, self._check_stop)
        self._source: Replication | None = None
        self._followed: FollowedPlan | None = None
        self._refresh_reason = ""
        self._failed_readings = 0
        self._has_slot = False  # whether the source keeps its log for this job
        self._is_stopping = threading.Event()
        self.progress = FollowProgress(slot, report)

    def stop(self) -> None:
        """Make ``run`` return soon."""
        self._is_stopping.set()
        if self._source and self.progress.status().state == "refreshing":
            self._source.cancel()  # a new slot waits for the source's open transactions

    def _check_stop(self) -> None:
        if self._is_stopping.is_set():
            raise _Stopped

    def _pause(self) -> None:
        self._is_stopping.wait(_RETRY_SECONDS)
        self._check_stop()

    def run(self) -> None:
        """Follow until ``stop``. Raises what a refresh raises, if the cause will not pass."""
        try:
            while True:
                try:
                    self._session()
                except RefreshNeeded as needed:
                    self._refresh_reason = str(needed)
                    self.progress.enter("refreshing", self._refresh_reason)
                except Interrupted as interruption:
                    self._check_stop()
                    self.progress.enter("reconnecting", str(interruption))
                    self._pause()
                self._check_stop()
        except (_Stopped, FileProblem):
            if not self._is_stopping.is_set():  # a cancelled statement fails in many ways
                raise
        finally:
            if self._has_slot:
                self.progress.report(self.slot_warning())
            self.progress.enter("stopped")

    def slot_warning(self) -> str:
        return (
            "warning: while no follower runs, the source keeps its log for the slot "
            f"{self._slot}, and its disk may fill up. To stop following for good, run: rayft "
            f"import {shlex.quote(str(self._address))} --unfollow --slot {self._slot}"
        )

    def _session(self) -> None:
        with source_errors(self._address), closing(self._connect()) as source:
            self._lock(source)
            stored = self._graph.claim()
            position = self._resume(source, stored) or self._refresh(source, stored)
            assert self._followed is not None
            self._followed.applier.check_privileges(self._graph)
            stream = ChangeStream(source, self._graph, self._followed, self.progress, position)
            self.progress.report_once([self.slot_warning()])
            self.progress.enter("following")
            while not self._is_stopping.is_set():
                stream.step()

    def _connect(self) -> Replication:
        """Connect to the source. Only the first time is a failure final."""
        try:
            with ExitStack() as stack:
                source = stack.enter_context(closing(Replication(self._address, self._slot)))
                if problems := [f"  {one}" for one in server_problems(source.sql, self._slot)]:
                    raise FileProblem(
                        "\n".join([f"{self._address} cannot be followed:", *problems])
                    )
                self.progress.report_once(
                    [f"warning: {line}" for line in server_warnings(source.sql)]
                )
                source.connect_sender()
                stack.pop_all()
        except FileProblem as problem:
            if self._source is None:
                raise
            raise Interrupted(str(problem).removesuffix(". Nothing was written")) from None
        self._source = source
        return source

    def _lock(self, source: Replication) -> None:
        """Wait until no other follower has the slot."""
        deadline = time.monotonic() + _STRANGER_SECONDS_MAX
        while not source.lock():
            self._pause()  # the previous session of this job may still be ending
            if source.lock():
                return
            if self._slot in stored_positions(self._graph):
                self._refresh_reason, self._has_slot = "", False
                self.progress.enter("waiting", f"another follower has the slot {self._slot}")
            elif time.monotonic() > deadline:
                raise FileProblem(
                    f"a follower of another graph has the slot {self._slot}. Give each graph its "
                    "own, with --slot NAME"
                )

    def _resume(self, source: Replication, stored: StoredPosition) -> int:
        """Return the position from which the slot can continue, or 0 if a refresh is needed."""
        history, log_end = source.identify()
        slot_position = source.slot_position()
        self._has_slot = slot_position is not None
        if not stored.history:
            reason = "this is the first import"
        elif stored.history != history or stored.position > log_end:
            reason = "the source was restored or replaced"
        elif not stored.position:
            reason = "an earlier refresh did not end"
        elif slot_position is None:
            reason = "the slot was lost"
        elif slot_position > stored.position:
            reason = "the graph is older than the slot"
        elif self._refresh_reason or self._knows(source, stored.digest):
            reason = ""
        else:
            reason = "the mapping or the tables may have changed, or rows were skipped"
        self._refresh_reason = self._refresh_reason or reason
        return 0 if self._refresh_reason else stored.position

    def _knows(self, source: Replication, digest: str) -> bool:
        """Whether this job has, or can make without rows, the plan with the given digest."""
        if digest and not (self._followed and self._followed.digest == digest):
            # A proposal may need rows. The refresh reports a problem that is real.
            outline = SourceSnapshot(source, self._graph, creates_slot=False)
            with suppress(FileProblem), outline:
                self._followed = self._keep(outline, self._make_plan(self._graph, outline))
        return self._followed is not None and self._followed.digest == digest

    def _keep(self, snapshot: SourceSnapshot, plan: ImportPlan) -> FollowedPlan:
        plan = replace(plan, tables=tables_to_refresh(self._graph, plan)).fitted_to(self._graph)
        applier = Applier(snapshot.followed(plan), {} if self._options.skip_missing_nodes else None)
        return FollowedPlan(applier, snapshot.plan_digest(plan), snapshot.watch())

    def _refresh(self, source: Replication, stored: StoredPosition) -> int:
        """Replace the slot, make the graph equal to its snapshot, and return its position."""
        self.progress.enter("refreshing", self._refresh_reason)
        with self._graph.writing():
            self._graph.store(position=0, files=str(self._address))
        snapshot = SourceSnapshot(source, self._graph, creates_slot=True)
        try:
            with snapshot:
                self._refresh_from(source, snapshot, stored)
        except BaseException as error:
            # The next session needs a new slot anyway. Until then, this one would only keep log.
            with suppress(Exception):
                source.release_snapshot()  # fails if the lock is lost, and with it the slot
                source.drop_slot()
                self._has_slot = False
                if not stored.history and not isinstance(error, Interrupted):
                    drop_publication(source.sql, self._slot)
                    forget_position(self._target, self._slot)
            raise
        self._refresh_reason, self._has_slot, self._failed_readings = "", True, 0
        self.progress.count_refresh()
        return snapshot.position

    def _read(self, source: Replication, snapshot: SourceSnapshot, *, is_first: bool) -> ImportPlan:
        """Copy the snapshot. A failure is retried, because a migration may have caused it."""
        try:
            return self._make_plan(self._graph, snapshot)
        except FileProblem as problem:
            source.release_snapshot()  # if the source is gone, that is the cause
            self._failed_readings += 1
            if is_first or self._failed_readings >= _READINGS_MAX:
                raise
            raise Interrupted(str(problem)) from None

    def _refresh_from(
        self, source: Replication, snapshot: SourceSnapshot, stored: StoredPosition
    ) -> None:
        plan = self._read(source, snapshot, is_first=not stored.history)
        source.release_snapshot()
        history, _ = source.identify()
        if not stored.history:  # later samples of the rows would only pile up in a service's log
            self.progress.report_once([line for table in plan.tables for line in describe(table)])
        self.progress.report_once([f"note: {note}" for note in plan.notes])
        followed = self._keep(snapshot, plan)
        owned = followed.applier.patterns()
        self._graph.refuse_rivals(owned)
        # The guard is against a wrong source. What the same source has deleted is always deleted.
        options = self._options
        if stored.history == history:
            options = replace(options, max_removed=1.0, is_followed=True)
        with self._graph.writing(is_atomic=False):
            summary = refresh_plan(self._graph, plan, options, lambda rows: self._check_stop())
            digest = "" if summary.skipped else followed.digest
            self._graph.store(
                position=snapshot.position, digest=digest, history=history, owns=owned
            )
        if summary.skipped:
            followed.applier.find_missing_nodes(self._graph)
        self._followed = followed
        self.progress.report_once([f"note: {note}" for note in plan.late_notes()])
        self.progress.report(str(summary))
