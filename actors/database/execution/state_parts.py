"""Lists the components (*parts*) of a database's state, for quotas, erasure and health reports.

Each part says three things:

==========================  ========================================================================
how large it is             for ``memoryLimit`` and SHOW STORAGE INFO
which deleted values it     for ERASE DELETED DATA, which names what it cannot erase
keeps
whether it is stuck         for SHOW SERVERS, and so for ``status``, the metrics and an alert
==========================  ========================================================================

Those features read ``PARTS``, and have no code for individual parts. ``test_state_parts.py`` fails
for a field of a root, or of the replicated state, that no part has among its ``fields``.

A *holder* is something that still has deleted values, such as a trigger's *backlog* (its queue of
pending runs). ``Stalls`` are the leader's notes on why work does not advance.
"""

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from functools import partial
from typing import Final, NamedTuple

from msgspec import Struct

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.databases.stalls import Cause, Stalls
from rayft.actors.database.past.past import Past
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.graph.errors import CorruptionError
from rayft.graph.storage import ttl
from rayft.graph.storage.cdc.change_log import OFF
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Trigger
from rayft.graph.storage.writes.growth import catalog_bytes, graph_bytes


class DatabaseState(NamedTuple):
    """A database's state at one moment. The last three fields serve only to detect stuck work."""

    record: DatabaseRecord
    root: Root
    past: Past | None = None
    stalls: Stalls = Stalls()
    # Whether a user exists and is not suspended.
    has_user: Callable[[str], bool] = lambda identity: True
    now: float = 0.0  # on the server's clock


class Holder(NamedTuple):
    """An object that may retain deleted values after its database's files are rewritten."""

    kind: str
    name: str
    remedy: str
    # Whether the object still retains the values in a later state. Called after the files have been
    # rewritten.
    remains: Callable[[DatabaseState], bool] = lambda later: True


class StatePart(Struct, frozen=True, kw_only=True):
    """One component of a database's state, such as its graph or its triggers.

    ``stuck`` describes stalled work. Its texts omit data values, which operators may not see.
    """

    name: str
    fields: tuple[str, ...]  # the names of the attributes that store this part
    size_bytes: Callable[[DatabaseState], int]
    is_pending_data: bool  # the part counts against ``memoryLimit`` together with the graph
    holders: Callable[[DatabaseState], Iterable[Holder]]
    stuck: Callable[[DatabaseState], Iterable[str]]


def _none(state: DatabaseState) -> tuple[()]:
    return ()


# --------------------------------------------------------------------- deleted values


def _captured_changes_holders(state: DatabaseState) -> Iterator[Holder]:
    if state.root.changes.mode == OFF:
        return
    name = state.record.name
    remedy = f"ALTER DATABASE `{name}` REMOVE OPTION txLogEnrichment discards them."
    if source := state.root.changes.following:  # a standby refuses that statement
        remedy = (
            "A standby keeps the changes that it has copied. To discard them, stop rayft follow, "
            f"remove the option txLogEnrichment and erase at {source}, start rayft follow again, "
            "and erase here when it is up to date. This row stays as long as the database is a "
            "standby."
        )
    yield Holder("captured changes", name, remedy)


def _projection_holders(state: DatabaseState) -> Iterator[Holder]:
    if state.root.projections.entries:
        yield Holder("projections", state.record.name, "Drop them with gds.graph.drop.")


def _trigger_holders(state: DatabaseState) -> Iterator[Holder]:
    source = state.root.changes.following
    where = f" at {source}, which this standby follows" if source else ""  # it refuses writes
    for trigger in state.root.triggers.by_name.values():
        name = f"{state.record.name}: {trigger.name}"
        alter = _alter_trigger_command(trigger)
        if trigger.backlog:
            remedy = (
                "Its backlog may contain deleted values. Let the trigger catch up, or use "
                f"{alter} DISCARD BACKLOG{where}."
            )
            yield Holder("trigger", name, remedy, partial(_has_backlog_of, trigger))
        if trigger.last_error or trigger.backlog:  # a run may fail during the erasure
            remedy = (
                "Its last error message may quote a deleted value. Use "
                f"{alter} DISCARD ERRORS{where}."
            )
            yield Holder("trigger", name, remedy, partial(_has_error_of, trigger))


