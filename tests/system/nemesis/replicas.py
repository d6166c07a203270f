"""A workload whose reads are answered from copies in the clients' own process.

Each gateway has one embedded replica and one cache that follows ``db.changes()``. They know no
other gateway, so some of them stay with a leader that is paused, cut off or deposed.

==============  ===================================================================================
action          what is promised
==============  ===================================================================================
replica-read    a read of a register on a replica is linearizable
stale-read      with ``max_staleness=s``, it is as if the read had begun ``s`` seconds earlier
own-read        a read with any bound on staleness shows the last write through the same replica
cached-read     the same as ``stale-read``, for a cache with its reported ``Changes.staleness``
bank actions    a replica shows only whole transactions
==============  ===================================================================================

So the checker of registers judges the first four, once the start of each stale read is moved back.
"""

import asyncio
import itertools
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any

import rayft
from tests.support.checkers.history import Operation, Outcome, Verdict, combined, verdict
from tests.support.checkers.register import check_register

from .clients import Client, Refused, tupled
from .workloads import BALANCES, Ask, Bank, Workload

TIMEOUT_SECONDS = 5.0
CATCH_UP_SECONDS = 60.0
STALENESS_BOUNDS = (0.1, 0.5, 1.0)
CACHE_STALENESS_MAX = 2.0

_READ = "MATCH (r:Register {key: $key}) RETURN r.value"
_WRITE = "MATCH (r:Register {key: $key}) SET r.value = $new"
_CAPTURE = "ALTER DATABASE neo4j SET OPTION txLogEnrichment"
_READS = ("read", "replica-read", "stale-read", "own-read", "cached-read")
_OF_BANK = {"transfer": "transfer", "balances": "read", "stale-balances": "local-read"}


class RegisterCache:
    """The values of all registers, which a thread keeps current from the change stream."""

    def __init__(self, db: rayft.Database) -> None:
        self.values: dict[int, int] = {}
        self._changes = db.changes(selectors=[{"select": "n", "labels": ["Register"]}])
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()

    def _follow(self) -> None:
        while not self._stopped.is_set():
            with suppress(rayft.RayftError):  # the staleness grows until the next loop catches up
                for change in self._changes:
                    found = change["event"]["state"]["after"]["properties"]
                    self.values[found["key"]] = found["value"]
            self._stopped.wait(0.1)

    def read(self, key: int) -> tuple[int | None, float]:
        """A register's value, and the bound on its age. Raises ``Refused`` if that is too high."""
        staleness = self._changes.staleness
        if staleness > CACHE_STALENESS_MAX:
            raise Refused
        return self.values.get(key), staleness

    def close(self) -> None:
        self._stopped.set()
        self._changes.close()
        self._thread.join(CATCH_UP_SECONDS)


