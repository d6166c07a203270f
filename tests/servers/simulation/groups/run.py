"""One run with several groups: a database moves, and rights are revoked, while clients work.

A run takes ``EPISODES`` of the cases in ``faults.py``. Then the power goes everywhere, and each
write that was acknowledged must be there once, with its trigger's write and its captured change.
"""

import asyncio
import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import count
from random import Random
from typing import Any

import pytest

from rayft.actors.database.gateway.cluster import moving, publishing
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.http.bolt_client import BoltFailure
from rayft.actors.database.groups.changes import CreateGroup
from rayft.actors.database.state_machine.moving import export, mover
from rayft.actors.database.state_machine.moving.arrivals import Arrivals
from rayft.bolt import status as codes
from rayft.graph.errors import CorruptionError
from tests.servers.simulation import world
from tests.servers.simulation.checks import fail
from tests.servers.simulation.gateway import GatewayLost, rows_of
from tests.servers.simulation.groups.cluster import HOSTS, Cluster
from tests.servers.simulation.groups.faults import (
    CASES,
    OF_FAILED_MOVE,
    OF_REVOCATION,
    OUTAGE_US,
    Ambush,
    Case,
)
from tests.servers.simulation.process import address_of
from tests.servers.simulation.revoking import HASH
from tests.servers.simulation.simulation import Result, _be_silent, _tuned
from tests.servers.simulation.swarm import Swarm
from tests.servers.simulation.world import US, SimulationFailure

__all__ = ["SEEDS", "run_with_groups"]

