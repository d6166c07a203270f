"""``FollowJob``: the main loop of a subscriber, which keeps a graph equal to PostgreSQL tables.

``rayft import --follow`` and ``Database.follow`` each run one job in a thread.

The job is a series of *sessions*. Each connects, reads the graph's position, refreshes the graph if
the slot cannot continue from there, and streams. Every failure ends the session, so the job
recovers from all of them in the same way as from a kill.

A *slot* is PostgreSQL's replication slot, which keeps the log that the subscriber has not confirmed
yet. The graph stores its *position* in that log (``position.py``). A *refresh* compares whole
tables with the graph. ``session.py`` has the work of one session.
"""

import shlex
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import Final

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import CopyAbandoned, Interrupted, RefreshNeeded
from rayft.transfer.follow.planning import FollowRequest
from rayft.transfer.follow.position import FencedGraph, stored_positions
from rayft.transfer.follow.progress import FollowProgress
from rayft.transfer.follow.publication import drop_publication, withdraw_unsafe
from rayft.transfer.follow.replication import Replication, is_up, source_errors
from rayft.transfer.follow.reporting import reported
from rayft.transfer.follow.server_settings import server_problems, server_warnings
from rayft.transfer.follow.session import JobContext, Session
from rayft.transfer.follow.slots import check_slot_name, second_slot_name, slot_name
from rayft.transfer.refresh.difference import RefreshOptions

_RETRY_SECONDS: Final = 0.5
# How long a slot may be locked by a subscriber of which this graph knows nothing.
_FOREIGN_LOCK_SECONDS_MAX: Final = 10.0
# How long a subscriber of another address has to show that it is running, by claiming the position.
_RECLAIM_SECONDS: Final = 10.0


class _Stopped(BaseException):
    """Unwinds a job after ``stop``, past all handlers of failures."""


