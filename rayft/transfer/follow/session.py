"""``Session``: one connected period of a subscriber, from its start to its first failure.

``FollowJob`` creates a session once it has connected to PostgreSQL, locked the replication slot,
and claimed the graph's stored position. If the slot can resume at that position and the plan is
unchanged, the session streams from there (``_resume_stream``). Otherwise it replaces the slot, and
refreshes the graph from the new slot's snapshot first (``_refresh_and_stream``). It then applies
changes until an exception ends it.

The *position* is a place in PostgreSQL's log (an LSN) up to which the graph has all changes. A
*plan* maps the tables to the graph (``planning.py``), and plans are compared by their digest. An
*outline* is a plan that is made from the tables' definitions alone, without reading rows.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import Any, Final

from msgspec.structs import replace as replace_fields

from rayft.backup.remote_directory import listed
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.applied import AppliedMapping
from rayft.transfer.follow.applier import Applier
from rayft.transfer.follow.errors import CopyAbandoned, Interrupted
from rayft.transfer.follow.former_primary import SlotSweeper, switchover_warning
from rayft.transfer.follow.graph_names import schema_version
from rayft.transfer.follow.history import History, commit_mark
from rayft.transfer.follow.planning import FollowPlan, FollowRequest, Planner
from rayft.transfer.follow.position import FencedGraph, StoredPosition
from rayft.transfer.follow.progress import FollowProgress
from rayft.transfer.follow.publication import drop_publication, withdraw_unsafe
from rayft.transfer.follow.refreshing import TableRefresh
from rayft.transfer.follow.replication import Replication
from rayft.transfer.follow.snapshot import Reading, SourceSnapshot
from rayft.transfer.follow.source_tables import CatalogVersion, catalog_version
from rayft.transfer.follow.steps import describe_step, drop_constraints, run_steps
from rayft.transfer.follow.stream import ChangeStream, FollowedPlan
from rayft.transfer.follow.unreadable_tables import UnreadableTables
from rayft.transfer.mapping.description import describe
from rayft.transfer.plan import goes_on
from rayft.transfer.refresh.difference import RefreshOptions
from rayft.transfer.sources.address import SourceAddress
from rayft.transfer.sources.sql_tables import SourceChanged
from rayft.transfer.table_import import constrain_keys

_READINGS_MAX: Final = 3  # how often in a row the source's tables may be unreadable
# How long copies give way to other sessions. Then one holds its locks to its end, so that a table
# which is truncated every minute does not put a long copy off for ever.
_GIVING_WAY_SECONDS_MAX: Final = 600.0
_CHECK_SECONDS: Final = 1.0  # how often a refresh checks its claim and its publication


@dataclass(slots=True)
class JobContext:
    """The state that a job keeps from one session to the next."""

    request: FollowRequest
    options: RefreshOptions
    address: SourceAddress
    progress: FollowProgress
    followed: FollowedPlan | None = None  # the current plan, once there is one
    refresh_reason: str = ""  # why the next session must refresh; empty if it need not
    has_slot: bool = False  # whether the source keeps its log for this job
    failed_readings: int = 0  # how often in a row the copy of the tables has failed
    unreadable: UnreadableTables = field(default_factory=UnreadableTables)
    copying_since: float | None = None  # the first attempt of a copy that has not succeeded yet


class Session:
    """Resumes or refreshes the graph, and then streams changes into it."""

    def __init__(
        self, context: JobContext, source: Replication, graph: FencedGraph, stored: StoredPosition
    ) -> None:
        self._context = context
        self._progress = context.progress
        self._source = source
        self._graph = graph
        self._stored = stored
        self._applied = AppliedMapping.decode(stored.applied) if stored.applied else None
        self._history = source.identify()
        self._database = source.database_id()
        earlier = History.parse(stored.history)
        self._is_same_source = earlier.source == self._history.source and (
            self._applied is None or self._applied.source == self._database
        )
        if self._is_same_source and earlier != self._history:
            self._progress.report_once([switchover_warning(context.address, source.slot)])
        self._checked_at = time.monotonic()

    def run(self, on_following: Callable[[], None]) -> None:
        """Bring the graph up to date, and stream changes until an exception is raised."""
        stream = self._resume_stream() or self._refresh_and_stream()
        assert self._context.followed is not None
        applier = self._context.followed.applier
        applier.check_privileges(self._graph)
        if not stream.is_draining:
            on_following()
            self._progress.set_dead_letters(*applier.dead_letters.summary())
            self._progress.advance(stream.position)
            self._progress.enter("following")
        sweeper = SlotSweeper(self._context.address, self._source.slot)
        while True:
            self._graph.check_stop()
            stream.step()
            if not stream.is_draining:
                sweeper.step(stream.position)

    def _check_still_running(self) -> None:
        """Raise if the job is stopped or fenced off, and unpublish tables that became unsafe."""
        self._graph.check_stop()
        if time.monotonic() > self._checked_at + _CHECK_SECONDS:
            self._checked_at = time.monotonic()
            self._graph.check_claim()
            if not self._source.is_sql_busy:
                withdraw_unsafe(self._source.sql, self._source.slot)

    def _source_fields(self) -> dict[str, Any]:
        """Return the fields of the ``StoredPosition`` that identify the source."""
        return {"history": str(self._history), "address": str(self._context.address)}

    # ----------------------------------------------------------------- plans

    @contextmanager
    def _planned(self, mode: Reading) -> Iterator[tuple[FollowPlan, FollowedPlan, int]]:
        """Plan, and yield the slot's position too. The copied rows last until the block ends."""
        context = self._context
        graph = self._graph
        stored = self._stored
        since = context.copying_since
        gives_way = since is None or time.monotonic() < since + _GIVING_WAY_SECONDS_MAX
        schema = schema_version(graph)
        # Only the first import refuses a table that cannot be followed. Later plans leave it out.
        is_strict = not stored.history
        with SourceSnapshot(
            self._source,
            graph,
            mode,
            self._progress,
            self._check_still_running,
            context.unreadable,
            is_strict=is_strict,
            gives_way=gives_way,
        ) as snapshot:
            plan = Planner(context.request, graph, snapshot, self._database, self._applied).plan()
            applier = Applier(plan.tables)
            applier.dead_letters.tables = plan.left_out
            yield plan, FollowedPlan(applier, plan.digest, plan.watch, schema), snapshot.position

    def _outline(self, digest: str) -> FollowedPlan | None:
        """Plan without changing the source. Returns None if the plan has another digest."""
        try:
            with self._planned(Reading.OUTLINE) as (plan, followed, _):
                if digest == plan.digest:
                    self._progress.report_once([f"note: {note}" for note in plan.catalog_notes])
                    return followed
        except SourceChanged as change:
            raise CopyAbandoned(str(change)) from None
        except FileProblem:  # a proposal may need rows. The refresh reports a problem that is real
            pass
        return None

    def _is_current(self) -> bool:
        """Plan again without rows, and return whether the plan is unchanged."""
        followed = self._context.followed
        assert followed is not None
        if outline := self._outline(followed.digest):
            followed.watch = outline.watch
            followed.schema = outline.schema
            followed.applier.dead_letters.tables = outline.applier.dead_letters.tables
        return outline is not None

    def _new_stream(self, position: int) -> ChangeStream:
        followed = self._context.followed
        assert followed is not None
        return ChangeStream(
            self._source, self._graph, followed, self._progress, position, self._is_current
        )

    # ----------------------------------------------------------------- continuing

    def _why_not_resumable(self, slot_position: int | None) -> str:
        """Return why the slot cannot resume at the graph's position, or an empty string."""
        stored = self._stored
        if not stored.history:
            return "this is the first import"
        if not self._is_same_source or stored.position > self._source.log_end():
            return "the source was restored or replaced"
        if not stored.position:
            return "an earlier refresh did not end"
        if slot_position is None:
            return "the slot was lost"
        if slot_position > stored.position:
            return "the graph is older than the slot"
        return ""

    def _resume_stream(self) -> ChangeStream | None:
        """Resume the stream at the graph's position. Returns None if a refresh is needed."""
        context = self._context
        stored = self._stored
        slot_position = self._source.slot_position()
        context.has_slot = slot_position is not None
        context.refresh_reason = context.refresh_reason or self._why_not_resumable(slot_position)
        if context.refresh_reason or slot_position is None:
            return None
        if not (context.followed and context.followed.digest == stored.digest):
            context.followed = self._outline(stored.digest)
        if context.followed is None:
            context.refresh_reason = "the mapping or the tables have changed"
            return None
        stream = self._new_stream(stored.position)
        stream.start(slot_position, stored.last_commit)
        # The dead letters (rows that could not be applied) are only in memory. If they are not
        # known, the stream applies what is committed so far, and then asks for a refresh.
        if not context.followed.applier.dead_letters.reach(
            stored.position, stored.dead_letter_rows
        ):
            stream.drain("there are dead letters")
        elif self._source_fields() != {"history": stored.history, "address": stored.address}:
            with self._graph.writing():
                self._graph.store(**self._source_fields())
        return stream

    # ----------------------------------------------------------------- refreshing

    def _refresh_and_stream(self) -> ChangeStream:
        """Replace the slot, make the graph equal to its snapshot, and stream from there."""
        context = self._context
        source = self._source
        graph = self._graph
        self._progress.enter("refreshing", context.refresh_reason)
        with graph.writing():
            # Until the refresh has ended, the position 0 tells any later session to refresh again.
            graph.store(position=0)
        # Finish a migration that an earlier session has begun.
        if self._applied and self._applied.steps:
            self._applied = run_steps(graph, self._applied)
        try:
            position = self._refresh()
        except BaseException as error:
            # The next session needs a new slot anyway. Until then, this one would only keep log.
            with suppress(Exception):
                source.release_snapshot()  # fails if the lock is lost, and with it the slot
                source.drop_slot()
                context.has_slot = False
                # A first import that fails for good leaves neither a publication nor a position.
                if not self._stored.history and not isinstance(error, Interrupted):
                    drop_publication(source.sql, source.slot)
                    graph.forget()
            raise
        context.refresh_reason = ""
        context.has_slot = True
        context.failed_readings = 0
        context.unreadable = UnreadableTables()
        self._progress.count_refresh()
        stream = self._new_stream(position)
        stream.start()
        return stream

    def _refresh(self) -> int:
        """Copy the tables at a new slot's position, apply them, and return that position."""
        context = self._context
        is_read = False
        context.copying_since = context.copying_since or time.monotonic()
        version = self._catalog_version()
        try:
            with self._planned(Reading.NEW_SLOT) as (plan, followed, position):
                is_read = True
                context.copying_since = None
                self._source.release_snapshot()
                self._apply(plan, followed, position)
                return position
        except FileProblem as problem:
            # A problem after the copy is final. One during the copy may pass, and is retried.
            if is_read:
                raise
            self._source.release_snapshot()  # if the source is gone, that is the cause
            if isinstance(problem, SourceChanged) or self._catalog_version() != version:
                raise CopyAbandoned(str(problem).removesuffix(". Nothing was written")) from None
            if not context.unreadable.count_failure():
                context.failed_readings += 1
            if not self._stored.history or context.failed_readings >= _READINGS_MAX:
                raise
            raise Interrupted(str(problem)) from None

    def _catalog_version(self) -> CatalogVersion:
        return catalog_version(self._source.sql, [], [], "")

    def _apply(self, plan: FollowPlan, followed: FollowedPlan, position: int) -> None:
        """Migrate the graph to a plan, write the difference, and store the position."""
        graph = self._graph
        progress = self._progress
        tables = plan.plan.tables
        if not self._stored.history:
            for one in tables:
                progress.report_once(describe(one, shows_values=progress.shows_values))
        progress.report_once([f"note: {note}" for note in (*plan.plan.notes, *plan.catalog_notes)])
        if plan.exposures:
            cause = "the source has changed, and following it would show what a denial hides:"
            remedy = "Then start the subscriber again. Nothing was written"
            raise FileProblem("\n".join([cause, *plan.exposures, remedy]))
        owned = followed.applier.patterns()
        graph.check_not_followed(owned)
        goes_on(graph, [])  # raises if another import was interrupted
        pairs = zip(tables, plan.migration.tables, strict=True)
        former_keys = {t.table.origin: r.former_key for t, r in pairs if r.former_key is not None}
        refresh = TableRefresh(
            graph,
            followed.applier,
            former_keys,
            self._check_still_running,
            has_filled=self._is_same_source,
        )
        # ``max_removed`` protects against following a wrong database. It does not apply if the
        # source is the same as before.
        options = self._context.options
        if self._is_same_source:
            options = replace(options, max_removed=1.0)
        # The comparison comes before the first write, since it may refuse the refresh. After a
        # migration it must be made (again), because the graph's names have changed.
        is_migrated = bool(plan.applied.steps or plan.migration.constraints)
        if is_migrated and options.max_removed < 1:
            self._refuse_wrong_source(plan)
            refresh.compare(options)
        if is_migrated:
            is_constrained = self._migrate(plan, followed)
            difference = refresh.compare(options)
        else:
            difference = refresh.compare(options)
            is_constrained = self._migrate(plan, followed)
        # The refresh's last transaction stores the position, and the mapping with nothing pending.
        settled = tuple(replace_fields(one, former_key=None) for one in plan.applied.tables)
        applied = replace_fields(plan.applied, tables=settled, steps=())
        fields = {
            "position": position,
            "last_commit": commit_mark(position),
            **self._source_fields(),
        }
        fields |= {"digest": plan.digest, "owns": owned, "applied": applied.encode()}
        summary = refresh.write(difference, options, fields)
        self._applied = applied
        self._context.followed = followed
        self._stored = replace(self._stored, history=str(self._history))
        if not is_constrained:
            self._add_key_constraints(plan, is_final=False)
        progress.report_once([f"note: {note}" for note in plan.plan.late_notes()])
        progress.report(str(summary))

    def _refuse_wrong_source(self, plan: FollowPlan) -> None:
        """Raise ``FileProblem`` if a new source lacks tables, and so looks like a wrong one."""
        flag = option("max-removed", 1)
        if lost := [str(one.scope) for one in plan.applied.steps if one.action == "delete"]:
            raise FileProblem(
                f"the graph has followed {self._stored.address}, and this database has nothing "
                f"for {listed(lost)}. If it is another source, give it its own "
                f"{option('slot', 'NAME')}. If it replaces that one, allow their removal with "
                f"{flag}. Nothing was written"
            )

    def _migrate(self, plan: FollowPlan, followed: FollowedPlan) -> bool:
        """Give the graph the names and constraints of a plan. Returns whether all keys have one."""
        graph = self._graph
        was_schema_unchanged = schema_version(graph) == followed.schema
        for step in plan.applied.steps:
            self._progress.report(f"migration: {describe_step(step)}")
        drop_constraints(graph, plan.migration.constraints)
        run_steps(graph, plan.applied)
        is_constrained = self._add_key_constraints(plan, is_final=not self._stored.history)
        # The subscriber's own changes of constraints must not look like a reason to plan again.
        if was_schema_unchanged:
            followed.schema = schema_version(graph)
        return is_constrained

    def _add_key_constraints(self, plan: FollowPlan, *, is_final: bool) -> bool:
        """Give the keys their constraints. A new key may repeat until the refresh has ended."""
        try:
            constrain_keys(self._graph, plan.plan.tables)
        except FileProblem:
            if is_final:
                raise
            return False
        return True
