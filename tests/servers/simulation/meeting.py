"""Clients whose transactions of several statements meet on a few accounts.

A transaction creates a receipt, signs some accounts, and MERGEs a tag. Each statement tells its
client something that must still be true in the end: the receipt's id and random number, and the
place of each signature. Since all of that is under locks, no transaction may fail with a conflict.
Those that sign the accounts ``ORDERED`` do so in one order, and may not meet a deadlock either.

Other transactions come in crowds, and sign one account with a statement that has no rows. So they
build on writes that are not committed yet, which a leader with a full log sometimes undoes. Some of
them then read the account, and all signatures that they see must be there in the end.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from rayft.actors.database.gateway.http.bolt_client import BoltClient, BoltFailure
from rayft.bolt import status as codes
from tests.servers.simulation.gateway import GatewayLost, rows_of
from tests.servers.simulation.world import US, SimulationFailure
from tests.support.checkers.history import Outcome

if TYPE_CHECKING:
    from tests.servers.simulation.simulation import World

__all__ = ["Meeting"]

ORDERED, UNORDERED = (0, 1), (2, 3)
VISITS_MAX = 150
VISITS_PER_TAG = 4
CROWD = 4
# In a healed cluster nobody waits this long, and idle transactions still have their locks.
CALM_TIMEOUT_MS = 2_500
SETUP = (
    "CREATE CONSTRAINT account_key IF NOT EXISTS FOR (a:Account) REQUIRE a.key IS UNIQUE",
    "UNWIND range(0, 3) AS key MERGE (a:Account {key: key}) ON CREATE SET a.signed = []",
)
RECEIPT = "CREATE (r:Receipt {visit: $visit, chance: rand()}) RETURN id(r), r.chance"
SIGN = (
    "MERGE (a:Account {key: $key}) SET a.signed = coalesce(a.signed, []) + $visit "
    "RETURN size(a.signed) - 1"
)
SIGN_QUIETLY = "MATCH (a:Account {key: $key}) SET a.signed = a.signed + $visit"
READ = "MATCH (a:Account {key: $key}) RETURN a.signed"


@dataclass
class Visit:
    """One transaction, and what it was told. A tag is an account that is not there at first."""

    number: int
    keys: list[int]
    autocommit: bool
    is_quiet: bool = False
    outcome: Outcome = Outcome.UNKNOWN
    code: str = ""
    receipt: list[Any] | None = None
    places: dict[int, int] = field(default_factory=dict)
    seen: list[int] = field(default_factory=list)  # the signatures before a quiet visit's own


class Meeting:
    """Sends the transactions, and judges what they are told."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.history: list[Visit] = []
        self._is_log_full = False

    async def work(self) -> None:
        """Be one client until the faults are healed."""
        world, random = self.world, self.world.random
        while world.clients.working:
            enough = len(self.history) >= VISITS_MAX and not world.nemesis.pending()
            if world.clients.ready and not enough and random.random() < 0.25:
                await self._crowd()
            elif world.clients.ready and not enough:
                keys = random.choice(([*ORDERED], [*UNORDERED], [*reversed(UNORDERED)]))
                keys.append(100 + len(self.history) // VISITS_PER_TAG)
                # A long autocommit write takes no locks.
                if not world.swarm.long_writes and random.random() < 0.25:
                    keys = [random.choice(keys)]
                await self._visit(keys, world.swarm.request_timeout_ms)
            await asyncio.sleep(random.randint(0, world.swarm.think_us) / US)

    async def _crowd(self) -> None:
        timeout_ms = self.world.swarm.request_timeout_ms
        visits = [self._visit([ORDERED[0]], timeout_ms, is_quiet=True) for _ in range(CROWD)]
        await asyncio.gather(*visits, self._fill_log())

    async def _fill_log(self) -> None:
        """Sometimes let all servers refuse proposals for a moment, as if their logs were full."""
        world, moment_us = self.world, 8 * self.world.swarm.network_us
        if self._is_log_full or world.random.random() < 0.5:
            return
        self._is_log_full = True
        await asyncio.sleep(world.random.randint(0, 2 * moment_us) / US)
        processes = (host.process for host in world.hosts.values())
        states = [one.assembly.core._state for one in processes if one is not None and one.alive]
        configs = [state.config for state in states]
        for state in states:
            state.config = replace(state.config, uncommitted_bytes_max=1)
        await asyncio.sleep(world.random.randint(0, moment_us) / US)
        for state, config in zip(states, configs, strict=True):
            state.config = config
        self._is_log_full = False

    async def _visit(self, keys: list[int], timeout_ms: int, *, is_quiet: bool = False) -> Visit:
        world = self.world
        visit = Visit(len(self.history), keys, len(keys) == 1 and not is_quiet, is_quiet)
        self.history.append(visit)
        try:
            if (gateway := world.clients.gateway()) is None:
                raise BoltFailure(codes.NOT_A_LEADER, "no gateway")
            async with gateway.connection() as client:
                await _send(client, visit, {"tx_timeout": timeout_ms})
            visit.outcome = Outcome.OK
        except GatewayLost:
            pass
        except BoltFailure as failure:
            visit.code = failure.code
            if visit.code != codes.COMMIT_OUTCOME_UNKNOWN:
                visit.outcome = Outcome.FAILED
                _judge_failure(visit, failure.message)
        world.trace.count[f"meetings: {visit.code.rpartition('.')[2] or visit.outcome.value}"] += 1
        world.trace.note("visit", visit.number, visit.keys, visit.outcome.value, visit.code)
        return visit

    async def scan(self) -> None:
        """Let two transactions cross in the healed cluster, then judge the whole history."""
        orders = [*UNORDERED], [*reversed(UNORDERED)]
        for visit in await asyncio.gather(*(self._visit(o, CALM_TIMEOUT_MS) for o in orders)):
            if visit.code.startswith(codes.TRANSACTION_TIMED_OUT):
                raise SimulationFailure("liveness", "Endless wait", str(visit))
        must = self.world.clients.must
        accounts = await must("MATCH (a:Account) RETURN a.key, a.signed")
        receipts = await must("MATCH (r:Receipt) RETURN r.visit, id(r), r.chance")
        (crowded,) = (signed for key, signed in accounts if key == ORDERED[0])
        for visit in self.history:
            own = [row[1:] for row in receipts if row[0] == visit.number]
            places = sorted(
                (key, place)
                for key, signed in accounts
                for place, number in enumerate(signed)
                if number == visit.number
            )
            _judge_effects(visit, own, places)
            if visit.seen != crowded[: len(visit.seen)]:
                raise SimulationFailure("correctness", "Dirty read", f"{visit}, but {crowded}")


async def _send(client: BoltClient, visit: Visit, extra: dict[str, Any]) -> None:
    if not visit.autocommit:
        await client.begin(extra)
        (visit.receipt,), extra = await rows_of(client, RECEIPT, {"visit": visit.number}), {}
    for key in visit.keys:
        parameters = {"key": key, "visit": visit.number}
        if not visit.is_quiet:
            ((visit.places[key],),) = await rows_of(client, SIGN, parameters, **extra)
            continue
        await rows_of(client, SIGN_QUIETLY, parameters)
        if visit.number % 3 == 0:
            ((signed,),) = await rows_of(client, READ, parameters)
            visit.seen, visit.places[key] = signed[:-1], len(signed) - 1
    if not visit.autocommit:
        await client.commit()


def _judge_failure(visit: Visit, message: str) -> None:
    may_deadlock = visit.keys[0] in UNORDERED and not visit.autocommit
    if visit.code == codes.OUTDATED or (visit.code == codes.DEADLOCK_DETECTED and not may_deadlock):
        raise SimulationFailure("correctness", "Needless failure", f"{visit}: {message}")
    expected = "Neo.TransientError.", codes.NOT_A_LEADER, codes.TRANSACTION_TIMED_OUT
    if not visit.code.startswith((*expected, codes.STATEMENT_EXECUTION_FAILED)):
        raise SimulationFailure("crash", "query", f"{visit}: {message}")


def _judge_effects(visit: Visit, receipts: list[Any], places: list[tuple[int, int]]) -> None:
    text = f"{visit} has the receipts {receipts} and the signatures {places}"
    if visit.outcome is not Outcome.OK and not (receipts or places):
        return
    if visit.outcome is Outcome.FAILED:
        raise SimulationFailure("correctness", "Failed write appears", text)
    if [key for key, _ in places] != sorted(visit.keys) or len(receipts) != 1 - visit.autocommit:
        raise SimulationFailure("correctness", "All or nothing", text)
    if not visit.places.items() <= set(places) or receipts not in ([], [visit.receipt]):
        raise SimulationFailure("correctness", "Untrue answer", text)
