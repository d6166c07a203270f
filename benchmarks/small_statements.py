"""A web shop's statements in the engine alone: by the operators, and as the engine chooses.

``python benchmarks/small_statements.py [CUSTOMERS]``. A figure is the mean time, in microseconds,
from the text of a statement to its rows, in an explicit transaction that is not committed. Of three
runs with the same parameters the fastest counts. The last column is the part of the runs that a
generated function finished.
"""

import sys
import time
from itertools import islice
from pathlib import Path
from random import Random
from statistics import fmean, geometric_mean
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

import shop

from rayft.graph.cypher.codegen import ADAPTIVE, NEVER, Policy
from rayft.graph.engine import Engine, Transaction
from rayft.graph.storage.store import IdAllocator, Root

_CUSTOMERS = 20_000
_DRAWS = 50
_LOADED_ROWS = 10_000


def load(size: int) -> tuple[Root, IdAllocator]:
    engine, allocator, rng = Engine(), IdAllocator(0, 0), Random(1)
    root = Root.empty()

    def run(text: str, **parameters: Any) -> None:
        transaction = Transaction(engine, root, allocator, now=time.time_ns(), random=rng)
        transaction.run(engine.prepare(text), parameters).rows()

    for text in shop.SCHEMA:
        run(text)
    for text, rows in shop.data(rng, size):
        rest = iter(rows)
        while some := list(islice(rest, _LOADED_ROWS)):
            run(f"UNWIND $rows AS x {text}", rows=some)
    return root, allocator


def measure(
    root: Root, allocator: IdAllocator, policy: Policy, text: str, draws: list[dict[str, Any]]
) -> tuple[float, float]:
    """Microseconds for one run, and the part of the runs that were small."""
    engine, rng = Engine(), Random(2)
    engine.code_generation = policy
    times, small = [float("inf")] * len(draws), []
    for _ in range(3):
        small = []
        for number, parameters in enumerate(draws):
            view, now, begun = root.fork(), time.time_ns(), time.perf_counter()
            transaction = Transaction(engine, view, allocator, now=now, random=rng, explicit=True)
            prepared = engine.prepare(text)
            result = transaction.run_small(prepared, parameters)
            small.append(result is not None)
            list((result or transaction.run(prepared, parameters)).chunks())
            times[number] = min(times[number], time.perf_counter() - begun)
    return fmean(times) * 1e6, fmean(small)


def main() -> None:
    size = int(sys.argv[1]) if len(sys.argv) > 1 else _CUSTOMERS
    root, allocator = load(size)
    print(f"{'statement':32} {'operators':>10} {'chosen':>10} {'generated':>10}")
    gains = []
    for name, (text, draw) in {**shop.READS, **shop.WRITES}.items():
        rng = Random(3)
        draws = [draw(rng, size) for _ in range(_DRAWS)]
        before, _ = measure(root, allocator, NEVER, text, draws)
        after, part = measure(root, allocator, ADAPTIVE, text, draws)
        gains.append(before / after)
        print(f"{name:32} {before:7.0f} µs {after:7.0f} µs {part:10.0%}")
    print(f"times as fast, geometric mean: {geometric_mean(gains):.1f}")


if __name__ == "__main__":
    main()