class Replicas(Workload):
    """Registers and accounts that drivers write, and that replicas and caches read."""

    name = "replicas"
    KEYS = 600
    ACTIVE = 3
    STEPS_PER_KEY = 60
    OWN_KEYS = 100  # one for each client, after the shared ones

    def __init__(self) -> None:
        self._steps = itertools.count()
        self._values = itertools.count(1)
        self._bank = Bank()
        self._replicas: list[rayft.EmbeddedReplica] = []
        self._caches: list[RegisterCache] = []
        self._findings: list[str] = []

    def setup(self, run: Ask) -> None:
        last = self.KEYS + self.OWN_KEYS - 1
        run("CREATE INDEX FOR (r:Register) ON (r.key)")
        run("UNWIND range(0, $last) AS key CREATE (:Register {key: key})", last=last)
        run("CREATE (:Unused {value: 0})")  # so that no read warns of an unknown property
        self._bank.setup(run)

    @contextmanager
    def connected(self, addresses: Mapping[int, str]) -> Iterator[None]:
        with ExitStack() as stack:
            # Any gateway may be gone at the end, so this handle routes.
            routed = stack.enter_context(rayft.connect(f"neo4j://{min(addresses.values())}"))
            routed.query(f"{_CAPTURE} 'FULL'")
            for address in addresses.values():
                db = stack.enter_context(rayft.connect(f"bolt://{address}"))
                self._replicas.append(stack.enter_context(db.embedded_replica()))
                self._caches.append(cache := RegisterCache(db))
                stack.callback(cache.close)
            yield
            self._findings += self._lasting_problems(list(addresses), routed)
            routed.query(f"{_CAPTURE} 'OFF'")

    def _lasting_problems(self, servers: list[int], db: rayft.Database) -> list[str]:
        """After the faults, the replica of each remaining server must answer reads by itself."""
        members = {row["id"] for row in db.servers() if row["role"] != "removed"}
        problems = []
        for server, replica in zip(servers, self._replicas, strict=True):
            if server not in members:
                continue
            replica.catch_up(CATCH_UP_SECONDS)
            before = replica.replica_status()
            replica.query(_READ, key=0, max_staleness=CATCH_UP_SECONDS)
            if not 0 < before.local_reads < replica.replica_status().local_reads:
                problems.append(f"the replica at server {server} answers no reads: {before}")
        return problems

    def step(self, client: Client) -> None:
        rng = client.rng
        oldest = next(self._steps) // self.STEPS_PER_KEY
        key = (oldest + rng.randrange(self.ACTIVE)) % self.KEYS
        replica = rng.choice(self._replicas)
        bound = rng.choice(STALENESS_BOUNDS)
        in_loop = rng.random() < 0.3
        rows = partial(_rows, replica, in_loop=in_loop)
        kind = rng.random()
        if kind < 0.2:
            new = next(self._values)
            client.write("write", (key, new), lambda: client.run(_WRITE, key=key, new=new) and None)
        elif kind < 0.4:
            client.read("replica-read", key, lambda: rows(_READ, key=key, read=True)[0][0])
        elif kind < 0.65:
            read = partial(rows, _READ, key=key, max_staleness=bound)
            client.read("stale-read", key, lambda: (read()[0][0], bound))
        elif kind < 0.8:
            client.read("cached-read", key, partial(rng.choice(self._caches).read, key))
        elif kind < 0.85:
            self._write_and_read(client, replica)
        elif kind < 0.92:
            self._bank.transfer(client)
        elif kind < 0.96:
            client.read("balances", None, lambda: rows(BALANCES, read=True))
        else:
            client.read("stale-balances", None, lambda: rows(BALANCES, max_staleness=bound))

    def _write_and_read(self, client: Client, replica: rayft.EmbeddedReplica) -> None:
        """Write a key that only this client writes, and read it without any need for freshness."""
        key = self.KEYS + client.index
        new = next(self._values)
        write = partial(_rows, replica, _WRITE, key=key, new=new)
        if client.write("write", (key, new), lambda: write() or None).outcome is Outcome.OK:
            read = partial(_rows, replica, _READ, key=key, max_staleness=3600)
            client.read("own-read", key, lambda: read()[0][0])

    def final(self, client: Client, ask: Ask) -> None:
        def read(key: int) -> Any:
            return ask(_READ, key=key)[0][0]

        for key in range(min(self.KEYS, next(self._steps) // self.STEPS_PER_KEY + self.ACTIVE)):
            client.read("read", key, partial(read, key))
        client.read("balances", None, lambda: tupled(ask(BALANCES)))

    def check(self, history: Sequence[Operation]) -> Verdict:
        registers = [_as_linearizable(op) for op in history if op.action in (*_READS, "write")]
        bank = [replace(op, action=_OF_BANK[op.action]) for op in history if op.action in _OF_BANK]
        answered = {op.action for op in history if op.outcome is Outcome.OK}
        untested = [f"no {action} was answered" for action in _READS if action not in answered]
        own = verdict(self._findings, 0, untested)
        return combined([check_register(registers), self._bank.check(bank), own])


def _rows(replica: rayft.Database, text: str, *, in_loop: bool = False, **options: Any) -> Any:
    if in_loop:
        result = asyncio.run(replica.aquery(text, timeout=TIMEOUT_SECONDS, **options))
    else:
        result = replica.query(text, timeout=TIMEOUT_SECONDS, **options)
    return tuple(tuple(row) for row in result)


def _as_linearizable(operation: Operation) -> Operation:
    """The operation on a linearizable register that is allowed exactly if this one is."""
    if operation.action == "write":
        return operation
    if operation.action in ("stale-read", "cached-read") and operation.outcome is Outcome.OK:
        value, seconds = operation.result
        operation = replace(operation, result=value, invoked=operation.invoked - int(seconds * 1e9))
    return replace(operation, action="read")
