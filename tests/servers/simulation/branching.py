"""Clients that write to a database and its branches, and replace, merge and drop those branches.

Each write makes one node with a number of its own. The history then says where that node must be,
and where it cannot be. An operation whose outcome is unknown may take effect at any later time.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rayft.actors.database.gateway.http.bolt_client import BoltClient
from rayft.bolt import status as codes
from tests.servers.simulation.gateway import rows_of
from tests.servers.simulation.tenants import OPERATIONS_MAX, Tenants, Use
from tests.servers.simulation.world import SimulationFailure
from tests.support.checkers.history import Outcome

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["Branching"]

TRUNK = "trunk"
BRANCHES = ("trunk@a", "trunk@b")
CHANGES = {
    "plant": "CREATE DATABASE $name IF NOT EXISTS OPTIONS {pastRetention: $seconds}",
    "branch": "CREATE OR REPLACE BRANCH $name",
    "merge": "MERGE BRANCH $name",
    "prune": "DROP BRANCH $name IF EXISTS",
}
RENEWALS, DISCARDS = ("branch", "merge"), ("branch", "prune")
WRITE = "CREATE (:Leaf {item: $item})"
READ = "MATCH (n:Leaf) RETURN n.item, id(n)"


class Branching(Tenants):
    """Uses ``TRUNK`` and ``BRANCHES``, and judges what it is told."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._items: dict[int, int] = {}  # by the id of their node

    async def work(self, *, changes: bool) -> None:
        """Be one client until the faults are healed. With ``changes``, it also makes branches."""
        world, random = self.world, self.world.random
        while world.clients.working:
            if world.clients.ready and len(self.history) < OPERATIONS_MAX:
                if changes:
                    await self._do(*self._next_change(), self._change)
                elif any(self._done(("branch",), name) for name in BRANCHES):
                    work = random.choice((self._write, self._transaction, self._read))
                    action = "read" if work == self._read else "write"
                    await self._do(action, random.choice((TRUNK, *BRANCHES)), work)
            await self._sleep(world.swarm.think_us * (4 if changes else 1))

    def _next_change(self) -> tuple[str, str]:
        if not self._done(("plant",), TRUNK):
            return "plant", TRUNK
        name = self.world.random.choice(BRANCHES)
        last = self._done((*RENEWALS, "prune"), name)[-1:]
        if not last or last[0].action == "prune":
            return "branch", name
        return self.world.random.choice(("merge", "merge", "merge", "branch", "prune")), name

    async def scan(self) -> None:
        """Read the database and its branches, and judge the whole history."""
        for name in (TRUNK, *BRANCHES):
            use = await self._do("read", name, self._read)
            while use.outcome is not Outcome.OK and use.code != codes.DATABASE_NOT_FOUND:
                await self._sleep(self.world.swarm.think_us)
                use = await self._do("read", name, self._read)
        writes = [use for use in self.history if use.action == "write"]
        for read in self.history:
            for write in writes if read.items is not None else ():
                count = (read.items or []).count(write.item)
                if count > self._may_have(read, write):
                    _fail("Another branch", f"{read} reads {write}")
                if not count and self._must_have(read, write):
                    _fail("Acknowledged write lost", f"{read} lacks {write}")

    # ----------------------------------------------------------------- operations

    async def _change(self, client: BoltClient, use: Use) -> None:
        parameters = {"name": use.name, "seconds": self.world.swarm.past_seconds}
        await rows_of(client, CHANGES[use.action], parameters, **self._extra("system"))

    async def _write(self, client: BoltClient, use: Use, *, explicit: bool = False) -> None:
        extra = {} if explicit else self._extra(use.name)
        await rows_of(client, WRITE, {"item": use.item}, **extra)

    async def _read(self, client: BoltClient, use: Use, *, explicit: bool = False) -> None:
        extra = {} if explicit else self._extra(use.name, self.world.random.choice("rrw"))
        rows = await rows_of(client, READ, **extra)
        use.items = [item for item, _ in rows]
        for item, node in rows:
            if self._items.setdefault(node, item) != item:
                _fail("Ids collide", f"items {item} and {self._items[node]} have the id {node}")

    # ----------------------------------------------------------------- the verdict

    def _done(self, actions: tuple[str, ...], name: str) -> list[Use]:
        return [use for use in self._possible(actions, name) if use.outcome is Outcome.OK]

    def _possible(self, actions: tuple[str, ...], name: str) -> Iterator[Use]:
        """The operations on a name that have, or may have, taken effect."""
        found = (use for use in self.history if use.action in actions and use.name == name)
        return (use for use in found if use.outcome is not Outcome.FAILED)

    def _is_kept(self, write: Use, until: Use) -> bool:
        """Whether nothing can have discarded a write to a branch before ``until`` took effect."""
        return not any(
            other.completed >= write.invoked and other.invoked <= until.completed
            for other in self._possible(DISCARDS, write.name)
        )

    def _is_lost(self, write: Use, later: Use) -> bool:
        """Whether a branch was surely discarded between a write and a later operation."""
        return any(
            write.completed < other.invoked and other.completed < later.invoked
            for other in self._done(DISCARDS, write.name)
        )

    def _must_have(self, read: Use, write: Use) -> bool:
        if write.outcome is not Outcome.OK or write.completed >= read.invoked:
            return False
        if write.name == read.name != TRUNK and self._is_kept(write, read):
            return True
        arrivals = [write.completed] if write.name == TRUNK else []  # in the trunk, at the latest
        arrivals += [
            merge.completed
            for merge in self._done(("merge",), write.name)
            if write.completed < merge.invoked and self._is_kept(write, merge)
        ]
        sources = [read] if read.name == TRUNK else self._done(RENEWALS, read.name)
        since = [use.invoked for use in sources if use is read or use.completed < read.invoked]
        return bool(arrivals and since) and min(arrivals) < max(since)

    def _may_have(self, read: Use, write: Use) -> bool:
        if write.outcome is Outcome.FAILED or write.invoked > read.completed:
            return False
        if write.name == read.name and not self._is_lost(write, read):
            return True
        arrivals = [write.invoked] if write.name == TRUNK else []  # in the trunk, at the earliest
        arrivals += [
            max(merge.invoked, write.invoked)
            for merge in self._possible(("merge",), write.name)
            if merge.completed >= write.invoked and not self._is_lost(write, merge)
        ]
        sources = [read] if read.name == TRUNK else self._possible(RENEWALS, read.name)
        until = [use.completed for use in sources if use.invoked <= read.completed]
        return bool(arrivals and until) and min(arrivals) <= min(max(until), read.completed)


def _fail(check: str, text: str) -> None:
    raise SimulationFailure("correctness", check, text)
