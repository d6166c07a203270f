"""Clients that dump databases, and later read, branch from and reset to the states of those dumps.

A dump is one read with its bookmark. The database ``ERA`` is theirs alone; they also recall the
trunk of ``branching.py``, whose past has merges.

After steps of the wall clocks, the true time of each state must name that state, or be refused as
ambiguous. And no state may be missing.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from itertools import pairwise
from typing import TYPE_CHECKING

from rayft.actors.base.bookmarks import index_of
from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from rayft.bolt import status as codes
from tests.servers.simulation.branching import READ, TRUNK, WRITE
from tests.servers.simulation.gateway import rows_of
from tests.servers.simulation.tenants import OPERATIONS_MAX, Tenants, Use
from tests.servers.simulation.wall_clocks import step_clocks, true_time
from tests.servers.simulation.world import SimulationFailure
from tests.support.checkers.history import Outcome

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["Recalling"]

ERA = "era"
PAUSE_MIN = timedelta(milliseconds=6)  # times and steps are rounded to milliseconds
STATES = "CALL rayft.past.states() YIELD time, bookmark RETURN toString(time), bookmark"


class Recalling(Tenants):
    """Uses ``ERA`` and the past of ``TRUNK``, and judges what it is told."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._dumps: list[tuple[str, str, list[int]]] = []  # database, bookmark, items
        self._items: dict[tuple[str, int], int] = {}  # by the database and id of their node
        self._resets: list[tuple[Use, list[int]]] = []
        self._found: set[str] = set()  # the bookmarks whose true times have been tried

    async def work(self, *, changes: bool) -> None:
        """Be one client until the faults are healed. With ``changes``, it also resets ``ERA``."""
        world, random = self.world, self.world.random
        actions = {"write": self._write, "dump": self._dump, "recall": self._recall}
        if changes:
            actions |= {"moment": self._moment, "offshoot": self._offshoot, "reset": self._reset}
        while world.clients.working:
            if world.clients.ready and len(self.history) < OPERATIONS_MAX:
                if self._dumps or any(use.outcome is Outcome.OK for use in self.history):
                    action = random.choice(list(actions)) if self._dumps else "dump"
                    await self._do(action, ERA, actions[action])
                elif changes:
                    await self._do("begin", ERA, self._change)
            await self._sleep(world.swarm.think_us)

    async def scan(self) -> None:
        """Read some of the dumped states again, and judge the resets."""
        if self.world.swarm.clock_steps and self._dumps:
            for host in self.world.hosts.values():
                host.hours_ahead = 0
            while (await self._do("moments", ERA, self._true_moments)).outcome is not Outcome.OK:
                await self._sleep(self.world.swarm.think_us)
        for _ in range(min(len(self._dumps), 8)):
            while (await self._do("recall", ERA, self._recall)).outcome is not Outcome.OK:
                await self._sleep(self.world.swarm.think_us)
        for reset, items in self._resets:
            others = [use for use, _ in self._resets if use.outcome is not Outcome.FAILED]
            for dump in self.history if reset.outcome is Outcome.OK else ():
                between = [
                    use
                    for use in others
                    if use.completed >= reset.invoked and use.invoked <= dump.completed
                ]
                if dump.items is not None and dump.invoked > reset.completed and len(between) == 1:
                    self._judge_reset(reset, items, dump)

    def _judge_reset(self, reset: Use, items: list[int], dump: Use) -> None:
        """After a reset, a database has the state's items, and those that were written since."""
        found = set(dump.items or ())
        later = {use.item for use in self.history if use.completed >= reset.invoked}
        if not set(items) <= found <= later.union(items):
            _fail("Reset to another state", f"{dump} came after {reset} to {items}")

    # ----------------------------------------------------------------- operations

    @asynccontextmanager
    async def _may_be_forgotten(self, client: BoltClient) -> AsyncIterator[None]:
        """Let a state be too old, if the past is kept for less time than a run takes."""
        try:
            yield
        except BoltFailure as failure:
            if failure.code != codes.PAST_UNAVAILABLE:
                raise
            world = self.world
            # A server whose clock is wrong may refuse a state for the time being. A moment
            # stays ambiguous after the clock is corrected.
            is_excused = (world.clients.working or "ambiguous" in failure.message) and bool(
                world.trace.count["clock step"] or world.trace.count["clock jump"]
            )
            if not is_excused and (world.swarm.past_seconds > 1 or "future" in failure.message):
                _fail("Past lost", failure.message)
            self.world.trace.count["past states that were too old"] += 1
            await client.reset()

    async def _change(self, client: BoltClient, use: Use) -> None:
        create = "CREATE DATABASE $name IF NOT EXISTS OPTIONS {pastRetention: $seconds}"
        parameters = {"name": ERA, "seconds": self.world.swarm.past_seconds}
        await rows_of(client, create, parameters, **self._extra("system"))

    async def _write(self, client: BoltClient, use: Use, *, explicit: bool = False) -> None:
        await rows_of(client, WRITE, {"item": use.item}, **self._extra(ERA))

    async def _items_of(self, client: BoltClient, name: str) -> list[int]:
        rows = await rows_of(client, READ, **self._extra(name, self.world.random.choice("rrw")))
        for item, node in rows:
            if self._items.setdefault((name.partition("@")[0], node), item) != item:
                _fail("Ids collide", f"item {item} has the id {node} of another one in {name}")
        return sorted(item for item, _ in rows)

    async def _dump(self, client: BoltClient, use: Use) -> None:
        name = self.world.random.choice((ERA, ERA, TRUNK)) if self._dumps else ERA
        items = await self._items_of(client, name)
        self._dumps.append((name, client.summary["bookmark"], items))
        if self.world.swarm.clock_steps and len(self._dumps) == 1:
            step_clocks(self.world)
        use.items = items if name == ERA else None

    async def _recall(self, client: BoltClient, use: Use) -> None:
        name, bookmark, items = self.world.random.choice(self._dumps)
        async with self._may_be_forgotten(client):
            if (found := await self._items_of(client, f"{name}@{bookmark}")) != items:
                _fail("Another past", f"{name}@{bookmark} has {found}, but had {items}")
            self.world.trace.count["past states that equal their dumps"] += 1

    async def _moment(self, client: BoltClient, use: Use) -> None:
        """Read a state by its time and by its bookmark, unless the next one has the same time."""
        rows = await rows_of(client, STATES, **self._extra(ERA, "r"))
        times = [time for time, _ in rows]
        if settled := [row for at, row in enumerate(rows) if at and times.index(row[0]) == at]:
            moment, bookmark = self.world.random.choice(settled)
            async with self._may_be_forgotten(client):
                found = [await self._items_of(client, f"{ERA}@{at}") for at in (moment, bookmark)]
                if found[0] != found[1]:
                    _fail("Another past", f"{moment} has {found[0]}, and {bookmark} {found[1]}")

    async def _true_moments(self, client: BoltClient, use: Use) -> None:
        """Read each state at the true time halfway to the next one, which a user's clock shows."""
        rows = await rows_of(client, STATES, **self._extra(ERA, "r"))
        if index_of(rows[-1][1]) > index_of(self._dumps[0][1]):
            _fail("Past lost", f"the oldest state is {rows[-1]}, after the dump {self._dumps[0]}")
        for (later, _), (time, bookmark) in pairwise(rows):
            pause = true_time(later) - true_time(time)
            if pause < PAUSE_MIN or bookmark in self._found:
                continue
            moment = (true_time(time) + pause / 2).isoformat()
            items = await self._items_of(client, f"{ERA}@{bookmark}")
            try:
                found = await self._items_of(client, f"{ERA}@{moment}")
            except BoltFailure as failure:
                if failure.code != codes.PAST_UNAVAILABLE:
                    raise
                if "ambiguous" not in failure.message:
                    _fail("Past lost", failure.message)
                self.world.trace.count["moments that were ambiguous"] += 1
                await client.reset()
            else:
                if found != items:
                    _fail("Another past", f"{moment} has {found}, and {bookmark} {items}: {rows}")
                self.world.trace.count["states found by their true times"] += 1
            self._found.add(bookmark)

    async def _offshoot(self, client: BoltClient, use: Use) -> None:
        _, bookmark, items = self.world.random.choice([d for d in self._dumps if d[0] == ERA])
        parameters = {"name": f"{ERA}@b{use.item}", "bookmark": bookmark}
        async with self._may_be_forgotten(client):
            await rows_of(client, "CREATE BRANCH $name AS OF $bookmark", parameters, db="system")
            if (found := await self._items_of(client, parameters["name"])) != items:
                _fail("Another past", f"a branch from {bookmark} has {found}, not {items}")
            await rows_of(client, "DROP BRANCH $name", parameters, db="system")

    async def _reset(self, client: BoltClient, use: Use) -> None:
        _, bookmark, items = self.world.random.choice([d for d in self._dumps if d[0] == ERA])
        self._resets.append(reset := (use, items))
        async with self._may_be_forgotten(client):
            try:
                await rows_of(client, f"RESET DATABASE {ERA} TO '{bookmark}'", db="system")
            except BoltFailure as failure:
                if failure.code == codes.PAST_UNAVAILABLE:
                    self._resets.remove(reset)
                raise


def _fail(check: str, text: str) -> None:
    raise SimulationFailure("correctness", check, text)
