"""Randomized programs of threads, tasks and transactions on one handle.

An acknowledged write of the handle lasts. One of a transaction lasts if that is committed.
"""

import asyncio
import itertools
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_sharing_a_handle import create, names

import rayft

pytestmark = pytest.mark.extended(needs="generated cases")

WRITES = (
    "awaited",
    "blocking",
    "to_thread",
    "executor",
    "import",
    "independent",
    "tx",
    "tx in pool",
)
TRANSACTIONS = ("block", "async block", "managed", "commit")


class Undo(Exception):
    pass


def draw(rng, depth):
    """A list of steps. Each is a kind, and the programs that it runs."""
    steps = []
    for _ in range(rng.randint(1, 3)):
        kinds = (WRITES, TRANSACTIONS, ("gather",))
        kind = rng.choice(rng.choices(kinds, (6, 6, 3))[0] if depth else WRITES)
        count = 2 if kind == "gather" else int(kind in TRANSACTIONS)
        steps.append((kind, [draw(rng, depth - 1) for _ in range(count)], rng.random() < 0.5))
    return steps


class Run:
    def __init__(self, db):
        self.db = db
        self.numbers = itertools.count()
        self.refused = 0
        self.lasting = []

    async def steps(self, steps, tx, within):
        """The acknowledged writes of ``tx``, the innermost transaction, go to ``within``."""
        for kind, programs, fails in steps:
            try:
                if kind.startswith("tx") and tx is not None:
                    within.append(await self.write(tx, "executor" if "pool" in kind else "awaited"))
                elif kind in WRITES:
                    self.lasting.append(await self.write(self.db, kind))
                elif kind == "gather":
                    await asyncio.gather(*(self.steps(one, tx, within) for one in programs))
                else:
                    self.lasting.extend(await self.transaction(kind, programs[0], fails))
            except Undo:
                pass
            except rayft.QueryError as error:
                assert "db.independent()" in error.message
                self.refused += 1

    async def write(self, on, kind):
        name = next(self.numbers)
        if kind == "awaited":
            await on.aquery("CREATE ({name: $name})", name=name)
        elif kind == "to_thread":
            await asyncio.to_thread(create, on, name)
        elif kind == "executor":
            await asyncio.get_running_loop().run_in_executor(None, create, on, name)
        elif kind == "import":
            await on.aimport_nodes([{"name": name}], f"Row{name}", append=True)
        else:
            create(on.independent() if kind == "independent" else on, name)
        return name

    async def transaction(self, kind, steps, fails):
        """Return the writes that were committed."""
        written = []

        async def body(tx):
            written.clear()
            await self.steps(steps, tx, written)
            if fails:
                raise Undo

        if kind == "managed":
            await self.db.aexecute_write(body)
        elif kind == "block":
            with self.db.transaction() as tx:
                await body(tx)
        elif kind == "async block":
            async with self.db.transaction() as tx:
                await body(tx)
        else:
            tx = self.db.transaction()
            try:
                await tx.aquery("RETURN 1")
                await body(tx)
                await tx.acommit()
            finally:
                await tx.arollback()
        return written


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


def test_each_acknowledged_write_lasts_unless_its_transaction_is_rolled_back(opened):
    async def main(run, programs):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.gather(*(run.steps(one, None, []) for one in programs))

    kept = 0
    refused = 0
    for seed in range(60):
        rng = random.Random(seed)
        opened.query("MATCH (n) DETACH DELETE n")
        run = Run(opened)
        asyncio.run(main(run, [draw(rng, 2) for _ in range(2)]))
        assert names(opened) == sorted(run.lasting), f"seed {seed}"
        kept += len(run.lasting)
        refused += run.refused
    assert kept > refused > 0
