"""Measures the disk space of time-travel history, and decides which old states to discard.

Space is measured in the newest checkpoint. A block counts for the newest period that has it, and
for none if the present graph has it. So forgetting the oldest period frees just its bytes.

A *period* is a section of a history: one snapshot and the journal of the writes after it.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from rayft.actors.database.databases.directory import DatabaseRecord
from rayft.actors.database.past.journal import Mark
from rayft.actors.database.past.past import Past
from rayft.actors.database.storage.checkpoint import StoredGraph
from rayft.graph.storage.base.blocks import blocks_of

# Without the option pastLimit, a history may take ``_DEFAULT_BYTES`` plus twice its largest graph.
# So the state before the deletion of a whole graph is kept, whatever its size.
_DEFAULT_BYTES: Final = 2**30
_DEFAULT_GRAPHS: Final = 2


def measure(
    present: object, periods: Mapping[int, Sequence[object]], check: Callable[[], None]
) -> dict[int, int]:
    """Measure the bytes of each period of a history. ``periods`` maps serials to roots.

    Only roots that a checkpoint has stored are counted.

    Any thread may call it. It reads only directory blocks. Raises ``CorruptionError``.
    """
    seen: set[bytes] = set()

    def new_bytes(root: object) -> int:
        if not isinstance(root, StoredGraph):
            return 0
        size = 0
        checkpoint = root.checkpoint
        for name in blocks_of(root.top, checkpoint, seen):
            check()
            row = checkpoint.table.get(name)
            size += 0 if row is None else row.size
        return size

    # Visit the present graph first, and then the periods from the newest to the oldest. Each call
    # adds its blocks to ``seen``, so that no later one counts them.
    new_bytes(present)
    return {serial: sum(map(new_bytes, periods[serial])) for serial in sorted(periods)[::-1]}


def used_bytes(past: Past) -> int:
    """A history's size at its last measurement, less the periods discarded since."""
    return sum([past.sizes.get(period.serial, 0) for period in past.periods])


def limit_of(record: DatabaseRecord, past: Past) -> int:
    """The size limit of a database's time-travel history, in bytes."""
    largest = max(period.graph_bytes for period in past.periods)
    return record.past_bytes_max or _DEFAULT_BYTES + _DEFAULT_GRAPHS * largest


def oldest_to_keep(record: DatabaseRecord, past: Past, elapsed_ms: int) -> Mark:
    """The oldest state to keep under the database's retention time and size limit.

    ``elapsed_ms`` is the time since the history was last aged. History is discarded only in whole
    periods.
    """
    excess_bytes = used_bytes(past) - limit_of(record, past)
    # For each period: the mark at which it ends, and the age of that mark (None if unknown).
    ends = [*((period.start, period.age_ms) for period in past.periods[1:]), (past.latest, None)]
    oldest = past.oldest
    for period, (end, age_ms) in zip(past.periods, ends, strict=True):
        is_expired = age_ms is not None and age_ms + elapsed_ms >= 1000 * record.past_seconds
        if excess_bytes <= 0 and not is_expired:
            break
        excess_bytes -= past.sizes.get(period.serial, 0)
        oldest = max(oldest, end)
    return oldest
