"""Run the engine under randomized settings. A failure prints the fewest settings that cause it."""

import argparse
import gc
import os
import signal
import sys
import traceback
from collections import Counter

from tests.queries.differential.compare import Difference
from tests.queries.randomized.settings import draw, shrunk
from tests.queries.randomized.thresholds import declared
from tests.queries.randomized.workloads import WORKLOADS

# A seed usually takes under a second. After this much processor time, it fails.
_HUNG_SECONDS = 60


def _hung(*_):
    raise TimeoutError


def _outcome(name, seed, settings, case=None):
    signal.setitimer(signal.ITIMER_PROF, _HUNG_SECONDS)
    try:
        return WORKLOADS[name](seed, settings, case)
    except Difference as difference:
        return difference
    except Exception:
        return Difference(traceback.format_exc(-6))
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)


def _check(name, seed, shrinks):
    def fails(settings):
        return isinstance(_outcome(name, seed, settings, outcome.case), Difference)

    settings = draw(seed)
    if not isinstance(outcome := _outcome(name, seed, settings), Difference):
        return outcome
    print(f"FAILED: python -m {__package__} {name} --first {seed} --seeds 1\n{outcome}", flush=True)
    if shrinks:
        if not fails(settings):
            outcome.case = None  # it needs the cases before it
        print(f"  the fewest settings: {shrunk(settings, fails)}\n", flush=True)
    return Counter(FAILED=1)


def main():
    parser = argparse.ArgumentParser(prog=f"python -m {__package__}", description=__doc__)
    parser.add_argument("workloads", nargs="*", help=f"by default all: {' '.join(WORKLOADS)}")
    parser.add_argument("--first", type=int, default=0, help="the first seed (default 0)")
    parser.add_argument("--seconds", type=float, default=60, help="of processor time (default 60)")
    parser.add_argument("--seeds", type=int, help="instead of a time: so many for each workload")
    parser.add_argument("--no-shrink", action="store_true", help="only print the failures")
    given = parser.parse_args()
    if unknown := {*given.workloads} - {*WORKLOADS}:
        parser.error(f"no workload is called {unknown.pop()}; tck needs RAYFT_TEST_DATA")
    print(f"{len(declared())} thresholds")
    gc.freeze()
    signal.signal(signal.SIGPROF, _hung)
    counts = {name: Counter() for name in given.workloads or WORKLOADS}
    seconds, seeds = Counter(), Counter()
    spent, total = (seeds, given.seeds * len(counts)) if given.seeds else (seconds, given.seconds)
    while spent.total() < total:
        name, start = min(counts, key=spent.__getitem__), sum(os.times()[:4])
        counts[name] += _check(name, given.first + seeds.total(), not given.no_shrink)
        seconds[name] += sum(os.times()[:4]) - start
        seeds[name] += 1
    for name, kinds in counts.items():
        print(f"{name}: {seeds[name]} seeds in {seconds[name]:.0f} s, {dict(kinds)}")
    return any(kinds["FAILED"] for kinds in counts.values())


if __name__ == "__main__":
    sys.exit(main())
