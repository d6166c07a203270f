"""Implements ENABLE, STOP, DISABLE and SHOW TTL, and the TTL statements of DUMP DATABASE.

With TTL (time to live), expired nodes and relationships are deleted on a schedule
(``storage/ttl.py``). ``ENABLE TTL EVERY '1d' AT '03:00:00'`` arrives here as the action "create"
with the options ``{"every": 86400, "at": "03:00:00"}``.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from datetime import UTC
from typing import Any, Final

from rayft.graph.cypher.parser.ttl import PERIOD_UNITS
from rayft.graph.cypher.runtime.procedure import Call, Procedure
from rayft.graph.storage.schema import Schema
from rayft.graph.storage.ttl import INDEX_NAMES, Schedule, implausible, schedule_of, write_schedule
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    Moment,
    date_time_of_instant,
    epoch_nanos,
)
from rayft.graph.values.vector import Chunk, Vector

TTL_COLUMNS: Final = ("state", "every", "at", "nextRun", "nodes", "relationships", "implausible")
_ENTITIES_PER_CHECK: Final = 1_024  # between two looks at the deadline

_DAY_SECONDS: Final = PERIOD_UNITS["d"]


def ttl_write_set(action: str, options: Mapping[str, Any], schema: Schema, now: Moment) -> WriteSet:
    """Translate a TTL command (``parser/ttl.py``) to a write set; empty if nothing changes."""
    before = schedule_of(schema)
    after = None
    if action == "create":
        after = _enabled_schedule(before, options, epoch_nanos(now) // NANOS_PER_SECOND)
    elif action == "stop" and before is not None:
        after = replace(before, is_stopped=True)
    return WriteSet() if after == before else write_schedule(after)


def _enabled_schedule(
    before: Schedule | None, options: Mapping[str, Any], now_seconds: int
) -> Schedule:
    """Return the schedule that ENABLE TTL asks for. ``before`` is the present one, if any."""
    time_of_day = options.get("at", "")
    period = options.get("every", _DAY_SECONDS if time_of_day else 1)
    # Keep an unchanged schedule. Otherwise a program that sends ENABLE TTL at every start could
    # postpone the next run indefinitely.
    if before is not None and (
        not options or (period, time_of_day) == (before.period_seconds, before.at)
    ):
        return replace(before, is_stopped=False)
    start = now_seconds
    if time_of_day:
        hours, minutes, seconds = map(int, time_of_day.split(":"))
        start = now_seconds - now_seconds % _DAY_SECONDS + 3_600 * hours + 60 * minutes + seconds
    return Schedule(period, Schedule(period, start).next_run(now_seconds), time_of_day)


def ttl_statements(schema: Schema) -> list[str]:
    """The statements that recreate this graph's TTL settings."""
    schedule = schedule_of(schema)
    if schedule is None:
        return []
    at = f" AT '{schedule.at}'" if schedule.at else ""
    enable = f"ENABLE TTL EVERY '{_period_text(schedule.period_seconds)}'{at}"
    return [enable, "STOP TTL"] if schedule.is_stopped else [enable]


def _period_text(seconds: int) -> str:
    """Format a period as EVERY takes it, such as ``1h30m``."""
    text = ""
    for unit, length in PERIOD_UNITS.items():
        count, seconds = divmod(seconds, length)
        text += f"{count}{unit}" if count else ""
    return text


def _show(call: Call, arguments: tuple[Any, ...]) -> Iterator[Chunk]:
    root = call.root
    row = dict.fromkeys(TTL_COLUMNS) | {"state": "disabled"}
    if (schedule := schedule_of(root.schema)) is not None:
        row["state"] = "stopped" if schedule.is_stopped else "enabled"
        row["every"], row["at"] = _period_text(schedule.period_seconds), schedule.at or None
        if not schedule.is_stopped:
            now = epoch_nanos(call.execution.context.now) / NANOS_PER_SECOND
            row["nextRun"] = date_time_of_instant(schedule.next_run(now) * NANOS_PER_SECOND, UTC)
        for entity, name in INDEX_NAMES.items():
            row[f"{entity}s"] = root.index_size(root.schema.indexes[name].info)
        count = 0
        for count, _ in enumerate(implausible(root), 1):
            if count % _ENTITIES_PER_CHECK == 0:
                call.budget.check()
        row["implausible"] = count
    yield Chunk({name: Vector.from_values([value]) for name, value in row.items()}, 1)


SHOW_TTL: Final = Procedure(
    "@show ttl",
    (("chosen", "any"),),
    tuple((column, "any") for column in TTL_COLUMNS),
    defaults=((),),
    compute=_show,
)
