"""Drawn programs of threads, tasks and transactions on one handle.

Each acknowledged write lasts, unless it stood within a transaction that was rolled back. A write
is within a transaction if it is written there, or in a task or a call of ``to_thread`` that is.
"""

import asyncio
import itertools
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress

import pytest
from test_sharing_a_handle import create, names

import rayft

pytestmark = pytest.mark.extended(needs="generated cases")

WRITES = ("awaited", "blocking", "to_thread", "executor", "import", "independent")
TRANSACTIONS = ("block", "async block", "managed", "BEGIN", "awaited BEGIN")


class Undo(Exception):
    pass


def draw(rng, depth):
    """A list of steps. Each is a kind, and the programs that it runs."""
    steps = []
    for _ in range(rng.randint(1, 3)):
        kinds = (WRITES, TRANSACTIONS, ("gather",), ("stray BEGIN",))
        kind = rng.choice(rng.choices(kinds, (6, 6, 3, 1))[0] if depth else WRITES)
        count = 2 if kind == "gather" else int(kind in TRANSACTIONS)
        steps.append((kind, [draw(rng, depth - 1) for _ in range(count)], rng.random() < 0.5))
    return steps


class Run:
    def __init__(self, db):
        self.db = db
        self.numbers = itertools.count()
        self.refused = 0

    async def steps(self, steps, lasting, within):
        """Acknowledged writes go to ``within``, or to ``lasting`` if they are outside."""
        for kind, programs, fails in steps:
            try:
                if kind in WRITES:
                    name = await self.write(kind)
                    is_outside = kind in ("executor", "import", "independent")
                    (lasting if is_outside else within).append(name)
                elif kind == "gather":
                    await asyncio.gather(*(self.steps(one, lasting, within) for one in programs))
                elif kind == "stray BEGIN":
                    await self.stray(within is lasting)
                else:
                    within += await self.transaction(kind, programs[0], lasting, fails)
            except Undo:
                pass
            except rayft.QueryError:
                self.refused += 1

    async def write(self, kind):
        name = next(self.numbers)
        if kind == "awaited":
            await self.db.aquery("CREATE ({name: $name})", name=name)
        elif kind == "to_thread":
            await asyncio.to_thread(create, self.db, name)
        elif kind == "executor":
            await asyncio.get_running_loop().run_in_executor(None, create, self.db, name)
        elif kind == "import":
            await self.db.aimport_nodes([{"name": name}], "Row", append=True)
        else:
            create(self.db.independent() if kind == "independent" else self.db, name)
        return name

    async def stray(self, is_outside):
        """Another request's writes may run on the thread that has sent this BEGIN."""
        if is_outside:
            await asyncio.to_thread(self.db.query, "BEGIN")
            await asyncio.sleep(0)
            await asyncio.to_thread(self.db.query, "ROLLBACK")

    async def transaction(self, kind, steps, lasting, fails):
        """Return the writes that were committed."""
        written = []

        async def body(_=None):
            await self.steps(steps, lasting, written)
            if fails:
                raise Undo

        if kind == "managed":
            await self.db.aexecute_write(body)
        elif kind == "block":
            with self.db.transaction():
                await body()
        else:
            async with self.db.transaction() if kind == "async block" else self.begun(kind):
                await body()
        return written

    @asynccontextmanager
    async def begun(self, kind):
        async def send(text):
            self.db.query(text) if kind == "BEGIN" else await self.db.aquery(text)

        await send("BEGIN")
        try:
            yield
            await send("COMMIT")
        except BaseException:
            await send("ROLLBACK")
            raise


@pytest.fixture(scope="module")
def opened():
    with rayft.open() as handle:
        yield handle


def test_each_acknowledged_write_lasts_or_was_inside_a_rollback(opened):
    async def main(run, programs, lasting):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        await asyncio.gather(*(run.steps(one, lasting, lasting) for one in programs))

    kept = 0
    refused = 0
    for seed in range(60):
        rng = random.Random(seed)
        opened.query("MATCH (n) DETACH DELETE n")
        run = Run(opened.independent())
        lasting = []
        asyncio.run(main(run, [draw(rng, 2) for _ in range(2)], lasting))
        with suppress(rayft.QueryError):
            run.db.query("ROLLBACK")
        assert names(opened) == sorted(lasting), f"seed {seed}"
        kept += len(lasting)
        refused += run.refused
    assert kept > refused > 0
