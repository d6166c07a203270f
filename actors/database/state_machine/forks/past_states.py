"""Builds the past graph versions that time-travel requests read (``past/DESIGN.md``).

States are built in a query thread, one at a time. So requests for the same state share one
replay, and a request for a later state can begin from an earlier one. After a step of the clock, a
moment is first resolved to a bookmark, in the same way.

A *position* is a bookmark (a log index) or a *moment* (a timestamp). A *step* of the clock is a
jump of the leader's wall clock, after which timestamps no longer order the states.

The entry point is ``PastStates.request``. For example, ``CREATE BRANCH ... AS OF`` calls it with a
position. If no cached state matches, a ``ReplayPlan`` replays recorded writes onto a stored graph,
and the request is then served again from the cache.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from typing import Final, NamedTuple

from rayft.actors.base.confinement import MACHINE, any_thread, confined_to
from rayft.actors.database.databases.positions import PastPosition
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.past.pasts import Pasts
from rayft.actors.database.past.states import PastState, ReplayPlan, RetentionWindow, not_kept
from rayft.actors.database.state_machine.forks.background_work import BackgroundWork
from rayft.actors.database.state_machine.log_commands import RestoreEnded, class_of
from rayft.actors.database.state_machine.progress import Progress
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

WAITING_MAX: Final = 1_024
# Resolving a moment reads journals, so the last results are kept. A running clock may show a moment
# again, and so they are kept only briefly.
_RESOLVED_MAX: Final = 16
_RESOLVED_SECONDS: Final = 5.0


class _PastStateRequest(NamedTuple):
    context: RequestContext
    database: ServerDatabase
    position: PastPosition
    then: Callable[[PastState], None]


@confined_to(MACHINE)
class PastStates:
    """Finds or builds past versions of a graph, and queues the requests that wait for them.

    ``window`` returns a database's time-travel range, or None if it keeps no history.
    """

    def __init__(
        self,
        progress: Progress,
        pasts: Pasts,
        window: Callable[[ServerDatabase], RetentionWindow | None],
        background_work: BackgroundWork,
        responder: Responder,
        runtime: Runtime,
    ) -> None:
        self._progress = progress
        self._pasts = pasts
        self.window_of = window
        self._background_work = background_work
        self._responder = responder
        self._runtime = runtime
        self._waiting: deque[_PastStateRequest] = deque()
        self._is_building = False
        # By database number and moment: the bookmark, and the time until which it is used.
        self._resolved: dict[tuple[int, int], tuple[PastPosition, float]] = {}

    @any_thread
    def is_settled(self, database: ServerDatabase, position: PastPosition) -> bool:
        """Whether the state at ``position`` is final, because a later write is already applied."""
        window = self.window_of(database)
        if window is None or not (position.is_index or window.is_in_time_order):
            return False
        translated = window.past.translated(position, window.group)
        return translated is not None and not translated.includes(*window.past.latest[:2])

    def window(self, database: ServerDatabase) -> RetentionWindow:
        """A database's time-travel range. Raises ``GraphError`` if it keeps no history."""
        if database.dropped:
            raise database.unavailable()
        if (window := self.window_of(database)) is None:
            raise not_kept(database.name)
        return window

    def confirm(self, database: ServerDatabase, state: PastState, position: PastPosition) -> None:
        """Check that the next log entry may refer to the past ``state``, or raise ``GraphError``.

        All servers must still be able to build that state when they apply the entry.
        """
        self.window(database).check_state(state, position)
        pending = self._progress.pending
        if any(database in one.views and class_of(one.payload) is RestoreEnded for one in pending):
            raise GraphError(
                f"The database '{database.name}' is being restored. Nothing was done.",
                code=codes.DATABASE_UNAVAILABLE,
            )

    def request(
        self,
        context: RequestContext,
        database: ServerDatabase,
        position: PastPosition,
        then: Callable[[PastState], None],
    ) -> None:
        """Call ``then`` with the state at a position, in this thread, or else fail the request."""
        self._answer_or_start(_PastStateRequest(context, database, position, then))

    def _answer_or_start(self, wanted: _PastStateRequest) -> None:
        """Answer a request from the caches, or start the slow work that it needs.

        It is called again after each piece of that work: resolving a moment, and building a state.
        """
        context, database, position, then = wanted
        try:
            window = self.window(database)
            index = self._progress.applied_index
            if not position.is_index and not window.is_in_time_order:
                key = database.record.number, position.value
                position, until = self._resolved.get(key, (position, -inf))
                if self._runtime.clock() >= until:
                    self._run_or_queue(wanted, partial(self._resolve, wanted, window))
                    return
            position = window.translated(position)
            window.check_position(position, index)
            state_or_plan = self._pasts.find(window.past, position, database.view(), index)
            if isinstance(state_or_plan, PastState):
                window.check_state(state_or_plan, position)
                then(state_or_plan)
            else:
                self._run_or_queue(wanted, partial(self._build, wanted, state_or_plan))
        except Exception as error:
            self._responder.fail(context, error)

    def _run_or_queue(self, wanted: _PastStateRequest, task: Callable[[], None]) -> None:
        """Run a request's task in a query thread, or else let the request wait for its turn."""
        if not self._is_building:
            self._is_building = True
            self._runtime.run_reads(task)
        elif len(self._waiting) < WAITING_MAX:
            self._waiting.append(wanted)
        else:
            raise no_room(
                f"{WAITING_MAX} requests are already waiting for past states on this server, "
                "which is the limit."
            )

    def _resolve(self, wanted: _PastStateRequest, window: RetentionWindow) -> None:
        """Replace a request's moment by a bookmark, in a query thread."""
        resolved = None
        latest = window.past.bookmark(window.past.latest.log_index, window.group)
        try:
            resolved = window.resolved(wanted.position)
        except Exception as error:
            self._responder.fail(wanted.context, error)
        self._background_work.submit(partial(self._on_resolved, wanted, resolved, latest))

    @confined_to(MACHINE)
    def _on_resolved(
        self, wanted: _PastStateRequest, resolved: PastPosition | None, latest: str
    ) -> None:
        # The newest state is not cached, because a later write may change what the moment means.
        if resolved is not None and resolved.text != latest:
            kept = dict(list(self._resolved.items())[1 - _RESOLVED_MAX :])
            until = self._runtime.clock() + _RESOLVED_SECONDS
            kept[wanted.database.record.number, wanted.position.value] = resolved, until
            self._resolved = kept
        self._serve_waiting(None if resolved is None else wanted._replace(position=resolved))

    def _build(self, wanted: _PastStateRequest, recipe: ReplayPlan) -> None:
        """Build a state within its request's limits of time and memory, in a query thread."""
        state = None
        try:
            state = recipe.build(self._background_work.limits_check(wanted.context))
        except Exception as error:
            self._responder.fail(wanted.context, error)
        self._background_work.submit(partial(self._on_built, wanted, state))

    @confined_to(MACHINE)
    def _on_built(self, wanted: _PastStateRequest, state: PastState | None) -> None:
        if state is not None:
            self._pasts.remember(state)
        self._serve_waiting(None if state is None else wanted)

    def _serve_waiting(self, first: _PastStateRequest | None) -> None:
        """Serve ``first``, whose task has succeeded, and then the requests that wait."""
        waiting = self._waiting
        self._waiting = deque()
        self._is_building = False
        for each in waiting if first is None else (first, *waiting):
            self._answer_or_start(each)
