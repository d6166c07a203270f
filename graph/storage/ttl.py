"""Time to live (TTL): the deletion schedule, and the indexes that find expired entities.

A node with the label ``TTL``, or a relationship of any type, expires at the time in its property
``ttl``. Two range indexes of the kind ``ttl`` order them by it. The schedule is stored in the
options of the node index. So, like the schema, it is part of the log, checkpoints, backups and
historical states. Queries neither use nor list these indexes, and no statement about indexes can
drop them.
"""

from collections.abc import Iterator
from dataclasses import asdict, dataclass, replace
from itertools import chain
from math import inf
from typing import Any, Final

from rayft.graph.storage.index.ranges import RangeShape
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.schema import ANY_TYPE, NODE, RELATIONSHIP, TTL, IndexSpec, Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.semantics import NUMBER, ZONED_DATETIME
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    date_time_of_instant,
    epoch_nanos,
    fixed_zone,
)

INDEX_NAMES: Final = {NODE: "@ttl of nodes", RELATIONSHIP: "@ttl of relationships"}
# A ``ttl`` is a date-time with a zone, or microseconds since 1970, like Memgraph's ``timestamp()``.
# Rayft's ``timestamp()`` gives milliseconds, which would be misread as a time in January 1970. So a
# number below this threshold (September 2001 in microseconds) is interpreted as milliseconds.
MICROSECONDS_MIN: Final = 10**15
# The same moment in milliseconds. A smaller number is a duration, or a time in seconds, and nobody
# means it to have expired decades ago.
MILLISECONDS_MIN: Final = 10**12
# The ranges of numbers that are no time in either unit. The second has this century in nanoseconds.
_IMPLAUSIBLE: Final = ((-inf, MILLISECONDS_MIN), (10**18, 42 * 10**17))

_BETWEEN: Final = RangeShape(low=True, low_inclusive=True, high=True)
_BELOW: Final = RangeShape(high=True)
_DATE_TIMES: Final = RangeShape(ranks=range(ZONED_DATETIME, ZONED_DATETIME + 1))
# All types but zoned date-times and numbers, which sort last.
_OTHER_TYPES: Final = (
    RangeShape(ranks=range(ZONED_DATETIME)),
    RangeShape(ranks=range(ZONED_DATETIME + 1, NUMBER)),
)


@dataclass(frozen=True, slots=True)
class Schedule:
    """When expired entities are deleted: at ``first_run``, and once in each period after it."""

    period_seconds: int
    first_run: int  # in seconds since 1970
    at: str = ""  # the time of day that the user specified, or empty
    is_stopped: bool = False

    def next_run(self, now: float) -> int:
        """The time of the first run after ``now``."""
        last = last_run(self.period_seconds, self.first_run, now)
        return last + self.period_seconds if last else self.first_run


def last_run(period_seconds: int, first_run: int, now: float) -> int:
    """The time of the last run that was due by ``now``, in seconds since 1970; 0 if none was."""
    return int(now) - (int(now) - first_run) % period_seconds if now >= first_run else 0


def schedule_of(schema: Schema) -> Schedule | None:
    """A graph's schedule; None if time to live is disabled."""
    index = schema.indexes.get(INDEX_NAMES[NODE])
    if index is None:
        return None
    options: dict[str, Any] = dict(index.info.options)
    return Schedule(**options)


def is_running(schema: Schema) -> bool:
    """Whether time to live is enabled, and not stopped."""
    schedule = schedule_of(schema)
    return schedule is not None and not schedule.is_stopped


def write_schedule(schedule: Schedule | None) -> WriteSet:
    """Build the write set that sets the TTL schedule, and creates the TTL indexes if missing.

    If ``schedule`` is None, the write set drops the schedule and the indexes.
    """
    write_set = WriteSet()
    for entity, name in INDEX_NAMES.items():
        if schedule is None:
            write_set.drop_index(name, if_exists=True)
        elif entity == NODE:
            options = tuple(asdict(schedule).items())
            write_set.create_index(IndexSpec("TTL", ("ttl",), TTL, name, options=options))
        else:
            write_set.create_index(IndexSpec(ANY_TYPE, ("ttl",), TTL, name, entity))
    return write_set


def stop(root: Root) -> None:
    """Stop the TTL schedule of a root, if it is running. The root must not be shared yet."""
    schedule = schedule_of(root.schema)
    if schedule is not None and not schedule.is_stopped:
        root.apply(write_schedule(replace(schedule, is_stopped=True)))


def expired(root: Root, entity: str, moment: int) -> Iterator[int]:
    """The nodes or relationships that expire before a moment, in seconds since 1970."""
    index = root.schema.indexes[INDEX_NAMES[entity]].info
    # Date-times of one instant sort by their offsets, of which this is the least.
    date_time = date_time_of_instant(moment * NANOS_PER_SECOND, fixed_zone(-18 * 3_600))
    # A ``ttl`` may be in milliseconds, in microseconds, or a date-time. Each has its own range.
    return chain(
        root.index_walk(index, _BETWEEN, (MILLISECONDS_MIN, moment * 1_000)),
        root.index_walk(index, _BETWEEN, (MICROSECONDS_MIN, moment * 1_000_000)),
        root.index_walk(index, _BELOW, (date_time,)),
    )


def implausible(root: GraphReads) -> Iterator[int]:
    """The nodes and relationships that never expire, since their ``ttl`` is no plausible time."""
    for name in INDEX_NAMES.values():
        index = root.schema.indexes[name].info
        for shape in _OTHER_TYPES:
            yield from root.index_walk(index, shape, ())
        for bounds in _IMPLAUSIBLE:
            yield from root.index_walk(index, _BETWEEN, bounds)


def next_expiry(root: Root) -> float:
    """The earliest time at which an entity expires, in seconds since 1970; or infinity."""
    times = [inf]
    for name in INDEX_NAMES.values():
        index = root.schema.indexes[name].info
        for low, high, unit in (
            (MILLISECONDS_MIN, MICROSECONDS_MIN, 10**3),
            (MICROSECONDS_MIN, inf, 10**6),
        ):
            if (first := next(root.index_walk(index, _BETWEEN, (low, high)), None)) is not None:
                times.append(root.indexed_values(index, first)[0] / unit)
        if (first := next(root.index_walk(index, _DATE_TIMES, ()), None)) is not None:
            times.append(epoch_nanos(root.indexed_values(index, first)[0]) // NANOS_PER_SECOND)
    return min(times)
