"""Hierarchical fair queuing: divides processor time between databases, and between their users.

Each database and each of its users has a ``Flow``, which counts the time that it has used. The
next job comes from the database that has used the least among those with work, and there from the
user that has used the least. So a lone tenant gets everything.

Time that a flow leaves unused is not saved up. A flow that gets work again starts just ahead of
the one that was served last, as a thread that wakes up does in Linux's scheduler. So a quiet
tenant's job is the next to run, and a tenant that becomes loud is soon level with the others.

A *tenant* is a user of a database. It is *quiet* if it uses little time, and *loud* if it uses
much. A flow's ``leaf`` is the queue that holds its jobs.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import chain, count
from math import inf
from operator import attrgetter

from rayft.actors.database.admission.adaptive_lifo import AdaptiveLifoQueue
from rayft.actors.database.admission.job import Job

# The head start of a flow that gets work again.
CREDIT_SECONDS = 0.01
# The assumed cost of a tenant's first jobs, and the least that a job is taken to cost.
FIRST_COST_SECONDS = 0.0005
COST_SECONDS_MIN = 0.00002
# The weight of one job in the moving average of its tenant's costs.
COST_WEIGHT = 0.125
# Flows without work are dropped whenever this many more have been created.
CREATED_MAX = 1_024

_USED = attrgetter("used")


class Flow[Leaf]:
    """A node in the tree of flows. Only a node without children has a ``leaf``."""

    __slots__ = ("active", "children", "cost", "floor", "leaf", "parent", "used")
    leaf: Leaf

    def __init__(self, parent: Flow[Leaf] | None) -> None:
        self.parent = parent
        self.children: dict[Hashable, Flow[Leaf]] = {}
        self.active: dict[Flow[Leaf], None] = {}  # the children with work, in a repeatable order
        self.used = 0.0  # comparable with that of its siblings only
        self.floor = 0.0  # the highest ``used`` at which a child was chosen
        self.cost = FIRST_COST_SECONDS  # the mean cost of a job, where ``FairQueue`` uses the tree

    def charge(self, seconds: float, own_seconds_max: float = inf) -> None:
        """Count processor time for the flows above this one, and up to a limit for itself."""
        if seconds > own_seconds_max:
            self.used -= seconds - own_seconds_max
        flow = self
        while flow.parent is not None:
            flow.used += seconds
            flow = flow.parent

    def activate(self) -> None:
        """Record that this flow has work."""
        flow = self
        while (parent := flow.parent) is not None and flow not in parent.active:
            credit = CREDIT_SECONDS if parent.active else 0.0
            flow.used = max(flow.used, parent.floor - credit)
            if not parent.active:  # nobody is waiting for what it has used before
                parent.floor = flow.used
            parent.active[flow] = None
            flow = parent

    def deactivate(self) -> None:
        """Record that this flow has no work."""
        flow = self
        while (parent := flow.parent) is not None and not flow.active:
            parent.active.pop(flow, None)
            flow = parent


class FlowTree[Leaf]:
    """The tree of flows. A path names a leaf, and all paths have the same length."""

    def __init__(self, new_leaf: Callable[[], Leaf]) -> None:
        self._new_leaf = new_leaf
        self._root: Flow[Leaf] = Flow(None)
        self._created = 0

    def at(self, path: Iterable[Hashable]) -> Flow[Leaf]:
        """Return the flow of a leaf, and create it if necessary."""
        if self._created >= CREATED_MAX:
            self._created = 0
            _drop_idle(self._root)
        flow = self._root
        for key in path:
            if (child := flow.children.get(key)) is None:
                child = flow.children[key] = Flow(flow)
                child.leaf = self._new_leaf()
                self._created += 1
            flow = child
        return flow

    def next(self) -> Flow[Leaf] | None:
        """The flow of the leaf to serve next; None if none has work."""
        flow = self._root
        while active := flow.active:
            child = min(active, key=_USED)
            if child.used > flow.floor:
                flow.floor = child.used
            flow = child
        return None if flow is self._root else flow

    def with_work(self) -> list[Flow[Leaf]]:
        """The flows of all leaves that have work."""
        flows = list(self._root.active)
        # Descend level by level. All leaves have the same depth, so one flow speaks for its level.
        while flows and flows[0].active:
            flows = [child for flow in flows for child in flow.active]
        return flows


def _drop_idle[Leaf](flow: Flow[Leaf]) -> None:
    flow.children = {key: one for key, one in flow.children.items() if one in flow.active}
    for child in flow.active:
        _drop_idle(child)


class FairQueue[Work]:
    """A queue of short jobs, which run to their end once they are taken. Not thread-safe.

    Jobs are taken in batches, so each is charged its tenant's usual cost at once. The caller then
    reports the true cost to ``settle``.
    """

    def __init__(self) -> None:
        self._flows: FlowTree[AdaptiveLifoQueue[Work]] = FlowTree(AdaptiveLifoQueue)
        self._count = 0
        self._numbers = count()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Job[Work]]:
        return chain.from_iterable([flow.leaf for flow in self._flows.with_work()])

    @property
    def waits_since(self) -> float:
        """When the oldest job was queued; ``inf`` if there is none."""
        return min([flow.leaf.waits_since for flow in self._flows.with_work()], default=inf)

    @property
    def expected_seconds(self) -> float:
        """The processor time that all waiting jobs will probably take."""
        return sum([len(flow.leaf) * flow.cost for flow in self._flows.with_work()])

    def put(self, job: Job[Work], now: float) -> None:
        flow = self._flows.at(job.tenant)
        job.queued_at = now
        job.number = next(self._numbers)
        flow.leaf.put(job)
        flow.activate()
        self._count += 1

    def take(self, now: float, count_max: int, seconds_max: float = inf) -> list[Job[Work]]:
        """Remove and return the next jobs, until they are expected to take ``seconds_max``."""
        jobs: list[Job[Work]] = []
        while len(jobs) < count_max and seconds_max > 0 and (flow := self._flows.next()):
            jobs.append(job := flow.leaf.take(now))
            job.prepaid = 0.0 if job.is_abandoned(now) else flow.cost
            flow.charge(job.prepaid)
            seconds_max -= job.prepaid
            if not flow.leaf:
                flow.deactivate()
        self._count -= len(jobs)
        return jobs

    def settle(self, job: Job[Work], seconds: float) -> None:
        """Report the processor time that a job has taken."""
        flow = self._flows.at(job.tenant)
        seconds = max(seconds, COST_SECONDS_MIN)
        flow.charge(seconds - job.prepaid)
        if job.prepaid:
            flow.cost += COST_WEIGHT * (seconds - flow.cost)

    def remove(self, chosen: Callable[[Job[Work]], bool], now: float) -> list[Job[Work]]:
        """Remove and return the chosen jobs, which will not be served."""
        removed: list[Job[Work]] = []
        for flow in self._flows.with_work():
            removed += flow.leaf.remove(chosen, now)
            if not flow.leaf:
                flow.deactivate()
        self._count -= len(removed)
        return removed