EPISODES = 3
SEEDS = -(-len(CASES) // EPISODES)  # enough seeds to cover all cases
_PATIENCE_SECONDS = 15
_FAILURES = BoltFailure, GatewayLost
_EXPECTED = re.compile(r"\.TransientError\.|NotALeader|TransactionTimedOut")
_TUNED = (
    (mover, "FROZEN_SECONDS_MAX", 0.6),
    (mover, "DRAIN_SECONDS", 0.01),
    (export, "PIECE_BYTES", 3_000),
    (moving, "STEP_SECONDS", 0.5),
    (publishing, "AWAITED_SECONDS", 0.7),
    (publishing, "OTHER_SECONDS", 0.1),
    (publishing, "ROUND_SECONDS", 0.2),
    (world, "EVENTS_MAX", 400_000),
)
_SHOP, _BRANCH = "shop", "shop@trial"
_SET_UP = (
    "CREATE DATABASE shop IF NOT EXISTS OPTIONS "
    "{group: 1, txLogEnrichment: 'FULL', pastRetention: '1000 days'}",
    "CREATE DATABASE other IF NOT EXISTS OPTIONS {group: 2}",
    "CREATE BRANCH trial IF NOT EXISTS FROM shop",
)
_TRIGGER = (
    "CREATE TRIGGER seen ON () CREATE AFTER COMMIT EXECUTE "
    "UNWIND createdVertices AS n WITH n WHERE n:Write CREATE (:Seen {i: n.i})"
)
_WRITE, _READ = "CREATE (:Write {i: $i})", "MATCH (n:Write) RETURN n.i"
_CHANGES = (
    "CALL db.cdc.query($cursor) YIELD event WITH event WHERE 'Write' IN event.labels "
    "RETURN event.state.after.properties.i"
)


class _Run:
    def __init__(self, cluster: Cluster, cases: list[Case]) -> None:
        self._cluster, self._cases, self._random = cluster, cases, cluster.random
        self._numbers, self._is_working = count(1), True
        self._written: dict[str, list[int]] = {_SHOP: [], _BRANCH: []}
        self._unknown: set[int] = set()
        self._keyed: list[tuple[str, int]] = []
        self._bookmarks: list[tuple[str, int]] = []  # of the parent's writes, in their order
        self._holder = 1
        self.operations = 0
        self.patch = pytest.MonkeyPatch()

    async def run(self) -> None:
        cluster = self._cluster
        await self._until("the groups start", lambda: all(map(self._has_leader, cluster.groups)))
        for number in 1, 2:
            change = CreateGroup(f"{number:032x}", {one: address_of(one) for one in HOSTS}, HOSTS)
            await publishing.change_groups(Caller(cluster.gateways[1].router), change)
        for text in _SET_UP:
            await self._surely(text)
        await self._surely(_TRIGGER, _SHOP, key="trigger")
        (cursor,) = await self._surely("CALL db.cdc.current()", _SHOP)
        self._set_calm(False)
        clients = asyncio.gather(*map(self._work, self._written))
        for case in self._cases:
            await (self._revoke if case.step in OF_REVOCATION else self._move)(case)
        self._is_working = False
        self._set_calm(True)
        await clients
        for group in cluster.groups:
            for host in group.hosts.values():
                host.lose_power("durability scan")
        await self._scan(cursor)

    # ----------------------------------------------------------------- episodes

    async def _move(self, case: Case) -> None:
        source = self._holder
        target = (source + self._random.choice((1, 2))) % 3
        ambush = Ambush(self._cluster, case, {"first": 0, "source": source, "target": target})
        asked = asyncio.ensure_future(self._surely(f"ALTER DATABASE shop SET GROUP {target}"))
        if case.step in OF_FAILED_MOVE:
            self.patch.setattr(Arrivals, "check", _lacks_a_block)
        await self._until(f"{case} strikes", lambda: ambush.has_struck)
        self.patch.undo()
        await self._outage(asked)
        is_down = ambush.group is self._cluster.groups[source] and case.fault == "power lost"
        if not (is_down or asked.done()):
            await self._until("the source takes writes again", lambda: not self._is_frozen(source))
        ambush.heal()
        await asked
        self._holder = target
        if self._holders() - {target}:
            fail("Placement", f"the move to {target} has ended, but {self._holders()} hold it")

    async def _revoke(self, case: Case) -> None:
        name = f"user{next(self._numbers)}"
        password = f"SET ENCRYPTED PASSWORD '{HASH}' CHANGE NOT REQUIRED"
        await self._surely(f"CREATE USER {name} IF NOT EXISTS {password}")
        await self._surely(f"GRANT ROLE reader TO {name}")
        for database in _SHOP, "other":
            await self._surely(_READ, database, imp_user=name)

        async def must_fail(database: str, home: int) -> None:
            with suppress(*_FAILURES):
                await self._ask(_READ, database, home=home, imp_user=name)
                fail("Revoked right", f"{name} has read {database} without its role")

        async def revoke() -> None:
            # This gateway also publishes by itself, so no other one makes up for its mistake.
            home = self._cluster.groups[0].leader().id * (self._random.random() < 0.8)
            await self._surely(f"REVOKE ROLE reader FROM {name}", home=home)
            await asyncio.gather(*(must_fail(d, h) for d in (_SHOP, "other") for h in HOSTS))

        async def write_in_first_group() -> None:
            # A repeated revocation then no longer finds its own entry at the end of that log.
            while not asked.done():
                await asyncio.sleep(0.3)
                with suppress(*_FAILURES):
                    await self._ask("CREATE ()", "neo4j")

        ambush = Ambush(self._cluster, case, {"first": 0, "target": 2})
        asked = asyncio.ensure_future(revoke())
        writing = asyncio.ensure_future(write_in_first_group())
        await self._until(f"{case} strikes", lambda: ambush.has_struck)
        await self._outage(asked)
        ambush.heal()
        await asked
        await writing

    async def _outage(self, asked: asyncio.Future[Any]) -> None:
        await asyncio.wait([asked], timeout=self._random.choice((0.1, 1, 1)) * OUTAGE_US / US)

    # ----------------------------------------------------------------- clients

    async def _work(self, database: str) -> None:
        random, written = self._random, self._written[database]
        while self._is_working:
            number, summary = next(self._numbers), dict[str, Any]()
            try:
                if random.random() < 0.3:
                    await self._surely(_WRITE, database, {"i": number}, key=str(number))
                    self._keyed.append((database, number))
                else:
                    explicit = random.random() < 0.5
                    await self._ask(_WRITE, database, {"i": number}, summary, explicit=explicit)
                written.append(number)
            except _FAILURES as error:
                if isinstance(error, GatewayLost) or error.code == codes.COMMIT_OUTCOME_UNKNOWN:
                    self._unknown.add(number)
                elif not _EXPECTED.search(error.code):
                    fail("Needless error", f"{error.code}: {error}")
            if summary:
                self._bookmarks += [(summary["bookmark"], len(written))] * (database == _SHOP)
                level = {"rayft.read": "bookmark"}
                extra = {"mode": "r", "bookmarks": [summary["bookmark"]], "tx_metadata": level}
                with suppress(*_FAILURES):
                    self._expect("Own writes", await self._ask(_READ, database, **extra), written)
            is_calm = not any(one.databases.directory.catalog.moves for one in self._replicas())
            await asyncio.sleep(random.uniform(0, 0.2 if is_calm else 0.08))

    async def _scan(self, cursor: str) -> None:
        for database, number in self._keyed[:3] + self._keyed[-3:]:
            await self._surely(_WRITE, database, {"i": number}, key=str(number))
        for database, written in self._written.items():
            self._expect("Each write once", await self._surely(_READ, database), written)
        await self._until("all work ends", self._is_quiet)
        written = self._written[_SHOP]
        self._expect("Triggers", await self._surely("MATCH (n:Seen) RETURN n.i", _SHOP), written)
        self._expect("Changes", await self._surely(_CHANGES, _SHOP, {"cursor": cursor}), written)
        for bookmark, length in self._bookmarks[:: len(self._bookmarks) // 4 + 1]:
            self._expect("Past", await self._surely(_READ, f"shop@{bookmark}"), written[:length])
        await self._until("all work ends", self._is_quiet)
        for group in self._cluster.groups:
            for process in group.processes():
                group.checks.compare(process)

    def _expect(self, check: str, found: list[int], written: list[int]) -> None:
        if len(set(found)) < len(found) or set(found) - self._unknown != set(written):
            fail(check, f"found {sorted(found)}, but {written} were acknowledged")

    async def _ask(
        self, text, database, parameters=None, summary=None, *, home=0, explicit=False, **extra
    ) -> list[Any]:
        gateways = self._cluster.gateways
        gateway = gateways.get(home) or self._random.choice(list(gateways.values()))
        extra |= {"db": database, "tx_timeout": 1_000}
        self.operations += 1
        async with gateway.connection() as client:
            if explicit:
                await client.begin(extra)
            rows = await rows_of(client, text, parameters, **({} if explicit else extra))
            if summary is not None:
                summary |= {"bookmark": await client.commit()} if explicit else client.summary
        return [row[0] for row in rows]

    async def _surely(self, text, database="system", parameters=None, key="", **extra) -> list[Any]:
        """Repeat a statement until it is acknowledged."""
        deadline = self._cluster.loop.time() + _PATIENCE_SECONDS
        extra |= {"tx_metadata": {"rayft.transaction_id": key}} if key else {}
        while True:
            try:
                return await self._ask(text, database, parameters, **extra)
            except _FAILURES as error:
                self._cluster.trace.count["moves given up"] += "has not moved" in str(error)
                if self._cluster.loop.time() > deadline or "internal error" in str(error).lower():
                    raise SimulationFailure("liveness", "Statement", f"{text}: {error}") from None
            await asyncio.sleep(0.05)

    # ----------------------------------------------------------------- looking inside

    def check_holders(self) -> None:
        if len(holders := self._holders()) > 1:
            fail("One holder", f"the groups {holders} hold the database")

    def _replicas(self) -> list[Any]:
        return [replica for group in self._cluster.groups for replica in group.replicas()]

    def _holders(self) -> set[int]:
        found = (replica.databases.directory for replica in self._replicas())
        return {one.group for one in found if (record := one.named(_SHOP)) and one.holds(record)}

    def _is_frozen(self, group: int) -> bool:
        replicas = self._cluster.groups[group].replicas()
        return all(any(one.is_frozen for one in replica.databases) for replica in replicas)

    def _is_quiet(self) -> bool:
        return len(replicas := self._replicas()) == 3 * len(HOSTS) and not any(
            one.databases.backlogged
            or one.arrivals.blocks.names
            or one.databases.directory.catalog.moves
            for one in replicas
        )

    @staticmethod
    def _has_leader(group: Any) -> bool:
        return any(one.leading_term and one.cluster_id for one in group.replicas())

    def _set_calm(self, is_calm: bool) -> None:
        for group in self._cluster.groups:
            group.network.calm = is_calm

    async def _until(self, what: str, holds: Callable[[], object]) -> None:
        deadline = self._cluster.loop.time() + _PATIENCE_SECONDS
        while not holds():
            if self._cluster.loop.time() > deadline:
                raise SimulationFailure("liveness", "Progress", f"waiting until {what}")
            await asyncio.sleep(0.01)


def _lacks_a_block(*_: object) -> None:
    raise CorruptionError("a block has not arrived")


def _swarm(seed: int) -> Swarm:
    drawn = Swarm.draw(Random(seed))
    return replace(
        drawn,
        servers=len(HOSTS),
        gateways=len(HOSTS),
        groups=True,
        faults=(),
        upgrades=False,
        stalls=False,
        loss=drawn.loss / 10,
        network_tail_us=0,
        skew=min(drawn.skew, 100),
        election_timeout_min_ms=200,
        election_timeout_max_ms=400,
        heartbeat_interval_ms=50,
        replication_timeout_ms=600,
        fragment_bytes=max(drawn.fragment_bytes, 1_000),
        snapshot_chunk_bytes=16_000,
        snapshot_threshold=20,
        checkpoint_us=500_000 * (seed % 2),
        readers=int(seed % 4 == 3),
    )


def run_with_groups(seed: int, show: Callable[[str], None] | None = None) -> Result:
    """Run a seed with three groups, and faults at the steps of moves and revocations."""
    _be_silent()
    cluster, failure = Cluster(Random(seed), _swarm(seed), show), None
    run = _Run(cluster, [CASES[(seed * EPISODES + n) % len(CASES)] for n in range(EPISODES)])
    with _tuned(cluster.swarm), pytest.MonkeyPatch.context() as patch:
        for module, name, value in _TUNED:
            patch.setattr(module, name, value)
        try:
            run._set_calm(True)
            cluster.start()
            task = cluster.loop.create_task(run.run())
            while not task.done():
                cluster.scheduler.run(cluster.scheduler.now_us + 1_000)
                run.check_holders()
            task.result()
        except SimulationFailure as found:
            failure = found
    run.patch.undo()
    cluster.loop.close()
    trace, events = cluster.trace, cluster.scheduler.events_run
    counts, last = dict(sorted(trace.count.items())), trace.last() if failure else []
    return Result(
        seed, cluster.swarm, failure, trace.digest(), events, run.operations, counts, last
    )
