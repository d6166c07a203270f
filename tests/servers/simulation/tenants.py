"""Clients of databases that are created, replaced and dropped while everything else goes on.

Each node says which name its writer asked for, and which database it was made in: the id that
``db.info()`` gave in the same statement. So every read shows whether something has strayed. The
history shows whether a name has led to a database that was gone, or to none though there was one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from math import inf
from typing import TYPE_CHECKING, Any

from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from rayft.bolt import status as codes
from tests.servers.simulation.gateway import GatewayLost, rows_of
from tests.servers.simulation.world import US, SimulationFailure
from tests.support.checkers.history import Outcome

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["Tenants"]

NAMES = ("alpha", "beta")
OPERATIONS_MAX = 120
CHANGES = {
    "create": "CREATE DATABASE $name IF NOT EXISTS",
    "replace": "CREATE OR REPLACE DATABASE $name",
    "drop": "DROP DATABASE $name IF EXISTS",
}
WRITE = "CALL db.info() YIELD id CREATE (:Item {item: $item, name: $name, home: id}) RETURN id"
READ = "CALL db.info() YIELD id OPTIONAL MATCH (n) RETURN id, n.item, n.name, n.home"
STRAYS = "MATCH (n:Item) RETURN n.item"
EXPECTED = (
    codes.DATABASE_NOT_FOUND,
    codes.NOT_A_LEADER,
    "Neo.ClientError.Transaction.TransactionT",
)


@dataclass
class Use:
    """One statement about a database, or one transaction in it. Times are microseconds."""

    action: str  # a key of ``CHANGES``, "write" or "read"
    name: str
    item: int
    invoked: int
    completed: float = inf  # for good if its outcome is unknown
    outcome: Outcome = Outcome.UNKNOWN
    code: str = ""
    homes: set[str] = field(default_factory=set)  # the ids of the databases that it has seen
    items: list[int] | None = None  # that it has read


class Tenants:
    """Uses the databases ``NAMES``, and judges what it is told."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.history: list[Use] = []

    async def work(self, *, changes: bool) -> None:
        """Be one client until the faults are healed. With ``changes``, it also makes databases."""
        world, random = self.world, self.world.random
        actions = [self._write, self._read, self._read, self._transaction]
        while world.clients.working:
            if world.clients.ready and len(self.history) < OPERATIONS_MAX:
                name = random.choice(NAMES)
                if changes and random.random() < 0.5:
                    action = random.choice(("create", "create", "replace", "replace", "drop"))
                    await self._do(action, name, self._change)
                else:
                    work = random.choice(actions)
                    await self._do("read" if work == self._read else "write", name, work)
            await self._sleep(world.swarm.think_us)

    async def scan(self) -> None:
        """Read all databases, and judge the whole history."""
        for name in NAMES:
            use = await self._do("read", name, self._read)
            while use.outcome is not Outcome.OK and use.code != codes.DATABASE_NOT_FOUND:
                await self._sleep(self.world.swarm.think_us)
                use = await self._do("read", name, self._read)
        if strays := await self.world.clients.must(STRAYS):
            _fail("Another database", f"the default database has the items {strays}")
        for use in self.history:
            _judge_name(use, self.history)
            _judge_items(use, self.history)

    async def _sleep(self, longest_us: int) -> None:
        await asyncio.sleep(self.world.random.randint(0, longest_us) / US)

    async def _do(
        self, action: str, name: str, work: Callable[[BoltClient, Use], Awaitable[None]]
    ) -> Use:
        world = self.world
        use = Use(action, name, len(self.history), world.scheduler.now_us)
        self.history.append(use)
        gateway = world.clients.gateway()
        try:
            if gateway is None:
                raise BoltFailure(codes.NOT_A_LEADER, "no gateway")
            async with gateway.connection() as client:
                await work(client, use)
            use.outcome = Outcome.OK
        except GatewayLost:
            pass
        except BoltFailure as failure:
            use.code = failure.code
            if use.code != codes.COMMIT_OUTCOME_UNKNOWN:
                use.outcome = Outcome.FAILED
                is_wrong = ".ClientError." in use.code or use.code == codes.UNKNOWN_ERROR
                if is_wrong and not use.code.startswith(EXPECTED):
                    raise SimulationFailure("crash", "query", f"{use}: {failure.message}") from None
        if use.outcome is not Outcome.UNKNOWN:
            use.completed = world.scheduler.now_us
        world.trace.count[f"databases: {action} {use.outcome.value}"] += 1
        world.trace.note("tenant", action, name, use.item, use.outcome.value, use.code)
        return use

    def _extra(self, database: str, mode: str = "w") -> dict[str, Any]:
        return {"db": database, "mode": mode, "tx_timeout": self.world.swarm.request_timeout_ms}

    async def _change(self, client: BoltClient, use: Use) -> None:
        await rows_of(client, CHANGES[use.action], {"name": use.name}, **self._extra("system"))

    async def _write(self, client: BoltClient, use: Use, *, explicit: bool = False) -> None:
        extra = {} if explicit else self._extra(use.name)
        ((home,),) = await rows_of(client, WRITE, {"item": use.item, "name": use.name}, **extra)
        use.homes.add(home)

    async def _read(self, client: BoltClient, use: Use, *, explicit: bool = False) -> None:
        extra = {} if explicit else self._extra(use.name, self.world.random.choice("rrw"))
        rows = await rows_of(client, READ, **extra)
        use.homes.add(rows[0][0])
        use.items = [item for _, item, _, _ in rows if item is not None]
        for home, item, name, made_in in rows:
            if (item, name, made_in) not in ((None, None, None), (item, use.name, home)):
                _fail("Another database", f"{use} reads item {item} of {name} {made_in} in {home}")
        if len(rows) > max(len(use.items), 1):
            _fail("Another database", f"{use} reads nodes of the default database")

    async def _transaction(self, client: BoltClient, use: Use) -> None:
        """Read and write, slowly enough that the database may be replaced before COMMIT."""
        await client.begin(self._extra(use.name))
        await self._read(client, use, explicit=True)
        await self._write(client, use, explicit=True)
        await self._sleep(2 * self.world.swarm.think_us)
        await client.commit()


