"""Run seeds: ``python -m tests.servers.simulation --seeds 1000 --first 0``.

The last line is ``N passed, M failed``; the exit status is 1 if a seed failed.
"""

import argparse
import multiprocessing
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from random import Random

from tests.servers.simulation.groups.run import run_with_groups
from tests.servers.simulation.simulation import (
    Options,
    Result,
    run_seed,
    run_with_a_faulty_host,
    run_with_ailments,
    run_with_branches,
    run_with_checkpoints,
    run_with_clock_steps,
    run_with_databases,
    run_with_distance,
    run_with_growing_lease,
    run_with_meetings,
    run_with_readers,
    run_with_surge,
    run_with_witness,
)
from tests.servers.simulation.swarm import Swarm


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.servers.simulation", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="how many (default 200)")
    parser.add_argument("--first", type=int, default=0, help="the first one (default 0)")
    parser.add_argument("--jobs", type=int, default=1, help="processes (default 1)")
    parser.add_argument("--seed", type=int, help="this one alone, with its options")
    parser.add_argument("--witness", action="store_true", help="two servers and a witness")
    parser.add_argument("--databases", action="store_true", help="always several databases")
    parser.add_argument("--trace", action="store_true", help="show every event (with --seed)")
    parser.add_argument("--checkpoints", action="store_true", help="many checkpoints and merges")
    parser.add_argument("--branches", action="store_true", help="databases and their branches")
    parser.add_argument("--clocks", action="store_true", help="steps of wall clocks")
    parser.add_argument("--readers", action="store_true", help="with reader actors")
    parser.add_argument("--meetings", action="store_true", help="transactions that wait")
    parser.add_argument("--groups", action="store_true", help="moves and revocations")
    parser.add_argument("--distance", action="store_true", help="long and thin links")
    parser.add_argument("--leases", action="store_true", help="leases that follow the round trip")
    parser.add_argument("--ailments", action="store_true", help="slow and hung servers")
    parser.add_argument("--progress", action="store_true", help="one host fails in any way")
    parser.add_argument("--surges", action="store_true", help="more work than can be done")
    given = parser.parse_args(arguments)
    show = print if given.trace else None
    if given.seed is not None and given.groups:
        return _one(run_with_groups(given.seed, show))
    if given.seed is not None:
        draw = Swarm.with_databases if given.databases else given.witness and Swarm.with_witness
        draw = Swarm.with_checkpoints if given.checkpoints else draw
        draw = Swarm.with_branches if given.branches else draw
        draw = Swarm.with_clock_steps if given.clocks else draw
        draw = Swarm.with_readers if given.readers else draw
        draw = Swarm.with_meetings if given.meetings else draw
        draw = Swarm.with_distance if given.distance else draw
        draw = Swarm.with_growing_lease if given.leases else draw
        draw = Swarm.with_ailments if given.ailments else draw
        draw = Swarm.with_a_faulty_host if given.progress else draw
        draw = Swarm.with_surge if given.surges else draw
        return _one(run_seed(given.seed, Options(draw(given.seed) if draw else None, show)))
    run = run_with_databases if given.databases else run_with_witness if given.witness else run_seed
    run = run_with_checkpoints if given.checkpoints else run
    run = run_with_branches if given.branches else run
    run = run_with_clock_steps if given.clocks else run
    run = run_with_readers if given.readers else run
    run = run_with_meetings if given.meetings else run
    run = run_with_groups if given.groups else run
    run = run_with_distance if given.distance else run
    run = run_with_growing_lease if given.leases else run
    run = run_with_ailments if given.ailments else run
    run = run_with_a_faulty_host if given.progress else run
    run = run_with_surge if given.surges else run
    return _many(run, given.first, given.seeds, given.jobs)


def _one(result: Result) -> int:
    print(f"seed {result.seed}\n{result.swarm.show()}")
    for name, count in result.count.items():
        print(f"  {count:7} {name}")
    print(f"events {result.events}, operations {result.operations}, trace {result.digest}")
    if result.failure is not None:
        print(report(result))
    return _summary(int(result.failure is None), int(result.failure is not None))


def _many(run: Callable[[int], Result], first: int, seeds: int, jobs: int) -> int:
    passed = failed = events = operations = 0
    count: Counter[str] = Counter()
    started = time.monotonic()
    for result in _results(run, range(first, first + seeds), jobs):
        events += result.events
        operations += result.operations
        count.update({name: 1 for name, number in result.count.items() if number})
        if result.failure is None:
            passed += 1
        else:
            failed += 1
            print(report(result), flush=True)
    seconds = time.monotonic() - started
    print(f"{events} events, {operations} operations in {seconds:.0f} s")
    for name in sorted(count):
        print(f"  {count[name]:6} seeds had: {name}")
    return _summary(passed, failed)


def _results(run: Callable[[int], Result], seeds: range, jobs: int) -> Iterator[Result]:
    if jobs == 1:
        yield from map(run, seeds)
        return
    with multiprocessing.get_context("spawn").Pool(jobs) as pool:
        yield from pool.imap(run, seeds, chunksize=8)


def report(result: Result) -> str:
    """Everything that is needed to find out why a seed failed."""
    assert result.failure is not None
    last = "\n".join(f"    {line}" for line in result.last)
    kind = " --witness" if result.swarm.witness else ""
    if not kind and result.swarm != Swarm.draw(Random(result.seed)) and result.swarm.databases:
        kind = " --databases"
    kind = " --checkpoints" if result.swarm.checkpoint_us else kind
    kind = " --branches" if result.swarm.branches else kind
    kind = " --clocks" if result.swarm.clock_steps else kind
    kind = " --meetings" if result.swarm.meetings else kind
    kind = " --readers" if result.swarm.readers else kind
    kind = " --ailments" if result.swarm == Swarm.with_ailments(result.seed) else kind
    kind = " --surges" if result.swarm.surge else kind
    kind = " --progress" if result.swarm.progress else kind
    kind = " --groups" if result.swarm.groups else kind
    kind = " --distance" if result.swarm.round_trip_us else kind
    return (
        f"seed {result.seed} failed, {result.failure.kind}: {result.failure.check}\n"
        f"    {result.failure.text}\n"
        f"  options:\n{result.swarm.show()}\n"
        f"  last events:\n{last}\n"
        f"  again: python -m tests.servers.simulation --seed {result.seed}{kind} --trace"
    )


def _summary(passed: int, failed: int) -> int:
    print(f"{passed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