class FollowJob:
    """Follows a source into a graph. Any thread may call ``stop``.

    Args:
        slot: empty for the default name.
        report: gets lines for the user, which quote values only with ``shows_values``.
        connect_timeout: how long the job waits at its start for a source that is down.

    Raises:
        FileProblem: the request names no PostgreSQL, or an option is not valid.
    """

    def __init__(
        self,
        target: JobHandle,
        request: FollowRequest,
        slot: str,
        options: RefreshOptions,
        report: Callable[[str], None],
        *,
        shows_values: bool = False,
        connect_timeout: float = 0.0,
    ) -> None:
        self.address = request.address()
        check_slot_name(slot)
        options.validate()
        self._target = target
        self._slot = slot
        self._may_rename = not slot  # a name that the user has chosen is never changed
        self._connect_deadline = time.monotonic() + connect_timeout
        self._has_connected = False
        self._is_stopping = threading.Event()
        self.progress = FollowProgress(slot, report, shows_values=shows_values)
        self._context = JobContext(request, options, self.address, self.progress)

    def stop(self) -> None:
        """Make ``run`` return soon."""
        self._is_stopping.set()

    def _check_stop(self) -> None:
        if self._is_stopping.is_set():
            raise _Stopped

    def _pause(self) -> None:
        self._is_stopping.wait(_RETRY_SECONDS)
        self._check_stop()

    def run(self) -> None:
        """Follow until ``stop``. Raises what a refresh raises, unless it is transient."""
        with reported(self._target, self._context):
            self._run_sessions()

    def _run_sessions(self) -> None:
        """Run one session after the other, until a stop or an error that is not transient."""
        try:
            while True:
                try:
                    self._run_session()
                except RefreshNeeded as needed:
                    self._context.refresh_reason = str(needed)
                    self.progress.enter("refreshing", str(needed))
                except CopyAbandoned as cause:
                    self.progress.enter("refreshing", f"beginning again: {cause}")
                    self._pause()
                except Interrupted as interruption:
                    self._check_stop()
                    self.progress.set_error(str(interruption))
                    self.progress.enter("reconnecting", str(interruption))
                    self._pause()
                self._check_stop()
        except _Stopped:
            pass
        except Exception as error:
            self.progress.set_error(str(error))
            raise
        finally:
            if self._context.has_slot:
                self.progress.report(self.slot_warning())
            self.progress.enter("stopped")

    def slot_warning(self) -> str:
        return (
            "warning: while no subscriber runs, the source keeps its log for the slot "
            f"{self._slot}, and its disk may fill up. To stop following for good, run: rayft "
            f"import {shlex.quote(str(self.address))} --unfollow --slot {self._slot}"
        )

    def _run_session(self) -> None:
        """Connect, lock the slot, claim the graph's position, and follow until a failure."""
        with source_errors(self.address), closing(self._connect()) as source:
            graph = FencedGraph(self._target, self._slot, self._check_stop)
            self._wait_for_slot_lock(source, graph)
            withdraw_unsafe(source.sql, self._slot)
            stored = graph.claim(str(self.address))
            # The position was stored for another address. Either the source has moved, or another
            # source uses the same slot name.
            if stored.address != str(self.address) and self._is_reclaimed(graph):
                self._switch_slot_name(source, stored.address)
                return
            session = Session(self._context, source, graph, stored)
            session.run(lambda: self.progress.report_once([self.slot_warning()]))

    def _connect(self) -> Replication:
        """Connect to the source. Raises ``Interrupted`` to try again, and else ``FileProblem``.

        A failure is final only if the job has never connected. Even then, a source that is down is
        awaited until ``connect_timeout`` has passed.
        """
        may_wait = not self._has_connected and time.monotonic() < self._connect_deadline
        was_down = may_wait and not is_up(self.address)
        try:
            with ExitStack() as stack:
                if not self._slot:
                    self._set_slot(
                        slot_name(self.address, FencedGraph(self._target, "", self._check_stop))
                    )
                source = stack.enter_context(closing(Replication(self.address, self._slot)))
                if problems := [f"  {one}" for one in server_problems(source.sql, self._slot)]:
                    raise FileProblem("\n".join([f"{self.address} cannot be followed:", *problems]))
                self.progress.report_once(
                    [f"warning: {one}" for one in server_warnings(source.sql)]
                )
                source.connect_sender()
                stack.pop_all()
        except FileProblem as problem:
            if not (self._has_connected or was_down or (may_wait and not is_up(self.address))):
                raise
            raise Interrupted(str(problem).removesuffix(". Nothing was written")) from None
        self._has_connected = True
        return source

    def _set_slot(self, slot: str) -> None:
        self._slot = slot
        self.progress.set_slot(slot)

    def _wait_for_slot_lock(self, source: Replication, graph: FencedGraph) -> None:
        """Wait until no other subscriber has the slot."""
        deadline = time.monotonic() + _FOREIGN_LOCK_SECONDS_MAX
        while not source.lock():
            self._pause()  # the previous session of this job may still be ending
            if source.lock():
                return
            # If this graph has a position for the slot, wait as a spare for its subscriber.
            if stored := stored_positions(graph).get(self._slot):
                self._context.refresh_reason = ""
                self._context.has_slot = False
                self.progress.set_dead_letters(
                    stored.dead_letter_count, tuple(stored.dead_letter_names)
                )
                self.progress.enter("waiting", f"another subscriber has the slot {self._slot}")
            elif time.monotonic() > deadline:
                raise FileProblem(
                    f"a subscriber of another graph has the slot {self._slot}. Give each graph "
                    f"its own, with {option('slot', 'NAME')}"
                )

    def _is_reclaimed(self, graph: FencedGraph) -> bool:
        """Whether another running subscriber claims the graph's position back from this one.

        This job holds the slot's lock, so such a subscriber must follow another server. Waiting for
        it is the only way to tell that from a source that has moved to a new address, because
        copies of a server have the same identifier.
        """
        deadline = time.monotonic() + _RECLAIM_SECONDS
        while graph.has_claim():
            if time.monotonic() > deadline:
                return False
            self._pause()
        return True

    def _switch_slot_name(self, source: Replication, other: str) -> None:
        """Switch to a second slot name, because another source's subscriber uses this one."""
        if not self._may_rename:
            raise FileProblem(
                f"this graph follows {other} through a slot that is also called {self._slot}. "
                f"Give each source its own name, with {option('slot', 'NAME')}"
            )
        source.drop_slot()
        drop_publication(source.sql, self._slot)
        self._may_rename = False
        self._context.has_slot = False
        self._set_slot(second_slot_name(self._slot, self.address))
        self.progress.report(f"note: the graph also follows {other}, so this slot is {self._slot}")
