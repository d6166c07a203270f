"""Execution statistics per query text and database, for SHOW QUERY STATISTICS.

A server counts the statements that it runs (``execution/query_log.py``). A gateway asks all servers
for their totals, and adds up those of equal texts and databases.
"""

import hashlib
from collections.abc import Iterable, Mapping
from typing import Any, Final

from msgspec import Struct, convert

from rayft.actors.database.databases.directory import DEFAULT_DATABASE

COLUMNS: Final = (
    "query",
    "calls",
    "failures",
    "slowCalls",
    "rows",
    "totalTimeMs",
    "meanTimeMs",
    "maxTimeMs",
    "waitTimeMs",
    "maxMemoryBytes",
    "advice",
    "plan",
    "queryId",
    "database",
)


class Totals(Struct, gc=False):
    """The totals of one query text. They are sent by field name, so new fields need defaults."""

    query: str
    calls: int = 0
    failures: int = 0
    slow_calls: int = 0
    rows: int = 0
    seconds: float = 0.0
    max_seconds: float = 0.0
    wait_seconds: float = 0.0
    max_memory_bytes: int = 0
    advice: str = ""
    plan: str = ""
    database: str = DEFAULT_DATABASE


def query_id(query: str) -> str:
    """The id of a masked query text, which is the same on all servers and after restarts."""
    return hashlib.sha256(query.encode(errors="replace")).hexdigest()[:16]


def summed_rows(answers: Iterable[Iterable[Mapping[str, Any]]]) -> list[list[Any]]:
    """Add up the servers' totals into rows of ``COLUMNS``, the greatest total time first."""
    by_query: dict[tuple[str, str], list[Totals]] = {}
    for answer in answers:
        for totals in convert(answer, list[Totals]):
            by_query.setdefault((totals.query, totals.database), []).append(totals)
    rows = [_row(*key, parts) for key, parts in by_query.items()]
    time = COLUMNS.index("totalTimeMs")
    # Ties are ordered by the query text (the first column), then by the database (the last).
    return sorted(rows, key=lambda row: (-row[time], row[0], row[-1]))


def _row(query: str, database: str, parts: list[Totals]) -> list[Any]:
    """Combine the servers' totals of one query. The slowest one's advice and plan are shown."""
    parts = sorted(parts, key=lambda totals: -totals.max_seconds)
    calls = sum(part.calls for part in parts)
    seconds = sum(part.seconds for part in parts)
    return [
        query,
        calls,
        sum(part.failures for part in parts),
        sum(part.slow_calls for part in parts),
        sum(part.rows for part in parts),
        round(seconds * 1000, 3),
        round(seconds * 1000 / max(calls, 1), 3),
        round(parts[0].max_seconds * 1000, 3),
        round(sum(part.wait_seconds for part in parts) * 1000, 3),
        max(part.max_memory_bytes for part in parts) or None,
        next((part.advice for part in parts if part.advice), None),
        next((part.plan for part in parts if part.plan), None),
        query_id(query),
        database,
    ]