def _fail(check: str, text: str) -> None:
    raise SimulationFailure("correctness", check, text)


def _judge_name(use: Use, history: list[Use]) -> None:
    """A name leads to the one database that has it, as of some moment of the use."""
    if len(use.homes) > 1 or any(o.homes & use.homes and o.name != use.name for o in history):
        _fail("Another database", f"{use} was in two databases, or in that of another name")
    same = [other for other in history if other.name == use.name]
    before = [o for o in same if o.outcome is Outcome.OK and o.completed < use.invoked]
    seen_at = min((o.completed for o in same if o.homes & use.homes), default=inf)
    for ending in before:
        if ending.action in ("replace", "drop") and seen_at < ending.invoked:
            _fail("Database that is gone", f"{use} came after {ending}")
    made = [other.invoked for other in before if other.action in ("create", "replace")]
    if use.code == codes.DATABASE_NOT_FOUND and made:
        drops = [o for o in same if o.action == "drop" and o.outcome is not Outcome.FAILED]
        if not any(o.invoked <= use.completed and o.completed >= max(made) for o in drops):
            _fail("Database not found", f"{use} came after its database was created")


def _judge_items(use: Use, history: list[Use]) -> None:
    """A read has what was acknowledged in its database, once, and nothing that was refused."""
    if use.items is None:
        return
    if len(set(use.items)) != len(use.items):
        _fail("Exactly once", f"{use} reads an item twice")
    for write in (other for other in history if other.action == "write"):
        is_there = write.item in use.items
        if write.outcome is Outcome.FAILED and is_there:
            _fail("Failed write appears", f"{use} reads {write}")
        is_due = write.outcome is Outcome.OK and write.completed < use.invoked
        if is_due and write.homes == use.homes and not is_there:
            _fail("Acknowledged write lost", f"{use} lacks {write}")
