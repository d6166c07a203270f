"""Shares processor time between databases, and between the users of each: hierarchical fair queues.

Each database and each of its users has a ``Share``, which counts the time that it has used. The
next job comes from the database that has used the least among those with work, and there from the
user that has used the least. So a lone tenant gets everything.

Time that a share leaves unused is not saved up. A share that gets work again starts just ahead of
the one that was served last, as a thread that wakes up does in Linux's scheduler. So a quiet
tenant's job is the next to run, and a tenant that becomes loud is soon level with the others.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import chain, count
from math import inf
from operator import attrgetter
from typing import Generic, TypeVar

from rayft.actors.database.admission.job import Job
from rayft.actors.database.admission.line import Line

__all__ = ["FairQueue", "Share", "Shares"]

Leaf = TypeVar("Leaf")
Work = TypeVar("Work")

# The head start of a share that gets work again.
CREDIT_SECONDS = 0.01
# The assumed cost of a tenant's first jobs, and the least that a job is taken to cost.
FIRST_COST_SECONDS = 0.0005
COST_SECONDS_MIN = 0.00002
# The weight of one job in the moving average of its tenant's costs.
COST_WEIGHT = 0.125
# Shares without work are dropped whenever this many more have been created.
CREATED_MAX = 1_024

_USED = attrgetter("used")


class Share(Generic[Leaf]):
    """A node in the tree of shares. Only a node without children has a ``leaf``."""

    __slots__ = ("active", "children", "cost", "floor", "leaf", "parent", "used")
    leaf: Leaf

    def __init__(self, parent: Share[Leaf] | None) -> None:
        self.parent = parent
        self.children: dict[Hashable, Share[Leaf]] = {}
        self.active: dict[Share[Leaf], None] = {}  # the children with work, in a repeatable order
        self.used = 0.0  # comparable with that of its siblings only
        self.floor = 0.0  # the highest ``used`` at which a child was chosen
        self.cost = FIRST_COST_SECONDS  # the mean cost of a job, where ``FairQueue`` uses the tree

    def charge(self, seconds: float, own_seconds_max: float = inf) -> None:
        """Count processor time for the shares above this one, and up to a limit for itself."""
        if seconds > own_seconds_max:
            self.used -= seconds - own_seconds_max
        share = self
        while share.parent is not None:
            share.used += seconds
            share = share.parent

    def activate(self) -> None:
        """Record that this share has work."""
        share = self
        while (parent := share.parent) is not None and share not in parent.active:
            credit = CREDIT_SECONDS if parent.active else 0.0
            share.used = max(share.used, parent.floor - credit)
            if not parent.active:  # nobody is waiting for what it has used before
                parent.floor = share.used
            parent.active[share] = None
            share = parent

    def deactivate(self) -> None:
        """Record that this share has no work."""
        share = self
        while (parent := share.parent) is not None and not share.active:
            parent.active.pop(share, None)
            share = parent


class Shares(Generic[Leaf]):
    """The tree of shares. A path names a leaf, and all paths have the same length."""

    def __init__(self, new_leaf: Callable[[], Leaf]) -> None:
        self._new_leaf = new_leaf
        self._root: Share[Leaf] = Share(None)
        self._created = 0

    def at(self, path: Iterable[Hashable]) -> Share[Leaf]:
        """Return the share of a leaf, and create it if necessary."""
        if self._created >= CREATED_MAX:
            self._created = 0
            _drop_idle(self._root)
        share = self._root
        for key in path:
            if (child := share.children.get(key)) is None:
                child = share.children[key] = Share(share)
                child.leaf = self._new_leaf()
                self._created += 1
            share = child
        return share

    def next(self) -> Share[Leaf] | None:
        """The share of the leaf to serve next; None if none has work."""
        share = self._root
        while active := share.active:
            child = min(active, key=_USED)
            if child.used > share.floor:
                share.floor = child.used
            share = child
        return None if share is self._root else share

    def with_work(self) -> list[Share[Leaf]]:
        """The shares of all leaves that have work."""
        found = list(self._root.active)
        while found and found[0].active:
            found = [child for share in found for child in share.active]
        return found


def _drop_idle(share: Share[Leaf]) -> None:
    share.children = {key: one for key, one in share.children.items() if one in share.active}
    for child in share.active:
        _drop_idle(child)


class FairQueue(Generic[Work]):
    """A queue of short jobs, which run to their end once they are taken. Not thread-safe.

    Jobs are taken in batches, so each is charged its tenant's usual cost at once. The caller then
    reports the true cost to ``settle``.
    """

    def __init__(self) -> None:
        self._shares: Shares[Line[Work]] = Shares(Line)
        self._count = 0
        self._numbers = count()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Job[Work]]:
        return chain.from_iterable([share.leaf for share in self._shares.with_work()])

    @property
    def waits_since(self) -> float:
        """When the oldest job was queued; ``inf`` if there is none."""
        return min([share.leaf.waits_since for share in self._shares.with_work()], default=inf)

    @property
    def expected_seconds(self) -> float:
        """The processor time that all waiting jobs will probably take."""
        return sum([len(share.leaf) * share.cost for share in self._shares.with_work()])

    def put(self, job: Job[Work], now: float) -> None:
        share, job.queued_at, job.number = self._shares.at(job.tenant), now, next(self._numbers)
        share.leaf.put(job)
        share.activate()
        self._count += 1

    def take(self, now: float, count_max: int, seconds_max: float = inf) -> list[Job[Work]]:
        """Remove and return the next jobs, until they are expected to take ``seconds_max``."""
        jobs: list[Job[Work]] = []
        while len(jobs) < count_max and seconds_max > 0 and (share := self._shares.next()):
            jobs.append(job := share.leaf.take(now))
            job.prepaid = 0.0 if job.is_abandoned(now) else share.cost
            share.charge(job.prepaid)
            seconds_max -= job.prepaid
            if not share.leaf:
                share.deactivate()
        self._count -= len(jobs)
        return jobs

    def settle(self, job: Job[Work], seconds: float) -> None:
        """Report the processor time that a job has taken."""
        share, seconds = self._shares.at(job.tenant), max(seconds, COST_SECONDS_MIN)
        share.charge(seconds - job.prepaid)
        if job.prepaid:
            share.cost += COST_WEIGHT * (seconds - share.cost)

    def remove(self, chosen: Callable[[Job[Work]], bool], now: float) -> list[Job[Work]]:
        """Remove and return the chosen jobs, which will not be served."""
        removed: list[Job[Work]] = []
        for share in self._shares.with_work():
            removed += share.leaf.remove(chosen, now)
            if not share.leaf:
                share.deactivate()
        self._count -= len(removed)
        return removed