def _has_error_of(earlier: Trigger, later: DatabaseState) -> bool:
    trigger = later.root.triggers.by_name.get(earlier.name, earlier)
    return bool(earlier.last_error or trigger.last_error)


def _has_backlog_of(earlier: Trigger, later: DatabaseState) -> bool:
    """Whether any trigger run that was queued in ``earlier`` is still queued in ``later``.

    Runs that were queued since then are ignored, because a busy trigger always has some.
    """
    trigger = later.root.triggers.by_name.get(earlier.name)
    last = earlier.dequeued + len(earlier.backlog)
    return trigger is not None and bool(trigger.backlog) and trigger.dequeued < last


def _alter_trigger_command(trigger: Trigger) -> str:
    return f"ALTER TRIGGER {cypher_name(trigger.name)}"


def _past_holders(state: DatabaseState) -> Iterator[Holder]:
    """Yield the database's time-travel history as a holder of deleted values.

    An erasure can rewrite a history only if it consists of one period, because several periods
    share their blocks.
    """
    if (past := state.past) is not None:
        name = state.record.name
        start = past.periods[0].start
        held = "its earlier states had"
        if is_rewritten := len(past.periods) == 1:
            since = datetime.fromtimestamp(start.time_ms // 1000, UTC)
            held = f"was deleted since {since:%Y-%m-%dT%H:%M:%SZ}"

        def remains(later: DatabaseState) -> bool:
            return later.past is not None and not (is_rewritten and later.past.latest == start)

        remedy = (
            f"The retained history still has what {held}. ERASE PAST OF `{name}` discards that."
        )
        yield Holder("past", name, remedy, remains)


# --------------------------------------------------------------------- stuck work


def _stuck_triggers(state: DatabaseState) -> Iterator[str]:
    for trigger in state.root.triggers.by_name.values():
        for cause in filter(None, (_why_waiting(state, trigger), _why_failing(state, trigger))):
            yield f"the trigger `{trigger.name}` {cause}"


def _why_waiting(state: DatabaseState, trigger: Trigger) -> str:
    """Say why a trigger's queued runs wait, or why it refuses writes; empty if all is well."""
    definition = trigger.definition
    count = len(trigger.backlog)
    waits = f"has {count:,} run{'s' * (count != 1)} waiting"

    def is_stalled(cause: Cause) -> bool:
        # The mark is the number of the run that stalled. It counts while that run is the oldest.
        return bool(count) and state.stalls.mark(cause, trigger.name) == trigger.dequeued

    if definition.as_invoker and is_stalled(Cause.NO_USER):
        return f"{waits} for a user or a role that this cluster lacks"
    is_used = bool(count) or not trigger.paused
    if is_used and not (definition.as_invoker or state.has_user(definition.owner)):
        refuses = not (definition.after_commit or state.root.changes.following)
        effect = "refuses writes" if refuses else waits if count else "cannot run"
        remedy = f"{_alter_trigger_command(trigger)} OWNER TO CURRENT USER"
        return f"{effect}, because its owner is suspended or does not exist ({remedy})"
    if is_stalled(Cause.NO_USER):
        return f"{waits}, because its owner lacks a privilege"
    if is_stalled(Cause.NO_FUNCTION):
        return f"{waits} for a function that the leader cannot run (SHOW TRIGGERS has the error)"
    if is_stalled(Cause.NO_ROOM):
        return f"{waits} for room in memory, on disks or in the database's memoryLimit"
    if count and state.record.read_only and not state.root.changes.following:
        return f"{waits}, because the database is read-only"
    is_full = trigger.backlog.size_bytes >= limits.TRIGGER_BACKLOG_BYTES_MAX
    return f"{waits}, and refuses writes" if is_full or count >= limits.TRIGGER_BACKLOG_MAX else ""


def _why_failing(state: DatabaseState, trigger: Trigger) -> str:
    """Describe a recent failure of a trigger; empty if there is none."""
    for cause, text in (
        (Cause.GAVE_UP, "has abandoned failed runs"),
        (Cause.TOO_LONG, "has refused writes, because it exceeded the time limit for triggers"),
    ):
        failed_at = state.stalls.mark(cause, trigger.name)
        if (
            trigger.last_error
            and failed_at is not None
            and state.now - failed_at < limits.FAILURE_SHOWN_SECONDS
        ):
            return f"{text} (SHOW TRIGGERS has the last error)"
    return ""


def _stuck_indexes(state: DatabaseState) -> Iterator[str]:
    schema = state.root.schema
    for index in filter(None, map(schema.indexes.get, state.root.searches)):
        name = index.info.name
        if index.lacks_memory:
            yield f"the index `{name}` waits for memory to be filled (raise --memory_limit)"
        elif index.failure is not None and not isinstance(index.failure, CorruptionError):
            yield f"the index `{name}` could not be filled (drop it and create it again)"


def _stuck_expiry(state: DatabaseState) -> Iterator[str]:
    if state.stalls.mark(Cause.NOT_EXPIRED) and ttl.is_running(state.root.schema):
        yield "time to live cannot delete some expired data (the leader's log has the error)"
    if state.stalls.mark(Cause.IMPLAUSIBLE_TTL) and ttl.is_running(state.root.schema):
        yield (
            "time to live keeps data whose `ttl` is no time in milliseconds or microseconds since "
            "1970, and no date-time with a zone (SHOW TTL counts it; convert the values, or rename "
            "the property)"
        )


# --------------------------------------------------------------------- the table

PARTS: Final = (
    # The quota measures the graph itself. An erasure rewrites it, and a repair reports its damage.
    StatePart(
        name="graph",
        fields=(
            "alive",
            "labels_members",
            "node_columns",
            "table",
            "relationship_columns",
            "topology",
            "schema",
            "ranges",
            "searches",
        ),
        size_bytes=lambda state: graph_bytes(state.root),
        is_pending_data=False,
        holders=_none,
        stuck=_stuck_indexes,
    ),
    # Names are not values, and cannot be deleted. They count against ``memoryLimit`` separately.
    StatePart(
        name="names",
        fields=("label_names", "type_names", "key_names"),
        size_bytes=lambda state: catalog_bytes(state.root),
        is_pending_data=False,
        holders=_none,
        stuck=_none,
    ),
    # The oldest changes are dropped when there are too many. A standby reports its own lag.
    StatePart(
        name="captured_changes",
        fields=("changes",),
        size_bytes=lambda state: sum([segment.size for segment in state.root.changes.segments]),
        is_pending_data=False,
        holders=_captured_changes_holders,
        stuck=_none,
    ),
    # Projections count against ``memoryLimit`` separately from the graph.
    StatePart(
        name="projections",
        fields=("projections",),
        size_bytes=lambda state: state.root.projections.size_bytes,
        is_pending_data=False,
        holders=_projection_holders,
        stuck=_none,
    ),
    StatePart(
        name="triggers",
        fields=("triggers", "backlogged"),
        size_bytes=lambda state: state.root.triggers.size_bytes,
        is_pending_data=True,
        holders=_trigger_holders,
        stuck=_stuck_triggers,
    ),
    # The records of sources have names, but no values of rows.
    StatePart(
        name="sources",
        fields=("sources",),
        size_bytes=lambda state: state.root.sources.size_bytes,
        is_pending_data=False,
        holders=_none,
        stuck=_none,
    ),
    # TTL indexes are rewritten with the graph's schema. Expired data counts as ordinary data.
    StatePart(
        name="ttl",
        fields=("schema",),
        size_bytes=lambda state: sum(
            state.root.ranges[name].memory_bytes
            for name in ttl.INDEX_NAMES.values()
            if name in state.root.ranges
        ),
        is_pending_data=False,
        holders=_none,
        stuck=_stuck_expiry,
    ),
    # The time-travel history is trimmed to its ``pastLimit``.
    StatePart(
        name="past",
        fields=("pasts",),
        size_bytes=lambda state: sum(state.past.sizes.values()) if state.past else 0,
        is_pending_data=False,
        holders=_past_holders,
        stuck=_none,
    ),
)


def pending_bytes(record: DatabaseRecord, root: Root) -> int:
    """The bytes outside the graph, such as trigger backlogs, that count towards ``memoryLimit``."""
    state = DatabaseState(record, root)
    return sum([part.size_bytes(state) for part in PARTS if part.is_pending_data])
