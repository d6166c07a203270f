"""Defines ``Job``, the unit of work that admission control queues and schedules.

A job belongs to a *tenant*, a user of a database, and tenants share processor time fairly
(``fair_queuing.py``). Its priority depends on how far its transaction has come.
``execution/jobs.py`` makes jobs from clients' requests.
"""

from collections.abc import Hashable
from dataclasses import dataclass
from math import inf
from typing import NamedTuple, Protocol

# A job's *priority* says how much is lost if its client gives up. It is NEW for the first
# statement of a transaction, and grows with each statement. The values in between are for the steps
# of one statement. A COMMIT is FINISHING, and goes first even in a short queue.
NEW = 0
FINISHING = 128
_PRIORITIES_PER_STATEMENT = 4


def priority_after(statements: int) -> int:
    """The priority of a statement whose transaction has run ``statements`` others."""
    return min(_PRIORITIES_PER_STATEMENT * statements, FINISHING // 2)


def priority_under_way(priority: int) -> int:
    """The highest priority among the steps of the statement that has ``priority``."""
    return min(
        priority - priority % _PRIORITIES_PER_STATEMENT + _PRIORITIES_PER_STATEMENT - 1, FINISHING
    )


class Tenant(NamedTuple):
    """A user of a database. Time is shared between databases, and then between their users."""

    database: Hashable
    user: Hashable


# The tenant of work that belongs to no database, such as a comparison of digests.
NOBODY = Tenant(None, None)


class Owner(Protocol):
    """The interface of the transaction that a job belongs to."""

    @property
    def aborted(self) -> object:
        """None as long as somebody waits for the transaction."""

    @property
    def memory_fraction(self) -> float:
        """The part of the memory for queries that the transaction's statement has held at most."""

    @property
    def blocks_others(self) -> bool:
        """Whether other transactions wait for this one. It must take no mutex."""


@dataclass(slots=True, eq=False)
class Job[Work]:
    """Work that waits in a queue. Times are seconds on a monotonic clock."""

    work: Work
    tenant: Tenant = NOBODY
    priority: int = NEW
    owner: Owner | None = None
    deadline: float = inf
    # The text with its literals masked, by which the cost of later runs is predicted. It is empty
    # for work that runs no statement.
    statement: str = ""
    # The queue sets the other fields.
    queued_at: float = 0.0
    number: int = 0  # rises in the order of arrival
    prepaid: float = 0.0  # the seconds that its tenant was charged when the job was taken

    @property
    def blocks_others(self) -> bool:
        return self.owner is not None and self.owner.blocks_others

    @property
    def memory_fraction(self) -> float:
        return 0.0 if self.owner is None else self.owner.memory_fraction

    def is_abandoned(self, now: float) -> bool:
        """Whether the job's client has gone, or its timeout has passed."""
        return self.deadline < now or (self.owner is not None and self.owner.aborted is not None)
