"""Measures each tenant's recent processor time, and detects when the process is overloaded.

The schedulers use these figures to favour a tenant that needs little time over one that keeps the
process busy. A report of an overload names the statement that takes the most time.

A *tenant* is a user of a database. *Short* jobs run outside of the query threads, and *long* jobs
in them. A *look* is one call of ``Usage.look``.
"""

from math import inf
from typing import Any, NamedTuple

from rayft.actors.database.admission.job import NOBODY, Tenant

# Times are added up for at least this long before they are judged.
WINDOW_SECONDS = 0.9
# A process is overloaded once it has been busy for OVERLOAD_SECONDS, with jobs that have waited for
# LATE_SECONDS at each look. The overload ends after the same time without such jobs.
LATE_SECONDS = 0.2
OVERLOAD_SECONDS = 2.0
# A process is busy if its tenants use this part of the time. Otherwise its jobs wait for something
# else, such as a distant majority.
BUSY_FRACTION = 0.1
# A tenant is loud if its short jobs take this part of the time, not counting their messages.
LOUD_FRACTION = 0.35
# A tenant counts as present for this time after its last job.
PRESENT_SECONDS = 60.0

_Table = dict[tuple[Tenant, str, bool], float]  # seconds, by the arguments of ``Usage.add``


class Overload(NamedTuple):
    """An overload, and the statement that takes the most time in the busiest database."""

    since: float
    database: Any  # as in ``Tenant``
    statement: str


class Usage:
    """The recent processor time of each tenant's statements.

    Only one thread calls ``look``. Others may call the other methods without a lock, because a lost
    update only blurs a sample.
    """

    def __init__(self) -> None:
        self.overload: Overload | None = None
        self.is_shared = False  # whether several tenants are present
        self._table: _Table = {}
        self._window_began = -inf
        self._heaviest: tuple[Any, str] | None = None  # of the last window; None if it was not busy
        self._loud: Tenant | None = None
        self._as_loud: set[Tenant] = set()  # those that have used as much time as ``_loud``
        self._busy: set[Tenant] = set()  # those that would make the process busy by themselves
        self._seen_at: dict[Tenant, float] = {}
        self._late_from = self._late_until = inf  # the first and the last look that saw late jobs

    def add(self, tenant: Tenant, statement: str, seconds: float, *, is_short: bool) -> None:
        """Count processor time. ``is_short`` says that it was used outside of the query threads."""
        key = (tenant, statement, is_short)
        table = self._table
        table[key] = table.get(key, 0.0) + seconds

    def gives_way(self, tenant: Tenant) -> bool:
        """Whether a tenant's long jobs should pause for short ones.

        They should not if those mostly belong to a loud tenant, who has used more time.
        """
        return self._loud is None or tenant is NOBODY or tenant in self._as_loud

    def is_quiet(self, tenant: Tenant) -> bool:
        """Whether a tenant uses little time, while another one keeps the process busy."""
        return bool(self._busy) and tenant not in self._busy

    def look(self, now: float, waits_since: float) -> None:
        """Update the figures, a few times a second. ``waits_since`` is that of the oldest job."""
        if (seconds := now - self._window_began) >= WINDOW_SECONDS:
            table = dict(self._table)
            self._table = {}
            self._window_began = now
            is_busy = sum(table.values()) >= BUSY_FRACTION * seconds
            self._heaviest = _heaviest(table) if is_busy else None
            self._compare_tenants(table, seconds, now)
        if self._heaviest is not None and now - waits_since >= LATE_SECONDS:
            self._late_from = min(self._late_from, now)
            self._late_until = now
            if now - self._late_from >= OVERLOAD_SECONDS:
                self.overload = Overload(self._late_from, *self._heaviest)
        elif self.overload is None or now - self._late_until >= OVERLOAD_SECONDS:
            self.overload = None
            self._late_from = inf

    def _compare_tenants(self, table: _Table, window_seconds: float, now: float) -> None:
        """Decide from one window's times which tenants are loud, busy and present."""
        short_seconds: dict[Tenant, float] = {NOBODY: 0.0}
        total_seconds: dict[Tenant, float] = {}
        for (tenant, _, is_short), seconds in table.items():
            total_seconds[tenant] = total_seconds.get(tenant, 0.0) + seconds
            short_seconds[tenant] = short_seconds.get(tenant, 0.0) + seconds * is_short
        loudest = max(short_seconds, key=short_seconds.__getitem__)
        self._as_loud = {
            tenant for tenant in total_seconds if total_seconds[tenant] >= short_seconds[loudest]
        }
        self._loud = loudest if short_seconds[loudest] >= LOUD_FRACTION * window_seconds else None
        self._busy = {
            tenant
            for tenant in short_seconds
            if short_seconds[tenant] >= BUSY_FRACTION * window_seconds
        }
        seen = {one: at for one, at in self._seen_at.items() if now - at < PRESENT_SECONDS}
        self._seen_at = seen | {tenant: now for tenant in total_seconds if tenant is not NOBODY}
        self.is_shared = len(self._seen_at) > 1


def _heaviest(table: _Table) -> tuple[Any, str]:
    """The database that has used the most time, and its statement that has."""
    databases: dict[Any, dict[str, float]] = {}
    for (tenant, statement, _), seconds in table.items():
        statements = databases.setdefault(tenant.database, {})
        statements[statement] = statements.get(statement, 0.0) + seconds
    database = max(databases, key=lambda one: sum(databases[one].values()))
    statements = databases[database]
    return database, max(filter(None, statements), key=statements.__getitem__, default="")
