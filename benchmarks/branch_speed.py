"""The web shop of ``application.py`` on a branch, on its parent, and without branches.

    python benchmarks/branch_speed.py [--branches 100] [--changes 1000] [--servers 3]

starts two fresh clusters, and loads the same shop into both. The second one gets the branches, each
with changes to customers at random. Then three databases take turns, a short round each: the one
without branches, the parent, and one of its branches. A ratio is the median of the rounds' ratios.
"""

import argparse
import statistics
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import product
from random import Random

from application import MIX, READS, WRITES, fill, requests_of
from bolt_client import BoltError, Connection, Statement, run_event_loop
from load import machine_facts, measure
from local_cluster import ClusterError, LocalCluster

PARENT = "neo4j"
CREATE = Statement("CREATE BRANCH $name", ("name",))
CHANGE = "UNWIND $ids AS id MATCH (c:Customer {id: id}) SET c.name = 'renamed ' + id"


async def add_branches(address: str, options: argparse.Namespace) -> str:
    """Create the branches with their changes, and return the name of the last one."""
    connection, random = await Connection.connect(address), Random(0)
    try:
        for number in range(options.branches):
            name = f"{PARENT}@b{number}"
            await connection.run(CREATE, (name,))
            ids = random.sample(range(options.size), min(options.changes, options.size))
            await connection.run(Statement(CHANGE, ("ids",), database=name), (ids,))
    finally:
        connection.close()
    return name


async def rate(
    address: str, database: str, work: str, seconds: float, options: argparse.Namespace
) -> float:
    """Transactions a second in one round. Those that fail by a conflict are not counted."""
    requests = requests_of(work, options.size, database)
    found = await measure([address], options.connections, requests, seconds, managed=True)
    for code in found.failures:
        if not code.startswith("Neo.TransientError.Transaction."):
            raise BoltError(f"{database}, {work}: {code}")
    return found.rate


def ratio(rates: Sequence[float], others: Sequence[float]) -> float:
    return statistics.median(one / other for one, other in zip(rates, others, strict=True))


async def compare(plain: str, branched: str, options: argparse.Namespace) -> None:
    for address in (plain, branched):
        await fill(address, options.size)
    branch = await add_branches(branched, options)
    databases = [(plain, PARENT), (branched, PARENT), (branched, branch)]
    for address, database in databases:
        await rate(address, database, MIX, options.warm_up, options)
    print("\n| transactions a second | without branches | the parent | a branch (of the parent) |")
    print("|---|---:|---:|---:|")
    for work in (READS, WRITES, MIX):
        rounds: list[list[float]] = [[] for _ in databases]
        for turn, place in product(range(options.rounds), range(len(databases))):
            # A round pays for the checkpoints of the one before it, so the order alternates.
            which = -1 - place if turn % 2 else place
            rounds[which].append(await rate(*databases[which], work, options.seconds, options))
        alone, parent, on_branch = map(statistics.median, rounds)
        print(
            f"| {work} | {alone:,.0f} | {parent:,.0f} ({ratio(rounds[1], rounds[0]):.2f}) "
            f"| {on_branch:,.0f} ({ratio(rounds[2], rounds[1]):.2f}) |",
            flush=True,
        )


def main() -> int:
    """Run the benchmark; exit status 1 if a database cannot be measured."""
    parser = argparse.ArgumentParser(description="A web shop on a branch and on its parent.")
    for flag, default, meaning in (
        ("--size", 50_000, "the number of customers"),
        ("--branches", 100, "at least 1"),
        ("--changes", 1_000, "in each branch"),
        ("--servers", 3, "in each cluster"),
        ("--connections", 32, "clients at once"),
        ("--rounds", 10, "for each kind of work on each database"),
        ("--seconds", 0.7, "the length of a round"),
        ("--warm-up", 4.0, "seconds on each database before the first round"),
    ):
        text = f"{meaning} (default {default})"
        parser.add_argument(flag, type=type(default), default=default, help=text)
    options = parser.parse_args()
    if min(options.branches, options.rounds) < 1:
        parser.error("--branches and --rounds must be at least 1")
    print("\n".join(f"- {fact}" for fact in machine_facts()), flush=True)
    try:
        with ExitStack() as started:
            plain, branched = (
                started.enter_context(LocalCluster(servers=options.servers)).addresses[0]
                for _ in range(2)
            )
            run_event_loop(compare(plain, branched, options))
    except (BoltError, ClusterError, OSError) as error:
        print(f"{parser.prog}: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
